//! What the faults of a host do to its invocations: programs that cannot start, and unreachable BMCs.

use std::time::Duration;

use collective_api::operation::ActionClass;
use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_core::event::{Invocation, Work};
use collective_protocols::fitness::{Fault, Faults};
use collective_types::name::{MemberName, NodeName};

use super::action_probes::{CHANGING_PROBE, is_probe};
use super::run::Run;
use crate::fault::Kind;
use crate::step::ACTION;

/// How long `bmc` waits for the answer to a login and to a ping, and its exit status after that.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(4);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
const NO_ANSWER: i32 = 69;

/// The end of an invocation that does nothing to a machine.
#[derive(Debug)]
pub(crate) struct Intercepted {
    pub(crate) takes: Duration,
    pub(crate) result: ActionResult,
}

impl Run {
    /// Returns the faults that the probes of a daemon find on its host.
    pub(crate) fn detected_faults(&self, time: u64, member: usize) -> Faults {
        let of_disk = Fault::of_disk_latency(self.disk_latency(time, member));
        let of_programs = self.active.has(&Kind::StartError(member)).then_some(Fault::CannotStartPrograms);
        of_disk.into_iter().chain(of_programs).map(|fault| (fault, String::new())).collect()
    }

    /// Returns the latency that the probe of a daemon finds on its disk.
    pub(crate) fn disk_latency(&self, time: u64, member: usize) -> Duration {
        Duration::from_nanos(self.active.disk_latency(member, time, self.mix))
    }

    /// Returns whether a member reaches the BMC of a node. The machines of rounds and rollouts have their own models.
    pub(crate) fn reaches_bmc(&self, member: usize, node: &NodeName) -> bool {
        !self.active.kinds().any(|kind| match kind {
            Kind::BmcLink { members, nodes: Some(nodes) } => members.contains(&member) && nodes.contains(node),
            Kind::BmcLink { members, nodes: None } => members.contains(&member) && self.known_nodes.contains(node),
            _ => false,
        })
    }

    /// Returns how an invocation ends if a fault decides that, or if it is only a probe.
    pub(crate) fn intercept(
        &mut self,
        member: usize,
        name: MemberName,
        invocation: &Invocation,
    ) -> Option<Intercepted> {
        let Invocation { node, work, token, .. } = invocation;
        let mut result = ActionResult::new(node.clone(), Some(name));
        result.token = Some(token.clone());
        result.status = Some(0);
        let mut takes = Duration::ZERO;
        match work {
            Work::Run { .. } | Work::PingBmc { .. } if self.active.has(&Kind::StartError(member)) => {
                self.count("start failed");
                result.status = None;
                result.error = Some(Refusal::new(ErrorCode::TryAgain, "cannot start the program", ""));
            }
            Work::Run { action, .. } if (action == ACTION || is_probe(action)) && !self.reaches_bmc(member, node) => {
                self.count("BMC unreached");
                takes = LOGIN_TIMEOUT;
                result.status = Some(NO_ANSWER);
                result.error = Some(Refusal::new(ErrorCode::BmcUnreached, Work::BMC_UNREACHED, ""));
            }
            Work::PingBmc { .. } if !self.reaches_bmc(member, node) => {
                takes = PING_TIMEOUT;
                result.status = Some(NO_ANSWER);
            }
            // A probe takes no time, so that it never makes the node busy for another action.
            Work::Run { action, .. } if is_probe(action) => {}
            Work::Classify { action, .. } if is_probe(action) => {
                let changes = action == CHANGING_PROBE;
                result = ActionClass { changes, is_urgent: true, is_light: true, is_shutdown: false, uses_bmc: true }
                    .encode(result);
            }
            _ => return None,
        }
        Some(Intercepted { takes, result })
    }
}
