//! Tests that nodes keep their candidate managers across roster changes.

use collective_api::call;
use collective_planner::placement::coverage::Allowed;

use super::*;

#[test]
fn candidate_sets_stay_complete_during_reelection() {
    let mut lone = Lone::start();
    let settle = |lone: &mut Lone| {
        while lone.finish_save() || lone.core.ownership.is_behind() {
            lone.wake_after(Duration::from_millis(1));
        }
    };
    lone.define("n[1-3000]");
    settle(&mut lone);
    lone.set("n3000", "collective.managercandidates=mgt1");
    settle(&mut lone);
    let choices = |lone: &Lone| lone.core.ownership.choices().into_iter().cloned().collect::<Vec<Allowed>>();
    let before = choices(&lone);
    assert_eq!(before, [Allowed::Members(vec![lone.core.cx.me]), Allowed::NotYet]);

    let roster = lone.core.view().roster().version;
    lone.handle(Event::Rotate { id: RequestId(7), fingerprint: Fingerprint([2; 32]) });
    while lone.core.view().roster().version == roster {
        assert!(lone.finish_save(), "a roster with the new key is stored");
    }
    assert!(lone.core.ownership.cover().is_none_or(|cover| cover.nodes() < 3_000), "the last node is still to come");
    assert_eq!(choices(&lone), before);

    lone.set("n3000", "collective.managercandidates=");
    settle(&mut lone);
    assert_eq!(choices(&lone), [Allowed::NotYet, Allowed::Parked]);
}

#[test]
fn a_renamed_member_uses_its_new_name_and_keeps_its_nodes() {
    let mut lone = Lone::start();
    lone.define("n1");
    lone.set("n1", "collective.managercandidates=mgt1");
    lone.finish_saves();
    let [member, to] = ["mgt1", "head"].map(|name| MemberName::new(name).expect("a name"));
    lone.request(Request::RenameMember(call::RenameMember { member, to: to.clone() }));
    lone.pass_seconds(1);
    assert_eq!(lone.core.cx.name, Some(to));
    let n1 = Entity::Node(NodeName::new("n1").expect("a name"));
    assert_eq!(lone.core.view().documents().get(&n1, "collective.managercandidates"), Some("head"));
    assert_eq!(lone.core.view().acting().count(), 1);
}
