//! The Prometheus metrics of the service. No label contains a node name.

use collective_api::{DeploymentState, call};
use prometheus_client::encoding::prometheus_text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::{Service, read};

type Labels<const N: usize> = [(&'static str, &'static str); N];

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Answered,
    /// A DNS query was passed to the member's resolvers.
    Forwarded,
    /// The request was for another server, another network or an unknown node.
    Ignored,
    /// The request was answered with an error, or dropped because of a limit.
    Rejected,
    Malformed,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    requests: Family<Labels<2>, Counter>,
    pub(crate) installers: Counter,
}

impl Counters {
    pub(crate) fn count(&self, protocol: &'static str, outcome: Outcome) {
        self.count_many(protocol, outcome, 1);
    }

    pub(crate) fn count_many(&self, protocol: &'static str, outcome: Outcome, requests: usize) {
        let outcome = match outcome {
            Outcome::Answered => "answered",
            Outcome::Forwarded => "forwarded",
            Outcome::Ignored => "ignored",
            Outcome::Rejected => "rejected",
            Outcome::Malformed => "malformed",
        };
        self.requests.get_or_create(&[("protocol", protocol), ("outcome", outcome)]).inc_by(requests as u64);
    }
}

pub(crate) fn text(service: &Service) -> String {
    let mut registry = Registry::with_prefix("collective");
    let Counters { requests, installers } = &service.counters;
    registry.register("boot_requests", "DHCP, DNS, TFTP and HTTP requests by outcome", requests.clone());
    registry.register("boot_installers", "Installer scripts that this member has served", installers.clone());
    let conflicts = read(&service.table).conflicts();
    let incomplete = read(&service.incomplete).len();
    for (name, help, value) in [
        ("boot_quorum", "Whether the member answers and has quorum", usize::from(service.is_current())),
        ("boot_address_conflicts", "MAC and IP addresses that are assigned to more than one node", conflicts),
        ("boot_full_pools", "Networks in which a machine got no temporary address", service.leases.full().len()),
        ("boot_incomplete_profiles", "Profiles whose files are not all on this member", incomplete),
    ] {
        registry.register(name, help, gauge(value));
    }
    if let Ok(found) = service.daemon.call(call::Deployments { nodes: None }) {
        let states = Family::<Labels<1>, Gauge>::default();
        for state in DeploymentState::ALL {
            let nodes = found.nodes.iter().filter(|deployment| deployment.state == state).count();
            states.get_or_create(&[("state", state.word())]).set(nodes as i64);
        }
        registry.register("deployments", "Nodes by the state of their last deployment", states);
    }
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = encode(&mut text, &registry);
    text
}

fn gauge(value: usize) -> Gauge {
    let gauge = Gauge::default();
    gauge.set(value as i64);
    gauge
}
