//! Serves Confluent's API: accepts and identifies its clients, and executes the requests that `collective-confluent`
//! makes for them.
//!
//! It has a thread and connection limits of its own, so that its clients delay neither leases nor the clients of the
//! other APIs. It shares the memory budget with them.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener as StdTcpListener};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixListener as StdUnixListener;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use axum::Router;
use axum::extract::{Request as HttpRequest, State};
use axum::response::Response as HttpResponse;
use collective_api::{ErrorCode, Grantee, Refusal, Request, Response, TokenText};
use collective_client::transport::ADMIN_SOCKET;
use collective_config::Config;
use collective_confluent::http::{Authenticator, Client};
use collective_confluent::{Backend, Responses, Turns, http, socket};
use collective_planner::lookups::streaming::Answer;
use collective_types::memory::Allowance;
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::time::{Instant, timeout};

use super::api::{Access, Api, Handler};
use super::caller::{Caller, PeerCredentials, Process};
use super::departure::departure;
use super::limits::{Connection, Kind, Limits, Peer};
use super::server::{Listener, REFUSAL_LINGER, credentials_of, serve_socket};
use super::sockets::{listen, listen_tcp};
use super::tokens::Denied;
use super::{Counts, ServerThread, exclusions};
use crate::memory;

/// The name of the socket in the runtime directory.
pub(crate) const CONFLUENT_SOCKET: &str = "confluent.sock";

/// The turns of the users who have requests in progress.
static TURNS: Mutex<BTreeMap<User, Weak<Turns>>> = Mutex::new(BTreeMap::new());

/// The listeners that the configuration has enabled.
pub(crate) struct ConfluentListeners {
    socket: Option<StdUnixListener>,
    administrators: Administrators,
    http: Option<StdTcpListener>,
}

impl ConfluentListeners {
    /// Creates the listeners. The admin socket must exist.
    pub(crate) fn bind(config: &Config) -> anyhow::Result<Self> {
        let admin_socket = fs_err::metadata(config.runtime_dir.join(ADMIN_SOCKET))?;
        let administrators = Administrators { uid: admin_socket.uid(), gid: admin_socket.gid() };
        let http = config.confluent_http.map(listen_on_loopback).transpose()?;
        let socket = config.confluent_socket.then(|| listen(&config.runtime_dir.join(CONFLUENT_SOCKET), 0o666));
        // The message contains its cause already, which the error chain would repeat.
        Ok(Self { socket: socket.transpose().map_err(|error| anyhow::anyhow!("{error}"))?, administrators, http })
    }

    /// Starts the thread that serves them, unless there are none.
    pub(crate) fn start(self, handler: Arc<dyn Handler>, counts: Arc<Counts>) -> io::Result<Option<ServerThread>> {
        if self.socket.is_none() && self.http.is_none() {
            return Ok(None);
        }
        ServerThread::spawn("confluent", self.serve(handler, counts)).map(Some)
    }

    async fn serve(self, handler: Arc<dyn Handler>, counts: Arc<Counts>) {
        let limits = Limits::default();
        let socket = async {
            if let Some(listener) = self.socket {
                let api = Api::new(Arc::clone(&handler), Access::Rights, Arc::clone(&counts));
                let accepting = |listener| Listener::Confluent(listener, api, self.administrators);
                let listener = UnixListener::from_std(listener).map(accepting);
                serve_socket(listener, Router::new(), &limits).await;
            }
        };
        let http = async {
            if let Some(listener) = self.http {
                // A token takes the place of this access.
                let api = Api::new(Arc::clone(&handler), Access::ReadOnly, Arc::clone(&counts));
                let router = Router::new().fallback(respond).with_state(api);
                serve_socket(TcpListener::from_std(listener).map(Listener::Network), router, &limits).await;
            }
        };
        tokio::join!(socket, http);
    }
}

/// The owner and the group of the admin socket. Confluent has one socket for all users, so those who may open the
/// admin socket have full access there too.
#[derive(Clone, Copy)]
pub(super) struct Administrators {
    uid: u32,
    gid: u32,
}

impl Administrators {
    async fn include(self, credentials: PeerCredentials, caller: &Caller) -> bool {
        if credentials.uid == Some(0) || credentials.uid == Some(self.uid) {
            return true;
        }
        let group = Grantee::Group(self.gid.to_string());
        caller.person([group.clone()].into()).await.is_ok_and(|person| group.means(&person))
    }
}

fn listen_on_loopback(address: SocketAddr) -> anyhow::Result<StdTcpListener> {
    assert!(address.ip().is_loopback(), "the configuration accepts only loopback addresses");
    let listener = listen_tcp(address).with_context(|| format!("cannot listen on confluent_http = \"{address}\""))?;
    tracing::info!(confluent_http = %listener.local_addr()?, "serving Confluent's API");
    Ok(listener)
}

/// Serves or refuses a client of the socket. The connection keeps its first slot, whatever it requests.
pub(super) async fn serve_socket_client(
    stream: UnixStream,
    mut api: Api,
    administrators: Administrators,
    limits: Limits,
) {
    let credentials = credentials_of(&stream);
    let peer = Peer::User(credentials.uid);
    match limits.occupy(peer, Kind::Request) {
        Ok(_slot) => {
            let caller = Caller::new(Arc::new(Process::new(credentials)), |_| None);
            if administrators.include(credentials, &caller).await {
                api.access = Access::Full;
            }
            let session = Session { api, caller, user: User::Local(credentials.uid), connection: None };
            if let Err(error) = socket::serve(stream, &session).await {
                tracing::debug!(uid = credentials.uid, %error, "a connection to Confluent's API ended with an error");
            }
        }
        Err(refusal) => {
            if let Ok(_slot) = limits.occupy(peer, Kind::Refused) {
                let _ = timeout(REFUSAL_LINGER, socket::refuse(stream, refusal)).await;
            }
        }
    }
}

async fn respond(State(api): State<Api>, caller: Caller, request: HttpRequest) -> HttpResponse {
    let connection = request.extensions().get().cloned();
    // The token will name the user.
    http::respond(request, &Session { api, caller, user: User::Local(None), connection }).await
}

/// Whose requests take turns.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum User {
    Local(Option<u32>),
    Token(String),
}

impl User {
    fn turns(&self) -> Arc<Turns> {
        let mut all = TURNS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(turns) = all.get(self).and_then(Weak::upgrade) {
            return turns;
        }
        all.retain(|_, turns| turns.strong_count() > 0);
        let turns = Arc::default();
        all.insert(self.clone(), Arc::downgrade(&turns));
        turns
    }
}

/// The daemon, as one client sees it.
#[derive(Clone)]
struct Session {
    api: Api,
    caller: Caller,
    user: User,
    /// The HTTP connection, whose kind changes while it waits for an action.
    connection: Option<Arc<Connection>>,
}

#[async_trait]
impl Authenticator for Session {
    async fn authenticate(&self, token: TokenText) -> Result<Client, Refusal> {
        let bearer = self.api.authenticate(&token, None).await.map_err(|denied| match denied {
            Denied::Refused(refusal) => refusal,
            Denied::RateLimited => Refusal::new(ErrorCode::TryAgain, "too many failed logins", "check the API token"),
        })?;
        let name = bearer.token.name.clone();
        // All clients have the same address, so one token's waiting requests must not use up its share.
        if let Some(connection) = &self.connection {
            connection.release_request();
        }
        let mut session = Self { user: User::Token(name.clone()), ..self.clone() };
        session.caller.bearer = Some(bearer);
        Ok(Client { name, backend: Box::new(session) })
    }
}

#[async_trait]
impl Backend for Session {
    async fn request(&self, request: Request, timeout: Duration) -> Result<Responses, Refusal> {
        if let Some((connection, kind)) = self.connection.as_ref().zip(Kind::of(&request)) {
            connection.change_kind(kind)?;
        }
        let caller = self.caller.until(Instant::now() + timeout);
        // Confluent's protocol has no place for warnings, so only a refusal matters. The planner checks the writes.
        if matches!(request, Request::Run { .. }) {
            exclusions::check(&self.api, &caller, &request).await?;
        }
        match self.api.ask(request, &caller).await {
            Answer::Whole(Response::Error(refused)) => Err(refused.error),
            Answer::Whole(response) => Ok(Box::new([response].into_iter())),
            Answer::Parts(parts) => Ok(Box::new(parts)),
        }
    }

    async fn departure(&self, socket: &UnixStream) {
        departure(socket, true).await;
    }

    fn turns(&self) -> Arc<Turns> {
        self.user.turns()
    }

    fn allowance(&self) -> Allowance {
        memory::allowance()
    }
}
