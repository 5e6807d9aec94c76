//! Summarizes each requested action as one log line, from the start record of each manager and the result of each node.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::name::{MemberName, NodeName};

use super::{AuditRecord, LineKind, LogLine, Outcome, fold, fold_for_text, fold_members};

/// The maximum delay between a command's latest record and its start on another manager, in milliseconds.
const LATE_MS: u64 = 2_000;

/// How an action ended on a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End<'a> {
    Done,
    Failed(Option<i32>, Option<&'a str>),
    /// The action was killed for this reason, so its effect is unknown.
    Killed(&'a str),
    /// The manager was lost, and will never report the result.
    Lost,
    Open,
}

/// An action on one node.
struct OnNode<'a> {
    manager: &'a MemberName,
    token: &'a str,
    end: End<'a>,
}

/// The audit records of one command.
struct Command<'a> {
    line: LogLine,
    until_ms: u64,
    nodes: BTreeMap<&'a NodeName, OnNode<'a>>,
}

pub(super) fn lines(records: &[AuditRecord], silent: &[MemberName], details: bool) -> Vec<LogLine> {
    let mut ends = BTreeMap::new();
    let mut managers: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    let mut begun = Vec::new();
    for line in records {
        match line {
            AuditRecord::Ended { id, at_ms, node, error, unknown: true, .. } => {
                ends.insert((node.as_str(), id.as_str()), (*at_ms, End::Killed(error.as_deref().unwrap_or_default())));
            }
            AuditRecord::Ended { id, at_ms, node, status, error, unknown: false } => {
                let end = if *status == Some(0) { End::Done } else { End::Failed(*status, error.as_deref()) };
                // The copy of a member that runs release 0.4 lacks `unknown`, so it replaces no other.
                ends.entry((node.as_str(), id.as_str())).or_insert((*at_ms, end));
            }
            AuditRecord::Manager { at_ms, node, token, .. } => {
                managers.entry(node.as_str()).or_default().push((*at_ms, token.as_deref()));
            }
            AuditRecord::Begun { at_ms, id, .. } => begun.push((*at_ms, id, line)),
            _ => {}
        }
    }
    begun.sort_by_key(|(at_ms, id, _)| (*at_ms, *id));
    let (mut commands, mut latest) = (Vec::<Command<'_>>::new(), BTreeMap::new());
    // The lines of one audit record stay together.
    let mut places: BTreeMap<&str, usize> = BTreeMap::new();
    let mut last_of: BTreeMap<&NodeName, usize> = BTreeMap::new();
    for (_, _, line) in begun {
        let AuditRecord::Begun { id, at_ms, user, member, manager, action, arguments, nodes } = line else { continue };
        let same = (user, member, action, arguments);
        // A repeated node belongs to another command. So does a node in a later line, to keep its lines in order.
        let goes_on = |place: &usize| {
            let command = &commands[*place];
            *at_ms <= command.until_ms.saturating_add(LATE_MS)
                && !nodes.values().flatten().any(|node| last_of.get(node) >= Some(place))
        };
        let place = places.get(id.as_str()).copied().or_else(|| latest.get(&same).copied().filter(goes_on));
        let place = place.unwrap_or_else(|| {
            let line = LogLine {
                user: user.clone(),
                member: Some(member.clone()),
                command: action.clone(),
                arguments: arguments.clone(),
                ..LogLine::new(LineKind::Action, *at_ms, *at_ms)
            };
            commands.push(Command { line, until_ms: *at_ms, nodes: BTreeMap::new() });
            commands.len() - 1
        });
        places.insert(id, place);
        latest.insert(same, place);
        let command = &mut commands[place];
        for (token, node) in nodes.iter().flat_map(|(token, nodes)| nodes.iter().map(move |node| (token, node))) {
            let (ended_ms, end) = ends.get(&(node.as_str(), id.as_str())).copied().unwrap_or_else(|| {
                let is_later = |(since, next): &(u64, Option<&str>)| since > at_ms && *next != Some(token.as_str());
                let has_moved = managers.get(node.as_str()).is_some_and(|all| all.iter().any(is_later));
                (*at_ms, if has_moved || silent.contains(manager) { End::Lost } else { End::Open })
            });
            command.until_ms = command.until_ms.max(ended_ms);
            last_of.insert(node, place);
            command.nodes.insert(node, OnNode { manager, token, end });
        }
    }
    commands.into_iter().map(|command| command.into_line(details)).collect()
}

impl Command<'_> {
    fn into_line(self, details: bool) -> LogLine {
        let others = self.nodes.iter().filter(|(_, one)| one.end != End::Done);
        let outcome = |(_, one): (_, &OnNode<'_>)| match one.end {
            End::Done => Outcome::Done,
            End::Failed(..) => Outcome::Failed,
            End::Killed(_) | End::Lost | End::Open => Outcome::Unknown,
        };
        let line = LogLine {
            after_ms: self.until_ms - self.line.at_ms,
            outcome: self.nodes.iter().map(outcome).max().unwrap_or_default(),
            result: self.result(),
            failed: fold(others.map(|(node, _)| *node)),
            details: if details { self.details() } else { Vec::new() },
            ..self.line
        };
        line.on(self.nodes.into_keys())
    }

    /// Counts the outcomes, and reports the most frequent cause of failure.
    fn result(&self) -> String {
        let (mut done, mut open, mut lost) = (0, 0, Vec::new());
        let mut reasons: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        let mut statuses = BTreeSet::new();
        let mut killed: BTreeMap<&str, usize> = BTreeMap::new();
        for (node, one) in &self.nodes {
            match one.end {
                End::Done => done += 1,
                End::Open => open += 1,
                End::Killed(reason) => *killed.entry(reason).or_default() += 1,
                End::Lost => lost.push(one.manager),
                End::Failed(status, error) => {
                    let error = error.unwrap_or_default();
                    statuses.insert(status);
                    reasons.entry(pattern(error, node)).or_default().push(error);
                }
            }
        }
        let failed: usize = reasons.values().map(Vec::len).sum();
        let errors = reasons.values().max_by_key(|errors| errors.len()).map_or(&[][..], Vec::as_slice);
        let reason = &common(errors);
        let status = if statuses.len() == 1 { statuses.first().copied().flatten() } else { None };
        let failure = match failed - errors.len() {
            0 => failure(status, reason),
            _ if reason.is_empty() => failure(status, ""),
            _ => format!("{}, {} of them: {reason}", failure(status, ""), errors.len()),
        };
        let names = fold_members(lost.iter().copied());
        let parts = [(done, words(End::Done, "")), (open, words(End::Open, ""))];
        let killed = killed.into_iter().map(|(reason, nodes)| (nodes, words(End::Killed(reason), "")));
        let parts = parts.into_iter().chain(killed).chain([(lost.len(), words(End::Lost, &names)), (failed, failure)]);
        let counted = |(nodes, words): (usize, String)| {
            if nodes == self.nodes.len() { words } else { format!("{nodes} {words}") }
        };
        parts.filter(|(nodes, _)| *nodes > 0).map(counted).collect::<Vec<_>>().join(", ")
    }

    /// Returns one line per outcome and manager.
    fn details(&self) -> Vec<String> {
        let mut alike: BTreeMap<_, Vec<&NodeName>> = BTreeMap::new();
        for (node, OnNode { manager, token, end }) in &self.nodes {
            alike.entry((*end, *manager, *token)).or_default().push(node);
        }
        let line = |((end, manager, token), nodes): ((End<'_>, &MemberName, &str), Vec<&NodeName>)| {
            format!("{} on {manager}, token {token}: {}", fold_for_text(nodes), words(end, manager.as_str()))
        };
        alike.into_iter().map(line).collect()
    }
}

fn words(end: End<'_>, manager: &str) -> String {
    match end {
        End::Done => "done".to_owned(),
        End::Failed(status, error) => failure(status, error.unwrap_or_default()),
        End::Killed(reason) => format!("unknown: {reason}"),
        End::Lost => format!("unknown: {manager} became unreachable or was stopped"),
        End::Open => "running or unknown".to_owned(),
    }
}

fn failure(status: Option<i32>, error: &str) -> String {
    let status = status.map(|status| format!(" with {status}")).unwrap_or_default();
    if error.is_empty() { format!("failed{status}") } else { format!("failed{status}: {error}") }
}

/// Returns an error with `*` in place of the words that differ from node to node: its name, addresses and numbers.
fn pattern(error: &str, node: &NodeName) -> String {
    let is_own = |word: &str| word.contains(|letter: char| letter.is_ascii_digit()) || word.contains(node.as_str());
    error.split(' ').map(|word| if is_own(word) { "*" } else { word }).collect::<Vec<_>>().join(" ")
}

/// Returns the words that errors of one [`pattern`] have in common, with `*` for the others.
fn common(errors: &[&str]) -> String {
    let mut words: Vec<_> = errors.first().copied().unwrap_or_default().split(' ').collect();
    for error in errors {
        words.iter_mut().zip(error.split(' ')).filter(|(kept, word)| *kept != word).for_each(|(kept, _)| *kept = "*");
    }
    words.join(" ")
}
