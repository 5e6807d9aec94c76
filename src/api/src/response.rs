//! The list of all answers, from which the enum `Response` and its conversions are generated.

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_json::value::RawValue;

#[cfg(doc)]
use crate::Request;
use crate::call::unexpected_response;
use crate::{Done, Refusal, Refused, answers};

/// Declares the enum. A row has the variant, the answer in it, and the type of that answer's `schema` key.
macro_rules! responses {
    (
        $($(#[$doc:meta])+ $variant:ident($answer:ty): $schema:ty,)+
        @internal
        $($(#[$internal_doc:meta])+ $internal:ident($internal_answer:ty),)+
    ) => {
        /// The response of a member.
        #[derive(Clone, Debug, PartialEq, Eq, JsonSchema)]
        #[schemars(untagged)]
        pub enum Response {
            /// The request failed or was refused.
            Error(Refused),
            $($(#[$doc])+ $variant($answer),)+
            $($(#[$internal_doc])+ #[schemars(skip)] $internal($internal_answer),)+
        }

        impl Response {
            /// Decodes the answer whose `schema` key has this value.
            pub(crate) fn decode(schema: &str, text: &[u8]) -> Result<Self, serde_json::Error> {
                match schema {
                    $(<$schema>::WORD => serde_json::from_slice(text).map(Self::$variant),)+
                    _ => Err(de::Error::custom(format!("unknown schema {schema:?}"))),
                }
            }
        }

        impl Serialize for Response {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self {
                    Self::Error(refused) => refused.serialize(serializer),
                    $(Self::$variant(answer) => answer.serialize(serializer),)+
                    $(Self::$internal(_))|+ => Err(ser::Error::custom("this response has no JSON form")),
                }
            }
        }

        $(conversions!($variant, $answer);)+
        $(conversions!($internal, $internal_answer);)+
    };
}

/// Lets an answer be the output of a call.
macro_rules! conversions {
    ($variant:ident, $answer:ty) => {
        impl From<$answer> for Response {
            fn from(answer: $answer) -> Self {
                Self::$variant(answer)
            }
        }

        impl TryFrom<Response> for $answer {
            type Error = Refusal;

            fn try_from(response: Response) -> Result<Self, Refusal> {
                match response {
                    Response::$variant(answer) => Ok(answer),
                    Response::Error(refused) => Err(refused.error),
                    _ => Err(unexpected_response()),
                }
            }
        }
    };
}

responses! {
    /// The response to [`Request::Show`].
    Show(crate::Show): crate::ShowSchema,
    /// The response to [`Request::Status`].
    Status(Box<crate::Status>): crate::StatusSchema,
    /// The response to [`Request::Members`].
    Members(crate::Members): crate::MembersSchema,
    /// The response to [`Request::View`].
    View(crate::View): crate::ViewSchema,
    /// The response to [`Request::Quorum`].
    Quorum(crate::QuorumReport): crate::QuorumSchema,
    /// The response to [`Request::Ping`].
    Ping(crate::Ping): crate::PingSchema,
    /// The response to [`Request::Invite`].
    Invited(crate::Invited): crate::InviteSchema,
    /// The response to [`Request::Invites`].
    Invites(crate::Invites): crate::InvitesSchema,
    /// The response to [`Request::Attributes`], [`Request::AttributesAt`], [`Request::FindNodes`] and
    /// [`Request::Reveal`].
    Attributes(crate::Attributes): crate::AttributesSchema,
    /// The response to [`Request::SecretKeys`].
    SecretKeys(crate::SecretKeys): crate::SecretKeysSchema,
    /// The response to [`Request::Documents`].
    Documents(crate::SavedDocuments): crate::DocumentsSchema,
    /// The response to [`Request::PastChanges`].
    PastChanges(crate::PastChanges): crate::PastChangesSchema,
    /// The response to [`Request::History`].
    History(crate::History): crate::HistorySchema,
    /// The response to [`Request::PlanUndo`].
    UndoPlan(crate::UndoPlan): crate::UndoSchema,
    /// The response to [`Request::Conflicts`].
    Conflicts(crate::Conflicts): crate::ConflictsSchema,
    /// The response to [`Request::ListNodes`] and [`Request::Expand`].
    Nodes(crate::Nodes): crate::NodesSchema,
    /// The response to [`Request::ListGroups`].
    Groups(crate::Groups): crate::GroupsSchema,
    /// The response to [`Request::Managers`].
    Managers(crate::Managers): crate::ManagersSchema,
    /// The response to [`Request::PlanBalance`].
    Balance(crate::Balance): crate::BalanceSchema,
    /// The response to [`Request::WhatIf`].
    Forecast(crate::Forecast): crate::ForecastSchema,
    /// The response to [`Request::Events`].
    Events(crate::Events): crate::EventsSchema,
    /// The response to [`Request::Actions`].
    Actions(crate::Actions): crate::ActionsSchema,
    /// The response to [`Request::Machines`] and [`Request::Changing`].
    Machines(crate::Machines): crate::MachinesSchema,
    /// The response to [`Request::Rights`].
    Rights(crate::Rights): crate::RightsSchema,
    /// The response to [`Request::Log`].
    Log(crate::Log): crate::LogSchema,
    /// The response to [`Request::Run`] and [`Request::HandOver`].
    Ran(crate::Ran): crate::RunSchema,
    /// The response to [`Request::RunSoFar`].
    RunSoFar(crate::RunSoFar): crate::RunSoFarSchema,
    /// The response to [`Request::SubmitJob`], [`Request::ControlJob`] and [`Request::Jobs`].
    Jobs(crate::StoredJobs): crate::StoredJobsSchema,
    /// The response to [`Request::JobOutput`].
    JobOutput(crate::JobOutput): crate::JobOutputSchema,
    /// The response to [`Request::Console`].
    Console(crate::ConsoleText): crate::consoles::ConsoleSchema,
    /// The response to [`Request::ConsoleLog`].
    ConsoleLog(crate::ConsoleLog): crate::consoles::ConsoleLogSchema,
    /// The response to [`Request::Renames`].
    Renames(crate::Renames): crate::RenamesSchema,
    /// The response to [`Request::DeclaredInventory`].
    DeclaredInventory(crate::DeclaredInventory): crate::DeclaredInventorySchema,
    /// The response to [`Request::Profiles`].
    Profiles(crate::Profiles): crate::ProfilesSchema,
    /// The response to [`Request::ProfileSettings`].
    ProfileSettings(crate::ProfileSettings): crate::ProfileSettingsSchema,
    /// The response to [`Request::Deployments`].
    Deployments(crate::Deployments): crate::DeploymentsSchema,
    /// The response to [`Request::BootVersion`].
    BootVersion(crate::BootVersion): crate::BootVersionSchema,
    /// The response to [`Request::BootNodes`].
    BootNodes(crate::BootNodes): crate::BootNodesSchema,
    /// The response to [`Request::BootSettings`].
    BootSettings(crate::BootSettings): crate::BootSettingsSchema,
    /// The response to [`Request::Discover`], [`Request::Sightings`] and [`Request::Scan`].
    Discovered(crate::Discovered): crate::DiscoveredSchema,
    /// The response to [`Request::Tokens`].
    Tokens(crate::Tokens): crate::TokensSchema,
    /// The response to [`Request::CreateToken`].
    CreatedToken(crate::CreatedToken): crate::CreatedTokenSchema,
    /// The response to [`Request::Endpoint`].
    Endpoint(crate::Endpoint): crate::EndpointSchema,
    /// The response to [`Request::Retention`].
    Retention(answers::Retention): answers::RetentionSchema,
    /// The response to [`Request::VoterSettings`].
    VoterSettings(answers::VoterSettings): answers::VoterSettingsSchema,
    /// The response to [`Request::Revisions`].
    Revisions(answers::Revisions): answers::RevisionsSchema,
    /// The response to [`Request::ProfileVersions`].
    ProfileVersions(answers::ProfileVersions): answers::ProfileVersionsSchema,
    /// The response to all requests that change something.
    Done(Done): crate::DoneSchema,

    // These have no JSON form.
    @internal
    /// The response to [`Request::Overview`].
    Overview(crate::Overview),
    /// The response to [`Request::Resources`].
    Resources(crate::FoundResources),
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

impl<'de> Deserialize<'de> for Response {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Box::<RawValue>::deserialize(deserializer)?;
        Self::from_json(text.get().as_bytes()).map_err(de::Error::custom)
    }
}
