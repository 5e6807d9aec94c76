//! Parses addresses to listen on and to advertise in their common notations.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

use super::QUIC_PORT;

/// Parses an address of this machine with or without a port. A port alone means all addresses.
pub(super) fn parse(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    let port = text.strip_prefix('*').unwrap_or(text);
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    if let Ok(address) = text.parse() {
        Ok(address)
    } else if let Ok(address) = bare.parse::<IpAddr>() {
        Ok((address, QUIC_PORT).into())
    } else if let Ok(port) = port.strip_prefix(':').unwrap_or(port).parse::<u16>() {
        Ok((Ipv6Addr::UNSPECIFIED, port).into())
    } else {
        Err(format!(
            "invalid listen address {text:?}; use a local IP address without a scheme, such as 10.0.0.1:PORT, or \
             [::]:PORT for all addresses"
        ))
    }
}

/// The port of Confluent's HTTP API.
const CONFLUENT_PORT: u16 = 4005;

/// The address of Confluent's HTTP API. It is a loopback address, because clients send their tokens without TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfluentAddress(pub(super) SocketAddr);

impl FromStr for ConfluentAddress {
    type Err = String;

    /// Parses an address with or without a port. A port alone means 127.0.0.1.
    fn from_str(text: &str) -> Result<Self, String> {
        let numeric = text.trim().replace("localhost", "127.0.0.1");
        let address = if let Ok(port) = numeric.parse::<u16>() {
            Some((Ipv4Addr::LOCALHOST, port).into())
        } else if let Ok(address) = numeric.trim_matches(['[', ']']).parse::<IpAddr>() {
            Some((address, CONFLUENT_PORT).into())
        } else {
            numeric.parse::<SocketAddr>().ok()
        };
        address.filter(|address| address.ip().is_loopback()).map(Self).ok_or_else(|| {
            format!("Confluent's API has no TLS, so it needs a loopback address, such as 127.0.0.1:{CONFLUENT_PORT}")
        })
    }
}

impl<'de> Deserialize<'de> for ConfluentAddress {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        String::deserialize(value)?.parse().map_err(D::Error::custom)
    }
}

/// The maximum number of addresses to listen on. A member publishes no more than that.
const LISTEN_MAX: usize = 8;

/// Parses addresses to listen on, separated by commas.
pub(super) fn parse_list(text: &str) -> Result<Vec<SocketAddr>, String> {
    check_list(text.split(',').map(parse).collect::<Result<_, _>>()?)
}

/// Checks that a member can listen on all of these addresses, and removes duplicates.
pub(super) fn check_list(listed: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, String> {
    if listed.len() > LISTEN_MAX {
        return Err(format!("a member can listen on at most {LISTEN_MAX} addresses; use [::] for all of them"));
    }
    let mut addresses: Vec<SocketAddr> = Vec::new();
    for address in listed {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    if let [one, other] = addresses[..]
        && one.ip().is_unspecified()
        && other.ip().is_unspecified()
        && one.port() == other.port()
    {
        // `[::]` includes IPv4.
        return Ok(vec![(Ipv6Addr::UNSPECIFIED, one.port()).into()]);
    }
    for (index, address) in addresses.iter().enumerate() {
        if address.ip().is_unspecified() && addresses.len() > 1 {
            return Err(format!("{address} stands for all addresses, so it cannot be combined with others"));
        }
        if addresses[..index].iter().any(|other| other.ip() == address.ip()) {
            return Err(format!("{} is listed with two ports; a member uses one port per address", address.ip()));
        }
        if (address.port() == 0) != (addresses[0].port() == 0) {
            return Err("port 0 must be used for all addresses or for none".to_owned());
        }
    }
    Ok(addresses)
}

/// Deserializes the addresses to listen on: a text with commas, or a list.
pub(super) fn deserialize_list<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Vec<SocketAddr>>, D::Error> {
    parse_list(&deserialize_entries(value)?.unwrap_or_default()).map(Some).map_err(D::Error::custom)
}

/// Serializes the addresses to listen on: a single one as a text, and several as a list.
pub(super) fn serialize_list<S: Serializer>(addresses: &[SocketAddr], to: S) -> Result<S::Ok, S::Error> {
    match addresses {
        [only] => only.serialize(to),
        several => several.serialize(to),
    }
}

/// Deserializes an address from a configuration file.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(value: D) -> Result<Option<SocketAddr>, D::Error> {
    parse(&String::deserialize(value)?).map(Some).map_err(D::Error::custom)
}

/// Deserializes a text with commas, or a list, which becomes such a text.
pub(super) fn deserialize_entries<'de, D: Deserializer<'de>>(value: D) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a string or a list of strings")]
    enum Entries {
        Text(String),
        List(Vec<String>),
    }
    Ok(Some(match Entries::deserialize(value)? {
        Entries::Text(text) => text,
        Entries::List(entries) => entries.join(", "),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_addresses_must_not_overlap() {
        for (text, expected) in [
            ("10.0.0.1, fd00::7, 10.0.0.1", "[10.0.0.1:7461, [fd00::7]:7461]"),
            ("10.0.0.1:1,10.0.1.1:2", "[10.0.0.1:1, 10.0.1.1:2]"),
            ("0.0.0.0, [::]", "[[::]:7461]"),
        ] {
            assert_eq!(format!("{:?}", parse_list(text).expect(text)), expected);
        }
        for (text, error) in [
            ("10.0.0.1, 0.0.0.0", "cannot be combined"),
            ("10.0.0.1:1, 10.0.0.1:2", "two ports"),
            ("10.0.0.1:0, 10.0.1.1", "port 0"),
            ("10.0.0.1,", "invalid listen address"),
            ("1,2,3,4,5,6,7,8,9", "at most 8"),
        ] {
            assert!(parse_list(text).expect_err(text).contains(error), "{text}");
        }
    }

    #[test]
    fn addresses_are_parsed_in_all_common_notations() {
        for (text, address) in [
            ("10.0.0.1:9000", "10.0.0.1:9000"),
            ("10.0.0.1", "10.0.0.1:7461"),
            ("fd00::7", "[fd00::7]:7461"),
            ("[fd00::7]", "[fd00::7]:7461"),
            ("0.0.0.0", "0.0.0.0:7461"),
            ("9000", "[::]:9000"),
            (":9000", "[::]:9000"),
            ("*:9000", "[::]:9000"),
        ] {
            assert_eq!(parse(text).expect(text).to_string(), address, "{text}");
        }
        for text in ["", "mgt1", "mgt1:7461", "10.0.0.1:99999", "10.0.0"] {
            assert!(parse(text).expect_err(text).contains("invalid listen address"), "{text}");
        }
    }
}
