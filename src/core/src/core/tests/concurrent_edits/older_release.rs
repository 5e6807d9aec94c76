//! Tests of concurrent group list edits when the other member runs an older release, which records no edit metadata.

use collective_protocols::facts::Facts;

use super::*;

/// Returns a member on which a node joined `a`, while a member of that release replaced `old` by `b`.
fn beside(software: &str, is_visible: bool) -> Lone {
    let (id, peer) = (MemberId([if is_visible { 0xff } else { 0 }; 16]), Fingerprint([2; 32]));
    let name = MemberName::new("mgt2").expect("a valid name");
    let member = Member { id, name, role: Role::Nonvoting, learner: false, fingerprints: vec![peer] };
    let add = Change::Add { member, invite: InviteId([1; 8]), expires: WallTime(u64::MAX), uses_max: 1 };
    let mut lone = prepared();
    lone.core.adopt(lone.core.parts().roster().next(&add, WallTime(1_000_000)).expect("it may join"));
    lone.handle(Event::Gossip { peer, facts: Facts { software: software.to_owned(), ..Facts::default() } });
    let mut other = Other::of(&mut lone, is_visible);
    lone.set("n1", "groups,=a");
    lone.finish_saves();
    let entity = Entity::Node(NodeName::new("n1").expect("a name"));
    // The list that comes later in its change is the visible one, and the note of the edit here comes first.
    let attributes = if is_visible { &["custom.a", "custom.b", "groups"][..] } else { &["groups"] };
    let put = |name: &&str| Put { entity: entity.clone(), attribute: (*name).into(), value: Some("b".to_owned()) };
    let puts: Vec<_> = attributes.iter().map(put).collect();
    lone.receive(&other.documents.write(&puts, other.actor, WallTime(1_000_000)).expect("writable").changes);
    lone
}

#[test]
fn a_group_that_a_member_of_an_earlier_release_left_stays_left() {
    assert_eq!(merged_groups(&mut beside("0.2.0", true), "n1"), ["a", "b"]);
    assert_eq!(merged_groups(&mut beside("0.3.0", true), "n1"), ["a", "b", "old"], "it would have noted that it left");
}

#[test]
fn a_hidden_list_of_an_earlier_release_is_left_to_its_author_for_a_while() {
    let mut lone = beside("0.2.0", false);
    assert_eq!(lone.stored("n1", "groups"), ["a,old", "b"]);
    assert_eq!(merged_groups(&mut lone, "n1"), ["a", "b", "old"]);
}
