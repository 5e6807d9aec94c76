//! Whose grants and refusals count for a claim, with and without sites (R5, R20).

use collective_db::{JOB_PREFIX, LOCK_PREFIX};
use collective_types::roster::SitePhase::{self, Active, Adding};

use super::*;
use crate::lease::site_lock;

impl Bench {
    /// Members 1 to 3 vote, and 4 to 6 do not. The site leeds owns n1, and the site york of member 6 owns n2.
    fn with_sites(leeds: &[u8], phase: SitePhase) -> Self {
        let mut roster = (4..=6).fold(roster(3), |roster, number| changed(&roster, &add(number)));
        for site in [site("york", &[6], &["n2"]), site("leeds", leeds, &["n1"])] {
            let name = site.name.clone();
            roster = changed(&roster, &Change::AddSite { site });
            if phase == Active {
                roster = changed(&roster, &Change::CompleteSite { name });
            }
        }
        Self { roster, ..Self::new(6) }
    }
}

fn lock_of(site: &str) -> NodeName {
    site_lock(&site.parse().expect("a valid name"))
}

fn job_of(site: &str) -> NodeName {
    node(&format!("{JOB_PREFIX}7.{site}"))
}

#[test]
fn each_claim_needs_the_quorum_of_its_owner() {
    for (leeds, phase, reachable, has_majority, has_site_quorum, has_site_lock) in [
        (vec![1, 4, 5], Active, vec![1, 4], false, true, true),
        (vec![1, 4, 5], Active, vec![1, 2, 3, 6], true, false, false),
        // The collective breaks a tie, except for the write lock.
        (vec![1, 4], Active, vec![1], false, false, false),
        (vec![1, 4], Active, vec![1, 2], true, true, false),
        (vec![1, 4], Active, vec![1, 4], false, true, true),
        // A joint phase needs both quorums.
        (vec![1, 4, 5], Adding, vec![1, 4, 5], false, false, false),
        (vec![1, 4, 5], Adding, vec![1, 2, 3], true, false, false),
        (vec![1, 4, 5], Adding, vec![1, 2, 4], true, true, false),
        (vec![1, 4], Adding, vec![1, 2], true, true, false),
        (vec![1], Active, vec![1], false, true, true),
    ] {
        let mut bench = Bench::with_sites(&leeds, phase);
        bench.voters.retain(|number, _| reachable.contains(number));
        for (name, is_held) in [
            (node("n3"), has_majority),
            (node(&format!("{LOCK_PREFIX}0")), has_majority),
            (job_of("deleted"), has_majority),
            (node("n1"), has_site_quorum),
            (job_of("leeds"), has_site_quorum),
            (lock_of("leeds"), has_site_lock),
            (node("n2"), false),
            (job_of("york"), false),
            (lock_of("york"), false),
        ] {
            let case = format!("{name}, {phase:?} site {leeds:?}, reachable {reachable:?}");
            bench.holder.claim(name.clone(), 1, at(0));
            assert_eq!(bench.round(at(0)).len(), usize::from(is_held), "{case}");
            let grants = bench.holder.under(&bench.roster);
            assert_eq!(grants.acts(&name, at(0)), is_held, "{case}");
            assert_eq!(grants.quorum_until_for(&name).is_some(), is_held, "{case}");
        }
        let grants = bench.holder.under(&bench.roster);
        assert_eq!(grants.quorum(at(0)).is_held(), has_majority);
        assert_eq!(grants.site_quorum_until().is_some(), has_site_quorum);
        assert_eq!(grants.all_at_once_until(at(0)), None);
        assert!(grants.granted(at(0)).is_subset(bench.roster.voters()));
    }
}

#[test]
fn refusals_are_reported_only_from_the_quorum_that_decides_the_claim() {
    for (leeds, phase, name, expected) in [
        (vec![1, 4, 5], Active, node("n3"), vec![1, 2, 3]),
        (vec![1, 4, 5], Active, node("n1"), vec![1, 4, 5]),
        (vec![1, 4, 5], Adding, node("n1"), vec![1, 2, 3, 4, 5]),
        (vec![1, 4], Active, node("n1"), vec![1, 2, 3, 4]),
        (vec![1, 4], Active, lock_of("leeds"), vec![1, 4]),
    ] {
        let mut bench = Bench::with_sites(&leeds, phase);
        bench.voters.values_mut().for_each(|voter| voter.on_epoch(true, at(0)));
        bench.holder.claim(name.clone(), 1, at(0));
        let reason = RefusalReason::Settling { for_ms: 2_100 };
        let refused = |by| ClaimEvent::Refused { node: name.clone(), term: 1, reason, by: id(by) };
        assert_eq!(bench.round(at(0)), expected.into_iter().map(refused).collect::<Vec<_>>());
    }
}

#[test]
fn the_first_grant_of_a_voter_extends_the_quorum() {
    let mut bench = Bench::new(3);
    let late = bench.voters.remove_entry(&3);
    bench.round(at(0));
    bench.voters.remove(&2);
    bench.voters.extend(late);
    bench.round(at(500));
    assert_eq!(bench.holder.quorum_until(&bench.roster), Some(at(2_400)));
    let grants = bench.holder.under(&bench.roster);
    assert_eq!([2, 3, 4].map(|voter| grants.until(id(voter))), [Some(at(1_900)), Some(at(2_400)), None]);
}

#[test]
fn a_lagging_voter_does_not_delay_a_confirmation() {
    for lagging in 1..=3 {
        let mut bench = Bench::new(3);
        bench.round(at(0));
        bench.voters.remove(&lagging);
        bench.holder.claim(node("n1"), 1, at(0));
        assert_eq!(bench.round(at(0)), [confirmed(1)], "voter {lagging}");
    }
}

#[test]
fn a_voter_that_abstained_briefly_is_relied_on_again_after_two_rounds() {
    let mut bench = Bench::new(3);
    for (now, is_refilling) in [(0, false), (100, true), (200, false)] {
        bench.voters.get_mut(&3).expect("a voter").set_refilling(is_refilling);
        bench.round(at(now));
    }
    assert!(!bench.holder.carrying(&bench.roster, at(866)).contains(&id(3)));
    assert!(bench.holder.carrying(&bench.roster, at(200) + TIMING.renewal() * 2).contains(&id(3)));
}

#[test]
fn a_restart_that_is_seen_on_the_link_makes_a_voter_unreliable_at_once() {
    let mut bench = Bench::new(3);
    bench.round(at(0));
    for (number, is_reliable) in [(103, true), (203, false)] {
        bench.holder.on_voter_session(id(3), session(number), at(1_000));
        assert_eq!(bench.holder.carrying(&bench.roster, at(1_000)).contains(&id(3)), is_reliable);
    }
    assert!(bench.holder.is_starting(&bench.roster, id(3), at(5_099)));
    assert!(!bench.holder.is_starting(&bench.roster, id(3), at(5_100)));
}

#[test]
fn quorum_returns_only_once_while_a_resumed_voter_answers_its_backlog() {
    for resumed_at in 4_000..4_400 {
        let mut bench = Bench::new(2);
        let mut backlog = Vec::new();
        for now in (0..resumed_at).step_by(10) {
            for (to, request) in bench.tick(at(now)) {
                if to == id(1) {
                    let ack = bench.answer(1, &request, at(now));
                    bench.on_ack(1, &ack, at(now));
                } else {
                    backlog.push(request);
                }
            }
        }

        let mut has_quorum = false;
        for (now, request) in (resumed_at..).step_by(20).zip(&backlog) {
            let is_held = |bench: &Bench| bench.holder.quorum(&bench.roster, at(now)).granted == 2;
            assert!(!has_quorum || is_held(&bench), "lost again at {now} ms, after a pause until {resumed_at} ms");
            let ack = bench.answer(2, request, at(now));
            bench.on_ack(2, &ack, at(now));
            has_quorum = is_held(&bench);
        }
        assert!(has_quorum, "after a pause until {resumed_at} ms");
    }
}

#[test]
fn a_grant_that_is_about_to_expire_counts_only_as_a_renewal() {
    for (has_earlier_grant, answered_at, quorum_until) in
        [(false, 1_800, Some(at(2_000))), (false, 1_850, None), (true, 1_850, Some(at(2_000)))]
    {
        let mut bench = Bench::new(1);
        if has_earlier_grant {
            bench.round(at(0));
        }
        bench.holder.renew_now();
        for (_, request) in bench.tick(at(100)) {
            let ack = bench.answer(1, &request, at(100));
            bench.on_ack(1, &ack, at(answered_at));
        }
        assert_eq!(bench.holder.quorum_until(&bench.roster), quorum_until, "answered at {answered_at} ms");
    }
}
