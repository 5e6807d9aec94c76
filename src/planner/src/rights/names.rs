//! Ensures that a user who may edit only some nodes changes neither what a noderange nor what a host name means for
//! others.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Refusal, Right};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{GROUPS, NODERANGE, Nodes, Origin, Owner, PRESENT, Source, effective};
use collective_nodes::interfaces::names::{self, DOMAIN};
use collective_nodes::interfaces::{BMC, name_with_suffix};
use collective_nodes::noderange;
use collective_nodes::schema::CONTROLLER;
use collective_types::name::NodeName;
use collective_types::roster::Roster;
use collective_types::time::WallTime;

use crate::attributes::names::is_range;
use crate::deployment::BootData;
use crate::deployment::interfaces::model_from;
use crate::rights::effect::Effect;
use crate::rights::private_files::profiles_of;
use crate::rights::{Held, all_grants, covered, tokens};

/// The attribute with the nodes whose users may log in to a node.
const TRUSTED_NODES: &str = "ssh.trustnodes";

/// Checks the names that a write introduces. It scans all nodes only if a node gains a host name.
pub(super) fn check(held: &Held<'_>, effect: &Effect<'_>, roster: &Roster) -> Result<(), Refusal> {
    if held.has_everywhere(&Right::Edit) {
        return Ok(());
    }
    // An existing name takes precedence over the range that it looks like.
    for owner in effect.written.keys().filter(|owner| owner.exists(&effect.after) && !owner.exists(effect.before)) {
        let name = match owner {
            Owner::Node(node) => node.as_str(),
            Owner::Group(group) => group.as_str(),
        };
        if is_range(name) {
            held.check_everywhere(&Right::Edit, &format!("use the range {name} as a name"))?;
        }
    }
    check_foreign_ranges(held, effect)?;
    let gained = gained_host_names(effect);
    if gained.is_empty() {
        return Ok(());
    }
    check_domains(held, effect, &gained)?;
    for member in roster.members() {
        // A search domain makes `mgt1.example.org` a name of the member, too.
        let short = member.name.as_str().to_ascii_lowercase();
        let is_of_member = |name: &str| name == short || name.split('.').next() == Some(&short);
        if let Some((_, node)) = gained.iter().find(|(name, _)| is_of_member(name)) {
            held.check_everywhere(&Right::Edit, &format!("give {node} the host name {} of a member", member.name))?;
        }
    }
    let (editable, resolver) = (held.nodes(&effect.after, &Right::Edit), Resolver::new(&effect.after));
    for other in effect.after.nodes().filter(|other| !editable.contains(*other)) {
        for name in host_names(&resolver, other) {
            if let Some(node) = gained.get(&name) {
                held.check_nodes(
                    &effect.after,
                    &Right::Edit,
                    &format!("give {node} the host name {name} of"),
                    [other],
                )?;
            }
        }
    }
    Ok(())
}

/// Checks that each qualified name is in a domain that the user's nodes have already.
fn check_domains(held: &Held<'_>, effect: &Effect<'_>, gained: &BTreeMap<String, &NodeName>) -> Result<(), Refusal> {
    let resolver = Resolver::new(effect.before);
    let mut own = BTreeSet::new();
    for node in &held.nodes(effect.before, &Right::Edit) {
        let values = resolver.values(node, |name| name == DOMAIN);
        own.extend(values.get(DOMAIN).map(|domain| domain.text().trim_end_matches('.').to_ascii_lowercase()));
        own.extend(node.as_str().split_once('.').map(|(_, domain)| domain.to_ascii_lowercase()));
    }
    for (name, node) in gained {
        let is_own = match name.split_once('.') {
            Some((_, domain)) => own.contains(domain) || has_given_domain(held, effect, node, domain),
            None => name != "localhost",
        };
        if !is_own {
            let what = format!("give {node} the host name {name}, which is outside the domains of your nodes");
            return held.check_everywhere(&Right::Edit, &what);
        }
    }
    Ok(())
}

/// Returns whether a node inherits a domain that an administrator has set for the user's nodes, of which it may be the
/// first.
fn has_given_domain(held: &Held<'_>, effect: &Effect<'_>, node: &NodeName, domain: &str) -> bool {
    let Some(found) = effective(&effect.after, node, DOMAIN) else { return false };
    let Origin::Group(group) = &found.from else { return false };
    let stored = effect.before.group_attribute(group, DOMAIN);
    held.is_granted_group(&Right::Edit, &found.from)
        && stored.is_some_and(|stored| stored.trim_end_matches('.').eq_ignore_ascii_case(domain))
}

/// Checks that no node enters another tenant's noderange: one that contains none of the user's nodes, and that a right
/// or an SSH trust list depends on. An empty noderange counts only if other tenants' nodes trust it.
fn check_foreign_ranges(held: &Held<'_>, effect: &Effect<'_>) -> Result<(), Refusal> {
    let before = effect.before;
    let mut ranges: BTreeSet<_> =
        all_grants(before).into_iter().chain(tokens::all_grants(before)).filter_map(|grant| grant.noderange).collect();
    ranges.extend(before.groups().filter_map(|group| before.group_attribute(group, TRUSTED_NODES)));
    let dynamic = before.groups().filter_map(|group| before.group_attribute(group, NODERANGE));
    let selects_by_values = ranges.iter().copied().chain(dynamic).any(|range| range.contains(['=', '~']));
    let attributes = effect.attributes();
    if !(selects_by_values || attributes.contains(GROUPS) || attributes.contains(PRESENT)) {
        return Ok(());
    }
    ranges.extend(before.nodes().filter_map(|node| before.node_attribute(node, TRUSTED_NODES)));
    let editable = held.nodes(before, &Right::Edit);
    let own: BTreeSet<_> = held.grants.iter().filter_map(|grant| grant.noderange).collect();
    let others = before.nodes().filter(|node| !editable.contains(*node));
    let mut trusted: BTreeSet<_> = others.filter_map(|node| before.node_attribute(node, TRUSTED_NODES)).collect();
    trusted.extend(before.groups().filter_map(|group| before.group_attribute(group, TRUSTED_NODES)));
    check_trusted_names(held, effect, &editable)?;
    check_template_groups(held, effect, &editable)?;
    for range in ranges.difference(&own) {
        let old = covered(before, range).unwrap_or_default();
        if (old.is_empty() && !trusted.contains(range)) || !old.is_disjoint(&editable) {
            continue;
        }
        let new = covered(&effect.after, range).unwrap_or_default();
        if let Some(node) = new.difference(&old).next() {
            held.check_everywhere(&Right::Edit, &format!("add {node} to {range}, which has only nodes of others"))?;
        }
    }
    Ok(())
}

/// Checks that no node enters a group which has none of the user's nodes, and which the overlay of another node reads.
fn check_template_groups(held: &Held<'_>, effect: &Effect<'_>, editable: &BTreeSet<NodeName>) -> Result<(), Refusal> {
    let before = effect.before;
    // A profile depends on neither the generation nor the time.
    let data = BootData { values: before, generation: 0, now: WallTime(0) };
    for (profile, groups) in data.overlay_groups() {
        for group in groups.into_iter().filter(|group| before.group_exists(group)) {
            let range = format!("@{group}");
            let old = covered(before, &range).unwrap_or_default();
            if !old.is_disjoint(editable) || held.is_granted_group(&Right::Edit, &Origin::Group(group.clone())) {
                continue;
            }
            let new = covered(&effect.after, &range).unwrap_or_default();
            let Some(node) = new.difference(&old).next() else { continue };
            if before.nodes().any(|other| !editable.contains(other) && profiles_of(before, other).contains(profile)) {
                let what = format!("add {node} to {group}, which the templates of other nodes read");
                held.check_everywhere(&Right::Edit, &what)?;
            }
        }
    }
    Ok(())
}

/// Checks that the trust lists of others stay valid. One that names a node which no longer exists trusts nobody.
fn check_trusted_names(held: &Held<'_>, effect: &Effect<'_>, editable: &BTreeSet<NodeName>) -> Result<(), Refusal> {
    if !effect.nodes.iter().any(|node| node.old.is_some() && node.changes_name()) {
        return Ok(());
    }
    let others = effect.before.nodes().filter(|node| !editable.contains(*node));
    let ranges: BTreeSet<_> =
        others.filter_map(|node| Some(effective(effect.before, node, TRUSTED_NODES)?.value)).collect();
    for range in ranges {
        if is_valid_range(effect.before, range) && !is_valid_range(&effect.after, range) {
            held.check_everywhere(
                &Right::Edit,
                &format!("rename or remove a node that {TRUSTED_NODES} of others names"),
            )?;
        }
    }
    Ok(())
}

fn is_valid_range(source: &impl Source, range: &str) -> bool {
    noderange::parse(range)
        .and_then(|parsed| noderange::expand_lenient(&parsed, &Nodes::new(source)))
        .is_ok_and(|found| found.unknown.is_empty())
}

/// Returns the host names that nodes have only after a write, each with its node.
fn gained_host_names<'a>(effect: &'a Effect<'_>) -> BTreeMap<String, &'a NodeName> {
    let (before, after) = (Resolver::new(effect.before), Resolver::new(&effect.after));
    let mut gained = BTreeMap::new();
    for node in &effect.nodes {
        let Some(new) = &node.new else { continue };
        let old = node.old.as_ref().map(|old| host_names(&before, old)).unwrap_or_default();
        gained.extend(host_names(&after, new).into_iter().filter(|name| !old.contains(name)).map(|name| (name, new)));
    }
    gained
}

/// Returns in lowercase all names under which `/etc/hosts`, DNS or a host certificate may list a node.
fn host_names<'a>(resolver: &Resolver<'a, impl Source>, node: &'a NodeName) -> BTreeSet<String> {
    let values = resolver.values(node, |name| name.starts_with("net.") || name == DOMAIN || name == CONTROLLER);
    let found = model_from(node, &values);
    let domain = values.get(DOMAIN).map_or("", |domain| domain.text());
    let mut all = names::host_names(node.as_str(), &found, domain);
    if values.contains_key(CONTROLLER) {
        all.extend(names::with_domain(&[name_with_suffix(node.as_str(), BMC)], domain));
    }
    all.iter().map(|name| name.to_ascii_lowercase()).collect()
}
