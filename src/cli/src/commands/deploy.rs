//! `collective deploy`: arms the deployment of an OS profile and reboots the nodes, cancels it, or shows its progress.

mod revisions;

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use collective_api::operation::{Artifact, DeployMode, INSTALL_TIMEOUT_MS};
use collective_api::revision::Channel;
use collective_api::{
    DeploymentState, Deployments, Done, ErrorCode, JobDeployment, JobSpec, Note, OsProfile, Phase, Question, Ran,
    Request, Response, Topic, call,
};
use collective_nodes::addresses::Address;
use collective_nodes::noderange;
use collective_provision::availability::require_server;
use collective_provision::preflight::BootMethod;
use collective_provision::preview::stored_profile;
use collective_types::count::count;
use collective_types::name::NodeName;
use collective_types::time::millis;
use serde_json::json;

use super::run::{ActionCall, RolloutOptions, Run, RunOptions, trouble};
use crate::aliases::formats::ConfluentFormat;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY, refuse};
use crate::erasures::erased_disks;
use crate::format::fold_for_people;
use crate::hints::shell_word;
use crate::noderanges::{machine_range, nodes_of};
use crate::options::{Format, duration};
use crate::permissions::check_permission;
use crate::polling::is_transient;
use crate::progress::ProgressLine;
use crate::render::{Form, shortened};
use crate::text::Text;
use crate::timeouts::MANY_TIMEOUT;

const POLL_EVERY: Duration = Duration::from_secs(1);

/// The arguments of `collective deploy`.
#[derive(Debug, Args)]
#[command(after_help = "\
collective deploy rack1 compute          set network boot, and reboot into the profile
collective deploy rack1 compute --disk   write an image to the disk instead
collective deploy n1 compute --wipe      erase all local disks
collective deploy                        show the state of each node
collective deploy n1 --log               show the end of the log of a failed boot
collective deploy rack1 --cancel         cancel the pending deployment

Nothing is deployed if one of the nodes is locked (deployment.lock) or reserved by somebody else.

Each node is armed when its turn comes. With a rollout option, or with --wait and batches, its turn
lasts until it has reported, and the first failure pauses the job.")]
pub(crate) struct DeployArgs {
    #[command(flatten)]
    pub(crate) run_options: RunOptions,
    /// Erase the disk in deployment.storage and write the image to it, instead of running it from memory
    #[arg(long, requires = "profile")]
    disk: bool,
    /// Boot the image only to erase the disks in deployment.wipedisks, or else all local ones, and then power off;
    /// the audit log gets their serial numbers
    #[arg(long, requires = "profile", conflicts_with = "disk")]
    wipe: bool,
    /// Deploy the released versions of the image and its overlays, even if newer ones are staged
    #[arg(long, requires = "profile", conflicts_with = "wipe")]
    released: bool,
    /// With --released, also take staged overlays from the nodes that run them
    #[arg(long, requires = "released")]
    overlay: bool,
    /// Print the end of the log of each failed boot or installation, or the causes of failed units
    #[arg(long, requires = "noderange", conflicts_with_all = ["profile", "cancel", "wait"])]
    log: bool,
    /// Show the assigned, running and last good revision of each node
    #[arg(long, conflicts_with_all = ["profile", "cancel", "wait", "log"])]
    revisions: bool,
    /// Only arm the deployment; do not set the boot device or reboot
    #[arg(short, long, alias = "prepareonly", requires = "profile")]
    pub(crate) prepare: bool,
    /// Cancel the deployments of these nodes; an installer that runs already is not stopped
    #[arg(
        short,
        long,
        alias = "clear",
        requires = "noderange",
        conflicts_with_all = ["prepare", "dry_run", "wait", "profile", "maxnodes", "at_once", "every"]
    )]
    pub(crate) cancel: bool,
    /// Show the progress until all deployments have ended; the exit code is 1 unless all are done
    #[arg(short, long, conflicts_with_all = ["dry_run", "detach"])]
    wait: bool,
    /// Wait this long for each node's report before the node counts as failed [default: 2h]
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "profile", conflicts_with = "prepare")]
    install_timeout: Option<Duration>,
    /// Boot from virtual media instead of PXE, for networks without DHCP; HOST is a member as the BMCs reach it
    #[arg(
        long,
        value_name = "HOST",
        num_args = 0..=1,
        require_equals = true,
        value_parser = host,
        requires = "profile",
        conflicts_with_all = ["prepare", "cancel"]
    )]
    media: Option<Option<String>>,
    /// Serve the virtual media over HTTPS, for BMCs that accept nothing else
    #[arg(long, requires = "media")]
    https: bool,
    /// Confluent's option for a network boot, which is the default
    #[arg(short, long, hide = true)]
    pub(crate) network: bool,
    /// Which nodes; all if the progress is only shown
    pub(crate) noderange: Option<String>,
    /// The OS profile
    pub(crate) profile: Option<String>,
    #[command(flatten)]
    rollout: RolloutOptions,
}

impl DeployArgs {
    /// Returns whether the command only shows the present state of deployments.
    pub(crate) fn is_query(&self) -> bool {
        let has_other_task = self.cancel || self.revisions || self.log || self.network || self.wait;
        self.profile.is_none() && !has_other_task && !self.rollout.is_set()
    }
}

/// Deploys, cancels or shows the progress.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: DeployArgs) -> Result<u8, Failure> {
    let DeployArgs {
        mut run_options,
        disk,
        wipe,
        released,
        overlay,
        log,
        revisions,
        prepare,
        cancel,
        wait,
        install_timeout,
        media,
        https,
        network,
        noderange,
        profile,
        rollout,
    } = args;
    if rollout.is_set() && (prepare || cancel || profile.is_none()) {
        let message = "rollout options require a profile, and cannot be used with --prepare or --cancel";
        return Err(refuse(ErrorCode::Usage, message, "collective help deploy"));
    }
    let (noderange, profile) = match (noderange, profile) {
        (Some(nodes), _) if cancel => {
            return cx.change(&Request::CancelDeployment(call::CancelDeployment { nodes }), MANY_TIMEOUT);
        }
        (nodes, _) if revisions => return revisions::show(cx, nodes),
        (Some(nodes), _) if log => return print_logs(cx, nodes),
        (Some(noderange), Some(profile)) if disk => (noderange, DeployMode::Disk.name_for(&profile)),
        (Some(noderange), Some(profile)) if wipe => (noderange, DeployMode::Wipe.name_for(&profile)),
        (Some(noderange), Some(profile)) => (noderange, profile),
        _ if network => {
            return Err(refuse(
                ErrorCode::Usage,
                "a profile name is required",
                "list the profiles: collective os list",
            ));
        }
        (nodes, _) => return if wait { follow(cx, nodes.as_deref(), 0) } else { show(cx, nodes) },
    };
    // A script that relies on Confluent's refusal must not wipe disks.
    if cx.is_confluent && !network && !prepare && media.is_none() {
        return Err(refuse(ErrorCode::Usage, "-n or -p is required", "nodedeploy NODES -n PROFILE"));
    }
    let boot = match media {
        _ if prepare => BootMethod::Later,
        Some(_) => BootMethod::VirtualMedia,
        None => BootMethod::Pxe,
    };
    if overlay {
        cx.accept(&[Topic::OlderOverlay]);
    }
    let selection = if released { Channel::Released } else { Channel::Newest }.name_for(&profile);
    let dry_run = arming(&noderange, &selection, &run_options, true);
    check_permission(cx, dry_run.clone())?;
    // A profile that was just added may not have reached this member. The dry run waits for it, so retry after that.
    let stored = match stored_profile(cx, &profile, None) {
        Ok(stored) => stored,
        Err(_) => {
            // It cannot name virtual media, so it must not insist on DHCP. The deployment is checked again below.
            let wait =
                call::Deploy { nodes: noderange.clone(), profile: selection.clone(), anyway: true, dry_run: true };
            cx.call(wait, MANY_TIMEOUT)?;
            stored_profile(cx, &profile, None)?
        }
    };
    let mode = stored.mode();
    let is_installer = stored.artifact() == Artifact::Installer;
    let machines = machine_range(cx, &noderange)?;
    // Without a prompt, the disks are listed after the member has accepted the deployment.
    let mut erases = None;
    if is_installer && (run_options.dry_run || cx.is_open(Topic::Action)) {
        run_options.erases = Some(mode);
    } else if mode != DeployMode::Boot {
        erases = Some(erased_disks(cx, &machines, mode)?);
    }
    if prepare {
        let checked = cx.request(&dry_run, MANY_TIMEOUT)?;
        if run_options.dry_run {
            return cx.print_change(&checked);
        }
        let mut notes = Done::try_from(checked)?.notes;
        notes.extend(erases);
        let armed = arm(cx, &run_options, &machines, &selection, &notes)?;
        return if wait { follow(cx, Some(&fold(&armed)), armed.len()) } else { Ok(0) };
    }
    let first =
        ActionCall::new(&noderange, "deploy", [profile.as_str()].into_iter().chain(media.as_ref().map(|_| "--media")));
    let media_url = media.map(|host| media_url(cx, &stored, host, https)).transpose()?;
    // Plain batches only pace the reboots. The other rollout options need the results of the installers.
    let is_paced = run_options.is_paced() || rollout.is_set();
    let awaits_installers = rollout.is_set() || install_timeout.is_some() || (wait && is_paced);
    let install_timeout_ms = awaits_installers.then(|| install_timeout.map_or(INSTALL_TIMEOUT_MS, millis));
    let deploy = Some(JobDeployment { profile: selection, media_url, install_timeout_ms, ..JobDeployment::default() });
    let operation = JobSpec { nodes: noderange.clone(), deploy, ..JobSpec::default() };
    run_options.operation = Some(operation.clone());
    let run_options = run_options.with_rollout(rollout).preceded_by(Some(first));
    let Some(mut run) = Run::allow(cx, run_options, &ActionCall::new(&noderange, "power", ["boot"]))? else {
        return Ok(0);
    };
    let agreed = run.nodes(cx, &noderange)?;
    run.hold_back();
    run.set_confluent_format(cx, ConfluentFormat::Deployment(if boot == BootMethod::Pxe { "network" } else { "cd" }));
    erases.iter().try_for_each(|line| cx.note(line))?;
    let verb = if is_installer { "install" } else { "run" };
    let what = if mode == DeployMode::Wipe { "erase disks".to_owned() } else { format!("{verb} {profile}") };
    let started = Response::done(format!("{} will {what} at the next network boot", count(agreed.len(), "node")));
    let prints_start = matches!(cx.format, Format::Table | Format::Wide) && !cx.is_confluent;
    let job = run.submit(cx, operation)?;
    if job.spec.attached && prints_start {
        cx.print_change(&started)?;
        if is_paced {
            cx.note("each node stays untouched until its turn comes")?;
        }
    }
    let ran = run.attach(cx, job)?;
    let code = run.finish(cx, &ran)?;
    if code != 0 {
        note_armed_failures(cx, &ran)?;
        return Ok(code);
    }
    if wait { follow(cx, Some(&fold(&agreed)), agreed.len()) } else { Ok(0) }
}

fn arming(nodes: &str, profile: &str, options: &RunOptions, dry_run: bool) -> Request {
    Request::Deploy(call::Deploy {
        nodes: nodes.to_owned(),
        profile: profile.to_owned(),
        anyway: options.anyway,
        dry_run,
    })
}

/// Prints the notes of the dry run, asks, and arms the nodes without rebooting them. Returns these nodes.
fn arm(
    cx: &mut Context<'_, '_>,
    options: &RunOptions,
    noderange: &str,
    profile: &str,
    notes: &[Note],
) -> Result<Vec<NodeName>, Failure> {
    notes.iter().try_for_each(|note| cx.note(note))?;
    let agreed = confirm_arming(cx, options, noderange, profile)?;
    let mut done = Done::try_from(cx.request(&arming(&fold(&agreed), profile, options, false), MANY_TIMEOUT)?)?;
    // A JSON document keeps all of its notes.
    if matches!(cx.format, Format::Table | Format::Wide) {
        done.notes.retain(|note| !notes.contains(note));
    }
    if cx.is_confluent {
        done.notes.iter().try_for_each(|note| cx.note(note))?;
    } else {
        cx.print_change(&Response::Done(done))?;
    }
    Ok(agreed)
}

/// Names the nodes that did not reboot although their deployment was armed.
fn note_armed_failures(cx: &mut Context<'_, '_>, ran: &Ran) -> Result<(), Failure> {
    let failed = ran.results.iter().filter(|result| trouble(result).is_some());
    let failed = noderange::fold(failed.map(|result| result.node.as_str()));
    if failed.is_empty() {
        return Ok(());
    }

    let nodes = Some(failed);
    let Some(found) = cx.call_or_warn(call::Deployments { nodes }, ANSWER_TIMEOUT, "which nodes stay armed")? else {
        return Ok(());
    };
    let armed = fold_for_people(found.nodes.iter().filter(|it| it.is_armed()).map(|it| it.node.as_str()));
    if armed.is_empty() {
        return Ok(());
    }
    cx.note(
        Note::caution("nodes that did not reboot stay armed for their next network boot; to cancel")
            .with_command(format!("collective deploy {} --cancel", shell_word(&armed))),
    )
}

fn fold(nodes: &[NodeName]) -> String {
    noderange::fold(nodes.iter().map(NodeName::as_str))
}

/// Asks under the same conditions as a deployment that reboots, and returns the nodes that were agreed to.
fn confirm_arming(
    cx: &mut Context<'_, '_>,
    options: &RunOptions,
    noderange: &str,
    profile: &str,
) -> Result<Vec<NodeName>, Failure> {
    let mut agreed = Vec::new();
    cx.confirm_change(|cx| {
        agreed = nodes_of(cx, noderange)?;
        let nodes = agreed.len();
        if !cx.is_open(Topic::Action) {
            let many = || Question::about_many(nodes, format_args!("deploy {profile} to"));
            return Ok(cx.node_limit(noderange)?.or_else(many));
        }
        if nodes <= options.nodes_unasked() {
            return Ok(None);
        }

        let message = format!("this would deploy {profile} to {}: {}", count(nodes, "node"), shortened(&fold(&agreed)));
        let question = Question::new(Topic::Action, &message).covering(&agreed);
        let Some(mode) = options.erases else { return Ok(Some(question)) };
        let disks = erased_disks(cx, noderange, mode)?;
        Ok(Some(question.showing([Note::info(message), disks]).asking("Continue?")))
    })?;
    Ok(agreed)
}

/// Returns the URL below which a boot service with a profile has the images for virtual media.
fn media_url(
    cx: &mut Context<'_, '_>,
    profile: &OsProfile,
    host: Option<String>,
    https: bool,
) -> Result<String, Failure> {
    let server = require_server(cx, profile, "nothing was deployed")?;
    let scheme = if https { "https" } else { "http" };
    Ok(format!("{scheme}://{}:{}/media", host.unwrap_or_else(|| server.ip().to_string()), server.port()))
}

fn host(text: &str) -> Result<String, &'static str> {
    let is_host = !text.contains(':') && Address::host(text).is_some();
    is_host.then(|| text.to_owned()).ok_or("expected a host name or an IPv4 address, without a port")
}

fn show(cx: &mut Context<'_, '_>, nodes: Option<String>) -> Result<u8, Failure> {
    let found = cx.call(call::Deployments { nodes: nodes.clone() }, MANY_TIMEOUT)?;
    print(cx, found)?;
    if matches!(cx.format, Format::Table | Format::Wide) {
        revisions::note_differences(cx, nodes)?;
    }
    Ok(0)
}

fn print(cx: &mut Context<'_, '_>, found: Deployments) -> Result<(), Failure> {
    if found.stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    if found.nodes.is_empty() {
        cx.note("there are no deployments to show; to start one: collective deploy NODES PROFILE")?;
    }
    cx.print(&Response::Deployments(found), Form::Plain)
}

/// Shows the progress until no deployment is armed. It outlasts a restart of the daemon and a loss of quorum.
/// `expected` is the number of deployments that are known to exist.
fn follow(cx: &mut Context<'_, '_>, nodes: Option<&str>, mut expected: usize) -> Result<u8, Failure> {
    let began = Instant::now();
    let line = ProgressLine::new(cx);
    let found = loop {
        match cx.call(call::Deployments { nodes: nodes.map(str::to_owned) }, MANY_TIMEOUT) {
            Ok(found) if !found.stale && !found.nodes.iter().any(|node| node.state.is_armed()) => break found,
            Ok(found) => {
                expected = expected.max(found.nodes.len());
                let mut phases: BTreeMap<Phase, usize> = BTreeMap::new();
                found.nodes.iter().for_each(|node| *phases.entry(node.phase()).or_default() += 1);
                let words: Vec<_> = phases.iter().map(|(phase, nodes)| format!("{nodes} {}", phase.word())).collect();
                let ended = found.nodes.iter().filter(|node| !node.state.is_armed()).count();
                line.show(ended as u64, expected as u64, &words.join(", "));
            }
            Err(Failure::Refused(refusal)) if expected > 0 && is_transient(&refusal) => {}
            Err(failure) => return Err(failure),
        }
        if cx.timeout.is_some_and(|limit| began.elapsed() > limit) {
            return Err(refuse(ErrorCode::TimedOut, "some deployments have not finished yet", "collective deploy"));
        }
        sleep(POLL_EVERY);
    };
    drop(line);
    // A deployment that a lock has withdrawn is no longer listed.
    let done = found.nodes.iter().filter(|node| node.state == DeploymentState::Done).count();
    let are_all_done = done >= expected.max(found.nodes.len());
    let failed = found.nodes.iter().find(|node| node.phase() == Phase::Failed).map(|node| node.node.clone());
    print(cx, found)?;
    if let Some(node) = failed {
        cx.note(format!("for the end of a node's log: collective deploy {node} --log"))?;
    }
    Ok(u8::from(!are_all_done))
}

fn print_logs(cx: &mut Context<'_, '_>, nodes: String) -> Result<u8, Failure> {
    let found = cx.call(call::ProfileSettings { profile: None, version: None, nodes: Some(nodes) }, MANY_TIMEOUT)?;
    let failed = found.nodes.iter().filter(|node| !node.log.is_empty());
    let logs: BTreeMap<_, _> = failed.map(|node| (&node.node, &node.log)).collect();
    if logs.is_empty() {
        cx.note("no node has sent a log; see its console: collective console NODE")?;
    }
    let mut text = Text::default();
    for (node, log) in &logs {
        for line in log.lines() {
            text.line(format!("{node}: {line}"));
        }
    }
    cx.print_document(&json!({ "schema": "collective.deployment-logs/1", "nodes": logs }), &text.finish())?;
    Ok(0)
}
