//! The core's inputs and outputs: events, effects, and the initial state of a member.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use collective_api::operation::ActionClass;
use collective_api::{ActionResult, AuditQuery, LoggedEvent, Request, Response};
use collective_db::{Documents, EncodedSnapshot, LogicalTime, PastBlock, Requester, ShardId, SnapshotDraft};
use collective_nodes::secrets::{self, MemberKey};
use collective_planner::action_results::ActionResults;
use collective_planner::jobs::rollout::reboots::Rebooted;
pub use collective_planner::planning::RequestId;
use collective_planner::planning::{PlanTask, Planned};
use collective_protocols::epoch::AcceptorState;
use collective_protocols::facts::{Facts, PeerRecord};
use collective_protocols::invite::{Invite, JoinAnswer, JoinHello, JoinProof};
use collective_protocols::lease::{OldDisk, Stamp};
use collective_protocols::message::{Delivery, Hello, Message};
use collective_protocols::record::Record;
use collective_protocols::routes::Routes;
use collective_types::identity::{Actor, Fingerprint, MemberId, SessionId};
use collective_types::invite_token::Seed;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::{Roster, Timing};
use collective_types::subnet::Subnet;
use collective_types::time::Instant;

/// Defines numeric ID types.
macro_rules! ids {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
        pub struct $name(pub u64);

        impl $name {
            /// Returns the next number.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }
    )*};
}

ids! {
    /// Identifies the join stream of one joiner; chosen by the daemon.
    JoinId;
    /// Identifies one run of an action; chosen by the core.
    InvocationId;
}

/// Identifies one save; chosen by the core. The store uses the same tickets.
pub type Ticket = u64;

/// The ID with which [`Effect::Extend`] addresses all hooks that act for nodes. Each continues as long as
/// [`CoreView::acts_until`](super::view::CoreView::acts_until) says for its node.
pub const EVERY_HOOK: InvocationId = InvocationId(0);

/// The voter settings of a member's own configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Intent {
    /// The wanted number of voters. It only counts on the member that founds the collective.
    pub ideal_voters: Option<usize>,
    /// Whether this member may be given a vote.
    pub volunteer: bool,
    /// The timing that the configuration sets, if any. The core only reports when the roster has another one.
    pub timing: Option<Timing>,
}

impl Default for Intent {
    fn default() -> Self {
        Self { ideal_voters: None, volunteer: true, timing: None }
    }
}

/// The facts about this host that only the daemon knows, mostly problems. The core adds them to its health checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineTrouble {
    /// The address to listen on, if this machine does not have it. No other member can then be reached.
    pub missing_address: Option<IpAddr>,
    /// Why this member has not joined the collective of its seeds.
    pub not_joined: Option<String>,
    /// The disk space of databases that were set aside and are no longer needed, if it is large.
    pub set_aside: Option<String>,
    /// How many megabytes its history takes on disk.
    pub history_mb: u64,
    /// The hash over its hooks and its own actions, which others compare with theirs.
    pub files: [u8; 8],
    /// Whether it has each item of the local setup, which others compare with theirs.
    pub setup: BTreeMap<String, bool>,
}

/// An input of the core.
#[derive(Clone, Debug)]
pub enum Event {
    /// The time requested by an earlier [`Effect::WakeAt`] has come. A stale wake-up does no harm.
    Wake,
    /// A link to the member with this key is up, and its hello was received.
    LinkUp {
        /// The member's key.
        peer: Fingerprint,
        /// The member's address.
        address: SocketAddr,
        /// The member's hello.
        hello: Hello,
    },
    /// The link to the member with this key is down.
    LinkDown {
        /// The member's key.
        peer: Fingerprint,
        /// The reason, as text.
        reason: String,
    },
    /// A peer reported that this member was removed from the roster (R8).
    Removed {
        /// Who removed it and when, as text.
        notice: String,
    },
    /// A frame from the member with this key was received.
    Received {
        /// The member's key.
        peer: Fingerprint,
        /// The frame.
        message: Message,
    },
    /// Gossip delivered a member's facts.
    Gossip {
        /// The member's key.
        peer: Fingerprint,
        /// The facts that it publishes about itself.
        facts: Facts,
    },
    /// Gossip ended by itself. It can start again once this member has an incarnation that it has not published yet.
    GossipEnded,
    /// Dialling the member with this key failed, for a different reason than before.
    Unreachable {
        /// The member's key.
        peer: Fingerprint,
        /// The reason, as text.
        reason: String,
    },
    /// This member's own addresses changed.
    Addresses {
        /// The addresses, the best first.
        addresses: Vec<SocketAddr>,
        /// Host names that resolve to this member, `host:port`.
        names: Vec<String>,
    },
    /// The networks in which this member publishes addresses changed.
    Networks(OwnNetworks),
    /// The current reachability of the members that have several addresses.
    Routes(Routes),
    /// Saves are durable.
    Saved {
        /// Their tickets, in the order in which the saves were requested.
        tickets: Vec<Ticket>,
    },
    /// A save failed, for example because the disk is full. Nothing of it was stored.
    NotSaved {
        /// The ticket of the save.
        ticket: Ticket,
        /// The reason, as text.
        reason: String,
    },
    /// An administrator sent a request.
    Request {
        /// The id to reply to.
        id: RequestId,
        /// The request.
        request: Request,
        /// The requester recorded with a change; none for the daemon's own requests.
        requester: Option<Requester>,
        /// How long the requester waits, in milliseconds.
        within_ms: u64,
        /// Fresh random bytes for the secret of an invitation.
        entropy: Box<[u8; 40]>,
    },
    /// The task of an [`Effect::Plan`] is done.
    Planned {
        /// The id of the request.
        id: RequestId,
        /// The result of the task.
        plan: Planned,
    },
    /// The draft of an [`Effect::EncodeSnapshot`] is encoded.
    SnapshotEncoded(Box<EncodedSnapshot>),
    /// The client of a [`Request`] has left.
    Abandoned {
        /// The id of the request.
        id: RequestId,
    },
    /// The problems of this host have changed.
    Machine {
        /// The current state.
        trouble: MachineTrouble,
    },
    /// Old changes of a document have arrived from another member, to backfill the history.
    Past {
        /// The document.
        shard: ShardId,
        /// The changes, if there are any.
        changes: Option<PastBlock>,
        /// If nothing is missing any more: the number of the last loss that this repairs, or 0 if there was none.
        mends: Option<u64>,
    },
    /// The history of these documents lost changes, because the disk was almost full.
    PastLost {
        /// The number of the last loss of each.
        losses: BTreeMap<ShardId, u64>,
    },
    /// A joiner opened a join stream.
    JoinHello {
        /// The id to reply to.
        id: JoinId,
        /// The joiner's hello.
        hello: JoinHello,
    },
    /// A joiner sent its proof of invitation, which may be invalid.
    JoinProof {
        /// The id to reply to.
        id: JoinId,
        /// The proof.
        proof: JoinProof,
        /// The key that the joiner presented.
        peer: Fingerprint,
        /// The TLS exporter value that binds the proof to this connection.
        exporter: [u8; 32],
        /// The joiner's address.
        address: SocketAddr,
    },
    /// An action that ran here has ended.
    JobDone {
        /// The invocation.
        id: InvocationId,
        /// Its result.
        result: ActionResult,
    },
    /// A service has started or ended here.
    Service {
        /// The id of its [`Effect::Serve`].
        id: InvocationId,
        /// The new state of the service.
        news: ServiceNews,
    },
    /// The daemon now uses this key of this member, after [`Effect::SwitchIdentity`] or on its own initiative.
    IdentityInUse {
        /// The key.
        fingerprint: Fingerprint,
    },
    /// A new key of this member is stored. The roster should accept it beside the old one.
    Rotate {
        /// The request to reply to.
        id: RequestId,
        /// The key.
        fingerprint: Fingerprint,
    },
    /// The daemon is to stop: the core hands over its nodes and notifies the other members.
    Stop,
}

impl Event {
    /// Returns the kind of event in one word, for logs.
    pub fn what(&self) -> &'static str {
        match self {
            Self::Wake => "wake",
            Self::LinkUp { .. } => "link-up",
            Self::LinkDown { .. } => "link-down",
            Self::Removed { .. } => "expelled",
            Self::Received { message: Message::Sync(_), .. } => "documents",
            Self::Received { message: Message::LeaseRequest(_), .. } => "lease-request",
            Self::Received { message: Message::LeaseAck(_), .. } => "lease-answer",
            Self::Received { .. } => "message",
            Self::Gossip { .. } | Self::GossipEnded => "gossip",
            Self::Unreachable { .. } | Self::Addresses { .. } => "address",
            Self::Networks(_) | Self::Routes(_) => "networks",
            Self::Saved { .. } => "saved",
            Self::NotSaved { .. } => "not-saved",
            Self::Request { request, .. } => request.kind(),
            Self::JoinHello { .. } | Self::JoinProof { .. } => "join",
            Self::JobDone { .. } => "job-done",
            Self::Service { .. } => "service",
            Self::Planned { .. } => "planned",
            Self::SnapshotEncoded(_) => "snapshot",
            Self::Abandoned { .. } => "abandoned",
            Self::Machine { .. } => "machine",
            Self::Past { .. } | Self::PastLost { .. } => "past",
            Self::IdentityInUse { .. } | Self::Rotate { .. } => "rotate",
            Self::Stop => "stop",
        }
    }
}

/// An output of the core. The daemon performs effects in the order given.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Make the records durable, then report [`Event::Saved`]. Saves complete in the order in which they were
    /// requested.
    Save {
        /// The ticket to report.
        ticket: Ticket,
        /// The records; stored together or not at all.
        records: Vec<Record>,
    },
    /// Send a frame if there is a link.
    Send {
        /// Any key of the receiving member.
        to: Fingerprint,
        /// The frame.
        message: Message,
        /// How the frame is delivered.
        delivery: Delivery,
    },
    /// Keep links to exactly these members, starting now.
    Peers {
        /// The other members.
        peers: Vec<Peer>,
        /// Keys of removed members, with the notice to send them.
        removed: BTreeMap<Fingerprint, String>,
    },
    /// Call [`Core::handle`](super::core::Core::handle) with [`Event::Wake`] at this time. Replaces the previous
    /// wake-up.
    WakeAt(Instant),
    /// Publish these facts by gossip.
    Publish(Facts),
    /// Dial the member with this key now: it seems to be up.
    DialNow(Fingerprint),
    /// Reply to an administrator.
    Reply {
        /// The request.
        id: RequestId,
        /// The response.
        response: Response,
    },
    /// Run this task outside the event loop, then report [`Event::Planned`].
    Plan {
        /// The request.
        id: RequestId,
        /// The task.
        job: PlanTask,
    },
    /// Encode this draft outside the event loop, then report [`Event::SnapshotEncoded`].
    EncodeSnapshot(Box<SnapshotDraft>),
    /// Stream these results to an administrator, instead of the [`Effect::Reply`] that follows, which lacks most
    /// output.
    StreamResults {
        /// The request.
        id: RequestId,
        /// The results of its action.
        results: Box<ActionResults>,
    },
    /// Answer a joiner on its join stream. Any answer but a challenge ends the stream.
    AnswerJoin {
        /// The join stream.
        id: JoinId,
        /// The answer; boxed because a welcome is several times as large as any other effect.
        answer: Box<JoinAnswer>,
    },
    /// Run an action for a node that this member acts for.
    Run {
        /// The id to report.
        id: InvocationId,
        /// The invocation.
        job: Invocation,
        /// The deadline at which the action is killed. [`Effect::Extend`] moves it on while the lease is renewed.
        until: Instant,
    },
    /// Cancel an action that is still queued. One that has begun continues.
    Withdraw {
        /// The invocation.
        id: InvocationId,
    },
    /// Start a service, and stop it at the deadline, even if the daemon hangs or dies. Report both as
    /// [`Event::Service`]. If the deadline has passed, only stop it.
    Serve {
        /// The id to report.
        id: InvocationId,
        /// The service.
        service: Service,
        /// The deadline. [`Effect::Extend`] moves it.
        until: Instant,
    },
    /// Move the deadline of a running action or service. One that has passed ends it.
    Extend {
        /// The invocation.
        id: InvocationId,
        /// The new deadline.
        until: Instant,
    },
    /// Stop everything that runs for this node: this member no longer acts for it.
    Cease {
        /// The node.
        node: NodeName,
    },
    /// Nodes that this member manages have new names, all at once. Their actions go on, and from now on end with the
    /// [`Effect::Cease`] of the new name. Hooks and services that run under an old name stop.
    Rename {
        /// The new name of each node, by its old name.
        names: BTreeMap<NodeName, NodeName>,
    },
    /// Report an event to administrators, logs and hooks.
    Happened {
        /// The event.
        event: LoggedEvent,
        /// For `manager-changed` on the acting member: the deadline of its hooks.
        until: Option<Instant>,
    },
    /// Present this key of this member from now on, then report [`Event::IdentityInUse`]. If the switch needs a new
    /// run, the incarnation of that run is already durable.
    SwitchIdentity {
        /// The key.
        fingerprint: Fingerprint,
    },
    /// End the process once everything is sent.
    Halt,
}

/// Work that a member does for a node that it manages, or for a request about the member itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// Run an action.
    Run {
        /// The name of the action.
        action: String,
        /// Its arguments.
        arguments: Vec<String>,
    },
    /// Run an action that only reads, as a monitor: without arguments, and at a lower priority than user requests.
    Monitor {
        /// The name of the action.
        action: String,
    },
    /// List the actions that this member has, one a line.
    ListActions,
    /// Report whether an action may change machines: the status is 1 if so, and otherwise 0. The output has the lines
    /// [`Work::URGENT`], [`Work::LIGHT`] and [`Work::SHUTDOWN`] if they apply.
    Classify {
        /// The name of the action.
        action: String,
        /// Its arguments.
        arguments: Vec<String>,
    },
    /// Ping the BMC that an action would use for the invocation's node, which another member may manage. The status is
    /// that of `bmc ping`. For the action `alive`, ping the node itself by running that action.
    PingBmc {
        /// The name of the action.
        action: String,
        /// Its arguments.
        arguments: Vec<String>,
    },
    /// Append records to the audit log.
    Keep {
        /// Lines of audit records.
        lines: Vec<String>,
    },
    /// Answer another member's query about this member.
    Answer {
        /// The question.
        question: Box<Request>,
    },
    /// Print the audit records that this member has kept.
    ReadReceipts(AuditQuery),
}

impl Work {
    /// The answer to [`Work::Classify`] for an action that must not wait behind long ones.
    pub const URGENT: &str = ActionClass::URGENT;
    /// The answer to [`Work::Classify`] for a BMC request, which mostly waits.
    pub const LIGHT: &str = ActionClass::LIGHT;
    /// The answer to [`Work::Classify`] for a graceful shutdown, behind which no forced operation may wait.
    pub const SHUTDOWN: &str = ActionClass::SHUTDOWN;
    /// The message in the result of an action whose BMC did not answer the login, so that nothing was done. The core
    /// removes it.
    pub const BMC_UNREACHED: &str = "the BMC was not reached";

    /// Returns whether it is done for a node. Otherwise the invocation names the member itself.
    pub const fn is_for_node(&self) -> bool {
        matches!(self, Self::Run { .. } | Self::Monitor { .. } | Self::ListActions)
    }
}

/// Work on one node.
#[derive(Clone, PartialEq, Eq)]
pub struct Invocation {
    /// The node.
    pub node: NodeName,
    /// The key that tells it from other nodes that have had its name; none if the work is no action.
    pub definition_key: Option<String>,
    /// The work to perform.
    pub work: Work,
    /// The fencing token, `generation.epoch.term`.
    pub token: String,
    /// The node's effective attributes, including secrets.
    pub attributes: BTreeMap<String, String>,
    /// Whether the command or its job has `--anyway`.
    pub anyway: bool,
    /// Whether its `power off` may interrupt a firmware update.
    pub may_fence: bool,
    /// For a check or an `after` action: whether its job has rebooted the node.
    pub rebooted: Option<Rebooted>,
}

impl Invocation {
    /// Creates an invocation that overrides nothing, and is no part of a job.
    pub const fn new(node: NodeName, work: Work, token: String, attributes: BTreeMap<String, String>) -> Self {
        Self { node, definition_key: None, work, token, attributes, anyway: false, may_fence: false, rebooted: None }
    }

    /// Returns the environment variables that tell a check or an `after` action whether its job has rebooted the node.
    pub fn reboot_variables(&self) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::new();
        if let Some(rebooted) = self.rebooted {
            variables.insert("COLLECTIVE_REBOOTED".to_owned(), (rebooted != Rebooted::No).to_string());
            if let Rebooted::At(seconds) = rebooted {
                variables.insert("COLLECTIVE_REBOOT_TIME".to_owned(), seconds.to_string());
            }
        }
        variables
    }

    /// Creates an invocation that concerns a member itself.
    pub fn of_member(member: &MemberName, work: Work) -> Self {
        Self::new(member.as_node(), work, String::new(), BTreeMap::new())
    }
}

impl fmt::Debug for Invocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, definition_key, work, token, attributes, .. } = self;
        let attributes: BTreeMap<_, _> =
            attributes.iter().map(|(name, value)| (name, secrets::shown(name, value))).collect();
        f.debug_struct("Invocation")
            .field("node", node)
            .field("definition_key", definition_key)
            .field("work", work)
            .field("token", token)
            .field("attributes", &attributes)
            .finish()
    }
}

/// A resource that a hook maintains on the manager of a node, such as a virtual IP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// The node.
    pub node: NodeName,
    /// The name of the hook.
    pub name: String,
    /// The argument of the hook: the value of the node's attribute.
    pub value: String,
    /// The fencing token, `generation.epoch.term`.
    pub token: String,
}

/// A change in the state of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceNews {
    /// Its hook has started it, or no longer reports a warning.
    Started,
    /// The service runs, but its hook reports this warning.
    Warning(String),
    /// The service has run for long enough that its earlier failures no longer count.
    Stable,
    /// Its start or a health check has failed for this reason, or its stop hook cannot start. It is being stopped.
    Failed(String),
    /// Its hook has stopped it. The error is why the hook could not be run, or could not stop it.
    Ended(Result<(), String>),
}

/// Another member, as the network layer sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The keys that it may present.
    pub fingerprints: Vec<Fingerprint>,
    /// Its last known addresses, the best first.
    pub addresses: Vec<SocketAddr>,
    /// Host names that resolve to it, `host:port`.
    pub names: Vec<String>,
    /// The addresses that it publishes now. Those that it had earlier may now belong to another host.
    pub published: Vec<SocketAddr>,
}

/// The networks in which this member publishes addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnNetworks {
    /// The networks, as its interfaces have them.
    pub subnets: Vec<Subnet>,
    /// Whether an administrator chose them.
    pub are_chosen: bool,
}

/// The initial state of a member: the contents of its store, and fresh randomness.
#[derive(Debug)]
pub struct InitialState {
    /// This member's id.
    pub me: MemberId,
    /// The session id, drawn for this run.
    pub session: SessionId,
    /// The stamp of this run. Its incarnation is already raised and durable.
    pub stamp: Stamp,
    /// The key in use.
    pub fingerprint: Fingerprint,
    /// The roster in force.
    pub roster: Roster,
    /// This member's promise and acceptance for the next epoch.
    pub acceptor: Option<AcceptorState>,
    /// Invitations created on this member.
    pub invites: Vec<Invite>,
    /// Stored records of other members.
    pub peers: BTreeMap<MemberId, PeerRecord>,
    /// The documents.
    pub documents: Documents,
    /// Whether documents were lost and must be received again from other members.
    pub is_refilling: bool,
    /// What is readable of the lost documents. It is merged for as long as the member refills.
    pub salvage: collective_db::Salvage,
    /// Whether this member has joined, and has not received all documents yet.
    pub awaits_first_sync: bool,
    /// Whether others found out that this disk is an old copy.
    pub old_disk: OldDisk,
    /// See [`Record::SiteChanges`].
    pub site_changes: Option<u64>,
    /// See [`Record::LogicalTime`].
    pub logical_time: Option<LogicalTime>,
    /// Why this member is no longer on the roster, if a peer reported so.
    pub removed: Option<String>,
    /// The addresses of this member.
    pub addresses: Vec<SocketAddr>,
    /// The software version.
    pub software: String,
    /// The seed for shuffles and jitter.
    pub seed: [u8; 32],
    /// A secret that stays the same over restarts. Answers about unknown invitations are derived from it.
    pub decoy: Seed,
    /// This member's own key, which opens secrets. It stays the same over restarts.
    pub member_key: MemberKey,
    /// The author of the document changes of this run.
    pub actor: Actor,
    /// The voter settings of the configuration.
    pub intent: Intent,
}
