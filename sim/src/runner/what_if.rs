//! Tests the predictions of `what-if` against what then happens, in many random collectives.

use crate::run::run;
use crate::scenario::Scenario;

/// How many collectives are tried.
const CASES: u64 = 200;

/// Returns a deterministic pseudo-random sequence for a seed.
fn numbers(seed: u64) -> impl FnMut(usize) -> usize {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    move |below| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        usize::try_from(state >> 33).unwrap_or_default() % below
    }
}

/// Returns `count` of the members, in any order.
fn some(number: &mut impl FnMut(usize) -> usize, members: usize, count: usize) -> Vec<usize> {
    let mut left: Vec<_> = (0..members).collect();
    (0..count).map(|_| left.swap_remove(number(left.len()))).collect()
}

fn list(members: &[usize]) -> String {
    let names: Vec<_> = members.iter().map(|member| format!("\"m{member}\"")).collect();
    format!("[{}]", names.join(", "))
}

#[test]
fn the_forecast_matches_the_failover() {
    compare_forecasts(3);
}

#[test]
#[ignore = "second tier"]
fn heavy_the_forecast_matches_the_failover() {
    compare_forecasts(CASES);
}

fn compare_forecasts(cases: u64) {
    for seed in 0..cases {
        let number = &mut numbers(seed + 1);
        let members = 3 + number(5);
        let count = 1 + number((members - 1) / 2);
        let lost = some(number, members, count);
        let asked = (0..members).find(|member| !lost.contains(member)).expect("a majority is left");
        let candidates: Vec<_> = (0..1 + number(6))
            .map(|_| {
                let count = 1 + number(members);
                list(&some(number, members, count))
            })
            .collect();
        let crashes: String = lost
            .iter()
            .map(|member| format!("[[fault]]\nat = \"3s\"\nfor = \"12s\"\ncrash = \"m{member}\"\n"))
            .collect();
        let text = format!(
            "name = \"foresight\"\nabout = \"Some members crash, and others were asked before what happens then.\"\n\
             [mesh]\nmembers = {members}\nnodes = 12\ncandidates = [{}]\n[workload]\nfor = \"16s\"\nevery = \"0s\"\n\
             {crashes}\
             [[step]]\nat = \"2s\"\nwhat-if = {{ via = \"m{asked}\", lose = {}, answer = \"done\", within = \"1s\" }}\n\
             [[step]]\nat = \"10s\"\nfor = \"3s\"\nmanagers = \"same\"\n",
            candidates.join(", "),
            list(&lost)
        );
        let scenario = Scenario::parse(&text).unwrap_or_else(|mistake| panic!("{mistake:?}: {text}"));
        let report = run(&scenario, seed, false);
        assert!(report.violations.is_empty(), "case {seed}: {:?}\n{text}", report.violations);
    }
}
