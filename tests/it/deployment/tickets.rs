//! Tests which HTTP requests start an installer, and what its ticket gives access to.

use super::*;

#[test]
fn only_a_get_request_from_the_node_itself_starts_its_installer() {
    test_support::require!("curl");
    let (member, service) = one_member();
    ok(&member, "attrib n3 net.ipv4_method=dhcp");
    ok(&member, "deploy n[1-4] tiny -p");
    let path = |node: u8| format!("/boot?mac=02-00-00-00-00-0{node}");
    assert_eq!(service.curl("127.0.0.101", &path(1), &["--head"]).0, 404);
    for (from, node) in [("127.0.0.109", 1), ("127.0.0.101", 9), ("127.0.0.101", 2), ("127.0.1.103", 3)] {
        assert!(!service.curl(from, &path(node), &[]).1.contains("INSTALLER"), "{from} as n{node}");
    }
    assert_eq!(["n1", "n2", "n3"].map(|node| state(&member, node)), ["waiting "; 3]);

    // The machine may be the other node.
    ok(&member, "node define x9 net.hwaddr=02:00:00:00:00:04");
    service.serves_no_installer(4);
    assert!(state(&member, "n4").starts_with("failed n4 and x9 both have"));
}

#[test]
fn a_ticket_opens_the_templates_and_reports_of_its_own_installation_until_that_ends() {
    test_support::require!("curl");
    let (member, service) = one_member();
    ok(&member, "deploy n[1-2] tiny -p");
    let [first, own, other] = [1, 1, 2].map(|node| service.install(node).remove(0));
    assert_ne!(first, own, "each start has its own ticket");
    let forged = format!("{}{}", &own[..own.len() - 32], &other[other.len() - 32..]);
    for key in ["/self", "/self/020000000001", &own[..own.len() - 32], &forged, "/self/short"] {
        assert_eq!(service.get(1, &format!("{key}/answers")).0, 403, "{key}");
        for (name, body) in [("state", "done"), ("hostkey", "ssh-ed25519 AAAA")] {
            assert_eq!(service.curl("127.0.0.101", &format!("{key}/{name}"), &["--data-binary", body]).0, 403, "{key}");
        }
    }
    let (answers, report) = (format!("{own}/answers"), format!("{own}/state"));
    assert!(service.get(2, &answers).1.starts_with("n1 "), "the ticket decides, not the address");
    assert_eq!(service.get(1, &format!("{own}/boot.ipxe")).0, 403, "it would start an installer uncounted");
    assert_eq!(service.curl("127.0.1.101", &answers, &[]).0, 403, "outside of the boot network");
    assert_eq!(service.curl("127.0.1.101", &report, &["--data-binary", "done"]).0, 403);

    assert_eq!(service.post(&report, "done partitioning"), 200);
    assert_eq!(state(&member, "n1"), "installing done partitioning");
    assert_eq!(service.post(&report, "done"), 200);
    assert_eq!([service.get(1, &answers).0, service.get(1, &format!("{first}/answers")).0], [403; 2]);
    assert_eq!(state(&member, "n2"), "installing ");
    ok(&member, "deploy n2 --cancel");
    assert_eq!(
        [service.get(2, &format!("{other}/answers")).0, service.post(&format!("{other}/state"), "done")],
        [403; 2]
    );
}

#[test]
fn a_running_system_gets_no_ticket_and_uses_up_no_start_of_its_installer() {
    test_support::require!("curl", "ip");
    if !crate::support::namespaces::is_isolated() {
        return;
    }
    let address = "192.0.2.1";
    run(clean("ip").args(["address", "add", address, "dev", "lo"])).good();
    let member = Plan::new("mgt1").wan().start();
    let mut client = member.client();
    client.env("COLLECTIVE_BOOT", "127.0.0.0/24,192.0.2.0/24");
    let service = Service::start_with(client, &member.home().join("boot"));
    prepare(&member);
    ok(&member, &format!("attrib n1 net.ipv4_address={address}"));
    ok(&member, "deploy n1 tiny -p");

    let ssh_server = std::net::TcpListener::bind((address, 22)).expect("the namespace is ours");
    let get = |path: &str| service.curl(address, path, &[]).1;
    wait_until("the installer is refused", PATIENCE, || get("/boot").contains("accepts SSH connections"));
    for path in ["/boot", "/boot?retry", "/boot/grub/02:00:00:00:00:01"] {
        assert!(get(path).contains("accepts SSH connections"), "{path}");
    }
    assert_eq!(state(&member, "n1"), "waiting ");

    drop(ssh_server);
    assert!(get("/boot").contains("INSTALLER"));
}
