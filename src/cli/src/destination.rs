//! Selects the daemon that commands talk to: the one at a local socket, or members on other hosts.

use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use collective_api::{ErrorCode, Refusal, TokenText, token_name};
use collective_client::remote::{Host, Remote};
use collective_client::tls::Trust;
use collective_client::transport::ADMIN_SOCKET;
use collective_client::{Client, ClientError};
use collective_config::{Environment, RUNTIME_DIR};
use collective_types::text::decode;
use serde::{Deserialize, Serialize};

/// The client's configuration file, below the user's configuration directory.
const CLIENT_FILE: &str = "collective/client.toml";

/// The daemon that commands talk to.
#[derive(Clone, Debug)]
pub(crate) struct Destination {
    /// The socket of the local daemon.
    pub(crate) socket: PathBuf,
    /// The members that are used in its place.
    pub(crate) remote: Option<Remote>,
    /// The option and its value, if another command would not reach this daemon without them.
    pub(crate) option: Option<(&'static str, String)>,
}

/// The contents of [`CLIENT_FILE`].
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ClientConfig {
    pub(crate) hosts: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) fingerprints: Vec<String>,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) token_file: Option<PathBuf>,
}

impl Destination {
    /// Evaluates `--socket`, `--host`, their variables and the configuration file, in this order of precedence.
    pub(crate) fn select(
        socket: Option<PathBuf>,
        hosts: Option<&str>,
        environment: &Environment,
    ) -> Result<Self, Refusal> {
        let variable = |name: &str| environment.get(name).filter(|value| !value.is_empty());
        let default_socket = variable("COLLECTIVE_SOCKET").map(PathBuf::from);
        let is_local = socket.is_some() || hosts.is_none() && default_socket.is_some();
        let mut config = if is_local { ClientConfig::default() } else { ClientConfig::read(environment)? };
        let default_socket = default_socket.unwrap_or_else(|| Path::new(RUNTIME_DIR).join(ADMIN_SOCKET));
        if let Some(socket) = socket {
            let is_default = socket == default_socket && variable("COLLECTIVE_HOST").is_none();
            let option = (!is_default).then(|| ("--socket", socket.to_string_lossy().into_owned()));
            return Ok(Self { socket, remote: None, option });
        }
        if !is_local && let Some(list) = hosts.or(variable("COLLECTIVE_HOST").map(String::as_str)) {
            config.hosts = split(list);
        }
        if config.hosts.is_empty() {
            return Ok(Self { socket: default_socket, remote: None, option: None });
        }
        let trust = Trust {
            fingerprints: variable("COLLECTIVE_FINGERPRINT").map_or(config.fingerprints, |list| split(list)),
            ca_file: variable("COLLECTIVE_CA_FILE").map(PathBuf::from).or(config.ca_file),
        };
        let token_file = variable("COLLECTIVE_API_TOKEN_FILE").map(PathBuf::from).or(config.token_file);
        let token = match (variable("COLLECTIVE_API_TOKEN"), token_file) {
            (Some(token), _) => Some(token.clone()),
            (None, Some(path)) => Some(read_token(&path)?),
            (None, None) => None,
        };
        let parse = |text: &String| {
            let invalid = |why| Refusal::new(ErrorCode::Usage, format!("invalid host {text:?}: {why}"), "");
            text.trim().parse::<Host>().map_err(invalid)
        };
        let members = config.hosts.iter().map(parse).collect::<Result<_, _>>()?;
        let remote = Remote::new(members, token.map(|token| TokenText(token.trim().to_owned())), trust);
        Ok(Self { socket: default_socket, remote: Some(remote), option: hosts.map(|list| ("--host", list.to_owned())) })
    }

    pub(crate) async fn connect(&self) -> Result<Client, ClientError> {
        match &self.remote {
            Some(remote) => Client::connect_remote(remote).await,
            None => Client::connect(&self.socket).await,
        }
    }
}

impl ClientConfig {
    /// Reads the file, if there is one. Relative paths in it start at its directory.
    fn read(environment: &Environment) -> Result<Self, Refusal> {
        let home = || Some(Path::new(environment.get("HOME")?).join(".config"));
        let directory = environment.get("XDG_CONFIG_HOME").filter(|path| !path.is_empty()).map(PathBuf::from);
        let Some(path) = directory.or_else(home).map(|directory| directory.join(CLIENT_FILE)) else {
            return Ok(Self::default());
        };
        let text = match read_settings(&path) {
            Ok(text) => text,
            // After `su`, HOME may still be that of another user.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
                ) =>
            {
                return Ok(Self::default());
            }
            Err(error) => return Err(misconfigured(&path, error)),
        };
        // The whole error would quote the line, which may hold a token.
        let config: Self = toml::from_str(&text).map_err(|error| misconfigured(&path, error.message()))?;
        let resolve = |file: Option<PathBuf>| match (file.as_ref()?.strip_prefix("~"), environment.get("HOME")) {
            (Ok(relative), Some(home)) => Some(Path::new(home).join(relative)),
            _ => Some(path.parent()?.join(file?)),
        };
        Ok(Self { ca_file: resolve(config.ca_file), token_file: resolve(config.token_file), ..config })
    }
}

/// Reads a file that holds one API token, and perhaps comments.
fn read_token(path: &Path) -> Result<String, Refusal> {
    if !path.exists() && path.file_name().and_then(|name| token_name(name.to_str()?)).is_some() {
        return Err(misconfigured(Path::new("the token file"), "the setting must name a file, not the token itself"));
    }
    let text = read_settings(path).map_err(|error| misconfigured(path, error))?;
    let lines = text.lines().map(str::trim);
    match lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect::<Vec<_>>()[..] {
        [token] if token_name(token).is_some() => Ok(token.to_owned()),
        _ => Err(misconfigured(
            path,
            "it must contain exactly one API token, as printed by `collective token create` on a member",
        )),
    }
}

fn split(list: &str) -> Vec<String> {
    list.trim().trim_end_matches(',').split(',').map(|item| item.trim().to_owned()).collect()
}

fn misconfigured(path: &Path, cause: impl std::fmt::Display) -> Refusal {
    Refusal::new(ErrorCode::Configuration, format!("cannot read {}: {cause}", path.display()), "collective help files")
}

/// Reads a small file of settings.
fn read_settings(path: &Path) -> std::io::Result<String> {
    const BYTES_MAX: u64 = 64 << 10;
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(std::io::Error::other(format!("it is larger than {} KiB", BYTES_MAX >> 10)));
    }
    Ok(decode(&bytes).map_err(std::io::Error::other)?.into_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_token_file_may_be_untidy_and_errors_never_quote_a_token() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("token");
        fs::write(&path, "\u{feff}# for CI\r\n clt.ci.secret \r\n\r\n").expect("written");
        assert_eq!(read_token(&path).as_deref(), Ok("clt.ci.secret"));
        fs::write(&path, "clt.ci.secret\nclt.other.secret").expect("written");
        for path in [path, dir.path().join("clt.ci.secret")] {
            assert!(!read_token(&path).expect_err("invalid").message.contains("secret"));
        }
    }

    #[test]
    fn flags_override_variables_and_variables_override_the_file() {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path().join(".config/collective");
        fs::create_dir_all(&dir).expect("a directory");
        fs::write(dir.join("client.toml"), "hosts = ['mgt1']\ntoken_file = 'token'").expect("written");
        fs::write(dir.join("token"), "clt.file.secret\n").expect("written");
        let select = |socket: Option<&str>, hosts, variables: &[(&str, &str)]| {
            let home = [("HOME", home.path().to_str().expect("text"))];
            let environment = home.iter().chain(variables).map(|(name, value)| (name.to_string(), value.to_string()));
            let found = Destination::select(socket.map(PathBuf::from), hosts, &environment.collect()).expect("valid");
            (found.remote.map(|remote| remote.user().unwrap_or_default()), found.option.map(|option| option.0))
        };
        let socket = [("COLLECTIVE_SOCKET", "/a")];
        assert_eq!(select(None, None, &[]), (Some("token/file".into()), None));
        assert_eq!(select(None, None, &[("COLLECTIVE_API_TOKEN", "clt.ci.x")]), (Some("token/ci".into()), None));
        assert_eq!(select(None, None, &[("COLLECTIVE_HOST", "ssh://mgt2")]), (Some(String::new()), None));
        assert_eq!(select(None, None, &socket), (None, None));
        assert_eq!(select(Some("/a"), None, &socket), (None, None));
        assert_eq!(select(Some("/b"), Some("mgt2"), &socket), (None, Some("--socket")));
        assert_eq!(select(None, Some("mgt2"), &socket), (Some("token/file".into()), Some("--host")));
    }
}
