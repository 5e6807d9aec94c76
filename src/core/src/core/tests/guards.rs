//! Direct tests of the guards in the components of m1. They call a component without an event, so that no other guard
//! can hide a mistake, and the test speaks for all voters.

pub(super) mod actions;
mod claims;
mod data_keys;
mod fencing;
mod handovers;
mod job_leases;
mod leases;
mod managers;
mod members;
mod paxos;
mod peers;
mod plain_writes;
mod remedies;
mod renames;
mod services;
mod sites;
mod updates;
mod write_locks;
mod writes;

use collective_db::LogicalTime;
use collective_protocols::lease::{LeaseAck, Verdict};
use collective_protocols::message::{Hello, Message};
use collective_types::identity::SessionId;
use collective_types::name::SiteName;
use collective_types::roster::SitePhase::{self, Active, Adding, Ending};
use collective_types::roster::testing::{add, member, site, voters};

use super::*;

const LEASE: Duration = Timing::LAN.lease();
const USABLE: Duration = Timing::LAN.usable();
const QUIET: Duration = Timing::LAN.quiet();
const NANOSECOND: Duration = Duration::from_nanos(1);

fn id(number: u8) -> MemberId {
    MemberId([number; 16])
}

fn node(name: &str) -> NodeName {
    name.parse().expect("a name")
}

fn leeds() -> SiteName {
    "leeds".parse().expect("a name")
}

fn changed(roster: &Roster, change: Change) -> Roster {
    roster.next(&change, WallTime(0)).expect("a possible change")
}

/// Returns a roster with the voters m1 to m3, and the nonvoting members m4 to m6.
fn six_members() -> Roster {
    (4..=6).fold(voters(3), |roster, number| changed(&roster, add(member(number, Role::Nonvoting), number)))
}

/// Like [`six_members`], where some of them are the site `leeds`, which owns n1.
fn with_site(members: &[u8], phase: SitePhase) -> Roster {
    let mut roster = changed(&six_members(), Change::AddSite { site: site("leeds", members, &["n1"]) });
    if phase != Adding {
        roster = changed(&roster, Change::CompleteSite { name: leeds() });
    }
    if phase == Ending {
        roster = changed(&roster, Change::EndSite { name: leeds() });
    }
    roster
}

/// Returns m1 after its quiet start, without links and without grants.
fn unlinked(roster: Roster) -> Core {
    let mut core = Lone::start_in(roster).core;
    core.pass(LEASE * 5);
    core
}

/// Like [`unlinked`], with links to all members.
fn linked(roster: Roster) -> Core {
    let others: Vec<_> = roster.ids().map(|id| id.0[0]).filter(|number| *number != 1).collect();
    let mut core = unlinked(roster);
    core.link(&others);
    core
}

impl Core {
    fn pass(&mut self, time: Duration) {
        self.cx.now.boot = self.cx.now.boot + time;
    }

    /// Asserts that a condition holds until just before a time has passed, and no longer.
    #[track_caller]
    fn assert_lasts(&mut self, time: Duration, mut condition: impl FnMut(&mut Self) -> bool) {
        self.pass(time - NANOSECOND);
        assert!(condition(self), "it has ended too early");
        self.pass(NANOSECOND);
        assert!(!condition(self), "it has lasted too long");
    }

    fn link(&mut self, members: &[u8]) {
        for &number in members {
            let hello = Hello { session: SessionId([number; 8]), ..self.view().hello() };
            self.on_link_up(Fingerprint([number; 32]), SocketAddr::from(([127, 0, 0, number], 1_000)), hello);
        }
        self.complete_saves();
        self.cx.out.take();
    }

    /// Lets these members grant the lease and all claims. The others grant nothing.
    fn granted_by(&mut self, members: &[u8]) {
        // The first answer may only show that a voter needs the full set of claims.
        for _ in 0..2 {
            self.answer_lease_requests(members, &Verdict::Granted { applied: Some(u64::MAX), refused: Vec::new() });
        }
    }

    fn answer_lease_requests(&mut self, members: &[u8], verdict: &Verdict) {
        self.leases.holder.renew_now();
        for (voter, request) in self.leases.holder.tick(&self.cx.roster, self.cx.stamp, true, self.cx.now.boot) {
            let ack = LeaseAck {
                version: request.version,
                mark: request.mark,
                session: request.session,
                seq: request.seq,
                voter_session: SessionId([voter.0[0]; 8]),
                stamp: self.cx.stamp,
                verdict: if members.contains(&voter.0[0]) { verdict.clone() } else { Verdict::Quiet { for_ms: 1 } },
                clock: None,
                seated: None,
                wall: None,
            };
            self.on_message(voter, Message::LeaseAck(ack));
        }
    }

    fn complete_saves(&mut self) {
        while let Some(ticket) = self.cx.out.saves.keys().next().copied() {
            self.on_saved(ticket);
        }
    }

    /// Discards the effects so far, and returns the messages among them that go to a member.
    fn take_messages(&mut self, member: u8) -> Vec<Message> {
        let messages = self.cx.out.take().into_iter().filter_map(|effect| match effect {
            Effect::Send { to, message, .. } if to.0[0] == member => Some(message),
            _ => None,
        });
        messages.collect()
    }
}
