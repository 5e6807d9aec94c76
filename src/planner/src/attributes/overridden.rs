//! Warns when a value set on a group does not apply to all its nodes, because a node's own value or an earlier group
//! overrides it.

use std::collections::BTreeMap;

use collective_api::{Note, Notes};
use collective_nodes::attributes::inheritance::is_inherited;
use collective_nodes::attributes::{
    Assignment, Change, EVERYTHING, Effective, GROUPS, NODES, Origin, Owner, Row, Source, effective, listed,
};
use collective_nodes::{noderange, schema};
use collective_types::name::{GroupName, NodeName};

/// The maximum number of nodes that a note folds into a noderange, and the maximum length of the result.
const FOLDED_MAX: usize = 500;
const SHOWN_MAX: usize = 60;

/// The nodes of a group that do not get one of its values.
#[derive(Default)]
struct Missed<'a> {
    own: Vec<&'a NodeName>,
    /// The nodes without a value of their own, by the group from which they inherit one.
    earlier: BTreeMap<GroupName, Vec<&'a NodeName>>,
    /// The nodes that get the new value, by the later group from which they inherited another.
    displaced: BTreeMap<GroupName, Vec<&'a NodeName>>,
}

/// Returns a note for each value of these assignments that some nodes do not get, if they are made to one group.
pub(crate) fn notes_on_overrides(
    source: &impl Source,
    owners: &[Owner],
    assignments: &[Assignment],
    changes: &[Change],
) -> Notes {
    let [owner @ Owner::Group(group)] = owners else { return Notes::new() };
    let names = assignments.iter().filter_map(|assignment| match assignment {
        Assignment::Set { attribute, .. }
        | Assignment::Add { attribute, .. }
        | Assignment::Remove { attribute, .. } => {
            Some(attribute.as_str()).filter(|name| ![NODES, schema::INDEX].contains(name) && is_inherited(name))
        }
        Assignment::Clear { .. } => None,
    });
    let value_of = |name: &str| match changes.iter().rfind(|(of, attribute, _)| of == owner && &**attribute == name) {
        Some((.., value)) => value.as_deref(),
        None => source.group_attribute(group, name),
    };
    let values: BTreeMap<&str, &str> = names.filter_map(|name| Some((name, value_of(name)?))).collect();
    if values.is_empty() {
        return Notes::new();
    }
    let (size, missed) = find(source, group, &values, changes);
    let mut notes = Notes::new();
    let of_all = |some: &[&NodeName]| match (some.len(), size) {
        (_, 1) => "its only node has".to_owned(),
        (1, _) => format!("1 of its {size} nodes has"),
        (many, _) => format!("{many} of its {size} nodes have"),
    };
    for (name, Missed { own, earlier, displaced }) in missed {
        if !own.is_empty() {
            notes.push(Note::notice(format!(
                "{} a node-level value of {name}, which takes precedence: {}",
                of_all(&own),
                named(&own)
            )));
            notes.push(
                Note::info("  to use the group's value instead")
                    .with_command(format!("collective attrib @{group} -c {name}")),
            );
        }
        for (other, nodes) in earlier {
            notes.push(Note::notice(format!(
                "{} {name} from the group {other}, which takes precedence: {}",
                of_all(&nodes),
                named(&nodes)
            )));
        }
        for (other, nodes) in displaced {
            notes.push(Note::notice(format!(
                "{} had {name} from the group {other}, which is now overridden: {}",
                of_all(&nodes),
                named(&nodes)
            )));
        }
    }
    notes
}

/// Returns how many nodes the group has after the changes, and for each of its values those that have another one.
fn find<'a, 'v>(
    source: &'a impl Source,
    group: &GroupName,
    values: &BTreeMap<&'v str, &str>,
    changes: &[Change],
) -> (usize, BTreeMap<&'v str, Missed<'a>>) {
    // The same command may put nodes into the group.
    let new_lists = changes.iter().filter_map(|(owner, attribute, value)| match owner {
        Owner::Node(node) if &**attribute == GROUPS => Some((node, value.as_deref().unwrap_or_default())),
        _ => None,
    });
    let new_lists: BTreeMap<_, _> = new_lists.collect();
    // Most nodes have the same list as many others.
    let mut before: BTreeMap<&str, Option<Vec<GroupName>>> = BTreeMap::new();
    let (mut size, mut missed) = (0, BTreeMap::<_, Missed<'a>>::new());
    let mut near = Default::default();
    for (node, row) in source.rows() {
        let list = new_lists.get(node).copied().or_else(|| row.get_near(GROUPS, &mut near)).unwrap_or_default();
        let Some(earlier) = before.entry(list).or_insert_with(|| groups_before(source, list, group)) else { continue };
        size += 1;
        for (name, value) in values {
            // Secrets are stored sealed, and cannot be compared here.
            let differs = |other: &str| schema::is_sealed(name) || other != *value;
            let inherited = || earlier.iter().find_map(|other| Some((other, source.group_attribute(other, name)?)));
            if let Some(own) = row.get(name) {
                missed.entry(*name).or_default().own.extend(differs(own).then_some(node));
            } else if let Some((other, _)) = inherited().filter(|(_, value)| differs(value)) {
                missed.entry(*name).or_default().earlier.entry(other.clone()).or_default().push(node);
            } else if source.group_attribute(group, name).is_none()
                && let Some(Effective { from: Origin::Group(other), value: old }) = effective(source, node, name)
                && other.as_str() != EVERYTHING
                && differs(old)
            {
                missed.entry(*name).or_default().displaced.entry(other).or_default().push(node);
            }
        }
    }
    (size, missed)
}

/// Returns the groups that precede a group in a node's list; `None` if the node is not in that group.
fn groups_before(source: &impl Source, list: &str, group: &GroupName) -> Option<Vec<GroupName>> {
    let mut groups = listed(list);
    if group.as_str() != EVERYTHING {
        groups.truncate(groups.iter().position(|other| other == group)?);
    }
    groups.retain(|other| source.group_exists(other));
    Some(groups)
}

/// Returns nodes as a short noderange, or else the first of them.
fn named(nodes: &[&NodeName]) -> String {
    let folded = (nodes.len() <= FOLDED_MAX).then(|| noderange::fold(nodes.iter().map(|node| node.as_str())));
    let first = || nodes.first().map(|node| format!("{node} and others")).unwrap_or_default();
    folded.filter(|folded| folded.len() <= SHOWN_MAX || nodes.len() == 1).unwrap_or_else(first)
}
