//! Tests that one machine gets one name, and that an adoption replaces nothing unasked.

use collective_api::{DiscoveredMachine, Sighting};

use super::*;

const UUID_1: &str = "4c4c4544-0042-3510-8052-b4c04f503731";
const UUID_2: &str = "4c4c4544-0042-3510-8052-b4c04f503732";
const BMC: &str = "hardwaremanagement.manager";
const PIN: &str = "pubkeys.tls_hardwaremanager";

/// Parses `KIND KEY=VALUE...`. `mac=1` stands for the MAC address 02:00:00:00:00:01.
fn sighting(text: &str) -> Sighting {
    let mut words = text.split(' ');
    let mut sighting = json!({"kind": words.next()});
    for (key, value) in words.map(|word| word.split_once('=').expect("KEY=VALUE")) {
        match key {
            "mac" => sighting["hwaddr"] = format!("02:00:00:00:00:{value:0>2}").into(),
            "port" => sighting[key] = value.parse::<u16>().expect("a port").into(),
            _ => sighting[key] = value.into(),
        }
    }
    serde_json::from_value(sighting).expect("a sighting")
}

/// Returns the request that adopts machines, each written as `NODE KIND KEY=VALUE...`.
pub(super) fn adopt_with(replace: bool, machines: &[&str]) -> String {
    let adoption = |text: &&str| {
        let (node, machine) = text.split_once(' ').expect("a node and a machine");
        json!({"node": node, "sighting": sighting(machine), "seen_by": ["mgt1"]})
    };
    format!("adopt {}", json!({"machines": Vec::from_iter(machines.iter().map(adoption)), "replace": replace}))
}

fn adopt(machines: &[&str]) -> String {
    adopt_with(false, machines)
}

impl Bench {
    fn matched(&self, machines: &[&str]) -> Vec<DiscoveredMachine> {
        let seen_by = vec![MemberName::new("mgt1").expect("a valid name")];
        let seen = |text: &&str| DiscoveredMachine {
            sighting: sighting(text),
            seen_by: seen_by.clone(),
            ..Default::default()
        };
        let mut machines: Vec<_> = machines.iter().map(seen).collect();
        let placement = self.core.view().placement();
        self.core.view().stored().match_machines(&mut machines, &placement);
        machines
    }

    /// Returns the nodes that these machines would become without a command.
    fn adopted_automatically(&self, machines: &[&str]) -> Vec<String> {
        let (stored, machines) = (self.core.view().stored(), self.matched(machines));
        let adoptions = machines.iter().filter_map(|machine| stored.automatic_adoption(machine));
        adoptions.map(|adoption| adoption.node.to_string()).collect()
    }
}

#[test]
fn no_second_node_gets_the_identity_of_a_known_machine() {
    let mut bench = Bench::new();
    bench.prepare(&[
        &format!("define n1 net.eth1.hwaddr=02:00:00:00:00:01 id.uuid={UUID_1} id.serial=ab12"),
        "define n2",
    ]);
    for known in
        ["pxe mac=1", &format!("pxe mac=2 uuid={UUID_1}"), "pxe mac=2 serial=AB12", "ipmi address=10.1.0.1 serial=ab12"]
    {
        let (defined, new) = (format!("n2 {known}"), format!("n3 {known}"));
        bench.expect(ADMIN, &[(&adopt(&[&defined]), EXISTS), (&adopt_with(true, &[&new]), EXISTS)]);
    }
    bench.expect(
        ADMIN,
        &[
            ("claim n2 net.hwaddr=02:00:00:00:00:01", EXISTS),
            ("claim n2 id.serial=other id.uuid=4c4c4544-0042-3510-8052-b4c04f503731", EXISTS),
            ("claim n1 id.serial=ab12", OK),
            (&adopt(&["n1 pxe mac=1 serial=ab12"]), OK),
            (&adopt(&[&format!("n2 pxe mac=2 uuid={UUID_2}")]), OK),
        ],
    );
}

#[test]
fn the_machines_of_one_request_are_compared_with_each_other() {
    let mut bench = Bench::new();
    for machines in [
        ["n1 pxe mac=1", "n2 pxe mac=1"],
        [&format!("n1 pxe mac=1 uuid={UUID_1}"), &format!("n2 pxe mac=2 uuid={UUID_1}")],
        ["n1 pxe mac=1 serial=ab12", "n2 redfish address=10.1.0.2 serial=ab12"],
        ["n1 ipmi address=10.1.0.1", "n2 ipmi address=10.1.0.1"],
    ] {
        bench.expect(ADMIN, &[(&adopt(&machines), EXISTS)]);
        assert_eq!(bench.core.view().documents().nodes().count(), 0, "{machines:?}");
    }
    // A node has several parts, placeholders and switch ports identify nothing, and ports tell BMCs apart.
    bench.prepare(&[&adopt(&[
        "n1 pxe mac=1 serial=ab12",
        "n1 ipmi address=10.1.0.1 serial=ab12",
        "n2 pxe mac=2 serial=0000 switch=sw1 switchport=1",
        "n3 pxe mac=3 serial=0000 switch=sw1 switchport=1",
        "n2 ipmi address=10.1.0.2 port=9002",
        "n3 ipmi address=10.1.0.2 port=9003",
    ])]);
    assert_eq!(
        [bench.value("n1", "net.hwaddr"), bench.value("n1", BMC)],
        [Some("02:00:00:00:00:01"), Some("10.1.0.1")]
    );
}

#[test]
fn a_bmc_at_the_address_of_another_node_is_adopted_only_if_it_is_recognized() {
    let mut bench = Bench::new();
    bench.prepare(&["define n1 bmc=10.1.0.1 net.ipv4_address=10.0.0.1", "define n2 id.serial=ab12"]);
    bench.expect(
        ADMIN,
        &[
            (&adopt(&["n3 ipmi address=10.1.0.1"]), EXISTS),
            (&adopt_with(true, &["n3 redfish address=10.1.0.1 mac=3"]), EXISTS),
            (&adopt(&["n1 ipmi address=10.1.0.1"]), OK),
            (&adopt(&["n2 ipmi address=10.1.0.1 serial=ab12"]), OK),
            (&adopt(&["n3 ipmi address=10.1.0.1 port=9003"]), OK),
            (&adopt(&["n4 ipmi address=10.0.0.1"]), OK),
        ],
    );
}

#[test]
fn an_address_belongs_to_a_bmc_only_at_the_members_that_manage_it() {
    let mut bench = Bench::new();
    bench.restart_with_m2(Role::Nonvoting);
    bench.prepare(&["define n1 bmc=10.1.0.1 collective.managercandidates=m2"]);
    assert_eq!(bench.matched(&["ipmi address=10.1.0.1"])[0].node, None);
    bench.prepare(&[&adopt(&["n2 ipmi address=10.1.0.1"]), &adopt(&["n1 pxe mac=1"])]);
    assert_eq!(["n1", "n2"].map(|name| bench.value(name, "collective.managercandidates")), [Some("m2"), Some("mgt1")]);

    bench.prepare(&["define n3 collective.manager=m2"]);
    bench.expect(ADMIN, &[("claim n3", EXISTS), ("claim n4", OK), ("claim n4", OK)]);
    assert_eq!(["n3", "n4"].map(|name| bench.value(name, "collective.manager")), [Some("m2"), Some("mgt1")]);
}

#[test]
fn other_hardware_replaces_the_identity_of_a_node_only_when_asked_to() {
    let (pin, other_pin) = ("a".repeat(64), "b".repeat(64));
    let identity = format!(
        "define n1 net.hwaddr=02:00:00:00:00:01 net.bmc.hwaddr=02:00:00:00:00:11 id.uuid={UUID_1} id.serial=ab12 \
         bmc=10.1.0.1 {PIN}={pin}"
    );
    for (machine, attribute, new) in [
        ("pxe mac=2", "net.hwaddr", "02:00:00:00:00:02"),
        (&format!("pxe mac=1 uuid={UUID_2}"), "id.uuid", UUID_2),
        ("pxe mac=1 serial=cd34", "id.serial", "cd34"),
        ("ipmi address=10.1.0.1 mac=12", "net.bmc.hwaddr", "02:00:00:00:00:12"),
        (&format!("redfish address=10.1.0.1 serial=ab12 certificate={other_pin}"), PIN, &other_pin),
        ("ipmi address=10.1.0.2", BMC, "10.1.0.2"),
    ] {
        let mut bench = Bench::new();
        bench.prepare(&[&identity]);
        let machine = format!("n1 {machine}");
        bench.expect(ADMIN, &[(&adopt(&[&machine]), NEEDS_FORCE), (&adopt_with(true, &[&machine]), OK)]);
        assert_eq!(bench.value("n1", attribute), Some(new), "{machine}");
    }
}

#[test]
fn a_switch_port_does_not_vouch_for_a_bmc_at_another_address_but_its_hardware_does() {
    let mut bench = Bench::new();
    let port = "net.bmc.switch=sw1 net.bmc.switchport=1";
    bench.prepare(&[&format!(
        "define n1 bmc=10.1.0.1 hardwaremanagement.method=ipmi id.serial=ab12 id.uuid={UUID_1} {port}"
    )]);
    bench.expect(ADMIN, &[(&adopt(&["n1 ipmi address=10.1.0.2 switch=sw1 switchport=1"]), NEEDS_FORCE)]);
    bench.prepare(&[&adopt(&[&format!("n1 redfish address=10.1.0.2 serial=ab12 uuid={UUID_2}")])]);
    let values = [BMC, "hardwaremanagement.method", "id.uuid"].map(|attribute| bench.value("n1", attribute));
    assert_eq!(values, [Some("10.1.0.2"), Some("ipmi"), Some(UUID_1)]);
}

#[test]
fn a_pin_in_another_hash_function_is_kept() {
    let mut bench = Bench::new();
    let pin = format!("sha512${}", "c".repeat(128));
    bench.prepare(&[&format!("define n1 bmc=10.1.0.1 {PIN}={pin}"), "define n2 bmc=10.1.0.2"]);
    let certificate = "a".repeat(64);
    for number in [1, 2] {
        bench.prepare(&[&adopt(&[&format!("n{number} redfish address=10.1.0.{number} certificate={certificate}")])]);
    }
    assert_eq!(["n1", "n2"].map(|name| bench.value(name, PIN)), [Some(&*pin), Some(&*certificate)]);
}

#[test]
fn reported_values_are_validated_and_never_treated_as_expressions() {
    let mut bench = Bench::new();
    bench.prepare(&["define-group rack1", &adopt(&["n1 pxe mac=1 serial={bmcpass}"])]);
    assert_eq!(bench.value("n1", "id.serial"), Some("bmcpass"));
    bench.expect(ADMIN, &[(&adopt(&["n2 pxe serial=ab12"]), BAD_DATA), (&adopt(&["rack1 pxe mac=2"]), EXISTS)]);
    bench.prepare(&[&adopt(&["n2 pxe mac=2"]).replace("\"replace\"", "\"dry_run\":true,\"replace\"")]);
    assert_eq!(bench.core.view().documents().nodes().count(), 1);
}

#[test]
fn the_policy_of_a_node_decides_which_of_its_parts_are_adopted_automatically() {
    for (policy, nic, bmc) in
        [("", 0, 0), ("manual", 0, 0), ("verified", 0, 0), ("pxe", 1, 0), ("permissive", 1, 1), ("pxe,open", 1, 1)]
    {
        let mut bench = Bench::new();
        bench.prepare(&[
            &format!("define-group rack1 discovery.policy={policy}"),
            "define n1 groups=rack1 id.serial=ab12",
        ]);
        bench.prepare(&["define n2 discovery.policy=open"]);
        let count = |machine| bench.adopted_automatically(&[machine]).len();
        assert_eq!(count("pxe mac=1 serial=ab12"), nic, "{policy}");
        assert_eq!(count("ipmi address=10.1.0.1 serial=ab12"), bmc, "{policy}");
        assert_eq!(count("dhcp mac=1 serial=ab12"), 0, "{policy}");
    }
}

#[test]
fn automatic_adoption_never_changes_the_bmc_address_of_a_node() {
    let mut bench = Bench::new();
    bench.prepare(&[
        "define-group auto discovery.policy=open",
        "define-group addressed bmc=10.1.0.{n1}",
        "define n1 groups=auto id.serial=ab1 bmc=10.1.0.1",
        "define n2 groups=auto,addressed id.serial=ab2",
        "define n3 groups=auto id.serial=ab3",
    ]);
    let bmcs =
        ["ipmi address=10.9.0.1 serial=ab1", "redfish address=10.9.0.2 serial=ab2", "ipmi address=10.9.0.3 serial=ab3"];
    assert!(
        bench.matched(&bmcs).iter().all(|machine| machine.pending_adoption().is_some()),
        "a command may adopt them"
    );
    assert_eq!(bench.adopted_automatically(&bmcs), ["n3"]);
    assert_eq!(bench.adopted_automatically(&["pxe mac=1 serial=ab1"]), ["n1"]);
}

#[test]
fn a_doubtful_match_is_not_adopted_automatically() {
    let mut bench = Bench::new();
    bench.prepare(&[
        "set-group everything discovery.policy=open",
        "define n1 id.serial=ab1",
        &format!("define n2 id.uuid={UUID_2}"),
        "define n3 id.serial=ab3 net.hwaddr=02:00:00:00:00:03",
        "define n[4-5] bmc=10.1.0.4",
    ]);
    for machines in [
        &[&*format!("pxe mac=1 serial=ab1 uuid={UUID_2}")][..],
        &["pxe mac=1 serial=ab1", "pxe mac=2 serial=ab1"],
        &["ipmi address=10.1.0.1 serial=ab1", "redfish address=10.1.0.2 serial=ab1"],
        &["pxe mac=9 serial=ab3"],
        &["ipmi address=10.1.0.4 mac=4"],
    ] {
        assert!(bench.matched(machines).iter().all(|machine| machine.problem.is_some()), "{machines:?}");
        assert_eq!(bench.adopted_automatically(machines), [""; 0], "{machines:?}");
    }
    assert_eq!(bench.adopted_automatically(&["pxe mac=3 serial=ab3", "pxe mac=8"]), [""; 0], "known, and unknown");
    assert_eq!(bench.adopted_automatically(&["pxe mac=1 serial=ab1", "ipmi address=10.1.0.1 serial=ab1"]), ["n1"; 2]);
}

const TWO_PORTS: &str = "define n1 net.switch=swa net.switchport=2 net.e2.switch=swb net.e2.switchport=2";

#[test]
fn a_nic_that_appears_later_on_its_own_port_is_adopted_like_the_first() {
    let mut bench = Bench::new();
    let first = format!("pxe mac=1 uuid={UUID_1} switch=swa switchport=2");
    let second = format!("pxe mac=2 uuid={UUID_1} switch=swb switchport=2");
    bench.prepare(&[&format!("{TWO_PORTS} discovery.policy=pxe"), &adopt(&[&format!("n1 {first}")])]);
    assert_eq!(bench.adopted_automatically(&[&first, &second]), ["n1"]);
    assert_eq!(bench.adopted_automatically(&[&second, &second.replace("mac=2", "mac=3")]), [""; 0], "one port");

    // Another NIC on the port of the first one is its replacement.
    bench.expect(ADMIN, &[(&adopt(&[&format!("n1 {}", first.replace("mac=1", "mac=3"))]), NEEDS_FORCE)]);
    bench.prepare(&[&adopt(&[&format!("n1 {second}")])]);
    assert_eq!(bench.value("n1", "net.e2.hwaddr"), Some("02:00:00:00:00:02"));
    assert!(bench.matched(&[&first, &second]).iter().all(|machine| machine.adopted));
}

#[test]
fn a_nic_that_only_has_the_uuid_of_a_node_is_added_when_it_is_named() {
    let mut bench = Bench::new();
    let nic = |number: u8| format!("pxe mac={number} uuid={UUID_1}");
    bench.prepare(&["define n1 discovery.policy=pxe", &adopt(&[&format!("n1 {}", nic(1))])]);
    assert_eq!(bench.matched(&[&nic(1), &nic(2)])[1].node, Some(node("n1")));
    assert_eq!(bench.adopted_automatically(&[&nic(1), &nic(2)]), [""; 0]);

    bench.prepare(&[&adopt(&[&format!("n1 {}", nic(2))])]);
    assert_eq!(bench.value("n1", "net.hwaddr"), Some("02:00:00:00:00:01,02:00:00:00:00:02"));
    bench.prepare(&[&adopt_with(true, &[&format!("n1 {}", nic(3))])]);
    assert_eq!(bench.value("n1", "net.hwaddr"), Some("02:00:00:00:00:03"));
}

#[test]
fn nics_with_different_uuids_are_not_one_machine() {
    let mut bench = Bench::new();
    bench.prepare(&[TWO_PORTS]);
    let first = format!("pxe mac=1 uuid={UUID_1} switch=swa switchport=2");
    let second = format!("pxe mac=2 uuid={UUID_2} switch=swb switchport=2");
    let problems = |bench: &Bench| {
        Vec::from_iter(bench.matched(&[&first, &second]).into_iter().map(|it| it.problem.unwrap_or_default()))
    };
    assert_eq!(problems(&bench), ["one of several that match n1"; 2]);
    let both = [&*format!("n1 {first}"), &*format!("n1 {second}")];
    bench.expect(ADMIN, &[(&adopt(&both), BAD_DATA), (&adopt_with(true, &both), BAD_DATA), (&adopt(&both[..1]), OK)]);
    assert_eq!(problems(&bench), ["", "id.uuid differs"]);
}

#[test]
fn an_adopted_nic_goes_to_the_interface_in_a_boot_network() {
    for (unnamed, attribute) in [("192.0.2.1", "net.prov.hwaddr"), ("10.0.0.2", "net.hwaddr")] {
        let mut bench = Bench::new();
        bench.prepare(&[
            r#"register-boot-networks {"networks":["10.0.0.0/24"]}"#,
            r#"register-boot-server {"addresses":["10.0.0.250:7463"]}"#,
            &format!("define n1 net.ipv4_address={unnamed} net.prov.ipv4_address=10.0.0.1"),
            &adopt(&["n1 pxe mac=1"]),
        ]);
        assert_eq!(bench.value("n1", attribute), Some("02:00:00:00:00:01"), "{unnamed}");
    }
}

const PASSWORD: &str = "secret.hardwaremanagementpassword";
const TPM: &str = "pubkeys.tpm";

/// Adopts a machine in place of that of n1, after these changes. Returns the attributes that n1 loses.
fn forgotten(changes: &[&str], machine: &str) -> Vec<&'static str> {
    let mut bench = Bench::new();
    bench.prepare(&[&format!(
        "define n1 net.hwaddr=02:00:00:00:00:01 net.bmc.hwaddr=02:00:00:00:00:11 id.uuid={UUID_1} id.serial=ab12 \
         bmc=10.1.0.1 bmcpass=old {PIN}={} {TPM}=key",
        "a".repeat(64)
    )]);
    bench.prepare(changes);
    bench.prepare(&[&adopt_with(true, &[&format!("n1 {machine}")])]);
    let attributes = [TPM, "net.hwaddr", "id.uuid", "id.serial", PASSWORD, PIN, BMC];
    attributes.into_iter().filter(|attribute| bench.value("n1", attribute).is_none()).collect()
}

#[test]
fn a_new_certificate_means_a_new_board_unless_the_bmc_had_its_mac_address_under_the_old_one() {
    let board = [TPM, "net.hwaddr", "id.uuid", "id.serial", PASSWORD];
    let bmc = format!("redfish address=10.1.0.1 certificate={}", "b".repeat(64));
    assert_eq!(forgotten(&[], &format!("{bmc} mac=11")), [""; 0]);
    assert_eq!(forgotten(&[], &format!("{bmc} mac=12")), board);
    assert_eq!(forgotten(&["set n1 net.bmc.hwaddr=02:00:00:00:00:12"], &format!("{bmc} mac=12")), board);
    assert_eq!(forgotten(&["clear n1 net.bmc.hwaddr"], &bmc), board);
}

#[test]
fn a_replacement_keeps_what_the_new_machine_shows_and_forgets_nothing_if_nothing_differs() {
    let bmc = "ipmi address=10.1.0.1 mac=12";
    let same_certificate = format!("redfish address=10.1.0.1 mac=12 certificate={}", "a".repeat(64));
    assert_eq!(forgotten(&[], bmc), [TPM, "net.hwaddr", "id.uuid", "id.serial", PASSWORD, PIN]);
    assert_eq!(forgotten(&[], &format!("{bmc} serial=ab12")), [TPM, "net.hwaddr", "id.uuid", PASSWORD, PIN]);
    assert_eq!(forgotten(&[], &same_certificate), [TPM, "net.hwaddr", "id.uuid", "id.serial", PASSWORD]);
    assert_eq!(forgotten(&["clear n1 net.bmc.hwaddr"], bmc), [""; 0]);
}

#[test]
fn only_another_uuid_makes_a_nic_a_new_board_and_its_bmc_stays_reachable() {
    assert_eq!(forgotten(&[], "pxe mac=2"), [""; 0]);
    assert_eq!(forgotten(&[], &format!("pxe mac=2 uuid={UUID_1} serial=cd34")), [""; 0]);
    assert_eq!(forgotten(&["clear n1 id.uuid"], &format!("pxe mac=2 uuid={UUID_2}")), [""; 0]);
    assert_eq!(forgotten(&[], &format!("pxe mac=2 uuid={UUID_2}")), [TPM, "id.serial"]);
}

#[test]
fn a_new_bmc_gets_only_a_password_that_was_set_after_everything_about_the_old_one() {
    for (later, is_forgotten) in [
        ("custom.a=1", false),
        ("hardwaremanagement.passwordchanged=2027-01-01T00:00:00Z", true),
        (&format!("{PIN}={}", "c".repeat(64)), true),
        ("bmc=10.1.0.1/24", true),
        ("id.serial=cd34", true),
    ] {
        let lost = forgotten(&["set n1 bmcpass=new", &format!("set n1 {later}")], "ipmi address=10.1.0.1 mac=12");
        assert_eq!(lost.contains(&PASSWORD), is_forgotten, "{later}");
    }
}

#[test]
fn a_manual_key_policy_lets_no_automatic_adoption_pin_a_certificate() {
    let certificate = "a".repeat(64);
    let presented = format!("certificate={certificate}");
    for (attributes, shown, count) in [
        ("pubkeys.addpolicy=tofu", &*presented, 1),
        ("pubkeys.addpolicy=manual", &presented, 0),
        ("pubkeys.addpolicy=manual", "mac=1", 1),
        (&format!("pubkeys.addpolicy=manual {PIN}={certificate}"), &presented, 1),
    ] {
        let mut bench = Bench::new();
        bench.prepare(&[&format!("define n1 discovery.policy=open id.serial=ab1 {attributes}")]);
        let machine = format!("redfish address=10.1.0.1 serial=ab1 {shown}");
        assert_eq!(bench.adopted_automatically(&[&machine]).len(), count, "{attributes}: {shown}");
    }
}

fn lease(last_byte: u8) -> String {
    format!("lease-address {}", json!({"hwaddr": [2, 0, 0, 0, 0, last_byte], "address": "10.1.0.200"}))
}

#[test]
fn a_bmc_gets_its_planned_address_only_if_dhcp_will_move_it_there() {
    for (own, machine, expected) in [
        ("custom.a=1", "address=10.1.0.200 mac=1", "10.1.0.5"),
        ("custom.a=1", "address=10.1.0.200", "10.1.0.200"),
        ("custom.a=1", "address=10.1.0.77 mac=1", "10.1.0.77"),
        ("bmc=10.1.0.9", "address=10.1.0.200 mac=1", "10.1.0.9"),
    ] {
        let mut bench = Bench::new();
        bench.prepare(&[&lease(1), &format!("define n1 net.bmc.ipv4_address=10.1.0.5/24 {own}")]);
        bench.prepare(&[&adopt(&[&format!("n1 ipmi {machine}")])]);
        assert_eq!(bench.value("n1", BMC), Some(expected), "{own}: {machine}");
    }
}

#[test]
fn a_temporary_address_belongs_to_one_machine_until_its_reservation_ends() {
    let mut bench = Bench::new();
    bench.expect(ADMIN, &[(&lease(1), OK), (&lease(2), EXISTS), (&lease(1), OK)]);
    bench.expect(ADMIN, &[(&lease(2).replace("200", "201"), OK)]);
    bench.now.wall.0 += HOUR_MS;
    bench.expect(ADMIN, &[(&lease(2), OK), (&lease(1), EXISTS)]);
}

#[test]
fn one_bmc_among_the_adopted_machines_needs_the_right_secrets() {
    let mut bench = Bench::new();
    bench.prepare(&["grant user:ann edit"]);
    let both = ["n1 pxe mac=1", "n2 ipmi address=10.1.0.2"];
    bench.expect("ann", &[(&adopt(&both), DENIED), (&adopt_with(true, &both), DENIED), (&adopt(&both[..1]), OK)]);
}
