//! The collective on which the examples of one guide run: real members, and the nodes n1 to n4 in the group `rack1`.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::bmcs::{Bmcs, PASSWORD};
use crate::support::scripts::script;
use crate::support::test_member::{COLLECTIVE, PATIENCE, Plan, TestMember, assemble, clean, run, wait_until};

pub(super) struct Testbed {
    members: Vec<TestMember>,
    /// The UDP address of each member.
    addresses: Vec<String>,
    /// The address of the HTTPS API of mgt1, if the examples use it.
    https: Option<String>,
    _bmcs: Bmcs,
    /// The working directory of the commands. It also holds the programs in `bin`.
    directory: TempDir,
}

impl Testbed {
    /// Starts the members that the examples mention: mgt1 alone, or a collective of three. mgt4 has not joined it.
    pub(super) fn start(examples: &str) -> Self {
        let directory = TempDir::with_prefix("collective-manual-").expect("a temporary directory");
        let bin = directory.path().join("bin");
        std::fs::create_dir(&bin).expect("it is fresh");
        crate::support::trusted_programs::link(COLLECTIVE, &bin.join("collective"));
        symlink(format!("{COLLECTIVE}-sim"), bin.join("collective-sim")).expect("it is fresh");
        let bmcs = Bmcs::start(&bin);

        let count = match (1..=4).rfind(|number| examples.contains(&format!("mgt{number}"))) {
            Some(4) => 4,
            Some(2 | 3) => 3,
            _ => 1,
        };
        let https = examples.contains("token hosts --pem").then(free_tcp_address);
        let mut members = Vec::new();
        for number in 1..=count {
            let mut plan = Plan::new(&format!("mgt{number}")).lan();
            if let (1, Some(address)) = (number, &https) {
                plan = plan.with_variable("COLLECTIVE_HTTPS", address);
            }
            let mut member = plan.prepare();
            symlink(&bin, member.home().join("bin")).expect("a fresh directory");
            std::fs::write(member.home().join("collective.toml"), "").expect("a fresh directory");
            member.start();
            members.push(member);
        }
        assemble(&members[..count.min(3)]);
        define_rack(&members[0], count > 1);
        let addresses = members.iter().map(TestMember::address).collect();
        Self { members, addresses, https, _bmcs: bmcs, directory }
    }

    /// Creates a file that a guide shows. A file in `/etc/collective` is created on every member.
    pub(super) fn create(&self, path: &str, text: &str) {
        for member in &self.members {
            let path = self.directory.path().join(self.localize(member, path));
            assert!(
                path.starts_with(member.home()) || path.starts_with(&self.directory),
                "{path:?} is outside the test"
            );
            std::fs::create_dir_all(path.parent().expect("a directory")).expect("our own directory");
            let text = self.localize(member, text);
            match text.strip_prefix("#!/bin/sh\n") {
                Some(commands) => script(&path, commands),
                None => std::fs::write(&path, text).expect("our own directory"),
            }
        }
    }

    /// Runs a command on a member. Returns the exit code, and stdout mixed with stderr.
    ///
    /// On a terminal, confirmations are answered with `y`, and password prompts with the password of the BMCs.
    pub(super) fn run(&mut self, member: &str, command: &str, on_terminal: bool) -> (i32, String) {
        let index = self.members.iter().position(|server| server.name() == member).expect("a member from mgt1 to mgt4");
        if let Some(verb) = command.strip_prefix("systemctl ") {
            return (systemctl(&mut self.members[index], verb), String::new());
        }
        let server = &self.members[index];
        let command = self.localize(server, command);
        let mut shell = clean(if on_terminal { "script" } else { "sh" });
        let path = std::env::var("PATH").unwrap_or_default();
        shell
            .current_dir(&self.directory)
            .env("PATH", format!("{}/bin:{path}", self.directory.path().display()))
            .env("COLLECTIVE_SOCKET", server.socket())
            .env("COLLECTIVE_STATE_DIR", server.state_dir())
            .env("COLLECTIVE_CONFIG", server.home().join("collective.toml"))
            .envs([("NO_COLOR", "1"), ("TZ", "UTC"), ("SHELL", "/bin/sh")]);
        let (code, mut output) = if on_terminal {
            answer_prompts(shell.args(["-qec", &command, "/dev/null"]))
        } else {
            // The input is one press of Enter, which makes a serial console print its prompt.
            let output = run(shell.args(["-c", &format!("echo | {{ {command}\n}} 2>&1")]));
            (output.code, output.stdout)
        };
        for (shown, actual) in self.translations(server) {
            output = output.replace(&actual, &shown);
        }
        // Whether a command reports that it is waiting depends on the load.
        let is_wait_note = |line: &str| line.starts_with("waiting for ") || line.starts_with("waiting: ");
        let output: String = output.split_inclusive('\n').filter(|line| !is_wait_note(line)).collect();
        let user = nix::unistd::User::from_uid(nix::unistd::getuid()).ok().flatten().expect("a user name");
        (code, output.replace(&format!("{}@", user.name), "root@"))
    }

    fn localize(&self, member: &TestMember, text: &str) -> String {
        self.translations(member).iter().fold(text.to_owned(), |text, (shown, actual)| text.replace(shown, actual))
    }

    /// Returns the paths and addresses of the guides, each with its counterpart in the test.
    fn translations(&self, member: &TestMember) -> Vec<(String, String)> {
        let paths: [(&str, PathBuf); 3] = [
            ("/var/lib/collective", member.state_dir()),
            ("/etc/collective", member.home().to_owned()),
            ("/usr/share/doc/collective/examples", Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/examples")),
        ];
        let paths = paths.into_iter().map(|(shown, actual)| (shown.to_owned(), actual.display().to_string()));
        let paths = paths.chain(self.https.iter().map(|actual| ("mgt1:7464".to_owned(), actual.clone())));
        let addresses = (1..).zip(&self.addresses);
        paths.chain(addresses.map(|(number, actual)| (format!("10.1.0.{number}:7461"), actual.clone()))).collect()
    }
}

fn free_tcp_address() -> String {
    TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port").to_string()
}

fn define_rack(member: &TestMember, has_peers: bool) {
    let password = format!("bmcpass={PASSWORD}");
    let mut group = vec!["group", "define", "rack1", "location.rack=r1", "bmc=10.0.1.{n1}", "bmcuser=admin", &password];
    if has_peers {
        // The default policy spreads nodes by the random IDs of the members.
        group.extend(["collective.managercandidates=mgt2,mgt3,mgt1", "collective.managerpolicy=ordered"]);
    }
    let commands: [&[&str]; 3] = [
        &group,
        &["node", "define", "n[1-4]", "groups=rack1", "location.u={n1}", "net.ipv4_address=10.0.0.{n1}"],
        &["wait", "--managed", "--converged"],
    ];
    for command in commands {
        // 108: an earlier attempt took effect although it was not confirmed.
        wait_until(&command.join(" "), PATIENCE, || matches!(member.run(command).code, 0 | 108));
    }
}

/// Does what systemd would do with the daemon.
fn systemctl(member: &mut TestMember, arguments: &str) -> i32 {
    match arguments {
        "stop collectived" => assert_eq!(member.stop(), 0),
        "start collectived" => member.start(),
        _ => panic!("`systemctl {arguments}` needs a package test"),
    }
    0
}

fn answer_prompts(command: &mut Command) -> (i32, String) {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("util-linux is installed");
    let mut keyboard = child.stdin.take().expect("it is piped");
    let mut terminal = child.stdout.take().expect("it is piped");
    let mut screen = String::new();
    let mut buffer = [0; 4096];
    while let Ok(length @ 1..) = terminal.read(&mut buffer) {
        screen += &String::from_utf8_lossy(&buffer[..length]);
        let prompt = screen.rsplit('\n').next().unwrap_or_default();
        if prompt.ends_with("[y/N] ") {
            writeln!(keyboard, "y").expect("it is waiting");
        } else if prompt.ends_with(": ") && prompt.contains("pass") {
            writeln!(keyboard, "{PASSWORD}").expect("it is waiting");
        }
    }
    // A progress line is overwritten after a carriage return.
    let lines = screen.lines().map(|line| line.rsplit('\r').next().unwrap_or_default().replace("\x1b[2K", "") + "\n");
    (child.wait().expect("our own child").code().unwrap_or(-1), lines.collect())
}
