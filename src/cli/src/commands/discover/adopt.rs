//! `collective discover adopt`: stores discovered machines in nodes, and then reads the identity of each from its BMC.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{Adoption, DiscoveredMachine, ErrorCode, Note, Response, Topic, call};
use collective_boot::ASSIGNED;
use collective_inventory::hardware_address;
use collective_nodes::noderange;

use crate::commands::hardware::commission::{Replacement, attributes_of, read_inventory};
use crate::commands::hardware::{Identities, change_passwords, make_static, store_identities};
use crate::commands::node::import::{note_undo, summary};
use crate::commands::os::availability::poll_node;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, one_node, refuse};
use crate::hints::shell_word;
use crate::timeouts::MANY_TIMEOUT;

/// How long the members may take to agree on the managers of adopted nodes.
const MANAGED_WITHIN: Duration = Duration::from_secs(15);
/// How long a BMC may take to move to its final address: the duration of two temporary DHCP leases.
const MOVED_WITHIN: Duration = Duration::from_secs(120);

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
    /// Replace the node's old hardware, as `collective node replace` does
    #[arg(long, requires = "addresses")]
    replace: bool,
    /// Do not log in to the BMCs
    #[arg(long)]
    no_inventory: bool,
    /// Then give each BMC a new random password, as `collective bmcpassword` does
    #[arg(long, conflicts_with = "no_inventory")]
    new_password: bool,
    /// Then make the address of each BMC static, as `collective bmcnetwork --apply` does
    #[arg(long = "static", conflicts_with = "no_inventory")]
    is_static: bool,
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
    if !bmcs.is_empty() && (args.dry_run || cx.is_open(Topic::Adoption)) {
        for (is_wanted, what) in [(args.new_password, "new BMC passwords"), (args.is_static, "static BMC addresses")] {
            if is_wanted {
                cx.note(format!("after the adoption, these nodes get {what}: {}", fold(&bmcs)))?;
            }
        }
    }

    // A node that the adoption defines has no old hardware.
    let replaced = if args.replace { bmcs.iter().collect() } else { Vec::new() };
    let old_nodes: Vec<_> = replaced.into_iter().filter_map(|node| attributes_of(cx, node).ok()).collect();
    let mut done = cx
        .call(call::Adopt { machines: machines.clone(), replace: args.replace, dry_run: args.dry_run }, MANY_TIMEOUT)?;
    note_undo(&mut done);
    if args.dry_run {
        summary::shorten(cx, &mut done.changes);
    }
    let has_changed = done.changed != Some(false);
    cx.print_change(&Response::Done(done))?;
    if args.dry_run || args.no_inventory || bmcs.is_empty() {
        return Ok(0);
    }

    let mut replacements = Vec::new();
    if has_changed {
        for before in old_nodes {
            let cleared = attributes_of(cx, &before.node)?;
            replacements.push(Replacement::new(before, cleared));
        }
    }
    wait_for_final_addresses(cx, &machines)?;
    wait_for_managers(cx, &bmcs)?;
    commission(cx, args, &bmcs, &replacements)
}

/// Stores what the BMCs of adopted nodes report, and gives them their passwords and static addresses.
fn commission(
    cx: &mut Context<'_, '_>,
    args: &AdoptArgs,
    bmcs: &BTreeSet<String>,
    replacements: &[Replacement],
) -> Result<u8, Failure> {
    let replaced: BTreeSet<_> = replacements.iter().map(|it| it.node().to_owned()).collect();
    let facts = if replaced.is_empty() { "model,serial,uuid" } else { Replacement::FACTS };
    let (inventory, renewed) =
        read_inventory(cx, &fold(bmcs), facts, if args.new_password { bmcs } else { &replaced })?;

    let mut changes = Vec::new();
    for replacement in replacements {
        changes.extend(replacement.restore_staying_nics(cx, &inventory)?);
    }
    let Identities { verified, mismatches, change } = store_identities(cx, inventory)?;
    changes.extend(change);
    for replacement in replacements.iter().filter(|it| verified.contains(it.node())) {
        changes.extend(replacement.store_interfaces(cx)?);
        replacement.note_next_step(cx)?;
    }
    for change in changes.iter().rev() {
        cx.note(format!("to undo that: collective attrib undo --change {change}"))?;
    }

    // Another login to the other BMCs could lock an account, or change the wrong machine.
    let mut code = u8::from(!mismatches.is_empty());
    let rotated = replacements.iter().filter(|it| it.had_random_password()).map(|it| it.node().to_owned());
    let due = &(if args.new_password { bmcs.clone() } else { rotated.collect() }) - &renewed;
    code = code.max(note_skipped(cx, &(&due - &verified), "password", "bmcpassword", "")?);
    if !due.is_disjoint(&verified) {
        code = code.max(change_passwords(cx, fold(&(&due & &verified)))?);
    }
    if args.is_static {
        code = code.max(note_skipped(cx, &(bmcs - &verified), "address", "bmcnetwork", " --apply")?);
        if !verified.is_empty() {
            code = code.max(make_static(cx, &fold(&verified))?);
        }
    }
    Ok(code.max(u8::from(!renewed.is_subset(&verified))))
}

/// Names the nodes whose BMC keeps a setting, and the command that changes it. Returns the exit code.
fn note_skipped(
    cx: &mut Context<'_, '_>,
    nodes: &BTreeSet<String>,
    setting: &str,
    command: &str,
    option: &str,
) -> Result<u8, Failure> {
    if nodes.is_empty() {
        return Ok(0);
    }
    let nodes = fold(nodes);
    cx.note(Note::notice(format!("the BMC {setting} of {nodes} is unchanged")))?;
    cx.note(format!("to change it later: collective {command} {}{option}", shell_word(&nodes)))?;
    Ok(1)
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

/// Waits until the members agree on the managers of adopted nodes.
fn wait_for_managers(cx: &mut Context<'_, '_>, nodes: &BTreeSet<String>) -> Result<(), Failure> {
    let began = Instant::now();
    while began.elapsed() < MANAGED_WITHIN {
        let found = cx.call(call::Managers { nodes: Some(fold(nodes)), why: false }, ANSWER_TIMEOUT)?;
        if found.nodes.iter().all(|node| node.manager == node.desired) {
            break;
        }
        sleep(Duration::from_millis(50));
    }
    Ok(())
}
