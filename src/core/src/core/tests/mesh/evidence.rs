//! Tests of the evidence that a member needs before it gives way for its disk, or is demoted for BMCs.

use collective_api::call;
use collective_protocols::fitness::Fitness;
use collective_types::name::NodeName;

use super::fitness::M3_FIRST;
use super::*;
use crate::core::Input;

impl Mesh {
    fn report_delays(&mut self, number: u8, has_delays: bool) {
        let member = self.member(number);
        member.core.apply(Input::DiskDelays(has_delays), member.now);
    }

    /// Lets m3 miss the BMC of n1 and those of the first `silent` of 60 other nodes, of which m3 manages none.
    fn with_silent_bmcs(silent: usize) -> Self {
        let mut mesh = Self::with_n1_on_m3(&M3_FIRST);
        mesh.define("x[10-69]", &["collective.managercandidates=m2,m3", "collective.managerpolicy=ordered"]);
        mesh.until(|mesh| mesh.managed_by(2) == 60);
        let others = (10..10 + silent).map(|number| NodeName::new(&format!("x{number}")).expect("a name"));
        mesh.member(3).silent_bmcs = others.chain([NodeName::new("n1").expect("a name")]).collect();
        mesh.fail_login_from_m3();
        mesh.until(|mesh| mesh.managed_by(2) == 61);
        mesh.pass(LEASE);
        mesh
    }
}

#[test]
fn a_node_stays_while_the_other_disks_hang_unnoticed() {
    for fault in [Fault::DiskSlow, Fault::DiskHung, Fault::DiskFull] {
        for hung in [vec![1, 2], vec![1]] {
            let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
            mesh.hung_disks.extend(hung.into_iter().chain([3]));
            mesh.report(3, &[fault]);
            mesh.assert_n1_stays(LEASE * 6);
            assert_eq!(mesh.view(3).cx.stores_nothing(), fault != Fault::DiskSlow, "{fault:?}");

            mesh.hung_disks.retain(|number| *number == 3);
            mesh.until(|mesh| mesh.managed_by(2) == 1);
        }
    }
}

#[test]
fn a_slow_disk_gives_way_only_to_disks_without_recent_delays() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.report_delays(1, true);
    mesh.hang_disk(3);
    mesh.assert_n1_stays(LEASE * 6);
    assert!(!mesh.view(3).cx.fitness.refuses_writes());

    mesh.report_delays(1, false);
    mesh.until(|mesh| mesh.managed_by(2) == 1);
}

#[test]
fn a_hung_disk_gives_way_to_delayed_disks() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.report_delays(1, true);
    mesh.report_delays(2, true);
    mesh.hang_disk(3);
    mesh.assert_n1_stays(LEASE * 4);

    mesh.report(3, &[Fault::DiskHung]);
    mesh.until(|mesh| mesh.managed_by(2) == 1);
}

#[test]
fn evidence_does_not_outlast_the_fault() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.report(3, &[Fault::DiskSlow]);
    mesh.until(|mesh| mesh.fitness(3) == Fitness::Unfit);
    mesh.report(3, &[]);

    mesh.report_delays(1, true);
    mesh.report(3, &[Fault::DiskSlow]);
    mesh.pass(LEASE * 3);
    assert_eq!(mesh.fitness(3), Fitness::Unsettled);
}

#[test]
fn a_member_of_a_site_needs_evidence_from_its_site_unless_that_stores_nothing() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting, Nonvoting], &[]);
    mesh.define("n1", &[]);
    let request = serde_json::json!({"request": "add-site", "site": "leeds", "members": "m2,m3", "nodes": "n1"});
    mesh.member(1).request_within(serde_json::from_value(request).expect("a request"), 25_000);
    mesh.await_reply();
    mesh.hung_disks.insert(2);
    mesh.hang_disk(3);
    mesh.pass(LEASE * 5);
    assert_eq!(mesh.fitness(3), Fitness::Unsettled);

    mesh.report(2, &[Fault::DiskHung]);
    mesh.until(|mesh| mesh.fitness(3) == Fitness::Unfit);
}

#[test]
fn a_member_that_misses_some_bmcs_keeps_its_warning_and_gets_further_nodes() {
    for silent in [0, 40] {
        let mut mesh = Mesh::with_silent_bmcs(silent);
        mesh.assert_alert(1, "bmc-network", "n1");
        assert_eq!(mesh.alert(1, "bmcs-silent"), None);
        assert_eq!(mesh.fitness(3), Fitness::Fit);

        mesh.define("n2", &M3_FIRST);
        mesh.until(|mesh| mesh.managed_by(3) == 1);
    }
}

#[test]
fn a_member_is_demoted_until_its_rotating_sample_finds_a_bmc() {
    let mut mesh = Mesh::with_silent_bmcs(60);
    assert_eq!(mesh.fitness(3), Fitness::LacksBmcs);
    mesh.assert_alert(1, "bmc-network", "no BMC at all");

    mesh.member(3).silent_bmcs.remove(&NodeName::new("x47").expect("a name"));
    mesh.until(|mesh| mesh.fitness(3) == Fitness::Fit);
    mesh.assert_alert(1, "bmc-network", "n1");
}

#[test]
fn the_bmcs_of_nodes_for_which_a_member_is_no_candidate_are_not_sampled() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.define("x[1-9]", &["collective.managercandidates=m2"]);
    mesh.member(3).silent_bmcs.insert(NodeName::new("n1").expect("a name"));
    mesh.fail_login_from_m3();
    mesh.until(|mesh| mesh.fitness(3) == Fitness::LacksBmcs);
}

#[test]
fn a_member_without_its_bmc_network_is_demoted_again_after_an_outage_of_all_bmcs() {
    let mut mesh = Mesh::with_silent_bmcs(60);
    mesh.member(1).ping_status = 69;
    mesh.member(2).ping_status = 69;
    mesh.until(|mesh| mesh.fitness(3) == Fitness::Fit && mesh.alert(1, "bmcs-silent").is_some());
    mesh.pass(LEASE * 6);

    mesh.member(1).ping_status = 0;
    mesh.member(2).ping_status = 0;
    mesh.until(|mesh| mesh.fitness(3) == Fitness::LacksBmcs && mesh.alert(1, "bmcs-silent").is_none());
}

#[test]
fn a_broken_bmc_program_demotes_a_member_only_while_that_of_another_one_works() {
    let mut mesh = Mesh::with_n1_on_m3(&M3_FIRST);
    mesh.report(3, &[Fault::BmcProgramBroken]);
    mesh.report(2, &[Fault::BmcProgramBroken]);
    mesh.assert_n1_stays(LEASE * 3);
    assert_eq!(mesh.fitness(3), Fitness::LacksBmcs);

    mesh.report(1, &[Fault::BmcProgramBroken]);
    assert_eq!(mesh.fitness(3), Fitness::Fit);
}

#[test]
fn a_drain_warns_only_if_the_next_manager_is_unfit() {
    for is_hung in [false, true] {
        let mut mesh = Mesh::with_n1_on_m3(&["collective.managercandidates=m3,m2", M3_FIRST[1]]);
        if is_hung {
            mesh.hang_disk(2);
            mesh.until(|mesh| mesh.fitness(2) == Fitness::Unfit);
        }
        let notes =
            mesh.execute(Request::Drain(call::Drain { member: name(3), drain: true, now: false })).notes.lines();
        assert_eq!(notes.concat().contains("n1, because m2 is unfit"), is_hung, "{notes:?}");
    }
}
