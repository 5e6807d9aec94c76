//! The requests about the names and the existence of nodes and groups.

use collective_api::Right::{Edit, Look};
use collective_api::{Done, Nodes, Refusal, call, internal};
use collective_db::Values;
use collective_import::{Inventory, Replace};
use collective_nodes::attributes::Owner;
use collective_nodes::{machines, schema};

use crate::attributes::exclusions::check_noderange;
use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::{Chosen, Question, ReadSnapshot, named};
use crate::lookups::{Answer, nodes_of};
use crate::planner::Planner;
use crate::plans::{PlannedWrite, RequestOptions};
use crate::requests::{Audit, Authorize, Query, QueryInParts, Write};
use crate::rights::needs::User;
use crate::undo::renames;

impl Query for call::ListNodes {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let nodes = snapshot.nodes_or_all(self.nodes.as_deref())?;
        let stale = snapshot.is_selection_stale(self.nodes.as_deref(), &nodes);
        Ok(Nodes { stale, ..named(nodes) })
    }
}

impl QueryInParts for call::FindNodes {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let chosen = Chosen::new(&self.names, false)?;
        let nodes = snapshot.find_nodes(&self.text, &chosen, self.partial);
        snapshot.stream(&self.clone().into(), Question::Attributes(chosen), nodes)
    }
}

impl Query for call::Expand {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let nodes = nodes_of(&snapshot.values, &self.expression)?;
        Ok(Nodes {
            named_at: snapshot.values.named_at(&nodes).map(|time| time.0),
            not_machines: machines::skipped(&snapshot.values, &self.expression, &nodes).into_iter().collect(),
            stale: snapshot.is_selection_stale(Some(&self.expression), &nodes),
            ..named(nodes)
        })
    }
}

impl Query for call::CheckExclusions {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let notes = check_noderange(&snapshot.values, &self.nodes, self.for_change)?;
        Ok(Done { message: "exclusions checked".to_owned(), notes, ..Done::default() })
    }
}

impl Query for internal::Resources {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.resources(&self.clone().into(), &self.selection, self.effective)
    }
}

impl Authorize for call::DefineNodes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_define(&self.assignments)
    }
}

impl Audit for call::DefineNodes {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).assignments(&self.assignments)
    }
}

impl Write for call::DefineNodes {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_define(&self.nodes, &self.assignments, true)
    }
}

impl Authorize for call::RemoveNodes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Edit, "remove", &self.nodes)
    }
}

impl Audit for call::RemoveNodes {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes)
    }
}

impl Write for call::RemoveNodes {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_remove_nodes(&self.nodes, RequestOptions::new(self.yes, dry_run))
    }
}

impl Query for call::Renames {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(renames::all(&snapshot.values))
    }
}

impl Authorize for call::RenameNode {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Edit, "rename", self.node.as_str())
    }
}

impl Audit for call::RenameNode {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node).argument(&self.to)
    }
}

impl Write for call::RenameNode {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_rename(&self.node, &self.to)
    }
}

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

impl Query for call::DeclaredInventory {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.declared_inventory(self.nodes.as_deref())
    }
}

impl Query for call::ListGroups {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(snapshot.groups())
    }
}

impl Authorize for call::DefineGroups {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_define(&self.assignments)
    }
}

impl Audit for call::DefineGroups {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.groups).assignments(&self.assignments)
    }
}

impl Write for call::DefineGroups {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_define(&self.groups, &self.assignments, false)
    }
}

impl Audit for call::RenameGroup {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.group).argument(&self.to)
    }
}

impl Write for call::RenameGroup {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_rename_group(&self.group, &self.to)
    }
}

impl Audit for call::RemoveGroups {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.groups)
    }
}

impl Write for call::RemoveGroups {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_remove_groups(&self.groups, RequestOptions::new(true, dry_run))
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
