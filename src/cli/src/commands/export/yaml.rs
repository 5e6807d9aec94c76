//! `collective node export --format yaml`: writes Collective's own inventory file.

use collective_api::call;
use collective_types::count::count;

use super::{EXPORT_TIMEOUT, ExportArgs, cannot_write};
use crate::context::{Context, Failure, OWN_COPY, refuse_unused};
use crate::output_file::{PUBLIC, confirm_replacement, write_file};

/// Exports the configuration of nodes and groups.
pub(super) fn export(cx: &mut Context<'_, '_>, args: &ExportArgs) -> Result<u8, Failure> {
    let secret_flags = [("--secrets", args.secrets), ("--password-file", args.password_file.is_some())];
    refuse_unused(&secret_flags, "with --format yaml, because secrets stay outside that file")?;

    let found =
        cx.call(call::DeclaredInventory { nodes: args.noderange.clone(), stale: args.stale }, EXPORT_TIMEOUT)?;
    if found.stale {
        cx.note_stale(found.stale_for_ms, OWN_COPY)?;
    }
    let text = collective_inventory::to_yaml(args.noderange.as_deref(), &found.groups, &found.nodes);

    let Some(path) = &args.to else {
        cx.io.stdout.write_all(text.as_bytes())?;
        return Ok(0);
    };
    confirm_replacement(cx, path, text.as_bytes())?;
    if let Some(note) = write_file(path, text.as_bytes(), PUBLIC).map_err(|error| cannot_write(path, &error))? {
        cx.note(&note)?;
    }
    let (nodes, groups) = (count(found.nodes.len(), "node"), count(found.groups.len(), "group"));
    cx.note(format!("exported {nodes} and {groups} to {}", path.display()))?;
    Ok(0)
}
