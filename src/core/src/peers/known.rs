//! Persists what this member has learned about the others: their addresses, and their highest counters (R9).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use collective_api::{Done, ErrorCode, Note, Notes, Refusal, Response};
use collective_protocols::facts::{self, PeerRecord};
use collective_protocols::lease::Stamp;
use collective_protocols::liveness::Liveness;
use collective_protocols::record::Record;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;

use crate::context::Context;
use crate::event::{Effect, Peer};
use crate::peers::Peers;

impl Peers {
    /// Requests the links to keep. Called whenever the roster or addresses change.
    pub(crate) fn update_links(&self, cx: &mut Context) {
        if cx.removed.is_some() {
            return;
        }

        let mut peers = Vec::new();
        for member in cx.roster.members().filter(|member| member.id != cx.me) {
            let record = self.known.get(&member.id);
            peers.push(Peer {
                fingerprints: member.fingerprints.clone(),
                addresses: record.map(PeerRecord::socket_addresses).unwrap_or_default(),
                names: record.map(PeerRecord::host_names).unwrap_or_default(),
                published: self.published_by(cx, member.id).collect(),
            });
        }

        // R8: a removed member may have missed its removal, and gets this notice when it connects.
        let mut removed = BTreeMap::new();
        for former in cx.roster.removed_ids().filter_map(|id| cx.roster.removed(id)) {
            let notice = format!(
                "roster {}: {} was removed from the collective in epoch {}; to rejoin, run `collective \
                 invite {}` on a member and `collective join` here",
                cx.roster.version, former.name, former.epoch, former.name
            );
            // A removed key may be on the roster again, under a new id.
            for key in former.fingerprints.iter().filter(|key| cx.roster.by_fingerprint(**key).is_none()) {
                removed.insert(*key, notice.clone());
            }
        }

        cx.out.push(Effect::Peers { peers, removed });
    }

    /// Returns the addresses that a member publishes, except those that this member also has.
    pub(crate) fn published_by(&self, cx: &Context, id: MemberId) -> impl Iterator<Item = SocketAddr> {
        let addresses = self.facts.get(&id).into_iter().flat_map(|(facts, _)| &facts.addresses);
        addresses.copied().filter(|address| !cx.addresses.contains(address))
    }

    /// Stores a member's addresses, the best first, before the known ones.
    pub(crate) fn learn_addresses(&mut self, cx: &mut Context, id: MemberId, addresses: &[SocketAddr]) {
        if self.known.entry(id).or_default().learn(addresses.iter().copied()) {
            self.save_peer(cx, id);
            self.update_links(cx);
        }
    }

    /// Stores the host names that a member publishes. They replace the previous ones, even if there are none.
    pub(crate) fn learn_names(&mut self, cx: &mut Context, id: MemberId, names: &[String]) {
        let names = facts::kept_names(names);
        let record = self.known.entry(id).or_default();
        if record.names != names {
            record.names = names;
            self.save_peer(cx, id);
            self.update_links(cx);
        }
    }

    /// R9: stores the highest counters of a member, so that a rolled-back or cloned disk is noticed even after a
    /// restart of this member.
    pub(crate) fn remember_stamp(&mut self, cx: &mut Context, id: MemberId, stamp: Stamp) {
        let record = self.known.entry(id).or_default();
        if stamp.incarnation > record.incarnation || stamp.sequence > record.sequence {
            record.incarnation = record.incarnation.max(stamp.incarnation);
            record.sequence = record.sequence.max(stamp.sequence);
            self.save_peer(cx, id);
        }
    }

    /// Stores the addresses that an administrator set for a member, and dials it there at once.
    pub(crate) fn set_addresses(
        &mut self,
        cx: &mut Context,
        id: MemberId,
        name: &MemberName,
        places: &[String],
    ) -> Result<Response, Refusal> {
        if let Some(notice) = &cx.removed {
            return Err(Refusal::new(
                ErrorCode::NoQuorum,
                notice.clone(),
                "for the last known member list: collective show",
            ));
        }
        if id == cx.me {
            let message = format!("cannot set the address of {name} on {name} itself");
            let hint = "to change the address that it announces, set `advertise` in collective.toml or use --advertise";
            return Err(Refusal::new(ErrorCode::Usage, message, hint));
        }
        if places.len() > facts::NAMES_MAX {
            let message = format!("too many addresses: {} given, but the limit is {}", places.len(), facts::NAMES_MAX);
            return Err(Refusal::new(ErrorCode::Usage, message, format!("usage: collective address {name} HOST")));
        }

        // A machine that moved has usually kept its port.
        let record = self.known.entry(id).or_default();
        let known = record.addresses.first().and_then(|text| text.parse::<SocketAddr>().ok());
        let port = known.map_or(facts::PORT, |address| address.port());
        let given = places.iter().map(|text| manual_address(cx, name, text, port)).collect::<Result<Vec<_>, _>>()?;

        let message = if given.is_empty() && record.given.is_empty() {
            format!("{name} has no manual addresses, so there is nothing to remove")
        } else if given.is_empty() {
            format!("removed the manual addresses of {name}; its advertised addresses are used again")
        } else {
            format!("{name} will be contacted at {}", given.join(" and "))
        };
        let changed = Some(record.given != given);
        record.given = given;
        self.save_peer(cx, id);
        self.update_links(cx);

        // A working link is kept. The link to a silent member may be dead, so that member is dialed again.
        let mut notes = Notes::new();
        let is_alive = matches!(self.state_of(id), Some(Liveness::Alive));
        match cx.links.get(&id) {
            Some(link) if is_alive => notes.push(format!(
                "{name} is connected at {}; other addresses are tried only when that connection ends",
                link.address
            )),
            _ => {
                let keys = cx.roster.member(id).map(|member| member.fingerprints.clone()).unwrap_or_default();
                keys.into_iter().for_each(|key| cx.out.push(Effect::DialNow(key)));
                notes.push(Note::info("to check the connection").with_command("collective members"));
            }
        }
        Ok(Response::Done(Done { message, notes, changed, ..Done::default() }))
    }

    fn save_peer(&self, cx: &mut Context, id: MemberId) {
        if let Some(record) = self.known.get(&id).cloned() {
            cx.save(vec![Record::Peer { id, record }], Vec::new());
        }
    }
}

/// Returns an address or host name that an administrator has given for a member, with `port` unless it has one.
fn manual_address(cx: &Context, name: &MemberName, text: &str, port: u16) -> Result<String, Refusal> {
    let Some(place) = facts::host_port(text, port) else {
        let message = format!("{text:?} is not a valid address or host name for a member");
        let hint = format!("for example: collective address {name} 10.0.0.9, or with a port, 10.0.0.9:{port}");
        return Err(Refusal::new(ErrorCode::BadData, message, hint));
    };

    // A member that listens on loopback only can reach others only there, so all members are on this machine.
    let is_loopback_only = !cx.addresses.is_empty() && cx.addresses.iter().all(|own| facts::is_loopback(own.ip()));
    let is_own = cx.addresses.iter().any(|own| own.to_string() == place);
    if is_own || (facts::means_the_caller(&place) && !is_loopback_only) {
        let what = if is_own { "is an address of" } else { "means" };
        let message = format!("{place} {what} this host, so {name} cannot be reached at it");
        let hint = format!("use a network address of {name}: collective address {name} ADDR");
        return Err(Refusal::new(ErrorCode::BadData, message, hint));
    }
    Ok(place)
}
