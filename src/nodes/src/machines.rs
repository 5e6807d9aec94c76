//! Distinguishes machines from nodes that only carry a service, such as a virtual IP. Actions, deployments and monitors
//! skip the latter, unless the noderange names them.

use std::collections::BTreeSet;

use collective_types::name::{GroupName, NodeName};

use crate::addresses::{Role, virtual_ip};
use crate::attributes::{EVERYTHING, Effective, GROUPS, Origin, Source, effective, effective_all};
use crate::noderange;
use crate::schema::{CONTROLLER, SERVICE};

/// Returns whether a node is a machine: it has no service, or it has a BMC or a MAC address.
pub fn is_machine(source: &impl Source, node: &NodeName) -> bool {
    let (mut has_service, mut has_virtual_ip, mut has_default_bmc) = (false, false, false);
    for (name, found) in effective_all(source, node) {
        let Some(value) = found.filled() else { continue };
        if name.starts_with(SERVICE) && !is_for_all_nodes(&found) {
            has_service = true;
            has_virtual_ip |= virtual_ip(name, value).is_some();
        } else if name == CONTROLLER && is_for_all_nodes(&found) {
            has_default_bmc = true;
        } else if name == CONTROLLER || (Role::of(name).is_some() && name.ends_with(".hwaddr")) {
            return true;
        }
    }
    // A default such as `bmc={node}-bmc` reaches virtual IPs too, although they have no BMC.
    !has_service || (has_default_bmc && !has_virtual_ip)
}

/// Returns the nodes to skip among those that a noderange has selected: they are not machines, and it does not name
/// them. If it selects no machine at all, it can only mean these nodes, so none is skipped.
pub fn skipped(source: &impl Source, noderange: &str, selected: &[NodeName]) -> BTreeSet<NodeName> {
    // Resolving the inheritance of every node would be slow, and few have a service.
    let is_service = |(name, _): (&str, &str)| name.starts_with(SERVICE);
    let service_groups = source.groups().filter(|group| source.group_attributes(group).any(is_service));
    let service_groups: BTreeSet<_> = service_groups.map(GroupName::as_str).collect();
    let may_have_service = |node: &NodeName| {
        source.node_attributes(node).any(|(name, value)| {
            name.starts_with(SERVICE)
                || (name == GROUPS && value.split(',').any(|group| service_groups.contains(group.trim())))
        })
    };
    let others = selected.iter().filter(|node| may_have_service(node) && !is_machine(source, node));
    let mut others: BTreeSet<_> = others.cloned().collect();
    if others.is_empty() || others.len() == selected.len() {
        return BTreeSet::new();
    }
    let named = written_names(noderange);
    others.retain(|node| !named.contains(node.as_str()));
    others
}

/// Returns the nodes that a noderange has selected, without the [`skipped`] ones.
pub fn without_skipped(source: &impl Source, noderange: &str, mut selected: Vec<NodeName>) -> Vec<NodeName> {
    let skipped = skipped(source, noderange, &selected);
    selected.retain(|node| !skipped.contains(node));
    selected
}

/// Returns whether a node ignores the attribute of a monitor: it is not a machine, and the value is meant for all
/// nodes.
pub fn ignores_monitor(source: &impl Source, node: &NodeName, attribute: &str) -> bool {
    effective(source, node, attribute).is_some_and(|found| is_for_all_nodes(&found)) && !is_machine(source, node)
}

fn is_for_all_nodes(value: &Effective<'_>) -> bool {
    matches!(&value.from, Origin::Group(group) if group.as_str() == EVERYTHING)
}

/// Returns the names that are written in a noderange, alone or as part of a range.
fn written_names(noderange: &str) -> BTreeSet<String> {
    let Ok(parsed) = noderange::parse(noderange) else { return BTreeSet::new() };
    // `expand_names` fails if there is a condition or a pattern, and `words` omits long ranges.
    noderange::expand_names(&parsed).unwrap_or_default().into_iter().chain(parsed.words()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attributes::testing::Memory;
    use crate::attributes::{Nodes, Owner, parse_assignment, plan_define};

    const VIP: &str = "collective.service.address=10.0.0.50/24";

    /// Defines nodes, and groups whose names start with `@`.
    fn store(definitions: &[(&str, &str)]) -> Memory {
        let mut memory = Memory::default();
        for (name, assignments) in definitions {
            let owner = match name.strip_prefix('@') {
                Some(group) => Owner::Group(GroupName::new(group).expect(name)),
                None => Owner::Node(NodeName::new(name).expect(name)),
            };
            let parsed: Vec<_> = assignments.split_whitespace().map(|it| parse_assignment(it).expect(it)).collect();
            let changes = plan_define(&memory, &[owner], &parsed).expect(assignments);
            memory.apply(&changes);
        }
        memory
    }

    fn machines(memory: &Memory, range: &str) -> String {
        let selected = Nodes::new(memory).select(&noderange::parse(range).expect(range)).expect(range);
        without_skipped(memory, range, selected).iter().map(NodeName::as_str).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_node_with_a_service_is_a_machine_only_if_it_has_hardware() {
        for (for_all, own, is_machine) in [
            ("", "", true),
            ("", VIP, false),
            ("", "groups=vips", false),
            ("", "groups=vips collective.service.address=", true),
            ("", "groups=vips net.ipv4_address=10.0.0.50 bmcuser=admin", false),
            ("", "collective.service.unit=dnsmasq", false),
            ("", "groups=vips bmc=10.1.0.1", true),
            ("", "groups=vips,rack", true),
            ("", "groups=vips net.eth0.hwaddr=52:54:00:00:00:01", true),
            ("bmc={node}-bmc", VIP, false),
            ("bmc={node}-bmc", "collective.service.unit=dnsmasq", true),
            ("collective.service.unit=agent", "collective.service.unit=", true),
        ] {
            let mut memory = store(&[("@vips", VIP), ("@rack", "bmc={node}-bmc"), ("n1", ""), ("x", own)]);
            let everything = memory.groups.entry(GroupName::new(EVERYTHING).expect("a name")).or_default();
            if let Some((name, value)) = for_all.split_once('=') {
                everything.insert(crate::schema::resolve(name).to_string(), value.to_owned());
            }
            let expected = if is_machine { "n1 x" } else { "n1" };
            assert_eq!(machines(&memory, "everything"), expected, "{for_all}; {own}");
        }
    }

    #[test]
    fn a_virtual_ip_is_skipped_unless_it_is_named_or_no_machine_is_selected() {
        let memory = store(&[("@vips", VIP), ("n1", "location.rack=1"), ("n2", "groups=vips location.rack=1")]);
        for (range, expected) in [
            ("all", "n1"),
            ("~^n", "n1"),
            ("location.rack=1", "n1"),
            ("n1,vips", "n1"),
            ("everything,n2", "n1 n2"),
            ("n2,location.rack=1", "n2 n1"),
            ("n[1-2]", "n1 n2"),
            ("n1-n2", "n1 n2"),
            ("vips", "n2"),
        ] {
            assert_eq!(machines(&memory, range), expected, "{range}");
        }
    }
}
