//! Audit records of changes: data that users wrote, and changes to members and their votes.

use collective_types::name::{MemberName, NodeName};
use collective_types::roster::{Member, Roster};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How something ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The change succeeded.
    #[default]
    Done,
    /// The change is in progress, or its outcome is unknown.
    Unknown,
    /// The change failed, at least in part.
    Failed,
}

/// The stored record of a change. It is written at the start, and again with the outcome. A change to many nodes has
/// several lines with the same `id`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ChangeLine {
    /// The change.
    pub id: String,
    /// The collective in which it was made. A member keeps its audit records when it joins another one.
    pub collective: String,
    /// When it began, in milliseconds since 1970.
    pub at_ms: u64,
    /// How long it took, in milliseconds.
    pub after_ms: u64,
    /// The requesting user; none for an automatic change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The member that received the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<MemberName>,
    /// The name of the request, or one of the constants of this type.
    pub request: String,
    /// The command, without its arguments.
    pub command: String,
    /// The noderange as it was typed, or the group or member.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// The other arguments of the request. Secrets are masked, and long values are truncated.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
    /// The nodes that it changed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// Their number, in all lines.
    pub total: usize,
    /// The groups that it changed, and those of the nodes that it removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// How many more requests of the same kind this line stands for.
    pub repeats: u64,
    /// The message that the user got, or will get if the change succeeds.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Its label in the history, if it wrote attributes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    /// The command that undoes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    /// How it ended; none at its beginning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
}

impl ChangeLine {
    /// The request name in the record of a roster change.
    pub const ROSTER: &str = "roster";
    /// The request name in the record of an access to secrets.
    pub const SECRETS: &str = "secrets";
    /// The request name in the record of a member or node outage, and the command name for its start.
    pub const OUTAGE: &str = "outage";
    /// The command name in the record of the end of an outage.
    pub const RECOVERY: &str = "recovery";
    /// The request name in a record that was rebuilt from a change, because that of its author was lost.
    pub const REBUILT: &str = "rebuilt";
    /// The text with which a roster record describes a member that has left or was deleted.
    pub(super) const GONE: &str = "is no member any more";

    /// Returns the differences between a roster and its predecessor, with the same IDs on every member.
    ///
    /// A member that has missed rosters gets no lines: it does not know when things happened, and others have noted
    /// them.
    pub fn of_roster(before: &Roster, after: &Roster) -> Vec<Self> {
        if (after.cluster, after.previous) != (before.cluster, before.hash()) {
            return Vec::new();
        }
        let gone = before.members().filter(|member| after.member(member.id).is_none());
        let gone = gone.map(|member| (member, Self::GONE.to_owned()));
        let changed = after.members().filter_map(|now| Some((now, difference(before.member(now.id), now)?)));
        let line = |(member, what): (&Member, String)| Self {
            id: format!("{}-{}", after.version, member.id),
            collective: after.cluster.to_string(),
            request: Self::ROSTER.to_owned(),
            command: "member".to_owned(),
            target: before.member(member.id).unwrap_or(member).name.to_string(),
            arguments: vec![what],
            message: format!("{} of {} members vote", after.voters().len(), after.len()),
            outcome: Some(Outcome::Done),
            ..Self::default()
        };
        gone.chain(changed).map(line).collect()
    }

    /// Returns whether another change sets the same attributes, to whatever values.
    pub fn has_same_attributes(&self, other: &Self) -> bool {
        self.arguments.iter().map(|text| attribute_in(text)).eq(other.arguments.iter().map(|text| attribute_in(text)))
    }

    /// Merges another change into this one: keeps the arguments that both share, and extends the duration to cover
    /// both.
    pub fn generalize(&mut self, other: &Self) {
        let until_ms = (self.at_ms + self.after_ms).max(other.at_ms + other.after_ms);
        self.at_ms = self.at_ms.min(other.at_ms);
        (self.after_ms, self.change, self.undo) = (until_ms - self.at_ms, None, None);
        if self.target != other.target {
            self.target.clear();
        }
        if !self.has_same_attributes(other) {
            self.arguments = vec!["...".to_owned()];
            return;
        }
        for (own, _) in self.arguments.iter_mut().zip(&other.arguments).filter(|(own, other)| own != other) {
            own.truncate(attribute_in(own).len());
            own.push_str("=...");
        }
    }

    /// Returns the text that searches match against.
    pub(super) fn text(&self) -> String {
        format!("{} {} {} {}", self.command, self.target, self.arguments.join(" "), self.message)
    }
}

/// Returns the attribute of an assignment, and any other argument as it is.
fn attribute_in(argument: &str) -> &str {
    argument.split_once('=').map_or(argument, |(attribute, _)| attribute)
}

/// Describes the change of a member. Returns `None` if it is unchanged, or has only dropped an old key.
fn difference(before: Option<&Member>, now: &Member) -> Option<String> {
    let Some(before) = before else { return Some(format!("joined as {}", now.role)) };
    if before.name != now.name {
        Some(format!("is now called {}", now.name))
    } else if before.is_voter() != now.is_voter() {
        Some(if now.is_voter() { "got a vote" } else { "lost its vote" }.to_owned())
    } else if before.role != now.role {
        Some(format!("has the role {} now", now.role))
    } else {
        now.fingerprints.iter().any(|key| !before.fingerprints.contains(key)).then(|| "got a new key".to_owned())
    }
}
