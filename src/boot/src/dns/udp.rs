//! Answers datagrams in batches. Sending each response by itself would cost more than finding it.

use std::array;
use std::io::IoSlice;
use std::net::{SocketAddrV4, UdpSocket};

use rustix::net::{MMsgHdr, RecvFlags, SendAncillaryBuffer, SendFlags, SocketAddrAny, recvfrom, sendmmsg};

use super::QUERY_BYTES_MAX;

const BATCH_MAX: usize = 32;

/// Waits for one datagram, and handles it with those that have arrived as well.
pub(super) fn receive_batch(
    socket: &UdpSocket,
    buffer: &mut [u8; QUERY_BYTES_MAX],
    mut handle: impl FnMut(&[u8], SocketAddrV4),
) {
    for index in 0..BATCH_MAX {
        let flags = if index == 0 { RecvFlags::empty() } else { RecvFlags::DONTWAIT };
        let Ok((length, _, Some(sender))) = recvfrom(socket, &mut buffer[..], flags) else { return };
        if let Ok(sender) = sender.try_into() {
            handle(&buffer[..length], sender);
        }
    }
}

/// The responses of one batch.
#[derive(Default)]
pub(super) struct Outbox {
    /// Their buffers, which the next batch uses again.
    buffers: [Vec<u8>; BATCH_MAX],
    receivers: Vec<SocketAddrAny>,
}

impl Outbox {
    /// Adds the response that `write` appends to an empty buffer, if it returns true. Returns that result.
    pub(super) fn add(&mut self, receiver: SocketAddrV4, write: impl FnOnce(&mut Vec<u8>) -> bool) -> bool {
        let buffer = &mut self.buffers[self.receivers.len()];
        buffer.clear();
        let is_written = write(buffer);
        if is_written {
            self.receivers.push(receiver.into());
        }
        is_written
    }

    /// Sends the responses, and returns their number.
    pub(super) fn send(&mut self, socket: &UdpSocket) -> usize {
        let slices: [_; BATCH_MAX] = array::from_fn(|index| [IoSlice::new(&self.buffers[index])]);
        let mut controls: [_; BATCH_MAX] = array::from_fn(|_| SendAncillaryBuffer::default());
        let mut messages = Vec::with_capacity(self.receivers.len());
        for ((receiver, slice), control) in self.receivers.iter().zip(&slices).zip(&mut controls) {
            messages.push(MMsgHdr::new_with_addr(receiver, slice, control));
        }

        // The call stops at a receiver without a route, which must not cost the later ones their responses.
        let mut done = 0;
        while done < messages.len() {
            done += sendmmsg(socket, &mut messages[done..], SendFlags::empty()).unwrap_or(1);
        }
        self.receivers.clear();
        done
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use super::*;

    #[test]
    fn each_sender_gets_its_response_although_another_is_unreachable() {
        let bind = || UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let server = bind();
        let clients: Vec<_> = (0..BATCH_MAX + 5).map(|_| bind()).collect();
        for (number, client) in clients.iter().enumerate() {
            client.send_to(&vec![number as u8; number], server.local_addr().expect("it is bound")).expect("it is sent");
        }

        let mut outbox = Outbox::default();
        let mut count = 0;
        while count < clients.len() {
            receive_batch(&server, &mut [0; QUERY_BYTES_MAX], |bytes, sender| {
                assert_eq!(clients[bytes.len()].local_addr().expect("it is bound"), SocketAddr::V4(sender));
                // Nothing can be sent to port 0.
                let receiver = if bytes.len() == 3 { SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0) } else { sender };
                outbox.add(receiver, |buffer| {
                    buffer.extend(bytes);
                    true
                });
            });
            count += outbox.send(&server);
        }

        for (number, client) in clients.iter().enumerate().filter(|(number, _)| *number != 3) {
            let mut buffer = [0; 64];
            let length = client.recv(&mut buffer).expect("a response");
            assert_eq!(buffer[..length], vec![number as u8; number]);
        }
    }
}
