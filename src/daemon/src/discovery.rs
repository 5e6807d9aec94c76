//! Discovery: the machines that this member has seen, scans, and the list of all members.
//!
//! Sightings are hints. They stay in memory, so noise on the network never reaches the database.

pub(crate) mod merge;
pub(crate) mod scan;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{Discovered, DiscoveredMachine, Sighting};
use collective_types::name::MemberName;
use collective_types::time::{Instant, millis};

/// How many sightings a member keeps, and for how long.
const SIGHTINGS_MAX: usize = 10_000;
const KEPT_FOR: Duration = Duration::from_hours(24);
/// The burst size of events for new sightings. After a burst, the limit is one event per interval.
const EVENTS_MAX: u32 = 500;
const EVENT_INTERVAL: Duration = Duration::from_secs(1);

/// The machines that this member has seen.
#[derive(Debug, Default)]
pub(crate) struct Sightings {
    /// By MAC address, or else by IP address.
    seen: BTreeMap<String, (Sighting, Instant)>,
    /// The order of eviction: DHCP clients before BMCs, because any device can invent MAC addresses.
    by_age: BTreeSet<(bool, Instant, String)>,
    pub(crate) malformed: u64,
    /// When the rate limit allows a full burst again.
    events_until: Option<Instant>,
}

impl Sightings {
    /// Records a sighting. Returns whether it is new and should be an event.
    pub(crate) fn record(&mut self, sighting: Sighting, now: Instant) -> bool {
        let key =
            if sighting.hwaddr.is_empty() { sighting.endpoint().unwrap_or_default() } else { sighting.hwaddr.clone() };
        let known = self.remove(&key).filter(|(_, at)| now.since(*at) < KEPT_FOR).map(|(known, _)| known);
        let is_new = known.as_ref().is_none_or(|known| known.kind < sighting.kind);
        let sighting = match known {
            // Without a MAC address, another machine may have taken over the IP address.
            Some(known) if !sighting.hwaddr.is_empty() => known.merged(sighting),
            _ => sighting,
        };
        self.by_age.insert((sighting.kind.is_bmc(), now, key.clone()));
        self.seen.insert(key, (sighting, now));
        if self.seen.len() > SIGHTINGS_MAX
            && let Some((.., oldest)) = self.by_age.first().cloned()
        {
            self.remove(&oldest);
        }
        let until = self.events_until.unwrap_or(now).max(now);
        let is_event = is_new && until.since(now) < EVENT_INTERVAL * EVENTS_MAX;
        if is_event {
            self.events_until = Some(until + EVENT_INTERVAL);
        }
        is_event
    }

    fn remove(&mut self, key: &str) -> Option<(Sighting, Instant)> {
        let (sighting, at) = self.seen.remove(key)?;
        self.by_age.remove(&(sighting.kind.is_bmc(), at, key.to_owned()));
        Some((sighting, at))
    }

    /// Lists the sightings that have not expired.
    pub(crate) fn list(&self, me: &MemberName, now: Instant) -> Discovered {
        let recent = self.seen.values().filter(|(_, at)| now.since(*at) < KEPT_FOR);
        let machines = recent.map(|(sighting, at)| seen_by(me, sighting.clone(), now.since(*at)));
        Discovered { machines: machines.collect(), malformed: self.malformed, ..Discovered::default() }
    }
}

pub(crate) fn seen_by(me: &MemberName, sighting: Sighting, age: Duration) -> DiscoveredMachine {
    DiscoveredMachine { sighting, seen_by: vec![me.clone()], age_ms: millis(age), ..DiscoveredMachine::default() }
}

#[cfg(test)]
mod tests {
    use collective_api::SightingKind;

    use super::*;

    #[test]
    fn a_flood_of_mac_addresses_is_bounded_and_displaces_no_bmc() {
        let (me, now) = (MemberName::new("mgt1").expect("a name"), crate::clock::now().boot);
        let mut sightings = Sightings::default();
        let bmc = Sighting { kind: SightingKind::Ipmi, address: Some([10, 0, 0, 1].into()), ..Sighting::default() };
        assert!(sightings.record(bmc.clone(), now) && !sightings.record(bmc.clone(), now));
        let later = now + Duration::from_secs(10);
        let random = (0..100_000).map(|number| Sighting { hwaddr: format!("{number:012}"), ..Sighting::default() });
        assert_eq!(random.filter(|sighting| sightings.record(sighting.clone(), later)).count(), 500);

        let listed = sightings.list(&me, later).machines;
        assert_eq!((listed.len(), sightings.by_age.len()), (SIGHTINGS_MAX, SIGHTINGS_MAX));
        assert!(listed.iter().any(|machine| machine.sighting == bmc));
        assert!(sightings.list(&me, later + KEPT_FOR).machines.is_empty());
    }
}
