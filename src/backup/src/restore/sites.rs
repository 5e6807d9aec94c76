//! Restores the sites of a backup into another collective as lost sites, whose nodes wait.
//!
//! The sites are restored before the nodes, so that no member outside a site ever manages one of its nodes.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{LostSite, call};
use collective_nodes::attributes::Source;
use collective_nodes::noderange;
use collective_nodes::schema::CANDIDATES;
use collective_types::name::NodeName;

use super::Selection;
use crate::Backup;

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
    pub(super) fn sites_for(&self, selection: &Selection) -> Vec<LostSite> {
        let mut sites = self.sites();
        if selection.is_partial {
            let restored: BTreeSet<_> = selection.nodes.iter().map(|node| &node.name).collect();
            sites.retain(|site| names_of(site).iter().any(|name| restored.contains(name)));
        }
        sites
    }
}

/// Returns the request that restores sites as lost ones.
pub fn restore_sites(sites: &[LostSite], dry_run: bool) -> call::RestoreSettings {
    let mut settings = BTreeMap::new();
    for site in sites {
        let json = serde_json::to_string(site).unwrap_or_default(); // A site consists of text.
        settings.insert(format!("{}{}", LostSite::SETTING_PREFIX, site.name), json);
    }
    call::RestoreSettings { settings, dry_run }
}

fn names_of(site: &LostSite) -> Vec<String> {
    noderange::parse(&site.nodes).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default()
}
