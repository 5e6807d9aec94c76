//! A record of who may send each request, and of what the audit log says about it.
//!
//! After a deliberate change, `UPDATE=1` rewrites `verdicts/expected.txt`. Review its diff.

use std::fmt::Write as _;

use collective_api::revision::JobWrite;
use collective_api::{BOOT_USER, JobSpec, ResourceSelection, TokenOwner, TokenText, internal};
use collective_planner::audit_text;

use super::*;
use crate::deployments::deployable;

/// Every request with only its required keys.
const EXAMPLES: &str = include_str!("../../src/api/src/testdata/requests.jsonl");
/// The requests whose right or audit record depends on their arguments. `OWN` and `OTHER` stand for the IDs of jobs.
const VARIANTS: &str = include_str!("verdicts/variants.jsonl");

/// The rights of each holder. Those with `@` are limited to a rack: n1 is in rack1, and n3 in rack2.
const HOLDERS: [&str; 23] = [
    "look",
    "look@rack1",
    "look@rack2",
    "switch",
    "switch@rack1",
    "switch@rack2",
    "deploy",
    "deploy@rack1",
    "deploy@rack2",
    "edit",
    "edit@rack1",
    "edit@rack2",
    "run:shell",
    "run:shell@rack1",
    "run:shell@rack2",
    "run:console@rack1",
    "run:power@rack1",
    "secrets",
    "members",
    "programs",
    "edit,secrets",
    "deploy,programs",
    "all",
];

/// Grants the rights of all holders, each to a group. Returns the holders as members of those groups.
fn holders(bench: &mut Bench) -> Vec<(&'static str, Person)> {
    let account = |user: &str, groups| Person { user: user.to_owned(), groups, aliases: Vec::new() };
    let mut holders = vec![("none", account("ann", Vec::new())), ("boot-service", account(BOOT_USER, Vec::new()))];
    for (index, holder) in HOLDERS.into_iter().enumerate() {
        bench.prepare(&[&format!("grant group:g{index} {}", holder.replace('@', " "))]);
        holders.push((holder, account("ann", vec![format!("g{index}")])));
    }
    holders
}

/// Returns the requests that only a member sends to itself.
fn internal_requests() -> Vec<(String, Request)> {
    let import = |table: &str, is_check| {
        let mut inventory = Box::new(collective_inventory::parse(FileFormat::Csv, table).expect("an inventory"));
        inventory.is_check = is_check;
        Request::from(internal::ImportParsed { inventory, dry_run: is_check })
    };
    let spec = json!({"nodes": "n1", "run": {"action": "power", "arguments": ["off"]}});
    let job: Box<JobSpec> = serde_json::from_value(spec).expect("a job");
    let selection = ResourceSelection::Nodes { range: None, after: None, limit: 1 };
    let owner = TokenOwner::default();

    let mut requests = vec![
        ("overview", Request::from(internal::Overview)),
        ("resources", Request::from(internal::Resources { selection, effective: false, stale: false })),
        ("catch-up", Request::from(internal::CatchUp)),
        ("parsed import", import("name,custom.a\nn1,b", false)),
        ("parsed import of a secret", import("name,bmcpass\nn1,b", false)),
        ("parsed check", import("name,bmcpass\nn1,b", true)),
        (
            "described job",
            Request::from(internal::SubmitDescribedJob { job, idempotency_key: None, actions: Vec::new() }),
        ),
        (
            "monitor",
            Request::from(internal::Monitor { action: "power".to_owned(), nodes: vec![node("n1")], is_off: false }),
        ),
        ("check-token", Request::from(internal::CheckToken(TokenText("x".to_owned())))),
        (
            "update-token-owner",
            Request::from(internal::UpdateTokenOwner { name: "ci".to_owned(), expires_ms: 1, owner }),
        ),
    ];
    for write in [JobWrite::Arm, JobWrite::Disarm, JobWrite::Reject, JobWrite::Promote] {
        let profile = Some("os".to_owned());
        requests.push((
            "arm",
            Request::from(internal::ArmForJob { nodes: "n1".to_owned(), job: "j1".to_owned(), profile, write }),
        ));
    }
    requests.into_iter().map(|(label, request)| (format!("internal: {label}"), request)).collect()
}

/// Returns a verdict without the rights that the holder has instead, so that holders with equal verdicts share a line.
fn verdict(bench: &Bench, person: &Person, request: &Request) -> String {
    let Err(refusal) = bench.core.view().check_rights(person, request) else { return "allowed".to_owned() };
    let message = refusal.message.split(", but ").next().unwrap_or_default();
    let message = message.split(" only for rack").next().unwrap_or_default();
    format!("{:?}: {message} ({})", refusal.code, refusal.hint).replace(BOOT_USER, "ann")
}

/// Describes how a request is served, what its audit record says, and the verdict for each holder.
fn describe(bench: &Bench, holders: &[(&str, Person)], request: &Request) -> String {
    let mut text = format!(
        "  {}: {:?}, {:?}, dry run {}, {:?}, range {:?}, assignments {:?}\n",
        request.kind(),
        request.needs(),
        request.served_by(),
        request.is_dry_run(),
        request.named(),
        request.noderange(),
        request.assignments(),
    );

    // Only changes and the reading of secrets have audit records.
    let me = MemberName::new("mgt1").expect("a name");
    if request.is_change() || request.kind() == "reveal" {
        for command in [request.kind(), "job pause retry power"] {
            writeln!(text, "  audit of `{command}`: {:?}", audit_text::of(request, &me, command)).expect("a string");
        }
    }

    let mut verdicts = BTreeMap::<String, Vec<&str>>::new();
    for (holder, person) in holders {
        verdicts.entry(verdict(bench, person, request)).or_default().push(holder);
    }
    for (verdict, names) in verdicts {
        let names = if names.len() == holders.len() { "everybody".to_owned() } else { names.join(" ") };
        writeln!(text, "  {verdict}\n    {names}").expect("a string");
    }
    text
}

#[test]
fn each_request_has_the_recorded_verdicts_and_audit_record() {
    let mut bench = deployable();
    let holders = holders(&mut bench);
    bench.prepare(&["grant group:anns switch"]);
    let mut submit = |user: &str, node: &str| {
        let job = json!({"job": {"nodes": node, "run": {"action": "power", "arguments": ["off"]}}});
        bench.ask(user, &format!("submit-job {job}"))["jobs"][0]["id"].as_str().expect("an ID").to_owned()
    };
    let own = submit("ann", "n2");
    let other = submit(ADMIN, "n1");

    let parse = |line: &str| {
        let json = line.replace("OWN", &own).replace("OTHER", &other);
        (line.to_owned(), serde_json::from_str(&json).unwrap_or_else(|error| panic!("{line}: {error}")))
    };
    let mut record = String::new();
    for (label, request) in EXAMPLES.lines().chain(VARIANTS.lines()).map(parse).chain(internal_requests()) {
        writeln!(record, "{label}\n{}", describe(&bench, &holders, &request)).expect("a string");
    }
    let record = record.replace(&own, "OWN").replace(&other, "OTHER");

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/guards/verdicts/expected.txt");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &record).expect("the file can be written");
    }
    let expected = std::fs::read_to_string(path).expect("the record exists");
    for (actual, expected) in record.split("\n\n").zip(expected.split("\n\n")) {
        assert!(actual == expected, "expected:\n{expected}\nactual:\n{actual}");
    }
    assert_eq!(record.len(), expected.len(), "a request was added or removed");
}
