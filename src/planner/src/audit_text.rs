//! The target and the arguments of a request in its audit record, without secrets.

use std::fmt::Display;

use collective_api::dispatch::{Visit, Visitor, kind};
use collective_api::{Request, Target};
use collective_nodes::attributes::{Assignment, parse_assignment};
use collective_nodes::secrets;
use collective_types::name::MemberName;

use crate::attributes::plain_secrets::exposes_secret;
use crate::requests::Audit;

/// How many characters of a text are kept.
const TEXT_CHARS_MAX: usize = 200;
/// How many arguments are kept.
const ARGUMENTS_MAX: usize = 30;

/// What an audit record says about a request, beside its command and its response.
pub(crate) struct AuditTarget {
    /// What the request is about; `None` for the member that was asked.
    target: Option<String>,
    /// The first argument, which the user's command may name already.
    operation: Option<String>,
    arguments: Vec<String>,
}

impl AuditTarget {
    pub(crate) fn new(target: impl ToString) -> Self {
        Self { target: Some(target.to_string()), ..Self::this_member() }
    }

    /// Returns the target of a request that its command and its response describe well enough.
    pub(crate) fn none() -> Self {
        Self::new("")
    }

    pub(crate) const fn this_member() -> Self {
        Self { target: None, operation: None, arguments: Vec::new() }
    }

    /// Returns nodes or a group as the command line names them.
    pub(crate) fn owner(target: &Target) -> Self {
        match target {
            Target::Nodes(nodes) => Self::new(nodes),
            Target::Group(group) => Self::new(format!("--group {group}")),
        }
    }

    /// Adds the words for what is done. Those that the user's command names are not repeated.
    pub(crate) fn operation(self, words: impl ToString) -> Self {
        Self { operation: Some(words.to_string()), ..self }
    }

    pub(crate) fn arguments(mut self, arguments: impl IntoIterator<Item: ToString>) -> Self {
        self.arguments.extend(arguments.into_iter().map(|argument| argument.to_string()));
        self
    }

    pub(crate) fn argument(self, argument: impl ToString) -> Self {
        self.arguments([argument])
    }

    pub(crate) fn flag(self, is_set: bool, flag: &str) -> Self {
        if is_set { self.argument(flag) } else { self }
    }

    /// Adds an option, if it has a value.
    pub(crate) fn option(self, name: &str, value: Option<impl Display>) -> Self {
        self.arguments(value.map(|value| format!("{name} {value}")))
    }

    /// Adds assignments, and hides their secrets.
    pub(crate) fn assignments(self, assignments: &[String]) -> Self {
        self.arguments(assignments.iter().map(|text| shown(text)))
    }

    /// Adds the conditions of a write, and hides their secrets.
    pub(crate) fn conditions(self, conditions: &[String]) -> Self {
        self.arguments(conditions.iter().map(|text| format!("--if {}", shown_condition(text))))
    }
}

/// Returns what a request is about, and those of its arguments that the user's command does not name. `me` is the
/// member that was asked.
pub fn of(request: &Request, me: &MemberName, command: &str) -> (String, Vec<String>) {
    let AuditTarget { target, operation, mut arguments } = request.visit(Auditor);
    if let Some(operation) = operation {
        let is_named = |word: &&str| command.split(' ').any(|named| named == *word);
        let rest: Vec<_> = operation.split(' ').skip_while(is_named).collect();
        if !rest.is_empty() {
            arguments.insert(0, rest.join(" "));
        }
    }
    (cut(target.as_deref().unwrap_or(me.as_str())), cut_arguments(arguments))
}

/// Gets the audit target of a request.
struct Auditor;

impl Visitor for Auditor {
    type Output = AuditTarget;
}

impl<C: Audit, Handler, Asker> Visit<C, Handler, Asker, kind::Audited> for Auditor {
    fn visit(self, call: &C) -> AuditTarget {
        call.audit_target()
    }
}

impl<C, Handler, Asker> Visit<C, Handler, Asker, kind::Unaudited> for Auditor {
    fn visit(self, _: &C) -> AuditTarget {
        AuditTarget::none()
    }
}

/// Limits the number and the length of arguments.
pub(crate) fn cut_arguments(mut arguments: Vec<String>) -> Vec<String> {
    let surplus = arguments.split_off(arguments.len().min(ARGUMENTS_MAX)).len();
    arguments.extend((surplus > 0).then(|| format!("and {surplus} more")));
    arguments.iter().map(|text| cut(text)).collect()
}

/// Truncates a text, and adds an ellipsis if it was too long.
pub fn cut(text: &str) -> String {
    text.char_indices().nth(TEXT_CHARS_MAX).map_or_else(|| text.to_owned(), |(end, _)| format!("{}...", &text[..end]))
}

/// Returns an assignment with the full name of its attribute, and without a secret.
fn shown(text: &str) -> String {
    let (attribute, sign, value) = match parse_assignment(text) {
        // The request is recorded even if it was refused because of this value.
        Ok(assignment) if exposes_secret(&assignment) => {
            return format!("{}={}", assignment.attribute(), secrets::HIDDEN);
        }
        Ok(Assignment::Set { attribute, value }) => (attribute, "=", value),
        Ok(Assignment::Add { attribute, items }) => (attribute, ",=", items.join(",")),
        Ok(Assignment::Remove { attribute, items }) => (attribute, "^=", items.join(",")),
        // An assignment that cannot be parsed may contain a secret, so it is hidden entirely.
        _ => return secrets::HIDDEN.to_owned(),
    };
    format!("{attribute}{sign}{}", secrets::shown(attribute.as_str(), &value))
}

/// Returns a condition without a secret.
fn shown_condition(text: &str) -> String {
    match text.split_once("!=") {
        Some((name, value)) if !name.contains('=') => shown(&format!("{name}={value}")).replacen('=', "!=", 1),
        _ => shown(text),
    }
}
