//! Tests of group commit: which writes in one event batch share a save.

mod saves;
mod updates;

use collective_api::{EventKind, call};

use crate::core::Input;

use super::*;

fn set(number: u64, assignment: &str) -> Event {
    let request = Request::SetAttributes(call::SetAttributes {
        target: Target::Nodes(format!("n{}", number % 3 + 1)),
        assignments: vec![assignment.to_owned()],
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: false,
    });
    Event::Request {
        id: RequestId(100 + number),
        request,
        requester: None,
        within_ms: 10_000,
        entropy: Box::new([0; 40]),
    }
}

/// Returns a member with three nodes, which has taken in these assignments in one turn, and the effects of that.
fn after_turn(assignments: &[String]) -> (Lone, Vec<Effect>) {
    let mut lone = Lone::start();
    lone.define("n[1-3]");
    lone.finish_saves();
    lone.replies.clear();
    let now = Now { boot: lone.now.boot, wall: WallTime(1_000_000) };
    for (number, assignment) in (0..).zip(assignments) {
        let event = set(number, assignment);
        assert!(lone.core.view().may_share_batch(&event));
        lone.core.apply(Input::Event(event), now);
    }
    let effects = lone.core.end_batch(now);
    (lone, effects)
}

#[test]
fn batched_writes_share_a_save_and_an_event_and_are_answered_afterwards() {
    let (mut lone, effects) = after_turn(&(0..9).map(|number| format!("custom.v={number}")).collect::<Vec<_>>());
    lone.perform(effects);
    assert_eq!((lone.saves.len(), lone.replies.len()), (1, 0));

    let tickets = lone.saves.drain(..).map(|(ticket, _)| ticket).collect();
    let effects = lone.core.handle(Event::Saved { tickets }, Now { boot: lone.now.boot, wall: WallTime(1_000_000) });

    let messages = effects.iter().filter_map(|effect| match effect {
        Effect::Happened { event, .. } if event.kind == EventKind::AttributeChanged => Some(event.message.clone()),
        _ => None,
    });
    assert!(matches!(&messages.collect::<Vec<_>>()[..], [one] if one.starts_with("9 attribute values changed: ")));
    lone.perform(effects);
    assert!(lone.replies.len() == 9 && lone.replies.iter().all(|reply| matches!(reply, Response::Done(_))));
    let n3 = Entity::Node(NodeName::new("n3").expect("a name"));
    assert_eq!(
        lone.core.view().documents().all(&n3, "custom.v"),
        ["8"],
        "each write follows those before it in the turn"
    );
}

#[test]
fn large_writes_do_not_share_a_save() {
    let (_, effects) = after_turn(&["a", "b", "c"].map(|letter| format!("custom.v={}", letter.repeat(7_000))));
    let saves = effects.iter().filter_map(|effect| match effect {
        Effect::Save { records, .. } => Some(records.len()),
        _ => None,
    });
    assert_eq!(saves.collect::<Vec<_>>(), [2, 1]);
}

#[test]
fn changes_are_not_merged_into_a_save_across_other_records() {
    let (mut lone, effects) = after_turn(&["custom.v=1".to_owned()]);
    lone.perform(effects);
    let change = lone.saves[0].1.clone();
    for records in [change.clone(), vec![Record::Sequence(7)], change] {
        lone.core.cx.save(records, Vec::new());
    }
    assert_eq!(lone.core.cx.out.take().len(), 3);
}
