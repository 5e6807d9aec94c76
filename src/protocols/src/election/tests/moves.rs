//! Tests of where a node that has a manager may move. By score, n1 prefers mgt2, then mgt1, then mgt3.

use super::*;

fn held_by_mgt3(node: &NodeName) -> ElectionInput<'_> {
    ElectionInput { candidates: Some("mgt[1-3]"), policy: Policy::Spread, holder: held_by(3), ..contest(node) }
}

#[test]
fn a_node_may_be_handed_only_to_a_member_with_which_it_would_stay() {
    let n1 = node("n1");
    let spread = held_by_mgt3(&n1);
    for (input, members, expected) in [
        (spread, "1234", &["mgt1", "mgt2", "mgt3"][..]),
        (spread, "1d2-34", &["mgt3"]),
        (spread, "1-2-3-4", &[]),
        (ElectionInput { policy: Policy::Ordered, ..spread }, "1234", &["mgt1"]),
        (ElectionInput { pinned: Some("mgt4"), ..spread }, "1234", &["mgt4"]),
        (ElectionInput { fail_back: FailBack::Prefer, ..spread }, "1234", &["mgt2"]),
    ] {
        let result = run(&input, members);
        let allowed = ["mgt1", "mgt2", "mgt3", "mgt4"].into_iter().filter(|member| result.may_be_with(&name(member)));
        assert_eq!(Vec::from_iter(allowed), expected, "{members} {input:?}");
    }
}

#[test]
fn failback_skips_draining_members_and_only_balancing_skips_unavailable_ones() {
    let n1 = node("n1");
    for (fail_back, members, expected) in [
        ("prefer", "1d23", Some("mgt2")),
        ("prefer", "1-23", None),
        ("balance", "1-23", Some("mgt2")),
        ("balance", "1-2-3", None),
    ] {
        let fail_back = FailBack::from_attribute(fail_back);
        let input = ElectionInput { policy: Policy::Ordered, fail_back, ..held_by_mgt3(&n1) };
        assert_eq!(run(&input, members).fail_back_to, expected.map(name), "{fail_back:?} {members}");
    }
}

#[test]
fn a_node_that_joins_a_shared_bmc_moves_to_the_first_candidate() {
    let n1 = node("n1");
    for (grouping, holder, desired, reason) in [
        (Grouping::Together, 3, "mgt3", Reason::Holds),
        (Grouping::Joining, 3, "mgt2", Reason::First),
        (Grouping::Joining, 2, "mgt2", Reason::Holds),
    ] {
        let input = ElectionInput { holder: held_by(holder), ..held_by_mgt3(&n1) };
        let result = elect_as(&input, &electorate("123"), &mut Expressions::default(), grouping);
        assert_eq!((result.desired, result.reason), (Some(name(desired)), reason));
        assert_eq!(result.home, Some(Home::One(name("mgt2"))), "balancing must not separate the nodes");
    }
}

#[test]
fn a_substitute_keeps_a_pinned_node_only_while_it_is_a_candidate() {
    let n1 = node("n1");
    let failed_over = ElectionInput { pinned: Some("mgt1"), despite: Some("mgt1"), ..held_by_mgt3(&n1) };
    assert_eq!(run(&failed_over, "123").desired, Some(name("mgt3")));
    assert_eq!(run(&ElectionInput { holder: held_by(1), ..failed_over }, "123").reason, Reason::Pinned);
    let unlisted = ElectionInput { candidates: Some("mgt[1-2]"), ..failed_over };
    assert_eq!(run(&unlisted, "123").desired, Some(name("mgt1")));
    assert_eq!(run(&unlisted, "1-23").desired, Some(name("mgt2")));
}

#[test]
fn only_a_holder_that_is_elected_again_claims_without_a_delay() {
    let n1 = node("n1");
    let held = held_by_mgt3(&n1);
    for (input, members, position) in [
        (held, "123", 0),
        (ElectionInput { holder: None, ..held }, "1-2-3", 2),
        (ElectionInput { pinned: Some("mgt1"), ..held }, "123", 2),
    ] {
        assert_eq!(run(&input, members).position(&name("mgt3")), Some(position), "{members} {input:?}");
    }
}

#[test]
fn the_return_of_a_member_concerns_no_node_that_is_where_it_belongs() {
    let n1 = node("n1");
    let held = held_by_mgt3(&n1);
    for (input, may_change) in [
        (held, false),
        (ElectionInput { pinned: Some("mgt3"), ..held }, false),
        (ElectionInput { pinned: Some("mgt2"), ..held }, true),
        (ElectionInput { policy: Policy::Ordered, ..held }, true),
    ] {
        assert_eq!(run(&input, "1-23").may_change_by_a_return(), may_change, "{input:?}");
    }
}

#[test]
fn only_available_and_fit_candidates_get_more_nodes() {
    let members = BTreeMap::from([(MemberId([2; 16]), Fitness::BackingOff)]);
    let impairments = Arc::new(Impairments { members, ..Impairments::default() });
    let mut electorate = electorate("123d4w5-6").with_impairments(impairments);
    electorate.set_available(MemberId([1; 16]), false);
    electorate.set_available(MemberId([5; 16]), true);
    assert_eq!(Vec::from_iter(electorate.available().map(MemberName::as_str)), ["mgt2", "mgt5", "mgt6"]);
    assert_eq!(Expressions::default().available("mgt[1-5]", &electorate), [name("mgt5")]);
}
