//! Relates the present names of nodes and groups to earlier ones, by their stable IDs.

use collective_api::{Refusal, Renames, Target, call};
use collective_db::internal_keys::NAME;
use collective_db::{Entity, Values};
use collective_nodes::attributes::Owner;

use crate::lookups::snapshot::ReadSnapshot;
use crate::lookups::{fold, owners};
use crate::requests::Query;

impl Query for call::Renames {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(all(&snapshot.values))
    }
}

/// Answers [`Request::Renames`](collective_api::Request::Renames).
pub(crate) fn all(values: &Values) -> Renames {
    let with_id = |entity: Entity| (values.id(&entity).name().to_owned(), entity.name().to_owned());
    let nodes = values.rows().filter(|(_, row)| row.get(NAME).is_some()).map(|(node, _)| Entity::Node(node.clone()));
    let groups = values.groups().cloned().map(Entity::Group).filter(|group| values.get(group, NAME).is_some());
    Renames { nodes: nodes.map(with_id).collect(), groups: groups.map(with_id).collect(), ..Renames::default() }
}

/// Returns the target for a history query. Names that were unknown at that time are treated as current names.
pub(crate) fn as_it_was(target: &Target, now: &Values, then: &Values) -> Target {
    let (Err(_), Ok(present)) = (owners(then, target), owners(now, target)) else { return target.clone() };
    let mut nodes = Vec::new();
    for owner in present {
        match owner {
            Owner::Node(node) => nodes.extend(then.node_name(now.node_id(&node)).cloned()),
            Owner::Group(group) => {
                if let Entity::Group(former) = then.name(&now.id(&Entity::Group(group))) {
                    return Target::Group(former);
                }
            }
        }
    }
    if nodes.is_empty() { target.clone() } else { Target::Nodes(fold(&nodes)) }
}
