//! Tests the sentences of a report on constructed probes.

mod outages;
mod timeline;
mod verdict;

use super::*;
use crate::runner::probes::MemberSample;

/// Two members, and 400 nodes of which three are simulated. A lease lasts a second.
const SCENARIO: &str = "[mesh]\nmembers = ['a1', 'a2']\nlease = '1s'\nsample = 3\n\
    pools = [{ nodes = 'n[100-399]', candidates = 'all' }, { nodes = 'n[400-499]', candidates = 'a2' }]";

fn measured(writes: [&str; 2], managers: [&str; 3]) -> Availability {
    evaluate(SCENARIO, &writes, &managers)
}

/// Evaluates any number of members and nodes, with further keys of the scenario. A lease lasts a second.
fn observed(keys: &str, writes: &[&str], managers: &[&str]) -> Availability {
    let members = if keys.contains("members") { String::new() } else { format!("mesh.members = {}", writes.len()) };
    evaluate(&format!("{keys}\n{members}\nmesh.nodes = {}\nmesh.lease = '1s'", managers.len()), writes, managers)
}

/// Reads a letter a second. A member writes (`w`), only within its site (`s`), both (`S`), or has no answer (`?`). A
/// simulated node has the number of its manager, or is in a failover (`f`). Either may be down (`.`) or absent (`-`).
fn evaluate(scenario: &str, writes: &[&str], managers: &[&str]) -> Availability {
    let scenario = Scenario::parse(scenario).expect("valid");
    let nodes = scenario.inventory().nodes;
    assert_eq!(nodes.len(), managers.len());
    let mut probes = vec![Probe::default(); writes[0].len()];
    for (second, probe) in probes.iter_mut().enumerate() {
        for letter in writes.iter().map(|row| &row[second..=second]) {
            probe.writes.push((!"?-".contains(letter)).then_some("wS".contains(letter)));
            probe.members.push(MemberSample {
                is_member: letter != "-",
                is_awake: "sS".contains(letter),
                obstacle: if letter == "-" { Cause::DiskLost } else { Cause::Down },
                site_node: "sS".contains(letter).then(|| nodes[0].0.clone()),
                writes_in_site: "sS".contains(letter),
                ..MemberSample::default()
            });
        }
        for ((node, _), row) in nodes.iter().zip(managers) {
            let manager = match &row[second..=second] {
                "-" => continue,
                "f" => Err(Cause::Failover),
                letter => letter.parse().map_err(|_| Cause::CandidatesDown),
            };
            probe.nodes.insert(node.clone(), manager);
        }
    }
    Availability::of(&scenario, &probes, &[]).expect("there are probes")
}

fn notices(availability: &Availability) -> Vec<(bool, &str)> {
    availability.notices.iter().map(|notice| (notice.is_loss, notice.message.as_str())).collect()
}

fn summary(availability: &Availability) -> Vec<(Label, &str)> {
    availability.summary.iter().map(|finding| (finding.label, finding.text.as_str())).collect()
}

#[test]
fn a_total_outage_is_one_sentence() {
    let found = measured(["w.....www", "w......ww"], ["00......0", "11.....11", "00.....00"]);
    let message = "from 1 s to 6 s no member can write or manage nodes; 400 nodes wait, the last until 8 s: n[100-499]";
    assert_eq!(notices(&found), [(true, message)]);
    assert_eq!(
        summary(&found),
        [
            (Label::Outage, "Nobody could write for 5 s (not running)."),
            (Label::Outage, "n[100-499] had no manager for up to 6 s (no candidate is running)."),
        ]
    );
}

#[test]
fn a_failover_is_not_an_outage_but_a_wait_for_the_same_manager_is() {
    let found = measured(["wwwwww", "w...ww"], ["000000", "1..000", "1...11"]);
    assert_eq!(
        notices(&found),
        [
            (false, "from 1 s to 4 s a2 cannot write"),
            (false, "from 1 s to 3 s 150 nodes wait during failover: n[250-399]"),
            (true, "from 1 s to 4 s 100 nodes wait without a manager: n[400-499]"),
        ]
    );
    assert_eq!(
        summary(&found)[0],
        (Label::Ok, "Some member could always write. a2 could not write for 3 s (not running).")
    );
}

#[test]
fn a_failover_that_takes_too_long_is_an_outage() {
    assert_eq!(measured(["wwwwwww"; 2], ["1....00"; 3]).summary[1].label, Label::Ok);
    assert_eq!(measured(["wwwwwww"; 2], ["1.....0"; 3]).summary[1].label, Label::Outage);
}

#[test]
fn repeated_outages_are_added_up() {
    let found = measured(["w..w...w"; 2], ["00000000"; 3]);
    assert_eq!(found.summary[0].text, "Nobody could write for 5 s in total, at most 3 s at a time (not running).");
}

#[test]
fn unfinished_outages_and_unanswered_probes_are_not_guessed() {
    let endless = measured(["w..", "w.."], ["000"; 3]);
    assert_eq!(notices(&endless), [(true, "from 1 s onwards no member can write")]);
    assert_eq!(endless.summary[0].text, "Nobody could write from 1 s on (not running).");
    assert_eq!(notices(&measured(["w??", "w.."], ["000"; 3])), []);
}

#[test]
fn outages_before_an_endless_one_have_a_duration() {
    let found = measured(["w..w.w.."; 2], ["00000000"; 3]);
    assert_eq!(found.summary[0].text, "Nobody could write for 3 s, and again from 6 s on (not running).");
}

#[test]
fn only_a_list_of_many_names_is_cut() {
    let names = ["a.ams.example.com", "b.ams.example.com", "c.ams.example.com", "d.ams.example.com", "e"];
    assert_eq!(list(&["a", "b", "c", "d", "e"], "node"), "a,b,c,d,e");
    assert_eq!(list(&names[..4], "node"), names[..4].join(","));
    assert_eq!(list(&names, "node"), "5 nodes (a.ams.example.com,b.ams.example.com,...)");
}
