//! The rights that an import and its check need.

use collective_api::Right::{Edit, Look};
use collective_api::{Refusal, call, internal};
use collective_db::Values;
use collective_import::{Inventory, Replace};
use collective_nodes::attributes::Owner;
use collective_nodes::schema;

use crate::audit_text::AuditTarget;
use crate::requests::{Audit, Authorize};
use crate::rights::needs::User;

impl Authorize for call::Import {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        // Every user may read what a check compares, once the planner has removed the secrets.
        if self.dry_run && self.reading.is_check() {
            return user.somewhere(Look, "check files");
        }
        user.somewhere(Edit, "import nodes")
    }
}

impl Audit for call::Import {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl Authorize for internal::ImportParsed {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        if self.dry_run && self.inventory.is_check {
            return user.somewhere(Look, "check files");
        }
        user.somewhere(Edit, "import nodes")?;
        if !self.inventory.is_undo() && sets_secret(&self.inventory, user.values) {
            return user.may_set_secrets();
        }
        Ok(())
    }
}

impl Audit for internal::ImportParsed {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

/// Returns whether an import assigns a secret. Restoring single nodes leaves their existing groups as they are.
fn sets_secret(inventory: &Inventory, values: &Values) -> bool {
    let is_skipped = |owner: &Owner| {
        (inventory.new_only || (inventory.replace == Replace::Nodes && matches!(owner, Owner::Group(_))))
            && owner.exists(values)
    };
    let assigned = inventory.assignments.iter().filter(|(owner, _)| !is_skipped(owner));
    assigned.flat_map(|(_, values)| values).any(|(name, _)| schema::is_sealed(name.as_str()))
}
