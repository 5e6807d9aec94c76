//! Which of a controller's logs has the machine's events.

use super::document::{Document, Fields as _, bare, id_of, plain};
use super::events;
use super::family::{self, System};
use super::tree::Tree;
use crate::bmc::model::{Event, Severity};

pub(super) const NONE: &str = "the controller has no event log";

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
    let logs = candidates(tree, logs?);
    tree.report(unlisted.into_iter().filter(|gap| gap.error.is_some() || logs.is_empty()));
    let mut spare = None;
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
        if plain(id_of(path)) != "sel" {
            return spare.filter(|_| entries.is_empty()).or(Some(log));
        }
        // Many keep a SEL only for IPMI's sake: it is empty, or has no words. Any other log that is empty has been cleared.
        if !entries.is_empty() && !entries.iter().any(events::is_mute) {
            return Some(log);
        }
        spare = spare.or(Some(log));
    }
    spare
}

/// Reads the events; none if there is no log.
pub(super) fn events<'a>(tree: &'a Tree, system: System<'a>) -> Option<Vec<Event>> {
    let log = best(tree, system)?;
    let managers = tree.apart(|| family::managers(tree, system)).0;
    let zone = std::iter::once(&log).chain(&managers).find_map(|clock| events::zone_of(clock));
    Some(events::read(tree.entries(log.json.link("/Entries")), zone.unwrap_or(0), system.neighbours))
}

/// Reads what the controller lists as wrong now.
pub(super) fn faults<'a>(tree: &'a Tree, system: System<'a>) -> Vec<Event> {
    let list = listed(tree, system).into_iter().flatten().find(|log| FAULTS.contains(&&*plain(id_of(log))));
    let mut faults =
        events::read(tree.entries(tree.find(list).and_then(|list| list.json.link("/Entries"))), 0, system.neighbours);
    faults.retain(|fault| fault.severity > Severity::Good);
    faults
}
