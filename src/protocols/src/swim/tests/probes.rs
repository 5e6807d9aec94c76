//! Direct and indirect probes: when they start, which answers end them, and how they affect the local health.

use super::*;

/// Asks for a probe of member 2 on behalf of member 1, and returns the answer that member 2 would give.
fn relay(swim: &mut Swim, now: Instant) -> SwimFrame {
    ack(ping_seq(&swim.on_frame(id(1), SwimFrame::PingReq { seq: 42, target: id(2) }, now)))
}

#[test]
fn any_probe_frame_clears_the_suspicion_against_its_sender() {
    for frame in [
        SwimFrame::Ping { seq: 9, incarnation: 1, accuses: None, reliable: false },
        ack(9),
        SwimFrame::PingReq { seq: 9, target: id(1) },
        SwimFrame::Nack { seq: 9 },
        SwimFrame::IndirectAck { seq: 9, target: id(1), incarnation: 1 },
    ] {
        let mut swim = idle_prober(2);
        swim.on_suspicion(id(1), id(2), Some(1), at(10));
        let out = swim.on_frame(id(2), frame, at(20));
        assert_eq!(changes(&out), [(id(2), Liveness::Alive)]);
        assert!(!out.contains(&SwimOut::ClearSuspicion { accused: id(2) }), "none was published");
    }
}

#[test]
fn a_probe_ends_with_a_late_answer_to_either_of_its_pings_but_not_to_an_earlier_one() {
    for is_reliable in [false, true] {
        let mut swim = idle_prober(1);
        let earlier = probe(&mut swim, 1, false, at(10));
        swim.on_frame(id(1), ack(earlier), at(11));
        let datagram = probe(&mut swim, 1, false, at(100));
        swim.on_frame(id(1), ack(earlier), at(110));
        assert_eq!(swim.tick(at(599)), []);
        let stream = ping_seq(&run(&mut swim, at(600)));
        swim.on_frame(id(1), ack(if is_reliable { stream } else { datagram }), at(700));
        let belief = belief(&swim, 1);
        assert_eq!((belief.last_ack, belief.rtt_us, belief.loss_permille), (Some(at(700)), Some(1_000), 63));
    }
}

#[test]
fn an_indirect_answer_ends_only_the_probe_that_it_belongs_to() {
    for (is_scheduled, health) in [(true, 1), (false, 2)] {
        let mut swim = idle_prober(2);
        swim.adjust_health(2);
        let seq = probe(&mut swim, 2, is_scheduled, at(100));
        run(&mut swim, at(600));
        swim.on_frame(id(1), SwimFrame::IndirectAck { seq: seq + 9, target: id(2), incarnation: 9 }, at(700));
        swim.on_frame(id(1), SwimFrame::IndirectAck { seq, target: id(2), incarnation: 2 }, at(700));
        assert_eq!(run(&mut swim, at(9_000)), []);
        assert_eq!((belief(&swim, 2).incarnation, swim.health()), (2, health));
    }
}

#[test]
fn a_failed_probe_worsens_the_local_health_by_the_number_of_silent_helpers() {
    for (helpers, nacks, health) in [(3, 0, 3), (3, 1, 2), (3, 3, 0), (0, 0, 1)] {
        let mut swim = idle_prober(helpers + 1);
        let seq = probe(&mut swim, helpers + 1, true, at(100));
        run(&mut swim, at(600));
        for helper in 1..=helpers {
            let seq = if helper <= nacks { seq } else { seq + 9 };
            swim.on_frame(id(helper), SwimFrame::Nack { seq }, at(1_000));
        }
        run(&mut swim, at(1_100));
        assert_eq!(swim.health(), health, "{nacks} of {helpers} helpers answered");
    }
}

#[test]
fn a_helper_relays_one_answer_of_the_target_even_after_its_nack() {
    for (now, is_relayed) in [(1_099, true), (1_100, false)] {
        let mut swim = idle_prober(3);
        let answer = relay(&mut swim, at(100));
        swim.heard(id(2), at(100));
        assert_eq!(swim.on_frame(id(3), answer.clone(), at(110)), []);
        assert_eq!(swim.tick(at(499)), []);
        assert_eq!(sent(&run(&mut swim, at(500))), [(id(1), SwimFrame::Nack { seq: 42 }, false)]);
        assert_eq!(swim.tick(at(now)), []);
        assert_eq!(swim.on_frame(id(2), answer.clone(), at(now)).len(), usize::from(is_relayed));
        assert_eq!(swim.on_frame(id(2), answer, at(now)), []);
    }
}

#[test]
fn a_helper_continues_an_unanswered_probe_as_its_own_without_losing_time() {
    let mut swim = idle_prober(2);
    relay(&mut swim, at(100));
    let out = sent(&swim.tick(at(500)));
    assert!(out.iter().any(|(to, _, reliable)| *to == id(2) && *reliable), "{out:?}");
    assert_eq!(changes(&run(&mut swim, at(1_099))), []);
    assert_eq!(changes(&run(&mut swim, at(1_100))), [(id(2), Liveness::Suspect)]);
    assert_eq!(verdict_time(&mut swim, 2, 1_100), at(12_600));
}

#[test]
fn an_overloaded_helper_refuses_to_probe_but_still_answers_for_itself() {
    let mut swim = idle_prober(2);
    for _ in 0..RELAYS_MAX {
        relay(&mut swim, T0);
    }
    for (target, answer) in
        [(id(2), SwimFrame::Nack { seq: 7 }), (ME, SwimFrame::IndirectAck { seq: 7, target: ME, incarnation: 5 })]
    {
        assert_eq!(sent(&swim.on_frame(id(1), SwimFrame::PingReq { seq: 7, target }, T0)), [(id(1), answer, false)]);
    }
}

#[test]
fn a_relayed_probe_is_cancelled_when_its_origin_or_target_is_removed() {
    for (remaining, continues) in [([1, 2], true), ([1, 3], false), ([2, 3], false)] {
        let mut swim = idle_prober(3);
        relay(&mut swim, at(100));
        swim.set_members(remaining.map(id).into_iter(), at(200));
        assert_eq!(swim.next_due() == at(500), continues);
        assert_eq!(swim.tick(at(500)).is_empty(), !continues);
    }
}

#[test]
fn a_pause_of_more_than_two_periods_cancels_relayed_probes() {
    for (now, is_paused) in [(2_500, false), (2_501, true)] {
        let mut swim = idle_prober(2);
        relay(&mut swim, at(100));
        assert_eq!(swim.tick(at(now)).is_empty(), is_paused);
        assert!(swim.next_due() > at(now));
    }
}

#[test]
fn silent_members_are_probed_only_after_total_silence_or_a_second_failure() {
    for (failing, has_traffic, expected) in [(1, true, vec![1]), (1, false, vec![1, 2, 3, 4]), (2, true, vec![1, 2, 3])]
    {
        let mut swim = idle_prober(5);
        swim.on_frame(id(5), SwimFrame::Leave { incarnation: 1 }, T0);
        run(&mut swim, at(1_000));
        for target in 1..=failing {
            probe(&mut swim, target, false, at(1_000));
        }
        if has_traffic {
            swim.heard(id(4), at(1_000));
        }
        assert_eq!(probed(&run(&mut swim, at(2_000))), expected);
    }
}

#[test]
fn a_link_failure_triggers_only_one_probe() {
    let mut swim = idle_prober(1);
    swim.link_down(id(1), at(100));
    let seq = ping_seq(&run(&mut swim, at(100)));
    swim.on_frame(id(1), ack(seq), at(110));
    assert_eq!(run(&mut swim, at(9_000)), []);
}

#[test]
fn three_missing_lease_messages_trigger_a_probe_but_not_before_the_probe_timeout() {
    for (interval, silence) in [(100, 500), (300, 900), (500, 1_500)] {
        let mut swim = idle_prober(2);
        for now in [at(0), at(interval), at(2 * interval)] {
            swim.heard_lease(id(1), now);
        }
        let due = 2 * interval + silence;
        assert_eq!(run(&mut swim, at(due - 1)), []);
        let seq = ping_seq(&run(&mut swim, at(due)));

        // A member that only a helper reaches is not probed over and over.
        run(&mut swim, at(due + 500));
        swim.on_frame(id(2), SwimFrame::IndirectAck { seq, target: id(1), incarnation: 1 }, at(due + 500));
        assert_eq!(run(&mut swim, at(9_000)), []);
    }
}

#[test]
fn each_round_probes_every_member_once_in_a_new_order() {
    let mut swim = prober(6);
    let mut targets = Vec::new();
    while targets.len() < 18 {
        let now = swim.next_due();
        let out = swim.tick(now);
        for target in probed(&out) {
            swim.on_frame(id(target), ack(ping_seq(&out)), now);
            targets.push(target);
        }
    }
    assert!(targets.chunks(6).all(|round| BTreeSet::from_iter(round).len() == 6), "{targets:?}");
    assert_ne!(targets[6..12], targets[12..]);

    swim.set_members([id(7)].into_iter(), at(18_000));
    assert_eq!(probed(&swim.tick(at(18_000))), [7], "the roster may shrink at the end of a round");
}

#[test]
fn traffic_replaces_the_regular_probe_only_while_the_local_health_is_perfect() {
    for (health, probes) in [(0, 0), (1, 1)] {
        let mut swim = idle_prober(1);
        let seq = probe(&mut swim, 1, false, T0);
        swim.on_frame(id(1), ack(seq), T0);
        swim.adjust_health(health);
        swim.set_timing(Timing::LOCAL, T0); // The next period begins within a second.
        swim.heard(id(1), at(500));
        assert_eq!(probed(&run(&mut swim, at(1_000))).len(), probes);
    }
}

#[test]
fn gossip_triggers_a_probe_only_if_it_revives_a_member() {
    let mut swim = idle_prober(40);
    for (incarnation, leaving, expected, probes) in [
        (2, false, Liveness::Alive, 0),
        (2, true, Liveness::Left, 0),
        (2, false, Liveness::Left, 0),
        (3, true, Liveness::Left, 0),
        (4, false, Liveness::Alive, 1),
    ] {
        let out = swim.on_gossip(id(1), incarnation, leaving, at(100));
        assert_eq!((state(&swim, 1), probed(&out).len()), (expected, probes), "{incarnation}, {leaving}");
    }
}

#[test]
fn only_a_large_cluster_waits_for_the_link_to_a_new_member() {
    for (new, probes) in [(31, 1), (32, 0)] {
        let mut swim = idle_prober(new - 1);
        swim.set_members((1..=new).map(id), T0);
        assert_eq!(probed(&swim.on_gossip(id(new), 1, false, T0)).len(), probes);
        assert!(probed(&run(&mut swim, at(999))).is_empty());
        assert_eq!(probed(&run(&mut swim, at(1_000))).first(), Some(&new));
    }
}

#[test]
fn a_down_member_is_probed_after_two_seconds_or_at_a_sign_that_the_network_has_healed() {
    let mut swim = idle_prober(2);
    probe(&mut swim, 1, false, at(100));
    probe(&mut swim, 2, false, at(100));
    run(&mut swim, at(2_600));
    assert_eq!(swim.view().count(Liveness::Down), 2);
    assert!(probed(&run(&mut swim, at(4_599))).is_empty());
    assert_eq!(probed(&swim.clone().heard(id(1), at(4_599))), [2]);
    assert_eq!(probed(&swim.clone().on_suspicion(id(1), id(2), None, at(4_599))), [2]);
    assert_eq!(probed(&run(&mut swim, at(4_600))), [1, 2]);
}

#[test]
fn the_backoff_starts_over_with_each_failure_of_a_member() {
    let mut swim = idle_prober(1);
    probe(&mut swim, 1, false, at(100));
    run(&mut swim, at(100_000));
    swim.reconsider(at(100_000));
    while state(&swim, 1) != Liveness::Down {
        swim.tick(swim.next_due());
    }
    let end = belief(&swim, 1).since + Duration::from_millis(4_500);
    assert_eq!(probed(&run(&mut swim, end)), [1, 1]);
}

#[test]
fn a_member_that_leaves_during_a_probe_gets_no_further_pings() {
    let mut swim = idle_prober(2);
    probe(&mut swim, 1, false, at(100));
    swim.on_frame(id(1), SwimFrame::Leave { incarnation: 1 }, at(200));
    assert_eq!(run(&mut swim, at(9_000)), []);
    let notified: Vec<_> = sent(&swim.leave(at(9_000))).into_iter().map(|(to, _, reliable)| (to, reliable)).collect();
    assert_eq!(notified, [(id(1), false), (id(2), false), (id(2), true)]);
}

#[test]
fn a_new_timing_applies_only_to_new_probes() {
    let mut swim = idle_prober(2);
    probe(&mut swim, 1, false, T0);
    swim.set_timing(Timing::LOCAL, T0);
    probe(&mut swim, 2, false, T0);
    for (now, escalated) in [(200, 2), (500, 1)] {
        assert_eq!(run(&mut swim, at(now - 1)), []);
        assert_eq!(sent(&swim.tick(at(now)))[0].0, id(escalated));
    }
}

#[test]
fn the_regular_probe_skips_a_member_that_is_being_probed() {
    for (busy, other) in [(1, 2), (2, 1)] {
        let mut swim = idle_prober(2);
        swim.next_period = at(100);
        probe(&mut swim, busy, false, T0);
        assert_eq!(probed(&swim.tick(at(100))), [other]);
    }
}
