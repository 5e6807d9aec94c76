//! Members on other hosts: the list of hosts, and failover between them.
//!
//! A request goes to the next host only if the current one cannot have executed it, or if executing it twice is
//! harmless. That excludes a dry run during which the connection broke: if it exhausted one member, it would exhaust a
//! majority.

#[cfg(test)]
mod failover_tests;

use std::fmt;
use std::os::fd::AsFd;
use std::str::FromStr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Request, Response, TokenText, UrlParts, token_user};
use hyper::header::HeaderValue;

use crate::liveness::Probe;
use crate::ssh::{self, Login};
use crate::tls::Trust;
use crate::transport::HTTPS_PORT;
use crate::{Client, ClientError, Connection, NodeSink};

/// How one member is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    /// The HTTPS API, written as `HOST`, `HOST:PORT` or `https://HOST:PORT`.
    Https(String, u16),
    /// The Unix socket through SSH, written as `ssh://USER@HOST:PORT/SOCKET`. Only the host is required.
    Ssh(Login),
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let url = UrlParts::split(text);
        let user = url.credentials;
        let path = (url.path.len() > 1).then_some(url.path);
        match (url.scheme.unwrap_or("https"), valid_address(&url)) {
            ("https", Some((host, port))) if user.is_none() && path.is_none() => {
                Ok(Self::Https(host.to_owned(), port.unwrap_or(HTTPS_PORT)))
            }
            ("ssh", Some((host, port))) => {
                let (user, socket) = (user.map(str::to_owned), path.map(str::to_owned));
                Ok(Self::Ssh(Login { user, host: host.to_owned(), port, socket }))
            }
            _ => Err("expected HOST[:PORT] for HTTPS, or ssh://[USER@]HOST[:PORT]".to_owned()),
        }
    }
}

/// Returns the host and the port of a URL that has neither a query nor a fragment.
fn valid_address<'a>(url: &UrlParts<'a>) -> Option<(&'a str, Option<u16>)> {
    if !url.query.is_empty() || !url.fragment.is_empty() {
        return None;
    }
    let host = url.host;
    let port = url.port.map(str::parse).transpose().ok()?;
    let is_valid = host.chars().all(|letter| letter.is_ascii_alphanumeric() || ".-_:".contains(letter));
    (is_valid && !host.is_empty() && !host.starts_with('-')).then_some((host, port))
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Https(host, port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::Https(host, port) => write!(f, "{host}:{port}"),
            Self::Ssh(login) => write!(f, "ssh://{}", login.host),
        }
    }
}

/// Members on other hosts, with the credentials for them. Clones share the choice of the current host.
#[derive(Clone, Debug)]
pub struct Remote(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    hosts: Vec<Host>,
    current: AtomicUsize,
    token: Option<TokenText>,
    trust: Trust,
    /// The user as whom SSH has logged in.
    ssh_user: OnceLock<String>,
}

impl Remote {
    /// Creates a list of hosts, which are tried in order. HTTPS needs the token.
    pub fn new(hosts: Vec<Host>, token: Option<TokenText>, trust: Trust) -> Self {
        Self(Arc::new(Shared { hosts, current: AtomicUsize::new(0), token, trust, ssh_user: OnceLock::new() }))
    }

    /// Returns the user name under which the current member knows this client. For SSH, it needs a connection first.
    pub fn user(&self) -> Option<String> {
        match self.current()? {
            Host::Https(..) => token_user(&self.0.token.as_ref()?.0),
            Host::Ssh(_) => self.0.ssh_user.get().cloned(),
        }
    }

    fn current(&self) -> Option<&Host> {
        self.0.hosts.get(self.0.current.load(Ordering::Relaxed).checked_rem(self.0.hosts.len())?)
    }

    /// Fails over to the next host, unless another client has done so already.
    fn leave(&self, host: &str) {
        if self.current().is_some_and(|current| current.to_string() == host) {
            self.0.current.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn authorization(&self) -> Option<HeaderValue> {
        let mut value = HeaderValue::from_str(&format!("Bearer {}", self.0.token.as_ref()?.0)).ok()?;
        value.set_sensitive(true);
        Some(value)
    }

    /// Connects to the first host that responds, beginning with the current one. Returns its name, too.
    pub(crate) async fn connect(&self) -> Result<(Connection, String), ClientError> {
        let mut failures = Vec::new();
        for host in self.0.hosts.iter().filter_map(|_| self.current()) {
            let name = host.to_string();
            match self.connect_to(host).await {
                Ok(connection) => return Ok((connection, name)),
                Err(error) => failures.push(format!("{name}: {error}")),
            }
            self.leave(&name);
        }
        Err(ClientError::Hosts(failures.join("\n")))
    }

    async fn connect_to(&self, host: &Host) -> std::io::Result<Connection> {
        let connection = match host {
            Host::Https(host, port) => {
                let (stream, endpoint) = self.0.trust.connect(host, *port).await?;
                let socket = stream.get_ref().0.as_fd().try_clone_to_owned()?;
                Connection::over(stream, socket, Some(Probe::Https(endpoint))).await
            }
            Host::Ssh(login) => {
                let (stream, user) = ssh::connect(login).await?;
                self.0.ssh_user.get_or_init(|| user);
                let socket = stream.as_fd().try_clone_to_owned()?;
                Connection::over(stream, socket, None).await
            }
        };
        connection.map_err(std::io::Error::other)
    }
}

impl Client {
    /// Connects to the first of several members that responds.
    ///
    /// # Errors
    /// [`ClientError::Hosts`] with the reason for each. No request was sent.
    pub async fn connect_remote(remote: &Remote) -> Result<Self, ClientError> {
        let (connection, host) = remote.connect().await?;
        Ok(Self::over(connection, host.into(), Some(remote.clone()), false))
    }

    pub(crate) async fn request_with_failover(
        &mut self,
        remote: &Remote,
        request: &Request,
        limit: Duration,
        nodes: &mut dyn NodeSink,
    ) -> Result<Response, ClientError> {
        let mut attempts = remote.0.hosts.len();
        if attempts > 1 && request.changes_its_member() {
            let message =
                format!("`{}` applies to one specific member, so it cannot fail over between hosts", request.kind());
            return Ok(Refusal::new(ErrorCode::Usage, message, "name only that member with --host").into());
        }
        loop {
            // Connecting has its own timeouts, and a failure to connect leaves no doubt about the outcome.
            if !self.connection.as_ref().is_some_and(Connection::is_usable) {
                self.connection = Some(self.reconnect().await?);
            }
            let result = self.request_checked(request, limit, nodes).await;
            if matches!(&result, Ok(response) if !was_not_executed(request, response)) {
                return result;
            }
            let host = self.path.display().to_string();
            self.connection = None;
            remote.leave(&host);
            attempts -= 1;
            match result {
                Err(cause @ (ClientError::Broken(_) | ClientError::Silent | ClientError::Timeout(_)))
                    if !request.is_repeatable() =>
                {
                    return Err(ClientError::Indeterminate { host, cause: cause.to_string() });
                }
                Err(ClientError::Broken(cause)) if plans_a_write(request) && attempts > 0 => {
                    let why = "the request was not sent to another member, because it may have caused the failure";
                    return Err(ClientError::Broken(format!("{host}: {cause}; {why}")));
                }
                // A dry run may also have made its member hang.
                Err(ClientError::Silent) if !plans_a_write(request) && attempts > 0 => {}
                Ok(_) | Err(ClientError::Broken(_) | ClientError::Timeout(_)) if attempts > 0 => {}
                result => return result,
            }
        }
    }
}

/// Returns whether a member plans a write for a request, which can take many times the memory of the request itself.
fn plans_a_write(request: &Request) -> bool {
    request.is_write() || request.is_dry_run()
}

/// Returns whether a member refused a request because of its own state, so that another one may execute it.
fn was_not_executed(request: &Request, response: &Response) -> bool {
    let refused = match response {
        Response::Error(refused) => refused,
        // The nodes are on the other side of a partition. An action that was sent to a manager names it.
        Response::Ran(ran) if !ran.results.is_empty() => {
            return ran.results.iter().all(|result| {
                result.manager.is_none() && result.error.as_ref().is_some_and(|error| error.code == ErrorCode::NoQuorum)
            });
        }
        Response::Managers(found) => return found.stale && found.nodes.iter().all(|node| node.manager.is_none()),
        _ => return false,
    };
    match refused.error.code.general() {
        ErrorCode::NoQuorum | ErrorCode::TryAgain => true,
        // A member that shuts down also returns this error for actions that were already running.
        ErrorCode::Unreachable => request.is_write() || request.is_repeatable(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use collective_api::{ActionResult, FileFormat, Import, Ran, call};
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, UnixListener};

    use super::*;

    #[test]
    fn an_action_goes_to_the_next_host_only_if_no_manager_got_it() {
        let request = Request::run("n1".to_owned(), "power".to_owned(), Vec::new());
        for (managers, expected) in [(&[None, None][..], true), (&[None, Some("mgt1")], false), (&[], false)] {
            let result = |manager: &Option<&str>| {
                let manager = manager.and_then(|name| name.parse().ok());
                ActionResult::not_run("n1".parse().expect("a name"), manager, Refusal::new(ErrorCode::NoQuorum, "", ""))
            };
            let ran = Ran { schema: Default::default(), results: managers.iter().map(result).collect() };
            assert_eq!(was_not_executed(&request, &Response::Ran(ran)), expected, "{managers:?}");
        }
    }

    #[tokio::test]
    async fn a_read_fails_over_after_a_broken_connection_but_a_dry_run_does_not() {
        let import = Request::Import(Import { dry_run: true, ..Import::of(FileFormat::Csv, String::new()) });
        let preview = Request::Preview(call::Preview {
            question: Box::new(Request::RemoveProfile(call::RemoveProfile { profile: "os".to_owned() })),
        });
        for (request, fails_over) in [(Request::Status, true), (import, false), (preview, false)] {
            let dir = tempfile::tempdir().expect("writable");
            let first = UnixListener::bind(dir.path().join("socket")).expect("free");
            let next = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let host = Host::Https("127.0.0.1".to_owned(), next.local_addr().expect("bound").port());
            let trust = Trust { fingerprints: vec![String::new()], ca_file: None };
            let mut client = Client::connect(&dir.path().join("socket")).await.expect("listening");
            client.remote = Some(Remote::new(vec![host.clone(), host], None, trust));

            let members = async {
                first.accept().await.expect("a client").0.read_u8().await.expect("a request");
                next.accept().await
            };
            tokio::select! {
                biased;
                _ = members => assert!(fails_over, "{request:?}"),
                result = client.request(&request, Duration::from_secs(60)) => {
                    assert!(!fails_over && matches!(result, Err(ClientError::Broken(_))), "{request:?}: {result:?}");
                }
            }
        }
    }

    #[test]
    fn hosts_are_parsed_and_none_can_become_an_option_of_ssh() {
        for (text, expected) in [("mgt1", "mgt1:7464"), ("https://mgt1:1/", "mgt1:1"), ("fd00::1", "[fd00::1]:7464")] {
            assert_eq!(text.parse::<Host>().map(|host| host.to_string()).as_deref(), Ok(expected));
        }
        let login =
            Login { user: Some("ann".into()), host: "fd00::1".into(), port: Some(2), socket: Some("/a b".into()) };
        assert_eq!("ssh://ann@[fd00::1]:2/a b".parse(), Ok(Host::Ssh(login)));
        for text in ["", "http://mgt1", "mgt1:x", "ann@mgt1", "ssh://-oProxyCommand", "ssh://a;b"] {
            assert!(text.parse::<Host>().is_err(), "{text}");
        }
    }
}
