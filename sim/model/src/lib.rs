//! The model checker: searches all reachable states of small models of the safety rules, and shows why each rule is
//! needed.
//!
//! With all rules on, a search must visit every state within its bounds and find no violation. With one rule off, it
//! must find the shortest path to a violation. Otherwise the rule would have no effect, or the model would not cover
//! it.

mod epochs;
mod explore;
mod joiners;
mod leases;
mod lock;
mod sites;
mod writes;

use epochs::Epochs;
use explore::{Explored, explore};
use joiners::Joiners;
use leases::{Bounds, Leases, Ticks, Watch};
use lock::Lock;
use sites::{Phase, Sites};
use writes::Writes;

/// A safety rule, or a part of one, that can be disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// R1: a voter has stored the epoch under which it answers.
    StoredEpoch,
    /// R1: an epoch is in force, and the next one possible, once a majority of its voters has stored it.
    InForce,
    /// R1: a voter answers about an epoch only once its record is durable.
    DurableFirst,
    /// R1: a record survives a restart.
    Remembers,
    /// R1: the record contains the accepted roster, not only the promised ballot.
    KeepsAccepted,
    /// R1: an acceptor refuses ballots lower than the one it promised.
    Promises,
    /// R1: a proposer continues with a roster that was accepted before.
    AcceptedFirst,
    /// R1: of several accepted rosters, it continues with the one of the highest ballot.
    HighestFirst,
    /// R1: a decision needs more than half of the voters.
    PaxosMajority,
    /// R1: a restarted proposer never reuses a ballot.
    UniqueBallots,
    /// R2: the next epoch waits for T.
    Spacing,
    /// R3: a joiner is a learner first.
    LearnerFirst,
    /// R3: it gets its vote once it has received all documents.
    ResyncedFirst,
    /// R3: and once its quiet start (R6) is over.
    QuietFirst,
    /// R4: a voter does not confirm a claim on a node that another holder has claimed.
    Exclusive,
    /// R4: a voter accepts one session of a member at a time.
    OneSession,
    /// R4: a request from an older epoch gets no grant.
    OldEpoch,
    /// R5: authority needs more than half of the voters.
    Majority,
    /// R5: a holder only uses answers from its own epoch.
    AnswersOfEpoch,
    /// R5: an answer is valid from when its request was sent.
    CountFromSending,
    /// R5: the margin m for clock errors.
    Margin,
    /// An assumption, not a rule: clock errors are no larger than m covers.
    Drift,
    /// R5, R10: answers to a released claim do not count.
    LateAnswers,
    /// R6: a voter grants nothing for T after its start.
    QuietStart,
    /// R7: new claims wait for T after a voter adopted an epoch.
    Settling,
    /// R13: a majority of the next voters holds what a majority of the present ones held.
    Handover,
    /// R13: the voters' data is read only once R2's wait is over.
    ReadAfterWait,
    /// A command that reads before it writes holds the write lock.
    Lock,
    /// It passes the read barrier after it has taken the lock.
    BarrierUnderLock,
    /// It keeps the lock until a majority has its result.
    HoldUntilConfirmed,
    /// It ends when it loses the lock, even if it could get it back.
    StopOnLoss,
    /// An assumption, not a rule: wall clocks differ by less than the time that the lock takes to change hands.
    WallClocks,
    /// Half of a site's members are a quorum only with the collective's majority.
    TieBreak,
    /// A site takes part in handing its nodes back.
    SiteConsents,
    /// Under a joint roster, a command holds the locks of the collective and of the site.
    BothLocks,
    /// A member outside a site that takes its lock needs the promises of half of its members.
    SitePromises,
    /// It also needs a claim at the voters, which keeps other outsiders away.
    OneOutsider,
    /// An assumption, not a rule: a site that is taken by force is off.
    SiteIsOff,
}

/// One search: a model within its bounds, without some rules.
#[derive(Clone, Copy, Debug)]
struct Check {
    name: &'static str,
    /// A description, in one sentence.
    about: &'static str,
    subject: Subject,
    without: &'static [Rule],
}

#[derive(Clone, Copy, Debug)]
enum Subject {
    Leases(Bounds),
    Epochs(epochs::Bounds),
    /// The voters of each epoch, one bit each.
    Writes(&'static [u8]),
    Joiners,
    Lock(lock::Bounds),
    Sites(sites::Bounds),
}

impl Check {
    const fn model(&self) -> &'static str {
        match self.subject {
            Subject::Leases(_) => "leases",
            Subject::Epochs(_) => "epochs",
            Subject::Writes(_) => "writes",
            Subject::Joiners => "joiners",
            Subject::Lock(_) => "lock",
            Subject::Sites(_) => "sites",
        }
    }

    fn explore(&self) -> Explored {
        let without = self.without;
        match self.subject {
            Subject::Leases(bounds) => explore(&Leases::new(bounds, without), STATES_MAX),
            Subject::Epochs(bounds) => explore(&Epochs::new(bounds, without), STATES_MAX),
            Subject::Writes(rosters) => explore(&Writes { rosters, without }, STATES_MAX),
            Subject::Joiners => explore(&Joiners { without }, STATES_MAX),
            Subject::Lock(bounds) => explore(&Lock { bounds, without }, STATES_MAX),
            Subject::Sites(bounds) => explore(&Sites { bounds, without }, STATES_MAX),
        }
    }
}

const fn leases(name: &'static str, about: &'static str, bounds: Bounds, without: &'static [Rule]) -> Check {
    Check { name, about, subject: Subject::Leases(bounds), without }
}

const fn epochs(name: &'static str, about: &'static str, bounds: epochs::Bounds, without: &'static [Rule]) -> Check {
    Check { name, about, subject: Subject::Epochs(bounds), without }
}

const fn writes(name: &'static str, about: &'static str, rosters: &'static [u8], without: &'static [Rule]) -> Check {
    Check { name, about, subject: Subject::Writes(rosters), without }
}

const fn joiners(name: &'static str, about: &'static str, without: &'static [Rule]) -> Check {
    Check { name, about, subject: Subject::Joiners, without }
}

const fn lock(name: &'static str, about: &'static str, bounds: lock::Bounds, without: &'static [Rule]) -> Check {
    Check { name, about, subject: Subject::Lock(bounds), without }
}

const fn site(name: &'static str, about: &'static str, bounds: sites::Bounds, without: &'static [Rule]) -> Check {
    Check { name, about, subject: Subject::Sites(bounds), without }
}

/// The limit on states. No search below comes near it.
const STATES_MAX: usize = 20_000_000;

const GROW: &[u8] = &[0b00111, 0b01111, 0b11111];
const REPLACE: &[u8] = &[0b00111, 0b01111, 0b01110];
const FOUND: &[u8] = &[0b00001, 0b00011, 0b00111];
const DISSOLVE: &[u8] = &[0b00111, 0b00011, 0b00001];
const SHRINK: &[u8] = &[0b00111, 0b00110, 0b01110];
/// Three voters are replaced by five others, of which three remain.
const WANDER: &[u8] = &[0b00111, 0b01111, 0b11111, 0b11110, 0b11100];
const COME_AND_GO: &[u8] = &[0b00001, 0b00011, 0b00111, 0b00110, 0b01110, 0b01100];

const EPOCHS: Bounds = Bounds {
    rosters: GROW,
    watch: Watch::Claims,
    restarts: 1,
    under_way: 0,
    releases: 0,
    twins: false,
    ticks: Ticks::COARSE,
};
const QUORUMS: Bounds = Bounds { watch: Watch::Quorums, ..EPOCHS };
const MESSAGES: Bounds = Bounds { rosters: &[0b111], under_way: 2, ..EPOCHS };
const FINE: Bounds = Bounds { ticks: Ticks::FINE, ..MESSAGES };
const RELEASES: Bounds = Bounds { releases: 1, ..MESSAGES };
const TWINS: Bounds = Bounds { twins: true, ..MESSAGES };

const RIVALS: epochs::Bounds = epochs::Bounds { acceptors: 3, proposers: 2, rounds: 2, saving: 0, crashes: 0 };
const THREE: epochs::Bounds = epochs::Bounds { proposers: 3, rounds: 1, ..RIVALS };
const FOUR: epochs::Bounds = epochs::Bounds { acceptors: 4, ..RIVALS };
const CRASHES: epochs::Bounds = epochs::Bounds { rounds: 1, saving: 2, crashes: 2, ..RIVALS };

const TWO_HOLDERS: lock::Bounds = lock::Bounds { holders: 2, skewed: false };
const THREE_HOLDERS: lock::Bounds = lock::Bounds { holders: 3, ..TWO_HOLDERS };
const SKEWED: lock::Bounds = lock::Bounds { skewed: true, ..TWO_HOLDERS };

const THERE_AND_BACK: &[Phase] = &[Phase::Collective, Phase::Adding, Phase::Site, Phase::Ending, Phase::Collective];
const ADDED_TWICE: &[Phase] = &[Phase::Collective, Phase::Adding, Phase::Collective, Phase::Adding, Phase::Site];
const ENDED_TWICE: &[Phase] = &[Phase::Site, Phase::Ending, Phase::Site, Phase::Ending, Phase::Collective];
const TAKEN: &[Phase] = &[Phase::Collective, Phase::Adding, Phase::Site, Phase::Forced];
const TAKEN_MIDWAY: &[Phase] = &[Phase::Collective, Phase::Adding, Phase::Site, Phase::Ending, Phase::Forced];
/// One of three voters is a site.
const VOTING_SITE: sites::Bounds = sites::Bounds {
    voters: 0b111,
    site: 0b100,
    holders: [0, 2],
    phases: THERE_AND_BACK,
    watch: sites::Watch::Managers,
    restarts: 1,
};
const BRANCH: sites::Bounds = sites::Bounds { site: 0b1000, holders: [0, 3], ..VOTING_SITE };
const PAIR: sites::Bounds = sites::Bounds { site: 0b11000, holders: [3, 4], restarts: 0, ..VOTING_SITE };
const TRIO: sites::Bounds = sites::Bounds { site: 0b11100, holders: [0, 4], ..PAIR };
const FORCED: sites::Bounds = sites::Bounds { phases: TAKEN, ..BRANCH };
const SITE_LOCKS: sites::Bounds = sites::Bounds { watch: sites::Watch::Locks, restarts: 0, ..VOTING_SITE };
const PAIR_LOCKS: sites::Bounds = sites::Bounds { voters: 0b1, site: 0b110, ..SITE_LOCKS };
const SITE_WRITES: sites::Bounds = sites::Bounds { watch: sites::Watch::Writes, ..SITE_LOCKS };
const PAIR_WRITES: sites::Bounds = sites::Bounds { voters: 0b1, site: 0b110, ..SITE_WRITES };

/// The searches with all rules on.
const CHECKS: &[Check] = &[
    leases("grow", "Claims of two holders while three voters become four, then five.", EPOCHS, &[]),
    leases("replace", "Claims while a voter is added, then another one removed.", EPOCHS.among(REPLACE), &[]),
    leases("shrink", "Claims while a voter is removed, then another one added.", EPOCHS.among(SHRINK), &[]),
    leases("quorums-grow", "Quorum while three voters become four, then five.", QUORUMS, &[]),
    leases("quorums-replace", "Quorum while a voter is added, then another one removed.", QUORUMS.among(REPLACE), &[]),
    leases("quorums-shrink", "Quorum while a voter is removed, then another one added.", QUORUMS.among(SHRINK), &[]),
    leases("quorums-found", "Quorum while one voter becomes three.", QUORUMS.among(FOUND), &[]),
    leases("quorums-dissolve", "Quorum while three voters become one.", QUORUMS.among(DISSOLVE), &[]),
    leases("messages", "Claims with requests and answers that are late, lost, copied and overtaken.", FINE, &[]),
    leases("releases", "The same, while a holder gives the node up and wants it again.", RELEASES, &[]),
    leases("twins", "Two sessions of one member, as of a cloned machine.", Bounds { releases: 1, ..TWINS }, &[]),
    leases("hasty-epochs", "R7 alone: claims while epochs do not wait for one another (R2).", EPOCHS, &[Rule::Spacing]),
    epochs("rivals", "Two proposers with two ballots each and three voters.", RIVALS, &[]),
    epochs("three-rivals", "Three proposers and three voters.", THREE, &[]),
    epochs("four-voters", "Two proposers with two ballots each and four voters.", FOUR, &[]),
    epochs("crashes", "Two proposers and three voters whose disks are slow, and who crash.", CRASHES, &[]),
    writes("wander", "A write while three voters become five, then three others.", WANDER, &[]),
    writes("come-and-go", "A write while voters are added and removed in turn.", COME_AND_GO, &[]),
    joiners("joiners", "One voter lets four others in, whenever each is ready.", &[]),
    lock(
        "three-holders",
        "Three members add to a list under the lock, which each may lose at any step.",
        THREE_HOLDERS,
        &[],
    ),
    lock("skewed-clocks", "Two members do so, and their wall clocks differ by any amount.", SKEWED, &[]),
    site("voting-site", "A node goes to one of three voters and back, while a member restarts.", VOTING_SITE, &[]),
    site("branch", "The same with a member that has no vote.", BRANCH, &[]),
    site("pair", "A node goes to a site of two members and back.", PAIR, &[]),
    site("trio", "The same with three members, one of which votes.", TRIO, &[]),
    site(
        "added-twice",
        "Adding a site falls back, and is repeated.",
        sites::Bounds { phases: ADDED_TWICE, ..BRANCH },
        &[],
    ),
    site(
        "ended-twice",
        "Ending a site falls back, and is repeated.",
        sites::Bounds { phases: ENDED_TWICE, ..BRANCH },
        &[],
    ),
    site("forced", "A site is taken by force.", FORCED, &[]),
    site("forced-midway", "The same while it ends.", sites::Bounds { phases: TAKEN_MIDWAY, ..VOTING_SITE }, &[]),
    site("two-locks", "The write locks while a node goes to a site and back.", SITE_LOCKS, &[]),
    site("pair-locks", "The same with a site of two members.", PAIR_LOCKS, &[]),
    site("moving-write", "A write while a node goes to a site and back.", SITE_WRITES, &[]),
    site("pair-write", "The same with a site of two members.", PAIR_WRITES, &[]),
    site(
        "forced-write",
        "A write while a site is taken by force.",
        sites::Bounds { phases: TAKEN_MIDWAY, ..SITE_WRITES },
        &[],
    ),
];

/// The searches with one rule off.
const ABLATIONS: &[Check] = &[
    epochs("R1-durable", "A voter answers before its record is durable.", CRASHES, &[Rule::DurableFirst]),
    epochs("R1-remembers", "A voter that crashed has an empty record.", CRASHES, &[Rule::Remembers]),
    epochs("R1-accepted", "A voter that crashed knows only what it promised.", CRASHES, &[Rule::KeepsAccepted]),
    epochs("R1-promises", "A voter takes lower ballots than it promised.", RIVALS, &[Rule::Promises]),
    epochs("R1-own-first", "A proposer ignores what was accepted before.", RIVALS, &[Rule::AcceptedFirst]),
    epochs("R1-highest", "A proposer goes on with the lowest ballot it hears of.", RIVALS, &[Rule::HighestFirst]),
    epochs("R1-majority", "Half of the voters decide.", FOUR, &[Rule::PaxosMajority]),
    epochs("R1-ballots", "A proposer that restarted uses a ballot again.", CRASHES, &[Rule::UniqueBallots]),
    leases("R1-stored", "A voter answers under an epoch that it has not stored.", QUORUMS, &[Rule::StoredEpoch]),
    leases("R1-in-force", "The next epoch does not wait for this one to be stored.", QUORUMS, &[Rule::InForce]),
    leases("R2-one-at-a-time", "Two voters are added at once.", QUORUMS.among(&[0b00111, 0b11111]), &[]),
    leases("R2-wait", "The next epoch does not wait for older grants to expire.", QUORUMS, &[Rule::Spacing]),
    joiners("R3-learner", "A joiner may vote as soon as it is let in.", &[Rule::LearnerFirst]),
    joiners("R3-resynced", "A joiner may vote before it has all documents.", &[Rule::ResyncedFirst]),
    joiners("R3-quiet-start", "A joiner may vote in its quiet start.", &[Rule::QuietFirst]),
    leases("R4-exclusive", "A voter confirms a claim that another holder has.", MESSAGES, &[Rule::Exclusive]),
    leases("R4-one-session", "A second session of a member takes the place of the first.", TWINS, &[Rule::OneSession]),
    leases("R4-old-epoch", "A voter grants who shows an older epoch.", QUORUMS, &[Rule::OldEpoch]),
    leases("R5-majority", "Half of the voters is enough.", MESSAGES.among(&[0b1111]), &[Rule::Majority]),
    leases("R5-epoch", "Answers of an older epoch go on to count.", QUORUMS, &[Rule::AnswersOfEpoch]),
    leases("R5-sending", "An answer counts from when it came.", MESSAGES, &[Rule::CountFromSending]),
    leases("R5-margin", "A holder uses T, not T(1-m).", FINE, &[Rule::Margin]),
    leases("R5-drift", "Clocks are twice as wrong as the margin covers.", FINE, &[Rule::Drift]),
    leases("R5-late", "Answers to a claim that was given up count.", RELEASES, &[Rule::LateAnswers]),
    leases("R6-quiet-start", "A voter grants as soon as it starts.", MESSAGES, &[Rule::QuietStart]),
    // R2's wait is off as well, because it hides the effect of R7.
    leases("R7-settling", "Claims do not wait after a new epoch.", EPOCHS, &[Rule::Settling, Rule::Spacing]),
    writes("R13-handover", "A vote moves whatever the next voters hold.", WANDER, &[Rule::Handover]),
    writes("R13-after-wait", "The voters are read before R2's wait is over.", WANDER, &[Rule::ReadAfterWait]),
    lock("lock-off", "Commands read and write without the lock.", TWO_HOLDERS, &[Rule::Lock]),
    lock("lock-barrier", "A holder plans without the read barrier.", TWO_HOLDERS, &[Rule::BarrierUnderLock]),
    lock(
        "lock-release",
        "A holder releases before a majority has its result.",
        TWO_HOLDERS,
        &[Rule::HoldUntilConfirmed],
    ),
    lock("lock-lost", "A holder continues when it gets a lost lock back.", TWO_HOLDERS, &[Rule::StopOnLoss]),
    lock("lock-clocks", "The wall clock of a deposed holder is far ahead.", TWO_HOLDERS, &[Rule::WallClocks]),
    site(
        "site-joint",
        "A node goes to a site without a joint roster.",
        sites::Bounds { phases: &[Phase::Collective, Phase::Site], ..BRANCH },
        &[],
    ),
    site("site-wait", "The joint roster ends before older grants have expired.", BRANCH, &[Rule::Spacing]),
    site("site-consent", "The collective takes a node back without the site.", BRANCH, &[Rule::SiteConsents]),
    site(
        "site-direction",
        "Ending a site falls back to the collective.",
        sites::Bounds { phases: &[Phase::Site, Phase::Adding, Phase::Collective], ..BRANCH },
        &[],
    ),
    site("site-data", "The data does not move with the node.", SITE_WRITES, &[Rule::Handover]),
    site("site-half", "Half of a site is a quorum.", PAIR, &[Rule::TieBreak]),
    site(
        "site-restart",
        "A member of a site grants as soon as it starts.",
        sites::Bounds { phases: &[Phase::Site], ..BRANCH },
        &[Rule::QuietStart],
    ),
    site("site-locks", "Under a joint roster, the collective's lock is enough.", SITE_LOCKS, &[Rule::BothLocks]),
    site(
        "site-unasked",
        "A site's lock is taken from outside without its promises.",
        PAIR_LOCKS,
        &[Rule::SitePromises],
    ),
    site("site-outsiders", "The promises of a site are enough for its lock.", PAIR_LOCKS, &[Rule::OneOutsider]),
    site(
        "site-force-wait",
        "Claims do not wait after force.",
        sites::Bounds { holders: [0, 1], ..FORCED },
        &[Rule::Settling],
    ),
    site("site-not-off", "A site that is taken by force still runs.", FORCED, &[Rule::SiteIsOff]),
];

/// Returns how many of these voters are a majority.
const fn majority(voters: u32) -> u32 {
    voters / 2 + 1
}

/// Runs the searches of one model or of all models, or those with a rule off, and prints the results. Returns whether
/// each had the expected result.
///
/// `without` is the number of a rule (`R5`) or the name of one of its parts (`R5-margin`).
///
/// # Errors
/// Fails if no search matches.
pub fn run(model: Option<&str>, without: Option<&str>) -> anyhow::Result<bool> {
    // R14, the read barrier, is part of the model of the lock. Its own model and rules keep their names as aliases.
    let model = if model == Some("above") { Some("lock") } else { model };
    let without = without.map(|rule| if rule.starts_with("R14") { "lock-barrier" } else { rule });
    let is_asked = |check: &&Check| {
        let is_of_rule = |rule: &str| check.name == rule || check.name.split('-').next() == Some(rule);
        model.is_none_or(|model| check.model() == model) && without.is_none_or(is_of_rule)
    };
    let (checks, is_off) = if without.is_some() { (ABLATIONS, true) } else { (CHECKS, false) };
    let mut checks = checks.iter().filter(is_asked).peekable();
    anyhow::ensure!(checks.peek().is_some(), "there is no such model or rule; the rules are {}", rules().join(", "));
    let mut has_passed = true;
    for check in checks {
        let explored = check.explore();
        println!("{:18} {}", check.name, check.about);
        println!("{:18} {}", "", explored);
        match &explored.counterexample {
            Some(counterexample) => println!("{counterexample}"),
            None if is_off => println!("{:18} NO COUNTEREXAMPLE", ""),
            None => {}
        }
        let is_expected = explored.counterexample.is_some() == is_off && (is_off || explored.is_complete);
        has_passed &= is_expected;
    }
    Ok(has_passed)
}

/// Returns the names of the rules that can be disabled.
fn rules() -> Vec<&'static str> {
    ABLATIONS.iter().map(|check| check.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches with more than 200,000 states, which only `.ci/nightly` runs. The shorter ones cover the same rules.
    const LONG: [&str; 7] = ["grow", "replace", "shrink", "messages", "hasty-epochs", "crashes", "quorums-grow"];

    #[test]
    #[ignore = "second tier"]
    fn heavy_no_reachable_state_violates_an_invariant() {
        assert!(LONG.iter().all(|long| CHECKS.iter().any(|check| check.name == *long)));
        for check in CHECKS.iter().filter(|check| !LONG.contains(&check.name)) {
            let explored = check.explore();
            println!("{}: {explored}", check.name);
            assert_eq!(explored.counterexample, None, "{}", check.name);
            assert!(explored.is_complete && explored.states > 500, "{}: {explored}", check.name);
        }
    }

    #[test]
    #[ignore = "second tier"]
    fn heavy_disabling_any_rule_yields_a_counterexample() {
        for check in ABLATIONS {
            let counterexample = check.explore().counterexample;
            let counterexample = counterexample.unwrap_or_else(|| panic!("{} does nothing", check.name));
            assert!(counterexample.steps.len() >= 2, "{}: {counterexample}", check.name);
        }
        for rule in ["R1", "R2", "R3", "R4", "R5", "R6", "R7", "R13", "lock", "site"] {
            assert!(rules().iter().any(|name| name.starts_with(rule)), "{rule} is never off");
        }
    }
}
