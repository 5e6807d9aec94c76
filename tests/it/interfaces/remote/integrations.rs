//! Tests the examples that use the HTTPS API, with the programs that they are for.

use super::*;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/examples");

/// A BMC that remembers its power state. That of n3 ignores all commands.
const POWER: &str = r#"file="$(dirname "$0")/../$COLLECTIVE_NODE.power"
case $COLLECTIVE_NODE:$2 in n3:*) ;; *:on) echo on >"$file" ;; *:off | *:shutdown) echo off >"$file" ;; esac
cat "$file" 2>/dev/null || echo on"#;

fn start(rights: &str) -> (Cluster, String) {
    let cluster = Cluster::start(1, Plan::wan);
    script(&cluster.members[0].home().join("bin/bmc"), POWER);
    define_racks(&cluster.members[0]);
    cluster.members[0].ok(&words("attrib n1 net.ipv4_address=127.0.0.1 net.hwaddr=02:00:00:00:00:01"));
    cluster.members[0].ok(&["wait", "--managed"]);
    let token = cluster.token(&format!("tool {rights}"));
    (cluster, token)
}

#[test]
fn ansible_reads_the_inventory() {
    test_support::require!("ansible-inventory");
    let (cluster, token) = start("");
    let mut ansible = cluster.command("ansible-inventory", &token);
    ansible.env("LC_ALL", "C.UTF-8").args(["--list", "-i", &format!("{EXAMPLES}/automation/ansible-inventory")]);
    let inventory: Value = serde_json::from_str(&run(&mut ansible).good()).expect("JSON");
    assert_eq!(inventory["rack2"]["hosts"], serde_json::json!(["n3", "n4"]));
}

#[test]
fn prometheus_discovers_the_nodes() {
    test_support::require!("promtool");
    let (cluster, token) = start("");
    let example = std::fs::read_to_string(format!("{EXAMPLES}/prometheus-nodes.yml")).expect("the example");
    std::fs::write(cluster.file("prometheus.yml"), example.replace("mgt1:7464", &cluster.hosts[0])).expect("written");
    std::fs::write(cluster.file("collective.token"), token).expect("written");
    // promtool runs the discovery of Prometheus without scraping the targets. It reports them every five seconds.
    let check = format!("check service-discovery --timeout 7s {} nodes", cluster.file("prometheus.yml"));
    wait_until("the targets are found", PATIENCE, || {
        let found = run(clean("promtool").args(words(&check))).good();
        found.contains("127.0.0.1:9100") && found.contains("n4:9100")
    });
}

/// Returns the command for one of the programs that slurmctld runs.
fn slurm_program(cluster: &Cluster, token: &str, name: &str) -> Command {
    let mut command = cluster.command(&format!("{EXAMPLES}/automation/slurm-{name}"), token);
    command.env("HOME", cluster.members[0].home()).env_remove("SLURM_CONF");
    command
}

#[test]
fn slurm_suspends_and_resumes_nodes() {
    let (cluster, token) = start("switch");
    for (program, expected) in [("suspend", "n1: off\nn2: off\n"), ("resume", "n1: on\nn2: on\n")] {
        assert_eq!(run(slurm_program(&cluster, &token, program).arg("n[1-2,9],rack2")).good(), expected);
        assert_eq!(cluster.members[0].ok(&["power", "n[1-2],n4"]), format!("{expected}n4: on\n"));
    }
    script(&cluster.members[0].home().join("bin/bmc"), "echo $2");
    let mut resume = slurm_program(&cluster, &token, "resume");
    assert_eq!(run(resume.arg("n1")).good(), "n1: on\n");
    assert_eq!(run(resume.env("SLURM_JOB_ID", "7")).good(), "n1: boot\n");
}

#[test]
fn slurm_resets_a_node_once_after_a_failed_suspend_unless_it_is_reserved() {
    let (cluster, token) = start("switch --nodes rack1");
    let member = &cluster.members[0];
    let bmc = format!("case $2 in shutdown) exit 1 ;; boot) echo 'on->reset'; exit ;; esac\n{POWER}");
    script(&member.home().join("bin/bmc"), &bmc);
    let slurm = |name| run(slurm_program(&cluster, &token, name).arg("n[1-2]"));
    member.ok(&words("reserve n2 --for 1h repair"));
    for (name, expected) in [("suspend", "n1: off\nn2: on"), ("resume", "n1: on")] {
        let output = slurm(name);
        assert!(output.code != 0 && output.stdout.trim() == expected, "{output:?}");
    }
    member.ok(&words("release n2"));
    assert_eq!(slurm("resume").good(), "n1: on\nn2: on->reset\n");
    assert_eq!(slurm("resume").good(), "n1: on\nn2: on\n");
}

#[test]
fn slurm_reboots_nodes_through_a_job() {
    let (cluster, token) = start("switch");
    run(cluster.command(&format!("{EXAMPLES}/automation/slurm-reboot"), &token).args(["n1,n9", "a-feature"])).good();
    let power = cluster.members[0].home().join("n1.power");
    wait_until("n1 is on again", PATIENCE, || std::fs::read_to_string(&power).is_ok_and(|state| state == "on\n"));
    assert_eq!(cluster.members[0].json(&["jobs", "list"])["jobs"].as_array().map(Vec::len), Some(1));
}

/// Shows and changes the file `record`, and logs the changes of the state. `tests/system/slurm.py` has the real Slurm.
const SCONTROL: &str = r#"cd "$(dirname "$0")/.."
[ $1 = update ] || exec cat record
case $3 in State=*) echo "$3" >>updates ;; esac
[ ! -e deaf ] || exit 0
case $3 in
State=DRAIN) sed -i 's/State=[^ ]*/&+DRAIN/' record ;;
State=*) sed -i 's/State=[^ ]*/State=IDLE/' record ;;
esac"#;

/// Starts a member with the Slurm actions.
fn start_with_slurm() -> Cluster {
    let (cluster, _) = start("");
    let home = cluster.members[0].home();
    script(&home.join("bin/scontrol"), SCONTROL);
    script(&home.join("bin/squeue"), "true");
    for step in ["drain", "check", "undrain"] {
        cluster.members[0].ok(&["action", "add", &format!("{EXAMPLES}/automation/slurm-{step}.toml")]);
    }
    cluster
}

/// Runs an action on a node with this state and reason. Returns its exit code and its changes in Slurm.
fn run_slurm_step(cluster: &Cluster, step: &str, state: &str, reason: &str) -> (i32, String) {
    let home = cluster.members[0].home();
    let reason = if reason.is_empty() { String::new() } else { format!("   Reason={reason}\n") };
    let record = format!("NodeName=n1\n   State={state} Weight=1\n   BootTime=200 SlurmdStartTime=210\n{reason}");
    std::fs::write(home.join("record"), record).expect("written");
    std::fs::write(home.join("updates"), "").expect("written");
    let code = cluster.members[0].run(&words(&format!("run -y n1 slurm-{step}"))).code;
    (code, std::fs::read_to_string(home.join("updates")).expect("written above").trim().to_owned())
}

#[test]
fn the_slurm_steps_return_only_their_own_nodes_to_service() {
    let cluster = start_with_slurm();
    for (step, state, reason, code, update) in [
        ("drain", "ALLOCATED", "", 0, "State=DRAIN"),
        ("drain", "IDLE+DRAIN", "collective rollout [slurm@100]", 0, "State=DRAIN"),
        ("drain", "DOWN+NOT_RESPONDING", "Not responding [slurm@100]", 0, "State=DRAIN"),
        ("drain", "IDLE+DRAIN", "bad DIMM [root@100]", 0, ""),
        ("drain", "DOWN", "bad DIMM [root@100]", 0, ""),
        ("drain 56", "IDLE", "", 1, ""),
        ("check", "DOWN+DRAIN", "collective rollout [slurm@100]", 0, ""),
        ("check", "IDLE+DRAIN", "collective rollout [slurm@300]", 1, ""),
        ("check", "IDLE+DRAIN+NOT_RESPONDING", "collective rollout [slurm@100]", 1, ""),
        ("check", "IDLE+DRAIN+INVALID_REG", "collective rollout [slurm@100]", 1, ""),
        ("undrain", "DOWN+DRAIN", "collective rollout [slurm@100]", 0, "State=RESUME"),
        ("undrain", "IDLE+DRAIN", "bad DIMM [root@100]", 0, ""),
        ("undrain", "IDLE", "", 0, ""),
        ("undrain", "IDLE+DRAIN", "", 1, ""),
        ("undrain", "IDLE+DRAIN", "\nComment=[collective rollout 100]", 0, "State=RESUME"),
        ("undrain", "IDLE+DRAIN", "bad DIMM [root@150]\nComment=[collective rollout 100]", 0, ""),
        ("check", "IDLE+DRAIN", "\nComment=[collective rollout 300]", 1, ""),
        ("drain 0", "ALLOCATED+POWERING_UP", "", 1, ""),
    ] {
        assert_eq!(run_slurm_step(&cluster, step, state, reason), (code, update.to_owned()), "{step} {state} {reason}");
    }
    std::fs::write(cluster.file("deaf"), "").expect("written");
    assert_eq!(run_slurm_step(&cluster, "drain", "IDLE", "").0, 1);
    assert_eq!(run_slurm_step(&cluster, "undrain", "IDLE+DRAIN", "collective rollout [slurm@100]").0, 1);
}

#[test]
fn the_slurm_drain_fails_unless_the_node_is_known_to_be_idle() {
    let cluster = start_with_slurm();
    for squeue in ["echo 17", "exit 1"] {
        script(&cluster.members[0].home().join("bin/squeue"), squeue);
        assert_eq!(run_slurm_step(&cluster, "drain 0", "MIXED", ""), (1, "State=DRAIN".to_owned()), "{squeue}");
    }
}

#[test]
fn the_fence_agent_succeeds_only_if_one_node_is_confirmed_off() {
    let (cluster, token) = start("switch");
    let fence = |options: &str| {
        let line = format!("printf '%s\\n' {options} | {EXAMPLES}/automation/fence_collective");
        run(cluster.command("sh", &token).args(["-c", &line])).code
    };
    cluster.members[0].ok(&words("reserve n1 --for 1h repair"));
    for (options, expected) in [
        ("action=monitor", 0),
        ("action=validate-all power_timeout=20s", 0),
        ("action=validate-all power_timeout=soon", 1),
        ("action=validate-all token_file=/nonexistent", 1),
        ("action=validate-all ca_file=/dev/null", 1),
        ("action=validate-all hosts=http://mgt1", 1),
        ("action=status plug=n1", 0),
        ("action=off plug=n1", 0),
        ("action=status plug=n1", 2),
        ("action=reboot port=n1", 0),
        ("action=off plug=rack1", 1),
        ("action=off", 1),
        ("action=status plug=n1", 0),
        ("action=off plug=n3 power_timeout=0", 1),
    ] {
        assert_eq!(fence(options), expected, "{options}");
    }
}

#[test]
fn the_monitor_of_the_fence_agent_fails_if_it_could_not_fence() {
    let (cluster, may_look) = start("look");
    let may_switch = cluster.token("fence switch --nodes rack1");
    let monitor = |token: &str, nodes: &str| {
        let mut agent = cluster.command(&format!("{EXAMPLES}/automation/fence_collective"), token);
        run(agent.args(["--action=monitor", &format!("--nodes={nodes}")])).code
    };
    assert_eq!([monitor(&may_look, ""), monitor(&may_look, "n1")], [1, 1]);
    assert_eq!([monitor(&may_switch, ""), monitor(&may_switch, "n1,n2"), monitor(&may_switch, "n1,n3")], [0, 0, 1]);
    script(&cluster.members[0].home().join("bin/bmc"), "exit 104");
    assert_eq!(monitor(&may_switch, "n1"), 1);
}

#[test]
fn the_metadata_of_the_fence_agent_matches_the_schema_of_fence_agents() {
    const SCHEMA: &str = "/usr/share/cluster/relaxng/metadata.rng";
    test_support::require!("xmllint");
    if !Path::new(SCHEMA).exists() {
        return test_support::skip("fence-agents is not installed");
    }
    let line = format!("{EXAMPLES}/automation/fence_collective -o metadata | xmllint --noout --relaxng {SCHEMA} -");
    run(clean("sh").args(["-c", &line])).good();
}

#[test]
fn the_warewulf_template_reads_back() {
    let (cluster, token) = start("");
    let file = cluster.file("nodes.conf");
    let export = format!("node export --template {EXAMPLES}/templates/warewulf-nodes.conf.j2 --to {file}");
    cluster.run(0, &token, &export).good();
    let other = TestMember::on_loopback("other");
    other.ok(&["node", "import", &file, "--yes"]);
    let attributes = other.ok(&["attrib", "n1"]);
    for value in ["02:00:00:00:00:01", "127.0.0.1", "10.0.1.1"] {
        assert!(attributes.contains(value), "{attributes}");
    }
}
