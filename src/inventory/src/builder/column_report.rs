//! The column mapping that users review and correct: which attribute each column, key or variable is imported into.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::rc::Rc;

use collective_import::{ColumnReading, is_called};
use collective_nodes::attributes::{GROUPS, Owner};
use collective_nodes::schema;
use collective_nodes::secrets::HIDDEN;

use super::{InventoryBuilder, Severity, cut};
use crate::fields::{self, NODE};
use crate::{Inventory, InventoryError, footprint, refuse, secrets};

/// How many skipped keys are listed by name. A document may have a different key for each of its values.
const SKIPPED_MAX: usize = 1_000;

/// The meaning of a column or variable name.
#[derive(Debug, Default)]
pub(crate) struct Name {
    /// The attribute to which the user has mapped it.
    pub(crate) specified: Option<String>,
    /// The attribute with this name.
    pub(crate) own: Option<String>,
    /// Its conventional meaning in other programs.
    pub(crate) column: Option<&'static str>,
    /// Whether it suggests a secret.
    pub(crate) is_secret: bool,
    /// The attribute under `custom`.
    pub(super) custom: Option<String>,
    /// The reason for its mapping, and whether that is a guess.
    why: RefCell<(String, bool)>,
    /// The attributes into which its values were imported so far.
    shown: RefCell<Vec<String>>,
    /// Whether one of its values was skipped as invalid.
    pub(crate) has_invalid_values: Cell<bool>,
}

impl InventoryBuilder {
    /// Returns what a name stands for.
    pub(crate) fn name(&mut self, name: &str) -> Rc<Name> {
        let name = name.trim();
        if let Some(known) = self.names.get(name) {
            return Rc::clone(known);
        }
        if !self.memory.grants(footprint::of_name(name)) {
            return Rc::default();
        }

        let is_left_out = |(pattern, to): (&String, &String)| to.is_empty() && schema::matches(pattern, name);
        let specified = self.reading.told(name).or_else(|| self.reading.columns.iter().any(is_left_out).then_some(""));
        let new = Rc::new(Name {
            specified: specified.map(str::to_owned),
            own: fields::own(name),
            column: fields::column(name),
            is_secret: secrets::is_secret_name(name),
            custom: fields::custom(name),
            ..Name::default()
        });
        self.names.insert(name.to_owned(), Rc::clone(&new));
        new
    }

    /// Records the reason for a column's mapping.
    pub(crate) fn explain(&mut self, name: &str, why: String, is_guess: bool) {
        self.name(name).why.replace((why, is_guess));
    }

    /// Records a column's destination, with its first value as an example.
    pub(crate) fn show(&mut self, name: &str, to: &str, value: &str) {
        let known = self.name(name);
        if self.memory.is_exhausted() {
            return;
        }
        if value.is_empty() && !to.is_empty() || known.shown.borrow().iter().any(|shown| shown == to) {
            return;
        }
        known.shown.borrow_mut().push(to.to_owned());
        let example = if known.is_secret || schema::is_sealed(to) { HIDDEN.to_owned() } else { cut(value) };
        let (name, to) = (name.trim().to_owned(), to.to_owned());
        self.plan.columns.push(ColumnReading { name, to, example, ..ColumnReading::default() });
    }

    /// Lists a column or key as skipped.
    pub(crate) fn skip(&mut self, name: &str) {
        self.show(if self.plan.columns.len() < SKIPPED_MAX { name } else { "(further keys)" }, "", "");
    }

    /// Imports a value that the format does not use if the user maps its key, and otherwise lists the key as skipped.
    pub(crate) fn set_if_mapped(&mut self, owner: &Owner, name: &str, value: &str, place: impl Display) {
        if self.reading.is_wanted(name) {
            self.set_named(owner, name, value, place);
        } else {
            self.skip(name);
        }
    }

    /// Notes the groups and attributes that the file describes.
    pub(super) fn note_scope(&mut self) {
        let Inventory { scope, unreliable, groups, columns, .. } = &mut self.plan;
        scope.groups.extend(groups.iter().map(ToString::to_string));
        for ColumnReading { name, to, .. } in columns.iter() {
            let known = &self.names[name];
            if known.has_invalid_values.get() {
                let meant =
                    [known.specified.as_deref(), known.own.as_deref(), known.column, known.custom.as_deref(), Some(to)];
                unreliable.extend(meant.into_iter().flatten().map(str::to_owned));
            }
            if !["", NODE, GROUPS].contains(&to.as_str()) {
                scope.attributes.insert(to.clone());
            }
        }
    }

    /// Makes a group of a value, if the user groups by its column or attribute. A number gets that word in front:
    /// `rack7`.
    pub(super) fn group_by(&mut self, owner: &Owner, name: &str, to: &str, value: &str) {
        let is_meant = |word: &String| is_called(name, word) || to == word || to.rsplit('.').next() == Some(word);
        let (Owner::Node(node), Some(at)) = (owner, self.reading.group_by.iter().position(is_meant)) else { return };
        if value.is_empty() || schema::is_sealed(to) || secrets::is_secret(name, value) {
            return;
        }
        let word = if value.parse::<u64>().is_ok() { self.reading.group_by[at].rsplit('.').next() } else { None };
        let text = deunicode::deunicode(&format!("{}{value}", word.unwrap_or_default()));
        let words = text.split(|sign: char| !sign.is_ascii_alphanumeric() && !matches!(sign, '.' | '-'));
        if let Some(group) = self.group(&words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_"), name) {
            self.grouped.insert((at, node.clone(), group));
        }
    }

    /// Reports the mappings that had no effect although the file has their columns.
    fn report_idle_mappings(&mut self) {
        for (name, to) in self.reading.columns.clone() {
            let columns = || self.names.iter().filter(|(column, _)| is_called(column, &name));
            let went: Vec<String> = columns().flat_map(|(_, known)| known.shown.borrow().clone()).collect();
            let why = match to.as_str() {
                "" if schema::is_pattern(&name)
                    && columns().next().is_none()
                    && !self.names.keys().any(|column| schema::matches(&name, column)) =>
                {
                    "it matches no column"
                }
                "" => continue,
                NODE if went.is_empty() || went.contains(&to) => continue,
                NODE => "the node names are taken from elsewhere in the file",
                _ if columns().next().is_none() || went.iter().any(|to| !to.is_empty() && to != NODE) => continue,
                _ => "it gives no node or group a value",
            };
            self.plan.is_misnamed |= !went.is_empty();
            self.report(Severity::Note, "", format!("the mapping of {name:?} has no effect: {why}"));
        }
    }

    /// Completes the reading, and reports the user's mappings of columns that the file lacks.
    pub(super) fn finish_reading(&mut self) -> Result<(), InventoryError> {
        let grouped = std::mem::take(&mut self.grouped);
        grouped.iter().for_each(|(_, node, group)| self.join(node, group));
        // Only columns to skip can be named by a pattern.
        let is_pattern = |name: &String| schema::is_pattern(name) && self.reading.told(name) == Some("");
        let is_there = |name: &String| is_pattern(name) || self.names.keys().any(|column| is_called(column, name));
        let absent = |name: &String| {
            // The user may have typed the end of a path, or one that the reading shortened.
            let (small, all) = (name.to_lowercase(), || self.names.keys().chain(&self.paths).map(String::as_str));
            let (head, end) =
                small.split_once("...").map_or(("", format!(".{small}")), |(head, end)| (head, end.to_owned()));
            let whole =
                all().find(|path| path.to_lowercase().strip_prefix(head).is_some_and(|rest| rest.ends_with(&end)));
            let near = whole.or_else(|| schema::nearest(name, all())).map(|near| format!("; did you mean {near:?}?"));
            format!("the file has no column {name:?}{}", near.unwrap_or_default())
        };
        let naming: Vec<&String> =
            self.reading.columns.iter().filter(|(_, to)| *to == NODE).map(|(name, _)| name).collect();
        if let Some(name) = naming.first()
            && !naming.iter().any(|name| is_there(name))
        {
            return Err(refuse("", absent(name)));
        }
        let unused = self.reading.group_by.iter().enumerate().filter(|(at, _)| grouped.iter().all(|(by, ..)| by != at));
        let is_listed = |word: &str| {
            self.plan.columns.iter().any(|it| it.to == GROUPS && (is_called(&it.name, word) || word == GROUPS))
        };
        let unused: Vec<&String> = unused.map(|(_, word)| word).filter(|word| !is_listed(word)).collect();
        let lacking = self.reading.columns.keys().chain(unused.iter().copied()).filter(|name| !is_there(name));
        self.plan.absent = lacking.map(|name| (name.clone(), absent(name))).collect();
        let specified = self.reading.columns.keys().filter(|name| !is_there(name) && !naming.contains(name));
        let unused = unused.iter().map(|word| format!("cannot group by {word:?}: no node has a value for it"));
        for message in specified.map(absent).chain(unused).collect::<Vec<_>>() {
            self.plan.is_misnamed = true;
            self.report(Severity::Misfit, "", message);
        }
        self.report_idle_mappings();
        // A column is not left out because some of its values are.
        let is_kept = |name: &str| self.names.get(name).is_some_and(|known| known.shown.borrow().len() > 1);
        self.plan.columns.retain(|column| !column.to.is_empty() || !is_kept(&column.name));
        // The reason for a mapping does not apply to the column's additional copy under `custom`.
        for column in self.plan.columns.iter_mut().filter(|it| !it.to.starts_with("custom.") || !is_kept(&it.name)) {
            (column.why, column.is_guess) = self.names[&column.name].why.borrow().clone();
        }
        Ok(())
    }
}
