//! Tests of the exit codes that scripts rely on, and of long-running commands.

use std::sync::Mutex;

use collective_api::call;

use super::*;

#[test]
fn quorum_answers_by_exit_code() {
    let daemon = Daemon::start(|request| {
        let held = Votes { quorate: true, votes: 2, expected: 3, needed: 2, failure_tolerance: 0 };
        let lost = Votes { quorate: false, votes: 1, ..held };
        let thought = matches!(request, Request::Quorum(call::Quorum { without: Some(_) }));
        Response::Quorum(QuorumReport {
            quorum: held,
            without: thought.then(|| name("mgt2")).into_iter().collect(),
            then: thought.then_some(lost),
            ..QuorumReport::default()
        })
    });
    assert_eq!(daemon.run("collective quorum").code, 0);
    let without = daemon.run("collective quorum --without mgt2 --no-header");
    assert_eq!(without.code, 1);
    assert_eq!(
        without.out,
        "Quorum: YES   2 of 3 votes, 2 needed, can lose 0 more\nWithout mgt2: NO   1 of 3 votes, 2 needed\n"
    );
}

#[test]
fn check_answers_as_a_nagios_plugin() {
    let tolerance = |failure_tolerance| Votes { quorate: true, votes: 3, expected: 3, needed: 2, failure_tolerance };
    let one = Some(Tolerance { servers: 1, ..Default::default() });
    let fine = Status { quorum: tolerance(1), tolerance: one, health: vec![], ..sample_status() };
    let lost = Status { quorum: Votes { quorate: false, ..tolerance(0) }, ..sample_status() };
    for (status, code, words) in [
        (fine, 0, "COLLECTIVE OK - 3 of 3 votes, 2 needed, can lose 1 more | votes=3;;;0;3 tolerance=1 alive=2;;;0;3"),
        (sample_status(), 1, "COLLECTIVE WARNING - one more failure stops writes; mgt3 down"),
        (lost, 2, "COLLECTIVE CRITICAL - no quorum; mgt3 down"),
    ] {
        let answer = status_daemon(status).run("collective check");
        assert_eq!(answer.code, code);
        assert!(answer.out.starts_with(words) && answer.out.lines().count() == 1, "{answer:?}");
    }
    let answer = Call::new("collective check -s /nowhere/admin.sock").run();
    assert_eq!(answer.code, 3);
    assert_data_eq!(
        &answer.out,
        str![[r#"
COLLECTIVE UNKNOWN - socket /nowhere/admin.sock not found: the daemon is not running, or uses another runtime directory

"#]]
    );
}

#[test]
fn wait_succeeds_when_its_conditions_hold_and_otherwise_times_out() {
    let polls = Mutex::new(0);
    let daemon = Daemon::start(move |request| {
        if *request == Request::Converge {
            return Response::Done(Done::default());
        }
        let mut polls = polls.lock().expect("no panic before");
        *polls += 1;
        match *polls {
            1 => Refusal::new(ErrorCode::TryAgain, "joining", "").into(),
            2 => Response::Status(Box::default()),
            _ => Response::Status(Box::new(sample_status())),
        }
    });
    let answer = daemon.run("collective wait --quorum --members 2 --converged");
    assert_eq!((answer.code, answer.out.as_str()), (0, ""), "{answer:?}");
    let asked = daemon.asked();
    assert_eq!(asked.iter().filter(|request| **request == Request::Converge).count(), 1, "{asked:?}");
    assert_eq!(asked.last(), Some(&Request::Status), "the other conditions still hold");

    let answer = daemon.run("collective wait --members 3 --timeout 250ms");
    assert_eq!(answer.code, 124);
    assert_data_eq!(
        &answer.err,
        str![[r#"
collective: timed out after 250ms: 2 members alive
hint: increase --timeout, or check: collective status

"#]]
    );
}

#[test]
fn wait_goes_on_while_a_voter_has_just_started() {
    let mut status = sample_status();
    status.members[0].starting = true;
    let daemon = status_daemon(status);
    let answer = daemon.run("collective wait --quorum --timeout 1s");
    assert_eq!(answer.code, 124);
    assert_data_eq!(
        &answer.err,
        str![[r#"
collective: timed out after 1s: mgt1 is still starting and cannot vote yet
hint: increase --timeout, or check: collective status

"#]]
    );
    assert_eq!(daemon.run("collective wait --members 2").code, 0);
}

#[test]
fn wait_for_managers_ends_when_each_node_has_its_intended_manager() {
    let (mgt1, mgt2) = (Some("mgt1"), Some("mgt2"));
    for (manager, desired, words) in [
        (mgt1, mgt1, None),
        (None, None, None),
        (None, mgt2, Some("mgt2 has not taken over n1 yet; 2 nodes pending")),
        (mgt1, mgt2, Some("n1 is moving from mgt1 to mgt2; 2 nodes pending")),
    ] {
        let daemon = Daemon::start(move |request| match request {
            Request::Managers { .. } => {
                let status = |text: &str| ManagerStatus {
                    manager_unknown: false,
                    site: None,
                    node: node(text),
                    manager: manager.map(name),
                    desired: desired.map(name),
                    preferred: None,
                    candidates: Vec::new(),
                    token: None,
                    reason: String::new(),
                    ruled_out: Vec::new(),
                    unknown: Vec::new(),
                };
                Response::Managers(Managers { nodes: vec![status("n1"), status("n2")], ..Managers::default() })
            }
            _ => Response::Status(Box::new(sample_status())),
        });
        let answer = daemon.run("collective wait --managed --timeout 1s");
        assert_eq!(answer.code, if words.is_some() { 124 } else { 0 }, "{answer:?}");
        assert!(words.is_none_or(|words| answer.err.contains(words)), "{answer:?}");
        daemon.run("collective wait --managed n[1-2] --timeout 1s");
        let request = Request::Managers(call::Managers { nodes: Some("n[1-2]".to_owned()), why: false });
        assert!(daemon.asked().contains(&request));
    }
}

#[test]
fn wait_reports_a_stopped_daemon_once() {
    let answer = Call::new("collective wait --quorum --timeout 350ms -s /nowhere/x").run();
    assert_eq!(answer.code, 124);
    let notices = answer.err.matches("waiting for collectived: socket /nowhere/x not found").count();
    assert!(notices == 1 && answer.err.contains("\nhint: check the path"), "{answer:?}");
    let quiet = Call::new("collective wait -q --quorum --timeout 150ms -s /nowhere/x").run();
    assert!(!quiet.err.contains("waiting for"), "{quiet:?}");
}

#[test]
fn action_output_is_per_node_and_any_failure_fails_the_command() {
    let daemon = Daemon::start(|_| {
        let result = |text: &str, status, error| ActionResult {
            node: node(text),
            manager: None,
            token: None,
            status,
            output: ["on", "fan 2 is slow", "fine"].map(str::to_owned).to_vec(),
            stderr: vec![1],
            error,
        };
        let refusal = Refusal::new(ErrorCode::NoQuorum, "no quorum", "");
        let results = vec![result("n1", Some(0), None), result("n2", Some(3), None), result("n3", None, Some(refusal))];
        Response::Ran(Ran { results, ..Ran::default() })
    });
    let answer = daemon.run("collective run n[1-3] power status --hard");
    assert_eq!(answer.code, 1);
    assert_eq!(answer.out, "n1: on\nn1: fine\nn2: on\nn2: fine\nn3: on\nn3: fine\n");
    assert_eq!(
        answer.err,
        "n1: fan 2 is slow\nn2: fan 2 is slow\nn3: fan 2 is slow\nn2: exit status 3\nn3: no quorum\n"
    );
    let arguments = vec!["status".to_owned(), "--hard".to_owned()];
    let ran = Request::run("n[1-3]", "power", arguments);
    assert!(daemon.asked().contains(&ran));
}

#[test]
fn equal_answers_fold_and_the_worst_health_is_the_exit_code() {
    let daemon = Daemon::start(|_| {
        let result = |text: &str, status, output: &str| ActionResult {
            node: node(text),
            manager: None,
            token: None,
            status: Some(status),
            output: vec![output.to_owned()],
            stderr: Vec::new(),
            error: None,
        };
        let results = vec![result("n1", 0, "ok"), result("n2", 2, "critical: Fan 1"), result("n3", 0, "ok")];
        Response::Ran(Ran { results, ..Ran::default() })
    });
    let answer = daemon.run("collective health --fold n[1-3]");
    assert_eq!((answer.code, &*answer.out, &*answer.err), (2, "n1,n3: ok\nn2: critical: Fan 1\n", ""));
}

#[test]
fn arguments_after_an_action_are_passed_on_except_collective_options() {
    let daemon = Daemon::start(|_| Response::Ran(Ran::default()));
    for (typed, arguments) in [
        ("anna", &["anna"][..]),
        ("-x --force", &["-x", "--force"]),
        ("on -v -o json", &["on", "-v", "-o", "json"]),
        ("--timeout 5s", &[]),
        ("--timeout 5s -q on", &["on"]),
        ("-- -o", &["-o"]),
        ("-- --timeout 5s", &["--timeout", "5s"]),
    ] {
        let answer = daemon.run(&format!("collective run n[1-3] where {typed}"));
        // The arguments of the action do not change the format of an error to JSON.
        assert!(answer.err.starts_with("collective: the noderange matches no nodes"), "{typed}: {answer:?}");
        let arguments = arguments.iter().map(|&word| word.to_owned()).collect();
        let (nodes, action) = ("n[1-3]".to_owned(), "where".to_owned());
        assert_eq!(
            daemon.asked().iter().rfind(|it| matches!(it, Request::Run { .. })),
            Some(&Request::run(nodes, action, arguments)),
            "{typed}"
        );
    }
    assert_eq!(daemon.run("collective run n1").code, 64);
}

#[test]
fn a_misplaced_option_after_the_action_gets_a_hint() {
    let daemon = Daemon::start(|_| {
        let error = Refusal::new(ErrorCode::Usage, "where takes 1 argument, not 3", "collective run NODERANGE ACTION");
        let result = ActionResult {
            node: node("n1"),
            manager: None,
            token: Some("0.1.7".to_owned()),
            status: None,
            output: Vec::new(),
            stderr: Vec::new(),
            error: Some(error),
        };
        Response::Ran(Ran { results: vec![result], ..Ran::default() })
    });
    for (typed, hint) in [
        ("anna --timeout 3s", "put options before the action: collective run --timeout 3s n1 where anna"),
        ("anna --timeout=3s", "collective run --timeout=3s n1 where anna"),
        ("anna -m 5 x", "collective run -m 5 n1 where anna x"),
        ("anna -m 5 --timeout 3s", "collective run -m 5 --timeout 3s n1 where anna"),
        ("anna -v", "collective run -v n1 where anna"),
        ("anna --hard", "hint: for its arguments: collective action show where"),
    ] {
        let answer = daemon.run(&format!("collective run n1 where {typed}"));
        assert!(answer.code == 64 && answer.err.ends_with(&format!("{hint}\n")), "{typed}: {answer:?}");
    }
}

#[test]
fn events_are_filtered_by_kind_and_time() {
    let daemon = Daemon::start(|_| {
        let event = |seq, time: &str| LoggedEvent {
            values_changed: None,
            change: None,
            seen_by: None,
            schema: EventSchema::V1,
            seq,
            time: time.to_owned(),
            kind: EventKind::MemberDown,
            member: Some(name("mgt3")),
            node: None,
            token: None,
            message: "mgt3 is down".to_owned(),
        };
        let events = vec![event(1, "2020-01-01T00:00:00Z"), event(2, "2030-01-01T00:00:00Z")];
        Response::Events(Events { events, ..Events::default() })
    });
    let line = "     2  2030-01-01 00:00:00Z  member-down         mgt3 is down\n";
    assert_eq!(
        daemon.run("collective events --since 2025-01-01T00:00:00Z --kind member-down,quorum-lost -n 5").out,
        line
    );
    assert_eq!(
        daemon.asked()[0],
        Request::Events(call::Events {
            after: None,
            kinds: vec![EventKind::MemberDown, EventKind::QuorumLost],
            limit: Some(5)
        })
    );
    assert_eq!(daemon.run("collective events -o jsonl").out.lines().count(), 2);
    assert_eq!(daemon.run("collective events --kind party").code, 64);
    assert_eq!(daemon.run("collective events --since soon").code, 64);
    let answer = Call::new("collective events").variable("COLLECTIVE_SOCKET", &daemon.socket().to_string_lossy());
    assert_eq!(answer.with("--since").with("2h ago").run().out, line);
}

#[test]
fn follow_resumes_after_the_last_event() {
    let daemon = Daemon::start(|request| match request {
        Request::Events(call::Events { after: None, .. }) => {
            let event = LoggedEvent {
                values_changed: None,
                change: None,
                seen_by: None,
                schema: EventSchema::V1,
                seq: 41,
                time: String::new(),
                kind: EventKind::QuorumLost,
                member: None,
                node: None,
                token: None,
                message: "lost".to_owned(),
            };
            Response::Events(Events { events: vec![event], ..Events::default() })
        }
        Request::Events(call::Events { after: Some(41), .. }) => {
            Refusal::new(ErrorCode::Unreachable, "stopped", "").into()
        }
        _ => done(""),
    });
    let answer = daemon.run("collective events -f -o json --timeout 1s");
    assert_eq!((answer.code, answer.err.as_str()), (69, "stopped; retrying\n"));
    assert_eq!(answer.out.lines().count(), 2, "{answer:?}");
}
