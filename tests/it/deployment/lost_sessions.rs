//! Tests the keepalive messages with which `shell` notices that a node was reset during the session.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use super::*;

/// Relays one connection to the SSH server. Once the file `reset` exists, it behaves like a node that has booted again:
/// it sends nothing, and closes the connection when the client next uses it.
fn relay_until_reset(listener: &TcpListener, port: u16, reset: &Path) {
    let (client, _) = listener.accept().expect("ssh connects");
    let server = TcpStream::connect(("127.0.0.101", port)).expect("sshd listens");
    thread::scope(|scope| {
        scope.spawn(|| io::copy(&mut &server, &mut &client));

        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = (&client).read(&mut buffer) {
            if reset.exists() || (&server).write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = server.shutdown(Shutdown::Both);
        let _ = client.shutdown(Shutdown::Both);
    });
}

#[test]
fn a_silent_command_finishes_unless_its_node_is_reset() {
    if !can_start_sshd() {
        return test_support::skip("sshd needs root and the package openssh-server");
    }
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    let dir = member.home();
    for key in ["authority", "id"] {
        run(clean("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f", key]).current_dir(dir)).good();
    }
    run(clean("ssh-keygen").args(["-q", "-s", "authority", "-I", "test", "-n", "root", "id.pub"]).current_dir(dir))
        .good();
    let port = TcpListener::bind("127.0.0.101:0").and_then(|socket| socket.local_addr()).expect("a port").port();
    let _sshd = start_sshd(dir, port);

    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let relay_port = listener.local_addr().expect("an address").port();
    let options =
        format!("-o UserKnownHostsFile=/dev/null -o HostName=127.0.0.1 -p {relay_port} -i {}/id", dir.display());
    fs::create_dir_all(dir.join("bin")).expect("our directory");
    script(&dir.join("bin/ssh"), &format!("exec /usr/bin/ssh -F /dev/null {options} \"$@\""));
    let reset = dir.join("reset");
    // The pause lets the client finish what it sends at the start of a session.
    let command = format!("sleep 1; touch {0}; while [ -e {0} ]; do sleep 0.2; done", reset.display());
    thread::spawn(move || (0..2).for_each(|_| relay_until_reset(&listener, port, &reset)));

    // This is longer than the interval of the keepalive messages.
    assert_eq!(member.ok(&["shell", "n1", "sleep 12; echo finished"]).lines().last(), Some("n1: finished"));

    let output = member.run(&["shell", "n1", &command]);
    assert!(output.code != 0 && output.stderr.contains("Connection to 127.0.0.1 closed"), "{output:?}");
}

#[test]
fn a_configured_keepalive_interval_replaces_the_default_limit() {
    if !Path::new("/usr/bin/ssh").exists() {
        return test_support::skip("the test needs the package openssh-client");
    }
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-3]"]);
    let dir = member.home();
    let config = dir.join("ssh_config");
    fs::write(&config, "Host n2\nServerAliveInterval 60\nServerAliveCountMax 45\nHost n3\nBatchMode yes\n")
        .expect("our directory");

    // With -G, ssh prints the settings in effect instead of connecting.
    fs::create_dir_all(dir.join("bin")).expect("our directory");
    script(&dir.join("bin/ssh"), &format!("/usr/bin/ssh -G -F {} \"$@\" | grep ^serveralive | sort", config.display()));

    assert_eq!(member.ok(&["shell", "n1", "id"]), "n1: serveralivecountmax 30\nn1: serveraliveinterval 10\n");
    assert_eq!(member.ok(&["shell", "n2", "id"]), "n2: serveralivecountmax 45\nn2: serveraliveinterval 60\n");
    assert_eq!(member.ok(&["shell", "n3", "id"]), "n3: serveralivecountmax 30\nn3: serveraliveinterval 10\n");
}
