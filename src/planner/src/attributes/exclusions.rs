//! Decides what follows from an exclusion that matches no node: a note, a warning, or the refusal of a change.

use collective_api::{Done, ErrorCode, Level, Named, Note, Notes, Refusal, Request, Subject, call};
use collective_db::internal_keys::RENAMED_FROM;
use collective_db::{Put, Values};
use collective_nodes::attributes::{Assignment, Changed, NODERANGE, NODES, Owner, PRESENT};
use collective_nodes::noderange::exclusions::{Cause, Unmatched, has_dynamic_groups, unmatched, wrong_names_in_groups};

use crate::lookups::owner_of;
use crate::lookups::snapshot::ReadSnapshot;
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

/// Checks the noderange of a write, and those that it assigns to a group.
pub(crate) fn check_write(values: &Values, request: &Request, assignments: &[Assignment]) -> Result<Notes, Refusal> {
    let mut warnings = Notes::new();
    // The API server checks the noderanges of other requests, most of which have no notes in their responses.
    if let (Named::Range(_), Some(noderange)) = (request.named(), request.noderange()) {
        warnings = check_noderange(values, noderange, true)?;
    }
    for assignment in assignments {
        match (assignment.attribute(), assignment) {
            (NODES, Assignment::Set { value, .. }) => warnings.extend(check_noderange(values, value, true)?),
            (NODES, Assignment::Add { items, .. } | Assignment::Remove { items, .. }) => {
                warnings.extend(check_noderange(values, &items.join(","), true)?);
            }
            // `notes_on_dynamic_groups` has the warnings, with the name of the group.
            (NODERANGE, Assignment::Set { value, .. }) => drop(check_noderange(values, value, true)?),
            _ => {}
        }
    }
    Ok(warnings)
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
        Ok(Done { message: "exclusions checked".to_owned(), notes, ..Done::default() })
    }
}
