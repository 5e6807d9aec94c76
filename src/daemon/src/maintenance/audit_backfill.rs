//! Copies the audit records that only other members have: after a join, after a site has reconnected, after a restore,
//! and to repair damage. Otherwise records would be lost once all members that have them were replaced.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use collective_api::{Done, ErrorCode, LogFilter, Refusal, Request, Response};
use collective_protocols::fitness::Fault;
use collective_store::AuditImport;
use collective_types::name::MemberName;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::{CHECK_INTERVAL, Records, pace};
use crate::event_loop::maintenance::{LoopHandle, MemberState};

/// The longest pause while a member does not deliver its records.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A copy is reported from this size on, or after this many failures. Others end before anybody could react.
const REPORTED_BYTES: u64 = 1 << 20;
const REPORTED_FAILURES: u32 = 4;
/// For release 0.7: the number of lines that each member returns per page, and the maximum number of pages.
const PAGE: (usize, usize) = (2_000, 100);

/// The reasons for a copy. If they change, it begins again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Goal {
    epoch: String,
    /// The text of the damage report.
    damage: Option<String>,
}

/// The progress of one copy.
struct Backfill {
    records: Arc<Records>,
    event_loop: LoopHandle,
    goal: Goal,
    is_complete: bool,
    /// The members whose whole log was copied.
    copied: BTreeSet<MemberName>,
    has_searched: bool,
    failures: u32,
    retry_at: Instant,
}

pub(super) async fn run(records: Arc<Records>, event_loop: LoopHandle) {
    let mut backfill = Backfill::new(&records, &event_loop, Goal::default());
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(state) = event_loop.state().await else { return };
        if state.audit_sources.is_empty() {
            backfill.report(false);
            continue;
        }
        let Ok(damage) = records.access(|records| Ok(records.audit_log.damage().read())).await else { continue };
        let goal = Goal { epoch: state.audit_epoch.clone(), damage };
        if backfill.goal != goal {
            backfill = Backfill::new(&records, &event_loop, goal);
        }
        if backfill.is_complete || !state.has_all_data || Instant::now() < backfill.retry_at {
            continue;
        }
        match backfill.attempt(&state).await {
            Ok(()) => backfill.is_complete = true,
            Err(error) => {
                backfill.failures += 1;
                backfill.retry_at = Instant::now() + (CHECK_INTERVAL * backfill.failures).min(PAUSE_MAX);
                if backfill.failures == REPORTED_FAILURES {
                    tracing::info!(error = format!("{error:#}"), "cannot copy the whole audit log yet");
                }
            }
        }
        backfill.report(!backfill.is_complete && backfill.failures >= REPORTED_FAILURES);
    }
}

impl Backfill {
    fn new(records: &Arc<Records>, event_loop: &LoopHandle, goal: Goal) -> Self {
        Self {
            records: Arc::clone(records),
            event_loop: event_loop.clone(),
            goal,
            is_complete: false,
            copied: BTreeSet::new(),
            has_searched: false,
            failures: 0,
            retry_at: Instant::now(),
        }
    }

    fn report(&self, is_copying: bool) {
        self.records.faults.set(Fault::CopyingAuditLog, is_copying.then(String::new));
    }

    /// Copies from the remaining members. It succeeds once all have delivered their records.
    async fn attempt(&mut self, state: &MemberState) -> anyhow::Result<()> {
        let Goal { epoch, damage } = self.goal.clone();
        if damage.is_none() && self.records.access(move |it| Ok(it.audit_log.is_complete_for(&epoch))).await? {
            return Ok(());
        }
        let mut import = None;
        let mut result = Ok(());
        let mut has_older_release = false;
        for member in &state.audit_sources - &self.copied {
            match self.copy_from(&member, &mut import).await {
                Ok(lines) => {
                    tracing::info!(%member, lines, "copied the audit records that this member lacked");
                    self.copied.insert(member);
                }
                Err(error) => {
                    has_older_release |=
                        error.downcast_ref().is_some_and(|it: &Refusal| it.code == ErrorCode::VersionMismatch);
                    result = Err(error.context(member));
                }
            }
        }
        if has_older_release && !self.has_searched {
            self.copy_by_search().await?;
            self.has_searched = true;
        }
        result?;
        let epoch = self.goal.epoch.clone();
        let finish = move |records: &Records| {
            if let Some(repaired) = damage {
                records.audit_log.damage().resolve(&repaired);
            }
            records.audit_log.set_complete_for(&epoch)
        };
        Ok(self.records.access(finish).await?)
    }

    /// Copies all files of a member, and returns the number of new lines. `import` is created when it is first needed.
    async fn copy_from(&self, member: &MemberName, import: &mut Option<AuditImport>) -> anyhow::Result<usize> {
        let listing = self.query(member, Request::AuditFiles).await?.changes;
        let files: Vec<_> = listing.iter().filter_map(|line| name_and_size(line)).collect();
        if files.iter().map(|(_, bytes)| bytes).sum::<u64>() >= REPORTED_BYTES {
            self.report(true);
        }
        let mut lines = 0;
        for (name, bytes) in files {
            let exported = self.query(member, Request::AuditFile { file: name.to_owned() }).await?.message;
            let begun = import.take();
            let store = move |records: &Records| {
                let mut import = begun.map_or_else(|| AuditImport::begin(&records.audit_log), Ok)?;
                Ok((import.add(AuditImport::unpack(&exported)?)?, import))
            };
            let (added, continued) = self.records.access(store).await?;
            *import = Some(continued);
            lines += added;
            pace(bytes).await;
        }
        Ok(lines)
    }

    async fn query(&self, member: &MemberName, question: Request) -> anyhow::Result<Done> {
        let request = Request::At { member: member.clone(), question: Box::new(question) };
        Ok(Done::try_from(self.event_loop.request(request).await.context("the daemon is stopping")?)?)
    }

    /// Copies the latest records from members of release 0.7, which cannot send their files.
    async fn copy_by_search(&self) -> anyhow::Result<()> {
        let Goal { epoch, damage } = self.goal.clone();
        if damage.is_none() && self.records.access(move |it| Ok(it.audit_log.has_copied(&epoch))).await? {
            return Ok(());
        }
        let lines = lines_of_others(&self.event_loop).await.context("most members do not respond")?;
        let epoch = self.goal.epoch.clone();
        Ok(self.records.access(move |records| records.audit_log.reader().keep_copy(&epoch, &lines)).await?)
    }
}

/// Parses a line of the response to [`Request::AuditFiles`].
fn name_and_size(line: &str) -> Option<(&str, u64)> {
    let mut words = line.split(' ');
    Some((words.next()?, words.next()?.parse().ok()?))
}

/// Returns the audit lines that only other members have, oldest first; `None` unless most members respond.
async fn lines_of_others(event_loop: &LoopHandle) -> Option<Vec<String>> {
    let (mut lines, mut until_ms) = (BTreeSet::new(), None);
    for _ in 0..PAGE.1 {
        let filter = LogFilter { until_ms, to_copy: true, ..LogFilter::default() };
        let request = Request::Log { nodes: None, since_ms: 0, last: Some(PAGE.0), filter };
        let Response::Log(log) = event_loop.request(request).await? else { return None };
        let (page, more_ms) = spawn_blocking(move || log.of_others()).await.ok()??;
        lines.extend(page);
        let next = more_ms.map(|at_ms| at_ms + 1);
        if next.is_none() || next == until_ms {
            break;
        }
        until_ms = next;
    }
    Some(lines.into_iter().map(|(_, text)| text).collect())
}
