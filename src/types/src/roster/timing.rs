//! The timing parameters that all members share, such as the lease duration T, and the profiles `local`, `lan` and
//! `wan`.

use std::time::Duration;

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The durations that all members must share, which is why they are part of the decided roster.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize, JsonSchema, derive_more::Display,
)]
#[cbor(map)]
#[display("{} ({} leases)", self.name(), humantime::format_duration(self.lease()))]
pub struct Timing {
    /// T: the length of a lease that a voter grants to a session, in milliseconds.
    #[n(0)]
    pub lease_ms: u32,
    /// m: the part of T that a holder does not use, as a margin for clock drift, in thousandths.
    #[n(1)]
    pub margin_permille: u16,
    /// The SWIM protocol period, in milliseconds.
    #[n(2)]
    pub probe_interval_ms: u32,
    /// The time limit of a direct probe, in milliseconds; less than the period.
    #[n(3)]
    pub probe_timeout_ms: u32,
    /// The minimum time a suspect has to refute, in protocol periods (see `src/protocols/src/swim.rs`).
    #[n(4)]
    pub suspicion_mult: u8,
    /// The gossip interval of chitchat, in milliseconds.
    #[n(5)]
    pub gossip_interval_ms: u32,
}

impl Timing {
    /// For several members on one machine.
    pub const LOCAL: Self = Self {
        lease_ms: 1_000,
        margin_permille: 50,
        probe_interval_ms: 1_000,
        probe_timeout_ms: 200,
        suspicion_mult: 2,
        gossip_interval_ms: 500,
    };
    /// For members on one campus; the default.
    pub const LAN: Self = Self {
        lease_ms: 2_000,
        margin_permille: 50,
        probe_interval_ms: 1_000,
        probe_timeout_ms: 500,
        suspicion_mult: 2,
        gossip_interval_ms: 1_000,
    };
    /// For members connected over a WAN.
    pub const WAN: Self = Self {
        lease_ms: 6_000,
        margin_permille: 50,
        probe_interval_ms: 5_000,
        probe_timeout_ms: 3_000,
        suspicion_mult: 3,
        gossip_interval_ms: 1_000,
    };

    /// The profiles by name, in ascending order of their lease length.
    pub const PROFILES: [(&str, Self); 3] = [("local", Self::LOCAL), ("lan", Self::LAN), ("wan", Self::WAN)];

    /// Returns the profile of that name: `local`, `lan` or `wan`.
    pub fn profile(name: &str) -> Option<Self> {
        Self::PROFILES.into_iter().find(|(known, _)| *known == name).map(|(_, timing)| timing)
    }

    /// Returns the name of the profile with these durations. Only the simulator uses `custom` ones.
    pub fn name(self) -> &'static str {
        Self::PROFILES.into_iter().find(|(_, timing)| *timing == self).map_or("custom", |(name, _)| name)
    }

    /// Returns T.
    pub const fn lease(self) -> Duration {
        Duration::from_millis(self.lease_ms as u64)
    }

    /// Returns T/6, the interval between lease rounds.
    pub const fn renewal(self) -> Duration {
        Duration::from_micros(self.lease_ms as u64 * 1_000 / 6)
    }

    /// Returns T(1-m): how long a grant may be used after its request was sent.
    pub const fn usable(self) -> Duration {
        Duration::from_micros(self.lease_ms as u64 * 1_000_u64.saturating_sub(self.margin_permille as u64))
    }

    /// Returns T(1+2rho), where 2rho = m: how long a voter waits until its earlier grants have expired on any clock.
    pub const fn quiet(self) -> Duration {
        Duration::from_micros(self.lease_ms as u64 * (1_000 + self.margin_permille as u64))
    }

    /// Returns the gossip interval.
    pub const fn gossip_interval(self) -> Duration {
        Duration::from_millis(self.gossip_interval_ms as u64)
    }

    /// Returns T/2: the default time that a manager has to stop its services after its lease ends. R15.
    pub const fn stop_time(self) -> Duration {
        Duration::from_micros(self.lease_ms as u64 * 1_000 / 2)
    }

    /// Returns whether these durations are valid: none is zero, and a probe ends within its period.
    pub(super) const fn is_sound(self) -> bool {
        self.lease_ms > 0
            && self.margin_permille < 1_000
            && self.probe_timeout_ms > 0
            && self.probe_timeout_ms < self.probe_interval_ms
            && self.suspicion_mult > 0
            && self.gossip_interval_ms > 0
    }
}
