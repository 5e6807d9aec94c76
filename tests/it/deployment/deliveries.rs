//! Tests what a boot and a sync deliver to a node.

use super::images::Rack;
use super::states::phase;
use super::*;

#[test]
fn a_sync_prunes_only_on_request_and_withdraws_only_a_root_password_that_was_cleared() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "deploy n1 compute");
    assert!(rack.boot(1));
    let sync = |line| {
        assert_eq!(ok(&rack.member, line), "n1: synced\n");
        let sent = fs::read_to_string(rack.member.home().join("sent")).expect("the manager has logged in");
        ["\nprunes=true\n", "\nwithdraw_root_password\n"].map(|command| sent.contains(command))
    };
    assert_eq!(sync("os sync n1 --prune"), [true, false]);
    ok(&rack.member, "attrib n1 -c crypted.rootpassword");
    assert_eq!(sync("os sync n1"), [false, true]);
}

#[test]
fn a_sync_names_the_nodes_that_a_template_leaves_out() {
    let Some(rack) = Rack::start() else { return };
    rack.add_overlay("racks", &[("list.j2", "{% for it in nodes %}{{ it.location.rack }}{% endfor %}")]);
    ok(&rack.member, "attrib n1 deployment.overlays=racks");
    ok(&rack.member, "deploy n1 compute");
    assert!(rack.boot(1));
    assert!(rack.member.run(&["os", "sync", "n1"]).stderr.contains("leave out n4"));
    ok(&rack.member, "attrib n4 location.rack=r8");
    assert_eq!(rack.member.run(&["os", "sync", "n1"]).stderr, "");
}

#[test]
fn an_image_waits_for_no_secrets_while_there_is_no_ssh_authority() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "deploy n1 compute");
    ok(&rack.member, "attrib --group everything -c secret.sshauthority --yes");
    let own = rack.begin_boot(1);
    let (_, answer) = rack.service.curl("127.0.0.99", &format!("{own}/sync"), &["--data-binary", "poll"]);
    assert_eq!(answer, "synced\n");
    for report in ["mounting", "running"] {
        assert_eq!(rack.service.post(&format!("{own}/state"), report), 200);
    }
    assert_eq!(phase(&rack.member, "n1"), "running");
    assert!(!state(&rack.member, "n1").contains("mounting"), "its last note is cleared");
}

#[test]
fn the_old_authority_is_retired_despite_booting_and_unreachable_nodes_only_by_force() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "deploy n[1-2] compute");
    assert!(rack.boot(1));
    rack.begin_boot(2);
    ok(&rack.member, "os ca rotate");
    assert!(refuses(&rack.member, "os ca retire", 107).contains("n2 may be booting"));
    assert!(!rack.member.home().join("sent").exists(), "no node is synced before that refusal");
    fs::write(rack.member.home().join("down"), "").expect("our directory");
    ok(&rack.member, "os ca retire --force");
    ok(&rack.member, "os ca rotate");
}

#[test]
fn a_boot_gets_the_private_files_of_the_version_that_it_has_fetched_and_a_sync_those_of_the_current_one() {
    let Some(rack) = Rack::start() else { return };
    let add_key = |text| rack.add_overlay("site", &[("site.key", text), (".permissions", "400 root:root site.key")]);
    let has_sent = |text: &str| {
        let sent = fs::read_to_string(rack.member.home().join("sent")).expect("the manager has logged in");
        sent.contains(&data_encoding::BASE64.encode(text.as_bytes()))
    };
    add_key("former key");
    ok(&rack.member, "attrib n1 deployment.overlays=site");
    ok(&rack.member, "deploy n1 compute");
    let own = rack.begin_boot(1);
    add_key("current key");
    assert_eq!(rack.service.post(&format!("{own}/hostkey"), &rack.new_host_key()), 200);
    assert_eq!(rack.service.post(&format!("{own}/state"), "running"), 200);
    assert!(has_sent("former key"));
    ok(&rack.member, "os sync n1");
    assert!(has_sent("current key"));
}

#[test]
fn a_profile_that_is_no_image_waits_for_no_secrets() {
    test_support::require!("curl", "ssh-keygen");
    let (member, service) = one_member();
    ok(&member, "os ca");
    ok(&member, "deploy n1 tiny --prepare");
    let own = service.install(1).remove(0);
    assert_eq!(service.curl("127.0.0.99", &format!("{own}/sync"), &["--data-binary", "poll"]).1, "synced\n");
}

#[test]
fn a_boot_does_not_get_another_overlay_with_the_version_of_a_removed_one() {
    let Some(rack) = Rack::start() else { return };
    for name in ["site", "twin"] {
        rack.add_overlay(name, &[("role", "the same content")]);
    }
    ok(&rack.member, "attrib n1 deployment.overlays=site");
    ok(&rack.member, "deploy n1 compute");
    let path = format!("{}/overlay.sh", rack.begin_boot(1));
    assert_eq!(rack.service.get(1, &path).0, 200);
    for line in ["attrib n1 -c deployment.overlays", "os remove site", "attrib n1 deployment.overlays=site"] {
        ok(&rack.member, line);
    }
    let (status, text) = rack.service.get(1, &path);
    assert!(status != 200 && text.contains("site, which is no overlay"), "{status} {text}");
}

#[test]
#[ignore = "second tier"]
fn heavy_a_delivery_is_withdrawn_when_its_node_is_sent_to_the_next_member() {
    const WORKERS: u8 = 16;
    let Some(rack) = Rack::start() else { return };
    let hold = rack.member.home().join("hold");
    fs::write(&hold, "").expect("our directory");
    let ssh = format!("cat >/dev/null; while [ -e {} ]; do sleep 1; done", hold.display());
    script(&rack.member.home().join("bin/ssh"), &ssh);
    let others = 10..10 + WORKERS;
    let noderange = format!("n[{}-{}]", others.start, others.end - 1);
    let attributes = "net.ipv4_address=127.0.0.1{n1} location.rack=r7 custom.nodesecret.token=hush-token";
    ok(&rack.member, &format!("node define {noderange} {attributes}"));
    ok(&rack.member, &format!("deploy n1,{noderange} compute --prepare"));
    let boot = |node| {
        let own = rack.begin_boot(node);
        assert_eq!(rack.service.post(&format!("{own}/hostkey"), &rack.new_host_key()), 200);
        own
    };
    let send = |path: String, body| rack.service.curl("127.0.0.99", &path, &["--data-binary", body]);
    let own = boot(1);
    // These deliveries occupy all workers, so that the one to n1 begins too late.
    for other in Vec::from_iter(others.map(boot)) {
        assert_eq!(send(format!("{other}/sync"), "poll").1, "queued\n");
    }
    let (status, text) = send(format!("{own}/state"), "running");
    assert!(status == 503 && text.contains("busy"), "{status} {text}");
    fs::remove_file(hold).expect("our directory");
    assert_eq!(send(format!("{own}/sync"), "poll").1, "queued\n", "it begins a new delivery");
}

#[test]
fn a_sync_fails_if_it_withholds_a_released_overlay_but_not_for_a_staged_one() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("site", &[("role", "first")]);
    ok(member, "attrib n[1-2] deployment.overlays=site");
    ok(member, "deploy n[1-2] compute");
    assert!(rack.boot(1) && rack.boot(2));
    let store = |text: &str, options: &str| {
        let dir = member.home().join(text);
        fs::create_dir(&dir).expect("our directory");
        fs::write(dir.join("role"), text).expect("our directory");
        ok(member, format!("os overlay site {} {options}", dir.display()).trim());
    };

    store("second", "--stage");
    assert_eq!(member.run(&["os", "sync", "n2"]).code, 0);

    store("third", "");
    detach(member, "deploy n[1-2] compute --canary 1");
    let sync = member.run(&["os", "sync", "n2"]);
    assert!(sync.code == 1 && sync.stderr.contains("released overlay of site is withheld"), "{sync:?}");
    assert!(rack.has_sent_secrets());
}
