//! Requests to a boot service through a member, for clients that cannot reach the boot network.

use std::io::{self, Read, Write};
use std::net::SocketAddr;

use bytes::Bytes;
use http_body_util::channel::Channel;
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::header;

use crate::Client;
use crate::liveness::unless_silent;
use crate::transport::BOOT_RELAY_ROUTE;

const CHUNK_BYTES: usize = 256 << 10;
/// Maximum size of a response in bytes, which is enough for the largest overlay.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

impl Client {
    /// Sends a GET to a boot service, or a PUT if there is content. Returns the body of the response.
    ///
    /// # Errors
    /// The connection failed, or the response is an error.
    pub async fn relay_to_boot_service(
        &mut self,
        service: SocketAddr,
        path: &str,
        content: Option<(u64, &mut dyn Read)>,
    ) -> io::Result<Bytes> {
        self.relay(service, path, content, None).await
    }

    /// Sends a GET to a boot service, and writes the body of the response to `output` as it arrives.
    pub async fn download_from_boot_service(
        &mut self,
        service: SocketAddr,
        path: &str,
        output: &mut dyn Write,
    ) -> io::Result<()> {
        self.relay(service, path, None, Some(output)).await.map(drop)
    }

    async fn relay(
        &mut self,
        service: SocketAddr,
        path: &str,
        mut content: Option<(u64, &mut dyn Read)>,
        output: Option<&mut dyn Write>,
    ) -> io::Result<Bytes> {
        let (mut chunks, channel) = Channel::new(2);
        let request = hyper::Request::builder().uri(format!("{BOOT_RELAY_ROUTE}/{service}/{path}"));
        let request = match &content {
            Some((bytes, _)) => {
                request.method("PUT").header(header::CONTENT_LENGTH, *bytes).body(Either::Right(channel))
            }
            None => request.body(Either::Left(Full::default())),
        };
        let mut request = request.map_err(io::Error::other)?;
        self.identify(request.headers_mut());
        let mut connection = match self.connection.take() {
            Some(connection) if connection.is_usable() => connection,
            _ => self.reconnect().await.map_err(io::Error::other)?,
        };
        let request = connection.address(request);
        let response = connection.sender.send_request(request);
        let probe = connection.probe.as_ref();
        while let Some((_, reader)) = &mut content {
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            // A service that rejects the content stops reading, and its response says why.
            if reader.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)? == 0
                || unless_silent(probe, chunks.send_data(chunk.into())).await.map_err(io::Error::other)?.is_err()
            {
                break;
            }
        }
        drop(chunks);
        let response = unless_silent(probe, response).await.map_err(io::Error::other)?;
        let (head, mut body) = response.map_err(io::Error::other)?.into_parts();
        if let Some(output) = output
            && head.status.is_success()
        {
            while let Some(frame) = unless_silent(probe, body.frame()).await.map_err(io::Error::other)? {
                output.write_all(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default())?;
            }
            return Ok(Bytes::new());
        }
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(io::Error::other)?.to_bytes();
        if head.status.is_success() {
            return Ok(body);
        }
        Err(match serde_json::from_slice::<collective_api::Refused>(&body) {
            Ok(refused) => io::Error::other(refused.error),
            Err(_) => io::Error::other(String::from_utf8_lossy(&body).trim()),
        })
    }
}
