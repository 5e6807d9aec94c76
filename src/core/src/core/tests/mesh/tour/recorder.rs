//! Runs a [`Mesh`] in small steps, and records its messages and the changes in the state of its members.
//!
//! A message takes one step, so that round trips can be counted. Disks and planners answer at once.

use collective_api::call;

use super::describe::{self, State};
use super::transcript::Transcript;
use super::*;
use crate::event::JoinId;

pub(super) const STEP: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Recorder {
    pub(super) mesh: Mesh,
    /// The messages and the gossip of the last step, each with its sender.
    in_flight: Vec<(u8, Effect)>,
    /// The state of each member when it was last observed.
    states: BTreeMap<u8, State>,
    /// The outcome of each member's last request, until the test asks for it.
    outcomes: BTreeMap<u8, Result<(), ErrorCode>>,
    /// The topic of each lease request, by its sender and `seq`. The answer has the same topic.
    lease_topics: BTreeMap<(u8, u64), Topic>,
    transcript: Transcript,
}

impl Recorder {
    /// Starts a collective that consists of m1.
    pub(super) fn start() -> Self {
        Self { mesh: Mesh::start(&[Voter], &[]), ..Self::default() }
    }

    /// Begins a transcript at time zero.
    pub(super) fn record(&mut self, topics: &[Topic]) {
        self.transcript = Transcript::default();
        self.transcript.start = self.mesh.elapsed;
        self.continue_recording(topics);
    }

    /// Selects other topics, without resetting the time.
    pub(super) fn continue_recording(&mut self, topics: &[Topic]) {
        self.transcript.topics = topics.to_vec();
    }

    pub(super) fn transcript(&mut self) -> String {
        self.transcript.take()
    }

    /// Lets m1 invite a server, plays that server's side of the handshake, and starts it with the roster that it gets.
    pub(super) fn join(&mut self, number: u8) {
        let invite = Request::Invite(call::Invite { name: name(number), role: Role::Voter, ttl_ms: 600_000, uses: 1 });
        self.request(1, &format!("invite m{number}"), invite);
        self.until(|mesh| !mesh.running[&1].replies.is_empty());
        let token = self.mesh.member(1).last_token().expect("an invitation");

        self.add(Topic::Story, number, None, "$ collective join -i TOKEN");
        let proof = self.mesh.member(1).prepare_proof(&token, JoinId(number.into()), key(number), "test");
        self.add(Rosters, number, Some(1), "JoinHello");
        self.add(Rosters, 1, Some(number), "Challenge");
        self.add(Rosters, number, Some(1), "JoinProof");
        self.mesh.member(1).handle(proof);
        self.observe(1);

        self.until(|mesh| !mesh.running[&1].join_answers.is_empty());
        let Some(JoinAnswer::Welcome { roster, .. }) = self.mesh.member(1).join_answers.pop() else {
            panic!("m{number} is not admitted");
        };
        self.add(Rosters, 1, Some(number), "Welcome");

        // The others accept its links once they have stored the roster with its key.
        self.until(|mesh| mesh.running.keys().all(|other| mesh.view(*other).roster().version == roster.version));
        self.mesh.boot(number, initial_state(roster, Documents::new(), 1));
    }

    /// Sends a request to a member. `command` is the command line that stands for it.
    pub(super) fn request(&mut self, on: u8, command: &str, request: Request) {
        self.add(Topic::Story, on, None, &format!("$ collective {command}"));
        self.outcomes.remove(&on);

        let member = self.mesh.member(on);
        member.replies.clear();
        member.requests += 1;
        let id = RequestId(member.requests);
        // Each invitation needs its own secret.
        let entropy = Box::new([id.0.to_le_bytes()[0]; 40]);
        member.handle(Event::Request { id, request, requester: None, within_ms: 10_000, entropy });
        self.observe(on);
    }

    /// Waits for the outcome of a member's last request.
    pub(super) fn await_reply(&mut self, on: u8) -> Result<(), ErrorCode> {
        self.until(|mesh| !mesh.running[&on].replies.is_empty());
        self.outcomes[&on]
    }

    /// Stops a member without a sign to the others, whose links stay up.
    pub(super) fn cut_power(&mut self, number: u8) {
        self.add(Topic::Story, number, None, "loses power");
        self.mesh.stopped.extend(self.mesh.running.remove_entry(&number));
    }

    pub(super) fn restart(&mut self, number: u8) {
        self.add(Topic::Story, number, None, "starts again");
        // The others learn only now that the links of its previous run have ended.
        self.mesh.crash(number);
        self.states.remove(&number);
        self.mesh.restart(number);
    }

    /// Drops everything that a member sends or is sent.
    pub(super) fn isolate(&mut self, number: u8) {
        self.add(Topic::Story, number, None, "is partitioned from the others");
        self.mesh.blocked = self.others(number).flat_map(|other| [(number, other), (other, number)]).collect();
    }

    /// Ends the partition of a member, and replaces its links.
    pub(super) fn heal(&mut self, number: u8) {
        self.add(Topic::Story, number, None, "is connected again");
        for other in self.others(number).collect::<Vec<_>>() {
            for (at, peer) in [(number, other), (other, number)] {
                self.mesh.member(at).handle(Event::LinkDown { peer: key(peer), reason: "timed out".to_owned() });
            }
            self.mesh.connect(number, other);
        }
    }

    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.mesh.elapsed + time;
        self.until(|mesh| mesh.elapsed >= end);
    }

    #[track_caller]
    pub(super) fn until(&mut self, condition: impl Fn(&Mesh) -> bool) {
        let deadline = self.mesh.elapsed + LEASE * 15;
        while !condition(&self.mesh) {
            assert!(self.mesh.elapsed < deadline, "the condition never holds:\n{}", self.transcript());
            self.step();
        }
    }

    /// Advances all clocks, delivers what was sent in the last step, and checks that n1 has at most one manager.
    fn step(&mut self) {
        let arriving = std::mem::take(&mut self.in_flight);
        self.mesh.elapsed += STEP;
        for number in self.mesh.running.keys().copied().collect::<Vec<_>>() {
            self.mesh.member(number).wake_after(STEP);
            self.observe(number);
        }

        for (from, effect) in arriving {
            match effect {
                Effect::Send { to, message, .. } => {
                    self.deliver(from, to.0[0], Event::Received { peer: key(from), message });
                }
                Effect::Publish(facts) => {
                    for to in self.others(from).collect::<Vec<_>>() {
                        self.deliver(from, to, Event::Gossip { peer: key(from), facts: facts.clone() });
                    }
                    self.mesh.published.insert(from, facts);
                }
                _ => {}
            }
        }
        manager(&self.mesh);
    }

    fn deliver(&mut self, from: u8, to: u8, event: Event) {
        if self.can_reach(from, to) {
            self.mesh.member(to).handle(event);
            self.observe(to);
        }
    }

    /// Finishes the saves of a member, and records what it has done since it was last observed.
    fn observe(&mut self, number: u8) {
        self.mesh.member(number).finish_saves();

        let state = describe::state(&self.mesh.running[&number]);
        let before = self.states.insert(number, state.clone()).unwrap_or_default();
        for (topic, text) in describe::changes(&before, &state) {
            self.add(topic, number, None, &text);
        }

        for effect in std::mem::take(&mut self.mesh.member(number).sent) {
            if let Effect::Send { to, message, .. } = &effect {
                self.record_message(number, to.0[0], message);
            }
            self.in_flight.push((number, effect));
        }

        if !self.outcomes.contains_key(&number)
            && let Some(reply) = self.mesh.member(number).replies.last()
        {
            let outcome = if let Response::Error(refused) = reply { Err(refused.error.code) } else { Ok(()) };
            self.outcomes.insert(number, outcome);
            self.add(Topic::Story, number, None, &describe::outcome(outcome));
        }
    }

    fn record_message(&mut self, from: u8, to: u8, message: &Message) {
        let Some((mut topic, mut text)) = describe::message(message, self.mesh.view(from).roster()) else { return };
        match message {
            Message::LeaseRequest(request) => drop(self.lease_topics.insert((from, request.seq), topic)),
            Message::LeaseAck(ack) => topic = self.lease_topics[&(to, ack.seq)],
            _ => {}
        }
        if !self.can_reach(from, to) {
            text += " (lost)";
        }

        // A claim is repeated in every round until the voter confirms it.
        if topic != Claims || !self.transcript.repeats(from, to, &text) {
            self.add(topic, from, Some(to), &text);
        }
    }

    fn can_reach(&self, from: u8, to: u8) -> bool {
        self.mesh.running.contains_key(&to) && !self.mesh.blocked.contains(&(from, to))
    }

    fn others(&self, number: u8) -> impl Iterator<Item = u8> {
        self.mesh.running.keys().copied().filter(move |other| *other != number)
    }

    fn add(&mut self, topic: Topic, member: u8, receiver: Option<u8>, text: &str) {
        self.transcript.add(self.mesh.elapsed, topic, member, receiver, text.to_owned());
    }
}
