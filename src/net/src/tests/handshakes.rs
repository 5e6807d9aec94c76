//! Tests of the key exchange, and of the two packets that its hello needs.

use rustls::NamedGroup;
use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, SupportedKxGroup};

use super::*;

/// A key exchange that records its use by a server.
#[derive(Debug)]
struct Recorded {
    group: &'static dyn SupportedKxGroup,
    used: Arc<Mutex<Vec<NamedGroup>>>,
}

impl SupportedKxGroup for Recorded {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, rustls::Error> {
        self.group.start()
    }

    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, rustls::Error> {
        self.used.lock().expect("the groups").push(self.name());
        self.group.start_and_complete(client_share)
    }

    fn name(&self) -> NamedGroup {
        self.group.name()
    }
}

/// Starts a member with or without the post-quantum groups, which 0.11 lacks.
fn member_with_groups(seed: u8, is_post_quantum: bool, used: &Arc<Mutex<Vec<NamedGroup>>>) -> TestMember {
    TestMember::start_with(identity(seed), |config| {
        let groups = &mut Arc::make_mut(&mut config.provider).kx_groups;
        if !is_post_quantum {
            let classical = [NamedGroup::X25519, NamedGroup::secp256r1, NamedGroup::secp384r1];
            groups.retain(|group| classical.contains(&group.name()));
        }
        for group in groups {
            *group = Box::leak(Box::new(Recorded { group: *group, used: used.clone() }));
        }
    })
}

#[tokio::test]
async fn a_link_uses_the_post_quantum_group_if_both_members_have_it() {
    for (dialler_has_it, acceptor_has_it, expected) in [
        (true, true, NamedGroup::X25519MLKEM768),
        (true, false, NamedGroup::secp384r1),
        (false, true, NamedGroup::secp384r1),
    ] {
        let used = Arc::default();
        let mut dialler = member_with_groups(1, dialler_has_it, &used);
        let acceptor = member_with_groups(2, acceptor_has_it, &used);
        acceptor.meet(&[dialler.as_hidden_peer()]);
        dialler.meet(&[acceptor.as_peer()]);
        dialler.link_up(acceptor.fingerprint()).await;
        let mut used = used.lock().expect("the groups").clone();
        used.dedup();
        assert_eq!(used, [expected], "dialler {dialler_has_it}, acceptor {acceptor_has_it}");
    }
}

/// What happens to one packet that a caller sends. The first two packets are its hello, and after a Retry the next two.
#[derive(Clone, Copy, Debug)]
enum Mishap {
    Lost { packet: usize },
    Overtaken { packet: usize, by: usize },
}

fn mishaps() -> Vec<Mishap> {
    let of_packet =
        |packet| [Mishap::Lost { packet }, Mishap::Overtaken { packet, by: 1 }, Mishap::Overtaken { packet, by: 3 }];
    (0..4).flat_map(of_packet).collect()
}

#[derive(Debug)]
struct Unreliable {
    socket: Arc<dyn AsyncUdpSocket>,
    mishap: Mishap,
    sent: Mutex<Vec<Vec<u8>>>,
}

impl AsyncUdpSocket for Unreliable {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.socket.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let mut sent = self.sent.lock().expect("the packets");
        let number = sent.len();
        let (Mishap::Lost { packet } | Mishap::Overtaken { packet, .. }) = self.mishap;
        if number != packet {
            self.socket.try_send(transmit)?;
        }
        sent.push(transmit.contents.to_vec());
        if matches!(self.mishap, Mishap::Overtaken { by, .. } if number == packet + by) {
            self.socket.try_send(&Transmit { contents: &sent[packet], ..*transmit })?;
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.socket.poll_recv(cx, bufs, meta)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    fn max_receive_segments(&self) -> usize {
        self.socket.max_receive_segments()
    }
}

fn caller_with(seed: u8, mishap: Mishap) -> TestMember {
    TestMember::start_with(identity(seed), |config| {
        config.socket = Arc::new(Unreliable { socket: config.socket.clone(), mishap, sent: Mutex::default() });
    })
}

#[tokio::test]
async fn a_link_comes_up_although_a_packet_of_the_hello_is_lost_or_late() {
    for mishap in mishaps() {
        // A caller at an unknown address is answered with a Retry.
        for is_known in [true, false] {
            let mut dialler = caller_with(1, mishap);
            let acceptor = TestMember::start(2);
            acceptor.meet(&[if is_known { dialler.as_peer() } else { dialler.as_hidden_peer() }]);
            dialler.meet(&[acceptor.as_peer()]);
            dialler.link_up(acceptor.fingerprint()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rack_joins_at_once_although_packets_of_its_hellos_are_lost_or_late() {
    let mut member = TestMember::start(1);
    let (places, key) = ([member.address().to_string()], member.fingerprint());
    let mut joiners = tokio::task::JoinSet::new();
    for (seed, mishap) in (2..).zip(mishaps().into_iter().cycle().take(limits::JOINS_MAX)) {
        let (joiner, places) = (caller_with(seed, mishap), places.clone());
        joiners.spawn(async move {
            let mut client = joiner.net.join(&places, Some(key), &joiner.identity).await.expect("a join");
            client.send(b"here").await.expect("sent");
            (joiner, client)
        });
    }

    let mut streams = Vec::new();
    for _ in 0..limits::JOINS_MAX {
        let mut stream = member.join().await;
        stream.allow_decision();
        assert_eq!(stream.recv().await.expect("a frame"), b"here");
        streams.push(stream);
    }
    assert_eq!(joiners.join_all().await.len(), limits::JOINS_MAX);
}
