//! Tests of inventory import in the supported formats, and of round trips through export.

use crate::support::test_member::{Output, TestMember, clean, run};

impl TestMember {
    /// Writes a file and imports it.
    pub(crate) fn import(&self, name: &str, bytes: &[u8], flags: &[&str]) -> Output {
        let file = self.in_clear(name);
        std::fs::write(&file, bytes).expect("a file can be written");
        let file = file.to_string_lossy().into_owned();
        self.run(&[&["node", "import", &file], flags].concat())
    }

    /// Returns every group except `everything` with its nodes, and every attribute, one per line.
    fn inventory(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for group in self.ok(&["group", "list", "-q"]).lines().filter(|group| *group != "everything") {
            let nodes = self.ok(&["range", "expand", group]);
            lines.push(format!("{group}: {}", nodes.split_whitespace().collect::<Vec<_>>().join(" ")));
        }
        let attributes = self.ok(&["attrib", "everything"]);
        let is_imported =
            |line: &&str| ![": groups:", ": collective.managercandidates:"].iter().any(|name| line.contains(name));
        lines.extend(attributes.lines().filter(is_imported).map(str::to_owned));
        lines
    }
}

/// The same two nodes in many formats. Each file is imported on its own member, and all members then hold the same
/// data.
#[test]
fn every_format_imports_the_same_data() {
    let utf16: Vec<u8> =
        "\u{feff}Name;Group;Rack\r\nweb1;web;r1\r\nweb2;web;r1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files: [(&str, &[u8]); 8] = [
        (
            "list.json",
            concat!(
                r#"{"_meta": {"hostvars": {"web1": {"location.rack": "r1"}, "web2": {"location.rack": "r1"}}}, "#,
                r#""web": {"hosts": ["web1", "web2"]}}"#,
            )
            .as_bytes(),
        ),
        ("hosts.yml", b"all:\n  children:\n    web:\n      hosts:\n        web[1:2]:\n          location.rack: r1\n"),
        ("hosts.ini", b"[web]\nweb[1:2] location.rack=r1\n"),
        ("hosts.csv", b"node,groups,location.rack\rweb1,web,r1\rweb2,web,r1\r"),
        ("excel.csv", &utf16),
        (
            "main.json",
            concat!(
                r#"{"nodegroups": {"web": {}}, "nodes": {"web1": {"groups": ["web"], "#,
                r#""location.rack": {"value": "r1"}}, "web2": {"groups": ["web"], "#,
                r#""location.rack": {"value": "r1"}}}}"#,
            )
            .as_bytes(),
        ),
        (
            "lsdef.stanza",
            b"web1:\n    objtype=node\n    groups=all,web\n    rack=r1\n\n\
            web2:\n    objtype=node\n    groups=all,web\n    rack=r1\n",
        ),
        ("genders", b"web[1-2] web,rack=r1\n"),
    ];
    let member = TestMember::on_loopback("mgt1");
    for (name, bytes) in files {
        member.import(name, bytes, &[]).good();
        assert_eq!(
            member.inventory(),
            ["web: web1 web2", "web1: location.rack: r1", "web2: location.rack: r1"],
            "{name}"
        );
        member.ok(&["node", "remove", "web1,web2"]);
        member.ok(&["group", "remove", "web"]);
    }
}

#[test]
fn invalid_entries_are_reported_together_and_the_rest_is_imported() {
    let member = TestMember::on_loopback("mgt1");
    let table =
        "node,groups,type,rootpw,collective.manager\nn1,web,server,hush-1,mgt1\nOld Printer,,,,\nn2,-x,cx22,,mgt9\n";
    let strict = member.import("hosts.csv", table.as_bytes(), &["--strict"]);
    assert!(
        strict.code == 65 && strict.stderr.contains("Old Printer") && strict.stderr.contains("\"-x\""),
        "{strict:?}"
    );
    assert_eq!(member.ok(&["node", "list", "-q"]), "");

    let tried = member.import("hosts.csv", table.as_bytes(), &["--dry-run"]);
    assert!(
        tried.code == 1 && tried.stdout.contains("would import 2 nodes") && tried.stdout.contains("node n1: created"),
        "{tried:?}"
    );
    assert_eq!(member.ok(&["node", "list", "-q"]), "");

    let done = member.import("hosts.csv", table.as_bytes(), &[]);
    for expected in ["line 2, rootpw", "line 3, node", "\"-x\"", "stored as custom.type", "collective.manager=mgt9"] {
        assert!(done.stderr.contains(expected), "{expected} in {done:?}");
    }
    assert!(!done.stderr.contains("hush"), "{done:?}");
    assert_eq!(
        member.inventory(),
        [
            "web: n1",
            "n1: collective.manager: mgt1",
            "n1: custom.nodesecret.rootpw: ********",
            "n1: type: server",
            "n2: custom.type: cx22"
        ]
    );
}

#[test]
fn reimporting_an_exported_table_changes_nothing() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["group", "define", "rack1", "location.rack=r1", "bmc=10.0.1.{n1+100}", "bmcpass=hush-1"]);
    member.ok(&["node", "define", "n[1-2]", "groups=rack1", "custom.number={n1}"]);
    let table = member.ok(&["node", "export", "--format", "csv", "--secrets"]);
    assert!(table.contains("10.0.1.101,r1,hush-1"), "{table}");

    let done = member.import("nodes.csv", table.as_bytes(), &[]);

    assert!(done.code == 0 && done.stdout.starts_with("nothing changed: 2 nodes"), "{done:?}");
    member.ok(&["attrib", "--group", "rack1", "location.rack=r2"]);
    assert_eq!(member.ok(&["attrib", "n2", "location.rack"]), "n2: location.rack: r2\n");
}

/// Nodes and groups that need care: groups that are not in the order of their names, expressions, own values like those
/// of a group, blanks that hide a value, text in braces, and secrets.
fn fill(member: &TestMember) {
    member.ok(&["group", "define", "dc", "location.row=3", "custom.site=x", "bmc=10.0.{location.row}.{n1+100}"]);
    member.ok(&[
        "group",
        "define",
        "db",
        "custom.site=y",
        "custom.token=abc",
        "--anyway",
        "bmcpass=hush-1",
        "ntp.servers=10.0.0.1",
    ]);
    member.ok(&["group", "define", "odd", "noderange=n1,n3"]);
    member.ok(&[
        "node",
        "define",
        "n[1-3]",
        "groups=db,dc",
        "net.ipv4_address=192.0.2.{n1}/24",
        "crypted.rootpassword=hush-1",
    ]);
    member.ok(&["node", "define", "n4", "groups=dc,db", "net.ipv4_address=192.0.2.4", "custom.none={n2}"]);
    member.ok(&["attrib", "n1", "location.row=3", "custom.text={{n1}}", "custom.site="]);
    member.ok(&["attrib", "n1", "info.note=Password: tell", "--anyway"]);
    member.ok(&["attrib", "n2", "custom.dash=-", "custom.blank=n/a", "custom.padded= x ", "custom.lines=a\nb,\"c\""]);
    member.ok(&["attrib", "--group", "everything", "dns.domain=example.org", "custom.tag={{x}}"]);
}

/// Exports everything in a format.
fn export(member: &TestMember, format: &str) -> String {
    member.ok(&["node", "export", "--format", format, "--secrets"])
}

#[test]
fn reimporting_an_export_changes_nothing() {
    let member = TestMember::on_loopback("mgt1");
    fill(&member);
    for format in ["ansible", "confluent", "csv"] {
        let text = export(&member, format);
        let done = member.import(format, text.as_bytes(), &["--dry-run"]);
        assert!(done.code == 0 && done.stdout.starts_with("nothing would change"), "{format}: {done:?}\n{text}");
        let done = member.import(format, text.as_bytes(), &[]);
        assert!(done.code == 0 && done.stdout.starts_with("nothing changed"), "{format}: {done:?}");
    }
}

#[test]
fn an_export_makes_the_same_nodes_in_an_empty_collective() {
    let member = TestMember::on_loopback("mgt1");
    fill(&member);
    let values = |member: &TestMember| member.ok(&["attrib", "everything", "--reveal"]);
    let origins = |member: &TestMember| {
        let lines = member.ok(&["attrib", "everything", "-b", "--reveal"]);
        // The modification times differ.
        lines.lines().map(|line| line.split("written by").next().unwrap_or_default().to_owned()).collect::<Vec<_>>()
    };
    for format in ["ansible", "confluent", "csv"] {
        let other = TestMember::on_loopback("mgt1");
        other.import(format, export(&member, format).as_bytes(), &[]).good();
        if format == "csv" {
            let text = |member: &TestMember| {
                let lines = values(member);
                // A table has no blanks and no expressions, and an import keeps what looks like a secret as one.
                let is_held = |line: &&str| {
                    !line.ends_with(": ") && !["custom.none", "token", "note"].iter().any(|word| line.contains(word))
                };
                lines.lines().filter(is_held).map(str::to_owned).collect::<Vec<_>>()
            };
            assert_eq!(text(&other), text(&member));
        } else {
            assert_eq!(values(&other), values(&member), "{format}");
            assert_eq!(origins(&other), origins(&member), "{format}");
        }
    }
}

#[test]
fn a_password_that_is_stored_already_is_not_a_change() {
    let member = TestMember::on_loopback("mgt1");
    let table = "node,groups,crypted.rootpassword,crypted.grubpassword\nn1,web,hush-1,boot\nn2,web,hush-1,boot\n";
    member.import("hosts.csv", table.as_bytes(), &[]).good();
    let again = member.import("hosts.csv", table.as_bytes(), &[]);
    assert!(again.stdout.starts_with("nothing changed"), "{again:?}");
    let other = member.import("hosts.csv", table.replace("n2,web,hush-1", "n2,web,tell").as_bytes(), &["--dry-run"]);
    assert_eq!(other.stdout, "node n2: crypted.rootpassword=********\nwould import 2 nodes and 1 group\n");

    let set = |password| member.ok(&["attrib", "n[1-2]", &format!("crypted.rootpassword={password}"), "--dry-run"]);
    assert_eq!(set("hush-1"), "nothing would change\n");
    assert!(set("tell").starts_with("node n1: crypted.rootpassword=********\n"));
}

#[test]
fn rows_about_groups_in_tables_of_xcat_set_attributes_of_the_group() {
    let member = TestMember::on_loopback("mgt1");
    let list = "#node,groups,status,comments,disable\n\"n1\",\"compute,all\",,,\n\"n2\",\"compute,all\",,,\n";
    let ipmi =
        "#node,bmc,username,password,comments,disable\n\"compute\",,\"admin\",\"hush-1\",,\n\"n1\",\"10.0.0.1\",,,,\n";
    let expected = [
        "compute: n1 n2",
        "n1: hardwaremanagement.manager: 10.0.0.1",
        "n1: secret.hardwaremanagementpassword: ********",
    ];
    let both = format!("{ipmi}{list}");
    for files in [&[list, ipmi][..], &[&*both][..]] {
        for text in files {
            member.import("table.csv", text.as_bytes(), &[]).good();
        }
        let found = member.inventory();
        assert_eq!(found[..3], expected, "{found:?}");
        assert_eq!(
            member.ok(&["attrib", "--group", "compute", "bmcuser", "--reveal"]),
            "compute: secret.hardwaremanagementuser: admin\n"
        );
        member.ok(&["node", "remove", "n1,n2"]);
        member.ok(&["group", "remove", "compute"]);
    }
}

#[test]
fn no_format_stores_a_value_that_attrib_refuses() {
    let files = [
        ("hosts.csv", "node,NAME\nn1,VALUE\n"),
        ("hosts.ini", "[web]\nn1 NAME=VALUE\n"),
        ("group.ini", "[web]\nn1\n[web:vars]\nNAME=VALUE\n"),
        ("hosts.yml", "all:\n  hosts:\n    n1:\n      NAME: 'VALUE'\n"),
        ("records.json", r#"[{"name": "n1", "NAME": "VALUE"}]"#),
        ("attributes.txt", "n1: NAME: VALUE\n"),
        ("genders", "n1 web,NAME=VALUE\n"),
        ("main.json", r#"{"nodegroups": {}, "nodes": {"n1": {"NAME": {"value": "VALUE"}}}}"#),
        ("export.json", r#"{"nodegroups": {}, "nodes": {"n1": {"NAME": {"value": "VALUE"}}}, "collective": {}}"#),
        (
            "ansible.json",
            concat!(
                r#"{"_meta": {"hostvars": {"n1": {}}, "collective": {"hosts": {"n1": {"NAME": "VALUE"}}}}, "#,
                r#""all": {"hosts": ["n1"]}}"#,
            ),
        ),
    ];
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    for (name, value) in [("net.ib0.hwaddr", "52:54:00:00:0g:11"), ("hardwaremanagement.manager", "-oProxy")] {
        member.refuses(&["attrib", "n1", &format!("{name}={value}")], 65);
        for (file, text) in files {
            let text = text.replace("NAME", name).replace("VALUE", value);
            assert!(member.import(file, text.as_bytes(), &["--strict"]).refused(65).contains(value), "{file}");
            assert!(member.import(file, text.as_bytes(), &[]).stderr.contains(value), "{file}");
            assert_eq!(member.attribute("n1", name), None, "{file}");
        }
    }
}

#[test]
fn restore_and_undo_bring_back_addresses_that_an_earlier_release_accepted() {
    test_support::require!("curl");
    let old = [("net.hwaddr", "52:54:00:00:0g:11"), ("net.ipv4_gateway", "10.0.0.300")];
    let values: serde_json::Map<_, _> = old.iter().map(|(name, value)| ((*name).to_owned(), (*value).into())).collect();
    let document = serde_json::json!({"nodegroups": {}, "nodes": {"n1": values}, "collective": {}}).to_string();
    let restore = serde_json::json!({"format": "confluent", "replace": "all", "document": document}).to_string();
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    let mut curl = clean("curl");
    curl.args(["-sf", "--noproxy", "*", "-d", &restore, "http://localhost/v1/requests/import", "--unix-socket"]);
    run(curl.arg(member.socket())).good();
    let backup = member.home().join("backup.tar").display().to_string();
    member.ok(&["backup", "--no-secrets", &backup]);

    let (overwrite, remove) = ("attrib n1 net.hwaddr= net.ipv4_gateway=", "node remove n1");
    let restore = format!("restore {backup} n1 --yes");
    for (change, back) in [(overwrite, "attrib undo n1"), (remove, "attrib undo n1"), (overwrite, &restore)] {
        for line in [change, &format!("{back} --dry-run"), back] {
            member.ok(&line.split(' ').collect::<Vec<_>>());
        }
        for (name, value) in old {
            assert_eq!(member.attribute("n1", name).as_deref(), Some(value), "{change}, {back}");
        }
    }
}
