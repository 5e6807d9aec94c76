//! Renders a Jinja template within limits on its time, its output and its memory.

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
pub(super) const RENDER_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of the output in bytes.
const OUTPUT_BYTES_MAX: usize = 64 << 20;
/// Maximum growth of the process in bytes while a template runs. It covers the template's variables and the output.
const MEMORY_BYTES_MAX: usize = 256 << 20;
/// How often the time and the memory are checked.
const CHECK_EVERY: Duration = Duration::from_millis(10);
/// The stack for nested macros, as large as that of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// Renders a template, and returns its output and notes for the user. `file` names it in errors.
///
/// The engine cannot be interrupted. It runs on a thread that is abandoned at a limit, so the process must exit after an
/// error.
pub(super) fn render(
    file: &Path,
    template: String,
    variables: Value,
    within: Duration,
) -> Result<(Vec<u8>, Vec<String>), Refusal> {
    let (began, resident) = (Instant::now(), resident_bytes());
    let (send, rendered) = mpsc::channel();
    let run = move || {
        let mut notes = Vec::new();
        let _ = send.send(fill(&template, variables, &mut notes).map(|text| (text, notes)));
    };
    let failed = |cause: String| Refusal::new(ErrorCode::Internal, format!("{}: {cause}", file.display()), "");
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run).map_err(|error| failed(error.to_string()))?;
    loop {
        match rendered.recv_timeout(CHECK_EVERY) {
            Ok(result) => return result.map_err(|error| refusal_of(file, &error)),
            Err(RecvTimeoutError::Disconnected) => return Err(failed("the template engine failed".to_owned())),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if resident_bytes() > resident + MEMORY_BYTES_MAX {
            return Err(too_large(file, "needs", MEMORY_BYTES_MAX, "memory"));
        }
        if began.elapsed() > within {
            let message = format!("{} did not finish within {}", file.display(), humantime::format_duration(within));
            let hint = "look for nested loops, or allow more time with --timeout; nothing was written";
            return Err(Refusal::new(ErrorCode::TimedOut, message, hint));
        }
    }
}

/// Returns the text that a template makes.
fn fill(template: &str, variables: Value, notes: &mut Vec<String>) -> Result<Vec<u8>, Error> {
    let mut environment = Environment::new();
    environment
        .set_syntax(SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).keep_trailing_newline(true).build()?);
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    let refused = Arc::new(Mutex::new(BTreeSet::new()));
    let seen = Arc::clone(&refused);
    environment.add_filter("word", move |value: Value, about: Option<String>| match value.as_str() {
        Some(text) if NodeName::new(text).is_err() => {
            // The value may be a secret, so only what it is about is told.
            seen.lock().unwrap_or_else(PoisonError::into_inner).insert(about.unwrap_or_else(|| "a value".to_owned()));
            Value::UNDEFINED
        }
        _ => value,
    });
    let mut output = Output(Vec::new());
    environment.template_from_str(template)?.render_captured_to(variables, &mut output)?;
    let refused = refused.lock().unwrap_or_else(PoisonError::into_inner);
    notes.extend(
        refused
            .iter()
            .map(|about| format!("skipped {about}: only letters, digits, dots, dashes and underscores are allowed")),
    );
    Ok(output.0)
}

fn refusal_of(file: &Path, error: &Error) -> Refusal {
    if error.kind() == ErrorKind::WriteFailure {
        return too_large(file, "produces", OUTPUT_BYTES_MAX, "output");
    }
    let line = error.line().map(|line| format!(", line {line}")).unwrap_or_default();
    let cause = error.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
    let hint = "if some nodes lack a value, guard it with {% if ... %} or | default(...); nothing was written";
    Refusal::new(ErrorCode::BadData, format!("{}{line}: {}{cause}", file.display(), error.kind()), hint)
}

fn too_large(file: &Path, verb: &str, bytes_max: usize, what: &str) -> Refusal {
    let message = format!("{} {verb} more than {} MiB of {what}", file.display(), bytes_max >> 20);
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
