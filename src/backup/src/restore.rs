//! Plans a restore: the requests that reset nodes, groups and settings to their state in a backup.
//!
//! Nodes and groups are sent as one import, which replaces what was set since the backup and is accepted or rejected as
//! a whole. Settings, such as shared actions and hooks, follow as separate changes.

mod renamed;
mod selection;
mod sites;

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Import, Notes, Refusal, Request, Status, call};
use collective_db::internal_keys::PRIVATE_FILES;
use collective_db::restore::{is_revision_record, profile_of};
use collective_nodes::noderange::exclusions::{self, Unmatched};
use collective_types::name::NodeName;
use collective_types::time::WallTime;

pub(crate) use self::selection::Selection;
pub use self::sites::restore_sites;
use crate::{Ask, Backup, MANY_TIMEOUT, query};

/// How many bytes of settings one request has at most, as JSON. The daemon takes a megabyte.
const SETTINGS_BYTES_MAX: usize = 1_000_000;
/// How many nodes one request restores the revisions of. Each takes a few kilobytes.
const REVISION_NODES_MAX: usize = 2_000;

/// What to restore.
#[derive(Clone, Copy, Debug)]
pub struct RestoreOptions<'a> {
    /// The nodes, by their names in the backup; none for all nodes, groups and settings.
    pub noderange: Option<&'a str>,
    /// Whether the boot files are at hand, so that all versions of the profiles can return.
    pub has_boot_files: bool,
    /// Whether the requests only report what would change.
    pub dry_run: bool,
}

/// The requests of a restore, in the order in which they must be sent.
#[derive(Debug, Default)]
pub struct RestorePlan {
    /// Restores the sites that the nodes need. It is to be sent only once a dry run of the import has succeeded.
    pub sites: Option<call::RestoreSettings>,
    /// Restores the nodes and groups; none if the backup has only settings.
    pub import: Option<Import>,
    /// These restore the settings and the internal records of nodes.
    pub settings: Vec<Request>,
    /// Notes and warnings about names that have changed since the backup.
    pub notes: Notes,
}

impl Backup {
    /// Plans a restore into the collective whose status is `here`.
    ///
    /// # Errors
    /// If the nodes are not in the backup, their names are taken, or the member refuses a query. Nothing was changed.
    pub fn plan_restore(
        &self,
        ask: &mut Ask<'_>,
        here: &Status,
        options: RestoreOptions<'_>,
    ) -> Result<RestorePlan, Refusal> {
        let RestoreOptions { noderange, has_boot_files, dry_run } = options;
        let settings = match noderange {
            Some(_) => Vec::new(),
            None if has_boot_files => self.complete_settings(here, dry_run),
            None => self.settings(dry_run),
        };
        let mut plan = RestorePlan { settings, ..RestorePlan::default() };

        // An import without nodes and groups would be refused.
        let is_empty = self.values.nodes().next().is_none() && self.values.groups().next().is_none();
        if is_empty && !plan.settings.is_empty() {
            return Ok(plan);
        }

        let mut selection = self.select(noderange)?;
        if here.collective == self.about.collective {
            // The same collective has newer restrictions, and knows best which sites it has.
            plan.notes = renamed::follow_renames(ask, &self.about.renames, &mut selection)?.into();
        } else {
            // Another collective needs the restrictions before it gets any profile.
            let restrictions = self.restrictions(&selection, dry_run);
            // A user who may not restore them must not restore their nodes either.
            if !restrictions.is_empty() {
                let empty =
                    call::RestoreRevisions { settings: BTreeMap::new(), records: BTreeMap::new(), dry_run: true };
                query(ask, empty, MANY_TIMEOUT)?;
            }
            plan.settings.splice(..0, restrictions);
            plan.notes = renamed::warn_of_duplicates(ask, &selection)?;

            let sites = self.sites_for(&selection);
            plan.sites = (!sites.is_empty()).then(|| restore_sites(&sites, dry_run));
        }

        plan.import = Some(selection.to_import(dry_run));
        Ok(plan)
    }

    /// Returns the import that restores some nodes, or all nodes and groups, under their names in the backup.
    ///
    /// # Errors
    /// If the nodes are not in the backup.
    pub fn import(&self, noderange: Option<&str>) -> Result<Import, Refusal> {
        Ok(self.select(noderange)?.to_import(false))
    }

    /// Returns the request that restores one profile with all its versions.
    pub fn restore_profile(&self, name: &str, dry_run: bool) -> call::RestoreRevisions {
        let settings = to_map(self.profile_settings().filter(|(key, _)| profile_of(key) == Some(name)));
        call::RestoreRevisions { settings, records: BTreeMap::new(), dry_run }
    }

    /// Returns the exclusions of a noderange that match no node of the backup.
    pub fn unmatched_exclusions(&self, noderange: &str) -> Vec<Unmatched> {
        exclusions::unmatched(&self.values, noderange)
    }

    /// Returns notes on the settings that a restore at this time leaves out.
    pub fn omission_notes(&self, now: WallTime) -> Vec<String> {
        self.values.left_out_of_restore(now)
    }

    /// Returns the requests that restore the settings; each is small enough for the daemon.
    fn settings(&self, dry_run: bool) -> Vec<Request> {
        settings_requests(self.values.settings_to_restore(), dry_run)
    }

    /// Like [`Self::settings`], with all versions of the profiles and the revisions of the nodes.
    fn complete_settings(&self, here: &Status, dry_run: bool) -> Vec<Request> {
        let others = self.values.settings_to_restore().filter(|(name, _)| profile_of(name).is_none());
        let mut requests = settings_requests(others, dry_run);
        let settings = to_map(self.profile_settings());
        requests.push(call::RestoreRevisions { settings, records: BTreeMap::new(), dry_run }.into());
        // The same collective has newer records, even of removed nodes.
        if here.collective == self.about.collective {
            return requests;
        }
        requests.extend(self.record_requests(|_, key| is_revision_record(key) && key != PRIVATE_FILES, dry_run));
        requests
    }

    /// Returns the requests that keep private files withheld from the restored nodes of tenants.
    fn restrictions(&self, selection: &Selection, dry_run: bool) -> Vec<Request> {
        let restored: BTreeSet<_> = selection.nodes.iter().map(|node| node.name.as_str()).collect();
        self.record_requests(|node, key| key == PRIVATE_FILES && restored.contains(node.as_str()), dry_run)
    }

    /// Returns the requests that restore some internal records of nodes.
    fn record_requests(&self, is_wanted: impl Fn(&NodeName, &str) -> bool, dry_run: bool) -> Vec<Request> {
        let mut nodes = Vec::new();
        for (node, row) in self.values.rows() {
            let records = to_map(row.iter().filter(|(key, _)| is_wanted(node, key)));
            if !records.is_empty() {
                nodes.push((node.clone(), records));
            }
        }

        let mut requests = Vec::new();
        for part in nodes.chunks(REVISION_NODES_MAX) {
            let records = part.iter().cloned().collect();
            requests.push(call::RestoreRevisions { settings: BTreeMap::new(), records, dry_run }.into());
        }
        requests
    }
}

fn to_map<'a>(values: impl Iterator<Item = (&'a str, &'a str)>) -> BTreeMap<String, String> {
    values.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn settings_requests<'a>(settings: impl Iterator<Item = (&'a str, &'a str)>, dry_run: bool) -> Vec<Request> {
    let (mut parts, mut bytes) = (Vec::<BTreeMap<_, _>>::new(), 0);
    for (name, value) in settings {
        let length = serde_json::json!({ name: value }).to_string().len();
        bytes += length;
        match parts.last_mut() {
            Some(part) if bytes <= SETTINGS_BYTES_MAX => drop(part.insert(name.to_owned(), value.to_owned())),
            _ => {
                parts.push(BTreeMap::from([(name.to_owned(), value.to_owned())]));
                bytes = length;
            }
        }
    }
    parts.into_iter().map(|settings| call::RestoreSettings { settings, dry_run }.into()).collect()
}
