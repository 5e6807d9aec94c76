//! `collective os ca`: prints and rotates the SSH certificate authority, which is a secret of the group `everything`.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use clap::{Args, ValueEnum};
use collective_api::{DeploymentState, ErrorCode, OLD_SSH_AUTHORITY, SSH_AUTHORITY, SYNC_ACTION, Target, Wait, call};
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::noderange::fold;
use collective_provision::layers::read_common_secret;
use collective_types::name::{GroupName, NodeName};
use serde_json::json;

use crate::commands::run::{ActionCall, Run, RunOptions};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::noderanges::nodes_of;
use crate::timeouts::{MANY_TIMEOUT, WRITE_TIMEOUT};

#[derive(Debug, Args)]
#[command(after_help = "\
To rotate the authority:

  collective os ca rotate      members log in with the new and the old one
  collective os ca retire      all nodes get the new one, and the old one is deleted")]
pub(crate) struct CaArgs {
    /// What to do
    #[arg(value_enum, default_value_t = CaAction::Show)]
    action: CaAction,
    /// Retire the old authority even if some nodes did not get the new one
    #[arg(long)]
    force: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum CaAction {
    /// Print its public key
    Show,
    /// Replace it with a new one
    Rotate,
    /// Give all nodes the new one, and delete the one before the last rotation
    Retire,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &CaArgs) -> Result<u8, Failure> {
    let missing = || {
        refuse(
            ErrorCode::NotFound,
            "there is no SSH certificate authority yet",
            "the first profile creates it: collective os import",
        )
    };
    match args.action {
        CaAction::Show => {
            let key = public_key(cx)?.ok_or_else(missing)?;
            cx.print_document(&json!({ "schema": "collective.os-ca/1", "public_key": key }), &format!("{key}\n"))?;
        }
        CaAction::Rotate => {
            let old = read_common_secret(cx, SSH_AUTHORITY)?.ok_or_else(missing)?;
            let assignments = [format!("{OLD_SSH_AUTHORITY}={old}"), format!("{SSH_AUTHORITY}={}", generate_key()?)];
            if !set_unless_present(cx, OLD_SSH_AUTHORITY, &assignments)? {
                let message = "the last rotation is not finished, and nodes may trust only the authority before it";
                return Err(refuse(ErrorCode::NeedsForce, message, "collective os ca retire"));
            }
            cx.print_change(&collective_api::Response::done("SSH certificate authority rotated"))?;
            cx.note("to finish: collective os ca retire")?;
        }
        CaAction::Retire if read_common_secret(cx, OLD_SSH_AUTHORITY)?.is_none() => {
            cx.print_change(&collective_api::Response::unchanged("no rotation is in progress"))?;
        }
        CaAction::Retire => retire(cx, args.force)?,
    }
    Ok(0)
}

/// Returns the public key of the authority, if there is one.
pub(crate) fn public_key(cx: &mut Context<'_, '_>) -> Result<Option<String>, Failure> {
    let request = call::ProfileSettings { profile: None, version: None, nodes: None };
    Ok(cx.call(request, ANSWER_TIMEOUT)?.ssh_authority)
}

/// Syncs all nodes, and asks the member to delete the old authority.
fn retire(cx: &mut Context<'_, '_>, force: bool) -> Result<(), Failure> {
    // The member would refuse too, but only after all nodes have been synced.
    if !force {
        let booting = booting_nodes(cx)?;
        if !booting.is_empty() {
            let message = format!("the old authority stays, because {booting} may be booting with only that one");
            return Err(refuse(ErrorCode::NeedsForce, message, "wait for them: collective deploy --wait"));
        }
    }
    // A sync may fail after it has delivered the authority, so the member decides by what the nodes have received.
    sync_all(cx)?;
    let request = call::SetAttributes {
        target: everything(),
        assignments: Vec::new(),
        clear: vec![OLD_SSH_AUTHORITY.to_owned()],
        wait: Wait::Majority,
        dry_run: false,
        yes: force,
    };
    cx.call(request, WRITE_TIMEOUT)?.warnings().try_for_each(|warning| cx.note(warning))?;
    cx.print_change(&collective_api::Response::done("members no longer log in with the old authority"))?;
    Ok(())
}

/// Returns the nodes that may have fetched an authority, and have no host key with which they could be synced yet.
fn booting_nodes(cx: &mut Context<'_, '_>) -> Result<String, Failure> {
    let found = cx.call(call::Deployments { nodes: None }, MANY_TIMEOUT)?.nodes;
    let booting = found.iter().filter(|it| it.state == DeploymentState::Installing);
    Ok(fold_for_people(booting.map(|it| it.node.as_str())))
}

/// Sends the authority to all nodes that have a host key.
fn sync_all(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    let nodes = nodes_of(cx, "pubkeys.ssh=~.")?;
    if nodes.is_empty() {
        return Ok(());
    }
    let order = ActionCall::new(&fold(nodes.iter().map(NodeName::as_str)), SYNC_ACTION, ["all"]);
    let mut options = RunOptions::default();
    options.yes = true;
    let mut run = Run::allow(cx, options, &order)?.expect("only a dry run is not allowed");
    let ran = run.ask(cx, &order)?;
    run.finish(cx, &ran).map(drop)
}

/// Generates the authority of all nodes, unless there is one. A blank value turns this off.
pub(crate) fn create(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    if create_common_secret(cx, SSH_AUTHORITY, generate_key)? {
        cx.note(format!("created an SSH certificate authority: {SSH_AUTHORITY} of the group {EVERYTHING}"))?;
    }
    Ok(())
}

/// Gives the group `everything` a secret unless it has one, even a blank one. Returns whether it did.
pub(super) fn create_common_secret(
    cx: &mut Context<'_, '_>,
    name: &str,
    generate: impl FnOnce() -> Result<String, Failure>,
) -> Result<bool, Failure> {
    let names = vec![name.to_owned()];
    let found =
        cx.call(call::Attributes { target: everything(), names, blame: false, stale: false }, ANSWER_TIMEOUT)?;
    if found.nodes.iter().flat_map(|group| group.attributes.values()).any(|found| found.value.is_some()) {
        return Ok(false);
    }
    set_unless_present(cx, name, &[format!("{name}={}", generate()?)])
}

/// Makes assignments to the group `everything` unless it has an attribute, so that of two such commands only one
/// succeeds.
fn set_unless_present(cx: &mut Context<'_, '_>, name: &str, assignments: &[String]) -> Result<bool, Failure> {
    let set = |conditions| call::SetAttributesIf {
        conditions,
        target: everything(),
        assignments: assignments.to_vec(),
        clear: Vec::new(),
        wait: Wait::Majority,
        dry_run: false,
        yes: true,
    };
    match cx.call(set(vec![format!("{name}=")]), WRITE_TIMEOUT) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::ConditionFailed => Ok(false),
        done => done.map(|_| true),
    }
}

fn everything() -> Target {
    Target::Group(GroupName::new(EVERYTHING).expect("a valid name"))
}

fn generate_key() -> Result<String, Failure> {
    let generate = || {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("key");
        new_key(&path)?;
        std::fs::read_to_string(path)
    };
    generate().map(|key| key.trim_end().to_owned()).map_err(|error| refuse(ErrorCode::Failure, error.to_string(), ""))
}

/// Generates a key pair.
pub(super) fn new_key(path: &Path) -> io::Result<()> {
    ssh_keygen(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-C", "collective", "-f"]).arg(path))
}

pub(super) fn ssh_keygen(command: &mut Command) -> io::Result<()> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .map_err(|error| io::Error::other(format!("cannot run ssh-keygen: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("ssh-keygen: {}", String::from_utf8_lossy(&output.stderr).trim())))
}
