//! Exposes the stored nodes, groups and attributes to noderange evaluation, and resolves the nodes of each group.
//!
//! A group contains the nodes that list it. A group with the attribute `noderange` is dynamic: its nodes are computed
//! from that expression on every request.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;

use collective_types::name::{GroupName, NodeName};

use super::derived::{Derivation, Texts};
use super::inheritance::{is_inherited, listed};
use super::{EVERYTHING, GROUPS, NODERANGE, Row, Source};
use crate::expression::has_braces;
use crate::noderange::{self, Comparison, NESTING_MAX, NoderangeError, NoderangeProblem, Universe};
use crate::schema;

/// How many nodes' values are read from memory before they are used.
const AT_ONCE: usize = 512;
/// How often a dynamic group may be left out of another one. Each time, groups are evaluated again, and the number of
/// ways in which they can include each other grows factorially.
const SKIPS_MAX: usize = 1_000;
/// Maximum total number of nodes in the evaluated dynamic groups that are kept for another use.
const EVALUATED_NODES_MAX: usize = 10_000_000;

/// The nodes and groups that a noderange can select.
///
/// Data that requires a scan of all nodes is collected once, when it is first needed.
pub struct Nodes<'a, S: Source + 'a> {
    source: &'a S,
    everything: Option<GroupName>,
    rows: OnceCell<Vec<(&'a NodeName, S::Row<'a>)>>,
    lists: OnceCell<Lists<'a>>,
    /// Dynamic groups under evaluation. Each one is needed by the one before it.
    evaluating: RefCell<Vec<GroupName>>,
    /// Whether a dynamic group was left out of the group under evaluation. Then other groups in it are incomplete.
    has_skipped: Cell<bool>,
    /// How often a dynamic group was left out of another one.
    skips: Cell<usize>,
    /// How deep dynamic groups are nested below the one under evaluation, as far as it has come.
    height: Cell<usize>,
    /// Dynamic groups that were evaluated, each with its height, which counts itself.
    evaluated: RefCell<BTreeMap<GroupName, (Vec<u32>, usize)>>,
    /// The total number of nodes in `evaluated`.
    evaluated_nodes: Cell<usize>,
    /// Whether the nodes of a static group were requested.
    has_listed: Cell<bool>,
    /// The nodes of every static group. One scan is faster for a single group, so this is built for the second.
    members: OnceCell<BTreeMap<GroupName, Vec<u32>>>,
    texts: Texts<'a>,
}

/// The lists of groups of the nodes. Many nodes have the same list.
struct Lists<'a> {
    /// The index of the list of each node.
    of: Vec<u32>,
    groups: Vec<Vec<GroupName>>,
    texts: BTreeMap<&'a str, u32>,
}

/// The compared attributes that a node with a certain list of groups inherits.
struct Inherited<'a> {
    values: Vec<(&'a str, &'a str)>,
    /// Whether a node without own values matches; none when that must be evaluated for each node.
    is_meant: Option<bool>,
}

impl<'a, S: Source> Nodes<'a, S> {
    /// Creates a view of a store.
    pub fn new(source: &'a S) -> Self {
        Self {
            source,
            everything: GroupName::new(EVERYTHING).ok(),
            rows: OnceCell::new(),
            lists: OnceCell::new(),
            evaluating: RefCell::default(),
            has_skipped: Cell::new(false),
            skips: Cell::new(0),
            height: Cell::new(0),
            evaluated: RefCell::default(),
            evaluated_nodes: Cell::new(0),
            has_listed: Cell::new(false),
            members: OnceCell::new(),
            texts: Texts::default(),
        }
    }

    fn rows(&self) -> &[(&'a NodeName, S::Row<'a>)] {
        self.rows.get_or_init(|| {
            let mut rows = Vec::with_capacity(self.source.nodes().size_hint().0);
            rows.extend(self.source.rows());
            rows
        })
    }

    fn lists(&self) -> &Lists<'a> {
        self.lists.get_or_init(|| {
            let mut lists = Lists { of: Vec::new(), groups: Vec::new(), texts: BTreeMap::new() };
            let mut last = ("", u32::MAX);
            self.each_own(GROUPS, |_, text| {
                let text = text.unwrap_or_default();
                if last.1 == u32::MAX || last.0 != text {
                    let new = lists.groups.len() as u32;
                    let place = *lists.texts.entry(text).or_insert(new);
                    if place == new {
                        lists.groups.push(listed(text));
                    }
                    last = (text, place);
                }
                lists.of.push(last.1);
            });
            lists
        })
    }

    /// Returns the nodes that list a group.
    fn listing(&self, group: &GroupName) -> Vec<u32> {
        if self.has_listed.replace(true) {
            return self.members().get(group).cloned().unwrap_or_default();
        }
        let lists = self.lists();
        let has: Vec<bool> = lists.groups.iter().map(|groups| groups.contains(group)).collect();
        (0_u32..).zip(&lists.of).filter(|(_, list)| has[**list as usize]).map(|(place, _)| place).collect()
    }

    fn members(&self) -> &BTreeMap<GroupName, Vec<u32>> {
        self.members.get_or_init(|| {
            let lists = self.lists();
            let mut of_list = vec![Vec::new(); lists.groups.len()];
            (0_u32..).zip(&lists.of).for_each(|(place, list)| of_list[*list as usize].push(place));
            let mut members: BTreeMap<GroupName, Vec<u32>> = BTreeMap::new();
            for (groups, places) in lists.groups.iter().zip(&of_list) {
                groups.iter().for_each(|group| members.entry(group.clone()).or_default().extend(places));
            }
            for places in members.values_mut() {
                places.sort();
                places.dedup();
            }
            members
        })
    }

    /// Returns the nodes of a dynamic group.
    fn dynamic_nodes(&self, group: &GroupName, text: &str) -> Result<Vec<u32>, NoderangeProblem> {
        let depth = self.evaluating.borrow().len();
        if let Some((known, height)) = self.evaluated.borrow().get(group) {
            self.height.set(self.height.get().max(*height));
            return if depth + height > NESTING_MAX { Err(NoderangeProblem::TooDeep) } else { Ok(known.clone()) };
        }
        let start = self.evaluating.borrow().iter().position(|above| above == group);
        if let Some(start) = start {
            let mut circle: Vec<String> = self.evaluating.borrow()[start..].iter().map(ToString::to_string).collect();
            circle.push(group.to_string());
            return Err(NoderangeProblem::Loop(circle));
        }
        if depth == NESTING_MAX {
            return Err(NoderangeProblem::TooDeep);
        }
        self.make_room(depth)?;
        let has_skipped = self.has_skipped.replace(false);
        let height_of_others = self.height.replace(0);
        self.evaluating.borrow_mut().push(group.clone());
        let found = noderange::parse(text).and_then(|parsed| noderange::places(&parsed, self));
        self.evaluating.borrow_mut().pop();
        let height = self.height.get() + 1;
        self.height.set(if found.is_ok() { height.max(height_of_others) } else { height_of_others });
        let mut nodes = found.map_err(|error| match error.problem {
            problem @ (NoderangeProblem::Loop(_)
            | NoderangeProblem::Group { .. }
            | NoderangeProblem::TooDeep
            | NoderangeProblem::Entangled) => problem,
            problem => NoderangeProblem::Group { group: group.to_string(), problem: Box::new(problem) },
        })?;
        nodes.sort_unstable();
        if !self.has_skipped.get() {
            self.evaluated_nodes.set(self.evaluated_nodes.get() + nodes.len());
            self.evaluated.borrow_mut().insert(group.clone(), (nodes.clone(), height));
        }
        self.has_skipped.set(has_skipped || self.has_skipped.get());
        Ok(nodes)
    }

    /// Limits the memory for evaluated groups before another one is evaluated, at this depth of nesting.
    fn make_room(&self, depth: usize) -> Result<(), NoderangeProblem> {
        // Forgetting groups within an outer one could take exponential time, so that gets half of the limit.
        if depth == 0 && self.evaluated_nodes.get() > EVALUATED_NODES_MAX / 2 {
            self.evaluated.borrow_mut().clear();
            self.evaluated_nodes.set(0);
        }
        if self.evaluated_nodes.get() > EVALUATED_NODES_MAX { Err(NoderangeProblem::TooMany) } else { Ok(()) }
    }

    /// Returns the nodes in the dynamic groups that match a comparison of groups, each with one of these groups.
    fn in_dynamic_groups(&self, comparison: &Comparison) -> Result<BTreeMap<u32, &'a str>, NoderangeProblem> {
        let mut found = BTreeMap::new();
        for group in self.source.groups() {
            let name = group.as_str();
            let Some(text) = self.source.group_attribute(group, NODERANGE).filter(|text| !text.is_empty()) else {
                continue;
            };
            if comparison.accepts([name, EVERYTHING]) == comparison.accepts([EVERYTHING]) {
                continue;
            }
            match self.dynamic_nodes(group, text) {
                Ok(nodes) => found.extend(nodes.into_iter().map(|place| (place, name))),
                Err(problem) if comparison.is_exact() => return Err(problem),
                // The noderange does not name this group, so its errors are ignored, including a cycle with the group
                // under evaluation.
                Err(_) => self.skip()?,
            }
        }
        Ok(found)
    }

    /// Notes that a dynamic group is left out.
    fn skip(&self) -> Result<(), NoderangeProblem> {
        self.has_skipped.set(true);
        if self.evaluating.borrow().is_empty() {
            return Ok(());
        }
        self.skips.set(self.skips.get() + 1);
        if self.skips.get() > SKIPS_MAX { Err(NoderangeProblem::Entangled) } else { Ok(()) }
    }

    /// Returns the nodes that a noderange selects, in its order. The names are those in memory: making a hundred
    /// thousand new ones takes longer than everything else.
    ///
    /// # Errors
    /// The same as [`noderange::expand`].
    pub fn select(&self, noderange: &noderange::Expression) -> Result<Vec<NodeName>, NoderangeError> {
        if let Some(names) = noderange::few(noderange, self) {
            return Ok(names.iter().filter_map(|name| NodeName::new(name).ok()).collect());
        }
        let places = noderange::select(noderange, self)?;
        Ok(places.into_iter().map(|place| self.rows()[place as usize].0.clone()).collect())
    }

    /// Returns the number of nodes of each group, including `everything`; 0 for an invalid dynamic group.
    pub fn sizes(&self) -> BTreeMap<GroupName, usize> {
        let groups = self.source.groups().chain(&self.everything);
        let size =
            |group: &GroupName| Universe::group(self, group.as_str()).ok().flatten().map_or(0, |nodes| nodes.len());
        groups.map(|group| (group.clone(), size(group))).collect()
    }

    /// Returns the compared attributes of the groups in a list. The first group takes precedence.
    fn inherited(&self, groups: &[GroupName], comparison: &Comparison) -> Inherited<'a> {
        let name = comparison.attribute();
        let mut values: Vec<(&str, &'a str)> = Vec::new();
        for group in groups.iter().chain(&self.everything) {
            for (found, value) in self.source.group_attributes(group) {
                let is_meant = is_inherited(found) && schema::matches(name, found);
                if is_meant && !values.iter().any(|(known, _)| *known == found) {
                    values.push((found, value));
                }
            }
        }
        let is_plain = values.iter().all(|(_, value)| !has_braces(value));
        let is_meant = is_plain.then(|| comparison.accepts(values.iter().map(|(_, value)| *value)));
        Inherited { values, is_meant }
    }

    /// Calls `take` with every node's own value of an attribute.
    ///
    /// Values are read from memory many at a time, and used after that. The processor then waits for several of them at
    /// once, which halves the time for a hundred thousand nodes.
    fn each_own(&self, attribute: &str, mut take: impl FnMut(u32, Option<&'a str>)) {
        let (mut near, mut values) = (<S::Row<'a> as Row<'a>>::Near::default(), Vec::with_capacity(AT_ONCE));
        let mut places = 0_u32..;
        for rows in self.rows().chunks(AT_ONCE) {
            values.clear();
            values.extend(rows.iter().map(|(_, row)| row.get_near(attribute, &mut near)));
            values.iter().zip(&mut places).for_each(|(value, place)| take(place, *value));
        }
    }

    /// Returns whether a node matches a comparison. `own` is its own value if one attribute is compared.
    fn matches(&self, comparison: &Comparison, place: u32, inherited: &Inherited<'a>, own: Option<&'a str>) -> bool {
        let place = place as usize;
        let (node, row) = &self.rows()[place];
        let name = comparison.attribute();
        let is_one = !name.contains('*');
        match own {
            Some(own) if !has_braces(own) => return comparison.accepts([own]),
            None if is_one && inherited.is_meant.is_some() => return inherited.is_meant == Some(true),
            _ => {}
        }
        let mut values: Vec<(&str, &'a str)> = Vec::new();
        if !is_one {
            row.each(&mut |found, value| {
                if is_inherited(found) && schema::matches(name, found) {
                    values.push((found, value));
                }
            });
        } else {
            values.extend(own.map(|value| (name, value)));
        }
        if let (true, Some(is_meant)) = (values.is_empty(), inherited.is_meant) {
            return is_meant;
        }
        let own = values.len();
        for (found, value) in &inherited.values {
            if !values[..own].iter().any(|(known, _)| known == found) {
                values.push((found, value));
            }
        }
        if values.iter().all(|(_, value)| !has_braces(value)) {
            return comparison.accepts(values.iter().map(|(_, value)| *value));
        }
        let raw = |name: &str| self.raw(place, name);
        let mut derivation = Derivation::new(node.as_str(), &raw, &self.texts);
        // A value that cannot be evaluated counts as not set.
        let worked_out: Vec<_> =
            values.iter().map(|(name, text)| derivation.value(name, text).unwrap_or_default()).collect();
        comparison.accepts(worked_out.iter().map(|value| &**value))
    }

    /// Returns the value that applies for a node, as it was typed.
    fn raw(&self, place: usize, name: &str) -> Option<&'a str> {
        let (_, row) = &self.rows()[place];
        if let Some(value) = row.get(name) {
            return Some(value);
        }
        let lists = self.lists();
        let groups = &lists.groups[lists.of[place] as usize];
        if !is_inherited(name) {
            return None;
        }
        groups.iter().chain(&self.everything).find_map(|group| self.source.group_attribute(group, name))
    }
}

impl<S: Source> Universe for Nodes<'_, S> {
    fn contains(&self, name: &str) -> bool {
        NodeName::new(name).is_ok_and(|node| self.source.node_exists(&node))
    }

    fn was_removed(&self, name: &str) -> bool {
        NodeName::new(name).is_ok_and(|node| self.source.was_removed(&node))
    }

    fn names(&self) -> Vec<&str> {
        match self.rows.get() {
            Some(rows) => rows.iter().map(|(name, _)| name.as_str()).collect(),
            // No attributes were needed yet, and usually none will be.
            None => self.source.nodes().map(NodeName::as_str).collect(),
        }
    }

    fn group(&self, name: &str) -> Result<Option<Vec<u32>>, NoderangeProblem> {
        if name == EVERYTHING {
            return Ok(Some((0..self.rows().len() as u32).collect()));
        }
        let Some(group) = GroupName::new(name).ok().filter(|group| self.source.group_exists(group)) else {
            return Ok(None);
        };
        let noderange = self.source.group_attribute(&group, NODERANGE).filter(|text| !text.is_empty());
        Ok(Some(match noderange {
            Some(text) => self.dynamic_nodes(&group, text)?,
            None => self.listing(&group),
        }))
    }

    fn compare(&self, comparison: &Comparison, is_wanted: &dyn Fn(u32) -> bool) -> Result<Vec<u32>, NoderangeProblem> {
        let name = comparison.attribute();
        let mut groups = self.source.groups().chain(&self.everything);
        let is_set = |group| self.source.group_attributes(group).any(|(found, _)| schema::matches(name, found));
        if name != GROUPS && !groups.any(is_set) {
            // No node inherits the attribute, so the groups do not matter.
            let nothing = Inherited { values: Vec::new(), is_meant: Some(comparison.accepts([])) };
            let mut found = Vec::new();
            self.each_own(name, |place, own| {
                if is_wanted(place) && self.matches(comparison, place, &nothing, own) {
                    found.push(place);
                }
            });
            return Ok(found);
        }
        let lists = self.lists();
        if name == GROUPS {
            let accepts = |groups: &[GroupName], more: &[&str]| {
                comparison.accepts(groups.iter().map(GroupName::as_str).chain(more.iter().copied()).chain([EVERYTHING]))
            };
            let has: Vec<bool> = lists.groups.iter().map(|groups| accepts(groups, &[])).collect();
            let dynamic = self.in_dynamic_groups(comparison)?;
            let fits = |place: u32, list: usize| match dynamic.get(&place) {
                Some(more) => accepts(&lists.groups[list], &[more]),
                None => has[list],
            };
            let places = (0_u32..).zip(&lists.of);
            let places = places.filter(|(place, list)| fits(*place, **list as usize) && is_wanted(*place));
            return Ok(places.map(|(place, _)| place).collect());
        }
        let inherited: Vec<_> = lists.groups.iter().map(|groups| self.inherited(groups, comparison)).collect();
        let mut found = Vec::new();
        self.each_own(name, |place, own| {
            let inherited = &inherited[lists.of[place as usize] as usize];
            if is_wanted(place) && self.matches(comparison, place, inherited, own) {
                found.push(place);
            }
        });
        Ok(found)
    }

    fn nearest(&self, name: &str) -> Option<String> {
        // Logs and alerts name a node with its domain.
        if let Some((host, _)) = name.split_once('.')
            && self.contains(host)
        {
            return Some(host.to_owned());
        }
        let nodes = self.rows().iter().map(|(node, _)| node.as_str());
        let others = self.source.groups().map(GroupName::as_str).chain(nodes).filter(|other| *other != name);
        schema::nearest_name(name, others).map(str::to_owned)
    }

    fn kind(&self) -> &'static str {
        "node or group"
    }
}
