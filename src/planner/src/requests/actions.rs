//! The requests about actions, hooks and consoles.

use collective_api::Right::{Look, Switch};
use collective_api::{CONSOLE_ACTION, LIST_ACTIONS, Refusal, Right, SYNC_ACTION, call};

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

impl Audit for call::ShareAction {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.action)
    }
}

impl Write for call::ShareAction {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_share(&self.action, self.definition.as_ref())
    }
}

impl Audit for call::ShareHook {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.hook)
    }
}

impl Write for call::ShareHook {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_share_hook(&self.hook, self.script.as_ref())
    }
}

impl Authorize for call::Run {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        let Self { nodes, action, arguments, .. } = self;
        // The action itself sends secrets only to a trusted host key.
        if user.is_boot_service() && action == SYNC_ACTION {
            return Ok(());
        }
        if nodes.is_empty() && action == LIST_ACTIONS {
            return user.somewhere(Look, "list actions");
        }

        let right = Right::of_action(action, arguments);
        // The arguments of other actions may be long, or secret.
        let what = match arguments.first() {
            Some(word) if right == Switch && word.len() < 20 => format!("run `{action} {word}` on"),
            _ => format!("run `{action}` on"),
        };
        // The right for this one action is sufficient, too.
        user.on(right, &what, nodes).or_else(|refusal| user.on(Right::Run(action.clone()), "", nodes).or(Err(refusal)))
    }
}

impl Authorize for call::Console {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        let ask = &self.0;
        user.on_each(Look, "watch the console of", [&ask.node])?;
        if ask.watch && !ask.take && ask.typed.is_empty() {
            return Ok(());
        }

        let Err(refusal) = user.on_each(Switch, "type on the console of", [&ask.node]) else { return Ok(()) };
        // The right for the action `console` is sufficient, too.
        let hint = format!("for read-only access: collective console {} --watch", ask.node);
        user.on_each(Right::Run(CONSOLE_ACTION.to_owned()), "", [&ask.node]).map_err(|_| Refusal { hint, ..refusal })
    }
}

impl Authorize for call::ConsoleLog {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on_each(Look, "read the console of", [&self.node])
    }
}
