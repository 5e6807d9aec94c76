//! Which voters count as reliable, starting, failed or unreached, and which of them leads.

use collective_types::roster::testing::name;

use super::*;

fn stopped() -> Facts {
    Facts { leaving: true, ..facts() }
}

fn full_disk() -> Facts {
    Facts { stores_nothing: true, ..facts() }
}

fn old_disk() -> Facts {
    Facts { has_old_disk: true, ..facts() }
}

#[test]
fn the_grant_of_a_stopped_or_full_voter_counts_for_quorum_but_not_for_the_failure_tolerance() {
    for (facts, tolerance) in [(facts(), 1), (stopped(), 0), (full_disk(), 0)] {
        let mut core = with_reliable_voters();
        gossip(&mut core, 2, facts);
        let votes = core.leases.votes(&core.cx, &core.peers);
        assert_eq!((votes.quorate, votes.votes, votes.failure_tolerance), (true, 3, tolerance));
    }
}

#[test]
fn quorum_is_reported_only_with_valid_grants_and_never_by_a_removed_member() {
    with_reliable_voters().assert_lasts(USABLE, |core| core.leases.votes(&core.cx, &core.peers).quorate);
    let mut core = with_reliable_voters();
    core.on_removed("deleted".to_owned());
    let votes = core.leases.votes(&core.cx, &core.peers);
    assert_eq!((votes.quorate, votes.votes), (false, 0));
}

#[test]
fn a_voter_has_failed_if_it_is_stopped_or_its_disk_is_old_or_full() {
    for (facts, has_failed) in [(facts(), false), (stopped(), true), (old_disk(), true), (full_disk(), true)] {
        let mut core = linked(voters(3));
        gossip(&mut core, 2, facts);
        assert_eq!(core.leases.reach(&core.cx, &core.peers).failed.contains(&id(2)), has_failed);
    }
}

#[test]
fn an_unreached_voter_can_make_up_for_a_lost_one_unless_its_disk_is_full() {
    for (facts, has_failed) in [(facts(), false), (full_disk(), true)] {
        let mut core = linked(voters(3));
        gossip(&mut core, 2, facts);
        core.peers.unreached.insert(id(2));
        let failed = core.leases.carrying_reach(&core.cx, &core.peers).failed;
        assert_eq!(failed.contains(&id(2)), has_failed);
        assert!(failed.contains(&id(3)), "it is reached, but grants nothing");
    }
}

#[test]
fn a_linked_voter_is_unreached_after_two_leases_without_an_answer_unless_it_has_lost_its_vote() {
    let mut core = with_reliable_voters();
    core.assert_lasts(LEASE * 2, |core| core.leases.find_unreached(&core.cx, &core.peers).is_empty());
    for role in [Role::Nonvoting, Role::Voter] {
        core.adopt(changed(&core.cx.roster, Change::SetRole { id: id(3), role }));
    }
    assert_eq!(core.leases.find_unreached(&core.cx, &core.peers), [id(2)].into());
}

#[test]
fn a_new_voter_is_starting_only_if_it_will_grant_leases() {
    for (facts, is_starting) in [(facts(), true), (stopped(), false), (old_disk(), false)] {
        let mut core = linked(voters(3));
        gossip(&mut core, 2, facts);
        assert_eq!(core.leases.is_voter_starting(&core.cx, &core.peers, id(2)), is_starting);
    }
}

#[test]
fn a_missing_quorum_is_attributed_to_the_start_only_briefly_and_with_all_voters_live() {
    let mut core = Lone::start_in(voters(3)).core;
    for member in [2, 3] {
        assert!(!core.leases.is_starting(&core.cx, &core.peers));
        core.link(&[member]);
    }
    core.assert_lasts(QUIET + LEASE, |core| core.leases.is_starting(&core.cx, &core.peers));
}

#[test]
fn the_leader_is_the_first_live_voter_with_a_preference_for_a_current_disk_and_then_for_free_space() {
    for (second, third, leader) in [
        (facts(), facts(), 2),
        (stopped(), old_disk(), 3),
        (full_disk(), facts(), 3),
        (old_disk(), full_disk(), 3),
        (old_disk(), old_disk(), 2),
    ] {
        let mut core = linked(changed(&voters(3), Change::SetRole { id: id(1), role: Role::Nonvoting }));
        gossip(&mut core, 2, second);
        gossip(&mut core, 3, third);
        assert_eq!(core.leases.lowest_live_voter(&core.cx, &core.peers), Some(&name(leader)));
    }
}

#[test]
fn a_member_is_not_dead_while_it_has_a_lease() {
    let mut core = linked(voters(3));
    core.on_message(id(2), Message::LeaseRequest(request_of(2, &core)));
    gossip(&mut core, 2, stopped());
    core.assert_lasts(LEASE, |core| core.leases.dead_for(&core.cx, &core.peers, id(2)).is_none());
    assert_eq!(core.leases.dead_for(&core.cx, &core.peers, id(2)), Some(LEASE));
}

#[test]
fn only_a_learner_becomes_ready_for_a_vote() {
    for role in [Role::Voter, Role::Nonvoting] {
        let mut core = linked(changed(&voters(3), add(member(4, role), 4)));
        for seq in 1..=3 {
            core.pass(QUIET / 2);
            core.on_message(id(4), Message::LeaseRequest(LeaseRequest { seq, ..request_of(4, &core) }));
        }
        assert_eq!(core.leases.is_ready(&core.cx, id(4)), role == Role::Voter);
    }
}

#[test]
fn a_stopped_voter_is_unreached_only_if_it_was_so_before() {
    let mut core = unlinked(voters(3));
    assert!(core.leases.reach(&core.cx, &core.peers).unreached.is_empty());
    core.peers.unreached.insert(id(2));
    for member in [2, 3] {
        gossip(&mut core, member, stopped());
    }
    core.pass(LEASE);
    assert_eq!(core.leases.find_unreached(&core.cx, &core.peers), [id(2)].into());
}

#[test]
fn a_silent_site_is_unreachable_only_if_lease_messages_are_expected_or_it_has_stopped() {
    for (member, facts, is_reachable) in [(4, facts(), true), (2, facts(), false), (4, stopped(), false)] {
        let demotion = Change::SetRole { id: id(1), role: Role::Nonvoting };
        let mut core = linked(changed(&with_site(&[member], Active), demotion));
        gossip(&mut core, member, facts);
        core.pass(LEASE);
        assert_eq!(core.view().unreachable_sites().is_empty(), is_reachable, "m{member}");
    }
}

#[test]
fn an_old_disk_is_blamed_for_an_unreachable_site_only_if_enough_members_are_linked() {
    let mut core = unlinked(with_site(&[4, 5, 6], Active));
    gossip(&mut core, 5, old_disk());
    for (member, restored) in [(4, None), (5, Some(name(5)))] {
        core.link(&[member]);
        let site = &core.view().unreachable_sites()[&leeds()];
        assert_eq!((&site.restored, site.silent_for), (&restored, None));
    }
}
