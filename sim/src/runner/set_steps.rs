//! Follows the values that `set` steps write, and decides whether another request may have replaced one.

use std::collections::BTreeSet;

use collective_api::Request;
use collective_nodes::attributes::{GROUPS, parse_assignment};

use super::run::Run;
use super::{Platform, Runner, View};
use crate::notation::values::node_names;
use crate::outcome::Outcome;
use crate::step::What;
use crate::workload::Write;

/// The attributes that moves, failovers, imports and the workload write without a `set` step.
const WRITTEN_BY_OTHERS: [&str; 3] = ["collective.", GROUPS, "custom.imported"];

/// A `set` or `clear` step. Its nodes are left out, because it may name groups.
#[derive(Debug)]
pub(crate) struct StepEdit {
    /// The attribute that it writes; `None` for a pattern, which may match any.
    pub(super) attribute: Option<String>,
    /// The latest time at which it can have taken effect; `None` if it was refused.
    pub(super) until: Option<u64>,
}

impl Run {
    /// Returns whether a request other than its own step may have replaced the value of a `set` step.
    pub(super) fn may_be_overwritten(&self, write: &Write) -> bool {
        let competes = |edit: &&StepEdit| {
            edit.until >= Some(write.asked) && edit.attribute.as_ref().is_none_or(|attribute| *attribute == write.key)
        };
        WRITTEN_BY_OTHERS.iter().any(|prefix| write.key.starts_with(prefix))
            || self.step_edits.iter().filter(competes).count() > 1
    }
}

impl<P: Platform> Runner<P> {
    /// Sends the request of a `set` or `clear` step, and follows the values that it writes.
    pub(super) async fn edit_in_step(&self, via: usize, what: &What, request: Request) -> Outcome {
        let (key, value) = match what {
            What::Set { assignment, .. } => assignment.split_once('=').unwrap_or((assignment, "")),
            What::Clear { attribute, .. } => (attribute.as_str(), ""),
            _ => unreachable!("only `set` and `clear` edit attributes"),
        };
        let (number, asked) = {
            let mut state = self.lock();
            state.step_edits.push(StepEdit { attribute: full_name(key), until: Some(u64::MAX) });
            (state.step_edits.len() - 1, state.time())
        };

        let outcome = self.edit(via, request).await;

        let mut state = self.lock();
        match outcome {
            Outcome::Done => {
                state.step_edits[number].until = Some(state.time());
                follow_values(&mut *state, via, what, (key, value), asked);
            }
            Outcome::Refused(_) => state.step_edits[number].until = None,
            Outcome::Unknown => {}
        }
        outcome
    }
}

/// Returns the attribute that the left side of an assignment names, which may be an alias or end with an operator.
fn full_name(left: &str) -> Option<String> {
    let assignment = parse_assignment(&format!("{left}=value")).ok()?;
    (!assignment.attribute().contains('*')).then(|| assignment.attribute().to_owned())
}

/// Records the values that an acknowledged step has set, and marks those that it has replaced.
fn follow_values(state: &mut impl View, via: usize, what: &What, (key, value): (&str, &str), asked: u64) {
    let named: BTreeSet<_> = what.nodes().and_then(|nodes| node_names(nodes).ok()).into_iter().flatten().collect();
    let mut followed = std::mem::take(&mut state.set_by_steps);
    let mut unchanged = BTreeSet::new();
    for write in followed.iter_mut().filter(|write| write.key == key && !write.is_replaced) {
        if named.contains(&write.node) {
            write.is_replaced = true;
        } else if write.value == value {
            unchanged.insert(write.node.clone());
        }
    }

    // The noderange may name groups, so the member's data shows which nodes it has selected.
    for (node, _) in state.nodes.iter().filter(|(node, _)| !unchanged.contains(node)) {
        let write = Write::new(node.clone(), key.to_owned(), value.to_owned());
        if state.stores(via, &write) == Some(true) {
            followed.push(Write { asked, answered: state.time(), outcome: Some(Outcome::Done), ..write });
        }
    }
    state.set_by_steps = followed;
}
