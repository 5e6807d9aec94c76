//! `collective ssh`: an administrator's interactive login to a node, with a certificate of the collective's authority.

use clap::Args;
use collective_api::{ErrorCode, Note, OLD_SSH_AUTHORITY, failed_proof};
use collective_provision::bootable::login_host;

use super::push::{Access, Keys};
use crate::context::{Context, Failure, one_node, refuse};

/// The exit code of ssh if it cannot log in.
const SSH_FAILED: i32 = 255;

#[derive(Debug, Args)]
#[command(after_help = "\
It connects from this machine as root, accepts only the host key that the node has reported, and
needs the right `secrets`. The exit code is that of ssh.")]
pub(crate) struct SshArgs {
    /// The node
    node: String,
    /// Run this command instead of a shell
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

pub(crate) fn ssh(cx: &mut Context<'_, '_>, args: &SshArgs) -> Result<u8, Failure> {
    let name = one_node(&args.node)?;
    let access = Access::load(cx, name.as_str(), false)?;
    let address = login_host(cx, &access.node)?;
    let failed = |error| refuse(ErrorCode::Failure, format!("cannot run ssh: {error}"), "");
    let keys = Keys::new().map_err(failed)?;
    let authorities = [&access.authority].into_iter().chain(access.secrets.get(OLD_SSH_AUTHORITY));
    let terminal: &[&str] = if cx.io.stdin_is_terminal { &["-t"] } else { &[] };
    let mut ssh = keys.login(name.as_str(), &address, &access.host_key, authorities, terminal).map_err(failed)?;
    let status = ssh.args(&args.command).status().map_err(failed)?;
    if status.code() == Some(SSH_FAILED) && access.node.pin.is_some() && access.node.untrusted_host_key.is_some() {
        cx.note(Note::caution(failed_proof(&name)))?;
    }
    Ok(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX))
}
