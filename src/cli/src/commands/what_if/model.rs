//! Converts the members and nodes of the live collective into input for the simulator.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use collective_api::{MemberStatus, call};
use collective_types::name::MemberName;
use collective_types::roster::Timing;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};

/// How many nodes are simulated. More behave alike, and take longer.
const NODES_MAX: usize = 200;

/// What is simulated.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// The members, those with a vote first.
    pub(super) members: Vec<MemberName>,
    pub(super) voters: usize,
    /// The members that stay down.
    pub(super) down: Vec<MemberName>,
    pub(super) has_quorum: bool,
    /// Each choice of members that can manage nodes now, with the number of its real nodes.
    pub(super) kinds: Vec<(Vec<MemberName>, usize)>,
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
        let mut kinds: BTreeMap<Vec<MemberName>, usize> = BTreeMap::new();
        for node in found.nodes {
            let candidates = able.iter().filter(|member| node.candidates.contains(member));
            *kinds.entry(candidates.cloned().collect()).or_default() += 1;
        }
        let left_out = kinds.remove(&Vec::new()).unwrap_or_default();
        let all: usize = kinds.values().sum();
        let mut nodes = Vec::new();
        for (kind, (candidates, count)) in kinds.iter().enumerate() {
            // Each kind is there often enough that most of its candidates get a node.
            let share = (count * NODES_MAX / all).max(candidates.len()).min(*count);
            nodes.extend(std::iter::repeat_n(kind, share));
        }
        let timing = status.timing().unwrap_or(Timing::LAN);
        Ok(Self {
            voters: voters.len(),
            members: [voters, others].concat(),
            down,
            has_quorum: status.quorum.quorate,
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
            let lists: Vec<_> = self.nodes.iter().map(|kind| list(&self.kinds[*kind].0)).collect();
            let _ = writeln!(mesh, "candidates = [{}]", lists.join(", "));
        }
        for member in &self.down {
            let _ = write!(mesh, "\n[[fault]]\nat = \"0s\"\nforever = true\nstop = {:?}\n", member.as_str());
        }
        mesh
    }
}

fn list(names: &[MemberName]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{:?}", name.as_str())).collect();
    format!("[{}]", names.join(", "))
}
