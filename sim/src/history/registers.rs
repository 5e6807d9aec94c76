//! Splits a write to any number of nodes into registers, which are checked independently (I8, I9).

use std::collections::BTreeSet;

use collective_api::{Request, Target, call};
use collective_nodes::attributes::{Assignment, GROUPS, parse_assignment, sets_secret};
use collective_nodes::noderange;

use super::command::{Command, Edit, Kind, Selection, TAGS};
use super::facts::{Fact, Facts};
use super::model::State;
use super::{Scope, Text};
use crate::check::Rule;

/// One value of a node that is neither renamed nor removed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Register {
    pub(super) node: Text,
    field: Field,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Field {
    Attribute(Text),
    /// Whether the node is in the group.
    Group(Text),
}

impl Register {
    pub(super) const fn rule(&self) -> Rule {
        match self.field {
            Field::Attribute(_) => Rule::LaterCounts,
            Field::Group(_) => Rule::GroupsStay,
        }
    }

    /// Returns a database that has only this register, with the value that it has in `facts`.
    pub(super) fn state(&self, facts: &Facts) -> State {
        let mut state = State::default();
        state.define_node(&self.node);
        if let Field::Group(group) = &self.field {
            state.execute(&Command::DefineGroup { group: group.clone() }, 0);
        }
        let value = facts.about(&self.node).find_map(|fact| match (fact, &self.field) {
            (Fact::Attribute(name, value), Field::Attribute(wanted)) if name == wanted => Some(value.clone()),
            (Fact::InGroup(group), Field::Group(wanted)) if group == wanted => Some(group.clone()),
            _ => None,
        });
        state.execute(&self.write(value), 0);
        state
    }

    /// Returns the command that writes a value. Any value puts the node into a group.
    fn write(&self, value: Option<Text>) -> Command {
        let node = self.node.clone();
        match &self.field {
            Field::Attribute(name) => {
                Command::Set { nodes: Selection::Names(vec![node]), attribute: name.clone(), value }
            }
            Field::Group(group) => {
                let edit = if value.is_some() { Edit::Add } else { Edit::Remove };
                Command::Membership { node, group: group.clone(), edit, through: Kind::Node }
            }
        }
    }
}

/// Returns the command that a request amounts to for each register. `known` are the scopes so far.
pub(super) fn written_by<'a>(
    request: &Request,
    known: impl Iterator<Item = &'a Scope> + Clone,
) -> Vec<(Scope, Command)> {
    let Request::SetAttributes(call::SetAttributes { target: Target::Nodes(nodes), assignments, clear, .. }) = request
    else {
        return Vec::new();
    };
    // Members store secrets in another form.
    let assignments = assignments.iter().filter(|text| !sets_secret(text));
    let mut assignments: Vec<_> = assignments.filter_map(|text| parse_assignment(text).ok()).collect();
    assignments.extend(clear.iter().map(|name| Assignment::Clear { pattern: name.clone() }));

    let mut commands = Vec::new();
    for node in noderange::parse(nodes).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default() {
        for assignment in &assignments {
            for (field, value) in assigned(assignment, groups_of(&node, known.clone())) {
                let register = Register { node: node.as_str().into(), field };
                let command = register.write(value);
                commands.push((Scope::Register(register), command));
            }
        }
    }
    commands
}

/// Returns the groups for which a node has a register.
fn groups_of<'a>(node: &str, scopes: impl Iterator<Item = &'a Scope>) -> impl Iterator<Item = Text> {
    scopes.filter_map(move |scope| match scope {
        Scope::Register(Register { node: other, field: Field::Group(group) }) if **other == *node => {
            Some(group.clone())
        }
        _ => None,
    })
}

fn assigned(assignment: &Assignment, known_groups: impl Iterator<Item = Text>) -> Vec<(Field, Option<Text>)> {
    let membership = |group: &str, is_member: bool| (Field::Group(group.into()), is_member.then(Text::default));
    match assignment {
        Assignment::Add { items, .. } if assignment.is_about(GROUPS) => {
            items.iter().map(|group| membership(group, true)).collect()
        }
        Assignment::Remove { items, .. } if assignment.is_about(GROUPS) => {
            items.iter().map(|group| membership(group, false)).collect()
        }
        // A whole list also takes the node out of all other groups.
        Assignment::Set { value, .. } if assignment.is_about(GROUPS) => {
            let listed: Vec<Text> =
                value.split(',').map(str::trim).filter(|it| !it.is_empty()).map(Text::from).collect();
            let all: BTreeSet<_> = known_groups.chain(listed.iter().cloned()).collect();
            all.iter().map(|group| membership(group, listed.contains(group))).collect()
        }
        Assignment::Clear { pattern } if pattern == GROUPS => {
            known_groups.map(|group| membership(&group, false)).collect()
        }
        Assignment::Set { attribute, value } if is_register(attribute.as_str()) => {
            let value = if value.is_empty() { None } else { Some(value.as_str().into()) };
            vec![(Field::Attribute(attribute.as_str().into()), value)]
        }
        Assignment::Clear { pattern } if is_register(pattern) => {
            vec![(Field::Attribute(pattern.as_str().into()), None)]
        }
        _ => Vec::new(),
    }
}

/// Returns whether only clients write an attribute, and it is read as one value.
fn is_register(attribute: &str) -> bool {
    attribute.starts_with("custom.") && attribute != TAGS
}
