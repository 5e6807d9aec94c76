//! The serial console over SSH, through the system's OpenSSH client.
//!
//! The BMC's host key is pinned by its fingerprint, and checked before the password is sent. `ssh` gets the password by
//! running this program as its `SSH_ASKPASS` helper.

use std::io::{self, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::{BASE64, BASE64_NOPAD};
use rustix::process::{Pid, Signal, kill_process};

use crate::{Access, CommandError, printable};

/// The variable that holds the password when this program runs as the helper.
pub(crate) const ASKPASS_VARIABLE: &str = "BMC_ASKPASS_RESPONSE";
/// How much of the client's error output is kept.
const ERROR_BYTES_MAX: u64 = 64 << 10;
/// The client's settings. `LocalCommand` prints an empty line after the login, which shows that it has succeeded.
const SETTINGS: &str = "\
HostKeyAlias bmc
StrictHostKeyChecking yes
GlobalKnownHostsFile /dev/null
CheckHostIP no
NumberOfPasswordPrompts 1
EscapeChar none
RequestTTY force
ConnectTimeout 15
ServerAliveInterval 10
LogLevel ERROR
PermitLocalCommand yes
LocalCommand echo
";

/// Where a BMC has its console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) port: u16,
    /// The command that enters the console, unless the port leads to it directly.
    pub(crate) command: Option<String>,
}

/// Connects standard input and output to the console, until the input ends.
pub(crate) fn relay(access: &Access, endpoint: &Endpoint) -> Result<(), CommandError> {
    let key = pinned_key(access, endpoint.port)?;
    let directory = tempfile::tempdir().map_err(cannot_run)?;
    write_settings(directory.path(), access, &key).map_err(cannot_run)?;
    // One method at a time: the client would try a wrong password with each, and every attempt counts towards a
    // lockout.
    let mut errors = run(directory.path(), access, endpoint, "password").map_err(cannot_run)?;
    if errors.as_deref().and_then(offered_methods).is_some_and(|methods| !methods.contains("password")) {
        errors = run(directory.path(), access, endpoint, "keyboard-interactive").map_err(cannot_run)?;
    }
    let Some(errors) = errors else { return Ok(()) };
    match offered_methods(&errors) {
        Some(methods) if methods.contains("password") || methods.contains("keyboard-interactive") => {
            Err(CommandError::Login)
        }
        Some(_) => Err(CommandError::Refused(
            "the BMC does not allow SSH logins with a password; enable password authentication on the BMC".to_owned(),
        )),
        None => {
            let reason = errors.lines().last().map(|line| format!(": {}", printable(line))).unwrap_or_default();
            Err(CommandError::Refused(format!("the SSH connection to the BMC ended{reason}")))
        }
    }
}

/// Returns the BMC's host key that has the pinned fingerprint, as its type and its Base64 text.
fn pinned_key(access: &Access, port: u16) -> Result<String, CommandError> {
    let mut scan = Command::new("ssh-keyscan");
    scan.args(["-T", "10", "-t", "ed25519,ecdsa,rsa", "-p", &port.to_string(), "--", &access.host]);
    let output = scan.stdin(Stdio::null()).output().map_err(cannot_run)?;
    let text = String::from_utf8_lossy(&output.stdout);
    let mut keys: Vec<_> = text.lines().filter_map(parse_key).collect();
    // The order of arrival varies, and the suggested fingerprint should not.
    keys.sort_by_key(|(key, _)| (!key.starts_with("ssh-ed25519 "), key.clone()));
    let pin = access.ssh_pin.as_deref().map(|pin| pin.trim().trim_start_matches("SHA256:").trim_end_matches('='));
    if let Some((key, _)) = keys.iter().find(|(_, fingerprint)| Some(&**fingerprint) == pin) {
        return Ok(key.clone());
    }
    let Some((_, found)) = keys.first() else {
        return Err(CommandError::Unreachable(format!(
            "the BMC does not answer SSH on port {port}, or supports only obsolete algorithms"
        )));
    };
    let what = match pin {
        Some(_) => "the BMC's SSH host key is not the expected one. If it was replaced, trust the new one with",
        None => "the BMC's SSH host key is not known yet. Verify its fingerprint, then trust it with",
    };
    Err(CommandError::Refused(format!("{what}: collective attrib NODE pubkeys.ssh_hardwaremanager=SHA256:{found}")))
}

/// Returns the key in a line of `ssh-keyscan`, and its fingerprint.
fn parse_key(line: &str) -> Option<(String, String)> {
    let [_, kind, key] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
    let fingerprint = BASE64_NOPAD.encode(digest(&SHA256, &BASE64.decode(key.as_bytes()).ok()?).as_ref());
    Some((format!("{kind} {key}"), fingerprint))
}

/// Writes the client's configuration. The user name is a secret, so it must not be an argument.
fn write_settings(directory: &Path, access: &Access, key: &str) -> io::Result<()> {
    let quoted = |text: &str| format!("\"{}\"", printable(text).replace('\\', "\\\\").replace('"', "\\\""));
    let known_hosts = directory.join("known_hosts");
    std::fs::write(&known_hosts, format!("bmc {key}\n"))?;
    let mut settings = format!("{SETTINGS}User {}\n", quoted(&access.user));
    settings += &format!("UserKnownHostsFile {}\n", quoted(&known_hosts.to_string_lossy()));
    if key.starts_with("ssh-rsa ") {
        settings += "HostKeyAlgorithms rsa-sha2-512,rsa-sha2-256,ssh-rsa\n";
    }
    std::fs::write(directory.join("config"), settings)
}

/// Runs the client. Returns its error output if it ended before the input did.
fn run(directory: &Path, access: &Access, endpoint: &Endpoint, method: &str) -> io::Result<Option<String>> {
    let mut command = Command::new("ssh");
    command.arg("-F").arg(directory.join("config")).args(["-o", &format!("PreferredAuthentications={method}")]);
    command.args(["-p", &endpoint.port.to_string(), "--", &access.host]).args(&endpoint.command);
    command.env("SSH_ASKPASS", std::env::current_exe()?).env(ASKPASS_VARIABLE, &access.password);
    // OpenSSH before 8.4 uses the helper only with a display. The daemon's user has no shell.
    command.envs([("SSH_ASKPASS_REQUIRE", "force"), ("DISPLAY", "none"), ("SHELL", "/bin/sh"), ("TERM", "vt100")]);
    let mut logout = access.interrupt.logout();
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    // The client inherits this process's blocked signals, so it needs SIGKILL.
    let pid = Pid::from_child(&child);
    *logout = Some(Box::new(move || {
        let _ = kill_process(pid, Signal::KILL);
    }));
    drop(logout);
    let (Some(mut keys), Some(mut screen), Some(stderr)) =
        (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return Err(io::ErrorKind::BrokenPipe.into());
    };
    let errors = std::thread::spawn(move || {
        let (mut stderr, mut errors) = (stderr, Vec::new());
        let _ = stderr.by_ref().take(ERROR_BYTES_MAX).read_to_end(&mut errors);
        let _ = io::copy(&mut stderr, &mut io::sink());
        String::from_utf8_lossy(&errors).into_owned()
    });
    if screen.read(&mut [0])? == 1 {
        access.report_login();
        // The client has read them, and nothing would remove them if this process is killed.
        let _ = std::fs::remove_dir_all(directory);
        let interrupt = access.interrupt.clone();
        std::thread::spawn(move || {
            if pump(&mut io::stdin(), &mut keys).is_ok()
                && let Some(disconnect) = interrupt.logout().take()
            {
                disconnect();
            }
        });
        if pump(&mut screen, &mut io::stdout()).is_err() {
            let _ = child.kill();
        }
    }
    // Taken before the process is reaped, so that its ID is never signalled afterwards.
    let disconnect = access.interrupt.logout().take();
    let has_input_ended = disconnect.is_none();
    let errors = errors.join().unwrap_or_default();
    child.wait()?;
    Ok((!has_input_ended).then_some(errors))
}

/// Copies without buffering: a prompt has no newline.
fn pump(from: &mut dyn io::Read, to: &mut dyn io::Write) -> io::Result<()> {
    let mut chunk = [0; 8 << 10];
    while let length @ 1.. = from.read(&mut chunk)? {
        to.write_all(&chunk[..length])?;
        to.flush()?;
    }
    Ok(())
}

/// Returns the authentication methods that the server offered, if the login failed.
fn offered_methods(errors: &str) -> Option<&str> {
    errors.rsplit_once("Permission denied (")?.1.split(')').next()
}

fn cannot_run(error: io::Error) -> CommandError {
    CommandError::Refused(format!("a console over SSH needs the OpenSSH client, which cannot be run: {error}"))
}
