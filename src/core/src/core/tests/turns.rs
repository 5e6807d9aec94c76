//! Tests of the commands that share a turn of the write lock, and of the address cache that their reviews use.

mod scheduling;

use collective_api::{ErrorCode, Response};
use collective_db::Entity;
use collective_db::internal_keys::MOVED;

use super::Lone;

impl Lone {
    fn send(&mut self, json: &str) {
        self.request(serde_json::from_str(json).expect("a request"));
    }

    /// Lets requests wait behind a write, and returns how many are answered in each of the following turns.
    fn turns_of(&mut self, requests: &[String]) -> Vec<usize> {
        self.send(&format!(r#"{{"request":"define-groups","groups":"holder{}"}}"#, self.requests));
        requests.iter().for_each(|request| self.send(request));
        self.replies.clear();
        let mut turns = Vec::new();
        let mut answered = 0;
        while self.finish_save() {
            if self.replies.len() > answered {
                turns.push(self.replies.len() - answered);
                answered = self.replies.len();
            }
        }
        self.replies.remove(0);
        turns.split_off(1)
    }

    /// Sets a value, and returns the warnings.
    fn warnings_of(&mut self, nodes: &str, assignment: &str) -> String {
        self.set(nodes, assignment);
        self.finish_saves();
        notes(self.replies.last().expect("a reply"))
    }
}

fn with_nodes() -> Lone {
    let mut lone = Lone::start_migrated();
    lone.define("n[1-600]");
    lone.finish_saves();
    lone
}

fn swap(nodes: &str, from: &str, to: &str) -> String {
    format!(
        r#"{{"request":"set-attributes-if","target":{{"nodes":"{nodes}"}},"conditions":["custom.a={from}"],
            "assignments":["custom.a={to}"]}}"#
    )
}

fn set(node: &str, assignment: &str) -> String {
    format!(r#"{{"request":"set-attributes","target":{{"nodes":"{node}"}},"assignments":["{assignment}"]}}"#)
}

fn notes(response: &Response) -> String {
    let Response::Done(done) = response else { panic!("{response:?}") };
    done.notes.lines().join("\n")
}

fn code(response: &Response) -> Option<ErrorCode> {
    if let Response::Error(refused) = response { Some(refused.error.code) } else { None }
}

#[test]
fn commands_on_different_nodes_share_one_turn() {
    let mut lone = with_nodes();
    let mut requests: Vec<_> = (1..=20).map(|number| swap(&format!("n{number}"), "", "x")).collect();
    requests.push(swap("n21", "wrong", "x"));
    requests.push(r#"{"request":"define-nodes","nodes":"new[1-2]"}"#.to_owned());
    assert_eq!(lone.turns_of(&requests), [22]);
    assert_eq!(lone.replies.iter().filter_map(code).collect::<Vec<_>>(), [ErrorCode::ConditionFailed]);
}

#[test]
fn additions_of_different_nodes_to_a_group_share_one_turn() {
    let mut lone = with_nodes();
    lone.send(r#"{"request":"define-groups","groups":"rack"}"#);
    lone.finish_saves();
    let edit = |assignment: &str| {
        format!(r#"{{"request":"set-attributes","target":{{"group":"rack"}},"assignments":["{assignment}"]}}"#)
    };
    assert_eq!(lone.turns_of(&[set("n1", "groups,=rack"), set("n2", "groups,=rack"), edit("nodes,=n[3-4]")]), [3]);
    let values = lone.core.data.documents.values();
    for node in ["n1", "n2", "n3", "n4"] {
        assert_eq!(values.get(&Entity::Node(node.parse().expect("a name")), "groups"), Some("rack"));
    }
    assert_eq!(values.all(&Entity::Group("rack".parse().expect("a name")), MOVED).len(), 1);

    // These depend on the first command of their pair.
    assert_eq!(lone.turns_of(&[set("n5", "groups,=rack"), edit("nodes=n6")]), [1, 1]);
    assert_eq!(lone.turns_of(&[set("n6", "groups^=rack"), edit("nodes,=n6")]), [1, 1]);
}

#[test]
fn of_two_commands_on_one_node_the_later_sees_the_earlier() {
    let mut lone = with_nodes();
    lone.turns_of(&[swap("n1", "", "anna"), swap("n[1-2]", "", "ben"), swap("n1", "anna", "carl")]);
    assert_eq!(lone.replies.iter().map(code).collect::<Vec<_>>(), [None, Some(ErrorCode::ConditionFailed), None]);
}

#[test]
fn a_command_that_selects_by_stored_values_has_its_turn_to_itself() {
    let mut lone = with_nodes();
    assert_eq!(lone.turns_of(&[swap("n1", "", "x"), set("custom.a=x", "custom.b=1"), swap("n2", "", "y")]), [2, 1]);
    let Some(Response::Done(done)) = lone.replies.last() else { panic!("{:?}", lone.replies) };
    assert_eq!(done.message, "1 node set");
}

#[test]
fn the_second_of_two_commands_with_one_address_is_warned() {
    let mut lone = with_nodes();
    let requests = ["n1", "n2"].map(|node| set(node, "net.hwaddr=52:54:00:00:00:01"));
    assert_eq!(lone.turns_of(&requests), [1, 1]);
    assert_eq!(notes(&lone.replies[1]), "warning: n2 and n1 have the same MAC address 52:54:00:00:00:01");
}

#[test]
fn node_definitions_with_an_automatic_index_are_not_batched() {
    let mut lone = with_nodes();
    lone.send(r#"{"request":"set-attributes","target":{"group":"everything"},"assignments":["id.index=auto"]}"#);
    lone.finish_saves();
    let requests = ["a", "b"].map(|node| format!(r#"{{"request":"define-nodes","nodes":"{node}"}}"#));
    assert_eq!(lone.turns_of(&requests), [1, 1]);
}

#[test]
fn the_address_cache_follows_edits_renames_groups_and_removals() {
    let mut lone = with_nodes();
    let mut probe = 500;
    let mut holder_of = |lone: &mut Lone, address: &str| {
        probe += 1;
        let warnings = lone.warnings_of(&format!("n{probe}"), &format!("net.ipv4_address={address}"));
        lone.warnings_of(&format!("n{probe}"), "net.ipv4_address=");
        let warning = warnings.lines().find(|line| line.contains("have the same"));
        warning.and_then(|line| line.split(' ').nth(3)).map(str::to_owned)
    };
    let change = |lone: &mut Lone, json: &str| {
        lone.send(json);
        lone.finish_saves();
        assert_eq!(lone.replies.last().and_then(code), None, "{json}");
    };
    assert_eq!(holder_of(&mut lone, "10.0.0.1"), None);
    change(&mut lone, &set("n1", "net.ipv4_address=10.0.0.1"));
    assert_eq!(holder_of(&mut lone, "10.0.0.1").as_deref(), Some("n1"));
    change(&mut lone, r#"{"request":"rename-node","node":"n1","to":"web"}"#);
    assert_eq!(holder_of(&mut lone, "10.0.0.1").as_deref(), Some("web"));
    change(&mut lone, r#"{"request":"remove-nodes","nodes":"web"}"#);
    assert_eq!(holder_of(&mut lone, "10.0.0.1"), None);

    change(&mut lone, r#"{"request":"define-groups","groups":"rack","assignments":["nodes=n7"]}"#);
    assert_eq!(holder_of(&mut lone, "10.0.1.7"), None);
    let inherit =
        r#"{"request":"set-attributes","target":{"group":"rack"},"assignments":["net.ipv4_address=10.0.1.{n1}"]}"#;
    change(&mut lone, inherit);
    assert_eq!(holder_of(&mut lone, "10.0.1.7").as_deref(), Some("n7"));
}

#[test]
fn names_that_differ_only_in_case_share_no_turn() {
    let define = |node| format!(r#"{{"request":"define-nodes","nodes":"{node}"}}"#);
    assert_eq!(with_nodes().turns_of(&[define("web1"), define("WEB1")]), [1, 1]);
}

#[test]
fn a_command_that_waits_for_all_members_shares_no_turn() {
    let (first, second) = (swap("n1", "", "x"), swap("n2", "", "x"));
    let for_all = second.replace("]}", r#"],"wait":"all"}"#);
    assert_eq!(with_nodes().turns_of(&[first.clone(), second]), [2]);
    assert_eq!(with_nodes().turns_of(&[first, for_all]), [1, 1]);
}

#[test]
fn only_a_few_compare_and_sets_of_one_node_each_are_planned_as_quick_work() {
    for (requests, is_quick) in [
        (vec![swap("n1", "", "x")], true),
        (vec![swap("everything", "", "x")], false),
        (vec![swap("n1", "", "x"), swap("n2", "", "x")], true),
        (vec![swap("n1", "", "x"), swap("everything", "", "x")], false),
        (vec![swap("n1", "", "x"); 65], false),
        (vec![swap("n1", "", &"x".repeat(60_000)); 10], false),
    ] {
        let mut lone = Lone::start_migrated();
        lone.define("n[1-2]");
        lone.is_planner_stalled = true;
        requests.iter().for_each(|request| lone.send(request));
        lone.finish_saves();
        assert_eq!(lone.unplanned[0].is_quick(), is_quick, "{requests:?}");
    }
}
