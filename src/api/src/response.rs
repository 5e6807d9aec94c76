//! The `Response` enum, with one variant for each JSON response format.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use super::Request;
use super::{
    Actions, Attributes, Balance, Conflicts, ConsoleLog, ConsoleText, Done, Events, Forecast, Groups, History, Invited,
    Invites, Log, Machines, Managers, Members, Nodes, Overview, PastChanges, Ping, QuorumReport, Ran, Refusal, Refused,
    Rights, RunSoFar, SavedDocuments, SecretKeys, Show, Status, UndoPlan, View, answers,
};

/// The response of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Response {
    /// The request failed or was refused.
    Error(Refused),
    /// The response to [`Request::Show`].
    Show(Show),
    /// The response to [`Request::Status`].
    Status(Box<Status>),
    /// The response to [`Request::Members`].
    Members(Members),
    /// The response to [`Request::View`].
    View(View),
    /// The response to [`Request::Quorum`].
    Quorum(QuorumReport),
    /// The response to [`Request::Ping`].
    Ping(Ping),
    /// The response to [`Request::Invite`].
    Invited(Invited),
    /// The response to [`Request::Invites`].
    Invites(Invites),
    /// The response to [`Request::Attributes`], [`Request::AttributesAt`], [`Request::FindNodes`] and
    /// [`Request::Reveal`].
    Attributes(Attributes),
    /// The response to [`Request::SecretKeys`].
    SecretKeys(SecretKeys),
    /// The response to [`Request::Documents`].
    Documents(SavedDocuments),
    /// The response to [`Request::PastChanges`].
    PastChanges(PastChanges),
    /// The response to [`Request::History`].
    History(History),
    /// The response to [`Request::PlanUndo`].
    UndoPlan(UndoPlan),
    /// The response to [`Request::Conflicts`].
    Conflicts(Conflicts),
    /// The response to [`Request::ListNodes`] and [`Request::Expand`].
    Nodes(Nodes),
    /// The response to [`Request::ListGroups`].
    Groups(Groups),
    /// The response to [`Request::Managers`].
    Managers(Managers),
    /// The response to [`Request::PlanBalance`].
    Balance(Balance),
    /// The response to [`Request::WhatIf`].
    Forecast(Forecast),
    /// The response to [`Request::Events`].
    Events(Events),
    /// The response to [`Request::Actions`].
    Actions(Actions),
    /// The response to [`Request::Machines`] and [`Request::Changing`].
    Machines(Machines),
    /// The response to [`Request::Overview`]. It has no JSON form.
    #[serde(skip)]
    Overview(Overview),
    /// The response to [`Request::Resources`]. It has no JSON form.
    #[serde(skip)]
    Resources(crate::FoundResources),
    /// The response to [`Request::Rights`].
    Rights(Rights),
    /// The response to [`Request::Log`].
    Log(Log),
    /// The response to [`Request::Run`] and [`Request::HandOver`].
    Ran(Ran),
    /// The response to [`Request::RunSoFar`].
    RunSoFar(RunSoFar),
    /// The response to [`Request::SubmitJob`], [`Request::ControlJob`] and [`Request::Jobs`].
    Jobs(crate::StoredJobs),
    /// The response to [`Request::JobOutput`].
    JobOutput(crate::JobOutput),
    /// The response to [`Request::Console`].
    Console(ConsoleText),
    /// The response to [`Request::ConsoleLog`].
    ConsoleLog(ConsoleLog),
    /// The response to [`Request::Renames`].
    Renames(crate::Renames),
    /// The response to [`Request::DeclaredInventory`].
    DeclaredInventory(crate::DeclaredInventory),
    /// The response to [`Request::Profiles`].
    Profiles(crate::Profiles),
    /// The response to [`Request::ProfileSettings`].
    ProfileSettings(crate::ProfileSettings),
    /// The response to [`Request::Deployments`].
    Deployments(crate::Deployments),
    /// The response to [`Request::BootVersion`].
    BootVersion(crate::BootVersion),
    /// The response to [`Request::BootNodes`].
    BootNodes(crate::BootNodes),
    /// The response to [`Request::BootSettings`].
    BootSettings(crate::BootSettings),
    /// The response to [`Request::Discover`], [`Request::Sightings`] and [`Request::Scan`].
    Discovered(crate::Discovered),
    /// The response to [`Request::Tokens`].
    Tokens(crate::Tokens),
    /// The response to [`Request::CreateToken`].
    CreatedToken(crate::CreatedToken),
    /// The response to [`Request::Endpoint`].
    Endpoint(crate::Endpoint),
    /// The response to [`Request::Retention`].
    Retention(answers::Retention),
    /// The response to [`Request::VoterSettings`].
    VoterSettings(answers::VoterSettings),
    /// The response to [`Request::Revisions`].
    Revisions(answers::Revisions),
    /// The response to [`Request::ProfileVersions`].
    ProfileVersions(answers::ProfileVersions),
    /// The response to all requests that change something.
    Done(Done),
}

impl Response {
    /// Creates a response of one sentence.
    pub fn done(message: impl Into<String>) -> Self {
        Self::Done(Done { message: message.into(), ..Done::default() })
    }

    /// Creates the response to a write that found nothing to change.
    pub fn unchanged(message: impl Into<String>) -> Self {
        Self::Done(Done { message: message.into(), changed: Some(false), ..Done::default() })
    }
}

impl From<Refusal> for Response {
    fn from(error: Refusal) -> Self {
        Self::Error(Refused { error })
    }
}
