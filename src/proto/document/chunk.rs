//! Writes a change byte for byte as Automerge does, but only the columns that puts and deletes of strings need.
//!
//! Every member writes every change once, to make it or to check it. Automerge's own encoder copies each value and author
//! several times on the way. The format is at <https://automerge.org/automerge-binary-format-spec/>.

use std::collections::BTreeSet;

use ring::digest;

use super::columns::{Columns, Differences, Runs, put_bytes, put_signed, put_unsigned};
use super::key::Actor;
use super::vet::{GENESIS, Parsed, bucket_counter};

/// The first bytes of every chunk.
pub(super) const MAGIC: [u8; 4] = [0x85, 0x6f, 0x4a, 0x83];
/// The kinds of chunks.
pub(super) const DOCUMENT: u8 = 0;
pub(super) const CHANGE: u8 = 1;
/// What operations do.
const PUT: u64 = 1;
const DELETE: u64 = 3;
/// The kind of a value, which is stored in four bits below its length.
const STRING: u64 = 6;

impl Parsed {
    /// Returns the bytes of the change.
    pub(super) fn bytes(&self) -> Vec<u8> {
        let named = self.ops.iter().flat_map(|op| op.preds.iter().map(|pred| pred.actor).chain([GENESIS]));
        let mut others = BTreeSet::new();
        others.extend(named.filter(|actor| *actor != self.actor));
        let columns =
            self.columns(|actor| if actor == self.actor { 0 } else { others.range(..actor).count() as u64 + 1 });

        let mut deps = self.deps.clone();
        deps.sort_unstable();
        let mut body = Vec::with_capacity(100 + 32 * deps.len() + 17 * others.len() + columns.data.len());
        put_unsigned(&mut body, deps.len() as u64);
        deps.iter().for_each(|dep| body.extend_from_slice(&dep.0));
        put_bytes(&mut body, &self.actor.0);
        put_unsigned(&mut body, self.seq);
        put_unsigned(&mut body, self.start_op);
        put_signed(&mut body, self.time);
        // The message.
        put_bytes(&mut body, &[]);
        put_unsigned(&mut body, others.len() as u64);
        others.iter().for_each(|other| put_bytes(&mut body, &other.0));
        columns.put_numbers(&mut body);
        body.extend_from_slice(&columns.data);
        chunk(CHANGE, &body)
    }

    /// Returns the columns of the operations. `index` returns the place of an author in the change's list.
    fn columns(&self, index: impl Fn(Actor) -> u64) -> Columns {
        let keys: Vec<_> = self.ops.iter().map(|op| op.entity.key(&op.attribute)).collect();
        let [mut bucket_actors, mut buckets, mut actions, mut lengths, mut pred_counts, mut pred_actors] =
            <[Runs<u64>; 6]>::default();
        let (mut key_runs, mut pred_counters) = (Runs::default(), Differences::default());
        let (mut values, mut preds) = (Vec::new(), Vec::new());
        keys.iter().for_each(|key| key_runs.push(key.as_str()));
        // The bucket of a node takes a hash to find.
        for ops in self.ops.chunk_by(|one, next| one.entity == next.entity) {
            let bucket = bucket_counter(ops[0].entity.bucket());
            for op in ops {
                bucket_actors.push(index(GENESIS));
                buckets.push(bucket);
                actions.push(if op.value.is_some() { PUT } else { DELETE });
                lengths.push(op.value.as_ref().map_or(0, |value| (value.len() as u64) << 4 | STRING));
                values.extend_from_slice(op.value.as_deref().unwrap_or_default().as_bytes());
                pred_counts.push(op.preds.len() as u64);
                preds.clone_from(&op.preds);
                preds.sort_unstable_by_key(|pred| (pred.counter, pred.actor));
                for pred in &preds {
                    pred_actors.push(index(pred.actor));
                    pred_counters.push(pred.counter.into());
                }
            }
        }
        // This column begins with the number of operations that insert into no list, which all are.
        let mut inserts = Vec::new();
        if !self.ops.is_empty() {
            put_unsigned(&mut inserts, self.ops.len() as u64);
        }
        let mut columns = Columns::default();
        let numbered = [
            (0x01, bucket_actors.finish()),
            (0x02, buckets.finish()),
            (0x15, key_runs.finish()),
            (0x34, &inserts[..]),
            (0x42, actions.finish()),
            (0x56, lengths.finish()),
            (0x57, &values[..]),
            (0x70, pred_counts.finish()),
            (0x71, pred_actors.finish()),
            (0x73, pred_counters.finish()),
        ];
        columns.add(&numbered, false);
        columns
    }
}

/// Returns a chunk: its body after the header with the checksum.
pub(super) fn chunk(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(body.len() + 16);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&hash(kind, body)[..4]);
    bytes.push(kind);
    put_bytes(&mut bytes, body);
    bytes
}

/// Returns the hash of a chunk.
pub(super) fn hash(kind: u8, body: &[u8]) -> [u8; 32] {
    let mut head = vec![kind];
    put_unsigned(&mut head, body.len() as u64);
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(&head);
    context.update(body);
    let (mut hash, found) = ([0; 32], context.finish());
    hash.copy_from_slice(found.as_ref());
    hash
}

#[cfg(test)]
mod tests {
    use automerge::ChangeHash;
    use rand_chacha::ChaCha8Rng;
    use rand_core::{Rng, SeedableRng};

    use super::super::Entity;
    use super::super::vet::{Op, OpId};
    use super::*;
    use crate::nodes::name::{GroupName, NodeName};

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
            let value = (below(spread + 1) > 0).then(|| "ä".repeat([3, 0, 4, 2_000][below(spread) as usize]));
            let preds = (0..below(spread)).map(|_| {
                let (digits, actor) = (below(spread) * 10, actors[below(5) as usize]);
                OpId { counter: 1 + below(2 << digits) as u32, actor }
            });
            let preds = preds.collect();
            Op { entity, attribute: format!("custom.a{}", below(spread)), value, preds }
        };
        let ops = (0..count).map(&mut op).collect();
        let deps = (0..below(4)).map(|number| ChangeHash([(number * 100 % 256) as u8 ^ 0x80; 32])).collect();
        let [seq, start_op, time] = [(); 3].map(|()| {
            let digits = below(32);
            1 + below(1 << digits)
        });
        let (actor, time) = (actors[below(5) as usize], time.cast_signed() - 64);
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
