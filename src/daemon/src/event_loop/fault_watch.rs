//! Reports the faults of this host to the core whenever they change.

use std::time::Duration;

use collective_config::SetupItem;
use collective_core::core::Input;
use collective_core::event::Ticket;
use collective_protocols::fitness::{DiskDelays, Fault, Faults};
use tokio::time::Instant;

use super::EventLoop;
use super::boot_watch::BootWatch;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// After this many checks without a completed save, the store is stuck in something that no probe sees. One save may need
/// several slow syncs, so this is 30 s.
const STALLED_AFTER_CHECKS: u32 = 120;

/// The faults that the core knows, and when to check again.
#[derive(Debug)]
pub(super) struct FaultWatch {
    pub(super) due: Instant,
    reported: Faults,
    delays: DiskDelays,
    /// Whether the core knows of a recent delay.
    has_delays: bool,
    boot: BootWatch,
    /// The oldest pending save, and in how many checks it has been that.
    oldest_save: Option<Ticket>,
    checks_pending: u32,
}

impl FaultWatch {
    pub(super) fn new() -> Self {
        Self {
            due: Instant::now(),
            reported: Faults::new(),
            delays: DiskDelays::default(),
            has_delays: false,
            boot: BootWatch::new(),
            oldest_save: None,
            checks_pending: 0,
        }
    }

    fn is_store_stalled(&mut self, oldest_save: Option<Ticket>) -> bool {
        let is_same = std::mem::replace(&mut self.oldest_save, oldest_save) == oldest_save && oldest_save.is_some();
        self.checks_pending = if is_same { self.checks_pending.saturating_add(1) } else { 0 };
        self.checks_pending >= STALLED_AFTER_CHECKS
    }
}

impl EventLoop {
    pub(super) fn check_faults(&mut self) {
        self.fault_watch.due = Instant::now() + CHECK_INTERVAL;
        self.check_disk_delays();

        let mut faults = self.machine.faults();
        faults.extend(self.boot_faults());
        if self.fault_watch.is_store_stalled(self.unsaved.keys().next().copied())
            && !faults.contains_key(&Fault::DiskHung)
        {
            faults.entry(Fault::DiskSlow).or_default();
        }
        if faults == self.fault_watch.reported {
            return;
        }
        if faults.is_empty() {
            tracing::info!("this member has no fault any more");
        } else {
            tracing::warn!(?faults, "the faults of this member have changed; see `collective status`");
        }
        self.fault_watch.reported.clone_from(&faults);
        self.handle_input(Input::Faults(faults));
    }

    fn check_disk_delays(&mut self) {
        let has_delays = self.fault_watch.delays.update(self.machine.now().boot, self.machine.disk_latency());
        if std::mem::replace(&mut self.fault_watch.has_delays, has_delays) != has_delays {
            self.handle_input(Input::DiskDelays(has_delays));
        }
    }

    fn boot_faults(&mut self) -> Faults {
        let view = self.core.view();
        let addresses = view.boot_addresses(view.id());
        // A service can publish its addresses only once its member accepts writes.
        let is_expected =
            addresses.is_some() || (self.config.boot.is_some() && view.is_quorate(self.machine.now().boot));
        // A simulated machine has no boot service.
        let is_watched = self.machine.has_threads() && !self.config.setup_ignore.contains(&SetupItem::Boot);
        let mut faults = match view.name() {
            Some(me) if is_expected && is_watched => self.fault_watch.boot.update(me, addresses.unwrap_or_default()),
            _ => Faults::new(),
        };
        if self.config.setup_ignore.contains(&SetupItem::Forwarding) {
            faults.remove(&Fault::DnsForwarding);
        }
        faults
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_store_that_completes_no_save_is_stalled() {
        let mut watch = FaultWatch::new();
        assert!(!(0..500).any(|_| watch.is_store_stalled(None)));
        assert!(!(0..500).any(|check| watch.is_store_stalled(Some(check / 100))));
        assert_eq!((0..500).find(|_| watch.is_store_stalled(Some(9))), Some(STALLED_AFTER_CHECKS));
        assert!(!watch.is_store_stalled(None));
    }
}
