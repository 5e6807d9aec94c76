//! Decides in which order the member's resolvers are asked, and whether forwarding works.
//!
//! Resolvers are not interchangeable: the first often knows names that its fallback denies. So the listed order always
//! returns, and a silent resolver loses its place only for as long as is needed to spare the clients its timeout.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::resolv_conf::ResolvConf;

/// How long a silent resolver is asked last.
const SKIP_FOR: Duration = Duration::from_secs(3);
/// How long an answer shows that forwarding works.
const PROBE_AFTER: Duration = Duration::from_secs(10);
/// How many probes in a row must fail for a report, which one lost packet must not cause.
const FAILED_PROBES_MIN: u32 = 2;

/// What a probe asks the resolvers for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// A resolver answers this name by itself (RFC 6761), so the result does not depend on the Internet.
    Localhost,
    /// The root zone shows whether a resolver that runs, such as a local stub, can resolve anything.
    Root,
}

#[derive(Debug, Default)]
pub(super) struct Resolvers {
    config: ResolvConf,
    /// The resolvers that were silent when they were last asked, and until when they are skipped.
    silent: BTreeMap<SocketAddr, Instant>,
    /// When each resolver has last responded.
    responded_at: BTreeMap<SocketAddr, Instant>,
    /// When a query has last got an answer, and whether that of a client has failed since.
    answered_at: Option<Instant>,
    has_failed_query: bool,
    failed_probes: u32,
}

impl Resolvers {
    /// Applies the current content of `resolv.conf`.
    pub(super) fn configure(&mut self, config: ResolvConf) {
        if config != self.config {
            *self = Self { config, ..Self::default() };
        }
    }

    /// Returns the resolvers in the order in which the next query asks them, and the time that each may take.
    pub(super) fn next_order(&mut self, now: Instant) -> ResolvConf {
        let mut order = self.config.clone();
        order.servers.sort_by_key(|server| self.silent.get(server).is_some_and(|until| now < *until));
        // This query finds out whether the first one is back, and the others do not wait for that.
        if let Some(until) = order.servers.first().and_then(|first| self.silent.get_mut(first)) {
            *until = now + order.timeout;
        }
        order
    }

    /// Records that a resolver has let a query wait in vain.
    pub(super) fn on_silence(&mut self, server: SocketAddr, asked_at: Instant, now: Instant) {
        // If it has responded to other queries meanwhile, the fault is that of one name or one packet.
        if self.responded_at.get(&server).is_none_or(|at| *at < asked_at) {
            self.silent.insert(server, now + SKIP_FOR);
        }
    }

    /// Records that a resolver or its host has responded, possibly with an error.
    pub(super) fn on_response(&mut self, server: SocketAddr, now: Instant) {
        self.silent.remove(&server);
        self.responded_at.insert(server, now);
    }

    /// Records that a query has got an answer.
    pub(super) const fn on_answer(&mut self, now: Instant) {
        self.answered_at = Some(now);
        self.has_failed_query = false;
        self.failed_probes = 0;
    }

    /// Records that a client has got no answer. That alone proves nothing, because its name may be at fault.
    pub(super) const fn on_failed_query(&mut self) {
        self.has_failed_query = true;
    }

    /// Returns none if a recent answer shows that forwarding works.
    pub(super) fn due_probe(&self, now: Instant) -> Option<Probe> {
        if self.answered_at.is_some_and(|at| now < at + PROBE_AFTER) {
            return None;
        }
        Some(if self.has_failed_query { Probe::Root } else { Probe::Localhost })
    }

    pub(super) const fn on_failed_probe(&mut self) {
        self.failed_probes = self.failed_probes.saturating_add(1);
    }

    /// Returns why queries cannot be forwarded.
    pub(super) fn error(&self) -> Option<String> {
        if self.failed_probes < FAILED_PROBES_MIN {
            return None;
        }
        if self.config.servers.is_empty() {
            return Some("it has no resolver other than itself".to_owned());
        }
        let addresses: Vec<_> = self.config.servers.iter().map(|server| server.ip().to_string()).collect();
        Some(format!("it gets no answer from {}", addresses.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    fn server(last: u8) -> SocketAddr {
        ([192, 0, 2, last], 53).into()
    }

    fn with_servers(lasts: &[u8]) -> ResolvConf {
        ResolvConf { servers: lasts.iter().copied().map(server).collect(), timeout: TIMEOUT }
    }

    #[test]
    fn a_silent_resolver_is_skipped_for_a_few_seconds_and_then_tried_by_one_query() {
        let mut resolvers = Resolvers::default();
        resolvers.configure(with_servers(&[1, 2, 3]));
        let start = Instant::now();
        resolvers.on_silence(server(1), start, start);
        resolvers.configure(with_servers(&[1, 2, 3]));
        assert_eq!(resolvers.next_order(start), with_servers(&[2, 3, 1]));

        let later = start + SKIP_FOR;
        assert_eq!(resolvers.next_order(later), with_servers(&[1, 2, 3]));
        assert_eq!(resolvers.next_order(later), with_servers(&[2, 3, 1]));
        resolvers.on_response(server(1), later);
        resolvers.on_silence(server(1), start, later);
        assert_eq!(resolvers.next_order(later), with_servers(&[1, 2, 3]));

        resolvers.configure(with_servers(&[3, 2, 1]));
        assert_eq!(resolvers.next_order(later), with_servers(&[3, 2, 1]));
    }

    #[test]
    fn forwarding_is_reported_from_the_second_failed_probe_until_an_answer() {
        let mut resolvers = Resolvers::default();
        resolvers.configure(with_servers(&[1, 2]));
        let now = Instant::now();
        assert_eq!(resolvers.due_probe(now), Some(Probe::Localhost));
        resolvers.on_failed_query();
        assert_eq!(resolvers.due_probe(now), Some(Probe::Root));
        resolvers.on_failed_probe();
        assert_eq!(resolvers.error(), None);
        resolvers.on_failed_probe();
        assert_eq!(resolvers.error().as_deref(), Some("it gets no answer from 192.0.2.1, 192.0.2.2"));

        resolvers.on_answer(now);
        assert_eq!(resolvers.error(), None);
        assert_eq!([now, now + PROBE_AFTER].map(|at| resolvers.due_probe(at)), [None, Some(Probe::Localhost)]);
    }
}
