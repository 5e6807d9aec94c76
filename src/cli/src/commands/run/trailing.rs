//! Intercepts our own options among an action's trailing arguments, so that a user who wanted help, a preview or a
//! rollout does not run the action on all nodes at once.

use collective_api::{ErrorCode, Note};

use crate::commands::help;
use crate::context::{Context, Failure, refuse};

const HELP: &str = "--help";
const FOLD: &str = "--fold";
/// The options that keep a command from reaching nodes, or from reaching all of them at once and unchecked.
const SAFEGUARDS: [&str; 8] =
    ["--dry-run", "--at-once", "--every", "--canary", "--max-failures", "--before", "--check", "--after"];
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

    if let Some(option) = SAFEGUARDS.into_iter().find(|option| is_asked(option)) {
        let message = format!("nothing was done: in this position, {option} would be passed to the nodes");
        let hint = "to apply it to this command, put it before the noderange; \
                    to pass it to the nodes, put -- before the command";
        return Err(refuse(ErrorCode::Usage, message, hint));
    }
    if is_asked(FOLD) {
        let text = format!("{FOLD} is passed to the nodes; to apply it to this command, put it before the noderange");
        cx.note(Note::caution(text))?;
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
    is_trailing(FOLD, typed, &words)
}
