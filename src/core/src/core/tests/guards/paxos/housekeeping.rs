//! The roster changes and settings that a member makes by itself: key rotation, sites, timing and votes.

use collective_api::EventKind;
use collective_db::internal_keys::{IDEAL_VOTERS, NONVOLUNTEER_PREFIX, ORDERED_VOTER_PREFIX, STANDBY_PREFIX};
use collective_planner::placement::voters::VoterSettings;
use collective_protocols::facts::Facts;
use collective_protocols::swim::{SwimFrame, SwimOut};

use super::super::writes::{RENEWAL, saved_records};
use super::*;

const NEW_KEY: Fingerprint = Fingerprint([9; 32]);

fn with_second_key(roster: &Roster) -> Roster {
    changed(roster, Change::AddFingerprint { id: id(1), fingerprint: NEW_KEY })
}

fn leading(roster: Roster) -> Core {
    let mut core = linked(roster);
    core.leases.standing = Standing::Seated;
    core.membership.update_leader(&mut core.cx, &core.peers, &core.leases);
    core
}

/// Does the housekeeping with these grants, and returns the number of queued changes.
fn housekeep(core: &mut Core, grantors: &[u8]) -> usize {
    core.granted_by(grantors);
    core.membership.housekeep(&mut core.cx, &mut core.peers, &core.leases, &mut core.data);
    core.membership.pending_changes.len()
}

fn store(core: &mut Core, puts: Vec<Put>) {
    core.write_unchecked(puts);
    core.complete_saves();
}

fn flag(prefix: &str, member: u8) -> Put {
    Put::setting(format!("{prefix}{}", id(member)), Some("1".to_owned()))
}

fn ideal_voters(count: usize) -> Put {
    Put::setting(IDEAL_VOTERS, Some(count.to_string()))
}

fn settings(core: &Core) -> VoterSettings<'_> {
    VoterSettings(core.data.documents.values())
}

#[test]
fn the_old_key_is_dropped_once_and_only_by_a_running_member_with_a_seat_and_quorum() {
    for (standing, grantors, is_stopping, changes) in [
        (Standing::Seated, &[1, 2][..], false, 1),
        (Standing::Rejoining, &[1, 2], false, 0),
        (Standing::Seated, &[1], false, 0),
        (Standing::Seated, &[1, 2], true, 0),
    ] {
        let mut core = linked(with_second_key(&voters(3)));
        core.membership.fingerprint = NEW_KEY;
        core.leases.standing = standing;
        core.cx.stopping = is_stopping.then_some(core.cx.now.boot);
        housekeep(&mut core, grantors);
        assert_eq!(housekeep(&mut core, grantors), changes, "{standing:?} {grantors:?}");
    }
}

#[test]
fn each_rotation_waits_until_all_members_know_the_new_key() {
    let mut core = linked(six_members());
    for _ in 0..2 {
        core.cx.roster = with_second_key(&core.cx.roster);
        for member in 2..=6 {
            assert!(!core.membership.rotate_identity(&mut core.cx, &core.peers));
            let facts = Facts { version: core.cx.roster.version, ..Facts::default() };
            core.peers.facts.insert(id(member), (facts, core.cx.now.boot));
        }
        assert!(core.membership.rotate_identity(&mut core.cx, &core.peers));
        core.cx.roster =
            changed(&core.cx.roster, Change::KeepFingerprint { id: id(1), fingerprint: Fingerprint([1; 32]) });
        assert!(!core.membership.rotate_identity(&mut core.cx, &core.peers));
    }
}

#[test]
fn two_runs_never_share_an_incarnation() {
    let mut core = linked(with_second_key(&voters(1)));
    core.membership.rotate_identity(&mut core.cx, &core.peers);
    core.complete_saves();
    core.membership.raise_incarnation(&mut core.cx);
    core.complete_saves();
    core.membership.rotate_identity(&mut core.cx, &core.peers);
    assert_eq!(saved_records(&mut core), [2, 3, 4].map(Record::Incarnation));

    // The failure detector may also take the incarnation that was saved for the next run.
    core.complete_saves();
    core.cx.stamp.incarnation = 4;
    core.membership.rotate_identity(&mut core.cx, &core.peers);
    assert_eq!(saved_records(&mut core), [Record::Incarnation(5)]);
}

#[test]
fn the_former_timing_is_dropped_when_its_leases_have_expired() {
    let mut core = leading(changed(&voters(3), Change::SetTiming { timing: Timing::LOCAL }));
    core.leases.tenure.on_quorum(core.cx.now.boot);
    core.assert_lasts(QUIET + Timing::LAN.stop_time(), |core| housekeep(core, &[1, 2]) == 0);
    assert!(core.membership.proposer.is_busy());
}

#[test]
fn only_a_joint_phase_is_polled_and_completed() {
    for (phase, is_joint) in [(Adding, true), (Active, false), (Ending, true)] {
        let mut core = leading(with_site(&[1], phase));
        core.leases.site.tenure.on_quorum(core.cx.now.boot);
        assert_eq!(crate::membership::sites::completion_due(&core.cx).is_some(), is_joint);
        core.pass(QUIET * 2 - NANOSECOND);
        assert_eq!(housekeep(&mut core, &[1, 2]), 0);
        core.pass(NANOSECOND);
        assert_eq!(housekeep(&mut core, &[1, 2]), usize::from(is_joint));
    }
}

#[test]
fn only_an_idle_seated_leader_wakes_for_a_learner() {
    let obstacles: [fn(&mut Core); 3] = [
        |core| core.leases.standing = Standing::Rejoining,
        |core| core.membership.leader = Some(core.cx.name_of(id(2))),
        |core| core.membership.want_change(&core.cx, Change::Remove { id: id(3) }, Origin::Housekeeping),
    ];
    for obstruct in obstacles {
        let mut core = leading(changed(&voters(3), add(member(4, Role::Voter), 4)));
        let now = core.cx.now.boot;
        housekeep(&mut core, &[1, 2]);
        for (seated, due) in [(now, now + QUIET), (Instant::ZERO, now + RENEWAL)] {
            core.leases.seated.insert(id(4), seated);
            assert_eq!(core.membership.housekeeping_due(&core.cx, &core.leases), Some(due));
        }
        obstruct(&mut core);
        assert_eq!(core.membership.housekeeping_due(&core.cx, &core.leases), None);
    }
}

#[test]
fn a_leader_is_announced_once_and_only_with_quorum() {
    let mut core = leading(voters(3));
    core.membership.update_leader(&mut core.cx, &core.peers, &core.leases);
    assert_eq!(core.cx.out.log.iter().filter(|event| event.kind == EventKind::LeaderChanged).count(), 1);
    assert_eq!(core.membership.leader, core.cx.name);
    core.leases.standing = Standing::Isolated;
    core.membership.update_leader(&mut core.cx, &core.peers, &core.leases);
    assert_eq!(core.membership.leader, None);
}

#[test]
fn an_unwilling_learner_is_marked_as_a_standby_a_lease_before_its_role_changes() {
    let mut core = leading(changed(&voters(3), add(member(4, Role::Voter), 4)));
    store(&mut core, vec![flag(NONVOLUNTEER_PREFIX, 4)]);
    assert_eq!(housekeep(&mut core, &[1, 2]), 0);
    core.complete_saves();
    assert!(settings(&core).is_standby(id(4)));
    core.assert_lasts(LEASE, |core| housekeep(core, &[1, 2]) == 0);
    assert!(core.membership.proposer.is_busy());
}

#[test]
fn a_member_publishes_whether_it_volunteers_once_each_time_it_is_seated() {
    let mut core = leading(voters(3));
    housekeep(&mut core, &[1, 2]);
    assert!(!core.data.writes.are_waiting(), "the default needs no setting");
    for volunteer in [false, true] {
        core.membership.voter_set.intent.volunteer = volunteer;
        housekeep(&mut core, &[1, 2]);
        core.complete_saves();
        assert_ne!(settings(&core).volunteers(id(1)), volunteer);
        core.membership.forget_written_intent();
        housekeep(&mut core, &[1, 2]);
        core.complete_saves();
        assert_eq!(settings(&core).volunteers(id(1)), volunteer);
    }
}

#[test]
fn the_configured_number_of_voters_counts_only_on_a_founder_without_a_stored_one() {
    for (members, stored, expected) in [(1, None, 3), (1, Some(5), 5), (2, None, 0)] {
        let mut core = linked(voters(members));
        store(&mut core, Vec::from_iter(stored.map(ideal_voters)));
        core.membership.voter_set.intent.ideal_voters = Some(3);
        core.membership.forget_written_intent();
        core.membership.write_intent(&mut core.cx, &mut core.data);
        core.complete_saves();
        assert_eq!(settings(&core).policy().ideal, expected);
    }
}

#[test]
fn a_learner_expects_a_vote_if_one_is_free_and_it_volunteers_or_was_ordered_to() {
    let nonvoting = changed(&voters(3), Change::SetRole { id: id(1), role: Role::Nonvoting });
    let learning = changed(&nonvoting, Change::SetRole { id: id(1), role: Role::Voter });
    for (roster, volunteer, put, expected) in [
        (&learning, true, ideal_voters(0), true),
        (&learning, true, ideal_voters(3), true),
        (&learning, true, ideal_voters(2), false),
        (&learning, false, ideal_voters(0), false),
        (&learning, false, flag(ORDERED_VOTER_PREFIX, 1), true),
        (&nonvoting, true, ideal_voters(0), false),
    ] {
        let mut core = unlinked(roster.clone());
        core.membership.voter_set.intent.volunteer = volunteer;
        store(&mut core, vec![put.clone()]);
        assert_eq!(core.membership.awaits_vote(&core.cx, &core.data), expected, "{volunteer} {put:?}");
        core.on_removed("deleted".to_owned());
        assert!(!core.membership.awaits_vote(&core.cx, &core.data));
    }
}

#[test]
fn a_limit_is_recommended_above_nine_voters_unless_one_is_set() {
    for (count, ideal, expected) in [(9, 0, false), (10, 0, true), (10, 11, false)] {
        let mut core = unlinked(voters(count));
        store(&mut core, vec![ideal_voters(ideal)]);
        assert_eq!(core.membership.wants_fewer_voters(&core.cx, &core.data), expected);
    }
}

#[test]
fn the_role_that_an_administrator_sets_overrides_the_preference_of_a_member() {
    let mut core = unlinked(six_members());
    assert!(core.membership.by_order(&core.data, id(4), Role::Voter).is_empty());
    store(&mut core, vec![flag(NONVOLUNTEER_PREFIX, 4), flag(STANDBY_PREFIX, 4)]);
    for role in [Role::Voter, Role::Nonvoting] {
        let puts = core.membership.by_order(&core.data, id(4), role);
        store(&mut core, puts);
        assert_eq!(settings(&core).volunteers(id(4)), role.votes());
        assert!(!settings(&core).is_standby(id(4)));
    }
}

#[test]
fn a_shorter_lease_needs_force_if_a_round_trip_takes_more_than_half_of_it() {
    for (profile, rtt_ms, force, error) in [
        ("lan", 1_000, false, None),
        ("lan", 1_001, false, Some(ErrorCode::NeedsForce)),
        ("lan", 1_001, true, None),
        ("wan", 3_001, false, None),
        ("fast", 1, true, Some(ErrorCode::Usage)),
    ] {
        let mut core = linked(changed(&voters(2), Change::SetTiming { timing: Timing::WAN }));
        let ping = (0..100).find_map(|_| {
            core.pass(LEASE);
            core.peers.swim.tick(core.cx.now.boot).into_iter().find_map(|out| match out {
                SwimOut::Send { frame: SwimFrame::Ping { seq, .. }, .. } => Some(seq),
                _ => None,
            })
        });
        core.pass(Duration::from_millis(rtt_ms));
        core.on_message(id(2), Message::Swim(SwimFrame::Ack { seq: ping.expect("a ping"), incarnation: 1 }));
        let outcome = core.membership.change_timing(&core.cx, &core.peers, RequestId(1), profile, force);
        assert_eq!(outcome.err().map(|refusal| refusal.code), error, "{profile} {rtt_ms}");
        assert_eq!(core.membership.is_changing(), error.is_none());
    }
}
