//! Tests that literal text reads back unchanged, also after an export, a backup and an undo.

use serde_json::Value;

use crate::support::test_member::{Plan, TestMember};

const TEXTS: [&str; 12] = [
    "{n1}",
    "${HOME}",
    "{{n1}}",
    "{{ ansible }} {n1}",
    "{ n1 }",
    "a}b",
    r#"[{"size":10}]"#,
    r#"{"size":10}"#,
    r#"disk={"size":10}"#,
    "awk '{print $1}'\n\t{node}",
    " =1+1, \"{\" ",
    "{}",
];

/// Returns the values of `custom.t0` and so on.
fn texts(member: &TestMember, target: &[&str]) -> Vec<Value> {
    let found = member.json(&[&["attrib"], target].concat());
    (0..TEXTS.len()).map(|at| found["nodes"][0]["attributes"][format!("custom.t{at}")]["value"].clone()).collect()
}

fn assign(member: &TestMember, command: &[&str], operator: &str) {
    let assignments = TEXTS.iter().enumerate().map(|(at, text)| format!("custom.t{at}{operator}{text}"));
    let assignments: Vec<_> = assignments.collect();
    member.ok(&Vec::from_iter(command.iter().copied().chain(assignments.iter().map(String::as_str))));
}

#[test]
fn literal_text_survives_export_import_backup_and_undo() {
    let member = Plan::new("mgt1").wan().start();
    assign(&member, &["group", "define", "rack"], ":=");
    member.ok(&["node", "define", "n1"]);
    assign(&member, &["attrib", "--literal", "n1"], "=");
    member.ok(&["node", "define", "n2", "groups=rack"]);
    let check = |after: &str| {
        for node in ["n1", "n2"] {
            assert_eq!(texts(&member, &[node]), TEXTS, "{node} after {after}");
        }
    };
    check("the assignment");
    assert_eq!(texts(&member, &["--group", "rack"]), TEXTS);
    let file = |name: &str| member.in_clear(name).display().to_string();
    member.ok(&["backup", "--no-secrets", &file("backup")]);
    let formats = ["confluent", "ansible", "csv"];
    for format in formats {
        member.ok(&["node", "export", "--format", format, "--to", &file(format)]);
    }
    let ways = formats.map(|format| (vec!["node", "import", "--strict"], format));
    for (mut command, name) in ways.into_iter().chain([(vec!["restore"], "backup")]) {
        member.ok(&["node", "remove", "n1,n2"]);
        member.ok(&["group", "remove", "rack"]);
        let path = file(name);
        command.push(&path);
        member.ok(&command);
        check(name);
        member.ok(&["attrib", "n1", "-c", "custom.*"]);
        member.ok(&["attrib", "undo", "n1"]);
        check(&format!("an undo after {name}"));
    }
}

#[test]
fn a_literal_password_is_hashed_and_hidden_like_any_other() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&["node", "define", "n1", "crypted.grubpassword:=hush-{n1}", "bmcpass:=hush-{n1}"]);
    let revealed = member.ok(&["attrib", "n1", "crypted.grubpassword", "bmcpass", "--reveal"]);
    assert!(revealed.contains(": grub.pbkdf2.") && revealed.contains("password: hush-{n1}\n"), "{revealed}");
}
