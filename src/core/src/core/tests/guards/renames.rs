//! The voters know a renamed node only by its ID (R19). Each test has the node `web`, whose ID is n1.

use collective_db::internal_keys::NAME;
use collective_nodes::schema::CANDIDATES;
use collective_protocols::lease::RefusalReason;

use super::claims::{RENEWAL, acquire, has_ceased, hear_claims, store, update_claim};
use super::fencing::{grant_only_the_lease, with_renamable_nodes};
use super::*;

/// Returns the only candidate of `web`, before the first election.
fn candidate(roster: Roster) -> Core {
    let mut core = with_renamable_nodes(roster);
    core.granted_by(&[1, 2, 4]);
    if core.cx.site().is_some() {
        core.leases.site.standing = Standing::Seated;
    }
    store(&mut core, "n1", NAME, "web");
    store(&mut core, "web", CANDIDATES, "m1");
    core
}

fn manager(roster: Roster) -> Core {
    let mut core = candidate(roster);
    acquire(&mut core);
    assert!(core.ownership.is_acting(&node("web")));
    core
}

fn acts(core: &mut Core) -> bool {
    update_claim(core);
    core.ownership.acts(&core.cx, &core.leases, &node("web"), core.cx.now.boot)
}

#[test]
fn a_renamed_node_is_claimed_after_its_holder_and_above_its_term() {
    let mut core = candidate(voters(3));
    hear_claims(&mut core, 2, &[("n1", 7)]);
    assert_eq!(update_claim(&mut core), None);
    hear_claims(&mut core, 2, &[]);
    core.pass(LEASE / 24);
    assert_eq!(update_claim(&mut core), Some(8));
}

#[test]
fn a_refused_or_unanswered_claim_on_a_renamed_node_is_withdrawn() {
    for (reason, next_term) in
        [(RefusalReason::Settling { for_ms: 1 }, None), (RefusalReason::StaleTerm { at_least: 9 }, Some(10))]
    {
        let mut core = candidate(voters(3));
        assert_eq!(update_claim(&mut core), Some(1));
        core.ownership.on_claim_refused(&mut core.cx, &mut core.leases, &mut core.services, &node("web"), &reason);
        assert_eq!(update_claim(&mut core), next_term);
    }

    let mut core = candidate(voters(3));
    update_claim(&mut core);
    core.assert_lasts(LEASE / 2, |core| update_claim(core).is_some());
}

#[test]
fn a_claim_that_is_not_in_use_yet_ends_with_the_name_of_its_node() {
    let mut core = candidate(voters(3));
    assert_eq!(update_claim(&mut core), Some(1));
    store(&mut core, "web", NAME, "www");
    core.ownership.follow_renames(&mut core.cx, &mut core.leases, &mut core.data, &mut core.services);
    assert!(!core.ownership.is_about_to_act(&node("web")) && !core.leases.holder.is_claimed(&node("n1")));
}

#[test]
fn a_renamed_node_is_kept_while_a_majority_confirms_its_claim_although_one_voter_does_not() {
    let mut core = manager(voters(3));
    for _ in 0..3 {
        core.pass(RENEWAL);
        core.granted_by(&[1, 2]);
        core.answer_lease_requests(&[3], &Verdict::Granted { applied: None, refused: Vec::new() });
        assert!(acts(&mut core));
    }

    core.pass(LEASE);
    grant_only_the_lease(&mut core);
    update_claim(&mut core);
    core.assert_lasts(RENEWAL, |core| update_claim(core).is_some());
}

#[test]
fn the_own_vote_of_two_keeps_the_claim_on_a_renamed_node() {
    let mut core = manager(voters(2));
    core.pass(LEASE);
    grant_only_the_lease(&mut core);
    let request = claims::lease_request(&mut core, 1, &[("n1", 1)]);
    let Core { cx, leases, .. } = &mut core;
    leases.voter.on_request(&cx.roster, cx.stamp, id(1), &request, &|_| Default::default(), cx.now.boot);
    assert!(acts(&mut core));
    core.assert_lasts(USABLE, acts);
}

#[test]
fn a_renamed_node_stays_with_the_seat_in_the_site_that_owns_its_id() {
    for is_site_lost in [false, true] {
        let mut core = manager(with_site(&[1, 4], Active));
        if is_site_lost {
            core.leases.site.standing = Standing::Isolated;
        } else {
            core.leases.standing = Standing::Isolated;
        }
        core.ownership.give_up_unseated(&mut core.cx, &mut core.leases, &mut core.services);
        assert_eq!(has_ceased(&mut core, "web"), is_site_lost);
        assert_eq!(update_claim(&mut core).is_none(), is_site_lost);
    }
}
