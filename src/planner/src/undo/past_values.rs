//! Rebuilds the values that a query about a past time needs.

use collective_api::Target;
use collective_db::internal_keys::NAME;
use collective_db::{ChangeHistory, Entity, Values};
use collective_nodes::attributes::{EVERYTHING, GROUPS, Source};
use collective_nodes::noderange::exclusions::noderange_of;
use collective_types::name::GroupName;
use collective_types::time::WallTime;

/// Returns the values at a time, at least those of the target and its groups; none if the history has a gap there.
pub(crate) fn values_at(past: &ChangeHistory, target: &Target, time: WallTime) -> Option<Values> {
    let word = match target {
        Target::Group(group) => group.as_str(),
        Target::Nodes(noderange) => noderange.strip_prefix('@').unwrap_or(noderange),
    };
    // Any other selection may depend on every node.
    let Some(group) = static_group_at(past, word, time) else { return past.values_at(time) };

    // A node with the name of the group takes precedence, and a rename may have given that name to any node.
    past.some_values_at(time, &|entity, attribute, value| match entity {
        Entity::Node(id) => {
            id.as_str() == word || attribute == NAME || (attribute == GROUPS && has_item(value, group.name()))
        }
        Entity::Group(_) | Entity::Settings => true,
    })
}

/// Returns the ID of the group that had a name at a time, if its nodes were those that listed it.
fn static_group_at(past: &ChangeHistory, name: &str, time: WallTime) -> Option<Entity> {
    // No node lists this group, because all belong to it.
    if name == EVERYTHING {
        return None;
    }

    let group = GroupName::new(name).ok()?;
    let groups = past.only_for([&Entity::Settings]).values_at(time)?;
    let is_static = groups.group_exists(&group) && noderange_of(&groups, &group).is_none();
    is_static.then(|| groups.id(&Entity::Group(group)))
}

/// Returns whether a list of groups has an item. It is much cheaper than parsing the list.
pub(super) fn has_item(list: &str, item: &str) -> bool {
    list.split(',').any(|other| other.trim() == item)
}
