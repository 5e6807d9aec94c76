//! Which commands may be planned from one snapshot (R17).

use collective_db::Precondition;
use collective_planner::planner::independence::{TurnCommand, may_share_turn};
use collective_planner::planning::{Plan, Subject};

use super::snapshots::planner_of;
use super::*;

/// Returns whether a command is written in the turn in which an administrator changes the groups of n4.
fn shares_turn(bench: &Bench, requester: &Requester, line: &str) -> bool {
    let commands =
        [(1, None, "set n4 groups=rack1"), (2, Some(requester.clone()), line)].map(|(id, requester, line)| {
            TurnCommand { id: RequestId(id), subject: Subject::Request(request(line)), requester, entropy: [0; 40] }
        });
    match &planner_of(bench).run_turn(commands.into())[..] {
        [(_, Plan::Write(_)), (_, Plan::Write(_))] => true,
        [(_, Plan::Write(_)), (_, Plan::Queue(..))] => false,
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn a_change_of_groups_has_its_own_turn_if_its_rights_or_precondition_may_depend_on_groups() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit"]);
    let admin = Requester::new(ADMIN, "attrib");
    let limited = Requester { limited: Some(Arc::new(person("ann"))), ..Requester::new("ann", "attrib") };
    let read = Precondition::text_for(bench.core.view().documents().values(), &Entity::Node(node("n1")));
    let conditional = Requester { precondition: Precondition::parse(&read).map(Arc::new), ..admin.clone() };
    for (requester, expected) in [(admin, true), (limited, false), (conditional, false)] {
        assert_eq!(shares_turn(&bench, &requester, "set n1 groups=rack2"), expected, "{requester:?}");
        assert!(shares_turn(&bench, &requester, "set n1 custom.a=1"), "{requester:?}");
    }
}

#[test]
fn only_a_command_on_a_short_noderange_may_share_a_turn() {
    let with_range_of = |bytes| format!("set {} custom.a=1", "n".repeat(bytes));
    for (line, expected) in [
        (&*with_range_of(1_024), true),
        (&with_range_of(1_025), false),
        ("set-group rack1 nodes,=n3", true),
        ("set-group rack1 nodes=n3", false),
        ("set-group rack1 nodes,=n3 custom.a=1", false),
        ("rename n1 n9", false),
        ("grant ops look", false),
    ] {
        assert_eq!(may_share_turn(&Subject::Request(request(line))), expected, "{line}");
    }
}

#[test]
fn a_write_that_waits_for_all_members_has_its_own_turn() {
    for kind in ["set-attributes", "set-attributes-if"] {
        for (wait, expected) in [("majority", true), ("all", false)] {
            let write =
                json!({"target": {"nodes": "n1"}, "assignments": ["custom.a=1"], "conditions": [], "wait": wait});
            assert_eq!(
                may_share_turn(&Subject::Request(request(&format!("{kind} {write}")))),
                expected,
                "{kind} {wait}"
            );
        }
    }
}
