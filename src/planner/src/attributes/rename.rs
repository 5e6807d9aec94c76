//! Plans the rename of a node or group. It needs only one put, because everything is stored under a stable ID (R19).

use collective_api::Right::Edit;
use collective_api::{ErrorCode, Refusal, Target, call};
use collective_db::internal_keys::{NAME, RENAMED_FROM};
use collective_db::{Entity, Put};
use collective_nodes::attributes::{
    AttributeError, EVERYTHING, GROUPS, NODERANGE, Owner, PRESENT, Problem, Source, group_exists, list_text, listed,
};
use collective_nodes::{noderange, schema};
use collective_types::manager_record::ManagerRecord;
use collective_types::name::NodeName;

use crate::attributes::names::{note_on_case, refuse_range_as_name, refuse_shared_name};
use crate::audit_text::AuditTarget;
use crate::lookups::owners;
use crate::placement::manager_records::{put_record, raised};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::refusals::refuse_attribute;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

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

impl Audit for call::RenameGroup {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.group).argument(&self.to)
    }
}

impl Write for call::RenameGroup {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { group, to } = self;
        let stored = &planner.values;
        owners(stored, &Target::Group(group.clone()))?;
        if group.as_str() == EVERYTHING {
            let entity = Some(Owner::Group(group.clone()));
            return Err(refuse_attribute(&AttributeError { entity, attribute: None, problem: Problem::Everything }));
        }
        if group_exists(stored, to) {
            return Err(name_in_use("group", group.as_str(), to.as_str()));
        }
        refuse_range_as_name(to.as_str())?;
        refuse_shared_name(stored, &Owner::Group(to.clone()))?;
        let mut plan = planner.plan_new_name(&Entity::Group(group.clone()), &Entity::Group(to.clone()));
        for (node, row) in stored.rows() {
            // Parsing every list would take most of the time.
            let Some(list) = row.get(GROUPS).filter(|list| list.contains(group.as_str())) else { continue };
            let groups = listed(list);
            if groups.contains(group) {
                let groups = groups.iter().map(|name| if name == group { to } else { name });
                plan.puts.push(put(&Entity::Node(node.clone()), GROUPS, list_text(groups)));
            }
        }
        Ok(PlannedWrite { notes: notes_on_noderanges(stored, group.as_str(), to.as_str()).into(), ..plan })
    }
}

impl Planner {
    pub(crate) fn plan_rename(&self, node: &NodeName, to: &NodeName) -> Result<PlannedWrite, Refusal> {
        let stored = &self.values;
        if !stored.node_exists(node) {
            let nearest = schema::nearest_name(node.as_str(), stored.nodes().map(NodeName::as_str));
            let hint =
                nearest.map_or_else(|| "collective node list".to_owned(), |name| format!("did you mean {name}?"));
            return Err(Refusal::new(ErrorCode::NotFound, format!("node {node} not found"), hint));
        }
        if stored.node_exists(to) {
            return Err(name_in_use("node", node.as_str(), to.as_str()));
        }
        refuse_range_as_name(to.as_str())?;
        refuse_shared_name(stored, &Owner::Node(to.clone()))?;
        let (old, new) = (Entity::Node(node.clone()), Entity::Node(to.clone()));
        let mut plan = self.plan_new_name(&old, &new);
        let puts = plan.stored_as.get_or_insert_default();
        puts.extend(self.mark_as_gone(node));
        if let Some(floor) = self.token_floor(&new, &stored.id(&old)) {
            let record = self.record(&old).unwrap_or_else(|| ManagerRecord::of_nobody(floor));
            puts.push(put_record(&old, &ManagerRecord { token: raised(record.token, floor), ..record }));
        }
        plan.notes.extend(notes_on_noderanges(stored, node.as_str(), to.as_str()));
        // Users who change only the letter case of a name know both names.
        if !to.as_str().eq_ignore_ascii_case(node.as_str()) {
            plan.notes.extend(note_on_case(stored, &[Owner::Node(to.clone())]));
        }
        Ok(plan)
    }

    /// Plans the put of a new name. Its effect, which is reviewed and recorded, is that all values move to that name.
    fn plan_new_name(&self, old: &Entity, new: &Entity) -> PlannedWrite {
        let mut puts = vec![put(new, RENAMED_FROM, Some(old.name().to_owned()))];
        let values = self.values.entity(old).into_iter().flatten();
        for (attribute, value) in values.filter(|(name, _)| *name == PRESENT || !schema::is_internal(name)) {
            puts.extend([put(old, attribute, None), put(new, attribute, Some(value.to_owned()))]);
        }
        PlannedWrite {
            puts,
            stored_as: Some(vec![put(old, NAME, Some(new.name().to_owned()))]),
            message: format!("{} is now called {}", old.name(), new.name()),
            ..PlannedWrite::default()
        }
    }
}

fn put(entity: &Entity, attribute: &str, value: Option<String>) -> Put {
    Put { entity: entity.clone(), attribute: attribute.into(), value }
}

fn name_in_use(kind: &str, old: &str, new: &str) -> Refusal {
    let message =
        if old == new { format!("{old} already has this name") } else { format!("{kind} {new} already exists") };
    Refusal::new(ErrorCode::Exists, message, format!("choose another name; to list them: collective {kind} list"))
}

/// Returns a note on each dynamic group that selects its nodes by the old name of a node or group, with the command to
/// correct it.
fn notes_on_noderanges(source: &impl Source, old: &str, new: &str) -> Vec<String> {
    let names = |noderange: &str| {
        let words = noderange::parse(noderange).map(|parsed| parsed.words()).unwrap_or_default();
        words.iter().any(|word| word == old)
    };
    let groups = source.groups().filter(|group| group.as_str() != old);
    let found = groups.filter(|group| source.group_attribute(group, NODERANGE).is_some_and(names));
    let note = |group| {
        format!(
            "the noderange of {group} still refers to {old}; replace that with {new}: collective attrib \
             --group {group} {NODERANGE}=..."
        )
    };
    found.map(note).collect()
}
