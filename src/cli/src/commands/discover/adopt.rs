//! `collective discover adopt`: stores discovered machines in nodes, and then reads the identity of each from its BMC.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{Adoption, DiscoveredMachine, ErrorCode, Note, Response, Topic, call};
use collective_boot::ASSIGNED;
use collective_inventory::hardware_address;
use collective_nodes::noderange;

use crate::commands::hardware::{BmcpasswordArgs, Identities, bmcpassword, store_identities};
use crate::commands::node::import::{note_undo, summary};
use crate::commands::os::availability::poll_node;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, one_node, refuse};
use crate::hints::shell_word;
use crate::timeouts::MANY_TIMEOUT;

/// How long the members may take to agree on the managers of adopted nodes.
const MANAGED_WITHIN: Duration = Duration::from_secs(15);
/// How long a BMC may take to move to its final address: the duration of two temporary DHCP leases.
const MOVED_WITHIN: Duration = Duration::from_secs(120);
const INVENTORY_TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Debug, Args)]
#[command(after_help = "\
The manager of each node then logs in to its BMC once, and stores the model, serial number and UUID.
If the node already has another serial number, none of these is stored, and the exit code is 1.")]
pub(super) struct AdoptArgs {
    /// IP or MAC addresses from `collective discover` [default: all machines that match a node]
    #[arg(value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// Adopt it as this node, which is defined if necessary
    #[arg(long = "as", value_name = "NODE", requires = "addresses")]
    node: Option<String>,
    /// Replace the node's certificate, MAC address, UUID or serial number, after a hardware replacement
    #[arg(long, requires = "addresses")]
    replace: bool,
    /// Do not log in to the BMCs
    #[arg(long)]
    no_inventory: bool,
    /// Then give each BMC a new random password, as `collective bmcpassword` does
    #[arg(long, conflicts_with = "no_inventory")]
    new_password: bool,
    /// Show what would change without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &AdoptArgs) -> Result<u8, Failure> {
    let found = super::discovered(cx)?.machines;
    let machines: Vec<Adoption> = if args.addresses.is_empty() {
        let skipped = found.iter().filter(|machine| machine.problem.is_some()).filter_map(|it| it.node.as_ref());
        let skipped = fold(&skipped.map(ToString::to_string).collect());
        if !skipped.is_empty() {
            cx.note(Note::notice(format!(
                "skipped the machines that match {skipped}; `collective discover` shows why"
            )))?;
        }
        for machine in found.iter().filter(|machine| machine.node.is_none()) {
            if let Some(problem) = &machine.problem {
                cx.note(Note::notice(format!("skipped {}: {problem}", machine.sighting.label())))?;
            }
        }
        found.iter().filter_map(DiscoveredMachine::pending_adoption).collect()
    } else {
        args.addresses.iter().map(|address| select(&found, address, args.node.as_deref())).collect::<Result<_, _>>()?
    };
    if machines.is_empty() {
        cx.note(if found.is_empty() {
            "no machines were discovered; to search for BMCs: collective discover scan NETWORK"
        } else {
            "to adopt a machine that matches no node: collective discover adopt ADDRESS --as NAME"
        })?;
        return cx.print_change(&Response::unchanged("nothing to adopt"));
    }
    let adopted = machines.iter().filter(|machine| machine.sighting.kind.is_bmc());
    let bmcs: BTreeSet<_> = adopted.map(|machine| machine.node.to_string()).collect();
    if args.new_password && !bmcs.is_empty() && (args.dry_run || cx.is_open(Topic::Adoption)) {
        cx.note(format!("after the adoption, these nodes get new BMC passwords: {}", fold(&bmcs)))?;
    }
    let mut done = cx
        .call(call::Adopt { machines: machines.clone(), replace: args.replace, dry_run: args.dry_run }, MANY_TIMEOUT)?;
    note_undo(&mut done);
    if args.dry_run {
        summary::shorten(cx, &mut done.changes);
    }
    cx.print_change(&Response::Done(done))?;
    if args.dry_run || args.no_inventory || bmcs.is_empty() {
        return Ok(0);
    }
    wait_for_final_addresses(cx, &machines)?;
    let Identities { verified, mismatches, .. } = read_inventory(cx, fold(&bmcs))?;
    if args.new_password { change_passwords(cx, &bmcs, &verified) } else { Ok(u8::from(!mismatches.is_empty())) }
}

/// Waits until each BMC with a temporary address has renewed its lease, and so received the address of its node.
fn wait_for_final_addresses(cx: &mut Context<'_, '_>, machines: &[Adoption]) -> Result<(), Failure> {
    let Some(profiles) = cx.call_optional(call::Profiles, ANSWER_TIMEOUT) else { return Ok(()) };
    let began = Instant::now();
    let mut has_announced_wait = false;
    for Adoption { node, sighting, .. } in machines.iter().filter(|machine| machine.sighting.kind.is_bmc()) {
        loop {
            let statuses = poll_node(cx, &profiles, Some(node.as_str())).into_values().flatten();
            let seen: Vec<_> = statuses.filter_map(|(_, status)| status.node).collect();
            let mut offers = seen.iter().flat_map(|it| &it.offers).filter(|offer| offer.hwaddr == sighting.hwaddr);
            let moves = offers.any(|offer| offer.address.is_some_and(|new| Some(new.into()) != sighting.address));
            let mut requests = seen.iter().flat_map(|it| &it.requests);
            if !moves || requests.any(|it| it.hwaddr == sighting.hwaddr && it.outcome == ASSIGNED) {
                break;
            }
            if began.elapsed() > MOVED_WITHIN {
                cx.note(
                    Note::notice(format!("the BMC of {node} has not asked for its address; see"))
                        .with_command(format!("collective node show {node}")),
                )?;
                break;
            }
            if !std::mem::replace(&mut has_announced_wait, true) {
                cx.note("waiting until the BMCs have their final addresses")?;
            }
            sleep(Duration::from_millis(500));
        }
    }
    Ok(())
}

/// Changes the passwords of the verified BMCs. Another login to the others could lock an account, or change the
/// password of the wrong machine.
fn change_passwords(
    cx: &mut Context<'_, '_>,
    adopted: &BTreeSet<String>,
    verified: &BTreeSet<String>,
) -> Result<u8, Failure> {
    let skipped = fold(&(adopted - verified));
    if !skipped.is_empty() {
        cx.note(Note::notice(format!("the BMC password of {skipped} is unchanged")))?;
        cx.note(format!("to change it later: collective bmcpassword {}", shell_word(&skipped)))?;
    }
    let code = if verified.is_empty() { 0 } else { bmcpassword(cx, BmcpasswordArgs::confirmed(fold(verified)))? };
    Ok(code.max(u8::from(!skipped.is_empty())))
}

fn fold(nodes: &BTreeSet<String>) -> String {
    noderange::fold(nodes.iter().map(String::as_str))
}

/// Returns the adoption of the machine with an address, by the given node or else by the one that it matches.
fn select(found: &[DiscoveredMachine], address: &str, node: Option<&str>) -> Result<Adoption, Failure> {
    let mac = hardware_address(address).unwrap_or_else(|| address.to_owned());
    let has_address = |machine: &&DiscoveredMachine| {
        let seen = &machine.sighting;
        seen.hwaddr == mac || seen.endpoint().as_deref() == Some(address)
    };
    let machine = match found.iter().filter(has_address).collect::<Vec<_>>()[..] {
        [machine] => machine,
        [] => {
            return Err(refuse(
                ErrorCode::NotFound,
                format!("no discovered machine has the MAC or IP address {address}"),
                "find its address with `collective discover`, then: collective discover adopt ADDRESS --as NODE",
            ));
        }
        _ => {
            let message = format!("several machines were discovered at {address}");
            return Err(refuse(ErrorCode::BadData, message, "specify its MAC address; see: collective discover"));
        }
    };
    let node = node.map(one_node).transpose()?.or_else(|| machine.node.clone()).ok_or_else(|| {
        let message = format!("{address}: {}", machine.problem.as_deref().unwrap_or("matches no node"));
        refuse(
            ErrorCode::NotFound,
            message,
            format!("name a new or existing node: collective discover adopt {address} --as NODE"),
        )
    })?;
    Ok(machine.adoption_as(node))
}

/// Stores what the BMCs of adopted nodes report.
fn read_inventory(cx: &mut Context<'_, '_>, nodes: String) -> Result<Identities, Failure> {
    let began = Instant::now();
    while began.elapsed() < MANAGED_WITHIN {
        let found = cx.call(call::Managers { nodes: Some(nodes.clone()), why: false }, ANSWER_TIMEOUT)?;
        if found.nodes.iter().all(|node| node.manager == node.desired) {
            break;
        }
        sleep(Duration::from_millis(50));
    }
    let arguments = vec!["model,serial,uuid".to_owned()];
    let run =
        call::Run { nodes, action: "inventory".to_owned(), arguments, number: None, anyway: false, part_of: None };
    let ran = cx.call(run, INVENTORY_TIMEOUT)?;
    let identities = store_identities(cx, ran)?;
    if let Some(change) = &identities.change {
        cx.note(format!("to undo that: collective attrib undo --change {change}"))?;
    }
    Ok(identities)
}
