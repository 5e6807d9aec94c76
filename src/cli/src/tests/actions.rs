//! Tests when actions and deployments need a confirmation, and which nodes they then reach.

use super::fake_member::{FakeMember, MISTYPED, refusal};
use super::*;

fn rack() -> FakeMember {
    FakeMember::with_nodes("n[1-2]")
}

fn reservation(node: &str) -> ReservedNodes {
    let reservation = Reservation {
        since: "2026-01-01T00:00:00Z".to_owned(),
        until: Some("2099-01-01T00:00:00Z".to_owned()),
        by: "another-user@mgt1".to_owned(),
        reason: "repair".to_owned(),
    };
    ReservedNodes { reservation, nodes: 1, folded: node.to_owned() }
}

/// Asserts whether a command goes on unconfirmed on a terminal, and in a script.
#[track_caller]
fn assert_proceeds(words: &str, for_user: bool, for_script: bool) {
    let line = format!("collective {words}");
    for (outcome, proceeds) in [(rack().at_terminal(&line, "n\n"), for_user), (rack().run(&line), for_script)] {
        let actual = (outcome.answer.code, outcome.member.log.is_empty());
        assert_eq!(actual, if proceeds { (0, false) } else { (107, true) }, "{line}: {:?}", outcome.answer);
    }
}

#[test]
fn a_user_confirms_an_action_that_may_change_several_nodes() {
    for (words, for_user) in [
        ("n1 flash", true),
        ("rack flash", false),
        ("--yes rack flash", true),
        ("--anyway rack flash", false),
        ("--quiet rack flash", false),
        ("--at-once 1 rack flash", false),
        ("rack look", true),
        ("--after flash rack look", false),
        ("rack only-on-managers", false),
    ] {
        assert_proceeds(&format!("run {words}"), for_user, true);
    }
}

#[test]
fn only_yes_lifts_the_node_limit() {
    for (words, proceeds) in [
        ("run -m 2 rack flash", true),
        ("run -m 1 rack flash", false),
        ("run -m 0 n1 flash", false),
        ("run -m 1 rack look", false),
        ("run -m 1 --anyway rack flash", false),
        ("run -m 1 --yes rack flash", true),
        ("deploy -m 1 rack diskless", false),
        ("deploy -m 1 rack diskless --prepare", false),
        ("deploy -m 2 rack diskless --prepare", true),
    ] {
        assert_proceeds(words, proceeds, proceeds);
    }
}

#[test]
fn a_script_changes_very_many_machines_only_with_yes_or_a_limit() {
    for (words, code) in [
        ("run m[1-500] flash", 0),
        ("run m[1-501] flash", 107),
        ("run --anyway m[1-501] flash", 107),
        ("run m[1-501] only-on-managers", 107),
        ("run --after flash m[1-501] look", 107),
        ("run m[1-501] look", 0),
        ("run -m 501 m[1-501] flash", 0),
        ("deploy m[1-501] diskless --prepare", 107),
        ("deploy m[1-501] diskless --prepare --yes", 0),
    ] {
        let outcome = rack().run(&format!("collective {words}"));
        assert_eq!((outcome.answer.code, outcome.member.log.is_empty()), (code, code != 0), "{words}");
    }

    let mut member = rack();
    member.not_machines.push(node("m1"));
    assert_eq!(member.run("collective run m[1-501] flash").answer.code, 0);
}

#[test]
fn a_change_is_not_sent_if_its_summary_cannot_be_made() {
    let member = || rack().on(|_, request| matches!(request, Request::Expand(_)).then(|| refusal(ErrorCode::TryAgain)));
    for action in ["flash", "only-on-managers"] {
        member().at_terminal(&format!("collective run rack {action}"), "y\n").assert(75, "", action);
    }
    member().at_terminal("collective run rack look", "").assert(0, "look n1,n2", "a query");
}

#[test]
fn missing_rights_are_reported_before_the_summary() {
    let member = rack().on(|_, request| matches!(request, Request::May(_)).then(|| refusal(ErrorCode::Permission)));
    member.at_terminal("collective run rack flash", "y\n").assert(77, "", "no right");
}

#[test]
fn a_node_that_joins_the_selection_after_the_confirmation_is_left_alone() {
    for (options, log) in [("", "flash n1,n2"), ("--anyway", "flash n1,n2"), ("--at-once 1", "job flash n1,n2")] {
        let mut member = rack().on(|member, request| {
            if matches!(request, Request::Run(_) | Request::SubmitJob(_)) {
                member.assign("n3", &["info.note=late"]);
            }
            None
        });
        member.named_at = Some(7);
        let outcome = member.at_terminal(&format!("collective run {options} rack flash"), "y\n");
        outcome.assert(0, log, options);
        assert!(outcome.member.job.is_none_or(|job| job.spec.named_at == Some(7)));
    }
}

#[test]
fn a_summary_that_changes_during_the_prompt_is_shown_again() {
    let changes: [fn(&mut FakeMember); 6] = [
        |member| member.assign("n3", &["info.note=late"]),
        |member| member.named_at = Some(7),
        |member| member.assign("n1", &["location.rack=r9"]),
        |member| member.reserved = vec![reservation("n1")],
        |member| member.assign("n1", &["deployment.storage=sdb"]),
        |member| member.not_machines = vec![node("n1")],
    ];
    for (case, change) in changes.into_iter().enumerate() {
        // The power states are the last thing that is read before the prompt.
        let member = rack().on(move |member, request| {
            if matches!(request, Request::Machines(call::Machines { each: true, .. })) {
                change(member);
            }
            None
        });
        let outcome = member.at_terminal("collective deploy rack installer --anyway", "y\nn\n");
        outcome.assert(107, "", &case.to_string());
        assert_eq!(outcome.prompts(), 2, "{case}");
    }
}

#[test]
fn the_summary_leaves_out_reserved_nodes_except_with_anyway() {
    for (words, reserved, code, log) in [
        ("rack flash", &["n1"][..], 107, "flash n2"),
        ("rack only-on-managers", &["n1"], 107, "only-on-managers n2"),
        ("--at-once 1 rack flash", &["n1"], 107, "job flash n2"),
        ("rack flash", &["n1", "n2"], 107, ""),
        ("--anyway rack flash", &["n1"], 0, "flash n1,n2"),
    ] {
        let mut member = rack();
        member.reserved = reserved.iter().copied().map(reservation).collect();
        member.at_terminal(&format!("collective run {words}"), "y\n").assert(code, log, words);
    }
}

#[test]
fn only_anyway_asks_the_member_to_override_reservations() {
    for (options, is_expected) in [("", false), ("--yes", false), ("-m 9", false), ("--anyway", true)] {
        for command in
            ["run OPTIONS rack flash", "run OPTIONS --at-once 1 rack flash", "deploy OPTIONS rack diskless -p"]
        {
            let member = rack().on(move |_, request| {
                let anyway = match request {
                    Request::Run(run) => run.anyway,
                    Request::SubmitJob(submit) => submit.job.anyway,
                    Request::Deploy(deploy) => deploy.anyway,
                    _ => return None,
                };
                (anyway != is_expected).then(|| refusal(ErrorCode::Internal))
            });
            let answer = member.run(&format!("collective {}", command.replace("OPTIONS", options))).answer;
            assert_eq!(answer.code, 0, "{command} {options}: {answer:?}");
        }
    }
}

#[test]
fn a_paced_change_runs_as_a_job_with_the_lower_of_two_limits() {
    for (options, at_once) in [
        ("--at-once 2", Some(2)),
        ("-c 2", Some(2)),
        ("-c 2 --at-once 5", Some(2)),
        ("-c 5 --at-once 2", Some(2)),
        ("--every 1s", None),
    ] {
        let outcome = rack().run(&format!("collective shell {options} rack uptime"));
        outcome.assert(0, "job shell n1,n2 root uptime", options);
        assert_eq!(outcome.member.job.and_then(|job| job.spec.at_once).map(usize::from), at_once, "{options}");
    }
    rack().run("collective run --at-once 1 rack look").assert(0, "look n1,n2", "a query");
    rack().run("collective run --at-once 1 rack only-on-managers").assert(0, "job only-on-managers n1,n2", "unknown");
}

#[test]
fn only_a_plain_power_cycle_runs_without_its_job() {
    for (options, code, log) in [("", 0, "power n1 cycle"), ("--at-once 1", 75, ""), ("--canary 1", 75, "")] {
        let member =
            rack().on(|_, request| matches!(request, Request::SubmitJob(_)).then(|| refusal(ErrorCode::TryAgain)));
        member.run(&format!("collective power n1 cycle {options}")).assert(code, log, options);
    }
}

#[test]
fn a_node_without_the_value_of_an_expression_is_left_out_or_stops_a_rollout() {
    let run = |words: &str| {
        rack().set("n1", &["custom.user=ann"]).run(&format!("collective shell {words} echo {{custom.user}}"))
    };
    let outcome = run("rack");
    assert!(matches!(&outcome.member.log[..], [line] if line.starts_with("shell n1 ")), "{:?}", outcome.member.log);
    assert_eq!(outcome.answer.code, 105);
    for words in ["n2", "--canary 1 rack", "--canary 1 --yes --anyway rack"] {
        run(words).assert(105, "", words);
    }
}

#[test]
fn a_safeguard_after_the_remote_command_is_refused_even_with_yes_and_anyway() {
    for option in ["--dry-run", "--at-once", "--every", "--canary", "--max-failures", "--before", "--check", "--after"]
    {
        rack().run(&format!("collective shell --yes --anyway rack rm x {option}")).assert(64, "", option);
    }
}

#[test]
fn a_boot_timeout_needs_a_rollout_that_boots_and_has_no_other_timeout() {
    for words in ["on", "off --canary 1", "on --check look --check-timeout 1m"] {
        rack().run(&format!("collective power n1 {words} --boot-timeout 5m")).assert(64, "", words);
    }
    let job = rack().run("collective power n1 on --canary 1 --boot-timeout 5m").member.job;
    assert_eq!(job.and_then(|job| job.spec.check_timeout_ms), Some(300_000));
}

#[test]
fn a_command_that_boots_a_node_warns_of_an_armed_installer() {
    for (words, warns) in [
        ("power n1 on", true),
        ("power n1 reset --yes --anyway --quiet", true),
        ("power n1 reset --dry-run", true),
        ("run --yes --anyway --quiet n1 power reset", true),
        ("power n1 status", false),
        ("run n1 flash", false),
    ] {
        let member = rack().on(|_, request| {
            let armed = serde_json::json!({
                "node": "n1", "profile": "installer", "state": "waiting", "since_ms": 0, "detail": "",
                "diskless": false, "outdated": false, "untrusted": false,
            });
            let nodes = vec![serde_json::from_value(armed).expect("a deployment")];
            matches!(request, Request::Deployments(_)).then(|| Deployments { nodes, ..Deployments::default() }.into())
        });
        let err = member.run(&format!("collective {words}")).answer.err;
        assert_eq!(err.contains("a deployment is armed on n1"), warns, "{words}: {err}");
    }
}

#[test]
fn a_user_confirms_an_installation_even_of_one_node() {
    for prepare in ["", "--prepare"] {
        for (words, for_user) in [
            ("n1 installer", false),
            ("n1 installer --anyway", false),
            ("n1 installer --yes", true),
            ("n1 diskless", true),
            ("rack diskless", false),
        ] {
            assert_proceeds(&format!("deploy {words} {prepare}"), for_user, true);
        }
    }
}

#[test]
fn a_deployment_names_the_disks_that_it_erases() {
    let member = || rack().set("n1", &["deployment.storage=sda", "deployment.wipedisks=sdb"]);
    for (words, disk) in [
        ("installer", "sda"),
        ("installer --prepare", "sda"),
        ("installer --dry-run --yes", "sda"),
        ("diskless --disk --yes --quiet", "sda"),
        ("diskless --wipe", "sdb"),
        ("diskless --wipe --prepare --yes", "sdb"),
    ] {
        let Answer { out, err, .. } = member().at_terminal(&format!("collective deploy n1 {words}"), "n\n").answer;
        assert!(format!("{out}{err}").contains(&format!("erases disk {disk} on n1")), "{words}: {out}{err}");
    }
}

#[test]
fn only_its_own_option_brings_back_an_older_overlay() {
    for (options, code) in [("", 107), ("--yes --anyway", 107), ("--overlay", 0)] {
        let member = rack().on(|member, request| {
            let refused = settle(&member.answers, [Question::new(Topic::OlderOverlay, "older")]).err();
            if matches!(request, Request::SubmitJob(_)) { refused.map(Response::from) } else { None }
        });
        let answer = member.at_terminal(&format!("collective deploy n1 diskless --released {options}"), "y\n").answer;
        assert_eq!(answer.code, code, "{options}: {answer:?}");
    }
}

#[test]
fn a_redeployment_checks_the_nodes_of_all_profiles_before_it_arms_any() {
    let member = |others: &str| {
        FakeMember::default().set("n1", &["deployment.profile=a"]).set(others, &["deployment.profile=b"])
    };
    member("n2").run("nodedeploy -r rack").assert(0, "arm n1; arm n2", "allowed");
    member("n2").run("nodedeploy -r rack -m 1").assert(107, "", "over the limit");
    member("n2").run("nodedeploy -r rack -m 1 --anyway").assert(107, "", "over the limit");
    member("n2").run("nodedeploy -r rack -m 1 --dry-run").assert(0, "", "a dry run");
    member("n2").run(&format!("nodedeploy -r {MISTYPED}")).assert(107, "", "a mistyped exclusion");
    member("m[1-500]").run("nodedeploy -r rack").assert(107, "", "very many");

    let locked = member("n2").on(|_, request| {
        let is_locked = matches!(request, Request::Deploy(deploy) if deploy.profile == "b" && !deploy.anyway);
        is_locked.then(|| refusal(ErrorCode::NeedsForce))
    });
    locked.run("nodedeploy -r rack").assert(107, "", "the second is locked");
}
