//! Renders the templates of OS profiles, which see one node in the same form as the templates of `node export`.
//!
//! The template engine cannot be interrupted, so the boot service renders each template in a child process. That
//! process exits at the limits of time and memory, and takes the engine with it.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use collective_api::Refusal;
use collective_boot::overlay::{Inventory, InventoryNode};
use collective_boot::templates::{OMITTED, TemplateInput, Texts};
use collective_nodes::schema::CUSTOM_SECRET;
use collective_types::name::NodeName;
use minijinja::value::Value;
use smol_str::SmolStr;

use super::engine::{Engine, RENDER_TIMEOUT, within_limits};
use super::omissions;
use super::values::{Attributes, one_line};

/// The flag with which the boot service starts itself to render templates.
pub const RENDER_FLAG: &str = "render-template";
/// How many processes may render the same templates. A runaway one then neither fills the machine nor delays other
/// profiles.
const PROCESSES_MAX: usize = 4;
/// How much longer a check may take for each node.
const CHECK_PER_NODE: Duration = Duration::from_millis(20);

/// The templates of each running process.
static RUNNING: Mutex<Vec<Texts>> = Mutex::new(Vec::new());
static PROCESS_ENDED: Condvar = Condvar::new();

/// Renders templates for a node in a child process.
pub fn render_in_child(templates: &Texts, input: &TemplateInput) -> Result<Texts, String> {
    let is_busy = |running: &mut Vec<Texts>| running.iter().filter(|it| *it == templates).count() >= PROCESSES_MAX;
    let running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    let (mut running, wait) =
        PROCESS_ENDED.wait_timeout_while(running, RENDER_TIMEOUT, is_busy).unwrap_or_else(PoisonError::into_inner);
    if wait.timed_out() {
        return Err(format!("{} is still being rendered for other nodes", names(templates)));
    }
    running.push(templates.clone());
    drop(running);

    let rendered = run_child(templates, input);

    let mut running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(at) = running.iter().position(|it| it == templates) {
        running.swap_remove(at);
    }
    PROCESS_ENDED.notify_all();
    rendered.unwrap_or_else(|error| Err(format!("{}: the template engine failed: {error}", names(templates))))
}

fn run_child(templates: &Texts, input: &TemplateInput) -> io::Result<Result<Texts, String>> {
    let job = serde_json::to_vec(&(templates, input))?;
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

/// Does the work of the child process: reads templates with their input, and writes the result.
pub fn render_piped(stdin: &mut dyn Read, stdout: &mut dyn Write) -> io::Result<()> {
    let (templates, input): (Texts, TemplateInput) = serde_json::from_reader(io::BufReader::new(stdin))?;
    stdout.write_all(&serde_json::to_vec(&render_here(&templates, &input))?)?;
    stdout.flush()
}

/// Renders templates for a node in this process, which must exit after an error.
pub fn render_here(templates: &Texts, input: &TemplateInput) -> Result<Texts, String> {
    let owned = templates.clone();
    let variables = variables(input);
    let input = input.clone();
    let rendered = within_limits(&names(templates), RENDER_TIMEOUT, move || {
        let engine = Engine::new(owned.clone())?;
        let mut texts = Texts::new();
        let mut omitted = BTreeSet::new();
        for (name, source) in owned {
            let text = omissions::fill(&engine, &name, &source, &input, &variables, &mut omitted)?;
            texts.insert(name, String::from_utf8_lossy(&text).into_owned());
        }
        if !omitted.is_empty() {
            texts.insert(OMITTED.to_owned(), Vec::from_iter(omitted).join(","));
        }
        Ok(texts)
    });
    rendered.map_err(|refusal| refusal.message)
}

/// The result of rendering templates for many nodes.
#[derive(Debug, Default)]
pub struct Checked {
    /// The first error of each node that has one.
    pub errors: Vec<(NodeName, String)>,
    /// The other nodes that had to be left out.
    pub omitted: BTreeSet<String>,
}

/// Renders templates for many nodes.
pub(crate) fn check_all(templates: Texts, inputs: Vec<TemplateInput>) -> Result<Checked, Refusal> {
    let within = RENDER_TIMEOUT + CHECK_PER_NODE * inputs.len() as u32;
    within_limits(&names(&templates), within, move || {
        let engine = Engine::new(templates.clone())?;
        let Checked { mut errors, mut omitted } = Checked::default();
        for input in inputs {
            let variables = variables(&input);
            let error = templates.iter().find_map(|(name, source)| {
                omissions::fill(&engine, name, source, &input, &variables, &mut omitted).err()
            });
            errors.extend(error.map(|refusal| (input.node, refusal.message)));
        }
        Ok(Checked { errors, omitted })
    })
}

/// Checks the syntax of templates.
pub fn check_syntax(templates: &Texts) -> Result<(), String> {
    Engine::new(templates.clone()).map(drop).map_err(|refusal| refusal.message)
}

fn names(templates: &Texts) -> String {
    templates.keys().map(String::as_str).collect::<Vec<_>>().join(" or ")
}

fn variables(input: &TemplateInput) -> Value {
    variables_with(input, input.inventory.as_deref())
}

/// Returns the variables for a node, with another inventory than its own.
pub(super) fn variables_with(input: &TemplateInput, inventory: Option<&Inventory>) -> Value {
    let settings = &input.settings;
    // A key or a certificate needs its line breaks, and only users with the right `secrets` can set it.
    let text = |name: &str, value: SmolStr| if name.starts_with(CUSTOM_SECRET) { value } else { one_line(value) };
    let values = settings.attributes.iter().map(|(name, value)| (name.into(), text(name, value.into())));
    let node =
        Attributes::of_node(input.node.as_str(), &settings.groups, &settings.candidates, values, &mut Vec::new());
    let others =
        input.variables.as_object().into_iter().flatten().map(|(name, value)| (name.as_str(), from_json(value)));
    let inventory = inventory.into_iter().flat_map(inventory_variables);
    Value::from_pairs(others.chain(inventory).chain([("node", Value::from_object(node))]))
}

/// Returns `nodes` and `groups`, as the templates of `node export` see them.
fn inventory_variables<'a>(inventory: &Inventory) -> [(&'a str, Value); 2] {
    let mut nodes = Vec::new();
    for InventoryNode { name, groups, attributes } in &inventory.nodes {
        let values = attributes.iter().map(|(name, value)| (name.into(), one_line(value.into())));
        nodes.push(Value::from_object(Attributes::of_node(name, groups, &[], values, &mut Vec::new())));
    }
    let groups = inventory.groups.iter().map(|(name, nodes)| (name, nodes.iter().collect::<Value>()));
    [("nodes", nodes.into()), ("groups", Value::from_pairs(groups))]
}

fn from_json(value: &serde_json::Value) -> Value {
    match value {
        serde_json::Value::Array(items) => items.iter().map(from_json).collect(),
        serde_json::Value::Object(pairs) => {
            Value::from_pairs(pairs.iter().map(|(name, value)| (name, from_json(value))))
        }
        serde_json::Value::Bool(is_true) => Value::from(*is_true),
        text => text.as_str().map_or(Value::UNDEFINED, Value::from),
    }
}
