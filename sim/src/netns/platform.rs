//! Implements the runner's `Platform` for level `netns`, with real processes, packets and directories.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use collective_api::{ErrorCode, MemberStatus, Request, Response, SiteStatus, Standing, Status, Target};
use collective_client::{Client, ClientError};
use collective_types::invite_token::InviteToken;
use collective_types::name::NodeName;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::cluster::{Cluster, Fabric, State};
use super::lab::{self, Cuts, listen};
use super::machine::gone;
use super::switch::Conditions;
use crate::check::{Final, Rule};
use crate::client_request::ClientRequest;
use crate::fault::Network;
use crate::host::Death;
use crate::member::name;
use crate::notation::names::find;
use crate::notation::values::node_names;
use crate::outcome::Outcome;
use crate::runner::{LOOK, Platform, Runner, View, WITHIN};
use crate::trace::Seen;
use crate::workload::Write;

/// The machines of a run, with their daemons.
#[derive(Clone, Debug)]
pub(super) struct Namespaces(pub(super) Arc<Cluster>);

impl Namespaces {
    /// Checks the result of an operation on a disk. A failure makes the run invalid.
    fn done(&self, member: usize, what: anyhow::Result<()>) {
        if let Err(error) = what {
            self.lock().give_up(format!("the disk of {}: {error:#}", name(member)));
        }
    }

    /// Updates the switch to the faults that are active at this time.
    async fn change_wires(&self, time: u64) {
        let (cuts, before) = {
            let mut state = self.lock();
            let members = state.members();
            let all = (0..members).flat_map(|from| (0..members).map(move |to| (from, to)));
            // A bridge is only used if all links have the same loss.
            let loss_on = Network::BOTH.map(|network| state.active.loss_on(network, (0, 1)));
            let mut cuts = Cuts { loss: state.usual.loss, loss_on, ..Cuts::default() };
            for (from, to) in all.filter(|(from, to)| from != to) {
                match Network::BOTH.map(|network| state.active.passes_on(network, from, to, time)) {
                    [false, false] => cuts.pairs.push((from, to)),
                    [false, true] => cuts.pairs_on[0].push((from, to)),
                    [true, false] => cuts.pairs_on[1].push((from, to)),
                    [true, true] => {}
                }
            }
            // While the rules change, only traffic that is blocked both before and after is certainly blocked.
            let before = state.wire.clone();
            state.wire.pairs.retain(|pair| cuts.pairs.contains(pair));
            state.note_grants(true);
            if let Fabric::Switch(switch) = self.0.fabric.as_ref() {
                // The switch handles flapping by itself, and applies the change atomically.
                switch.set(Conditions { active: state.active.clone(), usual: state.usual });
                state.note_grants(true);
                state.wire = cuts;
                return;
            }
            if cuts == before {
                state.wire = before;
                return;
            }
            (cuts, before)
        };
        let (fabric, rules) = (self.0.fabric.clone(), cuts.clone());
        let applied = spawn_blocking(move || match fabric.as_ref() {
            Fabric::Bridge(namespace) => lab::apply(namespace, &rules),
            Fabric::Switch(_) => Ok(()),
        })
        .await;
        let mut state = self.lock();
        state.note_grants(true);
        match applied {
            Ok(Ok(())) => state.wire = cuts,
            Ok(Err(error)) => {
                state.wire = before;
                state.give_up(format!("the switch does not take its rules: {error:#}"));
            }
            Err(error) => state.give_up(error.to_string()),
        }
    }
}

impl Platform for Namespaces {
    type State = State;

    const IS_REAL: bool = true;
    const DECIDED_WITHIN: Duration = Duration::from_secs(15);

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    fn boot(&self, at: usize) {
        let mut machine = self.0.machine(at);
        if self.lock().held[at].downs > 0 || machine.is_running() {
            return;
        }
        match machine.start() {
            Ok(()) => {
                let mut state = self.lock();
                state.started(at);
                if state.held[at].pauses > 0 {
                    machine.pause(true);
                }
            }
            Err(error) => self.lock().violate(Rule::Answered, format!("{} cannot be started: {error:#}", name(at))),
        }
    }

    fn die(&self, at: usize, death: Death) {
        self.0.machine(at).kill();
        self.lock().ended(at, death);
    }

    fn tell_to_stop(&self, at: usize) {
        self.lock().hosts[at].is_stopping = true;
        self.0.machine(at).ask_to_stop();
        let cluster = self.0.clone();
        tokio::spawn(async move {
            let is_clean = gone(&cluster.machines[at]).await;
            cluster.lock().ended(at, if is_clean { Death::Stopped } else { Death::Killed });
        });
    }

    fn pause(&self, at: usize, pauses: bool) {
        let machine = self.0.machine(at);
        if pauses {
            machine.pause(true);
        }
        let mut state = self.lock();
        // The process may have granted requests until now.
        state.note_grants(true);
        state.note(Some(at), if pauses { Seen::Pause } else { Seen::Resume });
        if !pauses {
            machine.pause(false);
        }
    }

    fn keep_disk(&self, at: usize, fault: usize) {
        let mut state = self.lock();
        let number = state.faults[fault].number;
        state.note(Some(at), Seen::Snapshot { number });
        drop(state);
        let kept = self.0.machine(at).snapshot(fault);
        self.done(at, kept);
    }

    fn roll_back(&self, at: usize, fault: usize) {
        let changed = self.0.machine(at).roll_back(fault);
        self.done(at, changed);
        self.lock().hosts[at].forget();
    }

    fn wipe(&self, at: usize) {
        let wiped = self.0.machine(at).wipe();
        self.done(at, wiped);
        self.lock().hosts[at].forget();
    }

    fn copy_disk(&self, at: usize, on: usize, fault: usize) {
        let original = self.0.machine(at);
        let copied = original.snapshot(fault).and_then(|()| self.0.machine(on).become_copy_of(&original, fault));
        self.done(on, copied);
    }

    async fn rewire(&self, time: u64) {
        self.change_wires(time).await;
    }

    fn address(&self, at: usize) -> String {
        listen(at)
    }

    async fn ask(&self, at: usize, request: ClientRequest, within: Duration, longer: Duration) -> Option<Response> {
        let socket = self.0.machine(at).socket();
        let asking = async { request.send(Client::connect(&socket).await?, within).await };
        let asked: Result<Response, ClientError> = timeout(within + longer, asking).await.ok()?;
        asked.ok()
    }

    async fn join(runner: &Runner<Self>, joiner: usize, via: usize, token: String) -> Result<(), String> {
        let socket = runner.0.0.machine(joiner).socket();
        let answers = async {
            while Client::connect(&socket).await.is_err() {
                sleep(LOOK).await;
            }
        };
        // If the daemon does not listen by then, the join will fail.
        let _ = timeout(Duration::from_secs(20), answers).await;
        let invite = InviteToken::parse(&token).map_or_else(|error| error.to_string(), |token| token.id.to_string());
        runner.lock().hosts[joiner].joined_by = Some(invite);
        // A member with two networks is found by the addresses in its token, since either may be down.
        let server = Some(listen(via)).filter(|only| *only == runner.0.0.machine(via).listen);
        runner.request_join(joiner, server, token).await
    }

    fn recover(&self, at: usize, keep: &str) -> Result<(), ErrorCode> {
        self.0.machine(at).recover(keep).map_err(|error| {
            self.lock().violate(Rule::BoundedTime, format!("{} cannot go on with {keep}: {error:#}", name(at)));
            ErrorCode::Failure
        })
    }

    async fn written(runner: &Runner<Self>, members: Vec<usize>) -> BTreeMap<usize, Vec<Option<String>>> {
        let (nodes, writes) = {
            let state = runner.lock();
            let nodes: Vec<_> = state.nodes.iter().map(|(node, _)| node.to_string()).collect();
            (nodes.join(","), state.writes.clone())
        };
        let mut written = BTreeMap::new();
        for at in members {
            let target = Target::Nodes(nodes.clone());
            let request = Request::Attributes { target, names: vec!["custom.*".into()], blame: false, stale: true };
            let Some(Response::Attributes(found)) = runner.request(at, request, WITHIN).await else {
                runner.fail(Rule::Answered, format!("{} does not tell its attributes in the end", name(at)));
                continue;
            };
            let value = |Write { node, key, .. }: &Write| {
                let node = found.nodes.iter().find(|entity| entity.node == node.as_str())?;
                node.attributes.iter().find(|(name, _)| name.as_str() == key)?.1.value.clone()
            };
            written.insert(at, writes.iter().map(value).collect());
        }
        written
    }

    fn look_after_processes(&self) {
        for at in 0..self.0.machines.len() {
            let is_wanted = {
                let state = self.lock();
                state.hosts[at].is_up && !state.hosts[at].is_stopping && state.held[at].downs == 0
            };
            let mut machine = self.0.machine(at);
            if let Some(status) = machine.ended()
                && is_wanted
            {
                let log = std::fs::read_to_string(machine.log()).unwrap_or_default();
                let said = log.lines().rev().find(|line| !line.is_empty()).unwrap_or_default().to_owned();
                let rule = if log.contains("panicked at") { Rule::NoPanic } else { Rule::Answered };
                drop(machine);
                self.lock().violate(rule, format!("the daemon of {} ended with {status}: {said}", name(at)));
            }
        }
    }
}

impl State {
    fn site_of(&self, node: &NodeName) -> Option<&SiteStatus> {
        self.newest_status()?.sites.iter().find(|site| node_names(&site.nodes).is_ok_and(|nodes| nodes.contains(node)))
    }

    /// Returns the status of the member with the newest roster.
    fn newest_status(&self) -> Option<&Status> {
        let statuses = self.hosts.iter().filter_map(|host| Some(&host.status.as_ref()?.said));
        let epoch = |roster: &str| roster.split('.').filter_map(|part| part.parse::<u64>().ok()).collect::<Vec<_>>();
        statuses.max_by_key(|status| epoch(&status.roster))
    }
}

impl View for State {
    fn acts(&self, at: usize, node: &NodeName) -> bool {
        let answer = self.hosts[at].acting.as_ref().filter(|answer| self.holds(at, answer));
        answer.is_some_and(|answer| answer.said.contains_key(node))
    }

    fn is_quorate(&self, at: usize) -> bool {
        self.status_now(at).is_some_and(|status| status.quorum.quorate)
    }

    fn is_seated(&self, at: usize) -> bool {
        self.status_now(at).is_some_and(|status| status.standing == Standing::Seated && status.me.is_some())
    }

    fn voters_at(&self, at: usize) -> usize {
        let status = self.hosts[at].status.as_ref();
        status.map_or(0, |answer| answer.said.members.iter().filter(|member| member.votes).count())
    }

    fn voters(&self) -> Vec<usize> {
        let members = self.newest_status().into_iter().flat_map(|status| &status.members);
        members.filter(|member| member.votes).filter_map(|member| find(member.name.as_str()).ok()).collect()
    }

    fn site_members(&self, node: &NodeName) -> Option<Vec<usize>> {
        let site = self.site_of(node)?;
        Some(site.members.iter().filter_map(|member| find(member.as_str()).ok()).collect())
    }

    fn site_name(&self, node: &NodeName) -> Option<String> {
        Some(self.site_of(node)?.name.to_string())
    }

    fn time(&self) -> u64 {
        self.time_of(collective_daemon::actions::now().as_nanos())
    }

    fn tell(&mut self, line: impl FnOnce() -> String) {
        if self.has_story {
            eprintln!("{}", self.story_line(&line()));
        }
    }

    fn note(&mut self, at: Option<usize>, seen: Seen) {
        self.note_at(self.time(), at, seen);
    }

    fn answered(&mut self, at: usize, write: usize, outcome: &Outcome) {
        let write = self.writes[write].key.clone();
        if *outcome == Outcome::Done {
            let voters = self.voters_at(at);
            self.note_grants(true);
            // From outside, it cannot be observed which disks hold the write.
            return self.note(Some(at), Seen::Acknowledged { write, copies: None, voters });
        }
        self.note(Some(at), Seen::Answered { what: format!("the write of {write}"), answer: outcome.to_string() });
    }

    fn is_up(&self, at: usize) -> bool {
        self.hosts[at].is_up
    }

    fn life(&self, at: usize) -> u64 {
        self.hosts[at].life
    }

    fn may_be_asked(&self, at: usize) -> bool {
        self.is_awake(at) && self.hosts[at].status.is_some()
    }

    fn is_enrolled(&self, at: usize) -> bool {
        self.hosts[at].is_enrolled
    }

    fn is_on_roster(&self, at: usize) -> Option<bool> {
        let newest = self.newest_status()?;
        Some(newest.members.iter().any(|member| Some(&member.id) == self.hosts[at].id.as_ref()))
    }

    /// A joiner is let in as soon as the member `via` reports it on its roster.
    fn is_let_in(&self, joiner: usize, via: usize) -> bool {
        let status = self.hosts[via].status.as_ref();
        status.is_some_and(|status| status.said.members.iter().any(|member| member.name.as_str() == name(joiner)))
    }

    fn is_removed(&self, at: usize) -> bool {
        self.hosts[at].standing == Some("removed")
    }

    fn final_of(&self, at: usize) -> Result<Final, String> {
        let status = self.status_now(at).ok_or_else(|| format!("{} does not answer", name(at)))?;
        Ok(Final {
            member: at,
            roster: (status.roster.clone(), status.roster_hash.clone()),
            documents: format!("{:?}", status.data.heads),
            seated: status.standing == Standing::Seated && status.quorum.quorate,
        })
    }

    fn lets_manage(&self, at: usize, other: usize) -> bool {
        let members = self.status_now(at).map_or(&[][..], |status| &status.members);
        let manages = |member: &MemberStatus| member.role.manages() && !member.draining;
        members.iter().any(|member| member.name.as_str() == name(other) && manages(member))
    }

    fn is_over(&self) -> bool {
        !self.checker.violations.is_empty() || self.trouble.is_some()
    }
}
