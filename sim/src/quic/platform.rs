//! Implements the runner's `Platform` for level `quic`: complete daemons on simulated hosts.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use collective_api::{ErrorCode, Response};
use collective_config::{Config, Layer, Profile};
use collective_daemon::admin::RequestOrigin;
use collective_daemon::{PendingRequest, recover};
use collective_planner::lookups::streaming::Answer;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::time::Instant;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::cluster::{Cluster, Running, State};
use super::machine::SimMachine;
use super::process::Process;
use super::wire;
use crate::check::Rule;
use crate::client_request::ClientRequest;
use crate::clock::Clock;
use crate::fault::Kind;
use crate::host::Death;
use crate::member::name;
use crate::mix::Purpose;
use crate::outcome::Outcome;
use crate::runner::{Platform, Runner, View, WITHIN};
use crate::workload::Write;

/// The machines of a run, with their daemons.
#[derive(Clone, Debug)]
pub(super) struct Simulated {
    pub(super) cluster: Arc<Cluster>,
    pub(super) profile: Profile,
}

impl Simulated {
    fn config(&self, member: usize) -> Config {
        let state = self.cluster.lock();
        let has_token = state.hosts[member].token.is_some();
        let seeds = (0..state.hosts.len()).map(|host| wire::address(host, state.moves).to_string());
        Config::from(Layer {
            seeds: has_token.then(|| seeds.collect()),
            token_file: has_token.then(|| "token".into()),
            name: MemberName::new(&name(member)).ok(),
            listen: Some(vec![state.listen(member)]),
            advertise: state.has_names.then(|| name(member)),
            profile: Some(self.profile),
            ..Layer::default()
        })
    }
}

impl Platform for Simulated {
    type State = State;

    const SIMULATES_ACTIONS: bool = true;
    const DECIDED_WITHIN: Duration = WITHIN;

    fn lock(&self) -> MutexGuard<'_, State> {
        self.cluster.lock()
    }

    fn boot(&self, member: usize) {
        let (requests, asked) = mpsc::channel::<PendingRequest>(256);
        let (stop, stopped) = oneshot::channel::<()>();
        let process = Process::default();
        {
            let mut state = self.cluster.lock();
            if state.is_up(member) || state.held[member].downs > 0 {
                return;
            }
            process.pause(state.held[member].pauses > 0);
            let host = &mut state.hosts[member];
            host.life += 1;
            host.running = Some(Running { process: process.clone(), requests, stop: Some(stop) });
            state.trace(member, b"boot", &[]);
            state.tell(|| format!("{} starts", name(member)));
        }
        let machine = SimMachine { cluster: self.cluster.clone(), member, process: process.clone() };
        let (cluster, config) = (self.cluster.clone(), self.config(member));
        let stop_signal = async move {
            // A dropped sender is not a request to stop.
            if stopped.await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        process.run(async move {
            let ended = collective_daemon::run_on(Arc::new(machine), &config, asked, Box::pin(stop_signal)).await;
            let mut state = cluster.lock();
            match ended {
                Ok(()) => state.gone(member, Death::Stopped),
                // A failed fsync ends the process (fsyncgate).
                Err(_) if state.active.has(&Kind::FsyncError(member)) => {
                    state.count("stopped by the disk");
                    state.gone(member, Death::Killed);
                }
                Err(_) if state.has_no_room_for_a_store(member) => {
                    state.count("stopped by the full disk");
                    state.gone(member, Death::Killed);
                }
                Err(error) => {
                    state.violate(Rule::NothingLost, format!("the daemon of {} failed: {error:#}", name(member)));
                }
            }
        });
    }

    fn die(&self, member: usize, death: Death) {
        let (running, writer, disk, mix) = {
            let mut state = self.cluster.lock();
            let host = &mut state.hosts[member];
            let Some(running) = host.running.take() else { return };
            let (life, writer, disk) = (host.life, host.writer.take(), host.disk.clone());
            (running, writer, disk, state.mix.fork(Purpose::Crash, (member as u64) << 32 | life))
        };
        if let Some(writer) = writer
            && death == Death::Killed
        {
            // A random number of the waiting groups was written before the process was killed.
            writer.commit(mix.range(Purpose::Crash, 0, 0, writer.waiting() as u64) as usize);
        }
        if death.is_power_loss() {
            disk.cut_power(mix, death == Death::Torn);
        } else {
            disk.detach();
        }
        running.process.kill();
        let mut state = self.cluster.lock();
        state.gone(member, death);
        if death.is_power_loss() {
            let time = state.time();
            state.hosts[member].clock.reboot(time);
            state.actions.retain(|_, action| action.member != member);
            state.services.retain(|_, served| served.member != member);
        }
    }

    fn set_seed_token(&self, member: usize, token: Option<String>) {
        self.lock().hosts[member].token = token;
    }

    fn tell_to_stop(&self, member: usize) {
        let mut state = self.cluster.lock();
        if let Some(stop) = state.hosts[member].running.as_mut().and_then(|running| running.stop.take()) {
            let _ = stop.send(());
        }
    }

    fn pause(&self, member: usize, pauses: bool) {
        if let Some(running) = &self.cluster.lock().hosts[member].running {
            running.process.pause(pauses);
        }
    }

    /// The tokio timers of the daemon and of chitchat keep running, so both wake up too early and must tolerate it.
    fn freeze(&self, member: usize, frozen: bool) {
        if let Some(running) = &self.cluster.lock().hosts[member].running {
            running.process.freeze(frozen);
        }
    }

    fn update_disk(&self, member: usize) {
        let state = self.cluster.lock();
        state.hosts[member]
            .disk
            .disturb(state.active.has(&Kind::DiskFull(member)), state.active.has(&Kind::FsyncError(member)));
    }

    fn keep_disk(&self, member: usize, fault: usize) {
        let mut state = self.cluster.lock();
        let snapshot = state.hosts[member].copied();
        state.disk_snapshots.insert((fault, member), snapshot);
    }

    fn roll_back(&self, member: usize, fault: usize) {
        let mut state = self.cluster.lock();
        match state.disk_snapshots.remove(&(fault, member)) {
            Some(snapshot) => state.hosts[member].put_back(&snapshot),
            None => state.violate(Rule::NothingLost, format!("nobody copied the disk of {}", name(member))),
        }
    }

    fn wipe(&self, member: usize) {
        self.cluster.lock().hosts[member].wipe();
    }

    fn copy_disk(&self, member: usize, on: usize, _: usize) {
        let mut state = self.cluster.lock();
        let copy = state.hosts[member].copied();
        state.hosts[on].put_back(&copy);
    }

    fn renumber(&self) {
        self.lock().moves += 1;
    }

    fn address(&self, member: usize) -> String {
        wire::address(member, self.lock().moves).to_string()
    }

    async fn ask(&self, member: usize, sent: ClientRequest, within: Duration, longer: Duration) -> Option<Response> {
        let (answer, answered) = oneshot::channel();
        let requests = self.cluster.lock().hosts[member].running.as_ref()?.requests.clone();
        let by = RequestOrigin { requester: sent.requester(), ..RequestOrigin::default() };
        requests.try_send(PendingRequest { request: sent.request, by, within, answer }).ok()?;
        timeout(within + longer, answered).await.ok()?.ok().map(Answer::whole)
    }

    async fn join(runner: &Runner<Self>, joiner: usize, _: usize, token: String) -> Result<(), String> {
        runner.request_join(joiner, None, token).await
    }

    fn recover(&self, member: usize, keep: &str) -> Result<(), ErrorCode> {
        let machine = SimMachine { cluster: self.cluster.clone(), member, process: Process::default() };
        recover::recover_on(&machine, &self.config(member), keep, true).map(drop).map_err(|refusal| refusal.code)
    }

    async fn written(runner: &Runner<Self>, members: Vec<usize>) -> BTreeMap<usize, Vec<Option<String>>> {
        runner.lock().wanted = members.into_iter().collect();
        if !runner.wait(10, |state| state.wanted.is_empty()).await {
            runner.fail(Rule::Convergence, "a member does nothing any more".into());
            return BTreeMap::new();
        }
        std::mem::take(&mut runner.lock().found)
    }
}

impl View for State {
    fn now(&self, at: usize) -> Instant {
        self.hosts[at].clock.now(self.time()).boot
    }

    fn time(&self) -> u64 {
        u64::try_from(self.base.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn answered(&mut self, member: usize, write: usize, outcome: &Outcome) {
        self.tell(|| format!("{} answers write {write}: {outcome:?}", name(member)));
    }

    fn stores(&self, member: usize, write: &Write) -> Option<bool> {
        Some(write.changes.iter().any(|change| self.hosts[member].durable.holds(change)))
    }

    fn is_up(&self, member: usize) -> bool {
        self.hosts[member].running.is_some()
    }

    fn life(&self, member: usize) -> u64 {
        self.hosts[member].runs
    }

    fn clock(&mut self, member: usize) -> Option<&mut Clock> {
        Some(&mut self.hosts[member].clock)
    }

    fn id(&self, member: usize) -> Option<MemberId> {
        self.hosts[member].member
    }
}
