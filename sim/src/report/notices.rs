//! Lists each period in which members could not write or nodes had no manager. `collective what-if` prints these.

use collective_api::text::fold_for_people;
use collective_types::count::count;
use collective_types::name::NodeName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Gap, Samples, shortened};
use crate::member::name;

/// The length from which a noderange in a message is cut.
const NAMES_WIDTH: usize = 190;

/// Something that users notice.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Notice {
    /// Its first second.
    from_s: usize,
    /// The first second in which it is over; null if it lasts to the end.
    to_s: Option<usize>,
    /// Whether it is a real outage, rather than a failover or the loss of a member that others can replace.
    pub(super) is_loss: bool,
    /// How many nodes wait.
    nodes: usize,
    /// Their names, as a noderange.
    noderange: String,
    pub(super) message: String,
    /// Its main cause.
    reason: String,
}

impl Notice {
    fn new(samples: &Samples<'_>, gap: Gap, is_loss: bool, waiting: &[&NodeName], what: &str) -> Self {
        let to_s = (gap.to < samples.probes.len()).then_some(gap.to);
        let until = to_s.map_or_else(|| "onwards".to_owned(), |to| format!("to {to} s"));
        let names = samples.names_of(waiting);
        let noderange = fold_for_people(names.iter().copied());
        let mut message = format!("from {} s {until} {what}", gap.from);
        if !names.is_empty() {
            message += &format!(": {}", shortened(&noderange, NAMES_WIDTH));
        }
        Self { from_s: gap.from, to_s, is_loss, nodes: names.len(), noderange, message, reason: gap.cause.to_string() }
    }
}

/// Returns what users notice, in the order in which it begins.
pub(super) fn of(samples: &Samples<'_>) -> Vec<Notice> {
    let mut waits = Vec::new();
    for node in samples.nodes() {
        waits.extend(samples.manager_gaps(node).into_iter().map(|gap| (node, gap)));
    }
    let mut refusals = Vec::new();
    for member in samples.members() {
        refusals.extend(samples.write_gaps(member).into_iter().map(|gap| (member, gap)));
    }
    let outside = if samples.members().any(|member| samples.has_site(member)) { " outside of sites" } else { "" };
    let mut notices = Vec::new();
    for stop in samples.total_gaps() {
        refusals.retain(|(_, gap)| !samples.is_part_of(gap, &stop));
        let (nodes, gaps): (Vec<_>, Vec<_>) = waits.extract_if(.., |(_, gap)| samples.is_part_of(gap, &stop)).unzip();
        let mut what = format!("no member can write{outside}");
        if let Some(last) = gaps.iter().map(|gap| gap.to).max() {
            what = format!("no member can write or manage nodes{outside}; {}", waiting(samples, &nodes));
            if last > stop.to && last < samples.probes.len() {
                what += &format!(", the last until {last} s");
            }
        }
        notices.push(Notice::new(samples, stop, true, &nodes, &what));
    }
    for (members, gap) in together(refusals, samples.lease_s()) {
        let names: Vec<_> = members.iter().map(|member| name(*member)).collect();
        let mut probes = samples.probes[gap.from..gap.to].iter();
        let writes_in_site = probes.any(|probe| members.iter().any(|member| probe.members[*member].writes_in_site));
        let scope = if writes_in_site { outside } else { "" };
        let what = format!("{} cannot write{scope}", fold_for_people(names.iter().map(String::as_str)));
        notices.push(Notice::new(samples, gap, false, &[], &what));
    }
    for (nodes, gap) in together(waits, samples.lease_s()) {
        let how = if gap.is_failover {
            "during failover".to_owned()
        } else if gap.cause.has_manager() {
            format!("because {}", gap.cause)
        } else {
            "without a manager".to_owned()
        };
        notices.push(Notice::new(
            samples,
            gap,
            !gap.is_failover,
            &nodes,
            &format!("{} {how}", waiting(samples, &nodes)),
        ));
    }
    notices.sort_by_key(|notice| notice.from_s);
    notices
}

fn waiting(samples: &Samples<'_>, nodes: &[&NodeName]) -> String {
    let number = samples.names_of(nodes).len();
    format!("{} {}", count(number, "node"), if number == 1 { "waits" } else { "wait" })
}

/// Joins the gaps that begin and end within `near` seconds of the first one like them.
fn together<T>(mut gaps: Vec<(T, Gap)>, near: usize) -> Vec<(Vec<T>, Gap)> {
    let mut joined = Vec::new();
    while let Some(&(_, first)) = gaps.first() {
        let is_like = |gap: &Gap| {
            gap.is_failover == first.is_failover
                && gap.cause.has_manager() == first.cause.has_manager()
                && gap.from.abs_diff(first.from).max(gap.to.abs_diff(first.to)) <= near
        };
        let mut whole = first;
        let mut subjects = Vec::new();
        for (subject, gap) in gaps.extract_if(.., |(_, gap)| is_like(gap)) {
            whole.from = whole.from.min(gap.from);
            whole.to = whole.to.max(gap.to);
            subjects.push(subject);
        }
        joined.push((subjects, whole));
    }
    joined
}
