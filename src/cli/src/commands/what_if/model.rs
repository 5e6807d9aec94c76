//! Converts the members and nodes of the live collective into input for the simulator.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use collective_api::{MemberStatus, call};
use collective_types::name::{MemberName, NodeName, SiteName};
use collective_types::roster::Timing;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};

/// How many nodes are simulated. More behave alike, and take longer.
const NODES_MAX: usize = 200;

/// What nodes have in common that fare alike in every fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    /// The members that can manage them now, the present manager first.
    pub(super) candidates: Vec<MemberName>,
    pub(super) site: Option<SiteName>,
}

/// What is simulated.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// The members, those with a vote first.
    pub(super) members: Vec<MemberName>,
    pub(super) voters: usize,
    /// The members that stay down.
    pub(super) down: Vec<MemberName>,
    pub(super) has_quorum: bool,
    /// The names and members of the sites.
    pub(super) sites: Vec<(SiteName, Vec<MemberName>)>,
    /// Each kind of node, with the real nodes of that kind.
    pub(super) kinds: Vec<(Kind, Vec<NodeName>)>,
    /// The kind of each simulated node.
    pub(super) nodes: Vec<usize>,
    /// How many nodes no member can manage now.
    pub(super) left_out: usize,
    /// The name of the timing.
    pub(super) profile: &'static str,
    /// The length of a lease, in seconds.
    pub(super) lease_s: usize,
}

impl Model {
    /// Asks the member for the collective as it is now.
    pub(super) fn read(cx: &mut Context<'_, '_>) -> Result<Self, Failure> {
        let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
        let request = call::Managers { nodes: None, why: false };
        let found = cx.call(request, ANSWER_TIMEOUT)?;
        let names = |is_meant: &dyn Fn(&MemberStatus) -> bool| -> Vec<_> {
            status.members.iter().filter(|member| is_meant(member)).map(|member| member.name.clone()).collect()
        };
        let down = names(&|member| member.state != "alive");
        let able = names(&|member| member.state == "alive" && member.role.manages() && !member.draining);
        let (voters, others) = (names(&|member| member.votes), names(&|member| !member.votes));
        let mut kinds: BTreeMap<Kind, Vec<NodeName>> = BTreeMap::new();
        let mut left_out = 0;
        for node in found.nodes {
            let mut candidates: Vec<_> =
                able.iter().filter(|member| node.candidates.contains(member)).cloned().collect();
            candidates.sort_by_key(|member| Some(member) != node.manager.as_ref());
            if candidates.is_empty() {
                left_out += 1;
            } else {
                kinds.entry(Kind { candidates, site: node.site }).or_default().push(node.node);
            }
        }
        let all: usize = kinds.values().map(Vec::len).sum();
        let mut nodes = Vec::new();
        for (kind, real) in kinds.values().enumerate() {
            nodes.extend(std::iter::repeat_n(kind, (real.len() * NODES_MAX / all).clamp(1, real.len())));
        }
        let timing = status.timing().unwrap_or(Timing::LAN);
        Ok(Self {
            voters: voters.len(),
            members: [voters, others].concat(),
            down,
            has_quorum: status.quorum.quorate,
            sites: status.sites.into_iter().map(|site| (site.name, site.members)).collect(),
            kinds: kinds.into_iter().collect(),
            nodes,
            left_out,
            profile: timing.name(),
            lease_s: timing.lease_ms.div_ceil(1_000) as usize,
        })
    }

    /// Returns the part of a scenario that describes it.
    pub(super) fn mesh(&self) -> String {
        // The simulator needs a node to write to.
        let (members, nodes, profile) = (list(&self.members), self.nodes.len().max(1), self.profile);
        let mut mesh = format!("\n[mesh]\nmembers = {members}\nnodes = {nodes}\nprofile = {profile:?}\n");
        if self.voters < self.members.len() {
            let _ = writeln!(mesh, "restored = {}", self.voters);
        }
        if !self.nodes.is_empty() {
            let lists: Vec<_> = self.nodes.iter().map(|kind| list(&self.kinds[*kind].0.candidates)).collect();
            let _ = writeln!(mesh, "ordered = true\ncandidates = [{}]", lists.join(", "));
        }
        for (name, members) in &self.sites {
            let (name, members, nodes) = (name.as_str(), list(members), self.nodes_of(name));
            let _ = write!(mesh, "\n[[mesh.sites]]\nname = {name:?}\nmembers = {members}\nnodes = {nodes:?}\n");
        }
        for member in &self.down {
            let _ = write!(mesh, "\n[[fault]]\nat = \"0s\"\nforever = true\nstop = {:?}\n", member.as_str());
        }
        mesh
    }

    /// Returns the simulated nodes of a site, as a noderange.
    fn nodes_of(&self, site: &SiteName) -> String {
        let own = self.nodes.iter().enumerate().filter(|(_, kind)| self.kinds[**kind].0.site.as_ref() == Some(site));
        let names: Vec<_> = own.map(|(number, _)| format!("n{number}")).collect();
        // A site needs a name, which need not be defined.
        if names.is_empty() { format!("none-at-{site}") } else { names.join(",") }
    }
}

/// Returns members as a TOML array.
pub(super) fn list(names: &[MemberName]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{:?}", name.as_str())).collect();
    format!("[{}]", names.join(", "))
}
