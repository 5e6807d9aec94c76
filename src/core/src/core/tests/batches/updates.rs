//! Tests of the work that the end of a batch performs, whatever its events were.

use collective_api::{AuditRecord, Outcome};
use collective_db::Requester;

use crate::core::Input;

use super::*;

#[test]
fn a_write_is_not_confirmed_if_the_quorum_expires_before_its_batch_ends() {
    for (delay, is_confirmed) in [(Duration::ZERO, true), (Timing::LAN.lease(), false)] {
        let (mut lone, effects) = after_turn(&["custom.v=1".to_owned()]);
        lone.perform(effects);
        let tickets = lone.saves.drain(..).map(|(ticket, _)| ticket).collect();
        lone.core.apply(Input::Event(Event::Saved { tickets }), lone.now);
        lone.now.boot = lone.now.boot + delay;
        let effects = lone.core.end_batch(lone.now);
        lone.perform(effects);
        assert_eq!(lone.last_outcome().is_ok(), is_confirmed);
    }
}

#[test]
fn a_batch_without_a_wake_up_still_meets_a_deadline() {
    let mut lone = Lone::start();
    lone.is_planner_stalled = true;
    lone.request_within(Request::DefineNodes { nodes: "n1".into(), assignments: Vec::new() }, 10);
    for (millis, is_answered) in [(9, false), (10, true)] {
        let effects = lone.core.end_batch(Now { boot: lone.now.boot + Duration::from_millis(millis), ..lone.now });
        assert_eq!(effects.iter().any(|effect| matches!(effect, Effect::Reply { .. })), is_answered);
    }
}

#[test]
fn a_batch_without_changes_still_sends_the_lease_requests_that_are_due() {
    let mut lone = Lone::start();
    let now = Now { boot: lone.now.boot + Duration::from_micros(1), ..lone.now };
    lone.core.leases.holder.hurry(now.boot);
    lone.core.end_batch(now);
    assert_eq!(lone.core.view().quorum_until(), Some(now.boot + Timing::LAN.usable()));
}

#[test]
fn a_member_that_has_halted_ignores_all_events() {
    let mut lone = Lone::start();
    lone.finish_saves();
    assert!(lone.core.handle(Event::Stop, lone.now).contains(&Effect::Halt));
    for event in [Event::Wake, set(0, "custom.v=1")] {
        assert_eq!(lone.core.handle(event, lone.now), []);
    }
}

#[test]
fn a_write_has_an_audit_record_when_it_begins_and_another_with_its_reply() {
    for assignment in ["custom.v=plain", "custom.v,=locked"] {
        let (mut lone, _) = after_turn(&[]);
        let mut event = set(0, assignment);
        if let Event::Request { requester, .. } = &mut event {
            *requester = Some(Requester::new("anna", "set"));
        }
        lone.handle(event);
        for outcome in [None, Some(Outcome::Done)] {
            let Some(Work::Keep { lines }) = lone.duties.pop() else { panic!("no record of {assignment}") };
            let Ok(AuditRecord::Values(line)) = serde_json::from_str(&lines[0]) else { panic!("{lines:?}") };
            assert_eq!((line.user.as_deref(), line.outcome), (Some("anna"), outcome));
            lone.finish_saves();
        }
        assert_eq!(lone.core.view().documents().audited_since(0).map(|requests| requests.len()), Some(1));
        assert!(lone.core.cx.requesters.is_empty());
    }
}

#[test]
fn simultaneous_events_of_two_members_reach_the_daemons_with_different_numbers() {
    let numbers = [1, 2].map(|number| {
        let initial = initial_state(collective_types::roster::testing::voters(2), Documents::new(), 1);
        let mut cx = Lone::start_from(InitialState { me: MemberId([number; 16]), ..initial }, Duration::ZERO).core.cx;
        cx.log(EventKind::QuorumLost, Default::default(), "lost".to_owned());
        let Some(Effect::Happened { event, .. }) = cx.out.take().pop() else { panic!("no event") };
        event.seq
    });
    assert_ne!(numbers[0], numbers[1]);
}
