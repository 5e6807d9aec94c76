//! Expands a noderange into names, from left to right. Internally each name is represented by its index.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use collective_types::name::natural_cmp;

use super::name_ranges::{Piece, count, each, position, range};
use super::syntax_hints::meant_as_range;
use super::{
    Atom, Expression, NAMES_MAX, NoderangeError, NoderangeProblem, Operator, Page, Selection, Step, Universe, WORK_MAX,
};

/// The word for all names, if nothing has this name. Users of Ansible and SLURM know it.
pub(super) const ALL: &str = "all";
/// The group of all names, for which the word stands.
pub(super) const EVERYTHING: &str = "everything";
/// Maximum number of names that are looked up one by one. For more, all names are listed first.
const FEW: usize = 256;
/// Maximum number of unknown names that a lenient expansion reports.
const UNKNOWN_MAX: usize = 100;
/// Maximum number of ranges that an expansion reports as [`Several`].
const RANGES_NOTED_MAX: usize = 1_000;

/// The result of an expansion that ignores names which do not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expansion {
    /// The names without duplicates, in the order of the expression.
    pub names: Vec<String>,
    /// The unknown names without duplicates, in the order of the expression.
    pub unknown: Vec<String>,
    /// The words that added names other than themselves.
    pub several: Vec<Several>,
}

/// A word in an expression that is not a name itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Several {
    /// The word, without the `@`.
    pub word: String,
    /// The interpretation of the word.
    pub meaning: Meaning,
}

/// The interpretation of a word that is not itself a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Meaning {
    /// A group, written `@rack1`.
    MarkedGroup,
    /// A group, written `rack1`.
    Group,
    /// A range, written `n1-n20`.
    Range,
}

/// Returns the names that an expression selects, in its order and without duplicates.
///
/// # Errors
/// [`NoderangeError`] at the first name that does not exist, at a range that runs backwards, or when there are more
/// than [`NAMES_MAX`] names.
pub fn expand(expression: &Expression, universe: &dyn Universe) -> Result<Vec<String>, NoderangeError> {
    resolve(expression, universe).map(|expansion| expansion.names)
}

/// Returns the names that an expression selects, and separately the unknown names.
///
/// # Errors
/// [`NoderangeError`] when there are more than [`NAMES_MAX`] names, or at a comparison when names have no attributes.
pub fn expand_lenient(expression: &Expression, universe: &dyn Universe) -> Result<Expansion, NoderangeError> {
    Evaluation::new(Some(universe), true).expansion(expression)
}

/// Returns the names that an expression selects, and the words in it that are not names themselves.
///
/// # Errors
/// The same as [`expand`].
pub fn resolve(expression: &Expression, universe: &dyn Universe) -> Result<Expansion, NoderangeError> {
    if let Some(names) = few(expression, universe) {
        return Ok(Expansion { names, ..Expansion::default() });
    }
    Evaluation::new(Some(universe), false).expansion(expression)
}

/// Returns the indices in the universe of the names that an expression selects, in its order. Unknown names are
/// ignored.
///
/// # Errors
/// The same as [`expand_lenient`].
pub fn places(expression: &Expression, universe: &dyn Universe) -> Result<Vec<u32>, NoderangeError> {
    Evaluation::new(Some(universe), true).all(expression)
}

/// Returns the indices in the universe of the names that an expression selects, in its order.
///
/// # Errors
/// The same as [`expand`].
pub fn select(expression: &Expression, universe: &dyn Universe) -> Result<Vec<u32>, NoderangeError> {
    Evaluation::new(Some(universe), false).all(expression)
}

/// Returns the names that are written in an expression, whether they exist or not. This is how new nodes are named.
///
/// Here `n1-n3` is a range. `n1-ib` is a name, because its ends do not match. `10-1-12-30` has no letters and is a name
/// too, because some machines are named after their addresses.
///
/// # Errors
/// [`NoderangeError`] at a range that runs backwards, at a group, a pattern or a condition, or when there are more than
/// [`NAMES_MAX`] names.
pub fn expand_names(expression: &Expression) -> Result<Vec<String>, NoderangeError> {
    Evaluation::new(None, false).expansion(expression).map(|expansion| expansion.names)
}

/// Returns whether [`expand_names`] takes a valid name for itself, and not for a range. It expands nothing.
pub fn is_one_new_name(name: &str) -> bool {
    matches!(range_of_new_names(name), Ok(None))
}

fn range_of_new_names(name: &str) -> Result<Option<Vec<Piece>>, NoderangeProblem> {
    let is_address = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
    if is_address { Ok(None) } else { range(name) }
}

/// Like [`expand_lenient`], for a small universe. Once a few names have been looked up, the existing names are tested
/// against each range instead, so the work does not depend on the size of the ranges.
pub(super) fn test_names(
    expression: &Expression,
    universe: &dyn Universe,
    reading: Reading,
) -> Result<Expansion, NoderangeError> {
    Evaluation { lookups_left: Some(FEW), reading, ..Evaluation::new(Some(universe), true) }.expansion(expression)
}

/// What the words of an expression can refer to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    /// Names and groups.
    Full,
    /// Only names, as in [`expand_names`]. Patterns and conditions are errors.
    Spelled,
}

/// Returns the names if there are few and all exist. Most commands concern one node of very many.
pub fn few(expression: &Expression, universe: &dyn Universe) -> Option<Vec<String>> {
    let Selection { steps, page: None } = &expression.selection else { return None };
    let mut left = FEW;
    for step in steps {
        let Step { operator: Operator::Union, atom: Atom::Names { is_group: false, pieces, .. }, .. } = step else {
            return None;
        };
        left = left.checked_sub(count(pieces))?;
    }
    let (mut names, mut known) = (Vec::new(), BTreeSet::new());
    for step in steps {
        let Atom::Names { pieces, .. } = &step.atom else { return None };
        let all_exist = each(pieces, &mut String::new(), &mut |name| {
            if !universe.contains(name) {
                return Err(());
            }
            if known.insert(name.to_owned()) {
                names.push(name.to_owned());
            }
            Ok(())
        });
        all_exist.ok()?;
    }
    Some(names)
}

/// Names without duplicates, in the order in which they were added.
#[derive(Default)]
struct Set {
    order: Vec<u32>,
    /// The position of each name in `order`, from 1; 0 for a name that is not in the set.
    since: Vec<u32>,
    length: usize,
}

impl Set {
    fn contains(&self, name: u32) -> bool {
        self.since.get(name as usize).is_some_and(|since| *since > 0)
    }

    fn insert(&mut self, name: u32) -> Result<(), NoderangeProblem> {
        if self.contains(name) {
            return Ok(());
        }
        if self.length == NAMES_MAX {
            return Err(NoderangeProblem::TooMany);
        }
        if self.since.len() <= name as usize {
            self.since.resize((name as usize + 1).max(2 * self.since.len()), 0);
        }
        self.order.push(name);
        self.since[name as usize] = self.order.len() as u32;
        self.length += 1;
        Ok(())
    }

    fn remove(&mut self, name: u32) {
        if self.contains(name) {
            self.since[name as usize] = 0;
            self.length -= 1;
        }
    }

    fn into_names(self) -> Vec<u32> {
        let Self { order, since, .. } = self;
        let is_last = |(place, name): &(usize, u32)| since[*name as usize] as usize == place + 1;
        order.into_iter().enumerate().filter(is_last).map(|(_, name)| name).collect()
    }
}

/// Names stored one after another in one text. Copying a hundred thousand names takes less time than comparing them
/// where they are scattered in memory.
#[derive(Default)]
struct Names {
    text: String,
    /// The end of each name.
    ends: Vec<u32>,
}

impl Names {
    fn of(names: &[&str]) -> Self {
        let mut all = Self { text: String::new(), ends: Vec::with_capacity(names.len()) };
        all.text.reserve(names.iter().map(|name| name.len()).sum());
        for name in names {
            all.text.push_str(name);
            all.ends.push(all.text.len() as u32);
        }
        all
    }

    fn len(&self) -> usize {
        self.ends.len()
    }

    fn get(&self, place: usize) -> &str {
        let start = if place == 0 { 0 } else { self.ends[place - 1] };
        &self.text[start as usize..self.ends[place] as usize]
    }

    fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.len()).map(|place| self.get(place))
    }

    /// Returns the index of a name, which probably is `expected`.
    fn find(&self, name: &str, expected: usize) -> Option<usize> {
        if expected < self.len() && self.get(expected) == name {
            return Some(expected);
        }
        let (mut from, mut to) = (0, self.len());
        while from < to {
            let middle = from.midpoint(to);
            match natural_cmp(self.get(middle), name) {
                Ordering::Less => from = middle + 1,
                Ordering::Equal => return Some(middle),
                Ordering::Greater => to = middle,
            }
        }
        None
    }
}

/// Expands single terms of expressions, and lists the names of the universe only once for all of them.
pub(super) struct Terms<'u>(Evaluation<'u>);

impl<'u> Terms<'u> {
    pub(super) fn new(universe: &'u dyn Universe) -> Self {
        Self(Evaluation::new(Some(universe), true))
    }

    /// Returns the number of all names.
    pub(super) fn total(&self) -> usize {
        self.0.names.len()
    }

    /// Returns whether the contents of parentheses select no node.
    pub(super) fn is_empty(&mut self, selection: &Selection) -> bool {
        let found = self.0.select(selection, false);
        let has_unknown_names = !std::mem::take(&mut self.0.unknown).is_empty();
        self.0.take_several();
        // Unknown names have their own report.
        !has_unknown_names && found.is_ok_and(|found| found.is_empty())
    }

    /// Returns what a term selects by itself.
    pub(super) fn evaluate(&mut self, atom: &Atom) -> Result<TermMatches, NoderangeProblem> {
        let found = self.0.find(atom, Operator::Union, &Set::default(), true);
        let unknown = std::mem::take(&mut self.0.unknown);
        let several = self.0.take_several();
        Ok(TermMatches { count: found?.len(), unknown, several })
    }
}

/// What one term selects.
pub(super) struct TermMatches {
    pub(super) count: usize,
    pub(super) unknown: Vec<String>,
    pub(super) several: Vec<Several>,
}

/// The state of an expansion.
struct Evaluation<'u> {
    universe: Option<&'u dyn Universe>,
    lenient: bool,
    reading: Reading,
    /// How many more names of ranges are looked up one by one; none for all of them.
    lookups_left: Option<usize>,
    /// Every name of the universe, in natural order.
    names: Names,
    /// The index after the last name that was found, because ranges usually follow the order of the names.
    next: usize,
    /// The names written so far, if there is no universe.
    spelt: Vec<Rc<str>>,
    places: BTreeMap<Rc<str>, u32>,
    unknown: Vec<String>,
    /// The removed nodes that the expression adds and has not excluded yet, each with the position of its part.
    gaps: Vec<(String, usize)>,
    /// How much of the expression's text is left at the current part.
    left: usize,
    several: Vec<Several>,
    /// The words in `several`, which has each of them once.
    noted: BTreeSet<(String, Meaning)>,
    work: usize,
}

impl<'u> Evaluation<'u> {
    fn new(universe: Option<&'u dyn Universe>, lenient: bool) -> Self {
        Self {
            universe,
            lenient,
            reading: Reading::Full,
            lookups_left: None,
            names: universe.map(|universe| Names::of(&universe.names())).unwrap_or_default(),
            next: 0,
            spelt: Vec::new(),
            places: BTreeMap::new(),
            unknown: Vec::new(),
            gaps: Vec::new(),
            left: 0,
            several: Vec::new(),
            noted: BTreeSet::new(),
            work: 0,
        }
    }

    fn expansion(mut self, expression: &Expression) -> Result<Expansion, NoderangeError> {
        let places = self.all(expression)?;
        let names = places.into_iter().map(|place| self.name(place).to_owned()).collect();
        Ok(Expansion { names, unknown: self.unknown, several: self.several })
    }

    fn all(&mut self, expression: &Expression) -> Result<Vec<u32>, NoderangeError> {
        let at = |(left, problem)| NoderangeError::new(&expression.text, expression.text.len() - left, problem);
        let selected = self.select(&expression.selection, true).map_err(at)?;
        if let Some(((name, left), universe)) = self.gaps.first().cloned().zip(self.universe) {
            self.miss(&name, universe.kind()).map_err(|problem| at((left, problem)))?;
        }
        Ok(selected)
    }

    fn name(&self, place: u32) -> &str {
        match self.universe {
            Some(_) => self.names.get(place as usize),
            None => &self.spelt[place as usize],
        }
    }

    /// Returns the names in a selection. `is_added` is whether it adds names to the result.
    fn select(&mut self, selection: &Selection, is_added: bool) -> Result<Vec<u32>, (usize, NoderangeProblem)> {
        let mut set = Set::default();
        for Step { operator, left, atom, .. } in &selection.steps {
            let is_added = is_added && *operator != Operator::Exclude;
            self.left = *left;
            let found = match atom {
                Atom::Parentheses(inner) => self.select(inner, is_added)?,
                _ => self.find(atom, *operator, &set, is_added).map_err(|problem| (*left, problem))?,
            };
            self.apply(&mut set, *operator, &found).map_err(|problem| (*left, problem))?;
        }
        let names = set.into_names();
        Ok(match selection.page {
            Some(page) => self.page(names, page),
            None => names,
        })
    }

    fn apply(&mut self, set: &mut Set, operator: Operator, found: &[u32]) -> Result<(), NoderangeProblem> {
        match operator {
            Operator::Union => found.iter().try_for_each(|name| set.insert(*name)),
            Operator::Exclude => {
                found.iter().for_each(|name| set.remove(*name));
                Ok(())
            }
            Operator::Intersect => {
                self.spend(set.order.len())?;
                let mut is_found = vec![false; set.since.len()];
                found.iter().for_each(|name| is_found.get_mut(*name as usize).into_iter().for_each(|is| *is = true));
                let others: Vec<u32> = set.order.iter().copied().filter(|name| !is_found[*name as usize]).collect();
                others.into_iter().for_each(|name| set.remove(name));
                Ok(())
            }
        }
    }

    /// Returns the names in one part. Conditions are checked only for names that can affect the result.
    fn find(
        &mut self,
        atom: &Atom,
        operator: Operator,
        set: &Set,
        is_added: bool,
    ) -> Result<Vec<u32>, NoderangeProblem> {
        let matters = |place: u32| operator == Operator::Union || set.contains(place);
        let needs_universe = || {
            NoderangeProblem::syntax(
                "new names must be listed explicitly; conditions and patterns only select existing ones",
            )
        };
        match atom {
            Atom::All | Atom::Pattern(_) | Atom::Comparison(_) | Atom::Names { is_group: true, .. }
                if self.reading == Reading::Spelled =>
            {
                Err(needs_universe())
            }
            Atom::Names { is_group, pieces, .. } => {
                let mut found = Vec::new();
                let is_complete =
                    self.visit(pieces, |this, name| this.look_up(name, *is_group, is_added, &mut found))?;
                if !is_complete && !is_group {
                    found.extend(self.existing_among(pieces));
                }
                Ok(found)
            }
            Atom::All => {
                self.universe.ok_or_else(needs_universe)?;
                Ok((0..self.names.len() as u32).collect())
            }
            Atom::Pattern(pattern) => {
                self.universe.ok_or_else(needs_universe)?;
                let places = (0_u32..).zip(self.names.iter());
                Ok(places
                    .filter(|(place, name)| matters(*place) && pattern.fits(name))
                    .map(|(place, _)| place)
                    .collect())
            }
            Atom::Comparison(comparison) => self.universe.ok_or_else(needs_universe)?.compare(comparison, &matters),
            Atom::Parentheses(_) => Ok(Vec::new()),
        }
    }

    /// Calls `look_up` with the names of a term, as long as lookups are left. Returns whether those were all of them.
    fn visit(
        &mut self,
        pieces: &[Piece],
        mut look_up: impl FnMut(&mut Self, &str) -> Result<(), NoderangeProblem>,
    ) -> Result<bool, NoderangeProblem> {
        // One name costs no more than its text, and may be a group.
        let is_range = count(pieces) > 1;
        let outcome = each(pieces, &mut String::new(), &mut |name| {
            if is_range && let Some(left) = &mut self.lookups_left {
                *left = left.checked_sub(1).ok_or(None)?;
            }
            look_up(self, name).map_err(Some)
        });
        match outcome {
            Ok(()) => Ok(true),
            Err(None) => Ok(false),
            Err(Some(problem)) => Err(problem),
        }
    }

    /// Returns the existing names that a term produces, in its order, without expanding it.
    fn existing_among(&self, pieces: &[Piece]) -> Vec<u32> {
        let places = (0_u32..).zip(self.names.iter());
        let mut found: Vec<_> = places.filter_map(|(place, name)| Some((position(pieces, name)?, place))).collect();
        found.sort_unstable();
        found.into_iter().map(|(_, place)| place).collect()
    }

    /// Looks up one name: as an exact name, a group or a range.
    fn look_up(
        &mut self,
        name: &str,
        is_group: bool,
        is_added: bool,
        found: &mut Vec<u32>,
    ) -> Result<(), NoderangeProblem> {
        self.spend(1)?;
        let Some(universe) = self.universe else { return self.spell(name, is_group, found) };
        if is_group {
            if !self.take_group(name, found)? {
                return self.miss(name, "group");
            }
            self.note(is_added, name, Meaning::MarkedGroup);
            return Ok(());
        }
        if let Some(place) = self.place(name) {
            found.push(place);
            return Ok(());
        }
        if self.take_group(name, found)? {
            self.note(is_added, name, Meaning::Group);
            return Ok(());
        }
        let pieces = match range(name) {
            Ok(Some(pieces)) => pieces,
            Ok(None) if name == ALL && self.reading == Reading::Full => {
                self.note(is_added, EVERYTHING, Meaning::Group);
                found.extend(0..self.names.len() as u32);
                return self.spend(self.names.len());
            }
            _ if universe.was_removed(name) => return self.take_removed(name, is_added),
            Err(problem) if !self.lenient => return Err(problem),
            Ok(None) | Err(_) => return self.miss(name, universe.kind()),
        };
        self.note(is_added, name, Meaning::Range);
        let is_complete = self.visit(&pieces, |this, name| {
            this.spend(1)?;
            if let Some(place) = this.place(name) {
                found.push(place);
                Ok(())
            } else if this.take_group(name, found)? {
                Ok(())
            } else if universe.was_removed(name) {
                this.take_removed(name, is_added)
            } else {
                this.miss(name, universe.kind())
            }
        })?;
        if !is_complete {
            found.extend(self.existing_among(&pieces));
        }
        Ok(())
    }

    /// Handles the name of a removed node. Adding it is an error only if no later part excludes it, as in `n[1-9],-n5`.
    fn take_removed(&mut self, name: &str, is_added: bool) -> Result<(), NoderangeProblem> {
        if !is_added {
            self.spend(self.gaps.len())?;
            self.gaps.retain(|(gap, _)| gap != name);
        } else if self.lenient {
            self.miss(name, "node")?;
        } else {
            self.gaps.push((name.to_owned(), self.left));
        }
        Ok(())
    }

    /// Adds a name that need not exist.
    fn spell(&mut self, name: &str, is_group: bool, found: &mut Vec<u32>) -> Result<(), NoderangeProblem> {
        if is_group {
            return Err(NoderangeProblem::syntax("a new name cannot begin with @"));
        }
        let pieces = range_of_new_names(name)?;
        self.spend(pieces.as_deref().map_or(0, count))?;
        let mut take = |name: &str| {
            let name = Rc::<str>::from(name);
            let new = self.spelt.len() as u32;
            let place = *self.places.entry(Rc::clone(&name)).or_insert(new);
            if place == new {
                self.spelt.push(name);
            }
            found.push(place);
            // Allow twice the limit, because excluded names are counted too.
            if self.spelt.len() > 2 * NAMES_MAX { Err(NoderangeProblem::TooMany) } else { Ok(()) }
        };
        match pieces {
            Some(pieces) => each(&pieces, &mut String::new(), &mut take),
            None => take(name),
        }
    }

    /// Returns the index of an existing name.
    fn place(&mut self, name: &str) -> Option<u32> {
        let place = self.names.find(name, self.next)?;
        self.next = place + 1;
        Some(place as u32)
    }

    /// Adds the nodes of a group. Returns whether the group exists.
    fn take_group(&mut self, name: &str, found: &mut Vec<u32>) -> Result<bool, NoderangeProblem> {
        if self.reading == Reading::Spelled {
            return Ok(false);
        }
        let Some(nodes) = self.universe.map_or(Ok(None), |universe| universe.group(name))? else { return Ok(false) };
        self.spend(nodes.len())?;
        found.extend(nodes);
        Ok(true)
    }

    /// Records that a word adds names other than itself.
    fn note(&mut self, is_added: bool, word: &str, meaning: Meaning) {
        // Brackets can produce any number of ranges, but only as many groups as exist.
        let has_room = meaning != Meaning::Range || self.several.len() < RANGES_NOTED_MAX;
        if is_added && has_room && self.noted.insert((word.to_owned(), meaning)) {
            self.several.push(Several { word: word.to_owned(), meaning });
        }
    }

    fn take_several(&mut self) -> Vec<Several> {
        self.noted.clear();
        std::mem::take(&mut self.several)
    }

    fn miss(&mut self, name: &str, kind: &'static str) -> Result<(), NoderangeProblem> {
        let cut: String = name.chars().take(80).collect();
        if !self.lenient {
            let nearest = || self.universe.and_then(|universe| universe.nearest(&cut));
            let nearest = meant_as_range(&cut).or_else(nearest);
            return Err(NoderangeProblem::Unknown { name: cut, kind, nearest });
        }
        if self.unknown.len() < UNKNOWN_MAX && !self.unknown.contains(&cut) {
            self.unknown.push(cut);
        }
        Ok(())
    }

    /// Returns one page of names. The order ignores case; otherwise `N7` would come before `a1`.
    fn page(&self, mut names: Vec<u32>, page: Page) -> Vec<u32> {
        let has_capitals = |place: &u32| self.name(*place).bytes().any(|byte| byte.is_ascii_uppercase());
        if self.universe.is_some() && !names.iter().any(has_capitals) {
            names.sort_unstable();
        } else {
            let small = |place: &u32| self.name(*place).to_ascii_lowercase();
            let mut keyed: Vec<_> = names.into_iter().map(|place| (small(&place), place)).collect();
            keyed.sort_by(|(a, x), (b, y)| natural_cmp(a, b).then_with(|| natural_cmp(self.name(*x), self.name(*y))));
            names = keyed.into_iter().map(|(_, place)| place).collect();
        }
        names.into_iter().skip(page.skip).take(page.limit.unwrap_or(usize::MAX)).collect()
    }

    fn spend(&mut self, names: usize) -> Result<(), NoderangeProblem> {
        self.work = self.work.saturating_add(names);
        if self.work > WORK_MAX { Err(NoderangeProblem::TooMany) } else { Ok(()) }
    }
}
