//! What a member publishes about itself, and what it keeps of the gossip of others.

use collective_protocols::facts::{Facts, NAMES_MAX, SalvageReport};
use collective_protocols::lease::Stamp;
use collective_protocols::liveness::Liveness;
use collective_protocols::swim::SwimOut;
use collective_types::roster::testing::name;

use super::leases::{facts, gossip, key};
use super::writes::saved_records;
use super::*;
use crate::event::Peer;
use crate::peers::publish::OwnFacts;

fn address(host: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, host], 1_000))
}

fn publish(core: &mut Core, own: OwnFacts) -> Option<Facts> {
    core.peers.publish(&mut core.cx, own);
    core.cx.out.take().into_iter().find_map(|it| if let Effect::Publish(facts) = it { Some(facts) } else { None })
}

/// Returns the only peer that the network layer was last told to dial.
fn dialed(effects: &[Effect]) -> Option<&Peer> {
    let peers =
        effects.iter().rev().find_map(|it| if let Effect::Peers { peers, .. } = it { Some(peers) } else { None })?;
    assert_eq!(peers.len(), 1);
    peers.first()
}

#[test]
fn each_change_of_the_own_state_is_published_at_once_and_only_once() {
    let changes: [fn(&mut Core, &mut OwnFacts); _] = [
        |_, own| own.standing = Standing::Seated,
        |_, own| own.manages += 1,
        |_, own| own.has_old_disk = true,
        |_, own| own.is_refilling = true,
        |_, own| own.salvage = Some(SalvageReport { is_busy: true, ..SalvageReport::default() }),
        |_, own| own.salvage = Some(SalvageReport::default()),
        |core, _| core.cx.roster = voters(3),
        |core, _| core.cx.stamp.incarnation += 1,
        |core, _| core.cx.addresses.push(address(9)),
        |core, _| core.cx.names.push("m1.example:1000".to_owned()),
        |core, _| core.cx.files = [7; 8],
        |core, _| core.cx.setup = [("boot".to_owned(), true)].into(),
        |core, _| core.cx.fitness.set(Fault::DiskSlow, Some(String::new())),
        |core, _| core.peers.unreached = [id(2)].into(),
        |core, _| core.peers.on_swim(&mut core.cx, vec![SwimOut::PublishSuspicion { accused: id(2), incarnation: 1 }]),
        |core, _| core.peers.on_swim(&mut core.cx, vec![SwimOut::ClearSuspicion { accused: id(2) }]),
        |core, _| core.cx.stopping = Some(core.cx.now.boot),
    ];
    let mut core = unlinked(voters(2));
    let mut own = core.view().own();
    for (index, change) in changes.iter().enumerate() {
        assert_eq!(publish(&mut core, own), None);
        change(&mut core, &mut own);
        assert!(publish(&mut core, own).is_some(), "change {index}");
    }
}

#[test]
fn roots_and_views_are_published_less_often_in_a_large_cluster_except_the_root_of_a_voter() {
    for (size, role, root_ms, view_secs) in [
        (2, Role::Witness, 100, 1),
        (32, Role::Nonvoting, 100, 5),
        (33, Role::Witness, 100, 5),
        (33, Role::Nonvoting, 1_000, 5),
    ] {
        let roster =
            (3..=size).fold(voters(2), |it, number| changed(&it, add(member(number, Role::Nonvoting), number)));
        let mut core = unlinked(changed(&roster, Change::SetRole { id: id(1), role }));
        let mut own = OwnFacts { root: [1; 8], ..core.view().own() };
        assert!(publish(&mut core, own).is_some());
        own.root = [2; 8];
        let wait = Duration::from_millis(root_ms);
        assert_eq!(core.peers.publish_due(&core.cx, own), Some(core.cx.now.boot + wait));
        core.assert_lasts(wait, |core| publish(core, own).is_none());

        core.link(&[2]);
        assert!(publish(&mut core, own).expect("a view").sees.starts_with("A2"));
        gossip(&mut core, 2, Facts { leaving: true, ..facts() });
        core.assert_lasts(Duration::from_secs(view_secs), |core| {
            publish(core, own).is_none_or(|it| !it.sees.starts_with("AL"))
        });
        assert_eq!(core.peers.publish_due(&core.cx, own), None);
    }
}

#[test]
fn a_suspicion_lasts_for_as_long_as_its_accuser_publishes_it() {
    let mut core = linked(voters(3));
    for (accused, expected) in [(3, Liveness::Suspect), (3, Liveness::Suspect), (9, Liveness::Alive)] {
        core.cx.changed.members.clear();
        let is_change = core.peers.state_of(id(3)) != Some(expected);
        gossip(&mut core, 2, Facts { suspicions: [(id(accused), 1)].into(), ..facts() });
        assert_eq!(core.peers.state_of(id(3)), Some(expected));
        assert_eq!(core.cx.changed.members.contains(&id(3)), is_change);
        assert!(core.peers.is_up(&core.cx, id(3)));
    }
}

#[test]
fn gossip_makes_a_member_dial_an_unlinked_sender_and_fetch_a_newer_roster() {
    let mut core = unlinked(voters(3));
    core.link(&[2]);
    for (member, leaving, dials) in [(2, false, false), (3, false, true), (3, true, false)] {
        gossip(&mut core, member, Facts { leaving, ..facts() });
        assert_eq!(core.cx.out.take().contains(&Effect::DialNow(key(member))), dials);
    }
    for count in 2..=4 {
        gossip(&mut core, 2, Facts { version: voters(count).version, ..facts() });
        assert_eq!(core.take_messages(2).iter().any(|it| matches!(it, Message::Epoch(_))), count == 4);
    }
}

#[test]
fn the_isolation_of_a_member_is_timed_from_its_first_report_in_a_session() {
    let mut core = linked(voters(2));
    for (session, standing, leases) in [
        (1, Standing::Isolated, Some(1)),
        (1, Standing::Isolated, Some(2)),
        (2, Standing::Isolated, Some(1)),
        (2, Standing::Rejoining, None),
    ] {
        gossip(&mut core, 2, Facts { session: Some(SessionId([session; 8])), standing, ..facts() });
        core.pass(LEASE);
        assert_eq!(core.peers.isolated_for(&core.cx, id(2)), leases.map(|count| LEASE * count));
    }
}

#[test]
fn each_counter_of_a_member_is_saved_when_it_rises_and_never_falls() {
    let mut core = linked(voters(2));
    gossip(&mut core, 2, Facts { incarnation: 5, ..facts() });
    core.cx.out.take();
    for (incarnation, sequence, expected) in [(4, 3, Some((5, 3))), (5, 3, None), (6, 0, Some((6, 3))), (1, 1, None)] {
        core.peers.remember_stamp(&mut core.cx, id(2), Stamp { incarnation, sequence });
        let saved = match saved_records(&mut core).pop() {
            Some(Record::Peer { record, .. }) => Some((record.incarnation, record.sequence)),
            _ => None,
        };
        assert_eq!(saved, expected);
    }
}

#[test]
fn new_addresses_and_names_of_a_member_are_saved_and_dialed() {
    let mut core = unlinked(voters(2));
    for (hosts, host_name, is_new) in [
        (&[2][..], None, true),
        (&[2], Some("m2.example:1000"), true),
        (&[2], None, true),
        (&[3, 1], None, true),
        (&[2], None, false),
    ] {
        let addresses = hosts.iter().copied().map(address).collect();
        let facts = Facts { addresses, names: Vec::from_iter(host_name.map(str::to_owned)), ..facts() };
        gossip(&mut core, 2, facts.clone());
        let effects = core.cx.out.take();
        assert_eq!(effects.iter().any(|it| matches!(it, Effect::Save { .. })), is_new);
        let peer = dialed(&effects).expect("an update");
        assert_eq!((peer.addresses[0], &peer.names), (facts.addresses[0], &facts.names));
        assert!(!peer.published.contains(&address(1)), "that is the address of m1");
        gossip(&mut core, 2, facts);
        assert_eq!(dialed(&core.cx.out.take()), None);
    }
}

#[test]
fn the_key_of_a_removed_member_is_rejected_until_it_joins_again() {
    let removed = changed(&voters(3), Change::Remove { id: id(3) });
    let rejoined = changed(&removed, add(Member { id: id(4), ..member(3, Role::Nonvoting) }, 4));
    for (roster, is_rejected) in [(removed, true), (rejoined, false)] {
        let mut core = unlinked(roster);
        core.peers.update_links(&mut core.cx);
        let Some(Effect::Peers { removed, .. }) = core.cx.out.take().pop() else { panic!("no peers") };
        assert_eq!(removed.contains_key(&key(3)), is_rejected);
    }
}

fn set_addresses(core: &mut Core, member: u8, count: usize) -> Result<Option<bool>, ErrorCode> {
    match core.peers.set_addresses(&mut core.cx, id(member), &name(member), &vec!["127.0.0.9".to_owned(); count]) {
        Ok(Response::Done(done)) => Ok(done.changed),
        other => Err(other.expect_err("a refusal").code),
    }
}

#[test]
fn a_manual_address_keeps_the_known_port_and_is_dialed_at_once_unless_the_link_works() {
    let mut core = linked(voters(2));
    for (count, leaving, is_change, host) in [(1, false, true, 9), (1, false, false, 9), (0, true, true, 2)] {
        gossip(&mut core, 2, Facts { leaving, ..facts() });
        core.cx.out.take();
        assert_eq!(set_addresses(&mut core, 2, count), Ok(Some(is_change)));
        let effects = core.cx.out.take();
        assert_eq!(dialed(&effects).expect("an update").addresses[0], address(host));
        assert!(!is_change || effects.iter().any(|it| matches!(it, Effect::Save { .. })));
        assert_eq!(effects.contains(&Effect::DialNow(key(2))), leaving);
    }
    assert_eq!(set_addresses(&mut core, 2, NAMES_MAX), Ok(Some(true)));
    assert_eq!(set_addresses(&mut core, 2, NAMES_MAX + 1), Err(ErrorCode::Usage));
    assert_eq!(set_addresses(&mut core, 1, 1), Err(ErrorCode::Usage));
}

#[test]
fn a_member_that_has_left_does_not_count_towards_a_healthy_quorum() {
    let mut core = linked(voters(2));
    for leaving in [false, true] {
        gossip(&mut core, 2, Facts { leaving, ..facts() });
        assert_eq!(core.peers.have_quorum(&core.cx, &core.cx.local_scope(), |_| true), !leaving);
    }
}
