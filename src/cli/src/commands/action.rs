//! `collective action`: manages the action definitions that all members share.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use collective_api::{ErrorCode, Request, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::input::read_definition;
use crate::permissions::check_permission;
use crate::render::Form;
use crate::timeouts::WRITE_TIMEOUT;

/// What to do with actions.
#[derive(Debug, Subcommand)]
pub(crate) enum ActionAction {
    /// List the actions of this member
    List,
    /// Show the definition of an action: shipped, shared, or a file of this member
    Show {
        /// The action
        action: String,
    },
    /// Give all members an action, at once and for good
    Add {
        /// The file with its definition; its name without .toml is the action's
        file: PathBuf,
    },
    /// Check the definition of an action without storing it
    Check {
        /// The file with its definition
        file: PathBuf,
    },
    /// Take a shared action from all members
    Remove {
        /// The action
        action: String,
    },
}

pub(crate) fn run(cx: &mut Context<'_, '_>, action: ActionAction) -> Result<u8, Failure> {
    match action {
        ActionAction::List => cx.request_and_print(&Request::Actions, Form::Plain),
        ActionAction::Show { action } => show(cx, &action),
        ActionAction::Add { file } => {
            let request = share(&file, false)?;
            let known = cx.call(call::Actions, ANSWER_TIMEOUT)?;
            if let Request::ShareAction { action, .. } = &request
                && known.actions.iter().any(|known| known.action == *action && known.shared.is_none())
            {
                cx.note(&format!("{action} is in place of the action of that name that members have already"))?;
            }
            cx.change(&request, WRITE_TIMEOUT)
        }
        ActionAction::Check { file } => cx.change(&share(&file, true)?, WRITE_TIMEOUT),
        ActionAction::Remove { action } => {
            cx.change(&Request::ShareAction { action, definition: None, dry_run: false }, WRITE_TIMEOUT)
        }
    }
}

/// Prints the definition that counts on a member: its own file, or else the shared one, or else the shipped one.
fn show(cx: &mut Context<'_, '_>, action: &str) -> Result<u8, Failure> {
    let found = cx.call(call::Actions, ANSWER_TIMEOUT)?;
    let (mut sources, file) = (found.sources.unwrap_or_default(), format!("{action}.toml"));
    let known = found.actions.into_iter().find(|known| known.action == action);
    let missing = |message: String| refuse(ErrorCode::NotFound, message, "collective action list");
    let text = if sources.actions.iter().any(|own| own.file == file) {
        let path = sources.actions_dir.join(file);
        // A file may have a password in it, so only those see it who may read it.
        if cx.is_remote() {
            let hint = format!("on that member: cat {}", path.display());
            return Err(refuse(ErrorCode::NotFound, format!("{action} is a file of that member"), hint));
        }
        cx.note(&format!("{action} is the file {} of this member", path.display()))?;
        read_definition(&path)?
    } else if let Some(text) = known.ok_or_else(|| missing(format!("there is no action {action}")))?.shared {
        check_permission(cx, Request::ShareAction { action: action.to_owned(), definition: None, dry_run: true })?;
        text
    } else {
        let older = || missing(format!("{action} is not shared, and an older release shows no other definitions"));
        let text = sources.shipped.remove(action).ok_or_else(older)?;
        cx.note(&format!(
            "{action} is shipped; to change it, save this as {file}, then: collective action add {file}"
        ))?;
        text
    };
    cx.print_text(&text)?;
    Ok(0)
}

/// Returns the request that shares the action of a file.
fn share(file: &Path, dry_run: bool) -> Result<Request, Failure> {
    let action = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default().to_owned();
    Ok(Request::ShareAction { action, definition: Some(read_definition(file)?), dry_run })
}
