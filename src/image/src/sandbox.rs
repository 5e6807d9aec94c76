//! Runs a command in a root file system, with this machine's network but without its processes and devices.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::str::FromStr;

use crate::Error;

/// What packages need to install themselves. Their scripts cannot load modules, mount, or configure the network.
const CAPABILITIES: [&str; 12] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// The environment of the command. A shell must not leave its history in the image.
const ENVIRONMENT: [(&str, &str); 5] = [
    ("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"),
    ("HOME", "/root"),
    ("HISTFILE", "/dev/null"),
    ("SYSTEMD_OFFLINE", "1"),
    ("container", "collective"),
];
/// The variables that it inherits.
const INHERITED: [&str; 8] =
    ["TERM", "DEBIAN_FRONTEND", "http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"];
/// The user's own umask would make the files that the command creates private.
const WITH_USUAL_UMASK: &str = r#"umask 022 && exec "$@""#;

/// A directory of this machine that a command sees in the image.
#[derive(Clone, Debug)]
pub struct Bind {
    pub(crate) source: PathBuf,
    pub(crate) target: PathBuf,
}

impl FromStr for Bind {
    type Err = String;

    /// Parses `DIR` or `DIR:PATH`. The directory must exist.
    fn from_str(text: &str) -> Result<Self, String> {
        let (given, target) = text.split_once(':').map_or((text, None), |(dir, path)| (dir, Some(Path::new(path))));
        let unusable = |error| format!("{given}: {error}");
        let source = Path::new(given).canonicalize().map_err(unusable)?;
        if !source.is_dir() {
            return Err(format!("{given} is not a directory"));
        }
        let target = target.map_or_else(|| std::path::absolute(given).map_err(unusable), |path| Ok(path.to_owned()))?;
        if !target.is_absolute() || target.parent().is_none() || target.to_string_lossy().contains(':') {
            return Err(format!("{} is not an absolute path below /, without a colon", target.display()));
        }
        Ok(Self { source, target })
    }
}

/// A program that isolates a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sandbox {
    /// bubblewrap.
    Bubblewrap,
    /// systemd-nspawn.
    Nspawn,
}

impl Sandbox {
    /// Returns one that is installed. bubblewrap needs nothing of the host's systemd, but only systemd-nspawn gives an
    /// interactive program a terminal of its own.
    ///
    /// # Errors
    /// Neither is installed.
    pub fn find() -> Result<Self, Error> {
        let is_installed = |sandbox: &Self| {
            let mut command = Command::new(sandbox.program());
            command.arg("--version").stdin(Stdio::null()).output().is_ok()
        };
        let order = if has_terminal() { [Self::Nspawn, Self::Bubblewrap] } else { [Self::Bubblewrap, Self::Nspawn] };
        order.into_iter().find(is_installed).ok_or_else(|| {
            Error::Missing("neither bwrap nor systemd-nspawn found; install the package bubblewrap".to_owned())
        })
    }

    const fn program(self) -> &'static str {
        match self {
            Self::Bubblewrap => "bwrap",
            Self::Nspawn => "systemd-nspawn",
        }
    }

    /// Returns the command that runs these words as root. All its processes end with the first one.
    pub(crate) fn command(self, root: &Path, binds: &[Bind], words: &[String]) -> Command {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", WITH_USUAL_UMASK, "sh", self.program()]);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        let inherited = INHERITED.into_iter().filter_map(|name| Some((name, std::env::var(name).ok()?)));
        let environment = ENVIRONMENT.map(|(name, value)| (name, value.to_owned())).into_iter().chain(inherited);

        match self {
            Self::Bubblewrap => {
                add_bubblewrap_options(&mut command, root, binds);
                command.args(environment.flat_map(|(name, value)| ["--setenv".to_owned(), name.to_owned(), value]));
            }
            Self::Nspawn => {
                add_nspawn_options(&mut command, root, binds);
                command.args(environment.map(|(name, value)| format!("--setenv={name}={value}")));
            }
        }
        command.arg("--").args(words);
        command
    }
}

fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

fn add_bubblewrap_options(command: &mut Command, root: &Path, binds: &[Bind]) {
    command.arg("--bind").arg(root).arg("/");
    command.args(["--dev", "/dev", "--proc", "/proc", "--ro-bind", "/sys", "/sys", "--tmpfs", "/run", "--chdir", "/"]);
    // The scripts of packages may set parameters of the kernel.
    command.args(["--ro-bind", "/proc/sys", "/proc/sys"]);
    for Bind { source, target } in binds {
        command.arg("--bind").arg(source).arg(target);
    }
    command.args(["--unshare-pid", "--unshare-ipc", "--unshare-uts", "--die-with-parent", "--cap-drop", "ALL"]);
    for capability in CAPABILITIES {
        command.arg("--cap-add").arg(format!("CAP_{capability}"));
    }
}

fn add_nspawn_options(command: &mut Command, root: &Path, binds: &[Bind]) {
    command.arg("--directory").arg(root).arg(format!("--machine=collective-exec-{}", std::process::id()));
    command.args(["--quiet", "--as-pid2", "--register=no", "--keep-unit", "--settings=no"]);
    // By default, it writes these into the image.
    command.args(["--resolv-conf=off", "--timezone=off", "--link-journal=no"]);
    if !has_terminal() {
        command.arg("--pipe");
    }
    for Bind { source, target } in binds {
        let [source, target] = [source, target].map(|it| it.to_string_lossy().replace('\\', r"\\").replace(':', r"\:"));
        command.arg(format!("--bind={source}:{target}"));
    }
}
