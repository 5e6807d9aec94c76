//! The signed-in dashboard of `collective demo --http`: its address and its token.

use std::net::{SocketAddr, TcpListener};

use collective_api::{Request, Response, Right, call};

use super::{DemoMember, Failure, words};

/// The distance between the customary ports of `http` and `https`, 7462 and 7464.
const PORT_OFFSET: u16 = 2;
/// A token that expires within two weeks would raise an alert.
const TOKEN_TTL_MS: u64 = 90 * 24 * 3_600_000;

/// Returns a free address for HTTPS beside that of the open dashboard.
pub(super) fn https_address(http: SocketAddr) -> Result<SocketAddr, Failure> {
    let preferred = if http.port() == 0 { 0 } else { http.port().checked_add(PORT_OFFSET).unwrap_or(0) };
    let candidates = [preferred, 0].map(|port| SocketAddr::new(http.ip(), port));
    let bound = TcpListener::bind(&candidates[..]).and_then(|listener| listener.local_addr());
    bound.map_err(|error| format!("cannot listen on {}: {error}", http.ip()))
}

/// Creates a token, and prints how to sign in with it.
pub(super) async fn print_instructions(member: &DemoMember, https: SocketAddr) -> Result<(), Failure> {
    let create = Request::CreateToken(call::CreateToken {
        name: "demo".into(),
        rights: vec![Right::All],
        nodes: None,
        ttl_ms: TOKEN_TTL_MS,
    });
    let Response::CreatedToken(created) = member.ask(create).await.map_err(words)? else {
        return Err("unexpected response to create-token".into());
    };
    println!("To power a node from the dashboard, open https://{https}/");
    println!("Accept its self-signed certificate, sign in with this token, and click a node:");
    println!("    {}", created.token.0);
    Ok(())
}
