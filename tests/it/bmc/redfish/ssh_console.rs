//! Tests the serial console over SSH against OpenSSH's server.

use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use serde_json::json;
use tempfile::TempDir;

use super::Service;
use crate::operations::consoles::ConsoleUser;
use crate::support::test_member::{PATIENCE, Plan, clean, run, wait_until};

const SSHD: &str = "/usr/sbin/sshd";
const PASSWORD: &str = "hush-ssh";

/// An SSH server that has its own user database, in a mount namespace.
struct Server {
    process: Child,
    port: u16,
    home: TempDir,
}

impl Server {
    fn start() -> Self {
        let home = tempfile::tempdir().expect("writable");
        let port = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("a free port").port();
        let setup = format!(
            "ssh-keygen -q -t ed25519 -N '' -f key
             printf '%s\\n' root:x:0:0::/:/bin/sh sshd:x:101:65534::/:/bin/false admin:x:4242:65534::/:/bin/sh >passwd
             echo \"admin:$(openssl passwd -6 {PASSWORD}):20000::::::\" >shadow
             mount --bind passwd /etc/passwd; mount --bind shadow /etc/shadow
             mount -t tmpfs -o mode=755 none /run; mkdir /run/sshd
             exec {SSHD} -D -f /dev/null -h $PWD/key -E $PWD/log -o ListenAddress=127.0.0.1:{port}"
        );
        let process = clean("unshare").args(["-m", "sh", "-ec", &setup]).current_dir(home.path()).spawn();
        let server = Self { process: process.expect("util-linux"), port, home };
        wait_until("sshd listens", PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok());
        server
    }

    fn fingerprint(&self) -> String {
        let line = run(clean("ssh-keygen").arg("-lf").arg(self.home.path().join("key.pub"))).good();
        line.split(' ').nth(1).expect("a fingerprint").to_owned()
    }

    fn logins(&self, kind: &str) -> usize {
        std::fs::read_to_string(self.home.path().join("log")).unwrap_or_default().matches(kind).count()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Starts a Redfish service of a BMC whose IPMI is disabled. It accepts any password.
fn bmc_without_ipmi(ssh: serde_json::Value) -> Service {
    Service::serve(move |request| {
        let body = match request.split(' ').nth(1) {
            Some("/redfish/v1/Systems") => json!({ "Members": [{ "@odata.id": "/system" }] }),
            Some("/system") => json!({ "SerialConsole": { "IPMI": { "ServiceEnabled": false }, "SSH": ssh } }),
            _ => return Some(("404 Not Found", String::new())),
        };
        Some(("200 OK", body.to_string()))
    })
}

#[test]
fn the_console_uses_ssh_only_with_the_pinned_host_key() {
    let can_mount = Command::new("unshare").args(["-m", "true"]).stderr(Stdio::null()).status();
    if !std::path::Path::new(SSHD).exists() || !can_mount.is_ok_and(|status| status.success()) {
        return test_support::skip("needs root and sshd");
    }
    let server = Server::start();
    let machine = "printf login:; while read -r line; do echo \"machine: $line\"; done";
    let bmc = bmc_without_ipmi(json!({ "Port": server.port, "ConsoleEntryCommand": machine }));
    let member = Plan::new("mgt1").wan().start();
    let (address, pin) = (format!("bmc=https://{}", bmc.address), format!("pubkeys.tls_hardwaremanager={}", bmc.pin));
    member.ok(&["node", "define", "n1", &address, &pin, "bmcuser=admin", "bmcpass=hush-wrong"]);
    member.ok(&["wait", "--managed"]);
    let error = || member.run(&["console", "--watch", "n1"]).stderr;

    let assignment = format!("pubkeys.ssh_hardwaremanager={}", server.fingerprint());
    assert!(error().contains(&assignment), "{}", error());
    member.ok(&["attrib", "n1", "pubkeys.ssh_hardwaremanager=SHA256:other"]);
    assert!(error().contains("is not the expected one"), "{}", error());
    assert_eq!(server.logins("password for"), 0);

    member.ok(&["attrib", "n1", &assignment]);
    assert!(error().contains("wrong user or password"));
    assert_eq!(server.logins("Failed password"), 1);

    member.ok(&["attrib", "n1", &format!("bmcpass={PASSWORD}")]);
    let mut visitor = ConsoleUser::enter(&member, &["n1"]);
    visitor.sees("login:");
    visitor.type_line("~.");
    visitor.sees("machine: ~.");
    drop(visitor);
    wait_until("the session ends", PATIENCE, || member.ok(&["jobs"]).lines().all(|line| !line.contains("console on")));
}

#[test]
fn a_bmc_without_any_console_reports_what_to_enable() {
    let bmc = bmc_without_ipmi(json!({ "ServiceEnabled": false }));
    let mut command = clean(env!("CARGO_BIN_EXE_bmc"));
    command.arg("console").envs([("BMC_METHOD", "redfish"), ("BMC_HOST", &bmc.address), ("BMC_PIN", &bmc.pin)]);
    let output = run(&mut command);
    assert!(output.code == 1 && output.stderr.contains("IPMI over LAN is disabled"), "{output:?}");
    assert!(output.stderr.contains("SerialConsole.SSH.ServiceEnabled"), "{output:?}");
}
