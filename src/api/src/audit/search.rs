//! Audit log filters, and the search with which a member selects matching records from its own log, newest first.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::line_text::{self, RecordKind};
use super::{AuditRecord, ChangeLine};

/// The request that removes nodes.
const REMOVE_NODES: &str = "remove-nodes";
/// The words by which records of managers and states are found, although their lines may lack them.
const IMPLIED_WORDS: &str = "takeover manager finds";
/// Up to this number of names, searching a line for each is quicker than looking up each word of the line.
const NAMES_FEW: usize = 8;
/// How many nodes that had the same result count as one line.
const NODES_A_LINE: usize = 10;
/// How many nodes one line of an answer names. Lines travel in frames, which are bounded.
const ALIKE_MAX: usize = 1_000;
/// Records within this many milliseconds may belong to one command, so a search does not stop between them.
const TOGETHER_MS: u64 = 2_000;

/// The filters of an audit log query, in addition to its nodes and start time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LogFilter {
    /// Only records that started before this time, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// Only requests by this user, given as `user` or `user@member`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Only records that contain all of these strings, ignoring case.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub words: Vec<String>,
    /// Only operations that failed or have an unknown outcome.
    pub failed: bool,
    /// Whether to return only `lines`. Then `entries`, `managers` and `states` are empty, and the response covers a
    /// longer period.
    pub lines_only: bool,
    /// Whether to include details and routine events.
    pub details: bool,
    /// Whether the query comes from a member that replicates the records of user requests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub to_copy: bool,
}

impl LogFilter {
    /// Returns whether the filter matches every record.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the filter matches requests by this user on this member.
    pub fn wants_user(&self, user: Option<&str>, member: Option<&MemberName>) -> bool {
        self.user.as_deref().is_none_or(|wanted| {
            let (name, on) = wanted.rsplit_once('@').unwrap_or_default();
            // The name of a token stands for all tokens that have had it.
            let is_user = |name: &str| {
                let rest = user.and_then(|user| user.strip_prefix(name));
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(crate::TOKEN_ID_SEPARATOR))
            };
            is_user(wanted) || (is_user(name) && member.is_some_and(|member| member.as_str() == on))
        })
    }

    /// Returns whether the filter matches a text.
    pub fn wants_text(&self, text: impl FnOnce() -> String) -> bool {
        self.words.is_empty() || {
            let text = text().to_lowercase();
            self.words.iter().all(|word| text.contains(&word.to_lowercase()))
        }
    }
}

/// A query for audit records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditQuery {
    /// Only those of these nodes and groups, which need not exist any more.
    pub names: Option<BTreeSet<String>>,
    /// Only those since then, in milliseconds since 1970.
    pub since_ms: u64,
    /// About this number of lines, the latest ones.
    pub last: usize,
    /// The collective whose changes are wanted; none if the requester runs a release that knows only actions.
    pub collective: Option<String>,
    /// Further conditions on the records.
    pub filter: LogFilter,
}

impl AuditQuery {
    fn has(&self, name: &str) -> bool {
        self.names.as_ref().is_none_or(|names| names.contains(name))
    }

    /// Returns whether a record matches the time, user and text filters. An end record is matched only by its time.
    fn matches(&self, line: &AuditRecord) -> bool {
        let filter = &self.filter;
        let is_early = filter.until_ms.is_none_or(|until| line.at_ms() < until);
        let by_nobody =
            |text: &dyn Fn() -> String| is_early && filter.user.is_none() && !filter.to_copy && filter.wants_text(text);
        line.at_ms() >= self.since_ms
            && match line {
                AuditRecord::Begun { user, member, action, arguments, .. } => {
                    is_early
                        && filter.wants_user(user.as_deref(), Some(member))
                        && filter.wants_text(|| format!("{action} {}", arguments.join(" ")))
                }
                AuditRecord::Change(change) | AuditRecord::Values(change) => {
                    is_early
                        && self.collective.as_ref() == Some(&change.collective)
                        && filter.wants_user(change.user.as_deref(), change.member.as_ref())
                        && filter.wants_text(|| change.text())
                }
                AuditRecord::Manager { manager, .. } => by_nobody(&|| format!("takeover manager {manager}")),
                AuditRecord::State { action, state, .. } => by_nobody(&|| format!("{action} finds {state}")),
                AuditRecord::Ended { .. } => true,
                AuditRecord::Alike { .. } | AuditRecord::More { .. } | AuditRecord::Dropped { .. } => false,
            }
    }

    /// Removes unselected nodes from a record. Returns whether the record concerns a selected node or group.
    fn narrow(&self, line: &mut AuditRecord) -> bool {
        match line {
            _ if self.names.is_none() => true,
            AuditRecord::Begun { nodes, .. } => {
                nodes.values_mut().for_each(|nodes| nodes.retain(|node| self.has(node.as_str())));
                nodes.values().any(|nodes| !nodes.is_empty())
            }
            AuditRecord::Change(change) | AuditRecord::Values(change) => self.narrow_change(change),
            _ => line.node_mut().is_some_and(|node| self.has(node.as_str())),
        }
    }

    fn narrow_change(&self, change: &mut ChangeLine) -> bool {
        if change.nodes.iter().any(|node| self.has(node.as_str())) {
            change.nodes.retain(|node| self.has(node.as_str()));
            return true;
        }
        if !change.nodes.is_empty() && change.target.split([',', '@']).any(|name| self.has(name)) {
            return true;
        }
        // The groups of a removal are those of its nodes. In an import, the nodes beside a group may be any.
        if change.request != REMOVE_NODES {
            change.nodes.clear();
        }
        change.groups.iter().any(|name| self.has(name))
    }

    /// Returns the part of a record that matches the query.
    pub(super) fn pick(&self, mut line: AuditRecord) -> Option<AuditRecord> {
        (self.matches(&line) && self.narrow(&mut line)).then_some(line)
    }
}

/// A search through the lines of one member, from the latest to the oldest.
#[derive(Debug)]
pub struct AuditSearch<'a> {
    query: &'a AuditQuery,
    /// The latest first.
    found: Vec<AuditRecord>,
    /// End records whose start record has not been read yet, by ID. They are included only if the start record is.
    ends: BTreeMap<String, Vec<AuditRecord>>,
    /// The changes whose outcome was found, so that their start records can be skipped.
    ended: BTreeSet<String>,
    /// How much was found, in parts of a line.
    weight: usize,
    /// The time of the latest line for which there was no room.
    more_ms: Option<u64>,
}

impl<'a> AuditSearch<'a> {
    /// Begins a search.
    pub const fn new(query: &'a AuditQuery) -> Self {
        Self { query, found: Vec::new(), ends: BTreeMap::new(), ended: BTreeSet::new(), weight: 0, more_ms: None }
    }

    /// Returns whether lines were left out, so that older files need not be read.
    pub const fn is_full(&self) -> bool {
        self.more_ms.is_some()
    }

    /// Returns the time of the latest line that was left out.
    pub const fn unread_until_ms(&self) -> Option<u64> {
        self.more_ms
    }

    /// Processes the lines of the next older file, which has the oldest first.
    ///
    /// A line is parsed only if its text shows that it may match.
    pub fn offer_file(&mut self, lines: &[&str]) {
        let mut prefilter = Prefilter::new(self.query);
        let mut unwanted = BTreeSet::new();
        let mut last_unwanted = None;
        let mut candidates = Vec::new();
        for line in lines {
            match line_text::kind_and_id(line) {
                Some((RecordKind::Begun, id)) if !prefilter.may_match(line) => {
                    self.ends.remove(id);
                    unwanted.insert(id);
                    last_unwanted = Some(id);
                }
                // Most lines are the ends of actions on single nodes, and directly follow their start.
                Some((RecordKind::Ended, id)) if last_unwanted == Some(id) || unwanted.contains(id) => {}
                Some((RecordKind::Change, _)) | None if !prefilter.may_match(line) => {}
                _ => candidates.push(line),
            }
        }
        candidates.into_iter().rev().for_each(|line| self.offer(line));
    }

    /// Returns false if the text of a line shows that it concerns none of the wanted nodes and groups.
    fn may_name(&self, text: &str) -> bool {
        let Some(names) = &self.query.names else { return true };
        if names.len() <= NAMES_FEW {
            return names.iter().any(|name| text.contains(name));
        }
        if let Some(node) = line_text::node(text) {
            return names.contains(node);
        }
        text.split(['"', ',', '@']).any(|word| !word.is_empty() && names.contains(word))
    }

    /// Processes the next older line. Skips lines that a crash truncated or a later release wrote.
    pub fn offer(&mut self, text: &str) {
        if !self.may_name(text) {
            return;
        }
        let Ok(mut line) = serde_json::from_str::<AuditRecord>(text) else { return };
        if !self.query.matches(&line) {
            if let AuditRecord::Begun { id, .. } = &line {
                self.ends.remove(id);
            }
            return;
        }
        if !self.query.narrow(&mut line) {
            return;
        }
        match &line {
            AuditRecord::Ended { .. } if self.is_full() => {}
            AuditRecord::Ended { id, .. } => self.ends.entry(id.clone()).or_default().push(line),
            AuditRecord::Change(change) | AuditRecord::Values(change) if change.outcome.is_some() => {
                self.ended.insert(change.id.clone());
                self.take(line);
            }
            AuditRecord::Change(change) | AuditRecord::Values(change) if self.ended.contains(&change.id) => {}
            _ => self.take(line),
        }
    }

    fn take(&mut self, line: AuditRecord) {
        let room = self.query.last.saturating_mul(NODES_A_LINE);
        let is_near = self.found.last().is_some_and(|last| last.at_ms().abs_diff(line.at_ms()) <= TOGETHER_MS);
        if self.is_full() || self.weight >= if is_near { room.saturating_mul(2) } else { room } {
            self.more_ms = self.more_ms.max(Some(line.at_ms()));
            return;
        }
        let ends = if let AuditRecord::Begun { id, .. } = &line { self.ends.remove(id) } else { None };
        for line in ends.into_iter().flatten().chain([line]) {
            self.weight += match &line {
                AuditRecord::Change(change) | AuditRecord::Values(change) => NODES_A_LINE + change.nodes.len(),
                _ if self.query.filter.lines_only && likeness(&line).is_some() => 1,
                _ => NODES_A_LINE,
            };
            self.found.push(line);
        }
    }

    /// Returns the lines for the requester, the oldest first, and then whether there are more.
    pub fn finish(self) -> Vec<String> {
        // This member may have missed a beginning that others have.
        let alone = self.ends.into_values().flat_map(|ends| ends.into_iter().rev());
        let mut lines: Vec<_> = alone.chain(self.found.into_iter().rev()).collect();
        if self.query.filter.lines_only {
            lines = together(lines);
        }
        lines.extend(self.more_ms.map(|at_ms| AuditRecord::More { at_ms }));
        lines.iter().filter_map(|line| serde_json::to_string(line).ok()).collect()
    }
}

/// Rules out lines by their text, for the time, user and words of a query.
struct Prefilter<'a> {
    query: &'a AuditQuery,
    /// The runs of letters and digits in the wanted user and words, in lower case. JSON does not escape those.
    fragments: Vec<String>,
    lower_case: String,
}

impl<'a> Prefilter<'a> {
    fn new(query: &'a AuditQuery) -> Self {
        let wanted = query.filter.words.iter().chain(&query.filter.user);
        let runs = wanted.flat_map(|text| text.split(|sign: char| !sign.is_ascii_alphanumeric()));
        let fragments = runs.map(str::to_ascii_lowercase).filter(|run| !IMPLIED_WORDS.contains(run)).collect();
        Self { query, fragments, lower_case: String::new() }
    }

    fn may_match(&mut self, line: &str) -> bool {
        let Some(at_ms) = line_text::time(line) else { return true };
        if at_ms < self.query.since_ms || self.query.filter.until_ms.is_some_and(|until_ms| at_ms >= until_ms) {
            return false;
        }
        // The lower case of a few other characters is an ASCII letter.
        if self.fragments.is_empty() || !line.is_ascii() {
            return true;
        }
        line.clone_into(&mut self.lower_case);
        self.lower_case.make_ascii_lowercase();
        self.fragments.iter().all(|fragment| self.lower_case.contains(fragment))
    }
}

/// Returns the key by which equal records about different nodes are merged; `None` for a failure.
fn likeness(line: &AuditRecord) -> Option<(u64, [&str; 3])> {
    match line {
        AuditRecord::Ended { id, status: Some(0), unknown: false, .. } => Some((0, [id, "", ""])),
        AuditRecord::Manager { at_ms, manager, token, .. } => {
            Some((at_ms / 1_000, [manager.as_str(), token.as_deref().unwrap_or_default(), ""]))
        }
        AuditRecord::State { at_ms, manager, action, state, .. } => {
            Some((at_ms / 1_000, [manager.as_str(), state, action]))
        }
        _ => None,
    }
}

/// Merges equal records about several nodes into one, which has the time of the last.
fn together(lines: Vec<AuditRecord>) -> Vec<AuditRecord> {
    let mut alike: BTreeMap<_, (AuditRecord, Vec<NodeName>)> = BTreeMap::new();
    let mut others = Vec::new();
    for mut line in lines {
        let Some((second, words)) = likeness(&line) else {
            others.push(line);
            continue;
        };
        let key = (second, words.map(str::to_owned));
        let (latest, nodes) = alike.entry(key).or_insert_with(|| (line.clone(), Vec::new()));
        nodes.extend(line.node_mut().cloned());
        if line.at_ms() > latest.at_ms() {
            *latest = line;
        }
    }
    for (line, nodes) in alike.into_values() {
        let part = |nodes: &[NodeName]| AuditRecord::Alike { line: Box::new(line.clone()), nodes: nodes.to_vec() };
        others.extend(nodes.chunks(ALIKE_MAX).map(part));
    }
    others
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn skipping_lines_finds_the_same_as_parsing_all_wherever_a_file_ends() {
        let mut records = Vec::new();
        for (at_ms, (id, user)) in [("on", "ann"), ("off", "bob"), ("reset", "ann")].into_iter().enumerate() {
            records.push(json!({"receipt": "begun", "id": id, "at_ms": at_ms, "user": user, "member": "m",
                "manager": "m", "action": "power", "arguments": [id], "nodes": {"0.1.1": ["n1", "n10"]}}));
            records.extend(["n1", "n10"].map(|node| json!({"receipt": "ended", "id": id, "at_ms": 9, "node": node})));
        }
        records.push(
            json!({"receipt": "values", "id": "v", "at_ms": 3, "user": "bob", "member": "m", "command": "attrib",
            "target": "r1,r2", "arguments": ["note=\"Off\""], "nodes": ["n10"]}),
        );
        records.push(json!({"receipt": "manager", "at_ms": 1, "node": "n1", "manager": "m"}));
        let records: Vec<AuditRecord> = serde_json::from_value(records.into()).expect("records");
        let texts: Vec<_> = records.iter().map(|record| serde_json::to_string(record).expect("data")).collect();
        let lines: Vec<_> = texts.iter().map(String::as_str).collect();
        assert_eq!((line_text::time(lines[9]), line_text::node(lines[2])), (Some(3), Some("n10")));
        let words = ["OFF", "take", "r2 note=\"off"].map(|word| json!({"words": [word]}));
        let others = [json!({}), json!({"user": "ann"}), json!({"user": "bob@m"}), json!({"until_ms": 2})];
        for filter in words.iter().chain(&others) {
            for names in [json!(null), json!(["n1"]), json!(["n1", "r2", "a", "b", "c", "d", "e", "f", "g"])] {
                let query = json!({"names": names, "last": 99, "filter": filter, "collective": ""});
                let query: AuditQuery = serde_json::from_value(query).expect("a query");
                let mut parsing = AuditSearch::new(&query);
                lines.iter().rev().for_each(|line| parsing.offer(line));
                let expected = parsing.finish();
                let matching = records.iter().filter_map(|record| query.pick(record.clone()));
                for record in matching.filter(|record| !matches!(record, AuditRecord::Ended { .. })) {
                    assert!(expected.contains(&serde_json::to_string(&record).expect("data")), "{query:?}: {record:?}");
                }
                for length in 1..=lines.len() {
                    let mut skipping = AuditSearch::new(&query);
                    lines.chunks(length).rev().for_each(|file| skipping.offer_file(file));
                    assert_eq!(skipping.finish(), expected, "{query:?} in files of {length}");
                }
            }
        }
    }
}
