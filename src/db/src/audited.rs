//! Finds the changes whose requests have audit records, so that a member can check that it has those records too.

use std::collections::VecDeque;

use collective_types::identity::{Actor, SessionId};
use collective_types::time::WallTime;

use super::decode::{self, Op};
use super::record::TOMBSTONE;
use super::shard_history::wall_time_from_seconds;
use super::{ChangeHistory, ChangeId, Documents, PastChange, Requester, ShardId, Vector, Writing};
use crate::internal_keys::REQUESTER;

/// How many requests are remembered. A reader that falls further behind must search the history.
const RECENT_MAX: usize = 1 << 16;

/// A request that has written changes, and has an audit record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditedRequest {
    /// The author of its changes.
    pub actor: Actor,
    /// Its number within the session of its author.
    pub number: u64,
}

impl AuditedRequest {
    /// Returns the session of its author, which the daemon uses as the second half of its actor.
    pub fn session(self) -> SessionId {
        SessionId(std::array::from_fn(|index| self.actor.0[8 + index]))
    }
}

/// The audited requests of the last durable changes, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct RecentRequests {
    requests: VecDeque<AuditedRequest>,
    /// How many there have been in this session.
    total: u64,
}

impl RecentRequests {
    pub(super) fn on_durable(&mut self, op: &Op, actor: Actor) {
        if op.attribute == REQUESTER
            && let Some(number) = op.value.as_deref().and_then(Requester::audited_request_in)
        {
            if self.requests.len() == RECENT_MAX {
                self.requests.pop_front();
            }
            self.requests.push_back(AuditedRequest { actor, number });
            self.total += 1;
        }
    }
}

impl Documents {
    /// Returns how many audited changes have become durable in this session.
    pub const fn audited_count(&self) -> u64 {
        self.audited.total
    }

    /// Returns the requests of the changes since an earlier [count](Self::audited_count); none if some are forgotten.
    pub fn audited_since(&self, count: u64) -> Option<Vec<AuditedRequest>> {
        let RecentRequests { requests, total } = &self.audited;
        let first = requests.len().checked_sub(usize::try_from(total.checked_sub(count)?).ok()?)?;
        Some(requests.range(first..).copied().collect())
    }
}

/// A change of an audited request.
#[derive(Debug)]
pub struct AuditedChange {
    /// The request that wrote it.
    pub request: AuditedRequest,
    /// When it was written, by the author's wall clock, in whole seconds.
    pub time: WallTime,
    shard: ShardId,
    change: PastChange,
}

impl ChangeHistory {
    /// Returns the audited changes of a document that `until` covers, and `after` does not. One may occur twice.
    pub fn audited_changes(&self, shard: ShardId, after: &Vector, until: &Vector) -> Vec<AuditedChange> {
        let Some(document) = self.documents.iter().find(|document| document.id() == shard) else { return Vec::new() };
        let mut found = Vec::new();
        if !document.has_all_after(after)
            && let Some(disk) = &self.read
        {
            found.extend(disk.changes(shard).filter_map(|change| select(shard, &change, after, until)));
        }
        found.extend(document.recent().filter_map(|change| select(shard, change, after, until)));
        found
    }

    /// Returns the values that a change has written, under the present names, and without those that they replaced.
    pub fn writings_of_change(&self, audited: &AuditedChange) -> Vec<Writing> {
        let Ok(change) = decode::read(&audited.change.bytes) else { return Vec::new() };
        let requester = Requester::from_change(&change);
        let mut writings = Vec::new();
        for op in &change.ops {
            let writing = Writing {
                entity: op.entity.clone(),
                attribute: op.attribute.to_string(),
                value: op.value.as_deref().filter(|value| *value != TOMBSTONE).map(str::to_owned),
                before: None,
                replaced: None,
                is_in_force: true,
                actor: change.actor,
                requester: requester.clone(),
                time: audited.time,
                change: ChangeId::new(audited.shard, change.actor, change.seq),
            };
            writings.push(writing.with_names(&self.now));
        }
        writings
    }
}

fn select(shard: ShardId, change: &PastChange, after: &Vector, until: &Vector) -> Option<AuditedChange> {
    let head = decode::head(&change.bytes)?;
    let is_in = |vector: &Vector| vector.get(&head.actor).is_some_and(|seq| head.seq <= *seq);
    let (key, value) = head.last;
    if is_in(after) || !is_in(until) || key.rsplit('\0').next() != Some(REQUESTER) {
        return None;
    }
    let request = AuditedRequest { actor: head.actor, number: Requester::audited_request_in(value)? };
    Some(AuditedChange { request, time: wall_time_from_seconds(head.time), shard, change: change.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Put, ReadHistory};

    const SHARD: ShardId = ShardId::SETTINGS;

    fn write(documents: &mut Documents, number: u64, is_audited: bool) {
        let put = Put::setting("custom.a", Some(format!("a{number}.{number}")));
        let mut batch = documents.cut(vec![put]).expect("valid").remove(0).expect("one");
        batch.is_audited = is_audited;
        let ann = Requester { request: Some(number), ..Requester::new("ann", "attrib") };
        let written = documents.write_batch(&batch, Actor([1; 16]), WallTime(0), Some(&ann)).expect("writable");
        documents.durable(&written.changes[0].id);
    }

    #[test]
    fn audited_changes_are_found_after_snapshots_have_replaced_them() {
        let mut documents = Documents::new();
        write(&mut documents, 1, true);
        let after = documents.vector(SHARD).clone();
        write(&mut documents, 2, true);
        let mut on_disk = documents.take_snapshot(SHARD).past_changes();
        write(&mut documents, 3, false);
        on_disk.extend(documents.take_snapshot(SHARD).past_changes());
        write(&mut documents, 4, true);
        let until = documents.vector(SHARD).clone();
        write(&mut documents, 5, true);

        let mut history = documents.history([SHARD]);
        history.remember(ReadHistory::new(move |_, _| (on_disk.clone(), None)));
        let found = history.audited_changes(SHARD, &after, &until);
        assert_eq!(Vec::from_iter(found.iter().map(|change| change.request.number)), [2, 4]);
        assert_eq!(history.writings_of_change(&found[0])[0].value.as_deref(), Some("a2.2"));

        let recent = documents.audited_since(1).expect("they are remembered");
        assert_eq!(Vec::from_iter(recent.iter().map(|request| request.number)), [2, 4, 5]);
        documents.audited.requests.pop_front();
        assert_eq!(documents.audited_since(0), None);
    }
}
