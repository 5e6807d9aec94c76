//! Tests of concurrent renames and removals on several members.

use serde_json::json;

use crate::support::test_member::{PATIENCE, TestMember, three_on_lan, wait_until};

/// Runs one command on each member at once, and returns their exit codes.
pub(crate) fn at_once(members: &[TestMember; 3], commands: [String; 3]) -> [i32; 3] {
    std::thread::scope(|scope| {
        let run = |number: usize| {
            let (member, words) = (&members[number], commands[number].split(' ').collect::<Vec<_>>());
            scope.spawn(move || member.run(&words).code)
        };
        [0, 1, 2].map(run).map(|running| running.join().expect("a thread"))
    })
}

fn names(member: &TestMember, noderange: &str) -> Vec<String> {
    let listed = member.request(&json!({"request": "list-nodes", "nodes": noderange}));
    serde_json::from_value(listed["nodes"].clone()).unwrap_or_default()
}

#[test]
fn of_two_groups_that_get_one_name_the_second_is_refused_and_keeps_its_nodes() {
    let members = three_on_lan();
    members[0].ok(&["group", "define", "x[1-8],z[1-8],extra[1-8]"]);
    members[0].ok(&["node", "define", "a[1-20]", "groups=x1,x2,x3,x4,x5,x6,x7,x8"]);
    members[0].ok(&["node", "define", "b[1-20]", "groups=z1,z2,z3,z4,z5,z6,z7,z8"]);
    let (a, b) = (names(&members[0], "x1"), names(&members[0], "z1"));
    assert_eq!([a.len(), b.len()], [20, 20]);
    for round in 1..=8 {
        let [x, z, y, extra] = ["x", "z", "y", "extra"].map(|name| format!("{name}{round}"));
        let commands = [
            format!("group rename {x} {y}"),
            format!("group rename {z} {y}"),
            format!("attrib everything groups,={extra}"),
        ];
        let (of_a, of_b) = match at_once(&members, commands) {
            [0, 108, 0] => (&y, &z),
            [108, 0, 0] => (&x, &y),
            codes => panic!("exactly one gets the name: {codes:?}"),
        };
        wait_until("each group has its own nodes everywhere", PATIENCE, || {
            members
                .iter()
                .all(|member| names(member, of_a) == a && names(member, of_b) == b && names(member, &extra).len() == 40)
        });
    }
}

#[test]
fn only_one_of_three_concurrent_renames_or_removals_succeeds() {
    let members = three_on_lan();
    members[0].ok(&["node", "define", "n[1-8]"]);
    for round in 1..=8 {
        let [old, one, two] = ["n", "one", "two"].map(|name| format!("{name}{round}"));
        let commands =
            [format!("node rename {old} {one}"), format!("node rename {old} {two}"), format!("node remove {old}")];
        let left = match at_once(&members, commands) {
            [0, 105, 105] => vec![one],
            [105, 0, 105] => vec![two],
            [105, 105, 0] => Vec::new(),
            codes => panic!("exactly one finds the node: {codes:?}"),
        };
        wait_until("all members show what that one did", PATIENCE, || {
            members.iter().all(|member| names(member, &format!("~^[a-z]+{round}$")) == left)
        });
    }
}
