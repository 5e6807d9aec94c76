//! Adapts a scenario to level `netns`, and chooses the kind of network that it needs.

use super::ports::Between;
use crate::fault::Fault;
use crate::level::Level;
use crate::scenario::{Mistake, Scenario};

/// Faults that a bridge cannot cause, since its rules can only drop packets.
const MORE_THAN_DROPPED: [&str; 8] = ["jam", "delay", "jitter", "reorder", "duplicate", "corrupt", "bandwidth", "mtu"];

/// Returns the kind of network that a scenario needs.
pub(super) fn between(scenario: &Scenario) -> Between {
    let is_more = |fault: &Fault| {
        // A bridge has one loss rate for all links.
        MORE_THAN_DROPPED.contains(&fault.kind.word()) || (fault.kind.amount().is_some() && !fault.between.is_empty())
    };
    // Only the switch counts packets.
    let counts_packets = scenario.expect.seen.keys().any(|counter| counter.starts_with("datagram"));
    let is_slow = scenario.net.delay != Scenario::new("usual", 1).net.delay;
    if is_slow || counts_packets || scenario.faults.iter().any(is_more) { Between::Ports } else { Between::Bridge }
}

/// Returns whether probes could make a step fail, by congesting a degraded network.
pub(crate) fn probes_disturb_steps(scenario: &Scenario) -> bool {
    !scenario.steps.is_empty() && between(scenario) == Between::Ports
}

/// Returns the scenario in the form that this level runs, with the seed's random faults written out.
///
/// # Errors
/// Fails if the scenario needs both the switch and two networks.
pub(super) fn at_this_level(scenario: &Scenario, seed: u64) -> Result<Scenario, Mistake> {
    let mut scenario = scenario.clone();
    if let Some(random) = &mut scenario.random {
        random.kinds.retain(|word| Level::Netns.supports(word));
        random.churn = false;
    }
    let mut scenario = scenario.expanded(seed);
    scenario.mesh.restored = None; // Here, all members join.
    // Some faults are drawn together with others, such as slow disks with a power cut.
    scenario.faults.retain(|fault| Level::Netns.supports(fault.kind.word()));
    if let Some(fault) = scenario.faults.iter().find(|fault| fault.network.is_some())
        && between(&scenario) == Between::Ports
    {
        return Err(Mistake::at(
            fault.place,
            "with two networks, level netns only drops packets; level quic does more",
        ));
    }
    Ok(scenario)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_other_than_packet_drops_need_the_user_space_switch() {
        let between = |more: &str| {
            let text = format!("name = \"x\"\nabout = \"y\"\n[mesh]\nmembers = 3\n{more}");
            between(&Scenario::parse(&text).expect("sound"))
        };
        let fault = |what: &str| format!("[[fault]]\nat = \"1s\"\nfor = \"2s\"\n{what}\n");
        assert_eq!(between("[net]\nloss = \"5%\"\n"), Between::Bridge);
        assert_eq!(between("[net]\ndelay = \"10ms..90ms\"\n"), Between::Ports);
        assert_eq!(between(&fault("jam = [\"m0\", \"m1\"]")), Between::Ports);
        assert_eq!(between(&fault("flap = { member = \"m0\", period = \"1s\" }")), Between::Bridge);
    }

    #[test]
    fn probes_disturb_steps_only_on_a_degraded_network() {
        let mut degraded = crate::scenario::find("rough-network").expect("the library has it");
        assert!(probes_disturb_steps(&degraded));
        degraded.steps.clear();
        assert!(!probes_disturb_steps(&degraded));
        assert!(!probes_disturb_steps(&crate::scenario::find("split-minority").expect("the library has it")));
    }

    #[test]
    fn the_random_faults_of_a_seed_are_those_that_this_level_can_do() {
        let scenario = crate::scenario::find("random").expect("the library has it");
        for seed in 0..50 {
            let expanded = at_this_level(&scenario, seed).expect("what cannot be done is not drawn");
            assert!(expanded.faults.iter().all(|fault| Level::Netns.supports(fault.kind.word())));
        }
    }
}
