//! The replication component of the core: it holds the database, tracks writes until they are acknowledged, and syncs
//! changes with other members.
//!
//! # Invariants
//!
//! - A change becomes visible here, and is acknowledged to its author, only after it is durable.
//! - A member that is recovering lost data reports nothing as durable (R14); see `refill.rs`.
//! - The store is marked as document format 2 no later than it receives a change in that format.

mod anti_entropy;
mod compaction;
pub(crate) mod data_keys;
pub(crate) mod read_barrier;
pub(crate) mod refill;
mod resync_counts;
pub(crate) mod revocations;
mod salvage;
mod site_merge;
mod sync_barrier;
mod voter_catch_up;
pub(crate) mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use collective_api::EventKind;
use collective_db::internal_keys::{REMOVING, REQUESTER};
use collective_db::{ChangeId, Documents, Entity, JOB_PREFIX, NewChange, Salvage, Touched};
use collective_nodes::attributes::{GROUPS, PRESENT};
use collective_planner::caches::Caches;
use collective_planner::placement::assignment_records::{ASSIGNMENT, ASSIGNMENT_MET};
use collective_planner::placement::inputs::{affects_placement, may_affect_elections};
use collective_protocols::message::Message;
use collective_protocols::record::Record;
use collective_protocols::sync::{self, Acks, SyncMessage};
use collective_types::identity::{Actor, MemberId};
use collective_types::manager_record::ManagerRecord;
use collective_types::time::Instant;

use crate::context::{About, AfterSave, Context};
use crate::data::anti_entropy::Comparisons;
use crate::data::compaction::Compaction;
use crate::data::data_keys::Keys;
use crate::data::read_barrier::ReadBarrier;
use crate::data::refill::Refill;
use crate::data::site_merge::SiteMerge;
use crate::data::sync_barrier::Exchange;
use crate::data::voter_catch_up::VoterCatchUp;
use crate::data::writes::Writes;

/// The maximum number of values that an event names; the others are only counted.
const NAMED_MAX: usize = 5;

/// The documents, and how far they and their pending writes have spread to other members.
#[derive(Debug)]
pub(crate) struct Data {
    pub(crate) documents: Documents,
    /// The author id of this run's changes.
    actor: Actor,
    pub(crate) acks: Acks,
    pub(crate) writes: Writes,
    /// Changes that became durable here in this step, by the author that must be notified.
    owed: BTreeMap<MemberId, Vec<ChangeId>>,
    pub(crate) comparisons: Comparisons,
    /// Members with all data whose documents were received in full since quorum was regained (R12).
    pub(crate) resynced: BTreeSet<MemberId>,
    pub(crate) handover: VoterCatchUp,
    exchanges: Vec<Exchange>,
    /// None if this member has lost nothing, or has restored it.
    refill: Option<Refill>,
    site_merge: SiteMerge,
    /// The number of the last revocation that this member has acknowledged for its site.
    acknowledged_revocation: u64,
    pub(crate) barrier: ReadBarrier,
    /// When a change that a user made on another member last became visible here.
    pub(crate) foreign_write_at: Option<Instant>,
    /// Whether the store knows that the documents are in format 2.
    is_format_stored: bool,
    /// The keys that seal secrets.
    keys: Keys,
    compaction: Compaction,
    pub(crate) caches: Arc<Caches>,
}

impl Data {
    /// Creates the component. A member that has lost data passes its `salvage`, which may be empty.
    pub(crate) fn new(
        documents: Documents,
        actor: Actor,
        salvage: Option<Salvage>,
        keys: Keys,
        site_changes: Option<u64>,
    ) -> Self {
        Self {
            barrier: ReadBarrier::default(),
            foreign_write_at: None,
            is_format_stored: documents.has_logical_times(),
            documents,
            actor,
            acks: Acks::default(),
            writes: Writes::default(),
            owed: BTreeMap::new(),
            comparisons: Comparisons::default(),
            resynced: BTreeSet::new(),
            handover: VoterCatchUp::default(),
            exchanges: Vec::new(),
            refill: salvage.map(|salvage| Refill::new(salvage, site_changes.is_some())),
            acknowledged_revocation: 0,
            caches: Arc::default(),
            site_merge: SiteMerge::new(site_changes),
            keys,
            compaction: Compaction::default(),
        }
    }

    /// Returns whether this member holds everything that a linked member had when their documents were compared.
    pub(crate) fn is_compared(&self, with: MemberId) -> bool {
        self.comparisons.with.get(&with).is_some_and(|comparison| comparison.is_done)
    }

    /// Returns whether a linked member had lost data at the last comparison with it.
    pub(crate) fn is_withheld_by(&self, member: MemberId) -> bool {
        self.comparisons.with.get(&member).is_some_and(|comparison| comparison.resync.is_withheld())
    }

    /// Returns whether this member is being refilled.
    pub(crate) const fn is_refilling(&self) -> bool {
        self.refill.is_some()
    }

    /// Saves document changes. The store is marked as document format 2 no later than the first change in that format.
    fn save_changes(&mut self, cx: &mut Context, mut records: Vec<Record>, after: AfterSave) {
        if self.documents.has_logical_times() && !std::mem::replace(&mut self.is_format_stored, true) {
            records.insert(0, Record::DocumentFormat2);
        }
        cx.save(records, vec![after]);
    }

    /// Saves this member's new changes and sends them to all linked members at once, so that all disks sync in
    /// parallel.
    fn save_and_send(&mut self, cx: &mut Context, changes: Vec<NewChange>) {
        let messages = sync::push(&changes);
        let records = changes.iter().map(writes::record_of_change).collect();
        self.save_changes(cx, records, AfterSave::Written(changes));
        messages.into_iter().for_each(|message| cx.broadcast(Message::Sync(message)));
    }

    /// Sends a newly linked member the changes that are being saved here. It missed them when they were sent, and
    /// digests cover durable changes only.
    pub(crate) fn send_unsaved(cx: &mut Context, to: MemberId) {
        let written =
            |after: &AfterSave| if let AfterSave::Written(changes) = after { changes.clone() } else { Vec::new() };
        let unsaved: Vec<_> = cx.out.saves.values().flatten().flat_map(written).collect();
        for message in sync::push(&unsaved) {
            cx.send(to, Message::Sync(message));
        }
    }

    /// Makes this member's own durable changes visible.
    pub(crate) fn on_written_durable(&mut self, cx: &mut Context, changes: &[NewChange]) {
        let ids: Vec<_> = changes.iter().map(|change| change.id).collect();
        self.make_visible(cx, &ids);
    }

    /// Handles a peer's changes that are durable here: they become visible, and their author is notified.
    pub(crate) fn on_received_durable(&mut self, cx: &mut Context, ids: &[ChangeId]) {
        self.make_visible(cx, ids);
        for id in ids {
            if let Some(author) = self.author_of(cx, id.actor).filter(|author| *author != cx.me) {
                self.owed.entry(author).or_default().push(*id);
            }
        }
    }

    /// Makes durable changes visible to reads, and notifies everything that depends on their values.
    fn make_visible(&mut self, cx: &mut Context, ids: &[ChangeId]) {
        // Comparisons may have waited for these changes.
        self.comparisons.compared.extend(&self.comparisons.comparing);

        let mut changed_values = 0_usize;
        let mut named = Vec::new();
        for id in ids {
            let touched = self.documents.durable(id);

            // The event log shows only the attributes of users. Internal ones begin with `!`.
            let is_shown = |touched: &&Touched| touched.is_changed && !touched.attribute.starts_with('!');
            self.comparisons.counts.on_visible(id, touched.iter().filter(is_shown).count());
            for touched in touched.iter().filter(is_shown) {
                changed_values += 1;
                if named.len() < NAMED_MAX {
                    named.push(format!("{}: {}", touched.entity, touched.attribute));
                }
            }

            self.touch(cx, &touched);
            let is_of_user = |touched: &Touched| touched.attribute == PRESENT || !touched.attribute.starts_with('!');
            if id.actor != self.actor && touched.iter().any(is_of_user) {
                self.foreign_write_at = Some(cx.now.boot);
            }
            self.barrier.on_stored(id.shard);
            self.compaction.on_written(id.shard, touched.len(), cx.now.boot);
        }

        // R18: the next write here must be later than every visible one.
        cx.clock.observe(self.documents.latest(), cx.now.boot);

        if changed_values > 0 {
            let values = if changed_values == 1 { "value" } else { "values" };
            let more = if changed_values > named.len() { ", ..." } else { "" };
            let message = format!("{changed_values} attribute {values} changed: {}{more}", named.join(", "));
            cx.log(EventKind::AttributeChanged, About::nothing(), message);
        }
    }

    /// Marks the jobs and nodes whose derived state depends on the changed attributes.
    fn touch(&self, cx: &mut Context, touched: &[Touched]) {
        let placement = self.documents.values().inputs(affects_placement);
        for touched in touched {
            match &touched.entity {
                // A concurrent version may count for a job although it is not the visible one.
                Entity::Node(job) if job.as_str().starts_with(JOB_PREFIX) => {
                    cx.out.changed_jobs.insert(job.clone());
                }
                // A new manager record mostly confirms the last election, and so gets a cheaper check. Of concurrent
                // records, the one with the highest token counts, even if it is not the visible one.
                Entity::Node(node) if touched.attribute == ManagerRecord::ATTRIBUTE => {
                    cx.changed.records.insert(node.clone());
                }
                _ if !touched.is_changed => {}
                Entity::Node(node) => {
                    // The node was defined, renamed or removed.
                    if touched.attribute == PRESENT {
                        if self.documents.get(&touched.entity, PRESENT).is_some() {
                            cx.changed.has_new_names = true;
                        } else {
                            cx.changed.vacated.insert(node.clone());
                        }
                    }

                    if (touched.attribute.starts_with('!')
                        && ![REQUESTER, ASSIGNMENT_MET, REMOVING].contains(&&*touched.attribute))
                        || touched.attribute == GROUPS
                        || placement.contains(&touched.attribute)
                    {
                        cx.changed.nodes.insert(node.clone());
                    }
                }
                Entity::Group(group) => {
                    if [PRESENT, ASSIGNMENT].contains(&&*touched.attribute) || placement.contains(&touched.attribute) {
                        cx.changed.groups.insert(group.clone());
                    }
                }
                Entity::Settings => {
                    cx.changed.has_settings = true;
                    cx.changed.all |= may_affect_elections(&touched.attribute);
                }
            }
        }
    }

    /// Returns the author of this member's changes in this run.
    pub(crate) fn actor(&self) -> Actor {
        self.actor
    }

    fn author_of(&self, cx: &Context, actor: Actor) -> Option<MemberId> {
        cx.roster.by_prefix(actor.prefix()).filter(|id| cx.roster.member(*id).is_some())
    }

    /// Notifies authors which of their changes are durable here.
    pub(crate) fn report_durable(&mut self, cx: &mut Context) {
        if self.refill.is_some() {
            // R14: this member cannot know what it lacks. Authors ask it again.
            self.owed.clear();
        }
        while let Some((author, ids)) = self.owed.pop_first() {
            for message in SyncMessage::durable(ids) {
                cx.send(author, Message::Sync(message));
            }
        }
    }

    /// Returns when a write is due or times out, or the roots are checked again.
    pub(crate) fn next_due(&mut self, cx: &Context) -> Option<Instant> {
        let watch = (!cx.links.is_empty()).then_some(self.comparisons.watch_at);
        let ahead = self.comparisons.ahead_due();
        let renewal = self.renewal_due();
        let due =
            [self.writes.next_due(cx.now.boot), watch, ahead, renewal, self.exchanges_due(), self.barrier.next_due()];
        due.into_iter().flatten().min()
    }
}
