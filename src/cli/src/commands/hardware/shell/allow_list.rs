//! Decides whether a shell command only treats its arguments as data.
//!
//! Quotes protect a value from the login shell, but not from a program that interprets it again: another shell, `awk`,
//! `find -exec`, or a script that is written and then run. No list of those is complete, so this is a list of the
//! others.

/// Programs and builtins that never run an argument or their input as code.
const DATA_PROGRAMS: [&str; 40] = [
    "basename",
    "cat",
    "cd",
    "chgrp",
    "chmod",
    "chown",
    "cmp",
    "cp",
    "cut",
    "date",
    "df",
    "diff",
    "dirname",
    "du",
    "echo",
    "false",
    "grep",
    "head",
    "hostname",
    "hostnamectl",
    "id",
    "ln",
    "logger",
    "ls",
    "md5sum",
    "mkdir",
    "mv",
    "readlink",
    "rm",
    "rmdir",
    "sha256sum",
    "stat",
    "tail",
    "tee",
    "touch",
    "tr",
    "true",
    "uniq",
    "wall",
    "wc",
];
const SYSTEM_DIRECTORIES: [&str; 2] = ["/bin/", "/usr/bin/"];

/// Stands for a substituted value in an outline.
pub(super) const VALUE: char = '\0';

/// The outline of a command line: its simple commands, without quotes. Quoted blanks and operators are replaced by `_`.
#[derive(Debug, Default)]
pub(super) struct Outline {
    complete: Vec<String>,
    current: String,
}

impl Outline {
    /// Appends a character that is quoted or escaped, or [`VALUE`].
    pub(super) fn push_quoted(&mut self, sign: char) {
        self.current.push(if sign.is_whitespace() || "<>&".contains(sign) { '_' } else { sign });
    }

    /// Appends a character that the shell interprets.
    pub(super) fn push(&mut self, sign: char) {
        let is_redirection = sign == '&' && self.current.ends_with(['<', '>']);
        if ";|&()\n".contains(sign) && !is_redirection {
            self.complete.push(std::mem::take(&mut self.current));
        } else {
            self.current.push(sign);
        }
    }

    /// Returns whether the last word so far is `--`.
    pub(super) fn ends_in_dashes(&self) -> bool {
        words_of(&self.current).last() == Some(&"--")
    }

    /// Returns whether the next argument would be printed.
    pub(super) fn prints(&self) -> bool {
        matches!(words_of(&self.current)[..], ["echo", ..] | ["printf", _, ..])
    }

    /// Returns the first program that may run its arguments or input; none if all are on the list or `trusted`.
    pub(super) fn unlisted_program(&self, trusted: &[String]) -> Option<String> {
        self.complete.iter().chain([&self.current]).find_map(|command| {
            let words = words_of(command);
            let program = *words.first()?;
            let name = SYSTEM_DIRECTORIES.iter().find_map(|start| program.strip_prefix(start)).unwrap_or(program);
            let is_listed = DATA_PROGRAMS.contains(&name)
                || name == "printf" && words.get(1).is_some_and(|format| prints_only_strings(format))
                || trusted.iter().any(|trusted| trusted == program);
            if !is_listed {
                return Some(program.replace(VALUE, "{...}"));
            }
            expands_twice(command).then(|| ">&".to_owned())
        })
    }
}

/// Returns the words of a simple command, without a leading `sudo`.
fn words_of(command: &str) -> Vec<&str> {
    command.split([' ', '\t']).filter(|word| !word.is_empty()).skip_while(|word| *word == "sudo").collect()
}

/// Returns whether a format of `printf` is fixed and has only `%s`. Some shells evaluate the arguments of `-v` and
/// `%d`.
fn prints_only_strings(format: &str) -> bool {
    !format.starts_with('-')
        && !format.replace("%%", "").replace("%s", "").contains(['%', '$', '*', '?', '[', '{', VALUE])
}

/// Returns whether `>&` has a target other than a file descriptor. Bash expands such a target a second time.
fn expands_twice(command: &str) -> bool {
    let mut targets = command.split(">&").skip(1).map(|rest| rest.split([' ', '\t']).next().unwrap_or_default());
    targets.any(|target| target != "-" && target.parse::<u8>().is_err())
}
