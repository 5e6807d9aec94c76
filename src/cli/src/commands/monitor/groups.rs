//! Sets monitors on the groups that a noderange names, so that nodes which are added later inherit them.

use collective_api::{Done, EntityAttributes, Target, call};
use collective_nodes::attributes::{EVERYTHING, NODERANGE};
use collective_nodes::noderange;
use collective_nodes::schema::MONITOR_OFF;
use collective_types::name::{GroupName, NodeName};

use super::set;
use crate::context::{Context, Failure};
use crate::noderanges::expand;
use crate::timeouts::MANY_TIMEOUT;

/// Sets these attributes on the static groups of a noderange, and adds the outcome to that for its present nodes.
pub(super) fn cover_later_nodes(
    cx: &mut Context<'_, '_>,
    range: &str,
    names: &[String],
    value: &str,
    done: &mut Done,
) -> Result<(), Failure> {
    let Some(words) = noderange::parse(range).ok().and_then(|parsed| parsed.united_words()) else {
        done.notes.push("this applies only to the nodes that the noderange selects now".to_owned());
        return Ok(());
    };
    let groups = cx.call(call::GroupAttributes { stale: true }, MANY_TIMEOUT)?.nodes;
    for word in words {
        let name = word.trim_start_matches('@');
        let stored = groups.iter().find(|group| group.node == name);
        if stored.is_none() && ![EVERYTHING, "all"].contains(&name) {
            continue;
        }
        let selected = expand(cx, &word)?;
        // A node takes precedence over a group of the same name.
        if selected.nodes.iter().any(|node| node.as_str() == word) {
            continue;
        }
        let mut attributes = stored.iter().flat_map(|group| &group.attributes);
        if attributes.any(|(name, found)| name.as_str() == NODERANGE && found.value.as_deref() != Some("")) {
            done.notes.push(format!("! {name} is a dynamic group, so this applies only to its present nodes"));
            continue;
        }
        let Ok(group) = GroupName::new(if stored.is_some() { name } else { EVERYTHING }) else { continue };
        match set_on_group(cx, &group, &selected.not_machines, names, value) {
            Ok(of_group) => {
                done.changed = done.changed.max(of_group.changed);
                done.notes.push(format!("nodes that are added to {group} later inherit this setting"));
                if group.as_str() == EVERYTHING {
                    done.notes.extend(warn_about_overrides(&groups, names, value));
                }
            }
            // Rights for some nodes, or the quorum of a site, may not be enough to change a group.
            Err(Failure::Refused(refusal)) => {
                let warning = format!("! this applies only to the present nodes of {group}: {}", refusal.message);
                cx.warn(&warning)?;
                done.notes.push(warning);
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(())
}

/// Names the groups whose own monitors take precedence over those of `everything` for later nodes.
fn warn_about_overrides(groups: &[EntityAttributes], names: &[String], value: &str) -> Option<String> {
    let mut overriding = Vec::new();
    for group in groups.iter().filter(|group| group.node != EVERYTHING) {
        let mut monitors = group.attributes.iter().filter(|(name, _)| names.iter().any(|it| it == name.as_str()));
        if monitors.any(|(_, found)| found.value.as_deref().is_some_and(|own| own != value)) {
            overriding.push(group.node.as_str());
        }
    }
    if overriding.is_empty() {
        return None;
    }
    let groups = noderange::fold(overriding);
    Some(format!("! later nodes of {groups} inherit another setting; to change it, repeat the command for {groups}"))
}

fn set_on_group(
    cx: &mut Context<'_, '_>,
    group: &GroupName,
    not_machines: &[NodeName],
    names: &[String],
    value: &str,
) -> Result<Done, Failure> {
    // Nodes such as virtual IPs ignore the monitors of `everything`, but would inherit those of any other group.
    if group.as_str() != EVERYTHING && value != MONITOR_OFF && !not_machines.is_empty() {
        let target = Target::Nodes(noderange::fold(not_machines.iter().map(NodeName::as_str)));
        let request = call::Attributes { target, names: names.to_vec(), blame: false, stale: false };
        for node in cx.call(request, MANY_TIMEOUT)?.nodes {
            let unmonitored = node.attributes.iter().filter(|(_, found)| {
                found.value.is_none() || found.inherited_from.as_ref().is_some_and(|from| from.as_str() == EVERYTHING)
            });
            let unmonitored: Vec<_> = unmonitored.map(|(name, _)| name.to_string()).collect();
            if !unmonitored.is_empty() {
                set(cx, Target::Nodes(node.node), &unmonitored, MONITOR_OFF)?;
            }
        }
    }
    set(cx, Target::Group(group.clone()), names, value)
}
