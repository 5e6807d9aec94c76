//! Lists the actions in progress on a member, for administrators who are about to stop it.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::ActionResult;
use collective_nodes::noderange;
use collective_types::name::NodeName;

use crate::calls::encoding::Task;
use crate::context::Context;
use crate::event::Effect;
use crate::operations::actions::{Actions, Lane};

impl Actions {
    /// Returns the nodes on which an action runs here that should end before another member takes them.
    pub(crate) fn busy_nodes(&self) -> BTreeSet<NodeName> {
        let waited_for = self
            .invocations
            .values()
            .filter(|invocation| matches!(invocation.lane, Lane::Usual | Lane::Urgent | Lane::Shutdowns));
        waited_for.map(|invocation| invocation.name.clone()).collect()
    }

    /// R19: keeps the actions of renamed nodes running. Consoles and monitors belong to a name, and end.
    pub(crate) fn follow_renames(&mut self, cx: &mut Context, names: &BTreeMap<NodeName, NodeName>) {
        if names.is_empty() {
            return;
        }
        for (id, invocation) in &mut self.invocations {
            let Some(new) = names.get(&invocation.name) else { continue };
            invocation.name = new.clone();
            if matches!(invocation.lane, Lane::Consoles | Lane::Monitors) {
                cx.out.push(Effect::Extend { id: *id, until: cx.now.boot });
            }
        }
        for begun in self.begun.values_mut() {
            begun.name = names.get(&begun.name).unwrap_or(&begun.name).clone();
        }
    }

    /// Returns whether a run with this number belongs to another user.
    pub(crate) fn is_run_of_other(&self, number: u64, user: Option<&str>) -> bool {
        self.batches.values().any(|batch| batch.number == Some(number) && batch.by.user.as_deref() != user)
    }

    /// Returns one line for each action in progress: those that run here, and those on other members whose requester
    /// waits here.
    pub(crate) fn running(&self, cx: &Context) -> ActionResult {
        let mut running: BTreeMap<&str, BTreeSet<&NodeName>> = BTreeMap::new();
        for batch in self.batches.values().filter(|batch| batch.lane != Lane::Monitors) {
            if let Task::Run { action, .. } = &batch.task {
                running.entry(action).or_default().extend(&batch.open);
            }
        }
        for invocation in self.invocations.values().filter(|invocation| !self.batches.contains_key(&invocation.batch)) {
            // Its requester has stopped waiting, so its name is not known any more.
            running.entry("an action").or_default().insert(&invocation.node);
        }
        // Format the nodes as a noderange, such as `n[1-3]`.
        let fold =
            |nodes: BTreeSet<&NodeName>| noderange::fold(nodes.into_iter().map(NodeName::as_str)).replace(':', "-");
        let lines = running.into_iter().filter(|(_, nodes)| !nodes.is_empty());
        let output = lines.map(|(action, nodes)| format!("{action} on {}", fold(nodes))).collect();
        ActionResult { status: Some(0), output, ..ActionResult::new(cx.name_of(cx.me).as_node(), cx.name.clone()) }
    }
}
