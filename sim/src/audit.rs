//! Checks a saved trace offline, by feeding its lines to the same invariant checkers that a live run uses.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::identity::{InviteId, MemberId, RosterHash};
use collective_types::roster::{Timing, Version};

use crate::check::{Authority, Checker, Rule, Violation, token_of};
use crate::notation::names::{self, Members};
use crate::trace::{Head, Line, Seen};

/// The result of checking a trace.
#[derive(Debug)]
pub(crate) struct Audit {
    pub(crate) violations: Vec<Violation>,
    /// How often the premise of each rule was met.
    pub(crate) premises: BTreeMap<&'static str, u64>,
}

/// Checks I1, I2, I3, I5, I6 and the incarnations over a trace.
pub(crate) fn audit(head: &Head, lines: &[Line]) -> Audit {
    names::set(&Members::named(head.members.clone()), 0);
    let mut auditor = Auditor { head, checker: Checker::default(), state: State::default(), premises: BTreeMap::new() };
    for line in lines {
        auditor.line(line);
    }
    Audit { violations: auditor.checker.violations, premises: auditor.premises }
}

struct Auditor<'a> {
    head: &'a Head,
    checker: Checker,
    state: State<'a>,
    premises: BTreeMap<&'static str, u64>,
}

#[derive(Default)]
struct State<'a> {
    /// Until when each member acts for each node.
    acting: BTreeMap<&'a str, BTreeMap<usize, u64>>,
    /// The node of each action, and until when the action may run.
    actions: BTreeMap<(usize, u64), (&'a str, u64)>,
    voters: BTreeMap<usize, BTreeSet<MemberId>>,
    sites: BTreeMap<usize, BTreeSet<MemberId>>,
    ids: BTreeMap<usize, MemberId>,
    /// The fencing token of each node when a disk was copied, by the number of the fault that brings the copy back.
    snapshots: BTreeMap<u64, BTreeMap<String, [u64; 3]>>,
    /// The token of each node that a rollback may have lost, so that it can be issued again.
    lost_tokens: BTreeMap<String, [u64; 3]>,
}

impl<'a> Auditor<'a> {
    fn count(&mut self, what: &'static str) {
        *self.premises.entry(what).or_default() += 1;
    }

    /// How long a grant may be used: T(1-m), measured on a clock that may run slow.
    fn timing(&self) -> Timing {
        let usable_ms = self.head.lease * (1.0 - self.head.margin) * (1.0 + self.head.drift) * 1e3;
        // The margin is already subtracted, so the checkers must not subtract it again.
        Timing { lease_ms: usable_ms.ceil() as u32 + 1, margin_permille: 0, ..Timing::LAN }
    }

    fn line(&mut self, line: &'a Line) {
        let at = (line.t * 1e9) as u64;
        let position = line.member.as_deref().and_then(|name| self.head.members.iter().position(|other| other == name));
        if let Seen::Healed { number, .. } = line.seen {
            self.roll_back_tokens(number);
        }
        let Some(member) = position else { return };
        match &line.seen {
            Seen::Snapshot { number } => {
                let tokens = self.checker.tokens().map(|(node, token)| (node.to_owned(), token));
                self.state.snapshots.entry(*number).or_insert_with(|| tokens.collect());
            }
            Seen::Restored => self.checker.enrolled(member),
            Seen::Start { id, incarnation } => {
                self.count("start");
                self.checker.started(member);
                let id = MemberId(key(id));
                // A new enrolment starts its own sequence of incarnations.
                if self.state.ids.insert(member, id).is_some_and(|before| before != id) {
                    self.checker.enrolled(member);
                }
                self.checker.incarnation(at, member, *incarnation, *incarnation, true);
            }
            Seen::Roster { version, hash, voters, ids, site } => {
                self.roster(at, member, version, hash, voters, ids);
                self.state.sites.insert(member, site.iter().map(|id| MemberId(key(id))).collect());
            }
            Seen::Granted { voter, sent } => {
                self.count("grant");
                self.checker.contact(member, MemberId(key(voter)), (*sent * 1e9) as u64);
            }
            Seen::Acts { node, until, token } => {
                self.count("act");
                self.token(at, node, member, token.as_deref());
                self.state.acting.entry(node).or_default().insert(member, (*until * 1e9) as u64);
                self.acting(at, node);
                self.authority(at, member, &format!("acts for {node}"));
                if let Some(id) = self.state.ids.get(&member).copied() {
                    let timing = Timing { lease_ms: (self.head.lease * 1e3) as u32, ..Timing::LAN };
                    self.checker.acts_as(at, member, id, timing);
                }
            }
            Seen::Rests { node } => {
                self.state.acting.entry(node).or_default().remove(&member);
            }
            Seen::End { .. } => self.state.acting.values_mut().for_each(|acting| {
                acting.remove(&member);
            }),
            Seen::Action { node, id, until, token } => {
                self.count("action");
                self.token(at, node, member, token.as_deref());
                self.state.actions.insert((member, *id), (node, (*until * 1e9) as u64));
                let running = self.state.actions.iter().filter(|(_, (of, until))| of == node && *until > at);
                let members: BTreeSet<_> = running.map(|((member, _), _)| *member).collect();
                self.checker.acting(at, node, &members.into_iter().collect::<Vec<_>>());
            }
            Seen::ActionUntil { id, until } => {
                if let Some((_, end)) = self.state.actions.get_mut(&(member, *id)) {
                    *end = (*until * 1e9) as u64;
                }
            }
            Seen::Acknowledged { write, copies, voters } => {
                self.count("acknowledged");
                if let Some(copies) = copies {
                    self.checker.acknowledged(at, write, *copies, *voters);
                }
                self.authority(at, member, &format!("acknowledges {write}"));
            }
            Seen::Joined { invite, id } => {
                self.count("join");
                self.checker.consumed(at, InviteId(key(invite)), MemberId(key(id)));
            }
            _ => {}
        }
    }

    /// Forgets the fencing tokens that are newer than the disk which a fault has brought back, because that disk may
    /// have completed their majority.
    fn roll_back_tokens(&mut self, fault: u64) {
        let Some(snapshot) = self.state.snapshots.remove(&fault) else { return };
        let newer = self.checker.tokens().filter(|(node, token)| snapshot.get(*node) != Some(token));
        let lost: Vec<_> = newer.map(|(node, token)| (node.to_owned(), token)).collect();
        for (node, token) in lost {
            self.checker.forget_token(&node);
            self.state.lost_tokens.insert(node, token);
        }
    }

    fn roster(&mut self, at: u64, member: usize, version: &str, hash: &str, voters: &[String], ids: &[String]) {
        self.count("roster");
        let parts = version.split_once('.').and_then(|(high, low)| Some((high.parse().ok()?, low.parse().ok()?)));
        let Some((generation, epoch)) = parts else {
            return self.checker.violate(at, Rule::OneRoster, format!("{version:?} is no version of a roster"));
        };
        let version = Version { generation, epoch };
        self.checker.roster(at, member, version, RosterHash(key(hash)));
        self.checker.members(at, version, ids.iter().map(|id| MemberId(key(id))).collect());
        self.state.voters.insert(member, voters.iter().map(|id| MemberId(key(id))).collect());
    }

    /// Checks that fencing tokens rise from one manager of a node to the next.
    fn token(&mut self, at: u64, node: &str, member: usize, token: Option<&str>) {
        if let Some(token) = token.and_then(token_of) {
            self.count("token");
            self.checker.token(at, node, member, token);
            // An isolated manager keeps using a lost token until its lease ends, which does not store it again.
            if self.state.lost_tokens.get(node) == Some(&token) {
                self.checker.forget_token(node);
            }
        }
    }

    fn acting(&mut self, at: u64, node: &str) {
        let Some(acting) = self.state.acting.get(node) else { return };
        let members: Vec<_> = acting.iter().filter(|(_, until)| **until > at).map(|(member, _)| *member).collect();
        self.checker.acting(at, node, &members);
    }

    fn authority(&mut self, at: u64, member: usize, what: &str) {
        let timing = self.timing();
        let (Some(voters), Some(me)) = (self.state.voters.get(&member), self.state.ids.get(&member)) else { return };
        let site = self.state.sites.entry(member).or_default();
        self.checker.site_authority(at, Authority { member, me: *me, voters, timing }, site, at, what);
    }
}

/// Hashes the text of an id to an id of fixed length.
fn key<const N: usize>(text: &str) -> [u8; N] {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes());
    std::array::from_fn(|i| digest.as_ref()[i])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::run_with;
    use crate::runner::Options;
    use crate::scenario::find;
    use crate::trace;

    fn head() -> Head {
        let members = ["a", "b", "c"].map(str::to_owned).to_vec();
        Head { trace: 1, scenario: "x".into(), seed: 0, lease: 2.0, margin: 0.05, drift: 0.025, members }
    }

    fn rules(text: &str) -> Vec<Rule> {
        let head = serde_json::to_string(&head()).expect("JSON");
        let (head, lines) = trace::read(&format!("{head}\n{text}")).expect("a trace");
        audit(&head, &lines).violations.iter().map(|violation| violation.rule).collect()
    }

    const STARTS: &str = r#"{"t":0,"m":"a","is":"start","id":"A","incarnation":1}
{"t":0,"m":"a","is":"roster","version":"0.3","hash":"x","voters":["A","B","C"],"ids":["A","B","C"]}
{"t":1,"m":"a","is":"granted","voter":"B","sent":0.99}
{"t":1,"m":"a","is":"acts","node":"n1","until":2.8}
"#;

    #[test]
    fn concurrent_managers_are_detected_and_successive_ones_are_accepted() {
        let other =
            |t: f64| format!("{STARTS}{{\"t\":{t},\"m\":\"b\",\"is\":\"acts\",\"node\":\"n1\",\"until\":{}}}", t + 1.8);
        assert_eq!(rules(&other(2.9)), []);
        assert_eq!(rules(&other(2.7)), [Rule::OneManager]);
        let ended = STARTS.to_owned() + "{\"t\":2,\"m\":\"a\",\"is\":\"end\",\"how\":\"killed\"}\n";
        assert_eq!(rules(&format!("{ended}{{\"t\":2.1,\"m\":\"b\",\"is\":\"acts\",\"node\":\"n1\",\"until\":4}}")), []);
    }

    #[test]
    fn acting_without_a_majority_is_detected() {
        assert_eq!(
            rules(&format!("{STARTS}{}", r#"{"t":3.5,"m":"a","is":"acts","node":"n2","until":4}"#)),
            [Rule::LockDown]
        );
    }

    #[test]
    fn a_violation_of_each_other_rule_is_detected() {
        let two = r#"{"t":1,"m":"b","is":"roster","version":"0.3","hash":"y","voters":["A"],"ids":["A"]}"#;
        assert_eq!(rules(&format!("{STARTS}{two}")), [Rule::OneRoster]);
        let early = r#"{"t":1,"m":"a","is":"acknowledged","write":"w","copies":1,"voters":3}"#;
        assert_eq!(rules(&format!("{STARTS}{early}")), [Rule::NothingLost]);
        let twice = r#"{"t":2,"m":"a","is":"start","id":"A","incarnation":1}"#;
        assert_eq!(rules(&format!("{STARTS}{twice}")), [Rule::Incarnation]);
        let joins = |id| format!("{{\"t\":2,\"m\":\"c\",\"is\":\"joined\",\"invite\":\"i\",\"id\":\"{id}\"}}\n");
        assert_eq!(rules(&format!("{}{}", joins("X"), joins("Y"))), [Rule::Once]);
        let action =
            |m, id| format!("{{\"t\":2,\"m\":\"{m}\",\"is\":\"action\",\"node\":\"n1\",\"id\":{id},\"until\":3}}\n");
        assert_eq!(rules(&format!("{}{}", action("b", 1), action("c", 2))), [Rule::OneManager]);
    }

    #[test]
    fn a_decreasing_token_is_detected_if_tokens_are_recorded() {
        let acts = |t: f64, m: &str, token: &str| {
            let until = t + 0.1;
            format!("{{\"t\":{t},\"m\":\"{m}\",\"is\":\"acts\",\"node\":\"n9\",\"until\":{until}{token}}}\n")
        };
        let (first, second) = (",\"token\":\"0.3.1\"", ",\"token\":\"0.3.2\"");
        assert_eq!(rules(&format!("{STARTS}{}{}", acts(1.5, "a", first), acts(2.0, "b", second))), []);
        assert_eq!(rules(&format!("{STARTS}{}{}", acts(1.5, "a", second), acts(2.0, "b", first))), [Rule::OneManager]);
        assert_eq!(rules(&format!("{STARTS}{}{}", acts(1.5, "a", ""), acts(2.0, "b", ""))), []);
    }

    #[test]
    fn only_a_restored_member_may_repeat_an_incarnation() {
        let start = r#"{"t":1.0,"m":"a","is":"start","id":"a","incarnation":1}"#;
        let restored = r#"{"t":1.0,"m":"a","is":"restored"}"#;
        assert_eq!(rules(&format!("{start}\n{start}\n")), [Rule::Incarnation]);
        assert_eq!(rules(&format!("{start}\n{restored}\n{start}\n")), []);
    }

    #[test]
    fn a_rollback_excuses_only_the_tokens_that_are_newer_than_the_disk() {
        let issued = r#"{"t":1.5,"m":"a","is":"acts","node":"n1","until":1.6,"token":"0.1.1"}"#;
        let reused = r#"{"t":2.0,"m":"b","is":"acts","node":"n1","until":2.1,"token":"0.1.1"}"#;
        let snapshot = r#"{"t":1.5,"m":"a","is":"snapshot","number":0}"#;
        let healed = r#"{"t":1.8,"is":"healed","number":0,"what":""}"#;
        let is_violated =
            |lines: &[&str]| rules(&format!("{STARTS}{}\n", lines.join("\n"))).contains(&Rule::OneManager);
        assert!(!is_violated(&[snapshot, issued, healed, reused]));
        let continued = r#"{"t":1.85,"m":"a","is":"acts","node":"n1","until":1.9,"token":"0.1.1"}"#;
        assert!(!is_violated(&[snapshot, issued, healed, continued, reused]));
        assert!(is_violated(&[snapshot, issued, healed, &continued.replace("0.1.1", "0.1.2"), reused]));
        assert!(is_violated(&[issued, snapshot, healed, reused]));
        assert!(is_violated(&[snapshot, issued, reused]));
        assert!(is_violated(&[issued, healed, reused]));
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_number() {
        let head = serde_json::to_string(&head()).expect("JSON");
        assert!(trace::read(&format!("{head}\n\nnonsense")).expect_err("a mistake").starts_with("line 3: "));
        assert!(trace::read("{}").expect_err("a mistake").starts_with("line 1"));
    }

    #[test]
    fn the_trace_of_a_clean_run_passes_the_offline_check() {
        assert_trace_passes("split-minority", 1);
        assert_trace_passes("cold-start", 2);
    }

    #[test]
    #[ignore = "second tier"]
    fn heavy_the_trace_of_random_faults_passes_the_offline_check() {
        assert_trace_passes("random", 3);
    }

    fn assert_trace_passes(name: &str, seed: u64) {
        let options = Options { trace: true, ..Options::default() };
        let report = run_with(&find(name).expect("a scenario"), seed, &options);
        let (head, lines) = report.trace.expect("a trace was asked for");
        let text = trace::write(&head, &lines).expect("JSON");
        let (head, lines) = trace::read(&text).expect("what was written");
        let audit = audit(&head, &lines);
        assert_eq!(audit.violations, [], "{name}");
        assert!(["act", "grant", "roster", "acknowledged"].iter().all(|what| audit.premises[what] > 5));
    }
}
