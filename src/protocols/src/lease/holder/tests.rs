//! Tests of the lease holder: whether and for how long it may act, depending on the voters' replies.

mod quorums;
mod retransmission;

use collective_types::roster::Change;
use collective_types::roster::testing::site;
use collective_types::time::WallTime;

use super::super::fixture::{TIMING, add, at, changed, id, node, roster, session, stamp};
use super::super::voter::Recorded;
use super::super::{OPS_MAX, Voter};
use super::*;

/// Member 1's holder and the voters it sends requests to. Some voters may be away.
struct Bench {
    roster: Roster,
    holder: Holder,
    voters: BTreeMap<u8, Voter>,
}

impl Bench {
    fn new(voters: u8) -> Self {
        let make = |number| (number, Voter::new(session(100 + number), at(0), TIMING, true));
        let holder = Holder::new(id(1), session(1));
        Self { roster: roster(voters), holder, voters: (1..=voters).map(make).collect() }
    }

    fn tick(&mut self, now: Instant) -> Vec<(MemberId, LeaseRequest)> {
        self.holder.tick(&self.roster, stamp(1), true, now)
    }

    fn answer(&mut self, voter: u8, request: &LeaseRequest, now: Instant) -> LeaseAck {
        let voter = self.voters.get_mut(&voter).expect("a voter that is there");
        voter.on_request(&self.roster, stamp(1), id(1), request, &|_| Recorded::default(), now)
    }

    fn on_ack(&mut self, voter: u8, ack: &LeaseAck, now: Instant) -> Vec<ClaimEvent> {
        self.holder.on_ack(&self.roster, id(voter), ack, now)
    }

    /// Runs one round without delay with the voters that are present.
    fn round(&mut self, now: Instant) -> Vec<ClaimEvent> {
        self.holder.renew_now();
        let mut events = Vec::new();
        for (to, request) in self.tick(now) {
            if self.voters.contains_key(&to.0[0]) {
                let ack = self.answer(to.0[0], &request, now);
                events.extend(self.on_ack(to.0[0], &ack, now));
            }
        }
        events
    }

    fn acts(&self, now: Instant) -> bool {
        self.holder.acts(&self.roster, &node("n1"), now)
    }

    /// Makes another member hold a node at some voters.
    fn held_by_other(&mut self, voters: &[u8], term: u64, now: Instant) {
        let mut other = Holder::new(id(2), session(2));
        other.claim(node("n1"), term, now);
        for (to, request) in other.tick(&self.roster, stamp(1), true, now) {
            if voters.contains(&to.0[0]) {
                let voter = self.voters.get_mut(&to.0[0]).expect("a voter that is there");
                voter.on_request(&self.roster, stamp(1), id(2), &request, &|_| Recorded::default(), now);
            }
        }
    }
}

fn confirmed(term: u64) -> ClaimEvent {
    ClaimEvent::Confirmed { node: node("n1"), term }
}

/// Returns more than [`OPS_MAX`] names, so short that this limit is reached before the one in bytes.
fn shortest_names() -> impl Iterator<Item = String> {
    let letters = || ('0'..='z').filter(char::is_ascii_alphanumeric);
    let pairs = letters().flat_map(move |first| letters().map(move |second| format!("{first}{second}")));
    pairs.chain((100..400).map(|number| number.to_string()))
}

#[test]
fn a_majority_lets_a_member_act_until_its_grants_could_end() {
    let mut bench = Bench::new(3);
    bench.holder.claim(node("n1"), 1, at(0));
    assert!(!bench.acts(at(0)));
    assert_eq!(bench.round(at(0)), [confirmed(1)], "once, though three voters confirm");
    assert_eq!(bench.holder.acts_until(&bench.roster, &node("n1")), Some(at(1_900)));
    assert_eq!(bench.holder.quorum_until(&bench.roster), Some(at(1_900)));
    assert!(bench.acts(at(1_899)));
    assert!(!bench.acts(at(1_900)), "R5: T(1-m) after the request was sent");
    assert_eq!(bench.holder.quorum(&bench.roster, at(1_899)), Quorum { granted: 3, voters: 3 });
    assert_eq!(bench.holder.quorum(&bench.roster, at(1_900)), Quorum { granted: 0, voters: 3 });
}

#[test]
fn half_of_the_voters_is_not_a_majority() {
    let mut bench = Bench::new(4);
    bench.voters.retain(|voter, _| *voter <= 2);
    bench.holder.claim(node("n1"), 1, at(0));
    assert!(bench.round(at(0)).is_empty());
    assert!(!bench.acts(at(0)) && bench.holder.quorum_until(&bench.roster).is_none());
}

#[test]
fn a_grant_counts_from_when_its_request_was_sent() {
    // R5. Counted from the answer, member 1 would act until 3,500. The voters are free to confirm other members from
    // 2,000 on, because they counted from when they processed the request.
    let mut bench = Bench::new(3);
    bench.holder.claim(node("n1"), 1, at(0));
    let acks: Vec<_> = bench.tick(at(0)).iter().map(|(to, request)| bench.answer(to.0[0], request, at(0))).collect();
    for (voter, ack) in (1..).zip(&acks) {
        bench.on_ack(voter, ack, at(1_600));
    }
    assert!(bench.acts(at(1_899)) && !bench.acts(at(1_900)));
    bench.held_by_other(&[2, 3], 2, at(2_000));
    let others = bench.voters.values().filter(|voter| voter.holder(&node("n1"), at(2_000)).is_some());
    assert_eq!(others.count(), 2, "another member has a majority before 1,600 + 1,900");
}

#[test]
fn quorum_lasts_as_long_as_the_grants_of_a_majority() {
    let mut bench = Bench::new(3);
    bench.round(at(0));
    let away = bench.voters.remove(&3);
    bench.round(at(500));
    bench.voters.remove(&2);
    bench.round(at(1_000));
    assert_eq!(bench.holder.quorum_until(&bench.roster), Some(at(2_400)));
    bench.voters.extend(away.map(|voter| (3, voter)));
    bench.round(at(1_500));
    assert_eq!(bench.holder.quorum_until(&bench.roster), Some(at(3_400)));
}

#[test]
fn a_released_claim_never_acts_again() {
    // R10: the answer to the claim arrives after the release, and after the node was claimed again.
    let mut bench = Bench::new(3);
    bench.holder.claim(node("n1"), 1, at(0));
    let requests = bench.tick(at(0));
    let acks: Vec<_> = requests.iter().map(|(to, request)| bench.answer(to.0[0], request, at(0))).collect();
    bench.holder.release(&node("n1"), at(10));
    assert!(bench.on_ack(1, &acks[0], at(20)).is_empty() && bench.on_ack(2, &acks[1], at(20)).is_empty());
    assert!(!bench.acts(at(20)));
    bench.holder.claim(node("n1"), 1, at(30));
    assert!(bench.on_ack(3, &acks[2], at(40)).is_empty());
    assert!(!bench.acts(at(40)), "the claim is newer than what the voters confirmed");
    assert_eq!(bench.round(at(50)), [confirmed(1)]);
    assert!(bench.acts(at(50)));
    bench.holder.release(&node("n1"), at(60));
    assert!(!bench.acts(at(60)), "from this very moment");
    bench.round(at(70));
    assert!(bench.voters.values().all(|voter| voter.holder(&node("n1"), at(70)).is_none()));
}

#[test]
fn a_claim_with_a_new_term_needs_a_new_confirmation() {
    let mut bench = Bench::new(3);
    bench.holder.claim(node("n1"), 1, at(0));
    bench.round(at(0));
    bench.holder.claim(node("n1"), 1, at(10));
    assert!(bench.acts(at(10)), "the same claim again changes nothing");
    bench.holder.claim(node("n1"), 2, at(20));
    assert!(!bench.acts(at(20)));
    assert_eq!(bench.round(at(30)), [confirmed(2)]);
}

#[test]
fn grants_of_another_roster_do_not_count() {
    // R5: the epoch of the answer must be the member's own.
    let mut bench = Bench::new(3);
    bench.holder.claim(node("n1"), 1, at(0));
    bench.round(at(0));
    let next = changed(&bench.roster, &add(4));
    assert!(!bench.holder.acts(&next, &node("n1"), at(10)));
    assert_eq!(bench.holder.quorum(&next, at(10)), Quorum { granted: 0, voters: 3 });
    let mut other = bench.roster.clone();
    other.previous.0[0] ^= 1;
    assert!(!bench.holder.acts(&other, &node("n1"), at(10)), "same version, other mark");
    bench.roster = next;
    bench.round(at(20));
    assert!(bench.acts(at(20)), "the voters adopted it too");
}

#[test]
fn a_removed_member_never_acts_and_sends_no_requests() {
    let mut bench = Bench::new(3);
    bench.holder = Holder::new(id(3), session(3));
    let without = changed(&bench.roster, &Change::Remove { id: id(3) });
    assert_eq!(bench.holder.tick(&bench.roster, stamp(1), true, at(0)).len(), 3);
    bench.holder.renew_now();
    assert!(bench.holder.tick(&without, stamp(1), true, at(10)).is_empty());
    assert!(bench.holder.next_due(&without) > at(10), "and does not keep its caller awake");
    assert_eq!(bench.holder.quorum(&without, at(10)), Quorum { granted: 0, voters: 2 });
}

#[test]
fn a_request_that_is_nearly_due_is_piggybacked_on_an_answer() {
    let mut bench = Bench::new(3);
    bench.holder = Holder::new(id(3), session(3));
    assert_eq!(bench.tick(at(0)).len(), 3);
    // T/6 is 333 ms.
    for (ms, is_early) in [(100, false), (160, false), (170, true)] {
        bench.holder.send_along(id(1), &bench.roster, at(ms));
        assert_eq!(bench.holder.next_due(&bench.roster) <= at(ms), is_early, "after {ms} ms");
    }
    let asked: Vec<_> = bench.tick(at(170)).into_iter().map(|(to, _)| to).collect();
    assert_eq!(asked, [id(1)]);
    bench.holder.send_along(id(9), &bench.roster, at(170));
    assert!(bench.holder.next_due(&bench.roster) > at(170), "nobody else is asked");
}

#[test]
fn every_voter_gets_a_request_within_a_sixth_of_the_lease() {
    for me in 1..=3 {
        let mut bench = Bench::new(3);
        bench.holder = Holder::new(id(me), session(me));
        bench.tick(at(0));
        let mut asked = BTreeSet::new();
        for ms in 1..=333 {
            asked.extend(bench.tick(at(ms)).into_iter().map(|(to, _)| to));
        }
        assert!(asked.is_superset(&BTreeSet::from([id(me)])));
        asked.extend(bench.tick(at(334)).into_iter().map(|(to, _)| to));
        assert_eq!(asked.len(), 3, "member {me} asked {asked:?} only");
    }
}

#[test]
fn a_refused_claim_does_not_count_and_is_asked_again_when_the_reason_has_passed() {
    let mut bench = Bench::new(3);
    bench.held_by_other(&[2, 3], 1, at(0));
    bench.holder.claim(node("n1"), 2, at(100));
    let events = bench.round(at(100));
    let reason = RefusalReason::Held { by: id(2), for_ms: 1_900 };
    let refused = |by| ClaimEvent::Refused { node: node("n1"), term: 2, reason, by: id(by) };
    assert_eq!(events, [refused(2), refused(3)]);
    assert!(bench.round(at(1_000)).is_empty(), "it is not asked again too early");
    assert!(!bench.acts(at(1_000)), "a later grant without refusals does not confirm it");
    assert_eq!(bench.round(at(2_000)), [confirmed(2)]);
    assert!(bench.acts(at(2_000)));
}

#[test]
fn a_pending_claim_is_due_again_when_its_holder_expires() {
    let mut bench = Bench::new(3);
    bench.held_by_other(&[2, 3], 1, at(0));
    bench.holder.claim(node("n1"), 2, at(100));
    bench.round(at(1_900));
    assert_eq!(bench.holder.next_due(&bench.roster), at(2_000));
    let requests = bench.tick(at(2_000));
    assert_eq!(requests.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [id(2), id(3)]);
}

#[test]
fn a_refusal_of_an_earlier_claim_does_not_affect_the_current_one() {
    let mut bench = Bench::new(3);
    bench.held_by_other(&[2, 3], 1, at(0));
    bench.holder.claim(node("n1"), 2, at(100));
    let (_, request) = bench.tick(at(100)).swap_remove(1);
    let ack = bench.answer(2, &request, at(100));
    bench.holder.claim(node("n1"), 3, at(110));
    assert!(bench.on_ack(2, &ack, at(120)).is_empty());
    assert_eq!(bench.round(at(2_000)), [confirmed(3)]);
}

#[test]
fn a_lost_refusal_is_repeated() {
    let mut bench = Bench::new(3);
    bench.voters.remove(&1);
    bench.round(at(0)); // The empty full set is acknowledged.
    bench.held_by_other(&[2, 3], 1, at(0));
    bench.holder.claim(node("n1"), 2, at(100));
    for (to, request) in bench.tick(at(100)).iter().skip(1) {
        bench.answer(to.0[0], request, at(100)); // The answers are lost.
    }
    let events = bench.round(at(200));
    assert_eq!(events.len(), 2, "{events:?}");
    assert!(!bench.acts(at(200)));
}

#[test]
fn a_restarted_voter_is_sent_the_full_claim_set() {
    let mut bench = Bench::new(3);
    bench.voters.remove(&3);
    bench.holder.claim(node("n1"), 1, at(0));
    bench.round(at(0));
    bench.voters.insert(2, Voter::new(session(202), at(100), TIMING, true));
    bench.round(at(100));
    assert!(!bench.acts(at(100)), "two voters are left and one of them has forgotten");
    assert_eq!(bench.holder.quorum(&bench.roster, at(100)).granted, 2, "the session itself is granted");
    assert_eq!(bench.holder.next_due(&bench.roster), Instant::ZERO, "it is told at once");
    bench.round(at(110));
    assert!(bench.acts(at(110)));
}

#[test]
fn a_grant_after_a_restart_does_not_renew_earlier_confirmations() {
    // A copy of an old request restores the full set at a restarted voter, which refuses the claim meanwhile.
    let mut bench = Bench::new(3);
    bench.voters.remove(&1);
    bench.holder.claim(node("n1"), 2, at(0));
    let requests = bench.tick(at(0));
    for (to, request) in requests.iter().skip(1) {
        let ack = bench.answer(to.0[0], request, at(0));
        bench.on_ack(to.0[0], &ack, at(0));
    }
    bench.round(at(1_500));
    assert!(bench.acts(at(1_500)));
    bench.voters.insert(3, Voter::new(session(203), at(2_500), TIMING, true));
    bench.held_by_other(&[3], 1, at(2_500));
    bench.answer(3, &requests[2].1, at(2_600));
    bench.round(at(2_700));
    assert!(!bench.acts(at(2_700)), "voter 3 confirmed it to another member");
}

#[test]
fn an_answer_of_a_voter_whose_counters_went_back_is_ignored() {
    // R9.
    let mut bench = Bench::new(3);
    bench.holder.remember(id(2), Stamp { incarnation: 1, sequence: 2 });
    bench.holder.remember(id(3), Stamp { incarnation: 2, sequence: 0 });
    bench.round(at(0));
    assert_eq!(bench.holder.quorum(&bench.roster, at(0)).granted, 1);
    assert!(bench.holder.last_ack(id(2)).is_none() && bench.holder.last_ack(id(3)).is_none());
}

#[test]
fn a_rolled_back_member_stops_counting_its_own_vote() {
    // R9.
    let mut bench = Bench::new(3);
    bench.voters.remove(&3);
    bench.round(at(0));
    assert_eq!(bench.holder.quorum(&bench.roster, at(0)).granted, 2);
    let later = Stamp { incarnation: 2, ..stamp(1) };
    // A request with the counters from before they rose proves nothing.
    bench.holder.renew_now();
    let early = bench.tick(at(400));
    bench.voters.get_mut(&2).expect("it is there").remember(id(1), later);
    bench.holder.on_raised();
    let refused = bench.answer(2, &early[1].1, at(400));
    assert_eq!(refused.verdict, Verdict::RolledBack);
    bench.on_ack(2, &refused, at(400));
    assert!(!bench.holder.has_old_disk(&bench.roster));
    assert_eq!(bench.holder.quorum(&bench.roster, at(400)).granted, 2);
    bench.round(at(800));
    assert!(bench.holder.has_old_disk(&bench.roster));
    assert_eq!(bench.holder.quorum(&bench.roster, at(800)).granted, 1, "what the other granted, and not its own");
}

#[test]
fn a_process_restored_from_a_memory_snapshot_detects_it_and_regains_leases() {
    // R9.
    let mut bench = Bench::new(3);
    bench.round(at(0));
    let snapshot = bench.holder.clone();
    for now in (300..30_000).step_by(300) {
        bench.round(at(now));
    }
    assert!(!bench.holder.has_old_disk(&bench.roster));
    bench.holder = snapshot;
    bench.round(at(30_000));
    assert_eq!(bench.holder.quorum(&bench.roster, at(30_000)).granted, 0, "others have seen later requests");
    for now in (30_300..36_000).step_by(300) {
        bench.round(at(now));
    }
    assert!(bench.holder.has_old_disk(&bench.roster));
    assert_eq!(bench.holder.quorum(&bench.roster, at(36_000)).granted, 2, "what the others granted, and not its own");
}

#[test]
fn foreign_unsolicited_and_duplicate_answers_are_ignored() {
    let mut bench = Bench::new(3);
    let (_, request) = bench.tick(at(0)).swap_remove(1);
    let ack = bench.answer(2, &request, at(0));
    bench.on_ack(2, &LeaseAck { session: session(9), ..ack.clone() }, at(10));
    bench.on_ack(2, &LeaseAck { seq: 77, ..ack.clone() }, at(10));
    bench.on_ack(7, &ack, at(10));
    assert_eq!(bench.holder.quorum(&bench.roster, at(10)).granted, 0);
    bench.holder.renew_now();
    let (_, later) = bench.tick(at(100)).swap_remove(1);
    let later = bench.answer(2, &later, at(100));
    bench.on_ack(2, &later, at(120));
    assert_eq!(bench.holder.last_ack(id(2)), Some(at(100)));
    bench.on_ack(2, &ack, at(130));
    assert_eq!(bench.holder.last_ack(id(2)), Some(at(100)), "an answer overtaken by a later one");
}

#[test]
fn rounds_start_every_sixth_of_the_lease_and_when_claims_change() {
    let mut bench = Bench::new(3);
    assert_eq!(bench.tick(at(0)).len(), 3);
    // The member with the smallest id is a sixteenth of a round early.
    assert!(bench.tick(at(312)).is_empty());
    assert_eq!(bench.tick(at(313)).len(), 3);
    bench.holder.claim(node("n1"), 1, at(340));
    assert!(bench.holder.next_due(&bench.roster) <= at(340));
    assert_eq!(bench.tick(at(340)).len(), 3);
    bench.holder.release(&node("n1"), at(350));
    assert_eq!(bench.tick(at(350)).len(), 3);
    bench.holder.renew_now();
    assert_eq!(bench.tick(at(360)).len(), 3);
}

#[test]
fn without_quorum_every_claim_is_forgotten_in_one_small_message() {
    let mut bench = Bench::new(3);
    for i in 0..500 {
        bench.holder.claim(node(&format!("n{i}")), 1, at(0));
    }
    bench.round(at(0));
    bench.round(at(10));
    assert_eq!(bench.voters[&2].held_by(id(1), at(10)).count(), 500);
    bench.holder.release_all(at(20));
    assert!(!bench.acts(at(20)) && bench.holder.claims().next().is_none());
    assert!(bench.tick(at(20)).iter().all(|(_, request)| request.is_small()));
    bench.round(at(30)); // The message was lost, and the voters report that now.
    bench.round(at(40));
    assert_eq!(bench.voters[&2].held_by(id(1), at(40)).count(), 0);
}

#[test]
fn ten_thousand_claims_are_confirmed_in_a_few_exchanges_and_renewed_in_one_datagram() {
    let mut bench = Bench::new(3);
    for i in 0..10_000 {
        bench.holder.claim(node(&format!("node-{i}.rack")), 1, at(0));
    }
    let (mut events, mut exchanges) = (0, 0);
    while bench.holder.next_due(&bench.roster) <= at(0) {
        exchanges += 1;
        for (to, request) in bench.tick(at(0)) {
            let ack = bench.answer(to.0[0], &request, at(0));
            events += bench.on_ack(to.0[0], &ack, at(0)).len();
        }
    }
    assert_eq!((events, exchanges), (10_000, 5), "one to see that they are there, four of 127 kB of answers at most");
    assert!(bench.holder.claims().all(|claim| claim.is_confirmed && claim.term == 1));
    let renewals = bench.tick(at(1_000));
    assert!(renewals.iter().all(|(_, request)| minicbor::to_vec(request).expect("encodes").len() < 200));
}

#[test]
fn an_unreachable_voter_gets_only_small_requests() {
    let mut bench = Bench::new(3);
    for i in 0..1_000 {
        bench.holder.claim(node(&format!("n{i}")), 1, at(0));
    }
    for round in 0..10 {
        assert!(bench.tick(at(round * 400)).iter().all(|(_, request)| request.is_small()));
    }
}

#[test]
fn a_request_on_a_stream_is_not_overtaken_by_the_next_round() {
    let mut bench = Bench::new(1);
    for i in 0..1_000 {
        bench.holder.claim(node(&format!("n{i}")), 1, at(0));
    }
    bench.round(at(0));
    let bulk = bench.tick(at(0));
    assert!(bulk.len() == 1 && !bulk[0].1.is_small());
    assert!(bench.tick(at(400)).is_empty());
    let renewal = bench.tick(at(734));
    assert!(renewal.len() == 1 && renewal[0].1.is_small(), "but the session is renewed before it expires");
    let ack = bench.answer(1, &renewal[0].1, at(734));
    bench.on_ack(1, &ack, at(734));
    let bulk = bench.tick(at(734));
    let ack = bench.answer(1, &bulk[0].1, at(734));
    assert_eq!(bench.on_ack(1, &ack, at(734)).len(), 1_000);
}

#[test]
fn a_voter_with_a_long_round_trip_stays_in_sync() {
    // The round trip takes three rounds, so answers to replaced full sets keep arriving.
    let mut bench = Bench::new(1);
    bench.holder.claim(node("n1"), 1, at(0));
    let mut acks: Vec<(u64, LeaseAck)> = Vec::new();
    for ms in (0..6_000).step_by(50) {
        let (due, later) = acks.into_iter().partition(|(when, _)| *when <= ms);
        acks = later;
        for (_, ack) in due {
            bench.on_ack(1, &ack, at(ms));
        }
        for (_, request) in bench.tick(at(ms)) {
            acks.push((ms + 1_000, bench.answer(1, &request, at(ms + 500))));
        }
        assert!(ms < 2_500 || bench.acts(at(ms)), "lost at {ms}");
    }
}

#[test]
fn releases_are_dropped_once_every_voter_knows() {
    let mut bench = Bench::new(3);
    let away = bench.voters.remove(&3).expect("a voter");
    for i in 0..100 {
        bench.holder.claim(node(&format!("n{i}")), 1, at(i));
        bench.round(at(i));
        bench.holder.release(&node(&format!("n{i}")), at(i));
        bench.round(at(i));
    }
    // A silent voter gets one request per round, and earlier requests may still arrive for a while.
    for ms in (1_000..20_000).step_by(400) {
        bench.round(at(ms));
    }
    assert!(!bench.holder.ledger.has_releases());
    bench.voters.insert(3, away);
    bench.holder.claim(node("n1"), 9, at(20_000));
    bench.voters.remove(&2);
    bench.round(at(20_000));
    bench.round(at(20_001));
    assert!(bench.acts(at(20_001)), "who was away starts from the full set");
}

#[test]
fn a_release_right_after_a_full_set_reaches_every_voter() {
    // The release comes after the round that sent everything, and before the next one.
    for releases_all in [true, false] {
        let mut bench = Bench::new(3);
        bench.holder.claim(node("n1"), 1, at(0));
        bench.round(at(0));
        if releases_all {
            bench.holder.release_all(at(10));
        } else {
            bench.holder.release(&node("n1"), at(10));
        }
        bench.round(at(10));
        bench.round(at(20));
        for (number, voter) in &bench.voters {
            assert_eq!(voter.held_by(id(1), at(20)).next(), None, "voter {number} keeps the node from others");
        }
    }
}

#[test]
fn a_request_never_exceeds_the_decoding_limit() {
    // A refused claim is repeated in the same round as the largest part of new ones.
    let mut bench = Bench::new(3);
    bench.held_by_other(&[2, 3], 1, at(0));
    bench.holder.claim(node("n1"), 2, at(100));
    assert_eq!(bench.round(at(100)).len(), 2, "two voters refuse it");
    for i in 0..OPS_MAX {
        bench.holder.claim(node(&format!("{i:x}")), 1, at(1_900));
    }
    let mut largest = 0;
    for (_, request) in bench.tick(at(2_000)) {
        let bytes = minicbor::to_vec(&request).expect("encodes");
        assert!(minicbor::decode::<LeaseRequest>(&bytes).is_ok(), "no voter reads it");
        if let super::super::ClaimSet::Delta { ops, .. } = request.claims {
            largest = largest.max(ops.len());
        }
    }
    assert!((3_900..=OPS_MAX).contains(&largest), "{largest}");
}

/// Two members claim a node at the same time and under the same term. Voter 1 hears member 1 first, the others hear
/// member 2, which therefore wins. Member 1 then gives up. Returns the winner after its next round.
fn race(bench: &mut Bench) -> Holder {
    let mut winner = Holder::new(id(2), session(2));
    bench.holder.claim(node("n1"), 2, at(0));
    winner.claim(node("n1"), 2, at(0));
    let requests = bench.tick(at(0));
    let ack = bench.answer(1, &requests[0].1, at(0));
    bench.on_ack(1, &ack, at(0));
    other_round(bench, &mut winner, at(10));
    assert!(winner.acts(&bench.roster, &node("n1"), at(10)), "two of three voters are enough");
    // The loser tries again under a higher term, as often as it likes.
    for ms in [20, 30, 40] {
        bench.holder.release(&node("n1"), at(ms));
        bench.holder.claim(node("n1"), 2 + ms, at(ms));
        bench.round(at(ms));
    }
    bench.holder.release(&node("n1"), at(50));
    bench.round(at(50));
    winner
}

/// Runs one round of another member without delay.
fn other_round(bench: &mut Bench, other: &mut Holder, now: Instant) {
    other.renew_now();
    for (to, request) in other.tick(&bench.roster, stamp(1), true, now) {
        let voter = bench.voters.get_mut(&to.0[0]).expect("a voter that is there");
        let recorded = Recorded { term: 1, holder: None };
        let ack = voter.on_request(&bench.roster, stamp(1), id(2), &request, &|_| recorded, now);
        other.on_ack(&bench.roster, to, &ack, now);
    }
}

#[test]
fn after_a_race_every_voter_confirms_the_winner() {
    let mut bench = Bench::new(3);
    let mut winner = race(&mut bench);
    let holders = |bench: &Bench, now| -> Vec<_> {
        bench.voters.values().map(|voter| voter.holder(&node("n1"), now).map(|(id, _, _)| id)).collect()
    };
    assert_eq!(holders(&bench, at(60)), [None, Some(id(2)), Some(id(2))]);
    let refused = bench.voters[&1].refused_to(id(2), at(60)).expect("a live session");
    assert_eq!(refused.get(&node("n1")), Some(&2), "until then the voter knows what it refused");
    other_round(&mut bench, &mut winner, at(340));
    assert_eq!(holders(&bench, at(340)), [Some(id(2)); 3]);
    assert!(bench.voters[&1].refused_to(id(2), at(340)).is_some_and(BTreeMap::is_empty));
}

#[test]
fn a_term_that_was_used_is_remembered_after_the_release() {
    let mut bench = Bench::new(3);
    bench.holder.claim(node("n1"), 5, at(0));
    assert_eq!(bench.round(at(0)), [confirmed(5)]);
    // The session claims the node again under a higher term, which no majority confirms.
    bench.holder.release(&node("n1"), at(10));
    bench.round(at(10));
    bench.holder.claim(node("n1"), 7, at(20));
    let requests = bench.tick(at(20));
    let ack = bench.answer(1, &requests[0].1, at(20));
    bench.on_ack(1, &ack, at(20));
    bench.holder.release(&node("n1"), at(30));
    bench.round(at(400));
    assert_eq!(bench.voters.values().map(|voter| voter.highest_term(&node("n1"))).collect::<Vec<_>>(), [5; 3]);
}

#[test]
fn the_largest_requests_and_their_answers_fit_into_one_message() {
    for digits in [4, 63] {
        let mut bench = Bench::new(3);
        let names: Vec<_> = (0..4_200).map(|i| node(&format!("{i:0digits$}"))).collect();
        // Another member holds everything, so each claim is refused with the longest reason.
        let mut other = Holder::new(id(2), session(2));
        names.iter().for_each(|name| other.claim(name.clone(), 1_000_000, at(0)));
        while other.next_due(&bench.roster) <= at(0) {
            other_round(&mut bench, &mut other, at(0));
        }
        names.iter().for_each(|name| bench.holder.claim(name.clone(), u64::MAX, at(0)));
        let mut largest = (0, 0);
        for round in 0..3 {
            bench.holder.renew_now();
            for (to, request) in bench.tick(at(round)) {
                let ack = bench.answer(to.0[0], &request, at(round));
                let bytes = (minicbor::to_vec(&request), minicbor::to_vec(&ack));
                let (request, answer) = (bytes.0.expect("encodes").len(), bytes.1.expect("encodes").len());
                largest = (largest.0.max(request), largest.1.max(answer));
                bench.on_ack(to.0[0], &ack, at(round));
            }
        }
        assert!(largest.0.max(largest.1) + 16 <= super::super::MESSAGE_BYTES_MAX, "names of {digits}: {largest:?}");
        assert!(largest.1 > 100_000, "names of {digits}: {largest:?}");
    }
}

#[test]
fn a_restarted_voter_is_relied_on_only_after_two_rounds_of_grants() {
    let mut bench = Bench::new(3);
    let carrying = |bench: &Bench, now| bench.holder.carrying(&bench.roster, now).len();
    bench.round(at(0));
    assert_eq!(carrying(&bench, at(600)), 0, "other members may not have their grants yet");
    bench.round(at(700));
    assert_eq!(carrying(&bench, at(700)), 2, "its own vote counts last");
    bench.round(at(1_400));
    assert_eq!(carrying(&bench, at(1_400)), 3);

    // R6: the grant of its former run holds on, but is not renewed before the quiet start is over.
    bench.voters.insert(3, Voter::new(session(203), at(1_500), TIMING, false));
    bench.round(at(1_500));
    assert_eq!(bench.holder.quorum(&bench.roster, at(1_500)).granted, 3);
    assert_eq!(carrying(&bench, at(1_500)), 2);
    assert!(bench.holder.is_starting(&bench.roster, id(3), at(1_500)));
    for now in (1_800..3_600).step_by(300) {
        bench.round(at(now));
        assert_eq!(carrying(&bench, at(now)), 2);
    }
    bench.round(at(3_600));
    assert_eq!(bench.holder.quorum(&bench.roster, at(3_600)).granted, 3);
    assert_eq!(carrying(&bench, at(4_200)), 2);
    bench.round(at(4_300));
    assert_eq!(carrying(&bench, at(4_300)), 3);
    assert!(!bench.holder.is_starting(&bench.roster, id(3), at(4_300)));
}

#[test]
fn a_voter_that_never_grants_does_not_count_as_starting_for_ever() {
    let mut bench = Bench::new(3);
    bench.voters.insert(3, Voter::new(session(203), at(0), TIMING, false));
    bench.voters.get_mut(&3).expect("it is there").set_refilling(true);
    for now in (0..6_000).step_by(300) {
        bench.round(at(now));
        assert_eq!(bench.holder.is_starting(&bench.roster, id(3), at(now)), now < 4_100, "after {now} ms");
    }
}

#[test]
fn late_answers_count_while_claims_change_all_the_time() {
    let mut bench = Bench::new(3);
    bench.round(at(0));
    let mut under_way = std::collections::VecDeque::new();
    for now in (10..3_000).step_by(10) {
        bench.holder.claim(node(&format!("n{now}")), 1, at(now));
        under_way.extend(bench.tick(at(now)).into_iter().map(|(to, request)| (now + 300, to, request)));
        while under_way.front().is_some_and(|(due, _, _)| *due <= now) {
            let Some((_, to, request)) = under_way.pop_front() else { break };
            let ack = bench.answer(to.0[0], &request, at(now));
            bench.on_ack(to.0[0], &ack, at(now));
        }
        assert_eq!(bench.holder.quorum(&bench.roster, at(now)).granted, 3, "after {now} ms");
    }
}

#[test]
fn a_grant_under_a_new_roster_does_not_extend_the_quorum_under_the_previous_one() {
    let mut bench = Bench::new(1);
    bench.round(at(0));
    let previous = bench.roster.clone();
    let name = "renamed".parse().expect("a name");
    bench.roster = previous.next(&Change::Rename { id: id(1), name }, WallTime(0)).expect("a free name");
    let (_, request) = bench.tick(at(1_000)).remove(0);
    let ack = bench.answer(1, &request, at(1_000));
    assert_eq!(bench.holder.quorum_until(&previous), Some(at(1_900)));
    bench.on_ack(1, &ack, at(1_000));
    assert_eq!(bench.holder.quorum_until(&bench.roster), Some(at(2_900)));
    assert!(bench.holder.quorum_until(&previous) <= Some(at(1_900)));
}

#[test]
fn a_voter_outside_a_site_cannot_refuse_a_claim_that_the_site_decides() {
    // R20.
    let mut bench = Bench::new(3);
    bench.held_by_other(&[3], 1, at(0));
    let site = site("leeds", &[1], &["n1"]);
    let name = site.name.clone();
    for change in [Change::AddSite { site }, Change::CompleteSite { name }] {
        bench.roster = bench.roster.next(&change, WallTime(0)).expect("a valid site");
    }
    bench.holder.claim(node("n1"), 2, at(0));
    let own = bench.voters.remove_entry(&1);
    assert_eq!(bench.round(at(0)), []);
    bench.voters.extend(own);
    assert_eq!([500, 1_000].map(|time| bench.round(at(time))).concat(), [confirmed(2)]);
}

#[test]
fn a_request_has_a_limited_number_of_claims_however_short_their_names_are() {
    let mut bench = Bench::new(1);
    for name in shortest_names() {
        bench.holder.claim(node(&name), 1, at(0));
    }
    let part = bench.holder.ledger.oldest_holds();
    assert_eq!((part.changes.len(), part.complete), (OPS_MAX, false));
}

#[test]
fn rounds_keep_their_pace_until_the_grants_of_a_shorter_lease_have_expired() {
    let mut bench = Bench::new(1);
    let timing = collective_types::roster::Timing::WAN;
    let longer = changed(&bench.roster, &Change::SetTiming { timing });
    bench.holder.on_timing_change(&bench.roster, at(0));
    assert_eq!(bench.holder.renewal(&longer, at(1_999)), TIMING.renewal());
    assert_eq!(bench.holder.renewal(&longer, at(2_000)), timing.renewal());
}

#[test]
fn all_claims_share_one_expiry_only_if_no_voter_lacks_or_refuses_one() {
    for is_contested in [false, true] {
        let mut bench = Bench::new(3);
        bench.held_by_other(if is_contested { &[3] } else { &[] }, 1, at(0));
        bench.round(at(0));
        bench.holder.claim(node("n1"), 2, at(0));
        assert_eq!(bench.holder.under(&bench.roster).all_at_once_until(at(0)), None);
        bench.round(at(0));
        let grants = bench.holder.under(&bench.roster);
        assert_eq!(grants.all_at_once_until(at(1_899)), (!is_contested).then_some(at(1_900)));
        assert_eq!(grants.all_at_once_until(at(1_900)), None);
    }
}

#[test]
fn a_rolled_back_member_counts_its_own_vote_only_if_there_is_no_other() {
    for voters in [1, 2] {
        let mut bench = Bench::new(voters);
        bench.round(at(0));
        bench.holder.set_old_disk(OldDisk::in_generation(Some(0)));
        assert_eq!(bench.holder.quorum(&bench.roster, at(0)).is_held(), voters == 1);
    }
}

#[test]
fn only_the_newest_request_being_outdated_for_two_leases_proves_a_snapshot() {
    for (is_newest, until, expected) in [(true, 3_999, false), (true, 4_000, true), (false, 4_000, false)] {
        let mut bench = Bench::new(1);
        for now in [at(0), at(until)] {
            let (_, request) = bench.tick(now).remove(0);
            if !is_newest {
                bench.holder.renew_now();
                bench.tick(now);
            }
            let ack = LeaseAck { verdict: Verdict::Outdated, ..bench.answer(1, &request, now) };
            bench.on_ack(1, &ack, now);
        }
        assert_eq!(bench.holder.take_later_run(), expected);
    }
}

#[test]
fn the_last_request_before_the_counters_rose_proves_no_rollback() {
    let mut bench = Bench::new(1);
    let (_, request) = bench.tick(at(0)).remove(0);
    bench.holder.on_raised();
    let ack = LeaseAck { verdict: Verdict::RolledBack, ..bench.answer(1, &request, at(0)) };
    bench.on_ack(1, &ack, at(0));
    assert!(!bench.holder.take_later_run());
}

#[test]
fn a_voter_is_not_relied_on_right_after_a_gap_in_its_grants() {
    for (now, reliable) in [(1_899, 3), (1_900, 0)] {
        let mut bench = Bench::new(3);
        bench.round(at(0));
        bench.round(at(now));
        assert_eq!(bench.holder.carrying(&bench.roster, at(now)).len(), reliable);
    }
}

#[test]
fn a_silent_voter_gets_four_requests_in_each_round() {
    let mut bench = Bench::new(1);
    for now in [at(0), at(0) + TIMING.renewal()] {
        for requests in [1, 1, 1, 1, 0] {
            bench.holder.renew_now();
            assert_eq!(bench.tick(now).len(), requests);
        }
    }
}

#[test]
fn refused_claims_are_repeated_only_as_far_as_they_fit_into_a_message() {
    let mut bench = Bench::new(1);
    bench.voters.get_mut(&1).expect("a voter").on_epoch(true, at(0));
    for number in 0..2_000 {
        bench.holder.claim(node(&format!("{number:063}")), 1, at(0));
    }
    for _ in 0..3 {
        bench.round(at(1_000));
    }
    let (_, request) = bench.tick(at(2_100)).remove(0);
    let bytes = minicbor::to_vec(request).expect("encodes").len();
    assert!((90_000..super::super::MESSAGE_BYTES_MAX).contains(&bytes), "{bytes}");
}
