//! When a member claims a node, under which term, and when it begins to act for it (R5, R10).

use collective_api::call;
use collective_nodes::attributes::PRESENT;
use collective_nodes::schema::CANDIDATES;
use collective_protocols::facts::Facts;
use collective_protocols::fitness::Fault;
use collective_protocols::lease::{ClaimSet, Holder, LeaseRequest, RefusalReason};
use collective_types::manager_record::{FencingToken, ManagerRecord};

use super::leases::{facts, gossip};
use super::*;
use crate::core::tests::conflicting_actions::with_managed_nodes;

pub(super) const RENEWAL: Duration = Timing::LAN.renewal();

/// Returns a seated member that is the only candidate of n1, before the first election.
pub(super) fn candidate(roster: Roster) -> Core {
    let mut core = linked(roster);
    core.granted_by(&[1, 2, 4]);
    core.leases.standing = Standing::Seated;
    if core.cx.site().is_some() {
        core.leases.site.standing = Standing::Seated;
    }
    core.cx.changed.all = true;
    store(&mut core, "n1", PRESENT, "1");
    store(&mut core, "n1", CANDIDATES, "m1");
    core
}

/// Returns a member that has just begun to manage n1, in term 1.
pub(super) fn manager(roster: Roster) -> Core {
    let mut core = candidate(roster);
    acquire(&mut core);
    assert!(core.ownership.is_acting(&node("n1")));
    core
}

pub(super) fn store(core: &mut Core, name: &str, attribute: &str, value: &str) {
    core.write_unchecked(vec![Put::new(Entity::Node(node(name)), attribute, Some(value.to_owned()))]);
    core.complete_saves();
}

pub(super) fn store_record(core: &mut Core, manager: &str, term: u64) {
    let token = FencingToken::new(core.cx.roster.version, term);
    store(core, "n1", ManagerRecord::ATTRIBUTE, &format!("{manager} auto {token}"));
}

/// Updates the claims, and returns the term of the one on n1.
pub(super) fn update_claim(core: &mut Core) -> Option<u64> {
    core.ownership.update(&mut core.cx, &core.peers, &mut core.leases, &mut core.data, &mut core.services);
    core.leases.holder.claims().find(|claim| claim.node.as_str() == "n1").map(|claim| claim.term)
}

/// Lets a majority store the manager records that are due, and returns them.
fn write_records(core: &mut Core) -> Vec<(NodeName, FencingToken)> {
    update_claim(core);
    core.complete_saves();
    core.stored_by(&[2, 4]);
    let ended = core.data.take_ended(&core.cx, &core.leases).into_iter();
    ended.flat_map(|(then, _)| if let OnConfirmed::Act(nodes) = then { nodes } else { Vec::new() }).collect()
}

/// Begins to manage all nodes for which m1 is elected.
pub(super) fn acquire(core: &mut Core) {
    core.ownership.assume_names_are_checked();
    record_claims(core);
}

/// Claims, confirms and records all nodes for which m1 is elected. The name check comes next.
pub(super) fn record_claims(core: &mut Core) {
    update_claim(core);
    core.granted_by(&[1, 2, 4]);
    let records = write_records(core);
    core.ownership.on_recorded(&mut core.cx, &mut core.leases, &mut core.data, &mut core.services, &records);
}

/// Returns the next request of a seated member that has these claims.
pub(super) fn lease_request(core: &mut Core, member: u8, claims: &[(&str, u64)]) -> LeaseRequest {
    let mut holder = Holder::new(id(member), SessionId([member; 8]));
    let request = holder.tick(&core.cx.roster, core.cx.stamp, true, core.cx.now.boot).remove(0).1;
    let seq = 100 + core.cx.next_number();
    let holds = claims.iter().map(|(name, term)| (node(name), *term)).collect();
    LeaseRequest { seq, claims: ClaimSet::Full { version: seq, complete: true, holds }, ..request }
}

/// Passes such a request to the voter of m1.
pub(super) fn hear_claims(core: &mut Core, member: u8, claims: &[(&str, u64)]) {
    let request = lease_request(core, member, claims);
    core.on_message(id(member), Message::LeaseRequest(request));
}

pub(super) fn hear_first_part_of_claims(core: &mut Core, member: u8) {
    let claims = ClaimSet::Full { version: 1, complete: false, holds: Vec::new() };
    let request = LeaseRequest { claims, ..lease_request(core, member, &[]) };
    core.on_message(id(member), Message::LeaseRequest(request));
}

/// Discards the effects so far, and returns whether they stop everything that runs for a node.
pub(super) fn has_ceased(core: &mut Core, name: &str) -> bool {
    core.cx.out.take().contains(&Effect::Cease { node: node(name) })
}

fn refuse(core: &mut Core, reason: RefusalReason) {
    core.ownership.on_claim_refused(&mut core.cx, &mut core.leases, &mut core.services, &node("n1"), &reason);
}

#[track_caller]
fn assert_claims_after(core: &mut Core, wait: Duration) {
    assert_eq!(update_claim(core), None);
    assert_eq!(core.ownership.next_due(&core.cx, &core.services), Some(core.cx.now.boot + wait));
    core.assert_lasts(wait, |core| update_claim(core).is_none());
}

#[test]
fn a_claim_is_above_the_terms_of_the_record_and_of_the_own_voter() {
    for (granted, recorded) in [(7, 3), (3, 7)] {
        let mut core = candidate(voters(3));
        hear_claims(&mut core, 1, &[("n1", granted)]);
        store_record(&mut core, "m2", recorded);
        assert_eq!(update_claim(&mut core), Some(8));
    }
}

#[test]
fn a_candidate_waits_an_eighth_of_a_lease_for_each_better_one() {
    let mut core = candidate(voters(3));
    store(&mut core, "n1", CANDIDATES, "m2,m3,m1");
    store(&mut core, "n1", "collective.managerpolicy", "ordered");
    assert_claims_after(&mut core, LEASE / 4);
}

#[test]
fn a_node_is_claimed_soon_after_its_holder_releases_it() {
    let mut core = candidate(voters(3));
    hear_claims(&mut core, 2, &[("n1", 1)]);
    assert_eq!(update_claim(&mut core), None);
    hear_claims(&mut core, 2, &[]);
    assert_eq!(core.ownership.next_due(&core.cx, &core.services), Some(core.cx.now.boot));
    assert_claims_after(&mut core, LEASE / 24);
}

#[test]
fn the_node_of_a_silent_holder_is_claimed_only_with_grants_from_after_its_expiry() {
    let mut core = candidate(voters(3));
    hear_claims(&mut core, 2, &[("n1", 1)]);
    core.pass(LEASE - NANOSECOND);
    core.granted_by(&[1, 3]);
    core.pass(NANOSECOND);
    assert_eq!(update_claim(&mut core), None);
    assert!(core.leases.holder.next_due(&core.cx.roster) <= core.cx.now.boot, "it asks the voters at once");
    core.granted_by(&[1, 3]);
    assert_claims_after(&mut core, LEASE / 24);
}

#[test]
fn after_quorum_returns_the_recorded_manager_has_one_lease_to_report_that_it_is_seated() {
    for (recorded, report, waits) in
        [("m2", None, true), ("m2", Some(false), true), ("m2", Some(true), false), ("m1", None, false)]
    {
        let mut core = candidate(voters(3));
        core.leases.regained_at = core.cx.now.boot;
        store_record(&mut core, recorded, 4);
        if let Some(seated) = report {
            let request = LeaseRequest { seated, ..lease_request(&mut core, 2, &[]) };
            core.on_message(id(2), Message::LeaseRequest(request));
        }
        if waits {
            assert_claims_after(&mut core, LEASE);
        }
        assert_eq!(update_claim(&mut core), Some(5), "{recorded} {report:?}");
    }
}

#[test]
fn a_node_is_not_claimed_until_all_claims_of_its_recorded_manager_have_arrived() {
    let mut core = candidate(voters(3));
    store_record(&mut core, "m2", 4);
    hear_first_part_of_claims(&mut core, 2);
    assert_eq!(update_claim(&mut core), None);
    hear_claims(&mut core, 2, &[]);
    assert_claims_after(&mut core, LEASE / 24);
}

#[test]
fn an_unanswered_claim_is_released_after_half_a_lease_and_repeated_after_a_random_time() {
    let mut core = candidate(voters(3));
    update_claim(&mut core);
    let mut waits = Vec::new();
    for _ in 0..10 {
        core.assert_lasts(LEASE / 2, |core| update_claim(core).is_some());
        let wait = core.ownership.next_due(&core.cx, &core.services).expect("a retry").since(core.cx.now.boot);
        assert!((LEASE / 20..LEASE / 4).contains(&wait) && !waits.contains(&wait), "{wait:?}");
        assert_claims_after(&mut core, wait);
        waits.push(wait);
    }
}

#[test]
fn a_refused_claim_is_repeated_when_the_voter_may_accept_it() {
    let mut core = candidate(voters(3));
    update_claim(&mut core);
    for (reason, wait) in [
        (RefusalReason::Held { by: id(2), for_ms: 1 }, LEASE / 20),
        (RefusalReason::Held { by: id(2), for_ms: 1_500 }, RENEWAL),
        (RefusalReason::Settling { for_ms: 1_500 }, Duration::from_millis(1_500)),
        (RefusalReason::Settling { for_ms: u32::MAX }, LEASE),
    ] {
        refuse(&mut core, reason);
        assert_claims_after(&mut core, wait);
    }
    refuse(&mut core, RefusalReason::Held { by: id(2), for_ms: 0 });
    assert_eq!(update_claim(&mut core), Some(1));
    refuse(&mut core, RefusalReason::StaleTerm { at_least: 9 });
    assert!(update_claim(&mut core) >= Some(9));
}

#[test]
fn a_manager_whose_claim_is_refused_stops_acting_and_claims_the_node_again() {
    let mut core = manager(voters(3));
    update_claim(&mut core);
    refuse(&mut core, RefusalReason::Held { by: id(2), for_ms: 1 });
    assert!(has_ceased(&mut core, "n1"));
    assert!(!core.leases.holder.is_claimed(&node("n1")));
    assert_eq!(core.ownership.acting_count(), 0);
    assert_eq!(update_claim(&mut core), Some(2));
}

#[test]
fn only_the_confirmation_and_the_record_of_the_current_term_count() {
    let mut core = candidate(voters(3));
    store_record(&mut core, "m1", 1);
    assert_eq!(update_claim(&mut core), Some(2));
    for (term, is_current) in [(1, false), (2, true)] {
        core.ownership.on_confirmed(node("n1"), term);
        assert_eq!(write_records(&mut core).len(), usize::from(is_current));
    }
    for (term, is_current) in [(1, false), (2, true)] {
        let records = [(node("n1"), FencingToken::new(core.cx.roster.version, term))];
        core.ownership.on_not_recorded(&records);
        assert_eq!(write_records(&mut core).len(), usize::from(is_current), "a failed write is repeated");
        core.ownership.on_recorded(&mut core.cx, &mut core.leases, &mut core.data, &mut core.services, &records);
        assert_eq!(core.ownership.acting_count(), usize::from(is_current));
    }
}

#[test]
fn a_record_waits_for_other_claims_for_at_most_half_a_lease() {
    let mut core = candidate(voters(3));
    store(&mut core, "n2", PRESENT, "1");
    store(&mut core, "n2", CANDIDATES, "m1");
    update_claim(&mut core);
    core.granted_by(&[1]);
    core.pass(USABLE);
    let stale = RefusalReason::StaleTerm { at_least: 2 };
    core.ownership.on_confirmed(node("n1"), 1);
    let is_waiting = |core: &mut Core| {
        core.ownership.on_claim_refused(&mut core.cx, &mut core.leases, &mut core.services, &node("n2"), &stale);
        update_claim(core);
        core.cx.out.saves.is_empty()
    };
    assert!(is_waiting(&mut core));
    core.assert_lasts(LEASE / 2, is_waiting);
}

#[test]
fn a_manager_claims_above_a_competing_record_once_its_action_has_ended() {
    for (recorded, term, competes) in
        [("m1", 1, false), ("former", 1, false), ("m2", 1, true), ("nobody", 1, true), ("m1", 5, true)]
    {
        let mut core = manager(voters(3));
        core.ownership.keep_busy([node("n1")].into());
        store_record(&mut core, recorded, term);
        assert_eq!(update_claim(&mut core), Some(1));
        assert_eq!(core.ownership.awaits_token(&core.cx, &core.data, &node("n1")), competes, "{recorded} {term}");
        core.ownership.keep_busy([].into());
        assert!(core.ownership.is_behind());
        assert_eq!(update_claim(&mut core), Some(term + u64::from(competes)));
        assert_eq!(has_ceased(&mut core, "n1"), competes);
    }
}

#[test]
fn a_running_action_delays_the_release_of_its_node_unless_the_node_is_removed() {
    for (attribute, value, is_delayed) in [(CANDIDATES, Some("m2".to_owned()), true), (PRESENT, None, false)] {
        let mut core = manager(voters(3));
        core.ownership.keep_busy([node("n1")].into());
        core.write_unchecked(vec![Put::new(Entity::Node(node("n1")), attribute, value)]);
        core.complete_saves();
        assert_eq!(update_claim(&mut core).is_some(), is_delayed);
        core.ownership.keep_busy([].into());
        assert_eq!(update_claim(&mut core), None);
    }
}

#[test]
fn an_idle_manager_claims_above_a_competing_record_at_once() {
    for (recorded, term) in [("m2", 1), ("m1", 5)] {
        let mut core = manager(voters(3));
        update_claim(&mut core);
        store_record(&mut core, recorded, term);
        assert_eq!(core.ownership.next_due(&core.cx, &core.services), Some(core.cx.now.boot));
        assert_eq!(update_claim(&mut core), Some(term + 1));
    }
}

#[test]
fn a_member_keeps_and_claims_only_the_nodes_for_which_it_is_seated() {
    let mut core = manager(with_site(&[1, 4], Active));
    for (standing, term) in [(Standing::Seated, Some(1)), (Standing::Rejoining, None), (Standing::Seated, Some(2))] {
        core.leases.site.standing = standing;
        core.ownership.give_up_unseated(&mut core.cx, &mut core.leases, &mut core.services);
        assert_eq!(has_ceased(&mut core, "n1"), term.is_none());
        assert_eq!(update_claim(&mut core), term);
    }
}

#[test]
fn after_a_loss_of_quorum_a_member_claims_its_own_nodes_first_and_later_if_quorum_is_flapping() {
    let mut core = manager(voters(3));
    store(&mut core, "n2", PRESENT, "1");
    store(&mut core, "n2", CANDIDATES, "m1");
    update_claim(&mut core);
    for is_flapping in [false, true] {
        core.ownership.stop_all(&mut core.cx, &mut core.services);
        core.leases.holder.release_all(core.cx.now.boot);
        assert!(has_ceased(&mut core, "n1") && core.ownership.is_behind());
        if is_flapping {
            store(&mut core, "n1", "collective.managerpolicy", "ordered");
            update_claim(&mut core);
            assert!(!core.ownership.is_behind());
            assert_claims_after(&mut core, LEASE / 2);
        }
        acquire(&mut core);
        core.assert_lasts(LEASE / 2, |core| {
            update_claim(core);
            !core.leases.holder.is_claimed(&node("n2"))
        });
    }
}

#[test]
fn a_member_claims_no_node_while_it_cannot_store_the_manager_record() {
    let mut core = candidate(voters(3));
    core.cx.fitness.set(Fault::DiskFull, Some(String::new()));
    assert_eq!(update_claim(&mut core), None);
    core.cx.fitness.set(Fault::DiskFull, None);
    assert_claims_after(&mut core, LEASE / 4);
}

#[test]
fn a_renamed_node_is_released_under_its_id() {
    let mut lone = with_managed_nodes();
    assert!(lone.does(Request::RenameNode(call::RenameNode { node: node("n1"), to: node("web") })));
    let core = &mut lone.core;
    assert!(core.leases.holder.claims().any(|claim| claim.node.as_str() == "n1"));
    core.ownership.give_up(&mut core.cx, &mut core.leases, &mut core.services, &node("web"));
    assert!(core.leases.holder.claims().all(|claim| claim.node.as_str() != "n1"));
}

#[test]
fn a_confirmed_claim_is_released_if_its_record_cannot_be_written() {
    let mut core = candidate(voters(3));
    assert_eq!(update_claim(&mut core), Some(1));
    core.granted_by(&[1, 2]);
    core.cx.fitness.set(Fault::DiskFull, Some(String::new()));
    assert_eq!(update_claim(&mut core), None);
}

#[test]
fn a_recorded_manager_that_was_stopped_is_not_awaited() {
    for leaving in [false, true] {
        let mut core = candidate(voters(3));
        core.leases.regained_at = core.cx.now.boot;
        store_record(&mut core, "m2", 4);
        // Gossip cannot tell whether its claims are still on the way.
        gossip(&mut core, 2, Facts { leaving, standing: Standing::Seated, ..facts() });
        assert_eq!(update_claim(&mut core).is_some(), leaving);
    }
}

/// Queues many reviews ahead of that of n1.
fn add_backlog(core: &mut Core) {
    core.cx.changed.nodes.extend((0..3_000).map(|number| node(&format!("a{number}"))));
}

#[test]
fn an_awaited_node_passes_a_backlog_but_still_waits_for_better_candidates() {
    for is_awaited in [false, true] {
        let mut core = candidate(voters(3));
        store(&mut core, "n1", CANDIDATES, "m2,m1");
        store(&mut core, "n1", "collective.managerpolicy", "ordered");
        update_claim(&mut core);
        add_backlog(&mut core);
        for (wait, is_due) in [(LEASE / 8 - NANOSECOND, false), (NANOSECOND, true)] {
            core.pass(wait);
            core.cx.changed.nodes.insert(node("n1"));
            core.ownership.claim_first(Vec::from_iter(is_awaited.then(|| node("n1"))));
            assert_eq!(update_claim(&mut core).is_some(), is_awaited && is_due);
        }
        core.granted_by(&[1, 2]);
        core.ownership.claim_first(vec![node("n2")]);
        assert_eq!(write_records(&mut core), []);
        core.ownership.claim_first(vec![node("n1")]);
        assert_eq!(write_records(&mut core).len(), usize::from(is_awaited));
    }
}

#[test]
fn an_awaited_node_is_elected_again_before_it_is_claimed() {
    let mut core = candidate(voters(3));
    update_claim(&mut core);
    refuse(&mut core, RefusalReason::Settling { for_ms: 1 });
    core.pass(LEASE / 2);
    store(&mut core, "n1", CANDIDATES, "m2");
    add_backlog(&mut core);
    core.ownership.claim_first(vec![node("n1")]);
    assert_eq!(update_claim(&mut core), None);
}

#[test]
fn the_election_is_repeated_when_another_member_releases_or_records_the_node() {
    let mut core = candidate(voters(3));
    store(&mut core, "n1", CANDIDATES, "m1,m2");
    store(&mut core, "n1", "collective.managerpolicy", "ordered");
    hear_claims(&mut core, 2, &[("n1", 1)]);
    assert_eq!(update_claim(&mut core), None);
    hear_claims(&mut core, 2, &[]);
    assert_eq!(update_claim(&mut core), Some(2));
    store_record(&mut core, "m2", 3);
    assert_eq!(update_claim(&mut core), None);
}

#[test]
fn the_answers_of_voters_follow_a_node_that_is_renamed_and_renamed_back() {
    let mut lone = with_managed_nodes();
    assert!(lone.does(Request::RenameNode(call::RenameNode { node: node("n1"), to: node("web") })));
    assert_eq!(lone.core.ownership.claimed_as(&node("n1")), node("web"));
    assert!(lone.does(Request::RenameNode(call::RenameNode { node: node("web"), to: node("n1") })));
    assert_eq!(lone.core.ownership.claimed_as(&node("n1")), node("n1"));
}
