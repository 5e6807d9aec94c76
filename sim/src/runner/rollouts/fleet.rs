//! The machines of one rollout, and the invariants on them (I21 to I24).

use std::collections::BTreeMap;

use collective_types::name::NodeName;

use super::operator::Ledger;
use crate::check::Rule;
use crate::machine::{Command, Machine, Reply};

/// A rule that is violated, and how.
pub(super) type Verdict<T = ()> = Result<T, (Rule, String)>;

/// The machines of one job, and what was asked of it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fleet {
    /// In the order in which the job takes them.
    pub(super) machines: BTreeMap<NodeName, Machine>,
    pub(super) at_once: usize,
    pub(super) canaries: usize,
    /// Whether no machine survives the change.
    pub(super) is_broken: bool,
    /// The versions of the profile that do not boot.
    pub(super) broken_versions: Vec<String>,
    /// The version that the job deploys; none if it only reboots.
    pub(super) version: Option<String>,
    /// Whether a pause or cancellation is acknowledged, and nobody has asked to resume since.
    pub(super) is_stopped: bool,
    /// Set if an operator gives orders for these machines, in place of one job.
    pub(super) ledger: Option<Ledger>,
}

impl Fleet {
    /// I23: carries out an action that starts now on one of the machines.
    pub(super) fn execute(&mut self, time: u64, node: &NodeName, command: Command) -> Option<Verdict<Reply>> {
        let machine = self.machines.get_mut(node)?;
        if let Some(Err(violation)) = self.ledger.as_ref().map(|ledger| ledger.on_command(node, command)) {
            return Some(Err(violation));
        }
        if self.is_stopped && !machine.is_touched && machine.is_changed_by(command) {
            let what = format!("{command:?} is the first change of {node}, although its job was stopped");
            return Some(Err((Rule::StopMeansStop, what)));
        }
        Some(Ok(machine.execute(time, command)))
    }

    /// I21, I22: checks which machines are down.
    pub(super) fn check(&self) -> Verdict {
        let is_affected =
            |machine: &Machine| machine.is_taken_down() || self.broken_versions.contains(&machine.version);
        if self.is_broken
            && let Some((node, _)) = self.machines.iter().skip(self.canaries).find(|(_, machine)| is_affected(machine))
        {
            return Err((Rule::CanariesOnly, format!("a change that breaks every machine has reached {node}")));
        }
        let down = self.machines.iter().filter(|(_, machine)| machine.is_taken_down());
        let down: Vec<_> = down.map(|(node, _)| node.as_str()).collect();
        if down.len() > self.at_once {
            let what = format!("{} are down, but their job allows {} at once", down.join(", "), self.at_once);
            return Err((Rule::MachinesDown, what));
        }
        Ok(())
    }

    /// I24: checks a node that the job shows as done.
    pub(super) fn check_done(&self, node: &NodeName) -> Verdict {
        let machine = &self.machines[node];
        let what = match &self.version {
            Some(version) if *version != machine.version => format!("runs {} instead of {version}", machine.version),
            // A machine that has booted the job's version by itself needs no further reboot.
            None if !machine.was_switched => "was not rebooted".to_owned(),
            _ if !machine.is_settled() => "has not completed its reboot".to_owned(),
            _ => return Ok(()),
        };
        Err((Rule::DoneRunsVersion, format!("{node} is shown as done, but {what}")))
    }
}
