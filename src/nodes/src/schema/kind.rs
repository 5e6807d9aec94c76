//! The kind of each attribute: where its values come from, and so whether an inventory file can be expected to have them.

use super::definitions::KINDS;
use super::{definition, is_sealed, position_of};

/// The kind of an attribute. It decides whether `node import --prune` clears a value that the file lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A setting that users choose.
    Configuration,
    /// Configuration, until Collective assigns the value of a node itself.
    Assignable,
    /// On a node, a fact about its machine, which discovery or a replacement may have stored. On a group, it is
    /// configuration.
    Identity,
    /// The key or certificate of a machine. It is part of its identity, even if a group shares it.
    Fingerprint,
    /// A protection against deployments.
    Lock,
    /// The progress of a deployment, or of a change of a BMC.
    Record,
    /// An encrypted value.
    Secret,
}

/// Returns the kind of an attribute. Custom attributes are configuration, unless they are secrets.
pub fn kind(name: &str) -> Kind {
    if is_sealed(name) {
        return Kind::Secret;
    }
    definition(name).and_then(|found| position_of(found.name)).map_or(Kind::Configuration, |index| KINDS[index])
}
