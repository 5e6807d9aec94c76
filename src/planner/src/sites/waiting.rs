//! Makes the nodes of a lost site wait for it, and keeps them waiting.
//!
//! Any other member would reach other machines at their addresses. A waiting node therefore has a blank
//! `collective.manager`, and the candidates `@site.NAME`, which select no member. A site overrides candidates that
//! name none of its members, so the values can be written before the site ends, and removed after it was added again.
//! At no moment may another member take the node.

use std::collections::BTreeMap;

use collective_api::{ErrorCode, LostSite, Note, Refusal};
use collective_db::internal_keys::{PLACEMENT_BEFORE_WAITING, RENAMED_FROM};
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::{Changed, Owner, PRESENT, Source, effective};
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::{Roster, Site};
use collective_types::safeguards::LOST_NODES_WAIT;
use serde::{Deserialize, Serialize};

use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::{PlannedWrite, ValueSource};
use crate::sites::lost;

/// The own placement attributes that a waiting node gets back with its site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct OwnPlacement {
    candidates: Option<String>,
    manager: Option<String>,
}

impl OwnPlacement {
    /// Returns the values that a node has, or had before it began to wait.
    fn of(values: &Values, node: &NodeName) -> Self {
        let own = |attribute| values.get(&Entity::Node(node.clone()), attribute);
        if own_awaited_site(values, node).is_some() {
            return own(PLACEMENT_BEFORE_WAITING).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
        }
        Self { candidates: own(CANDIDATES).map(str::to_owned), manager: own(MANAGER).map(str::to_owned) }
    }
}

/// What a write does to one node, as far as its placement is concerned.
#[derive(Debug, Default)]
struct Edit {
    is_defined: bool,
    is_removed: bool,
    candidates: Option<Put>,
    manager: Option<Put>,
}

impl Edit {
    fn new_candidates(&self) -> Option<&str> {
        self.candidates.as_ref()?.value.as_deref()
    }

    fn has_new_manager(&self) -> bool {
        self.manager.as_ref().and_then(|put| put.value.as_deref()).is_some_and(|name| !name.is_empty())
    }

    fn apply_to(self, before: OwnPlacement) -> OwnPlacement {
        OwnPlacement {
            candidates: self.candidates.map_or(before.candidates, |put| put.value),
            manager: self.manager.map_or(before.manager, |put| put.value),
        }
    }
}

/// Returns the site for which a node waits.
pub fn awaited_site(values: &Values, roster: &Roster, node: &NodeName) -> Option<SiteName> {
    if roster.sites().of_id(values.node_id(node)).is_some() {
        return None;
    }
    own_awaited_site(values, node)
}

/// Returns the nodes that wait for a lost site.
pub fn waiting_nodes(values: &Values, roster: &Roster, site: &LostSite) -> Vec<NodeName> {
    let mut nodes = lost::node_names(site);
    nodes.retain(|node| awaited_site(values, roster, node).as_ref() == Some(&site.name));
    nodes
}

/// Returns the puts that must be stored before a site of the roster is lost. There are none once they are.
pub fn puts_for_loss(values: &Values, roster: &Roster, site: &Site) -> Vec<Put> {
    let mut puts = lost::put_record(values, &lost::record_for(values, roster, site));
    let nodes: Vec<_> = nodes_of(values, roster, site).collect();
    for node in LOST_NODES_WAIT.prefers(nodes, Vec::new) {
        puts.extend(puts_to_wait(values, node, &site.name, &OwnPlacement::of(values, node)));
    }
    puts
}

/// Returns the puts that end the wait of the nodes which a site owns, and delete the records that it replaces.
pub fn puts_for_return(values: &Values, roster: &Roster, site: &Site) -> Vec<Put> {
    let mut puts = Vec::new();
    for record in lost::records(values) {
        // The site may have been added under another name.
        if record.name == site.name || lost::node_names(&record).iter().all(|node| site.nodes.contains(node)) {
            puts.extend(lost::delete_record(values, &record.name));
        }
    }

    for node in nodes_of(values, roster, site).filter(|node| own_awaited_site(values, node).is_some()) {
        let entity = Entity::Node(node.clone());
        let OwnPlacement { candidates, manager } = OwnPlacement::of(values, node);
        puts.push(Put::new(entity.clone(), CANDIDATES, candidates));
        // A manager that was chosen since the site returned is newer.
        if values.get(&entity, MANAGER) == Some("") {
            puts.push(Put::new(entity.clone(), MANAGER, manager));
        }
        puts.push(Put::new(entity, PLACEMENT_BEFORE_WAITING, None));
    }
    puts
}

impl Planner {
    /// Returns the puts that store a site of a backup as lost. There are none if this collective knows it.
    pub(crate) fn restore_site(&self, site: &LostSite) -> Vec<Put> {
        let mut nodes = lost::node_names(site);
        nodes.retain(|node| self.site_of(node).is_none());
        let is_known =
            self.roster.sites().get(&site.name).is_some() || lost::record(&self.values, &site.name).is_some();
        if is_known || nodes.is_empty() {
            return Vec::new();
        }

        let mut puts = lost::put_record(&self.values, site);
        for node in nodes.iter().filter(|node| self.values.node_exists(node)) {
            puts.extend(puts_to_wait(&self.values, node, &site.name, &OwnPlacement::of(&self.values, node)));
        }
        puts
    }

    /// Adjusts a write, so that only new candidates end the wait of a node, and new nodes of a lost site wait too.
    ///
    /// # Errors
    /// A refusal if the user assigns a manager to a node that still waits, or renames one out of its site.
    pub(crate) fn keep_nodes_waiting(&self, plan: &mut PlannedWrite, source: ValueSource) -> Result<(), Refusal> {
        plan.puts.iter().try_for_each(|put| self.check_rename_at_lost_site(put))?;
        // A rename moves all values as they are.
        if plan.stored_as.is_some() || !plan.puts.iter().any(is_about_placement) {
            return Ok(());
        }
        let is_restore = source == ValueSource::Past && !plan.is_undo && !self.is_undo();
        let lost_names = self.names_of_lost_sites();
        let may_wait =
            |node: &NodeName| lost_names.contains_key(node) || own_awaited_site(&self.values, node).is_some();
        let edits = edits_of(&self.values, &plan.puts, may_wait);

        let mut waiting: BTreeMap<NodeName, (SiteName, OwnPlacement)> = BTreeMap::new();
        for (node, edit) in edits {
            // A restore may bring back candidates from before the loss.
            let may_begin_to_wait = edit.is_defined || (is_restore && edit.candidates.is_some());
            let mut site = awaited_site(&self.values, &self.roster, &node);
            if site.is_none() && may_begin_to_wait {
                site = lost_names.get(&node).cloned();
            }
            let waits_by_itself = edit.new_candidates().and_then(LostSite::awaited_by).is_some();
            let Some(site) = site else { continue };
            if edit.is_removed || waits_by_itself {
                continue;
            }

            if self.sets_candidates_anew(&node, &edit, source) {
                if edit.manager.is_none() && self.values.node_attribute(&node, MANAGER) == Some("") {
                    plan.puts.push(Put::new(Entity::Node(node), MANAGER, None));
                }
            } else if source == ValueSource::Typed && !edit.is_defined && edit.has_new_manager() {
                let message = format!("{node} waits for site {site}, so it cannot get a manager");
                return Err(Refusal::new(ErrorCode::BadData, message, ways_to_end_the_wait(node.as_str())));
            } else {
                let before = OwnPlacement::of(&self.values, &node);
                waiting.insert(node, (site, edit.apply_to(before)));
            }
        }
        self.replace_placements(plan, &waiting);
        Ok(())
    }

    /// Refuses a rename into or out of the names of a lost site. The site returns for those names, so it would leave a
    /// waiting node behind, or take a node of another network.
    fn check_rename_at_lost_site(&self, put: &Put) -> Result<(), Refusal> {
        let (Entity::Node(new), RENAMED_FROM, Some(old)) = (&put.entity, &*put.attribute, &put.value) else {
            return Ok(());
        };
        let Ok(old) = &NodeName::new(old) else { return Ok(()) };

        let lost_names = self.names_of_lost_sites();
        let is_lost = |site: &&SiteName| self.roster.sites().get(site).is_none();
        let (from, to) = (lost_names.get(old).filter(is_lost), lost_names.get(new).filter(is_lost));
        let (message, site) = match (awaited_site(&self.values, &self.roster, old), to) {
            (Some(site), _) if from != to => (format!("{old} waits for site {site}, which lacks the name {new}"), site),
            (None, Some(site)) if from != to => {
                (format!("the name {new} belongs to the lost site {site}, but {old} does not"), site.clone())
            }
            _ => return Ok(()),
        };
        let hint = format!("choose another name, or first add site {site} again as `collective status` shows");
        Err(Refusal::new(ErrorCode::BadData, message, hint))
    }

    /// Returns whether a write chooses new candidates for a node, and does not only bring back earlier ones.
    fn sets_candidates_anew(&self, node: &NodeName, edit: &Edit, source: ValueSource) -> bool {
        match source {
            ValueSource::Typed if edit.is_defined => edit.new_candidates().is_some(),
            ValueSource::Typed => edit.candidates.is_some(),
            // An inventory file that was written before the loss has the candidates of that time.
            ValueSource::File if !edit.is_defined => {
                let own = OwnPlacement::of(&self.values, node).candidates;
                let former =
                    Changed::new(&self.values, [(Owner::Node(node.clone()), CANDIDATES, own.as_deref())].into_iter());
                let former = effective(&former, node, CANDIDATES).map(|found| found.value);
                edit.new_candidates().is_some_and(|new| Some(new) != former)
            }
            ValueSource::File | ValueSource::Past => false,
        }
    }

    /// Replaces what a plan does to the placement of waiting nodes. Their own values are stored for the site's return.
    fn replace_placements(&self, plan: &mut PlannedWrite, waiting: &BTreeMap<NodeName, (SiteName, OwnPlacement)>) {
        plan.puts.retain(|put| {
            let is_placement = matches!(&*put.attribute, CANDIDATES | MANAGER | PLACEMENT_BEFORE_WAITING);
            !(is_placement && matches!(&put.entity, Entity::Node(node) if waiting.contains_key(node)))
        });

        let mut by_site: BTreeMap<&SiteName, Vec<NodeName>> = BTreeMap::new();
        for (node, (site, placement)) in waiting {
            plan.puts.extend(puts_to_wait(&self.values, node, site, placement));
            by_site.entry(site).or_default().push(node.clone());
        }
        for (site, nodes) in by_site {
            plan.notes.push(Note::caution(format!(
                "without a manager until site {site} is added again: {}",
                some_of(&nodes)
            )));
        }
    }

    /// Returns the lost site of each name that no other site has taken.
    fn names_of_lost_sites(&self) -> BTreeMap<NodeName, SiteName> {
        let mut sites = BTreeMap::new();
        for record in lost::records(&self.values) {
            let mut nodes = lost::node_names(&record);
            nodes.retain(|node| self.roster.sites().of_name(node).is_none_or(|owner| owner.name == record.name));
            sites.extend(nodes.into_iter().map(|node| (node, record.name.clone())));
        }
        sites
    }
}

/// Returns the refusal of an action on a waiting node.
pub fn refuse_waiting(node: &NodeName, site: &SiteName) -> Refusal {
    let message = format!("{node} has no manager, because it waits for site {site}");
    Refusal::new(ErrorCode::TryAgain, message, ways_to_end_the_wait(node.as_str()))
}

/// Returns the hint for waiting nodes.
pub(crate) fn ways_to_end_the_wait(nodes: &str) -> String {
    format!(
        "add the site again as `collective status` shows, or name members on its network: collective attrib {nodes} \
         {CANDIDATES}=MEMBERS"
    )
}

/// Returns the site that the own candidates of a node name, even if a site owns the node.
fn own_awaited_site(values: &Values, node: &NodeName) -> Option<SiteName> {
    LostSite::awaited_by(values.node_attribute(node, CANDIDATES)?)
}

/// Returns the existing nodes of a site.
fn nodes_of<'a>(values: &'a Values, roster: &'a Roster, site: &'a Site) -> impl Iterator<Item = &'a NodeName> {
    // The ID decides, and may belong to a node with any name.
    let is_owned = |node: &&NodeName| roster.sites().of_id(values.node_id(node)).is_some_and(|it| it.name == site.name);
    values.nodes().filter(is_owned)
}

/// Returns the puts that make a node wait for a site, without those whose values it has.
fn puts_to_wait(values: &Values, node: &NodeName, site: &SiteName, placement: &OwnPlacement) -> Vec<Put> {
    let entity = Entity::Node(node.clone());
    let mut puts = vec![
        Put::new(entity.clone(), PLACEMENT_BEFORE_WAITING, serde_json::to_string(placement).ok()),
        // The candidates come first: a write may be split, and the site must not see a node that is parked.
        Put::new(entity.clone(), CANDIDATES, Some(LostSite::candidates_for(site))),
        Put::new(entity, MANAGER, Some(String::new())),
    ];
    puts.retain(|put| values.get(&put.entity, &put.attribute) != put.value.as_deref());
    puts
}

/// Returns whether a put may define, remove or place a node.
fn is_about_placement(put: &Put) -> bool {
    matches!(&*put.attribute, PRESENT | CANDIDATES | MANAGER)
}

/// Returns what puts do to the wanted nodes.
fn edits_of(values: &Values, puts: &[Put], is_wanted: impl Fn(&NodeName) -> bool) -> BTreeMap<NodeName, Edit> {
    let mut edits: BTreeMap<NodeName, Edit> = BTreeMap::new();
    for put in puts.iter().filter(|put| is_about_placement(put)) {
        let Entity::Node(node) = &put.entity else { continue };
        if !is_wanted(node) {
            continue;
        }
        let edit = edits.entry(node.clone()).or_default();
        match &*put.attribute {
            CANDIDATES => edit.candidates = Some(put.clone()),
            MANAGER => edit.manager = Some(put.clone()),
            _ if put.value.is_some() => edit.is_defined = !values.node_exists(node),
            _ => edit.is_removed = true,
        }
    }
    edits
}
