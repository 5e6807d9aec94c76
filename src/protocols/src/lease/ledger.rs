//! A versioned log of one session's claims and releases, from which a voter can be sent the changes that it missed.
//!
//! # Invariants
//!
//! - Each change gets the next number, and numbers are never reused.
//! - A node has at most one entry, its latest change. `log` and `releases` are indexes of these entries.
//! - A voter whose version is below `dropped` may have missed a release, so it needs the full set.

use std::collections::{BTreeMap, BTreeSet};

use super::{CLAIMS_BYTES_MAX, ClaimOp, NodeName, OPS_MAX, bytes_of_claim};

/// Claims and releases by number. A newer change of a node replaces the older one, so the ledger never has more entries
/// than there are nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    /// The number of the last change.
    version: u64,
    entries: BTreeMap<NodeName, Entry>,
    /// The same changes, ordered by number.
    log: BTreeMap<u64, NodeName>,
    /// The numbers of the releases among them, which every round needs.
    releases: BTreeSet<u64>,
    /// The highest number of a release that was dropped from the ledger.
    dropped: u64,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    number: u64,
    /// The term of a claim; none for a release.
    term: Option<u64>,
    /// The highest term that a majority confirmed since the entry was made; 0 for none.
    used: u64,
}

/// Consecutive changes, as sent to a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part<T> {
    pub(super) changes: Vec<T>,
    /// The version that a voter has after applying them.
    pub(super) version: u64,
    /// Whether they include the newest change.
    pub(super) complete: bool,
}

impl Ledger {
    /// Returns the number of the last change.
    pub(super) const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the highest number of a change in the ledger; 0 when it is empty.
    pub(super) fn last_number(&self) -> u64 {
        self.log.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// Returns the number and term of a claim; none when the node is not claimed.
    pub(super) fn hold(&self, node: &NodeName) -> Option<(u64, u64)> {
        let entry = self.entries.get(node)?;
        Some((entry.number, entry.term?))
    }

    /// Returns every claimed node with the number of its claim, in order.
    pub(super) fn numbers(&self) -> impl Iterator<Item = (&NodeName, u64)> {
        self.entries.iter().filter(|(_, entry)| entry.term.is_some()).map(|(node, entry)| (node, entry.number))
    }

    /// Returns every claim with its number and term.
    pub(super) fn holds(&self) -> impl Iterator<Item = (&NodeName, u64, u64)> {
        self.entries.iter().filter_map(|(node, entry)| Some((node, entry.number, entry.term?)))
    }

    /// Records a claim (`Some` term) or a release of a node.
    pub(super) fn record(&mut self, node: NodeName, term: Option<u64>) {
        self.version += 1;
        let used = self.entries.get(&node).map_or(0, |former| former.used);
        let entry = Entry { number: self.version, term, used };
        if let Some(former) = self.entries.insert(node.clone(), entry) {
            self.log.remove(&former.number);
            self.releases.remove(&former.number);
        }
        if term.is_none() {
            self.releases.insert(self.version);
        }
        self.log.insert(self.version, node);
        debug_assert_eq!(self.log.len(), self.entries.len(), "the log must index each entry once");
    }

    /// Records that a majority confirmed a claim, so that this session may act under its term.
    pub(super) fn note_used(&mut self, node: &NodeName) {
        if let Some(entry) = self.entries.get_mut(node) {
            entry.used = entry.used.max(entry.term.unwrap_or(0));
        }
    }

    /// Releases everything without keeping the releases. A voter with an older version needs the (empty) full set.
    pub(super) fn clear(&mut self) {
        self.version += 1;
        self.dropped = self.version;
        self.entries.clear();
        self.log.clear();
        self.releases.clear();
    }

    /// Drops the releases up to a number, once every voter has applied them.
    pub(super) fn drop_releases(&mut self, up_to: u64) {
        while let Some(number) = self.releases.first().copied().filter(|number| *number <= up_to) {
            self.releases.remove(&number);
            if let Some(node) = self.log.remove(&number) {
                debug_assert!(self.hold(&node).is_none(), "only releases may be dropped");
                self.entries.remove(&node);
            }
            self.dropped = self.dropped.max(number);
        }
    }

    /// Returns the highest number of a dropped release. Changes since an older version are no longer known.
    pub(super) const fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Returns whether there is a release to drop.
    pub(super) fn has_releases(&self) -> bool {
        !self.releases.is_empty()
    }

    /// Returns the oldest changes after a version.
    pub(super) fn changes_after(&self, base: u64) -> Part<ClaimOp> {
        let newer = self.log.range(base.saturating_add(1)..);
        self.part(newer.map(|(number, node)| {
            let bytes = bytes_of_claim(node);
            let node = node.clone();
            let entry = self.entries.get(&node);
            let op = match entry.and_then(|entry| entry.term) {
                Some(term) => ClaimOp::Hold { node, term },
                None => ClaimOp::Release { used: entry.map(|entry| entry.used), node },
            };
            (*number, bytes, op)
        }))
    }

    /// Returns the oldest claims.
    pub(super) fn oldest_holds(&self) -> Part<(NodeName, u64)> {
        self.part(self.log.iter().filter_map(|(number, node)| {
            let term = self.entries.get(node)?.term?;
            Some((*number, bytes_of_claim(node), (node.clone(), term)))
        }))
    }

    /// Returns the first changes that fit into one message. Each comes with its number and its size.
    fn part<T>(&self, changes: impl Iterator<Item = (u64, usize, T)>) -> Part<T> {
        let mut part = Part { changes: Vec::new(), version: 0, complete: false };
        let mut room = CLAIMS_BYTES_MAX;
        for (number, bytes, change) in changes {
            if bytes > room || part.changes.len() == OPS_MAX {
                return part;
            }
            debug_assert!(number > part.version, "changes must be sent in order");
            room -= bytes;
            part.version = number;
            part.changes.push(change);
        }
        // Numbers above the last claim belong to releases, which a receiver of the full set does not need.
        Part { version: self.version, complete: true, ..part }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeName {
        NodeName::new(name).expect("valid")
    }

    #[test]
    fn only_the_last_change_of_a_node_is_sent() {
        let mut ledger = Ledger::default();
        ledger.record(node("a"), Some(1));
        ledger.record(node("b"), Some(1));
        ledger.record(node("a"), None);
        ledger.record(node("a"), Some(2));
        let part = ledger.changes_after(0);
        let expected = [ClaimOp::Hold { node: node("b"), term: 1 }, ClaimOp::Hold { node: node("a"), term: 2 }];
        assert_eq!((part.changes.as_slice(), part.version, part.complete), (expected.as_slice(), 4, true));
        assert_eq!(ledger.hold(&node("a")), Some((4, 2)));
    }

    #[test]
    fn a_large_ledger_is_sent_completely_in_parts() {
        for digits in [1, 60] {
            let mut ledger = Ledger::default();
            for i in 0..OPS_MAX * 2 {
                ledger.record(node(&format!("{i:0digits$x}")), Some(1));
            }
            let first = ledger.oldest_holds();
            assert!(!first.complete && first.changes.len() >= CLAIMS_BYTES_MAX / (30 + digits.max(4)));
            let (mut count, mut version, mut complete) = (first.changes.len(), first.version, false);
            while !complete {
                let part = ledger.changes_after(version);
                assert!(part.changes.iter().map(|op| bytes_of_claim(op.node())).sum::<usize>() <= CLAIMS_BYTES_MAX);
                count += part.changes.len();
                (version, complete) = (part.version, part.complete);
            }
            assert_eq!((count, version), (OPS_MAX * 2, ledger.version()));
        }
    }

    #[test]
    fn claims_that_just_fit_are_sent_in_one_part() {
        let mut ledger = Ledger::default();
        let name = |i: usize| node(&format!("{i:010}"));
        for i in 0..CLAIMS_BYTES_MAX / 40 {
            ledger.record(name(i), Some(1));
        }
        assert!(ledger.oldest_holds().complete && ledger.changes_after(0).complete);
        ledger.record(node("one-more"), Some(1));
        assert!(!ledger.oldest_holds().complete && !ledger.changes_after(0).complete);
    }

    #[test]
    fn dropped_releases_are_remembered_by_their_number() {
        let mut ledger = Ledger::default();
        ledger.record(node("a"), Some(1));
        ledger.record(node("b"), Some(1));
        ledger.record(node("a"), None);
        ledger.drop_releases(2);
        assert!(ledger.has_releases() && ledger.dropped() == 0);
        ledger.drop_releases(3);
        assert!(!ledger.has_releases() && ledger.dropped() == 3);
        assert_eq!(ledger.holds().count(), 1, "claims stay");
    }
}
