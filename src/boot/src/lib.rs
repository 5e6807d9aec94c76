//! The network boot service: DHCP, DNS, TFTP and HTTP for the nodes of one member, and the replication of profile
//! files.
//!
//! It runs as a process of its own and follows its member through the local API. It must never decide whether a node
//! gets an installer: DHCP and TFTP only lead to `/boot`, which asks the daemon.

mod daemon;
mod deadlines;
mod deliveries;
mod dhcp;
mod dns;
mod follow;
pub mod fuzz;
pub mod hosts;
mod http;
mod iso;
mod loaders;
mod metrics;
mod networks;
pub mod overlay;
mod peers;
mod pool;
mod probe;
pub mod profile;
mod recent;
pub mod rehearsal;
mod replicate;
pub mod settings;
mod sightings;
mod store;
mod table;
pub mod templates;
mod tftp;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::thread;
use std::time::{Duration, Instant};

use collective_api::Profiles;
use collective_types::name::MemberName;

use self::daemon::Daemon;
pub use self::http::client::{fetch, status, status_of_node, status_with_architectures, upload};
pub use self::http::status::{NodeStatus, Offer};
use self::metrics::Counters;
use self::networks::LocalAddress;
pub use self::networks::Network;
pub use self::pool::Pool;
pub use self::recent::{ASSIGNED, RecentRequest};
use self::store::Store;
pub use self::store::{FileStatus, Status, hash};
use self::table::Table;

/// The file that records the properties of an image at its import. Images of release 0.5 have none.
pub const RECORD_FILE: &str = "collective-record";
/// How often the addresses of this machine are listed.
const INTERFACES_EVERY: Duration = Duration::from_secs(1);

/// The configuration of the service.
#[derive(Clone, Debug)]
pub struct Options {
    /// The daemon's socket.
    pub socket: PathBuf,
    /// The networks whose nodes are served.
    pub networks: Vec<Network>,
    /// Whether DHCP and TFTP are served, too.
    pub dhcp: bool,
    /// The zones for which DNS is authoritative; none if DNS is not served.
    pub dns_zones: Option<Vec<String>>,
    /// The addresses for unknown machines.
    pub pools: Vec<Pool>,
    /// The address of the HTTP server.
    pub listen: SocketAddrV4,
    /// The directory of profile files.
    pub state_dir: PathBuf,
    /// The template engine.
    pub render: templates::Render,
}

/// The state that the threads of the service share.
struct Service {
    options: Options,
    /// The address that the HTTP server is bound to.
    listen: SocketAddr,
    daemon: Daemon,
    store: Store,
    counters: Counters,
    table: RwLock<Table>,
    /// None until the daemon has answered, and without profiles until its copy of the database is complete.
    catalog: RwLock<Option<Catalog>>,
    /// Whoever updates the table and the catalog holds this lock.
    last_update: Mutex<follow::LastUpdate>,
    /// Whether the member had quorum when it was last asked, and the table is complete.
    is_current: AtomicBool,
    /// The profiles whose files are not all here.
    incomplete: RwLock<BTreeSet<String>>,
    /// Why each missing file did not arrive when the other members were last asked for it, by its hash.
    unavailable: RwLock<BTreeMap<String, replicate::FetchError>>,
    addresses: RwLock<Vec<LocalAddress>>,
    /// The image for virtual media, once a BMC has asked for it.
    cd_image: Mutex<Option<Arc<iso::Template>>>,
    /// The cached inventory for templates, and when reading it began.
    inventory: Mutex<Option<(Instant, Arc<overlay::Inventory>)>>,
    /// The hosts for overlays, as they were last needed.
    hosts: Mutex<Option<(hosts::HostsVersion, Arc<[hosts::Host]>)>>,
    sightings: sightings::Pending,
    peers: peers::Peers,
    leases: pool::Leases,
    recent: recent::Recent,
    deliveries: deliveries::Queue,
    dns: Option<Arc<dns::server::Server>>,
}

/// The profiles and boot services that a member knows.
#[derive(Clone)]
struct Catalog {
    member: MemberName,
    profiles: Profiles,
}

impl Service {
    fn new(options: Options, listen: SocketAddr) -> io::Result<Self> {
        let store = Store::open(&options.state_dir);
        let dns = options.dns_zones.clone().map(dns::server::Server::start).transpose()?;
        Ok(Self {
            listen,
            daemon: Daemon::new(options.socket.clone())?,
            store: store.map_err(|error| about(&options.state_dir.display().to_string(), &error))?,
            counters: Counters::default(),
            table: RwLock::default(),
            catalog: RwLock::default(),
            last_update: Mutex::default(),
            is_current: AtomicBool::new(false),
            incomplete: RwLock::default(),
            unavailable: RwLock::default(),
            cd_image: Mutex::default(),
            inventory: Mutex::default(),
            hosts: Mutex::default(),
            sightings: sightings::Pending::default(),
            peers: peers::Peers::default(),
            leases: pool::Leases::default(),
            recent: recent::Recent::default(),
            deliveries: deliveries::Queue::default(),
            addresses: RwLock::new(networks::local_addresses(&options.networks)?),
            dns,
            options,
        })
    }

    fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Relaxed)
    }

    fn spawn(self: &Arc<Self>, name: &str, work: impl FnOnce(&Arc<Self>) + Send + 'static) -> io::Result<()> {
        let service = Arc::clone(self);
        thread::Builder::new().name(name.to_owned()).spawn(move || work(&service)).map(drop)
    }
}

/// Runs the service until the process ends.
///
/// # Errors
/// A port or the state directory cannot be used.
pub fn serve(options: Options) -> io::Result<std::convert::Infallible> {
    let listener = http::listen(options.listen).map_err(|error| about(&format!("TCP {}", options.listen), &error))?;
    let service = Arc::new(Service::new(options, listener.local_addr()?)?);
    let mut dhcp = None;
    if service.options.dhcp {
        dhcp = Some(dhcp::server::Listeners::start(&service)?);
        tftp::start(&service)?;
        loaders::warn_about_missing();
        if !service.options.pools.is_empty() {
            service.spawn("pool", |service| pool::run(service))?;
        }
    }
    // The first registration must find the sockets open, or nodes would lose this resolver at each restart.
    if let Some(dns) = &service.dns {
        dns.follow_machine(&service);
        let server = Arc::clone(dns);
        service.spawn("dns-resolvers", move |_| server.watch_resolvers())?;
    }
    service.spawn("follow", |service| follow::run(service))?;
    service.spawn("replicate", |service| replicate::run(service))?;
    service.spawn("scrub", |service| replicate::scrub(service))?;
    service.spawn("deadlines", |service| deadlines::run(service))?;
    for _ in 0..deliveries::WORKERS {
        service.spawn("deliveries", |service| deliveries::run(service))?;
    }
    eprintln!("serving HTTP on {}", service.listen);
    service.spawn("http", move |service| http::accept(service, &listener))?;
    loop {
        if let Some(listeners) = &mut dhcp {
            listeners.add_new_interfaces(&service);
        }
        if let Some(dns) = &service.dns {
            dns.follow_machine(&service);
        }
        service.sightings.report(&service.daemon);
        thread::sleep(INTERFACES_EVERY);
        if let Ok(addresses) = networks::local_addresses(&service.options.networks) {
            *write(&service.addresses) = addresses;
        }
    }
}

/// Adds the name of the resource to an error.
fn about(resource: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot use {resource}: {error}"))
}

// A panic in one request must not stop all others, so poisoned locks are used as they are.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn read<T>(shared: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    shared.read().unwrap_or_else(PoisonError::into_inner)
}

fn write<T>(shared: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    shared.write().unwrap_or_else(PoisonError::into_inner)
}
