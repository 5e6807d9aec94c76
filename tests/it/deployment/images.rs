//! Tests images and their secrets with a root that cannot boot, and an `ssh` that records what it would send.
//! `tests/packages/image` boots a real one.

use data_encoding::BASE64;

use super::states::phase;
use super::*;

const KEY: &str = "hush-munge-key";

/// A member with the image `compute`, whose overlay has secrets.
pub(super) struct Rack {
    pub(super) member: TestMember,
    pub(super) service: Service,
    pub(super) machines: Machines,
}

impl Rack {
    pub(super) fn start() -> Option<Self> {
        if ["mksquashfs", "curl", "ssh-keygen"].into_iter().any(test_support::lacks) {
            return None;
        }
        let (member, service, machines) = one_member_with_machines();
        let home = member.home().display();
        script(&member.home().join("bin/ssh"), &format!("[ ! -e {home}/down ] && cat >{home}/sent"));
        test_support::write_root_file_system(&member.home().join("root"));
        fs::create_dir(member.home().join("overlay")).expect("our directory");
        for (name, text) in [
            ("key", KEY),
            ("token.j2", "{{ node.custom.nodesecret.token }}"),
            ("motd.j2", "\nrack {{ node.location.rack }}"),
            ("script", "{{ ${#words} }}"),
            (".permissions", "0400 munge:munge key\n0600 root:root token\n0644 root:root motd\n0755 root:root script"),
        ] {
            fs::write(member.home().join("overlay").join(name), text).expect("our directory");
        }
        ok(&member, "attrib n[1-3] location.rack=r7 custom.nodesecret.token=hush-token crypted.rootpassword=hush-root");
        let options = format!("--overlay {home}/overlay --busybox {home}/root/usr/bin/busybox");
        ok(&member, &format!("os import compute {home}/root {options}"));
        // The end of each test searches the member's directory for secrets.
        fs::remove_dir_all(member.home().join("overlay")).expect("our directory");
        Some(Self { member, service, machines })
    }

    /// Stores a named overlay with these files.
    pub(super) fn add_overlay(&self, name: &str, files: &[(&str, &str)]) {
        let dir = self.member.home().join(name);
        for (path, text) in files {
            fs::create_dir_all(dir.join(path).parent().expect("a directory")).expect("our directory");
            fs::write(dir.join(path), text).expect("our directory");
        }
        ok(&self.member, &format!("os overlay {name} {} --create", dir.display()));
        fs::remove_dir_all(dir).expect("our directory");
    }

    /// Starts a boot, and returns the node's own path.
    pub(super) fn begin_boot(&self, node: u8) -> String {
        wait_for("the image is served", PATIENCE, || {
            Some(self.service.boot(node).split_once("collective.self=")?.1.split(' ').next()?.to_owned())
        })
    }

    /// Reports as the OS does, and returns whether the node has received its secrets.
    pub(super) fn finish_boot(&self, own: &str, host_key: &str) -> bool {
        assert_eq!(self.service.post(&format!("{own}/hostkey"), host_key), 200);
        assert_eq!(self.service.curl("127.0.0.99", &format!("{own}/state"), &["--data-binary", "running"]).0, 200);
        self.has_sent_secrets()
    }

    pub(super) fn boot(&self, node: u8) -> bool {
        self.finish_boot(&self.begin_boot(node), &self.new_host_key())
    }

    pub(super) fn new_host_key(&self) -> String {
        let key = self.member.home().join("host");
        let _ = fs::remove_file(&key);
        run(clean("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key)).good();
        fs::read_to_string(key.with_extension("pub")).expect("a public key")
    }

    pub(super) fn has_sent_secrets(&self) -> bool {
        let path = self.member.home().join("sent");
        let sent = fs::read_to_string(&path).expect("the manager has logged in");
        fs::remove_file(path).expect("our directory");
        let secrets = [BASE64.encode(KEY.as_bytes()), BASE64.encode(b"hush-token"), "ssh-ed25519-cert".into()];
        let found = secrets.map(|secret| sent.contains(&secret));
        assert_eq!(found, [sent.contains("chpasswd"); 3], "all secrets or none:\n{sent}");
        found[0]
    }
}

#[test]
fn only_one_boot_that_the_collective_has_started_gets_secrets() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, "deploy n1 compute");
    assert_eq!(rack.machines.calls(), ["n1 bootdev network", "n1 bootdev network persistent", "n1 power boot"]);
    let own = rack.begin_boot(1);
    assert!(rack.finish_boot(&own, &rack.new_host_key()));
    assert_eq!(rack.service.post(&format!("{own}/hostkey"), &rack.new_host_key()), 403, "a second key");
    assert_eq!(phase(member, "n1"), "running");

    let trusted = member.attribute("n1", "pubkeys.ssh");
    assert!(!rack.boot(1), "anybody can claim to reboot");
    assert_eq!(member.attribute("n1", "pubkeys.ssh"), trusted);
    assert!(ok(member, "deploy").contains("untrusted") && ok(member, "status").contains("got no secrets"));
    // If the claim was false, the node still has the trusted key. Otherwise the login fails.
    ok(member, "os sync n1");
    assert!(rack.has_sent_secrets());
    fs::write(member.home().join("down"), "").expect("our directory");
    let failed = member.run(&["os", "sync", "n1"]);
    assert!(failed.code == 1 && (failed.stdout + &failed.stderr).contains("--trust"));
    fs::remove_file(member.home().join("down")).expect("our file");
    ok(member, "os sync n1 --trust");
    assert_ne!(member.attribute("n1", "pubkeys.ssh"), trusted);
    assert!(rack.has_sent_secrets() && !ok(member, "deploy").contains("untrusted"));

    // A key that an editor of attributes has set is not trusted either.
    member.ok(&["attrib", "n1", &format!("pubkeys.ssh={}", rack.new_host_key().trim())]);
    assert_eq!(member.run(&["os", "sync", "n1"]).code, 1);
    assert!(!rack.has_sent_secrets());

    ok(member, "power n1 off");
    assert!(!rack.boot(1));
    ok(member, "power n1 reset");
    wait_until("the reset is stored", PATIENCE, || rack.boot(1));
    assert!(!rack.boot(1));
    ok(member, "attrib --group everything deployment.apiarmed=continuous");
    assert!(rack.boot(1));
}

#[test]
fn nothing_that_http_serves_contains_a_secret() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "deploy n1 compute");
    ok(&rack.member, "deploy n2 compute --disk");
    for node in [1, 2] {
        let (status, script) = rack.service.get(node, &format!("{}/overlay.sh", rack.begin_boot(node)));
        assert_eq!(status, 200, "{script}");
        for text in ["\nrack r7", "{{ ${#words} }}", &format!("n{node}\n")] {
            assert!(script.contains(&BASE64.encode(text.as_bytes())), "{text}: {script}");
        }
        assert!(!script.contains("put /key") && !script.contains("put /token") && !script.contains("$6$"), "{script}");
    }
    let files = &rack.member.json(&["os", "show", "compute"])["files"];
    let hash = files["collective-overlay"]["sha256"].as_str().expect("a hash");
    let (status, stored) = rack.service.get(9, &format!("/files/{hash}"));
    assert!(status == 200 && !stored.contains(KEY) && !stored.contains(&BASE64.encode(KEY.as_bytes())));
    let rendered = ok(&rack.member, "os render compute n1");
    assert!(rendered.contains("rack r7") && !rendered.contains("hush"), "{rendered}");
}

#[test]
fn a_node_is_not_running_until_its_manager_can_log_in() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "deploy n1 compute --disk");
    let own = rack.begin_boot(1);
    assert_eq!(rack.service.post(&format!("{own}/state"), "done"), 200);
    assert!(rack.service.boot(1).contains("nothing to boot"), "the disk is written once");
    let host_key = rack.new_host_key();
    assert_eq!(rack.service.post(&format!("{own}/hostkey"), &host_key), 200);
    fs::write(rack.member.home().join("down"), "").expect("our directory");
    assert_eq!(rack.service.post(&format!("{own}/state"), "running"), 502);
    assert_eq!(phase(&rack.member, "n1"), "booting");
    fs::remove_file(rack.member.home().join("down")).expect("our directory");
    assert!(rack.finish_boot(&own, &host_key));
    assert_eq!(phase(&rack.member, "n1"), "running");
}

#[test]
fn a_request_for_secrets_is_acknowledged_before_their_delivery() {
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "deploy n1 compute");
    let own = rack.begin_boot(1);
    assert_eq!(rack.service.post(&format!("{own}/hostkey"), &rack.new_host_key()), 200);
    let poll = || {
        let (status, text) = rack.service.curl("127.0.0.99", &format!("{own}/sync"), &["--data-binary", "poll"]);
        format!("{status} {}", text.trim())
    };
    fs::write(rack.member.home().join("down"), "").expect("our directory");
    let before = state(&rack.member, "n1");
    assert_eq!(poll(), "200 queued");
    assert_eq!(rack.service.post(&format!("{own}0/sync"), "poll"), 403, "another ticket");
    wait_until("the node hears of the failure", PATIENCE, || poll().starts_with("502"));
    assert_ne!(state(&rack.member, "n1"), before, "its state shows the cause");
    fs::remove_file(rack.member.home().join("down")).expect("our directory");
    assert_eq!(poll(), "200 queued");
    wait_until("the secrets arrive", PATIENCE, || poll() == "200 synced");
    assert!(rack.has_sent_secrets() && phase(&rack.member, "n1") == "booting");
    assert_eq!(rack.service.post(&format!("{own}/observed"), ""), 200);
    assert_eq!(phase(&rack.member, "n1"), "running");
}

#[test]
fn deploy_touches_no_node_unless_the_overlay_renders_for_all() {
    let Some(rack) = Rack::start() else { return };
    let error = refuses(&rack.member, "deploy n[1-4] compute", 65);
    assert!(error.contains("/motd.j2, line 2") && error.contains("location") && error.contains("for n4"), "{error}");
    ok(&rack.member, "attrib n4 location.rack=r8");
    assert!(refuses(&rack.member, "deploy n[1-4] compute", 65).contains("/token.j2, line 1"));
    ok(&rack.member, "attrib n1 deployment.storage=m2");
    assert!(refuses(&rack.member, "deploy n1 compute --disk", 65).contains("in deployment.storage is not the name"));
    assert!(rack.machines.calls().is_empty() && ok(&rack.member, "deploy").is_empty());

    // A node would get a new overlay at its next boot, without any deployment.
    ok(&rack.member, "attrib n2 deployment.profile=compute/disk");
    let overlay = rack.member.home().join("overlay");
    fs::create_dir(&overlay).expect("our directory");
    fs::write(overlay.join("motd.j2"), "{{ node.name | uper }}").expect("our directory");
    assert!(refuses(&rack.member, &format!("os overlay compute {}", overlay.display()), 65).contains("for n2"));
    refuses(&rack.member, "os remove compute", 107);
}

#[test]
fn the_rights_for_one_rack_boot_an_image_but_do_not_decide_what_is_trusted() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let Some(rack) = Rack::start() else { return };
    ok(&rack.member, "rights grant 61001 deploy,edit,run:os-sync --nodes n[1-2]");
    let run_as_user = |line: &str| run(client_of(&rack.member, 61_001).args(line.split(' ')));
    run_as_user("deploy n1 compute").refused(77);
    ok(&rack.member, "attrib n2 deployment.profile=compute");
    run_as_user("deploy n1 compute").good();
    assert!(rack.boot(1));
    run_as_user("os sync n1").good();
    assert!(rack.has_sent_secrets());
    assert!(!run_as_user("os render compute n1").good().contains("/token"));
    for line in
        ["attrib n1 deployment.apiarmed=continuous", "os sync n1 --trust", "os rollback compute", "os ca rotate"]
    {
        assert_ne!(run_as_user(line).code, 0, "{line}");
    }
    run_as_user("os sync n3").refused(77);
}

#[test]
fn a_rotation_keeps_the_old_authority_until_it_is_retired() {
    test_support::require!("curl", "ssh-keygen");
    let (member, _service) = one_member();
    let first = ok(&member, "os ca");
    assert!(first.starts_with("ssh-ed25519 "));
    ok(&member, "os ca rotate");
    let second = ok(&member, "os ca");
    assert_ne!(second, first);
    refuses(&member, "os ca rotate", 107);
    assert_eq!(ok(&member, "os ca"), second);
    member.ok(&["attrib", "n1", "pubkeys.ssh=ssh-ed25519 AAAA"]);
    fs::create_dir(member.home().join("bin")).expect("our directory");
    script(&member.home().join("bin/ssh"), "exit 255");
    let output = member.run(&["os", "ca", "retire"]);
    assert!(output.code == 107 && output.stderr.contains("n1 may trust only"), "{output:?}");
    script(&member.home().join("bin/ssh"), &format!("grep -qF '{}'", second.trim()));
    ok(&member, "os ca retire");
    ok(&member, "os ca rotate");
}
