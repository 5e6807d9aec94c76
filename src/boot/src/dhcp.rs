//! Answers one DHCP request (RFC 2131) from the attributes of a node, with the boot options of PXE (RFC 4578).
//!
//! There is no lease file, so every member gives the same answer. For an interface without an address, the
//! answer is a proxy DHCP reply with only the boot file. The boot file is the same whatever the node is to boot.

pub(crate) mod server;
mod sighting;
#[cfg(test)]
mod tests;

use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;

use collective_api::{BootInterface, BootNode};
use smoltcp::wire::{
    ArpHardware, DHCP_CLIENT_PORT, DHCP_SERVER_PORT, DhcpFlags, DhcpMessageType as Kind, DhcpOpCode, DhcpOption,
    DhcpPacket, EthernetAddress,
};

use crate::loaders;
use crate::networks::Network;
use crate::table::hwaddr_text;

const MAGIC_COOKIE: u32 = 0x6382_5363;
const FILE_FIELD: Range<usize> = 108..236;
const HEADER_BYTES: usize = 240;
/// BOOTP relays may drop shorter packets.
const PACKET_BYTES_MIN: usize = 300;
const LEASE_SECONDS: u32 = 12 * 3_600;
/// The client renews its lease after half of this time, and then learns whether it was adopted.
const TEMPORARY_LEASE_SECONDS: u32 = 60;
/// How many name servers and time servers are sent.
const SERVERS_MAX: usize = 8;
/// PXE discovery control: download the boot file at once, without a menu or a boot server.
const PXE_USE_BOOT_FILE: [u8; 4] = [6, 1, 8, 255];

/// Options of iPXE: prefer this offer to any later one, and do not wait for proxy DHCP.
const IPXE_PRIORITY: [u8; 3] = [1, 1, 1];
const IPXE_NO_PROXY: [u8; 3] = [176, 1, 1];

/// Option codes (RFC 2132, 3004, 3011, 3046 and 4578).
mod code {
    pub(super) const NETMASK: u8 = 1;
    pub(super) const ROUTER: u8 = 3;
    pub(super) const DNS: u8 = 6;
    pub(super) const HOSTNAME: u8 = 12;
    pub(super) const DOMAIN: u8 = 15;
    pub(super) const MTU: u8 = 26;
    pub(super) const NTP: u8 = 42;
    pub(super) const VENDOR_OPTIONS: u8 = 43;
    pub(super) const REQUESTED_ADDRESS: u8 = 50;
    pub(super) const LEASE_TIME: u8 = 51;
    pub(super) const MESSAGE_TYPE: u8 = 53;
    pub(super) const SERVER_ID: u8 = 54;
    pub(super) const VENDOR_CLASS: u8 = 60;
    pub(super) const CLIENT_ID: u8 = 61;
    pub(super) const USER_CLASS: u8 = 77;
    pub(super) const RELAY_AGENT: u8 = 82;
    pub(super) const ARCHITECTURE: u8 = 93;
    pub(super) const MACHINE_ID: u8 = 97;
    pub(super) const SUBNET_SELECTION: u8 = 118;
    pub(super) const IPXE: u8 = 175;
}

/// Codes within the relay's option (RFC 3046, 3527 and 5107), and within that of iPXE.
mod subcode {
    pub(super) const CIRCUIT_ID: u8 = 1;
    pub(super) const REMOTE_ID: u8 = 2;
    pub(super) const LINK_SELECTION: u8 = 5;
    pub(super) const SERVER_ID_OVERRIDE: u8 = 11;
    pub(super) const IPXE_HTTP: u8 = 19;
    pub(super) const IPXE_BZIMAGE: u8 = 24;
    pub(super) const IPXE_EFI: u8 = 36;
}

const PXE_CLIENT: &[u8] = b"PXEClient";
const HTTP_CLIENT: &[u8] = b"HTTPClient";

/// A valid request from an Ethernet interface.
pub(crate) struct Request<'a> {
    packet: DhcpPacket<&'a [u8]>,
    kind: Kind,
}

/// The network on which a request was made, and this server as the client reaches it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) network: Network,
    pub(crate) server: Ipv4Addr,
    pub(crate) http_port: u16,
    /// Whether the request came to port 4011.
    pub(crate) is_proxy_port: bool,
    /// Whether the member has quorum.
    pub(crate) is_current: bool,
    /// Whether it has the files of the node's profile.
    pub(crate) has_files: bool,
}

impl Link {
    /// Returns whether this member can boot the node, so that its offer should win.
    pub(crate) const fn is_ready(self) -> bool {
        self.is_current && self.has_files
    }
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) bytes: Vec<u8>,
    pub(crate) to: SocketAddrV4,
    pub(crate) kind: Kind,
}

/// The file that the firmware loads next.
struct BootFile {
    name: String,
    is_url_for_firmware: bool,
    is_for_bios: bool,
}

type Options = Vec<(u8, Vec<u8>)>;

impl<'a> Request<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let packet = DhcpPacket::new_checked(bytes).ok()?;
        let is_valid = packet.opcode() == DhcpOpCode::Request
            && packet.hardware_type() == ArpHardware::Ethernet
            && packet.hardware_len() == 6
            && packet.magic_number() == MAGIC_COOKIE;
        let kind = match packet.options().find(|option| option.kind == code::MESSAGE_TYPE)?.data {
            [kind] if is_valid => Kind::from(*kind),
            _ => return None,
        };
        Some(Self { packet, kind })
    }

    pub(crate) fn hwaddr(&self) -> [u8; 6] {
        self.packet.client_hardware_address().0
    }

    pub(crate) const fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns the CPU architecture of a client that boots, by the types of RFC 4578 and IANA.
    pub(crate) fn architecture(&self) -> Option<&'static str> {
        match u16::from_be_bytes(*self.option(code::ARCHITECTURE)?.first_chunk()?) {
            0 | 7 | 9 | 16 => Some("x86_64"),
            11 | 19 => Some("aarch64"),
            _ => None,
        }
    }

    /// Returns the address that a client wants to get or to keep.
    pub(crate) fn requested_address(&self) -> Ipv4Addr {
        self.address_option(code::REQUESTED_ADDRESS).unwrap_or(self.packet.client_ip())
    }

    /// Returns whether all members may answer it, so that the client takes whichever answer comes first.
    pub(crate) fn is_for_all(&self) -> bool {
        self.kind == Kind::Discover || self.relay_address(subcode::SERVER_ID_OVERRIDE).is_some()
    }

    /// Returns an address in the client's network; none for a direct broadcast of a client without one.
    pub(crate) fn origin(&self) -> Option<Ipv4Addr> {
        let selected = self.relay_address(subcode::LINK_SELECTION).or(self.address_option(code::SUBNET_SELECTION));
        let senders = [self.packet.relay_agent_ip(), self.packet.client_ip()];
        selected.into_iter().chain(senders).find(|address| !address.is_unspecified())
    }

    fn sub_option(&self, code: u8, wanted: u8) -> Option<&[u8]> {
        let mut rest = self.option(code)?;
        while let [code, length, tail @ ..] = rest {
            let (data, tail) = tail.split_at_checked((*length).into())?;
            if *code == wanted {
                return Some(data);
            }
            rest = tail;
        }
        None
    }

    fn relay_address(&self, subcode: u8) -> Option<Ipv4Addr> {
        <[u8; 4]>::try_from(self.sub_option(code::RELAY_AGENT, subcode)?).ok().map(Ipv4Addr::from)
    }

    /// Returns the address by which the client knows this server. A relay may put its own in that place.
    fn server_id(&self, link: Link) -> Ipv4Addr {
        self.relay_address(subcode::SERVER_ID_OVERRIDE).unwrap_or(link.server)
    }

    fn option(&self, code: u8) -> Option<&[u8]> {
        self.packet.options().find(|option| option.kind == code).map(|option| option.data)
    }

    fn address_option(&self, code: u8) -> Option<Ipv4Addr> {
        <[u8; 4]>::try_from(self.option(code)?).ok().map(Ipv4Addr::from)
    }

    /// Returns the reply for a node's interface; none if the request needs no answer from this server.
    pub(crate) fn answer(&self, link: Link, node: &BootNode, interface: &BootInterface) -> Option<Reply> {
        let boot_file = if interface.bootable { self.boot_file(link, node.secure_boot) } else { None };
        let address = if link.is_proxy_port { None } else { interface.address };
        let Some(address) = address else {
            return self.answer_as_proxy(link, &boot_file?);
        };
        let mut options = network_options(link, node, interface);
        if self.kind == Kind::Inform {
            return self.reply(Kind::Ack, link, None, None, options);
        }
        options.push((code::LEASE_TIME, LEASE_SECONDS.to_be_bytes().to_vec()));
        if boot_file.as_ref().is_some_and(|file| file.is_url_for_firmware) {
            options.push((code::VENDOR_CLASS, HTTP_CLIENT.to_vec()));
        }
        // Otherwise iPXE takes the last offer, which comes from a member that delayed it because it is not ready.
        if self.is_ipxe() && link.is_ready() && boot_file.is_some() {
            options.push((code::IPXE, [IPXE_PRIORITY, IPXE_NO_PROXY].concat()));
        }
        self.assign(link, address, boot_file.as_ref(), options)
    }

    /// Returns the reply for an unknown machine with a temporary address.
    pub(crate) fn answer_from_pool(&self, link: Link, address: Ipv4Addr) -> Option<Reply> {
        let mut options = vec![
            (code::LEASE_TIME, TEMPORARY_LEASE_SECONDS.to_be_bytes().to_vec()),
            (code::NETMASK, link.network.netmask().octets().to_vec()),
        ];
        // A relay is the router of its network, but with link selection it may name only the network's address.
        let is_relayed = !self.packet.relay_agent_ip().is_unspecified();
        let router = self.relay_address(subcode::SERVER_ID_OVERRIDE).or(self.origin());
        if is_relayed
            && let Some(router) = router
            && link.network.has_host(router)
        {
            options.push((code::ROUTER, router.octets().to_vec()));
        }
        self.assign(link, address, None, options)
    }

    /// Offers or acknowledges an address, or refuses the request for another one.
    fn assign(&self, link: Link, address: Ipv4Addr, file: Option<&BootFile>, options: Options) -> Option<Reply> {
        let chosen = self.address_option(code::SERVER_ID);
        let requested = self.requested_address();
        // Without quorum, the client may know its address better than this member.
        let may_refuse = link.is_current || (chosen.is_some() && !self.is_for_all());
        match self.kind {
            Kind::Discover => self.reply(Kind::Offer, link, Some(address), file, options),
            Kind::Request if chosen.is_some_and(|chosen| chosen != self.server_id(link)) => None,
            Kind::Request if requested == address => self.reply(Kind::Ack, link, Some(address), file, options),
            Kind::Request if may_refuse => self.reply(Kind::Nak, link, None, None, Vec::new()),
            _ => None,
        }
    }

    fn is_ipxe(&self) -> bool {
        self.option(code::USER_CLASS).is_some_and(|class| class.ends_with(b"iPXE"))
    }

    /// Returns whether it is an iPXE that can load a kernel over HTTP. One in the ROM of a NIC may lack that.
    fn is_complete_ipxe(&self) -> bool {
        let has = |feature| self.sub_option(code::IPXE, feature).is_some();
        let has_features = has(subcode::IPXE_HTTP) && (has(subcode::IPXE_BZIMAGE) || has(subcode::IPXE_EFI));
        self.is_ipxe() && (has_features || self.option(code::IPXE).is_none())
    }

    fn answer_as_proxy(&self, link: Link, file: &BootFile) -> Option<Reply> {
        let kind = match self.kind {
            Kind::Discover if !link.is_proxy_port => Kind::Offer,
            Kind::Request | Kind::Inform if link.is_proxy_port => Kind::Ack,
            _ => return None,
        };
        let class = if file.is_url_for_firmware { HTTP_CLIENT } else { PXE_CLIENT };
        let mut options = vec![(code::VENDOR_CLASS, class.to_vec())];
        options.extend(self.option(code::MACHINE_ID).map(|id| (code::MACHINE_ID, id.to_vec())));
        if self.is_ipxe() && link.is_ready() {
            options.push((code::IPXE, IPXE_PRIORITY.to_vec()));
        }
        if file.is_for_bios {
            options.push((code::VENDOR_OPTIONS, PXE_USE_BOOT_FILE.to_vec()));
        }
        self.reply(kind, link, None, Some(file), options)
    }

    /// Returns a loader for firmware, `/boot` for iPXE, and nothing for an OS.
    fn boot_file(&self, link: Link, is_secure: bool) -> Option<BootFile> {
        let base = || format!("http://{}:{}", link.server, link.http_port);
        if self.is_complete_ipxe() {
            let name = format!("{}/boot?mac={}", base(), hwaddr_text(self.hwaddr(), "-"));
            return Some(BootFile { name, is_url_for_firmware: false, is_for_bios: false });
        }
        let class = self.option(code::VENDOR_CLASS).unwrap_or_default();
        let architecture = match self.option(code::ARCHITECTURE).and_then(<[u8]>::first_chunk) {
            Some(bytes) => u16::from_be_bytes(*bytes),
            None if class.starts_with(PXE_CLIENT) => 0,
            None => return None,
        };
        let loader = match architecture {
            0 => loaders::BIOS,
            7 | 9 | 16 => loaders::for_uefi(false, is_secure),
            11 | 19 => loaders::for_uefi(true, is_secure),
            _ => return None,
        };
        let is_url = matches!(architecture, 16 | 19);
        let name = if is_url { format!("{}/loaders/{loader}", base()) } else { loader.to_owned() };
        Some(BootFile { name, is_url_for_firmware: is_url, is_for_bios: architecture == 0 })
    }

    fn reply(
        &self,
        kind: Kind,
        link: Link,
        address: Option<Ipv4Addr>,
        file: Option<&BootFile>,
        more: Options,
    ) -> Option<Reply> {
        let mut options =
            vec![(code::MESSAGE_TYPE, vec![kind.into()]), (code::SERVER_ID, self.server_id(link).octets().to_vec())];
        options.extend(more);
        options.extend(
            self.address_option(code::SUBNET_SELECTION).map(|it| (code::SUBNET_SELECTION, it.octets().to_vec())),
        );
        // RFC 6842 and RFC 3046: these are echoed, the relay's option last.
        for code in [code::CLIENT_ID, code::RELAY_AGENT] {
            options.extend(self.option(code).map(|data| (code, data.to_vec())));
        }
        options.retain(|(_, data)| (1..=255).contains(&data.len()));
        let length = HEADER_BYTES + options.iter().map(|(_, data)| 2 + data.len()).sum::<usize>() + 1;
        let mut bytes = vec![0; length.max(PACKET_BYTES_MIN)];
        let (relay, client) = (self.packet.relay_agent_ip(), self.packet.client_ip());
        let mut packet = DhcpPacket::new_unchecked(&mut bytes);
        packet.set_opcode(DhcpOpCode::Reply);
        packet.set_hardware_type(ArpHardware::Ethernet);
        packet.set_hardware_len(6);
        packet.set_transaction_id(self.packet.transaction_id());
        // A relay cannot unicast a reply that assigns no address.
        let must_broadcast = address.is_none() && !link.is_proxy_port && self.kind != Kind::Inform;
        packet.set_flags(if must_broadcast { DhcpFlags::BROADCAST } else { self.packet.flags() });
        packet.set_relay_agent_ip(relay);
        packet.set_client_hardware_address(EthernetAddress(self.hwaddr()));
        packet.set_magic_number(MAGIC_COOKIE);
        packet.set_your_ip(address.unwrap_or(Ipv4Addr::UNSPECIFIED));
        if kind == Kind::Ack {
            packet.set_client_ip(client);
        }
        if file.is_some() {
            packet.set_server_ip(link.server);
        }
        let mut writer = packet.options_mut();
        for (kind, data) in &options {
            writer.emit(DhcpOption { kind: *kind, data }).ok()?;
        }
        writer.end().ok()?;
        if let Some(file) = file {
            bytes[FILE_FIELD].get_mut(..file.name.len())?.copy_from_slice(file.name.as_bytes());
        }
        let to = if !relay.is_unspecified() {
            SocketAddrV4::new(relay, DHCP_SERVER_PORT)
        } else if client.is_unspecified() || kind == Kind::Nak {
            SocketAddrV4::new(Ipv4Addr::BROADCAST, DHCP_CLIENT_PORT)
        } else {
            SocketAddrV4::new(client, DHCP_CLIENT_PORT)
        };
        Some(Reply { bytes, to, kind })
    }
}

/// Returns the network settings of an interface. Those without a value are empty.
fn network_options(link: Link, node: &BootNode, interface: &BootInterface) -> Options {
    let octets = |addresses: &[Ipv4Addr]| addresses.iter().take(SERVERS_MAX).flat_map(Ipv4Addr::octets).collect();
    let hostname = interface.hostname.as_deref().unwrap_or(node.node.as_str());
    let (hostname, own_domain) = hostname.split_once('.').unwrap_or((hostname, ""));
    let is_domain = node.domain.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    let domain = if is_domain && !node.domain.is_empty() { &node.domain } else { own_domain };
    vec![
        (code::NETMASK, octets(&[interface.netmask.unwrap_or(link.network.netmask())])),
        (code::ROUTER, octets(interface.gateway.as_slice())),
        (code::DNS, octets(node.dns_for(interface))),
        (code::NTP, octets(&node.ntp)),
        (code::HOSTNAME, hostname.into()),
        (code::DOMAIN, domain.into()),
        (code::MTU, interface.mtu.into_iter().flat_map(u16::to_be_bytes).collect()),
    ]
}
