//! Tests the sentences of a report on constructed probes.

use super::*;
use crate::runner::probes::MemberSample;

/// Two members, and 400 nodes of which three are simulated. A lease lasts a second.
const SCENARIO: &str = "[mesh]\nmembers = ['a1', 'a2']\nlease = '1s'\nsample = 3\n\
    pools = [{ nodes = 'n[100-399]', candidates = 'all' }, { nodes = 'n[400-499]', candidates = 'a2' }]";

/// Reads a letter a second for each member (`w` writes, `?` has no answer), and a manager for each simulated node.
fn measured(writes: [&str; 2], managers: [&str; 3]) -> Availability {
    let scenario = Scenario::parse(SCENARIO).expect("valid");
    let nodes = scenario.inventory().nodes;
    assert_eq!(nodes.len(), 3);
    let mut probes = Vec::new();
    for second in 0..writes[0].len() {
        let managers = managers.map(|row| row[second..=second].parse().map_err(|_| Cause::CandidatesDown));
        probes.push(Probe {
            writes: writes.map(|row| &row[second..=second]).map(|it| (it != "?").then_some(it == "w")).into(),
            members: vec![MemberSample { is_member: true, ..MemberSample::default() }; 2],
            nodes: nodes.iter().map(|(node, _)| node.clone()).zip(managers).collect(),
            ..Probe::default()
        });
    }
    Availability::of(&scenario, &probes).expect("there are probes")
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
    assert_eq!(list(&names[..4], "node"), names[..4].join(","));
    assert_eq!(list(&names, "node"), "5 nodes (a.ams.example.com,b.ams.example.com,...)");
}
