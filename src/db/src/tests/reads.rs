//! Tests of what readers learn about values, their conflicts and their changes.

use collective_types::manager_record::ManagerRecord;

use super::late_writes::{healed, write_at};
use super::*;
use crate::internal_keys::GONE;

#[test]
fn a_new_definition_keeps_only_the_fencing_token_and_what_belongs_to_the_name() {
    let n1 = node("n1");
    let attributes = [ManagerRecord::ATTRIBUTE, GONE, "custom.a"];
    let mut documents = Documents::new();
    write_at(&mut documents, &attributes.map(|attribute| put(&n1, attribute, "1")), actor(1), 1);
    write_at(&mut documents, &[put(&n1, PRESENT, "1"), delete(&n1, GONE)], actor(1), 2);
    assert_eq!(attributes.map(|attribute| documents.get(&n1, attribute)), [Some("1"), Some("1"), None]);
}

#[test]
fn a_concurrent_write_is_reported_even_if_it_loses_and_overrules_only_another_value() {
    let settings = Entity::Settings;
    // Author 1 has written "a" at time 5. Equal times are decided by the author, not by the operation counter.
    for (theirs, time, winner, all) in [
        (Some("b"), 4, Some(1), &["a", "b"][..]),
        (Some("b"), 5, Some(2), &["b", "a"]),
        (Some("a"), 6, None, &["a", "a"]),
        (None, 4, Some(1), &["a"]),
        (None, 6, Some(2), &[]),
    ] {
        let mut here = Documents::new();
        write_at(&mut here, &[put(&settings, "w", "1"), put(&settings, "x", "a")], actor(1), 5);
        let change = &write_at(&mut Documents::new(), &[Put::setting("x", theirs.map(Into::into))], actor(2), time)[0];
        receive(&mut here, change).expect("valid");
        let touched = Touched { entity: Entity::Settings, attribute: "x".into(), is_changed: winner == Some(2) };
        assert_eq!(here.durable(&change.id), [touched]);
        let values = here.values();
        assert_eq!(values.all(&settings, "x"), all);
        assert_eq!(values.latest(), LogicalTime(time.max(5)));
        for (author, other) in [(1, 2), (2, 1)] {
            assert_eq!(values.overrules(&settings, "x", actor(author)), winner == Some(author));
            assert_eq!(values.overruled_at(&settings, "x", actor(other)).is_some(), winner == Some(author));
        }
        assert_eq!(values.overruled_at(&settings, "x", actor(3)), None);
    }
}

#[test]
fn a_rename_reports_both_names_and_a_rewritten_value_reports_nothing() {
    for [old, new] in [["a", "b"].map(node), ["a", "b"].map(names::group)] {
        let mut writer = Documents::new();
        write_at(&mut writer, &[put(&old, PRESENT, "1"), put(&old, "x", "1")], actor(1), 1);
        let mut reader = writer.clone();
        for (put, expected) in [
            (put(&old, NAME, "b"), &[("a", PRESENT), ("b", PRESENT)][..]),
            (put(&new, "x", "1"), &[]),
            (put(&new, "x", "2"), &[("b", "x")]),
        ] {
            let change = &write_at(&mut writer, &[put], actor(1), 2)[0];
            receive(&mut reader, change).expect("valid");
            let touched = reader.durable(&change.id);
            assert_eq!(Vec::from_iter(touched.iter().map(|it| (it.entity.name(), &*it.attribute))), expected);
        }
    }
}

#[test]
fn a_hint_from_another_row_never_yields_another_attribute() {
    let mut documents = Documents::new();
    for (name, attributes) in [("n1", &["b"][..]), ("n2", &["b"]), ("n3", &["a", "b"]), ("n4", &["a", "c"])] {
        let puts = Vec::from_iter(attributes.iter().chain(&[PRESENT]).map(|it| put(&node(name), it, it)));
        write(&mut documents, &puts, actor(1));
    }
    let mut hint = Near::default();
    let found = Vec::from_iter(documents.values().rows().map(|(_, row)| row.get_near("b", &mut hint)));
    assert_eq!(found, [Some("b"), Some("b"), Some("b"), None]);
    assert_eq!(documents.values().nodes().skip(1).count(), 3);
}

#[test]
fn each_owner_has_one_reservation_of_a_node_until_it_expires() {
    let n1 = NodeName::new("n1").expect("a valid name");
    let [ann, renewed, bob] = [("ann@mgt1", 5), ("ann@mgt2", 20), ("bob@mgt1", 10)]
        .map(|(by, until_ms)| ReservationRecord { by: by.into(), since_ms: 0, until_ms, reason: String::new() });
    assert!(ann.is_of(&renewed.by) && !ann.is_of(&bob.by));
    let imitation = Put { attribute: "custom.a".into(), ..bob.put(&n1) };
    let before = [put(&node("n1"), PRESENT, "1"), ann.put(&n1), imitation];
    let values = &healed(&before, &[bob.put(&n1)], &[&[renewed.put(&n1)]])[0];
    assert_eq!([0, 9, 10, 20].map(|now| ReservationRecord::in_force(values, &n1, WallTime(now)).count()), [2, 2, 1, 0]);
}
