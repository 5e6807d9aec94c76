//! Decides which new nodes of an inventory are renames of stored ones.
//!
//! The renames are a change of their own, which the client requests. An import is planned as if they were made, so that
//! all its refusals precede them.

use collective_api::call::Renaming;
use collective_api::{ErrorCode, ImportReport, NodeRename, Note, Notes, Question, Refusal, Request, call};
use collective_db::{Entity, Put};
use collective_import::{Inventory, Rename};
use collective_nodes::attributes::Source;
use collective_types::count::count;
use collective_types::name::NodeName;

use crate::attributes::rename::addresses::after;
use crate::planner::Planner;
use crate::rights::needs::check_rights;

impl Planner {
    /// Returns the renames of an inventory, which then has the stored names of these nodes. `missing` are the nodes
    /// that pruning would remove, in order.
    pub(super) fn take_renames(
        &self,
        inventory: &mut Inventory,
        missing: &[NodeName],
    ) -> Result<Vec<NodeRename>, Refusal> {
        let may_rename = !inventory.new_only;
        let is_wanted =
            |rename: &Rename| may_rename && inventory.rename.unwrap_or(missing.binary_search(&rename.from).is_ok());
        let (wanted, others): (Vec<_>, Vec<_>) = inventory.renames(&self.values).into_iter().partition(is_wanted);
        for rename in &wanted {
            let warnings = self.check_import_rename(rename, inventory.is_check)?;
            inventory.warnings.extend(warnings);
        }

        inventory.use_stored_names(wanted.iter().map(|rename| (rename.to.clone(), rename.from.clone())).collect());
        inventory.warnings.extend(wanted.iter().map(Rename::to_string));
        inventory.note_doubles(&self.values, &others);
        if may_rename && inventory.rename.is_none() && !others.is_empty() {
            let note = Note::caution(
                "known machines are imported as additional nodes; with -y, their existing nodes are renamed instead",
            );
            inventory.warnings.push(note);
        }
        Ok(wanted.into_iter().map(|it| NodeRename { reason: it.to_string(), from: it.from, to: it.to }).collect())
    }

    /// Returns the question about the BMC addresses that renamed nodes have after the whole import. Its `puts` have the
    /// stored names.
    pub(super) fn question_on_renames(&self, renames: &[NodeRename], puts: &[Put]) -> Option<Question> {
        if renames.is_empty() {
            return None;
        }

        let unrenamed = after(&self.values, puts);
        let mut moves = Vec::new();
        for NodeRename { from, to, .. } in renames {
            for (attribute, value) in unrenamed.node_attributes(from) {
                moves.push(Put::new(Entity::Node(to.clone()), attribute, Some(value.to_owned())));
            }
        }
        let renames: Vec<_> = renames.iter().map(|it| Renaming::new(it.from.clone(), it.to.clone())).collect();
        self.question_on_outcome(&renames, &unrenamed, &after(&unrenamed, &moves))
    }

    /// Returns the warnings or the refusal that the request for a rename would get. A check asks for no right.
    fn check_import_rename(&self, Rename { from, to, .. }: &Rename, is_check: bool) -> Result<Notes, Refusal> {
        if is_check {
            return self.plan_renames(&[Renaming::new(from.clone(), to.clone())], false).map(|_| Notes::new());
        }

        let request = Request::RenameNode(call::RenameNode { node: from.clone(), to: to.clone() });
        if let Some(person) = self.person() {
            check_rights(&self.values, person, &request)?;
        }
        let plan = self.plan_and_review(request)?;
        self.owners_written_by(&plan)?;
        Ok(plan.notes.warnings().collect())
    }
}

/// Refuses to write an import before its renames. It must be the last check of the import.
pub(crate) fn require_renames_made(report: &ImportReport) -> Result<(), Refusal> {
    let Some(NodeRename { from, to, reason }) = report.renames.first() else { return Ok(()) };
    let message = format!("{} must be renamed before the import: {reason}", count(report.renames.len(), "node"));
    let hint =
        format!("nothing was changed; make each rename that a dry run lists: collective node rename {from} {to}");
    Err(Refusal::new(ErrorCode::ConditionFailed, message, hint))
}
