//! Provides the nodes and attributes for read-only actions on a member without quorum.
//!
//! Leases keep two members from changing the same node. Reading needs no lease, so a member without quorum queries the
//! node itself, using its local copy of the attributes. It does so only for nodes that it may manage: at another site,
//! the same address may belong to different hardware.

use std::collections::BTreeMap;

use collective_api::{ErrorCode, Refusal};
use collective_db::Values;
use collective_nodes::secrets::Keyring;
use collective_nodes::{attributes, machines, noderange};
use collective_protocols::election::{Exclusion, Expressions};
use collective_types::name::{MemberName, NodeName};

use crate::actions::attributes_for_invocation;
use crate::placement::candidates::ElectionSnapshot;
use crate::refusals::refuse_range;

/// The local copy of the nodes on a member without quorum. It is used outside the core.
#[derive(Debug)]
pub struct OwnCopy {
    /// The member.
    pub member: MemberName,
    pub values: Values,
    pub keyring: Keyring,
    pub election: ElectionSnapshot,
    pub expressions: Expressions,
}

impl OwnCopy {
    /// Returns the nodes of a noderange on which an action runs.
    ///
    /// # Errors
    /// A refusal that shows which part cannot be parsed or names no node.
    pub fn nodes(&self, expression: &str) -> Result<Vec<NodeName>, Refusal> {
        let parsed = noderange::parse(expression).map_err(|error| refuse_range(&error))?;
        let selected = attributes::Nodes::new(&self.values).select(&parsed).map_err(|error| refuse_range(&error))?;
        Ok(machines::without_skipped(&self.values, expression, selected))
    }

    /// Returns the attributes of a node for an action, including secrets.
    ///
    /// # Errors
    /// A refusal that names the members to ask, if this one may not manage the node.
    pub fn attributes(&mut self, node: &NodeName) -> Result<BTreeMap<String, String>, Refusal> {
        let ranked = self.election.elect(&self.values, node, || None, &mut self.expressions).ranked;
        let allowed = ranked.iter().filter(|ranked| ranked.ruled_out != Some(Exclusion::Witness));
        let allowed: Vec<_> = allowed.map(|ranked| ranked.member.as_str()).collect();
        if allowed.contains(&self.member.as_str()) {
            return Ok(attributes_for_invocation(&self.values, node, || self.keyring.clone()));
        }
        let message =
            format!("without quorum, {} can only query nodes for which it is a candidate manager", self.member);
        let hint = match &allowed[..] {
            [] => format!("to see the candidates: collective managers {node} --why"),
            _ => format!("run the command on {}", noderange::fold(allowed).replace(':', "-")),
        };
        Err(Refusal::new(ErrorCode::NoQuorum, message, hint))
    }
}
