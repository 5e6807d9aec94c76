//! Tests what a node with several NICs is offered, and what the commands say about it.

use super::*;

#[test]
fn node_show_reports_why_a_node_cannot_boot_and_deploy_refuses_it() {
    test_support::require!("curl");
    let (member, service) = one_member();
    ok(&member, "attrib n2 net.ipv4_address=10.77.0.2");
    let error = refuses(&member, "deploy n[1-2] tiny -p", 65);
    assert!(error.contains("n2 cannot boot") && error.contains("10.77.0.2 is in no boot network"), "{error}");
    ok(&member, "attrib n2 net.ipv4_address=127.0.0.255");
    assert!(refuses(&member, "deploy n2 tiny -p", 65).contains("broadcast address of 127.0.0.0/24"));
    ok(&member, "attrib n2 net.ipv4_address=127.0.0.102 net.hwaddr=ff:ff:ff:ff:ff:ff");
    refuses(&member, "deploy n2 tiny -p", 65);
    ok(&member, "attrib n3 deployment.secureboot=true");
    assert!(refuses(&member, "deploy n3 tiny -p", 65).contains("boot.grub"));
    assert_eq!(ok(&member, "deploy"), "");

    ok(&member, "attrib n1 net.ib0.ipv4_address=10.9.0.1/16 net.data.vlan_id=7 net.data.ipv4_address=10.7.0.1");
    wait_until("n1 is known", PATIENCE, || service.boot(1).contains("nothing to boot"));
    let shown = ok(&member, "node show n1");
    for text in ["02:00:00:00:00:01", "10.9.0.1/16", "VLAN 7", "boot_dhcp is off", "n1 has nothing to boot"] {
        assert!(shown.contains(text), "{text}: {shown}");
    }
    ok(&member, "attrib n4 -c net.hwaddr");
    assert!(member.run(&["node", "show", "n4"]).stderr.contains("DHCP cannot recognize"));
    let warnings = member.run(&["deploy", "n1,n4", "tiny", "--dry-run"]).stderr;
    assert!(warnings.contains("! n4: DHCP cannot recognize"), "{warnings}");
    let warnings = member.run(&["deploy", "n4", "tiny", "--dry-run", "--media"]).stderr;
    assert!(!warnings.contains("DHCP cannot recognize"), "{warnings}");
}

#[test]
fn a_change_that_ends_a_lease_warns() {
    test_support::require!("curl");
    let (member, _service) = one_member();
    let warns = |line: &str| member.run(&line.split(' ').collect::<Vec<_>>()).stderr.contains("ends a DHCP lease of n");
    assert!(!warns("attrib n1 net.ib0.ipv4_address=10.9.0.1") && !warns("attrib n1 net.ipv4_address=127.0.0.111"));
    assert!(warns("attrib n1 -c net.hwaddr") && !warns("attrib n1 -c net.ipv4_address"));
    wait_until("the boot networks are known", PATIENCE, || warns("attrib n2 net.ipv4_address=10.77.0.2 --dry-run"));
    assert!(warns("attrib --group everything net.ipv4_method=none"));
}

#[test]
fn grub_gets_its_script_only_as_a_counted_start() {
    test_support::require!("curl");
    let (member, service) = one_member();
    let dir = write_profile(&member, "signed", "install", INSTALLER);
    fs::write(format!("{dir}/boot.grub"), "INSTALLER {{ self_path }}\n").expect("our directory");
    member.ok(&["os", "add", &dir]);
    let boot = || service.get(1, "/boot/grub/02:00:00:00:00:01").1;
    wait_until("n1 is known", PATIENCE, || boot().ends_with("nothing to boot from the network\nexit\n"));
    ok(&member, "deploy n1 signed -p");
    let script = boot();
    assert!(script.contains("set address=127.0.0.101\nset netmask=255.255.255.0\n"), "{script}");
    let own = script.split_whitespace().last().expect("a path");
    assert_eq!(state(&member, "n1"), "installing ");
    assert_eq!(service.get(1, &format!("{own}/boot.grub")).0, 403);
}

#[test]
fn https_serves_only_virtual_media() {
    test_support::require!("curl");
    let (_member, service) = one_member();
    let get = |path: &str| {
        let url = format!("{}{path}", service.url.replace("http:", "https:"));
        run(clean("curl").args(["-ksS", "--noproxy", "*", &url])).good()
    };
    assert_eq!([get("/media/n9.iso"), get("/status")], ["node not found\n", "not found\n"]);
}

#[test]
fn a_temporary_address_is_reserved_for_one_machine() {
    test_support::require!("curl");
    let (member, service) = one_member();
    service.wait_for_metric("collective_boot_full_pools 0");
    let lease = |last: u8, declined: bool| {
        let body = format!(
            r#"{{"request":"lease-address","hwaddr":[2,0,0,0,9,{last}],"address":"127.0.0.200","declined":{declined}}}"#
        );
        let mut curl = clean("curl");
        curl.args(["-sf", "-H", "Content-Type: application/json", "-d", &body, "http://localhost/v1/requests"]);
        run(curl.arg("--unix-socket").arg(member.socket())).code == 0
    };
    assert_eq!([lease(1, false), lease(1, false), lease(2, false), lease(2, true)], [true, true, false, false]);
    assert_eq!([lease(1, true), lease(1, false)], [true, false], "something else uses a declined address");
}

#[test]
fn adoption_keeps_every_nic_and_tells_sleds_and_switches_apart() {
    let member = TestMember::on_loopback("mgt1");
    let uuid = "--uuid 4c4c4544-0042-3510-8052-b4c04f503701";
    ok(&member, "node define n[1-2] net.data.switch=leaf net.data.switchport=swp{n1}");
    ok(&member, "attrib n[1-2] net.bmc.switch=oob net.bmc.switchport=swp{n1}");
    for number in [1, 2] {
        ok(
            &member,
            &format!("discover saw 52:54:00:00:00:0{number} --pxe {uuid} --switch leaf --port swp{number}:100"),
        );
        ok(&member, &format!("discover saw 52:54:00:00:03:0{number} --pxe"));
    }
    ok(&member, "discover adopt");
    assert_eq!(ok(&member, "discover").matches("(adopted)").count(), 2);
    assert_eq!(member.attribute("n2", "net.data.hwaddr").as_deref(), Some("52:54:00:00:00:02"));
    assert_eq!([member.attribute("n1", "net.bmc.hwaddr"), member.attribute("n1", "id.uuid")], [None, None]);
    ok(&member, "discover adopt 52:54:00:00:03:01 52:54:00:00:03:02 --as n3");
    assert_eq!(member.attribute("n3", "net.hwaddr").as_deref(), Some("52:54:00:00:03:01,52:54:00:00:03:02"));
}

#[test]
fn the_url_of_virtual_media_has_the_requested_scheme() {
    test_support::require!("curl");
    let (member, _service, _machines) = one_member_with_machines();
    for (options, scheme) in [("n1 tiny --media", "\"http://"), ("n2 tiny --https --media", "\"https://")] {
        ok(&member, &format!("deploy {options} --detach"));
        let jobs = member.json(&["jobs", "list"]).to_string();
        assert!(jobs.contains(scheme), "{jobs}");
    }
}

#[test]
fn virtual_media_configures_the_nic_of_a_boot_interface_without_dhcp() {
    if !Path::new("/usr/lib/ipxe/ipxe.iso").exists() {
        return test_support::skip("ipxe is not installed");
    }
    let (member, service) = one_member();
    let wan = "net.wan.hwaddr=02:00:00:00:00:05 net.wan.ipv4_address=127.0.0.105 net.wan.ipv4_method=firmwarenone";
    ok(&member, &format!("node define n5 net.data.hwaddr=02:00:00:00:01:05 {wan}"));
    let image = member.home().join("n5.iso");
    assert_eq!(service.curl("127.0.0.99", "/media/n5.iso", &["-o", &image.to_string_lossy()]).0, 200);
    run(clean("grep").args(["-qF", "set m 02:00:00:00:00:05 ; iseq ${net0/mac}"]).arg(image)).good();
}
