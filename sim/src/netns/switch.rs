//! A user-space switch for fault injection. It forwards the datagrams between hosts, and blocks, drops, delays,
//! duplicates, reorders or corrupts them according to the active faults.
//!
//! As at the other levels, the decision depends only on the seed, the direction and the datagram's sequence number.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::UdpSocket as StdSocket;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, anyhow};
use collective_daemon::actions::now;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::net::UdpSocket;
use tokio::sync::oneshot;

use super::lab::listen;
use crate::datagram::{Arrivals, Datagrams, Fate};
use crate::fault::{Active, Network};
use crate::mix::Mix;
use crate::scenario::Usual;

/// The size of the largest datagram.
const DATAGRAM_BYTES_MAX: usize = 65_535;

/// The present state of the network.
#[derive(Clone, Debug)]
pub(super) struct Conditions {
    pub(super) active: Active,
    pub(super) usual: Usual,
}

/// The state that the forwarding tasks share.
#[derive(Debug)]
struct Carrier {
    /// When the run began, on the boot clock. Fault times are relative to it.
    base: u64,
    weather: Mutex<Conditions>,
    datagrams: Mutex<Datagrams>,
    counted: Mutex<BTreeMap<&'static str, u64>>,
    /// The sockets, by the machine in whose port they are, and the machine whose address they have.
    sockets: BTreeMap<(usize, usize), UdpSocket>,
}

/// The switch. It stops forwarding when dropped.
#[derive(Debug)]
pub(super) struct Switch {
    carrier: Arc<Carrier>,
    thread: Option<JoinHandle<()>>,
    stop: Option<oneshot::Sender<()>>,
}

impl Switch {
    /// Opens a socket for each other machine in the port of every machine, and starts to forward.
    ///
    /// # Errors
    /// Fails if a socket cannot be opened.
    pub(super) fn start(ports: &[String], mix: Mix, base: u64, weather: Conditions) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut sockets = BTreeMap::new();
        for (machine, port) in ports.iter().enumerate() {
            for (other, socket) in open(port.clone(), machine, ports.len())? {
                let _inside = runtime.enter();
                sockets.insert((machine, other), UdpSocket::from_std(socket)?);
            }
        }
        let (weather, datagrams) = (Mutex::new(weather), Mutex::new(Datagrams::new(mix)));
        let carrier = Arc::new(Carrier { base, weather, datagrams, counted: Mutex::default(), sockets });
        let (stop, stopped) = oneshot::channel();
        let carries = carrier.clone();
        // A separate thread, so that other work of the run does not delay datagrams.
        let thread = std::thread::Builder::new().name("switch".into()).spawn(move || {
            runtime.block_on(async {
                for way in carries.sockets.keys().copied() {
                    tokio::spawn(carry(carries.clone(), way));
                }
                let _ = stopped.await;
            });
        })?;
        Ok(Self { carrier, thread: Some(thread), stop: Some(stop) })
    }

    /// Changes the state of the network, for all datagrams sent from now on.
    pub(super) fn set(&self, weather: Conditions) {
        *self.carrier.weather.lock().unwrap_or_else(PoisonError::into_inner) = weather;
    }

    /// Returns what happened to how many datagrams.
    pub(super) fn counted(&self) -> BTreeMap<&'static str, u64> {
        self.carrier.counted.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        let _ = self.stop.take().map(|stop| stop.send(()));
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// Opens the sockets of a machine's port. Uses a separate thread, which enters the port's namespace and ends there.
fn open(port: String, machine: usize, machines: usize) -> anyhow::Result<Vec<(usize, StdSocket)>> {
    let opening = move || {
        let namespace = File::open(Path::new("/run/netns").join(&port)).context("the namespace of a port")?;
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        let others = (0..machines).filter(|other| *other != machine);
        let socket = |other: usize| {
            let socket = StdSocket::bind(listen(other)).with_context(|| format!("{} in {port}", listen(other)))?;
            socket.set_nonblocking(true)?;
            Ok((other, socket))
        };
        others.map(socket).collect()
    };
    std::thread::spawn(opening).join().map_err(|_| anyhow!("a port of the switch cannot be opened"))?
}

/// Forwards all datagrams from one machine to another.
async fn carry(carrier: Arc<Carrier>, (from, to): (usize, usize)) {
    let Some(socket) = carrier.sockets.get(&(from, to)) else { return };
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        // The error is an ICMP message about an earlier datagram: the destination is not listening at the moment.
        let Ok((length, _)) = socket.recv_from(&mut buffer).await else {
            tokio::time::sleep(Duration::from_millis(1)).await;
            continue;
        };
        for (delay, bytes) in carrier.decide((from, to), &buffer[..length]) {
            let carrier = carrier.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_nanos(delay)).await;
                carrier.deliver(from, to, &bytes).await;
            });
        }
    }
}

impl Carrier {
    fn count(&self, what: &'static str) {
        *self.counted.lock().unwrap_or_else(PoisonError::into_inner).entry(what).or_default() += 1;
    }

    fn time(&self) -> u64 {
        now().as_nanos().saturating_sub(self.base)
    }

    fn passes(&self, from: usize, to: usize) -> bool {
        self.weather.lock().unwrap_or_else(PoisonError::into_inner).active.passes(from, to, self.time())
    }

    /// Returns what arrives of a datagram.
    fn decide(&self, way: (usize, usize), bytes: &[u8]) -> Arrivals {
        let weather = self.weather.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut datagrams = self.datagrams.lock().unwrap_or_else(PoisonError::into_inner);
        let (fate, arrives) =
            datagrams.carry((&weather.active, weather.usual), Network::A, way, bytes.into(), self.time());
        self.count(fate.word());
        arrives
    }

    async fn deliver(&self, from: usize, to: usize, bytes: &[u8]) {
        // The connection was cut while the datagram was in transit.
        if !self.passes(from, to) {
            return self.count(Fate::Cut.word());
        }
        if let Some(socket) = self.sockets.get(&(to, from)) {
            // The destination may not be listening.
            let _ = socket.send_to(bytes, listen(to)).await;
        }
    }
}
