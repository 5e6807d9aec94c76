//! Whether a node gets the private files of an overlay depends on who has given it that overlay.

use collective_db::internal_keys::PRIVATE_FILES;
use collective_planner::planning::{Plan, Subject};

use super::deployments::deployable;
use super::*;

const GIVE: &str = "set n1 deployment.overlays=site";
const TAKE: &str = "clear n1 deployment.overlays";
const ADD_KEY: &str = "set-group everything secret.overlaykey=00";

/// Returns the request that stores the overlay `site`.
pub(super) fn store_overlay(is_private: bool) -> String {
    let files = json!({"collective-overlay": {"sha256": u8::from(is_private).to_string().repeat(64), "bytes": 1}});
    let mut profile = json!({"name": "site", "kind": "diskless", "files": files, "templates": {"boot.ipxe": ""}});
    if is_private {
        profile["templates"]["has-private-files"] = json!("");
    }
    format!("add-profile {}", json!({ "profile": profile }))
}

/// Sends a write as a step of an undo, and returns its notes.
pub(super) fn send_as_undo(bench: &mut Bench, user: &str, line: &str) -> String {
    let limited = (user != ADMIN).then(|| Arc::new(person(user)));
    let mut requester = Requester { limited, ..Requester::new(user, "attrib") };
    requester.set_undoes("earlier");
    bench.requests += 1;
    bench.driver.handle(Event::Request {
        id: RequestId(bench.driver.requests),
        request: request(line),
        requester: Some(requester),
        within_ms: 10_000,
        entropy: Box::new([0; 40]),
    });
    while bench.replies.is_empty() {
        bench.wake_after(Duration::from_millis(10));
    }
    let response = bench.replies.remove(0);
    let Response::Done(done) = response else { panic!("{user}: {line}: {response:?}") };
    done.notes.lines().join("\n")
}

/// Stores the overlay `site` without private files, and sends each request as its user. `undo` marks a step of an undo.
fn after(steps: &[(&str, &str)]) -> Bench {
    let mut bench = deployable();
    bench.prepare(&[
        ADD_KEY,
        &store_overlay(false),
        "define-group gpu",
        "grant user:tenant edit,deploy rack1",
        "grant user:operator edit,deploy",
        "grant user:trusted edit rack1",
        "grant user:trusted secrets",
    ]);
    for (user, line) in steps {
        match line.strip_prefix("undo ") {
            Some(line) => drop(send_as_undo(&mut bench, user, line)),
            None => drop(bench.ask(user, line)),
        }
    }
    bench
}

/// Adds private files to `site` after these steps, and returns the nodes that are reported not to get them.
fn withheld_after(steps: &[(&str, &str)]) -> String {
    let warnings = after(steps).warnings(&store_overlay(true));
    let nodes = warnings.split_once("collective os allow site ").map_or("", |(_, nodes)| nodes);
    nodes.trim_matches('\'').to_owned()
}

#[test]
fn later_private_files_are_withheld_only_if_a_tenant_has_chosen_the_overlay() {
    for (user, expected) in [("tenant", "n1"), ("operator", ""), ("trusted", ""), (ADMIN, "")] {
        assert_eq!(withheld_after(&[(user, GIVE)]), expected, "{user}");
    }
    assert_eq!(withheld_after(&[(ADMIN, "set n2 deployment.overlays=site"), ("tenant", GIVE)]), "");
}

#[test]
fn only_a_user_with_the_right_secrets_lifts_the_restriction_by_giving_the_overlay_again() {
    for (user, expected) in [("tenant", "n1"), ("operator", "n1"), ("trusted", ""), (ADMIN, "")] {
        assert_eq!(withheld_after(&[("tenant", GIVE), (user, TAKE), (user, GIVE)]), expected, "{user}");
    }
}

#[test]
fn an_undo_neither_lifts_nor_avoids_the_restriction() {
    let give_back = format!("undo {GIVE}");
    assert_eq!(withheld_after(&[("tenant", GIVE), (ADMIN, TAKE), (ADMIN, &give_back)]), "n1");
    assert_eq!(withheld_after(&[("tenant", &give_back)]), "n1");
    assert_eq!(withheld_after(&[("tenant", GIVE), ("tenant", "undo set n1 net.hostname=login")]), "n1");
}

#[test]
fn the_restriction_belongs_to_the_node_and_not_to_its_name() {
    assert_eq!(withheld_after(&[("tenant", GIVE), ("tenant", "rename n1 n9")]), "n9");
    for (line, expected) in [("undo define n1", "n1"), ("define n1", "")] {
        let steps = [("tenant", GIVE), (ADMIN, "remove n1"), (ADMIN, line), ("operator", GIVE)];
        assert_eq!(withheld_after(&steps), expected, "{line}");
    }
}

#[test]
fn an_overlay_that_a_tenant_selects_by_renaming_a_node_is_restricted_too() {
    let steps = [
        (ADMIN, &*store_overlay(false).replace("site", "spare")),
        (ADMIN, "define spare groups=rack1 net.ipv4_address=10.0.0.9 secret.snmpcommunity=hush"),
        ("tenant", "set spare deployment.overlays={node}"),
        ("tenant", "rename spare site"),
    ];
    assert_eq!(withheld_after(&steps), "site");
}

#[test]
fn a_new_version_warns_only_of_private_files_that_a_node_would_otherwise_get() {
    assert_eq!(withheld_after(&[("tenant", GIVE), ("tenant", TAKE)]), "");
    assert_eq!(after(&[("tenant", GIVE)]).warnings(&store_overlay(false).replace("00", "22")), "");
}

#[test]
fn allowing_private_files_leaves_no_record_and_is_a_change_only_once() {
    let allow = r#"allow-private-files {"profile":"site","nodes":"rack1"}"#;
    let mut bench = after(&[("tenant", GIVE), (ADMIN, allow)]);
    assert_eq!(bench.value("n1", PRIVATE_FILES), None);
    let repeated = bench.ask(ADMIN, allow);
    assert_eq!((&repeated["changed"], &repeated["change"]), (&json!(false), &Value::Null));
}

#[test]
fn a_tenant_may_return_to_a_private_overlay_until_a_trusted_user_repurposes_the_node() {
    let regroup = "set n1 groups=rack1,gpu";
    let private = store_overlay(true);
    for (steps, expected) in [
        (&[("tenant", regroup), (ADMIN, "set n1 net.hostname=login")][..], OK),
        (&[(ADMIN, "deploy n1 live"), (ADMIN, "deploy n1 live")], OK),
        (&[(ADMIN, "deploy n1 live"), (ADMIN, "deploy n1 os")], DENIED),
        (&[(ADMIN, "rename n1 n9"), (ADMIN, "rename n9 n1")], OK),
        (&[("tenant", regroup), (ADMIN, "rename-group gpu cuda")], OK),
        (&[(ADMIN, regroup)], DENIED),
        (&[("trusted", regroup)], DENIED),
    ] {
        let removal = [(ADMIN, &*private), (ADMIN, GIVE), ("tenant", TAKE)];
        after(&[&removal[..], steps].concat()).expect("tenant", &[(GIVE, expected)]);
    }
}

#[test]
fn a_tenant_who_deploys_an_unknown_profile_learns_that_it_does_not_exist() {
    after(&[]).expect("tenant", &[("deploy n1 typo", NOT_FOUND)]);
}

#[test]
fn allowing_private_files_needs_the_right_secrets() {
    let mut bench = after(&[("tenant", GIVE)]);
    for (user, outcome) in [("tenant", DENIED), ("operator", DENIED), ("trusted", OK)] {
        bench.expect(user, &[(r#"allow-private-files {"profile":"site","nodes":"n1"}"#, outcome)]);
    }
}

#[test]
fn returning_to_an_overlay_leaves_no_record() {
    let bench = after(&[(ADMIN, GIVE), ("tenant", TAKE), ("tenant", GIVE)]);
    assert_eq!(bench.value("n1", PRIVATE_FILES), None);
}

/// Returns the request that stores the image `login` with one of several archives of private files.
fn store_private_image(archive: u8) -> String {
    let file = json!({"sha256": archive.to_string().repeat(64), "bytes": 1});
    let files = json!({"collective-rootfs": file, "collective-private": file});
    let profile = json!({"name": "login", "kind": "diskless", "files": files, "templates": {"boot.ipxe": ""}});
    format!("add-profile {}", json!({ "profile": profile }))
}

#[test]
fn a_new_image_with_private_files_waits_until_all_members_are_upgraded() {
    let is_refused = |bench: &Bench, line: &str, is_known: bool| {
        let mut planner = snapshots::planner_of(bench);
        let pending = &mut planner.pending_upgrades;
        let members = if is_known { &mut pending.outdated } else { &mut pending.unknown };
        members.push(MemberName::new("mgt2").expect("a valid name"));
        match planner.run(Subject::Request(request(line))) {
            Plan::Write(_) => false,
            Plan::Reply(Response::Error(refused)) if refused.error.code == ErrorCode::VersionMismatch => true,
            other => panic!("{line}: {other:?}"),
        }
    };
    let mut bench = deployable();
    assert!(is_refused(&bench, &store_private_image(1), true) && is_refused(&bench, &store_private_image(1), false));
    assert!(!is_refused(&bench, &store_overlay(true), true));

    bench.prepare(&[&store_private_image(1), &store_private_image(2)]);
    assert!(is_refused(&bench, &store_private_image(3), true));
    assert!(!is_refused(&bench, &store_private_image(3), false), "all members have run this release");
    assert!(!is_refused(&bench, &store_private_image(1), true), "it is stored already");
}

#[test]
fn an_image_with_private_system_files_reaches_only_the_racks_that_were_given_it() {
    let mut bench = deployable();
    bench.prepare(&[&store_private_image(1), "grant user:ann deploy rack1"]);
    bench.expect("ann", &[("may deploy n1 login", DENIED)]);
    bench.prepare(&["set n2 deployment.profile=login"]);
    bench.expect("ann", &[("may deploy n1 login", OK)]);
}
