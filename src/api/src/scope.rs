//! The nodes and attributes that a request is about, in one form for all requests.

use collective_types::name::NodeName;

use crate::call::Renaming;
use crate::{Adoption, Target};

/// The arguments of a request that the limits, the locks of sites and the check of exclusions read.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scope<'a> {
    /// The nodes or groups that it writes to.
    pub named: Named<'a>,
    /// The noderange by which it selects existing nodes.
    pub noderange: Option<&'a str>,
    /// Its names and patterns of attributes.
    pub attribute_names: &'a [String],
}

impl<'a> Scope<'a> {
    /// Returns the scope of a request that selects nodes, but does not write to them.
    pub(crate) fn selects(noderange: Option<&'a str>) -> Self {
        Self { noderange, ..Self::default() }
    }

    /// Returns the scope of a write.
    pub(crate) fn writes(named: Named<'a>) -> Self {
        let noderange = if let Named::Range(nodes) = named { Some(nodes) } else { None };
        Self { named, noderange, ..Self::default() }
    }
}

/// The nodes or groups that a write names, whether they exist or not.
#[derive(Clone, Copy, Debug, Default)]
pub enum Named<'a> {
    /// None.
    #[default]
    Nothing,
    /// The nodes of a noderange.
    Range(&'a str),
    /// One node.
    Node(&'a NodeName),
    /// The old and the new name of a node.
    Rename(&'a NodeName, &'a NodeName),
    /// The old and the new names of several nodes.
    Renames(&'a [Renaming]),
    /// The nodes that machines are adopted as.
    Machines(&'a [Adoption]),
    /// Groups, whose assignments may name nodes.
    Groups,
}

impl<'a> Named<'a> {
    pub(crate) const fn target(target: &'a Target) -> Self {
        match target {
            Target::Nodes(nodes) => Self::Range(nodes.as_str()),
            Target::Group(_) => Self::Groups,
        }
    }
}
