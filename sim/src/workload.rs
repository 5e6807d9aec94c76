//! Generates the random workload: the administrator requests that run while faults are injected.

use std::collections::BTreeSet;

use collective_api::{Request, call};
use collective_db::ChangeId;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Role;
use serde::{Deserialize, Serialize};
use serde_with::As;

use crate::check::Rule;
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::notation::values::Ms;
use crate::outcome::Outcome;
use crate::runner::fates::Loss;
use crate::step::{clear, set};

/// One turn of the random workload.
#[derive(Debug)]
pub(crate) enum Turn {
    /// Writes an attribute of a node through the member `at`.
    Write { at: usize, node: usize },
    /// Sends another request to the member `at`.
    Ask { at: usize, request: Request },
}

impl Turn {
    /// Draws a turn. Returns `None` if no member is awake or there are no nodes.
    ///
    /// `nodes` lists the nodes with their candidates. With churn, some of the first `members` members are deleted,
    /// leave, or change roles.
    pub(crate) fn draw(
        mix: Mix,
        load: Load,
        awake: &[usize],
        nodes: &[(NodeName, Vec<usize>)],
        members: usize,
    ) -> Option<Self> {
        let draw = |index| mix.bits(Purpose::Workload, index) as usize;
        if awake.is_empty() || nodes.is_empty() {
            return None;
        }
        let (at, node) = (awake[draw(0) % awake.len()], draw(1) % nodes.len());
        let (name, candidates) = &nodes[node];
        // The nodes of a lost site have no candidates.
        let candidate = || named(candidates[draw(3).checked_rem(candidates.len())?]);
        let request = match if load.moves { draw(2) % 20 } else { 19 } {
            0 => set(name.as_str(), &format!("collective.manager={}", candidate()?)),
            1 => Request::Move(call::Move { nodes: name.to_string(), to: candidate()?, dry_run: false }),
            2 => {
                let member = named(draw(3) % members)?;
                Request::Drain(call::Drain { member, drain: draw(4).is_multiple_of(2), now: false })
            }
            3 if load.churn => change_of_members(mix, members)?,
            3 => Request::Status,
            4 => Request::Managers(call::Managers { nodes: None, why: true }),
            _ => return Some(Self::Write { at, node }),
        };
        Some(Self::Ask { at, request })
    }

    /// Draws an action on a node, and the member that receives the request.
    pub(crate) fn draw_action(mix: Mix, awake: &[usize], nodes: &[(NodeName, Vec<usize>)]) -> Option<(usize, Request)> {
        let draw = |index, of: usize| (mix.bits(Purpose::Job, index) as usize).checked_rem(of);
        let (at, (node, _)) = (*awake.get(draw(0, awake.len())?)?, nodes.get(draw(1, nodes.len())?)?);
        let mut request = crate::step::run_action(node.as_str());
        if let (Request::Run(call::Run { anyway, arguments, .. }), Some(0)) = (&mut request, draw(2, ANYWAY_ONE_IN)) {
            (*anyway, *arguments) = (true, vec![ANYWAY.to_owned()]);
        }
        Some((at, request))
    }
}

/// One in this many actions is requested with `--anyway`.
const ANYWAY_ONE_IN: usize = 16;
/// The argument of such an action, by which the checker knows it.
pub(crate) const ANYWAY: &str = "anyway";

/// How many groups clients put nodes into.
pub(crate) const GROUPS: u64 = 48;
/// How many clients edit the groups of a node at the same time.
const AT_ONCE: u64 = 3;

/// What one client does: edits of the same value, one after the other.
#[derive(Debug)]
pub(crate) struct Errand {
    pub(crate) edits: Vec<Request>,
    /// The member that is asked first.
    pub(crate) first: usize,
}

impl Errand {
    /// Draws the clients of a turn. Either one client writes a new attribute repeatedly, or several put a node into
    /// groups, and take it out again, at the same time.
    pub(crate) fn draw(mix: Mix, turn: u64, nodes: &[(NodeName, Vec<usize>)], members: usize) -> Vec<Self> {
        let draw = |index, of: usize| (mix.bits(Purpose::Client, index) as usize).checked_rem(of).unwrap_or(0);
        let Some((node, _)) = nodes.get(draw(1, nodes.len())) else { return Vec::new() };
        let (node, first) = (node.as_str(), draw(2, members));
        if draw(3, 3) > 0 {
            return vec![Self::rewriting(mix, node, &format!("custom.shared{turn}"), first)];
        }
        let errand = |nth: u64| {
            let group = (turn * AT_ONCE + nth) % GROUPS;
            let edits = (0..1 + draw(10 + nth, 3)).map(|time| {
                let sign = if time % 2 == 0 { ",=" } else { "^=" };
                set(node, &format!("groups{sign}g{group}"))
            });
            Self { edits: edits.collect(), first: first + nth as usize }
        };
        (0..AT_ONCE).map(errand).collect()
    }

    /// Draws a client that writes one attribute repeatedly.
    pub(crate) fn rewriting(mix: Mix, node: &str, name: &str, first: usize) -> Self {
        let draw = |index, of: u64| mix.bits(Purpose::Client, index) % of;
        let edits = (0..2 + draw(4, 3)).map(|nth| match draw(10 + nth, 6) {
            0 => clear(node, name),
            // A member that missed the last value still shows the one before.
            1 if nth > 1 => set(node, &format!("{name}=v{}", nth - 2)),
            _ => set(node, &format!("{name}=v{nth}")),
        });
        Self { edits: edits.collect(), first }
    }
}

/// The requests of administrators while faults happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Load {
    /// How long faults and load last, in true milliseconds.
    #[serde(rename = "for", with = "As::<Ms>")]
    pub(crate) window_ms: u64,
    /// The mean time between two requests; zero for no requests.
    #[serde(rename = "every", with = "As::<Ms>")]
    pub(crate) every_ms: u64,
    /// Whether the requests also move nodes and drain members.
    pub(crate) moves: bool,
    /// Whether members are deleted, leave, change roles, and are re-invited.
    pub(crate) churn: bool,
    /// Whether three servers play random life cycles, in place of the setup and all other requests.
    #[serde(rename = "life-cycle", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) life_cycle: bool,
    /// The mean time between two OS deployments; zero for none.
    #[serde(rename = "deployments-every", with = "As::<Ms>")]
    pub(crate) deployments_every_ms: u64,
    /// The mean time between two stored jobs; zero for none.
    #[serde(rename = "jobs-every", with = "As::<Ms>")]
    pub(crate) jobs_every_ms: u64,
    /// The mean time between two rollouts to machines that have a state; zero for none.
    #[serde(rename = "rollouts-every", with = "As::<Ms>")]
    pub(crate) rollouts_every_ms: u64,
    /// The mean time between the starts of operators, each of whom gives random orders until the end; 0 for none.
    #[serde(rename = "operators-every", with = "As::<Ms>")]
    pub(crate) operators_every_ms: u64,
    /// The mean time between new nodes with a TPM, whose address another machine takes; zero for none.
    #[serde(rename = "impostors-every", with = "As::<Ms>")]
    pub(crate) impostors_every_ms: u64,
    /// The mean time between two actions on nodes; zero for no actions.
    #[serde(rename = "actions-every", with = "As::<Ms>")]
    pub(crate) actions_every_ms: u64,
    /// The mean time between two clients that write values which others write, too; zero for no such clients.
    #[serde(rename = "clients-every", with = "As::<Ms>")]
    pub(crate) clients_every_ms: u64,
    /// The mean time between two rounds of concurrent commands of all kinds; zero for no rounds.
    #[serde(rename = "commands-every", with = "As::<Ms>")]
    pub(crate) commands_every_ms: u64,
    /// The mean time between two requests that add or end a site; zero for none.
    #[serde(rename = "sites-every", with = "As::<Ms>")]
    pub(crate) sites_every_ms: u64,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            window_ms: 20_000,
            every_ms: 400,
            moves: false,
            churn: false,
            life_cycle: false,
            deployments_every_ms: 0,
            jobs_every_ms: 0,
            rollouts_every_ms: 0,
            operators_every_ms: 0,
            impostors_every_ms: 0,
            actions_every_ms: 0,
            clients_every_ms: 0,
            commands_every_ms: 0,
            sites_every_ms: 0,
        }
    }
}

/// One write whose fate is followed. Only probes share their attributes with other writes.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) node: NodeName,
    pub(crate) key: String,
    pub(crate) value: String,
    /// When it was last requested, in true nanoseconds.
    pub(crate) asked: u64,
    /// The changes that the core created for it, where they can be observed.
    pub(crate) changes: Vec<ChangeId>,
    pub(crate) outcome: Option<Outcome>,
    /// When the last answer arrived.
    pub(crate) answered: u64,
    /// The members whose disks held a copy and were rolled back before the answer.
    pub(crate) taken_back: BTreeSet<usize>,
    /// What took away the quorum of its copies, so that it need not be present any more.
    pub(crate) at_risk: Option<Loss>,
    /// Whether a later step may have renamed its node, or has set another value.
    pub(crate) is_replaced: bool,
    /// Whether it is a probe, whose value the later probes of the same member overwrite.
    pub(crate) is_probe: bool,
    /// Whether a site acknowledged it without the collective's majority.
    pub(crate) is_at_site: bool,
    /// Whether a copy of it was lost to the damage of a disk.
    pub(crate) was_damaged: bool,
}

impl Write {
    /// Returns the invariant that is violated if the write is missing.
    pub(crate) const fn rule(&self) -> Rule {
        if self.was_damaged { Rule::NoSilentLoss } else { Rule::NothingLost }
    }
}

/// Returns whether a request changes the roster.
pub(crate) fn changes_roster(request: &Request) -> bool {
    matches!(request, Request::Delete { .. } | Request::Leave | Request::SetRole { .. })
}

/// Draws a request that deletes a member, lets the receiving member leave, or changes a member's role.
fn change_of_members(mix: Mix, members: usize) -> Option<Request> {
    let draw = |index: u64| mix.bits(Purpose::Workload, 100 + index) as usize;
    let member = named(draw(0) % members)?;
    Some(match draw(1) % 5 {
        0 | 1 => Request::Delete(call::Delete { member, force: true, dry_run: false }),
        2 => Request::Leave,
        _ => {
            let role = [Role::Voter, Role::Nonvoting, Role::Voter, Role::Witness][draw(2) % 4];
            Request::SetRole(call::SetRole { member, role })
        }
    })
}

fn named(member: usize) -> Option<MemberName> {
    MemberName::new(&name(member)).ok()
}
