//! Writes that are allowed, but warn of a consequence that is easy to miss.

use super::deployments::deployable;
use super::private_files::send_as_undo;
use super::*;

#[test]
fn new_hardware_warns_of_the_credentials_that_only_the_old_one_matches() {
    let pin = |digit: &str| format!("pubkeys.tls_hardwaremanager={}", digit.repeat(64));
    let mut bench = Bench::new();
    bench.prepare(&[&format!("define n1 id.model=a {}", pin("a")), "define n2 id.serial=ab2"]);
    for (line, warns) in [
        ("set n1 id.serial=ab1", false),
        ("set n1 id.serial=AB1 id.model=b", false),
        ("set n1 id.serial=cd1", true),
        (&format!("set n1 id.serial=ef1 {}", pin("b")), false),
        ("clear n1 id.serial", false),
        ("set n1 id.uuid=4c4c4544-0042-3510-8052-b4c04f503731", false),
        ("set n1 id.uuid=4c4c4544-0042-3510-8052-b4c04f503732", true),
        ("set n2 id.serial=cd2", false),
    ] {
        let warnings = bench.warnings(line);
        assert_eq!(!warnings.is_empty(), warns, "{line}: {warnings}");
        assert_eq!(warnings.contains("of n1, but keeps pubkeys.tls_hardwaremanager;"), warns, "{line}: {warnings}");
    }
}

#[test]
fn a_group_that_hides_the_overlay_of_a_later_group_warns_once() {
    for (first, later, warns) in [
        ("gpu", "base", true),
        ("gpu,base", "base", false),
        ("", "base", false),
        ("gpu{n1}", "base", false),
        ("gpu", "base{n1}", false),
    ] {
        let mut bench = Bench::with_racks();
        bench
            .prepare(&["set n2 deployment.overlays=own", &format!("set-group everything deployment.overlays={later}")]);
        let warnings = bench.warnings(&format!("set-group rack1 deployment.overlays={first}"));
        assert_eq!(!warnings.is_empty(), warns, "{first}, {later}: {warnings}");
        assert_eq!(warnings.contains("base of the group everything does not reach n1, because"), warns, "{warnings}");
        assert_eq!(bench.warnings("set n1 groups=rack1,rack2"), "");
    }
}

#[test]
fn the_preview_of_a_setting_says_whether_it_is_removed() {
    let mut bench = Bench::with_racks();
    bench.prepare(&[r#"share-action {"action":"a","definition":"command = ['true']"}"#]);
    for (definition, is_removed) in [(Some("command = ['false']"), false), (None, true)] {
        let line = format!("preview share-action {}", json!({"action": "a", "definition": definition}));
        let changes = bench.ask(ADMIN, &line)["changes"].to_string();
        assert_eq!(changes.contains("removed"), is_removed, "{changes}");
    }
}

#[test]
fn an_undo_says_that_it_does_not_restart_a_deployment() {
    let mut bench = deployable();
    bench.prepare(&["deploy n1 os", "cancel n1"]);
    let notes = send_as_undo(&mut bench, ADMIN, "set n1 deployment.pendingprofile=os deployment.state=waiting");
    assert!(notes.contains("the deployment of n1 was not restarted"), "{notes}");
    assert_eq!(bench.value("n1", "deployment.pendingprofile").unwrap_or_default(), "");
}

#[test]
fn an_installer_that_never_reports_its_end_gets_a_warning() {
    for (profile, warns) in [("install SILENT", true), ("install ticket state done", false), ("diskless SILENT", false)]
    {
        assert_eq!(
            Bench::new().warnings(&format!("add-profile os {profile}")).contains("unconfirmed"),
            warns,
            "{profile}"
        );
    }
}

#[test]
fn a_name_that_becomes_free_is_reported_if_a_token_still_refers_to_it() {
    for (nodes, line, is_reported) in [
        ("n[1-2]", "rename n3 n9", false),
        ("n1,n2", "rename n1 n9", true),
        ("rack1", "rename-group rack1 row1", true),
        ("spare", "remove-group spare", true),
    ] {
        let mut bench = Bench::with_racks();
        bench.prepare(&["define-group spare", &format!("create-token ci look {nodes}")]);
        let notes = bench.notes(line).join("\n");
        assert_eq!(notes.contains("collective token list"), is_reported, "{line}: {notes}");
    }
}

#[test]
fn a_change_of_several_nodes_says_how_to_undo_it() {
    let mut bench = Bench::with_racks();
    for (line, has_note) in [("set n1 custom.a=1", false), ("set rack2 custom.a=1", true), ("rename n1 n9", true)] {
        assert_eq!(bench.notes(line).iter().any(|note| note.contains("undo")), has_note, "{line}");
    }
}
