//! When a member wakes and recomputes its state, and what follows from a change of its standing (R12).

use collective_api::{JobAction, JobSpec, call};
use collective_protocols::facts::Facts;
use collective_protocols::fitness::Fitness;
use collective_protocols::invite::JoinHello;
use collective_protocols::message::{WIRE_MAX, WIRE_MIN};
use collective_protocols::swim::SwimFrame;
use collective_types::identity::InviteId;

use super::claims::{has_ceased, manager};
use super::leases::{facts, gossip};
use super::*;
use crate::core::tests::conflicting_actions::with_managed_nodes;
use crate::event::JoinId;

/// Wakes a member only when it asks for that, and returns how long it takes until a condition holds.
#[track_caller]
fn time_until(core: &mut Core, condition: impl Fn(&Core) -> bool) -> Duration {
    let began = core.cx.now.boot;
    core.wake = None;
    core.update();
    for _ in 0..100 {
        let effects = core.handle(Event::Wake, core.cx.now);
        if condition(core) {
            return core.cx.now.boot.since(began);
        }
        let wake = effects.iter().rev().find_map(|it| if let Effect::WakeAt(at) = it { Some(*at) } else { None });
        core.cx.now.boot = wake.expect("a wake-up");
    }
    panic!("the member is in a busy loop");
}

#[test]
fn a_manager_wakes_when_its_quorum_expires_and_then_only_for_its_timers() {
    for roster in [voters(3), with_site(&[1, 4, 5], Active)] {
        let mut core = manager(roster);
        if core.cx.site().is_some() {
            core.pass(LEASE / 4);
            core.granted_by(&[1, 2]);
        }
        let until = core.ownership.acts_until(&core.cx, &core.leases, &node("n1")).expect("a lease");
        time_until(&mut core, |core| core.ownership.acting_count() == 0);
        assert_eq!(core.cx.now.boot, until);
        time_until(&mut core, |core| core.cx.now.boot > until + LEASE);
    }
}

#[test]
fn a_member_wakes_when_its_fault_makes_it_unfit() {
    let mut core = with_managed_nodes().core;
    core.pass(Duration::from_millis(7));
    core.cx.fitness.set(Fault::CannotStartPrograms, Some(String::new()));
    assert_eq!(time_until(&mut core, |core| core.cx.fitness.is_unfit()), Duration::from_secs(3));
}

#[test]
fn the_update_is_skipped_only_while_no_work_is_pending() {
    let work: [fn(&mut Lone); _] = [
        |lone| lone.core.cx.changed.all = true,
        |lone| lone.core.peers.unreached = [id(2)].into(),
        |lone| lone.core.ownership.stop_all(&mut lone.core.cx, &mut lone.core.services),
        |lone| lone.core.leases.standing = Standing::Rejoining,
        |lone| lone.core.leases.changing_over = Some(lone.now.boot + LEASE),
        |lone| lone.core.cx.stopping = Some(lone.now.boot + LEASE),
        |lone| lone.core.cx.now.boot = lone.core.ownership.next_lapse_check(),
        |lone| lone.request(Request::run("n1", "tick", Vec::new())),
        |lone| lone.handle(Event::Rotate { id: RequestId(7), fingerprint: Fingerprint([2; 32]) }),
        |lone| {
            let (id, name) = (InviteId([1; 8]), "mgt2".parse().expect("a name"));
            let hello = JoinHello { wire_min: WIRE_MIN, wire_max: WIRE_MAX, id, name, invited: None };
            lone.handle(Event::JoinHello { id: JoinId(1), hello });
        },
    ];
    for (index, begin) in work.iter().enumerate() {
        let mut lone = with_managed_nodes();
        assert!(lone.core.derived.is_settled(lone.core.view()));
        begin(&mut lone);
        lone.core.schedule_wake();
        assert!(!lone.core.derived.is_settled(lone.core.view()), "work {index}");
    }
}

#[test]
fn the_update_is_not_skipped_for_a_job_that_has_changed_since_the_last_one() {
    let mut lone = with_managed_nodes();
    assert!(lone.core.derived.is_settled(lone.core.view()));
    lone.core.cx.out.changed_jobs.insert(node("job"));
    assert!(!lone.core.derived.is_settled(lone.core.view()));
}

#[test]
fn the_update_is_not_skipped_while_a_job_has_no_driver() {
    let mut lone = with_managed_nodes();
    // This keeps the member from claiming the job.
    lone.core.on_wind_down();
    lone.pass_seconds(1);
    assert!(lone.core.derived.is_settled(lone.core.view()));

    let job = JobSpec { nodes: "n1".into(), run: Some(JobAction::new("tick", &[])), ..JobSpec::default() };
    lone.request(Request::SubmitJob(call::SubmitJob { job: Box::new(job), idempotency_key: None }));
    lone.pass_seconds(5);
    assert!(lone.ran.is_empty());
    assert!(!lone.core.derived.is_settled(lone.core.view()));
}

#[test]
fn a_stopping_member_releases_everything_and_waits_for_its_disk_for_a_limited_time() {
    let mut core = manager(voters(3));
    core.cx.save(Vec::new(), Vec::new());
    core.on_stop();
    assert_eq!((core.ownership.acting_count(), core.leases.holder.claims().count()), (0, 0));
    let sent = core.take_messages(2);
    assert!(sent.iter().any(|it| matches!(it, Message::LeaseRelease(_))));
    assert!(sent.iter().any(|it| matches!(it, Message::Swim(SwimFrame::Leave { .. }))));
    core.pass(Duration::from_millis(100));
    core.on_stop();
    core.assert_lasts(Duration::from_millis(300), |core| {
        !core.handle(Event::Wake, core.cx.now).contains(&Effect::Halt)
    });
}

#[test]
fn a_member_that_regains_quorum_compares_its_data_again_before_it_is_seated() {
    let mut core = manager(voters(3));
    core.pass(LEASE);
    core.update();
    assert!(has_ceased(&mut core, "n1"));
    core.data.resynced.extend([id(2), id(3)]);
    core.granted_by(&[1, 2]);
    core.update();
    assert_eq!((core.leases.standing, core.leases.regained_at), (Standing::Rejoining, core.cx.now.boot));
    core.data.resynced.extend([id(2), id(3)]);
    core.cx.out.take();
    core.update();
    assert!(core.take_messages(2).iter().any(|it| matches!(it, Message::LeaseRequest(request) if request.seated)));
}

#[test]
fn a_member_that_has_no_quorum_under_a_new_roster_keeps_its_standing_for_a_limited_time() {
    for standing in [Standing::Rejoining, Standing::Seated] {
        let mut core = linked(voters(3));
        core.leases.standing = standing;
        core.leases.changing_over = Some(core.cx.now.boot + LEASE / 2);
        core.assert_lasts(LEASE / 2, |core| {
            core.update_standing();
            core.leases.standing != Standing::Isolated
        });
    }
}

#[test]
fn a_new_roster_is_confirmed_once_each_quorum_that_the_member_had_has_renewed_its_grants() {
    use Standing::{Isolated, Seated};
    for (standing, in_site, grantors, is_confirmed) in [
        (Seated, Seated, &[1, 2, 4][..], true),
        (Seated, Seated, &[1, 2], false),
        (Seated, Seated, &[1, 4], false),
        (Seated, Isolated, &[1, 2], true),
        (Isolated, Seated, &[1, 4], true),
    ] {
        let mut core = linked(with_site(&[1, 4, 5], Active));
        core.leases.standing = standing;
        core.leases.site.standing = in_site;
        core.leases.changing_over = Some(core.cx.now.boot + LEASE / 2);
        core.granted_by(grantors);
        core.update_standing();
        assert_eq!(core.leases.changing_over.is_none(), is_confirmed, "{standing:?} {in_site:?} {grantors:?}");
        assert_eq!((core.leases.standing, core.leases.site.standing), (standing, in_site));
    }
}

#[test]
fn both_counters_of_a_member_jump_only_if_a_later_run_of_it_is_suspected() {
    for (incarnation, jumps) in [(1, false), (2, true)] {
        let mut core = linked(voters(3));
        gossip(&mut core, 2, Facts { suspicions: [(id(1), incarnation)].into(), ..facts() });
        core.update();
        core.complete_saves();
        assert!(core.cx.stamp.incarnation > incarnation);
        assert_eq!([core.cx.stamp.incarnation, core.cx.stamp.sequence].map(|counter| counter > 60_000), [jumps; 2]);
    }
}

#[test]
fn a_fault_is_repaired_ten_seconds_after_its_last_occurrence() {
    let mut core = unlinked(voters(1));
    let is_impaired = |core: &mut Core| {
        core.update();
        core.cx.fitness.condition().fitness != Fitness::Fit
    };
    for is_hung in [true, false, true, false] {
        core.pass(LEASE);
        core.cx.fitness.on_reported(is_hung.then(|| (Fault::DiskHung, String::new())).into_iter().collect());
        assert_eq!(core.cx.fitness.refuses_writes(), is_hung);
        assert!(is_impaired(&mut core));
    }
    core.assert_lasts(Duration::from_secs(10), is_impaired);
}
