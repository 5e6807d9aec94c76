//! Tests of which failed handshakes are reported as key mismatches.

use collective_protocols::key_mismatch::{Direction, RejectedKey};
use quinn::{ApplicationClose, ConnectionClose, ConnectionError, TransportErrorCode};

use super::*;
use crate::mismatches::rejected_key;

#[test]
fn only_the_errors_for_an_unknown_key_count_as_a_rejection() {
    // The TLS alerts `access_denied` and `no_application_protocol`.
    for (alert, is_rejection) in [(49, true), (120, false)] {
        let error_code = TransportErrorCode::crypto(alert);
        let sent = ConnectionError::TransportError(error_code.into());
        assert_eq!(rejected_key(&sent), is_rejection.then_some(RejectedKey::Theirs));
        let close = ConnectionClose { error_code, frame_type: None, reason: Bytes::new() };
        assert_eq!(rejected_key(&ConnectionError::ConnectionClosed(close)), is_rejection.then_some(RejectedKey::Ours));
    }
    for (error_code, expected) in [(CloseCode::NotPinned.into(), Some(RejectedKey::Ours)), (VarInt::from_u32(0), None)]
    {
        let close = ApplicationClose { error_code, reason: Bytes::new() };
        assert_eq!(rejected_key(&ConnectionError::ApplicationClosed(close)), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_report_a_caller_whose_key_is_unknown() {
    let (caller, called) = ordered_pair();
    called.meet(&[]);
    caller.meet(&[called.as_peer()]);
    for (member, other, direction, rejected) in [
        (&caller, &called, Direction::Outgoing(called.fingerprint()), RejectedKey::Ours),
        (&called, &caller, Direction::Incoming(Some(caller.fingerprint())), RejectedKey::Theirs),
    ] {
        let expected = [KeyMismatch { address: other.address(), direction, rejected }];
        until("the mismatch is reported", || member.net.key_mismatches() == expected).await;
    }
    called.meet(&[caller.as_peer()]);
    caller.net.dial_now(called.fingerprint());
    until("a link ends both reports", || [&caller, &called].iter().all(|it| it.net.key_mismatches().is_empty())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joiner_that_expects_another_key_is_not_taken_for_a_former_peer() {
    let (mut member, joiner) = ordered_pair();
    let places = [member.address().to_string()];
    let inviter = identity(9).fingerprint();
    joiner.net.join(&places, Some(inviter), &joiner.identity).await.expect_err("another key");
    member.refusal().await;
    assert_eq!(member.net.key_mismatches(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_unknown_key_at_the_address_of_a_missing_member_is_a_mismatch() {
    let (member, other) = ordered_pair();
    let stranger = TestMember::start(3);
    let missing = identity(9).fingerprint();
    let addresses = vec![member.address(), other.address(), stranger.address()];

    // No link tells that the address belongs to the other member, because that one knows nobody.
    member.meet(&[other.as_hidden_peer(), Peer { fingerprints: vec![missing], addresses, ..Peer::default() }]);

    // The member also sees its own dial as an incoming one.
    let direction = Direction::Outgoing(missing);
    let outgoing = || Vec::from_iter(member.net.key_mismatches().into_iter().filter(|it| it.direction == direction));
    until("the addresses were dialled", || !outgoing().is_empty()).await;
    let expected = KeyMismatch { address: stranger.address(), direction, rejected: RejectedKey::Theirs };
    assert_eq!(outgoing(), [expected]);
}
