//! The commands that the checker understands, the request for each, and the meaning of the responses.

use std::fmt;

use collective_api::{ErrorCode, Grantee, Request, Response, Right, Target, UndoPlan, Wait, call};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::schema::CANDIDATES;
use collective_types::name::{GroupName, NodeName};

use super::Text;
use crate::client_request::ClientRequest;
use crate::step::{ACTION, clear, define_groups, import, set};

/// The attribute that rounds write. Each command has a value of its own.
pub(crate) const VALUE: &str = "custom.v";
/// The attribute that identifies a machine across renames. Only its definition sets it.
pub(crate) const SERIAL: &str = "custom.serial";
/// The attribute whose changes rounds undo. Its values return, unlike those of [`VALUE`].
pub(super) const NOTE: &str = "custom.note";
/// The list that rounds edit besides `groups`.
pub(super) const TAGS: &str = "custom.tags";

/// How long a reservation lasts: longer than any run and any step of a wall clock.
const RESERVED_FOR_MS: u64 = 365 * 86_400_000;

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub(super) enum Kind {
    Node,
    Group,
}

/// A noderange.
#[derive(Clone, Debug, derive_more::Display)]
pub(super) enum Selection {
    #[display("{}", _0.join(","))]
    Names(Vec<Text>),
    Group(Text),
    /// The nodes with this [`VALUE`].
    #[display("{}={_0}", VALUE)]
    Matching(Text),
}

/// Whether an item is added to a list or removed from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub(super) enum Edit {
    #[display(",=")]
    Add,
    #[display("^=")]
    Remove,
}

/// A command that changes the database.
#[derive(Clone, Debug)]
pub(super) enum Command {
    /// Defines a node with `value` as its [`VALUE`] and its [`SERIAL`]. Any member may manage it.
    DefineNode {
        node: Text,
        value: Text,
    },
    DefineGroup {
        group: Text,
    },
    Remove {
        kind: Kind,
        name: Text,
    },
    Rename {
        kind: Kind,
        from: Text,
        to: Text,
    },
    /// Sets an attribute, or clears it.
    Set {
        nodes: Selection,
        attribute: Text,
        value: Option<Text>,
    },
    /// Sets [`VALUE`] if it is `expected`.
    CompareAndSet {
        node: Text,
        expected: Text,
        value: Text,
    },
    /// Restores [`NOTE`] as an undo plan says, which is only right while it has the value `undone`.
    Undo {
        node: Text,
        undone: Option<Text>,
        restored: Option<Text>,
        precondition: String,
    },
    /// Edits the `groups` of the node or the `nodes` of the group, as `through` says.
    Membership {
        node: Text,
        group: Text,
        edit: Edit,
        through: Kind,
    },
    Tag {
        node: Text,
        tag: Text,
        edit: Edit,
    },
    /// Sets [`VALUE`] of the nodes, and defines those that are missing.
    Import {
        nodes: Vec<Text>,
        value: Text,
    },
    /// Grants or revokes the right to run the action on a noderange.
    Right {
        user: Text,
        noderange: Text,
        edit: Edit,
    },
    Reserve {
        node: Text,
        reason: Text,
    },
    /// Ends all reservations of a node.
    Release {
        node: Text,
    },
}

/// What a client receives.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    Response(Box<Response>),
    /// The request did not reach the member.
    Unreachable,
    /// The member's process ended before it responded.
    Crashed,
    /// The client gave up waiting.
    Silent,
}

/// What an answer says about a command.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Reply {
    #[display("ok")]
    Ok,
    /// It had no effect because of the stored data.
    Rejected(Reason),
    /// It had no effect for another reason, such as missing quorum.
    #[display("failed, {_0}")]
    Failed(String),
    /// It may take effect, also in part or later.
    #[display("UNKNOWN, {_0}")]
    Unknown(String),
}

/// Why the stored data does not allow a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum Reason {
    #[display("not found")]
    NotFound,
    #[display("exists")]
    Exists,
    /// A condition does not hold, or there is nothing to apply the command to.
    #[display("no match")]
    NoMatch,
}

fn set_or_clear(nodes: &str, attribute: &str, value: Option<&str>) -> Request {
    match value {
        Some(value) => set(nodes, &format!("{attribute}={value}")),
        None => clear(nodes, attribute),
    }
}

fn compare_and_set(node: &str, expected: &str, value: &str) -> Request {
    Request::SetAttributesIf(call::SetAttributesIf {
        conditions: vec![format!("{VALUE}={expected}")],
        target: Target::Nodes(node.to_owned()),
        assignments: vec![format!("{VALUE}={value}")],
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: false,
    })
}

impl Reply {
    pub(crate) fn of(answer: &Answer) -> Self {
        let response = match answer {
            Answer::Response(response) => &**response,
            Answer::Unreachable => return Self::Failed("unreachable".into()),
            Answer::Crashed => return Self::Unknown("the member ended".into()),
            Answer::Silent => return Self::Unknown("no response".into()),
        };
        let error = match response {
            Response::Error(refused) => &refused.error,
            Response::Done(done) if ["0 nodes set", "nothing was reserved"].contains(&done.message.as_str()) => {
                return Self::Rejected(Reason::NoMatch);
            }
            _ => return Self::Ok,
        };
        match error.code {
            // A missing node or group in a list is reported as bad data.
            ErrorCode::NotFound | ErrorCode::BadData => Self::Rejected(Reason::NotFound),
            ErrorCode::ConditionFailed => Self::Rejected(Reason::NoMatch),
            ErrorCode::Exists => Self::Rejected(Reason::Exists),
            ErrorCode::Indeterminate | ErrorCode::TimedOut | ErrorCode::Internal => {
                Self::Unknown(format!("exit {}", error.exit))
            }
            _ => Self::Failed(format!("exit {}", error.exit)),
        }
    }
}

impl Command {
    /// Returns the command that carries out a plan to undo the last change of [`NOTE`].
    pub(super) fn of_undo_plan(plan: UndoPlan) -> Option<Self> {
        let value_in = |assignment: &str| Some(Text::from(assignment.split_once('=')?.1));
        let [Request::SetAttributes(call::SetAttributes { assignments, .. })] = &plan.requests[..] else { return None };
        Some(Self::Undo {
            node: plan.node.into(),
            undone: value_in(&plan.undone?.what),
            restored: assignments.first().and_then(|assignment| value_in(assignment)),
            precondition: plan.precondition?,
        })
    }

    /// Returns the request, or `None` if a name is invalid.
    pub(super) fn request(&self) -> Option<ClientRequest> {
        let request = match self {
            Self::DefineNode { node, value } => {
                let assignments =
                    vec![format!("{VALUE}={value}"), format!("{SERIAL}={value}"), format!("{CANDIDATES}={EVERYTHING}")];
                Request::DefineNodes { nodes: node.to_string(), assignments }
            }
            Self::DefineGroup { group } => define_groups(group),
            Self::Remove { kind: Kind::Node, name } => {
                Request::RemoveNodes(call::RemoveNodes { nodes: name.to_string(), dry_run: false, yes: true })
            }
            Self::Remove { kind: Kind::Group, name } => {
                Request::RemoveGroups(call::RemoveGroups { groups: name.to_string(), dry_run: false })
            }
            Self::Rename { kind: Kind::Node, from, to } => {
                Request::RenameNode(call::RenameNode { node: NodeName::new(from).ok()?, to: NodeName::new(to).ok()? })
            }
            Self::Rename { kind: Kind::Group, from, to } => Request::RenameGroup(call::RenameGroup {
                group: GroupName::new(from).ok()?,
                to: GroupName::new(to).ok()?,
            }),
            Self::Set { nodes, attribute, value } => set_or_clear(&nodes.to_string(), attribute, value.as_deref()),
            Self::Undo { node, restored, precondition, .. } => {
                let request = set_or_clear(node, NOTE, restored.as_deref());
                return Some(ClientRequest { request, precondition: Some(precondition.clone()) });
            }
            Self::CompareAndSet { node, expected, value } => compare_and_set(node, expected, value),
            Self::Membership { node, group, edit, through: Kind::Node } => set(node, &format!("groups{edit}{group}")),
            Self::Membership { node, group, edit, through: Kind::Group } => {
                let target = Target::Group(GroupName::new(group).ok()?);
                crate::step::edit(target, vec![format!("nodes{edit}{node}")], Vec::new())
            }
            Self::Tag { node, tag, edit } => set(node, &format!("{TAGS}{edit}{tag}")),
            Self::Import { nodes, value } => import(nodes, &[VALUE.to_owned()], value),
            Self::Right { user, noderange, edit } => {
                let user = Grantee::User(user.to_string());
                let rights = vec![Right::Run(ACTION.to_owned())];
                let nodes = Some(noderange.to_string());
                match edit {
                    Edit::Add => Request::Grant(call::Grant { to: user, rights, nodes }),
                    Edit::Remove => Request::Revoke(call::Revoke { from: user, rights, nodes }),
                }
            }
            Self::Reserve { node, reason } => Request::Reserve(call::Reserve {
                nodes: node.to_string(),
                for_ms: RESERVED_FOR_MS,
                reason: reason.to_string(),
            }),
            Self::Release { node } => Request::Release(call::Release { nodes: node.to_string(), anyway: true }),
        };
        Some(request.into())
    }

    /// Returns the value that the command writes to an attribute.
    pub(super) const fn value(&self) -> Option<&Text> {
        match self {
            Self::DefineNode { value, .. } | Self::CompareAndSet { value, .. } | Self::Import { value, .. } => {
                Some(value)
            }
            Self::Set { value, .. } => value.as_ref(),
            _ => None,
        }
    }

    /// Returns whether a member executes the command without the read barrier, on whatever data it has.
    pub(super) const fn is_plain(&self) -> bool {
        matches!(self, Self::Set { nodes: Selection::Names(_), .. })
    }
}

/// Formats a command as it is typed.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DefineNode { node, value } => write!(f, "node define {node} {VALUE}={value}"),
            Self::DefineGroup { group } => write!(f, "group define {group}"),
            Self::Remove { kind, name } => write!(f, "{kind} remove {name}"),
            Self::Rename { kind, from, to } => write!(f, "{kind} rename {from} {to}"),
            Self::Set { nodes, attribute, value: Some(value) } => write!(f, "attrib {nodes} {attribute}={value}"),
            Self::Set { nodes, attribute, value: None } => write!(f, "attrib {nodes} -c {attribute}"),
            Self::CompareAndSet { node, expected, value } => {
                write!(f, "attrib {node} --if {VALUE}={expected} {VALUE}={value}")
            }
            Self::Undo { node, undone, restored, .. } => {
                let [undone, restored] = [undone, restored].map(|value| value.as_deref().unwrap_or("nothing"));
                write!(f, "attrib undo {node} {NOTE} (from {undone} to {restored})")
            }
            Self::Membership { node, group, edit, through: Kind::Node } => {
                write!(f, "attrib {node} groups{edit}{group}")
            }
            Self::Membership { node, group, edit, through: Kind::Group } => {
                write!(f, "attrib -g {group} nodes{edit}{node}")
            }
            Self::Tag { node, tag, edit } => write!(f, "attrib {node} {TAGS}{edit}{tag}"),
            Self::Import { nodes, value } => write!(f, "node import ({} with {VALUE}={value})", nodes.join(",")),
            Self::Right { user, noderange, edit } => {
                let verb = if *edit == Edit::Add { "grant" } else { "revoke" };
                write!(f, "rights {verb} user:{user} run:{ACTION} --nodes {noderange}")
            }
            Self::Reserve { node, .. } => write!(f, "reserve {node}"),
            Self::Release { node } => write!(f, "release {node} --anyway"),
        }
    }
}
