//! Tells the user which disks a command would erase, directly or by booting a node on which an installer is armed.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::operation::DeployMode;
use collective_api::text::armed_note;
use collective_api::{Note, Target, call};
use collective_provision::readiness::{STORAGE, WIPE_DISKS};

use crate::context::{Context, Failure};
use crate::format::fold_for_people;
use crate::render::shortened;
use crate::timeouts::MANY_TIMEOUT;

/// How many different disks are named.
const DISKS_NAMED_MAX: usize = 8;
/// How long the warning about armed nodes may delay a power command.
const WARNING_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the line that names the disks which an installer erases on these nodes.
pub(crate) fn erased_disks(cx: &mut Context<'_, '_>, noderange: &str, mode: DeployMode) -> Result<Note, Failure> {
    let is_wipe = mode == DeployMode::Wipe;
    let attribute = if is_wipe { WIPE_DISKS } else { STORAGE };
    let is_image = mode == DeployMode::Disk;
    let (target, names) = (Target::Nodes(noderange.to_owned()), vec![attribute.to_owned()]);
    let found = cx.call(call::Attributes { target, names, blame: false, stale: false }, MANY_TIMEOUT)?;
    let mut disks: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in &found.nodes {
        let disk = node.attributes.iter().find(|(name, _)| name.as_str() == attribute);
        disks.entry(disk.and_then(|(_, it)| it.value.as_deref()).unwrap_or_default()).or_default().push(&node.node);
    }
    let describe = |(disk, nodes): (&str, Vec<&str>)| {
        let nodes = shortened(&fold_for_people(nodes));
        match disk {
            "" | "local" if is_wipe => format!("all local disks of {nodes}"),
            "" if is_image => format!("the only disk of {nodes}"),
            "" => format!("the disks that the profile selects, possibly all, on {nodes} ({STORAGE} is not set)"),
            disk => format!("disk {disk} on {nodes}"),
        }
    };
    let more = disks.len().checked_sub(DISKS_NAMED_MAX + 1).map(|more| format!("{} other disks", more + 1));
    let named: Vec<_> = disks.into_iter().take(DISKS_NAMED_MAX).map(describe).chain(more).collect();
    Ok(Note::caution(format!("{} erases {}", if is_wipe { "this" } else { "the installer" }, named.join("; "))))
}

/// Warns before the prompt if some of the nodes would be reinstalled at their next network boot.
pub(crate) fn warn_of_armed_nodes(cx: &mut Context<'_, '_>, noderange: &str) -> Result<(), Failure> {
    let request = call::Deployments { nodes: Some(noderange.to_owned()) };
    let warning = cx.call_optional(request, WARNING_TIMEOUT).and_then(|found| armed_note(&found.nodes, noderange));
    warning.map_or(Ok(()), |warning| cx.note(warning))
}
