//! Finds the managers and candidates in a native file that name no member. They would leave nodes without a manager.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Note, Refusal};
use collective_import::Inventory;
use collective_nodes::schema::{self, MANAGER};
use collective_types::name::{MemberName, natural_cmp};

use super::refuse_invalid_entries;
use crate::attributes::import_candidates::selects_no_member;
use crate::planner::Planner;

impl Planner {
    /// Removes these values from an inventory, and reports each as a mistake. One that is already stored gets only a
    /// warning, because its member may have been removed since.
    ///
    /// # Errors
    /// A refusal with the mistakes, if the import is strict.
    pub(super) fn check_members(&self, inventory: &mut Inventory) -> Result<(), Refusal> {
        let members = self.member_names();
        let mut problems = BTreeMap::new();
        let mut mistakes = BTreeSet::new();
        let mut warnings = BTreeSet::new();
        for (owner, places) in std::mem::take(&mut inventory.places) {
            let Some(values) = inventory.assignments.get_mut(&owner) else { continue };
            for (attribute, place) in places {
                let Some(position) = values.iter().position(|(name, _)| *name == attribute) else { continue };
                let value = &values[position].1;
                let known = problems.entry(values[position].clone());
                let Some(problem) = known.or_insert_with(|| find_problem(attribute.as_str(), value, &members)) else {
                    continue;
                };

                if owner.own(&self.values, attribute.as_str()) == Some(value) {
                    warnings.insert(Note::warning(format!("{place}: {attribute}: {problem}")));
                } else {
                    let consequence = if inventory.strict { "" } else { "skipped: " };
                    mistakes.insert(format!("{place}: {attribute}: {consequence}{problem}"));
                    values.remove(position);
                }
            }
        }

        let mut mistakes = Vec::from_iter(mistakes);
        mistakes.sort_by(|one, other| natural_cmp(one, other));
        if inventory.strict && !mistakes.is_empty() {
            return Err(refuse_invalid_entries(&mistakes, "to list the members: collective member list"));
        }
        inventory.has_dropped_rows |= !mistakes.is_empty();
        inventory.dropped.extend(mistakes);
        inventory.warnings.extend(warnings);
        Ok(())
    }
}

/// Returns why a manager or a list of candidates names no member.
fn find_problem(attribute: &str, value: &str, members: &BTreeSet<MemberName>) -> Option<String> {
    let names = || members.iter().map(MemberName::as_str);
    let problem = if attribute == MANAGER {
        (!value.is_empty() && names().all(|name| name != value)).then_some("is not a member")?
    } else {
        selects_no_member(value, members).then_some("selects no member")?
    };
    let suggestion = schema::nearest_name(value, names()).map(|name| format!("; did you mean {name}?"));
    let shown: String = value.chars().take(80).collect();
    Some(format!("{shown:?} {problem}{}", suggestion.unwrap_or_default()))
}
