//! Words for messages and hints that both members and clients write. It is not part of the library's public API.

pub mod abbreviation;
pub mod confluent_sensors;
pub mod template;

use collective_nodes::noderange::with_dashes;
use collective_types::count::count;
use collective_types::name::{MemberName, SiteName, natural_cmp};

use crate::{Deployment, Note, StrandedNodes, Subject};

/// Folds names into one noderange, in natural order: `mgt[1-2],x`.
pub fn fold_for_people<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names: Vec<&str> = names.into_iter().collect();
    names.sort_by(|left, right| natural_cmp(left, right));
    names.dedup();
    let mut parts: Vec<String> = Vec::new();
    let mut rest = names.as_slice();
    while let [first, tail @ ..] = rest {
        let Some((stem, start)) = numbered(first) else {
            parts.push((*first).to_owned());
            rest = tail;
            continue;
        };
        let run = (0u64..).zip(rest).take_while(|(offset, name)| {
            numbered(name).is_some_and(|(other, number)| other == stem && Some(number) == start.checked_add(*offset))
        });
        let length = run.count().max(1);
        let digits = &first[stem.len()..];
        // A range must not mix paddings: n[08-10] and n8 n9 n10 are different names.
        let length = rest[..length].iter().take_while(|name| same_padding(digits, &name[stem.len()..])).count();
        let end = &rest[length - 1][stem.len()..];
        parts.push(if length > 1 { format!("{stem}[{digits}-{end}]") } else { (*first).to_owned() });
        rest = &rest[length..];
    }
    parts.join(",")
}

/// Splits a name into its stem and the number at its end.
fn numbered(name: &str) -> Option<(&str, u64)> {
    let stem = name.trim_end_matches(|last: char| last.is_ascii_digit());
    name[stem.len()..].parse().ok().map(|number| (stem, number))
}

/// Returns whether two numbers have the same padding.
fn same_padding(left: &str, right: &str) -> bool {
    left.len() == right.len() || !(left.starts_with('0') || right.starts_with('0'))
}

/// Shortens a long list of nodes; `-o wide` and `-o json` print all of it.
pub fn shortened(folded: &str) -> String {
    const LENGTH_MAX: usize = 200;
    match folded.get(..LENGTH_MAX).and_then(|start| start.rsplit_once(',')) {
        Some((start, _)) => format!("{start},..."),
        None => folded.to_owned(),
    }
}

/// Returns a word as it has to be typed in a shell.
pub fn shell_word(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|it| it.is_ascii_alphanumeric() || "-_=,./:@".contains(it));
    if is_plain { word.to_owned() } else { quoted(word) }
}

/// Returns a text in single quotes. A backslash stands outside of them, because fish gives it a meaning within.
pub fn quoted(text: &str) -> String {
    let inner = text.chars().map(|sign| if matches!(sign, '\'' | '\\') { format!("'\\{sign}'") } else { sign.into() });
    format!("'{}'", inner.collect::<String>())
}

/// Returns the note with the command that undoes a change.
pub fn undo_note(change: &str) -> Note {
    Note::info("to undo it").with_command(format!("collective attrib undo --change {change}")).about(Subject::Undo)
}

/// Returns the warning that some nodes of a noderange would be reinstalled at their next network boot.
pub fn armed_note(deployments: &[Deployment], noderange: &str) -> Option<Note> {
    let armed = fold_for_people(deployments.iter().filter(|it| it.is_armed()).map(|it| it.node.as_str()));
    if armed.is_empty() {
        return None;
    }
    Some(
        Note::caution(format!(
            "a deployment is armed on {}: the next network boot starts an installer, which erases the disk; to \
                 disarm",
            shortened(&armed)
        ))
        .with_command(format!("collective deploy {} --cancel", shell_word(noderange)))
        .about(Subject::ArmedInstaller),
    )
}

/// Returns the note on nodes that would have no manager.
pub fn stranded_note(group: &StrandedNodes) -> String {
    let nodes = count(group.nodes.len(), "node");
    let names = shortened(&with_dashes(&group.folded));
    let get = if group.nodes.len() == 1 { "gets" } else { "get" };
    if let Some(site) = &group.site {
        return format!("{nodes} {get} no manager because site {site} loses its quorum: {names}");
    }
    if !group.draining.is_empty() {
        let draining = fold_for_people(group.draining.iter().map(MemberName::as_str));
        let is = if group.draining.len() == 1 { "is" } else { "are" };
        return format!(
            "{nodes} {get} no manager because {draining} {is} draining: {names}; to stop draining: \
             collective member undrain {draining}"
        );
    }
    format!(
        "{nodes} {get} no manager because the candidates are limited to {}: {names}; to add candidates: \
         collective attrib '{names}' collective.managercandidates=MEMBERS",
        with_dashes(&group.allowed)
    )
}

/// Returns the note that no other member of a site can take over the nodes of a drained one.
pub fn last_of_site_note(site: &SiteName, nodes: usize, member: &MemberName) -> String {
    format!(
        "site {site} has no other member to manage its {}; to stop draining: collective member undrain {member}",
        count(nodes, "node")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_fold_by_runs_of_numbers() {
        for (names, folded) in [
            (vec!["mgt2", "mgt1"], "mgt[1-2]"),
            (vec!["n1", "n2", "n3", "n5", "x"], "n[1-3],n5,x"),
            (vec!["n08", "n09", "n10"], "n[08-10]"),
            (vec!["n9", "n10"], "n[9-10]"),
            (vec!["n9", "n010"], "n9,n010"),
            (vec!["n1", "n1"], "n1"),
            (vec!["n99999999999999999999", "a"], "a,n99999999999999999999"),
            (vec![], ""),
        ] {
            assert_eq!(fold_for_people(names), folded);
        }
    }
}
