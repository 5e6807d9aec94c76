//! An import leaves what Collective has observed on nodes as it is.

use super::*;
use crate::deployments::deployable;

const PROFILE: &str = "deployment.profile";
const LOCK: &str = "deployment.lock";

/// Changes a setting, as an administrator does before the export. The daemon may refuse it.
fn configure(bench: &mut Bench, random: &mut ChaCha8Rng) {
    let line = pick(
        random,
        &[
            "set NODE deployment.lock=autolock",
            "set NODE deployment.profile=live",
            "set NODE groups=rack2,rack1",
            "set NODE custom.a=010 custom.b=no custom.c=1:30 location.rack=",
            "set NODE bmc=10.1.0.{id.index} bmcpass=hush pubkeys.tls_hardwaremanager=AA",
            "set-group rack1 deployment.lock=autolock location.rack=r{n1}",
            "set-group rack2 deployment.profile=live",
            "set-group everything id.index=auto",
            "define-group odd noderange=n1,n3",
            "define spare[1-3] custom.a=010",
            "remove spare2",
        ],
    );
    let node = pick(random, &["n1", "n2", "n3", "n4"]);
    let _ = bench.send(ADMIN, request(&line.replace("NODE", node)));
}

/// Takes one node through the beginning of a deployment or a boot. Returns the number of accepted requests.
fn operate(bench: &mut Bench, random: &mut ChaCha8Rng) -> usize {
    let boot = r#"start-boot {"node":"NODE","client":{"address":"10.0.0.NUMBER","hwaddr":null},"ticket":"TICKET"}"#;
    let key = "report NODE TICKET host-key ssh-ed25519 TICKET";
    let stories: [&[&str]; 6] = [
        &["deploy NODE live", boot, key, "report NODE TICKET running"],
        &[boot, key, "report NODE TICKET running"],
        &["deploy NODE os", "start NODE TICKET", key, "report NODE TICKET done"],
        &["deploy NODE os", "start NODE TICKET", "report NODE TICKET failed no disk"],
        &["deploy NODE live", "cancel NODE"],
        &["deploy NODE os", "cancel NODE"],
    ];
    let story = stories[random.next_u32() as usize % stories.len()];
    let steps = story.len().saturating_sub(random.next_u32() as usize % 6 / 4 * 2).max(1);
    let (node, ticket) = (pick(random, &["n1", "n2", "n3", "n4"]), format!("t{}", bench.requests));

    let mut accepted = 0;
    for line in &story[..steps] {
        let line = line.replace("NODE", node).replace("NUMBER", &node[1..]).replace("TICKET", &ticket);
        accepted += usize::from(bench.send(ADMIN, request(&line)).is_ok());
    }
    accepted
}

/// Returns the effective values of all nodes that an inventory file must reproduce.
fn configuration(bench: &mut Bench) -> Value {
    let names = ["groups", "custom.*", "location.*", "net.*", "hardwaremanagement.manager"];
    let question = json!({"target": {"nodes": "everything"}, "names": names});
    bench.ask(ADMIN, &format!("attributes {question}"))["nodes"].take()
}

#[test]
fn an_export_matches_after_any_reboots_and_deployments_and_recreates_the_configuration() {
    let mut accepted = 0;
    for seed in 0..12 {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut bench = deployable();
        for _ in 0..10 {
            configure(&mut bench, random);
        }
        for _ in 0..seed % 4 {
            operate(&mut bench, random);
        }
        let file = bench.export(None);
        assert!(!["hush", "pubkeys", "deployment.state"].iter().any(|word| file.contains(word)), "{seed}: {file}");

        for _ in 0..8 {
            accepted += operate(&mut bench, random);
            assert_eq!(bench.differences(&file), [""; 0], "seed {seed}: {file}");
        }
        let done = bench.import(ADMIN, &file, json!({"prune": true})).expect("a valid file");
        assert_eq!(done.changed, Some(false), "seed {seed}: {file}");

        let mut empty = Bench::new();
        empty.import(ADMIN, &file, json!({})).expect("a valid file");
        assert_eq!(empty.export(None), file, "seed {seed}");
        assert_eq!(configuration(&mut empty), configuration(&mut bench), "seed {seed}: {file}");
    }
    assert!(accepted > 100, "only {accepted} steps were accepted");
}

#[test]
fn only_a_deployed_node_keeps_its_profile_and_host_key() {
    let mut bench = deployable();
    bench.prepare(&["deploy n1 os", "start n1 t1", "report n1 t1 host-key ssh-ed25519 AAAA", "report n1 t1 done"]);
    bench.prepare(&["cancel n2"]);
    let table = "node,deployment.profile,deployment.state,pubkeys.ssh\nn[1-2],live,failed,ssh-ed25519 BBBB\n";

    let notes = bench.import(ADMIN, table, json!({})).expect("valid").notes.lines().concat();

    let values =
        |name| [PROFILE, "deployment.state", "pubkeys.ssh"].map(|it| bench.value(name, it).unwrap_or_default());
    assert_eq!(values("n1"), ["os", "done", "ssh-ed25519 AAAA"]);
    assert_eq!(values("n2"), ["live", "failed", "ssh-ed25519 BBBB"]);
    assert!(notes.contains("another deployment.profile for n1,"), "{notes}");
}

#[test]
fn only_an_automatic_lock_is_observed_and_no_lock_is_pruned() {
    let mut bench = deployable();
    bench.prepare(&["set n1 deployment.lock=autolock"]);
    let file = bench.export(None);
    bench.prepare(&["deploy n[1-2] os", "start n1 t1", "report n1 t1 done", "start n2 t2", "report n2 t2 done"]);
    assert_eq!(bench.export(None), file);

    bench.prepare(&["set n2 deployment.lock=locked"]);
    assert_eq!(bench.value("n1", LOCK), Some("locked"));
    assert_ne!(bench.export(None), file);
    assert_eq!(bench.differences(&file), [""; 0]);
}

#[test]
fn only_an_automatic_number_is_observed_and_fingerprints_are_never_pruned() {
    let mut bench = Bench::with_racks();
    let table = "node,groups,id.index,pubkeys.tls_hardwaremanager\nn1,rack1,7,AA\nn2,rack1,8,BB\n";
    bench.import(ADMIN, table, json!({})).expect("valid");
    let other = "node,groups,id.index\nn1,rack1,9\nn2,rack1,\n";
    assert_eq!(bench.differences(other), ["node n1: id.index=9", "node n2: id.index cleared"]);

    bench.prepare(&["set-group everything id.index=auto"]);
    assert_eq!(bench.differences(other), [""; 0]);
}
