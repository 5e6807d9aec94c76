//! The JSON formats of responses about attributes: their values, history and conflicts, and the database as a whole.

use collective_types::identity::Actor;
use collective_types::name::{AttributeName, GroupName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::*;
use crate::Notes;

/// Attributes of nodes or of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Attributes {
    /// `collective.attributes/1`.
    pub schema: AttributesSchema,
    /// Whether they were read without quorum.
    pub stale: bool,
    /// How long ago quorum was last held, in milliseconds, if the attributes are stale.
    pub stale_for_ms: Option<u64>,
    /// One entry for each node, or one for the group.
    pub nodes: Vec<EntityAttributes>,
}

/// The attributes of one node or group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntityAttributes {
    /// The node or group.
    pub node: String,
    /// The attributes by name.
    pub attributes: std::collections::BTreeMap<AttributeName, AttributeValue>,
}

/// One value and its origin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttributeValue {
    /// The value; none for a known attribute without one.
    pub value: Option<String>,
    /// The expression that the value is computed from.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expression: Option<String>,
    /// Why the expression has no value for this node.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub problem: Option<String>,
    /// The group it is inherited from.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub inherited_from: Option<GroupName>,
    /// The member that wrote it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub written_by: Option<String>,
    /// The time of the write, RFC 3339 UTC.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub written_at: Option<String>,
}

/// The keys that decrypt all secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretKeys {
    /// `collective.secret-keys/1`.
    pub schema: SecretKeysSchema,
    /// The keys, each in base64.
    pub keys: Vec<TokenText>,
}

/// The database at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SavedDocuments {
    /// `collective.documents/1`.
    pub schema: DocumentsSchema,
    /// The time, RFC 3339 UTC.
    pub time: String,
    /// Whether this was answered without quorum.
    pub stale: bool,
    /// How long ago quorum was last held, in milliseconds, if this is stale.
    pub stale_for_ms: Option<u64>,
    /// The number of defined nodes.
    pub nodes: usize,
    /// The number of defined groups.
    pub groups: usize,
    /// The stable IDs of what has been renamed. The documents have only its names.
    #[serde(default)]
    pub renames: Renames,
    /// All documents, by number.
    pub documents: Vec<SavedDocument>,
}

/// One document of the database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SavedDocument {
    /// Its number, from 0 to 64. The last one has the groups and settings.
    pub document: u8,
    /// The heads that it had at that moment. It may have later changes, which were still being saved.
    pub heads: Vec<String>,
    /// The document in the format that Automerge 3 loads, in base64. Empty if it is broken.
    pub automerge: String,
}

/// A part of the old changes of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PastChanges {
    /// `collective.past-changes/1`.
    pub schema: PastChangesSchema,
    /// The changes, as docs/storage.md describes a block of the history, in base64.
    pub changes: String,
    /// The number of this part, if another one follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
    /// Whether this member lacks changes itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_some: bool,
}

/// The values that were written for one node or group, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct History {
    /// `collective.history/1`.
    pub schema: HistorySchema,
    /// Whether it was read without quorum.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub stale: bool,
    /// The node or group.
    pub node: String,
    /// One entry for each value that was written.
    pub written: Vec<PastValue>,
    /// Up to when changes may be missing: they are too old, or were made while this member was away.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub incomplete_until: Option<String>,
}

/// One value that was written to an attribute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PastValue {
    /// The attribute. `exists` means that the node or group was defined or, without a value, removed. If it got or
    /// gave up its name by a rename, the same change also has `renamed-from` or `renamed-to`, with the other name.
    pub attribute: String,
    /// The value as it was typed; none if it was cleared.
    pub value: Option<String>,
    /// For the `nodes` of a group: whether the nodes in the value were added or removed.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub edit: Option<ListEdit>,
    /// For a secret, whose value is not shown: the sealed text, which can be written again.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub sealed: Option<String>,
    /// The member that wrote it.
    pub written_by: String,
    /// The user of that member who requested the write; none if the member wrote on its own, or an older release did.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub user: Option<String>,
    /// The command that requested the write.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub command: Option<String>,
    /// The time of the write, RFC 3339 UTC.
    pub written_at: String,
    /// The change that includes the write. It is the same for everything that one command wrote here.
    pub change: String,
}

/// How items of a list were changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ListEdit {
    /// They were added.
    Added,
    /// They were removed.
    Removed,
}

impl History {
    /// The attribute name that stands for the node or group itself, when it was defined or removed.
    pub const EXISTS: &str = "exists";
    /// The attribute name whose value is the name that the node or group had before a rename.
    pub const RENAMED_FROM: &str = "renamed-from";
    /// The attribute name whose value is the name for which the node or group gave up this one.
    pub const RENAMED_TO: &str = "renamed-to";
}

/// How to undo a change of one node or group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UndoPlan {
    /// `collective.undo/1`.
    pub schema: UndoSchema,
    /// The node or group.
    pub node: String,
    /// The change to undo.
    pub change: String,
    /// The same change, with a label that is the same for every node and group. The command that undoes it is sent as
    /// `attrib undo LABEL`, so that the next undo skips both.
    pub undoes: String,
    /// What would be done, in one sentence.
    pub message: String,
    /// Notes for users: what stays as it is, and why.
    #[serde(flatten)]
    pub notes: Notes,
    /// The requests to send to a member, in this order.
    pub requests: Vec<Request>,
    /// The header `collective-precondition` for the first request, which then fails if the node or group has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub precondition: Option<String>,
    /// The number of nodes whose values are restored, if a whole change is undone.
    #[serde(default)]
    pub nodes: usize,
    /// The author and time of the change, and the part that is reverted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undone: Option<Undone>,
}

/// The change that an undo reverts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Undone {
    /// What the change did, in few words. Secrets are hidden.
    pub what: String,
    /// The user who requested it; none if the member wrote on its own, or an older release did.
    pub user: Option<String>,
    /// The member that wrote it.
    pub written_by: String,
    /// The time of the write, RFC 3339 UTC.
    pub written_at: String,
    /// The actor ID of that member, which is resolved to its name.
    #[serde(skip)]
    pub actor: Option<Actor>,
}

/// The values that concurrent writers left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Conflicts {
    /// `collective.conflicts/1`.
    pub schema: ConflictsSchema,
    /// Whether they were read without quorum.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub stale: bool,
    /// One entry for each attribute in conflict.
    pub conflicts: Vec<Conflict>,
}

/// One attribute with several values. Reads return the first one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Conflict {
    /// The node or group.
    pub node: String,
    /// The attribute.
    pub attribute: String,
    /// Its values.
    pub values: Vec<AttributeValue>,
}

impl UndoPlan {
    /// Replaces the ID of the change's author with the name of that member.
    #[must_use]
    pub fn with_author(mut self, name_of: impl FnOnce(Actor) -> String) -> Self {
        if let Some(undone) = &mut self.undone {
            undone.written_by = undone.actor.take().map(name_of).unwrap_or_default();
        }
        self
    }
}
