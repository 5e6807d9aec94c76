//! Tests against OpenSSH's server that `collective shell` runs only on a node whose key `pubkeys.ssh` names.

use std::fs;

use crate::support::namespaces::is_isolated;
use crate::support::scripts::script;
use crate::support::test_member::{Plan, TestMember, clean, run};

const SSHD: &str = "/usr/sbin/sshd";

fn shell(member: &TestMember, commands: &str) -> String {
    run(clean("sh").args(["-ec", commands]).current_dir(member.home())).good().trim().to_owned()
}

/// Starts a member whose `ssh` reaches a server with two host keys through a pipe.
fn member_with_server() -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    let home = member.home().display();
    shell(
        &member,
        "for key in ed25519 ecdsa; do ssh-keygen -q -t $key -N '' -f $key; done
         for key in login other; do ssh-keygen -q -t ed25519 -N '' -f $key; done
         mount -t tmpfs -o mode=755 none /run; mkdir /run/sshd bin
         printf '%s\\n' root:x:0:0::/:/bin/sh sshd:x:101:65534::/:/bin/false >passwd; echo 'root:*:20000::::::' >shadow
         mount --bind passwd /etc/passwd; mount --bind shadow /etc/shadow",
    );
    let server = format!("{SSHD} -i -f /dev/null -h {home}/ed25519 -h {home}/ecdsa -o StrictModes=no");
    let config = format!(
        "ProxyCommand {server} -o AuthorizedKeysFile={home}/login.pub\nIdentityFile {home}/login\n\
         UserKnownHostsFile {home}/known_hosts\n"
    );
    fs::write(member.home().join("ssh_config"), config).expect("our directory");
    let ssh = shell(&member, "command -v ssh");
    script(&member.home().join("bin/ssh"), &format!(r#"exec {ssh} -F {home}/ssh_config "$@""#));
    member.ok(&["node", "define", "n1"]);
    member.ok(&["wait", "--managed"]);
    member
}

#[test]
fn a_fingerprint_is_verified_in_each_form_and_for_each_key_of_the_node() {
    test_support::require!("ssh", "ssh-keygen");
    if !std::path::Path::new(SSHD).exists() {
        return test_support::skip("needs sshd");
    }
    if !is_isolated() {
        return;
    }
    let member = member_with_server();
    let runs_with = |value: &str| {
        member.ok(&["attrib", "n1", &format!("pubkeys.ssh={value}")]);
        let output = member.run(&["shell", "n1", "echo", "inside"]);
        assert_eq!(output.code == 0, output.stdout.contains("inside"), "{output:?}");
        if output.code == 0 { Ok(()) } else { Err(output.stdout + &output.stderr) }
    };

    for key in ["ed25519", "ecdsa", "other"] {
        let blob = format!("cut -d ' ' -f 2 {key}.pub | base64 -d");
        for fingerprint in [
            shell(&member, &format!("ssh-keygen -lf {key}.pub | cut -d ' ' -f 2")),
            format!("sha512${}", shell(&member, &format!("{blob} | sha512sum | cut -d ' ' -f 1"))),
        ] {
            match runs_with(&fingerprint) {
                Ok(()) => assert_ne!(key, "other", "{fingerprint}"),
                Err(error) => assert!(key == "other" && error.contains("--clear pubkeys.ssh"), "{key}: {error}"),
            }
        }
    }
    assert!(runs_with("sha256$").is_err());
    assert!(runs_with("MD5:00").is_err_and(|error| error.contains("neither a public key nor")));
    assert_eq!(runs_with(""), Ok(()));
}
