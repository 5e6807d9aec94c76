//! IPMI messages: encodes requests, also bridged ones for satellite controllers, and decodes responses and completion
//! codes.

use super::sdr_cache::Cache;
use crate::CommandError;

// The groups of commands (network functions).
pub(super) const CHASSIS: u8 = 0x00;
pub(super) const SENSOR: u8 = 0x04;
pub(super) const APP: u8 = 0x06;
pub(super) const STORAGE: u8 = 0x0a;

// The commands that identify the BMC and the machine.
pub(super) const DEVICE_ID: u8 = 0x01;
pub(super) const SYSTEM_GUID: u8 = 0x37;

// The completion codes that callers handle.
pub(super) const UNKNOWN_COMMAND: u8 = 0xc1;
pub(super) const TIMED_OUT: u8 = 0xc3;
/// A pseudo completion code for a request that missed the deadline. The specification does not use it.
pub(super) const TOO_LATE: u8 = 0xfe;
pub(super) const RESERVATION_LOST: u8 = 0xc5;
pub(super) const NOT_PRESENT: u8 = 0xcb;
pub(super) const FORBIDDEN: u8 = 0xd4;

/// The number that stands for the channel on which a request arrives.
pub(super) const THIS_CHANNEL: u8 = 0x0e;
/// The BMC's address on the IPMB.
pub(super) const BMC_ADDRESS: u8 = 0x20;
/// The software ID of a remote console.
const PROGRAM: u8 = 0x81;
/// The Send Message command, which bridges a request, and its flag for response tracking.
const SEND_MESSAGE: u8 = 0x34;
const TRACKED: u8 = 0x40;

/// The responder of a request: the BMC or a satellite controller, and one of its four logical units.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    pub(super) address: u8,
    pub(super) channel: u8,
    pub(super) unit: u8,
}

impl Owner {
    /// Reads the two bytes with which records and events name an owner.
    pub(super) const fn read(address: u8, more: u8) -> Self {
        Self { address, channel: if address == BMC_ADDRESS { 0 } else { more >> 4 }, unit: more & 3 }
    }

    /// Returns whether requests to it must be bridged.
    pub(super) const fn is_bridged(self) -> bool {
        self.address != BMC_ADDRESS
    }

    /// Returns whether it is system software, such as the BIOS, which reports events but accepts no requests.
    pub(super) const fn is_software(self) -> bool {
        self.address & 1 == 1
    }
}

/// A command with its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) owner: Owner,
    pub(super) function: u8,
    pub(super) command: u8,
    pub(super) data: Vec<u8>,
}

/// The meaning of a received message for a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received {
    Reply(Reply),
    /// The request has arrived, and its response will follow.
    Later,
}

impl Request {
    /// Creates a request for the BMC itself.
    pub(super) fn new(function: u8, command: u8, data: &[u8]) -> Self {
        Self { owner: Owner::read(BMC_ADDRESS, 0), function, command, data: data.to_vec() }
    }

    /// Encodes the request. The response echoes the six-bit `tag`.
    pub(super) fn encode(&self, tag: u8) -> Vec<u8> {
        if !self.owner.is_bridged() {
            return self.encode_from(PROGRAM, tag);
        }
        let inner = [&[TRACKED | self.owner.channel][..], &self.encode_from(BMC_ADDRESS, tag)].concat();
        Self::new(APP, SEND_MESSAGE, &inner).encode_from(PROGRAM, tag)
    }

    fn encode_from(&self, sender: u8, tag: u8) -> Vec<u8> {
        let head = [self.owner.address, self.function << 2 | self.owner.unit];
        let body = [&[sender, tag << 2, self.command][..], &self.data].concat();
        [&head[..], &[sum(&head)], &body, &[sum(&body)]].concat()
    }

    /// Decodes a message with this request's tag. Returns `None` if it responds to a different request.
    pub(super) fn decode_response(&self, message: &[u8]) -> Option<Received> {
        const DUPLICATE: u8 = 0xcf;
        let (mut about, mut reply) = split(message)?;
        if self.owner.is_bridged() && about == (APP + 1, SEND_MESSAGE) {
            // The satellite controller's response is either embedded in this message or sent separately.
            match split(&reply.data) {
                _ if reply.status != 0 => about = (self.function + 1, self.command),
                Some(inner) => (about, reply) = inner,
                None => return Some(Received::Later),
            }
        }
        let heard = if reply.status == DUPLICATE { Received::Later } else { Received::Reply(reply) };
        (about == (self.function + 1, self.command)).then_some(heard)
    }
}

/// Returns the tag of a message.
pub(super) fn tag_of(message: &[u8]) -> Option<u8> {
    message.get(4).map(|tag| tag >> 2)
}

/// Returns the function and the command that a message answers, and the response.
fn split(message: &[u8]) -> Option<((u8, u8), Reply)> {
    let [_, function, _, _, _, command, status, data @ .., _] = message else { return None };
    Some(((function >> 2, *command), Reply { status: *status, data: data.to_vec() }))
}

/// Returns the checksum of IPMI: with it, all bytes add up to zero.
fn sum(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0, |sum, byte| sum.wrapping_sub(*byte))
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reply {
    /// The completion code; zero on success.
    pub(super) status: u8,
    pub(super) data: Vec<u8>,
}

impl Reply {
    /// Creates a response with an error completion code.
    pub(super) const fn refusal(status: u8) -> Self {
        Self { status, data: Vec::new() }
    }

    /// Returns whether it asks to try again: busy, out of space, or starting.
    pub(super) const fn is_busy(&self) -> bool {
        matches!(self.status, 0xc0 | 0xc4 | 0xd2)
    }

    /// Returns the response data, or `None` if the command failed.
    pub(super) fn good(&self) -> Option<&[u8]> {
        (self.status == 0).then_some(&self.data)
    }

    /// Returns the response data, or an error that describes the completion code.
    pub(super) fn accepted(self) -> Result<Vec<u8>, CommandError> {
        if self.status == 0 { Ok(self.data) } else { Err(CommandError::Refused(reason(self.status))) }
    }
}

/// Describes a completion code.
pub(super) fn reason(status: u8) -> String {
    if status == TOO_LATE {
        return "the BMC is too slow".to_owned();
    }
    let known = match status {
        0 => return CommandError::cut_short().to_string(),
        UNKNOWN_COMMAND => "the BMC does not support this command",
        TIMED_OUT => "the BMC timed out waiting for the component",
        RESERVATION_LOST => "another IPMI client keeps canceling the reservation",
        NOT_PRESENT => "the BMC has no such sensor or record",
        0xcc => "the BMC does not support a value in the request",
        FORBIDDEN => "the BMC user has insufficient privileges",
        0xd5 => "the BMC cannot run this command in its current state",
        0xc0 | 0xc4 => "the BMC is busy",
        0xd0 | 0xd1 => "the BMC is being updated",
        0xd2 => "the BMC is starting",
        _ => return format!("the BMC rejected the request with completion code {status:#04x}"),
    };
    known.to_owned()
}

/// A responder to read-only requests.
pub(super) trait Source {
    /// Returns a response for each request, in their order. Requests may arrive twice, and in any order.
    fn read_all(&mut self, requests: &[Request]) -> Result<Vec<Reply>, CommandError>;

    /// Returns how many requests can be in flight at once.
    fn width(&self) -> usize;

    /// Returns the SDR cache, if there is one.
    fn cache(&self) -> Option<&Cache> {
        None
    }

    /// Returns the deadline, if any, after which every request fails with [`TOO_LATE`].
    fn end(&self) -> Option<std::time::Instant> {
        None
    }

    /// Returns the responses to some requests.
    fn read<const N: usize>(&mut self, requests: [Request; N]) -> Result<[Reply; N], CommandError> {
        self.read_all(&requests)?.try_into().map_err(|_| CommandError::cut_short())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn behind() -> Request {
        Request { owner: Owner::read(0x2c, 0x61), ..Request::new(SENSOR, 0x2d, &[8]) }
    }

    #[test]
    fn a_request_to_a_satellite_controller_is_bridged() {
        let inner = [0x2c, 0x11, 0xc3, 0x20, 0x14, 0x2d, 8, 0x97];
        assert_eq!(behind().encode(5), [&[0x20, 0x18, 0xc8, 0x81, 0x14, 0x34, 0x46][..], &inner, &[0xf1]].concat());
    }

    #[test]
    fn a_bridged_response_may_be_embedded_or_separate() {
        let inner = [0x20, 0x14, 0, 0x2c, 0x15, 0x2d, 0, 41, 0xc0, 0];
        let wrapped = |status: u8, inner: &[u8]| [&[0x81, 0x1c, 0, 0x20, 0x14, 0x34, status], inner, &[0]].concat();
        let value = Some(Received::Reply(Reply { status: 0, data: vec![41, 0xc0] }));
        assert_eq!(behind().decode_response(&inner), value);
        assert_eq!(behind().decode_response(&wrapped(0, &inner)), value);
        assert_eq!(behind().decode_response(&wrapped(0, &[])), Some(Received::Later));
        assert_eq!(behind().decode_response(&wrapped(0x83, &[])), Some(Received::Reply(Reply::refusal(0x83))));
        assert_eq!(Request::new(SENSOR, 0x27, &[8]).decode_response(&inner), None);
    }
}
