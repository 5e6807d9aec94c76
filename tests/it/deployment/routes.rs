//! Runs one table of refusals and defaults through the command line, the request API and `/v1/jobs`. Each route must
//! have the same effect on the machines.

use serde_json::{Value, json};

use super::images::Rack;
use super::*;
use crate::operations::jobs::last_job;

#[derive(Clone, Copy, Debug)]
enum Route {
    Cli,
    /// The request `submit-job`.
    Request,
    /// `POST /v1/jobs`.
    Resource,
    /// The request `preview` of a submission.
    Preview,
    /// The request `deploy` or `run`, which names no job.
    Direct,
}

use Route::{Cli, Direct, Preview, Request, Resource};

/// Deployments to n1 and n2 that are refused: the attribute of n2, the profile, the exit code, and a part of the cause.
const REFUSALS: [(&str, &str, i64, &str); 10] = [
    ("custom.root=", "live", 65, "undefined"),
    ("location.rack=", "compute", 65, "motd"),
    ("custom.nodesecret.token=", "compute", 65, "token"),
    ("deployment.secureboot=true", "live", 65, "boot.grub"),
    ("deployment.encryptboot=tpm2", "tiny", 65, "would not encrypt"),
    ("deployment.useinsecureprotocols=never", "live", 65, "plain HTTP"),
    ("id.architecture=aarch64", "compute", 65, "not the architecture of n2"),
    ("deployment.storage=sda,sda", "compute/disk", 65, "two different"),
    ("deployment.lock=locked", "tiny", 107, "locked"),
    ("info.note=any", "live/wipe", 64, "cannot erase disks"),
];

/// An operation in the form of each route.
struct Forms {
    command: String,
    job: Value,
    direct: Value,
}

impl Forms {
    fn deployment(profile: &str) -> Self {
        Self {
            command: format!("deploy n[1-2] {}", profile.replace('/', " --")),
            job: json!({ "nodes": "n[1-2]", "deploy": { "profile": profile } }),
            direct: json!({ "request": "deploy", "nodes": "n[1-2]", "profile": profile }),
        }
    }

    fn action(action: &str, argument: &str) -> Self {
        Self {
            command: format!("run n[1-2] {action} {argument}"),
            job: json!({ "nodes": "n[1-2]", "run": { "action": action, "arguments": [argument] } }),
            direct: json!({ "request": "run", "nodes": "n[1-2]", "action": action, "arguments": [argument] }),
        }
    }

    /// Returns the exit code that the response stands for, and its text.
    fn send(&self, member: &TestMember, route: Route) -> (i64, String) {
        let submission = json!({ "request": "submit-job", "job": self.job });
        let mut response = match route {
            Cli => {
                let output = member.run(&self.command.split(' ').collect::<Vec<_>>());
                return (output.code.into(), output.stdout + &output.stderr);
            }
            Request => request(member, &submission),
            Resource => post(clean("curl"), &member.socket(), "/v1/jobs", &self.job),
            Preview => request(member, &json!({ "request": "preview", "question": submission })),
            Direct => request(member, &self.direct),
        };
        // It repeats the notes and warnings.
        response["note_details"].take();
        (response["error"]["exit"].as_i64().unwrap_or(0), response.to_string())
    }
}

pub(super) fn post(mut curl: Command, socket: &Path, path: &str, body: &Value) -> Value {
    curl.args(["-s", "--noproxy", "*", &format!("http://localhost{path}"), "--unix-socket"]).arg(socket);
    serde_json::from_str(&run(curl.args(["--data-binary", &body.to_string()])).good()).expect("JSON")
}

pub(super) fn request(member: &TestMember, body: &Value) -> Value {
    post(clean("curl"), &member.socket(), "/v1/requests", body)
}

/// Adds the diskless profile `live`, which needs the attribute `custom.root`.
fn add_live(member: &TestMember) {
    member.ok(&["os", "add", &write_profile(member, "live", "diskless", "#!ipxe\nLIVE {{ node.custom.root }}\n")]);
    ok(member, "attrib n[1-2] custom.root=/dev/nfs");
}

fn job_ids(member: &TestMember) -> BTreeSet<String> {
    ok(member, "jobs list -o names").lines().map(str::to_owned).collect()
}

/// Sends an operation, which must start one job. Returns the ID of that job, and the text of the response.
#[track_caller]
fn start_job(member: &TestMember, forms: &Forms, route: Route) -> (String, String) {
    let before = job_ids(member);
    let (_, text) = forms.send(member, route);
    let mut started = &job_ids(member) - &before;
    assert_eq!(started.len(), 1, "{route:?}: {text}");
    (started.pop_first().expect("one job"), text)
}

#[test]
fn every_route_refuses_a_deployment_that_a_node_could_not_boot() {
    let Some(Rack { member, service, machines }) = Rack::start() else { return };
    let member = &member;
    add_live(member);
    for (assignment, profile, code, cause) in REFUSALS {
        ok(member, &format!("attrib n2 {assignment}"));
        for route in [Cli, Request, Resource, Preview, Direct] {
            let (found, text) = Forms::deployment(profile).send(member, route);
            assert!(found == code && text.contains(cause), "{assignment} by {route:?}: {found} {text}");
        }
        ok(member, "attrib undo n2 -y");
    }
    assert_eq!(machines.calls(), [""; 0]);
    assert_eq!(member.json(&["deploy"])["nodes"], json!([]), "no node is armed");

    let live = Forms::deployment("live");
    for route in [Cli, Request, Resource] {
        assert_eq!(outcome(member, &start_job(member, &live, route).0), "done: done done", "{route:?}");
    }
    let calls = machines.calls();
    assert_eq!(calls.iter().filter(|call| call.ends_with("power boot")).count(), 6);

    drop(service);
    for route in [Cli, Request, Resource, Preview] {
        assert_eq!(live.send(member, route).0, 75, "{route:?}");
    }
    assert_eq!(live.send(member, Direct).0, 0, "arming alone needs no boot service");
    assert_eq!(machines.calls(), calls);
}

#[test]
fn every_route_stops_bad_firmware_at_a_canary() {
    test_support::require!("curl");
    let (member, machines) = crate::operations::jobs::one_member();
    let bin = member.home().join("bin");
    fs::rename(bin.join("bmc"), bin.join("machine")).expect("our directory");
    script(&bin.join("collective"), &format!("exec {}/machine update", bin.display()));
    // The job asks `bmc` only whether a node needs the update.
    let comparison = json!({ "conformance": "differs", "activation": "unneeded", "checkpoint": "" });
    script(&bin.join("bmc"), &format!(r"printf '\036%s\n' '{comparison}'"));
    machines.set("fail n1 update");
    let update = Forms::action("firmware-install", "http://127.0.0.1/bad.bin");
    for route in [Cli, Request, Resource, Direct] {
        let (id, text) = start_job(&member, &update, route);
        match route {
            Cli => assert!(text.contains(&format!("jobs retry {id}")), "{text}"),
            Direct => assert!(text.contains(&format!("jobs show {id}")), "{text}"),
            _ => {}
        }
        assert_eq!(outcome(&member, &id), "paused: failed waiting", "{route:?}");
        let spec = &member.json(&["jobs", "show", &id])["jobs"][0]["spec"];
        assert_eq!([&spec["canary"], &spec["at_once"], &spec["max_failures"]], [1, 16, 1], "{route:?}");
        member.ok(&["jobs", "cancel", &id]);
    }
    let updates: Vec<_> = machines.calls().into_iter().filter(|call| call.ends_with(" update")).collect();
    assert_eq!(updates, ["n1 update"; 4]);
}

#[test]
fn the_request_run_reboots_cleanly_and_returns_the_results_of_its_job() {
    test_support::require!("curl");
    let (member, machines) = crate::operations::jobs::one_member();
    let (id, text) = start_job(&member, &Forms::action("power", "reboot"), Direct);
    let ran: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!([&ran["results"][0]["output"][0], &ran["results"][1]["output"][0]], ["rebooted"; 2], "{ran}");
    assert_eq!(outcome(&member, &id), "done: done done");
    let calls: Vec<_> = machines.calls().into_iter().filter(|call| call.starts_with("n1 power")).collect();
    assert_eq!(calls, ["n1 power shutdown", "n1 power on"]);
}

#[test]
fn every_route_runs_a_power_cycle_as_a_job() {
    test_support::require!("curl");
    let (member, machines) = crate::operations::jobs::one_member();
    let mut cycle = Forms::action("power", "cycle");
    for route in [Cli, Request, Resource, Direct] {
        assert_eq!(outcome(&member, &start_job(&member, &cycle, route).0), "done: done done", "{route:?}");
    }
    cycle.direct["number"] = json!(7);
    cycle.send(&member, Direct);
    cycle.direct["number"] = json!(null);
    cycle.direct["part_of"] = json!("n1");
    cycle.send(&member, Direct);
    assert_eq!(job_ids(&member).len(), 4, "the step of an action gets no job");
    assert_eq!(machines.calls().iter().filter(|call| *call == "n1 power cycle").count(), 6);
}

#[test]
fn every_route_refuses_to_pace_a_reboot_in_the_command_of_one_node() {
    test_support::require!("curl");
    let (member, _machines) = crate::operations::jobs::one_member();
    ok(&member, "attrib n[1-2] custom.command=true");
    for (command, code) in [("reboot", 64), ("uptime", 0)] {
        ok(&member, &format!("attrib n2 custom.command={command}"));
        let run = json!({ "action": "shell", "arguments": ["root", "true"] });
        let forms = Forms {
            command: "shell --at-once 1 n[1-2] {custom.command}".to_owned(),
            job: json!({ "nodes": "n[1-2]", "run": run, "at_once": 1, "node_arguments": { "n2": ["root", command] } }),
            direct: Value::Null,
        };
        for route in [Cli, Request, Resource, Preview] {
            let (found, text) = forms.send(&member, route);
            assert_eq!(found, code, "{command} by {route:?}: {text}");
        }
    }
}

/// Makes the BMC of n1 report that it needs a change, and those of the other nodes that they conform. Firmware updates
/// appear as the call `update`.
fn let_n1_differ(member: &TestMember) {
    let bin = member.home().join("bin");
    let machine = bin.join("machine");
    fs::rename(bin.join("bmc"), &machine).expect("our directory");
    let machine = machine.display();
    script(&bin.join("collective"), &format!("exec {machine} update"));
    let [differs, conforms] = [("differs", "reboot"), ("conforms", "unneeded")].map(
        |(conformance, activation)| json!({ "conformance": conformance, "activation": activation, "checkpoint": "" }),
    );
    let program = format!(
        r"case $COLLECTIVE_NODE:$COLLECTIVE_ACTION in
        n1:*-compare) printf '\036%s\n' '{differs}' ;;
        *-compare) printf '\036%s\n' '{conforms}' ;;
        *-drift) [ $COLLECTIVE_NODE != n1 ] ;;
        *) exec {machine} $* ;;
        esac"
    );
    script(&bin.join("bmc"), &program);
}

#[test]
fn every_route_reboots_only_the_nodes_whose_bios_settings_differ() {
    test_support::require!("curl");
    let (member, machines) = crate::operations::jobs::one_member();
    let_n1_differ(&member);
    let apply = Forms { command: "bios n[1-2] --apply".to_owned(), ..Forms::action("bios-apply", "reboot") };
    for route in [Cli, Request, Resource, Direct] {
        let (id, text) = start_job(&member, &apply, route);
        assert!(outcome(&member, &id).starts_with("done: "), "{route:?}: {text}");
    }
    let mut calls = machines.calls();
    calls.retain(|call| call.starts_with("n2") || call.ends_with("shutdown"));
    assert_eq!(calls, ["n1 power shutdown"; 4]);
}

#[test]
fn the_step_of_an_action_passes_a_job_but_not_its_firmware_update() {
    test_support::require!("curl");
    let (member, machines) = crate::operations::jobs::one_member();
    let_n1_differ(&member);
    machines.set("hold n1 before");
    machines.set("hold n1 update");
    ok(&member, "run --detach --before before n1 firmware-install http://127.0.0.1/good.bin");
    let step = json!({ "request": "run", "nodes": "n1", "action": "power", "arguments": ["reset"], "part_of": "n1" });
    machines.wait_for("n1 before");
    assert_eq!(request(&member, &step)["results"][0]["status"], 0);
    machines.clear("hold n1 before");
    machines.wait_for("n1 update");
    assert_eq!(request(&member, &step)["results"][0]["error"]["exit"], 107);
    assert_eq!(machines.calls(), ["n1 before", "n1 power reset", "n1 update"]);
    machines.clear("hold n1 update");
}

#[test]
fn the_command_and_the_request_give_the_same_warnings() {
    test_support::require!("curl");
    let (member, _service, _machines) = one_member_with_machines();
    ok(&member, "deploy n1 tiny --prepare");
    ok(&member, "reserve n1 --for 1h repair");
    ok(&member, "attrib n[1-2] id.serial=old{n1}");
    member.ok(&["attrib", "n1", "pubkeys.ssh=ssh-ed25519 AAAA"]);
    for (node, warnings) in [("n1", 1), ("n2", 0)] {
        let job = json!({ "nodes": node, "run": { "action": "power", "arguments": ["reset"] } });
        let table = [
            (
                format!("power {node} reset"),
                json!({ "request": "run", "nodes": node, "action": "power", "arguments": ["reset"] }),
                "a deployment is armed",
            ),
            (
                format!("-q power {node} cycle"),
                json!({ "request": "run", "nodes": node, "action": "power", "arguments": ["cycle"] }),
                "a deployment is armed",
            ),
            (
                format!("power {node} reset --at-once 1 --dry-run"),
                json!({ "request": "preview", "question": { "request": "submit-job", "job": job } }),
                "a deployment is armed",
            ),
            (
                format!("attrib {node} id.serial=new --dry-run"),
                json!({ "request": "set-attributes", "target": { "nodes": node }, "assignments": ["id.serial=new"] }),
                "but keeps pubkeys.ssh",
            ),
            (
                format!("node remove {node} --dry-run"),
                json!({ "request": "remove-nodes", "nodes": node, "dry_run": true }),
                "ends the reservation",
            ),
        ];
        for (command, direct, warning) in table {
            let forms = Forms { command, job: Value::Null, direct };
            for route in [Cli, Direct] {
                let (code, text) = forms.send(&member, route);
                assert_eq!((code, text.matches(warning).count()), (0, warnings), "{route:?}: {text}");
            }
        }
    }
    let replaced = member.run(&["node", "replace", "n1", "id.serial=third", "--no-inventory"]);
    assert!(replaced.code == 0 && !replaced.stderr.contains("but keeps"), "{replaced:?}");
}

#[test]
fn every_client_learns_which_nodes_a_drain_leaves_without_a_manager() {
    test_support::require!("curl");
    let (members, _machines) = crate::operations::jobs::three_members();
    let drain = |name| json!({ "request": "drain", "member": name, "drain": true });
    assert_eq!(request(&members[0], &drain("mgt2"))["notes"], json!([]));
    let note = "3 nodes get no manager because mgt2 is draining";
    let preview = request(&members[0], &json!({ "request": "preview", "question": drain("mgt3") }));
    assert!(preview["notes"].to_string().contains(note), "{preview}");
    assert_eq!(members[0].run(&["drain", "mgt3"]).stderr.matches(note).count(), 1);
}

#[test]
fn no_client_deletes_the_old_authority_before_all_nodes_have_the_new_one() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let clear = |name: &str, yes: bool| {
        let target = json!({ "group": "everything" });
        let write =
            json!({ "request": "set-attributes", "target": target, "assignments": [], "clear": [name], "yes": yes });
        request(member, &write)
    };
    ok(member, "deploy n1 compute");
    rack.boot(1);
    // The record of the first rotation must not count for the second.
    for _ in 0..2 {
        ok(member, "os ca rotate");
        assert_eq!(clear("secret.old*", false)["error"]["exit"], 107);
        ok(member, "os sync n1");
        assert_eq!(clear("secret.old*", false)["changed"], true);
    }

    ok(member, "os ca rotate");
    ok(member, "attrib n1 --clear pubkeys.ssh");
    assert!(refuses(member, "os ca retire", 107).contains("n1 may trust only"));
    // The command of release 0.6 sends this.
    assert!(clear("secret.oldsshauthority", true)["notes"].to_string().contains("n1 may trust only"));
    assert!(clear("secret.sshauthority", false)["notes"].to_string().contains("members log in to n1"));
}

#[test]
fn the_request_undo_reports_that_it_removes_no_nodes() {
    test_support::require!("curl");
    let (member, _machines) = crate::operations::jobs::one_member();
    let defined = request(&member, &json!({ "request": "define-nodes", "nodes": "y[1-5]" }));
    let undone = request(&member, &json!({ "request": "undo", "change": defined["change"] }));
    assert!(undone["changed"] == false && undone["notes"].to_string().contains("defined 5 nodes"), "{undone}");
}

#[test]
fn a_retry_is_checked_again_and_a_repeated_submission_is_not() {
    test_support::require!("curl");
    let (member, _service, machines) = one_member_with_machines();
    let member = &member;
    add_live(member);
    machines.set("fail n2 bootdev network");
    let submission = json!({ "request": "submit-job", "job": Forms::deployment("live").job, "idempotency_key": "k" });
    request(member, &submission);
    let id = last_job(member);
    assert_eq!(outcome(member, &id), "failed: done failed");
    machines.clear("fail n2 bootdev network");

    ok(member, "attrib n[1-2] -c custom.root");
    assert_eq!(request(member, &submission)["jobs"][0]["id"], id);
    for selection in ["", " n2", " --unknown"] {
        refuses(member, &format!("jobs retry {id}{selection}"), 65);
    }
    assert!(!machines.calls().contains(&"n2 power boot".to_owned()));

    // The node that is done does not count.
    ok(member, "attrib n2 custom.root=/dev/nfs");
    ok(member, &format!("jobs retry {id}"));
    assert_eq!(outcome(member, &id), "done: done done");
}

#[test]
fn the_request_add_profile_refuses_a_version_that_its_nodes_could_not_boot() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("other", &[("issue.j2", "{{ node.custom.issue }}")]);
    let stored = |name| request(member, &json!({ "request": "profile-settings", "profile": name }))["profile"].take();
    let add = |profile: &Value| request(member, &json!({ "request": "add-profile", "profile": profile }));
    ok(member, "attrib n1 deployment.profile=compute");
    let good = stored("compute");
    let mut changed = good.clone();
    for (pointer, value, code) in [
        ("/templates/boot.ipxe", json!("{% if %}"), 65),
        ("/files/linux/sha256", json!("0".repeat(64)), 75),
        ("/files/collective-overlay", stored("other")["files"]["collective-overlay"].take(), 65),
    ] {
        changed = good.clone();
        *changed.pointer_mut(pointer).expect("an image has it") = value;
        assert_eq!(add(&changed)["error"]["exit"], code, "{pointer}");
        assert_eq!(stored("compute"), good);
    }
    ok(member, "attrib n1 custom.issue=welcome");
    assert_eq!(add(&changed)["changed"], true);
}

#[test]
fn the_checks_show_a_tenant_nothing_of_private_files_or_other_nodes() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    member.open_up();
    ok(member, "rights grant 61001 deploy --nodes n1");
    ok(member, "attrib n1 deployment.profile=compute custom.nodesecret.token=");
    let dry_run = |node| json!({ "request": "deploy", "nodes": node, "profile": "compute", "dry_run": true });
    let as_tenant = |node| {
        let mut curl = clean("curl");
        curl.uid(61_001).gid(61_001);
        post(curl, &member.socket().with_file_name("users.sock"), "/v1/requests", &dry_run(node))
    };
    assert!(request(member, &dry_run("n1"))["error"].to_string().contains("token"));
    let response = as_tenant("n1");
    assert!(response["dry_run"] == true && !response.to_string().contains("token"), "{response}");

    ok(member, "attrib n[1-2] -c location.rack");
    assert_eq!(as_tenant("n1")["error"]["exit"], 65);
    assert_eq!(as_tenant("n2")["error"]["exit"], 77);
}

#[test]
fn a_power_cycle_that_its_client_follows_by_number_stays_a_direct_call() {
    test_support::require!("curl");
    let (member, _machines) = crate::operations::jobs::one_member();
    let mut call = Forms::action("power", "cycle").direct;
    call["number"] = json!(7);
    assert_eq!(request(&member, &call)["results"][0]["status"], 0);
    assert!(job_ids(&member).is_empty());
}

#[test]
fn a_repeated_deploy_request_is_checked_again() {
    test_support::require!("curl");
    let (member, _service) = one_member();
    add_live(&member);
    let deploy = || request(&member, &Forms::deployment("live").direct);
    assert_eq!(deploy()["changed"], true);
    ok(&member, "attrib n1 -c custom.root");
    assert_eq!(deploy()["error"]["exit"], 65);
}
