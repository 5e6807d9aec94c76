//! Copies the audit records that other members have and this one lacks. Otherwise records would be lost once all members
//! that have them were replaced.
//!
//! There is one rule: whenever the logs may have come to differ, this member compares its log with each source. That is
//! after a start, a reconnection, a change of the roster, a restore, and damage.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use collective_api::answers::{AuditCoverage, AuditRanges};
use collective_api::call::{self, Call};
use collective_db::retention::retained_period;
use collective_protocols::fitness::Fault;
use collective_store::{AuditAnswer, AuditComparison, AuditQuestion};
use collective_types::name::MemberName;
use tokio::time::Instant;

use super::{CHECK_INTERVAL, Records, pace};
use crate::event_loop::maintenance::{AuditSources, LoopHandle, MemberState};

/// The longest pause while a source does not deliver its records, or damage is not repaired.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A copy is reported from this size on, or after this many attempts. Others end before anybody could react.
const REPORTED_BYTES: u64 = 1 << 20;
const REPORTED_ATTEMPTS: u32 = 4;
/// About how many times as large records are on disk as in a response.
const COMPRESSION_RATIO: u64 = 10;

pub(super) struct Backfill {
    records: Arc<Records>,
    event_loop: LoopHandle,
    /// The reasons for the present comparison, with the text of the damage report. If they change, it begins again.
    sources: AuditSources,
    damage: Option<String>,
    /// The sources whose records were copied since then.
    copied: BTreeMap<MemberName, AuditCoverage>,
    attempts: u32,
    /// None once nothing is left to do.
    next_attempt: Option<Instant>,
}

pub(super) async fn run(records: Arc<Records>, event_loop: LoopHandle) {
    let mut backfill = Backfill::new(&records, &event_loop);
    loop {
        let round = records.backfill_rounds.begin();
        let Some(state) = event_loop.state().await else { return };
        backfill.update(&state).await;
        drop(round);
        records.backfill_rounds.pause(CHECK_INTERVAL).await;
    }
}

impl Backfill {
    pub(super) fn new(records: &Arc<Records>, event_loop: &LoopHandle) -> Self {
        Self {
            records: Arc::clone(records),
            event_loop: event_loop.clone(),
            sources: AuditSources::default(),
            damage: None,
            copied: BTreeMap::new(),
            attempts: 0,
            next_attempt: None,
        }
    }

    /// Makes an attempt, if one is due.
    pub(super) async fn update(&mut self, state: &MemberState) {
        let Ok(damage) = self.records.access(|records| Ok(records.audit_log.damage().read())).await else { return };
        if self.sources != state.audit_sources || self.damage != damage {
            self.sources = state.audit_sources.clone();
            self.damage = damage;
            self.copied.clear();
            self.attempts = 0;
            self.next_attempt = Some(Instant::now());
        }
        if self.next_attempt.is_none_or(|due| Instant::now() < due) {
            return;
        }

        self.attempts += 1;
        self.copy_from_sources(expired_before(state)).await;
        let is_complete = self.record_results().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot record that the audit log was copied");
            false
        });
        self.report(!is_complete && self.attempts >= REPORTED_ATTEMPTS);

        let is_finished = is_complete && self.has_copied_all() && self.damage.is_none();
        let pause = CHECK_INTERVAL.saturating_mul(self.attempts).min(PAUSE_MAX);
        self.next_attempt = (!is_finished).then(|| Instant::now() + pause);
    }

    fn report(&self, is_copying: bool) {
        self.records.faults.set(Fault::CopyingAuditLog, is_copying.then(String::new));
    }

    fn has_copied_all(&self) -> bool {
        self.sources.all.iter().all(|member| self.copied.contains_key(member))
    }

    async fn copy_from_sources(&mut self, expired_ms: u64) {
        for member in self.sources.alive.clone() {
            // A voter that could not repair the damage may have become whole since.
            let may_repair = self.damage.is_some() && self.sources.voters.contains(&member);
            if self.copied.contains_key(&member) && !may_repair {
                continue;
            }
            match self.copy_from(&member, expired_ms).await {
                Ok(coverage) => drop(self.copied.insert(member, coverage)),
                Err(error) if self.attempts == REPORTED_ATTEMPTS => {
                    tracing::info!(%member, error = format!("{error:#}"), "cannot copy the audit log yet");
                }
                Err(_) => {}
            }
        }
    }

    /// Ends the damage or inherits it, and returns whether the log was copied for the present epoch.
    async fn record_results(&self) -> io::Result<bool> {
        // Only voters receive all records, so no other copy proves that nothing is lost.
        let of_voters = Vec::from_iter(self.sources.voters.iter().filter_map(|voter| self.copied.get(voter)));
        let has_whole_copy = of_voters.contains(&&AuditCoverage::Whole);
        let has_only_damaged_copies = !has_whole_copy && of_voters.contains(&&AuditCoverage::Damaged);
        let has_copied_all = self.has_copied_all();
        let damage = self.damage.clone();
        let AuditSources { collective, epoch, .. } = self.sources.clone();

        self.records
            .access(move |records| {
                let log = &records.audit_log;
                if has_whole_copy && let Some(repaired) = damage {
                    log.damage().resolve(&repaired);
                }
                if log.complete_for().as_ref() == Some(&epoch) {
                    return Ok(true);
                }
                if !has_copied_all {
                    return Ok(false);
                }
                // Otherwise a new member would pass for a whole copy, and end the report of the loss everywhere.
                if has_only_damaged_copies && records.coverage(&collective) == AuditCoverage::Incomplete {
                    log.damage().add("(copied from damaged logs)")?;
                }
                log.set_complete_for(&epoch).map(|()| true)
            })
            .await
    }

    async fn copy_from(&self, member: &MemberName, expired_ms: u64) -> anyhow::Result<AuditCoverage> {
        let comparison = AuditComparison::since(expired_ms);
        let streams = self.query(member, request_for(AuditQuestion::default())).await?;
        let (coverage, lines) = self.copy_ranges(member, comparison, streams).await?;
        if lines > 0 {
            tracing::info!(%member, lines, "copied the audit records that this member lacked");
        }
        Ok(coverage)
    }

    /// Continues a comparison from its first response. Returns the number of new lines, too.
    async fn copy_ranges(
        &self,
        member: &MemberName,
        mut comparison: AuditComparison,
        mut response: AuditRanges,
    ) -> anyhow::Result<(AuditCoverage, usize)> {
        let mut coverage = AuditCoverage::Whole;
        loop {
            // The member may find damage while it reads.
            coverage = coverage.min(response.coverage);
            pace(response.content.len() as u64 * COMPRESSION_RATIO).await;
            let answer = AuditAnswer { ranges: response.ranges, lines: response.content };
            let advance = move |it: &Records| Ok((comparison.advance(&mut it.audit_index(), &answer)?, comparison));
            let (question, advanced) = self.records.access(advance).await?;
            comparison = advanced;

            let Some(question) = question else { return Ok((coverage, comparison.added)) };
            if comparison.remaining_bytes() >= REPORTED_BYTES {
                self.report(true);
            }
            response = self.query(member, request_for(question)).await?;
        }
    }

    async fn query<C: Call>(&self, member: &MemberName, call: C) -> anyhow::Result<C::Output> {
        let request = call::At { member: member.clone(), call }.into();
        Ok(C::parse(self.event_loop.request(request).await.context("the daemon is stopping")?)?)
    }
}

/// Returns the time before which records have expired; 0 unless this member could delete them itself.
fn expired_before(state: &MemberState) -> u64 {
    if state.has_all_data && state.may_delete_expired {
        retained_period(state.retention.audit_log_days, state.now).start
    } else {
        0
    }
}

fn request_for(AuditQuestion { split, fetch }: AuditQuestion) -> call::AuditRanges {
    call::AuditRanges { split, fetch }
}
