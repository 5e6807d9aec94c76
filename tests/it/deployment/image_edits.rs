//! Tests `os exec` and `os export` with a root whose only real program is this machine's BusyBox.

use std::os::unix::fs::PermissionsExt;

use super::images::Rack;
use super::*;

/// A member with an image that has a shell and a private key.
struct Editor {
    rack: Rack,
    /// The `TMPDIR` of its commands.
    tmp: PathBuf,
}

impl Editor {
    fn start(import_options: &str) -> Option<Self> {
        if !nix::unistd::geteuid().is_root() {
            test_support::skip("only root can unpack an image");
            return None;
        }
        if ["bwrap", "busybox"].into_iter().any(test_support::lacks) {
            return None;
        }
        let rack = Rack::start()?;
        let import = rack.import_with_key("hush-first");
        let add_shell = r#"mkdir bin; ln -s usr/lib usr/sbin .; cp "$(command -v busybox)" bin
            for name in $(bin/busybox --list); do [ -e "bin/$name" ] || ln -s busybox "bin/$name"; done
            ln -s /run/resolved etc/resolv.conf; echo open >etc/accepted; chmod 600 etc/accepted"#;
        run(clean("sh").args(["-ec", add_shell]).current_dir(rack.member.in_clear("root"))).good();
        ok(&rack.member, &format!("{import} --public /etc/accepted{import_options}"));
        let tmp = rack.member.in_clear("tmp");
        fs::create_dir(&tmp).expect("our directory");
        Some(Self { rack, tmp })
    }

    /// Returns the command that runs a script in the image.
    fn exec(&self, options: &[&str], script: &str) -> Command {
        let mut command = client_of(&self.rack.member, 0);
        command
            .env("TMPDIR", &self.tmp)
            .args(["os", "exec", "compute"])
            .args(options)
            .args(["--", "sh", "-ec", script]);
        command
    }

    fn shown(&self) -> serde_json::Value {
        self.rack.member.json(&["os", "show", "compute"])
    }

    fn leftovers(&self) -> Vec<PathBuf> {
        fs::read_dir(&self.tmp).expect("our directory").map(|entry| entry.expect("an entry").path()).collect()
    }

    /// Starts a script that waits until the file `go` appears in the directory that is returned.
    fn begin_waiting(&self) -> (Child, PathBuf) {
        let shared = self.rack.member.in_clear("shared");
        fs::create_dir(&shared).expect("our directory");
        let script = "echo mine >/etc/mine; : >/mnt/started; until [ -e /mnt/go ]; do sleep 0.1; done";
        let mut command = self.exec(&["--bind", &format!("{}:/mnt", shared.display())], script);
        let child = command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().expect("the client starts");
        wait_until("the command runs", PATIENCE, || shared.join("started").exists());
        (child, shared)
    }
}

#[test]
fn a_command_changes_the_image_which_keeps_its_private_files_its_overlay_and_its_options() {
    let Some(editor) = Editor::start(" --kernel 6.10 --driver card") else { return };
    let member = &editor.rack.member;
    ok(member, "deploy n1 compute --prepare");
    let before = editor.shown();
    let script = "grep -q first /etc/munge/munge.key; if policy-rc.d; then exit 9; fi; echo new >/etc/new
        cp -r /usr/lib/modules/6.10 /usr/lib/modules/6.11; umask 077; echo secret >/etc/token";
    let output = run(&mut editor.exec(&[], script));
    assert!(output.code == 0 && output.stderr.contains(" deploy n1 compute --canary 1"), "{output:?}");
    assert!(output.stderr.contains("2 private files") && editor.leftovers().is_empty(), "{output:?}");

    let after = editor.shown();
    assert_eq!(after["versions"][0]["state"], "staged");
    assert_eq!(after["files"]["collective-overlay"], before["files"]["collective-overlay"]);
    assert_eq!([&after["image"]["kernel"], &after["image"]["drivers"]], [&"6.10".into(), &before["image"]["drivers"]]);
    assert!(member.json(&["log"]).to_string().contains("grep -q first /etc/munge/munge.key"));

    let file = member.in_clear("root.tar.gz");
    ok(member, &format!("os export compute {}", file.display()));
    assert_eq!(fs::metadata(&file).expect("it is written").permissions().mode() & 0o777, 0o600);
    let compare = "mkdir exported; tar -C exported -xzf root.tar.gz; diff -rq --no-dereference root exported | sort";
    assert_eq!(
        run(clean("sh").args(["-ec", compare]).current_dir(member.in_clear(""))).good(),
        "Only in exported/etc: new\nOnly in exported/etc: token\nOnly in exported/usr/lib/modules: 6.11\n"
    );
}

#[test]
fn an_edit_takes_nothing_from_the_host_and_a_further_public_path_is_a_change() {
    test_support::require!("setfacl");
    let Some(editor) = Editor::start("") else { return };
    let member = &editor.rack.member;
    run(clean("setfacl").args(["-d", "-m", "o::---"]).arg(&editor.tmp)).good();
    run(&mut editor.exec(&[], "umask 022; echo first >>/etc/hosts; echo new >/etc/new")).good();
    run(&mut editor
        .exec(&[], "sed -i s/^first$/edited/ /etc/hosts; echo second >>/etc/hosts; umask 077; echo own >/etc/own"))
    .good();

    ok(member, &format!("os export compute {}", member.in_clear("root.tar").display()));
    let read = "mkdir out; tar -C out -xpf root.tar; cd out; cat etc/hosts; stat -c %a etc/hosts etc/new bin/busybox";
    assert_eq!(
        run(clean("sh").args(["-ec", read]).current_dir(member.in_clear(""))).good(),
        "edited\nsecond\n644\n644\n755\n"
    );

    let output = run(&mut editor.exec(&["--public", "/etc/own"], "true"));
    assert!(output.stdout.contains("replaced") && output.stderr.contains("1 private file"), "{output:?}");
}

#[test]
fn a_command_that_fails_is_interrupted_or_changes_nothing_leaves_nothing() {
    let Some(editor) = Editor::start("") else { return };
    let before = editor.shown()["files"].take();
    assert_eq!(run(&mut editor.exec(&[], "echo new >/etc/new; exit 3")).code, 3);
    let output = run(&mut editor.exec(&[], "cat /etc/hosts; echo a >/tmp/a; : >/etc/b; rm /etc/b")).good();
    assert_eq!(output, fs::read_to_string("/etc/hosts").expect("this host's file") + "profile compute is unchanged\n");

    let (mut child, _) = editor.begin_waiting();
    run(clean("kill").arg(child.id().to_string())).good();
    assert_eq!(child.wait().expect("the client ends").code(), Some(143));
    assert!(editor.shown()["files"] == before && editor.leftovers().is_empty());
}

#[test]
fn a_version_that_was_stored_meanwhile_stays_and_the_result_can_be_imported() {
    let Some(editor) = Editor::start("") else { return };
    let member = &editor.rack.member;
    let (child, shared) = editor.begin_waiting();
    run(&mut editor.exec(&[], "echo theirs >/etc/theirs")).good();
    let theirs = editor.shown();
    assert_eq!(theirs["versions"][0]["state"], "released", "no node has the image");

    fs::write(shared.join("go"), "").expect("our directory");
    let output = child.wait_with_output().expect("the client ends");
    assert!(!output.status.success() && editor.shown()["versions"] == theirs["versions"], "{output:?}");
    let [kept] = &editor.leftovers()[..] else { panic!("{output:?}") };
    assert_eq!(fs::metadata(kept).expect("it is kept").permissions().mode() & 0o777, 0o700);
    assert!(kept.join("root/etc/mine").exists() && !kept.join("root/mnt").exists());
    let stderr = String::from_utf8_lossy(&output.stderr);
    ok(member, stderr[stderr.rfind("os import").expect("it names the import")..].trim());
}

#[test]
fn systemd_nspawn_runs_the_command_if_bubblewrap_is_missing() {
    test_support::require!("systemd-nspawn");
    let Some(editor) = Editor::start("") else { return };
    let programs = editor.rack.member.in_clear("programs");
    fs::create_dir(&programs).expect("our directory");
    let link = "for name in systemd-nspawn mksquashfs unsquashfs rm sleep; do ln -s $(command -v $name) .; done";
    run(clean("sh").args(["-ec", link]).current_dir(&programs)).good();

    let exec = |script| run(editor.exec(&[], script).env("PATH", &programs)).good();
    assert_eq!(exec("true"), "profile compute is unchanged\n");
    assert!(exec("test -d /run/host; echo new >/etc/new").contains("replaced"));
}
