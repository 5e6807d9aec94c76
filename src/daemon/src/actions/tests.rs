//! Tests of the invocation runner with real processes: their input, their output, and that none outlives its deadline.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use collective_api::{EventKind, LoggedEvent};
use collective_core::hooks::{Hook, HookQueue, Start};
use tokio::sync::mpsc;

use super::*;

/// Longer than any test takes.
const LONG: Duration = Duration::from_secs(60);

fn runner() -> Runner {
    Runner::new(8, 1_000)
}

fn timed_out(outcome: &Outcome) -> bool {
    matches!(outcome.stopped, Some(Stop::Deadline | Stop::Timeout))
}

/// Creates an invocation that runs /bin/sh. The shell is the command under test; invocations themselves run without
/// one.
fn shell(script: &str, arguments: &[&str], deadline: Instant) -> Invocation {
    let mut argv: Vec<_> = ["/bin/sh", "-c", script, "sh"].map(str::to_owned).to_vec();
    argv.extend(arguments.iter().map(|&argument| argument.to_owned()));
    Invocation {
        node: Some(node()),
        device: None,
        is_urgent: false,
        argv,
        env: environment(&authority(deadline), Some(&node())),
        secrets: Vec::new(),
        stdin: String::new(),
        deadline,
        timeout: LONG,
        output_bytes_max: OUTPUT_BYTES_MAX,
        terminal: None,
    }
}

fn node() -> NodeName {
    NodeName::new("n1").expect("a name")
}

fn authority(deadline: Instant) -> Authority {
    Authority { member: MemberName::new("mgt1").expect("a name"), token: "0.4.2".to_owned(), deadline }
}

async fn run(invocation: Invocation) -> (Outcome, Vec<String>) {
    let mut lines = Vec::new();
    let outcome = runner().run(invocation, |_, line| lines.push(line.to_owned())).await.expect("not busy");
    (outcome, lines)
}

/// Starts an invocation and returns once it has written its first line.
async fn started(
    runner: &Runner,
    invocation: Invocation,
) -> (tokio::task::JoinHandle<Result<Outcome, Busy>>, mpsc::UnboundedReceiver<String>) {
    let (send, mut lines) = mpsc::unbounded_channel();
    let (runner, echo) = (runner.clone(), send.clone());
    let task = tokio::spawn(async move { runner.run(invocation, |_, line| drop(send.send(line.to_owned()))).await });
    let first = lines.recv().await.expect("a first line");
    echo.send(first).expect("the receiver is here");
    (task, lines)
}

/// Returns whether a process is gone, or dead and not yet reaped by its parent.
fn is_gone(pid: &str) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with(['Z', 'X']))
}

fn pids(lines: &[String]) -> Vec<&str> {
    lines.iter().filter_map(|line| line.strip_prefix("pid ")).collect()
}

#[tokio::test]
async fn no_process_of_an_invocation_outlives_its_deadline_even_if_detached() {
    // All ignore SIGTERM. One is in another session, which signals to the group do not reach.
    let script = r#"trap "" TERM
        sh -c 'trap "" TERM; echo pid $$; while :; do sleep 0.1; done' &
        setsid sh -c 'trap "" TERM; echo pid $$; while :; do sleep 0.1; done' &
        echo pid $$
        while :; do sleep 0.1; done"#;
    let deadline = now() + Duration::from_millis(1_500);
    let (outcome, lines) = run(shell(script, &[], deadline)).await;
    let returned = now();
    assert_eq!((&outcome.status, outcome.stopped), (&Status::Signaled(9), Some(Stop::Deadline)));
    assert!(timed_out(&outcome) && !outcome.survived && !outcome.is_success());
    let pids = pids(&lines);
    assert_eq!(pids.len(), 3, "{lines:?}");
    assert!(pids.iter().all(|pid| is_gone(pid)), "{pids:?}");
    assert!(returned < deadline, "{:?} late", returned.since(deadline));
}

#[tokio::test]
async fn an_invocation_has_a_lower_priority_than_the_daemon() {
    let own = rustix::process::getpriority_process(None).expect("a priority");
    if own == 19 {
        return; // There is no lower one.
    }
    // The priority is set right after the start.
    let script = r#"until [ "$(cut -d" " -f19 /proc/$$/stat)" -gt "$1" ]; do sleep 0.01; done; echo lower"#;
    let (outcome, lines) = run(shell(script, &[&own.to_string()], now() + LONG / 2)).await;
    assert_eq!((outcome.status, lines), (Status::Exited(0), vec!["lower".to_owned()]));
}

#[tokio::test]
async fn an_invocation_gets_sigterm_before_sigkill() {
    let script = r#"trap 'echo told; exit 7' TERM; echo up; while :; do sleep 0.01; done"#;
    let (outcome, lines) = run(shell(script, &[], now() + Duration::from_millis(900))).await;
    assert_eq!((outcome.status, outcome.stopped), (Status::Exited(7), Some(Stop::Deadline)));
    // Its shell may report on standard error that one of its children received the signal too.
    assert!(lines.contains(&"told".to_owned()), "{lines:?}");
}

#[tokio::test]
async fn a_renewed_invocation_runs_on_and_one_that_is_not_renewed_any_more_ends() {
    let runner = runner();
    let first_deadline = now() + Duration::from_millis(1_200);
    let (task, mut lines) =
        started(&runner, shell("echo up; while :; do sleep 0.05; echo tick; done", &[], first_deadline)).await;
    while now() < first_deadline + Duration::from_millis(300) {
        assert_eq!(runner.renew(&node(), now() + Duration::from_millis(1_200)), 1);
        assert_eq!(runner.renew(&node(), first_deadline), 1, "a deadline never moves back");
        assert!(lines.recv().await.is_some(), "it ended although it was renewed");
    }
    assert!(!task.is_finished());
    let outcome = task.await.expect("no panic").expect("not busy");
    assert_eq!(outcome.stopped, Some(Stop::Deadline));
    assert_eq!(runner.renew(&node(), now() + LONG), 0, "there is nothing left to renew");
}

#[tokio::test]
async fn a_timeout_ends_an_invocation_however_far_its_deadline_is() {
    let mut invocation = shell("echo up; exec sleep 1000", &[], now() + LONG);
    invocation.timeout = Duration::from_millis(100);
    let (outcome, _) = run(invocation).await;
    assert_eq!((outcome.status, outcome.stopped), (Status::Signaled(15), Some(Stop::Timeout)));
}

#[tokio::test]
async fn cancelling_stops_what_runs_and_what_waits_on_that_node_only() {
    let runner = Runner::new(2, 10);
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mark = dir.path().join("started");
    let elsewhere = NodeName::new("n2").expect("a name");
    let other = Invocation { node: Some(elsewhere.clone()), ..shell("echo up; exec sleep 1000", &[], now() + LONG) };
    let (other, _other_lines) = started(&runner, other).await;
    let (task, _lines) = started(&runner, shell("echo up; exec sleep 1000", &[], now() + LONG)).await;
    let waiting = tokio::spawn({
        let invocation = shell(": > \"$1\"", &[mark.to_str().expect("text")], now() + LONG);
        let runner = runner.clone();
        async move { runner.run(invocation, |_, _| {}).await }
    });
    while runner.len() < 3 {
        tokio::task::yield_now().await;
    }

    assert_eq!(runner.cancel(&node()), 2);

    let outcome = task.await.expect("no panic").expect("not busy");
    assert_eq!((outcome.status, outcome.stopped), (Status::Signaled(15), Some(Stop::Cancelled)));
    let outcome = waiting.await.expect("no panic").expect("not busy");
    assert!(matches!(outcome.status, Status::NotStarted(_)), "{outcome:?}");
    assert!(!mark.exists());
    assert!(!other.is_finished());
    assert_eq!(runner.cancel_all(), 1);
    assert_eq!(other.await.expect("no panic").expect("not busy").stopped, Some(Stop::Cancelled));
    assert!(runner.is_empty());
}

/// An invocation that waited is older than its first deadline. The guard must not take it for one that ran too long.
#[tokio::test]
async fn the_guard_receives_the_renewed_deadline_of_an_invocation_that_waited() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let guard_input = dir.path().join("told");
    let guard = hook(dir.path(), "guard", &format!("exec cat > {}", guard_input.display()), 0o755);
    let runner = Runner::guarded(1, 1, &guard);
    let (first, _lines) = started(&runner, shell("echo up; exec sleep 1000", &[], now() + LONG)).await;
    let deadline = now() + Duration::from_millis(800);
    let waits = Invocation { node: NodeName::new("n2").ok(), ..shell(":", &[], deadline) };
    let waiting = tokio::spawn({
        let runner = runner.clone();
        async move { runner.run(waits, |_, _| {}).await }
    });
    while runner.len() < 2 {
        tokio::task::yield_now().await;
    }
    let renewed = now() + LONG;
    runner.renew(&NodeName::new("n2").expect("a name"), renewed);
    while now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    runner.cancel(&node());

    assert!(waiting.await.expect("no panic").expect("not busy").is_success());
    assert!(first.await.expect("no panic").is_ok());
    let guard_input = || std::fs::read_to_string(&guard_input).unwrap_or_default();
    while guard_input().lines().filter(|line| line.starts_with("done")).count() < 2 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let guard_input = guard_input();
    assert!(guard_input.contains(&renewed.as_nanos().to_string()), "{guard_input}");
    assert!(!guard_input.contains(&deadline.as_nanos().to_string()), "{guard_input}");
}

#[tokio::test]
async fn a_full_queue_rejects_further_invocations() {
    let runner = Runner::new(1, 0);
    let (task, _lines) = started(&runner, shell("echo up; exec sleep 1000", &[], now() + LONG)).await;
    let refused = runner.run(shell(":", &[], now() + LONG), |_, _| {}).await;
    assert_eq!(refused, Err(Busy { jobs: 1 }));
    runner.cancel_all();
    assert!(task.await.expect("no panic").is_ok());
    assert!(runner.run(shell(":", &[], now() + LONG), |_, _| {}).await.expect("free again").is_success());
}

#[tokio::test]
async fn an_invocation_whose_deadline_passes_while_it_waits_is_never_started() {
    let runner = Runner::new(1, 1);
    let (task, _lines) = started(&runner, shell("echo up; exec sleep 1000", &[], now() + LONG)).await;
    let outcome = runner.run(shell("echo no", &[], now() + Duration::from_millis(500)), |_, _| panic!("it ran")).await;
    let outcome = outcome.expect("may wait");
    assert!(matches!(outcome.status, Status::NotStarted(_)) && timed_out(&outcome), "{outcome:?}");
    runner.cancel_all();
    assert!(task.await.expect("no panic").is_ok());
}

#[tokio::test]
async fn an_invocation_whose_deadline_is_near_is_never_started() {
    for deadline in [Instant::ZERO, now(), now() + TERM_BEFORE] {
        let (outcome, lines) = run(shell("echo no", &[], deadline)).await;
        assert!(matches!(outcome.status, Status::NotStarted(_)) && timed_out(&outcome), "{outcome:?}");
        assert!(lines.is_empty());
    }
}

#[tokio::test]
async fn background_processes_end_with_their_invocation() {
    // In the group, in another session, and without the mark: each is found in a different way.
    let script = "sleep 1000 & echo pid $!; setsid sleep 1000 & echo pid $!; env -i sleep 1000 & echo pid $!; exit 3";
    let (outcome, lines) = run(shell(script, &[], now() + LONG)).await;
    assert_eq!((outcome.status, outcome.stopped), (Status::Exited(3), None));
    assert_eq!(pids(&lines).len(), 3);
    while !pids(&lines).iter().all(|pid| is_gone(pid)) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn an_invocation_that_is_dropped_is_killed() {
    let runner = runner();
    let (task, mut lines) = started(&runner, shell("echo pid $$; exec sleep 1000", &[], now() + LONG)).await;
    let line = lines.recv().await.expect("a line");
    task.abort();
    let deadline = now() + LONG / 2;
    while !(is_gone(line.trim_start_matches("pid ")) && runner.is_empty()) {
        assert!(now() < deadline, "the process of the dropped invocation is still running");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn hostile_values_arrive_as_they_are_each_as_one_argument() {
    let hostile = [
        "$(touch /tmp/pwned)",
        "`id`",
        "a b\tc",
        "two\nlines",
        "\"'\\",
        "; rm -rf /",
        "{node}",
        "-rf",
        "*",
        "",
        "é\u{1f4a5}",
    ];
    let script = r#"for argument; do printf '<%s>' "$argument"; done"#;
    let (outcome, lines) = run(shell(script, &hostile, now() + LONG)).await;
    assert!(outcome.is_success(), "{outcome:?}");
    assert_eq!(lines.join("\n"), hostile.map(|value| format!("<{value}>")).concat());
}

#[tokio::test]
async fn a_nul_byte_or_a_missing_program_fails_without_a_panic() {
    let nul = shell(":", &["a\0b"], now() + LONG);
    let missing = Invocation { argv: vec!["/no/such/program".to_owned()], ..shell(":", &[], now() + LONG) };
    let empty = Invocation { argv: Vec::new(), ..missing.clone() };
    let huge = shell(":", &[&"x".repeat(1 << 20)], now() + LONG);
    for invocation in [nul, missing, empty, huge] {
        let (outcome, _) = run(invocation).await;
        assert!(matches!(outcome.status, Status::NotStarted(_)), "{outcome:?}");
    }
}

#[tokio::test]
async fn a_flood_of_output_is_cut_and_the_invocation_is_not_held_up() {
    let mut invocation =
        shell("i=0; while [ $i -lt 20000 ]; do echo 0123456789; i=$((i+1)); done; exit 5", &[], now() + LONG);
    invocation.output_bytes_max = 1_000;
    let (outcome, lines) = run(invocation).await;
    assert_eq!((outcome.status, outcome.truncated), (Status::Exited(5), true));
    assert!(lines.iter().map(String::len).sum::<usize>() <= 1_000);
    assert_eq!(lines[0], "0123456789");
}

#[tokio::test]
async fn stdout_and_stderr_are_kept_apart() {
    let mut lines = Vec::new();
    let invocation = shell("echo out; echo err >&2", &[], now() + LONG);
    let outcome = runner().run(invocation, |stream, line| lines.push((stream, line.to_owned()))).await;
    assert!(outcome.expect("not busy").is_success());
    lines.sort_by(|a, b| a.1.cmp(&b.1));
    assert_eq!(lines, [(Stream::Stderr, "err".to_owned()), (Stream::Stdout, "out".to_owned())]);
}

#[tokio::test]
async fn a_large_input_arrives_whole_and_need_not_be_read() {
    let text = "x".repeat(1 << 20);
    let with_input = |script| Invocation { stdin: text.clone(), ..shell(script, &[], now() + LONG) };
    let (outcome, lines) = run(with_input("wc -c")).await;
    assert!(outcome.is_success());
    assert_eq!(lines[0].trim(), text.len().to_string());
    assert!(run(with_input("exit 0")).await.0.is_success());
}

// Hooks.

fn hook(dir: &Path, name: &str, script: &str, mode: u32) -> PathBuf {
    let path = dir.join(name);
    std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).expect("can be written");
    std::fs::set_permissions(&path, Permissions::from_mode(mode)).expect("own file");
    path
}

/// Creates a start of a hook for nodes that this member began to manage.
fn start(hook: &str, nodes: &[&str]) -> Start {
    let (mut queue, now) = (HookQueue::default(), now());
    for (place, node) in nodes.iter().enumerate() {
        let event = LoggedEvent {
            values_changed: None,
            change: None,
            seen_by: None,
            schema: Default::default(),
            seq: place as u64 + 1,
            time: "2026-12-21T10:00:00Z".to_owned(),
            kind: EventKind::ManagerChanged,
            member: Some(authority(now).member),
            node: Some(NodeName::new(node).expect("a name")),
            token: Some("0.4.2".to_owned()),
            message: "$(touch /tmp/pwned)\n\"'".to_owned(),
        };
        queue.happened(authority(now).member, event, Some(now + LONG), now);
    }
    let hook = Hook { name: hook.to_owned(), takes_batches: hook.starts_with("batch.d/"), script: None };
    let events = queue.take_arrived();
    queue.place(&events, &[hook], now);
    queue.next(now + Duration::from_secs(2)).expect("one is due")
}

#[tokio::test]
async fn a_hook_reads_the_event_and_has_its_right_to_act_in_a_clean_environment() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    hook(dir.path(), "10-env", "env", 0o755);
    hook(dir.path(), "20-input", "cat; exit 4", 0o700);
    let (hooks, first) = (Hooks::new(dir.path()), start("10-env", &["n1"]));
    let (outcome, env) = run(hooks.job(&first)).await;
    assert!(outcome.is_success(), "{outcome:?}");
    for variable in [
        "COLLECTIVE_EVENT=manager-changed".to_owned(),
        "COLLECTIVE_NODE=n1".to_owned(),
        "COLLECTIVE_MEMBER=mgt1".to_owned(),
        "COLLECTIVE_TOKEN=0.4.2".to_owned(),
        format!("COLLECTIVE_DEADLINE_MS={}", first.deadline.as_nanos() / 1_000_000),
    ] {
        assert!(env.contains(&variable), "{variable} is not in {env:?}");
    }
    let known = ["COLLECTIVE_", "PATH=", "HOME=", "LANG=", "PWD=", "OLDPWD=", "SHLVL=", "_="];
    let inherited = env.iter().find(|line| !known.iter().any(|name| line.starts_with(name)));
    assert_eq!(inherited, None);

    let (outcome, input) = run(hooks.job(&start("20-input", &["n1"]))).await;
    assert_eq!(outcome.status, Status::Exited(4));
    assert_eq!(input, [serde_json::to_string(&first.events[0].event).expect("it is plain data")]);
}

#[tokio::test]
async fn a_batch_hook_reads_one_line_for_each_node_and_has_no_variables_of_one_node() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(dir.path().join("batch.d")).expect("can be made");
    hook(&dir.path().join("batch.d"), "many", "env; cat", 0o755);
    let (outcome, lines) = run(Hooks::new(dir.path()).job(&start("batch.d/many", &["n1", "n2"]))).await;
    assert!(outcome.is_success(), "{outcome:?}");
    let (events, env): (Vec<_>, Vec<_>) = lines.iter().partition(|line| line.starts_with('{'));
    let nodes = events.iter().map(|line| {
        let event: serde_json::Value = serde_json::from_str(line).expect("JSON");
        (event["node"].as_str().map(str::to_owned), event["token"].as_str().map(str::to_owned))
    });
    let expected = ["n1", "n2"].map(|node| (Some(node.to_owned()), Some("0.4.2".to_owned())));
    assert_eq!(nodes.collect::<Vec<_>>(), expected);
    assert!(env.iter().any(|line| *line == "COLLECTIVE_EVENT=manager-changed"), "{env:?}");
    let of_one = |line: &&&String| ["COLLECTIVE_NODE=", "COLLECTIVE_TOKEN="].iter().any(|name| line.starts_with(name));
    assert_eq!(env.iter().find(of_one), None);
}

#[test]
fn hooks_that_others_can_modify_are_skipped_and_reported() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    hook(dir.path(), "good", ":", 0o755);
    hook(dir.path(), "world", ":", 0o757);
    hook(dir.path(), "group", ":", 0o775);
    hook(dir.path(), "plain", ":", 0o644);
    hook(dir.path(), "copy~", ":", 0o755);
    hook(dir.path(), ".hidden", ":", 0o755);
    std::fs::create_dir(dir.path().join("dir")).expect("can be made");
    std::fs::create_dir(dir.path().join("batch.d")).expect("can be made");
    hook(&dir.path().join("batch.d"), "good", ":", 0o755);
    hook(&dir.path().join("batch.d"), "plain", ":", 0o644);
    std::os::unix::fs::symlink(dir.path().join("world"), dir.path().join("link")).expect("can be made");
    std::os::unix::fs::symlink("/nowhere", dir.path().join("dangling")).expect("can be made");

    let (hooks, skipped) = Hooks::new(dir.path()).scan();

    let found = |name: &str, takes_batches| Hook { name: name.to_owned(), takes_batches, script: None };
    assert_eq!(hooks, [found("good", false), found("batch.d/good", true)]);
    let words = [
        "dangling",
        "dir skipped: it is not a regular",
        "group",
        "link",
        "plain skipped: it is not exec",
        "world",
        "batch.d/plain skipped: it is not exec",
    ];
    assert_eq!(skipped.len(), words.len(), "{skipped:?}");
    skipped.iter().zip(words).for_each(|(reason, word)| assert!(reason.contains(word), "{reason}"));
    assert!(skipped[5].contains("it is writable by other users (mode 0757)"), "{skipped:?}");

    std::fs::remove_dir_all(dir.path().join("batch.d")).expect("own directory");
    std::fs::write(dir.path().join("batch.d"), "#!/bin/sh\n").expect("can be written");
    std::fs::set_permissions(dir.path().join("batch.d"), Permissions::from_mode(0o755)).expect("own file");
    assert_eq!(Hooks::new(dir.path()).scan().0, [found("batch.d", false), found("good", false)], "a file is one hook");

    std::fs::set_permissions(dir.path(), Permissions::from_mode(0o777)).expect("own directory");
    assert!(Hooks::new(dir.path()).scan().0.is_empty(), "who can write the directory can put any hook in it");
    assert_eq!(Hooks::new(&dir.path().join("missing")).scan(), (Vec::new(), Vec::new()));
}

#[test]
fn a_hook_owned_by_another_user_is_skipped() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = hook(dir.path(), "hook", ":", 0o755);
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::chown(&path, Some(12345), None).expect("root may");
        let (hooks, skipped) = Hooks::new(dir.path()).scan();
        assert!(hooks.is_empty() && skipped[0].contains("is owned by user 12345"), "{skipped:?}");
    }
}

// Node actions.

#[tokio::test]
async fn an_action_runs_with_the_attributes_of_its_node() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let write = |name: &str, text: &str, mode| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("can be written");
        std::fs::set_permissions(path, Permissions::from_mode(mode)).expect("own file");
    };
    let text = "command = [\"sh\", \"-c\", 'printf \"%s=%s \" \"$@\" \"$PASSWORD\"', \"{node}\", \"{bmc}\", \"{0}\"]\n\
                env = { PASSWORD = \"{secret.password}\" }\nquorum = false\n";
    write("power.toml", text, 0o644);
    write("typo.toml", "command = [\"sh\"]\nquorom = true\n", 0o644);
    write("open.toml", "command = [\"sh\"]\n", 0o666);
    write("bad name.toml", "command = [\"sh\"]\n", 0o644);
    write("README", "not an action", 0o644);

    let actions = Actions::load(dir.path(), &Definitions::new());

    let powers: Vec<_> = actions.list().filter(|action| action.name == "power").collect();
    assert!(powers.len() == 1 && powers[0].reads.is_empty(), "the file replaces the shipped action");
    let problems: Vec<_> = actions.problems().iter().map(ToString::to_string).collect();
    assert_eq!(problems.len(), 3, "{problems:?}");
    assert!(
        problems[1].contains("open.toml: the file is writable by other users (mode 0666): run chmod go-w"),
        "{problems:?}"
    );
    assert!(problems[2].contains("typo.toml:2: unknown field `quorom`"), "{problems:?}");

    let broken = |name: &str| Actions::find(dir.path(), &Definitions::new(), name).expect_err(name).to_string();
    assert!(broken("typo").contains("typo.toml:2: unknown field `quorom`"), "{}", broken("typo"));
    let others = "alive, bios-apply, bios-compare, bios-drift, bios-settings, bmcnetwork, bmcnetwork-show, \
        bmcpassword, bmcreset, boot-id, \
        boot-progress, certificate, console, eventlog, firmware-compare, firmware-drift, firmware-install, \
        firmware-versions, firmware-watch, health, identify, inventory, os-diff, os-sync, power, sensors, setboot, \
        shell, virtual-media";
    assert_eq!(broken("pwoer"), format!("action \"pwoer\" not found; available actions: {others}"));
    assert!(broken("../power").contains("not found"));
    assert_eq!(Actions::find(dir.path(), &Definitions::new(), "power").as_ref(), Ok(&actions.actions["power"]));

    let attributes = |name: &str| match name {
        "hardwaremanagement.manager" => Some("$(id) '\"\n".to_owned()),
        "secret.password" => Some("hush".to_owned()),
        _ => None,
    };
    let invocation = actions.prepare("power", &node(), &["on".to_owned()], &authority(now() + LONG), &attributes);
    let (outcome, lines) = run(invocation.expect("all there")).await;
    assert!(outcome.is_success());
    assert_eq!(lines.join("\n"), "$(id) '\"\n=on ********= ");
}

#[tokio::test]
async fn calls_to_one_device_are_serialized_without_blocking_others() {
    let runner = Runner::new(1, 100);
    let began = std::time::Instant::now();
    let call = |device: &str| {
        let (runner, device) = (runner.clone(), Some(Device::new(device, "", Queue::Changes)));
        async move {
            let invocation = Invocation { device, ..shell("sleep 0.3", &[], now() + LONG) };
            runner.run(invocation, |_, _| ()).await.expect("there is room");
            began.elapsed()
        }
    };
    let (one, same, other) = tokio::join!(call("a"), call("a"), call("b"));
    assert!(one.max(same) >= Duration::from_millis(600), "{one:?} {same:?}");
    assert!(other < one.max(same), "{other:?}");
}

#[tokio::test]
async fn a_change_waits_for_the_command_of_a_shutdown_but_not_for_its_end() {
    let (runner, dir) = (runner(), tempfile::tempdir().expect("writable"));
    let call = |queue, script: &str| {
        let invocation = shell(script, &[&dir.path().to_string_lossy()], now() + LONG);
        Invocation { device: Some(Device::new("bmc1", "", queue)), ..invocation }
    };
    let script = "sleep 0.3; : >$1/sent; echo $BMC_WAIT_NOTICE >&2; until [ -e $1/forced ]; do sleep 0.05; done";
    let mut lines = Vec::new();
    let (shutdown, forced) = tokio::join!(
        biased;
        runner.run(call(Queue::Shutdowns, script), |_, line| lines.push(line.to_owned())),
        runner.run(call(Queue::Changes, "mv $1/sent $1/forced"), |_, _| ()),
    );
    assert!(forced.expect("there is room").is_success() && shutdown.expect("there is room").is_success());
    assert_eq!(lines, [""; 0]);
}

#[test]
fn a_service_hook_that_others_can_modify_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let services = dir.path().join(collective_api::SERVICE_DIR);
    std::fs::create_dir(&services).expect("a fresh directory");
    for (name, mode, is_trusted) in [("open", 0o775, false), ("private", 0o755, true)] {
        hook(&services, name, ":", mode);
        assert_eq!(Hooks::new(dir.path()).of_service(name).is_ok(), is_trusted);
    }
}

#[test]
fn only_an_action_that_contacts_the_bmc_learns_of_its_unfinished_move() {
    use collective_nodes::schema::bmc_network::PENDING;
    use collective_types::bmc::network::PENDING_CHANGE;

    for (variable, expected) in [("BMC_HOST", Some(PENDING)), ("HOST", None)] {
        let text = format!("command = [\"sh\"]\nenv = {{ {variable} = \"{{bmc}}\" }}\n");
        let action = definition::parse("custom", &text).expect("valid");
        let invocation =
            action.prepare(&node(), &[], &authority(now()), &|name| Some(name.to_owned())).expect("complete");
        assert_eq!(invocation.env.get(PENDING_CHANGE).map(String::as_str), expected, "{variable}");
    }
}

#[test]
fn the_desired_settings_of_a_bmc_include_none_of_its_host() {
    let attributes = [("net.bmc.vlan_id", "7"), ("net.vlan_id", "8"), ("net.bmc2.vlan_id", "9")];
    let attributes = attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let desired = look_up(&attributes, "net.bmc").expect("a value");
    assert!(desired.contains('7') && !desired.contains(['8', '9']), "{desired}");
}
