//! `collective os`: manages OS profiles and images, and runs the boot service.

mod add;
pub(super) mod authority;
mod certificates;
mod dns;
mod exec;
mod export;
mod exposure;
mod firmware;
mod image_files;
mod import;
mod login;
mod overlay;
mod proof;
mod publish;
mod push;
mod rehearse;
mod repairs;
mod restore;
mod rollback;
mod serve;
mod session;
mod show;
mod sync;
mod unpack;

use clap::Subcommand;
use collective_api::{OsProfile, Request, Response, VersionRole, call};
pub(crate) use collective_provision::{availability, bootable, fit, preview, readiness, services};
use serde_json::json;

use self::availability::{Availability, poll_servers};
pub(crate) use self::firmware::FirmwareFile;
pub(crate) use self::login::{SshArgs, ssh};
pub(crate) use self::publish::own_service;
pub(crate) use self::restore::{SavedVersion, adopt_overlay_key};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY};
use crate::format::{fold_for_people, table};
use crate::options::Format;
use crate::render::Form;
use crate::timeouts::MANY_TIMEOUT;
use crate::versions::{self, Versions};

#[derive(Debug, Subcommand)]
pub(crate) enum OsAction {
    /// Serve network boots from this member
    Enable {
        /// All IPv4 networks of the nodes, such as 10.0.0.0/24; they replace those of an earlier call
        #[arg(required = true, value_name = "NETWORK")]
        networks: Vec<String>,
        /// Give unknown BMCs and NICs a temporary address from this range, such as 10.0.0.200-10.0.0.250
        #[arg(long, value_name = "RANGE")]
        pool: Vec<String>,
    },
    /// Serve DNS for the inventory from this member, or stop that
    Dns(dns::DnsArgs),
    /// Make a bootable profile from a container image or a root file system
    Import(import::ImportArgs),
    /// Run a command or a shell in an image, and store the result as its next version
    Exec(exec::ExecArgs),
    /// Write the root file system of an image as a tar file
    Export(export::ExportArgs),
    /// Replace the overlay of an image, or store a named overlay
    Overlay(overlay::OverlayArgs),
    /// Add the OS profile in a directory to all members, or replace it
    Add(add::AddArgs),
    /// List the OS profiles, and the members that have all their files
    List,
    /// Show the versions, files and overlay of a profile
    Show(show::ShowArgs),
    /// Print the files of a profile as a node would receive them
    Render(show::RenderArgs),
    /// Boot an image in a local QEMU machine, without touching a node
    Test(rehearse::TestArgs),
    /// Carry one connection of the machine that `os test` runs
    #[command(hide = true)]
    Relay { port: u16 },
    /// Return to the last version of a profile or overlay that has worked
    Rollback(rollback::RollbackArgs),
    /// Give the newest version of a profile or overlay to all nodes, including absent and new ones
    Release(rollback::ReleaseArgs),
    /// Send running nodes their overlay, secrets and host certificate
    Sync(Box<sync::SyncArgs>),
    /// Let nodes get the private files of an image or overlay that their tenant has chosen
    #[command(arg = crate::options::yes_flag())]
    Allow {
        /// The image or overlay
        profile: String,
        /// The nodes
        noderange: String,
    },
    /// Print the public key of the SSH certificate authority, or rotate it
    Ca(authority::CaArgs),
    /// Do the work of the action os-sync for one node
    #[command(hide = true)]
    Push(push::PushArgs),
    /// Do the work of the action firmware-install for one node
    #[command(hide = true)]
    Flash(firmware::FlashArgs),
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
        OsAction::Enable { networks, pool } => serve::enable(cx, &networks, &pool),
        OsAction::Dns(args) => dns::run(cx, &args),
        OsAction::Add(args) => add::run(cx, args),
        OsAction::Import(args) => import::run(cx, &args),
        OsAction::Exec(args) => exec::run(cx, &args),
        OsAction::Export(args) => export::run(cx, &args),
        OsAction::Overlay(args) => overlay::run(cx, &args),
        OsAction::Show(args) => show::show(cx, &args),
        OsAction::Render(args) => show::render(cx, &args),
        OsAction::Test(args) => rehearse::run(cx, &args),
        OsAction::Relay { port } => Ok(rehearse::relay(port).map(|()| 0)?),
        OsAction::Rollback(args) => rollback::run(cx, &args),
        OsAction::Release(args) => rollback::release(cx, &args),
        OsAction::Sync(args) => sync::run(cx, *args),
        OsAction::Allow { profile, noderange } => {
            cx.change(&Request::AllowPrivateFiles(call::AllowPrivateFiles { profile, nodes: noderange }), MANY_TIMEOUT)
        }
        OsAction::Ca(args) => authority::run(cx, &args),
        OsAction::Push(args) => push::run(cx, &args),
        OsAction::Flash(args) => firmware::flash(cx, &args),
        OsAction::List => list(cx),
        OsAction::Remove { profile } => {
            cx.change(&Request::RemoveProfile(call::RemoveProfile { profile }), MANY_TIMEOUT)
        }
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
        cx.note("there are no profiles; add one with: collective os import NAME SOURCE")?;
    }
    let servers = poll_servers(cx, &found);
    let states = Versions::load(cx)?;
    let mut rows = Vec::new();
    let mut documents = Vec::new();
    for profile in &found.profiles {
        let Availability { ready, missing } = Availability::of(profile, &servers);
        let lacking: Vec<_> = missing.iter().map(ToString::to_string).collect();
        let ready_on = fold_for_people(ready.iter().map(|member| member.as_str()));
        let kind = profile.kind_word();
        let in_use = states.current(&profile.name);
        let summary: Vec<_> = in_use.iter().map(|it| format!("{} {}", it.version, versions::describe(it))).collect();
        rows.push(vec![profile.name.clone(), kind.to_owned(), ready_on, lacking.join("; "), summary.join("; ")]);
        let OsProfile { name, files, .. } = profile;
        let current = found.versions.iter().find(|it| it.role == VersionRole::Current && it.profile.name == *name);
        documents.push(json!({
            "name": name, "kind": kind, "files": files, "ready_on": ready, "missing": missing,
            "version": current.map(|it| &it.version),
            "versions": Vec::from_iter(in_use.into_iter().map(versions::to_json)),
        }));
    }
    let header: &[&str] = &["PROFILE", "KIND", "READY ON", "MISSING", "VERSIONS"];
    let text = table((cx.header && !rows.is_empty()).then_some(header), rows);
    cx.print_document(
        &json!({ "schema": "collective.os-list/1", "stale": found.stale, "profiles": documents }),
        &text,
    )?;
    Ok(0)
}
