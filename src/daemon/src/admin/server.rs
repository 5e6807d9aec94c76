//! The HTTP server of the API: accepts clients on all sockets, within the limits on time and connections.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderValue, header};
use bytes::BytesMut;
use collective_api::Refusal;
use collective_client::transport::DEADLINE_HEADER;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_io_timeout::TimeoutStream;
use tokio_rustls::TlsAcceptor;

use super::api::{Access, Api, Handler};
use super::caller::{PeerCredentials, Process};
use super::departure::for_web_server;
use super::limits::{Connection, Kind, Limits, Peer};
pub use super::routes::router;
use super::routes::{not_on_this_port, remote_routes, routes, watching};
use super::sockets::AdminSockets;
use super::{FIRST_BYTE_TIMEOUT, ServerCertificate, UNREAD_TIMEOUT, confluent, fast_path};

/// How long a refused client gets to send its request, and then to read the error.
pub(super) const REFUSAL_LINGER: Duration = Duration::from_secs(1);
/// The maximum size of a request line with its headers, in bytes.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// Serves all sockets until this future is dropped. No client can end it.
pub async fn serve(sockets: AdminSockets, handler: Arc<dyn Handler>) {
    let api = |access| Api::new(Arc::clone(&handler), access, Arc::clone(&sockets.counts));
    let (full, read_only) = (api(Access::Full), api(Access::ReadOnly));
    let limits = Limits::default();
    let runtime = sockets.plain.unwrap_or_else(Handle::current);
    let admin = UnixListener::from_std(sockets.admin).map(|listener| Listener::Admin(listener, full.clone(), runtime));
    let users = UnixListener::from_std(sockets.users).map(Listener::Public);
    let status = UnixListener::from_std(sockets.status).map(Listener::Public);
    let http = async {
        if let Some(listener) = sockets.http {
            let router = watching().fallback(not_on_this_port).with_state(api(Access::ReadOnly));
            serve_socket(TcpListener::from_std(listener).map(Listener::Network), router, &limits).await;
        }
    };
    let https = async {
        if let Some((listener, certificate)) = sockets.https {
            let listener = TcpListener::from_std(listener).map(|listener| Listener::Https(listener, certificate));
            // With limits of its own, so that remote clients cannot use up the connections of local users.
            serve_socket(listener, remote_routes(api(Access::ReadOnly)), &Limits::default()).await;
        }
    };
    tokio::join!(
        https,
        serve_socket(admin, routes(full), &limits),
        serve_socket(users, routes(api(Access::Rights)), &limits),
        serve_socket(status, routes(read_only), &limits),
        http
    );
}

/// A socket that accepts clients.
pub(super) enum Listener {
    /// The admin socket, with the API and the runtime that serve plain requests.
    Admin(UnixListener, Api, Handle),
    /// A unix socket that is open to all users.
    Public(UnixListener),
    Network(TcpListener),
    Https(TcpListener, Arc<ServerCertificate>),
    /// The socket of Confluent's API, whose protocol is not HTTP.
    Confluent(UnixListener, Api, confluent::Administrators),
}

/// The connection to a client. One type for all, so that the web server is compiled once.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

impl Listener {
    /// Waits for the next client, and spawns a task that serves or refuses it.
    async fn accept(&self, router: Router, limits: &Limits, tasks: &mut JoinSet<()>) -> io::Result<()> {
        let (listener, plain) = match self {
            Self::Admin(listener, api, runtime) => (listener, Some((api.clone(), runtime.clone()))),
            Self::Public(listener) => (listener, None),
            Self::Confluent(listener, api, administrators) => {
                let (stream, _) = listener.accept().await?;
                tasks.spawn(confluent::serve_socket_client(stream, api.clone(), *administrators, limits.clone()));
                return Ok(());
            }
            Self::Network(listener) => {
                let (stream, address) = listener.accept().await?;
                let peer = Peer::Address(address.ip());
                match limits.admit(peer) {
                    Ok(connection) => tasks.spawn(serve_client(Box::new(stream), Arc::default(), router, connection)),
                    Err(refusal) => tasks.spawn(refuse(Box::new(stream), refusal, limits.clone(), peer)),
                };
                return Ok(());
            }
            Self::Https(listener, certificate) => {
                let (stream, address) = listener.accept().await?;
                // Closing the connection sends the client to the next member.
                let Some(acceptor) = certificate.acceptor() else { return Ok(()) };
                tasks.spawn(serve_tls(stream, address.ip().to_canonical(), acceptor, router, limits.clone()));
                return Ok(());
            }
        };
        let (stream, _) = listener.accept().await?;
        let credentials = credentials_of(&stream);
        let peer = if plain.is_some() { Peer::Admin } else { Peer::User(credentials.uid) };
        let process = Arc::new(Process::new(credentials));
        match limits.admit(peer) {
            Ok(connection) => tasks.spawn(async move {
                let rest = match plain {
                    Some((api, runtime)) => {
                        fast_path::serve(stream, api, Arc::clone(&process), Arc::clone(&connection), &runtime).await
                    }
                    None => Some(for_web_server(stream, BytesMut::new(), &process.half_close)),
                };
                if let Some(rest) = rest {
                    serve_client(rest, process, router, connection).await;
                }
            }),
            Err(refusal) => tasks.spawn(refuse(Box::new(stream), refusal, limits.clone(), peer)),
        };
        Ok(())
    }
}

pub(super) fn credentials_of(stream: &UnixStream) -> PeerCredentials {
    stream.peer_cred().map_or_else(
        |_| PeerCredentials::default(),
        |found| PeerCredentials { uid: Some(found.uid()), gid: Some(found.gid()), pid: found.pid() },
    )
}

/// Serves or refuses a client of the HTTPS API. The handshake counts against the limits, too.
async fn serve_tls(stream: TcpStream, address: IpAddr, acceptor: TlsAcceptor, router: Router, limits: Limits) {
    let peer = Peer::Address(address);
    let _ = stream.set_nodelay(true);
    match limits.admit(peer) {
        Ok(connection) => {
            if let Ok(Ok(stream)) = timeout(FIRST_BYTE_TIMEOUT, acceptor.accept(stream)).await {
                serve_client(Box::new(stream), Arc::new(Process::at(address)), router, connection).await;
            }
        }
        Err(refusal) => {
            let Ok(slot) = limits.occupy(peer, Kind::Refused) else { return };
            if let Ok(Ok(stream)) = timeout(REFUSAL_LINGER, acceptor.accept(stream)).await {
                drop(slot);
                refuse(Box::new(stream), refusal, limits, peer).await;
            }
        }
    }
}

/// Accepts clients on one socket forever.
pub(super) async fn serve_socket(listener: io::Result<Listener>, router: Router, limits: &Limits) {
    let listener = match listener {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(%error, "cannot serve the local API");
            return;
        }
    };
    let mut connections = JoinSet::new();
    let mut pause = Duration::from_millis(10);
    loop {
        match listener.accept(router.clone(), limits, &mut connections).await {
            Ok(()) => {
                pause = Duration::from_millis(10);
                while connections.try_join_next().is_some() {}
                // Clients that were accepted go first, so that a burst waits in the kernel's queue instead of being
                // refused.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                // Errors such as EMFILE end when other files are closed. An immediate retry would only waste time.
                tracing::warn!(%error, "cannot accept a local connection");
                sleep(pause).await;
                pause = (pause * 2).min(Duration::from_secs(1));
            }
        }
    }
}

/// Sends an error to a client that exceeds a limit, without processing its request. `Retry-After` says that it is safe
/// to repeat.
///
/// Most clients do not read the response if sending fails. So the connection stays open for a moment, until a newer one
/// needs its slot.
async fn refuse(mut stream: Box<dyn Stream>, refusal: Refusal, limits: Limits, peer: Peer) {
    let response = fast_path::as_http(&refusal.into(), "connection: close\r\nretry-after: 1\r\n");
    let slot = limits.slot_for_refusal(peer).await;
    let mut displaced = pin!(limits.displaced());
    let lingers = slot.is_some()
        && tokio::select! {
            biased;
            () = &mut displaced => false,
            _ = timeout(REFUSAL_LINGER, stream.read_u8()) => true,
        };
    let send = async {
        stream.write_all(&response).await?;
        stream.shutdown().await?;
        if lingers {
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
        }
        io::Result::Ok(())
    };
    tokio::select! {
        biased;
        _ = timeout(REFUSAL_LINGER, send) => {}
        () = displaced, if lingers => {}
    }
}

/// Serves one client until it is done, fails, idles or stops reading.
pub(super) async fn serve_client(
    stream: Box<dyn Stream>,
    process: Arc<Process>,
    router: Router,
    connection: Arc<Connection>,
) {
    let (inner, peer) = (TowerToHyperService::new(router), process.peer);
    let half_close = Arc::clone(&process.half_close);
    let service = service_fn(move |mut request: hyper::Request<hyper::body::Incoming>| {
        process.half_close.is_allowed.store(!request.headers().contains_key(DEADLINE_HEADER), Ordering::Relaxed);
        request.extensions_mut().insert(Arc::clone(&process));
        request.extensions_mut().insert(Arc::clone(&connection));
        let inner = inner.clone();
        let connection = Arc::clone(&connection);
        async move {
            // Liveness probes bypass the concurrency limit, or a busy client would conclude that the member hangs.
            if request.uri().path() != "/livez" {
                connection.begin_request().await;
            }
            let mut response = inner.call(request).await?;
            if !connection.end_request() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, std::convert::Infallible>(response)
        }
    });

    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(UNREAD_TIMEOUT));
    let serving = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(FIRST_BYTE_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(Box::pin(stream)), service);
    let mut serving = pin!(serving);
    let served = tokio::select! {
        biased;
        served = &mut serving => served,
        // The client gets its last response, and then the end of the connection.
        () = half_close.has_happened.notified() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = served {
        tracing::debug!(uid = peer.uid, pid = peer.pid, %error, "a local connection was closed with an error");
    }
}
