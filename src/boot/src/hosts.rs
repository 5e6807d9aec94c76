//! The host names and addresses of the whole inventory. `/etc/hosts`, DNS and the export all take them from here.
//!
//! A name or an address that several hosts have belongs to a member, or else to a node that this member serves, and
//! among those to the one that had it first.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};

use collective_api::{BootNode, NameServer, Profiles};
use collective_nodes::interfaces::names::qualified;
use collective_nodes::interfaces::{BMC, name_with_suffix};
use collective_types::name::{MemberName, NodeName, natural_cmp};
use serde::Serialize;

use crate::table::Table;

/// The name of every machine for itself, which no node can take.
pub(crate) const LOCALHOST: &str = "localhost";

/// One line of `/etc/hosts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Host {
    pub(crate) address: IpAddr,
    /// The names, without the DNS domain. There is at least one.
    names: Vec<String>,
    /// The first name within the DNS domain.
    #[serde(skip)]
    qualified: Option<String>,
    /// None for a member.
    #[serde(skip)]
    pub node: Option<NodeName>,
    #[serde(skip)]
    pub(crate) is_bmc: bool,
}

impl Host {
    /// Returns the name that its address resolves to.
    pub(crate) fn canonical_name(&self) -> &str {
        self.qualified.as_ref().unwrap_or(&self.names[0])
    }

    /// Returns all names, the canonical one first.
    pub(crate) fn all_names(&self) -> impl Iterator<Item = &String> {
        self.qualified.iter().chain(&self.names)
    }
}

/// Is equal for two states of the service only if they have the same hosts and name servers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HostsVersion {
    host_changes: u64,
    servers: BTreeMap<MemberName, Vec<SocketAddr>>,
    name_servers: BTreeMap<MemberName, NameServer>,
}

impl HostsVersion {
    pub(crate) fn of(table: &Table, profiles: &Profiles) -> Self {
        Self {
            host_changes: table.host_changes,
            servers: profiles.servers.clone(),
            name_servers: profiles.name_servers.clone(),
        }
    }
}

/// Returns the parts of a node that its hosts depend on. A boot or a deployment changes none of them.
pub(crate) fn host_inputs(node: &BootNode) -> impl PartialEq {
    (&node.node, node.served, &node.domain, &node.interfaces, &node.bmc)
}

/// Who has a name or an address, in the order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Member,
    ServedNode,
    /// It may be on another network, where the same names and addresses mean other machines.
    OtherNode,
}

/// A host before its duplicates are resolved.
struct Claim<'a> {
    host: Host,
    kind: Kind,
    /// The name of its node or member.
    owner: &'a str,
    named_ms: u64,
    addressed_ms: u64,
}

/// Returns the hosts of these nodes and of the members' boot services. Each name belongs to one of them, and the first
/// host with an address is its owner.
pub fn hosts<'a>(nodes: impl Iterator<Item = &'a BootNode>, profiles: &'a Profiles) -> Vec<Host> {
    let mut claims = claims_of_members(profiles);
    for node in nodes {
        add_claims(node, &mut claims);
    }
    remove_taken_names(&mut claims);

    // Resolvers take the first line with an address, so the other lines with it go to the end. A node that describes a
    // member has the member's name and address, and is no rival.
    claims.sort_by_key(|claim| (claim.kind, claim.addressed_ms, claim.owner));
    let mut owners = HashMap::new();
    let mut lines = Vec::with_capacity(claims.len());
    for Claim { host, owner, .. } in claims {
        let is_taken = *owners.entry(host.address).or_insert(owner) != owner;
        lines.push((is_taken, host));
    }
    lines.sort_by(|(a_is_taken, a), (b_is_taken, b)| {
        let by_name = || natural_cmp(&a.names[0], &b.names[0]).then(a.node.is_none().cmp(&b.node.is_none()));
        a_is_taken.cmp(b_is_taken).then_with(by_name)
    });
    lines.into_iter().map(|(_, host)| host).collect()
}

/// Returns the text of `/etc/hosts`.
pub fn hosts_file(hosts: &[Host]) -> String {
    let mut text = format!("127.0.0.1 {LOCALHOST}\n::1 {LOCALHOST}\n");
    for host in hosts {
        text += &format!("{} {}\n", host.address, Vec::from_iter(host.all_names().map(String::as_str)).join(" "));
    }
    text
}

fn claims_of_members(profiles: &Profiles) -> Vec<Claim<'_>> {
    // The NS records of a zone need names that other resolvers can look up.
    let any_domain = profiles.name_servers.values().find_map(|server| server.domain());
    let mut claims = Vec::new();
    for (member, addresses) in &profiles.servers {
        let Some(address) = addresses.first() else { continue };
        let domain = profiles.name_servers.get(member).and_then(|server| server.domain()).or(any_domain);
        let host = Host {
            address: address.ip(),
            names: vec![member.to_string()],
            qualified: domain.and_then(|domain| qualified(member.as_str(), domain)),
            node: None,
            is_bmc: false,
        };
        claims.push(Claim { host, kind: Kind::Member, owner: member.as_str(), named_ms: 0, addressed_ms: 0 });
    }
    claims
}

fn add_claims<'a>(node: &'a BootNode, claims: &mut Vec<Claim<'a>>) {
    let owner = node.node.as_str();
    let kind = if node.served { Kind::ServedNode } else { Kind::OtherNode };
    let bmc_name = name_with_suffix(owner, BMC);
    for interface in node.interfaces.iter().chain(&node.bmc) {
        let (Some(address), Some(first)) = (interface.address, interface.names.first()) else { continue };
        let host = Host {
            address: address.into(),
            names: interface.names.clone(),
            qualified: qualified(first, &node.domain),
            node: Some(node.node.clone()),
            is_bmc: *first == bmc_name,
        };
        claims.push(Claim { host, kind, owner, named_ms: interface.named_ms, addressed_ms: interface.since_ms });
    }
}

/// Removes each name from the hosts that do not own it, and then the hosts that have no name left.
fn remove_taken_names(claims: &mut Vec<Claim<'_>>) {
    claims.sort_by_key(|claim| (claim.kind, claim.named_ms, claim.owner));
    let mut members = HashMap::new();
    let mut owners = HashMap::new();
    claims.retain_mut(|Claim { host, kind, owner, .. }| {
        if *kind == Kind::Member {
            members.insert(owner.to_ascii_lowercase(), host.address);
        }
        let address = host.address;
        let mut owns = |name: &String| {
            let name = name.to_ascii_lowercase();
            // A search domain turns `mgt1` into `mgt1.example.org`, so a member's name is its own in every domain.
            let short = name.split('.').next().unwrap_or_default();
            match members.get(&name).or_else(|| members.get(short)) {
                Some(member) => *member == address,
                None => short != LOCALHOST && *owners.entry(name).or_insert(*owner) == *owner,
            }
        };
        host.qualified.take_if(|name| !owns(name));
        host.names.retain(owns);
        if host.names.is_empty() {
            host.names.extend(host.qualified.take());
        }
        !host.names.is_empty()
    });
}

#[cfg(test)]
pub(crate) mod tests {
    use collective_api::{BootInterface, NameServer};
    use collective_types::name::MemberName;

    use super::*;
    use crate::fuzz::example_node;

    /// Returns a served node in `hpc.test` that has had these names and the address `10.0.0.LAST` since a time.
    pub(crate) fn node(names: &str, last: u8, since_ms: u64) -> BootNode {
        let names: Vec<_> = names.split(' ').map(str::to_owned).collect();
        let node = NodeName::new(&names[0]).expect("a name");
        let address = Some([10, 0, 0, last].into());
        let interface = BootInterface { address, names, since_ms, named_ms: since_ms, ..BootInterface::default() };
        BootNode { node, interfaces: vec![interface], domain: "hpc.test".to_owned(), ..example_node() }
    }

    /// Returns the member mgt1 at 10.0.0.1, which serves DNS for these zones.
    pub(crate) fn member(zones: &[&str]) -> Profiles {
        let name = MemberName::new("mgt1").expect("a name");
        let zones = zones.iter().map(ToString::to_string).collect();
        Profiles {
            servers: [(name.clone(), vec![([10, 0, 0, 1], 7_463).into()])].into(),
            name_servers: [(name, NameServer { addresses: vec![[10, 0, 0, 1].into()], zones })].into(),
            ..Profiles::default()
        }
    }

    fn lines(nodes: &[BootNode], profiles: &Profiles) -> Vec<String> {
        hosts_file(&hosts(nodes.iter(), profiles)).lines().skip(2).map(str::to_owned).collect()
    }

    #[test]
    fn a_name_belongs_to_the_earliest_of_the_served_nodes() {
        let elsewhere = BootNode { served: false, ..node("n1 login", 11, 1) };
        let nodes = [elsewhere, node("n2 login", 12, 3), node("n3 LOGIN", 13, 2)];
        assert_eq!(
            lines(&nodes, &Profiles::default()),
            ["10.0.0.11 n1.hpc.test n1", "10.0.0.12 n2.hpc.test n2", "10.0.0.13 n3.hpc.test n3 LOGIN"]
        );
    }

    #[test]
    fn the_owner_of_an_address_has_its_first_line() {
        let elsewhere = BootNode { served: false, ..node("n1", 11, 1) };
        let nodes = [elsewhere, node("n2", 11, 3), node("n3", 11, 2), node("a", 1, 0)];
        let found = lines(&nodes, &member(&[]));
        assert_eq!(found[..2], ["10.0.0.1 mgt1", "10.0.0.11 n3.hpc.test n3"]);
        assert_eq!(found.len(), 5, "the other nodes keep their names");
    }

    #[test]
    fn no_node_takes_the_name_of_a_member_or_localhost_in_any_domain() {
        let nodes = [node("MGT1", 11, 0), node("n2 mgt1.other.test localhost localhost.hpc.test", 12, 0)];
        assert_eq!(lines(&nodes, &member(&[])), ["10.0.0.1 mgt1", "10.0.0.12 n2.hpc.test n2"]);
    }

    #[test]
    fn a_node_that_describes_a_member_keeps_its_names() {
        assert_eq!(lines(&[node("mgt1", 1, 5)], &member(&[])), ["10.0.0.1 mgt1.hpc.test mgt1", "10.0.0.1 mgt1"]);
    }

    #[test]
    fn a_member_has_a_name_in_its_first_forward_zone() {
        assert_eq!(lines(&[], &member(&["10.in-addr.arpa", "b.test", "a.test"])), ["10.0.0.1 mgt1.b.test mgt1"]);
    }
}
