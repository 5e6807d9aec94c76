//! Generates the random fault schedule for a seed: which faults, when, and in which combinations.

use std::collections::BTreeSet;
use std::ops::Range;

use collective_config::Profile;
use serde::{Deserialize, Serialize};
use serde_with::As;

use super::{Drawn, FORBIDDEN, Fate, Fault, Kind, MS, SECOND, damage, words};
use crate::mix::{Mix, Purpose};
use crate::notation::values::Counts;

/// How long before the start of a clone no other fault may be active, so that delayed traffic has arrived.
const BEFORE_CLONE: u64 = 3 * SECOND;
/// How long after the end of a clone no other fault may be active: until the original, which was refused votes, is
/// reinstalled.
const AFTER_CLONE: u64 = 8 * SECOND;

/// The kind of fault that [`timing_changes`] draws.
const TIMING: &str = "timing";
/// The kinds of fault that only [`sick_members`] draws.
pub(super) const BMC_LINK: &str = "bmc-link";
const START_ERROR: &str = "start-error";
/// For how long a member may stay sick after the window, in milliseconds. That exceeds the limit of I30.
const SICK_AFTER_WINDOW_MS: u64 = 45_000;

/// The length of the window for which the usual number of random faults is meant, in milliseconds.
pub(super) const USUAL_WINDOW_MS: u64 = 60_000;

/// The faults that a seed draws.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Random {
    /// The allowed kinds of faults, from [`words`].
    #[serde(with = "As::<Drawn>")]
    pub(crate) kinds: Vec<&'static str>,
    /// The lowest and the highest number of faults per minute.
    #[serde(with = "As::<Counts>")]
    pub(crate) count: (u64, u64),
    /// Whether each seed draws from its own subset of the kinds.
    pub(crate) swarm: bool,
    /// Whether some faults are permanent in a third of the runs.
    pub(crate) forever: bool,
    /// Whether members leave and join in half of the runs without permanent faults.
    pub(crate) churn: bool,
    /// Whether each seed draws only [ordinary trouble](super::ordinary).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ordinary: bool,
    /// Whether damage may strike several members at once, and so the last copies of writes.
    #[serde(rename = "last-copies", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) last_copies: bool,
}

impl Default for Random {
    fn default() -> Self {
        let kinds = words().filter(|word| *word != FORBIDDEN).collect();
        Self { kinds, count: (3, 12), swarm: true, forever: true, churn: true, ordinary: false, last_copies: false }
    }
}

/// Draws the faults of a seed: a random subset of the kinds, at random times within `window_ms`. A longer window has
/// more faults.
///
/// In one run of three, some faults are permanent, on less than half of the members. The others must work without these
/// members. `profile` is the scenario's timing profile; a custom timing is never changed.
pub(crate) fn plan(mix: Mix, members: usize, window_ms: u64, random: &Random, profile: Option<Profile>) -> Vec<Fault> {
    let mix = mix.fork(Purpose::Faults, 0);
    let is_drawn_apart = |kind: &&str| [TIMING, BMC_LINK, START_ERROR].contains(kind) || damage::WORDS.contains(kind);
    let allowed = random.kinds.iter().copied().filter(|kind| *kind != FORBIDDEN && !is_drawn_apart(kind));
    let enabled: Vec<&str> = allowed.filter(|kind| is_enabled(mix, random, kind)).collect();
    let (least, most) = random.count;
    let times = (window_ms / USUAL_WINDOW_MS).max(1);
    let count = mix.range(Purpose::Faults, 1, least * times, most * times);
    let count = if enabled.is_empty() { 0 } else { count };
    let mut faults: Vec<_> = (0..count)
        .map(|number| {
            let mix = mix.fork(Purpose::Faults, 1_000 + number);
            let kind = enabled[(mix.bits(Purpose::Faults, 0) % enabled.len() as u64) as usize];
            let at = mix.range(Purpose::Faults, 1, 0, window_ms * 3 / 4);
            let longest = if mix.chance(Purpose::Faults, 2, 300) { 20_000 } else { 5_000 };
            let length = mix.range(Purpose::Faults, 3, 50, longest).min(window_ms - at);
            (at, length, draw(mix, kind, members, at))
        })
        .flat_map(|(at, length, kind)| match kind {
            // Correlated faults: all disks slow down, then some members lose power.
            Kind::Power { .. } => {
                let slow_members = if length % 2 == 0 { members } else { 0 };
                let slow = (0..slow_members).map(|member| {
                    Fault::new(at, 3_000, Kind::SlowDisk { member, fsync_ms: 200 + length % 1_300, uneven: false })
                });
                slow.chain([Fault::new(at + 2_000, length, kind)]).collect()
            }
            Kind::WallClock { member, .. } => {
                let mut faults = vec![Fault::new(at, length, kind)];
                faults.extend(restarts_with_wrong_clock(mix, random, members, window_ms, member, at..at + length));
                faults
            }
            kind => vec![Fault::new(at, length, kind)],
        })
        .collect();
    // Short faults: most requests overlap a fault that ends before any member detects it.
    let short = ["isolate", "link", "pause"].into_iter().filter(|kind| enabled.contains(kind)).collect::<Vec<_>>();
    let short_count = if short.is_empty() { 0 } else { count.div_ceil(2) };
    faults.extend((0..short_count).map(|number| {
        let mix = mix.fork(Purpose::Faults, 5_000 + number);
        let at = mix.range(Purpose::Faults, 1, 0, window_ms * 3 / 4);
        let kind = short[mix.bits(Purpose::Faults, 0) as usize % short.len()];
        Fault::new(at, mix.range(Purpose::Faults, 3, 50, 300), draw(mix, kind, members, at))
    }));
    if random.forever && mix.chance(Purpose::Faults, 2, 333) && members > 2 {
        let lost = mix.range(Purpose::Faults, 3, 1, (members as u64 - 1) / 2) as usize;
        let first = mix.bits(Purpose::Faults, 4) as usize % members;
        for member in (0..lost).map(|number| (first + number) % members) {
            let kind = match mix.bits(Purpose::Faults, 10 + member as u64) % 4 {
                0 => Kind::Isolate(member),
                1 => Kind::Deaf(member),
                2 => Kind::Mute(member),
                _ => Kind::Crash(member),
            };
            faults.push(Fault::forever(window_ms * 7 / 8, kind));
        }
    }
    let mut faults = survivable(undisturbed(faults), members);
    if let Some(usual) = profile {
        faults.extend(timing_changes(mix, members, window_ms, random, usual, &faults));
    }
    // R9: nothing may delay the detection of a clone.
    if !faults.iter().any(|fault| matches!(fault.kind, Kind::Clone { .. })) {
        faults.extend(sick_members(mix, members, window_ms, random));
    }
    faults.extend(damage::plan(mix, members, window_ms, random, &faults));
    numbered(faults)
}

/// Draws members that keep their leases but cannot work: a lost BMC network, programs that cannot start, and a hung
/// disk. Some of these faults outlast all others, so that I30 gets the time to apply.
///
/// `slow-disk` alone draws only delays that members must ride out. Together with `start-error`, disks also hang.
fn sick_members(mix: Mix, members: usize, window_ms: u64, random: &Random) -> Vec<Fault> {
    let mut faults = Vec::new();
    for word in [BMC_LINK, START_ERROR, "slow-disk"] {
        if !is_enabled(mix, random, word) || random.count.1 == 0 {
            continue;
        }
        for number in 0..(window_ms / USUAL_WINDOW_MS).max(1) {
            let mix = mix.fork(Purpose::Faults, index_of(word) << 32 | number);
            let member = mix.bits(Purpose::Faults, 0) as usize % members;
            let kind = match word {
                BMC_LINK => Kind::BmcLink { members: vec![member], nodes: None },
                START_ERROR => Kind::StartError(member),
                _ if random.kinds.contains(&START_ERROR) => {
                    Kind::SlowDisk { member, fsync_ms: 3_600_000, uneven: false }
                }
                _ => continue,
            };
            let at = mix.range(Purpose::Faults, 1, 0, window_ms * 3 / 4);
            let length = if number == 0 && word != BMC_LINK && mix.chance(Purpose::Faults, 2, 400) {
                window_ms - at + SICK_AFTER_WINDOW_MS
            } else {
                mix.range(Purpose::Faults, 3, 1_000, 30_000).min(window_ms - at)
            };
            faults.push(Fault::new(at, length, kind));
        }
    }
    faults
}

/// Draws the restarts that let a wrong wall clock reach the logical clocks, as far as the scenario allows their kinds.
///
/// The member restarts while its clock is wrong. Later, one member is partitioned while all others lose power, so that
/// they return without having heard of its last writes. By then the clock may have been corrected or not.
fn restarts_with_wrong_clock(
    mix: Mix,
    random: &Random,
    members: usize,
    window_ms: u64,
    member: usize,
    wrong_ms: Range<u64>,
) -> Vec<Fault> {
    let mix = mix.fork(Purpose::Faults, 20_000 + wrong_ms.start);
    let is_allowed = |kind| random.kinds.contains(&kind);
    let mut faults = Vec::new();
    if is_allowed("crash") && mix.chance(Purpose::Faults, 0, 700) {
        faults.push(Fault::new(wrong_ms.start, 40, Kind::Crash(member)));
    }
    let outage_ms = wrong_ms.start + mix.range(Purpose::Faults, 1, 3_000, 20_000);
    let partition_ms = mix.range(Purpose::Faults, 2, 6_000, 10_000);
    if is_allowed("isolate") && is_allowed("power") && members > 2 && outage_ms + partition_ms <= window_ms {
        let survivor = mix.bits(Purpose::Faults, 3) as usize % members;
        let others = (0..members).filter(|other| *other != survivor).collect();
        let down_ms = mix.range(Purpose::Faults, 4, 50, 1_000);
        faults.push(Fault::new(outage_ms, partition_ms, Kind::Isolate(survivor)));
        faults.push(Fault::new(outage_ms + 100, down_ms, Kind::Power { members: others, disk: Fate::Clean }));
    }
    faults
}

/// Swarm testing: each seed enables its own subset of the kinds, so that rare combinations are not diluted.
pub(super) fn is_enabled(mix: Mix, random: &Random, kind: &str) -> bool {
    random.kinds.contains(&kind) && (!random.swarm || mix.chance(Purpose::Faults, 100 + index_of(kind), 450))
}

/// Draws changes of the timing to add to a plan: twice a minute to a profile with a longer lease, and back to `usual`.
///
/// The scenario's network may be too slow for a shorter lease than its own. Runs with a clone get no changes, because
/// the undisturbed time around it is too short for longer leases.
fn timing_changes(
    mix: Mix,
    members: usize,
    window_ms: u64,
    random: &Random,
    usual: Profile,
    planned: &[Fault],
) -> Vec<Fault> {
    let longer: Vec<_> =
        [Profile::Lan, Profile::Wan].into_iter().filter(|it| it.timing().lease() > usual.timing().lease()).collect();
    let has_clone = planned.iter().any(|fault| matches!(fault.kind, Kind::Clone { .. }));
    if longer.is_empty() || has_clone || !is_enabled(mix, random, TIMING) {
        return Vec::new();
    }
    let mut changes = Vec::new();
    for number in 0..2 * (window_ms / USUAL_WINDOW_MS).max(1) {
        let mix = mix.fork(Purpose::Faults, 9_000 + number);
        let pick = |index, count: usize| mix.bits(Purpose::Faults, index) as usize % count;
        // A shorter lease is most dangerous just after a fault has begun, while its victim still holds a long one.
        let back_ms = match planned.get(pick(0, planned.len() * 2 + 1)) {
            Some(fault) => fault.at / MS + mix.range(Purpose::Faults, 1, 0, 500),
            None => mix.range(Purpose::Faults, 1, 0, window_ms * 3 / 4),
        };
        let at_ms = back_ms.saturating_sub(mix.range(Purpose::Faults, 2, 10, 10_000));
        let profile = longer[pick(3, longer.len())];
        changes.push(Fault::new(at_ms, 0, Kind::Timing { via: pick(4, members), profile }));
        changes.push(Fault::new(back_ms, 0, Kind::Timing { via: pick(5, members), profile: usual }));
    }
    changes
}

/// Removes other faults around a clone. Two processes with one identity break an assumption, because both vote. The
/// others tell them apart as soon as one member has received messages from both (R9, and R4 for a session), and the
/// original stops acting within a lease. Partitions and crashes could separate the members that know of the clone from
/// those that grant.
fn undisturbed(faults: Vec<Fault>) -> Vec<Fault> {
    let is_clone = |fault: &Fault| matches!(fault.kind, Kind::Clone { .. });
    let near = |fault: &Fault, clone: &Fault| {
        let from = clone.at.saturating_sub(BEFORE_CLONE);
        let until = clone.until.map_or(u64::MAX, |until| until + AFTER_CLONE);
        fault.at < until && fault.until.is_none_or(|until| until > from)
    };
    let (mut clones, mut others): (Vec<_>, Vec<_>) = faults.into_iter().partition(is_clone);
    clones.sort_by_key(|clone| clone.at);
    clones.retain(|clone| others.iter().all(|fault| fault.until.is_some() || !near(fault, clone)));
    clones.dedup_by(|later, first| near(later, first));
    others.retain(|fault| !clones.iter().any(|clone| near(fault, clone)));
    clones.into_iter().chain(others).collect()
}

/// Removes faults that no quorum can survive: those that would lose the disks of more than a minority. Members that
/// stay broken count towards that minority.
fn survivable(faults: Vec<Fault>, members: usize) -> Vec<Fault> {
    let forever = |fault: &&Fault| fault.until.is_none();
    let mut hit: BTreeSet<usize> =
        faults.iter().filter(forever).flat_map(|fault| (0..members).filter(|at| fault.kind.breaks(*at))).collect();
    let mut keep = |fault: &Fault| {
        let with: BTreeSet<_> = hit.iter().copied().chain(fault.kind.forgets()).collect();
        let is_minority = with.len() == hit.len() || with.len() <= (members - 1) / 2;
        if is_minority {
            hit = with;
        }
        is_minority
    };
    faults.into_iter().filter(|fault| keep(fault)).collect()
}

pub(super) fn index_of(word: &str) -> u64 {
    words().position(|other| other == word).unwrap_or(0) as u64
}

fn draw(mix: Mix, word: &str, members: usize, at_ms: u64) -> Kind {
    let draw = |index| mix.bits(Purpose::Faults, 50 + index);
    let member = draw(0) as usize % members;
    let other = (member + 1 + draw(1) as usize % (members - 1).max(1)) % members;
    let some = |salt: u64| (0..members).filter(|number| draw(100 * salt + *number as u64) % 2 == 0).collect::<Vec<_>>();
    // At most a minority: no protocol survives a majority that forgets its promises.
    let few = || (0..1 + draw(3) as usize % (members.div_ceil(2) - 1).max(1)).map(|k| (member + k) % members).collect();
    let halves = || {
        let left = some(1);
        let right = (0..members).filter(|number| !left.contains(number)).collect();
        vec![left, right]
    };
    let old_ms = (1_000 + draw(2) % 20_000).min(at_ms.max(500));
    match word {
        "split" => Kind::Split(halves()),
        "stall" => Kind::Stall(halves()),
        "isolate" => Kind::Isolate(member),
        "bridge" => {
            let left: Vec<_> = some(2).into_iter().filter(|number| *number != member).collect();
            let right = (0..members).filter(|number| *number != member && !left.contains(number)).collect();
            Kind::Bridge { left, via: member, right }
        }
        "ring" => {
            let mut order: Vec<_> = (0..members).collect();
            order.sort_by_key(|number| draw(300 + *number as u64));
            Kind::Ring(order)
        }
        "deaf" => Kind::Deaf(member),
        "mute" => Kind::Mute(member),
        "one-way" => Kind::OneWay { from: member, to: other },
        "link" => Kind::Link(member, other),
        "flap" => Kind::Flap { member: Some(member), period_ms: 100 + draw(2) % 4_000 },
        "jam" => Kind::Jam(member, other),
        "loss" => Kind::Loss(50 + draw(2) % 400),
        "delay" => Kind::Delay(5 + draw(2) % 300),
        "jitter" => Kind::Jitter(20 + draw(2) % 1_500),
        "reorder" => Kind::Reorder(20 + draw(2) % 400),
        "duplicate" => Kind::Duplicate(50 + draw(2) % 400),
        "corrupt" => Kind::Corrupt(10 + draw(2) % 200),
        "crash" => Kind::Crash(member),
        "power" => {
            Kind::Power { members: if draw(2) % 4 == 0 { (0..members).collect() } else { some(3) }, disk: Fate::Clean }
        }
        "power-torn" => Kind::Power { members: some(3), disk: Fate::Torn },
        "power-wiped" => Kind::Power { members: vec![member], disk: Fate::Wiped },
        "power-stale" => Kind::Power { members: few(), disk: Fate::Stale(old_ms) },
        "pause" => Kind::Pause(member),
        "stop" => Kind::Stop(member),
        "slow-cpu" => Kind::SlowCpu { member, event_ms: 1 + draw(2) % 40 },
        "slow-disk" => Kind::SlowDisk { member, fsync_ms: 50 + draw(2) % 2_000, uneven: false },
        "disk-full" => Kind::DiskFull(member),
        "fsync-error" => Kind::FsyncError(member),
        "wall-clock" => {
            let by_ms = (1_000 + draw(2) % 86_400_000) as i64;
            Kind::WallClock { member, by_ms: if draw(3) % 2 == 0 { by_ms } else { -by_ms } }
        }
        "restore" => Kind::Restore { member, age_ms: old_ms },
        "clone" => Kind::Clone { member, on: members },
        "rotate" => Kind::Rotate(member),
        "bandwidth" => Kind::Bandwidth(20 + draw(2) % 500),
        "mtu" => Kind::Mtu(150 + draw(2) % 1_100),
        "join-crash" => Kind::JoinCrash { joiner: member, via: other, step: draw(2) % 6 },
        "upgrade" => Kind::Upgrade(member),
        _ => Kind::Freeze(member),
    }
}

/// Numbers the faults in the order in which they begin.
pub(super) fn numbered(mut faults: Vec<Fault>) -> Vec<Fault> {
    faults.sort_by_key(|fault| fault.at);
    for (number, fault) in faults.iter_mut().enumerate() {
        fault.number = number as u64;
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permanent_faults_leave_a_majority() {
        for seed in 0..300 {
            for fault in plan(Mix::new(seed), 5, 60_000, &Random::default(), Some(Profile::Lan)) {
                assert!(fault.until.is_none_or(|until| until >= fault.at));
            }
            let forever = plan(Mix::new(seed), 5, 60_000, &Random::default(), Some(Profile::Lan))
                .iter()
                .filter(|fault| fault.until.is_none())
                .count();
            assert!(forever <= 2, "seed {seed}");
        }
    }

    #[test]
    fn no_other_fault_is_scheduled_around_a_clone() {
        let mut clones = 0;
        for seed in 0..300 {
            let faults = plan(Mix::new(seed), 5, 600_000, &Random::default(), Some(Profile::Lan));
            for clone in faults.iter().filter(|fault| matches!(fault.kind, Kind::Clone { .. })) {
                clones += 1;
                let until = clone.until.expect("no clone stays") + AFTER_CLONE;
                let begins = |fault: &&Fault| (clone.at.saturating_sub(BEFORE_CLONE)..until).contains(&fault.at);
                assert_eq!(faults.iter().filter(begins).count(), 1, "seed {seed}");
                let holds = |fault: &&Fault| fault.at < clone.at && fault.until.is_none_or(|until| until > clone.at);
                assert_eq!(faults.iter().filter(holds).count(), 0, "seed {seed}");
            }
        }
        assert!(clones > 100, "{clones}");
    }

    #[test]
    fn random_plans_cover_every_kind_of_fault() {
        let seen: BTreeSet<_> = (0..300)
            .flat_map(|seed| plan(Mix::new(seed), 5, 60_000, &Random::default(), Some(Profile::Lan)))
            .map(|fault| fault.kind.word())
            .collect();
        assert_eq!(seen.len(), words().count() - 1, "all but the frozen machine: {seen:?}");
    }
}
