//! The effect of each attribute. Many names come from Confluent, and are only stored here.

use super::definitions::EFFECTS;
use super::{Definition, definition};

/// The built-in effect of an attribute. Custom templates and actions may read any attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Applied to the node with any profile, through DHCP or the boot script.
    Boot,
    /// Applied to a node that boots an image.
    Image,
    /// Controls how the collective manages the node.
    Management,
    /// Only describes the node.
    Information,
    /// Configures a feature that Collective does not have.
    None,
}

impl Effect {
    /// All effects.
    pub const ALL: &[Self] = &[Self::Boot, Self::Image, Self::Management, Self::Information, Self::None];

    /// Returns its name in the help.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Boot => "boot",
            Self::Image => "image",
            Self::Management => "management",
            Self::Information => "information",
            Self::None => "no effect",
        }
    }

    /// Returns its meaning, in one line.
    pub const fn about(self) -> &'static str {
        match self {
            Self::Boot => "Reaches the node with any OS profile",
            Self::Image => "Reaches a node that boots an image",
            Self::Management => "Decides how the collective manages the node",
            Self::Information => "Describes the node",
            Self::None => "Is only stored; deploy and node show name it",
        }
    }
}

impl Definition {
    /// Returns what the product does with the attribute.
    pub fn effect(&self) -> Effect {
        super::position_of(self.name).map_or(Effect::None, |index| EFFECTS[index])
    }
}

/// Returns the effect of an attribute; none for unknown names and for those under `custom`.
pub fn effect(name: &str) -> Option<Effect> {
    definition(name).map(Definition::effect)
}
