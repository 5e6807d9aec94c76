//! Controls the members of a trial: starts them, sends them requests, joins them, and waits for convergence.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{ErrorCode, Request, Response, Standing, Status, call};
use collective_client::{Client, ClientError};
use collective_daemon::actions::now;
use collective_types::name::MemberName;
use collective_types::roster::Role;
use tokio::time::{Instant, sleep};

use crate::client_request::ClientRequest;
use crate::history::Answer;
use crate::member::name;
use crate::netns::lab::listen;
use crate::netns::machine::Machine;

/// How long one request about members may take.
const WITHIN: Duration = Duration::from_secs(5);
/// How long a member may take to join, with all data.
const JOINS_WITHIN: Duration = Duration::from_secs(30);
/// How long nothing may change before members count as settled: a lease, in which late writes arrive.
const SETTLED_FOR: Duration = Duration::from_secs(2);
/// How many writes members acknowledge before the next fault comes, and for how long it waits at most. On a busy
/// machine they would otherwise never get that far.
const WORK_AGAIN: u64 = 10;
const WORK_AGAIN_WITHIN: Duration = Duration::from_secs(8);
const LOOK: Duration = Duration::from_millis(100);

/// The machines, and whether clients may use the members on them.
#[derive(Debug)]
pub(super) struct Members {
    machines: Vec<Mutex<Machine>>,
    /// Whether each member is joining, and therefore unavailable to clients.
    is_joining: Vec<AtomicBool>,
    /// How many joins have begun. A member that joins replaces its data.
    joins: AtomicU64,
    /// How many writes were acknowledged.
    acknowledged: AtomicU64,
    /// When the trial began, on the clock of the marks.
    base: u64,
}

impl Members {
    pub(super) fn new(machines: Vec<Machine>) -> Self {
        let is_joining = machines.iter().map(|_| AtomicBool::new(false)).collect();
        let machines = machines.into_iter().map(Mutex::new).collect();
        Self { machines, is_joining, joins: AtomicU64::new(0), acknowledged: AtomicU64::new(0), base: now().as_nanos() }
    }

    pub(super) fn count(&self) -> usize {
        self.machines.len()
    }

    pub(super) fn machine(&self, at: usize) -> MutexGuard<'_, Machine> {
        self.machines[at].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time since the trial began, in nanoseconds.
    pub(super) fn time(&self) -> u64 {
        self.since_begin(now().as_nanos())
    }

    pub(super) fn since_begin(&self, boot: u64) -> u64 {
        boot.saturating_sub(self.base)
    }

    pub(super) fn is_joining(&self, at: usize) -> bool {
        self.is_joining[at].load(Ordering::Relaxed)
    }

    pub(super) fn joins(&self) -> u64 {
        self.joins.load(Ordering::Relaxed)
    }

    pub(super) fn note_acknowledged(&self) {
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits a limited time until writes are acknowledged again.
    pub(super) async fn work_again(&self) {
        let (end, before) = (Instant::now() + WORK_AGAIN_WITHIN, self.acknowledged.load(Ordering::Relaxed));
        while Instant::now() < end && self.acknowledged.load(Ordering::Relaxed) < before + WORK_AGAIN {
            sleep(LOOK).await;
        }
    }

    /// Sends a request as a new client.
    async fn send(&self, at: usize, request: ClientRequest, within: Duration) -> Result<Response, ClientError> {
        let socket = self.machine(at).socket();
        request.send(Client::connect(&socket).await?, within).await
    }

    /// Sends a request as a new client. Without a response, tells whether the member may have executed it, or still
    /// may.
    pub(super) async fn exchange(&self, at: usize, request: ClientRequest, within: Duration) -> Answer {
        match self.send(at, request, within).await {
            Ok(response) => Answer::Response(Box::new(response)),
            Err(ClientError::Timeout(_) | ClientError::Silent | ClientError::Indeterminate { .. }) => Answer::Silent,
            Err(ClientError::Broken(_)) => Answer::Crashed,
            Err(_) => Answer::Unreachable,
        }
    }

    /// Sends a request as a new client. Returns the response, or the message of the error.
    pub(super) async fn ask(&self, at: usize, request: &Request, within: Duration) -> Result<Response, String> {
        match self.send(at, request.clone().into(), within).await.map_err(|error| error.to_string())? {
            Response::Error(refused) => Err(refused.error.message),
            response => Ok(response),
        }
    }

    /// Repeats a request until it has taken effect. Members that lack processor time lose quorum for moments.
    pub(super) async fn insist(&self, at: usize, request: &Request) {
        let has_effect = |answered: &Result<Response, ClientError>| match answered {
            Ok(Response::Error(refused)) => refused.error.code == ErrorCode::Exists,
            answered => answered.is_ok(),
        };
        while !has_effect(&self.send(at, request.clone().into(), WITHIN).await) {
            sleep(LOOK).await;
        }
    }

    /// Starts every daemon that does not run, and resumes the others.
    pub(super) fn start_all(&self) -> anyhow::Result<()> {
        for at in 0..self.count() {
            let mut machine = self.machine(at);
            machine.pause(false);
            // Restarts a daemon that exited because its disk was full.
            let _ = machine.ended();
            machine.start()?;
        }
        Ok(())
    }

    pub(super) fn kill_all(&self) {
        (0..self.count()).for_each(|at| self.machine(at).kill());
    }

    /// Creates a collective of all members. Whoever does not succeed in joining is invited again in [`Self::settle`].
    pub(super) async fn assemble(&self) {
        for at in 0..self.count() {
            while self.status(at).await.is_none_or(|status| status.standing != Standing::Seated) {
                sleep(LOOK).await;
            }
        }
        for at in 1..self.count() {
            drop(self.join(at, 0).await);
        }
    }

    /// Lets a member join through another one, and waits until it has all data.
    pub(super) async fn join(&self, at: usize, via: usize) -> Result<(), String> {
        let word = |answer: String| format!("{} cannot join through {}: {answer}", name(at), name(via));
        let member = MemberName::new(&name(at)).map_err(|error| error.to_string())?;
        let invite = Request::Invite(call::Invite { name: member, role: Role::Voter, ttl_ms: 60_000, uses: 1 });
        let token = match self.ask(via, &invite, WITHIN).await.map_err(word)? {
            Response::Invited(invited) => invited.token,
            other => return Err(format!("no invitation but {other:?}")),
        };
        let wait_ms = JOINS_WITHIN.as_millis() as u64;
        let join = Request::Join(call::Join { server: Some(listen(via)), token, replace: true, wait_ms });
        self.joins.fetch_add(1, Ordering::Relaxed);
        self.is_joining[at].store(true, Ordering::Relaxed);
        let joined = self.ask(at, &join, JOINS_WITHIN).await;
        self.is_joining[at].store(false, Ordering::Relaxed);
        joined.map(drop).map_err(word)
    }

    pub(super) async fn status(&self, at: usize) -> Option<Status> {
        match self.ask(at, &Request::Status, WITHIN).await {
            Ok(Response::Status(status)) => Some(*status),
            _ => None,
        }
    }

    /// Brings all members back into one collective, and waits until each has everything and nothing changes any more.
    ///
    /// # Errors
    /// Returns what is still missing after `limit`.
    pub(super) async fn settle(&self, limit: Duration) -> Result<(), String> {
        let end = Instant::now() + limit;
        let mut settled: Option<(Vec<String>, Instant)> = None;
        loop {
            self.start_all().map_err(|error| format!("{error:#}"))?;
            let mut statuses = Vec::new();
            for at in 0..self.count() {
                statuses.push(self.status(at).await);
            }
            let missing = self.repair(&statuses).await;
            let heads: Vec<_> = statuses.iter().flatten().map(|status| status.data.heads.clone()).collect();
            settled = settled.filter(|(before, _)| missing.is_none() && *before == heads);
            if missing.is_none() {
                let (_, since) = settled.get_or_insert_with(|| (heads, Instant::now()));
                if since.elapsed() >= SETTLED_FOR {
                    return Ok(());
                }
            }
            if Instant::now() >= end {
                let missing = missing.unwrap_or_else(|| "data goes on changing though nobody writes".to_owned());
                return Err(format!(
                    "members have not recovered {} s after the last fault: {missing}",
                    limit.as_secs()
                ));
            }
            sleep(LOOK).await;
        }
    }

    /// Takes the next step that an administrator would take to restore all members. Returns what is still missing.
    async fn repair(&self, statuses: &[Option<Status>]) -> Option<String> {
        let seated = |at: &usize| statuses[*at].as_ref().is_some_and(|status| status.standing == Standing::Seated);
        // A removed member may not know of its removal yet, and a member of its own collective is also seated.
        let size = |at: &usize| statuses[*at].as_ref().map_or(0, |status| status.members.len());
        let Some(via) = (0..self.count()).filter(seated).max_by_key(size) else {
            return Some("no member accepts writes".to_owned());
        };
        let truth = statuses[via].as_ref()?;
        for (at, own) in statuses.iter().enumerate() {
            let known = truth.members.iter().find(|member| member.name.as_str() == name(at));
            let own = own.as_ref();
            let Some(known) = known.filter(|known| own.is_none_or(|own| own.me.is_some() && own.id == known.id)) else {
                return Some(self.join(at, via).await.err().unwrap_or_else(|| format!("{} has just joined", name(at))));
            };
            if known.draining {
                let undrain = Request::Drain(call::Drain { member: known.name.clone(), drain: false, now: false });
                let _ = self.ask(via, &undrain, WITHIN).await;
                return Some(format!("{} is being drained", name(at)));
            }
            if !known.votes || known.starting {
                return Some(format!("{} has no vote", name(at)));
            }
            let Some(own) = own.filter(|own| own.standing == Standing::Seated && own.has_all_data()) else {
                return Some(format!("{} does not accept writes", name(at)));
            };
            if own.roster_hash != truth.roster_hash || own.data.heads != truth.data.heads {
                return Some(format!("{} and {} have different data", name(at), name(via)));
            }
        }
        None
    }
}
