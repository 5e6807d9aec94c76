//! Describes an action for the submission of a job, so that the core can refuse one that cannot run.

use std::collections::BTreeSet;
use std::path::Path;

use collective_api::{ActionDescription, JobAction, Refusal};

use super::template::Template;
use super::{ActionError, Actions, Definitions, shipped};

/// Returns what this member knows about a call of an action. `refusal_of` puts an error into words.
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
    ActionDescription {
        problem: action.complete(&call.arguments).err().as_ref().map(&refusal_of),
        program_problem: action.find_program().err().as_ref().map(&refusal_of),
        needs: needs.into_iter().collect(),
        is_repeatable: action.is_repeatable || !action.changes,
        is_built_in: shipped::all().any(|built_in| *built_in == action),
        call,
    }
}
