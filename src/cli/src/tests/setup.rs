//! Tests of commands that need no member: ranges, inventories, configuration, and the files that packages ship.

use collective_api::call;
use collective_inventory::FileFormat;
use collective_types::name::GroupName;

use super::*;

#[test]
fn ranges_are_expanded_folded_and_counted() {
    let daemon = Daemon::start(|_| {
        let nodes = vec![node("n1"), node("n2")];
        Response::Nodes(Nodes { nodes, folded: "n[1:2]".to_owned(), ..Nodes::default() })
    });
    assert_eq!(daemon.run("collective range expand n[1-2]").out, "n1\nn2\n");
    assert_eq!(daemon.run("collective range fold n1 n2").out, "n[1:2]\n");
    assert_eq!(daemon.run("collective range count rack1 --stale").out, "2\n");
    assert_eq!(daemon.run("nodelist rack1 -o fold").out, "n[1:2]\n");
    assert_eq!(daemon.asked()[1], Request::Expand(call::Expand { expression: "n1,n2".to_owned(), stale: false }));
}

#[test]
fn an_inventory_is_sent_as_it_is_and_read_by_the_daemon() {
    let daemon = Daemon::start(|_| Response::Done(Done { changes: vec!["n1: created".to_owned()], ..Done::default() }));
    let dir = tempfile::tempdir().expect("writable");
    let file = dir.path().join("hosts.csv");
    let sent = |bytes: &[u8], flags: &str| {
        std::fs::write(&file, bytes).expect("writable");
        let answer = daemon.run(&format!("collective node import {} {flags}", file.display()));
        assert_eq!(answer.out, "n1: created\n", "{answer:?}");
        let Some(Request::Import(import)) = daemon.asked().pop() else { panic!("not sent") };
        (*import.reading, import.document)
    };
    let (reading, document) = sent(b"node;owner\nn1;ann\n", "--strict --format csv --encoding latin1");
    assert_eq!(document, "node;owner\nn1;ann\n");
    assert!(reading.strict && !reading.base64 && reading.format == Some(FileFormat::Csv), "{reading:?}");
    assert_eq!((reading.file.as_deref(), reading.encoding.as_deref()), (Some("hosts.csv"), Some("latin1")));
    let (reading, document) = sent(b"node\nZo\xeb\n", "");
    assert!(reading.base64 && reading.format.is_none(), "{reading:?}");
    assert_eq!(document, "bm9kZQpab+sK");
}

#[test]
fn an_invalid_inventory_is_rejected_before_anything_is_sent() {
    let dir = tempfile::tempdir().expect("writable");
    let path = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let import = |name: &str| Call::new("collective node import --timeout 200ms").with(&path(name)).run();
    std::fs::File::create(path("large")).and_then(|file| file.set_len(50 << 30)).expect("a sparse file");
    rustix::fs::mknodat(rustix::fs::CWD, path("pipe"), rustix::fs::FileType::Fifo, 0o600.into(), 0).expect("a pipe");
    let errors = [("nowhere", 65), ("large", 65), ("pipe", 124), ("", 65)].map(|(name, code)| import(name).error(code));
    assert_data_eq!(
        errors.concat().replace(&path(""), "DIR/"),
        str![[r#"
collective: cannot read DIR/nowhere: No such file or directory (os error 2)
collective: DIR/large is larger than 47 MiB
hint: split the file and import each part separately
collective: DIR/pipe is a named pipe with no writer
hint: start the program that writes to it first, or specify a regular file
collective: DIR/ is a directory, but not a Confluent dump: it has no main.json
hint: specify a file; for an Ansible directory, first run: ansible-inventory -i DIRECTORY --list --export >FILE

"#]]
    );
}

#[test]
fn configuration_mistakes_exit_78() {
    let dir = tempfile::tempdir().expect("writable");
    let file = dir.path().join("c.toml");
    let path = file.to_string_lossy().into_owned();
    std::fs::write(&file, "name = 'mgt1'\nlisten = 7\n").expect("writable");
    let answer = Call::new("collective config check").with(&path).run();
    assert!(answer.code == 78 && answer.err.contains("c.toml:2:10: "), "{answer:?}");

    std::fs::write(&file, "name = 'mgt1'\nseeds = ['a']\n").expect("writable");
    assert_data_eq!(
        Call::new("collective config check").with(&path).run().out,
        str![[r#"
the configuration is valid

"#]]
    );
    let shown = Call::new("collective config show --origin").with(&path).variable("COLLECTIVE_LOG", "debug").run().out;
    let has = |start: &str, end: &str| shown.lines().any(|line| line.starts_with(start) && line.ends_with(end));
    assert!(has("name = \"mgt1\"", &format!("# {path}")), "{shown}");
    assert!(has("seeds = [\"a\"]", "c.toml") && has("log = \"debug\"", "# COLLECTIVE_LOG"), "{shown}");
    assert!(has("# http =", "# default"), "{shown}");
    let json = Call::new("collective config show -o json").variable("COLLECTIVE_CONFIG", &path).run().out;
    assert!(json.starts_with("{\"schema\":\"collective.config/1\""), "{json}");
}

#[test]
fn config_check_detects_listeners_that_prevent_startup() {
    let file = tempfile::NamedTempFile::new().expect("writable");
    let check = |text: &str| {
        std::fs::write(file.path(), format!("name = 'mgt1'\n{text}")).expect("writable");
        Call::new("collective config check").with(&file.path().to_string_lossy()).run()
    };
    let same_port = check("http = '127.0.0.1:80'\nhttps = '127.0.0.1:80'");
    assert!(same_port.code == 78 && same_port.err.contains("both use 127.0.0.1:80"), "{same_port:?}");
    assert_eq!(check("http = '127.0.0.1:0'\nhttps = '127.0.0.1:0'").code, 0);
    let missing = check("https = '127.0.0.1:443'\nhttps_certificate = '/missing.pem'");
    assert!(missing.code == 0 && missing.err.contains("until /missing.pem exists"), "{missing:?}");
}

#[test]
fn the_hook_list_shows_why_a_hook_cannot_run() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().expect("writable");
    let hooks = dir.path().join("hooks.d");
    std::fs::create_dir(&hooks).expect("writable");
    std::fs::create_dir(hooks.join("batch.d")).expect("writable");
    for (file, mode) in [("10-plain", 0o644), ("20-open", 0o777), ("batch.d/30-many", 0o644)] {
        std::fs::write(hooks.join(file), "").expect("writable");
        std::fs::set_permissions(hooks.join(file), PermissionsExt::from_mode(mode)).expect("ours");
    }
    let list = |dir: &str| {
        let config = tempfile::NamedTempFile::new().expect("writable");
        let path = config.path().to_string_lossy().into_owned();
        Call::new("collective hooks list --config").with(&path).variable("COLLECTIVE_HOOKS_DIR", dir).run()
    };
    assert_data_eq!(
        list(&hooks.to_string_lossy()).out,
        str![[r#"
HOOK             STATE                                STARTS
10-plain         not executable                       for each event
20-open          writable by other users: chmod go-w  for each event
batch.d/30-many  not executable                       for a batch

"#]]
    );
    let none = list("/nowhere");
    assert_eq!(none.code, 0);
    assert_data_eq!(
        none.err,
        str![[r#"
no hooks: /nowhere does not exist

"#]]
    );
}

#[test]
fn the_files_for_packages_are_generated() {
    for shell in ["bash", "zsh", "fish"] {
        let script = Call::new("collective gen completions").with(shell).run().out;
        assert!(
            script.contains(&format!("COMPLETE={shell}")) || script.contains(&format!("COMPLETE=\"{shell}\"")),
            "{script}"
        );
    }
    assert!(Call::new("collective gen man").run().out.contains(".TH"));
    let dir = tempfile::tempdir().expect("writable");
    let path = dir.path().to_string_lossy().into_owned();
    assert_eq!(Call::new("collective gen man").with(&path).run().code, 0);
    for page in ["collective.1", "collective-member-join.1", "collective-join.1", "collective-range.1", "collectived.8"]
    {
        assert!(dir.path().join(page).exists(), "{page}");
    }
    let main_page = std::fs::read_to_string(dir.path().join("collective.1")).expect("written");
    assert!(main_page.contains("collective\\-member(1)") && !main_page.contains("collective\\-join(1)"), "{main_page}");
    for _ in 0..2 {
        let answer = Call::new("collective gen links").with(&path).run();
        assert_eq!(answer.code, 0, "{answer:?}");
    }
    assert!(std::fs::read_link(dir.path().join("nodeattrib")).is_ok());
}

#[test]
fn a_program_of_the_site_is_kept_when_links_are_created() {
    let dir = tempfile::tempdir().expect("writable");
    std::fs::write(dir.path().join("collate"), "own").expect("writable");
    let answer = Call::new("collective gen links").with(&dir.path().to_string_lossy()).run();
    assert!(answer.code == 0 && answer.err.contains("collate: it exists"), "{answer:?}");
    assert_eq!(std::fs::read_to_string(dir.path().join("collate")).expect("it is kept"), "own");
    assert!(dir.path().join("confluent2hosts").is_symlink());
}

#[test]
fn demo_and_init_work_without_a_running_daemon() {
    assert_eq!(Call::new("collective demo").run().code, 0);
    assert_eq!(Call::new("collective demo --stay").run().code, 7);
    let answer = Call::new("collective init --name mgt1 -s /nowhere/x").run();
    assert_eq!((answer.code, answer.out.as_str()), (0, "made mgt1\n"));
    let daemon = Daemon::start(|_| done("mgt1 is a member of one already"));
    assert!(daemon.run("collective init").out.contains("already"));
}

#[test]
fn recovery_needs_confirmation_and_no_daemon() {
    let answer = Call::new("collective recover --keep mgt1 -s /nowhere/x").run();
    assert_eq!((answer.code, answer.out.as_str()), (107, ""));
    assert!(answer.err.ends_with("hint: add --others-are-gone\n"), "{answer:?}");
    assert_eq!(Call::new("collective recover --keep mgt1 --others-are-gone").run().out, "kept mgt1\n");
    assert_eq!(Call::new("collective recover --others-are-gone").run().code, 64, "whom, must be said");
}

#[test]
fn member_commands_work_with_and_without_the_word_member() {
    let outcome = |line: String| {
        let daemon = Daemon::start(|_| Refusal::new(ErrorCode::NoQuorum, "no quorum", "").into());
        let answer = daemon.run(&line);
        (answer.code, answer.out, answer.err, daemon.asked())
    };
    for (words, code) in [
        ("invites revoke mgt2", 106),
        ("rename mgt2 mgt3", 106),
        ("undrain mgt2 -o json", 106),
        ("recover --keep mgt1", 107),
    ] {
        let long = outcome(format!("collective member {words}"));
        assert_eq!(long.0, code, "{long:?}");
        assert_eq!(long, outcome(format!("collective {words}")));
    }
    assert_eq!(outcome("collective @mgt2 member list".into()), outcome("collective @mgt2 members".into()));
    assert_eq!(outcome("collective @mgt2 member init".into()).0, 64);
}

#[test]
fn the_audit_log_has_one_name_for_a_member_command() {
    use clap::CommandFactory;

    for line in ["collective member rename a b", "collective rename a b"] {
        assert_eq!(crate::name_of(&crate::Cli::command().get_matches_from(line.split(' '))), "rename");
    }
}

#[test]
fn a_closed_output_pipe_is_not_an_error() {
    struct Closed;
    impl io::Write for Closed {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut err = Vec::new();
    let mut io = Io {
        stdin: &mut io::empty(),
        stdout: &mut Closed,
        stderr: &mut err,
        stdin_is_terminal: false,
        is_watched: false,
        stdout_is_terminal: false,
        read_secret,
    };
    let words = ["collective", "help", "files"].map(Into::into);
    assert_eq!(run(words, &Environment::new(), &mut io, &OFFLINE), 0);
    assert!(err.is_empty());
}

#[test]
fn invalid_environment_variables_are_usage_errors() {
    for (variable, value) in
        [("COLLECTIVE_OUTPUT", "xml"), ("COLLECTIVE_TIMEOUT", "soon"), ("COLLECTIVE_COLOR", "blue")]
    {
        let answer = Call::new("collective show").variable(variable, value).run();
        assert!(answer.code == 64 && answer.err.contains(variable), "{answer:?}");
    }
}

#[test]
fn completion_offers_commands_and_names() {
    let daemon = Daemon::start(|request| match request {
        Request::ListGroups { .. } => {
            let group = |name: &str| GroupSummary { group: GroupName::new(name).expect("valid"), nodes: 1 };
            Response::Groups(Groups { groups: vec![group("rack1"), group("all")], ..Groups::default() })
        }
        Request::ListNodes { .. } => Response::Nodes(Nodes { nodes: vec![node("r1n1")], ..Nodes::default() }),
        _ => Response::Members(Members { members: vec![sample_member("rome", "alive")], ..Members::default() }),
    });
    for (line, offered) in [
        ("collective rebal", "rebalance"),
        ("collective power r", "rack1 r1n1"),
        ("collective attrib !all,r1", "!all,r1n1"),
        ("collective drain ro", "rome"),
        ("collective drain x", ""),
        ("collective member drain ro", "rome"),
        ("collective und", "undo"),
        ("collective undr", "undrain"),
    ] {
        let answer = Call::new(&format!("collective -- {line}"))
            .variable("COMPLETE", "fish")
            .variable("COLLECTIVE_SOCKET", &daemon.socket().to_string_lossy())
            .run();
        let words: Vec<_> = answer.out.lines().map(|line| line.split('\t').next().unwrap_or_default()).collect();
        assert_eq!(words.join(" "), offered, "{line}: {answer:?}");
    }
}
