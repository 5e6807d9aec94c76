//! Plans the writes that replace references to a member's old name after it is renamed.

use std::collections::BTreeSet;

use collective_db::{Entity, Put};
use collective_nodes::noderange;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::manager_record::ManagerRecord;
use collective_types::name::MemberName;

use crate::data::manager_records::record_ahead;
use crate::view::CoreView;

impl CoreView<'_> {
    /// Returns the puts that replace a member's old name, and the nodes and groups whose ranges include the old name.
    pub(crate) fn named_anew(&self, from: &MemberName, to: &MemberName) -> (Vec<Put>, Vec<String>) {
        let mut puts = Vec::new();
        let mut ranges = BTreeSet::new();
        let nodes = self.data.documents.nodes().map(|node| (Entity::Node(node.clone()), node.to_string()));
        let groups = self.data.documents.groups().map(|group| (Entity::Group(group.clone()), format!("group {group}")));
        for (entity, called) in nodes.chain(groups) {
            let mut put = |attribute: &'static str, value: String| {
                puts.push(Put { entity: entity.clone(), attribute: attribute.into(), value: Some(value) });
            };
            if self.data.documents.get(&entity, MANAGER) == Some(from.as_str()) {
                put(MANAGER, to.to_string());
            }
            if let Some(list) = self.data.documents.get(&entity, CANDIDATES) {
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
            if let Some(record) = record_ahead(&self.data.documents, &entity).filter(named) {
                let follow = |name: MemberName| if name == *from { to.clone() } else { name };
                let ManagerRecord { value, by, token, despite, to } = record;
                let (despite, to) = (despite.map(follow), to.map(follow));
                put(
                    ManagerRecord::ATTRIBUTE,
                    ManagerRecord { value: follow(value), by, token, despite, to }.to_string(),
                );
            }
        }
        (puts, ranges.into_iter().collect())
    }
}

/// Returns whether an expression over members includes a name, with brackets or without.
fn means(expression: &str, name: &MemberName) -> bool {
    let Ok(parsed) = noderange::parse(expression) else { return false };
    noderange::expand_names(&parsed).is_ok_and(|names| names.iter().any(|found| **found == *name.as_str()))
}
