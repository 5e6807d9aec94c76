//! `collective os rollback` and `collective os release`: choose the version of a profile that nodes get.

use clap::Args;
use collective_api::{Done, Note, Request, Response, call};
use collective_provision::image_files::warn_about_rollback;

use super::repairs::suggest_repairs;
use crate::context::{Context, Failure};
use crate::timeouts::MANY_TIMEOUT;
use crate::versions::Versions;

#[derive(Debug, Args)]
#[command(after_help = "\
An overlay returns only if you name it, because it may have keys that were replaced since. Of a
VERSION of an image, only the system is taken by default. A named overlay has its own rollback.")]
pub(crate) struct RollbackArgs {
    /// The profile or named overlay
    profile: String,
    /// One of the versions in `collective os show`; default: the last one that has worked
    #[arg(id = "to", value_name = "VERSION")]
    version: Option<String>,
    /// Roll back the system of an image; without --overlay, the image keeps its overlay
    #[arg(long)]
    system: bool,
    /// Roll back the overlay of an image; without --system, the image keeps its system
    #[arg(long)]
    overlay: bool,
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
    let rollback = call::RollBackProfile {
        profile: args.profile.clone(),
        version: args.version.clone(),
        system: args.system,
        overlay: args.overlay,
    };
    if !args.dry_run {
        return switch(cx, &rollback.into(), &args.profile);
    }
    // The member gives this warning only with the rollback itself.
    let planned = preview(cx, rollback.clone().into())?;
    warn_about_rollback(cx, &rollback, &planned.changes)?;
    cx.print_change(&Response::Done(planned))
}

pub(super) fn release(cx: &mut Context<'_, '_>, args: &ReleaseArgs) -> Result<u8, Failure> {
    let request = Request::ReleaseProfile(call::ReleaseProfile { profile: args.profile.clone() });
    if !args.dry_run {
        return switch(cx, &request, &args.profile);
    }
    let planned = preview(cx, request)?;
    cx.print_change(&Response::Done(planned))
}

fn switch(cx: &mut Context<'_, '_>, request: &Request, name: &str) -> Result<u8, Failure> {
    let before = Versions::load(cx)?;
    cx.change(request, MANY_TIMEOUT)?;

    // The change is made, so a failure of the advice must not look like one of the command.
    match suggest_repairs(cx, name, &before) {
        Err(Failure::Refused(refusal)) => {
            cx.note(Note::caution(format!("cannot tell which nodes need a sync or a reboot: {refusal}")))?;
        }
        suggested => suggested?,
    }
    Ok(0)
}

fn preview(cx: &mut Context<'_, '_>, request: Request) -> Result<Done, Failure> {
    let done = cx.call(call::Preview { question: Box::new(request) }, MANY_TIMEOUT)?;
    let message = format!("dry run; the result would be: {}", done.message);
    Ok(Done { message, ..done })
}
