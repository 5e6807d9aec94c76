//! Tests of what keeps and what changes the pinned TPM key of a node.

use collective_db::internal_keys::TRUSTED_HOST_KEY;

use super::*;
use crate::deployments::deployable;
use crate::revisions::{ADD, STAGE, image};

const PIN: &str = "pubkeys.tpm";
const TRUST: &str = r#"trust-host-keys {"nodes":"n1"}"#;

fn proof(host_key: &str, tpm: Option<&str>) -> String {
    format!("record-proof {}", json!({"node": "n1", "host_key": format!("ssh-ed25519 {host_key}"), "tpm_key": tpm}))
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
