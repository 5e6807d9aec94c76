//! Remembers how a Redfish service authenticates, so that a wrong password is sent once and not once for each scheme.

use std::path::PathBuf;

use super::http::Answer;
use crate::Access;

/// An authentication scheme (DSP0266, "Authentication").
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scheme {
    Basic,
    Session,
}

impl Scheme {
    /// Returns the scheme that last worked with this BMC, if the cache has it.
    pub(super) fn load(access: &Access) -> Option<Self> {
        let text = std::fs::read_to_string(path(access)?).ok()?;
        [Self::Basic, Self::Session].into_iter().find(|scheme| scheme.record(access) == text)
    }

    /// Stores the scheme. The cache is optional, so errors are ignored.
    pub(super) fn store(self, access: &Access) {
        if let (Some(directory), Some(path)) = (&access.cache, path(access)) {
            let _ = std::fs::create_dir_all(directory).and_then(|()| std::fs::write(path, self.record(access)));
        }
    }

    /// Removes the stored scheme, which the BMC may no longer support.
    pub(super) fn forget(access: &Access) {
        let _ = path(access).map(std::fs::remove_file);
    }

    /// The pin distinguishes a replaced BMC at the same address from the old one.
    fn record(self, access: &Access) -> String {
        format!("{self:?} {}\n", access.pin.as_deref().unwrap_or_default())
    }
}

fn path(access: &Access) -> Option<PathBuf> {
    cache_file(access, "auth")
}

/// Returns the file in the cache for one fact about this BMC.
pub(super) fn cache_file(access: &Access, subject: &str) -> Option<PathBuf> {
    let host = access.host.replace(|letter: char| !letter.is_ascii_alphanumeric() && !".:-".contains(letter), "_");
    Some(access.cache.as_ref()?.join(format!("{subject}-{host}-{}", access.port)))
}

/// Returns whether a 401 response invites HTTP Basic authentication.
pub(super) fn offers_basic(answer: &Answer) -> bool {
    answer.header("WWW-Authenticate").is_some_and(|schemes| schemes.to_ascii_lowercase().contains("basic"))
}
