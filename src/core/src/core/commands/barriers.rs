//! The handlers of the commands that only wait until this member has the writes of the others.

use collective_api::{Response, call, internal};

use crate::core::Core;
use crate::core::commands::dispatch::{Begun, Execute, Execution};

impl Execute for call::Converge {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.data.exchange(&core.cx, command.id, command.within);
        Ok(None)
    }
}

impl Execute for internal::CatchUp {
    fn execute(self, _: &mut Core, _: Execution) -> Begun {
        Ok(Some(Response::done("this member has all acknowledged changes")))
    }
}

impl Execute for call::BootSettings {
    fn execute(self, core: &mut Core, _: Execution) -> Begun {
        Ok(Some(Response::BootSettings(core.view().boot_settings(&self.node, self.ticket.as_ref())?)))
    }
}
