//! Mutation testing: enables deliberate bugs, including disabled safety rules, and verifies that the checkers detect
//! each.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context, ensure};
use collective_types::planted::{Bug, Planted};

use crate::check::Rule;
use crate::cpu_time::Spent;
use crate::quic;
use crate::run::{Report, run};
use crate::scenario::{Scenario, find, scenarios};

/// How to find a bug.
#[derive(Clone, Debug)]
pub(crate) struct Find {
    bug: Bug,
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
    const fn new(bug: Bug, scenario: &'static str, seeds: Range<u64>, seed: u64) -> Self {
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
fn run_for(bug: Bug, scenario: &Scenario, seed: u64) -> Option<Report> {
    if quic::BELOW_THE_CORE.contains(&bug) {
        quic::play(scenario, None, seed, false).ok()
    } else {
        Some(run(scenario, seed, false))
    }
}

fn is_clean(bug: Bug, sound: &Scenario, seed: u64) -> bool {
    run_for(bug, sound, seed).is_some_and(|report| report.exit == 0)
}

/// Returns the first seed that shows a violation with the bug and none without it, and the violation.
fn first_that_finds(
    bug: Bug,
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
pub(crate) fn look_again(only: Option<&str>) -> anyhow::Result<u8> {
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
    let named = Bug::ALL.iter().find(|named| named.name() == bug).context("there is no such bug")?;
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
    "forgetful" "unsaved-promises" "half-told" "lonely-decision" "votes-in-a-row" "slow-to-learn" "left-behind"
    "deleted-while-away" "old-disk" "two-machines" "rush" "returning" "overtaken" "shortened-lease" "released-unseen"
    "site-manager-away" "site-cancelled" "site-behind" "site-two-writers" "name-overruled" "name-used-twice"
    "renamed-unheard" "write-under-old-name" "deployed-before-recovery" "deployed-unconfirmed" "job-failovers" "rollouts"
};

/// Scenarios with concurrent commands of all kinds.
const COMMANDS: &[(&str, &str)] = &scenarios! { "consistency": "no-faults" "full-disk" "late-writes" "unconfirmed-write" "large-commands" "fast-clock-once" "site-clock-set-back" };

/// All bugs, and how to find each. `collective-sim selftest` tests them.
///
/// R7 is missing, because it has no visible effect while R2 waits. The model checker shows why it is needed.
const TABLE: &[Find] = &[
    Find::new(Bug::AnswersBeforeSaved, "unsaved-promises", 0..10, 0),
    Find::new(Bug::OwnRosterFirst, "half-told", 0..15, 0),
    Find::new(Bug::HalfDecides, "lonely-decision", 0..10, 0),
    Find::new(Bug::VotesMoveAtOnce, "votes-in-a-row", 0..10, 0),
    Find::new(Bug::LearnersVoteAtOnce, "joiner-dies", 0..10, 0),
    Find::new(Bug::SharedClaims, "random", 0..40, 4),
    Find::new(Bug::ManySessions, "two-machines", 0..15, 0),
    Find::new(Bug::OldEpochGranted, "slow-to-learn", 0..10, 0),
    Find::new(Bug::HalfIsQuorum, "random", 0..20, 0),
    Find::new(Bug::NoMargin, "random", 0..20, 0),
    Find::new(Bug::CountedFromAnswer, "random", 0..20, 0),
    Find::new(Bug::UnconfirmedClaims, "random", 0..20, 2),
    Find::new(Bug::ActingIsCached, "pause", 0..10, 0),
    Find::new(Bug::NoQuietStart, "forgetful", 0..10, 0),
    Find::new(Bug::RemovedGoesOn, "deleted-while-away", 0..10, 0),
    Find::new(Bug::NoAmnesiaGuard, "old-disk", 0..40, 8),
    Find::new(Bug::NoBackOff, "rush", 0..15, 3),
    Find::new(Bug::EpochBeforeGeneration, "left-behind", 0..10, 0),
    Find::new(Bug::SeatWithoutResync, "returning", 0..15, 0),
    Find::new(Bug::VotesLeaveWritesBehind, "votes-and-writes", 0..10, 0),
    Find::new(Bug::LaterWriteHidden, "full-disk", 0..10, 0),
    Find::new(Bug::BarrierFailsOpen, "full-disk", 0..10, 0),
    Find::new(Bug::NoWriteLock, "no-faults", 0..10, 0),
    Find::new(Bug::UndoUnchecked, "no-faults", 0..10, 0),
    Find::new(Bug::LateWriteWins, "unconfirmed-write", 0..10, 0),
    Find::new(Bug::ClockForgotten, "fast-clock-once", 0..10, 0),
    Find::new(Bug::ClockForgotten, "site-clock-set-back", 0..10, 0),
    Find::new(Bug::LeaseByName, "renamed-unheard", 0..10, 0),
    Find::new(Bug::OldNameWins, "write-under-old-name", 0..10, 0),
    Find::new(Bug::NameUnchecked, "name-overruled", 0..10, 0),
    Find::new(Bug::RivalsIgnored, "name-used-twice", 0..10, 0),
    Find::new(Bug::PlannedInLoop, "large-commands", 0..1, 0),
    Find::new(Bug::ServicesOverlap, "services", 0..10, 0),
    Find::new(Bug::ShortWaitsAtOnce, "shortened-lease", 0..10, 0),
    Find::new(Bug::FormerTimingDroppedEarly, "shortened-lease", 0..10, 0),
    Find::new(Bug::ReservationUnheard, "reservations", 0..10, 4),
    Find::new(Bug::ChangesOverlap, "reservations", 0..10, 0),
    Find::new(Bug::AckedOnOneDisk, "random", 0..10, 0),
    Find::new(Bug::AckedOnReceipt, "random", 0..10, 0),
    Find::new(Bug::MajorityOfTheLinked, "random", 0..20, 3),
    Find::new(Bug::UnchangedIsHeld, "said-again", 0..10, 0),
    Find::new(Bug::StoredButRefused, "random", 0..20, 0),
    Find::new(Bug::ShrinkingQuorum, "random", 0..10, 0),
    Find::new(Bug::NoResync, "random", 0..20, 0),
    Find::new(Bug::RemovedAuthorsRefused, "random", 0..20, 1),
    Find::new(Bug::RequestsInAnyOrder, "overtaken", 0..10, 2),
    Find::new(Bug::IncarnationTooEarly, "random", 0..20, 0),
    Find::new(Bug::RosterNotStored, "random", 0..20, 0),
    Find::new(Bug::AcceptedLeftOpen, "decided-unheard", 0..10, 1),
    Find::new(Bug::GoneUntold, "two-part", 0..20, 11),
    Find::new(Bug::BadCandidateStops, "bad-candidate", 0..10, 0),
    Find::new(Bug::PassedOverForGood, "released-unseen", 0..10, 0),
    Find::new(Bug::NotSticky, "manager-returns", 0..10, 0),
    Find::new(Bug::RacedAfterPowerCut, "link-cut", 0..10, 1),
    Find::new(Bug::DeadStayAvailable, "random", 0..20, 5),
    Find::new(Bug::DeferredForgotten, "random", 0..10, 0),
    Find::new(Bug::TermsUsedAgain, "random", 0..10, 0),
    Find::new(Bug::LyingDisk, "random", 0..10, 0),
    Find::new(Bug::UnknownRefused, "rolling-upgrade", 0..10, 0),
    Find::new(Bug::NewerIsNoPeer, "rolling-upgrade", 0..10, 0),
    Find::new(Bug::SiteMovesAtOnce, "site-manager-away", 0..10, 0),
    Find::new(Bug::SiteMovesWithoutData, "site-behind", 0..10, 0),
    Find::new(Bug::JointPhaseSkipped, "site-cancelled", 0..10, 0),
    Find::new(Bug::HalfOfSiteSuffices, "site-pair", 0..10, 0),
    Find::new(Bug::SiteNotAwaited, "site-partitioned", 0..10, 0),
    Find::new(Bug::SiteNotLocked, "site-two-writers", 0..10, 0),
    Find::new(Bug::SitesTakeCollectiveLock, "site-fault-stays-there", 0..10, 0),
    Find::new(Bug::DependentCommandsShareTurn, "one-turn", 0..10, 0),
    Find::new(Bug::OutsidersManageSite, "site-partitioned", 0..10, 0),
    Find::new(Bug::ArmedAfterRecovery, "deployed-before-recovery", 0..10, 0),
    Find::new(Bug::ArmedRecordWins, "deployed-unconfirmed", 0..10, 0),
    Find::new(Bug::ReservedIsInstalled, "deployed-unconfirmed", 0..10, 0),
    Find::new(Bug::JobStepsRepeated, "job-failovers", 0..10, 0),
    Find::new(Bug::JobPaceForgotten, "job-failovers", 0..10, 0),
    Find::new(Bug::StoppedJobGoesOn, "job-failovers", 0..10, 0),
    Find::new(Bug::BegunNodesDropped, "job-failovers", 0..10, 0),
    Find::new(Bug::BootNotAwaited, "rollouts", 0..10, 1),
    Find::new(Bug::VersionSpreads, "rollouts", 0..10, 2),
    Find::new(Bug::QueuedNodesGoOn, "rollouts", 0..10, 2),
    Find::new(Bug::JobChangesVersion, "rollouts", 0..10, 5),
    Find::new(Bug::NoTurns, "two-networks", 0..15, 0),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the bugs that are found quickly. `.ci/nightly` tests all of them.
    #[test]
    fn planted_bugs_are_found_and_none_where_none_is_planted() {
        let mut clean = Clean::new();
        let is_quick = |find: &&Find| find.scenario != "random" && find.seeds.end <= 10;
        let quick: Vec<_> = TABLE.iter().filter(is_quick).collect();
        assert!(quick.len() >= 15);
        for find in quick {
            let (seed, what) = find.again(&mut clean).expect("found");
            println!("{}: seed {seed} of {}: {what}", find.bug.name(), find.scenario);
        }
    }

    #[test]
    fn every_bug_but_one_is_in_the_table() {
        let missing: Vec<_> = Bug::ALL.iter().filter(|bug| TABLE.iter().all(|find| find.bug != **bug)).collect();
        assert_eq!(missing, [&Bug::NoSettling], "R7 cannot be seen while R2 waits");
        for rule in (1..=12).filter(|rule| ![7, 11].contains(rule)) {
            let is_of_rule = |find: &Find| find.bug.name().starts_with(&format!("R{rule}-"));
            assert!(TABLE.iter().any(is_of_rule), "R{rule}");
        }
        assert!(TABLE.iter().filter(|find| !find.bug.name().starts_with('R')).count() >= 14);
    }
}
