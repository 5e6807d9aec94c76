//! R21: stores this member's [restore proof](collective_protocols::restore_proof), and decides where to present those
//! of others.

use std::net::SocketAddr;

use collective_db::Values;
use collective_protocols::key_mismatch::Direction;
use collective_protocols::liveness::Liveness;
use collective_protocols::restore_proof::RestoreProbe;
use collective_protocols::restore_proof::{Proof, Statement};

use crate::context::Context;
use crate::data::Data;
use crate::life_cycle::Milestone;
use crate::peers::Peers;

/// How many of the most recently removed members are probed.
const REMOVED_PROBED_MAX: usize = 3;

/// Stores a proof about the roster in force, if an earlier state of this member could act alone and is not covered yet.
pub(crate) fn publish(cx: &mut Context, data: &mut Data) {
    let Some(key) = &cx.life.proof_key else { return };
    let Some(peer) = cx.roster.ids().chain(cx.roster.removed_ids()).find(|id| *id != cx.me) else { return };
    let statement = Statement { version: cx.roster.version, peer, is_sole_voter: cx.is_sole_voter() };
    let is_needed = match Proof::stored(data.documents.values(), cx.me) {
        Some(Proof { statement: last, .. }) => {
            last.version < statement.version && (last.is_sole_voter || statement.is_sole_voter)
        }
        // A database of an earlier release does not say whether this member was the first.
        None => statement.is_sole_voter || cx.life.milestone != Milestone::Joined,
    };
    if is_needed {
        let put = Proof::new(statement, key, cx.roster.cluster).put(cx.me);
        data.write_in_background(cx, vec![put]);
    }
}

/// Returns the probes for members that answer but share no key with this one, and for the last removed members.
pub(crate) fn probes(cx: &Context, peers: &Peers, values: &Values) -> Vec<RestoreProbe> {
    if cx.removed.is_some() {
        return Vec::new();
    }
    let mut removed: Vec<_> = cx.roster.removed_ids().filter_map(|id| Some((id, Proof::stored(values, id)?))).collect();
    removed.sort_by_key(|(id, _)| std::cmp::Reverse(cx.roster.removed(*id).map(|entry| entry.epoch)));
    removed.truncate(REMOVED_PROBED_MAX);
    // The disk of a removed member may also be restored on the server of its replacement.
    let of_removed: Vec<_> = removed.iter().map(|(_, proof)| *proof).collect();

    let mut probes = Vec::new();
    for mismatch in &cx.life.mismatches {
        let Direction::Outgoing(key) = mismatch.direction else { continue };
        let mut proofs = of_removed.clone();
        proofs.extend(cx.roster.by_fingerprint(key).and_then(|member| Proof::stored(values, member.id)));
        probes.push(RestoreProbe { address: mismatch.address, proofs });
    }
    // Nobody dials a removed member, so no handshake would show that it is back.
    if cx.is_voter() {
        for (id, _) in &removed {
            let last_address = peers.known.get(id).and_then(|record| record.socket_addresses().first().copied());
            probes.extend(last_address.map(|address| RestoreProbe { address, proofs: of_removed.clone() }));
        }
    }
    probes.retain(|probe| !probe.proofs.is_empty() && !has_live_member_at(cx, peers, probe.address));
    probes
}

/// Returns whether a member responds at an address. A link alone does not show that: a server with another key cannot
/// reset it, so it lasts until its idle timeout.
fn has_live_member_at(cx: &Context, peers: &Peers, address: SocketAddr) -> bool {
    cx.addresses.contains(&address)
        || cx.links.iter().any(|(id, link)| link.address == address && peers.state_of(*id) == Some(Liveness::Alive))
}
