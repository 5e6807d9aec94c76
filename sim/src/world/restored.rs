//! Starts large collectives from prepared disks, so that a thousand members need not join one at a time.

use std::collections::BTreeMap;

use collective_core::life_cycle::Milestone;
use collective_daemon::persist;
use collective_db::internal_keys::{IDEAL_VOTERS, REPLACE_VOTER_AFTER, STANDBY_PREFIX};
use collective_db::{Documents, Put};
use collective_protocols::facts::PeerRecord;
use collective_protocols::record::Record;
use collective_types::identity::{Actor, ClusterId, InviteId, MemberId};
use collective_types::roster::{Change, Member, Role, Roster, Timing};
use collective_types::time::WallTime;

use super::World;
use crate::check::Rule;
use crate::mix::Purpose;
use crate::runner::View as _;
use crate::scenario::Mesh;

impl World {
    /// Prepares every disk as if all members had joined and the elastic voter set had been reduced to the first ones.
    /// Then starts all members, as after a power cut.
    pub(crate) fn restore(&mut self, cluster: ClusterId, timing: Timing, mesh: &Mesh) {
        let members: Vec<_> = (0..self.hosts.len()).map(|number| self.restored(number, mesh)).collect();
        let (Some(roster), Some(settings)) = (decided(cluster, timing, &members), settings(&members, mesh)) else {
            return self.violate(Rule::Convergence, "the members do not fit a roster".into());
        };
        self.merges.record_stored(&settings);

        let address = |at: usize| vec![self.hosts[at].address.to_string()];
        let mut peers: BTreeMap<_, _> = members
            .iter()
            .enumerate()
            .map(|(at, member)| (member.id, PeerRecord { addresses: address(at), ..PeerRecord::default() }))
            .collect();
        for (at, member) in members.iter().enumerate() {
            let own = peers.remove(&member.id);
            let host = &mut self.hosts[at];
            host.disk.commit(&persist::encode_enrolment(member.id, &roster, &peers));
            host.disk.commit(&settings);
            host.disk.commit(&[persist::milestone(Milestone::Joined)]);
            host.me = Some(member.id);
            peers.extend(own.map(|own| (member.id, own)));
            self.boot_later(0, at);
        }
    }

    fn restored(&self, number: usize, mesh: &Mesh) -> Member {
        let host = &self.hosts[number];
        Member {
            id: MemberId(self.run.mix.bytes(Purpose::Identity, 100_000 + number as u64)),
            name: host.name.clone(),
            role: if number < mesh.voters() { mesh.role(number) } else { Role::Nonvoting },
            learner: false,
            fingerprints: vec![host.fingerprint],
        }
    }
}

/// Returns the roster that the individual decisions would have produced.
fn decided(cluster: ClusterId, timing: Timing, members: &[Member]) -> Option<Roster> {
    let (founder, others) = members.split_first()?;
    let mut roster = Roster::genesis(cluster, timing, founder.clone());
    for (number, member) in others.iter().enumerate() {
        let invite = InviteId((number as u64).to_le_bytes());
        let add = Change::Add { member: member.clone(), invite, expires: WallTime(0), uses_max: 1 };
        roster = roster.next(&add, WallTime(u64::MAX)).ok()?;
        if member.role.votes() {
            roster = roster.next(&Change::Promote { id: member.id }, WallTime(u64::MAX)).ok()?;
        }
    }
    Some(roster)
}

/// Returns the stored settings: the wanted number of voters, when one is replaced, and the standbys for a vote.
fn settings(members: &[Member], mesh: &Mesh) -> Option<Vec<collective_store::StoredRecord>> {
    let standbys = (mesh.voters()..members.len()).filter(|member| !mesh.nonvoting.contains(member));
    let keys = standbys.map(|member| format!("{STANDBY_PREFIX}{}", members[member].id));
    let mut puts: Vec<_> = keys.map(|key| Put::setting(key, Some("1".to_owned()))).collect();
    // Without a limit, the standbys would get votes at once.
    if mesh.ideal_voters.is_some() || !puts.is_empty() {
        puts.push(Put::setting(IDEAL_VOTERS, Some(mesh.ideal_voters.unwrap_or(mesh.voters()).to_string())));
    }
    if let Some(after_ms) = mesh.replace_after_ms {
        puts.push(Put::setting(REPLACE_VOTER_AFTER, Some(after_ms.div_ceil(1_000).to_string())));
    }
    let author = Actor::new(members.first()?.id, *b"restored");
    let written = Documents::new().write(&puts, author, WallTime(0)).ok()?;
    let records = written.changes.into_iter().map(|change| Record::Change { id: change.id, bytes: change.bytes });
    Some(records.flat_map(persist::encode).collect())
}
