//! When a live manager hands a node over: to its preferred manager, or because it is unfit.

use collective_db::internal_keys::SERVICE_FAILURES;
use collective_nodes::attributes::PRESENT;
use collective_nodes::schema::CANDIDATES;
use collective_planner::placement::manager_records::record_of;
use collective_protocols::facts::Facts;
use collective_protocols::fitness::{Condition, Fitness};
use collective_types::roster::testing::name;

use super::claims::{acquire, candidate, hear_claims, manager, store, update_claim};
use super::leases::{facts, gossip};
use super::*;
use crate::context::fitness::Circumstances;

const SECOND: Duration = Duration::from_secs(1);

/// Lets time pass, in which all three voters keep their leases.
fn advance(core: &mut Core, time: Duration) {
    core.pass(time);
    core.granted_by(&[1, 2]);
    hear_claims(core, 2, &[]);
    hear_claims(core, 3, &[]);
    update_claim(core);
    core.complete_saves();
}

pub(super) fn handed_to(core: &Core) -> Option<MemberName> {
    record_of(core.data.documents.values(), &node("n1"))?.to
}

pub(super) fn report_fitness(core: &mut Core, member: u8, fitness: Fitness, fault: Option<Fault>) {
    let mut facts = facts();
    let faults = fault.into_iter().map(|fault| (fault, String::new())).collect();
    Condition { fitness, refuses_writes: fault == Some(Fault::DiskFull), faults }.announce(&mut facts);
    gossip(core, member, facts);
}

/// Derives the fitness of m1, which is beside working disks and reaches no BMC once it has missed one.
fn update_fitness(core: &mut Core) {
    let lacks_bmcs = core.cx.fitness.condition().has(Fault::BmcsUnreachable);
    let circumstances = Circumstances { lease: LEASE, is_dispensable: false, has_evidence: true, lacks_bmcs };
    core.cx.fitness.update(core.cx.now.boot, circumstances);
}

/// Lets a fault of m1 last for long enough to make it unfit.
fn suffer(core: &mut Core, fault: Fault) {
    core.cx.fitness.set(fault, Some(String::new()));
    update_fitness(core);
    core.pass(LEASE * 2);
    update_fitness(core);
}

fn note_service_failure(core: &mut Core, name: &str) {
    let history = serde_json::json!({id(2).to_string(): {"at_ms": core.cx.now.wall.0, "count": 0}});
    store(core, name, SERVICE_FAILURES, &history.to_string());
}

/// Returns the manager of some nodes, whose first candidate m2 has just become available.
fn standing_in(count: usize, policy: &str, failback: &str) -> Core {
    let mut core = candidate(voters(3));
    let values = [
        (PRESENT, "1"),
        (CANDIDATES, "m2,m1"),
        ("collective.managerpolicy", policy),
        ("collective.failback", failback),
    ];
    for number in 1..=count {
        let entity = Entity::Node(node(&format!("n{number}")));
        core.write_unchecked(values.map(|(name, value)| Put::new(entity.clone(), name, Some(value.into()))).to_vec());
    }
    core.complete_saves();
    update_claim(&mut core);
    core.pass(LEASE / 8);
    acquire(&mut core);
    advance(&mut core, Duration::ZERO);
    assert_eq!(core.ownership.acting_count(), count);
    core
}

fn leaving(core: &Core) -> usize {
    core.ownership.acting().filter(|node| core.ownership.is_handing_over(node)).count()
}

/// Asserts after how many seconds a failback and a rebalancing begin, if something happens after 30 seconds.
#[track_caller]
fn assert_moves_after(expected: Option<u32>, event: impl Fn(&mut Core)) {
    for (policy, failback) in [("ordered", "prefer"), ("spread", "balance")] {
        let mut core = standing_in(2, policy, failback);
        advance(&mut core, SECOND * 30);
        event(&mut core);
        advance(&mut core, Duration::ZERO);
        let moved = (35..100).step_by(5).find(|_| {
            advance(&mut core, SECOND * 5);
            leaving(&core) > 0
        });
        assert_eq!(moved, expected, "{failback}");
    }
}

#[test]
fn a_node_moves_to_a_member_that_has_been_available_and_fit_for_a_minute() {
    assert_moves_after(Some(60), |core| core.cx.changed.all = true);
    assert_moves_after(Some(90), |core| {
        gossip(core, 2, Facts { leaving: true, ..facts() });
        update_claim(core);
        core.cx.stamp.incarnation = 2;
        gossip(core, 2, Facts { incarnation: 2, ..facts() });
    });
    assert_moves_after(Some(90), |core| {
        report_fitness(core, 2, Fitness::LacksBmcs, None);
        update_claim(core);
        report_fitness(core, 2, Fitness::Fit, None);
    });
}

#[test]
fn a_node_does_not_move_during_an_action_or_to_an_impaired_member_or_to_where_its_service_has_failed() {
    assert_moves_after(None, |core| core.ownership.keep_busy([node("n1"), node("n2")].into()));
    assert_moves_after(None, |core| {
        core.cx.fitness.set(Fault::BmcsUnreachable, Some(String::new()));
        update_fitness(core);
        report_fitness(core, 2, Fitness::BackingOff, None);
    });
    for (age_ms, expected) in [(3_599_999, None), (3_600_000, Some(60))] {
        assert_moves_after(expected, |core| {
            note_service_failure(core, "n1");
            note_service_failure(core, "n2");
            core.cx.now.wall.0 += age_ms;
        });
    }
}

#[test]
fn a_tenth_of_the_nodes_fails_back_each_minute() {
    let mut core = standing_in(20, "ordered", "prefer");
    for (seconds, acting, handed_over) in [(60, 20, 2), (1, 18, 0), (58, 18, 0), (1, 18, 1)] {
        advance(&mut core, SECOND * seconds);
        assert_eq!((core.ownership.acting_count(), leaving(&core)), (acting, handed_over));
    }
    assert_eq!(handed_to(&core), Some(name(2)));
}

#[test]
fn a_node_whose_handover_cannot_be_stored_accepts_actions_again_after_a_lease() {
    let mut core = standing_in(1, "ordered", "prefer");
    core.cx.fitness.set(Fault::DiskFull, Some(String::new()));
    advance(&mut core, SECOND * 60);
    core.assert_lasts(LEASE, |core| {
        advance(core, Duration::ZERO);
        leaving(core) == 1
    });
}

#[test]
fn a_holder_that_is_not_elected_is_asked_in_each_lease_to_release_its_node_only_if_it_stores_nothing() {
    for (candidates, fitness, fault, own_fault, is_asked) in [
        ("m1", Fitness::Unfit, Fault::DiskFull, Fault::BmcsSilent, true),
        ("m2", Fitness::Unfit, Fault::DiskFull, Fault::BmcsSilent, false),
        ("m1", Fitness::Unsettled, Fault::DiskFull, Fault::BmcsSilent, false),
        ("m1", Fitness::Unfit, Fault::CannotStartPrograms, Fault::BmcsSilent, false),
        ("m1", Fitness::Unfit, Fault::DiskFull, Fault::DiskSlow, false),
    ] {
        let mut core = candidate(six_members());
        store(&mut core, "n1", CANDIDATES, candidates);
        core.cx.fitness.set(own_fault, Some(String::new()));
        report_fitness(&mut core, 2, fitness, Some(fault));
        report_fitness(&mut core, 4, Fitness::Unfit, Some(Fault::DiskFull));
        let asked = (0..8).filter(|round| {
            hear_claims(&mut core, 2, if *round < 5 { &[("n1", 1)] } else { &[] });
            update_claim(&mut core);
            core.pass(LEASE / 2);
            core.take_messages(2).iter().any(|it| matches!(it, Message::RemoteRequest(_)))
        });
        assert_eq!(
            Vec::from_iter(asked),
            if is_asked { vec![2, 4] } else { vec![] },
            "{candidates} {fitness:?} {fault:?}"
        );
    }
}

#[test]
fn a_node_that_was_released_on_request_is_claimed_again_only_after_the_repair() {
    let mut core = manager(voters(3));
    suffer(&mut core, Fault::DiskFull);
    core.ownership.on_release_request(&mut core.cx, &core.data, vec![node("n1")]);
    assert_eq!(update_claim(&mut core), None);
    core.cx.fitness.set(Fault::DiskFull, None);
    assert_eq!(update_claim(&mut core), Some(2));
}

#[test]
fn an_unfit_member_gives_way_as_soon_as_another_candidate_is_available() {
    let mut core = manager(voters(3));
    store(&mut core, "n1", CANDIDATES, "m1,m2");
    suffer(&mut core, Fault::CannotStartPrograms);
    assert_eq!(update_claim(&mut core), Some(1));
    hear_claims(&mut core, 2, &[]);
    assert_eq!(update_claim(&mut core), None);
}

#[test]
fn an_unfit_member_keeps_the_node_of_a_site_that_could_not_store_the_next_manager() {
    for (fault, keeps) in [(None, false), (Some(Fault::DiskFull), true)] {
        let mut core = manager(with_site(&[1, 4, 5], Active));
        store(&mut core, "n1", CANDIDATES, "m1,m4");
        suffer(&mut core, Fault::DiskFull);
        report_fitness(&mut core, 5, Fitness::Unfit, fault);
        let mut request = claims::lease_request(&mut core, 4, &[]);
        request.site_seated = Some(true);
        core.on_message(id(4), Message::LeaseRequest(request));
        assert_eq!(update_claim(&mut core).is_some(), keeps);
    }
}
