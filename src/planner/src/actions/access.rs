//! The rights that running an action and using a console need.

use collective_api::Right::{Look, Switch};
use collective_api::{BOOT_ID_ACTION, CONSOLE_ACTION, LIST_ACTIONS, Refusal, Right, SYNC_ACTION, call};
use collective_nodes::schema::bmc_network;
use collective_types::bmc::network::Mode;

use crate::requests::Authorize;
use crate::rights::needs::User;

impl Authorize for call::Run {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        let Self { nodes, action, arguments, .. } = self;
        // The sync itself decides which machine gets secrets.
        if user.is_boot_service() && [SYNC_ACTION, BOOT_ID_ACTION].contains(&action.as_str()) {
            return Ok(());
        }
        if nodes.is_empty() && action == LIST_ACTIONS {
            return user.somewhere(Look, "list actions");
        }

        // The address of a BMC decides where its password is sent.
        if action == bmc_network::ACTION && arguments.iter().any(|word| Mode::parse(word) == Some(Mode::Move)) {
            user.everywhere(Right::Secrets, "move a BMC to another address")?;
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

impl Authorize for call::RunPaced {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        self.run.authorize(user)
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
