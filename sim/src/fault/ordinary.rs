//! Draws ordinary trouble, which must move nothing: uneven latencies on a shared SAN, or one BMC with an ACL.

use collective_types::name::NodeName;

use super::plan::{BMC_LINK, Random, numbered};
use super::{Fault, Kind, UNEVEN_MS_MAX};
use crate::mix::{Mix, Purpose};

/// The trouble begins within this range, when the nodes have their managers and services.
const BEGINS_MS: (u64, u64) = (3_000, 8_000);
/// The lowest limit of the latencies. Below that, no disk counts as slow.
const UNEVEN_MS_MIN: u64 = 4_000;

/// Draws one of the allowed kinds of trouble, which lasts until the end of the window.
pub(crate) fn plan(mix: Mix, members: usize, window_ms: u64, random: &Random, nodes: &[NodeName]) -> Vec<Fault> {
    let mix = mix.fork(Purpose::Faults, 0);
    let at_ms = mix.range(Purpose::Faults, 0, BEGINS_MS.0, BEGINS_MS.1);
    let for_ms = window_ms.saturating_sub(at_ms);
    let has_disks = random.kinds.contains(&"slow-disk");
    let has_bmcs = random.kinds.contains(&BMC_LINK) && !nodes.is_empty() && members > 1;

    if has_bmcs && (!has_disks || mix.chance(Purpose::Faults, 1, 500)) {
        let node = nodes[mix.bits(Purpose::Faults, 2) as usize % nodes.len()].clone();
        let admitted = mix.bits(Purpose::Faults, 3) as usize % members;
        let others = (0..members).filter(|member| *member != admitted).collect();
        vec![Fault::new(at_ms, for_ms, Kind::BmcLink { members: others, nodes: Some(vec![node]) })]
    } else if has_disks {
        let fsync_ms = mix.range(Purpose::Faults, 2, UNEVEN_MS_MIN, UNEVEN_MS_MAX);
        let disk = |member| Fault::new(at_ms, for_ms, Kind::SlowDisk { member, fsync_ms, uneven: true });
        numbered((0..members).map(disk).collect())
    } else {
        Vec::new()
    }
}
