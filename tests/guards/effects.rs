//! The review of a write by its effect: its scope, the programs that it starts, and where it sends secrets.

use super::*;

/// Starts with two racks, a user `ann` with these grants, and further changes of the administrator.
fn ann_with(grants: &[&str], lines: &[&str]) -> Bench {
    let mut bench = Bench::with_racks();
    bench.prepare(lines);
    for grant in grants {
        bench.prepare(&[&format!("grant user:ann {grant}")]);
    }
    bench
}

#[test]
fn a_user_of_one_rack_changes_only_nodes_that_are_in_it_before_and_afterwards() {
    let groups = ["define-group empty", "define-group mixed", "set n2,n3 groups,=mixed"];
    ann_with(&["edit rack1"], &groups).expect(
        "ann",
        &[
            ("define n5 groups=rack1", OK),
            ("define n6", DENIED),
            ("define n6 groups=rack2", DENIED),
            ("set n1 groups=rack2", DENIED),
            ("set-group rack1 nodes,=n4", DENIED),
            ("claim n4 groups,=rack1", DENIED),
            ("claim n4", DENIED),
            ("set-group rack1 custom.a=1", OK),
            ("set-group rack2 custom.a=1", DENIED),
            ("set-group mixed custom.a=1", DENIED),
            ("set-group empty custom.a=1", DENIED),
            ("set-group everything custom.a=1", DENIED),
            ("define-group new", DENIED),
            ("define-group new nodes=n1", DENIED),
            ("remove n5", OK),
        ],
    );
}

#[test]
fn groups_that_concern_future_nodes_need_the_right_for_all_nodes() {
    let only_own_nodes = ["remove n[3-4]", "define-group dynamic noderange=n1", "set-group everything custom.b=1"];
    let mut bench = ann_with(&["edit rack1"], &only_own_nodes);
    let lines = ["set-group everything custom.a=1", "set-group dynamic noderange=n2"];
    bench.expect("ann", &lines.map(|line| (line, DENIED)));
    bench.prepare(&["grant user:ann edit"]);
    bench.expect("ann", &lines.map(|line| (line, OK)));
}

#[test]
fn no_write_widens_the_rights_of_its_user() {
    let lines = ["define-group dynamic noderange=custom.kind=gpu"];
    for (grant, widening) in [
        ("switch rack1", "set n3 groups,=rack1"),
        ("switch custom.owner=ann", "set n3 custom.owner=ann"),
        ("switch custom.owner=~^an", "set n3 custom.owner=ann"),
        ("switch dynamic", "set n3 custom.kind=gpu"),
        ("switch dynamic", "set-group dynamic noderange=n3"),
        ("switch n1,n9", "rename n3 n9"),
    ] {
        ann_with(&["edit", grant], &lines).expect("ann", &[(widening, DENIED), ("set n3 custom.other=1", OK)]);
    }
}

#[test]
fn removing_or_renaming_a_reserved_node_needs_the_right_to_release_it() {
    let mut bench = ann_with(&["edit"], &["reserve n[1-3]"]);
    bench.expect(
        "ann",
        &[("remove n1", DENIED), ("rename n1 n9", DENIED), ("set n1 groups=rack2", OK), ("remove n4", OK)],
    );
    bench.prepare(&["grant user:ann switch n1"]);
    bench.expect("ann", &[("remove n2", DENIED), ("remove n1", OK)]);
    bench.now.wall.0 += HOUR_MS;
    bench.expect("ann", &[("remove n2", OK)]);
}

#[test]
fn services_and_monitors_need_their_rights_whether_they_are_assigned_or_inherited() {
    let lines = [
        "define-group front collective.service.web=on",
        "define-group watched collective.monitor.fans=1h",
        "define-group empty",
        "set n4 groups,=front",
        "set n2 groups,=watched",
    ];
    let rows = [
        "set n1 collective.service.web=on",
        "set n1 collective.servicetimeout=5s",
        "set-group empty collective.service.web=on",
        // The same as the inherited value, but it would outlast that.
        "set n4 collective.service.web=on",
        "set n3 groups,=front",
        "remove n4",
    ];
    let mut bench = ann_with(&["edit", "run:fans n1"], &lines);
    bench.expect("ann", &rows.map(|line| (line, DENIED)));
    bench.expect(
        "ann",
        &[
            ("set n4 groups=rack2", DENIED),
            ("set n3 collective.monitor.health=1h", OK),
            ("set n1 collective.monitor.fans=1h", OK),
            ("set n1 collective.monitor.leaks=1h", DENIED),
            ("set n3 collective.monitor.fans=1h", DENIED),
            ("set n3 groups,=watched", DENIED),
            ("define n5 groups=watched", DENIED),
            ("set n2 groups=rack1", DENIED),
            ("set-group empty collective.monitor.fans=1h", DENIED),
            ("remove n2", OK),
        ],
    );
    bench.prepare(&["grant user:ann programs"]);
    bench.expect("ann", &rows.map(|line| (line, OK)));
}

#[test]
fn a_user_of_one_rack_takes_no_address_of_another_node_or_of_a_member() {
    let lines = [
        "set n3 net.ipv4_address=10.0.0.3 net.hwaddr=02:00:00:00:00:03 bmc=10.1.0.3",
        "set n2 net.ipv4_address=10.0.0.{custom.host} custom.host=2",
    ];
    ann_with(&["edit rack1"], &lines).expect(
        "ann",
        &[
            ("set n1 net.ipv4_address=10.0.0.3", DENIED),
            ("set n1 net.hwaddr=02:00:00:00:00:03", DENIED),
            ("set n1 bmc=10.1.0.3", DENIED),
            ("set n1 net.hostname=MGT1", DENIED),
            ("set n2 custom.host=3", DENIED),
            ("define mgt1 groups=rack1", DENIED),
            ("set n1 net.ipv4_address=10.0.0.2", OK),
            ("set n1 bmc=10.1.0.1", OK),
        ],
    );
}

#[test]
fn each_part_of_the_destination_of_a_secret_needs_the_right_for_secrets() {
    let lines = [
        "set n1 bmc=10.1.0.1 bmcpass=one",
        "set n2 bmc=10.1.0.{custom.host} custom.host=2 secret.ipmikg=two",
        "set n3 secret.adminpassword=three",
        "set n4 bmcpass=four net.hwaddr=02:00:00:00:00:04",
        "define n5 bmcpass=five discovery.policy=open id.serial=ab12",
        "define-group vault bmcpass=vault",
        "define-group spare bmc=10.2.0.{n1}",
        "define n6 bmc=10.1.0.6",
    ];
    let redirections = [
        "set n1 bmc=192.0.2.1",
        "set n1 hardwaremanagement.port=8443",
        "set n1 hardwaremanagement.deviceid=2",
        "set n1 hardwaremanagement.method=ipmi",
        "set n1 pubkeys.tls_hardwaremanager=sha256$00",
        "set n1 pubkeys.ssh_hardwaremanager=key",
        "set n2 custom.host=9",
        "set n3 net.ipv6_address=2001:db8::1",
        "set n3 net.ipv4_address=192.0.2.3",
        "set n4 discovery.policy=permissive",
        "set n5 id.serial=cd34",
        "set n6 groups=vault",
        "set-group vault bmc=192.0.2.{n1}",
        "set-group everything bmc=198.51.100.{n1}",
        "clear n1 bmcpass",
    ];
    let mut bench = ann_with(&["edit"], &lines);
    bench.expect("ann", &redirections.map(|line| (line, DENIED)));
    bench.expect(
        "ann",
        &[
            ("rename n3 n9", DENIED),
            ("set n1 net.ipv4_address=192.0.2.11", OK),
            ("set n4 discovery.policy=pxe", OK),
            ("set n6 bmc=10.1.0.66", OK),
            ("set-group spare bmc=10.3.0.{n1}", OK),
        ],
    );
    bench.prepare(&["grant user:ann secrets"]);
    bench.expect("ann", &redirections.map(|line| (line, OK)));
}

#[test]
fn a_new_node_inherits_a_secret_only_for_an_approved_and_unused_address() {
    let lines = [
        "set-group rack1 bmc=10.1.0.{n1} bmcpass=one",
        "set-group rack2 bmc=10.2.0.{n1} bmcpass=two",
        "define-group named bmc={node} bmcpass=named",
        "define-group indirect bmc=10.3.0.{custom.host} bmcpass=indirect",
        "define-group spare bmc=10.4.0.{n1} bmcpass=spare",
        "define n7 bmc=10.9.0.7 groups=open",
    ];
    let mut bench = ann_with(&["edit"], &[&["define-group open"], &lines[..]].concat());
    bench.expect(
        "ann",
        &[
            ("define n5 groups=rack1", OK),
            ("rename n5 n6", NEEDS_FORCE),
            ("define b1 groups=named", OK),
            ("define m1 groups=rack1", DENIED),
            ("define n8 groups=rack1 bmc=192.0.2.1", DENIED),
            ("define n8 groups=rack1 hardwaremanagement.port=8443", DENIED),
            ("define n8 groups=indirect custom.host=8", DENIED),
            ("define b2.example.org groups=named", DENIED),
            ("define 192.0.2.1 groups=named", DENIED),
            // Only a new name may get a new address.
            ("set n1 groups=spare", DENIED),
        ],
    );
    // The group of another rack approves nothing for this user.
    bench.prepare(&["grant user:bob edit open"]);
    bench.expect("bob", &[("define n8 groups=rack2,open", DENIED), ("define n8 groups=spare,open", OK)]);
}
