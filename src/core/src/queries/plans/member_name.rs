//! Plans the writes that replace references to a member's old name after it is renamed.

use std::collections::BTreeSet;

use collective_db::{Entity, Put};
use collective_nodes::noderange;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::manager_record::ManagerRecord;
use collective_types::name::{MemberName, NodeName};

use crate::queries::planner::Planner;
use crate::queries::plans::PlannedWrite;

/// Maximum number of groups and nodes that a note lists.
const LISTED_MAX: usize = 5;

impl Planner {
    /// Plans the puts that replace a member's old name. A note lists the nodes and groups whose ranges include it.
    pub(crate) fn plan_member_name(&self, from: &MemberName, to: &MemberName) -> PlannedWrite {
        let mut puts = Vec::new();
        let mut ranges = BTreeSet::new();
        // An unreachable site has no use for the name: it has no such member.
        let is_reached =
            |node: &&NodeName| self.site_of(node).is_none_or(|site| !self.sites.unreachable.contains_key(&site.name));
        let nodes = self.values.nodes().filter(is_reached).map(|node| (Entity::Node(node.clone()), node.to_string()));
        let groups = self.values.groups().map(|group| (Entity::Group(group.clone()), format!("group {group}")));
        for (entity, called) in nodes.chain(groups) {
            let mut put = |attribute: &'static str, value: String| {
                puts.push(Put { entity: entity.clone(), attribute: attribute.into(), value: Some(value) });
            };
            if self.values.get(&entity, MANAGER) == Some(from.as_str()) {
                put(MANAGER, to.to_string());
            }
            if let Some(list) = self.values.get(&entity, CANDIDATES) {
                let words = || list.split(',').map(str::trim);
                if words().any(|word| word == from.as_str()) {
                    let follow = |word| if word == from.as_str() { to.as_str() } else { word };
                    put(CANDIDATES, words().map(follow).collect::<Vec<_>>().join(","));
                } else if means(list, from) {
                    ranges.insert(called);
                }
            }
            let named = |record: &ManagerRecord| {
                let also = [&record.despite, &record.to];
                record.value == *from || also.into_iter().flatten().any(|name| name == from)
            };
            if let Some(record) = self.record(&entity).filter(named) {
                let follow = |name: MemberName| if name == *from { to.clone() } else { name };
                let ManagerRecord { value, by, token, despite, to } = record;
                let (despite, to) = (despite.map(follow), to.map(follow));
                put(
                    ManagerRecord::ATTRIBUTE,
                    ManagerRecord { value: follow(value), by, token, despite, to }.to_string(),
                );
            }
        }
        let mut notes = Vec::new();
        if !ranges.is_empty() {
            let more = ranges.len().saturating_sub(LISTED_MAX);
            let listed = ranges.into_iter().take(LISTED_MAX).collect::<Vec<_>>().join(", ");
            let more = if more == 0 { String::new() } else { format!(" and {more} more") };
            notes.push(format!(
                "{CANDIDATES} of {listed}{more} is a range that included {from}; check that it includes {to}"
            ));
        }
        // The audit record of the rename covers these puts, and they cannot be undone.
        PlannedWrite {
            stored_as: Some(puts),
            message: format!("{from} is now called {to}"),
            notes,
            ..PlannedWrite::default()
        }
    }
}

/// Returns whether an expression over members includes a name, with brackets or without.
fn means(expression: &str, name: &MemberName) -> bool {
    let Ok(parsed) = noderange::parse(expression) else { return false };
    noderange::expand_names(&parsed).is_ok_and(|names| names.iter().any(|found| **found == *name.as_str()))
}
