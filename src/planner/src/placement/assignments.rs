//! Makes every write of `collective.manager` move its nodes, whichever request plans it.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Note, Notes, Refusal};
use collective_db::internal_keys::DRAIN_PREFIX;
use collective_db::{Entity, Put};
use collective_nodes::schema::MANAGER;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Member;

use crate::lookups::{nodes_of, some_of};
use crate::placement::assignment_records::ASSIGNMENT;
use crate::placement::manager_records::put_record;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::rights::needs::check_may_move;

impl Planner {
    /// Adds what makes the assignments of a plan take effect, and notes on those that have to wait.
    ///
    /// A value that is set already counts only if `is_typed`: repeating an import or a restore moves nothing.
    ///
    /// # Errors
    /// A refusal if the user may not move the nodes of such a value.
    pub(crate) fn complete_assignments(&self, plan: &mut PlannedWrite, is_typed: bool) -> Result<(), Refusal> {
        // A rename only carries the values to another name.
        if plan.stored_as.is_some() {
            return Ok(());
        }

        // Each assignment gets a new label, which is pending until the assigned member has taken the node.
        let mut assigned: BTreeMap<MemberName, BTreeSet<NodeName>> = BTreeMap::new();
        let mut repeated = Vec::new();
        let mut reported = Vec::new();
        for put in plan.puts.iter().chain(&plan.unchanged).filter(|put| &*put.attribute == MANAGER) {
            let Some(member) = put.value.as_deref().and_then(|name| MemberName::new(name).ok()) else { continue };
            let is_repeated = self.values.get(&put.entity, MANAGER) == put.value.as_deref();
            if is_repeated && !is_typed {
                continue;
            }

            let nodes = self.present_nodes_of(&put.entity);
            if is_repeated {
                repeated.extend(nodes.iter().cloned());
            }
            let label = Put::new(put.entity.clone(), ASSIGNMENT, Some(self.label()));
            if is_repeated && nodes.iter().any(|node| self.is_unreachable(node)) {
                // Only their site knows whether these nodes have failed over, so this counts as a change.
                plan.changes.push(format!("{}: assigned to {member} again", put.entity));
                reported.push(label);
            } else if !matches!(put.entity, Entity::Node(_)) || self.values.entity(&put.entity).is_some() {
                // A new node has had no failover, and needs no label.
                plan.unreported.push(label);
            }
            assigned.entry(member).or_default().extend(nodes);
        }

        // The review has only seen the values that change.
        if let Some(person) = self.person()
            && !repeated.is_empty()
        {
            check_may_move(&self.values, person, &repeated)?;
        }
        plan.puts.extend(reported);

        // End the failovers from the assigned members, and explain why nodes do not move at once.
        for (name, nodes) in assigned {
            for put in nodes.iter().filter_map(|node| self.end_failover(node, &name)) {
                plan.changes.push(format!("{}: returns to {name}", put.entity));
                plan.puts.push(put);
            }
            if let Some(member) = self.roster.by_name(&name) {
                plan.notes.extend(self.notes_on_assignment(member, nodes, plan.dry_run));
            }
        }
        Ok(())
    }

    /// Returns a node itself, or the nodes that a group has before the write.
    fn present_nodes_of(&self, entity: &Entity) -> Vec<NodeName> {
        match entity {
            Entity::Node(node) => vec![node.clone()],
            Entity::Group(group) => nodes_of(&self.values, &format!("@{group}")).unwrap_or_default(),
            Entity::Settings => Vec::new(),
        }
    }

    /// Returns the record that lets a node return to the member from which it has failed over. Its manager would write
    /// that too, but only after the command has ended.
    fn end_failover(&self, node: &NodeName, member: &MemberName) -> Option<Put> {
        let entity = Entity::Node(node.clone());
        if self.values.entity(&entity).is_none() || self.is_unreachable(node) {
            return None;
        }
        let record = self.record(&entity).filter(|record| record.despite.as_ref() == Some(member))?;
        Some(put_record(&entity, &ManagerRecord { despite: None, to: None, ..record }))
    }

    /// Explains why a member does not take its nodes now.
    fn notes_on_assignment(&self, member: &Member, nodes: BTreeSet<NodeName>, dry_run: bool) -> Notes {
        let Member { id, name, .. } = member;
        if !member.role.manages() {
            let note = Note::info(format!("{name} is a witness, and takes no nodes until"));
            return [note.with_command(format!("collective member role {name} voter"))].into();
        }

        // These obstacles remain until an administrator acts.
        let mut notes = Notes::new();
        let is_foreign = |node: &NodeName| self.site_of(node).is_some_and(|site| !site.members.contains(id));
        let foreign: Vec<_> = nodes.into_iter().filter(is_foreign).collect();
        if !foreign.is_empty() {
            notes.push(format!("{name} cannot manage {}: only members of their site can", some_of(&foreign)));
        }
        if self.values.get(&Entity::Settings, &format!("{DRAIN_PREFIX}{id}")).is_some() {
            notes.push(
                Note::info(format!("{name} is draining, and takes no nodes until"))
                    .with_command(format!("collective member undrain {name}")),
            );
        }

        // These end when the member recovers. Only the first one that applies is named.
        let nodes_move = if dry_run { "the nodes would move" } else { "its nodes move" };
        if let Some(site) = self.roster.sites().of_member(*id)
            && self.sites.unreachable.contains_key(&site.name)
        {
            notes.push(format!(
                "{name} is at the unreachable site {}; {nodes_move} to it when it reconnects",
                site.name
            ));
        } else if self.down.contains(id) {
            notes.push(format!("{name} is down; {nodes_move} to it when it returns"));
        } else if self.unfit.contains(id) {
            notes.push(format!("{name} is unfit; {nodes_move} to it when it is repaired"));
        }
        notes
    }
}
