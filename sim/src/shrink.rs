//! Shrinking: finds the smallest scenario that still violates the same rule.
//!
//! Every random draw is a function of seed, purpose and number, so removing one part does not change the others. First,
//! faults are removed by delta debugging (Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input",
//! 2002). Then everything else is reduced, round by round, until nothing more can be reduced or the time is up.

use std::time::{Duration, Instant};

use crate::case::Case;
use crate::check::Rule;
use crate::fault::{Fate, Fault, Kind, MS};
use crate::run::run;
use crate::scenario::Scenario;
use crate::workload::Load;

struct Shrinker {
    seed: u64,
    rule: Rule,
    until: Instant,
    runs: usize,
}

/// Shrinks a scenario that violates a rule with this seed, for at most `budget`. Returns the smallest case, and what
/// became of the scenario.
pub(crate) fn shrink(scenario: &Scenario, seed: u64, rule: Rule, budget: Duration) -> (Case, String) {
    let began = Instant::now();
    let mut shrinker = Shrinker { seed, rule, until: began + budget, runs: 0 };
    let mut least = scenario.expanded(seed);
    let faults = least.faults.len();
    loop {
        let before = least.clone();
        shrinker.end_early(&mut least);
        // Reductions that make later runs cheaper come first.
        shrinker.lighten(&mut least);
        shrinker.thin_out(&mut least);
        shrinker.fewer_members(&mut least);
        shrinker.simplify(&mut least);
        shrinker.shorten(&mut least);
        if least == before || shrinker.is_late() {
            break;
        }
    }
    let (runs, took_s) = (shrinker.runs, began.elapsed().as_secs_f64());
    let cut_short = if shrinker.is_late() { ", then the time was up" } else { "" };
    let (members, load_s) = (least.joined(), least.workload.window_ms as f64 / 1e3);
    let mut summary = format!("shrunk in {runs} runs, {took_s:.1} s{cut_short}, to {members} members, ");
    summary += &format!("{load_s:.1} virtual s of load and, of {faults} faults, {}:", least.faults.len());
    least.faults.iter().for_each(|fault| summary += &format!("\n  {fault}"));
    (Case::new(&least, &run(&least, seed, false)), summary)
}

impl Shrinker {
    fn is_late(&self) -> bool {
        Instant::now() >= self.until
    }

    /// Keeps a smaller scenario if it still fails in the same way. Returns whether it does.
    fn takes(&mut self, least: &mut Scenario, smaller: Scenario) -> bool {
        if smaller == *least || self.is_late() {
            return false;
        }
        self.runs += 1;
        let fails = run(&smaller, self.seed, false).first == Some(self.rule);
        if fails {
            *least = smaller;
        }
        fails
    }

    /// Ends load and faults at the time of the violation.
    fn end_early(&mut self, least: &mut Scenario) {
        self.runs += 1;
        let Some(violated_ms) = run(least, self.seed, false).violated_ms else { return };
        let window_ms = (violated_ms + 1).min(least.workload.window_ms);
        let begun = |fault: &&Fault| fault.at < window_ms * MS;
        let faults = least.faults.iter().filter(begun).cloned().collect();
        let steps = least.steps.iter().filter(|step| step.at_ms <= window_ms).cloned().collect();
        let workload = Load { window_ms, ..least.workload };
        self.takes(least, Scenario { workload, faults, steps, ..least.clone() });
    }

    /// Removes as many faults as possible: first halves, then smaller parts.
    fn thin_out(&mut self, least: &mut Scenario) {
        if self.takes(least, Scenario { faults: Vec::new(), ..least.clone() }) {
            return;
        }
        let mut part = least.faults.len().div_ceil(2);
        while part > 0 && !self.is_late() {
            let mut from = 0;
            while from < least.faults.len() {
                let mut faults = least.faults.clone();
                faults.drain(from..(from + part).min(least.faults.len()));
                if !self.takes(least, Scenario { faults, ..least.clone() }) {
                    from += part;
                }
            }
            part /= 2;
        }
    }

    /// Removes load, clock drift and other settings that may not be needed.
    fn lighten(&mut self, least: &mut Scenario) {
        let tries: [fn(&mut Scenario); 11] = [
            |scenario| scenario.workload.churn = false,
            |scenario| scenario.workload.actions_every_ms = 0,
            |scenario| scenario.workload.moves = false,
            |scenario| scenario.workload.every_ms = 0,
            |scenario| scenario.workload.clients_every_ms = 0,
            |scenario| scenario.workload.commands_every_ms = 0,
            |scenario| scenario.steps.clear(),
            |scenario| scenario.clock.drift_ppm = vec![0; scenario.machines()],
            |scenario| scenario.mesh.nodes = scenario.mesh.nodes.min(1),
            |scenario| scenario.mesh.nodes = scenario.mesh.nodes.div_ceil(2),
            |scenario| scenario.expect.seen.clear(),
        ];
        for lighter in tries {
            let mut smaller = least.clone();
            lighter(&mut smaller);
            self.takes(least, smaller);
        }
    }

    /// Replaces each fault by a simpler one, if possible.
    fn simplify(&mut self, least: &mut Scenario) {
        for number in 0..least.faults.len() {
            for kind in simpler_faults(&least.faults[number].kind) {
                let mut smaller = least.clone();
                smaller.faults[number].kind = kind;
                if self.takes(least, smaller) {
                    break;
                }
            }
        }
    }

    /// Halves the duration of each fault as often as possible.
    fn shorten(&mut self, least: &mut Scenario) {
        for number in 0..least.faults.len() {
            while let Some(until) = least.faults[number].until {
                let length = until - least.faults[number].at;
                let mut smaller = least.clone();
                smaller.faults[number].until = Some(least.faults[number].at + length / 2 / MS * MS);
                if length < 20 * MS || !self.takes(least, smaller) {
                    break;
                }
            }
        }
    }

    /// Removes the last members, as long as no fault or step refers to them.
    fn fewer_members(&mut self, least: &mut Scenario) {
        while least.mesh.spare == 0 && least.joined() > 1 {
            let members = least.joined() - 1;
            let mut smaller = least.clone();
            smaller.mesh.members = least.mesh.members.first(members);
            smaller.clock.drift_ppm.truncate(members);
            // A scenario that refers to a removed member cannot be parsed.
            if Scenario::parse(&smaller.text()).as_ref() != Ok(&smaller) || !self.takes(least, smaller) {
                break;
            }
        }
    }
}

/// Returns simpler faults that are similar to this one.
fn simpler_faults(kind: &Kind) -> Vec<Kind> {
    match kind {
        Kind::Split(groups) => {
            let single = groups.iter().filter(|group| group.len() == 1).map(|group| Kind::Isolate(group[0]));
            single.collect()
        }
        Kind::Power { members, disk } if members.len() > 1 => {
            let without = |gone: &usize| members.iter().copied().filter(|at| at != gone).collect();
            members.iter().map(|gone| Kind::Power { members: without(gone), disk: *disk }).collect()
        }
        Kind::Power { members, disk: Fate::Clean } => members.iter().map(|at| Kind::Crash(*at)).collect(),
        Kind::Power { members, .. } => vec![Kind::Power { members: members.clone(), disk: Fate::Clean }],
        Kind::Isolate(at) => vec![Kind::Deaf(*at), Kind::Mute(*at)],
        Kind::Flap { member: Some(member), .. } => vec![Kind::Isolate(*member)],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use collective_types::planted::PlantedBug;

    use super::*;
    use crate::scenario::find;

    /// Two voters forget their grants while the holder is partitioned, among many harmless faults.
    #[test]
    #[ignore = "second tier"]
    fn heavy_a_failure_among_many_faults_shrinks_to_those_that_matter() {
        let fault = |at, length, kind| Fault::new(at, length, kind);
        let mut faults = vec![
            fault(2_000, 6_000, Kind::Isolate(0)),
            fault(2_000, 50, Kind::Crash(1)),
            fault(2_000, 50, Kind::Crash(2)),
        ];
        for at in [100, 500, 900] {
            faults.push(fault(at, 300, Kind::Duplicate(100)));
            faults.push(fault(at, 300, Kind::WallClock { member: 1, by_ms: 5_000 }));
            faults.push(fault(at, 300, Kind::SlowDisk { member: 2, fsync_ms: 20, uneven: false }));
        }
        for (number, fault) in faults.iter_mut().enumerate() {
            fault.number = number as u64;
        }
        let scenario = Scenario { faults, ..Scenario::new("noise", 3) }.with_bug(PlantedBug::NoQuietStart);
        let (seed, rule) =
            (0..9).find_map(|seed| Some((seed, run(&scenario, seed, false).first?))).expect("a seed that fails");
        let (shrunk, _) = shrink(&scenario, seed, rule, Duration::from_mins(10));
        assert_eq!(run(&shrunk.scenario, seed, false).first, Some(rule), "it still fails");
        assert!(shrunk.scenario.faults.len() <= 3, "{:?}", shrunk.scenario.faults);
        assert!(shrunk.scenario.workload.window_ms < scenario.workload.window_ms);
    }

    #[test]
    fn removing_a_fault_shifts_no_other() {
        let whole = find("random").expect("in the library").expanded(11);
        let mut thinned = whole.clone();
        thinned.faults.remove(0);
        let read = Scenario::parse(&thinned.text()).expect("sound");
        assert_eq!(read.faults[0].number, whole.faults[1].number);
    }
}
