//! Chooses the boot services that a node is told to use, and spreads the boots evenly over them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use collective_api::OsProfile;
use collective_types::name::MemberName;

use crate::http::client::status_within;
use crate::networks::network_of;
use crate::store::Status;
use crate::{Service, lock, read};

/// The maximum number of boot services that a node tries.
pub(crate) const SERVERS_MAX: usize = 5;
/// How long a node's request waits for the status of another service, and how long the result is used.
const STATUS_WITHIN: Duration = Duration::from_millis(500);
const STATUS_VALID_FOR: Duration = Duration::from_secs(3);

/// The boot service of a member, as a node reaches it.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) member: MemberName,
    pub(crate) address: SocketAddr,
    /// Whether the address is in the node's network.
    is_near: bool,
}

impl Server {
    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

/// Returns the boot services of all members. Those in the network of a node's address come first.
pub(crate) fn servers_for(service: &Service, node: Ipv4Addr) -> Vec<Server> {
    let network = network_of(&service.options.networks, node);
    let is_near =
        |address: &SocketAddr| matches!((address.ip(), network), (IpAddr::V4(ip), Some(it)) if it.contains(ip));
    let catalog = read(&service.catalog);
    let mut found = Vec::new();
    for (member, addresses) in catalog.iter().flat_map(|catalog| &catalog.profiles.servers) {
        if let Some(address) = addresses.iter().find(|address| is_near(address)).or(addresses.first()) {
            found.push(Server { member: member.clone(), address: *address, is_near: is_near(address) });
        }
    }
    found.sort_by_key(|server| !server.is_near);
    found
}

/// The last status of another service; none if it did not answer.
type KnownStatus = Mutex<Option<(Instant, Option<Status>)>>;

/// The known state of the other boot services.
#[derive(Default)]
pub(crate) struct Peers {
    statuses: Mutex<BTreeMap<SocketAddr, Arc<KnownStatus>>>,
    boots: AtomicUsize,
}

impl Peers {
    /// Returns the service whose turn it is to send a node the files of a profile. `candidates` may serve the node, and
    /// `me` is one of them.
    pub(crate) fn next_server<'a>(
        &self,
        me: &MemberName,
        candidates: &'a [Server],
        profile: &OsProfile,
    ) -> Option<&'a Server> {
        // A member in the node's network does not send it to one that may be across a WAN link.
        let is_near = candidates.iter().any(|server| server.member == *me && server.is_near);
        let is_usable =
            |server: &&Server| server.member == *me || ((server.is_near || !is_near) && self.is_ready(server, profile));
        let usable: Vec<_> = candidates.iter().filter(is_usable).collect();
        usable.get(self.boots.fetch_add(1, Ordering::Relaxed).checked_rem(usable.len())?).copied()
    }

    /// Returns whether a service answers, has quorum, and has all files of a profile.
    fn is_ready(&self, server: &Server, profile: &OsProfile) -> bool {
        let known = Arc::clone(lock(&self.statuses).entry(server.address).or_default());
        // Requests that arrive together share one query.
        let mut known = lock(&known);
        if known.as_ref().is_none_or(|(asked, _)| asked.elapsed() > STATUS_VALID_FOR) {
            let status = status_within(server.address, "", STATUS_WITHIN).ok();
            *known = Some((Instant::now(), status));
        }
        let Some((_, Some(status))) = &*known else { return false };
        status.member == server.member.as_str()
            && status.has_quorum
            && profile.files.values().all(|file| status.of(file).ready)
    }
}
