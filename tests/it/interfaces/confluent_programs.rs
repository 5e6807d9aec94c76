//! Tests of Confluent's programs that run on the client's host, such as `noderun` and `confluent2hosts`.

use std::fs;

use crate::support::scripts::script;
use crate::support::test_member::{Output, Plan, TestMember, clean, run};

fn start() -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&["group", "define", "rack1", "dns.domain=lan", "net.ipv4_address=10.0.0.{n1}/24", "bmc=10.0.1.{n1}"]);
    member.ok(&["node", "define", "n[1-3]", "groups=rack1"]);
    member.ok(&["gen", "links", &member.home().to_string_lossy()]);
    member
}

/// Runs a shell command in the member's directory, whose programs come first.
fn shell(member: &TestMember, line: &str) -> Output {
    let path = format!("{}:{}", member.home().display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = clean("sh");
    run(shell.args(["-c", line]).current_dir(member.home()).env("PATH", path).env("COLLECTIVE_SOCKET", member.socket()))
}

#[test]
fn local_commands_get_the_values_of_each_node_as_text() {
    let member = start();
    member.ok(&["attrib", "n1,n2", "info.note=it's $(touch x); a  b"]);
    let output = shell(&member, "noderun -c 1 rack1 printf '[%s]' {n1} {info.note}");
    assert_eq!(output.stdout, "n1: [1][it's $(touch x); a  b]\nn2: [2][it's $(touch x); a  b]\n");
    assert!(output.code == 105 && output.stderr.contains("n3: info.note is not set"), "{output:?}");
    let unsafe_value = shell(&member, "noderun n1 \"sh -c 'echo {info.note}'\"");
    assert!(unsafe_value.code == 65 && unsafe_value.stderr.contains("sh might run"), "{unsafe_value:?}");
    assert!(shell(&member, "noderun -m 2 rack1 touch x").refused(107).contains("limit of 2"));
    assert!(!member.home().join("x").exists());
    assert_eq!(shell(&member, "noderun n[1-2] \"sh -c 'exit {n1}'\"").code, 3);
    let missing = shell(&member, "noderun n1 no-such-program");
    assert!(missing.code == 127 && missing.stderr.starts_with("n1: cannot run"), "{missing:?}");

    // A second command at the same time would find the directory.
    shell(&member, "noderun -f 1 rack1 \"sh -c 'mkdir alone && sleep 0.05 && rmdir alone'\"").good();

    let rule = "=".repeat(36);
    let collated = shell(&member, "noderun rack1 echo -n {dns.domain} | collate -a").good();
    assert_eq!(collated, format!("{rule}\neverything\n{rule}\nlan\n\n"));

    script(&member.home().join("ping"), r#"for last; do :; done; [ "$last" != 10.0.1.2 ]"#);
    let pinged = shell(&member, "nodeping -c 1 -s {bmc} n[1-2]");
    assert_eq!((pinged.code, pinged.stdout.as_str()), (1, "10.0.1.1: ping\n10.0.1.2: no_ping\n"));
    assert_eq!(shell(&member, "nodeping -o -s -smm n1").good(), "n1: ping\n");

    script(&member.home().join("rsync"), "echo \"$@\" >>calls; [ \"$4\" = ann@n1:/n1 ]");
    let copied = shell(&member, "nodersync -c 1 -l ann motd --delete n[1:2]:/{node}");
    assert_eq!((copied.code, copied.stdout.as_str()), (1, "n1: complete\nn2: error!\n"));
    assert_eq!(shell(&member, "cat calls").good(), "-a motd --delete ann@n1:/n1\n-a motd --delete ann@n2:/n2\n");
}

#[test]
fn neither_a_closed_pipe_nor_a_low_limit_of_open_files_skips_a_node() {
    let member = start();
    member.ok(&["node", "define", "n[4-40]"]);
    let files_in = |directory: &str| fs::read_dir(member.home().join(directory)).expect("it exists").count();

    // Only the first node prints before the reader has gone, and the last one fails.
    let step = "echo a; until [ -e closed ]; do sleep 0.01; done; echo b; touch $1/$2; [ $2 != n40 ]";
    script(&member.home().join("step"), step);
    script(&member.home().join("rsync"), "n=${3%:*}; [ $n = n1 ] && touch copied/n1 || exec step copied $n");
    for (directory, command) in
        [("ran", "noderun -c 2 n1:n40 step ran {node}"), ("copied", "nodersync -c 2 a n[1-40]:")]
    {
        let reader = "read line; exec <&-; touch closed";
        let line =
            format!("rm -f closed; mkdir {directory}; ({command} 2>errors; echo $? >code) | ({reader}); cat code");
        assert_eq!(shell(&member, &line).good(), "1\n", "{command}");
        assert_eq!(files_in(directory), 40, "{command}");
    }

    shell(&member, "mkdir limited; ulimit -n 70; noderun -c 40 n1:n40 touch limited/{node}").good();
    assert_eq!(files_in("limited"), 40);
    let full = shell(&member, "mkdir full; noderun n1:n39 step full {node} >/dev/full");
    assert!(full.code == 1 && files_in("full") == 39, "{full:?}");
}

#[test]
fn hosts_files_and_inventories_are_written_from_the_attributes() {
    let member = start();
    let old = "127.0.0.1 localhost\n10.0.0.100 mgt1\n10.0.0.99 n1\n10.0.1.1 n1-bmc\n";
    fs::write(member.home().join("hosts"), old).expect("our own directory");
    member.ok(&["attrib", "n1", "net.ib.ipv6_address=fd00::1", "net.ib.hostname={node}-ib,mgt1"]);
    let new = "127.0.0.1 localhost\n10.0.0.100 mgt1\n10.0.0.1 n1 n1.lan\n10.0.1.1 n1-bmc\nfd00::1 n1-ib n1-ib.lan\n";
    for _ in 0..2 {
        let output = shell(&member, "confluent2hosts --file hosts -a n1 && tr -s ' ' <hosts");
        assert!(output.stdout == new && output.stderr.contains("skipped the name mgt1"), "{output:?}");
        assert_eq!(shell(&member, "cat hosts.confluentbkup").good(), old);
    }

    let refused = shell(&member, "confluent2hosts --file hosts rack1 -i 10.0.0.{n1+253}").refused(65);
    assert!(refused.contains("n3: \"10.0.0.256\" is not an IP address"), "{refused}");
    let added = shell(&member, "confluent2hosts --file hosts n2 -i {bmc} -n {node}-bmc && tr -s ' ' <hosts").good();
    assert_eq!(added, format!("{new}10.0.1.2 n2-bmc\n"));

    let inventory = shell(&member, "confluent2ansible n2 -o ini && confluent2ansible -a n1 -o ini && cat ini").good();
    assert_eq!(inventory, "[everything]\nn1\nn2\n\n[rack1]\nn1\nn2\n\n");
    let yaml = "all:\n  hosts:\n    n9:\n";
    fs::write(member.home().join("yaml"), yaml).expect("our own directory");
    shell(&member, "confluent2ansible -a n1 -o yaml").refused(65);
    assert_eq!(shell(&member, "cat yaml").good(), yaml);

    if !shell(&member, "unshare --mount true").stderr.is_empty() {
        return test_support::skip("a bind mount needs root");
    }
    let mounted = "mount --bind hosts target && confluent2hosts --file target -a n3";
    shell(&member, &format!("touch target && unshare --mount sh -c '{mounted}'")).good();
    assert!(shell(&member, "cat hosts").good().ends_with(" n3 n3.lan\n"));
}

#[test]
fn the_last_step_for_a_new_member_creates_one_authority_and_trusts_it_once() {
    test_support::require!("ssh-keygen");
    let member = start();
    let initialize = |options: &str| shell(&member, &format!("osdeploy initialize {options} --file known_hosts"));

    assert!(initialize("").refused(64).contains("no step"));
    // A refused option stops the others too.
    assert!(initialize("-asku").refused(64).contains("does not support -u"));
    assert!(initialize("-k").refused(105).contains("osdeploy initialize -sk"));
    let output = initialize("-tp");
    assert!(output.code == 0 && output.stderr.matches("changes nothing").count() == 2, "{output:?}");
    assert_eq!(member.run(&["os", "ca"]).code, 105);

    initialize("-ask").good();
    let key = member.ok(&["os", "ca"]);
    initialize("-ask").good();
    assert_eq!(member.ok(&["os", "ca"]), key);
    assert_eq!(shell(&member, "cat known_hosts").good(), format!("@cert-authority * {key}"));

    assert_eq!(shell(&member, "osdeploy list").good(), "Distributions:\n\nProfiles:\n\n");
    assert!(shell(&member, "nodeapply rack1").refused(64).contains("needs -F"));
    assert_eq!(
        shell(&member, "nodeapply -F rack1 --dry-run").stdout,
        member.run(&["os", "sync", "rack1", "--dry-run"]).stdout
    );
}

#[test]
fn links_neither_replace_nor_hide_the_deployment_programs_of_confluent() {
    let dir = tempfile::tempdir().expect("writable");
    let (links, confluent) = (dir.path().join("links"), dir.path().join("confluent"));
    for (directory, name) in [(&links, "nodeapply"), (&confluent, "osdeploy")] {
        fs::create_dir(directory).expect("our own directory");
        fs::write(directory.join(name), "theirs").expect("our own directory");
    }

    let output =
        run(clean(env!("CARGO_BIN_EXE_collective")).env("PATH", &confluent).args(["gen", "links"]).arg(&links));
    assert!(output.code == 0 && output.stderr.matches("skipped").count() == 2, "{output:?}");
    assert!(!links.join("osdeploy").exists() && !links.join("nodeapply").is_symlink());
    assert!(links.join("nodepower").is_symlink());
}
