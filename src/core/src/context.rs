//! The context passed to every component of the core with an event: the time, this member's identity, the current
//! roster and the outbox for effects.
//!
//! A component reads the context and appends effects to the outbox. Components may also modify `clock`, `trouble`,
//! `fitness`, `changed`, `relays`, `relayed` and `requesters`; only `Core` modifies the rest.

pub(crate) mod fitness;
mod scope;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::repeat_n;
use std::net::SocketAddr;
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, EventKind, LoggedEvent, Person, Refusal, Response, StateChange};
use collective_db::{ChangeId, LogicalClock, NewChange, Put, Requester};
use collective_nodes::secrets::PublicKey;
use collective_planner::refusals::unknown_member;
use collective_protocols::epoch::EpochMessage;
use collective_protocols::fitness::{Fault, SyncDemand};
use collective_protocols::lease::Stamp;
use collective_protocols::message::{Delivery, Message};
use collective_protocols::record::Record;
use collective_types::identity::{Fingerprint, MemberId, SessionId};
use collective_types::name::{GroupName, MemberName, NodeName};
use collective_types::roster::Roster;
use collective_types::time::{Instant, Now, time_text};

use crate::context::fitness::OwnFitness;
pub(crate) use crate::context::scope::Scope;
use crate::event::{Effect, RequestId, Ticket};
use crate::event_log::EventLog;
use crate::life_cycle::LifeCycle;

/// Up to this size, the changes of one batch share a save. A full disk refuses a save as a whole.
const SHARED_BYTES_MAX: usize = 16 << 10;

/// The context of all parts. See the module's documentation.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) now: Now,
    /// Orders this member's writes among concurrent ones (R18).
    pub(crate) clock: LogicalClock,
    /// Whether other events are queued. Bulk work on nodes yields to them, because they may include lease messages.
    pub(crate) others_wait: bool,
    pub(crate) me: MemberId,
    /// This member's name, or its last name if it was removed from the roster.
    pub(crate) name: Option<MemberName>,
    pub(crate) session: SessionId,
    /// The counters that this member shows others. Each of them is durable (R9).
    pub(crate) stamp: Stamp,
    /// This member's own addresses, as far as it knows them.
    pub(crate) addresses: Vec<SocketAddr>,
    /// Host names that resolve to this member.
    pub(crate) names: Vec<String>,
    pub(crate) software: String,
    /// The public half of this member's own key. Others seal data keys for this member with it.
    pub(crate) public_key: PublicKey,
    /// The hash over this member's hooks and its own actions.
    pub(crate) files: [u8; 8],
    /// Whether this member has each item of the local setup.
    pub(crate) setup: BTreeMap<String, bool>,
    /// Whether this member can work, and why not.
    pub(crate) fitness: OwnFitness,
    /// The roster in force.
    pub(crate) roster: Roster,
    /// Whether this member is seated in its site but not in the collective, so that the site works alone (R20).
    pub(crate) is_autonomous: bool,
    /// The notice of this member's removal from the roster; none while it is a member.
    pub(crate) removed: Option<String>,
    /// The remaining state that determines this member's life cycle stage.
    pub(crate) life: LifeCycle,
    /// The deadline of a clean stop; none while the daemon is not stopping.
    pub(crate) stopping: Option<Instant>,
    /// The links to other members.
    pub(crate) links: BTreeMap<MemberId, Link>,
    /// The relay through which calls reach a member without a link.
    pub(crate) relays: BTreeMap<MemberId, MemberId>,
    /// The pairs of members, in both orders, between which this one has relayed calls.
    pub(crate) relayed: BTreeSet<(MemberId, MemberId)>,
    /// Why members cannot be reached or understood, for display.
    pub(crate) trouble: BTreeMap<MemberId, String>,
    /// The members whose latest link was refused because of their release, each with upgrade advice.
    pub(crate) incompatible: BTreeMap<MemberId, String>,
    /// The machines that the members have discovered, as the daemon last collected them.
    pub(crate) discovered: std::sync::Arc<Vec<collective_api::DiscoveredMachine>>,
    /// The requesters of requests that are not answered yet.
    pub(crate) requesters: BTreeMap<RequestId, Requester>,
    /// Changes that may affect which member manages which node.
    pub(crate) changed: Changed,
    pub(crate) out: Outbox,
}

/// One connection to another member.
#[derive(Debug)]
pub(crate) struct Link {
    /// The key that the peer presented.
    pub(crate) fingerprint: Fingerprint,
    /// The peer's address.
    pub(crate) address: SocketAddr,
}

/// How much of the derived state an event may have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dirty {
    #[default]
    Nothing,
    /// Writes and their locks, comparisons, and the root that this member publishes.
    Values,
    All,
}

/// Changes since the last update that may affect which member manages which node.
#[derive(Debug, Default)]
pub(crate) struct Changed {
    /// Whether everything must be checked: the roster, a drain or this member's standing changed.
    pub(crate) all: bool,
    pub(crate) nodes: BTreeSet<NodeName>,
    /// The groups whose nodes must be checked. A node that has left one is in `nodes`.
    pub(crate) groups: BTreeSet<GroupName>,
    /// Whether any setting changed. Voters, keys and invitations depend on those, so the next update is a full one.
    pub(crate) has_settings: bool,
    /// Names whose node was removed or renamed.
    pub(crate) vacated: BTreeSet<NodeName>,
    /// Whether any node was defined or renamed.
    pub(crate) has_new_names: bool,
    /// Nodes with a new manager's record, which is mostly what this member expects.
    pub(crate) records: BTreeSet<NodeName>,
    /// The IDs of nodes that their holders have released at this member's voter.
    pub(crate) released: BTreeSet<NodeName>,
    /// Members whose ability to manage nodes may have changed.
    pub(crate) members: BTreeSet<MemberId>,
}

impl Changed {
    /// Returns whether nothing changed.
    pub(crate) fn is_empty(&self) -> bool {
        !self.all
            && !self.has_settings
            && self.nodes.is_empty()
            && self.groups.is_empty()
            && self.released.is_empty()
            && self.records.is_empty()
            && self.members.is_empty()
    }
}

/// Effects in the order in which they are performed, and what follows each save once it is durable.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    effects: Vec<Effect>,
    /// Messages from this member to itself, handled before the next step.
    pub(crate) to_self: VecDeque<Message>,
    /// The reserved names of jobs with changed values.
    pub(crate) changed_jobs: BTreeSet<NodeName>,
    /// The replies to the requests of job drivers, and the results of their actions.
    pub(crate) job_replies: Vec<(RequestId, Response)>,
    pub(crate) job_results: Vec<(RequestId, ActionResult)>,
    /// The lines of audit records that this event batch has produced.
    pub(crate) audit_lines: Vec<String>,
    pub(crate) saves: BTreeMap<Ticket, Vec<AfterSave>>,
    last_ticket: Ticket,
    /// The index in the effects and the size of this batch's last save, if it contains only document changes.
    open_save: Option<(usize, usize)>,
    /// The saves that the store refused and has not stored since.
    refused: BTreeSet<Ticket>,
    /// Recent events, for `collective events`.
    pub(crate) log: EventLog,
    last_number: u64,
}

impl Outbox {
    /// Adds an effect.
    pub(crate) fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Returns whether the jobs have changes, replies or results that they have not handled yet.
    pub(crate) fn has_job_input(&self) -> bool {
        !(self.changed_jobs.is_empty() && self.job_replies.is_empty() && self.job_results.is_empty())
    }

    /// Returns the effects so far.
    pub(crate) fn effects(&self) -> &[Effect] {
        &self.effects
    }

    /// Removes and returns the effects, in order.
    pub(crate) fn take(&mut self) -> Vec<Effect> {
        self.open_save = None;
        std::mem::take(&mut self.effects)
    }

    /// Returns whether the only follow-up of a save is to make document changes visible.
    pub(crate) fn is_of_changes(&self, ticket: Ticket) -> bool {
        let is_visible = |after: &AfterSave| matches!(after, AfterSave::Received(_) | AfterSave::Written(_));
        self.saves.get(&ticket).is_some_and(|after| after.iter().all(is_visible))
    }

    /// Queues a save. Document changes are merged into the batch's last save if that also contains only document
    /// changes, which preserves their order.
    fn save(&mut self, mut records: Vec<Record>, after: Vec<AfterSave>) {
        let size = |record: &Record| if let Record::Change { bytes, .. } = record { Some(bytes.len()) } else { None };
        let size: Option<usize> = records.iter().map(size).sum();
        if let Some(((place, before), size)) = self.open_save.zip(size)
            && before + size <= SHARED_BYTES_MAX
            && let Some(Effect::Save { ticket, records: shared }) = self.effects.get_mut(place)
        {
            shared.append(&mut records);
            let shared = self.saves.entry(*ticket).or_default();
            after.into_iter().for_each(|after| after.add_to(shared));
            self.open_save = Some((place, before + size));
            return;
        }
        self.open_save = size.map(|size| (self.effects.len(), size));
        self.last_ticket += 1;
        self.saves.insert(self.last_ticket, after);
        self.push(Effect::Save { ticket: self.last_ticket, records });
    }
}

/// An action that follows once a save is durable.
#[derive(Debug)]
pub(crate) enum AfterSave {
    /// Put this roster in force.
    Adopt(Box<Roster>),
    /// Send this message.
    Send(MemberId, Box<Message>),
    /// Make these changes, received from a peer, visible.
    Received(Vec<ChangeId>),
    /// Make these changes visible; a request or the core made them, and other members may have them already.
    Written(Vec<NewChange>),
    /// Use and publish this incarnation.
    Incarnation(u64),
    /// Let the next run of this member publish this incarnation.
    NextRun(u64),
    /// Show this sequence number to others.
    Sequence(u64),
    /// Reply to an administrator.
    Reply(RequestId, Box<Response>, Instant),
    /// Share an invitation or its end, which is durable here, and reply to the administrator.
    Invited(RequestId, Box<Sharing>),
    /// Answer the call with which a member has asked for evidence that this disk works.
    SyncEvidence(MemberId, u64, SyncDemand),
}

impl AfterSave {
    /// Returns the request that only this save can answer, with its deadline.
    fn waiting_request(&self) -> Option<(RequestId, Instant)> {
        match self {
            Self::Reply(request, _, until) => Some((*request, *until)),
            Self::Invited(request, sharing) => Some((*request, sharing.until)),
            _ => None,
        }
    }
}

/// A change of invitations that the other members must learn of.
#[derive(Debug)]
pub(crate) struct Sharing {
    /// The settings to write; none if there is nothing left to replicate.
    pub(crate) puts: Vec<Put>,
    pub(crate) response: Response,
    /// When the administrator stops waiting.
    pub(crate) until: Instant,
}

impl AfterSave {
    /// Appends this step to others. Consecutive changes become visible together, and raise one event.
    fn add_to(self, others: &mut Vec<Self>) {
        match (others.last_mut(), self) {
            (Some(Self::Received(before)), Self::Received(ids)) => before.extend(ids),
            (Some(Self::Written(before)), Self::Written(changes)) => before.extend(changes),
            (_, after) => others.push(after),
        }
    }
}

/// The subject of a logged event.
#[derive(Clone, Debug, Default)]
pub(crate) struct About {
    pub(crate) member: Option<MemberName>,
    pub(crate) node: Option<NodeName>,
    pub(crate) token: Option<String>,
    pub(crate) until: Option<Instant>,
    pub(crate) change: Option<StateChange>,
    pub(crate) values_changed: Option<u64>,
}

impl About {
    pub(crate) fn nothing() -> Self {
        Self::default()
    }

    pub(crate) fn member(name: MemberName) -> Self {
        Self { member: Some(name), ..Self::default() }
    }
}

impl Context {
    /// Sends a message to a member, or to this member itself. The message is lost if there is no link.
    pub(crate) fn send(&mut self, to: MemberId, message: Message) {
        let delivery = message.delivery();
        self.send_by(to, message, delivery);
    }

    pub(crate) fn send_by(&mut self, to: MemberId, message: Message, delivery: Delivery) {
        if to == self.me {
            self.out.to_self.push_back(message);
        } else if let Some(link) = self.links.get(&to) {
            self.out.push(Effect::Send { to: link.fingerprint, message, delivery });
        }
    }

    /// Sends a message to all linked members.
    pub(crate) fn broadcast(&mut self, message: Message) {
        let delivery = message.delivery();
        for (link, message) in self.links.values().zip(repeat_n(message, self.links.len())) {
            self.out.push(Effect::Send { to: link.fingerprint, message, delivery });
        }
    }

    /// Returns a number that no call or job of this run has had.
    pub(crate) fn next_number(&mut self) -> u64 {
        self.out.last_number += 1;
        self.out.last_number
    }

    /// Requests a member's roster, which is newer.
    pub(crate) fn ask_roster(&mut self, from: MemberId) {
        let version = self.roster.version;
        self.send(from, Message::Epoch(Box::new(EpochMessage::Want { version })));
    }

    pub(crate) fn send_roster(&mut self, to: MemberId) {
        let roster = self.roster.clone();
        self.send(to, Message::Epoch(Box::new(EpochMessage::Decided { roster })));
    }

    /// Requests a save. `after` follows once it is durable.
    pub(crate) fn save(&mut self, records: Vec<Record>, after: Vec<AfterSave>) {
        self.out.save(records, after);
    }

    /// Records that a save is durable. Space is reserved for small saves, so larger ones may still fail.
    pub(crate) fn on_durable(&mut self, ticket: Ticket) {
        if self.out.refused.remove(&ticket) && self.out.refused.is_empty() {
            self.fitness.set(Fault::DiskFull, None);
            self.changed.members.insert(self.me);
        }
    }

    /// Returns whether this member has been unable to store for some time, so that its data may be stale.
    pub(crate) fn stores_nothing(&self) -> bool {
        self.fitness.refuses_writes() && self.fitness.is_disabled()
    }

    /// Handles a failed save. The daemon tries the save again, but requests about invitations are answered now, as
    /// indeterminate, because the disk may stay full. The invitation may still be saved later.
    pub(crate) fn on_not_saved(&mut self, ticket: Ticket, reason: &str) {
        let Some(after) = self.out.saves.get_mut(&ticket) else { return };
        self.fitness.set(Fault::DiskFull, Some(reason.to_owned()));
        self.out.refused.insert(ticket);
        self.changed.members.insert(self.me);
        let invitations: Vec<_> = after.extract_if(.., |after| matches!(after, AfterSave::Invited(..))).collect();
        for after in invitations {
            let AfterSave::Invited(request, _) = after else { continue };
            let message = format!("not confirmed (indeterminate): cannot write to the database: {reason}");
            let hint = "free disk space for the state directory, check `collective invites`, then try again";
            self.reply(request, Refusal::new(ErrorCode::Indeterminate, message, hint));
        }
    }

    /// Returns the earliest deadline of the requests that wait for a save.
    pub(crate) fn saves_due(&self) -> Option<Instant> {
        self.out.saves.values().flatten().filter_map(AfterSave::waiting_request).map(|(_, until)| until).min()
    }

    /// Answers the requests whose deadline has passed while they waited for a save. The save may still complete.
    pub(crate) fn answer_overdue_saves(&mut self) {
        let now = self.now.boot;
        let mut overdue = Vec::new();
        for after in self.out.saves.values_mut() {
            overdue.extend(after.extract_if(.., |it| it.waiting_request().is_some_and(|(_, until)| until <= now)));
        }
        for (request, _) in overdue.iter().filter_map(AfterSave::waiting_request) {
            let message = "not confirmed (indeterminate): this member's disk did not respond in time";
            self.reply(request, Refusal::new(ErrorCode::Indeterminate, message, self.fitness.disk_hint()));
        }
    }

    /// Returns the user who sent a request, unless that user is an administrator.
    pub(crate) fn limited(&self, id: RequestId) -> Option<&Person> {
        self.requesters.get(&id)?.limited.as_deref()
    }

    /// Returns the user who sent a request; none for the daemon's own.
    pub(crate) fn user_of(&self, id: RequestId) -> Option<String> {
        self.requesters.get(&id).map(|by| by.user.clone())
    }

    pub(crate) fn reply(&mut self, id: RequestId, response: impl Into<Response>) {
        self.requesters.remove(&id);
        if id.is_of_job() {
            self.out.job_replies.push((id, response.into()));
        } else {
            self.out.push(Effect::Reply { id, response: response.into() });
        }
    }

    /// Logs an event, for administrators and hooks.
    pub(crate) fn log(&mut self, kind: EventKind, about: About, message: String) {
        let position = self.roster.ids().position(|id| id == self.me).unwrap_or_default();
        let out = &mut self.out;
        let event = LoggedEvent {
            seen_by: None,
            schema: Default::default(),
            seq: out.log.next_seq(self.now.wall, position),
            time: time_text(self.now.wall),
            kind,
            member: about.member,
            node: about.node,
            token: about.token,
            message,
            change: about.change,
            values_changed: about.values_changed,
        };
        out.log.push(event.clone());
        out.push(Effect::Happened { event, until: about.until });
    }

    /// Logs that a node is in a new state. `token` is the fencing token if its manager has found that.
    pub(crate) fn log_state_change(&mut self, node: NodeName, token: Option<String>, change: StateChange) {
        let before = change.before.as_ref().map(|before| format!(" (was {before})")).unwrap_or_default();
        let message = format!("{node}: {} {}{before}", change.monitor, change.words());
        let about =
            About { member: self.name.clone(), node: Some(node), token, change: Some(change), ..About::nothing() };
        self.log(EventKind::MachineChanged, about, message);
    }

    /// Returns the name of a member, even of a removed one.
    pub(crate) fn name_of(&self, id: MemberId) -> MemberName {
        self.roster
            .member(id)
            .map(|member| member.name.clone())
            .or_else(|| self.roster.removed(id).map(|removed| removed.name.clone()))
            .unwrap_or_else(|| self.name.clone().unwrap_or_else(unknown_member))
    }

    /// Returns the requester, as `user@member`. Without a user, it is the member itself.
    pub(crate) fn signature(&self, user: Option<&str>, member: MemberId) -> String {
        let member = self.name_of(member);
        user.map_or_else(|| member.to_string(), |user| format!("{user}@{member}"))
    }

    /// Returns by how much the logical time of a command that holds a write lock is set back: a quarter of a lease.
    ///
    /// A plain write that such a command did not read must win, because it comes later in any serial order (R18).
    pub(crate) fn backdating(&self) -> Duration {
        self.roster.timing.lease() / 4
    }

    /// Returns whether this server belongs to a collective: it neither waits to join one, nor was it removed.
    pub(crate) const fn is_member(&self) -> bool {
        self.removed.is_none() && !self.life.is_waiting
    }

    /// Returns whether an address is that of this member, or of one to which it has a link.
    pub(crate) fn has_member_at(&self, address: SocketAddr) -> bool {
        self.addresses.contains(&address) || self.links.values().any(|link| link.address == address)
    }

    /// Returns whether this member has the only vote, so that it has quorum without any other.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.is_voter() && self.roster.voters().len() == 1
    }

    /// Returns whether this member has a vote.
    pub(crate) fn is_voter(&self) -> bool {
        self.roster.voters().contains(&self.me)
    }
}
