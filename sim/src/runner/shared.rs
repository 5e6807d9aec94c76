//! Checks values that several clients write through different members (I8, I9).
//!
//! I8: a write that began after another was acknowledged is not hidden by it. I9: a node that was added to a group
//! stays in it until it is removed. Members are compared with the acknowledged writes in quiescent periods and at the
//! end, without requests.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Request, Target};
use collective_db::{Documents, Entity};
use collective_nodes::attributes::{Assignment, GROUPS, parse_assignment, sets_secret};
use collective_nodes::noderange;
use collective_types::name::NodeName;

use super::run::Run;
use crate::check::Rule;
use crate::order::{History, LogicalTime};
use crate::outcome::Outcome;

/// What a group's history has as value while the node is in the group.
const MEMBER: &str = "member";

/// The values that were written, and who wrote them when.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    histories: BTreeMap<(NodeName, Part), Known>,
    /// The number of requests and answers so far.
    moment: LogicalTime,
    /// What began before may have been lost with a disk.
    doubt: LogicalTime,
    /// The members that are still to be compared at the end.
    pub(super) wanted: BTreeSet<usize>,
}

/// The part of a node that is one value for its clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Attribute(String),
    /// Whether the node is in the group.
    Group(String),
}

#[derive(Debug, Default)]
struct Known {
    history: History,
    /// The number of writes without an answer, and when the last one came.
    open: usize,
    touched: u64,
}

/// The writes of one request: each value, and the number of its write.
pub(super) type Edit = Vec<((NodeName, Part), usize)>;

impl Shared {
    /// Records that a member is asked to write values.
    pub(super) fn begin(&mut self, member: usize, request: &Request) -> Edit {
        self.moment += 1;
        let mut edit = Vec::new();
        for (place, value) in self.written_by(request) {
            let known = self.histories.entry(place.clone()).or_default();
            known.open += 1;
            edit.push((place, known.history.begin(self.moment, member, value)));
        }
        edit
    }

    /// Records the answer.
    pub(super) fn end(&mut self, edit: Edit, outcome: &Outcome, time: u64) {
        self.moment += 1;
        for (place, number) in edit {
            let Some(known) = self.histories.get_mut(&place) else { continue };
            known.history.end(self.moment, number, outcome);
            known.open -= 1;
            known.touched = time;
        }
    }

    /// Notes that a disk was rolled back or copied, so that a majority may have forgotten earlier writes.
    pub(super) fn doubt(&mut self) {
        self.moment += 1;
        self.doubt = self.moment;
    }

    /// Returns the values that a request writes to nodes.
    fn written_by(&self, request: &Request) -> Vec<((NodeName, Part), Option<String>)> {
        let Request::SetAttributes { target: Target::Nodes(nodes), assignments, clear, .. } = request else {
            return Vec::new();
        };
        let names = noderange::parse(nodes).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
        let mut written = Vec::new();
        for node in names.iter().filter_map(|name| NodeName::new(name).ok()) {
            let cleared = clear.iter().map(|name| (Part::Attribute(name.clone()), None));
            // Members store secrets in another form.
            let assigned = assignments.iter().filter(|text| !sets_secret(text));
            let assigned = assigned.filter_map(|text| parse_assignment(text).ok());
            let parts = assigned.flat_map(|assignment| self.assigned(&node, assignment)).chain(cleared);
            written.extend(parts.map(|(part, value)| ((node.clone(), part), value)));
        }
        written
    }

    fn assigned(&self, node: &NodeName, assignment: Assignment) -> Vec<(Part, Option<String>)> {
        let member = |group: String, is_member: bool| (Part::Group(group), is_member.then(|| MEMBER.to_owned()));
        match assignment {
            Assignment::Add { attribute, items } if attribute.as_str() == GROUPS => {
                items.into_iter().map(|group| member(group, true)).collect()
            }
            Assignment::Remove { attribute, items } if attribute.as_str() == GROUPS => {
                items.into_iter().map(|group| member(group, false)).collect()
            }
            // A whole list also takes the node out of all other groups.
            Assignment::Set { attribute, value } if attribute.as_str() == GROUPS => {
                let listed: Vec<_> = words(&value).collect();
                let known =
                    self.histories.keys().filter(|(other, _)| other == node).filter_map(|(_, part)| part.group());
                let all: BTreeSet<_> = known.chain(listed.iter().copied()).collect();
                all.into_iter().map(|group| member(group.to_owned(), listed.contains(&group))).collect()
            }
            // Commands and members write some of the others by themselves.
            Assignment::Set { attribute, value } if attribute.as_str().starts_with("custom.") => {
                vec![(Part::Attribute(attribute.to_string()), Some(value))]
            }
            _ => Vec::new(),
        }
    }
}

impl Part {
    fn group(&self) -> Option<&str> {
        match self {
            Self::Attribute(_) => None,
            Self::Group(group) => Some(group),
        }
    }

    /// Returns the value that a member shows.
    fn shown<'a>(&self, node: &NodeName, documents: &'a Documents) -> Option<&'a str> {
        let entity = Entity::Node(node.clone());
        match self {
            Self::Attribute(name) => documents.get(&entity, name),
            Self::Group(group) => words(documents.get(&entity, GROUPS).unwrap_or_default())
                .any(|listed| listed == group)
                .then_some(MEMBER),
        }
    }
}

/// Returns the groups in a list.
fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}

impl Run {
    /// I8, I9: checks the values that a member shows, except those that were written after `since`.
    pub(super) fn compare_shared(&mut self, time: u64, at: usize, documents: &Documents, since: u64) {
        let Shared { histories, doubt, .. } = &self.shared;
        let mut hidden = Vec::new();
        let is_settled = |known: &Known| known.open == 0 && known.touched <= since;
        for ((node, part), known) in histories.iter().filter(|(_, known)| is_settled(known)) {
            let found = part.shown(node, documents);
            let Some((by, value)) = known.history.hidden_by(found, *doubt) else { continue };
            if self.rewrites.have_touched(node) {
                continue;
            }
            hidden.push(match part {
                Part::Attribute(name) => {
                    let what =
                        format!("m{at} shows {name} of {node} as {found:?}, and m{by} acknowledged {value:?} later");
                    (Rule::LaterCounts, what)
                }
                Part::Group(group) => {
                    let (is, was) = if found.is_some() { ("in", "out of") } else { ("not in", "into") };
                    (Rule::GroupsStay, format!("{node} is {is} {group} at m{at}, and was put {was} it by m{by} later"))
                }
            });
        }
        if !histories.is_empty() {
            self.count("last writes compared");
        }
        hidden.into_iter().for_each(|(rule, what)| self.checker.violate(time, rule, what));
    }
}
