//! Builds the collective that `[mesh]` describes, with the requests that an administrator would send.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{EntityAttributes, ErrorCode, Request, Response, Target};
use collective_nodes::noderange;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::name::{MemberName, NodeName};
use collective_types::quorum::majority;
use collective_types::roster::Role;

use super::probes::reachable;
use super::{Platform, Runner, View, WITHIN};
use crate::member::name;
use crate::notation::names::find;
use crate::outcome::{Outcome, failure_of};
use crate::scenario::{Mesh, Scenario};
use crate::step::What;

impl<P: Platform> Runner<P> {
    /// Builds the collective, and waits until it is ready.
    pub(super) async fn set_up(&self, scenario: &Scenario) -> Result<(), String> {
        self.assemble(scenario.joined(), scenario.mesh.restored).await?;
        // Prepared disks already have the roles and the voter settings.
        if scenario.mesh.restored.is_none() {
            self.assign_votes(scenario).await?;
        }
        for member in &scenario.mesh.drained {
            self.administer(&What::Drain { member: *member, drain: true }).await?;
        }
        self.define_nodes(scenario).await?;
        self.define_groups(scenario).await?;
        self.await_quorum(scenario).await
    }

    /// Waits until all members that reach a majority have quorum under the last roster of the setup.
    async fn await_quorum(&self, scenario: &Scenario) -> Result<(), String> {
        let is_ready = |state: &P::State| {
            let voters = state.voters();
            let connected =
                (0..scenario.joined()).filter(|at| reachable(state, *at, &voters) >= majority(voters.len()));
            let finals: Result<Vec<_>, _> = connected.map(|at| state.final_of(at)).collect();
            finals.is_ok_and(|finals| finals.iter().all(|member| member.seated && member.roster == finals[0].roster))
        };
        // Only sites change the roster after the members have been seated.
        if scenario.mesh.sites.is_empty() || self.wait(60, is_ready).await {
            self.await_managers(&scenario.mesh).await
        } else {
            Err("not every member has quorum within 60 s".into())
        }
    }

    async fn assign_votes(&self, scenario: &Scenario) -> Result<(), String> {
        let mesh = &scenario.mesh;
        // All others were invited with their roles.
        if mesh.role(0) != Role::Voter {
            self.administer(&What::Role { member: 0, role: mesh.role(0) }).await?;
        }
        if let Some(ideal) = mesh.ideal_voters {
            self.administer(&What::VotersWanted { ideal, replace_after_ms: mesh.replace_after_ms.unwrap_or(0) })
                .await?;
        }
        if mesh.voters() == scenario.joined() {
            return Ok(());
        }
        // R2: votes move one at a time, each after a quiet time.
        let quiet = scenario.timing().quiet();
        let limit_s = 30 + 3 * (quiet.as_secs() + 1) * scenario.joined() as u64;
        if !self.wait(limit_s, |state| (0..mesh.members.len()).all(|at| state.voters_at(at) <= mesh.voters())).await {
            return Err(format!("there are more than {} voters after {limit_s} s", mesh.voters()));
        }
        self.sleep(quiet).await;
        Ok(())
    }

    async fn administer(&self, what: &What) -> Result<(), String> {
        self.require(0, what.request().ok_or("invalid name")?).await
    }

    /// Sends a request that must succeed.
    async fn require(&self, via: usize, request: Request) -> Result<(), String> {
        let mut response = None;
        // A new roster can interrupt the write lock, which then waits for one quiet time (R7).
        for _ in 0..3 {
            response = self.request(via, request.clone(), WITHIN * 6).await;
            match response.as_ref().map(Outcome::of) {
                Some(Outcome::Done) => return Ok(()),
                Some(Outcome::Refused(ErrorCode::TryAgain)) => {}
                _ => break,
            }
        }
        Err(format!("the request {} failed: {}", request.kind(), failure_of(response)))
    }

    /// Defines the nodes and the sites, and waits until the nodes are managed.
    pub(crate) async fn define_nodes(&self, scenario: &Scenario) -> Result<(), String> {
        let inventory = scenario.inventory();
        self.lock().nodes = inventory.nodes;
        for (number, request) in inventory.definitions.into_iter().enumerate() {
            self.require(number % scenario.joined(), request).await?;
        }
        for site in &scenario.mesh.sites {
            self.require(0, site.request()).await?;
        }
        self.await_managers(&scenario.mesh).await?;
        for request in inventory.adjustments {
            self.require(0, request).await?;
        }
        self.await_managers(&scenario.mesh).await
    }

    async fn await_managers(&self, mesh: &Mesh) -> Result<(), String> {
        let are_managed = |state: &P::State| {
            state.managers_of(|_, member| mesh.may_manage(member)).iter().all(|(_, acting)| !acting.is_empty())
        };
        if self.wait(20, are_managed).await { Ok(()) } else { Err("not every node is managed within 20 s".into()) }
    }

    /// Reads from a member which of the scenario's nodes exist and what their candidates are, after a step changed
    /// that.
    pub(super) async fn refresh_nodes(&self, via: usize) {
        let target = Target::Nodes("everything".to_owned());
        let names = vec![CANDIDATES.to_owned(), MANAGER.to_owned()];
        let request = Request::Attributes { target, names, blame: false, stale: true };
        let Some(Response::Attributes(found)) = self.request(via, request, WITHIN).await else { return };

        let mut state = self.lock();
        let members = (0..state.members()).filter_map(|member| MemberName::new(&name(member)).ok()).collect();
        let mut existing = BTreeMap::new();
        for entity in &found.nodes {
            if let Ok(node) = NodeName::new(&entity.node)
                && state.known_nodes.contains(&node)
            {
                existing.insert(node, candidates_of(entity, &members));
            }
        }

        // While others may write without this member, it is up to date only on the nodes of its own site.
        if !state.is_seated(via) && (0..state.members()).any(|other| state.is_seated(other)) {
            let is_own = |node: &NodeName| state.site_members(node).is_some_and(|site| site.contains(&via));
            existing.retain(|node, _| is_own(node));
            existing.extend(state.nodes.iter().filter(|(node, _)| !is_own(node)).cloned());
        }

        // The order stays, because `write` uses the first node.
        let mut nodes: Vec<_> = state.nodes.iter().filter_map(|(node, _)| existing.remove_entry(node)).collect();
        nodes.extend(existing);
        state.nodes = nodes;
    }
}

/// Returns the members that the attributes of a node name.
fn candidates_of(entity: &EntityAttributes, members: &BTreeSet<MemberName>) -> Vec<usize> {
    let ranges = entity.attributes.values().filter_map(|attribute| noderange::parse(attribute.value.as_ref()?).ok());
    let expansions = ranges.filter_map(|range| noderange::expand_lenient(&range, members).ok());
    let named: BTreeSet<_> = expansions.flat_map(|found| found.names).filter_map(|name| find(&name).ok()).collect();
    named.into_iter().collect()
}
