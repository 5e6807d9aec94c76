//! Parses static routes, in the notation of `ip route` or in that of NetworkManager.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use collective_types::subnet::Subnet;

use super::prefix_length;
use crate::schema::address;

/// How many routes one attribute may have.
const ROUTES_MAX: usize = 64;

/// A static route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The first address of the network that it leads to.
    pub destination: IpAddr,
    /// The prefix length of that network.
    pub prefix: u8,
    /// The next hop; none for a network on the link.
    pub gateway: Option<IpAddr>,
    /// Of several routes to one network, the one with the lowest metric is used.
    pub metric: Option<u32>,
}

/// Parses routes of the form `NETWORK|default [[via] GATEWAY] [[metric] N]`, separated by commas.
///
/// # Errors
/// The rule that the text violates, as the end of a sentence that starts with it.
pub fn parse(text: &str) -> Result<Vec<Route>, String> {
    let items: Vec<_> = text.split([',', '\n']).filter(|item| !item.trim().is_empty()).collect();
    if items.len() > ROUTES_MAX {
        return Err(format!("must have at most {ROUTES_MAX} routes"));
    }
    let routes: Option<Vec<_>> = items.into_iter().map(parse_one).collect();
    routes.ok_or_else(|| "must be a comma-separated list of routes such as 10.2.0.0/16 via 10.0.0.254".to_owned())
}

fn parse_one(text: &str) -> Option<Route> {
    let mut words = text.split_whitespace().peekable();
    let network = words.next()?;
    let has_via = words.next_if_eq(&"via").is_some();
    let gateway: Option<IpAddr> = words.peek().and_then(|word| word.parse().ok());
    if gateway.is_some() {
        words.next();
    } else if has_via {
        return None;
    }
    let metric = match words.collect::<Vec<_>>()[..] {
        [] => None,
        [number] | ["metric", number] => Some(number.parse().ok()?),
        _ => return None,
    };
    if network == "default" {
        let destination = if gateway?.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        return Some(Route { destination, prefix: 0, gateway, metric });
    }
    let destination = address::read(network)?;
    let prefix = prefix_length(network).unwrap_or(if destination.is_ipv4() { 32 } else { 128 });
    let is_one_version = gateway.is_none_or(|gateway| gateway.is_ipv4() == destination.is_ipv4());
    // The kernel rejects a network with host bits.
    let is_network = Subnet::of(destination, prefix).to_string() == format!("{destination}/{prefix}");
    (is_one_version && is_network).then_some(Route { destination, prefix, gateway, metric })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_notations_give_the_same_routes_and_anything_else_is_refused() {
        let routes = parse("10.2.0.0/16 via 10.0.0.254 metric 5, default via fd00::1, 10.3.0.7").expect("routes");
        assert_eq!(parse("10.2.0.0/255.255.0.0 10.0.0.254 5,::/0 fd00::1,10.3.0.7/32"), Ok(routes.clone()));
        assert_eq!((routes[0].prefix, routes[0].metric, routes[2].gateway), (16, Some(5), None));
        for wrong in
            ["default", "10.2.0.1/16", "10.2.0.0/16 via", "10.2.0.0/16 fd00::1", "10.2.0.0/16 table=7", "lan", "::/129"]
        {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
        assert!(parse(&"10.3.0.7,".repeat(ROUTES_MAX + 1)).is_err());
    }
}
