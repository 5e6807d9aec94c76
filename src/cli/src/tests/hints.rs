//! Tests of the notes and hints that accompany the output: what a name means, which members are missing, the next step.

use std::sync::atomic::{AtomicUsize, Ordering};

use collective_api::call;
use collective_types::name::GroupName;

use super::*;

/// A collective with the nodes n1 and n2, both in the group rack1.
fn small() -> Daemon {
    Daemon::start(|request| match request {
        Request::Expand(call::Expand { expression, .. })
        | Request::ListNodes(call::ListNodes { nodes: Some(expression), .. }) => {
            let nodes = match expression.as_str() {
                "n1" => vec![node("n1")],
                "rack1" | "n[1-2]" => vec![node("n1"), node("n2")],
                _ => return unknown(expression),
            };
            Response::Nodes(Nodes { nodes, folded: "n[1:2]".to_owned(), ..Nodes::default() })
        }
        Request::ListNodes(call::ListNodes { nodes: None, .. }) => {
            Response::Nodes(Nodes { nodes: vec![node("n1"), node("n2"), node("sw1")], ..Nodes::default() })
        }
        Request::Run(call::Run { nodes, .. }) if nodes == "power" => unknown(nodes),
        Request::Run(call::Run { nodes, .. }) => {
            let result = ActionResult {
                node: node(if nodes == "n1" { "n1" } else { "n2" }),
                manager: None,
                token: None,
                status: Some(0),
                output: vec!["on".to_owned()],
                stderr: Vec::new(),
                error: None,
            };
            Response::Ran(Ran { results: vec![result], ..Ran::default() })
        }
        Request::Attributes { .. } | Request::FindNodes(_) => {
            let of = |node: &str, attribute: &str, value: &str, group: Option<&str>| {
                let value = AttributeValue {
                    value: Some(value.to_owned()),
                    inherited_from: group.map(|group| GroupName::new(group).expect("valid")),
                    ..AttributeValue::default()
                };
                let attributes = [(AttributeName::new(attribute).expect("valid"), value)].into();
                EntityAttributes { node: node.to_owned(), attributes }
            };
            let nodes = vec![
                of("n1", "net.eth0.switch", "sw1", None),
                of("n2", "net.eth0.switch", "sw1", None),
                of("n3", "net.eth0.switch", "sw3", None),
                of("n4", "power.pdu", "sw1", Some("rack1")),
            ];
            Response::Attributes(Attributes { nodes, ..Attributes::default() })
        }
        _ => done("done"),
    })
}

fn unknown(name: &str) -> Response {
    Refusal::new(ErrorCode::NotFound, format!("{name} is not a node or group"), "collective help noderange").into()
}

#[test]
fn a_name_that_selects_a_group_is_reported_before_anything_runs() {
    let daemon = small();
    assert_eq!(daemon.run("collective run n1 power").err, "");
    assert_eq!(daemon.run("collective run rack1 power").err, "rack1 selects 2 nodes: n[1-2]\n");
    assert_eq!(daemon.run("collective -q run rack1 power").err, "");
    assert_eq!(daemon.run("collective node remove rack1").err, "rack1 now selects 2 nodes: n[1-2]\n");
}

#[test]
fn an_action_in_front_of_the_nodes_is_recognised() {
    // `power` is not a node, but the word after it is.
    let answer = small().run("collective run power n1");
    assert_eq!(answer.code, 105);
    assert_data_eq!(
        &answer.err,
        str![[r#"
collective: power is not a node or group
hint: the nodes come first: collective run n1 power

"#]]
    );
    let answer = small().run("collective run power on");
    assert_data_eq!(
        &answer.err,
        str![[r#"
collective: power is not a node or group
hint: name nodes, a group or everything here (see collective node list); usage: collective run [OPTIONS] [NODERANGE] [ACTION] [ARGUMENTS]...

"#]]
    );
}

#[test]
fn attributes_in_front_of_the_nodes_are_recognised() {
    let unknown = |request: &Request| match request {
        Request::Expand(call::Expand { expression, .. }) if expression == "n1" => Response::Nodes(Nodes::default()),
        _ => Refusal::new(ErrorCode::NotFound, "n1: unknown attribute", "custom.n1=VALUE").into(),
    };
    let answer = Daemon::start(unknown).run("collective attrib location.rack=r7 n1");
    assert_data_eq!(
        &answer.err,
        str![[r#"
collective: the attributes must follow the nodes
hint: put the noderange first: collective attrib n1 location.rack=r7

"#]]
    );
    let answer = Daemon::start(unknown).run("collective attrib n1 nosuch");
    assert!(answer.err.ends_with("hint: custom.n1=VALUE\n"), "{answer:?}");
}

#[test]
fn setting_an_attribute_by_its_last_component_prints_its_full_name() {
    let daemon = small();
    assert_data_eq!(
        daemon.run("collective attrib n1 rack=r7 custom.u=1").err,
        str![[r#"
rack is short for location.rack

"#]]
    );
    let Some(Request::SetAttributes(call::SetAttributes { assignments, .. })) = daemon.asked().pop() else {
        panic!("{:?}", daemon.asked())
    };
    assert_eq!(assignments, ["location.rack=r7", "custom.u=1"]);
    daemon.run("collective attrib n1 -c rack");
    assert!(matches!(daemon.asked().pop(), Some(Request::SetAttributes(set)) if set.clear == ["location.rack"]));
    // Several attributes end with `manager`, so the name is sent as it is and the daemon decides.
    daemon.run("collective node define n3 manager=mgt1 room=a");
    let Some(Request::DefineNodes { assignments, .. }) = daemon.asked().pop() else { panic!("{:?}", daemon.asked()) };
    assert_eq!(assignments, ["manager=mgt1", "location.room=a"]);
}

#[test]
fn the_old_name_of_a_renamed_node_gets_a_hint() {
    let stderr = small().run("collective node rename sw1 sw2").err;
    assert_data_eq!(
        stderr,
        str![[r#"
net.eth0.switch of n[1-2] still refers to sw1; to update it: collective attrib 'n[1-2]' net.eth0.switch=sw2
power.pdu of the group rack1 still refers to sw1; to update it: collective attrib --group rack1 power.pdu=sw2

"#]]
    );
}

#[test]
fn an_expression_renames_several_nodes() {
    let daemon = small();
    assert_eq!(daemon.run("noderename n[1-2] web{n1}").out, "n1: web1\nn2: web2\n");
    let renamed = |request: &Request| match request {
        Request::RenameNodes(call::RenameNodes { renames, .. }) => Some(renames.len()),
        _ => None,
    };
    assert_eq!(daemon.asked().iter().filter_map(renamed).collect::<Vec<_>>(), [2]);

    let daemon = small();
    let lines = [("collective node rename n[1-2] web{n2}", 65), ("collective node rename n[1-2] web", 65)];
    assert_data_eq!(
        lines.map(|(line, code)| daemon.run(line).error(code)).concat(),
        str![[r#"
collective: n1: the name n1 has no number 2, only 1
hint: nothing was changed; use another name or expression
collective: n[1-2] names several nodes, but only one can be given here
hint: usage: collective node rename [--keep-addresses] [--anyway] [--yes] <NODE> <TO>

"#]]
    );
    assert!(daemon.asked().iter().all(|request| renamed(request).is_none()), "nothing was done");
}

#[test]
fn an_action_that_exceeds_the_node_limit_is_not_sent() {
    let daemon = small();
    daemon.run("collective run -m 1 rack1 power off").error(107);
    assert!(daemon.asked().iter().all(|request| matches!(request, Request::Expand { .. })), "nothing was done");
}

#[test]
fn a_join_warns_that_two_voters_tolerate_no_failure() {
    for has_warning in [true, false] {
        let message = "with two votes, writes stop".to_owned();
        let even_votes = has_warning.then(|| Box::new(Health { message, ..sample_status().health.remove(0) }));
        let daemon = Daemon::start(move |request| match request {
            Request::Quorum { .. } => {
                Response::Quorum(QuorumReport { even_votes: even_votes.clone(), ..QuorumReport::default() })
            }
            _ => done("Success"),
        });
        let answer = daemon.run("collective join -i x");
        assert_eq!(answer.out, "Success\n");
        assert_eq!(answer.err.contains("with two votes, writes stop"), has_warning, "{answer:?}");
    }
}

/// Starts a member that shows mgt2 as a voter for this many requests, and then as `afterwards`. It finds two votes once
/// mgt2 is not counted.
fn slow_to_store(questions: usize, afterwards: Option<Role>) -> Daemon {
    let asked = AtomicUsize::new(0);
    Daemon::start(move |request| {
        let is_stored = || asked.fetch_add(1, Ordering::Relaxed) >= questions;
        match request {
            Request::Members { .. } => match if is_stored() { afterwards } else { Some(Role::Voter) } {
                Some(role) => {
                    let members = vec![MemberStatus { role, ..sample_member("mgt2", "alive") }];
                    Response::Members(Members { members, ..Members::default() })
                }
                None => unknown("mgt2"),
            },
            Request::Quorum(call::Quorum { without }) => {
                let message = if is_stored() || without.is_some() { "two votes" } else { "the old votes" };
                let finding = Health { message: message.to_owned(), ..sample_status().health.remove(0) };
                Response::Quorum(QuorumReport { even_votes: Some(Box::new(finding)), ..QuorumReport::default() })
            }
            _ => done("done"),
        }
    })
}

#[test]
fn votes_are_counted_once_the_member_has_stored_the_change() {
    for (line, role) in [("collective role mgt2 nonvoting", Some(Role::Nonvoting)), ("collective delete mgt2", None)] {
        let answer = slow_to_store(2, role).run(line);
        assert!(answer.code == 0 && answer.err.starts_with("! two votes"), "{line}: {answer:?}");
    }
}

#[test]
fn the_old_votes_are_not_counted_if_the_member_cannot_store_the_change() {
    for (line, warns) in [("collective role mgt2 nonvoting", false), ("collective delete mgt2", true)] {
        let answer = slow_to_store(usize::MAX, None).run(&format!("{line} --timeout 4s"));
        assert!(answer.code == 0 && answer.err.contains("this member still shows the old state of mgt2"), "{answer:?}");
        assert!(answer.err.contains("two votes") == warns && !answer.err.contains("the old votes"), "{answer:?}");
    }
}

#[test]
fn members_that_are_still_missing_are_reported_with_the_next_command() {
    let status = sample_status();
    let daemon = Daemon::start(move |request| match request {
        Request::Status => Response::Status(Box::new(status.clone())),
        _ => done("looked for"),
    });
    let stderr = daemon.run("collective address mgt2 10.0.0.2 --timeout 1s").err;
    assert_data_eq!(
        stderr,
        str![[r#"
mgt2 is reachable
mgt3 is also unreachable; if its address changed too: collective member address mgt3 ADDR

"#]]
    );
}

#[test]
fn commands_of_other_tools_suggest_their_equivalents() {
    let daemon = small();
    for line in
        ["collective node add n1", "collective nodes create n1", "collective groups add g", "collective node rm n1"]
    {
        assert_eq!(daemon.run(line).code, 0, "{line}");
    }
    let answer = daemon.run("collective node frobnicate");
    assert_data_eq!(
        &answer.err,
        str![[r#"
collective: unrecognized subcommand 'frobnicate'
hint: the subcommands of `node` are: list, show, find, define, remove, rename, replace, import, export

"#]]
    );
    let answer = daemon.run("collective xyzzy");
    assert_data_eq!(
        &answer.err,
        str![[r#"
collective: unrecognized subcommand 'xyzzy'
hint: list the commands: collective help all

"#]]
    );
}

#[test]
fn a_file_given_as_the_socket_gets_a_hint() {
    let file = tempfile::NamedTempFile::new().expect("writable");
    let path = file.path().display().to_string();
    let answer = Call::new("collective attrib n1 -s").with(&path).run();
    assert_eq!(answer.code, 64);
    assert!(answer.err.contains(&format!("collective attrib NODERANGE --set {path}")), "{answer:?}");
}

#[test]
fn options_may_stand_before_a_command_of_attrib() {
    let daemon = small();
    for line in [
        "collective attrib -q undo n1",
        "collective -q attrib -o json --timeout=2s undo n1",
        "collective attrib --color never undo n1",
    ] {
        daemon.run(line);
        assert!(matches!(daemon.asked().pop(), Some(Request::PlanUndo { .. })), "{line}: {:?}", daemon.asked());
    }
    daemon.run("collective attrib -q n1 undo");
    assert!(matches!(daemon.asked().pop(), Some(Request::Attributes { .. })), "{:?}", daemon.asked());
}

#[test]
fn stale_data_is_marked_in_json_lines_and_in_quiet_mode() {
    let daemon = |stale| {
        Daemon::start(move |_| {
            let groups = vec![GroupSummary { group: GroupName::new("rack1").expect("valid"), nodes: 1 }];
            Response::Groups(Groups { groups, stale, ..Groups::default() })
        })
    };
    let answer = daemon(true).run("collective group list -q -o jsonl");
    assert_eq!(answer.out, "{\"group\":\"rack1\",\"nodes\":1,\"stale\":true}\n");
    assert!(answer.err.starts_with("! STALE"), "{answer:?}");
    assert_eq!(daemon(true).run("collective group list -q --stale").err, "");
    assert_eq!(daemon(false).run("collective group list -o jsonl").out, "{\"group\":\"rack1\",\"nodes\":1}\n");
}
