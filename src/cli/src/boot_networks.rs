//! Parses the configuration keys `boot` and `boot_pool`.

use collective_boot::{Network, Pool};

pub(crate) fn parse_networks(text: &str) -> Result<Vec<Network>, String> {
    text.split(',').map(str::parse).collect()
}

pub(crate) fn parse_pools(text: &str, networks: &[Network]) -> Result<Vec<Pool>, String> {
    let parse = |range: &str| match range.parse::<Pool>()? {
        pool if networks.iter().any(|network| pool.is_in(*network)) => Ok(pool),
        _ => Err(format!("the pool {} is not among the hosts of one boot network", range.trim())),
    };
    text.split(',').map(parse).collect()
}
