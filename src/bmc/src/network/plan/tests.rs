//! Tests of the desired settings, and of the checks that precede a change.

use serde_json::{Value, json};

use super::*;
use crate::network::bench::{MAC, settings};

const LEASE: Ipv4Settings = Ipv4Settings {
    address: Ipv4Addr::new(10, 0, 1, 5),
    prefix: 24,
    gateway: Some(Ipv4Addr::new(10, 0, 1, 1)),
    vlan: Some(7),
    dhcp: true,
};

fn desired(attributes: &Value) -> Result<Ipv4Settings, CommandError> {
    Ok(Inventory::parse(&Desired::parse(&attributes.to_string())?)?.applied_to(&LEASE))
}

#[test]
fn what_the_inventory_does_not_set_stays() {
    for (attributes, settings) in [
        (json!({}), "10.0.1.5/24, gateway 10.0.1.1, VLAN 7, static"),
        (json!({ "ipv4_address": "10.0.1.9" }), "10.0.1.9/24, gateway 10.0.1.1, VLAN 7, static"),
        (json!({ "ipv4_address": "10.0.1.9/255.255.0.0" }), "10.0.1.9/16, gateway 10.0.1.1, VLAN 7, static"),
        (json!({ "ipv4_gateway": "0.0.0.0", "vlan_id": "0" }), "10.0.1.5/24, static"),
        (json!({ "ipv4_method": "DHCP", "ipv4_address": "10.0.1.9" }), "10.0.1.5/24, gateway 10.0.1.1, VLAN 7, DHCP"),
    ] {
        assert_eq!(desired(&attributes).map(|it| it.to_string()).as_deref(), Ok(settings));
    }
}

#[test]
fn impossible_settings_are_refused() {
    for attributes in [
        json!({ "ipv4_address": "10.0.1.9/33" }),
        json!({ "ipv4_address": "10.0.1.255" }),
        json!({ "ipv4_address": "10.0.1.1" }),
        json!({ "ipv4_address": "10.0.2.9" }),
        json!({ "vlan_id": "4095" }),
    ] {
        assert!(desired(&attributes).and_then(|to| check_values(&to, &LEASE)).is_err(), "{attributes}");
    }
}

#[test]
fn invalid_attributes_are_not_ignored() {
    for attributes in [
        json!({ "ipv4_address": "bmc1" }),
        json!({ "ipv4_address": "10.0.1.9/0" }),
        json!({ "ipv4_address": "10.0.1.9/33" }),
        json!({ "ipv4_gateway": "router" }),
        json!({ "ipv4_method": "none" }),
        json!({ "vlan_id": "oob" }),
    ] {
        assert!(desired(&attributes).is_err(), "{attributes}");
    }
    assert_eq!(desired(&json!({ "ipv4_method": " static ", "vlan_id": "" })), desired(&json!({})));
}

/// Checks that a change is allowed if `refusal` is empty, and otherwise refused with it.
#[track_caller]
fn assert_verdict(verdict: Result<(), CommandError>, refusal: &str, case: &str) {
    match verdict {
        Ok(()) => assert_eq!(refusal, "", "{case} is allowed"),
        Err(error) => assert!(!refusal.is_empty() && error.to_string().contains(refusal), "{case}: {error}"),
    }
}

#[test]
fn an_address_must_be_that_of_a_host_with_a_gateway_in_its_subnet() {
    let current = settings("10.0.1.5/24, gateway 10.0.9.1");
    for (to, refusal) in [
        ("10.0.1.9/24", ""),
        ("10.0.1.9/0", "no subnet mask"),
        ("10.0.1.0/24", "not the address of a host"),
        ("10.0.1.255/24", "not the address of a host"),
        ("10.0.1.4/30", "not the address of a host"),
        ("10.0.1.4/31", ""),
        ("224.0.1.9/24", "not the address of a host"),
        ("0.0.0.0/32", "not the address of a host"),
        ("255.255.255.255/32", "not the address of a host"),
        ("10.0.1.9/24, gateway 10.0.1.1", ""),
        ("10.0.1.9/24, gateway 10.0.1.9", "the address of the gateway"),
        // A gateway outside the subnet may only stay as it is.
        ("10.0.1.9/24, gateway 10.0.9.1", ""),
        ("10.0.1.9/24, gateway 10.0.9.2", "is outside"),
        ("10.0.2.9/24, gateway 10.0.9.1", "is outside"),
        ("10.0.1.9/25, gateway 10.0.9.1", "is outside"),
    ] {
        assert_verdict(check_values(&settings(to), &current), refusal, to);
    }
}

/// The inputs of [`check`]. The BMC already answers at its new address, so nothing is probed.
#[derive(Clone, Copy, Debug)]
struct Case {
    method: Protocol,
    current: &'static str,
    to: &'static str,
    mac: Option<&'static str>,
    expected_mac: Option<&'static str>,
    is_locked: bool,
}

const ALLOWED: Case = Case {
    method: Protocol::Ipmi,
    current: "127.0.0.5/8",
    to: "127.0.0.7/8",
    mac: Some(MAC),
    expected_mac: Some(MAC),
    is_locked: false,
};

impl Case {
    #[track_caller]
    fn expect(self, anyway: bool, refusal: &str) {
        let to = settings(self.to);
        let access = Access::read(|name| (name == "BMC_HOST").then(|| to.address.to_string())).expect("an address");
        let interface = Interface {
            mac: self.mac.map(str::to_owned),
            settings: settings(self.current),
            connected: Some(to.address),
            is_locked: self.is_locked,
        };
        let inventory = Inventory { mac: self.expected_mac.map(str::to_owned), ..Inventory::default() };
        let verdict = check(&Access { method: self.method, ..access }, &interface, &to, &inventory, anyway);
        assert_verdict(verdict, refusal, &format!("{self:?} with anyway={anyway}"));
    }
}

#[test]
fn a_safe_change_needs_no_option() {
    for case in [
        ALLOWED,
        Case { expected_mac: None, ..ALLOWED },
        Case { mac: None, method: Protocol::Redfish, ..ALLOWED },
        Case { mac: None, to: "127.0.0.5/8", ..ALLOWED },
        Case { to: "127.0.0.7/24", method: Protocol::Redfish, ..ALLOWED },
        Case { current: "127.0.0.5/8, DHCP", ..ALLOWED },
        Case { current: "127.0.0.5/0, DHCP", to: "127.0.0.5/0, DHCP", ..ALLOWED },
    ] {
        case.expect(false, "");
    }
}

#[test]
fn anyway_accepts_the_risks_that_no_probe_can_rule_out() {
    for (case, risk) in [
        (Case { expected_mac: Some("02:00:00:00:00:0b"), ..ALLOWED }, "that of another node"),
        (Case { to: "127.0.0.5/8, DHCP", ..ALLOWED }, "DHCP may give"),
        (Case { to: "127.0.0.5/8, VLAN 7", ..ALLOWED }, "a new VLAN"),
        (Case { current: "127.0.0.5/8, VLAN 7", ..ALLOWED }, "a new VLAN"),
        (Case { current: "127.0.0.5/8, VLAN 7", to: "127.0.0.5/8, VLAN 8", ..ALLOWED }, "a new VLAN"),
        (Case { to: "127.0.0.5/24", ..ALLOWED }, "a new subnet"),
    ] {
        case.expect(false, risk);
        case.expect(true, "");
    }
}

#[test]
fn anyway_does_not_allow_a_change_that_cannot_work() {
    for (case, refusal) in [
        (Case { is_locked: true, ..ALLOWED }, "another IPMI client"),
        (Case { mac: None, ..ALLOWED }, "no MAC address"),
        (Case { to: "127.0.0.7/0", ..ALLOWED }, "no subnet mask"),
        (Case { to: "127.0.0.7/29", ..ALLOWED }, "not the address of a host"),
        (Case { current: "127.0.0.5/8, DHCP", to: "127.0.0.7/29", ..ALLOWED }, "not the address of a host"),
        (Case { to: "127.0.0.7/8, gateway 127.0.0.7", ..ALLOWED }, "the address of the gateway"),
        (Case { to: "127.0.1.7/24", ..ALLOWED }, "the manager is not in 127.0.1.0/24"),
    ] {
        case.expect(false, refusal);
        case.expect(true, refusal);
    }
}

#[test]
fn the_manager_must_reach_the_new_address_and_get_responses_from_it() {
    let current = settings("10.0.1.5/24, gateway 10.0.1.1");
    let (eth0, eth1, routed) = (Some("eth0"), Some("eth1"), None);
    // Each row has the links to the old and the new address, and the manager's own address for the new one.
    for (to, old_link, link, source, refusal) in [
        ("10.0.1.9/24", eth0, eth0, "10.0.1.2", ""),
        ("10.0.2.9/24", routed, eth1, "10.0.2.2", ""),
        ("10.0.2.9/24", eth0, eth1, "10.0.2.2", "add --anyway"),
        ("10.0.2.9/24, VLAN 7", eth0, eth1, "10.0.2.2", ""),
        ("10.0.2.9/24", eth0, eth0, "10.0.1.2", "needs net.bmc.ipv4_gateway"),
        ("10.0.2.9/24", eth0, routed, "10.0.2.2", "needs net.bmc.ipv4_gateway"),
        ("10.0.2.9/24, gateway 10.0.2.1", routed, routed, "10.0.9.2", "does not answer"),
        ("10.0.2.9/24, gateway 10.0.2.254", routed, routed, "10.0.9.2", ""),
        // A route that works today is not probed.
        ("10.0.1.9/24, gateway 10.0.1.1", routed, routed, "10.0.9.2", ""),
        ("10.0.1.9/24, gateway 10.0.1.1", eth0, routed, "10.0.9.2", "does not answer"),
        ("10.0.1.9/24, gateway 10.0.1.3", routed, routed, "10.0.9.2", "does not answer"),
        ("10.0.1.9/25, gateway 10.0.1.1", routed, routed, "10.0.9.2", "does not answer"),
    ] {
        for anyway in [false, true] {
            let route = Route { source: source.parse().expect("an address"), link: link.map(str::to_owned) };
            let responds = |gateway: Ipv4Addr| gateway.octets()[3] == 254;
            let verdict =
                judge_route(&current, &settings(to), old_link.map(str::to_owned), Some(route), anyway, responds);
            let refusal = if anyway && refusal == "add --anyway" { "" } else { refusal };
            assert_verdict(verdict, refusal, &format!("{to} by {link:?} after {old_link:?} with anyway={anyway}"));
        }
    }
    for anyway in [false, true] {
        assert_verdict(judge_route(&current, &current, None, None, anyway, |_| true), "no route", "without a route");
    }
}
