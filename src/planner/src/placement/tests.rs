//! Tests of how stored values, sites and fitness enter an election, and of the tokens in manager records.

use std::sync::Arc;

use collective_db::{Documents, Entity, Put};
use collective_nodes::attributes::PRESENT;
use collective_nodes::schema::{CANDIDATES, CONTROLLER, MANAGER};
use collective_protocols::election::impairments::Impairments;
use collective_protocols::election::{Candidate, Candidates, Expressions};
use collective_protocols::fitness::Fitness::{self, BackingOff, Fit, LacksBmcs, Unfit, Unsettled};
use collective_types::identity::{Actor, MemberId};
use collective_types::manager_record::{FencingToken, ManagerRecord};
use collective_types::name::NodeName;
use collective_types::roster::testing::{site, voters};
use collective_types::roster::{Change, Role, Roster};
use collective_types::time::WallTime;

use super::candidates::ElectionSnapshot;
use super::manager_records::{keep_newest_records, raised, token_of};
use super::reach::tests::id;

const RECORD: &str = ManagerRecord::ATTRIBUTE;
const ORDERED: (&str, &str) = ("collective.managerpolicy", "ordered");

fn n1() -> NodeName {
    "n1".parse().expect("a name")
}

fn with_node(node: &NodeName, values: &[(&str, &str)]) -> Documents {
    let put = |&(name, value): &(&str, &str)| Put::new(Entity::Node(node.clone()), name, Some(value.to_owned()));
    let puts = Vec::from_iter([(PRESENT, "1")].iter().chain(values).map(put));
    let mut documents = Documents::new();
    for change in documents.write(&puts, Actor([1; 16]), WallTime(0)).expect("valid").changes {
        documents.durable(&change.id);
    }
    documents
}

fn elect(roster: &Roster, impairments: Impairments, node: &NodeName, values: &[(&str, &str)]) -> Option<MemberId> {
    let candidates = Candidates::from_iter(roster.members().map(|member| {
        (member.name.clone(), Candidate { id: member.id, role: member.role, draining: false, available: true })
    }));
    let snapshot =
        ElectionSnapshot { roster: roster.clone(), candidates: candidates.with_impairments(Arc::new(impairments)) };
    let result = snapshot.elect(with_node(node, values).values(), node, || None, &mut Expressions::default());
    Some(roster.by_name(&result.desired?)?.id)
}

fn impaired(m1: Fitness, m2: Fitness) -> Impairments {
    Impairments { members: [(id(1), m1), (id(2), m2)].into(), ..Impairments::default() }
}

#[test]
fn a_fitter_candidate_gets_a_new_node_but_only_an_unfit_member_loses_a_node_or_a_pin() {
    let first = [ORDERED, (CANDIDATES, "m1,m2")];
    let pinned = [(MANAGER, "m1"), (CANDIDATES, "m1,m2")];
    let held = [(RECORD, "m1 auto 0.1.1"), (CANDIDATES, "m1,m2")];
    let moved = [(MANAGER, "m1"), (RECORD, "m2 auto 0.1.1")];
    let only = [(CANDIDATES, "m1"), (RECORD, "m2 auto 0.1.1")];
    for (m1, m2, expected) in [
        (BackingOff, Fit, [2, 1, 1, 1, 1]),
        (Unsettled, Fit, [2, 1, 1, 1, 1]),
        (Unfit, LacksBmcs, [2, 2, 2, 2, 1]),
        (Unfit, Unsettled, [2, 2, 1, 2, 1]),
        (Unfit, Unfit, [1, 1, 1, 1, 1]),
    ] {
        let elected =
            [first, pinned, held, moved, only].map(|values| elect(&voters(3), impaired(m1, m2), &n1(), &values));
        assert_eq!(elected, expected.map(|number| Some(id(number))), "{m1:?} {m2:?}");
    }
}

#[test]
fn fitness_counts_only_if_the_next_manager_can_be_recorded() {
    let unfit = || impaired(Unfit, Fit);
    let values = [ORDERED, (CANDIDATES, "m1,m2")];
    for (impairments, expected) in [
        (Impairments { without_storage: [None].into(), ..unfit() }, 1),
        (Impairments { without_storage: ["north".parse().ok()].into(), ..unfit() }, 2),
    ] {
        assert_eq!(elect(&voters(2), impairments.clone(), &n1(), &values), Some(id(expected)), "{impairments:?}");
    }
    let witness = voters(2).next(&Change::SetRole { id: id(2), role: Role::Witness }, WallTime(0)).expect("possible");
    assert_eq!(elect(&witness, unfit(), &n1(), &values), Some(id(1)), "a witness relieves nobody");
}

#[test]
fn the_node_of_a_site_goes_to_any_of_its_members_unless_it_is_parked_or_names_one() {
    let changes = [
        Change::SetRole { id: id(4), role: Role::Witness },
        Change::AddSite { site: site("north", &[2, 3, 4], &["n1"]) },
    ];
    let roster = changes.iter().fold(voters(4), |roster, change| roster.next(change, WallTime(0)).expect("possible"));
    for (values, expected) in [
        (&[][..], Some(2)),
        (&[(CANDIDATES, "m1")], Some(2)),
        (&[(CANDIDATES, "m1,m3")], Some(3)),
        (&[(CANDIDATES, "")], None),
        (&[(MANAGER, "m1"), (CANDIDATES, "")], Some(2)),
        (&[(MANAGER, "m3")], Some(3)),
        (&[(MANAGER, "m4"), (CANDIDATES, "m1")], Some(2)),
        (&[(MANAGER, "m4"), (RECORD, "m1 auto 0.1.1")], None),
        (&[(MANAGER, "m4"), (RECORD, "m3 auto 0.1.1")], Some(3)),
    ] {
        let elected = elect(&roster, Impairments::default(), &n1(), &[values, &[ORDERED]].concat());
        assert_eq!(elected, expected.map(id), "{values:?}");
    }
    assert_eq!(elect(&roster, Impairments::default(), &"n2".parse().expect("a name"), &[]), None);
}

#[test]
fn nodes_that_share_a_bmc_get_the_same_manager() {
    for (system, is_shared) in [("", false), ("/redfish/v1/Systems/1", true)] {
        let bmc = format!("bmc.example{system}");
        let values = [(CANDIDATES, "everything"), (CONTROLLER, bmc.as_str())];
        let elected = ["n1", "n2", "n3", "n4", "n5"]
            .map(|node| elect(&voters(3), Impairments::default(), &node.parse().expect("a name"), &values));
        assert_eq!(elected == [elected[0]; 5], is_shared);
    }
}

#[test]
fn no_part_of_a_token_falls_below_that_of_an_earlier_one() {
    let token = |text: &str| text.parse::<FencingToken>().expect("a token");
    assert_eq!(raised(token("0.2.7"), token("0.5.3")), token("0.5.8"));
    assert_eq!(raised(token("0.5.3"), token("0.5.7")), token("0.5.7"));
    let roster = voters(3);
    for (record, expected) in
        [("m1 auto 0.1.1", FencingToken::new(roster.version, 2)), ("m1 auto 7.1.1", token("7.1.2"))]
    {
        assert_eq!(token_of(&with_node(&n1(), &[(RECORD, record)]), &roster, &n1(), 2), expected);
    }
}

#[test]
fn a_write_neither_clears_a_manager_record_nor_lowers_its_token() {
    for (attribute, value, is_kept) in [
        (RECORD, Some("m2 auto 0.1.4"), false),
        (RECORD, Some("m1 auto 0.1.5 to m2"), true),
        (RECORD, None, false),
        (MANAGER, None, true),
    ] {
        let mut puts = vec![Put::new(Entity::Node(n1()), attribute, value.map(str::to_owned))];
        keep_newest_records(&mut puts, |_| "m1 auto 0.1.5".parse().ok());
        assert_eq!(puts.len(), usize::from(is_kept), "{value:?}");
    }
}
