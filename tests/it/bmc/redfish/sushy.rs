//! Tests virtual media against the emulator of sushy-tools, which fetches the image as a BMC does.

use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use crate::support::test_member::{PATIENCE, Plan, clean, run, wait_until};

/// A server that ends when it is dropped.
struct Server {
    process: Child,
    port: u16,
}

impl Server {
    /// Starts a command whose last argument is a free port.
    fn start(command: &mut Command) -> Self {
        let port = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("a free port").port();
        let process = command.arg(port.to_string()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let server = Self { process: process.expect("it is installed"), port };
        wait_until("the server listens", PATIENCE, || TcpStream::connect(("127.0.0.1", port)).is_ok());
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[test]
#[ignore = "needs sushy-tools; .ci/nightly runs it"]
fn media_are_attached_and_detached_on_sushy_tools() {
    let home = tempfile::tempdir().expect("writable");
    let in_home = |program: &str, words: &str| {
        let mut command = clean(program);
        command.args(words.split(' ')).current_dir(home.path()).env("TMPDIR", home.path());
        command
    };
    run(&mut in_home("openssl", "req -x509 -newkey rsa:2048 -nodes -subj /CN=bmc -keyout key -out cert")).good();
    std::fs::write(home.path().join("os.iso"), "image").expect("our own directory");
    let images = Server::start(&mut in_home("python3", "-m http.server --bind 127.0.0.1"));
    let bmc =
        Server::start(&mut in_home("sushy-emulator", "--fake -i 127.0.0.1 --ssl-key key --ssl-certificate cert -p"));
    let member = Plan::new("mgt1").wan().start();
    member.ok(&[
        "node",
        "define",
        "n1",
        &format!("bmc=https://127.0.0.1:{}", bmc.port),
        "bmcuser=admin",
        "bmcpass=hush-1",
    ]);
    member.ok(&["wait", "--managed"]);
    let certificate = member.ok(&["run", "n1", "certificate"]);
    member.ok(&["attrib", "n1", &certificate.trim().trim_start_matches("n1: ").replace(": ", "=")]);
    let url = |file: &str| format!("http://127.0.0.1:{}/{file}", images.port);

    let missing = member.run(&["media", "n1", "attach", &url("missing.iso")]);
    assert!(missing.code == 1 && missing.stderr.contains("404"), "{missing:?}");
    assert!(member.ok(&["media", "n1"]).contains("n1: Cd: empty\n"));
    assert_eq!(member.ok(&["media", "n1", "attach", &url("os.iso")]), "n1: attached to Cd\n");
    assert!(member.ok(&["media", "n1"]).contains(&format!("n1: Cd: {}\n", url("os.iso"))));
    assert_eq!(member.ok(&["media", "n1", "detach"]), "n1: detached from Cd\n");

    let unsupported = member.run(&["bmcpassword", "n1"]);
    assert!(unsupported.code == 1 && unsupported.stderr.contains("no Redfish AccountService"), "{unsupported:?}");
}
