//! When a manager starts, restarts and stops the services of its nodes (R15).

use collective_api::call;
use collective_db::internal_keys::{SERVICE_FAILURES, SERVICES_STOPPED};
use collective_nodes::schema::CANDIDATES;
use collective_protocols::fitness::Fitness;
use serde_json::{Value, json};

use super::actions::{order, stored_state};
use super::claims::{acquire, hear_claims, manager, store, store_record, update_claim};
use super::handovers::{handed_to, report_fitness};
use super::*;
use crate::core::tests::conflicting_actions::with_managed_nodes;
use crate::event::{InvocationId, ServiceNews};

const WEB: &str = "collective.service.web";
const ADDRESS: &str = "collective.service.address";
const STOP_TIME: Duration = Timing::LAN.stop_time();
const SECOND: Duration = Duration::from_secs(1);
const STOPPED: ServiceNews = ServiceNews::Ended(Ok(()));

fn failed() -> ServiceNews {
    ServiceNews::Failed("why".to_owned())
}

fn not_stopped() -> ServiceNews {
    ServiceNews::Ended(Err("why".to_owned()))
}

/// Renews the lease, updates the services, and returns the one that has started.
fn update(core: &mut Core) -> Option<InvocationId> {
    core.granted_by(&[1, 2]);
    hear_claims(core, 2, &[]);
    update_claim(core);
    core.services.update(&mut core.cx, &mut core.leases, &mut core.data, &mut core.ownership, &mut core.states);
    core.complete_saves();
    core.cx.out.take().into_iter().find_map(|it| if let Effect::Serve { id, .. } = it { Some(id) } else { None })
}

#[track_caller]
fn starts_after(core: &mut Core, wait: Duration) -> InvocationId {
    if !wait.is_zero() {
        assert_eq!(update(core), None);
        core.pass(wait - NANOSECOND);
        assert_eq!(update(core), None);
        assert_eq!(core.ownership.next_due(&core.cx, &core.services), Some(core.cx.now.boot + NANOSECOND));
        core.pass(NANOSECOND);
    }
    let service = update(core).expect("a start");
    assert!(core.ownership.next_due(&core.cx, &core.services) > Some(core.cx.now.boot));
    service
}

fn serving() -> (Core, InvocationId) {
    let mut core = manager(voters(3));
    store(&mut core, "n1", WEB, "on");
    let service = starts_after(&mut core, STOP_TIME);
    (core, service)
}

fn report(core: &mut Core, service: InvocationId, news: &[ServiceNews]) {
    news.iter().for_each(|news| core.services.on_news(&core.cx, service, news.clone(), &mut core.states));
}

fn has_value(core: &Core, attribute: &str) -> bool {
    core.data.documents.get(&Entity::Node(node("n1")), attribute).is_some()
}

/// Stores a value that a command might reject, and lets a second pass.
fn put(lone: &mut Lone, name: &str, attribute: &str, value: Option<&str>) {
    lone.now.wall.0 += 1_000;
    lone.handle(Event::Wake);
    lone.store_unchecked(vec![Put::new(Entity::Node(node(name)), attribute, value.map(str::to_owned))]);
    lone.pass_seconds(1);
}

fn report_last(lone: &mut Lone, news: ServiceNews) {
    lone.handle(Event::Service { id: lone.last_service, news });
    lone.pass_seconds(1);
}

#[test]
fn a_service_starts_at_once_only_if_the_manager_of_the_previous_term_has_stopped_it() {
    for (stopped_in, wait) in [("3", STOP_TIME), ("4", Duration::ZERO), ("5", STOP_TIME)] {
        let mut core = claims::candidate(voters(3));
        store(&mut core, "n1", WEB, "on");
        store(&mut core, "n1", SERVICES_STOPPED, stopped_in);
        store_record(&mut core, "m2", 4);
        acquire(&mut core);
        starts_after(&mut core, wait);
    }
}

#[test]
fn a_failing_service_is_restarted_slowly_after_three_failures_in_a_row() {
    let (mut core, mut service) = serving();
    for (news, seconds) in [
        (vec![failed(), not_stopped()], 1),
        (vec![not_stopped()], 1),
        (vec![failed(), STOPPED], 10),
        (vec![ServiceNews::Started, failed(), STOPPED], 10),
        (vec![ServiceNews::Started, ServiceNews::Stable, failed(), STOPPED], 0),
        (vec![ServiceNews::Started, not_stopped()], 10),
        (vec![failed(), STOPPED], 1),
    ] {
        report(&mut core, service, &news);
        service = starts_after(&mut core, SECOND * seconds);
    }
    report(&mut core, service, &[failed(), STOPPED]);
    store(&mut core, "n1", WEB, "corrected");
    service = starts_after(&mut core, Duration::ZERO);
    report(&mut core, service, &[failed(), STOPPED]);
    starts_after(&mut core, SECOND);
}

#[test]
fn a_node_fails_over_after_three_failures_unless_its_service_may_still_be_running() {
    for (end, moves) in [(STOPPED, true), (not_stopped(), false)] {
        let (mut core, mut service) = serving();
        store(&mut core, "n1", CANDIDATES, "m1,m2");
        for (end, seconds) in [(not_stopped(), 10), (STOPPED, 0)] {
            report(&mut core, service, &[ServiceNews::Started, failed(), end]);
            service = starts_after(&mut core, SECOND * seconds);
        }
        report(&mut core, service, &[ServiceNews::Started, failed(), end]);
        update(&mut core);
        assert_eq!(update_claim(&mut core).is_none(), moves);
    }
}

#[test]
fn earlier_failovers_are_forgotten_once_all_services_are_stable_or_one_has_another_value() {
    let (mut core, web) = serving();
    let history = json!({id(1).to_string(): {"at_ms": core.cx.now.wall.0, "count": 1}}).to_string();
    store(&mut core, "n1", SERVICE_FAILURES, &history);
    store(&mut core, "n1", "collective.service.mail", "on");
    let mail = update(&mut core).expect("a start");
    assert!(!has_value(&core, SERVICE_FAILURES));
    store(&mut core, "n1", SERVICE_FAILURES, &history);
    for (service, remains) in [(web, true), (mail, false)] {
        report(&mut core, service, &[ServiceNews::Stable, ServiceNews::Warning("slow".to_owned())]);
        update(&mut core);
        assert_eq!(has_value(&core, SERVICE_FAILURES), remains);
    }
}

#[test]
fn a_node_is_released_after_its_service_has_ended_and_only_a_successful_stop_is_published() {
    for (end, has_stopped) in [(STOPPED, true), (not_stopped(), false)] {
        let (mut core, service) = serving();
        assert!(!core.services.is_leaving(&node("n1")));
        store(&mut core, "n1", CANDIDATES, "m2");
        let keeps_node = |core: &mut Core| {
            assert_eq!(update(core), None);
            core.leases.holder.is_claimed(&node("n1"))
        };
        assert!(keeps_node(&mut core) && core.services.is_leaving(&node("n1")));
        store(&mut core, "n1", "collective.service.mail", "on");
        store(&mut core, "n1", CANDIDATES, "m1");
        assert!(keeps_node(&mut core));
        report(&mut core, service, &[end]);
        if has_stopped {
            assert!(!keeps_node(&mut core));
        } else {
            core.assert_lasts(SECOND * 10, keeps_node);
        }
        assert_eq!(has_value(&core, SERVICES_STOPPED), has_stopped);
        assert_eq!(update_claim(&mut core), Some(2), "it was elected again meanwhile");
    }
}

#[test]
fn a_service_of_an_earlier_claim_must_end_before_it_starts_again() {
    let (mut core, service) = serving();
    store_record(&mut core, "m2", 5);
    acquire(&mut core);
    report(&mut core, service, &[STOPPED]);
    let service = starts_after(&mut core, STOP_TIME);

    store_record(&mut core, "m2", 9);
    assert_eq!(update(&mut core), None);
    acquire(&mut core);
    core.pass(STOP_TIME);
    assert_eq!(update(&mut core), None);
    report(&mut core, service, &[STOPPED]);
    starts_after(&mut core, Duration::ZERO);
}

#[test]
fn a_service_is_restarted_for_a_new_value_and_its_state_is_stored_until_it_is_removed() {
    let mut lone = with_managed_nodes();
    put(&mut lone, "n1", WEB, Some("a"));
    report_last(&mut lone, ServiceNews::Started);
    assert_eq!(lone.ended, []);
    put(&mut lone, "n1", WEB, Some("b"));
    assert_eq!((lone.services, &lone.ended[..]), (1, &[lone.last_service][..]));
    for (news, state) in [(STOPPED, "started"), (ServiceNews::Warning("slow".into()), "warning"), (failed(), "failed")]
    {
        report_last(&mut lone, news);
        assert_eq!(stored_state(&lone, "n1", "service.web").as_deref(), Some(state));
    }
    put(&mut lone, "n1", WEB, None);
    report_last(&mut lone, STOPPED);
    assert_eq!((lone.services, stored_state(&lone, "n1", "service.web")), (2, None));
}

#[test]
fn the_service_of_a_renamed_node_starts_once_it_has_stopped_under_the_former_name() {
    let mut lone = with_managed_nodes();
    put(&mut lone, "n1", WEB, Some("a"));
    let former = lone.last_service;
    assert!(lone.does(Request::RenameNode(call::RenameNode { node: node("n1"), to: node("web") })));
    put(&mut lone, "n2", WEB, Some("b"));
    assert_eq!(lone.services, 2);
    lone.handle(Event::Service { id: former, news: STOPPED });
    assert_eq!(lone.services, 3);
}

#[test]
fn actions_are_refused_on_a_node_whose_service_cannot_be_stopped() {
    let mut lone = with_managed_nodes();
    put(&mut lone, "n1", WEB, Some("a"));
    put(&mut lone, "n1", CANDIDATES, None);
    lone.begin_order(order("console"));
    lone.pass_seconds(1);
    assert_eq!((lone.take_action_outcomes(), lone.core.services.stuck_nodes()), (Vec::new(), None));
    report_last(&mut lone, failed());
    assert_eq!(lone.take_action_outcomes(), [Err(ErrorCode::TryAgain)]);
    assert_eq!(lone.core.services.stuck_nodes().as_deref(), Some("n1"));
}

#[test]
fn a_shared_virtual_ip_starts_for_the_second_node_only_after_the_first_had_time_to_stop_it() {
    let mut lone = with_managed_nodes();
    put(&mut lone, "n1", ADDRESS, Some("192.0.2.1/24"));
    put(&mut lone, "n2", ADDRESS, Some("192.0.2.1/24"));
    assert_eq!(stored_state(&lone, "n2", "service.address").as_deref(), Some("failed"));
    put(&mut lone, "n1", ADDRESS, None);
    report_last(&mut lone, STOPPED);
    // It waits for two leases and the stop time, of which two seconds have passed.
    lone.pass_seconds(2);
    assert_eq!(lone.services, 1);
    lone.pass_seconds(2);
    assert_eq!(lone.services, 2);
}

#[test]
fn a_member_runs_services_for_at_most_64_nodes() {
    let mut lone = Lone::start();
    let assignments = vec![format!("{CANDIDATES}=mgt1"), format!("{WEB}=on")];
    assert!(lone.does(Request::DefineNodes { nodes: "n[1-65]".into(), assignments }));
    lone.pass_seconds(2);
    assert_eq!(lone.services, 64);
    put(&mut lone, "n1", WEB, None);
    assert_eq!(lone.ended.len(), 1);
}

/// Stores one failover from each of these members, so many seconds ago.
fn store_failovers(core: &mut Core, ages: &[(u8, u64)]) {
    let now = core.cx.now.wall.0;
    let entries =
        ages.iter().map(|(member, age)| (id(*member).to_string(), json!({"at_ms": now - age * 1_000, "count": 1})));
    store(core, "n1", SERVICE_FAILURES, &Value::from_iter(entries).to_string());
}

fn failovers_from(core: &Core, member: u8) -> Option<u64> {
    let text = core.data.documents.get(&Entity::Node(node("n1")), SERVICE_FAILURES)?;
    serde_json::from_str::<Value>(text).expect("JSON")[id(member).to_string()]["count"].as_u64()
}

#[test]
fn a_service_fails_over_to_the_fittest_candidate_on_which_it_has_failed_least_recently() {
    for (fitness_of_m2, ages, successor) in [
        (Fitness::Fit, &[][..], Some("m2")),
        (Fitness::Fit, &[(2, 60)], Some("m3")),
        (Fitness::Fit, &[(2, 60), (3, 70)], Some("m3")),
        (Fitness::Fit, &[(2, 59), (3, 59)], None),
        (Fitness::LacksBmcs, &[(3, 60)], Some("m3")),
        (Fitness::LacksBmcs, &[(3, 59)], Some("m2")),
        (Fitness::Unfit, &[(3, 59)], None),
    ] {
        let (mut core, service) = serving();
        store(&mut core, "n1", CANDIDATES, "m1,m2,m3");
        store(&mut core, "n1", "collective.managerpolicy", "ordered");
        store_failovers(&mut core, &[ages, &[(1, 600)]].concat());
        report_fitness(&mut core, 2, fitness_of_m2, None);
        hear_claims(&mut core, 3, &[]);
        let mut service = Some(service);
        for _ in 0..3 {
            report(&mut core, service.expect("a restart"), &[ServiceNews::Started, failed(), STOPPED]);
            service = update(&mut core);
        }
        assert_eq!(handed_to(&core).as_ref().map(MemberName::as_str), successor, "{fitness_of_m2:?} {ages:?}");
        assert_eq!(failovers_from(&core, 1), Some(1 + u64::from(successor.is_some())));
    }
}

#[test]
fn a_stable_service_ends_the_backoff_of_other_members_but_keeps_them_in_the_history() {
    let (mut core, service) = serving();
    store_failovers(&mut core, &[(1, 0), (2, 0)]);
    report(&mut core, service, &[ServiceNews::Stable]);
    update(&mut core);
    assert_eq!([1, 2].map(|member| failovers_from(&core, member)), [None, Some(0)]);
}
