//! Tests of the commands that add, change and end a site, and of writes on both sides of its partition (R20).

mod disks;
mod lost;
mod turns;

use collective_db::LOCK_PREFIX;
use collective_protocols::sync::SyncMessage;
use serde_json::{Value, json};

use super::*;

fn set(nodes: &str, assignment: &str) -> Value {
    json!({"request": "set-attributes", "target": {"nodes": nodes}, "assignments": [assignment], "yes": true})
}

fn add_profile() -> Value {
    json!({"request": "add-profile", "profile": {"name": "live", "kind": "diskless", "templates": {"boot.ipxe": "x"}}})
}

impl Mesh {
    /// Starts with n1 in the site of m2, and n2 outside it.
    fn with_leeds() -> Self {
        let mut mesh = Self::start(&[Voter, Nonvoting, Nonvoting], &[]);
        mesh.define("n[1-2]", &[]);
        assert_eq!(
            mesh.outcome_on(1, json!({"request": "add-site", "site": "leeds", "members": "m2", "nodes": "n1,n9"})),
            Ok(())
        );
        mesh
    }

    fn partition_leeds(&mut self) {
        self.blocked.extend([(1, 2), (2, 1), (2, 3), (3, 2)]);
        self.muted.insert(2);
        self.until(|mesh| mesh.view(2).cx.is_autonomous && !mesh.view(1).is_live(id(2)));
    }

    fn begin_on(&mut self, member: u8, request: Value) {
        self.member(member).request_within(serde_json::from_value(request).expect("a request"), 25_000);
        self.deliver();
    }

    fn await_outcome(&mut self, member: u8) -> Result<(), ErrorCode> {
        self.until(|mesh| !mesh.running[&member].replies.is_empty());
        self.member(member).last_outcome().map(drop)
    }

    fn outcome_on(&mut self, member: u8, request: Value) -> Result<(), ErrorCode> {
        self.begin_on(member, request);
        self.await_outcome(member)
    }

    fn locks_of(&self, member: u8) -> String {
        let claims = self.view(member).leases.holder.claims();
        Vec::from_iter(claims.filter_map(|claim| claim.node.as_str().strip_prefix(LOCK_PREFIX))).join(" ")
    }

    /// Runs a command, and returns the locks that it holds while it waits for the disk of one member.
    fn locks_while_saving(&mut self, member: u8, request: Value, disk: u8) -> String {
        self.pass(TICK);
        self.hung_disks.insert(disk);
        self.begin_on(member, request.clone());
        self.pass(TICK * 2);
        let locks = self.locks_of(member);
        self.hung_disks.clear();
        assert_eq!(self.await_outcome(member), Ok(()), "{request}");
        locks
    }

    /// Appends to a list, which needs the write locks of the nodes.
    fn append_on(&mut self, member: u8, nodes: &str) -> Result<(), ErrorCode> {
        self.outcome_on(member, set(nodes, &format!("custom.list,=m{member}")))
    }
}

#[test]
fn concurrent_commands_inside_and_outside_a_site_lose_no_update() {
    let mut mesh = Mesh::with_leeds();
    // Without the queue, only the locks keep the commands apart.
    mesh.intercepts = Some(|message| matches!(message, Message::LockQueue(_)));
    for (member, nodes) in [(1, "n1"), (2, "n1"), (3, "n[1-2]")] {
        mesh.member(member).set(nodes, &format!("custom.list,=m{member}"));
    }
    mesh.until(|mesh| mesh.running.values().all(|member| !member.replies.is_empty()));
    assert!(mesh.running.values_mut().all(|member| member.last_outcome().is_ok()));
    let list = mesh.view(2).documents().get(&n1(), "custom.list").expect("a list");
    assert_eq!(BTreeSet::from_iter(list.split(',')), ["m1", "m2", "m3"].into());

    mesh.hung_disks.insert(2);
    assert_eq!(
        mesh.outcome_on(1, json!({"request": "define-nodes", "nodes": "n9,n10", "assignments": []})),
        Err(ErrorCode::Indeterminate),
        "the site has not stored it"
    );
}

#[test]
fn each_side_of_a_partition_writes_only_its_own_nodes_until_the_site_is_declared_gone() {
    let mut mesh = Mesh::with_leeds();
    assert_eq!(mesh.outcome_on(1, json!({"request": "grant", "to": "ops", "rights": ["look"]})), Ok(()));
    mesh.partition_leeds();
    for (member, own, foreign) in [(1, "n2", "n1"), (2, "n1", "n2")] {
        assert_eq!(mesh.append_on(member, own), Ok(()));
        assert_eq!(mesh.append_on(member, foreign), Err(ErrorCode::NoQuorum));
    }
    for (request, expected) in [
        (json!({"request": "revoke", "from": "ops", "rights": ["look"]}), Err(ErrorCode::Indeterminate)),
        (json!({"request": "define-groups", "groups": "n9", "assignments": []}), Err(ErrorCode::NoQuorum)),
        (json!({"request": "change-site", "site": "leeds", "members": "m3"}), Err(ErrorCode::NeedsForce)),
        (json!({"request": "end-site", "site": "leeds", "is_gone": true}), Ok(())),
    ] {
        assert_eq!(mesh.outcome_on(1, request.clone()), expected, "{request}");
    }
    assert!(mesh.view(1).roster().removed(id(2)).is_some());
    assert_eq!(mesh.append_on(1, "n1"), Ok(()));
}

#[test]
fn a_node_changes_its_owner_with_its_site_and_never_by_a_rename() {
    let mut mesh = Mesh::with_leeds();
    for (node, to, expected) in
        [("n1", "n3", Err(ErrorCode::BadData)), ("n2", "n9", Err(ErrorCode::BadData)), ("n1", "n9", Ok(()))]
    {
        assert_eq!(mesh.outcome_on(1, json!({"request": "rename-node", "node": node, "to": to})), expected);
    }
    let change = json!({"request": "change-site", "site": "leeds", "members": "m3", "nodes": "n9"});
    assert_eq!(mesh.outcome_on(1, change), Ok(()));
    let owner = mesh.view(1).roster().sites().of_id(&"n1".parse().expect("a name")).expect("it owns the ID of n9");
    assert_eq!(owner.members, [id(3)].into());
    assert_eq!(mesh.outcome_on(1, json!({"request": "end-site", "site": "leeds"})), Ok(()));
    assert!(mesh.view(1).roster().sites().is_empty());
}

#[test]
fn a_new_site_needs_live_members_of_which_one_can_manage_nodes() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting, Witness], &[]);
    mesh.stop(2);
    for (members, expected) in
        [("m3", Err(ErrorCode::BadData)), ("m[1-3]", Err(ErrorCode::TryAgain)), ("m1,m3", Ok(()))]
    {
        let request =
            json!({"request": "add-site", "site": "leeds", "members": members, "nodes": "n1", "dry_run": true});
        assert_eq!(mesh.outcome_on(1, request), expected, "{members}");
    }
}

#[test]
fn a_command_takes_the_locks_of_all_owners_that_it_affects_and_no_others() {
    let mut mesh = Mesh::with_leeds();
    for (member, request, expected) in [
        (2, set("n1", "custom.list,=a"), "site.leeds"),
        (1, set("n1", "custom.list,=b"), "for-site.leeds"),
        (1, set("n2", "custom.list,=c"), "nodes"),
        (2, set("n[1-2]", "custom.list,=d"), "for-site.leeds nodes"),
        (1, set("n1", "id.index=7"), "for-site.leeds nodes"),
        (1, json!({"request": "define-groups", "groups": "rack"}), "nodes"),
        (1, json!({"request": "remove-groups", "groups": "rack"}), "for-site.leeds nodes"),
        (1, json!({"request": "grant", "to": "ops", "rights": ["look"]}), "settings"),
        (1, add_profile(), "nodes"),
        (1, json!({"request": "remove-profile", "profile": "live"}), "for-site.leeds nodes"),
    ] {
        assert_eq!(mesh.locks_while_saving(member, request.clone(), member), expected, "{request}");
    }
    let slow_site = mesh.locks_while_saving(1, set("n[1-2]", "custom.list,=e"), 2);
    assert_eq!(slow_site, "for-site.leeds", "a slow site does not delay the collective");
    mesh.member(1).core.cx.incompatible.insert(id(3), "an older release".to_owned());
    assert_eq!(mesh.locks_while_saving(1, set("n1", "custom.list,=f"), 1), "for-site.leeds nodes");
}

#[test]
fn a_command_reads_from_the_site_before_it_plans_and_fails_if_the_promises_lapse() {
    for nodes in ["n1", "n[1-2]"] {
        let mut mesh = Mesh::with_leeds();
        mesh.intercepts = Some(|message| matches!(message, Message::Sync(SyncMessage::Tips(_))));
        mesh.begin_on(1, set(nodes, "custom.list,=a"));
        mesh.pass(TICK);
        assert_eq!(mesh.locks_of(1), "for-site.leeds");
        mesh.member(1).is_planner_stalled = true;
        mesh.intercepts = None;
        mesh.until(|mesh| !mesh.running[&1].unplanned.is_empty());
        mesh.intercepts = Some(|message| matches!(message, Message::SharedLock(_)));
        mesh.pass(LEASE);
        assert_eq!(mesh.member(1).last_outcome(), Err(ErrorCode::TryAgain));
    }
}

#[test]
fn a_waiting_command_fails_outside_a_site_that_is_partitioned_meanwhile() {
    let mut mesh = Mesh::with_leeds();
    mesh.blocked.insert((1, 2));
    mesh.begin_on(1, set("n1", "custom.list,=a"));
    mesh.partition_leeds();
    assert_eq!(mesh.member(1).last_outcome(), Err(ErrorCode::NoQuorum));
}

#[test]
fn neither_side_of_a_partition_asserts_what_only_the_other_can_know() {
    use ErrorCode::{Indeterminate, NoQuorum, NotFound};
    let mut mesh = Mesh::with_leeds();
    assert_eq!(mesh.outcome_on(1, add_profile()), Ok(()));
    mesh.partition_leeds();
    for (member, request, expected) in [
        (1, json!({"request": "remove-profile", "profile": "live"}), NoQuorum),
        (1, json!({"request": "revoke-token", "name": "unknown"}), Indeterminate),
        (1, json!({"request": "define-groups", "groups": "rack", "assignments": ["nodes=n9"]}), NoQuorum),
        (1, json!({"request": "run", "nodes": "n9", "action": "tick", "arguments": []}), NoQuorum),
        (1, set("n9", "custom.a=1"), NoQuorum),
        (1, set("n8", "custom.a=1"), NotFound),
        (2, set("n9", "custom.a=1"), NotFound),
        (2, set("custom.a==unused", "custom.a=1"), NoQuorum),
    ] {
        assert_eq!(mesh.outcome_on(member, request.clone()), Err(expected), "m{member}: {request}");
    }
    assert_eq!(mesh.append_on(2, "n1"), Ok(()));
    assert!(mesh.view(2).data.waiting_changes(mesh.view(2).cx) > 0);
    mesh.connect(1, 2);
    mesh.until(|mesh| mesh.view(2).data.waiting_changes(mesh.view(2).cx) == 0);
    assert_eq!(mesh.view(1).documents().get(&n1(), "custom.list"), Some("m2"));
}

#[test]
fn the_end_of_a_site_reports_that_it_was_reverted_or_interrupted() {
    let mut mesh = Mesh::with_leeds();
    let before = mesh.view(1).roster().version;
    assert_eq!(mesh.outcome_on(1, json!({"request": "end-site", "site": "leeds", "dry_run": true})), Ok(()));
    assert_eq!(mesh.view(1).roster().version, before);

    let end = json!({"request": "end-site", "site": "leeds"});
    mesh.begin_on(1, end.clone());
    mesh.pass(TICK * 4);
    assert_eq!(
        mesh.outcome_on(3, json!({"request": "add-site", "site": "leeds", "members": "m2", "nodes": "n1,n9"})),
        Ok(())
    );
    assert_eq!(mesh.await_outcome(1), Err(ErrorCode::TryAgain));

    mesh.member(1).request_within(serde_json::from_value(end.clone()).expect("a request"), 1_000);
    assert_eq!(mesh.await_outcome(1), Err(ErrorCode::TimedOut));
    mesh.begin_on(1, end);
    mesh.crash(2);
    assert_eq!(mesh.await_outcome(1), Err(ErrorCode::Indeterminate));
}

#[test]
fn a_member_ends_its_site_before_it_leaves_and_stays_until_others_know_of_its_removal() {
    let mut mesh = Mesh::with_leeds();
    mesh.begin_on(2, json!({"request": "leave"}));
    mesh.until(|mesh| mesh.view(1).roster().member(id(2)).is_none());
    assert!(mesh.view(1).roster().sites().is_empty());
    assert_eq!(mesh.view(2).removed(), None);
    assert_eq!(mesh.member(2).replies, []);
    mesh.member(2).handle(Event::Removed { notice: "m2 is gone".to_owned() });
    assert_eq!(mesh.await_outcome(2), Ok(()));
}

#[test]
fn a_waiting_command_takes_other_locks_if_its_needs_change() {
    let mut mesh = Mesh::with_leeds();
    mesh.intercepts = Some(|message| matches!(message, Message::SharedLock(_)));
    mesh.begin_on(1, set("n1", "custom.list,=a"));
    mesh.pass(TICK);
    assert_eq!(mesh.locks_of(1), "for-site.leeds");
    mesh.member(1).core.cx.incompatible.insert(id(3), "an older release".to_owned());
    mesh.member(1).is_planner_stalled = true;
    mesh.intercepts = None;
    mesh.until(|mesh| !mesh.running[&1].unplanned.is_empty());
    assert_eq!(mesh.locks_of(1), "for-site.leeds nodes");
}
