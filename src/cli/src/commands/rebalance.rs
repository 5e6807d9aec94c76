//! `collective rebalance`: spreads nodes evenly over their candidate managers, a few at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{
    Balance, ErrorCode, HAND_OVER_MAX, NodeMoves, Question, Refusal, Request, Response, StayingNodes, call,
};
use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::{MemberName, NodeName};

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::options::Format;
use crate::progress::ProgressLine;
use crate::render::Form;
use crate::signals::{SIGNALED, interrupted};

/// How long planning for a hundred thousand nodes may take on a slow host.
const PLAN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the managers may take to hand over nodes, and others to take them over.
const MOVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of plans, if concurrent moves force replanning.
const PLANS_MAX: u32 = 10;
/// How often to check whether nodes are managed again.
const INTERVAL: Duration = Duration::from_millis(100);

/// The arguments of `collective rebalance`.
#[derive(Debug, Args)]
#[command(after_help = "\
Nodes with collective.manager, or with the policy `ordered`, move to their first available member.
All others are distributed evenly across their candidates. A node with a running action moves when
the action ends, or stays if that takes longer than --timeout (default: 30s). Ctrl-C stops after
the current batch.")]
pub(crate) struct RebalanceArgs {
    /// Nodes that may be moved [default: all]
    noderange: Option<String>,
    /// Show what would move without moving anything
    #[arg(long)]
    dry_run: bool,
    /// Batch size; the next batch starts when these nodes have a manager again
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = at_a_time)]
    at_a_time: usize,
    /// Move more than 500 nodes without confirmation
    #[arg(short, long)]
    yes: bool,
    /// Ask for confirmation if more than N nodes would move
    #[arg(short, long, value_name = "N")]
    maxnodes: Option<usize>,
}

fn at_a_time(text: &str) -> Result<usize, String> {
    let number = text.parse().ok().filter(|number| (1..=HAND_OVER_MAX).contains(number));
    number.ok_or_else(|| format!("expected a number from 1 to {HAND_OVER_MAX}"))
}

/// Plans the moves, asks for confirmation if there are many, and executes them.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RebalanceArgs) -> Result<u8, Failure> {
    exchange_first(cx)?;
    cx.guard_change(args.noderange.as_deref().unwrap_or_default())?;
    let request = call::PlanBalance { nodes: args.noderange.clone() };
    let plan = cx.call(request, PLAN_TIMEOUT)?;
    if args.dry_run || plan.moves.is_empty() {
        cx.print(&Response::Balance(Balance { dry_run: args.dry_run, ..plan }), Form::Plain)?;
        return Ok(0);
    }

    let nodes = plan.moves.iter().map(|moves| moves.nodes.len()).sum();
    let over_limit = Question::over_limit(&cx.answers, nodes, format!("{} would move", count(nodes, "node")));
    let question = over_limit.or_else(|| Question::about_many(nodes, "move"));
    cx.confirm_change(|_| Ok(question.clone()))?;

    let signal = watch_signals();
    let mut work = Work::new(plan, args.noderange, ProgressLine::new(cx));
    let mut outcome = Ok(());
    while outcome.is_ok() && signal.load(Ordering::Relaxed) == 0 && work.goes_on(cx)? {
        work.show_progress();
        outcome = work.move_some(cx, args.at_a_time);
    }
    work.progress.erase();
    let (done, trouble) = work.end();
    let is_json = matches!(cx.format, Format::Json | Format::Jsonl);
    let failure = outcome.err().or(trouble.map(Failure::Refused));
    if let (Some(_), true) = (&failure, is_json) {
        // The document on stdout is the error.
        let moved = done.moves.iter().map(|moves| moves.nodes.len()).sum();
        cx.note(format!("{} moved before the error", count(moved, "node")))?;
    } else {
        for stayed in &done.stayed {
            let nodes = fold_for_people(stayed.nodes.iter().map(NodeName::as_str));
            cx.note(format!("{} did not move: {nodes}: {}", count(stayed.nodes.len(), "node"), stayed.reason))?;
        }
        if failure.is_none() || !done.moves.is_empty() {
            cx.print(&Response::Balance(done), Form::Plain)?;
        }
    }
    match (failure, signal.load(Ordering::Relaxed)) {
        (Some(failure), _) => Err(failure),
        (None, 0) => Ok(0),
        (None, signal) => Ok(u8::try_from(SIGNALED + signal).unwrap_or(u8::MAX)),
    }
}

/// Waits until the members have synced. The planning member or a manager may not have received the last `undrain` yet.
fn exchange_first(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    match cx.request(&Request::Converge, ANSWER_TIMEOUT) {
        // A slow member must not prevent the rebalance.
        Err(Failure::Refused(late)) if late.code == ErrorCode::TimedOut => {
            cx.note(format!("{}; the plan may not reflect the latest changes", late.message))
        }
        answer => answer.map(drop),
    }
}

/// Returns a value that becomes the number of the signal when this process is interrupted. The second signal ends it at
/// once.
fn watch_signals() -> Arc<AtomicI32> {
    let seen = Arc::new(AtomicI32::new(0));
    let number = Arc::clone(&seen);
    let wait = move || {
        while let Some(signal) = interrupted() {
            let signal = signal.as_raw_value();
            if number.swap(signal, Ordering::Relaxed) != 0 {
                std::process::exit(SIGNALED + signal);
            }
            // `eprint!` would panic if the terminal is closed.
            let _ = io::stderr().write_all(b"\ncollective: interrupted; stopping after the current batch of nodes\n");
        }
    };
    // Without this thread, an interrupt ends the process at once. Nodes that are moving still arrive.
    let _ = thread::Builder::new().name("interrupt".to_owned()).spawn(wait);
    seen
}

/// A node, its manager, and the next one.
type Move = (NodeName, MemberName, MemberName);

/// The moves that are made, and those that are left.
struct Work {
    /// The nodes that may move; none for all.
    selected: Option<String>,
    plan: Balance,
    plans: u32,
    /// How many nodes of the present plan have moved from one member to another.
    moved_by_plan: BTreeMap<(MemberName, MemberName), usize>,
    waiting: VecDeque<Move>,
    /// The moves that were rejected at first, mostly because of a running action.
    refused: Vec<Move>,
    /// Whether the rejected moves are now being retried.
    is_last_try: bool,
    /// The nodes that were already moving, mostly because another user is rebalancing at the same time.
    on_their_way: BTreeSet<NodeName>,
    moved: BTreeMap<(MemberName, MemberName), Vec<NodeName>>,
    /// The nodes that did not move, by the reason.
    stayed: BTreeMap<String, Vec<NodeName>>,
    /// The first error whose cause is not a running action.
    trouble: Option<Refusal>,
    progress: ProgressLine,
}

impl Work {
    fn new(plan: Balance, selected: Option<String>, progress: ProgressLine) -> Self {
        Self {
            selected,
            waiting: moves_of(&plan),
            plan,
            plans: 1,
            moved_by_plan: BTreeMap::new(),
            refused: Vec::new(),
            is_last_try: false,
            on_their_way: BTreeSet::new(),
            moved: BTreeMap::new(),
            stayed: BTreeMap::new(),
            trouble: None,
            progress,
        }
    }

    /// Returns whether there is more to move. The moves that were refused come last.
    fn goes_on(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Failure> {
        // Somebody else may have moved other nodes meanwhile, so a plan that went well is checked by another.
        let went_well = self.refused.is_empty() && self.stayed.is_empty() && self.plans < PLANS_MAX;
        if self.waiting.is_empty() && (went_well || !self.on_their_way.is_empty()) {
            self.plan_again(cx)?;
        }
        if self.waiting.is_empty() && !self.refused.is_empty() {
            self.is_last_try = true;
            self.waiting = std::mem::take(&mut self.refused).into();
            let nodes = fold_for_people(self.waiting.iter().map(|(node, ..)| node.as_str()));
            self.progress.erase();
            cx.note(format!("waiting for actions on {nodes}"))?;
        }
        Ok(!self.waiting.is_empty())
    }

    /// Waits for concurrent moves to complete, and plans the remaining ones.
    fn plan_again(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Failure> {
        let was_disturbed = !self.on_their_way.is_empty();
        wait_for_managers(cx, std::mem::take(&mut self.on_their_way).into_iter().map(|node| (node, None)).collect())?;
        exchange_first(cx)?;
        let plan = cx.call(call::PlanBalance { nodes: self.selected.clone() }, PLAN_TIMEOUT)?;
        // The member that plans may not have seen the last moves yet.
        let made: BTreeSet<_> =
            self.moved.iter().flat_map(|((_, to), nodes)| nodes.iter().map(move |node| (node, to))).collect();
        if !was_disturbed && moves_of(&plan).iter().all(|(node, _, to)| made.contains(&(node, to))) {
            return Ok(());
        }
        self.waiting = moves_of(&plan);
        // The new plan includes the rejected moves again if they are still needed.
        self.refused.clear();
        (self.plan, self.plans, self.is_last_try) = (plan, self.plans + 1, false);
        self.moved_by_plan.clear();
        Ok(())
    }

    /// Moves the next nodes, and waits until they are managed again.
    fn move_some(&mut self, cx: &mut Context<'_, '_>, at_a_time: usize) -> Result<(), Failure> {
        let lot = self.waiting.drain(..at_a_time.min(self.waiting.len()));
        let mut by_target: BTreeMap<MemberName, BTreeMap<NodeName, MemberName>> = BTreeMap::new();
        for (node, from, to) in lot {
            by_target.entry(to).or_default().insert(node, from);
        }
        let mut leaving = BTreeMap::new();
        for (to, nodes) in by_target {
            let nodes_to_move = nodes.keys().cloned().collect();
            let request = call::HandOver { nodes: nodes_to_move, to: to.clone(), wait: self.is_last_try };
            let ran = cx.call(request, MOVE_TIMEOUT)?;
            for result in ran.results {
                let Some(from) = nodes.get(&result.node) else { continue };
                match result.error {
                    None => {
                        let way = (from.clone(), to.clone());
                        *self.moved_by_plan.entry(way.clone()).or_default() += 1;
                        self.moved.entry(way).or_default().push(result.node.clone());
                        leaving.insert(result.node, Some(from.clone()));
                    }
                    Some(error) if error.code == ErrorCode::TryAgain && self.plans < PLANS_MAX => {
                        self.on_their_way.insert(result.node);
                    }
                    Some(error) if error.code == ErrorCode::Failure && !self.is_last_try => {
                        self.refused.push((result.node, from.clone(), to.clone()));
                    }
                    Some(error) => self.stays(result.node, error),
                }
            }
        }
        wait_for_managers(cx, leaving)
    }

    fn stays(&mut self, node: NodeName, error: Refusal) {
        // A busy node is not an error.
        let error = if error.code == ErrorCode::Failure { error } else { self.trouble.get_or_insert(error).clone() };
        self.stayed.entry(error.message).or_default().push(node);
    }

    /// Shows on a terminal how many nodes have moved.
    fn show_progress(&self) {
        let moved: usize = self.moved_by_plan.values().sum();
        let all: usize = self.plan.moves.iter().map(|moves| moves.nodes.len()).sum();
        self.progress.show(moved as u64, all as u64, &format!("{moved} of {} moved", count(all, "node")));
    }

    /// Returns what was done, and what went wrong.
    fn end(self) -> (Balance, Option<Refusal>) {
        let mut members = self.plan.members;
        for member in &mut members {
            let count = |is_own: &dyn Fn(&(MemberName, MemberName)) -> bool| -> usize {
                self.moved_by_plan.iter().filter(|(way, _)| is_own(way)).map(|(_, count)| count).sum()
            };
            let (gone, come) = (count(&|way| way.0 == member.member), count(&|way| way.1 == member.member));
            member.then = (member.manages + come).saturating_sub(gone);
        }
        let moves = self.moved.into_iter();
        let moves: Vec<_> =
            moves.map(|((from, to), nodes)| NodeMoves { from, to, folded: fold(&nodes), nodes }).collect();
        let stayed = self.stayed.into_iter();
        let stayed = stayed.map(|(reason, nodes)| StayingNodes { folded: fold(&nodes), nodes, reason }).collect();
        (
            Balance { changed: !moves.is_empty(), members, moves, stayed, dry_run: false, ..Balance::default() },
            self.trouble,
        )
    }
}

fn moves_of(plan: &Balance) -> VecDeque<Move> {
    let of = |moves: &NodeMoves| {
        let (from, to) = (moves.from.clone(), moves.to.clone());
        moves.nodes.clone().into_iter().map(move |node| (node, from.clone(), to.clone()))
    };
    plan.moves.iter().flat_map(of).collect()
}

/// Waits until the last of these nodes has another manager. A query about several nodes takes a snapshot of all
/// managers, so it is not worth sending before that. It is also the one that reports any problem.
fn wait_for_last(cx: &mut Context<'_, '_>, leaving: &BTreeMap<NodeName, Option<MemberName>>, until: Instant) {
    let Some((node, former)) = leaving.last_key_value() else { return };
    while Instant::now() < until {
        let request = call::Managers { nodes: Some(node.to_string()), why: false };
        let Some(found) = cx.call_optional(request, ANSWER_TIMEOUT) else { return };
        if found.stale || found.nodes.iter().all(|status| status.manager.is_some() && status.manager != *former) {
            return;
        }
        thread::sleep(INTERVAL);
    }
}

/// Waits until nodes have other managers than these, or any at all.
fn wait_for_managers(
    cx: &mut Context<'_, '_>,
    mut leaving: BTreeMap<NodeName, Option<MemberName>>,
) -> Result<(), Failure> {
    let until = Instant::now() + cx.timeout.unwrap_or(MOVE_TIMEOUT);
    while !leaving.is_empty() {
        wait_for_last(cx, &leaving, until);
        let nodes = fold(leaving.keys());
        match cx.call(call::Managers { nodes: Some(nodes.clone()), why: false }, ANSWER_TIMEOUT) {
            Ok(found) if found.stale => {
                let message = format!("quorum was lost while these nodes moved: {nodes}");
                return Err(refuse(ErrorCode::NoQuorum, message, "for details: collective status"));
            }
            Ok(found) => {
                for status in found.nodes {
                    if status.manager.is_some() && leaving.get(&status.node) != Some(&status.manager) {
                        leaving.remove(&status.node);
                    }
                }
            }
            // Somebody has removed a node.
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound => {
                let request = call::ListNodes { nodes: None, stale: true };
                let found = cx.call(request, ANSWER_TIMEOUT)?;
                let existing: BTreeSet<_> = found.nodes.into_iter().collect();
                leaving.retain(|node, _| existing.contains(node));
            }
            Err(failure) => return Err(failure),
        }
        if leaving.is_empty() {
            break;
        }
        if Instant::now() >= until {
            let nodes = fold_for_people(leaving.keys().map(NodeName::as_str));
            let message =
                format!("timed out waiting for {} to get a new manager: {nodes}", count(leaving.len(), "node"));
            return Err(refuse(ErrorCode::TimedOut, message, "to see why: collective managers --why"));
        }
        thread::sleep(INTERVAL);
    }
    Ok(())
}

fn fold<'a>(nodes: impl IntoIterator<Item = &'a NodeName>) -> String {
    noderange::fold(nodes.into_iter().map(NodeName::as_str))
}
