//! Offers the optional parts of an import at a terminal, and asks its questions before the first rename.

use collective_api::{Import, ImportReport, Question, Request, Topic};
use collective_types::count::count;
use collective_types::name::NodeName;

use super::apply::request_import;
use crate::context::{Context, Failure};
use crate::format::fold_for_people;

/// Previews an import, and stores the user's choices in its request.
pub(super) fn confirm_preview(cx: &mut Context<'_, '_>, import: &mut Import) -> Result<(), Failure> {
    import.reading.rename = Some(true);
    let (mut questions, mut report) = preview(cx, import)?;
    if report.renames.is_empty() || !cx.offer(&offer_of_renames(&report))? {
        import.reading.rename = Some(false);
        // The old nodes are then missing from the file.
        if !report.renames.is_empty() {
            (questions, report) = preview(cx, import)?;
        }
    }

    if !report.reserved_nodes.is_empty() && cx.offer(&offer_of_reserved(&report))? {
        import.reading.confirmed_nodes.extend(report.reserved_nodes.into_iter().chain(report.removed_nodes));
        (questions, _) = preview(cx, import)?;
    }

    cx.confirm_change(|_| Ok(questions.clone()))?;
    // Each rename is a request of its own, which would repeat the warnings.
    cx.accept(&[Topic::SideEffect]);
    Ok(())
}

fn preview(cx: &mut Context<'_, '_>, import: &Import) -> Result<(Vec<Question>, ImportReport), Failure> {
    let done = request_import(cx, &Request::Import(Import { dry_run: true, ..import.clone() }))?;
    Ok((done.questions, *done.import.unwrap_or_default()))
}

fn offer_of_renames(report: &ImportReport) -> Question {
    let text = format!("Rename {}, keeping attributes, secrets and history?", count(report.renames.len(), "node"));
    Question::new(Topic::ImportRename, "").showing(report.renames.iter().map(|rename| &rename.reason)).asking(text)
}

fn offer_of_reserved(report: &ImportReport) -> Question {
    let nodes = fold_for_people(report.reserved_nodes.iter().map(NodeName::as_str));
    Question::new(Topic::ReservedPruning, "")
        .asking(format!("{nodes}: missing from the file, but reserved. Remove anyway?"))
}
