//! Tests which members must recover at the end of a run, as "Recovery under permanent faults" in the manual says.

use std::time::Duration;

use collective_api::ErrorCode;

use super::stub::{Stub, stub, under};
use crate::check::Rule;
use crate::outcome::Outcome;
use crate::runner::Platform as _;
use crate::runner::fates::{self, Fates, Loss};
use crate::runner::set_steps::StepEdit;
use crate::workload::Write;

/// Plays the recovery phase, and checks its violation, or else the reason why none is reported.
async fn assert_recovery(mut state: Stub, expected: &str) {
    state.scenario.expect.converge_ms = 500;
    let (runner, scenario) = state.into_runner();
    let recovered = runner.converge(&scenario).await.map(|_| "recovered");
    let state = runner.lock();
    let result = state.checker.violations.first().map(|first| first.what.as_str()).or(state.no_recovery).or(recovered);
    assert!(result.is_some_and(|it| it.contains(expected)), "{result:?} instead of {expected}: {:?}", state.faults);
}

#[tokio::test(start_paused = true)]
async fn only_a_member_that_reaches_a_majority_must_recover() {
    for (faults, expected) in [
        ("isolate = 'm2', for = '1s'", "m2 has no quorum"),
        ("split = [['m0', 'm2'], 'm1']", "m2 has no quorum"),
        ("split = [['m0', 'm1'], 'm2']", "recovered"),
        ("one-way = { from = 'm0', to = 'm2' }; one-way = { from = 'm2', to = 'm1' }", "recovered"),
        ("power = ['m0', 'm1']", "no member with a majority"),
        ("disk-full = 'm0'; crash = 'm1'", "disks are intact"),
    ] {
        assert_recovery(Stub { locked: vec![2], ..under(faults) }, expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_lost_its_disk_does_not_count_unless_it_has_a_seat_again() {
    for (locked, diverged, expected) in
        [(vec![2], vec![], "disks are intact"), (vec![], vec![2], "disks are intact"), (vec![], vec![], "recovered")]
    {
        let mut state =
            Stub { outsiders: vec![1], locked, diverged, ..under("power = 'm1', disk = 'wiped', for = '1s'") };
        state.held[1].downs = 0;
        state.held[2].set_back = Some(0);
        assert_recovery(state, expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_recovery_is_required_while_a_link_stays_unreliable() {
    for (tolerable, unreliable) in [
        ("loss = '10%'", "loss = '10.1%'"),
        ("delay = '166ms'", "jitter = '167ms'"),
        ("bandwidth = 1000", "bandwidth = 999"),
        ("mtu = 1200", "mtu = 1199"),
        ("loss = '50%', for = '1s'", "slow-cpu = { member = 'm0', event = '1ms' }"),
    ] {
        assert_recovery(Stub { diverged: vec![1], ..under(tolerable) }, "different data").await;
        assert_recovery(Stub { diverged: vec![1], ..under(unreliable) }, "stays unreliable").await;
    }
    assert_recovery(under("loss = '50%'"), "recovered").await;
}

#[tokio::test(start_paused = true)]
async fn a_node_needs_a_manager_only_if_a_candidate_can_manage_it() {
    for (state, expected) in [
        (under("crash = 'm2'"), "n0 has a live candidate"),
        (stub("mesh.candidates = ['m2']").under("crash = 'm2'"), "recovered"),
        (stub("mesh.candidates = ['m2']\nmesh.witnesses = 'm2'"), "recovered"),
        (under("crash = 'm2'").with_site(&[1, 2]), "n0 has a live candidate"),
        (stub("mesh.members = 5").under("power = ['m3', 'm4']").with_site(&[2, 3, 4]), "recovered"),
    ] {
        assert_recovery(Stub { acting: vec![], ..state }, expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_recovery_counts_once_it_has_lasted_five_seconds() {
    for (relapse, has_recovered) in [(4, false), (6, true)] {
        let (runner, scenario) = stub("").into_runner();
        let diverge = async {
            runner.wait(relapse, |_| false).await;
            runner.lock().diverged = vec![1];
        };
        assert_eq!(tokio::join!(runner.converge(&scenario), diverge).0.is_some(), has_recovered);
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_limit_begins_again_after_the_late_crash_of_an_inviter() {
    // The crash lasts from 20 s to 23 s.
    for (has_crashed, equal_at, has_recovered) in [(false, 40, false), (true, 52, true), (true, 54, false)] {
        let (runner, scenario) = Stub { diverged: vec![1], ..stub("") }.into_runner();
        if has_crashed {
            tokio::spawn(runner.clone().crash_host(0, Duration::from_secs(20)));
        }
        let become_equal = async {
            runner.sleep(Duration::from_secs(equal_at)).await;
            runner.lock().diverged.clear();
        };
        let recovery = tokio::join!(runner.converge(&scenario), become_equal).0;
        assert_eq!(recovery.is_some(), has_recovered, "{has_crashed} {equal_at}");
    }
}

#[tokio::test(start_paused = true)]
async fn while_probes_write_quorum_is_required_but_equal_data_is_not() {
    for (state, fails) in [
        (Stub { diverged: vec![1], ..stub("") }, false),
        (Stub { locked: vec![1], ..stub("") }, true),
        (Stub { locked: vec![1], ..under("loss = '50%'") }, false),
    ] {
        let (runner, scenario) = state.into_runner();
        runner.check_recovery_while_probing(&scenario).await;
        assert_eq!(runner.is_over(), fails);
    }
}

#[tokio::test(start_paused = true)]
async fn members_have_the_whole_time_limit_to_recover() {
    let (runner, scenario) = Stub { diverged: vec![1], ..stub("") }.into_runner();
    let recover = async {
        runner.wait(29, |_| false).await;
        runner.lock().diverged.clear();
    };
    assert_eq!(tokio::join!(runner.converge(&scenario), recover).0.map(|took| took / crate::fault::SECOND), Some(29));
}

#[tokio::test(start_paused = true)]
async fn giving_the_votes_to_a_lost_member_does_not_excuse_the_others() {
    let state = stub("fault = [{ at = '0s', forever = true, crash = 'm0' }, { at = '2s', for = '1s', loss = '1%' }]");
    let (runner, scenario) = Stub { locked: vec![1, 2], ..state }.into_runner();
    let faults = runner.schedule(scenario.faults.clone());
    runner.wait(1, |_| false).await;
    runner.lock().watched = stub("mesh.nonvoting = ['m1', 'm2']").run.watched;
    faults.await.expect("the faults are played");
    runner.converge(&scenario).await;
    assert!(runner.is_over());
}

/// Judges one write to `n0`, which the converged members `m0` and `m1` both show or both lack.
fn judge_write(mut state: Stub, outcome: Outcome, at_risk: Option<Loss>, is_shown: bool) -> Result<Fates, Rule> {
    let write = Write::new("n0".parse().expect("a name"), "custom.w0".to_owned(), "1".to_owned());
    state.writes.push(Write { outcome: Some(outcome), at_risk, ..write });
    fates::judge(&mut state, &[0, 1].map(|member| (member, vec![is_shown.then(|| "1".to_owned())])).into());
    match state.checker.violations.first() {
        Some(violation) => Err(violation.rule),
        None => Ok(state.fates.take().expect("they were judged")),
    }
}

#[test]
fn a_refused_write_must_be_absent_at_the_end() {
    let refused = Outcome::Refused(ErrorCode::NoQuorum);
    assert_eq!(judge_write(stub(""), refused.clone(), None, false), Ok(Fates::default()));
    assert_eq!(judge_write(stub(""), refused, None, true), Err(Rule::RefusedStaysOut));
}

#[test]
fn a_missing_write_needs_a_disconnected_site_or_a_stated_reason() {
    let waiting = Fates { waiting: [("north".to_owned(), 1)].into(), ..Fates::default() };
    let lost = Fates { lost: [(Loss::Site, 1)].into(), ..Fates::default() };
    for (state, at_risk, expected) in [
        (stub(""), None, Err(Rule::NothingLost)),
        (stub("").with_site(&[1, 2]), None, Err(Rule::NothingLost)),
        (stub("").with_site(&[2]), None, Ok(waiting)),
        (stub(""), Some(Loss::Site), Ok(lost)),
    ] {
        assert_eq!(judge_write(state, Outcome::Done, at_risk, false), expected);
    }
    let survived = judge_write(stub(""), Outcome::Done, Some(Loss::Disks), true);
    assert_eq!(survived, Ok(Fates { present: 1, ..Fates::default() }));
}

#[test]
fn a_missing_value_of_a_step_is_replaced_only_if_another_request_may_have_written_it() {
    let edit = |attribute: Option<&str>, until| StepEdit { attribute: attribute.map(str::to_owned), until };
    for (key, other, is_replaced) in [
        ("info.note", edit(Some("info.note"), Some(12)), true),
        ("info.note", edit(None, Some(u64::MAX)), true),
        ("collective.manager", edit(None, None), true),
        ("info.note", edit(Some("info.note"), Some(9)), false),
        ("info.note", edit(Some("info.note"), None), false),
        ("info.note", edit(Some("custom.a"), Some(12)), false),
    ] {
        let mut state = stub("");
        let write = Write::new("n0".parse().expect("a name"), key.to_owned(), "1".to_owned());
        state.set_by_steps.push(Write { asked: 10, ..write });
        state.step_edits = vec![edit(Some(key), Some(11)), other];
        fates::judge(&mut state, &[(0, Vec::new())].into());
        assert_eq!(state.checker.violations.is_empty(), is_replaced, "{:?}", state.step_edits);
    }
}

#[test]
fn the_commands_on_a_site_stay_checked_until_it_loses_a_majority_of_its_disks() {
    for (site, losing, is_exempt) in [
        (&[0, 1, 2][..], &[2][..], false),
        (&[1, 2], &[2], false),
        (&[2], &[1], false),
        (&[0, 1, 2], &[1, 2], true),
        (&[2], &[2], true),
    ] {
        let mut state = stub("").with_site(site);
        fates::put_sites_at_risk(&mut state, losing, Loss::Disks);
        assert_eq!(!state.nodes_at_risk.is_empty(), is_exempt, "{site:?} loses {losing:?}");
    }
}
