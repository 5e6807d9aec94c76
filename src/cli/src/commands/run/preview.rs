//! Describes the nodes that an action would affect, for the confirmation prompt and for `--dry-run`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::operation::output::apparent_power_state;
use collective_api::{ActionResult, ActionSummary, Nodes, Note, ReservedNodes, STATE_UNKNOWN, Target, call};
use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::{NodeName, natural_cmp};
use collective_types::person::owner_of;
use serde::Serialize;

use super::{ActionCall, RunOptions, trouble};
use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::erasures::erased_disks;
use crate::noderanges::{expand_machines, range_of};
use crate::render::{machines, shortened};
use crate::reservations::running_changes;
use crate::text::Text;

/// The location attributes, each with its label.
const PLACES: [(&str, &str); 4] =
    [("location.room", "rooms"), ("location.row", "rows"), ("location.rack", "racks"), ("groups", "groups")];
/// How many places of one kind are named.
const NAMED_MAX: usize = 8;
/// The timeout for reading power states. It is short, because the user is waiting for the prompt.
const POWER_QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest polling interval, in milliseconds, at which a monitor's state is used instead of a query.
const MONITOR_TRUSTED_MS: u64 = 120_000;
const POWER: &str = "power";

/// The nodes that an action would affect. With `-o json`, this is the output of `--dry-run`.
#[derive(Debug, Serialize)]
pub(super) struct Preview {
    /// `collective.preview/1`.
    schema: &'static str,
    action: String,
    arguments: Vec<String>,
    /// The affected nodes.
    pub(super) nodes: Vec<NodeName>,
    /// When the last of them got its name.
    #[serde(skip)]
    pub(super) named_at: Option<u64>,
    /// How many of the nodes are in each room, row, rack and group.
    places: BTreeMap<&'static str, BTreeMap<String, usize>>,
    /// How many are on, off, or in an unknown state.
    power: BTreeMap<String, usize>,
    /// How many of these states come from a monitor's last poll. The other nodes were queried directly.
    last_known: usize,
    reserved: Vec<ReservedNodes>,
    /// The nodes of the noderange that would be refused, because others have reserved them.
    left_out: Vec<NodeName>,
    /// The error results of the nodes in `left_out`.
    #[serde(skip)]
    pub(super) refusals: Vec<ActionResult>,
    /// The line that names the disks which a deployment erases.
    #[serde(skip)]
    pub(super) erased_disks: Option<Note>,
    /// Whether this member has the action.
    #[serde(skip)]
    is_known: bool,
}

impl Preview {
    /// Builds the preview of a call, without power states. `known` are the actions of this member.
    pub(super) fn of(
        cx: &mut Context<'_, '_>,
        order: &ActionCall,
        known: &[ActionSummary],
        options: &RunOptions,
    ) -> Result<Self, Failure> {
        let Nodes { mut nodes, named_at, .. } = expand_machines(cx, &order.nodes)?;
        let reserved = reserved(cx, &order.nodes)?;
        let is_held_back = !options.anyway && order.changes(known) != Some(false);
        let mut refusals = if is_held_back { refusals(cx, &reserved) } else { BTreeMap::new() };
        let refusals: Vec<_> = nodes.iter().filter_map(|node| refusals.remove(node)).collect();
        let left_out: BTreeSet<_> = refusals.iter().map(|result| result.node.clone()).collect();
        nodes.retain(|node| !left_out.contains(node));

        let erased_disks = match options.erases {
            Some(mode) if !nodes.is_empty() => Some(erased_disks(cx, &range_of(&nodes), mode)?),
            _ => None,
        };
        Ok(Self {
            schema: "collective.preview/1",
            action: order.action.clone(),
            arguments: order.arguments.clone(),
            places: places(cx, &nodes),
            nodes,
            named_at,
            power: BTreeMap::new(),
            last_known: 0,
            erased_disks,
            reserved,
            left_out: left_out.into_iter().collect(),
            refusals,
            is_known: known.is_empty() || order.changes(known).is_some(),
        })
    }

    /// Counts the nodes that are on and off, which may query their BMCs.
    pub(super) fn add_power_states(&mut self, cx: &mut Context<'_, '_>, known: &[ActionSummary]) {
        (self.power, self.last_known) = power(cx, &self.nodes, known);
    }

    /// Returns what a confirmation applies to: the machines, their places and reservations, and the disks to erase.
    pub(super) fn scope(&self) -> impl Serialize {
        let reserved: Vec<_> = self.reserved.iter().map(|found| (&found.folded, &found.reservation.by)).collect();
        (&self.nodes, self.named_at, &self.places, reserved, &self.erased_disks)
    }

    /// Formats the preview. `what` is the action as the user named it.
    pub(super) fn text(&self, what: &str) -> String {
        let mut text = Text::default();
        let names = |nodes: &[NodeName]| {
            shortened(&noderange::with_dashes(&noderange::fold_blocks(nodes.iter().map(NodeName::as_str))))
        };
        text.line(match self.nodes.len() {
            0 => format!("{what} would affect no nodes"),
            nodes => format!("{what} would affect {}: {}", count(nodes, "node"), names(&self.nodes)),
        });
        for (word, places) in PLACES.iter().filter_map(|(_, word)| Some((word, self.places.get(word)?))) {
            let mut places: Vec<_> = places.iter().collect();
            places.sort_by(|(a, of_a), (b, of_b)| of_b.cmp(of_a).then_with(|| natural_cmp(a, b)));
            let more = places.len().checked_sub(NAMED_MAX + 1).map(|more| format!("and {} more", more + 1));
            let named = places.iter().take(NAMED_MAX).map(|(place, nodes)| format!("{place} ({nodes})"));
            text.line(format!("  {word:<9} {}", named.chain(more).collect::<Vec<_>>().join(", ")));
        }
        let states = [("on", "on"), ("off", "off"), (STATE_UNKNOWN, "unknown")].into_iter();
        let states = states.filter_map(|(state, word)| Some(format!("{} {word}", self.power.get(state)?)));
        let origin = match self.last_known {
            0 => String::new(),
            known => format!(" ({known} from the last poll)"),
        };
        if !self.power.is_empty() {
            text.line(format!("  power     {}{origin}", states.collect::<Vec<_>>().join(", ")));
        }
        for found in self.reserved.iter().take(NAMED_MAX) {
            text.line(format!("  reserved  {}", machines::reserved(found)));
        }
        if self.reserved.len() > NAMED_MAX {
            text.line("  reserved  for the full list: collective reserve");
        }
        text.line(match (self.reserved.is_empty(), self.left_out.len()) {
            (true, _) => "  reserved  none".to_owned(),
            (false, 0) => "  skipped   none: the reserved nodes are included".to_owned(),
            (false, nodes) => format!("  skipped   {}: {}", count(nodes, "node"), names(&self.left_out)),
        });
        if !self.is_known {
            text.line(format!("! action {} is not defined on this member", self.action));
        }
        if self.arguments.iter().any(|words| words.contains("--dry-run")) {
            text.line("! this is not a dry run: options after the action name are passed to the action");
        }
        text.finish()
    }
}

/// Returns the reservations of nodes, and the actions under way that change them.
fn reserved(cx: &mut Context<'_, '_>, range: &str) -> Result<Vec<ReservedNodes>, Failure> {
    let request = call::Machines { nodes: Some(range.to_owned()), each: false };
    let found = cx.call(request, ANSWER_TIMEOUT)?;
    Ok([found.summary.reserved, running_changes(cx, Some(range.to_owned()))?].concat())
}

/// Returns the results of the nodes that are reserved by others, or by an action under way.
fn refusals(cx: &mut Context<'_, '_>, reserved: &[ReservedNodes]) -> BTreeMap<NodeName, ActionResult> {
    let me = if reserved.is_empty() { String::new() } else { cx.signature() };
    let mut results = BTreeMap::new();
    for ReservedNodes { reservation, folded, .. } in reserved {
        if reservation.until.is_some() && owner_of(&reservation.by) == owner_of(&me) {
            continue;
        }
        let names = noderange::parse(folded).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
        for node in names.iter().filter_map(|name| NodeName::new(name).ok()) {
            results.insert(node.clone(), ActionResult::not_run(node, None, reservation.refusal()));
        }
    }
    results
}

/// Counts the nodes that are on and off, and how many of these states come from a monitor.
fn power(cx: &mut Context<'_, '_>, nodes: &[NodeName], known: &[ActionSummary]) -> (BTreeMap<String, usize>, usize) {
    let (mut power, mut unknown) = (BTreeMap::new(), nodes.iter().collect::<BTreeSet<_>>());
    let request = call::Machines { nodes: Some(range_of(nodes)), each: true };
    if let Some(found) = cx.call_optional(request, ANSWER_TIMEOUT) {
        let is_often = |every: &u64| (1..=MONITOR_TRUSTED_MS).contains(every);
        let watched =
            found.nodes.iter().filter(|it| it.manager.is_some() && it.monitors.get(POWER).is_some_and(is_often));
        for machine in watched {
            if let Some(known) = machine.states.get(POWER).filter(|known| ["on", "off"].contains(&&*known.state)) {
                *power.entry(known.state.clone()).or_default() += 1;
                unknown.remove(&machine.node);
            }
        }
    }
    let last_known = nodes.len().saturating_sub(unknown.len());
    // A custom action may override the built-in one, and change the power state with any argument.
    let may_ask = known.iter().any(|known| known.action == POWER && known.reads.iter().any(|word| word == "status"));
    let question = call::Run {
        nodes: range_of(unknown.iter().copied()),
        action: POWER.to_owned(),
        arguments: vec!["status".to_owned()],
        number: None,
        anyway: false,
        part_of: None,
    };
    if may_ask
        && !unknown.is_empty()
        && let Some(ran) = cx.call_optional(question, POWER_QUERY_TIMEOUT)
    {
        for result in ran.results.iter().filter(|result| trouble(result).is_none()) {
            if let Some(state) = apparent_power_state(result) {
                *power.entry(state.word().to_owned()).or_default() += 1;
                unknown.remove(&result.node);
            }
        }
    }
    power.extend((!unknown.is_empty()).then(|| (STATE_UNKNOWN.to_owned(), unknown.len())));
    (power, last_known)
}

/// Counts the nodes in each place.
fn places(cx: &mut Context<'_, '_>, nodes: &[NodeName]) -> BTreeMap<&'static str, BTreeMap<String, usize>> {
    let (target, names) = (Target::Nodes(range_of(nodes)), PLACES.map(|(name, _)| name.to_owned()).into());
    let request = call::Attributes { target, names, blame: false, stale: false };
    let mut places: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    let Some(found) = cx.call_optional(request, ANSWER_TIMEOUT) else { return places };
    for (name, value) in found.nodes.iter().flat_map(|node| &node.attributes) {
        let Some((_, word)) = PLACES.iter().find(|(attribute, _)| *attribute == name.as_str()) else { continue };
        let value = value.value.as_deref().unwrap_or_default();
        for place in value.split(|letter| letter == ',' && *word == "groups").filter(|place| !place.is_empty()) {
            *places.entry(*word).or_default().entry(place.to_owned()).or_default() += 1;
        }
    }
    places
}
