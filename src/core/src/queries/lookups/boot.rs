//! Answers queries about OS profiles and deployments, and those with which the boot service follows the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::Ipv4Addr;

use collective_api::operation::Artifact;
use collective_api::revision::{BOOT_REVISION, Revision};
use collective_api::{
    BootBucket, BootNode, BootNodes, BootSettings, BootVersion, DEPLOYMENT_ID_CHARS, Deployments, ErrorCode,
    NODE_SECRETS, NodeSettings, OsProfile, ProfileKind, ProfileSettings, ProfileVersion, Profiles, Refusal,
    SECURE_BOOT, SSH_AUTHORITY, Standing, TokenText, VersionRole, is_same_system,
};
use collective_db::internal_keys::{
    BOOT_SERVER_PREFIX, BOOT_STARTED, DEPLOYMENT, DEPLOYMENT_PROGRESS, LAST_BOOT, TRUSTED_HOST_KEY,
};
use collective_db::{Entity, Values};
use collective_nodes::attributes::{EVERYTHING, Source, all_of, groups_of};
use collective_nodes::schema;
use collective_nodes::secrets::Keyring;
use collective_nodes::ssh::public_key;
use collective_types::name::{GroupName, MemberName, NodeName};
use data_encoding::HEXLOWER;
use zeroize::Zeroizing;

use super::nodes_of;
use super::snapshot::ReadSnapshot;
use crate::election::Expressions;
use crate::queries::boot::networks::MemberNetworks;
use crate::queries::boot::{BootData, candidates_of, interfaces_of, short_hash, value_of};
use crate::queries::plans::deployments::invalid_ticket;
use crate::queries::plans::leases::{inventory_reservations, temporary_leases};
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
        let served = match ticket {
            Some(ticket) => served_for_ticket(data, node, &ticket.0)?,
            None => data.boots(node, |name| data.is_diskless(name)).and_then(|name| served_as(data, node, &name)),
        };
        let stale = self.leases.standing_for(self.cx, data.values.node_id(node)) != Standing::Seated;
        let nothing = BootSettings { stale, candidates, ..BootSettings::default() };
        let Some((mut profile, revision)) = served else { return Ok(nothing) };
        let is_installer = profile.kind == ProfileKind::Install;
        if is_installer && ticket.is_none() {
            profile.templates.clear();
            return Ok(BootSettings { profile: Some(profile), ..nothing });
        }
        // An image gets its password hashes over SSH, and the ticket of a diskless boot proves nothing.
        let with_hashes = is_installer && !profile.is_image();
        let mut values = template_values(data.values, node, &self.data.keyring(self.cx.me), with_hashes);
        if !revision.overlays.is_empty() {
            values.attributes.insert(BOOT_REVISION.to_owned(), revision.to_string());
        }
        Ok(BootSettings { stale, candidates: nothing.candidates, profile: Some(profile), ..values })
    }
}

/// A version of a profile, and the revision that it is part of.
type Served = (OsProfile, Revision);

/// Returns what a node gets when it boots a profile now.
fn served_as(data: BootData<'_>, node: &NodeName, name: &str) -> Option<Served> {
    let revision = data.revisions().assigned_for(node, name)?;
    // No profile can be replaced while an installation of it is armed.
    let installer = data.profile(name).filter(|profile| profile.kind == ProfileKind::Install);
    Some((installer.or_else(|| data.profile_version(name, &revision.version))?, revision))
}

/// Returns what a ticket was issued for, or what the node would get now if that is deleted.
fn served_for_ticket(data: BootData<'_>, node: &NodeName, ticket: &str) -> Result<Option<Served>, Refusal> {
    if let Some(boot) = data.boot_of_ticket(node, ticket) {
        let booted =
            data.profile_version(&boot.profile, &boot.version).map(|profile| (profile, boot.booted_revision()));
        return Ok(booted.or_else(|| served_as(data, node, &boot.profile)));
    }
    let record = data.installation_of_ticket(node, ticket).ok_or_else(|| invalid_ticket(node))?;
    Ok(served_as(data, node, &record.profile))
}

/// Returns the attributes, groups and SSH authority of a node, as templates see them.
fn template_values(values: &Values, node: &NodeName, keyring: &Keyring, with_hashes: bool) -> BootSettings {
    let mut settings = BootSettings::default();
    for (name, shown) in all_of(values, node) {
        let Ok(value) = shown.value else { continue };
        if name == SSH_AUTHORITY {
            settings.ssh_authority = authority_of(keyring, &value);
        } else if !schema::is_sealed(name) {
            settings.attributes.insert(name.to_owned(), value.into_owned());
        } else if with_hashes && name.starts_with("crypted.") {
            settings.attributes.extend(keyring.read(name, &value).map(|hash| (name.to_owned(), hash)));
        }
    }
    let groups = groups_of(values, node).into_iter().map(|group| group.to_string());
    settings.groups = groups.filter(|group| group != EVERYTHING).collect();
    settings
}

/// Returns the public key of a stored authority.
fn authority_of(keyring: &Keyring, stored: &str) -> Option<String> {
    public_key(&Zeroizing::new(keyring.read(SSH_AUTHORITY, stored)?))
}

impl ReadSnapshot {
    pub(super) fn boot_data(&self) -> BootData<'_> {
        BootData { values: &self.values, generation: self.election.roster.version.generation, now: self.time }
    }

    pub(super) fn profile_settings(
        &self,
        profile: Option<&str>,
        version: Option<&str>,
        nodes: Option<&str>,
    ) -> Result<ProfileSettings, Refusal> {
        let data = self.boot_data();
        let mut found = ProfileSettings {
            profile: profile.map(|name| data.profile_named(name)).transpose()?,
            ..Default::default()
        };
        if let Some((name, version)) = profile.zip(version) {
            let message = format!("version {version} of profile {name} not found");
            let missing = Refusal::new(ErrorCode::NotFound, message, format!("collective os show {name}"));
            found.profile = Some(data.profile_version(name, version).ok_or(missing)?);
        }
        let keyring = self.keyring.as_ref().expect("the snapshot for this request has the keys");
        let everything = Entity::Group(GroupName::new(EVERYTHING).expect("a valid name"));
        found.ssh_authority =
            self.values.get(&everything, SSH_AUTHORITY).and_then(|stored| authority_of(keyring, stored));
        let mut expressions = Expressions::default();
        for node in nodes.map(|range| nodes_of(&self.values, range)).transpose()?.unwrap_or_default() {
            let candidates = candidates_of(&self.election, &self.values, &node, &mut expressions);
            let log = data.last_boot(&node).map(|boot| boot.log).or_else(|| Some(data.record(&node)?.log));
            let mut secrets = all_of(&self.values, &node);
            secrets.retain(|name, shown| {
                NODE_SECRETS.iter().any(|family| name.starts_with(family)) && !shown.text().is_empty()
            });
            let secrets = secrets.into_keys().map(str::to_owned).collect();
            found.nodes.push(NodeSettings {
                secrets,
                settings: BootSettings { candidates, ..template_values(&self.values, &node, keyring, false) },
                trusted_host_key: self.values.node_attribute(&node, TRUSTED_HOST_KEY).map(str::to_owned),
                log: log.unwrap_or_default(),
                node,
            });
        }
        Ok(found)
    }

    pub(super) fn profiles(&self) -> Profiles {
        let mut found = Profiles { stale: self.standing != Standing::Seated, ..Profiles::default() };
        for (role, mut profile) in self.boot_data().versions() {
            let version = profile.version();
            profile.templates.clear();
            if role == VersionRole::Current {
                found.profiles.push(profile.clone());
            }
            found.versions.push(ProfileVersion { version, role, profile });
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
        let is_whole_list = nodes.is_none();
        let data = self.boot_data();
        let mut nodes: Vec<_> = selected.iter().filter_map(|node| data.deployment(node)).collect();
        let stale = match &self.sites.alone_at {
            _ if !is_whole_list => self.is_stale_for(&selected),
            // A partitioned site knows its own deployments.
            Some(_) => !nodes.iter().all(|found| self.is_at_own_site(&found.node)),
            None => self.is_stale_for(&[]),
        };
        let mut current_versions = BTreeMap::new();
        for found in &mut nodes {
            let Some(version) = &found.version else { continue };
            let current = current_versions
                .entry(found.profile.clone())
                .or_insert_with(|| data.profile(&found.profile).map(|profile| profile.version()));
            found.outdated = current.as_ref().is_some_and(|current| !is_same_system(version, current));
        }
        Ok(Deployments { schema: Default::default(), stale, nodes })
    }

    /// Returns the buckets whose digests differ from the known ones. The digests cover the stored values, which is
    /// much cheaper than evaluating every node.
    pub(super) fn boot_nodes(&self, member: &MemberName, known: &[u64]) -> BootNodes {
        let profiles = self.boot_data().profiles().into_iter();
        let diskless: BTreeSet<_> =
            profiles.filter(|it| it.artifact() == Artifact::Diskless).map(|it| it.name).collect();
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
        let mut found = BootNodes { leases: temporary_leases(&self.values).collect(), ..BootNodes::default() };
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
        let members = MemberNetworks::all(&self.values, &self.election.roster, &BTreeMap::new());
        // They need all nodes evaluated, so only the last response has them.
        if !found.more
            && let Some(own) = members.iter().find(|networks| networks.name == *member)
        {
            found.leases.extend(inventory_reservations(&self.values, &own.pools));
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
            boot_id: short_hash(self.values.node_id(node).as_str().as_bytes())[..DEPLOYMENT_ID_CHARS].to_owned(),
            deadline_ms: self.boot_data().stored_deployment(node).and_then(|found| found.deadline_ms),
            secure_boot: schema::boolean(&value_of(&self.values, node, SECURE_BOOT)) == Some(true),
        }
    }
}

/// Hashes the values of a node or group, except the internal ones that change with every failover or poll.
fn hash_values<'a>(owner: &str, values: impl Iterator<Item = (&'a str, &'a str)>, hasher: &mut DefaultHasher) {
    owner.hash(hasher);
    let records = [DEPLOYMENT, DEPLOYMENT_PROGRESS, LAST_BOOT, BOOT_STARTED];
    for (name, value) in values.filter(|(name, _)| !schema::is_internal(name) || records.contains(name)) {
        (name, value).hash(hasher);
    }
}
