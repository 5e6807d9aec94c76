//! Answers one DNS query (RFC 1035, with EDNS of RFC 6891) from the hosts of the inventory.
//!
//! | The name is | Answer |
//! |---|---|
//! | that of a host or of its address | Its A or PTR records; none for other types |
//! | otherwise in a listed zone | NXDOMAIN, unless it is the zone itself or has names below it |
//! | any other | That of the member's resolvers for a client in a boot network, and REFUSED for others |
//!
//! An inventory without any node may be that of a server which has yet to join, so each denial is then SERVFAIL.

pub(crate) mod fast_path;
mod forward;
pub(crate) mod records;
mod resolv_conf;
mod resolvers;
pub(crate) mod server;
mod slots;
#[cfg(test)]
mod tests;
mod udp;

use std::net::Ipv4Addr;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::{DNSClass, RecordType};
use hickory_proto::serialize::binary::BinDecodable;

use self::records::Records;
use crate::metrics::Outcome;

const PORT: u16 = 53;
const QUERY_BYTES_MAX: usize = 4_096;
/// The size of our largest UDP response, which no usual path fragments.
const UDP_BYTES_MAX: u16 = 1_232;

/// How a query has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

/// What is known about the sender of a query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    pub(crate) transport: Transport,
    pub(crate) address: Ipv4Addr,
    /// The address of this member that it has asked.
    pub(crate) server: Ipv4Addr,
    pub(crate) is_in_boot_network: bool,
}

/// What to do about a packet.
#[derive(Debug)]
pub(crate) enum Decision {
    Respond(Vec<u8>, Outcome),
    /// Ask the member's resolvers.
    Forward(Forwarded),
    /// It is no query. Answering a response could start a loop between two servers.
    Ignore,
}

/// A query for the member's resolvers.
#[derive(Clone, Debug)]
pub(crate) struct Forwarded {
    query: Message,
    /// Whether the client may get a denial from them.
    may_deny: bool,
}

/// Decides about one packet. There are `records` only while the service has a complete inventory.
pub(crate) fn decide(bytes: &[u8], client: Client, records: Option<&Records>) -> Decision {
    let query = match Message::from_vec(bytes) {
        Ok(message) if message.message_type == MessageType::Query => message,
        Ok(_) => return Decision::Ignore,
        Err(_) => return reject_malformed(bytes),
    };
    let reject = |code| Decision::Respond(error_response(&query, client, code), Outcome::Rejected);
    if let Some(code) = objection(&query) {
        return reject(code);
    }
    // Without the inventory, a forwarded query could get a wrong answer for one of our names.
    let Some(records) = records else { return reject(ResponseCode::ServFail) };
    if records.is_awaited(&query.queries[0].name) {
        return reject(ResponseCode::ServFail);
    }

    let mut response = empty_response(&query, client);
    if records.answer(&query.queries[0], client, &mut response) {
        if !records.has_nodes && is_denial(&query, response.response_code, response.answers.len()) {
            return reject(ResponseCode::ServFail);
        }
        Decision::Respond(encode(&response, &query, client), Outcome::Answered)
    } else if client.is_in_boot_network {
        Decision::Forward(Forwarded { query, may_deny: records.has_nodes })
    } else {
        reject(ResponseCode::Refused)
    }
}

/// Returns whether a response denies a name, or a record that an inventory can have.
fn is_denial(query: &Message, code: ResponseCode, answers: usize) -> bool {
    let is_of_hosts = matches!(query.queries[0].query_type, RecordType::A | RecordType::PTR | RecordType::ANY);
    code == ResponseCode::NXDomain || (code == ResponseCode::NoError && answers == 0 && is_of_hosts)
}

/// Returns the error for a query that is neither answered nor forwarded, whatever its name.
fn objection(query: &Message) -> Option<ResponseCode> {
    if query.op_code != OpCode::Query {
        return Some(ResponseCode::NotImp);
    }
    let [question] = &query.queries[..] else { return Some(ResponseCode::FormErr) };
    if query.version() > 0 {
        return Some(ResponseCode::BADVERS);
    }
    // A forwarded transfer would have the member's address, which an upstream server may trust.
    let is_transfer = matches!(question.query_type, RecordType::AXFR | RecordType::IXFR);
    (is_transfer || question.query_class != DNSClass::IN).then_some(ResponseCode::Refused)
}

fn reject_malformed(bytes: &[u8]) -> Decision {
    match Header::from_bytes(bytes) {
        Ok(Header { metadata, .. }) if metadata.message_type == MessageType::Query => {
            let response = Message::error_msg(metadata.id, metadata.op_code, ResponseCode::FormErr);
            response.to_vec().map_or(Decision::Ignore, |bytes| Decision::Respond(bytes, Outcome::Malformed))
        }
        _ => Decision::Ignore,
    }
}

fn empty_response(query: &Message, client: Client) -> Message {
    let mut response = Message::response(query.id, query.op_code);
    response.metadata = Metadata::response_from_request(&query.metadata);
    response.metadata.recursion_available = client.is_in_boot_network;
    response.queries.extend(query.queries.first().cloned());
    if let Some(theirs) = &query.edns {
        let mut edns = Edns::new();
        edns.set_max_payload(UDP_BYTES_MAX).set_dnssec_ok(theirs.flags().dnssec_ok);
        response.edns = Some(edns);
    }
    response
}

fn error_response(query: &Message, client: Client, code: ResponseCode) -> Vec<u8> {
    let mut response = empty_response(query, client);
    response.metadata.response_code = code;
    encode(&response, query, client)
}

/// Returns the size of the largest response that a client gets.
fn response_bytes_max(query: &Message, client: Client) -> usize {
    match client.transport {
        Transport::Udp => query.max_payload().min(UDP_BYTES_MAX).into(),
        Transport::Tcp => u16::MAX.into(),
    }
}

/// Encodes a response. One that is too large loses its records, and tells the client to use TCP.
fn encode(response: &Message, query: &Message, client: Client) -> Vec<u8> {
    match response.to_vec() {
        Ok(bytes) if bytes.len() <= response_bytes_max(query, client) => bytes,
        _ => response.truncate().to_vec().unwrap_or_default(),
    }
}
