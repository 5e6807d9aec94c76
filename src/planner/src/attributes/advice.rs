//! Warns about attribute changes that may not do what the user intended, such as clearing a value that is not set.

use std::collections::BTreeSet;

use collective_api::{Note, Notes, Target};
use collective_db::Values;
use collective_nodes::attributes::{
    Assignment, Change, Changed, GROUPS, Origin, Owner, Source, all_of, effective, listed, nodes_in,
};
use collective_nodes::expression::has_braces;
use collective_nodes::noderange::exclusions::sole_other_case;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::name::NodeName;

use crate::deployment::{BootData, PROFILE};

/// Maximum number of nodes that are checked for a note.
const CHECKED_MAX: usize = 500;

/// Returns notes on a change of attributes: it concerns no node, it clears what is not set, it takes a node out of a
/// group, or a value begins with `=`.
pub(crate) fn notes_on_change(
    source: &impl Source,
    target: &Target,
    owners: &[Owner],
    assignments: &[Assignment],
) -> Vec<String> {
    if let (Target::Nodes(nodes), []) = (target, owners) {
        return vec![format!(
            "{nodes} matches no nodes; to change a group: collective attrib --group GROUP NAME=VALUE"
        )];
    }
    let note = |assignment: &Assignment| match assignment {
        Assignment::Set { attribute, value } if value.starts_with('=') => Some(format!(
            "{attribute} was set to {value:?}, including the equals sign; if that is a mistake, use \
             {attribute}=VALUE"
        )),
        Assignment::Set { attribute, value }
            if attribute.as_str() == CANDIDATES && value.is_empty() && !assignments.iter().any(names_manager) =>
        {
            note_on_manager(source, owners)
        }
        Assignment::Set { attribute, value } if attribute.as_str() == GROUPS => note_on_groups(source, owners, value),
        Assignment::Clear { pattern } => note_on_clear(source, owners, pattern),
        _ => None,
    };
    assignments.iter().filter_map(note).collect()
}

/// Returns a warning if `deployment.profile` is set to a name that no profile has.
pub(crate) fn note_on_profile(data: BootData<'_>, assignments: &[Assignment]) -> Option<Note> {
    let name = assignments.iter().find_map(|assignment| match assignment {
        Assignment::Set { attribute, value } if attribute.as_str() == PROFILE => Some(value),
        _ => None,
    })?;
    // A collective without profiles only records what another tool has deployed.
    if name.is_empty() || has_braces(name) || data.profiles().is_empty() {
        return None;
    }
    let refusal = data.profile_named(name).err()?;
    Some(Note::notice(format!("{PROFILE}: {}; {}", refusal.message, refusal.hint)))
}

/// Returns a note for each assignment that creates an attribute beside one that differs only in letter case.
pub(crate) fn notes_on_letter_case(values: &Values, assignments: &[Assignment]) -> Vec<String> {
    let mut notes = Vec::new();
    for assignment in assignments.iter().filter(|it| matches!(it, Assignment::Set { .. } | Assignment::Add { .. })) {
        let name = assignment.attribute();
        // The list of names spares nearly every write a pass over all nodes.
        if values.attribute_names().any(|other| other != name && other.eq_ignore_ascii_case(name))
            && let Some(stored) = sole_other_case(values, name)
        {
            notes.push(format!("{name} is a new attribute, because names are case-sensitive; did you mean {stored}?"));
        }
    }
    notes
}

/// Returns a note for each new expression that has no value for one of its nodes.
pub(crate) fn notes_on_expressions(
    source: &impl Source,
    owners: &[Owner],
    assignments: &[Assignment],
    changes: &[Change],
) -> Notes {
    let is_expression = |it: &&Assignment| matches!(it, Assignment::Set { value, .. } if has_braces(value));
    let mut names: BTreeSet<&str> = assignments.iter().filter(is_expression).map(Assignment::attribute).collect();
    if names.is_empty() {
        return Notes::new();
    }
    let checked: BTreeSet<&Owner> = owners.iter().take(CHECKED_MAX).collect();
    let changes = changes.iter().filter(|(owner, ..)| checked.contains(owner));
    let after = Changed::new(source, changes.map(|(owner, name, value)| (owner.clone(), &**name, value.as_deref())));
    let mut notes = Notes::new();
    for node in nodes_of(source, &checked) {
        for (name, shown) in all_of(&after, node) {
            if let Err(failure) = shown.value
                && names.remove(name)
            {
                notes.push(Note::notice(format!("the expression of {name} has no value for {node}: {failure}")));
            }
        }
    }
    notes
}

/// Returns the first few nodes that have the attributes of these nodes or groups.
fn nodes_of<'a>(source: &'a impl Source, owners: &BTreeSet<&'a Owner>) -> Vec<&'a NodeName> {
    let mut nodes = Vec::new();
    for owner in owners {
        match owner {
            Owner::Node(node) => nodes.push(node),
            Owner::Group(group) => {
                let members = nodes_in(source, |other| other == group).into_iter();
                nodes.extend(members.take(CHECKED_MAX - nodes.len()));
            }
        }
    }
    nodes
}

/// Returns a note if a new list of groups lacks one that a node is in.
fn note_on_groups(source: &impl Source, owners: &[Owner], value: &str) -> Option<String> {
    let kept = listed(value);
    // An empty list and an expression are not mistaken for an addition.
    if kept.is_empty() || has_braces(value) {
        return None;
    }
    owners.iter().take(CHECKED_MAX).find_map(|owner| {
        let Owner::Node(node) = owner else { return None };
        let left = listed(source.node_attribute(node, GROUPS)?).into_iter().find(|group| !kept.contains(group))?;
        Some(format!("groups= replaces the list, so {node} leaves {left}; to add a group, write groups,=GROUP"))
    })
}

fn names_manager(assignment: &Assignment) -> bool {
    matches!(assignment, Assignment::Set { attribute, .. } if attribute.as_str() == MANAGER)
}

/// Returns a note if nodes without candidates keep the manager that they have by name.
fn note_on_manager(source: &impl Source, owners: &[Owner]) -> Option<String> {
    owners.iter().take(CHECKED_MAX).find_map(|owner| {
        let Owner::Node(node) = owner else { return None };
        let manager = effective(source, node, MANAGER)?.filled()?;
        Some(format!(
            "{manager} still manages {node} because it is set in {MANAGER}; to clear that too: collective attrib \
             {node} {MANAGER}="
        ))
    })
}

/// Returns a note if nothing is cleared because none of the nodes has a value of its own.
fn note_on_clear(source: &impl Source, owners: &[Owner], name: &str) -> Option<String> {
    if name.contains('*') || owners.iter().any(|owner| owner.own(source, name).is_some()) {
        return None;
    }
    let is_set_by_group = source.groups().any(|group| source.group_attribute(group, name).is_some());
    let owners = if is_set_by_group { &owners[..owners.len().min(CHECKED_MAX)] } else { &[] };
    let inherited = owners.iter().find_map(|owner| {
        let Owner::Node(node) = owner else { return None };
        match effective(source, node, name)?.from {
            Origin::Group(group) => Some((node, group)),
            Origin::Own => None,
        }
    });
    Some(match inherited {
        Some((node, group)) => {
            format!(
                "{node} inherits {name} from the group {group}; to override it with an empty value: collective \
                 attrib {node} {name}="
            )
        }
        None => format!("{name} was not set"),
    })
}
