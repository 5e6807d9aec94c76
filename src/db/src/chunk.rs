//! Encodes a change as an Automerge change chunk, byte for byte as the library does, but only with the columns that
//! string puts and deletes need.
//!
//! Every member encodes every change once, to create or to validate it. The library's encoder copies each value and
//! author several times. The format is specified at <https://automerge.org/automerge-binary-format-spec/>.

use std::iter::repeat_n;
use std::mem::replace;

use automerge::ChangeHash;
use aws_lc_rs::digest;
use collective_types::identity::Actor;
use smallvec::SmallVec;

use super::columns::{Cell, Columns, put_bytes, put_signed, put_unsigned};
use super::decode::{GENESIS, Op, OpId, Parsed, bucket_counter};
use super::key::Entity;

/// The first bytes of every chunk.
pub(super) const MAGIC: [u8; 4] = [0x85, 0x6f, 0x4a, 0x83];
/// The checksum of a chunk covers all that follows the magic number and the checksum itself.
const CHECKED_FROM: usize = 8;
/// The kinds of chunks.
pub(super) const DOCUMENT: u8 = 0;
pub(super) const CHANGE: u8 = 1;
/// The action codes of operations.
pub(super) const PUT: u64 = 1;
pub(super) const DELETE: u64 = 3;
/// The kind of a value, which is stored in four bits below its length.
pub(super) const STRING: u64 = 6;

/// The key of an attribute.
impl Cell for (&Entity, &str) {
    fn put(self, out: &mut Vec<u8>) {
        let (entity, attribute) = self;
        put_unsigned(out, entity.key_bytes(attribute) as u64);
        entity.key_parts(attribute).iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
    }
}

impl Parsed {
    /// Returns the bytes of the change.
    pub(super) fn bytes(&self) -> Vec<u8> {
        self.hash_and_bytes().1
    }

    /// Returns the hash and the bytes of the change.
    pub(super) fn hash_and_bytes(&self) -> (ChangeHash, Vec<u8>) {
        let (hash, bytes) = hashed_chunk(CHANGE, &self.body());
        (ChangeHash(hash), bytes)
    }

    /// Returns whether these bytes are the encoding of the change. Their checksum must have been verified.
    pub(super) fn is_encoded_as(&self, bytes: &[u8]) -> bool {
        let body = self.body();
        let mut header = Vec::with_capacity(4);
        header.push(CHANGE);
        put_unsigned(&mut header, body.len() as u64);
        bytes.get(CHECKED_FROM..).and_then(|checked| checked.strip_prefix(&header[..])) == Some(&body)
    }

    /// Returns what follows the header of its chunk.
    fn body(&self) -> Vec<u8> {
        let mut preds = SmallVec::<OpId, 4>::new();
        for op in &self.ops {
            let start = preds.len();
            preds.extend(&op.preds);
            preds[start..].sort_unstable_by_key(|pred| (pred.counter, pred.actor));
        }
        let named = preds.iter().map(|pred| pred.actor).chain(self.ops.first().map(|_| GENESIS));
        let mut others: SmallVec<Actor, 4> = named.filter(|actor| *actor != self.actor).collect();
        others.sort_unstable();
        others.dedup();
        let index = |actor| if actor == self.actor { 0 } else { others.partition_point(|it| *it < actor) as u64 + 1 };
        let columns = self.columns(&preds, index);

        let mut deps = SmallVec::<ChangeHash, 2>::from(&self.deps[..]);
        deps.sort_unstable();
        let mut body = Vec::with_capacity(100 + 32 * deps.len() + 17 * others.len() + columns.data.len());
        put_unsigned(&mut body, deps.len() as u64);
        deps.iter().for_each(|dep| body.extend_from_slice(&dep.0));
        put_bytes(&mut body, &self.actor.0);
        put_unsigned(&mut body, self.seq);
        put_unsigned(&mut body, self.start_op);
        put_signed(&mut body, self.time.seconds);
        // The message.
        put_bytes(&mut body, &[]);
        put_unsigned(&mut body, others.len() as u64);
        others.iter().for_each(|other| put_bytes(&mut body, &other.0));
        columns.put_metadata(&mut body);
        body.extend_from_slice(&columns.data);
        body.extend(self.extra_bytes().into_iter().flatten());
        body
    }

    /// Returns the columns of the operations, which replace `preds`. `index` returns the place of an author in the
    /// change's list.
    fn columns(&self, preds: &[OpId], index: impl Fn(Actor) -> u64) -> Columns {
        let ops = || self.ops.iter();
        // Finding a bucket requires a hash, so it is done once for each entity.
        let of_entities = self.ops.chunk_by(|one, next| one.entity == next.entity);
        let mut buckets = of_entities.flat_map(|ops| repeat_n(bucket_counter(ops[0].entity.bucket()), ops.len()));
        let length = |op: &Op| op.value.as_ref().map_or(0, |value| (value.len() as u64) << 4 | STRING);
        let difference =
            |last: &mut i64, pred: &OpId| Some(i64::from(pred.counter) - replace(last, pred.counter.into()));

        let mut columns = Columns::with_capacity(256);
        columns.add_runs(0x01, &mut repeat_n(index(GENESIS), self.ops.len()));
        columns.add_runs(0x02, &mut buckets);
        columns.add_runs(0x15, &mut ops().map(|op| (&op.entity, op.attribute.as_str())));
        if !self.ops.is_empty() {
            // The `insert` column is a single run of false, because documents contain no lists.
            columns.add_with(0x34, |out| put_unsigned(out, self.ops.len() as u64));
        }
        columns.add_runs(0x42, &mut ops().map(|op| if op.value.is_some() { PUT } else { DELETE }));
        columns.add_runs(0x56, &mut ops().map(length));
        columns
            .add_with(0x57, |out| ops().flat_map(|op| &op.value).for_each(|it| out.extend_from_slice(it.as_bytes())));
        columns.add_runs(0x70, &mut ops().map(|op| op.preds.len() as u64));
        columns.add_runs(0x71, &mut preds.iter().map(|pred| index(pred.actor)));
        columns.add_runs(0x73, &mut preds.iter().scan(0, difference));
        columns
    }
}

/// Returns a chunk: its body after the header with the checksum.
pub(super) fn chunk(kind: u8, body: &[u8]) -> Vec<u8> {
    hashed_chunk(kind, body).1
}

fn hashed_chunk(kind: u8, body: &[u8]) -> ([u8; 32], Vec<u8>) {
    let mut bytes = Vec::with_capacity(body.len() + 16);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&[0, 0, 0, 0, kind]);
    put_bytes(&mut bytes, body);
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, &bytes[CHECKED_FROM..]).as_ref());
    bytes[4..8].copy_from_slice(&hash[..4]);
    (hash, bytes)
}

/// Returns the hash of a chunk.
pub(super) fn hash(kind: u8, body: &[u8]) -> [u8; 32] {
    hashed_chunk(kind, body).0
}

#[cfg(test)]
mod tests {
    use collective_types::name::{GroupName, NodeName};
    use rand_chacha::ChaCha8Rng;
    use rand_core::{Rng, SeedableRng};

    use super::*;
    use crate::logical_time::{LogicalTime, Timestamp};

    /// Draws a change with few different values, so that columns have runs, and with numbers of all lengths.
    fn change_of(seed: u64) -> Parsed {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut below = |end: u64| rng.next_u64() % end;
        let actors = [GENESIS, Actor([0; 16]), Actor([7; 16]), Actor([0x70; 16]), Actor([0xff; 16])];
        let (count, spread) = ([0, 1, 2, 5, 70, 300][below(6) as usize], 1 + below(4));
        let mut op = |_| {
            let entity = match below(spread) {
                0 | 1 => Entity::Node(NodeName::new(&format!("n{}", below(spread))).expect("a name")),
                2 => Entity::Group(GroupName::new("rack1").expect("a name")),
                _ => Entity::Settings,
            };
            let value = (below(spread + 1) > 0).then(|| "ä".repeat([3, 0, 4, 2_000][below(spread) as usize]).into());
            let preds = (0..below(spread)).map(|_| {
                let (digits, actor) = (below(spread) * 10, actors[below(5) as usize]);
                OpId { counter: 1 + below(2 << digits) as u32, actor }
            });
            let preds = preds.collect();
            Op { entity, attribute: format!("custom.a{}", below(spread)).into(), value, preds }
        };
        let ops = (0..count).map(&mut op).collect();
        let deps = (0..below(4)).map(|number| ChangeHash([(number * 100 % 256) as u8 ^ 0x80; 32])).collect();
        let [seq, start_op, time] = [(); 3].map(|()| {
            let digits = below(32);
            1 + below(1 << digits)
        });
        let actor = actors[below(5) as usize];
        let time = Timestamp { seconds: time.cast_signed() - 64, logical: LogicalTime(below(2) * below(u64::MAX)) };
        Parsed { hash: ChangeHash([0; 32]), actor, seq, start_op, time, deps, ops }
    }

    #[test]
    fn any_change_has_the_bytes_that_automerge_gives_it() {
        for seed in 0..1_000 {
            let change = change_of(seed);
            assert!(change.bytes() == change.change().expect("it starts above zero").raw_bytes(), "seed {seed}");
        }
    }
}
