//! `collective os rollback`: makes an earlier version of a profile the current one.

use std::collections::BTreeMap;

use clap::Args;
use collective_api::revision::{ASSIGNED, RUNNING, Revision, entry};
use collective_api::{Done, ErrorCode, Phase, Response, VersionRole, call, is_same_system};

use super::availability::require_server;
use super::preview::stored_profile;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::hints::shell_word;
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// The profile
    profile: String,
    /// One of the versions in `collective os show`; default: the last one that has worked
    #[arg(id = "to", value_name = "VERSION")]
    version: Option<String>,
}

pub(super) fn run(
    cx: &mut Context<'_, '_>,
    RollbackArgs { profile: name, version }: RollbackArgs,
) -> Result<u8, Failure> {
    let request = call::RollBackProfile { profile: name.clone(), version: version.clone() };
    let done = match cx.call(request, MANY_TIMEOUT) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::VersionMismatch => {
            on_older_member(cx, &name, version)?
        }
        done => done?,
    };
    cx.print_change(&Response::Done(done))?;
    for (command, nodes) in repairs(cx, &name)? {
        let nodes = fold_for_people(nodes.iter().map(String::as_str));
        let command = command.replacen("NODES", &shell_word(&nodes), 1);
        cx.note(&format!("to give it to the nodes that have failed or have another version: collective {command}"))?;
    }
    Ok(0)
}

/// Returns the commands that make the nodes with a profile or overlay run their assigned revisions, each with its
/// nodes.
fn repairs(cx: &mut Context<'_, '_>, name: &str) -> Result<BTreeMap<String, Vec<String>>, Failure> {
    let revisions = cx.call_optional(call::Revisions { nodes: None }, MANY_TIMEOUT).map(|found| found.nodes);
    let revisions: BTreeMap<_, _> = revisions.iter().flatten().map(|node| (node.node.as_str(), node)).collect();
    let mut commands: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for found in cx.call(call::Deployments { nodes: None }, MANY_TIMEOUT)?.nodes {
        let [assigned, running] =
            [ASSIGNED, RUNNING].map(|key| Revision::parse(entry(revisions.get(found.node.as_str())?, key)?));
        let Some(assigned) = assigned.filter(|revision| revision.version_of(name).is_some()) else { continue };
        let Some(running) = running.filter(|running| *running != assigned || found.phase() == Phase::Failed) else {
            continue;
        };
        let command = if found.diskless {
            format!("deploy NODES {}", assigned.profile)
        } else if found.phase() == Phase::Running && is_same_system(&running.version, &assigned.version) {
            "os sync NODES".to_owned()
        } else {
            format!("deploy NODES {} --disk", assigned.profile)
        };
        commands.entry(command).or_default().push(found.node.to_string());
    }
    Ok(commands)
}

/// Rolls back through a member of release 0.6, which does not know which versions have worked.
fn on_older_member(cx: &mut Context<'_, '_>, name: &str, version: Option<String>) -> Result<Done, Failure> {
    let current = stored_profile(cx, name, None)?;
    let found = cx.call(call::Profiles, ANSWER_TIMEOUT)?;
    let is_former = |role| matches!(role, VersionRole::Previous | VersionRole::Older);
    let former: Vec<_> = found.versions.iter().filter(|it| it.profile.name == name && is_former(it.role)).collect();
    let other_system = former.iter().find(|it| current.is_image() && !is_same_system(&it.version, &current.version()));
    let Some(version) = version.or_else(|| Some(other_system.or(former.first())?.version.clone())) else {
        let message = format!("profile {name} has no previous version");
        return Err(refuse(ErrorCode::NotFound, message, format!("collective os show {name}")));
    };
    let profile = stored_profile(cx, name, Some(version.clone()))?;
    if !profile.files.is_empty() {
        require_server(cx, &profile, "nothing was changed")?;
    }
    let overlay = if profile.is_image() { ", with the overlay that it had" } else { "" };
    let done = cx.call(call::AddProfile { profile }, MANY_TIMEOUT)?;
    Ok(Done { message: format!("profile {name} is back at version {version}{overlay}"), ..done })
}
