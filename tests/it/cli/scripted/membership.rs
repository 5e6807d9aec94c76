//! Tests the commands that show, await and change the state of members.

use std::sync::Mutex;

use collective_api::{ActionResult, Forecast, Health, Invited, QuorumReport, Ran, Show, TokenText, call};
use collective_types::roster::Role;

use super::*;

fn with_status(status: Status) -> ScriptedMember {
    ScriptedMember::start(move |request| describe(&status, request))
}

fn alert(code: &str, severity: &str) -> Health {
    Health {
        code: code.into(),
        severity: severity.into(),
        message: format!("alert {code}"),
        hint: String::new(),
        member: None,
        remedy: None,
    }
}

#[test]
fn waiting_for_voters_does_not_count_the_vote_of_an_old_disk() {
    let mut status = healthy(4);
    status.quorum.expected = 3;
    status.members[2].old_disk = true;
    status.members[3] = MemberStatus { votes: false, old_disk: true, ..status.members[3].clone() };
    status.health = ["old-disk", "vote-pending", "clock"].map(|code| alert(code, "warning")).into();
    let member = with_status(status);
    member.run("wait --voters 2 --timeout 10s").good();
    let error = member.run("wait --voters 3 --timeout 2s").stderr;
    assert_shows(&error, &["timed out", "only 2 votes", "alert old-disk", "alert vote-pending"], &["alert clock"]);
}

#[test]
fn no_condition_holds_on_a_member_that_is_out_of_service() {
    for (alert, condition) in
        [(alert("not-joined", "critical"), "--quorum"), (alert("removed", "warning"), "--voters 1")]
    {
        let member = with_status(Status { health: vec![alert], ..healthy(1) });
        member.run(&format!("wait {condition} --timeout 1s")).refused(ErrorCode::TimedOut.exit().into());
    }
}

#[test]
fn the_reason_for_being_out_of_service_comes_first_and_replaces_the_warning_about_quorum() {
    let isolated = Status { standing: Standing::Isolated, quorum: Votes::default(), ..healthy(3) };
    let mut health = vec![alert("clock", "warning")];
    let in_service = with_status(Status { health: health.clone(), ..isolated.clone() });
    health.push(alert("removed", "critical"));
    let removed = with_status(Status { health, ..isolated });
    assert_shows(&removed.run("check").stdout, &["CRITICAL", "alert removed"], &["no quorum"]);
    for command in ["status", "members"] {
        assert_shows(&in_service.run(command).stdout, &["NO QUORUM", "alert clock"], &[]);
        let text = removed.run(command).stdout;
        let rest = text.strip_prefix("! alert removed\n").expect(&text);
        assert_shows(rest, &["alert clock"], &["NO QUORUM", "alert removed"]);
    }
}

#[test]
fn only_a_member_with_quorum_reports_others_as_down_and_its_data_as_converged() {
    for (standing, converged, shown, absent) in [
        (Standing::Seated, true, &["down", "converged"][..], "not converged"),
        (Standing::Seated, false, &["not converged"], "unreachable"),
        (Standing::Isolated, true, &["unreachable", "stopped", "possibly stale"], "converged"),
    ] {
        let mut status = Status { standing, ..healthy(5) };
        status.quorum.quorate = standing == Standing::Seated;
        status.data.converged = converged;
        status.members[3].state = "down".to_owned();
        status.members[4].state = "left".to_owned();
        assert_shows(&with_status(status).run("status").stdout, shown, &[absent]);
    }
    let show = Show { offline: vec!["mgt2".parse().expect("a name")], ..Show::default() };
    let member = ScriptedMember::start(move |_| Some(Response::Show(show.clone())));
    assert_shows(&member.run("show").stderr, &["may still be running"], &[]);
}

#[test]
fn a_role_change_is_awaited_unless_there_is_no_vote_for_the_member() {
    for (votes, role, waits) in [(true, "voter", true), (false, "nonvoting", true), (false, "voter", false)] {
        let mut status = healthy(1);
        status.members[0] = MemberStatus { role: Role::Witness, votes, ..status.members[0].clone() };
        // The second query fails, which ends the wait.
        let status = Mutex::new(Some(status));
        let member = ScriptedMember::start(move |request| match request {
            Request::Members { .. } => describe(&status.lock().expect("no panic before").take()?, request),
            _ => Some(Response::done("changed")),
        });
        member.run(&format!("member role mgt1 {role}")).good();
        assert_eq!(member.received("members").len() > 1, waits, "{votes} {role}");
    }
}

#[test]
fn a_replacement_keeps_its_role_unless_the_invitation_names_one() {
    let member = ScriptedMember::start(|request| {
        let Request::Invite(call::Invite { name, .. }) = request else { return None };
        Some(Response::Invited(Invited {
            schema: Default::default(),
            member: name.clone(),
            token: TokenText("token".to_owned()),
            expires: String::new(),
            replaced: false,
            replaces: Some(name.clone()),
        }))
    });
    assert_shows(&member.run("invite mgt2").stderr, &["keeps the role and drain state"], &[]);
    assert_shows(&member.run("invite mgt2 -n").stderr, &["keeps the drain state"], &[]);
}

/// Starts a member that forecasts whether any and whether all others keep their quorum without mgt1, and that three
/// nodes lose their manager: n1 has no other candidate, that of n2 is draining, and that of n3 may lose its quorum.
fn with_forecast(all_quorate: bool) -> ScriptedMember {
    let stranded = json!([
        { "nodes": ["n1"], "folded": "n1", "allowed": "mgt1" },
        { "nodes": ["n2"], "folded": "n2", "allowed": "mgt[1-2]", "draining": ["mgt2"] },
        { "nodes": ["n3"], "folded": "n3", "allowed": "mgt1,mgt3" },
    ]);
    let votes = |quorate| Some(Votes { quorate, ..Votes::default() });
    let forecast =
        Forecast { quorum: votes(true), stranded: from_value(stranded).expect("nodes"), ..Forecast::default() };
    ScriptedMember::start(move |request| match request {
        Request::WhatIf { .. } => Some(Response::Forecast(forecast.clone())),
        Request::Quorum { .. } => {
            Some(Response::Quorum(QuorumReport { then: votes(all_quorate), ..QuorumReport::default() }))
        }
        Request::Drain { .. } | Request::Leave => Some(Response::done("accepted")),
        _ => describe(&healthy(3), request),
    })
}

#[test]
fn a_forecast_warns_if_only_some_members_would_keep_their_quorum() {
    for all_quorate in [false, true] {
        let text = with_forecast(all_quorate).run("what-if --lose mgt1").stdout;
        assert_eq!(text.contains("lose their quorum"), !all_quorate, "{text}");
    }
}

#[test]
fn a_member_that_leaves_takes_its_vote_along_and_warns_of_all_stranded_nodes() {
    assert_shows(&with_forecast(false).run("leave").stderr, &["n1", "n2", "n3"], &[]);
}

#[test]
fn a_drain_waits_for_a_running_action_and_names_it_once() {
    let action =
        ActionResult { output: vec!["an update".to_owned()], ..ActionResult::new("n1".parse().expect("a name"), None) };
    let polls = Mutex::new(vec![action; 2]);
    let member = ScriptedMember::start(move |request| match request {
        Request::Running { .. } => {
            let results = Vec::from_iter(polls.lock().expect("no panic before").pop());
            Some(Response::Ran(Ran { results, ..Ran::default() }))
        }
        Request::Drain { .. } => Some(Response::done("drained")),
        _ => describe(&healthy(3), request),
    });
    assert_eq!(member.run("member drain mgt1").stderr.matches("waiting for an update").count(), 1);
    assert_eq!(member.received("running").len(), 3);
}
