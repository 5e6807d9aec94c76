//! Plans writes of the shared action definitions, which are replicated to all members.

use collective_api::{ErrorCode, Refusal, call};
use collective_db::internal_keys::ACTION_PREFIX;
use collective_db::{Entity, Put};
use collective_types::name::NodeName;

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

impl Audit for call::ShareAction {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.action)
    }
}

impl Write for call::ShareAction {
    /// Plans the write that stores or removes a definition. The daemon has checked its text.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { action, definition, .. } = self;
        // The rules for node names also make action names safe on the command line.
        if NodeName::new(action).is_err() {
            let message = format!("invalid action name {action:?}");
            let hint = "use letters, digits, dots, dashes and underscores";
            return Err(Refusal::new(ErrorCode::BadData, message, hint));
        }
        let is_known = planner.values.get(&Entity::Settings, &format!("{ACTION_PREFIX}{action}")).is_some();
        let message = match definition {
            Some(_) if is_known => format!("replaced the action {action} on all members"),
            Some(_) => format!("added the action {action} to all members"),
            None if is_known => format!("removed the action {action} from all members"),
            None => {
                let message = format!("shared action {action} not found");
                return Err(Refusal::new(ErrorCode::NotFound, message, "list the actions: collective action list"));
            }
        };
        let put = Put::setting(format!("{ACTION_PREFIX}{action}"), definition.clone());
        Ok(PlannedWrite { puts: vec![put], message, ..PlannedWrite::default() })
    }
}
