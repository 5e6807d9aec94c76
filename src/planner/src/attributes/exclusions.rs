//! Decides what follows from an exclusion that matches no node: a note, a warning, or the refusal of a change.

use collective_api::text::shortened;
use collective_api::{Done, ErrorCode, Level, Named, Note, Notes, Question, Refusal, Request, Subject, Topic, call};
use collective_db::internal_keys::RENAMED_FROM;
use collective_db::{Put, Values};
use collective_nodes::attributes::{Assignment, Changed, NODERANGE, NODES, Owner, PRESENT};
use collective_nodes::noderange::exclusions::{Cause, Unmatched, has_dynamic_groups, unmatched, wrong_names_in_groups};
use collective_nodes::noderange::with_dashes;
use collective_types::count::count;

use crate::lookups::snapshot::ReadSnapshot;
use crate::lookups::{fold, nodes_of, owner_of};
use crate::plans::PlannedWrite;
use crate::questions::about_nodes;
use crate::requests::Query;

/// Maximum number of warnings about dynamic groups for one write.
const GROUP_WARNINGS_MAX: usize = 10;

/// Returns the notes and warnings about a noderange. It is refused for a change if it excludes by an attribute that
/// exists only in another letter case.
pub(crate) fn check_noderange(values: &Values, noderange: &str, for_change: bool) -> Result<Notes, Refusal> {
    let found = unmatched(values, noderange);
    for term in &found {
        // The user of a dynamic group may lack the right to correct it.
        if let Cause::WrongCase(stored) = &term.cause
            && for_change
            && term.group.is_none()
        {
            return Err(refuse_case(term.to_string(), stored));
        }
    }
    Ok(found.iter().map(describe).collect())
}

/// Returns the refusal for an attribute that is stored in another letter case.
pub(crate) fn refuse_case(message: String, stored: &str) -> Refusal {
    let hint = format!("nothing was changed; attribute names are case-sensitive, so write {stored}");
    Refusal::new(ErrorCode::BadData, message, hint)
}

/// Returns the question about the warnings among the notes on a noderange. It names the nodes that are selected.
fn question_on(values: &Values, noderange: &str, notes: &Notes) -> Option<Question> {
    let question = Question::about_warnings(Topic::Exclusion, notes)?;
    // An undo may name nodes that are gone.
    let Ok(nodes) = nodes_of(values, noderange) else { return Some(question) };
    let names = shortened(&with_dashes(&fold(&nodes)));
    let text = format!("{noderange} selects {}: {names}. Continue?", count(nodes.len(), "node"));
    Some(about_nodes(question.asking(text), values, &nodes))
}

/// Adds the notes and questions about the noderange of a write, and about those that it assigns to a group.
pub(crate) fn check_write(
    values: &Values,
    request: &Request,
    assignments: &[Assignment],
    plan: &mut PlannedWrite,
) -> Result<(), Refusal> {
    // The API server checks the noderanges of other requests, most of which have no notes in their responses.
    if let (Named::Range(_), Some(noderange)) = (request.named(), request.noderange()) {
        let notes = check_noderange(values, noderange, true)?;
        plan.questions.extend(question_on(values, noderange, &notes));
        plan.notes.extend(notes);
    }

    let mut notes = Notes::new();
    for assignment in assignments {
        match (assignment.attribute(), assignment) {
            (NODES, Assignment::Set { value, .. }) => notes.extend(check_noderange(values, value, true)?),
            (NODES, Assignment::Add { items, .. } | Assignment::Remove { items, .. }) => {
                notes.extend(check_noderange(values, &items.join(","), true)?);
            }
            // `notes_on_dynamic_groups` has the warnings, with the name of the group.
            (NODERANGE, Assignment::Set { value, .. }) => drop(check_noderange(values, value, true)?),
            _ => {}
        }
    }
    plan.questions.extend(Question::about_warnings(Topic::Exclusion, &notes));
    plan.notes.extend(notes);
    Ok(())
}

/// Returns warnings about the dynamic groups that a write defines, or whose exclusions it removes or renames.
pub(crate) fn notes_on_dynamic_groups(values: &Values, puts: &[Put]) -> Notes {
    let defined: Vec<_> = puts.iter().filter(|put| &*put.attribute == NODERANGE && put.value.is_some()).collect();
    let removes =
        puts.iter().any(|put| &*put.attribute == PRESENT && put.value.is_none()) && has_dynamic_groups(values);
    if defined.is_empty() && !removes {
        return Notes::new();
    }
    let changes = puts.iter().filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
    let after = Changed::new(values, changes).renaming(puts.iter().any(|put| &*put.attribute == RENAMED_FROM));
    let groups: Vec<_> = defined
        .iter()
        .filter_map(|put| match owner_of(&put.entity)? {
            Owner::Group(group) => Some(format!("@{group}")),
            Owner::Node(_) => None,
        })
        .collect();
    let mut found = unmatched(&after, &groups.join(","));
    if removes {
        let mut wrong = wrong_names_in_groups(&after);
        if !wrong.is_empty() {
            let known = wrong_names_in_groups(values);
            wrong.retain(|term| !known.contains(term) && !found.contains(term));
        }
        found.extend(wrong);
    }
    found.sort_by_key(|term| !term.cause.is_likely_slip());
    found.iter().take(GROUP_WARNINGS_MAX).map(describe).collect()
}

/// Returns a warning for a likely slip, and an ordinary note for any other term.
fn describe(term: &Unmatched) -> Note {
    let level = if term.cause.is_likely_slip() { Level::Warning } else { Level::Info };
    Note::new(level, term.to_string()).about(Subject::Exclusion)
}

impl Query for call::CheckExclusions {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let notes = check_noderange(&snapshot.values, &self.nodes, self.for_change)?;
        let questions = Vec::from_iter(question_on(&snapshot.values, &self.nodes, &notes));
        Ok(Done { message: "exclusions checked".to_owned(), notes, questions, ..Done::default() })
    }
}
