//! Remembers the last requests of each known NIC with their outcomes, for `collective node show`.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::time::Instant;

use collective_api::BootNode;
use collective_types::time::millis;
use serde::{Deserialize, Serialize};

use crate::lock;
use crate::table::hwaddr_text;

const KEPT_FOR_EACH_NIC: usize = 4;

/// A request from a node, and its outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecentRequest {
    /// How long ago it came.
    pub age_ms: u64,
    /// The NIC that sent it.
    pub hwaddr: String,
    /// Its kind, such as `DHCPDISCOVER`.
    pub request: String,
    /// The answer, or why there was none.
    pub outcome: String,
    /// The address that the NIC was offered or given.
    pub address: Option<Ipv4Addr>,
}

/// The outcome of a request that has given a NIC its address.
pub const ASSIGNED: &str = "assigned";

struct Entry {
    at: Instant,
    request: &'static str,
    outcome: Cow<'static, str>,
    address: Option<Ipv4Addr>,
}

#[derive(Default)]
pub(crate) struct Recent {
    requests: Mutex<HashMap<[u8; 6], VecDeque<Entry>>>,
    /// The CPU architecture that the firmware has named in its last request from each NIC.
    architectures: Mutex<HashMap<[u8; 6], &'static str>>,
}

impl Recent {
    pub(crate) fn add(
        &self,
        hwaddr: [u8; 6],
        request: &'static str,
        outcome: impl Into<Cow<'static, str>>,
        address: Option<Ipv4Addr>,
    ) {
        let entry = Entry { at: Instant::now(), request, outcome: outcome.into(), address };
        let mut all = lock(&self.requests);
        let entries = all.entry(hwaddr).or_default();
        entries.truncate(KEPT_FOR_EACH_NIC - 1);
        entries.push_front(entry);
    }

    pub(crate) fn set_architecture(&self, hwaddr: [u8; 6], architecture: &'static str) {
        lock(&self.architectures).insert(hwaddr, architecture);
    }

    pub(crate) fn architecture_of(&self, node: &BootNode) -> Option<&'static str> {
        let known = lock(&self.architectures);
        // Ignore the BMC, whose architecture may differ from the host's.
        let bootable = node.interfaces.iter().filter(|interface| interface.bootable);
        bootable.flat_map(|interface| &interface.hwaddrs).find_map(|hwaddr| known.get(hwaddr).copied())
    }

    pub(crate) fn of(&self, node: &BootNode) -> Vec<RecentRequest> {
        let mut hwaddrs: Vec<_> = node.interfaces.iter().flat_map(|interface| &interface.hwaddrs).collect();
        hwaddrs.sort();
        hwaddrs.dedup();
        let all = lock(&self.requests);
        let mut found = Vec::new();
        for hwaddr in hwaddrs {
            found.extend(all.get(hwaddr).into_iter().flatten().map(|entry| RecentRequest {
                age_ms: millis(entry.at.elapsed()),
                hwaddr: hwaddr_text(*hwaddr, ":"),
                request: entry.request.to_owned(),
                outcome: entry.outcome.to_string(),
                address: entry.address,
            }));
        }
        found
    }
}
