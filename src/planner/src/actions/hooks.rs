//! Plans writes of the shared (replicated) hooks.

use std::path::Path;

use collective_api::{BATCH_DIR, ErrorCode, Refusal, SERVICE_DIR, call, is_hook_file, unknown_hook};
use collective_db::internal_keys::HOOK_PREFIX;
use collective_db::{Entity, Put};
use collective_nodes::schema::SERVICE;
use collective_types::name::NodeName;

use crate::audit_text::AuditTarget;
use crate::deployment::value_of;
use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

impl Planner {
    fn has_shared_hook(&self, hook: &str) -> bool {
        self.values.get(&Entity::Settings, &format!("{HOOK_PREFIX}{hook}")).is_some()
    }
}

impl Audit for call::ShareHook {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.hook)
    }
}

impl Write for call::ShareHook {
    /// Plans the write that stores or removes a shared hook. The daemon has checked its script.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { hook, script, .. } = self;

        let name = match hook.split_once('/') {
            Some((BATCH_DIR | SERVICE_DIR, name)) => name,
            _ => hook,
        };
        // An earlier release may have accepted the name, and such a hook can still be replaced or removed.
        let is_shared = planner.has_shared_hook(hook);
        let is_valid = NodeName::new(name).is_ok() && is_hook_file(Path::new(name));
        if !is_valid && !is_shared {
            let hint = "use letters, digits, dots, dashes and underscores, without a backup suffix such as .bak";
            return Err(Refusal::new(ErrorCode::BadData, format!("invalid hook name {hook:?}"), hint));
        }
        let message = match (script, is_shared) {
            (Some(_), true) => format!("replaced the hook {hook} on all members"),
            (Some(_), false) => format!("added the hook {hook} to all members"),
            (None, true) => format!("removed the hook {hook} from all members"),
            (None, false) => return Err(unknown_hook(hook, |other| planner.has_shared_hook(other))),
        };
        if script.is_none() && hook.strip_prefix(SERVICE_DIR).is_some_and(|rest| rest.starts_with('/')) {
            // Without its hook, a service could be neither stopped nor moved.
            let attribute = format!("{SERVICE}{name}");
            let users = planner.values.nodes().filter(|node| !value_of(&planner.values, node, &attribute).is_empty());
            let users: Vec<_> = users.cloned().collect();
            if !users.is_empty() {
                let message = format!("nothing was removed: the hook {hook} runs a service of {}", some_of(&users));
                let hint = format!("stop it first: collective attrib NODES {attribute}=");
                return Err(Refusal::new(ErrorCode::ConditionFailed, message, hint));
            }
        }
        let put = Put::setting(format!("{HOOK_PREFIX}{hook}"), script.clone());
        Ok(PlannedWrite { puts: vec![put], message, ..PlannedWrite::default() })
    }
}
