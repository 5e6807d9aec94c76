//! Tests that the candidate managers of all nodes stay known while elections are repeated after a roster change.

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
