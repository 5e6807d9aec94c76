//! The stored form of a reservation: JSON in an internal attribute of the node, so that it follows a rename.

use aws_lc_rs::digest::{SHA256, digest};
use collective_nodes::attributes::Source;
use collective_types::name::NodeName;
use collective_types::person::owner_of;
use collective_types::time::WallTime;
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use super::internal_keys::RESERVATION_PREFIX;
use super::{Entity, Put, Values};

/// The reservation of one node by one owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservationRecord {
    /// `user@member`.
    pub by: String,
    /// When it began, in milliseconds since 1970.
    pub since_ms: u64,
    /// When it expires.
    pub until_ms: u64,
    /// The reason that the owner gave.
    pub reason: String,
}

impl ReservationRecord {
    /// Returns the reservations of a node, including expired ones.
    pub fn all_of(values: &Values, node: &NodeName) -> Vec<Self> {
        let attributes = values.node_attributes(node).filter(|(name, _)| name.starts_with(RESERVATION_PREFIX));
        attributes.filter_map(|(_, text)| serde_json::from_str(text).ok()).collect()
    }

    /// Returns the reservations of a node that have not expired.
    pub fn in_force(values: &Values, node: &NodeName, now: WallTime) -> impl Iterator<Item = Self> + use<> {
        Self::all_of(values, node).into_iter().filter(move |record| record.is_in_force(now))
    }

    /// Returns the reservation in a stored value, unless it has expired.
    pub fn parse_in_force(text: &str, now: WallTime) -> Option<Self> {
        serde_json::from_str::<Self>(text).ok().filter(|record| record.is_in_force(now))
    }

    const fn is_in_force(&self, now: WallTime) -> bool {
        self.until_ms > now.0
    }

    /// Returns whether the reservation has the same owner as `by`, which has the form `user@member`.
    pub fn is_of(&self, by: &str) -> bool {
        owner_of(&self.by) == owner_of(by)
    }

    /// Returns the write that stores it.
    pub fn put(&self, node: &NodeName) -> Put {
        Put { value: serde_json::to_string(self).ok(), ..self.removal(node) }
    }

    /// Returns the write that ends it.
    pub fn removal(&self, node: &NodeName) -> Put {
        // The owner is hashed, because user names may contain characters that attribute names may not.
        let owner = HEXLOWER.encode(&digest(&SHA256, owner_of(&self.by).as_bytes()).as_ref()[..8]);
        Put::new(Entity::Node(node.clone()), format!("{RESERVATION_PREFIX}{owner}"), None)
    }
}
