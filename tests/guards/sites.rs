//! What a partitioned site may change by itself.

use collective_types::roster::testing::site;

use super::revisions::{ADD, ROLL_BACK, STAGE, image, running};
use super::*;

/// Makes the member the only one of a site with n1 and n2, which cannot reach the other voter.
pub(super) fn partition(bench: &mut Bench) {
    bench.restart_with_m2(Role::Voter);
    let north = site("north", &[1], &["n1", "n2", "n9"]);
    let changes = [Change::AddSite { site: north.clone() }, Change::CompleteSite { name: north.name }];
    let next = |roster: Roster, change| roster.next(change, WallTime(0)).expect("the site can be added");
    bench.restart_in(changes.iter().fold(bench.core.view().roster().clone(), next));
}

#[test]
fn a_partitioned_site_changes_only_the_values_of_its_own_nodes() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["rename n4 n5", "create-token ci", "grant ops look"]);
    partition(&mut bench);

    bench.prepare(&["set n1 custom.a=1", "reserve n2"]);
    let refused = [
        "set n1,n3 custom.a=2",
        "set-group rack1 custom.a=1",
        "set n1 bmcpass=first",
        "remove n1",
        "rename n1 n9",
        "create-token cd",
        "revoke-token ci",
        "revoke ops look",
    ];
    bench.expect(ADMIN, &refused.map(|line| (line, Some(ErrorCode::NoQuorum))));
}

#[test]
fn a_partitioned_site_rolls_a_staged_version_out_but_does_not_make_it_the_default() {
    let mut bench = running();
    bench.prepare(&["clear n3 deployment.profile", &image(STAGE, 2, 1)]);
    partition(&mut bench);
    let job = bench.submit(json!({"nodes": "n[1-2]", "deploy": {"profile": "compute"}, "canary": 1}));
    for (name, of_n2) in [("n1", "original"), ("n2", "system2")] {
        bench.work();
        assert_eq!([bench.served("n1"), bench.served("n2")], ["system2", of_n2]);
        bench.boot(name, "");
    }
    assert_eq!(bench.node_states(&job), "done done");
    assert_eq!(bench.revision("n2", "reason"), "it has the staged compute");
    bench.expect(ADMIN, &[(ROLL_BACK, Some(ErrorCode::NoQuorum))]);
}

#[test]
fn a_partitioned_site_warns_if_it_cannot_store_the_version_for_a_waiting_node() {
    let job = json!({"nodes": "n[1-2]", "deploy": {"profile": "compute"}, "canary": 1});
    for (is_partitioned, of_n2) in [(false, "overlay2"), (true, "original")] {
        let mut bench = running();
        bench.prepare(&[&image(ADD, 2, 2)]);
        bench.sync("n2");
        if is_partitioned {
            partition(&mut bench);
        }
        let preview = bench.ask(ADMIN, &format!("preview submit-job {}", json!({"job": job})));
        assert_eq!(preview["notes"].to_string().contains("may return to an older overlay"), is_partitioned);
        bench.submit(job.clone());
        assert_eq!(bench.served("n2"), of_n2);
    }
}

#[test]
fn a_node_is_deployed_unless_another_node_of_its_network_has_its_bmc() {
    let mut bench = running();
    let deploy = |nodes: &str| {
        format!("preview submit-job {}", json!({"job": {"nodes": nodes, "deploy": {"profile": "compute"}}}))
    };
    bench.prepare(&[
        "set n1,n3 bmc=192.0.2.1",
        "set n2 bmc=192.0.2.2",
        "set n3 collective.managercandidates=everything",
    ]);
    bench.expect(ADMIN, &[(&deploy("n[1-2]"), BAD_DATA), (&deploy("n2"), OK)]);

    partition(&mut bench);
    bench.expect(ADMIN, &[(&deploy("n[1-2]"), OK)]);
}
