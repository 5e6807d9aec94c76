//! Tests of reading /etc/hosts.

use crate::testing::{plan_of, read, warnings_of};

#[test]
fn hosts_are_called_by_their_short_names() {
    let text = "127.0.0.1 localhost\n::1 localhost ip6-localhost\nff02::1 ip6-allnodes\nfe80::1%lo0 localhost\n\
        192.0.2.11 web01.example.com web01 # front\n2001:db8::11\tweb01\n192.0.2.12 old.example.com\n";
    assert_eq!(
        read(text),
        [
            "node old.example.com: net.ipv4_address=192.0.2.12",
            "node web01: net.hostname=web01.example.com net.ipv4_address=192.0.2.11 net.ipv6_address=2001:db8::11",
        ]
    );
    assert_eq!(warnings_of(text), [""; 0]);
}

#[test]
fn a_line_as_people_type_it_gives_the_same_node() {
    for line in [
        "192.0.2.1\u{a0}n1\u{a0}www\u{a0}# front",
        "192.0.2.1 n1 www#front",
        "n1  192.0.2.1 www",
        "192.0.2.1 n1, www.",
        "192.0.2.1 n1\n192.0.2.1 n1 www",
    ] {
        let found = read(&format!("{line}\n192.0.2.2 n2\n192.0.2.3 n3\n"));
        assert_eq!(found[0], "node n1: net.hostname=www net.ipv4_address=192.0.2.1", "{line}");
    }
}

#[test]
fn bmcs_and_further_interfaces_keep_their_names() {
    assert_eq!(
        read("10.0.0.1 n1\n10.1.0.1 n1-ipmi\n10.2.0.1 n1-ib0 n1-lustre\n10.3.0.1 n1-eth1\n10.4.0.1 n1-ilo\n"),
        [
            "node n1: hardwaremanagement.manager=10.1.0.1 net.bmc.hostname=n1-ipmi net.eth1.ipv4_address=10.3.0.1 \
             net.ib0.hostname=n1-ib0,n1-lustre net.ib0.ipv4_address=10.2.0.1 net.ipv4_address=10.0.0.1",
            "node n1-ilo: net.ipv4_address=10.4.0.1",
        ]
    );
}

#[test]
fn a_name_on_several_lines_keeps_its_first_address() {
    assert_eq!(
        read("10.0.1.1 login login1\n10.0.1.2 login login2\n10.0.0.10 head\n192.0.2.10 head.example.org head\n"),
        [
            "node head: net.ext.hostname=head.example.org net.ext.ipv4_address=192.0.2.10 net.ipv4_address=10.0.0.10",
            "node login1: net.hostname=login net.ipv4_address=10.0.1.1",
            "node login2: net.ipv4_address=10.0.1.2",
        ]
    );
}

#[test]
fn a_name_or_address_that_cannot_be_kept_is_dropped_data() {
    for (line, cause) in [
        ("10.0.0.9 n1", "n1 already has the address 10.0.0.1"),
        ("10.0.0.9", "the address has no name"),
        ("10.0.0.9 n9 w!w", "\"w!w\" cannot be"),
        ("10.0.0.9 localhost n9", "\"localhost\" cannot be"),
    ] {
        let text = format!("10.0.0.1 n1\n10.0.0.2 n2\n{line}\n");
        let dropped = plan_of(text.as_bytes()).expect("hosts").dropped;
        assert!(matches!(&dropped[..], [one] if one.starts_with("line 3") && one.contains(cause)), "{dropped:?}");
        assert_eq!(read(&text)[0], "node n1: net.ipv4_address=10.0.0.1");
        assert_eq!(read(&text).len(), 2 + usize::from(line.contains("n9")));
    }
}

/// Returns the nodes of a file that has n1, n2 and these lines.
fn nodes_with(lines: &str) -> String {
    let plan = plan_of(format!("10.0.0.1 n1\n10.0.0.2 n2\n{lines}\n").as_bytes()).expect("hosts");
    Vec::from_iter(plan.nodes.keys().map(|node| node.as_str())).join(" ")
}

#[test]
fn a_line_that_may_have_named_a_node_prevents_pruning() {
    for (line, prevents) in [("10.0.0.9 n9 w!w", true), ("10.0.0.9 localhost n9", false), ("10.0.0.300 n9", true)] {
        let text = format!("10.0.0.1 n1\n10.0.0.2 n2\n10.0.0.3 n3\n{line}\n");
        assert_eq!(plan_of(text.as_bytes()).expect("hosts").has_dropped_rows, prevents, "{line}");
    }
}

#[test]
fn an_address_that_belongs_to_no_single_machine_makes_no_node() {
    for address in ["127.0.1.1", "0.0.0.0", "224.0.0.1", "255.255.255.255", "fe00::0"] {
        assert_eq!(nodes_with(&format!("{address} other")), "n1 n2", "{address}");
    }
    assert_eq!(nodes_with("fd00::9 other"), "n1 n2 other");
}

#[test]
fn a_longer_name_is_a_part_of_a_node_only_with_evidence() {
    for (lines, expected) in [
        ("10.1.0.1 n1-storage", "n1 n1-storage n2"),
        ("10.1.0.1 n1-storage n1-eth1", "n1 n2"),
        ("10.1.0.1 n1-storage n2-eth1", "n1 n1-storage n2"),
        ("# Warewulf\n10.1.0.1 n1-storage", "n1 n2"),
        ("# Warewulf\n10.1.0.1 n1-2", "n1 n1-2 n2"),
        ("10.1.0.9 n9-bmc", "n1 n2 n9-bmc"),
        ("10.1.0.1 n1-ipmi\n10.1.0.2 n1-ilo", "n1 n1-ilo n2"),
        ("10.1.0.1 n1-ib0\n10.1.0.2 n1-ib0-bmc", "n1 n1-ib0-bmc n2"),
        ("10.1.0.1 n1-ipmi\n10.1.0.2 other n1-bmc", "n1 n1-ipmi n2 other"),
    ] {
        assert_eq!(nodes_with(lines), expected, "{lines}");
    }
}
