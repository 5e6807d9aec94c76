//! Tests that an import shows its column mapping, accepts corrections, and is safe to repeat.

use crate::support::test_member::{Output, TestMember};

const GUESTS: &[u8] = b"VM,Host,Kommentar,Passwort,Cabinet\nweb,hv1,old,hush-1,7\ndb,hv1,new,hush-2,8\n";

/// Runs the command that follows these words in the output.
#[track_caller]
fn run_named(member: &TestMember, answer: &Output, words: &str) {
    let command = answer.stderr.lines().find_map(|line| line.strip_prefix(words)?.strip_prefix(": collective "));
    member.ok(&command.unwrap_or_else(|| panic!("{answer:?}")).split(' ').collect::<Vec<_>>());
}

#[test]
fn the_column_mapping_is_short_and_shows_guesses_but_no_secrets() {
    let member = TestMember::on_loopback("mgt1");
    let shown = member.import("vms.csv", GUESTS, &["--dry-run"]).stderr;
    let words = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in ["read as a table", "VM -> node web (guessed)", "Host -> custom.Host hv1", "Passwort ********"] {
        assert!(words.contains(part), "{part} in {shown}");
    }
    assert!(!shown.contains("hush"), "{shown}");

    let cells = |word: &str| (0..200).map(|column| format!(",{word}{column}")).collect::<String>();
    let wide = format!("node{}\nn1{}\n", cells("Column "), cells("\u{202e}value "));
    let shown = member.import("wide.csv", wide.as_bytes(), &[]).stderr;
    assert!(shown.lines().count() <= 13 && shown.contains("more; -v shows all"), "{shown}");
    assert!(!shown.contains('\u{202e}'), "{shown}");
}

#[test]
fn corrections_are_kept_in_a_file() {
    let member = TestMember::on_loopback("mgt1");
    let file = member.home().join("site.toml").display().to_string();
    let flags = ["--column", "Host=custom.host", "--column", "Kommentar=", "--group-by", "rack", "--dry-run"];
    let first = member.import("vms.csv", GUESTS, &[&flags[..], &["--save-reading", &file]].concat());
    assert!(first.stderr.contains("skipped: Kommentar"), "{first:?}");

    let second = member.import("vms.csv", GUESTS, &["--reading", &file]);

    assert!(second.code == 0 && !second.stderr.contains("guessed"), "{second:?}");
    assert_eq!(member.ok(&["attrib", "rack7", "custom.host"]), "web: custom.host: hv1\n");
    assert!(!member.ok(&["attrib", "everything"]).contains("old"));
    assert!(member.import("vms.csv", GUESTS, &["--column", "Host=location.rak"]).refused(64).contains("location.rack"));
    member.import("hosts.csv", b"Hostname,rack\nn1,7\n", &["--save-reading", &file, "--dry-run"]).good();
    assert!(std::fs::read_to_string(&file).expect("a reading").contains("Hostname = \"node\""));
    let refused = member.import("vms.csv", GUESTS, &["--column", "Hots="]);
    assert!(refused.code == 65 && refused.stderr.contains("did you mean \"Host\""), "{refused:?}");
    let refused = member.import("vms.csv", GUESTS, &["--group-by", "site"]);
    assert!(refused.code == 65 && refused.stderr.contains("correct --group-by"), "{refused:?}");
    std::fs::write(&file, "[columns]\nHots = \"\"\n").expect("our directory");
    let warned = member.import("vms.csv", GUESTS, &["--reading", &file, "--dry-run"]);
    assert!(warned.code == 0 && warned.stderr.contains("no column \"Hots\""), "{warned:?}");
    std::fs::write(&file, "[colums]\n").expect("our directory");
    assert!(member.import("vms.csv", GUESTS, &["--reading", &file]).refused(65).contains("line 1"));
}

#[test]
fn a_second_import_reports_changed_values_and_new_only_keeps_them() {
    let member = TestMember::on_loopback("mgt1");
    member.import("hosts.csv", b"node,serial\nn9,J2\nn10,J3001\n", &[]).good();
    member.ok(&["attrib", "n10", "id.serial=NEWBOARD"]);
    let table = b"node,serial\nn9,J2\nn10,J3001\nn11,J4\n";

    assert_eq!(member.import("hosts.csv", table, &["--new-only"]).good(), "1 node and 0 groups imported\n");
    assert_eq!(member.ok(&["attrib", "n[10-11]", "id.serial"]), "n10: id.serial: NEWBOARD\nn11: id.serial: J4\n");

    let again = member.import("hosts.csv", table, &[]);
    assert!(again.stderr.contains("1 value changed: n10 id.serial NEWBOARD -> J3001\n"), "{again:?}");
    run_named(&member, &again, "to undo it");
    assert_eq!(member.ok(&["attrib", "n10", "id.serial"]), "n10: id.serial: NEWBOARD\n");
}

#[test]
fn only_dropped_entries_fail_an_import_and_they_are_listed_even_if_it_is_quiet() {
    let member = TestMember::on_loopback("mgt1");
    let kept = b"node,type,bmcpass,collective.manager\nn1,cx22,********,mgt9\n";
    let warned = member.import("hosts.csv", kept, &["-q"]);
    assert_eq!((warned.code, warned.stdout.as_str(), warned.stderr.lines().count()), (0, "", 1), "{warned:?}");
    assert!(warned.stderr.contains("mgt9"), "{warned:?}");

    let rows: String = (2..100).map(|number| format!("n{number},x{number}\n")).collect();
    let dropped = member.import("hosts.csv", format!("node,mac\n{rows}").as_bytes(), &["-q"]);
    assert!(dropped.code == 1 && dropped.stderr.contains("\"x2\" is not a MAC"), "{dropped:?}");
    assert_eq!((dropped.stderr.lines().count(), member.ok(&["node", "list"]).lines().count()), (2, 99));

    std::fs::create_dir(member.in_clear("group_vars")).expect("a fresh directory");
    std::fs::write(member.in_clear("group_vars").join("web.yml"), "owner: ann\n").expect("writable");
    let unread = member.import("hosts.ini", b"[web]\nweb1\n", &["-q"]);
    assert!(unread.code == 1 && unread.stderr.contains("web.yml"), "{unread:?}");
    assert_eq!(member.ok(&["range", "expand", "web"]), "web1\n");
    assert_eq!(member.import("hosts.ini", b"[web]\nweb1\n", &["--check"]).code, 65);
}

#[test]
fn pruning_stays_within_the_groups_of_the_file() {
    let member = TestMember::on_loopback("mgt1");
    member.import("all.csv", b"node,groups\nn1,a own\nn2,a\nn3,a\nn4,b\nother,own\n", &[]).good();
    let (table, all) = ("node,groups\nn1,b\nn2,a\nn4,b\n", "n1\nn2\nn3\nn4\nother\n");
    let tried = member.import("now.csv", table.as_bytes(), &["--prune", "--dry-run"]);
    assert!(tried.stdout.contains("node n3: removed"), "{tried:?}");
    assert_eq!(member.import("now.csv", b"node\nn1\n", &["--prune"]).code, 64);
    assert_eq!(member.import("now.csv", b"node,groups\nn2,a\nn 3,a\n", &["--prune", "-y"]).code, 1);
    assert_eq!(member.ok(&["node", "list"]), all);

    let done = member.import("now.csv", table.as_bytes(), &["--prune"]);

    assert_eq!(member.ok(&["node", "list"]), "n1\nn2\nn4\nother\n");
    assert_eq!(member.ok(&["range", "expand", "a"]), "n2\n");
    assert_eq!(member.ok(&["range", "expand", "own"]), "n1\nother\n");
    run_named(&member, &done, "to undo it");
    assert_eq!(member.ok(&["node", "list"]), all);
    assert_eq!(member.ok(&["range", "expand", "a"]), "n1\nn2\nn3\n");
}

#[test]
fn an_import_prints_each_note_once_and_suggests_strict_only_for_invalid_entries() {
    let member = TestMember::on_loopback("mgt1");
    let notes = member.import("vms.csv", GUESTS, &["--column", "Kommentar="]).stderr;
    let counts = ["Kommentar", "to undo it", "--strict"].map(|part| notes.matches(part).count());
    assert_eq!(counts, [1, 1, 0], "{notes}");
    let notes = member.import("hosts.ini", b"[all]\nn1 db_password=hush net.ipv4_method=typo\n", &[]).stderr;
    assert!(notes.contains("--strict") && notes.contains("db_password: "), "{notes}");
}

#[test]
fn pruning_lists_the_removed_nodes_without_their_values_and_can_be_undone() {
    let member = TestMember::on_loopback("mgt1");
    member.import("racks.csv", b"node,rack\nn1,first\nn2,second\nn3,second\n", &[]).good();
    let prune = |option| member.import("racks.csv", b"node,rack\nn1,first\n", &["--prune=everything", option]);
    let preview = prune("--dry-run").good();
    assert!(preview.contains("n2") && !preview.contains("second"), "{preview}");
    let pruned = prune("--yes");
    run_named(&member, &pruned, "to undo it");
    assert_eq!(member.attribute("n2", "location.rack").as_deref(), Some("second"));
}
