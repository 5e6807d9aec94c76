//! The options that pace an operation, and those that make it a rollout.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::Args;
use collective_api::{JobAction, JobSpec};
use collective_types::time::millis;

use crate::options::duration;

/// The value of `--at-once`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AtOnce {
    Nodes(NonZeroUsize),
    Percent(u8),
}

impl AtOnce {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let parsed = match text.strip_suffix('%') {
            Some(number) => number.parse().ok().filter(|percent| (1..=100).contains(percent)).map(Self::Percent),
            None => text.parse().ok().map(Self::Nodes),
        };
        parsed.ok_or("expected a number above 0, or a share from 1% to 100%")
    }
}

/// The options of a rollout. Each of them makes the command a stored job.
#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Rollout")]
pub(crate) struct RolloutOptions {
    /// Begin with N nodes, and pause unless all of them succeed
    #[arg(long, value_name = "N")]
    pub(super) canary: Option<NonZeroUsize>,
    /// Pause once N nodes have failed [default: no limit; 1 with --before, --check or --after, or when waiting for
    /// boots]
    #[arg(long, value_name = "N")]
    max_failures: Option<usize>,
    /// Run this action first on each node; quote it with its arguments
    #[arg(long, value_name = "ACTION", value_parser = action)]
    before: Option<JobAction>,
    /// Run this action after the operation; the node fails unless it succeeds
    #[arg(long, value_name = "ACTION", value_parser = action)]
    check: Option<JobAction>,
    /// Wait this long for a rebooted node, and repeat a failing check for as long
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "check")]
    check_timeout: Option<Duration>,
    /// Run this action last on each node that has succeeded
    #[arg(long, value_name = "ACTION", value_parser = action)]
    after: Option<JobAction>,
    /// Print the ID of the job and exit; see `collective jobs`
    #[arg(long)]
    pub(crate) detach: bool,
}

impl RolloutOptions {
    pub(crate) fn is_set(&self) -> bool {
        *self != Self::default()
    }

    /// Sets how long the job waits for a rebooted node. Returns false if it is no rollout, or has that time already.
    pub(crate) fn set_boot_timeout(&mut self, time: Duration) -> bool {
        self.is_set() && self.check_timeout.replace(time).is_none()
    }

    /// Returns the actions that run besides the operation, each with its option.
    pub(super) fn actions(&self) -> impl Iterator<Item = (&'static str, &JobAction)> {
        let actions = [("before", &self.before), ("check", &self.check), ("after", &self.after)];
        actions.into_iter().filter_map(|(option, action)| Some((option, action.as_ref()?)))
    }

    /// Adds these options to the operation of a job.
    pub(super) fn apply(&self, operation: JobSpec) -> JobSpec {
        JobSpec {
            before: self.before.clone(),
            check: self.check.clone(),
            check_timeout_ms: self.check_timeout.map(millis),
            after: self.after.clone(),
            canary: self.canary,
            max_failures: self.max_failures,
            attached: !self.detach,
            ..operation
        }
    }
}

/// Parses an action with its arguments, which are separated by spaces unless they are quoted.
fn action(text: &str) -> Result<JobAction, &'static str> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    for letter in text.chars() {
        match quote {
            Some(open) if letter == open => quote = None,
            None if letter.is_whitespace() => words.extend(word.take()),
            None if matches!(letter, '"' | '\'') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    if quote.is_some() {
        return Err("a quote is not closed");
    }
    let (action, arguments) = words.split_first().ok_or("expected the name of an action")?;
    Ok(JobAction { action: action.clone(), arguments: arguments.to_vec() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_an_argument_together() {
        let expected = JobAction::new("shell", &["root", "test -e \"a b\"", ""]);
        assert_eq!(action(" shell  root 'test -e \"a b\"' ''"), Ok(expected));
        assert!(action(" ").is_err() && action("shell 'uptime").is_err());
    }

    #[test]
    fn a_pace_is_a_count_or_a_percentage() {
        assert_eq!(AtOnce::parse("10%"), Ok(AtOnce::Percent(10)));
        assert_eq!(AtOnce::parse("1"), Ok(AtOnce::Nodes(NonZeroUsize::MIN)));
        for text in ["0", "0%", "101%", "%", "1.5%", "-1"] {
            assert!(AtOnce::parse(text).is_err(), "{text}");
        }
    }
}
