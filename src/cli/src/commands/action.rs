//! `collective action`: manages the action definitions that all members share.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use collective_api::{ErrorCode, Request, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::permissions::check_permission;
use crate::render::Form;
use crate::timeouts::WRITE_TIMEOUT;

/// What to do with actions.
#[derive(Debug, Subcommand)]
pub(crate) enum ActionAction {
    /// List the actions available on this member
    List,
    /// Show the definition of a built-in, shared or local action
    Show {
        /// Action name
        action: String,
    },
    /// Share an action with all members
    Add {
        /// Definition file; the file name without .toml becomes the action name
        file: PathBuf,
    },
    /// Validate an action definition without storing it
    Check {
        /// Definition file
        file: PathBuf,
    },
    /// Remove a shared action from all members
    Remove {
        /// Action name
        action: String,
    },
}

pub(crate) fn run(cx: &mut Context<'_, '_>, action: ActionAction) -> Result<u8, Failure> {
    match action {
        ActionAction::List => cx.request_and_print(&Request::Actions, Form::Plain),
        ActionAction::Show { action } => show(cx, &action),
        ActionAction::Add { file } => {
            let request = share(cx, &file, false)?;
            let known = cx.call(call::Actions, ANSWER_TIMEOUT)?;
            if let Request::ShareAction(call::ShareAction { action, .. }) = &request
                && known.actions.iter().any(|known| known.action == *action && known.shared.is_none())
            {
                cx.note(format!("{action} overrides the existing action of the same name"))?;
            }
            cx.change(&request, WRITE_TIMEOUT)
        }
        ActionAction::Check { file } => {
            let request = share(cx, &file, true)?;
            cx.change(&request, WRITE_TIMEOUT)
        }
        ActionAction::Remove { action } => cx.change(
            &Request::ShareAction(call::ShareAction { action, definition: None, dry_run: false }),
            WRITE_TIMEOUT,
        ),
    }
}

/// Prints the effective definition on a member: the local file, else the shared definition, else the built-in one.
fn show(cx: &mut Context<'_, '_>, action: &str) -> Result<u8, Failure> {
    let found = cx.call(call::Actions, ANSWER_TIMEOUT)?;
    let (mut sources, file) = (found.sources.unwrap_or_default(), format!("{action}.toml"));
    let known = found.actions.into_iter().find(|known| known.action == action);
    let missing = |message: String| refuse(ErrorCode::NotFound, message, "list the actions: collective action list");
    let text = if sources.actions.iter().any(|own| own.file == file) {
        let path = sources.actions_dir.join(file);
        // The file may contain a password, so it is shown only to users who can read it.
        if cx.is_remote() {
            let hint = format!("read it on that member: cat {}", path.display());
            return Err(refuse(
                ErrorCode::NotFound,
                format!("{action} is defined in a local file on that member"),
                hint,
            ));
        }
        cx.note(format!("{action} is defined in the local file {}", path.display()))?;
        cx.read_definition(&path)?
    } else if let Some(text) = known.ok_or_else(|| missing(format!("action {action} not found")))?.shared {
        check_permission(
            cx,
            Request::ShareAction(call::ShareAction { action: action.to_owned(), definition: None, dry_run: true }),
        )?;
        text
    } else {
        let text = sources.shipped.remove(action).ok_or_else(|| missing(format!("action {action} not found")))?;
        cx.note(format!(
            "{action} is built in; to customize it, save this output as {file}, then run: collective action add \
             {file}"
        ))?;
        text
    };
    cx.print_text(&text)?;
    Ok(0)
}

/// Returns the request that shares the action of a file.
fn share(cx: &mut Context<'_, '_>, file: &Path, dry_run: bool) -> Result<Request, Failure> {
    let action = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default().to_owned();
    Ok(Request::ShareAction(call::ShareAction { action, definition: Some(cx.read_definition(file)?), dry_run }))
}
