//! Which changes of other members are accepted and acknowledged, and what follows when they become visible.

use collective_api::EventKind;
use collective_db::internal_keys::REQUESTER;
use collective_db::{JOB_PREFIX, WriteOptions};
use collective_nodes::attributes::PRESENT;
use collective_nodes::schema::{CANDIDATES, CONTROLLER};
use collective_planner::placement::assignment_records::{ASSIGNMENT, ASSIGNMENT_MET};
use collective_types::manager_record::ManagerRecord;

use super::*;
use crate::context::Changed;

fn has_acknowledged(core: &mut Core, to: u8) -> bool {
    core.data.report_durable(&mut core.cx);
    sent_to(core, to).iter().any(|message| matches!(message, SyncMessage::Durable { .. }))
}

/// Stores a value, and returns what has to be reviewed because of it.
fn reviewed_after(core: &mut Core, put: Put) -> Changed {
    core.cx.changed = Changed::default();
    core.write_unchecked(vec![put]);
    core.complete_saves();
    std::mem::take(&mut core.cx.changed)
}

#[test]
fn a_change_is_acknowledged_only_when_it_is_durable_and_never_after_a_loss_of_data() {
    for is_intact in [true, false] {
        let mut core = linked(voters(3));
        if !is_intact {
            core.data.on_old_disk(&core.cx);
        }
        let change = push(&mut core, change_by(3));
        assert!(!has_acknowledged(&mut core, 3));
        core.complete_saves();
        assert_eq!(has_acknowledged(&mut core, 3), is_intact);

        receive(&mut core, 2, SyncMessage::Ask { entries: vec![change] });
        assert_eq!(has_acknowledged(&mut core, 2), is_intact);

        let round = core.data.comparisons.with[&id(2)].resync.round();
        receive(&mut core, 2, SyncMessage::Digests { round, root: [0; 8], digests: vec![0; 8 * SHARDS] });
        let sent = sent_to(&mut core, 2);
        assert_eq!(sent.iter().any(|message| matches!(message, SyncMessage::Durable { .. })), is_intact);
        assert!(matches!(sent.last(), Some(SyncMessage::Pull { .. })));
    }
}

#[test]
fn changes_are_accepted_from_present_and_former_members_only() {
    for (author, is_accepted) in [(2, true), (3, true), (4, false)] {
        let mut core = linked(changed(&voters(3), Change::Remove { id: id(3) }));
        let change = push(&mut core, change_by(author));
        core.complete_saves();
        assert_eq!(core.data.documents.is_durable(&change), is_accepted);
        assert_eq!(core.cx.trouble.contains_key(&id(2)), !is_accepted);
    }
}

#[test]
fn a_gap_in_the_pushed_changes_is_filled_by_a_pull() {
    let mut core = linked(voters(2));
    let mut theirs = Documents::new();
    let [first, _, third] = ["custom.a", "custom.b", "custom.c"].map(|name| write_as(2, &mut theirs, put_on_n1(name)));
    for (change, pulls) in [(first, false), (third, true)] {
        push(&mut core, change);
        assert_eq!(has_pulled(&mut core, 2), pulls);
    }
}

#[test]
fn a_new_link_gets_the_changes_that_are_still_being_saved() {
    let mut core = unlinked(voters(3));
    core.write_unchecked(vec![put_on_n1("custom.a")]);
    for (member, is_pushed) in [(2, true), (3, false)] {
        core.on_link_up(Fingerprint([member; 32]), SocketAddr::from(([127, 0, 0, member], 1_000)), core.view().hello());
        assert_eq!(sent_to(&mut core, member).iter().any(|sent| matches!(sent, SyncMessage::Changes(_))), is_pushed);
        core.complete_saves();
    }
}

#[test]
fn a_received_logical_time_advances_the_clock_and_the_first_marks_the_store_as_format_2() {
    let mut core = linked(voters(2));
    let mut theirs = Documents::new();
    let late = core.cx.clock.read(core.cx.now.boot + LEASE);
    for (name, time, marks) in
        [("custom.a", LogicalTime::NONE, false), ("custom.b", late, true), ("custom.c", late.next(), false)]
    {
        let batches = theirs.cut_with(vec![put_on_n1(name)], WriteOptions { time, ..WriteOptions::default() });
        let written = theirs.write_batch(&batches.expect("valid")[0], Actor::new(id(2), [9; 8]), WallTime(0), None);
        push(&mut core, written.expect("valid").changes.remove(0));
        assert_eq!(saved_records(&mut core)[0] == Record::DocumentFormat2, marks);
        core.complete_saves();
        assert!(core.cx.clock.read(core.cx.now.boot) >= time);
    }
}

#[test]
fn only_the_changes_of_users_on_other_members_count_as_foreign_writes() {
    for (attribute, is_foreign) in [("custom.b", true), (PRESENT, true), ("!internal", false)] {
        let mut core = writing(voters(2), Wait::Majority);
        push(&mut core, write_as(2, &mut Documents::new(), put_on_n1(attribute)));
        core.complete_saves();
        assert_eq!(core.data.foreign_write_at, is_foreign.then_some(core.cx.now.boot), "{attribute}");
    }
}

#[test]
fn placement_is_reviewed_only_for_the_attributes_that_it_depends_on() {
    let mut core = unlinked(voters(3));
    let group = Entity::Group("rack".parse().expect("a name"));
    for (attribute, on_node, on_group) in [
        (PRESENT, true, true),
        (CANDIDATES, true, true),
        (CONTROLLER, true, true),
        (ASSIGNMENT, true, true),
        ("groups", true, false),
        (REQUESTER, false, false),
        (ASSIGNMENT_MET, false, false),
        ("custom.a", false, false),
    ] {
        let changed = reviewed_after(&mut core, put_on_n1(attribute));
        assert_eq!(changed.nodes.contains(&node("n1")), on_node, "{attribute}");
        assert_eq!(changed.has_new_names, attribute == PRESENT);
        assert!(changed.vacated.is_empty() && changed.records.is_empty());
        let changed = reviewed_after(&mut core, Put { entity: group.clone(), ..put_on_n1(attribute) });
        assert_eq!((changed.all, changed.groups.len()), (false, usize::from(on_group)), "{attribute}");
    }

    // An attribute counts once the address of a BMC is computed from it.
    reviewed_after(&mut core, Put { value: Some("{custom.b}".into()), ..put_on_n1(CONTROLLER) });
    assert!(reviewed_after(&mut core, put_on_n1("custom.b")).nodes.contains(&node("n1")));

    let changed = reviewed_after(&mut core, Put::setting("!token/a", Some("1".into())));
    assert!(changed.has_settings && !changed.all);
    assert!(reviewed_after(&mut core, Put::setting("!drain/a", Some("1".into()))).all);
    assert!(reviewed_after(&mut core, Put::setting("custom.a", Some("1".into()))).all);
    let record = Put { value: Some("m1 auto 0.9.4".into()), ..put_on_n1(ManagerRecord::ATTRIBUTE) };
    assert_eq!(reviewed_after(&mut core, record).records, [node("n1")].into());
    assert_eq!(reviewed_after(&mut core, Put { value: None, ..put_on_n1(PRESENT) }).vacated, [node("n1")].into());
}

#[test]
fn a_concurrent_write_of_the_same_value_matters_only_to_jobs() {
    for (name, is_job) in [(node("n1"), false), (node(&format!("{JOB_PREFIX}a")), true)] {
        let mut core = linked(voters(2));
        let put = Put::new(Entity::Node(name.clone()), "!internal", Some("1".into()));
        reviewed_after(&mut core, put.clone());
        core.cx.out.changed_jobs.clear();
        push(&mut core, write_as(2, &mut Documents::new(), put));
        core.complete_saves();
        assert!(core.cx.changed.is_empty());
        assert_eq!(core.cx.out.changed_jobs.contains(&name), is_job);
    }
}

#[test]
fn the_event_of_a_write_names_up_to_five_values_and_no_internal_ones() {
    for (names, expected) in [
        ("!a", None),
        ("!a a", Some("1 attribute value changed: node n1: a")),
        (
            "a b c d e f",
            Some("6 attribute values changed: node n1: a, node n1: b, node n1: c, node n1: d, node n1: e, ..."),
        ),
    ] {
        let mut core = unlinked(voters(2));
        core.write_unchecked(names.split(' ').map(put_on_n1).collect());
        core.complete_saves();
        let event = core.cx.out.log.iter().find(|event| event.kind == EventKind::AttributeChanged);
        assert_eq!(event.map(|event| event.message.as_str()), expected);
    }
}

#[test]
fn a_change_is_pushed_before_it_is_durable_and_has_a_logical_time() {
    let mut core = linked(six_members());
    core.write_unchecked(vec![put_on_n1("custom.a")]);
    assert!(matches!(sent_to(&mut core, 6)[..], [SyncMessage::Changes(_)]));
    assert!(core.data.documents.has_logical_times());
}
