//! Tests the examples that use the HTTPS API, with the programs that they are for.

use std::process::Stdio;

use super::*;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/examples");

/// A BMC that remembers its power state. That of n3 ignores all commands.
const POWER: &str = r#"file="$(dirname "$0")/../$COLLECTIVE_NODE.power"
case $COLLECTIVE_NODE:$2 in n3:*) ;; *:on) echo on >"$file" ;; *:off | *:shutdown) echo off >"$file" ;; esac
cat "$file" 2>/dev/null || echo on"#;

fn start(rights: &str) -> (Cluster, String) {
    let cluster = Cluster::start(1, Plan::wan);
    script(&cluster.sites[0].home().join("bin/bmc"), POWER);
    define_racks(&cluster.sites[0]);
    cluster.sites[0].ok(&words("attrib n1 net.ipv4_address=127.0.0.1 net.hwaddr=02:00:00:00:00:01"));
    cluster.sites[0].ok(&["wait", "--managed"]);
    let token = cluster.token(&format!("tool {rights}"));
    (cluster, token)
}

fn is_missing(program: &str) -> bool {
    Command::new(program).arg("--version").stdin(Stdio::null()).output().is_err()
}

#[test]
fn ansible_reads_the_inventory() {
    if is_missing("ansible-inventory") {
        return test_support::skip("Ansible is not installed");
    }
    let (cluster, token) = start("");
    let mut ansible = cluster.command("ansible-inventory", &token);
    ansible.env("LC_ALL", "C.UTF-8").args(["--list", "-i", &format!("{EXAMPLES}/automation/ansible-inventory")]);
    let inventory: Value = serde_json::from_str(&run(&mut ansible).good()).expect("JSON");
    assert_eq!(inventory["rack2"]["hosts"], serde_json::json!(["n3", "n4"]));
}

#[test]
fn prometheus_discovers_the_nodes() {
    if is_missing("promtool") {
        return test_support::skip("Prometheus is not installed");
    }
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

#[test]
fn slurm_suspends_and_resumes_nodes() {
    let (cluster, token) = start("switch");
    for (program, expected) in [("suspend", "n1: off\nn2: off\n"), ("resume", "n1: on\nn2: on\n")] {
        run(cluster.command(&format!("{EXAMPLES}/automation/slurm-{program}"), &token).arg("n[1-2,9],rack2")).good();
        assert_eq!(cluster.sites[0].ok(&["power", "n[1-2],n4"]), format!("{expected}n4: on\n"));
    }
    script(&cluster.sites[0].home().join("bin/bmc"), "echo $2");
    let mut resume = cluster.command(&format!("{EXAMPLES}/automation/slurm-resume"), &token);
    assert_eq!(run(resume.arg("n1")).good(), "n1: on\n");
    assert_eq!(run(resume.env("SLURM_JOB_ID", "7")).good(), "n1: boot\n");
}

#[test]
fn the_fence_agent_succeeds_only_if_one_node_is_confirmed_off() {
    let (cluster, token) = start("switch");
    let fence = |options: &str| {
        let line = format!("printf '%s\\n' {options} | {EXAMPLES}/automation/fence_collective");
        run(cluster.command("sh", &token).args(["-c", &line])).code
    };
    cluster.sites[0].ok(&words("reserve n1 --for 1h repair"));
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
    script(&cluster.sites[0].home().join("bin/bmc"), "exit 104");
    assert_eq!(monitor(&may_switch, "n1"), 1);
}

#[test]
fn the_metadata_of_the_fence_agent_matches_the_schema_of_fence_agents() {
    const SCHEMA: &str = "/usr/share/cluster/relaxng/metadata.rng";
    if is_missing("xmllint") || !Path::new(SCHEMA).exists() {
        return test_support::skip("the packages fence-agents and libxml2-utils are not installed");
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
