//! Writes devices as files for systemd-networkd; see systemd.network(5) and systemd.netdev(5).

use super::{Device, Dns, GUID_PROPERTY, Kind, Nic};

/// Returns the file that creates a virtual device; none for a NIC.
pub(super) fn netdev(device: &Device<'_>) -> Option<String> {
    let name = &device.name;
    match &device.kind {
        Kind::Bond(mode, nics) => {
            // The boot service knows the node by the address of its NIC.
            let hwaddr = match nics.first() {
                Some(Nic::Hwaddr(hwaddr)) => format!("MACAddress={hwaddr}\n"),
                _ => String::new(),
            };
            Some(format!("[NetDev]\nName={name}\nKind=bond\n{hwaddr}\n[Bond]\nMode={mode}\nMIIMonitorSec=100ms\n"))
        }
        Kind::Vlan(id, _) => Some(format!("[NetDev]\nName={name}\nKind=vlan\n\n[VLAN]\nId={id}\n")),
        Kind::Partition(key, _) => {
            let mode = device.infiniband_mode();
            Some(format!("[NetDev]\nName={name}\nKind=ipoib\n\n[IPoIB]\nPartitionKey={key:#06x}\nMode={mode}\n"))
        }
        Kind::Ethernet(_) | Kind::Infiniband(_) | Kind::Port(..) => None,
    }
}

/// Returns the file that configures a device.
pub(super) fn network(devices: &[Device<'_>], index: usize, dns: &Dns) -> String {
    let device = &devices[index];
    let mut lines = vec!["[Match]".to_owned(), match_line(device), "\n[Link]".to_owned()];
    lines.extend(device.mtu.map(|mtu| format!("MTUBytes={mtu}")));
    // A link-local address alone would make `network-online.target` too early for mounts.
    let has_addresses = device.has_ip_version(true) || device.has_ip_version(false);
    lines.push(format!("RequiredForOnline={}\n\n[Network]", if has_addresses { "routable" } else { "no" }));
    if let Kind::Port(_, bond) = device.kind {
        lines.push(format!("Bond={}", devices[bond].name));
    }
    for child in devices {
        match child.kind {
            Kind::Vlan(_, base) if base == index => lines.push(format!("VLAN={}", child.name)),
            Kind::Partition(_, base) if base == index => lines.push(format!("IPoIB={}", child.name)),
            _ => {}
        }
    }
    if has_addresses {
        lines.extend(address_lines(device, dns));
    }
    if matches!(device.kind, Kind::Infiniband(_)) {
        lines.push(format!("\n[IPoIB]\nMode={}", device.infiniband_mode()));
    }
    for route in device.routes(true).chain(device.routes(false)) {
        lines.push(format!("\n[Route]\nDestination={}/{}", route.destination, route.prefix));
        lines.push(route.gateway.map_or_else(|| "Scope=link".to_owned(), |gateway| format!("Gateway={gateway}")));
        lines.extend(route.metric.map(|metric| format!("Metric={metric}")));
    }
    lines.join("\n") + "\n"
}

fn match_line(device: &Device<'_>) -> String {
    match &device.kind {
        // Bonds and VLANs share the current address of their NIC, but have no permanent one.
        Kind::Ethernet(Nic::Hwaddr(hwaddr)) | Kind::Port(Nic::Hwaddr(hwaddr), _) => {
            format!("PermanentMACAddress={hwaddr}")
        }
        Kind::Infiniband(Nic::Hwaddr(guid)) => format!("Property={GUID_PROPERTY}={guid}"),
        Kind::Ethernet(Nic::Named(name)) | Kind::Port(Nic::Named(name), _) | Kind::Infiniband(Nic::Named(name)) => {
            format!("Name={name}")
        }
        Kind::Bond(..) | Kind::Vlan(..) | Kind::Partition(..) => format!("Name={}", device.name),
    }
}

fn address_lines(device: &Device<'_>, dns: &Dns) -> Vec<String> {
    let mut lines = Vec::new();
    match (device.wants_dhcp(true), device.wants_dhcp(false)) {
        (true, true) => lines.push("DHCP=yes".to_owned()),
        (true, false) => lines.push("DHCP=ipv4".to_owned()),
        (false, true) => lines.push("DHCP=ipv6".to_owned()),
        (false, false) => {}
    }
    for is_ipv4 in [true, false] {
        lines.extend(device.addresses(is_ipv4).iter().map(|address| format!("Address={address}")));
        lines.extend(device.gateway(is_ipv4).map(|gateway| format!("Gateway={gateway}")));
    }
    lines.extend(dns.servers.iter().map(|server| format!("DNS={server}")));
    if !dns.domains.is_empty() {
        lines.push(format!("Domains={}", dns.domains.join(" ")));
    }
    lines
}
