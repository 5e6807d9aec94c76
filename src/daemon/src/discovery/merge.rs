//! Merges the sightings of all members into one list, in which each device appears once.

use std::collections::BTreeMap;
use std::net::IpAddr;

use collective_api::DiscoveredMachine;

/// Merges sightings with the same MAC address. One without, from a scan through a router, joins the only device that
/// has its IP address, unless their certificates differ: sites may use the same addresses.
pub(crate) fn merge(mut all: Vec<DiscoveredMachine>) -> Vec<DiscoveredMachine> {
    all.sort_by_key(|machine| (machine.sighting.hwaddr.is_empty(), std::cmp::Reverse(machine.age_ms)));
    let mut merged: Vec<DiscoveredMachine> = Vec::new();
    let mut by_mac = BTreeMap::new();
    let mut by_address = BTreeMap::<IpAddr, Vec<usize>>::new();
    for machine in all {
        let sighting = &machine.sighting;
        let may_be_same = |at: &&usize| {
            let other = &merged[**at].sighting;
            other.address == sighting.address
                && [&sighting.certificate, ""].contains(&other.certificate.as_str())
                && (!other.kind.is_bmc() || other.kind == sighting.kind)
        };
        let at = if sighting.hwaddr.is_empty() {
            let others = sighting.address.and_then(|address| by_address.get(&address)).into_iter().flatten();
            if let [at] = others.filter(may_be_same).collect::<Vec<_>>()[..] { *at } else { merged.len() }
        } else {
            *by_mac.entry(sighting.hwaddr.clone()).or_insert(merged.len())
        };
        if let Some(places) = sighting.address.map(|address| by_address.entry(address).or_default())
            && !places.contains(&at)
        {
            places.push(at);
        }
        match merged.get_mut(at) {
            Some(known) => absorb(known, machine),
            None => merged.push(machine),
        }
    }
    merged.sort_by_key(|machine| {
        (machine.sighting.address.is_none(), machine.sighting.address, machine.sighting.hwaddr.clone())
    });
    merged
}

fn absorb(known: &mut DiscoveredMachine, newer: DiscoveredMachine) {
    // A relay forwards DHCP requests also to members that cannot reach the BMC.
    match (known.sighting.kind.is_bmc(), newer.sighting.kind.is_bmc()) {
        (true, false) => {}
        (false, true) => known.seen_by = newer.seen_by,
        _ => known.seen_by.extend(newer.seen_by),
    }
    known.seen_by.sort();
    known.seen_by.dedup();
    known.age_ms = known.age_ms.min(newer.age_ms);
    known.sighting = std::mem::take(&mut known.sighting).merged(newer.sighting);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_device_appears_once_and_sites_stay_apart() {
        let seen = |member: &str, sighting| {
            serde_json::from_value(json!({ "sighting": sighting, "seen_by": [member], "age_ms": 0, "adopted": false }))
        };
        let all = [
            seen("mgt1", json!({ "kind": "redfish", "address": "10.0.0.1", "certificate": "a" })),
            seen("mgt2", json!({ "kind": "redfish", "address": "10.0.0.1", "certificate": "a" })),
            seen("mgt3", json!({ "kind": "redfish", "address": "10.0.0.1", "certificate": "b" })),
            seen("mgt4", json!({ "kind": "dhcp", "address": "10.0.0.1", "hwaddr": "m1", "switchport": "9" })),
            seen("mgt2", json!({ "kind": "pxe", "hwaddr": "m2" })),
            seen("mgt1", json!({ "kind": "pxe", "hwaddr": "m2" })),
        ];
        let rows = merge(all.into_iter().flatten().collect()).into_iter().map(|machine| {
            let members: Vec<_> = machine.seen_by.iter().map(ToString::to_string).collect();
            format!("{} port={} by {}", machine.sighting.label(), machine.sighting.switchport, members.join(","))
        });
        let expected =
            ["Redfish 10.0.0.1 port= by mgt3", "Redfish 10.0.0.1 port=9 by mgt1,mgt2", "PXE m2 port= by mgt1,mgt2"];
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    }
}
