//! The export as a hosts file.

use std::collections::BTreeSet;

use collective_api::call;
use collective_boot::hosts::{hosts, hosts_file};
use collective_provision::preview::boot_nodes;

use super::EXPORT_TIMEOUT;
use super::formats::Fleet;
use crate::context::{Context, Failure};

/// Returns the lines of `/etc/hosts` for the members and the exported nodes.
pub(super) fn text(cx: &mut Context<'_, '_>, fleet: &Fleet) -> Result<String, Failure> {
    let me = cx.call(call::BootVersion, EXPORT_TIMEOUT)?.member;
    // A node that is not exported still keeps its names from others.
    let mut found = hosts(boot_nodes(cx)?.iter(), &cx.call(call::Profiles, EXPORT_TIMEOUT)?, &me);
    let exported: BTreeSet<_> = fleet.nodes.iter().map(|node| node.name.as_str()).collect();
    found.retain(|host| host.node.as_ref().is_none_or(|node| exported.contains(node.as_str())));
    Ok(hosts_file(&found, &[]))
}
