//! Plans requests from a snapshot, which a test can put into states that one running member never has.

use collective_api::Done;
use collective_db::LogicalTime;
use collective_planner::placement::candidates::ElectionSnapshot;
use collective_planner::planner::Planner;
use collective_planner::planning::{Plan, Subject};
use collective_protocols::election::Candidate;

use super::*;

/// Returns an election in which every member is available.
pub(super) fn election_in(roster: &Roster) -> ElectionSnapshot {
    let candidates = roster.members().map(|member| {
        (member.name.clone(), Candidate { id: member.id, role: member.role, draining: false, available: true })
    });
    ElectionSnapshot { roster: roster.clone(), candidates: candidates.collect() }
}

/// Returns the planner that the member would have if all other members were up.
pub(super) fn planner_of(bench: &Bench) -> Planner {
    let state = initial_state(bench.core.view().roster().clone(), bench.core.view().documents().clone(), bench.runs);
    Planner {
        values: state.documents.values().clone(),
        extras: Some((election_in(&state.roster), [0; 40])),
        roster: state.roster,
        now: bench.now.wall,
        may_delete_expired: true,
        down: Default::default(),
        unfit: Default::default(),
        me: state.me,
        name: MemberName::new("mgt1").expect("a valid name"),
        sites: Default::default(),
        memory: Default::default(),
        discovered: Arc::default(),
        key: state.member_key,
        addresses: Default::default(),
        member_addresses: BTreeMap::new(),
        id: RequestId(bench.requests + 1),
        may_files_differ: false,
        pending_upgrades: Default::default(),
        voter_pool: Default::default(),
        actor: state.actor,
        requester: None,
        time: LogicalTime(u64::MAX / 2),
        expects_late_writes: false,
    }
}

/// Returns the response to a write that must be accepted. Nothing is stored.
#[track_caller]
pub(super) fn planned(planner: &Planner, line: &str) -> Done {
    match planner.run(Subject::Request(request(line))) {
        Plan::Write(write) => write.response,
        Plan::Reply(Response::Done(done)) => done,
        other => panic!("{line}: {other:?}"),
    }
}

/// Checks that there is one note for each expected text, which contains it.
#[track_caller]
pub(super) fn assert_notes(notes: &[String], expected: &[&str]) {
    let are_equal = notes.len() == expected.len() && notes.iter().zip(expected).all(|(note, text)| note.contains(text));
    assert!(are_equal, "expected {expected:?}, got {notes:?}");
}
