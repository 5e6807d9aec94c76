//! `collective node replace`: forgets the hardware of a node, and learns that of its new board or machine.

use clap::Args;
use collective_api::{EntityAttributes, ErrorCode, Ran, Request, Target, Wait, call};
use collective_nodes::attributes::assigned_name;
use collective_nodes::schema::{self, CONTROLLER, bmc_password};

use crate::commands::hardware::{BmcpasswordArgs, bmcpassword, store_identities};
use crate::commands::run::trouble;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, one_node, refuse};
use crate::prompts::is_interactive;
use crate::timeouts::MANY_TIMEOUT;

const BMC_CERTIFICATE: &str = "pubkeys.tls_hardwaremanager";
/// What belongs to the hardware, beside the MAC addresses.
const OF_HARDWARE: [&str; 9] = [
    "id.model",
    "id.serial",
    "id.uuid",
    "pubkeys.ssh",
    "pubkeys.ssh_hardwaremanager",
    BMC_CERTIFICATE,
    bmc_password::CURRENT,
    bmc_password::NEXT,
    bmc_password::PENDING,
];

#[derive(Debug, Args)]
#[command(after_help = "\
collective node replace n5 bmcpass=FACTORY-PASSWORD

It clears the node's own serial number, UUID, model, MAC addresses, host key, BMC certificate and BMC
password. Then it trusts the certificate that the BMC presents, reads the new values from the BMC,
and sets a random password if the old BMC had one. Name, location, groups and addresses stay.")]
pub(crate) struct ReplaceArgs {
    /// The node
    node: String,
    /// Values of the new hardware, such as bmcpass or net.hwaddr
    #[arg(value_name = "ATTR=VALUE")]
    assignments: Vec<String>,
    /// Do not contact the BMC; use `collective discover` once it is connected
    #[arg(long)]
    no_inventory: bool,
    /// Show what would change
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &ReplaceArgs) -> Result<u8, Failure> {
    let name = one_node(&args.node)?.to_string();
    let node = attributes_of(cx, &name)?;
    let is_assigned = |name: &str| args.assignments.iter().any(|text| schema::resolve(assigned_name(text)) == name);
    let own = node.attributes.iter().filter(|(_, held)| held.value.is_some() && held.inherited_from.is_none());
    let mut clear: Vec<_> = own.map(|(name, _)| name.to_string()).collect();
    clear.retain(|name| (OF_HARDWARE.contains(&name.as_str()) || is_hwaddr(name)) && !is_assigned(name));
    if !clear.is_empty() && !args.yes && !args.dry_run && is_interactive(cx) {
        let question = format!("{name} will lose {}. Continue?", clear.join(", "));
        if !cx.confirm(&question)? {
            return Err(refuse(ErrorCode::NeedsForce, "nothing was changed", ""));
        }
    }
    let had_hwaddr = clear.iter().any(|name| is_hwaddr(name));
    if !clear.is_empty() || !args.assignments.is_empty() {
        cx.change(&write(&name, args.assignments.clone(), clear, args.dry_run), MANY_TIMEOUT)?;
    }
    let now = attributes_of(cx, &name)?;
    if args.dry_run || args.no_inventory || value(&now, CONTROLLER).is_none() {
        return Ok(0);
    }
    if value(&now, BMC_CERTIFICATE).is_none() {
        trust_certificate(cx, &name)?;
    }
    let inventory = run_action(cx, &name, "inventory", &["model,serial,uuid,mac"])?;
    if !store_identities(cx, inventory)?.verified.contains(&name) {
        let message = format!("the old hardware of {name} is forgotten, but its new BMC was not read");
        let hint = format!("once it is connected: collective node replace {name} bmcpass=PASSWORD");
        return Err(refuse(ErrorCode::Failure, message, hint));
    }
    if value(&node, bmc_password::CHANGED).is_some() {
        let code = bmcpassword(cx, BmcpasswordArgs::confirmed(name.clone()))?;
        if code != 0 {
            return Ok(code);
        }
    }
    let stored = attributes_of(cx, &name)?;
    let has_hwaddr = stored.attributes.iter().any(|(name, held)| is_hwaddr(name.as_str()) && held.value.is_some());
    if had_hwaddr && !has_hwaddr {
        cx.note(&format!("! {name} has no MAC address now; set net.hwaddr, or adopt its NIC: collective discover"))?;
    } else {
        cx.note(&format!("to check its interfaces before you deploy it: collective node show {name}"))?;
    }
    Ok(0)
}

fn is_hwaddr(attribute: &str) -> bool {
    attribute.starts_with("net.") && attribute.ends_with(".hwaddr")
}

fn attributes_of(cx: &mut Context<'_, '_>, name: &str) -> Result<EntityAttributes, Failure> {
    let request =
        call::Attributes { target: Target::Nodes(name.to_owned()), names: Vec::new(), blame: true, stale: false };
    let found = cx.call(request, ANSWER_TIMEOUT)?.nodes.into_iter().find(|node| node.node == name);
    found.ok_or_else(|| refuse(ErrorCode::Usage, format!("{name} is a group, not a node"), "specify a single node"))
}

fn value<'a>(node: &'a EntityAttributes, attribute: &str) -> Option<&'a str> {
    let (_, held) = node.attributes.iter().find(|(name, _)| name.as_str() == attribute)?;
    held.value.as_deref().filter(|value| !value.is_empty())
}

fn write(node: &str, assignments: Vec<String>, clear: Vec<String>, dry_run: bool) -> Request {
    let target = Target::Nodes(node.to_owned());
    Request::SetAttributes { target, assignments, clear, wait: Wait::Majority, dry_run, yes: true }
}

fn run_action(cx: &mut Context<'_, '_>, node: &str, action: &str, arguments: &[&str]) -> Result<Ran, Failure> {
    let arguments = arguments.iter().map(|&word| word.to_owned()).collect();
    // Whoever repairs a node has usually reserved it, and these actions only read.
    let (nodes, action) = (node.to_owned(), action.to_owned());
    cx.call(call::Run { nodes, action, arguments, number: None, anyway: true, part_of: None }, MANY_TIMEOUT)
}

/// Stores the fingerprint of the BMC's certificate. A BMC that speaks only IPMI has none.
fn trust_certificate(cx: &mut Context<'_, '_>, node: &str) -> Result<(), Failure> {
    let ran = run_action(cx, node, "certificate", &[])?;
    let mut lines =
        ran.results.iter().filter(|result| trouble(result).is_none()).flat_map(|result| result.lines(false));
    let Some(fingerprint) = lines.find_map(|line| line.strip_prefix(BMC_CERTIFICATE)?.strip_prefix(": ")) else {
        return Ok(());
    };
    cx.request(&write(node, vec![format!("{BMC_CERTIFICATE}={fingerprint}")], Vec::new(), false), MANY_TIMEOUT)?;
    cx.note(&format!("trusted the BMC's certificate {fingerprint}"))
}
