//! Converts between the core's records and their stored form. Decoding reports every corrupt part.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, anyhow};
use collective_core::life_cycle::Milestone;
use collective_db::{
    ChangeId, Damage, DecodedSnapshot, Documents, Generation, LogicalTime, NewSnapshot, PastBlock, PastChange, ShardId,
    StoredSnapshot,
};
use collective_protocols::epoch::AcceptorState;
use collective_protocols::facts::PeerRecord;
use collective_protocols::invite::Invite;
use collective_protocols::record::Record;
use collective_store::StoredRecord;
use collective_store::{DOCUMENT_FORMAT, ME, REFILLING};
use collective_types::identity::{Actor, MemberId};
use collective_types::roster::Roster;

/// The setting that holds the notice of this member's removal from the roster.
const REMOVED: &str = "removed";
/// The setting that holds the seed of this member's own key for secrets.
const MEMBER_SECRET: &str = "member-secret";
/// The setting that holds the generation of rosters in which this member's disk is known to be an old copy.
const OLD_DISK: &str = "old-disk";
/// The setting that holds [`Record::SiteChanges`].
const SITE_CHANGES: &str = "site-changes";
/// The setting that holds [`Record::LogicalTime`].
const LOGICAL_TIME: &str = "logical-time";
/// The setting that is not empty from a join until [`Record::Synced`].
const UNSYNCED: &str = "unsynced";
/// The setting that holds the [`Milestone`].
const MILESTONE: &str = "life-cycle";

/// The decoded content of a store.
#[derive(Debug)]
pub struct Restored {
    /// This member's ID; none in a store that was never used.
    pub me: Option<MemberId>,
    /// The last incarnation.
    pub incarnation: u64,
    /// The last sequence number.
    pub sequence: u64,
    /// The roster in force.
    pub roster: Option<Roster>,
    /// This member's Paxos state for the next roster.
    pub acceptor: Option<AcceptorState>,
    /// Invitations made here.
    pub invites: Vec<Invite>,
    /// The records of other members.
    pub peers: BTreeMap<MemberId, PeerRecord>,
    /// The documents.
    pub documents: Documents,
    /// Why this member is no longer on the roster.
    pub removed: Option<String>,
    /// Descriptions of the records that could not be read, for the log.
    pub damage: Vec<String>,
    /// Whether `damage` includes a part of the documents.
    pub lacks_documents: bool,
    /// Whether documents were lost earlier and are not complete yet.
    pub is_refilling: bool,
    /// Whether this member has joined, and has not received all documents yet.
    pub awaits_first_sync: bool,
    /// The generation of rosters in which this disk is known to be an old copy.
    pub old_disk_in: Option<u64>,
    /// See [`Record::SiteChanges`].
    pub site_changes: Option<u64>,
    /// See [`Record::LogicalTime`]; none in a store of a release before 0.5.
    pub logical_time: Option<LogicalTime>,
    /// The seed of this member's own key for secrets; none in a store of a release without secrets.
    pub member_secret: Option<[u8; 32]>,
}

impl Restored {
    /// Returns whether the documents may lack acknowledged writes, because of damage now or earlier.
    pub const fn has_lost_data(&self) -> bool {
        self.lacks_documents || self.is_refilling
    }
}

/// Decodes the content of a store.
///
/// # Errors
/// When something that safety depends on cannot be read. The daemon must not start as if it had never existed.
pub fn decode(loaded: collective_store::Loaded) -> anyhow::Result<Restored> {
    if loaded.has_forgotten_promises() {
        let what: Vec<_> = loaded.damaged.iter().map(ToString::to_string).collect();
        return Err(anyhow!(
            "cannot start: the database has lost records that consensus depends on ({}); nothing was changed. \
             Restore a copy of the state directory that was made while the daemon was stopped, or move the \
             directory away, restart, and rejoin with a new invitation",
            what.join("; ")
        ));
    }
    let mut damage: Vec<_> = loaded.damaged.iter().map(ToString::to_string).collect();
    let lacks_records = loaded.damaged.iter().any(|damage| damage.shard.is_some());
    let roster = loaded
        .roster
        .map(|bytes| minicbor::decode::<Roster>(&bytes))
        .transpose()
        .context("cannot decode the stored member list")?;
    if let Some(roster) = &roster {
        roster.check().context("the stored member list is invalid")?;
    }
    let acceptor = loaded
        .acceptor
        .map(|bytes| minicbor::decode::<AcceptorState>(&bytes))
        .transpose()
        .context("cannot decode the stored consensus state")?;
    let me = match loaded.settings.get(ME) {
        Some(bytes) => Some(MemberId(bytes.as_slice().try_into().context("cannot decode this member's ID")?)),
        None => None,
    };
    let removed = loaded.settings.get(REMOVED).map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let mut invites = Vec::new();
    for (id, bytes) in &loaded.invites {
        match minicbor::decode(bytes) {
            Ok(invite) => invites.push(invite),
            Err(error) => damage.push(format!("invitation {id}: {error}")),
        }
    }
    let mut peers = BTreeMap::new();
    for (id, bytes) in &loaded.peers {
        match minicbor::decode(bytes) {
            Ok(peer) => {
                peers.insert(*id, peer);
            }
            Err(error) => damage.push(format!("peer record of member {id}: {error}")),
        }
    }
    let (documents, lost) = documents(loaded.snapshots, loaded.changes);
    let lacks_documents = lacks_records || !lost.is_empty();
    damage.extend(lost.into_iter().map(|damage| damage.to_string()));
    let number = |key: &str| Some(u64::from_be_bytes(loaded.settings.get(key)?.as_slice().try_into().ok()?));
    Ok(Restored {
        me,
        incarnation: loaded.incarnation.unwrap_or(0),
        sequence: loaded.sequence.unwrap_or(0),
        roster,
        acceptor,
        invites,
        peers,
        documents,
        removed,
        damage,
        lacks_documents,
        is_refilling: loaded.settings.get(REFILLING).is_some_and(|value| !value.is_empty()),
        awaits_first_sync: loaded.settings.get(UNSYNCED).is_some_and(|value| !value.is_empty()),
        old_disk_in: number(OLD_DISK),
        site_changes: number(SITE_CHANGES),
        logical_time: number(LOGICAL_TIME).map(LogicalTime),
        member_secret: loaded.settings.get(MEMBER_SECRET).and_then(|bytes| bytes.as_slice().try_into().ok()),
    })
}

/// Returns the documents that do not load.
pub(super) fn broken_documents(loaded: &collective_store::Loaded) -> BTreeSet<u8> {
    let (_, damages) = documents(loaded.snapshots.clone(), loaded.changes.clone());
    damages.iter().map(|damage| damage.shard.number()).collect()
}

/// Loads the documents, and returns what could not be loaded.
pub fn documents(
    snapshots: BTreeMap<(u8, u64), Vec<u8>>,
    changes: Vec<collective_store::StoredChange>,
) -> (Documents, Vec<Damage>) {
    let snapshots = snapshots
        .into_iter()
        .filter_map(|((shard, generation), bytes)| {
            Some(StoredSnapshot { shard: ShardId::new(shard)?, generation: Generation(generation), bytes })
        })
        .collect();
    let changes = changes
        .into_iter()
        .filter_map(|change| {
            let id = ChangeId {
                shard: ShardId::new(change.shard)?,
                generation: Generation(change.generation),
                actor: Actor(change.actor),
                seq: change.seq,
            };
            Some((id, change.bytes))
        })
        .collect();
    Documents::load_decoded(decode_in_parallel(snapshots), changes)
}

/// Decodes snapshots, on all processors if they are large: it takes most of the time of a start.
fn decode_in_parallel(mut snapshots: Vec<StoredSnapshot>) -> Vec<DecodedSnapshot> {
    const PARALLEL_FROM_BYTES: usize = 256 << 10;
    let bytes: usize = snapshots.iter().map(|snapshot| snapshot.bytes.len()).sum();
    let threads = if bytes < PARALLEL_FROM_BYTES { 1 } else { thread::available_parallelism().map_or(1, NonZero::get) };
    // Start with the largest, so that the threads finish at about the same time.
    snapshots.sort_by_key(|snapshot| Reverse(snapshot.bytes.len()));
    let next = AtomicUsize::new(0);
    let work = || {
        let mut decoded = Vec::new();
        while let Some(snapshot) = snapshots.get(next.fetch_add(1, Ordering::Relaxed)) {
            decoded.push(snapshot.decode());
        }
        decoded
    };
    thread::scope(|scope| {
        let others: Vec<_> = (1..threads).map(|_| scope.spawn(work)).collect();
        let mut decoded = work();
        for other in others {
            decoded.extend(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        decoded
    })
}

/// Encodes a record of the core.
pub fn encode(record: Record) -> Vec<StoredRecord> {
    match record {
        Record::Incarnation(incarnation) => vec![StoredRecord::Incarnation(incarnation)],
        Record::Sequence(sequence) => vec![StoredRecord::Sequence(sequence)],
        Record::Roster(roster) => vec![StoredRecord::Roster(bytes(&roster))],
        Record::Acceptor(state) => vec![StoredRecord::Acceptor(bytes(&state))],
        Record::Invite(invite) => vec![StoredRecord::Invite { id: invite.id, bytes: bytes(&invite) }],
        Record::DropInvite(id) => vec![StoredRecord::DropInvite(id)],
        Record::Change { id, bytes } => vec![StoredRecord::Change {
            shard: id.shard.number(),
            generation: id.generation.0,
            actor: id.actor.0,
            seq: id.seq,
            bytes,
        }],
        Record::Snapshot(NewSnapshot { snapshot, covers, past }) => {
            let shard = snapshot.shard.number();
            let past = past.into_iter().map(|PastBlock(bytes)| StoredRecord::Past { shard, bytes });
            let snapshot = StoredRecord::Snapshot {
                shard,
                generation: snapshot.generation.0,
                bytes: snapshot.bytes,
                covers: covers.into_iter().map(|(actor, seq)| (actor.0, seq)).collect(),
            };
            past.chain([snapshot]).collect()
        }
        Record::PastMended { shard, loss } => {
            vec![StoredRecord::PastMended { shard: shard.number(), loss }]
        }
        Record::Peer { id, record } => vec![StoredRecord::Peer { id, bytes: bytes(&record) }],
        Record::Refilled => vec![refilling(false)],
        Record::Synced => vec![setting(UNSYNCED, [])],
        Record::DocumentFormat2 => vec![setting(DOCUMENT_FORMAT, [2])],
        Record::OldDisk { generation } => vec![setting(OLD_DISK, generation.to_be_bytes())],
        Record::SiteChanges(Some(count)) => vec![setting(SITE_CHANGES, count.to_be_bytes())],
        Record::SiteChanges(None) => vec![setting(SITE_CHANGES, [])],
        Record::LogicalTime(time) => vec![setting(LOGICAL_TIME, time.0.to_be_bytes())],
        Record::Removed(notice) => vec![setting(REMOVED, notice)],
    }
}

/// Decodes the blocks of the history. A block of a later release is left out.
pub(super) fn decode_history(blocks: &[Vec<u8>]) -> Vec<PastChange> {
    blocks.iter().filter_map(|block| PastBlock::unpack(block)).flatten().collect()
}

/// Encodes whether documents were lost that other members must supply again.
pub(super) fn refilling(is_refilling: bool) -> StoredRecord {
    StoredRecord::Setting { key: REFILLING.into(), value: if is_refilling { vec![1] } else { Vec::new() } }
}

/// Encodes the last step of this member's life cycle.
pub fn milestone(milestone: Milestone) -> StoredRecord {
    let word = match milestone {
        Milestone::Created => "",
        Milestone::Founded => "founded",
        Milestone::Joined => "joined",
        Milestone::Superseded => "superseded",
    };
    setting(MILESTONE, word)
}

/// Decodes the last step of this member's life cycle.
pub fn milestone_in(loaded: &collective_store::Loaded) -> Milestone {
    match loaded.settings.get(MILESTONE).map(Vec::as_slice) {
        Some(b"founded") => Milestone::Founded,
        Some(b"joined") => Milestone::Joined,
        Some(b"superseded") => Milestone::Superseded,
        _ => Milestone::Created,
    }
}

/// Encodes the seed of this member's own key for secrets.
pub(super) fn member_secret(secret: &[u8; 32]) -> StoredRecord {
    setting(MEMBER_SECRET, secret)
}

/// Encodes a new member's first records: its ID, the roster it starts with, and the addresses of the others.
pub fn encode_enrolment(me: MemberId, roster: &Roster, peers: &BTreeMap<MemberId, PeerRecord>) -> Vec<StoredRecord> {
    let mut records = vec![setting(ME, me.0), StoredRecord::Roster(bytes(roster))];
    records.extend(peers.iter().map(|(id, peer)| StoredRecord::Peer { id: *id, bytes: bytes(peer) }));
    records
}

/// Encodes what a member that has joined stores beside its enrolment.
pub fn encode_join() -> [StoredRecord; 2] {
    [milestone(Milestone::Joined), setting(UNSYNCED, [1])]
}

fn setting(key: &str, value: impl Into<Vec<u8>>) -> StoredRecord {
    StoredRecord::Setting { key: key.into(), value: value.into() }
}

fn bytes(value: &impl minicbor::Encode<()>) -> Vec<u8> {
    minicbor::to_vec(value).unwrap_or_default() // Encoding into a Vec cannot fail.
}

#[cfg(test)]
mod tests {
    use collective_store::{MemoryStore, Store};
    use collective_types::identity::InviteId;
    use collective_types::name::MemberName;
    use collective_types::roster::Role;
    use collective_types::roster::testing::voters;
    use collective_types::time::WallTime;

    use super::*;

    #[test]
    fn every_saved_record_is_restored_at_the_next_start() {
        let roster = voters(2);
        let (me, other) = (MemberId([1; 16]), MemberId([2; 16]));
        let acceptor = AcceptorState { target: roster.version.next(), promised: None, accepted: None };
        let peer = PeerRecord { incarnation: 5, sequence: 6, ..PeerRecord::default() };
        let invite = Invite {
            id: InviteId([7; 8]),
            public: [8; 32],
            name: MemberName::new("mgt3").expect("a valid name"),
            role: Role::Voter,
            created: WallTime(1),
            expires: WallTime(2),
            uses_max: 1,
            uses: 0,
            attempts_left: 3,
            shared_by: None,
        };
        let records = [
            Record::Incarnation(3),
            Record::Sequence(4),
            Record::Acceptor(Box::new(acceptor.clone())),
            Record::Invite(invite.clone()),
            Record::Peer { id: other, record: peer.clone() },
            Record::OldDisk { generation: 7 },
            Record::LogicalTime(LogicalTime(8)),
            Record::Removed("taken off".to_owned()),
        ];
        let mut store = MemoryStore::new();
        store.commit(&encode_enrolment(me, &roster, &BTreeMap::new())).expect("in memory");
        store.commit(&[refilling(true)]).expect("in memory");
        store.commit(&records.into_iter().flat_map(encode).collect::<Vec<_>>()).expect("in memory");

        let kept = decode(store.load().expect("in memory")).expect("whole");
        assert_eq!((kept.me, kept.incarnation, kept.sequence, kept.is_refilling), (Some(me), 3, 4, true));
        assert_eq!((kept.roster.as_ref(), kept.acceptor), (Some(&roster), Some(acceptor)));
        assert_eq!((kept.invites, kept.peers), (vec![invite.clone()], BTreeMap::from([(other, peer)])));
        assert_eq!((kept.old_disk_in, kept.logical_time), (Some(7), Some(LogicalTime(8))));
        assert_eq!((kept.removed.as_deref(), kept.damage), (Some("taken off"), Vec::new()));

        store.commit(&[Record::Refilled, Record::DropInvite(invite.id)].map(encode).concat()).expect("in memory");
        let kept = decode(store.load().expect("in memory")).expect("whole");
        assert_eq!((kept.is_refilling, kept.invites), (false, Vec::new()));
    }

    #[test]
    fn only_a_member_that_has_joined_awaits_its_first_sync() {
        let mut store = MemoryStore::new();
        let mut awaits_after = |records: &[StoredRecord]| {
            store.commit(records).expect("in memory");
            decode(store.load().expect("in memory")).expect("whole").awaits_first_sync
        };
        assert!(!awaits_after(&[milestone(Milestone::Joined)]), "release 0.11 stores nothing else");
        assert!(awaits_after(&encode_join()));
        assert!(!awaits_after(&encode(Record::Synced)));
    }
}
