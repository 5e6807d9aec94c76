//! The JSON formats of responses, which scripts rely on. Each begins with the `schema` key that identifies it.

mod actions;
mod members;
mod nodes;
mod status;
mod tolerance;

pub use collective_types::quorum::Standing;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::actions::*;
pub use self::members::*;
pub use self::nodes::*;
pub use self::status::*;
pub use self::tolerance::{Tolerance, Unmanaged, WeakSpot};
use crate::{Note, Notes, Question};

/// The fencing token of a read-only action on a member without quorum. It is lower than any manager's token.
pub const TOKEN_WITHOUT_QUORUM: &str = "0.0.0";

/// Defines the type of a `schema` key, which has one value. A `named` one is a component of the OpenAPI description.
macro_rules! schema {
    ($type:ident, $word:literal) => {
        $crate::responses::schema!(#[doc = concat!("The word `", $word, "`.")] #[schemars(inline)] $type, $word);
    };
    (named $type:ident, $word:literal) => {
        $crate::responses::schema!(#[doc = concat!("The schema identifier `", $word, "`.")] $type, $word);
    };
    ($(#[$attribute:meta])+ $type:ident, $word:literal) => {
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        $(#[$attribute])+
        pub enum $type {
            #[doc = concat!("`", $word, "`")]
            #[default]
            #[serde(rename = $word)]
            V1,
        }

        impl $type {
            /// The value in JSON.
            pub const WORD: &str = $word;
        }
    };
}
pub(crate) use schema;

schema!(ShowSchema, "collective.show/1");
schema!(StatusSchema, "collective.status/1");
schema!(MembersSchema, "collective.members/1");
schema!(ViewSchema, "collective.view/1");
schema!(QuorumSchema, "collective.quorum/1");
schema!(PingSchema, "collective.ping/1");
schema!(InviteSchema, "collective.invite/1");
schema!(InvitesSchema, "collective.invites/1");
schema!(AttributesSchema, "collective.attributes/1");
schema!(SecretKeysSchema, "collective.secret-keys/1");
schema!(DocumentsSchema, "collective.documents/1");
schema!(PastChangesSchema, "collective.past-changes/1");
schema!(HistorySchema, "collective.history/1");
schema!(UndoSchema, "collective.undo/1");
schema!(ConflictsSchema, "collective.conflicts/1");
schema!(NodesSchema, "collective.range/1");
schema!(GroupsSchema, "collective.groups/1");
schema!(RenamesSchema, "collective.renames/1");
schema!(ManagersSchema, "collective.managers/1");
schema!(EventsSchema, "collective.events/1");
schema!(EventSchema, "collective.event/1");
schema!(RunSoFarSchema, "collective.run-so-far/1");
schema!(ActionsSchema, "collective.actions/1");
schema!(MachinesSchema, "collective.machines/1");
schema!(LogSchema, "collective.log/1");
schema!(RunSchema, "collective.run/1");
schema!(DoneSchema, "collective.done/1");

/// A change that was made, or would be made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Done {
    /// `collective.done/1`.
    pub schema: DoneSchema,
    /// The change, in one sentence.
    pub message: String,
    /// Notes for users, for stderr.
    #[serde(flatten)]
    pub notes: Notes,
    /// For a dry run or `check-exclusions`: the questions that the change would raise.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub questions: Vec<Question>,
    /// What changed or would change, one line each.
    #[serde(default)]
    pub changes: Vec<String>,
    /// Whether nothing was changed because a dry run was requested.
    #[serde(default)]
    pub dry_run: bool,
    /// The label of what was written, for [`Request::Undo`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    /// Whether a write changed anything, or whether a dry run would. Other responses omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<bool>,
    /// The details of an import. Other responses omit them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<Box<crate::ImportReport>>,
}

impl Done {
    /// Returns the notes that call the change a probable mistake.
    pub fn warnings(&self) -> impl Iterator<Item = &Note> {
        self.notes.warnings()
    }
}
