//! `collective os`: adds, lists and removes OS profiles, and runs the boot service.

mod add;
pub(crate) mod availability;
pub(crate) mod progress;
mod serve;
mod services;

use clap::Subcommand;
use collective_api::{OsProfile, Request, Response, call};
use serde_json::json;

use self::availability::{Availability, poll_servers};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY};
use crate::format::{fold_for_people, table};
use crate::options::Format;
use crate::render::Form;
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Subcommand)]
pub(crate) enum OsAction {
    /// Add the OS profile in a directory to all members, or replace it
    Add(add::AddArgs),
    /// List the OS profiles, and the members that have all their files
    List,
    /// Remove an OS profile and its files from all members
    #[command(aliases = ["delete", "rm"])]
    Remove {
        /// Its name
        profile: String,
    },
    /// Run the boot service (DHCP, TFTP and HTTP), as the unit collective-boot does
    Serve(serve::ServeArgs),
}

/// Runs a subcommand.
pub(crate) fn run(cx: &mut Context<'_, '_>, action: OsAction) -> Result<u8, Failure> {
    match action {
        OsAction::Add(args) => add::run(cx, args),
        OsAction::List => list(cx),
        OsAction::Remove { profile } => cx.change(&Request::RemoveProfile { profile }, MANY_TIMEOUT),
        OsAction::Serve(args) => serve::run(cx, args),
    }
}

fn list(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let found = cx.call(call::Profiles, ANSWER_TIMEOUT)?;
    if found.stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    if matches!(cx.format, Format::Names | Format::Fold) {
        cx.print(&Response::Profiles(found), Form::Plain)?;
        return Ok(0);
    }
    if found.profiles.is_empty() {
        cx.note("there are no profiles; add one with: collective os add DIR")?;
    }
    let servers = poll_servers(cx, &found);
    let mut rows = Vec::new();
    let mut documents = Vec::new();
    for profile in &found.profiles {
        let Availability { ready, missing } = Availability::of(profile, &servers);
        let lacking: Vec<_> = missing.iter().map(ToString::to_string).collect();
        let ready_on = fold_for_people(ready.iter().map(|member| member.as_str()));
        rows.push(vec![profile.name.clone(), profile.kind.word().to_owned(), ready_on, lacking.join("; ")]);
        let OsProfile { name, kind, files, .. } = profile;
        documents.push(json!({ "name": name, "kind": kind, "files": files, "ready_on": ready, "missing": missing }));
    }
    let header: &[&str] = &["PROFILE", "KIND", "READY ON", "MISSING"];
    let text = table((cx.header && !rows.is_empty()).then_some(header), rows);
    cx.print_document(
        &json!({ "schema": "collective.os-list/1", "stale": found.stale, "profiles": documents }),
        &text,
    )?;
    Ok(0)
}
