//! Tests that tokens follow the accounts of their owners, with a user database of the test's own.

use std::fs;
use std::os::unix::process::CommandExt;

use super::*;
use crate::support::namespaces::is_isolated;

const ANN: u32 = 61_001;
const ROOT: [&str; 2] = ["root:x:0:0::/:/bin/sh\n", "root:x:0:\n"];
const ACCOUNT: &str = "ann:x:61001:61001::/:/bin/sh\n";
const IN_GROUP: &str = "ops:x:61100:ann\n";

/// The files that replace /etc/passwd and /etc/group.
struct Accounts(tempfile::TempDir);

impl Accounts {
    fn mount() -> Self {
        let accounts = Self(tempfile::tempdir().expect("writable"));
        accounts.set(ACCOUNT, IN_GROUP);
        fs::write(accounts.0.path().join("nsswitch.conf"), "passwd: files\ngroup: files\n").expect("our directory");
        for name in ["passwd", "group", "nsswitch.conf"] {
            run(clean("mount").arg("--bind").arg(accounts.0.path().join(name)).arg(format!("/etc/{name}"))).good();
        }
        accounts
    }

    fn set(&self, users: &str, groups: &str) {
        fs::write(self.0.path().join("passwd"), [ROOT[0], users].concat()).expect("our directory");
        fs::write(self.0.path().join("group"), [ROOT[1], groups].concat()).expect("our directory");
    }
}

#[test]
fn a_token_follows_the_groups_and_the_account_of_its_owner_also_across_a_restart() {
    if !is_isolated() {
        return;
    }
    let accounts = Accounts::mount();
    let mut cluster = Cluster::start(1, Plan::wan);
    let member = &cluster.members[0];
    member.ok(&words("node define n1"));
    member.ok(&words("rights grant group:ops edit"));
    let mut client = clean(&member.open_up().to_string_lossy());
    client.uid(ANN).gid(ANN).arg("-s").arg(member.socket()).args(words("token create own edit"));
    let token = run(&mut client).good().trim().to_owned();
    wait_until("the owner is known", PATIENCE, || member.state_dir().join("token-owners.json").exists());

    let mut looks = 0;
    let mut expect = |cluster: &Cluster, code: i32, text: &str| {
        // A new token saves the wait for the next lookup.
        looks += 1;
        cluster.token(&format!("look{looks}"));
        wait_until(text, PATIENCE, || {
            let output = cluster.run(0, &token, "attrib n1 custom.a=1");
            output.code == code && output.stderr.contains(text)
        });
    };
    expect(&cluster, 0, "");
    accounts.set(ACCOUNT, "");
    expect(&cluster, 77, "`edit`");
    accounts.set(ACCOUNT, IN_GROUP);
    expect(&cluster, 0, "");

    cluster.members[0].stop();
    accounts.set("", IN_GROUP);
    cluster.members[0].start();
    cluster.members[0].ok(&words("wait --quorum"));
    expect(&cluster, 77, "ann has no account any more");
}

#[test]
fn a_token_that_follows_no_account_is_listed_as_that_of_root() {
    if !is_isolated() {
        return;
    }
    let accounts = Accounts::mount();
    let cluster = Cluster::start(1, Plan::wan);
    let member = &cluster.members[0];
    let owner_of = |name: &str| {
        run(member.client().env("SUDO_USER", "ann").args(["token", "create", name])).good();
        let listed = member.json(&words("token list"));
        let mut tokens = listed["tokens"].as_array().expect("tokens").iter();
        tokens.find(|token| token["name"] == name).expect("it is listed")["owner"].clone()
    };
    assert_eq!(owner_of("outside"), "root");
    // The admin socket of a test belongs to the group of root.
    accounts.set("ann:x:61001:0::/:/bin/sh\n", "");
    assert_eq!(owner_of("inside"), "ann");
}
