//! A restore adds what is missing, and replaces nothing that nodes or users depend on. Each test restores several
//! items at once, of which the guard concerns only some, and checks what is stored afterwards.

use collective_api::{OLD_SSH_AUTHORITY, OVERLAY_KEY, SSH_AUTHORITY, internal};
use collective_db::internal_keys::{ASSIGNED_REVISION, DEPLOYMENT, GOOD_REVISION, LAST_BOOT, TRUSTED_HOST_KEY};
use collective_db::restore::{is_revision_record, profile_of};
use collective_inventory::{FileFormat, Replace};

use super::deployments::deployable;
use super::private_files::send_as_undo;
use super::revisions::{ADD, STAGE, image, running};
use super::snapshots::assert_notes;
use super::*;

type Records = BTreeMap<String, String>;

impl Bench {
    fn records(&self, entity: &Entity, is_saved: fn(&str) -> bool) -> Records {
        let all = self.core.view().documents().stored_attributes(entity);
        all.filter(|(key, _)| is_saved(key)).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn profile_records(&self) -> Records {
        self.records(&Entity::Settings, |key| profile_of(key).is_some())
    }

    fn revision_records(&self) -> BTreeMap<String, Records> {
        let of_node = |name: &str| (name.to_owned(), self.records(&Entity::Node(node(name)), is_revision_record));
        ["n1", "n2", "n3", "n4"].map(of_node).into()
    }

    fn setting(&self, key: &str) -> Option<&str> {
        self.core.view().documents().get(&Entity::Settings, key)
    }

    pub(super) fn secret(&mut self, name: &str, attribute: &str) -> String {
        let found = self.ask(ADMIN, &format!("reveal {name} {attribute}"));
        found["nodes"][0]["attributes"][attribute]["value"].as_str().unwrap_or_default().to_owned()
    }

    /// Restores nodes and groups from a dump in Confluent's format, and returns the notes.
    pub(super) fn restore(&mut self, dump: &Value) -> String {
        let format = FileFormat::Confluent;
        let mut inventory = Box::new(collective_inventory::parse(format, &dump.to_string()).expect("a dump"));
        inventory.replace = Replace::All;
        match self.send(ADMIN, Request::from(internal::ImportParsed { inventory, dry_run: false })) {
            Ok(Response::Done(done)) => done.notes.lines().join("\n"),
            other => panic!("{other:?}"),
        }
    }
}

fn restore_revisions(content: &Value) -> String {
    format!("restore-revisions {content}")
}

fn restore_settings(settings: &Value) -> String {
    format!("restore-settings {}", json!({"settings": settings}))
}

fn records_of(profile: &str, all: &Records) -> Records {
    all.clone().into_iter().filter(|(key, _)| profile_of(key) == Some(profile)).collect()
}

#[test]
fn a_missing_profile_returns_with_all_its_versions_and_a_changed_one_is_left_whole() {
    let mut bench = deployable();
    let version = |name: &str, request, system| image(request, system, 1).replace("compute", name);
    for name in ["changed", "missing", "reordered", "same"] {
        bench.prepare(&[&version(name, ADD, 1), &version(name, STAGE, 2)]);
    }
    let saved = bench.profile_records();
    bench.prepare(&["remove-profile changed", &version("changed", ADD, 3), "remove-profile missing"]);
    bench.prepare(&[r#"release-profile {"profile":"reordered"}"#]);
    let before = bench.profile_records();

    bench.prepare(&[&restore_revisions(&json!({"settings": saved, "dry_run": true}))]);
    assert_eq!(bench.profile_records(), before);
    let notes = bench.notes(&restore_revisions(&json!({"settings": saved})));
    let after = bench.profile_records();
    for (name, expected) in [("changed", &before), ("missing", &saved), ("reordered", &before), ("same", &saved)] {
        assert_eq!(records_of(name, &after), records_of(name, expected), "{name}");
    }
    assert_notes(&notes, &["restore DIR --profile changed", "restore DIR --profile reordered"]);
}

#[test]
fn only_nodes_without_a_newer_deployment_or_boot_get_their_revisions_back() {
    let mut old = running();
    old.prepare(&[&image(STAGE, 2, 1), "set n4 deployment.overlays=slurm", "deploy n[1-4] compute"]);
    ["n1", "n2", "n3", "n4"].into_iter().for_each(|name| old.boot(name, ""));
    let mut saved = old.revision_records();
    saved.insert("n0".to_owned(), saved["n4"].clone());

    let mut new = deployable();
    new.prepare(&[&restore_revisions(&json!({"settings": old.profile_records()}))]);
    new.prepare(&["set n[1-4] deployment.profile=compute deployment.overlays=slurm", "deploy n1 compute/wipe"]);
    new.boot("n2", "");
    let before = new.revision_records();
    new.prepare(&[&restore_revisions(&json!({"records": saved}))]);

    let after = new.revision_records();
    assert_eq!([&after["n1"], &after["n2"]], [&before["n1"], &before["n2"]]);
    for name in ["n3", "n4"] {
        for key in ["assigned", "running", "good"] {
            assert_eq!(new.revision(name, key), old.revision(name, key), "{key} of {name}");
        }
        assert_eq!(new.value(name, ASSIGNED_REVISION), old.value(name, ASSIGNED_REVISION));
    }
    assert_eq!(new.value("n0", LAST_BOOT), None, "it does not exist");
}

#[test]
fn neither_an_unfinished_boot_nor_an_older_host_key_is_restored() {
    let mut old = running();
    let ticket = old.begin_boot("n2");
    let mut saved = old.revision_records();
    for records in saved.values_mut() {
        records.insert(TRUSTED_HOST_KEY.to_owned(), "older".to_owned());
    }

    let mut new = deployable();
    let own_key =
        Put { entity: Entity::Node(node("n3")), attribute: TRUSTED_HOST_KEY.into(), value: Some("own".into()) };
    new.core.write_unchecked(vec![own_key]);
    new.work();
    new.prepare(&["set n[1-3] deployment.profile=compute"]);
    new.prepare(&[&restore_revisions(&json!({"settings": old.profile_records(), "records": saved}))]);

    let nodes = ["n1", "n2", "n3"];
    assert_eq!(nodes.map(|name| new.value(name, LAST_BOOT).is_some()), [true, false, true]);
    assert_eq!(nodes.map(|name| new.value(name, TRUSTED_HOST_KEY)), [Some("older"), Some("older"), Some("own")]);
    assert!(new.value("n2", GOOD_REVISION).is_some());
    assert!(new.send(ADMIN, request(&format!("report n2 {ticket} running"))).is_err());
}

#[test]
fn a_restore_with_any_foreign_record_changes_nothing() {
    let old = running();
    let (profiles, records) = (old.profile_records(), old.revision_records());
    let mut arming = records.clone();
    arming.get_mut("n3").expect("a node").insert(DEPLOYMENT.to_owned(), "{}".to_owned());
    let mut renaming = records.clone();
    renaming.get_mut("n3").expect("a node").insert("groups".to_owned(), "rack1".to_owned());
    let mut with_token = profiles.clone();
    with_token.insert("!token/old".to_owned(), "{}".to_owned());

    let mut new = deployable();
    let before = (new.profile_records(), new.revision_records());
    for (settings, records) in [(&profiles, &arming), (&profiles, &renaming), (&with_token, &records)] {
        new.expect(ADMIN, &[(&restore_revisions(&json!({"settings": settings, "records": records})), BAD_DATA)]);
    }
    for invalid in [json!({"!token/old": "{}"}), json!({"zone": "x"}), json!({"!retention/history-days": "0"})] {
        let mut settings = json!({"!hook/early": "x", "action.late": "x"});
        settings.as_object_mut().expect("an object").extend(invalid.as_object().expect("an object").clone());
        new.expect(ADMIN, &[(&restore_settings(&settings), BAD_DATA)]);
    }
    assert_eq!((new.profile_records(), new.revision_records()), before);
    assert_eq!([new.setting("!hook/early"), new.setting("action.late"), new.setting("!token/old")], [None; 3]);
}

#[test]
fn only_actions_and_hooks_replace_settings_that_exist() {
    let existing = ["!hook/b", "!profile/b", "!retention/history-days", "!right/b", "action.b"];
    let missing = ["!hook/c", "!profile/c", "!retention/audit-log-days", "!right/c", "action.c"];
    let with_value = |keys: &[&str], value: &str| Value::from_iter(keys.iter().map(|key| (*key, value)));
    let mut bench = Bench::new();
    bench.prepare(&[&restore_settings(&with_value(&existing, "200"))]);

    let saved = with_value(&[existing, missing].concat(), "100");
    bench.prepare(&[&format!("restore-settings {}", json!({"settings": saved, "dry_run": true}))]);
    assert_eq!(existing.map(|key| bench.setting(key)), [Some("200"); 5]);
    assert_eq!(missing.map(|key| bench.setting(key)), [None; 5]);

    assert_eq!(bench.warnings(&restore_settings(&saved)), "replaced, which cannot be undone: hook b, action b");
    assert_eq!(existing.map(|key| bench.setting(key)), ["100", "200", "200", "200", "100"].map(Some));
    assert_eq!(missing.map(|key| bench.setting(key)), [Some("100"); 5]);
    bench.prepare(&[&restore_settings(&with_value(&existing, ""))]);
    assert_eq!(bench.setting("action.b"), Some("100"), "a blank value deletes nothing");
}

#[test]
fn each_existing_authority_is_kept_with_a_warning_if_the_backup_has_another_one() {
    let mut bench = Bench::new();
    bench.prepare(&["define n[1-6]", &format!("set n[1-5] {SSH_AUTHORITY}=own"), "remove n5"]);
    let with = |authority: &str| json!({SSH_AUTHORITY: {"value": authority}});
    let nodes = json!({
        "n1": with("own"), "n2": with("saved"), "n3": with("saved"), "n4": {}, "n5": with("saved"), "n6": with("saved"),
    });
    let notes = bench.restore(&json!({"nodes": nodes}));

    let stored = ["n1", "n2", "n3", "n4", "n5", "n6"].map(|name| bench.secret(name, SSH_AUTHORITY));
    assert_eq!(stored, ["own", "own", "own", "own", "own", "saved"]);
    let owners = notes.lines().filter_map(|line| line.strip_prefix("warning: the SSH certificate authority of "));
    assert_eq!(
        Vec::from_iter(owners.filter_map(|line| line.split(" is kept").next())),
        ["node n5", "node n2 and 1 more"]
    );
    assert!(notes.contains("authority of node n4 is kept, because installed nodes trust it"), "{notes}");
}

#[test]
fn the_common_keys_are_restored_only_where_they_are_missing() {
    let saved = json!({OVERLAY_KEY: {"value": "saved"}, OLD_SSH_AUTHORITY: {"value": "saved"}});
    for own in [&[][..], &[OVERLAY_KEY], &[OLD_SSH_AUTHORITY], &[OVERLAY_KEY, OLD_SSH_AUTHORITY]] {
        let mut bench = Bench::new();
        own.iter().for_each(|key| bench.prepare(&[&format!("set-group everything {key}=own")]));
        bench.restore(&json!({"nodegroups": {"everything": saved}, "nodes": {"n1": {}}}));
        for key in [OVERLAY_KEY, OLD_SSH_AUTHORITY] {
            assert_eq!(bench.secret("n1", key), if own.contains(&key) { "own" } else { "saved" }, "{own:?}");
        }
    }
}

#[test]
fn an_undo_may_replace_the_key_of_overlays_but_not_the_old_authority() {
    for (key, expected) in [(OVERLAY_KEY, "earlier"), (OLD_SSH_AUTHORITY, "present")] {
        let mut bench = Bench::new();
        bench.prepare(&["define n1", &format!("set-group everything {key}=present")]);
        send_as_undo(&mut bench, ADMIN, &format!("set-group everything {key}=earlier custom.a=1"));
        assert_eq!(bench.secret("n1", key), expected, "{key}");

        send_as_undo(&mut bench, ADMIN, &format!("set-group everything {key}= custom.a=2"));
        assert_eq!(bench.secret("n1", key), expected, "{key} is never cleared");
    }
}

#[test]
fn only_a_host_key_that_its_node_has_reported_survives_a_restore() {
    let mut bench = Bench::new();
    bench.prepare(&["define n[1-4] pubkeys.ssh=current"]);
    let trusted = [("n1", "another"), ("n2", "current"), ("n4", "current")].map(|(name, key)| Put {
        entity: Entity::Node(node(name)),
        attribute: TRUSTED_HOST_KEY.into(),
        value: Some(key.to_owned()),
    });
    bench.core.write_unchecked(trusted.into());
    bench.work();

    let saved = json!({"pubkeys.ssh": {"value": "saved"}, "custom.a": {"value": "saved"}});
    bench.restore(&json!({"nodes": {"n1": saved, "n2": saved, "n3": saved, "n4": saved}}));
    let nodes = ["n1", "n2", "n3", "n4"];
    assert_eq!(nodes.map(|name| bench.value(name, "pubkeys.ssh")), ["saved", "current", "saved", "current"].map(Some));
    assert_eq!(nodes.map(|name| bench.value(name, "custom.a")), [Some("saved"); 4]);
}
