//! The failure detector's outstanding probes, relayed probes and suspicions.
//!
//! They are indexed by member and by due time, because with a thousand members all may be outstanding at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use collective_types::identity::MemberId;
use collective_types::time::Instant;

use super::{Probe, Relay, Suspicion};

/// Probes in progress, one at a time per member.
#[derive(Clone, Debug, Default)]
pub(super) struct Probes {
    by_member: BTreeMap<MemberId, Probe>,
    due: BTreeSet<(Instant, MemberId)>,
}

impl Probes {
    pub(super) fn contains(&self, id: MemberId) -> bool {
        self.by_member.contains_key(&id)
    }

    pub(super) fn get(&self, id: MemberId) -> Option<&Probe> {
        self.by_member.get(&id)
    }

    pub(super) fn insert(&mut self, id: MemberId, probe: Probe) {
        self.remove(id);
        self.due.insert((probe.due(), id));
        self.by_member.insert(id, probe);
        debug_assert_eq!(self.due.len(), self.by_member.len(), "each probe must have one due time");
    }

    pub(super) fn remove(&mut self, id: MemberId) -> Option<Probe> {
        let probe = self.by_member.remove(&id)?;
        self.due.remove(&(probe.due(), id));
        Some(probe)
    }

    /// Changes the probe of a member, if there is one.
    pub(super) fn change(&mut self, id: MemberId, change: impl FnOnce(&mut Probe)) {
        if let Some(mut probe) = self.remove(id) {
            change(&mut probe);
            self.insert(id, probe);
        }
    }

    /// Records that a helper got no answer either.
    pub(super) fn record_nack(&mut self, seq: u32, helper: MemberId) {
        // This does not change when a probe is due.
        let probe = self.by_member.values_mut().find(|probe| probe.seq == seq);
        if let Some(has_reported) = probe.and_then(|probe| probe.helpers.get_mut(&helper)) {
            *has_reported = true;
        }
    }

    /// Returns the members with a due probe, ordered by id.
    pub(super) fn due_by(&self, now: Instant) -> BTreeSet<MemberId> {
        self.due.iter().take_while(|(due, _)| *due <= now).map(|(_, id)| *id).collect()
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    pub(super) fn retain(&mut self, ids: &BTreeSet<MemberId>) {
        self.by_member.retain(|id, _| ids.contains(id));
        self.due.retain(|(_, id)| ids.contains(id));
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Probes on behalf of other members, by the number of the ping to the target.
#[derive(Clone, Debug, Default)]
pub(super) struct Relays {
    by_seq: BTreeMap<u32, Relay>,
    due: BTreeSet<(Instant, u32)>,
}

impl Relays {
    pub(super) fn len(&self) -> usize {
        self.by_seq.len()
    }

    pub(super) fn get(&self, seq: u32) -> Option<&Relay> {
        self.by_seq.get(&seq)
    }

    pub(super) fn insert(&mut self, seq: u32, relay: Relay) {
        self.remove(seq);
        self.due.insert((relay.due(), seq));
        self.by_seq.insert(seq, relay);
        debug_assert_eq!(self.due.len(), self.by_seq.len(), "each relayed probe must have one due time");
    }

    pub(super) fn remove(&mut self, seq: u32) {
        if let Some(relay) = self.by_seq.remove(&seq) {
            self.due.remove(&(relay.due(), seq));
        }
    }

    /// Returns the due relays, ordered by number.
    pub(super) fn due_by(&self, now: Instant) -> BTreeMap<u32, Relay> {
        let due = self.due.iter().take_while(|(due, _)| *due <= now);
        due.filter_map(|(_, seq)| Some((*seq, *self.by_seq.get(seq)?))).collect()
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&Relay) -> bool) {
        self.by_seq.retain(|_, relay| is_kept(relay));
        let by_seq = &self.by_seq;
        self.due.retain(|(_, seq)| by_seq.contains_key(seq));
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

/// The members that are suspects.
#[derive(Clone, Debug, Default)]
pub(super) struct Suspicions {
    by_member: BTreeMap<MemberId, Suspicion>,
    /// The suspects that did not answer this member's own probe.
    own: BTreeSet<MemberId>,
    /// Caches when the first verdict is due, with the change number of the view. Cleared whenever anything else changes
    /// that verdicts depend on.
    verdict: OnceLock<(u64, Option<Instant>)>,
}

impl Suspicions {
    /// Returns whether a suspect did not answer this member's own probe.
    pub(super) fn is_own(&self, id: MemberId) -> bool {
        self.own.contains(&id)
    }

    /// Returns the suspects that did not answer this member's own probe.
    pub(super) fn own(&self) -> impl ExactSizeIterator<Item = (MemberId, &Suspicion)> {
        let suspicion = |id: &MemberId| (*id, self.by_member.get(id).expect("a suspect of our own is a suspect"));
        self.own.iter().map(suspicion)
    }

    /// Returns when the first verdict is due. `find` computes it if it is not cached for this view.
    pub(super) fn next_due(&self, view_version: u64, find: impl Fn() -> Option<Instant>) -> Option<Instant> {
        if self.own.is_empty() {
            return None;
        }
        let (cached_version, verdict) = *self.verdict.get_or_init(|| (view_version, find()));
        if cached_version == view_version { verdict } else { find() }
    }

    /// Records that something changed that verdicts depend on.
    pub(super) fn invalidate_verdict(&mut self) {
        self.verdict = OnceLock::new();
    }

    /// Adds a suspicion unless the member is a suspect already. `may_backdate` lets an earlier start replace that of
    /// the existing suspicion.
    pub(super) fn add(&mut self, id: MemberId, suspicion: Suspicion, may_backdate: bool) {
        self.invalidate_verdict();
        let since = suspicion.since;
        let kept = self.by_member.entry(id).or_insert(suspicion);
        if may_backdate {
            kept.since = kept.since.min(since);
        }
    }

    /// Records that this member's own probe of a suspect failed, and which helpers took part.
    pub(super) fn make_own(&mut self, id: MemberId, through: Vec<MemberId>) {
        self.invalidate_verdict();
        if let Some(suspicion) = self.by_member.get_mut(&id) {
            suspicion.through = through;
            self.own.insert(id);
        }
    }

    pub(super) fn remove(&mut self, id: MemberId) {
        if self.by_member.remove(&id).is_some() && self.own.remove(&id) {
            self.invalidate_verdict();
        }
    }

    /// Restarts the timeout of every suspicion at `now`.
    pub(super) fn restart_timers(&mut self, now: Instant) {
        self.invalidate_verdict();
        for suspicion in self.by_member.values_mut() {
            suspicion.since = suspicion.since.max(now);
        }
    }

    pub(super) fn retain(&mut self, ids: &BTreeSet<MemberId>) {
        self.invalidate_verdict();
        self.by_member.retain(|id, _| ids.contains(id));
        self.own.retain(|id| ids.contains(id));
    }
}
