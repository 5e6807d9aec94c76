//! Rebuilds the audit record of a write from one of its changes, without secrets.

use std::collections::BTreeSet;

use collective_api::{AuditRecord, ChangeLine};
use collective_db::audited::AuditedChange;
use collective_db::{ChangeHistory, Entity};
use collective_nodes::attributes::PRESENT;
use collective_nodes::{schema, secrets};
use collective_types::roster::Roster;

use crate::audit_text::cut_arguments;
use crate::undo::history::command_label;

/// Returns the record. Each member that has the change arrives at the same one, unless a name has changed.
pub fn rebuild(change: &AuditedChange, history: &ChangeHistory, roster: &Roster) -> Option<AuditRecord> {
    let writings = history.writings_of_change(change);
    let requester = writings.first()?.requester.clone()?;
    let sets_only_attributes = writings.iter().all(|it| it.entity != Entity::Settings && it.attribute != PRESENT);
    let mut nodes = BTreeSet::new();
    let mut groups = BTreeSet::new();
    let mut arguments = BTreeSet::new();
    for writing in writings {
        match writing.entity {
            Entity::Node(node) => nodes.insert(node),
            Entity::Group(group) => groups.insert(group.to_string()),
            // Settings include keys and the hashes of tokens.
            Entity::Settings => continue,
        };
        let attribute = writing.attribute;
        if !schema::is_internal(&attribute) {
            arguments.insert(match writing.value {
                Some(value) => format!("{attribute}={}", secrets::shown(&attribute, &value)),
                None => format!("--clear {attribute}"),
            });
        }
    }
    let request = change.request;
    let author = roster.by_prefix(request.actor.prefix())?;
    let name = roster.member(author).map(|it| &it.name).or_else(|| roster.removed(author).map(|it| &it.name));
    let target = match groups.first() {
        Some(group) if nodes.is_empty() => format!("--group {group}"),
        _ => String::new(),
    };
    let line = Box::new(ChangeLine {
        id: format!("{}-{}", request.session(), request.number),
        collective: roster.cluster.to_string(),
        // A change has whole seconds. The log moves this time before the author's next record, if there is one.
        at_ms: change.time.0 + 999,
        user: Some(requester.user),
        member: name.cloned(),
        request: ChangeLine::REBUILT.to_owned(),
        command: requester.command,
        target,
        arguments: cut_arguments(arguments.into_iter().collect()),
        total: nodes.len(),
        nodes: nodes.into_iter().collect(),
        groups: groups.into_iter().collect(),
        change: Some(command_label(request.actor, request.number)),
        ..ChangeLine::default()
    });
    Some(if sets_only_attributes { AuditRecord::Values(line) } else { AuditRecord::Change(line) })
}
