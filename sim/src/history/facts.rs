//! The visible state of a member as a set of facts, read with the requests that any client can send.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use collective_api::{EntityAttributes, Grantee, Request, Response, Target, call};
use collective_nodes::attributes::{EVERYTHING, GROUPS};

use super::command::TAGS;
use super::rounds::{Cluster, round_of};
use super::{Answer, Text};

/// A statement about a node, group or user.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub(crate) enum Fact {
    #[display("exists")]
    Exists,
    #[display("has {_0}={_1}")]
    Attribute(Text, Text),
    #[display("is in {_0}")]
    InGroup(Text),
    #[display("has tag {_0}")]
    Tag(Text),
    #[display("is reserved")]
    Reserved,
    /// The user has a right for this noderange.
    #[display("may run the action on {_0}")]
    Right(Text),
}

/// The facts about each name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Facts(BTreeMap<Text, BTreeSet<Fact>>);

/// Reads the state of a member. Returns `None` if a request fails.
pub(crate) async fn read_facts(cluster: &impl Cluster, member: usize) -> Option<Facts> {
    let names = vec!["custom.*".to_owned(), GROUPS.to_owned()];
    let requests = [
        Request::Attributes { target: Target::Nodes(EVERYTHING.to_owned()), names, blame: false, stale: false },
        Request::ListGroups(call::ListGroups { stale: false }),
        Request::Machines(call::Machines { nodes: None, each: true }),
        Request::Rights(call::Rights { person: None, right: None, nodes: None }),
    ];
    let mut facts = Facts::default();
    for request in requests {
        let Answer::Response(response) = cluster.send(member, request.into()).await else { return None };
        facts.add_response(*response)?;
    }
    Some(facts)
}

impl Facts {
    fn add(&mut self, name: &str, fact: Fact) {
        self.0.entry(name.into()).or_default().insert(fact);
    }

    fn add_response(&mut self, response: Response) -> Option<()> {
        match response {
            Response::Attributes(found) => found.nodes.iter().for_each(|node| self.add_node(node)),
            Response::Groups(found) => found.groups.iter().for_each(|it| self.add(it.group.as_str(), Fact::Exists)),
            Response::Machines(found) => {
                for machine in found.nodes.iter().filter(|machine| !machine.reserved.is_empty()) {
                    self.add(machine.node.as_str(), Fact::Reserved);
                }
            }
            Response::Rights(found) => {
                for right in found.rights {
                    let (Grantee::User(name) | Grantee::Group(name)) = &right.to;
                    self.add(name, Fact::Right(right.noderange.unwrap_or_default().into()));
                }
            }
            _ => return None,
        }
        Some(())
    }

    fn add_node(&mut self, EntityAttributes { node, attributes }: &EntityAttributes) {
        self.add(node, Fact::Exists);
        for (name, found) in attributes.iter().filter(|(_, found)| found.inherited_from.is_none()) {
            let value = found.expression.as_deref().or(found.value.as_deref()).unwrap_or_default();
            let items = value.split(',').filter(|item| !["", EVERYTHING].contains(item));
            match name.as_str() {
                GROUPS => items.for_each(|group| self.add(node, Fact::InGroup(group.into()))),
                TAGS => items.for_each(|tag| self.add(node, Fact::Tag(tag.into()))),
                _ if value.is_empty() => {}
                name => self.add(node, Fact::Attribute(name.into(), value.into())),
            }
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(|name| &**name)
    }

    pub(super) fn about(&self, name: &str) -> impl Iterator<Item = &Fact> {
        self.0.get(name).into_iter().flatten()
    }

    /// Returns the facts about the names of one round.
    pub(super) fn of_round(&self, round: u64) -> Self {
        let names = self.0.iter().filter(|(name, _)| round_of(name) == Some(round));
        Self(names.map(|(name, facts)| (name.clone(), facts.clone())).collect())
    }

    /// Describes how the facts of a member differ from these.
    pub(crate) fn differences(&self, shown: &Self) -> Vec<String> {
        let missing = self.without(shown).map(|(name, fact)| format!("\"{name} {fact}\" is missing"));
        missing.chain(shown.without(self).map(|(name, fact)| format!("\"{name} {fact}\" is unexpected"))).collect()
    }

    fn without<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a Text, &'a Fact)> {
        let all = self.0.iter().flat_map(|(name, facts)| facts.iter().map(move |fact| (name, fact)));
        all.filter(|(name, fact)| !other.0.get(*name).is_some_and(|facts| facts.contains(fact)))
    }
}

impl FromIterator<(Text, Fact)> for Facts {
    fn from_iter<I: IntoIterator<Item = (Text, Fact)>>(facts: I) -> Self {
        let mut all = Self::default();
        facts.into_iter().for_each(|(name, fact)| all.add(&name, fact));
        all
    }
}

impl fmt::Display for Facts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = Vec::new();
        for (name, facts) in &self.0 {
            let facts: Vec<_> = facts.iter().map(ToString::to_string).collect();
            names.push(format!("{name} {}", facts.join(", ")));
        }
        f.write_str(&names.join("; "))
    }
}
