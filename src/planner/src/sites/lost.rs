//! Stores which members and nodes a lost site had, and which members are to return to their sites.
//!
//! A site is lost when it ends by force or with its last member, or when a backup with it is restored into another
//! collective. The roster has only sites that work, so these records are settings.
//!
//! A member that belongs to a site, but is not in it at the moment, is *reserved*. It is on the network of that site,
//! so it manages no node that does not name it.

use std::collections::BTreeSet;

use collective_api::LostSite;
use collective_db::internal_keys::{LOST_SITE_MEMBER_PREFIX, LOST_SITE_PREFIX, SITE_RETURN_PREFIX};
use collective_db::{Entity, Put, Values};
use collective_nodes::noderange;
use collective_nodes::schema::VALUE_BYTES_MAX;
use collective_types::name::{MemberName, NodeName, SiteName};
use collective_types::roster::{Roster, Site};

/// The record that a member belongs to a site which has continued without it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteReturn {
    pub site: SiteName,
    /// The epoch in which the replacement began. Until the next one, the site still has the lost member.
    pub epoch: u64,
}

impl SiteReturn {
    /// Returns the record for the member with this name.
    pub fn of(values: &Values, member: &MemberName) -> Option<Self> {
        let (site, epoch) = values.get(&Entity::Settings, &format!("{SITE_RETURN_PREFIX}{member}"))?.split_once(' ')?;
        Some(Self { site: site.parse().ok()?, epoch: epoch.parse().ok()? })
    }

    /// Returns the put that stores a record, or deletes it.
    pub fn put(member: &MemberName, record: Option<&Self>) -> Put {
        let text = record.map(|Self { site, epoch }| format!("{site} {epoch}"));
        Put::setting(format!("{SITE_RETURN_PREFIX}{member}"), text)
    }
}

/// Returns the members that belong to a site, but are not in it at the moment.
pub fn reserved_members(values: &Values, roster: &Roster) -> BTreeSet<MemberName> {
    let exists = |site: &SiteName| roster.sites().get(site).is_some();
    let mut reserved = BTreeSet::new();
    for member in roster.members().filter(|member| roster.sites().of_member(member.id).is_none()) {
        let has_lost_site = lost_site_of(values, &member.name).is_some_and(|site| !exists(&site));
        if has_lost_site || SiteReturn::of(values, &member.name).is_some_and(|record| exists(&record.site)) {
            reserved.insert(member.name.clone());
        }
    }
    reserved
}

/// Returns the lost sites that have not been added again.
pub fn lost_sites(values: &Values, roster: &Roster) -> Vec<LostSite> {
    let mut sites = records(values);
    sites.retain(|site| roster.sites().get(&site.name).is_none());
    sites
}

/// Returns all records, including that of a site which is about to be lost.
pub(crate) fn records(values: &Values) -> Vec<LostSite> {
    let first_parts = settings(values, LOST_SITE_PREFIX).filter_map(|(key, _)| key.strip_suffix("/0"));
    first_parts.filter_map(|name| record(values, &name.parse().ok()?)).collect()
}

/// Returns the record of one site.
pub(crate) fn record(values: &Values, name: &SiteName) -> Option<LostSite> {
    let nodes = node_parts(values, name).concat();
    if nodes.is_empty() {
        return None;
    }
    Some(LostSite { name: name.clone(), members: members_of(values, name), nodes })
}

/// Returns the names of the members that a lost site had, in natural order.
pub(crate) fn members_of(values: &Values, site: &SiteName) -> Vec<MemberName> {
    let own = settings(values, LOST_SITE_MEMBER_PREFIX).filter(|(_, value)| *value == site.as_str());
    let names: BTreeSet<_> = own.filter_map(|(name, _)| name.parse().ok()).collect();
    names.into_iter().collect()
}

/// Returns the names of the nodes of a lost site, which need not exist.
pub fn node_names(site: &LostSite) -> Vec<NodeName> {
    let names = noderange::parse(&site.nodes).and_then(|parsed| noderange::expand_names(&parsed));
    names.iter().flatten().filter_map(|name| name.parse().ok()).collect()
}

/// Returns the record for a site of the roster, with the members that are on their way back to it.
pub(crate) fn record_for(values: &Values, roster: &Roster, site: &Site) -> LostSite {
    let present = site.members.iter().filter_map(|id| Some(roster.member(*id)?.name.clone()));
    let members: BTreeSet<_> = present.chain(returning_members(values, &site.name)).collect();
    let nodes = noderange::with_dashes(&noderange::fold(site.nodes.iter().map(NodeName::as_str)));
    LostSite { name: site.name.clone(), members: members.into_iter().collect(), nodes }
}

/// Returns the puts that store the record of a site in place of any other with its name.
pub(crate) fn put_record(values: &Values, site: &LostSite) -> Vec<Put> {
    if record(values, &site.name).as_ref() == Some(site) {
        return Vec::new();
    }

    // Names that do not fold may need several values.
    let letters: Vec<_> = site.nodes.chars().collect();
    let parts = letters.chunks(VALUE_BYTES_MAX).map(String::from_iter).enumerate();
    let mut puts: Vec<_> = parts.map(|(number, part)| Put::setting(part_key(&site.name, number), Some(part))).collect();
    puts.extend(site.members.iter().map(|member| put_member(member, Some(&site.name))));

    let mut obsolete = delete_record(values, &site.name);
    obsolete.retain(|old| puts.iter().all(|new| new.attribute != old.attribute));
    puts.extend(obsolete);
    puts
}

/// Returns the puts that delete the record of a site.
pub(crate) fn delete_record(values: &Values, site: &SiteName) -> Vec<Put> {
    let parts = (0..node_parts(values, site).len()).map(|number| Put::setting(part_key(site, number), None));
    parts.chain(members_of(values, site).iter().map(|member| put_member(member, None))).collect()
}

/// Returns the puts that let the records follow the rename of a member.
pub(crate) fn rename_member(values: &Values, from: &MemberName, to: &MemberName) -> Vec<Put> {
    let mut puts = Vec::new();
    if let Some(site) = lost_site_of(values, from) {
        puts.extend([put_member(from, None), put_member(to, Some(&site))]);
    }
    if let Some(record) = SiteReturn::of(values, from) {
        puts.extend([SiteReturn::put(from, None), SiteReturn::put(to, Some(&record))]);
    }
    puts
}

fn returning_members(values: &Values, site: &SiteName) -> Vec<MemberName> {
    let names = settings(values, SITE_RETURN_PREFIX).filter_map(|(name, _)| name.parse().ok());
    names.filter(|name| SiteReturn::of(values, name).is_some_and(|record| record.site == *site)).collect()
}

fn lost_site_of(values: &Values, member: &MemberName) -> Option<SiteName> {
    values.get(&Entity::Settings, &format!("{LOST_SITE_MEMBER_PREFIX}{member}"))?.parse().ok()
}

fn put_member(member: &MemberName, site: Option<&SiteName>) -> Put {
    Put::setting(format!("{LOST_SITE_MEMBER_PREFIX}{member}"), site.map(ToString::to_string))
}

fn node_parts<'a>(values: &'a Values, site: &SiteName) -> Vec<&'a str> {
    (0..usize::MAX).map_while(|number| values.get(&Entity::Settings, &part_key(site, number))).collect()
}

fn part_key(site: &SiteName, number: usize) -> String {
    format!("{LOST_SITE_PREFIX}{site}/{number}")
}

/// Returns the settings with a prefix, each with the rest of its key.
pub(crate) fn settings<'a>(values: &'a Values, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let all = values.stored_attributes(&Entity::Settings);
    all.filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
}
