//! Intercepts our own options among an action's trailing arguments, so that a user who wanted help, a preview or a slow
//! pace does not run the action on all nodes at once.

use collective_api::{ErrorCode, Note};

use crate::commands::help;
use crate::context::{Context, Failure, refuse};
use crate::prompts::is_interactive;

const HELP: &str = "--help";
const DRY_RUN: &str = "--dry-run";
const FOLD: &str = "--fold";
/// The options that limit how many nodes a command reaches at a time.
const PACING: [&str; 4] = ["--at-once", "--every", "--canary", "--max-failures"];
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
    if let Some(option) = PACING.into_iter().find(|option| is_asked(option)) {
        let message = format!("nothing was done: in this position, {option} would be passed to all nodes at once");
        let hint =
            "to pace the command, put it before the noderange; to pass it to the nodes, put -- before the command";
        return Err(refuse(ErrorCode::Usage, message, hint));
    }
    for option in [DRY_RUN, FOLD].into_iter().filter(|option| is_asked(option)) {
        cx.note(Note::caution(format!(
            "{option} is passed to the nodes; to apply it to this command, put it before the noderange"
        )))?;
    }
    Ok(true)
}

/// Returns whether an option is among the last words of a command line, without `--` before it.
fn is_trailing(option: &str, typed: &[String], words: &[String]) -> bool {
    let is_option = |word: &&String| word.split_once('=').map_or(word.as_str(), |(name, _)| name) == option;
    // The same option may also stand before the noderange, where it is ours.
    let passed_on = typed.iter().skip_while(|word| *word != PASS_ON).filter(is_option).count();
    typed.iter().any(|word| is_option(&word)) && words.iter().filter(is_option).count() > passed_on
}

/// Returns whether the arguments of an action contain an option that was probably meant for this command.
pub(super) fn has_misplaced_option(typed: &[String], arguments: &[String]) -> bool {
    let words: Vec<_> = arguments.iter().flat_map(|argument| argument.split(' ')).map(str::to_owned).collect();
    [DRY_RUN, FOLD].iter().any(|option| is_trailing(option, typed, &words))
}
