//! Tests of the input: attributes and tokens from words, variables, files and prompts.

use collective_api::call;

use super::*;

#[test]
fn attributes_are_set_from_words_variables_files_and_prompts() {
    let daemon = Daemon::start(|_| Response::Done(Done { notes: ["noted"].into(), ..Done::default() }));
    let socket = daemon.socket().to_string_lossy().into_owned();
    let call = |line: &str| Call::new(line).variable("COLLECTIVE_SOCKET", &socket);

    let answer = call("collective attrib n1 custom.x=1 groups,=a").run();
    assert_eq!((answer.code, answer.out.as_str(), answer.err.as_str()), (0, "", "noted\n"));
    call("collective attrib n1 -e custom.own-er").variable("CUSTOM_OWN_ER", "me").run();
    call("collective attrib n1 --set -").stdin("# comment\n\n custom.y=2 \n").run();
    call("collective attrib n1 --set -").stdin("custom.color=#fff # white\n").run();
    call("collective attrib --group rack1 -c custom.*").run();
    let mut typed = call("collective attrib n1 -p secret.x");
    typed.terminal = true;
    // The two prompts return different values, so nothing is stored.
    assert_eq!(typed.run().code, 65);

    let sent: Vec<_> = daemon
        .asked()
        .into_iter()
        .map(|request| match request {
            Request::SetAttributes(call::SetAttributes { assignments, clear, .. }) => (assignments, clear),
            other => panic!("{other:?}"),
        })
        .collect();
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    assert_eq!(
        sent,
        [
            (words(&["custom.x=1", "groups,=a"]), vec![]),
            (words(&["custom.own-er=me"]), vec![]),
            (words(&["custom.y=2"]), vec![]),
            (words(&["custom.color=#fff # white"]), vec![]),
            (vec![], words(&["custom.*"])),
        ]
    );
}

#[test]
fn a_comment_ends_a_line_for_confluents_command() {
    let daemon = Daemon::start(|_| Response::Done(Done::default()));
    let socket = daemon.socket().to_string_lossy().into_owned();
    let file = "location.rack=r1 # row 3\n # all\n";
    for line in ["nodeattrib n1 -s -", "nodeattrib n1 -s - -o json"] {
        Call::new(line).variable("COLLECTIVE_SOCKET", &socket).stdin(file).run();
    }
    let set = daemon.asked().into_iter().filter_map(|request| match request {
        Request::SetAttributes(call::SetAttributes { assignments, .. }) => Some(assignments),
        _ => None,
    });
    assert_eq!(set.collect::<Vec<_>>(), [["location.rack=r1"], ["location.rack=r1"]]);
}

#[test]
fn attributes_are_not_set_and_read_or_cleared_at_once() {
    for line in [
        "collective attrib n1 custom.x=1 -c",
        "collective attrib n1 custom.x=1 custom.y",
        "collective attrib n1 -c",
        "collective attrib n1 -p",
        "collective attrib n1 -e custom.missing",
        "collective attrib",
    ] {
        assert_eq!(Call::new(line).run().code, 64, "{line}");
    }
}

/// Starts a member that raises a question until a request has `yes`, or is repeated.
fn asking(question: Question) -> Daemon {
    let was_asked = std::sync::atomic::AtomicBool::new(false);
    Daemon::start(move |request| match request {
        Request::RemoveNodes(call::RemoveNodes { yes: false, .. })
            if !was_asked.swap(true, std::sync::atomic::Ordering::Relaxed) =>
        {
            Refusal { questions: vec![question.clone()], ..question.refusal() }.into()
        }
        _ => done("nodes removed"),
    })
}

fn remove_all(daemon: &Daemon, terminal: bool, stdin: &str) -> Answer {
    let call =
        Call::new("collective node remove all").variable("COLLECTIVE_SOCKET", &daemon.socket().to_string_lossy());
    Call { terminal, ..call.stdin(stdin) }.run()
}

#[test]
fn changing_very_many_nodes_needs_confirmation_or_a_flag() {
    let daemon = || asking(Question::about_many(600, "remove").expect("very many"));
    let refused =
        "collective: this would remove 600 nodes\nhint: preview with --dry-run, or allow that many nodes with -m N\n";
    assert_eq!(remove_all(&daemon(), false, "y\n").error(107), refused);
    assert_eq!(remove_all(&daemon(), true, "\n").code, 107);
    let answer = remove_all(&daemon(), true, "y\n");
    assert_eq!((answer.code, answer.err.as_str()), (0, "this would remove 600 nodes. Continue? [y/N] "));
    assert_eq!(daemon().run("collective node remove all -y").code, 0);
}

#[test]
fn some_changes_need_the_flag_even_on_a_terminal() {
    let daemon = asking(Question::new(Topic::Everything, "this would remove 3 nodes"));
    let refused = "collective: this would remove 3 nodes\nhint: preview with --dry-run, or confirm with --yes\n";
    assert_eq!(remove_all(&daemon, true, "y\n").error(107), refused);
}

#[test]
fn a_member_that_asks_nothing_gets_a_change_only_with_yes() {
    let daemon = Daemon(ScriptedDaemon::without_questions(|_| Some(done("done"))));
    for line in ["node remove rack1", "attrib n1 info.note=x -m 1", "group remove rack1", "power n1 off"] {
        let changes = || daemon.asked().into_iter().filter(Request::has_effect).count();
        let before = changes();
        let refused = daemon.run(&format!("collective {line}"));
        assert_eq!((refused.code, changes()), (76, before), "{line}: {refused:?}");
        daemon.run(&format!("collective {line} --yes"));
        assert_eq!(changes(), before + 1, "{line}");
    }
    for line in ["node remove rack1 --dry-run", "member timing lan"] {
        assert_ne!(daemon.run(&format!("collective {line}")).code, 76, "{line}");
    }
}

#[test]
fn the_one_liner_of_the_manual_works() {
    let daemon = Daemon::start(|request| match request {
        Request::Invite(call::Invite { name, .. }) => Response::Invited(Invited {
            schema: InviteSchema::V1,
            member: name.clone(),
            token: TokenText("abc+/=".to_owned()),
            expires: "2026-11-21T10:15:44Z".to_owned(),
            replaced: true,
            replaces: Some(name.clone()),
        }),
        _ => Response::Done(Done {
            message: "Success".to_owned(),
            changes: vec!["Certificate generated successfully".to_owned()],
            ..Done::default()
        }),
    });
    let invited = daemon.run("collective invite mgt2");
    assert_eq!((invited.code, invited.out.as_str()), (0, "abc+/=\n"));
    assert!(invited.err.contains("revoked") && invited.err.contains("will replace it"), "{invited:?}");
    assert_eq!(daemon.run("collective invite mgt2 -q").err, "");

    let joined = daemon.run("collective join mgt1 -i abc+/=");
    assert_eq!((joined.code, joined.out.as_str()), (0, "Certificate generated successfully\nSuccess\n"));
}

#[test]
fn a_token_is_required_and_can_come_from_several_sources() {
    let daemon = Daemon::start(|_| done("Success"));
    let socket = daemon.socket().to_string_lossy().into_owned();
    let call = |line: &str| Call::new(line).variable("COLLECTIVE_SOCKET", &socket);
    let file = daemon.0.home().join("token");
    std::fs::write(&file, "from-file\n").expect("writable");

    assert_eq!(call("collective join mgt1 -i word").run().code, 0);
    assert_eq!(call(&format!("collective join mgt1 -i @{}", file.display())).run().code, 0);
    assert_eq!(call("collective join mgt1 -i -").stdin("from-stdin\n").run().code, 0);
    assert_eq!(call("collective join mgt1").variable("COLLECTIVE_TOKEN", "from-variable").run().code, 0);
    assert_eq!(call("collective join mgt1").stdin("piped\n").run().code, 0);
    assert_eq!(Call { terminal: true, ..call("collective join mgt1") }.run().code, 0);
    assert_eq!(call("collective join mgt1").run().code, 65);
    assert_eq!(call("collective join mgt1 -i @/nowhere").run().code, 65);

    let tokens: Vec<_> = daemon
        .asked()
        .iter()
        .filter_map(|request| match request {
            Request::Join(call::Join { token, .. }) => Some(token.0.clone()),
            _ => None,
        })
        .collect();
    let prompted = "typed at Paste the invitation here:";
    assert_eq!(tokens, ["word", "from-file", "from-stdin", "from-variable", "piped", prompted]);
}

#[test]
fn a_token_is_recognised_in_any_argument_position() {
    use collective_types::identity::{Fingerprint, InviteId};
    use collective_types::invite_token::{InviteToken, Seed};
    use collective_types::time::WallTime;
    let token = InviteToken {
        id: InviteId([1; 8]),
        expires: WallTime(1),
        inviter: Fingerprint([2; 32]),
        seed: Seed::new([3; 32]),
        name: name("mgt2"),
        addresses: Vec::new(),
    };
    let token = token.reveal().to_string();
    let daemon = Daemon::start(|request| match request {
        Request::Join { .. } => done("Success"),
        _ => Response::Status(Box::new(sample_status())),
    });
    let asked = |line: String| {
        let answer = daemon.run(&line);
        assert_eq!(answer.code, 0, "{line}: {answer:?}");
        let mut joins = daemon.asked().into_iter().filter_map(|request| match request {
            Request::Join(call::Join { server, token, .. }) => Some((server, token.0.clone())),
            _ => None,
        });
        joins.next_back().expect("it was sent")
    };
    let cut = &token[..100];
    for (line, server, sent) in [
        (format!("collective join {token}"), None, &*token),
        (format!("collective join mgt1 {token}"), Some("mgt1"), &token),
        (format!("collective join {token} mgt1"), Some("mgt1"), &token),
        (format!("collective join {token} -i mgt1"), Some("mgt1"), &token),
        (format!("collective join mgt1 -i {token}"), Some("mgt1"), &token),
        (format!("collective join Aachen -i {token}"), Some("Aachen"), &token),
        // The daemon says what is wrong with it.
        (format!("collective join {cut}"), None, cut),
    ] {
        assert_eq!(asked(line.clone()), (server.map(str::to_owned), sent.to_owned()), "{line}");
    }
    assert_eq!(daemon.run(&format!("collective join mgt1 mgt2 -i {token}")).code, 64);
}

#[test]
fn an_import_prompts_only_if_it_had_to_guess() {
    let dir = tempfile::tempdir().expect("writable");
    let file = dir.path().join("hosts.csv");
    let guests = "VM,Host\nweb,hv1\ndb,hv1\n";
    for (table, flags, terminal, typed, is_asked, is_sent) in [
        (guests, "", true, "n\n", true, false),
        (guests, "", true, "y\n", true, true),
        (guests, "", false, "", false, true),
        (guests, "-y", true, "", false, true),
        (guests, "--column VM=node", true, "", false, true),
        ("hostname,rack\nn1,r1\n", "", true, "", false, true),
    ] {
        let daemon = Daemon::start(|_| Response::Done(Done::default()));
        std::fs::write(&file, table).expect("writable");
        let call = Call::new(&format!("collective node import {} {flags}", file.display()));
        let call = call.variable("COLLECTIVE_SOCKET", &daemon.socket().to_string_lossy()).stdin(typed);
        let answer = Call { terminal, ..call }.run();
        assert_eq!(answer.err.contains("with this mapping?"), is_asked, "{flags}: {answer:?}");
        let imports = daemon.asked().into_iter().filter(|request| *request != request.to_dry_run()).count();
        assert_eq!((imports, answer.code), if is_sent { (1, 0) } else { (0, 107) }, "{answer:?}");
    }
}
