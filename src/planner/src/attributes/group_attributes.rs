//! Reads the attributes of all groups at once, for exports.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{AttributeValue, EntityAttributes, Refusal, call};
use collective_nodes::attributes::{EVERYTHING, NODERANGE, NODES, Nodes, Source};
use collective_nodes::noderange::Universe;
use collective_nodes::{schema, secrets};
use collective_types::name::{AttributeName, GroupName};

use crate::lookups::snapshot::ReadSnapshot;
use crate::requests::Query;

impl Query for call::GroupAttributes {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let universe = Nodes::new(&snapshot.values);
        let names = universe.names();
        let groups: BTreeSet<_> = snapshot.values.groups().cloned().chain(GroupName::new(EVERYTHING)).collect();
        let mut entries = Vec::with_capacity(groups.len());
        for group in groups {
            let mut values = BTreeMap::new();
            for (name, value) in snapshot.values.group_attributes(&group).filter(|(name, _)| !schema::is_internal(name))
            {
                values.insert(name, with_value(secrets::shown(name, value).to_owned()));
            }
            if values.contains_key(NODERANGE) {
                let nodes = match universe.group(group.as_str()) {
                    Ok(places) => {
                        let nodes: Vec<_> = places.into_iter().flatten().map(|place| names[place as usize]).collect();
                        with_value(nodes.join(","))
                    }
                    Err(problem) => AttributeValue { problem: Some(problem.to_string()), ..AttributeValue::default() },
                };
                values.insert(NODES, nodes);
            }
            let values = values.into_iter().filter_map(|(name, value)| Some((AttributeName::new(name).ok()?, value)));
            entries.push(EntityAttributes { node: group.to_string(), attributes: values.collect() });
        }
        Ok(snapshot.with_entries(entries))
    }
}

fn with_value(value: String) -> AttributeValue {
    AttributeValue { value: Some(value), ..AttributeValue::default() }
}
