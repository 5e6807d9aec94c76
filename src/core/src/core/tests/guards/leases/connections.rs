//! Which links a member accepts, what it repeats on a new one, and which calls end with a lost one.

use collective_protocols::message::{Relay, WIRE_MAX};
use collective_protocols::sync::SyncMessage;

use super::*;

const NEW_KEY: Fingerprint = Fingerprint([22; 32]);

fn address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 9], 1_000))
}

/// Opens a link from a session of m2, and returns what m1 sends on it.
fn connect_m2(core: &mut Core, session: u8) -> Vec<Message> {
    core.cx.out.take();
    core.on_link_up(key(2), address(), Hello { session: SessionId([session; 8]), ..core.view().hello() });
    core.take_messages(2)
}

/// Returns whether a call to a member ends with an event. m2 has two keys, and is the relay for m4.
fn ends_call(callee: u8, event: impl FnOnce(&mut Core)) -> bool {
    let mut core = unlinked(changed(&six_members(), Change::AddFingerprint { id: id(2), fingerprint: NEW_KEY }));
    core.link(&[2, 3]);
    let query = crate::calls::encoding::MemberQuery::Running;
    core.questions.ask(&mut core.cx, RequestId(1), [id(callee)].into(), query, LEASE);
    event(&mut core);
    core.cx.out.take().iter().any(|effect| matches!(effect, Effect::Reply { .. }))
}

#[test]
fn a_link_needs_the_key_of_another_member_the_same_collective_and_a_common_wire_version() {
    let mut core = unlinked(voters(3));
    let hello = core.view().hello();
    for (member, refused) in [
        (1, hello.clone()),
        (9, hello.clone()),
        (2, Hello { cluster: ClusterId([3; 16]), ..hello.clone() }),
        (3, Hello { wire_min: WIRE_MAX + 1, wire_max: WIRE_MAX + 1, ..hello }),
    ] {
        core.on_link_up(key(member), address(), refused);
        assert!(core.cx.links.is_empty(), "m{member}");
    }
    core.link(&[2]);
    assert!(core.cx.links.keys().eq([&id(2)]));
    assert!(core.cx.trouble.keys().eq([&id(3)]));
}

#[test]
fn a_new_link_fetches_the_roster_only_from_a_member_with_a_newer_one() {
    let mut core = unlinked(voters(3));
    let want = Message::Epoch(Box::new(EpochMessage::Want { version: core.cx.roster.version }));
    for count in 2..=4 {
        core.on_link_up(key(2), address(), Hello { version: voters(count).version, ..core.view().hello() });
        assert_eq!(core.take_messages(2).contains(&want), count == 4);
    }
}

#[test]
fn a_new_link_replaces_the_relay_records_the_address_and_begins_a_comparison() {
    let mut core = unlinked(voters(3));
    core.cx.relays.insert(id(2), id(3));
    let sent = connect_m2(&mut core, 2);
    assert!(sent.iter().any(|it| matches!(it, Message::Sync(SyncMessage::Compare { .. }))));
    assert!(core.cx.relays.is_empty());
    assert_eq!(core.peers.known[&id(2)].socket_addresses(), [address()]);
}

#[test]
fn a_new_link_carries_the_unsaved_changes_and_a_restarted_member_is_asked_for_its_copies() {
    let mut core = linked(voters(3));
    core.write_unchecked(vec![Put::new(Entity::Node(node("n1")), "custom.a", Some("1".to_owned()))]);
    for (session, has_restarted) in [(2, false), (9, true)] {
        let sent = connect_m2(&mut core, session);
        assert!(sent.iter().any(|it| matches!(it, Message::Sync(SyncMessage::Changes(_)))));
        assert_eq!(sent.iter().any(|it| matches!(it, Message::Sync(SyncMessage::Ask { .. }))), has_restarted);
    }
}

#[test]
fn only_a_new_link_to_a_voter_repeats_the_lease_requests() {
    let mut core = unlinked(six_members());
    core.granted_by(&[1, 2]);
    for (member, is_due) in [(4, false), (3, true)] {
        core.link(&[member]);
        assert_eq!(is_renewal_due(&core), is_due);
    }
}

#[test]
fn a_voter_that_reconnects_after_a_restart_is_starting_although_its_grant_is_valid() {
    let mut core = with_reliable_voters();
    for (session, has_restarted) in [(2, false), (9, true)] {
        connect_m2(&mut core, session);
        assert_eq!(core.leases.is_voter_starting(&core.cx, &core.peers, id(2)), has_restarted);
    }
}

#[test]
fn a_lost_link_is_probed_at_once_and_connection_errors_are_shown_only_without_a_link() {
    let mut core = linked(voters(3));
    core.peers.probe(&mut core.cx);
    core.on_unreachable(key(3), "timed out".to_owned());
    assert!(core.cx.trouble.is_empty() && core.peers.swim.next_due() > core.cx.now.boot);

    core.on_link_down(key(3), "closed".to_owned());
    assert!(core.peers.swim.next_due() <= core.cx.now.boot);
    assert!(core.cx.links.keys().eq([&id(2)]) && core.data.comparisons.with.keys().eq([&id(2)]));
    assert_eq!(core.cx.trouble[&id(3)], "closed");
    core.on_unreachable(key(3), "timed out".to_owned());
    assert_eq!(core.cx.trouble[&id(3)], "timed out");
}

#[test]
fn a_call_ends_with_the_link_or_the_relay_that_carries_it() {
    for (callee, ends) in [(2, true), (3, false), (4, true)] {
        assert_eq!(ends_call(callee, |core| core.on_link_down(key(2), "closed".to_owned())), ends, "m{callee}");
    }
    for (relay, ends) in [(2, true), (3, false)] {
        let report_loss = |core: &mut Core| {
            assert_eq!(core.on_message(id(relay), Message::Relay(Relay::Lost(id(4)))), crate::context::Dirty::All);
        };
        assert_eq!(ends_call(4, report_loss), ends);
    }
}

#[test]
fn a_call_ends_when_its_callee_is_removed_or_changes_its_key() {
    for (peer, ends) in [(key(2), false), (NEW_KEY, true)] {
        assert_eq!(ends_call(2, |core| core.on_link_up(peer, address(), core.view().hello())), ends);
    }
    for (callee, change, ends) in [
        (4, Change::Remove { id: id(5) }, false),
        (4, Change::Remove { id: id(4) }, true),
        (2, Change::KeepFingerprint { id: id(2), fingerprint: NEW_KEY }, true),
    ] {
        assert_eq!(ends_call(callee, |core| core.adopt(changed(&core.cx.roster, change))), ends);
    }
}

#[test]
fn gossip_is_accepted_only_from_other_members() {
    let mut core = linked(voters(2));
    for member in [1, 2, 9] {
        gossip(&mut core, member, facts());
    }
    assert!(core.peers.facts.keys().eq([&id(2)]));
}
