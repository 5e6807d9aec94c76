//! Tests of the manager election: its rules, rankings and failback.

mod moves;

use super::*;

const CLUSTER: ClusterId =
    ClusterId([0x00, 0x11, 0x22, 0x33, 0x44, 0x55, 0x66, 0x77, 0x88, 0x99, 0xaa, 0xbb, 0xcc, 0xdd, 0xee, 0xff]);

/// Makes members from a text. Each digit `1` to `9` is a voter, and a letter changes the member before it: `-`
/// unavailable, `d` draining, `w` witness, `n` nonvoting.
fn electorate(text: &str) -> Candidates {
    let mut candidates: Vec<(MemberName, Candidate)> = Vec::new();
    for letter in text.chars() {
        if let Some(number) = letter.to_digit(10) {
            let id = MemberId([u8::try_from(number).expect("a digit"); 16]);
            let candidate = Candidate { id, role: Role::Voter, draining: false, available: true };
            candidates.push((name(&format!("mgt{number}")), candidate));
        } else {
            let (_, candidate) = candidates.last_mut().expect("a member before its letter");
            match letter {
                '-' => candidate.available = false,
                'd' => candidate.draining = true,
                'w' => candidate.role = Role::Witness,
                'n' => candidate.role = Role::Nonvoting,
                other => panic!("no such letter: {other}"),
            }
        }
    }
    candidates.into_iter().collect()
}

fn name(text: &str) -> MemberName {
    MemberName::new(text).expect("a name")
}

fn node(text: &str) -> NodeName {
    NodeName::new(text).expect("a name")
}

fn contest(node: &NodeName) -> ElectionInput<'_> {
    ElectionInput {
        cluster: CLUSTER,
        node,
        pinned: None,
        candidates: None,
        policy: Policy::Ordered,
        fail_back: FailBack::None,
        holder: None,
        despite: None,
    }
}

fn run(contest: &ElectionInput<'_>, members: &str) -> ElectionResult {
    elect(contest, &electorate(members), &mut Expressions::default())
}

fn held_by(number: u8) -> Option<MemberId> {
    Some(MemberId([number; 16]))
}

#[test]
fn the_election_follows_its_table() {
    // members | pinned | candidates | holder | desired | reason
    const TABLE: &str = "
        123    |      |             |   |      | neither collective.manager nor collective.managercandidates is set
        123    |      |             | 1 |      | neither collective.manager nor collective.managercandidates is set
        123    | mgt2 |             |   | mgt2 | it is set in collective.manager
        123    | mgt2 |             | 1 | mgt2 | it is set in collective.manager
        12-3   | mgt2 |             |   |      | collective.manager=mgt2: not available; no failover candidates are set
        12-3   | mgt2 |             | 2 |      | collective.manager=mgt2: not available; no failover candidates are set
        12-3   | mgt2 |             | 1 | mgt1 | it is the current manager; collective.manager=mgt2 is pending: \
                                                 not available
        12w3   | mgt2 |             |   |      | collective.manager=mgt2: witnesses do not manage nodes; no \
                                                 failover candidates are set
        123    | mgt9 |             |   |      | collective.manager=mgt9: not a member; no failover candidates are set
        123    | mgt9 | mgt2        |   | mgt2 | it is the first candidate
        123    |      | mgt[2-3]    |   | mgt2 | it is the first candidate
        12-3   |      | mgt[2-3]    |   | mgt3 | it is the first available candidate
        12n3   |      | mgt[2-3]    |   | mgt2 | it is the first candidate
        12w3   |      | mgt[2-3]    |   | mgt3 | it is the first available candidate
        12d3   |      | mgt[2-3]    |   | mgt3 | it is the first available candidate
        12-3-  |      | mgt[2-3]    |   |      | no candidate is available
        123    |      | mgt[2-3]    | 3 | mgt3 | it is the current manager
        123-   |      | mgt[2-3]    | 3 | mgt2 | it is the first candidate
        123d   |      | mgt[2-3]    | 3 | mgt2 | it is the first candidate
        123    |      | mgt[2-3]    | 1 | mgt2 | it is the first candidate
        12-3-  |      | mgt[2-3]    | 1 |      | no candidate is available
        123    | mgt1 | mgt[2-3]    | 3 | mgt1 | it is set in collective.manager
        1-23   | mgt1 | mgt[2-3]    |   | mgt2 | it is a substitute; collective.manager=mgt1 is pending: not available
        1-23   | mgt1 | mgt[2-3]    | 3 | mgt3 | it is the current manager; collective.manager=mgt1 is pending: \
                                                 not available
        1d23   | mgt1 | mgt[1-3]    | 1 | mgt2 | it is a substitute; collective.manager=mgt1 is pending: draining
        123    |      | mgt[9,7],x  |   |      | no candidate is available
        123    |      | mgt9,mgt3,x |   | mgt3 | it is the first candidate
        123    |      | mgt[        |   |      | collective.managercandidates is invalid: unclosed bracket
        123    |      | mgt[        | 2 | mgt2 | it is the current manager
        123    | mgt1 | mgt[        |   | mgt1 | it is set in collective.manager
    ";
    for row in TABLE.lines().filter(|row| row.contains('|')) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [members, pinned, candidates, holder, desired, reason] = cells[..] else { panic!("a bad row: {row}") };
        let n1 = node("n1");
        let contest = ElectionInput {
            pinned: Some(pinned),
            candidates: Some(candidates),
            holder: holder.parse().ok().and_then(held_by),
            ..contest(&n1)
        };

        let verdict = run(&contest, members);

        let found = verdict.desired.as_ref().map_or("", MemberName::as_str);
        assert_eq!((found, verdict.reason.to_string().as_str()), (desired, reason), "{row}");
    }
}

/// Runs `check` with contests of all kinds among the members of `members`.
fn for_each_contest(check: impl Fn(ElectionInput<'_>)) {
    let n1 = node("n1");
    let texts =
        [None, Some("mgt1"), Some("mgt[1-2]"), Some("mgt[1-3]"), Some("mgt3,mgt2"), Some("mgt2,x"), Some("mgt[")];
    for (pinned, despite) in [(None, None), (Some("mgt1"), None), (Some("mgt1"), Some("mgt1")), (Some("x"), None)] {
        for (candidates, holder) in texts.iter().flat_map(|text| (0..5).map(move |number| (*text, held_by(number)))) {
            for policy in [Policy::Spread, Policy::Ordered] {
                for fail_back in [FailBack::None, FailBack::Prefer, FailBack::Balance] {
                    check(ElectionInput { pinned, candidates, policy, fail_back, holder, despite, ..contest(&n1) });
                }
            }
        }
    }
}

#[test]
fn an_election_without_a_ranking_ends_like_one_with_it() {
    for members in ["123", "1-23", "12-3", "12d3", "123w", "1-2-3-"] {
        for_each_contest(|contest| {
            let all = run(&contest, members);
            let quick = elect_manager(&contest, &electorate(members), &mut Expressions::default());
            let comparable = ElectionResult { preferred: all.preferred.clone(), ranked: all.ranked.clone(), ..quick };
            assert_eq!(comparable, all, "{members} {contest:?}");
        });
    }
}

#[test]
fn a_change_of_availability_affects_only_the_elections_that_depend_on_it() {
    let outcome = |contest: &ElectionInput<'_>, members: &str| {
        let all = run(contest, members);
        let is_overruled = matches!(all.reason, Reason::HoldsAfterFailover(_));
        (all.desired, all.fail_back_to, all.home, is_overruled)
    };
    for (without, with) in [("1-23", "123"), ("12-3", "123"), ("123-", "123"), ("1-2-3", "12-3"), ("1-2-3-", "1-23-")] {
        let pairs = without.match_indices('-').map(|(at, _)| &without[at - 1..at]);
        let returned = pairs.filter(|number| !with.contains(&format!("{number}-"))).collect::<String>();
        let returned = name(&format!("mgt{returned}"));
        for_each_contest(|contest| {
            if outcome(&contest, without) != outcome(&contest, with) {
                assert!(run(&contest, without).may_change_by_a_return(), "{without} {with} {contest:?}");
                let before = run(&contest, with);
                let is_named =
                    before.desired.as_ref() == Some(&returned) || before.home == Some(Home::One(returned.clone()));
                assert!(is_named, "{with} {without} {contest:?}");
            }
        });
    }
}

#[test]
fn rendezvous_scores_match_the_documented_test_vectors() {
    for (node_name, member, expected) in [
        ("n1", "mgt1", 0x4039_c365_805b_6adf),
        ("n1", "mgt2", 0x7e27_40a7_2005_9283),
        ("n1", "mgt3", 0x37fd_e6b3_17c3_bf30),
        ("n2", "mgt1", 0x29a5_9781_7811_7476),
    ] {
        assert_eq!(score(CLUSTER, &node(node_name), &name(member)), expected, "{node_name} {member}");
    }
}

#[test]
fn spreading_ranks_by_score_and_moves_only_the_nodes_of_the_member_that_left() {
    let n1 = node("n1");
    let spread = ElectionInput { candidates: Some("mgt[1-3]"), policy: Policy::Spread, ..contest(&n1) };
    let order: Vec<_> = run(&spread, "123").ranked.into_iter().map(|ranked| ranked.member.to_string()).collect();
    assert_eq!(order, ["mgt2", "mgt1", "mgt3"]);

    let mut counts = BTreeMap::new();
    for number in 0..300 {
        let node = node(&format!("n{number}"));
        let contest = ElectionInput { node: &node, ..spread };
        let before = run(&contest, "123").desired.expect("a manager");
        let after = run(&contest, "12-3").desired.expect("a manager");
        assert!(before == name("mgt2") || before == after, "{node} moved from {before} to {after}");
        *counts.entry(before).or_insert(0) += 1;
    }
    assert!(counts.values().all(|count| (70..130).contains(count)), "{counts:?}");
}

#[test]
fn the_result_does_not_depend_on_the_order_of_candidates() {
    let n1 = node("n1");
    let one = ElectionInput { candidates: Some("mgt[1-3]"), policy: Policy::Spread, ..contest(&n1) };
    let other = ElectionInput { candidates: Some("mgt3,mgt1,mgt2,mgt1"), ..one };
    // The home repeats the text of the candidates.
    let outcome = |input| ElectionResult { home: None, ..run(input, "123") };
    assert_eq!(outcome(&one), outcome(&other));
}

#[test]
fn a_failover_is_undone_only_when_that_is_preferred() {
    let n1 = node("n1");
    let back = ElectionInput {
        pinned: Some("mgt1"),
        candidates: Some("mgt[1-3]"),
        holder: held_by(2),
        despite: Some("mgt1"),
        ..contest(&n1)
    };
    let kept = run(&back, "123");
    assert_eq!((kept.desired.clone(), kept.preferred.clone()), (Some(name("mgt2")), Some(name("mgt1"))));
    assert_eq!(kept.reason, Reason::HoldsAfterFailover(name("mgt1")));
    assert_eq!(kept.fail_back_to, None);
    assert_eq!(run(&back, "1-23").reason.to_string(), "it took over from mgt1 in a failover; mgt1: not available");

    let preferring = ElectionInput { fail_back: FailBack::Prefer, ..back };
    assert_eq!(run(&preferring, "123").fail_back_to, Some(name("mgt1")));
    assert_eq!(run(&preferring, "1-23").fail_back_to, None, "who is away gets nothing back");
    let settled = ElectionInput { holder: held_by(1), ..preferring };
    assert_eq!(run(&settled, "123").fail_back_to, None);

    let ordered_anew = ElectionInput { pinned: Some("mgt3"), ..back };
    assert_eq!(run(&ordered_anew, "123").desired, Some(name("mgt3")), "another pin is an order");
}

#[test]
fn unknown_names_are_reported_and_stop_nothing() {
    let n1 = node("n1");
    let contest = ElectionInput { pinned: Some("gone"), candidates: Some("x,mgt2,y[1-2]"), ..contest(&n1) };
    let verdict = run(&contest, "123");
    assert_eq!(verdict.unknown, ["gone", "x", "y1", "y2"]);
    assert_eq!(verdict.desired, Some(name("mgt2")));
}

#[test]
fn a_stored_list_beyond_the_limits_selects_no_member_but_leaves_the_node_with_its_holder() {
    let n1 = node("n1");
    let list = format!("mgt[1-3],-{}[1-99990]", "a".repeat(4_000));
    let unheld = ElectionInput { candidates: Some(&list), ..contest(&n1) };
    let verdict = run(&unheld, "123");
    assert!(verdict.desired.is_none() && matches!(verdict.reason, Reason::Unreadable(_)), "{verdict:?}");
    assert_eq!(run(&ElectionInput { holder: held_by(2), ..unheld }, "123").desired, Some(name("mgt2")));
}

#[test]
fn the_r10_claim_delay_counts_higher_ranked_candidates_except_the_last_holder() {
    let n1 = node("n1");
    let contest = ElectionInput { candidates: Some("mgt[1-5]"), holder: held_by(2), ..contest(&n1) };
    let verdict = run(&contest, "12-34w5");
    let position = |member| verdict.position(&name(member));
    // mgt1 comes first. mgt2 held the node, so nobody waits for it. mgt4 never manages.
    assert_eq!(position("mgt1"), Some(0));
    assert_eq!(position("mgt3"), Some(1));
    assert_eq!(position("mgt5"), Some(2));
    assert_eq!(position("mgt4"), None);
    assert_eq!(position("mgt9"), None);
    let pinned = ElectionInput { pinned: Some("mgt5"), ..contest };
    assert_eq!(run(&pinned, "12345").position(&name("mgt5")), Some(0));
    assert_eq!(run(&pinned, "12345").position(&name("mgt1")), Some(1));
}

#[test]
fn cached_expressions_are_cleared_when_the_members_change() {
    let n1 = node("n1");
    let contest = ElectionInput { candidates: Some("mgt[3-4]"), ..contest(&n1) };
    let mut expressions = Expressions::default();
    let mut elect_among = |members| elect(&contest, &electorate(members), &mut expressions);
    assert_eq!(elect_among("12").unknown, ["mgt3", "mgt4"]);
    assert_eq!(elect_among("124").desired, Some(name("mgt4")));
    assert_eq!(elect_among("1234").desired, Some(name("mgt3")));
    assert_eq!(elect_among("123-4").desired, Some(name("mgt4")), "being away is no change of names");
    assert_eq!(expressions.expanded.len(), 1);
}

#[test]
fn policies_are_parsed_from_attributes() {
    assert_eq!(Policy::from_attribute("ordered"), Policy::Ordered);
    assert_eq!(Policy::from_attribute(""), Policy::Spread);
    assert_eq!(FailBack::from_attribute("prefer"), FailBack::Prefer);
    assert_eq!(FailBack::from_attribute("none"), FailBack::None);
}

#[test]
fn a_pinned_candidate_is_ranked_first_and_only_once() {
    let n1 = node("n1");
    let result = run(&ElectionInput { pinned: Some("mgt2"), candidates: Some("mgt[1-3]"), ..contest(&n1) }, "123");
    assert_eq!(Vec::from_iter(result.ranked.iter().map(|ranked| ranked.member.as_str())), ["mgt2", "mgt1", "mgt3"]);
    assert!(result.unknown.is_empty());
}

#[test]
fn a_reserved_member_is_a_candidate_only_by_name_and_only_while_it_is_reserved() {
    let roster = collective_types::roster::testing::voters(2);
    let candidate = |id, role| Candidate { id, role, draining: false, available: true };
    let members: Candidates = roster.members().map(|it| (it.name.clone(), candidate(it.id, it.role))).collect();
    let mut expressions = Expressions::default();
    for is_reserved in [false, true, false] {
        let electorate = members.clone().with_reserved(is_reserved.then(|| name("m2")).into_iter().collect());
        for (text, if_reserved) in [("everything", Some("m1")), ("everything,-m1", None), ("m1,m2", Some("m1,m2"))] {
            let narrowed = expressions.for_owner(text, &electorate, &roster, None);
            assert_eq!(narrowed.as_deref(), if is_reserved { if_reserved } else { Some(text) }, "{text}");
        }
    }
}
