use collective_nodes::interfaces::links::links;

use super::*;

const GUID: &str = "b8:3f:d2:03:00:64:a1:b2";

/// What a node with some attributes gets.
struct Rendered {
    /// By the ends of their names.
    files: BTreeMap<String, String>,
    problems: Vec<String>,
}

/// Renders attributes such as `mtu=9000`. `~` stands for a space.
fn render(attributes: &str) -> Rendered {
    let named: Vec<_> = attributes.split_whitespace().map(|word| format!("net.{}", word.replace('~', " "))).collect();
    let mut problems = Vec::new();
    let found = links("n1", named.iter().filter_map(|word| word.split_once('=')), &mut problems);
    let plan = Plan::new(&found, Some("02:00:00:00:00:01"));
    let dns = Dns { servers: vec![[10, 0, 0, 53].into()], domains: vec!["a.example".into(), "b.example".into()] };
    let mut files = BTreeMap::new();
    for (path, text) in plan.files(&dns) {
        assert!(is_generated(&path), "{path}");
        files.insert(path.rsplit_once("collective").expect("a separator").1[1..].to_owned(), text);
    }
    problems.extend(plan.problems);
    Rendered { files, problems }
}

impl Rendered {
    #[track_caller]
    fn has(&self, file: &str, expected: &str) {
        let text = self.files.get(file).unwrap_or_else(|| panic!("{file} is not in {:?}", self.files.keys()));
        for line in expected.split(' ').map(|line| line.replace('~', " ")) {
            assert!(text.lines().any(|found| found == line), "{line} is not in:\n{text}");
        }
    }
}

#[test]
fn a_bond_carries_its_vlan_and_gives_its_ports_the_mtu() {
    let node = render(
        "a.hwaddr=02:00:00:00:00:01 b.hwaddr=02:00:00:00:00:02 bond0.interface_names=a,b bond0.team_mode=lacp \
         bond0.ipv4_address=10.0.0.1 bond0.ipv4_gateway=10.0.0.254 data.vlan_id=7 \
         data.ipv4_address=10.7.0.1/16 data.mtu=9000",
    );
    node.has("bond0.netdev", "Kind=bond Mode=802.3ad");
    node.has("bond0.network", "Address=10.0.0.1/BOOT_PREFIX Gateway=10.0.0.254 DNS=10.0.0.53 VLAN=vlan7 MTUBytes=9000");
    node.has(
        "bond0-port1.network",
        "PermanentMACAddress=02:00:00:00:00:02 Bond=bond0 MTUBytes=9000 RequiredForOnline=no",
    );
    node.has("vlan7.network", "Address=10.7.0.1/16 RequiredForOnline=routable");
    node.has("bond0-port0.nmconnection", "master=bond0 mac-address=02:00:00:00:00:01");
    node.has("vlan7.nmconnection", "parent=bond0 id=7 address1=10.7.0.1/16 mtu=9000");
    assert_eq!(node.problems, [""; 0]);
}

#[test]
fn the_host_configures_its_own_interfaces_and_not_that_of_its_bmc() {
    let node = render("ipv4_address=10.0.0.1/22 ib0.ipv4_address=10.1.0.1/16 bmc.ipv4_address=10.2.0.1");
    assert_eq!(node.files["addresses"], "10.0.0.1\n10.1.0.1\n");
    node.has("nic0.network", "PermanentMACAddress=02:00:00:00:00:01 Address=10.0.0.1/22");
    node.has("ib0.nmconnection", "type=infiniband interface-name=ib0 transport-mode=datagram");
    assert!(node.files["infiniband.rules"].contains(r#"KERNEL=="ib0", NAME="ib0""#));
    let node = render("hwaddr=02:00:00:00:00:01 ipv4_method=dhcp");
    node.has("nic0.network", "DHCP=ipv4 Domains=a.example~b.example");
    node.has(
        "nic0.nmconnection",
        "method=auto dns=10.0.0.53; dns-options=timeout:1;attempts:5; dns-search=a.example;b.example;",
    );
}

#[test]
fn infiniband_is_found_by_its_guid_and_has_partitions_and_modes() {
    let node = render(&format!(
        "ipv4_address=10.0.0.1 fabric.hwaddr=80:00:02:08:fe:80:00:00:00:00:00:00:{GUID} \
         fabric.ipv4_address=10.1.0.1/16 fabric.mtu=65520 a.type=infiniband a.vlan_id=0x12 \
         a.ipv4_address=10.2.0.1/16"
    ));
    node.has("fabric.network", &format!("Property=COLLECTIVE_GUID={GUID} Mode=connected IPoIB=pkey8012"));
    node.has("fabric.nmconnection", "type=infiniband transport-mode=connected mtu=65520");
    assert!(node.files["fabric.nmconnection"].contains(GUID) && node.files["infiniband.rules"].contains(GUID));
    node.has("pkey8012.netdev", "Kind=ipoib PartitionKey=0x8012 Mode=datagram");
    node.has("pkey8012.nmconnection", "type=infiniband p-key=32786 address1=10.2.0.1/16");
    assert_eq!(node.problems, [""; 0]);

    let node =
        render("ipv4_address=10.0.0.1 storage.interface_names=ib1 storage.vlan_id=2 storage.ipv4_address=10.2.0.1");
    node.has("pkey8002.nmconnection", "parent=ib1 address1=10.2.0.1/24");
}

#[test]
fn a_nic_has_several_addresses_and_routes() {
    let node = render(
        "eth0.hwaddr=02:00:00:00:00:01 eth0.ipv4_address=10.0.0.1 eth0.routes=10.8.0.0/16~via~10.0.0.254~metric~5 \
         alias.interface_names=eth0 alias.ipv4_address=10.5.0.1 alias.extra_settings=ipv4.routes=10.9.0.0/16~10.5.0.9",
    );
    node.has("eth0.network", "Address=10.0.0.1/BOOT_PREFIX Address=10.5.0.1/24 Destination=10.8.0.0/16 Metric=5");
    node.has("eth0.nmconnection", "address2=10.5.0.1/24 route1=10.8.0.0/16,10.0.0.254,5 route2=10.9.0.0/16,10.5.0.9");
    assert_eq!(node.problems, [""; 0]);
}

#[test]
fn an_interface_without_a_mac_address_does_not_take_the_boot_nic_of_another() {
    let node = render("eth0.ipv4_address=10.1.0.1 eth1.ipv4_address=10.0.0.1 eth1.hwaddr=02:00:00:00:00:01");
    node.has("eth0.network", "Name=eth0 Address=10.1.0.1/24");
    node.has("eth1.network", "PermanentMACAddress=02:00:00:00:00:01 Address=10.0.0.1/BOOT_PREFIX");
}

#[test]
fn each_setting_that_cannot_be_expressed_is_reported() {
    for (attributes, named) in [
        ("mtu=9000", "net.mtu"),
        ("ipv4_gateway=10.0.0.254", "net.ipv4_gateway"),
        ("data.ipv4_address=10.1.0.1", "net.data.hwaddr"),
        ("eth0.ipv4_gateway=10.9.0.1", "net.eth0.ipv4_gateway"),
        ("eth0.ipv6_gateway=fd00::1", "net.eth0.ipv6_gateway"),
        ("eth0.routes=10.8.0.0/16~via~10.9.0.1", "net.eth0.routes"),
        ("eth0.routes=fd00::/64", "net.eth0.routes"),
        ("eth0.extra_settings=ipv4.routes=lan", "net.eth0.extra_settings"),
        ("eth0.extra_settings=connection.zone=internal", "net.eth0.extra_settings"),
        ("eth0.infiniband_mode=connected", "net.eth0.infiniband_mode"),
        ("ib0.ipv4_address=10.1.0.1 ib0.team_mode=activebackup", "net.ib0.team_mode"),
        ("ib0.ipv4_address=10.1.0.1 ib0.vlan_id=0x8000", "net.ib0.vlan_id"),
        ("ib0.ipv4_address=10.1.0.1 ib0.mtu=9000 ib0.infiniband_mode=datagram", "net.ib0.mtu"),
        ("ib0.ipv4_address=10.1.0.1 ib0.type=infiniband ib0.hwaddr=02:00:00:00:00:09", "net.ib0.hwaddr"),
        ("eth0.ipv4_gateway=10.0.0.9 eth1.ipv4_address=10.1.0.1 eth1.ipv4_gateway=10.1.0.9", "net.eth1.ipv4_gateway"),
    ] {
        let node = render(&format!("eth0.hwaddr=02:00:00:00:00:01 eth0.ipv4_address=10.0.0.1/24 {attributes}"));
        let found: Vec<_> = node.problems.iter().filter_map(|problem| problem.split(':').next()).collect();
        assert_eq!(found, [named], "{attributes}");
    }
}

#[test]
fn network_manager_leaves_unlisted_ports_alone() {
    render("hwaddr=02:00:00:00:00:01 ipv4_address=10.0.0.1").has("ports.conf", "[main] no-auto-default=*");
}
