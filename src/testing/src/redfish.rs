//! The mock Redfish server. It speaks HTTP over TLS, and runs until the test program ends.
//!
//! A [`Service`] takes its responses from a function. A test that also controls connections implements [`Behavior`].

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned, SupportedProtocolVersion};
use serde_json::Value;

/// A request that the server has received.
pub struct Request {
    /// The HTTP method.
    pub method: String,
    /// The path, with its query.
    pub path: String,
    /// The body as JSON, or null.
    pub body: Value,
    /// The body as text.
    pub text: String,
    head: String,
    headers: BTreeMap<String, String>,
}

impl Request {
    /// Returns a header, given its name in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    /// Returns whether it has neither a password nor a session token.
    pub fn is_anonymous(&self) -> bool {
        self.header("authorization").or(self.header("x-auth-token")).is_none()
    }

    /// Returns whether it has this method and path.
    pub fn is(&self, method: &str, path: &str) -> bool {
        self.method == method && self.path == path
    }

    fn read(stream: &mut impl BufRead) -> Option<Self> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).ok().filter(|length| *length > 0)?;
        }
        let mut words = head.split(' ');
        let method = words.next()?.to_owned();
        let path = words.next()?.to_owned();
        let headers = head.lines().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<_, _> = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().expect("a number"))];
        stream.read_exact(&mut body).ok()?;
        let text = String::from_utf8_lossy(&body).into_owned();
        Some(Self { method, path, body: serde_json::from_slice(&body).unwrap_or_default(), text, head, headers })
    }
}

/// A response of the server.
pub struct Response {
    /// The status, such as `200 OK`, and any further lines with headers.
    pub head: String,
    /// The body.
    pub body: String,
}

/// The behavior of a BMC.
pub trait Behavior: Send + Sync + 'static {
    /// Returns the response to a request, or `None` to leave it unanswered.
    fn respond(&self, request: &Request, socket: &mut TcpStream) -> Option<Response>;

    /// Returns whether new connections are closed at once.
    fn is_full(&self) -> bool {
        false
    }

    /// Returns whether a second connection waits until the first one has ended.
    fn serves_one_connection(&self) -> bool {
        false
    }
}

/// Returns a TLS configuration with a new certificate, and the fingerprint of that certificate.
pub fn self_signed(versions: &[&'static SupportedProtocolVersion]) -> (ServerConfig, String) {
    let identity = rcgen::generate_simple_self_signed(["bmc".to_owned()]).expect("a certificate");
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(collective_types::tls::provider());
    let config = config.with_protocol_versions(versions).expect("known versions").with_no_client_auth();
    let config = config.with_single_cert(vec![identity.cert.der().clone()], key).expect("its own key");
    (config, HEXLOWER.encode(digest(&SHA256, identity.cert.der()).as_ref()))
}

/// Starts a server, and returns the address to which it is bound.
pub fn listen(address: &str, config: ServerConfig, behavior: impl Behavior) -> SocketAddr {
    let listener = TcpListener::bind(address).expect("a free port");
    let bound = listener.local_addr().expect("it is bound");
    let config = Arc::new(config);
    let behavior: Arc<dyn Behavior> = Arc::new(behavior);
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            if behavior.is_full() {
                continue;
            }
            let tls = ServerConnection::new(config.clone()).expect("a valid configuration");
            let shared = behavior.clone();
            let connection = std::thread::spawn(move || serve_connection(StreamOwned::new(tls, socket), &*shared));
            if behavior.serves_one_connection() {
                let _ = connection.join();
            }
        }
    });
    bound
}

fn serve_connection(stream: StreamOwned<ServerConnection, TcpStream>, behavior: &dyn Behavior) {
    let mut stream = BufReader::new(stream);
    while let Some(request) = Request::read(&mut stream) {
        let Some(Response { head, body }) = behavior.respond(&request, &mut stream.get_mut().sock) else { continue };
        let text = format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        if stream.get_mut().write_all(text.as_bytes()).is_err() {
            return;
        }
    }
}

/// A server that passes each request to a function as text, and records it.
pub struct Service {
    /// The IP address and the port.
    pub address: String,
    /// The fingerprint of its certificate.
    pub pin: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Service {
    /// Starts a service. `respond` returns the status and headers for a request, or nothing to leave it unanswered.
    pub fn start(respond: fn(&str) -> Option<&'static str>) -> Self {
        Self::serve(move |request| Some((respond(request)?, String::new())))
    }

    /// Starts a service whose responses also have a body.
    pub fn serve(respond: impl Fn(&str) -> Option<(&'static str, String)> + Send + Sync + 'static) -> Self {
        Self::serve_at("127.0.0.1:0", respond)
    }

    /// Like [`Self::serve`], at this address.
    pub fn serve_at(
        address: &str,
        respond: impl Fn(&str) -> Option<(&'static str, String)> + Send + Sync + 'static,
    ) -> Self {
        let (config, pin) = self_signed(rustls::ALL_VERSIONS);
        let requests = Arc::default();
        let address = listen(address, config, Script { respond, requests: Arc::clone(&requests) });
        Self { address: address.to_string(), pin, requests }
    }

    /// Returns the requests that contain a text.
    pub fn requests_with(&self, text: &str) -> Vec<String> {
        self.requests.lock().expect("no panic").iter().filter(|request| request.contains(text)).cloned().collect()
    }
}

struct Script<F> {
    respond: F,
    requests: Arc<Mutex<Vec<String>>>,
}

impl<F: Fn(&str) -> Option<(&'static str, String)> + Send + Sync + 'static> Behavior for Script<F> {
    fn respond(&self, request: &Request, _: &mut TcpStream) -> Option<Response> {
        let text = format!("{}{}", request.head, request.text);
        let response = (self.respond)(&text);
        self.requests.lock().expect("no panic").push(text);
        response.map(|(head, body)| Response { head: head.to_owned(), body })
    }
}
