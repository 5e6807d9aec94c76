//! Reads and validates the TOML file that defines an action.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use collective_api::CONSOLE_ACTION;
use collective_nodes::schema;
use collective_types::name::NodeName;
use collective_types::text::decode;
use serde::Deserialize;
use toml::Spanned;

use super::Action;
use crate::actions::template::Template;
use crate::actions::{TIMEOUT, permissions, script};

/// The longest timeout that a definition may set.
const TIMEOUT_MAX: Duration = Duration::from_hours(1);
/// The maximum size of a definition in bytes.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// A definition that cannot be used, and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{}: {reason}", path.display(), line.map(|line| format!(":{line}")).unwrap_or_default())]
pub struct Problem {
    /// The file.
    pub path: PathBuf,
    /// The line, from 1.
    pub line: Option<usize>,
    /// A description of the problem.
    pub reason: String,
}

/// The keys of a definition file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition {
    command: Option<Spanned<Vec<Spanned<String>>>>,
    script: Option<Spanned<String>>,
    /// The arguments of the script.
    #[serde(default)]
    args: Vec<Spanned<String>>,
    /// The allowed values of the first argument.
    #[serde(default)]
    choices: Vec<String>,
    #[serde(default)]
    description: String,
    timeout: Option<Spanned<toml::Value>>,
    monitor: Option<Spanned<toml::Value>>,
    /// Accepted but ignored: an action needs quorum unless it only reads.
    #[serde(rename = "quorum")]
    _quorum: Option<bool>,
    #[serde(default)]
    env: BTreeMap<Spanned<String>, Spanned<String>>,
    #[serde(default = "yes")]
    changes: bool,
    #[serde(default)]
    reads: Vec<String>,
    #[serde(default)]
    terminal: bool,
    #[serde(default)]
    repeatable: bool,
    #[serde(default)]
    defaults: BTreeMap<String, String>,
}

const fn yes() -> bool {
    true
}

/// Reads a definition file, which no other user may be able to change.
pub(super) fn load(path: &Path) -> Result<Action, Problem> {
    let problem = |line, reason| Problem { path: path.to_owned(), line, reason };
    let name = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
    // The rules for node names also make action names safe on the command line.
    if NodeName::new(name).is_err() {
        return Err(problem(None, "invalid action name; use letters, digits, dots, dashes and underscores".to_owned()));
    }
    let path = permissions::file(&std::path::absolute(path).unwrap_or_else(|_| path.to_owned()))
        .map_err(|reason| problem(None, format!("the file {reason}")))?;
    if std::fs::metadata(&path).is_ok_and(|metadata| metadata.len() > FILE_BYTES_MAX) {
        return Err(problem(None, format!("the file is larger than {FILE_BYTES_MAX} bytes")));
    }
    let bytes = std::fs::read(&path).map_err(|error| problem(None, error.to_string()))?;
    let text = decode(&bytes).map_err(|error| problem(Some(error.line), error.cause()))?;
    of_text(&path, name, &text)
}

/// Reads a definition. `path` only names it in errors.
pub fn of_text(path: &Path, name: &str, text: &str) -> Result<Action, Problem> {
    // A stored definition may begin with a byte-order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let line_of = |start: usize| 1 + text.bytes().take(start).filter(|byte| *byte == b'\n').count();
    parse(name, text).map_err(|(at, reason)| Problem { path: path.to_owned(), line: at.map(line_of), reason })
}

/// Parses a definition. An error comes with its offset in the text.
pub(in crate::actions) fn parse(name: &str, text: &str) -> Result<Action, (Option<usize>, String)> {
    let definition: Definition = toml::from_str(text).map_err(|error| {
        let hint = error.span().map(|span| correction(text, &span)).unwrap_or_default();
        let message = error.message().replace("a sequence", "a list");
        (error.span().map(|span| span.start), format!("{message}{hint}"))
    })?;
    let (program, command) = match (definition.command, definition.script) {
        (Some(command), None) => program_of(command)?,
        (None, Some(text)) => {
            let start = Some(text.span().start);
            let wrong = |reason| (start, format!("the script {reason}"));
            let (program, before) = script::command(name, text.get_ref()).map_err(wrong)?;
            let own = definition.args.iter().map(argument_template).collect::<Result<Vec<_>, _>>()?;
            (program, before.into_iter().map(Template::of_text).chain(own).collect())
        }
        _ => return Err((Some(0), "exactly one of command and script is required".to_owned())),
    };
    if definition.terminal && name != CONSOLE_ACTION {
        return Err((Some(0), format!("terminal is only allowed in the action named {CONSOLE_ACTION}")));
    }
    let mut env = BTreeMap::new();
    for (name, value) in definition.env {
        let at = Some(name.span().start);
        check_variable(name.get_ref()).map_err(|reason| (at, reason))?;
        env.insert(name.into_inner(), template(&value)?);
    }
    let arguments = command.iter().chain(env.values()).map(Template::arguments).max().unwrap_or(0);
    let action = Action {
        name: name.to_owned(),
        description: definition.description,
        timeout: match &definition.timeout {
            Some(value) => time("timeout", value)?,
            None if definition.terminal => Duration::MAX,
            None => TIMEOUT,
        },
        terminal: definition.terminal,
        is_repeatable: definition.repeatable,
        monitor: definition.monitor.as_ref().map(|value| time("monitor", value)).transpose()?,
        arguments,
        changes: definition.changes,
        reads: definition.reads,
        defaults: definition
            .defaults
            .into_iter()
            .map(|(name, value)| (schema::resolve(&name).to_owned(), value))
            .collect(),
        choices: definition.choices,
        program,
        command,
        env,
    };
    if let Some(value) = &definition.monitor {
        let wrong = |reason: &str| Err((Some(value.span().start), reason.to_owned()));
        if action.monitor.is_some_and(|every| every < schema::MONITOR_EVERY_MIN) {
            return wrong("the monitor interval must be at least \"5s\"");
        }
        if action.complete(&[]).is_err() {
            return wrong("a monitor runs without arguments, so every argument needs a default");
        }
        if action.changes_with(&[]) {
            return wrong("a monitor must be read-only: set changes = false");
        }
    }
    Ok(action)
}

/// Returns the program of a command, and its arguments.
fn program_of(command: Spanned<Vec<Spanned<String>>>) -> Result<(String, Vec<Template>), (Option<usize>, String)> {
    let start = command.span().start;
    let mut words = command.into_inner().into_iter();
    let program = words.next().ok_or((Some(start), "the command is empty".to_owned()))?;
    let arguments = words.map(|argument| argument_template(&argument)).collect::<Result<_, _>>()?;
    Ok((check_program(&program)?, arguments))
}

fn template(text: &Spanned<String>) -> Result<Template, (Option<usize>, String)> {
    Template::parse(text.get_ref())
        .map_err(|reason| (Some(text.span().start), format!("{:?} {reason}", text.get_ref())))
}

/// Parses an argument. Every user of the machine can read the arguments of a process, so they must not contain secrets.
fn argument_template(text: &Spanned<String>) -> Result<Template, (Option<usize>, String)> {
    let template = template(text)?;
    if let Some(name) = template.secrets().next() {
        return Err((Some(text.span().start), format!("{name} is a secret: pass it in env, not in the command")));
    }
    Ok(template)
}

/// Checks the program. Only the file may determine which program runs, never an attribute.
fn check_program(program: &Spanned<String>) -> Result<String, (Option<usize>, String)> {
    let fails = |reason: &str| (Some(program.span().start), format!("{:?} {reason}", program.get_ref()));
    let text = template(program)?;
    let text = text.as_text().ok_or_else(|| fails("is the program name and must not contain placeholders"))?;
    if text.is_empty() || text.contains('\0') || (text.contains('/') && !text.starts_with('/')) {
        return Err(fails("is neither a program name nor an absolute path"));
    }
    Ok(text.to_owned())
}

fn check_variable(name: &str) -> Result<(), String> {
    let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_name {
        return Err(format!("{name:?} is not a valid environment variable name"));
    }
    if name.starts_with("COLLECTIVE_") {
        return Err(format!("{name} is reserved: the daemon sets the COLLECTIVE_ variables"));
    }
    Ok(())
}

/// Parses the value of a key as a duration.
fn time(key: &str, value: &Spanned<toml::Value>) -> Result<Duration, (Option<usize>, String)> {
    let parsed = value.get_ref().as_str().and_then(|text| humantime::parse_duration(text).ok());
    if let Some(timeout) = parsed.filter(|timeout| !timeout.is_zero() && *timeout <= TIMEOUT_MAX) {
        return Ok(timeout);
    }
    let reason = match value.get_ref() {
        toml::Value::Integer(number) => format!("{key} = {number} has no unit: write \"{number}s\""),
        other => format!("{key} = {other} is not a duration of at most 1h, such as \"30s\" or \"5m\""),
    };
    Err((Some(value.span().start), reason))
}

/// Returns how to correct a value of the wrong type, as an addition to the parser's message.
fn correction(text: &str, span: &Range<usize>) -> String {
    let found = text.get(span.clone()).unwrap_or_default();
    // Syntax errors and unknown keys have nothing to do with types.
    if text.parse::<toml::Table>().is_err() || found.parse::<toml::Value>().is_err() {
        return String::new();
    }
    let needs_list = accepts_instead(text, span, "[]");
    let plain = found.strip_prefix(['"', '\'']).and_then(|rest| rest.strip_suffix(['"', '\''])).unwrap_or(found);
    if needs_list && plain.contains(['&', '|', ';', '<', '>', '$', '`', '"', '\'']) {
        "; no shell interprets this line, so put it in the key `script` instead, after the line #!/bin/sh".to_owned()
    } else if needs_list {
        let words: Vec<_> = plain.split_whitespace().map(|word| format!("{word:?}")).collect();
        format!("; write a list of arguments: [{}]", words.join(", "))
    } else if accepts_instead(text, span, "''") && !found.contains(['\n', '[', '{']) {
        format!("; write \"{plain}\"")
    } else if accepts_instead(text, span, "true") {
        "; write true or false, without quotes".to_owned()
    } else {
        String::new()
    }
}

/// Returns whether `value` has the type that is required at `span`. The parser's errors have no typed cause.
fn accepts_instead(text: &str, span: &Range<usize>, value: &str) -> bool {
    let mut changed = text.to_owned();
    changed.replace_range(span.clone(), value);
    match toml::from_str::<Definition>(&changed) {
        Ok(_) => true,
        // Another value may have the wrong type, too.
        Err(error) => changed.parse::<toml::Table>().is_ok() && error.span().is_some_and(|it| it.start != span.start),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_value_of_the_wrong_type_gets_a_correction() {
        for (text, expected) in [
            ("changes = 'expected a sequence'", Some("true or false, without quotes")),
            ("changes = 1\nterminal = 1", Some("true or false, without quotes")),
            ("description = 1\nreads = 1", Some("\"1\"")),
            ("env = 1", None),
            ("shell = true", None),
            ("'shell' = true", None),
            ("command = [1 2]", None),
        ] {
            let (_, reason) = parse("x", text).expect_err(text);
            assert_eq!(reason.split("; write ").nth(1), expected, "{text}: {reason}");
        }
    }

    #[test]
    fn definition_errors_report_their_line() {
        let bad = [
            ("command = [\"a\"]\n\nshell = true", 3, "unknown field `shell`"),
            ("\ncommand = \"a b\"", 2, "expected a list"),
            ("quorum = true", 1, "one of command and script"),
            ("command = []", 1, "the command is empty"),
            ("command = [\n\"a\",\n\"{x\"]", 3, "unmatched {"),
            ("command = [\n\"{bmc}\"]", 2, "is the program name"),
            ("command = [\"bin/tool\"]", 1, "absolute path"),
            ("command = [\"a\",\n\"{secret.x}\"]", 2, "is a secret"),
            ("command = [\"a\",\n\"{crypted.x}\"]", 2, "is a secret"),
            ("command = [\"a\",\n\"{custom.nodesecret.x}\"]", 2, "is a secret"),
            ("command = [\"a\"]\ntimeout = \"soon\"", 2, "such as \"30s\""),
            ("command = [\"a\"]\ntimeout = 30", 2, "timeout = 30 has no unit: write \"30s\""),
            ("command = [\"a\"]\nmonitor = \"30s\"", 2, "set changes = false"),
            ("command = [\"a\"]\nmonitor = 30", 2, "monitor = 30 has no unit"),
            ("command = [\"a\"]\nchanges = false\nmonitor = \"1s\"", 3, "at least \"5s\""),
            ("command = [\"a\", \"{0}\"]\nchanges = false\nmonitor = \"30s\"", 3, "without arguments"),
            ("command = \"ping -c 1\"", 1, "write a list of arguments: [\"ping\", \"-c\", \"1\"]"),
            ("command = 'ping -c 1'", 1, "write a list of arguments: [\"ping\", \"-c\", \"1\"]"),
            ("command = \"sleep 5 && ping x\"", 1, "the key `script`"),
            ("command = \"echo 'a b'\"", 1, "the key `script`"),
            ("command = [\"ping\", 1]", 1, "write \"1\""),
            ("command = [\"a\"]\n[env]\nPORT = 623", 3, "write \"623\""),
            ("command = [\"a\"]\nquorum = \"yes\"", 2, "write true or false"),
            ("command = [\"a\"]\ntimeout = \"2h\"", 2, "at most 1h"),
            ("command = [\"a\"]\n[env]\nCOLLECTIVE_TOKEN = \"1\"", 3, "is reserved"),
            ("command = [\"a\"]\n[env]\n\"A=B\" = \"1\"", 3, "not a valid environment variable name"),
        ];
        for (text, line, words) in bad {
            let (at, reason) = parse("x", text).expect_err(text);
            let found = at.map(|at| 1 + text[..at].matches('\n').count());
            assert_eq!(found, Some(line), "{text}: {reason}");
            assert!(reason.contains(words), "{text}: {reason}");
        }
    }
}
