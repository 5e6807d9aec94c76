//! `collective firmware`: lists the firmware versions that the BMCs of nodes report.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use collective_api::{ActionResult, ErrorCode};
use collective_nodes::schema::address::hardware_address;

use super::run_listing;
use crate::commands::run::{ActionCall, Run, RunOptions};
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::hardware_output::firmware::{ACTION, Firmware};
use crate::options::Format;
use crate::text::Text;

/// The arguments of `firmware`.
#[derive(Debug, Args)]
#[command(
    after_help = "With --fold, nodes with the same version of a component are shown together. This command runs the action \
         firmware-versions."
)]
pub(crate) struct FirmwareArgs {
    #[command(flatten)]
    options: RunOptions,
    /// Nodes to operate on
    noderange: String,
    /// Confluent's `list` and `all`, which are accepted and ignored.
    #[arg(hide = true)]
    words: Vec<String>,
}

/// Lists firmware versions.
pub(crate) fn firmware(cx: &mut Context<'_, '_>, args: FirmwareArgs) -> Result<u8, Failure> {
    let FirmwareArgs { options, noderange, words } = args;
    if words.iter().any(|word| !matches!(word.as_str(), "list" | "all")) {
        let (message, hint) = if words.iter().any(|word| word == "update") {
            (
                "firmware updates are not built in",
                "run the vendor's tool as an action, as in /usr/share/doc/collective/examples/firmware-update.toml",
            )
        } else {
            (
                "only the versions of all components can be listed",
                "give only the noderange, and filter the output with grep",
            )
        };
        return Err(refuse(ErrorCode::Usage, message, hint));
    }
    let is_folded = options.fold && matches!(cx.format, Format::Table | Format::Wide);
    let order = ActionCall::new(&noderange, ACTION, None::<String>);
    let Some(mut run) = Run::allow(cx, options, &order)? else { return Ok(0) };
    let ran = run_listing(cx, &mut run, &order)?;
    if !is_folded {
        return run.finish(cx, &ran);
    }
    cx.print_text(&by_component(&ran.results))?;
    run.judge(cx, &ran)
}

/// Returns one line for each version of a component, with the nodes that have it.
fn by_component(results: &[ActionResult]) -> String {
    let mut nodes_by_line: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for result in results {
        for line in result.lines(false) {
            nodes_by_line.entry(without_hwaddr(line)).or_default().insert(result.node.as_str());
        }
    }
    Text::of_lines(nodes_by_line.into_iter().map(|(line, nodes)| format!("{}: {line}", fold_for_people(nodes))))
}

/// Removes the MAC address that some BMCs put into the name of a NIC.
fn without_hwaddr(line: &str) -> String {
    let Some(Firmware { component, .. }) = Firmware::parse(line) else { return line.to_owned() };
    let words: Vec<_> =
        component.split(' ').filter(|word| !word.contains(':') || hardware_address(word).is_none()).collect();
    format!("{}{}", words.join(" ").trim_end_matches([' ', '-']), &line[component.len()..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn components_fold_although_their_names_or_other_components_differ() {
        let results = [(1, "2.3"), (2, "2.3"), (3, "2.4")].map(|(number, bios)| ActionResult {
            output: vec![format!("BIOS: {bios}"), format!("Adapter - 52:54:00:00:0{number}:01: 22.9")],
            ..ActionResult::new(collective_types::name::NodeName::new(&format!("n{number}")).expect("a name"), None)
        });
        assert_eq!(by_component(&results), "n[1-3]: Adapter: 22.9\nn[1-2]: BIOS: 2.3\nn3: BIOS: 2.4\n");
    }
}
