//! Limits failed BMC logins, because BMCs lock an account after a few.
//!
//! - While credentials are not known to work, one invocation logs in at a time. If it is rejected, the invocations that
//!   waited for it fail without logging in.
//! - After a rejection, automatic logins (monitors and recorded consoles) are paused. A later command of a user still
//!   runs, and ends the pause if it succeeds.
//!
//! The state is keyed by the BMC address and the credentials as the action receives them, not by node. So it covers
//! inherited attributes and nodes that share a BMC, and survives a rename.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{ErrorCode, LOGIN_PAUSED, Refusal};
use collective_nodes::addresses::bmc_key;
use collective_types::name::NodeName;
use collective_types::url::UrlParts;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep};

use crate::actions::{Busy, Invocation, Outcome, Runner, Status, Stream};

/// The exit status of `bmc` for a rejected login.
pub(super) const REJECTED: i32 = 104;
/// The exit status of `bmc` for a BMC that does not answer.
const NO_ANSWER: i32 = 69;
/// The line that `bmc` is asked to print on standard error once it has logged in.
const LOGIN_NOTICE: &str = "bmc: logged in";
/// Any other program is assumed to have logged in when it has run for this long.
const LOGIN_ASSUMED_AFTER: Duration = Duration::from_secs(10);
/// How long an urgent command, such as `power off`, waits for another invocation's login.
const URGENT_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long after a successful console login further ones may run concurrently. Consoles bypass the BMC queues, so many
/// could fail at once.
const CONSOLE_TRUSTED_FOR: Duration = Duration::from_secs(5);
/// The delay before the only automatic retry. It is longer than the period in which BMCs usually count failed logins.
const RETRY_AFTER: Duration = Duration::from_mins(30);
/// Credentials that no invocation has used for this long are forgotten.
const FORGET_AFTER: Duration = Duration::from_hours(24);

/// The state of the credentials that this member has used. It is never printed: the keys contain passwords.
#[derive(Default, derive_more::Debug)]
#[debug("Logins {{ .. }}")]
pub(super) struct Logins {
    /// Each account, with the time of its last use.
    accounts: BTreeMap<Vec<String>, (Arc<Account>, Instant)>,
    /// The account that each action last used on each node, and when.
    last_used: BTreeMap<(Option<NodeName>, String), (Arc<Account>, Instant)>,
    /// The number of entries at which unused ones are removed next.
    prune_at: usize,
}

/// One set of credentials on one BMC.
struct Account {
    state: watch::Sender<State>,
    /// Held by the invocation that tries the credentials.
    turn: Semaphore,
}

/// Consoles are tracked separately: they use IPMI or SSH, which may be denied to an account that works with Redfish.
#[derive(Default)]
struct State {
    commands: Access,
    consoles: Access,
}

#[derive(Default)]
struct Access {
    /// When a login last succeeded, unless an invocation has failed since.
    accepted: Option<Instant>,
    pause: Option<Pause>,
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

/// Why an invocation logs in.
#[derive(Clone, Copy, Debug)]
pub(super) struct Purpose {
    pub(super) is_automatic: bool,
    pub(super) is_console: bool,
}

/// The login of one invocation.
#[derive(Clone)]
pub(super) struct Login {
    account: Arc<Account>,
    purpose: Purpose,
    began: Instant,
    /// Whether `bmc` has given up because the login got no answer.
    is_unanswered: Arc<AtomicBool>,
}

impl Logins {
    /// Returns the login of an action's invocation; none if it has no BMC credentials in its environment.
    pub(super) fn begin(&mut self, action: &str, invocation: &Invocation, purpose: Purpose) -> Option<Login> {
        let host = invocation.env.get("BMC_HOST")?;
        let user = invocation.env.get("BMC_USER")?;
        let variable = |name: &str| invocation.env.get(name).map_or("", String::as_str);
        // An account may work with one protocol and not with the other.
        let is_redfish =
            UrlParts::split(host).scheme.map_or(variable("BMC_METHOD") == "redfish", |scheme| scheme != "ipmi");
        let (bmc, protocol) = (bmc_key(host, variable("BMC_PORT")), if is_redfish { "redfish" } else { "ipmi" });
        let passwords = ["BMC_PASSWORD", "BMC_NEXT_PASSWORD", "BMC_KG"].map(variable);
        let key = [bmc.as_str(), protocol, user].into_iter().chain(passwords).map(str::to_owned).collect();
        self.prune();
        let began = Instant::now();
        let (account, used) = self.accounts.entry(key).or_insert_with(|| (Account::new(), began));
        *used = began;
        let previous =
            self.last_used.insert((invocation.node.clone(), action.to_owned()), (Arc::clone(account), began));
        // Credentials that were replaced after their rejection, and are now set again, deserve another try.
        if let Some((other, other_used)) = previous
            && !Arc::ptr_eq(&other, account)
        {
            account.state.send_modify(|state| {
                state.commands.pause.take_if(|pause| pause.since < other_used);
                state.consoles.pause.take_if(|pause| pause.since < other_used);
            });
        }
        Some(Login { account: Arc::clone(account), purpose, began, is_unanswered: Arc::default() })
    }

    fn prune(&mut self) {
        if self.accounts.len() + self.last_used.len() >= self.prune_at {
            self.accounts.retain(|_, (_, used)| used.elapsed() < FORGET_AFTER);
            self.last_used.retain(|_, (_, used)| used.elapsed() < FORGET_AFTER);
            self.prune_at = (self.accounts.len() + self.last_used.len()) * 2;
        }
    }
}

impl Account {
    fn new() -> Arc<Self> {
        Arc::new(Self { state: watch::Sender::default(), turn: Semaphore::new(1) })
    }
}

/// Runs an invocation as [`Runner::run_unless`] does. If it has a login, the rules of this module apply.
pub(super) async fn run(
    runner: &Runner,
    invocation: Invocation,
    login: Option<&Login>,
    withdrawn: impl Future<Output = ()>,
    unwanted: impl Future<Output = ()>,
    on_line: impl FnMut(Stream, &str),
) -> Result<Outcome, Busy> {
    match login {
        Some(login) => login.run(runner, invocation, withdrawn, unwanted, on_line).await,
        None => runner.run_unless(invocation, withdrawn, unwanted, on_line).await,
    }
}

/// The evidence about a login in the output of an invocation.
#[derive(Default)]
struct Evidence {
    has_logged_in: bool,
    has_printed: bool,
    last_error: Option<String>,
}

impl Login {
    /// Returns why the invocation must not start, if it is automatic and its account is paused.
    pub(super) fn refusal(&self) -> Option<Refusal> {
        if !self.purpose.is_automatic {
            return None;
        }
        let reason = self.obstacle(&self.account.state.borrow())?.reason.clone();
        let message = format!("{LOGIN_PAUSED} until the credentials change or `collective power` succeeds: {reason}");
        let hint = "correct bmcuser and bmcpass; or correct the account on the BMC, then run: collective power NODE";
        Some(Refusal::new(ErrorCode::ProofFailed, message, hint))
    }

    /// Returns whether the invocation has ended without an answer to its login, so that it has sent no command.
    pub(super) fn is_unanswered(&self) -> bool {
        self.is_unanswered.load(Ordering::Relaxed)
    }

    /// Returns the rejection that keeps this invocation from logging in.
    fn obstacle<'s>(&self, state: &'s State) -> Option<&'s Pause> {
        let console_pause = if self.purpose.is_console { state.consoles.pause.as_ref() } else { None };
        let applies = |pause: &&Pause| pause.since > self.began || self.purpose.is_automatic && !pause.is_retry_due();
        state.commands.pause.iter().chain(console_pause).find(applies)
    }

    fn is_trusted(&self, state: &State) -> bool {
        if self.purpose.is_console {
            state.consoles.accepted.is_some_and(|accepted| accepted.elapsed() < CONSOLE_TRUSTED_FOR)
        } else {
            state.commands.accepted.is_some()
        }
    }

    fn access<'s>(&self, state: &'s mut State) -> &'s mut Access {
        if self.purpose.is_console { &mut state.consoles } else { &mut state.commands }
    }

    async fn wait_for(&self, condition: impl FnMut(&State) -> bool) {
        // This cannot fail while `self` holds the sender.
        let _ = self.account.state.subscribe().wait_for(condition).await;
    }

    async fn run(
        &self,
        runner: &Runner,
        mut invocation: Invocation,
        withdrawn: impl Future<Output = ()>,
        unwanted: impl Future<Output = ()>,
        mut on_line: impl FnMut(Stream, &str),
    ) -> Result<Outcome, Busy> {
        let is_bmc = invocation.argv.first().is_some_and(|program| program.ends_with("/bmc"));
        if is_bmc {
            invocation.env.insert("BMC_LOGIN_NOTICE".to_owned(), LOGIN_NOTICE.to_owned());
        }
        let (node, is_urgent) = (invocation.node.clone(), invocation.is_urgent);
        let (turn, has_turn) = (Mutex::new(None), Notify::new());
        let ready = async {
            tokio::select! {
                biased;
                () = self.wait_for(|state| self.is_trusted(state)) => {}
                permit = self.account.turn.acquire() => {
                    *lock(&turn) = permit.ok();
                    has_turn.notify_one();
                }
                () = sleep(URGENT_WAIT_MAX), if is_urgent => {}
            }
        };
        let withdrawn = async {
            tokio::select! {
                biased;
                () = withdrawn => {}
                () = self.wait_for(|state| self.obstacle(state).is_some()) => {}
            }
        };
        let assume_login = async {
            if !is_bmc {
                has_turn.notified().await;
                sleep(LOGIN_ASSUMED_AFTER).await;
                self.account.state.send_modify(|state| self.access(state).accepted = Some(Instant::now()));
                *lock(&turn) = None;
            }
            pending().await
        };
        let mut evidence = Evidence::default();
        let observe = |stream, line: &str| {
            match stream {
                Stream::Stderr if line == LOGIN_NOTICE => {
                    evidence.has_logged_in = true;
                    self.accept();
                    *lock(&turn) = None;
                    return;
                }
                Stream::Stderr => evidence.last_error = Some(line.to_owned()),
                Stream::Stdout => evidence.has_printed = true,
            }
            on_line(stream, line);
        };
        let outcome = tokio::select! {
            biased;
            outcome = runner.run_when(invocation, ready, withdrawn, unwanted, observe) => outcome?,
            never = assume_login => never,
        };
        let is_unanswered = is_bmc && !evidence.has_logged_in && outcome.status == Status::Exited(NO_ANSWER);
        self.is_unanswered.store(is_unanswered, Ordering::Relaxed);
        // The turn is still held, so the next invocation sees this result.
        match outcome.status {
            Status::Exited(REJECTED) => self.pause(node.as_ref(), evidence.last_error),
            // `health` also exits with its verdict, but prints nothing unless it has logged in.
            Status::Exited(status) if status == 0 || evidence.has_printed => {
                if !evidence.has_logged_in {
                    self.accept();
                }
            }
            Status::NotStarted(_) => {
                if let Some(pause) = self.obstacle(&self.account.state.borrow()) {
                    on_line(Stream::Stderr, &pause.reason);
                    return Ok(Outcome { status: Status::Exited(REJECTED), stopped: None, ..outcome });
                }
            }
            // A BMC that failed may come back with another password.
            _ => self.account.state.send_modify(|state| self.access(state).accepted = None),
        }
        Ok(outcome)
    }

    fn pause(&self, node: Option<&NodeName>, reason: Option<String>) {
        let reason = reason.unwrap_or_else(|| "the login was rejected".to_owned());
        self.account.state.send_modify(|state| {
            let access = self.access(state);
            if access.pause.is_none() {
                let node = node.map(NodeName::as_str);
                tracing::warn!(node, reason, "the BMC rejected a login; automatic logins are paused");
            }
            let has_retry = access.pause.as_ref().is_none_or(|earlier| earlier.has_retry && !earlier.is_retry_due());
            *access = Access { accepted: None, pause: Some(Pause { reason, since: Instant::now(), has_retry }) };
        });
    }

    fn accept(&self) {
        self.account.state.send_modify(|state| {
            let access = self.access(state);
            // A long invocation may have logged in before the password was changed.
            if access.pause.as_ref().is_some_and(|pause| pause.since > self.began) {
                return;
            }
            access.accepted = Some(Instant::now());
            if access.pause.take().is_some() || !self.purpose.is_automatic {
                state.consoles.pause = None;
            }
        });
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    const MONITOR: Purpose = Purpose { is_automatic: true, is_console: false };
    const RECORDER: Purpose = Purpose { is_automatic: true, is_console: true };
    const USER: Purpose = Purpose { is_automatic: false, is_console: false };

    fn invocation(node: &str, host: &str, password: &str) -> Invocation {
        let env = [("BMC_HOST", host), ("BMC_USER", "admin"), ("BMC_PASSWORD", password)];
        Invocation {
            node: NodeName::new(node).ok(),
            device: None,
            is_urgent: false,
            argv: Vec::new(),
            env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            secrets: Vec::new(),
            stdin: String::new(),
            deadline: crate::actions::now() + FORGET_AFTER,
            timeout: FORGET_AFTER,
            output_bytes_max: 1_000,
            terminal: None,
        }
    }

    fn begin(logins: &mut Logins, invocation: &Invocation, purpose: Purpose) -> Login {
        logins.begin("power", invocation, purpose).expect("it has credentials")
    }

    /// Lets an invocation log in unless it is paused, and returns whether it did.
    async fn logs_in_as(logins: &mut Logins, invocation: &Invocation, purpose: Purpose, is_accepted: bool) -> bool {
        tokio::time::advance(Duration::from_secs(1)).await;
        let login = begin(logins, invocation, purpose);
        let may_start = login.refusal().is_none();
        match (may_start, is_accepted) {
            (true, true) => login.accept(),
            (true, false) => login.pause(None, None),
            (false, _) => {}
        }
        may_start
    }

    async fn logs_in(logins: &mut Logins, purpose: Purpose, is_accepted: bool) -> bool {
        logs_in_as(logins, &invocation("n1", "bmc1", "a"), purpose, is_accepted).await
    }

    #[tokio::test]
    async fn invocations_that_start_together_cost_one_failed_login_and_all_report_it() {
        for purpose in [MONITOR, RECORDER, USER] {
            let (dir, runner, mut logins) =
                (tempfile::tempdir().expect("writable"), Runner::new(8, 8), Logins::default());
            let tries = dir.path().join("tries");
            let script = format!("echo >>{}; echo wrong password >&2; exit 104", tries.display());
            let runs = (1..=8).map(|number| {
                let argv = vec!["/bin/sh".to_owned(), "-c".to_owned(), script.clone()];
                let invocation = Invocation { argv, ..invocation(&format!("n{number}"), "bmc1", "a") };
                let (login, runner) = (begin(&mut logins, &invocation, purpose), &runner);
                async move {
                    let mut output = String::new();
                    let outcome = login.run(runner, invocation, pending(), pending(), |_, line| output += line).await;
                    (outcome.expect("there is room").status, output)
                }
            });
            let results = join_all(runs).await;
            assert_eq!(results, vec![(Status::Exited(REJECTED), "wrong password".to_owned()); 8]);
            assert_eq!(std::fs::read_to_string(tries).expect("one has tried"), "\n", "{purpose:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_login_is_retried_once_and_then_only_by_a_user() {
        let logins = &mut Logins::default();
        assert!(logs_in(logins, MONITOR, false).await);
        assert!(!logs_in(logins, MONITOR, true).await && !logs_in(logins, RECORDER, true).await);
        tokio::time::advance(RETRY_AFTER).await;
        assert!(logs_in(logins, MONITOR, false).await);
        tokio::time::advance(RETRY_AFTER * 10).await;
        assert!(!logs_in(logins, MONITOR, true).await);
        assert!(logs_in(logins, USER, true).await && logs_in(logins, MONITOR, true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_covers_all_systems_of_a_bmc_but_no_other_credentials() {
        let logins = &mut Logins::default();
        assert!(
            logs_in_as(logins, &invocation("n1", "redfish://bmc1/redfish/v1/Systems/1", "a"), MONITOR, false).await
        );
        assert!(
            !logs_in_as(logins, &invocation("n2", "redfish://bmc1/redfish/v1/Systems/2", "a"), MONITOR, true).await
        );
        assert!(logs_in_as(logins, &invocation("n3", "redfish://bmc1", "b"), MONITOR, true).await);
        assert!(logs_in_as(logins, &invocation("n4", "redfish://bmc2", "a"), MONITOR, true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_password_gets_one_more_try_each_time_it_is_set_again() {
        let logins = &mut Logins::default();
        let on_both = |password| [invocation("n1", "bmc1", password), invocation("n2", "bmc1", password)];
        for _ in 0..3 {
            for invocation in on_both("old") {
                assert!(logs_in_as(logins, &invocation, MONITOR, true).await);
            }
            let [first, second] = on_both("new");
            assert!(logs_in_as(logins, &first, MONITOR, false).await);
            assert!(!logs_in_as(logins, &second, MONITOR, false).await);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_console_does_not_pause_monitors_and_they_do_not_resume_it() {
        let logins = &mut Logins::default();
        assert!(logs_in(logins, RECORDER, false).await && logs_in(logins, MONITOR, true).await);
        assert!(!logs_in(logins, RECORDER, true).await);
        assert!(logs_in(logins, USER, true).await && logs_in(logins, RECORDER, true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn an_invocation_that_began_before_the_rejection_does_not_end_the_pause() {
        let logins = &mut Logins::default();
        let slow = begin(logins, &invocation("n1", "bmc1", "a"), MONITOR);
        assert!(logs_in(logins, MONITOR, false).await);
        slow.accept();
        assert!(!logs_in(logins, MONITOR, true).await);
    }
}
