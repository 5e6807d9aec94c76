//! Decides which nodes and groups `--prune` removes, and whether that needs a confirmation.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::text::fold_for_people;
use collective_api::{
    ErrorCode, ImportReport, NODES_UNASKED_MAX, Note, Notes, Question, Refusal, Request, Right, Topic, call,
};
use collective_db::{Entity, ReservationRecord};
use collective_import::{Coverage, Inventory, Pruning, Scope};
use collective_nodes::attributes::{self, EVERYTHING, GROUPS, Owner, Source, listed};
use collective_nodes::{noderange, schema};
use collective_types::count::count;
use collective_types::name::{GroupName, NodeName};

use super::list_all;
use crate::lookups::{fold, some_of};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::refusals::{refuse_attribute, refuse_range};

/// The number of nodes that a script may remove even if they are most of those that the file covers.
const FEW: usize = 10;

/// The stored nodes that a file covers.
#[derive(Debug, Default)]
pub(super) struct Covered {
    /// The nodes to which a noderange limits pruning.
    range: Option<BTreeSet<NodeName>>,
    /// The covered nodes that the file lacks, in order.
    pub(super) missing: Vec<NodeName>,
    /// The number of all covered nodes, if any is missing.
    count: usize,
}

impl Planner {
    /// Finds the nodes that pruning covers. `earlier` is the scope of the file's earlier imports.
    pub(super) fn find_covered(&self, inventory: &Inventory, earlier: &Scope) -> Result<Covered, Refusal> {
        if !inventory.regroup {
            return Ok(Covered::default());
        }
        let range = self.pruned_range(inventory)?;
        if inventory.pruning.is_none() {
            return Ok(Covered { range, ..Covered::default() });
        }
        if range.is_none() && !inventory.is_complete() && inventory.groups.is_empty() && earlier.groups.is_empty() {
            let message = "--prune applies to the groups in the file, but the file defines none";
            let hint = "--prune=NODERANGE removes those of these nodes that are not in the file; preview it with \
                --dry-run";
            return Err(Refusal::new(ErrorCode::Usage, message, hint));
        }

        let is_covered = |node: &&NodeName| match &range {
            Some(range) => range.contains(*node),
            None => inventory.is_complete() || self.is_in(node, &inventory.scope) || self.is_in(node, earlier),
        };
        let lacking = self.values.nodes().filter(|node| !inventory.nodes.contains_key(*node));
        let mut missing: Vec<_> = lacking.filter(is_covered).cloned().collect();
        missing.sort_unstable();
        let count = if missing.is_empty() { 0 } else { self.values.nodes().filter(is_covered).count() };
        Ok(Covered { range, missing, count })
    }

    /// Returns whether a node is listed in a group of a scope.
    fn is_in(&self, node: &NodeName, scope: &Scope) -> bool {
        let mut groups = self.values.node_attribute(node, GROUPS).unwrap_or_default().split(',');
        groups.any(|group| scope.groups.contains(group))
    }

    /// Returns the nodes that both the noderange of `--prune` and that of the file select; none without a noderange.
    fn pruned_range(&self, inventory: &Inventory) -> Result<Option<BTreeSet<NodeName>>, Refusal> {
        // The user may have mistyped a name, unless the file is about to define it, or an import has removed it.
        let is_expected = |name: &str| {
            NodeName::new(name).is_ok_and(|node| inventory.nodes.contains_key(&node) || self.was_node(node))
                || inventory.scope.groups.contains(name.trim_start_matches('@'))
        };
        let typed = inventory.pruning.as_ref().and_then(|pruning| pruning.noderange.as_deref());
        let typed = typed.map(|text| self.select_despite_unknown(text, &is_expected)).transpose()?;

        let Coverage::Noderange(text) = &inventory.coverage else { return Ok(typed) };
        let mut recorded = self.select_despite_unknown(text, &|_| true)?;
        if let Some(typed) = typed {
            recorded.retain(|node| typed.contains(node));
        }
        Ok(Some(recorded))
    }

    /// Returns whether a node of this name was removed or renamed.
    fn was_node(&self, name: NodeName) -> bool {
        let entity = Entity::Node(name.clone());
        self.values.id(&entity) != entity
            || self.values.last_holder(&entity) != entity
            || self.values.absent_ids().any(|id| *id == name)
    }

    /// Resolves a noderange, ignoring the unknown names that are expected.
    fn select_despite_unknown(
        &self,
        text: &str,
        is_expected: &dyn Fn(&str) -> bool,
    ) -> Result<BTreeSet<NodeName>, Refusal> {
        let refusal = match self.select_nodes(text) {
            Ok(selection) => return Ok(selection.nodes.into_iter().collect()),
            Err(refusal) => refusal,
        };

        let parsed = noderange::parse(text).map_err(|error| refuse_range(&error))?;
        let found = noderange::expand_lenient(&parsed, &attributes::Nodes::new(&self.values));
        let found = found.map_err(|error| refuse_range(&error))?;
        // An excluded group may have been renamed, and its nodes would then be removed.
        let is_wider = !found.names.is_empty() && parsed.excludes_any(&found.unknown);
        if found.unknown.is_empty() || is_wider || !found.unknown.iter().all(|name| is_expected(name)) {
            return Err(refusal);
        }
        Ok(found.names.iter().filter_map(|name| NodeName::new(name).ok()).collect())
    }

    /// Returns the nodes and groups whose values a native file covers; none if it covers all.
    pub(super) fn owners_to_prune(&self, inventory: &Inventory, covered: &Covered) -> Option<BTreeSet<Owner>> {
        if !inventory.is_complete() {
            return None;
        }
        let range = covered.range.as_ref()?;

        // The values of a group also belong to its nodes outside the noderange.
        let mut groups = inventory.groups.clone();
        groups.retain(|group| self.values.group_attribute(group, attributes::NODERANGE).is_none());
        for node in self.values.nodes().filter(|node| !range.contains(*node)) {
            for group in self.listed_groups(node) {
                groups.remove(&group);
            }
        }
        Some(range.iter().cloned().map(Owner::Node).chain(groups.into_iter().map(Owner::Group)).collect())
    }

    fn listed_groups(&self, node: &NodeName) -> Vec<GroupName> {
        listed(self.values.node_attribute(node, GROUPS).unwrap_or_default())
    }

    /// Puts the nodes and groups to remove into the report, and notes on those that stay into the inventory. Returns the
    /// question about the removal.
    ///
    /// # Errors
    /// [`ErrorCode::NeedsForce`] if the request lists the nodes that may be removed, and lacks one.
    pub(super) fn decide_removal(
        &self,
        inventory: &mut Inventory,
        covered: &Covered,
        report: &mut ImportReport,
        dry_run: bool,
    ) -> Result<Option<Question>, Refusal> {
        let Some(pruning) = inventory.pruning.clone() else { return Ok(None) };
        let renamed: BTreeSet<_> = report.renames.iter().map(|rename| &rename.from).collect();
        let mut gone: Vec<_> = covered.missing.iter().filter(|node| !renamed.contains(node)).cloned().collect();

        // A dropped row may be that of a node which now seems to be missing.
        if inventory.has_dropped_rows {
            let note = Note::caution("--prune removes no nodes, because the file has invalid entries");
            inventory.warnings.push(note);
            return Ok(None);
        }

        if inventory.skip_unreachable {
            let skipped: Vec<_> = gone.extract_if(.., |node| self.is_unreachable(node)).collect();
            if !skipped.is_empty() {
                let names = list_all(&skipped);
                inventory.warnings.push(Note::caution(format!("not removed because of a partition: {names}")));
            }
        }
        report.reserved_nodes = self.take_reserved(&mut gone, &pruning, &mut inventory.warnings);
        if inventory.coverage == Coverage::Everything && covered.range.is_none() && !inventory.new_only {
            report.removed_groups = self.missing_groups(inventory, &gone);
        }
        report.removed_nodes = gone;
        report.doubt = self.doubt(inventory, &pruning, covered, report);

        if !report.removed_nodes.is_empty() {
            let nodes = count(report.removed_nodes.len(), "node");
            let names = list_all(&report.removed_nodes);
            inventory.warnings.push(format!("to be removed because they are missing from the file: {nodes}: {names}"));
        }
        let unconfirmed = report.removed_nodes.iter().find(|node| !pruning.confirmed.contains(*node));
        if let Some(node) = unconfirmed
            && !pruning.confirmed.is_empty()
            && !dry_run
        {
            let message = format!("{node} would be removed too, which was not confirmed");
            return Err(Refusal::new(ErrorCode::NeedsForce, message, "nothing was changed; repeat the import"));
        }
        Ok(report.has_removals().then(|| question_on(&pruning, report)))
    }

    /// Takes the reserved nodes off the list and returns them, unless the user has asked for their removal.
    fn take_reserved(&self, gone: &mut Vec<NodeName>, pruning: &Pruning, notes: &mut Notes) -> Vec<NodeName> {
        let mut kept = BTreeMap::<_, Vec<_>>::new();
        gone.retain(|node| {
            if pruning.anyway || pruning.confirmed.contains(node) {
                return true;
            }
            let Some(found) = ReservationRecord::in_force(&self.values, node, self.now).next() else { return true };
            kept.entry((found.by, found.reason)).or_default().push(node.clone());
            false
        });

        // Other users see only the reservations of their own nodes.
        let may_look = self.has_right(&Right::Look);
        for ((by, reason), nodes) in &kept {
            let details = if may_look { format!(" by {by} ({reason})") } else { String::new() };
            let nodes = some_of(nodes);
            notes.push(Note::caution(format!(
                "{nodes}: missing from the file, but reserved{details}; not removed without --anyway"
            )));
        }
        kept.into_values().flatten().collect()
    }

    /// Returns the groups that a native file lacks, except those of the nodes that the import leaves as they are.
    fn missing_groups(&self, inventory: &Inventory, gone: &[NodeName]) -> Vec<GroupName> {
        let is_missing = |group: &&GroupName| group.as_str() != EVERYTHING && !inventory.groups.contains(*group);
        let mut groups: BTreeSet<_> = self.values.groups().filter(is_missing).cloned().collect();
        if groups.is_empty() {
            return Vec::new();
        }

        for node in self.values.nodes().filter(|node| gone.binary_search(node).is_err()) {
            if !inventory.nodes.contains_key(node) || (inventory.skip_unreachable && self.is_unreachable(node)) {
                for group in self.listed_groups(node) {
                    groups.remove(&group);
                }
            }
        }
        groups.into_iter().collect()
    }

    /// Returns why a removal may be a mistake.
    fn doubt(
        &self,
        inventory: &Inventory,
        pruning: &Pruning,
        covered: &Covered,
        report: &ImportReport,
    ) -> Option<String> {
        let gone = &report.removed_nodes;
        if !gone.is_empty() && inventory.is_partial {
            return Some("the file is only one page of a longer list".to_owned());
        }

        let are_many = gone.len() > NODES_UNASKED_MAX || (gone.len() > FEW && gone.len() * 2 > covered.count);
        if are_many || (!gone.is_empty() && inventory.nodes.is_empty()) {
            return Some(format!("the file lacks {} of {} nodes", gone.len(), covered.count));
        }

        // This may be another file of the same name, or one that was never meant to be the whole inventory.
        let outside: Vec<_> = gone.iter().filter(|node| !self.is_in(node, &inventory.scope)).cloned().collect();
        if pruning.noderange.is_none() && !outside.is_empty() {
            return Some(format!("no group of the file contains {}", some_of(&outside)));
        }

        let has_secrets = |group: &&GroupName| self.values.group_attributes(group).any(|it| schema::is_sealed(it.0));
        let group = report.removed_groups.iter().find(has_secrets)?;
        Some(format!("the group {group} has secrets, which the file cannot bring back"))
    }

    /// Adds the removal of the nodes and groups in a report to a plan.
    pub(super) fn add_removal(&self, report: &ImportReport, plan: &mut PlannedWrite) -> Result<(), Refusal> {
        let mut removal = PlannedWrite::default();
        if !report.removed_nodes.is_empty() {
            let nodes = fold(&report.removed_nodes);
            removal = self.plan(Request::RemoveNodes(call::RemoveNodes { nodes, dry_run: plan.dry_run, yes: true }))?;
        }

        if !report.removed_groups.is_empty() {
            let owners: Vec<_> = report.removed_groups.iter().cloned().map(Owner::Group).collect();
            let mut changes = attributes::plan_remove(&self.values, &owners).map_err(|it| refuse_attribute(&it))?;
            // Their nodes are removed too, or get their groups from the file.
            changes.retain(|(owner, ..)| matches!(owner, Owner::Group(_)));
            let (puts, _) = self.puts_of(changes)?;
            removal.bookkeeping.extend(self.remember_credentials(&puts));
            removal.notes.extend(self.notes_on_rights(&puts));
            removal.puts.extend(puts);
        }

        // The plan may have marked a group that its nodes leave.
        let removed: BTreeSet<_> = report.removed_groups.iter().cloned().map(Entity::Group).collect();
        plan.puts.retain(|put| !removed.contains(&put.entity));
        plan.puts.append(&mut removal.puts);
        plan.bookkeeping.append(&mut removal.bookkeeping);
        plan.notes.append(&mut removal.notes);
        Ok(())
    }
}

fn question_on(pruning: &Pruning, report: &ImportReport) -> Question {
    let nodes = fold_for_people(report.removed_nodes.iter().map(NodeName::as_str));
    let groups = fold_for_people(report.removed_groups.iter().map(GroupName::as_str));
    let lines = [("nodes", nodes), ("groups", groups)].into_iter().filter(|(_, names)| !names.is_empty());
    let lines = lines.map(|(kind, names)| format!("{kind} that are missing from the file: {names}"));

    let removed = report.count_removed();
    let Some(doubt) = &report.doubt else {
        let question = Question::new(Topic::Pruning, format!("{removed} would be removed"));
        return question.showing(lines).asking(format!("Remove {removed}?"));
    };
    // A sender that lists the nodes has dispelled the doubt.
    let topic = if pruning.confirmed.is_empty() { Topic::DoubtfulPruning } else { Topic::Pruning };
    let question = Question::new(topic, format!("{removed} would be removed, but {doubt}"));
    question.showing(lines).asking(format!("Remove {removed}, although {doubt}?"))
}
