//! The network side of the event loop: converts link changes, frames and gossip into events for the core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use collective_core::event::{Event, Peer};
use collective_net::gossip::{Gossip, GossipEvent};
use collective_net::limits::DATAGRAM_FRAME_BYTES_MAX;
use collective_net::{CloseCode, NetEvent};
use collective_protocols::lease;
use collective_protocols::liveness::Liveness;
use collective_protocols::message::{Channel, Hello, Message};
use collective_types::identity::Fingerprint;
use tokio::time::Instant;

use super::{EventLoop, GossipKit, LoopEvent, publish};
use crate::join_handshake;

/// How long to wait before restarting gossip.
const GOSSIP_AGAIN: Duration = Duration::from_secs(1);
/// How often the core is notified of the addresses at which members are reachable, even without a request.
const ROUTES_AGAIN: Duration = Duration::from_secs(5);

// The largest lease message must be one that the network sends.
const _: () = assert!(lease::MESSAGE_BYTES_MAX <= DATAGRAM_FRAME_BYTES_MAX);

/// When the next such notification is due.
#[derive(Debug)]
pub(super) struct RouteWatch {
    pub(super) due: Instant,
    /// Whether the last report had any member. Most collectives have one network, and then there is nothing to report.
    had_routes: bool,
}

impl RouteWatch {
    pub(super) fn new() -> Self {
        Self { due: Instant::now() + ROUTES_AGAIN, had_routes: false }
    }
}

impl EventLoop {
    /// Notifies the core of where the members with several addresses are reachable, and of failed handshakes.
    pub(super) fn note_routes(&mut self) {
        self.probe_for_restored_members();
        let routes = self.net.routes();
        let must_report = self.route_watch.had_routes || !routes.links.is_empty();
        self.route_watch = RouteWatch { had_routes: !routes.links.is_empty(), ..RouteWatch::new() };
        if must_report {
            self.handle(Event::Routes(routes));
        }
    }

    pub(super) fn keep_links(&mut self, peers: Vec<Peer>, removed: BTreeMap<Fingerprint, String>) {
        self.gossip.set_members(peers.iter().flat_map(|peer| peer.fingerprints.iter().copied()));
        let peers = peers
            .into_iter()
            .map(|peer| collective_net::Peer {
                fingerprints: peer.fingerprints,
                addresses: peer.addresses,
                names: peer.names,
                published: peer.published,
            })
            .collect();
        let removed: BTreeMap<_, _> =
            removed.into_iter().map(|(fingerprint, notice)| (fingerprint, notice.into_bytes())).collect();
        self.net.set_peers(peers, removed);
    }

    pub(super) fn on_net(&mut self, event: NetEvent) {
        match event {
            NetEvent::LinkUp { peer, address, hello, .. } => match minicbor::decode::<Hello>(&hello) {
                Ok(hello) => {
                    // Both sides exchange at once what they missed while the link was down.
                    self.gossip.push(peer);
                    self.handle(Event::LinkUp { peer, address, hello });
                    self.note_connection(peer);
                }
                Err(error) => tracing::warn!(%peer, %error, "received an invalid hello from a peer"),
            },
            NetEvent::LinkDown { peer, reason, code, by_peer, close_message } => {
                if by_peer && code == Some(CloseCode::Removed as u64) {
                    let notice = String::from_utf8_lossy(&close_message).into_owned();
                    self.handle(Event::Removed { notice });
                } else {
                    // Frames of the old link must not be mixed with those of the next one.
                    self.bulk.retain(|(from, _)| *from != peer);
                    self.handle(Event::LinkDown { peer, reason });
                }
            }
            NetEvent::Frame { peer, channel: Channel::Gossip, bytes } => {
                // Gossip may be lost. A full queue means that this member is slow.
                let _ = self.gossip_in.try_send((peer, bytes));
            }
            NetEvent::Frame { peer, channel: Channel::Sync, bytes } => self.bulk.push_back((peer, bytes)),
            NetEvent::Frame { peer, channel, bytes } => self.on_frame(peer, channel, &bytes),
            // A member that was removed while it was offline learns it when it dials.
            NetEvent::Refused(refusal) if refusal.dialled && refusal.code == Some(CloseCode::Removed as u64) => {
                let notice = String::from_utf8_lossy(&refusal.close_message).into_owned();
                self.handle(Event::Removed { notice });
            }
            NetEvent::Refused(refusal) => {
                let peer = refusal.peer.map(tracing::field::display);
                tracing::info!(
                    peer,
                    address = %refusal.address,
                    dialled = refusal.dialled,
                    "connection refused: {}",
                    refusal.reason
                );
                if refusal.dialled {
                    self.probe_for_restored_members();
                }
            }
            NetEvent::Unreachable { peer, error, lasts } => {
                if let Some(member) = self.core.view().roster().by_fingerprint(peer) {
                    // A member that restarts is back in a moment, and one that was stopped does not answer. One that
                    // was admitted a moment ago still answers with its previous key.
                    let was_stopped = self.core.view().believes(member.id) == Some(Liveness::Left);
                    if !lasts || was_stopped || self.core.view().settles_in(member.id) {
                        tracing::debug!("{} is not reachable yet: {}", member.name, error.reason);
                    } else {
                        tracing::warn!("{} is unreachable: {}", member.name, error.reason);
                    }
                }
                self.handle(Event::Unreachable { peer, reason: error.reason });
                self.probe_for_restored_members();
            }
            NetEvent::Join(stream) => {
                self.last_join = self.last_join.next();
                tokio::spawn(join_handshake::serve(stream, self.last_join, self.to_loop.clone()));
            }
        }
    }

    pub(super) fn on_bulk(&mut self) {
        if let Some((peer, bytes)) = self.bulk.pop_front() {
            self.on_frame(peer, Channel::Sync, &bytes);
        }
    }

    pub(super) fn on_frame(&mut self, peer: Fingerprint, channel: Channel, bytes: &[u8]) {
        match Message::decode(channel, bytes) {
            Ok(message) => self.handle(Event::Received { peer, message }),
            Err(error) => tracing::warn!(%peer, %error, "rejected an invalid frame"),
        }
    }

    pub(super) fn on_gossip(&mut self, event: GossipEvent) {
        match event {
            GossipEvent::Facts { fingerprint, facts } => {
                self.handle(Event::Gossip { peer: fingerprint, facts: *facts });
            }
            GossipEvent::Ended(reason) => {
                // No decision depends on gossip. Only discovery suffers.
                tracing::warn!(reason, "gossip stopped; restarting it");
                let to_loop = self.to_loop.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(GOSSIP_AGAIN).await;
                    let _ = to_loop.send(LoopEvent::GossipAgain);
                });
            }
        }
    }

    /// Requests an incarnation that was never published. Others ignore gossip under an earlier one as outdated.
    pub(super) fn begin_gossip_again(&mut self) {
        self.gossip_kit.is_due = true;
        self.handle(Event::GossipEnded);
    }

    /// Restarts gossip once it has a new incarnation.
    pub(super) async fn start_gossip_again(&mut self) {
        let generation = self.core.view().incarnation();
        // A member with an old disk also needs a later incarnation, or the others discard its gossip as outdated.
        let is_due = self.gossip_kit.is_due || self.core.view().has_old_disk();
        if !is_due || generation <= self.gossip_kit.config.generation {
            return;
        }
        self.gossip_kit.is_due = false;
        self.gossip_kit.config.generation = generation;
        self.publisher.abort();
        // The old instance may still be running, and only one can use the transport.
        self.gossip.shutdown().await;
        let GossipKit { config, transport, gossip_sender, .. } = &self.gossip_kit;
        match Gossip::start(config.clone(), transport, gossip_sender.clone()).await {
            Ok(gossip) => {
                self.gossip = Arc::new(gossip);
                let mut facts = self.facts.subscribe();
                facts.mark_changed();
                self.publisher = tokio::spawn(publish(self.gossip.clone(), facts));
                tracing::info!("gossip restarted");
            }
            Err(error) => self.on_gossip(GossipEvent::Ended(error.to_string())),
        }
    }
}

#[cfg(test)]
mod tests {
    use collective_config::{Config, Layer, Profile};
    use tokio::sync::mpsc;

    use super::*;
    use crate::event_loop::Ended;
    use crate::machine::{Host, Machine};
    use crate::state::State;

    #[tokio::test]
    async fn gossip_restarts_with_an_unused_incarnation() {
        let dir = tempfile::tempdir().expect("a directory");
        let config = Config::from(Layer {
            name: "mgt1".parse().ok(),
            listen: Some(vec![([127, 0, 0, 1], 0).into()]),
            state_dir: Some(dir.path().join("state")),
            profile: Some(Profile::Local),
            ..Layer::default()
        });
        let machine: Arc<dyn Machine> = Arc::new(Host::default());
        let state = State::open(&config, machine.as_ref()).expect("a new member");
        let mut event_loop = EventLoop::begin(&config, machine, state).await.expect("a new life");
        let before = event_loop.gossip_kit.config.generation;

        event_loop.gossip.shutdown().await;
        event_loop.on_gossip(GossipEvent::Ended("its task panicked".into()));
        let (_asker, mut requests) = mpsc::channel(1);
        let stop = std::pin::pin!(tokio::time::sleep(GOSSIP_AGAIN * 2));
        assert!(matches!(event_loop.run(&mut requests, stop).await, Ok(Ended::Stopped)));

        assert!(!event_loop.gossip_kit.is_due && event_loop.gossip_kit.config.generation > before);
        assert_eq!(event_loop.gossip_kit.config.generation, event_loop.core.view().incarnation());
    }
}
