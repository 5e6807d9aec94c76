//! Tracks the simulated services that hooks run on the managers of nodes.
//!
//! They outlive the process that started them. A guard stops each when its lease expires, and stopping takes time.

use std::time::Duration;

use collective_core::event::Service;
use collective_types::name::NodeName;
use collective_types::time::Instant;

use super::run::Run;
use crate::check::Rule;
use crate::mix::Purpose;

/// The longest stop, in milliseconds: within the half lease that the next manager waits under the profile `lan`.
const STOP_MS_MAX: u64 = 900;

/// A service on one member.
#[derive(Debug)]
pub(crate) struct Served {
    pub(crate) member: usize,
    pub(crate) node: NodeName,
    name: String,
    /// When its stop begins, on the machine's clock.
    until: Instant,
    stop_takes: Duration,
}

impl Served {
    /// Moves the beginning of its stop, unless that has come.
    pub(crate) fn stop_at(&mut self, until: Instant, now: Instant) {
        if now < self.until {
            self.until = until.max(now);
        }
    }

    /// Returns whether its hook has stopped it.
    pub(crate) fn is_gone(&self, now: Instant) -> bool {
        now >= self.until + self.stop_takes
    }
}

impl Run {
    /// Starts a service, and returns its number. `now` reads the clock of each member.
    pub(crate) fn begin_service(
        &mut self,
        time: u64,
        (member, service, until): (usize, Service, Instant),
        now: &dyn Fn(usize) -> Instant,
    ) -> u64 {
        self.count("service");
        let Service { node, name, .. } = service;
        let is_same = |other: &&Served| other.node == node && other.name == name && other.member != member;
        if let Some(other) = self.services.values().filter(is_same).find(|other| !other.is_gone(now(other.member))) {
            let what =
                format!("member {member} starts {name} of {node}, which member {} has not stopped", other.member);
            self.checker.violate(time, Rule::OneService, what);
        }
        self.begun_actions += 1;
        let number = self.begun_actions;
        let stop_takes = Duration::from_millis(self.mix.range(Purpose::Job, 2 << 40 | number, 10, STOP_MS_MAX));
        self.services.insert(number, Served { member, node, name, until, stop_takes });
        number
    }
}
