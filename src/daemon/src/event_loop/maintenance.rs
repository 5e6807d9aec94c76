//! Connects the tasks that maintain the history and the audit log to the event loop.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Request, Response};
use collective_core::event::Event;
use collective_db::audited::AuditedRequest;
use collective_db::internal_keys::{AUDIT_RESTORED, SITE_MERGED_PREFIX};
use collective_db::retention::{Retention, retained_period};
use collective_db::{ChangeHistory, Entity, ShardId, Vector};
use collective_planner::attributes::monitors::ManagedNodes;
use collective_planner::lookups::streaming::Answer;
use collective_protocols::liveness::Liveness;
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::name::MemberName;
use collective_types::roster::Roster;
use collective_types::time::WallTime;
use tokio::sync::{mpsc, oneshot};

use super::{EventLoop, LoopEvent};
use crate::handler::PendingRequest;

/// The timeout of each request. Listing a full audit log reads a gigabyte.
const ANSWERED_WITHIN: Duration = Duration::from_secs(120);

/// What the tasks need to know about the member.
#[derive(Clone, Debug)]
pub(crate) struct MemberState {
    pub(crate) now: WallTime,
    pub(crate) may_delete_expired: bool,
    pub(crate) has_all_data: bool,
    /// When the last forced recovery was made, if there was one.
    pub(crate) recovered_at: Option<WallTime>,
    pub(crate) retention: Retention,
    pub(crate) audit_sources: AuditSources,
}

/// The members from which this one copies audit records. It changes whenever they may have records that this one lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AuditSources {
    pub(crate) collective: String,
    /// Names the collective, the last merge of each site, and the last restore. The member is reported until it has
    /// copied from all sources for this text.
    pub(crate) epoch: String,
    /// The other members that together have all records.
    pub(crate) all: BTreeSet<MemberName>,
    pub(crate) voters: BTreeSet<MemberName>,
    pub(crate) alive: BTreeSet<MemberName>,
    /// A member that gains a vote lacks the records of the time without it.
    pub(crate) roster_version: String,
    /// A link may be down too briefly for the failure detector to notice.
    pub(crate) connections: u64,
}

/// The durable changes of a member at one moment.
#[derive(Debug)]
pub(crate) struct StoredChanges {
    pub(crate) me: MemberId,
    pub(crate) roster: Roster,
    pub(crate) has_all_data: bool,
    /// The version vector of each document.
    pub(crate) vectors: Vec<Vector>,
    pub(crate) audited_count: u64,
    /// The audited requests since the count in the query; none if they are not known.
    pub(crate) requests: Option<Vec<AuditedRequest>>,
}

#[derive(Debug)]
pub(crate) enum MaintenanceQuery {
    /// It gets no answer if the count of audited changes is still this one.
    StoredChanges(Option<u64>, oneshot::Sender<StoredChanges>),
    State(oneshot::Sender<MemberState>),
    Documents(oneshot::Sender<ChangeHistory>),
    ManagedNodes(oneshot::Sender<Option<ManagedNodes>>),
}

/// The tasks' access to the event loop. Its methods return `None` once the session has ended.
#[derive(Clone, Debug)]
pub(crate) struct LoopHandle(pub(super) mpsc::UnboundedSender<LoopEvent>);

impl LoopHandle {
    pub(crate) async fn state(&self) -> Option<MemberState> {
        let (reply, replied) = oneshot::channel();
        self.0.send(LoopEvent::Maintenance(MaintenanceQuery::State(reply))).ok()?;
        replied.await.ok()
    }

    pub(crate) async fn documents(&self) -> Option<ChangeHistory> {
        let (reply, replied) = oneshot::channel();
        self.0.send(LoopEvent::Maintenance(MaintenanceQuery::Documents(reply))).ok()?;
        replied.await.ok()
    }

    /// Returns the nodes that this member manages; none if it may not manage any.
    pub(crate) async fn managed_nodes(&self) -> Option<ManagedNodes> {
        let (reply, replied) = oneshot::channel();
        self.0.send(LoopEvent::Maintenance(MaintenanceQuery::ManagedNodes(reply))).ok()?;
        replied.await.ok()?
    }

    /// Returns the stored changes, unless no audited one was added since an earlier count.
    pub(crate) async fn changes_since(&self, audited_count: Option<u64>) -> Option<StoredChanges> {
        let (reply, replied) = oneshot::channel();
        self.0.send(LoopEvent::Maintenance(MaintenanceQuery::StoredChanges(audited_count, reply))).ok()?;
        replied.await.ok()
    }

    pub(crate) async fn request(&self, request: Request) -> Option<Response> {
        let (asked, answered) = PendingRequest::internal(request, ANSWERED_WITHIN);
        self.0.send(LoopEvent::Asked(asked)).ok()?;
        answered.await.ok().map(Answer::whole)
    }

    /// Stores a snapshot of a document, as every backfill of its history does.
    pub(crate) fn take_snapshot(&self, shard: ShardId) {
        let _ = self.0.send(LoopEvent::Happened(Event::Past { shard, changes: None, mends: None }));
    }

    /// Ends the backfill of a document's history, as if it had repaired a loss.
    pub(crate) fn accept_history_loss(&self, shard: u8, loss: u64) {
        if let Some(shard) = ShardId::new(shard) {
            let _ = self.0.send(LoopEvent::Happened(Event::Past { shard, changes: None, mends: Some(loss) }));
        }
    }
}

/// What a task sends through a [`LoopHandle`].
#[cfg(test)]
pub(crate) enum LoopCall {
    Query(MaintenanceQuery),
    Request(Box<PendingRequest>),
    Event(Box<Event>),
}

#[cfg(test)]
impl LoopHandle {
    /// Returns a handle whose calls go to a function instead of the event loop.
    pub(crate) fn scripted(mut serve: impl FnMut(LoopCall) + Send + 'static) -> Self {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(event) = receiver.recv().await {
                serve(match event {
                    LoopEvent::Maintenance(query) => LoopCall::Query(query),
                    LoopEvent::Asked(asked) => LoopCall::Request(Box::new(asked)),
                    LoopEvent::Happened(event) => LoopCall::Event(Box::new(event)),
                    _ => unreachable!("a handle sends no other events"),
                });
            }
        });
        Self(sender)
    }
}

impl EventLoop {
    pub(super) fn on_maintenance_query(&self, query: MaintenanceQuery) {
        match query {
            MaintenanceQuery::State(reply) => {
                self.hide_expired_audit_records();
                let _ = reply.send(self.member_state());
            }
            MaintenanceQuery::StoredChanges(since, reply) => {
                if since != Some(self.core.view().documents().audited_count()) {
                    drop(reply.send(self.stored_changes(since)));
                }
            }
            MaintenanceQuery::ManagedNodes(reply) => drop(reply.send(self.core.view().managed_nodes())),
            MaintenanceQuery::Documents(reply) => {
                drop(reply.send(self.core.view().documents().history(ShardId::all())));
            }
        }
    }

    fn stored_changes(&self, since: Option<u64>) -> StoredChanges {
        let view = self.core.view();
        let documents = view.documents();
        StoredChanges {
            me: view.id(),
            roster: view.roster().clone(),
            has_all_data: view.has_all_data(),
            vectors: ShardId::all().map(|shard| documents.vector(shard).clone()).collect(),
            audited_count: documents.audited_count(),
            requests: since.and_then(|count| documents.audited_since(count)),
        }
    }

    fn member_state(&self) -> MemberState {
        let view = self.core.view();
        let now = self.machine.now();
        MemberState {
            now: now.wall,
            may_delete_expired: view.may_delete_expired(now),
            has_all_data: view.has_all_data(),
            recovered_at: view.roster().recovered_at(),
            retention: Retention::of(view.documents().values()),
            audit_sources: self.audit_sources(),
        }
    }

    fn audit_sources(&self) -> AuditSources {
        let view = self.core.view();
        let roster = view.roster();
        let values = view.documents().values();
        let mut epoch = roster.cluster.to_string();
        for site in roster.sites().iter() {
            if let Some(merged) = values.get(&Entity::Settings, &format!("{SITE_MERGED_PREFIX}{}", site.name)) {
                epoch.push_str(&format!(" {} {merged}", site.name));
            }
        }
        epoch.extend(values.get(&Entity::Settings, AUDIT_RESTORED).map(|restored| format!(" {restored}")));

        let mut sources = AuditSources {
            collective: roster.cluster.to_string(),
            epoch,
            roster_version: roster.version.to_string(),
            connections: self.records.as_ref().map_or(0, |records| records.connections.load(Ordering::Relaxed)),
            ..AuditSources::default()
        };
        for member in roster.members().filter(|member| member.id != view.id() && self.is_audit_source(member.id)) {
            sources.all.insert(member.name.clone());
            if roster.voters().contains(&member.id) {
                sources.voters.insert(member.name.clone());
            }
            if view.believes(member.id) == Some(Liveness::Alive) {
                sources.alive.insert(member.name.clone());
            }
        }
        sources
    }

    fn is_audit_source(&self, member: MemberId) -> bool {
        let view = self.core.view();
        let roster = view.roster();
        let restored = view.documents().values().get(&Entity::Settings, AUDIT_RESTORED);
        // Members without a vote have copies, which are all that a sole voter can get records back from.
        roster.voters().iter().eq([&view.id()])
            || roster.voters().contains(&member)
            || roster.sites().of_member(member).is_some()
            || restored.is_some_and(|restored| restored.starts_with(&member.to_string()))
    }

    /// Makes this member compare its audit log again, if it may have missed records while a link was down.
    pub(super) fn note_connection(&self, peer: Fingerprint) {
        let view = self.core.view();
        if let Some(records) = &self.records
            && let Some(peer) = view.roster().by_fingerprint(peer).map(|member| member.id)
            && (self.is_audit_source(peer) || view.roster().grants_to(view.id(), peer))
        {
            records.connections.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Updates which records a search of this member's audit log leaves out.
    pub(super) fn hide_expired_audit_records(&self) {
        let Some(records) = &self.records else { return };
        let view = self.core.view();
        let period_ms =
            retained_period(Retention::of(view.documents().values()).audit_log_days, self.machine.now().wall);
        records.audit_log.show_only(view.hides_expired().then_some(period_ms));
    }

    /// Serves a request for the records of the audit log, outside the event loop.
    pub(super) fn serve_audit_files(&self, request: Request, answer: oneshot::Sender<Answer>) {
        let Some(records) = self.records.clone() else {
            return drop(answer.send(Refusal::new(ErrorCode::NotFound, "this member has no audit files", "").into()));
        };
        let collective = self.core.view().roster().cluster.to_string();
        tokio::spawn(async move { drop(answer.send(records.serve(request, collective).await.into())) });
    }
}
