//! Tests what a manager stores during a BMC password change, with a script in the place of `bmc password`.

use std::fs;

use serde_json::{Value, json};

use crate::support::commands::words;
use crate::support::scripts::script;
use crate::support::test_member::{COLLECTIVE, PATIENCE, Plan, TestMember, wait_until};

const LOAD: &str = r#"step '{"step":"load"}'"#;
const STORE: &str = r#"step '{"step":"store","password":"hush-new"}'"#;
const COMMIT: &str = r#"step '{"step":"commit","password":"hush-new"}'"#;
const DISCARD: &str = r#"step '{"step":"discard"}'"#;
const NEXT: &str = "secret.hardwaremanagementnextpassword";
const PENDING: &str = "hardwaremanagement.passwordpending";

/// Starts a member on which n1 and n2 share an account. n3 has another account on their BMC, and n4 and n5 have other
/// BMCs.
fn shared_bmc() -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    fs::create_dir(member.home().join("bin")).expect("our directory");
    // The daemon completes pending changes by itself, with `finish`.
    let body = format!(
        r#"[ "$2" = finish ] && exit 1
        cd {dir}
        step() {{ printf '%s\n' "$1"; read -r response; printf '%s\n' "$response" >>responses; }}
        collective() {{ {COLLECTIVE} -s {socket} "$@" >&2 </dev/null; }}
        . ./steps"#,
        dir = member.in_clear("").display(),
        socket = member.socket().display(),
    );
    script(&member.home().join("bin/bmc"), &body);
    for line in [
        "group define sled bmc=192.0.2.1 hardwaremanagement.deviceid={n1} bmcuser=admin bmcpass=hush-old",
        "node define n[1-5] groups=sled",
        "attrib n2 bmc=192.0.2.1:443",
        "attrib n3 bmcuser=operator bmcpass=hush-other",
        "attrib n4 hardwaremanagement.port=9004",
        "attrib n5 bmc=192.0.2.5",
        "wait --managed",
    ] {
        member.ok(&words(line));
    }
    member
}

/// Runs these lines as the password change of a node, and returns the responses to its steps.
fn change(member: &TestMember, node: &str, lines: &[&str]) -> Vec<Value> {
    let (steps, responses) = (member.in_clear("steps"), member.in_clear("responses"));
    fs::write(&steps, lines.join("\n")).expect("our directory");
    wait_until("the change runs", PATIENCE, || member.run(&["run", node, "bmcpassword"]).code == 0);
    let text = fs::read_to_string(&responses).expect("the script has run");
    [steps, responses].into_iter().for_each(|file| fs::remove_file(file).expect("our directory"));
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Returns an attribute of n1 to n5 in clear text, without the prefix of secrets. `-` stands for none.
fn revealed(member: &TestMember, attribute: &str) -> String {
    let found = member.json(&["attrib", "n[1-5]", attribute, "--reveal"]);
    let value = |node: &Value| {
        let value = node["attributes"].as_object().and_then(|all| all.values().next()?["value"].as_str());
        value.unwrap_or("-").trim_start_matches("hush-").to_owned()
    };
    Vec::from_iter(found["nodes"].as_array().expect("nodes").iter().map(value)).join(" ")
}

fn is_refused(response: &Value) -> bool {
    response["error"].is_string()
}

#[test]
fn a_password_change_affects_exactly_the_nodes_with_the_same_bmc_and_account() {
    let member = shared_bmc();
    let stored = || ["bmcpass", NEXT, PENDING].map(|attribute| revealed(&member, attribute));
    assert!(is_refused(&change(&member, "n2", &[LOAD])[0]), "n1 leads");
    assert_eq!(change(&member, "n3", &[LOAD])[0]["password"], "hush-other");

    let responses = change(&member, "n1", &[LOAD, STORE]);
    assert_eq!(responses, [json!({"password": "hush-old", "pending": null, "requested": null}), json!({})]);
    assert_eq!(stored(), ["old old other old old", "new new - - -", "true - - - -"]);
    assert_eq!(change(&member, "n3", &[LOAD])[0]["pending"], Value::Null);

    assert_eq!(change(&member, "n1", &[LOAD, DISCARD])[0]["pending"], "hush-new");
    assert_eq!(stored(), ["old old other old old", "- - - - -", "- - - - -"]);

    change(&member, "n1", &[LOAD, STORE, COMMIT]);
    assert_eq!(stored(), ["new new other old old", "- - - - -", "- - - - -"]);
    assert_eq!(change(&member, "n1", &[LOAD, STORE])[1], json!({}), "the next change loads the time of this one");
}

#[test]
fn an_unfinished_change_is_found_after_the_nodes_of_the_account_have_changed() {
    let member = shared_bmc();
    change(&member, "n1", &[LOAD, STORE]);
    member.ok(&words("node define n0 groups=sled"));
    member.ok(&words("wait --managed"));
    assert!(is_refused(&change(&member, "n0", &[LOAD])[0]), "the node with the unfinished change leads");
    member.ok(&words("node remove n1"));
    assert_eq!(change(&member, "n0", &[LOAD])[0]["pending"], "hush-new");
}

#[test]
fn a_change_that_another_one_has_overtaken_writes_nothing() {
    let member = shared_bmc();
    let overtake = |nodes: &str, year: u32| {
        format!(
            "collective attrib {nodes} bmcpass=hush-{year} \
             hardwaremanagement.passwordchanged={year}-01-01T00:00:00.000Z"
        )
    };
    let later_change = format!("collective attrib n[1-2] {NEXT}=hush-later");
    let responses = change(&member, "n1", &[LOAD, &overtake("n[1-2]", 2030), &later_change, STORE, COMMIT, DISCARD]);
    assert!(responses[1..].iter().all(is_refused), "{responses:?}");
    assert_eq!(
        [revealed(&member, "bmcpass"), revealed(&member, NEXT)],
        ["2030 2030 other old old", "later later - - -"]
    );

    // The lead gets the pending password first, and keeps it until all other nodes have the new one.
    assert!(is_refused(&change(&member, "n1", &[LOAD, &overtake("n1", 2031), STORE])[1]));
    assert_eq!(revealed(&member, NEXT), "later later - - -");
    let responses = change(&member, "n1", &[LOAD, STORE, &overtake("n2", 2032), COMMIT, DISCARD]);
    assert!(responses[2..].iter().all(is_refused), "{responses:?}");
    assert_eq!([revealed(&member, "bmcpass"), revealed(&member, PENDING)], ["2031 2032 other old old", "true - - - -"]);
}
