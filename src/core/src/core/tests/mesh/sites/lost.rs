//! Tests of lost sites, whose nodes wait, and of the commands that must not put two nodes on one BMC.

use collective_api::LostSite;
use collective_nodes::noderange;
use collective_nodes::schema::{CANDIDATES, MANAGER};

use super::*;

fn add_leeds(members: &str, nodes: &str) -> Value {
    json!({"request": "add-site", "site": "leeds", "members": members, "nodes": nodes})
}

fn end_leeds() -> Value {
    json!({"request": "end-site", "site": "leeds"})
}

impl Mesh {
    /// Like [`Self::with_leeds`], where any member may manage the nodes, and both have the same BMC address.
    fn with_shared_address() -> Self {
        let mut mesh = Self::with_leeds();
        let assignments = [format!("{CANDIDATES}=everything"), "bmc=192.0.2.1".to_owned()];
        let request =
            json!({"request": "set-attributes", "target": {"group": "everything"}, "assignments": assignments});
        assert_eq!(mesh.outcome_on(1, request), Ok(()));
        mesh.until(|mesh| mesh.manager_of("n1").is_some() && mesh.manager_of("n2").is_some());
        mesh
    }

    fn lose_leeds(&mut self) {
        self.crash(2);
        self.until(|mesh| !mesh.view(1).is_live(id(2)));
        assert_eq!(self.outcome_on(1, json!({"request": "end-site", "site": "leeds", "is_gone": true})), Ok(()));
    }

    fn manager_of(&self, node: &str) -> Option<u8> {
        self.running.keys().copied().find(|member| self.view(*member).acting().any(|it| it.as_str() == node))
    }

    fn own_value(&self, node: &str, attribute: &str) -> Option<String> {
        self.view(1).documents().get(&Entity::Node(node.parse().expect("a name")), attribute).map(str::to_owned)
    }

    /// Checks that no member takes a node, and that its attributes alone ensure that, as members of 0.10 need.
    #[track_caller]
    fn assert_waits(&mut self, node: &str) {
        let end = self.elapsed + LEASE * 3;
        self.until(|mesh| mesh.elapsed >= end || mesh.manager_of(node).is_some());
        assert_eq!(self.manager_of(node), None);

        let members = (1..=3).map(name).collect();
        let candidates = self.own_value(node, CANDIDATES).expect("own candidates");
        assert!(noderange::select_members(&candidates, &members).expect("a valid list").members.is_empty());
        assert_eq!(self.own_value(node, MANAGER).as_deref(), Some(""));
    }

    fn has_duplicates(&self) -> bool {
        !self.view(1).address_scan().run().is_empty()
    }
}

#[test]
fn the_nodes_of_a_lost_site_wait_on_its_network_and_get_their_placement_back_with_it() {
    let mut mesh = Mesh::with_shared_address();
    assert_eq!(mesh.outcome_on(1, set("n1", "collective.managercandidates=m1,m3")), Ok(()));
    mesh.lose_leeds();
    mesh.assert_waits("n1");
    assert!(!mesh.has_duplicates());
    let alert = mesh.alert(1, "site-lost").expect("an alert");
    assert_eq!(alert.hint, "Invite m2, then add it again: collective site add leeds --members m2 --nodes 'n[1,9]'");

    // A node that is defined meanwhile is at the site too.
    mesh.define("n9", &["bmc=192.0.2.9"]);
    mesh.assert_waits("n9");

    assert_eq!(mesh.outcome_on(1, add_leeds("m3", "n1,n9")), Ok(()));
    mesh.until(|mesh| [mesh.manager_of("n1"), mesh.manager_of("n9")] == [Some(3); 2]);
    assert_eq!(mesh.own_value("n1", CANDIDATES).as_deref(), Some("m1,m3"));
    assert_eq!([mesh.own_value("n1", MANAGER), mesh.own_value("n9", CANDIDATES)], [None, None]);
    assert_eq!(mesh.alert(1, "site-lost"), None);
}

#[test]
fn only_new_candidates_end_the_wait_of_a_node() {
    let mut mesh = Mesh::with_shared_address();
    mesh.lose_leeds();
    let of_all = |assignment| json!({"request": "set-attributes", "target": {"group": "everything"}, "assignments": [assignment]});
    for (request, expected) in [
        (of_all("collective.managercandidates=m1"), Ok(())),
        (of_all("collective.manager=m1"), Ok(())),
        (json!({"request": "move", "nodes": "n1", "to": "m1"}), Err(ErrorCode::BadData)),
        (
            json!({"request": "set-attributes", "target": {"nodes": "n1"}, "assignments": [], "clear": [MANAGER]}),
            Ok(()),
        ),
        (json!({"request": "remove-nodes", "nodes": "n1", "yes": true}), Ok(())),
        (json!({"request": "define-nodes", "nodes": "n1", "assignments": []}), Ok(())),
        (end_leeds(), Err(ErrorCode::BadData)),
    ] {
        assert_eq!(mesh.outcome_on(1, request.clone()), expected, "{request}");
    }
    mesh.assert_waits("n1");

    assert_eq!(mesh.outcome_on(1, set("n1", "collective.managercandidates=m1")), Ok(()));
    mesh.until(|mesh| mesh.manager_of("n1") == Some(1));
    assert_eq!(mesh.own_value("n1", MANAGER), None);
    assert_eq!(mesh.outcome_on(1, end_leeds()), Ok(()));
    assert_eq!(mesh.alert(1, "site-lost"), None);
    assert_eq!(mesh.outcome_on(1, end_leeds()), Err(ErrorCode::NotFound));
}

#[test]
fn a_node_is_renamed_neither_out_of_a_lost_site_nor_into_it() {
    let mut mesh = Mesh::with_shared_address();
    mesh.lose_leeds();
    let rename = |node, to| json!({"request": "rename-node", "node": node, "to": to});
    for (request, expected) in [
        (rename("n1", "n5"), Err(ErrorCode::BadData)),
        (rename("n2", "n9"), Err(ErrorCode::BadData)),
        (rename("n2", "n3"), Ok(())),
        (rename("n1", "n9"), Ok(())),
    ] {
        assert_eq!(mesh.outcome_on(1, request.clone()), expected, "{request}");
    }
    mesh.assert_waits("n9");

    // A node that no longer waits may leave.
    assert_eq!(mesh.outcome_on(1, set("n9", "collective.managercandidates=m1")), Ok(()));
    assert_eq!(mesh.outcome_on(1, rename("n9", "n5")), Ok(()));
}

#[test]
fn the_nodes_of_a_site_wait_when_its_last_member_is_deleted() {
    let mut mesh = Mesh::with_shared_address();
    assert_eq!(mesh.outcome_on(1, json!({"request": "delete", "member": "m2", "force": true})), Ok(()));
    mesh.crash(2);
    mesh.assert_waits("n1");
    assert!(!mesh.has_duplicates());
}

#[test]
fn the_member_of_a_restored_site_manages_only_nodes_that_name_it_also_after_a_rename() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    mesh.define("n1", &["collective.managercandidates=everything"]);
    let site = json!({"name": "leeds", "members": ["m2"], "nodes": "n[1-2]"}).to_string();
    let key = format!("{}leeds", LostSite::SETTING_PREFIX);
    assert_eq!(mesh.outcome_on(1, json!({"request": "restore-settings", "settings": {key: site}})), Ok(()));
    mesh.until(|mesh| mesh.manager_of("n1").is_none());
    mesh.assert_waits("n1");

    assert_eq!(mesh.outcome_on(1, json!({"request": "rename-member", "member": "m2", "to": "branch"})), Ok(()));
    mesh.define("hq[1-20]", &["collective.managercandidates=everything"]);
    mesh.define("only", &["collective.managercandidates=everything,-m1"]);
    mesh.define("named", &["collective.managercandidates=branch"]);
    mesh.until(|mesh| mesh.managed_by(1) == 20 && mesh.manager_of("named") == Some(2));
    mesh.pass(LEASE);
    assert_eq!(mesh.managed_by(2), 1);
}

#[test]
fn a_site_neither_ends_nor_changes_into_a_duplicate_bmc_address() {
    let mut mesh = Mesh::with_shared_address();
    let change = |nodes| json!({"request": "change-site", "site": "leeds", "nodes": nodes});
    let before = mesh.view(1).roster().version;
    for request in [end_leeds(), change("n9"), change("n[1-2]")] {
        assert_eq!(mesh.outcome_on(1, request.clone()), Err(ErrorCode::BadData), "{request}");
    }
    assert_eq!(mesh.view(1).roster().version, before);
    assert_eq!(mesh.outcome_on(1, change("n1,n8")), Ok(()));

    // A duplicate that exists already is no obstacle.
    mesh.define("n3", &[]);
    assert_eq!(mesh.outcome_on(1, set("n1", "bmc=192.0.2.2")), Ok(()));
    assert_eq!(mesh.outcome_on(1, end_leeds()), Ok(()));
    mesh.until(|mesh| mesh.manager_of("n1").is_some());
    assert_eq!(mesh.own_value("n1", CANDIDATES), None);
}

#[test]
fn a_site_takes_only_names_and_ranges() {
    let mut mesh = Mesh::start(&[Voter, Nonvoting], &[]);
    assert_eq!(mesh.outcome_on(1, json!({"request": "define-groups", "groups": "branch,empty"})), Ok(()));
    mesh.define("n[1-3]", &["groups=branch"]);
    let mut hint_for = |nodes: &str| {
        let request = json!({"request": "add-site", "site": "leeds", "members": "m2", "nodes": nodes, "dry_run": true});
        mesh.begin_on(1, request);
        mesh.until(|mesh| !mesh.running[&1].replies.is_empty());
        match mesh.member(1).replies.remove(0) {
            Response::Error(refused) => Some(refused.error.hint),
            _ => None,
        }
    };
    for nodes in ["branch", "@branch", "everything", "all", "~^n", "groups=branch", "n[1-9]@branch", "n[1-3],-empty"] {
        let hint = hint_for(nodes).unwrap_or_default();
        assert!(hint.ends_with("--nodes 'n[1-3]'"), "{nodes}: {hint}");
    }
    assert!(hint_for("empty").is_some());
    for nodes in ["n1", "n[1-99]", "n1-n9", "n[1-9],-n5,web"] {
        assert_eq!(hint_for(nodes), None, "{nodes}");
    }
}
