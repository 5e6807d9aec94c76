//! `osdeploy`: the parts of Confluent's program that its procedure for a new member needs, and the list of profiles.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use collective_api::{ErrorCode, call};

use crate::commands::export::cannot_write;
use crate::commands::os::authority;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY, refuse};
use crate::output_file::{PUBLIC, write_file};

const KNOWN_HOSTS: &str = "/etc/ssh/ssh_known_hosts";

#[derive(Debug, Args)]
pub(super) struct OsdeployArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Prepare this member for OS deployments
    Initialize(InitializeArgs),
    /// List the OS profiles
    List,
    #[command(external_subcommand)]
    Other(Vec<String>),
}

#[derive(Debug, Args)]
struct InitializeArgs {
    /// Let the members log in to nodes; creates the SSH certificate authority if there is none
    #[arg(short = 'a')]
    automation: bool,
    /// Create the SSH certificate authority if there is none
    #[arg(short = 's')]
    authority: bool,
    /// Let this host trust the host certificates of the nodes
    #[arg(short = 'k')]
    known_hosts: bool,
    /// Change nothing, because the boot service needs no TLS certificate
    #[arg(short = 't')]
    tls: bool,
    /// Change nothing, because the boot service has its own TFTP server
    #[arg(short = 'p')]
    pxe: bool,
    /// The file that -k changes
    #[arg(long, value_name = "FILE", default_value = KNOWN_HOSTS)]
    file: PathBuf,

    // These are accepted only to be refused by name.
    #[arg(short = 'g', hide = true)]
    genesis: bool,
    #[arg(short = 'u', hide = true)]
    user_key: bool,
    #[arg(short = 'i', hide = true)]
    interactive: bool,
    #[arg(short = 'l', hide = true)]
    login: bool,
    #[arg(short = 'r', hide = true)]
    repack: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &OsdeployArgs) -> Result<u8, Failure> {
    match &args.action {
        Action::Initialize(args) => initialize(cx, args)?,
        Action::List => list(cx)?,
        Action::Other(words) => {
            let hint = "to store an image: collective os import; to store an installer: collective os add";
            return Err(unsupported(&words[0], hint));
        }
    }
    Ok(0)
}

fn initialize(cx: &mut Context<'_, '_>, args: &InitializeArgs) -> Result<(), Failure> {
    refuse_unsupported_options(args)?;
    if !(args.automation || args.authority || args.known_hosts || args.tls || args.pxe) {
        return Err(refuse(ErrorCode::Usage, "no step is named; nothing was changed", "osdeploy initialize -ask"));
    }

    // All members share one authority, which signs both their logins and the host keys of the nodes.
    if args.automation || args.authority {
        authority::create(cx)?;
    }
    if args.known_hosts {
        trust_authority(cx, &args.file)?;
    }

    if args.tls {
        cx.note("-t changes nothing: nodes boot over plain HTTP, and get their secrets over SSH")?;
    }
    if args.pxe {
        cx.note("-p changes nothing: the boot service has its own TFTP server; to start it: collective os enable")?;
    }
    Ok(())
}

fn refuse_unsupported_options(args: &InitializeArgs) -> Result<(), Failure> {
    let options = [
        (args.genesis, "-g", "to find new machines without booting them: collective discover"),
        (args.user_key, "-u", "log in with collective ssh, or put root/.ssh/authorized_keys into an overlay"),
        (args.interactive, "-i", "name the steps: osdeploy initialize -ask"),
        (args.login, "-l", "configure HostbasedAuthentication in this host's sshd"),
        (args.repack, "-r", "to replace the files of an image: collective os overlay"),
    ];
    match options.into_iter().find(|(is_given, ..)| *is_given) {
        Some((_, option, hint)) => Err(unsupported(option, hint)),
        None => Ok(()),
    }
}

fn unsupported(name: &str, hint: &str) -> Failure {
    refuse(ErrorCode::Usage, format!("osdeploy does not support {name} in Collective; nothing was changed"), hint)
}

/// Adds the authority to a file of known hosts, unless that has it. Other lines stay, also those of other authorities.
fn trust_authority(cx: &mut Context<'_, '_>, file: &Path) -> Result<(), Failure> {
    let Some(key) = authority::public_key(cx)? else {
        let message = "there is no SSH certificate authority to trust";
        return Err(refuse(ErrorCode::NotFound, message, "to create it too: osdeploy initialize -sk"));
    };

    let old = match std::fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(|error| cannot_write(file, &error))?,
    };
    let Some(new) = with_authority(old, &key) else { return Ok(()) };

    if let Some(note) = write_file(file, &new, PUBLIC).map_err(|error| cannot_write(file, &error))? {
        cx.note(note)?;
    }
    cx.note(format!("added the SSH certificate authority to {}", file.display()))?;
    Ok(())
}

/// Returns a file of known hosts with a line for the authority; none if it has one.
fn with_authority(mut known_hosts: Vec<u8>, key: &str) -> Option<Vec<u8>> {
    let line = format!("@cert-authority * {key}");

    // A comment may follow the marker, the hosts, the type and the key.
    let is_same = |other: &str| other.split_whitespace().take(4).eq(line.split_whitespace().take(4));
    if String::from_utf8_lossy(&known_hosts).lines().any(is_same) {
        return None;
    }

    if !known_hosts.is_empty() && !known_hosts.ends_with(b"\n") {
        known_hosts.push(b'\n');
    }
    known_hosts.extend(format!("{line}\n").bytes());
    Some(known_hosts)
}

/// Prints the profiles as Confluent does. Collective has no distributions apart from them.
fn list(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    let found = cx.call(call::Profiles, ANSWER_TIMEOUT)?;
    if found.stale {
        cx.note_stale(None, OWN_COPY)?;
    }

    let profiles: String = found.profiles.iter().map(|profile| format!("  {}\n", profile.name)).collect();
    cx.print_text(&format!("Distributions:\n\nProfiles:\n{profiles}\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_authority_is_added_once_and_other_lines_stay() {
        let key = "ssh-ed25519 AAAA";
        let added = |old: &[u8]| with_authority(old.to_vec(), key);

        assert_eq!(added(b""), Some(b"@cert-authority * ssh-ed25519 AAAA\n".to_vec()));
        assert_eq!(added(b"@cert-authority  *\tssh-ed25519 AAAA a comment\r\n"), None);

        // None of these makes all nodes trusted.
        for old in [
            &b"# caf\xe9"[..],
            b"#@cert-authority * ssh-ed25519 AAAA",
            b"@cert-authority n1 ssh-ed25519 AAAA",
            b"@cert-authority * ssh-ed25519 BBBB",
        ] {
            assert_eq!(added(old), Some([old, b"\n@cert-authority * ssh-ed25519 AAAA\n"].concat()));
        }
    }
}
