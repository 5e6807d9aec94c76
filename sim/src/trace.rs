//! The trace of a run: a log of externally visible events, such as process starts, leases, requests and responses.
//!
//! The format is JSON lines, documented in docs/internals/simulator.md. Real daemons can be traced in it as well.

use std::collections::BTreeSet;

use collective_api::EventKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The version of the format.
pub(crate) const FORMAT: u32 = 1;

/// The first line, which describes the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Head {
    /// The version of the format.
    #[schemars(extend("const" = FORMAT))]
    pub(crate) trace: u32,
    /// The name of the scenario.
    pub(crate) scenario: String,
    /// The seed of all random draws.
    pub(crate) seed: u64,
    /// T, the length of a lease, in seconds.
    pub(crate) lease: f64,
    /// The margin m, as a share.
    pub(crate) margin: f64,
    /// How much faster or slower than true time a clock may run, as a share.
    pub(crate) drift: f64,
    /// The names of the members.
    pub(crate) members: Vec<String>,
}

/// One observation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Line {
    /// The true time, in seconds.
    pub(crate) t: f64,
    /// The member; absent for events that concern several.
    #[serde(rename = "m", skip_serializing_if = "Option::is_none", default)]
    pub(crate) member: Option<String>,
    #[serde(flatten)]
    pub(crate) seen: Seen,
}

impl Line {
    /// Formats the line for `--story`. Returns `None` for events that are too frequent to print.
    pub(crate) fn told(&self) -> Option<String> {
        let is_frequent = matches!(self.seen, Seen::Granted { .. } | Seen::Acts { .. });
        (!is_frequent).then(|| self.seen.words(self.member.as_deref().unwrap_or_default()))
    }
}

/// The kinds of observations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub(crate) enum Seen {
    /// All members are seated and the nodes are defined: load and faults begin.
    Begin,
    /// The last temporary fault has ended, and so has the load.
    Calm,
    /// All members hold equal data and have quorum, and all nodes are managed again.
    Converged,
    /// A process starts, with this enrolment and incarnation.
    Start {
        id: String,
        incarnation: u64,
    },
    /// A process ends.
    End {
        how: String,
    },
    /// A process is paused.
    Pause,
    /// A process resumes.
    Resume,
    Fault {
        number: u64,
        kind: String,
        what: String,
    },
    Healed {
        number: u64,
        what: String,
    },
    /// The member's disk is copied, and is rolled back to that copy when the fault with this number ends.
    Snapshot {
        number: u64,
    },
    /// The member's next process starts from an old or copied disk, so it may repeat an incarnation.
    Restored,
    Standing {
        to: String,
    },
    LinkUp {
        peer: String,
    },
    LinkDown {
        peer: String,
        why: String,
    },
    /// The member has this roster in force.
    Roster {
        version: String,
        hash: String,
        voters: Vec<String>,
        ids: Vec<String>,
        /// The members of this member's site.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        site: Vec<String>,
    },
    /// A voter granted the request that was sent at `sent`.
    Granted {
        voter: String,
        sent: f64,
    },
    /// The member acts for a node until `until`, unless its lease is renewed.
    Acts {
        node: String,
        until: f64,
        /// The fencing token, `generation.epoch.term`, where it was observed.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        token: Option<String>,
    },
    /// The member no longer acts for the node.
    Rests {
        node: String,
    },
    /// An action starts. It is killed at `until` at the latest.
    Action {
        node: String,
        id: u64,
        until: f64,
        /// The fencing token that it ran under, where it was observed.
        #[serde(skip_serializing_if = "Option::is_none", default)]
        token: Option<String>,
    },
    /// The action may run until `until`, or has ended at that time.
    ActionUntil {
        id: u64,
        until: f64,
    },
    /// A write was acknowledged, with `copies` durable copies on the voters, where that was observed.
    Acknowledged {
        write: String,
        #[serde(skip_serializing_if = "Option::is_none", default)]
        copies: Option<usize>,
        voters: usize,
    },
    /// A request got another answer.
    Answered {
        what: String,
        answer: String,
    },
    /// An invitation let in a member with this enrolment.
    Joined {
        invite: String,
        id: String,
    },
    /// An event from a member's log.
    Event {
        kind: String,
        message: String,
    },
    Violation {
        rule: String,
        what: String,
    },
}

impl Seen {
    /// Describes what was seen of a member.
    fn words(&self, member: &str) -> String {
        match self {
            Self::Begin => "everybody has a seat; load and faults begin".to_owned(),
            Self::Calm => "load and faults end".to_owned(),
            Self::Converged => "everything is equal, quorate and managed".to_owned(),
            Self::Start { incarnation, .. } => format!("{member} starts, incarnation {incarnation}"),
            Self::End { how } => format!("{member} ends: {how}"),
            Self::Pause => format!("{member} stands still"),
            Self::Resume => format!("{member} goes on"),
            Self::Fault { what, .. } => format!("FAULT {what}"),
            Self::Healed { what, .. } => format!("ended {what}"),
            Self::Standing { to } => format!("{member} is {to}"),
            Self::Roster { version, voters, .. } => {
                format!("{member} has roster {version} with {} voters", voters.len())
            }
            Self::Answered { what, answer } => format!("{member} answers {what}: {answer}"),
            Self::Joined { .. } => format!("{member} is let in"),
            Self::Violation { rule, what } => format!("VIOLATION {rule}: {what}"),
            seen => format!("{member} {seen:?}"),
        }
    }
}

/// Up to this many nodes, looking at each after every event takes a negligible time.
pub(crate) const FEW_NODES: usize = 100;

/// Formats a line of the story, with its time.
pub(crate) fn story_line(nanos: u64, what: &str) -> String {
    format!("{:9.3}s {what}", seconds(nanos))
}

/// Converts a true time to seconds.
pub(crate) fn seconds(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}

/// Formats a trace as JSON lines.
pub(crate) fn write(head: &Head, lines: &[Line]) -> serde_json::Result<String> {
    let mut text = serde_json::to_string(head)?;
    text.push('\n');
    for line in lines {
        text.push_str(&serde_json::to_string(line)?);
        text.push('\n');
    }
    Ok(text)
}

/// Parses a trace of JSON lines.
///
/// # Errors
/// Fails if a line is invalid; the error names its number.
pub(crate) fn read(text: &str) -> Result<(Head, Vec<Line>), String> {
    let mut lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    let (_, first) = lines.next().ok_or("the trace is empty")?;
    let head: Head = serde_json::from_str(first).map_err(|error| format!("line 1, the head of the trace: {error}"))?;
    if head.trace != FORMAT {
        return Err(format!("the trace has format {}; this program reads {FORMAT}", head.trace));
    }
    let line = |(number, line): (usize, &str)| {
        serde_json::from_str(line).map_err(|error| format!("line {}: {error}", number + 1))
    };
    Ok((head, lines.map(line).collect::<Result<_, _>>()?))
}

/// Formats the lines that matter to users as text. Times are relative to the start of the load.
pub(crate) fn tell(lines: &[Line]) -> Vec<String> {
    let begin = lines.iter().find(|line| line.seen == Seen::Begin).map_or(0.0, |line| line.t);
    let mut telling = Story::default();
    for line in lines {
        let member = line.member.as_deref().unwrap_or("");
        match &line.seen {
            // Nodes that members already act for are listed when the load begins.
            Seen::Acts { node, .. } if line.t < begin => {
                telling.acting.insert((member, node));
            }
            Seen::Rests { node } if line.t < begin => {
                telling.acting.remove(&(member, node));
            }
            _ if line.t < begin => {}
            seen => telling.line(&format!("{:8.3}s", line.t - begin), member, seen),
        }
    }
    telling.into_lines()
}

/// The text of a trace in progress.
#[derive(Default)]
struct Story<'a> {
    /// The lines: time, text, and the nodes that they concern.
    lines: Vec<(String, String, Vec<&'a str>)>,
    acting: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Story<'a> {
    fn line(&mut self, time: &str, member: &'a str, seen: &'a Seen) {
        match seen {
            Seen::Begin => {
                self.say(time, seen.words(member));
                for (member, node) in self.acting.clone() {
                    self.push_node_event(time, format!("{member} acts for"), node);
                }
            }
            Seen::Acts { node, .. } => {
                if self.acting.insert((member, node)) {
                    self.push_node_event(time, format!("{member} acts for"), node);
                }
            }
            Seen::Rests { node } => {
                self.acting.remove(&(member, node));
                self.push_node_event(time, format!("{member} rests from"), node);
            }
            Seen::LinkUp { .. }
            | Seen::LinkDown { .. }
            | Seen::Granted { .. }
            | Seen::Action { .. }
            | Seen::ActionUntil { .. }
            | Seen::Acknowledged { .. }
            | Seen::Event { .. } => {}
            seen => self.say(time, seen.words(member)),
        }
    }

    fn say(&mut self, time: &str, what: String) {
        self.lines.push((time.to_owned(), what, Vec::new()));
    }

    /// Adds a node to the last line if time and text are the same, and otherwise starts a new line.
    fn push_node_event(&mut self, time: &str, what: String, node: &'a str) {
        match self.lines.last_mut() {
            Some((at, same, nodes)) if at == time && *same == what => nodes.push(node),
            _ => self.lines.push((time.to_owned(), what, vec![node])),
        }
    }

    fn into_lines(self) -> Vec<String> {
        let line = |(time, what, nodes): (String, String, Vec<&str>)| {
            let nodes = if nodes.len() > FEW_NODES { format!("{} nodes", nodes.len()) } else { nodes.join(" ") };
            format!("{time} {what} {nodes}").trim_end().to_owned()
        };
        self.lines.into_iter().map(line).collect()
    }
}

/// Returns the name under which the coverage counts an event.
pub(crate) fn counted_as(kind: EventKind) -> &'static str {
    match kind {
        EventKind::QuorumLost => "quorum lost",
        EventKind::QuorumRegained => "quorum regained",
        EventKind::MemberDown => "member down",
        EventKind::MemberSuspect => "member suspect",
        EventKind::EpochDecided => "epoch",
        EventKind::ResyncDone => "resync",
        EventKind::NetworkDown => "network down",
        EventKind::NetworkUp => "network up",
        _ => "other event",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::run_with;
    use crate::runner::Options;
    use crate::scenario::short;

    /// Compares the trace of each library scenario with the saved text; `UPDATE=1` saves it again. No scenario may
    /// violate a rule.
    #[test]
    #[ignore = "second tier"]
    fn heavy_every_scenario_is_clean_and_matches_its_golden_trace() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/golden");
        let mut differ = Vec::new();
        for scenario in short() {
            let report = run_with(&scenario, 1, &Options { trace: true, ..Options::default() });
            assert_eq!(report.violations, Vec::<String>::new(), "{}", scenario.name);
            let (_, lines) = report.trace.expect("a trace was asked for");
            let text = tell(&lines).join("\n") + "\n";
            let path = format!("{directory}/{}.txt", scenario.name);
            if std::env::var_os("UPDATE").is_some() {
                std::fs::write(&path, text).expect("the golden directory takes files");
            } else if let Some((line, was, is)) =
                crate::case::difference(&std::fs::read_to_string(&path).unwrap_or_default(), &text)
            {
                differ.push(format!("{}, line {line}:\n  {was}\n  {is}", scenario.name));
            }
        }
        let hint = "to accept them: UPDATE=1 cargo test --workspace --lib golden_trace -- --ignored";
        assert!(differ.is_empty(), "traces differ; {hint}\n{}", differ.join("\n"));
    }

    #[test]
    fn simultaneous_events_of_several_nodes_share_one_line() {
        let line = |t, seen| Line { t, member: Some("m1".to_owned()), seen };
        let acts = |node: &str| Seen::Acts { node: node.to_owned(), until: 9.0, token: None };
        let lines = [line(5.0, Seen::Begin), line(6.5, acts("n1")), line(6.5, acts("n2")), line(6.6, acts("n1"))];
        assert_eq!(tell(&lines)[1..], ["   1.500s m1 acts for n1 n2"]);
    }
}
