//! Tests the states and deadlines of boots, and the versions of profiles.

use super::*;

const REPORTING: &str = "#!ipxe\nLIVE {{ self_path }} {{ files.linux }}\n# posts done to {{ self_path }}/state\n";

#[track_caller]
pub(super) fn phase(member: &TestMember, node: &str) -> String {
    member.json(&["deploy", node])["nodes"][0]["phase"].as_str().unwrap_or("-").to_owned()
}

/// Boots a node from the profile `live`. Returns its own path and that of its kernel.
fn boot_live(service: &Service, node: u8) -> Vec<String> {
    wait_for("the profile is served", PATIENCE, || {
        Some(service.boot(node).split_once("LIVE ")?.1.split_whitespace().take(2).map(str::to_owned).collect())
    })
}

#[test]
fn a_diskless_node_is_running_only_after_its_own_report() {
    test_support::require!("curl");
    let (member, service) = one_member();
    member.ok(&["os", "add", &write_profile(&member, "live", "diskless", REPORTING)]);
    ok(&member, "deploy n[1-2] live -p");
    assert_eq!(phase(&member, "n1"), "waiting");
    assert!(!ok(&member, "status").contains("Armed"), "it erases nothing");
    let old = boot_live(&service, 1).remove(0);
    let own = boot_live(&service, 1).remove(0);
    assert_eq!(phase(&member, "n1"), "booting");
    assert_eq!(service.post(&format!("{old}/state"), "running"), 403, "the ticket of an earlier boot");
    assert_eq!(service.post(&format!("{own}/state"), "failed no disk\nfirst line\nlast line"), 200);
    assert_eq!(state(&member, "n1"), "failed no disk");
    assert_eq!(ok(&member, "deploy n[1-2] --log"), "n1: first line\nn1: last line\n");

    ok(&member, "node rename n1 gpu1");
    wait_until("it reports", PATIENCE, || service.post(&format!("{own}/state"), "running") == 200);
    assert!(ok(&member, "deploy gpu1 --wait").contains("running"));
    assert!(ok(&member, "events").contains("no disk"));

    (0..3).for_each(|_| drop(boot_live(&service, 2)));
    assert!(state(&member, "n2").starts_with("failed it keeps rebooting"));
}

#[test]
fn a_cancelled_diskless_deployment_gives_the_node_its_former_profile() {
    test_support::require!("curl");
    let (member, service) = one_member();
    member.ok(&["os", "add", &write_profile(&member, "live", "diskless", REPORTING)]);
    ok(&member, "attrib n1 deployment.profile=tiny");
    for line in ["deploy n1 live -p", "deploy n1 live -p", "deploy n1 --cancel"] {
        ok(&member, line);
    }
    assert_eq!(member.attribute("n1", "deployment.profile").as_deref(), Some("tiny"));
    assert!(service.boot(1).contains("nothing to boot"));
}

#[test]
fn no_installer_is_offered_after_its_deadline_but_a_late_report_counts() {
    test_support::require!("curl");
    let (member, service) = one_member();
    ok(&member, "deploy n[1-2] tiny -p");
    let own = service.install(1).remove(0);
    ok(&member, "attrib n[1-2] deployment.timeout=1s");
    for node in ["n1", "n2"] {
        member.sees(node, "deployment.state", "failed");
    }
    assert_eq!(phase(&member, "n1"), "unconfirmed");
    assert!(state(&member, "n2").contains("did not boot from the network"));
    assert!(ok(&member, "events").contains("did not boot from the network"));
    ok(&member, "attrib n[1-2] deployment.timeout=1h");
    (1..=2).for_each(|node| service.serves_no_installer(node));
    assert_eq!(service.post(&format!("{own}/state"), "done"), 200);
    assert_eq!(phase(&member, "n1"), "done");
}

#[test]
fn an_installer_that_never_reports_is_not_started_again_after_it_has_fetched_its_answers() {
    test_support::require!("curl");
    let (member, service) = one_member();
    assert!(member.run(&["deploy", "n1", "tiny", "-p"]).stderr.contains("unconfirmed"));
    let own = service.install(1).remove(0);
    assert_eq!(service.get(1, &format!("{own}/answers")).0, 200);
    service.serves_no_installer(1);
    assert_eq!(phase(&member, "n1"), "unconfirmed");
}

#[test]
fn the_files_of_a_version_stay_while_a_node_runs_it_or_a_rollback_needs_it() {
    test_support::require!("curl");
    let (member, service) = one_member();
    let dir = write_profile(&member, "live", "diskless", REPORTING);
    let publish = |kernel: &str| {
        fs::write(format!("{dir}/vmlinuz"), kernel).expect("our directory");
        member.ok(&["os", "add", &dir]);
        ok(&member, "os render live n1 boot.ipxe").split_whitespace().nth(3).expect("a path").to_owned()
    };
    let first = publish("one");
    assert!(refuses(&member, "os rollback live", 105).contains("no previous version"));
    ok(&member, "deploy n1 live -p");
    assert_eq!(boot_live(&service, 1)[1], first);
    let [second, third, fourth] = ["two", "three", "four"].map(publish);
    assert!(ok(&member, "deploy").contains("outdated"));
    wait_until("the unused version is deleted", PATIENCE, || service.get(1, &second).0 == 404);
    assert_eq!([&first, &third, &fourth].map(|path| service.get(1, path).1), ["one", "three", "four"]);

    ok(&member, "os rollback live");
    assert_eq!(boot_live(&service, 1)[1], third);
    assert!(!ok(&member, "deploy").contains("outdated"));
}

#[test]
fn a_version_that_a_member_cannot_store_does_not_become_current() {
    test_support::require!("curl");
    let members = ["mgt1", "mgt2"].map(|name| Plan::new(name).wan().start());
    members[1].join(&members[0]);
    let services = members.each_ref().map(Service::start);
    prepare(&members[0]);
    let before = ok(&members[0], "os render tiny n1 boot.ipxe");
    let files = members[1].home().join("boot/files");
    fs::remove_dir_all(&files).and_then(|()| fs::write(&files, "")).expect("our directory");
    let dir = members[0].home().join("tiny");
    fs::write(dir.join("vmlinuz"), "new kernel").expect("our directory");
    let output = members[0].run(&["os", "add", &dir.to_string_lossy()]);
    assert!(output.code == 1 && output.stderr.contains("still boot the old version"), "{output:?}");
    assert_eq!(ok(&members[0], "os render tiny n1 boot.ipxe"), before);
    assert_eq!(services[0].get(1, before.split_whitespace().nth(3).expect("a path")).1, KERNEL);
}

#[test]
fn boots_are_spread_over_the_members_that_answer() {
    test_support::require!("curl");
    let members = ["mgt1", "mgt2", "mgt3"].map(|name| Plan::new(name).wan().start());
    assemble(&members);
    let mut services = Vec::from(members.each_ref().map(Service::start));
    prepare(&members[0]);
    members[0].ok(&["os", "add", &write_profile(&members[0], "live", "diskless", "#!ipxe\nLIVE {{ servers[0] }} -\n")]);
    ok(&members[0], "deploy n1 live -p");
    for _ in 0..2 {
        let urls: BTreeSet<_> = services.iter().map(|service| service.url.clone()).collect();
        wait_until("each member has its turn", PATIENCE, || {
            urls.iter().map(|_| boot_live(&services[0], 1).remove(0)).collect::<BTreeSet<_>>() == urls
        });
        services.pop();
    }
}
