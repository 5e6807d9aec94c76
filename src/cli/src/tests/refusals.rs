//! Tests of errors: each has its exit code and a hint with the next step.

use super::*;

#[test]
fn every_error_has_an_exit_code_a_message_and_a_hint() {
    use ErrorCode::*;
    for (code, exit) in [
        (Failure, 1),
        (Usage, 64),
        (BadData, 65),
        (Unreachable, 69),
        (Internal, 70),
        (TryAgain, 75),
        (VersionMismatch, 76),
        (Permission, 77),
        (Configuration, 78),
        (ProofFailed, 104),
        (NotFound, 105),
        (NoQuorum, 106),
        (NeedsForce, 107),
        (Exists, 108),
        (Indeterminate, 109),
        (InviteSpent, 110),
        (ConditionFailed, 111),
        (TimedOut, 124),
    ] {
        let daemon = Daemon::start(move |_| Refusal::new(code, "what and why", "the next command").into());
        let answer = daemon.run("collective leave");
        assert_eq!(answer.code, exit);
        assert_eq!(
            (answer.out.as_str(), answer.err.as_str()),
            ("", "collective: what and why\nhint: the next command\n")
        );
        let answer = daemon.run("collective leave -o json");
        let document: serde_json::Value = serde_json::from_str(&answer.out).expect("json");
        assert_eq!((answer.code, &document["error"]["exit"]), (exit, &serde_json::json!(exit)));
        assert_eq!(answer.err, "");
    }
}

#[test]
fn a_wrong_command_line_exits_64_and_help_exits_0() {
    for line in ["collective nonsense", "collective delete", "collective show --what", "collective wait", "collective"]
    {
        let answer = Call::new(line).run();
        assert_eq!((answer.code, answer.out.as_str()), (64, ""), "{answer:?}");
    }
    let answer = Call::new("collective delete").run();
    assert_eq!(answer.err.lines().count(), 2, "{}", answer.err);
    assert_data_eq!(
        &answer.err,
        str![[r#"
collective: the following required arguments were not provided: <MEMBER>
hint: usage: collective delete [--force] [--dry-run] <MEMBER>

"#]]
    );
    assert!(Call::new("collective delete -o json").run().out.starts_with("{\"error\":{\"code\":\"usage\",\"exit\":64"));
    for line in [
        "collective --help",
        "collective attrib -h",
        "collective --version",
        "collective help",
        "collective help node import",
        "collective help exit-codes",
        "collective help noderange",
        "collective help environment",
        "collective help files",
    ] {
        let answer = Call::new(line).run();
        assert!(answer.code == 0 && !answer.out.is_empty() && answer.err.is_empty(), "{line}: {answer:?}");
    }
    assert_eq!(Call::new("collective help me").run().code, 64);
}

#[test]
fn confluents_command_for_groups_shows_its_usage() {
    let asked = Call::new("nodegroupattrib --help").run();
    assert!(asked.code == 0 && asked.out.starts_with("usage: nodegroupattrib GROUP"), "{asked:?}");
    let lost = Call::new("nodegroupattrib").run();
    assert_eq!((lost.code, lost.out, lost.err), (64, String::new(), asked.out));
    assert!(Call::new("nodegroupattrib rack1 --help").run().out.contains("Usage: collective attrib"));
}

#[test]
fn exit_codes_in_the_help_are_those_of_the_program() {
    let text = Call::new("collective help exit-codes").run().out;
    for code in [1, 64, 65, 69, 70, 75, 76, 77, 78, 104, 105, 106, 107, 108, 109, 110, 111, 124] {
        assert!(text.lines().any(|line| line.trim().starts_with(&format!("{code} "))), "{code}");
    }
}

#[test]
fn an_invalid_name_is_rejected_before_it_is_sent() {
    let daemon = Daemon::start(|_| done(""));
    for line in [
        "collective delete m!",
        "collective ping -- -x",
        "collective attrib --group g! a=b",
        "collective move n1 --to é",
    ] {
        let answer = daemon.run(line);
        assert_eq!(answer.code, 65, "{answer:?}");
    }
    assert_eq!(daemon.asked(), []);
}

#[test]
fn a_missing_daemon_is_reported_in_one_line() {
    let dir = tempfile::tempdir().expect("writable");
    let file = dir.path().join("file");
    std::fs::write(&file, "").expect("writable");
    let dead = dir.path().join("dead.sock");
    drop(std::os::unix::net::UnixListener::bind(&dead).expect("free"));
    let paths = [dir.path().join("none.sock"), dir.path().to_owned(), file, dead, dir.path().join("x".repeat(200))];
    let errors = paths.map(|path| {
        let path = path.to_string_lossy();
        Call::new("collective show -s").with(&path).run().error(69).replace(&*path, "PATH")
    });
    assert_data_eq!(
        errors.concat(),
        str![[r#"
collective: socket PATH not found: the daemon is not running, or uses another runtime directory
hint: check the path, which --socket selects; if it is right, start the daemon: systemctl start collectived
collective: PATH is a directory, not a socket
hint: specify the daemon's socket with --socket PATH or COLLECTIVE_SOCKET
collective: PATH is a file, not a socket
hint: specify the daemon's socket with --socket PATH or COLLECTIVE_SOCKET
collective: connection to PATH refused: the daemon is not running
hint: check the path, which --socket selects; if it is right, start the daemon: systemctl start collectived
collective: the socket path PATH is longer than 107 bytes
hint: specify the daemon's socket with --socket PATH or COLLECTIVE_SOCKET

"#]]
    );
}

/// Sends `answer` to every client on a socket, and then closes the connection or holds it open.
fn other_program(dir: &tempfile::TempDir, answer: &[u8], hold: bool) -> PathBuf {
    use std::io::{Read, Write};
    let path = dir.path().join("other.sock");
    let listener = std::os::unix::net::UnixListener::bind(&path).expect("free");
    let answer = answer.to_vec();
    std::thread::spawn(move || {
        for client in listener.incoming() {
            let Ok(mut client) = client else { return };
            let mut some = [0; 4096];
            let _ = client.read(&mut some);
            let _ = client.write_all(&answer);
            if hold {
                // Wait until the client closes the connection.
                let _ = client.read(&mut some);
            }
        }
    });
    path
}

#[test]
fn only_an_invalid_request_to_another_release_gets_a_hint_about_versions() {
    let cases = [
        ("0.10.0", ErrorCode::Usage, true),
        ("0.10.0", ErrorCode::NotFound, false),
        (env!("CARGO_PKG_VERSION"), ErrorCode::Usage, false),
    ];
    for (version, code, names_versions) in cases {
        let body = serde_json::to_string(&Response::from(Refusal::new(code, "no", "ask otherwise"))).expect("JSON");
        let head =
            format!("HTTP/1.1 400 Bad Request\r\nserver: collective/{version}\r\ncontent-length: {}", body.len());
        let dir = tempfile::tempdir().expect("writable");
        let path = other_program(&dir, format!("{head}\r\n\r\n{body}").as_bytes(), true);

        let error = Call::new("collective node export -s").with(&path.to_string_lossy()).run().error(code.exit());
        assert_eq!(error.contains("(version 0.10.0) may not know this request"), names_versions, "{error}");
        assert!(error.contains("ask otherwise"), "{error}");
    }
}

#[test]
fn another_program_on_the_socket_is_reported_in_one_line() {
    let programs = [
        (&b"220 mail ready\r\n"[..], false, 69),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi", false, 69),
        (b"HTTP/1.1 200 OK\r\nserver: collective/9.9.9\r\ncontent-length: 2\r\n\r\n{}", false, 76),
        (b"", false, 69),
        (b"", true, 124),
    ];
    let errors = programs.map(|(answer, hold, code)| {
        let dir = tempfile::tempdir().expect("writable");
        let path = other_program(&dir, answer, hold).to_string_lossy().into_owned();
        Call::new("collective status --timeout 300ms -s").with(&path).run().error(code).replace(&path, "PATH")
    });
    assert_data_eq!(
        errors.concat(),
        str![[r#"
collective: the process listening on PATH is not a collective daemon: it does not speak HTTP
hint: specify the daemon's socket with --socket PATH or COLLECTIVE_SOCKET
collective: the process listening on PATH is not a collective daemon: it responded with HTTP 200 OK
hint: specify the daemon's socket with --socket PATH or COLLECTIVE_SOCKET
collective: the daemon (version 9.9.9) is incompatible with this client (version [..])
hint: install the same version of both, then restart collectived
collective: the daemon closed the connection without responding: connection closed before message completed
hint: see the daemon's log: journalctl -u collectived -e
collective: no response within 300ms
hint: a change may still take effect; increase --timeout, or check: collective --socket PATH status

"#]]
    );
}

#[test]
fn the_daemon_ends_a_request_that_times_out() {
    let daemon = Daemon(ScriptedDaemon::start(|_| None));
    let answer = daemon.run("collective leave --timeout 100ms");
    assert_eq!(answer.code, 124);
    let variable = Call::new("collective leave")
        .variable("COLLECTIVE_SOCKET", &daemon.socket().to_string_lossy())
        .variable("COLLECTIVE_TIMEOUT", "50ms");
    assert_eq!(variable.run().code, 124);
}
