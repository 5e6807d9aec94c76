//! `collective node replace`: forgets the hardware of a node, and learns that of its new board or machine.

use clap::Args;
use collective_api::{Done, EntityAttributes, ErrorCode, Note, Question, Topic};
use collective_nodes::attributes::assigned_name;
use collective_nodes::replacement::{BMC_CERTIFICATE, old_hardware};
use collective_nodes::schema::key_policy::{KEY_POLICY, needs_approval};
use collective_nodes::schema::{self, CONTROLLER, bmc_network};

use crate::commands::hardware::commission::{
    Replacement, attributes_of, interfaces_of, read_inventory, run_action, store, value, write,
};
use crate::commands::hardware::{change_passwords, store_identities};
use crate::commands::run::trouble;
use crate::context::{Context, Failure, one_node, refuse};
use crate::timeouts::MANY_TIMEOUT;

#[derive(Debug, Args)]
#[command(after_help = "\
collective node replace n5 bmcpass=FACTORY-PASSWORD

It clears the node's own serial number, UUID, model, MAC addresses, host key, BMC certificate and BMC
password. Then it trusts the certificate that the BMC presents, reads the new values from the BMC,
and sets a random password if the old BMC had one. Name, location, groups and addresses stay, and so
does the MAC address by which DHCP knows the BMC.")]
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
    refuse_during_move(&node)?;
    let clear = attributes_to_clear(&node, &args.assignments, &args.keep)?;

    // No BMC reports an InfiniBand adapter, so its address would not come back.
    for adapter in interfaces_of(&node).iter().filter(|interface| interface.is_infiniband()) {
        let attribute = adapter.attribute("hwaddr");
        if clear.contains(&attribute)
            && let Some(address) = value(&node, &attribute)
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
    if value(&now, BMC_CERTIFICATE).is_none()
        && let Some(fingerprint) = read_certificate(cx, &name)?
    {
        let assignment = format!("{BMC_CERTIFICATE}={fingerprint}");
        if needs_approval(value(&now, KEY_POLICY).unwrap_or_default()) {
            note_undo(cx, &changes)?;
            let message = format!("{KEY_POLICY} demands that you approve the certificate of the new BMC of {name}");
            let assignments = [&args.assignments[..], &[assignment]].concat();
            let hint = format!("if this is its fingerprint: {}", retry_command(&name, &assignments, &args.keep));
            return Err(refuse(ErrorCode::NeedsForce, message, hint));
        }
        changes.extend(store(cx, &name, vec![assignment], Vec::new())?);
        cx.note(format!("trusted the BMC's certificate {fingerprint}"))?;
    }

    let replacement = Replacement::new(node, now);
    let (inventory, renewed) = read_inventory(cx, &name, Replacement::FACTS, &[name.clone()].into())?;
    changes.extend(replacement.restore_staying_nics(cx, &inventory)?);
    let identities = store_identities(cx, inventory)?;
    changes.extend(identities.change);
    if !identities.verified.contains(&name) {
        note_undo(cx, &changes)?;
        let message = format!("the old hardware of {name} is forgotten, but its new BMC was not read");
        // Another replacement would clear the password that the BMC has demanded.
        let retry = if renewed.is_empty() {
            retry_command(&name, &args.assignments, &args.keep)
        } else {
            format!("collective inventory {name} --store")
        };
        return Err(refuse(ErrorCode::Failure, message, format!("once it is connected: {retry}")));
    }
    changes.extend(replacement.store_interfaces(cx)?);
    note_undo(cx, &changes)?;

    if replacement.had_random_password() && renewed.is_empty() {
        let code = change_passwords(cx, name)?;
        if code != 0 {
            return Ok(code);
        }
    }
    replacement.note_next_step(cx)?;
    Ok(0)
}

/// Refuses while only the record of an unfinished change knows where the BMC may be.
fn refuse_during_move(node: &EntityAttributes) -> Result<(), Failure> {
    if value(node, bmc_network::PENDING).is_none() {
        return Ok(());
    }
    let name = &node.node;
    let message = format!("nothing was changed: a change of the network settings of the BMC of {name} is unfinished");
    let hint = format!("wait for it, or if that BMC is gone: collective attrib {name} -c {}", bmc_network::PENDING);
    Err(refuse(ErrorCode::TryAgain, message, hint))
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

    let values: Vec<_> =
        node.attributes.iter().filter_map(|(name, it)| Some((name.as_str(), it.value.as_deref()?))).collect();
    let own = node.attributes.iter().filter(|(_, held)| held.value.is_some() && held.inherited_from.is_none());
    let old = old_hardware(&node.node, &values, own.map(|(name, _)| name.as_str()));
    Ok(old.into_iter().map(str::to_owned).filter(|name| !spared.contains(name)).collect())
}

/// Returns the fingerprint of the certificate that the BMC presents. A BMC that speaks only IPMI has none.
fn read_certificate(cx: &mut Context<'_, '_>, node: &str) -> Result<Option<String>, Failure> {
    let ran = run_action(cx, node, "certificate", &[])?;
    let mut lines =
        ran.results.iter().filter(|result| trouble(result).is_none()).flat_map(|result| result.lines(false));
    Ok(lines.find_map(|line| line.strip_prefix(BMC_CERTIFICATE)?.strip_prefix(": ")).map(str::to_owned))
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
    fn a_node_is_not_replaced_while_its_bmc_is_moving() {
        for (attribute, is_refused) in [(bmc_network::PENDING, true), (bmc_network::FORMER, false)] {
            let node = json!({ "node": "n1", "attributes": { attribute: { "value": "10.0.1.1" } } });
            assert_eq!(refuse_during_move(&serde_json::from_value(node).expect("a node")).is_err(), is_refused);
        }
    }

    #[test]
    fn a_retry_keeps_the_same_values_and_shows_no_password() {
        let assignments = ["net.hwaddr=02:00:00:00:00:01", "bmcpass=hush", "id.model=R 650"].map(str::to_owned);
        assert_eq!(
            retry_command("n1", &assignments, &["ib0".to_owned()]),
            "collective node replace n1 --keep ib0 net.hwaddr=02:00:00:00:00:01 id.model='R 650' bmcpass=PASSWORD"
        );
    }
}
