//! Reaches a member's Unix socket through SSH: the client starts `collective proxy` there, which relays its standard
//! streams to the socket. The rights are those of the SSH user.

use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use collective_api::{Refusal, Request};
use nix::unistd::{Uid, User};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::Command;

use crate::liveness::{Probe, unless_silent};
use crate::socket::dial_permitted;
use crate::{Client, ClientError};

/// The prefix of the line with which the proxy confirms its connection. The name of its user follows.
const GREETING: &str = "collective-proxy/1 ";
/// How much a login shell may print before that line, and how much of an error message is read.
const NOISE_BYTES_MAX: u64 = 64 << 10;
/// How long the daemon may take to show that it responds.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Where SSH logs in. What is omitted comes from its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// The user.
    pub user: Option<String>,
    /// The host.
    pub host: String,
    /// The port.
    pub port: Option<u16>,
    /// The daemon's socket on that host.
    pub socket: Option<String>,
}

/// Starts the proxy on a host. Returns the stream to its daemon, and the name of the user there.
pub(crate) async fn connect(login: &Login) -> io::Result<(UnixStream, String)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    let socket = login.socket.iter().map(|path| format!(" --socket '{}'", path.replace('\'', r"'\''")));
    let mut ssh = Command::new("ssh");
    ssh.args([
        "-T",
        "-e",
        "none",
        "-o",
        "ConnectTimeout=5",
        "-o",
        "ServerAliveInterval=2",
        "-o",
        "ServerAliveCountMax=3",
    ])
    .args(login.user.iter().flat_map(|user| ["-l", user]))
    .args(login.port.map(|port| format!("-p{port}")))
    .args(["--", &login.host, &format!("collective proxy{}", socket.collect::<String>())])
    .stdin(OwnedFd::from(theirs.try_clone()?))
    .stdout(OwnedFd::from(theirs))
    .stderr(Stdio::piped());
    let mut child = ssh.spawn().map_err(|error| io::Error::other(format!("cannot run ssh: {error}")))?;
    // The command holds the other end, which must close when ssh exits.
    drop(ssh);
    ours.set_nonblocking(true)?;
    let mut stream = UnixStream::from_std(ours)?;
    if let Some(user) = read_greeting(&mut stream).await {
        return Ok((stream, user));
    }
    let _ = child.start_kill();
    let mut errors = Vec::new();
    if let Some(stderr) = child.stderr.take() {
        stderr.take(NOISE_BYTES_MAX).read_to_end(&mut errors).await?;
    }
    let errors = String::from_utf8_lossy(&errors);
    let cause = errors.lines().rfind(|line| !line.trim().is_empty() && !line.starts_with("hint: "));
    Err(io::Error::other(cause.unwrap_or("ssh ended without a message").trim().to_owned()))
}

/// Reads up to the end of the greeting, and no further.
async fn read_greeting(stream: &mut UnixStream) -> Option<String> {
    let mut line = Vec::new();
    for _ in 0..NOISE_BYTES_MAX {
        match stream.read_u8().await.ok()? {
            b'\n' => match String::from_utf8_lossy(&line).strip_prefix(GREETING) {
                Some(user) => return Some(user.to_owned()),
                None => line.clear(),
            },
            byte => line.push(byte),
        }
    }
    None
}

/// Relays the standard streams of this process to a socket until the daemon closes it or hangs.
///
/// # Errors
/// The socket cannot be used, or the daemon does not respond.
pub async fn proxy(path: &Path, stdout: &mut dyn Write) -> Result<(), Refusal> {
    // The socket of a daemon that hangs still accepts connections. The client can fail over only before it sends a
    // change.
    Client::connect(path).await?.request(&Request::Show, PROBE_TIMEOUT).await?;
    let (stream, dialed) = dial_permitted(path).await?;
    let uid = Uid::effective();
    let user = User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name);
    let (mut responses, mut requests) = stream.into_split();
    let relay = async {
        writeln!(stdout, "\n{GREETING}{user}")?;
        let mut buffer = vec![0; 64 << 10];
        loop {
            stdout.flush()?;
            match responses.read(&mut buffer).await? {
                0 => return io::Result::Ok(()),
                length => stdout.write_all(&buffer[..length])?,
            }
        }
    };
    // The caller holds the lock of the standard library's stdin, so this reads a second handle.
    let stdin = std::os::fd::AsFd::as_fd(&io::stdin()).try_clone_to_owned().map(std::fs::File::from);
    tokio::spawn(async move {
        tokio::io::copy(&mut tokio::fs::File::from_std(stdin?), &mut requests).await?;
        requests.shutdown().await
    });
    let relayed = unless_silent(Some(&Probe::Socket(dialed)), relay).await?;
    relayed.map_err(|source| ClientError::Io { path: path.to_owned(), source }.into())
}
