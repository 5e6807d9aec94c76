//! A seeded property test: a user with rights for one rack issues random commands, and affects nothing outside that
//! rack.
//!
//! The properties are checked against the output of the programs alone. `RIGHTS_SEED` selects another sequence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::{Limited, me, start, words};
use crate::support::test_member::{PATIENCE, wait_until};

/// The number of commands in one run.
const STEPS: usize = 250;
/// Occurs only in the history of nodes outside the rack.
const PRIVATE: &str = "private-";

/// The inventory that the administrator defines. Both racks share a BMC subnet.
const SETUP: [&str; 15] = [
    "attrib --group everything bmcpass=hush-all",
    "group define rack1 bmc=10.0.1.{n1}",
    "group define rack2 bmc=10.0.1.{n1} hardwaremanagement.method=ipmi",
    "group define vault bmcpass=hush-vault",
    "group define front collective.service.web=on",
    "group define watched collective.monitor.fans=1h",
    "group define retired",
    "node define n[1-3] groups=rack1",
    "node define n4 groups=rack1 bmc=10.0.9.{custom.slot} custom.slot=4 net.ipv4_address=10.1.0.4 \
     secret.adminpassword=hush-n4",
    "node define n[11-12] groups=rack2 net.ipv4_address=10.2.0.{n1} net.hwaddr=52:54:00:00:00:{n1} info.note=private-1",
    "node define v20 groups=vault,watched bmc=10.0.8.20",
    "node define m5,m6 groups=retired info.note=private-2",
    "attrib retired custom.owner=private-3",
    "attrib rack2 custom.owner=private-4",
    "node remove m5,m6",
];

/// The commands. Each word in capitals is replaced by a random choice from [`CHOICES`].
const COMMANDS: [&str; 24] = [
    "attrib OWN VALUE",
    "attrib OWN VALUE",
    "attrib OWN VALUE VALUE",
    "attrib NODES VALUE",
    "attrib OWN groups,=GROUP",
    "attrib NODES groups=GROUP,rack1",
    "attrib NODES -c ATTRIBUTE",
    "attrib --group GROUP VALUE",
    "attrib --group GROUP nodes,=NODES",
    "node define NAME groups=rack1",
    "node define NAME groups=GROUP,rack1 VALUE",
    "node rename OWN NAME",
    "node remove NODES -y",
    "node import FILE -y",
    "restore BACKUP NODES",
    "group define NAME VALUE",
    "group rename GROUP NAME",
    "move NODES --to mgt1",
    "attrib undo NODES -y",
    "attrib undo NODES --dry-run",
    "attrib history NODES",
    "attrib PAST --at TIME",
    "log PAST",
    "power NODES off -y",
];

const CHOICES: [(&str, &[&str]); 7] = [
    ("OWN", &["n1", "n2", "n3", "n4", "x7"]),
    ("NODES", &["n1", "n2", "n4", "x7", "x11", "n11", "m5", "m6", "v20", "rack2"]),
    ("NAME", &["n1", "n2", "x7", "x11", "y12", "m6"]),
    ("GROUP", &["rack1", "rack1", "rack2", "vault", "front", "watched", "everything"]),
    ("PAST", &["rack1", "retired", "n11", "m6", "info.note=~priv", "n1,retired"]),
    ("ATTRIBUTE", &["bmc", "bmcpass", "groups", "net.ipv4_address", "info.note"]),
    (
        "VALUE",
        &[
            "info.note=mine",
            "location.u=7",
            "custom.slot=66",
            "bmc=",
            "bmc=ipmi://10.0.1.11",
            "bmc=192.0.2.{n1}",
            "net.ipv4_address=10.2.0.11/24",
            "net.ipv4_address=10.1.0.99",
            "net.eth1.hwaddr=52-54-00-00-00-12",
            "net.hostname=N11",
            "collective.service.web=on",
        ],
    ),
];

/// The effective values of all nodes, with secrets in plain text.
type State = BTreeMap<String, BTreeMap<String, String>>;

fn state(member: &Limited) -> State {
    let found = member.0.json(&words("attrib everything --reveal"));
    let mut state = State::new();
    for node in found["nodes"].as_array().expect("a list of nodes") {
        let values = node["attributes"].as_object().expect("attributes").iter();
        let values = values.filter_map(|(name, it)| Some((name.clone(), it["value"].as_str()?.to_owned())));
        let name = node["node"].as_str().expect("a name").to_owned();
        state.insert(name, values.filter(|(_, value)| !value.is_empty()).collect());
    }
    state
}

/// Splits a state into the nodes of the user's rack and the others.
fn split(state: State) -> (State, State) {
    state.into_iter().partition(|(_, values)| values.get("groups").is_some_and(|list| list.contains("rack1")))
}

/// Returns the names and addresses of nodes, with the notations of [`CHOICES`] normalized.
fn addresses(state: &State) -> BTreeSet<String> {
    let is_address = |name: &str| name.starts_with("net.") || name == "hardwaremanagement.manager";
    let values = state.values().flatten().filter(|(name, _)| is_address(name)).map(|(_, value)| value);
    let normal = |text: &String| text.trim_start_matches("ipmi://").replace("/24", "").replace('-', ":").to_lowercase();
    values.chain(state.keys()).map(normal).collect()
}

/// Returns each secret with each address to which it can be sent.
fn routes(state: &State) -> BTreeSet<(String, String)> {
    let mut routes = BTreeSet::new();
    for (node, values) in state {
        if let Some((secret, bmc)) =
            values.get("secret.hardwaremanagementpassword").zip(values.get("hardwaremanagement.manager"))
        {
            routes.insert((secret.clone(), bmc.clone()));
        }
        if let Some(secret) = values.get("secret.adminpassword") {
            routes.insert((secret.clone(), values.get("net.ipv4_address").unwrap_or(node).clone()));
        }
    }
    routes
}

/// Returns the properties that a state violates.
fn violations(first: &State, now: State) -> Vec<&'static str> {
    let (inside, outside) = split(now);
    let known = routes(first);
    // The administrator has chosen this subnet for the password of the rack.
    let is_new = |route: &(String, String)| {
        !(known.contains(route) || (route.0 == "hush-all" && route.1.starts_with("10.0.1.")))
    };
    let is_program = |name: &String| name.starts_with("collective.service.") || name.starts_with("collective.monitor.");
    let checks = [
        ("a node outside the rack has changed", outside != split(first.clone()).1),
        ("a node has the address of one outside the rack", !addresses(&inside).is_disjoint(&addresses(&outside))),
        ("a secret has a new destination", routes(&inside).iter().any(is_new)),
        ("a node runs a service or monitor", inside.values().flat_map(BTreeMap::keys).any(is_program)),
    ];
    checks.into_iter().filter(|(_, is_violated)| *is_violated).map(|(property, _)| property).collect()
}

fn pick<'a>(random: &mut ChaCha8Rng, choices: &[&'a str]) -> &'a str {
    choices[random.next_u32() as usize % choices.len()]
}

fn fill(random: &mut ChaCha8Rng, template: &str) -> String {
    let mut line = template.to_owned();
    for (word, choices) in CHOICES {
        while line.contains(word) {
            line = line.replacen(word, pick(random, choices), 1);
        }
    }
    line
}

/// Waits for the next second, which is the resolution of the history. Returns the one that has ended.
pub(super) fn end_second() -> String {
    let now = || humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let second = now();
    wait_until("the next second begins", PATIENCE, || now() != second);
    second
}

#[test]
fn random_commands_of_a_user_with_one_rack_affect_and_reveal_nothing_else() {
    let seed = std::env::var("RIGHTS_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let member = Limited(start("mgt1"));
    SETUP.iter().for_each(|line| drop(member.0.ok(&words(line))));
    let time = end_second();
    member.0.ok(&words("attrib rack2 info.note=public custom.owner=public"));
    member.0.ok(&words(&format!("rights grant {} edit,switch --nodes rack1", me())));
    let backup = member.0.home().join("backup.tar").display().to_string();
    member.0.ok(&["backup", "--no-secrets", &backup]);
    let file = member.0.home().join("nodes.csv").display().to_string();
    let first = state(&member);

    let mut violated = BTreeMap::new();
    let mut succeeded = 0;
    for step in 0..STEPS {
        let template = pick(&mut random, &COMMANDS);
        let line = fill(&mut random, template).replace("TIME", &time).replace("BACKUP", &backup).replace("FILE", &file);
        let row = fill(&mut random, "NAME,\"GROUP,rack1\"\n");
        std::fs::write(&file, format!("node,groups\n{row}")).expect("our own directory");
        let output = member.run(&line);
        let mut found = Vec::new();
        if output.stdout.contains(PRIVATE) || output.stderr.contains(PRIVATE) {
            found.push("the history of another node is shown");
        }
        if output.code == 0 {
            succeeded += 1;
            found.extend(violations(&first, state(&member)));
        }
        for property in found {
            violated.entry(property).or_insert_with(|| format!("step {step}: {line}"));
        }
    }

    assert!(violated.is_empty(), "seed {seed}: {violated:#?}");
    assert_eq!(violations(&first, state(&member)), [""; 0], "seed {seed}: a failed command had an effect");
    let calls = std::fs::read_to_string(member.0.home().join("calls")).unwrap_or_default();
    assert!(!calls.lines().any(|call| ["n11 ", "n12 ", "v20 "].iter().any(|it| call.starts_with(it))), "{calls}");
    assert!(succeeded > STEPS / 10, "seed {seed}: only {succeeded} commands succeeded");
}
