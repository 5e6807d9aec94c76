//! Differential tests of a shard against the Automerge library.

mod validation;

use automerge::transaction::{CommitOptions, Transactable};
use automerge::{ActorId, Automerge, Change, ScalarValue};

use super::*;
use crate::genesis::GENESIS_DOCUMENT;
use crate::{Put, WriteOptions};

/// A member that keeps its document with Automerge.
struct Peer(Automerge);

impl Peer {
    fn new() -> Self {
        Self(GENESIS_DOCUMENT.doc.clone())
    }

    fn write(&mut self, puts: &[Put], actor: Actor, time: i64) -> Option<Vec<u8>> {
        self.0.set_actor(ActorId::from(actor.0));
        let mut transaction = self.0.transaction();
        for put in puts {
            let bucket = &GENESIS_DOCUMENT.buckets[usize::from(put.entity.bucket())];
            let key = put.entity.key(&put.attribute);
            match &put.value {
                Some(value) => transaction.put(bucket, key, ScalarValue::Str(value.as_str().into())),
                None => transaction.delete(bucket, key),
            }
            .expect("a valid put");
        }
        transaction.commit_with(CommitOptions::default().with_time(time)).0?;
        self.0.get_last_local_change().map(|change| change.raw_bytes().to_vec())
    }

    fn take(&mut self, bytes: &[u8]) {
        self.0.apply_changes([Change::from_bytes(bytes.to_vec()).expect("a change")]).expect("it applies");
    }
}

fn shard() -> Shard {
    Shard::genesis(ShardId::SETTINGS)
}

fn put<'a>(attribute: &str, value: impl Into<Option<&'a str>>) -> Put {
    Put { entity: Entity::Settings, attribute: attribute.into(), value: value.into().map(str::to_owned) }
}

/// Writes puts as one change, unless they change nothing.
fn write(shard: &mut Shard, puts: &[Put], actor: Actor, time: WallTime, read: &Values) -> Option<NewChange> {
    let batch = shard.ahead(read).cut(puts.to_vec(), WriteOptions::default()).expect("valid").remove(0).expect("one");
    (batch.puts() > 0).then(|| shard.write(&batch, actor, time, None, read).expect("writable"))
}

#[test]
fn a_document_that_used_half_its_counters_takes_no_more_writes() {
    let mut shard = shard();
    shard.applied.insert(Actor([1; 16]), Reach { seq: 1, max_op: COUNTER_MAX - 2 });
    assert_eq!(shard.check_writable(2), Ok(()));
    assert_eq!(shard.check_writable(3), Err(DocumentError::Full(ShardId::SETTINGS)));
}

#[test]
fn a_written_change_has_the_same_bytes_as_in_automerge() {
    let (mut composed, mut automerge) = (shard(), Peer::new());
    let mut read = Values::default();
    let mut changes = 0;
    for step in 0..200_u32 {
        let put = |number: u32| {
            let value = (number % 4).to_string();
            put(&format!("custom.x{}", number % 47), (!number.is_multiple_of(3)).then_some(&*value))
        };
        let count = if step % 10 == 9 { 40 } else { 1 + step % 3 };
        let mut puts: Vec<_> = (0..count).map(|more| put(step * step / 5 + more)).collect();
        // The operations of a change are ordered by attribute.
        puts.sort_by(|a, b| a.attribute.cmp(&b.attribute));
        let actor = Actor([1 + (step % 5 / 3) as u8; 16]);
        let time = WallTime(1_700_000_000_000 + u64::from(step) * 500);
        let ours = write(&mut composed, &puts, actor, time, &read);
        let theirs = automerge.write(&puts, actor, time.0 as i64 / 1000);
        assert_eq!(ours.as_ref().map(|change| &*change.bytes), theirs.as_deref(), "step {step}");
        // Every other change becomes durable two writes later.
        if let Some(change) = ours
            && step % 2 == 0
        {
            composed.durable(&change.id, |written| read.apply(&written.op, written.id, written.time));
            changes += 1;
        }
    }
    assert!(changes > 50, "{changes}");
    assert!(composed.tips.keys().copied().eq(automerge.0.get_heads()));
}

#[test]
fn a_conflict_is_resolved_as_in_automerge() {
    for value in ["1", "3"] {
        let read = Values::default();
        let (mut here, mut there, mut automerge) = (shard(), shard(), Peer::new());
        let ours = write(&mut here, &[put("custom.x", "1")], Actor([1; 16]), WallTime(0), &read).expect("a change");
        let theirs = write(&mut there, &[put("custom.x", "2")], Actor([2; 16]), WallTime(0), &read).expect("a change");
        automerge.take(&ours.bytes);
        automerge.take(&theirs.bytes);
        here.receive(&theirs.bytes, &|_| true, false).expect("vetted");
        let puts = ["custom.w", "custom.x", "custom.y"].map(|attribute| put(attribute, value));
        let ours = write(&mut here, &puts, Actor([1; 16]), WallTime(5_000), &read);
        assert_eq!(ours.map(|change| change.bytes.to_vec()), automerge.write(&puts, Actor([1; 16]), 5));
        assert_eq!(here.ahead(&read).all(&Entity::Settings, "custom.x"), [value]);
    }
}

#[test]
fn a_peer_gets_a_snapshot_for_compacted_changes_and_the_log_for_recent_ones() {
    let (mut read, mut shard) = (Values::default(), shard());
    let mut store = |shard: &mut Shard, value: u32| {
        let change = write(shard, &[put("custom.x", &*value.to_string())], Actor([1; 16]), WallTime(0), &read);
        let id = change.expect("a change").id;
        shard.durable(&id, |written| read.apply(&written.op, written.id, written.time));
        crate::new_snapshot(shard.id(), shard.take_snapshot(&read)).past_changes().len()
    };
    assert_eq!([store(&mut shard, 1), store(&mut shard, 2), store(&mut shard, 3)], [1; 3], "each is kept once");
    let lacks = |seq: u64| shard.missing(&Vector::from([(Actor([1; 16]), seq)]), 1 << 20);
    assert_eq!([lacks(0), lacks(1)], [Lacking::Snapshot, Lacking::Snapshot]);
    let Lacking::Changes(missing) = lacks(2) else { panic!("the last change is known") };
    assert_eq!((missing.changes.len(), missing.more), (1, false));
}
