//! The types of the administrative API: the requests that a member accepts, what each requires, and the JSON responses
//! that scripts rely on.
//!
//! The command line builds a [`Request`] and prints a [`Response`]. The JSON form of a response is the output of
//! `-o json`, with its `schema` key. Within a schema version, keys are only ever added. [`call`] has a struct for each
//! request that names the type of its response, and [`answers`] has the types that are no variant of [`Response`].
//!
//! This crate must never know the core or the database, so that clients can use it without them.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

// The types of other crates that requests and responses contain, so that a program needs none of those crates.
pub use collective_import::{DumpKey, FileFormat, Import, Reading, Replace};
pub use collective_nodes::attributes::Owner;
pub use collective_nodes::identity::Key;
pub use collective_nodes::secrets::TokenText;
pub use collective_types::confirmation::{Answers, Audience};
pub use collective_types::identity::Actor;
pub use collective_types::name::{AttributeName, GroupName, MemberName, NodeName, SiteName};
pub use collective_types::note::{Level, Note, Notes, Subject};
pub use collective_types::roster::{Role, Timing};
pub use collective_types::subnet::Subnet;
pub use collective_types::url::UrlParts;

pub mod answers;
mod attributes;
mod audit;
mod balance;
mod boot;
pub mod call;
pub mod change_line;
mod checks;
mod consoles;
mod deployments;
mod discovery;
pub mod dispatch;
mod events;
mod imports;
pub mod internal;
mod jobs;
mod json;
mod keys;
mod node_states;
mod openapi;
pub mod operation;
mod overrides;
mod overview;
mod profiles;
mod properties;
mod questions;
mod refusal;
mod remedy;
mod request;
mod resources;
mod response;
mod responses;
pub mod revision;
mod rights;
mod scope;
mod sites;
mod sources;
mod table;
pub mod text;
mod tokens;
mod trust;

pub use attributes::*;
pub use audit::*;
pub use balance::{
    Balance, BalanceSchema, Forecast, ForecastSchema, MemberLoad, NodeMoves, StayingNodes, StrandedNodes,
};
pub use boot::*;
pub use checks::{Check, Severity};
pub use consoles::whole_characters;
pub use consoles::{CONSOLE_ACTION, ConsoleAsk, ConsoleLine, ConsoleLog, ConsoleText, TOO_MANY_CONSOLES};
pub use deployments::*;
pub use discovery::*;
pub use events::{EventKind, Events, LoggedEvent, StateChange};
pub use imports::*;
pub use jobs::*;
pub use keys::ExtraKeys;
pub use node_states::*;
pub use openapi::openapi;
pub use overrides::Overrides;
pub use overview::{Condition, Overview, Rack, RackedNode};
pub use profiles::*;
pub use questions::*;
pub use refusal::{ErrorCode, Refusal, Refused, http_status};
pub use remedy::{Remedy, RemedyStep};
pub use request::{Target, Wait};
pub use resources::*;
pub use response::Response;
pub use responses::*;
pub use rights::{GrantedRight, Grantee, Person, Right, Rights, RightsSchema};
pub use scope::Named;
pub use sites::*;
pub use sources::{BATCH_DIR, OwnFile, SERVICE_DIR, Sources, is_hook_file, unknown_hook};
pub use table::Request;
pub use table::columns::{Lock, Needs, Permission, ReadBarrier, ServedBy};
pub use tokens::*;
pub use trust::*;

/// The maximum number of nodes that one [`Request::HandOver`] may contain.
pub const HAND_OVER_MAX: usize = 1_000;

/// The word that takes the place of an action's name in [`Request::Run`], to list the actions.
pub const LIST_ACTIONS: &str = "--list";

#[cfg(test)]
mod tests;
