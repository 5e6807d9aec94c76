//! Tests of which members may manage the nodes of a site and of the collective.

use collective_protocols::election::{Candidate, Candidates, Expressions};
use collective_types::identity::MemberId;
use collective_types::roster::testing::{name, site, voters};
use collective_types::roster::{Change, Role};
use collective_types::time::WallTime;

use super::*;

/// Returns the voter m1, the witness m2, the site north of m3 and m4, and the site south of m5.
fn roster() -> Roster {
    let changes = [
        Change::SetRole { id: MemberId([2; 16]), role: Role::Witness },
        Change::AddSite { site: site("north", &[3, 4], &["north1"]) },
        Change::AddSite { site: site("south", &[5], &["south1"]) },
    ];
    changes.iter().fold(voters(5), |roster, change| roster.next(change, WallTime(0)).expect("possible"))
}

#[track_caller]
fn assert_managers(node: &str, manager: &str, candidates: &str, expected: &[u8]) {
    let found = RosterPlacement::new(&roster(), &Values::default()).managers(
        &node.parse().expect("a name"),
        manager,
        candidates,
    );
    assert_eq!(found, addresses::Managers::of(&Vec::from_iter(expected.iter().copied().map(name))));
}

#[test]
fn only_the_members_of_a_site_manage_its_nodes() {
    assert_managers("north1", "", "m1,m3,m5", &[3]);
    assert_managers("north1", "m4", "", &[4]);
    assert_managers("north1", "m1", "m3", &[3]);
    assert_managers("north1", "m5", "m3", &[3]);
}

#[test]
fn a_member_of_a_site_manages_another_node_only_if_it_is_named_or_nobody_else_can() {
    assert_managers("n1", "", "everything", &[1, 2]);
    assert_managers("n1", "", "m1,m3", &[1, 3]);
    assert_managers("n1", "m3", "", &[3]);
    assert_managers("n1", "", "everything,-m1", &[2, 3, 4, 5]);
}

#[test]
fn a_node_without_an_eligible_manager_is_on_the_network_of_its_owner() {
    assert_managers("north1", "m1", "m5", &[3, 4]);
    assert_managers("n1", "m9", "", &[1, 2]);
}

#[test]
fn cached_candidate_lists_follow_the_owner_and_the_roster() {
    let roster = roster();
    let electorate = Candidates::from_iter(roster.members().map(|member| {
        (member.name.clone(), Candidate { id: member.id, role: member.role, draining: false, available: true })
    }));
    let north = roster.sites().iter().next();
    let mut expressions = Expressions::default();
    for (roster, owner, text, expected) in [
        (&voters(5), None, "everything", Some("everything")),
        (&roster, None, "everything", Some("m1,m2")),
        (&roster, north, "everything", Some("m3,m4")),
        (&roster, north, "m1", None),
        (&roster, north, "m9", None),
        (&roster, None, "m9", Some("m9")),
    ] {
        assert_eq!(expressions.for_owner(text, &electorate, roster, owner).as_deref(), expected, "{owner:?} {text}");
    }
}
