//! Describes an action for the submission of a job, so that the core can refuse one that cannot run.

use std::collections::BTreeSet;
use std::path::Path;

use collective_api::{ActionDescription, ErrorCode, JobAction, Refusal};

use super::template::Template;
use super::{ActionError, Actions, Definitions, shipped};

/// Describes a call of an action from this member's definitions. `refusal_of` converts errors to refusals.
pub(crate) fn describe(
    dir: &Path,
    shared: &Definitions,
    call: &JobAction,
    refusal_of: impl Fn(&ActionError) -> Refusal,
) -> ActionDescription {
    let call = call.clone();
    let action = match Actions::find(dir, shared, &call.action) {
        Ok(action) => action,
        Err(error) => {
            return ActionDescription { call, problem: Some(refusal_of(&error)), ..ActionDescription::default() };
        }
    };
    let used = action.command.iter().chain(action.env.values()).flat_map(Template::attributes);
    let needs: BTreeSet<_> = used.map(ToString::to_string).filter(|name| !action.defaults.contains_key(name)).collect();
    let is_built_in = shipped::all().any(|built_in| *built_in == action);
    let problem = if is_built_in && action.name == "shell" {
        shell_problem(&call.arguments)
    } else {
        action.complete(&call.arguments).err().as_ref().map(&refusal_of)
    };
    ActionDescription {
        problem,
        program_problem: action.find_program().err().as_ref().map(&refusal_of),
        needs: needs.into_iter().collect(),
        is_repeatable: action.is_repeatable || !action.changes,
        is_built_in,
        call,
    }
}

/// Refuses a call of the built-in `shell` that lacks its user or the quotes around its command. The number of arguments
/// does not show that: the words of the command would pass as the user and the connect timeout.
fn shell_problem(arguments: &[String]) -> Option<Refusal> {
    let is_valid = match arguments {
        [_user, command] => !command.starts_with('-'),
        [_user, command, timeout] => {
            !command.starts_with('-') && (timeout == "none" || timeout.starts_with(|it: char| it.is_ascii_digit()))
        }
        _ => false,
    };
    if is_valid {
        return None;
    }
    let message = "action \"shell\" takes a user, a command in quotes and optionally a connect timeout in seconds";
    Some(Refusal::new(ErrorCode::Usage, message, "for example: 'shell root \"systemctl is-active sshd\"'"))
}
