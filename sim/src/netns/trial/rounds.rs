//! The main loop of a trial. In each round clients run under faults, then the faults are healed and the results
//! checked.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::super::mark;
use super::actions;
use super::clients::{Clients, Recorded, Session};
use super::faults::{Faults, Force};
use super::members::Members;
use super::requests;
use crate::check::Checker;
use crate::history::{Facts, Histories, cleanup, read_facts};
use crate::member::name;
use crate::mix::{Mix, Purpose};

/// The exit codes for a safety violation, and for members that did not recover in time.
const WRONG: u8 = 2;
const NOT_RECOVERED: u8 = 3;
/// How long clients work until the next quiescent period, at least and at most, in milliseconds.
const ROUND_MS: (u64, u64) = (10_000, 25_000);
/// How long members may take to create the collective, or to recover after the last fault.
const RECOVERED_WITHIN: Duration = Duration::from_secs(90);
/// How long a member may take to show its data. One that lacks processor time loses quorum for moments.
const READ_WITHIN: Duration = Duration::from_secs(30);
/// How many violations are printed. The first is the most important.
const STORIES_MAX: usize = 3;

/// What a trial has seen so far.
#[derive(Debug)]
pub(super) struct Rounds {
    pub(super) members: Arc<Members>,
    pub(super) faults: Arc<Faults>,
    pub(super) clients: Arc<Clients>,
    /// The file in which actions note when they run.
    pub(super) marks: PathBuf,
    /// The file in which all requests are noted.
    pub(super) requests: PathBuf,
    pub(super) mix: Mix,
    /// How many nodes are put into groups at once.
    pub(super) crowd: u64,
    pub(super) actions: Checker,
    pub(super) counts: BTreeMap<&'static str, u64>,
}

impl Rounds {
    /// Plays rounds until `window` is over or something is wrong. Returns the exit code.
    pub(super) async fn play(&mut self, window: Duration) -> anyhow::Result<u8> {
        if let Err(why) = self.begin().await? {
            println!("{why}");
            return Ok(NOT_RECOVERED);
        }
        let end = Instant::now() + window;
        for round in 1.. {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            let mix = self.mix.fork(Purpose::Start, round);
            let lasts = Duration::from_millis(mix.range(Purpose::Start, 0, ROUND_MS.0, ROUND_MS.1)).min(left);
            self.work(mix, lasts).await?;
            let code = self.compare(round).await?;
            if code != 0 {
                return Ok(code);
            }
        }
        let counts: Vec<_> = self.counts.iter().map(|(what, times)| format!("{times} {what}")).collect();
        println!("nothing is lost, hidden or doubled: {}", counts.join(", "));
        Ok(0)
    }

    /// Creates the collective, the nodes and the groups. The inner error says what is missing.
    async fn begin(&self) -> anyhow::Result<Result<(), String>> {
        self.members.start_all()?;
        let prepare = async {
            self.members.assemble().await;
            for request in requests::beginning(self.crowd) {
                self.members.insist(0, &request).await;
            }
            self.members.settle(RECOVERED_WITHIN / 2).await
        };
        let late = |_| Err(format!("the members do not come together within {} s", RECOVERED_WITHIN.as_secs()));
        Ok(timeout(RECOVERED_WITHIN, prepare).await.unwrap_or_else(late))
    }

    /// Lets clients work while faults happen. All faults have ended when this returns, and each client has its last
    /// answer.
    async fn work(&self, mix: Mix, window: Duration) -> anyhow::Result<()> {
        let mut clients = JoinSet::new();
        for at in 0..self.members.count() {
            let (client, mix) = (self.clients.clone(), mix.fork(Purpose::Workload, at as u64));
            clients.spawn(async move {
                tokio::join!(
                    client.issue_commands(mix, window),
                    client.run_actions(mix, window),
                    client.watch_values(at, window)
                );
            });
        }
        let (client, crowd) = (self.clients.clone(), self.crowd);
        clients.spawn(async move { client.crowd(crowd, mix, window).await });
        let mut faults = JoinSet::new();
        // A majority usually stays available. Otherwise there would be few acknowledged requests to check.
        let forces = [Force::Any].repeat((self.members.count() - 1) / 2).into_iter().chain([Force::Slight]);
        for (number, force) in (0..).zip(forces) {
            let (makes, mix) = (self.faults.clone(), mix.fork(Purpose::Faults, number));
            faults.spawn(async move { makes.make(mix, force, window).await });
        }
        let client = self.clients.clone();
        faults.spawn(async move { client.change_sites(mix, window).await });
        let (client, mix) = (self.clients.clone(), mix.fork(Purpose::Job, 0));
        faults.spawn(async move { client.hand_on(mix, window).await });
        while let Some(ended) = faults.join_next().await {
            ended??;
        }
        // Members that are down would let clients wait for nothing.
        self.members.start_all()?;
        while let Some(ended) = clients.join_next().await {
            ended?;
        }
        Ok(())
    }

    /// Compares all members, and checks what clients and actions noted in this round. Returns the exit code.
    async fn compare(&mut self, round: u64) -> anyhow::Result<u8> {
        let shown = self.read_settled().await;
        let Recorded { histories, mut counts } = std::mem::take(&mut *self.clients.recorded());
        let faults = self.faults.take_noted();
        counts.insert("faults", faults.len() as u64);
        self.note(histories.log().chain(faults).collect())?;
        let mut found = self.check_actions()?;
        if let Ok(shown) = &shown {
            let checked = histories.check(&shown[0], |_| false);
            counts.extend([("histories checked", checked.decided), ("undecided", checked.undecided)]);
            found.extend(checked.findings.iter().map(|(rule, what)| format!("VIOLATION {rule}: {what}")));
            for (at, facts) in shown.iter().enumerate().filter(|(_, facts)| **facts != shown[0]) {
                found.push(format!("members differ: on {}, {}", name(at), shown[0].differences(facts).join(", ")));
            }
        }
        self.summarise(round, counts);
        found.iter().take(STORIES_MAX).chain(shown.as_ref().err()).for_each(|what| println!("{what}"));
        if found.len() > STORIES_MAX {
            println!("and {} more violations", found.len() - STORIES_MAX);
        }
        if !found.is_empty() {
            return Ok(WRONG);
        }
        let Ok(mut shown) = shown else { return Ok(NOT_RECOVERED) };
        for request in cleanup(&shown[0]) {
            // Names are never reused, so old entries would only waste memory.
            drop(self.members.ask(0, &request, READ_WITHIN).await);
        }
        self.clients.recorded().histories = Histories::starting_from(shown.swap_remove(0));
        Ok(0)
    }

    /// Waits until all members have recovered, and returns what each shows. The error says what is missing.
    async fn read_settled(&self) -> Result<Vec<Facts>, String> {
        self.members.settle(RECOVERED_WITHIN).await?;
        let mut shown = Vec::new();
        for at in 0..self.members.count() {
            let session = Session { clients: &self.clients, end: Instant::now() + READ_WITHIN };
            shown.push(loop {
                match read_facts(&session, at).await {
                    Some(facts) => break facts,
                    None if Instant::now() >= session.end => {
                        return Err(format!("{} does not show its data", name(at)));
                    }
                    None => sleep(Duration::from_millis(100)).await,
                }
            });
        }
        Ok(shown)
    }

    /// Checks the actions of this round, and forgets them. Returns what is wrong.
    fn check_actions(&mut self) -> anyhow::Result<Vec<String>> {
        let text = std::fs::read_to_string(&self.marks).unwrap_or_default();
        let mut marks = mark::read(&text);
        for mark in &mut marks {
            (mark.from, mark.to) = (self.members.since_begin(mark.from), self.members.since_begin(mark.to));
        }
        *self.counts.entry("actions").or_default() += marks.len() as u64;
        actions::check(&mut self.actions, self.members.count(), &marks);
        if self.actions.violations.is_empty() {
            File::create(&self.marks)?;
        }
        Ok(self.actions.violations.iter().map(ToString::to_string).collect())
    }

    /// Appends all requests and faults to a file, for debugging a violation.
    fn note(&self, mut lines: Vec<(u64, String)>) -> anyhow::Result<()> {
        lines.sort();
        let mut file = File::options().create(true).append(true).open(&self.requests)?;
        for (_, line) in lines {
            writeln!(file, "{line}")?;
        }
        Ok(())
    }

    fn summarise(&mut self, round: u64, counts: BTreeMap<&'static str, u64>) {
        let told: Vec<_> = counts.iter().map(|(what, times)| format!("{times} {what}")).collect();
        println!("{:5.0} s  round {round}: {}", self.members.time() as f64 / 1e9, told.join(", "));
        counts.into_iter().for_each(|(what, times)| *self.counts.entry(what).or_default() += times);
    }
}
