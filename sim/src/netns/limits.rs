//! Rejects scenario features that level `netns` cannot run, with their position in the scenario file.

use anyhow::bail;
use collective_types::planted::{Planted, PlantedBug};

use super::ports::Between;
use crate::fault::Fault;
use crate::scenario::Scenario;
use crate::step::What;

/// The faults that need a simulated network, disk or clock, each with the reason.
const MISSING: [(&str, &str); 10] = [
    ("stall", "what a packet carries is encrypted, so the switch cannot tell documents from leases"),
    ("power-torn", "a killed process loses nothing that the kernel holds"),
    ("freeze", "the machine's own clock cannot be made to stand still"),
    ("wall-clock", "the machine's own clock is not touched"),
    ("slow-cpu", "the processors are those of this machine"),
    ("slow-disk", "the disk is the one of this machine"),
    ("disk-full", "the disk is the one of this machine"),
    ("fsync-error", "the disk is the one of this machine"),
    ("timing", "its checks assume a constant lease length"),
    ("join-crash", "the steps of a join are not seen from outside"),
];

/// Bugs in parts that the simulator replaces, so that a real daemon cannot have them.
const SIMULATED: [PlantedBug; 2] = [PlantedBug::LyingDisk, PlantedBug::UnknownRefused];

/// Faults that a bridge cannot cause, since its rules can only drop packets.
const MORE_THAN_DROPPED: [&str; 8] = ["jam", "delay", "jitter", "reorder", "duplicate", "corrupt", "bandwidth", "mtu"];

/// Returns the kind of network that a scenario needs.
pub(super) fn between(scenario: &Scenario) -> Between {
    let is_more = |fault: &Fault| MORE_THAN_DROPPED.contains(&fault.kind.word());
    let is_slow = scenario.net.delay != Scenario::new("usual", 1).net.delay;
    if is_slow || scenario.faults.iter().any(is_more) { Between::Ports } else { Between::Bridge }
}

/// Returns the scenario in the form that this level runs, with the seed's random faults written out.
///
/// # Errors
/// Fails if the scenario needs something that this level cannot do; the error names its line in `text`.
pub(super) fn at_this_level(scenario: &Scenario, seed: u64, text: &str) -> anyhow::Result<Scenario> {
    let mut scenario = scenario.clone();
    if let Some(random) = &mut scenario.random {
        random.kinds.retain(|word| missing(word).is_none());
        random.churn = false;
        if random.kinds.is_empty() {
            bail!("{}level netns can break nothing of what [random] names", place(text, "kinds"));
        }
    }
    for fault in &scenario.faults {
        let word = fault.kind.word();
        if let Some(why) = missing(word) {
            // For a power cut, the key `disk` selects this variant.
            let key = if word.starts_with("power-") { "disk" } else { word };
            bail!(
                "{}level netns cannot do the fault `{word}`: {why}; level core can, and level quic most of them",
                place(text, key)
            );
        }
    }
    let mut scenario = scenario.expanded(seed);
    scenario.mesh.restored = None; // Here, all members join.
    // Some faults are drawn together with others, such as slow disks with a power cut.
    scenario.faults.retain(|fault| missing(fault.kind.word()).is_none());
    let usual = Scenario::new("usual", 1);
    if scenario.disk.fsync != usual.disk.fsync {
        bail!("{}level netns writes to the disk of this machine, which is as fast as it is", place(text, "fsync"));
    }
    if scenario.has_two_networks() && between(&scenario) == Between::Ports {
        bail!(
            "{}level netns only drops packets if there are two networks; level quic does more",
            place(text, "network")
        );
    }
    if scenario.mesh.processors.is_some() {
        bail!("{}level netns runs on the processors of this machine", place(text, "processors"));
    }
    if !scenario.clock.drift_ppm.is_empty() {
        bail!("{}level netns has one clock for all members, that of this machine", place(text, "drift-ppm"));
    }
    if scenario.workload.churn {
        bail!("{}level netns does not delete and invite members at random", place(text, "churn"));
    }
    if scenario.workload.rollouts_every_ms > 0 {
        bail!(
            "{}level netns does not simulate the machines of rollouts; level core does",
            place(text, "rollouts-every")
        );
    }
    if scenario.expect.violates.is_some() {
        bail!("{}level netns breaks no assumption, so nothing has to be violated", place(text, "violates"));
    }
    if let Some(bug) = scenario.expect.planted.filter(|bug| !Planted::POSSIBLE || SIMULATED.contains(bug)) {
        bail!("{}level netns has no bug {} to plant in this build", place(text, "planted"), bug.name());
    }
    let asks = |what: fn(&What) -> bool| scenario.steps.iter().flat_map(|step| &step.act).any(|act| what(&act.what));
    if asks(|what| matches!(what, What::Renumber { .. })) {
        bail!("{}level netns keeps the addresses of its machines; the other levels do not", place(text, "renumber"));
    }
    if asks(|what| matches!(what, What::InviteAll { .. })) {
        bail!(
            "{}level netns lets in one after the other; the other levels let in all at once",
            place(text, "invite-all")
        );
    }
    if asks(|what| matches!(what, What::Timing { .. })) {
        bail!("{}level netns assumes a constant lease length; the other levels do not", place(text, "timing"));
    }
    if scenario.profile().is_none() {
        let key = if text.contains("lease") { "lease" } else { "margin" };
        bail!("{}level netns has the durations of the profiles local, lan and wan only", place(text, key));
    }
    Ok(scenario)
}

fn missing(word: &str) -> Option<&'static str> {
    MISSING.iter().find(|(kind, _)| *kind == word).map(|(_, why)| *why)
}

/// Returns the first position of a key in a text, as `line:column: `, or a blank if the text does not contain it.
fn place(text: &str, key: &str) -> String {
    let is_it = |line: &str| line.trim_start().strip_prefix(key).is_some_and(|rest| rest.trim_start().starts_with('='));
    match text.lines().enumerate().find(|(_, line)| is_it(line)) {
        Some((number, line)) => format!("{}:{}: ", number + 1, line.len() - line.trim_start().len() + 1),
        None => " ".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::{FORBIDDEN, words};

    fn refused(more: &str) -> String {
        let text = format!("name = \"x\"\nabout = \"y\"\n[mesh]\nmembers = 3\n{more}");
        let scenario = Scenario::parse(&text).expect("sound");
        at_this_level(&scenario, 1, &text).expect_err("not at this level").to_string()
    }

    #[test]
    fn what_this_level_cannot_do_is_told_with_its_place() {
        let full = refused("[[fault]]\nat = \"1s\"\nfor = \"2s\"\ndisk-full = \"m0\"\n");
        assert!(full.starts_with("8:1: level netns cannot do the fault `disk-full`: "), "{full}");
        let torn = refused("[[fault]]\nat = \"1s\"\nfor = \"2s\"\npower = [\"m0\"]\n  disk = \"torn\"\n");
        assert!(torn.starts_with("9:3: level netns cannot do the fault `power-torn`: "), "{torn}");
        assert!(refused("[disk]\nfsync = \"1ms..2ms\"\n").starts_with("6:1: "));
        assert!(refused("processors = 2\n").starts_with("5:1: "));
        assert!(refused("[clock]\ndrift-ppm = [1, 2, 3]\n").starts_with("6:1: "));
        assert!(refused("[expect]\nplanted = \"lying-disk\"\n").starts_with("6:1: "));
        assert!(refused("[workload]\nrollouts-every = \"1s\"\n").starts_with("6:1: "));
        assert!(refused("[random]\nkinds = [\"stall\"]\n").starts_with("6:1: "));
    }

    #[test]
    fn a_lease_of_no_profile_is_refused() {
        let text = "name = \"x\"\nabout = \"y\"\n[mesh]\nlease = \"900ms\"\n";
        let scenario = Scenario::parse(text).expect("sound");
        assert!(at_this_level(&scenario, 1, text).expect_err("no profile").to_string().starts_with("4:1: "));
    }

    #[test]
    fn packets_that_are_more_than_dropped_need_a_switch() {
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
    fn the_random_faults_of_a_seed_are_those_that_this_level_can_do() {
        assert!(MISSING.iter().all(|(word, _)| words().any(|known| known == *word)), "a word that is none");
        assert!(MISSING.iter().any(|(word, _)| *word == FORBIDDEN));
        let scenario = crate::scenario::find("random").expect("the library has it");
        for seed in 0..50 {
            let expanded = at_this_level(&scenario, seed, "").expect("what cannot be done is not drawn");
            assert!(expanded.faults.iter().all(|fault| missing(fault.kind.word()).is_none()));
        }
    }
}
