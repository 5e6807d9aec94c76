//! The host names and addresses of the whole inventory. `/etc/hosts`, DNS and the export all take them from here.
//!
//! A name or an address that several hosts have belongs to the one with the best [`Rank`], and among equals to the one
//! that had it first.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};

use collective_api::{BootAddress, BootNode, NameServer, Profiles};
use collective_nodes::interfaces::names::{qualified, with_domain};
use collective_nodes::interfaces::{BMC, name_with_suffix};
use collective_types::name::{MemberName, NodeName, SiteName, natural_cmp};
use serde::Serialize;

use crate::Catalog;
use crate::networks::Network;
use crate::table::Table;

/// The name of every machine for itself, which no node can take.
pub(crate) const LOCALHOST: &str = "localhost";

/// One line of `/etc/hosts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Host {
    pub(crate) address: IpAddr,
    /// The names, without the DNS domain. There is at least one.
    names: Vec<String>,
    /// The names with their forms within the DNS domain, the canonical one first.
    #[serde(skip)]
    pub(crate) all_names: Vec<String>,
    /// None for a member.
    #[serde(skip)]
    pub node: Option<NodeName>,
    #[serde(skip)]
    pub(crate) is_bmc: bool,
    /// For an address of a member, the boot network whose clients use it.
    #[serde(skip)]
    pub(crate) network: Option<Network>,
}

impl Host {
    /// Returns the name that its address resolves to.
    pub(crate) fn canonical_name(&self) -> &str {
        &self.all_names[0]
    }

    fn is_for_client(&self, client: IpAddr) -> bool {
        matches!((self.network, client), (Some(network), IpAddr::V4(client)) if network.contains(client))
    }
}

/// Is equal for two states of the service only if they have the same hosts and name servers.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HostsVersion {
    host_changes: u64,
    member: MemberName,
    servers: BTreeMap<MemberName, Vec<SocketAddr>>,
    name_servers: BTreeMap<MemberName, NameServer>,
    boot_addresses: BTreeMap<MemberName, Vec<BootAddress>>,
    awaited_servers: Vec<MemberName>,
    sites: BTreeMap<MemberName, SiteName>,
}

impl HostsVersion {
    pub(crate) fn of(table: &Table, Catalog { member, profiles }: &Catalog) -> Self {
        Self {
            host_changes: table.host_changes,
            member: member.clone(),
            servers: profiles.servers.clone(),
            name_servers: profiles.name_servers.clone(),
            boot_addresses: profiles.boot_addresses.clone(),
            awaited_servers: profiles.awaited_servers.clone(),
            sites: profiles.sites.clone(),
        }
    }
}

/// Returns the parts of a node that its hosts depend on. A boot or a deployment changes none of them.
pub(crate) fn host_inputs(node: &BootNode) -> impl PartialEq {
    (&node.node, node.served, node.remote, node.named_ms, &node.domain, &node.interfaces, &node.bmc)
}

/// The precedence of a host; the lowest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// At another site, the same names and addresses may mean other machines.
    is_remote: bool,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Member,
    ServedNode,
    /// It may be in an isolated network of this site.
    OtherNode,
}

/// A host before its duplicates are resolved.
struct Claim<'a> {
    host: Host,
    rank: Rank,
    /// The name of its node or member, and that name within its domain.
    owner: &'a str,
    qualified_owner: Option<String>,
    /// Since when it has had those two, its other names, and its address.
    owner_ms: u64,
    named_ms: u64,
    addressed_ms: u64,
}

/// Returns the hosts of these nodes and of the members' boot services, as the member `me` sees them. Each name belongs
/// to one node or member, and the first host with an address is its owner.
pub fn hosts<'a>(nodes: impl Iterator<Item = &'a BootNode>, profiles: &'a Profiles, me: &MemberName) -> Vec<Host> {
    let mut claims = claims_of_members(profiles, me);
    for node in nodes {
        add_claims(node, &mut claims);
    }
    remove_taken_names(&mut claims);

    // Resolvers take the first line with an address, so the other lines with it go to the end. A node that describes a
    // member has the member's name and address, and is no rival.
    claims.sort_by_key(|claim| (claim.rank, claim.addressed_ms, claim.owner));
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

/// Returns the text of `/etc/hosts` for a machine with the addresses `own`.
pub fn hosts_file(hosts: &[Host], own: &[IpAddr]) -> String {
    let mut lines = Vec::from_iter(hosts);
    // Resolvers take the first line with a name, so a member's address in the machine's network precedes its others.
    for of_member in lines.chunk_by_mut(|a, b| a.node.is_none() && b.node.is_none() && a.names == b.names) {
        of_member.sort_by_key(|host| !own.iter().any(|address| host.is_for_client(*address)));
    }

    let mut text = format!("127.0.0.1 {LOCALHOST}\n::1 {LOCALHOST}\n");
    for host in lines {
        text += &format!("{} {}\n", host.address, host.all_names.join(" "));
    }
    text
}

/// Returns whether a member belongs to another site than the member `me`.
pub(crate) fn is_remote(member: &MemberName, me: &MemberName, profiles: &Profiles) -> bool {
    profiles.sites.get(member) != profiles.sites.get(me)
}

fn claims_of_members<'a>(profiles: &'a Profiles, me: &MemberName) -> Vec<Claim<'a>> {
    // The NS records of a zone need names that other resolvers can look up.
    let any_domain = profiles.name_servers.values().find_map(|server| server.domain());
    let mut claims = Vec::new();
    for member in profiles.servers.keys() {
        let domain = profiles.name_servers.get(member).and_then(|server| server.domain()).or(any_domain);
        let names = vec![member.to_string()];
        let all_names = with_domain(&names, domain.unwrap_or_default());
        for (address, network) in addresses_of(member, profiles) {
            let (names, all_names) = (names.clone(), all_names.clone());
            claims.push(Claim {
                host: Host { address, names, all_names, node: None, is_bmc: false, network },
                rank: Rank { is_remote: is_remote(member, me, profiles), kind: Kind::Member },
                owner: member.as_str(),
                qualified_owner: None,
                owner_ms: 0,
                named_ms: 0,
                addressed_ms: 0,
            });
        }
    }
    claims
}

/// Returns the addresses of a member, each with its boot network.
fn addresses_of(member: &MemberName, profiles: &Profiles) -> Vec<(IpAddr, Option<Network>)> {
    match profiles.boot_addresses.get(member) {
        Some(addresses) => {
            addresses.iter().map(|it| (it.address.into(), Network::around(it.address, it.netmask))).collect()
        }
        // It serves its networks through relays.
        None => profiles.servers[member].iter().take(1).map(|server| (server.ip(), None)).collect(),
    }
}

fn add_claims<'a>(node: &'a BootNode, claims: &mut Vec<Claim<'a>>) {
    let owner = node.node.as_str();
    let rank = Rank { is_remote: node.remote, kind: if node.served { Kind::ServedNode } else { Kind::OtherNode } };
    let bmc_name = name_with_suffix(owner, BMC);
    for interface in node.interfaces.iter().chain(&node.bmc) {
        let Some(address) = interface.address else { continue };
        let host = Host {
            address: address.into(),
            names: interface.names.clone(),
            all_names: with_domain(&interface.names, &node.domain),
            node: Some(node.node.clone()),
            is_bmc: interface.names.contains(&bmc_name) && !interface.names.iter().any(|name| name == owner),
            network: None,
        };
        claims.push(Claim {
            host,
            rank,
            owner,
            qualified_owner: qualified(owner, &node.domain),
            owner_ms: node.named_ms,
            named_ms: interface.named_ms,
            addressed_ms: interface.since_ms,
        });
    }
}

/// Removes each name from the hosts that do not own it, and then the hosts that have no name left.
fn remove_taken_names(claims: &mut Vec<Claim<'_>>) {
    let mut owners = NameOwners::default();
    let mut taken = vec![Vec::new(); claims.len()];
    for (index, name) in names_by_precedence(claims) {
        if !owners.grant(name, &claims[index]) {
            taken[index].push(name.clone());
        }
    }

    for (Claim { host, .. }, taken) in claims.iter_mut().zip(taken) {
        host.all_names.retain(|name| !taken.contains(name));
        host.names.retain(|name| !taken.contains(name));
        if host.names.is_empty() {
            host.names.clone_from(&host.all_names);
        }
    }
    claims.retain(|claim| !claim.host.names.is_empty());
}

/// Returns all names, each with the index of its claim.
fn names_by_precedence<'a>(claims: &'a [Claim<'_>]) -> Vec<(usize, &'a String)> {
    let mut names = Vec::new();
    for (index, claim) in claims.iter().enumerate() {
        for name in &claim.host.all_names {
            // The times are in whole seconds. Within one, the name of a node precedes an alias or a derived name.
            let is_own = name == claim.owner || claim.qualified_owner.as_ref() == Some(name);
            let since_ms = if is_own { claim.owner_ms } else { claim.named_ms };
            names.push(((claim.rank, since_ms, !is_own, claim.owner), index, name));
        }
    }
    names.sort_by_key(|(precedence, ..)| *precedence);
    names.into_iter().map(|(_, index, name)| (index, name)).collect()
}

/// The names that have an owner already, in lower case.
#[derive(Default)]
struct NameOwners<'a> {
    /// The addresses of each member that has got its name.
    members: HashMap<String, Vec<IpAddr>>,
    /// Each name with its node or member, and whether that is a member.
    names: HashMap<String, (&'a str, bool)>,
}

impl<'a> NameOwners<'a> {
    /// Gives a name to a claim, unless it belongs to another host. Returns whether the claim has it.
    fn grant(&mut self, name: &str, claim: &Claim<'a>) -> bool {
        let name = name.to_ascii_lowercase();
        let short = name.split('.').next().unwrap_or_default();
        let is_member = claim.rank.kind == Kind::Member;
        if short == LOCALHOST {
            return false;
        }
        // A search domain turns `mgt1` into `mgt1.example.org`, so a member's name is its own in every domain.
        if !is_member && let Some(addresses) = self.members.get(&name).or_else(|| self.members.get(short)) {
            return addresses.contains(&claim.host.address);
        }

        let is_granted = *self.names.entry(name).or_insert((claim.owner, is_member)) == (claim.owner, is_member);
        if is_granted && is_member {
            self.members.entry(claim.owner.to_ascii_lowercase()).or_default().push(claim.host.address);
        }
        is_granted
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use collective_api::BootInterface;

    use super::*;
    use crate::fuzz::example_node;

    /// Returns a served node in `hpc.test` that has had these names and the address `10.0.0.LAST` since a time.
    pub(crate) fn node(names: &str, last: u8, since_ms: u64) -> BootNode {
        let names: Vec<_> = names.split(' ').map(str::to_owned).collect();
        let node = NodeName::new(&names[0]).expect("a name");
        let address = Some([10, 0, 0, last].into());
        let interface = BootInterface { address, names, since_ms, named_ms: since_ms, ..BootInterface::default() };
        BootNode {
            node,
            interfaces: vec![interface],
            domain: "hpc.test".to_owned(),
            named_ms: since_ms,
            ..example_node()
        }
    }

    pub(crate) fn mgt1() -> MemberName {
        MemberName::new("mgt1").expect("a name")
    }

    /// Adds a member with an address in each of these networks, such as `10.5.0.2/24`, that serves DNS for `hpc.test`.
    pub(crate) fn add_member(profiles: &mut Profiles, name: &str, addresses: &[&str], site: Option<&str>) {
        let name = MemberName::new(name).expect("a name");
        let networks = addresses.iter().map(|text| text.parse::<ipnet::Ipv4Net>().expect("an address"));
        let found: Vec<_> = networks.map(|it| BootAddress { address: it.addr(), netmask: it.netmask() }).collect();
        let server = NameServer { addresses: vec![found[0].address], zones: vec!["hpc.test".to_owned()] };
        profiles.servers.insert(name.clone(), vec![(found[0].address, 7_463).into()]);
        profiles.name_servers.insert(name.clone(), server);
        profiles.sites.extend(site.map(|site| (name.clone(), site.parse().expect("a name"))));
        profiles.boot_addresses.insert(name, found);
    }

    /// Returns the member mgt1 at 10.0.0.1, which serves DNS for these zones.
    pub(crate) fn member(zones: &[&str]) -> Profiles {
        let name = mgt1();
        let zones = zones.iter().map(ToString::to_string).collect();
        Profiles {
            servers: [(name.clone(), vec![([10, 0, 0, 1], 7_463).into()])].into(),
            name_servers: [(name, NameServer { addresses: vec![[10, 0, 0, 1].into()], zones })].into(),
            ..Profiles::default()
        }
    }

    fn lines(nodes: &[BootNode], profiles: &Profiles) -> Vec<String> {
        hosts_file(&hosts(nodes.iter(), profiles, &mgt1()), &[]).lines().skip(2).map(str::to_owned).collect()
    }

    #[test]
    fn a_name_belongs_to_the_earliest_of_the_served_nodes() {
        let elsewhere = BootNode { served: false, ..node("n1 login", 11, 1) };
        let nodes = [elsewhere, node("n2 login", 12, 3), node("n3 LOGIN", 13, 2)];
        assert_eq!(
            lines(&nodes, &Profiles::default()),
            ["10.0.0.11 n1.hpc.test n1", "10.0.0.12 n2.hpc.test n2", "10.0.0.13 n3.hpc.test n3 LOGIN.hpc.test LOGIN"]
        );
    }

    #[test]
    fn a_node_keeps_its_own_name_when_its_aliases_change() {
        let older = BootNode { named_ms: 1, ..node("n2-stor alias", 11, 9) };
        for rival_ms in [1, 5] {
            let found = lines(&[node("n2 n2-stor", 12, rival_ms), older.clone()], &Profiles::default());
            assert_eq!(found, ["10.0.0.12 n2.hpc.test n2", "10.0.0.11 n2-stor.hpc.test n2-stor alias.hpc.test alias"]);
        }
    }

    #[test]
    fn the_hosts_of_the_own_site_come_first_whatever_their_kind() {
        let mut profiles = member(&[]);
        add_member(&mut profiles, "north1", &["10.0.0.11/24"], Some("north"));
        add_member(&mut profiles, "north2", &["10.0.0.12/24"], Some("north"));
        let unserved = |node| BootNode { served: false, ..node };
        let remote = BootNode { remote: true, ..unserved(node("br1", 13, 0)) };
        assert_eq!(
            lines(&[unserved(node("login", 11, 5)), node("north2", 13, 5), remote], &profiles),
            [
                "10.0.0.11 login.hpc.test login",
                "10.0.0.1 mgt1.hpc.test mgt1",
                "10.0.0.13 north2.hpc.test north2",
                "10.0.0.13 br1.hpc.test br1",
                "10.0.0.11 north1.hpc.test north1",
            ]
        );
    }

    #[test]
    fn the_address_of_a_member_in_the_network_of_a_machine_comes_first() {
        let mut profiles = Profiles::default();
        add_member(&mut profiles, "mgt1", &["10.5.0.1/24", "10.0.0.1/24"], None);
        let found = hosts([].iter(), &profiles, &mgt1());
        for (own, first, second) in [([10, 5, 0, 9], "10.5.0.1", "10.0.0.1"), ([10, 0, 0, 9], "10.0.0.1", "10.5.0.1")] {
            let text = hosts_file(&found, &[own.into()]);
            assert!(text.ends_with(&format!("{first} mgt1.hpc.test mgt1\n{second} mgt1.hpc.test mgt1\n")), "{text}");
        }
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
