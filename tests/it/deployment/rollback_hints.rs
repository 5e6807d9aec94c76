//! Runs the command that each hint of `os rollback` proposes, and checks its effect.

use serde_json::Value;

use super::images::Rack;
use super::*;

/// A rack whose nodes n1 and n2 run `compute` with the overlay `users`.
struct Site(Rack);

impl Site {
    fn start() -> Option<Self> {
        let site = Self(Rack::start()?);
        site.store_users("first", "--create");
        site.run("attrib n[1-3] deployment.overlays=users deployment.apiarmed=continuous deployment.profile=compute");
        assert!(site.0.boot(1) && site.0.boot(2));
        Some(site)
    }

    /// Runs a command that must succeed, and returns its notes.
    #[track_caller]
    fn run(&self, line: &str) -> String {
        let output = self.0.member.run(&Vec::from_iter(line.split_whitespace()));
        assert_eq!(output.code, 0, "{line}: {output:?}");
        output.stderr
    }

    fn import(&self, release: &str, options: &str) {
        let root = self.0.member.home().join("root");
        fs::write(root.join("release"), release).expect("our directory");
        let root = root.display();
        self.run(&format!("os import compute {root} --busybox {root}/usr/bin/busybox {options}"));
    }

    fn store_users(&self, text: &str, options: &str) {
        let dir = self.0.member.home().join("users");
        fs::create_dir_all(&dir).expect("our directory");
        fs::write(dir.join("users"), text).expect("our directory");
        self.run(&format!("os overlay users {} {options}", dir.display()));
    }

    fn revision(&self, node: &str, key: &str) -> Value {
        self.0.member.json(&["deploy", node, "--revisions"])["nodes"][node][key].take()
    }

    fn fail_boot(&self, node: u8) {
        assert_eq!(self.0.service.post(&format!("{}/state", self.0.begin_boot(node)), "failed panic"), 200);
    }

    /// Boots a node, through the installer if that is armed.
    fn boot(&self, node: u8) {
        let own = self.0.begin_boot(node);
        if states::phase(&self.0.member, &format!("n{node}")) == "installing" {
            assert_eq!(self.0.service.post(&format!("{own}/state"), "done"), 200);
        }
        assert!(self.0.finish_boot(&own, &self.0.new_host_key()));
    }

    /// Runs the command in the only note with this text in a shell, and boots the nodes that it resets. Returns its
    /// output.
    #[track_caller]
    fn follow(&self, notes: &str, text: &str) -> String {
        let [note] = Vec::from_iter(notes.lines().filter(|note| note.contains(text)))[..] else {
            panic!("expected one note with {text:?}:\n{notes}")
        };
        let arguments = note.split_once("collective ").expect("a command").1;
        let mut seen = self.0.machines.calls().len();
        let mut shell = clean("sh");
        shell
            .args(["-c", &format!("exec {COLLECTIVE} {arguments} 2>&1")])
            .env("COLLECTIVE_SOCKET", self.0.member.socket());
        let mut process = Process(shell.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("it starts"));
        let status = wait_for(note, PATIENCE * 4, || {
            let status = process.0.try_wait().expect("our child");
            for call in self.0.machines.calls().split_off(seen) {
                seen += 1;
                if let Some(node) = call.strip_suffix(" power boot") {
                    self.boot(node[1..].parse().expect("a number"));
                }
            }
            status
        });
        let output = std::io::read_to_string(process.0.stdout.take().expect("a pipe")).expect("text");
        assert!(status.success(), "{note}: {output}");
        output
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_the_proposed_deployment_repairs_a_canary_and_returns_it_to_service() {
    let Some(site) = Site::start() else { return };
    let member = &site.0.member;
    let working = site.revision("n1", "running");
    let refusal = member.run(&["os", "rollback", "compute"]).stderr;
    assert!(site.follow(&refusal, "os show").contains("released, on 2 nodes"));

    site.import("2", "--stage");
    let job = detach(member, "deploy n[1-2] compute --canary 1 --before before --after after");
    site.0.machines.wait_for("n1 power boot");
    site.fail_boot(1);
    assert_eq!(outcome(member, &job), "paused: failed waiting");
    assert!(site.run("os rollback compute --dry-run").contains("assigned revision of n1\n"));
    assert!(ok(member, "os list").contains("failed on 1 node"));
    assert_ne!(site.revision("n1", "assigned"), working);

    site.follow(&site.run("os rollback compute"), "to reboot");
    assert_eq!(site.revision("n1", "running"), working);
    assert_eq!(site.0.machines.calls().last().map(String::as_str), Some("n1 after"));
    assert!(!site.0.machines.calls().concat().contains("n2"));
}

#[test]
#[ignore = "second tier"]
fn heavy_a_named_overlay_returns_with_its_own_rollback_and_without_another_reboot() {
    let Some(site) = Site::start() else { return };
    let first = site.revision("n1", "running");
    site.import("2", "");
    site.store_users("second", "");
    site.boot(1);
    site.boot(2);
    let notes = site.run("os rollback compute");
    site.follow(&notes, "to reboot");
    assert_eq!(site.revision("n2", "running"), site.revision("n2", "assigned"));
    assert_ne!(site.revision("n2", "running"), first, "the accounts have stayed");

    let calls = site.0.machines.calls();
    site.follow(&site.run("os rollback users"), "to update");
    assert_eq!(["n1", "n2"].map(|node| site.revision(node, "running")), [first.clone(), first]);
    assert_eq!(site.0.machines.calls(), calls);
}

#[test]
fn the_system_of_an_image_returns_only_with_an_overlay_that_fits_it() {
    let Some(site) = Site::start() else { return };
    let member = &site.0.member;
    let version = || site.revision("n1", "assigned").as_str().expect("a revision")[8..29].to_owned();
    let first = version();
    let passwd = member.home().join("root/etc/passwd");
    fs::write(&passwd, fs::read_to_string(&passwd).expect("our file") + "slurm:x:64:64::/:/bin/false\n")
        .expect("our file");
    site.import("2", "--stage");
    let dir = member.home().join("own");
    fs::create_dir(&dir).expect("our directory");
    fs::write(dir.join("conf"), "new").expect("our directory");
    let store = format!("os overlay compute {}", dir.display());
    let listed = ok(member, "os show compute");
    assert!(refuses(member, &store, 107).contains("--all"));
    assert_eq!(ok(member, "os show compute"), listed);

    site.run("os release compute");
    fs::write(dir.join(".permissions"), "644 slurm:root conf").expect("our directory");
    site.run(&store);
    assert!(refuses(member, &format!("os rollback compute {first}"), 65).contains("user slurm"));
    fs::remove_file(dir.join(".permissions")).expect("our file");
    site.run(&store);
    let present = version();
    site.run(&format!("os rollback compute {first}"));
    assert_eq!(version(), format!("{}{}", &first[..10], &present[10..]));
}

#[test]
#[ignore = "second tier"]
fn heavy_the_proposed_repairs_give_no_node_a_staged_image_that_it_did_not_have() {
    let Some(site) = Site::start() else { return };
    site.import("2", "--stage");
    site.run("deploy n1 compute --prepare");
    site.boot(1);
    let working = ["n1", "n2"].map(|node| site.revision(node, "running"));
    site.import("3", "--stage");
    site.store_users("broken", "");
    site.fail_boot(1);
    site.fail_boot(2);
    let notes = site.run("os rollback users");
    site.follow(&notes, "power n1");
    site.follow(&notes, "deploy n2");
    assert_eq!(["n1", "n2"].map(|node| site.revision(node, "running")), working);

    // This returns to the second image, which stays staged.
    let notes = site.run("os rollback compute").replace("NODES", "n2");
    let notes = site.follow(&notes, "to roll it out");
    assert_eq!(site.revision("n2", "running"), working[0]);
    site.run("os release compute --dry-run");
    assert_eq!(site.revision("n3", "assigned"), working[1]);
    site.follow(&notes, "to release it");
    assert_eq!(site.revision("n3", "assigned"), working[0]);
}

#[test]
#[ignore = "second tier"]
fn heavy_the_proposed_sync_rolls_out_an_overlay_that_has_stayed_staged() {
    let Some(site) = Site::start() else { return };
    site.store_users("second", "--stage");
    assert!(site.run("deploy n1 compute --dry-run").contains("(staged)"));
    site.run("deploy n1 compute --prepare");
    site.boot(1);
    site.store_users("third", "--stage");
    let notes = site.run("os rollback users").replace("NODES", "n2");
    assert!(site.run("os sync n2").contains("newest overlay of users: it is staged"));
    assert_ne!(site.revision("n2", "running"), site.revision("n1", "running"));
    site.follow(&notes, "to roll it out");
    assert_eq!(site.revision("n2", "running"), site.revision("n1", "running"));
}

#[test]
#[ignore = "second tier"]
fn heavy_a_reinstallation_is_proposed_only_for_a_disk_with_the_image_that_was_rolled_back() {
    let Some(site) = Site::start() else { return };
    let working = site.revision("n1", "running");
    site.import("2", "--stage");
    site.run("deploy n2 compute --disk --released --prepare");
    site.boot(2);
    assert_eq!(site.revision("n2", "running"), working);
    assert!(!site.run("os release compute").contains("--disk"));
    site.run("deploy n[1,3] compute --disk --prepare");
    site.boot(1);

    let refusal = site.0.member.run(&["os", "rollback", "compute"]).stderr;
    site.follow(&refusal.replace("NODES", "n3"), "--cancel");
    site.follow(&site.run("os rollback compute"), "to erase and reinstall");
    assert_eq!(site.revision("n1", "running"), working);
    assert_eq!(site.0.machines.calls(), ["n1 bootdev network", "n1 power boot"]);
}
