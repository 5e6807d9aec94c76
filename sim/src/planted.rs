//! Mutation testing: enables deliberate bugs, including disabled safety rules, and verifies that the checkers detect
//! each.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context, ensure};
use collective_types::planted::{Planted, PlantedBug};

use crate::check::Rule;
use crate::cpu_time::Spent;
use crate::level::BELOW_THE_CORE;
use crate::quic;
use crate::run::{Report, run};
use crate::runner::Options;
use crate::scenario::{Scenario, find, scenarios};

/// How to find a bug.
#[derive(Clone, Debug)]
pub(crate) struct Find {
    bug: PlantedBug,
    /// A scenario of the library, or one of [`DIRECTED`].
    scenario: &'static str,
    /// The seeds of which at least one must find it.
    seeds: Range<u64>,
    /// The first of them that found it. It may change whenever the core does something in another order.
    seed: u64,
}

/// Whether a seed of a scenario is clean without a bug. Many bugs share seeds.
type Clean = BTreeMap<(&'static str, u64), bool>;

impl Find {
    const fn new(bug: PlantedBug, scenario: &'static str, seeds: Range<u64>, seed: u64) -> Self {
        Self { bug, scenario, seeds, seed }
    }

    /// Runs the seed that last found the bug, then the others of the range, until one shows it. Returns that seed, and
    /// the violation.
    ///
    /// # Errors
    /// Fails if no seed of the range finds the bug.
    fn again(&self, clean: &mut Clean) -> anyhow::Result<(u64, String)> {
        let (sound, seeds) = (of_name(self.scenario)?, [self.seed].into_iter().chain(self.seeds.clone()));
        let was_clean = |seed| *clean.entry((self.scenario, seed)).or_insert_with(|| is_clean(self.bug, &sound, seed));
        first_that_finds(self.bug, &sound, seeds, was_clean).with_context(|| {
            format!("{} is found by no seed of {:?} of {}", self.bug.name(), self.seeds, self.scenario)
        })
    }
}

/// Runs a scenario at the level that has the code of a bug; `None` if it cannot run there.
fn run_for(bug: PlantedBug, scenario: &Scenario, seed: u64) -> Option<Report> {
    if BELOW_THE_CORE.contains(&bug) {
        quic::play(scenario, None, seed, Options::default()).ok()
    } else {
        Some(run(scenario, seed, false))
    }
}

fn is_clean(bug: PlantedBug, sound: &Scenario, seed: u64) -> bool {
    run_for(bug, sound, seed).is_some_and(|report| report.exit == 0)
}

/// Returns the first seed that shows a violation with the bug and none without it, and the violation.
fn first_that_finds(
    bug: PlantedBug,
    sound: &Scenario,
    mut seeds: impl Iterator<Item = u64>,
    mut is_clean: impl FnMut(u64) -> bool,
) -> Option<(u64, String)> {
    let planted = sound.with_bug(bug);
    seeds.find_map(|seed| {
        let what = run_for(bug, &planted, seed)?.violations.first()?.trim().to_owned();
        is_clean(seed).then_some((seed, what))
    })
}

/// Tests all bugs of the table, or one of them, and prints the results. Returns the exit code.
///
/// # Errors
/// Fails if this build cannot plant bugs, or if there is no bug of that name.
pub(crate) fn verify_detection(only: Option<&str>) -> anyhow::Result<u8> {
    ensure!(Planted::POSSIBLE, "a release build plants no bugs; build it with `--features planted`");
    let finds: Vec<_> = TABLE.iter().filter(|find| only.is_none_or(|only| find.bug.name() == only)).collect();
    ensure!(!finds.is_empty(), "there is no such bug; see `collective-sim selftest`");
    let mut clean = Clean::new();
    let mut exit = 0;
    for find in finds {
        let (name, about, scenario) = (find.bug.name(), find.bug.about(), find.scenario);
        match find.again(&mut clean) {
            Ok((seed, what)) => {
                println!("{name:24} found: {about}");
                println!("{:24} {scenario}, seed {seed}: {what}", "");
            }
            Err(error) => {
                println!("{name:24} NOT FOUND: {about}\n{:24} {error}", "");
                exit = Rule::OneManager.exit();
            }
        }
    }
    Ok(exit)
}

/// Searches for a seed that finds the bug, and prints it. Returns the exit code.
///
/// # Errors
/// Fails if there is no such bug or scenario.
pub(crate) fn search(bug: &str, scenario: &str, (from, to): (u64, u64), budget_s: u64) -> anyhow::Result<u8> {
    let named = PlantedBug::ALL.iter().find(|named| named.name() == bug).context("there is no such bug")?;
    let sound = of_name(scenario)?;
    let spent = Spent::new();
    let seeds = (from..to).take_while(|_| spent.seconds() <= budget_s as f64);
    let found = first_that_finds(*named, &sound, seeds, |seed| is_clean(*named, &sound, seed));
    let (exit, what) = match found {
        Some((seed, what)) => (0, format!("seed {seed} of {scenario}: {what}")),
        None => (Rule::Convergence.exit(), "not found".to_owned()),
    };
    println!("{bug}: {what}, {:.1} s", spent.seconds());
    Ok(exit)
}

/// Returns a scenario of the library, or one written for a bug.
pub(crate) fn of_name(name: &str) -> anyhow::Result<Scenario> {
    match DIRECTED.iter().chain(COMMANDS).find(|(directed, _)| *directed == name) {
        Some((_, text)) => Scenario::parse(text).map_err(|mistake| anyhow::anyhow!("{name}: {mistake}")),
        None => find(name),
    }
}

/// Scenarios for bugs that random faults find too rarely.
const DIRECTED: &[(&str, &str)] = &scenarios! { "planted":
    "assigned-while-down" "uneven-disks" "one-bmc"
    "forgetful" "unsaved-promises" "half-told" "lonely-decision" "votes-in-a-row" "slow-to-learn" "left-behind"
    "deleted-while-away" "old-disk" "two-machines" "rush" "returning" "overtaken" "shortened-lease" "released-unseen"
    "site-manager-away" "site-cancelled" "site-behind" "site-two-writers" "name-overruled" "name-used-twice"
    "renamed-unheard" "write-under-old-name" "deployed-before-recovery" "deployed-unconfirmed" "job-failovers"
    "job-driver-lost" "job-site-lost"
    "rollouts" "operators" "impostors" "concurrent-values" "cleared-and-restarted"
    "damaged-beside-site" "readable-on-second-voter" "old-and-damaged-disks"
};

/// Scenarios with concurrent commands of all kinds.
const COMMANDS: &[(&str, &str)] = &scenarios! { "consistency":
    "no-faults" "full-disk" "late-writes" "unconfirmed-write" "large-commands" "fast-clock-once"
    "site-clock-set-back"
};

/// All bugs, and how to find each. `collective-sim selftest` tests them.
///
/// R7 is missing, because it has no visible effect while R2 waits. The model checker shows why it is needed.
const TABLE: &[Find] = &[
    Find::new(PlantedBug::AnswersBeforeSaved, "unsaved-promises", 0..10, 0),
    Find::new(PlantedBug::OwnRosterFirst, "half-told", 0..15, 0),
    Find::new(PlantedBug::HalfDecides, "lonely-decision", 0..10, 0),
    Find::new(PlantedBug::VotesMoveAtOnce, "votes-in-a-row", 0..10, 0),
    Find::new(PlantedBug::LearnersVoteAtOnce, "joiner-dies", 0..10, 0),
    Find::new(PlantedBug::SharedClaims, "random", 0..40, 4),
    Find::new(PlantedBug::ManySessions, "two-machines", 0..15, 0),
    Find::new(PlantedBug::OldEpochGranted, "slow-to-learn", 0..10, 0),
    Find::new(PlantedBug::HalfIsQuorum, "random", 0..20, 0),
    Find::new(PlantedBug::NoMargin, "random", 0..20, 0),
    Find::new(PlantedBug::CountedFromAnswer, "random", 0..20, 0),
    Find::new(PlantedBug::UnconfirmedClaims, "random", 0..20, 2),
    Find::new(PlantedBug::ActingIsCached, "pause", 0..10, 0),
    Find::new(PlantedBug::NoQuietStart, "forgetful", 0..10, 0),
    Find::new(PlantedBug::RemovedGoesOn, "deleted-while-away", 0..10, 0),
    Find::new(PlantedBug::NoAmnesiaGuard, "old-disk", 0..40, 8),
    Find::new(PlantedBug::NoBackOff, "rush", 0..15, 3),
    Find::new(PlantedBug::EpochBeforeGeneration, "left-behind", 0..10, 0),
    Find::new(PlantedBug::SeatWithoutResync, "returning", 0..15, 0),
    Find::new(PlantedBug::VotesLeaveWritesBehind, "votes-and-writes", 0..10, 0),
    Find::new(PlantedBug::LaterWriteHidden, "full-disk", 0..10, 0),
    Find::new(PlantedBug::BarrierFailsOpen, "full-disk", 0..10, 0),
    Find::new(PlantedBug::LostDataVouches, "random-damage", 0..30, 11),
    Find::new(PlantedBug::OnlyRecoverySalvages, "readable-on-second-voter", 0..10, 0),
    Find::new(PlantedBug::HintDropsUnreachable, "damaged-beside-site", 0..10, 0),
    Find::new(PlantedBug::OldDiskIsSource, "old-and-damaged-disks", 0..10, 0),
    Find::new(PlantedBug::NoWriteLock, "no-faults", 0..10, 0),
    Find::new(PlantedBug::UndoUnchecked, "no-faults", 0..10, 0),
    Find::new(PlantedBug::LateWriteWins, "unconfirmed-write", 0..10, 0),
    Find::new(PlantedBug::ClockForgotten, "fast-clock-once", 0..10, 0),
    Find::new(PlantedBug::ClockForgotten, "site-clock-set-back", 0..10, 0),
    Find::new(PlantedBug::LeaseByName, "renamed-unheard", 0..10, 0),
    Find::new(PlantedBug::OldNameWins, "write-under-old-name", 0..10, 0),
    Find::new(PlantedBug::NameUnchecked, "name-overruled", 0..10, 0),
    Find::new(PlantedBug::RivalsIgnored, "name-used-twice", 0..10, 0),
    Find::new(PlantedBug::PlannedInLoop, "large-commands", 0..1, 0),
    Find::new(PlantedBug::ServicesOverlap, "services", 0..10, 0),
    Find::new(PlantedBug::ShortWaitsAtOnce, "shortened-lease", 0..10, 0),
    Find::new(PlantedBug::FormerTimingDroppedEarly, "shortened-lease", 0..10, 0),
    Find::new(PlantedBug::ReservationUnheard, "reservations", 0..10, 4),
    Find::new(PlantedBug::ChangesOverlap, "reservations", 0..10, 0),
    Find::new(PlantedBug::AckedOnOneDisk, "random", 0..10, 0),
    Find::new(PlantedBug::AckedOnReceipt, "random", 0..10, 0),
    Find::new(PlantedBug::MajorityOfTheLinked, "random", 0..20, 3),
    Find::new(PlantedBug::UnchangedIsHeld, "said-again", 0..10, 0),
    Find::new(PlantedBug::StoredButRefused, "random", 0..20, 0),
    Find::new(PlantedBug::ShrinkingQuorum, "random", 0..10, 0),
    Find::new(PlantedBug::NoResync, "random", 0..20, 0),
    Find::new(PlantedBug::RemovedAuthorsRefused, "random", 0..20, 1),
    Find::new(PlantedBug::RequestsInAnyOrder, "overtaken", 0..10, 2),
    Find::new(PlantedBug::IncarnationTooEarly, "random", 0..20, 0),
    Find::new(PlantedBug::RosterNotStored, "random", 0..20, 0),
    Find::new(PlantedBug::AcceptedLeftOpen, "decided-unheard", 0..10, 1),
    Find::new(PlantedBug::GoneUntold, "two-part", 0..20, 11),
    Find::new(PlantedBug::BadCandidateStops, "bad-candidate", 0..10, 0),
    Find::new(PlantedBug::PassedOverForGood, "released-unseen", 0..10, 0),
    Find::new(PlantedBug::NotSticky, "manager-returns", 0..10, 0),
    Find::new(PlantedBug::RacedAfterPowerCut, "link-cut", 0..10, 1),
    Find::new(PlantedBug::DeadStayAvailable, "random", 0..20, 5),
    Find::new(PlantedBug::DeferredForgotten, "random", 0..10, 0),
    Find::new(PlantedBug::TermsUsedAgain, "random", 0..10, 0),
    Find::new(PlantedBug::LyingDisk, "random", 0..10, 0),
    Find::new(PlantedBug::UnknownRefused, "rolling-upgrade", 0..10, 0),
    Find::new(PlantedBug::NewerIsNoPeer, "rolling-upgrade", 0..10, 0),
    Find::new(PlantedBug::SiteMovesAtOnce, "site-manager-away", 0..10, 0),
    Find::new(PlantedBug::SiteMovesWithoutData, "site-behind", 0..10, 0),
    Find::new(PlantedBug::JointPhaseSkipped, "site-cancelled", 0..10, 0),
    Find::new(PlantedBug::HalfOfSiteSuffices, "site-pair", 0..10, 0),
    Find::new(PlantedBug::SiteNotAwaited, "site-partitioned", 0..10, 0),
    Find::new(PlantedBug::SiteNotLocked, "site-two-writers", 0..10, 0),
    Find::new(PlantedBug::SitesTakeCollectiveLock, "site-fault-stays-there", 0..10, 0),
    Find::new(PlantedBug::DependentCommandsShareTurn, "one-turn", 0..10, 0),
    Find::new(PlantedBug::OutsidersManageSite, "site-partitioned", 0..10, 0),
    Find::new(PlantedBug::LostSiteHandedBack, "site-only-member-replaced", 0..10, 0),
    Find::new(PlantedBug::RestoredGoesOn, "random-life-cycle", 0..10, 1),
    Find::new(PlantedBug::ArmedAfterRecovery, "deployed-before-recovery", 0..10, 0),
    Find::new(PlantedBug::ArmedRecordWins, "deployed-unconfirmed", 0..10, 0),
    Find::new(PlantedBug::ReservedIsInstalled, "deployed-unconfirmed", 0..10, 0),
    Find::new(PlantedBug::JobStepsRepeated, "job-failovers", 0..10, 0),
    Find::new(PlantedBug::JobPaceForgotten, "job-failovers", 0..10, 0),
    Find::new(PlantedBug::StoppedJobGoesOn, "job-failovers", 0..10, 0),
    Find::new(PlantedBug::BegunNodesDropped, "job-failovers", 0..10, 0),
    Find::new(PlantedBug::JobNotTakenOver, "job-driver-lost", 0..10, 0),
    Find::new(PlantedBug::LostJobLooksCurrent, "job-site-lost", 0..10, 0),
    Find::new(PlantedBug::BootNotAwaited, "rollouts", 0..10, 1),
    Find::new(PlantedBug::VersionSpreads, "rollouts", 0..10, 2),
    Find::new(PlantedBug::QueuedNodesGoOn, "rollouts", 0..10, 2),
    Find::new(PlantedBug::StagedIsDefault, "operators", 0..60, 1),
    Find::new(PlantedBug::ConsentIsInherited, "operators", 0..60, 4),
    Find::new(PlantedBug::OlderJobPowersOn, "operators", 0..60, 1),
    Find::new(PlantedBug::RollbackToPrevious, "operators", 0..60, 0),
    Find::new(PlantedBug::RollbackRevertsOverlays, "operators", 0..60, 2),
    Find::new(PlantedBug::ReleaseStaysStaged, "operators", 0..60, 1),
    Find::new(PlantedBug::PinIgnored, "impostors", 0..10, 0),
    Find::new(PlantedBug::JobChangesVersion, "rollouts", 0..10, 5),
    Find::new(PlantedBug::AssignmentForgotten, "assigned-while-down", 0..10, 0),
    Find::new(PlantedBug::GivesWayUnasked, "uneven-disks", 0..10, 0),
    Find::new(PlantedBug::OneBmcDemotes, "one-bmc", 0..10, 0),
    Find::new(PlantedBug::ConcurrentVersionDropped, "concurrent-values", 0..10, 0),
    Find::new(PlantedBug::PredecessorIgnored, "concurrent-values", 0..10, 0),
    Find::new(PlantedBug::HighestCounterWins, "concurrent-values", 0..10, 0),
    Find::new(PlantedBug::SnapshotDropsTombstones, "cleared-and-restarted", 0..10, 0),
    Find::new(PlantedBug::NoTurns, "two-networks", 0..15, 0),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the bugs that are found quickly. `.ci/nightly` tests all of them.
    #[test]
    #[ignore = "second tier"]
    fn heavy_planted_bugs_are_found_and_none_where_none_is_planted() {
        let mut clean = Clean::new();
        let is_quick = |find: &&Find| find.scenario != "random" && find.seeds.end <= 10;
        let quick: Vec<_> = TABLE.iter().filter(is_quick).collect();
        assert!(quick.len() >= 15);
        for find in quick {
            let (seed, what) = find.again(&mut clean).expect("found");
            println!("{}: seed {seed} of {}: {what}", find.bug.name(), find.scenario);
        }
    }

    /// All members merge alike, so they agree with each other, and only Automerge can tell the difference.
    #[test]
    fn only_the_comparison_with_automerge_finds_the_bugs_in_merging() {
        let mut clean = Clean::new();
        for bug in crate::level::IN_MERGING {
            let find = TABLE.iter().find(|find| find.bug == bug).expect("it is in the table");
            let (seed, _) = find.again(&mut clean).expect("found");

            let report = run(&of_name(find.scenario).expect("valid").with_bug(bug), seed, false);
            assert_eq!((report.first, report.violations.len()), (Some(Rule::MergesAgree), 1), "{}", bug.name());
            assert!(report.converged_after_ms.is_some(), "{}", bug.name());
        }
    }

    #[test]
    fn every_bug_but_one_is_in_the_table() {
        let missing: Vec<_> = PlantedBug::ALL.iter().filter(|bug| TABLE.iter().all(|find| find.bug != **bug)).collect();
        assert_eq!(missing, [&PlantedBug::NoSettling], "R7 cannot be seen while R2 waits");
        for rule in (1..=12).filter(|rule| ![7, 11].contains(rule)) {
            let is_of_rule = |find: &Find| find.bug.name().starts_with(&format!("R{rule}-"));
            assert!(TABLE.iter().any(is_of_rule), "R{rule}");
        }
        assert!(TABLE.iter().filter(|find| !find.bug.name().starts_with('R')).count() >= 14);
    }
}
