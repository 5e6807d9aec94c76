//! The operator's daily work, which goes on during rollouts, and the invariants on its progress.
//!
//! - I31: a released overlay reaches each running node at its next sync, or the sync says why not. Only a rollout that
//!   began with untested accounts is a reason to withhold those.
//! - I33: a rollout can be resumed after an overlay has changed, and its release reaches absent and new nodes.

use std::collections::BTreeSet;

use collective_api::answers::{NodeRevisions, Revisions};
use collective_api::revision::{Channel, Revision};
use collective_api::{BOOT_SCRIPT, OVERLAY_FILE, OsProfile, Phase, ProfileFile, ProfileKind, Request, Response, call};
use collective_types::name::NodeName;

use super::ledger::{Breakdown, Build, Part};
use super::{FIRST_TURN, Operator};
use crate::check::Rule;
use crate::machine::{Evidence, Machine, State};
use crate::mix::Purpose;
use crate::runner::Platform;
use crate::runner::rollouts::{MACHINES, POLL};

/// How many machines an operator adds.
const NEW_MACHINES_MAX: usize = 2;

/// A boot that has come up, by its node and its number.
type Boot = (NodeName, u64);

impl<P: Platform> Operator<P> {
    pub(super) async fn do_routine_work(&mut self) -> Option<()> {
        match self.draw(24) {
            0..=3 => {
                self.change_accounts().await?;
                self.sync().await?;
            }
            4 => self.change_accounts().await?,
            5..=7 => self.sync().await?,
            8 => self.prepare_deployment().await?,
            9 => self.add_machine().await?,
            10 => self.absent = Some(self.draw_node()),
            11 => self.change_key().await?,
            12 | 13 => self.release().await?,
            14..=16 => self.break_or_repair(),
            17 | 18 => {
                self.change_key().await?;
                self.sync().await?;
            }
            _ => {}
        }
        Some(())
    }

    pub(super) fn accounts_name(&self) -> String {
        format!("accounts{}", self.turn)
    }

    pub(super) fn present_nodes(&self) -> Vec<NodeName> {
        self.nodes.iter().filter(|node| self.absent.as_ref() != Some(*node)).cloned().collect()
    }

    pub(super) fn build_of(&self, version: &str) -> Build {
        self.ledger(|ledger| ledger.build_of(version))
    }

    pub(super) fn noderange(&self) -> String {
        Vec::from_iter(self.nodes.iter().chain(&self.ordered).map(NodeName::as_str)).join(",")
    }

    pub(super) async fn revisions(&mut self, nodes: String) -> Option<Vec<NodeRevisions>> {
        let request = Request::Revisions(call::Revisions { nodes: Some(nodes) });
        Some(Revisions::try_from(self.query(&request).await?).ok()?.nodes)
    }

    /// Returns the number of a machine's boot, if that has come up and has been reported.
    fn running_boot(&self, node: &NodeName) -> Option<u64> {
        self.fleet(|fleet| {
            let machine = fleet.machines.get(node)?;
            (machine.state == State::Running && machine.reported_boot == machine.boot).then_some(machine.boot)
        })
    }

    pub(super) async fn change_accounts(&mut self) -> Option<()> {
        let file = ProfileFile { sha256: format!("{:08x}", self.draws).repeat(8), bytes: 1 };
        let profile = OsProfile {
            name: self.accounts_name(),
            kind: ProfileKind::Diskless,
            files: [(OVERLAY_FILE.to_owned(), file)].into(),
            templates: [(BOOT_SCRIPT.to_owned(), String::new())].into(),
        };
        self.accounts = profile.version();
        self.account_numbers.insert(self.accounts.clone(), self.draws);
        self.tell(&format!("changes the accounts to {}", self.accounts));
        matches!(self.order(&Request::AddProfile(call::AddProfile { profile })).await?, Response::Done(_)).then_some(())
    }

    /// Syncs the running machines, with the requests that the action `os-sync` would send.
    async fn sync(&mut self) -> Option<()> {
        for node in self.present_nodes() {
            let Some(boot) = self.running_boot(&node) else { continue };
            let Some(found) = self.revisions(node.to_string()).await?.pop() else { continue };
            let Some(sent) = &found.to_sync else { continue };
            self.check_sync(&node, &found, sent)?;
            // A reboot ends the connection, and a bad overlay fails the sync just as it fails a boot.
            let overlay = self.build_of(&sent.version).overlay;
            if self.running_boot(&node) != Some(boot) || overlay.flaw.is_some() {
                continue;
            }
            self.tell(&format!("syncs {node} to {sent}"));
            let record = Request::RecordSync(call::RecordSync {
                node: node.clone(),
                revision: sent.to_string(),
                omitted: String::new(),
            });
            self.order(&record).await?;
            self.runner.lock().count("operator sync");
            // The machine may have rebooted before the sync was recorded.
            let afterwards = self.revisions(node.to_string()).await?;
            for running in afterwards.iter().chain([&found]).filter_map(|it| it.running.as_ref()) {
                let build = Build { overlay, ..self.build_of(&running.version) };
                self.ledger(|ledger| ledger.on_came_up(build));
            }
        }
        Some(())
    }

    /// I31: checks what a sync sends to a node.
    fn check_sync(&self, node: &NodeName, found: &NodeRevisions, sent: &Revision) -> Option<()> {
        let is_explained = |name: &str| found.unsent.iter().any(|unsent| unsent.name == name);
        let accounts = self.accounts_name();
        let may_lack = self.may_lack_accounts.contains(node) && is_explained(&accounts);
        let what = format!("a sync of {node} sends {sent} without the accounts {}", self.accounts);
        self.require(sent.version_of(&accounts) == Some(&self.accounts) || may_lack, Rule::SyncDelivers, &what)?;

        let has_overlay = self.build_of(&sent.version).overlay == self.newest.overlay;
        let what = format!("a sync of {node} sends {sent}, and is silent about the newer overlay of its image");
        self.require(has_overlay || is_explained(&sent.profile), Rule::SyncDelivers, &what)
    }

    /// Returns the healthy boots that run the newest accounts. If one is found both before and after an order, the
    /// accounts were in service when that order took effect.
    pub(super) async fn witnesses_of_accounts(&mut self) -> Option<BTreeSet<Boot>> {
        let mut boots = BTreeSet::new();
        for node in &self.nodes {
            boots.extend(self.running_boot(node).map(|boot| (node.clone(), boot)));
        }
        self.ledger(|ledger| boots.retain(|boot| !ledger.degraded_boots.contains(boot)));
        let request = Request::Deployments(call::Deployments { nodes: Some(self.noderange()) });
        let Response::Deployments(deployments) = self.query(&request).await? else { return None };
        let revisions = self.revisions(self.noderange()).await?;
        boots.retain(|(node, boot)| {
            let deployment = deployments.nodes.iter().find(|it| it.node == *node && it.phase() == Phase::Running);
            let booted = deployment.and_then(|it| it.version.as_ref());
            let running = revisions.iter().find(|it| it.node == *node).and_then(|it| it.running.as_ref());
            booted.is_some_and(|version| self.build_of(version).is_sound())
                && running.is_some_and(|it| it.version_of(&self.accounts_name()) == Some(&self.accounts))
                && self.running_boot(node) == Some(*boot)
        });
        Some(boots)
    }

    /// Returns the builds that are assigned to the nodes with the image, including absent and new ones.
    async fn assigned_builds(&mut self) -> Option<Vec<Build>> {
        let nodes = self.revisions(self.noderange()).await?;
        Some(nodes.iter().filter_map(|node| node.assigned.as_ref()).map(|it| self.build_of(&it.version)).collect())
    }

    /// I31: gives an urgent overlay to all versions of the image.
    async fn change_key(&mut self) -> Option<()> {
        let overlay = Part { number: self.draws, flaw: None };
        self.newest.overlay = overlay;
        let profile = self.ledger(|ledger| ledger.on_published(self.newest, &self.image_name()));
        self.tell(&format!("gives the overlay of {} to all versions", profile.version()));
        let Response::Done(_) =
            self.order(&Request::AddOverlayToAllVersions(call::AddOverlayToAllVersions { profile })).await?
        else {
            return None;
        };
        let builds = self.assigned_builds().await?;
        let what = format!("after {overlay:?} was given to all versions, nodes are assigned {builds:?}");
        self.require(builds.iter().all(|build| build.overlay == overlay), Rule::SyncDelivers, &what)
    }

    /// I33: releases the newest version if it has worked.
    async fn release(&mut self) -> Option<()> {
        if !self.ledger(|ledger| ledger.good.contains(&self.newest)) {
            return Some(());
        }
        let response =
            self.order(&Request::ReleaseProfile(call::ReleaseProfile { profile: self.image_name() })).await?;
        self.tell(&format!("releases: {response:?}"));
        // One of its parts may have failed together with a bad one.
        let Response::Done(_) = response else { return Some(()) };
        let builds = self.assigned_builds().await?;
        let what = format!("after the release of {:?}, nodes are assigned {builds:?}", self.newest);
        self.require(builds.iter().all(|build| *build == self.newest), Rule::RolloutFinishes, &what)
    }

    /// Repairs the broken machine, or else lets one fail for reasons of its own. It reboots in either case.
    fn break_or_repair(&mut self) {
        let node = match self.ledger(|ledger| ledger.broken.take()) {
            Some((node, _)) => {
                self.tell(&format!("repairs {node}"));
                node
            }
            None => {
                let node = self.draw_node();
                let breakdown = if self.draw(3) == 0 { Breakdown::Dead } else { Breakdown::FailsUnit };
                self.tell(&format!("finds {node} broken: {breakdown:?}"));
                self.ledger(|ledger| ledger.broken = Some((node.clone(), breakdown)));
                self.runner.lock().count("operator broken machine");
                node
            }
        };
        self.fleet(|fleet| fleet.machines.get_mut(&node).map(Machine::crash));
    }

    /// Arms a deployment for whenever the machine reboots.
    async fn prepare_deployment(&mut self) -> Option<()> {
        let node = self.draw_node();
        let channel = if self.newest.is_sound() { Channel::Newest } else { Channel::Released };
        let profile = channel.name_for(&self.image_name());
        self.tell(&format!("prepares {profile} on {node}"));
        self.order(&Request::Deploy(call::Deploy { nodes: node.to_string(), profile, anyway: false, dry_run: false }))
            .await?;
        if channel == Channel::Released {
            self.give_up_staged_overlay(node.as_str()).await?;
        }
        Some(())
    }

    /// Defines a further node, and boots it if the released version is sound. A first boot sets the baseline of failed
    /// units, so the machine stays in its box otherwise.
    async fn add_machine(&mut self) -> Option<()> {
        let index = self.nodes.len();
        if index == MACHINES + NEW_MACHINES_MAX {
            return Some(());
        }
        let node = NodeName::new(&format!("o{}n{index}", self.turn - FIRST_TURN)).expect("a valid name");
        if self.ordered.is_none() {
            self.define(&node, index).await?;
            self.ordered = Some(node.clone());
        }
        let assigned = self.revisions(node.to_string()).await?.pop()?.assigned?;
        let build = self.build_of(&assigned.version);
        self.runner.stop_on_violation(self.ledger(|ledger| ledger.on_loaded(&node, build, ledger.rollback)))?;
        if !build.is_sound() {
            return Some(());
        }
        self.await_members().await?;
        let mut machine = Machine::new(self.mix.fork(Purpose::Machine, index as u64), Evidence::BootId, None);
        machine.boots_from_network = true;
        machine.crash();
        self.fleet(|fleet| {
            fleet.machines.insert(node.clone(), machine);
            fleet.at_once += 1;
        });
        self.nodes.extend(self.ordered.take());
        self.runner.lock().count("operator new machine");
        while self.running_boot(&node).is_none() {
            self.has_time().then_some(())?;
            self.runner.sleep(POLL).await;
        }
        Some(())
    }
}
