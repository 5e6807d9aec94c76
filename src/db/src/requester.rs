//! Records the user and command on whose behalf a member wrote a change.
//!
//! Members reject changes that have a commit message. So the requester is stored as the last value of the change, in an
//! internal attribute of the first node or group that it writes. Members of every release store this attribute and hide
//! it.

use std::fmt::Write;
use std::sync::Arc;

use collective_types::person::Person;

use super::Put;
use super::decode::{Op, Parsed};
use super::internal_keys::REQUESTER;
use super::key::Entity;

/// The user who requested a change, and the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    /// The name of the user on the member's system.
    pub user: String,
    /// The command without its arguments.
    pub command: String,
    /// The number of the request in that run of the member: the same in all documents that the command changed. Members of the
    /// previous release do not keep it.
    pub request: Option<u64>,
    /// The user and their groups, if they may only do what their rights allow. It is not stored.
    pub limited: Option<Arc<Person>>,
}

impl Requester {
    /// Creates the put. `change` must differ for every change of a document, because existing values are not written.
    fn put(&self, entity: Entity, change: u64) -> Put {
        let Self { user, command, request, .. } = self;
        let mut value = String::with_capacity(24 + user.len() + command.len());
        // Writing to a text cannot fail.
        let _ = match request {
            Some(request) => write!(value, "{change}.{request}\t{user}\t{command}"),
            None => write!(value, "{change}\t{user}\t{command}"),
        };
        Put { entity, attribute: REQUESTER.into(), value: Some(value) }
    }

    /// Returns on whose behalf a change was written; none for changes that members write by themselves.
    pub(super) fn of(change: &Parsed) -> Option<Self> {
        Self::parse(change.ops.last().filter(|op| is_about_requester(op))?.value.as_deref()?)
    }

    /// Parses the value of [`REQUESTER`].
    fn parse(value: &str) -> Option<Self> {
        let mut parts = value.splitn(3, '\t').skip(1);
        Some(Self {
            user: parts.next()?.to_owned(),
            command: parts.next()?.to_owned(),
            request: Self::request_in(value),
            limited: None,
        })
    }

    /// Returns the number of the request in the value of [`REQUESTER`].
    pub(super) fn request_in(value: &str) -> Option<u64> {
        value.split('\t').next()?.split_once('.')?.1.parse().ok()
    }
}

/// Returns the puts of a change that are about attributes, and the one with the requester, which follows them.
///
/// If `puts` copies or clears everything stored for a node, it contains the requester of earlier changes. That put is
/// removed, because a change writes each attribute only once.
pub(super) fn signed<'a>(puts: &'a [Put], requester: Option<&Requester>, number: u64) -> (Vec<&'a Put>, Option<Put>) {
    let mut kept = Vec::with_capacity(puts.len() + 1);
    kept.extend(puts.iter().filter(|put| &*put.attribute != REQUESTER));
    let signature = requester.zip(kept.first()).map(|(requester, first)| requester.put(first.entity.clone(), number));
    (kept, signature)
}

/// Returns whether an operation only records the requester of the others.
pub(super) fn is_about_requester(op: &Op) -> bool {
    op.attribute == REQUESTER
}
