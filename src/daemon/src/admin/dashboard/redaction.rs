//! Removes the addresses of BMCs from the messages on the open dashboard.
//!
//! Any action can word its own errors, so the node's present address is removed wherever it occurs. A stored error may
//! name an earlier or a resolved address, so errors also lose every IP address, and the host before an I/O error.

use std::collections::BTreeMap;
use std::net::IpAddr;

use collective_api::{
    Check, JOB_STATE, MachineStatus, MachineSummary, Request, Response, STATE_UNKNOWN, Status, Target,
};
use collective_nodes::schema::CONTROLLER;
use collective_types::url::UrlParts;

use super::NODES_WITHIN;
use super::viewer::Viewer;

const PLACEHOLDER: &str = "(address hidden)";
/// What the standard library's errors of connections and of name lookups contain.
const IO_ERRORS: [&str; 3] = ["(os error", "failed to lookup address", "connection timed out"];

/// Redacts the health check that lists addresses.
pub(super) fn redact_checks(status: &mut Status) {
    for check in status.health.iter_mut().filter(|check| check.is(Check::DuplicateAddress)) {
        "several nodes have the same address".clone_into(&mut check.message);
        "collective status".clone_into(&mut check.hint);
    }
}

/// Redacts the details of alerts and jobs, which have the form `NODE: DETAIL`.
pub(super) async fn redact_summary(viewer: &Viewer, summary: &mut MachineSummary) {
    let details = summary.states.iter().flat_map(|found| &found.details);
    let nodes: Vec<_> = details.filter_map(|detail| Some(detail.split_once(": ")?.0)).collect();
    let hosts = bmc_hosts(viewer, &nodes).await;
    for found in &mut summary.states {
        for line in std::mem::take(&mut found.details) {
            // Without the address, the detail cannot be made safe.
            if let Some((node, detail)) = line.split_once(": ")
                && let Some(host) = hosts.get(node)
            {
                found.details.push(format!("{node}: {}", redact(detail, host, is_error(&found.monitor, &found.state))));
            }
        }
    }
}

/// Redacts the details of the states of nodes.
pub(super) async fn redact_machines(viewer: &Viewer, machines: Vec<&mut MachineStatus>) {
    let nodes: Vec<_> = machines.iter().map(|machine| machine.node.as_str()).collect();
    let hosts = bmc_hosts(viewer, &nodes).await;
    for machine in machines {
        for (monitor, known) in &mut machine.states {
            known.detail = match hosts.get(machine.node.as_str()) {
                Some(host) => redact(&known.detail, host, is_error(monitor, &known.state)),
                None => String::new(),
            };
        }
    }
}

fn is_error(monitor: &str, state: &str) -> bool {
    state == STATE_UNKNOWN || monitor.starts_with(JOB_STATE)
}

/// Returns the BMC host of each node that could be read. It is empty for a node without a BMC.
async fn bmc_hosts(viewer: &Viewer, nodes: &[&str]) -> BTreeMap<String, String> {
    let mut hosts = BTreeMap::new();
    if nodes.is_empty() {
        return hosts;
    }
    let target = Target::Nodes(nodes.join(","));
    let request = Request::Attributes { target, names: vec![CONTROLLER.to_owned()], blame: false, stale: true };
    if let Some(Response::Attributes(found)) = viewer.query(request, NODES_WITHIN).await {
        for node in found.nodes {
            let address = node.attributes.values().find_map(|attribute| attribute.value.as_deref());
            hosts.insert(node.node, UrlParts::split(address.unwrap_or_default()).host.to_owned());
        }
    }
    hosts
}

fn redact(detail: &str, host: &str, is_error: bool) -> String {
    let mut clauses = Vec::new();
    let mut rest = detail.split(": ").peekable();
    while let Some(clause) = rest.next() {
        let precedes_io_error = rest.peek().is_some_and(|next| IO_ERRORS.iter().any(|error| next.contains(error)));
        if is_error && precedes_io_error && !clause.contains(' ') {
            clauses.push(PLACEHOLDER.to_owned());
        } else {
            let words =
                clause.split(' ').map(|word| if has_address(word, host, is_error) { PLACEHOLDER } else { word });
            clauses.push(words.collect::<Vec<_>>().join(" "));
        }
    }
    clauses.join(": ")
}

/// Returns whether a word contains this host, perhaps with a domain, or any IP address if `matches_any_ip` is set.
fn has_address(word: &str, host: &str, matches_any_ip: bool) -> bool {
    let parts = word.split(|letter: char| !letter.is_ascii_alphanumeric() && !".:-_".contains(letter));
    // A colon belongs to an IPv6 address, but separates other addresses from a port or a label.
    let candidates = parts.flat_map(|part| part.split(':').chain([part]));
    candidates.map(|name| name.trim_end_matches(['.', ':'])).any(|name| {
        let first_label = name.split('.').next().unwrap_or_default();
        let is_host = !host.is_empty() && (name.eq_ignore_ascii_case(host) || first_label.eq_ignore_ascii_case(host));
        is_host || (matches_any_ip && name.parse::<IpAddr>().is_ok())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_its_cause_but_no_address() {
        for (bmc, error, shown) in [
            ("192.0.2.1", "192.0.2.1: Connection refused (os error 111)", "#: Connection refused (os error 111)"),
            ("new", "power on: old: failed to lookup address", "power on: #: failed to lookup address"),
            ("redfish://N1-bmc:8443/Systems/1", "GET https://n1-bmc:8443/redfish failed", "GET # failed"),
            ("n1-bmc", "no route to n1-bmc.example.org (192.0.2.7).", "no route to # #"),
            ("[2001:db8::1]:623", "2001:db8::1: silent, like [2001:db8::2]:623", "#: silent, like #"),
            ("", "hardwaremanagement.manager is not set", "hardwaremanagement.manager is not set"),
            ("b1", "b10 is busy since 12:30:01", "b10 is busy since 12:30:01"),
        ] {
            assert_eq!(redact(error, UrlParts::split(bmc).host, true), shown.replace('#', PLACEHOLDER));
        }
    }

    #[test]
    fn every_address_in_an_error_is_removed() {
        let error = "bmc=b1: 192.0.2.1,192.0.2.2 via gw,192.0.2.3: old: connection timed out";
        assert_eq!(redact(error, "b1", true), "#: # via #: #: connection timed out".replace('#', PLACEHOLDER));
    }

    #[test]
    fn polls_without_an_answer_and_jobs_are_errors() {
        let job = format!("{JOB_STATE}7");
        for (monitor, state, hides) in
            [("power", STATE_UNKNOWN, true), (&job, "failed", true), ("bios", "warning", false)]
        {
            assert_eq!(redact("192.0.2.7", "b1", is_error(monitor, state)) == PLACEHOLDER, hides, "{monitor}");
        }
    }

    #[test]
    fn a_reading_loses_only_the_address_of_its_own_bmc() {
        assert_eq!(redact("192.0.2.1 runs 7.10.30.1", "192.0.2.1", false), "(address hidden) runs 7.10.30.1");
    }
}
