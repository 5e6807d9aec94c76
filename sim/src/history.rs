//! A consistency checker for client histories, in the style of Jepsen: no acknowledged write may be lost.
//!
//! It knows nothing of processes, clocks or the collective. The caller records client requests in a [`History`], reads
//! from all members once the system is quiescent, and calls [`History::check`]. The next history starts from the agreed
//! state, so a long run needs little memory.
//!
//! A [`Register`] is anything that has one value at a time: an attribute of a node, or whether a node is in a group.
//! Two requests overlap unless one began after the other ended. Overlapping requests may take effect in either order. A
//! request with an unknown outcome may take effect at any time, or never.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

mod timeline;

/// Something that has one value at a time, such as `custom.a` of the node `n1`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Register {
    pub(crate) node: Arc<str>,
    /// What it is about the node, such as `custom.a` or `in rack1`.
    pub(crate) what: Arc<str>,
}

/// The value of a register; none if it was never set, or was cleared.
pub(crate) type Value = Option<Arc<str>>;

/// When something began and when it had ended, in nanoseconds of one clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

/// What a client was told about its write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// It counts.
    Done,
    /// It was refused for this reason. Nothing was stored.
    Refused(String),
    /// Nobody knows whether it counts: a limit was exceeded, or the connection was lost.
    Unknown(String),
}

/// A request that changes registers.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    /// The member that was asked.
    pub(crate) member: usize,
    pub(crate) span: Span,
    pub(crate) answer: Answer,
    /// The request in words.
    pub(crate) what: Arc<str>,
    pub(crate) puts: Vec<(Register, Value)>,
}

/// How new the values must be that a member shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trust {
    /// It was asked for whatever it has.
    Stale,
    /// It had quorum.
    Quorum,
    /// All members said that they have everything, and nobody wrote.
    Settled,
}

/// What a member showed.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) member: usize,
    pub(crate) span: Span,
    pub(crate) trust: Trust,
    pub(crate) shown: Vec<(Register, Value)>,
}

/// The requests between two quiet moments.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// The values on which all members agreed when it began.
    pub(crate) agreed: BTreeMap<Register, Value>,
    pub(crate) writes: Vec<Write>,
    pub(crate) reads: Vec<Read>,
}

/// What a history can do wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rule {
    /// An acknowledged write counts until a later one takes its place.
    Kept,
    /// A member shows only what was written, and nothing that was refused.
    Written,
    /// A member does not go back behind what it showed or acknowledged.
    Onward,
    /// Members that have everything show the same.
    Same,
}

/// One value that a member must not have shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) rule: Rule,
    pub(crate) register: Register,
    /// The read that showed it, by its place in the history.
    pub(crate) read: usize,
    /// The write that should have counted instead, by its place in the history.
    pub(crate) write: Option<usize>,
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:6.3} - {:6.3} s", self.from as f64 / 1e9, self.to as f64 / 1e9)
    }
}

impl Register {
    pub(crate) fn new(node: &str, what: &str) -> Self {
        Self { node: node.into(), what: what.into() }
    }
}

impl fmt::Display for Register {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.node, self.what)
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kept => "an acknowledged write is lost",
            Self::Written => "a member shows what nobody wrote, or what was refused",
            Self::Onward => "a member shows less than it showed before",
            Self::Same => "members that have everything differ",
        })
    }
}

/// Returns a value as the story shows it.
fn shown(value: &Value) -> &str {
    value.as_deref().unwrap_or("nothing")
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done => f.write_str("ok"),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::Unknown(why) => write!(f, "nobody knows: {why}"),
        }
    }
}

impl History {
    /// Returns every value that a member must not have shown, the most serious rules first.
    ///
    /// A member may go back for a moment while writes that overlapped are put in order, so it is only held to what is
    /// older than `patience` in nanoseconds. At quiet moments nothing is excused.
    pub(crate) fn check(&self, patience: u64) -> Vec<Finding> {
        let (pasts, unwritten) = (self.pasts(), RegisterHistory::new(None));
        let mut floors = Floors::new(self, patience);
        let mut settled: HashMap<&Register, &Value> = HashMap::new();
        let mut findings = Vec::new();
        let mut order: Vec<_> = (0..self.reads.len()).collect();
        order.sort_by_key(|read| self.reads[*read].span.from);
        for number in order {
            let read = &self.reads[number];
            floors.advance(read.span.from, &pasts);
            for (register, value) in &read.shown {
                let past = pasts.get(register).unwrap_or(&unwritten);
                let mut find =
                    |rule, write| findings.push(Finding { rule, register: register.clone(), read: number, write });
                let Some(last) = past.last_of(value, read.span.to) else {
                    match past.refused(value) {
                        Some(refused) => find(Rule::Written, Some(refused)),
                        None if value.is_some() => find(Rule::Written, None),
                        // A member that is only just joining has nothing yet, and may say so if an old copy is enough.
                        None if read.trust > Trust::Stale => find(Rule::Kept, None),
                        None => {}
                    }
                    continue;
                };
                let floor = match read.trust {
                    Trust::Stale => None,
                    Trust::Quorum => floors.of(read.member, register).map(|floor| (Rule::Onward, floor)),
                    Trust::Settled => past.acknowledged_before(read.span.from).map(|newest| (Rule::Kept, newest)),
                };
                if let Some((rule, floor)) = floor.filter(|(_, floor)| last < floor.from) {
                    find(rule, floor.write);
                }
                if read.trust == Trust::Settled && *settled.entry(register).or_insert(value) != value {
                    find(Rule::Same, None);
                }
            }
        }
        findings.sort_by_key(|finding| (finding.rule, finding.read));
        findings
    }

    /// Sorts the writes by register.
    fn pasts(&self) -> HashMap<&Register, RegisterHistory<'_>> {
        let mut pasts: HashMap<_, _> =
            self.agreed.iter().map(|(register, value)| (register, RegisterHistory::new(value.as_deref()))).collect();
        let mut order: Vec<_> = (0..self.writes.len()).collect();
        order.sort_by_key(|write| self.writes[*write].span.from);
        for number in order {
            let write = &self.writes[number];
            for (register, value) in &write.puts {
                pasts.entry(register).or_insert_with(|| RegisterHistory::new(None)).add(
                    number,
                    write,
                    value.as_deref(),
                );
            }
        }
        pasts.values_mut().for_each(RegisterHistory::sort);
        pasts
    }
}

/// A write of a register.
#[derive(Clone, Copy, Debug)]
struct Held {
    /// When it began.
    from: u64,
    /// Its place in the history; none for the value at the beginning.
    write: Option<usize>,
}

/// The writes of one value of a register, up to one of them.
#[derive(Clone, Copy, Debug)]
struct Same {
    held: Held,
    /// Until when any of them may have taken effect.
    until: u64,
}

/// All writes of one register.
#[derive(Debug)]
struct RegisterHistory<'a> {
    /// The writes of each value, in the order in which they began.
    values: BTreeMap<Option<&'a str>, Vec<Same>>,
    /// When acknowledged writes had ended, and the one of those so far that began last.
    acknowledged: Vec<(u64, Held)>,
    refused: Vec<(Option<&'a str>, usize)>,
}

impl<'a> RegisterHistory<'a> {
    fn new(agreed: Option<&'a str>) -> Self {
        let first = Same { held: Held { from: 0, write: None }, until: 0 };
        Self { values: BTreeMap::from([(agreed, vec![first])]), acknowledged: Vec::new(), refused: Vec::new() }
    }

    /// Adds a write. They come in the order in which they began.
    fn add(&mut self, number: usize, write: &Write, value: Option<&'a str>) {
        let until = match write.answer {
            Answer::Done => write.span.to,
            Answer::Unknown(_) => u64::MAX,
            Answer::Refused(_) => return self.refused.push((value, number)),
        };
        let held = Held { from: write.span.from, write: Some(number) };
        let same = self.values.entry(value).or_default();
        let latest = same.last().map_or(0, |same| same.until);
        same.push(Same { held, until: until.max(latest) });
        if write.answer == Answer::Done {
            self.acknowledged.push((until, held));
        }
    }

    fn sort(&mut self) {
        self.acknowledged.sort_by_key(|(to, _)| *to);
        let mut newest: Option<Held> = None;
        for (_, held) in &mut self.acknowledged {
            *held = newest.filter(|newest| newest.from > held.from).unwrap_or(*held);
            newest = Some(*held);
        }
    }

    /// Returns until when a write of that value may have taken effect, of those that began before `time`. `None` if there
    /// is none.
    fn last_of(&self, value: &Value, time: u64) -> Option<u64> {
        let same = self.values.get(&value.as_deref())?;
        let begun = same.partition_point(|same| same.held.from <= time);
        same[..begun].last().map(|same| same.until)
    }

    /// Returns the first write of that value.
    fn first_of(&self, value: &Value) -> Option<Held> {
        self.values.get(&value.as_deref())?.first().map(|same| same.held)
    }

    /// Returns the write that began last among those that were acknowledged before `time`.
    fn acknowledged_before(&self, time: u64) -> Option<Held> {
        let ended = self.acknowledged.partition_point(|(to, _)| *to < time);
        self.acknowledged[..ended].last().map(|(_, held)| *held)
    }

    /// Returns a refused write of that value.
    fn refused(&self, value: &Value) -> Option<usize> {
        self.refused.iter().find(|(refused, _)| *refused == value.as_deref()).map(|(_, write)| *write)
    }
}

/// What each member has shown or acknowledged, long enough ago.
struct Floors<'a> {
    history: &'a History,
    patience: u64,
    /// What is still to come, with the time from which it counts, the latest first.
    ahead: Vec<(u64, Source)>,
    floors: HashMap<(usize, &'a Register), Held>,
}

/// Why a member is held to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// It acknowledged this write.
    Write(usize),
    /// It showed this.
    Read(usize),
}

impl<'a> Floors<'a> {
    fn new(history: &'a History, patience: u64) -> Self {
        let writes = history.writes.iter().enumerate().filter(|(_, write)| write.answer == Answer::Done);
        let writes = writes.map(|(number, write)| (write.span.to, Source::Write(number)));
        let reads = history.reads.iter().enumerate().filter(|(_, read)| read.trust == Trust::Quorum);
        let reads = reads.map(|(number, read)| (read.span.to, Source::Read(number)));
        let mut ahead: Vec<_> = writes.chain(reads).map(|(to, source)| (to.saturating_add(patience), source)).collect();
        ahead.sort_by(|a, b| b.cmp(a));
        Self { history, patience, ahead, floors: HashMap::new() }
    }

    /// Counts what a member is held to from `now` on.
    fn advance(&mut self, now: u64, pasts: &HashMap<&'a Register, RegisterHistory<'a>>) {
        while let Some((_, source)) = self.ahead.pop_if(|(time, _)| *time < now) {
            match source {
                Source::Write(number) => {
                    let write = &self.history.writes[number];
                    let held = Held { from: write.span.from, write: Some(number) };
                    write.puts.iter().for_each(|(register, _)| self.raise(write.member, register, held));
                }
                Source::Read(number) => {
                    let read = &self.history.reads[number];
                    for (register, value) in &read.shown {
                        let Some(past) = pasts.get(register) else { continue };
                        // What was not acknowledged yet may still give way to a write that it overlapped.
                        let until = past.last_of(value, read.span.to).map(|until| until.saturating_add(self.patience));
                        if let Some(first) = past.first_of(value)
                            && until.is_some_and(|until| until < now)
                        {
                            self.raise(read.member, register, first);
                        }
                    }
                }
            }
        }
    }

    fn raise(&mut self, member: usize, register: &'a Register, held: Held) {
        let floor = self.floors.entry((member, register)).or_insert(held);
        if floor.from < held.from {
            *floor = held;
        }
    }

    fn of(&self, member: usize, register: &'a Register) -> Option<Held> {
        self.floors.get(&(member, register)).copied()
    }
}

#[cfg(test)]
mod tests;
