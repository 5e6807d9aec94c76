//! HTTPS for BMCs that attach virtual media by no other protocol. It shares the port with HTTP, and serves only those
//! images.

use std::io::{self, BufReader};
use std::net::TcpStream;
use std::sync::{Arc, LazyLock};

use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::media;
use super::wire::{Request, Response, read_head};
use crate::Service;

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

/// The certificate is self-signed, because BMCs trust no local CA, and the images contain no secrets.
static CONFIG: LazyLock<Option<Arc<ServerConfig>>> = LazyLock::new(|| {
    let generated = rcgen::generate_simple_self_signed(["collective-boot".to_owned()]).ok()?;
    let key = PrivateKeyDer::Pkcs8(generated.signing_key.serialize_der().into());
    let builder = ServerConfig::builder_with_provider(collective_types::tls::provider());
    let builder = builder.with_safe_default_protocol_versions().ok()?.with_no_client_auth();
    builder.with_single_cert(vec![generated.cert.der().clone()], key).ok().map(Arc::new)
});

pub(super) fn begins_handshake(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first)? == 1 && first == [HANDSHAKE])
}

pub(super) fn serve(service: &Service, socket: &TcpStream) -> io::Result<()> {
    let config = CONFIG.clone().ok_or_else(|| io::Error::other("cannot generate a certificate"))?;
    let mut stream = BufReader::new(StreamOwned::new(ServerConnection::new(config).map_err(io::Error::other)?, socket));
    while let Some(request) = Request::parse(&read_head(&mut stream)?) {
        let node = request.path.strip_prefix("media/").and_then(|file| file.strip_suffix(".iso"));
        let response = node.map_or_else(|| Response::line(404, "not found"), |node| media::answer(service, node));
        response.send(stream.get_mut(), None, Some(&request))?;
        if !request.keeps_alive {
            break;
        }
    }
    let stream = stream.get_mut();
    stream.conn.send_close_notify();
    io::Write::flush(stream)
}
