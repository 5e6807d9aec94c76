//! Runs three members in memory, partitions the manager of a node, and heals the partition.
//!
//! ```sh
//! cargo run --example partition
//! ```
//! A core turns events into effects and performs no I/O, so this program is its clock, its disk and its network.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use collective_api::{ErrorCode, Request, Response, Standing};
use collective_core::core::{Core, Input};
use collective_core::event::{Effect, Event, InitialState, RequestId};
use collective_core::life_cycle::{LifeCycle, Milestone, SeedIntent};
use collective_types::identity::{ClusterId, Fingerprint, InviteId, MemberId};
use collective_types::roster::{Change, Member, Role, Roster, Timing};
use collective_types::time::{Instant, Now, WallTime};

const MEMBERS: [u8; 3] = [1, 2, 3];
const TICK: Duration = Duration::from_millis(50);

fn main() {
    let mut cluster = Cluster::start();
    cluster.run_until(Cluster::is_seated);
    assert_eq!(cluster.define(1, "n1"), Ok(()));
    cluster.run_until(|cluster| cluster.manager().is_some());
    let first = cluster.manager().expect("a manager");
    println!("m{first} manages n1");

    cluster.partitioned = Some(first);
    cluster.run_until(|cluster| cluster.manager().is_some_and(|manager| manager != first));
    let second = cluster.manager().expect("a manager");
    println!("m{first} is partitioned, and m{second} has taken over");

    assert_eq!(cluster.define(first, "n2"), Err(ErrorCode::NoQuorum));
    assert_eq!(cluster.define(second, "n2"), Ok(()));
    println!("only the majority accepts writes");

    cluster.partitioned = None;
    cluster.run_until(Cluster::is_seated);
    assert_eq!(cluster.cores[&first].view().documents().nodes().count(), 2);
    println!("m{first} has rejoined, and has the write that it missed");
}

struct Cluster {
    cores: BTreeMap<u8, Core>,
    now: Now,
    /// The events that are due, each with its receiver.
    events: VecDeque<(u8, Event)>,
    partitioned: Option<u8>,
    requests: u64,
    response: Option<Response>,
}

impl Cluster {
    fn start() -> Self {
        let now = Now { boot: Instant::ZERO + Duration::from_secs(100), wall: WallTime(1_800_000_000_000) };
        let mut cluster = Self {
            cores: BTreeMap::new(),
            now,
            events: VecDeque::new(),
            partitioned: None,
            requests: 0,
            response: None,
        };
        for member in MEMBERS {
            let (core, effects) = start_member(member, now);
            for other in MEMBERS {
                cluster.send(
                    member,
                    other,
                    Event::LinkUp { peer: key(member), address: address(member), hello: core.view().hello() },
                );
            }
            cluster.cores.insert(member, core);
            cluster.perform(member, effects);
        }
        cluster
    }

    fn perform(&mut self, member: u8, effects: Vec<Effect>) {
        let peer = key(member);
        for effect in effects {
            match effect {
                Effect::Send { to, message, .. } => self.send(member, to.0[0], Event::Received { peer, message }),
                Effect::Publish(facts) => {
                    for other in MEMBERS {
                        self.send(member, other, Event::Gossip { peer, facts: facts.clone() });
                    }
                }
                // No member restarts, so the records are not needed again.
                Effect::Save { ticket, .. } => self.events.push_back((member, Event::Saved { tickets: vec![ticket] })),
                Effect::Plan { id, job } => {
                    self.events.extend(job.run().map(|plan| (member, Event::Planned { id, plan })));
                }
                Effect::Reply { response, .. } => self.response = Some(response),
                // Each tick wakes all members, and this short run needs no snapshots, actions or services.
                _ => {}
            }
        }
    }

    fn send(&mut self, from: u8, to: u8, event: Event) {
        if from != to && self.partitioned != Some(from) && self.partitioned != Some(to) {
            self.events.push_back((to, event));
        }
    }

    /// Advances the simulated time until a condition holds.
    fn run_until(&mut self, condition: impl Fn(&Self) -> bool) {
        let deadline = self.now.boot + Duration::from_secs(60);
        while !condition(self) {
            assert!(self.now.boot < deadline, "the members make no progress");
            self.now = Now { boot: self.now.boot + TICK, wall: self.now.wall.plus(TICK) };
            self.events.extend(MEMBERS.map(|member| (member, Event::Wake)));
            while let Some((member, event)) = self.events.pop_front() {
                let core = self.cores.get_mut(&member).expect("a member");
                core.apply(Input::Event(event), self.now);
                let effects = core.end_batch(self.now);
                self.perform(member, effects);
                assert!(self.managers().count() <= 1, "a node must never have two managers");
            }
        }
    }

    fn define(&mut self, member: u8, node: &str) -> Result<(), ErrorCode> {
        // A node without candidates gets no manager.
        let assignments = vec!["collective.managercandidates=m[1-3]".to_owned()];
        let request = Request::DefineNodes { nodes: node.to_owned(), assignments };
        self.requests += 1;
        let id = RequestId(self.requests);
        let event = Event::Request { id, request, requester: None, within_ms: 10_000, entropy: Box::new([0; 40]) };
        self.events.push_back((member, event));
        self.run_until(|cluster| cluster.response.is_some());
        match self.response.take() {
            Some(Response::Error(refused)) => Err(refused.error.code),
            _ => Ok(()),
        }
    }

    /// Returns whether all members have quorum and the latest data.
    fn is_seated(&self) -> bool {
        self.cores.values().all(|core| core.view().standing() == Standing::Seated)
    }

    /// Returns the members that may act on n1 at this instant.
    fn managers(&self) -> impl Iterator<Item = u8> {
        let n1 = "n1".parse().expect("a valid name");
        MEMBERS.into_iter().filter(move |member| self.cores[member].view().acts(&n1, self.now.boot))
    }

    fn manager(&self) -> Option<u8> {
        self.managers().next()
    }
}

fn key(member: u8) -> Fingerprint {
    Fingerprint([member; 32])
}

fn address(member: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, member], 7461))
}

/// Starts a member with an empty disk. A real member draws its ID, its key and its secret at random.
fn start_member(member: u8, now: Now) -> (Core, Vec<Effect>) {
    let secret = [member; 32];
    let mut initial = InitialState::of_new_member(roster(), entry(member).id, &secret).expect("it is on the roster");
    initial.addresses.push(address(member));

    let milestone = if member == MEMBERS[0] { Milestone::Founded } else { Milestone::Joined };
    Core::start_with(initial, LifeCycle::new(milestone, SeedIntent::Stay, &secret), now)
}

/// Returns the member list after the others have joined the first member, and have got their votes.
fn roster() -> Roster {
    let mut roster = Roster::genesis(ClusterId([9; 16]), Timing::LAN, entry(MEMBERS[0]));
    for member in MEMBERS[1..].iter().copied().map(entry) {
        let id = member.id;
        let add = Change::Add { member, invite: InviteId([id.0[0]; 8]), expires: WallTime(1), uses_max: 1 };
        roster = roster.next(&add, WallTime(0)).expect("a new member with an unused invitation");
        roster = roster.next(&Change::Promote { id }, WallTime(0)).expect("a learner");
    }
    roster
}

fn entry(member: u8) -> Member {
    let name = format!("m{member}").parse().expect("a valid name");
    Member { id: MemberId([member; 16]), name, role: Role::Voter, learner: false, fingerprints: vec![key(member)] }
}
