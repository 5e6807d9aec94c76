//! Derives the user-visible outages in a simulation, and their durations, from the simulator's per-second probes.

use std::collections::BTreeSet;

use collective_types::count::count;
use collective_types::name::NodeName;
use serde::{Deserialize, Serialize};

use super::model::Model;
use crate::format::fold_for_people;
use crate::render::shortened;

/// One second of a simulation.
#[derive(Debug, Deserialize)]
pub(super) struct Probe {
    /// For each member, whether a write succeeded; none if the simulation ended before the answer.
    writes: Vec<Option<bool>>,
    /// For each node, the number of its manager.
    managers: Vec<Option<usize>>,
}

/// Something that users notice.
#[derive(Debug, Serialize)]
pub(super) struct Notice {
    /// Its first second.
    from_s: usize,
    /// The first second in which it is over; none if it lasts to the end.
    pub(super) to_s: Option<usize>,
    /// Whether it is a real outage, rather than a failover or the loss of a member that others can replace.
    pub(super) is_loss: bool,
    /// How many nodes wait.
    nodes: usize,
    /// Their names, as a noderange.
    noderange: String,
    pub(super) message: String,
}

/// The seconds from `from` to before `to` in which some members or nodes lack something.
#[derive(Clone, Debug)]
struct Span {
    from: usize,
    to: usize,
    is_takeover: bool,
    /// The numbers of the members or nodes.
    of: Vec<usize>,
}

/// Returns what users notice, in the order in which it begins.
pub(super) fn notices(model: &Model, probes: &[Probe]) -> Vec<Notice> {
    let is_known = |probe: &&Probe| probe.writes.contains(&Some(true)) || !probe.writes.contains(&None);
    let probes = &probes[..probes.iter().take_while(is_known).count()];
    // A takeover takes one or two leases.
    let (end, takeover) = (probes.len(), 3 * model.lease_s + 1);
    let mut waits = Vec::new();
    for node in 0..model.nodes.len() {
        let manager = |second: usize| *probes.get(second)?.managers.get(node)?;
        for mut span in spans(probes, node, |probe| probe.managers.get(node) == Some(&None)) {
            let (before, after) = (span.from.checked_sub(1).and_then(manager), manager(span.to));
            span.is_takeover = after.is_some() && after != before && span.to - span.from <= takeover;
            waits.push(span);
        }
    }
    let mut refusals: Vec<_> = (0..model.members.len())
        .filter(|member| !model.down.contains(&model.members[*member]))
        .flat_map(|member| spans(probes, member, |probe| probe.writes.get(member) == Some(&Some(false))))
        .collect();
    // The probes write a node of the collective.
    let outside = if model.sites.is_empty() { "" } else { " outside of sites" };
    let mut found = Vec::new();
    let mut tell = |span: &Span, is_loss, waiting: Vec<&NodeName>, what: String| {
        let (from_s, to_s) = (span.from, Some(span.to).filter(|to| *to < end));
        let until = to_s.map_or_else(|| "onwards".to_owned(), |to| format!("to {to} s"));
        let noderange = fold_for_people(waiting.iter().map(|node| node.as_str()));
        let names = if waiting.is_empty() { String::new() } else { format!(": {}", shortened(&noderange)) };
        let message = format!("from {from_s} s {until} {what}{names}");
        found.push(Notice { from_s, to_s, is_loss, nodes: waiting.len(), noderange, message });
    };
    for stop in spans(probes, 0, |probe| !probe.writes.contains(&Some(true))) {
        let is_part = |span: &mut Span| {
            let overlaps = span.from <= stop.to && span.to > stop.from;
            overlaps && span.from + 1 >= stop.from && span.to <= stop.to + takeover
        };
        refusals.retain_mut(|span| !is_part(span));
        let waiting: Vec<_> = waits.extract_if(.., is_part).collect();
        let Some(last) = waiting.iter().map(|span| span.to).max() else {
            tell(&stop, true, Vec::new(), format!("no member can write{outside}"));
            continue;
        };
        let (nodes, wait) = model.waiting(waiting.into_iter().flat_map(|span| span.of));
        let later = if last > stop.to && last < end { format!(", the last until {last} s") } else { String::new() };
        tell(&stop, true, nodes, format!("no member can write or manage nodes{outside}; {wait}{later}"));
    }
    for span in together(refusals, model.lease_s) {
        let members = fold_for_people(span.of.iter().map(|member| model.members[*member].as_str()));
        let is_in_site = |member: &usize| model.sites.iter().any(|(_, own)| own.contains(&model.members[*member]));
        let scope = if span.of.iter().any(is_in_site) { outside } else { "" };
        tell(&span, false, Vec::new(), format!("{members} cannot write{scope}"));
    }
    for span in together(waits, model.lease_s) {
        let (nodes, wait) = model.waiting(span.of.iter().copied());
        let what = if span.is_takeover { "during failover" } else { "without a manager" };
        tell(&span, !span.is_takeover, nodes, format!("{wait} {what}"));
    }
    found.sort_by_key(|notice| notice.from_s);
    found
}

/// Returns the spans in which one member or node lacks something.
fn spans(probes: &[Probe], of: usize, lacks: impl Fn(&Probe) -> bool) -> Vec<Span> {
    let (mut spans, mut from) = (Vec::new(), 0);
    for alike in probes.chunk_by(|one, next| lacks(one) == lacks(next)) {
        let to = from + alike.len();
        spans.extend(lacks(&alike[0]).then(|| Span { from, to, is_takeover: false, of: vec![of] }));
        from = to;
    }
    spans
}

/// Joins the spans that begin and end within `near` seconds of the first one like them.
fn together(spans: Vec<Span>, near: usize) -> Vec<Span> {
    let mut joined: Vec<((usize, usize), Span)> = Vec::new();
    for span in spans {
        let is_like = |((from, to), other): &&mut ((usize, usize), Span)| {
            other.is_takeover == span.is_takeover && from.abs_diff(span.from).max(to.abs_diff(span.to)) <= near
        };
        match joined.iter_mut().find(is_like) {
            Some((_, other)) => {
                (other.from, other.to) = (other.from.min(span.from), other.to.max(span.to));
                other.of.extend(span.of);
            }
            None => joined.push(((span.from, span.to), span)),
        }
    }
    joined.into_iter().map(|(_, span)| span).collect()
}

impl Model {
    /// Returns the real nodes for which these simulated ones stand, and their number in words.
    fn waiting(&self, simulated: impl Iterator<Item = usize>) -> (Vec<&NodeName>, String) {
        let kinds: BTreeSet<_> = simulated.map(|node| self.nodes[node]).collect();
        let nodes: Vec<_> = kinds.into_iter().flat_map(|kind| &self.kinds[kind].1).collect();
        let words = format!("{} {}", count(nodes.len(), "node"), if nodes.len() == 1 { "waits" } else { "wait" });
        (nodes, words)
    }
}

#[cfg(test)]
mod tests {
    use collective_types::name::MemberName;
    use snapbox::{assert_data_eq, str};

    use super::*;
    use crate::commands::what_if::model::Kind;

    /// Reads a letter a second for each of two members (`w` writes, `?` unanswered), and a manager for each of three nodes.
    fn told(writes: [&str; 2], managers: [&str; 3]) -> String {
        let members: Vec<_> = ["a1", "a2"].iter().filter_map(|name| MemberName::new(name).ok()).collect();
        let named = |numbers: std::ops::Range<u32>| numbers.flat_map(|n| NodeName::new(&format!("n{n}"))).collect();
        let kinds = vec![(Kind::default(), named(100..400)), (Kind::default(), named(400..500))];
        let model = Model { members, kinds, nodes: vec![0, 0, 1], lease_s: 1, ..Model::default() };
        let probe = |second: usize| Probe {
            writes: writes.map(|row| Some(&row[second..=second]).filter(|it| *it != "?").map(|it| it == "w")).into(),
            managers: managers.map(|row| row[second..=second].parse().ok()).into(),
        };
        let probes: Vec<_> = (0..writes[0].len()).map(probe).collect();
        let line = |notice: Notice| format!("{}: {}", if notice.is_loss { "loss" } else { "no loss" }, notice.message);
        notices(&model, &probes).into_iter().map(line).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn a_stop_of_all_is_one_sentence() {
        let found = told(["w.....www", "w......ww"], ["00......0", "11.....11", "00.....00"]);
        assert_data_eq!(
            found,
            str![
                "loss: from 1 s to 6 s no member can write or manage nodes; 400 nodes wait, the last until 8 s: n[100-499]"
            ]
        );
    }

    #[test]
    fn a_takeover_is_no_loss_but_a_wait_for_the_same_manager_is() {
        let found = told(["wwwwww", "w...ww"], ["000000", "1..000", "1...11"]);
        assert_data_eq!(
            found,
            str![[r#"
no loss: from 1 s to 4 s a2 cannot write
no loss: from 1 s to 3 s 300 nodes wait during failover: n[100-399]
loss: from 1 s to 4 s 100 nodes wait without a manager: n[400-499]
"#]]
        );
    }

    #[test]
    fn what_has_no_end_or_no_answer_is_not_made_up() {
        assert_data_eq!(told(["w..", "w.."], ["000"; 3]), str!["loss: from 1 s onwards no member can write"]);
        assert_eq!(told(["w??", "w.."], ["000"; 3]), "");
    }
}
