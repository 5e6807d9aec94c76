//! Finds the terms of a noderange that should keep nodes out of the selection, but match none.
//!
//! A mistake in most terms selects fewer nodes. It selects more in a term after `,-`, and in a comparison that holds
//! for nodes without the attribute, such as `custom.owner!=physics`. Two such negations cancel out.

use std::collections::BTreeSet;
use std::fmt;

use collective_types::name::GroupName;

use super::evaluate::{TermMatches, Terms};
use super::name_ranges::{count, each};
use super::{Atom, Comparison, Expression, Operator, Selection, Universe, few, parse};
use crate::attributes::{self, GROUPS, NODERANGE, Nodes, Row, Scan, Source};
use crate::schema;

/// Maximum number of likely slips, and of other terms, that are reported for one noderange. Those with
/// [`Cause::WrongCase`] have no limit.
const REPORTED_MAX: usize = 10;
/// Maximum number of names in a term that are looked up one by one.
const LOOKUPS_MAX: usize = 256;
/// Maximum number of characters of a term that a message shows, and of a value for which a near match is searched.
const TERM_CHARS_MAX: usize = 100;

/// A term that probably keeps fewer nodes out than its author meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unmatched {
    /// The term as it was typed, without its operator.
    pub term: String,
    /// The dynamic group whose noderange contains it.
    pub group: Option<GroupName>,
    /// What is wrong with it.
    pub cause: Cause,
}

/// Why a term is reported.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Cause {
    /// Its attribute exists only with this other spelling.
    #[display("excludes no node, because the attribute is spelled {_0}")]
    WrongCase(String),
    /// Its attribute also exists with this other spelling.
    #[display("ignores the values of {_0}, which differs in letter case")]
    MixedCase(String),
    /// It names a node or group that does not exist, other than a node that was removed.
    #[display("does not exclude {name}, which is not a node or group{}", did_you_mean(nearest.as_deref()))]
    UnknownName {
        /// The first such name.
        name: String,
        /// The most similar name that exists.
        nearest: Option<String>,
    },
    /// Its brackets exclude this item, which they do not contain.
    #[display("excludes {_0}, which is not in the range before it")]
    OutsideBrackets(String),
    /// Its value looks like a range.
    #[display("excludes no node; a value is compared as text, so for several values write NAME=~PATTERN")]
    LiteralValue,
    /// No node matches it now. It contains a similar attribute or value, if one exists.
    #[display("excludes no node{}", did_you_mean(_0.as_deref()))]
    NoMatch(Option<String>),
}

impl Cause {
    /// Returns whether a name in the term is wrong, whatever the values of the nodes are.
    pub const fn is_wrong_name(&self) -> bool {
        matches!(self, Self::WrongCase(_) | Self::UnknownName { .. })
    }

    /// Returns whether anything points to a typing mistake. A term that merely matches no node may well be right, such
    /// as `custom.broken=yes` while nothing is broken.
    pub const fn is_likely_slip(&self) -> bool {
        !matches!(self, Self::NoMatch(None))
    }
}

fn did_you_mean(nearest: Option<&str>) -> String {
    nearest.map(|nearest| format!("; did you mean {nearest}?")).unwrap_or_default()
}

impl fmt::Display for Unmatched {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.group {
            Some(group) => write!(formatter, "the term {} of the dynamic group {group} {}", self.term, self.cause),
            None => write!(formatter, "the term {} {}", self.term, self.cause),
        }
    }
}

/// Returns false if a noderange has no term that keeps nodes out. It does not parse, because patterns take long.
pub fn may_exclude(text: &str) -> bool {
    text.contains(['=', '!']) || has_minus(text)
}

/// Returns false if a noderange has no excluding term that names an attribute.
pub fn may_exclude_by_attribute(text: &str) -> bool {
    text.contains('!') || (text.contains('=') && has_minus(text))
}

fn has_minus(text: &str) -> bool {
    text.split(',').skip(1).any(|term| term.trim_start().starts_with('-'))
}

/// Returns the noderange of a group, if it is dynamic.
pub fn noderange_of<'a>(source: &'a impl Source, group: &GroupName) -> Option<&'a str> {
    source.group_attribute(group, NODERANGE).filter(|text| !text.is_empty())
}

/// Returns whether it is evident, without reading all nodes, that [`unmatched`] finds nothing in a noderange.
pub fn cannot_exclude(source: &impl Source, text: &str) -> bool {
    match GroupName::new(text) {
        Ok(name) => noderange_of(source, &name).is_none(),
        Err(_) => !may_exclude(text) && !has_dynamic_groups(source),
    }
}

/// Returns the unmatched terms of a noderange, and of the dynamic groups that it names. Errors, such as an unknown name
/// in the noderange itself, are left to its evaluation.
pub fn unmatched(source: &impl Source, text: &str) -> Vec<Unmatched> {
    if cannot_exclude(source, text) {
        return Vec::new();
    }
    let Ok(expression) = parse(text) else { return Vec::new() };
    let nodes = Nodes::new(source);
    if !has_minus(text) && few(&expression, &nodes).is_some() {
        return Vec::new();
    }
    let mut search = Search::new(source, &nodes);
    search.visit(&expression, &expression.selection, None, false);
    search.finish()
}

/// Returns the terms of all dynamic groups that have a [wrong name](Cause::is_wrong_name).
pub fn wrong_names_in_groups(source: &impl Source) -> Vec<Unmatched> {
    let nodes = Nodes::new(source);
    // Every removal and rename asks this, and the search reads all nodes.
    let mut noderanges = source.groups().filter_map(|group| parse(noderange_of(source, group)?).ok());
    if noderanges.all(|noderange| has_right_names(source, &nodes, &noderange.selection)) {
        return Vec::new();
    }

    let mut found = Vec::new();
    for group in source.groups().filter(|group| noderange_of(source, group).is_some_and(may_exclude)) {
        let mut search = Search::new(source, &nodes);
        search.only_wrong_names = true;
        search.enqueue(group.as_str(), false);
        for term in search.finish() {
            if !found.contains(&term) {
                found.push(term);
            }
        }
    }
    found
}

/// Returns whether it is evident, without reading all nodes, that a selection has no wrong name.
fn has_right_names(source: &impl Source, nodes: &dyn Universe, selection: &Selection) -> bool {
    let is_group = |name: &str| GroupName::new(name).is_ok_and(|group| attributes::group_exists(source, &group));
    selection.steps.iter().all(|step| match &step.atom {
        Atom::All | Atom::Pattern(_) => true,
        Atom::Parentheses(inner) => has_right_names(source, nodes, inner),
        Atom::Comparison(comparison) => {
            comparison.group().is_none_or(is_group) && !may_have_other_case(source, comparison.attribute())
        }
        Atom::Names { is_group: is_marked, pieces, .. } => {
            let exists =
                |name: &str| is_group(name) || (!is_marked && (nodes.contains(name) || nodes.was_removed(name)));
            count(pieces) <= LOOKUPS_MAX
                && each(pieces, &mut String::new(), &mut |name| if exists(name) { Ok(()) } else { Err(()) }).is_ok()
        }
    })
}

/// Returns false if no attribute matches a name or pattern only in another letter case.
fn may_have_other_case(source: &impl Source, typed: &str) -> bool {
    let pattern = typed.to_ascii_lowercase();
    let is_other = |name: &str| !schema::matches(typed, name) && schema::matches(&pattern, &name.to_ascii_lowercase());
    !has_fixed_spelling(typed) && source.may_have_attribute(&is_other)
}

/// Returns whether any group is dynamic.
pub fn has_dynamic_groups(source: &impl Source) -> bool {
    source.groups().any(|group| noderange_of(source, group).is_some())
}

/// Returns the stored spelling of an attribute that exists solely in another letter case.
pub fn sole_other_case<'a>(source: &'a impl Source, name: &str) -> Option<&'a str> {
    if has_fixed_spelling(name) || source.rows().any(|(_, row)| row.get(name).is_some()) {
        return None;
    }
    let names = attribute_names(source, |other| other.eq_ignore_ascii_case(name));
    if names.contains(name) { None } else { names.first().copied() }
}

fn has_fixed_spelling(name: &str) -> bool {
    schema::DEFINITIONS.iter().any(|definition| definition.name == name)
}

/// Returns the wanted names among the attributes that any node or group has.
fn attribute_names(source: &impl Source, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for (_, row) in source.rows() {
        row.each(&mut |name, _| {
            if is_wanted(name) {
                names.insert(name);
            }
        });
    }
    for group in source.groups() {
        names.extend(source.group_attributes(group).map(|(name, _)| name).filter(|name| is_wanted(name)));
    }
    names
}

fn is_public(attribute: &str) -> bool {
    !schema::is_sealed(attribute) && !schema::is_internal(attribute)
}

/// A dynamic group that a noderange includes or excludes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct GroupUse {
    group: GroupName,
    is_excluded: bool,
}

struct Search<'a, S> {
    source: &'a S,
    universe: &'a dyn Universe,
    terms: Terms<'a>,
    only_wrong_names: bool,
    pending: Vec<GroupUse>,
    seen: BTreeSet<GroupUse>,
    found: Vec<Unmatched>,
}

impl<'a, S: Source> Search<'a, S> {
    fn new(source: &'a S, universe: &'a dyn Universe) -> Self {
        Self {
            source,
            universe,
            terms: Terms::new(universe),
            only_wrong_names: false,
            pending: Vec::new(),
            seen: BTreeSet::new(),
            found: Vec::new(),
        }
    }

    fn finish(mut self) -> Vec<Unmatched> {
        while let Some(GroupUse { group, is_excluded }) = self.pending.pop() {
            if let Some(Ok(expression)) = noderange_of(self.source, &group).map(parse) {
                self.visit(&expression, &expression.selection, Some(&group), is_excluded);
            }
        }
        self.found
    }

    fn enqueue(&mut self, name: &str, is_excluded: bool) {
        let Ok(group) = GroupName::new(name) else { return };
        let usage = GroupUse { group, is_excluded };
        if self.seen.insert(usage.clone()) {
            self.pending.push(usage);
        }
    }

    fn visit(&mut self, expression: &Expression, selection: &Selection, group: Option<&GroupName>, is_excluded: bool) {
        for step in &selection.steps {
            let is_excluded = is_excluded != (step.operator == Operator::Exclude);
            let slips = self.found.iter().filter(|found| found.cause.is_likely_slip()).count();
            let has_room = slips < REPORTED_MAX;
            let cause = match &step.atom {
                Atom::Parentheses(inner) => {
                    let reported = self.found.len();
                    self.visit(expression, inner, group, is_excluded);
                    // Each term of `-(storage@rack=r3)` may match nodes, although their intersection is empty.
                    let is_suspect = is_excluded && has_room && !self.only_wrong_names && self.found.len() == reported;
                    (is_suspect && inner.is_narrowed() && self.terms.is_empty(inner)).then_some(Cause::NoMatch(None))
                }
                Atom::Comparison(comparison) => self.check_comparison(comparison, is_excluded),
                atom if has_room => self.check_names(atom, is_excluded, group.is_some()),
                _ => None,
            };
            let Some(cause) = cause else { continue };
            // Notes have a limit of their own, so that many empty groups cannot hide a slip behind them.
            let has_room = if cause.is_likely_slip() { has_room } else { self.found.len() - slips < REPORTED_MAX };
            let is_wanted = has_room && (cause.is_wrong_name() || !self.only_wrong_names);
            // A refusal depends on a wrong case, so it must be found behind any number of other terms.
            if is_wanted || matches!(cause, Cause::WrongCase(_)) {
                let text = &expression.text[expression.text.len() - step.left..][..step.length];
                let term = text.trim().chars().take(TERM_CHARS_MAX).collect();
                self.found.push(Unmatched { term, group: group.cloned(), cause });
            }
        }
    }

    fn check_names(&mut self, atom: &Atom, is_excluded: bool, is_in_group: bool) -> Option<Cause> {
        let TermMatches { count, unknown, several } = self.terms.evaluate(atom).ok()?;
        for found in several {
            self.enqueue(&found.word, is_excluded);
        }
        if !is_excluded {
            let Atom::Names { idle_exclusions, .. } = atom else { return None };
            return Some(Cause::OutsideBrackets(idle_exclusions.first()?.chars().take(TERM_CHARS_MAX).collect()));
        }
        match unknown.iter().find(|name| !self.universe.was_removed(name)) {
            Some(name) => is_in_group.then(|| self.unknown_name(name)),
            None => (count == 0 && unknown.is_empty()).then_some(Cause::NoMatch(None)),
        }
    }

    fn unknown_name(&self, name: &str) -> Cause {
        let name: String = name.chars().take(TERM_CHARS_MAX).collect();
        Cause::UnknownName { nearest: self.universe.nearest(&name), name }
    }

    fn check_comparison(&mut self, comparison: &Comparison, is_excluded: bool) -> Option<Cause> {
        let accepts_unset = comparison.accepts([]);
        // Whether the term selects the nodes that lack the attribute. After a mistake, all nodes do.
        let widens = accepts_unset != is_excluded;
        if let Some(group) = comparison.group() {
            self.enqueue(group, widens);
            if widens && !GroupName::new(group).is_ok_and(|group| attributes::group_exists(self.source, &group)) {
                return Some(self.unknown_name(group));
            }
        }
        if !widens {
            return None;
        }
        if let Some(cause) = self.check_case(comparison, is_excluded || comparison.is_negated()) {
            return Some(cause);
        }
        if self.only_wrong_names {
            return None;
        }
        let count = self.universe.compare(comparison, &|_| true).ok()?.len();
        let count_if_unset = if accepts_unset { self.terms.total() } else { 0 };
        (count == count_if_unset).then(|| self.explain(comparison))
    }

    fn check_case(&self, comparison: &Comparison, is_exclusion: bool) -> Option<Cause> {
        let typed = comparison.attribute();
        if !may_have_other_case(self.source, typed) {
            return None;
        }
        let pattern = typed.contains('*').then(|| typed.to_ascii_lowercase());
        let names = attribute_names(self.source, |name| match &pattern {
            Some(pattern) => is_public(name) && schema::matches(pattern, &name.to_ascii_lowercase()),
            None => name.eq_ignore_ascii_case(typed),
        });
        let other = names.iter().copied().find(|name| !schema::matches(typed, name))?.to_owned();
        let exists = names.iter().any(|name| schema::matches(typed, name));
        Some(if is_exclusion && !exists { Cause::WrongCase(other) } else { Cause::MixedCase(other) })
    }

    /// Searches for the attribute or the value that was probably meant.
    fn explain(&self, comparison: &Comparison) -> Cause {
        let typed = comparison.attribute();
        let mut scan = Scan::new(self.source, |name| is_public(name) && schema::matches(typed, name));
        let mut values = BTreeSet::new();
        for node in self.source.nodes() {
            values.extend(scan.read(node, self.source.node_attributes(node)).iter().map(|(_, value)| value.clone()));
        }
        if values.is_empty() {
            return Cause::NoMatch(self.nearest_attribute(typed));
        }
        match comparison.value() {
            Some(value) if value.contains(['[', '*', '?', '|']) => Cause::LiteralValue,
            Some(value) if typed != GROUPS && (1..=TERM_CHARS_MAX).contains(&value.len()) => {
                let nearest = schema::nearest_name(value, values.iter().map(|value| &**value));
                Cause::NoMatch(nearest.map(str::to_owned))
            }
            _ => Cause::NoMatch(None),
        }
    }

    /// Compares names without their family, which would make all short custom attributes similar.
    fn nearest_attribute(&self, typed: &str) -> Option<String> {
        let (family, own) = typed.split_at(typed.find('.')? + 1);
        let names = attribute_names(self.source, |name| name.starts_with(family) && name != typed && is_public(name));
        let nearest = schema::nearest(own, names.iter().map(|name| &name[family.len()..]))?;
        Some(format!("{family}{nearest}"))
    }
}

#[cfg(test)]
mod tests;
