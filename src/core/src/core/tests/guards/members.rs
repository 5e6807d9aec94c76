//! When a command about a member is refused, and what a member knows about the others and about its own copy.

use collective_api::Completeness;
use collective_planner::planning::Resolved;
use collective_protocols::facts::Facts;
use collective_types::roster::testing::name;

use super::leases::{facts, gossip};
use super::*;
use crate::core::commands::dispatch::{Execute, Execution};
use crate::core::tests::conflicting_actions::with_managed_nodes;
use crate::life_cycle::Milestone;

/// Executes a command, and returns whether it has queued a change of the roster.
fn execute(core: &mut Core, call: impl Execute) -> Result<bool, ErrorCode> {
    let command =
        Execution { id: RequestId(1), resolved: Resolved::Nothing, within: LEASE, entropy: Box::new([0; 40]) };
    call.execute(core, command).map(|_| core.membership.is_changing()).map_err(|refusal| refusal.code)
}

fn linked_to(roster: Roster, members: &[u8]) -> Core {
    let mut core = unlinked(roster);
    core.link(members);
    core
}

fn delete(member: u8, force: bool, dry_run: bool) -> call::Delete {
    call::Delete { member: name(member), force, dry_run }
}

fn set_role(member: u8, role: Role) -> call::SetRole {
    call::SetRole { member: name(member), role }
}

#[test]
fn a_live_member_is_deleted_only_by_force_and_never_by_itself_or_in_a_dry_run() {
    for (request, expected) in [
        (delete(3, false, false), Ok(true)),
        (delete(2, false, false), Err(ErrorCode::NeedsForce)),
        (delete(2, true, false), Ok(true)),
        (delete(2, false, true), Ok(false)),
        (delete(2, true, true), Ok(false)),
        (delete(3, false, true), Ok(false)),
        (delete(1, true, false), Err(ErrorCode::Usage)),
        (delete(1, true, true), Err(ErrorCode::Usage)),
    ] {
        assert_eq!(execute(&mut linked_to(voters(3), &[2]), request.clone()), expected, "{request:?}");
    }
}

#[test]
fn no_command_takes_a_live_vote_that_writes_depend_on() {
    for (links, is_disk_full, is_allowed) in [(&[2, 3][..], false, true), (&[2, 3], true, false), (&[2], true, true)] {
        let member = || {
            let mut core = linked_to(voters(3), links);
            gossip(&mut core, 2, Facts { stores_nothing: is_disk_full, ..facts() });
            core
        };
        for dry_run in [false, true] {
            assert_eq!(execute(&mut member(), delete(3, true, dry_run)).is_ok(), is_allowed, "{links:?}");
        }
        assert_eq!(execute(&mut member(), set_role(3, Role::Nonvoting)).is_ok(), is_allowed, "{links:?}");
        assert_eq!(execute(&mut member(), set_role(3, Role::Witness)), Ok(true), "a witness votes");
        assert_eq!(execute(&mut member(), call::Leave).is_ok(), !is_disk_full, "{links:?}");
    }
    assert_eq!(execute(&mut unlinked(voters(1)), call::Leave), Err(ErrorCode::Usage));
}

#[test]
fn the_last_manager_of_a_site_may_lose_its_vote_but_not_become_a_witness() {
    for (role, is_allowed) in [(Role::Nonvoting, true), (Role::Witness, false)] {
        assert_eq!(execute(&mut linked(with_site(&[2], Active)), set_role(2, role)).is_ok(), is_allowed);
    }
}

#[test]
fn only_a_query_about_a_reachable_member_is_forwarded() {
    let at = |member, request| call::At { member: name(member), call: Box::new(request) };
    let status: Request = serde_json::from_str(r#"{"request":"status"}"#).expect("a request");
    let mut core = linked_to(voters(3), &[2]);
    assert_eq!(execute(&mut core, at(2, status.clone())), Ok(false));
    assert_eq!(execute(&mut core, at(3, status)), Err(ErrorCode::Unreachable));
    for member in [1, 2] {
        assert_eq!(execute(&mut core, at(member, Request::Leave)), Err(ErrorCode::Usage));
    }
}

#[test]
fn an_upgrade_is_pending_for_each_other_member_that_runs_the_previous_release_or_was_never_heard() {
    let mut core = linked(six_members());
    for (member, software) in [(2, "0.12.0"), (3, "0.11.4"), (4, "0.11.0"), (5, "0.13.0")] {
        gossip(&mut core, member, Facts { software: software.into(), ..facts() });
    }
    core.on_link_down(leases::key(3), "closed".to_owned());
    let pending = core.view().planner(RequestId(1), LogicalTime(1), [0; 40], None).pending_upgrades;
    assert_eq!((pending.outdated, pending.unknown), (vec![name(3), name(4)], vec![name(6)]));
}

#[test]
fn only_a_complete_copy_says_what_a_node_boots() {
    type Adjustment = fn(&mut Core);
    let changes: [(Adjustment, _); _] = [
        (|core| core.leases.standing = Standing::Isolated, Completeness::Complete),
        (|core| core.cx.life.awaits_first_sync = true, Completeness::Incomplete),
        (|core| core.cx.life.is_waiting = true, Completeness::Incomplete),
        (|core| core.cx.life.is_joining = true, Completeness::Incomplete),
        (|core| core.data.on_old_disk(&core.cx), Completeness::Incomplete),
        (|core| core.cx.removed = Some("deleted".to_owned()), Completeness::Retired),
        (|core| core.cx.life.milestone = Milestone::Superseded, Completeness::Retired),
    ];
    for (index, (change, expected)) in changes.into_iter().enumerate() {
        let mut core = with_managed_nodes().core;
        change(&mut core);
        assert_eq!(core.view().boot_version().completeness, expected, "change {index}");
        let refusal = core.view().boot_settings(&node("n1"), None).err().map(|refusal| refusal.code);
        assert_eq!(refusal, (expected != Completeness::Complete).then_some(ErrorCode::TryAgain), "change {index}");
    }
}

#[test]
fn a_roster_awaits_housekeeping_while_a_site_changes_and_on_the_leader_after_the_lease_was_shortened() {
    let slow = changed(&voters(3), Change::SetTiming { timing: Timing::WAN });
    let retimed = changed(&slow, Change::SetTiming { timing: Timing::LAN });
    for (roster, leader, awaits) in [
        (with_site(&[4], Active), 1, false),
        (with_site(&[4], Adding), 2, true),
        (with_site(&[4], Ending), 2, true),
        (retimed.clone(), 1, true),
        (retimed, 2, false),
    ] {
        let mut core = unlinked(roster);
        core.membership.leader = Some(name(leader));
        assert_eq!(core.membership.awaits_housekeeping(&core.cx), awaits, "{:?}", core.cx.roster);
    }
}

#[test]
fn a_member_that_cannot_store_an_invitation_creates_none() {
    let invite = call::Invite { name: name(9), role: Role::Voter, ttl_ms: 60_000, uses: 1 };
    for is_full in [false, true] {
        let mut lone = Lone::start();
        if is_full {
            lone.core.cx.fitness.set(Fault::DiskFull, Some("no space left on device".to_owned()));
            (0..4).for_each(|_| lone.wake_after(Duration::from_secs(1)));
        }
        assert_eq!(execute(&mut lone.core, invite.clone()).is_err(), is_full);
    }
}
