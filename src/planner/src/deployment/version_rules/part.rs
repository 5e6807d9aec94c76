//! The two parts of an image, which can be rolled back separately.

use collective_api::revision::is_same_overlay;
use collective_api::{OsProfile, is_same_system};

/// One half of a version of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    System,
    Overlay,
}

impl Part {
    /// Returns its name, which is also that of its option.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::Overlay => "overlay",
        }
    }

    pub(crate) const fn other(self) -> Self {
        match self {
            Self::System => Self::Overlay,
            Self::Overlay => Self::System,
        }
    }

    /// Returns whether two versions have this part in common.
    pub(crate) fn is_same(self, version: &str, other: &str) -> bool {
        match self {
            Self::System => is_same_system(version, other),
            Self::Overlay => is_same_overlay(version, other),
        }
    }

    /// Returns a version in which this part is that of `source`.
    pub(crate) fn replace(self, profile: &OsProfile, source: &OsProfile) -> OsProfile {
        match self {
            Self::System => source.with_overlay_of(profile),
            Self::Overlay => profile.with_overlay_of(source),
        }
    }
}
