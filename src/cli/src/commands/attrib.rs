//! `collective attrib`: reads, sets and clears attributes. It combines Confluent's `nodeattrib` and `nodegroupattrib`.

pub(crate) mod args;
mod batch;
mod conflicts;
mod history;
mod syntax_hints;
pub(crate) mod undo;
mod watch;

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use collective_api::{Attributes, ErrorCode, Refusal, Request, Response, Target, call};
use collective_nodes::attributes::assigned_name;
use collective_nodes::schema;
use collective_types::name::GroupName;
use collective_types::time::millis;

use self::args::{AttribAction, AttribArgs, WaitArg};
use crate::aliases::{self, answers};
use crate::attribute_names::expand_short_names;
use crate::changes::change_timeout;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY, parse_time, refuse, refuse_unused};
use crate::noderanges::{is_node, note_condition};
use crate::options::Format;
use crate::render::Form;
use crate::render::values::AttributeLines;
use crate::timeouts::HISTORY_TIMEOUT;
use crate::unreachable::{with_skip_hint, without_unreachable};

/// The maximum size of a file of assignments in bytes.
const SET_BYTES_MAX: u64 = 512 << 10;

/// Runs a subcommand, or reads, sets or clears attributes.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: AttribArgs) -> Result<u8, Failure> {
    match args.action {
        Some(AttribAction::Conflicts(args)) => return conflicts::run(cx, args),
        Some(AttribAction::History(args)) => return history::run(cx, &args),
        Some(AttribAction::Undo(args)) => return undo::run(cx, &args),
        None => {}
    }
    let (group, words) = (args.group.clone(), args.words.clone());
    let is_mixed = mixes_reading_and_setting(&args);
    match execute(cx, args) {
        Err(Failure::Refused(refusal)) => {
            Err(syntax_hints::explain(cx, group.as_deref(), &words, is_mixed, refusal).into())
        }
        done => done,
    }
}

/// Returns whether the command line has both a name to read and a value to set.
fn mixes_reading_and_setting(args: &AttribArgs) -> bool {
    // Without a group, the first word is the noderange.
    let words = args.words.iter().skip(usize::from(args.group.is_none()));
    let (assignments, names): (Vec<_>, Vec<_>) = words.partition(|word| word.contains('='));
    let reads = !names.is_empty() && !args.clear && !args.prompt && !args.environment;
    reads && (!assignments.is_empty() || args.set.is_some())
}

fn execute(cx: &mut Context<'_, '_>, mut args: AttribArgs) -> Result<u8, Failure> {
    if cx.socket().is_file() {
        let file = cx.socket().display();
        let message = format!("{file} is a regular file, but -s expects the daemon's socket");
        let hint = format!("to set attributes from a file: collective attrib NODERANGE --set {file}");
        return Err(refuse(ErrorCode::Usage, message, hint));
    }
    let is_mixed = mixes_reading_and_setting(&args);
    let target = match &args.group {
        Some(group) => {
            let wrong =
                |error| refuse(ErrorCode::BadData, format!("{error}"), "list the groups: collective group list");
            Target::Group(GroupName::new(group).map_err(wrong)?)
        }
        // Clap ensures that there is a word if there is no group.
        None if args.words.is_empty() => return Err(refuse(ErrorCode::Usage, "a noderange is required", "")),
        None => Target::Nodes(args.words.remove(0)),
    };
    let words = std::mem::take(&mut args.words);
    let (mut assignments, names): (Vec<_>, Vec<_>) = words.into_iter().partition(|word| word.contains('='));
    if args.clear {
        if !assignments.is_empty() {
            let message = "cannot clear and set attributes at the same time";
            return Err(refuse(ErrorCode::Usage, message, "usage: collective attrib NODERANGE -c ATTR..."));
        }
        if names.is_empty() {
            let hint = "usage: collective attrib NODERANGE -c ATTR...";
            return Err(refuse(ErrorCode::Usage, "-c requires at least one attribute name", hint));
        }
        return set(cx, &args, target, Vec::new(), names);
    }
    if args.prompt || args.environment {
        if names.is_empty() {
            let hint = "usage: collective attrib NODERANGE -p ATTR...";
            return Err(refuse(ErrorCode::Usage, "-p and -e require an attribute name without a value", hint));
        }
        for name in &names {
            let value = if args.prompt { prompt(cx, name)? } else { variable(cx, name)? };
            assignments.push(format!("{name}={value}"));
        }
    } else if is_mixed {
        let message = format!("cannot read `{}` and set attributes at the same time", names.join(" "));
        return Err(refuse(
            ErrorCode::Usage,
            message,
            "write each value as ATTR=VALUE, or read the attributes in a separate command",
        ));
    }
    if let Some(file) = &args.set {
        assignments.extend(read_assignments(cx, file)?);
    }
    if args.at.is_some() && !assignments.is_empty() {
        let message = "cannot set attributes together with --at";
        return Err(refuse(ErrorCode::Usage, message, "to restore earlier values: collective attrib undo NODE"));
    }
    if assignments.is_empty() && args.set.is_none() {
        if !args.conditions.is_empty() {
            let hint = "for example: collective attrib n1 --if custom.owner=free custom.owner=anna";
            return Err(refuse(ErrorCode::Usage, "--if needs an attribute to set or clear", hint));
        }
        refuse_unused(
            &[
                ("--literal", args.literal),
                ("--wait", args.wait != WaitArg::Majority),
                ("--skip-unreachable", args.skip_unreachable),
            ],
            "to read attributes",
        )?;
        return read(cx, &args, target, names);
    }
    if args.literal {
        for assignment in &mut assignments {
            let name_end = assigned_name(assignment).len();
            if assignment[name_end..].starts_with('=') {
                assignment.insert(name_end, ':');
            } else if !assignment[name_end..].starts_with(":=") {
                refuse_unused(&[("--literal", true)], "with ,= or ^=")?;
            }
        }
    }
    set(cx, &args, target, assignments, Vec::new())
}

/// Prints attributes.
fn read(cx: &mut Context<'_, '_>, args: &AttribArgs, target: Target, names: Vec<String>) -> Result<u8, Failure> {
    // Confluent accepts a word before the names: `current` for what is set, and `all` for all attributes.
    let names = match names.split_first() {
        Some((first, rest)) if first == "current" => rest.to_vec(),
        Some((first, [])) if first == "all" => vec!["*".to_owned()],
        Some((first, rest)) if first == "all" => rest.to_vec(),
        _ => names,
    };
    let is_condition = matches!(&target, Target::Nodes(nodes) if nodes.contains('=')) && names.is_empty();
    let asked = if cx.is_confluent { names.clone() } else { Vec::new() };
    let (request, usual) = match &args.at {
        Some(time) => {
            let at_ms = parse_time(time, "--at")?.duration_since(UNIX_EPOCH).map_or(0, millis);
            (Request::AttributesAt(call::AttributesAt { target, names, at_ms, stale: args.stale }), HISTORY_TIMEOUT)
        }
        None if args.reveal => {
            (Request::Reveal(call::Reveal { target, names, blame: args.blame, stale: args.stale }), ANSWER_TIMEOUT)
        }
        None => {
            // A secret always looks the same, and only its time shows that it was changed.
            let blame = args.blame || args.watch;
            (Request::Attributes { target, names, blame, stale: args.stale }, ANSWER_TIMEOUT)
        }
    };
    let form = if args.blame { Form::Blame } else { Form::Plain };
    if args.watch {
        return watch::watch(cx, &request, form);
    }

    // Plain text needs no node twice, so the response is left without its nodes.
    let mut lines = AttributeLines::new(form);
    let is_plain = !cx.is_confluent && matches!(cx.format, Format::Table | Format::Wide);
    let answer = if is_plain { cx.request_into(&request, usual, &mut lines) } else { cx.request(&request, usual) };
    let response = match answer {
        Err(Failure::Refused(refusal)) if !cx.is_confluent => meant_otherwise(cx, &request, usual, refusal)?,
        answer => answer?,
    };
    let mut found = Attributes::try_from(response)?;
    if cx.is_confluent {
        if let Some(name) = answers::missing(&found, &asked) {
            let message = format!("{name}: none of these nodes has this attribute");
            return Err(refuse(ErrorCode::NotFound, message, ""));
        }
        answers::complete(&mut found, &asked, args.group.is_some());
        answers::rewrite(&mut found, args.group.is_some());
    }
    if found.stale {
        cx.note_stale(found.stale_for_ms, OWN_COPY)?;
    }
    // An assignment without nodes before it is a condition that selects nodes.
    if found.nodes.is_empty() && lines.nodes == 0 && is_condition {
        cx.note("no node matches this condition; to set a value: collective attrib NODES NAME=VALUE")?;
    }
    if lines.nodes > 0 && found.nodes.is_empty() {
        cx.print_text(&lines.text.finish())?;
        return Ok(0);
    }
    cx.print(&Response::Attributes(found), form)?;
    Ok(0)
}

/// Handles a read of an unknown attribute name. `Owner` resolves to `custom.Owner` if a node has that attribute, unless
/// one of the names is a node.
fn meant_otherwise(
    cx: &mut Context<'_, '_>,
    request: &Request,
    usual: Duration,
    refusal: Refusal,
) -> Result<Response, Failure> {
    let mut again = request.clone();
    let (Request::Attributes { target, names, .. }
    | Request::AttributesAt(call::AttributesAt { target, names, .. })
    | Request::Reveal(call::Reveal { target, names, .. })) = &mut again
    else {
        return Err(refusal.into());
    };
    if matches!(target, Target::Nodes(_)) && names.iter().any(|name| is_node(cx, name)) {
        return Err(refuse(ErrorCode::Usage, refusal.message, refusal.hint));
    }
    if !names.iter().any(|name| !name.contains(['.', '*'])) {
        return Err(refusal.into());
    }
    let mut guesses = Vec::new();
    // Do not prefix the short names of built-in attributes with `custom.`.
    for name in names.iter_mut().filter(|name| !name.contains(['.', '*']) && !schema::is_known(schema::resolve(name))) {
        *name = format!("custom.{name}");
        guesses.push(name.clone());
    }
    match cx.request(&again, usual) {
        Ok(Response::Attributes(found))
            if found.nodes.iter().any(|entity| entity.attributes.values().any(|one| one.value.is_some())) =>
        {
            // `n1 rack 4`, with a forgotten =, is a valid read of custom.4.
            if let Some(guess) = guesses.iter().find(|guess| is_unset(&found, guess)) {
                let word = guess.trim_start_matches("custom.");
                cx.note(format!(
                    "nothing was set: without =, {word} is an attribute to read; to set one, write NAME=VALUE"
                ))?;
            }
            Ok(Response::Attributes(found))
        }
        _ => Err(refusal.into()),
    }
}

fn is_unset(found: &Attributes, name: &str) -> bool {
    let mut values = found.nodes.iter().flat_map(|entity| &entity.attributes);
    !values.any(|(attribute, one)| attribute.as_str().starts_with(name) && one.value.is_some())
}

/// Sets and clears attributes.
fn set(
    cx: &mut Context<'_, '_>,
    args: &AttribArgs,
    target: Target,
    mut assignments: Vec<String>,
    mut clear: Vec<String>,
) -> Result<u8, Failure> {
    // Confluent's commands print the values that they have set.
    let blame = args.blame && !cx.is_confluent;
    let for_reading = [("--watch", args.watch), ("--reveal", args.reveal), ("--stale", args.stale), ("--blame", blame)];
    refuse_unused(&for_reading, "to change attributes")?;
    expand_short_names(cx, &mut assignments)?;
    expand_short_names(cx, &mut clear)?;
    if let Target::Nodes(nodes) = &target
        && !assignments.is_empty()
        && !cx.is_confluent
    {
        note_condition(cx, nodes)?;
    }
    let target = match target {
        Target::Nodes(nodes) if args.skip_unreachable => Target::Nodes(without_unreachable(cx, nodes)?),
        target => target,
    };

    let (wait, dry_run, yes) = (args.wait.into(), args.dry_run, args.yes);
    let request = if args.conditions.is_empty() {
        Request::SetAttributes(call::SetAttributes { target, assignments, clear, wait, dry_run, yes })
    } else {
        let conditions = args.conditions.clone();
        Request::SetAttributesIf(call::SetAttributesIf { conditions, target, assignments, clear, wait, dry_run, yes })
    };
    cx.change(&request, change_timeout(cx))
        .map_err(|failure| if args.group.is_some() { failure } else { with_skip_hint(cx, failure) })
}

/// Prompts for a value twice, without echo.
fn prompt(cx: &mut Context<'_, '_>, name: &str) -> Result<String, Failure> {
    if !cx.io.stdin_is_terminal {
        let hint = "use -e to read values from environment variables, or --set - to read them from stdin";
        return Err(refuse(ErrorCode::Usage, "cannot prompt for a value: stdin is not a terminal", hint));
    }
    let failed = |error| refuse(ErrorCode::Failure, format!("cannot prompt for {name}: {error}"), "");
    let value = (cx.io.read_secret)(&format!("Enter value for {name}: ")).map_err(failed)?;
    let again = (cx.io.read_secret)(&format!("Confirm value for {name}: ")).map_err(failed)?;
    if value != again {
        return Err(refuse(ErrorCode::BadData, format!("the two values entered for {name} do not match"), "try again"));
    }
    Ok(value)
}

/// Reads the value of an attribute from its variable: `custom_owner` or `CUSTOM_OWNER` for `custom.owner`.
fn variable(cx: &Context<'_, '_>, name: &str) -> Result<String, Failure> {
    let lower = name.replace(['.', '-'], "_");
    let upper = lower.to_ascii_uppercase();
    cx.environment.get(&lower).or_else(|| cx.environment.get(&upper)).cloned().ok_or_else(|| {
        refuse(
            ErrorCode::Usage,
            format!("the environment variable {upper} is not set"),
            format!("export {upper}=VALUE"),
        )
    })
}

/// Reads a file of assignments. Blank lines and lines that begin with `#` are skipped. Confluent's commands end every
/// line at a `#`, wherever it is; in the commands of Collective it may be part of a value.
fn read_assignments(cx: &mut Context<'_, '_>, file: &Path) -> Result<Vec<String>, Failure> {
    if !file.exists() && file.to_string_lossy().contains('=') {
        let message = format!("--set takes a file, and there is none named {}", file.display());
        return Err(refuse(ErrorCode::BadData, message, "to set a value: collective attrib NODERANGE NAME=VALUE"));
    }
    let text = cx.read_file(file, SET_BYTES_MAX)?;
    let is_cut = aliases::NAMES.contains(&cx.command.as_str());
    let end = |line: &'_ str| -> usize { if is_cut { line.find('#').unwrap_or(line.len()) } else { line.len() } };
    let mut assignments = Vec::new();
    for (number, line) in text.lines().enumerate().map(|(number, line)| (number + 1, line[..end(line)].trim())) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        assignments.extend(batch::pairs(line).map_err(|problem| {
            let message = format!("{}:{number}: {problem}", file.display());
            refuse(ErrorCode::BadData, message, "write `name=value` pairs, and quote values that contain spaces")
        })?);
    }
    Ok(assignments)
}
