//! `nodeping -s`: pings another name of each node, such as that of its BMC.
//!
//! The pings are sent from this host, because the right to look at a node does not allow to make its manager contact
//! arbitrary addresses.

use std::num::NonZeroUsize;

use clap::{Arg, ArgAction, ArgMatches, Command};

use super::args_from;
use super::local::{self, AT_ONCE, Event, LocalCommand};
use super::template::{Template, read_nodes};
use crate::commands::hardware;
use crate::context::{Context, Failure, refuse_unused};
use crate::text::shown;

const SUBSTITUTE: &str = "substitutename";
const ORIGINAL: &str = "origname";

pub(super) fn with_options(alive: Command) -> Command {
    let substitute = Arg::new(SUBSTITUTE)
        .long(SUBSTITUTE)
        .value_name("NAME")
        .allow_hyphen_values(true)
        .conflicts_with_all(["word", "dry_run", "fold", "at_once", "every"])
        .help("Ping this expression, or the node name with this suffix, from this host (-s)");
    let original = Arg::new(ORIGINAL)
        .long(ORIGINAL)
        .action(ArgAction::SetTrue)
        .help("Print the node name instead of the substituted one (-o)");
    alive.args([substitute, original])
}

pub(super) fn run(cx: &mut Context<'_, '_>, words: &ArgMatches) -> Result<u8, Failure> {
    let (Some(substitute), Some(noderange)) =
        (words.get_one::<String>(SUBSTITUTE), words.get_one::<String>("noderange"))
    else {
        return hardware::alive(cx, args_from(words)?);
    };
    refuse_unused(&[("-s", !cx.is_confluent)], "with JSON output")?;

    let template = Template::substitute_name(substitute)?;
    let mut commands = Vec::new();
    for node in read_nodes(cx, noderange, template.attributes())? {
        let name = template.fill(&node).map(|name| name.text);
        let label = match &name {
            Ok(name) if !words.get_flag(ORIGINAL) => shown(name).into_owned(),
            _ => node.node,
        };
        let ping = |name: String| ["ping", "-c", "1", "-W", "1", "--", &name].map(str::to_owned).into();
        commands.push(LocalCommand { label, words: name.map(ping) });
    }

    let at_once = words.get_one::<NonZeroUsize>("count").copied().unwrap_or(AT_ONCE);
    local::run_all(&commands, at_once, |name, event| match event {
        Event::Output(_) => Ok(()),
        Event::Error(line) | Event::NotStarted(line) => writeln!(cx.io.stderr, "{name}: {line}"),
        Event::Exit(0) => writeln!(cx.io.stdout, "{name}: ping"),
        Event::Exit(_) => writeln!(cx.io.stdout, "{name}: no_ping"),
    })
}
