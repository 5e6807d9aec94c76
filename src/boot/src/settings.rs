//! Finds the attributes of a node that would not reach it, so that the user is warned about them before a deployment.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::DeployMode;
use collective_api::{OsProfile, ProfileKind};
use collective_nodes::interfaces::links::{Link, links};
use collective_nodes::schema::{self, Effect};

use crate::overlay::builtin::dns_of;
use crate::overlay::disks::partitions;
use crate::overlay::network::Plan;

/// The attribute that requests disk encryption, which no built-in profile implements.
pub const ENCRYPTION: &str = "deployment.encryptboot";
/// Stands for the boot NIC of a node whose MAC address is not known yet.
pub(crate) const EXAMPLE_HWADDR: &str = "52:54:00:c0:11:ec";

/// The attributes of a node, by their names.
pub type Attributes = BTreeMap<String, String>;

/// Returns the attributes that the product would not apply, each with the reason.
///
/// `templates` are those of the profile and its overlay, which may apply an attribute themselves. `is_image` is also
/// true if no profile is in question.
pub fn unapplied(node: &str, attributes: &Attributes, is_image: bool, templates: &[&str]) -> Vec<String> {
    let mut problems = Vec::new();
    for (name, value) in attributes.iter().filter(|(name, _)| !is_read_by(templates, name)) {
        match schema::effect(name) {
            // An empty value or `none` leaves nothing to apply.
            _ if value.is_empty() || value == "none" => {}
            Some(Effect::None) => problems.push(format!("{name}: it is stored, but has no effect")),
            Some(Effect::Image) if !is_image => {
                problems.push(format!("{name}: it has no effect, because no template of the profile reads it"));
            }
            _ => {}
        }
    }
    if is_image {
        dns_of(attributes, &mut problems);
        partitions(attributes, &mut problems);
        problems.extend(ignored_kernel_arguments(attributes));
        let links = links_of(node, attributes, &mut problems);
        problems.extend(Plan::new(&links, Some(likely_boot_hwaddr(&links))).problems);
    }
    problems.dedup();
    problems
}

/// Describes the kernel arguments that iPXE or the first stage would take for their own, and that are therefore left
/// out.
fn ignored_kernel_arguments(attributes: &Attributes) -> Vec<String> {
    let is_ignored =
        |word: &&str| ["&&", "||", ";"].contains(word) || word.starts_with('#') || word.starts_with("collective.");
    let words = attributes.get("custom.kernelargs").into_iter().flat_map(|text| text.split_whitespace());
    words.filter(is_ignored).map(|word| format!("custom.kernelargs: {word} has no effect")).collect()
}

/// Returns the kernel modules that the interfaces of a node need, beside the drivers of its NICs.
pub fn needed_modules(node: &str, attributes: &Attributes) -> BTreeSet<&'static str> {
    let links = links_of(node, attributes, &mut Vec::new());
    Plan::new(&links, Some(likely_boot_hwaddr(&links))).modules().collect()
}

/// Returns the programs that the scratch and swap partitions of a node need.
pub fn needed_programs(attributes: &Attributes) -> BTreeSet<String> {
    let mut programs = BTreeSet::new();
    for partition in partitions(attributes, &mut Vec::new()) {
        let formatter =
            if partition.format == "swap" { "mkswap".to_owned() } else { format!("mkfs.{}", partition.format) };
        programs.extend(["sfdisk".to_owned(), "wipefs".to_owned(), formatter]);
    }
    programs
}

/// Returns why a profile must not be installed on a node that asks for encryption; none if it may.
pub fn encryption_obstacle(profile: &OsProfile, attributes: &Attributes) -> Option<String> {
    let method = attributes.get(ENCRYPTION).filter(|method| !["", "none"].contains(&method.as_str()))?;
    let templates: Vec<_> = profile.templates.values().map(String::as_str).collect();
    // A diskless profile and a wipe store nothing, and a custom installer may encrypt the disk.
    if profile.kind == ProfileKind::Diskless || profile.mode() == DeployMode::Wipe || is_read_by(&templates, ENCRYPTION)
    {
        return None;
    }
    Some(format!("{ENCRYPTION} is {method}, but the profile would not encrypt the disk"))
}

fn is_read_by(templates: &[&str], attribute: &str) -> bool {
    // A template may reach the attributes of an interface through a loop.
    let in_template = match attribute.rfind('.') {
        Some(dot) if attribute.starts_with("net.") => &attribute[dot..],
        _ => attribute,
    };
    templates.iter().any(|text| text.contains(in_template))
}

pub(crate) fn links_of(node: &str, attributes: &Attributes, problems: &mut Vec<String>) -> Vec<Link> {
    links(node, attributes.iter().map(|(name, value)| (name.as_str(), value.as_str())), problems)
}

/// Returns the MAC address that a node probably boots from.
pub(crate) fn likely_boot_hwaddr(links: &[Link]) -> &str {
    let mut bootable: Vec<_> = links.iter().map(|link| &link.interface).filter(|it| it.is_bootable()).collect();
    bootable.sort_by_key(|it| (it.bootable != Some(true), it.port_of.is_some(), it.vlan.is_some()));
    let first = bootable.into_iter().find_map(|interface| interface.ethernet_addresses().next());
    first.map_or(EXAMPLE_HWADDR, String::as_str)
}
