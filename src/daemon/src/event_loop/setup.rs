//! Determines the local setup of this member, which it publishes so that all members can compare theirs.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_config::SetupItem;
use collective_types::time::Instant;

use super::EventLoop;

/// After this time without a poll, the boot service counts as stopped. A restart takes less.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(15);
/// How long polls must go on before they count. Some commands send the same request once.
const POLLING_MIN: Duration = Duration::from_secs(2);

/// Detects the boot service, a separate process that polls the daemon several times a second. The daemon's
/// configuration cannot tell: the service is enabled without a restart of the daemon, and it may have failed.
#[derive(Debug, Default)]
pub(super) struct BootPolls {
    /// The first and the last poll since the latest silence. The start of the daemon counts as one.
    span: Option<(Instant, Instant)>,
}

impl BootPolls {
    pub(super) fn note(&mut self, now: Instant) {
        self.span = match self.span {
            Some((first, last)) if now.since(last) < SILENCE_MAX => Some((first, now)),
            _ => Some((now, now)),
        };
    }

    /// Returns whether the boot service runs; none while that is not certain.
    fn is_running(&mut self, now: Instant) -> Option<bool> {
        let (first, last) = *self.span.get_or_insert((now, now));
        if now.since(last) >= SILENCE_MAX {
            Some(false)
        } else if last.since(first) >= POLLING_MIN {
            Some(true)
        } else {
            None
        }
    }
}

impl EventLoop {
    /// Returns whether this member has each item of the setup, except for those that are unknown or ignored.
    pub(super) fn local_setup(&mut self) -> BTreeMap<String, bool> {
        // A simulated machine has no setup.
        let Some(may_add_addresses) = self.machine.may_add_addresses() else { return BTreeMap::new() };
        let items = [
            (SetupItem::Boot, self.boot_polls.is_running(self.machine.now().boot)),
            (SetupItem::Http, Some(self.config.http.is_some())),
            (SetupItem::Https, Some(self.config.https.is_some())),
            (SetupItem::Vip, Some(may_add_addresses)),
        ];
        let compared = items.into_iter().filter(|(item, _)| !self.config.setup_ignore.contains(item));
        compared.filter_map(|(item, has)| Some((item.to_string(), has?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_boot_service_runs_while_it_keeps_polling() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let mut polls = BootPolls::default();
        assert_eq!(polls.is_running(at(0)), None, "it may start after the daemon");
        assert_eq!(polls.is_running(at(15)), Some(false));
        polls.note(at(20));
        assert_eq!(polls.is_running(at(25)), None, "a command has sent the request");
        polls.note(at(26));
        assert_eq!(polls.is_running(at(40)), Some(true));
        assert_eq!(polls.is_running(at(41)), Some(false));
    }
}
