//! The counters that `seen` may name. One that a level never increments would satisfy any upper bound.

use std::collections::BTreeMap;

use super::{ALL, CORE, DAEMONS, Level, VIRTUAL};
use crate::fault::words;
use crate::notation::place::Place;
use crate::scenario::Mistake;
use crate::step::Bound;

/// The counters, by the levels that have them. In addition, each kind of fault is counted under its name.
#[rustfmt::skip]
const COUNTERS: [(&[Level], &[&str]); 6] = [
    (ALL, &[
        "write", "write said again", "acknowledged", "refused", "unknown", "other request", "change of members",
        "edit acknowledged", "edit refused", "edit unknown", "command acknowledged", "command rejected",
        "command failed", "command unknown", "history checked", "history undecided", "last writes compared",
        "quorate", "act", "quorum lost", "quorum regained", "member down", "member suspect", "epoch", "resync",
        "other event", "enrolled", "key switched", "recovered", "backup", "restored", "action", "action killed",
        "job submitted", "job resumed", "job cancelled", "job node done", "job node unknown", "job node failed",
        "job node untouched", "installation done", "deployed node reserved", "deployment locked",
        "deployment cancelled", "deployment unconfirmed", "boot after the end", "datagram cut", "datagram lost",
        "datagram dropped", "datagram doubled", "datagram held back", "datagram too large", "packet damaged",
        "job without quorum", "write lost with a disk",
    ]),
    (VIRTUAL, &[
        "action done", "service", "job step", "join disturbed", "renumbered", "managers compared",
        "stopped by the disk", "violated as expected", "start failed", "BMC unreached", "action beside a sick member", "forecast compared",
        "audit record refused", "version compared", "conflict compared", "tombstone compared",
    ]),
    (CORE, &[
        "seat", "link up", "reserved", "action refused", "action queued", "action withdrawn", "service stopped",
        "join retried", "document merged", "shared turn", "save refused", "crash between effects",
        "damaged packet readable", "damaged packet refused", "token lost with a disk",
        "write changed its quorum", "acknowledged by a site alone", "machine boots", "profile replaced",
        "rollout stopped", "rollout resumed", "rollout node done", "rollout node unknown", "rollout node failed",
        "rollout node untouched", "superseded", "operator order", "operator rollback", "operator sync",
        "operator erasure", "operator power-off", "operator new machine", "operator broken machine",
        "operator order at a partitioned site", "hint followed",
    ]),
    (DAEMONS, &[
        "network down", "network up", "datagram",
    ]),
    (&[Level::Quic], &[
        "copies counted", "expelled", "document stalled", "datagram to nobody", "stopped by the full disk",
    ]),
    (&[Level::Netns], &[
        "start", "grant", "join", "roster", "token", "spans judged", "actions judged", "acknowledgements judged",
    ]),
];

/// Checks that a level has each of these counters.
pub(super) fn check(level: Level, bounds: &BTreeMap<String, Bound>, place: Place) -> Result<(), Mistake> {
    for counter in bounds.keys().filter(|counter| words().all(|fault| fault != *counter)) {
        let why = match COUNTERS.iter().find(|(_, names)| names.contains(&counter.as_str())) {
            Some((levels, _)) if levels.contains(&level) => continue,
            Some((levels, _)) => format!("level {level} does not count \"{counter}\", but level {} does", levels[0]),
            None => {
                let names = COUNTERS.iter().flat_map(|(_, names)| names.iter().copied());
                let nearest = names.min_by_key(|name| strsim::levenshtein(name, counter)).unwrap_or_default();
                format!("there is no counter \"{counter}\"; did you mean \"{nearest}\"?")
            }
        };
        return Err(Mistake::at(place, why));
    }
    Ok(())
}
