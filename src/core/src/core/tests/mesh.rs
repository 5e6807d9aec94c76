//! Test harness for several members, `m1`, `m2` and so on, whose messages arrive at once unless the test blocks them.

mod actions;
mod audit_records;
mod completeness;
mod data_keys;
mod evidence;
mod failback;
mod failover;
mod fitness;
mod key_mismatches;
mod links;
mod lock_queue;
mod lost_data;
mod old_disks;
mod promotions;
mod read_barrier;
mod recomputation;
mod restore_proofs;
mod roles;
mod routing;
mod site_jobs;
mod sites;
mod tour;

use std::collections::BTreeSet;

use collective_api::{Done, call};
use collective_protocols::epoch::EpochMessage;
use collective_protocols::facts::Facts;
use collective_protocols::lease::Stamp;
use collective_protocols::message::Message;
use collective_types::identity::{Actor, SessionId};
use collective_types::roster::testing::{add, member, name, voters};

use self::MemberKind::{Learner, Nonvoting, Standby, Voter, Witness};
use super::*;
use crate::view::CoreView;

const TICK: Duration = Duration::from_millis(125);
const LEASE: Duration = Timing::LAN.lease();

fn id(number: u8) -> MemberId {
    MemberId([number; 16])
}

fn key(number: u8) -> Fingerprint {
    Fingerprint([number; 32])
}

fn address(number: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, number], 1_000))
}

fn n1() -> Entity {
    Entity::Node("n1".parse().expect("a name"))
}

/// The part that a member has in a new roster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberKind {
    Voter,
    Learner,
    /// A witness that has no vote yet.
    Witness,
    Nonvoting,
    /// A nonvoting member that the test puts on standby.
    Standby,
}

/// Makes a roster with these members. The voters must come first.
fn roster_of(roles: &[MemberKind]) -> Roster {
    let mut roster = voters(1);
    for (number, kind) in (1..).zip(roles).skip(1) {
        let role = match kind {
            Voter | Learner => Role::Voter,
            Witness => Role::Witness,
            Nonvoting | Standby => Role::Nonvoting,
        };
        roster = roster.next(&add(member(number, role), number), WallTime(0)).expect("a new member");
        if *kind == Voter {
            roster = roster.next(&Change::Promote { id: id(number) }, WallTime(0)).expect("a learner");
        }
    }
    roster
}

#[derive(Default)]
struct Mesh {
    elapsed: Duration,
    running: BTreeMap<u8, Lone>,
    stopped: BTreeMap<u8, Lone>,
    /// The senders and receivers between which messages are lost. Gossip finds another path.
    blocked: BTreeSet<(u8, u8)>,
    /// Selects messages that go to `intercepted` instead of their receiver.
    intercepts: Option<fn(&Message) -> bool>,
    intercepted: Vec<Message>,
    /// The members whose gossip is lost.
    muted: BTreeSet<u8>,
    /// Whether the disk of m1 stops when it is to store a new roster.
    stalls_new_rosters: bool,
    /// The members whose disks complete no save.
    hung_disks: BTreeSet<u8>,
    published: BTreeMap<u8, Facts>,
    /// The members that have proposed a roster.
    proposers: BTreeSet<u8>,
}

impl Mesh {
    /// Starts the members of [`roster_of`], with all links but the missing ones, and waits until m1 has quorum.
    fn start(roles: &[MemberKind], missing_links: &[(u8, u8)]) -> Self {
        Self::start_in(&roster_of(roles), missing_links)
    }

    fn start_in(roster: &Roster, missing_links: &[(u8, u8)]) -> Self {
        let blocked = missing_links.iter().flat_map(|&(one, other)| [(one, other), (other, one)]).collect();
        let mut mesh = Self { blocked, ..Self::default() };
        for id in roster.ids() {
            mesh.boot(id.0[0], initial_state(roster.clone(), Documents::new(), 1));
        }
        mesh.until(|mesh| mesh.view(1).standing() == Standing::Seated);
        mesh
    }

    fn boot(&mut self, number: u8, stored: InitialState) {
        let session = (stored.stamp.incarnation * 256 + u64::from(number)).to_le_bytes();
        // A member that has joined by an invitation has the ID that the roster gave it.
        let me = stored.roster.by_fingerprint(key(number)).map_or_else(|| id(number), |member| member.id);
        let initial = InitialState {
            me,
            session: SessionId(session),
            fingerprint: key(number),
            addresses: vec![address(number)],
            seed: [number; 32],
            member_key: MemberKey::new(&[number; 32]),
            actor: Actor::new(me, session),
            ..stored
        };
        let others: Vec<_> = self.running.keys().copied().collect();
        self.running.insert(number, Lone::start_from(initial, self.elapsed));
        for other in others {
            if !self.blocked.contains(&(number, other)) {
                self.connect(number, other);
            }
            if let Some(facts) = self.published.get(&other).cloned() {
                self.member(number).handle(Event::Gossip { peer: key(other), facts });
            }
        }
    }

    fn connect(&mut self, one: u8, other: u8) {
        for (from, to) in [(one, other), (other, one)] {
            self.blocked.remove(&(from, to));
            let hello = self.view(from).hello();
            self.member(to).handle(Event::LinkUp { peer: key(from), address: address(from), hello });
        }
    }

    /// Stops a member cleanly, so that the others know it at once.
    fn stop(&mut self, number: u8) {
        self.member(number).handle(Event::Stop);
        self.deliver();
        self.crash(number);
    }

    fn crash(&mut self, number: u8) {
        self.stopped.extend(self.running.remove_entry(&number));
        for other in self.running.values_mut() {
            other.handle(Event::LinkDown { peer: key(number), reason: "closed".to_owned() });
        }
    }

    fn restart(&mut self, number: u8) {
        let Core { cx, data, .. } = self.stopped.remove(&number).expect("a stopped member").core;
        let stamp = Stamp { incarnation: cx.stamp.incarnation + 1, ..cx.stamp };
        self.boot(number, InitialState { stamp, ..initial_state(cx.roster, data.documents, 1) });
    }

    fn member(&mut self, number: u8) -> &mut Lone {
        self.running.get_mut(&number).expect("a running member")
    }

    fn view(&self, number: u8) -> CoreView<'_> {
        self.running[&number].core.view()
    }

    /// Finishes saves and delivers messages until none is left.
    fn deliver(&mut self) {
        loop {
            let mut effects = Vec::new();
            for (number, member) in &mut self.running {
                let stalls = self.stalls_new_rosters && *number == 1;
                while !(self.hung_disks.contains(number)
                    || (stalls && member.core.membership.is_adopting(&member.core.cx)))
                    && member.finish_save()
                {}
                effects.extend(member.sent.drain(..).map(|effect| (*number, effect)));
            }
            if effects.is_empty() {
                return;
            }
            for (from, effect) in effects {
                match effect {
                    Effect::Send { to, message, .. } => self.send(from, to.0[0], message),
                    Effect::Publish(facts) if !self.muted.contains(&from) => self.gossip(from, facts),
                    _ => {}
                }
            }
        }
    }

    fn send(&mut self, from: u8, to: u8, message: Message) {
        if matches!(&message, Message::Epoch(message) if matches!(**message, EpochMessage::Prepare { .. })) {
            self.proposers.insert(from);
        }
        if self.intercepts.is_some_and(|intercepts| intercepts(&message)) {
            self.intercepted.push(message);
        } else if !self.blocked.contains(&(from, to))
            && let Some(receiver) = self.running.get_mut(&to)
        {
            receiver.handle(Event::Received { peer: key(from), message });
        }
    }

    fn gossip(&mut self, from: u8, facts: Facts) {
        for member in self.running.values_mut() {
            member.handle(Event::Gossip { peer: key(from), facts: facts.clone() });
        }
        self.published.insert(from, facts);
    }

    /// Advances the simulated time until a condition holds, and returns how long that took.
    #[track_caller]
    fn until(&mut self, mut condition: impl FnMut(&Self) -> bool) -> Duration {
        let began = self.elapsed;
        self.deliver();
        while !condition(self) {
            assert!(self.elapsed < began + LEASE * 15, "the condition never holds");
            self.elapsed += TICK;
            self.running.values_mut().for_each(|member| member.wake_after(TICK));
            self.deliver();
        }
        self.elapsed.saturating_sub(began)
    }

    fn pass(&mut self, time: Duration) {
        let end = self.elapsed + time;
        self.until(|mesh| mesh.elapsed >= end);
    }

    /// Sends a request that must succeed to m1.
    #[track_caller]
    fn execute(&mut self, request: Request) -> Done {
        self.member(1).request(request);
        self.await_reply()
    }

    #[track_caller]
    fn await_reply(&mut self) -> Done {
        self.until(|mesh| !mesh.running[&1].replies.is_empty());
        match self.member(1).replies.remove(0) {
            Response::Done(done) => done,
            other => panic!("{other:?}"),
        }
    }

    fn define(&mut self, nodes: &str, assignments: &[&str]) {
        let assignments = assignments.iter().map(ToString::to_string).collect();
        self.execute(Request::DefineNodes { nodes: nodes.into(), assignments });
    }

    fn set_role(&mut self, number: u8, role: Role) -> Done {
        self.execute(Request::SetRole(call::SetRole { member: name(number), role }))
    }

    fn set_ideal_voters(&mut self, ideal: usize) {
        self.execute(Request::Voters(call::Voters { ideal: Some(ideal), replace_after_ms: None }));
    }

    fn managed_by(&self, number: u8) -> usize {
        self.view(number).acting().count()
    }

    fn has_vote(&self, number: u8) -> bool {
        self.view(1).roster().voters().contains(&id(number))
    }

    fn alert(&self, on: u8, code: &str) -> Option<Health> {
        self.running[&on].health_check(code)
    }

    #[track_caller]
    fn assert_alert(&self, on: u8, code: &str, text: &str) {
        let alert = self.alert(on, code).expect("an alert");
        assert!(alert.message.contains(text), "{alert:?}");
    }
}
