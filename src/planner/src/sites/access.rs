//! Decides whose locks a write needs, and what a partitioned site may write (R20).

use std::collections::BTreeMap;

use collective_api::internal::ImportParsed;
use collective_api::{ErrorCode, Named, Note, Refusal, Request};
use collective_db::internal_keys::{IMPORT_PREFIX, MOVED, PROFILE_PREFIX, RENAMED_FROM};
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::{self, Assignment, NODES, PRESENT};
use collective_nodes::{noderange, schema};
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::{Roster, Site};

use crate::attributes::targets::spelt_out;
use crate::placement::assignment_records::ASSIGNMENT;
use crate::planner::Planner;
use crate::planning::{Owners, Plan, PreparedWrite, Subject};
use crate::plans::PlannedWrite;
use crate::sites::{UnreachableSite, outside_site};

/// The access of a request to the nodes of sites.
#[derive(Clone, Debug, Default)]
pub struct SiteAccess {
    /// This member's site, if the command runs there without the collective.
    pub alone_at: Option<SiteName>,
    /// The owners whose locks it holds; none if it holds no lock, and so writes nothing.
    pub locked: Option<Owners>,
    pub unreachable: BTreeMap<SiteName, UnreachableSite>,
}

impl SiteAccess {
    /// Returns the error for a noderange with unknown names, allowing for what an unreachable site may have defined.
    pub(crate) fn qualify_unknown(&self, roster: &Roster, values: &Values, range: &str, refusal: Refusal) -> Refusal {
        if refusal.code != ErrorCode::NotFound || self.unreachable.is_empty() {
            return refusal;
        }
        let found =
            noderange::parse(range).and_then(|it| noderange::expand_lenient(&it, &attributes::Nodes::new(values)));
        for node in found.iter().flat_map(|found| &found.unknown).filter_map(|name| NodeName::new(name).ok()) {
            if let Some(site) = roster.sites().of_name(&node).and_then(|site| self.unreachable.get(&site.name)) {
                return site.refusal(Some(&node));
            }
        }
        refusal
    }
}

impl Planner {
    /// Returns the step that queues a command for the locks that it is likely to need. This snapshot may be outdated,
    /// so the plan under those locks decides.
    pub fn route(&self, subject: Subject) -> Plan {
        let owners = match &subject {
            Subject::Request(request) => {
                self.owner_of_job_request(request).unwrap_or_else(|| self.owners_named_by(request))
            }
            Subject::SiteLoss { site, .. } | Subject::SiteReturn { site, .. } => Ok(self.owners_with(site)),
            Subject::MemberRename { .. } | Subject::JobClearance { .. } => Ok(Owners::default()),
        };
        match owners {
            Ok(owners) => Plan::Queue(owners, subject),
            Err(refusal) => Plan::Reply(refusal.into()),
        }
    }

    /// Returns whether the command needs another turn, with the locks of these owners.
    pub(crate) fn lacks_locks_of(&self, owners: &Owners) -> bool {
        // A partitioned site refuses whatever its own lock does not cover.
        self.sites.alone_at.is_none() && self.sites.locked.as_ref().is_some_and(|locked| !locked.include(owners))
    }

    /// Like [`Self::owners_of`], for the nodes that a request names.
    pub(crate) fn owners_named_by(&self, request: &Request) -> Result<Owners, Refusal> {
        self.owners_of(self.named_by(request)?.into_iter().chain(self.members_named_by(request)?))
    }

    /// Returns the nodes that a request names, whether they exist or not.
    ///
    /// # Errors
    /// A refusal if a partitioned site finds no node for a noderange, which may select nodes outside by now.
    fn named_by(&self, request: &Request) -> Result<Vec<NodeName>, Refusal> {
        if let Some(ImportParsed { inventory, .. }) = request.parsed_import() {
            let nodes = inventory.named_nodes();
            return Ok(nodes
                .filter(|node| !(inventory.skip_unreachable && self.is_unreachable(node)))
                .cloned()
                .collect());
        }
        match request.named() {
            Named::Nothing | Named::Groups => Ok(Vec::new()),
            Named::Range(nodes) => self.named_in(nodes),
            Named::Node(node) => Ok(vec![node.clone()]),
            Named::Rename(node, to) => Ok(vec![node.clone(), to.clone()]),
            Named::Renames(renames) => Ok(renames.iter().flat_map(|it| [it.node.clone(), it.to.clone()]).collect()),
            Named::Machines(machines) => Ok(machines.iter().map(|machine| machine.node.clone()).collect()),
        }
    }

    /// Like [`Self::named_by`], for the nodes that a request adds to groups or removes from them.
    fn members_named_by(&self, request: &Request) -> Result<Vec<NodeName>, Refusal> {
        if !matches!(request.named(), Named::Groups) {
            return Ok(Vec::new());
        }
        let parsed = request.assignments().iter().filter_map(|text| attributes::parse_assignment(text).ok());
        let mut names = Vec::new();
        for assignment in parsed.filter(|assignment| assignment.attribute() == NODES) {
            names.extend(match assignment {
                Assignment::Set { value, .. } => self.named_in(&value)?,
                Assignment::Add { items, .. } | Assignment::Remove { items, .. } => self.named_in(&items.join(","))?,
                Assignment::Clear { .. } => Vec::new(),
            });
        }
        Ok(names)
    }

    fn named_in(&self, text: &str) -> Result<Vec<NodeName>, Refusal> {
        let Ok(parsed) = noderange::parse(text) else { return Ok(Vec::new()) };
        let Ok(found) = noderange::expand_lenient(&parsed, &attributes::Nodes::new(&self.values)) else {
            return Ok(Vec::new());
        };
        let names = found.names.iter().filter_map(|name| NodeName::new(name).ok());
        // The other side of a partition may have defined an unknown name.
        let names: Vec<_> = names.chain(found.unknown.iter().filter_map(|name| NodeName::new(name).ok())).collect();
        match &self.sites.alone_at {
            Some(site) if names.is_empty() => Err(refuse_alone(site, "tell which nodes of the collective match")),
            _ => Ok(names),
        }
    }

    /// Returns the owners of these nodes.
    ///
    /// # Errors
    /// A refusal if this member does not reach the quorum of a node.
    pub(crate) fn owners_of(&self, nodes: impl Iterator<Item = NodeName>) -> Result<Owners, Refusal> {
        let mut owners = Owners::default();
        let mut last = None;
        for node in nodes {
            if last.as_ref() == Some(&node) {
                continue;
            }
            let node = &*last.insert(node);
            // The owners of its ID and of its name differ only after a rename that crossed the adding of a site.
            for site in [self.site_of(node), self.roster.sites().of_name(node)] {
                let site = site.map(|site| &site.name);
                self.check_reached(node, site)?;
                owners.collective |= site.is_none();
                owners.sites.extend(site.cloned());
            }
        }
        Ok(owners)
    }

    /// Returns whether this member does not reach the owner of a node.
    pub(crate) fn is_unreachable(&self, node: &NodeName) -> bool {
        self.check_reached(node, self.site_of(node).map(|site| &site.name)).is_err()
    }

    /// Checks that this member reaches the owner of a node, which is a site or else the collective.
    fn check_reached(&self, node: &NodeName, site: Option<&SiteName>) -> Result<(), Refusal> {
        match &self.sites.alone_at {
            Some(own) if site == Some(own) => Ok(()),
            Some(own) => Err(outside_site(node, own)),
            None => match site.and_then(|site| self.sites.unreachable.get(site)) {
                Some(unreachable) => Err(unreachable.refusal(Some(node))),
                None => Ok(()),
            },
        }
    }

    /// Like [`Self::owners_of`], for a job of a site or of the collective.
    pub(crate) fn owner_of_job(&self, site: Option<SiteName>) -> Result<Owners, Refusal> {
        let site = site.filter(|site| self.roster.sites().get(site).is_some());
        match &self.sites.alone_at {
            Some(own) if site.as_ref() != Some(own) => Err(refuse_alone(own, "control other jobs")),
            Some(own) => Ok(Owners::only(Some(own))),
            None => match site.as_ref().and_then(|site| self.sites.unreachable.get(site)) {
                Some(unreachable) => Err(unreachable.refusal(None)),
                None => Ok(Owners::only(site.as_ref())),
            },
        }
    }

    /// Like [`Self::owners_of`], for all that a plan writes. It also refuses what no lock allows.
    pub(crate) fn owners_written_by(&self, plan: &PlannedWrite) -> Result<Owners, Refusal> {
        let puts = || plan.puts.iter().chain(&plan.unchanged).chain(plan.stored_as.iter().flatten());
        for put in puts() {
            self.check_rename(put)?;
            if let Some(site) = &self.sites.alone_at
                && let Some(what) = needs_collective(put)
            {
                return Err(refuse_alone(site, what));
            }
        }
        // A rename is stored under the node's ID, which may be the name of another node.
        let stored = if plan.puts.is_empty() { plan.stored_as.as_deref().unwrap_or_default() } else { &[] };
        let written = plan.puts.iter().chain(&plan.unchanged).chain(stored);
        let nodes = written.filter_map(|put| match (&put.entity, &*put.attribute) {
            (Entity::Node(node), _) => Some(node.clone()),
            // A site may give the name of a new group to a node.
            (Entity::Group(group), PRESENT | RENAMED_FROM) if put.value.is_some() => NodeName::new(group.as_str()).ok(),
            _ => None,
        });
        let mut owners = self.owners_of(nodes)?;
        owners.collective |= puts().chain(&plan.redefined).any(is_shared_by_sites);
        let removes_profile = plan.puts.iter().any(removes_profile);
        if removes_profile && let Some(site) = self.sites.unreachable.values().next() {
            let refusal = site.refusal(None);
            let message = format!("{}, and may be deploying this profile", refusal.message);
            return Err(Refusal::new(refusal.code, message, "remove the profile once the site has reconnected"));
        }
        // A site may be about to use what is removed.
        if removes_profile || plan.stored().iter().any(removes_group) {
            let sites = self.roster.sites().iter().map(|site| &site.name);
            owners.sites.extend(sites.filter(|name| !self.sites.unreachable.contains_key(*name)).cloned());
        }
        Ok(owners)
    }

    /// Returns the site that owns the node with this name, or will own it once it is defined.
    pub(crate) fn site_of(&self, node: &NodeName) -> Option<&Site> {
        let Entity::Node(id) = self.values.id(&Entity::Node(node.clone())) else { return None };
        self.roster.sites().of_id(&id)
    }

    /// Refuses a rename into or out of a site, because a node changes its quorum only through a joint phase.
    fn check_rename(&self, put: &Put) -> Result<(), Refusal> {
        let (Entity::Node(new), RENAMED_FROM, Some(old)) = (&put.entity, &*put.attribute, &put.value) else {
            return Ok(());
        };
        let Ok(old) = NodeName::new(old) else { return Ok(()) };
        let (message, site) = match (self.site_of(&old), self.roster.sites().of_name(new)) {
            (from, to) if from.map(|site| &site.name) == to.map(|site| &site.name) => return Ok(()),
            (Some(from), _) => (format!("{old} belongs to site {}, but the name {new} does not", from.name), from),
            (None, Some(to)) => (format!("the name {new} belongs to site {}, but {old} does not", to.name), to),
            (None, None) => return Ok(()),
        };
        let hint = format!(
            "choose another name, or give the site both names: collective site change {} --nodes ...",
            site.name
        );
        Err(Refusal::new(ErrorCode::BadData, message, hint))
    }

    /// Adds the notes that say where a plan is not in effect yet.
    pub(crate) fn note_sites(&self, request: &Request, plan: &mut PlannedWrite) {
        // Other settings only accompany changes of nodes.
        let is_of_settings = plan.puts.iter().all(|put| put.entity == Entity::Settings);
        let is_shared = |put: &Put| match put.entity {
            Entity::Node(_) => false,
            Entity::Group(_) => matches!(&*put.attribute, PRESENT | ASSIGNMENT) || !schema::is_internal(&put.attribute),
            Entity::Settings => is_of_settings,
        };
        if let Some(site) = &self.sites.alone_at {
            plan.notes.extend(
                (!plan.puts.is_empty())
                    .then(|| Note::notice(format!("stored only at site {site} until it reconnects"))),
            );
        } else if let Some(sites) = self.unreachable_names()
            && plan.puts.iter().any(is_shared)
        {
            plan.notes.push(Note::notice(format!("may not be in effect at {sites} until the partition ends")));
        } else if let Some(sites) = self.unreachable_names()
            && self.selects_by_values(request)
        {
            plan.notes.push(Note::notice(format!(
                "{sites} cannot be asked, and may have further nodes that this selects by now"
            )));
        }
    }

    /// Returns the warning of a comparison for which the owners of some nodes could not be asked.
    pub(crate) fn warn_about_local_copy(&self) -> Option<Note> {
        let missing =
            if self.sites.alone_at.is_some() { "the collective".to_owned() } else { self.unreachable_names()? };
        let consequence = "the file was compared with the local copy, which may be outdated";
        Some(Note::caution(format!("{missing} cannot be reached, so {consequence}")))
    }

    /// Returns whether stored values decide which nodes a request changes.
    fn selects_by_values(&self, request: &Request) -> bool {
        match request.named() {
            Named::Range(range) => spelt_out(&self.values, range).is_none(),
            Named::Groups => request.assignments().iter().any(|text| attributes::assigned_name(text) == NODES),
            Named::Nothing | Named::Node(_) | Named::Rename(..) | Named::Renames(_) | Named::Machines(_) => false,
        }
    }

    /// Makes a revocation wait for all sites, and fail if some are unreachable: it is only done when it is in effect
    /// there.
    pub(crate) fn await_sites(&self, write: &mut PreparedWrite) {
        let sites = self.roster.sites().iter().map(|site| &site.name);
        write.awaited_sites = sites.filter(|name| !self.sites.unreachable.contains_key(*name)).cloned().collect();
        write.shortfall = self.unreachable_names().map(|sites| {
            let message =
                format!("revoked in the collective, but may still be in effect at {sites} until the partition ends");
            Refusal::new(ErrorCode::Indeterminate, message, "to see the sites: collective site list")
        });
    }

    /// Returns the error for a request that could not be planned, allowing for what the other side of a partition may
    /// have.
    pub(crate) fn qualify_refusal(&self, request: &Request, refusal: Refusal) -> Refusal {
        let Refusal { code, message, .. } = &refusal;
        if let Some(site) = &self.sites.alone_at {
            // A site has current data only for its own nodes.
            let is_stale = matches!(code, ErrorCode::NotFound | ErrorCode::Exists)
                && self.named_by(request).is_ok_and(|nodes| nodes.is_empty());
            return if is_stale {
                refuse_alone(site, &format!("confirm what it last knew: {message}"))
            } else {
                refusal
            };
        }
        match self.unreachable_names() {
            Some(sites) if *code == ErrorCode::NotFound && request.is_revocation() => {
                let message = format!(
                    "{message}; if it was revoked during the partition, it may still be in effect at {sites} \
                     until the partition ends"
                );
                Refusal::new(ErrorCode::Indeterminate, message, "to see the sites: collective site list")
            }
            _ => refusal,
        }
    }

    /// Returns the unreachable sites in words; none if there are none.
    fn unreachable_names(&self) -> Option<String> {
        let names: Vec<_> = self.sites.unreachable.keys().map(SiteName::as_str).collect();
        let word = if names.len() == 1 { "site" } else { "sites" };
        (!names.is_empty()).then(|| format!("{word} {}", names.join(", ")))
    }
}

/// Returns the refusal for something that a partitioned site cannot do, as in "it cannot ...".
pub(crate) fn refuse_alone(site: &SiteName, what: &str) -> Refusal {
    let message = format!("site {site} is partitioned from the collective, so it cannot {what}");
    Refusal::new(ErrorCode::NoQuorum, message, "repeat the command once the site has reconnected")
}

/// Returns whether commands on the nodes of any owner may depend on a put, so that it needs the collective's lock.
fn is_shared_by_sites(put: &Put) -> bool {
    match &put.entity {
        // The numbers of nodes are unique in the whole collective.
        Entity::Node(_) => &*put.attribute == schema::INDEX && put.value.is_some(),
        Entity::Group(_) | Entity::Settings => needs_collective(put).is_some(),
    }
}

fn removes_profile(put: &Put) -> bool {
    put.entity == Entity::Settings && put.attribute.starts_with(PROFILE_PREFIX) && put.value.is_none()
}

fn removes_group(put: &Put) -> bool {
    matches!(put.entity, Entity::Group(_)) && &*put.attribute == PRESENT && put.value.is_none()
}

/// Returns what a put does that a site cannot do alone, as in "it cannot ...".
pub(crate) fn needs_collective(put: &Put) -> Option<&'static str> {
    match (&put.entity, &*put.attribute) {
        (Entity::Node(_), RENAMED_FROM) => Some("rename nodes"),
        (Entity::Node(_), PRESENT) if put.value.is_none() => Some("remove nodes"),
        (Entity::Node(_), _) | (Entity::Group(_), MOVED) => None,
        (Entity::Group(_), _) => Some("define or change groups"),
        (Entity::Settings, key) if key.starts_with(IMPORT_PREFIX) => None,
        (Entity::Settings, _) => Some("change the settings of the collective"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table of requests refuses these first, so no request gets this far.
    #[test]
    fn a_site_alone_defines_nodes_but_neither_removes_nor_renames_them() {
        let entity = Entity::Node(NodeName::new("n1").expect("a valid name"));
        for (attribute, value, expected) in [
            (PRESENT, Some("1"), false),
            (PRESENT, None, true),
            (RENAMED_FROM, Some("n2"), true),
            ("custom.a", None, false),
        ] {
            let put = Put { entity: entity.clone(), attribute: attribute.into(), value: value.map(str::to_owned) };
            assert_eq!(needs_collective(&put).is_some(), expected, "{put:?}");
        }
    }
}
