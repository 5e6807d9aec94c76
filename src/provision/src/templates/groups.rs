//! Finds the groups that templates name.

use std::collections::BTreeSet;

use collective_boot::overlay::Overlay;
use collective_types::name::GroupName;

/// Returns the groups that the templates of an overlay name. Its private files must not be sealed yet.
pub fn groups_of(overlay: &Overlay) -> Vec<GroupName> {
    let templates = overlay.templates(false).into_values().chain(overlay.templates(true).into_values());
    let groups: BTreeSet<_> = templates.flat_map(|text| named_groups(&text)).collect();
    groups.into_iter().collect()
}

/// Returns the names in `groups.NAME`, `groups["NAME"]` and `"NAME" in other.groups`.
pub(super) fn named_groups(template: &str) -> BTreeSet<GroupName> {
    let words = template.split(|letter: char| !letter.is_alphanumeric() && !"._-".contains(letter));
    let words: Vec<_> = words.filter(|word| !word.is_empty() && *word != "not").collect();
    // The node's own groups let no other node into its files, unless the template gives that name to other nodes.
    let rebinds_node = words.windows(2).any(|pair| matches!(pair, ["for" | "set" | "with", "node"] | ["node", "in"]));
    let is_of_others = |list: &str| list.strip_suffix(".groups").is_some_and(|owner| owner != "node" || rebinds_node);
    let mut groups = BTreeSet::new();
    for place in 0..words.len() {
        let name = match words[place..] {
            ["groups", name, ..] => Some(name),
            [name, "in", list, ..] if is_of_others(list) => Some(name),
            _ => words[place].strip_prefix("groups.").and_then(|rest| rest.split(['.', '-']).next()),
        };
        groups.extend(name.and_then(|name| GroupName::new(name).ok()));
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_found_in_each_spelling() {
        let found = named_groups("{{groups.a[0]}} {{ groups['b-1'] }} {{ 'c' in it.groups }} {{ 'd' in node.groups }}");
        assert_eq!(Vec::from_iter(found.iter().map(GroupName::as_str)), ["a", "b-1", "c"]);
        let found = named_groups("{% for node in nodes if 'e' in node.groups and 'f' not in node.groups %}");
        assert_eq!(Vec::from_iter(found.iter().map(GroupName::as_str)), ["e", "f"]);
    }
}
