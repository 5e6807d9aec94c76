//! What a holder sends, and when, after requests or answers were lost, delayed or refused.

use super::*;
use crate::lease::{ClaimSet, RefusedClaim};

impl Bench {
    /// Returns an additional request to voter 1.
    fn request(&mut self, now: Instant) -> LeaseRequest {
        self.holder.hurry(now);
        self.tick(now).remove(0).1
    }

    /// Delivers a request to voter 1, and its answer to the holder.
    fn deliver(&mut self, request: &LeaseRequest, now: Instant) -> Vec<ClaimEvent> {
        let ack = self.answer(1, request, now);
        self.on_ack(1, &ack, now)
    }

    /// Claims nodes with the longest names: 20 exceed a datagram, and 1,500 exceed a message.
    fn claim_many(&mut self, count: usize) {
        (0..count).for_each(|number| self.holder.claim(node(&format!("{number:063}")), 1, at(0)));
    }

    /// Makes a voter refuse new claims until 2,100.
    fn start_settling(&mut self, voter: u8) {
        self.voters.get_mut(&voter).expect("a voter").on_epoch(true, at(0));
    }

    fn recipients(&mut self, now: Instant) -> Vec<MemberId> {
        self.tick(now).into_iter().map(|(to, _)| to).collect()
    }
}

/// Returns the nodes that a delta claims or releases.
fn delta_nodes(request: &LeaseRequest) -> Vec<&str> {
    let ClaimSet::Delta { ops, .. } = &request.claims else { panic!("not a delta: {request:?}") };
    ops.iter().map(|op| op.node().as_str()).collect()
}

#[test]
fn claims_and_releases_are_repeated_until_they_are_acknowledged() {
    let mut bench = Bench::new(1);
    bench.holder.claim(node("n1"), 1, at(0));
    bench.round(at(0));
    bench.holder.claim(node("n2"), 1, at(10));
    assert_eq!(delta_nodes(&bench.request(at(10))), ["n2"]);
    bench.holder.release(&node("n1"), at(20));
    let request = bench.request(at(20));
    assert_eq!(delta_nodes(&request), ["n2", "n1"]);
    bench.deliver(&request, at(20));
    assert!(bench.request(at(30)).claims.is_empty());
}

#[test]
fn an_answer_triggers_one_request_if_changes_were_held_back() {
    for (unanswered, is_held_back) in [(UNANSWERED_MAX - 1, false), (UNANSWERED_MAX, true)] {
        let mut bench = Bench::new(1);
        bench.round(at(0));
        let requests: Vec<_> = (0..unanswered).map(|_| bench.request(at(10))).collect();
        bench.holder.claim(node("n1"), 1, at(20));
        assert_eq!(bench.tick(at(20)).is_empty(), is_held_back);
        assert!(bench.holder.next_due(&bench.roster) > at(30));
        bench.deliver(&requests[0], at(30));
        assert_eq!(bench.tick(at(30)).len(), usize::from(is_held_back));
        assert!(bench.holder.next_due(&bench.roster) > at(30));
    }
}

#[test]
fn only_the_answer_to_a_large_request_ends_the_wait_for_its_stream() {
    let mut bench = Bench::new(1);
    bench.round(at(0));
    let small = bench.request(at(0));
    bench.claim_many(20);
    let large = bench.request(at(0));
    bench.holder.claim(node("n1"), 1, at(10));
    bench.deliver(&small, at(10));
    assert_eq!(bench.tick(at(10)), []);
    bench.deliver(&large, at(20));
    assert_eq!(delta_nodes(&bench.tick(at(20))[0].1), ["n1"]);
}

#[test]
fn a_renewal_under_a_new_roster_does_not_wait_for_a_stream() {
    let mut bench = Bench::new(1);
    bench.round(at(0));
    bench.claim_many(20);
    assert!(!bench.request(at(0)).is_small());
    bench.holder.renew_now();
    assert_eq!(bench.recipients(at(10)), [id(1)]);
}

#[test]
fn a_renewal_does_not_confirm_the_claims_of_a_large_request_whose_refusals_were_lost() {
    let mut bench = Bench::new(1);
    bench.start_settling(1);
    bench.round(at(0));
    bench.claim_many(20);
    let large = bench.request(at(0));
    let lost = bench.answer(1, &large, at(0));
    assert!(!lost.is_small());

    let now = at(0) + TIMING.renewal() * 2;
    let renewals = [bench.request(now), bench.request(now)];
    assert!(renewals.iter().all(|renewal| renewal.claims.is_empty()), "the voter may be down");
    assert_eq!(bench.deliver(&renewals[1], now), []);
    assert_eq!(bench.tick(now)[0].1.claims, large.claims);
}

#[test]
fn an_answer_about_a_replaced_full_set_neither_extends_nor_revokes_a_claim() {
    let mut bench = Bench::new(1);
    let replaced = bench.request(at(0));
    bench.holder.claim(node("n1"), 1, at(10));
    let current = bench.request(at(10));
    bench.deliver(&replaced, at(20));
    let on_replaced = bench.request(at(20));
    assert_eq!(bench.deliver(&current, at(30)), [confirmed(1)]);
    bench.deliver(&on_replaced, at(40));
    assert_eq!(bench.holder.acts_until(&bench.roster, &node("n1")), Some(at(1_910)));
}

#[test]
fn a_grant_counts_for_quorum_even_if_the_full_set_was_lost() {
    let mut bench = Bench::new(1);
    bench.holder.claim(node("n1"), 1, at(0));
    let lost = bench.request(at(0));
    assert_eq!(bench.round(at(10)), []);
    assert_eq!(bench.holder.quorum_until(&bench.roster), Some(at(1_910)));
    assert_eq!(bench.tick(at(10))[0].1.claims, lost.claims);
}

#[test]
fn releases_do_not_restart_a_full_set_that_is_sent_in_parts() {
    let mut bench = Bench::new(1);
    bench.claim_many(1_500);
    bench.holder.claim(node("n1"), 1, at(0));
    bench.holder.claim(node("n2"), 1, at(0));
    bench.holder.release(&node("n1"), at(0));
    bench.round(at(0));
    let first_part = bench.round(at(10)).len();
    assert!((1..1_500).contains(&first_part), "{first_part}");
    bench.holder.release(&node("n2"), at(20));
    assert_eq!(first_part + bench.round(at(20)).len(), 1_500);
}

#[test]
fn a_node_that_is_claimed_again_outlives_its_earlier_release() {
    let mut bench = Bench::new(1);
    bench.holder.claim(node("n1"), 1, at(0));
    bench.request(at(0));
    bench.holder.release_all(at(10));
    assert_eq!(bench.holder.next_due(&bench.roster), at(10));
    bench.holder.claim(node("n1"), 2, at(10));
    assert_eq!(bench.round(at(10)), [confirmed(2)]);

    bench.holder.release(&node("n1"), at(20));
    bench.holder.claim(node("n1"), 3, at(20));
    assert_eq!(bench.round(at(20)), [confirmed(3)]);
    bench.round(at(30));
    assert!(bench.acts(at(30)));
}

#[test]
fn the_reason_of_a_refusal_determines_when_the_claim_is_repeated() {
    for (reason, delay) in [
        (RefusalReason::Held { by: id(2), for_ms: 70 }, 70),
        (RefusalReason::Settling { for_ms: 90 }, 90),
        (RefusalReason::Duplicate, 1_000),
        (RefusalReason::StaleTerm { at_least: 2 }, 3_000),
    ] {
        let mut bench = Bench::new(1);
        bench.holder.claim(node("n1"), 1, at(0));
        let request = bench.request(at(0));
        let verdict = Verdict::Granted { applied: Some(1), refused: vec![RefusedClaim { node: node("n1"), reason }] };
        let ack = LeaseAck { verdict, ..bench.answer(1, &request, at(0)) };
        assert!(ack.is_small());
        bench.on_ack(1, &ack, at(0));
        assert!(bench.request(at(delay - 1)).claims.is_empty(), "{reason:?}");
        assert_eq!(delta_nodes(&bench.request(at(delay))), ["n1"], "{reason:?}");
    }
}

#[test]
fn each_voter_gets_one_retry_when_its_earliest_refusal_ends() {
    let mut bench = Bench::new(3);
    bench.held_by_other(&[2], 1, at(0));
    bench.start_settling(2);
    bench.start_settling(3);
    bench.holder.claim(node("n1"), 2, at(1_900));
    bench.holder.claim(node("n2"), 2, at(1_900));
    bench.round(at(1_900));
    assert_eq!(bench.recipients(at(2_000)), [id(2)]);
    assert_eq!(bench.recipients(at(2_100)), [id(3)]);
    assert_eq!(bench.recipients(at(2_213)), [id(1)], "a retry replaces the regular request");
}

#[test]
fn a_confirmed_claim_that_a_minority_refuses_is_repeated_with_the_regular_round() {
    let mut bench = Bench::new(3);
    bench.start_settling(3);
    bench.holder.claim(node("n1"), 1, at(2_000));
    assert_eq!(bench.round(at(2_000)), [confirmed(1)]);
    assert_eq!(bench.tick(at(2_300)), []);
    assert_eq!(delta_nodes(&bench.tick(at(2_313))[2].1), ["n1"]);
}

#[test]
fn a_later_answer_that_covers_a_claim_replaces_its_refusal() {
    let mut bench = Bench::new(1);
    bench.start_settling(1);
    bench.round(at(2_000));
    bench.holder.claim(node("n1"), 1, at(2_000));
    let requests = [bench.request(at(2_000)), bench.request(at(2_010))];
    bench.deliver(&requests[0], at(2_099));
    assert!(!bench.acts(at(2_099)));
    assert_eq!(bench.deliver(&requests[1], at(2_100)), [confirmed(1)]);
}

#[test]
fn a_refusal_is_forgotten_when_its_claim_is_released_or_replaced() {
    for is_replaced in [false, true] {
        let mut bench = Bench::new(1);
        bench.start_settling(1);
        bench.holder.claim(node("n1"), 1, at(2_000));
        bench.round(at(2_000));
        bench.holder.release(&node("n1"), at(2_100));
        if is_replaced {
            bench.holder.claim(node("n1"), 2, at(2_100));
        }
        let request = bench.request(at(2_100));
        assert_eq!(delta_nodes(&request), ["n1"]);
        bench.deliver(&request, at(2_100));
        assert_eq!(bench.holder.under(&bench.roster).all_at_once_until(at(2_100)), Some(at(4_000)));
    }
}

#[test]
fn a_retry_is_not_added_to_a_request_with_the_maximum_number_of_claims() {
    let mut bench = Bench::new(1);
    bench.start_settling(1);
    bench.holder.claim(node("refused"), 1, at(2_000));
    bench.round(at(2_000));
    for name in shortest_names() {
        bench.holder.claim(node(&name), 1, at(2_100));
    }
    assert_eq!(delta_nodes(&bench.request(at(2_100))).len(), OPS_MAX);
}

#[test]
fn a_removed_voter_gets_no_requests_and_causes_no_wake_ups() {
    let mut bench = Bench::new(3);
    bench.start_settling(2);
    bench.holder.claim(node("n1"), 1, at(2_000));
    bench.round(at(2_000));
    assert_eq!(bench.holder.next_due(&bench.roster), at(2_100));
    bench.roster = changed(&bench.roster, &Change::Remove { id: id(2) });
    assert!(bench.holder.next_due(&bench.roster) > at(2_300));
    assert_eq!(bench.recipients(at(2_313)), [id(1), id(3)]);
}

#[test]
fn a_rollback_of_a_voter_is_detected_from_its_earlier_answers() {
    // R9.
    let mut bench = Bench::new(1);
    for (now, sequence, until) in [(0, 5, 1_900), (100, 4, 1_900), (200, 5, 2_100)] {
        let request = bench.request(at(now));
        let ack = LeaseAck { stamp: stamp(sequence), ..bench.answer(1, &request, at(now)) };
        bench.on_ack(1, &ack, at(now));
        assert_eq!(bench.holder.quorum_until(&bench.roster), Some(at(until)));
    }
}

#[test]
fn an_answer_to_an_earlier_request_triggers_none_while_the_full_set_is_in_flight() {
    let mut bench = Bench::new(1);
    let earlier = bench.request(at(0));
    bench.holder.claim(node("n1"), 1, at(10));
    bench.request(at(10));
    bench.deliver(&earlier, at(20));
    assert_eq!(bench.tick(at(20)), []);
}

#[test]
fn a_claim_that_overtook_the_release_survives_the_stop_of_the_previous_manager() {
    let mut bench = Bench::new(3);
    let mut previous = Holder::new(id(2), session(2));
    let tell_voter_3 = |bench: &mut Bench, previous: &mut Holder, now| {
        let (_, request) = previous.tick(&bench.roster, stamp(1), true, now).remove(2);
        let voter = bench.voters.get_mut(&3).expect("a voter");
        let ack = voter.on_request(&bench.roster, stamp(1), id(2), &request, &|_| Recorded::default(), now);
        previous.on_ack(&bench.roster, id(3), &ack, now);
    };
    previous.claim(node("n1"), 1, at(0));
    tell_voter_3(&mut bench, &mut previous, at(0));

    // Voter 3 refuses until 2,000, but learns of the release right afterwards.
    bench.holder.claim(node("n1"), 2, at(10));
    assert!(bench.round(at(10)).contains(&confirmed(2)));
    previous.release(&node("n1"), at(20));
    tell_voter_3(&mut bench, &mut previous, at(20));
    bench.voters.remove(&2);

    for now in (343..4_000).step_by(333) {
        assert!(bench.acts(at(now)), "at {now}");
        bench.round(at(now));
    }
}
