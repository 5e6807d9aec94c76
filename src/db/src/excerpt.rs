//! The operations of a change that a history query concerns. Decoding and replaying the others would take most of the
//! time of a query about a few nodes.

use collective_types::identity::Actor;

use super::decode::{self, Op, OpId, Parsed, Preds, RawOp};
use super::internal_keys::REQUESTER;
use super::key::Entity;
use super::logical_time::Timestamp;
use super::requester::Requester;

/// Selects operations by their entity and attribute.
pub(super) type IsWanted<'a> = &'a dyn Fn(&Entity, &str) -> bool;

/// Some operations of a change.
#[derive(Debug, PartialEq)]
pub(super) struct Excerpt {
    pub(super) actor: Actor,
    pub(super) seq: u64,
    start_op: u64,
    /// The beginning of the hash of the change.
    checksum: [u8; 4],
    pub(super) time: Timestamp,
    pub(super) requester: Option<Requester>,
    pub(super) ops: Vec<(OpId, Op)>,
}

impl Excerpt {
    /// Takes the wanted operations from a decoded change.
    pub(super) fn of(change: &Parsed, is_wanted: IsWanted<'_>) -> Self {
        let ops = change.ops.iter().enumerate().filter(|(_, op)| is_wanted(&op.entity, &op.attribute));
        let [a, b, c, d, ..] = change.hash.0;
        Self {
            actor: change.actor,
            seq: change.seq,
            start_op: change.start_op,
            checksum: [a, b, c, d],
            time: change.time,
            requester: Requester::from_change(change),
            ops: ops.map(|(index, op)| (change.op_id(index), op.clone())).collect(),
        }
    }

    /// Decodes the wanted operations of a change that [`decode::read`] has accepted earlier.
    pub(super) fn decode(bytes: &[u8], is_wanted: IsWanted<'_>) -> Option<Self> {
        let change = decode::raw(bytes)?;
        let mut ops = Vec::new();
        let mut counter = u32::try_from(change.start_op).ok()?;
        each_op(&change.ops.ops, |entity, attribute, op| {
            if is_wanted(entity, attribute) {
                let preds = Preds::from(&change.ops.preds[op.preds.clone()]);
                let value = op.value.map(Into::into);
                let id = OpId { counter, actor: change.actor };
                ops.push((id, Op { entity: entity.clone(), attribute: attribute.into(), value, preds }));
            }
            counter = counter.saturating_add(1);
        })?;

        let last = change.ops.ops.last().filter(|op| op.key.rsplit('\0').next() == Some(REQUESTER));
        Some(Self {
            actor: change.actor,
            seq: change.seq,
            start_op: change.start_op,
            // It follows the magic number.
            checksum: bytes.get(4..8)?.try_into().ok()?,
            time: change.time,
            requester: last.and_then(|op| Requester::parse(op.value?)),
            ops,
        })
    }

    /// Returns its place in a causal order that is the same on every member, even for concurrent changes.
    pub(super) const fn order(&self) -> (u64, Actor, u64, [u8; 4]) {
        (self.start_op, self.actor, self.seq, self.checksum)
    }
}

/// Calls `visit` with the entity and the attribute of each operation. Returns `None` at an invalid key.
pub(super) fn each_op<'a>(ops: &[RawOp<'a>], mut visit: impl FnMut(&Entity, &str, &RawOp<'a>)) -> Option<()> {
    // The operations on one entity follow each other, so its name is validated once.
    let mut current: Option<(&str, Entity)> = None;
    for op in ops {
        if !current.as_ref().is_some_and(|(prefix, _)| op.key.starts_with(prefix)) {
            let (entity, attribute) = Entity::from_key(op.key)?;
            current = Some((&op.key[..op.key.len() - attribute.len()], entity));
        }
        let (prefix, entity) = current.as_ref()?;
        visit(entity, &op.key[prefix.len()..], op);
    }
    Some(())
}
