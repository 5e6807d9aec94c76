//! Copies missing change history from other members in the background. A member may lack history because it joined
//! late, was offline, or had a full or failing disk.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{PastChanges, Request, Response, call};
use collective_core::event::Event;
use collective_db::{PastBlock, PastChange, ReadHistory, ShardId, unpack};
use collective_types::name::MemberName;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::{EventLoop, LoopEvent};
use crate::handler::PendingRequest;

/// How often a member checks for missing history.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum backoff while no other member has the missing history, or the disk keeps filling up.
const PAUSE_MAX: Duration = Duration::from_mins(10);
/// How long another member may take for one part.
const ANSWERED_WITHIN: Duration = Duration::from_secs(60);

/// The schedule and the progress of the history backfill.
#[derive(Debug)]
pub(super) struct HistoryWatch {
    pub(super) due: tokio::time::Instant,
    /// The earliest time of the next backfill, and the backoff after it.
    copies_at: tokio::time::Instant,
    pause: Duration,
    task: Option<JoinHandle<()>>,
    /// The number of the last loss that is known of each document.
    lost: BTreeMap<ShardId, u64>,
    /// The incomplete histories that were already copied from other members, and are not requested again.
    heard: CopiedParts,
}

type CopiedParts = Arc<Mutex<BTreeSet<(ShardId, MemberName)>>>;

impl HistoryWatch {
    pub(super) fn new() -> Self {
        let now = tokio::time::Instant::now();
        Self {
            due: now + CHECK_INTERVAL,
            copies_at: now,
            pause: CHECK_INTERVAL,
            task: None,
            lost: BTreeMap::new(),
            heard: Arc::default(),
        }
    }

    pub(super) fn stop(&self) {
        self.task.iter().for_each(JoinHandle::abort);
    }

    /// Merges the losses that are recorded on disk, and returns the documents with a new loss.
    fn take_losses(&mut self, on_disk: BTreeMap<u8, u64>) -> BTreeMap<ShardId, u64> {
        let mut new = BTreeMap::new();
        for (shard, loss) in on_disk {
            let Some(shard) = ShardId::new(shard) else { continue };
            // Loss numbers only increase, so a loss that was repaired since the disk was read is not mistaken for a new
            // one.
            if self.lost.get(&shard).is_none_or(|known| *known < loss) {
                self.lost.insert(shard, loss);
                new.insert(shard, loss);
            }
        }
        if !new.is_empty() {
            // A backfill in progress may rely on local history that has just been lost.
            self.stop();
            lock(&self.heard).retain(|(shard, _)| !new.contains_key(shard));
        }
        new
    }
}

fn lock(heard: &CopiedParts) -> MutexGuard<'_, BTreeSet<(ShardId, MemberName)>> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Backfills the history of documents in the background, one part at a time.
struct Copying {
    own: ReadHistory,
    others: Vec<MemberName>,
    /// The losses that a complete copy repairs.
    lost: BTreeMap<ShardId, u64>,
    heard: CopiedParts,
    to_loop: mpsc::UnboundedSender<LoopEvent>,
}

impl EventLoop {
    /// Reports to the core which history was lost on disk since the last check.
    pub(super) fn note_losses(&mut self, on_disk: BTreeMap<u8, u64>) {
        let losses = self.history_watch.take_losses(on_disk);
        if !losses.is_empty() {
            self.handle(Event::PastLost { losses });
        }
    }

    /// Starts a backfill of the missing history, unless one is running.
    pub(super) fn backfill_history(&mut self) {
        self.note_losses(self.machine.found().lost_history);
        let lacking = self.core.view().documents().shards_with_history_gaps();
        let (watch, now) = (&mut self.history_watch, tokio::time::Instant::now());
        watch.due = now + CHECK_INTERVAL;
        if lacking.is_empty() && now > watch.copies_at + PAUSE_MAX {
            watch.pause = CHECK_INTERVAL;
        }
        // A disk that cannot store documents cannot store history either.
        let may_copy = !lacking.is_empty() && self.save_again.is_none() && now >= watch.copies_at;
        if !may_copy {
            return;
        }
        let Some(own) = self.read_history.clone() else { return };
        if watch.task.as_ref().is_none_or(JoinHandle::is_finished) {
            watch.pause = (2 * watch.pause).min(PAUSE_MAX);
            watch.copies_at = now + watch.pause;
            let me = self.core.view().id();
            let others = self.core.view().roster().members().filter(|member| member.id != me);
            let others = others.map(|member| member.name.clone()).collect();
            let (lost, heard) = (watch.lost.clone(), watch.heard.clone());
            let copying = Copying { own, others, lost, heard, to_loop: self.to_loop.clone() };
            watch.task = Some(tokio::spawn(async move {
                for shard in lacking {
                    copying.copy(shard).await;
                }
            }));
        }
    }
}

impl Copying {
    /// Copies the history of one document from the first member that has all of it, or else the parts that each member
    /// has.
    async fn copy(&self, shard: ShardId) {
        for member in &self.others {
            if self.copy_from(member, shard, true).await.is_some() {
                return;
            }
        }
        for member in &self.others {
            let place = (shard, member.clone());
            let is_copied = lock(&self.heard).contains(&place);
            if !is_copied && self.copy_from(member, shard, false).await.is_some() {
                lock(&self.heard).insert(place);
            }
        }
    }

    /// Copies the history that a member has. Returns `None` if the transfer was incomplete.
    async fn copy_from(&self, member: &MemberName, shard: ShardId, if_whole: bool) -> Option<()> {
        let (mut after, mut known) = (0, None);
        loop {
            let question = Request::PastChanges(call::PastChanges { document: shard.number(), after, if_whole });
            let Response::PastChanges(part) = self.ask(member, question).await? else { return None };
            let PastChanges { changes, next, lacks_some, .. } = part;
            let mut changes = unpack(&changes)?;
            let known = match &mut known {
                Some(known) => known,
                none => none.insert(self.known(shard).await?),
            };
            changes.retain(|change| !known.contains(change));
            let is_all = next.is_none() && !lacks_some;
            if is_all || !changes.is_empty() {
                let mends = is_all.then(|| self.lost.get(&shard).copied().unwrap_or_default());
                let pack = move || (!changes.is_empty()).then(|| PastBlock::of(&changes));
                let changes = tokio::task::spawn_blocking(pack).await.ok()?;
                self.to_loop.send(LoopEvent::Happened(Event::Past { shard, changes, mends })).ok()?;
            }
            // The member may have found damage while it was reading.
            if if_whole && lacks_some {
                return None;
            }
            let Some(next) = next else { return Some(()) };
            after = next;
        }
    }

    /// Returns what this member's own history has.
    async fn known(&self, shard: ShardId) -> Option<HashSet<PastChange>> {
        let own = self.own.clone();
        tokio::task::spawn_blocking(move || own.all(shard).into_iter().collect()).await.ok()
    }

    async fn ask(&self, member: &MemberName, question: Request) -> Option<Response> {
        let request = Request::At(call::At { member: member.clone(), call: Box::new(question) });
        let (asked, answered) = PendingRequest::internal(request, ANSWERED_WITHIN);
        self.to_loop.send(LoopEvent::Asked(asked)).ok()?;
        answered.await.ok().map(|answer| answer.whole())
    }
}
