//! Dry runs of write requests, with which a client learns the warnings about a change before it makes it.

use super::{Done, Import, Request};

/// The beginning of a note that warns about a duplicate address, or an address that changes as a side effect.
pub const WARNING_PREFIX: &str = "warning: ";

impl Request {
    /// Returns the form of a write request that stores nothing.
    #[must_use]
    pub fn to_dry_run(&self) -> Self {
        let mut request = self.clone();
        match &mut request {
            Self::SetAttributes { dry_run, .. }
            | Self::SetAttributesIf { dry_run, .. }
            | Self::RemoveNodes { dry_run, .. }
            | Self::RemoveGroups { dry_run, .. }
            | Self::Move { dry_run, .. }
            | Self::Undo { dry_run, .. }
            | Self::AddSite { dry_run, .. }
            | Self::EndSite { dry_run, .. }
            | Self::Adopt { dry_run, .. }
            | Self::Import(Import { dry_run, .. }) => *dry_run = true,
            _ => return Self::Preview { question: Box::new(request) },
        }
        request
    }

    /// Returns whether this form of a write request stores nothing.
    pub const fn is_dry_run(&self) -> bool {
        match self {
            Self::SetAttributes { dry_run, .. }
            | Self::SetAttributesIf { dry_run, .. }
            | Self::RemoveNodes { dry_run, .. }
            | Self::RemoveGroups { dry_run, .. }
            | Self::Move { dry_run, .. }
            | Self::Deploy { dry_run, .. }
            | Self::AddSite { dry_run, .. }
            | Self::EndSite { dry_run, .. }
            | Self::Adopt { dry_run, .. }
            | Self::ImportParsed { dry_run, .. }
            | Self::RestoreSettings { dry_run, .. } => *dry_run,
            other => matches!(other, Self::Preview { .. }),
        }
    }
}

impl Done {
    /// Returns the notes that begin with [`WARNING_PREFIX`].
    pub fn warnings(&self) -> impl Iterator<Item = &String> {
        self.notes.iter().filter(|note| note.starts_with(WARNING_PREFIX))
    }
}
