//! Saves the sites in a backup, and restores them into another collective as lost sites, whose nodes wait.
//!
//! The sites are restored before the nodes, so that no member outside a site ever manages one of its nodes.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Done, LostSite, Request, SiteStatus, Status, call};
use collective_nodes::attributes::Source;
use collective_nodes::noderange;
use collective_nodes::schema::CANDIDATES;
use collective_types::name::NodeName;

use super::Backup;
use crate::commands::export::formats::Fleet;
use crate::context::{Context, Failure};
use crate::timeouts::MANY_TIMEOUT;

/// Returns the sites that work, as a backup stores them.
pub(super) fn of_status(status: &Status) -> Vec<LostSite> {
    let saved = |SiteStatus { name, members, nodes, .. }| LostSite { name, members, nodes };
    status.sites.iter().cloned().map(saved).collect()
}

impl Backup {
    /// Returns the sites that another collective needs for the nodes of this backup.
    pub fn sites(&self) -> Vec<LostSite> {
        let mut sites = self.about.sites.clone();
        for site in &self.about.lost_sites {
            let mut names = names_of(site);
            names.retain(|name| !self.has_new_candidates(name));
            if !names.is_empty() {
                let nodes = noderange::with_dashes(&noderange::fold(names.iter().map(String::as_str)));
                sites.push(LostSite { nodes, ..site.clone() });
            }
        }
        sites
    }

    /// Returns whether a node of a lost site had stopped waiting for it.
    fn has_new_candidates(&self, name: &str) -> bool {
        let Ok(node) = NodeName::new(name) else { return false };
        let awaited_site = self.values.node_attribute(&node, CANDIDATES).and_then(LostSite::awaited_by);
        self.values.node_exists(&node) && awaited_site.is_none()
    }

    /// Returns the sites that the restore of some nodes needs, or that of all.
    pub(super) fn sites_for(&self, fleet: &Fleet, noderange: Option<&str>) -> Vec<LostSite> {
        let mut sites = self.sites();
        if noderange.is_some() {
            let restored: BTreeSet<_> = fleet.nodes.iter().map(|node| &node.name).collect();
            sites.retain(|site| names_of(site).iter().any(|name| restored.contains(name)));
        }
        sites
    }
}

/// Returns the request that restores sites as lost ones.
pub fn restore_sites(sites: &[LostSite], dry_run: bool) -> Request {
    let mut settings = BTreeMap::new();
    for site in sites {
        let json = serde_json::to_string(site).unwrap_or_default(); // A site consists of text.
        settings.insert(format!("{}{}", LostSite::SETTING_PREFIX, site.name), json);
    }
    Request::RestoreSettings(call::RestoreSettings { settings, dry_run })
}

/// Restores the sites that the import of the nodes needs, unless that would be refused.
pub(super) fn restore(
    cx: &mut Context<'_, '_>,
    sites: &[LostSite],
    preview_of_nodes: impl FnOnce(&mut Context<'_, '_>) -> Result<(), Failure>,
    dry_run: bool,
) -> Result<Option<Done>, Failure> {
    if sites.is_empty() {
        return Ok(None);
    }
    if !dry_run {
        preview_of_nodes(cx)?;
    }
    Ok(Some(Done::try_from(cx.request(&restore_sites(sites, dry_run), MANY_TIMEOUT)?)?))
}

fn names_of(site: &LostSite) -> Vec<String> {
    noderange::parse(&site.nodes).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default()
}
