//! Draws damage to the stored documents of members, at a power cut.

use collective_types::quorum::majority;

use super::plan::{Random, USUAL_WINDOW_MS, index_of, is_enabled};
use super::{Fate, Fault, Kind};
use crate::mix::{Mix, Purpose};

/// The kinds of fault that only [`plan`] draws.
pub(super) const WORDS: [&str; 2] = ["power-corrupt", "power-truncated"];
/// For how long the other members are partitioned before a majority is damaged, in milliseconds.
const MISSED_MS: u64 = 4_000;

/// Draws damage to add to a plan in which no disk is wiped or rolled back.
///
/// Each enabled kind strikes once a minute. Without `last-copies`, it is always the same member, and no other one may be
/// lost for good, since it may be needed for the repair.
pub(super) fn plan(mix: Mix, members: usize, window_ms: u64, random: &Random, planned: &[Fault]) -> Vec<Fault> {
    let rules_out = |fault: &Fault| (fault.until.is_none() && !random.last_copies) || !fault.kind.forgets().is_empty();
    if random.count.1 == 0 || planned.iter().any(rules_out) {
        return Vec::new();
    }

    let victim = mix.bits(Purpose::Faults, 5) as usize % members;
    let mut faults = Vec::new();
    for (word, disk) in WORDS.into_iter().zip([Fate::Corrupt, Fate::Truncated]) {
        if !is_enabled(mix, random, word) {
            continue;
        }
        for number in 0..(window_ms / USUAL_WINDOW_MS).max(1) {
            let mix = mix.fork(Purpose::Faults, index_of(word) << 32 | number);
            let at_ms = mix.range(Purpose::Faults, 0, window_ms / 4, window_ms * 3 / 4);
            let for_ms = mix.range(Purpose::Faults, 1, 50, 3_000);
            let damaged = if random.last_copies { several(mix, members) } else { vec![victim] };
            if random.last_copies && damaged.len() >= majority(members) {
                // Only the damaged members have the latest writes.
                let others = (0..members).filter(|member| !damaged.contains(member)).collect();
                let split = Kind::Split(vec![damaged.clone(), others]);
                faults.push(Fault::new(at_ms.saturating_sub(MISSED_MS), MISSED_MS, split));
            }
            faults.push(Fault::new(at_ms, for_ms, Kind::Power { members: damaged, disk }));
        }
    }
    faults
}

/// Draws a minority of the members, or a majority in one case of five.
fn several(mix: Mix, members: usize) -> Vec<usize> {
    let count = if mix.chance(Purpose::Faults, 2, 200) {
        majority(members)
    } else {
        1 + mix.bits(Purpose::Faults, 3) as usize % (members - majority(members)).max(1)
    };
    let mut order: Vec<_> = (0..members).collect();
    order.sort_by_key(|member| mix.bits(Purpose::Faults, 100 + *member as u64));
    order.truncate(count);
    order.sort_unstable();
    order
}
