//! The daemon `collectived`: one event loop that connects the core to the network, the store, child processes and the
//! local API.
//!
//! This crate must never decide anything about membership, leases or data: the core decides, and the daemon performs
//! its effects in order.
//!
//! [`run`] opens the state directory and the sockets once, then runs one session after another in the same process. A
//! new session starts from the store when the member joins another collective, switches to a new key, or finds a
//! corrupt document. All access to the operating system goes through [`machine::Machine`], which the caller of
//! [`run_on`] supplies.

pub mod actions;
pub mod admin;
mod announce;
mod audit_events;
mod auto_join;
mod bmc_changes;
pub mod clock;
mod console_logging;
mod consoles;
mod demo;
mod discovery;
mod event_loop;
mod faults;
mod file_scan;
mod handler;
mod host_certificates;
mod host_probes;
mod imports;
mod init_process;
mod invocations;
mod join_handshake;
mod logins;
pub mod machine;
mod maintenance;
mod managed_nodes;
mod memory;
mod monitoring;
mod outages;
mod passwords;
pub mod persist;
pub mod program;
mod read_only_actions;
pub mod recover;
mod shutdown_timer;
mod state;
mod systemd;
mod token_owners;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;

use anyhow::Context;
use collective_client::transport::{ADMIN_SOCKET, STATUS_SOCKET, USERS_SOCKET};
use collective_config::{Config, HostName};
use collective_net::Switch;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

use crate::actions::Stops;
use crate::admin::{AdminSockets, CONFLUENT_SOCKET, ConfluentListeners, Counts, ServerCertificate, ServerThread};
pub use announce::ANNOUNCE_FLAG;
pub use demo::demo;
use event_loop::{Ended, EventLoop};
pub use handler::PendingRequest;
pub use init_process::run_as_first_process;
use machine::{Host, Machine};
use monitoring::Monitors;
pub use shutdown_timer::end_in_time;
use state::State;
pub use state::initialise;
use systemd::Service;

/// Options that the configuration does not have, for running several daemons in one process.
#[derive(Debug, Default)]
pub struct Options {
    /// Receives the QUIC address once the daemon serves.
    pub ready: Option<oneshot::Sender<SocketAddr>>,
    /// Stops the daemon cleanly, as signals do.
    pub stop: Option<oneshot::Receiver<()>>,
    /// The program that watches jobs from outside: the daemon's own, started with a flag.
    pub guard: Option<PathBuf>,
    /// Lets the demo disconnect this member.
    pub switch: Option<Switch>,
    /// Whether the daemon reports its state to the service manager that started this process.
    pub is_service: bool,
}

/// Runs a daemon until it is stopped.
///
/// The future is boxed, as are those below it. Otherwise every caller would compile the whole daemon again.
///
/// # Errors
/// When the daemon cannot start, with what to do about it; or when its disk failed, after which the process must end.
pub fn run(config: Config, options: Options) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(async move {
        let Options { ready, stop, guard, switch, is_service } = options;
        let service = if is_service { Service::of_this_process().map(Arc::new) } else { None };
        let counts = Arc::new(Counts::new(config.state_dir.clone()));
        let monitors = Arc::<Monitors>::default();
        let machine = Arc::new(Host::new(switch, guard, service.clone(), counts.clone(), monitors.clone()));
        let result = serve(&config, machine, stopped(stop)?, ready, (service.as_ref(), counts, monitors)).await;
        if let (Some(service), Err(error)) = (&service, &result) {
            service.without_loop(&format!("exited: {error:#}"));
        }
        result
    })
}

/// Runs a daemon with its local API.
async fn serve(
    config: &Config,
    machine: Arc<Host>,
    stop: impl Future<Output = ()> + Send,
    ready: Option<oneshot::Sender<SocketAddr>>,
    (service, counts, monitors): (Option<&Arc<Service>>, Arc<Counts>, Arc<Monitors>),
) -> anyhow::Result<()> {
    if let Some(service) = service {
        service.without_loop("loading the database");
    }
    let state = State::open(config, machine.as_ref())?;
    log_derived_name(config, &state);
    machine.faults.start_probes(&config.state_dir).context("cannot start a thread")?;
    host_probes::start(&machine.faults, &config.state_dir, machine.audit(config)).context("cannot start a thread")?;
    tokio::spawn(faults::keep_blocking_thread());
    // The message contains its cause already, which the error chain would repeat.
    let sockets = AdminSockets::bind(&config.runtime_dir).map_err(|error| anyhow::anyhow!("{error}"))?;
    let mut sockets = sockets.with_counts(Arc::clone(&counts)).with_plain_on(Handle::current());
    if let Some(address) = config.http {
        sockets =
            sockets.with_http(address).with_context(|| format!("cannot listen on http = \"{address}\" (--http)"))?;
    }
    if let Some(address) = config.https {
        let addresses = machine.interfaces().into_iter().map(|interface| interface.ip);
        let certificate = ServerCertificate::open(config, addresses).await.context("cannot start a thread")?;
        machine.certificate.get_or_init(|| Arc::clone(&certificate));
        certificate.watch(Arc::clone(&machine.faults));
        sockets = sockets
            .with_https(address, certificate)
            .with_context(|| format!("cannot listen on https = \"{address}\" (--https)"))?;
    }
    let confluent = ConfluentListeners::bind(config)?;
    let (handler, inner, requests) = handler::channel();
    if let Some(service) = service {
        tokio::spawn(systemd::update_status_loop(service.clone(), inner.clone()));
    }
    let left = Stops::in_runtime_dir(&config.runtime_dir);
    tokio::task::spawn_blocking(move || {
        left.stop_all()
            .iter()
            .for_each(|trouble| tracing::warn!(trouble, "cannot stop a service from the previous run"));
    });
    let session = &machine.session;
    monitoring::start(inner.clone(), session.clone(), Arc::clone(&monitors));
    outages::start(inner.clone(), machine.audit(config));
    console_logging::start(inner.clone(), session.clone(), monitors);
    bmc_changes::start(inner.clone(), session.clone());
    token_owners::start(inner.clone(), config)?;
    host_certificates::start(inner, session.clone());
    let admin = ServerThread::start(sockets, Arc::clone(&handler))?;
    let confluent = confluent.start(handler, counts)?;
    let stop = async {
        stop.await;
        if let Some(service) = service {
            service.stopping();
        }
    };
    let result = run_sessions(config, machine, state, requests, Box::pin(stop), ready).await;
    // Let the clients that are served on this thread receive the outcomes of their writes.
    tokio::task::yield_now().await;
    drop(admin);
    drop(confluent);
    remove_sockets(&config.runtime_dir);
    result
}

/// Logs the name that this member derived from its host name, if people would not expect it.
fn log_derived_name(config: &Config, state: &State) {
    let made = HostName::of_this_machine();
    let me = state.kept.roster.as_ref().zip(state.kept.me).and_then(|(roster, me)| roster.member(me));
    if config.name.is_none() && made.is_changed() && me.is_some_and(|me| me.name == made.name) {
        tracing::info!(host = made.host, name = %made.name, "the host name is not a valid member name; using one \
            derived from it");
    }
}

/// Runs a daemon on a machine until `stop` completes, with `requests` in place of the admin sockets.
///
/// # Errors
/// As [`run`].
pub fn run_on<'a>(
    machine: Arc<dyn Machine>,
    config: &'a Config,
    requests: mpsc::Receiver<PendingRequest>,
    stop: BoxFuture<'a, ()>,
) -> BoxFuture<'a, anyhow::Result<()>> {
    Box::pin(async move {
        let state = State::open(config, machine.as_ref())?;
        run_sessions(config, machine, state, requests, stop, None).await
    })
}

/// Runs one event loop after another.
async fn run_sessions(
    config: &Config,
    machine: Arc<dyn Machine>,
    state: State,
    mut requests: mpsc::Receiver<PendingRequest>,
    stop: BoxFuture<'_, ()>,
    mut ready: Option<oneshot::Sender<SocketAddr>>,
) -> anyhow::Result<()> {
    let stop = stop.shared();
    let mut next = state;
    loop {
        let mut event_loop = tokio::select! {
            biased;
            // Starting may wait for something that never answers, such as a name server.
            () = stop.clone() => return Ok(()),
            event_loop = EventLoop::begin(config, machine.clone(), next) => {
                event_loop.context("cannot start the daemon")?
            }
        };
        if let Some(ready) = ready.take() {
            let _ = ready.send(event_loop.address());
        }
        match event_loop.run(&mut requests, pin!(stop.clone())).await? {
            Ended::Stopped => return Ok(()),
            Ended::Restart(state) => next = *state,
        }
    }
}

/// Waits for the caller's stop request, SIGTERM or SIGINT, whichever comes first.
fn stopped(stop: Option<oneshot::Receiver<()>>) -> anyhow::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot install the SIGTERM handler")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot install the SIGINT handler")?;
    Ok(async move {
        let requested = async {
            // A dropped sender is not a stop request.
            if let Some(stop) = stop
                && stop.await.is_ok()
            {
                return;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = requested => {}
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

fn remove_sockets(runtime_dir: &std::path::Path) {
    for name in [ADMIN_SOCKET, USERS_SOCKET, STATUS_SOCKET, CONFLUENT_SOCKET] {
        let path: PathBuf = runtime_dir.join(name);
        if let Err(error) = fs_err::remove_file(&path) {
            tracing::debug!(%error, "cannot remove a socket");
        }
    }
}
