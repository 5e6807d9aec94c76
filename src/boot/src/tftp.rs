//! A read-only TFTP server (RFC 1350) with the options `blksize` and `tsize` (RFC 2348, 2349). It serves the boot
//! loaders, and all that a signed GRUB needs, because that may lack HTTP.

use std::collections::HashSet;
use std::io::{self, Cursor, Read};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use collective_api::BootClient;
use tftpd::{ErrorCode, OptionType, Packet, TransferOption};

use crate::http::boot::{grub_config, grub_script};
use crate::http::nodes::parse_hwaddr;
use crate::metrics::Outcome;
use crate::networks::{network_of, source_toward};
use crate::replicate::used_file;
use crate::{Service, about, loaders, lock, read};

const PORT: u16 = 69;
/// The block size without the option.
const BLOCK_BYTES: usize = 512;
/// The MTU of Ethernet, and the size of the headers of a block. Firmware cannot reassemble fragments.
const MTU_MAX: u64 = 1_500;
const HEADERS_BYTES: u64 = 32;
const RESEND_AFTER: Duration = Duration::from_secs(1);
const SENDS_MAX: usize = 5;
/// Further requests are dropped, and the firmware repeats them.
const TRANSFERS_MAX: usize = 1_024;

pub(crate) fn start(service: &Arc<Service>) -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT)).map_err(|error| about("UDP port 69", &error))?;
    service.spawn("tftp", move |service| {
        let transfers = Transfers::default();
        let mut buffer = [0; BLOCK_BYTES];
        loop {
            if let Ok((length, client)) = socket.recv_from(&mut buffer) {
                service.counters.count("tftp", on_request(service, &socket, &buffer[..length], client, &transfers));
            }
        }
    })
}

/// The clients of the transfers in progress.
type Transfers = Arc<Mutex<HashSet<SocketAddr>>>;

/// Starts a transfer.
fn on_request(
    service: &Arc<Service>,
    socket: &UdpSocket,
    bytes: &[u8],
    client: SocketAddr,
    transfers: &Transfers,
) -> Outcome {
    let address = match client {
        SocketAddr::V4(client) if network_of(&service.options.networks, *client.ip()).is_some() => *client.ip(),
        _ => return Outcome::Ignored,
    };
    let (name, options) = match Packet::deserialize(without_padding(bytes)) {
        Ok(Packet::Rrq { filename, mode, options }) if mode.eq_ignore_ascii_case("octet") => (filename, options),
        Ok(Packet::Rrq { .. }) => {
            return refuse(socket, client, ErrorCode::IllegalOperation, "only octet mode is supported");
        }
        Ok(Packet::Wrq { .. }) => {
            return refuse(socket, client, ErrorCode::AccessViolation, "this server is read-only");
        }
        _ => return Outcome::Malformed,
    };
    let mut clients = lock(transfers);
    // A request that is repeated while its answer is prepared must not count as another boot.
    if clients.len() >= TRANSFERS_MAX || !clients.insert(client) {
        return Outcome::Rejected;
    }
    drop(clients);
    let node = read(&service.table).identify(BootClient { address, hwaddr: None }).cloned();
    let interface = node.iter().flat_map(|node| &node.interfaces).find(|interface| interface.address == Some(address));
    let mtu = interface.and_then(|interface| interface.mtu).map_or(MTU_MAX, u64::from);
    let running = Arc::clone(transfers);
    let spawned = service.spawn("tftp", move |service| {
        // Firmware aborts a first transfer once it knows the size, so a failure is not worth a log line.
        let _ = transfer(open(service, &name, address), client, &options, mtu);
        lock(&running).remove(&client);
    });
    if spawned.is_err() {
        lock(transfers).remove(&client);
        return Outcome::Rejected;
    }
    Outcome::Answered
}

fn refuse(socket: &UdpSocket, client: SocketAddr, code: ErrorCode, message: &str) -> Outcome {
    if let Ok(packet) = (Packet::Error { code, msg: message.to_owned() }).serialize() {
        let _ = socket.send_to(&packet, client);
    }
    Outcome::Rejected
}

/// Removes the zeros with which some firmware fills up a request.
pub(crate) fn without_padding(mut bytes: &[u8]) -> &[u8] {
    while bytes.ends_with(&[0, 0]) {
        bytes = &bytes[..bytes.len() - 1];
    }
    bytes
}

/// A file with its size.
type Content = (Box<dyn Read + Send>, u64);

fn open(service: &Service, name: &str, client: Ipv4Addr) -> Option<Content> {
    let of_text = |text: String| -> Content { (Box::new(Cursor::new(text.clone())), text.len() as u64) };
    let file = match name.trim_start_matches('/').split('/').collect::<Vec<_>>()[..] {
        // Each distribution's GRUB looks in another directory.
        [.., "grub.cfg"] => return Some(of_text(grub_config(service, client))),
        ["boot", "grub", hwaddr] => {
            let server = (source_toward(client)?, service.listen.port()).into();
            let client = BootClient { address: client, hwaddr: Some(parse_hwaddr(hwaddr)?) };
            return Some(of_text(grub_script(service, client, server)));
        }
        ["files", hash, ..] => service.store.read(&used_file(service, hash)?)?,
        [name] => loaders::open(name)?,
        _ => return None,
    };
    let size = file.metadata().ok()?.len();
    Some((Box::new(file), size))
}

fn transfer(content: Option<Content>, client: SocketAddr, options: &[TransferOption], mtu: u64) -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    let Some((mut file, size)) = content else {
        refuse(&socket, client, ErrorCode::FileNotFound, "no such file");
        return Ok(());
    };
    socket.connect(client)?;
    socket.set_read_timeout(Some(RESEND_AFTER))?;
    let mtu = mtu.min(MTU_MAX).min(rustix::net::sockopt::ip_mtu(&socket)?.into());
    let block_bytes_max = mtu.saturating_sub(HEADERS_BYTES).max(BLOCK_BYTES as u64);
    let mut block_bytes = BLOCK_BYTES;
    let mut accepted = Vec::new();
    for asked in options {
        let value = match asked.option {
            OptionType::BlockSize if asked.value >= 8 => {
                block_bytes = asked.value.min(block_bytes_max) as usize;
                block_bytes as u64
            }
            OptionType::TransferSize => size,
            _ => continue,
        };
        accepted.push(TransferOption { option: asked.option, value });
    }
    if !accepted.is_empty() {
        send_until_acknowledged(&socket, &Packet::Oack(accepted), 0)?;
    }
    let mut block_num = 0u16;
    loop {
        block_num = block_num.wrapping_add(1);
        let mut data = Vec::with_capacity(block_bytes);
        let length = (&mut file).take(block_bytes as u64).read_to_end(&mut data)?;
        send_until_acknowledged(&socket, &Packet::Data { block_num, data }, block_num)?;
        if length < block_bytes {
            return Ok(());
        }
    }
}

/// Only a timeout resends a packet. Resending for a duplicate acknowledgement would double all further packets.
fn send_until_acknowledged(socket: &UdpSocket, packet: &Packet, block: u16) -> io::Result<()> {
    let bytes = packet.serialize().map_err(io::Error::other)?;
    let mut buffer = [0; BLOCK_BYTES];
    for _ in 0..SENDS_MAX {
        socket.send(&bytes)?;
        let sent = Instant::now();
        while sent.elapsed() < RESEND_AFTER {
            let length = match socket.recv(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                received => received?,
            };
            match Packet::deserialize(&buffer[..length]) {
                Ok(Packet::Ack(number)) if number == block => return Ok(()),
                Ok(Packet::Error { .. }) => return Err(io::ErrorKind::ConnectionAborted.into()),
                _ => {}
            }
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK_BYTES_MAX: u64 = 1_388;

    #[test]
    fn a_padded_request_is_read() {
        let padded = without_padding(b"\0\x01ipxe.efi\0octet\0\0");
        assert!(matches!(Packet::deserialize(padded), Ok(Packet::Rrq { .. })));
    }

    #[test]
    fn a_transfer_negotiates_its_options_survives_a_lost_block_and_ends_with_a_short_one() {
        let content: Vec<u8> = (0..2 * BLOCK_BYTES_MAX).map(|at| at as u8).collect();
        let file: Content = (Box::new(Cursor::new(content.clone())), content.len() as u64);
        let client = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let address = client.local_addr().expect("bound");
        let options = |block, size| {
            vec![
                TransferOption { option: OptionType::BlockSize, value: block },
                TransferOption { option: OptionType::TransferSize, value: size },
            ]
        };
        let server = std::thread::spawn(move || transfer(Some(file), address, &options(65_464, 0), 1_420));
        let mut received = Vec::<u8>::new();
        let mut is_lost = true;
        loop {
            let mut buffer = [0; 2_000];
            let (length, sender) = client.recv_from(&mut buffer).expect("a packet");
            let acknowledge =
                |block| client.send_to(&Packet::Ack(block).serialize().expect("valid"), sender).expect("sent");
            match Packet::deserialize(&buffer[..length]).expect("valid") {
                Packet::Data { block_num: 2, .. } if std::mem::take(&mut is_lost) => {}
                Packet::Data { block_num, data } => {
                    acknowledge(block_num);
                    received.truncate(usize::from(block_num - 1) * BLOCK_BYTES_MAX as usize);
                    received.extend(&data);
                    if data.is_empty() {
                        break;
                    }
                }
                other => {
                    assert_eq!(other, Packet::Oack(options(BLOCK_BYTES_MAX, content.len() as u64)));
                    acknowledge(0);
                }
            }
        }
        assert_eq!(received, content);
        server.join().expect("no panic").expect("complete");
    }
}
