//! When documents are compared with those of other members, and when a comparison counts (R12, R13, R14).

use collective_api::EventKind;
use collective_protocols::epoch::Tenure;
use collective_protocols::swim::LARGE_CLUSTER;

use super::*;
use crate::core::tests::guards::leases::key;

const UNKNOWN_ROOT: [u8; 8] = [7; 8];

/// Answers the requests to m2 from these documents, until there are no more.
fn answer_as_m2(core: &mut Core, documents: &Documents) {
    let mut requests = sent_to(core, 2);
    while let Some(request) = requests.pop() {
        for answer in sync::answer(&request, documents).expect("an answer") {
            receive(core, 2, answer);
        }
        core.data.finish_comparisons(&mut core.cx);
        requests.extend(sent_to(core, 2));
    }
}

fn watch_begins_comparison(core: &mut Core) -> bool {
    core.data.watch_roots(&mut core.cx, &core.peers);
    has_begun_comparison(core, 2)
}

#[test]
fn a_comparison_ends_when_the_fetched_changes_or_snapshots_are_durable() {
    for is_compacted in [false, true] {
        let mut theirs = Documents::new();
        let shard = write_as(2, &mut theirs, put_on_n1("custom.a")).id.shard;
        write_as(2, &mut theirs, put_on_n1("!internal"));
        if is_compacted {
            theirs.take_snapshot(shard);
            theirs.forget_stored(shard);
        }
        let mut core = linked(voters(3));
        core.data.compare_with(&mut core.cx, id(2));
        answer_as_m2(&mut core, &theirs);
        assert!(!core.data.is_compared(id(2)));

        core.complete_saves();
        core.data.finish_comparisons(&mut core.cx);
        assert!(core.data.is_compared(id(2)));
        assert_eq!(core.data.documents.root(), theirs.root());
        let event = core.cx.out.log.iter().find(|event| event.kind == EventKind::ResyncDone).expect("an event");
        assert_eq!(event.values_changed, Some(1));
    }
}

#[test]
fn a_comparison_is_not_completed_by_the_answer_to_an_earlier_one() {
    let mut core = linked(voters(2));
    let answers = [(); 2].map(|()| {
        core.data.compare_with(&mut core.cx, id(2));
        sync::answer(&sent_to(&mut core, 2)[0], &Documents::new()).expect("an answer").remove(0)
    });
    for (answer, completes) in answers.into_iter().zip([false, true]) {
        receive(&mut core, 2, answer);
        core.data.finish_comparisons(&mut core.cx);
        assert_eq!(core.data.is_compared(id(2)), completes);
    }
}

#[test]
fn equal_documents_acknowledge_a_write_but_only_over_a_link() {
    let mut core = writing(voters(3), Wait::Majority);
    core.on_link_down(Fingerprint([3; 32]), "closed".to_owned());
    let root = core.data.documents.root();
    for (member, root, expected) in [(3, root, None), (2, UNKNOWN_ROOT, None), (2, root, Some(Ok(())))] {
        receive(&mut core, member, SyncMessage::Digests { round: 0, root, digests: Vec::new() });
        assert_eq!(core.write_outcome(), expected);
    }
}

#[test]
fn a_member_that_sends_malformed_digests_is_reported() {
    let mut core = linked(voters(2));
    for (bytes, is_reported) in [(8 * SHARDS, false), (8, true)] {
        receive(&mut core, 2, SyncMessage::Digests { round: 0, root: UNKNOWN_ROOT, digests: vec![0; bytes] });
        assert_eq!(core.cx.trouble.contains_key(&id(2)), is_reported);
    }
}

#[test]
fn a_resync_needs_a_majority_of_the_voters() {
    let without_vote = changed(&voters(4), Change::SetRole { id: id(1), role: Role::Nonvoting });
    for (roster, members) in [(six_members(), [4, 2]), (voters(4), [2, 3]), (without_vote, [2, 3])] {
        let mut core = linked(roster);
        for member in members {
            assert!(!core.data.has_resynced(&core.cx));
            finish_comparison(&mut core, member);
        }
        assert!(core.data.has_resynced(&core.cx));
    }
}

#[test]
fn a_comparison_from_before_the_quorum_was_regained_is_repeated_once() {
    let mut core = linked(voters(3));
    finish_comparison(&mut core, 2);
    for is_repeated in [false, true, false] {
        core.data.compare_with_new_voters(&mut core.cx);
        assert_eq!(has_begun_comparison(&mut core, 2), is_repeated);
        core.data.resynced.clear();
    }
}

#[test]
fn a_comparison_is_repeated_if_it_is_stuck_or_the_roots_keep_differing() {
    for (is_done, differs, expected) in [(true, false, &[][..]), (true, true, &[4]), (false, true, &[10])] {
        let mut core = linked(voters(2));
        if is_done {
            finish_comparison(&mut core, 2);
        }
        publish_root(&mut core, 2, if differs { UNKNOWN_ROOT } else { Documents::new().root() });
        for second in 0..12 {
            assert_eq!(watch_begins_comparison(&mut core), expected.contains(&second), "{expected:?} at {second} s");
            core.pass(Duration::from_secs(1));
        }
    }
}

#[test]
fn a_member_that_is_ahead_is_compared_soon_but_after_other_comparisons() {
    for (finished, delay_ms) in [(&[2, 3][..], 500), (&[2], 1_000)] {
        let mut core = linked(voters(3));
        core.data.on_root(&core.cx, id(2), UNKNOWN_ROOT);
        assert_eq!(data_due_in(&mut core), None, "the comparison in progress fetches its changes");
        finished.iter().for_each(|member| finish_comparison(&mut core, *member));
        core.data.on_root(&core.cx, id(2), Documents::new().root());
        assert_eq!(data_due_in(&mut core), None);

        core.data.on_root(&core.cx, id(2), UNKNOWN_ROOT);
        let delay = Duration::from_millis(delay_ms);
        assert_eq!(data_due_in(&mut core), Some(delay));
        core.assert_lasts(delay, |core| !watch_begins_comparison(core));
    }
}

#[test]
fn in_a_large_cluster_nonvoters_watch_each_other_only_without_a_link_to_a_voter() {
    let grow = |roster, number| changed(&roster, add(member(number, Role::Nonvoting), number));
    let demoted = |roster| changed(roster, Change::SetRole { id: id(1), role: Role::Nonvoting });
    let small = (4..).take(LARGE_CLUSTER - 3).fold(voters(3), grow);
    let large = grow(small.clone(), 99);
    for (roster, link, watches) in
        [(demoted(&small), 2, true), (demoted(&large), 2, false), (demoted(&large), 5, true), (large.clone(), 2, true)]
    {
        let mut core = unlinked(roster);
        core.link(&[link, 4]);
        assert!(core.data.watches(&core.cx, id(3)));
        finish_comparison(&mut core, 4);
        core.data.on_root(&core.cx, id(4), UNKNOWN_ROOT);
        assert_eq!(data_due_in(&mut core).is_some(), watches);
    }
}

#[test]
fn a_missing_change_is_fetched_from_the_member_that_asks_for_it() {
    for (is_compared, has_change, pulls) in [(true, false, true), (true, true, false), (false, false, false)] {
        let mut core = linked(voters(3));
        if is_compared {
            finish_comparison(&mut core, 2);
        }
        if has_change {
            push(&mut core, change_by(3));
        }
        receive(&mut core, 2, SyncMessage::Ask { entries: vec![change_by(3).id] });
        assert_eq!(has_pulled(&mut core, 2), pulls);
    }
}

#[test]
fn the_end_of_a_refill_is_stored_once_enough_voters_were_compared() {
    let mut core = linked(six_members());
    core.data.on_old_disk(&core.cx);
    for (member, is_over) in [(4, false), (2, false), (3, true)] {
        finish_comparison(&mut core, member);
        core.data.update_refill(&mut core.cx, &mut core.leases);
        assert_eq!(core.data.is_refilling(), !is_over);
        assert_eq!(saved_records(&mut core).contains(&Record::Refilled), is_over);
    }
}

/// Completes the comparison with a member that has lost all its data.
fn finish_withheld_comparison(core: &mut Core, member: u8) {
    let round = core.data.comparisons.with[&id(member)].resync.round();
    let mut questions = vec![SyncMessage::Compare { round, root: core.data.documents.root() }];
    while let Some(question) = questions.pop() {
        for answer in sync::answer_without_proof(&question, &Documents::new()).expect("an answer") {
            receive(core, member, answer);
        }
        questions.extend(sent_to(core, member).into_iter().filter(|sent| matches!(sent, SyncMessage::Pull { .. })));
    }
    core.data.finish_comparisons(&mut core.cx);
    assert!(core.data.is_compared(id(member)));
}

#[test]
fn a_voter_that_lost_data_counts_for_a_refill_only_once_it_has_restored_it() {
    for (count, intact) in [(2, &[][..]), (3, &[3]), (5, &[3, 4])] {
        let mut core = linked(voters(count));
        core.data.on_old_disk(&core.cx);
        intact.iter().for_each(|member| finish_comparison(&mut core, *member));
        finish_withheld_comparison(&mut core, 2);
        core.data.update_refill(&mut core.cx, &mut core.leases);
        assert!(core.data.is_refilling(), "{count} voters");

        // It is asked again unless it says that it is still refilling, which release 0.10 does not.
        for is_refilling in [true, false] {
            let facts = Facts { is_refilling, root: core.data.documents.root(), ..Facts::default() };
            core.peers.facts.insert(id(2), (facts, core.cx.now.boot));
            core.pass(Duration::from_secs(2));
            core.data.watch_roots(&mut core.cx, &core.peers);
            assert_eq!(core.data.is_compared(id(2)), is_refilling);
        }
        finish_comparison(&mut core, 2);
        core.data.update_refill(&mut core.cx, &mut core.leases);
        assert!(!core.data.is_refilling(), "{count} voters");
    }
}

#[test]
fn the_acknowledgements_of_a_member_end_when_gossip_shows_that_it_may_have_lost_them() {
    let change = change_by(3).id;
    for (is_linked, session, is_refilling, counts) in
        [(false, 1, false, true), (false, 2, false, false), (true, 2, true, false), (true, 2, false, true)]
    {
        let mut core = if is_linked { linked(voters(3)) } else { unlinked(voters(3)) };
        core.data.acks.on_session(id(2), SessionId([1; 8]));
        core.data.acks.on_durable(id(2), &[change]);
        let session = Some(SessionId([session; 8]));
        core.on_gossip(key(2), Facts { software: "test".into(), session, is_refilling, ..Facts::default() });
        assert_eq!(core.data.acks.is_durable_on(id(2), &change), counts);
    }
}

#[test]
fn a_voter_that_lost_data_counts_for_no_resync() {
    let mut core = linked(voters(3));
    finish_withheld_comparison(&mut core, 2);
    assert!(!core.data.has_resynced(&core.cx));
    finish_comparison(&mut core, 3);
    assert!(core.data.has_resynced(&core.cx));
    core.data.on_old_disk(&core.cx);
    assert!(!core.data.has_resynced(&core.cx), "not even this one");
}

#[test]
fn a_change_of_voters_reads_nothing_from_a_voter_that_lost_data() {
    for is_refilling in [false, true] {
        let mut core = linked(voters(3));
        if is_refilling {
            core.data.on_old_disk(&core.cx);
        }
        let mut tenure = Tenure::default();
        tenure.on_quorum(core.cx.now.boot);
        let is_ready = |core: &mut Core| core.data.is_handed_over(&mut core.cx, tenure, &Change::Remove { id: id(3) });
        assert!(!is_ready(&mut core));

        if is_refilling {
            finish_comparison(&mut core, 2);
        } else {
            finish_withheld_comparison(&mut core, 2);
        }
        assert!(!is_ready(&mut core));
        finish_comparison(&mut core, 3);
        assert!(is_ready(&mut core));
    }
}

#[test]
fn a_change_of_voters_polls_the_next_voters_until_they_have_the_data() {
    let mut core = writing(voters(3), Wait::Majority);
    let mut tenure = Tenure::default();
    tenure.on_quorum(core.cx.now.boot);
    let is_ready = |core: &mut Core| core.data.is_handed_over(&mut core.cx, tenure, &Change::Remove { id: id(3) });
    let due_in = |core: &Core| core.data.handover.due().map(|due| due.since(core.cx.now.boot));
    for (wait, expected) in [(Duration::ZERO, RENEWAL), (RENEWAL - NANOSECOND, NANOSECOND), (NANOSECOND, RENEWAL)] {
        core.pass(wait);
        assert!(!is_ready(&mut core));
        assert_eq!(due_in(&core), Some(expected));
    }
    finish_comparison(&mut core, 2);
    assert_eq!(due_in(&core), Some(Duration::ZERO));

    assert!(!is_ready(&mut core) && has_asked(&mut core, 2));
    core.assert_lasts(RENEWAL, |core| !is_ready(core) && !has_asked(core, 2));
    core.stored_by(&[2]);
    assert!(is_ready(&mut core));
    assert_eq!(due_in(&core), None);
}

#[test]
fn a_nonvoter_with_an_old_disk_is_refilled_only_if_a_site_counts_its_copy() {
    for site_member in [1, 4] {
        let demotion = Change::SetRole { id: id(1), role: Role::Nonvoting };
        let mut core = unlinked(changed(&with_site(&[site_member], Active), demotion));
        core.data.on_old_disk(&core.cx);
        assert_eq!(core.data.is_refilling(), site_member == 1);
    }
}
