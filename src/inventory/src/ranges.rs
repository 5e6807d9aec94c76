//! Expands ranges in host names: Ansible's `web[01:20]`, `web[1:9:2]` and `rack[a:d]`, and ClusterShell's `n[1-4,7]`.

use std::fmt::Display;

use collective_nodes::noderange;
use collective_types::name::{NODE_NAME_BYTES_MAX, NodeName};

use super::builder::{InventoryBuilder, cut};
use super::footprint::MEMBERSHIP_BYTES;
use super::{InventoryError, InventoryProblem, NODES_MAX, too_many};

/// Maximum number of nodes that all rows of a table may name. A node counts each time that it is named.
const NAMED_MAX: usize = 10 * NODES_MAX;

/// Returns the names that an Ansible pattern stands for, without a port at the end.
///
/// # Errors
/// [`InventoryProblem`] if a range is not valid, or yields more than [`NODES_MAX`] names.
fn expand(pattern: &str) -> Result<Vec<String>, InventoryProblem> {
    let (pattern, _) = split_port(pattern.trim());
    // Each name repeats the text around the ranges.
    if pattern.len() > 2 * NODE_NAME_BYTES_MAX {
        return Err(wrong(pattern));
    }
    let mut names = vec![String::new()];
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once('[') {
        let (range, after) = after.split_once(']').ok_or_else(|| wrong(pattern))?;
        let items = items(range).ok_or_else(|| wrong(pattern))?;
        if names.len().saturating_mul(items.len()) > NODES_MAX {
            return Err(InventoryProblem::TooMany("nodes", NODES_MAX));
        }
        names = names.iter().flat_map(|name| items.iter().map(move |item| format!("{name}{before}{item}"))).collect();
        rest = after;
    }
    for name in &mut names {
        name.push_str(rest);
    }
    Ok(names)
}

/// Separates a port: `web01:2222` is the host web01. An IPv6 address has more than one colon.
pub(super) fn split_port(pattern: &str) -> (&str, Option<&str>) {
    match pattern.rsplit_once(':') {
        Some((host, port))
            if !port.is_empty()
                && port.bytes().all(|byte| byte.is_ascii_digit())
                && (!host.contains(':')
                    || host.ends_with(']') && host.matches('[').count() == host.matches(']').count()) =>
        {
            (host, Some(port))
        }
        _ => (pattern, None),
    }
}

fn wrong(pattern: &str) -> InventoryProblem {
    let pattern = cut(pattern);
    InventoryProblem::Format(format!(
        "invalid host range {pattern:?}; use a form such as web[01:20], web[1:9:2] or rack[a:d]"
    ))
}

/// Expands `01:20`, `1:9:2` or `a:d`, including both ends.
fn items(range: &str) -> Option<Vec<String>> {
    let mut parts = range.split(':').map(str::trim);
    let (first, last) = (parts.next()?, parts.next()?);
    let step: usize = parts.next().map_or(Some(1), |step| step.parse().ok())?;
    if step == 0 || parts.next().is_some() || last.is_empty() {
        return None;
    }
    let first = if first.is_empty() { "0" } else { first };
    if let (Ok(from), Ok(to)) = (first.parse::<u32>(), last.parse::<u32>()) {
        // A leading zero sets the width of the numbers.
        let width = if first.len() > 1 && first.starts_with('0') { first.len() } else { 0 };
        if from > to || (to - from) as usize / step >= NODES_MAX {
            return None;
        }
        return Some((from..=to).step_by(step).map(|number| format!("{number:0width$}")).collect());
    }
    let letter = |text: &str| match text.as_bytes() {
        [letter] if letter.is_ascii_alphabetic() => Some(*letter),
        _ => None,
    };
    let (from, to) = (letter(first)?, letter(last)?);
    (from <= to).then(|| (from..=to).step_by(step).map(|letter| char::from(letter).to_string()).collect())
}

/// Returns the names that a noderange such as `n[1-4,7],login` lists, whether or not they exist.
///
/// # Errors
/// [`InventoryProblem::Format`] describes the problem.
pub(super) fn expand_noderange(text: &str) -> Result<Vec<String>, InventoryProblem> {
    let expanded = noderange::parse(text).and_then(|parsed| noderange::expand_names(&parsed));
    let names = expanded
        .map_err(|error| InventoryProblem::Format(format!("invalid noderange {:?}: {}", cut(text), error.problem)))?;
    if names.is_empty() {
        return Err(InventoryProblem::Format(format!("{text:?} expands to no names")));
    }
    Ok(names)
}

impl InventoryBuilder {
    /// Adds the nodes that a text names: a single one, or a range such as `n[1-4]` or `n1,n2`. With `is_noderange`,
    /// `n1-n4` is a range too; otherwise it is a name.
    ///
    /// # Errors
    /// [`InventoryProblem::TooMany`] if there are too many nodes, or if short rows name the same ones repeatedly.
    pub(super) fn nodes(
        &mut self,
        text: &str,
        is_noderange: bool,
        place: &str,
    ) -> Result<Vec<NodeName>, InventoryError> {
        let names = if is_noderange || is_range(text) { expand_noderange(text) } else { Ok(vec![text.to_owned()]) };
        let names = names.inspect_err(|problem| self.leave_out(place, problem)).unwrap_or_default();
        self.count_names(names.len(), &place)?;
        names.iter().filter_map(|name| self.node(name, place).transpose()).collect()
    }

    /// Counts the names that a range stands for.
    pub(super) fn count_names(&mut self, names: usize, place: &dyn Display) -> Result<(), InventoryError> {
        self.named += names;
        if self.named > NAMED_MAX {
            return Err(too_many(place, "nodes in the ranges of all rows", NAMED_MAX));
        }
        Ok(self.memory.spend(names * MEMBERSHIP_BYTES)?)
    }

    /// Adds the nodes of a noderange to a group.
    ///
    /// # Errors
    /// As [`Self::nodes`].
    pub(super) fn join_all(&mut self, nodes: &str, group: &str, place: &str) -> Result<(), InventoryError> {
        let nodes = self.nodes(nodes, true, place)?;
        self.group(group, place).iter().for_each(|group| nodes.iter().for_each(|node| self.join(node, group)));
        Ok(())
    }

    /// Adds the hosts that a pattern of Ansible names.
    ///
    /// # Errors
    /// [`InventoryProblem::TooMany`] if there are too many nodes.
    pub(super) fn hosts(&mut self, pattern: &str, place: &dyn Display) -> Result<Vec<NodeName>, InventoryError> {
        let names = if pattern.contains([':', '[']) { expand(pattern) } else { Ok(vec![pattern.to_owned()]) };
        let names = names.inspect_err(|problem| self.leave_out(place, problem)).unwrap_or_default();
        // A large inventory lists each host by name in each of its groups.
        if names.len() > 1 {
            self.count_names(names.len(), place)?;
        }
        names.iter().filter_map(|name| self.node(name, place).transpose()).collect()
    }
}

/// Returns whether a text stands for several names, such as `n[1-4]` or `n1,n2`. Other texts have commas and brackets
/// too: `Smith, John`, `web01 [old]`.
pub(super) fn is_range(text: &str) -> bool {
    let is_name = |word: &str| !word.contains(char::is_whitespace) && word.contains(|sign: char| sign.is_ascii_digit());
    match text.split_once('[') {
        Some((name, range)) => {
            !name.contains(char::is_whitespace) && range.starts_with(|sign: char| sign.is_ascii_digit())
        }
        None => text.contains(',') && text.split(',').all(|word| is_name(word.trim())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_expansion_of_short_rows_is_bounded() {
        let mut builder = InventoryBuilder::default();
        builder.named = NAMED_MAX - 2;
        let mut take = |text: &str| builder.nodes(text, false, "line 2");
        assert_eq!(take("n[1-2]").expect("two nodes").len(), 2);
        assert!(take("n1").expect_err("one more").to_string().contains("ranges of all rows"));
    }

    #[test]
    fn a_host_pattern_expands_to_its_names() {
        for (pattern, names) in [
            ("web01", "web01"),
            ("web[01:03]", "web01 web02 web03"),
            ("web[1:5:2].lan", "web1.lan web3.lan web5.lan"),
            ("r[a:c]n[1:2]", "ran1 ran2 rbn1 rbn2 rcn1 rcn2"),
            ("web01:2222", "web01"),
            ("web[1:2]:22", "web1 web2"),
            ("2001:db8::61", "2001:db8::61"),
            ("n[08:10]", "n08 n09 n10"),
        ] {
            assert_eq!(expand(pattern).expect(pattern).join(" "), names);
        }
        for pattern in ["web[01-03]", "web[3:1]", "web[1:2", "web[1:2:0]", "web[a:3]", "web[1:4000000000]"] {
            assert!(expand(pattern).is_err(), "{pattern}");
        }
        assert!(expand("a[1:1000]b[1:1000]").is_err());
    }

    #[test]
    fn a_range_cannot_multiply_its_values_beyond_the_limit() {
        let long = "x".repeat(60_000);
        for text in [format!("node,note\nn[1-2237],{long}\n"), format!("[web]\nn[1:2237] note={long}\n")] {
            let refusal = super::super::testing::plan_of(text.as_bytes()).expect_err("too much").to_string();
            assert!(refusal.starts_with("line 2: more than 128 MiB of values"), "{refusal}");
        }
    }
}
