//! `collective os dns`: turns the DNS service of this member on or off.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use collective_api::{ErrorCode, Response, call, parse_zones};
use collective_config::DaemonArgs;
use collective_provision::preview::boot_nodes;
use collective_types::count::count;
use collective_types::name::NodeName;

use super::serve::{reconfigure, require_local};
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse, refuse_unused};

const DNS_CONFIG: &str = "/etc/collective/conf.d/dns.toml";
/// How long the restarted service may take to read a large inventory, and to publish its settings.
const PUBLISHED_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(crate) struct DnsArgs {
    /// Whether this member answers DNS queries
    state: State,
    /// Be authoritative for this zone, such as hpc.example.org or 0.10.in-addr.arpa; the zones replace those of an
    /// earlier call
    #[arg(long, value_name = "ZONE", value_delimiter = ',')]
    zone: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum State {
    On,
    Off,
}

/// Sets `boot_dns` and `boot_dns_zones` in this machine's configuration, and waits until the nodes get the result.
pub(super) fn run(cx: &mut Context<'_, '_>, args: &DnsArgs) -> Result<u8, Failure> {
    let is_on = args.state == State::On;
    refuse_unused(&[("--zone", !is_on && !args.zone.is_empty())], "with off")?;
    let zones = parse_zones(&args.zone).map_err(|why| refuse(ErrorCode::BadData, why, "nothing was changed"))?;
    require_local(cx)?;
    require_boot_network(cx)?;

    let before = resolvers(cx)?;
    let text = if is_on { format!("boot_dns = true\nboot_dns_zones = {zones:?}\n") } else { String::new() };
    reconfigure(DNS_CONFIG, &text)?;
    let addresses = await_publication(cx, is_on.then_some(&zones))?;
    let changed = resolvers(cx)?.into_iter().filter(|(node, now)| before.get(node) != Some(now)).count();

    let state = if is_on { format!("serves DNS on {}", addresses.join(", ")) } else { "serves no DNS".to_owned() };
    cx.print_change(&Response::done(format!("this member {state}; new resolvers for {}", count(changed, "node"))))
}

fn require_boot_network(cx: &Context<'_, '_>) -> Result<(), Failure> {
    let loaded = DaemonArgs::default().load(cx.environment.clone());
    let (config, _) = loaded.map_err(|error| refuse(ErrorCode::Configuration, error.to_string(), ""))?;
    if config.boot.is_none() {
        let message = "DNS is part of the boot service, and no boot network is configured";
        return Err(refuse(ErrorCode::Configuration, message, "for example: collective os enable 10.0.0.0/24"));
    }
    Ok(())
}

/// Returns the members that each node has as its resolvers, on all of its interfaces.
fn resolvers(cx: &mut Context<'_, '_>) -> Result<BTreeMap<NodeName, Vec<Ipv4Addr>>, Failure> {
    let mut found = BTreeMap::new();
    for node in boot_nodes(cx)? {
        found.insert(node.node, node.interfaces.into_iter().flat_map(|interface| interface.dns).collect());
    }
    Ok(found)
}

/// Waits until the service has published these zones, or for none that it serves no DNS. Returns its addresses.
fn await_publication(cx: &mut Context<'_, '_>, zones: Option<&Vec<String>>) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + PUBLISHED_WITHIN;
    loop {
        let version = cx.call(call::BootVersion, ANSWER_TIMEOUT)?;
        let published = cx.call(call::Profiles, ANSWER_TIMEOUT)?.name_servers.remove(&version.member);
        let is_late = Instant::now() >= deadline;
        match published {
            None if zones.is_none() => return Ok(Vec::new()),
            Some(server) if zones == Some(&server.zones) && !server.addresses.is_empty() => {
                return Ok(server.addresses.iter().map(Ipv4Addr::to_string).collect());
            }
            // An empty list may still be that of the previous process, so it counts only at the deadline.
            Some(server) if zones == Some(&server.zones) && is_late => {
                let message = format!("{DNS_CONFIG} is written, but the boot service cannot listen on port 53");
                return Err(refuse(ErrorCode::Failure, message, "for the cause: collective check"));
            }
            _ if version.stale => {
                let message = format!("{DNS_CONFIG} is written, but nodes get new resolvers only once there is quorum");
                return Err(refuse(ErrorCode::TryAgain, message, "collective status"));
            }
            _ if is_late => {
                let message = format!("{DNS_CONFIG} is written, but the boot service has not applied it");
                return Err(refuse(ErrorCode::Failure, message, "look for another boot_dns: collective config show"));
            }
            _ => sleep(POLL_EVERY),
        }
    }
}
