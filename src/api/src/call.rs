//! Typed calls: one struct per request, which names the type of its response.
//!
//! A call converts into the [`Request`] of the same name, so the JSON is the same. A caller gets the response that it
//! expects, or a [`Refusal`], without matching on [`Response`].
//!
//! ```
//! use collective_api::call::{self, Call};
//! use collective_api::{Nodes, Request, Response};
//!
//! let request: Request = call::ListNodes { nodes: None, stale: false }.into();
//! assert_eq!(request.kind(), "list-nodes");
//! let nodes: Result<Nodes, _> = call::ListNodes::parse(Response::Nodes(Nodes::default()));
//! assert!(nodes.is_ok());
//! ```

use std::collections::BTreeMap;

use collective_types::name::{GroupName, MemberName, NodeName, SiteName};
use collective_types::roster::Role;
use schemars::{Schema, SchemaGenerator};

use crate::answers::{self, NamedKeys, WithNamedKeys};
use crate::{
    ConsoleAsk, ErrorCode, EventKind, Grantee, Import, LogFilter, Person, Refusal, Request, Response, Right, Target,
    TokenText, Wait,
};

/// A request whose response has a known type.
pub trait Call: Into<Request> {
    /// The response if the request succeeds.
    type Output: TryFrom<Response, Error = Refusal>;

    /// Extracts the output from a response.
    ///
    /// # Errors
    /// The member's refusal, or [`unexpected_response`] if the response is of another type.
    fn parse(response: Response) -> Result<Self::Output, Refusal> {
        response.try_into()
    }
}

/// Returns the error for a response that does not fit its request.
pub fn unexpected_response() -> Refusal {
    Refusal::new(ErrorCode::Internal, "unexpected response from the daemon", "this is a bug; please report it")
}

/// Declares each variant of [`Response`] with the requests that it answers.
macro_rules! calls {
    (@struct $name:ident) => {
        #[doc = concat!("The typed form of [`Request::", stringify!($name), "`].")]
        #[derive(Clone, Debug)]
        pub struct $name;
    };
    (@struct $name:ident { $($field:ident: $type:ty),+ }) => {
        #[doc = concat!("The typed form of [`Request::", stringify!($name), "`], which documents the fields.")]
        #[derive(Clone, Debug)]
        #[allow(missing_docs)]
        pub struct $name { $(pub $field: $type),+ }
    };
    ($($variant:ident($output:ty) <= [$($name:ident $({ $($field:ident: $type:ty),+ })?),* $(,)?];)+) => {
        /// Returns the schema of the variant of [`Response`] that answers a request.
        fn variant_schema(request: &str, generator: &mut SchemaGenerator) -> Schema {
            match request {
                $($(stringify!($name) => generator.subschema_for::<$output>(),)*)+
                "Import" => generator.subschema_for::<<Import as Call>::Output>(),
                "Console" => generator.subschema_for::<<ConsoleAsk as Call>::Output>(),
                _ => generator.subschema_for::<Response>(),
            }
        }
    $(
        impl TryFrom<Response> for $output {
            type Error = Refusal;

            fn try_from(response: Response) -> Result<Self, Refusal> {
                match response {
                    Response::$variant(output) => Ok(output),
                    Response::Error(refused) => Err(refused.error),
                    _ => Err(unexpected_response()),
                }
            }
        }
        $(
            calls!(@struct $name $({ $($field: $type),+ })?);

            impl From<$name> for Request {
                fn from($name $({ $($field),+ })?: $name) -> Self {
                    Self::$name $({ $($field),+ })?
                }
            }

            impl Call for $name {
                type Output = $output;
            }
        )*
    )+};
}

calls! {
    Show(crate::Show) <= [Show];
    Status(Box<crate::Status>) <= [Status];
    Members(crate::Members) <= [Members { expression: Option<String> }];
    View(crate::View) <= [View];
    Quorum(crate::QuorumReport) <= [Quorum { without: Option<String> }];
    Ping(crate::Ping) <= [Ping { member: MemberName }];
    Invited(crate::Invited) <= [Invite { name: MemberName, role: Role, ttl_ms: u64, uses: u32 }];
    Invites(crate::Invites) <= [Invites];
    Attributes(crate::Attributes) <= [
        Attributes { target: Target, names: Vec<String>, blame: bool, stale: bool },
        AttributesAt { target: Target, names: Vec<String>, at_ms: u64, stale: bool },
        GroupAttributes { stale: bool },
        VoterSettings,
        ProfileVersions { job: Option<String> },
        Revisions { nodes: Option<String> },
        FindNodes { text: String, names: Vec<String>, partial: bool, stale: bool },
        Reveal { target: Target, names: Vec<String>, blame: bool, stale: bool },
    ];
    SecretKeys(crate::SecretKeys) <= [SecretKeys];
    Documents(crate::SavedDocuments) <= [Documents { stale: bool }];
    PastChanges(crate::PastChanges) <= [PastChanges { document: u8, after: u64, if_whole: bool }];
    History(crate::History) <= [History { target: Target, names: Vec<String>, stale: bool }];
    UndoPlan(crate::UndoPlan) <= [PlanUndo { target: Target, names: Vec<String>, change: Option<String> }];
    Conflicts(crate::Conflicts) <= [Conflicts { nodes: Option<String>, groups: bool, stale: bool }];
    Nodes(crate::Nodes) <= [
        ListNodes { nodes: Option<String>, stale: bool },
        Expand { expression: String, stale: bool }
    ];
    Groups(crate::Groups) <= [ListGroups { stale: bool }];
    Resources(crate::FoundResources) <= [];
    Renames(crate::Renames) <= [Renames];
    DeclaredInventory(crate::DeclaredInventory) <= [DeclaredInventory { nodes: Option<String>, stale: bool }];
    Managers(crate::Managers) <= [Managers { nodes: Option<String>, why: bool }];
    Balance(crate::Balance) <= [PlanBalance { nodes: Option<String> }];
    Forecast(crate::Forecast) <= [WhatIf { lose: Vec<MemberName> }];
    Events(crate::Events) <= [Events { after: Option<u64>, kinds: Vec<EventKind>, limit: Option<usize> }];
    Actions(crate::Actions) <= [Actions];
    Machines(crate::Machines) <= [Machines { nodes: Option<String>, each: bool }, Changing { nodes: Option<String> }];
    Rights(crate::Rights) <= [Rights { person: Option<Person>, right: Option<Right>, nodes: Option<String> }];
    Log(crate::Log) <= [Log { nodes: Option<String>, since_ms: u64, last: Option<usize>, filter: LogFilter }];
    Ran(crate::Ran) <= [
        Run {
            nodes: String, action: String, arguments: Vec<String>, number: Option<u64>, anyway: bool,
            part_of: Option<NodeName>
        },
        Running { member: MemberName },
        HandOver { nodes: Vec<NodeName>, to: MemberName, wait: bool },
    ];
    RunSoFar(crate::RunSoFar) <= [RunSoFar { number: u64, after: usize }];
    Jobs(crate::StoredJobs) <= [
        SubmitJob { job: Box<crate::JobSpec>, idempotency_key: Option<String> },
        ControlJob { job: String, order: crate::JobOrder },
        AbortJob { job: String },
        RetryJobNodes { job: String, nodes: Option<String>, skip_step: bool },
        Jobs { job: Option<String>, nodes: bool, stale: bool },
    ];
    JobOutput(crate::JobOutput) <= [JobOutput { job: String, after: u64 }];
    Console(crate::ConsoleText) <= [];
    ConsoleLog(crate::ConsoleLog) <= [ConsoleLog { node: NodeName, since: String, last: usize }];
    Profiles(crate::Profiles) <= [Profiles];
    ProfileSettings(crate::ProfileSettings) <= [
        ProfileSettings { profile: Option<String>, version: Option<String>, nodes: Option<String> },
    ];
    Deployments(crate::Deployments) <= [Deployments { nodes: Option<String> }];
    BootVersion(crate::BootVersion) <= [BootVersion];
    BootNodes(crate::BootNodes) <= [BootNodes { member: MemberName, known: Vec<u64> }];
    BootSettings(crate::BootSettings) <= [BootSettings { node: NodeName, ticket: Option<TokenText> }];
    Discovered(crate::Discovered) <= [Discover, Sightings, Scan { network: Option<String>, routed: bool }];
    Tokens(crate::Tokens) <= [Tokens];
    CreatedToken(crate::CreatedToken) <= [
        CreateToken { name: String, rights: Vec<Right>, nodes: Option<String>, ttl_ms: u64 },
    ];
    Endpoint(crate::Endpoint) <= [Endpoint];
    Done(crate::Done) <= [
        Converge,
        Configuration, Capabilities,
        CheckExclusions { nodes: String, for_change: bool },
        May { question: Box<Request> },
        Preview { question: Box<Request> },
        Init { name: Option<MemberName>, advertise: Option<String> },
        Gencert { rotate: bool },
        RevokeInvite { name: MemberName },
        Join { server: Option<String>, token: TokenText, replace: bool, wait_ms: u64 },
        Leave,
        Delete { member: MemberName, force: bool, dry_run: bool },
        SetRole { member: MemberName, role: Role },
        SetTiming { profile: String, force: bool },
        AddSite { site: SiteName, members: String, nodes: String, dry_run: bool },
        ChangeSite { site: SiteName, members: Option<String>, nodes: Option<String>, dry_run: bool },
        EndSite { site: SiteName, is_gone: bool, dry_run: bool },
        RenameMember { member: MemberName, to: MemberName },
        SetAddresses { member: MemberName, addresses: Vec<String> },
        Drain { member: MemberName, drain: bool, now: bool },
        Voters { ideal: Option<usize>, replace_after_ms: Option<u64> },
        ShareAction { action: String, definition: Option<String>, dry_run: bool },
        ShareHook { hook: String, script: Option<String> },
        Grant { to: Grantee, rights: Vec<Right>, nodes: Option<String> },
        Revoke { from: Grantee, rights: Vec<Right>, nodes: Option<String> },
        RestoreSettings { settings: BTreeMap<String, String>, dry_run: bool },
        RestoreRevisions {
            settings: BTreeMap<String, String>, records: BTreeMap<NodeName, BTreeMap<String, String>>, dry_run: bool
        },
        AuditFiles,
        AuditFile { file: String },
        AuditRanges { split: Vec<String>, fetch: Vec<String> },
        RestoreAuditFile { collective: String, content: String },
        FinishAuditRestore,
        Retention,
        SetRetention { history_days: Option<u64>, audit_log_days: Option<u64>, audit_log_mib: Option<u64> },
        Undo { change: String, nodes: Option<String>, dry_run: bool },
        SetAttributes {
            target: Target,
            assignments: Vec<String>,
            clear: Vec<String>,
            wait: Wait,
            dry_run: bool,
            yes: bool
        },
        SetAttributesIf {
            conditions: Vec<String>,
            target: Target,
            assignments: Vec<String>,
            clear: Vec<String>,
            wait: Wait,
            dry_run: bool,
            yes: bool
        },
        DefineNodes { nodes: String, assignments: Vec<String> },
        RemoveNodes { nodes: String, dry_run: bool, yes: bool },
        RenameNode { node: NodeName, to: NodeName },
        DefineGroups { groups: String, assignments: Vec<String> },
        RemoveGroups { groups: String, dry_run: bool },
        RenameGroup { group: GroupName, to: GroupName },
        Move { nodes: String, to: MemberName, dry_run: bool },
        Reserve { nodes: String, for_ms: u64, reason: String },
        Release { nodes: String, anyway: bool },
        AddProfile { profile: crate::OsProfile },
        AddProfileForDeployment { profile: crate::OsProfile },
        StageProfile { profile: crate::OsProfile },
        RemoveProfile { profile: String },
        Deploy { nodes: String, profile: String, anyway: bool, dry_run: bool },
        CancelDeployment { nodes: String },
        StartInstallation { node: NodeName, client: crate::BootClient, ticket: TokenText },
        StartBoot { node: NodeName, client: crate::BootClient, ticket: TokenText, version: Option<String> },
        ExpireDeployment { node: NodeName },
        TrustHostKeys { nodes: String },
        RollBackProfile { profile: String, version: Option<String>, system: bool, overlay: bool },
        ReleaseProfile { profile: String },
        AddOverlayToAllVersions { profile: crate::OsProfile },
        RecordSync { node: NodeName, revision: String, omitted: String },
        RecordAuthority { node: NodeName, public_key: String },
        AllowPrivateFiles { profile: String, nodes: String },
        RecordOverlayGroups { profile: String, sha256: String, groups: Vec<GroupName> },
        ReportInstallation { node: NodeName, ticket: TokenText, report: crate::InstallerReport },
        LeaseAddress { hwaddr: [u8; 6], address: std::net::Ipv4Addr, declined: bool },
        RegisterBootNetworks {
            networks: Vec<String>, pools: Vec<[std::net::Ipv4Addr; 2]>, dns: Option<crate::NameServer>
        },
        RegisterBootServer { addresses: Vec<std::net::SocketAddr> },
        ForgetSightings,
        ReportSightings { sightings: Vec<crate::Sighting> },
        Adopt { machines: Vec<crate::Adoption>, replace: bool, dry_run: bool },
        Claim { node: NodeName, assignments: Vec<String> },
        RevokeToken { name: String },
    ];
}

/// A call whose output is its type in [`answers`], instead of the response that carries that.
///
/// ```
/// use collective_api::Response;
/// use collective_api::call::{self, Call, Decoded};
///
/// let response = Response::done("history: 400d; audit log: 730d, up to 256 MiB per series");
/// let retention = Decoded::<call::Retention>::parse(response);
/// assert_eq!(retention.map(|retention| retention.audit_log_days), Ok(730));
/// ```
#[derive(Clone, Debug)]
pub struct Decoded<C>(pub C);

impl<C: Call> From<Decoded<C>> for Request {
    fn from(decoded: Decoded<C>) -> Self {
        decoded.0.into()
    }
}

/// Declares the requests that have a type of the same name in [`answers`].
macro_rules! answers {
    (with_named_keys: [$($named:ident),+ $(,)?], others: [$($other:ident),+ $(,)?] $(,)?) => {
        $(impl Call for Decoded<$named> {
            type Output = answers::$named;
        })+
        $(impl Call for Decoded<$other> {
            type Output = answers::$other;
        })+

        pub(crate) fn named_keys(request: &Request) -> Option<NamedKeys> {
            match request {
                $(Request::$named { .. } => Some(answers::fields_of::<answers::$named>),)+
                _ => None,
            }
        }

        /// Returns the schema of the response to a request, given the name of its variant.
        pub(crate) fn response_schema(request: &str, generator: &mut SchemaGenerator) -> Schema {
            match request {
                $(stringify!($named) => {
                    generator.subschema_for::<WithNamedKeys<<$named as Call>::Output, answers::$named>>()
                })+
                _ => variant_schema(request, generator),
            }
        }
    };
}

answers! {
    // The HTTP API adds the fields of these to their responses.
    with_named_keys: [AuditFiles, Retention, VoterSettings],
    others: [AuditFile, AuditRanges, Capabilities, Configuration, ProfileVersions, Revisions],
}

impl From<Import> for Request {
    fn from(import: Import) -> Self {
        Self::Import(import)
    }
}

impl Call for Import {
    type Output = crate::Done;
}

impl From<ConsoleAsk> for Request {
    fn from(console: ConsoleAsk) -> Self {
        Self::Console(console)
    }
}

impl Call for ConsoleAsk {
    type Output = crate::ConsoleText;
}

/// The typed form of [`Request::At`]: a call that another member answers.
#[derive(Clone, Debug)]
pub struct At<C> {
    /// The member.
    pub member: MemberName,
    /// The call.
    pub call: C,
}

impl<C: Call> From<At<C>> for Request {
    fn from(at: At<C>) -> Self {
        Self::At { member: at.member, question: Box::new(at.call.into()) }
    }
}

impl<C: Call> Call for At<C> {
    type Output = C::Output;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_and_a_response_of_another_type_are_errors() {
        let refusal = Refusal::new(ErrorCode::NoQuorum, "no quorum", "");
        assert_eq!(ListNodes::parse(refusal.clone().into()), Err(refusal));
        assert_eq!(ListNodes::parse(Response::done("ok")), Err(unexpected_response()));
        assert_eq!(Leave::parse(Response::done("ok")).map(|done| done.message), Ok("ok".to_owned()));
    }
}
