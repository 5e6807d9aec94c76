//! Tests that the history checker detects each kind of anomaly, and accepts correct histories.

use super::*;

const PATIENCE: u64 = 20;

/// A history of the register `v`, unless another one is named.
#[derive(Default)]
struct Told(History);

impl Told {
    fn write(self, member: usize, from: u64, to: u64, value: &str, answer: Answer) -> Self {
        self.puts(member, from, to, &[("v", value)], answer)
    }

    fn puts(mut self, member: usize, from: u64, to: u64, puts: &[(&str, &str)], answer: Answer) -> Self {
        let puts = puts.iter().map(|(name, value)| (register(name), of(value))).collect();
        let what = format!("write from {from}").into();
        self.0.writes.push(Write { member, span: Span { from, to }, answer, what, puts });
        self
    }

    fn read(mut self, trust: Trust, member: usize, from: u64, value: &str) -> Self {
        let shown = vec![(register("v"), of(value))];
        self.0.reads.push(Read { member, span: Span { from, to: from + 1 }, trust, shown });
        self
    }

    /// Lets all members show the value in the end.
    fn settled(self, value: &str) -> Self {
        (0..3).fold(self, |told, member| told.read(Trust::Settled, member, 1_000, value))
    }

    /// Returns the rules that were broken, each with the write that should have counted.
    fn found(&self) -> Vec<(Rule, Option<usize>)> {
        let mut found: Vec<_> = self.0.check(PATIENCE).iter().map(|finding| (finding.rule, finding.write)).collect();
        found.dedup();
        found
    }
}

/// Returns the register of a node and what it is about the node, or of the node `n`.
fn register(name: &str) -> Register {
    let (node, what) = name.split_once(' ').unwrap_or(("n", name));
    Register::new(node, what)
}

/// An empty text stands for no value.
fn of(value: &str) -> Value {
    (!value.is_empty()).then(|| value.into())
}

fn refused() -> Answer {
    Answer::Refused("no quorum".into())
}

fn unknown() -> Answer {
    Answer::Unknown("no answer".into())
}

const CLEAN: [(Rule, Option<usize>); 0] = [];

#[test]
fn an_acknowledged_write_that_is_gone_is_found() {
    let told = Told::default().write(0, 1, 5, "a", Answer::Done);
    assert_eq!(told.settled("").found(), [(Rule::Kept, Some(0))]);
}

#[test]
fn a_later_write_that_an_earlier_one_hides_is_found() {
    let told = || Told::default().write(0, 1, 5, "earlier", Answer::Done).write(1, 6, 9, "later", Answer::Done);
    assert_eq!(told().settled("earlier").found(), [(Rule::Kept, Some(1))]);
    assert_eq!(told().settled("later").found(), CLEAN);
}

#[test]
fn a_later_removal_that_an_earlier_value_hides_is_found() {
    let told = || Told::default().write(0, 1, 5, "a", Answer::Done).write(1, 6, 9, "", Answer::Done);
    assert_eq!(told().settled("a").found(), [(Rule::Kept, Some(1))]);
    assert_eq!(told().settled("").found(), CLEAN);
}

#[test]
fn a_write_of_the_value_that_was_there_before_counts_as_any_other() {
    let told = || {
        let told = Told::default().write(0, 1, 2, "on", Answer::Done).write(0, 3, 5, "off", Answer::Done);
        told.write(1, 6, 9, "on", Answer::Done)
    };
    assert_eq!(told().settled("off").found(), [(Rule::Kept, Some(2))]);
    assert_eq!(told().settled("on").found(), CLEAN);
}

#[test]
fn writes_that_overlap_end_either_way() {
    for last in ["a", "b"] {
        let told = Told::default().write(0, 1, 5, "a", Answer::Done).write(1, 4, 9, "b", Answer::Done);
        assert_eq!(told.settled(last).found(), CLEAN, "{last}");
    }
}

#[test]
fn a_write_whose_end_nobody_knows_may_count_at_any_time_or_never() {
    for last in ["a", "b"] {
        let told = Told::default().write(0, 1, 5, "a", unknown()).write(1, 6, 9, "b", Answer::Done);
        assert_eq!(told.settled(last).found(), CLEAN, "{last}");
    }
    let told = Told::default().write(0, 1, 5, "a", unknown()).write(1, 6, 9, "b", Answer::Done);
    assert_eq!(told.settled("").found(), [(Rule::Kept, Some(1))], "it hides nothing by being lost");
}

#[test]
fn a_refused_write_that_counts_is_found() {
    let told = Told::default().write(0, 1, 5, "a", refused());
    assert_eq!(told.settled("a").found(), [(Rule::Written, Some(0))]);
    assert_eq!(Told::default().write(0, 1, 5, "a", refused()).settled("").found(), CLEAN);
}

#[test]
fn a_value_that_nobody_wrote_is_found_also_in_an_old_copy() {
    for trust in [Trust::Stale, Trust::Quorum, Trust::Settled] {
        let told = Told::default().write(0, 5, 9, "a", Answer::Done);
        assert_eq!(told.read(trust, 1, 20, "b").found(), [(Rule::Written, None)], "{trust:?}");
        // It was shown before anybody wrote it.
        let told = Told::default().write(0, 5, 9, "a", Answer::Done);
        assert_eq!(told.read(trust, 1, 1, "a").found(), [(Rule::Written, None)], "{trust:?}");
    }
}

#[test]
fn members_that_differ_in_the_end_are_found() {
    let told = Told::default().write(0, 1, 5, "a", Answer::Done).write(1, 4, 9, "b", Answer::Done);
    let told = told.read(Trust::Settled, 0, 50, "a").read(Trust::Settled, 1, 50, "b");
    assert_eq!(told.found(), [(Rule::Same, None)]);
}

#[test]
fn a_group_that_another_edit_takes_away_is_found() {
    let told = || {
        let told = Told::default().puts(0, 1, 9, &[("n1 in ga", "yes"), ("n2 in ga", "yes")], Answer::Done);
        told.puts(1, 2, 8, &[("n1 in gb", "yes"), ("n2 in gb", "yes")], Answer::Done)
    };
    let show = |mut told: Told, there: &[&str]| {
        let shown = ["n1 in ga", "n2 in ga", "n1 in gb", "n2 in gb"];
        let shown = shown.map(|name| (register(name), of(if there.contains(&name) { "yes" } else { "" })));
        let span = Span { from: 50, to: 51 };
        told.0.reads.push(Read { member: 0, span, trust: Trust::Settled, shown: shown.to_vec() });
        told.found()
    };
    assert_eq!(show(told(), &["n1 in ga", "n1 in gb", "n2 in ga", "n2 in gb"]), CLEAN);
    assert_eq!(show(told(), &["n1 in ga", "n1 in gb", "n2 in gb"]), [(Rule::Kept, Some(0))]);
    let left = told().puts(2, 10, 12, &[("n2 in ga", "")], Answer::Done);
    assert_eq!(show(left, &["n1 in ga", "n1 in gb", "n2 in gb"]), CLEAN, "somebody took it away");
}

#[test]
fn a_member_that_goes_back_behind_what_it_showed_is_found() {
    let told = || Told::default().write(0, 1, 5, "a", Answer::Done).write(0, 6, 9, "b", Answer::Done);
    let back = told().read(Trust::Quorum, 1, 10, "b").read(Trust::Quorum, 1, 50, "a");
    assert_eq!(back.found(), [(Rule::Onward, Some(1))]);
    let soon = told().read(Trust::Quorum, 1, 10, "b").read(Trust::Quorum, 1, 20, "a");
    assert_eq!(soon.found(), CLEAN, "writes that overlapped are still put in order");
    let behind = told().read(Trust::Quorum, 1, 10, "b").read(Trust::Quorum, 2, 50, "a");
    assert_eq!(behind.found(), CLEAN, "another member may be behind");
    let stale = told().read(Trust::Quorum, 1, 10, "b").read(Trust::Stale, 1, 50, "a");
    assert_eq!(stale.found(), CLEAN, "an old copy was asked for");
}

#[test]
fn a_member_that_goes_back_behind_what_it_acknowledged_is_found() {
    let told = || Told::default().write(0, 1, 5, "a", Answer::Done).write(1, 6, 9, "b", Answer::Done);
    assert_eq!(told().read(Trust::Quorum, 1, 50, "a").found(), [(Rule::Onward, Some(1))]);
    assert_eq!(told().read(Trust::Quorum, 0, 50, "a").found(), CLEAN, "another one acknowledged it");
}

#[test]
fn what_was_shown_but_never_acknowledged_may_go_again() {
    let told = Told::default().write(0, 1, 5, "a", Answer::Done).write(0, 6, 9, "b", unknown());
    assert_eq!(told.read(Trust::Quorum, 1, 10, "b").read(Trust::Quorum, 1, 50, "a").found(), CLEAN);
}

#[test]
fn a_history_goes_on_from_what_was_agreed() {
    let mut told = Told::default();
    told.0.agreed.insert(register("v"), of("before"));
    assert_eq!(told.settled("").found(), [(Rule::Kept, None)]);
    let mut told = Told::default();
    told.0.agreed.insert(register("v"), of("before"));
    assert_eq!(told.settled("before").found(), CLEAN);
}

/// Applies writes one after the other to one register, and lets members read it at random times: that is always right.
/// Any acknowledged write that is then taken back is found.
#[test]
fn what_one_member_alone_does_is_right_in_every_order() {
    use crate::mix::{Mix, Purpose};
    for seed in 0..200 {
        let draw = |index: u64, of: u64| Mix::new(seed).range(Purpose::Workload, index, 0, of - 1);
        let (mut told, mut value, mut before) = (Told::default(), String::new(), String::new());
        for turn in 0..20 {
            let (at, name) = (turn * 50 + 1, ["", "x", "y", "z"][draw(turn * 3, 4) as usize]);
            // It takes effect at some time while its client waits.
            let answer = [Answer::Done, Answer::Done, refused(), unknown()][draw(turn * 3 + 1, 4) as usize].clone();
            let takes_effect = match answer {
                Answer::Done => true,
                Answer::Refused(_) => false,
                Answer::Unknown(_) => draw(turn * 3 + 2, 2) == 0,
            };
            told = told.write((turn % 3) as usize, at, at + 10, name, answer.clone());
            if takes_effect {
                (before, value) = (std::mem::replace(&mut value, name.to_owned()), name.to_owned());
            }
            told = told.read(Trust::Quorum, (turn % 2) as usize, at + 20, &value);
        }
        let end = |value: &str| Read {
            member: 0,
            span: Span { from: 2_000, to: 2_001 },
            trust: Trust::Settled,
            shown: vec![(register("v"), of(value))],
        };
        told.0.reads.push(end(&value));
        assert_eq!(told.found(), CLEAN, "seed {seed}");
        let all_known = told.0.writes.iter().all(|write| !matches!(write.answer, Answer::Unknown(_)));
        if all_known && before != value {
            told.0.reads.pop();
            told.0.reads.push(end(&before));
            assert!(told.found().iter().any(|(rule, _)| *rule == Rule::Kept), "seed {seed}");
        }
    }
}

#[test]
fn the_story_has_what_happened_to_the_node_at_that_time_and_nothing_else() {
    let told = Told::default().write(0, 1_000_000, 2_000_000, "a", Answer::Done);
    let told = told.write(1, 3_000_000, 5_000_000, "b", Answer::Done).puts(
        2,
        4_000_000,
        4_500_000,
        &[("other v", "c")],
        unknown(),
    );
    let told = told.puts(2, 4_000_000, 4_500_000, &[("w", "c")], unknown());
    let mut told = told.write(2, 3_500_000, 4_000_000, "d", refused());
    for member in 0..3 {
        told = told.read(Trust::Settled, member, 60_000_000_000, "a");
    }
    let faults = [
        (Span { from: 2_500_000, to: 3_500_000 }, "m1 is cut off".to_owned()),
        (Span { from: 9_000_000_000, to: 9_500_000_000 }, "m2 is killed".to_owned()),
    ];
    let story = told.0.tell(&told.0.check(PATIENCE)[0], &faults);
    let expected = "\
an acknowledged write is lost: n v
     0.001 -  0.002 s  m0  write from 1000000: ok
     0.003 -  0.004 s  --  m1 is cut off
     0.003 -  0.005 s  m1  write from 3000000: ok  <- this should count
     0.004 -  0.004 s  m2  write from 3500000: refused: no quorum
     0.004 -  0.004 s  m2  write from 4000000: nobody knows: no answer
    60.000 - 60.000 s  m0  shows a
    60.000 - 60.000 s  m1  shows a
    60.000 - 60.000 s  m2  shows a
";
    assert_eq!(story, expected);
}
