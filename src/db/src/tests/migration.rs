//! Tests of the migration of what release 0.3 leaves unfinished.

use super::late_writes::write_at;
use super::*;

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
    assert!(documents.values().is_renamed_by_copy(&old));
    migrate(&mut documents);
    assert_eq!((documents.get(&n1, "groups"), documents.get(&Entity::Settings, &flag)), (Some("old"), None));
}
