//! Tests of members that renew their leases, but cannot do their work.

use collective_api::{Refusal, call};
use collective_protocols::fitness::Fitness;

use super::*;
use crate::core::Input;
use crate::event::ServiceNews;

pub(super) const M3_FIRST: [&str; 2] = ["collective.managercandidates=m3,m2,m1", "collective.managerpolicy=ordered"];

impl Mesh {
    /// Starts three voters, of which m3 manages n1.
    pub(super) fn with_n1_on_m3(attributes: &[&str]) -> Self {
        let mut mesh = Self::start_in(&voters(3), &[]);
        mesh.pass(LEASE * 2);
        mesh.define("n1", attributes);
        mesh.until(|mesh| mesh.managed_by(3) == 1);
        mesh.pass(LEASE);
        mesh
    }

    pub(super) fn report(&mut self, number: u8, faults: &[Fault]) {
        let member = self.member(number);
        let faults = faults.iter().map(|fault| (*fault, String::new())).collect();
        member.core.apply(Input::Faults(faults), member.now);
        member.handle(Event::Wake);
        self.deliver();
    }

    pub(super) fn hang_disk(&mut self, number: u8) {
        self.hung_disks.insert(number);
        self.report(number, &[Fault::DiskSlow]);
    }

    pub(super) fn fitness(&self, number: u8) -> Fitness {
        self.view(number).cx.fitness.condition().fitness
    }

    /// Lets time pass, during which m3 must manage n1 without a gap.
    #[track_caller]
    pub(super) fn assert_n1_stays(&mut self, time: Duration) {
        let end = self.elapsed + time;
        self.until(|mesh| mesh.elapsed >= end || mesh.managed_by(3) == 0);
        assert_eq!(self.managed_by(3), 1);
    }

    /// Runs an action on n1, while no BMC answers m3.
    fn miss_bmc_from_m3(&mut self) {
        self.member(3).ping_status = 69;
        self.fail_login_from_m3();
    }

    /// Runs an action on n1, whose BMC does not answer the login from m3.
    pub(super) fn fail_login_from_m3(&mut self) {
        self.begin_second_opinion_on_m3();
        self.until(|mesh| mesh.alert(1, "bmc-network").is_some());
    }

    fn begin_second_opinion_on_m3(&mut self) {
        self.member(1).request(Request::run("n1", "power", Vec::new()));
        self.until(|mesh| !mesh.running[&3].jobs.is_empty());
        let member = self.member(3);
        let error = Refusal::new(ErrorCode::BmcUnreached, Work::BMC_UNREACHED, "");
        let result = ActionResult::not_run(member.ran[0].clone(), None, error);
        member.handle(Event::JobDone { id: member.jobs[0], result });
        self.deliver();
    }

    /// Runs `alive` on a node of m3, where it gets no reply.
    fn fail_alive_on_m3(&mut self, node: &str) {
        self.member(3).request(Request::run(node, "alive", Vec::new()));
        self.until(|mesh| !mesh.running[&3].jobs.is_empty());
        let member = self.member(3);
        let id = member.jobs.remove(0);
        let result = ActionResult { status: Some(1), ..ActionResult::new(member.ran.remove(0), None) };
        member.handle(Event::JobDone { id, result });
        self.deliver();
    }

    /// Lets time pass, during which no member may be blamed for silent nodes.
    #[track_caller]
    fn assert_no_member_is_blamed(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.pass(Duration::from_secs(1));
            assert_eq!(self.alert(1, "node-network"), None);
        }
    }
}

#[test]
fn a_member_with_a_hung_disk_gives_way_and_returns_after_the_repair() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.hang_disk(3);
    assert!(mesh.view(3).cx.fitness.yields_jobs(), "jobs move before nodes");
    mesh.assert_n1_stays(LEASE);
    mesh.until(|mesh| mesh.managed_by(2) == 1);
    mesh.assert_alert(1, "member-store", "m3");
    mesh.assert_alert(3, "store", "does not respond");
    assert_eq!(mesh.view(1).votes().votes, 3, "it still grants leases");
    assert_eq!(mesh.view(1).votes().failure_tolerance, 0);
    assert!(mesh.view(3).boot_version().stale && !mesh.view(2).boot_version().stale);

    mesh.hung_disks.clear();
    mesh.report(3, &[]);
    assert_eq!(mesh.alert(1, "member-store"), None);
    mesh.assert_alert(1, "member-recovering", "m3");
    mesh.define("n2", &M3_FIRST);
    mesh.until(|mesh| mesh.managed_by(2) == 2 && mesh.fitness(3) == Fitness::Fit);
    mesh.define("n3", &M3_FIRST);
    mesh.until(|mesh| mesh.managed_by(3) == 1);
}

#[test]
fn a_fault_that_all_members_share_moves_no_node_and_stops_no_write() {
    for fault in [Fault::DiskSlow, Fault::CannotStartPrograms] {
        let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
        for number in [3, 2, 1] {
            mesh.report(number, &[fault]);
            mesh.assert_n1_stays(LEASE / 2);
        }
        mesh.assert_n1_stays(LEASE * 2);
        mesh.define("n2", &[]);
        for number in [1, 2, 3] {
            assert_eq!(mesh.alert(3, "store"), None);
            assert!(!mesh.view(3).cx.fitness.yields_jobs());
            mesh.report(number, &[]);
            mesh.assert_n1_stays(LEASE * 2);
        }
        mesh.assert_n1_stays(LEASE * 4);
    }
}

#[test]
fn two_members_that_cannot_start_programs_still_store_the_failover() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.report(2, &[Fault::CannotStartPrograms]);
    mesh.report(3, &[Fault::CannotStartPrograms]);
    mesh.member(3).request(Request::run("n1", "tick", Vec::new()));
    mesh.until(|mesh| mesh.running[&1].ran.len() == 1);
    assert_eq!(mesh.member(3).ran, []);
    let status = mesh.view(1).status();
    assert_eq!(status.quorum.failure_tolerance, 1);
    assert_eq!(status.tolerance.expect("all nodes are elected").servers, 0);
}

#[test]
fn a_node_stays_if_no_majority_could_store_its_next_manager() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.hang_disk(2);
    mesh.hang_disk(3);
    mesh.assert_n1_stays(LEASE * 4);
    mesh.report(2, &[Fault::DiskHung]);
    assert_eq!(mesh.alert(1, "store-majority"), None);
    mesh.report(3, &[Fault::DiskHung]);
    mesh.assert_alert(1, "store-majority", "hung");
}

#[test]
fn a_sole_candidate_keeps_its_node_until_it_gets_a_standby_that_it_cannot_read() {
    let mut mesh = Mesh::with_n1_on_m3(&["collective.managercandidates=m3"]);
    mesh.hang_disk(3);
    mesh.assert_n1_stays(LEASE * 4);
    mesh.assert_alert(1, "unfit-manager", "m3");
    mesh.member(1).set("n1", "collective.managercandidates=m3,m2");
    mesh.until(|mesh| mesh.managed_by(2) == 1);
    assert_eq!(mesh.alert(1, "unfit-manager"), None);
}

#[test]
fn a_member_that_stores_ignores_a_request_to_release_its_node() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    let request = crate::calls::encoding::release(&["n1".parse().expect("a name")]);
    crate::calls::send(&mut mesh.member(1).core.cx, id(3), request);
    mesh.assert_n1_stays(LEASE);
}

#[test]
fn an_unfit_member_loses_a_pinned_node() {
    let mut mesh = Mesh::with_n1_on_m3(&["collective.managercandidates=m2,m3", "collective.manager=m3"]);
    mesh.report(3, &[Fault::CannotStartPrograms]);
    mesh.until(|mesh| mesh.managed_by(2) == 1);
}

#[test]
fn an_action_that_waits_for_a_hung_disk_runs_on_the_next_manager() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.running.values_mut().for_each(|member| member.needs_audit_records = true);
    mesh.hang_disk(3);
    mesh.define("n2", &[]);
    mesh.member(1).request(Request::run("n1", "tick", Vec::new()));
    mesh.until(|mesh| mesh.running[&2].ran.len() == 1);
    assert_eq!(mesh.member(3).ran, []);
}

#[test]
fn a_node_stays_with_an_unfit_member_until_its_service_has_stopped() {
    let mut mesh = Mesh::with_n1_on_m3(&[M3_FIRST[0], M3_FIRST[1], "collective.service.unit=web"]);
    mesh.report(3, &[Fault::CannotStartPrograms]);
    mesh.until(|mesh| !mesh.running[&3].ended.is_empty());
    let started = mesh.member(3).last_service;
    mesh.member(3).handle(Event::Service { id: started, news: ServiceNews::Ended(Err("cannot fork".to_owned())) });
    mesh.assert_n1_stays(LEASE * 7);
    mesh.assert_alert(1, "service-stuck", "n1");

    let retry = mesh.member(3).last_service;
    assert_ne!(retry, started);
    mesh.member(3).handle(Event::Service { id: retry, news: ServiceNews::Ended(Ok(())) });
    mesh.until(|mesh| mesh.running[&2].services == 1 && mesh.alert(1, "service-stuck").is_none());
}

#[test]
fn a_member_without_its_bmc_network_gets_no_nodes_until_its_ping_succeeds() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.miss_bmc_from_m3();
    mesh.pass(LEASE * 3);
    mesh.define("n2", &M3_FIRST);
    mesh.until(|mesh| mesh.managed_by(2) == 2);
    mesh.assert_alert(2, "bmc-network", "m3");
    mesh.member(3).ping_status = 0;
    mesh.until(|mesh| mesh.alert(1, "bmc-network").is_none());
}

#[test]
fn a_node_moves_only_if_the_switch_port_of_its_manager_returns_more_than_two_seconds_late() {
    for (late_ms, moves) in [(100, false), (1_800, false), (2_300, true)] {
        let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
        mesh.member(3).ping_status = 69;
        mesh.begin_second_opinion_on_m3();
        mesh.pass(Duration::from_millis(late_ms));
        assert_eq!(mesh.alert(1, "bmc-network").is_some(), moves, "{late_ms}");
        mesh.member(3).ping_status = 0;
        mesh.pass(Duration::from_secs(4));
        assert_eq!([mesh.managed_by(2), mesh.managed_by(3)], [usize::from(moves), usize::from(!moves)], "{late_ms}");
    }
}

#[test]
fn a_member_that_alone_cannot_ping_its_node_is_named_until_that_ends() {
    let remedies: [fn(&mut Mesh); 3] = [
        |mesh| mesh.member(3).ping_status = 0,
        |mesh| [1, 2].into_iter().for_each(|number| mesh.member(number).ping_status = 1),
        |mesh| mesh.member(1).set("n1", "collective.manager=m2"),
    ];
    for remedy in remedies {
        let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
        mesh.member(3).ping_status = 1;
        mesh.fail_alive_on_m3("n1");
        mesh.assert_no_member_is_blamed(8);
        mesh.assert_n1_stays(Duration::from_secs(4));
        mesh.assert_alert(1, "node-network", "m3 cannot ping");
        assert_eq!(mesh.fitness(3), Fitness::Fit);

        remedy(&mut mesh);
        mesh.pass(Duration::from_secs(11));
        assert_eq!(mesh.alert(1, "node-network"), None);
    }
}

#[test]
fn a_drained_member_is_not_blamed_beyond_its_next_round_of_pings() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.member(3).ping_status = 1;
    mesh.fail_alive_on_m3("n1");
    mesh.until(|mesh| mesh.alert(1, "node-network").is_some());
    mesh.pass(LEASE);

    mesh.member(1).request(Request::Drain(call::Drain { member: name(3), drain: true, now: false }));
    mesh.until(|mesh| mesh.managed_by(3) == 0);
    assert!(mesh.until(|mesh| mesh.alert(1, "node-network").is_none()) <= Duration::from_secs(5));
}

#[test]
fn a_node_that_returns_is_not_held_against_its_manager() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    for _ in 0..4 {
        mesh.member(3).ping_status = 1;
        mesh.fail_alive_on_m3("n1");
        mesh.assert_no_member_is_blamed(2);
        mesh.member(3).ping_status = 0;
        mesh.assert_no_member_is_blamed(5);
    }
}

#[test]
fn a_dead_rack_blames_no_member_and_hides_no_lost_network() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.define("dead[1-20]", &M3_FIRST);
    mesh.until(|mesh| mesh.managed_by(3) == 21);
    let rack: Vec<NodeName> = (1..=20).map(|number| format!("dead{number}").parse().expect("a name")).collect();
    mesh.running.values_mut().for_each(|member| member.silent_bmcs.extend(rack.clone()));
    rack.iter().for_each(|node| mesh.fail_alive_on_m3(node.as_str()));
    mesh.assert_no_member_is_blamed(35);

    mesh.member(3).ping_status = 1;
    rack.iter().for_each(|node| mesh.fail_alive_on_m3(node.as_str()));
    mesh.fail_alive_on_m3("n1");
    mesh.pass(Duration::from_secs(17));
    mesh.assert_alert(1, "node-network", "for example n1");
}

#[test]
fn a_pin_holds_with_an_alert_that_ends_if_no_member_reaches_the_bmc() {
    let mut mesh = Mesh::with_n1_on_m3(&["collective.managercandidates=m2,m3", "collective.manager=m3"]);
    mesh.miss_bmc_from_m3();
    mesh.assert_n1_stays(LEASE * 3);
    mesh.assert_alert(1, "bmc-network", "n1 cannot be controlled");
    mesh.member(2).ping_status = 69;
    mesh.until(|mesh| mesh.alert(1, "bmc-network").is_none());
}

#[test]
fn a_silent_boot_service_is_critical_if_it_is_the_last_one() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.execute(Request::RegisterBootServer(call::RegisterBootServer { addresses: vec![address(1)] }));
    for (number, severity) in [(3, "warning"), (1, "critical")] {
        mesh.report(number, &[Fault::BootServiceDown]);
        assert_eq!(mesh.alert(2, "boot-service-down").expect("an alert").severity, severity);
    }
    mesh.assert_n1_stays(LEASE * 2);
}

#[test]
fn a_silent_bmc_raises_an_alert_only_if_the_others_are_silent_too() {
    for ping_status in [0, 69] {
        let mut mesh = Mesh::with_n1_on_m3(&["collective.managercandidates=m3"]);
        mesh.define("n2", &["collective.managercandidates=m3"]);
        mesh.until(|mesh| mesh.managed_by(3) == 2);
        mesh.member(3).class = vec![Work::LIGHT.to_owned()];
        mesh.member(3).ping_status = ping_status;
        let silence = Refusal::new(ErrorCode::BmcUnreached, Work::BMC_UNREACHED, "");
        for (node, status, error) in [("n1", 0, None), ("n2", 0, None), ("n1", 69, Some(silence))] {
            mesh.member(3).request(Request::run(node, "power", Vec::new()));
            mesh.until(|mesh| !mesh.running[&3].jobs.is_empty());
            let member = mesh.member(3);
            let id = member.jobs.remove(0);
            let result = ActionResult { status: Some(status), error, ..ActionResult::new(member.ran.remove(0), None) };
            member.handle(Event::JobDone { id, result });
        }
        mesh.pass(LEASE);
        assert_eq!(mesh.alert(1, "bmcs-silent").is_some(), ping_status != 0);
        mesh.member(3).ping_status = 0;
        mesh.until(|mesh| mesh.alert(1, "bmcs-silent").is_none());
    }
}

#[test]
fn no_healthy_voter_gives_up_a_vote_that_a_hung_one_cannot_replace() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.hang_disk(3);
    mesh.until(|mesh| mesh.managed_by(2) == 1);
    let view = mesh.view(1);
    assert_eq!(view.leases.reach(view.cx, view.peers).failed, BTreeSet::from([id(3)]));
    for (via, request) in [
        (1, Request::Leave),
        (1, Request::SetRole(call::SetRole { member: name(2), role: Role::Nonvoting })),
        (1, Request::Delete(call::Delete { member: name(2), force: true, dry_run: false })),
        (3, Request::Invite(call::Invite { name: name(4), role: Role::Voter, ttl_ms: 60_000, uses: 1 })),
    ] {
        mesh.member(via).request(request);
        mesh.until(|mesh| !mesh.running[&via].replies.is_empty());
        let Response::Error(refused) = mesh.member(via).replies.remove(0) else { panic!("it was allowed") };
        assert!(refused.error.code == ErrorCode::TryAgain && refused.error.message.contains("disk"), "{refused:?}");
    }
    mesh.set_role(3, Role::Nonvoting);
    mesh.until(|mesh| mesh.alert(3, "no-quorum").is_some_and(|alert| alert.hint.contains("Repair this member's disk")));
}

#[test]
fn a_move_to_an_unfit_member_waits_for_its_repair() {
    let mut mesh = Mesh::with_n1_on_m3(&["collective.managercandidates=", "collective.manager=m3"]);
    mesh.report(2, &[Fault::CannotStartPrograms]);
    mesh.until(|mesh| mesh.fitness(2) == Fitness::Unfit);
    mesh.member(1).set("n1", "collective.manager=m2");
    assert!(mesh.await_reply().notes.lines().concat().contains("m2 is unfit"));
    mesh.assert_n1_stays(LEASE);
    mesh.report(2, &[]);
    mesh.until(|mesh| mesh.managed_by(2) == 1);
}

#[test]
fn an_invitation_that_waits_for_a_disk_ends_at_its_deadline() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.hung_disks.insert(3);
    mesh.member(3).request(Request::Invite(call::Invite { name: name(4), role: Role::Voter, ttl_ms: 60_000, uses: 1 }));
    mesh.until(|mesh| !mesh.running[&3].replies.is_empty());
    let Response::Error(refused) = mesh.member(3).replies.remove(0) else { panic!("it was confirmed") };
    assert_eq!(refused.error.code, ErrorCode::Indeterminate);
    assert_eq!(mesh.view(3).cx.saves_due(), None);
}
