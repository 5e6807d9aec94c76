//! A benchmark fixture: three cores with ideal disks and an ideal network, in virtual time.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use collective::nodes::name::MemberName;
use collective::nodes::secrets::MemberKey;
use collective::proto::core::Core;
use collective::proto::document::{Actor, Documents};
use collective::proto::event::{Effect, Event, InitialState};
use collective::proto::facts::Facts;
use collective::proto::identity::{ClusterId, Fingerprint, InviteId, MemberId, SessionId};
use collective::proto::protocols::invite::Seed;
use collective::proto::protocols::lease::Stamp;
use collective::proto::roster::{Change, Member, Role, Roster, Timing};
use collective::proto::time::{Instant, Now, WallTime};

pub(crate) struct Trio {
    pub(crate) cores: Vec<Core>,
    wakes: Vec<Instant>,
    now: Instant,
    queue: VecDeque<(usize, Event)>,
    /// Facts that each member has published by gossip and that the others have not yet received.
    told: BTreeMap<usize, Facts>,
    gossip_at: Instant,
}

fn key(index: usize) -> Fingerprint {
    Fingerprint([index as u8 + 1; 32])
}

fn member(index: usize) -> Member {
    Member {
        id: MemberId([index as u8 + 1; 16]),
        name: MemberName::new(&format!("mgt{}", index + 1)).expect("a valid name"),
        role: Role::Voter,
        learner: false,
        fingerprints: vec![key(index)],
    }
}

fn roster() -> Roster {
    let mut roster = Roster::genesis(ClusterId([9; 16]), Timing::LAN, member(0));
    for index in 1..3 {
        let invite = InviteId([index as u8; 8]);
        let add = Change::Add { member: member(index), invite, expires: WallTime(1_000), uses_max: 1 };
        for change in [add, Change::Promote { id: member(index).id }] {
            roster = roster.next(&change, WallTime(1)).expect("a valid change");
        }
    }
    roster
}

impl Trio {
    /// Starts three members that hold the same documents and are linked.
    pub(crate) fn start(documents: &Documents) -> Self {
        let now = Instant::ZERO + Duration::from_secs(100);
        let mut trio = Self {
            cores: Vec::new(),
            wakes: vec![now + Duration::from_secs(3_600); 3],
            now,
            queue: VecDeque::new(),
            told: BTreeMap::new(),
            gossip_at: now,
        };
        for index in 0..3 {
            let seed = [index as u8 + 1; 32];
            let me = member(index).id;
            let birth = InitialState {
                me,
                session: SessionId([index as u8 + 1; 8]),
                stamp: Stamp { incarnation: 1, sequence: 0 },
                fingerprint: key(index),
                roster: roster(),
                acceptor: None,
                invites: Vec::new(),
                peers: BTreeMap::new(),
                documents: documents.clone(),
                removed: None,
                is_refilling: false,
                logical_time: None,
                addresses: vec![address(index)],
                software: "bench".to_owned(),
                seed,
                decoy: Seed::new(seed),
                member_key: MemberKey::new(&[1; 32]),
                actor: Actor::new(me, [1; 8]),
                intent: Default::default(),
                old_disk: Default::default(),
                site_changes: None,
            };
            let (core, effects) = Core::start(birth, trio.clocks());
            trio.cores.push(core);
            trio.perform(index, effects);
        }
        for (here, there) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
            let hello = trio.cores[there].view().hello();
            trio.handle(here, Event::LinkUp { peer: key(there), address: address(there), hello });
        }
        trio.deliver();
        trio
    }

    /// Returns the current time.
    pub(crate) fn clocks(&self) -> Now {
        Now { boot: self.now, wall: WallTime(1_000_000) }
    }

    /// Passes an event to one core at the current time.
    pub(crate) fn handle(&mut self, index: usize, event: Event) {
        let now = self.clocks();
        let effects = self.cores[index].handle(event, now);
        self.perform(index, effects);
    }

    fn perform(&mut self, index: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Save { ticket, .. } => self.queue.push_back((index, Event::Saved { tickets: vec![ticket] })),
                Effect::Send { to, message, .. } => {
                    let to = usize::from(to.0[0]) - 1;
                    self.queue.push_back((to, Event::Received { peer: key(index), message }));
                }
                Effect::Plan { id, job } => {
                    self.queue.extend(job.run().map(|plan| (index, Event::Planned { id, plan })));
                }
                Effect::EncodeSnapshot(draft) => {
                    self.queue.push_back((index, Event::SnapshotEncoded(Box::new(draft.encode()))));
                }
                Effect::Publish(facts) => drop(self.told.insert(index, facts)),
                Effect::WakeAt(at) => self.wakes[index] = at,
                _ => {}
            }
        }
    }

    /// Delivers all queued events without advancing the time.
    pub(crate) fn deliver(&mut self) {
        while let Some((index, event)) = self.queue.pop_front() {
            self.handle(index, event);
        }
    }

    /// Advances to the next wake-up of a core or the next round of gossip, which comes once a second.
    fn step(&mut self) {
        self.deliver();
        let index = (0..3).min_by_key(|index| self.wakes[*index]).unwrap_or(0);
        if self.gossip_at <= self.wakes[index] {
            self.now = self.now.max(self.gossip_at);
            self.gossip_at = self.now + Duration::from_secs(1);
            for (from, facts) in std::mem::take(&mut self.told) {
                for to in (0..3).filter(|to| *to != from) {
                    self.queue.push_back((to, Event::Gossip { peer: key(from), facts: facts.clone() }));
                }
            }
        } else {
            self.now = self.now.max(self.wakes[index]);
            self.wakes[index] = self.now + Duration::from_secs(3_600);
            self.handle(index, Event::Wake);
        }
        self.deliver();
    }

    /// Advances time until a condition holds, for a minute at most. Returns how much time passed.
    pub(crate) fn run_until(&mut self, is_so: impl Fn(&Self) -> bool) -> Duration {
        let start = self.now;
        while !is_so(self) && self.now.since(start) < Duration::from_secs(60) {
            self.step();
        }
        self.now.since(start)
    }

    /// Advances time by a duration.
    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.step();
        }
    }

    /// Runs for five seconds, so that nothing is due any more.
    pub(crate) fn rest(&mut self) {
        self.run_for(Duration::from_secs(5));
    }
}

fn address(index: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 1_000 + index as u16))
}
