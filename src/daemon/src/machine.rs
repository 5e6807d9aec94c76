//! The daemon's abstraction of the operating system: clocks, randomness, a socket, storage and processes.
//!
//! `Host` is the real implementation. The simulator supplies its own, so that the rest of the daemon runs unchanged
//! there.

mod interfaces;
mod socket;
mod virtual_ips;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::anyhow;
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use collective_api::{ActionResult, Actions, LoggedEvent};
use collective_config::Config;
use collective_core::core::Core;
use collective_core::event::{Effect, Event, Invocation, InvocationId, Service as NodeService, ServiceNews, Ticket};
use collective_core::hooks::Source;
use collective_db::ReadHistory;
use collective_net::{Identity, NetConfig, Switch};
use collective_protocols::fitness::Faults;
use collective_store::{OnDamage, RedbStore, Report, Saver, StateDir, Store, StoreThread};
use collective_types::name::{MemberName, NodeName};
use collective_types::text::decode;
use collective_types::time::{Instant, Now, WallTime};
use futures_util::future::BoxFuture;

pub use self::interfaces::Interface;
use super::audit_events::AuditBuffer;
use super::clock;
use super::consoles::Consoles;
use super::faults::LocalFaults;
use super::file_scan::{self, Found};
use super::invocations::Commands;
use super::maintenance::Records;
use super::managed_nodes::CurrentSession;
use super::monitoring::Monitors;
use super::systemd::Service;
use crate::admin::{Counts, ServerCertificate};

/// Returns the first message on each new link.
pub type MakeHello = Arc<dyn Fn() -> Vec<u8> + Send + Sync>;
/// Receives the results of saves; must not block.
pub type Reporter = Box<dyn FnMut(Report) + Send>;
/// Receives the result of an action.
pub type Done = Box<dyn FnOnce(ActionResult) + Send>;

/// Receives the state changes of a service.
pub type TellService = Box<dyn Fn(ServiceNews) + Send + Sync>;

/// A machine, as seen by a daemon that runs on it.
pub trait Machine: fmt::Debug + Send + Sync {
    /// Reads both clocks.
    fn now(&self) -> Now;

    /// Returns the moment of tokio's clock that corresponds to an instant of the boot clock.
    fn moment(&self, at: Instant) -> tokio::time::Instant;

    /// Fills a buffer with secret random bytes.
    ///
    /// # Errors
    /// When the machine has none.
    fn fill(&self, bytes: &mut [u8]) -> anyhow::Result<()>;

    /// Returns the network for one session. All sessions of a daemon have the same address.
    ///
    /// # Errors
    /// When the configured address cannot be used.
    fn network(&self, config: &Config, identity: Identity, hello: MakeHello) -> anyhow::Result<NetConfig>;

    /// Returns whether commands may be planned on other threads. A simulation that must be reproducible has none.
    fn has_threads(&self) -> bool {
        true
    }

    /// Returns the addresses that its network interfaces have now.
    fn interfaces(&self) -> Vec<Interface> {
        Vec::new()
    }

    /// Returns the configured address if this machine does not have it now. No other member can then be reached.
    fn missing_address(&self) -> Option<IpAddr> {
        None
    }

    /// Returns whether hooks may add IP addresses to its interfaces; none if it is not a real host.
    fn may_add_addresses(&self) -> Option<bool> {
        None
    }

    /// Reads the file with the invitation token.
    ///
    /// # Errors
    /// When the file cannot be read.
    fn read_token(&self, file: &Path) -> io::Result<String> {
        Ok(decode(&fs_err::read(file)?).map_err(io::Error::other)?.into_owned())
    }

    /// Returns when the daemon first started from this copy of its state directory; none if it is the original.
    fn restored_at(&self, _config: &Config) -> Option<WallTime> {
        None
    }

    /// Returns the certificate of the HTTPS API, if this machine serves that.
    fn certificate(&self) -> Option<Arc<ServerCertificate>> {
        None
    }

    /// Returns the result of the last scan of the files outside the database.
    fn found(&self) -> Found {
        Found::default()
    }

    /// Returns the faults that this machine has now. It is called several times a second, and must not block.
    fn faults(&self) -> Faults {
        Faults::new()
    }

    /// Returns the longest duration of the disk operations that are running, or have ended since the last call.
    fn disk_latency(&self) -> Duration {
        Duration::ZERO
    }

    /// Opens the persistent storage. It is locked until the returned value is dropped.
    ///
    /// # Errors
    /// When it is in use or cannot be trusted.
    fn home(&self, config: &Config) -> anyhow::Result<Box<dyn Storage>>;

    /// Returns the reader of the documents' history; none if the machine stores no history.
    fn past(&self, _config: &Config) -> Option<ReadHistory> {
        None
    }

    /// Returns the files of the history and the audit log; none if the machine has no such files.
    fn records(&self, _config: &Config) -> Option<Arc<Records>> {
        None
    }

    /// Returns where the background tasks find the event loop; none if the machine runs no such tasks.
    fn current_session(&self) -> Option<&CurrentSession> {
        None
    }

    /// Returns the runner of actions and hooks for one session.
    fn jobs(&self, config: &Config) -> Box<dyn Invoker>;

    /// Called every few seconds while the daemon waits for something and handles no events.
    fn waits(&self, _what: &str) {}

    /// Called when a session begins.
    fn session_started(&self, _core: &Core) {}

    /// Called with each event just before the core handles it.
    fn before(&self, _event: &Event) {}

    /// Called with the core's decisions before any of them is performed.
    fn after(&self, _core: &Core, _effects: &[Effect], _now: Now) {}
}

/// Draws random bytes from a machine.
///
/// # Errors
/// When the machine has none.
pub(super) fn random<const N: usize>(machine: &dyn Machine) -> anyhow::Result<[u8; N]> {
    let mut bytes = [0; N];
    machine.fill(&mut bytes)?;
    Ok(bytes)
}

/// One of the two keys that a member may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// The one in use.
    Current,
    /// The one that waits until the roster accepts it.
    Next,
}

/// Where a member keeps its keys and its records.
pub trait Storage: fmt::Debug + Send {
    /// Reads a key and its certificate; returns `None` if there is none.
    ///
    /// # Errors
    /// When the key exists but cannot be used.
    fn load_identity(&self, key: Key) -> anyhow::Result<Option<Identity>>;

    /// Stores a key and its certificate. They survive a crash once this returns.
    ///
    /// # Errors
    /// When the disk fails. The previous key is then still there.
    fn save_identity(&mut self, key: Key, identity: &Identity) -> anyhow::Result<()>;

    /// Deletes the waiting key.
    ///
    /// # Errors
    /// When the disk fails.
    fn drop_next_identity(&mut self) -> anyhow::Result<()>;

    /// Opens the records, and creates an empty store if there is none.
    ///
    /// # Errors
    /// When the records are damaged and `on_damage` is to refuse them, or when the disk fails.
    fn open_store(&mut self, on_damage: OnDamage) -> anyhow::Result<OpenedStore>;

    /// Sets all records aside, where they are kept, so that the next opening finds none. The store must be closed.
    ///
    /// # Errors
    /// When the disk fails. The records are then where they were.
    fn set_store_aside(&mut self) -> anyhow::Result<()>;

    /// Hands a store to a background writer, so that saves do not block the caller.
    ///
    /// # Errors
    /// When the system cannot start a thread.
    fn saver(&self, store: Box<dyn Store>, report: Reporter) -> anyhow::Result<Box<dyn Saver>>;
}

/// Runs actions and hooks for a member, beside its daemon.
pub trait Invoker: fmt::Debug + Send + Sync {
    /// Starts an action of that member. It is killed when the right to act ends at `until`, unless that is extended.
    fn run(&mut self, id: InvocationId, invocation: Invocation, member: MemberName, until: Instant, done: Done);

    /// Records the current roster, for the log.
    fn note_roster(&mut self, _roster: &collective_types::roster::Roster) {}

    /// Withdraws an action that is still queued.
    fn withdraw(&self, _id: InvocationId) {}

    /// Starts a service of that member. It is stopped at `until`, unless that is extended.
    fn serve(
        &mut self,
        id: InvocationId,
        service: NodeService,
        member: MemberName,
        until: Instant,
        on_change: TellService,
    );

    /// Returns the available actions.
    fn actions(&self) -> Actions {
        Actions::default()
    }

    /// Replaces the definitions of actions and the scripts of hooks that all members share.
    fn share(&mut self, _actions: &BTreeMap<&str, &str>, _hooks: &BTreeMap<&str, &str>) {}

    /// Checks the definition of an action. The error says what is wrong with it.
    ///
    /// # Errors
    /// Returns a description of the problem, with its line.
    fn check(&self, _action: &str, _definition: &str) -> Result<(), String> {
        Ok(())
    }

    /// Returns what this member knows about a call of an action; none if it has no definitions.
    fn describe(
        &self,
        _member: &MemberName,
        _call: &collective_api::JobAction,
    ) -> Option<collective_api::ActionDescription> {
        None
    }

    /// Returns the open consoles of nodes, if this machine has any.
    fn consoles(&self) -> Option<Arc<Consoles>> {
        None
    }

    /// Prepares an action to run without quorum; `None` unless it is read-only with these arguments.
    fn look(&self, _action: &str, _arguments: &[String]) -> Option<super::read_only_actions::ReadOnlyAction> {
        None
    }

    /// Extends the time of an action or service, because the right to act for its node was renewed.
    fn extend(&self, id: InvocationId, until: Instant);

    /// Extends the time of hooks that act for nodes. `until` returns the end of the right to act for a node, if there
    /// is one.
    fn extend_hooks(&self, _until: &dyn Fn(&NodeName) -> Option<Instant>) {}

    /// Forgets an action that has ended.
    fn forget(&mut self, id: InvocationId);

    /// Kills everything that runs for a node.
    fn cease(&self, node: &NodeName);

    /// Applies node renames, keyed by the old names. Actions continue; hooks and services under an old name stop.
    fn rename(&mut self, names: &BTreeMap<NodeName, NodeName>) {
        names.keys().for_each(|old| self.cease(old));
    }

    /// Records that the member is shutting down, so that later cancellations report this as their cause.
    fn member_stops(&self) {}

    /// Runs the hooks for an event.
    ///
    /// Hooks for events of a node run on the member that acts for it, and only while it does: `until` is the end of its
    /// right to act.
    fn happened(&self, event: &LoggedEvent, member: Option<MemberName>, until: Option<Instant>);

    /// Runs some of the hooks for an event about another member. [`Self::happened`] runs none for it.
    fn run_hooks(&self, _source: Source, _event: &LoggedEvent, _member: MemberName) {}

    /// Kills everything, and waits a short time for it to end.
    fn stop(&self) -> BoxFuture<'_, ()>;
}

/// A store that was just opened.
#[derive(Debug)]
pub struct OpenedStore {
    /// The store.
    pub store: Box<dyn Store>,
    /// Whether the records were damaged and are set aside. This member then remembers nothing. R9.
    pub lost: bool,
}

/// How often to check for an address that this machine does not have, and whether it still has the one it had.
const MISSING_PAUSE: Duration = Duration::from_millis(500);
const PRESENT_PAUSE: Duration = Duration::from_secs(5);

/// The machine of the operating system.
#[derive(Debug, Default)]
pub(super) struct Host {
    switch: Option<Switch>,
    /// The program that watches invocations from outside the daemon.
    guard: Option<PathBuf>,
    /// Kept across sessions, so that the addresses stay and no other program can take them.
    sockets: Mutex<Vec<UdpSocket>>,
    records: OnceLock<Arc<Records>>,
    pub(super) faults: Arc<LocalFaults>,
    pub(super) certificate: OnceLock<Arc<ServerCertificate>>,
    /// The configured address, while this machine does not have it.
    missing: Arc<Mutex<Option<IpAddr>>>,
    /// The result of the last scan of the files outside the database.
    found: OnceLock<Arc<Mutex<Found>>>,
    /// The service manager, if it wants to know the daemon's state.
    service: Option<Arc<Service>>,
    counts: Arc<Counts>,
    monitors: Arc<Monitors>,
    pub(super) session: CurrentSession,
    /// When each group of records was handed to the disk.
    saving: Mutex<BTreeMap<Ticket, std::time::Instant>>,
}

impl Host {
    pub(super) fn new(
        switch: Option<Switch>,
        guard: Option<PathBuf>,
        service: Option<Arc<Service>>,
        counts: Arc<Counts>,
        monitors: Arc<Monitors>,
    ) -> Self {
        Self { switch, guard, service, counts, monitors, ..Self::default() }
    }

    /// Returns the audit log, which all sessions share.
    pub(super) fn audit(&self, config: &Config) -> Arc<AuditBuffer> {
        Arc::clone(&self.open_records(config).audit_writer)
    }

    fn open_records(&self, config: &Config) -> &Arc<Records> {
        self.records.get_or_init(|| Records::new(config.state_dir.clone(), Arc::clone(&self.faults)))
    }

    /// Returns a socket for each configured address.
    fn sockets(&self, config: &Config) -> anyhow::Result<Vec<UdpSocket>> {
        let mut kept = self.sockets.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.is_empty() {
            for socket::Bound { socket, early } in socket::listen_on_all(config)? {
                let address = socket.local_addr()?.ip();
                if config.listen.len() == 1 && !address.is_unspecified() && !address.is_loopback() {
                    tokio::spawn(watch_address(address, !early, self.missing.clone(), self.service.clone()));
                } else if early {
                    tracing::warn!(%address, "this host does not have one of the listen addresses yet");
                }
                kept.push(socket);
            }
        }
        Ok(kept.iter().map(UdpSocket::try_clone).collect::<Result<_, _>>()?)
    }
}

/// Tracks and logs in the background when the listen address disappears from this host, and when it returns.
async fn watch_address(
    address: IpAddr,
    mut is_here: bool,
    missing: Arc<Mutex<Option<IpAddr>>>,
    service: Option<Arc<Service>>,
) {
    let note = |is_here: bool| {
        *missing.lock().unwrap_or_else(PoisonError::into_inner) = (!is_here).then_some(address);
        if let Some(service) = &service {
            service.missing((!is_here).then(|| format!("the address {address}")));
        }
        if is_here {
            tracing::info!(%address, "the listen address is now available");
        } else {
            tracing::warn!(%address, "the listen address is not available on this host; \
                other members cannot reach this one");
        }
    };
    if !is_here {
        note(false);
    }
    loop {
        tokio::time::sleep(if is_here { PRESENT_PAUSE } else { MISSING_PAUSE }).await;
        let was_here = std::mem::replace(&mut is_here, socket::is_here(address));
        if is_here != was_here {
            note(is_here);
        }
    }
}

impl Machine for Host {
    fn current_session(&self) -> Option<&CurrentSession> {
        Some(&self.session)
    }

    fn now(&self) -> Now {
        clock::now()
    }

    fn moment(&self, at: Instant) -> tokio::time::Instant {
        clock::to_tokio(at)
    }

    fn fill(&self, bytes: &mut [u8]) -> anyhow::Result<()> {
        SystemRandom::new().fill(bytes).map_err(|_| anyhow!("the system's random number generator failed"))
    }

    fn network(&self, config: &Config, identity: Identity, hello: MakeHello) -> anyhow::Result<NetConfig> {
        let mut sockets = self.sockets(config)?;
        let mut network = NetConfig::production(identity, sockets.remove(0), hello)?;
        network.add_sockets(sockets)?;
        if let Some(switch) = &self.switch {
            network.socket = switch.wrap(network.socket);
        }
        Ok(network)
    }

    fn interfaces(&self) -> Vec<Interface> {
        interfaces::of_this_machine()
    }

    fn missing_address(&self) -> Option<IpAddr> {
        *self.missing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn may_add_addresses(&self) -> Option<bool> {
        Some(*virtual_ips::IS_PERMITTED)
    }

    fn restored_at(&self, config: &Config) -> Option<WallTime> {
        crate::state::copies::restored_at(&config.state_dir, self.now().wall)
    }

    fn certificate(&self) -> Option<Arc<ServerCertificate>> {
        self.certificate.get().cloned()
    }

    fn found(&self) -> Found {
        let found = self.found.get().map(|found| found.lock().unwrap_or_else(PoisonError::into_inner).clone());
        found.unwrap_or_default()
    }

    fn faults(&self) -> Faults {
        self.faults.current()
    }

    fn disk_latency(&self) -> Duration {
        collective_store::latency::take_longest()
    }

    fn home(&self, config: &Config) -> anyhow::Result<Box<dyn Storage>> {
        Ok(Box::new(StateDir::open(&config.state_dir)?))
    }

    fn past(&self, config: &Config) -> Option<ReadHistory> {
        Some(self.open_records(config).history_reader())
    }

    fn records(&self, config: &Config) -> Option<Arc<Records>> {
        Some(Arc::clone(self.open_records(config)))
    }

    fn jobs(&self, config: &Config) -> Box<dyn Invoker> {
        self.found.get_or_init(|| file_scan::watch(config));
        Box::new(Commands::new(
            config,
            self.guard.as_deref(),
            self.counts.clone(),
            self.monitors.clone(),
            self.audit(config),
            self.session.clone(),
        ))
    }

    fn waits(&self, what: &str) {
        if let Some(service) = &self.service {
            service.waits(what, clock::now().boot);
        }
    }

    fn before(&self, event: &Event) {
        if let Event::Saved { tickets } = event {
            let mut saving = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
            let began = tickets.iter().filter_map(|ticket| saving.remove(ticket));
            began.for_each(|began| self.counts.saved(began.elapsed()));
        }
        if let Some(service) = &self.service {
            service.before();
        }
    }

    fn after(&self, core: &Core, effects: &[Effect], now: Now) {
        for effect in effects {
            if let Effect::Save { ticket, .. } = effect {
                let mut saving = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
                saving.insert(*ticket, std::time::Instant::now());
            }
            if let Effect::Happened { event, .. } = effect
                && let Some(values) = event.values_changed
            {
                self.counts.resynced(values);
            }
        }
        if let Some(service) = &self.service {
            service.after(core, now.boot);
        }
    }
}

/// The folder of a key that is not in use yet.
const NEXT: &str = "next";

fn folder(dir: &StateDir, key: Key) -> PathBuf {
    match key {
        Key::Current => dir.path().to_owned(),
        Key::Next => dir.path().join(NEXT),
    }
}

impl Storage for StateDir {
    fn load_identity(&self, key: Key) -> anyhow::Result<Option<Identity>> {
        let folder = folder(self, key);
        let Some(files) = collective_store::load_identity(&folder)? else { return Ok(None) };
        let identity = Identity::from_parts(files.certificate, files.key.to_vec())
            .map_err(|error| anyhow!("{error}; restore the identity files of {} from a backup", folder.display()))?;
        Ok(Some(identity))
    }

    fn save_identity(&mut self, key: Key, identity: &Identity) -> anyhow::Result<()> {
        let folder = folder(self, key);
        if key == Key::Next {
            fs_err::create_dir_all(&folder)?;
            fs_err::set_permissions(&folder, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
            // Sync the parent directory, so that the subdirectory survives a power failure too.
            fs_err::File::open(self.path())?.sync_all()?;
        }
        let files = collective_store::Identity {
            certificate: identity.certificate().to_vec(),
            key: identity.key().to_vec().into(),
        };
        Ok(collective_store::save_identity(&folder, &files)?)
    }

    fn drop_next_identity(&mut self) -> anyhow::Result<()> {
        match fs_err::remove_dir_all(folder(self, Key::Next)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn open_store(&mut self, on_damage: OnDamage) -> anyhow::Result<OpenedStore> {
        let opened = RedbStore::open(self.path(), on_damage)?;
        for notice in &opened.notices {
            tracing::warn!("{notice}");
        }
        Ok(OpenedStore { store: Box::new(opened.store), lost: opened.set_aside.is_some() })
    }

    fn set_store_aside(&mut self) -> anyhow::Result<()> {
        let database = self.path().join(collective_store::DATABASE_FILE);
        let aside = free_name(&database);
        // A member that joins again may never have restored what its damaged databases hold.
        collective_store::keep_damaged(self.path(), std::time::SystemTime::now())?;
        // Move the history first, so that a crash between the two steps cannot pair it with a new database.
        collective_store::set_history_aside(self.path(), &aside)?;
        fs_err::rename(&database, &aside)?;
        tracing::info!(kept = %aside.display(), "kept the database from before joining");
        Ok(())
    }

    fn saver(&self, store: Box<dyn Store>, report: Reporter) -> anyhow::Result<Box<dyn Saver>> {
        Ok(Box::new(StoreThread::start(store, report)?))
    }
}

fn free_name(path: &Path) -> PathBuf {
    (1_u32..)
        .map(|number| path.with_extension(format!("redb.replaced-{number}")))
        .find(|candidate| !candidate.exists())
        .unwrap_or_else(|| path.with_extension("redb.replaced"))
}
