//! Tests which options and answers accept a question, and that nothing is changed before.

use super::fake_member::{FakeMember, MISTYPED, refusal};
use super::*;

fn rack() -> FakeMember {
    FakeMember::with_nodes("n[1-2]")
}

/// Returns a member that raises these questions for every change.
fn asking(topics: &[Topic]) -> FakeMember {
    let questions: Vec<_> = topics.iter().map(|topic| Question::new(*topic, "a risk").showing(["the stake"])).collect();
    rack().on(move |member, request| {
        let refused = settle(&member.answers, questions.clone()).err();
        if request.is_change() { refused.map(Response::from) } else { None }
    })
}

#[test]
fn each_option_gives_only_its_own_answer() {
    let script = || Answers { audience: Audience::Script, ..Answers::default() };
    let accepting = |topic: Topic| Answers { accepted: [topic.rule().name.to_owned()].into(), ..script() };
    for (line, variable, answers) in [
        ("collective attrib n1 info.note=x", "", script()),
        ("collective attrib n1 info.note=x --quiet", "0", script()),
        ("collective attrib n1 info.note=x --dry-run", "", script()),
        ("collective attrib n1 info.note=x --yes", "", Answers { yes: true, ..script() }),
        ("collective attrib n1 info.note=x --anyway", "", Answers { anyway: true, ..script() }),
        ("collective attrib n1 info.note=x -m 3", "", Answers { max_nodes: Some(3), ..script() }),
        ("collective attrib n1 info.note=x", "1", accepting(Topic::Exclusion)),
        ("nodeattrib n1 info.note=x", "", accepting(Topic::SideEffect)),
    ] {
        let outcome = rack().call(Call::new(line).variable(ACCEPT_EXCLUSIONS, variable));
        assert_eq!((outcome.answer.code, outcome.member.answers), (0, answers), "{line} {variable}");
    }
}

#[test]
fn only_a_clear_yes_at_the_prompt_accepts() {
    for (input, code) in [("y\n", 0), ("Y\n", 0), ("yes\n", 0), ("", 107), ("\n", 107), ("no\n", 107), ("yn\n", 107)] {
        let outcome = asking(&[Topic::SideEffect]).at_terminal("collective attrib n1 info.note=x --quiet", input);
        outcome.assert(code, if code == 0 { "set n1" } else { "" }, input);
        assert!(outcome.answer.err.contains("the stake"), "{:?}", outcome.answer);
    }
}

#[test]
fn a_prompt_appears_only_if_every_open_question_may_be_asked() {
    use Topic::{Exclusion, ManyNodes, PlainSecret};

    for (command, topics, is_asked) in [
        ("collective attrib", &[Exclusion, ManyNodes][..], true),
        ("collective attrib", &[Exclusion, PlainSecret], false),
        ("collective attrib", &[PlainSecret, ManyNodes], false),
        ("nodeattrib", &[ManyNodes], true),
        ("nodeattrib", &[Exclusion, ManyNodes], false),
    ] {
        let outcome = asking(topics).at_terminal(&format!("{command} n1 info.note=x"), "y\n");
        let expected = if is_asked { (0, 1) } else { (107, 0) };
        assert_eq!((outcome.answer.code, outcome.prompts()), expected, "{command} {topics:?}");
    }
}

#[test]
fn a_mistyped_exclusion_stops_a_change_that_names_its_nodes_one_by_one() {
    for command in [
        "run OPTIONS RANGE flash",
        "run OPTIONS RANGE only-on-managers",
        "run OPTIONS -m 9 --at-once 1 RANGE flash",
        "bmcpassword OPTIONS RANGE admin secret",
        "deploy OPTIONS RANGE diskless --prepare",
        "node rename OPTIONS RANGE m{n1}",
    ] {
        for (options, code) in [("", 107), ("--anyway", 107), ("--yes", 0)] {
            let line = format!("collective {}", command.replace("OPTIONS", options).replace("RANGE", MISTYPED));
            let outcome = rack().run(&line);
            let actual = (outcome.answer.code, outcome.member.log.is_empty());
            assert_eq!(actual, (code, code != 0), "{line}: {:?}", outcome.answer);
        }
    }
    rack().run(&format!("collective run {MISTYPED} look")).assert(0, "look n1,n2", "a query");
    rack().run(&format!("collective run --dry-run {MISTYPED} flash")).assert(0, "", "a dry run");
}

#[test]
fn an_exclusion_that_the_member_refuses_for_changes_is_not_accepted_by_yes() {
    for (command, code, log) in [
        ("run --yes --anyway RANGE flash", 65, ""),
        ("run --yes RANGE only-on-managers", 65, ""),
        ("power --yes RANGE off", 65, ""),
        ("node rename --yes RANGE m{n1}", 65, ""),
        ("run RANGE look", 0, "look n1,n2"),
    ] {
        let member = rack().on(|_, request| {
            matches!(request, Request::CheckExclusions(check) if check.for_change).then(|| refusal(ErrorCode::BadData))
        });
        member.run(&format!("collective {}", command.replace("RANGE", MISTYPED))).assert(code, log, command);
    }
}

#[test]
fn a_failed_check_of_exclusions_stops_a_change_that_may_have_some() {
    for (range, error, proceeds) in [
        ("rack", ErrorCode::TryAgain, true),
        ("rack", ErrorCode::Unreachable, false),
        (MISTYPED, ErrorCode::TryAgain, false),
    ] {
        let member =
            rack().on(move |_, request| matches!(request, Request::CheckExclusions(_)).then(|| refusal(error)));
        let outcome = member.run(&format!("collective run --yes {range} flash"));
        let (code, log) = if proceeds { (0, "flash n1,n2") } else { (error.exit(), "") };
        outcome.assert(code, log, &format!("{range} {error:?}"));
    }
}

#[test]
fn a_dry_run_changes_nothing_whatever_else_is_accepted() {
    for words in [
        "attrib n1 info.note=x --anyway",
        "attrib n1 info.note=x --if info.note= --anyway",
        "node remove n1",
        "site add north --members mgt2 --nodes n1",
        "site change north --nodes n1",
        "site end north --is-gone",
        "power rack off --anyway",
        "bmcpassword rack admin secret --anyway",
        "deploy rack installer --anyway",
        "deploy rack installer --prepare --anyway",
    ] {
        rack().run(&format!("collective {words} --dry-run --yes")).assert(0, "", words);
    }
}

/// Returns a member with this plan for an undo. `dry_run` is its response to the dry run of the last step.
fn undoing(plan: UndoPlan, dry_run: Response) -> FakeMember {
    rack().on(move |_, request| match request {
        Request::PlanUndo(_) => Some(plan.clone().into()),
        _ if plan.requests.last().is_some_and(|last| last.to_dry_run() == *request) => Some(dry_run.clone()),
        _ => None,
    })
}

fn define(nodes: &str) -> Request {
    Request::DefineNodes { nodes: nodes.to_owned(), assignments: Vec::new() }
}

#[test]
fn an_undo_asks_about_the_change_of_another_user_even_if_it_is_named() {
    let undone = Undone { user: Some("another-user".to_owned()), written_by: "mgt1".to_owned(), ..Undone::default() };
    let plan = UndoPlan { requests: vec![define("n1")], nodes: 1, undone: Some(undone), ..UndoPlan::default() };
    for (words, code, log) in [("n1", 107, ""), ("--change c1", 107, ""), ("n1 --yes", 0, "define-nodes")] {
        let member = undoing(plan.clone(), done("checked"));
        member.at_terminal(&format!("collective attrib undo {words}"), "n\n").assert(code, log, words);
    }
}

#[test]
fn an_undo_removes_nodes_or_groups_only_with_yes() {
    let nodes = call::RemoveNodes { nodes: "n1".to_owned(), dry_run: false, yes: false };
    let groups = call::RemoveGroups { groups: "rack".to_owned(), dry_run: false };
    for removal in [Request::from(nodes), Request::from(groups)] {
        let plan = UndoPlan { requests: vec![define("n2"), removal.clone()], ..UndoPlan::default() };
        let member = || undoing(plan.clone(), done("checked"));
        member().at_terminal("collective attrib undo --change c1", "y\n").assert(107, "", removal.kind());
        member().run("collective attrib undo --change c1 --yes").assert(
            0,
            &format!("define-nodes; {}", removal.kind()),
            "",
        );
    }
}

#[test]
fn an_undo_asks_about_the_warnings_of_all_its_steps_before_the_first() {
    let plan = UndoPlan { requests: vec![define("n1"), define("n2")], ..UndoPlan::default() };
    let warning = Response::from(Done { notes: [Note::warning("a duplicate")].into(), ..Done::default() });
    let both = "define-nodes; define-nodes";
    for (dry_run, input, code, log) in [
        (warning.clone(), "n\n", 107, ""),
        (warning, "y\n", 0, both),
        (refusal(ErrorCode::NotFound), "", 0, both),
        (refusal(ErrorCode::Unreachable), "y\n", ErrorCode::Unreachable.exit(), ""),
    ] {
        let case = format!("{dry_run:?}");
        undoing(plan.clone(), dry_run)
            .at_terminal("collective attrib undo --change c1", input)
            .assert(code, log, &case);
    }
}

/// Returns the preview of an import that can rename n1, lacks n2 and n3, and spares the reserved n2 unless confirmed.
fn preview_of(reading: &Reading) -> Response {
    let mut report = ImportReport { removed_nodes: vec![node("n3")], ..ImportReport::default() };
    if reading.rename == Some(true) {
        report.renames.push(NodeRename { from: node("n1"), to: node("web"), reason: "the same serial".to_owned() });
    } else {
        report.removed_nodes.push(node("n1"));
    }
    if reading.confirmed_nodes.is_empty() {
        report.reserved_nodes.push(node("n2"));
    } else {
        report.removed_nodes.push(node("n2"));
    }
    let questions = vec![Question::new(Topic::Pruning, format!("{} removals", report.removed_nodes.len()))];
    Done { questions, import: Some(Box::new(report)), ..Done::default() }.into()
}

#[test]
fn an_import_renames_and_removes_only_what_the_user_has_accepted() {
    let home = tempfile::tempdir().expect("a temporary directory");
    let file = home.path().join("nodes.csv");
    std::fs::write(&file, "name\nweb\n").expect("our own directory");
    // The prompts are about the rename, the reserved node, and all removals.
    for (input, removals, code, log) in [
        ("y\nn\ny\n", 1, 0, "rename Some(true), confirmed []"),
        ("n\nn\ny\n", 2, 0, "rename Some(false), confirmed []"),
        ("y\ny\ny\n", 2, 0, "rename Some(true), confirmed [n2,n3]"),
        ("n\ny\ny\n", 3, 0, "rename Some(false), confirmed [n1,n2,n3]"),
        ("y\ny\nn\n", 2, 107, ""),
    ] {
        let member = rack().on(|member, request| {
            let Request::Import(Import { reading, dry_run, .. }) = request else { return None };
            if *dry_run {
                return Some(preview_of(reading));
            }
            let confirmed: Vec<_> = reading.confirmed_nodes.iter().map(NodeName::as_str).collect();
            member.log.push(format!("rename {:?}, confirmed [{}]", reading.rename, confirmed.join(",")));
            Some(done("imported"))
        });
        let outcome = member.at_terminal(&format!("collective node import {} --prune", file.display()), input);
        outcome.assert(code, log, input);
        assert!(outcome.answer.err.contains(&format!("{removals} removals. Continue?")), "{:?}", outcome.answer);
    }
}

#[test]
fn draining_the_last_member_that_can_manage_nodes_needs_a_confirmation() {
    let other = || sample_member("mgt2", "alive");
    for (other, options, prompts) in [
        (other(), "", 0),
        (sample_member("mgt2", "down"), "", 1),
        (MemberStatus { draining: true, ..other() }, "--now", 1),
        (MemberStatus { role: Role::Witness, ..other() }, "", 1),
        (sample_member("mgt2", "down"), "--yes", 0),
    ] {
        let status = Status { members: vec![sample_member("mgt1", "alive"), other], ..sample_status() };
        let member = rack().on(move |_, request| match request {
            Request::Status => Some(Response::Status(Box::new(status.clone()))),
            Request::Members(_) => {
                let drained = MemberStatus { manages: 0, ..sample_member("mgt1", "alive") };
                Some(Members { members: vec![drained], ..Members::default() }.into())
            }
            _ => None,
        });
        let outcome = member.at_terminal(&format!("collective drain mgt1 {options}"), "n\n");
        assert_eq!((outcome.prompts(), outcome.member.log.len()), (prompts, 1 - prompts), "{:?}", outcome.answer);
    }
}
