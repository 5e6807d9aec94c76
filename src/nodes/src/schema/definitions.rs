//! The table of all defined attributes.

use super::{Definition, Effect, Kind, SERVICE_TIMEOUT, SINGLE_MANAGER, Values, bmc_network, bmc_password};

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

/// Declares the attributes, each after its [`Effect`], so that none can be added without one. Its [`Kind`] follows,
/// unless it is configuration or a secret.
macro_rules! attributes {
    (@kind) => { Kind::Configuration };
    (@kind $kind:ident) => { Kind::$kind };
    ($($effect:ident $(+ $kind:ident)?: $definition:expr,)*) => {
        /// Every defined attribute, by family.
        pub const DEFINITIONS: &[Definition] = &[$($definition),*];
        /// The effect of each of [`DEFINITIONS`].
        pub(super) const EFFECTS: &[Effect] = &[$(Effect::$effect),*];
        /// The kind of each of [`DEFINITIONS`].
        pub(super) const KINDS: &[Kind] = &[$(attributes!(@kind $($kind)?)),*];
    };
}

attributes! {
    Management: any("collective.manager", "Preferred manager of the node"),
    Management: any("collective.managercandidates", "Members that may manage the node after a failover, \
        in noderange syntax"),
    Management: one_of(
        "collective.managerpolicy",
        &["spread", "ordered"],
        "How a candidate is chosen: spread evenly, or in the listed order",
    ),
    Management: one_of(
        "collective.failback",
        &["none", "prefer", "balance"],
        "Automatic failback: move the node back to its preferred manager, or keep the nodes balanced",
    ),
    Management: Definition {
        name: SINGLE_MANAGER,
        about: "Whether the node is allowed to have no standby manager",
        values: Values::Boolean,
    },
    Management: Definition {
        name: "collective.monitor.NAME",
        about: "Interval at which the manager polls the node with the action NAME",
        values: Values::Interval,
    },
    Management: any("collective.service.NAME", "Value for the hook service.d/NAME, which runs a service such as a \
        virtual IP on the node's manager"),
    Management: Definition {
        name: SERVICE_TIMEOUT,
        about: "How long a new manager waits for the services of a lost manager to stop; default: half a lease",
        values: Values::Time,
    },
    Management: any("bios.NAME", "Desired value of the BIOS setting NAME; collective bios --apply sets it"),
    Management: one_of("console.logging", &["full", "memory", "interactive", "none"], "Console logging mode"),
    Management: one_of(
        "console.method",
        &["ssh", "ipmi", "openbmc", "megasol", "tsmsol", "vcenter", "proxmox"],
        "Console access method",
    ),
    None: any("crypted.grubpassword", "Hash of the GRUB boot menu password"),
    Image: any("crypted.rootpassword", "Hash of the root password"),
    None: any("crypted.selfapikey", "Hash of the API key with which the node authenticates itself"),
    Management: one_of(
        "deployment.apiarmed",
        &["once", "continuous"],
        "Deployment: with continuous, a diskless node also gets its secrets after an unattended reboot",
    ),
    Information + Record: address("deployment.client_ip", "Deployment: IP address from which the node deploys"),
    None: one_of(
        "deployment.encryptboot",
        &["tpm2", "tpm2:*", "none"],
        "Deployment: encryption of the boot volume; deploy refuses a profile that ignores it",
    ),
    Management: any("deployment.ignoreunits", "Deployment: failed units that do not stop a rollout, \
        separated by commas, or all"),
    Management + Lock: some_of(
        "deployment.lock",
        &["autolock", "locked", "unlocked"],
        "Deployment: blocks new deployments, immediately (locked) or after the current one (autolock)",
    ),
    Image: any("deployment.overlays", "Deployment: named overlays for the image, separated by commas; \
        a later one takes precedence"),
    Management + Assignable: any("deployment.pendingprofile", "Deployment: profile for the next network boot (PXE)"),
    Management + Assignable: any("deployment.profile", "Deployment: last deployed profile"),
    None + Record: any("deployment.sealedapikey", "Deployment: the node's API key, sealed to its TPM"),
    Information + Record: any("deployment.stagedprofile", "Deployment: profile that is installed and awaits its \
        final boot"),
    Boot: Definition {
        name: "deployment.secureboot",
        about: "Deployment: whether the node boots through a signed shim and GRUB",
        values: Values::Boolean,
    },
    Information + Record: any("deployment.state", "Deployment: last state reported by the profile"),
    Information + Record: any("deployment.state_detail", "Deployment: details of the last reported state"),
    Information + Record: any("deployment.state_last_updated", "Deployment: time of the last state report"),
    Boot: any("deployment.storage", "Deployment: target disk, by name or by a path such as /dev/disk/by-id/ID; \
        two of them, separated by a comma, make a mirror"),
    Management: Definition {
        name: "deployment.timeout",
        about: "Deployment: how long each state of a boot or installation may last",
        values: Values::Time,
    },
    None: some_of(
        "deployment.useinsecureprotocols",
        &["always", "firmware", "never"],
        "Deployment: boot phases that may use TFTP and plain HTTP; deploy refuses never",
    ),
    Management: any("deployment.wipedisks", "Deployment: disks that --wipe erases, separated by commas; default: \
        local, for all local disks"),
    None: any("discovery.nodeconfig", "Discovery: settings to apply to a discovered node"),
    None: Definition {
        name: "discovery.passwordrules",
        about: "Discovery: password rules for a discovered BMC",
        values: Values::Keys(&["expiration", "loginfailures", "complexity", "reuse"]),
    },
    Management: some_of(
        "discovery.policy",
        &["manual", "permissive", "pxe", "open", "verified"],
        "Automatic adoption of a matching machine: pxe for its boot NIC, permissive or open for its BMC too; default: \
         manual",
    ),
    Image: any("disk.NAME.device", "Disk for the scratch or swap partition NAME, by name or by a path such as \
        /dev/disk/by-id/ID"),
    Image: one_of("disk.NAME.format", &["ext4", "xfs", "swap"], "File system of that partition; default: ext4"),
    Image: any("disk.NAME.mount", "Mount point of that partition"),
    Image: any("disk.NAME.options", "Mount options of that partition, such as nosuid,nodev"),
    Image: any("disk.NAME.size", "Size of that partition, such as 16G; default: the rest of the disk"),
    Boot: Definition { name: "dns.domain", about: "DNS search domain", values: Values::Domain },
    Image: Definition { name: "dns.search", about: "Further DNS search domains", values: Values::Domains },
    Boot: Definition { name: "dns.servers", about: "DNS servers", values: Values::Addresses },
    Information: any("enclosure.bay", "Bay in the enclosure"),
    Information: any("enclosure.extends", "Next enclosure manager towards the uplink"),
    Information: any("enclosure.manager", "Manager of the node's enclosure"),
    Management: any("firmware.NAME", "Baseline version of the firmware component NAME, \
        which the monitor firmware-drift compares"),
    Management: Definition {
        name: "groups",
        about: "Groups of the node, in order of precedence; everything is always last",
        values: Values::Groups,
    },
    Management: any("hardwaremanagement.deviceid", "ID of the device on its hardware manager"),
    Management + Record: any(bmc_network::FORMER, "The addresses from which bmcnetwork has moved the BMC"),
    Management + Identity: address("hardwaremanagement.manager", "BMC address, with an optional prefix length \
        or port, or BMC URL"),
    None: any("hardwaremanagement.manager_tls_name", "Name in the BMC's TLS certificate, if it differs from the \
        address"),
    Management + Identity: any("hardwaremanagement.method", "BMC protocol; default: ipmi"),
    Management + Record: any(bmc_network::PENDING, "The change of the BMC's network settings that is incomplete"),
    Information + Record: any(bmc_password::CHANGED, "When bmcpassword last changed the BMC's password"),
    Management + Record: any(bmc_password::PENDING, "True while a password change by bmcpassword is incomplete"),
    Management: any("hardwaremanagement.port", "TCP or UDP port of the BMC if a number; otherwise its physical network \
        port, such as dedicated"),
    Information: any("hardwaremanagement.type", "Device type, for hardware managers that distinguish types"),
    None: any("hardwaremanagement.vlan", "VLAN ID of the BMC"),
    Management: one_of("id.architecture", &["x86_64", "aarch64"], "CPU architecture, which an image must have"),
    Management + Assignable: any("id.index", "Unique number of the node; `auto` on the group `everything` numbers \
        all nodes"),
    Information + Identity: any("id.model", "Model number"),
    Management + Identity: any("id.serial", "Serial number"),
    Management + Identity: any("id.uuid", "System UUID from the firmware (SMBIOS)"),
    Information: any("info.note", "Free-form note"),
    Information: any("location.height", "Height in rack units"),
    Information: any("location.rack", "Rack"),
    Information: any("location.room", "Room"),
    Information: any("location.row", "Rack row"),
    Information: any("location.u", "Position in the rack, in rack units"),
    Boot: Definition {
        name: "net.bootable",
        about: "Whether the interface is used for network boot",
        values: Values::Boolean,
    },
    None: any("net.connection_name", "Name of the connection or team"),
    Image: any("net.extra_settings", "Additional connection settings, as KEY=VALUE separated by semicolons; \
        only ipv4.routes and ipv6.routes are applied"),
    Boot: Definition { name: "net.hostname", about: "Host names of the node on this network", values: Values::HostNames },
    Boot + Identity: any("net.hwaddr", "MAC address, or InfiniBand port GUID"),
    Image: one_of(
        "net.infiniband_mode",
        &["datagram", "connected"],
        "IPoIB mode; default: connected for an MTU above 4092",
    ),
    Image: any("net.interface_names", "Names of the interfaces that belong to this network"),
    Boot: address("net.ipv4_address", "IPv4 address, with an optional prefix length"),
    Boot: address("net.ipv4_gateway", "IPv4 gateway"),
    Boot: one_of("net.ipv4_method", IP_METHODS, "IPv4 address assignment method"),
    Image: address("net.ipv6_address", "IPv6 address, with an optional prefix length"),
    Image: address("net.ipv6_gateway", "IPv6 gateway"),
    Image: one_of("net.ipv6_method", IP_METHODS, "IPv6 address assignment method"),
    Boot: Definition { name: "net.mtu", about: "MTU, in bytes", values: Values::Mtu },
    Image: any("net.routes", "Static routes, as NETWORK via GATEWAY [metric N] separated by commas"),
    Management: any("net.switch", "Switch to which the interface is connected"),
    Management: any("net.switchport", "Port on that switch"),
    Image: one_of(
        "net.team_mode",
        &["lacp", "loadbalance", "roundrobin", "activebackup", "none"],
        "Teaming (bonding) mode",
    ),
    Image: one_of("net.type", &["ethernet", "infiniband"], "Link type; default: by the hardware address, or else by \
        the name"),
    Image: Definition {
        name: "net.vlan_id",
        about: "VLAN ID, or InfiniBand partition key in hexadecimal",
        values: Values::Vlan,
    },
    Boot: Definition { name: "ntp.servers", about: "NTP servers", values: Values::Addresses },
    Information: any("power.outlet", "PDU outlet that powers the node"),
    Information: any("power.pdu", "Power distribution unit (PDU) that powers the node"),
    Management: one_of(
        "pubkeys.addpolicy",
        &["tofu", "manual", "ca", "ca-only", "automatic"],
        "Policy for new host keys and BMC certificates: with manual, ca or ca-only, a user must approve each",
    ),
    Management + Fingerprint: any("pubkeys.ssh", "The node's public SSH host key, or its fingerprint"),
    Management + Fingerprint: any("pubkeys.ssh_hardwaremanager", "The fingerprint of the BMC's SSH host key"),
    None + Fingerprint: any("pubkeys.tls", "Fingerprint of the node's TLS certificate"),
    Management + Fingerprint: any("pubkeys.tls_hardwaremanager", "Fingerprint of the BMC's TLS certificate"),
    None: any("pubkeys.tls_lifetime", "Lifetime of certificates issued to the node, in days"),
    Management + Fingerprint: any("pubkeys.tpm", "The public key of the node's TPM, which the first delivery pins"),
    None: any("secret.adminpassword", "Password of the local administrator"),
    Management: any(bmc_password::NEXT, "The BMC password that an unfinished change may have set"),
    Management: any("secret.hardwaremanagementpassword", "BMC password"),
    Management: any(bmc_password::REQUESTED, "The password passed to bmcpassword, kept while the command runs"),
    Management: any("secret.hardwaremanagementuser", "BMC user name"),
    Management: any("secret.ipmikg", "IPMI key K_G, if the BMC uses one"),
    None: any("secret.selfapiarmtoken", "One-time token with which the node requests its API key"),
    None: any("secret.snmpcommunity", "SNMP community string"),
    Management: any("secret.oldsshauthority", "The SSH certificate authority before the last rotation, \
        with which members still log in"),
    Management: any("secret.overlaykey", "The key that encrypts the private files of overlays"),
    Boot: any("secret.sshauthority", "The private key of the SSH certificate authority that the node trusts, \
        in OpenSSH's format"),
    None: any("snmp.privacyprotocol", "SNMPv3 privacy protocol"),
    Image: any("ssh.trustnodes", "Nodes whose users, except root, may log in to this node over SSH without a key, \
        as a noderange"),
    None: any("trusted.subnets", "Remote subnets that are trusted like local ones"),
    Information: one_of("type", &["server", "switch", "rackmount", "dense", "enclosure"], "Node type; default: server"),
}
