//! Turns the interfaces of a node into the devices that its OS configures, and says what it cannot express.
//!
//! The files are written for both systemd-networkd and NetworkManager. The image uses whichever it has.

mod network_manager;
mod networkd;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::IpAddr;

use collective_nodes::interfaces::links::Link;
use collective_nodes::interfaces::routes::Route;
use collective_nodes::interfaces::{Interface, IpSettings, Method, primary};
use collective_types::subnet::Subnet;

const NETWORKD: &str = "/etc/systemd/network/10-collective-";
/// NetworkManager ignores a connection that others may read, so the script that applies the overlay corrects the mode.
const NETWORK_MANAGER: &str = "/etc/NetworkManager/system-connections/collective-";
/// Without it, NetworkManager tries DHCP on each cabled port that has no connection, and the boot waits for that to fail.
const UNLISTED_PORTS: &str = "/etc/NetworkManager/conf.d/00-collective-ports.conf";
const UDEV_RULES: &str = "/etc/udev/rules.d/60-collective-infiniband.rules";
const MODULES: &str = "/etc/modules-load.d/collective-infiniband.conf";
/// The addresses that the node must have to count as running.
const ADDRESSES: &str = "/usr/libexec/collective/addresses";
/// The prefix lengths of addresses that have none. The boot network's is known only on the node.
const IPV4_PREFIX: u8 = 24;
const IPV6_PREFIX: u8 = 64;
/// Stands for the prefix length of the boot network, which the first stage has from DHCP.
pub(super) const BOOT_PREFIX: &str = "BOOT_PREFIX";
/// The longest name of a device in Linux.
const NAME_BYTES_MAX: usize = 15;
/// The length of a port GUID in the usual notation. The 20 bytes of an IPoIB address end with it.
const GUID_CHARS: usize = 23;
/// The udev property with the GUID of a port, which its partitions lack.
const GUID_PROPERTY: &str = "COLLECTIVE_GUID";

/// How a NIC is found.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Nic {
    /// By its MAC address, or by the GUID of an InfiniBand port.
    Hwaddr(String),
    Named(String),
}

/// One device that the OS configures.
#[derive(Debug)]
struct Device<'a> {
    /// The name of its files, and of the device itself if that is virtual.
    name: String,
    kind: Kind,
    /// The interfaces whose addresses it has; none if it only carries other devices.
    links: Vec<&'a Link>,
    mtu: Option<u16>,
    /// Whether its first interface is the one that the node boots from.
    is_boot: bool,
    /// Whether it uses the connected mode of InfiniBand.
    is_connected: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Kind {
    Ethernet(Nic),
    Infiniband(Nic),
    /// A NIC in the bond with this index.
    Port(Nic, usize),
    Bond(&'static str, Vec<Nic>),
    /// A VLAN on the device with this index.
    Vlan(u16, usize),
    /// An InfiniBand partition on the port with this index.
    Partition(u16, usize),
}

/// The settings of the resolver.
#[derive(Debug, Default)]
pub(crate) struct Dns {
    pub(crate) servers: Vec<IpAddr>,
    pub(crate) domains: Vec<String>,
}

/// The devices of a node.
#[derive(Debug)]
pub(crate) struct Plan<'a> {
    devices: Vec<Device<'a>>,
    boot_nic: Option<Nic>,
    /// The settings that do not reach the node, each with the reason.
    pub(crate) problems: Vec<String>,
}

/// Returns whether a path is that of a file which takes effect only at boot.
pub(crate) fn is_generated(path: &str) -> bool {
    path.starts_with(NETWORKD)
        || path.starts_with(NETWORK_MANAGER)
        || [UNLISTED_PORTS, UDEV_RULES, MODULES, ADDRESSES].contains(&path)
}

impl<'a> Plan<'a> {
    pub(crate) fn new(links: &'a [Link], boot_hwaddr: Option<&str>) -> Self {
        let boot_nic = boot_hwaddr.map(|hwaddr| Nic::Hwaddr(hwaddr.to_owned()));
        let mut plan = Self { devices: Vec::new(), boot_nic, problems: Vec::new() };
        let main = plan.main_link(links);
        let mut configured = Vec::new();
        for link in links.iter().filter(|link| !link.interface.is_bmc()) {
            if plan.is_configured(link, main.is_some()) {
                configured.push(link);
            } else {
                plan.report_unconfigured(link);
            }
        }
        // A VLAN, a partition and a second address need the device that carries them.
        configured.sort_by_key(|link| (is_child(link), refers_to_another(link, links), Some(*link) != main));
        for link in configured {
            plan.add(link, Some(link) == main);
        }
        plan.add_bond_ports();
        plan.report_competing_gateways();
        plan
    }

    /// Returns the texts of the files by their paths.
    pub(crate) fn files(&self, dns: &Dns) -> BTreeMap<String, String> {
        let mut files = BTreeMap::new();
        for (index, device) in self.devices.iter().enumerate() {
            let name = &device.name;
            files.insert(format!("{NETWORKD}{name}.network"), networkd::network(&self.devices, index, dns));
            files.extend(networkd::netdev(device).map(|text| (format!("{NETWORKD}{name}.netdev"), text)));
            let connection = network_manager::connection(&self.devices, index, dns);
            files.insert(format!("{NETWORK_MANAGER}{name}.nmconnection"), connection);
        }
        files.insert(UNLISTED_PORTS.to_owned(), "[main]\nno-auto-default=*\n".to_owned());
        if self.devices.iter().any(|device| matches!(device.kind, Kind::Infiniband(_))) {
            files.insert(UDEV_RULES.to_owned(), self.udev_rules());
            files.insert(MODULES.to_owned(), "ib_ipoib\n".to_owned());
        }
        let settings = self.devices.iter().flat_map(|device| &device.links).flat_map(|link| ip_settings(link));
        let addresses = settings.filter_map(IpSettings::static_address).map(|address| format!("{address}\n"));
        files.insert(ADDRESSES.to_owned(), addresses.collect());
        files
    }

    /// Returns the kernel modules that the devices need, beside the drivers of their NICs.
    pub(crate) fn modules(&self) -> impl Iterator<Item = &'static str> {
        self.devices.iter().filter_map(|device| match device.kind {
            Kind::Infiniband(_) => Some("ib_ipoib"),
            Kind::Bond(..) => Some("bonding"),
            Kind::Vlan(..) => Some("8021q"),
            Kind::Ethernet(_) | Kind::Port(..) | Kind::Partition(..) => None,
        })
    }

    /// Returns the MAC addresses of the Ethernet NICs that carry an interface; none unless it finds all of them that
    /// way.
    pub(crate) fn hwaddrs_of(&self, link: &Link) -> Option<Vec<String>> {
        let mut device = self.devices.iter().find(|device| device.links.contains(&link))?;
        while let Kind::Vlan(_, base) = device.kind {
            device = &self.devices[base];
        }
        let nics = match &device.kind {
            Kind::Ethernet(nic) => std::slice::from_ref(nic),
            Kind::Bond(_, nics) => nics,
            _ => return None,
        };
        nics.iter().map(|nic| if let Nic::Hwaddr(hwaddr) = nic { Some(hwaddr.clone()) } else { None }).collect()
    }

    fn has_boot_nic(&self, interface: &Interface) -> bool {
        matches!(&self.boot_nic, Some(Nic::Hwaddr(hwaddr)) if interface.hwaddrs.contains(hwaddr))
    }

    /// Returns the interface that gets the boot NIC if it names no NIC itself.
    fn main_link(&self, links: &'a [Link]) -> Option<&'a Link> {
        let interfaces: Vec<_> = links.iter().map(|link| link.interface.clone()).collect();
        let main = &links[primary(&interfaces)?];
        // A name that merely sorts first must not take the NIC of another interface.
        if !main.interface.name.is_empty() && main.interface.hwaddrs.is_empty() {
            let mut owners = links.iter().filter(|link| self.has_boot_nic(&link.interface));
            return owners.find(|link| link.interface.has_address() && !is_child(link)).or(Some(main));
        }
        Some(main)
    }

    fn is_configured(&self, link: &Link, has_main: bool) -> bool {
        let interface = &link.interface;
        let asks_for_dhcp = ip_settings(link).iter().any(|settings| settings.method == Method::Dhcp);
        // A node without any address has got one from another DHCP server.
        let has_booted_by_dhcp = !has_main && (self.has_boot_nic(interface) || interface.name.is_empty());
        let is_used = interface.has_address() || interface.bond_mode.is_some() || asks_for_dhcp || has_booted_by_dhcp;
        interface.port_of.is_none() && is_used
    }

    fn report(&mut self, link: &Link, last: &str, why: &str) {
        self.problems.push(format!("{}: {why}", link.interface.attribute(last)));
    }

    fn report_unconfigured(&mut self, link: &Link) {
        let interface = &link.interface;
        for (last, is_set) in [
            ("mtu", interface.mtu.is_some()),
            ("vlan_id", is_child(link)),
            ("ipv4_gateway", interface.ipv4.gateway.is_some()),
            ("ipv6_gateway", interface.ipv6.gateway.is_some()),
            ("routes", !link.routes.is_empty()),
            ("hostname", !interface.hostnames.is_empty()),
        ] {
            if is_set {
                self.report(link, last, "it has no effect, because this interface has no address");
            }
        }
    }

    fn add(&mut self, link: &'a Link, is_main: bool) {
        let interface = &link.interface;
        let Some(base) = self.base_device(link, is_main) else {
            // `net.ipv4_method=dhcp` of a group needs no NIC of its own.
            if interface.has_address() {
                self.report(link, "hwaddr", "the interface is not configured, because nothing names its NIC");
            }
            return;
        };
        if interface.bond_mode.is_some() && !matches!(self.devices[base].kind, Kind::Bond(..)) {
            self.report(link, "team_mode", "it has no effect, because a bond needs Ethernet NICs of its own");
        }
        let is_connected = link.infiniband.is_some_and(|settings| settings.is_connected);
        let child = match (link.infiniband.and_then(|settings| settings.partition), interface.vlan) {
            (Some(key), _) => Some(self.child_device(format!("pkey{key:04x}"), Kind::Partition(key, base), base)),
            (None, Some(id)) => {
                // A VLAN cannot have a larger MTU than its device.
                self.devices[base].mtu = self.devices[base].mtu.max(interface.mtu);
                Some(self.child_device(format!("vlan{id}"), Kind::Vlan(id, base), base))
            }
            (None, None) => None,
        };
        let is_boot =
            self.has_boot_nic(interface) || (is_main && (self.boot_nic.is_none() || interface.hwaddrs.is_empty()));
        let device = &mut self.devices[child.unwrap_or(base)];
        device.mtu = device.mtu.max(interface.mtu);
        device.is_connected |= is_connected;
        device.is_boot |= is_boot && device.links.is_empty();
        device.links.push(link);
        self.report_unusable_routes(link, child.unwrap_or(base));
    }

    /// Returns the index of the NIC or bond of an interface, and adds it if it is new.
    fn base_device(&mut self, link: &Link, is_main: bool) -> Option<usize> {
        let interface = &link.interface;
        let is_named = |device: &Device<'_>| {
            interface.devices == [device.name.as_str()] && device.is_infiniband() == link.infiniband.is_some()
        };
        if let Some(named) = self.devices.iter().position(is_named) {
            return Some(named);
        }
        let kind =
            if link.infiniband.is_some() { self.infiniband_port(link) } else { self.ethernet_nic(link, is_main) };
        let Some(kind) = kind else {
            // Without NICs of its own, a VLAN or partition is on the first device of its type, which for Ethernet is
            // the main one.
            let first = self.devices.iter().position(|device| device.is_infiniband() == link.infiniband.is_some());
            return if is_child(link) { first } else { None };
        };
        if let Some(same) = self.devices.iter().position(|device| has_same_nics(&device.kind, &kind)) {
            return Some(same);
        }
        let is_usable = !interface.name.is_empty() && interface.name.len() <= NAME_BYTES_MAX && !is_child(link);
        let fallback = format!("{}{}", if matches!(kind, Kind::Bond(..)) { "bond" } else { "nic" }, self.devices.len());
        Some(self.push(if is_usable { interface.name.clone() } else { fallback }, kind))
    }

    fn ethernet_nic(&mut self, link: &Link, is_main: bool) -> Option<Kind> {
        let interface = &link.interface;
        let mut nics: Vec<_> = interface.ethernet_addresses().cloned().map(Nic::Hwaddr).collect();
        if nics.is_empty() {
            nics.extend(interface.devices.iter().cloned().map(Nic::Named));
        }
        Some(match (interface.bond_mode.as_deref().map(bond_mode), self.boot_nic.clone()) {
            (Some(mode), _) if !nics.is_empty() => Kind::Bond(mode, nics),
            // Among several unbonded ports, use the boot NIC, which is known to be connected.
            (_, Some(boot_nic)) if nics.contains(&boot_nic) || (nics.is_empty() && is_main) => Kind::Ethernet(boot_nic),
            _ if !nics.is_empty() => Kind::Ethernet(nics.swap_remove(0)),
            _ if interface.vlan.is_some() || interface.name.is_empty() => return None,
            _ => Kind::Ethernet(self.nic_by_own_name(link)),
        })
    }

    fn infiniband_port(&mut self, link: &Link) -> Option<Kind> {
        let interface = &link.interface;
        let guid = interface.hwaddrs.iter().find_map(|hwaddr| hwaddr.get(hwaddr.len().checked_sub(GUID_CHARS)?..));
        if guid.is_none() && !interface.hwaddrs.is_empty() {
            self.report(link, "hwaddr", "it is not the GUID of an InfiniBand port");
        }
        let has_port = self.devices.iter().any(Device::is_infiniband);
        // `net.ib1.8001` is on ib1.
        let own_name = interface.name.split('.').next().unwrap_or_default();
        Some(Kind::Infiniband(match (guid, interface.devices.first()) {
            (Some(guid), _) => Nic::Hwaddr(guid.to_owned()),
            (None, Some(device)) => Nic::Named(device.clone()),
            _ if is_kernel_name(own_name) => Nic::Named(own_name.to_owned()),
            _ if is_child(link) && has_port => return None,
            _ if own_name.starts_with("ib") && !is_child(link) => Nic::Named(own_name.to_owned()),
            _ => {
                self.report(link, "hwaddr", "it is not set, so the interface is configured on the first port, ib0");
                Nic::Named("ib0".to_owned())
            }
        }))
    }

    fn nic_by_own_name(&mut self, link: &Link) -> Nic {
        let name = &link.interface.name;
        // The kernel, systemd and biosdevname all number their devices.
        let is_device_name = ["eth", "en", "em", "p", "usb", "wl"].iter().any(|start| name.starts_with(start))
            && name.contains(|letter: char| letter.is_ascii_digit());
        if !is_device_name {
            self.report(link, "hwaddr", &format!("it is not set, so the node must have a device named {name}"));
        }
        Nic::Named(name.clone())
    }

    /// Returns the index of a VLAN or partition, and adds it if it is new.
    fn child_device(&mut self, name: String, kind: Kind, base: usize) -> usize {
        if let Some(same) = self.devices.iter().position(|device| device.kind == kind) {
            return same;
        }
        let is_taken = self.devices.iter().any(|device| device.name == name);
        self.push(if is_taken { format!("{name}-{base}") } else { name }, kind)
    }

    fn push(&mut self, mut name: String, kind: Kind) -> usize {
        // An interface may be named like the fallback of another, and their files must not replace each other.
        while self.devices.iter().any(|device| device.name == name) {
            name.push('x');
        }
        self.devices.push(Device { name, kind, links: Vec::new(), mtu: None, is_boot: false, is_connected: false });
        self.devices.len() - 1
    }

    fn add_bond_ports(&mut self) {
        for bond in 0..self.devices.len() {
            let Kind::Bond(_, nics) = &self.devices[bond].kind else { continue };
            for (number, nic) in nics.clone().into_iter().enumerate() {
                let port = self.push(format!("{}-port{number}", self.devices[bond].name), Kind::Port(nic, bond));
                self.devices[port].mtu = self.devices[bond].mtu;
            }
        }
    }

    fn report_unusable_routes(&mut self, link: &Link, index: usize) {
        for (last, settings) in [("ipv4_gateway", link.interface.ipv4), ("ipv6_gateway", link.interface.ipv6)] {
            let Some(gateway) = settings.gateway else { continue };
            if settings.static_address().is_none() {
                self.report(link, last, "it has no effect without a static address");
            } else if !self.devices[index].may_reach(gateway) {
                self.report(link, last, "it is outside the network of the interface");
            }
        }
        for route in &link.routes {
            if !self.devices[index].has_ip_version(route.destination.is_ipv4()) {
                self.report(link, "routes", "a route has no effect without an address of its IP version");
            } else if route.gateway.is_some_and(|gateway| !self.devices[index].may_reach(gateway)) {
                self.report(link, "routes", "the gateway of a route is outside the network of the interface");
            }
        }
    }

    fn report_competing_gateways(&mut self) {
        let links = self.devices.iter().flat_map(|device| &device.links);
        let mut with_gateway =
            links.filter(|it| it.interface.ipv4.gateway.and(it.interface.ipv4.static_address()).is_some());
        let Some((first, second)) = with_gateway.next().zip(with_gateway.next()) else { return };
        let why = format!(
            "it competes with {}; to rank them, replace one with the route `default via GATEWAY metric 200`",
            first.interface.attribute("ipv4_gateway")
        );
        self.problems.push(format!("{}: {why}", second.interface.attribute("ipv4_gateway")));
    }

    /// The RHEL family and Ubuntu rename ib0 after its PCI slot, and systemd-networkd cannot match a part of an
    /// address.
    fn udev_rules(&self) -> String {
        let port = r#"SUBSYSTEM=="net", ACTION!="remove", ATTR{type}=="32", TEST!="parent""#;
        let mut rules = String::new();
        for device in &self.devices {
            match &device.kind {
                Kind::Infiniband(Nic::Hwaddr(guid)) => {
                    rules += &format!("{port}, ATTR{{address}}==\"*{guid}\", ENV{{{GUID_PROPERTY}}}=\"{guid}\"\n");
                }
                Kind::Infiniband(Nic::Named(name)) if is_kernel_name(name) => {
                    rules += &format!("{port}, KERNEL==\"{name}\", NAME=\"{name}\"\n");
                }
                _ => {}
            }
        }
        rules
    }
}

fn ip_settings(link: &Link) -> [&IpSettings; 2] {
    [&link.interface.ipv4, &link.interface.ipv6]
}

/// Returns whether an interface is a VLAN or a partition.
fn is_child(link: &Link) -> bool {
    link.interface.vlan.is_some() || link.infiniband.is_some_and(|settings| settings.partition.is_some())
}

/// Returns whether an interface names another one, which has an address, as its device.
fn refers_to_another(link: &Link, links: &[Link]) -> bool {
    let mut others = links.iter().map(|other| &other.interface).filter(|other| other.name != link.interface.name);
    others.any(|other| other.has_address() && link.interface.devices == [other.name.as_str()])
}

/// Returns whether the kernel itself gives an InfiniBand port such a name.
fn is_kernel_name(name: &str) -> bool {
    name.strip_prefix("ib").is_some_and(|number| number.parse::<u8>().is_ok())
}

fn has_same_nics(known: &Kind, new: &Kind) -> bool {
    match (known, new) {
        (Kind::Bond(_, ports), Kind::Ethernet(nic)) => ports.contains(nic),
        _ => known == new,
    }
}

/// Returns the kernel's name for a value of `net.team_mode`.
fn bond_mode(team_mode: &str) -> &'static str {
    match team_mode {
        "lacp" => "802.3ad",
        "loadbalance" => "balance-xor",
        "roundrobin" => "balance-rr",
        _ => "active-backup",
    }
}

impl Device<'_> {
    const fn is_infiniband(&self) -> bool {
        matches!(self.kind, Kind::Infiniband(_) | Kind::Partition(..))
    }

    const fn infiniband_mode(&self) -> &'static str {
        if self.is_connected { "connected" } else { "datagram" }
    }

    fn settings(&self, is_ipv4: bool) -> impl Iterator<Item = &IpSettings> {
        self.links.iter().map(move |link| if is_ipv4 { &link.interface.ipv4 } else { &link.interface.ipv6 })
    }

    /// Returns the static addresses of one IP version, with their prefix lengths.
    fn addresses(&self, is_ipv4: bool) -> Vec<String> {
        let mut found = Vec::new();
        for (index, settings) in self.settings(is_ipv4).enumerate() {
            let Some(address) = settings.static_address() else { continue };
            found.push(match settings.prefix {
                Some(prefix) => format!("{address}/{prefix}"),
                None if !is_ipv4 => format!("{address}/{IPV6_PREFIX}"),
                None if self.is_boot && index == 0 => format!("{address}/{BOOT_PREFIX}"),
                None => format!("{address}/{IPV4_PREFIX}"),
            });
        }
        found
    }

    fn gateway(&self, is_ipv4: bool) -> Option<IpAddr> {
        self.settings(is_ipv4).filter(|it| it.static_address().is_some()).find_map(|settings| settings.gateway)
    }

    fn routes(&self, is_ipv4: bool) -> impl Iterator<Item = &Route> {
        let routes = self.links.iter().flat_map(|link| &link.routes);
        routes.filter(move |route| route.destination.is_ipv4() == is_ipv4 && self.has_ip_version(is_ipv4))
    }

    fn wants_dhcp(&self, is_ipv4: bool) -> bool {
        let has_booted_by_dhcp = self.is_boot
            && self
                .links
                .first()
                .is_some_and(|it| it.interface.ipv4.method == Method::Static && !it.interface.has_address());
        (is_ipv4 && has_booted_by_dhcp) || self.settings(is_ipv4).any(|settings| settings.method == Method::Dhcp)
    }

    fn has_ip_version(&self, is_ipv4: bool) -> bool {
        self.wants_dhcp(is_ipv4) || !self.addresses(is_ipv4).is_empty()
    }

    /// Returns false if a gateway is known to be in none of its networks.
    fn may_reach(&self, gateway: IpAddr) -> bool {
        let is_link_local = matches!(gateway, IpAddr::V6(address) if address.is_unicast_link_local());
        // An address with the prefix length of the boot network does not parse.
        let may_contain =
            |address: &String| address.parse::<Subnet>().ok().is_none_or(|network| network.contains(gateway));
        is_link_local || self.wants_dhcp(gateway.is_ipv4()) || self.addresses(gateway.is_ipv4()).iter().any(may_contain)
    }
}
