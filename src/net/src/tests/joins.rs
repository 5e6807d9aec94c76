//! Tests of the join transport, with clients that have a valid token and clients that do not.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_succeeds_and_both_sides_share_the_tls_exporter_value() {
    let (mut member, joiner) = (TestMember::start(1), TestMember::start(2));
    member.meet(&[]);
    let (places, key) = ([member.address().to_string()], member.fingerprint());
    let mut client = joiner.net.join(&places, Some(key), &joiner.identity).await.expect("a join");
    client.send(b"proof").await.expect("sent");
    let mut stream = member.join().await;
    assert_eq!(stream.peer(), joiner.fingerprint());
    assert_eq!(stream.exporter(), client.exporter());
    assert_ne!(stream.exporter(), [0; 32]);
    assert_eq!(stream.recv().await.expect("a frame"), b"proof");
    stream.allow_decision();
    stream.send(b"welcome").await.expect("sent");
    // The answer may hold a large roster. A joiner's frames must be shorter.
    let bytes = limits::JOIN_ANSWER_BYTES_MAX + 1;
    assert_eq!(stream.send(&vec![0; bytes]).await, Err(JoinError::TooLong(bytes)));
    assert_eq!(client.send(&[0; 5000]).await, Err(JoinError::TooLong(5000)));
    let finished = tokio::spawn(stream.finish());
    assert_eq!(client.recv(PATIENCE).await.expect("a frame"), b"welcome");
    timeout(PATIENCE, finished).await.expect("in time").expect("finished");
    assert!(member.net.links().is_empty() && joiner.net.links().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_sent_to_a_server_whose_key_does_not_match_the_token() {
    let (mut member, joiner) = (TestMember::start(1), TestMember::start(2));
    let (places, key) = ([member.address().to_string()], identity(9).fingerprint());
    let error = joiner.net.join(&places, Some(key), &joiner.identity).await.expect_err("another key");
    assert!(matches!(&error, JoinError::OtherKey(words) if words.contains("unexpected peer certificate")), "{error:?}");
    // The server has not even learned which key was calling.
    assert_eq!(member.refusal().await.peer, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_joins_beyond_the_limit_are_asked_to_retry() {
    let (mut member, joiner) = (TestMember::start(1), TestMember::start(2));
    let (places, key) = ([member.address().to_string()], member.fingerprint());
    let (mut clients, mut streams) = (Vec::new(), Vec::new());
    for _ in 0..limits::JOINS_MAX {
        let mut client = joiner.net.join(&places, Some(key), &joiner.identity).await.expect("a join");
        client.send(b"here").await.expect("sent");
        streams.push(member.join().await);
        clients.push(client);
        // On a busy machine the first ones would time out and make room.
        streams.iter().for_each(|stream| stream.allow_decision());
    }
    // The refusal may arrive while the stream is opened, or later.
    let error = match joiner.net.join(&places, Some(key), &joiner.identity).await {
        Ok(mut late) => late.recv(PATIENCE).await.expect_err("busy"),
        Err(error) => error,
    };
    assert!(matches!(error, JoinError::Closed { code: Some(7), .. }), "{error:?}");
    // A join that ends makes room for another.
    drop(streams.pop());
    until("there is room", || member.net.0.joins.available_permits() == 1).await;
    let mut next = joiner.net.join(&places, Some(key), &joiner.identity).await.expect("a join");
    next.send(b"here").await.expect("sent");
    assert_eq!(member.join().await.recv().await.expect("a frame"), b"here");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_server_gets_one_stream_and_no_link() {
    let (mut member, stranger) = (TestMember::start(1), identity(2));
    let client = Stranger::new(&stranger, &stranger, tls::ALPN_JOIN);
    let connection = client.dial(member.address()).await.expect("a connection");
    let (mut send, _recv) = connection.open_bi().await.expect("a stream");
    let second = timeout(Duration::from_millis(300), connection.open_bi()).await;
    assert!(second.is_err(), "a second stream was allowed");
    // A frame that claims to be longer than a join allows ends the join.
    send.write_all(&[0, 0, 0x20, 0]).await.expect("a write");
    assert_eq!(member.join().await.recv().await, Err(JoinError::TooLong(0x2000)));
    let quinn::ConnectionError::ApplicationClosed(close) = connection.closed().await else { panic!("another end") };
    assert_eq!(close.error_code, CloseCode::Protocol.into());
    assert!(member.net.links().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_join_is_closed() {
    let (mut member, stranger) = (TestMember::start(1), identity(2));
    let client = Stranger::new(&stranger, &stranger, tls::ALPN_JOIN);
    let connection = client.dial(member.address()).await.expect("a connection");
    let (mut send, _recv) = connection.open_bi().await.expect("a stream");
    send.write_all(&[0]).await.expect("a write");
    let mut stream = member.join().await;
    let error = timeout(PATIENCE, stream.recv()).await.expect("in time").expect_err("ended");
    assert!(matches!(error, JoinError::Closed { code: None, .. }), "{error:?}");
    let quinn::ConnectionError::ApplicationClosed(close) = connection.closed().await else { panic!("another end") };
    assert_eq!(close.error_code, CloseCode::Timeout.into());
}

/// Begins a join with the longest frame that is allowed.
async fn begin(member: &mut TestMember, joiner: &TestMember) -> (JoinClient, JoinStream) {
    let mut client = joiner.net.join(&[member.address().to_string()], None, &joiner.identity).await.expect("a join");
    assert_eq!(client.server(), member.fingerprint());
    let longest = vec![7; limits::JOIN_FRAME_BYTES_MAX];
    client.send(&longest).await.expect("sent");
    let mut stream = member.join().await;
    assert_eq!(stream.recv().await, Ok(longest));
    (client, stream)
}

#[tokio::test]
async fn a_join_outlasts_its_first_deadline_only_while_the_members_decide() {
    for is_deciding in [true, false] {
        let (mut member, joiner) = ordered_pair();
        let (_client, mut stream) = begin(&mut member, &joiner).await;
        if is_deciding {
            stream.allow_decision();
        }
        tokio::time::pause();
        assert_eq!(timeout(limits::JOIN_TIMEOUT * 3 / 2, stream.recv()).await.is_err(), is_deciding);
        tokio::time::resume();
    }
}

#[tokio::test]
async fn a_join_that_the_member_drops_is_closed_without_a_timeout() {
    let (mut member, joiner) = ordered_pair();
    let (mut client, stream) = begin(&mut member, &joiner).await;
    drop(stream);
    let error = client.recv(PATIENCE).await;
    assert!(matches!(error, Err(JoinError::Closed { code: Some(0), .. })), "{error:?}");
}

#[tokio::test]
async fn a_truncated_frame_is_neither_delivered_nor_taken_for_the_end_of_the_stream() {
    let mut member = TestMember::start(1);
    let client = Stranger::new(&identity(2), &identity(2), tls::ALPN_JOIN);
    let cut = JoinError::Closed { reason: frames::FrameError::Cut.to_string(), code: None };
    for (rest, expected) in [
        (&[][..], Err(JoinError::Finished)),
        (&[0, 0], Err(cut.clone())),
        (&[0, 0, 0, 2, 8], Err(cut)),
        (&[0, 0, 0, 2, 8, 9], Ok(vec![8, 9])),
    ] {
        let connection = client.dial(member.address()).await.expect("a connection");
        let (mut send, _recv) = connection.open_bi().await.expect("a stream");
        send.write_all(&[&[0, 0, 0, 1, 7], rest].concat()).await.expect("a write");
        send.finish().expect("an open stream");
        let mut stream = member.join().await;
        assert_eq!([stream.recv().await, stream.recv().await], [Ok(vec![7]), expected]);
    }
}

#[tokio::test]
async fn a_joiner_distinguishes_a_missing_address_from_a_busy_and_a_silent_server() {
    let joiner = TestMember::start(1);
    let error = joiner.net.join(&[], None, &joiner.identity).await;
    assert!(matches!(error, Err(JoinError::NoAddress(_))), "{error:?}");

    let config = quinn::ServerConfig::with_crypto(Arc::new(joiner.net.0.tls.server().expect("TLS").0));
    let server = quinn::Endpoint::server(config, SocketAddr::from(([127, 0, 0, 1], 0))).expect("an endpoint");
    let places = [server.local_addr().expect("an address").to_string()];
    let refuse = async { server.accept().await.expect("a caller").refuse() };
    let (error, ()) = tokio::join!(joiner.net.join(&places, None, &joiner.identity), refuse);
    assert!(matches!(error, Err(JoinError::Closed { code: Some(7), .. })), "{error:?}");

    let silent = tokio::net::UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
    let places = [silent.local_addr().expect("an address").to_string()];
    // The name lookup before the first packet needs the real clock.
    let skip_wait = async {
        silent.peek_sender().await.expect("a packet");
        tokio::time::pause();
    };
    let (error, ()) = tokio::join!(joiner.net.join(&places, None, &joiner.identity), skip_wait);
    assert!(matches!(&error, Err(JoinError::Unreachable(text)) if text.contains(&places[0])), "{error:?}");
}
