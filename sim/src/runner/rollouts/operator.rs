//! A seeded operator, who gives one order after another while machines reboot by themselves and members fail.
//!
//! Some images and overlays hang at boot, and some boot with a failed unit. Machines also fail for reasons of their
//! own. The invariants are in `ledger.rs`, `routine.rs` and `rollbacks.rs`. An order whose outcome is unknown may take
//! effect at any later time, so it ends the operator's session unless it can be repeated safely.

mod boots;
mod ledger;
mod rollbacks;
mod routine;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::time::Duration;

use collective_api::{
    ActionDescription, BOOT_SCRIPT, ErrorCode, JobAction, JobDeployment, JobNodeState, JobOrder, JobReport, JobSpec,
    JobState, OsProfile, ProfileKind, Request, Response, Target, call, internal,
};
use collective_types::name::NodeName;

pub(super) use self::ledger::Ledger;
use self::ledger::{Build, Flaw, Part};
use self::rollbacks::RunningOverlays;
use super::boots::address_of;
use super::{Fleet, MACHINES, POLL};
use crate::check::Rule;
use crate::fault::{MS, SECOND};
use crate::machine::{DRAIN, Defect, Evidence, Machine, State};
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::runner::jobs::report_request;
use crate::runner::{LOOK, Platform, Runner, View, WITHIN};
use crate::workload::Load;

/// The number of the first operator's fleet. Those of plain rollouts have lower ones.
const FIRST_TURN: u64 = 1 << 15;
/// How long a job waits for a boot.
const BOOT_WITHIN_MS: u64 = 12_000;

/// What a job of the operator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Diskless,
    Installation,
    Reboot,
}

#[derive(Clone, Debug)]
struct Job {
    id: String,
    number: usize,
    kind: Kind,
    canaries: usize,
    /// The image at its submission; none once an order may have accepted another one, or has cancelled the job.
    image: Option<Part>,
}

struct Operator<P: Platform> {
    runner: Runner<P>,
    turn: u64,
    mix: Mix,
    draws: u64,
    /// When the operator stops.
    end: u64,
    nodes: Vec<NodeName>,
    /// The newest version of the image.
    newest: Build,
    jobs: Vec<Job>,
    /// The newest version of the named overlay with the accounts. It is never bad and never staged.
    accounts: String,
    /// The number of each version of the accounts. Later ones have higher numbers.
    account_numbers: BTreeMap<String, u64>,
    running_overlays: RunningOverlays,
    /// The nodes of rollouts that began with untested accounts, and may therefore hold those back.
    may_lack_accounts: BTreeSet<NodeName>,
    /// The node that is out for repair, which syncs and rollouts of the rack leave out.
    absent: Option<NodeName>,
    /// A node that is defined, and whose machine has not arrived yet.
    ordered: Option<NodeName>,
}

impl<P: Platform> Runner<P> {
    /// Starts operators at random times until `end`, each with machines and profiles of its own.
    pub(super) fn start_operators(&self, load: Load, end: u64) {
        if load.operators_every_ms == 0 {
            return;
        }
        let most = 2 * load.operators_every_ms * MS;
        let pause =
            move |mix: Mix, turn| if turn == 1 { MS } else { mix.range(Purpose::Machine, FIRST_TURN + turn, 1, most) };
        self.repeat(end, pause, move |runner, turn| {
            let mut operator = Operator::new(runner.clone(), FIRST_TURN + turn, end);
            let machines = runner.clone();
            tokio::spawn(async move { machines.run_machines(FIRST_TURN + turn).await });
            if runner.lock().has_sites {
                tokio::spawn(runner.clone().watch_site(FIRST_TURN + turn, operator.nodes[0].clone()));
            }
            tokio::spawn(async move {
                operator.play().await;
                operator.clean_up().await;
            });
        });
    }

    /// Tells an operator's ledger when the site of this node has lost the collective.
    async fn watch_site(self, turn: u64, node: NodeName) {
        loop {
            self.sleep(LOOK).await;
            let mut state = self.lock();
            let is_partitioned =
                state.site_members(&node).is_some_and(|site| !site.iter().any(|at| state.is_seated(*at)));
            let Some(ledger) = state.fleets.get_mut(&turn).and_then(|fleet| fleet.ledger.as_mut()) else { return };
            ledger.was_site_partitioned |= is_partitioned;
        }
    }
}

impl<P: Platform> Operator<P> {
    fn new(runner: Runner<P>, turn: u64, end: u64) -> Self {
        let mix = runner.lock().mix.fork(Purpose::Machine, turn);
        let mut fleet = Fleet { at_once: MACHINES, ledger: Some(Ledger::default()), ..Fleet::default() };
        for index in 0..MACHINES as u64 {
            let defect = mix.chance(Purpose::Machine, index, 250).then_some(Defect::BusyBmc);
            let mut machine = Machine::new(mix.fork(Purpose::Machine, index), Evidence::BootId, defect);
            machine.boots_from_network = true;
            let node = NodeName::new(&format!("o{}n{index}", turn - FIRST_TURN)).expect("a valid name");
            fleet.machines.insert(node, machine);
        }
        let nodes = fleet.machines.keys().cloned().collect();
        runner.lock().fleets.insert(turn, fleet);
        Self {
            runner,
            turn,
            mix,
            draws: 0,
            end,
            nodes,
            newest: Build::default(),
            jobs: Vec::new(),
            accounts: String::new(),
            account_numbers: BTreeMap::new(),
            running_overlays: RunningOverlays::new(),
            may_lack_accounts: BTreeSet::new(),
            absent: None,
            ordered: None,
        }
    }

    fn draw(&mut self, end: usize) -> usize {
        self.draws += 1;
        self.mix.bits(Purpose::Client, self.draws) as usize % end
    }

    fn draw_node(&mut self) -> NodeName {
        let index = self.draw(self.nodes.len());
        self.nodes[index].clone()
    }

    fn fleet<T>(&self, work: impl FnOnce(&mut Fleet) -> T) -> T {
        work(self.runner.lock().fleets.get_mut(&self.turn).expect("only the operator removes its fleet"))
    }

    fn ledger<T>(&self, work: impl FnOnce(&mut Ledger) -> T) -> T {
        self.fleet(|fleet| work(fleet.ledger.as_mut().expect("an operator's fleet has a ledger")))
    }

    fn tell(&self, what: &str) {
        self.runner.lock().tell(|| format!("operator {}: {what}", self.turn - FIRST_TURN));
    }

    fn has_time(&self) -> bool {
        !self.runner.is_over() && self.runner.lock().time() < self.end
    }

    fn image_name(&self) -> String {
        format!("image{}", self.turn)
    }

    fn installer_name(&self) -> String {
        format!("installer{}", self.turn)
    }

    /// Sends an order to one member after another until one decides it. Returns none if its outcome stays unknown.
    async fn order(&mut self, request: &Request) -> Option<Response> {
        while self.has_time() {
            let members = self.runner.lock().members();
            let member = self.draw(members);
            // Like a person, the operator turns to a member that answers and has quorum.
            let probe = self.runner.request(member, Request::BootVersion, POLL).await;
            if matches!(probe, Some(Response::BootVersion(found)) if !found.stale) {
                let response = self.runner.request(member, request.clone(), WITHIN).await?;
                let Response::Error(refused) = &response else {
                    let mut state = self.runner.lock();
                    if state.has_sites && !state.is_seated(member) {
                        state.count("operator order at a partitioned site");
                    }
                    return Some(response);
                };
                match refused.error.code {
                    ErrorCode::NoQuorum | ErrorCode::TryAgain => {}
                    ErrorCode::ConditionFailed | ErrorCode::NotFound | ErrorCode::NeedsForce => return Some(response),
                    _ => return None,
                }
            }
            self.runner.sleep(POLL).await;
        }
        None
    }

    /// Returns whether a member has passed the read barrier, and so has every acknowledged order.
    async fn has_caught_up(&self, member: usize) -> bool {
        let has_passed =
            matches!(self.runner.request(member, internal::CatchUp.into(), WITHIN).await, Some(Response::Done(_)));
        // At a partitioned site, the barrier covers only the site's own writes.
        let state = self.runner.lock();
        has_passed && (!state.has_sites || state.is_seated(member))
    }

    /// Sends a query to a member that has every acknowledged order.
    async fn query(&mut self, request: &Request) -> Option<Response> {
        while self.has_time() {
            let members = self.runner.lock().members();
            let member = self.draw(members);
            if self.has_caught_up(member).await
                && let Some(response) = self.runner.request(member, request.clone(), WITHIN).await
                && !matches!(response, Response::Error(_))
            {
                return Some(response);
            }
            self.runner.sleep(POLL).await;
        }
        None
    }

    /// Waits until all members have every acknowledged order. One that lags behind still serves its own copy, so that
    /// diskless nodes boot without quorum. Its newest version proves nothing, because it may have missed several
    /// orders.
    async fn await_members(&self) -> Option<()> {
        let members = self.runner.lock().members();
        for member in 0..members {
            while !self.has_caught_up(member).await {
                self.has_time().then_some(())?;
                self.runner.sleep(POLL).await;
            }
        }
        Some(())
    }

    async fn newest_version(&mut self, name: &str) -> Option<String> {
        let request = Request::ProfileSettings(call::ProfileSettings {
            profile: Some(name.to_owned()),
            version: None,
            nodes: None,
        });
        let Response::ProfileSettings(found) = self.query(&request).await? else { return None };
        Some(found.profile?.version())
    }

    async fn report(&mut self, job: &Job) -> Option<JobReport> {
        let member = self.draw(64);
        self.runner.ask_about_job(member, &report_request(&job.id), self.end).await
    }

    async fn play(&mut self) -> Option<()> {
        self.prepare().await?;
        while self.has_time() {
            match self.draw(20) {
                0..=3 => self.publish().await?,
                4..=6 => self.submit(Kind::Diskless).await?,
                7 => self.submit(Kind::Installation).await?,
                8 => self.submit(Kind::Reboot).await?,
                9..=12 => self.control().await?,
                13 | 14 => self.roll_back().await?,
                15 | 17 => self.power_off().await?,
                16 => self.replace().await?,
                _ => {
                    let node = self.draw_node();
                    self.fleet(|fleet| fleet.machines.get_mut(&node).map(Machine::crash));
                }
            }
            self.runner.lock().count("operator order");
            self.check_overlays().await?;
            self.do_routine_work().await?;
            self.check_overlays().await?;
            let most_ms = if self.draw(3) == 0 { 10_000 } else { 1_500 };
            let pause = Duration::from_millis(self.draw(most_ms) as u64);
            self.runner.sleep(pause).await;
        }
        Some(())
    }

    /// Adds the profiles and the nodes, and boots a good version on all machines.
    async fn prepare(&mut self) -> Option<()> {
        let image = self.ledger(|ledger| ledger.on_published(self.newest, &self.image_name()));
        let templates = [(BOOT_SCRIPT.to_owned(), "sends its ticket with the state done".to_owned())].into();
        let installer =
            OsProfile { name: self.installer_name(), kind: ProfileKind::Install, files: Default::default(), templates };
        for profile in [image, installer] {
            self.order(&Request::AddProfile(call::AddProfile { profile })).await?;
        }
        self.change_accounts().await?;
        for (index, node) in self.nodes.clone().into_iter().enumerate() {
            self.define(&node, index).await?;
        }
        self.fleet(|fleet| fleet.machines.values_mut().for_each(Machine::crash));
        while self.has_time() && self.fleet(|fleet| fleet.machines.values().any(|it| it.reported_boot == 0)) {
            self.runner.sleep(POLL).await;
        }
        Some(())
    }

    async fn define(&mut self, node: &NodeName, index: usize) -> Option<()> {
        let candidates: Vec<_> = (0..self.runner.lock().members()).map(name).collect();
        let assignments = vec![
            format!("net.ipv4_address={}", address_of(self.turn, index)),
            format!("collective.managercandidates={}", candidates.join(",")),
            format!("deployment.profile={}", self.image_name()),
            format!("deployment.overlays={}", self.accounts_name()),
            format!("id.serial=first-{node}"),
        ];
        self.runner.lock().reset_quiescence();
        self.order(&Request::DefineNodes { nodes: node.to_string(), assignments }).await.map(drop)
    }

    /// Imports a new image or stores a new overlay, mostly as a staged version.
    async fn publish(&mut self) -> Option<()> {
        let flaw = [None, None, Some(Flaw::Hangs), Some(Flaw::FailsUnit)][self.draw(4)];
        let part = Part { number: self.draws, flaw };
        let is_staged = self.draw(4) > 0;
        let is_image = self.draw(2) == 0;
        let build =
            if is_image { Build { image: part, ..self.newest } } else { Build { overlay: part, ..self.newest } };
        let profile = self.ledger(|ledger| {
            if is_staged {
                ledger.on_staged(part);
            } else if is_image {
                ledger.on_released(build.overlay);
            }
            ledger.on_published(build, &self.image_name())
        });
        self.tell(&format!("publishes {} as {build:?}, staged: {is_staged}", profile.version()));
        let request = if is_staged {
            Request::AddProfileForDeployment(call::AddProfileForDeployment { profile })
        } else {
            Request::AddProfile(call::AddProfile { profile })
        };
        // An import is refused if it would release an overlay that has failed, and an overlay beside a staged image.
        if let Response::Done(_) = self.order(&request).await? {
            self.newest = build;
        }
        Some(())
    }

    async fn submit(&mut self, kind: Kind) -> Option<()> {
        let nodes = if self.draw(4) == 0 { vec![self.draw_node()] } else { self.present_nodes() };
        let job = Job {
            id: String::new(),
            number: self.jobs.len(),
            kind,
            canaries: 1 + self.draw(4) / 3,
            image: Some(self.newest.image),
        };
        let drain = (self.draw(3) == 0).then(|| JobAction::new(DRAIN, &[]));
        let mut spec = JobSpec {
            nodes: Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(","),
            canary: NonZeroUsize::new(job.canaries),
            at_once: NonZeroUsize::new(1 + self.draw(3)),
            before: drain.clone(),
            after: drain,
            ..JobSpec::default()
        };
        let mut superseded = Vec::new();
        if kind == Kind::Reboot {
            spec.run = Some(JobAction::new("power", &["reboot", "boot-timeout=12s"]));
        } else {
            let profile = if kind == Kind::Diskless { self.image_name() } else { self.installer_name() };
            spec.deploy =
                Some(JobDeployment { profile, install_timeout_ms: Some(BOOT_WITHIN_MS), ..Default::default() });
            superseded = self.idle_consents(&nodes).await?;
        }
        self.ledger(|ledger| {
            nodes.iter().for_each(|node| ledger.on_wanted_on(node));
            match kind {
                Kind::Diskless => ledger.allow_canaries(self.newest, job.number, job.canaries),
                Kind::Installation => nodes.iter().for_each(|node| ledger.consent(node, job.number)),
                Kind::Reboot => {}
            }
        });
        let power = ActionDescription { call: JobAction::new("power", &[]), is_built_in: true, ..Default::default() };
        let request = Request::from(internal::SubmitDescribedJob {
            job: Box::new(spec),
            idempotency_key: None,
            actions: vec![power],
        });
        let witnesses = self.witnesses_of_accounts().await?;
        let Response::Jobs(mut found) = self.order(&request).await? else { return None };
        self.ledger(|ledger| superseded.iter().for_each(|(node, job)| ledger.end_consent(node, Some(*job))));
        let job = Job { id: found.jobs.pop()?.id, ..job };
        self.tell(&format!("has submitted {job:?} for {nodes:?}"));
        self.jobs.push(job);
        if kind == Kind::Diskless && witnesses.is_disjoint(&self.witnesses_of_accounts().await?) {
            self.may_lack_accounts.extend(nodes);
        }
        Some(())
    }

    /// Returns those of these nodes that an installation at rest could still erase, each with the number of that job.
    async fn idle_consents(&mut self, nodes: &[NodeName]) -> Option<Vec<(NodeName, usize)>> {
        let mut found = Vec::new();
        for job in self.jobs.clone().iter().filter(|job| job.kind == Kind::Installation) {
            let report = self.report(job).await?;
            if report.is_at_rest() {
                let waiting = report.nodes.into_iter().filter(|node| node.state == JobNodeState::Waiting);
                found.extend(waiting.filter(|it| nodes.contains(&it.node)).map(|it| (it.node, job.number)));
            }
        }
        Some(found)
    }

    /// Gives an order to one of the last jobs.
    async fn control(&mut self) -> Option<()> {
        let age = self.draw(4) / 2 + self.draw(4) / 3;
        let Some(job) = self.jobs.iter().rev().nth(age).cloned() else { return Some(()) };
        let orders = [JobOrder::Pause, JobOrder::Cancel, JobOrder::Resume, JobOrder::Retry, JobOrder::RetryUnknown];
        let order = orders[self.draw(orders.len())];
        if job.kind == Kind::Diskless && !matches!(order, JobOrder::Pause | JobOrder::Cancel) {
            let counts = self.report(&job).await?.counts;
            self.ledger(|ledger| {
                // The order accepts the newest version, which has its own canaries.
                ledger.allow_canaries(self.newest, job.number, job.canaries);
                if order == JobOrder::Resume && counts.failed + counts.unknown + counts.running > 0 {
                    ledger.skip_failures(self.newest, job.canaries);
                }
            });
        }
        if matches!(order, JobOrder::Retry | JobOrder::RetryUnknown) {
            // A retry is a newer order for the nodes that have failed by the time it arrives.
            let report = self.report(&job).await?;
            let may_have_failed =
                report.nodes.iter().filter(|node| !matches!(node.state, JobNodeState::Waiting | JobNodeState::Done));
            self.ledger(|ledger| may_have_failed.for_each(|node| ledger.on_wanted_on(&node.node)));
        }
        let request = if order == JobOrder::Cancel && self.draw(2) == 0 {
            Request::AbortJob(call::AbortJob { job: job.id.clone() })
        } else {
            Request::ControlJob(call::ControlJob { job: job.id.clone(), order })
        };
        self.tell(&format!("orders {request:?}"));
        let response = self.order(&request).await?;
        if order == JobOrder::Cancel || job.image != Some(self.newest.image) {
            self.jobs[job.number].image = None;
        } else if order == JobOrder::Resume && job.kind == Kind::Diskless {
            self.check_resumption(&job, &response).await?;
        }
        if order == JobOrder::Cancel && job.kind == Kind::Installation {
            while !self.report(&job).await?.is_at_rest() {
                self.runner.sleep(POLL).await;
            }
            self.ledger(|ledger| self.nodes.iter().for_each(|node| ledger.end_consent(node, Some(job.number))));
            self.fleet(|fleet| fleet.machines.values_mut().for_each(Machine::crash));
        }
        Some(())
    }

    /// I33: checks that a paused rollout whose image is still the newest one could be resumed.
    async fn check_resumption(&mut self, job: &Job, response: &Response) -> Option<()> {
        let Response::Error(refused) = response else { return Some(()) };
        let Response::Jobs(found) = self.query(&report_request(&job.id)).await? else { return None };
        let is_paused = found.jobs.first()?.state == JobState::Paused;
        self.require(!is_paused, Rule::RolloutFinishes, &refused.error.message)
    }

    /// Ends the run unless an invariant holds.
    fn require(&self, holds: bool, rule: Rule, what: &str) -> Option<()> {
        if holds || !self.ledger(|ledger| ledger.demands(rule)) {
            return Some(());
        }
        self.runner.stop_on_violation(Err((rule, what.to_owned())))
    }

    async fn power_off(&mut self) -> Option<()> {
        let node = self.draw_node();
        self.tell(&format!("powers {node} off"));
        self.ledger(|ledger| ledger.fencing = Some(node.clone()));
        // Without `anyway`, the simulator would replace the arguments by the time of the request.
        let request = Request::Run(call::Run {
            nodes: node.to_string(),
            action: "power".to_owned(),
            arguments: vec!["off".to_owned()],
            number: None,
            anyway: true,
            part_of: None,
        });
        let response = self.order(&request).await?;
        let Response::Ran(ran) = response else { return None };
        if ran.results.first()?.status? == 0 {
            let is_off = self.fleet(|fleet| fleet.machines[&node].state == State::Off);
            let verdict = self.ledger(|ledger| ledger.on_powered_off(&node, is_off));
            self.runner.stop_on_violation(verdict)?;
            self.runner.lock().count("operator power-off");
        }
        self.ledger(|ledger| ledger.fencing = None);
        Some(())
    }

    /// Replaces the machine of a node by one with another serial number.
    async fn replace(&mut self) -> Option<()> {
        let node = self.draw_node();
        let request = Request::SetAttributes(call::SetAttributes {
            target: Target::Nodes(node.to_string()),
            assignments: vec![format!("id.serial={node}-{}", self.draws)],
            clear: Vec::new(),
            wait: Default::default(),
            yes: true,
            dry_run: false,
        });
        let Response::Done(_) = self.order(&request).await? else { return None };
        self.tell(&format!("has replaced {node}"));
        self.ledger(|ledger| ledger.end_consent(&node, None));
        self.fleet(|fleet| fleet.machines.get_mut(&node).map(Machine::crash));
        Some(())
    }

    /// Ends all jobs, so that the members come to rest.
    async fn clean_up(&mut self) {
        self.ledger(|ledger| ledger.is_closed = true);
        self.end += 300 * SECOND;
        for job in self.jobs.clone() {
            self.runner.ask_about_job(0, &Request::AbortJob(call::AbortJob { job: job.id.clone() }), self.end).await;
        }
        for job in self.jobs.clone() {
            while self.report(&job).await.is_some_and(|report| !report.is_at_rest()) {
                self.runner.sleep(POLL * 5).await;
            }
        }
        if !self.has_time() && !self.runner.is_over() {
            self.runner.fail(Rule::JobEnds, "a cancelled job of an operator does not end".to_owned());
        }
        self.runner.lock().fleets.remove(&self.turn);
    }
}
