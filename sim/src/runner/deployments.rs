//! Deploys nodes and ends their deployments through random members, then boots them from every member (I16).
//!
//! I16: once "done", a lock, a cancellation or another user's reservation is acknowledged, no member gives the node an
//! installer.

use std::net::Ipv4Addr;
use std::time::Duration;

use collective_api::{
    BOOT_SCRIPT, BootClient, ErrorCode, InstallerReport, OsProfile, ProfileKind, Request, Response, TokenText, call,
};
use collective_types::name::NodeName;

use super::{Platform, Runner, View, WITHIN};
use crate::check::Rule;
use crate::fault::{Kind, MS};
use crate::history::Answer;
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::outcome::Outcome;
use crate::step::set;
use crate::workload::Load;

const PROFILE: &str = "installer";
/// The number of the first turn, so that these draws differ from those of other clients.
const FIRST_TURN: u64 = 1 << 32;
/// The number of the first turn of the deployments that coincide with a partition.
const FIRST_PARTITION_TURN: u64 = 1 << 20;
/// How long before the partition their nodes are defined.
const PREPARED_WITHIN_MS: u64 = 2_000;
/// How long a reservation lasts: longer than any run and any step of a wall clock.
const RESERVED_FOR_MS: u64 = 30 * 86_400_000;
/// The pause before a request is sent to the next member.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// How often a node boots from each member after its deployment has ended, and the pause in between.
const BOOTS: (usize, Duration) = (8, Duration::from_millis(700));

/// The dedicated node of one deployment, and the data that the boot service would send for it.
#[derive(Clone)]
struct Machine {
    node: NodeName,
    address: Ipv4Addr,
}

impl<P: Platform> Runner<P> {
    /// Starts deployments at random times until `end`, and just before each partition of a member.
    pub(super) fn start_deployments(&self, load: Load, end: u64) {
        if load.deployments_every_ms == 0 {
            return;
        }
        let most = 2 * load.deployments_every_ms * MS;
        let pause =
            move |mix: Mix, turn| mix.fork(Purpose::Client, FIRST_TURN + turn).range(Purpose::Client, 0, 1, most);
        self.repeat(end, pause, move |runner, turn| {
            let runner = runner.clone();
            // Faults may block all writes until `end`. The first deployment outlasts them, so that every run checks
            // one.
            let end = if turn == 1 { u64::MAX } else { end };
            tokio::spawn(async move { runner.deploy_and_end(turn, end).await });
        });
        let state = self.lock();
        for fault in &state.faults {
            let Kind::Isolate(member) = fault.kind else { continue };
            let (runner, turn) = (self.clone(), FIRST_PARTITION_TURN + fault.number);
            let at = state.begun.unwrap_or_default() + fault.at;
            tokio::spawn(async move { runner.deploy_into_partition(turn, member, at, end).await });
        }
    }

    /// Deploys a node, and ends the deployment in one of the ways to do so.
    async fn deploy_and_end(&self, turn: u64, end: u64) -> Option<()> {
        let members = self.lock().members();
        let mix = self.lock().mix.fork(Purpose::Client, FIRST_TURN + turn);
        let draw = |index| mix.bits(Purpose::Client, index) as usize;
        let machine = self.define_machine(turn, draw(1) % members, end).await?;
        self.deploy(draw(3) % members, &machine).await;
        self.sleep(Duration::from_millis(draw(4) as u64 % 3_000)).await;
        let nodes = machine.node.to_string();
        let (ending, what) = match draw(5) % 4 {
            0 if turn > 1 && self.gets_installer(draw(6) % members, &machine, "first").await => {
                let (node, ticket) = (machine.node.clone(), TokenText("first".to_owned()));
                (
                    Request::ReportInstallation(call::ReportInstallation {
                        node,
                        ticket,
                        report: InstallerReport::Done,
                    }),
                    "installation done",
                )
            }
            1 => (set(&nodes, "deployment.lock=locked"), "deployment locked"),
            2 => {
                let reserve =
                    Request::Reserve(call::Reserve { nodes, for_ms: RESERVED_FOR_MS, reason: "in use".to_owned() });
                (reserve, "deployed node reserved")
            }
            _ => (Request::CancelDeployment(call::CancelDeployment { nodes }), "deployment cancelled"),
        };
        self.end_and_boot(draw(7), machine, &ending, what, end).await
    }

    /// Deploys a node through a member that is partitioned at `at`, so that the write may stay on that member alone.
    /// The others then cancel the deployment without knowing it.
    async fn deploy_into_partition(&self, turn: u64, member: usize, at: u64, end: u64) -> Option<()> {
        let lead_ms = self.lock().mix.fork(Purpose::Client, FIRST_TURN + turn).range(Purpose::Client, 0, 10, 30);
        self.sleep_until(at.saturating_sub(PREPARED_WITHIN_MS * MS)).await;
        let machine = self.define_machine(turn, member, at).await?;
        self.sleep_until(at.saturating_sub(lead_ms * MS)).await;
        self.deploy(member, &machine).await;
        let cancel = Request::CancelDeployment(call::CancelDeployment { nodes: machine.node.to_string() });
        self.end_and_boot(member + 1, machine, &cancel, "deployment cancelled", end).await
    }

    /// Adds the profile and defines a node.
    async fn define_machine(&self, turn: u64, first: usize, end: u64) -> Option<Machine> {
        let nodes = format!("deployed{turn}");
        let machine =
            Machine { node: NodeName::new(&nodes).ok()?, address: Ipv4Addr::from_bits(0x0a00_0000 + turn as u32) };
        let templates = [(BOOT_SCRIPT.to_owned(), "#!ipxe".to_owned())].into();
        let profile =
            OsProfile { name: PROFILE.to_owned(), kind: ProfileKind::Install, files: Default::default(), templates };
        self.until_acknowledged(first, &Request::AddProfile(call::AddProfile { profile }), end).await?;
        // Only candidates serve an installer.
        let candidates: Vec<_> = (0..self.lock().members()).map(name).collect();
        let assignments = vec![
            format!("net.ipv4_address={}", machine.address),
            format!("collective.managercandidates={}", candidates.join(",")),
        ];
        self.lock().reset_quiescence();
        self.until_acknowledged(first + 1, &Request::DefineNodes { nodes, assignments }, end).await?;
        Some(machine)
    }

    /// Arms a deployment. The outcome does not matter: one that is unconfirmed must not take effect after the end
    /// either.
    async fn deploy(&self, member: usize, machine: &Machine) {
        let (nodes, profile) = (machine.node.to_string(), PROFILE.to_owned());
        let deploy = Request::Deploy(call::Deploy { nodes, profile, anyway: false, dry_run: false });
        while !self.is_over() {
            match self.exchange(member, deploy.clone().into()).await {
                // A paused member executes the request when it resumes, and that would be a new deployment.
                Answer::Silent => {}
                Answer::Response(response) if Outcome::of(&response) == Outcome::Unknown => {
                    return self.lock().count("deployment unconfirmed");
                }
                _ => return,
            }
        }
    }

    /// Ends a deployment, and then boots the node from every member.
    async fn end_and_boot(
        &self,
        first: usize,
        machine: Machine,
        ending: &Request,
        what: &'static str,
        end: u64,
    ) -> Option<()> {
        self.until_acknowledged(first, ending, end).await?;
        self.lock().count(what);
        let members = self.lock().members();
        for member in 0..members {
            let (runner, machine) = (self.clone(), machine.clone());
            tokio::spawn(async move { runner.boot_after_end(member, &machine, what, end).await });
        }
        Some(())
    }

    async fn boot_after_end(&self, member: usize, machine: &Machine, what: &str, end: u64) {
        for boot in 0..BOOTS.0 {
            if self.is_over() || self.lock().time() >= end {
                return;
            }
            self.lock().count("boot after the end");
            if self.gets_installer(member, machine, &format!("{member}-{boot}")).await {
                self.fail(
                    Rule::NoInstaller,
                    format!("{} gave {} an installer after \"{what}\"", name(member), machine.node),
                );
            }
            self.sleep(BOOTS.1).await;
        }
    }

    /// Sends the two requests with which the boot service obtains an installer's script.
    async fn gets_installer(&self, member: usize, machine: &Machine, ticket: &str) -> bool {
        let (node, ticket) = (machine.node.clone(), TokenText(ticket.to_owned()));
        let client = BootClient { address: machine.address, hwaddr: None };
        let start =
            Request::StartInstallation(call::StartInstallation { node: node.clone(), client, ticket: ticket.clone() });
        if !matches!(self.request(member, start, WITHIN).await, Some(Response::Done(_))) {
            return false;
        }
        let settings = self
            .request(member, Request::BootSettings(call::BootSettings { node, ticket: Some(ticket) }), WITHIN)
            .await;
        matches!(settings, Some(Response::BootSettings(found)) if found.profile.is_some())
    }

    /// Sends a request to each member in turn, from `first` on. Returns none if no member acknowledges it before `end`.
    pub(super) async fn until_acknowledged(&self, first: usize, request: &Request, end: u64) -> Option<()> {
        let members = self.lock().members();
        let mut member = first % members;
        while !self.is_over() && self.lock().time() < end {
            match self.request(member, request.clone(), WITHIN).await.as_ref().map(Outcome::of) {
                // An earlier attempt has defined the node.
                Some(Outcome::Done | Outcome::Refused(ErrorCode::Exists)) => return Some(()),
                Some(Outcome::Refused(ErrorCode::ProofFailed)) => return None,
                _ => self.sleep(RETRY_AFTER).await,
            }
            member = (member + 1) % members;
        }
        None
    }
}
