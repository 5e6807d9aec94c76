//! The main loop of a trial. In each round clients run under faults, then the faults are healed and the results
//! checked.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::super::mark;
use super::actions;
use super::clients::Clients;
use super::faults::{Faults, Force};
use super::members::Members;
use super::requests::Ask;
use crate::check::Checker;
use crate::history::{Answer, Finding, History, Read, Register, Rule, Span, Value};
use crate::member::name;
use crate::mix::{Mix, Purpose};

/// The exit codes: something is lost, hidden or doubled; members did not recover in time.
const WRONG: u8 = 2;
const NOT_RECOVERED: u8 = 3;
/// How long clients work until the next quiet moment, at least and at most, in milliseconds.
const ROUND_MS: (u64, u64) = (10_000, 25_000);
/// How long members may take to create the collective, or to recover after the last fault.
const RECOVERED_WITHIN: Duration = Duration::from_secs(90);
/// How long a member may show an older value while writes that overlapped are put in order, in nanoseconds.
const PATIENCE: u64 = 4_000_000_000;
/// How many stories are printed. The first one is the important one.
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
    pub(super) counts: BTreeMap<&'static str, usize>,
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
            for request in Ask::beginning(self.crowd) {
                self.members.insist(0, &request).await;
            }
            self.members.settle(RECOVERED_WITHIN / 2).await?;
            self.members.read_all(std::iter::empty()).await
        };
        let late = |_| Err(format!("the members do not come together within {} s", RECOVERED_WITHIN.as_secs()));
        Ok(timeout(RECOVERED_WITHIN, prepare).await.unwrap_or_else(late).map(|mut reads| {
            self.clients.history().agreed = reads.pop().map(agreed).unwrap_or_default();
        }))
    }

    /// Lets clients work while faults happen. All faults have ended when this returns, and each client has its last answer.
    async fn work(&self, mix: Mix, window: Duration) -> anyhow::Result<()> {
        let mut clients = JoinSet::new();
        for number in 0..self.clients.count() {
            let (client, mix) = (self.clients.clone(), mix.fork(Purpose::Workload, number as u64));
            clients.spawn(async move { client.work(number, mix, window).await });
        }
        let (client, crowd) = (self.clients.clone(), self.crowd);
        clients.spawn(async move { client.crowd(crowd, mix, window).await });
        let mut faults = JoinSet::new();
        // Most of the time a majority goes on, or clients would be told little that could turn out to be wrong.
        let forces = [Force::Any].repeat((self.members.count() - 1) / 2).into_iter().chain([Force::Slight]);
        for (number, force) in (0..).zip(forces) {
            let (makes, mix) = (self.faults.clone(), mix.fork(Purpose::Faults, number));
            faults.spawn(async move { makes.make(mix, force, window).await });
        }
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
        let recovered = self.members.settle(RECOVERED_WITHIN).await;
        let mut history = std::mem::take(&mut *self.clients.history());
        let faults = self.faults.take_noted();
        let written: BTreeSet<_> =
            history.writes.iter().flat_map(|write| &write.puts).map(|(it, _)| it.clone()).collect();
        let recovered = match recovered {
            Ok(()) => self.members.read_all(written.into_iter().chain(history.agreed.keys().cloned())).await,
            Err(missing) => Err(missing),
        };
        let missing = recovered.map(|reads| history.reads.extend(reads)).err();
        self.note(&history, &faults)?;
        let findings = history.check(PATIENCE);
        let stories = tell(&history, &findings, &faults);
        let found = self.check_actions()?;
        self.summarise(round, &history, faults.len());
        for what in stories.iter().chain(&found).chain(&missing) {
            println!("{what}");
        }
        if !stories.is_empty() || !found.is_empty() {
            return Ok(WRONG);
        }
        if missing.is_some() {
            return Ok(NOT_RECOVERED);
        }
        self.clients.history().agreed = history.reads.pop().map(agreed).unwrap_or_default();
        Ok(0)
    }

    /// Checks the actions of this round, and forgets them. Returns what is wrong.
    fn check_actions(&mut self) -> anyhow::Result<Vec<String>> {
        let text = std::fs::read_to_string(&self.marks).unwrap_or_default();
        let mut marks = mark::read(&text);
        for mark in &mut marks {
            (mark.from, mark.to) = (self.members.since_begin(mark.from), self.members.since_begin(mark.to));
        }
        *self.counts.entry("actions").or_default() += marks.len();
        actions::check(&mut self.actions, self.members.count(), &marks);
        if self.actions.violations.is_empty() {
            File::create(&self.marks)?;
        }
        Ok(self.actions.violations.iter().map(ToString::to_string).collect())
    }

    /// Adds all requests and faults to a file, for whoever looks for the cause of a finding.
    fn note(&self, history: &History, faults: &[(Span, String)]) -> anyhow::Result<()> {
        let writes = history
            .writes
            .iter()
            .map(|write| (write.span, format!("{}  {}: {}", name(write.member), write.what, write.answer)));
        let mut lines: Vec<_> =
            writes.chain(faults.iter().map(|(span, what)| (*span, format!("--  {what}")))).collect();
        lines.sort_by_key(|(span, _)| span.from);
        let mut file = File::options().create(true).append(true).open(&self.requests)?;
        for (span, what) in lines {
            writeln!(file, "{span}  {what}")?;
        }
        Ok(())
    }

    fn summarise(&mut self, round: u64, history: &History, faults: usize) {
        let mut answers: BTreeMap<&'static str, usize> = BTreeMap::new();
        for write in &history.writes {
            let told = match write.answer {
                Answer::Done => "writes acknowledged",
                Answer::Refused(_) => "refused",
                Answer::Unknown(_) => "unknown",
            };
            *answers.entry(told).or_default() += 1;
        }
        answers.extend([("reads", history.reads.len()), ("faults", faults)]);
        let told: Vec<_> = answers.iter().map(|(what, times)| format!("{times} {what}")).collect();
        println!("{:5.0} s  round {round}: {}", self.members.time() as f64 / 1e9, told.join(", "));
        answers.into_iter().for_each(|(what, times)| *self.counts.entry(what).or_default() += times);
    }
}

/// Returns what all members showed at a quiet moment. Registers without a value need not be kept.
fn agreed(read: Read) -> BTreeMap<Register, Value> {
    read.shown.into_iter().filter(|(_, value)| value.is_some()).collect()
}

/// Tells one story for each rule and write, the shortest one, and how many more values it concerns.
fn tell(history: &History, findings: &[Finding], faults: &[(Span, String)]) -> Vec<String> {
    let mut alike: BTreeMap<(Rule, Option<usize>), Vec<&Finding>> = BTreeMap::new();
    for finding in findings {
        alike.entry((finding.rule, finding.write)).or_default().push(finding);
    }
    let total = alike.len();
    let stories = alike.into_values().take(STORIES_MAX).map(|alike| {
        let registers: BTreeSet<_> = alike.iter().map(|finding| &finding.register).collect();
        let stories = alike.iter().take(20).map(|finding| history.tell(finding, faults));
        let mut story = stories.min_by_key(|story| story.lines().count()).unwrap_or_default();
        if registers.len() > 1 {
            story.push_str(&format!("    and {} more values of the same request\n", registers.len() - 1));
        }
        story
    });
    let mut stories: Vec<_> = stories.collect();
    if total > STORIES_MAX {
        stories.push(format!("{} more requests went wrong in this way", total - STORIES_MAX));
    }
    stories
}
