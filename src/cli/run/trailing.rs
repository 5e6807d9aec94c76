//! `--help` and `--dry-run` among the words for machines. Who types them asks a question, and no machine must get the command.

use super::Manner;
use crate::cli::context::{Context, Failure};
use crate::cli::topics;

const HELP: &str = "--help";
const DRY_RUN: &str = "--dry-run";
/// Before all the words, or right before such an option, it passes the option on.
const PASS_ON: &str = "--";

/// Takes these options out of the last words of a command line. Returns false if help was printed, and nothing is left to do.
pub(in crate::cli) fn take_questions(
    cx: &mut Context<'_, '_>,
    command: &str,
    words: &mut Vec<String>,
    manner: &mut Manner,
) -> Result<bool, Failure> {
    if cx.typed.iter().rev().skip(words.len()).any(|word| word == PASS_ON) {
        return Ok(true);
    }
    let asked = take(words);
    let Some(option) = [HELP, DRY_RUN].into_iter().find(|option| asked.iter().any(|word| word == option)) else {
        return Ok(true);
    };
    if option == HELP {
        topics::help(cx, &[command.to_owned()])?;
    }
    manner.dry_run = true;
    // Also with --quiet: a script must not believe that it has run the command.
    writeln!(cx.io.stderr, "the command is not sent to the machines; to pass {option} on to them, write -- before it")?;
    Ok(option != HELP)
}

/// Removes the options that are questions and returns them. Of one that is passed on, the mark is removed.
fn take(words: &mut Vec<String>) -> Vec<String> {
    let mut asked = Vec::new();
    for word in std::mem::take(words) {
        if word != HELP && word != DRY_RUN || words.pop_if(|last| last == PASS_ON).is_some() {
            words.push(word);
        } else {
            asked.push(word);
        }
    }
    asked
}
