//! Implements the daemon's `Machine` for a simulated host: drifting clocks, seeded randomness, and a simulated socket
//! and disk.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use collective_config::{Config, QUIC_PORT};
use collective_core::core::Core;
use collective_core::event::{Effect, Event};
use collective_daemon::machine::{Interface, Invoker, Machine, MakeHello, Storage};
use collective_net::{EndpointSeeds, Identity, NetConfig, Resolver, Stall};
use collective_protocols::fitness::Faults;
use collective_protocols::message::Channel;
use collective_types::time::{Instant, Now};
use quinn::TimeSource;

use super::cluster::Cluster;
use super::crypto;
use super::invocations::SimInvoker;
use super::process::Process;
use super::storage::SimStorage;
use super::wire::{self, Socket};
use crate::fault::Network;
use crate::member::name;
use crate::mix::Purpose;
use crate::runner::View as _;

/// The machine of one member, as seen by one of its processes.
#[derive(Clone, Debug)]
pub(super) struct SimMachine {
    pub(super) cluster: Arc<Cluster>,
    pub(super) member: usize,
    pub(super) process: Process,
}

impl SimMachine {
    /// Draws bytes that depend on the seed, the member, and how many it drew before.
    fn draw<const N: usize>(&self) -> [u8; N] {
        let mut state = self.cluster.lock();
        let mix = state.mix.fork(Purpose::Entropy, self.member as u64);
        let host = &mut state.hosts[self.member];
        host.draws += 1;
        mix.bytes(Purpose::Entropy, host.draws)
    }

    /// Returns the hook that delays documents during a stall fault. They wait at the sender, as they do when more
    /// urgent frames use all the bandwidth.
    fn stall(&self) -> Stall {
        let (cluster, member) = (self.cluster.clone(), self.member);
        Arc::new(move |to, channel| {
            let mut state = cluster.lock();
            if channel != Channel::Sync {
                return None;
            }
            let (to, _) = wire::member_at(to, state.moves)?;
            let until = state.active.stall(member, to)?;
            state.count("document stalled");
            Some(state.moment(until))
        })
    }

    /// Returns a name server that resolves every member's name to its present address.
    fn resolver(&self) -> Resolver {
        let cluster = self.cluster.clone();
        Arc::new(move |asked| {
            let state = cluster.lock();
            let is_meant = |member: &usize| asked == format!("{}:{QUIC_PORT}", name(*member));
            let named = (0..state.hosts.len()).find(is_meant).map(|member| wire::address(member, state.moves));
            let found = named.map_or_else(|| asked.parse().map_err(std::io::Error::other), Ok);
            Box::pin(async move { found.map(|address| vec![address]) })
        })
    }

    /// Returns the production network's configuration, with everything simulated or seeded.
    pub(super) fn net_config(&self, identity: Identity, hello: MakeHello) -> NetConfig {
        NetConfig {
            socket: Socket::open(&self.cluster, self.member),
            runtime: Arc::new(self.process.clone()),
            provider: crypto::provider(),
            time_source: Arc::new(self.clone()),
            resolver: self.resolver(),
            seeds: EndpointSeeds::of(&identity, self.draw()),
            identity,
            hello,
            stall: Some(self.stall()),
        }
    }
}

impl TimeSource for SimMachine {
    fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(Machine::now(self).wall.0)
    }
}

impl Machine for SimMachine {
    fn has_threads(&self) -> bool {
        false
    }

    fn now(&self) -> Now {
        let state = self.cluster.lock();
        state.hosts[self.member].clock.now(state.time())
    }

    fn moment(&self, at: Instant) -> tokio::time::Instant {
        let state = self.cluster.lock();
        state.moment(state.hosts[self.member].clock.when(at))
    }

    fn fill(&self, bytes: &mut [u8]) -> anyhow::Result<()> {
        for chunk in bytes.chunks_mut(32) {
            chunk.copy_from_slice(&self.draw::<32>()[..chunk.len()]);
        }
        Ok(())
    }

    fn network(&self, _: &Config, identity: Identity, hello: MakeHello) -> anyhow::Result<NetConfig> {
        Ok(self.net_config(identity, hello))
    }

    fn interfaces(&self) -> Vec<Interface> {
        let state = self.cluster.lock();
        let networks = Network::BOTH.into_iter().filter(|network| *network == Network::A || state.has_two_networks);
        let ips = networks.map(|network| wire::address_on(network, self.member, state.moves).ip());
        ips.map(|ip| Interface { ip, prefix_bits: wire::PREFIX_BITS, is_inner: false }).collect()
    }

    fn faults(&self) -> Faults {
        let state = self.cluster.lock();
        state.detected_faults(state.time(), self.member)
    }

    fn disk_latency(&self) -> Duration {
        let state = self.cluster.lock();
        state.disk_latency(state.time(), self.member)
    }

    fn home(&self, _: &Config) -> anyhow::Result<Box<dyn Storage>> {
        let disk = self.cluster.lock().hosts[self.member].disk.clone();
        let (cluster, process) = (self.cluster.clone(), self.process.clone());
        Ok(Box::new(SimStorage { cluster, member: self.member, process, disk }))
    }

    fn read_token(&self, _: &std::path::Path) -> std::io::Result<String> {
        self.cluster.lock().hosts[self.member].token.clone().ok_or_else(|| std::io::ErrorKind::NotFound.into())
    }

    fn jobs(&self, _: &Config) -> Box<dyn Invoker> {
        Box::new(SimInvoker::new(self.cluster.clone(), self.member, self.process.clone()))
    }

    fn session_started(&self, core: &Core) {
        self.cluster.lock().born(self.member, core);
    }

    fn before(&self, event: &Event) {
        self.cluster.lock().before(self.member, event);
    }

    fn after(&self, core: &Core, effects: &[Effect], now: Now) {
        self.cluster.lock().after(self.member, core, effects, now);
    }
}
