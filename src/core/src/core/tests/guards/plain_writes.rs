//! Which writes need no write lock, and when their outcome is in doubt (R18).

use std::sync::Arc;

use collective_api::{Done, Person};
use collective_db::Requester;
use collective_db::internal_keys::{NAME, REMOVING};
use collective_planner::planner::capacity::CHUNK_PUTS;
use collective_planner::planner::independence::TurnCommand;
use collective_planner::planning::Subject;
use serde_json::json;

use super::claims::store;
use super::*;
use crate::data::writes::CHUNK_BYTES;

fn with_nodes() -> Core {
    let mut lone = Lone::start_migrated();
    lone.define("n[1-2]");
    lone.finish_saves();
    lone.core
}

fn write(nodes: &str, set: &[&str], clear: &[&str]) -> Request {
    let request = json!({"request": "set-attributes", "target": {"nodes": nodes}, "assignments": set, "clear": clear});
    serde_json::from_value(request).expect("a request")
}

fn is_plain(core: &Core, nodes: &str, set: &[&str], clear: &[&str]) -> bool {
    core.view().plain_write(None, &write(nodes, set, clear)).is_some()
}

#[test]
fn a_write_is_plain_only_if_it_depends_on_nothing_that_is_stored() {
    let core = with_nodes();
    assert!(is_plain(&core, "n[1-1]", &["custom.a=1"], &["custom.b"]));
    for nodes in ["n9", "n1,n2", "~n1", "everything"] {
        assert!(!is_plain(&core, nodes, &["custom.a=1"], &[]), "{nodes}");
    }
    for assignment in [
        "custom.a={n1}",
        "custom.a,=1",
        "id.index=7",
        "groups=rack",
        "net.ipv4_address=192.0.2.1",
        "secret.snmpcommunity=x",
        "crypted.rootpassword=x",
        "collective.failback=prefer",
        "deployment.profile=live",
    ] {
        assert!(!is_plain(&core, "n1", &["custom.b=1", assignment], &[]), "{assignment}");
    }
    for pattern in ["custom.*", "location"] {
        assert!(!is_plain(&core, "n1", &[], &[pattern]), "{pattern}");
    }
}

#[test]
fn a_plain_write_fits_into_one_chunk() {
    let core = with_nodes();
    let large = format!("custom.a={}", "x".repeat(CHUNK_BYTES / 512 - "custom.a=".len()));
    for full in [vec!["custom.a=1"; CHUNK_PUTS], vec![large.as_str(); 512]] {
        assert!(is_plain(&core, "n1", &full, &[]));
        assert!(!is_plain(&core, "n1", &full, &["custom.b"]));
    }
}

#[test]
fn a_plain_write_needs_full_rights_a_seat_and_a_node_of_the_collective_that_is_not_being_removed() {
    let request = write("n1", &["custom.a=1"], &[]);
    let obstacles: [fn(&mut Core); _] = [
        |core| core.leases.standing = Standing::Rejoining,
        |core| core.cx.roster = with_site(&[4], Active),
        |core| store(core, "n1", REMOVING, "1"),
        // These documents are not migrated yet.
        |core| *core = claims::candidate(voters(3)),
    ];
    for (index, obstacle) in obstacles.iter().enumerate() {
        let mut core = with_nodes();
        assert!(core.view().plain_write(None, &request).is_some());
        assert!(!core.view().is_plain_write(&Person { user: "anna".to_owned(), ..Person::default() }, &request));
        obstacle(&mut core);
        assert!(core.view().plain_write(None, &request).is_none(), "obstacle {index}");
    }
}

#[test]
fn a_concurrent_removal_makes_a_plain_write_indeterminate_and_a_rename_adds_a_note() {
    for (attribute, notes) in [("custom.b", Ok(0)), (NAME, Ok(1)), (REMOVING, Err(ErrorCode::Indeterminate))] {
        let mut core = with_nodes();
        let write = core.view().plain_write(None, &write("n1", &["custom.a=1"], &[])).expect("a plain write");
        store(&mut core, "n1", attribute, "web");
        let result = core.view().plain_write_result(&write, LogicalTime::NONE, Done::default());
        assert_eq!(result.map(|done| done.notes.len()).map_err(|refusal| refusal.code), notes);
    }
}

#[test]
fn another_member_may_be_writing_for_two_leases_after_its_last_write_and_while_it_is_live_but_silent() {
    let mut core = linked(voters(1));
    core.data.foreign_write_at = Some(core.cx.now.boot);
    core.assert_lasts(LEASE * 2, |core| !core.view().is_only_writer());

    let linked_to = |role, other| {
        let mut core = unlinked(changed(&six_members(), Change::SetRole { id: id(1), role }));
        core.link(&[other]);
        core
    };
    for mut core in [linked_to(Role::Witness, 4), linked_to(Role::Nonvoting, 2)] {
        core.assert_lasts(LEASE / 2, |core| core.view().is_only_writer());
    }
    let mut core = linked_to(Role::Nonvoting, 4);
    core.pass(LEASE);
    assert!(core.view().is_only_writer(), "two members without a vote exchange no lease messages");
    core.on_link_down(leases::key(4), "closed".to_owned());
    assert!(!core.view().is_only_writer());
}

#[test]
fn a_turn_is_planned_in_the_event_loop_only_if_all_its_commands_are_small_and_need_no_rights() {
    let swap = |number, nodes: &str, conditions: &[&str]| {
        let request = json!({
            "request": "set-attributes-if", "target": {"nodes": nodes}, "conditions": conditions,
            "assignments": ["custom.a=1"],
        });
        let subject = Subject::Request(serde_json::from_value(request).expect("a request"));
        TurnCommand { id: RequestId(number), subject, requester: None, entropy: [0; 40] }
    };
    let mut core = with_nodes();
    let anna = Person { user: "anna".to_owned(), ..Person::default() };
    let limited = Requester { limited: Some(Arc::new(anna)), ..Requester::new("anna", "attrib") };
    core.cx.requesters.insert(RequestId(99), limited);
    let many = vec!["custom.a="; CHUNK_PUTS];
    let large = format!("custom.a={}", "x".repeat(CHUNK_BYTES - 20));

    for (index, (second, is_quick)) in [
        (swap(91, "n2", &many[2..]), true),
        (swap(91, "n2", &many[1..]), false),
        (swap(91, "n2", &[&large]), false),
        (swap(91, "everything", &[]), false),
        (swap(99, "n2", &[]), false),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(core.view().are_plain_compare_and_sets(&[swap(90, "n1", &[]), second]), is_quick, "case {index}");
    }
}
