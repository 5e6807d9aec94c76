//! The attribute names that Confluent accepts. It refuses a whole dump for a single other name.

use super::{CUSTOM, INSTANCED, canonical, matches};

/// The attributes of Confluent 3.15, without instances.
const KNOWN: [&str; 74] = [
    "collective.manager",
    "collective.managercandidates",
    "console.logging",
    "console.method",
    "crypted.grubpassword",
    "crypted.rootpassword",
    "crypted.selfapikey",
    "deployment.apiarmed",
    "deployment.client_ip",
    "deployment.encryptboot",
    "deployment.lock",
    "deployment.pendingprofile",
    "deployment.profile",
    "deployment.sealedapikey",
    "deployment.stagedprofile",
    "deployment.state",
    "deployment.state_detail",
    "deployment.useinsecureprotocols",
    "discovery.nodeconfig",
    "discovery.passwordrules",
    "discovery.policy",
    "dns.domain",
    "dns.servers",
    "enclosure.bay",
    "enclosure.extends",
    "enclosure.manager",
    "groups",
    "hardwaremanagement.manager",
    "hardwaremanagement.manager_tls_name",
    "hardwaremanagement.method",
    "hardwaremanagement.port",
    "hardwaremanagement.vlan",
    "id.index",
    "id.model",
    "id.serial",
    "id.uuid",
    "info.note",
    "location.height",
    "location.rack",
    "location.room",
    "location.row",
    "location.u",
    "net.bootable",
    "net.connection_name",
    "net.hostname",
    "net.hwaddr",
    "net.interface_names",
    "net.ipv4_address",
    "net.ipv4_gateway",
    "net.ipv4_method",
    "net.ipv6_address",
    "net.ipv6_gateway",
    "net.ipv6_method",
    "net.mtu",
    "net.switch",
    "net.switchport",
    "net.team_mode",
    "net.vlan_id",
    "ntp.servers",
    "power.outlet",
    "power.pdu",
    "pubkeys.addpolicy",
    "pubkeys.ssh",
    "pubkeys.tls",
    "pubkeys.tls_hardwaremanager",
    "secret.hardwaremanagementpassword",
    "secret.hardwaremanagementuser",
    "secret.ipmikg",
    "secret.selfapiarmtoken",
    "secret.snmpcommunity",
    "snmp.privacyprotocol",
    "ssh.trustnodes",
    "trusted.subnets",
    "type",
];

/// Returns whether Confluent does not have this attribute, or none that this pattern matches.
pub fn is_unknown_to_confluent(name: &str) -> bool {
    if name.starts_with(CUSTOM) {
        return false;
    }
    let name = canonical(name);
    let without_instance = match (name.split_once('.'), name.rsplit_once('.')) {
        (Some((family, _)), Some((_, last))) if INSTANCED.contains(&family) => format!("{family}.{last}"),
        _ => name.to_owned(),
    };
    !KNOWN.iter().any(|known| matches(&without_instance, known))
}

#[cfg(test)]
mod tests {
    use super::super::{check_value, definition};
    use super::*;

    #[test]
    fn only_listed_names_and_their_instances_are_known_to_confluent() {
        for name in ["bmc", "custom.a.b", "net.eth0.100.mtu", "power.psu1.outlet", "net.*switch", "location.rack"] {
            assert!(!is_unknown_to_confluent(name), "{name}");
        }
        for name in ["deployment.secureboot", "collective.singlemanager", "net.ib.type", "bios.Turbo", "some.new"] {
            assert!(is_unknown_to_confluent(name), "{name}");
        }
    }

    #[test]
    fn every_attribute_of_confluent_can_be_imported() {
        assert_eq!(KNOWN.into_iter().find(|name| definition(name).is_none()), None);
        assert_eq!(check_value("console.method", "megasol"), Ok(()));
    }
}
