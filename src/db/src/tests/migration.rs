//! Tests of the migration of what release 0.3 leaves unfinished.

use super::late_writes::write_at;
use super::*;
use crate::internal_keys::{EDITS, FORMERLY, NAME_FLAG, RENAMED_FROM, RENAMED_TO};

fn migrate(documents: &mut Documents) {
    for time in 1..=4 {
        let puts = documents.values().migration_step();
        write_at(documents, &puts, actor(1), time);
        if documents.values().is_migrated() {
            return;
        }
    }
    panic!("the migration does not end");
}

#[test]
fn concurrent_edits_of_a_group_list_are_merged() {
    let (mut here, n1) = (Documents::new(), node("n1"));
    write(&mut here, &[put(&n1, PRESENT, "1"), put(&n1, "groups", "gpu")], actor(1));
    let mut there = here.clone();
    let left = [delete(&n1, "groups"), put(&n1, EDITS, "1,1 -gpu")];
    write(&mut here, &[put(&n1, "groups", "rack1,gpu"), put(&n1, EDITS, "1,1 +rack1")], actor(1));
    take(&mut here, &write(&mut there, &left, actor(2))[0]);
    migrate(&mut here);
    assert_eq!(here.all(&n1, "groups"), ["rack1"]);
}

#[test]
fn a_rename_of_which_only_the_copy_was_stored_is_completed() {
    let (mut documents, old, new) = (Documents::new(), node("n1"), node("web"));
    write(&mut documents, &[put(&old, PRESENT, "1"), put(&old, "custom.a", "copied")], actor(1));
    let definition = documents.values().versions(&old, PRESENT).next().expect("defined").op;
    let copy =
        [put(&new, PRESENT, "1"), put(&new, "custom.a", "copied"), put(&new, FORMERLY, &format!("n1 {definition}"))];
    write(&mut documents, &copy, actor(1));
    let since = documents.write(&[put(&old, "custom.b", "since")], actor(2), WallTime(NOON.0 + 5_000)).expect("valid");
    documents.durable(&since.changes[0].id);
    migrate(&mut documents);
    assert_eq!(documents.nodes().map(NodeName::as_str).collect::<Vec<_>>(), ["web"]);
    assert_eq!((documents.get(&new, "custom.a"), documents.get(&new, "custom.b")), (Some("copied"), Some("since")));
}

#[test]
fn an_interrupted_group_rename_is_rolled_back_and_its_flag_cleared() {
    let (mut documents, n1, flag) = (Documents::new(), node("n1"), format!("{NAME_FLAG}1"));
    let old = Entity::Group(GroupName::new("old").expect("a valid name"));
    let puts = [
        put(&old, PRESENT, "1"),
        put(&n1, PRESENT, "1"),
        put(&n1, "groups", "new"),
        put(&Entity::Settings, &flag, "7 old new"),
    ];
    write(&mut documents, &puts, actor(1));
    migrate(&mut documents);
    assert_eq!((documents.get(&n1, "groups"), documents.get(&Entity::Settings, &flag)), (Some("old"), None));
}

#[test]
fn the_last_edit_of_a_group_decides_and_no_group_is_listed_twice() {
    let n1 = node("n1");
    let mut here = Documents::new();
    write(&mut here, &[put(&n1, PRESENT, "1"), put(&n1, "groups", "all,a"), put(&n1, EDITS, "4,3 +a,4 -b")], actor(2));
    assert_eq!(here.values().merged_lists(), []);
    let theirs = [put(&n1, "groups", "all,b"), put(&n1, EDITS, "2,1 -a,2 +b")];
    take(&mut here, &write(&mut Documents::new(), &theirs, actor(1))[0]);
    assert_eq!(here.values().merged_lists(), [put(&n1, "groups", "all,a"), delete(&n1, EDITS)]);
}

#[test]
fn a_copy_takes_only_newer_user_attributes_from_its_original_and_spares_a_new_namesake() {
    let [old, new] = ["n1", "web"].map(node);
    for is_defined_again in [false, true] {
        let mut documents = Documents::new();
        write(&mut documents, &[put(&old, PRESENT, "1"), put(&old, "cleared", "old")], actor(1));
        let definition = documents.values().versions(&old, PRESENT).next().expect("defined").op;
        write(&mut documents, &[put(&new, PRESENT, "1"), put(&new, FORMERLY, &format!("n1 {definition}"))], actor(1));
        for (second, put) in (1..).zip([put(&old, "!own", "old"), put(&old, "set", "old"), put(&new, "set", "new")]) {
            let written = documents.write(&[put], actor(1), WallTime(NOON.0 + second * 1_000)).expect("valid");
            documents.durable(&written.changes[0].id);
        }
        if is_defined_again {
            write(&mut documents, &[put(&old, PRESENT, "1"), put(&old, RENAMED_TO, "web")], actor(1));
        }
        migrate(&mut documents);
        assert_eq!(["cleared", "!own", "set"].map(|it| documents.get(&new, it)), [None, None, Some("new")]);
        assert_eq!(documents.entity(&old).is_some(), is_defined_again);
    }
}

#[test]
fn a_group_rename_is_completed_only_if_the_new_group_has_replaced_the_old_one() {
    let [old, new] = ["old", "new"].map(names::group);
    let [n1, n2] = ["n1", "n2"].map(node);
    let groups = [put(&new, PRESENT, "1"), put(&new, RENAMED_FROM, "old"), put(&old, PRESENT, "1")];
    for (stored, expected) in ["old", "old", "new", "old"].into_iter().enumerate() {
        let mut documents = Documents::new();
        let nodes =
            [put(&n1, PRESENT, "1"), put(&n1, "groups", "old"), put(&n2, PRESENT, "1"), put(&n2, "groups", "new")];
        let settings = [&format!("{NAME_FLAG}1"), "custom.a"].map(|name| put(&Entity::Settings, name, "7 old new"));
        write(&mut documents, &[&groups[..stored], &nodes, &settings].concat(), actor(1));
        migrate(&mut documents);
        assert_eq!([&n1, &n2].map(|node| documents.get(node, "groups")), [Some(expected), Some("new")], "{stored}");
        assert!(documents.get(&Entity::Settings, "custom.a").is_some());
    }
}
