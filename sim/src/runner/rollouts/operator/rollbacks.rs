//! The operator's rollbacks, and the invariant that nothing else brings an older overlay back.
//!
//! I34: no node returns to an older overlay, unless the operator has rolled back that overlay or its image. The
//! rollback of a staged version, and a deployment of the released one or of another profile, take back only staged
//! overlays.
//!
//! It is checked on the revisions that a node would get at its next boot or sync. A member that lags behind serves its
//! own copy, so what a machine has loaded proves nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::answers::{NodeRevisions, ProfileVersions, Revision, VersionState};
use collective_api::{Request, Response};

use super::Operator;
use super::ledger::{Build, Spared};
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
    /// Rolls a bad version back, and reboots all machines.
    pub(super) async fn roll_back(&mut self) -> Option<()> {
        if self.newest.is_sound() {
            return Some(());
        }
        let spared = loop {
            let released = self.released_build().await?;
            let is_staged = released != self.newest;
            self.roll_back_once(released).await?;
            // A bad release beneath a staged version needs a second rollback.
            if !is_staged || released.is_sound() {
                break is_staged.then_some(Spared { released, target: self.newest });
            }
        };

        self.await_members().await?;
        self.ledger(|ledger| ledger.on_rolled_back(spared));
        self.runner.lock().count("operator rollback");
        self.fleet(|fleet| fleet.machines.values_mut().for_each(Machine::crash));
        self.runner.sleep(Duration::from_secs(3)).await;
        Some(())
    }

    async fn roll_back_once(&mut self, released: Build) -> Option<()> {
        let name = self.image_name();
        let before = self.newest;
        let accounts = self.accounts.clone();
        let witnesses = self.witnesses_of_accounts().await?;
        let response = self.order(&Request::RollBackProfile { profile: name.clone(), version: None }).await?;
        self.tell(&format!("rolls back: {response:?}"));
        self.check_accounts_after_rollback(&witnesses).await?;
        let target = self.newest_version(&name).await?;
        self.newest = self.build_of(&target);

        // If the image stays, the rollback means the accounts that no healthy node runs.
        let means_accounts = self.newest == before && self.accounts != accounts;
        self.running_overlays.retain(|(_, overlay), number| match overlay {
            Overlay::OfImage => released != before && *number <= released.overlay.number,
            Overlay::Accounts => !means_accounts,
        });
        self.check_overlays().await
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

    async fn released_build(&mut self) -> Option<Build> {
        let name = self.image_name();
        let response = self.query(&Request::ProfileVersions { job: None }).await?;
        let mut versions = ProfileVersions::try_from(response).ok()?.versions.into_iter();
        Some(self.build_of(&versions.find(|it| it.name == name && it.state == VersionState::Released)?.version))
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
        let request = Request::Deployments { nodes: Some(node.to_owned()) };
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
