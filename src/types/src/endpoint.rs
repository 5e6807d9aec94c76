//! Parses the addresses at which members are called. The daemon and `config check` share it, so that they agree.

use std::net::SocketAddr;

use crate::subnet::Subnet;
use crate::url::split_port;

/// An entry of the configuration key `advertise`.
#[derive(Debug)]
pub enum AdvertisedEntry {
    /// The member's addresses in this network.
    Network(Subnet),
    /// An address or host name, as [`host_port`] formats it.
    Endpoint(String),
}

impl AdvertisedEntry {
    /// Splits the value of `advertise` into its entries.
    pub fn split(text: &str) -> impl Iterator<Item = &str> {
        text.split([',', ' ']).map(str::trim).filter(|entry| !entry.is_empty())
    }

    /// Parses an entry. `port` is the default port.
    ///
    /// # Errors
    /// A message that names the entry.
    pub fn parse(entry: &str, port: u16) -> Result<Self, String> {
        if entry.contains('/') {
            return entry
                .parse()
                .map(Self::Network)
                .map_err(|why| format!("the advertised network {entry:?} is not valid: {why}"));
        }
        host_port(entry, port)
            .map(Self::Endpoint)
            .ok_or_else(|| format!("the advertised address {entry:?} is not a valid address"))
    }
}

/// Parses an entry of the configuration key `seeds`. `port` is the default port.
///
/// # Errors
/// A message that names the seed.
pub fn parse_seed(seed: &str, port: u16) -> Result<String, String> {
    host_port(seed, port).ok_or_else(|| format!("the seed {seed:?} is not a valid address or host name"))
}

/// Formats an address or host name with its port, which defaults to `port`. Returns none if it cannot be called.
pub fn host_port(text: &str, port: u16) -> Option<String> {
    let text = text.trim();
    let (host, own_port) = split_port(text);
    let port = own_port.map_or(Ok(port), str::parse).ok()?;
    // Only a socket address may have the number of an interface.
    let address = text.parse::<SocketAddr>().ok().or_else(|| Some(SocketAddr::new(host.parse().ok()?, port)));
    if let Some(address) = address {
        return is_callable(address).then(|| address.to_string());
    }
    if text.starts_with('[') || (own_port.is_some() && port == 0) {
        return None;
    }

    let is_label = |label: &str| {
        !label.is_empty()
            && label.len() <= 63
            && !label.starts_with('-')
            && label.chars().all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_'))
    };
    let host = host.strip_suffix('.').unwrap_or(host);
    let is_host = host.len() <= 253 && host.split('.').all(is_label);
    // Only digits and dots, but not an address: a typing error, not a name.
    let is_number = host.chars().all(|letter| letter.is_ascii_digit() || letter == '.');
    (is_host && !is_number).then(|| format!("{host}:{port}"))
}

/// Returns whether packets can be sent to an address at all.
fn is_callable(address: SocketAddr) -> bool {
    !address.ip().is_unspecified() && !address.ip().is_multicast() && address.port() > 0
}
