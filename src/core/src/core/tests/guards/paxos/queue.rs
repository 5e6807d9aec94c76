//! How a queued roster change is retried, and how its outcome is reported.

use collective_api::EventKind;

use super::super::writes::{RENEWAL, replied, saved_records};
use super::*;
use crate::membership::changes::Renaming;

const TIMEOUT: Duration = Duration::from_secs(15);

/// Returns m1 with a requested change, and with a quorum that it has had for long.
fn requesting(change: Change) -> Core {
    let mut core = linked(changed(&voters(3), Change::SetRole { id: id(1), role: Role::Nonvoting }));
    core.leases.tenure.on_quorum(Instant::ZERO);
    core.granted_by(&[2, 3]);
    core.membership.want_change(&core.cx, change, Origin::Request(RequestId(1), "done".to_owned()));
    core
}

fn add_m4() -> Change {
    add(member(4, Role::Voter), 4)
}

/// Ends the proposal in progress as if the voters had accepted this change.
fn decide(core: &mut Core, change: Change) -> Message {
    let roster = changed(&core.cx.roster, change);
    let outs = core.membership.proposer.on_roster(&roster);
    core.cx.out.take();
    core.membership.on_proposer(&mut core.cx, &mut core.peers, &core.leases, outs);
    Message::Epoch(Box::new(EpochMessage::Decided { roster }))
}

fn due_in(core: &mut Core) -> Option<Duration> {
    core.membership.changes_due(&core.cx, &core.leases, &core.data).map(|due| due.since(core.cx.now.boot))
}

#[test]
fn a_decision_is_announced_and_stored_and_a_change_that_has_lost_is_proposed_again() {
    for (decided, has_lost) in [(add_m4(), false), (add(member(5, Role::Voter), 5), true)] {
        let mut core = requesting(add_m4());
        assert!(core.proposes());
        let decision = decide(&mut core, decided);
        assert_eq!(core.take_messages(2), [decision]);
        core.complete_saves();
        assert_eq!(core.cx.roster.len(), 4);
        core.granted_by(&[2, 3]);
        assert_eq!(core.proposes(), has_lost);
    }
}

#[test]
fn a_proposal_without_answers_is_repeated_until_the_request_times_out() {
    let mut core = requesting(add_m4());
    for _ in 0..3 {
        core.granted_by(&[2, 3]);
        assert!(core.proposes());
        assert!(core.take_messages(2).iter().any(|message| matches!(message, Message::Epoch(_))));
        core.pass(TIMEOUT / 3);
    }
    core.proposes();
    assert_eq!(replied(&mut core), Some(Err(ErrorCode::TimedOut)));
}

#[test]
fn a_leaving_member_repeats_its_removal_until_another_one_confirms_it() {
    let mut core = requesting(Change::Remove { id: id(1) });
    assert!(core.proposes());
    decide(&mut core, Change::Remove { id: id(1) });
    core.complete_saves();
    assert!(core.cx.is_member());
    assert_eq!(replied(&mut core), None);
    assert_eq!(due_in(&mut core), Some(LEASE / 2));
    core.assert_lasts(LEASE / 2, |core| !core.proposes());
}

#[test]
fn the_removal_of_this_member_fails_every_request_but_the_one_to_leave() {
    for (member, expected) in [(1, Ok(())), (3, Err(ErrorCode::NoQuorum))] {
        let mut core = requesting(Change::Remove { id: id(member) });
        assert_eq!(core.membership.is_leaving(&core.cx), member == 1);
        core.on_removed("deleted".to_owned());
        assert_eq!(replied(&mut core), Some(expected));
        assert!(!core.membership.is_changing());
    }
}

#[test]
fn a_renaming_is_answered_and_forgotten_at_once_only_if_it_fails() {
    for (to, wait, error) in [
        ("m3", Duration::ZERO, Some(ErrorCode::Exists)),
        ("m9", TIMEOUT, Some(ErrorCode::TimedOut)),
        ("m9", Duration::ZERO, None),
    ] {
        let to: MemberName = to.parse().expect("a name");
        let change = Change::Rename { id: id(2), name: to.clone() };
        let mut core = requesting(change.clone());
        let renaming = |request| Renaming { request: RequestId(request), from: core.cx.name_of(id(2)), to: to.clone() };
        core.membership.renamings = vec![renaming(1), renaming(2)];
        core.pass(wait);
        if core.proposes() {
            decide(&mut core, change);
        }
        assert_eq!(replied(&mut core), error.map(Err));
        assert_eq!(core.membership.renamings[0].request == RequestId(2), error.is_some());
    }
}

#[test]
fn the_core_wakes_when_a_change_of_voters_can_continue_or_has_to_end() {
    let mut core = requesting(Change::Remove { id: id(3) });
    core.leases.tenure = Tenure::default();
    assert_eq!(due_in(&mut core), Some(TIMEOUT));
    core.leases.tenure.on_quorum(core.cx.now.boot);
    assert_eq!(due_in(&mut core), Some(QUIET));
    core.pass(QUIET);
    core.granted_by(&[2, 3]);
    assert!(!core.proposes());
    assert_eq!(due_in(&mut core), Some(RENEWAL));
    core.pass(TIMEOUT);
    assert!(!core.proposes());
    assert_eq!(core.data.handover.due(), None);
}

#[test]
fn the_wait_for_an_undecided_roster_restarts_with_a_queued_change_and_ends_with_the_decision() {
    let mut core = linked(voters(3));
    core.leases.standing = Standing::Seated;
    core.hear_from_m2(accept());
    assert!(!core.proposes());
    core.membership.want_change(&core.cx, add_m4(), Origin::Housekeeping);
    core.pass(LEASE * 2);
    assert!(!core.proposes());
    assert_eq!(due_in(&mut core), Some(LEASE * 2));

    core.membership.pending_changes.clear();
    core.pass(LEASE * 2);
    assert!(core.proposes());
    assert_eq!(core.take_messages(3).len(), 1);
    core.adopt(without_m3());
    assert!(!core.proposes());
    assert_eq!(due_in(&mut core), None);
}

#[test]
fn a_leap_of_the_sequence_is_stored_before_it_is_shown() {
    let mut core = linked(voters(3));
    core.membership.leap(&mut core.cx, 100);
    assert_eq!(saved_records(&mut core), [Record::Sequence(100)]);
    assert_eq!(core.cx.stamp.sequence, 0);
    core.hear_from_m2(accept());
    core.complete_saves();
    assert_eq!(core.cx.stamp.sequence, 101);
}

#[test]
fn a_new_roster_raises_one_event_for_itself_and_one_for_each_difference() {
    let mut core = unlinked(six_members());
    for (change, kind, subject) in [
        (Change::AddSite { site: site("leeds", &[4], &["n1"]) }, EventKind::EpochDecided, None),
        (Change::CompleteSite { name: leeds() }, EventKind::EpochDecided, None),
        (add(member(7, Role::Voter), 7), EventKind::MemberJoin, Some("m7")),
        (Change::Rename { id: id(7), name: "m8".parse().expect("a name") }, EventKind::EpochDecided, Some("m8")),
        (Change::Remove { id: id(7) }, EventKind::MemberDeleted, Some("m8")),
        (Change::SetTiming { timing: Timing::WAN }, EventKind::EpochDecided, None),
        (Change::Remove { id: id(1) }, EventKind::MemberDeleted, Some("m1")),
    ] {
        core.cx.out.log = Default::default();
        core.adopt(changed(&core.cx.roster, change));
        let events: Vec<_> =
            core.cx.out.log.iter().map(|it| (it.kind, it.member.as_ref().map(MemberName::as_str))).collect();
        assert!(events.len() == 2 && events.contains(&(kind, subject)), "{events:?}");
    }
}

#[test]
fn a_replacement_is_refused_if_the_lost_member_has_returned() {
    for (links, expected) in [(&[2][..], None), (&[2, 4], Some(Err(ErrorCode::Exists)))] {
        let mut core = unlinked(six_members());
        core.link(links);
        core.granted_by(&[1, 2]);
        let member = Member { name: core.cx.name_of(id(4)), ..member(7, Role::Nonvoting) };
        let change =
            Change::Replace { member, invite: InviteId([7; 8]), expires: WallTime(u64::MAX), uses_max: 1, lost: id(4) };
        core.membership.want_change(&core.cx, change, Origin::Request(RequestId(1), "done".to_owned()));
        assert_eq!(core.proposes(), expected.is_none());
        assert_eq!(replied(&mut core), expected);
    }
}

#[test]
fn a_later_voter_waits_longer_before_it_completes_an_undecided_roster() {
    let mut core =
        Lone::start_from(InitialState { me: id(3), ..initial_state(voters(3), Documents::new(), 1) }, LEASE).core;
    core.leases.standing = Standing::Seated;
    core.hear_from_m2(accept());
    assert!(!core.proposes());
    core.assert_lasts(LEASE * 2 + RENEWAL * 2, |core| !core.proposes());
}

#[test]
fn the_late_decision_of_an_expired_change_does_not_confirm_the_next_one() {
    let mut core = requesting(add_m4());
    core.pass(TIMEOUT - NANOSECOND);
    core.granted_by(&[2, 3]);
    assert!(core.proposes());
    core.pass(NANOSECOND);
    core.membership.want_change(&core.cx, Change::Remove { id: id(3) }, Origin::Request(RequestId(2), String::new()));
    assert!(core.proposes());
    assert_eq!(replied(&mut core), Some(Err(ErrorCode::TimedOut)));
    decide(&mut core, add_m4());
    assert_eq!(replied(&mut core), None);
    assert!(core.membership.is_changing());
}

#[test]
fn an_added_member_gets_five_seconds_to_start() {
    let mut core = unlinked(voters(3));
    core.adopt(changed(&voters(3), add_m4()));
    assert!(!core.membership.is_starting(&core.cx, id(3)));
    core.assert_lasts(Duration::from_secs(5), |core| core.membership.is_starting(&core.cx, id(4)));
}

#[test]
fn a_change_is_dropped_with_its_client_unless_it_has_begun() {
    let remove = |member| Change::Remove { id: id(member) };
    for (change, is_proposed, is_dropped) in [
        (remove(3), false, true),
        (add_m4(), true, false),
        (remove(1), false, false),
        (Change::SetRole { id: id(3), role: Role::Witness }, false, false),
    ] {
        let mut core = requesting(change);
        assert!(!is_proposed || core.proposes());
        core.on_abandoned(RequestId(2));
        assert!(core.membership.is_changing(), "that is another request");

        core.on_abandoned(RequestId(1));
        assert_eq!(core.membership.is_changing(), !is_dropped);
        assert_eq!(replied(&mut core), is_dropped.then_some(Err(ErrorCode::TryAgain)));
    }
}

#[test]
fn a_change_that_waits_to_be_proposed_again_outlives_its_client() {
    let mut core = requesting(add_m4());
    assert!(core.proposes());
    decide(&mut core, add(member(5, Role::Voter), 5));
    core.complete_saves();
    core.on_abandoned(RequestId(1));
    assert!(core.membership.is_changing());
    assert_eq!(replied(&mut core), None);
}

#[test]
fn a_renaming_is_forgotten_with_its_client() {
    let to: MemberName = "m9".parse().expect("a name");
    let mut core = requesting(Change::Rename { id: id(2), name: to.clone() });
    core.membership.renamings = vec![Renaming { request: RequestId(1), from: core.cx.name_of(id(2)), to }];
    core.on_abandoned(RequestId(1));
    assert!(core.membership.renamings.is_empty());
}

#[test]
fn only_the_deferred_request_of_a_client_that_has_left_is_dropped() {
    let mut core = linked(voters(3));
    core.leases.changing_over = Some(core.cx.now.boot + LEASE);
    for request in [1, 2] {
        core.on_request(RequestId(request), Request::Leave, LEASE, Box::new([0; 40]));
    }
    core.on_abandoned(RequestId(1));
    assert_eq!(replied(&mut core), Some(Err(ErrorCode::TryAgain)));
    assert_eq!(Vec::from_iter(core.deferred.iter().map(|deferred| deferred.id)), [RequestId(2)]);
}
