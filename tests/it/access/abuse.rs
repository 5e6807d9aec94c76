//! Tests that bad input on every interface produces one clear error line and does no harm.

use std::fs::Permissions;
use std::io::{Read, Write};
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use crate::support::test_member::{
    COLLECTIVE, Output, PATIENCE, Plan, TestMember, clean, collective, run, run_failing_daemon, settle, three,
    wait_until,
};

/// Asserts that a daemon that did not start reported the reason in one line, without a panic.
#[track_caller]
fn assert_startup_error(output: &Output, code: i32, words: &[&str]) {
    assert_eq!(output.code, code, "{output:?}");
    assert!(!output.stderr.contains("panicked"), "{output:?}");
    let lines: Vec<_> = output.stderr.lines().filter(|line| line.starts_with("collectived: ")).collect();
    assert_eq!(lines.len(), 1, "{output:?}");
    for word in words {
        assert!(lines[0].contains(word), "{word:?} in {output:?}");
    }
}

#[test]
fn two_daemons_on_one_state_directory_are_refused() {
    let member = TestMember::on_loopback("mgt1");
    let output = member.fails_to_start();
    assert_startup_error(&output, 1, &["in use", "--state-dir"]);
    member.shows("Quorum: True\nLeader: mgt1\n");
}

#[test]
fn two_daemons_on_one_runtime_directory_are_refused() {
    let one = TestMember::on_loopback("mgt1");
    let two = Plan::new("mgt2").prepare();
    let mut command = two.daemon();
    command.arg("--runtime-dir").arg(one.home().join("run"));
    let output = run_failing_daemon(&mut command);
    assert_ne!(output.code, 0, "{output:?}");
    one.shows("Quorum: True\nLeader: mgt1\n");
}

#[test]
fn two_daemons_on_one_address_are_refused() {
    let one = TestMember::on_loopback("mgt1");
    let two = Plan::new("mgt2").listening(&one.address()).prepare();
    assert_startup_error(&two.fails_to_start(), 1, &["cannot listen on UDP address", "(--listen)"]);
    one.shows("Quorum: True\nLeader: mgt1\n");
}

#[test]
fn a_state_directory_that_others_can_read_is_refused() {
    let mut member = TestMember::on_loopback("mgt1");
    member.stop();
    let loose = [(member.state_dir(), 0o755, 0o700), (member.state_dir().join("identity.key"), 0o644, 0o600)];
    for (path, mode, right) in loose {
        std::fs::set_permissions(&path, Permissions::from_mode(mode)).expect("our own file");
        assert_startup_error(&member.fails_to_start(), 1, &[&path.display().to_string(), "chmod"]);
        std::fs::set_permissions(&path, Permissions::from_mode(right)).expect("our own file");
    }
    member.start();
    member.shows("Quorum: True\nLeader: mgt1\n");
}

#[test]
fn a_file_in_place_of_the_state_directory_names_the_option() {
    let mut member = TestMember::on_loopback("mgt1");
    member.stop();
    std::fs::remove_dir_all(member.state_dir()).expect("our own directory");
    std::fs::write(member.state_dir(), "").expect("our own directory");
    assert_startup_error(&member.fails_to_start(), 1, &["is not a directory", "--state-dir"]);
}

#[test]
fn a_damaged_key_is_refused_and_left_alone_and_a_damaged_certificate_is_replaced() {
    let mut member = TestMember::on_loopback("mgt1");
    member.stop();
    for name in ["identity.key", "identity.crt"] {
        let path = member.state_dir().join(name);
        let right = std::fs::read(&path).expect("our own file");
        for wrong in [Vec::new(), vec![b'x'; right.len()], right[..right.len() / 2].to_vec()] {
            std::fs::write(&path, &wrong).expect("our own file");
            if name == "identity.key" {
                assert_startup_error(&member.fails_to_start(), 1, &[&member.state_dir().display().to_string()]);
                assert_eq!(std::fs::read(&path).expect("our own file"), wrong, "nothing was changed");
            } else {
                member.start();
                member.stop();
                assert_eq!(std::fs::read(&path).expect("our own file"), right);
            }
        }
        std::fs::write(&path, &right).expect("our own file");
    }
    member.start();
    member.shows("Quorum: True\nLeader: mgt1\n");
}

/// Damages the database of one of three members and starts it. It must not use damaged data or disturb the others.
#[track_caller]
fn damaged_database(damage: impl Fn(&mut Vec<u8>)) {
    let mut members = three();
    members[0].ok(&["node", "define", "n1", "custom.x=1"]);
    members[2].sees("n1", "custom.x", "1");
    members[2].stop();
    let path = members[2].state_dir().join("collective.redb");
    let mut bytes = std::fs::read(&path).expect("our own file");
    damage(&mut bytes);
    std::fs::write(&path, &bytes).expect("our own file");

    members[2].launch();
    wait_until("it starts with what it can read, or says why not", PATIENCE, || {
        !members[2].is_running() || members[2].run(&["show"]).code == 0
    });

    let log = members[2].log();
    assert!(!log.contains("panicked"), "{log}");
    if members[2].is_running() {
        // The damaged database was set aside and reported. The others refill it, and the member keeps its key and its
        // roster entry.
        assert!(log.contains("keeps its key and membership"), "{log}");
        let kept = std::fs::read_dir(members[2].state_dir()).expect("our own directory").flatten();
        assert!(kept.map(|entry| entry.file_name()).any(|name| name.to_string_lossy().contains("damaged")), "{log}");
        settle(&members.iter().collect::<Vec<_>>());
        members[2].sees("n1", "custom.x", "1");
    } else {
        assert!(log.lines().any(|line| line.starts_with("collectived: ")), "{log}");
    }
    members[0].ok(&["attrib", "n1", "custom.x=2"]);
    members[1].sees("n1", "custom.x", "2");
}

#[test]
fn a_corrupt_database_is_set_aside_and_reported() {
    damaged_database(|bytes| ChaCha8Rng::seed_from_u64(1).fill_bytes(bytes));
}

#[test]
fn a_truncated_database_is_set_aside_and_reported() {
    damaged_database(|bytes| bytes.truncate(bytes.len() / 3));
}

#[test]
fn random_bytes_on_the_quic_port_harm_nothing() {
    let members = three();
    let target = members[0].address();
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket on loopback");
    let mut random = ChaCha8Rng::seed_from_u64(7);
    let mut packet = [0_u8; 1_400];

    for round in 0..3_000_usize {
        random.fill_bytes(&mut packet);
        if round % 3 == 0 {
            // The long header and version of an Initial packet, so that the daemon parses more of it.
            packet[..6].copy_from_slice(&[0xc3, 0, 0, 0, 1, 8]);
        }
        let length = if round % 2 == 0 { 1_200 + round % 200 } else { round % 1_400 };
        let _ = socket.send_to(&packet[..length], &target);
    }

    members[0].ok(&["node", "define", "n1"]);
    members[1].ok(&["attrib", "n1", "custom.x=1"]);
    settle(&members.iter().collect::<Vec<_>>());
    assert!(!members[0].log().contains("panicked"), "{}", members[0].log());
}

#[test]
fn random_bytes_on_both_sockets_harm_nothing() {
    let member = TestMember::on_loopback("mgt1");
    let mut random = ChaCha8Rng::seed_from_u64(11);
    let mut garbage = vec![0_u8; 20_000];
    for socket in [member.socket(), member.status_socket()] {
        for round in 0..60_usize {
            let Ok(mut stream) = UnixStream::connect(&socket) else { continue };
            stream.set_read_timeout(Some(Duration::from_secs(2))).expect("a live socket");
            random.fill_bytes(&mut garbage);
            let head: &[u8] = match round % 4 {
                0 => b"",
                1 => b"POST /v1/request HTTP/1.1\r\ncontent-length: 99999999999\r\n\r\n",
                2 => b"GET / HTTP/9.9\r\n\r\n",
                _ => b"POST /v1/request HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n",
            };
            // The daemon may close the connection at any time.
            let _ = stream.write_all(head).and_then(|()| stream.write_all(&garbage[..round * 300]));
            if round % 2 == 0 {
                let _ = stream.shutdown(std::net::Shutdown::Write);
                let _ = stream.read(&mut [0; 4_096]);
            }
        }
    }

    // Silent clients do not block others.
    let silent: Vec<_> = (0..40).filter_map(|_| UnixStream::connect(member.socket()).ok()).collect();
    member.shows("Quorum: True\nLeader: mgt1\n");
    member.ok(&["node", "define", "n1"]);
    drop(silent);
    assert!(!member.log().contains("panicked"), "{}", member.log());
}

#[test]
fn the_status_socket_serves_reads_and_refuses_writes() {
    let member = TestMember::on_loopback("mgt1");
    let socket = member.status_socket().display().to_string();
    assert_eq!(collective(&["-s", &socket, "show"]).good(), "Quorum: True\nLeader: mgt1\n");
    let mode = |path| std::fs::metadata(path).expect("a socket").permissions().mode() & 0o777;
    assert_eq!((mode(member.socket()), mode(member.status_socket())), (0o660, 0o666));

    for words in [
        &["node", "define", "n1"][..],
        &["invite", "mgt2"],
        &["delete", "mgt2", "--force"],
        &["leave"],
        &["gencert"],
        &["attrib", "n1", "custom.x=1"],
    ] {
        let mut all = vec!["-s", &socket];
        all.extend(words);
        collective(&all).refused(77);
    }
    assert_eq!(member.ok(&["node", "list"]), "");
}

#[test]
fn a_wrong_socket_causes_a_one_line_error() {
    let member = Plan::new("mgt1").prepare();
    let file = member.home().join("file");
    std::fs::write(&file, "not a socket").expect("a file in our own directory");
    let stale = member.home().join("stale.sock");
    drop(std::os::unix::net::UnixListener::bind(&stale).expect("a socket in our own directory"));
    let foreign = member.home().join("foreign.sock");
    let listener = std::os::unix::net::UnixListener::bind(&foreign).expect("a socket in our own directory");
    let server = std::thread::spawn(move || {
        if let Ok((mut stream, _)) = listener.accept() {
            let _ = stream.write_all(b"220 mail.example.org ESMTP\r\n");
            let _ = stream.read(&mut [0; 1_024]);
        }
    });
    for path in [&file, &stale, &foreign, &member.home().join("missing.sock"), &member.home().to_path_buf()] {
        let text = collective(&["-s", &path.display().to_string(), "show"]).refused(69);
        assert!(text.contains("hint: "), "{text}");
    }
    server.join().expect("the foreign server ends");
}

#[test]
fn a_wrong_configuration_is_refused_with_file_and_line() {
    let member = Plan::new("mgt1").prepare();
    let file = member.home().join("collective.toml");
    std::fs::write(&file, "name = \"mgt1\"\nlisten = \"nowhere\"\n").expect("a file in our own directory");
    let output = run_failing_daemon(member.daemon().arg("--config").arg(&file));
    assert_startup_error(&output, 78, &["collective.toml:2"]);
    let output = run_failing_daemon(member.daemon().env("COLLECTIVE_VOLUNTEER", "perhaps"));
    assert_startup_error(&output, 78, &["COLLECTIVE_VOLUNTEER"]);
    let output = run_failing_daemon(member.daemon().arg("--frobnicate"));
    assert_eq!(output.code, 64, "{output:?}");
}

#[test]
fn a_state_directory_is_private_and_usable_whatever_the_umask() {
    for umask in ["000", "777"] {
        let member = Plan::new("mgt1").prepare();
        let script = r#"umask "$1" && exec "$2" init --name mgt1 --state-dir "$3""#;
        let mut init = clean("sh");
        run(init.args(["-c", script, "sh", umask, COLLECTIVE]).arg(member.state_dir())).good();
        let mode = |path: &Path| std::fs::metadata(path).expect("our own file").permissions().mode() & 0o777;
        assert_eq!(mode(&member.state_dir()), 0o700, "umask {umask}");
        let files: Vec<_> = std::fs::read_dir(member.state_dir()).expect("our own directory").flatten().collect();
        assert!(files.len() >= 5, "{files:?}");
        for file in files {
            assert_eq!(mode(&file.path()), 0o600, "umask {umask}: {file:?}");
        }
    }
}

#[test]
fn the_daemon_shuts_down_cleanly_on_sigint() {
    let mut member = TestMember::on_loopback("mgt1");
    assert_eq!(member.interrupt(), 0);
    assert!(!member.log().contains("shutdown timed out"), "{}", member.log());
}
