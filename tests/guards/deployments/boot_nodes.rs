//! What the boot service learns about the nodes.

use collective_api::{BootNode, BootNodes};

use super::*;

pub(crate) fn list(bench: &mut Bench, known: &[u64]) -> BootNodes {
    match bench.send(ADMIN, request(&format!("boot-nodes {}", json!({"member": "mgt1", "known": known})))) {
        Ok(Response::BootNodes(found)) => found,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn listed(bench: &mut Bench, name: &str) -> BootNode {
    let mut nodes = list(bench, &[]).buckets.into_iter().flat_map(|bucket| bucket.nodes);
    nodes.find(|found| found.node == node(name)).expect("it is listed")
}

#[test]
fn only_a_diskless_profile_is_offered_without_a_deployment() {
    let mut bench = deployable();
    bench.prepare(&["set n1 deployment.profile=live", "set n2 deployment.profile=os"]);
    assert_eq!(listed(&mut bench, "n1").profile.as_deref(), Some("live"));
    assert_eq!(listed(&mut bench, "n2").profile, None);
}

#[test]
fn firmwarenone_turns_dhcp_off_for_its_own_interface_only() {
    let mut bench = deployable();
    bench.prepare(&[
        "set n1 net.ipv4_method=static net.data.ipv4_method=firmwarenone",
        "set n1 net.data.hwaddr=02:00:00:00:00:11 net.data.ipv4_address=10.1.0.1",
    ]);
    let interfaces = listed(&mut bench, "n1").interfaces;
    let offer_to = |last| {
        let found = interfaces.iter().find(|it| it.hwaddrs == [[2, 0, 0, 0, 0, last]]).expect("a known MAC address");
        (found.address, found.bootable)
    };
    assert_eq!(offer_to(0x01), (Some([10, 0, 0, 1].into()), true));
    assert_eq!(offer_to(0x11), (None, false));
    assert!(interfaces.iter().any(|it| it.address == Some([10, 1, 0, 1].into())), "it keeps its static address");
}

#[test]
fn a_large_inventory_arrives_in_several_responses() {
    let mut bench = Bench::new();
    bench.prepare(&["define n[1-1040]"]);
    let first = list(&mut bench, &[]);
    let second = list(&mut bench, &Vec::from_iter(first.buckets.iter().map(|bucket| bucket.digest)));
    assert_eq!((first.more, second.more), (true, false));
    assert_eq!(first.buckets.iter().chain(&second.buckets).map(|bucket| bucket.nodes.len()).sum::<usize>(), 1_040);
}

#[test]
fn a_pool_does_not_hand_out_an_address_that_an_attribute_names() {
    let mut bench = deployable();
    bench.prepare(&[
        r#"register-boot-networks {"networks":["10.0.0.0/24"],"pools":[["10.0.0.200","10.0.0.207"]]}"#,
        r#"register-boot-server {"addresses":["10.0.0.250:7463"]}"#,
        "set n1 net.ipv4_address=10.0.0.200/24 net.ipv4_gateway=10.0.0.201 bmc=10.0.0.202",
        "set n2 dns.servers=10.0.0.199,10.0.0.203 net.extra_settings=ipv4.dns=10.0.0.204",
        r#"set-attributes {"target":{"nodes":"n3"},"assignments":["net.routes=10.8.0.0/16 via 10.0.0.205"]}"#,
        "set n4 custom.note=10.0.0.206 ntp.servers=10.0.0.207,10.0.0.208",
    ]);
    let reserved: Vec<_> = list(&mut bench, &[]).leases.iter().map(|lease| lease.address.octets()[3]).collect();
    assert_eq!(reserved, [200, 201, 202, 203, 204, 205, 207]);
}

#[test]
fn a_bmc_has_a_name_without_an_interface_of_its_own() {
    let mut bench = deployable();
    bench.prepare(&[
        "set n1 bmc=https://10.2.0.1:8443/redfish/v1/Systems/1",
        "set n2 bmc=10.2.0.2 net.bmc.hwaddr=02:00:00:00:00:12",
        "set n3 bmc=n3-oob.example.org",
    ]);
    let bmc = listed(&mut bench, "n1").bmc.expect("it has an address");
    assert_eq!((bmc.address, bmc.names), (Some([10, 2, 0, 1].into()), vec!["n1-bmc".to_owned()]));
    assert_eq!(["n2", "n3"].map(|name| listed(&mut bench, name).bmc), [None, None]);
}

#[test]
fn a_bmc_also_has_the_names_in_its_hostname() {
    let mut bench = deployable();
    bench.prepare(&["set n1 bmc=10.2.0.1 net.bmc.hostname=n1-ipmi"]);
    let bmc = listed(&mut bench, "n1").interfaces.into_iter().find(|it| it.address == Some([10, 2, 0, 1].into()));
    assert_eq!(bmc.expect("it is listed").names, ["n1-ipmi", "n1-bmc"]);
}

/// Returns the resolvers that a node gets by DHCP, and those in its overlay.
fn resolvers(bench: &mut Bench, name: &str) -> String {
    let found = listed(bench, name);
    let by_dhcp = found.dns_for(&found.interfaces[0]);
    match bench.send(ADMIN, request(&format!("profile-settings {}", json!({"nodes": name})))) {
        Ok(Response::ProfileSettings(found_settings)) => {
            format!("{by_dhcp:?} {:?}", found_settings.nodes[0].settings.attributes.get("dns.servers"))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_a_node_without_resolvers_gets_its_candidates_that_serve_dns() {
    const PLAIN: &str = r#"register-boot-networks {"networks":["10.0.0.0/24"]}"#;
    let with_zone = |zone| {
        let dns = json!({"addresses": ["10.1.0.250", "10.0.0.250"], "zones": [zone]});
        format!("register-boot-networks {}", json!({"networks": ["10.1.0.0/24", "10.0.0.0/24"], "dns": dns}))
    };
    let mut bench = deployable();
    bench.prepare(&[PLAIN, "set n2 dns.servers=fd00::53", "set n3 net.ipv4_address=10.9.0.3"]);
    assert_eq!(resolvers(&mut bench, "n1"), "[] None");
    let known = Vec::from_iter(list(&mut bench, &[]).buckets.iter().map(|bucket| bucket.digest));

    bench.expect(ADMIN, &[(&with_zone("a\nb"), BAD_DATA), (&with_zone("hpc.test"), OK)]);
    assert!(!list(&mut bench, &known).buckets.is_empty(), "the boot services read the nodes again");
    assert_eq!(resolvers(&mut bench, "n1"), r#"[10.0.0.250] Some("10.0.0.250")"#);
    assert_eq!(resolvers(&mut bench, "n2"), r#"[] Some("fd00::53")"#);
    assert_eq!(resolvers(&mut bench, "n3"), "[] None", "the member would forward nothing for it");

    bench.prepare(&[PLAIN]);
    assert_eq!(resolvers(&mut bench, "n1"), "[] None");
}

#[test]
fn a_nic_without_an_address_boots_only_if_it_is_meant_to_or_no_other_has_one() {
    for (attributes, is_bootable) in [
        ("net.mtu=1500", false),
        ("net.spare.bootable=true", true),
        ("net.spare.ipv4_method=dhcp", true),
        ("net.spare.ipv4_address=10.1.0.1", true),
        ("net.ipv4_method=dhcp", true),
        ("net.ipv4_address=", true),
        ("net.bootable=true net.spare.bootable=true", false),
        ("net.bootable=true net.spare.ipv4_method=dhcp", false),
        ("net.spare.bootable=false net.spare.ipv4_address=10.1.0.1", false),
    ] {
        let mut bench = deployable();
        bench.prepare(&[&format!("set n1 net.spare.hwaddr=02:00:00:00:00:11 {attributes}")]);
        let spare = listed(&mut bench, "n1").interfaces.into_iter().find(|it| it.hwaddrs == [[2, 0, 0, 0, 0, 0x11]]);
        assert_eq!(spare.expect("it is listed").bootable, is_bootable, "{attributes}");
    }
}

#[test]
fn only_a_node_of_another_site_is_remote() {
    let mut bench = deployable();
    assert!(!listed(&mut bench, "n3").remote);
    sites::partition(&mut bench);
    assert_eq!(["n1", "n3"].map(|name| listed(&mut bench, name).remote), [false, true]);
}

#[test]
fn a_host_name_dates_from_the_last_change_that_gave_it_to_the_node() {
    let mut bench = deployable();
    bench.prepare(&["define-group named net.hostname={node}-a"]);
    for (change, renames_interface, renames_node) in [
        ("set n1 custom.a=1", false, false),
        ("set n1 net.ipv4_address=10.0.0.9", true, false),
        ("set n1 dns.domain=hpc.test", true, false),
        ("set n1 groups,=named", true, false),
        ("set-group named net.hostname={node}-b", true, false),
        ("set n1 net.hostname=own", true, false),
        ("set n1 net.ipv4_address=10.0.0.8", false, false),
        ("rename n1 c1", true, true),
    ] {
        bench.now.wall.0 += 1_000;
        let now_ms = bench.now.wall.0;
        bench.prepare(&[change]);
        let found = listed(&mut bench, if renames_node { "c1" } else { "n1" });
        let are_new = [found.interfaces[0].named_ms, found.named_ms].map(|ms| ms >= now_ms);
        assert_eq!(are_new, [renames_interface, renames_node], "{change}");
    }
}

#[test]
fn a_member_has_host_names_only_for_its_addresses_in_boot_networks() {
    let mut bench = deployable();
    let dns = json!({"addresses": ["10.0.0.250", "10.1.0.250"], "zones": []});
    bench.prepare(&[
        &format!("register-boot-networks {}", json!({"networks": ["10.0.0.0/24", "10.1.0.0/16"], "dns": dns})),
        r#"register-boot-server {"addresses":["10.0.0.250:7463","192.0.2.1:7463"]}"#,
    ]);
    let expected = json!([
        {"address": "10.0.0.250", "netmask": "255.255.255.0"},
        {"address": "10.1.0.250", "netmask": "255.255.0.0"},
    ]);
    assert_eq!(bench.ask(ADMIN, "profiles")["boot_addresses"]["mgt1"], expected);

    let register = |count| format!("register-boot-server {}", json!({"addresses": vec!["10.0.0.250:7463"; count]}));
    bench.expect(ADMIN, &[(&register(256), OK), (&register(257), BAD_DATA)]);
}
