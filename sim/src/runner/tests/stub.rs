//! A collective without cores, whose state a test sets by hand. The runner plays minutes on it in milliseconds.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, Ran, Refusal, Request, Response};
use collective_types::identity::{ClusterId, MemberId};
use collective_types::name::NodeName;
use collective_types::roster::{Change, Role, Roster, testing};
use collective_types::time::WallTime;
use tokio::time::Instant;

use crate::check::Final;
use crate::client_request::ClientRequest;
use crate::fault::Kind;
use crate::host::Death;
use crate::runner::run::Run;
use crate::runner::{Platform, Runner, View};
use crate::scenario::Scenario;

#[derive(derive_more::Deref, derive_more::DerefMut)]
pub(super) struct Stub {
    #[deref]
    #[deref_mut]
    pub(super) run: Run,
    pub(super) scenario: Scenario,
    pub(super) start: Instant,
    /// The members whose process has ended, that have no quorum, that have not resynced, and that hold other data.
    pub(super) dead: Vec<usize>,
    pub(super) locked: Vec<usize>,
    pub(super) unsynced: Vec<usize>,
    pub(super) diverged: Vec<usize>,
    /// The hosts that run a collective of their own.
    pub(super) outsiders: Vec<usize>,
    /// The members that act for `n0`. No other node has a manager.
    pub(super) acting: Vec<usize>,
    /// How a member with quorum responds, and all requests so far.
    pub(super) respond: fn(&Request) -> Option<Response>,
    pub(super) requests: Vec<Request>,
}

/// Returns three healthy members, of which `m0` manages `n0`, unless these keys of a scenario say otherwise.
pub(super) fn stub(keys: &str) -> Stub {
    let mut text = format!("{keys}\nworkload = {{ every = '0s', for = '1s' }}");
    for (key, value) in [("mesh.members", 3), ("mesh.nodes", 1)] {
        if !keys.contains(key) {
            text += &format!("\n{key} = {value}");
        }
    }
    let scenario = Scenario::parse(&text).expect(keys);
    let mut run = Run::new(&scenario, 1, false);
    let roster = Roster::genesis(ClusterId([1; 16]), scenario.timing(), testing::member(0, Role::Voter));
    run.cluster = Some(roster.cluster);
    run.watched[0].roster = Some(Arc::new(roster));
    run.nodes = scenario.inventory().nodes;
    let mut stub = Stub {
        run,
        scenario,
        start: Instant::now(),
        dead: Vec::new(),
        locked: Vec::new(),
        unsynced: Vec::new(),
        diverged: Vec::new(),
        outsiders: Vec::new(),
        acting: vec![0],
        respond: |_| ran(&[0]),
        requests: Vec::new(),
    };
    for at in 1..stub.scenario.joined() as u8 {
        let role = stub.roles[usize::from(at)];
        stub = stub.after(&testing::add(testing::member(at, role), at));
        if role.votes() {
            stub = stub.after(&Change::Promote { id: MemberId([at; 16]) });
        }
    }
    stub
}

/// Returns the default collective [`Stub::under`] these faults.
pub(super) fn under(faults: &str) -> Stub {
    stub("").under(faults)
}

/// Returns the response to an action that ended with these exit statuses.
pub(super) fn ran(statuses: &[i32]) -> Option<Response> {
    let result = ActionResult::new("n0".parse().expect("a name"), None);
    let results = statuses.iter().map(|status| ActionResult { status: Some(*status), ..result.clone() }).collect();
    Some(Response::Ran(Ran { schema: Default::default(), results }))
}

pub(super) fn refused(code: ErrorCode) -> Option<Response> {
    Some(Refusal::new(code, "refused", "").into())
}

impl Stub {
    fn after(mut self, change: &Change) -> Self {
        let roster = Arc::new(self.newest_roster().expect("a roster").next(change, WallTime(0)).expect("allowed"));
        self.run.watched[..self.scenario.joined()].iter_mut().for_each(|member| member.roster = Some(roster.clone()));
        self
    }

    /// Puts `n0` into a site of these members.
    pub(super) fn with_site(self, members: &[u8]) -> Self {
        self.after(&Change::AddSite { site: testing::site("north", members, &["n0"]) })
    }

    /// Like [`Self::with_site`], after the joint phase has ended.
    pub(super) fn with_active_site(self, members: &[u8]) -> Self {
        self.with_site(members).after(&Change::CompleteSite { name: "north".parse().expect("a name") })
    }

    /// Begins faults, which are separated by semicolons and permanent by default. No member has noticed them yet.
    pub(super) fn under(mut self, faults: &str) -> Self {
        for fault in faults.split(';') {
            let end = if fault.contains("for =") { "" } else { ", forever = true" };
            let text = format!("mesh.members = {}\nfault = [{{ at = '0s', {fault}{end} }}]", self.members());
            let fault = Scenario::parse(&text).expect(fault).faults.remove(0);
            for (at, held) in self.held.iter_mut().enumerate() {
                held.downs += u32::from(fault.kind.keeps_down(at));
                held.pauses += u32::from(fault.kind == Kind::Pause(at));
            }
            self.active.begin_fault(0, 0, &fault);
            self.faults.push(fault.clone());
            self.scenario.faults.push(fault);
        }
        self
    }

    /// Starts the clock, which must be paused.
    pub(super) fn into_runner(self) -> (Runner<Shared>, Scenario) {
        let scenario = self.scenario.clone();
        crate::notation::names::set(&scenario.mesh.members, scenario.mesh.spare);
        (Runner(Shared(Arc::new(Mutex::new(Self { start: Instant::now(), ..self })))), scenario)
    }
}

impl View for Stub {
    fn time(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }
    fn is_up(&self, at: usize) -> bool {
        !self.dead.contains(&at)
    }
    fn life(&self, _: usize) -> u64 {
        0
    }
    fn id(&self, at: usize) -> Option<MemberId> {
        let id = if self.outsiders.contains(&at) { u8::MAX } else { at as u8 };
        (at < self.scenario.joined()).then_some(MemberId([id; 16]))
    }
    fn acts(&self, at: usize, node: &NodeName) -> bool {
        self.acting.contains(&at) && node.as_str() == "n0"
    }
    fn is_quorate(&self, at: usize) -> bool {
        !self.locked.contains(&at)
    }
    fn is_seated(&self, at: usize) -> bool {
        !self.unsynced.contains(&at)
    }
    fn believed_down(&self, at: usize) -> Option<Vec<usize>> {
        self.is_up(at).then(|| self.dead.clone())
    }
    fn final_of(&self, member: usize) -> Result<Final, String> {
        let documents = self.diverged.contains(&member).to_string();
        let state = Final { member, roster: Default::default(), documents, seated: self.is_quorate(member) };
        if self.is_up(member) { Ok(state) } else { Err("it is down".to_owned()) }
    }
}

#[derive(Clone)]
pub(super) struct Shared(Arc<Mutex<Stub>>);

impl Platform for Shared {
    type State = Stub;
    const DECIDED_WITHIN: Duration = Duration::from_secs(5);

    fn lock(&self) -> MutexGuard<'_, Stub> {
        self.0.lock().expect("no task has panicked")
    }
    async fn ask(&self, at: usize, asked: ClientRequest, _: Duration, _: Duration) -> Option<Response> {
        self.lock().requests.push(asked.request.clone());
        while self.lock().held[at].pauses > 0 {
            self.sleep(Duration::from_millis(100)).await;
        }
        let stub = self.lock();
        let response = if stub.is_quorate(at) { (stub.respond)(&asked.request) } else { refused(ErrorCode::NoQuorum) };
        if stub.is_up(at) { response } else { None }
    }
    fn boot(&self, _: usize) {}
    fn die(&self, _: usize, _: Death) {}
    fn tell_to_stop(&self, _: usize) {}
    fn pause(&self, _: usize, _: bool) {}
    fn keep_disk(&self, _: usize, _: usize) {}
    fn roll_back(&self, _: usize, _: usize) {}
    fn wipe(&self, _: usize) {}
    fn copy_disk(&self, _: usize, _: usize, _: usize) {}
    fn address(&self, _: usize) -> String {
        String::new()
    }
    async fn join(_: &Runner<Self>, _: usize, _: usize, _: String) -> Result<(), String> {
        Ok(())
    }
    fn recover(&self, _: usize, _: &str) -> Result<(), ErrorCode> {
        Ok(())
    }
    async fn written(_: &Runner<Self>, _: Vec<usize>) -> BTreeMap<usize, Vec<Option<String>>> {
        BTreeMap::new()
    }
}
