//! Asks at a terminal about the renames, removals and warnings that the dry run of an import reports.

use collective_api::{Done, ErrorCode, Import, ImportReport, Request};
use collective_types::count::count;
use collective_types::name::{GroupName, NodeName};

use super::apply::request_import;
use super::{ImportArgs, confirm};
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::warnings::confirm_warnings_of;

/// Previews an import, and stores the user's answers in its request.
pub(super) fn confirm_preview(cx: &mut Context<'_, '_>, args: &ImportArgs, import: &mut Import) -> Result<(), Failure> {
    import.reading.rename = Some(true);
    let (mut done, mut report) = preview(cx, import)?;
    if !confirm_renames(cx, args, &report)? {
        import.reading.rename = Some(false);
        // The old nodes are then missing from the file.
        if !report.renames.is_empty() {
            (done, report) = preview(cx, import)?;
        }
    }

    if confirm_reserved(cx, args, &report)? {
        import.reading.confirmed_nodes.extend(report.reserved_nodes);
        (done, report) = preview(cx, import)?;
    }

    if report.has_removals() {
        confirm_removal(cx, args, &report)?;
        import.reading.yes = true;
        import.reading.confirmed_nodes.extend(report.removed_nodes);
    }
    confirm_warnings_of(cx, &done).map(drop)
}

fn preview(cx: &mut Context<'_, '_>, import: &Import) -> Result<(Done, ImportReport), Failure> {
    let mut done = request_import(cx, &Request::Import(Import { dry_run: true, ..import.clone() }))?;
    let report = done.import.take().unwrap_or_default();
    Ok((done, *report))
}

/// Returns whether there are renames that the user accepts.
fn confirm_renames(cx: &mut Context<'_, '_>, args: &ImportArgs, report: &ImportReport) -> Result<bool, Failure> {
    if report.renames.is_empty() {
        return Ok(false);
    }
    report.renames.iter().try_for_each(|rename| cx.warn(&rename.reason))?;
    let nodes = count(report.renames.len(), "node");
    confirm(cx, args, &format!("Rename {nodes}, keeping attributes, secrets and history?"))
}

/// Returns whether there are reserved nodes that the user wants to remove.
fn confirm_reserved(cx: &mut Context<'_, '_>, args: &ImportArgs, report: &ImportReport) -> Result<bool, Failure> {
    if report.reserved_nodes.is_empty() {
        return Ok(false);
    }
    let nodes = fold_for_people(report.reserved_nodes.iter().map(NodeName::as_str));
    confirm(cx, args, &format!("{nodes}: missing from the file, but reserved. Remove anyway?"))
}

fn confirm_removal(cx: &mut Context<'_, '_>, args: &ImportArgs, report: &ImportReport) -> Result<(), Failure> {
    if !report.removed_nodes.is_empty() {
        let nodes = fold_for_people(report.removed_nodes.iter().map(NodeName::as_str));
        cx.warn(&format!("nodes that are missing from the file: {nodes}"))?;
    }
    if !report.removed_groups.is_empty() {
        let groups = fold_for_people(report.removed_groups.iter().map(GroupName::as_str));
        cx.warn(&format!("groups that are missing from the file: {groups}"))?;
    }

    let removed = report.count_removed();
    let doubt = report.doubt.as_ref().map(|doubt| format!(", although {doubt}")).unwrap_or_default();
    if confirm(cx, args, &format!("Remove {removed}{doubt}?"))? {
        return Ok(());
    }
    let hint = "nothing was changed; confirm with -y, or import without --prune";
    Err(refuse(ErrorCode::NeedsForce, format!("{removed} would be removed"), hint))
}
