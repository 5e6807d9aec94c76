//! Answers queries about OS profiles and deployments.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::Right::{Deploy, Look, Programs};
use collective_api::revision::Revision;
use collective_api::{
    BootSettings, Deployments, ErrorCode, NODE_SECRETS, NodeSettings, OsProfile, ProfileSettings, ProfileVersion,
    Profiles, Refusal, SSH_AUTHORITY, Standing, VersionRole, call, is_same_system, stored_name,
};
use collective_db::internal_keys::{BOOT_SERVER_PREFIX, TRUSTED_HOST_KEY};
use collective_db::{Entity, Values};
use collective_nodes::attributes::{EVERYTHING, Scan, Shown, Source, groups_of};
use collective_nodes::schema;
use collective_nodes::secrets::Keyring;
use collective_nodes::ssh::public_key;
use collective_protocols::election::Expressions;
use collective_types::identity::MemberId;
use collective_types::name::{GroupName, NodeName};
use zeroize::Zeroizing;

use crate::deployment::name_servers::NameServers;
use crate::deployment::networks::MemberNetworks;
use crate::deployment::{BootData, candidates_of};
use crate::lookups::nodes_of;
use crate::lookups::snapshot::ReadSnapshot;
use crate::requests::{Authorize, Query};
use crate::rights::needs::User;

/// A version of a profile, and the revision that it is part of.
pub type Served = (OsProfile, Revision);

/// The public keys of stored SSH authorities. Deriving one is costly, and most nodes inherit the same.
type Authorities = BTreeMap<String, Option<String>>;

/// Returns the attributes, groups and SSH authority of a node, as templates see them.
pub fn template_values(values: &Values, node: &NodeName, keyring: &Keyring, with_hashes: bool) -> BootSettings {
    let attributes = Scan::new(values, |_| true).show(node);
    settings_from(values, node, attributes, keyring, with_hashes, &mut Authorities::new())
}

/// Like [`template_values`], for attributes that are already evaluated.
fn settings_from(
    values: &Values,
    node: &NodeName,
    attributes: Vec<(&str, Shown<'_>)>,
    keyring: &Keyring,
    with_hashes: bool,
    authorities: &mut Authorities,
) -> BootSettings {
    let mut settings = BootSettings::default();
    for (name, shown) in attributes {
        let Ok(value) = shown.value else { continue };
        if name == SSH_AUTHORITY {
            let known = authorities.entry(value.into_owned());
            settings.ssh_authority = known.or_insert_with_key(|stored| authority_of(keyring, stored)).clone();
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
    pub(crate) fn boot_data(&self) -> BootData<'_> {
        BootData { values: &self.values, generation: self.election.roster.version.generation, now: self.time }
    }
}

impl Authorize for call::ProfileSettings {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        match (&self.profile, &self.nodes) {
            (None, None) => user.somewhere(Look, "read the SSH authority"),
            // Whoever may change the profiles may read them.
            _ if user.has_everywhere(&Programs) => Ok(()),
            (None, Some(nodes)) => user.on(Look, "show", nodes),
            (Some(_), Some(nodes)) => user.on(Deploy, "read the OS settings of", nodes),
            (Some(_), None) => user.somewhere(Deploy, "read OS profiles"),
        }
    }
}

impl Query for call::ProfileSettings {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let profile = self.profile.as_deref();
        let version = self.version.as_deref();
        let nodes = self.nodes.as_deref();

        let data = snapshot.boot_data();
        let mut found = ProfileSettings {
            profile: profile.map(|name| data.profile_named(name)).transpose()?,
            ..Default::default()
        };
        if let Some((name, version)) = profile.zip(version) {
            let message = format!("version {version} of profile {name} not found");
            let missing = Refusal::new(ErrorCode::NotFound, message, format!("collective os show {name}"));
            found.profile = Some(data.profile_version(name, version).ok_or(missing)?);
        }
        let keyring = snapshot.keyring.as_ref().expect("the snapshot for this request has the keys");
        let everything = Entity::Group(GroupName::new(EVERYTHING).expect("a valid name"));
        found.ssh_authority =
            snapshot.values.get(&everything, SSH_AUTHORITY).and_then(|stored| authority_of(keyring, stored));
        let mut expressions = Expressions::default();
        let name_servers = NameServers::of(&snapshot.values, &snapshot.election.roster);
        let mut scan = Scan::new(&snapshot.values, |_| true);
        let mut authorities = Authorities::new();
        let nodes = nodes.map(|range| nodes_of(&snapshot.values, range)).transpose()?.unwrap_or_default();
        let mut refusals = snapshot.caches.addresses.refuse_logins(&snapshot.values, &snapshot.election.roster, &nodes);
        for node in nodes {
            let candidates = candidates_of(&snapshot.election, &snapshot.values, &node, &mut expressions);
            let log = data.last_boot(&node).map(|boot| boot.log).or_else(|| Some(data.record(&node)?.log));
            let attributes = scan.show(&node);
            let secrets = attributes.iter().filter(|(name, shown)| {
                NODE_SECRETS.iter().any(|family| name.starts_with(family)) && !shown.text().is_empty()
            });
            let secrets = secrets.map(|(name, _)| (*name).to_owned()).collect();
            let mut settings = BootSettings {
                candidates,
                ..settings_from(&snapshot.values, &node, attributes, keyring, false, &mut authorities)
            };
            name_servers.add_to(&mut settings, &snapshot.values, &node);
            found.nodes.push(NodeSettings {
                secrets,
                settings,
                trusted_host_key: snapshot.values.node_attribute(&node, TRUSTED_HOST_KEY).map(str::to_owned),
                untrusted_host_key: data.withheld_host_key(&node),
                pin: data.pin(&node),
                trust: data.trust(&node),
                login_refusal: refusals.remove(&node),
                log: log.unwrap_or_default(),
                node,
            });
        }
        Ok(found)
    }
}

impl Query for call::Profiles {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let mut found = Profiles { stale: snapshot.standing != Standing::Seated, ..Profiles::default() };
        for (role, mut profile) in snapshot.boot_data().versions() {
            let version = profile.version();
            profile.templates.clear();
            if role == VersionRole::Current {
                found.profiles.push(profile.clone());
            }
            found.versions.push(ProfileVersion { version, role, profile });
        }

        let roster = &snapshot.election.roster;
        let server_of = |id: MemberId| snapshot.values.get(&Entity::Settings, &format!("{BOOT_SERVER_PREFIX}{id}"));
        let former_servers = roster.removed_ids().filter(|id| server_of(*id).is_some());
        let former_names: BTreeSet<_> = former_servers.filter_map(|id| Some(&roster.removed(id)?.name)).collect();
        for member in roster.members() {
            if let Some(text) = server_of(member.id) {
                found.servers.insert(member.name.clone(), text.split(' ').filter_map(|it| it.parse().ok()).collect());
            } else if former_names.contains(&member.name) {
                found.awaited_servers.push(member.name.clone());
            }
            if let Some(site) = roster.sites().of_member(member.id) {
                found.sites.insert(member.name.clone(), site.name.clone());
            }
        }

        for member in MemberNetworks::all(&snapshot.values, roster, &BTreeMap::new()) {
            let addresses = member.boot_addresses();
            if !addresses.is_empty() {
                found.boot_addresses.insert(member.name.clone(), addresses);
            }
            found.name_servers.extend(member.name_server.map(|server| (member.name, server)));
        }
        Ok(found)
    }
}

impl Query for call::Deployments {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let nodes = self.nodes.as_deref();
        let is_whole_list = nodes.is_none();
        let data = snapshot.boot_data();
        let selected =
            if is_whole_list { data.nodes_with_os().cloned().collect() } else { snapshot.nodes_or_all(nodes)? };
        let mut nodes: Vec<_> = selected.iter().filter_map(|node| data.deployment(node)).collect();
        let stale = match &snapshot.sites.alone_at {
            _ if !is_whole_list => snapshot.is_stale_for(&selected),
            // A partitioned site knows its own deployments.
            Some(_) => !nodes.iter().all(|found| snapshot.is_at_own_site(&found.node)),
            None => snapshot.is_stale_for(&[]),
        };
        let revisions = data.revisions();
        for found in &mut nodes {
            let Some(version) = &found.version else { continue };
            let Some(releases) = revisions.releases(stored_name(&found.profile)) else { continue };
            found.outdated = !is_same_system(version, &releases.newest) && !is_same_system(version, &releases.default);
        }
        Ok(Deployments { schema: Default::default(), stale, nodes })
    }
}
