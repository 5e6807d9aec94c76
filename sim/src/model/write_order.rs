//! A model of two writers of one value: of two consecutive acknowledged writes, the later one wins (I8, R14).
//!
//! Each writer is a member. It stores a change, which replicates in any order or not at all, and waits until a majority
//! of the voters has acknowledged it. An acknowledgement lists the changes that the voter holds and the writer did not
//! know. Meanwhile the voter set may change. Of concurrent changes, the one with the higher number is visible, with
//! ties going to the second writer, as in the database.
//!
//! A crashed member takes no further steps. So crashes need no steps of their own: the search also covers every path on
//! which a member does nothing more. The same holds for lost messages.

use super::explore::{Model, Step};
use super::{Rule, majority};

/// The number of members in every model. The first two are the writers.
const MEMBERS: usize = 5;
/// How often a writer may have to store its value: once, and once more above that of the other.
const ROUNDS: usize = 2;
/// All changes: the one before both writers, then those of each.
const CHANGES: usize = 1 + 2 * ROUNDS;

/// A set of changes, one bit each.
type Changes = u8;

/// The model within some bounds and without some rules.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Above {
    pub(super) bounds: Bounds,
    pub(super) without: &'static [Rule],
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The voters of each epoch, one bit each.
    pub(super) rosters: &'static [u8],
    /// Whether the second writer writes the value that was there before.
    pub(super) is_there: bool,
}

/// The complete state at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    epoch: u8,
    /// What each member has on its disk.
    has: [Changes; MEMBERS],
    /// What the author of each change had when it wrote it.
    past: [Changes; CHANGES],
    writers: [Writer; 2],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Writer {
    stage: Stage,
    /// Whether the other writer had its answer before this one began.
    is_later: bool,
    /// Whether it still has the roster of the previous epoch.
    is_behind: bool,
    /// The change that must be confirmed.
    change: u8,
    /// What each member named in its confirmation.
    confirmed: [Option<Changes>; MEMBERS],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Idle,
    Waiting,
    Answered,
    /// It would have to store its value more than [`ROUNDS`] times.
    Endless,
}

/// Returns the writer of a change; none for the first one.
const fn writer_of(change: usize) -> Option<usize> {
    match change {
        0 => None,
        change => Some((change - 1) / ROUNDS),
    }
}

fn has(changes: Changes, change: usize) -> bool {
    changes >> change & 1 == 1
}

impl State {
    /// Returns what a member has that the author of a change did not know.
    fn unknown(&self, member: usize, change: usize) -> Changes {
        self.has[member] & !self.past[change] & !(1 << change)
    }

    /// Returns the number of a change, and who wrote it. The highest is shown.
    fn rank(&self, change: usize) -> (u32, Option<usize>) {
        let before = (0..CHANGES).filter(|other| has(self.past[change], *other));
        (before.map(|other| self.rank(other).0 + 1).max().unwrap_or(0), writer_of(change))
    }

    /// Returns the change whose value is shown by a member that has these.
    fn shown(&self, changes: Changes) -> usize {
        (0..CHANGES).filter(|change| has(changes, *change)).max_by_key(|change| self.rank(*change)).unwrap_or(0)
    }
}

impl Above {
    fn has(&self, rule: Rule) -> bool {
        !self.without.contains(&rule)
    }

    /// Returns whether a change has the value of a writer.
    fn is_value_of(&self, change: usize, writer: usize) -> bool {
        writer_of(change).map_or(self.bounds.is_there && writer == 1, |of| of == writer)
    }

    /// Returns the writers, and all members that ever vote.
    fn members(&self) -> impl Iterator<Item = usize> + use<> {
        let all = self.bounds.rosters.iter().fold(0b11, |all, voters| all | voters);
        (0..MEMBERS).filter(move |member| all >> member & 1 == 1)
    }

    fn voters(&self, epoch: u8) -> u8 {
        self.bounds.rosters[usize::from(epoch)]
    }

    fn decide(&self, epoch: u8, members: u8) -> bool {
        (self.voters(epoch) & members).count_ones() >= majority(self.voters(epoch).count_ones())
    }

    /// Lets a writer store its value above everything that it has.
    fn write(&self, state: &State, writer: usize) -> State {
        let mut next = *state;
        let first = 1 + writer * ROUNDS;
        let Some(change) = (first..first + ROUNDS).find(|change| !has(state.has[writer], *change)) else {
            next.writers[writer].stage = Stage::Endless;
            return next;
        };
        next.past[change] = state.has[writer];
        next.has[writer] |= 1 << change;
        next.writers[writer].stage = Stage::Waiting;
        next.writers[writer].change = change as u8;
        next.writers[writer].confirmed = [None; MEMBERS];
        next
    }

    fn begin(&self, state: &State, writer: usize) -> State {
        let mut next = *state;
        next.writers[writer].is_later = state.writers[1 - writer].stage == Stage::Answered;
        let shown = state.shown(state.has[writer]);
        if !self.is_value_of(shown, writer) {
            return self.write(&next, writer);
        }
        next.writers[writer].stage = Stage::Waiting;
        next.writers[writer].change = shown as u8;
        if !self.has(Rule::AskAnew) {
            // Everybody confirmed it long ago.
            next.writers[writer].confirmed = [Some(0); MEMBERS];
        }
        next
    }

    /// Lets a writer answer, or write again, if a majority has confirmed its change.
    fn conclude(&self, state: &State, writer: usize) -> Option<(Step, State)> {
        let Writer { change, confirmed, is_behind, .. } = state.writers[writer];
        let (change, mine) = (usize::from(change), state.has[writer]);
        let is_known = |named: Changes| named & !mine == 0 || !self.has(Rule::AwaitNamed);
        let counts = |member: &usize| *member == writer || confirmed[*member].is_some_and(is_known);
        let members = (0..MEMBERS).filter(counts).fold(0, |all, member| all | 1 << member);
        if !self.decide(state.epoch - u8::from(is_behind), members) {
            return None;
        }
        // The writer's own vote counts, too, so it also names what came to its own disk meanwhile.
        let unknown = if self.has(Rule::NameOwn) { state.unknown(writer, change) } else { 0 };
        let is_any_named = confirmed.iter().flatten().any(|named| *named != 0) || unknown != 0;
        let shown = state.shown(mine);
        // Whoever replaced what was written for this request came after it. That is not so for what was there before.
        let is_replaced =
            writer_of(change) == Some(writer) && has(state.past[shown], change) && self.has(Rule::LetReplace);
        let is_as_asked = self.is_value_of(shown, writer) || is_replaced;
        if is_any_named && !is_as_asked && self.has(Rule::WriteAbove) {
            return Some((
                Step::new("{a} writes its value again, above all that it has", writer, 0, 0),
                self.write(state, writer),
            ));
        }
        let mut next = *state;
        let Writer { is_later, is_behind, .. } = state.writers[writer];
        next.writers[writer] = Writer { stage: Stage::Answered, is_later, is_behind, ..Writer::default() };
        Some((Step::new("{a}'s write is acknowledged", writer, 0, 0), next))
    }

    /// Returns whether a majority of the next voters holds what some majority of the present ones holds (R13).
    fn is_handed_over(&self, state: &State) -> bool {
        let union =
            |members: u8| (0..MEMBERS).filter(|at| members >> at & 1 == 1).fold(0, |all, at| all | state.has[at]);
        let holders =
            |what: Changes| (0..MEMBERS).filter(|at| what & !state.has[*at] == 0).fold(0, |all, at| all | 1 << at);
        let voters = self.voters(state.epoch);
        let mut read = (1..1 << MEMBERS).filter(|members| members & !voters == 0 && self.decide(state.epoch, *members));
        read.any(|members| self.decide(state.epoch + 1, holders(union(members))))
    }
}

impl Model for Above {
    type State = State;

    fn start(&self) -> State {
        State { epoch: 0, has: [1; MEMBERS], past: [0; CHANGES], writers: [Writer::default(); 2] }
    }

    fn steps(&self, state: &State, then: &mut dyn FnMut(Step, State)) {
        for (number, writer) in state.writers.iter().enumerate() {
            match writer.stage {
                Stage::Idle => {
                    then(Step::new("{a} is asked to write its value", number, 0, 0), self.begin(state, number));
                }
                Stage::Waiting => {
                    if let Some((step, next)) = self.conclude(state, number) {
                        then(step, next);
                    }
                    let change = usize::from(writer.change);
                    let asked = |member: &usize| *member != number && writer.confirmed[*member].is_none();
                    for member in self.members().filter(asked).filter(|member| has(state.has[*member], change)) {
                        let unknown = state.unknown(member, change);
                        let mut next = *state;
                        next.writers[number].confirmed[member] =
                            Some(if self.has(Rule::NameUnknown) { unknown } else { 0 });
                        let says = if unknown == 0 {
                            "{b} confirms {a}'s change"
                        } else {
                            "{b} confirms {a}'s change, and has others"
                        };
                        then(Step::new(says, number, member, 0), next);
                    }
                }
                Stage::Answered | Stage::Endless => {}
            }
            if writer.is_behind {
                let mut next = *state;
                next.writers[number].is_behind = false;
                if self.has(Rule::AskNewVoters) {
                    next.writers[number].confirmed = [None; MEMBERS];
                }
                then(Step::new("{a} has the roster of epoch {n}", number, 0, state.epoch), next);
            }
        }
        let written = state.has.iter().fold(0, |all, has| all | has);
        for member in self.members() {
            let may_get = |change: &usize| {
                has(written & !state.has[member], *change) && state.past[*change] & !state.has[member] == 0
            };
            for change in (0..CHANGES).filter(may_get) {
                let mut next = *state;
                next.has[member] |= 1 << change;
                then(Step::new("{b} gets a change of {a}", writer_of(change).unwrap_or(0), member, 0), next);
            }
        }
        let is_whole = state.writers.iter().all(|writer| !writer.is_behind);
        if usize::from(state.epoch) + 1 < self.bounds.rosters.len() && is_whole && self.is_handed_over(state) {
            let mut next = State { epoch: state.epoch + 1, ..*state };
            next.writers.iter_mut().for_each(|writer| writer.is_behind = true);
            then(Step::new("epoch {n} is in force", 0, 0, next.epoch), next);
        }
    }

    fn violation(&self, state: &State) -> Option<String> {
        if state.writers.iter().any(|writer| writer.stage == Stage::Endless) {
            return Some("the writers replace each other's value again and again".to_owned());
        }
        let shown = state.shown(state.has.iter().fold(0, |all, has| all | has));
        let later = state.writers.iter().position(|writer| writer.is_later && writer.stage == Stage::Answered)?;
        let is_hidden = !self.is_value_of(shown, later);
        is_hidden.then(|| "I8: the later of two acknowledged writes is hidden by the earlier one".to_owned())
    }

    /// Members that vote in the same epochs and write nothing are alike.
    fn canonical(&self, mut state: State) -> State {
        let votes = |member: usize| {
            self.bounds.rosters.iter().fold(0_u32, |all, voters| all << 1 | u32::from(voters >> member & 1))
        };
        let told = |state: &State, member: usize| {
            (votes(member), state.has[member], state.writers[0].confirmed[member], state.writers[1].confirmed[member])
        };
        for end in 3..MEMBERS {
            for member in (3..=end).rev() {
                if votes(member - 1) == votes(member) && told(&state, member) < told(&state, member - 1) {
                    state.has.swap(member - 1, member);
                    state.writers.iter_mut().for_each(|writer| writer.confirmed.swap(member - 1, member));
                }
            }
        }
        state
    }
}
