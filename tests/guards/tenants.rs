//! A right for one rack does not reach another rack through names, images or the job store.

use collective_api::token_user;

use super::private_files::store_overlay;
use super::*;

fn tenants() -> Bench {
    let mut bench = Bench::with_racks();
    bench.prepare(&[
        "set-group everything collective.managercandidates=mgt1",
        "set n[1-4] net.ipv4_address=10.0.0.{n1} net.hwaddr=02:00:00:00:00:0{n1}",
        "grant user:ann edit,deploy rack1",
        "grant user:bob look rack2",
    ]);
    bench
}

/// Returns the request for a job that waits for a week after its first node.
fn slow_job(nodes: &str) -> String {
    let job = json!({"nodes": nodes, "run": {"action": "sensors"}, "at_once": 1, "every_ms": 7 * 24 * HOUR_MS});
    format!("submit-job {}", json!({ "job": job }))
}

#[test]
fn a_node_or_group_name_cannot_shadow_a_noderange() {
    let mut bench = tenants();
    bench.expect(ADMIN, &[("rename n1 n3-n4", BAD_DATA), ("rename-group rack1 n3-n4", BAD_DATA)]);
    bench.expect("ann", &[("claim n3-n4 groups=rack1", DENIED), ("claim n3-spare groups=rack1", OK)]);
}

#[test]
fn the_host_names_of_another_rack_cannot_be_taken() {
    let mut bench = tenants();
    bench.prepare(&["set-group rack2 dns.domain=b.example", "set n3 net.ib0.ipv4_address=10.1.0.3"]);
    bench.expect(
        "ann",
        &[
            ("set n1 net.hostname=n3.b.example", DENIED),
            ("set n1 net.hostname=N3-ib0", DENIED),
            ("define N3 groups=rack1", DENIED),
            ("set n1 net.hostname=login", OK),
        ],
    );
}

#[test]
fn the_name_of_a_foreign_bmc_or_of_a_member_cannot_be_taken_in_a_shared_domain() {
    let mut bench = tenants();
    bench.prepare(&["set-group everything dns.domain=hpc.example.", "set n3 bmc=10.2.0.3"]);
    bench.expect(
        "ann",
        &[
            ("set n1 net.hostname=n3-bmc", DENIED),
            ("set n1 net.hostname=n3-bmc.hpc.example", DENIED),
            ("define n3-bmc groups=rack1", DENIED),
            ("set n1 net.hostname=mgt1.hpc.example", DENIED),
            ("set n1 net.hostname=mgt1-gateway.hpc.example", OK),
        ],
    );
}

#[test]
fn a_host_name_is_in_a_domain_that_the_rack_has() {
    let mut bench = tenants();
    bench.prepare(&["set-group rack1 dns.domain=a.example"]);
    bench.expect(
        "ann",
        &[
            ("set n1 net.hostname=ldap.example.org", DENIED),
            ("set n1 bmc=10.2.0.1 net.bmc.hostname=ldap.example.org", DENIED),
            ("set n1 net.hostname=ldap dns.domain=example.org", DENIED),
            ("set-group rack1 dns.domain=example.org", DENIED),
            ("define ldap.example.org groups=rack1", DENIED),
            ("rename n1 ldap.example.org", DENIED),
            ("set n1 net.hostname=localhost", DENIED),
            ("set n1 net.hostname=login.a.example", OK),
            ("remove n[1-2]", OK),
            ("define n5 groups=rack1", OK),
        ],
    );
}

#[test]
fn no_node_enters_a_noderange_on_which_others_rely() {
    let mut bench = tenants();
    bench.prepare(&["define-group gpu,trusted", "set n4 groups=rack2,gpu,trusted ssh.trustnodes=trusted"]);
    bench.expect(
        "ann",
        &[
            ("set n1 groups=rack1,rack2", DENIED),
            ("define n5 groups=rack1,trusted", DENIED),
            ("set n1 groups=rack1,gpu", OK),
        ],
    );
    bench.prepare(&["set n3 ssh.trustnodes=~^submit"]);
    bench.expect("ann", &[("define submit1 groups=rack1", DENIED), ("define other1 groups=rack1", OK)]);
}

#[test]
fn an_image_with_private_files_reaches_only_the_racks_that_were_given_it() {
    let mut bench = tenants();
    let file = json!({"sha256": "0".repeat(64), "bytes": 1});
    let files = json!({"collective-overlay": file, "collective-rootfs": file});
    let profile = json!({"name": "finance", "kind": "diskless", "files": files, "templates": {"boot.ipxe": "boot"}});
    bench.prepare(&[&format!("add-profile {}", json!({ "profile": profile }))]);
    bench.expect("ann", &[("may deploy n1 finance", OK)]);
    bench.prepare(&["set-group everything secret.overlaykey=00", "set-group rack2 deployment.profile=finance"]);
    let ways =
        ["deploy n1 finance", "set n2 deployment.profile=finance", "define n5 groups=rack1 deployment.profile=finance"];
    bench.expect("ann", &ways.map(|way| (way, DENIED)));
    bench.prepare(&["set n1 deployment.profile=finance"]);
    bench.expect("ann", &ways.map(|way| (way, OK)));
}

#[test]
fn kernel_arguments_that_are_code_need_the_right_programs() {
    let mut bench = tenants();
    bench.prepare(&[
        "set-group rack1 custom.kernelargs=memmap=64K$0x18690000",
        "set n2 custom.kernelargs={custom.more}",
    ]);
    bench.expect(
        "ann",
        &[
            ("set n1 custom.kernelargs=collective.target=disk", DENIED),
            ("set n1 custom.kernelargs=&&", DENIED),
            ("set n1 custom.kernelargs=a$(id)", DENIED),
            ("set n2 custom.more=collective.target=disk", DENIED),
            ("set n1 custom.kernelargs=console=ttyS1,115200", OK),
            ("define n5 groups=rack1", OK),
        ],
    );
}

#[test]
fn the_jobs_of_a_token_are_those_of_its_creator() {
    let mut bench = tenants();
    let mut tokens = Vec::new();
    for name in ["first", "second"] {
        let created = bench.ask("ann", &format!("create-token {name} look rack1"));
        tokens.push(token_user(created["token"].as_str().expect("a token")).expect("a token"));
    }
    let id = bench.ask(&tokens[0], &slow_job("rack1"))["jobs"][0]["id"].clone();
    for _ in 1..200 {
        bench.ask(&tokens[0], &slow_job("rack1"));
    }
    let full = Some(ErrorCode::TryAgain);
    bench.expect(&tokens[1], &[(&slow_job("rack1"), full)]);
    bench.expect("ann", &[(&slow_job("rack1"), full)]);
    bench.expect("bob", &[(&slow_job("rack2"), OK)]);

    let cancel = format!("control-job {}", json!({"job": id, "order": "cancel"}));
    for (user, listed, outcome) in [("bob", 1, DENIED), (&tokens[1], 0, DENIED), ("ann", 200, OK)] {
        assert_eq!(bench.ask(user, "jobs")["jobs"].as_array().map(Vec::len), Some(listed), "{user}");
        bench.expect(user, &[(&cancel, outcome)]);
    }
}

#[test]
fn the_size_of_a_users_jobs_is_limited() {
    let mut bench = tenants();
    let arguments = json!({"n1": ["root", "x".repeat(33 << 20)]});
    let job = json!({"nodes": "n1", "run": {"action": "shell"}, "node_arguments": arguments});
    bench.expect(ADMIN, &[(&format!("submit-job {}", json!({ "job": job })), USAGE)]);
}

#[test]
fn a_cancelled_job_counts_against_the_size_for_ten_minutes() {
    let mut bench = tenants();
    bench.prepare(&["grant user:ann run:shell rack1"]);
    let job_of = |mebibytes: usize| {
        let arguments = json!({"n1": ["root", "x".repeat(mebibytes << 20)]});
        let job = json!({"nodes": "n1", "run": {"action": "shell"}, "node_arguments": arguments});
        format!("submit-job {}", json!({ "job": job }))
    };
    bench.expect("ann", &[(&job_of(9), USAGE)]);
    let id = bench.ask("ann", &job_of(5))["jobs"][0]["id"].clone();
    bench.ask("ann", &format!("abort-job {}", json!({ "job": id })));
    // A job counts as unfinished until its running steps have ended.
    bench.work();
    bench.expect("ann", &[(&job_of(5), Some(ErrorCode::TryAgain)), (&slow_job("rack1"), OK)]);
    bench.expect(ADMIN, &[(&job_of(9), OK)]);
    let refusal = bench.send(ADMIN, request(&job_of(24))).expect_err("more than 32 MiB");
    assert_eq!(refusal.message, "your unfinished jobs must not exceed 32 MiB");
    bench.now.wall.0 += 601_000;
    bench.expect("ann", &[(&job_of(5), OK)]);
}

#[test]
fn each_user_has_idempotency_keys_of_their_own() {
    let mut bench = tenants();
    let job = json!({"nodes": "n1", "run": {"action": "sensors"}});
    let line = format!("submit-job {}", json!({"job": job, "idempotency_key": "ticket-7"}));
    let mut id_for = |user| bench.ask(user, &line)["jobs"][0]["id"].clone();
    let first = id_for("ann");
    assert_eq!(id_for("ann"), first);
    assert_ne!(id_for(ADMIN), first);
}

#[test]
fn a_job_is_refused_if_a_selected_name_has_passed_to_another_node() {
    let mut bench = tenants();
    let named_at = bench.core.view().documents().values().named_at(&[node("n1")]).map(|time| time.0);
    let job = json!({"nodes": "n1", "named_at": named_at, "run": {"action": "sensors"}});
    let line = format!("submit-job {}", json!({ "job": job }));
    bench.expect("ann", &[(&line, OK)]);
    bench.prepare(&["rename n1 spare", "rename n2 n1"]);
    bench.expect("ann", &[(&line, Some(ErrorCode::ConditionFailed))]);
}

#[test]
fn the_timeout_of_a_node_does_not_extend_the_trust_in_its_boot() {
    let mut bench = tenants();
    let file = json!({"sha256": "0".repeat(64), "bytes": 1});
    let profile = json!({"name": "os", "kind": "diskless", "files": {"collective-rootfs": file},
        "templates": {"boot.ipxe": "x"}});
    bench.prepare(&[&format!("add-profile {}", json!({ "profile": profile }))]);
    bench.expect("ann", &[("set n[1-2] deployment.timeout=1d", OK), ("deploy n[1-2] os", OK)]);
    for (name, address, minutes, is_trusted) in [("n1", "10.0.0.1", 29, true), ("n2", "10.0.0.2", 31, false)] {
        let start = json!({"node": name, "client": {"address": address, "hwaddr": null}, "ticket": name});
        bench.prepare(&[&format!("start-boot {start}")]);
        bench.now.wall = bench.now.wall.plus(Duration::from_secs(minutes * 60));
        let key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
        bench.prepare(&[&format!("report {name} {name} host-key {key}")]);
        assert_eq!(bench.value(name, collective_db::internal_keys::TRUSTED_HOST_KEY).is_some(), is_trusted, "{name}");
    }
}

#[test]
fn a_node_that_the_trust_list_of_another_rack_names_keeps_its_name() {
    let mut bench = tenants();
    bench.prepare(&["set-group rack2 ssh.trustnodes=rack2,n1"]);
    bench.expect("ann", &[("rename n1 n8", DENIED), ("remove n1", DENIED), ("rename n2 n9", OK)]);
}

#[test]
fn a_trust_list_that_is_already_invalid_does_not_block_renames() {
    let mut bench = tenants();
    bench.prepare(&["set-group rack2 ssh.trustnodes=n4", "remove n4"]);
    bench.expect("ann", &[("rename n1 n8", OK)]);
}

#[test]
fn no_node_enters_a_foreign_group_that_the_templates_of_another_rack_read() {
    let record = json!({"profile": "site", "sha256": "0".repeat(64), "groups": ["nfs"]});
    let is_read = "set n3 deployment.overlays=site";
    for (lines, expected) in [
        (&[is_read][..], DENIED),
        (&["set n2 deployment.overlays=site"], OK),
        (&[is_read, "set n2 groups=rack1,nfs"], OK),
        (&[is_read, "grant user:ann edit nfs"], OK),
    ] {
        let mut bench = tenants();
        bench.prepare(&["define-group nfs,gpu", &store_overlay(false), &format!("record-overlay-groups {record}")]);
        bench.prepare(lines);
        bench.expect("ann", &[("set n1 groups=rack1,gpu", OK), ("set n1 groups=rack1,nfs", expected)]);
    }
}

#[test]
fn whoever_could_submit_a_job_may_pause_and_show_it_but_does_not_list_or_cancel_it() {
    let mut bench = tenants();
    bench.prepare(&["grant user:cy look"]);
    let id = bench.ask(ADMIN, &slow_job("rack1"))["jobs"][0]["id"].clone();
    let order = |order: &str| format!("control-job {}", json!({"job": id, "order": order}));
    let show = format!("jobs {}", json!({ "job": id }));
    for (user, line, shown) in [("ann", &*show, 1), ("ann", "jobs", 0), ("bob", &show, 0)] {
        assert_eq!(bench.ask(user, line)["jobs"].as_array().map_or(0, Vec::len), shown, "{user}: {line}");
    }
    bench.expect("bob", &[(&order("pause"), DENIED)]);
    bench.expect("ann", &[(&order("pause"), OK), (&order("resume"), DENIED), (&order("cancel"), DENIED)]);
    bench.prepare(&["remove rack1"]);
    bench.expect("cy", &[(&order("pause"), DENIED)]);
}

#[test]
fn a_group_that_the_templates_of_another_rack_read_is_foreign_before_it_is_defined() {
    let mut bench = tenants();
    let record = json!({"profile": "site", "sha256": "0".repeat(64), "groups": ["nfs"]});
    bench.prepare(&[
        &store_overlay(false),
        &format!("record-overlay-groups {record}"),
        "set n3 deployment.overlays=site",
    ]);
    bench.expect("ann", &[("define n5 groups=rack1", OK), ("define-group nfs nodes=n1", DENIED)]);
}

#[test]
fn a_removed_node_returns_without_the_right_secrets_only_with_its_former_bmc() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set-group rack1 bmcpass=hush", "set n1 bmc=10.0.0.1", "grant user:ann edit rack1"]);
    bench.expect(
        "ann",
        &[
            ("remove n1", OK),
            ("define n1 groups=rack1 bmc=10.0.0.9", DENIED),
            ("define n1 groups=rack1 bmc=10.0.0.1", OK),
        ],
    );
}
