//! The entry point of the fuzz target, for everything that is parsed before a request reaches the member.

use axum::http::{Method, Request, header};
use collective_types::memory::Allowance;

use crate::{http, socket};

/// Parses the bytes as the frames of a socket, and as an HTTP request: a path, a line of credentials and a body.
pub fn requests(bytes: &[u8]) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(async {
        let mut stream = bytes;
        while let Ok(Some(header)) = socket::read_header(&mut stream).await
            && socket::read_request(&mut stream, header, Allowance::default()).await.is_ok()
        {}
    });

    let mut lines = bytes.splitn(3, |byte| *byte == b'\n');
    let [path, credentials, body] = [(); 3].map(|()| lines.next().unwrap_or_default());
    for (method, content_type) in [
        (Method::GET, ""),
        (Method::DELETE, ""),
        (Method::POST, "application/json"),
        (Method::PUT, "application/x-www-form-urlencoded"),
    ] {
        let request = Request::builder().method(method).uri(path).header(header::CONTENT_TYPE, content_type);
        let Ok(request) = request.header(header::AUTHORIZATION, credentials).body(()) else { return };
        let (head, ()) = request.into_parts();
        let _ = http::basic_password(&head.headers);
        let _ = http::parse_request(&head, body);
    }
}
