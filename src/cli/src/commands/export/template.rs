//! `collective node export --template`: generates configuration files for other programs from attributes, with Jinja
//! templates.

use std::collections::BTreeMap;
use std::path::Path;

use collective_api::call;
use collective_provision::templates::engine::{RENDER_TIMEOUT, render};
use collective_provision::templates::values::{Attributes, fields, one_line};
use minijinja::value::Value;

use super::formats::Fleet;
use super::{EXPORT_TIMEOUT, ExportArgs, cannot_write, read_fleet};
use crate::context::{Context, Failure};
use crate::output_file::{confirm_replacement, is_up_to_date, write_file};

const PENDING_PROFILE: &str = "deployment.pendingprofile";

/// Fills in a template. A file that would stay the same is not written, so that nothing restarts because of it.
pub(super) fn export(cx: &mut Context<'_, '_>, args: &ExportArgs, file: &Path) -> Result<u8, Failure> {
    let template = cx.read_file(file, 1 << 20)?;
    let (fleet, is_stale) = match read_fleet(cx, &ExportArgs { stale: false, ..args.clone() }) {
        // An error that has nothing to do with quorum occurs again.
        Err(Failure::Refused(_)) if args.stale => (read_fleet(cx, args)?, true),
        current => (current?, false),
    };
    let status = cx.call(call::Status, EXPORT_TIMEOUT)?;
    let request = call::Managers { nodes: args.noderange.clone(), why: false };
    let found = cx.call(request, EXPORT_TIMEOUT)?;
    let candidates =
        found.nodes.iter().map(|node| (node.node.as_str(), node.candidates.iter().map(|name| name.as_str()).collect()));
    let mut notes = Vec::new();
    let known =
        variables(&fleet, is_stale, status.me.as_ref().map_or("", |me| me.as_str()), &candidates.collect(), &mut notes);
    let (text, more_notes) = render(file, template, known, cx.timeout.unwrap_or(RENDER_TIMEOUT))?;
    notes.iter().chain(&more_notes).try_for_each(|note| cx.note(note))?;
    let Some(path) = &args.to else {
        cx.io.stdout.write_all(&text)?;
        return Ok(0);
    };
    if is_up_to_date(path, &text, args.mode()) {
        cx.note(&format!("{} is up to date", path.display()))?;
        return Ok(0);
    }
    confirm_replacement(cx, path, &text)?;
    if let Some(note) = write_file(path, &text, args.mode()).map_err(|error| cannot_write(path, &error))? {
        cx.note(&note)?;
    }
    cx.note(&format!("wrote {}", path.display()))?;
    Ok(0)
}

/// Returns the template context on a member, given the candidates of each node.
fn variables(
    fleet: &Fleet,
    is_stale: bool,
    member: &str,
    candidates: &BTreeMap<&str, Vec<&str>>,
    notes: &mut Vec<String>,
) -> Value {
    let (mut nodes, mut leases, mut taken) = (Vec::new(), Vec::new(), BTreeMap::new());
    for node in &fleet.nodes {
        let values =
            node.attributes.iter().filter_map(|(name, held)| Some((name.clone(), one_line(held.value.as_deref()?))));
        let candidates = candidates.get(node.name.as_str()).map_or(&[][..], Vec::as_slice);
        let (attributes, networks) = Attributes::of_node(&node.name, &node.groups, candidates, values, notes);
        // The node may have been installed since, so a stale pending profile must not reach a DHCP server.
        let without_profile = is_stale.then(|| Value::from_object(attributes.without(PENDING_PROFILE)));
        let shown = Value::from_object(attributes);
        let in_lease = without_profile.as_ref().unwrap_or(&shown);
        let served = if candidates.contains(&member) { &networks[..] } else { &[] };
        for network in served {
            let (Some(hwaddr), Some(address)) = (network.hwaddrs.first(), network.ipv4.address) else { continue };
            // The interfaces of a bond have one address, and share the lease of the first.
            let bond = served.iter().filter(|other| other.ipv4.address == Some(address));
            let hwaddrs: Vec<_> = bond.flat_map(|other| other.hwaddrs.clone()).collect();
            if hwaddrs[0] != *hwaddr {
                continue;
            }
            // A server refuses its whole file if an address is in it twice.
            let keys = [hwaddrs.clone(), vec![address.to_string()]].concat();
            if let Some((key, other)) = keys.iter().find_map(|key| taken.get_key_value(key)) {
                notes.push(format!("no DHCP lease for {}: {other} also has {key}", node.name));
                continue;
            }
            taken.extend(keys.into_iter().map(|key| (key, &node.name)));
            let mut lease = fields(network);
            lease.extend([("node", in_lease.clone()), ("hwaddrs", hwaddrs.into_iter().collect())]);
            leases.push(Value::from_pairs(lease));
        }
        nodes.push(shown);
    }
    let groups =
        Value::from_pairs(fleet.groups.iter().map(|(name, group)| (name, group.nodes.iter().collect::<Value>())));
    Value::from_pairs([
        ("member", member.into()),
        ("nodes", nodes.into()),
        ("leases", leases.into()),
        ("groups", groups),
        ("stale", is_stale.into()),
    ])
}
