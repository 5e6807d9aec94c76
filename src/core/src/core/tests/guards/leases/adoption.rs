//! What a new roster means for the leases and links of a member, and what its own removal ends (R7, R8, R16).

use collective_protocols::sync::SyncMessage;

use super::*;

fn adopt(core: &mut Core, change: Change) {
    core.adopt(changed(&core.cx.roster, change));
}

fn renaming(member: u8) -> Change {
    Change::Rename { id: id(member), name: "renamed".parse().expect("a name") }
}

/// Returns how many members the daemon was last told to connect to.
fn peers_to_connect(effects: &[Effect]) -> Option<usize> {
    effects.iter().rev().find_map(|it| if let Effect::Peers { peers, .. } = it { Some(peers.len()) } else { None })
}

#[test]
fn a_quorum_of_either_kind_gets_half_of_the_longest_lease_to_confirm_a_new_roster() {
    use Standing::{Isolated, Rejoining, Seated};
    for (standing, in_site, has_time) in
        [(Isolated, Isolated, false), (Rejoining, Isolated, true), (Isolated, Seated, true)]
    {
        let mut core = unlinked(with_site(&[1], Active));
        core.leases.standing = standing;
        core.leases.site.standing = in_site;
        adopt(&mut core, Change::SetTiming { timing: Timing::LOCAL });
        assert_eq!(core.leases.changing_over, has_time.then_some(core.cx.now.boot + LEASE / 2));
    }
}

#[test]
fn new_claims_wait_for_the_longest_lease_in_use_only_after_the_voters_have_changed() {
    for (timing, wait) in [(Timing::WAN, Timing::WAN.quiet()), (Timing::LOCAL, QUIET)] {
        let mut core = unlinked(voters(3));
        adopt(&mut core, Change::SetTiming { timing });
        assert!(core.leases.voter.complete_from() < core.cx.now.boot);
        adopt(&mut core, Change::Remove { id: id(3) });
        assert_eq!(core.leases.voter.complete_from(), core.cx.now.boot + wait);
    }
}

#[test]
fn a_longer_lease_slows_the_renewals_only_after_the_former_grants_have_expired() {
    let mut core = unlinked(voters(3));
    adopt(&mut core, Change::SetTiming { timing: Timing::WAN });
    for is_fast in [true, false] {
        core.granted_by(&[1, 2, 3]);
        let due = core.leases.holder.next_due(&core.cx.roster);
        assert_eq!(due <= core.cx.now.boot + Timing::LAN.renewal(), is_fast);
        core.pass(LEASE);
    }
}

#[test]
fn the_failure_detector_follows_a_faster_timing_at_once() {
    let mut core = unlinked(changed(&voters(1), Change::SetTiming { timing: Timing::WAN }));
    core.peers.probe(&mut core.cx);
    let next_probe = core.peers.swim.next_due();
    adopt(&mut core, renaming(1));
    assert_eq!(core.peers.swim.next_due(), next_probe);
    adopt(&mut core, Change::SetTiming { timing: Timing::LAN });
    assert!(core.peers.swim.next_due() < next_probe);
}

#[test]
fn a_member_confirms_its_own_claims_without_a_request_only_when_it_gets_its_vote() {
    let nonvoting = changed(&voters(3), Change::SetRole { id: id(1), role: Role::Nonvoting });
    let learner = changed(&nonvoting, Change::SetRole { id: id(1), role: Role::Voter });
    for (roster, change, is_confirmed) in [
        (learner, Change::Promote { id: id(1) }, true),
        (nonvoting, renaming(2), false),
        (voters(3), renaming(2), false),
    ] {
        let mut core = unlinked(roster);
        core.leases.holder.claim(node("n1"), 1, core.cx.now.boot);
        core.granted_by(&[2, 3]);
        adopt(&mut core, change);
        assert_eq!(core.leases.voter.holder(&node("n1"), core.cx.now.boot).is_some(), is_confirmed);
    }
}

#[test]
fn a_read_barrier_is_repeated_only_after_a_change_of_the_voters_or_the_sites() {
    for (change, stays_passed) in [
        (Change::Remove { id: id(6) }, true),
        (Change::Remove { id: id(3) }, false),
        (Change::AddSite { site: site("leeds", &[4], &["n1"]) }, false),
    ] {
        let mut core = linked(six_members());
        let round = core.data.barrier.begin();
        let answer = core.barrier_answer(2);
        core.on_message(id(2), answer);
        adopt(&mut core, change);
        assert_eq!(core.data.has_passed(&core.cx, round, &Default::default()), stays_passed);
    }
}

#[test]
fn a_new_member_is_connected_monitored_and_considered_as_a_manager() {
    let mut core = linked(voters(2));
    core.cx.changed = Default::default();
    adopt(&mut core, add(member(3, Role::Nonvoting), 3));
    assert!(core.cx.changed.all);
    assert_eq!(peers_to_connect(&core.cx.out.take()), Some(2));
    core.link(&[3]);
    assert!(core.view().is_live(id(3)));
}

#[test]
fn a_new_roster_restarts_only_the_unfinished_comparisons() {
    for is_done in [false, true] {
        let mut core = linked(voters(2));
        core.data.comparisons.with.get_mut(&id(2)).expect("a comparison").is_done = is_done;
        adopt(&mut core, add(member(3, Role::Nonvoting), 3));
        let sent = core.take_messages(2);
        assert_eq!(sent.iter().any(|it| matches!(it, Message::Sync(SyncMessage::Compare { .. }))), !is_done);
    }
}

#[test]
fn only_a_removed_member_is_forgotten() {
    let mut core = linked(six_members());
    core.write_unchecked(vec![Put::new(Entity::Node(node("n1")), "custom.a", Some("1".to_owned()))]);
    core.complete_saves();
    core.stored_by(&[4, 5]);
    let change = core.data.documents.durable_tips(Entity::Node(node("n1")).shard()).next().expect("a change");
    for member in [4, 5] {
        let request = LeaseRequest { site_seated: Some(true), ..request_of(member, &core) };
        answer_to(&mut core, member, request);
        gossip(&mut core, member, Facts { stores_nothing: true, ..facts() });
        core.data.resynced.insert(id(member));
        core.peers.suspicions.insert(id(member), 1);
        core.cx.trouble.insert(id(member), "closed".to_owned());
        core.cx.incompatible.insert(id(member), "an older release".to_owned());
        core.membership.newcomers.insert(id(member), core.cx.now.boot);
    }
    adopt(&mut core, Change::Remove { id: id(4) });
    for (member, remains) in [(id(4), false), (id(5), true)] {
        for (subject, is_known) in [
            ("link", core.cx.links.contains_key(&member)),
            ("link error", core.cx.trouble.contains_key(&member)),
            ("incompatible release", core.cx.incompatible.contains_key(&member)),
            ("facts", core.peers.facts.contains_key(&member)),
            ("full disk", core.peers.condition(&core.cx, member).refuses_writes),
            ("suspicion", core.peers.suspicions.contains_key(&member)),
            ("seat", core.leases.seated.contains_key(&member)),
            ("seat in a site", core.leases.site.seated.contains(&member)),
            ("copy of a change", core.data.acks.is_durable_on(member, &change)),
            ("comparison", core.data.comparisons.with.contains_key(&member)),
            ("resync", core.data.resynced.contains(&member)),
            ("recent join", core.membership.newcomers.contains_key(&member)),
        ] {
            assert_eq!(is_known, remains, "{subject}");
        }
    }
}

#[test]
fn a_roster_without_this_member_closes_its_links_and_is_stored_as_its_removal_once() {
    let mut core = linked(voters(3));
    adopt(&mut core, Change::Remove { id: id(3) });
    assert!(core.cx.is_member());
    adopt(&mut core, Change::Remove { id: id(1) });
    let notice = core.cx.removed.clone().expect("a notice");
    assert!(core.cx.links.is_empty() && core.data.comparisons.with.is_empty());
    let effects = core.cx.out.take();
    assert_eq!(peers_to_connect(&effects), Some(0));
    assert!(saved_records(effects).contains(&Record::Removed(notice.clone())));

    core.on_removed("a later notice".to_owned());
    assert_eq!(core.cx.removed, Some(notice));
}
