//! Applies the roster's timing to the parts outside the core, and compares it with the configuration.

use collective_config::{Config, Profile};

use super::EventLoop;

impl EventLoop {
    /// Reconfigures the network and gossip if the roster has a new timing.
    pub(super) fn follow_timing(&mut self) {
        let timing = self.core.view().roster().timing;
        if std::mem::replace(&mut self.timing, timing) == timing {
            return;
        }
        self.net.set_lease(timing.lease());
        if self.gossip_kit.config.interval != timing.gossip_interval() {
            // chitchat reads its interval only when it starts.
            self.gossip_kit.config.interval = timing.gossip_interval();
            self.begin_gossip_again();
        }
        self.warn_of_differing_profile();
    }

    /// Logs a warning if the configuration sets another profile than the one in force.
    pub(super) fn warn_of_differing_profile(&self) {
        if self.config.timing().is_some_and(|configured| configured != self.timing) {
            let (configured, in_force) = (self.config.profile, self.timing.name());
            tracing::warn!(
                "this member is configured with profile {configured}, but the collective uses {in_force}; \
                 correct the configuration, or run: collective timing {configured}"
            );
        }
    }

    /// Returns the lines of the configuration, with the profile that is in force.
    pub(super) fn configuration_in_force(&self) -> Vec<String> {
        let profile = Profile::of(self.timing).unwrap_or(self.config.profile);
        Config { profile, ..self.config.clone() }.lines()
    }
}
