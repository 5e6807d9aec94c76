//! Tests of members that concurrently edit and merge one group list.

use collective_types::name::NodeName;
use collective_types::time::WallTime;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::super::{Documents, NewChange, PRESENT};
use super::*;

fn node() -> Entity {
    Entity::Node(NodeName::new("n1").expect("a name"))
}

fn put(attribute: &str, value: &str) -> Put {
    Put { entity: node(), attribute: attribute.into(), value: Some(value.to_owned()).filter(|it| !it.is_empty()) }
}

/// Members, each with its documents and the changes in them.
struct Members(Vec<(Documents, Vec<NewChange>)>);

impl Members {
    /// Returns members that all have one list.
    fn with(count: usize, list: &str) -> Self {
        let mut members = Self(vec![(Documents::new(), Vec::new()); count]);
        members.write(0, &[put(PRESENT, "1"), put(GROUPS, list)]);
        members.exchange();
        members
    }

    fn write(&mut self, at: usize, puts: &[Put]) {
        let (documents, all) = &mut self.0[at];
        for change in documents.write(puts, Actor([at as u8 + 1; 16]), WallTime(0)).expect("writable").changes {
            documents.durable(&change.id);
            all.push(change);
        }
    }

    fn shown(&self, at: usize) -> String {
        self.0[at].0.get(&node(), GROUPS).unwrap_or_default().to_owned()
    }

    fn list(&self, at: usize) -> List {
        self.0[at].0.ahead().list(&node())
    }

    /// Changes the list that a member shows.
    fn edit(&mut self, at: usize, after: &str) {
        self.write(at, &self.list(at).edit(&node(), &self.shown(at), after));
    }

    /// Merges the list. Returns whether there was anything to merge.
    fn merge(&mut self, at: usize) -> bool {
        let is_needed = !self.list(at).authors.is_empty();
        self.edit(at, &self.shown(at));
        is_needed
    }

    fn send(&mut self, from: usize, to: usize) {
        for change in self.0[from].1.clone() {
            let (documents, all) = &mut self.0[to];
            if !documents.is_applied(&change.id) {
                documents
                    .receive(change.id.shard, change.id.generation, &change.bytes, &|_| true, true)
                    .expect("sound");
                documents.durable(&change.id);
                all.push(change);
            }
        }
    }

    fn exchange(&mut self) {
        (1..self.0.len()).for_each(|at| self.send(at, 0));
        (1..self.0.len()).for_each(|at| self.send(0, at));
    }

    /// Lets all merge at the same moment, once. Returns the groups that all show then, sorted.
    fn settle(&mut self) -> String {
        self.exchange();
        (0..self.0.len()).for_each(|at| _ = self.merge(at));
        self.exchange();
        assert!((0..self.0.len()).all(|at| !self.merge(at) && self.shown(at) == self.shown(0)));
        items(&self.shown(0)).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(",")
    }
}

#[test]
fn what_each_member_added_and_removed_counts() {
    for (base, one, other, together) in [
        ("old", "a,old", "b,old", "a,b,old"),
        ("old", "a,old", "", "a"),
        ("old", "", "a,old", "a"),
        ("old,x", "x", "old", ""),
        ("old", "a,old", "a", "a"),
        ("old", "a", "b", "a,b"),
    ] {
        let mut members = Members::with(3, base);
        members.edit(0, one);
        members.edit(1, other);
        assert_eq!(members.settle(), together, "{base}: {one} and {other}");
    }
}

#[test]
fn merged_groups_have_an_order_that_the_edits_would_give_one_after_the_other() {
    for (base, one, other, orders) in [
        ("base", "a,base", "b,base", &["a,b,base", "b,a,base"][..]),
        ("x,base", "a,x,base", "y,base", &["a,y,base"]),
        ("top,x", "a,top,x", "top,y", &["a,top,y"]),
        ("b,base", "a,b,base", "base", &["a,base"]),
    ] {
        for (one, other) in [(one, other), (other, one)] {
            let mut members = Members::with(2, base);
            members.edit(0, one);
            members.edit(1, other);
            members.settle();
            assert!(orders.contains(&&*members.shown(0)), "{one} beside {other}: {}", members.shown(0));

            // The second one was planned before the first arrived.
            let mut members = Members::with(1, base);
            members.edit(0, one);
            members.write(0, &members.list(0).edit(&node(), base, other));
            assert!(orders.contains(&&*members.shown(0)), "{one}, then {other}: {}", members.shown(0));
        }
    }
}

#[test]
fn a_group_that_was_left_may_be_joined_again_while_others_merge() {
    let mut members = Members::with(2, "g7");
    members.edit(0, "");
    members.edit(1, "g8,g7");
    members.exchange();
    members.merge(0);
    members.merge(1);
    members.edit(1, "g7,g8");
    assert_eq!(members.settle(), "g7,g8");
}

#[test]
fn an_edit_that_comes_late_brings_no_group_back_whatever_was_forgotten() {
    let mut members = Members::with(2, "old,gone");
    members.edit(1, "late,old,gone");
    for round in 0..100 {
        members.edit(0, if round % 2 == 0 { "old" } else { "new,old" });
        members.0[0].0.take_snapshot(node().shard());
    }
    members.send(1, 0);
    assert!(members.merge(0) && are_same_groups(&members.shown(0), "late,new,old"), "{}", members.shown(0));
}

#[test]
fn an_edit_keeps_what_others_did_since_it_was_planned() {
    let mut members = Members::with(1, "a,b,c");
    members.edit(0, "x,a,c");
    let puts = members.list(0).edit(&node(), "a,b,c", "y,a,b");
    assert_eq!(puts, [put(GROUPS, "y,a,x"), put(EDITS, "2,2 -c,2 +y,1 -b,1 +x")]);
}

#[test]
fn what_a_member_of_the_previous_release_writes_afterwards_counts() {
    let mut members = Members::with(3, "old");
    members.edit(0, "a");
    members.edit(1, "b,old");
    assert_eq!(members.settle(), "a,b");
    members.write(2, &[put(GROUPS, "old,b")]);
    assert_eq!(members.settle(), "b,old");
    members.edit(0, "c,old,b");
    members.edit(1, "d,old,b");
    assert_eq!(members.settle(), "b,c,d,old");
}

#[test]
fn only_the_last_edits_are_kept() {
    let mut members = Members::with(1, "job0");
    (1..200).for_each(|number| members.edit(0, &format!("job{number}")));
    assert_eq!(members.list(0).edits.len(), GROUPS_KEPT);
}

#[test]
fn each_group_ends_as_its_last_edit_left_it_however_members_lag_and_merge() {
    for seed in 0..200 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut below = |end: usize| rng.next_u32() as usize % end;
        let mut members = Members::with(5, "g0,g1,g2");
        // Each member has a group of its own, so the last edit of each is known.
        let mut is_in = [true, true, true, false, false];
        for _ in 0..40 {
            let at = below(5);
            match below(4) {
                0 => {
                    members.merge(at);
                    let (shown, own) = (members.shown(at), format!("g{at}"));
                    let mut groups: Vec<_> = items(&shown).filter(|group| *group != own).collect();
                    is_in[at] = !is_in[at];
                    groups.extend(is_in[at].then_some(&*own));
                    members.edit(at, &groups.join(","));
                }
                1 => _ = members.merge(at),
                _ => members.send(below(5), at),
            }
        }
        let expected: Vec<_> = (0..5).filter(|at| is_in[*at]).map(|at| format!("g{at}")).collect();
        assert_eq!(members.settle(), expected.join(","), "seed {seed}");
    }
}
