//! Decides which sites a write needs, and what a partitioned site may write (R20).

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, Lock, Named, Refusal, Request};
use collective_db::internal_keys::{IMPORT_PREFIX, MOVED};
use collective_db::{Entity, PRESENT, Put, RENAMED_FROM};
use collective_nodes::attributes::{self, Assignment, NODES};
use collective_nodes::{noderange, schema};
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::Site;

use crate::leases::site::{UnreachableSite, outside_site};
use crate::planning::PreparedWrite;
use crate::queries::planner::Planner;
use crate::queries::plans::PlannedWrite;
use crate::view::CoreView;

/// What a request may do with the nodes of sites.
#[derive(Clone, Debug, Default)]
pub(crate) struct SiteAccess {
    /// This member's site, if the command runs there without the collective.
    pub(crate) alone_at: Option<SiteName>,
    /// The sites whose locks it shares; none if it holds no lock, and so writes nothing.
    locked: Option<BTreeSet<SiteName>>,
    pub(crate) unreachable: BTreeMap<SiteName, UnreachableSite>,
}

impl CoreView<'_> {
    /// Returns the access of a command with these locks.
    pub(crate) fn site_access(&self, locks: Option<(Lock, &BTreeSet<SiteName>)>) -> SiteAccess {
        let is_alone = locks.map_or(self.cx.is_autonomous, |(lock, _)| lock == Lock::Site);
        let own = self.cx.site().map(|site| site.name.clone());
        SiteAccess {
            alone_at: if is_alone { own } else { None },
            locked: locks.map(|(_, sites)| sites.clone()),
            unreachable: self.unreachable_sites(),
        }
    }

    /// Returns the sites whose quorums this member does not reach.
    pub(crate) fn unreachable_sites(&self) -> BTreeMap<SiteName, UnreachableSite> {
        let unreachable = |site: &Site| Some((site.name.clone(), self.leases.unreachable(self.cx, self.peers, site)?));
        self.cx.roster.sites().iter().filter_map(unreachable).collect()
    }
}

impl Planner {
    /// Returns the nodes that a request names, whether they exist or not. Even its errors depend on their sites' data.
    ///
    /// # Errors
    /// A refusal if a partitioned site finds no node for a noderange, which may select nodes outside by now.
    pub(crate) fn named_by(&self, request: &Request) -> Result<Vec<NodeName>, Refusal> {
        match request.named() {
            Named::Nothing | Named::Groups => Ok(Vec::new()),
            Named::Range(nodes) => self.named_in(nodes),
            Named::Node(node) => Ok(vec![node.clone()]),
            Named::Rename(node, to) => Ok(vec![node.clone(), to.clone()]),
            Named::Machines(machines) => Ok(machines.iter().map(|machine| machine.node.clone()).collect()),
        }
    }

    /// Like [`Self::named_by`], for the nodes that a request adds to groups or removes from them.
    pub(crate) fn members_named_by(&self, request: &Request) -> Result<Vec<NodeName>, Refusal> {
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

    /// Returns the sites of these nodes whose locks the command still needs.
    ///
    /// # Errors
    /// A refusal if this member does not reach the quorum of a node.
    pub(crate) fn sites_to_lock(&self, nodes: impl Iterator<Item = NodeName>) -> Result<BTreeSet<SiteName>, Refusal> {
        let (mut missing, mut last) = (BTreeSet::new(), None);
        for node in nodes {
            if last.as_ref() == Some(&node) {
                continue;
            }
            let node = &*last.insert(node);
            // The two differ only after a rename that crossed the adding of a site.
            let owners = [self.site_of(node), self.roster.sites().of_name(node)];
            if let Some(own) = &self.sites.alone_at {
                if owners.iter().any(|site| site.is_none_or(|site| site.name != *own)) {
                    return Err(outside_site(node, own));
                }
                continue;
            }
            let locked = self.sites.locked.as_ref();
            for site in
                owners.into_iter().flatten().filter(|site| locked.is_none_or(|locked| !locked.contains(&site.name)))
            {
                if let Some(unreachable) = self.sites.unreachable.get(&site.name) {
                    return Err(unreachable.refusal(Some(node)));
                }
                if locked.is_some() {
                    missing.insert(site.name.clone());
                }
            }
        }
        Ok(missing)
    }

    /// Like [`Self::sites_to_lock`], for a job of a site or of the collective.
    pub(super) fn site_to_lock(&self, site: Option<SiteName>) -> Result<Option<SiteName>, Refusal> {
        if let Some(own) = &self.sites.alone_at {
            return if site.as_ref() == Some(own) { Ok(None) } else { Err(refuse_alone(own, "control other jobs")) };
        }
        let Some(site) = site.filter(|site| self.roster.sites().get(site).is_some()) else { return Ok(None) };
        if self.sites.locked.as_ref().is_some_and(|locked| locked.contains(&site)) {
            return Ok(None);
        }
        match self.sites.unreachable.get(&site) {
            Some(unreachable) => Err(unreachable.refusal(None)),
            None => Ok(Some(site)),
        }
    }

    /// Like [`Self::sites_to_lock`], for the nodes that a plan writes. It also refuses what no lock allows.
    pub(crate) fn sites_to_lock_for(&self, plan: &PlannedWrite) -> Result<BTreeSet<SiteName>, Refusal> {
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
        self.sites_to_lock(nodes)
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
        let hint = format!("choose another name, or end the site first: collective site end {}", site.name);
        Err(Refusal::new(ErrorCode::BadData, message, hint))
    }

    /// Adds the notes that say where a plan is not in effect yet.
    pub(crate) fn note_sites(&self, plan: &mut PlannedWrite) {
        // Other settings only accompany changes of nodes.
        let is_of_settings = plan.puts.iter().all(|put| put.entity == Entity::Settings);
        let is_shared = |put: &Put| match put.entity {
            Entity::Node(_) => false,
            Entity::Group(_) => &*put.attribute == PRESENT || !schema::is_internal(&put.attribute),
            Entity::Settings => is_of_settings,
        };
        if let Some(site) = &self.sites.alone_at {
            plan.notes
                .extend((!plan.puts.is_empty()).then(|| format!("! stored only at site {site} until it reconnects")));
        } else if let Some(sites) = self.unreachable_names()
            && plan.puts.iter().any(is_shared)
        {
            plan.notes.push(format!("! may not be in effect at {sites} until the partition ends"));
        }
    }

    /// Makes a revocation wait for all sites, and fail if some are unreachable: it is only done when it is in effect there.
    pub(crate) fn await_sites(&self, write: &mut PreparedWrite) {
        let sites = self.roster.sites().iter().map(|site| &site.name);
        write.awaited_sites = sites.filter(|name| !self.sites.unreachable.contains_key(*name)).cloned().collect();
        write.shortfall = self.unreachable_names().map(|sites| {
            let message =
                format!("revoked in the collective, but may still be in effect at {sites} until the partition ends");
            Refusal::new(ErrorCode::Indeterminate, message, "to see the sites: collective site list")
        });
    }

    /// Returns the error for a request that could not be planned, allowing for what the other side of a partition may have.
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
            Some(sites) if *code == ErrorCode::NotFound && is_revocation(request) => {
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

pub(crate) const fn is_revocation(request: &Request) -> bool {
    matches!(request, Request::Revoke { .. } | Request::RevokeToken { .. })
}

/// Returns what a put does that a site cannot do alone, as in "it cannot ...".
fn needs_collective(put: &Put) -> Option<&'static str> {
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
