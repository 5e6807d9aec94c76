//! Finds the nodes of a dump that rely on a default of Confluent which Collective does not have. A dump contains only
//! stored values, so nothing else would show that such a behavior ends.

use std::collections::BTreeMap;

use collective_nodes::attributes::{EVERYTHING, Owner};
use collective_nodes::noderange::{fold, with_dashes};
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
const KEY_POLICY: &str = "pubkeys.addpolicy";
const IPV4_METHOD: &str = "net.ipv4_method";
const IPV4_ADDRESS: &str = "net.ipv4_address";
const TYPE: &str = "type";

/// The attributes that determine whether a node relies on a default.
const RELEVANT: [&str; 11] = [
    CONSOLE_METHOD,
    CONSOLE_LOGGING,
    CONTROLLER,
    BMC_METHOD,
    BMC_USER,
    bmc_password::CURRENT,
    CERTIFICATE,
    KEY_POLICY,
    IPV4_METHOD,
    IPV4_ADDRESS,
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
        applies: |node| {
            node.is_server() && !node.has(IPV4_ADDRESS) && !matches!(node.get(IPV4_METHOD), "dhcp" | "none")
        },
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
struct Settings<'a>(BTreeMap<&'static str, &'a str>);

impl<'a> Settings<'a> {
    /// Returns the own values of a node or group.
    fn of(owner: &Owner, plan: &'a Inventory, unread: &'a UnreadSecrets) -> Self {
        let values = plan.assignments.get(owner).into_iter().flatten().map(|(name, value)| (name.as_str(), &**value));
        let secrets = unread.get(owner).into_iter().flatten().map(|name| (name.as_str(), "unknown"));
        let mut settings = Self::default();
        for (name, value) in values.chain(secrets) {
            if is_boot_address(name) && !value.is_empty() {
                settings.0.insert(IPV4_ADDRESS, value);
            } else if let Some(name) = RELEVANT.into_iter().find(|relevant| *relevant == name) {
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

/// Returns whether an attribute is the IPv4 address of one of the node's own interfaces.
fn is_boot_address(name: &str) -> bool {
    name.starts_with("net.") && name.ends_with(".ipv4_address") && !name.starts_with("net.bmc.")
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
    format!("! Confluent {}; to keep that for {shown}: {command}", fallback.behavior)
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
    fn an_export_of_collective_never_relied_on_these_defaults() {
        let export = r#"{"nodegroups": {}, "nodes": {"n1": {"console.method": "ipmi"}}, "collective": {}}"#;
        assert_eq!(warnings_of(export), [""; 0]);
    }
}
