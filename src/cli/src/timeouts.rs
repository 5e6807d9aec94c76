//! Default timeouts of the requests that several commands send. `--timeout` overrides them.

use std::time::Duration;

/// How long a write may take: a majority has to store it.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request about thousands of nodes may take, also on busy servers.
pub(crate) const MANY_TIMEOUT: Duration = Duration::from_secs(60);

/// How long an import or a large edit may take while it makes progress. The daemon ends one that stalls.
pub(crate) const BULK_TIMEOUT: Duration = Duration::from_hours(1);

/// How long a search through all changes may take.
pub(crate) const HISTORY_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a change of the roster may take: two epochs, with the pause between them, on the slowest profile.
pub(crate) const EPOCH_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a site may take to change: two joint phases on the slowest profile, and moving its data.
pub(crate) const SITE_TIMEOUT: Duration = Duration::from_secs(240);
