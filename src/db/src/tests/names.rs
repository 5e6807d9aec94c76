//! Tests of stable IDs: renames, names that are used again, and names that two entities claim.

use std::collections::BTreeSet;

use super::late_writes::{backup_of, healed, write_at};
use super::*;

pub(super) fn group(name: &str) -> Entity {
    Entity::Group(GroupName::new(name).expect("a valid name"))
}

/// Lists each node with its serial number.
fn serials(values: &Values) -> Vec<String> {
    values.rows().map(|(node, row)| format!("{node}={}", row.get("id.serial").unwrap_or_default())).collect()
}

fn definition(name: &str, serial: &str) -> [Put; 2] {
    [put(&node(name), PRESENT, "1"), put(&node(name), "id.serial", serial)]
}

#[test]
fn a_rename_is_one_operation_on_its_node_and_frees_the_old_name() {
    let mut documents = Documents::new();
    write_at(&mut documents, &definition("n1", "A"), actor(1), 1);
    let renamed = write_at(&mut documents, &[put(&node("n1"), NAME, "web")], actor(1), 2);
    let ops = renamed.iter().flat_map(|change| decode::read(&change.bytes).expect("valid").ops);
    let written: BTreeSet<_> = ops.map(|op| format!("{} {}", op.entity.name(), op.attribute)).collect();
    assert_eq!(Vec::from_iter(written), ["n1 !name", "web !present"]);
    write_at(&mut documents, &definition("n1", "B"), actor(1), 3);

    assert_eq!(documents.values().id(&node("web")), node("n1"));
    assert_ne!(documents.values().id(&node("n1")), node("n1"));
    for values in [documents.values(), reloaded(&documents).values(), &backup_of(&documents)] {
        assert_eq!(serials(values), ["n1=B", "web=A"]);
    }
    assert_eq!(backup_of(&documents).id(&node("web")), node("web"), "a backup has names");
}

#[test]
fn a_node_that_is_defined_again_gets_the_id_that_it_was_removed_with() {
    let mut documents = Documents::new();
    write_at(&mut documents, &definition("n1", "A"), actor(1), 1);
    write_at(&mut documents, &[put(&node("n1"), NAME, "web")], actor(1), 2);
    write_at(&mut documents, &[delete(&node("web"), PRESENT), delete(&node("web"), NAME)], actor(1), 3);
    write_at(&mut documents, &[definition("web", "B"), definition("n1", "C")].concat(), actor(1), 4);
    assert_eq!(documents.values().id(&node("web")), node("n1"));
    assert_eq!(serials(documents.values()), ["n1=C", "web=B"]);
}

#[test]
fn a_removed_node_gets_its_id_back_after_another_had_its_name() {
    let mut documents = Documents::new();
    write_at(&mut documents, &[definition("n1", "A"), definition("n2", "B")].concat(), actor(1), 1);
    write_at(&mut documents, &[delete(&node("n1"), PRESENT)], actor(1), 2);
    write_at(&mut documents, &[put(&node("n2"), NAME, "n1")], actor(1), 3);
    write_at(&mut documents, &[put(&node("n1"), NAME, "web")], actor(1), 4);
    assert_eq!(documents.values().id(&node("n1")), node("n1"));
}

#[test]
fn a_node_that_returns_to_its_first_name_is_its_last_holder_again() {
    for leave in [put(&node("n1"), NAME, "web"), delete(&node("n1"), PRESENT)] {
        let mut documents = Documents::new();
        write_at(&mut documents, &definition("n1", "A"), actor(1), 1);
        write_at(&mut documents, &[put(&node("n1"), NAME, "web")], actor(1), 2);
        write_at(&mut documents, &definition("n1", "B"), actor(1), 3);
        write_at(&mut documents, &[put(&node("n1"), NAME, "db")], actor(1), 4);
        assert_eq!(documents.values().last_holder(&node("n1")), documents.values().id(&node("db")));
        write_at(&mut documents, &[put(&node("web"), NAME, "n1")], actor(1), 5);
        write_at(&mut documents, &[leave], actor(1), 6);
        assert_eq!(documents.values().last_holder(&node("n1")), node("n1"));
    }
}

#[test]
fn a_group_is_renamed_without_a_write_to_its_nodes() {
    let (mut documents, n1) = (Documents::new(), node("n1"));
    write_at(
        &mut documents,
        &[put(&group("a"), PRESENT, "1"), put(&n1, PRESENT, "1"), put(&n1, "groups", "a")],
        actor(1),
        1,
    );
    let digest = documents.digest(n1.shard());
    write_at(&mut documents, &[put(&group("a"), NAME, "b")], actor(1), 2);
    assert_eq!((documents.get(&n1, "groups"), documents.digest(n1.shard())), (Some("b"), digest));

    write_at(&mut documents, &[put(&group("a"), PRESENT, "1"), put(&n1, "groups", "a,b")], actor(1), 3);
    write_at(&mut documents, &[put(&group("b"), NAME, "c")], actor(1), 4);
    for values in [documents.values(), reloaded(&documents).values(), &backup_of(&documents)] {
        assert_eq!(values.get(&n1, "groups"), Some("a,c"));
    }
}

#[test]
fn a_write_concurrent_with_a_rename_stays_with_the_node() {
    for values in
        healed(&definition("n1", "A"), &[put(&node("n1"), "id.serial", "B")], &[&[put(&node("n1"), NAME, "web")]])
    {
        assert_eq!(serials(&values), ["web=B"]);
    }
}

#[test]
fn a_late_rename_does_not_take_a_name_that_was_given_since() {
    let before = [definition("n1", "A"), definition("n2", "B")].concat();
    let late = [put(&node("n1"), NAME, "web")];
    for values in healed(&before, &late, &[&[put(&node("n2"), NAME, "web")]]) {
        assert_eq!(serials(&values), ["n1=A", "web=B"]);
    }
    for values in healed(&before, &late, &[&definition("web", "C")]) {
        assert_eq!(serials(&values), ["n1=A", "n2=B", "web=C"]);
    }
}

#[test]
fn a_late_definition_does_not_bring_back_a_name_that_a_renamed_entity_has_freed() {
    for entity in [node, group] {
        let before = [put(&entity("a"), PRESENT, "1")];
        let late = [put(&entity("web"), PRESENT, "1")];
        let taken = [put(&entity("a"), NAME, "web")];
        for freed in [delete(&entity("web"), PRESENT), put(&entity("web"), NAME, "db")] {
            for values in healed(&before, &late, &[&taken, std::slice::from_ref(&freed)]) {
                assert_eq!(values.get(&entity("web"), PRESENT), None, "{freed:?}");
            }
        }
    }
}

#[test]
fn a_name_can_be_defined_after_a_renamed_node_has_freed_it() {
    let mut documents = Documents::new();
    write_at(&mut documents, &definition("n1", "A"), actor(1), 1);
    write_at(&mut documents, &[put(&node("n1"), NAME, "web")], actor(1), 2);
    write_at(&mut documents, &[put(&node("web"), NAME, "db")], actor(1), 3);
    write_at(&mut documents, &definition("web", "B"), actor(1), 4);
    for values in [documents.values(), reloaded(&documents).values(), &backup_of(&documents)] {
        assert_eq!(serials(values), ["db=A", "web=B"]);
    }
}

#[test]
fn a_rename_does_not_remove_a_node_that_has_got_the_new_name_meanwhile() {
    let mut documents = Documents::new();
    write_at(&mut documents, &[definition("n1", "A"), definition("n2", "B")].concat(), actor(1), 1);
    write_at(&mut documents, &[put(&node("n2"), NAME, "web")], actor(1), 2);
    write_at(&mut documents, &[put(&node("n1"), NAME, "web")], actor(1), 3);
    assert_eq!(serials(documents.values()), ["n2=B", "web=A"]);
}

#[test]
fn nodes_concurrently_renamed_to_the_same_name_are_reported_as_conflicting() {
    let before = [definition("n1", "A"), definition("n2", "B")].concat();
    let (late, taken) = ([put(&node("n1"), NAME, "web")], [put(&node("n2"), NAME, "web")]);
    let (removed, renamed) = ([delete(&node("web"), PRESENT)], [put(&node("web"), NAME, "db")]);
    let rivals = |values: &Values| values.rivals(&"web".parse().expect("a name")).into_iter().map(Entity::Node);
    // The ID `web` holds the tombstone of a rename, and so looks like a removed node without a fencing token.
    let cases: [(&[&[Put]], _); 4] = [
        (&[], vec![node("web")]),
        (&[&taken], vec![node("n1"), node("web")]),
        (&[&taken, &removed], vec![node("n2")]),
        (&[&taken, &renamed], vec![node("n2")]),
    ];
    for (later, expected) in cases {
        // A backup has no IDs.
        for values in &healed(&before, &late, later)[..3] {
            assert_eq!(Vec::from_iter(rivals(values)), expected, "{later:?}");
        }
    }

    let mut documents = Documents::new();
    for (time, puts) in (1..).zip([&before[..], &taken, &renamed, &late]) {
        write_at(&mut documents, puts, actor(1), time);
    }
    assert_eq!(rivals(documents.values()).count(), 0, "the rename knew the former holder");
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn names_do_not_depend_on_the_order_in_which_documents_arrive(
        steps in proptest::collection::vec((0..3, 0..4_usize, 0..4_usize), 1..30),
        order in Just(ShardId::all().collect::<Vec<_>>()).prop_shuffle(),
    ) {
        const NAMES: [&str; 4] = ["a", "b", "c", "d"];
        let (mut documents, mut expected, mut changes) = (Documents::new(), BTreeMap::new(), Vec::new());
        for (time, (kind, one, other)) in (1_u64..).zip(steps) {
            let (name, other) = (NAMES[one], NAMES[other]);
            let puts = match expected.remove(name) {
                None => {
                    expected.insert(name, time);
                    definition(name, &time.to_string()).to_vec()
                }
                Some(serial) if kind > 0 && name != other && !expected.contains_key(other) => {
                    expected.insert(other, serial);
                    vec![put(&node(name), NAME, other)]
                }
                Some(_) => vec![delete(&node(name), PRESENT), delete(&node(name), "id.serial")],
            };
            changes.extend(write_at(&mut documents, &puts, actor(1), time));
        }
        let mut other = Documents::new();
        for shard in order {
            changes.iter().filter(|change| change.id.shard == shard).for_each(|change| take(&mut other, change));
        }
        let expected: Vec<_> = expected.into_iter().map(|(name, serial)| format!("{name}={serial}")).collect();
        for values in [documents.values(), other.values(), &backup_of(&other)] {
            prop_assert_eq!(&serials(values), &expected);
        }
    }
}

#[test]
fn a_node_that_loses_its_new_name_returns_to_the_previous_one_and_not_to_its_id() {
    let mut here = Documents::new();
    write_at(&mut here, &[definition("n1", "A"), definition("n2", "B")].concat(), actor(1), 1);
    write_at(&mut here, &[put(&node("n1"), NAME, "db")], actor(1), 2);
    let late = write_at(&mut here.clone(), &[put(&node("db"), NAME, "web")], actor(2), 3);
    write_at(&mut here, &[put(&node("n2"), NAME, "web")], actor(1), 4);
    late.iter().for_each(|change| take(&mut here, change));
    assert_eq!(serials(here.values()), ["db=A", "web=B"]);

    write_at(&mut here, &[put(&node("web"), internal_keys::GONE, "1")], actor(1), 5);
    assert_eq!(here.values().all_by_id(&node("web"), internal_keys::GONE), ["1"], "it belongs to the name");
}

#[test]
fn a_name_counts_as_removed_only_if_the_last_node_that_had_it_is_gone() {
    let mut documents = Documents::new();
    let steps = [
        (vec![put(&node("n1"), "custom.a", "1")], [false, false]),
        (definition("n1", "A").to_vec(), [false, false]),
        (vec![put(&node("n1"), NAME, "web")], [false, false]),
        (vec![delete(&node("web"), PRESENT), delete(&node("web"), NAME)], [true, true]),
        (definition("web", "B").to_vec(), [false, false]),
    ];
    for (time, (puts, expected)) in (1..).zip(steps) {
        write_at(&mut documents, &puts, actor(1), time);
        let is_removed = |name: &str| documents.values().is_last_holder_removed(&name.parse().expect("a name"));
        assert_eq!(["n1", "web"].map(is_removed), expected, "step {time}");
    }
}
