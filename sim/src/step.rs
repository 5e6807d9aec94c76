//! The types for the steps of a scenario: timed requests to members, their expected responses, and the expected state.

use std::collections::BTreeMap;
use std::fmt;

use collective_api::{ErrorCode, FileFormat, Import, Request, Response, Target, Wait, call};
use collective_config::Profile;
use collective_nodes::attributes::assigned_name;
use collective_nodes::noderange;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::name::{GroupName, MemberName, NodeName};
use collective_types::roster::Role;
use serde::{Deserialize, Serialize};
use serde_with::As;
use toml::Value;

use crate::member::name;
use crate::notation::place::Place;
use crate::notation::values::{Group, Member, Ms, NodeNames, Within, allowed, tag, texts};
use crate::outcome::Outcome;

/// The changing action that clients run.
pub(crate) const ACTION: &str = "power-cycle";

/// One step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Step {
    /// When the step happens, in true milliseconds after the members are seated.
    #[serde(rename = "at", with = "As::<Ms>")]
    pub(crate) at_ms: u64,
    /// How long the checks may take to become true.
    #[serde(default, rename = "within", with = "As::<Ms>")]
    pub(crate) within_ms: u64,
    /// How long they must then stay true.
    #[serde(default, rename = "for", with = "As::<Ms>")]
    pub(crate) stays_ms: u64,
    pub(crate) checks: Vec<Check>,
    /// The request to send after the checks.
    pub(crate) act: Option<Act>,
    #[serde(skip)]
    pub(crate) place: Place,
}

impl Step {
    /// Returns the keys of the step, such as `locked, write via oslo`.
    pub(crate) fn summary(&self) -> String {
        let request = self.act.iter().map(|act| {
            let what = match act.what {
                What::Drain { member, drain: true } => format!("drain {}", name(member)),
                What::Drain { member, drain: false } => format!("undrain {}", name(member)),
                _ => tag(&act.what),
            };
            format!("{what} via {}", name(act.via))
        });
        self.checks.iter().map(tag).chain(request).collect::<Vec<_>>().join(", ")
    }

    /// Returns the time limit of the request. A step without conditions passes its own limit on.
    pub(crate) fn request_limit_ms(&self) -> Option<u64> {
        let own = self.act.as_ref()?.within_ms;
        let limit = if own == 0 && self.checks.is_empty() { self.within_ms } else { own };
        (limit > 0).then_some(limit)
    }
}

/// A condition that must hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Check {
    /// Each member has quorum.
    Quorate(#[serde(with = "As::<Group>")] Vec<usize>),
    /// None of the members has quorum.
    Locked(#[serde(with = "As::<Group>")] Vec<usize>),
    /// Each member has quorum and has resynced.
    Seated(#[serde(with = "As::<Group>")] Vec<usize>),
    /// Each member can open all secrets, and there is at least one.
    Opens(#[serde(with = "As::<Group>")] Vec<usize>),
    /// None of the members acts for any node.
    Idle(#[serde(with = "As::<Group>")] Vec<usize>),
    /// Each of these members acts for a node.
    Managing(#[serde(with = "As::<Group>")] Vec<usize>),
    /// Each node with a candidate among these members has exactly one acting manager, which is one of them.
    ManagedBy(#[serde(with = "As::<Group>")] Vec<usize>),
    /// Each of these nodes has a manager.
    Managed(#[serde(with = "As::<NodeNames>")] Vec<NodeName>),
    /// None of these nodes has a manager.
    Unmanaged(#[serde(with = "As::<NodeNames>")] Vec<NodeName>),
    /// Every running member sees exactly these members as down.
    Down(#[serde(with = "As::<Group>")] Vec<usize>),
    /// Each member sees that many voters on its roster.
    Voters {
        #[serde(with = "As::<Group>")]
        of: Vec<usize>,
        #[serde(with = "As::<Within<0, 1_000>>")]
        count: usize,
    },
    /// According to each member's roster, the longest lease that may be in use has this length.
    LongestLease {
        #[serde(with = "As::<Group>")]
        of: Vec<usize>,
        #[serde(rename = "is", with = "As::<Ms>")]
        lease_ms: u64,
    },
    Managers(Managers),
    /// Each observation was made that often since the run began.
    Seen(BTreeMap<String, Bound>),
}

/// Compares the acting managers of the nodes at two times.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Managers {
    /// Records the managers.
    Note,
    /// The managers are the same as when last recorded, or as a member predicted.
    Same,
    /// At least one node has another manager than that.
    Changed,
}

/// The required number of an observation: a number, or a range such as `1..`, `..9` or `1..9`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub(crate) struct Bound {
    pub(crate) least: u64,
    pub(crate) most: u64,
}

impl TryFrom<Value> for Bound {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let number = |text: &str, usual: u64| if text.is_empty() { Some(usual) } else { text.parse().ok() };
        let bound = match &value {
            Value::Integer(exact) => u64::try_from(*exact).ok().map(|exact| (exact, exact)),
            Value::String(text) => {
                text.split_once("..").and_then(|(least, most)| number(least, 0).zip(number(most, u64::MAX)))
            }
            _ => None,
        };
        let (least, most) = bound.ok_or("a number, or a range such as \"1..\", \"..9\" or \"1..9\"")?;
        Ok(Self { least, most })
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self { least, most } if least == most => write!(f, "{least}"),
            Self { least, most: u64::MAX } => write!(f, "at least {least}"),
            Self { least, most } => write!(f, "{least} to {most}"),
        }
    }
}

impl From<Bound> for Value {
    fn from(Bound { least, most }: Bound) -> Self {
        Self::String(if most == u64::MAX { format!("{least}..") } else { format!("{least}..{most}") })
    }
}

/// A request to a member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Act {
    pub(crate) what: What,
    /// The member that receives it.
    #[serde(with = "As::<Member>")]
    pub(crate) via: usize,
    /// The expected answer, if it matters, and how long it may take.
    #[serde(default, with = "As::<Option<Said>>")]
    pub(crate) answer: Option<Answer>,
    #[serde(default, rename = "within", with = "As::<Ms>")]
    pub(crate) within_ms: u64,
}

/// The kinds of requests, named by their keys in scenario files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum What {
    /// Writes a new attribute of the first node, or repeats the last write with the same value.
    Write {
        #[serde(default)]
        again: bool,
    },
    /// Defines a new node.
    Define {
        node: String,
        candidates: String,
    },
    /// Sets an attribute of existing nodes.
    Set {
        nodes: String,
        assignment: String,
    },
    /// Clears an attribute of existing nodes.
    Clear {
        nodes: String,
        attribute: String,
    },
    DefineGroups {
        groups: String,
    },
    Rename {
        node: String,
        to: String,
    },
    RenameGroup {
        group: String,
        to: String,
    },
    /// Imports nodes without candidates, each with that many attributes.
    Import {
        nodes: String,
        #[serde(with = "As::<Within<1, 100>>")]
        attributes: usize,
    },
    /// Sets the wanted number of voters, and after how long a dead one is replaced.
    VotersWanted {
        #[serde(with = "As::<Within<0, 1_000>>")]
        ideal: usize,
        #[serde(default, rename = "replace-after", with = "As::<Ms>")]
        replace_after_ms: u64,
    },
    Delete {
        #[serde(with = "As::<Member>")]
        member: usize,
    },
    Leave {},
    Role {
        #[serde(with = "As::<Member>")]
        member: usize,
        role: Role,
    },
    /// Changes the timing of the collective.
    Timing {
        profile: Profile,
    },
    /// Adds a site.
    AddSite {
        site: String,
        #[serde(with = "As::<Group>")]
        members: Vec<usize>,
        nodes: String,
    },
    /// Gives a site other members and nodes.
    ChangeSite {
        site: String,
        #[serde(with = "As::<Group>")]
        members: Vec<usize>,
        nodes: String,
    },
    /// Ends a site, by force if it is gone.
    EndSite {
        site: String,
        #[serde(default, rename = "is-gone")]
        is_gone: bool,
    },
    Move {
        node: String,
        #[serde(with = "As::<Member>")]
        to: usize,
    },
    Drain {
        #[serde(with = "As::<Member>")]
        member: usize,
        #[serde(default = "yes")]
        drain: bool,
    },
    /// Invites a spare host or a lost member, and lets it join. If `dies` is set, it crashes as soon as it is let in.
    Invite {
        #[serde(with = "As::<Member>")]
        member: usize,
        #[serde(default)]
        dies: bool,
    },
    /// Invites spare hosts with a single token, and lets them join at the same time.
    InviteAll {
        #[serde(with = "As::<Group>")]
        members: Vec<usize>,
        /// Has no effect: every joiner asks for its own name.
        #[serde(default = "yes", rename = "own-names")]
        own_names: bool,
    },
    /// Restarts all machines with new addresses. Then sets the new addresses of some members on the member `via`.
    Renumber {
        #[serde(default, with = "As::<Group>")]
        told: Vec<usize>,
    },
    /// Stops the member's daemon, and recovers the collective with the members in `keep` (R11).
    Recover {
        #[serde(with = "As::<Group>")]
        keep: Vec<usize>,
    },
    /// Requests a forecast for the loss of these members, and records the predicted managers.
    #[serde(rename = "what-if")]
    Foresee {
        #[serde(with = "As::<Group>")]
        lose: Vec<usize>,
    },
    /// Runs an action on nodes.
    Run {
        nodes: String,
    },
    /// Reserves nodes, for another user than the one who runs actions.
    Reserve {
        nodes: String,
        #[serde(rename = "for", with = "As::<Ms>")]
        for_ms: u64,
    },
    /// Ends that user's reservations.
    Release {
        nodes: String,
    },
    /// Saves a backup, optionally with the keys to its secrets. It replaces the previous backup.
    Backup {
        #[serde(default)]
        secrets: bool,
    },
    Remove {
        nodes: String,
    },
    /// Restores nodes from the backup, or all nodes if none are named.
    Restore {
        nodes: Option<String>,
        /// Whether the sites are restored too, as they are into a new collective.
        #[serde(default)]
        sites: bool,
    },
}

const fn yes() -> bool {
    true
}

/// An expected answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Done,
    Refused(ErrorCode),
    /// The outcome is unknown.
    Unknown,
}

texts! {
    /// The answer of a member: `done`, `unknown`, or the name of a refusal.
    Said is Answer: "\"done\", \"unknown\", or a refusal: \"no-quorum\", \"not-found\", \"exists\", \"needs-force\", \
        \"try-again\", \"unreachable\" or \"failure\"",
        |text| match text {
            "done" => Ok(Answer::Done),
            "unknown" => Ok(Answer::Unknown),
            refused => allowed(Value::from(refused.replace('-', "_")).try_into().ok().map(Answer::Refused)),
        },
        Answer::to_string;
}

impl What {
    /// Returns the request, or `None` for kinds that need more than one.
    pub(crate) fn request(&self) -> Option<Request> {
        let named = |member: usize| MemberName::new(&name(member)).ok();
        Some(match self {
            Self::Write { .. }
            | Self::Invite { .. }
            | Self::InviteAll { .. }
            | Self::Renumber { .. }
            | Self::Recover { .. }
            | Self::Foresee { .. }
            | Self::Backup { .. }
            | Self::Remove { .. }
            | Self::Restore { .. } => return None,
            Self::Define { node, candidates } => define(node, candidates),
            Self::Delete { member } => {
                Request::Delete(call::Delete { member: named(*member)?, force: true, dry_run: false })
            }
            Self::Set { nodes, assignment } => set(nodes, assignment),
            Self::Clear { nodes, attribute } => clear(nodes, attribute),
            Self::DefineGroups { groups } => define_groups(groups),
            Self::Rename { node, to } => {
                Request::RenameNode(call::RenameNode { node: node.parse().ok()?, to: to.parse().ok()? })
            }
            Self::RenameGroup { group, to } => Request::RenameGroup(call::RenameGroup {
                group: GroupName::new(group).ok()?,
                to: GroupName::new(to).ok()?,
            }),
            Self::Import { nodes, attributes } => {
                let names = noderange::expand_names(&noderange::parse(nodes).ok()?).ok()?;
                let columns: Vec<_> = (0..*attributes).map(|number| format!("custom.imported{number}")).collect();
                import(&names, &columns, "1")
            }
            Self::VotersWanted { ideal, replace_after_ms } => {
                Request::Voters(call::Voters { ideal: Some(*ideal), replace_after_ms: Some(*replace_after_ms) })
            }
            Self::Leave {} => Request::Leave,
            Self::Role { member, role } => Request::SetRole(call::SetRole { member: named(*member)?, role: *role }),
            Self::Timing { profile } => set_timing(*profile),
            Self::AddSite { site, members, nodes } => {
                let members = self::named(members);
                Request::AddSite(call::AddSite {
                    site: site.parse().ok()?,
                    members,
                    nodes: nodes.clone(),
                    dry_run: false,
                })
            }
            Self::ChangeSite { site, members, nodes } => {
                let members = Some(self::named(members));
                Request::ChangeSite(call::ChangeSite {
                    site: site.parse().ok()?,
                    members,
                    nodes: Some(nodes.clone()),
                    dry_run: false,
                })
            }
            Self::EndSite { site, is_gone } => {
                Request::EndSite(call::EndSite { site: site.parse().ok()?, is_gone: *is_gone, dry_run: false })
            }
            Self::Move { node, to } => {
                Request::Move(call::Move { nodes: node.clone(), to: named(*to)?, dry_run: false })
            }
            Self::Drain { member, drain } => {
                Request::Drain(call::Drain { member: named(*member)?, drain: *drain, now: false })
            }
            Self::Run { nodes } => run_action(nodes),
            Self::Reserve { nodes, for_ms } => Request::Reserve(call::Reserve {
                nodes: nodes.clone(),
                for_ms: *for_ms,
                reason: "a scenario says so".to_owned(),
            }),
            Self::Release { nodes } => Request::Release(call::Release { nodes: nodes.clone(), anyway: false }),
        })
    }

    /// Returns the noderange that the request is about.
    pub(crate) fn nodes(&self) -> Option<&str> {
        match self {
            Self::Define { node, .. } | Self::Rename { node, .. } | Self::Move { node, .. } => Some(node),
            Self::Set { nodes, .. }
            | Self::Clear { nodes, .. }
            | Self::Import { nodes, .. }
            | Self::AddSite { nodes, .. }
            | Self::ChangeSite { nodes, .. }
            | Self::Run { nodes }
            | Self::Reserve { nodes, .. }
            | Self::Release { nodes }
            | Self::Remove { nodes } => Some(nodes),
            Self::Restore { nodes, .. } => nodes.as_deref(),
            _ => None,
        }
    }

    /// Returns whether the request may change which nodes exist, or which members may manage them.
    pub(crate) fn changes_placement(&self) -> bool {
        match self {
            Self::Define { .. } | Self::Rename { .. } | Self::Remove { .. } | Self::Restore { .. } => true,
            // The nodes of a lost site get other candidates.
            Self::EndSite { is_gone, .. } => *is_gone,
            Self::Set { assignment, .. } => [CANDIDATES, MANAGER].contains(&assigned_name(assignment)),
            Self::Clear { attribute, .. } => attribute.starts_with("collective"),
            _ => false,
        }
    }
}

impl Answer {
    /// Returns whether the outcome of a request is this answer.
    pub(crate) fn matches(self, what: &What, outcome: &Outcome) -> bool {
        match (self, outcome) {
            // A write that is refused before it begins is unconfirmed too, and more is known about it.
            (Self::Unknown, Outcome::Refused(ErrorCode::TryAgain | ErrorCode::NoQuorum | ErrorCode::Unreachable)) => {
                true
            }
            // An invitation takes two commands, and `failure` stands for a refusal of either.
            (Self::Refused(ErrorCode::Failure), Outcome::Refused(_)) if matches!(what, What::Invite { .. }) => true,
            _ => self == Self::from(outcome),
        }
    }
}

impl From<&Outcome> for Answer {
    fn from(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Done => Self::Done,
            Outcome::Refused(code) => Self::Refused(*code),
            Outcome::Unknown => Self::Unknown,
        }
    }
}

/// Formats the answer as in a scenario file.
impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("done"),
            Self::Unknown => f.write_str("unknown"),
            Self::Refused(code) => f.write_str(&tag(code).replace('_', "-")),
        }
    }
}

/// Returns a request that reveals all secrets.
pub(crate) fn reveal() -> Request {
    let (target, names) = (Target::Nodes("everything".to_owned()), ["secret.*", "custom.nodesecret.*"]);
    Request::Reveal(call::Reveal { target, names: names.map(str::to_owned).into(), blame: false, stale: false })
}

/// Returns whether the answer to [`reveal`] has at least one secret, and all are open.
pub(crate) fn are_open(answer: &Response) -> bool {
    let Response::Attributes(found) = answer else { return false };
    let mut secrets = found.nodes.iter().flat_map(|node| node.attributes.values()).peekable();
    secrets.peek().is_some() && secrets.all(|secret| secret.problem.is_none())
}

/// Returns the names of members, separated by commas.
pub(crate) fn named(members: &[usize]) -> String {
    members.iter().map(|member| name(*member)).collect::<Vec<_>>().join(",")
}

/// Returns a request that defines a node with these candidates.
pub(crate) fn define(node: &str, candidates: &str) -> Request {
    let assignments = vec![format!("collective.managercandidates={candidates}")];
    Request::DefineNodes { nodes: node.to_owned(), assignments }
}

/// Returns a request that changes the timing.
pub(crate) fn set_timing(profile: Profile) -> Request {
    Request::SetTiming(call::SetTiming { profile: profile.to_string(), force: false })
}

/// Returns a request that defines groups.
pub(crate) fn define_groups(groups: &str) -> Request {
    Request::DefineGroups(call::DefineGroups { groups: groups.to_owned(), assignments: Vec::new() })
}

/// Returns a request that sets one attribute of nodes.
pub(crate) fn set(nodes: &str, assignment: &str) -> Request {
    edit(Target::Nodes(nodes.to_owned()), vec![assignment.to_owned()], Vec::new())
}

/// Returns a request that clears one attribute of nodes.
pub(crate) fn clear(nodes: &str, attribute: &str) -> Request {
    edit(Target::Nodes(nodes.to_owned()), Vec::new(), vec![attribute.to_owned()])
}

/// Returns a request that sets and clears attributes without asking for confirmation.
pub(crate) fn edit(target: Target, assignments: Vec<String>, clear: Vec<String>) -> Request {
    Request::SetAttributes(call::SetAttributes {
        target,
        assignments,
        clear,
        wait: Wait::Majority,
        dry_run: false,
        yes: true,
    })
}

/// Returns a request that imports nodes from a table, with the same value in all columns.
pub(crate) fn import(nodes: &[impl AsRef<str>], columns: &[String], value: &str) -> Request {
    let values = format!(",{value}").repeat(columns.len());
    let rows: Vec<_> = nodes.iter().map(|node| format!("{}{values}\n", node.as_ref())).collect();
    let document = format!("node,{}\n{}", columns.join(","), rows.concat());
    Request::Import(Import::of(FileFormat::Csv, document))
}

/// Returns a request that runs an action on nodes.
pub(crate) fn run_action(nodes: &str) -> Request {
    Request::run(nodes, ACTION, Vec::new())
}
