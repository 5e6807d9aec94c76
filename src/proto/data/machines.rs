//! What the documents record of a machine beside its attributes: its reservations, and its last states.
//!
//! Both are JSON in internal attributes of the node. So they follow a renaming, and go with the node.

use std::collections::{BTreeMap, BTreeSet};

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::nodes::attributes::{EVERYTHING, Lineage, Source};
use crate::nodes::name::{GroupName, NodeName};
use crate::proto::document::{Entity, Put, Values};
use crate::proto::election::FencingToken;
use crate::proto::request::{Reservation, owner_of};
use crate::proto::time::{WallTime, time_text};

/// The beginning of the attributes with reservations. Each owner has one of its own, so none replaces that of another.
const RESERVED: &str = "!reserved/";
/// The beginning of the attributes with states. The name of the monitor follows.
const STATE: &str = "!state/";

/// The reservation of one node by one owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReservationRecord {
    /// `user@member`.
    pub(crate) by: String,
    pub(crate) since_ms: u64,
    pub(crate) until_ms: u64,
    pub(crate) reason: String,
}

impl ReservationRecord {
    /// Returns the reservations of a node, also those that have ended.
    pub(crate) fn all_of(values: &Values, node: &NodeName) -> Vec<Self> {
        let attributes = values.node_attributes(node).filter(|(name, _)| name.starts_with(RESERVED));
        attributes.filter_map(|(_, text)| serde_json::from_str(text).ok()).collect()
    }

    /// Returns those that hold at a time.
    pub(crate) fn in_force(values: &Values, node: &NodeName, now: WallTime) -> impl Iterator<Item = Self> + use<> {
        Self::all_of(values, node).into_iter().filter(move |record| record.until_ms > now.0)
    }

    /// Returns whether it belongs to whoever signs so.
    pub(crate) fn is_of(&self, by: &str) -> bool {
        owner_of(&self.by) == owner_of(by)
    }

    /// Returns the write that stores it.
    pub(crate) fn put(&self, node: &NodeName) -> Put {
        Put { value: serde_json::to_string(self).ok(), ..self.removal(node) }
    }

    /// Returns the write that ends it.
    pub(crate) fn removal(&self, node: &NodeName) -> Put {
        // Names of users may have letters that those of attributes may not.
        let owner = HEXLOWER.encode(&digest(&SHA256, owner_of(&self.by).as_bytes()).as_ref()[..8]);
        Put { entity: Entity::Node(node.clone()), attribute: format!("{RESERVED}{owner}").into(), value: None }
    }

    pub(crate) fn shown(self) -> Reservation {
        let (since, until) = (time_text(WallTime(self.since_ms)), Some(time_text(WallTime(self.until_ms))));
        Reservation { since, until, by: self.by, reason: self.reason }
    }
}

/// The last state that one monitor found on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StateRecord {
    /// The fencing token of the manager that found it.
    pub(crate) token: String,
    pub(crate) since_ms: u64,
    pub(crate) state: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) detail: String,
}

impl StateRecord {
    /// Returns the states of a node, by monitor.
    pub(crate) fn all_of<'a>(values: &'a Values, node: &NodeName) -> BTreeMap<&'a str, Self> {
        let entity = Entity::Node(node.clone());
        let of = |(name, _): (&'a str, _)| Some((name.strip_prefix(STATE)?, Self::latest(&values.all(&entity, name))?));
        values.node_attributes(node).filter_map(of).collect()
    }

    /// Returns the record that counts if several managers wrote one without knowing the other: that of the later manager.
    pub(crate) fn latest(texts: &[String]) -> Option<Self> {
        let records = texts.iter().filter_map(|text| serde_json::from_str::<Self>(text).ok());
        records.max_by_key(|record| record.token.parse::<FencingToken>().ok())
    }

    /// Returns the attribute that has the state of a monitor.
    pub(crate) fn attribute(monitor: &str) -> String {
        format!("{STATE}{monitor}")
    }

    /// Returns the write that stores a state, or forgets it.
    pub(crate) fn put(node: &NodeName, monitor: &str, record: Option<&Self>) -> Put {
        let value = record.and_then(|record| serde_json::to_string(record).ok());
        Put { entity: Entity::Node(node.clone()), attribute: Self::attribute(monitor).into(), value }
    }
}

/// Returns the values of a node, own or inherited, whose attributes begin so, by the rest of the name. Blank ones are left out.
pub(crate) fn family<'a>(values: &'a Values, node: &'a NodeName, beginning: &str) -> BTreeMap<&'a str, &'a str> {
    let lineage = Lineage::new(values, node);
    let everything = GroupName::new(EVERYTHING).ok();
    let inherited = lineage.groups().iter().chain(&everything).flat_map(|group| values.group_attributes(group));
    let names = values.node_attributes(node).chain(inherited).map(|(name, _)| name);
    let names: BTreeSet<_> = names.filter(|name| name.starts_with(beginning)).collect();
    names.into_iter().filter_map(|name| Some((&name[beginning.len()..], lineage.get(name)?.filled()?))).collect()
}
