//! Tests of when a node gets an installer, and of what its ticket gives access to.

pub(super) mod boot_nodes;
mod boots;

use collective_db::Received;
use collective_db::internal_keys::DEPLOYMENT;

use super::*;

const BAD_TICKET: Outcome = Some(ErrorCode::ProofFailed);

/// Starts with two racks whose nodes have addresses, the installer `os` and the diskless profile `live`.
pub(super) fn deployable() -> Bench {
    let mut bench = Bench::with_racks();
    bench.prepare(&[
        "set-group everything collective.managercandidates=mgt1",
        "set n[1-4] net.ipv4_address=10.0.0.{n1} net.hwaddr=02:00:00:00:00:0{n1}",
        "add-profile os install INSTALLER",
        "add-profile live diskless LIVE",
    ]);
    bench
}

/// Like [`deployable`], with an installer that has started on n1 with the ticket `t1`.
fn installing() -> Bench {
    let mut bench = deployable();
    bench.prepare(&["deploy n1 os", "start n1 t1", "boot-settings n1 t1"]);
    bench
}

impl Bench {
    /// Returns the state of the last deployment of a node.
    fn state(&mut self, name: &str) -> String {
        let found = self.ask(ADMIN, &format!(r#"deployments {{"nodes":"{name}"}}"#));
        found["nodes"][0]["state"].as_str().unwrap_or("none").to_owned()
    }

    /// Asserts that n1 gets no installer, and that the ticket `t1` opens nothing.
    #[track_caller]
    fn assert_disarmed(&mut self) {
        self.expect(
            ADMIN,
            &[
                ("start n1 t2", NOT_FOUND),
                ("boot-settings n1 t1", BAD_TICKET),
                ("report n1 t1 progress late", BAD_TICKET),
                ("report n1 t1 host-key ssh-ed25519 AAAA", BAD_TICKET),
            ],
        );
        assert_eq!(self.ask(ADMIN, "boot-settings n1")["profile"], Value::Null);
        let listed = self.ask(ADMIN, r#"boot-nodes {"member":"mgt1"}"#);
        let buckets = listed["buckets"].as_array().expect("buckets").iter();
        let mut nodes = buckets.flat_map(|bucket| bucket["nodes"].as_array().expect("nodes"));
        assert_eq!(nodes.find(|found| found["node"] == "n1").expect("n1")["profile"], Value::Null);
        assert!(!["waiting", "installing"].contains(&&*self.state("n1")));
    }

    /// Returns a member that begins with the same data, and whose writes are concurrent with this one's.
    fn fork(&self, run: u8) -> Self {
        let mut next = Self::start(self.core.view().documents().clone(), run, self.now);
        next.requests = 1_000 * u64::from(run);
        next
    }

    /// Receives the changes that another member has made to n1.
    fn receive_from(&mut self, other: &Self) {
        let (documents, shard) = (self.core.documents_mut(), Entity::Node(node("n1")).shard());
        let missing = other.core.view().documents().missing(shard, documents.vector(shard), usize::MAX);
        for bytes in missing.changes().changes {
            let received = documents.receive(shard, Default::default(), &bytes, &|_| true, true);
            let Ok(Received::New(change)) = received else { panic!("{received:?}") };
            documents.durable(&change.id);
        }
    }
}

#[test]
fn each_end_of_a_deployment_withdraws_the_installer_and_its_ticket() {
    for (end, state) in [
        ("cancel n1", "cancelled"),
        ("report n1 t1 done", "done"),
        ("report n1 t1 failed no disk", "failed"),
        ("set n1 deployment.lock=locked", "none"),
        ("set-group rack1 deployment.lock=locked", "none"),
        ("set n1 deployment.pendingprofile=other", "none"),
        ("clear n1 deployment.pendingprofile", "none"),
    ] {
        let mut bench = installing();
        bench.prepare(&[end]);
        assert_eq!(bench.state("n1"), state, "{end}");
        bench.assert_disarmed();
        // No attribute arms it again.
        bench.prepare(&["set n1 deployment.lock=unlocked deployment.pendingprofile=os deployment.state=waiting"]);
        bench.assert_disarmed();
    }
}

#[test]
fn joining_a_locked_group_ends_a_deployment_for_good_and_other_edits_do_not() {
    let mut bench = installing();
    bench.prepare(&["define-group frozen deployment.lock=locked", "set n2 groups,=frozen"]);
    bench.prepare(&["set n1 deployment.lock=unlocked", "clear n1 deployment.lock", "boot-settings n1 t1"]);
    bench.prepare(&["set n1 groups,=frozen", "set n1 groups=rack1"]);
    bench.assert_disarmed();
}

#[test]
fn a_recovery_ends_all_deployments_because_their_end_may_be_lost() {
    let mut bench = installing();
    bench.restart_with_m2(Role::Nonvoting);
    bench.prepare(&["boot-settings n1 t1"]);
    bench.recover();
    bench.assert_disarmed();
    bench.expect(ADMIN, &[("report n1 t1 done", BAD_TICKET), ("deploy n1 os", OK), ("start n1 t3", OK)]);
}

#[test]
fn a_cancellation_overrules_a_deployment_that_arrives_after_it() {
    // Which of the two records sorts first depends on their authors.
    for (deploying, cancelling) in [(2, 3), (3, 2)] {
        let bench = deployable();
        let (mut partitioned, mut bench) = (bench.fork(deploying), bench.fork(cancelling));
        partitioned.prepare(&["deploy n1 os"]);
        bench.prepare(&["cancel n1"]);
        bench.receive_from(&partitioned);
        assert_eq!(bench.core.view().documents().all(&Entity::Node(node("n1")), DEPLOYMENT).len(), 2);
        bench.assert_disarmed();
        bench.prepare(&["deploy n1 os", "start n1 t3"]);
    }
}

#[test]
fn a_concurrent_lock_or_edit_overrules_a_deployment_even_after_it_is_reverted() {
    let bench = deployable();
    let (mut partitioned, mut bench) = (bench.fork(2), bench.fork(3));
    partitioned.prepare(&["deploy n1 os"]);
    bench.prepare(&["set n1 deployment.lock=locked"]);
    bench.receive_from(&partitioned);
    bench.assert_disarmed();
    bench.prepare(&["clear n1 deployment.lock"]);
    bench.assert_disarmed();
}

#[test]
fn a_late_start_does_not_arm_a_cancelled_deployment() {
    let mut bench = deployable();
    bench.prepare(&["deploy n1 os"]);
    let (mut partitioned, mut bench) = (bench.fork(2), bench.fork(3));
    partitioned.prepare(&["start n1 t1"]);
    bench.prepare(&["cancel n1"]);
    bench.receive_from(&partitioned);
    bench.assert_disarmed();
}

#[test]
fn a_reservation_by_another_user_holds_back_the_installer_whatever_the_clocks_show() {
    for later_by_ms in [-60_000, 0, 60_000] {
        let mut bench = deployable();
        bench.prepare(&["deploy n[1-3] os"]);
        bench.now.wall.0 = bench.now.wall.0.saturating_add_signed(later_by_ms);
        bench.expect("admin2", &[("reserve n[1-2]", OK), ("start n1 t1", NOT_FOUND)]);
        bench.expect(ADMIN, &[("start n1 t1", NOT_FOUND), ("reserve n3", OK)]);
        bench.expect("admin2", &[("start n3 t3", OK), ("release n1", OK), ("start n1 t1", OK)]);
        bench.now.wall.0 += HOUR_MS;
        bench.prepare(&["start n2 t2"]);
    }
}

#[test]
fn a_deployment_overrides_reservations_only_on_explicit_request() {
    let mut bench = deployable();
    bench.expect("admin2", &[("reserve n[1-2]", OK), ("deploy n2 os", OK), ("cancel n2", OK)]);
    bench.expect(ADMIN, &[("deploy n2,n3 os", NEEDS_FORCE), ("start n3 t3", NOT_FOUND)]);
    bench.expect(ADMIN, &[("deploy n[1-2] os anyway", OK), ("start n1 t1", OK)]);
    bench.now.wall.0 += 1;
    bench.expect("admin2", &[("reserve n2", OK), ("start n2 t2", NOT_FOUND)]);
}

#[test]
fn a_deployment_of_release_0_4_overrides_only_earlier_reservations() {
    let mut bench = deployable();
    bench.expect("admin2", &[("reserve n1", OK)]);
    bench.now.wall.0 += 1;
    bench.prepare(&["deploy n[1-2] os anyway"]);
    bench.expect("admin2", &[("reserve n2", OK)]);
    for name in ["n1", "n2"] {
        let mut record: Value = serde_json::from_str(bench.value(name, DEPLOYMENT).expect("armed")).expect("JSON");
        record.as_object_mut().and_then(|record| record.remove("reservations")).expect("the newer field");
        let put =
            Put { entity: Entity::Node(node(name)), attribute: DEPLOYMENT.into(), value: Some(record.to_string()) };
        bench.core.write_unchecked(vec![put]);
        bench.wake_after(Duration::from_millis(1));
    }
    bench.expect(ADMIN, &[("start n1 t1", OK), ("start n2 t2", NOT_FOUND)]);
}

#[test]
fn nothing_is_deployed_if_one_node_is_locked_or_unknown_on_the_network() {
    let mut bench = deployable();
    bench.prepare(&["set n2 deployment.lock=autolock,locked", "define n5", "set n3 net.bootable=false"]);
    bench.expect(
        ADMIN,
        &[
            ("deploy n[1-2] os", NEEDS_FORCE),
            ("deploy n[1-2] os anyway", NEEDS_FORCE),
            ("deploy n[1-2] live", NEEDS_FORCE),
            ("deploy n1,n5 os", BAD_DATA),
            ("deploy n1,n3 os", BAD_DATA),
            ("deploy n1 unknown", NOT_FOUND),
            (r#"deploy {"nodes":"n1","profile":"os","dry_run":true}"#, OK),
        ],
    );
    bench.assert_disarmed();
}

#[test]
fn only_a_bootable_interface_of_the_node_starts_its_installer() {
    let start = |name: &str, address: &str, last: Option<u8>| {
        let client = json!({"address": address, "hwaddr": last.map(|last| [2, 0, 0, 0, 0, last])});
        format!("start-installation {}", json!({"node": name, "client": client, "ticket": "t"}))
    };
    let mut bench = deployable();
    bench.prepare(&[
        "set n1 bmc=10.1.0.1 net.bmc.hwaddr=02:00:00:00:00:11",
        "set n1 net.ib0.ipv4_address=10.2.0.1 net.ib0.bootable=false net.off.ipv4_address=10.3.0.1 \
         net.off.ipv4_method=none",
        "set n2 net.ipv4_method=dhcp",
        "deploy n[1-2] os",
    ]);
    bench.expect(
        ADMIN,
        &[
            (&start("n1", "10.0.0.2", None), NOT_FOUND),
            (&start("n1", "10.0.0.2", Some(1)), NOT_FOUND),
            (&start("n1", "10.0.0.1", Some(2)), NOT_FOUND),
            (&start("n1", "10.1.0.1", Some(0x11)), NOT_FOUND),
            (&start("n1", "10.2.0.1", None), NOT_FOUND),
            (&start("n1", "10.3.0.1", None), NOT_FOUND),
            (&start("n1", "10.0.0.1", Some(1)), OK),
            (&start("n2", "10.0.0.2", None), NOT_FOUND),
            (&start("n2", "10.0.0.9", Some(1)), NOT_FOUND),
            (&start("n2", "10.0.0.9", Some(2)), OK),
        ],
    );
}

#[test]
fn only_a_candidate_with_quorum_serves_an_installer() {
    let mut bench = installing();
    bench.restart_with_m2(Role::Nonvoting);
    bench.prepare(&["deploy n2 os", "start n2 t2", "set n2 collective.managercandidates=m2"]);
    bench.expect(ADMIN, &[("start n2 t3", DENIED), ("boot-settings n2 t2", DENIED), ("boot-settings n2", DENIED)]);
    assert_eq!(bench.ask(ADMIN, "boot-settings n1")["stale"], false);

    bench.restart_with_m2(Role::Voter);
    let no_quorum = Some(ErrorCode::NoQuorum);
    bench.expect(
        ADMIN,
        &[("start n1 t3", no_quorum), ("boot-settings n1 t1", no_quorum), ("report n1 t1 done", no_quorum)],
    );
    assert_eq!(bench.ask(ADMIN, "boot-settings n1")["stale"], true);
}

#[test]
fn an_installer_starts_twice_at_most_and_a_new_deployment_counts_anew() {
    let mut bench = installing();
    bench.prepare(&["report n1 t1 progress half", "start n1 t2", "boot-settings n1 t2", "start n1 t3"]);
    assert_eq!(bench.state("n1"), "failed");
    bench.expect(ADMIN, &[("boot-settings n1 t3", BAD_TICKET), ("report n1 t2 done", BAD_TICKET)]);
    bench.assert_disarmed();

    bench.prepare(&["deploy n1 os"]);
    assert_eq!(bench.state("n1"), "waiting");
    bench.expect(ADMIN, &[("boot-settings n1 t1", BAD_TICKET), ("report n1 t1 done", BAD_TICKET)]);
    bench.prepare(&["start n1 t4", "boot-settings n1 t4"]);
}

#[test]
fn a_ticket_opens_only_the_templates_and_password_hashes_of_its_own_installation() {
    let mut bench = installing();
    bench.prepare(&["set n[1-3] crypted.rootpassword=$6$salt$hash bmcpass=hush", "deploy n2 os", "deploy n3 live"]);
    let rows = ["boot-settings n2 t1", "boot-settings n1 t", "boot-settings n1 t11", "boot-settings n3 t1"];
    bench.expect(ADMIN, &rows.map(|line| (line, BAD_TICKET)));
    bench.expect(ADMIN, &[("report n2 t1 done", BAD_TICKET), ("report n1 t2 done", BAD_TICKET)]);
    for (line, expected) in [
        ("boot-settings n1 t1", [true, false, true]),
        ("boot-settings n1", [false, false, false]),
        ("boot-settings n3", [false, true, false]),
        ("profiles", [false, false, false]),
    ] {
        let shown = bench.ask(ADMIN, line).to_string();
        assert_eq!(["INSTALLER", "LIVE", "$6$salt$hash"].map(|text| shown.contains(text)), expected, "{line}");
        assert!(!shown.contains("hush") && !shown.contains("secret."), "{line}: {shown}");
    }
    let n1 = Entity::Node(node("n1"));
    let mut stored = bench.core.view().documents().stored_attributes(&n1);
    assert!(stored.all(|(_, value)| !value.contains("\"t1\"")), "only the hash of a ticket is stored");
}

#[test]
fn only_the_same_report_may_be_repeated_after_the_end() {
    let (done, failed) = ("report n1 t1 done", "report n1 t1 failed why");
    installing().expect(ADMIN, &[(done, OK), (done, OK), ("report n1 t2 done", BAD_TICKET), (failed, BAD_TICKET)]);
    installing().expect(ADMIN, &[(failed, OK), (failed, OK), (done, BAD_TICKET)]);
    installing().expect(ADMIN, &[("cancel n1", OK), (done, BAD_TICKET), (failed, BAD_TICKET)]);
}

#[test]
fn an_installed_node_is_not_installed_again_and_autolock_locks_only_after_success() {
    let mut bench = installing();
    bench.prepare(&["set n[1-2] deployment.lock=autolock", "deploy n[2-3] os", "start n2 t2", "start n3 t3"]);
    bench.prepare(&["report n1 t1 done", "report n2 t2 failed why", "report n3 t3 done"]);
    let values = |attribute| ["n1", "n2", "n3"].map(|name| bench.value(name, attribute));
    assert_eq!(values("deployment.lock"), [Some("locked"), Some("autolock"), None]);
    assert_eq!(values("deployment.profile"), [Some("os"), None, Some("os")]);
    assert_eq!(values("deployment.pendingprofile"), [None; 3]);
    assert_eq!(bench.ask(ADMIN, "boot-settings n3")["profile"], Value::Null);
}

#[test]
fn a_diskless_deployment_replaces_an_armed_installer() {
    let mut bench = installing();
    bench.expect(ADMIN, &[("deploy n1 live", OK), ("start n1 t2", NOT_FOUND), ("boot-settings n1 t1", BAD_TICKET)]);
    assert_eq!(bench.ask(ADMIN, "boot-settings n1")["profile"]["name"], "live");
}

#[test]
fn a_start_forgets_the_host_key_and_only_a_plain_key_replaces_it() {
    let mut bench = installing();
    let long = format!("report n1 t1 host-key ssh-rsa {}", "A".repeat(2_041));
    let wrong = ["report n1 t1 host-key ssh-rsa {bmcpass}", "report n1 t1 host-key other AAAA", &long];
    bench.expect(ADMIN, &wrong.map(|line| (line, BAD_DATA)));
    bench.prepare(&["report n1 t1 host-key ssh-ed25519 AAAA root@n1"]);
    assert_eq!(bench.value("n1", "pubkeys.ssh"), Some("ssh-ed25519 AAAA"));
    bench.prepare(&["start n1 t2"]);
    assert_eq!(bench.value("n1", "pubkeys.ssh"), None);
}

#[test]
fn a_profile_in_use_is_neither_removed_nor_turned_into_another_kind() {
    let mut bench = installing();
    bench.prepare(&["deploy n2 live"]);
    bench.expect(
        ADMIN,
        &[
            ("add-profile os install OTHER", NEEDS_FORCE),
            ("remove-profile os", NEEDS_FORCE),
            ("add-profile os install INSTALLER", OK),
            ("add-profile live install LIVE", NEEDS_FORCE),
            ("remove-profile live", NEEDS_FORCE),
            ("add-profile live diskless NEWER", OK),
            ("report n1 t1 done", OK),
            // The installed node would boot it from the network.
            ("add-profile os diskless INSTALLER", NEEDS_FORCE),
            ("add-profile os install OTHER", OK),
            ("remove-profile os", OK),
            ("add-profile ../os install OTHER", BAD_DATA),
        ],
    );
}

#[test]
fn a_profile_that_was_replaced_concurrently_is_not_installed() {
    let bench = deployable();
    let (mut partitioned, mut bench) = (bench.fork(2), bench.fork(3));
    partitioned.prepare(&["deploy n1 os"]);
    bench.prepare(&["add-profile os install OTHER"]);
    bench.receive_from(&partitioned);
    assert_eq!(bench.state("n1"), "waiting");
    bench.prepare(&["start n1 t1"]);
    assert_eq!(bench.state("n1"), "failed");
    bench.assert_disarmed();
}

#[test]
fn a_deployment_follows_a_rename() {
    let mut bench = installing();
    bench.prepare(&["rename n1 n9", "define n1 net.ipv4_address=10.0.0.1 deployment.pendingprofile=os"]);
    bench.prepare(&["boot-settings n9 t1"]);
    bench.assert_disarmed();
}

#[test]
fn a_node_that_is_defined_again_has_no_deployment() {
    let mut bench = installing();
    bench.expect(ADMIN, &[("remove n1", OK), ("start n1 t2", NOT_FOUND), ("report n1 t1 done", BAD_TICKET)]);
    bench.prepare(&["define n1 net.ipv4_address=10.0.0.1 deployment.pendingprofile=os"]);
    bench.assert_disarmed();
}

impl Bench {
    /// Boots a node from the network, and returns the script of the version that it gets.
    fn boots(&mut self, name: &str) -> String {
        let found = self.ask(ADMIN, &format!("boot-settings {name}"));
        let client = format!(r#"{{"address":"10.0.0.{}","hwaddr":null}}"#, &name[1..]);
        self.prepare(&[&format!(r#"start-boot {{"node":"{name}","client":{client},"ticket":"t"}}"#)]);
        found["profile"]["templates"]["boot.ipxe"].as_str().expect("a script").to_owned()
    }

    fn stage(&mut self, script: &str) {
        let profile = format!(r#"{{"name":"live","kind":"diskless","templates":{{"boot.ipxe":"{script}"}}}}"#);
        self.prepare(&[&format!(r#"add-profile-for-deployment {{"profile":{profile}}}"#)]);
    }
}

#[test]
fn a_staged_version_reaches_only_the_nodes_to_which_it_is_deployed() {
    let mut bench = deployable();
    bench.prepare(&["deploy n[1-3] live", "set n4 deployment.profile=live"]);
    assert_eq!(["n1", "n2"].map(|name| bench.boots(name)), ["LIVE"; 2]);
    bench.stage("V2");
    bench.prepare(&["deploy n1 live"]);
    assert_eq!(["n1", "n2", "n3"].map(|name| bench.boots(name)), ["V2", "LIVE", "LIVE"]);
    bench.stage("V3");
    assert_eq!(["n1", "n2", "n4"].map(|name| bench.boots(name)), ["V2", "LIVE", "LIVE"]);
    bench.prepare(&["add-profile live diskless V4"]);
    assert_eq!(["n1", "n2"].map(|name| bench.boots(name)), ["V4"; 2]);
}

#[test]
fn an_unfinished_rollout_keeps_only_its_own_nodes_on_their_version() {
    let mut bench = deployable();
    bench.prepare(&["deploy n[1-3] live"]);
    assert_eq!(["n2", "n3"].map(|name| bench.boots(name)), ["LIVE"; 2]);
    bench.prepare(&[
        "add-profile live diskless V2",
        r#"submit-job {"job":{"nodes":"n1,n2","deploy":{"profile":"live"},"canary":1}}"#,
    ]);
    assert_eq!(["n2", "n3"].map(|name| bench.boots(name)), ["LIVE", "V2"]);
}

#[test]
fn changing_the_mac_serial_or_disk_of_a_node_permanently_disarms_its_deployment() {
    for change in ["net.hwaddr=02:00:00:00:00:99", "id.serial=other", "deployment.storage=sdb"] {
        let mut bench = deployable();
        let confirmed = "set n1 id.serial=first deployment.storage=sda net.hwaddr=02:00:00:00:00:01";
        bench.prepare(&[confirmed, "deploy n1 os", "set n1 net.mtu=9000 id.uuid=3f2a9c01-0000-4000-8000-000000000001"]);
        assert_eq!(bench.state("n1"), "waiting");
        bench.prepare(&[&format!("set n1 {change}"), confirmed]);
        bench.assert_disarmed();
    }
}

#[test]
fn a_machine_that_was_replaced_concurrently_is_not_erased() {
    let bench = deployable();
    let (mut partitioned, mut bench) = (bench.fork(2), bench.fork(3));
    partitioned.prepare(&["deploy n1 os"]);
    bench.prepare(&["set n1 net.hwaddr=02:00:00:00:00:99"]);
    bench.receive_from(&partitioned);
    bench.prepare(&["start n1 t1"]);
    bench.assert_disarmed();
}

#[test]
fn a_boot_that_nobody_started_replaces_only_a_key_that_is_neither_trusted_nor_set_by_hand() {
    let mut bench = installing();
    let mut boots = 0;
    let mut boot = |bench: &mut Bench, key: &str| {
        boots += 1;
        let ticket = format!("b{boots}");
        let start = json!({"node": "n2", "client": {"address": "10.0.0.2", "hwaddr": null}, "ticket": ticket});
        bench.prepare(&[&format!("start-boot {start}"), &format!("report n2 {ticket} host-key ssh-ed25519 {key}")]);
        bench.value("n2", "pubkeys.ssh").expect("it is set").replace("ssh-ed25519 ", "")
    };
    let trust = r#"trust-host-keys {"nodes":"n2"}"#;
    bench.prepare(&["set n2 deployment.profile=live"]);
    assert_eq!([boot(&mut bench, "A"), boot(&mut bench, "B")], ["A", "B"]);

    bench.prepare(&[trust]);
    assert_eq!([boot(&mut bench, "C"), boot(&mut bench, "D")], ["B", "B"]);
    bench.prepare(&[trust]);
    assert_eq!(bench.value("n2", "pubkeys.ssh"), Some("ssh-ed25519 D"));

    bench.prepare(&["set n2 pubkeys.ssh=SHA256:pinned"]);
    assert_eq!(boot(&mut bench, "E"), "SHA256:pinned");
    // A key that is set after the boot is the one that the user means.
    bench.prepare(&[r#"set-attributes {"target":{"nodes":"n2"},"assignments":["pubkeys.ssh=ssh-ed25519 F"]}"#, trust]);
    assert_eq!(bench.value("n2", collective_db::internal_keys::TRUSTED_HOST_KEY), Some("ssh-ed25519 F"));

    bench.prepare(&["deploy n2 live"]);
    assert_eq!(boot(&mut bench, "G"), "G");
}
