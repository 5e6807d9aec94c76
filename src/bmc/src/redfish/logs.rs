//! Which of a controller's logs has the machine's events.

use std::collections::BTreeMap;

use super::document::{Document, Fields as _, bare, id_of, plain};
use super::family::{self, System};
use super::service::ROOT;
use super::tree::Tree;
use super::{events, sentence};
use crate::model::{Event, Severity};

/// The names of event logs, the best first.
const NAMES: [&str; 10] =
    ["sel", "systemeventlog", "iml", "platformlog", "standardlog", "eventlog", "event", "log1", "log", "logs"];
/// Logs that list what is wrong now.
const FAULTS: [&str; 3] = ["faultlist", "activelog", "fault"];
/// Parts of the names of logs that have something else: logins, or the output of programs.
const OTHERS: [&str; 14] = [
    "active", "audit", "crash", "debug", "diag", "dump", "fault", "host", "journal", "maint", "operat", "post", "run",
    "secur",
];

/// Returns where the logs of the system are, and then those of its controllers.
fn listed<'a>(tree: &'a Tree, system: System<'a>) -> Option<Vec<&'a str>> {
    tree.settled(|| {
        let owners = std::iter::once(system.document).chain(family::managers(tree, system));
        let mut seen = std::collections::BTreeSet::new();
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
    for path in logs {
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
            // Beside a SEL with IPMI's records, a controller's other log is about itself. Clearing twice must not erase it.
            if is_emptied && is_controllers(path) && !entries.is_empty() {
                tree.lacks(bare(path).trim_start_matches(ROOT));
                return spare;
            }
            return spare.filter(|_| entries.is_empty()).or(Some(log));
        }
        // Many keep a SEL only for IPMI's sake: it is empty, or has no words. Any other log that is empty has been cleared.
        if !entries.is_empty() && !entries.iter().any(sentence::is_mute) {
            return Some(log);
        }
        is_emptied |= entries.is_empty() && is_controllers(path) && log.text("/LogEntryType") == Some("SEL");
        spare = spare.or(Some(log));
    }
    spare
}

fn is_sel(log: &str) -> bool {
    plain(id_of(log)) == "sel"
}

fn is_controllers(log: &str) -> bool {
    log.contains("/Managers/")
}

/// Returns where the logs of the machine's own chassis are.
fn of_chassis<'a>(tree: &'a Tree, system: System<'a>) -> Vec<&'a str> {
    let own = tree.apart(|| family::chassis(tree, system)).0.into_iter().filter(|chassis| system.owns(*chassis));
    own.flat_map(|chassis| tree.listed(chassis.json.link("/LogServices"))).collect()
}

/// Replaces entries without words by their copies in the SEL, which name the sensor.
fn add_sensors<'a>(tree: &'a Tree, system: System<'a>, entries: &mut [Document<'a>]) {
    let sel = listed(tree, system).into_iter().flatten().find(|log| is_sel(log));
    let key = |entry: Document<'a>| Some((entry.json.text("/Id")?, entry.json.text("/Created")?));
    let copies = tree.entries(tree.find(sel).and_then(|sel| sel.json.link("/Entries")));
    let copies: BTreeMap<_, _> = copies.into_iter().filter_map(|copy| Some((key(copy)?, copy))).collect();
    for entry in entries.iter_mut().filter(|entry| sentence::is_mute(entry)) {
        *entry = key(*entry).and_then(|key| copies.get(&key)).copied().unwrap_or(*entry);
    }
}

/// Reads the events; none if there is no log.
pub(super) fn events<'a>(tree: &'a Tree, system: System<'a>) -> Option<Vec<Event>> {
    let log = best(tree, system)?;
    let managers = tree.apart(|| family::managers(tree, system)).0;
    let zone = std::iter::once(&log).chain(&managers).find_map(|clock| events::zone_of(clock));
    let mut entries = tree.entries(log.json.link("/Entries"));
    if !is_sel(log.path) && entries.iter().any(|entry| sentence::is_mute(entry)) {
        tree.apart(|| add_sensors(tree, system, &mut entries));
    }
    Some(events::read(entries, zone.unwrap_or(0), system))
}

/// Reads what the controller lists as wrong now.
pub(super) fn faults<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Event> {
    let list = listed(tree, system).into_iter().flatten().find(|log| FAULTS.contains(&&*plain(id_of(log))));
    let mut faults = events::read(tree.entries(tree.find(list).and_then(|list| list.json.link("/Entries"))), 0, system);
    faults.retain(|fault| fault.severity > Severity::Good);
    faults
}
