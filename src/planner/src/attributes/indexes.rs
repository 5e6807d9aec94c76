//! Gives each node a unique, stable number in `id.index`, while that attribute is `auto` on the group `everything`.
//!
//! The numbers are ordinary stored values, so they follow a rename, an undo, an export and a restore. They are unique
//! because every write that concerns them holds the lock.

use std::collections::BTreeMap;

use collective_api::{ErrorCode, Note, Refusal};
use collective_db::internal_keys::LAST_INDEX;
use collective_db::{Entity, Put};
use collective_nodes::attributes::{EVERYTHING, PRESENT, Source};
use collective_nodes::schema::{self, INDEX};
use collective_types::name::{GroupName, NodeName};

use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::{PlannedWrite, ValueSource};

/// The value that turns numbering on.
pub(super) const AUTO: &str = "auto";

/// The values that have been assigned so far.
#[derive(Default)]
struct Numbers<'a> {
    by_node: BTreeMap<&'a NodeName, String>,
    holders: BTreeMap<u64, &'a NodeName>,
}

impl<'a> Numbers<'a> {
    /// Gives a node a value, or returns the node that has this number.
    fn assign(&mut self, node: &'a NodeName, index: &str) -> Result<(), &'a NodeName> {
        match index.parse().map(|number| *self.holders.entry(number).or_insert(node)) {
            Ok(holder) if holder != node => Err(holder),
            _ => {
                self.by_node.insert(node, index.to_owned());
                Ok(())
            }
        }
    }
}

impl Planner {
    /// Adds a number for each node that would have none, or that of another node.
    ///
    /// # Errors
    /// A refusal if the user typed a number that is invalid or taken.
    pub(crate) fn number_nodes(&self, plan: &mut PlannedWrite, source: ValueSource) -> Result<(), Refusal> {
        if !self.needs_numbers(plan) {
            return Ok(());
        }
        let (stored, wanted) = self.take_indexes(&mut plan.puts);
        if let Some(site) = &self.sites.alone_at {
            // The collective may give the same numbers to other nodes meanwhile.
            let lacks = |(node, old): &(&NodeName, &Option<String>)| {
                wanted.get(*node).map_or(!self.values.node_exists(node), |index| Some(index) != old.as_ref())
            };
            let nodes: Vec<_> = stored.iter().filter(lacks).map(|(node, _)| node.clone()).collect();
            if !nodes.is_empty() {
                let nodes = some_of(&nodes);
                plan.notes.push(
                    Note::caution(format!("{INDEX} is not assigned while site {site} is partitioned; afterwards"))
                        .with_command(format!("collective attrib {nodes} {INDEX}={AUTO}")),
                );
            }
            return Ok(());
        }
        let mut numbers = Numbers::default();
        let mut rejected = Vec::new();
        // The nodes that keep their numbers come first, then those that ask for one, then those that were refused one.
        for (node, index) in stored.iter().filter(|(node, _)| !wanted.contains_key(*node)) {
            // An earlier release may have stored any text, such as an expression.
            if index.as_ref().is_some_and(|index| numbers.assign(node, index).is_err()) {
                rejected.push(node.clone());
            }
        }
        for (node, index) in &wanted {
            let problem = match index.parse::<u64>().map(|_| numbers.assign(node, index)) {
                Ok(Ok(())) => continue,
                Ok(Err(holder)) => format!("it is already assigned to {holder}"),
                Err(_) => "it is not a whole number".to_owned(),
            };
            if source == ValueSource::Typed {
                let message = format!("cannot set {INDEX} of {node} to {index}: {problem}");
                return Err(Refusal::new(
                    ErrorCode::BadData,
                    message,
                    format!("list the numbers: collective attrib everything {INDEX}"),
                ));
            }
            rejected.push(node.clone());
        }
        for node in &rejected {
            // It keeps its number unless another node has taken that.
            let _ = stored[node].as_ref().map(|index| numbers.assign(node, index));
        }
        if !rejected.is_empty() {
            plan.notes.push(Note::notice(format!(
                "the {INDEX} of {} is invalid or taken, so another number is used",
                some_of(&rejected)
            )));
        }
        // The counter never goes back, because undoing the removal of a node brings its number back.
        let counter = self.values.get(&Entity::Settings, LAST_INDEX).and_then(|last| last.parse().ok()).unwrap_or(0);
        let mut last: u64 = counter;
        for (node, old) in &stored {
            let index = numbers.by_node.remove(node).unwrap_or_else(|| {
                last = (last + 1..).find(|number| !numbers.holders.contains_key(number)).unwrap_or(last);
                last.to_string()
            });
            if old.as_ref() != Some(&index) {
                plan.puts.push(Put { entity: Entity::Node(node.clone()), attribute: INDEX.into(), value: Some(index) });
            }
        }
        plan.bookkeeping.extend((last != counter).then(|| Put::setting(LAST_INDEX, Some(last.to_string()))));
        Ok(())
    }

    /// Returns whether a write concerns the numbers while numbering is on. It turns numbering on if the write asks for
    /// that.
    fn needs_numbers(&self, plan: &mut PlannedWrite) -> bool {
        let everything = Entity::Group(GroupName::new(EVERYTHING).expect("the name of that group is valid"));
        let assigned = plan.puts.iter().rfind(|put| &*put.attribute == INDEX && put.entity == everything);
        match assigned.map_or(self.values.get(&everything, INDEX), |put| put.value.as_deref()) {
            // A rename moves the number.
            _ if plan.stored_as.is_some() => false,
            Some(AUTO) => plan.puts.iter().any(|put| matches!(&*put.attribute, INDEX | PRESENT)),
            None if self.asks_for_numbers(&plan.puts) => {
                plan.puts.push(Put { entity: everything, attribute: INDEX.into(), value: Some(AUTO.to_owned()) });
                self.show_everything(&mut plan.puts);
                plan.notes.push(format!(
                    "all nodes are numbered from now on: {INDEX}={AUTO} is set on the group {EVERYTHING}"
                ));
                true
            }
            _ => false,
        }
    }

    /// Returns whether a write sets `auto` or uses the number in an expression, and no group has its own numbering.
    fn asks_for_numbers(&self, puts: &[Put]) -> bool {
        let asks = |put: &Put| match put.value.as_deref() {
            Some(AUTO) => &*put.attribute == INDEX,
            Some(value) => uses_index(value) && put.entity != Entity::Settings && !schema::is_internal(&put.attribute),
            None => false,
        };
        let sets_own = |put: &Put| {
            matches!(put.entity, Entity::Group(_)) && &*put.attribute == INDEX && put.value.as_deref() != Some(AUTO)
        };
        puts.iter().any(asks)
            && !puts.iter().any(sets_own)
            && !self.values.groups().any(|group| self.values.group_attribute(group, INDEX).is_some())
    }

    /// Removes the numbers from the puts. Returns all nodes that exist afterwards, each with its stored number, and
    /// the numbers that the puts ask for instead.
    fn take_indexes(&self, puts: &mut Vec<Put>) -> (BTreeMap<NodeName, Option<String>>, BTreeMap<NodeName, String>) {
        let is_number = |index: &&str| !["", AUTO].contains(index);
        let stored =
            self.values.rows().map(|(node, row)| (node.clone(), row.get(INDEX).filter(is_number).map(str::to_owned)));
        let mut indexes: BTreeMap<_, _> = stored.collect();
        for put in puts.iter().filter(|put| &*put.attribute == PRESENT) {
            match (&put.entity, &put.value) {
                (Entity::Node(node), Some(_)) => drop(indexes.entry(node.clone()).or_default()),
                (Entity::Node(node), None) => drop(indexes.remove(node)),
                _ => {}
            }
        }
        let mut wanted = BTreeMap::new();
        puts.retain(|put| {
            let (Entity::Node(node), INDEX) = (&put.entity, &*put.attribute) else { return true };
            if !indexes.contains_key(node) {
                return true;
            }
            wanted.extend(put.value.as_deref().filter(is_number).map(|index| (node.clone(), index.to_owned())));
            false
        });
        (indexes, wanted)
    }
}

/// Returns whether a value is an expression that reads the number of its node.
pub(super) fn uses_index(value: &str) -> bool {
    value.split('{').skip(1).any(|part| part.split('}').next().is_some_and(|it| it.contains(INDEX)))
}
