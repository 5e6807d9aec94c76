//! `collective os rollback`: makes an earlier version of a profile the current one.

use clap::Args;
use collective_api::{ErrorCode, OVERLAY_FILE, Phase, Response, VersionRole, call, is_same_system};

use super::availability::{Availability, poll_servers};
use super::preview::stored_profile;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::hints::shell_word;
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// The profile
    profile: String,
    /// One of the versions in `collective os show`; default: the previous system
    #[arg(id = "to", value_name = "VERSION")]
    version: Option<String>,
}

pub(super) fn run(
    cx: &mut Context<'_, '_>,
    RollbackArgs { profile: name, version }: RollbackArgs,
) -> Result<u8, Failure> {
    // This names a mistyped profile.
    let current = stored_profile(cx, &name, None)?;
    let found = cx.call(call::Profiles, ANSWER_TIMEOUT)?;
    let is_former = |role| matches!(role, VersionRole::Previous | VersionRole::Older);
    let former: Vec<_> = found.versions.iter().filter(|it| it.profile.name == name && is_former(it.role)).collect();
    // An attempt to repair a broken image with its overlay must not make that image the one to return to.
    let other_system = former.iter().find(|it| !is_same_system(&it.version, &current.version()));
    let previous = if current.is_overlay() { former.first() } else { other_system.or(former.first()) };
    let Some(version) = version.or_else(|| Some(previous?.version.clone())) else {
        let message = format!("profile {name} has no previous version");
        return Err(refuse(ErrorCode::NotFound, message, format!("collective os show {name}")));
    };
    let mut profile = stored_profile(cx, &name, Some(version.clone()))?;
    if !is_same_system(&version, &current.version()) && profile.is_image() {
        // The former overlay may have secrets that were replaced since.
        profile.files.remove(OVERLAY_FILE);
        profile
            .files
            .extend(current.files.get_key_value(OVERLAY_FILE).map(|(name, file)| (name.clone(), file.clone())));
    }
    let overlay = if profile.version() == version { "" } else { ", with the present overlay" };
    if !profile.files.is_empty() && Availability::of(&profile, &poll_servers(cx, &found)).ready.is_empty() {
        let message = format!("nothing was changed: no reachable boot service has the files of version {version}");
        return Err(refuse(ErrorCode::TryAgain, message, format!("collective os show {name}")));
    }
    let mut done = cx.call(call::AddProfile { profile }, MANY_TIMEOUT)?;
    done.message = format!("profile {name} is back at version {version}{overlay}");
    cx.print_change(&Response::Done(done))?;
    let deployments = cx.call(call::Deployments { nodes: None }, MANY_TIMEOUT)?.nodes;
    for (profile, option) in [(name.clone(), ""), (format!("{name}{}", collective_api::DISK_SUFFIX), " --disk")] {
        let affected =
            deployments.iter().filter(|it| it.profile == profile && (it.outdated || it.phase() == Phase::Failed));
        let nodes = fold_for_people(affected.map(|it| it.node.as_str()));
        if !nodes.is_empty() {
            cx.note(&format!(
                "to give it to the nodes that have failed or have another version: collective deploy {} {name}{option}",
                shell_word(&nodes)
            ))?;
        }
    }
    Ok(0)
}
