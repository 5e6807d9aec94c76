//! The operator's rollbacks, and the invariant that nothing else brings an older overlay back.
//!
//! I32: the rollback of an image never changes the accounts.
//!
//! I34: no node returns to an older overlay, unless the operator has named that overlay in a rollback. The rollback of a
//! staged overlay, and a deployment of the released one or of another profile, take back only staged overlays.
//!
//! It is checked on the revisions that a node would get at its next boot or sync. A member that lags behind serves its
//! own copy, so what a machine has loaded proves nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::answers::{NodeRevisions, ProfileVersions, Revision, VersionState};
use collective_api::revision::VersionStatus;
use collective_api::{ErrorCode, Request, Response, call};

use super::Operator;
use super::ledger::{Build, Rollback, Scope};
use crate::check::Rule;
use crate::machine::Machine;
use crate::runner::Platform;

/// The two overlays of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Overlay {
    OfImage,
    Accounts,
}

/// For each node, the numbers of the overlays that it was seen running while they were assigned to it.
pub(super) type RunningOverlays = BTreeMap<(String, Overlay), u64>;

impl<P: Platform> Operator<P> {
    /// Rolls a bad version back, or now and then a good system, and reboots all machines.
    pub(super) async fn roll_back(&mut self) -> Option<()> {
        let rollback =
            if self.newest.is_sound() { self.name_other_system().await? } else { self.leave_flaws().await? };
        let Some(rollback) = rollback else { return Some(()) };

        self.await_members().await?;
        self.ledger(|ledger| ledger.on_rolled_back(rollback));
        self.runner.lock().count("operator rollback");
        self.fleet(|fleet| fleet.machines.values_mut().for_each(Machine::crash));
        self.runner.sleep(Duration::from_secs(3)).await;
        Some(())
    }

    /// Rolls back until the newest version is sound. Returns the last rollback.
    async fn leave_flaws(&mut self) -> Option<Option<Rollback>> {
        loop {
            let before = self.newest;
            let released = self.released_build().await?;
            let mut scope = Scope::Whole;
            let response = self.send_rollback(None, None, released).await?;
            // The former version has another overlay, so the operator must choose.
            if matches!(response, Response::Error(refused) if refused.error.code == ErrorCode::NeedsForce) {
                scope = self.choose_scope();
                self.send_rollback(None, Some(scope), released).await?;
            }

            let is_staged = scope.of(before) != scope.of(released);
            let needs_another = match scope {
                // A bad release beneath a staged version needs a second rollback.
                Scope::Whole => is_staged && !released.is_sound(),
                Scope::System | Scope::Overlay => !self.newest.is_sound(),
            };
            if !needs_another || self.newest == before {
                return Some(Some(Rollback { scope, spared: is_staged.then_some(released) }));
            }
        }
    }

    /// Mostly names just the part that is bad.
    fn choose_scope(&mut self) -> Scope {
        match (self.newest.image.flaw, self.newest.overlay.flaw) {
            _ if self.draw(4) == 0 => Scope::Whole,
            (Some(_), _) => Scope::System,
            (None, Some(_)) => Scope::Overlay,
            (None, None) => Scope::Whole,
        }
    }

    /// Sometimes names a version with another system that has worked, as if a user had found a fault in the present one.
    async fn name_other_system(&mut self) -> Option<Option<Rollback>> {
        if self.draw(3) > 0 {
            return Some(None);
        }
        let mut versions = self.stored_versions().await?;
        versions.retain(|it| {
            let build = self.build_of(&it.version);
            build.image != self.newest.image && self.ledger(|ledger| ledger.good.contains(&build))
        });
        let Some(target) = versions.pop() else { return Some(None) };

        // The rule of the previous rollback ends here.
        self.ledger(|ledger| ledger.rollback = None);
        let released = self.released_build().await?;
        let response = self.send_rollback(Some(target.version), None, released).await?;
        Some(matches!(response, Response::Done(_)).then_some(Rollback { scope: Scope::System, spared: None }))
    }

    /// Sends a rollback that names the parts in `named`, and checks that no other overlay has returned.
    async fn send_rollback(
        &mut self,
        version: Option<String>,
        named: Option<Scope>,
        released: Build,
    ) -> Option<Response> {
        let name = self.image_name();
        let before = self.newest;
        let system = matches!(named, Some(Scope::System | Scope::Whole));
        let overlay = matches!(named, Some(Scope::Overlay | Scope::Whole));
        let request =
            Request::RollBackProfile(call::RollBackProfile { profile: name.clone(), version, system, overlay });
        let response = self.order(&request).await?;
        self.tell(&format!("orders {request:?}: {response:?}"));
        let newest = self.newest_version(&name).await?;
        self.newest = self.build_of(&newest);

        let accounts = self.newest_version(&self.accounts_name()).await?;
        let what = format!("the rollback of an image has reverted the accounts {}", self.accounts);
        self.require(accounts == self.accounts, Rule::RollbackSpares, &what)?;
        let what = format!("a rollback that names no overlay has replaced {:?} by {:?}", before, self.newest);
        self.require(overlay || self.newest.overlay == before.overlay, Rule::NoOlderOverlay, &what)?;

        if let Some(scope @ (Scope::Overlay | Scope::Whole)) = named {
            let is_staged = scope.of(before) != scope.of(released);
            self.running_overlays.retain(|(_, overlay), number| {
                *overlay == Overlay::Accounts || (is_staged && *number <= released.overlay.number)
            });
        }
        self.check_overlays().await?;
        Some(response)
    }

    /// Notes that a deployment of the released versions takes a staged overlay from a node.
    pub(super) async fn give_up_staged_overlay(&mut self, node: &str) -> Option<()> {
        let released = self.released_build().await?;
        let key = (node.to_owned(), Overlay::OfImage);
        if self.running_overlays.get(&key).is_some_and(|number| *number > released.overlay.number) {
            self.running_overlays.remove(&key);
        }
        Some(())
    }

    async fn stored_versions(&mut self) -> Option<Vec<VersionStatus>> {
        let response = self.query(&Request::ProfileVersions(call::ProfileVersions { job: None })).await?;
        let mut versions = ProfileVersions::try_from(response).ok()?.versions;
        versions.retain(|it| it.name == self.image_name());
        Some(versions)
    }

    async fn released_build(&mut self) -> Option<Build> {
        let released = self.stored_versions().await?.into_iter().find(|it| it.state == VersionState::Released)?;
        Some(self.build_of(&released.version))
    }

    /// I34: checks that no node would get an older overlay than it runs.
    pub(super) async fn check_overlays(&mut self) -> Option<()> {
        for node in self.revisions(self.noderange()).await? {
            self.check_overlay(&node, Overlay::OfImage).await?;
            self.check_overlay(&node, Overlay::Accounts).await?;
        }
        Some(())
    }

    async fn check_overlay(&mut self, node: &NodeRevisions, overlay: Overlay) -> Option<()> {
        let [running, assigned, sent] =
            [&node.running, &node.assigned, &node.to_sync].map(|it| self.number_of(it.as_ref()?, overlay));
        let key = (node.node.to_string(), overlay);
        let known = self.running_overlays.remove(&key);
        let Some(running) = running else { return Some(()) };
        if known == Some(running)
            && let Some(next) = assigned.into_iter().chain(sent).find(|next| *next < running)
        {
            let is_ordered = overlay == Overlay::OfImage
                && self.has_installer(node.node.as_str()).await?
                && running > self.released_build().await?.overlay.number;
            let what = format!("{} runs the overlay {running} ({overlay:?}), and would return to {next}", node.node);
            return self.require(is_ordered, Rule::NoOlderOverlay, &what);
        }

        if known == Some(running) || assigned == Some(running) {
            self.running_overlays.insert(key, running);
        }
        Some(())
    }

    /// Returns whether the last deployment of a node is an installation, which has replaced its assignment.
    async fn has_installer(&mut self, node: &str) -> Option<bool> {
        let request = Request::Deployments(call::Deployments { nodes: Some(node.to_owned()) });
        let Response::Deployments(found) = self.query(&request).await? else { return None };
        Some(found.nodes.iter().any(|deployment| deployment.profile == self.installer_name()))
    }

    fn number_of(&self, revision: &Revision, overlay: Overlay) -> Option<u64> {
        match overlay {
            Overlay::OfImage => Some(self.build_of(&revision.version).overlay.number),
            Overlay::Accounts => self.account_numbers.get(revision.version_of(&self.accounts_name())?).copied(),
        }
    }
}
