//! Tests of what waits for a save, and of saves that fail or take long.

use super::*;
use crate::context::AfterSave;

#[test]
fn a_disk_is_full_until_each_refused_save_is_durable() {
    let mut lone = Lone::start();
    lone.finish_saves();
    let cx = &mut lone.core.cx;
    for _ in 0..3 {
        cx.save(vec![Record::Sequence(7)], Vec::new());
    }
    let tickets = Vec::from_iter(cx.out.saves.keys().copied());
    for ticket in &tickets[1..] {
        cx.on_not_saved(*ticket, "no space left on device");
    }
    assert!(std::mem::take(&mut cx.changed).members.contains(&cx.me));
    for ticket in tickets {
        assert!(lone.core.cx.fitness.refuses_writes() && lone.core.cx.changed.is_empty());
        lone.core.on_saved(ticket);
    }
    let cx = &lone.core.cx;
    assert!(!cx.fitness.refuses_writes() && cx.changed.members.contains(&cx.me));
}

#[test]
fn only_a_lasting_fault_of_the_disk_makes_the_data_stale() {
    for (fault, is_stale) in [(Fault::DiskFull, true), (Fault::DiskSlow, false)] {
        let mut lone = Lone::start();
        lone.core.cx.fitness.set(fault, Some("a fault".to_owned()));
        for _ in 0..4 {
            assert!(!lone.core.cx.stores_nothing());
            lone.wake_after(Duration::from_secs(1));
        }
        assert_eq!(lone.core.cx.stores_nothing(), is_stale);
    }
}

#[test]
fn a_request_that_waits_for_a_save_is_answered_once_and_no_later_than_its_deadline() {
    for (wait_ms, expected) in [(99, None), (100, Some(ErrorCode::Indeterminate))] {
        let mut lone = Lone::start();
        let until = lone.now.boot + Duration::from_millis(100);
        lone.core.cx.save(Vec::new(), vec![AfterSave::Reply(RequestId(1), Box::new(Response::done("saved")), until)]);
        lone.core.schedule_wake();
        lone.wake_after(Duration::from_millis(wait_ms));
        assert_eq!(lone.last_outcome().err(), expected);
        assert_eq!(lone.replies, []);
    }
}

#[test]
fn a_save_shares_a_batch_only_if_it_concerns_nothing_but_values() {
    for (after, may_share) in [(AfterSave::Received(Vec::new()), true), (AfterSave::Sequence(7), false)] {
        let mut core = Lone::start().core;
        core.cx.save(Vec::new(), vec![AfterSave::Written(Vec::new()), after]);
        let Some(Effect::Save { ticket, .. }) = core.cx.out.take().pop() else { panic!("no save") };
        assert_eq!(core.view().may_share_batch(&Event::Saved { tickets: vec![ticket] }), may_share);
    }
}
