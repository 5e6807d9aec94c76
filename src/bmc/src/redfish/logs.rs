//! Selects the `LogService` that holds the node's hardware events, and merges logs that overlap.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::document::{Document, Fields as _, bare, id_of, plain};
use super::family::{self, System};
use super::service::ROOT;
use super::tree::Tree;
use super::{events, sentence};
use crate::model::{Event, Log, Severity};

/// The names of event logs, the best first.
const NAMES: [&str; 10] =
    ["sel", "systemeventlog", "iml", "platformlog", "standardlog", "eventlog", "event", "log1", "log", "logs"];
/// The logs that list active faults.
const FAULTS: [&str; 3] = ["faultlist", "activelog", "fault"];
/// Substrings that identify logs without hardware events, such as login or program logs.
const OTHERS: [&str; 14] = [
    "active", "audit", "crash", "debug", "diag", "dump", "fault", "host", "journal", "maint", "operat", "post", "run",
    "secur",
];

/// Returns where the logs of the system are, and then those of its BMCs.
fn listed<'a>(tree: &'a Tree, system: System<'a>) -> Option<Vec<&'a str>> {
    tree.settled(|| {
        let owners = std::iter::once(system.document).chain(family::managers(tree, system));
        let mut seen = BTreeSet::new();
        let logs = owners.flat_map(|owner| tree.listed(owner.json.link("/LogServices")));
        logs.filter(|log| seen.insert(bare(log))).collect()
    })
}

/// Returns the logs that may have the machine's events, the best first.
fn candidates<'a>(tree: &'a Tree, mut logs: Vec<&'a str>) -> Vec<&'a str> {
    let rank = |log: &str| NAMES.iter().position(|name| *name == plain(id_of(log)));
    if logs.iter().any(|log| rank(log).is_some()) {
        logs.retain(|log| rank(log).is_some());
        logs.sort_by_key(|log| rank(log));
        return logs;
    }
    logs.retain(|log| !OTHERS.iter().any(|other| plain(id_of(log)).contains(other)));
    let mut logs = tree.settled(|| tree.find_all(logs)).unwrap_or_default();
    logs.sort_by_key(|log| log.text("/LogEntryType") != Some("SEL"));
    logs.iter().map(|log| log.path).collect()
}

/// Returns the log that `events` shows and clears.
pub(super) fn best<'a>(tree: &'a Tree, system: System<'a>) -> Option<Document<'a>> {
    let (logs, unlisted) = tree.apart(|| listed(tree, system));
    let mut logs = tree.settled(|| Some(candidates(tree, logs?)))??;
    if logs.is_empty() && unlisted.iter().all(|gap| gap.error.is_none()) {
        logs = tree.settled(|| candidates(tree, of_chassis(tree, system)))?;
    }
    tree.report(unlisted.into_iter().filter(|gap| gap.error.is_some() || logs.is_empty()));
    let (mut spare, mut is_emptied) = (None, false);
    for &path in &logs {
        let read = || {
            let log = tree.find(Some(path))?;
            Some((log, tree.find(log.json.link("/Entries"))?))
        };
        let (found, gaps) = tree.settled(|| tree.apart(read))?;
        let has_failed = gaps.iter().any(|gap| gap.error.is_some());
        tree.report(gaps);
        if has_failed {
            return None;
        }
        let Some((log, page)) = found else { continue };
        let entries = page.list("/Members");
        if !is_sel(path) {
            // Beside a SEL with IPMI's records, a BMC's other log is about itself. Clearing twice must not erase it.
            if is_emptied && is_bmc_log(path) && !entries.is_empty() {
                tree.lacks(bare(path).trim_start_matches(ROOT));
                return spare;
            }
            return if entries.is_empty() { spare.or(Some(log)) } else { Some(log) };
        }
        // Many BMCs have a SEL only for IPMI compatibility, which is empty or lacks messages. Any other log that is
        // empty has been cleared.
        if !entries.is_empty() && !entries.iter().any(sentence::has_no_message) {
            return tree.settled(|| tree.apart(|| superset(tree, &logs, path, entries)).0.unwrap_or(log));
        }
        is_emptied |= entries.is_empty() && is_bmc_log(path) && log.text("/LogEntryType") == Some("SEL");
        spare = spare.or(Some(log));
    }
    spare
}

/// Returns the log beside a SEL that has the same entries. On OpenBMC, the SEL is only the part of it that IPMI can
/// express.
fn superset<'a>(tree: &'a Tree, logs: &[&'a str], sel: &str, entries: &[Value]) -> Option<Document<'a>> {
    let parent = |log: &str| bare(log).rsplit_once('/').map(|(parent, _)| parent.to_owned());
    let sibling = logs.iter().find(|log| !is_sel(log) && parent(log) == parent(sel))?;
    let log = tree.find(Some(sibling))?;
    let keys: BTreeSet<_> = entries.iter().filter_map(key).collect();
    let page = tree.find(log.json.link("/Entries"))?;
    page.list("/Members").iter().filter_map(key).any(|key| keys.contains(&key)).then_some(log)
}

/// Returns what an entry has in common with its copy in another log.
fn key(entry: &Value) -> Option<(&str, &str)> {
    Some((entry.text("/Id")?, entry.text("/Created")?))
}

/// Returns the event log of a board.
pub(super) fn of_board<'a>(tree: &'a Tree, board: Document<'a>) -> Option<Document<'a>> {
    let logs = tree.settled(|| candidates(tree, tree.listed(board.json.link("/LogServices"))))?;
    tree.find(logs.iter().find(|log| !is_sel(log)).or(logs.first()).copied())
}

/// Returns the other systems whose events are in the same log: a log of the BMC serves those without one of their own.
pub(super) fn shared_with(log: Document<'_>, system: System<'_>) -> Vec<String> {
    let is_shared = is_bmc_log(log.path);
    let sharing = system.neighbours.iter().filter(|other| is_shared && other.at("/LogServices").is_none());
    sharing.map(|other| other.id().to_owned()).collect()
}

fn is_sel(log: &str) -> bool {
    plain(id_of(log)) == "sel"
}

fn is_bmc_log(log: &str) -> bool {
    log.contains("/Managers/")
}

/// Returns where the logs of the machine's own chassis are.
fn of_chassis<'a>(tree: &'a Tree, system: System<'a>) -> Vec<&'a str> {
    let own = tree.apart(|| family::chassis(tree, system)).0.into_iter().filter(|chassis| system.owns(*chassis));
    own.flat_map(|chassis| tree.listed(chassis.json.link("/LogServices"))).collect()
}

/// Merges the SEL into a log that has copies of its entries. The SEL's version names the sensor, so it is preferred,
/// unless the SEL lacks messages or rates the event lower.
fn merge_sel<'a>(tree: &'a Tree, sel: &'a str, entries: &mut Vec<Document<'a>>) {
    let copies = tree.entries(tree.find(Some(sel)).and_then(|sel| sel.json.link("/Entries")));
    let mut copies: BTreeMap<_, _> = copies.into_iter().filter_map(|copy| Some((key(copy.json)?, copy))).collect();
    let count = copies.len();
    let has_words = !copies.values().any(|copy| sentence::has_no_message(copy));
    let severity = |entry: &Value| sentence::read(entry, false).1;
    for entry in entries.iter_mut() {
        if let Some(copy) = key(entry.json).and_then(|key| copies.remove(&key))
            && (sentence::has_no_message(entry) || has_words && severity(&copy) >= severity(entry))
        {
            *entry = copy;
        }
    }
    if copies.len() < count {
        entries.extend(copies.into_values());
    }
}

/// Reads the events of the node and its boards, the oldest first; none if there is no log.
pub(super) fn events<'a>(tree: &'a Tree, system: System<'a>) -> Option<Vec<Event>> {
    let log = best(tree, system)?;
    let managers = tree.apart(|| family::managers(tree, system)).0;
    let read = |log: Document<'a>, entries| {
        let zone = std::iter::once(&log).chain(&managers).find_map(|clock| events::zone_of(clock));
        sorted(events::read(entries, zone.unwrap_or(0), system))
    };
    let mut entries = tree.entries(log.json.link("/Entries"));
    let sel = tree.apart(|| listed(tree, system)).0.into_iter().flatten().find(|log| is_sel(log));
    if let Some(sel) = sel
        && !is_sel(log.path)
    {
        tree.apart(|| merge_sel(tree, sel, &mut entries));
    }
    let mut all = read(log, entries);
    for board in system.boards {
        let Some(log) = of_board(tree, *board) else { continue };
        let events = read(log, tree.entries(log.json.link("/Entries"))).into_iter();
        all.extend(events.map(|event| Event { text: format!("[{}] {}", board.id(), event.text), ..event }));
    }
    Some(if system.boards.is_empty() { all } else { sorted(all) })
}

fn sorted(events: Vec<Event>) -> Vec<Event> {
    let mut log = Log { events, unread: Vec::new() };
    log.sort();
    log.events
}

/// Reads the active faults that the BMC lists.
pub(super) fn faults<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Event> {
    let list = listed(tree, system).into_iter().flatten().find(|log| FAULTS.contains(&&*plain(id_of(log))));
    let mut faults = events::read(tree.entries(tree.find(list).and_then(|list| list.json.link("/Entries"))), 0, system);
    faults.retain(|fault| fault.severity > Severity::Good);
    faults
}
