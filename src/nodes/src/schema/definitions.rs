//! The table of all defined attributes.

use super::{Definition, SERVICE_TIMEOUT, SINGLE_MANAGER, Values, bmc_password};

const fn any(name: &'static str, about: &'static str) -> Definition {
    Definition { name, about, values: Values::Any }
}

const fn one_of(name: &'static str, values: &'static [&'static str], about: &'static str) -> Definition {
    Definition { name, about, values: Values::OneOf(values) }
}

const fn some_of(name: &'static str, values: &'static [&'static str], about: &'static str) -> Definition {
    Definition { name, about, values: Values::SomeOf(values) }
}

const fn address(name: &'static str, about: &'static str) -> Definition {
    Definition { name, about, values: Values::Address }
}

const IP_METHODS: &[&str] = &["dhcp", "static", "firmwaredhcp", "firmwarenone", "none"];

/// Every defined attribute, by family.
#[rustfmt::skip]
pub const DEFINITIONS: &[Definition] = &[
    any("collective.manager", "Preferred manager of the node"),
    any("collective.managercandidates", "Members that may manage the node after a failover, in noderange syntax"),
    one_of("collective.managerpolicy", &["spread", "ordered"], "How a candidate is chosen: spread evenly, or in the listed order"),
    one_of("collective.failback", &["none", "prefer", "balance"], "Automatic failback: move the node back to its preferred manager, or keep the nodes balanced"),
    Definition { name: SINGLE_MANAGER, about: "Whether the node is allowed to have no standby manager", values: Values::Boolean },
    Definition { name: "collective.monitor.NAME", about: "Interval at which the manager polls the node with the action NAME", values: Values::Interval },
    any("collective.service.NAME", "Value for the hook service.d/NAME, which runs a service such as a virtual IP on the node's manager"),
    Definition { name: SERVICE_TIMEOUT, about: "How long a new manager waits for the services of a lost manager to stop; default: half a lease", values: Values::Time },
    one_of("console.logging", &["full", "memory", "interactive", "none"], "Console logging mode"),
    one_of("console.method", &["ssh", "ipmi", "openbmc", "tsmsol", "vcenter", "proxmox"], "Console access method"),
    any("crypted.grubpassword", "Hash of the GRUB boot menu password"),
    any("crypted.rootpassword", "Hash of the root password"),
    any("crypted.selfapikey", "Hash of the API key with which the node authenticates itself"),
    one_of("deployment.apiarmed", &["once", "continuous"], "Deployment: with continuous, a diskless node also gets its secrets after an unattended reboot"),
    address("deployment.client_ip", "Deployment: IP address from which the node deploys"),
    one_of("deployment.encryptboot", &["tpm2", "tpm2:*", "none"], "Deployment: encryption method for the boot volume"),
    some_of("deployment.lock", &["autolock", "locked", "unlocked"], "Deployment: blocks new deployments, immediately (locked) or after the current one (autolock)"),
    any("deployment.pendingprofile", "Deployment: profile for the next network boot (PXE)"),
    any("deployment.profile", "Deployment: last deployed profile"),
    any("deployment.sealedapikey", "Deployment: the node's API key, sealed to its TPM"),
    any("deployment.stagedprofile", "Deployment: profile that is installed and awaits its final boot"),
    Definition { name: "deployment.secureboot", about: "Deployment: whether the node boots through a signed shim and GRUB", values: Values::Boolean },
    any("deployment.state", "Deployment: last state reported by the profile"),
    any("deployment.state_detail", "Deployment: details of the last reported state"),
    any("deployment.state_last_updated", "Deployment: time of the last state report"),
    any("deployment.storage", "Deployment: target disk, by name or by a path such as /dev/disk/by-id/ID"),
    Definition { name: "deployment.timeout", about: "Deployment: how long each state of a boot or installation may last", values: Values::Time },
    some_of("deployment.useinsecureprotocols", &["always", "firmware", "never"], "Deployment: boot phases that may use TFTP and plain HTTP"),
    any("discovery.nodeconfig", "Discovery: settings to apply to a discovered node"),
    Definition { name: "discovery.passwordrules", about: "Discovery: password rules for a discovered BMC", values: Values::Keys(&["expiration", "loginfailures", "complexity", "reuse"]) },
    some_of("discovery.policy", &["manual", "permissive", "pxe", "open", "verified"], "Automatic adoption of a matching machine: pxe for its boot NIC, permissive or open for its BMC too; default: manual"),
    any("dns.domain", "DNS search domain"),
    Definition { name: "dns.servers", about: "DNS servers", values: Values::Addresses },
    any("enclosure.bay", "Bay in the enclosure"),
    any("enclosure.extends", "Next enclosure manager towards the uplink"),
    any("enclosure.manager", "Manager of the node's enclosure"),
    Definition { name: "groups", about: "Groups of the node, in order of precedence; everything is always last", values: Values::Groups },
    any("hardwaremanagement.deviceid", "ID of the device on its hardware manager"),
    address("hardwaremanagement.manager", "BMC address, with an optional prefix length or port, or BMC URL"),
    any("hardwaremanagement.manager_tls_name", "Name in the BMC's TLS certificate, if it differs from the address"),
    any("hardwaremanagement.method", "BMC protocol; default: ipmi"),
    any(bmc_password::CHANGED, "When bmcpassword last changed the BMC's password"),
    any(bmc_password::PENDING, "True while a password change by bmcpassword is incomplete"),
    any("hardwaremanagement.port", "TCP or UDP port of the BMC if a number; otherwise its physical network port, such as dedicated"),
    any("hardwaremanagement.type", "Device type, for hardware managers that distinguish types"),
    any("hardwaremanagement.vlan", "VLAN ID of the BMC"),
    any("id.index", "Unique number of the node; `auto` on the group `everything` numbers all nodes"),
    any("id.model", "Model number"),
    any("id.serial", "Serial number"),
    any("id.uuid", "System UUID from the firmware (SMBIOS)"),
    any("info.note", "Free-form note"),
    any("location.height", "Height in rack units"),
    any("location.rack", "Rack"),
    any("location.room", "Room"),
    any("location.row", "Rack row"),
    any("location.u", "Position in the rack, in rack units"),
    Definition { name: "net.bootable", about: "Whether the interface is used for network boot", values: Values::Boolean },
    any("net.connection_name", "Name of the connection or team"),
    any("net.extra_settings", "Additional connection settings, as KEY=VALUE separated by semicolons"),
    any("net.hostname", "Host names of the node on this network"),
    any("net.hwaddr", "MAC address"),
    any("net.interface_names", "Names of the interfaces that belong to this network"),
    address("net.ipv4_address", "IPv4 address, with an optional prefix length"),
    address("net.ipv4_gateway", "IPv4 gateway"),
    one_of("net.ipv4_method", IP_METHODS, "IPv4 address assignment method"),
    address("net.ipv6_address", "IPv6 address, with an optional prefix length"),
    address("net.ipv6_gateway", "IPv6 gateway"),
    one_of("net.ipv6_method", IP_METHODS, "IPv6 address assignment method"),
    any("net.mtu", "MTU, in bytes"),
    any("net.switch", "Switch to which the interface is connected"),
    any("net.switchport", "Port on that switch"),
    one_of("net.team_mode", &["lacp", "loadbalance", "roundrobin", "activebackup", "none"], "Teaming (bonding) mode"),
    any("net.vlan_id", "VLAN ID, or InfiniBand partition key"),
    Definition { name: "ntp.servers", about: "NTP servers", values: Values::Addresses },
    any("power.outlet", "PDU outlet that powers the node"),
    any("power.pdu", "Power distribution unit (PDU) that powers the node"),
    one_of("pubkeys.addpolicy", &["tofu", "manual", "ca", "ca-only", "automatic"], "Policy for unknown public keys: trust on first use, manual approval, or a trusted CA"),
    any("pubkeys.ssh", "Fingerprint of the node's SSH host key"),
    any("pubkeys.ssh_hardwaremanager", "The fingerprint of the BMC's SSH host key"),
    any("pubkeys.tls", "Fingerprint of the node's TLS certificate"),
    any("pubkeys.tls_hardwaremanager", "Fingerprint of the BMC's TLS certificate"),
    any("pubkeys.tls_lifetime", "Lifetime of certificates issued to the node, in days"),
    any("secret.adminpassword", "Password of the local administrator"),
    any(bmc_password::NEXT, "The BMC password that an unfinished change may have set"),
    any("secret.hardwaremanagementpassword", "BMC password"),
    any(bmc_password::REQUESTED, "The password passed to bmcpassword, kept while the command runs"),
    any("secret.hardwaremanagementuser", "BMC user name"),
    any("secret.ipmikg", "IPMI key K_G, if the BMC uses one"),
    any("secret.selfapiarmtoken", "One-time token with which the node requests its API key"),
    any("secret.snmpcommunity", "SNMP community string"),
    any("secret.oldsshauthority", "The SSH certificate authority before the last rotation, with which members still log in"),
    any("secret.overlaykey", "The key that encrypts the private files of overlays"),
    any("secret.sshauthority", "The private key of the SSH certificate authority that the node trusts, in OpenSSH's format"),
    any("snmp.privacyprotocol", "SNMPv3 privacy protocol"),
    any("ssh.trustnodes", "Nodes that may log in to this node over SSH, as a noderange"),
    any("trusted.subnets", "Remote subnets that are trusted like local ones"),
    one_of("type", &["server", "switch", "rackmount", "dense", "enclosure"], "Node type; default: server"),
];
