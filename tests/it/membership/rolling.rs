//! Tests a rolling restart of all members, using the shell loop from the upgrade guide.

use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use crate::support::nodes::{NODES, define_nodes, managers, manages};
use crate::support::scripts::{action, script};
use crate::support::test_member::{
    COLLECTIVE, Output, PATIENCE, TestMember, clean, run, three, three_on_lan, wait_until,
};
use crate::support::watch::Writer;

/// How long the loop may take for three members, on a busy machine.
const LOOP_WITHIN: Duration = Duration::from_secs(150);

/// Returns the loop that the page tells administrators to paste.
fn loop_of_the_page() -> String {
    let page = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/how-to/upgrade.md"));
    let page = page.expect("the page");
    let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.filter(|block| block.contains("for server in ")).collect()
}

/// Mocks of the programs that the loop calls, which act on the members under test.
struct Servers {
    home: PathBuf,
    child: Child,
}

impl Servers {
    /// Starts the loop. `ssh` runs a command with the socket of that member, and the programs that restart the service
    /// ask the test to do it.
    fn start(members: &[TestMember], text: &str) -> Self {
        let home = members[0].home().join("servers");
        std::fs::create_dir(&home).expect("a fresh folder");
        std::os::unix::fs::symlink(COLLECTIVE, home.join("collective")).expect("a fresh folder");
        for member in members {
            std::os::unix::fs::symlink(member.socket(), home.join(member.name())).expect("a fresh folder");
        }
        let at = home.display();
        let ssh = format!(
            "echo \"$1\" > {at}/.current && mv {at}/.current {at}/current\n\
             export COLLECTIVE_SOCKET=$(readlink {at}/$1) SERVER=$1\nshift\nexec sh -c \"$*\""
        );
        let restart = format!("touch {at}/restart.$SERVER\nwhile [ -e {at}/restart.$SERVER ]; do sleep 0.05; done");
        for (name, text) in [("ssh", ssh.as_str()), ("scp", "true"), ("apt", &restart), ("systemctl", &restart)] {
            script(&home.join(name), text);
        }
        let path = format!("{at}:{}", std::env::var("PATH").unwrap_or_default());
        let mut shell = clean("sh");
        shell.args(["-c", text]).env("PATH", path).env("COLLECTIVE_SOCKET", members[0].socket());
        let log = std::fs::File::create(home.join("said")).expect("a fresh folder");
        let shell = shell.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
        Self { child: shell.spawn().expect("a shell"), home }
    }

    /// Returns whether the loop asks for a restart of that member.
    fn asks_for(&self, name: &str) -> bool {
        self.home.join(format!("restart.{name}")).exists()
    }

    fn is_restarted(&self, name: &str) {
        std::fs::remove_file(self.home.join(format!("restart.{name}"))).expect("the loop waits for this");
    }

    fn printed(&self) -> String {
        std::fs::read_to_string(self.home.join("said")).unwrap_or_default()
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Returns a member that the loop does not handle at the moment.
fn other_member(current: &Path) -> usize {
    let current = std::fs::read_to_string(current).unwrap_or_default();
    ["mgt1", "mgt2", "mgt3"].iter().position(|name| current.trim() == *name).map_or(0, |at| (at + 1) % 3)
}

#[test]
fn the_documented_rolling_restart_loses_nothing() {
    let text = loop_of_the_page();
    assert!(text.contains("ssh"), "the page has no loop");
    // A busy machine may not renew the shortest leases in time.
    let members = three_on_lan();
    define_nodes(&members);
    action(&members, "slow", "sleep 0.3; echo done", "");
    let sockets = [0, 1, 2].map(|at| members[at].socket());
    // Clients use a living member: the restart of a member waits for the client that has just chosen it.
    let in_use = [0, 1, 2].map(|_| RwLock::new(()));
    let (mut members, is_over) = (members, AtomicBool::new(false));
    let mut servers = Servers::start(&members, &text);
    let current = servers.home.join("current");

    let ask = |words: &[&str]| loop {
        let at = other_member(&current);
        if let Ok(_used) = in_use[at].try_read()
            && other_member(&current) == at
        {
            return run(clean(COLLECTIVE).arg("-s").arg(&sockets[at]).args(words));
        }
    };
    let (writes, runs, code) = scope(|scope| {
        let writes = scope.spawn(|| {
            let mut outputs: Vec<Output> = Vec::new();
            while !is_over.load(Ordering::Relaxed) {
                outputs.push(ask(&["attrib", "n1", &format!("custom.round={}", outputs.len())]));
            }
            outputs
        });
        let runs = scope.spawn(|| {
            let mut outputs: Vec<Output> = Vec::new();
            while !is_over.load(Ordering::Relaxed) {
                outputs.push(ask(&["run", NODES, "slow"]));
            }
            outputs
        });
        let start = Instant::now();
        let code = loop {
            if let Ok(Some(status)) = servers.child.try_wait() {
                break status.code();
            }
            if start.elapsed() > LOOP_WITHIN {
                break None;
            }
            for (member, in_use) in members.iter_mut().zip(&in_use) {
                if servers.asks_for(member.name()) {
                    let _alone = in_use.write();
                    member.stop();
                    member.start();
                    servers.is_restarted(member.name());
                }
            }
            sleep(Duration::from_millis(20));
        };
        is_over.store(true, Ordering::Relaxed);
        (writes.join().expect("no panic"), runs.join().expect("no panic"), code)
    });

    let printed = servers.printed();
    assert_eq!(code, Some(0), "{printed}");
    for member in &members {
        let log = member.log();
        assert!(log.matches("quorum is held").count() > 1, "{} was restarted: {printed}", member.name());
        assert!(!log.contains("quorum is lost"), "{} lost quorum: {printed}\n{log}", member.name());
        wait_until("every node is managed", PATIENCE, || managers(member).iter().all(|(_, manager)| manager.is_some()));
        if text.contains("collective rebalance") {
            assert_eq!(["mgt1", "mgt2", "mgt3"].map(|name| manages(member, name)), [4; 3], "{printed}");
        }
    }
    for (what, outputs) in [("write", writes), ("action", runs)] {
        let failed: Vec<_> = outputs.iter().filter(|output| output.code != 0).collect();
        assert!(failed.is_empty() && outputs.len() > 5, "{} {what}s; failed: {failed:#?}\n{printed}", outputs.len());
    }
}

#[test]
fn documents_are_exchanged_although_others_go_on_writing() {
    let members = three();
    members[0].ok(&["node", "define", "n[1-2]"]);
    let writers = [Writer::start(&members[0], "n1"), Writer::start(&members[1], "n2")];
    for round in 0..5 {
        let value = round.to_string();
        members[1].ok(&["attrib", "n1", &format!("custom.seen={value}")]);
        members[2].ok(&["wait", "--converged", "--timeout", "10s"]);
        assert_eq!(members[2].attribute("n1", "custom.seen"), Some(value), "it was there before the wait began");
    }
    for writer in writers {
        assert!(writer.finish().iter().filter(|write| write.accepted()).count() > 5, "they went on writing");
    }
}
