//! Estimates the size of documents before and after a write. The estimate is never below that of an unpacked snapshot.

use collective_nodes::attributes::PRESENT;

use super::Put;
use super::key::{Entity, SHARDS};
use super::read_map::Values;
use super::snapshot::UNPACKED_BYTES_MAX;

/// The size in bytes beyond which the snapshot of a document cannot be read.
pub const DOCUMENT_BYTES_MAX: usize = UNPACKED_BYTES_MAX as usize;
/// The bytes of a snapshot for a value, beside its key and text, in the worst case that it is a change of its own.
const VALUE_OVERHEAD: usize = 128;

/// The size of the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Size {
    /// The number of nodes.
    pub nodes: usize,
    /// The bytes of each document, by its number.
    pub documents: [usize; SHARDS],
}

/// Returns what one version of a value adds to its document.
pub(super) fn value_bytes(entity: &Entity, attribute: &str, value: &str) -> usize {
    entity.key_bytes(attribute) + value.len() + VALUE_OVERHEAD
}

impl Values {
    /// Returns the size after these puts. The time does not depend on the size of the database.
    pub fn size_after(&self, puts: &[Put]) -> Size {
        let mut size = Size { nodes: self.nodes().count(), documents: self.document_bytes() };
        // Of several puts of one attribute the last counts. The sort is stable, and quick for puts that are in order.
        let mut puts: Vec<_> = puts.iter().collect();
        puts.sort_by_key(|put| (&put.entity, &put.attribute));
        for of_entity in puts.chunk_by(|a, b| a.entity == b.entity) {
            let exists = self.entity(&of_entity[0].entity).is_some();
            let entity = &self.id(&of_entity[0].entity);
            let bytes = &mut size.documents[entity.shard().index()];
            for put in of_entity.chunk_by(|a, b| a.attribute == b.attribute).filter_map(<[_]>::last) {
                let bytes_of = |value: &str| value_bytes(entity, &put.attribute, value);
                let old: usize = self.versions(entity, &put.attribute).map(|stored| bytes_of(stored.value)).sum();
                *bytes = (*bytes + put.value.as_deref().map_or(0, bytes_of)).saturating_sub(old);
                if &*put.attribute == PRESENT && matches!(entity, Entity::Node(_)) {
                    size.nodes = size.nodes + usize::from(put.value.is_some()) - usize::from(exists);
                }
            }
        }
        size
    }
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;

    use super::super::decode::{GENESIS, Op, OpId};
    use super::super::logical_time::Timestamp;
    use super::super::snapshot::changes_of;
    use super::*;

    #[test]
    fn the_estimate_follows_every_write_and_covers_the_snapshot() {
        let node = Entity::Node(NodeName::new("n1").expect("a name"));
        let long = "x".repeat(64 << 10);
        let mut values = Values::default();
        let writes =
            [(PRESENT, Some("1")), ("a", Some("b")), ("a", Some(&long)), ("c", Some("")), ("a", None), (PRESENT, None)];
        for (number, (attribute, value)) in (1..).zip(writes) {
            let put = Put { entity: node.clone(), attribute: attribute.into(), value: value.map(str::to_owned) };
            let expected =
                values.size_after(&[Put { value: Some("overwritten".to_owned()), ..put.clone() }, put.clone()]);
            let preds = values.versions(&node, attribute).map(|stored| stored.op).collect();
            let op = Op { entity: node.clone(), attribute: attribute.into(), value: put.value.map(Into::into), preds };
            // With gaps between the counters, each value is a change of its own.
            values.apply(
                &op,
                OpId { counter: number << 28, actor: GENESIS },
                Timestamp { seconds: 2_000_000_000, ..Timestamp::default() },
            );
            assert_eq!(values.size_after(&[]), expected);
            let changes = changes_of(values.of_shard(node.shard()));
            let encoded: usize = changes.iter().map(|change| change.bytes().len() + 5).sum();
            assert!(encoded <= expected.documents[node.shard().index()], "{encoded} {expected:?}");
        }
        values.forget(node.shard());
        assert_eq!(values.size_after(&[]), Values::default().size_after(&[]));
    }
}
