//! Plans the writes that replace references to a member's old name after it is renamed.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::Notes;
use collective_db::{Entity, Put};
use collective_nodes::attributes::{Lineage, Origin};
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_protocols::election::Policy;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::{MemberName, NodeName};

use crate::placement::candidate_lists::MemberRename;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::sites::lost;

/// Maximum number of groups and nodes that a note lists.
const LISTED_MAX: usize = 5;
const POLICY: &str = "collective.managerpolicy";

impl Planner {
    /// Plans the puts that replace a member's old name. Notes show the candidate lists that needed more than that.
    pub(crate) fn plan_member_name(&self, from: &MemberName, to: &MemberName) -> PlannedWrite {
        let rename = MemberRename::new(from, to, self.roster.members().map(|member| member.name.clone()).collect());
        let ordered = self.owners_of_ordered_lists();
        // Thousands of nodes share a few lists.
        let mut new_lists = BTreeMap::new();

        // The nodes of an unreachable site are skipped, because the renamed member does not belong to that site.
        let is_reached =
            |node: &&NodeName| self.site_of(node).is_none_or(|site| !self.sites.unreachable.contains_key(&site.name));
        let nodes = self.values.nodes().filter(is_reached).map(|node| (Entity::Node(node.clone()), node.to_string()));
        let groups = self.values.groups().map(|group| (Entity::Group(group.clone()), format!("group {group}")));

        // The name may occur in the record of a site, in a pin, in a list of candidates, and in a manager record.
        let mut puts = lost::rename_member(&self.values, from, to);
        let mut notes = Notes::new();
        for (entity, called) in nodes.chain(groups) {
            let mut put = |attribute: &'static str, value: String| {
                puts.push(Put { entity: entity.clone(), attribute: attribute.into(), value: Some(value) });
            };
            if self.values.get(&entity, MANAGER) == Some(from.as_str()) {
                put(MANAGER, to.to_string());
            }
            if let Some(list) = self.values.get(&entity, CANDIDATES) {
                let is_ordered = ordered.contains(&entity);
                let new = new_lists.entry((list, is_ordered)).or_insert_with(|| rename.rewrite(list, is_ordered));
                if new != list {
                    put(CANDIDATES, new.clone());
                    if new.replace(to.as_str(), from.as_str()) != list {
                        notes.push(format!("{CANDIDATES} of {called} is now {new}, which selects the same members"));
                    }
                }
            }
            if let Some(record) = self.record(&entity).and_then(|record| renamed_record(record, from, to)) {
                put(ManagerRecord::ATTRIBUTE, record.to_string());
            }
        }

        if notes.len() > LISTED_MAX {
            let more = notes.split_off(LISTED_MAX).len();
            notes.push(format!("{CANDIDATES} was also rewritten for {more} more"));
        }

        // The audit record of the rename covers these puts, and they cannot be undone.
        PlannedWrite {
            stored_as: Some(puts),
            message: format!("{from} is now called {to}"),
            notes,
            ..PlannedWrite::default()
        }
    }

    /// Returns the nodes and groups for which the order of their candidates matters.
    fn owners_of_ordered_lists(&self) -> BTreeSet<Entity> {
        let is_ordered = |policy: Option<&str>| policy.map(Policy::from_attribute) == Some(Policy::Ordered);
        let groups = self.values.groups().cloned().map(Entity::Group);
        let mut owners: BTreeSet<_> = groups.filter(|group| is_ordered(self.values.get(group, POLICY))).collect();
        for node in self.values.nodes() {
            let lineage = Lineage::new(&self.values, node);
            if is_ordered(lineage.get(POLICY).map(|found| found.value)) {
                owners.extend(lineage.get(CANDIDATES).map(|found| match found.from {
                    Origin::Own => Entity::Node(node.clone()),
                    Origin::Group(group) => Entity::Group(group),
                }));
            }
        }
        owners
    }
}

/// Returns a manager record with a member's new name; `None` if it does not mention the member.
fn renamed_record(mut record: ManagerRecord, from: &MemberName, to: &MemberName) -> Option<ManagerRecord> {
    let mut is_mentioned = false;
    for name in [Some(&mut record.value), record.despite.as_mut(), record.to.as_mut()].into_iter().flatten() {
        if name == from {
            name.clone_from(to);
            is_mentioned = true;
        }
    }
    is_mentioned.then_some(record)
}
