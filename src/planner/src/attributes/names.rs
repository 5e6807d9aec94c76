//! Validates the names of new nodes and groups. A node and a group may not share a name.

use collective_api::{ErrorCode, Refusal};
use collective_nodes::attributes::{Owner, Source, group_exists};
use collective_nodes::noderange;
use collective_types::name::{GroupName, NameError, NodeName};

use crate::refusals::refuse_range;

/// Maximum number of names that one refusal lists.
const LISTED_MAX: usize = 20;

/// Returns the names that an expression lists, whether or not they exist.
pub(crate) fn spelt_names(typed: &str) -> Result<Vec<String>, Refusal> {
    let names = noderange::parse(typed).and_then(|expression| noderange::expand_names(&expression));
    let names = names.map_err(|error| refuse_range(&error))?;
    if names.is_empty() {
        let hint = "list the names, or use a range such as n[1-40]; '-' and '@' exclude names";
        return Err(Refusal::new(ErrorCode::BadData, format!("{:?} expands to no names", typed.trim()), hint));
    }
    Ok(names)
}

/// Returns whether a valid name, such as `n1-n4`, stands for other names in a noderange.
pub(crate) fn is_range(name: &str) -> bool {
    spelt_names(name).is_ok_and(|names| names != [name])
}

/// Refuses a new name that is a range. It would change what that range selects.
pub(crate) fn refuse_range_as_name(name: &str) -> Result<(), Refusal> {
    if is_range(name) {
        return Err(Refusal::new(ErrorCode::BadData, format!("{name} is a range, not a name"), "choose another name"));
    }
    Ok(())
}

/// Converts texts to the names of nodes or groups. The refusal lists all invalid ones.
pub(crate) fn owners_of<N>(
    names: &[String],
    check: impl Fn(&str) -> Result<N, NameError>,
    owner: impl Fn(N) -> Owner,
) -> Result<Vec<Owner>, Refusal> {
    let (mut owners, mut wrong) = (Vec::new(), Vec::new());
    for name in names {
        match check(name) {
            Ok(name) => owners.push(owner(name)),
            Err(error) => wrong.push(error),
        }
    }
    let message = match &wrong[..] {
        [] => return Ok(owners),
        [one] => one.to_string(),
        [first, ..] => {
            let names: Vec<_> = wrong.iter().take(LISTED_MAX).map(|error| format!("{:?}", error.text)).collect();
            let more = wrong.len().saturating_sub(LISTED_MAX);
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            format!("{}{more} are not valid {} names: {}", names.join(", "), first.kind, first.rule)
        }
    };
    Err(Refusal::new(ErrorCode::BadData, message, "nothing was changed; correct the names and try again"))
}

/// Refuses to give a node the name of a group, or a group the name of a node: the same command could affect either.
pub(crate) fn refuse_shared_name(source: &impl Source, owner: &Owner) -> Result<(), Refusal> {
    let (message, hint) = match owner {
        Owner::Node(node) if GroupName::new(node.as_str()).is_ok_and(|group| group_exists(source, &group)) => (
            format!("a group named {node} already exists; nodes and groups need different names"),
            "choose another name; list the groups: collective group list".to_owned(),
        ),
        Owner::Group(group) if NodeName::new(group.as_str()).is_ok_and(|node| source.node_exists(&node)) => (
            format!("a node named {group} already exists; nodes and groups need different names"),
            format!("choose another name; to add the node to a group: collective attrib {group} groups,=GROUP"),
        ),
        _ => return Ok(()),
    };
    Err(Refusal::new(ErrorCode::Exists, message, hint))
}

/// Returns a note if the name of a new node differs from another node's only in letter case.
///
/// It looks up the name in lowercase, in uppercase and with one capital, which is fast for any number of nodes.
pub(crate) fn note_on_case(source: &impl Source, new: &[Owner]) -> Option<String> {
    let namesake = |node: &NodeName| {
        let (small, capital) = (node.as_str().to_ascii_lowercase(), node.as_str().to_ascii_uppercase());
        let one_capital = format!("{}{}", &capital[..1], &small[1..]);
        let others = [small, capital, one_capital].into_iter().filter(|other| other != node.as_str());
        others.filter_map(|other| NodeName::new(&other).ok()).find(|other| source.node_exists(other))
    };
    new.iter().take(LISTED_MAX).find_map(|owner| {
        let Owner::Node(node) = owner else { return None };
        let other = namesake(node)?;
        Some(format!("{node} and {other} are different nodes: names are case-sensitive"))
    })
}

/// Returns a note on how to write a range, if a single name looks like one.
pub(crate) fn note_on_dashes(typed: &str, names: &[String]) -> Option<String> {
    let [name] = names else { return None };
    if name != typed.trim() {
        return None;
    }
    let range = noderange::meant_as_range(name)?;
    Some(format!("{name} is treated as a single name; for a range, write '{range}' in quotes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_resembles_a_range_gets_a_syntax_hint() {
        let note = |typed: &str| note_on_dashes(typed, &[typed.trim().to_owned()]);
        assert_eq!(
            note("n1-3").as_deref(),
            Some("n1-3 is treated as a single name; for a range, write 'n[1-3]' in quotes")
        );
        assert_eq!(
            note("101-120").as_deref(),
            Some("101-120 is treated as a single name; for a range, write '[101-120]' in quotes")
        );
        for name in ["10-1-12-30", "n1", "a-b", "n3-1", "web-1", "ip-10-1"] {
            assert_eq!(note(name), None, "{name}");
        }
    }

    #[test]
    fn all_invalid_names_are_reported_at_once() {
        let names = ["_a", "b", ".c"].map(str::to_owned);
        let refusal = owners_of(&names, NodeName::new, Owner::Node).expect_err("two of them are wrong");
        assert!(refusal.message.starts_with("\"_a\", \".c\" are not valid node names: it must"), "{refusal}");
        assert_eq!(refusal.exit, 65);
    }
}
