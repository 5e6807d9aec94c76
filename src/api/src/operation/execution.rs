//! Chooses between a direct call and a job, for the command line and the daemon alike.

use super::{Operation, PowerCommand};
use crate::ErrorCode;

/// What a caller wants beside the operation itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Circumstances {
    /// Whether it has options that only a job has, such as a canary.
    pub is_rollout: bool,
    /// Whether it changes the nodes in several batches.
    pub changes_in_batches: bool,
    /// Whether the call must end with its caller: it is a step of another action, or the caller follows its output.
    pub is_tied_to_caller: bool,
}

/// How an operation runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Execution {
    /// The managers of the nodes are called, and nothing is stored.
    Direct,
    /// It runs as a job if one can be stored, and otherwise directly.
    JobIfPossible,
    /// It runs as a job, or not at all.
    Job,
}

impl Operation {
    /// Decides whether it runs as a job.
    pub const fn execution(self, circumstances: Circumstances) -> Execution {
        if self.requires_job() || circumstances.is_rollout {
            Execution::Job
        } else if circumstances.is_tied_to_caller {
            // A job would outlive its caller.
            Execution::Direct
        } else if circumstances.changes_in_batches {
            // Only a job knows which batches are done after its client or a manager has failed.
            Execution::Job
        } else if matches!(self, Self::Power(PowerCommand::Cycle)) {
            // If a manager fails between off and on, only a job powers the node on again. Yet a power cycle must work
            // whenever other power commands do.
            Execution::JobIfPossible
        } else {
            Execution::Direct
        }
    }
}

impl Execution {
    /// Returns whether a direct call takes the place of a job whose submission has failed with this code.
    pub const fn falls_back_after(self, code: ErrorCode) -> bool {
        match code {
            // The job may be stored, so the operation could run twice.
            ErrorCode::Indeterminate | ErrorCode::TimedOut => false,
            // The nodes are no longer those that the caller has meant.
            ErrorCode::ConditionFailed => false,
            _ => matches!(self, Self::JobIfPossible),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Execution::{Direct, Job, JobIfPossible};
    use super::*;

    #[test]
    fn the_operation_and_its_circumstances_decide_on_a_job() {
        let plain = Circumstances::default();
        let batches = Circumstances { changes_in_batches: true, ..plain };
        let step = Circumstances { is_tied_to_caller: true, ..batches };
        let rollout = Circumstances { is_rollout: true, ..step };
        for (word, expected) in
            [("reset", [Direct, Job, Direct, Job]), ("cycle", [JobIfPossible, Job, Direct, Job]), ("reboot", [Job; 4])]
        {
            let operation = Operation::from_call("power", &[word.to_owned()]);
            assert_eq!([plain, batches, step, rollout].map(|it| operation.execution(it)), expected, "{word}");
        }
    }

    #[test]
    fn only_an_optional_job_that_was_certainly_not_stored_falls_back() {
        assert!(JobIfPossible.falls_back_after(ErrorCode::NoQuorum));
        assert!(!Job.falls_back_after(ErrorCode::NoQuorum));
        for code in [ErrorCode::Indeterminate, ErrorCode::TimedOut, ErrorCode::ConditionFailed] {
            assert!(!JobIfPossible.falls_back_after(code), "{code:?}");
        }
    }
}
