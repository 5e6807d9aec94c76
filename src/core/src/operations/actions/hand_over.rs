//! Executes requests to hand nodes over to another member. They are routed like actions, because only a node's manager
//! knows whether an action is running on it.

use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_protocols::election::Expressions;
use collective_types::name::NodeName;

use crate::calls::encoding::Task;
use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::operations::actions::Actions;
use crate::ownership::Ownership;

/// The reason given when a running action prevents a handover.
pub(super) const BUSY: &str = "an action is running";

impl Actions {
    /// Hands over the nodes of this member that were assigned to another one, except those with a running action.
    pub(crate) fn hand_over(&mut self, cx: &mut Context, leases: &Leases, data: &mut Data, ownership: &mut Ownership) {
        let waiting = self.batches.iter().filter(|(_, batch)| !batch.queue.is_empty());
        let orders: Vec<_> = waiting
            .filter_map(|(key, batch)| match &batch.task {
                Task::HandOver { to, when_idle } => Some((*key, to.clone(), *when_idle)),
                _ => None,
            })
            .collect();
        if orders.is_empty() {
            return;
        }
        let electorate = ownership.electorate(cx, data);
        let mut expressions = Expressions::default();
        let mut puts = Vec::new();
        for (key, to, may_wait) in orders {
            let Some(batch) = self.batches.get_mut(&key) else { continue };
            let queue = std::mem::take(&mut batch.queue);
            let busy = self.busy_nodes();
            let is_early = |node: &NodeName| ownership.is_about_to_act(node) || (may_wait && busy.contains(node));
            let (early, nodes): (Vec<_>, _) = queue.into_iter().partition(is_early);
            if let Some(batch) = self.batches.get_mut(&key) {
                batch.queue = early;
            }
            for node in nodes {
                let verdict = ownership.verdict(cx, leases, data, &node, &electorate, &mut expressions);
                let result = if !ownership.acts(cx, leases, &node, cx.now.boot) {
                    // The requester asks the present manager, if there is one.
                    refused(cx, node, ErrorCode::TryAgain, "this member does not manage the node")
                } else if busy.contains(&node) {
                    refused(cx, node, ErrorCode::Failure, BUSY)
                } else if verdict.may_be_with(&to) {
                    let token = ownership.token(&node).map(|token| token.to_string());
                    puts.extend(ownership.handing_over(cx, data, &node, &to));
                    ActionResult { token, status: Some(0), ..ActionResult::new(node, cx.name.clone()) }
                } else {
                    refused(cx, node, ErrorCode::Failure, "the target member cannot manage the node at the moment")
                };
                self.on_result(cx, key, result);
            }
        }
        if !puts.is_empty() {
            // Members act on the record when they read it.
            data.write_in_background(cx, puts);
        }
    }
}

fn refused(cx: &Context, node: NodeName, code: ErrorCode, why: &str) -> ActionResult {
    let hint = format!("to see why: collective managers {node} --why");
    ActionResult::not_run(node, cx.name.clone(), Refusal::new(code, why, hint))
}
