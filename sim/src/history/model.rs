//! The sequential specification: what each command does to a database that executes one command at a time.

use std::collections::{BTreeMap, BTreeSet};

use super::Text;
use super::command::{Command, Edit, Kind, NOTE, Reason, SERIAL, Selection, VALUE};
use super::facts::{Fact, Facts};

/// The identity of a node or group, which survives renames: the number of the command that defined it, and its position
/// in that command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Id(Kind, usize, usize);

/// A single-valued entry of the database. Cells that only record presence, such as a membership, hold an empty string.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Cell {
    Exists(Id),
    Name(Id),
    Attribute(Id, Text),
    Tag(Id, Text),
    /// A node is in a group.
    Member(Id, Id),
    /// A reservation with this reason.
    Reservation(Id, Text),
    /// A user has the right for a noderange.
    Right(Text, Text),
}

/// The writes of a command to one node or group. They take effect together.
pub(super) type Part = Vec<(Cell, Option<Text>)>;

/// What an action assumes about a machine, which its serial number identifies.
#[derive(Clone, Debug, derive_more::Display)]
pub(super) enum Observation {
    /// It has this name, or is in this group.
    #[display("{by} selects machine {machine}")]
    Selected { machine: Text, by: Text },
    #[display("{} of machine {machine} is {}", VALUE, value.as_deref().unwrap_or("not set"))]
    Value { machine: Text, value: Option<Text> },
    #[display("machine {machine} is not reserved")]
    Unreserved { machine: Text },
    /// The user has the right for a noderange. All noderanges of rights cover all nodes of rounds.
    #[display("{user} has the right for it")]
    Permitted { user: Text },
}

/// The database. The cells of a removed node or group stay, but are not visible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State(BTreeMap<Cell, Text>);

impl Cell {
    /// Returns the nodes and groups that the cell belongs to.
    pub(super) fn owners(&self) -> Vec<Id> {
        match self {
            Self::Exists(id) | Self::Name(id) => vec![*id],
            Self::Attribute(id, _) | Self::Tag(id, _) | Self::Reservation(id, _) => vec![*id],
            Self::Member(node, group) => vec![*node, *group],
            Self::Right(..) => Vec::new(),
        }
    }
}

impl State {
    /// Returns the writes of a command, including those that change nothing. `number` is unique to the command.
    ///
    /// # Errors
    /// Returns why the command is rejected.
    pub(super) fn plan(&self, command: &Command, number: usize) -> Result<Vec<Part>, Reason> {
        let part = match command {
            Command::DefineNode { node, value } => {
                self.require_free(node)?;
                let id = Id(Kind::Node, number, 0);
                let mut part = definition(id, node);
                part.extend([VALUE, SERIAL].map(|name| (Cell::Attribute(id, name.into()), Some(value.clone()))));
                part
            }
            Command::DefineGroup { group } => {
                self.require_free(group)?;
                definition(Id(Kind::Group, number, 0), group)
            }
            Command::Remove { name, .. } => {
                let id = self.find(name)?;
                let members = self.members(id).map(|node| Cell::Member(node, id));
                return Ok(members.chain([Cell::Exists(id)]).map(|cell| vec![(cell, None)]).collect());
            }
            Command::Rename { from, to, .. } => {
                let id = self.find(from)?;
                self.require_free(to)?;
                vec![(Cell::Name(id), Some(to.clone()))]
            }
            Command::Set { nodes, attribute, value } => {
                let put = |node| vec![(Cell::Attribute(node, attribute.clone()), value.clone())];
                return Ok(self.select(nodes)?.into_iter().map(put).collect());
            }
            Command::CompareAndSet { node, expected, value } => {
                let id = self.find(node)?;
                if self.attribute(id, VALUE) != Some(expected) {
                    return Err(Reason::NoMatch);
                }
                vec![(Cell::Attribute(id, VALUE.into()), Some(value.clone()))]
            }
            Command::Undo { node, undone, restored, .. } => {
                let id = self.find(node)?;
                if self.attribute(id, NOTE) != undone.as_ref() {
                    return Err(Reason::NoMatch);
                }
                vec![(Cell::Attribute(id, NOTE.into()), restored.clone())]
            }
            Command::Membership { node, group, edit, .. } => {
                edited(Cell::Member(self.find(node)?, self.find(group)?), *edit)
            }
            Command::Tag { node, tag, edit } => edited(Cell::Tag(self.find(node)?, tag.clone()), *edit),
            Command::Import { nodes, value } => {
                let import = |(position, node)| self.import(node, Id(Kind::Node, number, position), value);
                return Ok(nodes.iter().enumerate().map(import).collect());
            }
            Command::Right { user, noderange, edit } => {
                let cell = Cell::Right(user.clone(), noderange.clone());
                if *edit == Edit::Remove && !self.0.contains_key(&cell) {
                    return Err(Reason::NotFound);
                }
                edited(cell, *edit)
            }
            Command::Reserve { node, reason } => edited(Cell::Reservation(self.find(node)?, reason.clone()), Edit::Add),
            Command::Release { node } => {
                let part: Part = self.reservations(self.find(node)?).map(|cell| (cell.clone(), None)).collect();
                if part.is_empty() {
                    return Err(Reason::NoMatch);
                }
                part
            }
        };
        Ok(vec![part])
    }

    /// Defines a node without attributes in an empty database.
    pub(super) fn define_node(&mut self, name: &Text) {
        self.apply(&definition(Id(Kind::Node, 0, 0), name));
    }

    /// Executes a command, unless it is rejected.
    pub(super) fn execute(&mut self, command: &Command, number: usize) {
        for part in self.plan(command, number).unwrap_or_default() {
            self.apply(&part);
        }
    }

    pub(super) fn apply(&mut self, part: &Part) {
        for (cell, value) in part {
            match value {
                Some(value) => self.0.insert(cell.clone(), value.clone()),
                None => self.0.remove(cell),
            };
        }
    }

    /// Returns whether an action's assumption is true.
    pub(super) fn confirms(&self, observation: &Observation) -> bool {
        let machine = |serial| self.all(Kind::Node).find(|id| self.attribute(*id, SERIAL) == Some(serial));
        match observation {
            Observation::Selected { machine: serial, by } => match (machine(serial), self.find(by)) {
                (Some(id), Ok(named)) => named == id || self.0.contains_key(&Cell::Member(id, named)),
                _ => false,
            },
            Observation::Value { machine: serial, value } => {
                machine(serial).is_some_and(|id| self.attribute(id, VALUE) == value.as_ref())
            }
            Observation::Unreserved { machine: serial } => {
                machine(serial).is_some_and(|id| self.reservations(id).next().is_none())
            }
            Observation::Permitted { user } => {
                self.0.keys().any(|cell| matches!(cell, Cell::Right(of, _) if of == user))
            }
        }
    }

    /// Returns what a member shows in this state.
    pub(super) fn facts(&self) -> Facts {
        self.0.iter().filter_map(|(cell, value)| self.fact(cell, value)).collect()
    }

    fn fact(&self, cell: &Cell, value: &Text) -> Option<(Text, Fact)> {
        let (id, fact) = match cell {
            Cell::Exists(_) => return None,
            Cell::Name(id) => (id, Fact::Exists),
            Cell::Attribute(id, name) => (id, Fact::Attribute(name.clone(), value.clone())),
            Cell::Tag(id, tag) => (id, Fact::Tag(tag.clone())),
            Cell::Member(node, group) => (node, Fact::InGroup(self.name(*group)?.clone())),
            Cell::Reservation(id, _) => (id, Fact::Reserved),
            Cell::Right(user, noderange) => return Some((user.clone(), Fact::Right(noderange.clone()))),
        };
        Some((self.name(*id)?.clone(), fact))
    }

    /// Returns the name of a node or group that exists.
    pub(super) fn name(&self, id: Id) -> Option<&Text> {
        self.0.get(&Cell::Exists(id))?;
        self.0.get(&Cell::Name(id))
    }

    pub(super) fn has_unique_names(&self) -> bool {
        let mut names = BTreeSet::new();
        self.existing().all(|id| names.insert(self.name(id)))
    }

    /// Returns the node or group with a name.
    ///
    /// # Errors
    /// [`Reason::NotFound`] if there is none.
    pub(super) fn find(&self, name: &Text) -> Result<Id, Reason> {
        self.existing().find(|id| self.0.get(&Cell::Name(*id)) == Some(name)).ok_or(Reason::NotFound)
    }

    pub(super) fn attribute(&self, id: Id, name: &str) -> Option<&Text> {
        self.0.get(&Cell::Attribute(id, name.into()))
    }

    fn existing(&self) -> impl Iterator<Item = Id> {
        // These cells are sorted first.
        self.0.keys().map_while(|cell| if let Cell::Exists(id) = cell { Some(*id) } else { None })
    }

    fn all(&self, kind: Kind) -> impl Iterator<Item = Id> {
        self.existing().filter(move |id| id.0 == kind)
    }

    fn members(&self, group: Id) -> impl Iterator<Item = Id> {
        self.all(Kind::Node).filter(move |node| self.0.contains_key(&Cell::Member(*node, group)))
    }

    fn reservations(&self, node: Id) -> impl Iterator<Item = &Cell> {
        self.0.keys().filter(move |cell| matches!(cell, Cell::Reservation(id, _) if *id == node))
    }

    fn require_free(&self, name: &Text) -> Result<(), Reason> {
        if self.find(name).is_ok() { Err(Reason::Exists) } else { Ok(()) }
    }

    fn select(&self, selection: &Selection) -> Result<Vec<Id>, Reason> {
        let nodes: Vec<_> = match selection {
            Selection::Names(names) => names.iter().map(|name| self.find(name)).collect::<Result<_, _>>()?,
            Selection::Group(group) => self.members(self.find(group)?).collect(),
            Selection::Matching(value) => {
                self.all(Kind::Node).filter(|node| self.attribute(*node, VALUE) == Some(value)).collect()
            }
        };
        if nodes.is_empty() { Err(Reason::NoMatch) } else { Ok(nodes) }
    }

    fn import(&self, node: &Text, new: Id, value: &Text) -> Part {
        let (id, mut part) = match self.find(node) {
            Ok(id) => (id, Vec::new()),
            Err(_) => (new, definition(new, node)),
        };
        part.push((Cell::Attribute(id, VALUE.into()), Some(value.clone())));
        part
    }
}

fn definition(id: Id, name: &Text) -> Part {
    vec![(Cell::Exists(id), Some(Text::default())), (Cell::Name(id), Some(name.clone()))]
}

fn edited(cell: Cell, edit: Edit) -> Part {
    vec![(cell, (edit == Edit::Add).then(Text::default))]
}
