//! Intercepts `--help` and `--dry-run` among an action's trailing arguments, so that a user who only wanted help or a
//! preview does not run the action.

use collective_api::ErrorCode;

use crate::commands::help;
use crate::context::{Context, Failure, refuse};
use crate::prompts::is_interactive;

const HELP: &str = "--help";
const DRY_RUN: &str = "--dry-run";
/// Options that are more likely meant for this command than for the nodes.
const OWN_OPTIONS: [&str; 5] = [DRY_RUN, "--at-once", "--canary", "--max-failures", "--fold"];
/// The separator after which such an option is passed to the action.
const PASS_ON: &str = "--";

/// Checks the last words of a command line for these options. Returns false if help was printed and nothing is left to
/// do.
pub(crate) fn may_be_sent(cx: &mut Context<'_, '_>, command: &str, words: &[String]) -> Result<bool, Failure> {
    let typed = cx.typed.clone();
    let is_asked = |option: &str| is_trailing(option, &typed, words);
    if is_asked(HELP) {
        help::run(cx, &help::HelpArgs { words: vec![command.to_owned()] })?;
        // This is printed even with --quiet: a script must not believe that it has run the command.
        writeln!(cx.io.stderr, "the command was not run; to pass {HELP} to the nodes, put -- before the command")?;
        return Ok(false);
    }
    // Scripts pass it on to programs such as rsync.
    if is_asked(DRY_RUN) && is_interactive(cx) {
        let message =
            format!("nothing was done: in this position, {DRY_RUN} would be passed to the nodes, which may ignore it");
        let hint = "for a preview, put it before the noderange; to pass it to the nodes, put -- before the command";
        return Err(refuse(ErrorCode::Usage, message, hint));
    }
    for option in OWN_OPTIONS.into_iter().filter(|option| is_asked(option)) {
        cx.note(&format!(
            "! {option} is passed to the nodes; to apply it to this command, put it before the noderange"
        ))?;
    }
    Ok(true)
}

/// Returns whether an option is among the last words of a command line, without `--` before it.
fn is_trailing(option: &str, typed: &[String], words: &[String]) -> bool {
    words.iter().any(|word| word == option)
        && typed.iter().find(|word| *word == option || *word == PASS_ON).is_some_and(|word| word == option)
}

/// Returns whether the arguments of an action contain an option that was probably meant for this command.
pub(super) fn has_misplaced_option(typed: &[String], arguments: &[String]) -> bool {
    let words: Vec<_> = arguments.iter().flat_map(|argument| argument.split(' ')).map(str::to_owned).collect();
    OWN_OPTIONS.iter().any(|option| is_trailing(option, typed, &words))
}
