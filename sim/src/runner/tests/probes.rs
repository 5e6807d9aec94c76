//! Tests what the probes observe, and for how long.

use std::time::Duration;

use collective_api::{ErrorCode, Request, Target};

use super::stub::{Stub, refused, stub, under};
use crate::runner::Platform as _;
use crate::runner::probes::{Cause, Probe};

/// Returns the probe of one second, and the writes that it sent.
async fn probe_once(state: Stub) -> (Probe, Vec<Request>) {
    let (runner, _) = state.into_runner();
    runner.in_time(Duration::from_millis(300), runner.probe(0)).await;
    let mut state = runner.lock();
    (state.probes.pop().expect("a probe"), state.requests.clone())
}

#[tokio::test(start_paused = true)]
async fn a_probe_finds_what_keeps_a_member_from_writing() {
    let minority = Cause::Votes { reached: 1, voters: 3 };
    let mut rolled_back = stub("");
    rolled_back.held[0].set_back = Some(0);
    for (state, cause) in [
        (rolled_back, Cause::DiskLost),
        (Stub { outsiders: vec![0], ..stub("") }, Cause::DiskLost),
        (under("crash = 'm0'"), Cause::Down),
        (under("pause = 'm0'"), Cause::Paused),
        (under("deaf = 'm0'"), minority),
        (under("mute = 'm0'"), minority),
        (under("loss = '100%'"), minority),
        (Stub { outsiders: vec![1], dead: vec![2], ..stub("") }, minority),
        (under("disk-full = 'm0'"), Cause::DiskFull),
        (under("disk-full = 'm1'; isolate = 'm2'"), Cause::VotersFull { full: 1, voters: 3 }),
        (Stub { locked: vec![0], ..stub("") }, Cause::Recovering),
        (Stub { unsynced: vec![0], ..stub("") }, Cause::Recovering),
        (under("slow-disk = { member = 'm0', fsync = '2.5s' }"), Cause::SlowDisks),
        (under("slow-disk = { member = 'm1', fsync = '9s' }; isolate = 'm2'"), Cause::SlowDisks),
        (under("slow-disk = { member = 'm0', fsync = '2.4s' }; isolate = 'm2'"), Cause::Unconfirmed),
    ] {
        let faults = state.faults.clone();
        assert_eq!(probe_once(state).await.0.members[0].obstacle, cause, "{faults:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wiped_member_cannot_write_and_a_removed_one_is_not_probed() {
    let state = stub("mesh.members = 4\nmesh.spare = 1").under("power = ['m2', 'm4'], disk = 'wiped'");
    let state = Stub { locked: vec![1], outsiders: vec![2, 3], respond: |_| refused(ErrorCode::NotFound), ..state };
    assert_eq!(probe_once(state).await.0.writes, [Some(true), Some(false), Some(false), None, None]);
}

#[tokio::test(start_paused = true)]
async fn the_votes_stay_while_all_members_are_down() {
    let mut state = stub("");
    state.probes.push(probe_once(stub("mesh.nonvoting = 'm2'")).await.0);
    state.watched.iter_mut().for_each(|member| member.roster = None);
    assert!(probe_once(state).await.0.members.iter().map(|member| member.votes).eq([true, true, false]));
}

#[tokio::test(start_paused = true)]
async fn a_member_of_a_site_is_probed_within_it_and_outside() {
    let (probe, writes) = probe_once(stub("mesh.nodes = 2").with_site(&[2])).await;
    assert!(probe.members.iter().map(|member| member.writes_in_site).eq([false, false, true]));
    let outside = Target::Nodes("n1".to_owned());
    let is_outside = |write: &&Request| matches!(write, Request::SetAttributes(set) if set.target == outside);
    assert_eq!(writes.iter().filter(is_outside).count(), 3);
}

#[tokio::test(start_paused = true)]
async fn only_nonvoters_in_the_same_situation_share_a_write_in_a_large_collective() {
    for (members, fault, writes) in [
        (16, "delay = '1ms'", 16),
        (17, "delay = '1ms'", 15),
        (17, "isolate = 'm2'", 16),
        (17, "delay = '1ms', between = ['m0', 'm2']", 17),
        (17, "slow-cpu = { member = 'm2', event = '1ms' }", 17),
    ] {
        let state = stub(&format!("mesh.members = {members}\nmesh.nonvoting = ['m1', 'm2', 'm3']")).under(fault);
        let (probe, sent) = probe_once(state).await;
        assert_eq!((sent.len(), probe.writes), (writes, vec![Some(true); members]), "{fault}");
    }
}

#[tokio::test(start_paused = true)]
async fn probes_continue_after_the_scenario_while_something_may_still_recover() {
    for (mut state, probes, seconds) in [
        (stub("mesh.spare = 1"), 1, 1),
        (Stub { locked: vec![1], ..under("isolate = 'm1'") }, 1, 1),
        (Stub { locked: vec![1], ..stub("") }, 30, 30),
        (Stub { acting: vec![], ..stub("") }, 30, 30),
        // The last write gets the time to be answered.
        (under("pause = 'm1'"), 1, 8),
    ] {
        state.played = Some(0);
        let (runner, _) = state.into_runner();
        runner.in_time(Duration::from_secs(60), runner.probe(0)).await;
        let state = runner.lock();
        assert_eq!((state.probes.len(), state.start.elapsed().as_secs()), (probes, seconds));
    }
}
