//! Intercepts `--help` and `--dry-run` among an action's trailing arguments, so that a user who only wanted help or a
//! preview does not run the action.

use collective_api::ErrorCode;

use crate::commands::help;
use crate::context::{Context, Failure, refuse};
use crate::prompts::is_interactive;

const HELP: &str = "--help";
const DRY_RUN: &str = "--dry-run";
/// Before such an option, it passes the option on.
const PASS_ON: &str = "--";

/// Looks for these options in the last words of a command line. Returns false if help was printed, and nothing is left to do.
pub(crate) fn may_be_sent(cx: &mut Context<'_, '_>, command: &str, words: &[String]) -> Result<bool, Failure> {
    let is_asked = |option: &str| {
        words.iter().any(|word| word == option)
            && cx.typed.iter().find(|word| *word == option || *word == PASS_ON).is_some_and(|word| word == option)
    };
    if is_asked(HELP) {
        help::run(cx, &help::HelpArgs { words: vec![command.to_owned()] })?;
        // Also with --quiet: a script must not believe that it has run the command.
        writeln!(
            cx.io.stderr,
            "the command is not sent to the machines; to pass {HELP} on, write -- before the command"
        )?;
        return Ok(false);
    }
    // Scripts pass it on to programs such as rsync.
    if is_asked(DRY_RUN) && is_interactive(cx) {
        let message = format!("here {DRY_RUN} would go to the machines, which may ignore it; nothing was done");
        let hint = "to see what would be hit, put it before the nodes; to pass it on, write -- before the command";
        return Err(refuse(ErrorCode::Usage, message, hint));
    }
    Ok(true)
}
