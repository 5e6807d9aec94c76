//! Tests of scans. Each runs in a new network namespace, where the standard ports are free and nothing else listens.

use std::net::UdpSocket;

use serde_json::json;

use super::{mac, rows, start, words};
use crate::bmc::ipmi::{PASSWORD, Simulator};
use crate::bmc::redfish::Service;
use crate::support::namespaces::is_isolated;
use crate::support::test_member::TestMember;

fn redfish(address: &str, root: String) -> Service {
    Service::serve_at(&format!("{address}:443"), move |request| {
        let is_root = request.starts_with("GET /redfish/v1/ ");
        Some(if is_root { ("200 OK", root.clone()) } else { ("401 Unauthorized", String::new()) })
    })
}

fn dell(serial: &str, number: u32) -> String {
    let oem = json!({ "Dell": { "ServiceTag": serial, "ManagerMACAddress": mac(number) } });
    json!({ "RedfishVersion": "1.6.0", "Oem": oem }).to_string()
}

fn password(member: &TestMember, node: &str) -> String {
    let found = member.json(&["attrib", node, "bmcpass", "--reveal"]);
    found["nodes"][0]["attributes"]["secret.hardwaremanagementpassword"]["value"].as_str().expect("set").to_owned()
}

#[test]
fn a_scan_finds_bmcs_without_credentials_and_counts_malformed_responses() {
    test_support::require!("ipmi_sim");
    if !is_isolated() {
        return;
    }
    let (member, _ipmi) = (start(), Simulator::on_standard_port());
    let bmcs = [redfish("127.0.0.2", dell("AB12CD3", 2)), redfish("127.0.0.3", dell("AB12CD4", 3))];
    let _broken = redfish("127.0.0.4", "{\"Redfish".to_owned());
    let noise = UdpSocket::bind("127.0.0.5:623").expect("a free port");
    std::thread::spawn(move || {
        while let Ok((_, sender)) = noise.recv_from(&mut [0; 100]) {
            let _ = noise.send_to(b"\x06\x00\xff", sender);
        }
    });
    member.ok(&words("node define n2 id.serial=AB12CD3 bmcuser=admin bmcpass=hush-2"));
    member.ok(&words(&format!("node define n3 net.bmc.hwaddr={} bmcuser=admin bmcpass=hush-3", mac(3))));

    let scan = member.run(&words("discover scan 127.0.0.0/29"));
    assert!(scan.stderr.contains("skipped: 2 malformed responses"), "{scan:?}");
    assert_eq!(
        rows(&scan.good()),
        [
            "127.0.0.1 - IPMI mgt1 - -",
            "127.0.0.2 52:54:00:00:00:02 Redfish mgt1 - n2 (by serial number)",
            "127.0.0.3 52:54:00:00:00:03 Redfish mgt1 - n3 (by MAC)",
        ]
    );
    member.ok(&words("discover adopt --no-inventory"));
    assert_eq!(member.attribute("n2", "hardwaremanagement.manager").as_deref(), Some("127.0.0.2"));
    assert_eq!(member.attribute("n2", "hardwaremanagement.method").as_deref(), Some("redfish"));
    assert_eq!(member.attribute("n3", "pubkeys.tls_hardwaremanager").as_ref(), Some(&bmcs[1].pin));
    assert_eq!(
        bmcs[0].requests_with(""),
        ["GET /redfish/v1/ HTTP/1.1\r\nHost: 127.0.0.2:443\r\nAccept: application/json\r\nConnection: close\r\n\r\n"]
    );
    assert!(member.run(&words("discover scan 127.0.0.0/19")).stderr.replace(',', "").contains("4096"));
}

#[test]
fn adoption_changes_the_password_only_after_a_successful_login() {
    test_support::require!("ipmi_sim");
    if !is_isolated() {
        return;
    }
    let (member, ipmi) = (start(), Simulator::on_standard_port());
    let locked = redfish("127.0.0.2", dell("AB12CD3", 2));
    member.ok(&words(&format!("node define n1 bmcuser=admin bmcpass={PASSWORD}")));
    member.ok(&words("node define n2 id.serial=AB12CD3 bmcuser=admin bmcpass=hush-wrong"));
    member.ok(&words("discover scan 127.0.0.0/29"));

    member.ok(&words("discover adopt 127.0.0.1 --as n1 --new-password --dry-run"));
    assert!(ipmi.accepts(PASSWORD));
    member.ok(&words("discover adopt 127.0.0.1 --as n1 --new-password"));
    assert!(ipmi.accepts(&password(&member, "n1")) && !ipmi.accepts(PASSWORD));

    let refused = member.run(&words("discover adopt --new-password"));
    assert!(refused.code == 1 && refused.stderr.contains("the BMC password of n2 is unchanged"), "{refused:?}");
    // One login tries basic authentication, and then a session.
    assert_eq!(["Authorization", "hush-wrong"].map(|text| locked.requests_with(text).len()), [1, 1]);
}
