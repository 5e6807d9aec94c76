//! The nodes as the daemon last reported them, indexed by MAC address, IP address and deployment.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use collective_api::{BootBucket, BootClient, BootInterface, BootNode};

use crate::hosts::host_inputs;
use crate::networks::{LocalAddress, Network};

/// An identifier of a node on the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Key {
    Hwaddr([u8; 6]),
    Address(Ipv4Addr),
}

impl Key {
    /// Returns whether a node may have this key on another network. MAC addresses are unique everywhere.
    const fn is_elsewhere(self, node: &BootNode) -> bool {
        matches!(self, Self::Address(_)) && !node.served
    }
}

fn keys_of(interface: &BootInterface) -> impl Iterator<Item = Key> {
    interface.hwaddrs.iter().copied().map(Key::Hwaddr).chain(interface.address.map(Key::Address))
}

fn ticket_prefixes(node: &BootNode) -> impl Iterator<Item = &String> {
    node.deployment.iter().chain([&node.boot_id])
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    /// The digest of each bucket.
    pub(crate) digests: Vec<u64>,
    buckets: Vec<Vec<Arc<BootNode>>>,
    /// Counts the updates that may have changed a host name or its address.
    pub(crate) host_changes: u64,
    /// The nodes that have each key, with the time at which they got it. The earliest comes first and owns the key.
    /// Nodes that this member does not serve come last, because they may be on another network.
    holders: HashMap<Key, Vec<(u64, Arc<BootNode>)>>,
    /// The nodes by the IDs with which their tickets begin.
    deployments: HashMap<String, Arc<BootNode>>,
}

impl Table {
    /// Replaces the nodes of some buckets. Returns a sentence about each of them that shares an address with another.
    pub(crate) fn update(&mut self, buckets: Vec<BootBucket>) -> Vec<String> {
        let mut added = Vec::new();
        for BootBucket { index, digest, nodes } in buckets {
            if self.buckets.len() <= index {
                self.buckets.resize_with(index + 1, Vec::new);
                self.digests.resize(index + 1, 0);
            }
            self.digests[index] = digest;
            if !self.buckets[index].iter().map(|node| host_inputs(node)).eq(nodes.iter().map(host_inputs)) {
                self.host_changes += 1;
            }
            let nodes: Vec<_> = nodes.into_iter().map(Arc::new).collect();
            added.extend(nodes.iter().cloned());
            for old in std::mem::replace(&mut self.buckets[index], nodes) {
                self.remove(&old);
            }
        }
        added.iter().for_each(|node| self.insert(node));
        added.iter().filter_map(|node| self.conflict(node)).collect()
    }

    /// Returns whether it has the nodes of a complete copy of the database. They arrive all at once.
    pub(crate) const fn is_loaded(&self) -> bool {
        !self.digests.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        *self = Self { host_changes: self.host_changes + 1, ..Self::default() };
    }

    fn insert(&mut self, node: &Arc<BootNode>) {
        for interface in &node.interfaces {
            for key in keys_of(interface) {
                let holders = self.holders.entry(key).or_insert_with(|| Vec::with_capacity(1));
                let own = (key.is_elsewhere(node), interface.since_ms, &node.node);
                let place =
                    holders.partition_point(|(since, other)| (key.is_elsewhere(other), *since, &other.node) < own);
                holders.insert(place, (interface.since_ms, Arc::clone(node)));
            }
        }
        self.deployments.extend(ticket_prefixes(node).map(|id| (id.clone(), Arc::clone(node))));
    }

    fn remove(&mut self, node: &Arc<BootNode>) {
        for key in node.interfaces.iter().flat_map(keys_of) {
            let Some(holders) = self.holders.get_mut(&key) else { continue };
            holders.retain(|(_, other)| !Arc::ptr_eq(other, node));
            if holders.is_empty() {
                self.holders.remove(&key);
            }
        }
        // After a rename, the ID may belong to the new name already.
        for id in ticket_prefixes(node) {
            if self.deployments.get(id).is_some_and(|other| Arc::ptr_eq(other, node)) {
                self.deployments.remove(id);
            }
        }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Arc<BootNode>> {
        self.buckets.iter().flatten()
    }

    fn owner(&self, key: Key) -> Option<&Arc<BootNode>> {
        Some(&self.holders.get(&key)?.first()?.1)
    }

    pub(crate) fn by_hwaddr(&self, hwaddr: [u8; 6]) -> Option<&Arc<BootNode>> {
        self.owner(Key::Hwaddr(hwaddr))
    }

    pub(crate) fn by_name(&self, name: &str) -> Option<&Arc<BootNode>> {
        self.nodes().find(|node| node.node.as_str() == name)
    }

    pub(crate) fn by_deployment(&self, id: &str) -> Option<&Arc<BootNode>> {
        self.deployments.get(id)
    }

    pub(crate) fn has_address(&self, address: Ipv4Addr) -> bool {
        self.owner(Key::Address(address)).is_some()
    }

    /// Returns the interface that has a MAC address in a network, or why this member does not serve one.
    /// `own` are the addresses of this machine.
    pub(crate) fn lease(
        &self,
        hwaddr: [u8; 6],
        network: Network,
        own: &[LocalAddress],
    ) -> Result<(&BootNode, &BootInterface), &'static str> {
        let node = self.by_hwaddr(hwaddr).ok_or("no node has this MAC address")?;
        if !node.served {
            return Err("this member is not a candidate of the node");
        }
        let interfaces = node.interfaces.iter().filter(|interface| interface.hwaddrs.contains(&hwaddr));
        let usable = interfaces.filter(|interface| interface.address.is_none_or(|address| network.contains(address)));
        // A BMC may share the MAC address of its host.
        let best = usable.min_by_key(|it| (it.address.is_none(), !it.bootable, it.vlan.is_some()));
        let interface = best.ok_or("the request came from another network than that of its address")?;
        let Some(address) = interface.address else { return Ok((node, interface)) };
        let offered = interface.netmask.and_then(|netmask| Network::around(address, netmask)).unwrap_or(network);
        if !network.has_host(address) || !offered.has_host(address) {
            return Err("its address is that of the network, or its broadcast address");
        }
        if own.iter().any(|local| local.address == address) {
            return Err("its address is that of this member");
        }
        match self.owner(Key::Address(address)) {
            Some(owner) if !Arc::ptr_eq(owner, node) => Err("another node had its address first"),
            _ => Ok((node, interface)),
        }
    }

    /// Identifies the node that sent an HTTP request.
    pub(crate) fn identify(&self, client: BootClient) -> Option<&Arc<BootNode>> {
        let keys = client.hwaddr.map(Key::Hwaddr).into_iter().chain([Key::Address(client.address)]);
        let mut owners = keys.filter_map(|key| self.owner(key));
        owners.find(|node| node.interfaces.iter().any(|interface| interface.is_client(client)))
    }

    /// Describes an address that a node shares with another one.
    pub(crate) fn conflict(&self, node: &BootNode) -> Option<String> {
        node.interfaces.iter().flat_map(keys_of).filter(|key| !key.is_elsewhere(node)).find_map(|key| {
            let other = self.local_holders(key).find(|other| other.node != node.node)?;
            let address = match key {
                Key::Hwaddr(hwaddr) => hwaddr_text(hwaddr, ":"),
                Key::Address(address) => address.to_string(),
            };
            Some(format!("{} and {} both have {address}", node.node, other.node))
        })
    }

    /// Returns how many addresses belong to more than one node.
    pub(crate) fn conflicts(&self) -> usize {
        let is_shared = |key: Key| {
            let mut names = self.local_holders(key).map(|holder| &holder.node);
            names.next().is_some_and(|first| names.any(|other| other != first))
        };
        self.holders.keys().filter(|key| is_shared(**key)).count()
    }

    /// Returns the nodes that have a key on this member's networks.
    fn local_holders(&self, key: Key) -> impl Iterator<Item = &Arc<BootNode>> {
        self.holders.get(&key).into_iter().flatten().map(|(_, node)| node).filter(move |node| !key.is_elsewhere(node))
    }
}

pub(crate) fn hwaddr_text(hwaddr: [u8; 6], separator: &str) -> String {
    hwaddr.map(|byte| format!("{byte:02x}")).join(separator)
}
