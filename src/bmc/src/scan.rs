//! `bmc scan`: finds BMCs by probing each address of a network for Redfish and IPMI, and by SSDP. It has no
//! credentials, so it cannot send any.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use collective_types::subnet::Subnet;
use collective_types::url::UrlParts;
use serde_json::{Value, json};

use crate::{Answer, CommandError, IPMI_PORT, ipmi, redfish, usage};

/// How many addresses are probed at a time. More would overflow the kernel's neighbour table with unanswered entries.
const PARALLEL: usize = 64;
/// How long an address may stay silent before it counts as unused.
const SILENT_FOR: Duration = Duration::from_millis(600);
const HTTPS_PORT: u16 = 443;
const SSDP_GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 255, 255, 250), 1_900);
const SSDP_SERVICE: &str = "urn:dmtf-org:service:redfish-rest:1";
/// Devices delay their responses by up to the one second that the search allows.
const SSDP_WAIT: Duration = Duration::from_millis(1_300);
const SSDP_RESPONDERS_MAX: usize = 4_096;

/// The outcome of probing one address for one protocol.
#[derive(Debug, PartialEq)]
pub(crate) enum Probe {
    /// The details of the BMC, with the keys of the API's `Sighting`.
    Found(Value),
    Malformed,
    Nothing,
}

#[derive(Default)]
struct Results {
    machines: BTreeMap<Ipv4Addr, Value>,
    malformed: u64,
}

/// Scans, and returns `{"machines": [...], "malformed": N}`.
pub(crate) fn run(mut words: &[&str]) -> Result<Answer, CommandError> {
    let mut network = None;
    let mut local = Vec::new();
    while let [word, rest @ ..] = words {
        words = match (*word, rest) {
            ("--ssdp", [address, rest @ ..]) => {
                local.push(address.parse().map_err(|_| usage(&format!("{address} is not an IPv4 address")))?);
                rest
            }
            _ => {
                network = Some(word.parse::<Subnet>().map_err(|error| usage(&format!("{word}: {error}")))?);
                rest
            }
        };
    }
    let results = Mutex::<Results>::default();
    let mut announced = std::thread::scope(|scope| {
        let searches: Vec<_> = local.iter().map(|from| scope.spawn(|| search_ssdp(*from))).collect();
        let addresses = network.and_then(Subnet::ipv4_addresses).into_iter().flatten();
        probe_all(addresses.map(|address| SocketAddrV4::new(address, HTTPS_PORT)), &results);
        searches.into_iter().filter_map(|search| search.join().ok()).flatten().collect::<BTreeMap<_, _>>()
    });
    if let Some(network) = network {
        announced.retain(|address, port| network.contains((*address).into()) && *port != HTTPS_PORT);
    }
    probe_all(announced.into_iter().map(|(address, port)| SocketAddrV4::new(address, port)), &results);
    let Results { machines, malformed } = results.into_inner().unwrap_or_default();
    Ok((format!("{}\n", json!({ "machines": Vec::from_iter(machines.into_values()), "malformed": malformed })), 0))
}

fn probe_all(targets: impl Iterator<Item = SocketAddrV4> + Send, results: &Mutex<Results>) {
    let targets = Mutex::new(targets);
    let next = || targets.lock().ok()?.next();
    std::thread::scope(|scope| {
        for _ in 0..PARALLEL {
            scope.spawn(|| {
                while let Some(target) = next() {
                    let found = probe(target);
                    let Ok(mut results) = results.lock() else { return };
                    match found {
                        Probe::Found(machine) => drop(results.machines.insert(*target.ip(), machine)),
                        Probe::Malformed => results.malformed += 1,
                        Probe::Nothing => {}
                    }
                }
            });
        }
    });
}

/// Probes one address. Redfish has precedence, because it reveals more.
fn probe(target: SocketAddrV4) -> Probe {
    let until = Instant::now() + SILENT_FOR;
    let ping = ipmi::Ping::send(SocketAddrV4::new(*target.ip(), IPMI_PORT).into());
    let mut found = redfish::probe(target, SILENT_FOR);
    if !matches!(found, Probe::Found(_)) {
        match ping.map_or(Probe::Nothing, |ping| ping.receive(until)) {
            Probe::Nothing => {}
            other => found = other,
        }
    }
    if let Probe::Found(machine) = &mut found {
        machine["address"] = target.ip().to_string().into();
        if machine["kind"] == "redfish" && target.port() != HTTPS_PORT {
            machine["port"] = target.port().into();
        }
        let neighbours = std::fs::read_to_string("/proc/net/arp").unwrap_or_default();
        if let Some(mac) = neighbour(&neighbours, *target.ip()) {
            machine["hwaddr"] = mac.into();
        }
    }
    found
}

/// Returns the MAC address in a complete entry of the neighbour table. Behind proxy ARP, many addresses have the
/// router's, which identifies none of them.
pub(crate) fn neighbour(table: &str, address: Ipv4Addr) -> Option<&str> {
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    let complete = || rows.iter().filter(|row| row.len() > 3 && row[2] != "0x0");
    let mac = complete().find(|row| row[0].parse() == Ok(address))?[3];
    complete().all(|row| row[3] != mac || row[0].parse() == Ok(address)).then_some(mac)
}

/// Returns the senders that answer an SSDP search for Redfish, each with the port in its URL. The host in that URL is
/// ignored, so that no device can direct the scan elsewhere.
fn search_ssdp(from: Ipv4Addr) -> BTreeMap<Ipv4Addr, u16> {
    let mut found = BTreeMap::new();
    let search = format!(
        "M-SEARCH * HTTP/1.1\r\nHOST: {SSDP_GROUP}\r\nMAN: \"ssdp:discover\"\r\nMX: 1\r\nST: {SSDP_SERVICE}\r\n\r\n"
    );
    // Linux sends multicast through the interface that has the bound address.
    let Ok(socket) = UdpSocket::bind((from, 0)) else { return found };
    if socket.send_to(search.as_bytes(), SSDP_GROUP).is_err() {
        return found;
    }
    let until = Instant::now() + SSDP_WAIT;
    let mut buffer = [0; 1_500];
    while found.len() < SSDP_RESPONDERS_MAX
        && socket.set_read_timeout(Some(until.saturating_duration_since(Instant::now()))).is_ok()
        && let Ok((length, SocketAddr::V4(sender))) = socket.recv_from(&mut buffer)
    {
        found.extend(announced_port(&String::from_utf8_lossy(&buffer[..length])).map(|port| (*sender.ip(), port)));
    }
    found
}

/// Returns the port of the Redfish service in an SSDP response; none if it is about another service.
fn announced_port(response: &str) -> Option<u16> {
    let header = |name: &str| {
        let mut headers = response.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    if !header("ST")?.starts_with(SSDP_SERVICE) {
        return None;
    }
    let url = header("AL").or_else(|| header("LOCATION")).unwrap_or_default();
    Some(UrlParts::split(url).port.and_then(|port| port.parse().ok()).unwrap_or(HTTPS_PORT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mac_address_counts_only_if_one_address_has_it() {
        let table = "IP address HW type Flags HW address Mask Device\n\
            10.0.0.1 0x1 0x2 52:54:00:00:00:01 * eth0\n10.0.0.2 0x1 0x0 00:00:00:00:00:00 * eth0\n\
            10.0.0.3 0x1 0x2 52:54:00:00:00:fe * eth0\n10.0.0.4 0x1 0x2 52:54:00:00:00:fe * eth0\n";
        let found = [1, 2, 3, 5].map(|host| neighbour(table, Ipv4Addr::new(10, 0, 0, host)));
        assert_eq!(found, [Some("52:54:00:00:00:01"), None, None, None]);
    }

    #[test]
    fn ssdp_responses_give_the_port_of_redfish_services_only() {
        let response =
            |service: &str, url: &str| announced_port(&format!("HTTP/1.1 200 OK\r\nst: {service}\r\nAL: {url}\r\n"));
        assert_eq!(response("urn:dmtf-org:service:redfish-rest:1:6", "https://bmc:8443/redfish/v1/"), Some(8_443));
        assert_eq!(response(SSDP_SERVICE, "https://[fe80::1]/redfish/v1/"), Some(443));
        assert_eq!(response("upnp:rootdevice", "http://printer:80/"), None);
    }
}
