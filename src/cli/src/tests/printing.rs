//! Tests of the output: text and tables for users, documents for programs.

use collective_api::call;

use super::*;

#[test]
fn show_prints_the_format_of_confluent() {
    let daemon = Daemon::start(|_| Response::Show(sample_show()));
    let answer = daemon.run("collective show");
    assert_eq!(
        answer.out,
        "Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\nOffline collective members:\n    mgt3 \
            (nonvoting)\n"
    );
    assert_eq!((answer.code, answer.err.as_str()), (0, ""));
}

#[test]
fn show_names_no_empty_list_and_no_leader_without_quorum() {
    let daemon = Daemon::start(|_| Response::Show(Show::default()));
    assert_eq!(daemon.run("collective show").out, "Quorum: False\nLeader: none\n");
}

#[test]
fn show_in_json_is_the_fixed_document() {
    let daemon = Daemon::start(|_| Response::Show(sample_show()));
    let document: serde_json::Value = serde_json::from_str(&daemon.run("collective show -o json").out).expect("json");
    let expected = serde_json::json!({"schema": "collective.show/1", "quorum": true, "leader": "mgt1",
        "active": ["mgt2"], "offline": ["mgt3"], "nonvoting": ["mgt3"]});
    assert_eq!(document, expected);
    assert_eq!(daemon.run("collective -o jsonl show").out.lines().count(), 1);
    assert_eq!(daemon.run("collective show -o names").out, "mgt1\nmgt2\nmgt3\n");
    assert_eq!(daemon.run("collective show --output=fold").out, "mgt[1-3]\n");
}

#[test]
fn status_prints_a_readable_summary() {
    let daemon = status_daemon(sample_status());
    let answer = daemon.run("collective status");
    assert_data_eq!(
        answer.out,
        str![[r#"
collective hpc-prod   as seen by mgt1   2026-11-21 09:15:44Z
Quorum    YES   2 of 3 votes, 2 needed, can lose 0 more   ! one more failure stops writes
View      agreed by mgt[1-2]; mgt3 unreachable for 4m12s
Timing    wan (6s leases)
Data      converged, 412 nodes, 3 groups
Managers  412 of 412 nodes managed
MEMBER  STATE  SINCE  VOTE  MANAGES  RTT    LAG  VERSION  ADDRESS
mgt1 *  alive  2d4h   yes   205      812us  0    0.1.0    10.0.0.1:7461
mgt2    alive  2d4h   yes   205      812us  0    0.1.0    10.0.0.1:7461
mgt3    down   4m12s  no    0        -      -    -        -
! mgt3 down: no answer, direct or through mgt2. If it is gone for good: collective delete mgt3

"#]]
    );
    let painted = daemon.run("collective status --color always").out;
    assert!(painted.contains("\u{1b}[32malive\u{1b}[0m"), "{painted}");
}

#[test]
fn loss_of_quorum_is_reported_first() {
    let quorum = Votes { quorate: false, votes: 1, expected: 3, needed: 2, failure_tolerance: 0 };
    let status = Status { standing: Standing::Isolated, quorum, no_quorum_for_ms: Some(61_000), ..sample_status() };
    let text = status_daemon(status).run("collective status").out;
    assert_data_eq!(
        text.lines().next().unwrap_or_default(),
        str!["! NO QUORUM for 1m1s: writes and actions that change nodes are blocked; unreachable: mgt3"]
    );
    assert!(text.contains("Quorum    NO   1 of 3 votes, 2 needed\n"), "{text}");

    let daemon = Daemon::start(|_| Response::Members(Members::default()));
    assert!(daemon.run("collective members").out.starts_with("! NO QUORUM"));
    let daemon = Daemon::start(|_| Response::Managers(Managers { stale: true, ..Managers::default() }));
    assert!(daemon.run("collective managers").out.starts_with("! STALE"));
}

#[test]
fn without_quorum_the_managers_are_unknown_and_not_missing() {
    let stale = || {
        let Response::Managers(managers) = sample_managers() else { panic!("a sample") };
        Response::Managers(Managers { stale: true, ..managers })
    };
    let daemon = Daemon::start(move |_| stale());
    for (line, words) in [
        ("collective managers n10", "\nn10   unknown  -"),
        ("collective managers --by-member", "\nmgt2     -        -\nunknown  1        n10\n"),
        ("collective managers --why", "\nn10\n  manager     unknown\n"),
    ] {
        let text = daemon.run(line).out;
        assert!(text.contains(words) && !text.contains("unmanaged"), "{line}: {text}");
    }

    let quorum = Votes { quorate: false, votes: 1, expected: 3, needed: 2, failure_tolerance: 0 };
    let status = |managed, unknown_managers| Status { quorum, managed, unknown_managers, ..sample_status() };
    for (standing, managed, unknown, line) in [
        (Standing::Isolated, 0, 412, "\nManagers  unknown without quorum, for 412 nodes\n"),
        (Standing::Isolated, 12, 400, "\nManagers  12 of 412 nodes managed, 400 unknown without quorum\n"),
        (Standing::Rejoining, 0, 412, "\nManagers  unknown until the resync completes, for 412 nodes\n"),
    ] {
        let daemon = status_daemon(Status { standing, ..status(managed, unknown) });
        let text = daemon.run("collective status").out;
        assert!(text.contains(line), "{text}");
        assert!(text.lines().any(|line| line.starts_with("mgt3    unreachable  4m12s  no    - ")), "{text}");
        let check = daemon.run("collective check").out;
        assert!(check.ends_with(" nodes=412 managed=U can_lose=U\n"), "{check}");
    }
}

#[test]
fn a_member_that_has_left_reports_it_first_and_only_once() {
    let finding = || Health {
        member: None,
        code: "removed".to_owned(),
        severity: "critical".to_owned(),
        message: "this member has left the collective".to_owned(),
        hint: "To rejoin, on a member: collective invite mgt1".to_owned(),
        remedy: None,
    };
    let daemon = Daemon::start(move |request| match request {
        Request::Members { .. } => Response::Members(Members { health: vec![finding()], ..Members::default() }),
        _ => {
            let status = Status { standing: Standing::Isolated, health: vec![finding()], ..sample_status() };
            Response::Status(Box::new(status))
        }
    });
    for line in ["collective status", "collective members"] {
        let text = daemon.run(line).out;
        let first = "! this member has left the collective. To rejoin, on a member: collective invite mgt1\n";
        assert!(text.starts_with(first), "{line}: {text}");
        assert!(text.matches("has left").count() == 1 && !text.contains("NO QUORUM"), "{line}: {text}");
    }
}

#[test]
fn members_have_more_columns_when_there_is_room() {
    let daemon = Daemon::start(|_| {
        Response::Members(Members { quorum: true, members: vec![sample_member("mgt1", "alive")], ..Members::default() })
    });
    let plain = daemon.run("collective members mgt1");
    assert_eq!(plain.out.lines().count(), 2);
    assert!(!plain.out.contains("FINGERPRINT"));
    assert!(daemon.run("collective members -o wide").out.contains(&"ab".repeat(32)));
    assert_eq!(daemon.run("collective members --no-header -o table").out.lines().count(), 1);
    assert_eq!(daemon.asked()[0], Request::Members(call::Members { expression: Some("mgt1".to_owned()) }));
}

fn sample_managers() -> Response {
    let managed = |text: &str, manager: Option<&str>| ManagerStatus {
        manager_unknown: false,
        site: None,
        node: node(text),
        manager: manager.map(name),
        desired: manager.map(name),
        preferred: None,
        candidates: vec![name("mgt1"), name("mgt2")],
        token: manager.map(|_| "0.4.2".to_owned()),
        reason: "first live candidate by rank".to_owned(),
        ruled_out: vec![RuledOut { member: name("mgt2"), reason: "down".to_owned() }],
        unknown: vec!["mgt9".to_owned()],
    };
    let nodes = vec![managed("n1", Some("mgt1")), managed("n2", Some("mgt1")), managed("n10", None)];
    Response::Managers(Managers { nodes, ..Managers::default() })
}

#[test]
fn a_member_with_many_nodes_fits_on_one_line() {
    let daemon = Daemon::start(|_| {
        let Response::Managers(mut managers) = sample_managers() else { panic!("a sample") };
        let one = managers.nodes.remove(0);
        managers.nodes =
            (0..500).map(|n| ManagerStatus { node: node(&format!("n{}", 2 * n)), ..one.clone() }).collect();
        Response::Managers(managers)
    });
    let table = daemon.run("collective managers --by-member").out;
    let line = table.lines().nth(1).expect("a line");
    assert!(line.starts_with("mgt1    500      n0,n2,n4,") && line.ends_with(",..."), "{line}");
    assert!(line.len() < 250, "{line}");
    let wide = daemon.run("collective managers --by-member -o wide").out;
    assert!(wide.contains(",n998"), "{wide}");
}

#[test]
fn managers_are_listed_counted_and_explained() {
    let daemon = Daemon::start(|_| sample_managers());
    assert_eq!(
        daemon.run("collective managers").out,
        "\
NODE  MANAGER    DESIRED  TOKEN  REASON
n1    mgt1       mgt1     0.4.2  first live candidate by rank
n2    mgt1       mgt1     0.4.2  first live candidate by rank
n10   unmanaged  -        -      first live candidate by rank
"
    );
    assert_eq!(
        daemon.run("collective managers --by-member").out,
        "MEMBER     MANAGES  NODES\nmgt1       2        n[1-2]\nmgt2       0        -\nunmanaged  1        n10\n"
    );
    let why = daemon.run("collective managers n1 --why").out;
    assert!(
        why.starts_with(
            "\
n1
  manager     mgt1, under token 0.4.2
  desired     mgt1
  candidates  mgt1, mgt2
  reason      first live candidate by rank
  ruled out   mgt2: down
  ignored     mgt9: no such member
"
        ),
        "{why}"
    );
    assert_eq!(daemon.asked()[2], Request::Managers(call::Managers { nodes: Some("n1".to_owned()), why: true }));
}

fn sample_attributes(stale: bool) -> Response {
    let value = AttributeValue {
        value: Some("1".to_owned()),
        inherited_from: "rack1".parse().ok(),
        written_by: Some("mgt2".to_owned()),
        written_at: Some("2026-11-21T09:15:44Z".to_owned()),
        ..AttributeValue::default()
    };
    let attribute = |text: &str| AttributeName::new(text).expect("valid");
    let attributes =
        [(attribute("location.rack"), value), (attribute("location.row"), AttributeValue::default())].into();
    let nodes = vec![EntityAttributes { node: "n1".to_owned(), attributes }];
    Response::Attributes(Attributes { nodes, stale, stale_for_ms: stale.then_some(5_000), ..Attributes::default() })
}

#[test]
fn attributes_print_as_nodeattrib_does() {
    let daemon = Daemon::start(|_| sample_attributes(false));
    assert_eq!(daemon.run("collective attrib n1").out, "n1: location.rack: 1\nn1: location.row:\n");
    // Confluent also prints the attributes without a value, and the group of all nodes.
    assert_eq!(
        daemon.run("nodeattrib n1 -b location").out,
        "n1: location.height:\nn1: location.rack: 1 (inherited from group rack1)\nn1: location.room:\n\
         n1: location.row:\nn1: location.u:\n"
    );
    assert_eq!(daemon.run("nodelist n1 groups").out.lines().next(), Some("n1: groups: everything"));
    assert!(daemon.run("collective attrib n1 -b location").out.contains(", written by mgt2 at 2026-11-21T09:15:44Z)"));
    assert_eq!(daemon.run("nodegroupattrib rack1 all").code, 0);
    let read = |target, names: &[&str], blame| Request::Attributes {
        target,
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        blame,
        stale: false,
    };
    let nodes = || Target::Nodes("n1".to_owned());
    let group = Target::Group("rack1".parse().expect("valid"));
    assert_eq!(
        daemon.asked(),
        [
            read(nodes(), &[], false),
            read(nodes(), &["location"], true),
            read(nodes(), &["groups"], false),
            read(nodes(), &["location"], true),
            read(group, &["*"], false)
        ]
    );
}

#[test]
fn a_stale_read_prints_a_warning_with_the_data() {
    let daemon = Daemon::start(|_| sample_attributes(true));
    let answer = daemon.run("collective attrib n1 --stale");
    assert!(answer.out.starts_with("n1: ") && answer.err.starts_with("! STALE: no quorum for 5s"), "{answer:?}");
}

#[test]
fn output_cannot_inject_lines_or_terminal_control_sequences() {
    let forged = "ok\u{1b}[2J\nn2: forged";
    let daemon = Daemon::start(move |request| match request {
        Request::Events { .. } => {
            let event = LoggedEvent {
                values_changed: None,
                change: None,
                seen_by: None,
                schema: EventSchema::V1,
                seq: 1,
                time: "2026-11-21T09:15:44Z".to_owned(),
                kind: EventKind::VersionSkew,
                member: None,
                node: None,
                token: None,
                message: forged.to_owned(),
            };
            Response::Events(Events { events: vec![event], ..Events::default() })
        }
        Request::Status => {
            let health = Health {
                member: None,
                code: "x".to_owned(),
                severity: "warning".to_owned(),
                message: forged.to_owned(),
                hint: String::new(),
                remedy: None,
            };
            Response::Status(Box::new(Status { health: vec![health], ..sample_status() }))
        }
        Request::Managers { .. } => {
            let Response::Managers(mut managers) = sample_managers() else { panic!("a sample") };
            managers.nodes.truncate(1);
            managers.nodes[0].reason = forged.to_owned();
            Response::Managers(managers)
        }
        Request::Leave => Refusal::new(ErrorCode::Failure, forged, forged).into(),
        _ => Response::Done(Done {
            notes: [forged].into(),
            changes: vec![forged.to_owned()],
            message: forged.to_owned(),
            ..Done::default()
        }),
    });
    for line in [
        "collective events",
        "collective status",
        "collective check",
        "collective managers",
        "collective managers --why",
        "collective undrain mgt1",
        "collective leave",
    ] {
        let answer = daemon.run(line);
        let text = answer.out + &answer.err;
        assert!(text.contains("ok\\u{1b}[2J"), "{line}: {text}");
        assert!(!text.contains('\u{1b}') && !text.lines().any(|line| line.starts_with("n2")), "{line}: {text}");
    }
    let document: serde_json::Value = serde_json::from_str(&daemon.run("collective events -o json").out).expect("json");
    assert_eq!(document["events"][0]["message"], forged, "JSON is exact");
}

#[test]
fn the_status_marks_jobs_that_it_cannot_follow() {
    let job = serde_json::json!({
        "id": "a1", "operation": "deploy", "state": "running", "counts": JobCounts::default()
    });
    for (standing, is_marked) in [(Standing::Seated, false), (Standing::Isolated, true)] {
        let mut status = Status { standing, ..sample_status() };
        status.data.nodes = 0;
        status.machines.jobs.push(serde_json::from_value(job.clone()).expect("a job"));
        let text = Daemon::start(move |_| Response::Status(Box::new(status.clone()))).run("collective status").out;
        assert!(text.contains("a1 deploy, running"), "{text}");
        assert_eq!(text.contains("running (may be stale)"), is_marked, "{text}");
    }
}
