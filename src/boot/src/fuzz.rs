//! Entry points for the fuzz targets in `tests/fuzz`. Each parses one packet, request or node, and must not panic.

use std::net::Ipv4Addr;
use std::sync::LazyLock;

use collective_api::{BootInterface, BootNode, Profiles};
use collective_nodes::{identity, interfaces};
use collective_types::name::{MemberName, NodeName};

use crate::dhcp::{self, Link};
use crate::dns::records::Records;
use crate::dns::{Client, Decision, Transport, decide, fast_path};
use crate::hosts::hosts;
use crate::http::{nodes, reports, wire};
use crate::overlay::network::{Dns, Plan};

/// Parses a DHCP packet, and answers it as a server and as a proxy.
pub fn dhcp(bytes: &[u8]) {
    let Some(request) = dhcp::Request::parse(bytes) else { return };
    let _ = (request.origin(), request.sighting(), request.answer_from_pool(example_link(), Ipv4Addr::LOCALHOST));
    let node = example_node();
    for address in [None, node.interfaces[0].address] {
        for is_proxy_port in [false, true] {
            let interface = BootInterface { address, ..node.interfaces[0].clone() };
            if let Some(reply) = request.answer(Link { is_proxy_port, ..example_link() }, &node, &interface) {
                assert!(reply.bytes.len() <= 1_472, "a reply fits an Ethernet frame");
            }
        }
    }
}

/// Answers a DNS packet.
pub fn dns(bytes: &[u8]) {
    static RECORDS: LazyLock<Records> = LazyLock::new(|| {
        let mut node = example_node();
        node.interfaces[0].names = vec!["n1".to_owned()];
        let (me, profiles) = (MemberName::new("mgt1").expect("a name"), Profiles::default());
        let zones = ["example.org", "10.in-addr.arpa"].map(str::to_owned);
        Records::new(&hosts([&node].into_iter(), &profiles, &me), &zones, &me, &profiles)
    });
    let address = Ipv4Addr::LOCALHOST;
    let stranger = Client { transport: Transport::Udp, address, server: address, is_in_boot_network: false };
    let decision = decide(bytes, stranger, Some(&RECORDS));
    let mut fast = Vec::new();
    if fast_path::answer(bytes, stranger, &RECORDS, &mut fast) {
        assert!(matches!(&decision, Decision::Respond(response, _) if *response == fast), "both paths agree");
    }
    match decision {
        Decision::Respond(response, _) => {
            assert!(response.len() <= 1_232, "a response is not fragmented");
            assert_eq!(response[..2], bytes[..2], "a response has the ID of its query");
            assert!(matches!(decide(&response, stranger, None), Decision::Ignore), "a response gets no response");
        }
        Decision::Forward(_) => panic!("a query from outside the boot networks is forwarded"),
        Decision::Ignore => {}
    }
}

/// Takes lines `ATTRIBUTE=VALUE` for a node, and derives its identity, its interfaces and their configuration files.
pub fn interfaces(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let attributes: Vec<_> = text.lines().filter_map(|line| line.split_once('=')).collect();
    identity::keys_of(attributes.iter().copied());
    interfaces::login::address(attributes.iter().copied());
    let links = interfaces::links::links("n1", attributes, &mut Vec::new());
    let boot_hwaddr = links.iter().flat_map(|link| &link.interface.hwaddrs).next();
    let dns = Dns { servers: vec![Ipv4Addr::new(10, 0, 0, 53).into()], domains: vec!["example.org".to_owned()] };
    Plan::new(&links, None).files(&dns);
    Plan::new(&links, boot_hwaddr.map(String::as_str)).files(&dns);
}

/// Parses a TFTP packet.
pub fn tftp(bytes: &[u8]) {
    drop(tftpd::Packet::deserialize(crate::tftp::without_padding(bytes)));
}

/// Parses an HTTP request with its range and parameters, and the same bytes as a report.
pub fn http(bytes: &[u8]) {
    reports::parse_state(&String::from_utf8_lossy(bytes));
    let Some(request) = wire::Request::parse(bytes) else { return };
    request.parameter("mac").and_then(nodes::parse_hwaddr);
    let range = request.range.and_then(|range| wire::byte_range(&range, 1_000));
    assert!(range.is_none_or(|range| range.end <= 1_000), "a range ends within the file");
}

pub(crate) fn example_link() -> Link {
    let network = "10.0.0.0/24".parse().expect("a network");
    Link {
        network,
        server: Ipv4Addr::new(10, 0, 0, 1),
        http_port: 7_463,
        is_proxy_port: false,
        is_current: true,
        has_files: true,
    }
}

pub(crate) fn example_node() -> BootNode {
    let interface = BootInterface {
        hwaddrs: vec![[2, 0, 0, 0, 0, 1]],
        address: Some(Ipv4Addr::new(10, 0, 0, 101)),
        gateway: Some(Ipv4Addr::new(10, 0, 0, 254)),
        bootable: true,
        ..BootInterface::default()
    };
    BootNode {
        node: NodeName::new("n1").expect("a name"),
        served: true,
        remote: false,
        named_ms: 0,
        interfaces: vec![interface],
        bmc: None,
        domain: "example.org".to_owned(),
        dns: vec![Ipv4Addr::new(10, 0, 0, 53)],
        ntp: Vec::new(),
        profile: None,
        deployment: None,
        boot_id: String::new(),
        deadline_ms: None,
        secure_boot: false,
        running_boot_id: None,
    }
}
