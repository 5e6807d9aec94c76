//! For how long a manager may act for a node, and what it may start in that time (R5, R19).

use collective_db::internal_keys::NAME;
use collective_nodes::attributes::PRESENT;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_planner::placement::assignment_records::{ASSIGNMENT, ASSIGNMENT_MET};
use collective_types::manager_record::{FencingToken, ManagerRecord};

use super::actions::{order, task};
use super::claims::{
    RENEWAL, acquire, candidate, has_ceased, hear_claims, manager, record_claims, store, store_record, update_claim,
};
use super::*;
use crate::calls::encoding::{ActionRequest, Task};
use crate::event::EVERY_HOOK;
use crate::operations::actions::ActionInputs;

fn acts(core: &mut Core) -> bool {
    core.ownership.acts(&core.cx, &core.leases, &node("n1"), core.cx.now.boot)
}

/// Lets m1 and m2 renew the lease without confirming any claim.
pub(super) fn grant_only_the_lease(core: &mut Core) {
    core.answer_lease_requests(&[1, 2], &Verdict::Granted { applied: None, refused: Vec::new() });
}

/// Discards the effects so far, and returns the deadlines among them.
fn deadlines(core: &mut Core) -> Vec<Instant> {
    let deadlines = core.cx.out.take().into_iter().filter_map(|effect| match effect {
        Effect::Run { until, .. } | Effect::Serve { until, .. } | Effect::Extend { until, .. } => Some(until),
        _ => None,
    });
    deadlines.collect()
}

fn call_from_m2(core: &mut Core, order: ActionRequest) {
    let Core { cx, peers, leases, data, ownership, services, actions, .. } = core;
    cx.out.take();
    let number = cx.next_number();
    actions.on_run_call(cx, id(2), number, order);
    actions.hand_over(cx, leases, data, ownership);
    actions.update(cx, ActionInputs { peers, leases, data, ownership, services });
}

/// Returns the error with which a call is answered at once.
fn refusal_of(core: &mut Core, what: Task) -> Option<ErrorCode> {
    call_from_m2(core, task(what));
    let Message::RemoteResponse(response) = core.take_messages(2).pop()? else { return None };
    let mut results: Vec<ActionResult> = serde_json::from_str(&response.results?).expect("results");
    results.pop()?.error.map(|error| error.code)
}

fn hand_over_to(member: &str) -> Task {
    Task::HandOver { to: member.parse().expect("a name"), when_idle: false }
}

#[test]
fn a_manager_acts_until_its_grants_expire_or_it_is_removed() {
    let mut core = manager(voters(3));
    core.assert_lasts(USABLE, acts);
    core.granted_by(&[1, 2]);
    assert!(acts(&mut core));
    core.cx.removed = Some(String::new());
    assert!(!acts(&mut core));
    assert_eq!(refusal_of(&mut core, Task::ListActions), Some(ErrorCode::TryAgain));
}

#[test]
fn a_manager_returns_every_task_to_its_caller_once_its_claim_has_expired() {
    for what in [Task::ListActions, Task::Outcome { attempt: 1 }, hand_over_to("m1")] {
        manager(voters(3)).assert_lasts(USABLE, |core| refusal_of(core, what.clone()) != Some(ErrorCode::TryAgain));
    }
}

#[test]
fn a_task_waits_for_a_member_that_is_claiming_its_node() {
    for what in [Task::ListActions, Task::Outcome { attempt: 1 }, hand_over_to("m1")] {
        let mut core = candidate(voters(3));
        assert_eq!(refusal_of(&mut core, what.clone()), Some(ErrorCode::TryAgain));
        update_claim(&mut core);
        assert_eq!(refusal_of(&mut core, what), None);
        assert!(core.actions.are_under_way());
    }
}

#[test]
fn a_node_is_handed_over_only_to_an_available_candidate() {
    let mut core = manager(voters(3));
    store(&mut core, "n1", CANDIDATES, "m1,m2");
    assert_eq!(refusal_of(&mut core, hand_over_to("m2")), Some(ErrorCode::Failure));
    hear_claims(&mut core, 2, &[]);
    assert_eq!(update_claim(&mut core), Some(1));
    assert_eq!(refusal_of(&mut core, hand_over_to("m2")), None);
    core.complete_saves();
    assert_eq!(update_claim(&mut core), None);
}

#[test]
fn an_action_starts_only_under_a_fresh_lease_and_its_deadline_follows_each_renewal() {
    let mut core = manager(voters(3));
    let until = core.cx.now.boot + USABLE;
    core.assert_lasts(USABLE * 2 / 5 + NANOSECOND, |core| {
        call_from_m2(core, task(Task::ListActions));
        deadlines(core) == [until]
    });
    core.granted_by(&[1]);
    assert_eq!(deadlines(&mut core), []);
    core.granted_by(&[1, 2]);
    assert_eq!(deadlines(&mut core), [core.cx.now.boot + USABLE]);
}

#[test]
fn a_service_starts_only_under_a_fresh_lease_and_its_deadline_follows_each_renewal() {
    let mut core = manager(voters(3));
    store(&mut core, "n1", "collective.service.web", "on");
    update_claim(&mut core);
    for (grantors, has_deadline) in [(&[1][..], false), (&[1, 2], true), (&[1, 2], true), (&[1], false)] {
        core.cx.out.take();
        core.pass(LEASE / 2);
        core.granted_by(grantors);
        core.services.update(&mut core.cx, &mut core.leases, &mut core.data, &mut core.ownership, &mut core.states);
        assert_eq!(deadlines(&mut core), Vec::from_iter(has_deadline.then_some(core.cx.now.boot + USABLE)));
    }
}

#[test]
fn the_own_vote_keeps_an_unconfirmed_claim_only_if_no_majority_exists_without_it() {
    let with_a_site = changed(&voters(2), Change::AddSite { site: site("leeds", &[1, 2], &["n1"]) });
    for (roster, holder, term, keeps) in [
        (voters(2), 1, 1, true),
        (voters(2), 1, 2, false),
        (voters(2), 2, 1, false),
        (voters(3), 1, 1, false),
        (with_a_site, 1, 1, false),
    ] {
        let mut core = manager(roster);
        core.pass(LEASE);
        grant_only_the_lease(&mut core);
        let request = claims::lease_request(&mut core, holder, &[("n1", term)]);
        let Core { cx, leases, .. } = &mut core;
        leases.voter.on_request(&cx.roster, cx.stamp, id(holder), &request, &|_| Default::default(), cx.now.boot);
        assert_eq!(acts(&mut core), keeps, "m{holder} in term {term}");
        if keeps {
            update_claim(&mut core);
            core.assert_lasts(USABLE, |core| update_claim(core) == Some(1) && acts(core));
        }
    }
}

#[test]
fn a_claim_that_lacks_a_majority_in_two_rounds_in_a_row_is_made_again() {
    let mut core = manager(voters(3));
    core.pass(LEASE);
    grant_only_the_lease(&mut core);
    update_claim(&mut core);
    core.pass(RENEWAL);
    core.granted_by(&[1, 2]);
    update_claim(&mut core);

    core.pass(LEASE);
    grant_only_the_lease(&mut core);
    update_claim(&mut core);
    core.assert_lasts(RENEWAL, |core| update_claim(core).is_some());
    assert!(has_ceased(&mut core, "n1"));
    assert_eq!(update_claim(&mut core), Some(2));
}

#[test]
fn a_claim_also_lapses_while_its_record_is_being_written() {
    let mut core = candidate(voters(3));
    update_claim(&mut core);
    core.granted_by(&[1, 2]);
    update_claim(&mut core);
    core.pass(LEASE);
    grant_only_the_lease(&mut core);
    update_claim(&mut core);
    core.assert_lasts(RENEWAL, |core| update_claim(core).is_some());
}

#[test]
fn an_assignment_is_met_only_once_a_lapsed_claim_is_confirmed_again() {
    let mut core = manager(voters(3));
    core.pass(LEASE);
    grant_only_the_lease(&mut core);
    store(&mut core, "n1", MANAGER, "m1");
    store(&mut core, "n1", ASSIGNMENT, "label");
    assert_eq!(update_claim(&mut core), Some(1));
    core.complete_saves();
    assert_eq!(core.data.documents.get(&Entity::Node(node("n1")), ASSIGNMENT_MET), None);

    core.pass(LEASE);
    core.granted_by(&[1, 2]);
    assert_eq!(update_claim(&mut core), Some(1));
    core.complete_saves();
    assert_eq!(core.data.documents.get(&Entity::Node(node("n1")), ASSIGNMENT_MET), Some("label"));
}

#[test]
fn a_lapsed_claim_ends_neither_the_other_claims_nor_their_hooks() {
    for (grantors, lapsed, kept) in [([1, 2], "n1", "n2"), ([4, 5], "n2", "n1")] {
        let mut core = manager(with_site(&[1, 4, 5], Active));
        store(&mut core, "n2", PRESENT, "1");
        store(&mut core, "n2", CANDIDATES, "m1");
        acquire(&mut core);
        for time in [USABLE, RENEWAL] {
            core.pass(time);
            core.granted_by(&grantors);
            update_claim(&mut core);
            assert!(core.cx.out.take().contains(&Effect::Extend { id: EVERY_HOOK, until: core.cx.now.boot + USABLE }));
        }
        assert!(core.ownership.is_acting(&node(kept)) && !core.ownership.is_acting(&node(lapsed)));
    }
}

#[test]
fn the_hooks_of_a_failover_are_extended_for_two_hours() {
    let mut core = manager(voters(3));
    for extensions in [1, 0] {
        core.cx.out.take();
        core.pass(Duration::from_hours(1));
        core.granted_by(&[1, 2]);
        update_claim(&mut core);
        assert_eq!(deadlines(&mut core).len(), extensions);
    }
}

#[test]
fn a_probe_is_answered_only_if_its_call_is_not_in_progress() {
    let mut core = manager(voters(3));
    core.actions.on_run_call(&mut core.cx, id(2), 7, order("tick"));
    core.cx.out.take();
    for (member, call, answers) in [(2, 7, 0), (2, 8, 1), (3, 7, 1)] {
        core.actions.on_probe(&mut core.cx, id(member), 9, call);
        assert_eq!(core.take_messages(member).len(), answers);
    }
}

/// Returns a seated member with a database in which nodes can be renamed. n1 to n4 have no candidates.
pub(super) fn with_renamable_nodes(roster: Roster) -> Core {
    let mut lone = Lone::start_migrated();
    lone.define("n[1-4]");
    lone.finish_saves();
    let others: Vec<_> = roster.ids().map(|id| id.0[0]).filter(|number| *number != 1).collect();
    let mut core = Lone::start_with(roster, lone.core.data.documents, 2).core;
    core.pass(LEASE * 5);
    core.link(&others);
    core.leases.standing = Standing::Seated;
    core.cx.changed.all = true;
    core
}

/// Returns a member that has recorded its claim on n1 and begun to check the name.
fn checking_names() -> Core {
    let mut core = with_renamable_nodes(voters(3));
    take_over(&mut core, "n1");
    assert!(core.ownership.is_checking_names());
    assert!(check_names(&mut core).is_empty());
    core
}

fn take_over(core: &mut Core, name: &str) {
    store(core, name, CANDIDATES, "m1");
    record_claims(core);
}

/// Advances the name check, and returns the nodes for which a change of manager was announced.
fn check_names(core: &mut Core) -> Vec<String> {
    while core.ownership.check_names(&mut core.cx, &mut core.leases, &mut core.data, &mut core.services) {}
    let announced = core.cx.out.take().into_iter().filter_map(|effect| match effect {
        Effect::Happened { event, .. } if event.token.is_some() => event.node.map(|node| node.to_string()),
        _ => None,
    });
    announced.collect()
}

fn finish_name_check(core: &mut Core) -> Vec<String> {
    core.ownership.on_names_stored(true);
    assert!(check_names(core).is_empty(), "the read barrier is still to come");
    let answer = core.barrier_answer(2);
    core.on_message(id(2), answer);
    check_names(core)
}

#[test]
fn a_name_check_covers_the_names_that_were_stored_when_it_began() {
    let mut core = checking_names();
    take_over(&mut core, "n2");
    core.ownership.on_new_names();
    take_over(&mut core, "n3");
    assert_eq!(finish_name_check(&mut core), ["n1", "n2"]);
    assert_eq!(finish_name_check(&mut core), ["n3"]);
    take_over(&mut core, "n4");
    assert_eq!(check_names(&mut core), ["n4"]);
    assert!(!core.ownership.is_checking_names());
}

#[test]
fn a_name_check_covers_later_failovers_only_outside_a_site() {
    for (site_member, is_covered) in [(4, true), (1, false)] {
        let mut core = with_renamable_nodes(with_site(&[site_member], Active));
        take_over(&mut core, "n2");
        check_names(&mut core);
        assert_eq!(finish_name_check(&mut core), ["n2"]);
        take_over(&mut core, "n3");
        assert_eq!(check_names(&mut core) == ["n3"], is_covered);
    }
}

#[test]
fn a_name_check_begins_again_if_no_majority_has_stored_the_names() {
    let mut core = checking_names();
    core.ownership.on_names_stored(false);
    take_over(&mut core, "n2");
    assert!(check_names(&mut core).is_empty());
    core.data.update_barrier(&mut core.cx);
    assert_eq!(core.take_messages(2), [], "nothing is read before that");
    assert_eq!(finish_name_check(&mut core), ["n1", "n2"]);
}

#[test]
fn a_token_that_is_overtaken_during_the_name_check_is_never_announced() {
    let mut core = checking_names();
    store_record(&mut core, "m2", 5);
    assert!(finish_name_check(&mut core).is_empty());
    assert_eq!(update_claim(&mut core), Some(6));
    record_claims(&mut core);
    assert_eq!(check_names(&mut core), ["n1"]);
    core.ownership.give_up(&mut core.cx, &mut core.leases, &mut core.services, &node("n1"));
    assert_eq!(check_names(&mut core), ["n1"]);
}

#[test]
fn a_node_that_wins_a_name_is_announced_only_with_a_token_above_that_of_the_loser() {
    let mut core = checking_names();
    finish_name_check(&mut core);
    let rival = FencingToken::new(core.cx.roster.version, 1);
    store(&mut core, "n2", ManagerRecord::ATTRIBUTE, &format!("m2 auto {rival}"));
    store(&mut core, "n2", NAME, "web");
    store(&mut core, "n3", NAME, "web");
    take_over(&mut core, "web");
    assert!(check_names(&mut core).is_empty());
    assert!(core.ownership.awaits_token(&core.cx, &core.data, &node("web")));
    core.complete_saves();
    record_claims(&mut core);
    assert_eq!(check_names(&mut core), ["web"]);
    assert!(core.ownership.token(&node("web")) > Some(rival));
}

#[test]
fn a_renamed_node_keeps_its_claim_and_starts_no_service_until_the_new_name_is_checked() {
    let mut core = checking_names();
    finish_name_check(&mut core);
    store(&mut core, "n1", "collective.service.web", "on");
    store(&mut core, "n1", NAME, "web");
    core.ownership.on_new_names();
    core.ownership.follow_renames(&mut core.cx, &mut core.leases, &mut core.data, &mut core.services);
    assert!(core.cx.out.take().contains(&Effect::Rename { names: [(node("n1"), node("web"))].into() }));
    core.pass(LEASE / 2);
    core.granted_by(&[1, 2]);
    assert_eq!(update_claim(&mut core), Some(1));
    check_names(&mut core);
    core.services.update(&mut core.cx, &mut core.leases, &mut core.data, &mut core.ownership, &mut core.states);
    assert_eq!(deadlines(&mut core), []);
    assert_eq!(finish_name_check(&mut core), ["web"]);
    core.services.update(&mut core.cx, &mut core.leases, &mut core.data, &mut core.ownership, &mut core.states);
    assert_eq!(deadlines(&mut core).len(), 1);
}

#[test]
fn a_name_check_whose_read_barrier_is_not_answered_begins_again_after_two_leases() {
    for (wait, is_in_time) in [(LEASE * 2 - NANOSECOND, true), (LEASE * 2, false)] {
        let mut core = checking_names();
        core.ownership.on_names_stored(true);
        check_names(&mut core);
        let answer = core.barrier_answer(2);
        core.pass(wait);
        check_names(&mut core);
        core.on_message(id(2), answer);
        assert_eq!(check_names(&mut core).len(), usize::from(is_in_time));
    }
}

#[test]
fn a_node_is_given_up_if_its_token_cannot_be_raised_above_that_of_a_rival() {
    let mut core = checking_names();
    let rival = FencingToken::new(core.cx.roster.version, 1);
    store(&mut core, "n2", ManagerRecord::ATTRIBUTE, &format!("m2 auto {rival}"));
    store(&mut core, "n2", NAME, "web");
    store(&mut core, "n3", NAME, "web");
    take_over(&mut core, "web");
    core.cx.fitness.set(Fault::DiskFull, Some(String::new()));
    assert_eq!(finish_name_check(&mut core), ["n1"]);
    assert!(!core.ownership.is_acting(&node("web")));
}
