//! Answers queries about OS profiles and deployments, and those with which the boot service follows the nodes.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::Ipv4Addr;

use collective_api::{
    BootBucket, BootNode, BootNodes, BootSettings, BootVersion, Deployments, OsProfile, ProfileKind, Profiles, Refusal,
    SSH_AUTHORITY, Standing, TokenText,
};
use collective_db::Entity;
use collective_db::internal_keys::{BOOT_SERVER_PREFIX, DEPLOYMENT};
use collective_nodes::attributes::{EVERYTHING, Source, all_of, groups_of};
use collective_nodes::schema;
use collective_types::name::{MemberName, NodeName};
use data_encoding::{BASE64, HEXLOWER};
use zeroize::Zeroizing;

use super::snapshot::ReadSnapshot;
use crate::election::Expressions;
use crate::queries::boot::{BootData, candidates_of, interfaces_of, value_of};
use crate::queries::plans::deployments::invalid_ticket;
use crate::view::CoreView;

/// The nodes are spread over this many buckets, so that a change of one node resends only a few others.
const BUCKETS: usize = 256;
/// One response has further buckets until it has this many nodes.
const NODES_A_RESPONSE: usize = 1_000;

impl CoreView<'_> {
    pub(super) fn boot_version(&self) -> BootVersion {
        BootVersion {
            schema: Default::default(),
            member: self.cx.name_of(self.cx.me),
            stale: !self.leases.has_any_seat(),
            version: format!("{}-{}", HEXLOWER.encode(&self.data.documents.root()), self.cx.roster.version),
        }
    }

    /// Returns what a node boots. Only the ticket of a running installation opens an installer's templates.
    pub(crate) fn boot_settings(&self, node: &NodeName, ticket: Option<&TokenText>) -> Result<BootSettings, Refusal> {
        let data = self.boot_data();
        let candidates = self.candidates_with_me(node)?;
        if let Some(ticket) = ticket
            && !data.armed(node).is_some_and(|record| data.progress(node, &record).has_ticket(&ticket.0))
        {
            return Err(invalid_ticket(node));
        }
        let stale = self.leases.standing_for(self.cx, data.values.node_id(node)) != Standing::Seated;
        let mut settings = BootSettings { stale, candidates, ..BootSettings::default() };
        let Some(mut profile) = data.boots(node, |name| data.is_diskless(name)).and_then(|name| data.profile(&name))
        else {
            return Ok(settings);
        };
        if profile.kind == ProfileKind::Install && ticket.is_none() {
            profile.templates.clear();
            return Ok(BootSettings { profile: Some(profile), ..settings });
        }
        let keyring = self.data.keyring(self.cx.me);
        for (name, shown) in all_of(data.values, node) {
            let Ok(value) = shown.value else { continue };
            if name == SSH_AUTHORITY {
                settings.ssh_authority = keyring.read(name, &value).and_then(|key| public_key(&Zeroizing::new(key)));
            } else if !schema::is_sealed(name) {
                settings.attributes.insert(name.to_owned(), value.into_owned());
            } else if ticket.is_some() && name.starts_with("crypted.") {
                settings.attributes.extend(keyring.read(name, &value).map(|hash| (name.to_owned(), hash)));
            }
        }
        let groups = groups_of(data.values, node).into_iter().map(|group| group.to_string());
        settings.groups = groups.filter(|group| group != EVERYTHING).collect();
        Ok(BootSettings { profile: Some(profile), ..settings })
    }
}

impl ReadSnapshot {
    pub(super) fn boot_data(&self) -> BootData<'_> {
        BootData { values: &self.values, generation: self.election.roster.version.generation }
    }

    pub(super) fn profiles(&self) -> Profiles {
        let mut found = Profiles { stale: self.standing != Standing::Seated, ..Profiles::default() };
        for profile in self.boot_data().profiles() {
            found.profiles.push(OsProfile { templates: Default::default(), ..profile });
        }
        for member in self.election.roster.members() {
            if let Some(text) = self.values.get(&Entity::Settings, &format!("{BOOT_SERVER_PREFIX}{}", member.id)) {
                found.servers.insert(member.name.clone(), text.split(' ').filter_map(|it| it.parse().ok()).collect());
            }
        }
        found
    }

    pub(super) fn deployments(&self, nodes: Option<&str>) -> Result<Deployments, Refusal> {
        let selected = self.nodes_or_all(nodes)?;
        let stale = self.is_stale_for(if nodes.is_some() { &selected } else { &[] });
        let nodes = selected.iter().filter_map(|node| self.boot_data().deployment(node)).collect();
        Ok(Deployments { schema: Default::default(), stale, nodes })
    }

    /// Returns the buckets whose digests differ from the known ones. The digests cover the stored values, which is
    /// much cheaper than evaluating every node.
    pub(super) fn boot_nodes(&self, member: &MemberName, known: &[u64]) -> BootNodes {
        let profiles = self.boot_data().profiles().into_iter();
        let diskless: BTreeSet<_> = profiles.filter(|it| it.kind == ProfileKind::Diskless).map(|it| it.name).collect();
        let mut common = DefaultHasher::new();
        (member.as_str(), self.election.roster.version.to_string(), &diskless).hash(&mut common);
        for group in self.values.groups() {
            hash_values(group.as_str(), self.values.group_attributes(group), &mut common);
        }
        let mut buckets = vec![(common, Vec::new()); BUCKETS];
        for (node, row) in self.values.rows() {
            let mut name = DefaultHasher::new();
            node.as_str().hash(&mut name);
            let (hasher, nodes) = &mut buckets[name.finish() as usize % BUCKETS];
            hash_values(node.as_str(), row.iter(), hasher);
            nodes.push(node);
        }
        let mut found = BootNodes::default();
        let mut expressions = Expressions::default();
        let mut listed = 0;
        for (index, (hasher, nodes)) in buckets.into_iter().enumerate() {
            let digest = hasher.finish();
            if known.get(index) == Some(&digest) {
                continue;
            }
            if listed >= NODES_A_RESPONSE {
                found.more = true;
                break;
            }
            listed += nodes.len();
            let nodes = nodes.into_iter().map(|node| self.boot_node(node, member, &diskless, &mut expressions));
            found.buckets.push(BootBucket { index, digest, nodes: nodes.collect() });
        }
        found
    }

    fn boot_node(
        &self,
        node: &NodeName,
        member: &MemberName,
        diskless: &BTreeSet<String>,
        expressions: &mut Expressions,
    ) -> BootNode {
        let addresses = |attribute| -> Vec<Ipv4Addr> {
            value_of(&self.values, node, attribute).split([',', ';', ' ']).filter_map(|it| it.parse().ok()).collect()
        };
        BootNode {
            node: node.clone(),
            served: candidates_of(&self.election, &self.values, node, expressions).contains(member),
            interfaces: interfaces_of(&self.values, node),
            domain: value_of(&self.values, node, "dns.domain"),
            dns: addresses("dns.servers"),
            ntp: addresses("ntp.servers"),
            profile: self.boot_data().boots(node, |name| diskless.contains(name)),
            deployment: self.boot_data().record(node).map(|record| record.id),
        }
    }
}

/// Hashes the values of a node or group, except the internal ones that change with every failover or poll.
fn hash_values<'a>(owner: &str, values: impl Iterator<Item = (&'a str, &'a str)>, hasher: &mut DefaultHasher) {
    owner.hash(hasher);
    for (name, value) in values.filter(|(name, _)| !schema::is_internal(name) || *name == DEPLOYMENT) {
        (name, value).hash(hasher);
    }
}

/// Extracts the public key from a private key in OpenSSH's format (PROTOCOL.key), as a line for `authorized_keys`.
fn public_key(private: &str) -> Option<String> {
    let armored = Zeroizing::new(private.lines().filter(|line| !line.starts_with('-')).collect::<String>());
    let bytes = Zeroizing::new(BASE64.decode(armored.as_bytes()).ok()?);
    let mut rest = bytes.strip_prefix(b"openssh-key-v1\0")?;
    // The cipher, the key derivation function and its options come first, then the number of keys.
    for _ in 0..3 {
        rest = split_string(rest)?.1;
    }
    let (key, _) = split_string(rest.get(4..)?)?;
    let kind = std::str::from_utf8(split_string(key)?.0).ok()?;
    let is_word = kind.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_word.then(|| format!("{kind} {}", BASE64.encode(key)))
}

/// Splits off a string of the SSH wire format (RFC 4251, section 5).
fn split_string(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}
