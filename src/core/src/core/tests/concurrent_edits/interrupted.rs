//! Tests of renames that a member's crash interrupted.

use collective_db::NAME_FLAG;

use super::*;

fn rename_group(lone: &mut Lone, from: &str, to: &str) -> Option<Response> {
    let name = |name: &str| GroupName::new(name).expect("a name");
    let request = Request::RenameGroup { group: name(from), to: name(to) };
    lone.replies.clear();
    let (id, entropy) = (RequestId(5), Box::new([0; 40]));
    lone.handle(Event::Request { id, request, requester: None, within_ms: 10_000, entropy });
    lone.finish_saves();
    lone.replies.pop()
}

#[test]
fn nodes_that_were_moved_already_stay_in_their_group_whichever_group_gets_the_new_name() {
    for (renamed, group) in [("old", "new"), ("a", "old")] {
        let mut lone = prepared();
        let mut other = Other::of(&mut lone, true);
        lone.receive(&other.write(&[("n1", "groups", Some("new"))]));
        assert!(matches!(rename_group(&mut lone, renamed, "new"), Some(Response::Done(_))));
        assert_eq!(merged_groups(&mut lone, "n1"), [group]);
    }
}

#[test]
fn the_names_in_the_flag_of_a_member_that_is_away_are_kept_for_it_and_others_are_not() {
    let (id, name) = (MemberId([0xff; 16]), MemberName::new("mgt2").expect("a valid name"));
    let member = Member { id, name, role: Role::Nonvoting, learner: false, fingerprints: vec![Fingerprint([2; 32])] };
    let add = Change::Add { member, invite: InviteId([1; 8]), expires: WallTime(u64::MAX), uses_max: 1 };
    let mut lone = prepared();
    lone.core.adopt(lone.core.parts().roster().next(&add, WallTime(1_000_000)).expect("it may join"));
    let mut other = Other::of(&mut lone, true);
    let mut flag = |lone: &mut Lone, value: Option<&str>| {
        let put = Put::setting(format!("{NAME_FLAG}{id}"), value.map(str::to_owned));
        lone.receive(&other.documents.write(&[put], other.actor, WallTime(1)).expect("writable").changes);
    };
    flag(&mut lone, Some("1 old new"));
    let mut mover = Other::of(&mut lone, false);
    lone.receive(&mover.write(&[("n1", "groups", Some("new"))]));
    for _ in 0..100 {
        lone.wake_after(Duration::from_millis(300));
        lone.finish_saves();
    }

    assert_eq!(lone.value("n1", "groups"), Some("old"), "the leader brings it back to the group that is there");
    for (from, to) in [("a", "new"), ("old", "older")] {
        let Some(Response::Error(refused)) = rename_group(&mut lone, from, to) else { panic!("{from} was renamed") };
        assert_eq!(refused.error.code, ErrorCode::TryAgain);
        assert!(refused.error.message.starts_with("mgt2 has not finished renaming old to new"), "{refused:?}");
    }
    assert!(matches!(rename_group(&mut lone, "b", "c"), Some(Response::Done(_))));
    flag(&mut lone, None);
    assert!(matches!(rename_group(&mut lone, "a", "new"), Some(Response::Done(_))));
}

#[test]
fn a_member_that_starts_with_its_flag_up_brings_the_nodes_back_before_it_lowers_it() {
    let mut lone = prepared();
    let mut before = Other::of(&mut lone, true);
    let flag = format!("{NAME_FLAG}{}", lone.core.parts().id());
    let raised = [Put::setting(flag.as_str(), Some("1 old new".to_owned()))];
    let mut changes = before.documents.write(&raised, before.actor, WallTime(1)).expect("writable").changes;
    changes.extend(before.write(&[("n1", "groups", Some("new"))]));
    changes.iter().for_each(|change| drop(before.documents.durable(&change.id)));

    let mut lone = Lone::start_with(roster_of_one(), before.documents, 2);
    assert_eq!(merged_groups(&mut lone, "n1"), ["old"]);
    assert_eq!(lone.core.parts().documents().get(&Entity::Settings, &flag), None);
}
