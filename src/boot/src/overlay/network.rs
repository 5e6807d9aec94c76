//! Writes the interfaces of a node as files for systemd-networkd and for NetworkManager. The image uses whichever it has.

use std::collections::BTreeMap;

use collective_nodes::interfaces::{Interface, IpSettings, Method, primary};

const NETWORKD: &str = "/etc/systemd/network/10-collective-";
/// NetworkManager ignores a connection that others may read, so the script that applies the overlay corrects the mode.
const NETWORK_MANAGER: &str = "/etc/NetworkManager/system-connections/collective-";
/// The prefix lengths of addresses that have none. The boot network's is known only on the node.
const IPV4_PREFIX: u8 = 24;
const IPV6_PREFIX: u8 = 64;
/// Stands for the prefix length of the boot network, which the first stage has from DHCP.
pub(super) const BOOT_PREFIX: &str = "BOOT_PREFIX";
/// The longest name of a device in Linux.
const NAME_BYTES_MAX: usize = 15;

/// How a NIC is found.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Nic {
    Hwaddr(String),
    Named(String),
}

/// One device that the OS configures.
#[derive(Debug)]
struct Device<'a> {
    /// The name of its files, and of the device itself if that is virtual.
    name: String,
    kind: Kind,
    /// Its addresses; none if it only carries others.
    interface: Option<&'a Interface>,
    mtu: Option<u16>,
    is_boot: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Kind {
    Ethernet(Nic),
    Infiniband(String),
    /// A NIC in the bond with this index.
    Port(Nic, usize),
    Bond(&'static str, Vec<Nic>),
    /// A VLAN on the device with this index.
    Vlan(u16, usize),
}

/// Returns whether a path is that of one of these files.
pub(super) fn is_generated(path: &str) -> bool {
    path.starts_with(NETWORKD) || path.starts_with(NETWORK_MANAGER)
}

/// Returns the texts of the files by their paths.
pub(crate) fn files(
    interfaces: &[Interface],
    boot_hwaddr: Option<&str>,
    name_servers: &[&str],
) -> BTreeMap<String, String> {
    let devices = devices(interfaces, boot_hwaddr);
    let mut files = BTreeMap::new();
    for (index, device) in devices.iter().enumerate() {
        let name = &device.name;
        files.insert(format!("{NETWORKD}{name}.network"), networkd_network(&devices, index, name_servers));
        files.extend(networkd_device(device).map(|text| (format!("{NETWORKD}{name}.netdev"), text)));
        files.insert(format!("{NETWORK_MANAGER}{name}.nmconnection"), connection(&devices, index, name_servers));
    }
    files
}

fn devices<'a>(interfaces: &'a [Interface], boot_hwaddr: Option<&str>) -> Vec<Device<'a>> {
    let has_boot_nic =
        |interface: &Interface| interface.hwaddrs.iter().any(|hwaddr| Some(hwaddr.as_str()) == boot_hwaddr);
    let main = primary(interfaces).map(|index| &interfaces[index]);
    let is_configured = |it: &&Interface| {
        let wants_dhcp = it.ipv4.method == Method::Dhcp || (main.is_none() && (has_boot_nic(it) || it.name.is_empty()));
        !it.is_bmc() && it.port_of.is_none() && (it.has_address() || it.bond_mode.is_some() || wants_dhcp)
    };
    let mut configured: Vec<_> = interfaces.iter().filter(is_configured).collect();
    // A VLAN needs the device that carries it.
    configured.sort_by_key(|interface| (interface.vlan.is_some(), Some(*interface) != main));
    let mut devices = Vec::new();
    for interface in configured {
        let is_main = Some(interface) == main;
        let Some(base) = base_device(&mut devices, interface, boot_hwaddr, is_main) else { continue };
        let is_boot = has_boot_nic(interface) || (is_main && (boot_hwaddr.is_none() || interface.hwaddrs.is_empty()));
        // A VLAN cannot have a larger MTU than its device.
        devices[base].mtu = devices[base].mtu.max(interface.mtu);
        if let Some(id) = interface.vlan {
            let name = if devices.iter().any(|it| it.name == format!("vlan{id}")) {
                format!("vlan{id}-{base}")
            } else {
                format!("vlan{id}")
            };
            devices.push(Device {
                name,
                kind: Kind::Vlan(id, base),
                interface: Some(interface),
                mtu: interface.mtu,
                is_boot,
            });
        } else if devices[base].interface.is_none() {
            devices[base].interface = Some(interface);
            devices[base].is_boot = is_boot;
        }
    }
    for bond in 0..devices.len() {
        let Kind::Bond(_, nics) = &devices[bond].kind else { continue };
        for (number, nic) in nics.clone().into_iter().enumerate() {
            let name = format!("{}-port{number}", devices[bond].name);
            devices.push(Device {
                name,
                kind: Kind::Port(nic, bond),
                interface: None,
                mtu: devices[bond].mtu,
                is_boot: false,
            });
        }
    }
    devices
}

/// Returns the index of the NIC or bond of an interface, and adds it if it is new.
fn base_device(
    devices: &mut Vec<Device<'_>>,
    interface: &Interface,
    boot_hwaddr: Option<&str>,
    is_main: bool,
) -> Option<usize> {
    if let Some(named) = devices.iter().position(|device| interface.devices == [device.name.as_str()]) {
        return Some(named);
    }
    let mut nics: Vec<_> = interface.ethernet_addresses().cloned().map(Nic::Hwaddr).collect();
    if nics.is_empty() {
        nics.extend(interface.devices.iter().cloned().map(Nic::Named));
    }
    let boot_nic = boot_hwaddr.map(|hwaddr| Nic::Hwaddr(hwaddr.to_owned()));
    let kind = match (interface.bond_mode.as_deref().map(bond_mode), boot_nic) {
        _ if interface.is_infiniband() => {
            Kind::Infiniband(interface.devices.first().unwrap_or(&interface.name).clone())
        }
        (Some(mode), _) if !nics.is_empty() => Kind::Bond(mode, nics),
        // Of several ports without a bond, the one that the node boots from has the cable.
        (_, Some(boot_nic)) if nics.contains(&boot_nic) || (nics.is_empty() && is_main) => Kind::Ethernet(boot_nic),
        _ if !nics.is_empty() => Kind::Ethernet(nics.swap_remove(0)),
        // Without NICs of its own, a VLAN is on the main interface, which comes first.
        _ if interface.vlan.is_some() => return (!devices.is_empty()).then_some(0),
        _ if interface.name.is_empty() => return None,
        _ => Kind::Ethernet(Nic::Named(interface.name.clone())),
    };
    if let Some(same) = devices.iter().position(|device| has_same_nics(&device.kind, &kind)) {
        return Some(same);
    }
    let is_usable = !interface.name.is_empty() && interface.name.len() <= NAME_BYTES_MAX && interface.vlan.is_none();
    let fallback = format!("{}{}", if matches!(kind, Kind::Bond(..)) { "bond" } else { "nic" }, devices.len());
    let name = if is_usable { interface.name.clone() } else { fallback };
    devices.push(Device { name, kind, interface: None, mtu: None, is_boot: false });
    Some(devices.len() - 1)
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
    /// Returns the address with its prefix length.
    fn address(&self, settings: &IpSettings) -> Option<String> {
        let address = settings.static_address()?;
        Some(match settings.prefix {
            Some(prefix) => format!("{address}/{prefix}"),
            None if address.is_ipv6() => format!("{address}/{IPV6_PREFIX}"),
            None if self.is_boot => format!("{address}/{BOOT_PREFIX}"),
            None => format!("{address}/{IPV4_PREFIX}"),
        })
    }

    fn wants_dhcp(&self) -> bool {
        self.interface.is_some_and(|it| {
            it.ipv4.method == Method::Dhcp || (it.ipv4.method == Method::Static && !it.has_address() && self.is_boot)
        })
    }
}

fn networkd_device(device: &Device<'_>) -> Option<String> {
    let name = &device.name;
    match &device.kind {
        Kind::Bond(mode, nics) => {
            // The boot service knows the node by the address of its NIC.
            let hwaddr = if let Some(Nic::Hwaddr(hwaddr)) = nics.first() {
                format!("MACAddress={hwaddr}\n")
            } else {
                String::new()
            };
            Some(format!("[NetDev]\nName={name}\nKind=bond\n{hwaddr}\n[Bond]\nMode={mode}\nMIIMonitorSec=100ms\n"))
        }
        Kind::Vlan(id, _) => Some(format!("[NetDev]\nName={name}\nKind=vlan\n\n[VLAN]\nId={id}\n")),
        Kind::Ethernet(_) | Kind::Infiniband(_) | Kind::Port(..) => None,
    }
}

fn networkd_network(devices: &[Device<'_>], index: usize, name_servers: &[&str]) -> String {
    let device = &devices[index];
    let matching = match &device.kind {
        // Bonds and VLANs share the current address of their NIC, but have no permanent one.
        Kind::Ethernet(Nic::Hwaddr(hwaddr)) | Kind::Port(Nic::Hwaddr(hwaddr), _) => {
            format!("PermanentMACAddress={hwaddr}")
        }
        Kind::Ethernet(Nic::Named(name)) | Kind::Port(Nic::Named(name), _) | Kind::Infiniband(name) => {
            format!("Name={name}")
        }
        Kind::Bond(..) | Kind::Vlan(..) => format!("Name={}", device.name),
    };
    let mut lines = vec!["[Match]".to_owned(), matching, "\n[Link]".to_owned()];
    lines.extend(device.mtu.map(|mtu| format!("MTUBytes={mtu}")));
    // A NIC without a cable must not delay the services that wait for the network.
    lines.push(format!("RequiredForOnline={}\n\n[Network]", if device.is_boot { "yes" } else { "no" }));
    if let Kind::Port(_, bond) = device.kind {
        lines.push(format!("Bond={}", devices[bond].name));
    }
    let vlans = devices.iter().filter(|other| matches!(other.kind, Kind::Vlan(_, base) if base == index));
    lines.extend(vlans.map(|vlan| format!("VLAN={}", vlan.name)));
    if let Some(interface) = device.interface {
        match (device.wants_dhcp(), interface.ipv6.method == Method::Dhcp) {
            (true, true) => lines.push("DHCP=yes".to_owned()),
            (true, false) => lines.push("DHCP=ipv4".to_owned()),
            (false, true) => lines.push("DHCP=ipv6".to_owned()),
            (false, false) => {}
        }
        for settings in [&interface.ipv4, &interface.ipv6] {
            if let Some(address) = device.address(settings) {
                lines.push(format!("Address={address}"));
                lines.extend(settings.gateway.map(|gateway| format!("Gateway={gateway}")));
            }
        }
        lines.extend(name_servers.iter().map(|server| format!("DNS={server}")));
    }
    lines.join("\n") + "\n"
}

fn connection(devices: &[Device<'_>], index: usize, name_servers: &[&str]) -> String {
    let device = &devices[index];
    let mut lines = vec![format!("[connection]\nid=collective-{}\nautoconnect-priority=10", device.name)];
    let mut link = vec![
        if matches!(device.kind, Kind::Infiniband(_)) {
            "\n[infiniband]\ntransport-mode=datagram"
        } else {
            "\n[ethernet]"
        }
        .to_owned(),
    ];
    link.extend(device.mtu.map(|mtu| format!("mtu={mtu}")));
    match &device.kind {
        Kind::Ethernet(nic) | Kind::Port(nic, _) => {
            lines.push("type=ethernet".to_owned());
            match nic {
                Nic::Hwaddr(hwaddr) => link.push(format!("mac-address={hwaddr}")),
                Nic::Named(name) => lines.push(format!("interface-name={name}")),
            }
        }
        Kind::Infiniband(name) => lines.push(format!("type=infiniband\ninterface-name={name}")),
        Kind::Bond(mode, _) => {
            lines.push(format!("type=bond\ninterface-name={}", device.name));
            link.push(format!("\n[bond]\nmode={mode}\nmiimon=100"));
        }
        Kind::Vlan(id, base) => {
            lines.push(format!("type=vlan\ninterface-name={}", device.name));
            match &devices[*base].kind {
                // The MAC address of a VLAN connection selects its parent.
                Kind::Ethernet(Nic::Hwaddr(hwaddr)) => link.push(format!("mac-address={hwaddr}\n\n[vlan]\nid={id}")),
                Kind::Ethernet(Nic::Named(parent)) => link.push(format!("\n[vlan]\nid={id}\nparent={parent}")),
                _ => link.push(format!("\n[vlan]\nid={id}\nparent={}", devices[*base].name)),
            }
        }
    }
    if let Kind::Port(_, bond) = device.kind {
        lines.push(format!("slave-type=bond\nmaster={}", devices[bond].name));
        lines.extend(link);
    } else {
        lines.extend(link);
        lines.extend(connection_addresses(device, name_servers));
    }
    lines.join("\n") + "\n"
}

fn connection_addresses(device: &Device<'_>, name_servers: &[&str]) -> Vec<String> {
    let none = Interface::default();
    let interface = device.interface.unwrap_or(&none);
    let mut lines = Vec::new();
    for (section, settings, wants_dhcp, unused) in [
        ("ipv4", &interface.ipv4, device.wants_dhcp(), "disabled"),
        ("ipv6", &interface.ipv6, interface.ipv6.method == Method::Dhcp, "ignore"),
    ] {
        lines.push(format!("\n[{section}]"));
        let Some(address) = device.address(settings) else {
            lines.push(format!("method={}", if wants_dhcp { "auto" } else { unused }));
            continue;
        };
        lines.push(format!("method=manual\naddress1={address}"));
        lines.extend(settings.gateway.map(|gateway| format!("gateway={gateway}")));
        let servers = name_servers.iter().filter(|server| server.contains(':') == (section == "ipv6"));
        lines.push(format!("dns={}", servers.map(|server| format!("{server};")).collect::<String>()));
    }
    lines
}
