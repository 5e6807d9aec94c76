//! Hashes the write-only passwords (`crypted.*`) in a request before it reaches the core.

use collective_api::{Request, call};
use collective_nodes::schema;
use collective_nodes::secrets::passwords;
use collective_planner::stored_values::Stored;

use super::machine::{Machine, random};

/// How many rounds of hashing it may take to compare a password with the stored hash: about a second.
const ROUNDS_MAX: u64 = 2_000_000;

/// Returns an assignment's name and value, if that is a password in clear.
fn clear_password(assignment: &str) -> Option<(&str, &str)> {
    let (name, value) = assignment.split_once('=')?;
    let name = name.strip_suffix(':').unwrap_or(name);
    passwords::is_clear(name, value).then_some((name, value))
}

/// Returns whether a request sets such passwords.
pub(super) fn are_clear_in(request: &Request) -> bool {
    request.assignments().iter().any(|assignment| clear_password(assignment).is_some())
}

/// Replaces the passwords by hashes. If all nodes have a hash of the same password already, that one is kept, so that a
/// repeated command changes nothing.
pub(super) fn hash_in(mut request: Request, stored: &Stored, machine: &dyn Machine) -> anyhow::Result<Request> {
    let target = if let Request::SetAttributes(call::SetAttributes { target, .. })
    | Request::SetAttributesIf(call::SetAttributesIf { target, .. }) = request.previewed()
    {
        Some(target.clone())
    } else {
        None
    };
    for assignment in request.assignments_mut() {
        let Some((name, value)) = clear_password(assignment) else { continue };
        let kept = target.as_ref().and_then(|target| stored.common_hash(target, schema::canonical(name)));
        let is_same = |hash: &String| passwords::rounds(hash) <= ROUNDS_MAX && passwords::is_of(hash, value);
        let hash = match kept.filter(is_same) {
            Some(hash) => hash,
            None => passwords::hash(name, value, &random(machine)?),
        };
        *assignment = format!("{name}={hash}");
    }
    Ok(request)
}
