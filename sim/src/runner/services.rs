//! Tracks the simulated services that hooks run on the managers of nodes.
//!
//! They outlive the process that started them. A guard stops each when its lease expires, and stopping takes time.

use std::time::Duration;

use collective_core::event::Service;
use collective_types::name::NodeName;
use collective_types::roster::Timing;
use collective_types::time::Instant;

use super::run::Run;
use crate::check::Rule;
use crate::member;
use crate::mix::Purpose;

/// The longest stop under the profile `lan`, in milliseconds: within the half lease that the next manager waits. Stops
/// scale with the lease under which the service last ran.
const STOP_MS_MAX: u64 = 900;

/// A service on one member.
#[derive(Debug)]
pub(crate) struct Served {
    pub(crate) member: usize,
    pub(crate) node: NodeName,
    name: String,
    /// When its stop begins, on the machine's clock.
    until: Instant,
    /// How long its stop takes under the profile `lan`.
    stop_takes: Duration,
    /// The length of the lease from which `until` stems, in milliseconds.
    lease_ms: u32,
}

impl Served {
    /// Reschedules its stop, unless that has already begun. `lease_ms` is the member's current lease length.
    pub(crate) fn stop_at(&mut self, until: Instant, now: Instant, lease_ms: u32) {
        if now < self.until {
            if until > self.until {
                self.lease_ms = lease_ms;
            }
            self.until = until.max(now);
        }
    }

    /// Returns whether its stop has begun.
    pub(super) fn is_stopping(&self, now: Instant) -> bool {
        now >= self.until
    }

    /// Returns whether its hook has stopped it.
    pub(crate) fn is_gone(&self, now: Instant) -> bool {
        now >= self.until + self.stop_takes * self.lease_ms / Timing::LAN.lease_ms
    }
}

impl Run {
    /// Returns the lease length in a member's roster, in milliseconds.
    pub(crate) fn lease_ms(&self, member: usize) -> u32 {
        self.watched[member].roster.as_ref().map_or(Timing::LAN, |roster| roster.timing).lease_ms
    }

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
            let what = format!(
                "{} starts {name} of {node}, which {} has not stopped",
                member::name(member),
                member::name(other.member)
            );
            self.checker.violate(time, Rule::OneService, what);
        }
        self.begun_actions += 1;
        let number = self.begun_actions;
        let stop_takes = Duration::from_millis(self.mix.range(Purpose::Job, 2 << 40 | number, 10, STOP_MS_MAX));
        self.services.insert(number, Served { member, node, name, until, stop_takes, lease_ms: self.lease_ms(member) });
        number
    }
}
