//! What the read barrier and the sync barrier wait for, and how they recover from lost messages (R14).

use super::*;
use crate::data::read_barrier::Round;

const POLL: Duration = Duration::from_millis(50);

/// Begins a barrier, to which m2 answers that it has these changes.
fn barrier_with_tips(core: &mut Core, tips: Vec<ChangeId>) -> Round {
    let round = core.data.barrier.begin();
    let Message::Sync(SyncMessage::Tips(answer)) = core.barrier_answer(2) else { panic!("no tips") };
    receive(core, 2, SyncMessage::Tips(Tips { tips, ..answer }));
    round
}

fn has_passed(core: &mut Core, round: Round) -> bool {
    core.data.note_barrier_progress();
    core.data.update_barrier(&mut core.cx);
    core.data.has_passed(&core.cx, round, &Scope::default())
}

fn tips_sent(core: &mut Core) -> Option<Tips> {
    sent_to(core, 2)
        .into_iter()
        .find_map(|message| if let SyncMessage::Tips(tips) = message { Some(tips) } else { None })
}

fn sync_outcome_after(core: &mut Core, wait: Duration) -> Option<Result<(), ErrorCode>> {
    core.pass(wait);
    core.data.continue_exchanges(&mut core.cx, &core.peers, &core.leases);
    replied(core)
}

#[test]
fn a_barrier_is_passed_only_when_the_changes_of_the_voter_are_durable() {
    let mut core = linked(voters(3));
    let change = push(&mut core, change_by(2));
    let round = barrier_with_tips(&mut core, vec![change]);
    assert!(!has_passed(&mut core, round));
    core.complete_saves();
    assert!(has_passed(&mut core, round));
    assert_eq!(data_due_in(&mut core), None);
}

#[test]
fn a_missing_change_is_fetched_at_once_unless_its_author_is_about_to_push_it() {
    // m1 shares a site with m4, has no link to m5, and is far from m6.
    let roster = changed(&with_site(&[1, 4], Active), Change::AddSite { site: site("york", &[6], &["n2"]) });
    for (author, is_at_once) in [(2, true), (3, false), (4, false), (5, true), (6, true), (7, true)] {
        let mut core = unlinked(roster.clone());
        core.link(&[2, 3, 4, 6]);
        let round = barrier_with_tips(&mut core, vec![change_by(author).id]);
        assert_eq!(has_pulled(&mut core, 2), is_at_once, "m{author}");
        if !is_at_once {
            core.assert_lasts(Duration::from_millis(40), |core| !has_passed(core, round) && !has_pulled(core, 2));
        }
    }
}

#[test]
fn only_a_silent_voter_is_asked_again_and_the_pauses_double_up_to_a_lease() {
    for (voter, is_silent) in [(2, false), (3, true)] {
        let mut core = linked(voters(4));
        let round = barrier_with_tips(&mut core, Vec::new());
        for pause in [40, 80, 160, 320, 640, 1_280, 2_000, 2_000].map(Duration::from_millis) {
            assert!(!has_passed(&mut core, round));
            assert_eq!(sent_to(&mut core, voter), []);
            assert_eq!(data_due_in(&mut core), Some(pause));
            core.pass(pause);
            assert!(!has_passed(&mut core, round));
            assert_eq!(sent_to(&mut core, voter).len(), usize::from(is_silent && pause >= RENEWAL));
        }
    }
}

#[test]
fn a_new_barrier_does_not_postpone_the_retry_of_an_unfinished_one() {
    for (tips, due_ms) in [(vec![change_by(3).id], 10), (Vec::new(), 40)] {
        let mut core = linked(voters(3));
        barrier_with_tips(&mut core, tips);
        core.pass(Duration::from_millis(30));
        barrier_with_tips(&mut core, Vec::new());
        assert_eq!(data_due_in(&mut core), Some(Duration::from_millis(due_ms)));
    }
}

#[test]
fn a_barrier_asks_the_members_of_an_awaited_site_when_their_links_come_up() {
    let mut core = unlinked(with_site(&[4], Active));
    core.data.barrier.sites.insert(leeds());
    let round = core.data.barrier.begin();
    assert!(!has_passed(&mut core, round));
    assert_eq!(data_due_in(&mut core), None);
    for (member, is_passed) in [(2, false), (4, true)] {
        core.link(&[member]);
        let answer = core.barrier_answer(member);
        core.on_message(id(member), answer);
        assert_eq!(core.data.has_passed(&core.cx, round, &Scope::with_site(&leeds())), is_passed);
    }
}

#[test]
fn a_full_disk_blocks_a_barrier_only_if_it_lacks_changes_that_the_barrier_needs() {
    let is_blocked = |core: &Core, round| core.data.is_barrier_blocked(&core.cx, round, &Scope::default());
    let mut core = linked(voters(2));
    set_disk_full(&mut core, true);
    let earlier = barrier_with_tips(&mut core, Vec::new());
    assert!(!is_blocked(&core, core.data.barrier.next_round()));
    let round = barrier_with_tips(&mut core, vec![change_by(2).id]);
    assert!(is_blocked(&core, round) && !has_passed(&mut core, round));
    assert!(!is_blocked(&core, earlier));
    set_disk_full(&mut core, false);
    assert!(!is_blocked(&core, round));
}

#[test]
fn a_barrier_needs_a_new_answer_after_a_new_link_or_a_change_of_voters() {
    for is_relinked in [true, false] {
        let mut core = linked(voters(3));
        let round = core.data.barrier.begin();
        let old = core.barrier_answer(2);
        core.on_message(id(2), old.clone());
        if is_relinked {
            core.link(&[2]);
        } else {
            core.adopt(changed(&voters(3), Change::Remove { id: id(3) }));
        }
        let new = core.barrier_answer(2);
        if !is_relinked {
            core.on_message(id(2), old);
        }
        assert!(!has_passed(&mut core, round));
        core.on_message(id(2), new);
        assert!(has_passed(&mut core, round));
    }
}

#[test]
fn the_answer_to_a_barrier_acknowledges_the_changes_that_it_names() {
    let mut core = writing(voters(3), Wait::Majority);
    let tips = Vec::from_iter(core.data.documents.durable_tips(Entity::Node(node("n1")).shard()));
    let round = barrier_with_tips(&mut core, tips);
    assert!(core.data.has_passed(&core.cx, round, &Scope::default()));
    assert_eq!(core.write_outcome(), Some(Ok(())));
}

#[test]
fn a_voter_names_exactly_the_changes_since_its_previous_answer() {
    let mut core = linked(voters(3));
    let mut theirs = Documents::new();
    let mut since = 0;
    for put in [put_on_n1("custom.a"), Put::setting("custom.a", Some("1".into())), put_on_n1("custom.b")] {
        let change = push(&mut core, write_as(2, &mut theirs, put));
        core.complete_saves();
        receive(&mut core, 2, SyncMessage::Barrier { round: 1, since, may_wait: false });
        let answer = tips_sent(&mut core).expect("an answer");
        assert_eq!(answer.tips, [change]);
        since = answer.mark;
    }
}

#[test]
fn an_answer_is_delayed_only_with_permission_and_for_a_save_that_will_complete() {
    for (may_wait, is_saving, is_full, waits) in
        [(true, true, false, true), (false, true, false, false), (true, false, false, false), (true, true, true, false)]
    {
        let mut core = linked(voters(3));
        if is_saving {
            push(&mut core, change_by(2));
        }
        set_disk_full(&mut core, is_full);
        receive(&mut core, 2, SyncMessage::Barrier { round: 1, since: 0, may_wait });
        assert_eq!(tips_sent(&mut core).is_none(), waits);
        core.complete_saves();
        assert_eq!(tips_sent(&mut core).is_some(), waits);
    }
}

#[test]
fn a_delayed_answer_is_not_sent_over_a_new_link() {
    for (relinked, is_sent) in [(2, false), (3, true)] {
        let mut core = linked(voters(3));
        push(&mut core, change_by(2));
        receive(&mut core, 2, SyncMessage::Barrier { round: 1, since: 0, may_wait: true });
        core.data.meet(&core.cx, id(relinked));
        core.complete_saves();
        assert_eq!(tips_sent(&mut core).is_some(), is_sent);
    }
}

#[test]
fn voters_may_delay_their_answers_only_if_no_read_waits() {
    let mut core = linked(voters(3));
    for has_read in [true, false] {
        if has_read {
            core.data.barrier.begin();
        }
        core.data.barrier.begin_with_write();
        core.data.update_barrier(&mut core.cx);
        assert!(matches!(sent_to(&mut core, 2)[..], [SyncMessage::Barrier { may_wait, .. }] if may_wait != has_read));
    }
}

#[test]
fn a_sync_waits_for_a_comparison_with_each_live_member_that_began_after_the_request() {
    let mut core = unlinked(voters(3));
    core.link(&[2]);
    core.data.exchange(&core.cx, RequestId(1), LEASE);
    for _ in 0..2 {
        assert_eq!(sync_outcome_after(&mut core, POLL), None);
        assert_eq!(sync_outcome_after(&mut core, POLL), None);
        finish_comparison(&mut core, 2);
    }
    let events = core.cx.out.log.iter().filter(|event| event.values_changed.is_some());
    assert_eq!(events.count(), 1, "only the comparison of the new link is logged");
    assert_eq!(sync_outcome_after(&mut core, POLL - NANOSECOND), None);
    assert_eq!(sync_outcome_after(&mut core, NANOSECOND), Some(Ok(())));
    assert_eq!(data_due_in(&mut core), None);
}

#[test]
fn a_sync_polls_a_member_until_it_has_the_changes_from_before_the_request() {
    let mut core = writing(voters(2), Wait::Majority);
    core.data.exchange(&core.cx, RequestId(1), LEASE);
    core.data.compare_with(&mut core.cx, id(2));
    finish_comparison(&mut core, 2);
    for (wait, asks) in [(POLL, false), (POLL, true), (RENEWAL - POLL, false), (POLL, true)] {
        core.pass(wait);
        core.data.continue_exchanges(&mut core.cx, &core.peers, &core.leases);
        assert_eq!(has_asked(&mut core, 2), asks);
    }
    core.stored_by(&[2]);
    core.write_unchecked(vec![put_on_n1("custom.later")]);
    core.complete_saves();
    assert_eq!(sync_outcome_after(&mut core, POLL), Some(Ok(())));
}

#[test]
fn each_sync_times_out_at_its_own_deadline() {
    let mut core = linked(voters(2));
    core.data.exchange(&core.cx, RequestId(1), POLL / 2);
    core.data.exchange(&core.cx, RequestId(2), POLL * 3 / 2);
    assert_eq!(sync_outcome_after(&mut core, Duration::ZERO), None);
    for times_out in [true, false, true] {
        assert_eq!(data_due_in(&mut core), Some(POLL / 2));
        assert_eq!(sync_outcome_after(&mut core, POLL / 2), times_out.then_some(Err(ErrorCode::TimedOut)));
    }
}

#[test]
fn a_sync_waits_at_most_two_leases_for_the_root_of_a_live_member_without_a_link() {
    for (root, wait) in [(Documents::new().root(), POLL), ([7; 8], LEASE * 2)] {
        let mut core = unlinked(voters(2));
        core.peers.on_contact(&mut core.cx, id(2));
        publish_root(&mut core, 2, [7; 8]);
        core.data.exchange(&core.cx, RequestId(1), LEASE * 9);
        assert_eq!(sync_outcome_after(&mut core, wait - POLL), None);
        publish_root(&mut core, 2, root);
        assert_eq!(sync_outcome_after(&mut core, POLL), Some(Ok(())));
    }
}
