//! Tests that revisions and withheld private files outlast other commands, and that tenants cannot disturb templates.

use data_encoding::BASE64;

use super::images::Rack;
use super::*;
use crate::support::test_member::three;

/// The user ID of a tenant.
const TENANT: u32 = 61_001;

/// Starts a rack in which the tenant may edit n1.
fn rack_with_tenant() -> Option<Rack> {
    if !nix::unistd::geteuid().is_root() {
        test_support::skip("only root can run commands as other users");
        return None;
    }
    let rack = Rack::start()?;
    ok(&rack.member, &format!("rights grant {TENANT} edit --nodes n1"));
    Some(rack)
}

/// Returns whether a sync sends a file with this text to n1.
fn syncs(member: &TestMember, text: &str) -> bool {
    ok(member, "wait --managed");
    ok(member, "os sync n1 --trust");
    let sent = fs::read_to_string(member.home().join("sent")).expect("the manager has logged in");
    fs::remove_file(member.home().join("sent")).expect("our directory");
    sent.contains(&BASE64.encode(text.as_bytes()))
}

#[test]
fn a_sync_withholds_private_files_even_after_an_undo_or_restore() {
    let Some(rack) = rack_with_tenant() else { return };
    let member = &rack.member;
    ok(member, "deploy n1 compute");
    assert!(rack.boot(1));
    rack.add_overlay("shared", &[("note", "public")]);
    run(client_of(member, TENANT).args(["attrib", "n1", "deployment.overlays=shared"])).good();
    rack.add_overlay("shared", &[("note", "public"), ("late", "hush-late"), (".permissions", "0600 root:root late")]);
    assert!(syncs(member, "public") && !syncs(member, "hush-late"));
    assert!(member.run(&["os", "sync", "n1"]).stderr.contains("os allow shared n1"));

    let backup = member.home().join("backup.tar");
    ok(member, &format!("backup --no-secrets {}", backup.display()));
    let restore = format!("restore {} n1 -y", backup.display());
    for change in ["attrib n1 deployment.overlays=", "node remove n1"] {
        for way_back in ["undo n1", &restore] {
            ok(member, change);
            ok(member, way_back);
            assert!(!syncs(member, "hush-late"), "{change}; {way_back}");
        }
    }
    ok(member, "os allow shared n1");
    assert!(syncs(member, "hush-late"));
}

#[test]
fn both_kinds_of_backup_keep_private_files_withheld_in_another_collective() {
    let Some(old) = rack_with_tenant() else { return };
    old.add_overlay("shared", &[("note", "public")]);
    run(client_of(&old.member, TENANT).args(["attrib", "n1", "deployment.overlays=shared"])).good();
    ok(&old.member, "attrib n2 deployment.overlays=shared");
    let [file, dir] = ["backup.tar", "backup"].map(|name| old.member.in_clear(name).display().to_string());
    ok(&old.member, &format!("backup --secrets {file}"));
    ok(&old.member, &format!("backup --secrets --complete {dir}"));

    for source in [file.clone(), format!("{file} n[1-2]"), dir.clone(), format!("{dir} n[1-2]")] {
        let Some(new) = Rack::start() else { return };
        // The nodes have booted here before the restore.
        ok(&new.member, "deploy n[1-2] compute");
        assert!(new.boot(1) && new.boot(2));
        new.add_overlay("shared", &[("note", "public")]);
        ok(&new.member, &format!("restore {source} -y"));

        let overlay = new.member.in_clear("late");
        fs::create_dir(&overlay).expect("our directory");
        fs::write(overlay.join("late"), "hush-late").expect("our directory");
        fs::write(overlay.join(".permissions"), "0600 root:root late").expect("our directory");
        let stored = new.member.run(&["os", "overlay", "shared", &overlay.to_string_lossy()]);
        assert!(stored.stderr.contains("no private files of shared reach n1,"), "{source}: {stored:?}");
        assert!(stored.stderr.contains("os allow shared 'n1'"), "{source}: {stored:?}");
    }
}

#[test]
fn a_failed_check_of_a_sync_outlasts_a_removal_and_is_not_a_target_of_a_rollback() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("base", &[("role", "working")]);
    ok(member, "attrib n[1-2] deployment.overlays=base");
    ok(member, "deploy n[1-2] compute");
    assert!(rack.boot(1) && rack.boot(2));
    let check = member.home().join("unhealthy.toml");
    fs::write(&check, r#"command = ["false"]"#).expect("our directory");
    ok(member, &format!("action add {}", check.display()));
    rack.add_overlay("base", &[("role", "broken")]);
    assert_eq!(member.run(&["os", "sync", "n[1-2]", "--canary", "1", "--check", "unhealthy"]).code, 1);

    let before = member.json(&["deploy", "--revisions"]);
    assert_eq!(before["nodes"]["n1"]["reason"], "it has failed its check");
    for node in ["n1", "n2"] {
        ok(member, &format!("node remove {node}"));
        ok(member, &format!("undo {node}"));
    }
    assert_eq!(member.json(&["deploy", "--revisions"])["nodes"], before["nodes"]);

    rack.add_overlay("base", &[("role", "broken again")]);
    ok(member, "os rollback base");
    assert!(syncs(member, "working"));
}

#[test]
fn a_tenant_joins_no_group_that_the_templates_of_others_read() {
    let Some(rack) = rack_with_tenant() else { return };
    let member = &rack.member;
    let assign = |assignment: &str| run(client_of(member, TENANT).args(["attrib", "n1", assignment]));
    ok(member, "group define gpu nodes=n2");
    ok(member, "group define spare nodes=n2");
    rack.add_overlay("nfs", &[("exports.j2", "/data {{ groups.gpu | join(' ') }}")]);
    ok(member, "attrib n3 deployment.overlays=nfs");
    assert!(assign("groups,=gpu").refused(77).contains("templates of other nodes"));
    assign("groups,=spare").good();
    ok(member, "attrib n3 deployment.overlays=");
    assign("groups,=gpu").good();
}

#[test]
fn revisions_that_are_read_without_quorum_are_marked_as_a_local_copy() {
    let [member, mut second, mut third] = three();
    ok(&member, "node define n1");
    let is_marked = || member.run(&["deploy", "--revisions"]).stderr.contains("local copy");
    assert!(!is_marked());
    second.kill();
    third.kill();
    wait_until("the member has lost its quorum", PATIENCE, || member.run(&["quorum"]).code == 1);
    assert!(is_marked());
}
