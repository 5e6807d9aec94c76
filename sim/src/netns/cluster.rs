//! The shared state of a run at level `netns`: the hosts, the injected faults, the members' responses and the trace.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use collective_api::{Check, Standing, Status};
use collective_types::name::NodeName;
use collective_types::roster::Timing;
use derive_more::{Deref, DerefMut};

use super::How;
use super::lab::Cuts;
use super::machine::Machine;
use super::switch::Switch;
use crate::fault::{MS, standstill};
use crate::host::Death;
use crate::member::name;
use crate::runner::View as _;
use crate::runner::run::Run;
use crate::scenario::Scenario;
use crate::trace::{Line, Seen, seconds};

/// How often a possible grant is written to the trace.
const GRANTED_EVERY: u64 = 200 * MS;
/// The longest delay of a usable answer. The process may have been paused while a slower answer was on its way, so that
/// the answer is outdated.
const PROMPT: u64 = 300 * MS;

/// One run, shared by all its tasks.
#[derive(Debug)]
pub(super) struct Cluster {
    state: Mutex<State>,
    pub(super) machines: Vec<Mutex<Machine>>,
    pub(super) fabric: Arc<Fabric>,
}

/// The network that connects the machines.
#[derive(Debug)]
pub(super) enum Fabric {
    /// A bridge in the named namespace, whose rules drop packets.
    Bridge(String),
    /// A switch in user space.
    Switch(Switch),
}

impl Cluster {
    pub(super) fn new(scenario: &Scenario, how: &How, base: u64, machines: Vec<Machine>, fabric: Fabric) -> Arc<Self> {
        let state = State {
            run: Run::new(scenario, how.seed, how.options.story),
            base,
            timing: scenario.timing(),
            wire: Cuts::default(),
            hosts: (0..scenario.machines()).map(|_| Host::default()).collect(),
            cluster: None,
            lines: Vec::new(),
            granted: BTreeMap::new(),
            grants_noted: 0,
            trouble: None,
        };
        let machines = machines.into_iter().map(Mutex::new).collect();
        Arc::new(Self { state: Mutex::new(state), machines, fabric: Arc::new(fabric) })
    }

    /// Locks the state. No task may wait while it holds the lock.
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Kills all processes.
    pub(super) fn end_all(&self) {
        (0..self.machines.len()).for_each(|at| self.machine(at).kill());
    }

    pub(super) fn machine(&self, at: usize) -> MutexGuard<'_, Machine> {
        self.machines[at].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The shared state.
#[derive(Debug, Deref, DerefMut)]
pub(super) struct State {
    #[deref]
    #[deref_mut]
    pub(super) run: Run,
    base: u64,
    timing: Timing,
    /// What the switch certainly drops now.
    pub(super) wire: Cuts,
    pub(super) hosts: Vec<Host>,
    /// The collective that the first member founded. Other members start in collectives of their own.
    pub(super) cluster: Option<String>,
    pub(super) lines: Vec<Line>,
    /// When each possible grant was last written to the trace.
    granted: BTreeMap<(usize, String), u64>,
    /// Until when possible grants were looked for.
    grants_noted: u64,
    /// The first failure of the test environment, which makes the run invalid.
    pub(super) trouble: Option<String>,
}

/// What the run knows about one machine.
#[derive(Debug, Default)]
pub(super) struct Host {
    /// How many times its daemon was started.
    pub(super) life: u64,
    pub(super) is_up: bool,
    /// When the process started.
    began: u64,
    /// Whether the daemon was asked to stop.
    pub(super) is_stopping: bool,
    /// Whether the member was ever let in.
    pub(super) is_enrolled: bool,
    /// The invitation with which it is joining.
    pub(super) joined_by: Option<String>,
    /// The id of its enrolment, as last reported.
    pub(super) id: Option<String>,
    /// Its last status report from the collective under test.
    pub(super) status: Option<Answer<Status>>,
    /// The nodes for which it last reported to act, each with its token.
    pub(super) acting: Option<Answer<BTreeMap<NodeName, String>>>,
    pub(super) standing: Option<&'static str>,
    roster: Option<(String, String)>,
}

impl Host {
    /// Forgets the member's enrolment, because its disk was replaced.
    pub(super) fn forget(&mut self) {
        (self.id, self.status, self.acting) = (None, None, None);
        self.is_enrolled = false;
    }
}

/// An answer, with the times of the request and of the answer.
#[derive(Clone, Debug)]
pub(super) struct Answer<T> {
    pub(super) asked: u64,
    pub(super) answered: u64,
    pub(super) said: T,
}

impl State {
    /// Converts a reading of the boot clock to a time of the run, in nanoseconds.
    pub(super) fn time_of(&self, boot: u64) -> u64 {
        boot.saturating_sub(self.base)
    }

    /// Adds a line to the trace.
    pub(super) fn note_at(&mut self, time: u64, at: Option<usize>, seen: Seen) {
        let line = Line { t: seconds(time), member: at.map(name), seen };
        line.told().into_iter().for_each(|words| self.tell(|| words));
        self.lines.push(line);
    }

    /// Aborts the run, because the test environment failed, not the members.
    pub(super) fn give_up(&mut self, why: String) {
        self.trouble.get_or_insert(why);
    }

    // ---- Processes ----

    /// Records that a process started.
    pub(super) fn started(&mut self, at: usize) {
        let time = self.time();
        let host = &mut self.hosts[at];
        host.life += 1;
        (host.is_up, host.began) = (true, time);
    }

    /// Records that a process ended.
    pub(super) fn ended(&mut self, at: usize, death: Death) {
        // It may have granted requests until now.
        self.note_grants(true);
        let host = &mut self.hosts[at];
        host.is_stopping = false;
        if !host.is_up {
            return;
        }
        let acted = host.acting.take().map(|acting| acting.said).unwrap_or_default();
        (host.is_up, host.status, host.standing, host.roster) = (false, None, None, None);
        self.note(Some(at), Seen::End { how: death.word().to_owned() });
        for node in acted.into_keys() {
            self.note(Some(at), Seen::Rests { node: node.to_string() });
        }
    }

    // ---- Possible grants ----

    /// Writes to the trace which voters may just have granted a request of each member. A grant is possible if the
    /// network between the two is open in both directions, the voter's process runs, and its quiet start is over (R6).
    ///
    /// Grants cannot be observed from outside. These are all possible ones, so a member that has authority without them
    /// has too much. A member that has fewer grants than these is not noticed.
    pub(super) fn note_grants(&mut self, always: bool) {
        let now = self.time();
        // On a busy host, the last call may be seconds ago. No fault began or ended since, because each fault change
        // calls this function first.
        while self.grants_noted + GRANTED_EVERY < now {
            self.grants_noted += GRANTED_EVERY;
            self.note_grants_at(self.grants_noted, false);
        }
        self.grants_noted = now;
        self.note_grants_at(now, always);
    }

    fn note_grants_at(&mut self, time: u64, always: bool) {
        let mut lines = Vec::new();
        for (at, host) in self.hosts.iter().enumerate().filter(|(at, _)| self.is_awake(*at)) {
            let Some(status) = &host.status else { continue };
            for voter in status.said.members.iter().filter(|member| Some(&member.id) != host.id.as_ref()) {
                // R20: the members of a site grant leases even without a vote in the collective.
                let grants = voter.votes || status.said.sites.iter().any(|site| site.members.contains(&voter.name));
                if grants && self.may_grant(at, &voter.id, time) {
                    lines.push((at, voter.id.clone()));
                }
            }
        }
        for (at, voter) in lines {
            let last = self.granted.entry((at, voter.clone())).or_default();
            if always || time >= *last + GRANTED_EVERY {
                *last = time;
                self.note_at(time, Some(at), Seen::Granted { voter, sent: seconds(time) });
            }
        }
    }

    fn may_grant(&self, to: usize, voter: &str, time: u64) -> bool {
        let quiet = self.timing.quiet().as_nanos() as u64;
        let is_open = |from: usize, to: usize| !self.wire.pairs.contains(&(from, to));
        self.hosts.iter().enumerate().any(|(at, host)| {
            host.id.as_deref() == Some(voter)
                && self.is_awake(at)
                && time >= host.began + quiet
                && is_open(at, to)
                && is_open(to, at)
        })
    }

    // ---- Answers of members ----

    /// Returns whether the same process of a member still runs.
    pub(super) fn lives(&self, at: usize, life: u64) -> bool {
        self.hosts[at].is_up && self.hosts[at].life == life
    }

    /// Processes a status report. Returns whether the member is in the collective under test.
    pub(super) fn on_status(&mut self, at: usize, answer: Answer<Status>) -> bool {
        let status = &answer.said;
        if at == 0 && self.cluster.is_none() {
            self.cluster = Some(status.collective.clone());
        }
        if self.cluster.as_ref() != Some(&status.collective) {
            return false;
        }
        let host = &self.hosts[at];
        let standing = match status.standing {
            _ if status.reports(Check::Removed) => "removed",
            Standing::Isolated => "isolated",
            Standing::Rejoining => "rejoining",
            Standing::Seated => "seated",
        };
        let roster = (status.roster.clone(), status.roster_hash.clone());
        let is_born = host.status.is_none() || host.id.as_ref() != Some(&status.id);
        let (has_moved, has_roster) = (host.standing != Some(standing), host.roster.as_ref() != Some(&roster));
        let mut observed = Vec::new();
        if is_born {
            if self.held[at].set_back.is_some() {
                observed.push(Seen::Restored);
            }
            observed.push(Seen::Start { id: status.id.clone(), incarnation: status.incarnation });
        }
        if is_born && let Some(invite) = self.hosts[at].joined_by.take() {
            observed.push(Seen::Joined { invite, id: status.id.clone() });
        }
        if has_roster {
            let ids = |votes: bool| {
                status.members.iter().filter(|member| member.votes || !votes).map(|member| member.id.clone()).collect()
            };
            let (version, hash) = roster.clone();
            let own = status.sites.iter().find(|site| status.me.as_ref().is_some_and(|me| site.members.contains(me)));
            let in_site =
                status.members.iter().filter(|member| own.is_some_and(|own| own.members.contains(&member.name)));
            let site = in_site.map(|member| member.id.clone()).collect();
            observed.push(Seen::Roster { version, hash, voters: ids(true), ids: ids(false), site });
        }
        if has_moved {
            observed.push(Seen::Standing { to: standing.to_owned() });
        }
        let (id, is_quorate) = (status.id.clone(), status.quorum.quorate);
        let host = &mut self.hosts[at];
        (host.id, host.is_enrolled) = (Some(id), true);
        (host.standing, host.roster, host.status) = (Some(standing), Some(roster), Some(answer));
        for seen in observed {
            self.note(Some(at), seen);
        }
        if is_quorate {
            self.count("quorate");
        }
        self.note_grants(false);
        true
    }

    /// Processes a member's report of the nodes for which it acts.
    ///
    /// A claim under one token is held without interruption. So a member that reports the same token twice held the
    /// claim from the first answer to the second request. The trace contains only that interval.
    pub(super) fn on_acting(&mut self, at: usize, answer: Answer<BTreeMap<NodeName, String>>) {
        // A fault that pauses the member explains a late answer. Otherwise the host is overloaded.
        if self.begun.is_some() && answer.answered >= answer.asked + PROMPT && standstill(&self.faults, at) == 0 {
            self.late_polls += 1;
        }
        let last = self.hosts[at].acting.take();
        *self.coverage.entry("act").or_default() += answer.said.len() as u64;
        if let Some(last) = last {
            for (node, token) in &last.said {
                if answer.said.get(node) != Some(token) {
                    self.note(Some(at), Seen::Rests { node: node.to_string() });
                } else if last.answered < answer.asked {
                    let until = seconds(answer.asked);
                    let acts = Seen::Acts { node: node.to_string(), until, token: Some(token.clone()) };
                    self.note_at(last.answered, Some(at), acts);
                }
            }
        }
        self.hosts[at].acting = Some(answer);
    }

    /// Returns whether an answer is still valid: it arrived promptly, and no lease in it has ended since.
    pub(super) fn holds<T>(&self, at: usize, answer: &Answer<T>) -> bool {
        let usable = self.timing.usable().as_nanos() as u64;
        self.hosts[at].is_up && answer.answered < answer.asked + PROMPT && self.time() < answer.asked + usable
    }

    pub(super) fn status_now(&self, at: usize) -> Option<&Status> {
        let answer = self.hosts[at].status.as_ref().filter(|answer| self.holds(at, answer))?;
        Some(&answer.said)
    }
}

#[cfg(test)]
mod tests {
    use collective_api::MemberStatus;
    use collective_daemon::actions::now;
    use collective_types::name::MemberName;
    use collective_types::roster::Role;

    use super::*;
    use crate::fault::SECOND;

    fn cluster() -> Arc<Cluster> {
        let base = now().as_nanos().saturating_sub(60 * SECOND);
        let how = How::default();
        Cluster::new(&Scenario::new("x", 3), &how, base, Vec::new(), Fabric::Bridge(String::new()))
    }

    fn member(at: usize) -> MemberStatus {
        MemberStatus {
            name: MemberName::new(&name(at)).expect("a name"),
            id: format!("id{at}"),
            state: "alive".to_owned(),
            since_ms: None,
            role: Role::Voter,
            votes: true,
            learner: false,
            starting: false,
            old_disk: false,
            draining: false,
            manages: 0,
            rtt_us: None,
            last_heard_ms: None,
            lag: None,
            version: None,
            address: None,
            addresses: Vec::new(),
            fingerprint: String::new(),
            trouble: None,
        }
    }

    /// Sets all members running since the beginning, each with a status report.
    fn all_up(state: &mut State) {
        let time = state.time();
        for at in 0..3 {
            state.started(at);
            state.hosts[at].began = 0;
            let members: Vec<_> = (0..3).map(member).collect();
            let me = Some(members[at].name.clone());
            let said = Status { id: format!("id{at}"), me, members, roster: "0.5".to_owned(), ..Status::default() };
            assert!(state.on_status(at, Answer { asked: time, answered: time, said }));
        }
        state.lines.clear();
    }

    fn granted(state: &mut State) -> Vec<(String, String)> {
        state.lines.clear();
        state.note_grants(true);
        let line = |line: &Line| match &line.seen {
            Seen::Granted { voter, .. } => Some((line.member.clone().unwrap_or_default(), voter.clone())),
            _ => None,
        };
        state.lines.iter().filter_map(line).collect()
    }

    fn pairs(of: &[(usize, usize)]) -> Vec<(String, String)> {
        of.iter().map(|(at, voter)| (name(*at), format!("id{voter}"))).collect()
    }

    #[test]
    fn a_possible_grant_needs_a_running_reachable_voter_after_its_quiet_start() {
        let cluster = cluster();
        let mut state = cluster.lock();
        all_up(&mut state);
        assert_eq!(granted(&mut state), pairs(&[(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)]));
        // One blocked direction prevents grants both ways.
        state.wire.pairs = vec![(0, 1)];
        assert_eq!(granted(&mut state), pairs(&[(0, 2), (1, 2), (2, 0), (2, 1)]));
        // A paused member neither requests nor grants.
        state.wire.pairs.clear();
        state.held[2].pauses = 1;
        assert_eq!(granted(&mut state), pairs(&[(0, 1), (1, 0)]));
        // R6: a voter that has just started grants nothing.
        state.held[2].pauses = 0;
        state.hosts[1].began = state.time();
        assert_eq!(granted(&mut state), pairs(&[(0, 2), (1, 0), (1, 2), (2, 0)]));
    }

    #[test]
    fn the_verdict_mentions_late_polls() {
        let cluster = cluster();
        let mut state = cluster.lock();
        state.begun = Some(0);
        for (answered, is_late) in [(PROMPT - 1, false), (PROMPT, true)] {
            state.on_acting(0, Answer { asked: 0, answered, said: BTreeMap::new() });
            let verdict = crate::report::verdict(&state.run);
            assert_eq!(verdict.iter().any(|finding| finding.text.contains("1 poll")), is_late);
        }
    }

    #[test]
    fn a_claim_is_recorded_only_between_two_polls_with_the_same_token() {
        let cluster = cluster();
        let mut state = cluster.lock();
        all_up(&mut state);
        let node = NodeName::new("n1").expect("a name");
        let mut answer = |asked: u64, token: &str| {
            let said = [(node.clone(), token.to_owned())].into();
            state.on_acting(0, Answer { asked: asked * SECOND, answered: (asked + 1) * SECOND, said });
        };
        answer(1, "0.5.1");
        answer(3, "0.5.1");
        answer(5, "0.5.2");
        let acts = Seen::Acts { node: "n1".to_owned(), until: 3.0, token: Some("0.5.1".to_owned()) };
        let seen: Vec<_> = state.lines.iter().map(|line| (line.t, line.seen.clone())).collect();
        assert_eq!(seen[0], (2.0, acts));
        assert_eq!(seen.len(), 2, "then it is another claim: {seen:?}");
        assert_eq!(seen[1].1, Seen::Rests { node: "n1".to_owned() });
    }
}
