//! Reads and writes the last monitored states of a node, and converts its reservations for the API.
//!
//! Both are stored as JSON in internal attributes of the node, so they follow a rename and are removed with the node.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{LOGIN_PAUSED, Reservation};
use collective_db::internal_keys::STATE_PREFIX;
use collective_db::{Entity, Put, ReservationRecord, Values};
use collective_nodes::attributes::{EVERYTHING, Lineage, Source};
use collective_types::manager_record::FencingToken;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::{WallTime, time_text};
use serde::{Deserialize, Serialize};

/// The last state that one monitor found on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateRecord {
    /// The fencing token of the manager that found it.
    pub token: String,
    pub since_ms: u64,
    pub state: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// Absent in most records of active monitors, and in all that release 0.7 wrote. Read it with [`Self::polling`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub polling: Option<Polling>,
}

/// Whether a monitor polls its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Polling {
    Active,
    /// The BMC has rejected a login, and further attempts could lock the account.
    LoginPaused,
}

impl StateRecord {
    /// Returns whether the monitor polls the node.
    pub fn polling(&self) -> Polling {
        match self.polling {
            Some(polling) => polling,
            // Release 0.7 stored a pause only as this prefix.
            None if self.detail.starts_with(LOGIN_PAUSED) => Polling::LoginPaused,
            None => Polling::Active,
        }
    }

    /// Sets whether the monitor polls the node. The usual case is not stored, because each node has several records.
    pub fn set_polling(&mut self, polling: Polling) {
        if polling != Polling::Active || self.polling() != Polling::Active {
            self.polling = Some(polling);
        }
    }

    /// Returns the record with the highest fencing token, which decides between concurrent writes of several managers.
    pub fn latest(texts: &[String]) -> Option<Self> {
        let records = texts.iter().filter_map(|text| serde_json::from_str::<Self>(text).ok());
        records.max_by_key(|record| record.token.parse::<FencingToken>().ok())
    }

    /// Returns the attribute that has the state of a monitor.
    pub fn attribute(monitor: &str) -> String {
        format!("{STATE_PREFIX}{monitor}")
    }

    /// Returns the write that stores a state, or forgets it.
    pub fn put(node: &NodeName, monitor: &str, record: Option<&Self>) -> Put {
        let value = record.and_then(|record| serde_json::to_string(record).ok());
        Put { entity: Entity::Node(node.clone()), attribute: Self::attribute(monitor).into(), value }
    }
}

/// Returns a node's own and inherited values whose attribute names have a prefix, keyed by the rest of the name. Blank
/// values are omitted.
pub fn family<'a>(values: &'a Values, node: &'a NodeName, prefix: &str) -> BTreeMap<&'a str, &'a str> {
    let lineage = Lineage::new(values, node);
    let everything = GroupName::new(EVERYTHING).ok();
    let inherited = lineage.groups().iter().chain(&everything).flat_map(|group| values.group_attributes(group));
    let names = values.node_attributes(node).chain(inherited).map(|(name, _)| name);
    let names: BTreeSet<_> = names.filter(|name| name.starts_with(prefix)).collect();
    names.into_iter().filter_map(|name| Some((&name[prefix.len()..], lineage.get(name)?.filled()?))).collect()
}

/// Converts a stored reservation to its form in the API.
pub fn reservation_of(record: ReservationRecord) -> Reservation {
    let since = time_text(WallTime(record.since_ms));
    let until = Some(time_text(WallTime(record.until_ms)));
    Reservation { since, until, by: record.by, reason: record.reason }
}
