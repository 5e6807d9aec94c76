//! Plans writes of the shared action definitions, which are replicated to all members.

use collective_api::{ErrorCode, Refusal};
use collective_db::internal_keys::ACTION_PREFIX;
use collective_db::{Entity, Put};
use collective_types::name::NodeName;

use crate::planner::Planner;
use crate::plans::PlannedWrite;

impl Planner {
    /// Plans the write that stores or removes a definition. The daemon has checked its text.
    pub(crate) fn plan_share(&self, action: &str, definition: Option<&String>) -> Result<PlannedWrite, Refusal> {
        // The rules for node names also make action names safe on the command line.
        if NodeName::new(action).is_err() {
            let message = format!("invalid action name {action:?}");
            let hint = "use letters, digits, dots, dashes and underscores";
            return Err(Refusal::new(ErrorCode::BadData, message, hint));
        }
        let is_known = self.values.get(&Entity::Settings, &format!("{ACTION_PREFIX}{action}")).is_some();
        let message = match definition {
            Some(_) if is_known => format!("replaced the action {action} on all members"),
            Some(_) => format!("added the action {action} to all members"),
            None if is_known => format!("removed the action {action} from all members"),
            None => {
                let message = format!("shared action {action} not found");
                return Err(Refusal::new(ErrorCode::NotFound, message, "list the actions: collective action list"));
            }
        };
        let put = Put::setting(format!("{ACTION_PREFIX}{action}"), definition.cloned());
        Ok(PlannedWrite { puts: vec![put], message, ..PlannedWrite::default() })
    }
}
