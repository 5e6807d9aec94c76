//! Random life cycles of members: servers wait for their seeds, join, and are reinstalled, deleted and restored,
//! while a client writes to all of them.
//!
//! The invariant is that a write which *any* server has acknowledged is in the collective at the end. The only
//! exception is `join --replace` on a server that acknowledged it outside the collective.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{ErrorCode, Request, Response, TokenText, call};
use collective_types::identity::ClusterId;
use collective_types::name::MemberName;

use crate::check::Rule;
use crate::host::Death;
use crate::member::name;
use crate::mix::Purpose;
use crate::runner::{Platform, Runner, View as _, WITHIN};

/// The number of servers.
pub(crate) const SERVERS: usize = 3;
const FOUNDER: usize = 0;
/// How many times a member is lost and returns in one run.
const EPISODES: usize = 3;
/// How many seconds any one step may take, and how often a request is repeated.
const PATIENCE: u64 = 60;

/// An acknowledged write. It defines a group, so that it needs no earlier data.
struct Acknowledged {
    group: String,
    server: usize,
    /// Whether the server was a collective of its own.
    was_alone: bool,
}

/// One run.
struct Lives<P> {
    runner: Runner<P>,
    draws: AtomicU64,
    acknowledged: Mutex<Vec<Acknowledged>>,
    is_writing: AtomicBool,
}

/// Plays the life cycles that the seed selects.
pub(super) async fn play<P: Platform>(runner: Runner<P>) -> Result<(), String> {
    let lives = Arc::new(Lives { runner, draws: 0.into(), acknowledged: Mutex::default(), is_writing: true.into() });
    lives.runner.boot(FOUNDER);
    lives.settle(1).await?;
    (0..EPISODES).for_each(|episode| lives.runner.keep_disk(FOUNDER, episode));
    let client = tokio::spawn(Arc::clone(&lives).write_at_random());
    for server in 1..SERVERS {
        lives.admit(server, FOUNDER).await?;
        lives.settle(server + 1).await?;
    }
    // The collective has all writes so far, including those that the founder acknowledged alone.
    lives.ledger().iter_mut().for_each(|write| write.was_alone = false);
    for episode in 0..EPISODES {
        let server = lives.draw(SERVERS as u64) as usize;
        let inviter = (server + 1) % SERVERS;
        match lives.draw(3) {
            0 => lives.restore_founder(episode).await?,
            1 => lives.delete_and_admit(server, inviter).await?,
            _ => {
                lives.runner.die(server, Death::Power);
                lives.runner.wipe(server);
                lives.admit(server, inviter).await?;
            }
        }
        lives.settle(SERVERS).await?;
    }
    lives.is_writing.store(false, Ordering::Relaxed);
    client.await.map_err(|error| error.to_string())?;
    lives.check_writes().await
}

impl<P: Platform> Lives<P> {
    fn draw(&self, below: u64) -> u64 {
        let index = self.draws.fetch_add(1, Ordering::Relaxed);
        u64::from_le_bytes(self.runner.lock().mix.bytes(Purpose::Client, index)) % below
    }

    async fn pause(&self, below_ms: u64) {
        self.runner.sleep(Duration::from_millis(self.draw(below_ms))).await;
    }

    fn ledger(&self) -> MutexGuard<'_, Vec<Acknowledged>> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn write_at_random(self: Arc<Self>) {
        while self.is_writing.load(Ordering::Relaxed) {
            self.pause(1_500).await;
            self.write(self.draw(SERVERS as u64) as usize).await;
        }
    }

    async fn write(&self, server: usize) {
        let group = format!("g{}", self.draws.fetch_add(1, Ordering::Relaxed));
        let request = Request::DefineGroups(call::DefineGroups { groups: group.clone(), assignments: Vec::new() });
        if let Some(Response::Done(_)) = self.runner.request(server, request, WITHIN).await {
            let mut state = self.runner.lock();
            state.count("acknowledged");
            let was_alone = state.watched[server].roster.as_ref().is_some_and(|roster| roster.len() == 1);
            self.ledger().push(Acknowledged { group, server, was_alone });
        }
    }

    /// Waits until the first `servers` servers are seated voters of one collective.
    async fn settle(&self, servers: usize) -> Result<(), String> {
        let is_settled = self.runner.wait(PATIENCE, |state| {
            (0..servers).all(|at| state.is_ours(at) && state.is_seated(at) && state.voters_at(at) == servers)
        });
        if is_settled.await { Ok(()) } else { Err(format!("{servers} servers have not become one collective")) }
    }

    async fn invite(&self, server: usize, inviter: usize) -> Result<String, String> {
        for _ in 0..PATIENCE {
            if let Ok(token) = self.runner.invite(server, inviter).await {
                return Ok(token);
            }
            self.runner.sleep(Duration::from_secs(1)).await;
        }
        self.runner.invite(server, inviter).await
    }

    /// Starts a stopped server, and lets it join by command or through its seeds.
    async fn admit(&self, server: usize, inviter: usize) -> Result<(), String> {
        let token = self.invite(server, inviter).await?;
        if self.draw(2) == 0 {
            self.runner.set_seed_token(server, None);
            self.runner.boot(server);
            return self.join(server, token).await;
        }
        // Nobody can admit the server while the inviter is down.
        self.runner.die(inviter, Death::Killed);
        self.runner.set_seed_token(server, Some(token));
        self.runner.boot(server);
        self.pause(3_000).await;
        self.write(server).await;
        self.runner.boot(inviter);
        Ok(())
    }

    /// Joins as an administrator would, with `--replace` only after a refusal. A write races with each attempt.
    async fn join(&self, server: usize, token: String) -> Result<(), String> {
        let mut replace = false;
        let mut response = None;
        for _ in 0..PATIENCE {
            let request =
                Request::Join(call::Join { server: None, token: TokenText(token.clone()), replace, wait_ms: 0 });
            let join = async {
                self.pause(20).await;
                self.runner.request(server, request, Duration::from_secs(PATIENCE)).await
            };
            let write = async {
                self.pause(40).await;
                self.write(server).await;
            };
            (response, ()) = tokio::join!(join, write);
            match &response {
                Some(Response::Done(_)) => {
                    self.ledger().retain(|write| !(replace && write.server == server && write.was_alone));
                    // A later `--replace` must not exempt writes that this join has lost.
                    self.ledger().iter_mut().for_each(|write| write.was_alone &= write.server != server);
                    return Ok(());
                }
                Some(Response::Error(refused)) if refused.error.code == ErrorCode::NeedsForce => replace = true,
                _ => self.runner.sleep(Duration::from_secs(1)).await,
            }
        }
        Err(format!("{} cannot join: {response:?}", name(server)))
    }

    async fn delete_and_admit(&self, server: usize, inviter: usize) -> Result<(), String> {
        self.runner.die(server, Death::Killed);
        let member = MemberName::new(&name(server)).map_err(|error| error.to_string())?;
        self.insist(inviter, Request::Delete(call::Delete { member, force: true, dry_run: false })).await?;
        self.admit(server, inviter).await
    }

    /// Restores the disk that the founder had before any join. It must stop, and be able to return.
    async fn restore_founder(&self, copy: usize) -> Result<(), String> {
        self.runner.die(FOUNDER, Death::Power);
        self.pause(5_000).await;
        self.runner.roll_back(FOUNDER, copy);
        // Until the others reach it, it has a quorum of its own, so the checks of leases are suspended.
        let cluster = self.runner.lock().cluster.replace(ClusterId([0; 16]));
        self.runner.set_seed_token(FOUNDER, None);
        self.runner.boot(FOUNDER);
        if !self.runner.wait(15, |state| state.watched[FOUNDER].is_removed).await {
            self.runner.fail(Rule::OneRoster, "the restored first server keeps a quorum of its own".to_owned());
            return Err("the restored first server has not stopped".to_owned());
        }
        self.runner.lock().cluster = cluster;
        let token = self.invite(FOUNDER, FOUNDER + 1).await?;
        self.join(FOUNDER, token).await
    }

    /// Repeats a request until it succeeds.
    async fn insist(&self, server: usize, request: Request) -> Result<Response, String> {
        for _ in 0..PATIENCE {
            match self.runner.request(server, request.clone(), WITHIN * 4).await {
                None | Some(Response::Error(_)) => self.runner.sleep(Duration::from_secs(1)).await,
                Some(response) => return Ok(response),
            }
        }
        Err(format!("{} keeps refusing {}", name(server), request.kind()))
    }

    async fn check_writes(&self) -> Result<(), String> {
        if self.ledger().is_empty() {
            return Err("no write was acknowledged".to_owned());
        }
        for server in 0..SERVERS {
            self.insist(server, Request::Converge).await?;
            let Response::Groups(found) =
                self.insist(server, Request::ListGroups(call::ListGroups { stale: false })).await?
            else {
                return Err("the groups cannot be listed".to_owned());
            };
            for write in self.ledger().iter() {
                if !found.groups.iter().any(|group| group.group.as_str() == write.group) {
                    let what =
                        format!("{} acknowledged {}, but {} lacks it", name(write.server), write.group, name(server));
                    self.runner.fail(Rule::NothingLost, what);
                }
            }
        }
        Ok(())
    }
}
