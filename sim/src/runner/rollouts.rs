//! Rolls out reboots and images to simulated machines, and checks each job against what happens to its machines.
//!
//! - I21: a job never has more machines down than it allows.
//! - I22: a change that breaks every machine reaches only the canaries, even if other machines reboot by themselves.
//! - I23: no machine is first changed by an action after a pause or cancellation was acknowledged.
//! - I24: a node that is done has completed its reboot, and runs the version of its job.

mod boots;
mod fleet;
mod impostors;
mod operator;

use std::num::NonZeroUsize;
use std::time::Duration;

use collective_api::{
    ActionDescription, BOOT_SCRIPT, JobAction, JobDeployment, JobNodeState, JobOrder, JobReport, JobSpec, OsProfile,
    ProfileKind, Request, Response, call, internal,
};
use collective_types::name::NodeName;

use self::boots::address_of;
pub(crate) use self::fleet::Fleet;
use super::admin::is_in_site;
use super::jobs::{AT_REST_WITHIN, report_request};
use super::run::Run;
use super::{Platform, Runner, View, WITHIN};
use crate::check::Rule;
use crate::fault::{MS, SECOND};
use crate::machine::{CHECK, Command, DRAIN, Defect, Evidence, Machine, Reply};
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::workload::Load;

const MACHINES: usize = 4;
/// The limit for a boot, and for the check after it.
const BOOT_WITHIN_MS: u64 = 45_000;
/// How long the machines go on after their job has come to rest.
const AFTERMATH: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(200);

/// What a job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    /// Runs `power` with these arguments.
    Power(&'static [&'static str]),
    Deploy,
}

/// What an administrator does while the job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Intervention {
    None,
    Pause,
    Cancel,
    ReplaceProfile,
}

/// The versions of a rollout's profile.
#[derive(Clone, Copy, Debug)]
enum Release {
    Old,
    Deployed,
    Replacement,
}

/// The random choices of one rollout.
#[derive(Clone, Copy, Debug)]
struct Plan {
    turn: u64,
    mix: Mix,
    change: Change,
    intervention: Intervention,
    at_once: usize,
    canaries: usize,
    is_broken: bool,
    /// Whether the new version is added only for the nodes to which it is deployed.
    is_staged: bool,
    /// The member that is asked first.
    member: usize,
    /// When the faults end, and when the job must be at rest.
    end: u64,
    deadline: u64,
}

impl Plan {
    fn draw(mix: Mix, turn: u64, end: u64) -> Self {
        let draw = |index, of: usize| mix.bits(Purpose::Client, index) as usize % of;
        let change = match draw(1, 10) {
            0 | 1 => Change::Power(&["reset"]),
            2 => Change::Power(&["cycle"]),
            3 => Change::Power(&["reboot", "shutdown-timeout=50s"]),
            4 => Change::Power(&["reboot", "shutdown-timeout=50s", "force"]),
            _ => Change::Deploy,
        };
        let intervention = match draw(2, 4) {
            0 => Intervention::Pause,
            1 => Intervention::Cancel,
            2 if change == Change::Deploy => Intervention::ReplaceProfile,
            _ => Intervention::None,
        };
        let is_broken = draw(3, 4) == 0;
        Self {
            turn,
            mix,
            change,
            intervention,
            at_once: 1 + draw(4, 2),
            canaries: draw(5, 2) + usize::from(is_broken),
            is_broken,
            is_staged: change == Change::Deploy && draw(11, 2) == 0,
            member: draw(6, 64),
            end,
            deadline: end + AT_REST_WITHIN,
        }
    }

    /// Returns whether the job has a check. A job that must end at its canaries has to do so without one, too.
    fn has_check(&self) -> bool {
        !self.is_broken || self.change == Change::Deploy || self.mix.chance(Purpose::Client, 14, 300)
    }

    fn nodes(&self) -> Vec<NodeName> {
        (0..MACHINES).map(|index| NodeName::new(&format!("r{}n{index}", self.turn)).expect("a valid name")).collect()
    }

    fn profile_name(&self) -> String {
        format!("image{}", self.turn)
    }

    fn profile(&self, release: Release) -> OsProfile {
        // These words mark a profile that reports its boots.
        let script = format!("#!ipxe\n# {release:?}: sends its ticket with the state done");
        let templates = [(BOOT_SCRIPT.to_owned(), script)].into();
        OsProfile { name: self.profile_name(), kind: ProfileKind::Diskless, files: Default::default(), templates }
    }

    fn machine(&self, index: usize) -> Machine {
        let mix = self.mix.fork(Purpose::Machine, index as u64);
        let draw = |index, of: u64| mix.bits(Purpose::Client, index) % of;
        let evidence = match draw(1, if self.has_check() { 6 } else { 3 }) {
            0 => Evidence::None,
            1 => Evidence::BootProgress,
            _ => Evidence::BootId,
        };
        let defect = match draw(2, 24) {
            // A broken image brings its own defect.
            _ if self.is_broken && self.change != Change::Deploy => Some(Defect::BootHangs),
            0 => Some(Defect::BootHangs),
            1 => Some(Defect::ShutdownHangs),
            2..=4 => Some(Defect::BusyBmc),
            _ => None,
        };
        let mut machine = Machine::new(mix, evidence, defect);
        machine.answers_ping = self.has_check() || draw(4, 3) > 0;
        // The others run from their disks until the job sets their boot device.
        machine.boots_from_network = self.change == Change::Deploy && draw(3, 4) > 0;
        machine
    }

    fn fleet(&self) -> Fleet {
        let mut fleet = Fleet {
            machines: self.nodes().into_iter().enumerate().map(|(index, node)| (node, self.machine(index))).collect(),
            at_once: self.at_once,
            canaries: self.canaries,
            is_broken: self.is_broken,
            ..Fleet::default()
        };
        if self.change == Change::Deploy {
            fleet.version = Some(self.profile(Release::Deployed).version());
            if self.is_broken {
                fleet.broken_versions =
                    [Release::Deployed, Release::Replacement].map(|it| self.profile(it).version()).into();
            }
        }
        fleet
    }

    /// Returns the request that the daemon passes to its core. One `power` action in four is a custom one.
    fn submission(&self) -> Request {
        let is_built_in = self.mix.chance(Purpose::Client, 12, 750);
        let power = ActionDescription { call: JobAction::new("power", &[]), is_built_in, ..Default::default() };
        let idempotency_key = Some(format!("rollout {}", self.turn));
        Request::from(internal::SubmitDescribedJob { job: Box::new(self.job()), idempotency_key, actions: vec![power] })
    }

    fn job(&self) -> JobSpec {
        let nodes: Vec<_> = self.nodes().iter().map(NodeName::to_string).collect();
        let mut job = JobSpec {
            nodes: nodes.join(","),
            before: self.mix.chance(Purpose::Client, 7, 300).then(|| JobAction::new(DRAIN, &[])),
            check: self.has_check().then(|| JobAction::new(CHECK, &[])),
            check_timeout_ms: Some(BOOT_WITHIN_MS),
            canary: NonZeroUsize::new(self.canaries),
            at_once: NonZeroUsize::new(self.at_once),
            // A failed machine may stay down, so a higher limit would allow more of them than `at_once`.
            max_failures: Some(1),
            ..JobSpec::default()
        };
        match self.change {
            Change::Power(arguments) => job.run = Some(JobAction::new("power", arguments)),
            Change::Deploy => {
                let install_timeout_ms = Some(BOOT_WITHIN_MS);
                let profile = self.profile_name();
                job.deploy = Some(JobDeployment { profile, install_timeout_ms, ..JobDeployment::default() });
            }
        }
        job
    }
}

impl Run {
    /// Returns whether a node has a simulated machine.
    pub(crate) fn has_machine(&self, node: &NodeName) -> bool {
        self.fleets.values().any(|fleet| fleet.machines.contains_key(node))
    }

    /// Returns whether an operator is powering a node off, which does not wait for the step of a job.
    pub(super) fn is_being_fenced(&self, node: &NodeName) -> bool {
        self.fleets
            .values()
            .filter_map(|fleet| fleet.ledger.as_ref())
            .any(|ledger| ledger.fencing.as_ref() == Some(node))
    }

    /// Carries out an action that starts now. Returns none if the node has no simulated machine, or if an invariant is
    /// violated.
    pub(super) fn execute_on_machine(&mut self, time: u64, node: &NodeName, command: Command) -> Option<Reply> {
        let verdict = self.fleets.values_mut().find_map(|fleet| fleet.execute(time, node, command))?;
        verdict.map_err(|(rule, what)| self.checker.violate(time, rule, what)).ok()
    }
}

impl<P: Platform> Runner<P> {
    /// Starts rollouts at random times until `end`, each on machines of its own.
    pub(super) fn start_rollouts(&self, load: Load, end: u64) {
        self.start_operators(load, end);
        self.start_impostors(load, end);
        if load.rollouts_every_ms == 0 {
            return;
        }
        let most = 2 * load.rollouts_every_ms * MS;
        // The first one begins at once, so that every run has one.
        let pause = move |mix: Mix, turn| if turn == 1 { MS } else { mix.range(Purpose::Machine, turn, 1, most) };
        self.repeat(end, pause, move |runner, turn| {
            let plan = Plan::draw(runner.lock().mix.fork(Purpose::Machine, turn), turn, end);
            runner.lock().fleets.insert(turn, plan.fleet());
            let machines = runner.clone();
            tokio::spawn(async move { machines.run_machines(turn).await });
            let runner = runner.clone();
            tokio::spawn(async move {
                runner.roll_out(&plan).await;
                runner.lock().fleets.remove(&turn);
            });
        });
    }

    /// Waits until all rollouts have been checked.
    pub(super) async fn await_rollouts(&self) {
        self.wait(2 * AT_REST_WITHIN / SECOND, |state| state.fleets.is_empty()).await;
    }

    async fn roll_out(&self, plan: &Plan) -> Option<()> {
        self.prepare_machines(plan).await?;
        let Some(JobReport { id, .. }) = self.ask_about_job(plan.member, &plan.submission(), plan.deadline).await
        else {
            self.fail(Rule::JobEnds, format!("rollout {} is not accepted", plan.turn));
            return None;
        };
        self.lock().tell(|| format!("job {id} is {plan:?}"));
        let (runner, own_plan, own_id) = (self.clone(), *plan, id.clone());
        let reboots = tokio::spawn(async move { runner.reboot_once_known(&own_plan, &own_id).await });
        self.intervene(plan, &id).await;
        let Some(report) = self.await_report(plan, &id, JobReport::is_at_rest).await else {
            self.fail(Rule::JobEnds, format!("rollout {} does not come to rest", plan.turn));
            return None;
        };
        self.judge_rollout(plan, &report);
        reboots.await.ok()??;
        self.schedule_own_reboots(plan, 1_000);
        self.sleep(AFTERMATH).await;
        Some(())
    }

    /// Defines the nodes. For a deployment, boots the old version on them, and then adds the new one.
    async fn prepare_machines(&self, plan: &Plan) -> Option<()> {
        if plan.change == Change::Deploy {
            self.add_profile(plan, Release::Old).await?;
        }
        let candidates: Vec<_> = (0..self.lock().members()).map(name).collect();
        for (index, node) in plan.nodes().iter().enumerate() {
            let mut assignments = vec![
                format!("net.ipv4_address={}", address_of(plan.turn, index)),
                format!("collective.managercandidates={}", candidates.join(",")),
            ];
            if plan.machine(index).boots_from_network {
                assignments.push(format!("deployment.profile={}", plan.profile_name()));
            }
            self.lock().reset_quiescence();
            let define = Request::DefineNodes { nodes: node.to_string(), assignments };
            self.until_acknowledged(plan.member + index, &define, plan.end).await?;
        }
        if plan.change == Change::Deploy {
            self.boot_old_version(plan).await?;
            self.add_profile(plan, Release::Deployed).await?;
            self.await_version_at_sites(plan).await?;
        }
        if plan.is_staged {
            self.schedule_own_reboots(plan, 1_000);
            self.sleep(Duration::from_millis(plan.mix.range(Purpose::Client, 13, 0, 3_000))).await;
        }
        Some(())
    }

    async fn boot_old_version(&self, plan: &Plan) -> Option<()> {
        for machine in self.lock().fleets.get_mut(&plan.turn)?.machines.values_mut() {
            if machine.boots_from_network {
                machine.reboot_at(0);
            }
        }
        let has_reported = |machine: &Machine| !machine.boots_from_network || machine.reported_boot > 0;
        let within_s = plan.end.saturating_sub(self.lock().time()) / SECOND;
        self.wait(within_s, |state| state.fleets[&plan.turn].machines.values().all(has_reported)).await.then_some(())
    }

    /// Adds a version of the profile. Gives up if a member does not answer, because it may still add it after a later
    /// one.
    async fn add_profile(&self, plan: &Plan, release: Release) -> Option<()> {
        let members = self.lock().members();
        for member in (plan.member..).map(|member| member % members) {
            if self.is_over() || self.lock().time() >= plan.deadline {
                break;
            }
            let profile = plan.profile(release);
            let request = match release {
                Release::Deployed if plan.is_staged => {
                    Request::AddProfileForDeployment(call::AddProfileForDeployment { profile })
                }
                _ => Request::AddProfile(call::AddProfile { profile }),
            };
            if self.lock().is_awake(member) && matches!(self.request(member, request, WITHIN).await?, Response::Done(_))
            {
                return Some(());
            }
            self.sleep(POLL).await;
        }
        None
    }

    /// Waits until the members of sites have the new version. A partitioned site deploys the last one that it received.
    async fn await_version_at_sites(&self, plan: &Plan) -> Option<()> {
        let profile = plan.profile(Release::Deployed);
        let members = self.lock().members();
        for member in 0..members {
            while is_in_site(&*self.lock(), member) && !self.has_version(member, &profile).await {
                if self.is_over() || self.lock().time() >= plan.deadline {
                    return None;
                }
                self.sleep(POLL).await;
            }
        }
        Some(())
    }

    async fn has_version(&self, member: usize, profile: &OsProfile) -> bool {
        let Some(Response::Profiles(found)) = self.request(member, Request::Profiles, WITHIN).await else {
            return false;
        };
        found.versions.iter().any(|stored| stored.profile.name == profile.name && stored.version == profile.version())
    }

    /// Lets machines reboot by themselves once all members have the job. Any other member serves the current version.
    async fn reboot_once_known(&self, plan: &Plan, id: &str) -> Option<()> {
        let request = Request::Jobs(call::Jobs { job: Some(id.to_owned()), nodes: false, stale: true });
        let members = self.lock().members();
        for member in 0..members {
            while !matches!(self.request(member, request.clone(), WITHIN).await, Some(Response::Jobs(_))) {
                if self.is_over() || self.lock().time() >= plan.end {
                    return None;
                }
                self.sleep(POLL).await;
            }
        }
        self.schedule_own_reboots(plan, 20_000);
        Some(())
    }

    /// Lets about half of the machines reboot by themselves within so many milliseconds.
    fn schedule_own_reboots(&self, plan: &Plan, within_ms: u64) {
        let mut state = self.lock();
        let time = state.time();
        for machine in state.fleets.get_mut(&plan.turn).into_iter().flat_map(|fleet| fleet.machines.values_mut()) {
            if machine.one_in(2) {
                let delay = machine.draw_time(0, within_ms);
                machine.reboot_at(time + delay);
            }
        }
    }

    async fn intervene(&self, plan: &Plan, id: &str) -> Option<()> {
        // At the start of a job, its first actions are likely to wait in a queue.
        let most_ms = if plan.mix.chance(Purpose::Client, 9, 500) { 1_500 } else { 20_000 };
        self.sleep(Duration::from_millis(plan.mix.range(Purpose::Client, 10, 0, most_ms))).await;
        match plan.intervention {
            Intervention::None => {}
            Intervention::Cancel => self.stop_rollout(plan, id, JobOrder::Cancel).await?,
            Intervention::Pause => {
                self.stop_rollout(plan, id, JobOrder::Pause).await?;
                self.resume_rollout(plan, id).await?;
            }
            Intervention::ReplaceProfile => {
                self.add_profile(plan, Release::Replacement).await?;
                self.lock().count("profile replaced");
            }
        }
        Some(())
    }

    async fn stop_rollout(&self, plan: &Plan, id: &str, order: JobOrder) -> Option<()> {
        let request = Request::ControlJob(call::ControlJob { job: id.to_owned(), order });
        let (member, _) = self.first_answer_about_job(plan.member + 1, &request, plan.end).await?;
        // Like the command line, it waits on the same member. Another one shows no pending order before it has received
        // it.
        loop {
            let (answerer, report) = self.first_answer_about_job(member, &report_request(id), plan.deadline).await?;
            if answerer == member && report.pending.is_none() {
                break;
            }
            self.sleep(POLL).await;
        }
        let mut state = self.lock();
        state.fleets.get_mut(&plan.turn)?.is_stopped = true;
        state.count("rollout stopped");
        state.tell(|| format!("job {id} has acknowledged the order to {}", order.word()));
        Some(())
    }

    async fn resume_rollout(&self, plan: &Plan, id: &str) -> Option<()> {
        let counts = self.await_report(plan, id, JobReport::is_at_rest).await?.counts;
        // Whoever resumes after a failure accepts that more machines are down.
        if counts.failed + counts.unknown > 0 || counts.waiting == 0 {
            return None;
        }
        self.sleep(AFTERMATH).await;
        self.lock().fleets.get_mut(&plan.turn)?.is_stopped = false;
        // A second order might arrive after a failure, so this one is not repeated.
        let resume = Request::ControlJob(call::ControlJob { job: id.to_owned(), order: JobOrder::Resume });
        let member = plan.member % self.lock().members();
        if let Response::Jobs(_) = self.request(member, resume, WITHIN).await? {
            self.lock().count("rollout resumed");
        }
        Some(())
    }

    /// Polls a job until its report meets a condition. Returns none at the deadline.
    async fn await_report(&self, plan: &Plan, id: &str, condition: fn(&JobReport) -> bool) -> Option<JobReport> {
        loop {
            let report = self.ask_about_job(plan.member, &report_request(id), plan.deadline).await?;
            if condition(&report) {
                return Some(report);
            }
            self.sleep(POLL * 5).await;
        }
    }

    fn judge_rollout(&self, plan: &Plan, report: &JobReport) {
        let mut state = self.lock();
        state.tell(|| format!("job {} is at rest: {:?}, {:?}", report.id, report.reason, report.nodes));
        for node in &report.nodes {
            if node.state == JobNodeState::Done
                && let Err((rule, what)) = state.fleets[&plan.turn].check_done(&node.node)
            {
                return state.violate(rule, what);
            }
            state.count(match node.state {
                JobNodeState::Done => "rollout node done",
                JobNodeState::Unknown => "rollout node unknown",
                JobNodeState::Failed => "rollout node failed",
                JobNodeState::Running | JobNodeState::Waiting => "rollout node untouched",
            });
        }
    }
}
