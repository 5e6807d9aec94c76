//! Plans the rename of a node or group, which moves everything stored under the old name.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, Refusal, Target};
use collective_db::{EDITS, Entity, FORMERLY, PendingView, Put, RENAMED_FROM, RENAMED_TO};
use collective_nodes::attributes::{
    AttributeError, EVERYTHING, GROUPS, NODERANGE, Owner, Problem, Source, group_exists, list_text, listed,
};
use collective_nodes::{noderange, schema};
use collective_types::name::{GroupName, NodeName};

use crate::data::manager_records::{put_record, record_ahead};
use crate::data::partial_renames::note_of_renaming;
use crate::data::tracked_writes::{TrackedWrite, WriteIntent};
use crate::queries::lookups::owners;
use crate::queries::plans::names::{note_on_case, refuse_shared_name};
use crate::queries::plans::{ManagerRecord, PlannedWrite};
use crate::queries::refusals::refuse_attribute;
use crate::view::CoreView;

impl CoreView<'_> {
    /// Plans the renaming of a node. What is stored under the old name is written under the new one, and both documents
    /// are saved together.
    pub(crate) fn plan_rename(&self, node: &NodeName, to: &NodeName) -> Result<PlannedWrite, Refusal> {
        let ahead = self.data.documents.ahead();
        if !ahead.node_exists(node) {
            let nearest = schema::nearest(node.as_str(), ahead.nodes().map(NodeName::as_str));
            let hint =
                nearest.map_or_else(|| "collective node list".to_owned(), |nearest| format!("did you mean {nearest}?"));
            return Err(Refusal::new(ErrorCode::NotFound, format!("there is no node {node}"), hint));
        }
        if ahead.node_exists(to) {
            let message = if node == to {
                format!("{node} already has this name")
            } else {
                format!("there is already a node {to}")
            };
            let hint = "choose another name; collective node list shows them";
            return Err(Refusal::new(ErrorCode::Exists, message, hint));
        }
        refuse_shared_name(&ahead, &Owner::Node(to.clone()))?;
        self.refuse_without_manager(node)?;

        let (old, new) = (Entity::Node(node.clone()), Entity::Node(to.clone()));
        let mut puts = moved(&ahead, &old, &new);
        // The next claim continues from the highest term of either name, so that fencing tokens rise for the machine.
        if let Some(mut record) = record_ahead(&self.data.documents, &old) {
            let namesake = record_ahead(&self.data.documents, &new).map(|namesake| namesake.token);
            record.token = record.token.max(namesake.unwrap_or_default());
            // A member that takes the node over at this moment uses the next term, and this member may not know it yet.
            record.token.term = record.token.term.saturating_add(1);
            puts.push(put_record(&new, &record));
        }
        puts.extend(self.tombstone(node));
        self.check_readable(&puts)?;
        self.clear_old_attributes(&mut puts);
        // Users who change only the letter case of a name know both names.
        let is_other = !to.as_str().eq_ignore_ascii_case(node.as_str());
        let note = if is_other { note_on_case(&ahead, &[Owner::Node(to.clone())]) } else { None };
        Ok(PlannedWrite {
            notes: note.into_iter().collect(),
            puts,
            unchanged: BTreeSet::new(),
            message: format!("{node} is now called {to}"),
            asked: Some(TrackedWrite::new(WriteIntent::Rename(old, new))),
            ..PlannedWrite::default()
        })
    }

    /// Plans the renaming of a group, also in the lists of its nodes.
    pub(crate) fn plan_rename_group(&self, group: &GroupName, to: &GroupName) -> Result<PlannedWrite, Refusal> {
        let ahead = self.data.documents.ahead();
        owners(&ahead, &Target::Group(group.clone()))?;
        if group.as_str() == EVERYTHING {
            let error = AttributeError {
                entity: Some(Owner::Group(group.clone())),
                attribute: None,
                problem: Problem::Everything,
            };
            return Err(refuse_attribute(&error));
        }
        if group_exists(&ahead, to) {
            let message = if group == to {
                format!("{group} already has this name")
            } else {
                format!("there is already a group {to}")
            };
            let hint = "choose another name; collective group list shows them";
            return Err(Refusal::new(ErrorCode::Exists, message, hint));
        }
        refuse_shared_name(&ahead, &Owner::Group(to.clone()))?;

        let mut puts = moved(&ahead, &Entity::Group(group.clone()), &Entity::Group(to.clone()));
        for node in ahead.nodes() {
            let old = listed(ahead.node_attribute(node, GROUPS).unwrap_or_default());
            // A renaming that broke off may have moved the node already, from this group or another one. Otherwise, another
            // member put it into a group with the new name while that was being removed.
            let moved_from = old.contains(to).then(|| left_for(&ahead, node, to)).flatten();
            let kept = old.iter().filter_map(|name| if name == to { moved_from.as_ref() } else { Some(name) });
            let mut new: Vec<_> = Vec::new();
            for name in kept.map(|name| if name == group { to } else { name }) {
                new.extend(Some(name).filter(|name| !new.contains(name)));
            }
            if !new.iter().copied().eq(&old) {
                puts.push(put(&Entity::Node(node.clone()), GROUPS, list_text(new)));
            }
        }
        self.check_readable(&puts)?;
        self.clear_old_attributes(&mut puts);
        let wish = WriteIntent::Rename(Entity::Group(group.clone()), Entity::Group(to.clone()));
        Ok(PlannedWrite {
            asked: Some(TrackedWrite::new(wish)),
            notes: notes_on_noderanges(&ahead, group, to),
            puts,
            message: format!("{group} is now called {to}"),
            ..PlannedWrite::default()
        })
    }

    /// Refuses if the node's manager cannot be reached. It must learn the new name at once; otherwise it would act for
    /// the old name while another member claims the new one.
    fn refuse_without_manager(&self, node: &NodeName) -> Result<(), Refusal> {
        let manager = self.manager_of(node).filter(|id| *id != self.cx.me && !self.cx.links.contains_key(id));
        let Some(manager) = manager.map(|id| self.cx.name_of(id)) else { return Ok(()) };
        let message = format!("{manager} manages {node} and cannot be reached from here");
        Err(Refusal::new(ErrorCode::TryAgain, message, format!("try again in a moment, or rename it on {manager}")))
    }
}

fn put(entity: &Entity, attribute: &str, value: Option<String>) -> Put {
    Put { entity: entity.clone(), attribute: attribute.into(), value }
}

/// Returns the group, if it is still there, that a node left when it joined another one.
fn left_for(source: &PendingView<'_>, node: &NodeName, joined: &GroupName) -> Option<GroupName> {
    let list = source.list(&Entity::Node(node.clone()));
    list.left_for(joined.as_str()).filter_map(|left| GroupName::new(left).ok()).find(|left| group_exists(source, left))
}

/// Returns the writes that store under a new name what is stored under the old one, except the record of the manager.
fn moved(source: &PendingView<'_>, old: &Entity, new: &Entity) -> Vec<Put> {
    let mut puts = Vec::new();
    for (attribute, value) in source.entity(old).into_iter().flatten() {
        // The chain of names leads through the old one, whose fencing tokens must rise if it is used again.
        if [RENAMED_FROM, FORMERLY, ManagerRecord::ATTRIBUTE].contains(&attribute) {
            continue;
        }
        puts.push(put(old, attribute, None));
        match attribute {
            EDITS => {}
            // What others added at the same moment may not be merged yet.
            GROUPS => puts.push(put(new, attribute, Some(source.list(old).text()).filter(|list| !list.is_empty()))),
            _ => puts.push(put(new, attribute, Some(value.to_owned()))),
        }
    }
    puts.push(put(new, RENAMED_FROM, Some(old.name().to_owned())));
    puts.push(put(old, RENAMED_TO, Some(new.name().to_owned())));
    puts.push(note_of_renaming(source, old, new));
    puts
}

/// Returns a note on each dynamic group that selects its nodes by the old name of a group, with the command to correct
/// it.
fn notes_on_noderanges(source: &impl Source, old: &GroupName, new: &GroupName) -> Vec<String> {
    let names = |noderange: &str| {
        let words = noderange::parse(noderange).map(|parsed| parsed.words()).unwrap_or_default();
        words.iter().any(|word| word == old.as_str())
    };
    let groups = source.groups().filter(|group| *group != old);
    let found = groups.filter(|group| source.group_attribute(group, NODERANGE).is_some_and(names));
    let note = |group| {
        format!(
            "the noderange of {group} still says {old}: collective attrib --group {group} {NODERANGE}=... with {new}"
        )
    };
    found.map(note).collect()
}
