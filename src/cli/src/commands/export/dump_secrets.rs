//! Keeps a dump from losing secrets unless the user has chosen that. A dump is often the only backup.

use std::fs;
use std::path::Path;

use collective_api::ErrorCode;
use collective_nodes::schema;
use serde_json::Value;

use super::ExportArgs;
use super::formats::Fleet;
use crate::context::{Failure, refuse};

/// Fails if a dump would omit secrets, or replace a dump that has some, and no option says what to do with them.
pub(super) fn require_choice(args: &ExportArgs, fleet: &Fleet, folder: &Path) -> Result<(), Failure> {
    if args.has_secrets() || args.no_secrets {
        return Ok(());
    }
    if fleet.omits_secrets {
        let message = "the dump would lack the secrets, such as BMC passwords; add --secrets or --no-secrets";
        let hint = "nothing was written; to include them encrypted, add --password-file FILE";
        return Err(refuse(ErrorCode::NeedsForce, message, hint));
    }
    // A timer may run on a new server before its dump is imported.
    if has_secrets(folder) {
        let message = format!("{} has a dump with secrets, and the new one has none", folder.display());
        let hint = "nothing was written; name another directory, or replace the dump with --no-secrets";
        return Err(refuse(ErrorCode::NeedsForce, message, hint));
    }
    Ok(())
}

fn has_secrets(folder: &Path) -> bool {
    let Ok(text) = fs::read(folder.join("main.json")) else { return false };
    let Ok(dump) = serde_json::from_slice::<Value>(&text) else { return false };
    let owners = ["nodes", "nodegroups"].into_iter().filter_map(|kind| dump.get(kind)?.as_object());
    let mut attributes = owners.flat_map(|owners| owners.values()).filter_map(Value::as_object).flatten();
    attributes.any(|(name, _)| schema::is_sealed(name))
}
