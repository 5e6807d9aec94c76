//! Tests that overlays and deployments are checked against their image, and that `running` is observed.

use super::images::Rack;
use super::states::phase;
use super::*;
use crate::storage::repair::has_finding;

impl Rack {
    /// Imports the root again, and returns the result.
    fn import(&self, name: &str) -> Output {
        let root = self.member.home().join("root").display().to_string();
        self.member.run(&["os", "import", name, &root, "--busybox", &format!("{root}/usr/bin/busybox")])
    }

    /// Writes an overlay with one file, and returns its directory.
    fn write_overlay(&self, path: &str, owner: &str) -> String {
        let dir = self.member.home().join("other-overlay");
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(dir.join(path).parent().expect("it is below")).expect("our directory");
        fs::write(dir.join(path), "text").expect("our directory");
        fs::write(dir.join(".permissions"), format!("0644 {owner} {path}")).expect("our directory");
        dir.display().to_string()
    }
}

#[test]
fn an_overlay_and_an_image_that_do_not_fit_are_never_stored_together() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let before = ok(member, "os show compute");
    for (path, owner, cause) in [
        ("etc/slurm/slurm.conf", "slurm:slurm", "user slurm"),
        ("etc/ssh/ssh_host_ed25519_key", "root:root", "the collective manages"),
    ] {
        let error = refuses(member, &format!("os overlay compute {}", rack.write_overlay(path, owner)), 65);
        assert!(error.contains(cause), "{error}");
    }
    let output = member.run(&["os", "test", "compute", "--overlay", &rack.write_overlay("motd", "slurm:root")]);
    assert!(
        output.code == 1 && output.stdout.contains("failed  overlay       /motd belongs to the user slurm"),
        "{output:?}"
    );

    fs::write(member.home().join("root/etc/passwd"), "root:x:0:0::/root:/bin/sh\n").expect("our directory");
    assert!(rack.import("compute").refused(65).contains("/key belongs to the user munge"));
    assert_eq!(ok(member, "os show compute"), before);
}

#[test]
fn an_image_reaches_no_node_that_cannot_run_it() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let root = member.home().join("root");
    ok(member, "attrib n3 id.architecture=aarch64");
    assert!(refuses(member, "deploy n[2-3] compute", 65).contains("not the architecture of n3"));
    ok(member, "attrib n3 deployment.profile=compute");
    assert!(rack.import("compute").refused(65).contains("not the architecture of n3"));
    // One wrong attribute does not keep a new version from the other nodes.
    ok(member, "attrib n2 deployment.profile=compute");
    let imported = rack.import("compute");
    assert!(imported.code == 0 && imported.stderr.contains("n3 cannot boot it"), "{imported:?}");
    ok(member, "attrib n2 deployment.profile=");
    ok(member, "attrib n3 id.architecture=x86_64");

    fs::remove_file(root.join("usr/sbin/mkfs.vfat")).expect("our directory");
    rack.import("memory").good();
    assert!(refuses(member, "deploy n1 memory --disk", 65).contains("dosfstools"));

    fs::create_dir_all(root.join("etc/systemd/system")).expect("our directory");
    symlink("/dev/null", root.join("etc/systemd/system/systemd-networkd.service")).expect("our directory");
    assert!(rack.import("compute").refused(65).contains("n3 could not boot it"));
    assert!(rack.import("masked").stderr.contains("! systemd-networkd.service is masked"));
    assert!(refuses(member, "deploy n1 masked", 65).contains("is masked"));
    let rehearsal = member.run(&["os", "test", "masked"]);
    assert!(rehearsal.code == 1 && rehearsal.stdout.contains("is masked") && rehearsal.stdout.contains("no driver"));
    assert!(rack.machines.calls().is_empty());
}

#[test]
fn deploy_names_what_the_image_or_the_members_lack_for_a_node() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "attrib n1 -c net.ipv4_address net.hwaddr");
    ok(
        &rack.member,
        "attrib n1 net.a.hwaddr=02:00:00:00:07:01 net.a.ipv4_address=10.7.0.1 net.b.hwaddr=02:00:00:00:00:01",
    );
    ok(&rack.member, "attrib n1 net.b.ipv4_address=127.0.0.101 net.ib0.ipv4_address=10.9.0.1 ntp.servers=10.7.0.9");
    assert!(!rack.member.run(&["deploy", "n1", "compute", "--prepare"]).stderr.contains("the members log in"));
    ok(&rack.member, "attrib n1 net.a.bootable=true");
    let printed = rack.member.run(&["deploy", "n1", "compute", "--prepare"]).stderr;
    for text in ["net.a.ipv4_address: the members log in", "neither chrony", "module ib_ipoib"] {
        assert!(printed.contains(text), "{text}: {printed}");
    }
}

#[test]
fn a_node_is_running_only_after_its_own_observation_and_shows_its_failed_units() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, "deploy n1 compute");
    let own = rack.begin_boot(1);
    let post = |route: &str, text: &str| assert_eq!(rack.service.post(&format!("{own}/{route}"), text), 200, "{route}");
    post("state", "starting the OS");
    post("hostkey", &rack.new_host_key());
    post("sync", "secrets");
    assert!(rack.has_sent_secrets() && phase(member, "n1") == "booting");
    post("state", "failed the node lacks its configured address 10.9.0.1");
    assert_eq!(phase(member, "n1"), "failed");
    post("observed", "failed units: slurmd.service\nslurmd.service: no controller");
    assert_eq!(state(member, "n1"), "done failed units: slurmd.service");

    // An image of release 0.5 reports without an observation, and its last note must not stay.
    ok(member, "deploy n2 compute");
    let own = rack.begin_boot(2);
    assert_eq!(rack.service.post(&format!("{own}/state"), "starting the OS"), 200);
    assert!(rack.finish_boot(&own, &rack.new_host_key()));
    assert_eq!(state(member, "n2"), "done ");
}

#[test]
fn the_old_ssh_authority_cannot_be_retired_while_a_node_boots() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "deploy n1 compute");
    rack.begin_boot(1);
    ok(&rack.member, "os ca rotate");
    assert!(refuses(&rack.member, "os ca retire", 107).contains("n1 may be booting"));
}

#[test]
fn only_the_right_for_secrets_moves_the_login_to_another_named_interface() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let (member, _service) = one_member();
    ok(
        &member,
        "node define m1 net.eth1.ipv4_address=10.0.0.1 net.eth2.ipv4_address=10.2.0.1 custom.nodesecret.key=hush-key",
    );
    ok(&member, "rights grant 61001 edit --nodes m1");
    let run_as_user = |line: &str| run(client_of(&member, 61_001).args(line.split(' ')));
    run_as_user("attrib m1 net.eth2.ipv4_address=10.2.0.2 net.ib0.ipv4_address=10.9.0.1").good();
    for change in ["net.eth1.ipv4_address=10.0.0.2", "net.eth0.ipv4_address=10.0.0.3", "net.eth2.bootable=true"] {
        assert!(run_as_user(&format!("attrib m1 {change}")).refused(77).contains("is sent"), "{change}");
    }
}

#[test]
fn an_adopted_nic_goes_to_the_interface_in_the_boot_network() {
    test_support::require!("curl");
    let (member, _service) = one_member();
    ok(&member, "node define m1 net.eth0.ipv4_address=10.0.0.1 net.eth1.ipv4_address=127.0.0.111");
    ok(&member, "discover saw 52:54:00:00:00:09 --pxe");
    ok(&member, "discover adopt 52:54:00:00:00:09 --as m1");
    assert_eq!(member.attribute("m1", "net.eth1.hwaddr").as_deref(), Some("52:54:00:00:00:09"));
}

#[test]
fn a_file_on_an_unreachable_boot_service_is_not_reported_as_lost() {
    test_support::require!("curl");
    let (member, service) = one_member();
    let address = service.url.trim_start_matches("http://").to_owned();
    drop(service);
    let second = Plan::new("mgt2").wan().start();
    second.join(&member);
    let _second_service = Service::start(&second);
    wait_until("the cause is named", PATIENCE, || {
        second.run(&["check"]).stdout.contains(&format!("mgt1 at {address}"))
    });
    assert!(!has_finding(&second, "boot-file-damaged"));

    let _service = Service::start(&member);
    wait_until("the report ends", PATIENCE, || !has_finding(&second, "boot-copy-failed"));
}
