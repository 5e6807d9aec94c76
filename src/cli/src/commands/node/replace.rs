//! `collective node replace`: forgets the hardware of a node, and learns that of its new board or machine.

use clap::Args;
use collective_api::{Done, EntityAttributes, ErrorCode, Note, Question, Ran, Request, Target, Topic, Wait, call};
use collective_nodes::attributes::assigned_name;
use collective_nodes::interfaces::{self, Interface};
use collective_nodes::schema::address::hardware_address;
use collective_nodes::schema::{self, CONTROLLER, bmc_password};
use collective_types::name::AttributeName;

use crate::commands::hardware::{BmcpasswordArgs, bmcpassword, read_macs, store_identities};
use crate::commands::run::trouble;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, one_node, refuse};
use crate::timeouts::MANY_TIMEOUT;

const BMC_CERTIFICATE: &str = "pubkeys.tls_hardwaremanager";
/// The attributes that identify the hardware, besides the MAC addresses.
const OF_HARDWARE: [&str; 10] = [
    "id.model",
    "id.serial",
    "id.uuid",
    "pubkeys.ssh",
    "pubkeys.ssh_hardwaremanager",
    "pubkeys.tpm",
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
    /// Keep the MAC addresses of these named interfaces, such as add-in cards that stay
    #[arg(long, value_name = "INTERFACES", value_delimiter = ',')]
    keep: Vec<String>,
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
    let clear = attributes_to_clear(&node, &args.assignments, &args.keep)?;
    let hwaddrs = clear.iter().filter(|name| is_hwaddr(name));
    let old_hwaddrs: Vec<_> = hwaddrs.filter_map(|name| Some((name.clone(), value(&node, name)?))).collect();
    let old_interfaces = interfaces_of(&node);

    // No BMC reports an InfiniBand adapter, so its address would not come back.
    for (attribute, address) in &old_hwaddrs {
        if let Some(adapter) =
            old_interfaces.iter().find(|it| it.is_infiniband() && it.attribute("hwaddr") == *attribute)
        {
            cx.note(Note::caution(format!(
                "{name} loses {attribute}={address}; if that InfiniBand adapter stays, use --keep {}",
                adapter.name
            )))?;
        }
    }
    if !clear.is_empty() && !args.dry_run {
        cx.confirm(&Question::new(Topic::Replacement, format!("{name} will lose {}", clear.join(", "))))?;
    }

    let mut changes = Vec::new();
    if !clear.is_empty() || !args.assignments.is_empty() {
        let response =
            cx.request(&write(&name, args.assignments.clone(), clear.clone(), args.dry_run), MANY_TIMEOUT)?;
        cx.print_change(&response)?;
        changes.extend(Done::try_from(response)?.change);
    }
    if !clear.is_empty() && !args.dry_run {
        cx.note(format!("cleared: {}", clear.join(", ")))?;
    }

    let now = attributes_of(cx, &name)?;
    if args.dry_run || args.no_inventory || value(&now, CONTROLLER).is_none() {
        note_undo(cx, &changes)?;
        return Ok(0);
    }
    if value(&now, BMC_CERTIFICATE).is_none() {
        changes.extend(trust_certificate(cx, &name)?);
    }
    let inventory = run_action(cx, &name, "inventory", &["model,serial,uuid,mac"])?;
    let staying = staying_hwaddrs(&old_hwaddrs, &inventory.results.iter().flat_map(read_macs).collect::<Vec<_>>());
    if !staying.is_empty() {
        changes.extend(store(cx, &name, staying.clone(), Vec::new())?);
        cx.note(format!("kept, because the new BMC reports them: {}", staying.join(" ")))?;
    }
    let identities = store_identities(cx, inventory)?;
    changes.extend(identities.change);
    if !identities.verified.contains(&name) {
        note_undo(cx, &changes)?;
        let message = format!("the old hardware of {name} is forgotten, but its new BMC was not read");
        let hint = format!("once it is connected: {}", retry_command(&name, &args.assignments, &args.keep));
        return Err(refuse(ErrorCode::Failure, message, hint));
    }
    if let Some(boot) = boot_attribute(&old_interfaces, &old_hwaddrs) {
        changes.extend(keep_boot_interface(cx, &now, &staying, &boot)?);
    }
    note_undo(cx, &changes)?;

    if value(&node, bmc_password::CHANGED).is_some() {
        let code = bmcpassword(cx, BmcpasswordArgs::confirmed(name.clone()))?;
        if code != 0 {
            return Ok(code);
        }
    }
    let stored = attributes_of(cx, &name)?;
    let has_hwaddr = stored.attributes.iter().any(|(name, held)| is_hwaddr(name.as_str()) && held.value.is_some());
    if !old_hwaddrs.is_empty() && !has_hwaddr {
        cx.note(
            Note::notice(format!("{name} has no MAC address now; set net.hwaddr, or adopt its NIC"))
                .with_command("collective discover"),
        )?;
    } else {
        cx.note(format!("to check its interfaces before you deploy it: collective node show {name}"))?;
    }
    Ok(0)
}

/// Names the commands that undo all changes. Undoing only one would mix the old hardware with the new.
fn note_undo(cx: &mut Context<'_, '_>, changes: &[String]) -> Result<(), Failure> {
    if changes.is_empty() {
        return Ok(());
    }
    let commands: Vec<_> = changes.iter().rev().map(|id| format!("collective attrib undo --change {id}")).collect();
    cx.note(format!("to undo it: {}", commands.join(" && ")))
}

/// Returns the command that repeats a replacement. Without the same arguments, it would clear what they have spared.
fn retry_command(node: &str, assignments: &[String], keep: &[String]) -> String {
    let mut words = vec![format!("collective node replace {node}")];
    if !keep.is_empty() {
        words.push(format!("--keep {}", keep.join(",")));
    }
    for assignment in assignments.iter().filter(|text| !schema::is_sealed(schema::resolve(assigned_name(text)))) {
        let (name, value) = assignment.split_once('=').unwrap_or((assignment, ""));
        words.push(format!("{name}={}", shlex::try_quote(value).unwrap_or_default()));
    }
    words.push("bmcpass=PASSWORD".to_owned());
    words.join(" ")
}

/// Returns the node's own attributes that belong to its old hardware, except those that the user assigns or keeps.
fn attributes_to_clear(
    node: &EntityAttributes,
    assignments: &[String],
    keep: &[String],
) -> Result<Vec<String>, Failure> {
    let mut spared: Vec<_> = assignments.iter().map(|text| schema::resolve(assigned_name(text)).to_string()).collect();
    for interface in keep {
        let attribute = format!("net.{interface}.hwaddr");
        if value(node, &attribute).is_none() {
            let message = format!("nothing was changed: {} has no {attribute} to keep", node.node);
            return Err(refuse(ErrorCode::NotFound, message, format!("collective node show {}", node.node)));
        }
        spared.push(attribute);
    }
    let own = node.attributes.iter().filter(|(_, held)| held.value.is_some() && held.inherited_from.is_none());
    let mut clear: Vec<_> = own.map(|(name, _)| name.to_string()).collect();
    clear.retain(|name| (OF_HARDWARE.contains(&name.as_str()) || is_hwaddr(name)) && !spared.contains(name));
    Ok(clear)
}

/// Returns the assignments that give interfaces their old MAC addresses back, if the new BMC reports all of them.
fn staying_hwaddrs(old: &[(String, &str)], reported: &[String]) -> Vec<String> {
    let mut assignments = Vec::new();
    for (attribute, value) in old {
        // A bond has the addresses of all its ports.
        if value.split(',').all(|text| hardware_address(text.trim()).is_some_and(|mac| reported.contains(&mac))) {
            assignments.push(format!("{attribute}={value}"));
        }
    }
    assignments
}

fn interfaces_of(node: &EntityAttributes) -> Vec<Interface> {
    let values = node.attributes.iter().filter_map(|(name, held)| Some((name.as_str(), held.value.as_deref()?)));
    interfaces::interfaces(&node.node, values, &mut Vec::new())
}

/// Returns the attribute that had the MAC address of the boot interface, if it was cleared.
fn boot_attribute(interfaces: &[Interface], cleared: &[(String, &str)]) -> Option<String> {
    let primary = interfaces::primary(interfaces).map(|index| interfaces[index].attribute("hwaddr"));
    let mut attributes = primary.into_iter().chain(["net.hwaddr".to_owned()]);
    attributes.find(|attribute| cleared.iter().any(|(name, _)| name == attribute))
}

/// Moves the MAC addresses that the new BMC has reported to the boot interface. It gets all of them, because no BMC
/// tells which port boots. Returns the ID of that change.
fn keep_boot_interface(
    cx: &mut Context<'_, '_>,
    old: &EntityAttributes,
    staying: &[String],
    boot: &str,
) -> Result<Option<String>, Failure> {
    let node = attributes_of(cx, &old.node)?;
    let is_new = |name: &&str| {
        is_hwaddr(name) && value(old, name).is_none() && staying.iter().all(|kept| assigned_name(kept) != *name)
    };
    let added: Vec<_> = node.attributes.keys().map(AttributeName::as_str).filter(is_new).collect();
    let addresses: Vec<_> = added.iter().filter_map(|name| value(&node, name)).collect();
    if addresses.is_empty() || value(&node, boot).is_some() {
        return Ok(None);
    }

    let assignment = format!("{boot}={}", addresses.join(","));
    let clear = added.into_iter().map(str::to_owned).collect();
    let change = store(cx, &old.node, vec![assignment.clone()], clear)?;
    cx.note(format!("the boot interface keeps its name: {assignment}"))?;
    Ok(change)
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
    Request::SetAttributes(call::SetAttributes { target, assignments, clear, wait: Wait::Majority, dry_run, yes: true })
}

/// Writes attributes without printing anything, and returns the ID of the change.
fn store(
    cx: &mut Context<'_, '_>,
    node: &str,
    assignments: Vec<String>,
    clear: Vec<String>,
) -> Result<Option<String>, Failure> {
    Ok(Done::try_from(cx.request(&write(node, assignments, clear, false), MANY_TIMEOUT)?)?.change)
}

fn run_action(cx: &mut Context<'_, '_>, node: &str, action: &str, arguments: &[&str]) -> Result<Ran, Failure> {
    let arguments = arguments.iter().map(|&word| word.to_owned()).collect();
    // Whoever repairs a node has usually reserved it, and these actions only read.
    let (nodes, action) = (node.to_owned(), action.to_owned());
    cx.call(call::Run { nodes, action, arguments, number: None, anyway: true, part_of: None }, MANY_TIMEOUT)
}

/// Stores the fingerprint of the BMC's certificate, and returns the ID of that change. A BMC that speaks only IPMI has none.
fn trust_certificate(cx: &mut Context<'_, '_>, node: &str) -> Result<Option<String>, Failure> {
    let ran = run_action(cx, node, "certificate", &[])?;
    let mut lines =
        ran.results.iter().filter(|result| trouble(result).is_none()).flat_map(|result| result.lines(false));
    let Some(fingerprint) = lines.find_map(|line| line.strip_prefix(BMC_CERTIFICATE)?.strip_prefix(": ")) else {
        return Ok(None);
    };
    let change = store(cx, node, vec![format!("{BMC_CERTIFICATE}={fingerprint}")], Vec::new())?;
    cx.note(format!("trusted the BMC's certificate {fingerprint}"))?;
    Ok(change)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cleared(assignments: &[&str], keep: &[&str]) -> Option<String> {
        let names = ["id.serial", "net.eth0.hwaddr", "net.eth0.ipv4_address", "net.hwaddr", "net.ib0.hwaddr"];
        let attributes = serde_json::Map::from_iter(names.map(|name| (name.to_owned(), json!({ "value": "old" }))));
        let node = serde_json::from_value(json!({ "node": "n1", "attributes": attributes })).expect("a node");
        let owned = |words: &[&str]| words.iter().map(ToString::to_string).collect::<Vec<_>>();
        Some(attributes_to_clear(&node, &owned(assignments), &owned(keep)).ok()?.join(" "))
    }

    #[test]
    fn the_mac_address_of_a_named_interface_is_cleared_unless_it_is_assigned_or_kept() {
        assert_eq!(cleared(&[], &[]).as_deref(), Some("id.serial net.eth0.hwaddr net.hwaddr net.ib0.hwaddr"));
        assert_eq!(cleared(&["net.eth0.hwaddr=new"], &["ib0"]).as_deref(), Some("id.serial net.hwaddr"));
        assert_eq!(cleared(&[], &["ib1"]), None);
    }

    #[test]
    fn a_retry_keeps_the_same_values_and_shows_no_password() {
        let assignments = ["net.hwaddr=02:00:00:00:00:01", "bmcpass=hush", "id.model=R 650"].map(str::to_owned);
        assert_eq!(
            retry_command("n1", &assignments, &["ib0".to_owned()]),
            "collective node replace n1 --keep ib0 net.hwaddr=02:00:00:00:00:01 id.model='R 650' bmcpass=PASSWORD"
        );
    }

    #[test]
    fn the_boot_interface_is_the_one_with_the_address() {
        let boot = |values: &[(&str, &str)], cleared: &str| {
            let interfaces = interfaces::interfaces("n1", values.iter().copied(), &mut Vec::new());
            boot_attribute(&interfaces, &[(cleared.to_owned(), "")])
        };
        let named = [("net.eth0.ipv4_address", "10.0.0.1"), ("net.eth0.hwaddr", "02:00:00:00:00:01")];
        assert_eq!(boot(&named, "net.eth0.hwaddr").as_deref(), Some("net.eth0.hwaddr"));
        assert_eq!(boot(&named, "net.eth1.hwaddr"), None);
        assert_eq!(boot(&[("net.hwaddr", "02:00:00:00:00:01")], "net.hwaddr").as_deref(), Some("net.hwaddr"));
    }

    #[test]
    fn only_an_interface_that_the_new_bmc_reports_gets_its_address_back() {
        let old = [
            ("net.board.hwaddr".to_owned(), "02:00:00:00:00:01"),
            ("net.card.hwaddr".to_owned(), "02:00:00:00:00:0A"),
            ("net.bond.hwaddr".to_owned(), "02:00:00:00:00:02,02:00:00:00:00:0b"),
        ];
        let reported = ["02:00:00:00:00:0a", "02:00:00:00:00:0b"].map(str::to_owned);
        assert_eq!(staying_hwaddrs(&old, &reported), ["net.card.hwaddr=02:00:00:00:00:0A"]);
    }
}
