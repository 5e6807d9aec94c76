//! How a pending write continues: its chunks, its questions to the voters and its deadlines.

use collective_db::internal_keys::{REVOCATIONS, SITE_MERGED_PREFIX};
use collective_planner::planner::capacity::CHUNK_PUTS;
use collective_planner::planning::TurnId;

use super::*;
use crate::data::revocations::pending_revocations;
use crate::data::writes::{CHUNK_BYTES, STALL_TIMEOUT, requested_by};

fn new_write(core: &Core, puts: Vec<Put>) -> NewWrite {
    NewWrite {
        batches: requested_by(None, core.data.documents.cut(puts).expect("valid values")),
        read: Vec::new(),
        wait: Wait::Majority,
        scope: Scope::default(),
        locks: None,
        until: core.cx.now.boot + STALL_TIMEOUT * 9,
        then: OnConfirmed::Nothing,
    }
}

fn begin(core: &mut Core, write: NewWrite) {
    core.data.begin_write(&mut core.cx, write).expect("a working disk");
}

#[test]
fn every_kind_of_write_waits_for_the_own_disk() {
    for (wait, copies) in [(Wait::Local, &[][..]), (Wait::Majority, &[2, 3]), (Wait::All, &[2, 3])] {
        let mut core = holding_nodes();
        let change = push(&mut core, change_by(2));
        let write = NewWrite { wait, read: vec![change], ..new_write(&core, Vec::new()) };
        begin(&mut core, write);
        copies.iter().for_each(|member| receive(&mut core, *member, SyncMessage::Durable { entries: vec![change] }));
        assert_eq!(core.write_outcome(), None, "{wait:?}");
        core.complete_saves();
        assert_eq!(core.write_outcome(), Some(Ok(())), "{wait:?}");
    }
}

#[test]
fn lost_links_do_not_reduce_the_copies_below_a_majority() {
    for wait in [Wait::Majority, Wait::All] {
        let mut core = writing(voters(3), wait);
        core.cx.links.clear();
        assert_eq!(core.write_outcome(), None);
        core.stored_by(&[2]);
        assert_eq!(core.write_outcome(), Some(Ok(())));
    }
}

#[test]
fn a_write_waits_for_copies_of_what_it_has_read_or_found_unchanged() {
    for is_read in [true, false] {
        let mut core = holding_nodes();
        let mut theirs = Documents::new();
        let [first, last] =
            ["custom.a", "custom.b"].map(|name| push(&mut core, write_as(3, &mut theirs, put_on_n1(name))));
        core.complete_saves();
        let write = if is_read {
            NewWrite { read: vec![last, first], ..new_write(&core, Vec::new()) }
        } else {
            new_write(&core, vec![put_on_n1("custom.b")])
        };
        begin(&mut core, write);
        assert!(has_asked(&mut core, 2));
        for (change, expected) in [(first, None), (last, Some(Ok(())))] {
            receive(&mut core, 2, SyncMessage::Durable { entries: vec![change] });
            assert_eq!(core.write_outcome(), expected);
        }
    }
}

#[test]
fn missing_copies_are_requested_every_lease_and_after_a_restart_or_a_change_of_voters() {
    let mut core = writing(with_site(&[4], Active), Wait::Majority);
    for _ in 0..2 {
        assert_eq!(data_due_in(&mut core), Some(LEASE));
        core.assert_lasts(LEASE, |core| {
            core.data.ask_again(&mut core.cx);
            !has_asked(core, 4)
        });
    }
    for (session, asks) in [(4, false), (9, true)] {
        let hello = Hello { session: SessionId([session; 8]), ..core.view().hello() };
        core.on_link_up(Fingerprint([4; 32]), core.cx.links[&id(4)].address, hello);
        assert_eq!(has_asked(&mut core, 4), asks);
    }
    core.adopt(changed(&core.cx.roster, Change::Remove { id: id(3) }));
    assert!(has_asked(&mut core, 4));
}

#[test]
fn nothing_is_stored_without_the_lock() {
    for (name, is_stored) in [(LockName::Nodes, true), (LockName::Settings, false)] {
        let mut core = holding_nodes();
        let write = NewWrite { locks: Some(held(&core, &[name])), ..new_write(&core, vec![put_on_n1("custom.a")]) };
        begin(&mut core, write);
        assert_eq!(core.write_outcome(), None);
        core.data.continue_writes(&mut core.cx, &core.leases);
        assert_eq!(bytes_of(&saved_records(&mut core)) > 0, is_stored);
    }
}

#[test]
fn a_stalled_write_ends_a_minute_after_its_last_chunk() {
    let mut core = holding_nodes();
    let put = |number| Put::new(Entity::Node(node(&format!("n{number}"))), "custom.a", Some("x".repeat(60_000)));
    let write = new_write(&core, (0..10).map(put).collect());
    core.cx.links.clear();
    begin(&mut core, write);
    assert_eq!(data_due_in(&mut core), Some(Duration::ZERO), "the values do not fit into one chunk");
    assert!(bytes_of(&saved_records(&mut core)) <= CHUNK_BYTES);
    core.pass(LEASE / 2);
    core.data.continue_writes(&mut core.cx, &core.leases);
    core.assert_lasts(Duration::from_secs(60), |core| {
        core.granted_by(&[1, 2]);
        core.data.continue_writes(&mut core.cx, &core.leases);
        core.write_outcome().is_none()
    });
}

#[test]
fn a_lost_lock_or_quorum_aborts_only_the_writes_that_need_it() {
    let mut core = holding_nodes();
    let locks = Some(held(&core, &[LockName::Nodes]));
    let write = NewWrite { locks, then: OnConfirmed::Turn(TurnId(1)), ..new_write(&core, vec![put_on_n1("custom.a")]) };
    begin(&mut core, write);
    core.data.writes.abort_turn(&core.cx, TurnId(2));
    core.data.writes.abort_if(&core.cx, |scope| scope.is_local);
    assert_eq!(data_due_in(&mut core), Some(Duration::ZERO));

    core.data.writes.abort_turn(&core.cx, TurnId(1));
    assert_eq!(data_due_in(&mut core), Some(LEASE / 2));
    core.assert_lasts(LEASE / 2, |core| core.write_outcome().is_none());
}

#[test]
fn the_merge_of_a_site_is_awaited_until_it_succeeds_and_both_its_start_and_end_are_stored() {
    let mut core = linked(with_site(&[1], Active));
    core.granted_by(&[1, 2]);
    core.data.on_autonomous(&mut core.cx);
    assert!(saved_records(&mut core).contains(&Record::SiteChanges(Some(0))));
    push(&mut core, change_by(2));
    core.complete_saves();
    core.stored_by(&[2]);
    assert_eq!(core.data.waiting_changes(&core.cx), 0, "m2 is not in the site");
    for is_confirmed in [false, true] {
        core.data.await_merge(&mut core.cx);
        core.data.await_merge(&mut core.cx);
        assert_eq!(core.data.take_ended(&core.cx, &core.leases).len(), 1);
        core.data.on_merged(&mut core.cx, is_confirmed);
        assert_eq!(saved_records(&mut core).contains(&Record::SiteChanges(None)), is_confirmed);
        core.complete_saves();
        let merged = core.data.documents.get(&Entity::Settings, &format!("{SITE_MERGED_PREFIX}leeds"));
        assert_eq!(merged.is_some(), is_confirmed);
    }
}

#[test]
fn a_site_acknowledges_each_revocation_once() {
    let mut core = linked(with_site(&[1], Active));
    let mut theirs = Documents::new();
    for (list, pending) in [("1 alice\n", "alice"), ("1 alice\n2 bob\n", "bob")] {
        push(&mut core, write_as(2, &mut theirs, Put::setting(REVOCATIONS, Some(list.to_owned()))));
        core.complete_saves();
        assert_eq!(pending_revocations(core.data.documents.values(), &leeds()), [pending]);
        core.data.acknowledge_revocations(&mut core.cx);
        core.data.acknowledge_revocations(&mut core.cx);
        core.complete_saves();
        assert!(pending_revocations(core.data.documents.values(), &leeds()).is_empty());
        core.pass(LEASE);
        assert_eq!(core.data.take_ended(&core.cx, &core.leases).len(), 1);
    }
}

#[test]
fn a_large_write_sleeps_until_a_majority_has_its_earlier_chunks() {
    let mut core = holding_nodes();
    let puts = (0..=CHUNK_PUTS * CHUNKS_AHEAD).map(|number| put_on_n1(&format!("custom.a{number}")));
    let write = new_write(&core, puts.collect());
    core.cx.links.clear();
    begin(&mut core, write);
    for _ in 0..CHUNKS_AHEAD {
        core.data.continue_writes(&mut core.cx, &core.leases);
        core.complete_saves();
    }
    assert_eq!(data_due_in(&mut core), Some(LEASE));
    assert_eq!(saved_records(&mut core).iter().filter(|it| matches!(it, Record::Change { .. })).count(), CHUNKS_AHEAD);
    core.stored_by(&[2]);
    core.data.continue_writes(&mut core.cx, &core.leases);
    assert!(bytes_of(&saved_records(&mut core)) > 0);
}

#[test]
fn an_unconfirmed_write_names_its_site_and_is_to_be_repeated_only_if_values_are_missing() {
    for (is_stored, has_site) in [(true, false), (true, true), (false, false)] {
        let mut core = holding_nodes();
        let locks = (!is_stored).then(|| held(&core, &[LockName::Settings]));
        let scope = if has_site { Scope::with_site(&leeds()) } else { Scope::default() };
        let write = NewWrite { locks, scope, ..new_write(&core, vec![put_on_n1("custom.a")]) };
        begin(&mut core, write);
        core.pass(STALL_TIMEOUT);
        let refusal = core.data.take_ended(&core.cx, &core.leases).remove(0).1.expect_err("no copies");
        assert_eq!(refusal.message.contains("site"), has_site, "{refusal:?}");
        assert_eq!(refusal.hint.contains("repeat"), !is_stored, "{refusal:?}");
    }
}
