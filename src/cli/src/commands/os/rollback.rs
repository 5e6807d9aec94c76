//! `collective os rollback` and `collective os release`: choose the version of a profile that nodes get.

use clap::Args;
use collective_api::{Done, ErrorCode, Request, Response, VersionRole, call, is_same_system};

use super::availability::require_server;
use super::preview::stored_profile;
use super::repairs::suggest_repairs;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::timeouts::MANY_TIMEOUT;
use crate::versions::Versions;

#[derive(Debug, Args)]
pub(crate) struct RollbackArgs {
    /// The profile
    profile: String,
    /// One of the versions in `collective os show`; default: the last one that has worked
    #[arg(id = "to", value_name = "VERSION")]
    version: Option<String>,
    /// Only show which versions and nodes would change
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ReleaseArgs {
    /// The profile or named overlay
    profile: String,
    /// Only show which version and nodes would change
    #[arg(long)]
    dry_run: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &RollbackArgs) -> Result<u8, Failure> {
    let request = call::RollBackProfile { profile: args.profile.clone(), version: args.version.clone() };
    if args.dry_run {
        return preview(cx, request.into());
    }
    let before = Versions::load(cx);
    let done = match cx.call(request, MANY_TIMEOUT) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::VersionMismatch => {
            on_older_member(cx, &args.profile, args.version.clone())?
        }
        done => done?,
    };
    cx.print_change(&Response::Done(done))?;
    suggest_repairs(cx, &args.profile, &before)?;
    Ok(0)
}

pub(super) fn release(cx: &mut Context<'_, '_>, args: &ReleaseArgs) -> Result<u8, Failure> {
    let request = Request::ReleaseProfile { profile: args.profile.clone() };
    if args.dry_run {
        return preview(cx, request);
    }
    let before = Versions::load(cx);
    cx.change(&request, MANY_TIMEOUT)?;
    suggest_repairs(cx, &args.profile, &before)?;
    Ok(0)
}

fn preview(cx: &mut Context<'_, '_>, request: Request) -> Result<u8, Failure> {
    let done = cx.call(call::Preview { question: Box::new(request) }, MANY_TIMEOUT)?;
    let message = format!("dry run; the result would be: {}", done.message);
    cx.print_change(&Response::Done(Done { message, ..done }))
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
