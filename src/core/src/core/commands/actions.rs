//! The handlers of the commands that start actions on nodes, or follow them.

use collective_api::operation::Operation;
use collective_api::{ErrorCode, HAND_OVER_MAX, LIST_ACTIONS, Refusal, Response, call, internal};

use crate::calls::encoding::{ActionRequest, RequestedBy, Task};
use crate::core::Core;
use crate::core::commands::dispatch::{Begun, Execute, Execution};

impl Execute for call::Run {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let task = task_of(self.action, self.arguments)?;
        let nodes = command.resolved.into_nodes().unwrap_or_default();
        let user = core.cx.user_of(command.id);
        let by = RequestedBy { user, anyway: self.anyway, part_of: self.part_of, ..RequestedBy::default() };

        core.begin(command.id, ActionRequest { nodes, task, within: command.within, by });
        core.actions.number_run(command.id, self.number);
        Ok(None)
    }
}

impl Execute for call::RunSoFar {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        // The output of an action may contain secrets of the user who started it.
        if let Some(person) = core.cx.limited(command.id)
            && core.actions.is_run_of_other(self.number, core.cx.user_of(command.id).as_deref())
        {
            core.view().check_foreign_output(person)?;
        }
        core.actions.so_far(self.number, self.after).map(Some)
    }
}

impl Execute for call::Changing {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        Ok(Some(Response::Machines(core.actions.changing(command.resolved.into_nodes()))))
    }
}

impl Execute for internal::Monitor {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        if !self.is_off {
            core.actions.monitor(&mut core.cx, command.id, self.action, self.nodes, command.within);
            return Ok(None);
        }
        for node in self.nodes {
            core.states.note(&core.cx, node, self.action.clone(), None);
        }
        Ok(Some(Response::done("the monitored states of these nodes were cleared")))
    }
}

impl Execute for call::HandOver {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let Self { nodes, to, wait } = self;
        core.view().member_named(&to)?;
        if nodes.len() > HAND_OVER_MAX {
            let message = format!("cannot hand over {} nodes at once: the limit is {HAND_OVER_MAX}", nodes.len());
            return Err(Refusal::new(ErrorCode::Usage, message, "collective rebalance"));
        }

        let task = Task::HandOver { to, when_idle: wait };
        let by = RequestedBy { user: core.cx.user_of(command.id), ..RequestedBy::default() };
        core.begin(command.id, ActionRequest { nodes, task, within: command.within, by });
        Ok(None)
    }
}

impl Execute for call::JobOutput {
    fn execute(self, core: &mut Core, _: Execution) -> Begun {
        Ok(Some(Response::JobOutput(core.jobs.output(&core.cx, &self.job, self.after)?)))
    }
}

/// Returns what a manager has to do for [`call::Run`].
fn task_of(action: String, arguments: Vec<String>) -> Result<Task, Refusal> {
    if action == LIST_ACTIONS {
        return Ok(Task::ListActions);
    }
    // Names that begin with a dash are reserved for internal calls between members.
    if action.starts_with('-') {
        let message = format!("invalid action name {action:?}: it must begin with a letter or digit");
        return Err(Refusal::new(ErrorCode::NotFound, message, "collective run --list"));
    }
    if Operation::from_call(&action, &arguments).requires_job() {
        return Err(Refusal::runs_only_as_job(&action));
    }
    Ok(Task::Run { action, arguments })
}
