//! Tests that members find each other by their keys after their addresses have changed.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_have_exchanged_addresses_get_their_links() {
    let [caller, one, other] = [1, 2, 3].map(TestMember::start);
    one.meet(&[caller.as_hidden_peer()]);
    other.meet(&[caller.as_hidden_peer()]);
    caller.meet(&[
        Peer { addresses: vec![other.address()], ..one.as_peer() },
        Peer { addresses: vec![one.address()], ..other.as_peer() },
    ]);
    until("both are linked", || caller.net.links().len() == 2).await;
}

/// Forwards the packets between two addresses, and takes a new outer port at each notification.
async fn translate(inner: tokio::net::UdpSocket, from: SocketAddr, to: SocketAddr, mut rebind: mpsc::Receiver<()>) {
    let mut outgoing = vec![0; 65_536];
    let mut incoming = vec![0; 65_536];
    let mut outer = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("a port");
    loop {
        tokio::select! {
            Ok(length) = inner.recv(&mut outgoing) => drop(outer.send_to(&outgoing[..length], to).await),
            Ok(length) = outer.recv(&mut incoming) => drop(inner.send_to(&incoming[..length], from).await),
            Some(()) = rebind.recv() => outer = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("a port"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_follows_a_new_nat_port_without_timing_out() {
    for seeds in [[1, 2], [2, 1]] {
        let [mut inside, mut outside] = seeds.map(TestMember::start);
        let nat = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let via_nat = Peer { addresses: vec![nat.local_addr().expect("an address")], ..outside.as_peer() };
        let (rebind, rebinds) = mpsc::channel(1);
        tokio::spawn(translate(nat, inside.address(), outside.address(), rebinds));
        outside.meet(&[inside.as_hidden_peer()]);
        inside.meet(&[via_nat]);
        inside.link_up(outside.fingerprint()).await;

        rebind.send(()).await.expect("the NAT runs");
        let (code, ..) = outside.link_down(inside.fingerprint()).await;
        assert_eq!(code, Some(CloseCode::Replaced as u64));
        inside.link_up(outside.fingerprint()).await;
    }
}
