//! Renders Jinja templates within limits on their time, output and memory.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use collective_api::{ErrorCode, Refusal};
use collective_types::name::NodeName;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Value;
use minijinja::{AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior};

/// How long a template may run, unless `--timeout` sets another time.
pub const RENDER_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of the output in bytes.
const OUTPUT_BYTES_MAX: usize = 64 << 20;
/// Maximum growth of the process in bytes while a template runs. It covers the template's variables and the output.
const MEMORY_BYTES_MAX: usize = 256 << 20;
/// How often the time and the memory are checked.
const CHECK_EVERY: Duration = Duration::from_millis(10);
/// The engine recurses once for each operator of an expression, and for each `elif`.
const NESTING_MAX: usize = 500;
/// The stack for nested macros, as large as that of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// Renders a template, and returns its output and notes for the user. `file` names it in errors.
pub fn render(
    file: &Path,
    template: String,
    variables: Value,
    within: Duration,
) -> Result<(Vec<u8>, Vec<String>), Refusal> {
    let name = file.display().to_string();
    within_limits(&name.clone(), within, move || {
        let engine = Engine::new([(name.clone(), template)])?;
        Ok((engine.fill(&name, variables)?, engine.notes()))
    })
}

/// Runs work on templates within the limits of time and memory. `name` names them in errors.
///
/// The engine cannot be interrupted. It runs on a thread that is abandoned at a limit, so the process must exit after
/// an error.
pub(super) fn within_limits<T: Send + 'static>(
    name: &str,
    within: Duration,
    work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let (began, resident) = (Instant::now(), resident_bytes());
    let (send, done) = mpsc::channel();
    let failed = |cause: String| Refusal::new(ErrorCode::Internal, format!("{name}: {cause}"), "");
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    thread.spawn(move || drop(send.send(work()))).map_err(|error| failed(error.to_string()))?;
    loop {
        match done.recv_timeout(CHECK_EVERY) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Disconnected) => return Err(failed("the template engine failed".to_owned())),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if resident_bytes() > resident + MEMORY_BYTES_MAX {
            return Err(too_large(name, "needs", MEMORY_BYTES_MAX, "memory"));
        }
        if began.elapsed() > within {
            let message = format!("{name} did not finish within {}", humantime::format_duration(within));
            let hint = "look for nested loops, or allow more time with --timeout; nothing was written";
            return Err(Refusal::new(ErrorCode::TimedOut, message, hint));
        }
    }
}

/// Parsed templates.
pub(super) struct Engine {
    environment: Environment<'static>,
    /// What the filter `word` has left out.
    skipped: Arc<Mutex<BTreeSet<String>>>,
}

impl Engine {
    /// Parses templates, given by their names and texts.
    pub(super) fn new(templates: impl IntoIterator<Item = (String, String)>) -> Result<Self, Refusal> {
        let mut environment = Environment::new();
        let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).keep_trailing_newline(true).build();
        environment.set_syntax(syntax.expect("the delimiters are the usual ones"));
        environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
        environment.set_auto_escape_callback(|_| AutoEscape::None);
        // Debug mode names undefined variables in errors. It also attaches their values, so only `refusal_of` may
        // format these errors.
        environment.set_debug(true);
        let skipped = Arc::new(Mutex::new(BTreeSet::new()));
        let seen = Arc::clone(&skipped);
        environment.add_filter("word", move |value: Value, about: Option<String>| match value.as_str() {
            Some(text) if NodeName::new(text).is_err() => {
                // The value may be a secret, so only its subject is reported.
                seen.lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .insert(about.unwrap_or_else(|| "a value".to_owned()));
                Value::UNDEFINED
            }
            _ => value,
        });
        environment.add_filter("device", |name: Option<&str>| match name {
            Some(name) if !name.is_empty() => device(name),
            _ => Err(Error::new(ErrorKind::InvalidOperation, "no disk is named; set deployment.storage")),
        });
        for (name, text) in templates {
            if nesting_of(&text) > NESTING_MAX {
                let message = format!("{name} has more than {NESTING_MAX} operators in one tag, or as many of `elif`");
                return Err(Refusal::new(ErrorCode::BadData, message, "nothing was written; use a loop"));
            }
            let added = environment.add_template_owned(name.clone(), with_shell_lengths_escaped(&text));
            added.map_err(|error| refusal_of(&name, &error))?;
        }
        Ok(Self { environment, skipped })
    }

    /// Renders a template.
    pub(super) fn fill(&self, name: &str, variables: Value) -> Result<Vec<u8>, Refusal> {
        let mut output = Output(Vec::new());
        let template = self.environment.get_template(name).map_err(|error| refusal_of(name, &error))?;
        template.render_captured_to(variables, &mut output).map_err(|error| refusal_of(name, &error))?;
        Ok(output.0)
    }

    fn notes(&self) -> Vec<String> {
        let skipped = self.skipped.lock().unwrap_or_else(PoisonError::into_inner);
        let note = |about| format!("skipped {about}: only letters, digits, dots, dashes and underscores are allowed");
        skipped.iter().map(note).collect()
    }
}

/// Expands `sda` to `/dev/sda`. A path such as `/dev/disk/by-path/pci-0000:00:17.0-ata-1` is unchanged.
pub(crate) fn device(name: &str) -> Result<String, Error> {
    let name = name.trim().trim_start_matches("/dev/");
    let is_path = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/:._-+@".contains(&byte));
    // Confluent also takes these kinds of disks.
    if is_path && !name.contains("..") && !["", "m2", "usb"].contains(&name) && !name.starts_with('/') {
        Ok(format!("/dev/{name}"))
    } else {
        Err(Error::new(ErrorKind::InvalidOperation, format!("{name:?} is not the name or path of a device")))
    }
}

/// Returns an upper limit for how deeply the engine recurses to compile a template.
fn nesting_of(template: &str) -> usize {
    let (mut deepest, mut branches) = (0, 0);
    let mut rest = template;
    while let Some((_, after)) = rest.split_once('{') {
        rest = after;
        let Some(tag) = after.strip_prefix(['{', '%']) else { continue };
        let (code, length) = code_of_tag(tag, if after.starts_with('{') { "}}" } else { "%}" });
        let words: Vec<_> = code.split(|letter: char| !letter.is_ascii_alphabetic()).collect();
        let keywords = words.iter().filter(|word| ["and", "or", "not", "if", "is", "in"].contains(word)).count();
        deepest = deepest.max(keywords + code.matches(['+', '-', '*', '/', '%', '~', '|', '.', '(', '[']).count());
        branches += words.iter().filter(|word| **word == "elif").count();
        rest = &tag[length..];
    }
    deepest.max(branches)
}

/// Returns the text before the end of a tag without its strings, and the length of that text with them.
fn code_of_tag(text: &str, end: &str) -> (String, usize) {
    let mut code = String::new();
    let mut quote = None;
    let mut letters = text.char_indices();
    while let Some((at, letter)) = letters.next() {
        match quote {
            Some(_) if letter == '\\' => drop(letters.next()),
            Some(open) if letter == open => quote = None,
            Some(_) => {}
            None if text[at..].starts_with(end) => return (code, at),
            None if matches!(letter, '"' | '\'') => quote = Some(letter),
            None => code.push(letter),
        }
    }
    // The engine rejects a tag without an end, unless it is raw text.
    (String::new(), text.len())
}

/// Keeps the shell's `${#name}` from beginning a comment, which would swallow the text up to the next `#}`.
fn with_shell_lengths_escaped(template: &str) -> String {
    let mut escaped = String::with_capacity(template.len());
    let mut rest = template;
    while let Some(start) = rest.find('{') {
        let (text, tag) = rest.split_at(start);
        escaped.push_str(text);
        let is_raw = tag.strip_prefix("{%").is_some_and(|it| it.trim_start_matches(['-', '+', ' ']).starts_with("raw"));
        let closing = match tag.get(..2) {
            Some("{#") if text.ends_with('$') => {
                escaped.push_str("{{ '{' }}");
                rest = &tag[1..];
                continue;
            }
            Some("{#") => "#}",
            Some("{{") => "}}",
            Some("{%") if is_raw => "endraw",
            Some("{%") => "%}",
            _ => "{",
        };
        let end = tag.find(closing).map_or(tag.len(), |at| at + closing.len());
        escaped.push_str(&tag[..end]);
        rest = &tag[end..];
    }
    escaped + rest
}

fn refusal_of(name: &str, error: &Error) -> Refusal {
    if error.kind() == ErrorKind::WriteFailure {
        return too_large(name, "produces", OUTPUT_BYTES_MAX, "output");
    }
    let line = error.line().map(|line| format!(", line {line}")).unwrap_or_default();
    let cause = error.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
    let hint = match error.kind() {
        ErrorKind::UndefinedError => {
            "nothing was written; check the name, or if only some nodes lack the value, append | default(\"\") to it"
        }
        _ => "nothing was written; correct the template and try again",
    };
    Refusal::new(ErrorCode::BadData, format!("{name}{line}: {}{cause}", error.kind()), hint)
}

fn too_large(name: &str, verb: &str, bytes_max: usize, what: &str) -> Refusal {
    let message = format!("{name} {verb} more than {} MiB of {what}", bytes_max >> 20);
    Refusal::new(ErrorCode::BadData, message, "look for nested loops, or export fewer nodes; nothing was written")
}

/// Returns the resident memory of this process; 0 without /proc.
fn resident_bytes() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next()?.parse().ok());
    kib.unwrap_or(0_usize) << 10
}

/// A buffer that fails when it is full.
struct Output(Vec<u8>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > OUTPUT_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(template: &str) -> String {
        let variables = Value::from_pairs([("name", "n1")]);
        let text = Engine::new([("t".to_owned(), template.to_owned())]).and_then(|engine| engine.fill("t", variables));
        text.map_or_else(|refusal| refusal.message, |text| String::from_utf8(text).expect("text"))
    }

    #[test]
    fn shell_syntax_is_not_a_comment() {
        for (template, expected) in [
            ("[ ${#disks[@]} -gt ${#} ] {{ name }} ${x#} {# note #}", "[ ${#disks[@]} -gt ${#} ] n1 ${x#} "),
            ("{% raw %}${#a} {{ name }}{% endraw %} ${#b}", "${#a} {{ name }} ${#b}"),
            ("{{ '${#a}' }}{# ${#b} #}", "${#a}"),
        ] {
            assert_eq!(filled(template), expected);
        }
    }

    #[test]
    fn an_expression_that_would_overflow_the_stack_is_refused() {
        let branches = "{% elif false %}".repeat(50_000);
        for deep in
            [format!("{{{{ '}}}}'{} }}}}", "+1".repeat(200_000)), format!("{{% if false %}}{branches}{{% endif %}}")]
        {
            assert!(filled(&deep).contains("more than 500 operators"));
        }
        assert_eq!(filled(&format!("{{{{ '{}' | length }}}}", "+".repeat(900))), "900");
    }

    #[test]
    fn an_error_names_the_line_and_the_variable() {
        assert_eq!(filled("${#a}\n{{ mirror }}"), "t, line 2: undefined value: `mirror` is undefined");
    }

    #[test]
    fn a_device_is_a_name_or_a_path_below_dev() {
        assert_eq!(
            filled("{{ 'sda' | device }} {{ '/dev/disk/by-path/pci-0:1.0' | device }}"),
            "/dev/sda /dev/disk/by-path/pci-0:1.0"
        );
        for wrong in ["sda; reboot", "../etc", "/sda", "m2"] {
            assert!(
                filled(&format!("{{{{ '{wrong}' | device }}}}")).ends_with("is not the name or path of a device"),
                "{wrong}"
            );
        }
    }
}
