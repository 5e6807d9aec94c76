//! Tests that a restore brings back actions, hooks and secrets, and of the confirmation prompts before destructive
//! commands.

use crate::support::commands::at_terminal;
use crate::support::scripts::script;
use crate::support::test_member::{PATIENCE, Plan, TestMember, wait_until};

fn share_fans(member: &TestMember, word: &str) {
    let file = member.home().join("fans.toml");
    std::fs::write(&file, format!("command = [\"/bin/echo\", \"{word}\"]\n")).expect("our own directory");
    member.ok(&["action", "add", &file.to_string_lossy()]);
}

#[test]
fn a_restore_on_new_servers_brings_back_actions_hooks_and_secrets_and_lists_the_rest() {
    let [old, new] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    share_fans(&old, "full");
    // Together they exceed the size limit of a request.
    for number in 0..20 {
        let hook = old.home().join(format!("page{number}"));
        script(&hook, &format!("# {}", "x".repeat(60_000)));
        old.ok(&["hooks", "add", "--batch", &hook.to_string_lossy()]);
    }
    let file = old.in_clear("all.tar").display().to_string();
    old.ok(&["backup", &file]);
    assert!(new.ok(&["restore", &file, "--dry-run"]).contains("action fans: set\n"), "a backup without nodes");
    new.refuses(&["action", "show", "fans"], 105);

    old.ok(&["node", "define", "n[1-2]", "bmcpass=hush-fire"]);
    old.ok(&["voters", "--ideal", "3"]);
    old.ok(&["reserve", "n2", "--for", "2h", "water"]);
    old.ok(&["backup", "--secrets", &file]);
    new.ok(&["restore", &file, "n1"]);
    new.refuses(&["action", "show", "fans"], 105);
    let restored = new.run(&["restore", &file]);
    assert!(
        restored.stdout.starts_with("2 nodes and 0 groups restored; ") && restored.stdout.contains("1 action"),
        "{restored:?}"
    );
    for left in ["collective voters --ideal 3", "not restored: the reservation of n2", "/etc/collective"] {
        assert!(restored.stderr.contains(left), "{left}: {restored:?}");
    }
    new.ok(&["wait", "--managed"]);
    assert_eq!(new.ok(&["run", "n1", "fans"]), "n1: full\n");
    assert_eq!(new.ok(&["hooks", "list"]), old.ok(&["hooks", "list"]));
    assert!(new.ok(&["attrib", "n2", "bmcpass", "--reveal"]).contains("hush-fire"));
    assert!(new.ok(&["restore", &file]).starts_with("nothing changed"));
}

#[test]
fn a_restore_that_reverts_values_prompts_only_on_a_terminal() {
    let [member, new] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    member.ok(&["node", "define", "n[1-2]", "id.serial=OLD"]);
    share_fans(&member, "full");
    let file = member.home().join("all.tar").display().to_string();
    member.ok(&["backup", &file]);
    assert_eq!(at_terminal(&new, &format!("restore {file}"), "n\n").0, Some(0), "it has nothing to lose");

    member.ok(&["attrib", "n2", "id.serial=NEW"]);
    share_fans(&member, "half");
    let (code, screen) = at_terminal(&member, &format!("restore {file}"), "n\n");
    assert!(screen.contains("n2 id.serial NEW -> OLD") && screen.contains("undone: action fans"), "{screen}");
    assert_eq!((code, member.attribute("n2", "id.serial").as_deref()), (Some(107), Some("NEW")));
    assert!(member.ok(&["action", "show", "fans"]).contains("half"));
    for (options, typed) in [("", "y\n"), ("-y", "n\n"), ("n2", "n\n"), ("</dev/null", "n\n")] {
        member.ok(&["attrib", "n2", "id.serial=NEW"]);
        let (code, screen) = at_terminal(&member, &format!("restore {file} {options}"), typed);
        assert!(code == Some(0) && screen.contains("to undo it"), "{options}: {screen}");
        assert_eq!(member.attribute("n2", "id.serial").as_deref(), Some("OLD"));
    }
    assert!(member.ok(&["action", "show", "fans"]).contains("full"));
}

#[test]
fn a_restore_of_some_nodes_brings_back_their_removed_groups_and_nothing_else() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-4]", "id.serial=OLD"]);
    for (group, nodes) in [("kept", "n1,n3"), ("first", "n1"), ("second", "n2"), ("foreign", "n3,n4")] {
        member.ok(&["group", "define", group, &format!("nodes={nodes}"), &format!("custom.{group}=old")]);
    }
    let file = member.home().join("all.tar").display().to_string();
    member.ok(&["backup", &file]);
    member.ok(&["attrib", "n[1-3]", "id.serial=NEW"]);
    member.ok(&["attrib", "--group", "kept", "custom.kept=new"]);
    member.ok(&["group", "remove", "first,second,foreign"]);
    member.ok(&["node", "remove", "n4"]);

    member.ok(&["restore", &file, "n[1-2]"]);

    let values_of =
        |attribute| ["n1", "n2", "n3", "n4"].map(|node| member.attribute(node, attribute).unwrap_or_default());
    assert_eq!(values_of("id.serial"), ["OLD", "OLD", "NEW", ""]);
    assert_eq!(values_of("custom.kept"), ["new", "", "new", ""]);
    assert_eq!(values_of("custom.first"), ["old", "", "", ""]);
    assert_eq!(values_of("custom.second"), ["", "old", "", ""]);
    assert_eq!(member.ok(&["group", "list", "-o", "names"]), "everything\nfirst\nkept\nsecond\n");
}

#[test]
fn removing_a_group_with_values_prompts_on_a_terminal() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-2]"]);
    member.ok(&["group", "define", "g[1-3]", "nodes=n1,n2", "collective.managercandidates=mgt1"]);
    member.ok(&["group", "define", "empty"]);
    let (code, screen) = at_terminal(&member, "group remove g1", "n\n");
    assert!(code == Some(107) && screen.contains("2 nodes") && screen.contains("candidates=mgt1"), "{screen}");
    for (line, typed) in [("g1", "y\n"), ("g2 -y", "n\n"), ("g3 </dev/null", "n\n"), ("empty", "n\n")] {
        let (code, screen) = at_terminal(&member, &format!("group remove {line}"), typed);
        assert!(code == Some(0) && screen.contains("1 group removed"), "{line}: {screen}");
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_a_backup_that_is_larger_than_an_import_is_restored_as_one_change() {
    let [old, new] = ["mgt1", "mgt2"].map(|name| Plan::new(name).wan().start());
    // Quotes take four bytes each in the request, so 18 MB of them exceed the 64 MiB of an import.
    let value = "\"".repeat(60_000);
    old.ok(&["node", "define", "n[1-300]", &format!("custom.facts={value}"), "--timeout", "5m"]);
    let file = old.home().join("all.tar").display().to_string();
    old.ok(&["backup", &file]);

    let restored = new.run(&["restore", &file]);
    assert!(restored.stdout.starts_with("300 nodes and 0 groups restored"), "{restored:?}");
    assert_eq!(restored.stderr.matches("to undo it").count(), 1, "{restored:?}");
    assert_eq!(new.attribute("n300", "custom.facts"), Some(value));
}

#[test]
fn names_and_values_that_an_import_would_skip_are_restored() {
    let [old, new] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    old.ok(&["node", "define", "none,null", "id.index=007", "bmcpass=***", "bmcuser=*REDACTED*"]);
    let file = old.in_clear("all.tar").display().to_string();
    old.ok(&["backup", "--secrets", &file]);
    new.ok(&["restore", &file]);
    let read = ["attrib", "none,null", "id.index", "bmcpass", "bmcuser", "--reveal"];
    assert_eq!(new.ok(&read), old.ok(&read));
}

#[test]
fn a_restore_into_another_collective_warns_of_names_that_were_renamed_there() {
    let [old, new] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    old.ok(&["group", "define", "rack"]);
    old.ok(&["node", "define", "n[1-3]", "groups=rack"]);
    let file = old.home().join("all.tar").display().to_string();
    old.ok(&["backup", &file]);
    let warning = || {
        let restored = new.run(&["restore", &file]);
        assert_eq!(restored.code, 0, "{restored:?}");
        restored.stderr.lines().find(|line| line.contains("under the former name")).map(str::to_owned)
    };
    assert_eq!(warning(), None);

    for line in ["node rename n1 web", "group rename rack row", "node rename n2 db", "node rename db n2"] {
        new.ok(&line.split(' ').collect::<Vec<_>>());
    }
    let line = warning().expect("two names are defined again");
    assert!(line.starts_with("warning: ") && line.ends_with(": n1,rack"), "{line}");
    assert_eq!(new.ok(&["node", "list"]), "n1\nn2\nn3\nweb\n");
    assert_eq!(warning(), None, "both names are in use now");
}

#[test]
fn an_undo_by_a_name_that_an_undo_has_freed_leads_to_a_command_that_works() {
    let member = TestMember::on_loopback("mgt1");
    let ok = |line: &str| member.ok(&line.split(' ').collect::<Vec<_>>());
    let refusal = |name: &str| member.refuses(&["attrib", "undo", name], 105);
    for line in ["node define old,spare", "node remove old", "node rename spare old", "attrib undo old"] {
        ok(line);
    }
    let text = refusal("old");
    assert!(text.contains("old is now called spare") && text.contains("collective attrib undo spare;"), "{text}");

    let defined = member.run(&["node", "define", "n[1-2]"]).stderr;
    let undo_definition = defined.lines().find_map(|line| line.strip_prefix("to undo it: collective "));
    ok("attrib n1 custom.x=1");
    ok(&format!("{} --yes", undo_definition.expect("two nodes were defined").trim_end_matches(" --yes")));
    let text = refusal("n1");
    ok(text.lines().find_map(|line| line.strip_prefix("hint: undo the removal first: collective ")).expect("a hint"));
    assert_eq!(member.attribute("n1", "custom.x").as_deref(), Some("1"));
}

#[test]
fn the_hint_for_a_former_name_undoes_the_selected_change_and_keeps_the_rename() {
    let member = TestMember::on_loopback("mgt1");
    let ok = |line: &str| member.ok(&line.split(' ').collect::<Vec<_>>());
    let follow_hint = |line: &str| {
        let text = member.refuses(&line.split(' ').collect::<Vec<_>>(), 105);
        let hint = text.lines().find_map(|line| line.strip_prefix("hint: use its current name: collective "));
        ok(hint.and_then(|hint| hint.split(';').next()).expect("a hint"));
    };

    for line in ["node define n[1-2] custom.a=1", "attrib n1 custom.a=2", "node rename n1 web"] {
        ok(line);
    }
    let text = member.refuses(&["attrib", "undo", "n[1-2]"], 65);
    assert!(text.contains("whose current names are not selected"), "{text}");
    follow_hint("attrib undo n1 custom.a");
    assert_eq!(member.attribute("web", "custom.a").as_deref(), Some("1"));

    ok("group define rack nodes=web custom.b=1");
    let done = member.json(&["attrib", "--group", "rack", "custom.b=2"]);
    ok("group rename rack row");
    follow_hint(&format!("attrib undo --group rack --change {}", done["change"].as_str().expect("an ID")));
    assert_eq!(ok("node list row"), "web\n");
    assert_eq!(member.attribute("web", "custom.b").as_deref(), Some("1"));
}

#[test]
fn a_restore_and_past_values_follow_renames() {
    let member = TestMember::on_loopback("mgt1");
    let ok = |line: &str| member.ok(&line.split(' ').collect::<Vec<_>>());
    ok("group define rack1 custom.rack=old");
    ok("node define n[1-4] groups=rack1 id.serial=S{n1}");
    ok("attrib n1 id.serial=A");
    ok("attrib n2 id.serial=B");
    let file = member.home().join("all.tar").display().to_string();
    member.ok(&["backup", &file]);
    let taken = member.json(&["status"])["time"].as_str().expect("a time").to_owned();
    wait_until("the next second begins", PATIENCE, || member.json(&["status"])["time"] != *taken);
    for line in
        ["node rename n1 web", "node rename n2 n1", "node remove n3", "node rename n4 n3", "group rename rack1 row1"]
    {
        ok(line);
    }
    ok("attrib web,n1 id.serial=NEW");
    ok("attrib --group row1 custom.rack=new");
    assert_eq!(ok(&format!("attrib web id.serial --at {taken}")), "n1: id.serial: A\n");

    let restored = member.run(&["restore", &file]);
    assert!(restored.stderr.contains("now has the same name: n3"), "{restored:?}");
    assert_eq!(ok("node list"), "n1\nn3\nweb\n");
    assert_eq!(ok("attrib web,n1 id.serial"), "web: id.serial: A\nn1: id.serial: B\n");
    assert_eq!(member.attribute("web", "custom.rack").as_deref(), Some("old"));
    member.refuses(&["node", "list", "rack1"], 105);
    assert_eq!(member.run(&["restore", &file, "n3"]).code, 108);

    // Renames before a backup change nothing, also where names were swapped or used again.
    for line in ["node rename web t", "node rename n1 web", "node rename t n1", "group define rack1", "node define n4"]
    {
        ok(line);
    }
    member.ok(&["backup", &file]);
    assert!(member.ok(&["restore", &file]).starts_with("nothing changed"));
    ok("node rename n1 gpu");
    ok("attrib gpu,web id.serial=NEW");
    member.ok(&["restore", &file, "n1"]);
    assert_eq!(ok("attrib gpu,web id.serial"), "gpu: id.serial: A\nweb: id.serial: NEW\n");
}

#[test]
fn restored_nodes_join_the_group_that_has_taken_the_name_of_a_removed_one() {
    let member = TestMember::on_loopback("mgt1");
    let ok = |line: &str| member.ok(&line.split(' ').collect::<Vec<_>>());
    ok("group define compute custom.image=old");
    ok("group define next custom.image=new");
    ok("node define n1 groups=compute");
    ok("node define n2 groups=compute,next");
    let file = member.home().join("all.tar").display().to_string();
    member.ok(&["backup", &file]);
    ok("group remove compute");
    ok("group rename next compute");
    ok("node remove n1");

    for nodes in ["n1", "everything"] {
        member.ok(&["restore", &file, nodes]);
        assert_eq!(ok("attrib n1,n2 groups"), "n1: groups: compute\nn2: groups: compute\n", "{nodes}");
        assert_eq!(member.attribute("n1", "custom.image").as_deref(), Some("new"));
    }

    ok("group remove compute");
    ok("group define dynamic noderange=n2");
    ok("group rename dynamic compute");
    member.ok(&["restore", &file]);
    assert_eq!(ok("node list compute"), "n2\n");
}

#[test]
fn the_history_shows_each_rename_with_the_other_name() {
    let member = TestMember::on_loopback("mgt1");
    let ok = |line: &str| member.ok(&line.split(' ').collect::<Vec<_>>());
    for line in ["node define n1", "node rename n1 web", "node rename web db", "group define a", "group rename a b"] {
        ok(line);
    }
    let events = |subject: &str| {
        let table = ok(&format!("--no-header attrib history {subject}"));
        table.lines().filter_map(|line| line.rsplit("  ").next()).collect::<Vec<_>>().join(", ")
    };
    assert_eq!(events("db"), "defined, renamed from n1, renamed from web");
    assert_eq!(events("n1"), "defined, renamed to web");
    assert_eq!(events("--group b"), "defined, renamed from a");

    ok("undo db");
    assert_eq!(events("web"), "defined, renamed from n1, renamed from web, renamed from db");
    let written = &member.json(&["attrib", "history", "--group", "b"])["written"];
    let attributes = [1, 2].map(|index| written[index]["attribute"].as_str());
    assert_eq!(attributes, [Some("exists"), Some("renamed-from")], "scripts still find when the name began");
}
