//! When a site has quorum, works alone, and may be ended (R20).

mod changes;

use collective_planner::planning::{Plan, Resolved, Subject};

use super::*;
use crate::context::Scope;
use crate::core::commands::dispatch::{Execute, Execution};
use crate::data::refill::Shortfall;

/// Returns a member that is seated in its site with m4 and m5, but not in the collective.
fn seated_in_site(phase: SitePhase) -> Core {
    let mut core = linked(with_site(&[1, 4, 5], phase));
    core.update_site_standing(true);
    assert_eq!(core.leases.site.standing, Standing::Rejoining);
    assert!(!core.cx.is_autonomous);
    let answer = core.barrier_answer(4);
    core.on_message(id(4), answer);
    core.update_site_standing(true);
    assert_eq!(core.leases.site.standing, Standing::Seated);
    core
}

fn refuses(core: &Core, name: &str) -> bool {
    core.leases.refuse_node(&core.cx, &core.peers, &node(name), &node(name)).is_some()
}

#[test]
fn the_quorum_of_a_site_ends_with_its_grants_and_is_not_that_of_the_collective() {
    let mut core = unlinked(with_site(&[1, 4, 5], Active));
    core.granted_by(&[1, 4]);
    assert!(!core.leases.is_quorate(&core.cx, core.cx.now.boot));
    core.assert_lasts(USABLE, |core| core.leases.has_site_quorum(&core.cx, core.cx.now.boot));
}

#[test]
fn only_an_active_site_without_the_collective_works_alone() {
    for phase in [Adding, Active, Ending] {
        let mut core = seated_in_site(phase);
        assert_eq!(core.cx.is_autonomous, phase == Active);
        core.leases.standing = Standing::Seated;
        core.update_site_standing(true);
        assert!(!core.cx.is_autonomous);
    }
}

#[test]
fn a_site_stops_working_alone_as_soon_as_it_begins_to_end() {
    let mut core = seated_in_site(Active);
    core.adopt(with_site(&[1, 4, 5], Ending));
    assert!(!core.cx.is_autonomous);
    assert_eq!(core.leases.site.tenure.since(), None);
}

#[test]
fn a_site_without_quorum_gives_up_its_claims_unless_the_roster_has_just_changed() {
    for is_changing in [true, false] {
        let mut core = seated_in_site(Active);
        core.leases.holder.claim(node("n1"), 1, core.cx.now.boot);
        core.leases.changing_over = is_changing.then_some(core.cx.now.boot + LEASE);
        core.update_site_standing(false);
        assert_eq!(core.leases.has_any_seat(), is_changing);
        assert_eq!(core.leases.holder.is_claimed(&node("n1")), is_changing);
    }
}

#[test]
fn a_member_is_seated_only_for_the_nodes_of_its_own_quorums() {
    let inside = seated_in_site(Active);
    let mut outside = unlinked(with_site(&[4], Active));
    outside.leases.standing = Standing::Seated;
    for (core, own, foreign) in [(inside, "n1", "n2"), (outside, "n2", "n1")] {
        assert_eq!(core.leases.standing_for(&core.cx, &node(own)), Standing::Seated);
        assert_eq!(core.leases.standing_for(&core.cx, &node(foreign)), Standing::Isolated);
        assert!(!refuses(&core, own) && refuses(&core, foreign));
    }
}

#[test]
fn a_site_alone_needs_the_collective_for_all_but_its_own_nodes() {
    let core = seated_in_site(Active);
    let [own, other] = ["n1", "n2"].map(node);
    for (second, is_local) in [(Some(&own), true), (Some(&other), false), (None, false)] {
        let scope = core.cx.scope_of([Some(&own), second].into_iter());
        assert_eq!(scope, Scope { is_local, ..Scope::with_site(&leeds()) });
        assert_eq!(core.cx.suffice(&scope, |member| member == id(1) || member == id(4)), is_local);
        assert!(!core.cx.suffice(&scope, |member| member <= id(3)));
    }
}

#[test]
fn a_site_is_reachable_while_a_quorum_of_it_is_linked() {
    let mut core = unlinked(with_site(&[4, 5, 6], Active));
    for member in [4, 5] {
        assert!(refuses(&core, "n1"));
        core.link(&[member]);
    }
    assert!(!refuses(&core, "n1"));
    core.assert_lasts(LEASE, |core| !refuses(core, "n1"));
}

#[test]
fn the_lock_is_claimed_at_a_site_only_with_a_seat_and_more_than_half_of_its_votes() {
    let mut core = unlinked(with_site(&[1, 4], Active));
    core.leases.site.standing = Standing::Seated;
    assert!(!core.leases.can_lock_at_site(&core.cx, &core.peers));
    core.link(&[4]);
    for standing in [Standing::Rejoining, Standing::Seated] {
        core.leases.site.standing = standing;
        assert_eq!(core.leases.can_lock_at_site(&core.cx, &core.peers), standing == Standing::Seated);
    }
    core.leases.on_old_disk(&mut core.cx);
    assert!(!core.leases.can_lock_at_site(&core.cx, &core.peers));
}

#[test]
fn new_claims_wait_after_a_site_was_abandoned_but_not_after_it_has_handed_its_nodes_back() {
    for (change, must_wait) in
        [(Change::AbandonSite { name: leeds() }, true), (Change::CompleteSite { name: leeds() }, false)]
    {
        let mut core = linked(with_site(&[4], Ending));
        core.adopt(changed(&core.cx.roster, change));
        assert_eq!(core.leases.voter.complete_from() == core.cx.now.boot + QUIET, must_wait);
    }
}

#[test]
fn a_site_is_declared_gone_only_from_outside_and_only_if_nobody_reaches_it() {
    let mut indirect = linked(with_site(&[4], Active));
    indirect.cx.links.remove(&id(4));
    for (core, when_ended, when_gone) in [
        (linked(with_site(&[4], Active)), None, Some(ErrorCode::Usage)),
        (unlinked(with_site(&[4], Active)), Some(ErrorCode::NeedsForce), None),
        (unlinked(with_site(&[4], Adding)), None, None),
        (unlinked(with_site(&[1, 4, 5], Active)), Some(ErrorCode::NeedsForce), Some(ErrorCode::Usage)),
        (indirect, Some(ErrorCode::NeedsForce), Some(ErrorCode::NoQuorum)),
    ] {
        for (is_gone, expected) in [(false, when_ended), (true, when_gone)] {
            let planner = core.view().planner(RequestId(1), LogicalTime(1), [0; 40], None);
            // A real run would first migrate these empty documents.
            let request = call::EndSite { site: leeds(), is_gone, dry_run: true };
            let refusal = match planner.run(Subject::Request(request.into())) {
                Plan::Reply(Response::Error(refused)) => Some(refused.error),
                _ => None,
            };
            assert_eq!(refusal.map(|refusal| refusal.code), expected, "{:?}", core.cx.roster.sites());
        }
    }
}

#[test]
fn a_site_continues_without_a_member_only_with_a_quorum_and_a_manager() {
    let pair = with_site(&[2, 4], Active);
    assert!(unlinked(pair.clone()).view().site_without(id(4)).is_none());
    let core = linked(changed(&pair, Change::SetRole { id: id(2), role: Role::Witness }));
    for (member, is_dispensable) in [(2, true), (4, false)] {
        assert_eq!(core.view().site_without(id(member)).is_some(), is_dispensable);
        assert_eq!(core.view().refuse_last_site_manager(id(member)).is_ok(), is_dispensable);
    }
}

#[test]
fn the_changes_of_a_partition_count_as_waiting_until_their_merge_is_confirmed() {
    let mut core = seated_in_site(Active);
    core.write_unchecked(vec![Put::new(Entity::Node(node("n1")), "custom.a", Some("1".to_owned()))]);
    core.complete_saves();
    core.data.on_autonomous(&mut core.cx);
    for (is_confirmed, waiting) in [(false, 1), (true, 0)] {
        core.data.on_merged(&mut core.cx, is_confirmed);
        assert_eq!(core.data.waiting_changes(&core.cx), waiting);
    }
}

#[test]
fn a_member_of_a_site_recovers_lost_data_from_both_quorums() {
    let mut core = unlinked(with_site(&[1, 4], Active));
    core.data.on_old_disk(&core.cx);
    assert_eq!(core.data.refill_shortfall(&core.cx), Some(Shortfall { voters: 2, site_members: 1 }));
}

#[test]
fn the_only_member_of_a_site_cannot_recover_changes_that_the_collective_has_not_confirmed() {
    for (site_changes, site_members) in [(None, 0), (Some(0), 1)] {
        let initial = initial_state(with_site(&[1], Active), Documents::new(), 1);
        let core = Lone::start_from(InitialState { is_refilling: true, site_changes, ..initial }, Duration::ZERO).core;
        assert_eq!(core.data.refill_shortfall(&core.cx).map(|lacking| lacking.site_members), Some(site_members));
    }
}

#[test]
fn a_member_is_seated_in_a_new_site_only_if_it_is_seated_in_the_collective() {
    for (member, standing, expected) in [
        (1, Standing::Seated, Standing::Seated),
        (1, Standing::Rejoining, Standing::Isolated),
        (4, Standing::Seated, Standing::Isolated),
    ] {
        let mut core = unlinked(six_members());
        core.leases.standing = standing;
        core.adopt(with_site(&[member], Adding));
        assert_eq!(core.leases.site.standing, expected);
    }
}

#[test]
fn a_seat_in_a_site_outlasts_changes_of_other_sites_but_not_of_its_own_members() {
    let mut core = seated_in_site(Active);
    core.adopt(changed(&core.cx.roster, Change::AddSite { site: site("york", &[6], &["n2"]) }));
    assert_eq!(core.leases.site.standing, Standing::Seated);
    assert!(core.cx.is_autonomous && core.leases.site.tenure.since().is_some());
    assert!(refuses(&core, "n2"));
    assert_eq!(core.leases.standing_for(&core.cx, &node("n2")), Standing::Isolated);

    let mut core = seated_in_site(Adding);
    core.adopt(changed(&core.cx.roster, Change::ChangeSite { site: site("leeds", &[1, 6], &["n1"]) }));
    core.update_site_standing(false);
    assert_eq!(core.leases.site.standing, Standing::Isolated);
    assert_eq!(core.leases.site.tenure.since(), None);
}

#[test]
fn a_member_that_loses_only_its_site_keeps_its_claims_in_the_collective() {
    let mut core = seated_in_site(Active);
    core.leases.standing = Standing::Seated;
    core.leases.holder.claim(node("n2"), 1, core.cx.now.boot);
    core.update_site_standing(false);
    assert!(core.leases.holder.is_claimed(&node("n2")));
    assert!(!refuses(&core, "n2"));
}

#[test]
fn a_site_whose_only_member_has_an_old_disk_has_no_quorum() {
    let mut core = linked(with_site(&[1], Active));
    assert!(core.view().unreachable_sites().is_empty());
    core.leases.on_old_disk(&mut core.cx);
    assert_eq!(core.view().unreachable_sites()[&leeds()].restored, core.cx.name);
}

#[test]
fn a_member_is_renamed_only_while_its_site_is_reachable_and_not_after_another_member() {
    let mut core = unlinked(with_site(&[4], Active));
    let rename = |core: &mut Core, to: &str| {
        let request = call::RenameMember { member: "m4".parse().expect("a name"), to: to.parse().expect("a name") };
        let command = Execution {
            id: RequestId(1),
            resolved: Resolved::Nothing,
            within: Duration::from_secs(1),
            entropy: Box::new([0; 40]),
        };
        let result = request.execute(core, command);
        result.err().map(|refusal| refusal.code)
    };
    assert_eq!(rename(&mut core, "head"), Some(ErrorCode::NoQuorum));
    core.link(&[4]);
    claims::hear_claims(&mut core, 4, &[]);
    for (to, expected) in [("m2", Some(ErrorCode::Exists)), ("M2", Some(ErrorCode::Exists)), ("M4", None)] {
        assert_eq!(rename(&mut core, to), expected, "{to}");
    }
    core.follow_renamings();
    assert_eq!(core.membership.renamings.len(), 1, "references change only with the roster");
}

#[test]
fn a_member_that_keeps_only_its_site_aborts_only_the_writes_to_other_nodes() {
    for (name, aborted) in [("n1", 0), ("n2", 1)] {
        let mut core = seated_in_site(Active);
        core.write_unchecked(vec![Put::new(Entity::Node(node(name)), "custom.a", Some("1".to_owned()))]);
        core.leases.standing = Standing::Seated;
        core.granted_by(&[1, 4]);
        core.update_standing();
        assert_eq!(core.data.take_ended(&core.cx, &core.leases).len(), aborted, "{name}");
    }
}

#[test]
fn a_join_discards_the_waiting_changes_of_a_site_and_in_another_collective_everything_else() {
    let mut core = seated_in_site(Active);
    claims::store(&mut core, "n1", collective_nodes::attributes::PRESENT, "1");
    core.data.on_autonomous(&mut core.cx);
    let (own, other) = (core.cx.roster.cluster, ClusterId([99; 16]));
    let waiting = "! discarded 1 change of this member's site that the collective does not have";
    let rest = [
        "! discarded what was stored on this server: 1 node",
        "! gave up the former collective with m2, m3, m4, m5, m6",
    ];

    for (is_merged, unmerged) in [(false, &[waiting][..]), (true, &[])] {
        core.data.on_merged(&mut core.cx, is_merged);
        assert_eq!(core.view().losses_of_join(own).lines(), unmerged);
        assert_eq!(core.view().losses_of_join(other).lines(), [unmerged, &rest].concat());
    }
    assert!(unlinked(voters(1)).view().losses_of_join(other).lines().is_empty());
}
