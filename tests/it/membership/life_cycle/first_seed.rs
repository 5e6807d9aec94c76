//! Tests when the first seed of a shared configuration serves, and when it waits.

use super::*;

#[test]
fn the_first_seed_does_not_wait_to_join_with_its_own_token() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("token");
    let (_, seed) = silent_server();
    let mut one = Plan::new("mgt1").listening(&seed).seeded(&seed, &file).start();
    write(&file, &one.ok(&["invite", "all", "--reusable", "9"]));
    // An invitation reads the token file at once.
    one.ok(&["invite", "mgt2"]);
    assert_eq!(health_check(&one, "not-joined"), None);
    one.stop();
    one.start();
    assert_eq!(health_check(&one, "not-joined"), None);
    one.ok(&["node", "define", "n1"]);
}

#[test]
fn a_reinstalled_first_seed_waits_from_the_first_call_of_a_former_peer() {
    let [one, mut two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    two.join_with(&one, "-n");
    let seed = one.address();
    two.stop();
    drop(one);
    let one = Plan::new("mgt1").listening(&seed).seeded(&seed, Path::new("/nonexistent/token")).start();
    two.start();
    // A status request would itself make the server evaluate its failed handshakes.
    wait_until("mgt2 rejects the new key", PATIENCE, || {
        one.log().lines().any(|line| line.contains("connection refused") && line.contains("key"))
    });
    let refused = one.run(&["invite", "mgt3"]);
    assert!(refused.code != 0 && refused.stderr.contains("expects a member at this address"), "{refused:?}");
    assert!(one.ok(&["init"]).contains("first member of a new collective"), "init ends a wait");
}
