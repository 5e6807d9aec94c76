//! `collective discover`: lists the machines that members have seen, scans for BMCs, and adopts machines as nodes.

mod adopt;
mod confluent;
mod scan;

use std::net::IpAddr;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use collective_api::{Discovered, Done, ErrorCode, Note, Request, Response, Sighting, SightingKind, call};
use collective_inventory::hardware_address;
use collective_types::count::count;
use collective_types::name::MemberName;

use crate::commands::os::availability::poll_servers;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::fold_for_people;
use crate::membership::query_members;
use crate::options::Format;
use crate::permissions::check_permission;
use crate::render::Form;
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
#[command(after_help = "\
Machines are matched to nodes by MAC address, UUID, serial number or switch port:

  collective node import delivery.csv
  collective discover scan 10.0.1.0/24
  collective discover adopt

Members remember what they have seen for a day, or until they restart. -o wide shows more columns.")]
pub(crate) struct DiscoverArgs {
    #[command(subcommand)]
    action: Option<DiscoverAction>,
}

#[derive(Debug, Subcommand)]
enum DiscoverAction {
    /// List the machines that all members have seen, with the nodes that they match
    List,
    /// Search for BMCs by Redfish, IPMI and SSDP, without sending any credentials
    Scan {
        /// IPv4 network of at most 4,096 addresses, such as 10.0.1.0/24 [default: only SSDP]
        network: Option<String>,
    },
    /// Store the addresses and identities of machines in their nodes
    Adopt(adopt::AdoptArgs),
    /// Report a machine that another DHCP server has seen
    Saw(SawArgs),
    /// Forget all machines that the members have seen; nodes are not changed
    Clear,
    /// Confluent's nodediscover
    #[command(hide = true)]
    Confluent(confluent::ConfluentArgs),
}

#[derive(Debug, Args)]
struct SawArgs {
    /// Its MAC address
    mac: String,
    /// Its IP address
    address: Option<IpAddr>,
    /// It asked for network boot
    #[arg(long)]
    pxe: bool,
    /// Its UUID (DHCP option 97)
    #[arg(long)]
    uuid: Option<String>,
    /// The switch that the relay reported (DHCP option 82)
    #[arg(long, value_name = "NAME")]
    switch: Option<String>,
    /// The port on that switch
    #[arg(long, value_name = "NAME")]
    port: Option<String>,
}

/// Runs a subcommand.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: DiscoverArgs) -> Result<u8, Failure> {
    match args.action.unwrap_or(DiscoverAction::List) {
        DiscoverAction::List => {
            let found = discovered(cx)?;
            print(cx, found, "no machines were discovered; to search for BMCs: collective discover scan NETWORK")
        }
        DiscoverAction::Scan { network } => scan::run(cx, network.as_deref()),
        DiscoverAction::Adopt(args) => adopt::run(cx, &args),
        DiscoverAction::Saw(args) => saw(cx, args),
        DiscoverAction::Clear => {
            let done = clear(cx)?;
            cx.print_change(&Response::Done(done))
        }
        DiscoverAction::Confluent(args) => confluent::run(cx, &args),
    }
}

/// Returns the machines that all members have discovered, and prints a note if the list is incomplete.
fn discovered(cx: &mut Context<'_, '_>) -> Result<Discovered, Failure> {
    let found = cx.call(call::Discover, MANY_TIMEOUT)?;
    if !found.unreachable.is_empty() {
        let members = fold_for_people(found.unreachable.iter().map(MemberName::as_str));
        cx.note(Note::caution(format!("{members} did not respond; machines seen only there are missing")))?;
    }
    Ok(found)
}

fn note_full_pools(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    let Some(profiles) = cx.call_optional(call::Profiles, ANSWER_TIMEOUT) else { return Ok(()) };
    let statuses = poll_servers(cx, &profiles).into_values().flatten();
    let networks: BTreeSet<_> = statuses.flat_map(|(_, status)| status.full_pools).collect();
    networks.iter().try_for_each(|network| {
        cx.note(Note::notice(format!(
            "the address pool of {network} is full; enlarge boot_pool, or adopt machines and wait for an hour"
        )))
    })
}

fn print(cx: &mut Context<'_, '_>, found: Discovered, if_none: &str) -> Result<u8, Failure> {
    note_full_pools(cx)?;
    if found.malformed > 0 {
        cx.note(format!("skipped: {}", count(found.malformed as usize, "malformed response")))?;
    }
    if found.machines.is_empty() && matches!(cx.format, Format::Table | Format::Wide) {
        cx.note(if_none)?;
        return Ok(0);
    }
    let pending = found.machines.iter().filter_map(|machine| machine.pending_adoption()).count();
    cx.print(&Response::Discovered(found), Form::Plain)?;
    if pending > 0 {
        cx.note(format!("{} can be adopted: collective discover adopt", count(pending, "machine")))?;
    }
    Ok(0)
}

fn saw(cx: &mut Context<'_, '_>, args: SawArgs) -> Result<u8, Failure> {
    let invalid = || refuse(ErrorCode::BadData, format!("{:?} is not a MAC address", args.mac), "");
    let sighting = Sighting {
        kind: if args.pxe { SightingKind::Pxe } else { SightingKind::Dhcp },
        hwaddr: hardware_address(&args.mac).ok_or_else(invalid)?,
        address: args.address,
        uuid: args.uuid.unwrap_or_default(),
        switch: args.switch.unwrap_or_default(),
        switchport: args.port.unwrap_or_default(),
        ..Sighting::default()
    };
    cx.change(&Request::ReportSightings(call::ReportSightings { sightings: vec![sighting] }), ANSWER_TIMEOUT)
}

fn clear(cx: &mut Context<'_, '_>) -> Result<Done, Failure> {
    check_permission(cx, Request::ForgetSightings)?;
    let cleared = query_members(cx, call::ForgetSightings, "its list of discovered machines was not cleared")?;
    let changed = Some(cleared.iter().any(|done| done.changed != Some(false)));
    let message = "the list of discovered machines is empty".to_owned();
    Ok(Done { message, changed, ..Done::default() })
}
