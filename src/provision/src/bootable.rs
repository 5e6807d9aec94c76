//! Checks before a deployment that the boot services could boot each node.

use std::collections::BTreeMap;
use std::net::IpAddr;

use collective_api::text::{fold_for_people, shortened};
use collective_api::{ErrorCode, GRUB_SCRIPT, NodeSettings, OsProfile, Refusal, SECURE_BOOT, call};
use collective_boot::{Network, Status};
use collective_image::Architecture;
use collective_nodes::identity::{POLICY, is_automatic};
use collective_nodes::interfaces::links::links;
use collective_nodes::interfaces::{Interface, Method, WITHOUT_DHCP, interfaces, login};
use collective_nodes::schema::boolean;
use collective_types::name::NodeName;

use crate::Session;
use crate::availability::poll_servers;
use crate::readiness::{Problems, architecture_of};

const NO_MAC_ADDRESS: &str = "DHCP cannot recognize the node until a bootable interface has a MAC address; set \
    net.hwaddr, or use collective discover";

/// Refuses a deployment if a node is known to be unable to boot the profile. A service that is down may know more.
/// Returns warnings, which matter only if no later check refuses the deployment.
///
/// With `anyway`, a node needs no DHCP replies from its boot services.
pub fn check(
    session: &mut dyn Session,
    profile: &OsProfile,
    nodes: &[NodeSettings],
    uses_pxe: bool,
    anyway: bool,
) -> Result<Vec<String>, Refusal> {
    let profiles = session.call(call::Profiles)?;
    let servers = poll_servers(session, &profiles);
    let mut obstacles = Vec::new();
    let mut unanswered = Vec::new();
    let mut warnings = Problems::default();
    for node in nodes {
        let own = node.settings.candidates.iter().filter_map(|member| servers.get(member));
        let statuses: Vec<_> = own.filter_map(|answer| Some(&answer.as_ref()?.1)).collect();
        obstacles.extend(obstacle(profile, node, &statuses).map(|why| (&node.node, why)));
        if uses_pxe {
            unanswered.extend(dhcp_obstacle(node, &statuses).map(|why| (&node.node, why)));
            warnings.add(node, pxe_warnings(node.node.as_str(), &node.settings.attributes, &statuses));
        }
        if profile.is_image() {
            warnings.add(node, login_warning(node, &statuses));
        }
    }

    if let Some((first, _)) = obstacles.first() {
        let hint = format!("collective node show {first}");
        return Err(Refusal::new(ErrorCode::BadData, describe_obstacles(&obstacles), hint));
    }
    if !unanswered.is_empty() && !anyway {
        let hint = "correct that, or boot with --media; if another DHCP server answers the node, add --anyway";
        let refusal = Refusal::new(ErrorCode::NeedsForce, describe_obstacles(&unanswered), hint);
        return Err(Refusal { needs_flag: true, ..refusal });
    }
    Ok(warnings.into_warnings())
}

/// Names the nodes that cannot boot, and the cause for the first one.
fn describe_obstacles(obstacles: &[(&NodeName, String)]) -> String {
    let all = shortened(&fold_for_people(obstacles.iter().map(|(node, _)| node.as_str())));
    let (first, why) = &obstacles[0];
    let which = if obstacles.len() > 1 { format!("; for {first}") } else { String::new() };
    format!("nothing was deployed: {all} cannot boot{which}: {why}")
}

/// Returns why none of these services would answer the DHCP requests of a node, if no other server is meant to.
fn dhcp_obstacle(node: &NodeSettings, services: &[&Status]) -> Option<String> {
    if services.is_empty() || services.iter().any(|status| !status.serves_dhcp) {
        return None;
    }
    let attributes = &node.settings.attributes;
    let found = interfaces(node.node.as_str(), attributes_of(node), &mut Vec::new());
    let known = Vec::from_iter(found.iter().filter(|it| it.is_bootable() && it.ethernet_addresses().next().is_some()));
    if known.is_empty() {
        // Automatic adoption stores the MAC address when the node first asks for a network boot.
        let is_adopted = attributes.get(POLICY).is_some_and(|policy| is_automatic(policy, false));
        return if is_adopted { None } else { Some(NO_MAC_ADDRESS.to_owned()) };
    }

    // One interface that gets replies is enough.
    let reasons: Option<Vec<_>> =
        known.iter().map(|interface| without_replies(attributes, &found, interface)).collect();
    reasons?.into_iter().next()
}

/// Returns the setting that keeps DHCP from answering an interface. A bond and its ports share it.
fn without_replies(attributes: &BTreeMap<String, String>, all: &[Interface], interface: &Interface) -> Option<String> {
    let owner = interface.port_of.as_ref().unwrap_or(&interface.name);
    all.iter().filter(|it| it.port_of.as_ref().unwrap_or(&it.name) == owner).find_map(|related| {
        let name = related.attribute("ipv4_method");
        let method = attributes.get(&name)?;
        let is_disabled = related.name == *owner && related.ipv4.method == Method::Disabled;
        (is_disabled || method == WITHOUT_DHCP).then(|| format!("{name} is {method}, so it gets no DHCP replies"))
    })
}

/// Returns why a node would not boot from these services by PXE. Another DHCP server may still know the node and provide
/// its loader.
pub fn pxe_warnings(node: &str, attributes: &BTreeMap<String, String>, services: &[&Status]) -> Vec<String> {
    let mut warnings = Vec::new();
    let found = links(node, attributes.iter().map(|(name, value)| (name.as_str(), value.as_str())), &mut Vec::new());
    let mut bootable = found.iter().map(|link| &link.interface).filter(|interface| interface.is_bootable());
    if !bootable.any(|interface| interface.ethernet_addresses().next().is_some()) {
        warnings.push(NO_MAC_ADDRESS.to_owned());
    }
    for interface in found.iter().map(|link| &link.interface).filter(|it| it.is_bootable() && !it.hwaddrs.is_empty()) {
        let method = interface.attribute("ipv4_method");
        if attributes.get(&method).is_some_and(|value| value == WITHOUT_DHCP) {
            warnings.push(format!("{method} is {WITHOUT_DHCP}, so that interface gets no DHCP replies"));
        }
    }
    let is_arm = architecture_of(attributes) == Some(Architecture::Aarch64);
    for service in services {
        if let Some(advice) = service.loader_advice(is_arm, has_secure_boot(attributes)) {
            warnings.push(format!("on {}, {advice}", service.member));
        }
    }
    warnings
}

fn has_secure_boot(attributes: &BTreeMap<String, String>) -> bool {
    attributes.get(SECURE_BOOT).is_some_and(|value| boolean(value) == Some(true))
}

fn networks_of(services: &[&Status]) -> Vec<Network> {
    services.iter().flat_map(|status| &status.networks).filter_map(|text| text.parse().ok()).collect()
}

/// Returns the host at which the members log in to a node. Asks the boot services only if it has several addresses.
pub fn login_host(session: &mut dyn Session, node: &NodeSettings) -> Result<String, Refusal> {
    let mut networks = Vec::new();
    if !login::alternatives(attributes_of(node), |_| false).is_empty() {
        let profiles = session.call(call::Profiles)?;
        let servers = poll_servers(session, &profiles);
        networks = networks_of(&servers.values().flatten().map(|answer| &answer.1).collect::<Vec<_>>());
    }
    Ok(login_address(node, &networks).map_or_else(|| node.node.to_string(), |login| login.host))
}

fn login_address(node: &NodeSettings, networks: &[Network]) -> Option<login::LoginAddress> {
    let is_served = |address| matches!(address, IpAddr::V4(it) if networks.iter().any(|network| network.contains(it)));
    login::in_boot_network(attributes_of(node), is_served).or_else(|| login::address(attributes_of(node)))
}

fn attributes_of(node: &NodeSettings) -> impl Iterator<Item = (&str, &str)> {
    node.settings.attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()))
}

/// An image becomes running only after a login, and the members may have no route to another network.
fn login_warning(node: &NodeSettings, services: &[&Status]) -> Option<String> {
    let networks = networks_of(services);
    let login = login_address(node, &networks)?;
    let address = login.host.parse().ok()?;
    if networks.is_empty() || networks.iter().any(|network| network.contains(address)) {
        return None;
    }
    let remedy = "give the interface from which the node boots an address and bootable=true";
    Some(format!("{}: the members log in at this address, which is in no boot network; {remedy}", login.attribute))
}

fn obstacle(profile: &OsProfile, node: &NodeSettings, services: &[&Status]) -> Option<String> {
    let attributes = &node.settings.attributes;
    let is_secure = has_secure_boot(attributes);
    if is_secure && !profile.templates.contains_key(GRUB_SCRIPT) {
        return Some(format!("Secure Boot needs a {GRUB_SCRIPT} in the profile"));
    }
    // Without networks to compare with, nothing is known.
    if services.is_empty() || services.iter().any(|status| status.networks.is_empty()) {
        return None;
    }
    if is_secure && !services.iter().any(|status| status.has_signed_loaders) {
        return Some(
            "no member has a signed shim and GRUB (packages shim-signed and grub-efi-amd64-signed)".to_owned(),
        );
    }
    let networks = networks_of(services);
    let mut problems = Vec::new();
    let mut found = interfaces(node.node.as_str(), attributes.iter().map(|(a, b)| (&**a, &**b)), &mut problems);
    found.retain(|it| {
        it.is_bootable() && !it.is_infiniband() && it.port_of.is_none() && it.ipv4.method != Method::Disabled
    });
    // If any interface has a MAC address, only those can be recognized.
    if found.iter().any(|interface| !interface.hwaddrs.is_empty()) {
        found.retain(|interface| !interface.hwaddrs.is_empty());
    } else if let Some(problem) = problems.into_iter().find(|problem| problem.contains("hwaddr")) {
        return Some(problem);
    }
    let mut outside = None;
    for interface in &found {
        match interface.ipv4.static_address() {
            Some(IpAddr::V4(address)) if !networks.iter().any(|network| network.has_host(address)) => {
                outside.get_or_insert(address);
            }
            _ => return None,
        }
    }
    let address = outside?;
    Some(match networks.iter().find(|network| network.contains(address)) {
        Some(network) => format!("its address {address} is the network or broadcast address of {network}"),
        None => format!("its address {address} is in no boot network of its candidates"),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_loader_that_a_node_needs_is_reported() {
        let status = json!({ "member": "mgt1", "files": {}, "absent_loaders": ["ipxe-arm64.efi", "shimx64.efi"] });
        let status: Status = serde_json::from_value(status).expect("a status");
        let warnings = |name: &str, value: &str| {
            let attributes = [("net.hwaddr", "02:00:00:00:00:01"), (name, value)];
            pxe_warnings("n1", &attributes.map(|(name, value)| (name.into(), value.into())).into(), &[&status]).concat()
        };
        assert_eq!(warnings("id.architecture", "x86_64"), "");
        assert!(warnings("id.architecture", "aarch64").starts_with("on mgt1, the boot loader ipxe-arm64.efi"));
        assert!(warnings(SECURE_BOOT, "true").starts_with("on mgt1, the boot loader shimx64.efi"));
    }
}
