//! Tests of conflict resolution when two members concurrently rename a node or edit its groups.

mod interrupted;
mod older_release;

use collective_db::{EDITS, FORMERLY, Generation, MOVED, NewChange, RENAMED_FROM, RENAMED_TO, ShardId};
use collective_types::manager_record::ManagerRecord;
use collective_types::name::GroupName;

use super::*;
use crate::data::manager_records::record_of;
use crate::data::partial_renames::note_of_renaming;

/// Another member, which has everything that this one has.
struct Other {
    documents: Documents,
    actor: Actor,
}

impl Other {
    /// Returns a member whose concurrent values are visible if `is_visible` is set, and hidden otherwise.
    fn of(lone: &mut Lone, is_visible: bool) -> Self {
        let mut documents = Documents::new();
        for shard in ShardId::all() {
            let missing = lone.core.data.documents.missing(shard, &BTreeMap::new(), usize::MAX).changes();
            for bytes in missing.changes {
                let received = documents.receive(shard, Generation(0), &bytes, &|_| true, false).expect("valid");
                let collective_db::Received::New(change) = received else { continue };
                drop(documents.durable(&change.id));
            }
        }
        Self { documents, actor: Actor([if is_visible { 0xff } else { 0 }; 16]) }
    }

    fn write(&mut self, lines: &[(&str, &str, Option<&str>)]) -> Vec<NewChange> {
        let put = |(name, attribute, value): &(&str, &str, Option<&str>)| Put {
            entity: match name.strip_prefix('@') {
                Some(group) => Entity::Group(GroupName::new(group).expect("a name")),
                None => Entity::Node(NodeName::new(name).expect("a name")),
            },
            attribute: (*attribute).into(),
            value: value.map(str::to_owned),
        };
        let stored = self.documents.ahead();
        let is_named = |name: &str| lines.iter().any(|line| line.0 == name && line.1 == "!present");
        let edit = |line: &(&str, &str, Option<&str>)| match put(line) {
            Put { entity, value, .. } if line.1 == "groups" && !is_named(line.0) => {
                let list = stored.list(&entity);
                list.clone().edit(&entity, &list.text(), &value.unwrap_or_default())
            }
            put if line.1 == "!present" && line.2.is_none() => {
                vec![Put { attribute: EDITS.into(), ..put.clone() }, put]
            }
            put => vec![put],
        };
        let puts: Vec<_> = lines.iter().flat_map(edit).collect();
        drop(stored);
        self.documents.write(&puts, self.actor, WallTime(1_000_000)).expect("writable").changes
    }
}

impl Lone {
    /// Receives changes of another member, which are durable at once.
    fn receive(&mut self, changes: &[NewChange]) {
        for change in changes {
            let id = change.id;
            self.core.data.documents.receive(id.shard, id.generation, &change.bytes, &|_| true, false).expect("valid");
            self.core.data.on_received_durable(&mut self.core.cx, &[id]);
            self.wake_after(Duration::from_millis(1));
            self.finish_saves();
        }
    }

    fn value(&self, node: &str, attribute: &str) -> Option<&str> {
        self.core.data.documents.get(&Entity::Node(NodeName::new(node).expect("a name")), attribute)
    }

    /// Returns all concurrent values of an attribute, even if there is no such node.
    fn stored(&self, node: &str, attribute: &str) -> Vec<String> {
        self.core.data.documents.all(&Entity::Node(NodeName::new(node).expect("a name")), attribute)
    }

    /// Returns the record of a node's manager that counts.
    fn highest_record(&self, node: &str) -> String {
        let record = record_of(self.core.parts().documents().values(), &NodeName::new(node).expect("a name"));
        record.map(|record| record.to_string()).unwrap_or_default()
    }

    /// Writes down a claim of a member that is not on the roster.
    fn record(&mut self, node: &str, record: &str) {
        let put = Put {
            entity: Entity::Node(NodeName::new(node).expect("a name")),
            attribute: ManagerRecord::ATTRIBUTE.into(),
            value: Some(record.to_owned()),
        };
        self.core.data.write_in_background(&mut self.core.cx, vec![put]);
        self.wake_after(Duration::from_millis(1));
        self.finish_saves();
    }

    fn rename(&mut self, from: &str, to: &str) {
        let name = |name: &str| NodeName::new(name).expect("a name");
        let request = Request::RenameNode { node: name(from), to: name(to) };
        self.handle(Event::Request {
            id: RequestId(4),
            request,
            requester: None,
            within_ms: 10_000,
            entropy: Box::new([0; 40]),
        });
        self.finish_saves();
    }
}

/// Returns a member with the node `n1` and some groups.
fn prepared() -> Lone {
    let mut lone = Lone::start();
    let request = Request::DefineGroups { groups: "a,b,old".into(), assignments: Vec::new() };
    lone.handle(Event::Request {
        id: RequestId(3),
        request,
        requester: None,
        within_ms: 10_000,
        entropy: Box::new([0; 40]),
    });
    lone.finish_saves();
    lone.define("n1");
    lone.finish_saves();
    lone.set("n1", "groups=old");
    lone.finish_saves();
    assert_eq!(lone.value("n1", "groups"), Some("old"), "{:?}", lone.replies);
    // Everybody has seen this for long.
    lone.wake_after(Duration::from_secs(60));
    lone.finish_saves();
    lone
}

/// Returns the groups of a node, sorted, after the leader had time to merge its lists.
fn merged_groups(lone: &mut Lone, node: &str) -> Vec<String> {
    lone.wake_after(Duration::from_secs(10));
    lone.finish_saves();
    let mut groups: Vec<_> = lone.value(node, "groups").unwrap_or_default().split(',').map(str::to_owned).collect();
    groups.sort();
    groups
}

#[test]
fn a_group_that_was_joined_at_the_same_moment_is_kept() {
    for is_visible in [true, false] {
        let mut lone = prepared();
        let mut other = Other::of(&mut lone, is_visible);
        lone.set("n1", "groups,=a");
        lone.finish_saves();
        lone.receive(&other.write(&[("n1", "groups", Some("b,old"))]));
        assert_eq!(merged_groups(&mut lone, "n1"), ["a", "b", "old"]);
        assert_eq!(lone.stored("n1", "groups").len(), 1, "no conflict is left");
    }
}

#[test]
fn a_group_that_was_left_at_the_same_moment_stays_left() {
    let mut lone = prepared();
    lone.set("n1", "groups,=a");
    lone.finish_saves();
    let mut other = Other::of(&mut lone, true);
    lone.set("n1", "groups^=old");
    lone.finish_saves();
    lone.receive(&other.write(&[("n1", "groups", Some("b,a,old"))]));
    assert_eq!(merged_groups(&mut lone, "n1"), ["a", "b"]);
}

#[test]
fn the_last_group_that_was_left_at_the_same_moment_stays_left() {
    let mut lone = prepared();
    let mut other = Other::of(&mut lone, true);
    lone.set("n1", "groups^=old");
    lone.finish_saves();
    assert_eq!(lone.value("n1", "groups"), None);
    lone.receive(&other.write(&[("n1", "groups", Some("a,old"))]));
    assert_eq!(merged_groups(&mut lone, "n1"), ["a"]);
}

#[test]
fn an_edit_does_not_bring_back_the_last_group_that_another_member_took_away() {
    let mut lone = prepared();
    let (mut one, mut other) = (Other::of(&mut lone, true), Other::of(&mut lone, false));
    lone.receive(&one.write(&[("n1", "groups", None)]));
    lone.receive(&other.write(&[("n1", "groups", Some("a,old"))]));
    lone.set("n1", "groups,=b");
    for _ in 0..60 {
        lone.finish_saves();
        lone.wake_after(Duration::from_millis(100));
    }
    assert_eq!(lone.value("n1", "groups"), Some("b,a"));
}

#[test]
fn a_second_edit_of_a_member_that_missed_a_clear_does_not_end_the_merge() {
    let mut lone = prepared();
    let (mut one, mut other) = (Other::of(&mut lone, true), Other::of(&mut lone, false));
    lone.receive(&one.write(&[("n1", "groups", None)]));
    lone.receive(&other.write(&[("n1", "groups", Some("a,old"))]));
    lone.receive(&other.write(&[("n1", "groups", Some("b,a,old"))]));
    assert_eq!(merged_groups(&mut lone, "n1"), ["a", "b"]);
}

impl Other {
    /// Renames a node. Returns the changes of the new name and of the old one.
    fn rename(&mut self, old: &str, new: &str) -> [NewChange; 2] {
        let [from, to] = [old, new].map(|name| Entity::Node(NodeName::new(name).expect("a name")));
        let formerly = note_of_renaming(&self.documents.ahead(), &from, &to).value;
        let stored = self.documents.entity(&from).into_iter().flatten();
        let moved = stored.filter(|(attribute, _)| !attribute.starts_with('!'));
        let moved: Vec<_> = moved.map(|(attribute, value)| (attribute.to_owned(), value.to_owned())).collect();
        let mut lines = vec![(old, "!present", None), (old, RENAMED_TO, Some(new))];
        lines.extend([
            (new, "!present", Some("1")),
            (new, RENAMED_FROM, Some(old)),
            (new, FORMERLY, formerly.as_deref()),
        ]);
        lines.extend(moved.iter().flat_map(|(name, value)| [(old, &**name, None), (new, &**name, Some(&**value))]));
        let changes: [NewChange; 2] = self.write(&lines).try_into().expect("two documents");
        assert_eq!(changes[0].id.shard, to.shard(), "the new name goes first");
        changes
    }
}

impl Lone {
    fn shown(&self) -> Vec<String> {
        self.core.data.shown_values(self.now).nodes().map(ToString::to_string).collect()
    }
}

#[test]
fn a_node_has_one_name_whatever_is_missing_of_its_renamings() {
    // All orders, except that a document's own changes keep theirs.
    let orders = (0..256_usize).map(|code| [code & 3, code >> 2 & 3, code >> 4 & 3, code >> 6]);
    let place = |order: &[usize; 4], change| order.iter().position(|other| *other == change);
    for order in orders.filter(|order| (0..4).all(|it| order.contains(&it)) && place(order, 0) < place(order, 3)) {
        let mut lone = prepared();
        let mut other = Other::of(&mut lone, true);
        let changes = [other.rename("n1", "web1"), other.rename("web1", "db1")].concat();
        for change in order {
            lone.receive(&changes[change..=change]);
            assert_eq!(lone.shown().len(), 1, "{order:?}: {:?}", lone.shown());
        }
        assert_eq!(lone.shown(), ["db1"]);
    }
}

#[test]
fn an_old_name_is_shown_no_longer_than_a_majority_may_have_the_new_one() {
    let mut lone = prepared();
    let [_, n1_ends] = Other::of(&mut lone, true).rename("n1", "web1");
    lone.receive(&[n1_ends]);
    assert_eq!(lone.shown(), ["n1"]);
    assert_eq!(lone.ask(Request::Converge, 60_000), None);
    lone.wake_after(Duration::from_secs(5));
    assert!(lone.shown().is_empty());
    assert!(matches!(lone.replies.last(), Some(Response::Done(done)) if done.message.contains("exchanged")));
}

#[test]
fn of_two_new_names_the_one_that_stays_is_shown() {
    let mut lone = prepared();
    let (mut winner, mut loser) = (Other::of(&mut lone, true), Other::of(&mut lone, false));
    for change in [loser.rename("n1", "db1"), winner.rename("n1", "web1")].concat() {
        lone.receive(&[change]);
        assert_eq!(lone.shown().len(), 1, "{:?}", lone.shown());
    }
    assert_eq!(lone.shown(), ["web1"]);
}

#[test]
fn reads_do_not_look_at_renamings_that_are_whole() {
    let mut lone = prepared();
    let [web1, n1_ends] = Other::of(&mut lone, true).rename("n1", "web1");
    lone.receive(&[web1]);
    assert_eq!(lone.core.data.renamed.looked_at(), 1);
    lone.receive(&[n1_ends]);
    lone.rename("web1", "db1");
    assert_eq!((lone.shown(), lone.core.data.renamed.looked_at()), (vec!["db1".to_owned()], 0));
}

#[test]
fn an_old_name_goes_once_a_chain_of_any_length_has_arrived() {
    let mut lone = prepared();
    let mut other = Other::of(&mut lone, true);
    let [first, n1_ends] = other.rename("n1", "web1");
    lone.receive(&[n1_ends, first]);
    // Names in documents of their own, so that each renaming has two parts.
    let mut documents = std::collections::BTreeSet::new();
    let is_apart = |name: &String| documents.insert(Entity::Node(NodeName::new(name).expect("a name")).shard());
    let names: Vec<_> = (1..).map(|number| format!("web{number}")).filter(is_apart).take(12).collect();
    let mut changes: Vec<_> = names.windows(2).flat_map(|pair| other.rename(&pair[0], &pair[1])).collect();
    // The first name ends before any of the others is here.
    changes.swap(0, 1);
    lone.receive(&changes[..1]);
    assert_eq!(lone.shown(), ["web1"]);
    for NewChange { id, bytes } in &changes[1..] {
        lone.core.data.documents.receive(id.shard, id.generation, bytes, &|_| true, false).expect("valid");
        lone.core.data.on_received_durable(&mut lone.core.cx, &[*id]);
    }
    lone.wake_after(Duration::from_millis(1));
    assert_eq!(lone.shown(), names[11..]);
}

#[test]
fn another_node_may_get_an_old_name_at_once() {
    let mut lone = prepared();
    lone.rename("n1", "db1");
    lone.define("n1");
    lone.finish_saves();
    assert_eq!(lone.shown(), ["db1", "n1"]);
}

impl Lone {
    /// Gives the leader the time to end second names. Returns the nodes that are stored then.
    fn nodes_in_the_end(&mut self) -> Vec<String> {
        for _ in 0..5 {
            self.wake_after(self.core.cx.roster.timing.lease());
            self.finish_saves();
        }
        self.core.data.documents.nodes().map(ToString::to_string).collect()
    }

    fn restarted(&self) -> Self {
        Self::start_with(roster_of_one(), self.core.data.documents.clone(), 2)
    }
}

#[test]
fn the_leader_ends_a_renaming_that_broke_off_and_keeps_what_was_written_since() {
    let mut lone = prepared();
    let [web1, _] = Other::of(&mut lone, true).rename("n1", "web1");
    lone.receive(&[web1]);
    let mut lone = lone.restarted();
    assert_eq!(lone.shown(), ["web1"], "also after a restart");
    for (node, assignment) in [("n1", "location.room=b"), ("n1", "custom.old=1"), ("web1", "custom.new=1")] {
        lone.set(node, assignment);
        lone.finish_saves();
    }
    assert_eq!(lone.nodes_in_the_end(), ["web1"]);
    let values = ["location.room", "custom.old", "custom.new"].map(|attribute| lone.value("web1", attribute));
    assert_eq!(values, [Some("b"), Some("1"), Some("1")]);
}

#[test]
fn a_name_that_lost_ends_although_its_member_stopped() {
    let mut lone = prepared();
    let mut winner = Other::of(&mut lone, true);
    lone.rename("n1", "db1");
    let mut lone = lone.restarted();
    // The other name may come at any time.
    lone.wake_after(Duration::from_secs(600));
    lone.receive(&winner.rename("n1", "web1"));
    assert_eq!(lone.shown(), ["web1"]);
    let mut lone = lone.restarted();
    assert_eq!(lone.shown(), ["web1"], "also after a restart with both");
    assert_eq!(lone.nodes_in_the_end(), ["web1"]);
}

#[test]
fn what_was_written_under_a_name_that_lost_goes_to_the_one_that_stays() {
    for has_stopped in [false, true] {
        let mut lone = prepared();
        lone.set("n1", "custom.same=0");
        lone.finish_saves();
        let mut winner = Other::of(&mut lone, true);
        let mut changes = winner.rename("n1", "web1").to_vec();
        changes.extend(winner.write(&[("web1", "custom.same", Some("1")), ("web1", "groups", Some("b,old"))]));
        lone.rename("n1", "db1");
        for assignment in ["location.room=b", "custom.new=1", "groups,=a"] {
            lone.set("db1", assignment);
            lone.finish_saves();
        }
        let mut lone = if has_stopped { lone.restarted() } else { lone };
        // What the other member wrote since is there before its renaming is whole.
        changes.swap(1, 2);
        lone.receive(&changes);
        assert_eq!(lone.nodes_in_the_end(), ["web1"]);
        let values = ["location.room", "custom.new", "custom.same"].map(|attribute| lone.value("web1", attribute));
        assert_eq!(values, [Some("b"), Some("1"), Some("1")], "{has_stopped}");
        assert_eq!(merged_groups(&mut lone, "web1"), ["a", "b", "old"]);
    }
}

#[test]
fn a_member_that_returns_leaves_the_name_that_the_leader_kept() {
    let mut lone = prepared();
    let mut leader = Other::of(&mut lone, true);
    lone.rename("n1", "db1");
    let [web1, n1_ends] = leader.rename("n1", "web1");
    let mut leader = Other { actor: Actor([7; 16]), ..Other::of(&mut lone, true) };
    lone.receive(&[web1]);
    lone.receive(&leader.write(&[("db1", "!present", None), ("db1", RENAMED_TO, Some("web1"))]));
    lone.receive(&[n1_ends]);
    assert_eq!(lone.nodes_in_the_end(), ["web1"]);
}

#[test]
fn two_nodes_that_had_one_name_after_each_other_both_stay() {
    let mut lone = prepared();
    lone.rename("n1", "db1");
    lone.define("n1");
    lone.finish_saves();
    lone.rename("n1", "db2");
    assert_eq!(lone.restarted().nodes_in_the_end(), ["db1", "db2"]);
    assert_eq!(lone.core.data.renamed.looked_at(), 0);
}

#[test]
fn a_group_keeps_one_of_two_new_names_and_its_nodes() {
    let mut lone = prepared();
    let (mut winner, mut loser) = (Other::of(&mut lone, true), Other::of(&mut lone, false));
    for (other, new) in [(&mut winner, "@x"), (&mut loser, "@y")] {
        let [from, to] = ["a", &new[1..]].map(|name| Entity::Group(GroupName::new(name).expect("a name")));
        let formerly = note_of_renaming(&other.documents.ahead(), &from, &to).value;
        lone.receive(&other.write(&[
            ("@a", "!present", None),
            ("@a", RENAMED_TO, Some(&new[1..])),
            (new, "!present", Some("1")),
            (new, RENAMED_FROM, Some("a")),
            (new, FORMERLY, formerly.as_deref()),
        ]));
    }
    lone.set("n1", "groups,=y");
    lone.finish_saves();
    let mut lone = lone.restarted();
    lone.nodes_in_the_end();
    let groups: Vec<_> = lone.core.data.documents.groups().map(GroupName::as_str).collect();
    assert_eq!((groups, lone.value("n1", "groups")), (vec!["b", "old", "x"], Some("x,old")));
}

#[test]
fn a_second_name_ends_although_the_node_got_its_first_one_back() {
    let mut lone = prepared();
    let mut loser = Other::of(&mut lone, false);
    lone.rename("n1", "web1");
    lone.rename("web1", "n1");
    lone.receive(&loser.rename("n1", "db1"));
    assert_eq!(lone.nodes_in_the_end(), ["n1"]);
}

#[test]
fn a_group_that_gets_its_old_name_back_gets_its_nodes_back() {
    let mut lone = prepared();
    lone.define("n[2-3]");
    lone.finish_saves();
    for (node, assignment) in [("n1", "groups=a"), ("n2", "groups=b"), ("n3", "groups=a,b")] {
        lone.set(node, assignment);
        lone.finish_saves();
    }
    let (mut winner, mut loser) = (Other::of(&mut lone, true), Other::of(&mut lone, false));
    for (other, old, node, both) in [(&mut winner, "@a", "n1", "x,b"), (&mut loser, "@b", "n2", "a,x")] {
        lone.receive(&other.write(&[
            (old, "!present", None),
            (old, RENAMED_TO, Some("x")),
            ("@x", "!present", Some("1")),
            ("@x", RENAMED_FROM, Some(&old[1..])),
            (node, "groups", Some("x")),
            ("n3", "groups", Some(both)),
        ]));
    }
    lone.nodes_in_the_end();
    assert_eq!(["n1", "n2", "n3"].map(|node| merged_groups(&mut lone, node).join(",")), ["x", "b", "b,x"]);
}

#[test]
fn a_node_does_not_follow_its_group_to_a_name_that_another_one_keeps() {
    let mut lone = prepared();
    lone.set("n1", "groups,=a");
    lone.finish_saves();
    let (mut winner, mut loser) = (Other::of(&mut lone, true), Other::of(&mut lone, false));
    for (other, old) in [(&mut winner, "@b"), (&mut loser, "@a")] {
        let ends = [(old, "!present", None), (old, RENAMED_TO, Some("x"))];
        let begins = [("@x", "!present", Some("1")), ("@x", RENAMED_FROM, Some(&old[1..]))];
        lone.receive(&other.write(&[ends, begins].concat()));
    }
    assert_eq!(lone.value("n1", "groups"), Some("a,old"));
}

#[test]
fn a_node_follows_a_group_that_is_renamed_or_removed_at_the_same_moment() {
    let renamed = [("@a", "!present", None), ("@a", RENAMED_TO, Some("z")), ("@z", "!present", Some("1"))];
    let removed = [("@a", "!present", None), ("@a", MOVED, Some("9"))];
    for (lines, at_once, groups) in [(&renamed[..], "z,old", "z,old"), (&removed, "a,old", "old")] {
        let mut lone = prepared();
        let mut other = Other::of(&mut lone, true);
        lone.set("n1", "groups,=a");
        lone.finish_saves();
        lone.receive(&other.write(lines));
        assert_eq!(lone.value("n1", "groups"), Some(at_once), "whoever removes a group takes its nodes out first");
        lone.nodes_in_the_end();
        assert_eq!(lone.value("n1", "groups"), Some(groups));
    }
}

#[test]
fn one_of_two_new_names_stays() {
    for (is_visible, name) in [(true, "db1"), (false, "web1")] {
        let mut lone = prepared();
        let mut other = Other::of(&mut lone, is_visible);
        lone.rename("n1", "web1");
        lone.receive(&other.write(&[
            ("n1", "!present", None),
            ("n1", "groups", None),
            ("n1", "location.room", None),
            ("n1", RENAMED_TO, Some("db1")),
            ("db1", "!present", Some("1")),
            ("db1", RENAMED_FROM, Some("n1")),
        ]));
        assert!(lone.value(name, "!present").is_some(), "{name}");
        // The other member removes the name that it gave.
        assert_eq!(lone.value("web1", "!present").is_some(), !is_visible);
    }
}

#[test]
fn one_of_two_nodes_with_the_same_new_name_gets_its_old_one_back() {
    [false, true].into_iter().for_each(two_nodes_get_one_name);
}

fn two_nodes_get_one_name(has_stopped: bool) {
    let mut lone = prepared();
    lone.define("n2");
    lone.finish_saves();
    let mut other = Other::of(&mut lone, true);
    lone.set("n1", "custom.only=1");
    lone.rename("n1", "web");
    let mut lone = if has_stopped { lone.restarted() } else { lone };
    lone.receive(&other.write(&[
        ("n2", "!present", None),
        ("n2", "location.room", None),
        ("n2", RENAMED_TO, Some("web")),
        ("web", "!present", Some("1")),
        ("web", "location.room", Some("b")),
        ("web", "groups", Some("b")),
        ("web", RENAMED_FROM, Some("n2")),
        ("web", FORMERLY, Some("")),
    ]));
    assert_eq!(lone.value("n1", "!present").is_none(), has_stopped, "its own member does it at once");
    if has_stopped {
        lone.set("web", "groups,=a");
        let is_refused = |refused: &collective_api::Refused| refused.error.code == ErrorCode::TryAgain;
        assert!(matches!(lone.replies.last(), Some(Response::Error(refused)) if is_refused(refused)));
    }
    assert_eq!(lone.nodes_in_the_end(), ["n1", "web"]);
    let values = |name| ["location.room", "custom.only", "groups"].map(|attribute| lone.value(name, attribute));
    assert_eq!(values("web"), [Some("b"), None, Some("b")]);
    assert_eq!(values("n1"), [Some("a"), Some("1"), Some("old")]);
    assert!(lone.stored("n1", RENAMED_TO).is_empty(), "what is written to it from now on is for itself");
}

#[test]
fn fencing_tokens_rise_when_two_members_rename_at_the_same_moment() {
    // Both rename one node, and the other member's name stays.
    let mut lone = prepared();
    lone.record("n1", "m1 auto 0.1.5");
    let mut other = Other::of(&mut lone, true);
    lone.rename("n1", "web1");
    lone.record("web1", "m1 auto 0.1.9");
    lone.receive(&other.write(&[
        ("n1", "!present", None),
        ("n1", RENAMED_TO, Some("db1")),
        ("db1", "!manager", Some("m1 auto 0.1.6")),
        ("db1", "!present", Some("1")),
        ("db1", RENAMED_FROM, Some("n1")),
    ]));
    assert_eq!(lone.value("web1", "!present"), None);
    assert_eq!(["web1", "db1"].map(|name| lone.highest_record(name)), ["m1 auto 0.1.9"; 2]);

    // They give one name to two nodes, and one of these gets its old name back.
    let mut lone = prepared();
    lone.define("n2");
    lone.finish_saves();
    lone.record("n1", "m1 auto 0.1.5");
    let mut other = Other::of(&mut lone, true);
    lone.rename("n1", "web");
    lone.record("web", "m2 auto 0.1.9");
    lone.receive(&other.write(&[
        ("n2", "!present", None),
        ("n2", RENAMED_TO, Some("web")),
        ("web", "!manager", Some("m3 auto 0.1.2")),
        ("web", "!present", Some("1")),
        ("web", RENAMED_FROM, Some("n2")),
        ("web", FORMERLY, Some("")),
    ]));
    assert!(lone.value("n1", "!present").is_some());
    assert_eq!(lone.highest_record("n1"), "m1 auto 0.1.9");
}

#[test]
fn a_group_follows_a_node_that_is_renamed_at_the_same_moment() {
    let mut lone = prepared();
    let mut other = Other::of(&mut lone, true);
    lone.set("n1", "groups,=a");
    lone.finish_saves();
    lone.receive(&other.write(&[
        ("n1", "!present", None),
        ("n1", "groups", None),
        ("n1", RENAMED_TO, Some("web")),
        ("web", "!present", Some("1")),
        ("web", "groups", Some("old")),
        ("web", RENAMED_FROM, Some("n1")),
    ]));
    assert_eq!(lone.value("web", "groups"), Some("a,old"));
}

#[test]
fn a_value_follows_a_node_that_was_renamed_at_the_same_moment() {
    let renaming = [
        ("n1", "!present", None),
        ("n1", "groups", None),
        ("n1", "location.room", None),
        ("n1", RENAMED_TO, Some("web1")),
        ("web1", "!present", Some("1")),
        ("web1", "groups", Some("old")),
        ("web1", "location.room", Some("a")),
        ("web1", RENAMED_FROM, Some("n1")),
    ];
    for is_reversed in [false, true] {
        let mut lone = prepared();
        let mut other = Other::of(&mut lone, true);
        lone.set("n1", "custom.x=1");
        lone.finish_saves();
        let mut changes = other.write(&renaming);
        assert_eq!(changes.len(), 2, "each name has its own document");
        if is_reversed {
            changes.reverse();
        }
        lone.receive(&changes);
        assert_eq!((lone.value("web1", "custom.x"), lone.value("n1", "custom.x")), (Some("1"), None));
    }
}

#[test]
fn who_sets_a_value_is_told_that_it_went_to_a_new_name() {
    let mut lone = prepared();
    let mut other = Other::of(&mut lone, true);
    lone.replies.clear();
    lone.set("n1", "custom.x=1");
    let renaming = [
        ("n1", "!present", None),
        ("n1", RENAMED_TO, Some("web1")),
        ("web1", "!present", Some("1")),
        ("web1", RENAMED_FROM, Some("n1")),
    ];
    for NewChange { id, bytes, .. } in other.write(&renaming) {
        lone.core.data.documents.receive(id.shard, id.generation, &bytes, &|_| true, false).expect("valid");
        lone.core.data.on_received_durable(&mut lone.core.cx, &[id]);
    }
    lone.finish_saves();
    let [Response::Done(done)] = &lone.replies[..] else { panic!("{:?}", lone.replies) };
    assert_eq!(done.notes, ["node n1 is node web1 now: renamed by another member at the same moment"]);
    assert_eq!((lone.value("web1", "custom.x"), lone.value("n1", "custom.x")), (Some("1"), None));
}

#[test]
fn concurrent_values_of_a_group_are_listed() {
    let mut lone = prepared();
    let mut other = Other::of(&mut lone, true);
    let request = Request::SetAttributes {
        target: Target::Group(GroupName::new("a").expect("a name")),
        assignments: vec!["custom.x=1".to_owned()],
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: false,
    };
    lone.handle(Event::Request {
        id: RequestId(5),
        request,
        requester: None,
        within_ms: 10_000,
        entropy: Box::new([0; 40]),
    });
    lone.finish_saves();
    lone.receive(&other.write(&[("@a", "custom.x", Some("2"))]));
    let request = Request::Conflicts { nodes: None, groups: true, stale: false };
    let moment = lone.core.parts().moment_for(&request, Now { boot: lone.now, wall: WallTime(0) }).expect("a question");
    let Response::Conflicts(found) = moment.answer(&request) else { panic!("no conflicts") };
    let [conflict] = &found.conflicts[..] else { panic!("{found:?}") };
    assert_eq!((&*conflict.node, conflict.values.len()), ("@a", 2));
}
