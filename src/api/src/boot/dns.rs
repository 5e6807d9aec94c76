//! What the members know about each other's DNS service.

use std::net::Ipv4Addr;

use collective_nodes::interfaces::names::is_dns_name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How many zones a member may be authoritative for.
const ZONES_MAX: usize = 256;

/// The address of a member in one of its boot networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootAddress {
    /// The address.
    pub address: Ipv4Addr,
    /// The netmask of the boot network.
    pub netmask: Ipv4Addr,
}

/// The DNS service of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NameServer {
    /// The addresses on which it listens.
    pub addresses: Vec<Ipv4Addr>,
    /// The zones for which it is authoritative, at most 256.
    pub zones: Vec<String>,
}

impl NameServer {
    /// Returns its first forward zone, in which the member has its name.
    pub fn domain(&self) -> Option<&str> {
        self.zones
            .iter()
            .map(String::as_str)
            .find(|zone| !zone.ends_with(".in-addr.arpa") && !zone.ends_with(".ip6.arpa"))
    }
}

/// Returns the names of DNS zones in lower case, without a final dot and without duplicates.
///
/// # Errors
/// Describes the first invalid name, or the limit on their number.
pub fn parse_zones(texts: &[String]) -> Result<Vec<String>, String> {
    if texts.len() > ZONES_MAX {
        return Err(format!("a member may have at most {ZONES_MAX} DNS zones"));
    }
    let mut zones = Vec::new();
    for text in texts {
        let zone = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        if !is_dns_name(text) {
            return Err(format!("{text:?} is not a DNS zone such as hpc.example.org or 0.10.in-addr.arpa"));
        }
        if !zones.contains(&zone) {
            zones.push(zone);
        }
    }
    Ok(zones)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_are_normalized_and_limited() {
        let zones = ["HPC.test.", "10.in-addr.arpa", "hpc.test"].map(str::to_owned);
        assert_eq!(parse_zones(&zones).expect("valid"), ["hpc.test", "10.in-addr.arpa"]);
        for invalid in ["", ".", "a..b", "*.test", "a b", "10.0.0.0/24", "10.0.0.0", &"a".repeat(64), &"a.".repeat(128)]
        {
            assert!(parse_zones(&[invalid.to_owned()]).is_err(), "{invalid}");
        }
        assert!(parse_zones(&["a".repeat(63), "a.".repeat(127)]).is_ok());
        assert!(parse_zones(&vec!["a".to_owned(); 256]).is_ok() && parse_zones(&vec!["a".to_owned(); 257]).is_err());
    }
}
