//! Which right each request needs, whom a grant applies to, and what responses hide.

use collective_api::internal;

use super::*;

/// Each user with their grant. A name that ends with 1 has its right for rack1 only.
const USERS: [(&str, &str); 13] = [
    ("nobody", ""),
    ("collective-boot", ""),
    ("look1", "look rack1"),
    ("switch1", "switch rack1"),
    ("deploy1", "deploy rack1"),
    ("edit1", "edit rack1"),
    ("shell1", "run:shell rack1"),
    ("console1", "run:console rack1"),
    ("look", "look"),
    ("edit", "edit"),
    ("secrets", "secrets"),
    ("members", "members"),
    ("programs", "programs"),
];
const ANYONE: &str =
    "nobody collective-boot look1 switch1 deploy1 edit1 shell1 console1 look edit secrets members programs";
/// Every right includes `look`.
const LOOK_AT_RACK1: &str = "look1 switch1 deploy1 edit1 shell1 console1 look edit secrets members programs";
const LOOK_EVERYWHERE: &str = "look edit secrets members programs";
const SWITCH_RACK1: &str = "switch1 deploy1";
const EDIT_RACK1: &str = "edit1 edit";

/// Requests, each with the users who may send it. The right `all` allows every one.
const NEEDS: &[(&str, &str)] = &[
    ("status", ANYONE),
    ("deployments", ANYONE),
    (r#"attributes {"target":{"nodes":"n3"}}"#, ANYONE),
    ("actions", LOOK_AT_RACK1),
    ("voters", LOOK_AT_RACK1),
    ("changing", LOOK_AT_RACK1),
    (r#"ping {"member":"mgt1"}"#, LOOK_AT_RACK1),
    (r#"run-so-far {"number":1}"#, LOOK_AT_RACK1),
    (r#"running {"member":"mgt1"}"#, LOOK_EVERYWHERE),
    ("log", LOOK_EVERYWHERE),
    (r#"log {"nodes":"n1"}"#, LOOK_AT_RACK1),
    (r#"log {"nodes":"n1,n3"}"#, LOOK_EVERYWHERE),
    (r#"log {"nodes":"empty"}"#, LOOK_EVERYWHERE),
    ("history n1", LOOK_AT_RACK1),
    ("history n3", LOOK_EVERYWHERE),
    (r#"history {"target":{"group":"rack1"}}"#, LOOK_AT_RACK1),
    (r#"history {"target":{"group":"rack2"}}"#, LOOK_EVERYWHERE),
    (r#"history {"target":{"group":"empty"}}"#, LOOK_EVERYWHERE),
    (r#"attributes-at {"target":{"nodes":"n3"},"at_ms":1}"#, LOOK_EVERYWHERE),
    // Consoles and actions.
    (r#"console-log {"node":"n1","last":1}"#, LOOK_AT_RACK1),
    (r#"console-log {"node":"n3","last":1}"#, LOOK_EVERYWHERE),
    (r#"console {"node":"n1","viewer":1,"watch":true}"#, LOOK_AT_RACK1),
    (r#"console {"node":"n3","viewer":1,"watch":true}"#, LOOK_EVERYWHERE),
    (r#"console {"node":"n1","viewer":1}"#, "switch1 deploy1 console1"),
    (r#"console {"node":"n3","viewer":1}"#, ""),
    (r#"console {"node":"n1","viewer":1,"watch":true,"take":true}"#, "switch1 deploy1 console1"),
    (r#"console {"node":"n1","viewer":1,"watch":true,"typed":"x"}"#, "switch1 deploy1 console1"),
    (r#"run {"nodes":"","action":"--list"}"#, LOOK_AT_RACK1),
    ("run n1 power", LOOK_AT_RACK1),
    ("run n1 power status", LOOK_AT_RACK1),
    ("run n1,n3 sensors", LOOK_EVERYWHERE),
    ("run n1 power off", SWITCH_RACK1),
    ("run n1 power status off", SWITCH_RACK1),
    ("run n1 setboot network", SWITCH_RACK1),
    ("run n1 eventlog clear", SWITCH_RACK1),
    ("run n1 virtual-media detach", SWITCH_RACK1),
    ("run n1 bmcreset", SWITCH_RACK1),
    ("run n1,n3 power off", ""),
    ("run empty power off", SWITCH_RACK1),
    ("run n1 shell true", "shell1"),
    ("run n3 shell true", ""),
    ("run n1 bmcpassword", ""),
    ("reserve n1", SWITCH_RACK1),
    ("reserve n3", ""),
    ("release n1", SWITCH_RACK1),
    ("release n3", ""),
    // A wrapped request needs the same right.
    ("at invites", "members"),
    ("may reserve n1", SWITCH_RACK1),
    ("preview define n9", EDIT_RACK1),
    // Deployment and discovery.
    ("deploy n1 os", "deploy1"),
    ("deploy n1,n3 os", ""),
    ("cancel n1", "deploy1"),
    ("cancel n3", ""),
    ("add-profile os install script", "programs"),
    ("remove-profile os", "programs"),
    ("boot-settings n1", "collective-boot"),
    ("boot-settings n1 ticket", "collective-boot"),
    ("start n1 ticket", "collective-boot"),
    ("report n1 ticket done", "collective-boot"),
    (r#"lease-address {"hwaddr":[2,0,0,0,0,1],"address":"10.0.0.200"}"#, "collective-boot"),
    (r#"register-boot-networks {"networks":[]}"#, "collective-boot"),
    (r#"register-boot-server {"addresses":[]}"#, "collective-boot"),
    (r#"report-sightings {"sightings":[]}"#, "collective-boot secrets"),
    ("discover", LOOK_AT_RACK1),
    ("sightings", LOOK_AT_RACK1),
    ("scan", "edit"),
    ("forget-sightings", "edit"),
    (r#"adopt {"machines":[{"node":"n1","sighting":{"kind":"pxe"}}]}"#, EDIT_RACK1),
    (r#"adopt {"machines":[{"node":"n1","sighting":{"kind":"pxe"}},{"node":"n1","sighting":{"kind":"ipmi"}}]}"#, ""),
    (r#"adopt {"machines":[{"node":"n1","sighting":{"kind":"redfish"}}]}"#, ""),
    // Tokens and rights.
    ("create-token ci", LOOK_AT_RACK1),
    ("revoke-token ci", LOOK_AT_RACK1),
    ("tokens", LOOK_AT_RACK1),
    ("endpoint", LOOK_AT_RACK1),
    ("grant ops look", ""),
    ("revoke ops look", ""),
    // Nodes and groups.
    ("set n1 custom.a=1", EDIT_RACK1),
    ("set n1,n3 custom.a=1", "edit"),
    ("set-group rack1 custom.a=1", EDIT_RACK1),
    (r#"set-attributes-if {"conditions":[],"target":{"nodes":"n3"},"assignments":["custom.a=1"]}"#, "edit"),
    (r#"set-attributes-if {"conditions":[],"target":{"nodes":"n1"},"assignments":["bmcpass=x"]}"#, ""),
    ("set n1 custom.a=1 bmcpass=x", ""),
    ("set-group rack1 bmcpass=x", ""),
    ("define n9", EDIT_RACK1),
    ("define n9 custom.a=1 bmcpass=x", ""),
    ("define-group g", EDIT_RACK1),
    ("define-group g bmcpass=x", ""),
    ("claim n9", EDIT_RACK1),
    ("claim n9 bmcpass=x", ""),
    ("remove n1", EDIT_RACK1),
    ("remove n3", "edit"),
    ("rename n1 n9", EDIT_RACK1),
    ("rename n3 n9", "edit"),
    ("remove-group rack1", "edit"),
    ("rename-group rack1 row1", "edit"),
    (r#"move {"nodes":"n1","to":"mgt1"}"#, EDIT_RACK1),
    (r#"move {"nodes":"n3","to":"mgt1"}"#, "edit"),
    (r#"hand-over {"nodes":["n1"],"to":"mgt1"}"#, EDIT_RACK1),
    (r#"hand-over {"nodes":["n1","n3"],"to":"mgt1"}"#, "edit"),
    ("plan-undo n1", EDIT_RACK1),
    ("plan-undo n3", "edit"),
    (r#"undo {"change":"x"}"#, EDIT_RACK1),
    (r#"import {"format":"csv","document":""}"#, EDIT_RACK1),
    (r#"restore-settings {"settings":{}}"#, EDIT_RACK1),
    // Rights that no other right includes.
    ("reveal n1", "secrets"),
    ("secret-keys", "secrets"),
    ("documents", "secrets"),
    ("audit-files", "secrets"),
    ("audit-ranges", "secrets"),
    (r#"audit-file {"file":"f"}"#, "secrets"),
    (r#"restore-audit-file {"collective":"c","content":""}"#, ""),
    ("finish-audit-restore", ""),
    ("restore-revisions", ""),
    (r#"set-retention {"history_days":9}"#, "members"),
    (r#"past-changes {"document":0}"#, "secrets"),
    (r#"share-action {"action":"a"}"#, "programs"),
    (r#"share-hook {"hook":"h"}"#, "programs"),
    (r#"invite {"name":"m2","role":"voter","ttl_ms":1,"uses":1}"#, "members"),
    (r#"revoke-invite {"name":"m2"}"#, "members"),
    (r#"join {"token":"t","wait_ms":1}"#, "members"),
    (r#"delete {"member":"m2"}"#, "members"),
    (r#"set-role {"member":"m2","role":"voter"}"#, "members"),
    (r#"set-timing {"profile":"lan"}"#, "members"),
    (r#"add-site {"site":"s","members":"m2","nodes":"n1"}"#, "members"),
    (r#"change-site {"site":"s","nodes":"n1"}"#, "members"),
    (r#"end-site {"site":"s"}"#, "members"),
    (r#"rename-member {"member":"m2","to":"m3"}"#, "members"),
    (r#"set-addresses {"member":"m2","addresses":[]}"#, "members"),
    (r#"drain {"member":"m2","drain":true}"#, "members"),
    (r#"voters {"ideal":3}"#, "members"),
    (r#"voters {"replace_after_ms":3}"#, "members"),
    ("init", "members"),
    ("gencert", "members"),
    ("leave", "members"),
    ("configuration", "members"),
];

#[test]
fn each_request_is_allowed_to_exactly_the_users_with_its_right() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["define-group empty", "grant user:all all"]);
    for (user, grant) in USERS.iter().filter(|(_, grant)| !grant.is_empty()) {
        bench.prepare(&[&format!("grant user:{user} {grant}")]);
    }
    let stored = bench.core.view().stored();
    let mut wrong = Vec::new();
    for (line, expected) in NEEDS {
        let request = request(line);
        let is_allowed = |user: &&str| stored.check_rights(&person(user), &request).is_ok();
        let allowed = Vec::from_iter(USERS.map(|(user, _)| user).into_iter().filter(is_allowed)).join(" ");
        if allowed != *expected || !is_allowed(&"all") {
            wrong.push(format!("{line}: expected [{expected}], got [{allowed}]"));
        }
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

#[test]
fn a_grant_applies_to_its_user_or_group_and_to_nobody_else() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann switch", "grant group:bobs switch", "grant user:cy@example.org switch"]);
    bench.prepare(&["grant group:dan switch", "grant user:eves switch"]);
    for (user, expected) in
        [("ann", OK), ("bob", OK), ("cy", OK), ("anna", DENIED), ("Ann", DENIED), ("dan", DENIED), ("eve", DENIED)]
    {
        bench.expect(user, &[("reserve n1", expected)]);
    }
}

#[test]
fn a_revocation_ends_exactly_the_named_rights_and_noderanges() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit,switch rack1", "grant user:ann edit,switch rack2", "grant user:bob edit"]);
    bench.expect(
        ADMIN,
        &[
            ("grant user:bob edit rack1", EXISTS),
            ("grant user:bob secrets rack1", USAGE),
            ("grant user:bob switch rack9", NOT_FOUND),
            (r#"grant {"to":"user:bob","rights":["switch"],"nodes":"n1\neverything"}"#, USAGE),
            (r#"grant {"to":"user:bob","rights":["switch"],"nodes":" "}"#, USAGE),
            ("revoke user:bob edit rack1", NOT_FOUND),
            ("revoke user:bob edit,switch", NOT_FOUND),
            ("revoke user:ann edit rack1", OK),
        ],
    );
    bench.expect("ann", &[("set n1 custom.a=1", DENIED), ("set n3 custom.a=1", OK), ("reserve n1", OK)]);
    bench.prepare(&["revoke user:ann"]);
    bench.expect("ann", &[("set n3 custom.a=2", DENIED), ("reserve n1", DENIED), ("tokens", DENIED)]);
    bench.expect("bob", &[("set n1 custom.a=2", OK)]);
}

#[test]
fn a_restore_brings_back_no_revoked_right_and_needs_the_right_for_each_setting() {
    let restore = |name: &str, value: &str| format!("restore-settings {}", json!({"settings": {name: value}}));
    let right = restore("!right/user:bob/switch", "everything");
    let profile = restore("!profile/os", r#"{"name":"os","kind":"install","templates":{"boot.ipxe":"x"}}"#);
    let (hook, action) = (restore("!hook/h", "true"), restore("action.a", "command = ['true']"));
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit,members,secrets", "grant user:cy edit,programs"]);
    bench.expect("ann", &[(&right, DENIED), (&hook, DENIED), (&action, DENIED), (&profile, DENIED)]);
    bench.expect("cy", &[(&right, DENIED), (&hook, OK), (&action, OK), (&profile, OK)]);
    bench.prepare(&[&right]);
    bench.expect("bob", &[("reserve n1", OK)]);
    bench.prepare(&["revoke user:bob", &right]);
    bench.expect("bob", &[("reserve n1", DENIED)]);
}

#[test]
fn a_right_covers_nothing_once_a_node_that_it_excludes_is_renamed() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann switch rack1,-n1", "grant user:bob switch n1,n2"]);
    bench.expect("ann", &[("reserve n1", DENIED), ("reserve n2", OK)]);
    bench.prepare(&["rename n1 n9"]);
    bench.expect("ann", &[("reserve n9", DENIED), ("reserve n2", DENIED)]);
    bench.expect("bob", &[("reserve n9", DENIED), ("reserve n2", OK)]);
}

#[test]
fn a_right_for_a_name_does_not_cover_longer_names() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["define-group rack10", "define n10 groups=rack10"]);
    bench.prepare(&["grant user:ann switch n1", "grant user:bob switch rack1"]);
    bench.prepare(&["grant user:cy switch n10", "grant user:dan switch rack10"]);
    for (user, own, other) in [("ann", "n1", "n10"), ("bob", "n1", "n10"), ("cy", "n10", "n1"), ("dan", "n10", "n1")] {
        bench.expect(user, &[(&format!("reserve {own}"), OK), (&format!("reserve {other}"), DENIED)]);
    }
}

#[test]
fn an_import_that_names_a_secret_needs_the_right_even_if_it_changes_nothing() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n1 bmcpass=right", "grant user:ann edit", "grant user:bob edit,secrets"]);
    for (user, table, expected) in [
        ("ann", "node,custom.a\nn1,1\n", OK),
        ("ann", "node,custom.a,bmcpass\nn1,1,right\n", DENIED),
        ("bob", "node,custom.a,bmcpass\nn1,1,right\n", OK),
        ("nobody", "node,custom.a\nn1,1\n", DENIED),
    ] {
        let inventory = Box::new(collective_inventory::parse(FileFormat::Csv, table).expect("an inventory"));
        let refusal = bench.send(user, Request::from(internal::ImportParsed { inventory, dry_run: false })).err();
        assert_eq!(refusal.map(|refusal| refusal.code), expected, "{user}: {table}");
    }
}

#[test]
fn only_users_with_the_right_see_encrypted_secrets_in_the_history_and_in_undo_plans() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n1 bmcpass=first", "grant user:ann edit", "grant user:bob edit,secrets"]);
    let sealed = bench.value("n1", "secret.hardwaremanagementpassword").expect("a secret").to_owned();
    bench.prepare(&["set n1 bmcpass=second"]);
    for line in ["history n1", "plan-undo n1"] {
        assert!(!bench.ask("ann", line).to_string().contains(&sealed), "{line}");
        assert!(bench.ask("bob", line).to_string().contains(&sealed), "{line}");
    }
}

#[test]
fn a_user_of_one_rack_sees_nothing_of_an_earlier_node_of_the_same_name() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit rack1", "grant user:bob look", "set n3 custom.a=private"]);
    let at = format!(r#"attributes-at {{"target":{{"nodes":"n3"}},"at_ms":{}}}"#, bench.now.wall.0 + 1_000);
    bench.now.wall.0 += HOUR_MS;
    bench.prepare(&["remove n3"]);
    bench.now.wall.0 += HOUR_MS;
    bench.prepare(&["define n3 groups=rack1 custom.a=public"]);
    for line in ["history n3", "history n3 custom.a", &at] {
        assert!(!bench.ask("ann", line).to_string().contains("private"), "{line}");
        assert!(bench.ask("bob", line).to_string().contains("private"), "{line}");
    }
    assert!(bench.ask("ann", "history n3 custom.a").to_string().contains("public"));
}

#[test]
fn only_its_owner_releases_a_reservation_unless_that_is_overridden() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann switch", "grant user:bob switch"]);
    bench.expect("ann", &[("reserve n[1-2]", OK)]);
    bench.expect("bob", &[("release n1", NEEDS_FORCE), ("release n1", NEEDS_FORCE), ("release n1 anyway", OK)]);
    bench.expect("ann", &[("release n2", OK)]);
    bench.expect("bob", &[("release n[1-2]", OK)]);
}

#[test]
fn the_settings_of_members_need_only_the_right_members() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann members"]);
    bench.expect("ann", &[(r#"voters {"ideal":3}"#, OK), (r#"drain {"member":"mgt1","drain":true}"#, OK)]);
}
