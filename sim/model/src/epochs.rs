//! A model of the Paxos round that decides a roster (R1), with crashes, competing proposers and delayed messages.
//!
//! Acceptors and proposers are not modelled: the model calls the production `Acceptor` and `Proposer`, and caches their
//! replies. It adds their environment: a disk that lags behind memory, crashes, and a network that may lose, delay and
//! duplicate any message.

use std::cell::RefCell;
use std::collections::BTreeMap;

use collective_protocols::epoch::{
    Accepted, Acceptor as ShippedAcceptor, AcceptorState, Ballot, EpochMessage, Proposer, ProposerOut,
};
use collective_types::identity::{ClusterId, Fingerprint, InviteId, MemberId};
use collective_types::name::MemberName;
use collective_types::roster::{Change, Member, Role, Roster, Timing};
use collective_types::time::{Instant, WallTime};

use super::Rule;
use super::explore::{Model, Step};

/// The number of acceptors and of ballots in the largest model.
const ACCEPTORS: usize = 4;
const BALLOTS: usize = 4;
/// The number of different rosters that are proposed: one by the first proposer, the other by all others.
const VALUES: usize = 2;
/// The number of saves that may be in progress at one acceptor.
const SAVING: usize = 2;

/// The bounds of the search.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The voters of the previous epoch, which decide.
    pub(crate) acceptors: usize,
    pub(crate) proposers: usize,
    /// The number of ballots of each proposer.
    pub(crate) rounds: usize,
    /// The number of saves that may be in progress at one acceptor. With 0, a change is durable at once.
    pub(crate) saving: usize,
    /// How many times acceptors may restart from their disks.
    pub(crate) crashes: u8,
}

type Answers = BTreeMap<(Record, Message), Option<(Record, Reply)>>;
type Choices = BTreeMap<(usize, Vec<u8>), Option<usize>>;

/// The model within some bounds and without some rules.
pub(crate) struct Epochs {
    bounds: Bounds,
    without: &'static [Rule],
    shipped: Shipped,
    /// The new record and reply of an acceptor for each record and message, except where it refuses.
    answers: RefCell<Answers>,
    /// The roster that a proposer continues with, by its ballot and the sorted accepted records in the promises.
    choices: RefCell<Choices>,
    /// How many acceptors a proposer counts as a majority.
    needed: usize,
}

/// The durable state of an acceptor, abbreviated: the number of the ballot that it promised, and a code for the ballot
/// and the roster that it accepted. Zero means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Record {
    promised: u8,
    accepted: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Reply {
    #[default]
    Nothing,
    Promise,
    Accepted,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Acceptor {
    memory: Record,
    disk: Record,
    /// The saves in progress, oldest first, each with the reply that is sent once it is durable.
    saving: [(Record, Reply); SAVING],
    /// For each ballot, the accepted records that were reported in the promises sent: one bit for each record.
    promises: [u16; BALLOTS],
    /// For each ballot, the rosters that the acceptor reported as accepted: one bit each.
    accepted: [u8; BALLOTS],
}

/// The complete state at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct State {
    acceptors: [Acceptor; ACCEPTORS],
    /// The ballots that were begun, one bit each.
    begun: u8,
    /// The ballots that a proposer began a second time because it forgot them, one bit each.
    begun_again: u8,
    /// For each ballot, the number of the roster that its proposer wants accepted, plus one.
    wanted: [u8; BALLOTS],
    /// For each ballot, the rosters in the messages that were sent: one bit each.
    sent: [u8; BALLOTS],
    /// The rosters that a proposer reported as decided, one bit each.
    reported: u8,
    crashes: u8,
}

impl Record {
    /// Returns the accepted ballot and roster, both counted from zero.
    const fn accepted(self) -> Option<(usize, usize)> {
        match (self.accepted as usize).checked_sub(1) {
            Some(code) => Some((code / VALUES, code % VALUES)),
            None => None,
        }
    }
}

impl Epochs {
    /// Creates the model within these bounds and without these rules.
    pub(crate) fn new(bounds: Bounds, without: &'static [Rule]) -> Self {
        let shipped = Shipped::new(&bounds);
        let needed = shipped.tell(0, &vec![0; bounds.acceptors]).map_or(usize::MAX, |(count, _)| count);
        Self { bounds, without, shipped, answers: RefCell::default(), choices: RefCell::default(), needed }
    }

    fn has(&self, rule: Rule) -> bool {
        !self.without.contains(&rule)
    }

    fn ballots(&self) -> usize {
        self.bounds.proposers * self.bounds.rounds
    }

    /// Returns the proposer of a ballot. Ballots are ordered by round, then by proposer.
    fn proposer(&self, ballot: usize) -> usize {
        ballot % self.bounds.proposers
    }

    /// Returns how many promises, and how many acceptances, a proposer counts as a majority.
    fn needed(&self) -> usize {
        if self.has(Rule::PaxosMajority) { self.needed } else { self.bounds.acceptors / 2 }
    }

    /// Returns whether a ballot is the latest that its proposer began.
    fn is_live(&self, state: &State, ballot: usize) -> bool {
        let later = (ballot + 1..self.ballots()).filter(|later| self.proposer(*later) == self.proposer(ballot));
        state.begun >> ballot & 1 == 1 && later.fold(0, |all, later| all | state.begun >> later & 1) == 0
    }

    /// Returns the roster that a proposer proposes if no other was accepted before.
    fn own(&self, state: &State, ballot: usize) -> usize {
        let own = self.proposer(ballot).min(VALUES - 1);
        if state.begun_again >> ballot & 1 == 1 { VALUES - 1 - own } else { own }
    }

    /// Returns the roster that a proposer continues with after these promises, given the accepted record in each.
    fn choose(&self, state: &State, ballot: usize, received: &[u8]) -> usize {
        let of = |code: u8| Record { promised: 0, accepted: code }.accepted().map(|(_, value)| value);
        let own = self.own(state, ballot);
        if !self.has(Rule::AcceptedFirst) || received.iter().all(|code| *code == 0) {
            own
        } else if !self.has(Rule::HighestFirst) {
            received.iter().filter(|code| **code > 0).min().and_then(|code| of(*code)).unwrap_or(own)
        } else if !self.has(Rule::PaxosMajority) {
            received.iter().max().and_then(|code| of(*code)).unwrap_or(own)
        } else {
            let ask = || Some(self.shipped.tell(ballot, received)?.1);
            self.choices.borrow_mut().entry((ballot, received.to_vec())).or_insert_with(ask).unwrap_or(own)
        }
    }

    /// Returns what an acceptor saves after a message, and what it replies once that is durable.
    fn read(&self, record: Record, message: Message) -> Option<(Record, Reply)> {
        let promised = if self.has(Rule::Promises) { record.promised } else { 0 };
        let record = Record { promised, ..record };
        *self.answers.borrow_mut().entry((record, message)).or_insert_with(|| self.shipped.read(record, message))
    }

    fn receive(&self, state: &State, at: usize, message: Message, says: Step, then: &mut dyn FnMut(Step, State)) {
        let Some((record, reply)) = self.read(state.acceptors[at].memory, message) else { return };
        let mut after = *state;
        let acceptor = &mut after.acceptors[at];
        acceptor.memory = record;
        if self.bounds.saving == 0 {
            acceptor.disk = record;
            self.answer(&mut after, at, record, reply);
        } else {
            let free = acceptor.saving[..self.bounds.saving].iter().position(|(_, reply)| *reply == Reply::Nothing);
            let Some(free) = free else { return };
            acceptor.saving[free] = (record, reply);
            if !self.has(Rule::DurableFirst) {
                self.answer(&mut after, at, record, reply);
            }
        }
        then(says, after);
    }

    /// Sends a reply. Promises that no proposer waits for are omitted, because nobody would read them.
    fn answer(&self, state: &mut State, at: usize, record: Record, reply: Reply) {
        match (reply, record.accepted()) {
            (Reply::Promise, _) => {
                let ballot = usize::from(record.promised) - 1;
                if state.wanted[ballot] == 0 && self.is_live(state, ballot) {
                    state.acceptors[at].promises[ballot] |= 1 << record.accepted;
                }
            }
            (Reply::Accepted, Some((ballot, value))) => state.acceptors[at].accepted[ballot] |= 1 << value,
            (Reply::Accepted, None) | (Reply::Nothing, _) => {}
        }
    }

    fn steps_of_acceptors(&self, state: &State, then: &mut dyn FnMut(Step, State)) {
        for at in 0..self.bounds.acceptors {
            for ballot in 0..self.ballots() {
                let (proposer, number) = (self.proposer(ballot), ballot as u8 + 1);
                if state.begun >> ballot & 1 == 1 {
                    let says = Step::new("{b} reads that {a} asks for promises, ballot {n}", proposer, at, number);
                    self.receive(state, at, Message::Prepare(ballot), says, then);
                }
                for value in (0..VALUES).filter(|value| state.sent[ballot] >> value & 1 == 1) {
                    let says = if value == 0 {
                        "{b} reads {a}'s ballot {n}, with the first roster"
                    } else {
                        "{b} reads {a}'s ballot {n}, with the other roster"
                    };
                    let says = Step::new(says, proposer, at, number);
                    self.receive(state, at, Message::Accept(ballot, value), says, then);
                }
            }
            let (record, reply) = state.acceptors[at].saving[0];
            if reply != Reply::Nothing {
                let mut after = *state;
                let acceptor = &mut after.acceptors[at];
                acceptor.disk = record;
                if !self.has(Rule::KeepsAccepted) {
                    acceptor.disk.accepted = 0;
                }
                acceptor.saving.rotate_left(1);
                acceptor.saving[SAVING - 1] = Default::default();
                if self.has(Rule::DurableFirst) {
                    self.answer(&mut after, at, record, reply);
                }
                then(Step::new("{b} has saved that, and answers", 0, at, 0), after);
            }
            if state.crashes < self.bounds.crashes {
                let mut after = *state;
                after.crashes += 1;
                let acceptor = &mut after.acceptors[at];
                if !self.has(Rule::Remembers) {
                    acceptor.disk = Record::default();
                }
                (acceptor.memory, acceptor.saving) = (acceptor.disk, Default::default());
                then(Step::new("{b} crashes and starts again from its disk", 0, at, 0), after);
            }
        }
    }

    fn steps_of_proposers(&self, state: &State, then: &mut dyn FnMut(Step, State)) {
        for ballot in 0..self.ballots() {
            let (proposer, number) = (self.proposer(ballot), ballot as u8 + 1);
            let is_last =
                (ballot..self.ballots()).all(|later| self.proposer(later) != proposer || state.begun >> later & 1 == 0);
            if is_last {
                let mut after = *state;
                after.begun |= 1 << ballot;
                for earlier in (0..ballot).filter(|earlier| self.proposer(*earlier) == proposer) {
                    after.acceptors.iter_mut().for_each(|acceptor| acceptor.promises[earlier] = 0);
                }
                then(Step::new("{a} begins ballot {n}", proposer, 0, number), after);
            }
            if !self.is_live(state, ballot) {
                continue;
            }
            if state.wanted[ballot] == 0 {
                self.steps_of_promises(state, ballot, 0, &mut Vec::new(), then);
                continue;
            }
            let accepted = state.acceptors.iter().filter(|acceptor| acceptor.accepted[ballot] != 0).count();
            if accepted >= self.needed() {
                let mut after = *state;
                after.reported |= 1 << (state.wanted[ballot] - 1);
                then(Step::new("{a} reports ballot {n} as decided", proposer, 0, number), after);
            }
            if !self.has(Rule::UniqueBallots) && state.begun_again >> ballot & 1 == 0 {
                let mut after = *state;
                after.begun_again |= 1 << ballot;
                after.wanted[ballot] = 0;
                then(Step::new("{a} restarts and begins ballot {n} once more", proposer, 0, number), after);
            }
        }
    }

    /// Generates every majority of promises that a proposer may have received when it continues.
    fn steps_of_promises(
        &self,
        state: &State,
        ballot: usize,
        from: usize,
        received: &mut Vec<u8>,
        then: &mut dyn FnMut(Step, State),
    ) {
        if received.len() == self.needed() {
            let mut codes = received.clone();
            codes.sort_unstable();
            let value = self.choose(state, ballot, &codes);
            let mut after = *state;
            after.wanted[ballot] = value as u8 + 1;
            after.sent[ballot] |= 1 << value;
            after.acceptors.iter_mut().for_each(|acceptor| acceptor.promises[ballot] = 0);
            let says = match value {
                0 => "{a} has enough promises for ballot {n}, and sends the first roster",
                _ => "{a} has enough promises for ballot {n}, and sends the other roster",
            };
            then(Step::new(says, self.proposer(ballot), 0, ballot as u8 + 1), after);
            return;
        }
        for at in from..self.bounds.acceptors {
            let promises = state.acceptors[at].promises[ballot];
            for code in (0..16).filter(|code| promises >> code & 1 == 1) {
                received.push(code);
                self.steps_of_promises(state, ballot, at + 1, received, then);
                received.pop();
            }
        }
    }
}

impl Model for Epochs {
    type State = State;

    fn start(&self) -> State {
        State::default()
    }

    fn steps(&self, state: &State, then: &mut dyn FnMut(Step, State)) {
        self.steps_of_proposers(state, then);
        self.steps_of_acceptors(state, then);
    }

    fn violation(&self, state: &State) -> Option<String> {
        // A roster is decided once a majority of all voters accepted it under one ballot, whether or not any proposer
        // knows it.
        let mut decided = 0;
        for (ballot, value) in (0..self.ballots()).flat_map(|ballot| (0..VALUES).map(move |value| (ballot, value))) {
            let count = state.acceptors.iter().filter(|acceptor| acceptor.accepted[ballot] >> value & 1 == 1).count();
            if count > self.bounds.acceptors / 2 {
                decided |= 1 << value;
            }
        }
        if (decided | state.reported).count_ones() > 1 {
            return Some("I2: two rosters are decided for one epoch".into());
        }
        (state.reported & !decided != 0).then(|| "I2: a roster is reported that no majority accepted".into())
    }

    fn canonical(&self, mut state: State) -> State {
        state.acceptors[..self.bounds.acceptors].sort_unstable();
        state
    }
}

/// A message to an acceptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Message {
    Prepare(usize),
    /// A ballot and its roster.
    Accept(usize, usize),
}

/// The previous roster, the ballots and the proposed rosters, as values of the production code.
struct Shipped {
    roster: Roster,
    /// The ballots in order, each with a proposer that has just begun it.
    ballots: Vec<(Ballot, Proposer)>,
    values: Vec<Roster>,
}

const NOW: Instant = Instant::from_nanos(1_000_000_000_000);

impl Shipped {
    fn new(bounds: &Bounds) -> Self {
        let mut roster = Roster::genesis(ClusterId([9; 16]), Timing::LAN, member(1, Role::Voter));
        for number in 2..=bounds.acceptors as u8 {
            roster = after(&roster, &add(number, Role::Voter));
            roster = after(&roster, &Change::Promote { id: id(number) });
        }
        let values = (0..VALUES as u8).map(|value| after(&roster, &add(20 + value, Role::Voter))).collect();
        let mut ballots = Vec::new();
        for round in 1..=bounds.rounds as u64 {
            for proposer in 0..bounds.proposers {
                ballots.push(begun(&roster, proposer, round));
            }
        }
        ballots.sort_by_key(|(ballot, _)| *ballot);
        Self { roster, ballots, values }
    }

    fn accepted(&self, code: u8) -> Option<Accepted> {
        let (ballot, value) = Record { promised: 0, accepted: code }.accepted()?;
        Some(Accepted { ballot: self.ballots[ballot].0, roster: self.values[value].clone() })
    }

    fn number(&self, ballot: Option<Ballot>) -> u8 {
        let found = ballot.and_then(|ballot| self.ballots.iter().position(|(known, _)| *known == ballot));
        found.map_or(0, |at| at as u8 + 1)
    }

    fn value(&self, roster: &Roster) -> usize {
        self.values.iter().position(|value| value == roster).unwrap_or_default()
    }

    fn message(&self, message: Message) -> EpochMessage {
        let (target, previous) = (self.roster.version.next(), self.roster.hash());
        match message {
            Message::Prepare(ballot) => EpochMessage::Prepare { target, previous, ballot: self.ballots[ballot].0 },
            Message::Accept(ballot, value) => {
                let roster = self.values[value].clone();
                EpochMessage::Accept { target, ballot: self.ballots[ballot].0, roster }
            }
        }
    }

    /// Passes a message to the production acceptor with that record.
    fn read(&self, record: Record, message: Message) -> Option<(Record, Reply)> {
        let promised = usize::from(record.promised).checked_sub(1).map(|at| self.ballots[at].0);
        let target = self.roster.version.next();
        let state = AcceptorState { target, promised, accepted: self.accepted(record.accepted) };
        let mut acceptor = ShippedAcceptor::new(id(1), Some(state), &self.roster);
        let answer = acceptor.on_message(&self.roster, id(2), &self.message(message));
        let saved = answer.save?;
        let accepted = saved.accepted.map_or(0, |accepted| {
            let ballot = usize::from(self.number(Some(accepted.ballot))) - 1;
            (ballot * VALUES + self.value(&accepted.roster)) as u8 + 1
        });
        let reply = match answer.reply? {
            EpochMessage::Promise { .. } => Reply::Promise,
            EpochMessage::Accepted { .. } => Reply::Accepted,
            _ => return None,
        };
        Some((Record { promised: self.number(saved.promised), accepted }, reply))
    }

    /// Passes promises to a proposer until it continues. Returns how many it needed, and the roster that it chose.
    fn tell(&self, ballot: usize, received: &[u8]) -> Option<(usize, usize)> {
        let (ballot, mut proposer) = self.ballots[ballot].clone();
        let target = self.roster.version.next();
        for (nth, code) in received.iter().enumerate() {
            let promise = EpochMessage::Promise { target, ballot, accepted: self.accepted(*code) };
            let out = proposer.on_message(&self.roster, id(nth as u8 + 1), &promise, NOW);
            let roster = out.iter().find_map(|out| match out {
                ProposerOut::Send(_, EpochMessage::Accept { roster, .. }) => Some(roster),
                _ => None,
            });
            if let Some(roster) = roster {
                return Some((nth + 1, self.value(roster)));
            }
        }
        None
    }
}

/// Creates a production proposer that has just begun a ballot of that round.
fn begun(roster: &Roster, proposer: usize, round: u64) -> (Ballot, Proposer) {
    let change = add(20 + proposer.min(VALUES - 1) as u8, Role::Voter);
    let mut made = Proposer::new(id(proposer as u8 + 1), round);
    let mut out = made.propose(roster, change, WallTime(0), NOW).unwrap_or_default();
    if round > 1 {
        let promised = Ballot { round: round - 1, proposer: id(99), nonce: 0 };
        let target = roster.version.next();
        made.on_message(roster, id(1), &EpochMessage::Reject { target, ballot: ballot_in(&out), promised }, NOW);
        out = made.tick(roster, made.next_due().unwrap_or(NOW));
    }
    (ballot_in(&out), made)
}

fn ballot_in(out: &[ProposerOut]) -> Ballot {
    let ballot = out.iter().find_map(|out| match out {
        ProposerOut::Send(_, EpochMessage::Prepare { ballot, .. }) => Some(*ballot),
        _ => None,
    });
    ballot.expect("a proposal begins by asking for promises")
}

pub(super) fn id(number: u8) -> MemberId {
    MemberId([number; 16])
}

pub(super) fn member(number: u8, role: Role) -> Member {
    let name = MemberName::new(&format!("mgt{number}")).expect("a valid name");
    let fingerprints = vec![Fingerprint([number; 32])];
    Member { id: id(number), name, role, learner: false, fingerprints }
}

pub(super) fn add(number: u8, role: Role) -> Change {
    let invite = InviteId([number; 8]);
    Change::Add { member: member(number, role), invite, expires: WallTime(u64::MAX), uses_max: 1 }
}

pub(super) fn after(roster: &Roster, change: &Change) -> Roster {
    roster.next(change, WallTime(0)).expect("the change can be made")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: Bounds = Bounds { acceptors: 3, proposers: 2, rounds: 2, saving: 0, crashes: 0 };

    #[test]
    fn the_model_follows_the_ballot_rules_of_the_real_implementation() {
        let model = Epochs::new(BOUNDS, &[]);
        assert_eq!(model.needed, 2);
        let promised = Record { promised: 3, accepted: 0 };
        assert_eq!(model.read(Record::default(), Message::Prepare(2)), Some((promised, Reply::Promise)));
        assert_eq!(model.read(promised, Message::Prepare(1)), None, "a lower ballot is refused");
        let accepted = Record { promised: 4, accepted: 8 };
        assert_eq!(model.read(promised, Message::Accept(3, 1)), Some((accepted, Reply::Accepted)));
        assert_eq!(model.read(accepted, Message::Accept(3, 0)), None, "one ballot, one roster");
        assert_eq!(model.choose(&State::default(), 3, &[1, 4]), 1, "the roster of the highest ballot");
    }

    #[test]
    fn the_order_of_promises_does_not_matter() {
        let cast = Shipped::new(&BOUNDS);
        for (one, other) in [(0, 3), (1, 4), (2, 3), (5, 0)] {
            assert_eq!(cast.tell(3, &[one, other]), cast.tell(3, &[other, one]), "{one} and {other}");
        }
    }

    #[test]
    fn the_real_proposer_decides_only_after_a_majority_has_accepted() {
        let cast = Shipped::new(&BOUNDS);
        let (ballot, mut proposer) = cast.ballots[0].clone();
        let target = cast.roster.version.next();
        for voter in [1, 2] {
            let promise = EpochMessage::Promise { target, ballot, accepted: None };
            proposer.on_message(&cast.roster, id(voter), &promise, NOW);
        }
        let accepted = EpochMessage::Accepted { target, ballot };
        assert!(proposer.on_message(&cast.roster, id(1), &accepted, NOW).is_empty());
        assert!(proposer.on_message(&cast.roster, id(1), &accepted, NOW).is_empty(), "the same one again");
        let out = proposer.on_message(&cast.roster, id(3), &accepted, NOW);
        assert!(matches!(&out[0], ProposerOut::Decided { roster, .. } if *roster == cast.values[0]));
    }
}
