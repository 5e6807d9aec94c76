//! The Prometheus endpoint (`GET /metrics`).
//!
//! The gauges come from the same responses as `collective status`, so a scrape costs no more than that command. No
//! label contains a node name, so cardinality does not grow with the number of nodes.

mod counts;

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;

use collective_api::{JobNodeState, JobProgress, JobState, STATE_UNKNOWN, SiteState, SiteStatus, Standing, Status};
use prometheus_client::encoding::prometheus_text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

pub use self::counts::Counts;

/// The content type of the text.
pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The node states that are exported as label values, besides those that need attention.
const USUAL_STATES: [&str; 5] = ["on", "off", "ok", "ping", "started"];

type Value = Gauge<f64, AtomicU64>;
type Labels = Vec<(&'static str, String)>;

/// Collects families of gauges, which all begin with `collective_`.
struct Families(Registry);

impl Families {
    fn one(&mut self, name: &str, help: &str, value: f64) {
        let gauge = Value::default();
        gauge.set(value);
        self.0.register(name, help, gauge);
    }

    fn each(&mut self, name: &str, help: &str, values: impl IntoIterator<Item = (Labels, f64)>) {
        let family = Family::<Labels, Value>::default();
        for (labels, value) in values {
            family.get_or_create(&labels).inc_by(value);
        }
        self.0.register(name, help, family);
    }
}

/// Returns the metrics of a member in Prometheus' text format.
pub(super) fn text(status: &Status, counts: &Counts) -> String {
    let mut families = Families(Registry::with_prefix("collective"));
    let me = status.me.as_ref().map(ToString::to_string).unwrap_or_default();
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let truth = |is_so: bool| f64::from(u8::from(is_so));
    let build = vec![("version", version), ("member", me), ("collective", status.collective.clone())];
    families.each("build_info", "Release and name of this member", [(build, 1.0)]);
    families.one("quorum", "Whether this member has quorum", truth(status.quorum.quorate));
    families.one("writable", "Whether this member accepts writes", truth(status.standing == Standing::Seated));
    families.one("votes", "Number of voters", status.quorum.expected as f64);
    families.one("votes_connected", "Number of votes that this member currently receives", status.quorum.votes as f64);
    families.one("votes_needed", "Number of votes needed for quorum", status.quorum.needed as f64);
    families.one(
        "failure_tolerance",
        "Number of additional voters that can fail without loss of quorum",
        status.quorum.failure_tolerance as f64,
    );
    // An unknown value has no series.
    if let Some(tolerance) = &status.tolerance {
        let help = "Number of members that can fail without loss of quorum or of a node's manager";
        families.one("servers_may_fail", help, tolerance.servers as f64);
    }
    let spots = status.tolerance.iter().flat_map(|tolerance| &tolerance.weakest).map(|spot| {
        let members: Vec<_> = spot.members.iter().map(|member| member.as_str()).collect();
        (vec![("members", members.join(","))], spot.nodes as f64)
    });
    families.each("nodes_at_risk", "Number of nodes that would have no manager if these members failed", spots);
    let states = status.members.iter().map(|member| (vec![("state", member.state.clone())], 1.0));
    families.each("members", "Number of members by state", states);
    let rtts = status.members.iter().filter_map(|member| {
        Some((vec![("peer", member.name.to_string())], f64::from(u32::try_from(member.rtt_us?).ok()?) / 1e6))
    });
    families.each("peer_round_trip_seconds", "Latest round-trip time to each member", rtts);
    let addresses = status.members.iter().flat_map(|member| member.addresses.iter().map(move |at| (member, at)));
    let silences = addresses.filter_map(|(member, at)| {
        Some((vec![("peer", member.name.to_string()), ("address", at.address.clone())], at.silent_ms? as f64 / 1e3))
    });
    families.each("peer_address_silent_seconds", "Time since the last packet from each address of a member", silences);
    families.one("nodes", "Number of nodes", status.data.nodes as f64);
    let own = status.members.iter().find(|member| Some(&member.name) == status.me.as_ref());
    families.one("nodes_managed", "Number of nodes that this member manages", own.map_or(0, |own| own.manages) as f64);
    let unmanaged = status.data.nodes.saturating_sub(status.managed + status.unknown_managers);
    families.one("nodes_unmanaged", "Number of nodes without a manager", unmanaged as f64);
    let stranded = status.unmanaged.stranded as f64;
    families.one("nodes_stranded", "Number of nodes without a manager and without an available candidate", stranded);
    let states = status.machines.states.iter().map(|found| {
        // Custom monitors may print anything, and each label value creates a series.
        let is_usual = USUAL_STATES.contains(&&*found.state) || found.severity().is_some();
        let state = match &found.since {
            Some(_) if found.watched => {
                if is_usual {
                    &found.state
                } else {
                    "other"
                }
            }
            _ => STATE_UNKNOWN,
        };
        (vec![("monitor", found.monitor.clone()), ("state", state.to_owned())], found.nodes as f64)
    });
    families.each("machines", "Number of nodes by monitor and last known state", states);
    let reserved = status.machines.reserved.iter().map(|found| found.nodes).sum::<usize>();
    families.one("reservations", "Number of node reservations made by users", reserved as f64);
    let armed = status.machines.armed.as_ref().map_or(0, |armed| armed.nodes);
    families.one("nodes_armed", "Number of nodes whose next network boot starts an installer", armed as f64);
    let is_unfinished =
        |job: &&JobProgress| matches!(job.state, JobState::Running | JobState::Paused) || job.counts.running > 0;
    let jobs: Vec<_> = status.machines.jobs.iter().filter(is_unfinished).collect();
    let by_state = [JobState::Running, JobState::Paused].map(|state| {
        (vec![("state", state.word().to_owned())], jobs.iter().filter(|job| job.state == state).count() as f64)
    });
    families.each("jobs", "Number of running and paused jobs", by_state);
    let by_state = JobNodeState::ALL.map(|state| {
        (vec![("state", state.word().to_owned())], jobs.iter().map(|job| job.counts.of(state)).sum::<usize>() as f64)
    });
    families.each("job_nodes", "Number of nodes in those jobs, by their state", by_state);
    families.one("data_converged", "Whether all live members have the same data", truth(status.data.converged));
    if let Some(expires_ms) = status.token_expires_ms {
        families.one("token_expiry_timestamp_seconds", "When the next API token expires", expires_ms as f64 / 1e3);
    }
    if !status.sites.is_empty() {
        let label = |site: &SiteStatus| vec![("site", site.name.to_string())];
        let connected = status.sites.iter().map(|site| (label(site), truth(site.state == SiteState::Connected)));
        families.each(
            "site_connected",
            "Whether a site is connected to the collective, as this member sees it",
            connected,
        );
        let waiting = status.sites.iter().filter_map(|site| Some((label(site), site.waiting? as f64)));
        families.each("site_changes_waiting", "Number of changes that only this member's site has", waiting);
    }
    // Remove duplicates: the same alert may be raised for several members.
    let findings: BTreeSet<_> = status.health.iter().map(|finding| (&finding.code, &finding.severity)).collect();
    let findings = findings
        .into_iter()
        .map(|(code, severity)| (vec![("code", code.clone()), ("severity", severity.clone())], 1.0));
    families.each("finding", "Active health check alerts", findings);
    let mut text = counts.text();
    // Writing to a text cannot fail.
    let _ = encode(&mut text, &families.0);
    text
}

#[cfg(test)]
mod tests {
    use collective_api::{Health, Votes};

    use super::*;

    #[test]
    fn health_checks_and_votes_are_exported_as_metrics() {
        let finding = Health {
            severity: "critical".to_owned(),
            code: "no-quorum".to_owned(),
            message: String::new(),
            hint: String::new(),
            member: None,
            remedy: None,
        };
        let quorum = Votes { quorate: false, votes: 1, expected: 3, needed: 2, ..Votes::default() };
        let text = text(&Status { quorum, health: vec![finding], ..Status::default() }, &Counts::default());
        for line in [
            "collective_quorum 0",
            "collective_votes 3",
            "collective_votes_connected 1",
            "collective_finding{code=\"no-quorum\",severity=\"critical\"} 1",
        ] {
            assert!(text.lines().any(|found| found.trim_end_matches(".0") == line), "{line} in {text}");
        }
        assert!(
            text.contains("# HELP collective_quorum ") && text.contains("# TYPE collective_quorum gauge"),
            "{text}"
        );
    }
}
