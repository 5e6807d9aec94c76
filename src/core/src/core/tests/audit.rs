//! Tests that an action which changes a node gets an audit record before it starts and after it ends.

use collective_api::{AuditQuery, AuditRecord, Refusal, call};

use super::*;

impl Lone {
    /// Returns the lines that the member has recorded.
    fn audit_records(&self) -> Vec<AuditRecord> {
        let lines = self.duties.iter().filter_map(|work| match work {
            Work::Keep { lines } => Some(lines),
            _ => None,
        });
        lines.flatten().map(|line| serde_json::from_str(line).expect("a line")).collect()
    }
}

#[test]
fn an_action_that_changes_machines_has_an_audit_record_before_it_begins() {
    let mut lone = Lone::start();
    lone.needs_audit_records = true;
    lone.run_on_its_node(60_000);
    assert_eq!(lone.ran.len(), 1);
    let begun = lone.audit_records();
    let [AuditRecord::Begun { id, action, nodes, .. }] = &begun[..] else { panic!("{begun:?}") };
    assert_eq!((action.as_str(), nodes.values().flatten().count()), ("tick", 1));
    assert!(nodes.keys().all(|token| !token.is_empty()), "{nodes:?}");
    lone.end_action();
    let ended = lone.audit_records();
    let [_, AuditRecord::Ended { id: of, status, .. }] = &ended[..] else { panic!("{ended:?}") };
    assert_eq!((of, *status), (id, Some(0)));
}

#[test]
fn a_lost_client_kills_every_action_but_a_change_through_the_bmc() {
    for (is_bmc, changes, is_killed) in [(true, true, false), (true, false, true), (false, true, true)] {
        let mut lone = Lone::start();
        lone.needs_audit_records = changes;
        lone.class.extend(is_bmc.then(|| Work::LIGHT.to_owned()));
        lone.run_on_its_node(60_000);
        lone.handle(Event::Abandoned { id: RequestId(7) });
        assert_eq!(lone.withdrawn, lone.jobs, "if it still waits for its BMC, it must not start");
        assert_eq!(lone.ended == lone.jobs, is_killed, "BMC: {is_bmc}, changes: {changes}");
    }
}

#[test]
fn a_killed_action_is_recorded_as_unknown_and_one_that_never_started_is_not() {
    for (code, is_unknown) in
        [(ErrorCode::Indeterminate, true), (ErrorCode::TimedOut, true), (ErrorCode::TryAgain, false)]
    {
        let mut lone = Lone::start();
        lone.needs_audit_records = true;
        lone.run_on_its_node(60_000);
        lone.handle(Event::Abandoned { id: RequestId(7) });
        let result = ActionResult::not_run(lone.ran[0].clone(), None, Refusal::new(code, "why", ""));
        lone.handle(Event::JobDone { id: lone.jobs[0], result });
        let records = lone.audit_records();
        let [_, AuditRecord::Ended { unknown, .. }] = &records[..] else { panic!("{records:?}") };
        assert_eq!(*unknown, is_unknown, "{code:?}");
    }
}

#[test]
fn an_action_that_only_reads_leaves_no_audit_record() {
    let mut lone = Lone::start();
    lone.run_on_its_node(60_000);
    lone.end_action();
    assert_eq!((lone.ran.len(), lone.audit_records()), (1, Vec::new()));
}

#[test]
fn the_log_is_read_from_the_disk() {
    let mut lone = Lone::start();
    let Some(Response::Log(log)) = lone
        .ask(Request::Log(call::Log { nodes: None, since_ms: 7, last: Some(5), filter: Default::default() }), 1_000)
    else {
        panic!("no log")
    };
    assert_eq!((log.entries.len(), log.silent.len()), (0, 0));
    let collective = Some(lone.core.view().roster().cluster.to_string());
    let query = AuditQuery { since_ms: 7, last: 5, collective, ..AuditQuery::default() };
    assert!(lone.duties.contains(&Work::ReadReceipts(query)));
}

#[test]
fn a_shared_action_is_a_setting_of_the_collective() {
    let mut lone = Lone::start();
    let share = |definition: Option<&str>| {
        Request::ShareAction(call::ShareAction {
            action: "where".to_owned(),
            definition: definition.map(str::to_owned),
            dry_run: false,
        })
    };
    lone.ask(share(Some("text")), 1_000);
    lone.finish_saves();
    assert_eq!(lone.core.view().shared_actions(), BTreeMap::from([("where", "text")]));
    lone.ask(share(None), 1_000);
    lone.finish_saves();
    assert!(lone.core.view().shared_actions().is_empty());
    let Some(Response::Error(refused)) = lone.ask(share(None), 1_000) else { panic!("there is none") };
    assert_eq!(refused.error.code, ErrorCode::NotFound);
}

#[test]
fn an_action_during_a_takeover_is_recorded_with_the_new_fencing_token() {
    let mut lone = Lone::start();
    lone.needs_audit_records = true;
    lone.define("n[1-2]");
    lone.finish_saves();
    lone.set("n1", "collective.managercandidates=mgt1");
    lone.finish_saves();
    lone.set("n2", "collective.managercandidates=mgt1");
    let n2 = NodeName::new("n2").expect("a name");
    while !lone.core.ownership.is_about_to_act(&n2) {
        assert!(lone.finish_save(), "n2 is not claimed");
    }
    lone.request(Request::run("n[1-2]", "tick", Vec::new()));
    assert_eq!(lone.ran.len(), 1, "n1 does not wait for n2");
    lone.finish_saves();
    assert_eq!(lone.ran.len(), 2);

    let mut recorded = Vec::new();
    for record in lone.audit_records() {
        let AuditRecord::Begun { nodes, .. } = record else { panic!("{record:?}") };
        recorded.extend(nodes);
    }
    let token_of = |node| lone.core.ownership.token(node).expect("it is managed").to_string();
    assert_eq!(recorded, Vec::from_iter(lone.ran.iter().map(|node| (token_of(node), vec![node.clone()]))));
}
