//! Tests the answers from the bytes of a query to those of its response. `tests/system/dns.py` uses real clients.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::Duration;

use collective_api::{BootBucket, BootInterface, BootNode, Profiles};
use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RData, Record};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::forward::Forwarder;
use super::resolv_conf::ResolvConf;
use super::*;
use crate::Catalog;
use crate::hosts::tests::{add_member, member, mgt1, node};
use crate::hosts::{HostsVersion, hosts, hosts_file};
use crate::table::Table;

const NODE: Client = Client {
    transport: Transport::Udp,
    address: Ipv4Addr::new(10, 0, 0, 9),
    server: Ipv4Addr::new(10, 0, 0, 1),
    is_in_boot_network: true,
};
const STRANGER: Client = Client { is_in_boot_network: false, ..NODE };
const ZONES: [&str; 3] = ["hpc.test", "deep.er.hpc.test", "10.in-addr.arpa"];

fn records_of(nodes: &[BootNode], zones: &[&str]) -> Records {
    records_with(nodes, &member(zones))
}

fn records_with(nodes: &[BootNode], profiles: &Profiles) -> Records {
    let me = mgt1();
    Records::new(&hosts(nodes.iter(), profiles, &me), &profiles.name_servers[&me].zones, &me, profiles)
}

fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(Name::from_ascii(format!("{name}.")).expect("a name"), kind));
    message
}

fn with_edns(mut message: Message, payload: u16, version: u8) -> Message {
    message.edns.insert(Edns::new()).set_max_payload(payload).set_version(version);
    message
}

/// Returns none if the query is forwarded.
fn respond(records: Option<&Records>, query: &Message, client: Client) -> Option<Message> {
    match decide(&query.to_vec().expect("it can be encoded"), client, records) {
        Decision::Respond(bytes, _) => Some(Message::from_vec(&bytes).expect("a valid response")),
        Decision::Forward(_) => None,
        Decision::Ignore => panic!("{query} is ignored"),
    }
}

/// Describes the response by its code, its flag `aa`, its answers and the zone of its authority record.
fn describe(records: &Records, name: &str, kind: RecordType, client: Client) -> String {
    let Some(response) = respond(Some(records), &query(name, kind), client) else { return "forwarded".to_owned() };
    assert!(response.all_sections().all(|record| record.ttl == 30));
    let mut words = vec![format!("{:?}", response.response_code)];
    words.extend(response.authoritative.then(|| "aa".to_owned()));
    words.extend(response.answers.iter().map(|record| record.data.to_string()));
    words.extend(response.authorities.iter().map(|record| format!("in {}", record.name)));
    words.join(" ")
}

#[test]
fn the_name_of_a_replaced_member_is_not_denied_before_its_boot_service_runs() {
    let awaited_servers = vec!["Mgt2".parse().expect("a name"), "n1".parse().expect("a name")];
    let records = records_with(&[node("n1", 11, 0)], &Profiles { awaited_servers, ..member(&ZONES) });
    for (name, expected) in [
        ("mgt2", "ServFail"),
        ("MGT2.hpc.test", "ServFail"),
        ("mgt3.hpc.test", "NXDomain aa in hpc.test."),
        ("mgt2.campus.test", "forwarded"),
        // A node may describe the member.
        ("n1.hpc.test", "NoError aa 10.0.0.11"),
    ] {
        assert_eq!(describe(&records, name, RecordType::A, NODE), expected, "{name}");
    }
}

#[test]
fn only_the_listed_zones_are_authoritative() {
    let campus = BootNode { domain: "campus.test".to_owned(), ..node("n2", 12, 0) };
    let records = records_of(&[node("n1 a.b.hpc.test", 11, 0), campus], &ZONES);
    for (name, kind, expected) in [
        ("N1.Hpc.Test", RecordType::A, "NoError aa 10.0.0.11"),
        ("n1", RecordType::A, "NoError 10.0.0.11"),
        ("n1.hpc.test", RecordType::AAAA, "NoError aa in hpc.test."),
        ("n1.hpc.test", RecordType::SOA, "NoError aa in hpc.test."),
        ("n9.hpc.test", RecordType::A, "NXDomain aa in hpc.test."),
        ("a\\.b.hpc.test", RecordType::A, "NXDomain aa in hpc.test."),
        ("b.hpc.test", RecordType::A, "NoError aa in hpc.test."),
        ("er.hpc.test", RecordType::A, "NoError aa in hpc.test."),
        ("x.deep.er.hpc.test", RecordType::A, "NXDomain aa in deep.er.hpc.test."),
        ("hpc.test", RecordType::A, "NoError aa in hpc.test."),
        ("hpc.test", RecordType::NS, "NoError aa mgt1.hpc.test."),
        ("hpc.test", RecordType::SOA, "NoError aa mgt1.hpc.test. hostmaster.hpc.test. 1 3600 600 86400 30"),
        ("11.0.0.10.in-addr.arpa", RecordType::PTR, "NoError aa n1.hpc.test."),
        ("0.10.in-addr.arpa", RecordType::A, "NoError aa in 10.in-addr.arpa."),
        ("1.10.in-addr.arpa", RecordType::A, "NXDomain aa in 10.in-addr.arpa."),
        ("n1.hpc.test", RecordType::ANY, "NoError aa 10.0.0.11"),
        ("11.0.0.10.in-addr.arpa", RecordType::ANY, "NoError aa n1.hpc.test."),
        (
            "hpc.test",
            RecordType::ANY,
            "NoError aa mgt1.hpc.test. hostmaster.hpc.test. 1 3600 600 86400 30 mgt1.hpc.test.",
        ),
        ("b.hpc.test", RecordType::ANY, "NoError aa in hpc.test."),
        ("n2.campus.test", RecordType::A, "NoError 10.0.0.12"),
        ("n2.campus.test", RecordType::MX, "NoError"),
        ("www.campus.test", RecordType::A, "forwarded"),
        ("campus.test", RecordType::SOA, "forwarded"),
        ("nothpc.test", RecordType::A, "forwarded"),
        ("campus.test", RecordType::AXFR, "Refused"),
        ("hpc.test", RecordType::AXFR, "Refused"),
    ] {
        assert_eq!(describe(&records, name, kind, NODE), expected, "{name} {kind}");
        let for_stranger = if expected == "forwarded" { "Refused" } else { expected };
        assert_eq!(describe(&records, name, kind, STRANGER), for_stranger, "{name} {kind}");
    }
}

#[test]
fn every_query_fails_until_the_inventory_is_known() {
    for name in ["n1.hpc.test", "www.campus.test"] {
        let response = respond(None, &query(name, RecordType::A), NODE).expect("it is not forwarded");
        assert_eq!(response.response_code, ResponseCode::ServFail);
    }
}

#[test]
fn an_inventory_without_nodes_denies_nothing() {
    let records = records_of(&[], &ZONES);
    for (name, kind, expected) in [
        ("n1.hpc.test", RecordType::A, "ServFail"),
        ("n1.hpc.test", RecordType::AAAA, "ServFail"),
        ("11.0.0.10.in-addr.arpa", RecordType::PTR, "ServFail"),
        ("er.hpc.test", RecordType::A, "ServFail"),
        ("mgt1.hpc.test", RecordType::A, "NoError aa 10.0.0.1"),
        ("mgt1.hpc.test", RecordType::AAAA, "NoError aa in hpc.test."),
        ("www.campus.test", RecordType::A, "forwarded"),
    ] {
        assert_eq!(describe(&records, name, kind, NODE), expected, "{name} {kind}");
    }
    let bytes = query("n1.campus.test", RecordType::A).to_vec().expect("it can be encoded");
    assert!(matches!(decide(&bytes, NODE, Some(&records)), Decision::Forward(Forwarded { may_deny: false, .. })));
}

#[test]
fn a_client_gets_the_address_of_a_member_that_it_can_reach() {
    let mut profiles = Profiles::default();
    add_member(&mut profiles, "mgt1", &["10.5.0.1/24", "10.0.0.1/24"], None);
    add_member(&mut profiles, "mgt2", &["10.6.0.2/24", "10.7.0.2/24"], None);
    add_member(&mut profiles, "north1", &["10.0.0.3/24"], Some("north"));
    let records = records_with(&[node("mgt1", 1, 0)], &profiles);
    for (name, address, server, expected) in [
        ("mgt1", [10, 0, 0, 9], [10, 5, 0, 1], "NoError 10.0.0.1"),
        ("mgt1", [10, 5, 0, 9], [10, 5, 0, 1], "NoError 10.5.0.1"),
        ("mgt1", [192, 0, 2, 9], [10, 5, 0, 1], "NoError 10.5.0.1"),
        ("mgt2", [10, 0, 0, 9], [10, 0, 0, 1], "NoError 10.6.0.2 10.7.0.2"),
    ] {
        let client = Client { address: address.into(), server: server.into(), ..NODE };
        assert_eq!(describe(&records, name, RecordType::A, client), expected, "{client:?}");
    }
    assert_eq!(describe(&records, "1.0.5.10.in-addr.arpa", RecordType::PTR, NODE), "NoError mgt1.hpc.test.");
    assert_eq!(describe(&records, "hpc.test", RecordType::NS, NODE), "NoError aa mgt1.hpc.test. mgt2.hpc.test.");
}

#[test]
fn a_response_is_truncated_to_the_size_that_the_client_accepts() {
    // The header and the question take 20 bytes, each address 16, and EDNS 11.
    let tcp = Client { transport: Transport::Tcp, ..NODE };
    for (addresses, payload, client, fits) in [
        (30, None, NODE, true),
        (31, None, NODE, false),
        (30, Some(100), NODE, true),
        (31, Some(527), NODE, true),
        (31, Some(526), NODE, false),
        (75, Some(4_096), NODE, true),
        (76, Some(4_096), NODE, false),
        (200, None, tcp, true),
    ] {
        let interfaces = (0..addresses).flat_map(|last| node("n1", 10 + last, 0).interfaces).collect();
        let records = records_of(&[BootNode { interfaces, ..node("n1", 0, 0) }], &[]);
        let plain = query("n1", RecordType::A);
        let query = payload.map_or(plain.clone(), |payload| with_edns(plain, payload, 0));
        let response = respond(Some(&records), &query, client).expect("our name");
        let expected = if fits { (false, usize::from(addresses)) } else { (true, 0) };
        assert_eq!((response.truncation, response.answers.len()), expected, "{addresses} in {payload:?}");
        assert_eq!(response.edns.is_some(), payload.is_some());
    }
}

#[test]
fn an_unsupported_query_gets_its_error() {
    let records = records_of(&[], &ZONES);
    let valid = query("www.campus.test", RecordType::A);
    let (mut update, mut chaos, mut twice) = (valid.clone(), valid.clone(), valid.clone());
    update.metadata.op_code = OpCode::Update;
    chaos.queries[0].query_class = DNSClass::CH;
    twice.add_query(valid.queries[0].clone());
    for (query, code) in [
        (update, ResponseCode::NotImp),
        (chaos, ResponseCode::Refused),
        (twice, ResponseCode::FormErr),
        (Message::new(7, MessageType::Query, OpCode::Query), ResponseCode::FormErr),
        (with_edns(valid, 512, 1), ResponseCode::BADVERS),
    ] {
        let response = respond(Some(&records), &query, NODE).expect("it is not forwarded");
        assert_eq!(u16::from(response.response_code), u16::from(code), "{query}");
    }
}

#[test]
fn a_damaged_query_gets_an_error_or_nothing() {
    let records = records_of(&[], &ZONES);
    let valid = with_edns(query("mgt1.hpc.test", RecordType::A), 1_232, 0);
    let bytes = valid.to_vec().expect("it can be encoded");
    for length in 0..bytes.len() {
        match decide(&bytes[..length], NODE, Some(&records)) {
            Decision::Ignore => assert!(length < 12),
            Decision::Respond(response, _) => assert_eq!(response, [0, 7, 0x80, 1, 0, 0, 0, 0, 0, 0, 0, 0]),
            Decision::Forward(_) => panic!("{length} bytes are forwarded"),
        }
    }
    let response = valid.into_response().to_vec().expect("it can be encoded");
    assert!(matches!(decide(&response, NODE, Some(&records)), Decision::Ignore));

    let mut random = ChaCha8Rng::seed_from_u64(1);
    for _ in 0..5_000 {
        let mut damaged = bytes.clone();
        for _ in 0..3 {
            damaged[random.next_u32() as usize % bytes.len()] = random.next_u32() as u8;
        }
        crate::fuzz::dns(&damaged);
    }
}

#[test]
fn the_fast_path_writes_the_same_bytes_as_the_general_one() {
    let mut profiles = Profiles::default();
    add_member(&mut profiles, "mgt1", &["10.5.0.1/24", "10.0.0.1/24"], None);
    let many = (0..40).flat_map(|last| node("many", 100 + last, 0).interfaces).collect();
    let nodes = [node("n1 a.b.hpc.test", 11, 0), BootNode { interfaces: many, ..node("many", 0, 0) }];
    let records = records_with(&nodes, &profiles);
    let is_fast = |bytes: &[u8], client| {
        let mut fast = Vec::new();
        let is_fast = fast_path::answer(bytes, client, &records, &mut fast);
        let general = decide(bytes, client, Some(&records));
        assert!(
            !is_fast || matches!(&general, Decision::Respond(it, _) if *it == fast),
            "{bytes:?} {fast:?} {general:?}"
        );
        is_fast
    };

    let mut random = ChaCha8Rng::seed_from_u64(1);
    for (name, expected) in [
        ("n1", true),
        ("N1.Hpc.Test", true),
        ("mgt1.hpc.test", true),
        ("a\\.b.hpc.test", false),
        ("b.hpc.test", false),
        ("many", false),
    ] {
        let plain = query(name, RecordType::A);
        for (message, client) in [(with_edns(plain.clone(), 1_232, 0), STRANGER), (plain, NODE)] {
            let bytes = message.to_vec().expect("it can be encoded");
            assert_eq!(is_fast(&bytes, client), expected, "{name}");
            for _ in 0..1_000 {
                let mut changed = bytes.clone();
                changed[random.next_u32() as usize % bytes.len()] = random.next_u32() as u8;
                is_fast(&changed, client);
            }
        }
    }
}

const NAMES: [&str; 9] = ["n1", "N1", "n2", "n3", "login", "mgt1", "localhost", "n2.hpc.test", "x.y.campus.test"];
const DOMAINS: [&str; 4] = ["", "hpc.test", "HPC.test.", "campus.test"];

/// Returns nodes that draw their names and addresses from so few that many are duplicates.
fn random_nodes(random: &mut ChaCha8Rng) -> Vec<BootNode> {
    let mut below = |limit: usize| random.next_u32() as usize % limit;
    let mut nodes = Vec::new();
    for number in 0..below(8) {
        let mut interfaces = Vec::new();
        for _ in 0..=below(3) {
            interfaces.push(BootInterface {
                address: Some([10, 0, 0, below(8) as u8].into()),
                names: (0..below(3)).map(|_| NAMES[below(NAMES.len())].to_owned()).collect(),
                since_ms: below(3) as u64,
                named_ms: below(3) as u64,
                ..BootInterface::default()
            });
        }
        let (bmc, domain) = (interfaces.pop(), DOMAINS[below(DOMAINS.len())].to_owned());
        nodes.push(BootNode {
            served: below(2) == 0,
            remote: below(3) == 0,
            interfaces,
            bmc,
            domain,
            ..node(&format!("n{number}"), 0, 0)
        });
    }
    nodes
}

/// Reads a hosts file as glibc does, into the answers for each name and type.
fn answers_in(file: &str) -> BTreeMap<(String, RecordType), BTreeSet<String>> {
    let mut answers: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for line in file.lines() {
        let words: Vec<_> = line.split(' ').collect();
        let Ok(address) = words[0].parse::<Ipv4Addr>() else { continue };
        answers.entry((reverse_name(address), RecordType::PTR)).or_insert_with(|| [format!("{}.", words[1])].into());
        for name in &words[1..] {
            answers.entry((name.to_lowercase(), RecordType::A)).or_default().insert(address.to_string());
        }
    }
    answers
}

fn reverse_name(address: Ipv4Addr) -> String {
    Name::from(address).to_ascii().trim_end_matches('.').to_owned()
}

#[test]
fn every_answer_agrees_with_the_hosts_file() {
    for seed in 0..300 {
        let mut nodes = random_nodes(&mut ChaCha8Rng::seed_from_u64(seed));
        let zones = &ZONES[..seed as usize % 4];
        let file = hosts_file(&hosts(nodes.iter(), &member(zones), &mgt1()), &[]);
        let expected = answers_in(&file);
        // The order in which a member has learned of the nodes must not matter.
        nodes.reverse();
        let mut records = records_of(&nodes, zones);
        records.has_nodes = true;

        let mut names: BTreeSet<_> = expected.keys().map(|(name, _)| name.clone()).collect();
        for suffix in ["", ".hpc.test", ".campus.test"] {
            names.extend(NAMES.map(|name| name.to_lowercase() + suffix));
        }
        names.extend((0..9).map(|last| reverse_name([10, 0, 0, last].into())));
        for name in names {
            let exists = expected.keys().any(|(other, _)| *other == name);
            let is_in_zone = zones.iter().any(|zone| name.ends_with(&format!(".{zone}")));
            for kind in [RecordType::A, RecordType::PTR, RecordType::AAAA, RecordType::ANY] {
                let context = format!("seed {seed}: {name} {kind} with\n{file}");
                let response = respond(Some(&records), &query(&name.to_uppercase(), kind), NODE);
                assert_eq!(response.is_some(), exists || is_in_zone, "{context}");
                let Some(response) = response else { continue };
                let mut found: Vec<_> = response.answers.iter().map(|record| record.data.to_string()).collect();
                found.sort();
                let is_asked = |key: &(String, RecordType)| key.0 == name && [key.1, RecordType::ANY].contains(&kind);
                let wanted = expected.iter().filter(|(key, _)| is_asked(key)).flat_map(|(_, data)| data.clone());
                assert_eq!(found, Vec::from_iter(wanted), "{context}");
                assert_eq!(response.response_code == ResponseCode::NXDomain, !exists, "{context}");
                assert_eq!(response.authoritative, is_in_zone, "{context}");
            }
        }
    }
}

/// Starts a resolver on loopback that sends these packets in response to one query.
fn upstream(responses: &[&Message]) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let address = socket.local_addr().expect("it is bound");
    let packets: Vec<_> = responses.iter().map(|response| response.to_vec().expect("it can be encoded")).collect();
    thread::spawn(move || {
        let (_, client) = socket.recv_from(&mut [0; 512]).expect("a query");
        for packet in packets {
            socket.send_to(&packet, client).expect("it is sent");
        }
    });
    address
}

#[test]
fn a_forwarded_query_gets_the_first_proper_response() {
    let asked = query("www.campus.test", RecordType::A);
    let bytes = asked.to_vec().expect("it can be encoded");
    let with_code = |code| {
        let mut response = asked.clone().into_response();
        response.metadata.response_code = code;
        response
    };
    let mut other_id = with_code(ResponseCode::NoError);
    other_id.metadata.id += 1;
    let other_name = query("mail.campus.test", RecordType::A).into_response();

    let forwarder = Forwarder::default();
    let code = |servers, may_deny| {
        forwarder.configure(ResolvConf { servers, timeout: Duration::from_secs(30) });
        let response = forwarder.resolve(&bytes, &Forwarded { query: asked.clone(), may_deny }, NODE);
        Message::from_vec(&response).expect("a response").response_code
    };
    assert_eq!(code(Vec::new(), true), ResponseCode::ServFail, "there is no resolver");
    let servers = vec![
        upstream(&[&with_code(ResponseCode::Refused)]),
        upstream(&[&other_id, &other_name, &with_code(ResponseCode::NXDomain)]),
    ];
    assert_eq!(code(servers, true), ResponseCode::NXDomain);
    assert!(!forwarder.is_pending(&bytes));

    let mut address = with_code(ResponseCode::NoError);
    address.add_answer(Record::from_rdata(asked.queries[0].name.clone(), 30, RData::A(Ipv4Addr::LOCALHOST.into())));
    for (response, expected) in [
        (with_code(ResponseCode::NXDomain), ResponseCode::ServFail),
        (with_code(ResponseCode::NoError), ResponseCode::ServFail),
        (address, ResponseCode::NoError),
    ] {
        assert_eq!(code(vec![upstream(&[&response])], false), expected, "without nodes: {response}");
    }
}

#[test]
fn the_records_are_rebuilt_after_each_change_that_can_affect_a_host() {
    type Change = fn(&mut BootNode, &mut Profiles);
    let changes: [(Change, bool); 14] = [
        (|node, _| node.running_boot_id = Some("new".to_owned()), false),
        (|node, _| node.profile = Some("new".to_owned()), false),
        (|node, _| node.node = "n2".parse().expect("a name"), true),
        (|node, _| node.served ^= true, true),
        (|node, _| node.remote ^= true, true),
        (|node, _| node.named_ms += 1, true),
        (|node, _| node.domain = "campus.test".to_owned(), true),
        (|node, _| node.interfaces.clear(), true),
        (|node, _| node.bmc = Some(BootInterface::default()), true),
        (|_, profiles| profiles.servers.clear(), true),
        (|_, profiles| profiles.name_servers.clear(), true),
        (|_, profiles| profiles.boot_addresses.extend([("mgt2".parse().expect("a name"), Vec::new())]), true),
        (|_, profiles| profiles.awaited_servers.push(mgt1()), true),
        (|_, profiles| profiles.sites.extend([(mgt1(), "north".parse().expect("a name"))]), true),
    ];
    for (row, (change, is_rebuilt)) in changes.into_iter().enumerate() {
        let mut table = Table::default();
        let mut version = |node: &BootNode, profiles: &Profiles| {
            table.update(vec![BootBucket { index: 0, digest: 0, nodes: vec![node.clone()] }]);
            HostsVersion::of(&table, &Catalog { member: mgt1(), profiles: profiles.clone() })
        };
        let (mut node, mut profiles) = (node("n1", 11, 0), member(&ZONES));
        let before = version(&node, &profiles);
        change(&mut node, &mut profiles);
        assert_eq!(version(&node, &profiles) != before, is_rebuilt, "row {row}");
    }
}
