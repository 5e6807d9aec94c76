//! Finds the nodes of a dump that rely on a default of Confluent which Collective does not have. A dump contains only
//! stored values, so nothing else would show that such a behavior ends.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use collective_nodes::attributes::{EVERYTHING, Owner};
use collective_nodes::interfaces::{Interface, interfaces};
use collective_nodes::noderange::{fold, with_dashes};
use collective_nodes::schema::key_policy::KEY_POLICY;
use collective_nodes::schema::{CONTROLLER, bmc_password};
use collective_types::count::count;
use collective_types::name::GroupName;

use crate::Inventory;

/// The names of the secrets that nodes and groups have in the dump, but that could not be read.
pub(super) type UnreadSecrets = BTreeMap<Owner, Vec<String>>;

/// The maximum length of a noderange in a note. A longer one is replaced by a placeholder.
const NODERANGE_BYTES_MAX: usize = 2_000;

const CONSOLE_METHOD: &str = "console.method";
const CONSOLE_LOGGING: &str = "console.logging";
const BMC_METHOD: &str = "hardwaremanagement.method";
const BMC_USER: &str = "secret.hardwaremanagementuser";
const CERTIFICATE: &str = "pubkeys.tls_hardwaremanager";
const IPV4_METHOD: &str = "net.ipv4_method";
const TYPE: &str = "type";
const INTERFACE_PREFIX: &str = "net.";

/// The attributes that determine whether a node relies on a default, besides those of its interfaces.
const RELEVANT: [&str; 9] = [
    CONSOLE_METHOD,
    CONSOLE_LOGGING,
    CONTROLLER,
    BMC_METHOD,
    BMC_USER,
    bmc_password::CURRENT,
    CERTIFICATE,
    KEY_POLICY,
    TYPE,
];

/// What Confluent does if an attribute is not set.
struct Fallback {
    applies: fn(&Settings<'_>) -> bool,
    /// The behavior, as the continuation of "Confluent".
    behavior: &'static str,
    /// The command that keeps it. `NODES` stands for the affected nodes.
    command: &'static str,
}

const FALLBACKS: [Fallback; 6] = [
    Fallback {
        applies: |node| node.has(CONSOLE_METHOD) && !node.has(CONSOLE_LOGGING),
        behavior: "records a console all the time unless console.logging is set",
        command: "collective attrib NODES console.logging=full",
    },
    Fallback {
        applies: |node| node.is_server() && node.lacks_boot_address(),
        behavior: "looks up a node without net.ipv4_address in /etc/hosts or DNS",
        command: "collective node list NODES | xargs getent hosts | collective node import -",
    },
    Fallback {
        applies: |node| node.uses_bmc() && !node.has(CONTROLLER),
        behavior: "uses the name of a node as its BMC address if it has none",
        command: "collective attrib NODES 'bmc={node}'",
    },
    Fallback {
        applies: |node| node.uses_bmc() && !node.has(BMC_USER),
        behavior: "logs in to a BMC as USERID unless bmcuser is set",
        command: "collective attrib NODES bmcuser=USERID",
    },
    Fallback {
        applies: |node| node.uses_bmc() && !node.has(bmc_password::CURRENT),
        behavior: "logs in to a BMC with Lenovo's factory password unless bmcpass is set",
        command: "collective attrib NODES bmcpass=PASSW0RD",
    },
    Fallback {
        applies: |node| {
            node.get(BMC_METHOD) == "redfish" && !node.has(CERTIFICATE) && matches!(node.get(KEY_POLICY), "" | "tofu")
        },
        behavior: "trusts the first TLS certificate of a BMC",
        command: "collective run NODES certificate | collective node import -",
    },
];

/// The values of the [`RELEVANT`] attributes of a node or group.
#[derive(Default)]
struct Settings<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Settings<'a> {
    /// Returns the own values of a node or group.
    fn of(owner: &Owner, plan: &'a Inventory, unread: &'a UnreadSecrets) -> Self {
        let values = plan.assignments.get(owner).into_iter().flatten().map(|(name, value)| (name.as_str(), &**value));
        let secrets = unread.get(owner).into_iter().flatten().map(|name| (name.as_str(), "unknown"));
        let mut settings = Self::default();
        for (name, value) in values.chain(secrets) {
            if name.starts_with(INTERFACE_PREFIX) || RELEVANT.contains(&name) {
                settings.0.entry(name).or_insert(value);
            }
        }
        settings
    }

    fn inherit(&mut self, group: &Self) {
        for (name, value) in &group.0 {
            self.0.entry(name).or_insert(value);
        }
    }

    fn get(&self, name: &str) -> &str {
        self.0.get(name).copied().unwrap_or_default()
    }

    fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// Returns whether the node may boot an OS. Switches and PDUs have other methods than IPMI and Redfish.
    fn is_server(&self) -> bool {
        let is_machine = matches!(self.get(BMC_METHOD), "" | "ipmi" | "redfish" | "proxmox" | "vcenter");
        is_machine && !matches!(self.get(TYPE), "switch" | "enclosure")
    }

    /// Returns whether the interface from which the node boots needs a static IPv4 address, and has none.
    fn lacks_boot_address(&self) -> bool {
        let attributes = self.0.iter().map(|(name, value)| (*name, with_sample_address(name, value)));
        let found = interfaces("node", attributes, &mut Vec::new());
        let Some(interface) = boot_interface(&found) else { return !self.needs_no_address(IPV4_METHOD) };

        interface.ipv4.address.is_none()
            && !self.needs_no_address(IPV4_METHOD)
            && !self.needs_no_address(&interface.attribute("ipv4_method"))
    }

    fn needs_no_address(&self, method: &str) -> bool {
        matches!(self.get(method), "dhcp" | "none")
    }

    /// Returns whether any attribute shows that the node is controlled by IPMI or Redfish.
    fn uses_bmc(&self) -> bool {
        match self.get(BMC_METHOD) {
            "ipmi" | "redfish" => true,
            "" if self.get(TYPE) != "switch" => {
                self.has(CONTROLLER) || self.has(BMC_USER) || self.has(bmc_password::CURRENT)
            }
            _ => false,
        }
    }
}

/// Replaces the address of an interface by a valid one, because the dump may have an expression in its place.
fn with_sample_address<'a>(name: &str, value: &'a str) -> &'a str {
    match name.rsplit('.').next() {
        Some("ipv4_address") if !value.is_empty() => "192.0.2.1",
        Some("hwaddr") if value.contains('{') => "02:00:00:00:00:01",
        _ => value,
    }
}

/// Returns the interface from which a node most likely boots. DHCP recognizes it by its MAC address.
fn boot_interface(interfaces: &[Interface]) -> Option<&Interface> {
    let bootable = interfaces.iter().filter(|it| it.is_bootable() && !it.is_infiniband() && it.port_of.is_none());
    bootable.min_by_key(|it| {
        let is_known_by_mac = !it.hwaddrs.is_empty();
        let is_main_nic = is_known_by_mac && it.name.is_empty();
        Reverse((it.bootable == Some(true), is_known_by_mac, is_main_nic, it.ipv4.address.is_some()))
    })
}

/// Returns a note for each default that nodes of the dump rely on, with the command that keeps it.
pub(super) fn notes(plan: &Inventory, unread: &UnreadSecrets) -> Vec<String> {
    let everything = GroupName::new(EVERYTHING).ok();
    let mut groups = BTreeMap::new();
    for group in plan.groups.iter().chain(&everything) {
        groups.insert(group, Settings::of(&Owner::Group(group.clone()), plan, unread));
    }

    let mut affected = FALLBACKS.map(|_| Vec::new());
    for (node, own_groups) in &plan.nodes {
        let mut settings = Settings::of(&Owner::Node(node.clone()), plan, unread);
        for group in own_groups.iter().chain(&everything).filter_map(|group| groups.get(group)) {
            settings.inherit(group);
        }
        for (fallback, nodes) in FALLBACKS.iter().zip(&mut affected) {
            if (fallback.applies)(&settings) {
                nodes.push(node.as_str());
            }
        }
    }

    let lost = FALLBACKS.iter().zip(&affected).filter(|(_, nodes)| !nodes.is_empty());
    lost.map(|(fallback, nodes)| note(fallback, nodes)).collect()
}

fn note(fallback: &Fallback, nodes: &[&str]) -> String {
    let mut noderange = with_dashes(&fold(nodes.iter().copied()));
    let mut shown = noderange.clone();
    if noderange.len() > NODERANGE_BYTES_MAX {
        shown = format!("{}, such as {}", count(nodes.len(), "node"), nodes[0]);
        noderange = "NODES".to_owned();
    } else if noderange.contains('[') {
        noderange = format!("'{noderange}'");
    }
    let command = fallback.command.replace("NODES", &noderange);
    format!("Confluent {}; to keep that for {shown}: {command}", fallback.behavior)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::testing::warnings_of;

    /// Returns the commands that the import of a dump suggests. All of its nodes are in the group `rack1`.
    fn commands(rack: &Value, mut nodes: Value) -> Vec<String> {
        for node in nodes.as_object_mut().expect("a map").values_mut() {
            node["groups"] = json!(["rack1", "everything"]);
        }
        let dump = json!({"nodegroups": {"everything": {}, "rack1": rack}, "nodes": nodes});
        let notes = warnings_of(&dump.to_string());
        let notes = notes.iter().filter(|note| note.starts_with("! Confluent"));
        notes.map(|note| note.split_once(": ").expect("a command").1.to_owned()).collect()
    }

    #[test]
    fn each_default_is_named_with_the_nodes_that_rely_on_it() {
        let rack = json!({"console.method": "ipmi"});
        let nodes = json!({
            "n1": {"hardwaremanagement.method": "redfish", "net.bmc.ipv4_address": "192.0.2.9"},
            "n2": {"console.logging": "", "bmc": "192.0.2.2", "bmcuser": "admin"},
            "n3": {},
            "n4": {"console.logging": "none", "net.ipv4_method": "dhcp"},
        });
        assert_eq!(
            commands(&rack, nodes),
            [
                "collective attrib 'n[1-3]' console.logging=full",
                "collective node list 'n[1-3]' | xargs getent hosts | collective node import -",
                "collective attrib n1 'bmc={node}'",
                "collective attrib n1 bmcuser=USERID",
                "collective attrib 'n[1-2]' bmcpass=PASSW0RD",
                "collective run n1 certificate | collective node import -",
            ]
        );
    }

    #[test]
    fn a_dump_that_relies_on_no_default_gets_no_note() {
        let rack = json!({
            "console.logging": "full",
            "bmcuser": {"cryptvalue": "unreadable"},
            "bmcpass": {"cryptvalue": "unreadable"},
        });
        let nodes = json!({
            "n1": {"console.method": "ipmi", "bmc": "192.0.2.1", "net.pxe.ipv4_address": "192.0.2.11"},
            "pdu1": {"hardwaremanagement.method": "geist"},
            "sw1": {"type": "switch"},
        });
        assert_eq!(commands(&rack, nodes), [""; 0]);
    }

    #[test]
    fn only_the_address_of_the_boot_interface_replaces_the_lookup() {
        const MAC: &str = "02:00:00:00:00:01";
        for (node, is_looked_up) in [
            (json!({"net.hwaddr": MAC, "net.ib.ipv4_address": "172.20.0.1/16"}), true),
            (json!({"net.ib0.ipv4_address": "172.20.0.1/16"}), true),
            (
                json!({"net.hwaddr": MAC, "net.data.hwaddr": "02:00:00:00:00:02", "net.data.ipv4_address": "10.1.0.1"}),
                true,
            ),
            (json!({"net.pxe.hwaddr": MAC, "net.pxe.bootable": "true", "net.ib.ipv4_address": "172.20.0.1"}), true),
            (json!({"net.hwaddr": MAC, "net.ipv4_address": {"expression": "10.0.0.{n1}"}}), false),
            (json!({"net.pxe.hwaddr": MAC, "net.ipv4_address": "10.0.0.1"}), false),
            (
                json!({"net.a.hwaddr": MAC, "net.b.hwaddr": "02:00:00:00:00:02", "net.b.ipv4_address": "10.0.0.1"}),
                false,
            ),
            (json!({"net.pxe.hwaddr": MAC, "net.pxe.ipv4_method": "dhcp"}), false),
        ] {
            let commands = commands(&json!({}), json!({"n1": node}));
            assert_eq!(commands.concat().contains("getent hosts"), is_looked_up, "{node}");
        }
    }

    #[test]
    fn an_export_of_collective_never_relied_on_these_defaults() {
        let export = r#"{"nodegroups": {}, "nodes": {"n1": {"console.method": "ipmi"}}, "collective": {}}"#;
        assert_eq!(warnings_of(export), [""; 0]);
    }
}
