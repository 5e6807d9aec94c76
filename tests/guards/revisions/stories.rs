//! Plays the histories in `stories.txt`, in which several changes overlap, with real jobs.
//!
//! The nodes n1 to n3 begin with the image `compute` and the overlays `slurm` and `users`. A version is written as
//! `SYSTEM.OVERLAY`, and inherits a half that is omitted. A half with `!` fails boots and checks. `gets` and `runs`
//! list the assigned and the running version of each node. `work N` lets the last job finish N batches.

use std::collections::BTreeSet;

use super::transcript::{digits_of, publication, version_of};
use super::*;
use crate::orders::QUEUED;

const PARTS: [&str; 3] = ["compute", "slurm", "users"];

struct Story {
    bench: Bench,
    nodes: BTreeSet<String>,
    /// The bad halves, by their places in the digits of a revision.
    bad: BTreeSet<(usize, char)>,
    job: String,
}

impl Story {
    fn new() -> Self {
        let mut bench = deployable();
        bench.prepare(&[&image(ADD, 1, 1), &slurm(ADD, 1), &publication(ADD, "users", "1")]);
        bench.prepare(&["set n[1-4] deployment.overlays=slurm,users"]);
        let mut story = Self { bench, nodes: BTreeSet::new(), bad: BTreeSet::new(), job: String::new() };
        story.boot("n1,n2,n3");
        story
    }

    fn send(&mut self, line: &str) -> Result<(), Refusal> {
        self.bench.send(ADMIN, request(line)).map(drop)
    }

    fn step(&mut self, words: &[&str]) -> Result<(), Refusal> {
        self.bench.now.wall.0 += 10;
        match *words {
            ["store", name, version] => self.store(ADD, name, version)?,
            ["store", name, version, "--stage"] => self.store(STAGE, name, version)?,
            ["store", name, version, "--all"] => self.store(TO_ALL, name, version)?,
            ["release", name] => self.send(&format!("release-profile {}", json!({"profile": name})))?,
            ["rollback"] => self.send(ROLL_BACK)?,
            ["rollback", name, version] => {
                let version = version_of(&version.replace('.', ""));
                self.send(&format!("roll-back-profile {}", json!({"profile": name, "version": version})))?;
            }
            ["boot", names] => self.boot(names),
            ["sync", names] => names.split(',').for_each(|name| self.bench.sync(name)),
            ["deploy", names, "--prepare"] => self.send(&format!("deploy {names} compute"))?,
            ["deploy", names, ref flag @ ..] => {
                self.send(&format!("deploy {names} compute{}", flag.concat().replace("--", "@")))?;
                self.boot(names);
            }
            ["submit", names, ref kind @ ..] => self.submit(names, kind == ["sync"]),
            ["rollout"] => self.step(&["rollout", "n1,n2,n3"])?,
            ["rollout", names, ref kind @ ..] => {
                self.submit(names, kind == ["sync"]);
                self.work(3);
            }
            ["work"] => self.work(3),
            ["work", batches] => self.work(batches.parse().expect("a number")),
            ["cancel"] => drop(self.bench.control(&self.job, "cancel")),
            ["retry"] => {
                let order = if self.bench.node_states(&self.job).contains("failed") { "retry" } else { "resume" };
                self.send(&format!("control-job {}", json!({"job": self.job, "order": order})))?;
            }
            ["refused", ref step @ ..] => {
                assert_eq!(self.step(step).map_err(|refusal| refusal.code), Err(ErrorCode::ConditionFailed));
            }
            ["gets", name, ref expected @ ..] => self.expect("assigned", name, expected),
            ["runs", name, ref expected @ ..] => self.expect("running", name, expected),
            _ => panic!("unknown step {words:?}"),
        }
        Ok(())
    }

    fn store(&mut self, request: &str, name: &str, version: &str) -> Result<(), Refusal> {
        let listed = self.bench.ask(ADMIN, "profile-versions {}");
        let inherited = digits_of(listed["nodes"][0]["node"].as_str().expect("the newest version of compute"));
        let halves = version.split('.').skip(usize::from(name != "compute"));
        let mut digits = String::new();
        for (place, half) in places_of(name).zip(halves) {
            let digit = half.chars().next().or(inherited.chars().nth(place)).expect("a digit");
            digits.push(digit);
            if half.ends_with('!') {
                self.bad.insert((place, digit));
            }
        }
        self.send(&publication(request, name, &digits))
    }

    fn is_bad(&mut self, node: &str, key: &str) -> bool {
        digits_of(&self.bench.revision(node, key)).char_indices().any(|half| self.bad.contains(&half))
    }

    fn boot(&mut self, names: &str) {
        for name in names.split(',') {
            if self.nodes.insert(name.to_owned()) {
                self.bench.prepare(&[&format!("set {name} deployment.profile=compute")]);
            }
            let units = if self.is_bad(name, "assigned") { MUNGE } else { "" };
            self.bench.boot(name, units);
        }
    }

    fn submit(&mut self, names: &str, is_sync: bool) {
        let mut job = json!({"nodes": names, "canary": 1, "at_once": 2, "before": {"action": "drain"}});
        if is_sync {
            job["run"] = json!({"action": "os-sync"});
            job["check"] = json!({"action": "probe"});
        } else {
            job["deploy"] = json!({"profile": "compute"});
        }
        self.job = self.bench.submit(job);
    }

    /// Finishes batches of the job, and leaves the next one draining.
    fn work(&mut self, batches: usize) {
        for _ in 0..batches {
            let actions = self.bench.work_with(&["n1 probe", "n2 probe", "n3 probe"].map(|probe| (probe, QUEUED)));
            if actions.is_empty() {
                return;
            }
            for action in actions {
                match action.split_once(' ') {
                    Some((name, "power boot")) => self.boot(name),
                    Some((name, "os-sync")) => self.bench.sync(name),
                    _ => {}
                }
            }
            let mut outcomes = Vec::new();
            for name in ["n1", "n2", "n3", "n4"] {
                outcomes.push((format!("{name} probe"), Ok(i32::from(self.is_bad(name, "running")))));
                outcomes.extend(["drain", "setboot"].map(|action| (format!("{name} {action}"), QUEUED)));
            }
            self.bench.work_with(&Vec::from_iter(outcomes.iter().map(|(action, outcome)| (action.as_str(), *outcome))));
        }
    }

    fn expect(&mut self, key: &str, name: &str, expected: &[&str]) {
        let found =
            self.nodes.iter().map(|node| digits_of(&self.bench.revision(node, key))[places_of(name)].to_owned());
        assert_eq!(Vec::from_iter(found).join(" "), expected.join(" ").replace(['.', '!'], ""), "{key} {name}");
    }
}

/// Returns the places of a part in the digits of a revision.
fn places_of(name: &str) -> std::ops::Range<usize> {
    match PARTS.iter().position(|part| *part == name).expect("a part") {
        0 => 0..2,
        index => index + 1..index + 2,
    }
}

#[test]
fn overlapping_changes_do_not_disturb_each_other() {
    let holds = |line: &str| {
        let mut story = Story::new();
        for step in line.split("; ") {
            story.step(&Vec::from_iter(step.split(' '))).expect(step);
        }
    };
    let stories = include_str!("stories.txt").lines().filter(|line| !line.starts_with('#'));
    let broken: Vec<_> = stories.filter(|line| std::panic::catch_unwind(|| holds(line)).is_err()).collect();
    assert!(broken.is_empty(), "{broken:#?}");
}
