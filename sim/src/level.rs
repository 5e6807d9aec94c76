//! The simulation levels, and the table of what each supports. A level refuses a scenario that it cannot run
//! completely.

mod counters;

use clap::ValueEnum;
use collective_types::planted::{Planted, PlantedBug};

use crate::fault::plan::Random;
use crate::notation::place::Place;
use crate::notation::values::tag;
use crate::scenario::{Disk, Expect, Mistake, Scenario};
use crate::step::Check;

/// Which parts of the production code run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, derive_more::Display)]
pub(crate) enum Level {
    /// The core state machine and the database
    #[default]
    #[display("core")]
    Core,
    /// Complete daemons over simulated UDP
    #[display("quic")]
    Quic,
    /// The production binaries in network namespaces, in real time
    #[display("netns")]
    Netns,
}

const ALL: &[Level] = &[Level::Core, Level::Quic, Level::Netns];
const CORE: &[Level] = &[Level::Core];
const VIRTUAL: &[Level] = &[Level::Core, Level::Quic];
const DAEMONS: &[Level] = &[Level::Quic, Level::Netns];

/// The bugs whose code level `core` does not run.
pub(crate) const BELOW_THE_CORE: [PlantedBug; 1] = [PlantedBug::NoTurns];
/// The bugs in the merging of documents, which level `quic` can plant too.
pub(crate) const IN_MERGING: [PlantedBug; 4] = [
    PlantedBug::ConcurrentVersionDropped,
    PlantedBug::PredecessorIgnored,
    PlantedBug::SnapshotDropsTombstones,
    PlantedBug::HighestCounterWins,
];

/// The keys that only some levels support: the keys, those levels, and why the others do not.
#[rustfmt::skip]
const LIMITED: [(&[&str], &[Level], &str); 14] = [
    (&["restored"], CORE, "daemons join one by one; use `ideal-voters` or `nonvoting` instead"),
    (&["lease", "margin"], CORE, "daemons have only the timing profiles"),
    (&["processors", "event-budget"], CORE, "the work of an event is not measured"),
    (&["rollouts-every", "operators-every", "impostors-every"], CORE, "the power and boot states of nodes are not simulated"),
    (&["power-corrupt", "power-truncated", "last-copies"], CORE, "only this level knows which writes a disk has lost"),
    (&["follows-hints"], CORE, "only this level knows which writes can still be read"),
    (&["down"], CORE, "the failure detector is not observed"),
    (&["fsync", "slow-disk", "disk-full", "fsync-error", "power-torn"], VIRTUAL, "all members use this host's disk"),
    (&["drift-ppm", "wall-clock", "freeze", "slow-cpu"], VIRTUAL, "all members use the clock and CPUs of this host"),
    (&["stall", "join-crash"], VIRTUAL, "messages are encrypted, so they cannot be told apart"),
    (&["timing", "longest-lease"], VIRTUAL, "the checks assume a constant lease duration"),
    (&["churn", "invite-all", "renumber", "life-cycle"], VIRTUAL, "hosts keep their addresses, and join one at a time"),
    (&["bmc-link", "start-error", "progress", "calm", "ordinary"], VIRTUAL, "actions are real programs, which use no BMC"),
    (&["violates"], VIRTUAL, "no assumption of the leases can be broken"),
];

impl Level {
    /// Returns whether this level supports a key.
    pub(crate) fn supports(self, key: &str) -> bool {
        self.why_limited(key).is_none()
    }

    fn why_limited(self, key: &str) -> Option<&'static str> {
        LIMITED.iter().find(|(keys, levels, _)| keys.contains(&key) && !levels.contains(&self)).map(|(.., why)| *why)
    }

    /// Checks that every line of a scenario takes effect at this level.
    ///
    /// # Errors
    /// Returns the first one that would not.
    pub(crate) fn check(self, scenario: &Scenario) -> Result<(), Mistake> {
        for (key, place) in keys_of(scenario) {
            if let Some(why) = self.why_limited(&key) {
                return Err(Mistake::at(
                    place,
                    format!("level {self} does not support `{key}`, but level core does: {why}"),
                ));
            }
        }
        counters::check(self, &scenario.expect.seen, scenario.source.place("expect.seen"))?;
        for step in &scenario.steps {
            for check in &step.checks {
                if let Check::Seen(bounds) = check {
                    counters::check(self, bounds, step.place)?;
                }
            }
        }
        let Some(bug) = scenario.expect.planted else { return Ok(()) };
        self.check_bug(bug).map_err(|why| Mistake::at(scenario.source.place("expect.planted"), why))
    }

    fn check_bug(self, bug: PlantedBug) -> Result<(), String> {
        if !Planted::POSSIBLE {
            return Err("a release build plants no bugs; build it with `--features planted`".to_owned());
        }
        let can_plant = match self {
            Self::Core => !BELOW_THE_CORE.contains(&bug),
            Self::Quic => BELOW_THE_CORE.contains(&bug) || IN_MERGING.contains(&bug),
            // These are bugs of parts that only the simulator has.
            Self::Netns => !matches!(bug, PlantedBug::LyingDisk | PlantedBug::UnknownRefused),
        };
        if can_plant { Ok(()) } else { Err(format!("level {self} cannot plant the bug {}", bug.name())) }
    }
}

/// Returns the faults, conditions and requests of a scenario, and those of its settings that a level may lack.
fn keys_of(scenario: &Scenario) -> Vec<(String, Place)> {
    let Scenario { mesh, workload, expect, source, .. } = scenario;
    let has_custom_timing = scenario.profile().is_none();
    let settings = [
        // Joins lead to the same collective, unless some members are to be standbys.
        ("mesh", "restored", mesh.restored.is_some_and(|voters| voters + mesh.nonvoting.len() < scenario.joined())),
        ("mesh", "follows-hints", mesh.follows_hints),
        ("mesh", "processors", mesh.processors.is_some()),
        ("mesh", "lease", has_custom_timing && source.has("mesh.lease")),
        ("mesh", "margin", has_custom_timing),
        ("disk", "fsync", scenario.disk != Disk::default()),
        ("clock", "drift-ppm", !scenario.clock.drift_ppm.is_empty()),
        ("workload", "life-cycle", workload.life_cycle),
        ("workload", "churn", workload.churn),
        ("workload", "rollouts-every", workload.rollouts_every_ms > 0),
        ("workload", "operators-every", workload.operators_every_ms > 0),
        ("workload", "impostors-every", workload.impostors_every_ms > 0),
        ("random", "churn", source.has("random.churn") && scenario.random.as_ref().is_some_and(|random| random.churn)),
        ("random", "last-copies", scenario.random.as_ref().is_some_and(|random| random.last_copies)),
        ("expect", "progress", expect.progress_ms.is_some()),
        ("expect", "violates", expect.violates.is_some()),
        ("expect", "event-budget", expect.event_budget != Expect::default().event_budget),
    ];
    let mut keys = Vec::new();
    for (section, key, is_set) in settings {
        if is_set {
            keys.push((key.to_owned(), source.place(&format!("{section}.{key}"))));
        }
    }
    // "all" means all kinds that the level supports.
    if let Some(random) = scenario.random.as_ref().filter(|random| random.kinds != Random::default().kinds) {
        keys.extend(random.kinds.iter().map(|kind| ((*kind).to_owned(), source.place("random.kinds"))));
    }
    keys.extend(scenario.faults.iter().map(|fault| (fault.kind.word().to_owned(), fault.place)));
    for step in &scenario.steps {
        let words = step.checks.iter().map(tag).chain(step.act.iter().map(|act| tag(&act.what)));
        keys.extend(words.map(|word| (word, step.place)));
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_matches_the_table_of_levels() {
        let manual =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/scenarios.md")).expect("the manual");
        for (keys, levels, _) in LIMITED {
            let cells: Vec<_> = ALL.iter().map(|level| if levels.contains(level) { "Yes" } else { "No" }).collect();
            let row = format!("| `{}` | {} |", keys.join("`, `"), cells.join(" | "));
            assert!(manual.contains(&row), "docs/scenarios.md lacks {row}");
            assert!(ALL.iter().all(|level| level.supports(keys[0]) == levels.contains(level)), "{row}");
        }
    }

    #[test]
    fn a_level_rejects_an_unsupported_key_with_its_line() {
        for (text, line, levels) in [
            ("[mesh]\nrestored = 1", 2, CORE),
            ("[mesh]\nrestored = 5", 2, ALL),
            ("[mesh]\nprocessors = 1", 2, CORE),
            ("[mesh]\nlease = '900ms'", 2, CORE),
            ("[mesh]\nmargin = '1%'", 2, CORE),
            ("[disk]\nfsync = '1ms'", 2, VIRTUAL),
            ("[clock]\ndrift-ppm = [1]", 2, VIRTUAL),
            ("[workload]\nchurn = true", 2, VIRTUAL),
            ("[workload]\nrollouts-every = '1s'", 2, CORE),
            ("[mesh]\nlease = '2s'", 2, ALL),
            ("[random]", 1, ALL),
            ("[random]\nchurn = false", 2, ALL),
            ("[random]\nchurn = true", 2, VIRTUAL),
            ("[random]\nkinds = ['crash', 'stall']", 2, VIRTUAL),
            ("[expect]\nevent-budget = 9", 2, CORE),
            ("[expect]\nviolates = 'one-manager'", 2, VIRTUAL),
            ("[expect]\nplanted = 'lying-disk'", 2, CORE),
            ("[expect]\nplanted = 'no-turns'", 2, DAEMONS),
            ("[expect]\nseen = { seat = 1 }", 2, CORE),
            ("[expect]\nseen = { 'quorum lost' = 1, crash = 0 }", 2, ALL),
            ("[expect]\nseen = { quorum-lost = 1 }", 2, &[]),
            ("\n\n[[fault]]\nat = '1s'\nfor = '1s'\npower = 'm0'\ndisk = 'torn'", 3, VIRTUAL),
            ("[[step]]\nat = '1s'\ndown = []", 1, CORE),
            ("[[step]]\nat = '1s'\nseen = { 'network down' = 0 }", 1, DAEMONS),
            ("[[step]]\nat = '1s'\nrenumber = { via = 'm0' }", 1, VIRTUAL),
        ] {
            let scenario = Scenario::parse(text).expect(text);
            for level in ALL {
                let result = level.check(&scenario).map_err(|mistake| mistake.to_string());
                assert_eq!(result.is_ok(), levels.contains(level), "{text} at {level}: {result:?}");
                assert!(result.err().is_none_or(|error| error.starts_with(&format!("{line}:1: "))), "{text}");
            }
        }
    }
}
