//! How long suspicions last, who publishes them, and how they are refuted.

use super::*;

/// Lets a probe of member 4 fail, and runs until 1,200. The suspicion counts from 600, and lasts 2 to 12 seconds.
fn after_failed_probe(mut swim: Swim) -> Swim {
    probe(&mut swim, 4, false, at(100));
    run_with_traffic(&mut swim, 100, 1_200, &[1, 2, 3]);
    swim
}

#[test]
fn each_current_accusation_by_another_member_shortens_a_suspicion() {
    for (accusations, verdict) in [
        (vec![], 12_600),
        (vec![(1, Some(1))], 7_600),
        (vec![(1, Some(1)), (2, Some(1))], 4_680),
        (vec![(1, Some(1)), (2, Some(1)), (3, Some(1))], 2_600),
        (vec![(1, Some(0))], 12_600),
        (vec![(1, Some(0)), (1, Some(1))], 7_600),
        (vec![(1, Some(1)), (1, Some(0))], 7_600),
        (vec![(1, Some(1)), (1, None)], 12_600),
        (vec![(4, Some(1))], 12_600),
    ] {
        let mut swim = after_failed_probe(idle_prober(4));
        for (accuser, incarnation) in &accusations {
            assert_eq!(swim.on_suspicion(id(*accuser), id(4), *incarnation, at(1_200)), []);
        }
        assert_eq!(swim.verdict_due(), Some(at(verdict)), "{accusations:?}");
        assert_eq!(verdict_time(&mut swim, 4, 1_200), at(verdict), "{accusations:?}");
    }
}

#[test]
fn a_verdict_is_postponed_when_its_accuser_withdraws_or_leaves() {
    for leaves in [false, true] {
        let mut swim = after_failed_probe(idle_prober(4));
        swim.on_suspicion(id(1), id(4), Some(1), at(1_200));
        assert_eq!(swim.verdict_due(), Some(at(7_600)));
        if leaves {
            swim.on_frame(id(1), SwimFrame::Leave { incarnation: 1 }, at(1_200));
        } else {
            swim.on_suspicion(id(1), id(4), None, at(1_200));
        }
        assert_eq!(swim.verdict_due(), Some(at(12_600)));
    }
}

#[test]
fn an_accusation_from_before_the_last_frame_does_not_count_even_if_gossip_repeats_it() {
    for (heard, verdict) in [(10, 7_600), (11, 12_600)] {
        let mut swim = idle_prober(4);
        let seq = ping_seq(&swim.on_suspicion(id(1), id(4), Some(1), at(10)));
        swim.on_frame(id(4), ack(seq), at(heard));
        assert_eq!(swim.on_suspicion(id(1), id(4), Some(1), at(20)), []);
        assert_eq!(verdict_time(&mut after_failed_probe(swim), 4, 1_200), at(verdict));
    }
}

#[test]
fn an_accusation_is_backdated_by_a_period_but_not_past_the_last_frame() {
    for (heard, verdict) in [(0, 11_000), (4_300, 11_300)] {
        let mut swim = idle_prober(4);
        swim.heard(id(4), at(heard));
        swim.on_suspicion(id(1), id(4), Some(1), at(5_000));
        assert_eq!(verdict_time(&mut swim, 4, 5_000), at(verdict));
    }
}

#[test]
fn an_accusation_of_a_later_incarnation_restarts_the_suspicion() {
    let mut swim = after_failed_probe(idle_prober(4));
    run_with_traffic(&mut swim, 1_200, 5_000, &[1, 2, 3]);
    swim.on_suspicion(id(1), id(4), Some(2), at(5_000));
    assert_eq!(belief(&swim, 4).incarnation, 2);
    assert_eq!(verdict_time(&mut swim, 4, 5_000), at(11_000));
}

#[test]
fn a_member_that_was_never_heard_gets_more_time_than_a_known_one() {
    let mut new = idle_prober(0);
    new.set_members([id(1)].into_iter(), at(100));
    assert_eq!(verdict_time(&mut new, 1, 100), at(3_100));

    let mut known = idle_prober(1);
    probe(&mut known, 1, false, at(100));
    run(&mut known, at(4_000));
    assert_eq!(belief(&known, 1).since, at(2_600));
    known.reconsider(at(4_000));
    assert_eq!(verdict_time(&mut known, 1, 4_000), at(6_500));
}

#[test]
fn suspicions_last_twice_as_long_above_a_hundred_members() {
    for (others, verdict) in [(99, 12_600), (100, 24_600)] {
        assert_eq!(after_failed_probe(idle_prober(others)).verdict_due(), Some(at(verdict)));
    }
}

#[test]
fn a_member_that_was_never_heard_becomes_alive_by_a_rising_incarnation_but_not_by_a_withdrawal() {
    let mut swim = idle_prober(1);
    swim.set_members((1..=2).map(id), T0);
    swim.on_suspicion(id(1), id(2), Some(1), T0);
    assert_eq!(changes(&swim.on_suspicion(id(1), id(2), None, T0)), []);
    assert_eq!(changes(&swim.on_gossip(id(2), 2, false, T0)), [(id(2), Liveness::Alive)]);
}

#[test]
fn a_roster_change_ends_only_the_suspicions_and_probes_of_removed_members() {
    let mut swim = after_failed_probe(idle_prober(4));
    let mut without_suspect = swim.clone();
    without_suspect.set_members((1..=3).map(id), at(1_200));
    assert_eq!(without_suspect.verdict_due(), None);
    assert_eq!(run_with_traffic(&mut without_suspect, 1_200, 3_000, &[1, 2, 3]), []);

    swim.set_members([id(4)].into_iter(), at(1_200));
    assert_eq!(verdict_time(&mut swim, 4, 1_200), at(2_600), "nobody is left to confirm it");
}

#[test]
fn the_accusation_of_a_removed_member_no_longer_upholds_a_suspicion() {
    let mut swim = idle_prober(3);
    swim.on_suspicion(id(1), id(3), Some(1), T0);
    swim.on_suspicion(id(2), id(3), Some(1), T0);
    swim.set_members((2..=3).map(id), T0);
    assert_eq!(changes(&swim.on_suspicion(id(2), id(3), None, T0)), [(id(3), Liveness::Alive)]);
}

#[test]
fn a_suspicion_is_published_by_the_first_failed_probe_or_in_a_large_cluster_by_the_second() {
    for (others, deadline) in [(31, 1_100), (64, 2_100)] {
        let idle = idle_prober(others);
        let mut at_once = 0;
        for seed in 0..16 {
            let mut swim = Swim { rng: ChaCha8Rng::from_seed([seed; 32]), ..idle.clone() };
            // Refuted accusations are no substitute.
            for accuser in 5..=9 {
                swim.on_suspicion(id(accuser), id(4), Some(0), T0);
            }
            let mut swim = after_failed_probe(swim);
            at_once += usize::from(swim.published(id(4)).is_some());
            run(&mut swim, at(deadline));
            assert_eq!(swim.published(id(4)), Some(1), "{others} others, seed {seed}");
        }
        assert!(at_once > 0);
    }
}

#[test]
fn only_a_plausible_accusation_of_a_later_incarnation_reveals_a_rollback() {
    // R9.
    for (incarnation, is_later) in [(4, false), (5, false), (6, true), (5 + LEAP_MAX, true), (6 + LEAP_MAX, false)] {
        let mut swim = prober(1);
        swim.on_suspicion(id(1), ME, Some(incarnation), T0);
        assert_eq!([swim.take_later_run(), swim.take_later_run()], [is_later, false], "{incarnation}");
    }
}

#[test]
fn an_incarnation_is_saved_once_and_never_decreases() {
    let mut swim = prober(1);
    assert_eq!(swim.on_suspicion(id(1), ME, Some(5), T0), [SwimOut::RaiseIncarnation { to: 6 }]);
    assert_eq!(swim.on_suspicion(id(1), ME, Some(6), T0), [SwimOut::RaiseIncarnation { to: 7 }]);
    assert_eq!(swim.leap(100), [SwimOut::RaiseIncarnation { to: 105 }]);
    assert_eq!(swim.leap(100), []);
    swim.incarnation_saved(6);
    assert_eq!(swim.on_suspicion(id(1), ME, Some(6), T0), [], "a higher one is being saved");
    swim.incarnation_saved(105);
    swim.incarnation_saved(7);
    assert_eq!([swim.incarnation(), belief(&swim, 0).incarnation], [105; 2]);
}

#[test]
fn the_highest_incarnation_that_a_member_can_reach_is_accepted_by_others() {
    let mut swim = prober(2);
    assert_eq!(swim.leap(u64::MAX), [SwimOut::RaiseIncarnation { to: INCARNATION_MAX }]);
    swim.on_gossip(id(2), INCARNATION_MAX, false, T0);
    assert_eq!(belief(&swim, 2).incarnation, INCARNATION_MAX);
    assert_eq!(changes(&swim.on_suspicion(id(1), id(2), Some(INCARNATION_MAX), T0)), [(id(2), Liveness::Suspect)]);
    assert_eq!(changes(&swim.on_gossip(id(2), INCARNATION_MAX, true, T0)), [(id(2), Liveness::Left)]);
}

#[test]
fn a_ping_with_the_incarnation_that_has_left_is_answered_with_an_accusation() {
    let mut swim = prober(1);
    swim.on_frame(id(1), SwimFrame::Leave { incarnation: 7 }, T0);
    for (incarnation, is_accused) in [(7, true), (8, false)] {
        let out =
            sent(&swim.on_frame(id(1), SwimFrame::Ping { seq: 1, incarnation, accuses: None, reliable: false }, T0));
        assert_eq!(matches!(out[..], [_, (_, SwimFrame::Ping { accuses: Some(7), .. }, true)]), is_accused);
    }
}

#[test]
fn gossip_about_this_member_does_not_change_its_own_state() {
    let mut swim = Swim::new(ME, 5, Timing::LAN, [7; 32], T0);
    assert_eq!(swim.on_gossip(ME, 5, true, T0), []);
    assert_eq!(state(&swim, 0), Liveness::Alive);
}

#[test]
fn a_leaving_member_neither_refutes_suspicions_nor_reports_changes() {
    let mut swim = after_failed_probe(idle_prober(4));
    let now = at(1_200);
    swim.leave(now);
    assert_eq!(swim.on_suspicion(id(1), ME, Some(5), now), []);
    assert_eq!(swim.on_gossip(id(4), 2, false, now), []);
    assert_eq!(swim.heard(id(4), now), []);
    assert_eq!(swim.heard_lease(id(4), now), []);
    assert!(swim.next_due() > at(3_600_000));
}
