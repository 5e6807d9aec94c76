//! Rewrites a list of candidates so that it selects the same members after one of them is renamed.

use std::collections::BTreeSet;

use collective_nodes::noderange;
use collective_types::name::MemberName;

/// The maximum number of names into which a range such as `mgt[1-3]` is spelled out.
const SPELLED_OUT_MAX: usize = 32;

/// The rename of one member.
pub(crate) struct MemberRename<'a> {
    from: &'a str,
    to: &'a str,
    old_names: BTreeSet<MemberName>,
    new_names: BTreeSet<MemberName>,
}

impl<'a> MemberRename<'a> {
    /// `new_names` are the names of all members after the rename.
    pub(crate) fn new(from: &'a MemberName, to: &'a MemberName, new_names: BTreeSet<MemberName>) -> Self {
        let old_names = new_names.iter().map(|name| if name == to { from } else { name }).cloned().collect();
        Self { from: from.as_str(), to: to.as_str(), old_names, new_names }
    }

    /// Returns a list that selects the members which `list` selected, in the same order if `is_ordered`. It changes as
    /// little as possible, so that it also selects the same future members.
    pub(crate) fn rewrite(&self, list: &str, is_ordered: bool) -> String {
        let Some(before) = expand(list, &self.old_names) else { return list.to_owned() };
        let wanted: Vec<_> = before.iter().map(|name| self.follow(name)).collect();
        let replaced = self.replace_in_terms(list);
        // Nothing may follow a limit such as `>2`.
        let operand = if replaced.contains(['<', '>']) { format!("({replaced})") } else { replaced.clone() };
        let sign = if wanted.contains(&self.to) { "" } else { "-" };
        let corrected = format!("{operand},{sign}{}", self.to);
        let spelled_out = wanted.join(",");
        let reordered = format!("{spelled_out},({replaced})");
        let is_equivalent = |text: &String| match expand(text, &self.new_names) {
            Some(found) if is_ordered => found == wanted,
            Some(found) => found.len() == wanted.len() && found.iter().all(|name| wanted.contains(&name.as_str())),
            None => false,
        };
        [replaced, corrected, reordered].into_iter().find(is_equivalent).unwrap_or(spelled_out)
    }

    fn follow<'b>(&'b self, name: &'b str) -> &'b str {
        if name == self.from { self.to } else { name }
    }

    /// Replaces the old name in each term between operators. The caller verifies the result, so a regular expression
    /// that is taken apart here does no harm.
    fn replace_in_terms(&self, list: &str) -> String {
        let mut result = String::new();
        let mut start = 0;
        let mut is_in_brackets = false;
        for (at, character) in list.char_indices() {
            match character {
                '[' | ']' => is_in_brackets = character == '[',
                ',' | '@' | '(' | ')' | '<' | '>' if !is_in_brackets => {
                    self.push_term(&mut result, &list[start..at]);
                    result.push(character);
                    start = at + 1;
                }
                _ => {}
            }
        }
        self.push_term(&mut result, &list[start..]);
        result
    }

    fn push_term(&self, result: &mut String, term: &str) {
        let range = term.trim().trim_start_matches('-');
        if range == self.from {
            return result.push_str(&term.replace(range, self.to));
        }
        // Only a term with the old name is worth expanding.
        if !noderange::spelled_members(range, &self.old_names).iter().any(|name| name.as_str() == self.from) {
            return result.push_str(term);
        }
        let names = noderange::parse(range).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
        if names.len() > SPELLED_OUT_MAX || !names.iter().any(|name| name == self.from) {
            return result.push_str(term);
        }
        let mut names = names.iter().map(|name| self.follow(name)).collect::<Vec<_>>().join(",");
        // An exclusion or intersection applies to the whole range.
        if range != term.trim() || result.ends_with('@') {
            names = format!("({names})");
        }
        result.push_str(&term.replace(range, &names));
    }
}

/// Returns the members that a list selects; none if it is invalid.
fn expand(list: &str, members: &BTreeSet<MemberName>) -> Option<Vec<String>> {
    Some(noderange::select_members(list, members).ok()?.members.iter().map(ToString::to_string).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rewrites a list after mgt1, of mgt1 to mgt3, was renamed.
    fn rewritten(list: &str, to: &str, is_ordered: bool) -> String {
        let name = |name: &str| MemberName::new(name).expect("a valid name");
        MemberRename::new(&name("mgt1"), &name(to), [to, "mgt2", "mgt3"].map(name).into()).rewrite(list, is_ordered)
    }

    #[test]
    fn a_list_selects_the_same_members_after_a_rename() {
        for (list, to, expected) in [
            ("mgt2,mgt1,mgt10", "rome", "mgt2,rome,mgt10"),
            ("everything", "rome", "everything"),
            ("mgt[2-3]", "rome", "mgt[2-3]"),
            ("everything,-mgt1", "rome", "everything,-rome"),
            ("everything,-(mgt1,mgt2)", "rome", "everything,-(rome,mgt2)"),
            ("everything,-mgt[1,2]", "rome", "everything,-(rome,mgt2)"),
            ("everything@mgt[1-2]", "rome", "everything@(rome,mgt2)"),
            ("mgt[1-4]", "rome", "rome,mgt2,mgt3,mgt4"),
            ("mgt1:mgt2", "rome", "rome,mgt2"),
            ("mgt[1-99]", "rome", "mgt[1-99],rome"),
            ("~^mgt", "rome", "~^mgt,rome"),
            ("~^mgt", "mgt9", "~^mgt"),
            ("mgt[2-9]", "mgt9", "mgt[2-9],-mgt9"),
            ("everything,-~1", "rome", "everything,-~1,-rome"),
            ("everything>2", "rome", "rome,mgt2"),
            ("", "rome", ""),
            ("mgt[", "rome", "mgt["),
        ] {
            assert_eq!(rewritten(list, to, false), expected, "{list}");
        }
    }

    #[test]
    fn an_ordered_list_keeps_its_order() {
        assert_eq!(rewritten("everything", "head", true), "everything");
        assert_eq!(rewritten("everything", "rome", true), "rome,mgt2,mgt3,(everything)");
        assert_eq!(rewritten("mgt[1-2]", "rome", true), "rome,mgt2");
    }
}
