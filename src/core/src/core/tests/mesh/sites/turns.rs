//! Tests of the quorums that a command waits for, while sites are slow, partitioned or ending (R20).

use collective_types::roster::testing::site;

use super::*;

/// Starts the voter m1 and the nonvoting m2, with n1 in an active site of these members, and n2 outside it.
fn with_site(members: &[u8]) -> Mesh {
    let site = site("leeds", members, &["n1", "n9"]);
    let changes = [Change::AddSite { site: site.clone() }, Change::CompleteSite { name: site.name }];
    let roster = changes.iter().try_fold(roster_of(&[Voter, Nonvoting]), |it, change| it.next(change, WallTime(0)));
    let mut mesh = Mesh::start_in(&roster.expect("a site"), &[]);
    mesh.define("n[1-2]", &[]);
    mesh.pass(TICK * 2);
    mesh
}

fn acts_for_nodes(core: &Core) -> [bool; 2] {
    ["n1", "n2"].map(|node| core.ownership.is_acting(&node.parse().expect("a name")))
}

#[test]
fn a_command_outside_a_site_writes_nothing_before_it_has_read_from_the_site() {
    let mut mesh = with_site(&[2]);
    for (nodes, attribute) in [("n1", "custom.a"), ("n[1-2]", "custom.b")] {
        mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Tips(_))));
        mesh.begin_on(1, set(nodes, &format!("{attribute},=x")));
        assert_eq!(mesh.view(1).documents().get(&n1(), attribute), None);
        assert_eq!(mesh.locks_of(1), "for-site.leeds");
        let answer = mesh.intercepted.pop().expect("the site was asked");
        mesh.member(1).handle(Event::Received { peer: key(2), message: answer });
        assert_eq!(mesh.await_outcome(1), Ok(()), "one answer of the site is enough");
    }
}

#[test]
fn a_command_that_waits_for_a_site_does_not_hold_the_lock_of_the_collective() {
    let mut mesh = with_site(&[2]);
    assert_eq!(mesh.locks_while_saving(1, set("n[1-2]", "custom.a,=x"), 2), "for-site.leeds");
    let mut for_all = set("n2", "custom.a,=y");
    for_all["wait"] = json!("all");
    assert_eq!(mesh.locks_while_saving(1, for_all, 2), "");
}

#[test]
fn a_revocation_waits_for_the_sites_but_a_grant_does_not() {
    let mut mesh = with_site(&[2]);
    mesh.hung_disks.insert(2);
    assert_eq!(mesh.outcome_on(1, json!({"request": "grant", "to": "ops", "rights": ["look"]})), Ok(()));
    mesh.begin_on(1, json!({"request": "revoke", "from": "ops", "rights": ["look"]}));
    assert_eq!(mesh.member(1).replies, []);
    mesh.hung_disks.clear();
    assert_eq!(mesh.await_outcome(1), Ok(()));
}

#[test]
fn half_of_a_site_gives_up_the_lock_there_and_takes_it_from_the_voters() {
    let mut mesh = with_site(&[1, 2]);
    mesh.hung_disks.insert(1);
    mesh.begin_on(1, set("n1", "custom.a,=x"));
    assert_eq!(mesh.locks_of(1), "site.leeds");
    mesh.crash(2);
    mesh.hung_disks.clear();
    assert_eq!(mesh.await_outcome(1), Err(ErrorCode::Indeterminate));
    mesh.pass(LEASE / 4);
    assert_eq!(mesh.locks_while_saving(1, set("n1", "custom.a,=y"), 1), "for-site.leeds");
}

#[test]
fn of_the_commands_that_wait_when_a_site_is_partitioned_only_those_on_its_nodes_continue() {
    let mut dry_run = set("n1", "custom.a=x");
    dry_run["dry_run"] = json!(true);
    for (request, expected) in [
        (set("n1", "custom.a,=x"), Ok(())),
        (dry_run, Ok(())),
        (set("n2", "custom.a,=x"), Err(ErrorCode::NoQuorum)),
        (json!({"request": "grant", "to": "ops", "rights": ["look"]}), Err(ErrorCode::NoQuorum)),
    ] {
        let mut mesh = with_site(&[2]);
        mesh.crash(1);
        assert_eq!(mesh.outcome_on(2, request.clone()), expected, "{request}");
    }
}

#[test]
fn a_command_that_waits_for_a_site_continues_under_the_lock_of_the_collective_once_the_site_has_ended() {
    let mut mesh = with_site(&[2]);
    mesh.intercepts = Some(|message| matches!(message, Message::SharedLock(_)));
    mesh.begin_on(1, set("n1", "custom.a,=x"));
    mesh.member(1).is_planner_stalled = true;
    assert_eq!(mesh.outcome_on(2, json!({"request": "end-site", "site": "leeds"})), Ok(()));
    mesh.pass(TICK * 2);
    assert_eq!((mesh.locks_of(1).as_str(), mesh.member(1).unplanned.len()), ("nodes", 1));
}

#[test]
fn a_manager_gives_up_the_nodes_of_each_quorum_that_it_loses() {
    let mut mesh = with_site(&[2]);
    assert_eq!(mesh.outcome_on(1, set("n[1-2]", "collective.managercandidates=m2")), Ok(()));
    mesh.until(|mesh| mesh.managed_by(2) == 2);
    let core = &mut mesh.member(2).core;
    core.update_site_standing(false);
    assert_eq!(acts_for_nodes(core), [false, true]);
    core.leases.standing = Standing::Isolated;
    core.give_up_unseated();
    assert_eq!(acts_for_nodes(core), [false, false]);
}

#[test]
fn a_manager_gives_up_a_node_with_the_roster_that_assigns_it_to_a_site_of_others() {
    let mut mesh = with_site(&[1]);
    assert_eq!(mesh.outcome_on(1, set("n[1-2]", "collective.managercandidates=m1")), Ok(()));
    mesh.until(|mesh| mesh.managed_by(1) == 2);
    let core = &mut mesh.member(1).core;
    let change = Change::AddSite { site: site("york", &[2], &["n2"]) };
    core.adopt(core.cx.roster.next(&change, WallTime(0)).expect("a site"));
    assert_eq!(acts_for_nodes(core), [true, false]);
}

#[test]
fn a_site_that_is_partitioned_during_a_write_confirms_it_only_if_it_needs_no_collective() {
    for (request, expected) in [
        (set("n1", "custom.a,=x"), Ok(())),
        (json!({"request": "rename-node", "node": "n1", "to": "n9"}), Err(ErrorCode::Indeterminate)),
    ] {
        let mut mesh = with_site(&[2]);
        mesh.hung_disks.insert(1);
        mesh.begin_on(2, request);
        mesh.crash(1);
        assert_eq!(mesh.await_outcome(2), expected);
    }
}

#[test]
fn the_member_of_one_site_takes_the_lock_of_another_from_the_voters() {
    let mut mesh = with_site(&[2]);
    let york = json!({"request": "add-site", "site": "york", "members": "m1", "nodes": "n2"});
    assert_eq!(mesh.outcome_on(1, york), Ok(()));
    for (nodes, item, locks) in
        [("n1", "x", "site.leeds"), ("n2", "y", "for-site.york"), ("n[1-2]", "z", "for-site.leeds for-site.york")]
    {
        assert_eq!(mesh.locks_while_saving(2, set(nodes, &format!("custom.a,={item}")), 2), locks);
    }
}
