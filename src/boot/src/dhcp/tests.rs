//! Tests of DHCP replies, and of the table that decides who gets one.

use collective_api::{BootBucket, BootClient};
use collective_types::name::NodeName;

use super::*;
use crate::fuzz::{self, example_link, example_node};
use crate::table::Table;

const HWADDR: [u8; 6] = [2, 0, 0, 0, 0, 1];
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 101);

/// Builds a request by hand, independently of the code that builds replies.
fn packet(kind: Kind, options: &[(u8, &[u8])]) -> Vec<u8> {
    let mut bytes = vec![0; 236];
    bytes[..8].copy_from_slice(&[1, 1, 6, 0, 9, 8, 7, 6]);
    bytes[28..34].copy_from_slice(&HWADDR);
    bytes.extend([99, 130, 83, 99, 53, 1, kind.into()]);
    for (code, data) in options {
        bytes.extend([*code, data.len() as u8].iter().chain(*data));
    }
    bytes.push(255);
    bytes
}

fn answer_with(bytes: &[u8], link: Link, address: Option<Ipv4Addr>) -> Option<Reply> {
    let node = example_node();
    Request::parse(bytes).expect("valid").answer(link, &node, &BootInterface { address, ..node.interfaces[0].clone() })
}

fn answer(bytes: &[u8]) -> Option<Reply> {
    answer_with(bytes, example_link(), Some(ADDRESS))
}

impl Reply {
    fn option(&self, code: u8) -> Option<Vec<u8>> {
        let packet = DhcpPacket::new_checked(&self.bytes).expect("valid");
        packet.options().find(|option| option.kind == code).map(|option| option.data.to_vec())
    }

    fn kind(&self) -> Kind {
        Kind::from(self.option(53).expect("a type")[0])
    }

    fn file(&self) -> &str {
        std::str::from_utf8(&self.bytes[108..236]).expect("text").trim_end_matches('\0')
    }
}

#[test]
fn an_offer_has_the_settings_of_the_node() {
    let offer = answer(&packet(Kind::Discover, &[])).expect("an offer");
    assert_eq!((offer.kind(), offer.to.to_string()), (Kind::Offer, "255.255.255.255:68".to_owned()));
    assert_eq!(
        (&offer.bytes[4..8], &offer.bytes[16..20], offer.file()),
        (&[9, 8, 7, 6][..], &ADDRESS.octets()[..], "")
    );
    let expected: [(u8, &[u8]); 5] =
        [(1, &[255, 255, 255, 0]), (3, &[10, 0, 0, 254]), (6, &[10, 0, 0, 53]), (12, b"n1"), (15, b"example.org")];
    for (code, value) in expected {
        assert_eq!(offer.option(code).as_deref(), Some(value), "{code}");
    }
    assert_eq!(offer.option(42), None);
}

#[test]
fn firmware_gets_its_loader_and_ipxe_gets_the_boot_url() {
    for (architecture, file, class) in [
        (0, "undionly.kpxe", None),
        (7, "ipxe.efi", None),
        (11, "ipxe-arm64.efi", None),
        (16, "http://10.0.0.1:7463/loaders/ipxe.efi", Some(HTTP_CLIENT)),
        (27, "", None),
    ] {
        let offer = answer(&packet(Kind::Discover, &[(93, &[0, architecture])])).expect("an offer");
        assert_eq!((offer.file(), offer.option(60).as_deref()), (file, class));
    }
    let offer = answer(&packet(Kind::Discover, &[(93, &[0, 7]), (77, b"iPXE")])).expect("an offer");
    assert_eq!(offer.file(), "http://10.0.0.1:7463/boot?mac=02-00-00-00-00-01");
}

#[test]
fn a_request_is_answered_only_by_the_chosen_server_and_refused_only_with_quorum() {
    let kind = |options: &[(u8, &[u8])], is_current| {
        let link = Link { is_current, ..example_link() };
        answer_with(&packet(Kind::Request, options), link, Some(ADDRESS)).map(|reply| reply.kind())
    };
    assert_eq!(kind(&[(50, &[10, 0, 0, 101]), (54, &[10, 0, 0, 1])], true), Some(Kind::Ack));
    assert_eq!(kind(&[(50, &[10, 0, 0, 101]), (54, &[10, 0, 0, 2])], true), None);
    assert_eq!(kind(&[(50, &[10, 0, 0, 101])], false), Some(Kind::Ack));
    assert_eq!(kind(&[(50, &[10, 0, 0, 7])], true), Some(Kind::Nak));
    assert_eq!(kind(&[(50, &[10, 0, 0, 7])], false), None);
}

#[test]
fn replies_go_back_through_the_relay_and_renewals_to_the_client() {
    let mut relayed = packet(Kind::Discover, &[(82, &[1, 2, b'e', b'0'])]);
    relayed[24..28].copy_from_slice(&[10, 0, 0, 254]);
    let offer = answer(&relayed).expect("an offer");
    assert_eq!((offer.to.to_string(), offer.option(82)), ("10.0.0.254:67".to_owned(), Some(vec![1, 2, b'e', b'0'])));
    let mut renewal = packet(Kind::Request, &[]);
    renewal[12..16].copy_from_slice(&ADDRESS.octets());
    assert_eq!(answer(&renewal).map(|ack| (ack.kind(), ack.to)), Some((Kind::Ack, SocketAddrV4::new(ADDRESS, 68))));
}

#[test]
fn only_a_member_that_can_boot_the_node_asks_ipxe_to_prefer_its_offer() {
    let request = packet(Kind::Discover, &[(93, &[0, 0]), (77, b"iPXE")]);
    let options = |link, address| answer_with(&request, link, address).expect("an offer").option(175);
    assert_eq!(options(example_link(), Some(ADDRESS)), Some(vec![1, 1, 1, 176, 1, 1]));
    assert_eq!(options(example_link(), None), Some(vec![1, 1, 1]), "a proxy leaves the address to another server");
    for link in [Link { is_current: false, ..example_link() }, Link { has_files: false, ..example_link() }] {
        assert_eq!([options(link, Some(ADDRESS)), options(link, None)], [None, None]);
    }
}

#[test]
fn an_ipxe_that_lacks_a_feature_gets_the_loader_and_secure_boot_gets_the_shim() {
    let file = |features: &[u8]| {
        let offer = answer(&packet(Kind::Discover, &[(93, &[0, 0]), (77, b"iPXE"), (175, features)]));
        offer.expect("an offer").file().to_owned()
    };
    assert!(file(&[19, 1, 1, 24, 1, 1]).starts_with("http://"));
    assert_eq!([file(&[19, 1, 1]), file(&[24, 1, 1])], ["undionly.kpxe"; 2]);
    let node = BootNode { secure_boot: true, ..example_node() };
    let request = packet(Kind::Discover, &[(93, &[0, 7])]);
    let offer = Request::parse(&request).expect("valid").answer(example_link(), &node, &node.interfaces[0]);
    assert_eq!(offer.expect("an offer").file(), "shimx64.efi");
}

#[test]
fn a_relay_may_select_the_network_and_stand_in_for_the_server() {
    let relayed = |kind, options: &[(u8, &[u8])]| {
        let mut bytes = packet(kind, options);
        bytes[24..28].copy_from_slice(&[10, 255, 0, 7]);
        bytes
    };
    let information = (82, &[5, 4, 10, 0, 0, 0, 11, 4, 10, 0, 0, 254][..]);
    for option in [information, (118, &[10, 0, 0, 0])] {
        let origin = Request::parse(&relayed(Kind::Discover, &[option])).expect("valid").origin();
        assert_eq!(origin, Some(Ipv4Addr::new(10, 0, 0, 0)));
    }
    let request = |last| relayed(Kind::Request, &[(50, &[10, 0, 0, last]), (54, &[10, 0, 0, 254]), information]);
    let ack = answer(&request(101)).expect("an answer");
    assert_eq!((ack.kind(), ack.option(54)), (Kind::Ack, Some(vec![10, 0, 0, 254])));
    assert_eq!(ack.to.to_string(), "10.255.0.7:67");
    // Every member gets that request, so one that is behind must not refuse the address that another has offered.
    assert!(answer_with(&request(102), Link { is_current: false, ..example_link() }, Some(ADDRESS)).is_none());
}

#[test]
fn a_temporary_lease_names_the_relay_as_its_router_but_never_a_network_address() {
    let router = |relay: [u8; 4], options: &[(u8, &[u8])]| {
        let mut bytes = packet(Kind::Discover, options);
        bytes[24..28].copy_from_slice(&relay);
        let offer = Request::parse(&bytes).expect("valid").answer_from_pool(example_link(), ADDRESS);
        offer.expect("an offer").option(3)
    };
    assert_eq!(router([10, 0, 0, 254], &[]), Some(vec![10, 0, 0, 254]));
    assert_eq!(router([0; 4], &[]), None);
    assert_eq!(router([10, 255, 0, 7], &[(82, &[5, 4, 10, 0, 0, 0])]), None);
}

#[test]
fn an_inform_gets_the_settings_without_a_lease() {
    let mut inform = packet(Kind::Inform, &[]);
    inform[12..16].copy_from_slice(&ADDRESS.octets());
    let ack = answer(&inform).expect("an answer");
    assert_eq!((ack.kind(), ack.option(51), &ack.bytes[16..20]), (Kind::Ack, None, &[0; 4][..]));
    assert_eq!((ack.option(6), ack.to), (Some(vec![10, 0, 0, 53]), SocketAddrV4::new(ADDRESS, 68)));
    assert!(answer(&packet(Kind::Decline, &[])).is_none());
}

#[test]
fn a_proxy_assigns_no_address_and_answers_only_firmware() {
    let firmware: &[(u8, &[u8])] = &[(60, b"PXEClient:Arch:00007"), (93, &[0, 7])];
    let link = example_link();
    let offer = answer_with(&packet(Kind::Discover, firmware), link, None).expect("an offer");
    assert_eq!((&offer.bytes[16..20], offer.file()), (&[0; 4][..], "ipxe.efi"));
    assert_eq!((offer.option(60).as_deref(), offer.option(51)), (Some(PXE_CLIENT), None));
    assert!(answer_with(&packet(Kind::Discover, &[]), link, None).is_none());
    let request = packet(Kind::Request, firmware);
    assert!(answer_with(&request, link, None).is_none());
    assert_eq!(
        answer_with(&request, Link { is_proxy_port: true, ..link }, None).map(|ack| ack.kind()),
        Some(Kind::Ack)
    );
}

#[test]
fn no_truncated_or_changed_packet_panics() {
    let long = [0xff; 255];
    let samples = [
        (fuzz::dhcp as fn(&[u8]), packet(Kind::Discover, &[(93, &[0, 16]), (61, &long), (82, &long), (97, &long)])),
        (fuzz::tftp, b"\0\x01ipxe.efi\0octet\0blksize\x001468\0".to_vec()),
        (fuzz::http, b"GET /boot?mac=02-00-00-00-00-01 HTTP/1.1\r\nRange: bytes=1-2\r\n\r\n".to_vec()),
    ];
    for (parse, sample) in samples {
        for at in 0..sample.len() {
            parse(&sample[..at]);
            for byte in [0, 1, 3, 5, 6, 0xff] {
                let mut changed = sample.clone();
                changed[at] = byte;
                parse(&changed);
                parse(&changed[..=at]);
            }
        }
    }
    assert!(Request::parse(&packet(Kind::Discover, &[])[..241]).is_none());
}

#[test]
fn no_node_gets_the_address_of_this_member_or_the_broadcast_address_of_its_netmask() {
    let network = "10.0.0.0/16".parse().expect("a network");
    let address = Ipv4Addr::new(10, 0, 0, 1);
    let own = [crate::networks::LocalAddress { interface: "eth0".to_owned(), index: 1, address, network: None }];
    let class_c = Some(Ipv4Addr::new(255, 255, 255, 0));
    for (address, netmask, is_leased) in [
        ("10.0.0.1", None, false),
        ("10.0.4.255", class_c, false),
        ("10.0.4.255", None, true),
        ("10.0.4.1", class_c, true),
    ] {
        let mut node = example_node();
        node.interfaces[0].address = address.parse().ok();
        node.interfaces[0].netmask = netmask;
        let mut table = Table::default();
        table.update(vec![BootBucket { index: 0, digest: 1, nodes: vec![node] }]);
        assert_eq!(table.lease(HWADDR, network, &own).is_ok(), is_leased, "{address} with {netmask:?}");
    }
}

#[test]
fn the_node_that_had_an_address_first_keeps_it() {
    let bucket = |index, name: &str, last: u8, since_ms| {
        let mut node = BootNode { node: NodeName::new(name).expect("a name"), ..example_node() };
        node.interfaces[0].hwaddrs = vec![[2, 0, 0, 0, 0, last]];
        node.interfaces[0].since_ms = since_ms;
        BootBucket { index, digest: 1, nodes: vec![node] }
    };
    let has_lease = |table: &Table, last| table.lease([2, 0, 0, 0, 0, last], example_link().network, &[]).is_ok();
    let mut table = Table::default();
    assert!(table.update(vec![bucket(0, "web1", 1, 1_000)]).is_empty());
    assert_eq!(table.update(vec![bucket(1, "test1", 2, 2_000)]), ["test1 and web1 both have 10.0.0.101"]);
    assert_eq!((has_lease(&table, 1), has_lease(&table, 2), table.conflicts()), (true, false, 1));
    table.update(vec![BootBucket { index: 0, digest: 2, nodes: Vec::new() }]);
    assert_eq!((has_lease(&table, 1), has_lease(&table, 2), table.conflicts()), (false, true, 0));
    assert!(table.lease([2, 0, 0, 0, 0, 2], "10.0.0.100/31".parse().expect("a network"), &[]).is_ok());
    assert!(table.lease([2, 0, 0, 0, 0, 2], "10.9.0.0/24".parse().expect("a network"), &[]).is_err());
    assert!(table.identify(BootClient { address: ADDRESS, hwaddr: None }).is_some());
    assert!(table.identify(BootClient { address: ADDRESS, hwaddr: Some(HWADDR) }).is_none());
}

fn sighting_of(options: &[(u8, &[u8])]) -> collective_api::Sighting {
    let mut bytes = packet(Kind::Discover, options);
    bytes[24..28].copy_from_slice(&[10, 0, 0, 254]);
    Request::parse(&bytes).expect("valid").sighting()
}

#[test]
fn a_sighting_has_the_firmware_and_uuid_of_a_pxe_client_and_the_address_of_others() {
    let id: Vec<u8> = (0..=16).collect();
    let pxe = sighting_of(&[(60, b"PXEClient:Arch:00007"), (93, &[0, 7]), (97, &id), (50, &[10, 0, 0, 9])]);
    assert_eq!((pxe.kind, pxe.address), (collective_api::SightingKind::Pxe, None));
    assert_eq!([pxe.hwaddr, pxe.description], ["02:00:00:00:00:01", "UEFI"]);
    assert_eq!(pxe.uuid, "04030201-0605-0807-090a-0b0c0d0e0f10");

    let bmc = sighting_of(&[(60, b"iDRAC"), (97, &id[..9]), (50, &[10, 0, 0, 9])]);
    assert_eq!((bmc.kind, bmc.address), (collective_api::SightingKind::Dhcp, Some([10, 0, 0, 9].into())));
    assert_eq!([bmc.description, bmc.uuid], ["iDRAC", ""]);
}

#[test]
fn a_sighting_has_the_switch_port_that_a_relay_added() {
    let cases: [(&[u8], [&str; 2]); 11] = [
        (b"\x01\x0dsw1:Ethernet4\x02\x1102:00:00:00:00:ff", ["sw1", "Ethernet4"]),
        (b"\x01\x0dEthernet6:100\x02\x03sw3", ["sw3", "Ethernet6"]),
        (b"\x01\x0fge-0/0/7.0:prov", ["10.0.0.254", "ge-0/0/7"]),
        (b"\x01\x14sw1:xe-0/0/1:2.0:100", ["sw1", "xe-0/0/1:2"]),
        (b"\x01\x10sw1:swp1:vlan100", ["sw1", "swp1"]),
        (b"\x01\x04swp9\x02\x04sw3\0", ["sw3", "swp9"]),
        (b"\x01\x07sw3:et9", ["sw3", "et9"]),
        (b"\x01\x04eth1", ["10.0.0.254", "eth1"]),
        (b"\x01\x06\x00\x04\x00\x0a\x01\x11\x02\x08\x00\x06\x02\x00\x00\x00\x00\xff", ["0200000000ff", "1/17"]),
        (b"\x01\x09short", ["", ""]),
        (b"\x02\x03sw3", ["", ""]),
    ];
    for (information, expected) in cases {
        let seen = sighting_of(&[(82, information)]);
        assert_eq!([seen.switch, seen.switchport], expected, "{information:?}");
    }
}
