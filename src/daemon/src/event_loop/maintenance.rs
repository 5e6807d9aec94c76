//! Connects the tasks that maintain the history and the audit log to the event loop.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Request, Response};
use collective_core::core::Answer;
use collective_core::event::Event;
use collective_db::audited::AuditedRequest;
use collective_db::internal_keys::{AUDIT_RESTORED, SITE_MERGED_PREFIX};
use collective_db::retention::{Retention, retained_period};
use collective_db::{ChangeHistory, Entity, ShardId, Vector};
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::roster::Roster;
use collective_types::time::WallTime;
use tokio::sync::{mpsc, oneshot};

use super::{EventLoop, LoopEvent};
use crate::handler::PendingRequest;

/// The timeout of each request. Listing a full audit log reads a gigabyte.
const ANSWERED_WITHIN: Duration = Duration::from_secs(120);

/// What the tasks need to know about the member.
#[derive(Debug)]
pub(crate) struct MemberState {
    pub(crate) now: WallTime,
    pub(crate) may_delete_expired: bool,
    pub(crate) has_all_data: bool,
    pub(crate) retention: Retention,
    /// A text that changes when others may have audit records that this member has never received: it names the
    /// collective, the last merge of each site, and the last restore.
    pub(crate) audit_epoch: String,
    /// The other members that together have all audit records.
    pub(crate) audit_sources: BTreeSet<MemberName>,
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
        let _ = self.0.send(LoopEvent::Happened(Event::Past { shard, changes: Vec::new(), mends: None }));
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
        let roster = view.roster();
        let values = view.documents().values();
        let mut audit_epoch = roster.cluster.to_string();
        for site in roster.sites().iter() {
            if let Some(merged) = values.get(&Entity::Settings, &format!("{SITE_MERGED_PREFIX}{}", site.name)) {
                audit_epoch.push_str(&format!(" {} {merged}", site.name));
            }
        }
        let restored = values.get(&Entity::Settings, AUDIT_RESTORED);
        audit_epoch.extend(restored.map(|restored| format!(" {restored}")));
        // Members without a vote have copies, which are all that a sole voter can be repaired from.
        let is_sole_voter = roster.voters().iter().eq([&view.id()]);
        let sources = roster.members().filter(|member| member.id != view.id()).filter(|member| {
            is_sole_voter
                || roster.voters().contains(&member.id)
                || roster.sites().of_member(member.id).is_some()
                || restored.is_some_and(|restored| restored.starts_with(&member.id.to_string()))
        });
        let now = self.machine.now();
        MemberState {
            now: now.wall,
            may_delete_expired: view.may_delete_expired(now),
            has_all_data: view.has_all_data(),
            retention: Retention::of(values),
            audit_sources: sources.map(|member| member.name.clone()).collect(),
            audit_epoch,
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

    /// Serves a request for the files of the audit log, outside the event loop.
    pub(super) fn serve_audit_files(&self, request: Request, answer: oneshot::Sender<Answer>) {
        let Some(records) = self.records.clone() else {
            return drop(answer.send(Refusal::new(ErrorCode::NotFound, "this member has no audit files", "").into()));
        };
        let collective = self.core.view().roster().cluster.to_string();
        tokio::spawn(async move { drop(answer.send(records.serve(request, collective).await.into())) });
    }
}
