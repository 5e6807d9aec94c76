//! Plans the commands of one turn from one snapshot, as far as they are independent of each other (R17).
//!
//! After an unconfirmed write, one command of a turn may be stored and another not. So none may depend on another: each
//! must name its nodes directly, and share no node, name or address. The others wait for the next turn.

use std::collections::BTreeSet;

use collective_api::{Named, Request, Target, Wait, call};
use collective_db::internal_keys::MOVED;
use collective_db::{Entity, Requester};
use collective_nodes::addresses::Address;
use collective_nodes::attributes::NODES;
use collective_types::name::NodeName;
use collective_types::safeguards::INDEPENDENT_COMMANDS;

use crate::attributes::targets::spelt_out;
use crate::planner::Planner;
use crate::planner::capacity::CHUNK_PUTS;
use crate::planning::{Owners, Plan, RequestId, Subject};
use crate::plans::PlannedWrite;
use crate::rights::review::Compared;

/// The maximum length of the noderange of a command that shares its turn, and the maximum number of its nodes.
const NODERANGE_BYTES_MAX: usize = 1_024;
const NODES_MAX: usize = 100;

/// One command of a turn.
#[derive(Debug)]
pub struct TurnCommand {
    pub id: RequestId,
    pub subject: Subject,
    pub requester: Option<Requester>,
    pub entropy: [u8; 40],
}

/// The resources that a write needs exclusively.
#[derive(Clone, Debug)]
pub(crate) enum Claims {
    Only { nodes: BTreeSet<NodeName>, addresses: BTreeSet<Address>, changes_membership: bool },
    Everything,
}

impl Claims {
    pub(crate) fn of(plan: &PlannedWrite) -> Self {
        let Compared::Addresses(addresses) = &plan.compared else { return Self::Everything };
        if plan.puts.len() > CHUNK_PUTS {
            return Self::Everything;
        }
        let mut nodes = BTreeSet::new();
        let mut changes_membership = false;
        for put in plan.puts.iter().chain(&plan.unchanged).chain(&plan.redefined) {
            match &put.entity {
                Entity::Node(node) => drop(nodes.insert(node.clone())),
                // Membership is stored on the node. The group only gets a mark for its history.
                Entity::Group(_) if &*put.attribute == MOVED => changes_membership = true,
                // Every command reads groups and settings.
                Entity::Group(_) | Entity::Settings => return Self::Everything,
            }
        }
        Self::Only { nodes, addresses: addresses.clone(), changes_membership }
    }
}

/// The resources that the commands of a turn use.
#[derive(Default)]
struct Taken {
    /// The names and IDs of nodes in lowercase, because a definition looks for names that differ only in case.
    names: BTreeSet<String>,
    addresses: BTreeSet<Address>,
    puts: usize,
}

/// Returns whether a command may be independent of others. This is quick; [`Planner::run_turn`] decides.
pub fn may_share_turn(subject: &Subject) -> bool {
    let Subject::Request(request) = subject else { return false };
    // The commands of a turn are confirmed together.
    let waits_for_all = matches!(
        request,
        Request::SetAttributes(call::SetAttributes { wait: Wait::All, .. })
            | Request::SetAttributesIf(call::SetAttributesIf { wait: Wait::All, .. })
    );
    !waits_for_all && noderange_of(request).is_some_and(|nodes| nodes.len() <= NODERANGE_BYTES_MAX)
}

/// Returns the noderange to which the effect of a request is limited, if there is one.
fn noderange_of(request: &Request) -> Option<&str> {
    if let Request::SetAttributes(call::SetAttributes { target: Target::Group(_), assignments, clear, .. }) = request
        && let ([assignment], []) = (&assignments[..], &clear[..])
    {
        // Adding nodes to a group writes the group lists of those nodes.
        return assignment.strip_prefix(NODES)?.strip_prefix(",=");
    }
    match request.named() {
        Named::Range(nodes) => Some(nodes),
        Named::Node(node) => Some(node.as_str()),
        Named::Nothing | Named::Rename(..) | Named::Renames(_) | Named::Machines(_) | Named::Groups => None,
    }
}

impl Planner {
    /// Returns the plan of each command. The first is always planned; others may have to queue again.
    pub fn run_turn(mut self, commands: Vec<TurnCommand>) -> Vec<(RequestId, Plan)> {
        let mut plans = Vec::with_capacity(commands.len());
        let mut taken = Taken::default();
        let mut is_full = commands.len() == 1;
        for TurnCommand { id, subject, requester, entropy } in commands {
            self.switch_to(id, requester, entropy);
            let shared = if is_full { None } else { self.plan_beside(&subject, &mut taken) };
            let plan = match shared {
                Some(plan) => plan,
                None if plans.is_empty() => {
                    is_full = true;
                    self.run(subject)
                }
                None => Plan::Queue(Owners::default(), subject),
            };
            is_full |= taken.puts >= CHUNK_PUTS;
            plans.push((id, plan));
        }
        plans
    }

    /// Plans a command and notes what it uses, unless it depends on the others of its turn or they on it.
    fn plan_beside(&self, subject: &Subject, taken: &mut Taken) -> Option<Plan> {
        let named = self.named_directly(subject)?;
        let mut names = BTreeSet::new();
        for node in &named {
            // A new node may get the ID of a removed one that had another name.
            let id = self.values.id(&Entity::Node(node.clone()));
            names.extend([node.as_str(), id.name()].map(str::to_ascii_lowercase));
        }
        if !INDEPENDENT_COMMANDS.requires(taken.names.is_disjoint(&names)) {
            return None;
        }
        let plan = self.run(subject.clone());
        match &plan {
            Plan::Reply(_) | Plan::Queue(..) => {}
            Plan::Write(write) => {
                let Claims::Only { nodes, addresses, changes_membership } = &write.claims else { return None };
                // Two such commands could each rely on a membership that the other one changes.
                if *changes_membership && self.may_read_membership() {
                    return None;
                }
                if !nodes.is_subset(&named) || !INDEPENDENT_COMMANDS.requires(taken.addresses.is_disjoint(addresses)) {
                    return None;
                }
                taken.addresses.extend(addresses.iter().cloned());
                taken.puts += write.batches.iter().map(|batch| batch.puts()).sum::<usize>();
            }
            Plan::Prepare(..) | Plan::CreateKey(_) | Plan::Execute(..) => return None,
        }
        taken.names.append(&mut names);
        Some(plan)
    }

    /// Returns whether the rights or the precondition of a command may depend on the groups of other nodes.
    fn may_read_membership(&self) -> bool {
        self.requester.as_ref().is_some_and(|by| by.limited.is_some() || by.precondition.is_some())
    }

    /// Returns the nodes of a command, if no stored value decides which those are.
    fn named_directly(&self, subject: &Subject) -> Option<BTreeSet<NodeName>> {
        let Subject::Request(request) = subject else { return None };
        if let Named::Node(node) = request.named() {
            return Some([node.clone()].into());
        }
        let nodes = spelt_out(&self.values, noderange_of(request)?)?;
        (nodes.len() <= NODES_MAX).then_some(nodes)
    }
}
