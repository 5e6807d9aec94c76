//! Tests of who grants leases in a site, and of roster changes while a site is being changed (R20).

use super::*;
use crate::name::SiteName;
use crate::roster::testing::site;

fn north() -> SiteName {
    "north".parse().expect("a valid name")
}

fn south() -> SiteName {
    "south".parse().expect("a valid name")
}

/// Returns the voters m1 to m3, and nonvoting members in two active sites: m4 and m5 in north, and m6 in south.
fn two_sites() -> Roster {
    let mut roster = (4..=6).fold(voters(3), |roster, n| after(&roster, &add(member(n, Role::Nonvoting), n)));
    for site in [site("south", &[6], &["s1"]), site("north", &[4, 5], &["n1"])] {
        let name = site.name.clone();
        roster = after(&after(&roster, &Change::AddSite { site }), &Change::CompleteSite { name });
    }
    roster
}

/// Returns a roster in which north is ending, to continue with m3 alone.
fn changing() -> Roster {
    after(&two_sites(), &Change::ChangeSite { site: site("north", &[3], &["n1"]) })
}

#[test]
fn a_member_gets_leases_from_the_voters_and_from_its_own_site() {
    let roster = two_sites();
    for (holder, expected) in [(1, &[1, 2, 3][..]), (4, &[1, 2, 3, 4, 5]), (6, &[1, 2, 3, 6])] {
        let expected = BTreeSet::from_iter(expected.iter().copied().map(id));
        assert_eq!(roster.grantors(id(holder)), expected);
        assert_eq!(
            BTreeSet::from_iter(roster.ids().filter(|grantor| roster.grants_to(*grantor, id(holder)))),
            expected
        );
    }
}

#[test]
fn a_site_with_other_members_or_nodes_does_not_count_as_the_requested_one() {
    let roster = two_sites();
    for (members, node, is_made) in [(&[4, 5][..], "n1", true), (&[4], "n1", false), (&[4, 5], "n2", false)] {
        let site = site("north", members, &[node]);
        for change in [Change::AddSite { site: site.clone() }, Change::ChangeSite { site }] {
            assert_eq!(change.is_made_in(&roster), is_made, "{change:?}");
        }
    }
    assert_ne!(roster.sites(), changing().sites());
}

#[test]
fn a_change_of_a_site_is_canceled_by_ending_resuming_or_abandoning_it() {
    for (change, phase) in [
        (Change::EndSite { name: north() }, Some(SitePhase::Ending)),
        (Change::ResumeSite { name: north() }, Some(SitePhase::Active)),
        (Change::AbandonSite { name: north() }, None),
    ] {
        let roster = after(&changing(), &change);
        assert_eq!(roster.sites().get(&north()).map(|site| site.phase), phase, "{change:?}");
        assert_eq!(roster.next_site(&north()), None, "{change:?}");
    }
}

#[test]
fn a_change_of_a_site_can_be_revised_and_is_not_affected_by_other_sites() {
    let revised = site("north", &[2], &["n2"]);
    let roster = after(&changing(), &Change::ChangeSite { site: revised.clone() });
    let other = Change::ChangeSite { site: site("south", &[6], &["s2"]) };
    assert_eq!(refusal(&roster, &other), RosterError::SiteChanging(north()));
    for change in [Change::EndSite { name: south() }, Change::AbandonSite { name: south() }] {
        let next = after(&roster, &change);
        assert_eq!((next.next_site(&north()), next.next_site(&south())), (Some(&revised), None), "{change:?}");
    }
}

#[test]
fn a_successor_whose_members_were_removed_never_begins() {
    let roster = after(&changing(), &Change::Remove { id: id(3) });
    assert_eq!(after(&roster, &Change::CompleteSite { name: north() }).sites().get(&north()), None);
}

#[test]
fn a_recovery_keeps_the_sites_that_still_have_a_member() {
    let roster = changing().recovered(id(3), false, &BTreeSet::from([id(3), id(4)]), WallTime(0)).expect("possible");
    assert_eq!(Vec::from_iter(roster.sites().iter().map(|site| &site.members)), [&BTreeSet::from([id(4)])]);
    assert!(roster.next_site(&north()).is_some());
}

#[test]
fn a_lost_member_is_replaced_only_outside_of_sites() {
    let roster = two_sites();
    assert_eq!(refusal(&roster, &replace(enrolment(40, 4, 40), 4)), RosterError::MemberInSite(name(4), north()));
    after(&roster, &replace(enrolment(40, 3, 40), 3));
}

#[test]
fn a_site_owns_an_id_with_a_suffix_only_if_that_is_a_hash_and_the_node_was_not_renamed_away() {
    let renamed = BTreeMap::from([("n1-ffffffff".parse().expect("a valid name"), false)]);
    let roster = after(&voters(1), &Change::AddSite { site: Site { renamed, ..site("north", &[1], &["n1"]) } });
    for (node, is_owned) in
        [("n1-0123abcd", true), ("n1-0123abc", false), ("n1-internal", false), ("n1-ffffffff", false)]
    {
        assert_eq!(roster.sites().of_id(&node.parse().expect("a valid name")).is_some(), is_owned, "{node}");
    }
}

#[test]
fn a_received_roster_is_invalid_unless_its_sites_have_distinct_names_in_order() {
    for (second, is_valid) in [("south", true), ("north", false), ("east", false)] {
        let sent = minicbor::to_vec([site("north", &[1], &[]), site(second, &[2], &[])]).expect("encodes");
        let roster = Roster { sites: minicbor::decode(&sent).expect("decodes"), ..voters(2) };
        assert_eq!(roster.check().is_ok(), is_valid, "{second}");
    }
}
