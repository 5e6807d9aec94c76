//! Noderanges: expressions such as `rack1,-n[3-5]` that select a set of names, evaluated strictly from left to right.
//!
//! The same language selects nodes and members. [`Universe`] provides the existing names.
//!
//! | expression | selects |
//! |---|---|
//! | `n1`, `rack1`, `@rack1` | a node, or else the nodes of a group; with `@` always the group |
//! | `n[1-20]`, `r[1,3]u[01-10]`, `n[1-9:2]`, `n[1-9,-5]` | bracket expansion; each result is a node, group or range |
//! | `n1-n20`, `n1:n20`, `n1..n20`, `n1+19` | the names between two names, or following one |
//! | `~^n1`, `/^n1` | names that match a regular expression |
//! | `location.rack=2`, `!=`, `=~`, `!~`, `net.*switch=sw1` | nodes by an attribute |
//! | `A,B` `A,-B` `A@B` `(A,B)@C` | union, difference, intersection, parentheses |
//! | `A>3<6` | three names after the first six; only at the end |
//!
//! Numbers are zero-padded to the width of the range's first number.

mod condition;
mod confluent;
mod evaluate;
pub mod exclusions;
mod fold;
mod members;
mod name_ranges;
mod parse;
mod syntax_hints;

use std::collections::BTreeSet;
use std::ops::Range;

use collective_types::name::{MemberName, NODE_NAME_BYTES_MAX};

use super::parsing::Excerpt;
use super::schema;
pub use condition::Comparison;
use condition::Pattern;
pub use evaluate::{
    Expansion, Meaning, Several, expand, expand_lenient, expand_names, few, is_one_new_name, places, resolve, select,
};
pub use fold::{fold, fold_blocks, with_dashes};
pub use members::{SelectedMembers, select_members, spelled_members};
use name_ranges::Piece;
pub use parse::{parse, parse_restricted};
pub use syntax_hints::meant_as_range;

/// Maximum number of names in a result.
pub const NAMES_MAX: usize = 100_000;
/// Maximum number of names that one expression may process. Brackets are counted before they are expanded.
const WORK_MAX: usize = 10 * NAMES_MAX;
/// Maximum total length of the names that are written in one expression, in bytes.
const NAME_BYTES_TOTAL_MAX: usize = 32 << 20;
/// Maximum length of an expression in bytes.
pub(crate) const EXPRESSION_BYTES_MAX: usize = 1 << 20;
/// Maximum number of dynamic groups in a chain in which each refers to the next.
pub const NESTING_MAX: usize = 64;
/// Maximum number of names of one term that are returned as words.
const WORDS_MAX: usize = 1_000;
/// Maximum number of parts of one term.
const PIECES_MAX: usize = 64;

/// An expression that was parsed but not expanded yet.
#[derive(Clone, Debug)]
pub struct Expression {
    text: String,
    selection: Selection,
}

impl Expression {
    /// Returns the names that are written in it, unless a term has too many. They are used to find circular groups.
    pub fn words(&self) -> Vec<String> {
        let mut words = Vec::new();
        self.selection.words(&mut words);
        words
    }

    /// Returns its names, each with its `@`, if it is nothing but a union of names.
    pub fn united_words(&self) -> Option<Vec<String>> {
        let Selection { steps, page: None } = &self.selection else { return None };
        let mut words = Vec::new();
        for step in steps {
            let Step { operator: Operator::Union, atom: Atom::Names { is_group, pieces, .. }, .. } = step else {
                return None;
            };
            let _ = name_ranges::each::<()>(pieces, &mut String::new(), &mut |word| {
                words.push(if *is_group { format!("@{word}") } else { word.to_owned() });
                Ok(())
            });
        }
        Some(words)
    }

    /// Returns the attributes that its terms compare.
    pub fn compared_attributes(&self) -> Vec<String> {
        self.comparisons().iter().map(|(_, comparison)| comparison.attribute().to_owned()).collect()
    }

    /// Returns its comparisons in order, each with its position in the text in bytes.
    pub fn comparisons(&self) -> Vec<(Range<usize>, &Comparison)> {
        let mut found = Vec::new();
        self.selection.each_comparison(&mut |step, comparison| {
            let start = self.text.len() - step.left;
            found.push((start..start + step.length, comparison));
        });
        found
    }

    /// Returns whether one of these names stands in a part that is excluded.
    pub fn excludes_any(&self, names: &[String]) -> bool {
        self.selection.excludes_any(names)
    }
}

/// A whole expression, or the contents of parentheses.
#[derive(Clone, Debug)]
struct Selection {
    steps: Vec<Step>,
    page: Option<Page>,
}

impl Selection {
    /// Returns whether it can be empty although each of its terms matches nodes.
    fn is_narrowed(&self) -> bool {
        self.page.is_some() || self.steps.iter().any(|step| step.operator != Operator::Union)
    }

    fn each_comparison<'a>(&'a self, found: &mut dyn FnMut(&Step, &'a Comparison)) {
        for step in &self.steps {
            match &step.atom {
                Atom::Comparison(comparison) => found(step, comparison),
                Atom::Parentheses(inner) => inner.each_comparison(found),
                Atom::Names { .. } | Atom::All | Atom::Pattern(_) => {}
            }
        }
    }

    fn excludes_any(&self, names: &[String]) -> bool {
        self.steps.iter().any(|step| match (&step.atom, step.operator) {
            (_, Operator::Exclude) => {
                let mut words = Vec::new();
                Self { steps: vec![step.clone()], page: None }.words(&mut words);
                words.iter().any(|word| names.contains(word))
            }
            (Atom::Parentheses(inner), _) => inner.excludes_any(names),
            _ => false,
        })
    }

    fn words(&self, words: &mut Vec<String>) {
        for step in &self.steps {
            match &step.atom {
                Atom::Parentheses(inner) => inner.words(words),
                Atom::Comparison(comparison) => words.extend(comparison.group().map(str::to_owned)),
                Atom::Names { pieces, .. } if name_ranges::count(pieces) <= WORDS_MAX => {
                    let _ = name_ranges::each::<()>(pieces, &mut String::new(), &mut |word| {
                        words.push(word.to_owned());
                        Ok(())
                    });
                }
                _ => {}
            }
        }
    }
}

/// One part, and how it is combined with the names before it.
#[derive(Clone, Debug)]
struct Step {
    operator: Operator,
    /// Number of bytes from here to the end of the expression.
    left: usize,
    /// The length of its text in bytes.
    length: usize,
    atom: Atom,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Union,
    Exclude,
    Intersect,
}

#[derive(Clone, Debug)]
enum Atom {
    /// Every existing name.
    All,
    Names {
        /// Whether it started with `@`. Then it selects groups only.
        is_group: bool,
        pieces: Vec<Piece>,
        /// The exclusions in its brackets that remove nothing, such as the 22 of `n[1-4,-22]`.
        idle_exclusions: Vec<String>,
    },
    Pattern(Pattern),
    Comparison(Comparison),
    Parentheses(Selection),
}

/// A section of the names, in natural order.
#[derive(Clone, Copy, Debug)]
struct Page {
    skip: usize,
    limit: Option<usize>,
}

/// The existing names and groups.
///
/// A name is identified by its index in [`Universe::names`].
pub trait Universe {
    /// Returns whether exactly this name exists. Used for a few names, to avoid listing all of them.
    fn contains(&self, name: &str) -> bool;
    /// Returns whether what had this name was removed, so that an exclusion of the name has nothing left to protect.
    fn was_removed(&self, _name: &str) -> bool {
        false
    }
    /// Returns every name, in natural order.
    fn names(&self) -> Vec<&str>;
    /// Returns the indices of the names in a group, in natural order; none when there is no such group.
    ///
    /// # Errors
    /// [`NoderangeProblem`] when it is a dynamic group whose noderange cannot be evaluated.
    fn group(&self, name: &str) -> Result<Option<Vec<u32>>, NoderangeProblem>;
    /// Returns the indices of the names that match a comparison, among those for which `is_wanted` returns true.
    ///
    /// # Errors
    /// [`NoderangeProblem::Syntax`] when these names have no attributes.
    fn compare(&self, comparison: &Comparison, is_wanted: &dyn Fn(u32) -> bool) -> Result<Vec<u32>, NoderangeProblem>;
    /// Returns the existing name with the most similar spelling.
    fn nearest(&self, name: &str) -> Option<String>;
    /// Returns what a name can refer to, for messages: `node or group`, `member`.
    fn kind(&self) -> &'static str;
}

/// Members have no groups but `everything`.
impl Universe for BTreeSet<MemberName> {
    fn contains(&self, name: &str) -> bool {
        MemberName::new(name).is_ok_and(|name| Self::contains(self, &name))
    }

    fn names(&self) -> Vec<&str> {
        self.iter().map(MemberName::as_str).collect()
    }

    fn group(&self, name: &str) -> Result<Option<Vec<u32>>, NoderangeProblem> {
        Ok((name == evaluate::EVERYTHING).then(|| (0..self.len() as u32).collect()))
    }

    fn compare(&self, _: &Comparison, _: &dyn Fn(u32) -> bool) -> Result<Vec<u32>, NoderangeProblem> {
        Err(NoderangeProblem::syntax("members have no attributes"))
    }

    fn nearest(&self, name: &str) -> Option<String> {
        schema::nearest_name(name, self.iter().map(MemberName::as_str)).map(str::to_owned)
    }

    fn kind(&self) -> &'static str {
        "member"
    }
}

/// The reason why a noderange could not be parsed or expanded. It prints with a caret below the position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}\n  {excerpt}\n  {}^", " ".repeat(*caret))]
pub struct NoderangeError {
    /// The part of the expression around the position.
    pub excerpt: String,
    /// The position in the excerpt, in characters from 0.
    pub caret: usize,
    /// The position in the expression, in characters from 1.
    pub column: usize,
    /// The error at that position.
    pub problem: NoderangeProblem,
}

/// The reason why a noderange is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoderangeProblem {
    /// There is no node or group, or no member, with that name.
    #[error(
        "{name} is not a {kind}{}",
        nearest.as_ref().map_or_else(String::new, |near| format!("; did you mean {near}?"))
    )]
    Unknown {
        /// The name, cut to 80 characters.
        name: String,
        /// The kind of object that the name could have referred to.
        kind: &'static str,
        /// The existing name with the most similar spelling.
        nearest: Option<String>,
    },
    /// The text is not a valid noderange.
    #[error("{0}")]
    Syntax(String),
    /// The expression selects too many names.
    #[error("too many names: the limit is {NAMES_MAX}")]
    TooMany,
    /// The brackets or the range would produce a name that no node can have.
    #[error("the names of this range would be longer than {NODE_NAME_BYTES_MAX} bytes")]
    NameTooLong,
    /// The names that are written are too long in total.
    #[error("the names of this noderange would take more than {} MiB", NAME_BYTES_TOTAL_MAX >> 20)]
    NamesTooLarge,
    /// Dynamic groups depend on each other in a circle.
    #[error("circular reference between dynamic groups: {}", .0.join(" -> "))]
    Loop(Vec<String>),
    /// Dynamic groups refer to one another in too long a chain.
    #[error("dynamic groups are nested more than {NESTING_MAX} deep")]
    TooDeep,
    /// Dynamic groups select each other by patterns in so many ways that the evaluation would not end in time.
    #[error(
        "too many dynamic groups refer to each other through patterns on `groups`; list the groups by name instead"
    )]
    Entangled,
    /// The noderange of a dynamic group cannot be evaluated.
    #[error("cannot evaluate the noderange of the group {group}: {problem}")]
    Group {
        /// The group.
        group: String,
        /// The error in the group's noderange.
        problem: Box<NoderangeProblem>,
    },
}

impl NoderangeProblem {
    fn syntax(what: &str) -> Self {
        Self::Syntax(what.to_owned())
    }
}

impl NoderangeError {
    fn new(text: &str, at: usize, problem: NoderangeProblem) -> Self {
        let Excerpt { text: excerpt, caret, column } = Excerpt::new(text, at);
        Self { excerpt, caret, column, problem }
    }
}

/// Returns whether a name selects other names if nothing has this name.
pub fn is_range(name: &str) -> bool {
    name == evaluate::ALL || matches!(name_ranges::range(name), Ok(Some(_)))
}

#[cfg(test)]
mod tests;
