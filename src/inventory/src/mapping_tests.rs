//! Which values of a file reach which attributes, and what an import reports.

use serde_json::{Value, json};

use crate::{Import, Inventory};

/// Reads a file with these keys of the request `import`.
fn read(document: &str, mut options: Value) -> Inventory {
    options["document"] = document.into();
    let import: Import = serde_json::from_value(options).expect("a request");
    crate::read(&import).expect("an inventory")
}

/// Returns all assignments of an inventory.
fn values(inventory: &Inventory) -> String {
    let all = inventory.assignments.values().flatten();
    Vec::from_iter(all.map(|(name, value)| format!("{name}={value}"))).join(" ")
}

/// Checks the assignments of files, each of which is read with these destinations of columns.
#[track_caller]
fn expect_values(columns: &Value, rows: &[(&str, &str)]) {
    let found = rows.iter().map(|(document, _)| values(&read(document, json!({ "columns": columns }))));
    assert_eq!(Vec::from_iter(found), Vec::from_iter(rows.iter().map(|(_, expected)| *expected)));
}

#[test]
fn a_node_gets_the_first_address_of_each_family_that_is_not_that_of_its_bmc() {
    expect_values(
        &json!({}),
        &[
            (
                "name,ip\nn1,\"fd00::1\n\n10.0.0.1\n10.0.0.2\"",
                "custom.ip=fd00::1,10.0.0.1,10.0.0.2 net.ipv4_address=10.0.0.1 net.ipv6_address=fd00::1",
            ),
            (
                "name,bmc,ip\nn1,10.1.0.1,\"10.1.0.1\n10.0.0.1\"",
                "custom.ip=10.1.0.1,10.0.0.1 hardwaremanagement.manager=10.1.0.1 net.ipv4_address=10.0.0.1",
            ),
            (
                "name,mac\nn1,\"02:00:00:00:00:01;02:00:00:00:00:02\"",
                "custom.mac=02:00:00:00:00:01,02:00:00:00:00:02 net.hwaddr=02:00:00:00:00:01",
            ),
            (r#"[{"name":"n1","rack":["r1","r2"]}]"#, "custom.rack=r1,r2 location.rack=r1"),
        ],
    );
}

#[test]
fn a_choice_among_several_addresses_is_reported_unless_the_user_has_mapped_the_column() {
    for (second, columns, is_reported) in [
        ("10.0.0.2", json!({}), true),
        ("fd00::1", json!({}), false),
        ("10.0.0.2", json!({"ip": "net.ipv4_address"}), false),
    ] {
        let found = read(&format!("name,ip\nn1,\"10.0.0.1\n{second}\""), json!({ "columns": columns }));
        assert_eq!(format!("{found:?}").contains("the first of several"), is_reported, "{found:?}");
    }
}

#[test]
fn a_mapped_column_goes_where_the_user_says() {
    expect_values(
        &json!({"lan": "net.ipv4_address"}),
        &[
            ("name,bmc,lan\nn1,10.1.0.1,10.1.0.1", "hardwaremanagement.manager=10.1.0.1 net.ipv4_address=10.1.0.1"),
            ("name,lan\nn1,\"10.0.0.1,10.0.0.2\"", "custom.lan=10.0.0.1,10.0.0.2 net.ipv4_address=10.0.0.1"),
        ],
    );
}

#[test]
fn an_excluded_column_is_left_out_silently_even_if_it_is_a_secret_or_an_expression() {
    for (format, document, column) in [
        ("csv", "name,owner\nn1,ann", "owner"),
        ("confluent", r#"{"nodes":{"n1":{"secret.snmpcommunity":{"value":"hush"}}}}"#, "secret.snmpcommunity"),
        ("confluent", r#"{"nodes":{"n1":{"location.u":{"expression":"{n1}"}}}}"#, "location.u"),
    ] {
        assert_ne!(values(&read(document, json!({ "format": format }))), "", "{document}");
        let found = read(document, json!({"format": format, "columns": {column: ""}, "strict": true}));
        assert_eq!(values(&found), "", "{document}");
    }
}

#[test]
fn a_further_row_describes_a_nic_only_if_it_names_one() {
    let table = |nic: &str| format!("name,adapter,mac\nn1,eth0,02:00:00:00:00:01\nn1,{nic},02:00:00:00:00:02");
    let found = read(&table("eth1"), json!({}));
    assert!(values(&found).ends_with("net.eth1.hwaddr=02:00:00:00:00:02 net.hwaddr=02:00:00:00:00:01"), "{found:?}");
    assert!(!format!("{found:?}").contains("adapter eth1"), "nothing is skipped: {found:?}");
    assert!(read(&table("spare"), json!({})).warnings.lines().concat().contains("n1 appears twice"));
}

#[test]
fn a_date_is_left_out_only_where_a_spreadsheet_may_have_made_it_of_another_value() {
    expect_values(
        &json!({}),
        &[
            ("name,location.rack\nn1,01-Feb", ""),
            ("name,info.note\nn1,01-Feb", "info.note=01-Feb"),
            (r#"[{"name":"n1","location.rack":"01-Feb"}]"#, "location.rack=01-Feb"),
        ],
    );
}

#[test]
fn base64_is_decoded_and_line_ends_are_normalized() {
    let document = data_encoding::BASE64.encode(br#"[{"name":"n1","custom.a":"1\r\n2\r3"}]"#);
    assert_eq!(values(&read(&document, json!({"base64": true}))), "custom.a=1\n2\n3");
}

/// Reads a Warewulf node with these settings, whose profile has a time server.
fn warewulf(settings: &str) -> Inventory {
    let profiles = "nodeprofiles:\n  timed: {tags: {ntp_server: 10.0.0.9}, system overlay: [chrony]}";
    read(&format!("{profiles}\nnodes:\n  n1: {{{settings}}}\n"), json!({}))
}

#[test]
fn a_warewulf_setting_becomes_an_attribute_only_if_it_means_the_same_here() {
    let partition = |path: &str| {
        let file_systems = json!({"/dev/disk/by-partlabel/p": {"format": "xfs", "path": path}});
        format!("disks: {{/dev/sda: {{partitions: {{p: {{size_mib: 9}}}}}}}}, filesystems: {file_systems}")
    };
    let vlan = "network devices: {a: {device: en1, hwaddr: '02:00:00:00:00:01'}, \
                b: {device: en2, hwaddr: '02:00:00:00:00:02'}, v: {type: vlan, device: en2.7}}";
    for (settings, assignment, is_set) in [
        (&*partition("/scratch"), "disk.p.format=", true),
        (&partition("/"), "disk.p.format=", false),
        ("system overlay: [localtime, site]", "deployment.overlays=site", true),
        ("system overlay: [site], tags: {ntp_server: 10.0.0.8}", "ntp.servers=10.0.0.8", false),
        ("profiles: [timed], tags: {ntp_server: ' ', ntp_servers: pool}", "ntp.servers=10.0.0.9,pool", true),
        ("network devices: {a: {ipaddr: 10.0.0.1}, b: {device: en2}}", "net.a.hostname=n1", true),
        ("network devices: {a: {device: en1}, b: {ipaddr: 10.0.0.1}}", "net.a.hostname=", false),
        ("network devices: {a: {device: en1, tags: {master: bond0}}}", "net.a.interface_names=", false),
        (vlan, "net.v.hwaddr=02:00:00:00:00:02", true),
    ] {
        let found = values(&warewulf(settings));
        assert_eq!(found.contains(assignment), is_set, "{settings}: {found}");
    }
}

#[test]
fn exactly_the_warewulf_settings_without_effect_are_reported() {
    let rows = [
        ("system overlay: [chrony]", "the overlay chrony"),
        ("primary network: gone", "primary network"),
        ("network devices: {a: {device: en1}}", ""),
        ("network devices: {a: {device: en1, hwaddr: '02:00:00:00:00:01'}}", "network devices.a.device"),
        ("disks: {wipe: true}", "disks.wipe"),
        ("location.rack: r1", ""),
        ("asset: {tag: a1}, host: {name: a}", "asset.tag, host.name"),
        ("a: {b: {c: {d: {e: {f: {g: 1}}}}}}", "a.b.c.d.e.f"),
    ];
    let reported = rows.map(|(settings, _)| {
        let warnings = warewulf(settings).warnings.lines();
        warnings.iter().find_map(|it| Some(it.split_once("without effect: ")?.1.to_owned())).unwrap_or_default()
    });
    assert_eq!(reported, rows.map(|(_, expected)| expected));
}

#[test]
fn an_unusable_value_of_confluent_is_left_out_with_a_warning() {
    for (document, attribute) in [
        (r#"{"nodes":{"n1":{"location.rack":{"future":"r1"}}}}"#, "location.rack"),
        (r#"{"nodes":{"n1":{}},"nodegroups":{"g":{"noderange":{"value":"n[1-"}}}}"#, "noderange"),
    ] {
        let found = read(document, json!({"format": "confluent"}));
        assert_eq!(values(&found), "");
        assert!(found.warnings.lines().concat().contains(attribute), "{found:?}");
    }
}

#[test]
fn the_notes_name_the_format_and_each_guess() {
    let mut found = read("name,rack,xyz\nn1,r1,02:00:00:00:00:01", json!({}));
    found.guesses = vec!["the header".to_owned()];
    let notes = crate::reading_notes(&found);
    let starts = ["read as ", "guessed: the header", "guessed: xyz -> net.hwaddr"];
    assert_eq!(notes.len(), starts.len(), "{notes:?}");
    assert!(notes.iter().zip(starts).all(|(note, start)| note.starts_with(start)), "{notes:?}");
}

#[test]
fn a_replaced_address_and_an_invalid_number_are_dropped_data() {
    for (table, dropped) in [
        ("node,ip\nn1,10.0.0.1\nn1,10.0.0.2\n", 1),
        ("node,bmc\nn1,10.1.0.1\nn1,10.1.0.2\n", 1),
        ("node,ip\nn1,10.0.0.1\nn1,10.0.0.1/24\n", 0),
        ("node,rack\nn1,r1\nn1,r2\n", 0),
        ("node,mtu\nn1,9\n", 1),
        ("node,vlan\nn1,5000\n", 1),
        ("node,vlan\nn1,storage\n", 0),
    ] {
        assert_eq!(read(table, json!({})).dropped.len(), dropped, "{table}");
    }
}

#[test]
fn only_a_null_in_the_section_for_collective_removes_a_value_of_a_dump() {
    let dump = json!({
        "nodegroups": {},
        "nodes": {"n1": {"custom.a": {"value": "1"}, "custom.b": {"value": "2"}, "custom.c": {"value": "3"}}},
        "collective": {"nodes": {"n1": {"custom.a": null, "custom.b": {"value": "own"}}}},
    });
    let inventory = read(&dump.to_string(), json!({}));
    assert_eq!((values(&inventory).as_str(), inventory.dropped.len()), ("custom.b=own custom.c=3", 0));
}

#[test]
fn an_interface_of_xcat_that_cannot_be_kept_is_dropped_data() {
    for (line, dropped) in [
        ("otherinterfaces=-ipmi:10.9.0.1", 0),
        ("otherinterfaces=-ipmi", 1),
        ("otherinterfaces=-ipmi:10.9.0.1,-bmc:10.9.0.2", 1),
        ("nicips.ib0=10.1.0.1|10.2.0.1", 1),
    ] {
        let inventory = read(&format!("n1:\n objtype=node\n ip=10.0.0.1\n {line}\n"), json!({}));
        assert_eq!(inventory.dropped.len(), dropped, "{line}");
    }
}

#[test]
fn a_line_above_the_header_that_may_be_a_node_prevents_pruning() {
    for (above, prevents) in [("Identity,,Network", false), ("n3,r1,10.0.0.3", true), ("login,r1,10.0.0.9", true)] {
        let inventory = read(&format!("{above}\nnode,rack,ip\nn1,r1,10.0.0.1\nn2,r1,10.0.0.2\n"), json!({}));
        assert_eq!(inventory.has_dropped_rows, prevents, "{above}");
    }
}
