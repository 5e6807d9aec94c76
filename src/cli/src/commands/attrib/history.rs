//! `collective attrib history`: lists all changes of a node or group, with author and time.

use clap::Args;
use collective_api::{ErrorCode, Response, Target, call};
use collective_types::name::GroupName;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY, refuse};
use crate::render::Form;
use crate::timeouts::HISTORY_TIMEOUT;

/// Whose history is meant, and of which attributes.
#[derive(Debug, Args)]
struct SubjectArgs {
    /// Operate on this group instead of a node
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// The node, followed by attributes [default: all attributes]
    #[arg(value_name = "NODE|ATTR", required_unless_present = "group")]
    words: Vec<String>,
}

/// The arguments of `collective attrib history`.
#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    #[command(flatten)]
    of: SubjectArgs,
    /// Without quorum, read this member's local copy, which may be out of date
    #[arg(long)]
    stale: bool,
}

/// Prints what was written.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &HistoryArgs) -> Result<u8, Failure> {
    let (target, names) = subject(args.of.group.as_ref(), &args.of.words)?;
    let request = call::History { target: target.clone(), names: names.clone(), stale: args.stale };
    let history = cx.call(request, HISTORY_TIMEOUT)?;
    if !names.is_empty() {
        note_inherited(cx, target, names)?;
    }
    if history.stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    if let Some(until) = &history.incomplete_until {
        let why = "they are too old, were made while this member was offline, or its history files are damaged";
        cx.note(format!("changes before {until} may be missing: {why}"))?;
    }
    cx.print(&Response::History(history), Form::Plain)?;
    Ok(0)
}

/// Points to the groups from which a node inherits these attributes, because its own history lacks their changes.
fn note_inherited(cx: &mut Context<'_, '_>, target: Target, names: Vec<String>) -> Result<(), Failure> {
    let request = call::Attributes { target, names, blame: false, stale: true };
    let found = cx.call_optional(request, ANSWER_TIMEOUT).unwrap_or_default();
    for (name, value) in found.nodes.iter().flat_map(|node| &node.attributes) {
        if let Some(group) = &value.inherited_from {
            cx.note(format!("{name} is inherited; for its changes: collective attrib history --group {group} {name}"))?;
        }
    }
    Ok(())
}

/// Returns the target node or group, and the attributes. Without a target, the whole change is selected.
pub(super) fn subject(group: Option<&String>, words: &[String]) -> Result<(Target, Vec<String>), Failure> {
    let (target, names) = match (group, words.split_first()) {
        (Some(group), _) => {
            let wrong =
                |error| refuse(ErrorCode::BadData, format!("{error}"), "list the groups: collective group list");
            (Target::Group(GroupName::new(group).map_err(wrong)?), words)
        }
        (None, Some((node, names))) => (Target::Nodes(node.clone()), names),
        (None, None) => (Target::Nodes(String::new()), words),
    };
    Ok((target, names.to_vec()))
}
