//! Reviews the addresses that a write changes: new duplicates, and addresses that change as a side effect.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::net::IpAddr;

use collective_api::text::{fold_for_people, shell_word};
use collective_api::{Note, Notes, Phase, Refusal, Right};
use collective_db::Values;
use collective_nodes::addresses::{Address, AddressIndex, AddressReader, Role, Usage};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{Origin, Owner, Shown, Source};
use collective_nodes::interfaces::BMC;
use collective_types::name::{MemberName, NodeName};
use collective_types::time::WallTime;

use crate::deployment::BootData;
use crate::deployment::networks::MemberNetworks;
use crate::discovery::leases::temporary_lease;
use crate::placement::eligibility::RosterPlacement;
use crate::rights::Held;
use crate::rights::effect::{AffectedNode, Effect};
use crate::rights::review::{Compared, Review, ReviewContext};

/// Maximum number of warnings of each kind. Further ones are only counted.
const WARNINGS_MAX: usize = 5;
/// For more new addresses than this, all nodes are read instead of the cache.
const LOOKUPS_MAX: usize = 1_000;

/// An address that a node did not have before, or had at another site.
struct Acquired<'a> {
    usage: Usage<'a>,
    at_old_site: Option<Usage<'a>>,
}

impl Acquired<'_> {
    /// Returns whether a conflict with another node exists only after the write.
    fn is_new_conflict(&self, other: &Usage<'_>) -> bool {
        !self.at_old_site.as_ref().is_some_and(|old| old.conflicts_with(other))
    }
}

/// Returns the warnings about the addresses of these nodes.
///
/// # Errors
/// A refusal if a node would get the address of a node or member that the user has no rights for.
pub(super) fn review(
    held: Option<&Held<'_>>,
    effect: &Effect<'_>,
    nodes: &[&AffectedNode],
    placement: &RosterPlacement,
    members: &[MemberNetworks],
    context: ReviewContext<'_>,
) -> Result<Review, Refusal> {
    let limited = held.filter(|held| !held.has_everywhere(&Right::Edit));
    let before = AddressReader::new(effect.before, placement);
    let after = AddressReader::new(&effect.after, placement);
    let mut acquired = Vec::new();
    let mut in_use = BTreeSet::new();
    let boots = BootData { values: effect.before, generation: context.roster.version.generation, now: context.now };
    let mut outdated = Vec::new();
    for node in nodes {
        let Some(new) = &node.new else { continue };
        let old = node.old.as_ref().map(|old| before.addresses_of(old)).unwrap_or_default();
        let own = after.addresses_of(new);
        if host_ips(&old) != host_ips(&own) && node.old.as_ref().is_some_and(|old| runs_diskless(boots, old)) {
            outdated.push(new.as_str());
        }
        for usage in &own {
            let at_old_site = old.iter().find(|old| old.has_same_target(usage)).cloned();
            if at_old_site.as_ref().is_none_or(|old| old.site != usage.site) {
                let of_member = use_by_member(usage, members);
                if let Some(held) = limited
                    && of_member.is_some()
                {
                    held.check_everywhere(&Right::Edit, &format!("give {new} the {usage} of a member"))?;
                }
                in_use.extend(of_member);
                in_use.extend(use_by_pool(usage, &own, members, effect.before, context.now));
                acquired.push(Acquired { usage: usage.clone(), at_old_site });
            }
            if shares_address_with_bmc(usage, &own) && !shares_address_with_bmc(usage, &old) {
                in_use.insert(format!("{new} and its BMC have the same {usage}"));
            }
        }
    }
    let mut warnings = abridge(side_effects(effect, nodes), "addresses change as a side effect");
    if !outdated.is_empty() {
        let nodes = fold_for_people(outdated);
        warnings.push(
            Note::warning(format!(
                "the addresses of {nodes} change at the next boot; a node that still runs with the former ones \
                 cannot be reached at the new ones; to reboot it"
            ))
            .with_command(format!("collective power {} reset", shell_word(&nodes))),
        );
    }
    let wanted: BTreeSet<_> = acquired.iter().map(|found| &found.usage.address).collect();
    let is_small = wanted.len() <= LOOKUPS_MAX;
    let compared =
        if is_small { Compared::Addresses(wanted.iter().copied().cloned().collect()) } else { Compared::Everything };
    // Nodes without any address have no host name yet, which is not worth reading all nodes for.
    let has_only_names = limited.is_none() && acquired.iter().all(|found| found.usage.role == Role::NodeName);
    if acquired.is_empty() || (has_only_names && !is_small) {
        return Ok(Review { warnings, compared, ..Review::default() });
    }
    let is_wanted = |address: &Address| wanted.contains(address);
    let mut holders;
    let index = if is_small {
        holders = context.addresses.possible_holders(effect.before, &wanted);
        holders.retain(|node| effect.after.node_exists(node));
        holders.extend(nodes.iter().filter_map(|node| node.new.clone()));
        AddressIndex::of_nodes(&after, holders.iter(), is_wanted)
    } else {
        AddressIndex::filtered(&after, is_wanted)
    };
    if let Some(held) = limited {
        check_rights(held, effect, &acquired, &index, placement.members())?;
    }
    let mut lines = duplicates(&acquired, &index);
    lines.extend(in_use);
    warnings.extend(abridge(lines, "duplicate addresses"));
    Ok(Review { warnings, compared, ..Review::default() })
}

/// Returns the IP addresses that the operating system of a node configures.
fn host_ips(usages: &[Usage<'_>]) -> BTreeSet<IpAddr> {
    let of_host = usages.iter().filter(|usage| usage.role == Role::Interface && !is_of_bmc(usage));
    of_host.filter_map(exclusive_ip).collect()
}

fn is_of_bmc(usage: &Usage<'_>) -> bool {
    usage.role == Role::Bmc || usage.attribute.split('.').nth(1) == Some(BMC)
}

/// Returns whether a node was last known to run a system that gets its addresses when it boots.
fn runs_diskless(boots: BootData<'_>, node: &NodeName) -> bool {
    boots
        .stored_boot(node)
        .is_some_and(|boot| boot.is_diskless && matches!(boot.phase, Phase::Running | Phase::Started))
}

/// Checks that a user with `edit` for some nodes takes no address of another node, and no name of a member.
fn check_rights(
    held: &Held<'_>,
    effect: &Effect<'_>,
    acquired: &[Acquired<'_>],
    index: &AddressIndex<'_>,
    members: &BTreeSet<MemberName>,
) -> Result<(), Refusal> {
    let editable = LazyCell::new(|| held.nodes(&effect.after, &Right::Edit));
    for found in acquired {
        let usage = &found.usage;
        let what = || format!("give {} the {usage} of", usage.node);
        if let Some(other) =
            index.conflicts(usage).find(|other| !editable.contains(other.node) && found.is_new_conflict(other))
        {
            held.check_nodes(&effect.after, &Right::Edit, &what(), [other.node])?;
        }
        if let Address::Name(name) = &usage.address
            && usage.role != Role::Bmc
            && found.at_old_site.is_none()
            && members.iter().any(|member| member.as_str().eq_ignore_ascii_case(name))
        {
            held.check_everywhere(&Right::Edit, &format!("{} a member", what()))?;
        }
    }
    Ok(())
}

/// Describes each new duplicate once.
fn duplicates(acquired: &[Acquired<'_>], index: &AddressIndex<'_>) -> Vec<String> {
    let mut reported = BTreeSet::new();
    let mut lines = Vec::new();
    for found in acquired {
        let usage = &found.usage;
        if let Some(other) = index.conflicts(usage).next()
            && found.is_new_conflict(other)
            && reported.insert((&usage.address, usage.node.min(other.node), usage.node.max(other.node)))
        {
            let consequence = if usage.role == Role::VirtualIp && other.role == Role::VirtualIp {
                "; it runs for only one of them"
            } else {
                ""
            };
            lines.push(format!("{} and {} have the same {usage}{consequence}", usage.node, other.node));
        }
    }
    lines
}

/// Returns the IP address of a use that claims all of it, unlike a BMC that is one of several services on a host.
fn exclusive_ip(usage: &Usage<'_>) -> Option<IpAddr> {
    match usage.address {
        Address::Ip(ip) if usage.is_whole_host() => Some(ip),
        _ => None,
    }
}

/// Describes the conflict with the address of a member. A member may be a node, too.
fn use_by_member(usage: &Usage<'_>, members: &[MemberNetworks]) -> Option<String> {
    let ip = exclusive_ip(usage)?;
    let member = members.iter().find(|member| member.addresses.contains(&ip) && member.site.overlaps(&usage.site))?;
    let short = |name: &str| name.split('.').next().unwrap_or_default().to_ascii_lowercase();
    if usage.role == Role::Interface && short(usage.node.as_str()) == short(member.name.as_str()) {
        return None;
    }
    Some(format!("{} and the member {} have the same IP address {ip}", usage.node, member.name))
}

/// Describes the conflict with a pool. `own` are all addresses of the node.
fn use_by_pool(
    usage: &Usage<'_>,
    own: &[Usage<'_>],
    members: &[MemberNetworks],
    values: &Values,
    now: WallTime,
) -> Option<String> {
    let IpAddr::V4(ip) = exclusive_ip(usage)? else { return None };
    let mut servers = members.iter().filter(|member| member.may_serve(ip) && member.site.overlaps(&usage.site));
    let server = servers.next()?;
    if let Some(lease) = temporary_lease(values, ip.into())
        && let Some(hwaddr) = lease.hwaddr
    {
        let holder = Address::Mac(hwaddr.map(|byte| format!("{byte:02x}")).join(":"));
        // An adopted machine may keep its address, which the pool then skips.
        if own.iter().any(|other| other.address == holder) {
            return None;
        }
        if lease.until_ms > now.0 {
            return Some(format!("the {usage} of {} is leased to {holder} from a pool", usage.node));
        }
    }
    let mut pools = servers.chain([server]).flat_map(|member| &member.pools);
    let [first, last] = pools.find(|[first, last]| (*first..=*last).contains(&ip))?;
    Some(format!("the {usage} of {} is in the pool {first}-{last}", usage.node))
}

/// Returns whether an address of the host is, among the addresses of one node, both that of the host and that of its
/// BMC.
fn shares_address_with_bmc(usage: &Usage<'_>, all: &[Usage<'_>]) -> bool {
    if usage.role != Role::Interface || is_of_bmc(usage) {
        return false;
    }
    let Some(ip) = exclusive_ip(usage) else { return false };
    let same = || all.iter().filter(|other| exclusive_ip(other) == Some(ip));
    same().any(is_of_bmc) && !same().all(is_of_bmc)
}

/// Describes the addresses that change although the write does not assign them: they are computed from a name or
/// another attribute, or inherited from another group than before.
fn side_effects(effect: &Effect<'_>, nodes: &[&AffectedNode]) -> Vec<String> {
    let (before, after) = (Resolver::new(effect.before), Resolver::new(&effect.after));
    let is_address = |name: &str| Role::of(name).is_some_and(|role| role != Role::VirtualIp);
    let mut lines = Vec::new();
    for node in nodes {
        let (Some(old_name), Some(name)) = (&node.old, &node.new) else { continue };
        let values = after.values(name, is_address);
        for (attribute, old) in before.values(old_name, is_address) {
            let new = values.get(attribute);
            let new_text = new.map_or("", Shown::text);
            let mut origins = [&Origin::Own, &old.from].into_iter().chain(new.map(|new| &new.from));
            if old.text().is_empty()
                || old.text() == new_text
                || origins.any(|origin| effect.assigns(&owner(name, origin), attribute))
            {
                continue;
            }
            lines.push(match new_text {
                "" => format!("{name} loses its {attribute}, which was {}", old.text()),
                _ => format!("{attribute} of {name} changes from {} to {new_text}", old.text()),
            });
        }
    }
    lines
}

fn owner(node: &NodeName, origin: &Origin) -> Owner {
    match origin {
        Origin::Own => Owner::Node(node.clone()),
        Origin::Group(group) => Owner::Group(group.clone()),
    }
}

/// Turns the first lines into warnings, and counts the others.
fn abridge(mut lines: Vec<String>, what: &str) -> Notes {
    if lines.len() > WARNINGS_MAX + 1 {
        let more = lines.split_off(WARNINGS_MAX).len();
        lines.push(format!("{more} more {what}"));
    }
    lines.into_iter().map(Note::warning).collect()
}
