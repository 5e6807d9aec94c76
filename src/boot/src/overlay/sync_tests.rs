//! Runs the real scripts of a boot, a sync and a comparison in a chroot that borrows `/usr` from this machine.

mod image_files;

use std::fs;
use std::process::{Command, Output};

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use tempfile::TempDir;

use super::script::{Delivery, HostCredentials, SECRETS_MARK, for_boot, for_delivery, for_dry_run};
use super::{Content, Entry, Files};

const AUTHORITY: &str = "ssh-ed25519 AUTHORITY";
const IMAGE: &str = r"mkdir -p dev proc run usr home opt root var/lib etc/ssh etc/sudoers.d
    for name in bin sbin lib lib64; do ln -s usr/$name .; done
    touch dev/null; cd etc
    printf 'root:x:0:0::/root:/bin/sh\nmunge:x:101:101::/:/bin/false\nsshd:x:74:74::/:/bin/false\n' >passwd
    printf 'root:x:0:\nmunge:x:101:\n' >group
    printf 'root:*:1::::::\nmunge:!:1::::::\n' >shadow; chmod 600 shadow
    printf 'if true; then\n  A=1\nfi\n' >profile
    printf '# mounts\nLABEL=builder / xfs defaults 0 0\nold:/data /data nfs ro 0 0\ntmpfs /tmp tmpfs rw 0 0\n' >fstab
    printf 'no line break' >motd; echo 'UsePAM yes' >ssh/sshd_config; echo 'pool example' >chrony.conf
    echo Tiny >release; ln -s release issue";
const ENTER: &str = "mount --bind -o ro /usr usr; mount --bind /dev/null dev/null; mount -t proc proc proc";
/// Prints all files with their types, modes, owners and contents.
const LIST: &str = r"find /etc /root /opt /home -printf '%p %y %m %U:%G %l\n' | sort
    find /etc /root /opt /home -type f | sort | xargs -d '\n' tail -n +1";

struct Node {
    root: TempDir,
    /// Commands that mount further file systems.
    mounts: &'static str,
    shell: &'static str,
}

fn can_run() -> bool {
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        test_support::skip("a chroot needs root");
    }
    is_root
}

fn delivery(files: &Files, prunes: bool) -> Delivery {
    let (private, public) = files.clone().into_iter().partition(|(_, entry)| entry.is_private());
    Delivery {
        public: Some(public),
        private: Some(private),
        prunes,
        withdraws_root_password: true,
        ..Delivery::default()
    }
}

/// Returns files with these texts. A path after `!` is private.
fn files(texts: &[(&str, &str)]) -> Files {
    let mut files = Files::new();
    for (path, text) in texts {
        let mode = if path.starts_with('!') { 0o600 } else { 0o644 };
        files.insert(path.trim_start_matches('!').to_owned(), Entry { mode, ..Entry::file((*text).to_owned()) });
    }
    files
}

impl Node {
    fn unbooted() -> Self {
        let root = tempfile::tempdir().expect("a directory");
        assert!(Command::new("sh").args(["-ec", IMAGE]).current_dir(&root).status().expect("a shell").success());
        Self { root, mounts: "", shell: "/bin/sh" }
    }

    fn boot(files: &Files) -> Self {
        let node = Self::unbooted();
        let mut delivery = delivery(files, false);
        let public = delivery.public.take().expect("it has both parts");
        node.run_first_stage(&public);
        node.deliver(Delivery { is_for_boot: true, ..delivery });
        node
    }

    fn run_first_stage(&self, public: &Files) {
        // That step needs the units of a real image.
        self.run(&for_boot(public, Some(AUTHORITY)).replace("\nprepare_boot BOOT", "\n: "));
    }

    fn try_run(&self, script: &str) -> Output {
        fs::write(self.root.path().join("script"), script).expect("our directory");
        let enter = format!("{ENTER}\n{}\nexec chroot . {} -e /script", self.mounts, self.shell);
        Command::new("unshare")
            .args(["--mount", "sh", "-ec", &enter])
            .current_dir(&self.root)
            .output()
            .expect("unshare")
    }

    fn run(&self, script: &str) -> String {
        let output = self.try_run(script);
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn deliver(&self, delivery: Delivery) -> String {
        let secrets = HostCredentials { host_certificate: "a certificate".to_owned(), root_password: None };
        self.run(&for_delivery(delivery, AUTHORITY, Some(&secrets)))
    }

    fn sync(&self, files: &Files) -> String {
        self.deliver(delivery(files, false))
    }

    fn prune(&self, files: &Files) -> String {
        self.deliver(delivery(files, true))
    }

    fn refusal(&self, files: &Files, prunes: bool) -> String {
        let output = self.try_run(&for_delivery(delivery(files, prunes), AUTHORITY, None));
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    fn compare(&self, files: &Files) -> String {
        self.run(&for_dry_run(delivery(files, false)))
    }

    fn text(&self, path: &str) -> String {
        fs::read_to_string(self.root.path().join(path)).unwrap_or_else(|_| "absent".to_owned())
    }
}

/// The paths of random overlays, each with the lines from which its text is drawn.
const CHOICES: [(&str, &str); 20] = [
    ("/etc/passwd.append", "ann:x:900:9::/:/bin/sh|ann:x:902:9::/:/bin/sh|bob:x:901:9::/:/bin/sh|munge:x:7:7::/:/x"),
    ("/etc/group.append", "users:x:9:ann|munge:x:101:bob"),
    ("/etc/shadow.append", "ann:hash:1::::::|root:hash:1::::::"),
    ("/etc/fstab", "a:/a /a nfs ro 0 0|/dev/x / ext4 rw 0 0"),
    ("/etc/fstab.append", "new:/data /data/ nfs rw 0 0|/dev/a none swap sw 0 0|/dev/b none swap sw 0 0|# note"),
    ("/etc/profile.append", "if true; then|fi||  A=1|-e \\n *"),
    ("/etc/motd", "hello|bye"),
    ("/etc/motd.append", "hello|no line break"),
    ("/etc/issue", "Other"),
    ("/etc/issue.append", "Tiny|more"),
    ("/etc/chrony.conf.append", "makestep 1 3"),
    ("/etc/chrony.collective.conf", "server a"),
    ("/etc/ssh/shosts.equiv", "n1|n2"),
    ("/etc/ssh/sshd_config", "UsePAM no"),
    ("/etc/ssh/sshd_config.append", "Match User ann|UsePAM yes"),
    ("/etc/ssh/ssh_config.append", "Host *"),
    ("/etc/sudoers.d/it's 100%", "ann"),
    ("/etc/created.append", "one|two"),
    ("/root/.ssh/authorized_keys", "key0"),
    ("/root/.ssh/authorized_keys.append", "key1|key2|key3"),
];

fn pick<T: Copy>(random: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[random.next_u32() as usize % choices.len()]
}

fn random_overlay(random: &mut ChaCha8Rng) -> Files {
    let mut contents = Vec::new();
    for (path, lines) in CHOICES {
        let lines: Vec<_> = lines.split('|').collect();
        let text: Vec<_> = (0..pick(random, &[1, 2, 4])).map(|_| pick(random, &lines)).collect();
        contents.push((path, Content::File((text.join("\n") + pick(random, &["", "\n"])).into_bytes())));
    }
    contents.push(("/etc/sudoers.d", Content::Directory { is_enforced: pick(random, &[false, true]) }));
    contents.retain(|_| pick(random, &[false, false, true]));
    match random.next_u32() % 4 {
        0 => contents.push(("/opt/app", Content::File(Vec::new()))),
        1 => contents.push(("/opt/app", Content::Link("/home".to_owned()))),
        2 => {
            contents.push(("/opt/app", Content::Directory { is_enforced: false }));
            contents.push(("/opt/app/file", Content::File(Vec::new())));
        }
        _ => {}
    }
    let mut files = Files::new();
    for (path, content) in contents {
        let owner = pick(random, &["root:root", "5:6"]).to_owned();
        files.insert(path.to_owned(), Entry { mode: pick(random, &[0o644, 0o755, 0o640]), owner, content });
    }
    files
}

fn check_random_changes(seed: u64) {
    let random = &mut ChaCha8Rng::seed_from_u64(seed);
    let mut node = Node::boot(&random_overlay(random));
    if seed % 2 == 1 {
        // This is the sh of RHEL and SUSE.
        node.shell = "/bin/bash --posix";
    }
    for step in 0..3 {
        node.run(&format!("echo local{step} >>/etc/profile; echo local{step}:x:5{step}: >>/etc/group"));
        if pick(random, &[false, true]) {
            // Without --prune, a file cannot take the place of a full directory, so this sync may be refused.
            node.try_run(&for_delivery(delivery(&random_overlay(random), false), AUTHORITY, None));
        }
        let overlay = random_overlay(random);
        // Some of the private lines are for readable files, which fails a sync, but not the delivery of a boot.
        node.deliver(Delivery { is_for_boot: true, ..delivery(&overlay, true) });
        let changes = node.compare(&overlay);
        assert!(changes.lines().all(|line| line.starts_with("omitted:")), "seed {seed}, step {step}: {changes}");
        let synced = node.run(LIST);
        let (local, synced): (Vec<_>, Vec<_>) = synced.lines().partition(|line| line.starts_with("local"));
        assert_eq!(local.len(), 2 * (step + 1), "seed {seed}: {local:?}");
        assert_eq!(synced, Node::boot(&overlay).run(LIST).lines().collect::<Vec<_>>(), "seed {seed}, step {step}");
    }
}

/// The variable `SYNC_SEEDS` sets how many seeds are tried.
#[test]
fn a_pruned_node_equals_a_freshly_booted_one() {
    let seeds = std::env::var("SYNC_SEEDS").map_or(2, |count| count.parse().expect("a number"));
    if can_run() {
        (0..seeds).for_each(check_random_changes);
    }
}

#[test]
fn private_lines_for_a_readable_file_are_omitted_and_fail_a_sync_that_delivers_the_rest() {
    if !can_run() {
        return;
    }
    let node = Node::unbooted();
    node.run("mkdir -m 750 /opt/closed; mkdir /opt/closed/open; echo own >/opt/closed/open/file");
    node.run("echo own >/run/open; ln -s /run/open /opt/link");
    let overlay = files(&[
        ("!/etc/created.append", "safe"),
        ("!/etc/fstab.append", "//nas/x /mnt/x cifs password=hush 0 0"),
        ("!/etc/issue.append", "hush"),
        ("/etc/motd.append", "safe"),
        ("!/etc/passwd.append", "safe:x:900:9::/:/bin/sh"),
        ("!/etc/profile.append", ""),
        ("!/etc/shadow.append", "safe:hash:1::::::"),
        ("!/opt/closed/open/file.append", "safe"),
        ("!/opt/link.append", "hush"),
        ("/opt/replaced", "public"),
        ("!/opt/replaced.append", "hush"),
    ]);
    let mut both = delivery(&overlay, false);
    both.public.as_mut().expect("it has both parts").extend(files(&[("/opt/new.append", "public")]));
    both.private.as_mut().expect("it has both parts").extend(files(&[("!/opt/new.append", "hush")]));
    let output = node.try_run(&for_delivery(both, AUTHORITY, None));
    let expected = "for /etc/fstab, /etc/release, /opt/link, /opt/new, /opt/replaced are omitted";
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected), "{output:?}");
    assert_eq!(node.run("! grep -rl hush /etc /opt /run"), "");
    let delivered = "/etc/created /etc/motd /etc/passwd /etc/shadow /opt/closed/open/file\n";
    assert_eq!(node.run("grep -rl safe /etc /opt | sort | xargs"), delivered);

    assert!(node.compare(&overlay).contains("omitted: the private lines for /etc/fstab"));
    assert!(node.deliver(Delivery { is_for_boot: true, ..delivery(&overlay, false) }).contains("omitted:"));
}

#[test]
fn private_lines_are_withdrawn_when_their_file_becomes_readable() {
    if !can_run() {
        return;
    }
    let node = Node::unbooted();
    node.run("chmod 640 /etc/profile");
    node.sync(&files(&[("!/etc/profile.append", "hush")]));
    assert!(node.text("etc/profile").contains("hush"));

    // This sync does not carry the private part.
    let public = Delivery { public: Some(files(&[("/etc/profile", "open\n")])), ..Delivery::default() };
    assert!(!node.try_run(&for_delivery(public, AUTHORITY, None)).status.success());
    assert_eq!(node.text("etc/profile"), "open\n");
}

#[test]
fn sync_removes_obsolete_lines_and_ssh_trust_but_other_files_only_with_prune() {
    if !can_run() {
        return;
    }
    let node = Node::boot(&files(&[
        ("/etc/passwd.append", "ann:x:900:9::/:/bin/sh"),
        ("!/etc/shadow.append", "munge:hush:1::::::"),
        ("/etc/motd", "hello"),
        ("/etc/sudoers.d/ann", "ALL"),
        ("/etc/ssh/shosts.equiv", "n2"),
    ]));
    let none = Files::new();
    let before = node.run(LIST);
    let preview = node.compare(&none);
    assert_eq!(node.run(LIST), before);
    let obsolete = ["obsolete: /etc/sudoers.d/ann (--prune removes", "obsolete: /etc/motd (--prune restores"];
    for line in ["  -ann:x:900", "changed: /etc/shadow", "to be removed: /etc/ssh/shosts"].iter().chain(&obsolete) {
        assert!(preview.contains(line) && !preview.contains("hush"), "{line}: {preview}");
    }
    let output = node.sync(&none);
    assert!(obsolete.iter().all(|line| output.contains(line)), "{output}");
    assert_eq!(node.run("grep -rlE 'ann:|hush|n2|Hostbased|ALL|hello' /etc | sort"), "/etc/motd\n/etc/sudoers.d/ann\n");
    assert_eq!(node.prune(&none), "removed: /etc/sudoers.d/ann\nrestored: /etc/motd\n");
}

#[test]
fn a_sync_leaves_omitted_parts_unchanged() {
    if !can_run() {
        return;
    }
    let network = "/etc/systemd/network/10-collective-eth0.network";
    let node = Node::boot(&files(&[("!/etc/key", "hush"), ("!/etc/key.append", "B=2"), (network, "[Match]")]));
    let before = node.run(LIST);
    assert_eq!(node.deliver(Delivery { public: Some(Files::new()), prunes: true, ..Delivery::default() }), "");
    assert_eq!(node.run(LIST), before);
}

#[test]
fn edits_on_the_node_survive_also_inside_the_added_lines() {
    if !can_run() {
        return;
    }
    let ann = ("/etc/passwd.append", "ann:x:900:9::/:/bin/sh");
    let node = Node::boot(&files(&[("/etc/profile.append", "if false; then\n  B=2\nfi\n"), ann]));
    node.run(r"sed -i '/B=2/a C=3' /etc/profile; printf 'if :; then :\nfi\n' >>/etc/profile");
    node.run("sed -i 's/^ann:[*]/ann:own/' /etc/shadow");
    node.sync(&files(&[ann]));
    assert_eq!(node.text("etc/profile"), "if true; then\n  A=1\nfi\nC=3\nif :; then :\nfi\n");
    assert!(node.text("etc/shadow").contains("ann:own:"));

    // The image's own copy of a line is not taken for one that somebody has deleted.
    node.sync(&files(&[("/etc/release.append", "Tiny")]));
    node.run("sed -i 2d /etc/release");
    node.sync(&Files::new());
    assert_eq!(node.text("etc/release"), "Tiny\n");
    assert!(!node.text("etc/shadow").contains("ann"));
}

#[test]
fn fstab_entries_are_replaced_by_mount_point_and_all_swap_entries_are_added() {
    if !can_run() {
        return;
    }
    let added = "new:/data /data/ nfs rw 0 0\n/dev/a none swap sw 0 0\n/dev/b none swap sw 0 0\n";
    let node = Node::boot(&files(&[("/etc/fstab.append", added)]));
    assert_eq!(node.text("etc/fstab"), format!("# mounts\ntmpfs /tmp tmpfs rw 0 0\n{added}"));
}

#[test]
fn only_local_file_systems_are_written_or_pruned() {
    if !can_run() {
        return;
    }
    let mut node = Node::boot(&files(&[("/home/old", "overlay")]));
    node.run("mkdir /share /scratch; echo user | tee /share/key >/share/old; ln -s /home /users");
    node.mounts = "mount --bind share home; mount -t tmpfs -o ro tmpfs opt; mount -t tmpfs tmpfs scratch";
    let paths = ["!/home/key", "/users/key.append", "/opt/a/b", "/scratch/file", "!/etc/key"];
    let output = node.prune(&files(&paths.map(|path| (path, "overlay"))));
    let skipped: Vec<_> = output.lines().filter_map(|line| line.strip_prefix("skipped: ")?.split(' ').next()).collect();
    assert_eq!(skipped, ["/home/old", "/home/key", "/users/key", "/opt/a/b"]);
    assert_eq!(node.run("cat /share/* /etc/key"), "user\nuser\noverlay");
}

#[test]
fn a_node_without_a_record_adopts_the_lines_that_it_has() {
    if !can_run() {
        return;
    }
    let node = Node::unbooted();
    node.run("echo ann:x:1900:9::/:/bin/sh >>/etc/passwd; echo B=2 >>/etc/profile; echo ALL >/etc/sudoers.d/ann");
    let accounts = "root:x:0:0::/root:/bin/sh\nann:x:1900:9::/:/bin/sh";
    let same =
        files(&[("/etc/passwd.append", accounts), ("/etc/profile.append", "B=2"), ("/etc/sudoers.d/ann", "ALL")]);
    assert!(node.sync(&same).starts_with("no record"));
    assert!(node.prune(&Files::new()).starts_with("obsolete: /etc/sudoers.d/ann (kept"));
    for file in ["etc/passwd", "etc/profile"] {
        assert_eq!(node.text(file), Node::unbooted().text(file));
    }
}

#[test]
fn a_failed_sync_does_not_lock_the_members_out() {
    if !can_run() {
        return;
    }
    let node = Node::boot(&Files::new());
    let mut overlay = files(&[("/root/.ssh/authorized_keys", "key")]);
    overlay.insert("/opt/a/b/c".to_owned(), Entry { owner: "typo:root".to_owned(), ..Entry::file(String::new()) });
    let output = node.try_run(&for_delivery(delivery(&overlay, false), AUTHORITY, None));
    assert!(
        !output.status.success() && output.stderr.ends_with(b"cannot give /opt/a/b/c to typo:root\n"),
        "{output:?}"
    );
    assert_eq!(node.text("root/.ssh/authorized_keys"), format!("key\ncert-authority {AUTHORITY} collective-ca\n"));
    assert_eq!(node.run("ls -A /run"), "", "no draft is left");
}

#[test]
fn the_script_writes_any_name_and_content_and_nothing_if_it_is_truncated() {
    if !can_run() {
        return;
    }
    let node = Node::boot(&Files::new());
    let path = format!("opt/it's $(here)/a\n\\b *{}", "x".repeat(220));
    let content = b"END_\n$(exit 1)\0\xff".to_vec();
    let entry = Entry { mode: 0o4751, owner: "5:6".to_owned(), content: Content::File(content.clone()) };
    let script = for_delivery(delivery(&Files::from([(format!("/{path}"), entry)]), false), AUTHORITY, None);
    assert!(!node.try_run(&script[..script.rfind('}').expect("it ends in a brace")]).status.success());
    assert_eq!(node.run("ls /opt"), "");
    node.run(&script);
    assert_eq!(fs::read(node.root.path().join(&path)).expect("it was written"), content);
    assert_eq!(node.run("stat -c '%a %u' /opt/*/*"), "4751 5\n");
    node.prune(&Files::new());
    assert_eq!(node.run("find /opt -type f"), "");
}

#[test]
fn appending_to_a_symlink_writes_to_its_target() {
    if !can_run() {
        return;
    }
    let mut node = Node::boot(&files(&[("/etc/issue.append", "more"), ("/etc/release.append", "own")]));
    assert_eq!(node.run("readlink /etc/issue; cat /etc/release"), "release\nTiny\nown\nmore\n");
    node.run("mkdir /share; echo user >/share/keys; cd /opt; ln -s ../home/keys /run/volatile .; ln -s loop loop");
    node.mounts = "mount --bind share home";
    let output = node.sync(&files(&[("/opt/keys.append", "key"), ("/opt/volatile.append", "line")]));
    assert!(output.contains("skipped: /home/keys") && output.contains("copied: /opt/volatile"), "{output}");
    assert_eq!(node.run("cat /etc/release /opt/keys /opt/volatile"), "Tiny\nuser\nline\n");
    assert!(node.refusal(&files(&[("/opt/loop.append", "line")]), false).contains("loop of symbolic links"));
}

#[test]
fn public_lines_move_to_the_private_file_that_replaces_their_link() {
    if !can_run() {
        return;
    }
    let overlay = files(&[("!/etc/issue", "secret\n"), ("/etc/issue.append", "more"), ("/etc/release.append", "more")]);
    let node = Node::boot(&overlay);
    assert_eq!(node.text("etc/issue"), "secret\nmore\n");
    assert_eq!(node.text("etc/release"), "Tiny\nmore\n");
    assert_eq!(node.compare(&overlay), "");

    // A second delivery does not take the target's own line for the one that has moved.
    let before = node.run(LIST);
    node.deliver(Delivery { public: None, ..delivery(&overlay, false) });
    assert_eq!(node.run(LIST), before);
}

#[test]
fn lines_follow_a_chain_of_links_that_another_part_changes() {
    if !can_run() {
        return;
    }
    let link = |target: &str| Entry { content: Content::Link(target.to_owned()), ..Entry::file(String::new()) };
    let mut overlay = files(&[("!/etc/issue", "secret\n"), ("/etc/banner.append", "more"), ("!/opt/a.append", "hush")]);
    overlay.insert("/etc/banner".to_owned(), link("issue"));
    overlay.insert("/opt/a".to_owned(), link("b"));
    let node = Node::boot(&overlay);
    assert_eq!(node.run("cat /etc/banner /etc/release /opt/b"), "secret\nmore\nTiny\nhush\n");

    overlay.insert("/opt/a".to_owned(), link("c"));
    node.deliver(Delivery { private: None, ..delivery(&overlay, false) });
    assert_eq!(node.run("ls /opt; cat /opt/c; stat -c %a /opt/c"), "a\nc\nhush\n600\n");
    assert_eq!(node.compare(&overlay), "");
}

#[test]
fn an_outdated_note_on_a_link_brings_back_no_withdrawn_line() {
    if !can_run() {
        return;
    }
    let node = Node::boot(&files(&[("/etc/issue.append", "old")]));
    // Release 0.8 changes the lines, and leaves the notes as they are.
    node.run("cp -a /var/lib/collective-node/overlay/forwarded-public /run");
    node.sync(&files(&[("/etc/issue.append", "new")]));
    node.run("cp -a /run/forwarded-public /var/lib/collective-node/overlay");

    node.deliver(Delivery { private: Some(files(&[("!/etc/issue", "secret\n")])), ..Delivery::default() });
    assert_eq!(node.run("cat /etc/issue /etc/release"), "secret\nTiny\nnew\n");
}

#[test]
fn a_conflict_shows_in_the_dry_run_and_changes_no_file() {
    if !can_run() {
        return;
    }
    let node = Node::boot(&files(&[("/opt/d/x", "x"), ("/opt/f", "f"), ("/etc/group.append", "old:x:9:")]));
    let swapped = files(&[("/opt/d", "d"), ("/opt/f/y", "y")]);
    let before = node.run(LIST);
    assert!(node.compare(&swapped).starts_with("conflict: /opt/d "));
    assert!(node.refusal(&swapped, false).contains("/opt/d: it is a directory on the node; --prune"));
    assert!(node.refusal(&files(&[("/etc/motd/a", "")]), true).contains("/etc/motd: it is no directory"));
    node.run("touch /opt/d/.local");
    assert!(node.refusal(&swapped, true).contains("move it away"));
    node.run("rm /opt/d/.local");
    assert_eq!(node.run(LIST), before);
    node.prune(&swapped);
    assert_eq!(node.run("cat /opt/d /opt/f/y"), "dy");
}

#[test]
fn an_edited_key_is_withdrawn_and_another_edited_line_is_reported() {
    if !can_run() {
        return;
    }
    let keys = ("/root/.ssh/authorized_keys.append", "ssh-ed25519 AAA1 ann\nssh-rsa AA/2== bob");
    let node = Node::boot(&files(&[keys, ("/etc/profile.append", "B=2")]));
    node.run("sed -i 's/.*bob/no-pty &@laptop/; 1i ssh-ed25519 AAA3 bob' /root/.ssh/authorized_keys");
    node.run("sed -i s/B=2/B=3/ /etc/profile");
    assert!(node.sync(&Files::new()).starts_with("edited: /etc/profile "));
    assert_eq!(node.run("grep -v collective-ca /root/.ssh/authorized_keys"), "ssh-ed25519 AAA3 bob\n");
    assert!(node.text("etc/profile").ends_with("B=3\n"));
}

#[test]
fn only_a_delivered_root_password_is_withdrawn() {
    if !can_run() {
        return;
    }
    let none = Files::new();
    let node = Node::boot(&none);
    for hash in ["$6$first", "$6$second"] {
        let secrets = HostCredentials { host_certificate: String::new(), root_password: Some(hash.to_owned()) };
        let delivery = Delivery { withdraws_root_password: false, ..delivery(&none, false) };
        node.run(&for_delivery(delivery, AUTHORITY, Some(&secrets)));
    }
    assert_eq!(node.compare(&none), "to be removed: the root password\n");
    node.sync(&files(&[("!/etc/shadow.append", "root:$6$second:1::::::")]));
    assert!(node.text("etc/shadow").contains("root:$6$second:"));
    assert_eq!(node.sync(&none), "removed: the root password\n");
    assert_eq!(node.run("cut -d: -f-2 /etc/shadow; stat -c %a /etc/shadow"), "root:*\nmunge:!\n600\n");
    node.run("sed -i 's/^root:[*]/root:own/' /etc/shadow");
    node.sync(&none);
    assert!(node.text("etc/shadow").starts_with("root:own:"));
}

#[test]
fn a_lookup_without_keys_reads_all_rows_and_selects_none() {
    let work = tempfile::tempdir().expect("a directory");
    let functions = concat!("trap '' PIPE; filter() { grep \"$@\"; }\n", include_str!("lines.sh"));
    let script = format!("{functions}\nseq 100000 | rows_in /dev/null; echo kept | rows_in /dev/null -v");
    let output = Command::new("sh").args(["-c", &script]).env("work", work.path()).output().expect("sh");
    assert!(output.stdout == b"kept\n" && output.stderr.is_empty(), "{output:?}");
}

#[test]
fn a_boot_configures_the_services_and_creates_a_private_directory_for_the_keys_of_root() {
    if !can_run() {
        return;
    }
    let node = Node::unbooted();
    node.run_first_stage(&files(&[("/etc/chrony.collective.conf", "server a"), ("/root/.ssh/authorized_keys", "key")]));
    assert!(node.text("etc/chrony.conf").contains("# BEGIN collective"));
    assert_eq!(node.run("stat -c %a /root/.ssh"), "700\n");
}

#[test]
fn only_a_delivery_with_secrets_releases_the_units_that_wait_for_them() {
    if !can_run() {
        return;
    }
    let node = Node::unbooted();
    let mark = SECRETS_MARK.trim_start_matches('/');
    node.run(&for_delivery(delivery(&Files::new(), false), AUTHORITY, None));
    assert_eq!(node.text(mark), "absent");
    node.sync(&Files::new());
    assert_eq!(node.text(mark), "");
}

#[test]
fn a_sync_fails_if_it_cannot_install_the_authority() {
    if !can_run() {
        return;
    }
    let node = Node::unbooted();
    node.run("rm -r /etc/ssh; touch /etc/ssh");
    assert!(node.refusal(&Files::new(), false).contains("/etc/ssh"));
}

#[test]
fn pruning_removes_the_directories_that_were_created_for_a_file() {
    if !can_run() {
        return;
    }
    let node = Node::unbooted();
    node.run_first_stage(&files(&[("/opt/site/etc/conf", "text")]));
    node.prune(&Files::new());
    assert_eq!(node.run("ls -A /opt"), "");
}

#[test]
fn appended_lines_do_not_hide_the_file_in_usr_etc() {
    if !can_run() {
        return;
    }
    let mut node = Node::boot(&Files::new());
    node.run("mkdir -p /vendor/etc; printf 'UMASK 022' >/vendor/etc/login.defs");
    node.mounts = "mount -t overlay -o lowerdir=vendor:/usr overlay usr";
    for (path, mode) in [("/etc/login.defs.append", "644\n"), ("!/etc/login.defs.append", "600\n")] {
        node.sync(&files(&[(path, "UID_MIN 500")]));
        assert_eq!(node.text("etc/login.defs"), "UMASK 022\nUID_MIN 500\n");
        assert_eq!(node.run("stat -c %a /etc/login.defs"), mode);
    }
    node.sync(&Files::new());
    assert_eq!(node.text("etc/login.defs"), "absent");
}

#[test]
fn a_tool_that_fails_within_a_pipe_fails_the_sync_and_damages_no_file() {
    if !can_run() {
        return;
    }
    let mut node = Node::boot(&files(&[("/etc/passwd.append", "ann:x:900:9::/:/bin/sh"), ("/etc/motd.append", "old")]));
    let wanted = files(&[("/etc/passwd.append", "bob:x:901:9::/:/bin/sh"), ("/etc/motd.append", "new")]);
    let before = node.run(LIST);
    for mounts in [
        "mount --bind /usr/bin/false usr/bin/base64",
        "mount --bind /usr/bin/false usr/bin/tr",
        "mount --bind /usr/bin/false usr/bin/sort",
    ] {
        node.mounts = mounts;
        assert!(node.refusal(&wanted, false).contains("a command has failed"), "{mounts}");
        node.mounts = "";
        assert_eq!(node.run(LIST), before, "{mounts}");
    }
    node.sync(&wanted);
    assert!(node.text("etc/passwd").ends_with("sshd:x:74:74::/:/bin/false\nbob:x:901:9::/:/bin/sh\n"));
}

/// Shows the units of a boot, and logs the orders that it gets. `tests/boot/images directory` uses the real systemd.
const SYSTEMCTL: &str = r#"ssh_keyscan() { echo certificate; }
sleep() { echo waiting; : >"$work/has-waited"; }
systemctl() {
    case $* in
        list-jobs*) [ -e "$work/has-waited" ] || echo '7 skipped-autofs.socket start waiting' ;;
        list-dependencies*) printf '  %s.service\n' skipped failed finished rival nslcd agent cron ssh unwanted ;;
        *--state=failed) printf '%s.service loaded failed\n' failed manual ;;
        *--state=inactive) printf '%s.service loaded inactive\n' skipped finished rival disabled unwanted ;;
        *--state=active*) printf '%s.service loaded active\n' nslcd agent cron ssh ;;
        show*Conflicts*) printf 'Id=%s.service\nConflicts=%s\nInactiveExitTimestampMonotonic=%s\n\n' \
            skipped shutdown.target 0 finished '' 7 rival cron.service 0 unwanted '' 0 ;;
        show*After*) printf 'Id=%s.service\nAfter=basic.target %s.service\n%s\n\n' \
            autofs skipped Type=notify nscd nslcd Type=forking cron finished Type=simple idle unwanted Type=simple \
            setup skipped Type=oneshot firewalld skipped Before=network-pre.target \
            munge skipped RequiredBy=slurmd.service
            printf 'Id=%s.service\nAfter=skipped.service\n\n' \
                ssh systemd-logind dbus-broker serial-getty@ttyS0 NetworkManager slurmd ;;
        show*unwanted.service) printf 'Result=success\nConditionResult=no\n' ;;
        show*) printf 'Result=success\nConditionResult=yes\n' ;;
        *' -- '*) echo "$*"; return 1 ;;
    esac
}
"#;

#[test]
fn only_the_first_delivery_starts_the_units_that_lacked_their_private_files_and_refreshes_their_followers() {
    if !can_run() {
        return;
    }
    let node = Node::unbooted();
    node.run_first_stage(&files(&[("/etc/systemd/system/agent.service.d/key.conf", "EnvironmentFile=-/opt/key")]));
    node.run("mkdir -p /run/systemd/system");
    let private = files(&[("!/etc/nslcd.conf", ""), ("!/opt/key", ""), ("!/etc/ssh/key", "")]);
    let secrets = HostCredentials { host_certificate: "a certificate".to_owned(), root_password: None };
    let script = for_delivery(Delivery { private: Some(private), ..Delivery::default() }, AUTHORITY, Some(&secrets));
    let script = SYSTEMCTL.to_owned() + &script.replace("ssh-keyscan", "ssh_keyscan");
    let orders = "reset-failed -- failed.service\n--no-block restart -- agent.service nslcd.service\n\
                  --no-block start -- failed.service skipped.service unwanted.service\nwaiting\n\
                  --no-block try-reload-or-restart -- autofs.service nscd.service\n";
    assert_eq!(node.run(&script), orders);
    assert_eq!(node.run(&script), "");
}
