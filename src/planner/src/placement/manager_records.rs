//! Reads and writes manager records, which store the last manager of each node and its fencing token.

use collective_db::{Documents, Entity, Put, Values};
use collective_protocols::lease::Recorded;
use collective_types::manager_record::{FencingToken, ManagerRecord, highest};
use collective_types::name::NodeName;
use collective_types::roster::{Roster, Version};
use collective_types::safeguards::LEASE_BY_ID;

/// R19: returns the ID under which a node is claimed.
pub fn lease_id<'a>(values: &'a Values, node: &'a NodeName) -> &'a NodeName {
    LEASE_BY_ID.prefers(values.node_id(node), || node)
}

/// Returns the name of the node that is claimed under an ID; none if it does not exist.
pub fn leased_node<'a>(values: &'a Values, id: &'a NodeName) -> Option<&'a NodeName> {
    LEASE_BY_ID.prefers(values.node_name(id), || Some(id))
}

/// Returns what the documents record of the managers of the node with this ID: the minimum for the terms of new claims.
pub fn recorded(documents: &Documents, roster: &Roster, id: &NodeName) -> Recorded {
    record_by_id(documents.values(), &Entity::Node(id.clone())).map_or_else(Recorded::default, |record| Recorded {
        term: record.token.term,
        holder: roster.by_name(&record.value).map(|member| member.id),
    })
}

/// Returns the manager record of the node with this ID, even if that was removed.
pub fn record_by_id(values: &Values, id: &Entity) -> Option<ManagerRecord> {
    highest_of(&values.all_by_id(id, ManagerRecord::ATTRIBUTE))
}

/// Returns the manager record of a node; of several concurrent ones, the one with the highest token.
pub fn record_of(values: &Values, node: &NodeName) -> Option<ManagerRecord> {
    highest_of(&values.all(&Entity::Node(node.clone()), ManagerRecord::ATTRIBUTE))
}

/// Returns the manager record of a node as it will be once all accepted changes are durable. New records are based on
/// it.
pub fn record_ahead(documents: &Documents, node: &Entity) -> Option<ManagerRecord> {
    highest_of(&documents.all_ahead(node, ManagerRecord::ATTRIBUTE))
}

/// Returns the token of a claim on a node. It is higher than that of the last record even if that is from a later
/// roster, as after a restore in a new collective.
pub fn token_of(documents: &Documents, roster: &Roster, node: &NodeName, term: u64) -> FencingToken {
    let version_of = |record: ManagerRecord| Version { generation: record.token.generation, epoch: record.token.epoch };
    let last = record_of(documents.values(), node).map(version_of);
    FencingToken::new(last.map_or(roster.version, |last| last.max(roster.version)), term)
}

/// Returns a token that is above `own` and not below `floor`. A manager that finds it in the record claims the node
/// again.
pub fn raised(own: FencingToken, floor: FencingToken) -> FencingToken {
    FencingToken { term: floor.term.max(own.term.saturating_add(1)), ..floor.max(own) }
}

/// Drops the puts of manager records that a later claim has overtaken, and those that would clear one. A record
/// outlives its node, because the next claim must find the highest term.
pub fn keep_newest_records(puts: &mut Vec<Put>, stored: impl Fn(&Entity) -> Option<ManagerRecord>) {
    puts.retain(|put| {
        if &*put.attribute != ManagerRecord::ATTRIBUTE {
            return true;
        }
        let Some(record) = put.value.as_deref().and_then(|text| text.parse::<ManagerRecord>().ok()) else {
            return false;
        };
        stored(&put.entity).is_none_or(|stored| stored.token <= record.token)
    });
}

/// Returns the write of a manager record.
pub fn put_record(node: &Entity, record: &ManagerRecord) -> Put {
    Put { entity: node.clone(), attribute: ManagerRecord::ATTRIBUTE.into(), value: Some(record.to_string()) }
}

fn highest_of(values: &[String]) -> Option<ManagerRecord> {
    let records: Vec<ManagerRecord> = values.iter().filter_map(|text| text.parse().ok()).collect();
    highest(&records).cloned()
}
