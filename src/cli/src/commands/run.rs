//! `collective run`: runs an action on nodes, each through its manager.

mod action_call;
mod confirm;
mod failures;
mod interrupt;
mod job;
mod options;
mod preview;
mod print;
mod progress;
mod rollout;
mod trailing;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::{Arg, Args};
use collective_api::operation::Operation;
use collective_api::{
    ActionResult, ActionSummary, Actions, ErrorCode, JobSpec, LIST_ACTIONS, Note, Ran, Refusal, Request, Response, call,
};
use collective_nodes::noderange::exclusions::may_exclude_by_attribute;
use collective_types::name::NodeName;

pub(crate) use self::action_call::ActionCall;
use self::failures::Causes;
use self::interrupt::Interrupt;
pub(crate) use self::job::only_job;
pub(crate) use self::options::RunOptions;
use self::preview::Preview;
use self::progress::Progress;
pub(crate) use self::rollout::RolloutOptions;
pub(crate) use self::trailing::may_be_sent;
use crate::aliases::formats::ConfluentFormat;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::erasures::warn_of_armed_nodes;
use crate::noderanges::{expand_machines, is_node, range_of};
use crate::options::{Format, Global};
use crate::render::{self, Form};
use crate::suggestions;
use crate::text::shown;
use crate::versions::suggest_releases;

/// How long the command may take. Each action has a deadline of its own.
pub(crate) const RUN_TIMEOUT: Duration = Duration::from_mins(10);
/// The time within which connecting fails if no daemon is running.
const ANSWERS_AT_ONCE: Duration = Duration::from_millis(100);
/// The name that marks an error line in the list of actions.
const BROKEN: &str = "!";

/// The exit status of a health check that found a critical fault.
const VERDICT_CRITICAL: u8 = 2;
/// The exit status for unknown health, which is the highest health status.
const VERDICT_UNKNOWN: u8 = 3;

/// The arguments of `collective run`.
#[derive(Debug, Args)]
#[command(after_help = "\
Words after ACTION are passed to it as arguments. Put -- before them if the first one is also an
option of `collective`, or if any is --help, --dry-run or an option of rollouts such as --check:
collective run n1 where -- -o

Exit codes:
    0  the action succeeded on all nodes
    1  it failed on some nodes
   64  wrong number of arguments
   75  the nodes have no manager
   78  the action definition is invalid
  105  action or attribute not found
  107  not confirmed, or the nodes are reserved
  109  the manager stopped or became unreachable during the action
  111  a selected node was removed, or its name now belongs to another node
  124  the action timed out, or --timeout expired and the action may still be running
  130  interrupted with Ctrl-C, which cancels the action or pauses its job")]
pub(crate) struct RunArgs {
    /// List the actions of this member, or of the managers of NODERANGE
    #[arg(long, conflicts_with = "action")]
    list: bool,
    #[command(flatten)]
    run_options: RunOptions,
    /// Nodes to operate on
    #[arg(required_unless_present = "list")]
    noderange: Option<String>,
    /// Action name
    #[arg(required_unless_present = "list")]
    action: Option<String>,
    /// Arguments for the action
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
    #[command(flatten)]
    rollout: RolloutOptions,
}

/// Runs an action. The exit code distinguishes a failed action from one that could not run.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RunArgs) -> Result<u8, Failure> {
    let RunArgs { list, run_options, noderange, action, arguments, rollout } = args;
    if !may_be_sent(cx, "run", &arguments)? {
        return Ok(0);
    }
    let nodes = noderange.unwrap_or_default();
    if list {
        return list_actions(cx, nodes);
    }
    let order = ActionCall { nodes, action: action.unwrap_or_default(), arguments };
    if Operation::from_call(&order.action, &order.arguments).boots() {
        warn_of_armed_nodes(cx, &order.nodes)?;
    }
    let Some(mut run) = Run::allow(cx, run_options.with_rollout(rollout), &order)? else { return Ok(0) };
    run.meant = with_options_first(&order.nodes, &order.action, &order.arguments);
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran)
}

/// The state of one command that runs actions, from the confirmation prompt to the exit code.
pub(crate) struct Run {
    run_options: RunOptions,
    /// The call that the confirmation prompt applies to.
    order: ActionCall,
    /// The preview that the user confirmed. No other node is affected, even if the noderange selects more by now.
    agreed: Option<Preview>,
    /// When the last of the selected nodes got its name. A node that gets one of the names later was not selected.
    named_at: Option<u64>,
    /// The node whose action runs this command.
    part_of: Option<NodeName>,
    so_far: Option<Progress>,
    /// The format to which the results are converted when they are printed.
    confluent_format: Option<ConfluentFormat>,
    /// The command that was probably meant, if the action refuses its arguments.
    meant: Option<String>,
    interrupt: Arc<Interrupt>,
    /// Whether a job was submitted with `--detach`, so that there are no results.
    pub(crate) is_detached: bool,
    /// How to go on with a job that has not succeeded. It replaces the command line for a retry.
    next_step: Option<Note>,
    /// The job that the command has followed.
    job: Option<collective_api::JobReport>,
    /// Why the command runs without the job that it should have.
    pub(crate) job_refusal: Option<String>,
}

impl Run {
    /// Asks for confirmation if the call changes several nodes or exceeds the limit. Returns `None` after a dry run.
    pub(crate) fn allow(
        cx: &mut Context<'_, '_>,
        run_options: RunOptions,
        order: &ActionCall,
    ) -> Result<Option<Self>, Failure> {
        for (option, step) in run_options.rollout.actions() {
            require_action(cx, &order.nodes, option, &step.action)?;
        }
        job::check(cx, &run_options, order)?;
        if may_exclude_by_attribute(&order.nodes) && order.changes(&known_actions(cx)) != Some(false) {
            cx.guard_change(&order.nodes)?;
        }
        if run_options.dry_run {
            order.check_rights(cx)?;
            let known = known_actions(cx);
            let mut preview = Preview::of(cx, order, &known, &run_options)?;
            preview.add_power_states(cx, &known);
            cx.print_document(&preview, &run_options.describe(order, &preview))?;
            return Ok(None);
        }
        let agreed = confirm::confirm_if_needed(cx, order, &run_options)?;
        let interrupt = Interrupt::watch(interrupted_message(cx, &order.action));
        let part_of = match cx.environment.get("COLLECTIVE_NODE") {
            Some(node) if cx.environment.contains_key("COLLECTIVE_ACTION") => NodeName::new(node).ok(),
            _ => None,
        };
        let (so_far, order) = (Progress::new(cx, run_options.fold), order.clone());
        let named_at = agreed.as_ref().and_then(|agreed| agreed.named_at);
        Ok(Some(Self {
            run_options,
            order,
            agreed,
            named_at,
            part_of,
            so_far,
            confluent_format: None,
            meant: None,
            interrupt,
            is_detached: false,
            next_step: None,
            job: None,
            job_refusal: None,
        }))
    }

    /// Returns the nodes that the user has confirmed, if the prompt was about this noderange.
    fn agreed_nodes(&self, noderange: &str) -> Option<&[NodeName]> {
        match &self.agreed {
            Some(agreed) if noderange == self.order.nodes => Some(&agreed.nodes),
            _ => None,
        }
    }

    /// Returns the target nodes of a noderange.
    pub(crate) fn nodes(&mut self, cx: &mut Context<'_, '_>, noderange: &str) -> Result<Vec<NodeName>, Failure> {
        if let Some(nodes) = self.agreed_nodes(noderange) {
            return Ok(nodes.to_vec());
        }
        let found = expand_machines(cx, noderange)?;
        self.named_at = self.named_at.or(found.named_at);
        Ok(found.nodes)
    }

    /// Adds the results of the nodes that the prompt has shown as left out.
    fn with_left_out(&self, mut ran: Ran) -> Ran {
        self.agreed.iter().for_each(|agreed| replace_results(&mut ran, agreed.refusals.clone()));
        ran
    }

    /// Disables streaming of results, because the caller still has to process them.
    pub(crate) fn hold_back(&mut self) {
        if let Some(so_far) = &mut self.so_far {
            so_far.only_count();
        }
    }

    /// Selects the format of the results, if the program was called by one of Confluent's names.
    pub(crate) fn set_confluent_format(&mut self, cx: &Context<'_, '_>, format: ConfluentFormat) {
        if !cx.is_confluent {
            return;
        }
        if let Some(so_far) = &mut self.so_far {
            so_far.confluent_format = Some(format.clone());
        }
        self.confluent_format = Some(format);
    }

    /// Executes a call with the user's pacing options, and returns a result for each node.
    pub(crate) fn ask(&mut self, cx: &mut Context<'_, '_>, order: &ActionCall) -> Result<Ran, Failure> {
        self.execute(cx, order, order.to_job())
    }

    /// Like [`Self::ask`], with the arguments of each node, or the reason why it has none.
    pub(crate) fn ask_each(
        &mut self,
        cx: &mut Context<'_, '_>,
        order: &ActionCall,
        nodes: Vec<(NodeName, Result<Vec<String>, Refusal>)>,
    ) -> Result<Ran, Failure> {
        let mut operation = order.to_job();
        operation.nodes = range_of(nodes.iter().filter(|(_, own)| own.is_ok()).map(|(node, _)| node));
        let mut refused = Vec::new();
        for (node, arguments) in nodes {
            match arguments {
                Ok(arguments) if arguments == order.arguments => {}
                Ok(arguments) => drop(operation.node_arguments.insert(node, arguments)),
                // Without this node, a rollout would seem complete.
                Err(refusal) if self.run_options.rollout.is_set() => {
                    let message = format!("nothing was done: {node}: {}", refusal.message);
                    return Err(Refusal { message, ..refusal }.into());
                }
                Err(refusal) => refused.push(ActionResult::not_run(node, None, refusal)),
            }
        }

        let mut ran = match operation.nodes.is_empty() {
            true => self.with_left_out(Ran::default()),
            false => self.execute(cx, order, operation)?,
        };
        replace_results(&mut ran, refused);
        Ok(ran)
    }

    /// Executes a call without pacing, and returns a result for each node.
    pub(crate) fn ask_at_once(&mut self, cx: &mut Context<'_, '_>, order: &ActionCall) -> Result<Ran, Failure> {
        self.run_without_job(cx, order, order.to_job())
    }

    /// Runs the operation of a call as a job if it needs one, and otherwise with one request.
    fn execute(&mut self, cx: &mut Context<'_, '_>, order: &ActionCall, operation: JobSpec) -> Result<Ran, Failure> {
        let execution = self.execution(cx, order);
        match self.try_job(cx, execution, &operation)? {
            Some(ran) => Ok(ran),
            None => self.run_without_job(cx, order, self.run_options.apply(operation)),
        }
    }

    /// Sends a call with the nodes and the pace of `spec`, and shows its progress until the member responds.
    fn run_without_job(&mut self, cx: &mut Context<'_, '_>, order: &ActionCall, spec: JobSpec) -> Result<Ran, Failure> {
        let run = call::Run {
            nodes: self.agreed_nodes(&spec.nodes).map_or_else(|| spec.nodes.clone(), range_of),
            action: order.action.clone(),
            arguments: order.arguments.clone(),
            number: self.so_far.as_mut().map(Progress::begin),
            anyway: self.run_options.anyway,
            part_of: self.part_of.clone(),
        };
        // Only the plain request is served without quorum.
        let (request, limit) = if spec.is_paced() || !spec.node_arguments.is_empty() {
            let JobSpec { node_arguments, at_once, at_once_percent, every_ms, .. } = spec;
            let paced =
                call::RunPaced { run, named_at: self.named_at, node_arguments, at_once, at_once_percent, every_ms };
            (paced.into(), call::RunPaced::DURATION_MAX)
        } else {
            (run.into(), RUN_TIMEOUT)
        };

        let start = Instant::now();
        let answer = match &mut self.so_far {
            Some(so_far) => so_far.ask(cx, &request, limit),
            None => cx.request(&request, limit),
        };
        match answer {
            // The daemon exited during the request, but other managers may still run the action.
            Err(Failure::Refused(refusal))
                if refusal.code == ErrorCode::Unreachable && start.elapsed() > ANSWERS_AT_ONCE =>
            {
                let message = format!("{}; the action may still be running", refusal.message);
                let hint = "check on another member: collective jobs, then collective log NODERANGE";
                Err(Refusal::new(refusal.code, message, hint).for_other_host().into())
            }
            answer => Ok(self.with_left_out(Ran::try_from(answer?)?)),
        }
    }

    /// Runs another action on the nodes with the selected results, and replaces those results.
    pub(crate) fn ask_again(
        &mut self,
        cx: &mut Context<'_, '_>,
        ran: &mut Ran,
        is_chosen: impl Fn(&ActionResult) -> bool,
        (action, arguments): (&str, &[String]),
    ) -> Result<(), Failure> {
        let chosen: Vec<_> = ran.results.iter().filter(|result| is_chosen(result)).map(|result| &result.node).collect();
        if !chosen.is_empty() {
            let again = self.ask(cx, &ActionCall::new(&range_of(chosen), action, arguments))?;
            replace_results(ran, again.results);
        }
        Ok(())
    }

    /// Prints the results and what went wrong, and returns the exit code.
    pub(crate) fn finish(&self, cx: &mut Context<'_, '_>, ran: &Ran) -> Result<u8, Failure> {
        if self.is_detached {
            return Ok(0);
        }
        let mut ran = Cow::Borrowed(ran);
        if let Some(format) = &self.confluent_format {
            ran.to_mut().results.iter_mut().for_each(|result| format.apply(result));
        }
        let is_printed = |node| self.so_far.as_ref().is_some_and(|so_far| so_far.has_printed(node));
        let rest: Vec<_> = ran.results.iter().filter(|result| !is_printed(&result.node)).collect();
        print::results(cx, &self.order.action, &rest, self.run_options.fold)?;
        self.report_failures(cx, &ran)
    }

    /// Prints what went wrong, and returns the exit code.
    pub(crate) fn report_failures(&self, cx: &mut Context<'_, '_>, ran: &Ran) -> Result<u8, Failure> {
        let RunOptions { fold, is_verdict, .. } = self.run_options;
        let meant = &self.meant;
        if self.is_detached {
            return Ok(0);
        }
        if ran.results.is_empty() {
            return Err(refuse(
                ErrorCode::NotFound,
                "the noderange matches no nodes",
                "to test a noderange: collective range expand NODERANGE",
            ));
        }
        if let Some(why) = &self.job_refusal
            && ran.results.iter().any(|result| result.token.is_some())
        {
            // A script relies on what a job guarantees.
            cx.note(Note::caution(format!(
                "this ran without a job, so no other member would have completed it after a failure: {why}"
            )))?;
        }
        if ran.results.iter().any(ActionResult::is_without_quorum) {
            cx.note_stale(None, "this member queried the nodes directly, using attributes that may be out of date")?;
        }
        if !matches!(cx.format, Format::Table | Format::Wide) {
            self.next_step.iter().try_for_each(|next_step| cx.note(next_step))?;
            self.job.iter().try_for_each(|job| suggest_releases(cx, job))?;
            return Ok(if is_verdict { verdict(ran) } else { exit_code(ran) });
        }
        // Many nodes usually fail in the same way, so equal messages are folded.
        let (mut printed, mut troubles, mut hints) = (Causes::default(), Causes::default(), BTreeMap::new());
        let has_trouble = ran.results.iter().any(|result| trouble(result).is_some());
        // A daemon that has ended cannot say what the action does.
        let is_in_doubt = || ran.results.iter().any(failures::is_in_doubt);
        let changes = has_trouble && self.order.changes(&known_actions(cx)).unwrap_or_else(is_in_doubt);
        let mut for_arguments = None;
        for result in &ran.results {
            // A failed action's only output line is treated as the cause. The output of a user's command is left
            // unchanged.
            let has_failed = result.status.is_some_and(|status| status != 0) && self.order.action != "shell";
            let lines: Vec<_> = result.lines(true).collect();
            let cause = if has_failed && lines.len() == 1 { lines.first() } else { None };
            let problem = if is_verdict && result.error.is_none() { None } else { trouble(result) };
            match (cause, problem) {
                (Some(cause), Some(trouble)) if changes => printed.add(&result.node, format!("{cause} ({trouble})")),
                (cause, trouble) => {
                    cause.into_iter().for_each(|cause| printed.add(&result.node, (*cause).to_owned()));
                    trouble.into_iter().for_each(|trouble| troubles.add(&result.node, trouble));
                }
            }
            let hint = result.error.as_ref().map(|error| match meant {
                Some(meant) if error.code == ErrorCode::Usage => {
                    format!("put options before the action: {meant}")
                }
                // Only an action that a manager has tried to start can have rejected its arguments.
                _ if error.code == ErrorCode::Usage && result.token.is_some() => {
                    for_arguments.get_or_insert_with(|| arguments_hint(cx, &self.order)).clone()
                }
                _ => error.hint.clone(),
            });
            // One example is enough for thousands of nodes.
            if let Some(hint) = hint.filter(|hint| !hint.is_empty()) {
                hints.entry(without_name(&hint, &result.node)).or_insert(hint);
            }
        }
        let common: Vec<_> = printed.into_lines().filter(|(nodes, _)| changes || nodes.len() > 1).collect();
        let reported: BTreeSet<_> = common.iter().flat_map(|(nodes, _)| nodes).copied().collect();
        let others: Vec<_> = ran.results.iter().filter(|result| !reported.contains(&result.node)).collect();
        if fold {
            cx.io.stderr.write_all(render::folded(&others, true).as_bytes())?;
        } else {
            for result in &others {
                result.lines(true).try_for_each(|line| writeln!(cx.io.stderr, "{}: {line}", result.node))?;
            }
        }
        for (nodes, cause) in common.into_iter().chain(troubles.into_lines()) {
            writeln!(cx.io.stderr, "{}: {}", failures::named(&nodes), shown(&cause))?;
        }
        for hint in hints.into_values() {
            cx.note(format!("hint: {hint}"))?;
        }
        let left = failures::what_is_left(ran, &self.order.action, &cx.typed, &self.order.nodes);
        // A retry with the same arguments would fail again.
        let is_mistyped = exit_code(ran) == ErrorCode::Usage.exit()
            || trailing::has_misplaced_option(&cx.typed, &self.order.arguments);
        self.job.iter().try_for_each(|job| suggest_releases(cx, job))?;
        if let Some(next_step) = &self.next_step {
            cx.note(next_step)?;
        } else if changes && !is_mistyped {
            left.iter().try_for_each(|line| cx.note(line))?;
        }
        Ok(if is_verdict { verdict(ran) } else { exit_code(ran) })
    }
}

/// Puts newer results in the place of those of the same nodes.
fn replace_results(ran: &mut Ran, newer: Vec<ActionResult>) {
    let nodes: BTreeSet<_> = newer.iter().map(|result| &result.node).collect();
    ran.results.retain(|result| !nodes.contains(&result.node));
    ran.results.extend(newer);
    ran.results.sort_by(|a, b| a.node.cmp(&b.node));
}

/// Returns the hint for an action that has rejected its arguments.
fn arguments_hint(cx: &mut Context<'_, '_>, order: &ActionCall) -> String {
    let ActionCall { nodes, action, arguments } = order;
    if cx.command == "run" {
        return format!("for its arguments: collective action show {action}");
    }
    let first = arguments.first().map_or("", String::as_str);
    if is_node(cx, first) {
        return format!("separate nodes with commas: {nodes},{first}");
    }
    if let Some(hint) = suggestions::for_unknown_word(action, first) {
        return hint;
    }
    // The command may have operations that its action lacks, such as `reboot`.
    match suggestions::resembling(first, suggestions::operations_of(action)) {
        Some(meant) if meant != first => format!("did you mean {meant}?"),
        _ => format!("for usage: collective help {action}"),
    }
}

/// Returns the worst health of the nodes. A critical node outranks those whose health is unknown.
fn verdict(ran: &Ran) -> u8 {
    let statuses = || ran.results.iter().filter_map(|result| result.status);
    if statuses().any(|status| status == i32::from(VERDICT_CRITICAL)) {
        return VERDICT_CRITICAL;
    }
    if ran.results.iter().any(|result| result.error.is_some()) {
        return exit_code(ran);
    }
    u8::try_from(statuses().max().unwrap_or_default()).unwrap_or(VERDICT_UNKNOWN).min(VERDICT_UNKNOWN)
}

/// Returns the command that was probably meant, if an argument of the action is an option of `collective run`.
fn with_options_first(nodes: &str, action: &str, arguments: &[String]) -> Option<String> {
    let run = RunArgs::augment_args(Global::augment_args(clap::Command::new("run")));
    let (mut options, mut others) = (Vec::new(), Vec::new());
    let mut words = arguments.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let name = word.split('=').next().unwrap_or(word);
        let is_meant = |option: &&Arg| {
            option.get_long().is_some_and(|long| name.strip_prefix("--") == Some(long))
                || option.get_short().is_some_and(|short| name.strip_prefix('-') == Some(&short.to_string()))
        };
        let Some(option) = run.get_arguments().find(is_meant) else {
            others.push(word);
            continue;
        };
        options.push(word);
        if option.get_action().takes_values() && !word.contains('=') {
            options.extend(words.next());
        }
    }
    if options.is_empty() {
        return None;
    }
    let words = options.into_iter().chain([nodes, action]).chain(others);
    let quoted = words.map(|word| if word.contains(' ') { format!("'{word}'") } else { word.to_owned() });
    Some(format!("collective run {}", quoted.collect::<Vec<_>>().join(" ")))
}

/// Returns what went wrong on a node, if anything.
pub(crate) fn trouble(result: &ActionResult) -> Option<String> {
    match (&result.error, result.status) {
        (Some(error), _) => Some(error.message.clone()),
        (None, Some(0)) => None,
        (None, Some(status)) => Some(format!("exit status {status}")),
        (None, None) => Some("did not complete".to_owned()),
    }
}

/// Removes a node's name from a message, so that it can be folded with those of other nodes.
fn without_name(text: &str, node: &NodeName) -> String {
    let words = text.split(' ').map(|word| if word == node.as_str() { "NODE" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

/// Returns 0 if the action succeeded on all nodes, the exit code of the failures if it is the same on all failed nodes,
/// and otherwise 1.
fn exit_code(ran: &Ran) -> u8 {
    let failed = ran.results.iter().filter(|result| trouble(result).is_some());
    let codes: BTreeSet<_> =
        failed.map(|result| result.error.as_ref().map_or(ErrorCode::Failure.exit(), |error| error.exit)).collect();
    match codes.len() {
        0 => 0,
        1 => codes.into_iter().next().unwrap_or_default(),
        _ => ErrorCode::Failure.exit(),
    }
}

/// Returns the actions of this member; none if it does not respond.
fn known_actions(cx: &mut Context<'_, '_>) -> Vec<ActionSummary> {
    cx.call_optional(call::Actions, ANSWER_TIMEOUT).map(|found| found.actions).unwrap_or_default()
}

/// Refuses the action of a rollout option if it is mistyped. Otherwise that would show only after nodes are changed.
fn require_action(cx: &mut Context<'_, '_>, nodes: &str, option: &str, action: &str) -> Result<(), Failure> {
    if known_actions(cx).iter().any(|known| known.action == action) {
        return Ok(());
    }
    // An action that this member lacks may still be defined on the managers.
    let listed = Ran::try_from(cx.request(&Request::run(nodes, LIST_ACTIONS, Vec::new()), RUN_TIMEOUT)?)?;
    if listed.results.iter().flat_map(|result| &result.output).any(|line| words(line).0 == action) {
        return Ok(());
    }
    let message = format!("nothing was done: action {action:?} of --{option} not found");
    Err(refuse(ErrorCode::NotFound, message, "collective action list"))
}

/// Lists the actions, and the errors in definitions.
fn list_actions(cx: &mut Context<'_, '_>, nodes: String) -> Result<u8, Failure> {
    let request = Request::run(nodes, LIST_ACTIONS, Vec::new());
    let ran = &Ran::try_from(cx.request(&request, RUN_TIMEOUT)?)?;
    if matches!(cx.format, Format::Json | Format::Jsonl) {
        cx.print(&Response::Ran(ran.clone()), Form::Plain)?;
        return Ok(exit_code(ran));
    }
    // Most managers have the same actions.
    let lines: BTreeSet<_> = ran.results.iter().flat_map(|result| &result.output).map(|line| words(line)).collect();
    let (broken, found): (Vec<_>, Vec<_>) = lines.into_iter().partition(|(name, _)| *name == BROKEN);
    let summary = |(action, about): (&str, &str)| ActionSummary {
        action: action.to_owned(),
        description: about.to_owned(),
        ..ActionSummary::default()
    };
    let actions = Actions { actions: found.into_iter().map(summary).collect(), ..Actions::default() };
    if actions.actions.is_empty() {
        cx.note("no actions are defined; add a file NAME.toml to /etc/collective/actions.d on every member")?;
    } else {
        cx.print(&Response::Actions(actions), Form::Plain)?;
    }
    for (_, mistake) in &broken {
        cx.note(Note::caution(mistake.to_string()))?;
    }
    for result in &ran.results {
        if let Some(trouble) = trouble(result) {
            writeln!(cx.io.stderr, "{}: {trouble}", result.node)?;
        }
    }
    Ok(if broken.is_empty() { exit_code(ran) } else { ErrorCode::Configuration.exit() })
}

/// Splits a line of the list into the action's name and its description.
fn words(line: &str) -> (&str, &str) {
    line.split_once('\t').unwrap_or((line, ""))
}

/// Returns what follows from an interrupt without a job: the daemon cancels the action as soon as the connection is
/// closed.
fn interrupted_message(cx: &Context<'_, '_>, action: &str) -> String {
    let log = cx.hint("to see what was done: collective log --since 1h");
    format!(
        "collective: interrupted; cancelling `{action}` on the nodes' managers\n\
         BMC operations that have begun, such as a power cycle, run to their end\n{log}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(status: Option<i32>, error: Option<ErrorCode>) -> ActionResult {
        let error = error.map(|code| Refusal::new(code, "no", ""));
        let node = NodeName::new("n1").expect("a name");
        ActionResult { node, manager: None, token: None, status, output: Vec::new(), stderr: Vec::new(), error }
    }

    #[test]
    fn a_critical_node_is_not_hidden_by_one_of_unknown_health() {
        let exited = |status| result(Some(status), None);
        for (results, code) in [
            (vec![exited(0), exited(1)], 1),
            (vec![exited(1), exited(69)], 3),
            (vec![exited(2), exited(69)], 2),
            (vec![exited(2), result(None, Some(ErrorCode::TryAgain))], 2),
            (vec![exited(0), result(None, Some(ErrorCode::TryAgain))], 75),
        ] {
            assert_eq!(verdict(&Ran { schema: Default::default(), results }), code);
        }
    }

    #[test]
    fn the_exit_code_distinguishes_a_failed_action_from_one_that_did_not_run() {
        let good = || result(Some(0), None);
        let no_manager = || result(None, Some(ErrorCode::TryAgain));
        for (results, code) in [
            (vec![good(), good()], 0),
            (vec![good(), result(Some(3), None)], 1),
            (vec![no_manager(), no_manager()], 75),
            (vec![good(), no_manager()], 75),
            (vec![result(Some(3), None), no_manager()], 1),
            (vec![result(None, Some(ErrorCode::Configuration))], 78),
        ] {
            assert_eq!(exit_code(&Ran { schema: Default::default(), results }), code);
        }
    }
}
