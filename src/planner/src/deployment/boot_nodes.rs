//! Answers the query with which the boot service follows the nodes.
//!
//! The nodes are spread over buckets. The boot service sends the digests of its buckets, and gets those that differ. A
//! digest covers the stored inputs of its nodes, so no node is evaluated unless it is sent.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::Ipv4Addr;

use collective_api::operation::Artifact;
use collective_api::{BootBucket, BootNode, BootNodes, DEPLOYMENT_ID_CHARS, Refusal, SECURE_BOOT, call};
use collective_db::internal_keys::{BOOT_STARTED, DEPLOYMENT, DEPLOYMENT_PROGRESS, LAST_BOOT, NAME, TRUSTED_HOST_KEY};
use collective_db::{NodeCache, Values};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{GROUPS, PRESENT};
use collective_nodes::interfaces::names::DOMAIN;
use collective_nodes::schema;
use collective_protocols::election::Expressions;
use collective_types::name::{MemberName, NodeName, SiteName};

use crate::caches::lock;
use crate::deployment::interfaces::{bmc_beside, boot_interfaces, is_of_interfaces, last_named};
use crate::deployment::name_servers::{DNS_SERVERS, NameServers};
use crate::deployment::networks::MemberNetworks;
use crate::deployment::{HOST_KEY, candidates_of, short_hash};
use crate::discovery::leases::temporary_leases;
use crate::lookups::snapshot::ReadSnapshot;
use crate::placement::inputs::affects_placement;
use crate::requests::Query;
use crate::sites::lost::reserved_members;

/// The nodes are spread over this many buckets, so that a change of one node resends only a few others.
const BUCKETS: usize = 256;
/// One response has further buckets until it has this many nodes.
const NODES_PER_RESPONSE: usize = 1_000;
const NTP_SERVERS: &str = "ntp.servers";

/// The nodes of each bucket, and a digest of their inputs.
#[derive(Debug)]
pub(crate) struct BootBuckets {
    inputs: NodeCache<()>,
    buckets: Vec<Bucket>,
}

#[derive(Clone, Debug, Default)]
struct Bucket {
    /// The fingerprint of each node.
    nodes: BTreeMap<NodeName, u64>,
    /// The XOR of the fingerprints.
    digest: u64,
}

impl Default for BootBuckets {
    fn default() -> Self {
        Self { inputs: NodeCache::default(), buckets: vec![Bucket::default(); BUCKETS] }
    }
}

impl BootBuckets {
    fn update(&mut self, values: &Values) {
        for recomputed in self.inputs.update(values, is_input, |_| None) {
            let node = recomputed.node;
            let bucket = &mut self.buckets[hash(node.as_str()) as usize % BUCKETS];
            bucket.digest ^= bucket.nodes.remove(&node).unwrap_or_default();
            if let Some(fingerprint) = self.inputs.fingerprint(&node) {
                bucket.digest ^= fingerprint;
                bucket.nodes.insert(node, fingerprint);
            }
        }
    }
}

/// Returns whether a [`BootNode`] depends on an attribute.
fn is_input(attribute: &str) -> bool {
    is_evaluated(attribute)
        || affects_placement(attribute)
        || attribute.starts_with("deployment.")
        || [PRESENT, NAME, GROUPS, DEPLOYMENT, DEPLOYMENT_PROGRESS, LAST_BOOT, BOOT_STARTED].contains(&attribute)
        || [HOST_KEY, TRUSTED_HOST_KEY].contains(&attribute)
}

/// Returns whether a [`BootNode`] has the value of an attribute.
fn is_evaluated(attribute: &str) -> bool {
    is_of_interfaces(attribute) || [DOMAIN, DNS_SERVERS, NTP_SERVERS, SECURE_BOOT].contains(&attribute)
}

impl Query for call::BootNodes {
    /// Returns the buckets whose digests differ from the known ones.
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let Self { member, known } = self;

        let mut reader = BootNodeReader::new(snapshot, member);
        let common = reader.fingerprint();
        let mut found = BootNodes { leases: temporary_leases(&snapshot.values).collect(), ..BootNodes::default() };

        let mut cache = lock(&snapshot.caches.boot);
        cache.update(&snapshot.values);
        let mut listed = 0;
        for (index, bucket) in cache.buckets.iter().enumerate() {
            let digest = hash((common, bucket.digest));
            if known.get(index) == Some(&digest) {
                continue;
            }
            if listed >= NODES_PER_RESPONSE {
                found.more = true;
                break;
            }
            listed += bucket.nodes.len();
            let nodes = bucket.nodes.keys().filter_map(|node| snapshot.values.node_name(snapshot.values.node_id(node)));
            found.buckets.push(BootBucket { index, digest, nodes: nodes.map(|node| reader.read(node)).collect() });
        }

        // The boot service uses only the leases in the last response.
        let members = MemberNetworks::all(&snapshot.values, &snapshot.election.roster, &BTreeMap::new());
        if !found.more
            && let Some(own) = members.iter().find(|networks| networks.name == *member)
        {
            found.leases.extend(lock(&snapshot.caches.pool_addresses).reservations(&snapshot.values, &own.pools));
        }
        Ok(found)
    }
}

/// Evaluates nodes for the boot service of one member.
struct BootNodeReader<'a> {
    snapshot: &'a ReadSnapshot,
    member: &'a MemberName,
    /// The site of that member.
    site: Option<&'a SiteName>,
    /// The names of the diskless profiles.
    diskless: BTreeSet<String>,
    name_servers: NameServers,
    resolver: Resolver<'a, Values>,
    expressions: Expressions,
}

impl<'a> BootNodeReader<'a> {
    fn new(snapshot: &'a ReadSnapshot, member: &'a MemberName) -> Self {
        let profiles = snapshot.boot_data().profiles().into_iter();
        let roster = &snapshot.election.roster;
        Self {
            snapshot,
            member,
            site: roster.by_name(member).and_then(|it| roster.sites().of_member(it.id)).map(|site| &site.name),
            diskless: profiles.filter(|it| it.artifact() == Artifact::Diskless).map(|it| it.name).collect(),
            name_servers: NameServers::of(&snapshot.values, &snapshot.election.roster),
            resolver: Resolver::new(&snapshot.values),
            expressions: Expressions::default(),
        }
    }

    /// Returns a number that changes with the inputs that all nodes share.
    fn fingerprint(&self) -> u64 {
        let roster = &self.snapshot.election.roster;
        let reserved = reserved_members(&self.snapshot.values, roster);
        hash((self.member, roster.hash().to_string(), reserved, &self.diskless, self.name_servers.fingerprint()))
    }

    fn read(&mut self, node: &'a NodeName) -> BootNode {
        let (values, data) = (&self.snapshot.values, self.snapshot.boot_data());
        let attributes = self.resolver.values(node, is_evaluated);
        let value = |name: &str| attributes.get(name).map_or("", |shown| shown.text());
        let addresses =
            |name| -> Vec<Ipv4Addr> { value(name).split([',', ';', ' ']).filter_map(|it| it.parse().ok()).collect() };

        let candidates = candidates_of(&self.snapshot.election, values, node, &mut self.expressions);
        let mut interfaces = boot_interfaces(values, node, &attributes);
        if value(DNS_SERVERS).is_empty() {
            for interface in &mut interfaces {
                interface.dns = self.name_servers.for_interface(interface, &candidates);
            }
        }

        BootNode {
            node: node.clone(),
            served: candidates.contains(self.member),
            remote: self.snapshot.election.roster.sites().of_name(node).map(|site| &site.name) != self.site,
            named_ms: last_named(values, node),
            bmc: bmc_beside(&interfaces, values, node, &attributes),
            interfaces,
            domain: value(DOMAIN).to_owned(),
            dns: addresses(DNS_SERVERS),
            ntp: addresses(NTP_SERVERS),
            profile: data.boots(node, |name| self.diskless.contains(name)),
            deployment: data.record(node).map(|record| record.id),
            boot_id: short_hash(values.node_id(node).as_str().as_bytes())[..DEPLOYMENT_ID_CHARS].to_owned(),
            deadline_ms: data.stored_deployment(node).and_then(|found| found.deadline_ms),
            secure_boot: schema::boolean(value(SECURE_BOOT)) == Some(true),
            running_boot_id: data.running_boot_id(node),
        }
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
