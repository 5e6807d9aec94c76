//! Pauses automatic BMC logins after a rejected one, because BMCs lock an account after a few failures.
//!
//! Monitors and recorded consoles log in automatically. Commands of users are never held back, and one that succeeds ends
//! the pause. The state is keyed by the BMC address and the credentials as the action receives them, not by node. So it covers
//! inherited attributes and nodes that share a BMC, survives a rename, and does not apply to changed credentials.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, LOGIN_PAUSED, Refusal};
use collective_nodes::schema::address::without_url;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::actions::{Device, Job, Queue};

/// The exit status of `bmc` for a rejected login.
const REJECTED: i32 = 104;
/// The delay before the only automatic retry. It is longer than the period in which BMCs usually count failed logins.
const RETRY_AFTER: Duration = Duration::from_secs(30 * 60);
/// Credentials that no job has used for this long are forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(24 * 3_600);

/// What this member knows about the credentials that it has used.
#[derive(Default)]
pub(super) struct Logins {
    /// Each account, with the time of its last use.
    accounts: BTreeMap<Vec<String>, (watch::Sender<Account>, Instant)>,
    /// The number of accounts at which unused ones are removed next.
    prune_at: usize,
}

impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The keys contain passwords.
        f.debug_struct("Logins").finish_non_exhaustive()
    }
}

/// One set of credentials on one BMC.
#[derive(Default)]
struct Account {
    /// Whether the last login succeeded.
    is_accepted: bool,
    pause: Option<Pause>,
    /// Applies to consoles only: they use IPMI, which may be denied to an account that works with Redfish.
    console_pause: Option<Pause>,
}

struct Pause {
    reason: String,
    since: Instant,
    /// Whether the automatic retry is still to come.
    has_retry: bool,
}

impl Pause {
    fn is_retry_due(&self) -> bool {
        self.has_retry && self.since.elapsed() >= RETRY_AFTER
    }
}

/// Why a job logs in.
#[derive(Clone, Copy, Debug)]
pub(super) struct Purpose {
    pub(super) is_automatic: bool,
    pub(super) is_console: bool,
}

/// The login of one job.
pub(super) struct Login {
    account: watch::Sender<Account>,
    purpose: Purpose,
    began: Instant,
}

impl Logins {
    /// Returns the login of a job; none if it has no BMC credentials in its environment.
    ///
    /// Until the credentials have been accepted, automatic jobs are moved into one queue, so that only the first can fail.
    pub(super) fn begin(&mut self, job: &mut Job, purpose: Purpose) -> Option<Login> {
        let host = job.env.get("BMC_HOST")?;
        let user = job.env.get("BMC_USER")?;
        let variable = |name: &str| job.env.get(name).map_or("", String::as_str);
        let scheme = host.split_once("://").map_or("", |(scheme, _)| scheme);
        let others = ["BMC_PORT", "BMC_METHOD", "BMC_PASSWORD", "BMC_KG"].map(variable);
        let key = [scheme, without_url(host), user].into_iter().chain(others).map(str::to_owned).collect();
        if self.accounts.len() >= self.prune_at {
            self.accounts.retain(|_, (_, used)| used.elapsed() < FORGET_AFTER);
            self.prune_at = self.accounts.len() * 2;
        }
        let began = Instant::now();
        let (account, used) = self.accounts.entry(key).or_insert_with(|| (watch::Sender::default(), began));
        *used = began;
        if purpose.is_automatic && !purpose.is_console && !account.borrow().is_accepted {
            job.device = Some(Device::new(host, variable("BMC_PORT"), Queue::Surveys));
        }
        Some(Login { account: account.clone(), purpose, began })
    }
}

impl Login {
    /// Returns why the job must not start, if it is automatic and its account is paused.
    pub(super) fn refusal(&self) -> Option<Refusal> {
        if !self.purpose.is_automatic {
            return None;
        }
        let account = self.account.borrow();
        let console_pause = if self.purpose.is_console { account.console_pause.as_ref() } else { None };
        let pause = account.pause.iter().chain(console_pause).find(|pause| !pause.is_retry_due())?;
        let message =
            format!("{LOGIN_PAUSED} until the credentials change or `collective power` succeeds: {}", pause.reason);
        let hint = "correct bmcuser and bmcpass; or correct the account on the BMC, then run: collective power NODE";
        Some(Refusal::new(ErrorCode::ProofFailed, message, hint))
    }

    /// Completes when [`Self::refusal`] returns a reason. This withdraws a job that is waiting in a queue.
    pub(super) async fn paused(&self) {
        let mut changes = self.account.subscribe();
        while self.refusal().is_none() {
            // This cannot fail while `self` holds a sender.
            let _ = changes.changed().await;
        }
    }

    /// Records how the job ended.
    pub(super) fn record(&self, result: &ActionResult) {
        let Some(status) = result.status else { return };
        self.account.send_modify(|account| {
            if status == REJECTED {
                self.pause(account, result);
            } else if !self.purpose.is_console && (status == 0 || result.lines(false).next().is_some()) {
                // `health` also exits with its verdict, but prints nothing unless it has logged in.
                self.resume(account);
            }
        });
    }

    fn pause(&self, account: &mut Account, result: &ActionResult) {
        account.is_accepted = false;
        let pause = if self.purpose.is_console { &mut account.console_pause } else { &mut account.pause };
        let reason = result.lines(true).last().unwrap_or("the login was rejected").to_owned();
        if pause.is_none() {
            tracing::warn!(node = %result.node, reason, "the BMC rejected a login; automatic logins are paused");
        }
        let has_retry = pause.as_ref().is_none_or(|earlier| earlier.has_retry && !earlier.is_retry_due());
        *pause = Some(Pause { reason, since: Instant::now(), has_retry });
    }

    fn resume(&self, account: &mut Account) {
        // A long job may have logged in before the password was changed.
        if account.pause.as_ref().is_some_and(|pause| pause.since > self.began) {
            return;
        }
        account.is_accepted = true;
        if account.pause.take().is_some() || !self.purpose.is_automatic {
            account.console_pause = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;
    use futures_util::FutureExt as _;

    use super::*;

    const MONITOR: Purpose = Purpose { is_automatic: true, is_console: false };
    const RECORDER: Purpose = Purpose { is_automatic: true, is_console: true };
    const USER: Purpose = Purpose { is_automatic: false, is_console: false };

    fn job(host: &str, password: &str) -> Job {
        let env = [("BMC_HOST", host), ("BMC_USER", "admin"), ("BMC_PASSWORD", password)];
        Job {
            node: None,
            device: None,
            is_urgent: false,
            argv: Vec::new(),
            env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            stdin: String::new(),
            deadline: crate::actions::now(),
            timeout: Duration::ZERO,
            output_bytes_max: 0,
            terminal: None,
        }
    }

    fn exited(status: i32) -> ActionResult {
        ActionResult { status: Some(status), ..ActionResult::new(NodeName::new("n1").expect("a name"), None) }
    }

    fn begin(logins: &mut Logins, purpose: Purpose) -> Login {
        logins.begin(&mut job("bmc1", "a"), purpose).expect("it has credentials")
    }

    /// Runs a job that exits with a status, and returns whether it was allowed to start.
    fn runs(logins: &mut Logins, purpose: Purpose, status: i32) -> bool {
        let login = begin(logins, purpose);
        let may_start = login.refusal().is_none();
        if may_start {
            login.record(&exited(status));
        }
        may_start
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_login_is_retried_once_and_then_only_by_a_user() {
        let logins = &mut Logins::default();
        assert!(runs(logins, MONITOR, REJECTED));
        assert!(!runs(logins, MONITOR, 0) && !runs(logins, RECORDER, 0));
        tokio::time::advance(RETRY_AFTER).await;
        assert!(runs(logins, MONITOR, REJECTED));
        tokio::time::advance(RETRY_AFTER * 10).await;
        assert!(runs(logins, USER, 69) && !runs(logins, MONITOR, 0));
        assert!(runs(logins, USER, 0) && runs(logins, MONITOR, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_covers_all_systems_of_a_bmc_but_no_other_credentials() {
        let mut logins = Logins::default();
        let mut begin = |host, password| logins.begin(&mut job(host, password), MONITOR).expect("it has credentials");
        let queued = begin("redfish://bmc1/redfish/v1/Systems/2", "a");
        assert!(queued.paused().now_or_never().is_none());
        begin("redfish://bmc1/redfish/v1/Systems/1", "a").record(&exited(REJECTED));
        assert!(queued.paused().now_or_never().is_some());
        assert!(begin("redfish://bmc1", "b").refusal().is_none() && begin("redfish://bmc2", "a").refusal().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_console_does_not_pause_monitors_and_they_do_not_resume_it() {
        let logins = &mut Logins::default();
        assert!(runs(logins, RECORDER, REJECTED) && runs(logins, MONITOR, 0));
        assert!(!runs(logins, RECORDER, 0));
        assert!(runs(logins, USER, 0) && runs(logins, RECORDER, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_that_began_before_the_rejection_does_not_end_the_pause() {
        let logins = &mut Logins::default();
        let slow = begin(logins, MONITOR);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(runs(logins, MONITOR, REJECTED));
        slow.record(&exited(0));
        assert!(!runs(logins, MONITOR, 0));
    }
}
