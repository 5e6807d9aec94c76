//! Tests the DHCP pool with real packets, in a network namespace in which the test is a relay.

use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, setsockopt, socket, sockopt};

use super::*;

const SERVER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
const RELAY: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
/// Values of the option with the message type.
const DISCOVER: u8 = 1;
const REQUEST: u8 = 3;
const INFORM: u8 = 8;

struct Relay(UdpSocket);

impl Relay {
    fn new() -> Self {
        let socket = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::empty(), None).expect("a socket");
        // The boot service has the same port on all addresses.
        setsockopt(&socket, sockopt::ReuseAddr, &true).expect("it is allowed");
        bind(socket.as_raw_fd(), &SockaddrIn::from(SocketAddrV4::new(RELAY, 67))).expect("the address is ours");
        let socket = UdpSocket::from(socket);
        socket.set_read_timeout(Some(Duration::from_millis(200))).expect("it is not zero");
        Self(socket)
    }

    fn send(&self, machine: u8, kind: u8, options: &[u8]) {
        let mut packet = vec![0; 236];
        packet[..4].copy_from_slice(&[1, 1, 6, 1]);
        packet[24..28].copy_from_slice(&RELAY.octets());
        packet[28..34].copy_from_slice(&[2, 0, 0, 0, 0, machine]);
        packet.extend([99, 130, 83, 99, 53, 1, kind].iter().chain(options).chain(&[255]));
        self.0.send_to(&packet, (SERVER, 67)).expect("the address is local");
    }

    /// Repeats a discovery until it gets an offer, and returns the last byte of that address. No reply may be for
    /// `silent`.
    fn offer(&self, machine: u8, options: &[u8], silent: u8) -> u8 {
        wait_for("an address is offered", PATIENCE, || {
            self.send(machine, DISCOVER, options);
            let mut reply = [0; 1_500];
            self.0.recv(&mut reply).ok()?;
            assert_ne!(reply[33], silent, "this machine must get no reply");
            (reply[33] == machine).then_some(reply[19])
        })
    }
}

#[test]
fn the_pool_offers_no_address_that_is_known_or_in_use() {
    test_support::require!("ip", "curl", "mksquashfs");
    if !test_support::runs_apart("deployment::pool::the_pool_offers_no_address_that_is_known_or_in_use", &["--net"]) {
        return;
    }
    // The live host at .203 is this machine, too.
    let network = "ip link set lo up; ip link add lan type veth peer name far; ip link set lan up; ip link set far up
        for last in 1 2 203; do ip address add 10.0.0.$last/24 dev lan; done";
    run(clean("sh").args(["-ec", network])).good();
    let member = Plan::new("mgt1").wan().start();
    ok(&member, "node define n1 net.hwaddr=02:00:00:00:00:01 net.ipv4_address=10.0.0.11");
    ok(&member, "attrib n1 bmc=10.0.0.200 net.ipv4_gateway=10.0.0.201 dns.servers=10.0.0.202");
    let mut serve = member.client();
    serve.args(["os", "serve", "--state-dir"]).arg(member.home().join("boot"));
    serve.env("COLLECTIVE_BOOT", "10.0.0.0/24").env("COLLECTIVE_BOOT_POOL", "10.0.0.200-10.0.0.210");
    let _service = Process(serve.stderr(Stdio::null()).spawn().expect("it starts"));
    let relay = Relay::new();
    assert_eq!(relay.offer(7, &[], 9), 204);

    // Neither a static host nor the client of another server gets a reservation or a reply.
    for machine in [8, 9] {
        relay.send(machine, INFORM, &[]);
        relay.send(machine, REQUEST, &[50, 4, 10, 0, 0, 99]);
    }
    assert_eq!(relay.offer(10, &[], 9), 205);
    relay.send(10, REQUEST, &[50, 4, 10, 0, 0, 99]);
    assert_eq!(relay.offer(7, &[], 10), 204);

    ok(&member, "node define n2 bmc=10.0.0.204");
    wait_until("the machine has lost the BMC's address", PATIENCE, || relay.offer(7, &[], 9) == 206);

    // The firmware of n1 says that it is ARM64, by the option 93.
    test_support::write_root_file_system(&member.home().join("root"));
    let root = member.home().join("root").display().to_string();
    member.ok(&["os", "import", "compute", &root, "--busybox", &format!("{root}/usr/bin/busybox")]);
    ok(&member, "deploy n1 compute --prepare");
    assert_eq!(relay.offer(1, &[93, 2, 0, 11], 9), 11);
    assert!(refuses(&member, "deploy n1 compute --prepare", 65).contains("not the architecture of n1"));
    run(clean("ip").args(["address", "add", "10.0.0.11/24", "dev", "lan"])).good();
    let mut curl = clean("curl");
    curl.args(["-sS", "--noproxy", "*", "--interface", "10.0.0.11", "http://10.0.0.1:7463/boot?mac=02-00-00-00-00-01"]);
    assert!(run(&mut curl).good().contains("the node is aarch64"));
}
