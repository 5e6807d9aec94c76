//! A snapshot of the stored nodes, groups and secret keys, against which the values of a request are compared.
//!
//! An import takes long, so the comparison runs outside the core.

use collective_api::{Refusal, Target};
use collective_db::Values;
use collective_nodes::attributes::{Lineage, Owner};
use collective_nodes::secrets::Keyring;
use collective_types::name::NodeName;

use crate::attributes::address_cache::AddressCache;
use crate::lookups::{nodes_of, owners};

/// The stored nodes and groups, with the keys of their secrets.
#[derive(Clone, Debug)]
pub struct Stored {
    /// The nodes and groups.
    pub values: Values,
    pub keyring: Keyring,
    pub addresses: AddressCache,
}

impl Stored {
    /// Returns the nodes of a noderange.
    ///
    /// # Errors
    /// A refusal that shows which part cannot be parsed or names no node.
    pub fn nodes(&self, expression: &str) -> Result<Vec<NodeName>, Refusal> {
        nodes_of(&self.values, expression)
    }

    /// Returns the hash of the password that applies to a node or group; none if there is none, or if this member lacks
    /// its key.
    pub fn password_hash(&self, owner: &Owner, attribute: &str) -> Option<String> {
        let sealed = match owner {
            Owner::Node(node) => Lineage::new(&self.values, node).get(attribute)?.value,
            Owner::Group(_) => owner.own(&self.values, attribute)?,
        };
        self.keyring.read(attribute, sealed)
    }

    /// Returns the hash of the password that applies to all nodes of a request, or to its group; none if they differ.
    pub fn common_hash(&self, target: &Target, attribute: &str) -> Option<String> {
        let owners = owners(&self.values, target).ok()?;
        let (first, others) = owners.split_first()?;
        let hash = self.password_hash(first, attribute)?;
        others.iter().all(|owner| self.password_hash(owner, attribute).as_ref() == Some(&hash)).then_some(hash)
    }
}
