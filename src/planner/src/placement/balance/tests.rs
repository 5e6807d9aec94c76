//! Tests of the rebalancing algorithm, including a comparison with an exhaustive search.

use collective_protocols::election::Candidate;
use collective_types::identity::MemberId;
use collective_types::roster::Role;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::*;

fn member(number: usize) -> MemberName {
    MemberName::new(&format!("mgt{number}")).expect("a name")
}

fn members(count: usize) -> Candidates {
    let of = |number: usize| {
        let id = MemberId([u8::try_from(number).expect("few members"); 16]);
        (member(number), Candidate { id, role: Role::Voter, draining: false, available: true })
    };
    (1..=count).map(of).collect()
}

/// Each node has its candidates and its manager.
fn places(nodes: &[(Vec<usize>, usize)]) -> Places {
    let mut places = Places::default();
    for (number, (candidates, manager)) in nodes.iter().enumerate() {
        let candidates: Vec<_> = candidates.iter().map(|number| member(*number).to_string()).collect();
        let home = Home::Any(candidates.join(",").into());
        let place = Place { home, fail_back: false, manager: member(*manager) };
        assert!(places.set(&NodeName::new(&format!("n{number}")).expect("a name"), Some(place)));
    }
    places
}

/// Returns the sum of squares of the loads, and the number of moves.
fn cost(members: usize, nodes: &[(Vec<usize>, usize)], managers: &[usize]) -> (usize, usize) {
    let load = |member| managers.iter().filter(|manager| **manager == member).count();
    let moves = nodes.iter().zip(managers).filter(|((_, before), after)| before != *after).count();
    ((1..=members).map(|member| load(member).pow(2)).sum(), moves)
}

/// Tries every manager for every node.
fn best_cost(members: usize, nodes: &[(Vec<usize>, usize)], chosen: &mut Vec<usize>) -> (usize, usize) {
    let Some((candidates, _)) = nodes.get(chosen.len()) else { return cost(members, nodes, chosen) };
    let try_one = |candidate: &usize| {
        chosen.push(*candidate);
        let best = best_cost(members, nodes, chosen);
        chosen.pop();
        best
    };
    candidates.iter().map(try_one).min().expect("a candidate")
}

#[test]
fn a_rebalance_plan_is_optimal_in_balance_and_number_of_moves() {
    let mut moved = 0;
    for seed in 0..600 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut below = |end: usize| usize::try_from(rng.next_u64() % end as u64).expect("small");
        let count = 2 + below(3);
        let nodes: Vec<_> = (0..1 + below(7))
            .map(|_| {
                let mut candidates: Vec<_> = (1..=count).filter(|_| below(2) == 0).collect();
                if candidates.is_empty() {
                    candidates.push(1 + below(count));
                }
                // Most nodes are with the first member, as after an upgrade.
                let manager = if below(3) == 0 { candidates[below(candidates.len())] } else { candidates[0] };
                (candidates, manager)
            })
            .collect();
        let places = places(&nodes);
        let plan = places.plan(&members(count), &mut Expressions::default(), |_| true);
        let loads = plan.loads.clone();

        let moves = places.moves(plan, |_| true);

        let mut managers: Vec<_> = nodes.iter().map(|(_, manager)| *manager).collect();
        for ((from, to), moving) in &moves {
            for node in moving {
                let number: usize = node.as_str()[1..].parse().expect("a number");
                assert_eq!(*from, member(managers[number]), "seed {seed}");
                managers[number] = (1..=count).find(|other| member(*other) == *to).expect("a member");
                assert!(nodes[number].0.contains(&managers[number]), "seed {seed}: {to} is no candidate of {node}");
            }
        }
        assert_eq!(cost(count, &nodes, &managers), best_cost(count, &nodes, &mut Vec::new()), "seed {seed}: {nodes:?}");
        for (number, (_, then)) in (1..=count).map(|number| (number, loads[&member(number)])) {
            assert_eq!(managers.iter().filter(|manager| **manager == number).count(), then, "seed {seed}");
        }
        moved += moves.values().map(Vec::len).sum::<usize>();
    }
    assert!(moved > 300, "the cases are too easy: {moved} moves");
}

#[test]
fn rebalance_moves_nodes_to_their_preferred_manager_and_balances_the_rest() {
    let mut places = places(&vec![(vec![1, 2, 3], 1); 6]);
    for number in 6..9 {
        let place = Place { home: Home::One(member(2)), fail_back: false, manager: member(1) };
        places.set(&NodeName::new(&format!("n{number}")).expect("a name"), Some(place));
    }

    let plan = places.plan(&members(3), &mut Expressions::default(), |_| true);

    let loads: Vec<_> = plan.loads.values().copied().collect();
    assert_eq!(loads, [(9, 3), (0, 3), (0, 3)]);
    let moves = places.moves(plan, |_| true);
    let to = |number| moves[&(member(1), member(number))].iter().map(NodeName::as_str).collect::<Vec<_>>();
    assert_eq!((to(2), to(3)), (vec!["n6", "n7", "n8"], vec!["n0", "n1", "n2"]));
}

#[test]
fn a_refused_node_is_replaced_by_another_one() {
    let places = places(&vec![(vec![1, 2], 1); 4]);
    let plan = places.plan(&members(2), &mut Expressions::default(), |_| true);
    let moves = places.moves(plan, |node| node.as_str() != "n0");
    assert_eq!(moves[&(member(1), member(2))].iter().map(NodeName::as_str).collect::<Vec<_>>(), ["n1", "n2"]);
}

#[test]
fn ineligible_members_get_no_nodes_and_unmovable_nodes_stay() {
    let mut electorate = members(3);
    electorate.set_available(MemberId([3; 16]), false);
    let places = places(&vec![(vec![1, 2, 3], 1); 4]);
    let plan = places.plan(&electorate, &mut Expressions::default(), |_| true);
    assert_eq!(plan.loads.into_iter().collect::<Vec<_>>(), [(member(1), (4, 2)), (member(2), (0, 2))]);
    let plan = places.plan(&electorate, &mut Expressions::default(), |_| false);
    assert!(places.moves(plan, |_| true).is_empty());
}

#[test]
fn a_large_rebalance_is_planned_per_candidate_set() {
    let mut places = Places::default();
    let texts: Vec<Arc<str>> = vec!["mgt[1-3]".into(), "mgt[2-5]".into(), "mgt5,mgt1".into()];
    for number in 0..100_000 {
        let (home, manager) = (Home::Any(Arc::clone(&texts[number % 3])), member([1, 2, 5][number % 3]));
        let place = Place { home, fail_back: false, manager };
        places.set(&NodeName::new(&format!("n{number}")).expect("a name"), Some(place));
    }
    assert_eq!(places.counts.len(), 3);
    let plan = places.plan(&members(5), &mut Expressions::default(), |_| true);
    assert!(plan.loads.values().all(|(_, then)| *then == 20_000), "{:?}", plan.loads);
    let moves = places.moves(plan, |_| true);
    // mgt3 and mgt4 have none before. Only through mgt1 can mgt5 give them a share.
    assert_eq!(moves.values().map(Vec::len).sum::<usize>(), 60_000);
}
