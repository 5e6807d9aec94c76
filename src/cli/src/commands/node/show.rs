//! `collective node show`: prints a node as the product understands it, with what it would be offered at boot.

use std::collections::BTreeMap;

use clap::Args;
use collective_api::{Deployments, ErrorCode, NodeSettings, Note, Trust, call};
use collective_boot::{Offer, RecentRequest, Status};
use collective_nodes::interfaces::links::{Link, links};
use collective_nodes::interfaces::{IpSettings, Method};
use collective_nodes::schema::CONTROLLER;
use collective_types::name::MemberName;
use serde::Serialize;
use serde_json::json;

use crate::commands::os::availability::poll_node;
use crate::commands::os::bootable::pxe_warnings;
use crate::commands::os::readiness::unapplied_of;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY, refuse};
use crate::format::{age, fold_for_people, table};
use crate::hints::shell_word;
use crate::noderanges::manager_of;

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    /// The node
    node: String,
}

/// One interface, as it is printed.
#[derive(Serialize)]
struct InterfaceRow {
    name: String,
    hwaddrs: Vec<String>,
    addresses: Vec<String>,
    details: Vec<String>,
}

/// The status of a node at the boot services of its candidates.
#[derive(Default)]
struct Boot {
    /// The members that would make each offer to a MAC address.
    offers: BTreeMap<Offer, Vec<MemberName>>,
    requests: Vec<(MemberName, RecentRequest)>,
    statuses: Vec<Status>,
    silent: Vec<MemberName>,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: ShowArgs) -> Result<u8, Failure> {
    let request = call::ProfileSettings { profile: None, version: None, nodes: Some(args.node.clone()) };
    let Ok([stored]) = <[_; 1]>::try_from(cx.call(request, ANSWER_TIMEOUT)?.nodes) else {
        let message = format!("{} is a group or range, but this command shows one node", args.node);
        return Err(refuse(ErrorCode::Usage, message, format!("collective node list {}", shell_word(&args.node))));
    };
    let mut problems = unapplied_of(cx, &stored);
    let NodeSettings { node, settings, trust, .. } = stored;
    let (status, is_manager_stale) = manager_of(cx, &node)?;
    let manager = status.manager;
    let deployments = cx.call(call::Deployments { nodes: Some(node.to_string()) }, ANSWER_TIMEOUT)?;
    let stale = is_manager_stale || deployments.stale;
    if stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    let attributes = settings.attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let found = links(node.as_str(), attributes, &mut Vec::new());
    let rows: Vec<_> = found.iter().map(InterfaceRow::of).collect();
    let boot = ask_boot_services(cx, node.as_str(), &settings.candidates)?;
    problems.extend(pxe_warnings(node.as_str(), &settings.attributes, &Vec::from_iter(&boot.statuses)));
    problems.extend(boot.silent.iter().map(|member| format!("the boot service of {member} does not respond")));

    let bmc = settings.attributes.get(CONTROLLER);
    let facts = [
        ("Node", node.to_string()),
        ("Groups", settings.groups.join(", ")),
        ("Manager", manager.iter().map(ToString::to_string).collect()),
        ("Candidates", fold_for_people(settings.candidates.iter().map(MemberName::as_str))),
        ("BMC", bmc.cloned().unwrap_or_default()),
        ("Deployment", describe_deployment(&deployments)),
        ("Trust", trust.map(Trust::description).unwrap_or_default().to_owned()),
    ];
    let mut sections = vec![table(None, facts.map(|(name, value)| vec![name.to_owned(), or_dash(value)]).into())];
    let mut add = |header: &[&str], rows: Vec<Vec<String>>| {
        if !rows.is_empty() {
            sections.push(table(cx.header.then_some(header), rows));
        }
    };
    add(&["INTERFACE", "MAC", "ADDRESS", "DETAILS"], rows.iter().map(InterfaceRow::cells).collect());
    add(&["MAC", "DHCP OFFER", "FROM"], boot.offer_rows());
    add(&["AGE", "MEMBER", "MAC", "REQUEST", "OUTCOME"], boot.request_rows());

    let offers = boot.offers.iter().map(|(offer, members)| json!({ "members": members, "offer": offer }));
    let requests = boot.requests.iter().map(|(member, request)| json!({ "member": member, "request": request }));
    let document = json!({
        "schema": "collective.node-show/1", "node": node, "groups": settings.groups, "manager": manager,
        "candidates": settings.candidates, "bmc": bmc, "deployment": deployments.nodes.first(), "interfaces": rows,
        "offers": Vec::from_iter(offers), "requests": Vec::from_iter(requests), "problems": problems,
        "stale": stale, "trust": trust,
    });
    cx.print_document(&document, &sections.join("\n"))?;
    problems.iter().try_for_each(|problem| cx.note(Note::notice(problem)))?;
    Ok(0)
}

fn ask_boot_services(cx: &mut Context<'_, '_>, node: &str, candidates: &[MemberName]) -> Result<Boot, Failure> {
    let mut profiles = cx.call(call::Profiles, ANSWER_TIMEOUT)?;
    profiles.servers.retain(|member, _| candidates.contains(member));
    // Without a profile, network boot is not in use.
    if profiles.servers.is_empty() && !profiles.profiles.is_empty() {
        cx.note("no candidate of this node runs a boot service; to start one: collective os enable NETWORK")?;
    }
    let mut boot = Boot::default();
    for (member, answer) in poll_node(cx, &profiles, Some(node)) {
        let Some((_, mut status)) = answer else {
            boot.silent.push(member);
            continue;
        };
        let found = status.node.take().unwrap_or_default();
        boot.statuses.push(status);
        found.offers.into_iter().for_each(|offer| boot.offers.entry(offer).or_default().push(member.clone()));
        boot.requests.extend(found.requests.into_iter().map(|request| (member.clone(), request)));
    }
    boot.requests.sort_by_key(|(_, request)| std::cmp::Reverse(request.age_ms));
    Ok(boot)
}

impl Boot {
    fn offer_rows(&self) -> Vec<Vec<String>> {
        let row = |(offer, members): (&Offer, &Vec<MemberName>)| {
            vec![
                offer.hwaddr.clone(),
                offer.description.clone(),
                fold_for_people(members.iter().map(MemberName::as_str)),
            ]
        };
        self.offers.iter().map(row).collect()
    }

    fn request_rows(&self) -> Vec<Vec<String>> {
        let row = |(member, it): &(MemberName, RecentRequest)| {
            let outcome = it.address.map_or_else(|| it.outcome.clone(), |address| format!("{} {address}", it.outcome));
            vec![age(it.age_ms), member.to_string(), it.hwaddr.clone(), it.request.clone(), outcome]
        };
        self.requests.iter().map(row).collect()
    }
}

fn describe_deployment(found: &Deployments) -> String {
    let Some(deployment) = found.nodes.first() else { return String::new() };
    let separator = if deployment.detail.is_empty() { "" } else { ": " };
    format!("{}, {}{separator}{}", deployment.profile, deployment.phase().word(), deployment.detail)
}

impl InterfaceRow {
    fn of(Link { interface, infiniband, routes }: &Link) -> Self {
        let prefix_of = |name: &str| if name.is_empty() { "net".to_owned() } else { format!("net.{name}") };
        let mut details = Vec::new();
        details.extend(interface.port_of.as_deref().map(|owner| format!("port of {}", prefix_of(owner))));
        details.extend(interface.bond_mode.as_ref().map(|mode| format!("{mode} bond")));
        details.extend(interface.vlan.map(|id| format!("VLAN {id}")));
        if let Some(settings) = infiniband {
            details.push(if settings.is_connected { "InfiniBand in connected mode" } else { "InfiniBand" }.to_owned());
            details.extend(settings.partition.map(|key| format!("partition {key:#06x}")));
        }
        details.extend(routes.iter().map(|route| format!("route to {}/{}", route.destination, route.prefix)));
        details.extend(interface.mtu.map(|mtu| format!("MTU {mtu}")));
        details.extend(interface.ipv4.gateway.map(|gateway| format!("gateway {gateway}")));
        if !interface.switchport.is_empty() {
            details.push(format!("on {} {}", interface.switch, interface.switchport));
        }
        Self {
            name: prefix_of(&interface.name),
            hwaddrs: interface.hwaddrs.clone(),
            addresses: [interface.ipv4, interface.ipv6].into_iter().filter_map(describe_address).collect(),
            details,
        }
    }

    fn cells(&self) -> Vec<String> {
        let (hwaddrs, addresses) = (or_dash(self.hwaddrs.join(",")), or_dash(self.addresses.join(", ")));
        vec![self.name.clone(), hwaddrs, addresses, self.details.join(", ")]
    }
}

fn describe_address(settings: IpSettings) -> Option<String> {
    if settings.method == Method::Dhcp {
        return Some("from another DHCP server".to_owned());
    }
    let address = settings.static_address()?;
    Some(settings.prefix.map_or_else(|| address.to_string(), |prefix| format!("{address}/{prefix}")))
}

fn or_dash(text: String) -> String {
    if text.is_empty() { "-".to_owned() } else { text }
}
