//! Keeps the nodes of recently evaluated noderanges with the values, so that paging evaluates its noderange once.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use collective_nodes::attributes::PRESENT;
use collective_nodes::schema;
use collective_types::name::NodeName;

use super::decode::Op;
use super::internal_keys::NAME;
use super::key::Entity;
use super::read_map::Values;

/// Maximum number of noderanges that are kept. Each takes 24 bytes per node.
const KEPT_MAX: usize = 4;

/// A noderange with its nodes in natural order.
type Selection = (String, Arc<[NodeName]>);

/// The selections, the latest last. All copies of the values that share them select the same nodes.
#[derive(Debug, Default)]
pub(super) struct Selections(Mutex<Vec<Selection>>);

impl Selections {
    fn lock(&self) -> MutexGuard<'_, Vec<Selection>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Empties the selections of one copy of the values. The other copies keep theirs.
    pub(super) fn forget(selections: &mut Arc<Self>) {
        match Arc::get_mut(selections) {
            Some(own) => own.0.get_mut().unwrap_or_else(PoisonError::into_inner).clear(),
            None => *selections = Arc::default(),
        }
    }
}

/// Returns false for the settings and for the bookkeeping of managers and jobs, which no noderange reads.
pub(super) fn can_change_selections(op: &Op) -> bool {
    match op.entity {
        Entity::Node(_) => !schema::is_internal(&op.attribute) || [PRESENT, NAME].contains(&op.attribute.as_str()),
        Entity::Group(_) => true,
        Entity::Settings => false,
    }
}

impl Values {
    /// Returns the nodes of a noderange in natural order. It calls `select` unless they are still known.
    ///
    /// # Errors
    /// The error of `select`.
    pub fn sorted_selection<E>(
        &self,
        noderange: &str,
        select: impl FnOnce() -> Result<Vec<NodeName>, E>,
    ) -> Result<Arc<[NodeName]>, E> {
        if let Some((_, nodes)) = self.selections.lock().iter().find(|(known, _)| known == noderange) {
            return Ok(Arc::clone(nodes));
        }

        let mut nodes = select()?;
        nodes.sort();
        let nodes = Arc::from(nodes);

        let mut kept = self.selections.lock();
        if kept.len() == KEPT_MAX {
            kept.remove(0);
        }
        kept.push((noderange.to_owned(), Arc::clone(&nodes)));
        Ok(nodes)
    }
}

#[cfg(test)]
mod tests {
    use collective_nodes::attributes::{GROUPS, Nodes};
    use collective_nodes::noderange;
    use collective_types::identity::Actor;
    use collective_types::name::GroupName;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use crate::decode::OpId;
    use crate::logical_time::{LogicalTime, Timestamp};

    const NODERANGES: &[&str] = &["everything", "@a", "custom.a=b", "custom.a=a,@b", "~^n[12]", "everything>1"];
    const WRITES: &[(&str, Option<&str>)] = &[
        (PRESENT, Some("1")),
        (PRESENT, Some("1")),
        (PRESENT, None),
        (NAME, Some("n4")),
        (GROUPS, Some("a")),
        (GROUPS, Some("b,a")),
        ("custom.a", Some("a")),
        ("custom.a", Some("b")),
        ("!progress", Some("a")),
    ];

    fn evaluate(values: &Values, text: &str) -> Result<Vec<NodeName>, String> {
        let parsed = noderange::parse(text).expect("a noderange");
        let mut nodes = Nodes::new(values).select(&parsed).map_err(|error| error.to_string())?;
        nodes.sort();
        Ok(nodes)
    }

    fn write(values: &mut Values, counter: u32, owner: &str, (attribute, value): (&str, Option<&str>)) {
        let entity = match owner {
            "a" | "b" => Entity::Group(GroupName::new(owner).expect("a name")),
            _ => Entity::Node(NodeName::new(owner).expect("a name")),
        };
        let preds = values.versions(&entity, attribute).map(|version| version.op).collect();
        let op = Op { entity, attribute: attribute.into(), value: value.map(Into::into), preds };
        let time = Timestamp { seconds: 0, logical: LogicalTime(counter.into()) };
        values.apply(&op, OpId { counter, actor: Actor([1; 16]) }, time);
    }

    proptest! {
        #[test]
        fn a_kept_selection_equals_a_new_evaluation_in_every_copy(
            steps in prop::collection::vec(
                (select(&["n1", "n2", "n3", "a", "b"][..]), select(WRITES), select(NODERANGES), any::<bool>()),
                1..60,
            ),
        ) {
            let mut values = Values::default();
            let mut older = Values::default();
            for (counter, (owner, written, text, is_copied)) in (1..).zip(steps) {
                if is_copied {
                    older = values.clone();
                }
                write(&mut values, counter, owner, written);
                for copy in [&older, &values] {
                    let kept = copy.sorted_selection(text, || evaluate(copy, text));
                    prop_assert_eq!(kept.map(|nodes| nodes.to_vec()), evaluate(copy, text));
                }
            }
        }
    }

    #[test]
    fn bookkeeping_causes_no_new_evaluation() {
        let mut values = Values::default();
        write(&mut values, 1, "n1", (PRESENT, Some("1")));
        let first = values.sorted_selection("everything", || evaluate(&values, "everything"));

        write(&mut values, 2, "n1", ("!progress", Some("a")));

        assert_eq!(values.sorted_selection("everything", || Err("evaluated again".to_owned())), first);
    }
}
