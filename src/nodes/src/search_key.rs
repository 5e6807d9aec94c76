//! Normalizes a search term for finding a node (an address, serial number or name), so that any notation matches.

use std::net::{IpAddr, SocketAddr};

use super::schema::address::{self, hardware_address};

/// A text in the one form in which it is compared.
#[derive(Debug, PartialEq, Eq)]
pub enum SearchKey {
    /// An IP address, without prefix length, port or URL.
    Address(IpAddr),
    /// A MAC address, with colons.
    Mac(String),
    /// Anything else, in lowercase.
    Text(String),
}

impl SearchKey {
    /// Reads a text as somebody typed it, or as it is stored.
    pub fn of(text: &str) -> Self {
        let text = text.trim();
        let host = address::without_url(text);
        let with_port = || host.parse().ok().map(|both: SocketAddr| both.ip());
        // The zone of a link-local address names an interface of the member, and not the machine.
        let bare = host.trim_matches(['[', ']']);
        let bare =
            bare.split_once('%').filter(|(address, _)| address.contains("::")).map_or(bare, |(address, _)| address);
        let address = address::read(&address::without_zeros(bare)).or_else(with_port);
        let mac = || hardware_address(text).map(Self::Mac);
        address.map(Self::Address).or_else(mac).unwrap_or_else(|| Self::Text(host.to_lowercase()))
    }

    /// Returns whether a value, or an item of its list, means the same.
    pub fn is(&self, value: &str) -> bool {
        Self::of(value) == *self || value.contains(',') && value.split(',').any(|item| Self::of(item) == *self)
    }

    /// Returns whether a value contains it. `10.0.1.1` is no part of `10.0.1.10`: that is another machine.
    pub fn is_in(&self, value: &str) -> bool {
        let Self::Text(text) = self else { return value.split_whitespace().any(|word| self.is(word)) };
        value.to_lowercase().contains(text)
    }

    /// Returns whether it is the name of a node, perhaps with a domain that only one of the two has.
    pub fn is_name(&self, node: &str) -> bool {
        let Self::Text(text) = self else { return self.is(node) };
        let node = node.to_lowercase();
        *text == node || text.split('.').next() == Some(&node) || node.split('.').next() == Some(text)
    }
}

/// A quick test that rejects most of the values which cannot match a [`SearchKey`], without parsing them.
#[derive(Debug)]
pub struct Prefilter(String);

impl Prefilter {
    /// Creates the filter from the characters that every notation of the key has, in this order.
    pub fn new(key: &SearchKey) -> Self {
        Self(match key {
            SearchKey::Address(IpAddr::V4(address)) => address.to_string(),
            SearchKey::Address(IpAddr::V6(_)) => "::".to_owned(),
            SearchKey::Mac(address) => address.replace(':', ""),
            SearchKey::Text(text) => text.clone(),
        })
    }

    /// Returns false only if both [`SearchKey::is`] and [`SearchKey::is_in`] would.
    pub fn may_match(&self, value: &str) -> bool {
        let mut rest = value.bytes();
        self.0.bytes().all(|wanted| rest.any(|byte| byte.eq_ignore_ascii_case(&wanted))) || !value.is_ascii()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_however_it_is_written() {
        for (text, value) in [
            ("10.0.1.1", "10.0.1.1/24"),
            ("10.0.1.1", "https://10.0.1.1:8443/redfish/v1"),
            ("10.0.1.1:623", "10.0.1.1"),
            ("010.000.001.001", "10.0.1.1"),
            ("FD00:0::1", "ipmi://[fd00::1]"),
            ("fe80::1", "fe80::1%eth0"),
            ("AA-BB-CC-00-00-01", "aa:bb:cc:00:00:01"),
            ("aabb.cc00.0001", "AA:BB:CC:00:00:01"),
            (" j300101x0", "J300101X0"),
            ("b", "a, B"),
            ("zürich", "ZÜRICH"),
        ] {
            assert!(SearchKey::of(text).is(value), "{text} is {value}");
            assert!(Prefilter::new(&SearchKey::of(text)).may_match(value), "{text} may be {value}");
        }
        for (text, value) in [("10.0.1.1", "10.0.1.10"), ("10.0.1.1", "110.0.1.1"), ("j3", "K3")] {
            assert!(!SearchKey::of(text).is(value) && !SearchKey::of(text).is_in(value), "{text} is not {value}");
        }
        assert!(SearchKey::of("N1.example.org").is_name("n1") && SearchKey::of("n1").is_name("N1.example.org"));
        assert!(!Prefilter::new(&SearchKey::of("10.0.1.7")).may_match("10.0.1.1"));
        assert!(!SearchKey::of("n1.a.org").is_name("n1.b.org"));
    }
}
