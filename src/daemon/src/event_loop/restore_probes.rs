//! Presents restore proofs to servers that may be restored members, and passes those of others to the core (R21).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use collective_core::core::{Input, Output};
use collective_core::event::Event;
use collective_net::limits::JOIN_TIMEOUT;
use collective_net::{Identity, JoinError, Net};
use collective_protocols::restore_proof::RestoreProbe;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::EventLoop;

/// The shortest time between two probes of an address.
const PROBE_AGAIN: Duration = Duration::from_secs(4);

/// The probes that are running or have run recently.
#[derive(Debug)]
pub(super) struct RestoreProbes {
    identity: Identity,
    started: BTreeMap<SocketAddr, Instant>,
    pub(super) tasks: JoinSet<()>,
}

impl RestoreProbes {
    pub(super) fn new(identity: Identity) -> Self {
        Self { identity, started: BTreeMap::new(), tasks: JoinSet::new() }
    }
}

impl EventLoop {
    /// Passes the failed handshakes to the core, and starts the probes that are due.
    pub(super) fn probe_for_restored_members(&mut self) {
        self.core.apply(Input::KeyMismatches(self.net.key_mismatches()), self.machine.now());
        let RestoreProbes { identity, started, tasks } = &mut self.restore_probes;
        while tasks.try_join_next().is_some() {}
        started.retain(|_, at| at.elapsed() < PROBE_AGAIN);
        for probe in self.core.view().restore_probes() {
            if started.contains_key(&probe.address) {
                continue;
            }
            started.insert(probe.address, Instant::now());
            let net = Arc::clone(&self.net);
            let identity = identity.clone();
            tasks.spawn(async move {
                if let Err(error) = present(&net, &identity, &probe).await {
                    tracing::trace!(address = %probe.address, %error, "cannot present a restore proof");
                }
            });
        }
    }

    pub(super) fn on_restore_proof(&mut self, frame: &[u8], exporter: &[u8; 32], from: SocketAddr) {
        let input = Input::RestoreProof { frame: frame.to_vec(), exporter: *exporter, from };
        if matches!(self.core.apply(input, self.machine.now()), Output::Superseded) {
            tracing::warn!(%from, "this server was restored, and stops managing nodes; for details: collective status");
            self.handle(Event::Wake);
        }
    }
}

async fn present(net: &Net, identity: &Identity, probe: &RestoreProbe) -> Result<(), JoinError> {
    // Any key is accepted, because the member may have rotated its key since the copy of its disk was made.
    let mut client = net.join(&[probe.address.to_string()], None, identity).await?;
    client.send(&probe.frame(&client.exporter())).await?;
    // There is no answer. The server ends the stream once it has read the frame.
    let _ = client.recv(JOIN_TIMEOUT).await;
    Ok(())
}
