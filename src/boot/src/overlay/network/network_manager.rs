//! Writes devices as connections of NetworkManager; see nm-settings-keyfile(5).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{Device, Dns, Kind, Nic};
use crate::overlay::builtin::RESOLVER_OPTIONS;

/// NetworkManager wants all 20 bytes of an IPoIB address, but compares only the GUID at its end.
const BEFORE_GUID: &str = "00:00:00:00:fe:80:00:00:00:00:00:00";

/// Returns the file of a device.
pub(super) fn connection(devices: &[Device<'_>], index: usize, dns: &Dns) -> String {
    let device = &devices[index];
    let mut lines = vec![format!("[connection]\nid=collective-{}\nautoconnect-priority=10", device.name)];
    let mut link = vec![if device.is_infiniband() {
        format!("\n[infiniband]\ntransport-mode={}", device.infiniband_mode())
    } else {
        "\n[ethernet]".to_owned()
    }];
    link.extend(device.mtu.map(|mtu| format!("mtu={mtu}")));
    match &device.kind {
        Kind::Ethernet(nic) | Kind::Port(nic, _) => {
            lines.push("type=ethernet".to_owned());
            match nic {
                Nic::Hwaddr(hwaddr) => link.push(format!("mac-address={hwaddr}")),
                Nic::Named(name) => lines.push(format!("interface-name={name}")),
            }
        }
        Kind::Infiniband(nic) => {
            lines.push("type=infiniband".to_owned());
            match nic {
                Nic::Hwaddr(guid) => link.push(format!("mac-address={BEFORE_GUID}:{guid}")),
                Nic::Named(name) => lines.push(format!("interface-name={name}")),
            }
        }
        Kind::Partition(key, base) => {
            lines.push("type=infiniband".to_owned());
            link.push(format!("p-key={key}"));
            link.push(match &devices[*base].kind {
                Kind::Infiniband(Nic::Hwaddr(guid)) => format!("mac-address={BEFORE_GUID}:{guid}"),
                Kind::Infiniband(Nic::Named(parent)) => format!("parent={parent}"),
                _ => format!("parent={}", devices[*base].name),
            });
        }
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
        lines.extend(ip_section(device, true, dns));
        lines.extend(ip_section(device, false, dns));
    }
    lines.join("\n") + "\n"
}

fn ip_section(device: &Device<'_>, is_ipv4: bool, dns: &Dns) -> Vec<String> {
    let mut lines = vec![if is_ipv4 { "\n[ipv4]" } else { "\n[ipv6]" }.to_owned()];
    if !device.has_ip_version(is_ipv4) {
        lines.push(format!("method={}", if is_ipv4 { "disabled" } else { "ignore" }));
        return lines;
    }
    lines.push(format!("method={}", if device.wants_dhcp(is_ipv4) { "auto" } else { "manual" }));
    let addresses = device.addresses(is_ipv4);
    lines.extend(addresses.iter().zip(1..).map(|(address, number)| format!("address{number}={address}")));
    lines.extend(device.gateway(is_ipv4).map(|gateway| format!("gateway={gateway}")));
    let on_link: IpAddr = if is_ipv4 { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    for (route, number) in device.routes(is_ipv4).zip(1..) {
        let metric = route.metric.map(|metric| format!(",{metric}")).unwrap_or_default();
        let gateway = route.gateway.unwrap_or(on_link);
        lines.push(format!("route{number}={}/{},{gateway}{metric}", route.destination, route.prefix));
    }
    // NetworkManager replaces /etc/resolv.conf with what its connections say.
    let servers = dns.servers.iter().filter(|server| server.is_ipv4() == is_ipv4);
    lines.push(format!("dns={}", servers.map(|server| format!("{server};")).collect::<String>()));
    if dns.servers.iter().any(|server| server.is_ipv4() == is_ipv4) {
        lines.push(format!("dns-options={};", RESOLVER_OPTIONS.join(";")));
    }
    if !dns.domains.is_empty() {
        lines.push(format!("dns-search={};", dns.domains.join(";")));
    }
    // Otherwise, one IP version is enough for `network-online.target`.
    if is_ipv4 || !addresses.is_empty() {
        lines.push("may-fail=false".to_owned());
    }
    lines
}
