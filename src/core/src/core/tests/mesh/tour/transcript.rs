//! The text of a transcript, and its place on the page.

use std::collections::BTreeSet;
use std::time::Duration;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/tour.md");
/// The start of the comment that names a transcript. The code block follows on the next line.
const MARKER: &str = "<!-- transcript: ";

/// The subject of a line. A transcript shows only the topics that its section explains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    /// Commands, replies, faults and standings, which every transcript shows.
    Story,
    Rosters,
    Leases,
    Claims,
    Locks,
    Probes,
    Liveness,
    Writes,
    Resync,
    Values,
}

/// A message, or something that happened on a member.
struct Line {
    at: Duration,
    members: BTreeSet<u8>,
    receivers: BTreeSet<u8>,
    text: String,
}

#[derive(Default)]
pub(super) struct Transcript {
    pub(super) topics: Vec<Topic>,
    /// The time of the test that is shown as zero.
    pub(super) start: Duration,
    lines: Vec<Line>,
}

impl Transcript {
    /// Adds a line, if its topic is shown.
    pub(super) fn add(&mut self, at: Duration, topic: Topic, member: u8, receiver: Option<u8>, text: String) {
        if topic == Topic::Story || self.topics.contains(&topic) {
            self.lines.push(Line { at, members: [member].into(), receivers: receiver.into_iter().collect(), text });
        }
    }

    /// Returns whether this was also the last message from a member to a receiver.
    pub(super) fn repeats(&self, member: u8, receiver: u8, text: &str) -> bool {
        let mut sent = self.lines.iter().filter(|line| line.members.contains(&member));
        sent.rfind(|line| line.receivers.contains(&receiver)).is_some_and(|line| line.text == text)
    }

    /// Removes the lines, and returns them as text.
    pub(super) fn take(&mut self) -> String {
        let mut text = String::new();
        for line in merge(std::mem::take(&mut self.lines)) {
            let mut who = names(&line.members);
            if !line.receivers.is_empty() {
                who = format!("{who} -> {}", names(&line.receivers));
            }
            let seconds = line.at.saturating_sub(self.start).as_secs_f64();
            text += &format!("{seconds:.2}s  {who:<11}  {}\n", line.text);
        }
        text
    }
}

/// Merges the lines of one instant that differ only in their members, or only in their receivers.
fn merge(lines: Vec<Line>) -> Vec<Line> {
    let mut merged: Vec<Line> = Vec::new();
    for line in lines {
        let is_alike = |other: &&mut Line| {
            let shares_a_side = other.members == line.members || other.receivers == line.receivers;
            other.at == line.at && other.text == line.text && shares_a_side
        };
        if let Some(other) = merged.iter_mut().find(is_alike) {
            other.members.extend(line.members);
            other.receivers.extend(line.receivers);
        } else {
            merged.push(line);
        }
    }
    merged
}

fn names(numbers: &BTreeSet<u8>) -> String {
    numbers.iter().map(|number| format!("m{number}")).collect::<Vec<_>>().join(",")
}

/// The text of the tour.
pub(super) struct Page {
    text: String,
    checked: usize,
}

impl Page {
    pub(super) fn read() -> Self {
        Self { text: std::fs::read_to_string(PAGE).expect("the tour"), checked: 0 }
    }

    /// Compares the transcript of that name with a recorded one, or replaces it if `UPDATE` is set.
    #[track_caller]
    pub(super) fn check(&mut self, name: &str, recorded: &str) {
        let opening = format!("{MARKER}{name} -->\n```text\n");
        let start = self.text.find(&opening).unwrap_or_else(|| panic!("the tour lacks {opening}")) + opening.len();
        let end = start + self.text[start..].find("```").expect("the end of the block");
        self.checked += 1;

        if is_updating() {
            self.text.replace_range(start..end, recorded);
        } else {
            let shown = &self.text[start..end];
            assert!(shown == recorded, "docs/tour.md shows\n{shown}\ninstead of\n{recorded}\nUPDATE=1 rewrites it");
        }
    }

    /// Asserts that the page has no other transcript, and writes it if `UPDATE` is set.
    pub(super) fn finish(self) {
        assert_eq!(self.text.matches(MARKER).count(), self.checked, "each transcript needs a scene");
        if is_updating() {
            std::fs::write(PAGE, self.text).expect("the tour can be written");
        }
    }
}

fn is_updating() -> bool {
    std::env::var_os("UPDATE").is_some()
}
