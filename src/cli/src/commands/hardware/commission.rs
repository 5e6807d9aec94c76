//! The steps that `node replace` and `discover adopt` share once a node has a new machine: reading its BMC, and giving
//! the new NICs the places of the old ones.

use std::collections::BTreeSet;

use collective_api::operation::output::{Entry, INVENTORY_ACTION, entries};
use collective_api::{Done, EntityAttributes, ErrorCode, Note, Ran, Request, Target, Wait, call};
use collective_nodes::interfaces::{self, Interface};
use collective_nodes::noderange;
use collective_nodes::replacement::is_hwaddr;
use collective_nodes::schema::address::hardware_address;
use collective_nodes::schema::{bmc_network, bmc_password};
use collective_types::bmc::ExitStatus;
use collective_types::bmc::output::TYPED;
use collective_types::name::AttributeName;

use super::bmcpassword::change_passwords;
use super::store::read_macs;
use crate::commands::run::RUN_TIMEOUT;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::timeouts::MANY_TIMEOUT;

/// Reads these facts from the BMCs of nodes. A BMC that first demands a new password gets a random one, if its node is
/// among the `renewable` ones. Returns the results, and the nodes for which that change was tried.
pub(crate) fn read_inventory(
    cx: &mut Context<'_, '_>,
    nodes: &str,
    facts: &str,
    renewable: &BTreeSet<String>,
) -> Result<(Ran, BTreeSet<String>), Failure> {
    let mut ran = run_action(cx, nodes, INVENTORY_ACTION, &[facts])?;
    let expired = ran.results.iter().filter(|result| result.status == Some(ExitStatus::PasswordExpired as i32));
    let renewed: BTreeSet<_> = expired.map(|it| it.node.to_string()).filter(|it| renewable.contains(it)).collect();
    if renewed.is_empty() {
        return Ok((ran, renewed));
    }

    // If the change fails, the second read shows that.
    let nodes = noderange::fold(renewed.iter().map(String::as_str));
    change_passwords(cx, nodes.clone())?;
    ran.results.retain(|result| !renewed.contains(result.node.as_str()));
    ran.results.extend(run_action(cx, &nodes, INVENTORY_ACTION, &[facts])?.results);
    Ok((ran, renewed))
}

/// A node that has forgotten its old hardware.
pub(crate) struct Replacement {
    /// Its attributes with the old hardware.
    before: EntityAttributes,
    /// Its attributes before the new BMC was read.
    cleared: EntityAttributes,
}

impl Replacement {
    /// The facts to read from the new BMC.
    pub(crate) const FACTS: &str = "model,serial,uuid,mac";

    pub(crate) const fn new(before: EntityAttributes, cleared: EntityAttributes) -> Self {
        Self { before, cleared }
    }

    pub(crate) fn node(&self) -> &str {
        &self.before.node
    }

    /// Returns whether the old BMC had a password that `bmcpassword` had set.
    pub(crate) fn had_random_password(&self) -> bool {
        value(&self.before, bmc_password::CHANGED).is_some()
    }

    /// Returns the attributes whose MAC addresses were cleared, with these.
    fn lost_hwaddrs(&self) -> Vec<(String, &str)> {
        let names = self.before.attributes.keys().map(AttributeName::as_str);
        let lost = names.filter(|name| is_hwaddr(name) && value(&self.cleared, name).is_none());
        lost.filter_map(|name| Some((name.to_owned(), value(&self.before, name)?))).collect()
    }

    /// Gives interfaces their MAC addresses back if the new BMC reports them. Returns the ID of that change.
    pub(crate) fn restore_staying_nics(
        &self,
        cx: &mut Context<'_, '_>,
        inventory: &Ran,
    ) -> Result<Option<String>, Failure> {
        let own = inventory.results.iter().filter(|result| result.node.as_str() == self.node());
        let staying = staying_hwaddrs(&self.lost_hwaddrs(), &own.flat_map(read_macs).collect::<Vec<_>>());
        if staying.is_empty() {
            return Ok(None);
        }
        let change = store(cx, self.node(), staying.clone(), Vec::new())?;
        cx.note(format!("kept, because the new BMC reports them: {}", staying.join(" ")))?;
        Ok(change)
    }

    /// Gives the boot interface and the BMC's their new MAC addresses. Returns the IDs of the changes.
    pub(crate) fn store_interfaces(&self, cx: &mut Context<'_, '_>) -> Result<Vec<String>, Failure> {
        Ok([self.keep_boot_interface(cx)?, self.update_bmc_hwaddr(cx)?].into_iter().flatten().collect())
    }

    /// Moves the MAC addresses that the new BMC has reported to the boot interface. It gets all of them, because no BMC
    /// tells which port boots.
    fn keep_boot_interface(&self, cx: &mut Context<'_, '_>) -> Result<Option<String>, Failure> {
        let lost = self.lost_hwaddrs();
        let Some(boot) = boot_attribute(&interfaces_of(&self.before), &lost) else { return Ok(None) };
        let node = attributes_of(cx, self.node())?;
        let is_staying = |name: &str| lost.iter().any(|(lost, old)| lost == name && value(&node, name) == Some(old));
        let is_new = |name: &&str| is_hwaddr(name) && value(&self.cleared, name).is_none() && !is_staying(name);
        let added: Vec<_> = node.attributes.keys().map(AttributeName::as_str).filter(is_new).collect();
        let addresses: Vec<_> = added.iter().filter_map(|name| value(&node, name)).collect();
        if addresses.is_empty() || value(&node, &boot).is_some() {
            return Ok(None);
        }

        let assignment = format!("{boot}={}", addresses.join(","));
        let clear = added.into_iter().map(str::to_owned).collect();
        let change = store(cx, self.node(), vec![assignment.clone()], clear)?;
        cx.note(format!("the boot interface keeps its name: {assignment}"))?;
        Ok(change)
    }

    /// Replaces the MAC address of the old BMC, if the node still has that, by the one that the new BMC reports.
    fn update_bmc_hwaddr(&self, cx: &mut Context<'_, '_>) -> Result<Option<String>, Failure> {
        let Some(stored) = value(&self.cleared, bmc_network::HWADDR) else { return Ok(None) };
        let ran = run_action(cx, self.node(), bmc_network::SHOW_ACTION, &["", TYPED])?;
        let Some(report) = ran.results.iter().flat_map(entries).find_map(Entry::network) else { return Ok(None) };
        let Some(mac) = report.mac.filter(|mac| Some(mac) != hardware_address(stored).as_ref()) else {
            return Ok(None);
        };
        let assignment = format!("{}={mac}", bmc_network::HWADDR);
        let change = store(cx, self.node(), vec![assignment.clone()], Vec::new())?;
        cx.note(format!("the new BMC reports {assignment}"))?;
        Ok(change)
    }

    /// Says what is left to do before the node can be deployed.
    pub(crate) fn note_next_step(&self, cx: &mut Context<'_, '_>) -> Result<(), Failure> {
        let name = self.node();
        let stored = attributes_of(cx, name)?;
        let names = stored.attributes.keys().map(AttributeName::as_str);
        let has_nic =
            names.filter(|it| is_hwaddr(it) && *it != bmc_network::HWADDR).any(|it| value(&stored, it).is_some());
        if has_nic || self.lost_hwaddrs().is_empty() {
            return cx.note(format!("to check its interfaces before you deploy it: collective node show {name}"));
        }
        cx.note(
            Note::notice(format!("{name} has no MAC address now; set net.hwaddr, or adopt its NIC"))
                .with_command("collective discover"),
        )
    }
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

pub(crate) fn interfaces_of(node: &EntityAttributes) -> Vec<Interface> {
    let values = node.attributes.iter().filter_map(|(name, held)| Some((name.as_str(), held.value.as_deref()?)));
    interfaces::interfaces(&node.node, values, &mut Vec::new())
}

/// Returns the attribute that had the MAC address of the boot interface, if it was cleared.
fn boot_attribute(interfaces: &[Interface], cleared: &[(String, &str)]) -> Option<String> {
    let primary = interfaces::primary(interfaces).map(|index| interfaces[index].attribute("hwaddr"));
    let mut attributes = primary.into_iter().chain(["net.hwaddr".to_owned()]);
    attributes.find(|attribute| cleared.iter().any(|(name, _)| name == attribute))
}

pub(crate) fn attributes_of(cx: &mut Context<'_, '_>, name: &str) -> Result<EntityAttributes, Failure> {
    let request =
        call::Attributes { target: Target::Nodes(name.to_owned()), names: Vec::new(), blame: true, stale: false };
    let found = cx.call(request, ANSWER_TIMEOUT)?.nodes.into_iter().find(|node| node.node == name);
    found.ok_or_else(|| refuse(ErrorCode::Usage, format!("{name} is a group, not a node"), "specify a single node"))
}

pub(crate) fn value<'a>(node: &'a EntityAttributes, attribute: &str) -> Option<&'a str> {
    let (_, held) = node.attributes.iter().find(|(name, _)| name.as_str() == attribute)?;
    held.value.as_deref().filter(|value| !value.is_empty())
}

pub(crate) fn write(nodes: &str, assignments: Vec<String>, clear: Vec<String>, dry_run: bool) -> Request {
    let target = Target::Nodes(nodes.to_owned());
    Request::SetAttributes(call::SetAttributes { target, assignments, clear, wait: Wait::Majority, dry_run, yes: true })
}

/// Writes attributes without printing anything, and returns the ID of the change.
pub(crate) fn store(
    cx: &mut Context<'_, '_>,
    nodes: &str,
    assignments: Vec<String>,
    clear: Vec<String>,
) -> Result<Option<String>, Failure> {
    Ok(Done::try_from(cx.request(&write(nodes, assignments, clear, false), MANY_TIMEOUT)?)?.change)
}

/// Runs an action that only reads. Whoever repairs a node has usually reserved it.
pub(crate) fn run_action(
    cx: &mut Context<'_, '_>,
    nodes: &str,
    action: &str,
    arguments: &[&str],
) -> Result<Ran, Failure> {
    let arguments = arguments.iter().map(|&word| word.to_owned()).collect();
    let (nodes, action) = (nodes.to_owned(), action.to_owned());
    cx.call(call::Run { nodes, action, arguments, number: None, anyway: true, part_of: None }, RUN_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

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
