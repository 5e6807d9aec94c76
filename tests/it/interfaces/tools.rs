//! Tests the integrations with other tools, such as ClusterShell, Prometheus and Ansible, using those tools.

use std::path::Path;

use crate::support::scripts::script;
use crate::support::test_member::{COLLECTIVE, TestMember, clean, run, three};

#[test]
fn clustershell_knows_the_groups() {
    test_support::require!("nodeset");
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-4]"]);
    member.ok(&["group", "define", "rack1", "nodes=n[1-3]"]);
    let groups = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/clustershell.conf");
    let programs = Path::new(COLLECTIVE).parent().expect("a directory").display().to_string();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap_or_default());
    let ask = |words: &[&str]| {
        let mut command = clean("nodeset");
        command.env("COLLECTIVE_SOCKET", member.status_socket()).env("PATH", &path).arg("--groupsconf").arg(&groups);
        run(command.args(words)).good()
    };
    assert_eq!(ask(&["-f", "@co:rack1"]), "n[1-3]\n");
    assert_eq!(ask(&["-c", "@co:everything"]), "4\n");
}

#[test]
fn prometheus_gets_the_bmcs_with_their_managers() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-2]", "bmc=10.0.0.{n1}"]);
    member.ok(&["node", "define", "n3"]);
    member.ok(&["wait", "--managed"]);
    let text = member.ok(&["node", "export", "--format", "prometheus"]);
    let targets: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(targets.as_array().map(Vec::len), Some(2), "{text}");
    assert_eq!(targets[1]["targets"], serde_json::json!(["10.0.0.2"]));
    assert_eq!(targets[1]["labels"]["manager"], "mgt1");
}

#[test]
fn ansible_executes_no_value_and_the_export_reads_back() {
    let member = TestMember::on_loopback("mgt1");
    let marker = member.home().join("executed");
    let lookup = format!("lookup('pipe', 'touch {}')", marker.display());
    let values = [
        ("statement", format!("{{% set x = {lookup} %}}")),
        ("expression", format!("{{{{ {lookup} }}}}")),
        ("nested", format!(r#"{{"list": ["{{{{ {lookup} }}}}"]}}"#)),
        ("escaped", format!(r#"{{"key": "\u007b\u007b {lookup} \u007d\u007d"}}"#)),
    ];
    member.ok(&["node", "define", "n1", "location.rack=r1"]);
    member.ok(&["group", "define", "rack1", "nodes=n1"]);
    for (name, value) in &values {
        member.ok(&["attrib", "n1", &format!("custom.host_{name}={value}")]);
        member.ok(&["attrib", "--group", "rack1", &format!("custom.group_{name}={value}")]);
        member.ok(&["attrib", "--group", "everything", &format!("custom.all_{name}={value}")]);
    }
    let file = member.home().join("inventory.json").display().to_string();
    member.ok(&["node", "export", "--format", "ansible", "--to", &file]);
    let other = TestMember::on_loopback("mgt2");
    other.ok(&["node", "import", "--yes", &file]);
    assert_eq!(other.ok(&["node", "export"]), member.ok(&["node", "export"]));

    test_support::require!("ansible-playbook");
    let inventory = member.home().join("collective.sh");
    let export = format!("{COLLECTIVE} --socket {} node export --format ansible", member.socket().display());
    script(&inventory, &format!("exec {export}"));
    let playbook = member.home().join("show.yml");
    let text = format!(
        "- hosts: n1
  gather_facts: false
  vars_files: [{file}]
  tasks:
    - set_fact: {{ parsed: '{{{{ custom_host_escaped | string | from_json }}}}' }}
    - debug: {{ var: '[parsed, hostvars.n1, _meta, all, rack1]' }}
"
    );
    std::fs::write(&playbook, text).expect("our directory");
    let mut command = clean("ansible-playbook");
    let shown = run(command.env("ANSIBLE_LOCAL_TEMP", member.home()).arg("-i").arg(&inventory).arg(&playbook)).good();
    assert!(!marker.exists(), "{shown}");
    assert!(shown.contains(&format!(r#""custom_group_expression": "{}""#, values[1].1)), "{shown}");
}

#[test]
fn ansible_lets_members_join_changes_nothing_twice_and_brings_back_one_that_left() {
    test_support::require!("ansible-playbook");
    let members = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    let host = |member: &TestMember| {
        let command = format!("{COLLECTIVE} --socket {}", member.socket().display());
        format!("{} collective_command=\"{command}\"\n", member.name())
    };
    let variables = format!(
        "ansible_connection=local\nansible_python_interpreter=auto_silent\ncollective_service=false\n\
         collective_first_address={}\n",
        members[0].address()
    );
    let hosts: String = members.iter().map(host).collect();
    let inventory = members[0].home().join("hosts.ini");
    std::fs::write(&inventory, format!("[management]\n{hosts}[management:vars]\n{variables}")).expect("our directory");
    let playbook = members[0].home().join("site.yml");
    std::fs::write(&playbook, "- hosts: management\n  gather_facts: false\n  roles: [collective]\n")
        .expect("our directory");
    let roles = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/ansible/roles");
    let play = || {
        let mut command = clean("ansible-playbook");
        command
            .env("ANSIBLE_ROLES_PATH", &roles)
            .env("ANSIBLE_LOCAL_TEMP", members[0].home())
            .env("ANSIBLE_NOCOLOR", "1");
        run(command.arg("-i").arg(&inventory).arg(&playbook)).good()
    };
    let first = play();
    assert_eq!(first.matches("changed=2").count(), 2, "{first}");
    members[2].ok(&["wait", "--members", "3", "--voters", "3"]);
    let second = play();
    assert_eq!(second.matches("changed=0").count(), 3, "{second}");

    members[0].ok(&["node", "define", "n[1-9]"]);
    members[2].ok(&["leave"]);
    members[0].ok(&["wait", "--members", "2", "--managed"]);
    let third = play();
    let managers = members[2].ok(&["managers", "--no-header"]);
    assert_eq!(managers.lines().filter(|line| line.contains("mgt3")).count(), 3, "{third}\n{managers}");
}

#[test]
fn faults_are_simulated_on_the_actual_members_and_nodes() {
    let programs = Path::new(COLLECTIVE).parent().expect("a directory");
    if !programs.join("collective-sim").exists() {
        return test_support::skip("the simulator is not built; cargo test --workspace builds it");
    }
    let members = three();
    members[0].ok(&["node", "define", "n[1-3]", "collective.managercandidates=mgt[2-3]"]);
    members[0].ok(&["wait", "--managed"]);
    let play = |step: &str| {
        let faults = members[0].home().join("faults.toml");
        let text = format!(
            "[workload]\nfor = \"12s\"\n[[fault]]\nat = \"2s\"\nfor = \"8s\"\nisolate = \"mgt3\"\n[[step]]\n\
             at = \"8s\"\n{step}\n"
        );
        std::fs::write(&faults, text).expect("our directory");
        let mut command = members[0].client();
        command.env("PATH", programs);
        run(command.args(["what-if", "--simulate"]).arg(&faults))
    };
    let good = play("managed-by = [\"mgt2\"]");
    assert_eq!(good.code, 0, "{good:?}");
    assert_ne!(play("managed-by = [\"mgt3\"]").code, 0);
    let refused = play("x = 1\n[mesh]");
    assert!(refused.code == 65 && refused.stderr.contains("remove the [mesh] section"), "{refused:?}");
}
