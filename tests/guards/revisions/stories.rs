//! Plays the histories in `stories.txt`, in which several changes overlap, with real jobs.
//!
//! The nodes n1 to n3 begin with the first versions of the image `compute` and of the overlays `slurm` and `users`.
//! An image that is stored without a system or an overlay inherits it. A broken one fails boots and checks.

use std::collections::BTreeSet;

use super::transcript::{digits_of, publication, rollback};
use super::*;
use crate::orders::QUEUED;

const PARTS: [&str; 3] = ["compute", "slurm", "users"];

/// What is wrong with a node, whatever it boots.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Defect {
    FailedUnit,
    FailedBoot,
    Off,
}

struct Story {
    bench: Bench,
    nodes: BTreeSet<String>,
    /// The bad halves, by their places in the digits of a revision.
    bad: BTreeSet<(usize, char)>,
    defects: BTreeMap<String, Defect>,
    job: String,
}

impl Story {
    fn new() -> Self {
        let mut bench = deployable();
        bench.prepare(&[&image(ADD, 1, 1), &slurm(ADD, 1), &publication(ADD, "users", "1")]);
        bench.prepare(&["set n[1-4] deployment.overlays=slurm,users"]);
        let mut story =
            Self { bench, nodes: BTreeSet::new(), bad: BTreeSet::new(), defects: BTreeMap::new(), job: String::new() };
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
            ["rollback", ref words @ ..] => drop(self.bench.send(ADMIN, rollback(words))?),
            ["boot", names] => self.boot(names),
            ["sync", names] => names.split(',').for_each(|name| self.sync(name)),
            ["break", "the", "GPU", "of", name] => self.set_defect(name, Defect::FailedUnit),
            ["break", name] => self.set_defect(name, Defect::FailedBoot),
            ["power", "off", name] => self.set_defect(name, Defect::Off),
            ["repair", name] => {
                self.defects.remove(name);
                self.boot(name);
            }
            ["deploy", names, "--prepare"] => self.send(&format!("deploy {names} compute"))?,
            ["deploy", names, ref flag @ ..] => {
                self.send(&format!("deploy {names} compute{}", flag.concat().replace("--", "@")))?;
                self.boot(names);
            }
            ["submit", names, ref kind @ ..] => self.submit(names, kind),
            ["rollout"] => self.step(&["rollout", "n1,n2,n3"])?,
            ["rollout", names, ref kind @ ..] => {
                self.submit(names, kind);
                self.work(3);
            }
            ["finish", "the", "job"] => self.work(3),
            ["finish", "one", "batch"] => self.work(1),
            ["begin", "one", "batch"] => drop(self.bench.work()),
            ["cancel"] => drop(self.bench.control(&self.job, "cancel")),
            ["retry"] => {
                let order = if self.bench.node_states(&self.job).contains("failed") { "retry" } else { "resume" };
                self.send(&format!("control-job {}", json!({"job": self.job, "order": order})))?;
            }
            ["expect", "refused", ref step @ ..] => {
                let code = self.step(step).expect_err("it is refused").code;
                let is_expected = code == ErrorCode::ConditionFailed || code == ErrorCode::NeedsForce;
                assert!(is_expected, "{code:?}");
            }
            ["expect", "a", "hint", "to", "release", name] => {
                let listed = self.bench.ask(ADMIN, &format!("profile-versions {}", json!({"job": self.job})));
                assert!(listed["versions"].as_array().into_iter().flatten().any(|it| it["name"] == name), "{listed}");
            }
            ["expect", key, name, version, "on", nodes] => {
                for node in nodes.split(',') {
                    let found = digits_of(&self.bench.revision(node, key));
                    assert_eq!(found[places_of(name)], numbers_in(version), "{key} {name} on {node}");
                }
            }
            _ => panic!("unknown step {words:?}"),
        }
        Ok(())
    }

    fn store(&mut self, request: &str, name: &str, version: &str) -> Result<(), Refusal> {
        let listed = self.bench.ask(ADMIN, "profile-versions {}");
        let newest = listed["versions"][0]["version"].as_str().expect("the newest version of compute");
        let inherited = digits_of(&format!("compute@{newest}"));
        let mut digits = String::new();
        for place in places_of(name) {
            let kind = if place == 0 { "system" } else { "overlay" };
            let half = version.split('+').find(|half| half.contains(kind)).unwrap_or_default();
            let digit = half.chars().last().or(inherited.chars().nth(place)).expect("a digit");
            digits.push(digit);
            if half.starts_with("broken-") {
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
            match self.defects.get(name).copied() {
                Some(Defect::Off) => {}
                Some(Defect::FailedBoot) => {
                    let ticket = self.bench.begin_boot(name);
                    self.bench.prepare(&[&format!("report {name} {ticket} failed panic")]);
                }
                _ if self.is_bad(name, "assigned") => self.bench.boot(name, MUNGE),
                Some(Defect::FailedUnit) => self.bench.boot(name, "failed units: gpu.service"),
                None => self.bench.boot(name, ""),
            }
        }
    }

    fn set_defect(&mut self, name: &str, defect: Defect) {
        self.defects.insert(name.to_owned(), defect);
        self.boot(name);
    }

    fn is_up(&self, name: &str) -> bool {
        !matches!(self.defects.get(name), Some(Defect::FailedBoot | Defect::Off))
    }

    fn sync(&mut self, name: &str) {
        if self.is_up(name) {
            self.bench.sync(name);
        }
    }

    fn submit(&mut self, names: &str, kind: &[&str]) {
        let mut job = json!({"nodes": names, "canary": 1, "at_once": 2, "before": {"action": "drain"}});
        match kind {
            [] => job["deploy"] = json!({"profile": "compute"}),
            ["sync", "without", "a", "check"] => job["run"] = json!({"action": "os-sync"}),
            ["sync"] => {
                job["run"] = json!({"action": "os-sync"});
                job["check"] = json!({"action": "probe"});
            }
            _ => panic!("unknown kind of rollout {kind:?}"),
        }
        self.job = self.bench.submit(job);
    }

    /// Finishes batches of the job, and leaves the next one draining.
    fn work(&mut self, batches: usize) {
        for _ in 0..batches {
            let mut outcomes = Vec::new();
            for name in &self.nodes {
                outcomes.push((format!("{name} probe"), QUEUED));
                outcomes.push((format!("{name} os-sync"), Ok(i32::from(!self.is_up(name)))));
            }
            let actions = self.work_with(&outcomes);
            if actions.is_empty() {
                return;
            }
            for action in actions {
                match action.split_once(' ') {
                    Some((name, "power boot")) => self.boot(name),
                    Some((name, "os-sync")) => self.sync(name),
                    _ => {}
                }
            }
            let mut outcomes = Vec::new();
            for name in ["n1", "n2", "n3", "n4"] {
                outcomes.push((format!("{name} probe"), Ok(i32::from(self.is_bad(name, "running")))));
                outcomes.extend(["drain", "setboot"].map(|action| (format!("{name} {action}"), QUEUED)));
            }
            self.work_with(&outcomes);
        }
    }

    fn work_with(&mut self, outcomes: &[(String, Result<i32, ErrorCode>)]) -> Vec<String> {
        self.bench.work_with(&Vec::from_iter(outcomes.iter().map(|(action, outcome)| (action.as_str(), *outcome))))
    }
}

/// Returns the digits of a version such as `system2+overlay1`.
fn numbers_in(version: &str) -> String {
    version.chars().filter(char::is_ascii_digit).collect()
}

/// Returns the places of a part in the digits of a revision.
fn places_of(name: &str) -> std::ops::Range<usize> {
    match PARTS.iter().position(|part| *part == name).expect("a part") {
        0 => 0..2,
        index => index + 1..index + 2,
    }
}

fn play_story(steps: &str) {
    let mut story = Story::new();
    for step in steps.lines() {
        story.step(&Vec::from_iter(step.split(' '))).expect(step);
    }
}

#[test]
fn overlapping_changes_do_not_disturb_each_other() {
    let mut failed = Vec::new();
    for story in include_str!("stories.txt").split("\n\n") {
        let (title, steps) = story.split_once('\n').expect("a title and steps");
        if std::panic::catch_unwind(|| play_story(steps)).is_err() {
            failed.push(title);
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}
