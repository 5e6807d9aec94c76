//! Limits the stored jobs of each user, so that nobody can keep others from submitting a job or make them lose one
//! early.

use std::cmp::Reverse;

use collective_api::{ErrorCode, Refusal};
use collective_db::Put;
use collective_types::name::SiteName;

use crate::jobs::reads::is_expired;
use crate::jobs::record::{Definition, JobName, StoredJob};
use crate::planner::Planner;

/// How many running and paused jobs one user may have.
const UNFINISHED_MAX: usize = 200;
/// How many running and paused jobs all users may have together.
const ALL_UNFINISHED_MAX: usize = 1_000;
/// How many more there may be once an administrator submits one.
const ADMINISTRATOR_RESERVE: usize = 200;
/// How many finished jobs of one user are kept for the collective, and for each site.
const FINISHED_MAX: usize = 200;
/// The same, for the recent jobs that have an idempotency key.
const KEYED_MAX: usize = 1_000;
/// Beyond so many finished jobs, those that are not recent are deleted, whoever owns them.
const ALL_FINISHED_MAX: usize = 1_000;
/// How long a finished job is recent.
const RECENT_MS: u64 = 24 * 3_600_000;
/// The size of all stored jobs of one user.
const BYTES_MAX: usize = 8 << 20;
/// The same for an administrator.
const ADMINISTRATOR_BYTES_MAX: usize = 32 << 20;
/// For how long a job counts against that size even if it has finished. Otherwise a user could make the members
/// replicate large jobs without a pause, by cancelling each at once.
const CHARGED_MINUTES: u64 = 10;

/// A finished job that this submission may delete.
struct Finished {
    name: JobName,
    is_own: bool,
    /// Whether the job still needs a user's attention, or holds nodes on their old version.
    is_needed: bool,
    is_recent: bool,
    has_key: bool,
    /// Whether its size is part of [`Usage::own_bytes`].
    is_charged: bool,
    updated_ms: u64,
}

impl Finished {
    const fn has_valid_key(&self) -> bool {
        self.has_key && self.is_recent
    }
}

/// The quota that the stored jobs use.
#[derive(Default)]
struct Usage {
    own_unfinished: usize,
    all_unfinished: usize,
    /// The size of those jobs of the user that are not deleted to make room for more bytes.
    own_bytes: usize,
    expired: Vec<JobName>,
    finished: Vec<Finished>,
}

impl Planner {
    fn job_bytes_max(&self) -> usize {
        if self.person().is_some() { BYTES_MAX } else { ADMINISTRATOR_BYTES_MAX }
    }

    /// Refuses a job that alone exceeds the user's quota.
    pub(super) fn check_job_size(&self, bytes: usize) -> Result<(), Refusal> {
        if bytes <= self.job_bytes_max() {
            return Ok(());
        }
        let message = format!("the nodes and arguments of a job must not exceed {} MiB", self.job_bytes_max() >> 20);
        Err(Refusal::new(ErrorCode::Usage, message, "select fewer nodes"))
    }

    /// Returns the writes that delete old jobs for a new one with these values, or a refusal if it exceeds a quota.
    pub(super) fn make_room(
        &self,
        new: &Definition,
        puts: &[Put],
        site: Option<&SiteName>,
    ) -> Result<Vec<Put>, Refusal> {
        let new_bytes: usize = puts.iter().filter_map(|put| put.value.as_ref()).map(String::len).sum();
        self.check_job_size(new_bytes)?;
        let Usage { own_unfinished, all_unfinished, own_bytes, expired: mut removed, mut finished } =
            self.usage_of(new.account(), site);
        let reserve = if new.limited_by.is_none() { ADMINISTRATOR_RESERVE } else { 0 };
        let (mut bytes, bytes_max) = (own_bytes + new_bytes, self.job_bytes_max());
        if bytes > bytes_max {
            let counted = match self.person() {
                Some(_) => format!("unfinished jobs and those of the last {CHARGED_MINUTES} minutes"),
                None => "unfinished jobs".to_owned(),
            };
            let message = format!("your {counted} must not exceed {} MiB", bytes_max >> 20);
            return Err(Refusal::new(ErrorCode::TryAgain, message, "try again later; to see them: collective jobs"));
        }
        if own_unfinished >= UNFINISHED_MAX || all_unfinished >= ALL_UNFINISHED_MAX + reserve {
            let message = format!(
                "too many running and paused jobs: the limit is {UNFINISHED_MAX} per user, \
                 and {ALL_UNFINISHED_MAX} in total"
            );
            return Err(Refusal::new(
                ErrorCode::TryAgain,
                message,
                "cancel paused ones: collective jobs cancel JOB...",
            ));
        }
        finished.sort_by_key(|job| Reverse((job.is_needed, job.has_valid_key(), job.updated_ms)));
        let (mut own, mut all) = (0, 0);
        for job in finished {
            let mut is_kept = all < ALL_FINISHED_MAX || job.is_recent || job.is_needed;
            if job.is_own {
                if !job.is_charged {
                    bytes += job.name.stored_bytes(&self.values);
                    is_kept &= bytes <= bytes_max;
                }
                is_kept &= own < if job.has_valid_key() { KEYED_MAX } else { FINISHED_MAX };
                own += 1;
            }
            if is_kept {
                all += 1;
            } else {
                removed.push(job.name);
            }
        }
        Ok(removed.iter().flat_map(|name| name.put_removal(&self.values)).collect())
    }

    fn usage_of(&self, account: &str, site: Option<&SiteName>) -> Usage {
        let mut usage = Usage::default();
        for name in JobName::all(&self.values) {
            // A site's job may be deleted only under that site's lock.
            let is_local = name.site().filter(|site| self.roster.sites().get(site).is_some()).as_ref() == site;
            let job = StoredJob::read(&self.values, name.clone(), self.roster.version.generation);
            if self.may_delete_expired && is_expired(&self.values, &name, job.as_ref(), self.now) {
                usage.expired.extend(is_local.then_some(name));
                continue;
            }
            let Some(job) = job else { continue };
            let is_own = job.definition.account() == account;
            if job.needs_driver() || job.status.is_unfinished() {
                usage.all_unfinished += 1;
                if is_own {
                    usage.own_unfinished += 1;
                    usage.own_bytes += name.stored_bytes(&self.values);
                }
            } else if is_local {
                let age_ms = self.now.0.saturating_sub(job.definition.submitted_ms);
                let is_charged = is_own && self.person().is_some() && age_ms < CHARGED_MINUTES * 60_000;
                if is_charged {
                    usage.own_bytes += name.stored_bytes(&self.values);
                }
                usage.finished.push(Finished {
                    is_charged,
                    is_own,
                    is_needed: job.is_failed_rollout() || self.boot_data().is_holding_back(&job),
                    is_recent: self.now.0.saturating_sub(name.written_ms(&self.values)) < RECENT_MS,
                    has_key: job.definition.has_key,
                    updated_ms: job.status.updated_ms,
                    name,
                });
            }
        }
        usage
    }
}
