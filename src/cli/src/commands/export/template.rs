//! `collective node export --template`: generates configuration files for other programs from attributes, with Jinja
//! templates.

use std::collections::BTreeMap;
use std::path::Path;

use collective_api::call;
use collective_provision::templates::engine::{RENDER_TIMEOUT, render};
use collective_provision::templates::values::{Attributes, one_line};
use collective_types::name::MemberName;
use minijinja::value::Value;
use smol_str::{SmolStr, ToSmolStr};

use super::formats::{Fleet, Node};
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
    let found = cx.call(request, EXPORT_TIMEOUT)?.nodes;
    let candidates = found.into_iter().map(|status| (status.node.to_string(), status.candidates)).collect();
    let mut notes = Vec::new();
    let known = variables(fleet, is_stale, status.me.as_ref(), candidates, &mut notes);
    let (text, more_notes) = render(file, template, known, cx.timeout.unwrap_or(RENDER_TIMEOUT))?;
    notes.iter().chain(&more_notes).try_for_each(|note| cx.note(note))?;
    let Some(path) = &args.to else {
        cx.io.stdout.write_all(&text)?;
        return Ok(0);
    };
    if is_up_to_date(path, &text, args.mode()) {
        cx.note(format!("{} is up to date", path.display()))?;
        return Ok(0);
    }
    confirm_replacement(cx, path, &text)?;
    if let Some(note) = write_file(path, &text, args.mode()).map_err(|error| cannot_write(path, &error))? {
        cx.note(&note)?;
    }
    cx.note(format!("wrote {}", path.display()))?;
    Ok(0)
}

/// Returns the template context on a member, given the candidates of each node.
fn variables(
    fleet: Fleet,
    is_stale: bool,
    member: Option<&MemberName>,
    mut candidates: BTreeMap<String, Vec<MemberName>>,
    notes: &mut Vec<String>,
) -> Value {
    let mut nodes = Vec::new();
    let mut leases = Leases::default();
    for Node { name, groups, attributes } in fleet.nodes {
        let values = attributes.into_iter().filter_map(|held| Some((held.name().clone(), one_line(held.value?))));
        let candidates = candidates.remove(&name).unwrap_or_default();
        let node = Attributes::of_node(&name, &groups, &candidates, values, notes);
        if member.is_some_and(|member| candidates.contains(member)) {
            // The node may have been installed since, so a stale pending profile must not reach a DHCP server.
            let without_pending = is_stale.then(|| node.without(PENDING_PROFILE));
            leases.add(without_pending.as_ref().unwrap_or(&node), notes);
        }
        nodes.push(Value::from_object(node));
    }

    let groups =
        Value::from_pairs(fleet.groups.iter().map(|(name, group)| (name, group.nodes.iter().collect::<Value>())));
    Value::from_pairs([
        ("member", member.map_or("", MemberName::as_str).into()),
        ("nodes", nodes.into()),
        ("leases", leases.values.into()),
        ("groups", groups),
        ("stale", is_stale.into()),
    ])
}

/// The DHCP leases of the nodes that a member serves.
#[derive(Default)]
struct Leases {
    values: Vec<Value>,
    /// The node that has each MAC address and IP address.
    taken: BTreeMap<SmolStr, SmolStr>,
}

impl Leases {
    fn add(&mut self, node: &Attributes, notes: &mut Vec<String>) {
        for (index, network) in node.networks().iter().enumerate() {
            let (Some(hwaddr), Some(address)) = (network.hwaddrs.first(), network.ipv4.address) else { continue };
            // The interfaces of a bond have one address, and share the lease of the first.
            if node.hwaddrs_beside(network).next() != Some(hwaddr) {
                continue;
            }

            // A server refuses its whole file if an address is in it twice.
            let keys: Vec<_> = node.hwaddrs_beside(network).map(SmolStr::new).chain([address.to_smolstr()]).collect();
            if let Some((key, other)) = keys.iter().find_map(|key| self.taken.get_key_value(key)) {
                notes.push(format!("no DHCP lease for {}: {other} also has {key}", node.name()));
                continue;
            }
            self.taken.extend(keys.into_iter().map(|key| (key, node.name().into())));
            self.values.push(node.lease(index));
        }
    }
}
