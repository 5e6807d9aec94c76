//! Tests of daemon startup and shutdown in real environments: unusual host names, addresses that appear late, and a
//! service manager that expects status notifications.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::test_member::{
    COLLECTIVE, COLLECTIVED, PATIENCE, Plan, TestMember, assemble, clean, run, wait_for, wait_until,
};

/// Returns whether this machine can create namespaces, and prints a message if not.
fn can_unshare() -> bool {
    let possible = run(Command::new("unshare").args(["--net", "--uts", "--mount", "ip", "link"])).code == 0;
    if !possible {
        test_support::skip("namespaces need root, `unshare` and `ip`");
    }
    possible
}

/// A network namespace that has only a loopback interface.
struct Network(String);

impl Network {
    fn new() -> Self {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let network = Self(format!("cs{}x{}", std::process::id(), MADE.fetch_add(1, Ordering::Relaxed)));
        network.ip("netns add NAME");
        network.ip("-n NAME link set lo up");
        network
    }

    #[track_caller]
    fn ip(&self, words: &str) {
        let output = run(Command::new("ip").args(words.replace("NAME", &self.0).split(' ')));
        assert_eq!(output.code, 0, "ip {words}: {output:?}");
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["netns", "del", &self.0]).status();
    }
}

#[test]
fn a_machine_may_have_any_host_name() {
    if !can_unshare() {
        return;
    }
    let named = |host: &str| {
        let home = tempfile::tempdir().expect("a temporary directory");
        let script = concat!(
            r#"printf %s "$1" >/proc/sys/kernel/hostname && mount -t tmpfs none /proc/sys && "#,
            r#"exec "$2" init --state-dir "$3/state""#,
        );
        let mut command = clean("unshare");
        command.args(["--uts", "--mount", "sh", "-c", script, "sh", host, COLLECTIVE]).arg(home.path());
        let made = run(&mut command).good();
        made.split(' ').next().unwrap_or_default().to_owned()
    };
    assert_eq!(named("mgt7.site-a.example.org"), "mgt7");
    assert_eq!(named("rack 7"), "rack-7");
    assert!(named("localhost").starts_with("member"), "{}", named("localhost"));
}

#[test]
fn the_listen_address_may_appear_after_the_daemon_starts() {
    if !can_unshare() {
        return;
    }
    let network = Network::new();
    let early = Plan::new("mgt1").within(&network.0, "192.0.2.1:7461").start();
    wait_until("the daemon warns", PATIENCE, || early.log().contains("the listen address is not available"));
    let status = early.ok(&["status"]);
    assert!(status.contains("! the listen address 192.0.2.1 is not configured on this host"), "{status}");
    let check = early.run(&["check"]);
    assert!(
        check.code == 2 && check.stdout.contains("the listen address 192.0.2.1 is not configured on this host"),
        "{check:?}"
    );
    network.ip("-n NAME address add 192.0.2.1/32 dev lo");
    wait_until("the address is noticed", PATIENCE, || early.log().contains("is now available"));
    assert!(!early.ok(&["status"]).contains("is not configured on this host"));
    assemble(&[early, Plan::new("mgt2").within(&network.0, "127.0.0.1:7462").start()]);
}

#[test]
fn a_silent_name_server_does_not_delay_shutdown() {
    if !can_unshare() {
        return;
    }
    let home = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(home.path().join("resolv.conf"), "nameserver 192.0.2.1\n").expect("a fresh directory");
    // Packets to that server go to loopback, where nothing answers them.
    let script = concat!(
        r#"ip link set lo up && ip route add 192.0.2.1 dev lo && "#,
        r#"mount --bind "$2/resolv.conf" /etc/resolv.conf &&"#,
        "\n        ",
        r#"exec "$1" --advertise mgt1.example.org --listen 127.0.0.1:0 --state-dir "$2/state" "#,
        r#"--runtime-dir "$2/run""#,
    );
    let mut command = clean("unshare");
    command.args(["--net", "--mount", "sh", "-c", script, "sh", COLLECTIVED]).arg(home.path());
    let mut daemon = Daemon::start(&mut command);
    wait_until("it has begun", PATIENCE, || home.path().join("run/admin.sock").exists());
    assert_eq!(daemon.ends(Duration::from_secs(4)), Some(0));
}

#[test]
fn a_missing_file_system_is_noticed_inside_the_sandbox_of_the_unit() {
    if !can_unshare() {
        return;
    }
    let home = tempfile::tempdir().expect("a temporary directory");
    // For `StateDirectory=`, systemd bind-mounts the directory onto itself.
    let script = r#"cd "$2" && mkdir -p -m 700 state && echo "tmpfs $PWD/state tmpfs mode=700 0 0" >fstab &&
        mount --bind fstab /etc/fstab && $3 && mount --bind state state && exec "$1" -s none init --state-dir state"#;
    let init = |mount: &str| {
        run(clean("unshare").args(["--mount", "sh", "-c", script, "sh", COLLECTIVE]).arg(home.path()).arg(mount))
    };
    let refused = init("true");
    assert!(refused.code != 0 && refused.stderr.contains("state is not mounted"), "{refused:?}");
    init("mount -t tmpfs -o mode=700 tmpfs state").good();
}

/// A daemon that a test starts with its own command.
struct Daemon(Child);

impl Daemon {
    fn start(command: &mut Command) -> Self {
        Self(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it can be run"))
    }

    /// Sends SIGTERM. Returns the exit code if the daemon ends within that time.
    #[track_caller]
    fn ends(&mut self, within: Duration) -> Option<i32> {
        let pid = i32::try_from(self.0.id()).ok().and_then(Pid::from_raw).expect("a process id");
        kill_process(pid, Signal::TERM).expect("our own child can be signalled");
        let sent = Instant::now();
        let status = wait_for("the daemon ends", PATIENCE, || self.0.try_wait().ok().flatten());
        if sent.elapsed() < within { status.code() } else { None }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A service manager that receives the daemon's notifications.
struct Manager(UnixDatagram);

impl Manager {
    /// Empties the queue of the socket, because the daemon drops a notification that does not fit into it.
    fn discard_notifications(&self) {
        self.0.set_nonblocking(true).expect("our own socket");
        while self.0.recv(&mut [0; 4_096]).is_ok() {}
        self.0.set_nonblocking(false).expect("our own socket");
    }

    /// Waits for a notification with that line.
    #[track_caller]
    fn expect_notification(&self, line: &str) {
        let mut messages = Vec::new();
        wait_until(line, PATIENCE, || {
            let mut bytes = [0; 4_096];
            let Ok(length) = self.0.recv(&mut bytes) else { return false };
            messages.push(String::from_utf8_lossy(&bytes[..length]).into_owned());
            assert!(messages.len() < 500, "{line} is not among {messages:?}");
            messages.last().is_some_and(|message| message.lines().any(|received| received == line))
        });
    }
}

#[test]
fn the_daemon_reports_its_status_to_the_service_manager() {
    let member = Plan::new("mgt1").prepare();
    let path = member.home().join("notify");
    let manager = Manager(UnixDatagram::bind(&path).expect("a fresh path"));
    manager.0.set_read_timeout(Some(Duration::from_millis(200))).expect("not zero");
    // systemd sets the process id of the daemon, which the shell becomes through `exec`.
    let mut command = clean("sh");
    let real = member.daemon();
    command.args(["-c", r#"WATCHDOG_PID=$$ exec "$@""#, "sh"]).arg(real.get_program()).args(real.get_args());
    command.envs(real.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut daemon = Daemon::start(command.env("NOTIFY_SOCKET", &path).env("WATCHDOG_USEC", "400000"));

    manager.expect_notification("READY=1");
    assert_eq!(member.run(&["show"]).code, 0, "it is ready when it answers");
    manager.expect_notification("STATUS=quorate 1/1, can lose 0; 0 nodes");
    manager.expect_notification("WATCHDOG=1");
    // Notifications queue up meanwhile, as with a service manager that hangs. The daemon does not wait for it.
    let other = TestMember::on_loopback("mgt2");
    other.join(&member);
    member.ok(&["node", "define", "n[1-3]", "collective.managercandidates=mgt1"]);
    manager.expect_notification("STATUS=quorate 2/2, can lose 0; 3 nodes");

    // An action of the member cannot send notifications in its name.
    let action = member.home().join("actions.d/env.toml");
    std::fs::write(action, "command = [\"env\"]\n").expect("a fresh directory");
    let variables = wait_for("the action runs", PATIENCE, || {
        let output = member.run(&["run", "n1", "env"]);
        (output.code == 0).then_some(output.stdout)
    });
    assert!(variables.contains("COLLECTIVE_") && !variables.contains("NOTIFY_SOCKET"), "{variables}");
    assert!(!variables.contains("WATCHDOG_"), "{variables}");

    manager.discard_notifications();
    assert_eq!(daemon.ends(PATIENCE), Some(0));
    manager.expect_notification("STOPPING=1");
}

#[test]
fn journald_gets_plain_text_lines_with_a_priority_prefix() {
    let member = Plan::new("mgt1").prepare();
    let path = member.home().join("journal");
    let journal = File::create(&path).expect("a fresh path");
    let found = journal.metadata().expect("it is there");
    let mut command = member.daemon();
    command.env("JOURNAL_STREAM", format!("{}:{}", found.dev(), found.ino())).stdout(Stdio::null()).stderr(journal);
    let _daemon = Daemon(command.spawn().expect("it can be run"));
    let line = wait_for("it logs", PATIENCE, || {
        let text = std::fs::read_to_string(&path).ok()?;
        text.lines().find(|line| line.contains("mgt1 is now the leader")).map(str::to_owned)
    });
    assert!(line.starts_with("<6>") && line.contains("INFO") && !line.contains("timestamp"), "{line}");
}

#[test]
fn the_command_line_is_the_daemon_under_that_name_and_through_links_to_it() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let place = |name: &str| folder.path().join(name);
    std::fs::hard_link(COLLECTIVE, place("collective")).expect("the same file system");
    std::fs::hard_link(place("collective"), place("collectived")).expect("the same file system");
    std::os::unix::fs::symlink(place("collectived"), place("daemon-0.3")).expect("our directory");
    for (name, is) in [("collective", "collective "), ("collectived", "collectived "), ("daemon-0.3", "collectived ")] {
        let output = Command::new(place(name)).arg("--version").output().expect("it starts");
        assert!(output.stdout.starts_with(is.as_bytes()), "{name}: {output:?}");
    }
}
