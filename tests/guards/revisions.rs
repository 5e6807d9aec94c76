//! Which revision a node is assigned after imports, rollouts and rollbacks, and whose private files it may get.

mod addresses;
mod checks;
mod failed_units;
mod holds;
mod job_writes;
mod listing;
mod parts;
mod release_0_6;
mod releases;
mod removed_nodes;
mod rollbacks;
mod staging;
mod stories;
mod transcript;
mod wipes;

use collective_api::revision::Revision;

use super::*;
use crate::deployments::deployable;

pub(super) const ADD: &str = "add-profile";
pub(super) const STAGE: &str = "add-profile-for-deployment";
pub(super) const TO_ALL: &str = "add-overlay-to-all-versions";
pub(super) const ROLL_BACK: &str = r#"roll-back-profile {"profile":"compute"}"#;
pub(super) const MUNGE: &str = "failed units: munge.service\nmunge.service: no key";

fn file(digit: u8) -> Value {
    json!({"sha256": digit.to_string().repeat(64), "bytes": 1})
}

/// Returns the request that publishes a system of the image `compute` with an overlay.
pub(super) fn image(request: &str, system: u8, overlay: u8) -> String {
    let files = json!({"collective-rootfs": file(system), "collective-overlay": file(overlay)});
    let profile = json!({"name": "compute", "kind": "diskless", "files": files, "templates": {"boot.ipxe": "wipe"}});
    format!("{request} {}", json!({ "profile": profile }))
}

/// Returns the request that publishes a version of the named overlay `slurm`. Version 9 has private files.
fn slurm(request: &str, version: u8) -> String {
    let files = json!({"collective-overlay": file(version)});
    let mut profile = json!({"name": "slurm", "kind": "diskless", "files": files, "templates": {"boot.ipxe": ""}});
    if version == 9 {
        profile["templates"]["has-private-files"] = json!("");
    }
    format!("{request} {}", json!({ "profile": profile }))
}

/// Starts with n1 to n3 running the first versions of `compute`, of its overlay and of `slurm`.
pub(super) fn running() -> Bench {
    let mut bench = deployable();
    bench.prepare(&[
        &image(ADD, 1, 1),
        &slurm(ADD, 1),
        "set n[1-3] deployment.overlays=slurm",
        "deploy n[1-3] compute",
    ]);
    bench.boot_all();
    bench
}

impl Bench {
    /// Returns the name of the revision that a node gets at its next boot.
    pub(super) fn served(&mut self, name: &str) -> String {
        let found = self.ask(ADMIN, &format!("boot-settings {name}"));
        let digit = |file: &str| &found["profile"]["files"][file]["sha256"].as_str().expect("a hash")[..1];
        let revision = found["attributes"]["deployment.revision"].as_str().and_then(Revision::parse);
        let named = revision.and_then(|revision| revision.overlays["slurm"].chars().last());
        let digits =
            format!("{}{}{}", digit("collective-rootfs"), digit("collective-overlay"), String::from_iter(named));
        transcript::revision_name(&digits)
    }

    pub(super) fn all_served(&mut self) -> [String; 3] {
        ["n1", "n2", "n3"].map(|name| self.served(name))
    }

    /// Begins a boot, and returns its ticket.
    pub(super) fn begin_boot(&mut self, name: &str) -> String {
        let ticket = format!("t{}", self.requests);
        let client = json!({"address": format!("10.0.0.{}", &name[1..]), "hwaddr": null});
        self.prepare(&[&format!("start-boot {}", json!({"node": name, "client": client, "ticket": ticket}))]);
        ticket
    }

    /// Boots a node, which reports these units.
    pub(super) fn boot(&mut self, name: &str, units: &str) {
        let ticket = self.begin_boot(name);
        self.prepare(&[
            &format!("report {name} {ticket} progress {units}"),
            &format!("report {name} {ticket} running"),
        ]);
    }

    fn boot_all(&mut self) {
        for name in ["n1", "n2", "n3"] {
            self.boot(name, "");
        }
    }

    pub(super) fn revision(&mut self, name: &str, key: &str) -> String {
        let found = self.ask(ADMIN, &format!(r#"revisions {{"nodes":"{name}"}}"#));
        match &found["nodes"][0][key] {
            Value::Array(items) if !items.is_empty() => json!(items).to_string(),
            value => value.as_str().unwrap_or_default().to_owned(),
        }
    }

    pub(super) fn sync(&mut self, name: &str) {
        let revision = self.revision(name, "sync");
        self.prepare(&[&format!("record-sync {}", json!({"node": name, "revision": revision}))]);
    }
}

#[test]
fn staged_overlays_reach_a_node_only_with_its_deployment() {
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 1, 2), &slurm(STAGE, 2), "deploy n[1-2] compute", "cancel n2"]);
    assert_eq!(bench.all_served(), ["overlay2+slurm2", "original", "original"]);
    for name in ["n1", "n2", "n3"] {
        assert_eq!(bench.revision(name, "sync"), bench.revision(name, "good"), "{name} has not booted them");
    }
}

#[test]
fn a_new_overlay_releases_no_staged_image() {
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 2, 1), "deploy n1 compute", &image(STAGE, 2, 2), "deploy n1 compute"]);
    assert_eq!(bench.all_served(), ["system2+overlay2", "original", "original"]);
    bench.prepare(&[&image(ADD, 3, 2), &image(STAGE, 2, 2)]);
    assert_eq!(bench.all_served(), ["system3+overlay2"; 3]);
}

#[test]
fn a_staged_version_becomes_the_default_when_its_last_node_succeeds() {
    for (units, expected) in [("", "system2+no-slurm"), (MUNGE, "original+no-slurm")] {
        let mut bench = running();
        bench.prepare(&[&image(STAGE, 2, 1), "deploy n[1-3] compute"]);
        bench.boot("n1", "");
        bench.boot("n2", units);
        bench.boot("n3", "");
        bench.prepare(&["set n4 deployment.profile=compute"]);
        assert_eq!(bench.served("n4"), expected);
    }
}

#[test]
fn a_rollback_returns_to_the_last_combination_that_worked() {
    for request in [ADD, STAGE] {
        for changes in [
            vec![image(request, 2, 2)],
            vec![image(request, 1, 2)],
            vec![image(request, 2, 1), image(STAGE, 3, 2), image(request, 4, 3)],
        ] {
            let mut bench = running();
            for change in &changes {
                bench.prepare(&[change, "deploy n1 compute"]);
                bench.boot("n1", MUNGE);
            }
            let both = r#"roll-back-profile {"profile":"compute","system":true,"overlay":true}"#;
            bench.prepare(&[both, "deploy n1 compute"]);
            assert_eq!(bench.all_served(), ["original"; 3], "{changes:?}");
            bench.expect(ADMIN, &[(both, NOT_FOUND)]);
        }
    }
}

#[test]
fn a_rollback_after_a_complete_rollout_brings_back_only_the_images_own_overlay_of_the_last_sync() {
    let mut bench = running();
    bench.prepare(&[&image(ADD, 1, 2)]);
    bench.sync("n1");
    bench.prepare(&[&image(STAGE, 2, 2), &slurm(STAGE, 2), "deploy n[1-3] compute"]);
    bench.boot_all();
    bench.prepare(&[ROLL_BACK]);
    assert_eq!(bench.all_served(), ["overlay2+slurm2"; 3]);
}

#[test]
fn a_rollback_to_an_earlier_staged_version_leaves_that_staged() {
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 2, 1), "deploy n[1-2] compute"]);
    bench.boot_all();
    bench.prepare(&[&image(STAGE, 3, 1), "deploy n1 compute", ROLL_BACK]);
    assert_eq!(bench.all_served(), ["system2", "system2", "original"]);
    bench.prepare(&[ROLL_BACK]);
    assert_eq!(bench.all_served(), ["original"; 3]);
}

#[test]
fn a_rollout_holds_the_nodes_that_it_has_not_reached_until_a_newer_order() {
    let mut bench = running();
    bench.prepare(&[&image(ADD, 2, 1)]);
    let job = bench.roll_out("compute");
    bench.boot("n1", MUNGE);
    bench.work();
    bench.prepare(&["deploy n2 compute"]);
    let imported = bench.ask(ADMIN, &image(ADD, 3, 1));
    assert!(imported["notes"].to_string().contains(&format!("job {job} keeps n3")), "{imported}");
    assert_eq!(bench.all_served(), ["system3", "system3", "original"]);
    bench.control(&job, "cancel");
    assert_eq!(bench.served("n3"), "system3");
}

#[test]
fn neither_a_cancellation_nor_a_new_overlay_spreads_the_image_of_a_failed_rollout() {
    let mut bench = running();
    bench.prepare(&[&image(ADD, 2, 1)]);
    let job = bench.roll_out("compute");
    bench.boot("n1", MUNGE);
    bench.control(&job, "cancel");
    bench.prepare(&[&image(ADD, 2, 2)]);
    assert_eq!(bench.all_served(), ["system2+overlay2", "original", "original"]);
}

#[test]
fn a_rollout_of_a_sync_assigns_staged_overlays_but_no_staged_image() {
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 2, 2), &slurm(STAGE, 2)]);
    bench.submit(json!({"nodes": "n[1-3]", "run": {"action": "os-sync"}, "check": {"action": "probe"}, "canary": 1}));
    bench.work_with(&[("n1 probe", Ok(1))]);
    assert_eq!(bench.all_served(), ["slurm2", "original", "original"]);
}

#[test]
fn a_rollback_skips_a_version_that_has_failed_its_check_unless_a_retry_has_passed() {
    for (order, expected) in [("pause", "original"), ("retry", "system2")] {
        let mut bench = running();
        bench.prepare(&[&image(ADD, 2, 1)]);
        let job = bench.submit(json!({"nodes": "n1", "deploy": {"profile": "compute"}, "check": {"action": "probe"}}));
        bench.work();
        bench.boot("n1", "");
        bench.work_with(&[("n1 probe", Ok(1))]);
        assert_eq!(bench.revision("n1", "reason"), "it has failed its check");
        bench.control(&job, order);
        bench.prepare(&[&image(ADD, 3, 1), ROLL_BACK]);
        assert_eq!(bench.served("n3"), expected);
    }
}

#[test]
fn no_sync_rolls_out_an_overlay_that_has_broken_a_boot() {
    for (name, units, expected) in [("n1", MUNGE, "original"), ("n2", MUNGE, "original"), ("n1", "", "slurm2")] {
        let mut bench = running();
        bench.prepare(&[&slurm(STAGE, 2), &format!("deploy {name} compute")]);
        bench.boot(name, units);
        bench.submit(json!({"nodes": "n[1-3]", "run": {"action": "os-sync"}, "canary": 1}));
        bench.work();
        assert_eq!(bench.served("n3"), expected);
    }
}

#[test]
fn the_records_of_release_0_6_give_each_node_the_version_that_it_had() {
    for request in [STAGE, ADD] {
        let mut bench = running();
        bench.prepare(&[&image(request, 2, 1)]);
        let job = bench.roll_out("compute");
        bench.boot("n1", MUNGE);
        bench.work();
        let mut puts = vec![Put::setting("!profile-changes/compute", None)];
        let job = collective_planner::jobs::record::JobName::new(&job, None);
        for name in ["n1", "n2", "n3", job.as_claim().as_str()] {
            let entity = Entity::Node(node(name));
            for (key, value) in bench.core.view().documents().stored_attributes(&entity) {
                let unknown = |text: String, field: &&str| text.replace(&format!("\"{field}\""), "\"unknown\"");
                let old = ["has_assignment", "observed", "parts"].iter().fold(value.to_owned(), unknown);
                if key.starts_with("!revision") || old != value {
                    let value = (!key.starts_with("!revision")).then_some(old);
                    puts.push(Put { entity: entity.clone(), attribute: key.into(), value });
                }
            }
        }
        bench.core.write_unchecked(puts);
        bench.work();
        assert_eq!(bench.value("n2", "!revision-assigned"), None);
        assert_eq!(bench.all_served(), ["system2", "original", "original"], "{request}");
        bench.prepare(&[ROLL_BACK]);
        assert_eq!(bench.all_served(), ["original"; 3], "{request}");
    }
}

#[test]
fn an_image_that_cannot_select_disks_wipes_only_all_of_them() {
    let mut bench = running();
    bench.prepare(&["set n1 deployment.wipedisks=sda"]);
    bench.expect(ADMIN, &[("deploy n1 compute/wipe", BAD_DATA), ("deploy n2 compute/wipe", OK), ("cancel n2", OK)]);
    bench.prepare(&[&image(ADD, 1, 1).replace("wipe", "wipedisks"), "deploy n1 compute/wipe"]);
}

/// Starts with the tenant ann of rack1, where only rack2 has the overlay `slurm`.
fn with_tenant() -> Bench {
    let mut bench = running();
    bench.prepare(&["clear rack1 deployment.overlays", "grant user:ann edit,deploy rack1"]);
    bench
}

const ADD_KEY: &str = "set-group everything secret.overlaykey=00";

#[test]
fn an_overlay_that_a_tenant_has_taken_or_named_early_brings_no_later_private_files() {
    let mut bench = with_tenant();
    bench.expect("ann", &[("set n1 deployment.overlays=slurm,future", OK)]);
    bench.prepare(&[ADD_KEY, &slurm(ADD, 9)]);
    bench.expect("ann", &[("set n2 deployment.overlays=other", DENIED), ("set n2 deployment.overlays=slurm", OK)]);
    assert_eq!(
        ["n1", "n2", "n3"].map(|name| bench.revision(name, "withheld")),
        [r#"["future","slurm"]"#, r#"["slurm"]"#, ""]
    );
    let allow = r#"allow-private-files {"profile":"slurm","nodes":"n2"}"#;
    bench.expect("ann", &[(allow, DENIED)]);
    bench.prepare(&[allow]);
    assert_eq!(bench.revision("n2", "withheld"), "");
}

#[test]
fn a_tenant_can_reassign_its_former_overlays_and_profile_unless_an_admin_removed_them() {
    let mut bench = with_tenant();
    let give = "set rack1 deployment.overlays=slurm";
    let take = "clear rack1 deployment.overlays";
    bench.prepare(&[ADD_KEY, &slurm(ADD, 9), give]);
    bench.expect("ann", &[(take, OK), ("deploy rack1 live", OK), ("deploy rack1 compute", OK), (give, OK)]);
    assert_eq!(bench.revision("n1", "withheld"), r#"["live"]"#);
    bench.prepare(&[take, "deploy rack1 live"]);
    bench.expect("ann", &[(give, DENIED), ("deploy rack1 compute", DENIED)]);
}

#[test]
fn staging_and_rollbacks_need_the_right_programs() {
    let mut bench = with_tenant();
    bench.prepare(&["grant user:bob programs"]);
    bench.expect("bob", &[(&image(STAGE, 2, 1), OK)]);
    bench.expect("ann", &[(ROLL_BACK, DENIED), (r#"record-sync {"node":"n1","revision":"compute@1"}"#, DENIED)]);
    bench.expect("bob", &[(ROLL_BACK, OK)]);
}

#[test]
fn a_sync_is_recorded_only_for_a_stored_revision_of_the_running_image() {
    let mut bench = running();
    bench.prepare(&[&image(ADD, 1, 1).replace("compute", "login"), "deploy n2 login"]);
    bench.boot("n2", "");
    let record = |revision: &str| format!("record-sync {}", json!({"node": "n1", "revision": revision}));
    let [own, other] = ["n1", "n2"].map(|name| record(&bench.revision(name, "sync")));
    bench.expect(ADMIN, &[(&record("compute@1"), NOT_FOUND), (&other, Some(ErrorCode::ConditionFailed)), (&own, OK)]);
}

#[test]
fn the_groups_of_an_overlay_need_a_valid_name_and_hash() {
    let mut bench = running();
    for (profile, length, outcome) in
        [("slurm", 64, OK), ("slurm", 63, BAD_DATA), ("a b", 64, BAD_DATA), ("a/b", 64, BAD_DATA)]
    {
        let record = json!({"profile": profile, "sha256": "1".repeat(length), "groups": ["rack1"]});
        bench.expect(ADMIN, &[(&format!("record-overlay-groups {record}"), outcome)]);
    }
}
