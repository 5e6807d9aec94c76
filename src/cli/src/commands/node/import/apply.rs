//! Sends an import, and before it the renames that the daemon has planned.

use collective_api::{Done, ErrorCode, Import, NodeRename, Request, Topic, call};
use collective_types::count::count;

use crate::context::{Context, Failure};
use crate::timeouts::BULK_TIMEOUT;
use crate::unreachable::with_skip_hint;

/// Imports an inventory, and returns the response with the renames added.
pub(super) fn send(cx: &mut Context<'_, '_>, import: Import) -> Result<Done, Failure> {
    let request = Request::Import(import);
    // The daemon asks for the renames only once the import has passed all its other checks.
    let refusal = match request_import(cx, &request) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::ConditionFailed => refusal,
        result => return result,
    };
    let renames = request_import(cx, &request.to_dry_run())?.import.map(|report| report.renames).unwrap_or_default();
    if renames.is_empty() {
        return Err(refusal.into());
    }

    // The daemon has judged the addresses that the nodes have after the import.
    cx.accept(&[Topic::BmcAddress]);
    renames.iter().try_for_each(|rename| cx.note(&rename.reason))?;
    let names = renames.iter().map(|rename| call::Renaming::new(rename.from.clone(), rename.to.clone())).collect();
    let rename = call::RenameNodes { renames: names, keep_addresses: false }.into_request();
    // The renames are reported at once, because another command may still make the import fail.
    let done = Done::try_from(cx.request(&rename, BULK_TIMEOUT)?)?;
    cx.note(done.message)?;
    done.notes.iter().try_for_each(|note| cx.note(note))?;

    let mut done = request_import(cx, &request)?;
    let renamed = format!("{} renamed", count(renames.len(), "node"));
    done.message = if done.changed == Some(false) { renamed } else { format!("{renamed}; {}", done.message) };
    done.changed = Some(true);
    done.changes.extend(renames.iter().map(NodeRename::change_line));
    done.import.get_or_insert_default().renames = renames;
    Ok(done)
}

/// Sends an import or its dry run.
pub(super) fn request_import(cx: &mut Context<'_, '_>, request: &Request) -> Result<Done, Failure> {
    let response = cx.request(request, BULK_TIMEOUT).map_err(|failure| with_skip_hint(cx, failure))?;
    Ok(Done::try_from(response)?)
}
