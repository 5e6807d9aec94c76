//! What a node forgets when its board or machine is replaced, by `node replace` or `discover adopt --replace`.

use crate::addresses::{Address, Endpoint};
use crate::interfaces::{Interface, interfaces};
use crate::schema::{self, CONTROLLER, Kind, bmc_network, bmc_password};

/// The pinned certificate of the BMC.
pub const BMC_CERTIFICATE: &str = "pubkeys.tls_hardwaremanager";
/// The values that only the old BMC matches.
pub const OF_BMC: [&str; 6] = [
    BMC_CERTIFICATE,
    "pubkeys.ssh_hardwaremanager",
    bmc_password::CURRENT,
    bmc_password::NEXT,
    bmc_password::PENDING,
    bmc_network::PENDING,
];

/// Returns whether an attribute holds the MAC addresses of an interface.
pub fn is_hwaddr(attribute: &str) -> bool {
    attribute.starts_with("net.") && attribute.ends_with(".hwaddr")
}

/// Returns those of a node's `own` attributes that belong to its old hardware. `values` are its effective ones.
///
/// The MAC address of the BMC is not among them, because DHCP needs it to give the BMC its address.
pub fn old_hardware<'a>(node: &str, values: &[(&str, &str)], own: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let bmc = values.iter().find(|(name, _)| *name == CONTROLLER).and_then(|(_, value)| Endpoint::parse(value));
    let mut routes = interfaces(node, values.iter().copied(), &mut Vec::new());
    routes.retain(|interface| leads_to_bmc(interface, bmc.as_ref()));
    let routes: Vec<_> = routes.iter().map(|interface| interface.attribute("hwaddr")).collect();

    let is_old = |name: &&str| match schema::kind(name) {
        _ if is_hwaddr(name) => *name != bmc_network::HWADDR && routes.iter().all(|route| route != name),
        Kind::Fingerprint => true,
        Kind::Identity => name.starts_with("id."),
        _ => OF_BMC.contains(name),
    };
    own.into_iter().filter(is_old).collect()
}

/// Returns whether a named interface, such as `net.ipmi`, has the address of the BMC.
fn leads_to_bmc(interface: &Interface, bmc: Option<&Endpoint<'_>>) -> bool {
    match bmc {
        // A BMC that shares the host's address has a port of its own, and the MAC address is the host's.
        Some(Endpoint { port: None, host, .. }) if !interface.name.is_empty() => {
            let names = interface.names.iter().filter_map(|name| Address::host(name));
            names.chain(interface.ipv4.address.map(Address::Ip)).any(|address| address == *host)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_that_identifies_the_hardware_is_old_except_the_route_to_the_bmc() {
        let values = [
            (CONTROLLER, "https://10.0.1.5"),
            ("hardwaremanagement.method", "redfish"),
            ("id.index", "5"),
            ("id.serial", "AB12"),
            ("net.bmc.hwaddr", "02:00:00:00:00:01"),
            ("net.hwaddr", "02:00:00:00:00:02"),
            ("net.ipv4_address", "10.0.0.5"),
            ("net.oob.hwaddr", "02:00:00:00:00:03"),
            ("net.oob.ipv4_address", "10.0.1.5/24"),
            ("pubkeys.ssh", "key"),
            ("pubkeys.tpm", "key"),
            (bmc_password::CURRENT, "sealed"),
        ];
        let old = old_hardware("n5", &values, values.map(|(name, _)| name));
        assert_eq!(old, ["id.serial", "net.hwaddr", "pubkeys.ssh", "pubkeys.tpm", bmc_password::CURRENT]);
    }

    #[test]
    fn a_mac_address_stays_only_if_its_named_interface_has_the_address_of_the_bmc_to_itself() {
        for (bmc, stays) in [
            ("10.0.1.5", true),
            ("oob5", true),
            ("10.0.1.5:6230", false),
            ("10.0.0.5", false),
            ("10.0.9.9", false),
            ("", false),
        ] {
            let values = [
                (CONTROLLER, bmc),
                ("net.hwaddr", "02:00:00:00:00:02"),
                ("net.ipv4_address", "10.0.0.5"),
                ("net.oob.hostname", "oob5"),
                ("net.oob.hwaddr", "02:00:00:00:00:03"),
                ("net.oob.ipv4_address", "10.0.1.5/24"),
            ];
            let expected = if stays { &["net.hwaddr"][..] } else { &["net.hwaddr", "net.oob.hwaddr"] };
            assert_eq!(old_hardware("n5", &values, values.map(|(name, _)| name)), expected, "{bmc}");
        }
    }

    #[test]
    fn the_unfinished_changes_of_the_old_bmc_go_with_it_and_the_values_of_users_stay() {
        let old = [BMC_CERTIFICATE, bmc_password::NEXT, bmc_password::PENDING, bmc_network::PENDING];
        let kept = ["custom.hwaddr", "net.switch", "secret.hardwaremanagementuser", "deployment.lock"];
        assert_eq!(old_hardware("n5", &[], old.into_iter().chain(kept)), old);
    }
}
