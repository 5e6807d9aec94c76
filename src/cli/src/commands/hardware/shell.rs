//! `collective shell`: runs a shell command on nodes, with each node's attributes substituted into it.

mod allow_list;
mod command;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use clap::Args;
use collective_api::{EntityAttributes, Target, call};

use self::command::Command;
use crate::commands::run::{ActionCall, RolloutOptions, Run, RunOptions, may_be_sent};
use crate::context::{Context, Failure};
use crate::options::Format;
use crate::text::Text;
use crate::timeouts::MANY_TIMEOUT;

/// A command for the operating systems of machines.
#[derive(Debug, Args)]
#[command(after_help = "\
Each node's manager connects over SSH to the login address, or else to the node name, with the keys
of the daemon's user. The command gets no input. Put options of `collective` before NODERANGE. To
pass --help, --dry-run or an option of rollouts such as --check to the remote command, put -- first:
collective shell n1 -- sha256sum --check sums

Expressions such as {node}, {n1} and {location.rack} are replaced by each node's value, quoted for
the shell. Other braces, such as those of awk and ${HOME}, are left unchanged. A value with special
characters is only accepted if the command consists of programs that take their arguments as data,
such as echo, cp and hostnamectl.")]
pub(crate) struct ShellArgs {
    #[command(flatten)]
    run_options: RunOptions,
    /// Log in as this user
    #[arg(short, long, alias = "loginname", value_name = "NAME", default_value = "root")]
    login: String,
    /// Run on at most N nodes at a time
    #[arg(short, long, value_name = "N")]
    count: Option<NonZeroUsize>,
    /// Do not prefix output lines with the node name
    #[arg(short, long, conflicts_with = "fold")]
    nonodeprefix: bool,
    /// Do not expand expressions in braces
    #[arg(short = 'x', long)]
    noexpression: bool,
    /// Accept values with special characters for this program, which never runs its arguments or input
    #[arg(long, value_name = "PROGRAM")]
    trust: Vec<String>,
    /// Give up connecting after this time [default: 10]
    #[arg(short = 't', value_name = "SECONDS")]
    connect_within: Option<u32>,
    /// Nodes to operate on
    noderange: String,
    /// Command to run in the remote shell
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
    #[command(flatten)]
    rollout: RolloutOptions,
}

/// Runs a command on machines.
pub(crate) fn shell(cx: &mut Context<'_, '_>, args: ShellArgs) -> Result<u8, Failure> {
    let ShellArgs {
        mut run_options,
        login,
        count,
        nonodeprefix,
        noexpression,
        trust,
        connect_within,
        noderange,
        command,
        rollout,
    } = args;
    if !may_be_sent(cx, "shell", &command)? {
        return Ok(0);
    }
    let text = command.join(" ");
    let command = match (noexpression, cx.is_confluent) {
        (true, _) => Command::plain(&text),
        (false, true) => Command::parse_for_confluent(&text, &trust)?,
        (false, false) => Command::parse(&text, &trust)?,
    };
    let text = command.plain_text().unwrap_or(text);
    let arguments =
        |text| Vec::from_iter([login.clone(), text].into_iter().chain(connect_within.map(|it| it.to_string())));
    let order = ActionCall::new(&noderange, "shell", arguments(text));
    run_options.count = count;
    let Some(mut run) = Run::allow(cx, run_options.with_rollout(rollout), &order)? else { return Ok(0) };
    let is_bare = nonodeprefix && matches!(cx.format, Format::Table | Format::Wide);
    if is_bare {
        run.hold_back();
    }
    let ran = if command.plain_text().is_some() {
        run.ask(cx, &order)?
    } else {
        let nodes = run.nodes(cx, &noderange)?;
        let known = attributes(cx, &noderange, command.attributes())?;
        let orders = nodes.into_iter().map(|node| {
            let own = known.get(node.as_str());
            let value = |name: &str| own?.attributes.iter().find(|(it, _)| it.as_str() == name)?.1.value.as_deref();
            let filled = command.fill(&node, &value).map(arguments);
            (node, filled)
        });
        run.ask_each(cx, &order, orders.collect())?
    };
    if !is_bare {
        return run.finish(cx, &ran);
    }
    for result in &ran.results {
        cx.io.stdout.write_all(Text::of_lines(result.lines(false)).as_bytes())?;
    }
    run.report_failures(cx, &ran)
}

/// Returns these attributes of each node.
fn attributes(
    cx: &mut Context<'_, '_>,
    noderange: &str,
    names: Vec<String>,
) -> Result<BTreeMap<String, EntityAttributes>, Failure> {
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let request = call::Attributes { target: Target::Nodes(noderange.to_owned()), names, blame: false, stale: false };
    let found = cx.call(request, MANY_TIMEOUT)?;
    Ok(found.nodes.into_iter().map(|node| (node.node.clone(), node)).collect())
}
