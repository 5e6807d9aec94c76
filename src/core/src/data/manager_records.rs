//! Reads and writes manager records, which store the last manager of each node and its fencing token.

use collective_db::{Documents, Entity, Put, Values};
use collective_protocols::lease::Recorded;
use collective_types::manager_record::{FencingToken, ManagerRecord};
use collective_types::name::NodeName;
use collective_types::roster::{Roster, Version};

use crate::election;

/// Returns what the documents record of a node's managers: the minimum for the terms of new claims.
pub(crate) fn recorded(documents: &Documents, roster: &Roster, node: &NodeName) -> Recorded {
    record_of(documents.values(), node).map_or_else(Recorded::default, |record| Recorded {
        term: record.token.term,
        holder: roster.by_name(&record.value).map(|member| member.id),
    })
}

/// Returns the manager record of a node; of several concurrent ones, the one with the highest token.
pub(crate) fn record_of(values: &Values, node: &NodeName) -> Option<ManagerRecord> {
    highest_of(&values.all(&Entity::Node(node.clone()), ManagerRecord::ATTRIBUTE))
}

/// Returns the manager record of a node as it will be once all accepted changes are durable. New records are based on
/// it.
pub(crate) fn record_ahead(documents: &Documents, node: &Entity) -> Option<ManagerRecord> {
    highest_of(&documents.all_ahead(node, ManagerRecord::ATTRIBUTE))
}

/// Returns the token of a claim on a node. It is higher than that of the last record even if that is from a later roster,
/// as after a restore in a new collective.
pub(crate) fn token_of(documents: &Documents, roster: &Roster, node: &NodeName, term: u64) -> FencingToken {
    let version_of = |record: ManagerRecord| Version { generation: record.token.generation, epoch: record.token.epoch };
    let last = record_of(documents.values(), node).map(version_of);
    FencingToken::new(last.map_or(roster.version, |last| last.max(roster.version)), term)
}

/// Returns the write that raises the record of a node to a token that the same machine got under another name; none if its
/// own is as high.
pub(crate) fn raised_record(documents: &Documents, node: &Entity, other: &Entity) -> Option<Put> {
    let other = record_ahead(documents, other)?;
    let own = record_ahead(documents, node)
        .unwrap_or_else(|| ManagerRecord { token: FencingToken::default(), ..other.clone() });
    (other.token > own.token).then(|| put_record(node, &ManagerRecord { token: other.token, ..own }))
}

/// Returns the write of a manager record.
pub(crate) fn put_record(node: &Entity, record: &ManagerRecord) -> Put {
    Put { entity: node.clone(), attribute: ManagerRecord::ATTRIBUTE.into(), value: Some(record.to_string()) }
}

fn highest_of(values: &[String]) -> Option<ManagerRecord> {
    let records: Vec<ManagerRecord> = values.iter().filter_map(|text| text.parse().ok()).collect();
    election::highest(&records).cloned()
}
