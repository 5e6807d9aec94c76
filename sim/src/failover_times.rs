//! Measures failure detection and failover times over many seeds.
//!
//! Each seed runs its own collective, restored from prepared disks, with random clocks, delays and fsync times. A fault
//! or another change happens at a random time, and the result is the time until every affected member knows. All
//! checkers run as well. Results are in true simulated time, at a resolution of ten milliseconds.

use std::sync::Mutex;

use collective_core::event::Event;
use collective_protocols::liveness::Liveness;

use crate::fault::{Kind, MS, SECOND};
use crate::host::Death;
use crate::mix::Purpose;
use crate::runner::{Options, Platform as _, Runner, View as _};
use crate::scenario::Scenario;
use crate::sweep::each_seed;
use crate::world::{Cores, World};

/// The resolution of the measurement.
const STEP: u64 = 10 * MS;
/// The time after which the result counts as never.
const GIVE_UP: u64 = 120 * SECOND;
/// The number of voters in a collective that is too large for all members to vote.
const ELECTED: usize = 5;
/// The largest number of members of which all vote.
const ALL_VOTE_MAX: usize = 10;

/// One measurement.
#[derive(Clone, Copy)]
struct Figure {
    /// What is measured, in a few words.
    about: &'static str,
    members: usize,
    /// How many of a thousand datagrams are lost.
    loss: u64,
    nodes: usize,
    /// Causes the change, and returns how long it took in nanoseconds, or `None` after [`GIVE_UP`].
    measure: fn(&mut World) -> Option<u64>,
    /// The goals for the median and the 99th percentile, in seconds.
    goal: (Option<f64>, Option<f64>),
    /// The divisor of the number of seeds. Slow measurements run fewer seeds.
    share: u64,
}

impl Figure {
    const fn new(about: &'static str, members: usize, measure: fn(&mut World) -> Option<u64>) -> Self {
        Self { about, members, loss: 0, nodes: 0, measure, goal: (None, None), share: 1 }
    }

    const fn goal(self, median: f64, p99: f64) -> Self {
        Self { goal: (Some(median), Some(p99)), ..self }
    }

    const fn most(self, p99: f64) -> Self {
        Self { goal: (None, Some(p99)), ..self }
    }

    const fn loss(self, loss: u64) -> Self {
        Self { loss, ..self }
    }

    const fn nodes(self, nodes: usize) -> Self {
        Self { nodes, ..self }
    }

    const fn share(self, share: u64) -> Self {
        Self { share, ..self }
    }
}

/// The goals of a collective with the profile `lan`, where T is 2 s.
const FIGURES: &[Figure] = &[
    Figure::new("crash seen by every live member", 3, crash_seen).goal(4.0, 6.0),
    Figure::new("crash seen by every live member", 10, crash_seen).goal(4.0, 6.0),
    Figure::new("crash seen by every live member", 100, crash_seen).goal(6.0, 10.0).share(50),
    Figure::new("crash seen, 10 % loss", 3, crash_seen).loss(100).most(12.0),
    Figure::new("crash seen, 10 % loss", 10, crash_seen).loss(100).most(12.0),
    Figure::new("absence seen after a cold start", 3, absence_seen).most(4.0),
    Figure::new("late starters seen alive by all", 3, late_start_seen).most(3.0),
    Figure::new("partition seen by the smaller side", 3, partition_seen).most(6.0),
    Figure::new("partition seen by the smaller side", 10, partition_seen).most(8.0),
    Figure::new("partition seen by the smaller side", 50, partition_seen).most(12.0).share(50),
    Figure::new("first false death in 300 s, 10 % loss", 3, false_death).loss(100),
    Figure::new("first false death in 300 s, 10 % loss", 10, false_death).loss(100).share(10),
    Figure::new("first false death, one link dead", 3, false_death_by_link),
    Figure::new("first false death, one link dead", 10, false_death_by_link).share(10),
    Figure::new("first false death, a pause of 1.5 s", 3, false_death_by_pause),
    Figure::new("first blame by who was paused for 20 s", 3, blame_after_pause),
    Figure::new("leaving seen by all", 3, leave_seen).most(1.5),
    Figure::new("leaving seen by all", 10, leave_seen).most(1.5),
    Figure::new("restart seen alive by all", 3, restart_seen).most(3.0),
    Figure::new("restart seen alive by all", 10, restart_seen).most(3.0),
    Figure::new("restart at a new address seen alive by all", 3, moved_seen).most(3.0),
    Figure::new("whole again after 30 s of partition", 5, |world| whole_again(world, 30 * SECOND)).goal(2.0, 10.0),
    Figure::new("whole again after an hour", 5, |world| whole_again(world, 3_600 * SECOND)).goal(2.0, 10.0).share(100),
    Figure::new("whole again after a day", 3, |world| whole_again(world, 86_400 * SECOND)).goal(2.0, 10.0).share(500),
    Figure::new("whole again after 30 days", 3, |world| whole_again(world, 30 * 86_400 * SECOND))
        .goal(2.0, 10.0)
        .share(1_000),
    Figure::new("lock-down of whoever is cut off", 3, lock_down).most(2.0),
    Figure::new("lock-down of whoever is cut off", 5, lock_down).most(2.0),
    Figure::new("takeover after a kill", 5, taken_over_after_kill).nodes(20).goal(2.5, 3.0),
    Figure::new("takeover after a host vanished", 5, taken_over_after_cut).nodes(20).goal(2.5, 3.0),
    Figure::new("takeover after a clean stop", 5, taken_over_after_stop).nodes(20).most(0.5),
    Figure::new("needless move when a member returns", 5, moved_on_return).nodes(20),
];

/// The results of one measurement.
struct Answers {
    /// The durations in seconds, each with its seed, shortest first.
    took: Vec<(f64, u64)>,
    /// The number of seeds in which the expected state was never reached.
    never: usize,
    /// The first violation, with its seed.
    violated: Option<(u64, String)>,
}

/// Runs all measurements, or those whose description and number of members contain `only`, and prints a table. Returns
/// the exit code.
pub(crate) fn measure(seeds: (u64, u64), jobs: usize, only: Option<&str>) -> u8 {
    println!(
        "{:44} {:>7} {:>6} {:>7} {:>7} {:>7} {:>7} {:>6}  goal",
        "seconds until", "members", "seeds", "median", "p99", "worst", "seed", "never"
    );
    let mut exit = 0;
    let is_wanted =
        |figure: &&Figure| only.is_none_or(|only| format!("{} {}", figure.about, figure.members).contains(only));
    for figure in FIGURES.iter().filter(is_wanted) {
        let (from, to) = seeds;
        let to = from + ((to - from) / figure.share).max(1);
        let answers = ask(figure, (from, to), jobs);
        println!("{}", line(figure, &answers, to - from));
        if let Some((seed, what)) = answers.violated {
            println!("  seed {seed}: {what}");
            exit = crate::check::Rule::OneManager.exit();
        }
    }
    exit
}

fn line(figure: &Figure, answers: &Answers, seeds: u64) -> String {
    let at = |share: f64| {
        let index = ((answers.took.len() as f64 * share).ceil() as usize).clamp(1, answers.took.len().max(1)) - 1;
        answers.took.get(index).map(|(took, _)| *took)
    };
    let tell = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.2}"));
    let (median, p99) = (at(0.5), at(0.99));
    let is_over =
        |value: Option<f64>, goal: Option<f64>| goal.is_some_and(|goal| value.is_none_or(|value| value > goal));
    let goal = match figure.goal {
        // A measurement without a goal must never have a result.
        (_, None) => format!("never: {}", if answers.took.is_empty() { "met" } else { "MISSED" }),
        (of_median, of_p99) => {
            let words = [("median", of_median), ("p99", of_p99)];
            let words: Vec<_> =
                words.iter().filter_map(|(name, goal)| goal.map(|goal| format!("{name} {goal:.1}"))).collect();
            let is_missed = is_over(median, of_median) || is_over(p99, of_p99) || answers.never > 0;
            format!("{}: {}", words.join(", "), if is_missed { "MISSED" } else { "met" })
        }
    };
    let (median, p99, worst) = (tell(median), tell(p99), tell(at(1.0)));
    let seed = answers.took.last().map_or_else(|| "-".to_owned(), |(_, seed)| seed.to_string());
    let (about, members, never) = (figure.about, figure.members, answers.never);
    format!("{about:44} {members:>7} {seeds:>6} {median:>7} {p99:>7} {worst:>7} {seed:>7} {never:>6}  {goal}")
}

fn ask(figure: &Figure, seeds: (u64, u64), jobs: usize) -> Answers {
    let answers = Mutex::new(Answers { took: Vec::new(), never: 0, violated: None });
    each_seed(seeds, jobs, |seed| {
        let answer = one(figure, seed);
        let Ok(mut answers) = answers.lock() else { return false };
        match answer {
            Ok(Some(took)) => answers.took.push((took as f64 / 1e9, seed)),
            Ok(None) => answers.never += 1,
            Err(what) => drop(answers.violated.get_or_insert((seed, what))),
        }
        true
    });
    let mut answers = answers.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    answers.took.sort_by(|(one, _), (other, _)| one.total_cmp(other));
    answers
}

/// Measures one seed.
///
/// # Errors
/// Returns the first violation of any rule.
fn one(figure: &Figure, seed: u64) -> Result<Option<u64>, String> {
    let voters = if figure.members <= ALL_VOTE_MAX { figure.members } else { ELECTED };
    let mut scenario = Scenario::new("figures", figure.members);
    (scenario.mesh.restored, scenario.mesh.nodes, scenario.net.loss) = (Some(voters), figure.nodes, figure.loss);
    let cores = Cores::new(&scenario, seed, &Options::default());
    cores.run(async {
        let runner = Runner(cores.clone());
        runner.assemble(figure.members, Some(voters)).await?;
        if figure.nodes > 0 { runner.define_nodes(&scenario).await } else { Ok(()) }
    })?;
    let world = &mut *cores.lock();
    // Starts at a random point within the rounds of probes, leases and gossip.
    let moment = world.run.mix.range(Purpose::Faults, 0, 10_000, 20_000);
    world.run_until(world.time + moment * MS);
    let took = (figure.measure)(world);
    match world.run.checker.violations.first() {
        Some(violation) => Err(violation.to_string()),
        None => Ok(took),
    }
}

impl World {
    /// Draws a random member.
    fn somebody(&self) -> usize {
        self.run.mix.bits(Purpose::Faults, 1) as usize % self.hosts.len()
    }

    /// Returns how long it takes until a condition holds, or `None` if that takes longer than `most` or a rule is
    /// violated.
    fn until(&mut self, most: u64, is_so: impl Fn(&Self) -> bool) -> Option<u64> {
        let began = self.time;
        while !is_so(self) {
            if self.time - began >= most || !self.run.checker.violations.is_empty() {
                return None;
            }
            self.run_until(self.time + STEP);
        }
        Some(self.time - began)
    }

    /// Returns whether a member sees another one in one of these states.
    fn believes(&self, at: usize, other: usize, states: &[Liveness]) -> bool {
        let core = self.hosts[at].core.as_ref();
        let state = self.id(other).and_then(|id| core?.view().believes(id));
        state.is_some_and(|state| states.contains(&state))
    }

    /// Returns whether each of `those` members sees each of `these` in one of these states.
    fn all_believe(&self, those: &[usize], these: &[usize], states: &[Liveness]) -> bool {
        those.iter().all(|at| these.iter().filter(|other| *other != at).all(|other| self.believes(*at, *other, states)))
    }

    /// Returns whether one of these members considers another one gone.
    fn blames(&self, those: &[usize]) -> bool {
        those.iter().any(|at| (0..self.hosts.len()).any(|other| self.believes(*at, other, GONE)))
    }

    /// Pauses a member while something is done.
    fn paused<T>(&mut self, at: usize, meanwhile: impl FnOnce(&mut Self) -> T) -> T {
        self.run.held[at].pauses += 1;
        let done = meanwhile(self);
        self.run.held[at].pauses -= 1;
        self.handle_waiting(at);
        done
    }

    fn everybody_but(&self, gone: usize) -> Vec<usize> {
        (0..self.hosts.len()).filter(|at| *at != gone).collect()
    }

    fn everybody(&self) -> Vec<usize> {
        (0..self.hosts.len()).collect()
    }

    fn cut(&mut self, kind: Kind) {
        self.run.active.begin(0, self.time, None, kind);
    }

    /// Returns whether all members are seated, hold equal data, and see all others alive.
    fn is_whole(&self) -> bool {
        let all = self.everybody();
        let data = |at: usize| {
            self.hosts[at].core.as_ref().map(|core| (core.view().documents().root(), core.view().roster().version))
        };
        all.iter().all(|at| self.is_seated(*at) && data(*at) == data(0))
            && self.all_believe(&all, &all, &[Liveness::Alive])
    }

    /// Returns a member that acts for some nodes, and these nodes.
    fn holder(&self) -> Option<(usize, Vec<usize>)> {
        let holds =
            |at: usize| (0..self.run.nodes.len()).filter(|node| self.acts(at, &self.run.nodes[*node].0)).collect();
        let first = self.somebody();
        let holders = (0..self.hosts.len()).map(|k| (first + k) % self.hosts.len()).map(|at| (at, holds(at)));
        holders.into_iter().find(|(_, nodes): &(usize, Vec<usize>)| !nodes.is_empty())
    }

    /// Returns how long it takes until other members act for all of these nodes.
    fn taken_over(&mut self, gone: usize, nodes: &[usize]) -> Option<u64> {
        let others = self.everybody_but(gone);
        let is_taken = |world: &Self, node: usize| others.iter().any(|at| world.acts(*at, &world.run.nodes[node].0));
        self.until(GIVE_UP, |world| nodes.iter().all(|node| is_taken(world, *node)))
    }
}

const GONE: &[Liveness] = &[Liveness::Down, Liveness::Left];

fn crash_seen(world: &mut World) -> Option<u64> {
    let gone = world.somebody();
    world.die(gone, Death::Killed);
    let others = world.everybody_but(gone);
    world.until(GIVE_UP, |world| world.all_believe(&others, &[gone], GONE))
}

/// All members were down, and one stays so.
fn absence_seen(world: &mut World) -> Option<u64> {
    let gone = world.somebody();
    let others = world.everybody_but(gone);
    world.everybody().into_iter().for_each(|at| world.die(at, Death::Killed));
    others.iter().for_each(|at| world.boot(*at));
    let took = world.until(GIVE_UP, |world| world.all_believe(&others, &[gone], GONE));
    if world.all_believe(&others, &others, &[Liveness::Alive]) { took } else { None }
}

/// All members were down, and start eight seconds apart.
fn late_start_seen(world: &mut World) -> Option<u64> {
    let all = world.everybody();
    all.iter().for_each(|at| world.die(*at, Death::Killed));
    for at in &all {
        world.run_until(world.time + 8 * SECOND);
        world.boot(*at);
    }
    world.until(GIVE_UP, |world| world.all_believe(&all, &all, &[Liveness::Alive]))
}

fn partition_seen(world: &mut World) -> Option<u64> {
    let members = world.hosts.len();
    let first = world.somebody();
    // The voters of a large collective are its first members. The smaller side has a minority of them.
    let small: Vec<_> = (0..(members - 1) / 2).map(|k| (first + 2 * k) % members).collect();
    let large: Vec<_> = (0..members).filter(|at| !small.contains(at)).collect();
    world.cut(Kind::Split(vec![small.clone(), large.clone()]));
    world.until(GIVE_UP, |world| world.all_believe(&small, &large, GONE))
}

fn false_death(world: &mut World) -> Option<u64> {
    world.until(300 * SECOND, |world| world.blames(&world.everybody()))
}

/// The others still reach both members. In half of the runs, one direction works.
fn false_death_by_link(world: &mut World) -> Option<u64> {
    let from = world.somebody();
    let to = (from + 1) % world.hosts.len();
    world.cut(if from.is_multiple_of(2) { Kind::Link(from, to) } else { Kind::OneWay { from, to } });
    world.until(GIVE_UP, |world| world.blames(&world.everybody()))
}

fn false_death_by_pause(world: &mut World) -> Option<u64> {
    let paused = world.somebody();
    let is_blamed = |world: &World| world.blames(&world.everybody());
    world.paused(paused, |world| world.until(1_500 * MS, is_blamed)).or_else(|| world.until(10 * SECOND, is_blamed))
}

fn blame_after_pause(world: &mut World) -> Option<u64> {
    let paused = world.somebody();
    world.paused(paused, |world| world.run_until(world.time + 20 * SECOND));
    world.until(10 * SECOND, |world| world.blames(&[paused]))
}

fn leave_seen(world: &mut World) -> Option<u64> {
    let gone = world.somebody();
    world.handle(gone, Event::Stop);
    let others = world.everybody_but(gone);
    world.until(GIVE_UP, |world| world.all_believe(&others, &[gone], GONE))
}

fn restart_seen(world: &mut World) -> Option<u64> {
    come_back(world, |_, _| {})
}

fn moved_seen(world: &mut World) -> Option<u64> {
    come_back(world, |world, at| {
        let address = &mut world.hosts[at].address;
        address.set_port(address.port() ^ 1);
    })
}

fn come_back(world: &mut World, meanwhile: fn(&mut World, usize)) -> Option<u64> {
    let gone = world.somebody();
    let others = world.everybody_but(gone);
    world.die(gone, Death::Killed);
    world.until(GIVE_UP, |world| world.all_believe(&others, &[gone], GONE))?;
    meanwhile(world, gone);
    world.boot(gone);
    world.until(GIVE_UP, |world| world.all_believe(&others, &[gone], &[Liveness::Alive]))
}

fn whole_again(world: &mut World, after: u64) -> Option<u64> {
    let alone = world.somebody();
    world.cut(Kind::Isolate(alone));
    world.run_until(world.time + after);
    world.run.active.end(0);
    world.until(GIVE_UP, World::is_whole)
}

fn lock_down(world: &mut World) -> Option<u64> {
    let alone = world.somebody();
    world.cut(Kind::Isolate(alone));
    world.until(GIVE_UP, |world| !world.is_quorate(alone))
}

fn taken_over_after_kill(world: &mut World) -> Option<u64> {
    let (gone, nodes) = world.holder()?;
    world.die(gone, Death::Killed);
    world.taken_over(gone, &nodes)
}

fn taken_over_after_cut(world: &mut World) -> Option<u64> {
    let (gone, nodes) = world.holder()?;
    world.cut(Kind::Isolate(gone));
    world.taken_over(gone, &nodes)
}

fn taken_over_after_stop(world: &mut World) -> Option<u64> {
    let (gone, nodes) = world.holder()?;
    world.handle(gone, Event::Stop);
    world.taken_over(gone, &nodes)
}

/// Returns how long it takes until a node changes its manager after a member returned. This should never happen.
fn moved_on_return(world: &mut World) -> Option<u64> {
    let (gone, nodes) = world.holder()?;
    world.die(gone, Death::Killed);
    world.taken_over(gone, &nodes)?;
    let before = world.managers_now();
    world.boot(gone);
    let has_moved = |now: &Option<usize>, before: &Option<usize>| now.is_some() && before.is_some() && now != before;
    world.until(60 * SECOND, |world| {
        world.managers_now().values().zip(before.values()).any(|(now, before)| has_moved(now, before))
    })
}
