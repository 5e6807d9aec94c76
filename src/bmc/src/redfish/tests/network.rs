//! Tests of which interface of a BMC is read, and of the requests that change it.

use serde_json::{Value, json};

use super::access;
use super::fake::{Fake, status};
use crate::CommandError;
use crate::network::bench::settings;
use crate::redfish::network::{read, write};

/// The address at which the fake answers.
const CONNECTED: &str = "127.0.0.1";

fn link(path: &str) -> Value {
    json!({ "@odata.id": format!("/redfish/v1/{path}") })
}

/// Gives the BMC these interfaces, at `eth0`, `eth1` and so on.
fn install(fake: &Fake, interfaces: &[Value]) {
    let documents = &mut fake.state().documents;
    let links: Vec<_> = (0..interfaces.len()).map(|index| link(&format!("eth{index}"))).collect();
    documents.insert("/redfish/v1/Managers".to_owned(), json!({ "Members": [link("Managers/BMC")] }));
    documents.insert("/redfish/v1/Managers/BMC".to_owned(), json!({ "EthernetInterfaces": links }));
    for (index, interface) in interfaces.iter().enumerate() {
        documents.insert(format!("/redfish/v1/eth{index}"), interface.clone());
    }
}

/// Returns an interface with an address, a gateway if there is one, and further properties.
fn interface(address: &str, gateway: Option<&str>, mut properties: Value) -> Value {
    properties["IPv4Addresses"] = json!([{ "Address": address, "SubnetMask": "255.0.0.0", "Gateway": gateway }]);
    properties
}

/// Returns the bodies of the changes that the BMC has got.
fn patches(fake: &Fake) -> Vec<Value> {
    let got = fake.state().got.clone();
    let bodies = got.iter().map(|request| request.strip_prefix("PATCH /redfish/v1/eth0 ").expect("a change of eth0"));
    bodies.map(|body| serde_json::from_str(body).expect("JSON")).collect()
}

#[test]
fn the_connected_interface_is_read_or_else_the_likeliest_one() {
    let (mac, gateway) = ("02:00:00:00:00:0a", Some("10.0.0.1"));
    let best_first = [
        interface(CONNECTED, None, json!({ "InterfaceEnabled": false })),
        interface("10.0.0.2", None, json!({ "InterfaceEnabled": false, "PermanentMACAddress": mac })),
        interface("10.0.0.3", gateway, json!({ "MACAddress": "02:00:00:00:00:0b" })),
        interface("10.0.0.4", None, json!({})),
        interface("169.254.0.5", gateway, json!({})),
    ];
    let fake = Fake::good();
    let assert_prefers = |better: &Value, worse: &Value, mac: Option<&str>| {
        install(&fake, &[worse.clone(), better.clone()]);
        let found = read(&access(&fake), mac).expect("it has interfaces");
        assert_eq!(better["IPv4Addresses"][0]["Address"], found.settings.address.to_string());
        assert_eq!(found.connected.is_some(), found.settings.address.is_loopback());
    };
    for (better, worse) in best_first.iter().zip(&best_first[1..]) {
        assert_prefers(better, worse, Some(mac));
    }
    assert_prefers(&best_first[2], &best_first[3], None);
    for unused in
        [json!({ "InterfaceEnabled": false }), json!({ "LinkStatus": "NoLink" }), json!({ "LinkStatus": "LinkDown" })]
    {
        assert_prefers(&best_first[4], &interface("10.0.0.6", gateway, unused), None);
    }
}

#[test]
fn an_unreadable_interface_is_an_error_unless_the_connected_one_was_read() {
    let fake = Fake::start(|request, _| if request.path == "/redfish/v1/eth1" { status(500) } else { None });
    for (address, is_read) in [(CONNECTED, true), ("10.0.0.2", false)] {
        install(&fake, &[interface(address, None, json!({})), json!({})]);
        assert_eq!(read(&access(&fake), None).is_ok(), is_read, "{address}");
    }
}

#[test]
fn the_address_and_vlan_in_use_are_read() {
    let entry =
        |address: &str, origin: &str| json!({ "Address": address, "SubnetMask": "255.0.0.0", "AddressOrigin": origin });
    let (fixed, lease) = (entry("10.0.0.2", "Static"), entry("10.0.0.3", "DHCP"));
    let fake = Fake::good();
    for (interface, expected) in [
        (json!({ "IPv4Addresses": [lease, entry(CONNECTED, "Static")] }), "127.0.0.1/8"),
        (json!({ "IPv4Addresses": [entry("169.254.0.5", "DHCP"), entry("0.0.0.0", "DHCP"), fixed] }), "10.0.0.2/8"),
        (json!({ "IPv4Addresses": [lease, fixed], "DHCPv4": { "DHCPEnabled": false } }), "10.0.0.2/8"),
        (json!({ "IPv4Addresses": [fixed], "DHCPv4": { "DHCPEnabled": true } }), "10.0.0.2/8, DHCP"),
        (json!({ "IPv4Addresses": [fixed], "VLAN": { "VLANEnable": true, "VLANId": 7 } }), "10.0.0.2/8, VLAN 7"),
        (json!({ "IPv4Addresses": [fixed], "VLAN": { "VLANEnable": true, "VLANId": 0 } }), "10.0.0.2/8"),
    ] {
        install(&fake, &[interface]);
        assert_eq!(read(&access(&fake), None).map(|found| found.settings), Ok(settings(expected)));
    }
}

#[test]
fn a_change_names_the_gateway_vlan_and_dhcp_only_where_needed() {
    let (dhcp, no_dhcp) = (json!({ "DHCPv4": { "DHCPEnabled": true } }), json!({ "DHCPv4": { "DHCPEnabled": false } }));
    let (tagged, untagged) =
        (json!({ "VLAN": { "VLANEnable": true, "VLANId": 7 } }), json!({ "VLAN": { "VLANEnable": false } }));
    let plain = json!({ "IPv4Addresses": [{ "Address": "10.0.0.9", "SubnetMask": "255.0.0.0" }] });
    let with = |more: &Value| {
        let mut body = more.clone();
        body["IPv4Addresses"] = plain["IPv4Addresses"].clone();
        body
    };
    let only_a_lease = json!({ "IPv4Addresses": [{ "Address": CONNECTED, "AddressOrigin": "DHCP" }] });
    let connected = |properties: &Value| interface(CONNECTED, None, properties.clone());
    for (current, to, body) in [
        (connected(&no_dhcp), "10.0.0.9/8", plain.clone()),
        (connected(&no_dhcp), "10.0.0.9/8, DHCP", dhcp.clone()),
        (connected(&dhcp), "10.0.0.9/8", with(&no_dhcp)),
        (only_a_lease, "10.0.0.9/8", plain.clone()),
        (connected(&untagged), "10.0.0.9/8, VLAN 7", with(&tagged)),
        (connected(&tagged), "10.0.0.9/8, VLAN 7", plain.clone()),
        (connected(&tagged), "10.0.0.9/8", with(&untagged)),
        (connected(&no_dhcp), "10.0.0.9/8, gateway 10.0.0.1", interface("10.0.0.9", Some("10.0.0.1"), json!({}))),
        (
            interface(CONNECTED, Some("10.0.0.1"), json!({})),
            "10.0.0.9/8",
            interface("10.0.0.9", Some("0.0.0.0"), json!({})),
        ),
    ] {
        let fake = Fake::good();
        install(&fake, &[current]);
        assert_eq!(write(&access(&fake), None, &settings(to)), Ok(()), "{to}");
        assert_eq!(patches(&fake), [body], "{to}");
    }
}

#[test]
fn dhcp_ends_in_a_request_of_its_own_only_when_the_bmc_keeps_an_expected_address() {
    // Each row has the stored static address, and the statuses with which the BMC responds.
    for (stored, statuses, requests, outcome) in [
        (CONNECTED, &[400_u16, 204, 204][..], "both dhcp address", "sent"),
        ("192.168.0.9", &[400, 204, 204], "both address dhcp", "sent"),
        ("192.168.0.9", &[400, 204, 400], "both address dhcp", "rejected"),
        ("192.168.0.9", &[400, 400], "both address", "rejected"),
        ("192.168.0.9", &[501, 501], "both address", "rejected"),
        ("192.168.0.9", &[400, 502], "both address", "unknown"),
        ("192.168.0.9", &[500], "both", "unknown"),
    ] {
        let mut responses = Vec::from(statuses).into_iter();
        let fake =
            Fake::start(move |request, _| if request.method == "PATCH" { status(responses.next()?) } else { None });
        let properties = json!({ "DHCPv4": { "DHCPEnabled": true }, "IPv4StaticAddresses": [{ "Address": stored }] });
        install(&fake, &[interface(CONNECTED, None, properties)]);

        let actual = match write(&access(&fake), None, &settings("10.0.0.9/8")) {
            Ok(()) => "sent",
            Err(CommandError::Refused(_)) => "rejected",
            Err(_) => "unknown",
        };
        let kind = |body: &Value| match (body.get("DHCPv4"), body.get("IPv4StaticAddresses")) {
            (Some(_), Some(_)) => "both",
            (Some(_), None) => "dhcp",
            (None, _) => "address",
        };
        assert_eq!(patches(&fake).iter().map(kind).collect::<Vec<_>>().join(" "), requests, "{statuses:?}");
        assert_eq!(actual, outcome, "{statuses:?}");
    }
}
