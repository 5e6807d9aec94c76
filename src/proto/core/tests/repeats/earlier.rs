//! Edits of a list beside a member that notes none.

use super::*;
use crate::proto::facts::Facts;

/// Returns the groups of a node after it joined `a` here, while a member of that release replaced `old` by `b`.
fn beside(software: &str, is_visible: bool) -> Vec<String> {
    let (id, peer) = (MemberId([if is_visible { 0xff } else { 0 }; 16]), Fingerprint([2; 32]));
    let name = MemberName::new("mgt2").expect("a valid name");
    let member = Member { id, name, role: Role::Nonvoting, learner: false, fingerprints: vec![peer] };
    let add = Change::Add { member, invite: InviteId([1; 8]), expires: WallTime(u64::MAX), uses_max: 1 };
    let mut lone = prepared();
    lone.core.adopt(lone.core.roster().next(&add, WallTime(1_000_000)).expect("it may join"));
    lone.handle(Event::Gossip { peer, facts: Facts { software: software.to_owned(), ..Facts::default() } });
    let mut other = Other::of(&mut lone, is_visible);
    lone.set("n1", "groups,=a");
    lone.finish_saves();
    let entity = Entity::Node(NodeName::new("n1").expect("a name"));
    let put = Put { entity, attribute: "groups".into(), value: Some("b".to_owned()) };
    lone.receive(&other.documents.write(&[put], other.actor, WallTime(1_000_000)).expect("writable").changes);
    merged_groups(&mut lone, "n1")
}

#[test]
fn a_group_that_a_member_of_an_earlier_release_left_stays_left() {
    for is_visible in [true, false] {
        assert_eq!(beside("0.2.0", is_visible), ["a", "b"]);
        assert_eq!(beside("0.3.0", is_visible), ["a", "b", "old"], "it would have noted that it left");
    }
}
