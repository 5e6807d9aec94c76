//! Summarizes node events that no user requested as log lines: failovers, and state changes that monitors detected.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::manager_record::FencingToken;
use collective_types::name::{MemberName, NodeName};

use super::{AuditRecord, LineKind, LogLine, RENAME_NODE, RENAME_NODES, fold_for_text, fold_members};

/// The longest pause within one failover, in milliseconds.
const FAILOVER_MS: u64 = 10_000;
/// The same for states. Monitors spread their polls over a minute.
const STATES_MS: u64 = 60_000;

/// The same thing, as it happened to several nodes at about the same time. `T` is what differs between them.
struct Wave<'a, K, T> {
    same: K,
    at_ms: u64,
    until_ms: u64,
    nodes: BTreeMap<&'a NodeName, T>,
}

impl<K, T> Wave<'_, K, T> {
    fn line(&self, kind: LineKind, command: &str, result: String) -> LogLine {
        let line = LogLine { command: command.to_owned(), result, ..LogLine::new(kind, self.at_ms, self.until_ms) };
        line.on(self.nodes.keys().copied())
    }
}

/// Groups chronologically ordered events into waves. A pause or a repeated node starts a new wave.
fn waves<'a, K: Ord + Copy, T>(
    things: impl IntoIterator<Item = (u64, &'a NodeName, K, T)>,
    pause_ms: u64,
) -> Vec<Wave<'a, K, T>> {
    let (mut waves, mut latest) = (Vec::<Wave<'a, K, T>>::new(), BTreeMap::<K, usize>::new());
    for (at_ms, node, same, own) in things {
        let goes_on = |wave: &Wave<'a, K, T>| at_ms - wave.until_ms <= pause_ms && !wave.nodes.contains_key(node);
        let place = latest.get(&same).copied().filter(|place| goes_on(&waves[*place])).unwrap_or_else(|| {
            waves.push(Wave { same, at_ms, until_ms: at_ms, nodes: BTreeMap::new() });
            waves.len() - 1
        });
        latest.insert(same, place);
        waves[place].until_ms = at_ms;
        waves[place].nodes.insert(node, own);
    }
    waves
}

/// Returns when members began and ceased to manage nodes, in the order of time.
fn managing(records: &[AuditRecord]) -> Vec<(u64, &NodeName, &MemberName, Option<&str>)> {
    let found = records.iter().filter_map(|line| match line {
        AuditRecord::Manager { at_ms, node, manager, token } => Some((*at_ms, node, manager, token.as_deref())),
        _ => None,
    });
    let mut found: Vec<_> = found.collect();
    found.sort_by_key(|(at_ms, _, _, token)| (*at_ms, token.is_some()));
    found
}

/// Returns a line for each move of nodes to other managers. The first manager of a node is not reported.
pub(super) fn failovers(records: &[AuditRecord]) -> Vec<LogLine> {
    let mut last: BTreeMap<&str, &MemberName> = BTreeMap::new();
    let renamings = records.iter().filter_map(|line| match line {
        AuditRecord::Change(change) if [RENAME_NODE, RENAME_NODES].contains(&change.request.as_str()) => Some(change),
        _ => None,
    });
    let renamed: BTreeMap<_, _> = renamings.flat_map(|it| it.nodes.iter().map(|node| (node, it.at_ms))).collect();
    let moves = managing(records).into_iter().filter_map(|(at_ms, node, manager, token)| {
        let Some(token) = token else {
            last.entry(node.as_str()).or_insert(manager);
            return None;
        };
        let before = last.insert(node.as_str(), manager);
        // Each member records only its own nodes, so the previous manager is unknown while it is unreachable.
        let is_later = token.parse::<FencingToken>().is_ok_and(|token| token.term > 1);
        // Terms keep increasing after a rename.
        let is_new = renamed.get(node).is_some_and(|since| at_ms.abs_diff(*since) <= FAILOVER_MS);
        let had_one = before.is_some() || (is_later && !is_new);
        (had_one && before != Some(manager)).then_some((at_ms, node, (), (before, manager)))
    });
    let line = |wave: Wave<'_, (), (Option<&MemberName>, &MemberName)>| {
        let to = fold_members(wave.nodes.values().map(|(_, to)| *to));
        let from: Option<BTreeSet<_>> = wave.nodes.values().map(|(from, _)| *from).collect();
        let result = from.map_or_else(|| format!("by {to}"), |from| format!("by {to}, from {}", fold_members(from)));
        wave.line(LineKind::Manager, "takeover", result)
    };
    waves(moves, FAILOVER_MS).into_iter().map(line).collect()
}

/// Returns a line whenever a member began or ceased to manage nodes.
pub(super) fn managers(records: &[AuditRecord]) -> Vec<LogLine> {
    let all = managing(records).into_iter();
    let all = all.map(|(at_ms, node, manager, token)| (at_ms, node, (manager, token.is_some()), token));
    let line = |wave: Wave<'_, (&MemberName, bool), Option<&str>>| {
        let mut tokens: BTreeMap<&str, Vec<&NodeName>> = BTreeMap::new();
        for (node, token) in &wave.nodes {
            token.iter().for_each(|token| tokens.entry(token).or_default().push(node));
        }
        let (manager, begins) = wave.same;
        let command = format!("{manager} {} to manage", if begins { "begins" } else { "ceases" });
        let only = if tokens.len() == 1 { tokens.keys().next() } else { None };
        let line = wave.line(LineKind::Manager, &command, only.map(|it| format!("token {it}")).unwrap_or_default());
        if only.is_some() {
            return line;
        }
        let details =
            tokens.iter().map(|(token, nodes)| format!("{}: token {token}", fold_for_text(nodes.iter().copied())));
        LogLine { details: details.collect(), ..line }
    };
    waves(all, FAILOVER_MS).into_iter().map(line).collect()
}

/// Returns a line for each new state that monitors found.
pub(super) fn states(records: &[AuditRecord], details: bool) -> Vec<LogLine> {
    let found = super::super::new_states(records).into_iter();
    // The detail after the state may differ for each node.
    let found = found.map(|(at_ms, node, action, _, words)| {
        (at_ms, node, (action, words.split_once(": ").map_or(words.as_str(), |(state, _)| state)), words.as_str())
    });
    let line = |wave: Wave<'_, (&String, &str), &str>| {
        let mut alike: BTreeMap<&str, Vec<&NodeName>> = BTreeMap::new();
        wave.nodes.iter().for_each(|(node, words)| alike.entry(words).or_default().push(node));
        let (action, state) = wave.same;
        let only = if alike.len() == 1 { alike.keys().next().copied() } else { None };
        let details = if details && only.is_none() {
            alike.iter().map(|(words, nodes)| format!("{}: {words}", fold_for_text(nodes.iter().copied()))).collect()
        } else {
            Vec::new()
        };
        LogLine { details, ..wave.line(LineKind::State, &format!("{action} finds"), only.unwrap_or(state).to_owned()) }
    };
    waves(found, STATES_MS).into_iter().map(line).collect()
}
