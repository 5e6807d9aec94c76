//! Tests of undo, with documents in memory.

use collective_api::call;
use collective_db::{Documents, NewChange, Put, Requester};
use collective_nodes::secrets::DataKey;
use collective_types::identity::Actor;
use collective_types::time::WallTime;

use super::*;

/// The database of one member, and the number of the last request.
#[derive(Default)]
struct Member {
    documents: Documents,
    request: u64,
}

fn entity(name: &str) -> Entity {
    match name.strip_prefix('@') {
        Some(group) => Entity::Group(GroupName::new(group).expect("a name")),
        None => Entity::Node(NodeName::new(name).expect("a name")),
    }
}

fn target(name: &str) -> Target {
    match name.strip_prefix('@') {
        Some(group) => Target::Group(GroupName::new(group).expect("a name")),
        None => Target::Nodes(name.to_owned()),
    }
}

impl Member {
    /// Writes lines of the form `NAME ATTRIBUTE VALUE` on behalf of `command`, if any. The value `-` clears the
    /// attribute, and the name of a group begins with `@`.
    fn write(&mut self, actor: u8, command: Option<&str>, lines: &[&str]) -> Vec<NewChange> {
        self.request += 1;
        let requester =
            command.map(|command| Requester { request: Some(self.request), ..Requester::new("ann", command) });
        let put = |line: &&str| {
            let [name, attribute, value] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let value = (value != "-").then(|| value.to_owned());
            Put { entity: entity(name), attribute: attribute.into(), value }
        };
        let mut changes = Vec::new();
        for batch in self.documents.cut(lines.iter().map(put).collect()).expect("valid") {
            let written = self.documents.write_batch(&batch, Actor([actor; 16]), WallTime(0), requester.as_ref());
            changes.extend(written.expect("writable").changes);
        }
        changes.iter().for_each(|change| drop(self.documents.durable(&change.id)));
        changes
    }

    fn ask(&mut self, lines: &[&str]) {
        self.write(1, Some("attrib"), lines);
    }

    fn receive(&mut self, changes: &[NewChange]) {
        for change in changes {
            let id = change.id;
            self.documents.receive(id.shard, id.generation, &change.bytes, &|_| true, false).expect("valid");
            drop(self.documents.durable(&id));
        }
    }

    fn plan(&self, name: &str, change: Option<&str>) -> Result<UndoPlan, Refusal> {
        let full_history = self.documents.history(collective_db::ShardId::all());
        Undo { now: self.documents.values(), returning: BTreeSet::new() }.plan(full_history, &target(name), &[], change)
    }

    /// Returns the message of the plan that undoes a change, or the last one if none is named.
    #[track_caller]
    fn undo(&self, name: &str, change: Option<&str>) -> String {
        self.plan(name, change).expect("a plan").message
    }

    /// Returns the labels of the changes of a node or group, the oldest first.
    fn changes(&self, name: &str) -> Vec<String> {
        let full_history = self.documents.history(collective_db::ShardId::all());
        let history = EntityHistory::find(full_history, &target(name), self.documents.values()).expect("a history");
        let mut labels: Vec<_> = history.entries.iter().map(|entry| label_of(&entry.writing)).collect();
        labels.dedup();
        labels
    }
}

#[test]
fn a_value_that_another_overruled_does_not_come_back() {
    let mut members = [(); 3].map(|()| Member::default());
    let first = members[0].write(1, Some("attrib"), &["n1 !present 1", "n1 custom.x first"]);
    members[1..].iter_mut().for_each(|member| member.receive(&first));
    let values = ["n1 custom.x one", "n1 custom.x two", "n1 custom.x three"];
    let mut changes = Vec::new();
    for (member, (actor, value)) in members.iter_mut().zip((1..).zip(values)) {
        changes.push(member.write(actor, Some("attrib"), &[value]));
    }
    for (number, member) in members.iter_mut().enumerate() {
        for (_, others) in changes.iter().enumerate().filter(|(author, _)| *author != number) {
            member.receive(others);
        }
        assert_eq!(member.undo("n1", None), "n1 would be restored to: custom.x=first");
    }
}

#[test]
fn a_removal_is_undone_whole_although_a_member_that_had_missed_it_wrote() {
    let mut members = [(); 2].map(|()| Member::default());
    let first = members[0].write(1, Some("node define"), &["n1 !present 1", "n1 custom.x first"]);
    members[1].receive(&first);
    let removal = members[0].write(1, Some("node remove"), &["n1 !present -", "n1 custom.x -"]);
    let refused = members[1].write(2, Some("attrib"), &["n1 custom.x refused"]);
    let expected = members[0].undo("n1", None);
    assert!(expected.contains("custom.x=first"), "{expected}");
    members[0].receive(&refused);
    members[1].receive(&removal);
    assert_eq!(members.map(|member| member.undo("n1", None)), [expected.clone(), expected]);
}

#[test]
fn undo_restores_the_previous_values() {
    let mut member = Member::default();
    for lines in [
        &["n1 !present 1", "n1 custom.x old"][..],
        &["n1 custom.x new", "n1 custom.y 1"],
        &["n1 custom.z 1"],
        &["n1 custom.z 2"],
    ] {
        member.ask(lines);
    }
    let changes = member.changes("n1");
    assert_eq!(member.undo("n1", None), "n1 would be restored to: custom.z=1");
    assert_eq!(member.undo("n1", Some(&changes[1])), "n1 would be restored to: custom.x=old, custom.y cleared");
    for (change, message) in [
        (&*changes[2], "nothing is left to undo: custom.z was changed again later"),
        ("00000000-9", "change 00000000-9 of n1 was not found on this member, or cannot be undone"),
    ] {
        assert_eq!(member.plan("n1", Some(change)).expect_err("a refusal").message, message);
    }
    let plan = member.plan("n1", Some(&changes[0])).expect("a plan");
    assert_eq!(plan.message, "n1 was defined by this change; undoing it would remove n1");
    assert!(matches!(&plan.requests[..], [Request::RemoveNodes(call::RemoveNodes { yes: false, .. })]), "{plan:?}");
}

#[test]
fn a_removed_node_gets_its_values_back_also_once_it_is_defined_again() {
    let mut member = Member::default();
    member.ask(&["n1 !present 1", "n1 custom.x 1", "n1 custom.y 2", "n1 groups gone"]);
    member.ask(&["n1 !present -", "n1 custom.x -", "n1 custom.y -", "n1 groups -"]);
    let plan = member.plan("n1", None).expect("a plan");
    assert_eq!(plan.message, "n1 would be defined again with custom.x=1, custom.y=2");
    assert_eq!(plan.notes.lines(), ["skipped groups that no longer exist: gone"]);
    assert!(matches!(&plan.requests[..], [Request::DefineNodes { .. }]), "{plan:?}");

    let removal = member.changes("n1").pop().expect("a change");
    member.ask(&["n1 !present 1", "n1 custom.y other"]);
    let plan = member.plan("n1", Some(&removal)).expect("a plan");
    assert_eq!(plan.message, "n1 would be restored to: custom.x=1");
    assert!(
        plan.notes.lines().contains(&"kept because they were changed again later: custom.y".to_owned()),
        "{plan:?}"
    );
    assert!(matches!(&plan.requests[..], [Request::SetAttributes { .. }]), "{plan:?}");
}

#[test]
fn a_node_whose_group_was_removed_gets_it_back_with_the_group() {
    let mut member = Member::default();
    member.ask(&["@g !present 1", "n1 !present 1", "n1 groups g"]);
    member.write(1, Some("group remove"), &["@g !present -", "n1 groups -"]);
    let refusal = member.plan("n1", None).expect_err("there is no such group");
    assert_eq!(refusal.message, "nothing is left to undo: g was removed");
    assert_eq!(refusal.hint, "restore the group first: collective attrib undo --group g");
}

#[test]
fn a_group_gets_back_the_nodes_that_were_not_brought_back_one_by_one() {
    let mut member = Member::default();
    member.ask(&["@g !present 1", "n1 !present 1", "n1 groups g", "n2 !present 1", "n2 groups g"]);
    member.write(1, Some("node remove"), &["n1 !present -", "n1 groups -", "n2 !present -", "n2 groups -"]);
    let removal = member.plan("n1", None).expect("a plan").undoes;
    member.write(1, Some(&format!("attrib undo {removal}")), &["n1 !present 1", "n1 groups g"]);
    assert_eq!(member.plan("@g", None).expect("n2 is still gone").undoes, removal);
}

#[test]
fn after_a_conflict_the_value_that_was_shown_comes_back() {
    let (mut one, mut two) = (Member::default(), Member::default());
    let defined = one.write(1, Some("attrib"), &["n1 !present 1", "n1 custom.x old"]);
    two.receive(&defined);
    let ours = one.write(1, Some("attrib"), &["n1 custom.x ours"]);
    let theirs = two.write(2, Some("attrib"), &["n1 custom.x theirs"]);
    one.receive(&theirs);
    two.receive(&ours);
    for member in [&mut one, &mut two] {
        let shown = member.documents.get(&entity("n1"), "custom.x").expect("a value").to_owned();
        member.write(3, Some("attrib"), &["n1 custom.x both"]);
        assert_eq!(member.undo("n1", None), format!("n1 would be restored to: custom.x={shown}"));
    }
}

#[test]
fn undo_skips_the_internal_writes_of_members() {
    let sealed = |number: u8, value: &str| {
        DataKey::new(zeroize::Zeroizing::new([number; 32])).seal("node n1", "secret.hardwaremanagementpassword", value)
    };
    let mut member = Member::default();
    let line = |value: String| format!("n1 secret.hardwaremanagementpassword {value}");
    member.ask(&["n1 !present 1", &line(sealed(1, "first"))]);
    member.ask(&[&line(sealed(1, "second"))]);
    let anew = sealed(2, "second");
    member.write(1, None, &[&line(anew), "n1 !manager mgt1"]);
    member.write(1, Some("rename"), &["n1 collective.manager mgt9"]);
    let plan = member.plan("n1", None).expect("a plan");
    let [Request::SetAttributes(call::SetAttributes { assignments, .. })] = &plan.requests[..] else {
        panic!("{plan:?}")
    };
    assert_eq!(*assignments, [format!("secret.hardwaremanagementpassword={}", sealed(1, "first"))]);
    assert!(plan.message.ends_with("=********"), "{}", plan.message);
}

#[test]
fn undo_goes_further_back_each_time() {
    let mut member = Member::default();
    for value in ["one", "two", "three"] {
        member.ask(&["n1 !present 1", &format!("n1 custom.x {value}")]);
    }
    let changes = member.changes("n1");
    for value in ["two", "one"] {
        let plan = member.plan("n1", None).expect("a plan");
        let [Request::SetAttributes(call::SetAttributes { assignments, .. })] = &plan.requests[..] else {
            panic!("{plan:?}")
        };
        assert_eq!(*assignments, [format!("custom.x={value}")]);
        member.write(1, Some(&format!("attrib undo {}", plan.undoes)), &[&format!("n1 custom.x {value}")]);
    }
    // Undoing an undo redoes the change, which is then the last one again.
    let undos = member.changes("n1").split_off(changes.len());
    let plan = member.plan("n1", Some(&undos[1])).expect("a plan");
    assert_eq!(plan.message, "n1 would be restored to: custom.x=two");
    member.write(1, Some(&format!("attrib undo {}", plan.undoes)), &["n1 custom.x two"]);
    assert_eq!(member.plan("n1", None).expect("a plan").change, changes[1]);
}

#[test]
fn a_renamed_node_keeps_its_history() {
    let mut member = Member::default();
    member.ask(&["n1 !present 1", "n1 custom.x one"]);
    member.ask(&["n1 custom.x two"]);
    let moved = ["n1 !present -", "n1 custom.x -", "n1 !renamed-to web1"];
    let new = ["web1 !present 1", "web1 custom.x two", "web1 !renamed-from n1"];
    member.write(1, Some("node rename"), &[&moved[..], &new].concat());
    let labels = member.changes("web1");
    assert_eq!(labels.len(), 3, "two changes and the renaming: {labels:?}");
    assert_eq!(member.undo("web1", Some(&labels[1])), "web1 would be restored to: custom.x=one");

    let moved = ["web1 !present -", "web1 custom.x -", "web1 !renamed-to n1"];
    let new = ["n1 !present 1", "n1 custom.x two", "n1 !renamed-from web1", "n1 !renamed-to -"];
    member.write(1, Some("node rename"), &[&moved[..], &new].concat());
    let labels = member.changes("n1");
    assert_eq!(labels.len(), 4, "it has its old name again: {labels:?}");
    assert_eq!(member.undo("n1", Some(&labels[1])), "n1 would be restored to: custom.x=one");
}

#[test]
fn a_renamed_node_that_was_removed_gets_its_values_back() {
    let mut member = Member::default();
    member.ask(&["n1 !present 1", "n1 custom.x one"]);
    let moved = ["n1 !present -", "n1 custom.x -", "n1 !renamed-to web1"];
    let new = ["web1 !present 1", "web1 custom.x one", "web1 !renamed-from n1"];
    member.write(1, Some("node rename"), &[&moved[..], &new].concat());
    member.ask(&["web1 !present -", "web1 custom.x -", "web1 !renamed-from -"]);
    assert_eq!(member.undo("web1", None), "web1 would be defined again with custom.x=one");
}

#[test]
fn a_renamed_node_gets_its_name_back() {
    let mut member = Member::default();
    member.ask(&["n1 !present 1", "n1 custom.x 1"]);
    let renaming = ["n1 !present -", "n1 custom.x -", "web1 !present 1", "web1 custom.x 1"];
    let marks = ["web1 !renamed-from n1", "n1 !renamed-to web1"];
    member.write(1, Some("node rename"), &[&renaming[..], &marks].concat());
    for name in ["web1", "n1"] {
        let plan = member.plan(name, None).expect("a plan");
        let (node, to) = (NodeName::new("web1").expect("a name"), NodeName::new("n1").expect("a name"));
        assert_eq!(plan.requests, [Request::RenameNode(call::RenameNode { node, to })], "{name}");
    }
    // The previous release did not record the other name.
    let mut older = Member::default();
    older.ask(&["n1 !present 1"]);
    older.write(1, Some("node rename"), &["n1 !present -", "web1 !present 1"]);
    for (name, hint) in [("web1", "web1 OLDNAME"), ("n1", "NEWNAME n1")] {
        let refusal = older.plan(name, None).expect_err("the other name is not known");
        assert_eq!(refusal.hint, format!("rename it manually: collective node rename {hint}"));
    }
    member.ask(&["web1 !present -", "web1 custom.x -"]);
    assert!(member.plan("n1", None).expect_err("it is gone").message.contains("node web1 no longer exists"));
}

#[test]
fn the_nodes_of_a_group_belong_to_its_history() {
    let mut member = Member::default();
    member.ask(&["@g !present 1", "@g custom.x 1", "@a !present 1"]);
    for node in ["n1", "n2", "n3"] {
        member.write(1, Some("node define"), &[&format!("{node} !present 1"), &format!("{node} custom.y 1")]);
    }
    assert_eq!(member.changes("@g").len(), 1, "a node that is defined changes no group");
    member.ask(&["@g custom.x 2"]);
    member.ask(&["n1 groups g", "n2 groups a,g"]);
    assert_eq!(member.undo("@g", None), "g would be restored to: nodes^=n[1:2]");
    member.ask(&["n1 groups -", "n2 groups a", "n3 groups g"]);
    assert_eq!(member.changes("@g").len(), 4);
    let plan = member.plan("@g", None).expect("a plan");
    assert_eq!(plan.message, "g would be restored to: nodes,=n[1:2], nodes^=n3");
    let [_, Request::SetAttributes(call::SetAttributes { target, assignments, .. })] = &plan.requests[..] else {
        panic!("{plan:?}")
    };
    assert_eq!((target, &assignments[..]), (&Target::Nodes("n2".to_owned()), &["groups=a,g".to_owned()][..]));

    member.ask(&["n1 groups g", "n3 groups -"]);
    member.write(1, Some("group remove"), &["@g !present -", "@g custom.x -", "n1 groups -"]);
    let plan = member.plan("@g", None).expect("a plan");
    assert_eq!(plan.message, "g would be defined again with custom.x=2, nodes,=n1");
    assert!(matches!(&plan.requests[..], [Request::DefineGroups { .. }]), "{plan:?}");
}

#[test]
fn the_group_of_all_nodes_is_never_taken_for_a_new_one() {
    let mut member = Member::default();
    member.ask(&["@everything !present 1", "@everything custom.x 1"]);
    assert_eq!(member.undo("@everything", None), "everything would be restored to: custom.x cleared");
}

#[test]
fn a_change_is_undone_on_all_that_it_touched() {
    let mut member = Member::default();
    member.ask(&["n1 !present 1", "n2 !present 1", "n3 !present 1", "n1 custom.x a", "n2 custom.x b"]);
    member.ask(&["n1 custom.x OOPS", "n2 custom.x OOPS", "n3 custom.x OOPS"]);
    let change = member.changes("n1").pop().expect("a change");
    member.ask(&["n2 custom.x later"]);

    let full_history = member.documents.history(collective_db::ShardId::all());
    let undo = Undo { now: member.documents.values(), returning: BTreeSet::new() };
    let found = undo.takeback(&full_history, &change, None).expect("something to undo").inventory;
    let values: Vec<_> = found.assignments.values().flatten().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(values, ["custom.x=a"], "n2 was changed again later");
    assert_eq!(found.cleared.len(), 1, "n3 had no value");

    let n3 = BTreeSet::from([NodeName::new("n3").expect("a name")]);
    let part = undo.takeback(&full_history, &change, Some(&n3)).expect("a part of it").inventory;
    assert_eq!((part.nodes.len(), part.assignments.values().flatten().count()), (1, 0));
    assert!(undo.takeback(&full_history, "nothing", None).is_err());
}

#[test]
fn redoing_an_earlier_change_does_not_count_as_a_new_value() {
    let mut member = Member::default();
    member.ask(&["n1 !present 1", "n1 custom.x one"]);
    let mut write = |command: Option<&str>, value: &str| {
        let command = command.map_or_else(|| "attrib".to_owned(), |label| format!("attrib undo {label}"));
        member.write(1, Some(&command), &[&format!("n1 custom.x {value}")]);
        member.changes("n1").pop().expect("a change")
    };
    let first = write(None, "two");
    let undo_of_first = write(Some(&first), "one");
    let second = write(None, "three");
    write(Some(&second), "one");
    write(Some(&undo_of_first), "two");

    let full_history = member.documents.history(collective_db::ShardId::all());
    let undo = Undo { now: member.documents.values(), returning: BTreeSet::new() };
    let found = undo.takeback(&full_history, &second, None).expect("something to undo").inventory;
    let values: Vec<_> = found.assignments.values().flatten().map(|(_, value)| value.as_str()).collect();
    assert_eq!(values, ["one"]);
}

#[test]
fn removed_nodes_come_back_with_the_last_change_of_their_group() {
    let mut member = Member::default();
    member.ask(&["@gpu !present 1", "@gpu custom.key k"]);
    member.ask(&["g1 !present 1", "g1 groups gpu", "g1 custom.x a", "g2 !present 1", "g2 groups gpu"]);
    member.ask(&["@gpu custom.key new"]);
    member.ask(&["g1 !present -", "g1 groups -", "g1 custom.x -", "g2 !present -", "g2 groups -"]);
    let plan = member.plan("@gpu", None).expect("a plan");
    assert!(plan.message.starts_with("2 nodes would be restored to the state before change "), "{}", plan.message);
    assert!(matches!(&plan.requests[..], [Request::Undo(call::Undo { change, .. })] if *change == plan.undoes));

    let command = format!("attrib undo {}", plan.undoes);
    member.write(
        1,
        Some(&command),
        &["g1 !present 1", "g1 groups gpu", "g1 custom.x a", "g2 !present 1", "g2 groups gpu"],
    );
    assert_eq!(member.undo("@gpu", None), "gpu would be restored to: custom.key=k", "the change before it");
}

/// Returns the warnings of the request `undo` for the last change of a node or group.
fn warnings_of_undo(member: &Member, name: &str) -> Result<String, ErrorCode> {
    let history = member.documents.history(collective_db::ShardId::all());
    let undo = Undo { now: member.documents.values(), returning: BTreeSet::new() };
    let change = member.changes(name).pop().expect("a change");
    let found = undo.takeback(&history, &change, None).map_err(|refusal| refusal.code)?;
    Ok(found.into_inventory().map_err(|refusal| refusal.code)?.warnings.lines().concat())
}

#[test]
fn a_bmc_password_change_cannot_be_undone_as_a_whole_command() {
    for (command, expected) in [("attrib", Ok(String::new())), (schema::bmc_password::ACTION, Err(ErrorCode::BadData))]
    {
        let mut member = Member::default();
        member.ask(&[&format!("n1 {PRESENT} 1")]);
        member.write(1, Some(command), &["n1 custom.a 1"]);
        assert_eq!(warnings_of_undo(&member, "n1"), expected);
    }
}

#[test]
fn the_request_undo_reports_the_nodes_and_groups_that_it_does_not_remove() {
    for (name, expected) in [("n1", "defined 1 node and 0 groups"), ("@rack", "defined 0 nodes and 1 group")] {
        let mut member = Member::default();
        member.ask(&[&format!("{name} {PRESENT} 1")]);
        let warnings = warnings_of_undo(&member, name).expect("it can be undone");
        assert!(warnings.contains(expected), "{warnings}");
    }
}

proptest::proptest! {
    #[test]
    fn the_past_of_a_group_needs_only_the_nodes_that_listed_it(
        lines in proptest::collection::vec(proptest::sample::select(&[
            "@a !present 1", "@a !present -", "@a custom.x {custom.y}", "@a noderange n1,n2", "@a noderange -",
            "@b !present 1", "@b custom.x b", "n1 !present 1", "n1 !present -", "n1 groups a", "n1 groups b,a",
            "n1 groups b", "n1 custom.y 1", "n2 !present 1", "n2 groups a,b", "n2 groups -", "n2 custom.y 2",
            "a !present 1", "a custom.y 3",
        ][..]), 1..40),
    ) {
        let mut member = Member::default();
        lines.iter().for_each(|line| member.ask(&[line]));
        let past = member.documents.history(collective_db::ShardId::all());
        let all = past.values_at(WallTime(0)).expect("no gap");

        for word in ["a", "@a", "b"] {
            let read = |values: &Values| {
                let nodes = crate::lookups::nodes_of(values, word).ok()?;
                let shown = |node| format!("{node} {:?}", collective_nodes::attributes::all_of(values, node));
                Some(nodes.iter().map(shown).collect::<Vec<_>>())
            };
            let some = past_values::values_at(&past, &Target::Nodes(word.to_owned()), WallTime(0)).expect("no gap");
            proptest::prop_assert_eq!(read(&some), read(&all), "{}", word);
        }
    }
}
