//! Records the user and command on whose behalf a member wrote a change.
//!
//! Members reject changes that have a commit message. So the requester is stored as the last value of the change, in an
//! internal attribute of the first node or group that it writes. Members of every release store this attribute and hide
//! it.

use std::fmt::Write;
use std::sync::Arc;

use collective_types::confirmation::Answers;
use collective_types::person::Person;

use super::decode::{Op, Parsed};
use super::internal_keys::REQUESTER;
use super::precondition::Precondition;

/// The stored form of [`Requester::undoes`]: this prefix, followed by the label of the undone change.
const UNDO_COMMAND: &str = "attrib undo ";
/// Precedes the value of [`REQUESTER`] if the request has an audit record. Earlier releases do not read that position.
const AUDITED: char = 'a';

/// The user who requested a change, and the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    /// The name of the user on the member's system.
    pub user: String,
    /// The command without its arguments.
    pub command: String,
    /// The number of the request in that run of the member: the same in all documents that the command changed. Members
    /// of the previous release do not keep it.
    pub request: Option<u64>,
    /// The user and their groups, if they may only do what their rights allow. It is not stored.
    pub limited: Option<Arc<Person>>,
    /// The versions that the user has read, if the request must fail once they have changed. It is not stored.
    pub precondition: Option<Arc<Precondition>>,
    /// The label of the change that the request undoes.
    pub undoes: Option<String>,
    /// What the user has confirmed, if the request is a client's. It is not stored.
    pub answers: Option<Arc<Answers>>,
    /// Whether the user is an administrator only by running the client as root. It is known only for a new token, and
    /// is not stored.
    pub is_only_root: bool,
}

impl Requester {
    /// Creates the requester of an administrator's command, as the history stores it or a client names it.
    pub fn new(user: impl Into<String>, command: impl Into<String>) -> Self {
        let command = command.into();
        let undoes = command.strip_prefix(UNDO_COMMAND).map(str::to_owned);
        Self {
            user: user.into(),
            command,
            request: None,
            limited: None,
            precondition: None,
            undoes,
            answers: None,
            is_only_root: false,
        }
    }

    /// Marks the request as an undo of a change, so that the next undo goes further back.
    pub fn set_undoes(&mut self, change: &str) {
        self.command = format!("{UNDO_COMMAND}{change}");
        self.undoes = Some(change.to_owned());
    }

    /// Returns the value of [`REQUESTER`]. `change` differs for every change of a document.
    pub(super) fn text(&self, change: u64, is_audited: bool) -> String {
        let Self { user, command, request, .. } = self;
        let mut value = String::with_capacity(24 + user.len() + command.len());
        if is_audited {
            value.push(AUDITED);
        }
        // Writing to a `String` cannot fail.
        let _ = match request {
            Some(request) => write!(value, "{change}.{request}\t{user}\t{command}"),
            None => write!(value, "{change}\t{user}\t{command}"),
        };
        value
    }

    /// Returns on whose behalf a change was written; none for changes that members write by themselves.
    pub(super) fn from_change(change: &Parsed) -> Option<Self> {
        Self::parse(change.ops.last().filter(|op| is_about_requester(op))?.value.as_deref()?)
    }

    /// Parses the value of [`REQUESTER`].
    pub(super) fn parse(value: &str) -> Option<Self> {
        let mut parts = value.splitn(3, '\t').skip(1);
        Some(Self { request: Self::request_in(value), ..Self::new(parts.next()?, parts.next()?) })
    }

    /// Like [`Self::request_in`], but only for a request that has an audit record.
    pub(super) fn audited_request_in(value: &str) -> Option<u64> {
        Self::request_in(value.strip_prefix(AUDITED)?)
    }

    /// Returns the number of the request in the value of [`REQUESTER`].
    pub(super) fn request_in(value: &str) -> Option<u64> {
        value.split('\t').next()?.split_once('.')?.1.parse().ok()
    }
}

/// Returns whether an operation only records the requester of the others.
fn is_about_requester(op: &Op) -> bool {
    op.attribute == REQUESTER
}
