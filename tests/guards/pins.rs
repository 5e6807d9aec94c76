//! Tests of which host key of a node is trusted, and of what keeps and what changes its pinned TPM key.

use collective_db::internal_keys::TRUSTED_HOST_KEY;
use collective_planner::planning::{Plan, Subject};

use super::*;
use crate::deployments::boot_nodes::{list, listed};
use crate::deployments::deployable;
use crate::revisions::{ADD, STAGE, image};

const PIN: &str = "pubkeys.tpm";
const TRUST: &str = r#"trust-host-keys {"nodes":"n1"}"#;

fn proof(host_key: &str, tpm: Option<&str>) -> String {
    let boot_id = format!("boot of {host_key}");
    let proof =
        json!({"node": "n1", "host_key": format!("ssh-ed25519 {host_key}"), "tpm_key": tpm, "boot_id": boot_id});
    format!("record-proof {proof}")
}

fn set_host_key(key: &str) -> String {
    format!("set-attributes {}", json!({"target": {"nodes": "n1"}, "assignments": [format!("pubkeys.ssh={key}")]}))
}

/// Starts with the image `compute`, which no node has.
fn with_image() -> Bench {
    let mut bench = deployable();
    bench.prepare(&[&image(ADD, 1, 1)]);
    bench
}

/// Starts with n1 running an image, with the host key A and no TPM.
fn unpinned() -> Bench {
    let mut bench = with_image();
    bench.prepare(&["deploy n1 compute"]);
    bench.boot_as("A", None);
    assert_eq!(bench.keys(), "A -");
    bench
}

/// Starts with n1 running an image, with the host key A and the TPM `own`.
fn pinned() -> Bench {
    let mut bench = deployable();
    bench.prepare(&[&image(ADD, 1, 1), "deploy n1 compute"]);
    bench.boot_as("A", Some("own"));
    assert_eq!(bench.keys(), "A own");
    bench
}

impl Bench {
    fn boot_as(&mut self, host_key: &str, tpm: Option<&str>) {
        let ticket = self.begin_boot("n1");
        let report = format!("report n1 {ticket} host-key ssh-ed25519 {host_key}");
        self.prepare(&[&report, &proof(host_key, tpm), &format!("report n1 {ticket} running")]);
    }

    /// Begins a boot of n1 that reports a host key, and returns its ticket.
    fn report_key(&mut self, host_key: &str) -> String {
        let ticket = self.begin_boot("n1");
        self.prepare(&[&format!("report n1 {ticket} host-key ssh-ed25519 {host_key}")]);
        ticket
    }

    /// Returns the boot ID with which the boot service compares that of n1.
    fn running_boot_id(&mut self) -> Value {
        let boot_id = self.ask(ADMIN, "boot-settings n1")["running_boot_id"].take();
        assert_eq!(json!(listed(self, "n1").running_boot_id), boot_id);
        boot_id
    }

    /// Returns the trusted host key and the pin of n1.
    fn keys(&self) -> String {
        let [host_key, pin] = [TRUSTED_HOST_KEY, PIN].map(|name| self.value("n1", name).unwrap_or("-"));
        format!("{} {pin}", host_key.replace("ssh-ed25519 ", ""))
    }

    fn pin_state(&mut self) -> Value {
        self.ask(ADMIN, r#"profile-settings {"nodes":"n1"}"#)["nodes"][0]["pin"]["state"].clone()
    }

    fn is_untrusted(&mut self) -> bool {
        self.ask(ADMIN, r#"deployments {"nodes":"n1"}"#)["nodes"][0]["untrusted"] == true
    }
}

#[test]
fn only_the_pinned_tpm_makes_a_host_key_trusted() {
    let mut bench = pinned();
    for start in ["deploy n1 compute", "set n1 deployment.apiarmed=continuous"] {
        for tpm in [Some("other"), None] {
            bench.prepare(&[start]);
            bench.boot_as("X", tpm);
            assert!(bench.is_untrusted());
            assert_eq!((bench.keys().as_str(), bench.value("n1", "pubkeys.ssh")), ("A own", Some("ssh-ed25519 A")));
        }
    }
    bench.boot_as("B", Some("own"));
    assert!(bench.keys() == "B own" && !bench.is_untrusted());
    bench.expect(ADMIN, &[(&proof("A", Some("own")), Some(ErrorCode::ConditionFailed))]);
}

#[test]
fn a_boot_that_skips_its_delivery_is_untrusted_and_an_untrusted_key_pins_nothing() {
    let mut bench = pinned();
    let ticket = bench.begin_boot("n1");
    bench.prepare(&[&format!("report n1 {ticket} host-key ssh-ed25519 X")]);
    assert!(!bench.is_untrusted(), "its proof is yet to come");
    bench.prepare(&[&format!("report n1 {ticket} running")]);
    assert!(bench.is_untrusted());

    bench.prepare(&["clear n1 pubkeys.tpm"]);
    bench.expect(ADMIN, &[(&proof("X", Some("other")), Some(ErrorCode::ConditionFailed))]);
}

#[test]
fn a_trusting_sync_replaces_a_pin_only_by_a_delivery_within_half_an_hour() {
    let mut bench = pinned();
    bench.prepare(&[TRUST]);
    assert_eq!((bench.keys().as_str(), bench.pin_state()), ("A own", json!("replaceable")));
    bench.now.wall.0 += HOUR_MS;
    bench.prepare(&[&proof("A", Some("other"))]);
    assert_eq!(bench.keys(), "A own");

    bench.prepare(&[TRUST, &proof("A", Some("new")), &proof("A", Some("other"))]);
    assert_eq!(bench.keys(), "A new");
    bench.prepare(&[TRUST, &proof("A", None)]);
    assert_eq!(bench.keys(), "A -");
}

#[test]
fn a_pin_survives_an_installer_a_wipe_and_a_rename() {
    let mut bench = pinned();
    bench.prepare(&["deploy n1 os", "start n1 t1", "report n1 t1 host-key ssh-ed25519 I", "report n1 t1 done"]);
    assert_eq!((bench.keys().as_str(), bench.pin_state()), ("I own", json!("suspended")));

    // The key of the installer gets no secrets of an image, and the first stage cannot replace it.
    bench.prepare(&["deploy n1 compute/disk", "start n1 t2", "report n1 t2 host-key ssh-ed25519 X"]);
    assert_eq!(bench.value("n1", "pubkeys.ssh"), Some("ssh-ed25519 I"));
    bench.prepare(&["deploy n1 compute"]);
    bench.boot_as("I", Some("other"));
    assert!(bench.is_untrusted() && bench.keys() == "I own");

    bench.prepare(&["deploy n1 compute/wipe", "start n1 t3", "report n1 t3 done", "rename n1 c1", "rename c1 n1"]);
    assert_eq!(bench.keys(), "- own");
    bench.boot_as("B", Some("own"));
    assert_eq!((bench.keys().as_str(), bench.pin_state()), ("B own", json!("enforced")));
}

#[test]
fn changing_a_pin_or_removing_its_node_needs_the_right_secrets() {
    let mut bench = pinned();
    bench.prepare(&["grant user:ann edit", "grant user:bob edit,secrets"]);
    let changes = ["set n1 pubkeys.tpm=mine", "set n2 pubkeys.tpm=mine", "clear n1 pubkeys.tpm", "remove n1"];
    bench.expect("ann", &changes.map(|line| (line, DENIED)));
    bench.expect("ann", &[("rename n1 c1", OK), ("rename c1 n1", OK), ("set n1 custom.a=b", OK), ("remove n3", OK)]);
    bench.expect("bob", &[(&proof("A", None), DENIED)]);
    bench.expect("bob", &changes.map(|line| (line, OK)));
}

#[test]
fn a_version_that_a_node_only_claims_selects_no_files() {
    let mut bench = pinned();
    let assigned = bench.revision("n1", "assigned");
    bench.prepare(&[&image(STAGE, 2, 2)]);
    let versions = bench.ask(ADMIN, "profiles")["versions"].clone();
    let mut names = versions.as_array().expect("versions").iter().filter(|it| it["profile"]["name"] == "compute");
    let staged = names.find(|it| it["role"] == "current").expect("the newest one")["version"].clone();
    let client = json!({"address": "10.0.0.1", "hwaddr": null});
    let start = json!({"node": "n1", "client": client, "ticket": "t", "version": staged});
    bench.prepare(&[&format!("start-boot {start}")]);

    assert_eq!(bench.ask(ADMIN, r#"revisions {"nodes":"n1"}"#)["nodes"][0]["is_unassigned"], true);
    assert_eq!(bench.ask(ADMIN, "boot-settings n1 t")["profile"], bench.ask(ADMIN, "boot-settings n1")["profile"]);
    collective_api::Topic::OlderOverlay.accept(&mut bench.answers);
    bench.prepare(&["deploy n1 compute@released"]);
    assert_eq!(bench.revision("n1", "sync"), assigned);
}

#[test]
fn a_reported_key_is_trusted_only_in_an_expected_boot_and_with_the_approval_that_the_policy_demands() {
    const A: &str = "ssh-ed25519 A";
    const X: &str = "ssh-ed25519 X";
    for (policy, armed, is_deployed, before, after, is_trusted) in [
        ("tofu", "", true, "", X, true),
        ("tofu", "", true, A, X, true),
        ("tofu", "", false, "", X, false),
        ("tofu", "", false, A, A, false),
        ("tofu", "once", false, A, A, false),
        ("tofu", "continuous", false, A, X, true),
        ("manual", "", true, "", "", false),
        ("manual", "", false, "", "", false),
        ("manual", "continuous", false, "", "", false),
        ("manual", "continuous", true, A, A, false),
        ("manual", "", true, "ssh-rsa X", "ssh-rsa X", false),
        ("manual", "", true, "ssh-ed25519 X root@n1", X, true),
        ("manual", "continuous", false, X, X, true),
        ("manual", "", false, X, X, false),
        ("ca", "", true, "", "", false),
    ] {
        let mut bench = with_image();
        bench.prepare(&[
            &format!("set-group rack1 pubkeys.addpolicy={policy}"),
            &format!("set n1 deployment.apiarmed={armed}"),
            if is_deployed { "deploy n1 compute" } else { "set n1 deployment.profile=compute" },
        ]);
        let ticket = bench.begin_boot("n1");
        bench.prepare(&[&set_host_key(before), &format!("report n1 {ticket} host-key {X}")]);

        let case = format!("{policy}, {armed:?}, deployed: {is_deployed}, {before:?}");
        assert_eq!(bench.value("n1", "pubkeys.ssh").unwrap_or_default(), after, "{case}");
        assert_eq!(bench.keys(), if is_trusted { "X -" } else { "- -" }, "{case}");
        assert_eq!(bench.is_untrusted(), !is_trusted, "{case}");
        bench.prepare(&[TRUST]);
        assert!(bench.keys() == "X -" && !bench.is_untrusted(), "{case}");
    }
}

#[test]
fn an_installer_gets_its_key_trusted_only_if_it_is_no_image_and_needs_no_approval() {
    for (profile, policy, approved, keys) in [
        ("os", "tofu", "", "X -"),
        ("compute/disk", "tofu", "", "- -"),
        ("os", "manual", "", "- -"),
        ("os", "manual", "ssh-ed25519 A", "- -"),
        ("os", "manual", "ssh-ed25519 X", "X -"),
    ] {
        let mut bench = with_image();
        bench.prepare(&[
            &format!("set n1 pubkeys.addpolicy={policy} deployment.apiarmed=continuous"),
            &format!("deploy n1 {profile}"),
            "start n1 t1",
            &set_host_key(approved),
            "report n1 t1 host-key ssh-ed25519 X",
        ]);
        assert_eq!(bench.keys(), keys, "{profile}, {policy}, {approved:?}");
    }
}

#[test]
fn one_start_makes_only_one_key_trusted() {
    let mut bench = with_image();
    bench.prepare(&["deploy n1 compute"]);
    let ticket = bench.report_key("A");
    let report = |key| format!("report n1 {ticket} host-key ssh-ed25519 {key}");
    bench.expect(ADMIN, &[(&report("A"), OK), (&report("X"), Some(ErrorCode::ProofFailed))]);
    assert!(!bench.is_untrusted());
    bench.report_key("X");
    assert!(bench.keys() == "A -" && bench.is_untrusted());
}

#[test]
fn a_system_without_secrets_is_untrusted_only_if_its_key_is_withheld() {
    let mut bench = deployable();
    bench.prepare(&["set n1 deployment.profile=live", &set_host_key("ssh-ed25519 A")]);
    for (key, is_untrusted) in [("A", false), ("X", true)] {
        bench.prepare(&[TRUST]);
        bench.report_key(key);
        assert_eq!(bench.is_untrusted(), is_untrusted, "{key}");
    }
}

#[test]
fn a_key_that_the_pinned_tpm_has_signed_needs_no_approval() {
    let mut bench = pinned();
    bench.prepare(&["set n1 pubkeys.addpolicy=manual"]);
    bench.boot_as("B", Some("own"));
    assert_eq!((bench.keys().as_str(), bench.value("n1", "pubkeys.ssh")), ("B own", Some("ssh-ed25519 B")));
}

#[test]
fn a_key_that_is_no_longer_the_stored_one_proves_nothing() {
    for mut bench in [unpinned(), pinned()] {
        let keys = bench.keys();
        bench.prepare(&[&set_host_key("ssh-ed25519 B")]);
        for tpm in ["own", "other"] {
            bench.expect(ADMIN, &[(&proof("A", Some(tpm)), Some(ErrorCode::ConditionFailed))]);
        }
        assert_eq!(bench.keys(), keys);
    }
}

#[test]
fn a_failed_proof_marks_only_the_boot_that_awaits_it() {
    let mut bench = pinned();
    bench.prepare(&[&proof("A", Some("other"))]);
    assert!(!bench.is_untrusted(), "this boot has shown the TPM");
    bench.report_key("X");
    bench.prepare(&[&proof("A", Some("other"))]);
    assert!(!bench.is_untrusted(), "this boot has another key");
    bench.prepare(&[&proof("X", Some("other"))]);
    assert!(bench.is_untrusted());
    bench.prepare(&[&proof("X", Some("own"))]);
    assert!(bench.keys() == "X own" && !bench.is_untrusted());
}

#[test]
fn a_proof_of_the_running_system_discards_the_key_of_an_impostor_but_not_that_of_a_new_boot() {
    let mut bench = pinned();
    bench.boot_as("X", Some("other"));
    bench.prepare(&[&proof("A", Some("own"))]);
    assert!(!bench.is_untrusted() && bench.running_boot_id().is_null());
    bench.prepare(&[TRUST]);
    assert_eq!(bench.keys(), "A own");

    let mut bench = pinned();
    bench.report_key("B");
    bench.prepare(&[&proof("A", Some("own")), &proof("B", Some("own"))]);
    assert_eq!(bench.keys(), "B own");
}

#[test]
fn a_trusting_sync_lets_only_the_trusted_key_replace_the_pin() {
    let mut bench = pinned();
    bench.prepare(&[TRUST]);
    bench.boot_as("X", Some("other"));
    assert!(bench.keys() == "A own" && bench.is_untrusted());

    // A member of the previous release trusts another key, and leaves the exception.
    let value = Some("ssh-ed25519 X".to_owned());
    bench.core.write_unchecked(vec![Put {
        entity: Entity::Node(node("n1")),
        attribute: TRUSTED_HOST_KEY.into(),
        value,
    }]);
    bench.wake_after(Duration::from_millis(1));
    assert_eq!(bench.pin_state(), "enforced");
}

#[test]
fn a_system_that_is_no_image_suspends_the_pin_until_the_next_proof() {
    let trust = |bench: &mut Bench| bench.ask(ADMIN, r#"deployments {"nodes":"n1"}"#)["nodes"][0]["trust"].take();
    let mut bench = pinned();
    assert_eq!(trust(&mut bench), "tpm");
    bench.prepare(&["deploy n1 live"]);
    bench.report_key("L");
    assert_eq!((bench.keys().as_str(), bench.pin_state()), ("L own", json!("suspended")));
    bench.prepare(&[TRUST]);
    assert_eq!([bench.pin_state(), trust(&mut bench)], ["suspended", "host-key"]);

    bench.prepare(&["deploy n1 compute"]);
    bench.begin_boot("n1");
    assert_eq!(bench.value("n1", "pubkeys.ssh"), Some("ssh-ed25519 L"), "it stays until another one is proven");
    bench.boot_as("L", Some("own"));
    assert_eq!([bench.pin_state(), trust(&mut bench)], ["enforced", "tpm"]);

    bench.prepare(&["clear n1 pubkeys.tpm", &set_host_key("ssh-ed25519 B")]);
    assert_eq!(trust(&mut bench), Value::Null);
}

#[test]
fn a_pin_that_is_set_by_hand_applies_at_once_and_an_empty_one_is_none() {
    let mut bench = with_image();
    bench.prepare(&["set n1 pubkeys.tpm=", "deploy n1 compute"]);
    bench.report_key("A");
    assert_eq!(bench.pin_state(), Value::Null);
    bench.prepare(&[TRUST, "set n1 pubkeys.tpm=own"]);
    assert_eq!((bench.keys().as_str(), bench.pin_state()), ("A own", json!("enforced")));
}

#[test]
fn a_wipe_forgets_the_host_key_of_a_pinned_node() {
    let mut bench = pinned();
    bench.prepare(&["deploy n1 compute/wipe", "start n1 t1", "report n1 t1 done"]);
    assert_eq!(bench.value("n1", "pubkeys.ssh"), None);
}

#[test]
fn an_outdated_member_prevents_a_first_pin_but_not_the_replacement_of_one() {
    let pins = |bench: &Bench, is_outdated: bool| {
        let mut planner = snapshots::planner_of(bench);
        let pending = &mut planner.pending_upgrades;
        let members = if is_outdated { &mut pending.outdated } else { &mut pending.unknown };
        members.push(MemberName::new("mgt2").expect("a valid name"));
        match planner.run(Subject::Request(request(&proof("A", Some("new-tpm"))))) {
            Plan::Write(write) => format!("{write:?}").contains("is known by its TPM"),
            Plan::Reply(Response::Done(_)) => false,
            other => panic!("{other:?}"),
        }
    };
    let bench = unpinned();
    assert!(!pins(&bench, true) && pins(&bench, false));
    let mut bench = pinned();
    bench.prepare(&[TRUST]);
    assert!(pins(&bench, true));
}

#[test]
fn an_import_or_undo_adds_a_pin_but_neither_replaces_nor_clears_one() {
    let mut bench = pinned();
    bench.import(ADMIN, "node,pubkeys.tpm\nn1,other\nn2,first\n", json!({})).expect("a valid file");
    assert_eq!([bench.value("n1", PIN), bench.value("n2", PIN)], [Some("own"), Some("first")]);
    for (pin, is_noted) in [("own", false), ("other", true)] {
        let notes = private_files::send_as_undo(&mut bench, ADMIN, &format!("set n1 pubkeys.tpm={pin} custom.a={pin}"));
        assert_eq!(notes.contains("pubkeys.tpm of n1 is kept"), is_noted, "{notes}");
        assert_eq!([bench.value("n1", PIN), bench.value("n1", "custom.a")], [Some("own"), Some(pin)]);
    }
    private_files::send_as_undo(&mut bench, ADMIN, "clear n1 pubkeys.tpm");
    assert_eq!(bench.keys(), "A own");
    private_files::send_as_undo(&mut bench, ADMIN, "remove n2");
    assert_eq!(bench.value("n2", PIN), None);
}

#[test]
fn a_boot_id_counts_only_for_a_running_boot_that_has_the_trusted_key() {
    for mut bench in [unpinned(), pinned()] {
        assert_eq!(bench.running_boot_id(), "boot of A");
        let known = Vec::from_iter(list(&mut bench, &[]).buckets.iter().map(|bucket| bucket.digest));
        bench.prepare(&[&set_host_key("ssh-ed25519 B")]);
        assert_eq!(bench.running_boot_id(), Value::Null);
        assert!(!list(&mut bench, &known).buckets.is_empty(), "the boot service reads the node again");

        bench.prepare(&[&set_host_key("ssh-ed25519 A")]);
        let ticket = bench.report_key("A");
        bench.prepare(&[&proof("A", Some("own"))]);
        assert_eq!(bench.running_boot_id(), Value::Null);
        bench.prepare(&[&format!("report n1 {ticket} running")]);
        assert_eq!(bench.running_boot_id(), "boot of A");
    }

    let mut bench = unpinned();
    let ticket = bench.report_key("X");
    bench.prepare(&[&format!("report n1 {ticket} running"), &proof("A", None)]);
    assert_eq!(bench.running_boot_id(), Value::Null);
}
