//! When a write is acknowledged, and when a read barrier is passed (R14, R17, R20).

mod anti_entropy;
mod barriers;
mod progress;
mod replication;
mod salvage;

use collective_db::{ChangeId, NewChange, ShardId};
use collective_protocols::facts::Facts;
use collective_protocols::sync::{self, SyncMessage, Tips};
use collective_types::identity::Actor;

use super::write_locks::{held, holding_nodes};
use super::*;
use crate::context::Scope;
use crate::data::writes::NewWrite;
use crate::leases::write_lock::LockName;

pub(super) const RENEWAL: Duration = Timing::LAN.renewal();

/// Returns a member with quorum that has begun a write to n1.
fn writing(roster: Roster, wait: Wait) -> Core {
    let mut core = linked(roster);
    core.granted_by(&[1, 2, 4]);
    let put = Put::new(Entity::Node(node("n1")), "custom.a", Some("1".to_owned()));
    core.data.write(&mut core.cx, vec![put], wait, LEASE * 9, OnConfirmed::Nothing).expect("a valid write");
    core.complete_saves();
    core
}

fn put_on_n1(attribute: &str) -> Put {
    Put::new(Entity::Node(node("n1")), attribute, Some("1".to_owned()))
}

/// Stores a change in the documents of another member.
fn write_as(author: u8, documents: &mut Documents, put: Put) -> NewChange {
    let change = documents.write(&[put], Actor::new(id(author), [9; 8]), WallTime(0)).expect("valid").changes.remove(0);
    documents.durable(&change.id);
    change
}

fn change_by(author: u8) -> NewChange {
    write_as(author, &mut Documents::new(), put_on_n1("custom.b"))
}

fn receive(core: &mut Core, from: u8, message: SyncMessage) {
    core.on_message(id(from), Message::Sync(message));
}

/// Lets m2 push a change, which is then being saved.
fn push(core: &mut Core, change: NewChange) -> ChangeId {
    let id = change.id;
    receive(core, 2, sync::push(&[change]).remove(0));
    id
}

/// Discards the effects so far, and returns the sync messages among them that go to a member.
fn sent_to(core: &mut Core, member: u8) -> Vec<SyncMessage> {
    let of_sync = |message| if let Message::Sync(message) = message { Some(message) } else { None };
    core.take_messages(member).into_iter().filter_map(of_sync).collect()
}

fn has_asked(core: &mut Core, member: u8) -> bool {
    sent_to(core, member).iter().any(|message| matches!(message, SyncMessage::Ask { .. }))
}

fn has_pulled(core: &mut Core, member: u8) -> bool {
    sent_to(core, member).iter().any(|message| matches!(message, SyncMessage::Pull { .. }))
}

fn has_begun_comparison(core: &mut Core, member: u8) -> bool {
    sent_to(core, member).iter().any(|message| matches!(message, SyncMessage::Compare { .. }))
}

/// Ends the comparison with a member that has nothing new, and acknowledges nothing.
pub(super) fn finish_comparison(core: &mut Core, member: u8) {
    let round = core.data.comparisons.with[&id(member)].resync.round();
    receive(core, member, SyncMessage::Digests { round, root: [0; 8], digests: Vec::new() });
    core.data.finish_comparisons(&mut core.cx);
}

fn publish_root(core: &mut Core, member: u8, root: [u8; 8]) {
    core.peers.facts.insert(id(member), (Facts { root, ..Facts::default() }, core.cx.now.boot));
}

fn set_disk_full(core: &mut Core, is_full: bool) {
    core.cx.fitness.set(Fault::DiskFull, is_full.then(|| "no space left on device".to_owned()));
}

/// Returns the time until the next work on the data, apart from the periodic check of the roots.
pub(super) fn data_due_in(core: &mut Core) -> Option<Duration> {
    let never = core.cx.now.boot + Duration::from_hours(1);
    core.data.comparisons.watch_at = never;
    core.data.next_due(&core.cx).filter(|due| *due < never).map(|due| due.since(core.cx.now.boot))
}

/// Discards the effects so far, and returns the records that they save.
pub(super) fn saved_records(core: &mut Core) -> Vec<Record> {
    let records = |effect| if let Effect::Save { records, .. } = effect { records } else { Vec::new() };
    core.cx.out.take().into_iter().flat_map(records).collect()
}

/// Discards the effects so far, and returns the outcome of the request that they answer.
pub(super) fn replied(core: &mut Core) -> Option<Result<(), ErrorCode>> {
    core.cx.out.take().into_iter().find_map(|effect| match effect {
        Effect::Reply { response: Response::Error(refused), .. } => Some(Err(refused.error.code)),
        Effect::Reply { .. } => Some(Ok(())),
        _ => None,
    })
}

impl Core {
    pub(super) fn stored_by(&mut self, members: &[u8]) {
        let tips: Vec<_> = ShardId::all().flat_map(|shard| self.data.documents.durable_tips(shard)).collect();
        for member in members {
            self.data.acks.on_durable(id(*member), &tips);
        }
    }

    /// Returns how the write has ended, if it has.
    fn write_outcome(&mut self) -> Option<Result<(), ErrorCode>> {
        let (_, outcome) = self.data.take_ended(&self.cx, &self.leases).pop()?;
        Some(outcome.map_err(|refusal| refusal.code))
    }

    /// Sends the requests of the read barrier, and returns the answer of a member without changes.
    pub(super) fn barrier_answer(&mut self, member: u8) -> Message {
        self.data.update_barrier(&mut self.cx);
        let Some(Message::Sync(SyncMessage::Barrier { round, .. })) = self.take_messages(member).pop() else {
            panic!("m{member} was not asked")
        };
        Message::Sync(SyncMessage::Tips(Tips { round, mark: 1, latest: LogicalTime::NONE, tips: Vec::new() }))
    }
}

#[test]
fn a_write_is_acknowledged_with_the_last_copy_that_its_quorums_need() {
    for (roster, wait, copies) in [
        (six_members(), Wait::Majority, &[4, 5, 6, 2][..]),
        (voters(4), Wait::Majority, &[2, 3]),
        (voters(3), Wait::All, &[2, 3]),
        (with_site(&[4, 5, 6], Active), Wait::Majority, &[2, 3, 4, 5]),
        (with_site(&[1, 4], Active), Wait::Majority, &[4, 2]),
    ] {
        let mut core = writing(roster, wait);
        for member in copies {
            assert_eq!(core.write_outcome(), None, "{copies:?} before m{member}");
            core.stored_by(&[*member]);
        }
        assert_eq!(core.write_outcome(), Some(Ok(())), "{copies:?}");
    }
}

#[test]
fn a_write_is_not_acknowledged_while_the_quorum_is_missing() {
    for (is_autonomous, peer) in [(false, 2), (true, 4)] {
        let mut core = writing(with_site(&[1, 4], Active), Wait::Majority);
        core.cx.is_autonomous = is_autonomous;
        core.stored_by(&[peer]);
        core.pass(USABLE);
        assert_eq!(core.write_outcome(), None);
        core.granted_by(&[1, peer]);
        assert_eq!(core.write_outcome(), Some(Ok(())));
    }
}

#[test]
fn a_write_is_not_acknowledged_without_its_lock() {
    for (name, expected) in [(LockName::Nodes, Some(Ok(()))), (LockName::Settings, None)] {
        let mut core = holding_nodes();
        let write = NewWrite {
            batches: VecDeque::new(),
            read: Vec::new(),
            wait: Wait::Majority,
            scope: Scope::default(),
            locks: Some(held(&core, &[name])),
            until: core.cx.now.boot + LEASE,
            then: OnConfirmed::Nothing,
        };
        core.data.begin_write(&mut core.cx, write).expect("a working disk");
        assert_eq!(core.write_outcome(), expected);
    }
}

#[test]
fn an_aborted_write_is_never_acknowledged() {
    let mut core = writing(voters(3), Wait::Majority);
    core.stored_by(&[2, 3]);
    core.data.writes.abort_if(&core.cx, |_| true);
    assert_eq!(core.write_outcome(), Some(Err(ErrorCode::Indeterminate)));
}

#[test]
fn a_user_learns_of_an_aborted_write_only_when_the_next_one_will_be_later() {
    // R18.
    let mut core = linked(voters(3));
    let until = core.cx.now.boot + LEASE;
    core.data.await_copies(&mut core.cx, Scope::default(), until, OnConfirmed::Continue(RequestId(1)));
    core.data.writes.abort_if(&core.cx, |_| true);
    core.assert_lasts(LEASE / 2, |core| core.write_outcome().is_none());
}

#[test]
fn the_copy_on_a_rolled_back_disk_does_not_count() {
    let mut core = writing(voters(3), Wait::Majority);
    core.data.on_old_disk(&core.cx);
    core.stored_by(&[2]);
    assert_eq!(core.write_outcome(), None);
    core.stored_by(&[3]);
    assert_eq!(core.write_outcome(), Some(Ok(())));
}

#[test]
fn copies_are_counted_again_after_the_voters_have_changed() {
    let mut core = writing(voters(3), Wait::Majority);
    core.stored_by(&[2]);
    core.pass(USABLE);
    assert_eq!(core.write_outcome(), None);
    core.adopt(changed(&voters(3), Change::Remove { id: id(3) }));
    core.granted_by(&[1, 2]);
    assert_eq!(core.write_outcome(), None);
    core.stored_by(&[2]);
    assert_eq!(core.write_outcome(), Some(Ok(())));
}

#[test]
fn a_new_site_ends_earlier_writes_within_half_a_lease() {
    let mut core = writing(six_members(), Wait::Majority);
    core.adopt(with_site(&[4], Adding));
    core.assert_lasts(LEASE / 2, |core| core.write_outcome().is_none());
}

#[test]
fn a_barrier_is_not_passed_by_the_answer_to_an_earlier_one() {
    let mut core = linked(voters(3));
    core.data.barrier.begin();
    let earlier = core.barrier_answer(2);
    let round = core.data.barrier.begin();
    for answer in [earlier, core.barrier_answer(2)] {
        assert!(!core.data.has_passed(&core.cx, round, &Scope::default()));
        core.on_message(id(2), answer);
    }
    assert!(core.data.has_passed(&core.cx, round, &Scope::default()));
    core.data.on_old_disk(&core.cx);
    assert!(!core.data.has_passed(&core.cx, round, &Scope::default()), "its own copy no longer counts");
}

#[test]
fn a_member_that_has_lost_data_answers_no_barrier() {
    let mut core = linked(voters(3));
    for answers in [1, 0] {
        core.on_message(id(2), Message::Sync(SyncMessage::Barrier { round: 1, since: 0, may_wait: false }));
        assert_eq!(core.take_messages(2).len(), answers);
        core.data.on_old_disk(&core.cx);
    }
}
