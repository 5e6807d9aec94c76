//! Tests of the commands that add, change and end a site, and of writes on both sides of its partition (R20).

use serde_json::{Value, json};

use super::*;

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

    fn outcome_on(&mut self, member: u8, request: Value) -> Result<(), ErrorCode> {
        self.member(member).request_within(serde_json::from_value(request).expect("a request"), 25_000);
        self.until(|mesh| !mesh.running[&member].replies.is_empty());
        self.member(member).last_outcome().map(drop)
    }

    /// Appends to a list, which needs the write locks of the nodes.
    fn append_on(&mut self, member: u8, nodes: &str) -> Result<(), ErrorCode> {
        let assignment = format!("custom.list,=m{member}");
        self.outcome_on(
            member,
            json!({"request": "set-attributes", "target": {"nodes": nodes}, "assignments": [assignment]}),
        )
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
    mesh.blocked.extend([(1, 2), (2, 1), (2, 3), (3, 2)]);
    mesh.muted.insert(2);
    mesh.until(|mesh| mesh.view(2).cx.is_autonomous && !mesh.view(1).is_live(id(2)));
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
