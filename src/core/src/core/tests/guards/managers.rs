//! Which other members count as available, and which one counts as the manager of a node.

use collective_api::call;
use collective_db::internal_keys::DRAIN_PREFIX;
use collective_protocols::facts::Facts;
use collective_protocols::lease::LeaseRequest;

use super::actions::order;
use super::claims::{
    candidate, hear_claims, hear_first_part_of_claims, lease_request, store, store_record, update_claim,
};
use super::leases::{facts, gossip, key};
use super::*;
use crate::operations::actions::ActionInputs;

fn is_available(core: &mut Core, member: &str) -> bool {
    update_claim(core);
    core.ownership.electorate(&core.cx, &core.data).available().any(|name| name.as_str() == member)
}

/// Returns the manager of n1, on which a single lookup and the list of all nodes must agree.
fn manager_of_n1(core: &Core) -> Option<MemberId> {
    let Core { cx, peers, leases, data, ownership, .. } = core;
    let manager = ownership.manager_of(cx, peers, leases, data, &node("n1"));
    let mut all = ownership.managers(cx, peers, leases, data, None, cx.now.boot);
    all.sort();
    assert_eq!(all.manager_of(&cx.roster, data.documents.values(), &node("n1")), manager);
    manager
}

#[test]
fn a_better_candidate_is_elected_until_its_lease_expires() {
    let mut core = candidate(voters(3));
    store(&mut core, "n1", "collective.managercandidates", "m2,m1");
    store(&mut core, "n1", "collective.managerpolicy", "ordered");
    assert!(!is_available(&mut core, "m2"));
    hear_claims(&mut core, 2, &[]);
    assert!(is_available(&mut core, "m2"));
    core.assert_lasts(LEASE, |core| is_available(core, "m2"));
    core.assert_lasts(LEASE / 8, |core| update_claim(core).is_none());
    assert!(core.ownership.next_due(&core.cx, &core.services) > Some(core.cx.now.boot));
}

#[test]
fn a_member_of_the_same_site_is_available_only_with_every_seat_that_this_one_has() {
    for (own, seated, site_seated, expected) in [
        (Standing::Seated, true, true, true),
        (Standing::Seated, true, false, false),
        (Standing::Seated, false, true, false),
        (Standing::Isolated, false, true, true),
    ] {
        let mut core = candidate(with_site(&[1, 4], Active));
        core.leases.standing = own;
        let request = LeaseRequest { seated, site_seated: Some(site_seated), ..lease_request(&mut core, 4, &[]) };
        core.on_message(id(4), Message::LeaseRequest(request));
        assert_eq!(is_available(&mut core, "m4"), expected, "{own:?} {seated} {site_seated}");
        hear_claims(&mut core, 2, &[]);
        assert!(is_available(&mut core, "m2"), "it needs no seat in the site");
    }
}

#[test]
fn a_drain_is_ignored_only_in_a_partitioned_site_whose_members_are_all_drained() {
    for (drained, is_autonomous, claims) in [(&[1, 4][..], true, true), (&[1, 4], false, false), (&[1], true, false)] {
        let mut core = candidate(with_site(&[1, 4], Active));
        for member in drained {
            let key = format!("{DRAIN_PREFIX}{}", id(*member));
            core.write_unchecked(vec![Put::new(Entity::Settings, key.as_str(), Some("1".to_owned()))]);
        }
        core.complete_saves();
        core.cx.is_autonomous = is_autonomous;
        assert_eq!(update_claim(&mut core).is_some(), claims, "{drained:?} {is_autonomous}");
    }
}

#[test]
fn a_record_names_the_manager_only_while_the_lease_table_is_incomplete() {
    let mut core = candidate(voters(3));
    store_record(&mut core, "m2", 1);
    hear_first_part_of_claims(&mut core, 2);
    assert_eq!(manager_of_n1(&core), Some(id(2)));
    hear_claims(&mut core, 2, &[]);
    for is_refilling in [true, false] {
        core.leases.voter.set_refilling(is_refilling);
        assert_eq!(manager_of_n1(&core).is_some(), is_refilling);
    }
    core.leases.voter.on_epoch(true, core.cx.now.boot);
    core.assert_lasts(QUIET, |core| {
        hear_claims(core, 2, &[]);
        manager_of_n1(core).is_some()
    });
}

#[test]
fn a_claim_that_this_voter_has_refused_names_the_manager_if_it_is_recorded() {
    let mut core = candidate(six_members());
    for (member, term) in [(2, 1), (3, 9), (4, 5)] {
        hear_claims(&mut core, member, &[("n1", term)]);
    }
    for (recorded, term, manager) in [("m4", 4, 2), ("m4", 5, 4), ("m4", 9, 2), ("m3", 9, 3)] {
        store_record(&mut core, recorded, term);
        assert_eq!(manager_of_n1(&core), Some(id(manager)), "{recorded} {term}");
    }
}

#[test]
fn a_member_names_itself_as_the_manager_only_once_it_acts() {
    let mut core = candidate(voters(3));
    hear_claims(&mut core, 1, &[("n1", 1)]);
    assert_eq!(manager_of_n1(&core), None);
    claims::acquire(&mut core);
    assert_eq!(manager_of_n1(&core), Some(id(1)));
}

fn seated() -> Facts {
    Facts { standing: Standing::Seated, ..facts() }
}

#[test]
fn a_member_without_a_link_counts_by_its_gossip_while_it_is_seated_and_alive() {
    let mut core = candidate(voters(3));
    store_record(&mut core, "m2", 1);
    gossip(&mut core, 2, seated());
    assert_eq!(manager_of_n1(&core), None, "over a link, its claims would have arrived");
    core.on_link_down(key(2), "closed".to_owned());
    for (sender, facts, counts) in [
        (2, Facts { standing: Standing::Rejoining, ..facts() }, false),
        (2, seated(), true),
        (3, Facts { suspicions: [(id(2), 1)].into(), ..facts() }, false),
        (3, facts(), true),
    ] {
        gossip(&mut core, sender, facts);
        assert_eq!(manager_of_n1(&core), counts.then_some(id(2)));
        assert_eq!(is_available(&mut core, "m2"), counts);
    }
    hear_claims(&mut core, 2, &[]);
    assert_eq!(manager_of_n1(&core), None, "its claims are newer than the record");
    gossip(&mut core, 2, Facts { leaving: true, ..seated() });
    assert!(!is_available(&mut core, "m2"), "although its lease is still valid");
}

#[test]
fn a_member_without_a_vote_reads_the_manager_from_its_record() {
    let mut core = candidate(changed(&voters(3), Change::SetRole { id: id(1), role: Role::Nonvoting }));
    store_record(&mut core, "m2", 1);
    assert_eq!(manager_of_n1(&core), Some(id(2)));
    gossip(&mut core, 2, seated());
    assert!(is_available(&mut core, "m2"));
    assert!(core.ownership.next_due(&core.cx, &core.services) > Some(core.cx.now.boot));
}

#[test]
fn gossip_makes_a_member_of_the_same_site_available_only_during_the_quiet_start() {
    let mut core = Lone::start_in(with_site(&[1, 4], Active)).core;
    core.link(&[4]);
    gossip(&mut core, 4, seated());
    core.assert_lasts(QUIET, |core| is_available(core, "m4"));
}

#[test]
fn the_former_name_of_a_node_has_no_manager() {
    let mut lone = conflicting_actions::with_managed_nodes();
    assert!(lone.does(Request::RenameNode(call::RenameNode { node: node("n1"), to: node("web") })));
    let mut core = candidate(voters(3));
    core.data.documents = lone.core.data.documents;
    hear_claims(&mut core, 2, &[("n1", 9)]);
    let manager = |name| core.ownership.manager_of(&core.cx, &core.peers, &core.leases, &core.data, &node(name));
    assert_eq!([manager("n1"), manager("web")], [None, Some(id(2))]);
}

/// Requests an action on n1, and returns its error if it fails at once.
fn refusal_of_action(core: &mut Core) -> Option<ErrorCode> {
    let Core { cx, peers, leases, data, ownership, services, actions, .. } = core;
    let inputs = ActionInputs { peers, leases, data, ownership, services };
    actions.run(cx, inputs, RequestId(1), order("tick"));
    actions.update(cx, inputs);
    cx.out.take().into_iter().find_map(|effect| match effect {
        Effect::Reply { response: Response::Ran(ran), .. } => Some(ran.results[0].error.as_ref()?.code),
        _ => None,
    })
}

#[test]
fn a_site_is_reached_through_a_relay_only_while_it_has_quorum_and_an_unlinked_member_is_seated() {
    for (seated_members, stopped, is_reached) in
        [(&[5][..], &[6][..], true), (&[4], &[6], false), (&[6], &[6], false), (&[5], &[4, 6], false)]
    {
        let mut core = candidate(with_site(&[4, 5, 6], Active));
        for member in 4..=6 {
            let facts = if seated_members.contains(&member) { seated() } else { facts() };
            gossip(&mut core, member, Facts { leaving: stopped.contains(&member), ..facts });
        }
        core.on_link_down(key(5), "closed".to_owned());
        core.on_link_down(key(6), "closed".to_owned());
        let expected = if is_reached { ErrorCode::TryAgain } else { ErrorCode::NoQuorum };
        assert_eq!(refusal_of_action(&mut core), Some(expected), "{seated_members:?} {stopped:?}");
    }
}

#[test]
fn a_partitioned_site_sends_no_action_to_another_site_even_if_it_reaches_the_manager() {
    for is_autonomous in [false, true] {
        let york = Change::AddSite { site: site("york", &[1], &["n2"]) };
        let mut core = candidate(changed(&with_site(&[4], Active), york));
        store_record(&mut core, "m4", 1);
        gossip(&mut core, 4, seated());
        core.on_link_down(key(4), "closed".to_owned());
        core.cx.is_autonomous = is_autonomous;
        assert_eq!(refusal_of_action(&mut core), is_autonomous.then_some(ErrorCode::NoQuorum));
        assert_eq!(core.cx.relays.contains_key(&id(4)), !is_autonomous);
    }
}
