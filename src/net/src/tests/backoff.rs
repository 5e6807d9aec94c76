//! Tests of when and where a peer is dialled again.

use collective_protocols::key_mismatch::{Direction, RejectedKey};

use super::*;
use crate::limits::TROUBLE_AFTER;
use crate::peer_state::{Backoff, Mark, Slot};

const PEER: Fingerprint = Fingerprint([5; 32]);
const FIRST_WAIT_MAX: Duration = Duration::from_millis(100);

fn slot(own: u8, now: Instant) -> Slot {
    Slot::new(1, Peer { fingerprints: vec![PEER], ..Peer::default() }, Fingerprint([own; 32]), &[own; 32], now)
}

fn no_answer() -> Option<DialError> {
    Some(DialError { address: None, reason: "no answer".into() })
}

/// Returns a peer whose back-off has reached its cap.
fn unreachable(now: Instant) -> Slot {
    let slot = slot(1, now);
    for _ in 0..10 {
        slot.lock().dial_failed(no_answer(), now);
    }
    assert!(slot.lock().next_dial >= now + Backoff::CAP / 2);
    slot
}

#[test]
fn the_decider_dials_at_once_and_followers_wait_for_different_times() {
    let now = Instant::now();
    let [decider, follower, other] = [1, 8, 9].map(|own| slot(own, now).lock().next_dial);
    assert_eq!(decider, now);
    assert!(follower > now && other > now && follower != other);
}

#[test]
fn a_lost_link_is_counted_and_resets_the_backoff_only_if_it_lasted() {
    let start = Instant::now();
    for (lasted, is_reset) in [(Backoff::CAP - Duration::from_millis(1), false), (Backoff::CAP, true)] {
        let slot = unreachable(start);
        let mut state = slot.lock();
        let losses = state.losses;
        let end = start + lasted;
        state.link_ended(lasted, end);
        assert_eq!((state.losses, state.next_dial <= end + FIRST_WAIT_MAX), (losses + 1, is_reset));
        assert!(!state.dial_failed(no_answer(), end + TROUBLE_AFTER / 2), "the peer may be restarting");
        assert!(state.dial_failed(no_answer(), end + TROUBLE_AFTER));
    }
}

#[test]
fn a_sign_of_life_wakes_the_dialler_and_resets_the_backoff() {
    let now = Instant::now();
    let slot = unreachable(now);
    let dialler = slot.watch();
    slot.change(|state| state.evidence());
    assert!(dialler.has_changed().expect("the slot exists") && slot.lock().dial_at_once);
    slot.lock().dial_failed(None, now);
    assert!(slot.lock().next_dial <= now + FIRST_WAIT_MAX);
}

#[tokio::test]
async fn a_link_clears_all_errors_and_its_address_is_tried_first_but_only_an_incoming_one_resets_the_backoff() {
    let member = TestMember::start(1);
    let client = Stranger::new(&identity(2), &identity(2), tls::ALPN_JOIN);
    let address = member.address();
    let other = client.endpoint.local_addr().expect("an address");
    for dialled in [true, false] {
        let connection = client.dial(address).await.expect("a connection");
        let (link, _) = link::Link::new(connection, PEER, address, dialled, Mark { instance: [0; 16], losses: 0 });
        let slot = unreachable(Instant::now());
        let now = Instant::now() + TROUBLE_AFTER;
        slot.change(|state| {
            state.peer.addresses = vec![other, address];
            state.dial_failed(no_answer(), now);
            state.dial_at_once = true;
            state.mismatches.push(KeyMismatch {
                address,
                direction: Direction::Outgoing(PEER),
                rejected: RejectedKey::Ours,
            });

            state.link_up(link.clone());
            assert!(
                state.error.is_none() && state.mismatches.is_empty() && !state.trouble_lasts && !state.dial_at_once
            );
            assert_eq!(state.addresses(), [address, other]);
            state.dial_failed(no_answer(), now);
            assert_eq!((state.next_dial > now + FIRST_WAIT_MAX, state.trouble_lasts), (dialled, false));
        });
        assert!(slot.live_link().is_some());
        link.close(CloseCode::Shutdown, &[], "stopped");
        assert!(slot.live_link().is_none());
    }
}
