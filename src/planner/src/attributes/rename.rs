//! Plans the renames of nodes and groups. Each needs only one put, because everything is stored under a stable ID (R19).

pub(crate) mod addresses;

use std::collections::{BTreeMap, BTreeSet};

use collective_api::Right::Edit;
use collective_api::call::Renaming;
use collective_api::{ErrorCode, Refusal, Target, call};
use collective_db::internal_keys::{NAME, RENAMED_FROM};
use collective_db::{Entity, Put};
use collective_nodes::attributes::{
    AttributeError, EVERYTHING, GROUPS, NODERANGE, Owner, PRESENT, Problem, Source, group_exists, list_text, listed,
};
use collective_nodes::{noderange, schema};
use collective_types::count::count;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::NodeName;

use crate::attributes::names::{note_on_case, refuse_range_as_name, refuse_shared_name};
use crate::audit_text::AuditTarget;
use crate::lookups::{fold, owners};
use crate::placement::manager_records::{put_record, raised};
use crate::planner::{Planner, footprint};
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
        planner.plan_renames(&[Renaming::new(self.node.clone(), self.to.clone())], false)
    }
}

impl Authorize for call::RenameNodes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.somewhere(Edit, "rename nodes")?;
        user.on_each(Edit, "rename", self.renames.iter().map(|it| &it.node))
    }
}

impl Audit for call::RenameNodes {
    fn audit_target(&self) -> AuditTarget {
        let (old, new): (Vec<_>, Vec<_>) = self.renames.iter().map(|it| (it.node.clone(), it.to.clone())).unzip();
        AuditTarget::new(fold(&old)).argument(fold(&new)).flag(self.keep_addresses, "--keep-addresses")
    }
}

impl Write for call::RenameNodes {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_renames(&self.renames, self.keep_addresses)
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
        let notes = notes_on_noderanges(stored, &BTreeMap::from([(group.as_str(), to.as_str())]));
        Ok(PlannedWrite { notes: notes.into(), ..plan })
    }
}

impl Planner {
    /// Plans the renames of nodes as one change.
    pub(crate) fn plan_renames(&self, renames: &[Renaming], keep_addresses: bool) -> Result<PlannedWrite, Refusal> {
        self.check_names(renames)?;
        let old_owners: Vec<_> = renames.iter().map(|it| Owner::Node(it.node.clone())).collect();
        self.memory.spend(2 * footprint::of_removal(&self.values, &old_owners))?;

        let mut plan = PlannedWrite::default();
        for Renaming { node, to, .. } in renames {
            let one = self.plan_node_name(node, to);
            plan.puts.extend(one.puts);
            plan.stored_as.get_or_insert_default().extend(one.stored_as.into_iter().flatten());
            plan.message = one.message;
        }
        if renames.len() > 1 {
            let names: Vec<_> = renames.iter().map(|it| it.to.clone()).collect();
            plan.message = format!("{} are now called {}", count(names.len(), "node"), fold(&names));
        }

        self.write_addresses(&mut plan, renames, keep_addresses)?;
        // An undo returns to addresses that the nodes have had.
        if !self.is_undo() {
            plan.questions.extend(self.question_on_bmcs(renames, &plan.puts));
        }

        let new_names = renames.iter().map(|it| (it.node.as_str(), it.to.as_str())).collect();
        plan.notes.extend(notes_on_noderanges(&self.values, &new_names));
        // Users who change only the letter case of a name know both names.
        let others = renames.iter().filter(|it| !it.to.as_str().eq_ignore_ascii_case(it.node.as_str()));
        plan.notes.extend(note_on_case(&self.values, &Vec::from_iter(others.map(|it| Owner::Node(it.to.clone())))));
        Ok(plan)
    }

    /// Checks that each node exists and is named once, and that each new name is free.
    fn check_names(&self, renames: &[Renaming]) -> Result<(), Refusal> {
        let stored = &self.values;
        if renames.is_empty() {
            return Err(Refusal::new(ErrorCode::NotFound, "no node is selected", "collective node list"));
        }

        let mut seen = BTreeSet::new();
        for Renaming { node, to, .. } in renames {
            if !stored.node_exists(node) {
                let nearest = schema::nearest_name(node.as_str(), stored.nodes().map(NodeName::as_str));
                let hint =
                    nearest.map_or_else(|| "collective node list".to_owned(), |name| format!("did you mean {name}?"));
                return Err(Refusal::new(ErrorCode::NotFound, format!("node {node} not found"), hint));
            }
            if stored.node_exists(to) {
                return Err(name_in_use("node", node.as_str(), to.as_str()));
            }
            if !seen.insert(node) {
                return Err(Refusal::new(ErrorCode::BadData, format!("{node} has two new names"), ""));
            }
            if !seen.insert(to) {
                let message = format!("several nodes would be named {to}");
                return Err(Refusal::new(ErrorCode::Exists, message, "use an expression such as 'web{n1}'"));
            }
            refuse_range_as_name(to.as_str())?;
            refuse_shared_name(stored, &Owner::Node(to.clone()))?;
        }
        Ok(())
    }

    /// Plans the new name of one node, with the fencing token that this name needs.
    fn plan_node_name(&self, node: &NodeName, to: &NodeName) -> PlannedWrite {
        let (old, new) = (Entity::Node(node.clone()), Entity::Node(to.clone()));
        let mut plan = self.plan_new_name(&old, &new);
        let puts = plan.stored_as.get_or_insert_default();
        puts.extend(self.mark_as_gone(node));
        if let Some(floor) = self.token_floor(&new, &self.values.id(&old)) {
            let record = self.record(&old).unwrap_or_else(|| ManagerRecord::of_nobody(floor));
            puts.push(put_record(&old, &ManagerRecord { token: raised(record.token, floor), ..record }));
        }
        plan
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
fn notes_on_noderanges(source: &impl Source, new_names: &BTreeMap<&str, &str>) -> Vec<String> {
    let mut notes = Vec::new();
    for group in source.groups().filter(|group| !new_names.contains_key(group.as_str())) {
        let Some(Ok(parsed)) = source.group_attribute(group, NODERANGE).map(noderange::parse) else { continue };
        for old in BTreeSet::from_iter(parsed.words()) {
            let Some(new) = new_names.get(old.as_str()) else { continue };
            notes.push(format!(
                "the noderange of {group} still refers to {old}; replace that with {new}: collective attrib \
                 --group {group} {NODERANGE}=..."
            ));
        }
    }
    notes
}
