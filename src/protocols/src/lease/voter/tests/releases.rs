//! What a voter remembers after claims were released or sessions replaced.

use super::*;

impl Bench {
    /// Releases n1, which the preceding request has claimed.
    fn release(&mut self, from: u8, used: Option<u64>) {
        let request = self.request(from, delta(self.seq, 1, 2, vec![ClaimOp::Release { node: node("n1"), used }]));
        assert_eq!(self.send(from, &request, at(0)), granted(2));
    }
}

#[test]
fn a_session_may_reuse_a_term_only_if_it_was_the_last_to_act_under_it() {
    for (used, at_least) in [(Some(5), 6), (Some(7), 7), (Some(9), 9), (None, 9)] {
        let mut bench = Bench::new();
        bench.claim(1, &["n1"], 5, at(0));
        bench.release(1, Some(5));
        bench.claim(2, &["n1"], 9, at(0));
        bench.release(2, used);
        let stale = refused(1, "n1", RefusalReason::StaleTerm { at_least });
        assert_eq!(bench.claim(2, &["n1"], at_least - 1, at(0)), stale, "{used:?}");
        assert_eq!(bench.claim(2, &["n1"], at_least, at(0)), granted(1), "{used:?}");
    }
}

#[test]
fn a_refused_claim_is_forgotten_when_it_is_released_or_missing_from_a_full_set() {
    for is_released in [true, false] {
        let mut bench = Bench::new();
        bench.claim(1, &["n1"], 1, at(0));
        bench.claim(2, &["n1"], 2, at(0));
        assert_eq!(bench.voter.refused_to(id(2), at(0)), Some(&[(node("n1"), 2)].into()));
        if is_released {
            bench.release(2, Some(0));
        } else {
            bench.claim(2, &[], 2, at(0));
        }
        assert_eq!(bench.voter.refused_to(id(2), at(0)), Some(&BTreeMap::new()));
        assert_eq!(bench.voter.refused_to(id(2), at(2_000)), None);
    }
}

#[test]
fn a_clean_stop_is_not_reported_as_an_expiry() {
    let mut bench = Bench::new();
    bench.claim(1, &["n1"], 1, at(0));
    bench.voter.on_release(id(1), &LeaseRelease { session: session(1) }, at(100));
    assert_eq!(bench.voter.next_expiry(at(100)), None);
    assert_eq!(bench.voter.lapsed_at(&node("n1"), at(2_000)), None);
}

#[test]
fn a_member_gains_nothing_from_using_the_session_id_of_another() {
    let mut bench = Bench::new();
    bench.claim(1, &["n1"], 1, at(0));
    for claims in [
        ClaimSet::Full { version: 1, complete: true, holds: vec![(node("n1"), 2)] },
        delta(2, 1, 2, vec![ClaimOp::Release { node: node("n1"), used: None }]),
    ] {
        let request = bench.request(1, claims);
        assert!(matches!(bench.send(2, &request, at(0)), Verdict::Granted { applied: Some(_), .. }));
        assert_eq!(bench.holder("n1", at(0)), Some(id(1)));
    }
}

#[test]
fn an_empty_delta_advances_the_version_past_dropped_releases() {
    let mut bench = Bench::new();
    bench.claim(1, &["n1"], 1, at(0));
    let request = bench.request(1, delta(1, 1, 3, Vec::new()));
    assert_eq!(bench.send(1, &request, at(0)), granted(3));
}

#[test]
fn the_claims_of_a_promoted_member_replace_its_earlier_ones_and_can_be_released() {
    let former = changed(&roster(1), &add(2));
    let mut only = Voter::new(session(101), at(0), TIMING, true);
    let mut holder = Holder::new(id(2), session(2));
    holder.claim(node("n1"), 1, at(0));
    exchange(&mut holder, &former, &mut [(id(1), &mut only)], id(2), at(0));
    for (earlier_session, seq) in [(2, 0), (52, 99)] {
        let mut bench = Bench::new();
        let claims = ClaimSet::Full { version: 1, complete: true, holds: vec![(node("n2"), 1)] };
        let earlier = LeaseRequest { seq, ..bench.request(earlier_session, claims) };
        assert_eq!(bench.send(2, &earlier, at(0)), granted(1));

        bench.voter.on_vote(id(2), &holder, &former, at(100));
        assert_eq!([bench.holder("n1", at(100)), bench.holder("n2", at(100))], [Some(id(2)), None]);
        assert_eq!(bench.voter.next_expiry(at(100)), Some(at(1_900)));
        assert_eq!(bench.claim(2, &[], 1, at(200)), granted(0));
        assert_eq!(bench.holder("n1", at(200)), None);
    }
}
