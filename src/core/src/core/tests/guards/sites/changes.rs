//! When the end of a site is proposed or reported as failed, and what a member's seat in a site starts and ends (R20).

use collective_api::call;
use collective_planner::planning::SiteGoal;

use super::*;
use crate::leases::write_lock::{Demand, LockName};

/// Passes a request to a seated member.
fn request(core: &mut Core, request: Request, within: Duration) {
    core.granted_by(&[1, 2]);
    core.leases.standing = Standing::Seated;
    core.on_request(RequestId(1), request, within, Box::new([0; 40]));
}

fn ending(roster: Roster, within: Duration) -> Core {
    let mut core = linked(roster);
    core.granted_by(&[1, 2]);
    core.leases.standing = Standing::Seated;
    core.change_site(RequestId(1), SiteGoal::End(leeds()), Default::default(), within);
    core
}

fn failure(core: &mut Core) -> Option<ErrorCode> {
    core.update_site_changes();
    core.cx.out.take().into_iter().find_map(|effect| match effect {
        Effect::Reply { response: Response::Error(refused), .. } => Some(refused.error.code),
        _ => None,
    })
}

#[test]
fn the_end_of_a_site_is_proposed_once_and_not_while_a_roster_is_being_stored() {
    let mut core = ending(with_site(&[4], Active), LEASE);
    for (adopting, proposals) in [(Some(core.cx.roster.version.next()), 0), (None, 1), (None, 1)] {
        core.membership.adopting = adopting;
        assert_eq!(failure(&mut core), None);
        assert_eq!(core.membership.pending_changes.len(), proposals);
    }
}

#[test]
fn the_end_of_a_site_overrides_its_change_but_joins_an_end_in_progress() {
    let changing = changed(&with_site(&[4], Active), Change::ChangeSite { site: site("leeds", &[5], &["n1"]) });
    for (roster, is_proposed) in [(changing, true), (with_site(&[4], Ending), false)] {
        let mut core = ending(roster, LEASE);
        assert_eq!(failure(&mut core), None);
        assert_eq!(core.membership.is_changing(), is_proposed);
    }
}

#[test]
fn a_change_of_a_site_times_out_two_rounds_before_its_requester_does() {
    let mut core = ending(with_site(&[4], Ending), LEASE);
    core.assert_lasts(LEASE - Timing::LAN.renewal() * 2, |core| failure(core) != Some(ErrorCode::TimedOut));
}

#[test]
fn a_joint_phase_is_reported_as_interrupted_three_leases_after_either_quorum_was_last_reached() {
    for (member, standing) in [(4, Standing::Seated), (1, Standing::Isolated)] {
        let mut core = ending(with_site(&[member], Ending), LEASE * 9);
        core.pass(LEASE / 2);
        assert_eq!(failure(&mut core), None);
        core.leases.standing = standing;
        core.assert_lasts(LEASE * 3, |core| failure(core) != Some(ErrorCode::Indeterminate));
    }
}

#[test]
fn the_member_of_a_site_is_deleted_only_if_the_site_can_hand_its_nodes_back() {
    for (links, expected) in [(&[2, 4][..], None), (&[2], Some(ErrorCode::NeedsForce))] {
        let mut core = unlinked(with_site(&[4], Active));
        core.link(links);
        let member = core.cx.name_of(id(4));
        request(&mut core, Request::Delete(call::Delete { member, force: true, dry_run: false }), LEASE);
        assert_eq!(failure(&mut core), expected);
    }
}

#[test]
fn a_new_seat_in_a_site_is_announced_at_once_and_causes_an_election_as_does_working_alone() {
    let mut core = linked(with_site(&[1], Active));
    core.granted_by(&[1, 2]);
    for standing in [Standing::Seated, Standing::Isolated, Standing::Seated] {
        core.leases.standing = standing;
        for is_new in [true, false] {
            core.cx.changed = Default::default();
            core.update_site_standing(true);
            assert_eq!(!core.cx.changed.is_empty(), is_new);
        }
    }
    assert!(core.leases.holder.next_due(&core.cx.roster) <= core.cx.now.boot);
    assert_eq!(core.leases.regained_at, core.cx.now.boot);
}

#[test]
fn a_site_awaits_a_merge_only_after_it_has_worked_alone_and_is_back_in_the_collective() {
    for (phase, standing, is_awaited) in
        [(Active, Standing::Rejoining, false), (Active, Standing::Seated, true), (Adding, Standing::Seated, false)]
    {
        let mut core = seated_in_site(phase);
        core.leases.standing = standing;
        for _ in 0..2 {
            core.update_site_standing(true);
            assert_eq!(core.data.writes.are_waiting(), is_awaited);
        }
    }
}

#[test]
fn the_lock_of_a_site_is_released_when_the_site_loses_its_quorum_or_gets_other_members() {
    for (has_quorum, change, is_kept) in [
        (true, Some(Change::CompleteSite { name: leeds() }), true),
        (true, Some(Change::ChangeSite { site: site("leeds", &[1, 6], &["n1"]) }), false),
        (false, None, false),
    ] {
        let mut core = seated_in_site(Adding);
        core.leases.standing = Standing::Seated;
        let demand = Demand { since: LogicalTime(1), has_begun: false, is_at_site: true };
        core.leases.update_locks(&mut core.cx, &BTreeMap::from([(LockName::Site(leeds()), demand)]));
        core.update_site_standing(has_quorum);
        if let Some(change) = change {
            core.adopt(changed(&core.cx.roster, change));
        }
        assert_eq!(core.leases.holder.claims().next().is_some(), is_kept);
    }
}

/// Returns a member that is seated in its site, with an unconfirmed write to a node.
fn writing_to(name: &str) -> Core {
    let mut core = seated_in_site(Adding);
    core.write_unchecked(vec![Put::new(Entity::Node(node(name)), "custom.a", Some("1".to_owned()))]);
    core
}

#[test]
fn a_site_without_quorum_aborts_only_the_writes_to_its_own_nodes() {
    for (name, aborted) in [("n1", 1), ("n2", 0)] {
        let mut core = writing_to(name);
        core.update_site_standing(false);
        assert_eq!(core.data.take_ended(&core.cx, &core.leases).len(), aborted);
    }
}

#[test]
fn a_write_outlasts_a_new_phase_of_a_site_but_not_new_nodes() {
    let extension = Change::ChangeSite { site: site("leeds", &[1, 4, 5], &["n1", "n2"]) };
    for (change, ended) in [(Change::CompleteSite { name: leeds() }, 0), (extension, 1)] {
        let mut core = writing_to("n2");
        core.adopt(changed(&core.cx.roster, change));
        core.pass(LEASE / 2);
        assert_eq!(core.data.take_ended(&core.cx, &core.leases).len(), ended);
    }
}

#[test]
fn the_tenure_in_a_site_begins_again_only_with_other_voters() {
    for (removed, is_kept) in [(6, true), (3, false)] {
        let mut core = seated_in_site(Active);
        core.adopt(changed(&core.cx.roster, Change::Remove { id: id(removed) }));
        assert_eq!(core.leases.site.tenure.since().is_some(), is_kept);
    }
}
