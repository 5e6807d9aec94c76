//! Schedules anti-entropy syncs with other members: on every new link, when quorum is regained, and when root digests
//! keep differing.
//!
//! Pushed changes can be lost with a link or with their author, and these comparisons repair that. Each link has one
//! comparison at a time. A new one has a higher round number, so answers to its predecessor cannot complete it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::EventKind;
use collective_db::{ChangeId, Documents};
use collective_protocols::message::Message;
use collective_protocols::record::Record;
use collective_protocols::swim::LARGE_CLUSTER;
use collective_protocols::sync::{self, Resync, Step, SyncError, SyncMessage, Watch};
use collective_types::identity::{Actor, MemberId};
use collective_types::quorum::majority;
use collective_types::safeguards::{FORMER_AUTHORS, ONLY_INTACT_VOUCH};
use collective_types::time::Instant;

use crate::context::{About, AfterSave, Context};
use crate::data::Data;
use crate::data::resync_counts::ResyncCounts;
use crate::data::salvage::SalvageMark;
use crate::data::writes::record_of_change;
use crate::peers::Peers;

/// How often the published roots of members are compared.
pub(crate) const WATCH_EVERY: Duration = Duration::from_secs(2);
/// How long a comparison in progress delays the next one with a member that is ahead.
const STAGGER: Duration = Duration::from_secs(1);
/// How long a comparison may take without an answer.
pub(crate) const COMPARE_WITHIN: Duration = Duration::from_secs(10);

/// The progress of comparing documents with other members.
#[derive(Debug, Default)]
pub(crate) struct Comparisons {
    /// The comparison with each linked member.
    pub(crate) with: BTreeMap<MemberId, Comparison>,
    /// The number of the latest comparison.
    pub(crate) round: u64,
    /// Members with a comparison in progress, and those whose comparison may have ended in this step.
    pub(crate) comparing: BTreeSet<MemberId>,
    pub(crate) compared: BTreeSet<MemberId>,
    /// The published roots of members, and when they are next compared.
    pub(crate) watch: Watch,
    pub(crate) watch_at: Instant,
    pub(crate) counts: ResyncCounts,
    /// How far the members that have lost data have salvaged, by their last gossip.
    pub(super) salvage_marks: BTreeMap<MemberId, SalvageMark>,
}

impl Comparisons {
    /// Returns when to compare with the next member that is ahead. Such members usually have the same changes, and a
    /// busy member should not fetch them from each, so comparisons in progress get some time to finish first.
    pub(crate) fn ahead_due(&self) -> Option<Instant> {
        let due = self.watch.due()?;
        let under_way = self.comparing.iter().filter_map(|id| self.with.get(id));
        Some(under_way.map(|comparison| comparison.began + STAGGER).fold(due, Instant::max))
    }
}

/// The comparison with one linked member.
#[derive(Debug)]
pub(crate) struct Comparison {
    /// The state of the pulls from that member.
    pub(crate) resync: Resync,
    /// Whether everything was received that the member had when the comparison began.
    pub(crate) is_done: bool,
    /// When the current comparison began.
    pub(crate) began: Instant,
    /// Whether the comparison is omitted from the event log, because a user requested it or it only polls.
    is_silent: bool,
    /// How far the member had salvaged when the current comparison began.
    mark: Option<SalvageMark>,
    /// The last comparison that was completed on this link.
    pub(super) fetched: Option<Fetched>,
}

/// A completed comparison.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fetched {
    /// How far the member had salvaged when it began.
    pub(super) mark: Option<SalvageMark>,
}

impl Comparison {
    /// R14: returns whether every write that the member has acknowledged was received. One that has lost data sends
    /// what it has left, but vouches for nothing.
    pub(super) fn is_proof(&self) -> bool {
        self.is_done && ONLY_INTACT_VOUCH.requires(!self.resync.is_withheld())
    }
}

impl Data {
    /// Prepares the comparison with a newly linked member.
    pub(crate) fn meet(&mut self, cx: &Context, peer: MemberId) {
        self.barrier.forget(peer);
        self.comparisons.round += 1;
        let (resync, _) = Resync::start(self.comparisons.round, &self.documents);
        let comparison =
            Comparison { resync, is_done: false, began: cx.now.boot, is_silent: false, mark: None, fetched: None };
        self.comparisons.with.insert(peer, comparison);
    }

    /// Compares all documents with a peer: on every new link, and when quorum is regained (R12).
    pub(crate) fn compare_with(&mut self, cx: &mut Context, peer: MemberId) {
        if self.comparisons.with.contains_key(&peer) {
            let name = cx.name_of(peer);
            cx.log(EventKind::ResyncStart, About::member(name.clone()), format!("comparing documents with {name}"));
            self.compare(cx, peer, false);
        }
    }

    /// Begins all comparisons again that are not complete.
    pub(crate) fn restart_unfinished_comparisons(&mut self, cx: &mut Context) {
        let unfinished = self.comparisons.with.iter().filter(|(_, comparison)| !comparison.is_done);
        for id in unfinished.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.compare_with(cx, id);
        }
    }

    /// Compares all documents with a peer although nothing is known to differ. No event reports that.
    pub(super) fn compare_silently(&mut self, cx: &mut Context, peer: MemberId) {
        self.compare(cx, peer, true);
    }

    fn compare(&mut self, cx: &mut Context, peer: MemberId, is_silent: bool) {
        self.comparisons.round += 1;
        let (resync, request) = Resync::start(self.comparisons.round, &self.documents);
        let Some(comparison) = self.comparisons.with.get_mut(&peer) else { return };
        let mark = self.comparisons.salvage_marks.get(&peer).copied();
        *comparison = Comparison { resync, is_done: false, began: cx.now.boot, is_silent, mark, ..*comparison };
        self.comparisons.comparing.insert(peer);
        cx.send(peer, Message::Sync(request));
    }

    /// Handles a message of the replication protocol.
    pub(crate) fn on_sync(&mut self, cx: &mut Context, from: MemberId, message: SyncMessage) {
        // All state about a peer belongs to its link, and the next link begins with a full comparison anyway.
        if !cx.links.contains_key(&from) {
            return;
        }
        if matches!(message, SyncMessage::Digests { .. } | SyncMessage::Changes(_) | SyncMessage::Snapshot { .. }) {
            self.comparisons.compared.insert(from);
        }

        // R14: a member that is recovering lost data cannot know what it lacks, so it reports nothing as durable.
        let answers = if self.refill.is_some() {
            sync::answer_without_proof(&message, &self.documents)
        } else {
            sync::answer(&message, &self.documents)
        };
        for answer in answers.unwrap_or_default() {
            cx.send(from, Message::Sync(answer));
        }

        // The requests are answered. What remains are the effects on this member's own state.
        let outcome = match message {
            SyncMessage::Durable { entries } => {
                self.acks.on_durable(from, &entries);
                Ok(())
            }
            SyncMessage::Digests { round, root, digests } => self.on_digests(cx, from, round, root, &digests),
            SyncMessage::Changes(changes) => {
                self.on_changes(cx, from, |resync, documents, known| resync.on_changes(&changes, documents, known))
            }
            SyncMessage::Snapshot { round, shard, part, more } => {
                self.on_changes(cx, from, |resync, documents, known| {
                    resync.on_snapshot(round, shard, (&part, more), documents, known)
                })
            }
            SyncMessage::Ask { entries } => {
                self.on_asked(cx, from, &entries);
                Ok(())
            }
            SyncMessage::Barrier { round, since, may_wait } => {
                self.on_barrier(cx, from, round, since, may_wait);
                Ok(())
            }
            SyncMessage::Tips(tips) => {
                self.on_tips(cx, from, tips);
                Ok(())
            }
            // These were answered above, and change no state.
            SyncMessage::Compare { .. } | SyncMessage::Pull { .. } => Ok(()),
        };

        if let Err(error) = outcome {
            let name = cx.name_of(from);
            cx.trouble.insert(from, format!("{name} sent documents that cannot be read: {error}"));
        }
    }

    fn on_digests(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        round: u64,
        root: [u8; 8],
        digests: &[u8],
    ) -> Result<(), SyncError> {
        self.acks.on_digests(from, root, digests, &self.documents)?;
        let Some(comparison) = self.comparisons.with.get_mut(&from) else { return Ok(()) };
        let is_refilling = self.refill.is_some();
        for message in comparison.resync.on_digests(round, digests, &self.documents)? {
            // R14 applies to the reports that accompany a comparison, too.
            if !(is_refilling && matches!(message, SyncMessage::Durable { .. })) {
                cx.send(from, Message::Sync(message));
            }
        }
        Ok(())
    }

    /// R13: handles a peer's question whether changes are durable here. Missing ones are fetched from it.
    fn on_asked(&mut self, cx: &mut Context, from: MemberId, entries: &[ChangeId]) {
        if self.is_compared(from) {
            self.fetch_missing(cx, from, entries);
        }
    }

    /// Pulls from a member the documents in which any of these changes has not been applied yet.
    pub(super) fn fetch_missing(&mut self, cx: &mut Context, from: MemberId, changes: &[ChangeId]) {
        let Some(comparison) = self.comparisons.with.get_mut(&from) else { return };
        for id in changes.iter().filter(|id| !self.documents.is_applied(id)) {
            for request in comparison.resync.fetch(id.shard, &self.documents) {
                cx.send(from, Message::Sync(request));
            }
        }
    }

    /// Applies changes or a part of a snapshot, saves what is new, and sends the next pulls.
    fn on_changes(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        apply: impl FnOnce(&mut Resync, &mut Documents, &dyn Fn(Actor) -> bool) -> Result<Step, SyncError>,
    ) -> Result<(), SyncError> {
        let roster = &cx.roster;
        // Removed members remain valid authors, because later changes depend on theirs.
        let is_known_author = |actor: Actor| {
            let author = roster.by_prefix(actor.prefix());
            FORMER_AUTHORS.prefers(author.is_some(), || author.is_some_and(|id| roster.member(id).is_some()))
        };

        let Some(comparison) = self.comparisons.with.get_mut(&from) else { return Ok(()) };
        let step = apply(&mut comparison.resync, &mut self.documents, &is_known_author)?;
        if !comparison.is_done && !comparison.is_silent {
            let merged = step.merged.iter().flat_map(|(_, new)| new.iter().copied());
            self.comparisons.counts.on_fetched(from, merged.chain(step.save.iter().map(|change| change.id)));
        }

        // What was applied becomes visible, and is acknowledged, only when these saves are durable.
        if let Some((snapshot, new)) = step.merged {
            self.save_changes(cx, vec![Record::Snapshot(snapshot)], AfterSave::Received(new));
        }
        if !step.save.is_empty() {
            let ids: Vec<_> = step.save.iter().map(|change| change.id).collect();
            let records = step.save.iter().map(record_of_change).collect();
            self.save_changes(cx, records, AfterSave::Received(ids));
        }

        for message in step.send {
            cx.send(from, Message::Sync(message));
        }
        for (shard, rejected) in step.rejected {
            let name = cx.name_of(from);
            cx.trouble.insert(from, format!("a change of document {shard} from {name} was refused: {rejected}"));
        }
        Ok(())
    }

    /// Completes the comparisons whose changes are now all durable.
    pub(crate) fn finish_comparisons(&mut self, cx: &mut Context) {
        while let Some(id) = self.comparisons.compared.pop_first() {
            let Some(comparison) = self.comparisons.with.get_mut(&id).filter(|comparison| !comparison.is_done) else {
                self.comparisons.comparing.remove(&id);
                continue;
            };
            if !comparison.resync.is_done(&self.documents) {
                continue;
            }
            comparison.is_done = true;
            comparison.fetched = Some(Fetched { mark: comparison.mark });
            self.comparisons.comparing.remove(&id);
            if comparison.is_proof() {
                self.handover.on_resynced(id, comparison.resync.round(), cx.now.boot);
                self.resynced.insert(id);
            }
            self.comparisons.counts.report(cx, id, comparison.is_silent);
            self.salvage(cx);
        }
    }

    /// R12: returns whether the documents of a majority of the voters, including this member's own, were received since
    /// quorum was regained.
    pub(crate) fn has_resynced(&self, cx: &Context) -> bool {
        let others = self.resynced.iter().filter(|id| **id != cx.me && cx.roster.voters().contains(id)).count();
        let held = others + usize::from(cx.is_voter() && self.vouches(cx, cx.me));
        held >= majority(cx.roster.voters().len())
    }

    /// R12: also compares documents with members that got their vote since quorum was regained. Nothing else would
    /// start this between members with equal documents.
    pub(crate) fn compare_with_new_voters(&mut self, cx: &mut Context) {
        let is_left_out = |id: &MemberId| {
            !self.resynced.contains(id) && self.comparisons.with.get(id).is_some_and(Comparison::is_proof)
        };
        let left_out: Vec<_> = cx.roster.voters().iter().copied().filter(is_left_out).collect();
        left_out.into_iter().for_each(|id| self.compare_with(cx, id));
    }

    /// Returns whether this member watches the documents of another one. In a large cluster, voters watch all members,
    /// and the others watch the voters while they are linked to one. What one member has then reaches all.
    pub(crate) fn watches(&self, cx: &Context, id: MemberId) -> bool {
        cx.roster.len() <= LARGE_CLUSTER
            || cx.is_voter()
            || cx.roster.voters().contains(&id)
            || !cx.roster.voters().iter().any(|voter| cx.links.contains_key(voter))
    }

    /// Records the root that a member published.
    pub(crate) fn on_root(&mut self, cx: &Context, id: MemberId, root: [u8; 8]) {
        if self.is_compared(id) && self.watches(cx, id) {
            self.comparisons.watch.on_root(id, root, cx.now.boot);
        }
    }

    /// Compares the roots that members publish by gossip. Members that are ahead are asked soon. A difference that
    /// persists starts a new comparison, and so does a comparison that got stuck, for example because the peer knew an
    /// author before this member did.
    pub(crate) fn watch_roots(&mut self, cx: &mut Context, peers: &Peers) {
        let root = self.documents.root();
        let now = cx.now.boot;
        self.comparisons.watch.have(root);

        // A member that publishes a root which this one never had may have changes that were lost on the way here.
        if self.comparisons.ahead_due().is_some_and(|due| due <= now)
            && let Some(id) = self.comparisons.watch.ahead(now).filter(|id| self.is_compared(*id))
        {
            self.compare_with(cx, id);
        }

        // The periodic check is the last resort: it finds stuck comparisons, and roots that keep differing.
        if now < self.comparisons.watch_at {
            return;
        }
        self.comparisons.watch_at = now + WATCH_EVERY;
        let mut to_compare = Vec::new();
        for (id, comparison) in &self.comparisons.with {
            let theirs = match peers.facts.get(id) {
                Some((facts, _)) if self.watches(cx, *id) => facts.root,
                _ => root,
            };
            self.comparisons.watch.observe(*id, theirs, root, now);
            if !comparison.is_done && now.since(comparison.began) >= COMPARE_WITHIN {
                to_compare.push(*id);
            }
        }
        let Comparisons { with, watch, .. } = &mut self.comparisons;
        to_compare.extend(watch.apart(|id| with.get(&id).is_some_and(|comparison| comparison.is_done)));
        to_compare.into_iter().for_each(|id| self.compare_with(cx, id));
        self.repeat_withheld_comparisons(cx, peers);
        self.fetch_salvaged(cx, peers);
    }

    /// Compares again with the members that had lost data, and may have restored it since. Their documents may be equal
    /// to this member's, so nothing else would start that.
    fn repeat_withheld_comparisons(&mut self, cx: &mut Context, peers: &Peers) {
        let may_be_restored =
            |id: &MemberId| self.is_compared(*id) && self.is_withheld_by(*id) && !peers.is_refilling(*id);
        for id in self.comparisons.with.keys().copied().filter(may_be_restored).collect::<Vec<_>>() {
            self.compare_silently(cx, id);
        }
    }
}
