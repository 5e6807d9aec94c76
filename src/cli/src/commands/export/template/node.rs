//! Renders the templates of OS profiles, which see one node in the same form as the templates of `node export`.
//!
//! The template engine cannot be interrupted, so the boot service renders each template in a child process. That process
//! exits at the limits of time and memory, and takes the engine with it.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Condvar, Mutex, PoisonError};

use collective_api::BootSettings;
use collective_boot::TemplateInput;
use collective_types::name::NodeName;
use minijinja::value::Value;
use minijinja::{Environment, Error};

use super::{RENDER_TIMEOUT, variables};
use crate::commands::export::formats::{Node, NodeValue, Site};

/// The flag with which the boot service starts itself to render one template.
pub(crate) const RENDER_FLAG: &str = "render-template";
/// How many processes may render the same template. A runaway one then neither fills the machine nor delays other profiles.
const PROCESSES_MAX: usize = 4;

/// The template of each running process.
static RUNNING: Mutex<Vec<String>> = Mutex::new(Vec::new());
static PROCESS_ENDED: Condvar = Condvar::new();

/// Renders a template for a node in a child process. An error is the text that follows the template's name.
pub(crate) fn render(template: &str, input: &TemplateInput<'_>) -> Result<String, String> {
    let is_busy = |running: &mut Vec<String>| running.iter().filter(|it| *it == template).count() >= PROCESSES_MAX;
    let running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    let (mut running, wait) =
        PROCESS_ENDED.wait_timeout_while(running, RENDER_TIMEOUT, is_busy).unwrap_or_else(PoisonError::into_inner);
    if wait.timed_out() {
        return Err(" is still being rendered for other nodes".to_owned());
    }
    running.push(template.to_owned());
    drop(running);

    let rendered = run_child(template, input);

    let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(at) = running.iter().position(|it| it == template) {
        running.swap_remove(at);
    }
    PROCESS_ENDED.notify_all();
    rendered.unwrap_or_else(|error| Err(format!(": the template engine failed: {error}")))
}

fn run_child(template: &str, input: &TemplateInput<'_>) -> io::Result<Result<String, String>> {
    let job = serde_json::to_vec(&(template, input.node, input.member, input.settings, &input.variables))?;
    let mut arguments = std::env::args_os();
    // This path still leads to the running program after an upgrade has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).arg(format!("--{RENDER_FLAG}"));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    // If the child ends before it has read its input, its exit status says more than the broken pipe.
    let _ = child.stdin.take().map(|mut stdin| stdin.write_all(&job));
    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(output.status.to_string()));
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Does the work of the child process: reads a template with its input, and writes the result.
pub(crate) fn render_piped(stdin: &mut dyn Read, stdout: &mut dyn Write) -> io::Result<()> {
    let (template, node, member, settings, variables): (String, NodeName, String, BootSettings, _) =
        serde_json::from_reader(stdin)?;
    let input = TemplateInput { node: &node, member: &member, settings: &settings, variables };
    serde_json::to_writer(&mut *stdout, &render_here(&template, &input))?;
    stdout.flush()
}

fn render_here(template: &str, input: &TemplateInput<'_>) -> Result<String, String> {
    let settings = input.settings;
    let value = |text: &String| NodeValue { value: Some(text.clone()), ..NodeValue::default() };
    let attributes = settings.attributes.iter().map(|(name, text)| (name.clone(), value(text))).collect();
    let node = Node { name: input.node.to_string(), groups: settings.groups.clone(), attributes };
    let site = Site { nodes: vec![node], ..Site::default() };
    let candidates = [(input.node.as_str(), settings.candidates.iter().map(|name| name.as_str()).collect())];
    let exported = variables(&site, false, input.member, &BTreeMap::from(candidates), &mut Vec::new());
    let node = exported.get_attr("nodes").and_then(|nodes| nodes.get_item_by_index(0)).map_err(|it| describe(&it))?;
    let others =
        input.variables.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), from_json(value)));
    let all = Value::from_pairs(others.chain([("node", node), ("member", input.member.into())]));
    let (text, _) = super::render(Path::new(""), template.to_owned(), all, RENDER_TIMEOUT).map_err(|it| it.message)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Checks the syntax of a template. An error is the text that follows the template's name.
pub(crate) fn check_syntax(template: &str) -> Result<(), String> {
    Environment::new().template_from_str(template).map(drop).map_err(|error| describe(&error))
}

fn from_json(value: &serde_json::Value) -> Value {
    match value {
        serde_json::Value::Array(items) => items.iter().map(from_json).collect(),
        serde_json::Value::Object(pairs) => {
            Value::from_pairs(pairs.iter().map(|(name, value)| (name, from_json(value))))
        }
        text => text.as_str().map_or(Value::UNDEFINED, Value::from),
    }
}

fn describe(error: &Error) -> String {
    let line = error.line().map(|line| format!(", line {line}")).unwrap_or_default();
    let cause = error.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
    format!("{line}: {}{cause}", error.kind())
}
