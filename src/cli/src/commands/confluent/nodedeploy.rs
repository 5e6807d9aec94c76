//! `nodedeploy`: its lines about the state of nodes, and its option `-r`, which deploys their present profiles again.

use std::collections::BTreeMap;

use clap::builder::Resettable;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Command};
use collective_api::{DeploymentState, EntityAttributes, ErrorCode, Question, Request, call};
use collective_nodes::noderange::fold;

use super::args_from;
use super::template::{read_nodes, value_of};
use crate::commands::deploy::{self, DeployArgs};
use crate::context::{Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::noderanges::{machine_range, nodes_of};
use crate::render::shortened;
use crate::text::Text;
use crate::timeouts::MANY_TIMEOUT;

const REDEPLOY: &str = "redeploy";
const API_ARMED: &str = "deployment.apiarmed";
/// The attributes that name the profile of a node, in order of precedence, each with the word for its stage.
const STAGES: [(&str, &str); 3] = [
    ("deployment.pendingprofile", "pending"),
    ("deployment.stagedprofile", "staged"),
    ("deployment.profile", "completed"),
];

pub(super) fn with_options(deploy: Command) -> Command {
    let redeploy = Arg::new(REDEPLOY)
        .short('r')
        .long(REDEPLOY)
        .action(ArgAction::SetTrue)
        .requires("noderange")
        .conflicts_with_all(["cancel", "log", "revisions"])
        .help("Deploy the pending or last profile of each node again; without -n, only arm the deployment");
    let deploy = deploy.arg(redeploy).group(ArgGroup::new("source").args(["profile", REDEPLOY]));
    deploy.mut_arg("prepare", |prepare| prepare.requires(Resettable::Reset).requires("source"))
}

pub(super) fn run(cx: &mut Context<'_, '_>, words: &ArgMatches) -> Result<u8, Failure> {
    let args: DeployArgs = args_from(words)?;
    match args.noderange.clone() {
        Some(noderange) if words.get_flag(REDEPLOY) => redeploy(cx, &noderange, words),
        Some(noderange) if args.cancel && cx.is_confluent => {
            deploy::run(cx, args)?;
            print_states(cx, &noderange)
        }
        Some(noderange) if args.is_query() && cx.is_confluent => print_states(cx, &noderange),
        _ => deploy::run(cx, args),
    }
}

/// Prints the pending or deployed profile of each node.
fn print_states(cx: &mut Context<'_, '_>, noderange: &str) -> Result<u8, Failure> {
    let deployments = cx.call(call::Deployments { nodes: Some(noderange.to_owned()) }, MANY_TIMEOUT)?.nodes;
    let deployments: BTreeMap<_, _> = deployments.iter().map(|found| (found.node.as_str(), found)).collect();

    let mut text = Text::default();
    for node in read_nodes(cx, noderange, STAGES.map(|(attribute, _)| attribute).into_iter().chain([API_ARMED]))? {
        let deployment = deployments.get(node.node.as_str());
        // A diskless profile is in `deployment.profile` from the moment of its deployment.
        let unbooted = deployment
            .filter(|it| it.diskless && !matches!(it.state, DeploymentState::Done | DeploymentState::Cancelled));
        let state = match profile_of(&node) {
            Some((_, profile)) if unbooted.is_some_and(|it| it.profile == profile) => format!("pending: {profile}"),
            Some((stage, profile)) => format!("{stage}: {profile}"),
            None => "No profile pending or applied".to_owned(),
        };
        let is_armed = deployment.is_some_and(|it| it.state == DeploymentState::Waiting)
            || value_of(&node, API_ARMED) == Some("continuous");
        text.line(format!("{}: {state}{}", node.node, if is_armed { " (node authentication armed)" } else { "" }));
    }
    cx.print_text(&text.finish())?;
    Ok(0)
}

/// Returns the stage and the name of a node's profile.
fn profile_of(node: &EntityAttributes) -> Option<(&'static str, &str)> {
    STAGES.into_iter().find_map(|(attribute, stage)| Some((stage, value_of(node, attribute)?)))
}

/// Runs one deployment for each profile that the nodes have, until one fails.
fn redeploy(cx: &mut Context<'_, '_>, noderange: &str, words: &ArgMatches) -> Result<u8, Failure> {
    cx.guard_change(noderange)?;
    let machines = machine_range(cx, noderange)?;
    let noderanges = noderanges_by_profile(cx, &machines)?;

    // The limit and the locks apply to all nodes together, so they are checked before the first deployment.
    if noderanges.len() > 1 {
        let options = args_from::<DeployArgs>(words)?.run_options;
        if !options.dry_run {
            cx.confirm_change(|cx| {
                let nodes = nodes_of(cx, &machines)?;
                let many = Question::about_many(nodes.len(), "deploy").map(|question| question.covering(&nodes));
                Ok(cx.node_limit(&machines)?.or(many))
            })?;
        }
        for (profile, nodes) in noderanges.clone() {
            cx.request(
                &Request::Deploy(call::Deploy { nodes, profile, anyway: options.anyway, dry_run: true }),
                MANY_TIMEOUT,
            )?;
        }
    }

    for (profile, nodes) in noderanges {
        let mut args: DeployArgs = args_from(words)?;
        args.noderange = Some(nodes);
        args.profile = Some(profile);
        args.prepare |= !args.network;
        let code = deploy::run(cx, args)?;
        if code != 0 {
            return Ok(code);
        }
    }
    Ok(0)
}

fn noderanges_by_profile(cx: &mut Context<'_, '_>, noderange: &str) -> Result<BTreeMap<String, String>, Failure> {
    let nodes = read_nodes(cx, noderange, STAGES.map(|(attribute, _)| attribute))?;
    let mut by_profile: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for node in &nodes {
        by_profile.entry(profile_of(node).map(|(_, profile)| profile)).or_default().push(&node.node);
    }
    if let Some(without) = by_profile.remove(&None) {
        let message = format!("nothing was deployed: no profile to repeat on {}", shortened(&fold_for_people(without)));
        return Err(refuse(ErrorCode::NotFound, message, "name the profile: nodedeploy NODES -n PROFILE"));
    }
    Ok(by_profile.into_iter().filter_map(|(profile, nodes)| Some((profile?.to_owned(), fold(nodes)))).collect())
}
