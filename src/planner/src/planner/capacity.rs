//! Refuses writes that would make the database larger than it can be read again.

use collective_api::{ErrorCode, Refusal};
use collective_db::{DOCUMENT_BYTES_MAX, Put, ShardId, Size, Values};
use collective_import::NODES_MAX;

/// The size to which a write may grow a document. The rest is for what members write by themselves, and for writes that
/// free space.
const GROWTH_BYTES_MAX: usize = DOCUMENT_BYTES_MAX - (4 << 20);

/// Checks that the database has room for a write. One that is too large already can always be reduced.
///
/// # Errors
/// A refusal if the write adds nodes beyond the limit, or grows a document beyond it.
pub(crate) fn check_capacity(values: &Values, puts: &[Put]) -> Result<(), Refusal> {
    check(&values.size_after(&[]), &values.size_after(puts))
}

fn check(before: &Size, after: &Size) -> Result<(), Refusal> {
    if after.nodes > NODES_MAX.max(before.nodes) {
        let message =
            format!("there would be {} nodes, and the limit is {NODES_MAX}; nothing was changed", after.nodes);
        return Err(Refusal::new(ErrorCode::BadData, message, "remove unused nodes: collective node remove NODERANGE"));
    }
    let shrinks = after.documents.iter().sum::<usize>() <= before.documents.iter().sum();
    for ((shard, new), old) in ShardId::all().zip(after.documents).zip(before.documents) {
        let is_tolerated = shrinks && (new <= DOCUMENT_BYTES_MAX || old > DOCUMENT_BYTES_MAX);
        if new > GROWTH_BYTES_MAX.max(old) && !is_tolerated {
            let what = if shard == ShardId::SETTINGS {
                "groups and settings".to_owned()
            } else {
                format!("the nodes in document {}", shard.number())
            };
            let message = format!("{what} would take more than {} MiB; nothing was changed", GROWTH_BYTES_MAX >> 20);
            return Err(Refusal::new(
                ErrorCode::BadData,
                message,
                "clear large values: collective attrib NODES -c NAME",
            ));
        }
    }
    Ok(())
}

/// The approximate number of values that a write sets in one chunk.
pub const CHUNK_PUTS: usize = 1_000;

#[cfg(test)]
mod tests {
    use collective_db::Entity;
    use collective_nodes::attributes::PRESENT;
    use collective_types::name::NodeName;

    use super::*;

    #[test]
    fn a_write_may_reach_the_limits_but_not_pass_them() {
        let define = |number| {
            let entity = Entity::Node(NodeName::new(&format!("n{number}")).expect("a name"));
            Put { entity, attribute: PRESENT.into(), value: Some("1".to_owned()) }
        };
        let nodes: Vec<_> = (0..=NODES_MAX).map(define).collect();
        let set = |number| Put::setting(format!("!s{number}"), Some("x".repeat(65_300)));
        let settings: Vec<_> = (0..962).map(set).collect();
        for (puts, limit) in [(nodes, "the limit is 100000"), (settings, "more than 60 MiB")] {
            assert_eq!(check_capacity(&Values::default(), &puts[1..]), Ok(()));
            assert!(check_capacity(&Values::default(), &puts).expect_err(limit).message.contains(limit));
        }
    }

    #[test]
    fn a_database_that_is_too_large_can_shrink() {
        let size = |nodes, mib: [usize; 2]| Size {
            nodes,
            documents: std::array::from_fn(|at| mib.get(at).map_or(0, |mib| mib << 20)),
        };
        for (before, after, is_allowed) in [
            (size(150_000, [70, 1]), size(149_999, [69, 1]), true),
            (size(150_000, [70, 1]), size(150_000, [70, 2]), true),
            (size(150_000, [1, 1]), size(150_001, [1, 1]), false),
            (size(1, [70, 1]), size(1, [71, 1]), false),
            (size(1, [60, 9]), size(1, [61, 1]), true),
            (size(1, [70, 9]), size(1, [71, 1]), true),
            (size(1, [60, 9]), size(1, [65, 1]), false),
        ] {
            assert_eq!(check(&before, &after).is_ok(), is_allowed, "{before:?} {after:?}");
        }
    }
}
