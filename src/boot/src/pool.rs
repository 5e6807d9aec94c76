//! Temporary addresses for machines that no node has yet.
//!
//! A member hands out an address only after a majority has reserved it for that MAC address, so no two members give it
//! to different machines, also during a partition. The reservation outlasts by far the time for which the member relies
//! on it. Before that, it skips the addresses that the inventory knows, and those that answer a probe.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::sync::Mutex;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use collective_api::{ErrorCode, TemporaryLease, call};
use collective_types::time::millis;

use crate::networks::Network;
use crate::probe::probe;
use crate::{Service, follow, lock, read};

/// How many addresses a pool may have, and how many machines may wait for one.
const ADDRESSES_MAX: u32 = 4_096;
/// After this time, a reservation is renewed. After twice this time, the member no longer relies on it.
const RENEW_AFTER: Duration = Duration::from_mins(10);
/// For how long a pool counts as full after a machine got no address.
const FULL_FOR: Duration = Duration::from_secs(300);
const WORK_EVERY: Duration = Duration::from_millis(100);
/// How many addresses are probed at once, so that a rack of new machines does not wait for each.
const PROBED_AT_ONCE: usize = 32;
/// How long a probe result is cached: for an address that did not respond, and for one that did.
const SILENT_FOR: Duration = Duration::from_secs(3);
const IN_USE_FOR: Duration = Duration::from_secs(120);

/// A range of addresses, such as `10.0.0.200-10.0.0.250`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pool(RangeInclusive<Ipv4Addr>);

impl Pool {
    pub(crate) const fn ends(&self) -> [Ipv4Addr; 2] {
        [*self.0.start(), *self.0.end()]
    }

    pub(crate) fn contains(&self, address: Ipv4Addr) -> bool {
        self.0.contains(&address)
    }

    /// Returns whether all its addresses are those of hosts in a network.
    pub fn is_in(&self, network: Network) -> bool {
        network.has_host(*self.0.start()) && network.has_host(*self.0.end())
    }
}

impl FromStr for Pool {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = |address: &str| address.trim().parse::<Ipv4Addr>().ok();
        let ends = text.split_once('-').and_then(|(first, last)| parse(first).zip(parse(last)));
        match ends {
            Some((first, last)) if first <= last && last.to_bits() - first.to_bits() < ADDRESSES_MAX => {
                Ok(Self(first..=last))
            }
            _ => Err(format!(
                "{text:?} is not a range of up to {ADDRESSES_MAX} addresses, such as 10.0.0.200-10.0.0.250"
            )),
        }
    }
}

/// The known leases of the address pools.
#[derive(Default)]
pub(crate) struct Leases(Mutex<State>);

#[derive(Default)]
struct State {
    /// All reservations in the database, confirmed or not.
    stored: Vec<TemporaryLease>,
    /// The leases that a majority has confirmed to this service, with the time of its request.
    confirmed: BTreeMap<[u8; 6], (Ipv4Addr, Instant)>,
    wanted: BTreeMap<[u8; 6], Network>,
    declined: BTreeMap<[u8; 6], Ipv4Addr>,
    /// The networks in which a machine got no address, with the last time of that.
    full: BTreeMap<Network, Instant>,
    probes: BTreeMap<Ipv4Addr, Probe>,
    /// Whether the daemon knows the pools. Only then does it report the inventory's addresses in them.
    is_published: bool,
}

/// The last probe of an address.
#[derive(Clone, Copy)]
struct Probe {
    valid_until: Instant,
    has_answered: bool,
    /// The MAC address that has answered, if it is known.
    hwaddr: Option<[u8; 6]>,
}

impl Probe {
    /// A machine whose reservation has expired may still have the address itself.
    fn is_free_for(self, hwaddr: [u8; 6]) -> bool {
        !self.has_answered || self.hwaddr == Some(hwaddr)
    }
}

impl Leases {
    pub(crate) fn set_stored(&self, stored: Vec<TemporaryLease>) {
        lock(&self.0).stored = stored;
    }

    pub(crate) fn set_published(&self) {
        lock(&self.0).is_published = true;
    }

    /// Returns whether the inventory has an address, or a client has found it in use.
    pub(crate) fn is_blocked(&self, address: Ipv4Addr) -> bool {
        let now_ms = now_ms();
        lock(&self.0).stored.iter().any(|it| it.address == address && it.hwaddr.is_none() && it.until_ms > now_ms)
    }

    /// Stops renewing the address of a machine. Its reservation must run out, because other members may rely on it.
    pub(crate) fn release(&self, hwaddr: [u8; 6]) {
        let mut state = lock(&self.0);
        state.confirmed.remove(&hwaddr);
        state.wanted.remove(&hwaddr);
    }

    /// Returns the address of a machine. If it has none, requests a reservation for the client's next attempt.
    pub(crate) fn address_for(&self, hwaddr: [u8; 6], network: Network) -> Option<Ipv4Addr> {
        let mut state = lock(&self.0);
        let known = state.confirmed.get(&hwaddr).copied().filter(|(address, _)| network.contains(*address));
        if known.is_none_or(|(_, since)| since.elapsed() > RENEW_AFTER) && state.wanted.len() < ADDRESSES_MAX as usize {
            state.wanted.insert(hwaddr, network);
        }
        known.filter(|(_, since)| since.elapsed() < 2 * RENEW_AFTER).map(|(address, _)| address)
    }

    /// Gives up the address of a machine, because something else uses it.
    pub(crate) fn decline(&self, hwaddr: [u8; 6]) {
        let mut state = lock(&self.0);
        if let Some((address, _)) = state.confirmed.remove(&hwaddr) {
            state.declined.insert(hwaddr, address);
        }
    }

    /// Returns the networks whose pools are full.
    pub(crate) fn full(&self) -> Vec<Network> {
        lock(&self.0).full.iter().filter(|(_, at)| at.elapsed() < FULL_FOR).map(|(network, _)| *network).collect()
    }
}

/// Reserves the addresses that machines wait for. After a failure, the machine's next request starts another attempt.
pub(crate) fn run(service: &Service) {
    loop {
        sleep(WORK_EVERY);
        let mut state = lock(&service.leases.0);
        if !state.is_published {
            continue;
        }
        state.confirmed.retain(|_, (_, since)| since.elapsed() < 2 * RENEW_AFTER);
        let (wanted, declined) = (std::mem::take(&mut state.wanted), std::mem::take(&mut state.declined));
        drop(state);
        for (hwaddr, address) in declined {
            let _ = service.daemon.call(call::LeaseAddress { hwaddr, address, declined: true });
        }
        for (hwaddr, network) in wanted {
            // Another member may have reserved an address meanwhile, for this machine or for another one.
            while service.is_current() && reserve(service, hwaddr, network) == Err(ErrorCode::Exists) {
                sleep(WORK_EVERY);
            }
        }
    }
}

fn reserve(service: &Service, hwaddr: [u8; 6], network: Network) -> Result<(), ErrorCode> {
    follow::update(service).map_err(|refusal| refusal.code)?;
    let Some(address) = choose(service, hwaddr, network) else {
        if !service.leases.full().contains(&network) {
            eprintln!("the address pool of {network} is full; enlarge boot_pool");
        }
        lock(&service.leases.0).full.insert(network, Instant::now());
        return Ok(());
    };
    let asked = Instant::now();
    service.daemon.call(call::LeaseAddress { hwaddr, address, declined: false }).map_err(|refusal| refusal.code)?;
    lock(&service.leases.0).confirmed.insert(hwaddr, (address, asked));
    Ok(())
}

/// Returns the address that is reserved for a machine, or else the first free one that does not answer a probe.
fn choose(service: &Service, hwaddr: [u8; 6], network: Network) -> Option<Ipv4Addr> {
    let now_ms = now_ms();
    let mut stored = lock(&service.leases.0).stored.clone();
    stored.retain(|lease| lease.until_ms > now_ms);
    let catalog = read(&service.catalog).clone()?;
    let members: BTreeSet<_> = catalog.profiles.servers.values().flatten().map(|server| server.ip()).collect();
    let is_usable = |address: &Ipv4Addr| {
        network.contains(*address)
            && !read(&service.table).has_address(*address)
            && !members.contains(&IpAddr::V4(*address))
    };
    let mut own = stored.iter().filter(|lease| lease.hwaddr == Some(hwaddr)).map(|lease| lease.address);
    if let Some(address) = own.find(|address| is_usable(address) && !service.leases.is_blocked(*address)) {
        return Some(address);
    }
    let taken: BTreeSet<_> = stored.iter().map(|lease| lease.address).collect();
    let pools = service.options.pools.iter().flat_map(|pool| pool.0.clone());
    let free: Vec<_> = pools.filter(|address| !taken.contains(address) && is_usable(address)).collect();
    let index = (0..free.len()).find(|index| probe_first(&service.leases, &free[*index..]).is_free_for(hwaddr))?;
    Some(free[index])
}

/// Returns a valid probe of the first address. If it needs a new one, the next addresses are probed with it.
fn probe_first(leases: &Leases, addresses: &[Ipv4Addr]) -> Probe {
    let last = lock(&leases.0).probes.get(&addresses[0]).copied();
    if let Some(last) = last.filter(|last| last.valid_until > Instant::now()) {
        return last;
    }
    let batch = &addresses[..addresses.len().min(PROBED_AT_ONCE)];
    let answers = probe(batch).unwrap_or_else(|error| {
        eprintln!("cannot probe the addresses of the pool, so some may be in use: {error}");
        BTreeMap::new()
    });
    let mut state = lock(&leases.0);
    for address in batch {
        let answer = answers.get(address);
        let valid_until = Instant::now() + if answer.is_some() { IN_USE_FOR } else { SILENT_FOR };
        let hwaddr = answer.copied().flatten();
        state.probes.insert(*address, Probe { valid_until, has_answered: answer.is_some(), hwaddr });
    }
    state.probes[&addresses[0]]
}

fn now_ms() -> u64 {
    millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_is_a_limited_range_of_hosts_in_one_network() {
        let network = "10.0.0.0/24".parse().expect("a network");
        let fits = |text: &str| text.parse::<Pool>().ok().map(|pool| pool.is_in(network));
        assert_eq!(fits(" 10.0.0.1 - 10.0.0.254"), Some(true));
        assert_eq!(["10.0.0.0-10.0.0.9", "10.0.0.9-10.0.0.255", "10.0.0.9-10.0.1.9"].map(fits), [Some(false); 3]);
        assert_eq!(["10.0.0.9-10.0.0.1", "10.0.0.0/24", "10.0.0.1-10.0.16.1"].map(fits), [None; 3]);
    }
}
