//! Finds out whether the disks of other members work, before this member gives way for a fault of its own disk.
//!
//! Members on one SAN notice its trouble at different moments, so the absence of a reported fault proves nothing. The
//! others are therefore asked to complete a save. That is evidence, because it begins after the request.
//!
//! ```text
//!   the fault has lasted ── SyncDisk ──> another member saves a record
//!                        <── result ──── it is durable, and the disk has had no recent delay if that is required
//! ```
//! A disk that is merely slow may be having a bad moment on storage where all are slow. It gives way only to fast disks.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::ActionResult;
use collective_protocols::fitness::SyncDemand;
use collective_protocols::message::RemoteResponse;
use collective_protocols::record::Record;
use collective_types::identity::MemberId;
use collective_types::safeguards::GIVE_WAY_ON_EVIDENCE;
use collective_types::time::Instant;

use crate::calls::{self, Arrived, Calls, encoding, relay};
use crate::context::{AfterSave, Context, Scope};
use crate::peers::Peers;

/// The pause between an answer and the next request to the same member.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How long an answer counts if the next one does not arrive.
const VALID_FOR: Duration = Duration::from_secs(5);
/// After this time, a request or its answer is taken for lost.
const LOST_AFTER: Duration = Duration::from_secs(20);

/// The requests for evidence and their answers, while this member needs them.
#[derive(Debug, Default)]
pub(crate) struct SyncEvidence {
    demand: Option<SyncDemand>,
    calls: Calls<()>,
    witnesses: BTreeMap<MemberId, Witness>,
}

#[derive(Debug, Default)]
struct Witness {
    ask_at: Instant,
    /// When its last answer arrived, if that met the demand.
    confirmed_at: Option<Instant>,
}

impl SyncEvidence {
    /// Sends the requests that are due, and returns whether this member may give way.
    pub(crate) fn update(&mut self, cx: &mut Context, peers: &Peers) -> bool {
        let demand = cx.fitness.sync_demand(cx.now.boot);
        if demand != self.demand {
            *self = Self { demand, ..Self::default() };
        }
        let Some(demand) = demand else { return false };

        let scope = scope_of_witnesses(cx, peers);
        let me = cx.me;
        let is_sound = |cx: &Context, id| id != me && peers.is_up(cx, id) && peers.condition(cx, id).has_sound_disk();
        if cx.suffice(&scope, |id| is_sound(cx, id)) {
            let mut asked = scope.members(&cx.roster);
            asked.retain(|id| is_sound(cx, *id) && relay::is_reachable(cx, peers, *id));
            self.witnesses.retain(|id, _| asked.contains(id));
            asked.into_iter().for_each(|id| self.ask_when_due(cx, id, demand));
        } else {
            // The answers could not suffice, and the saves would burden disks that are in trouble.
            self.witnesses.clear();
        }

        GIVE_WAY_ON_EVIDENCE.requires(cx.suffice(&scope, |id| self.has_confirmed(id, cx.now.boot)))
    }

    fn ask_when_due(&mut self, cx: &mut Context, member: MemberId, demand: SyncDemand) {
        let witness = self.witnesses.entry(member).or_default();
        if witness.ask_at <= cx.now.boot {
            witness.ask_at = cx.now.boot + LOST_AFTER;
            self.calls.give_up(|call| call.member == member);
            self.calls.begin(cx, member, encoding::sync_disk(demand), ());
        }
    }

    fn has_confirmed(&self, member: MemberId, now: Instant) -> bool {
        self.witnesses.get(&member).and_then(|witness| witness.confirmed_at).is_some_and(|at| now < at + VALID_FOR)
    }

    /// Handles a response, if it answers a request for evidence.
    pub(crate) fn on_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        if let Some(Arrived::Last((), results)) = self.calls.on_response(cx, from, response)
            && let Some(witness) = self.witnesses.get_mut(&from)
        {
            let is_confirmed = results.first().is_some_and(|result| result.status == Some(0));
            witness.confirmed_at = is_confirmed.then_some(cx.now.boot);
            witness.ask_at = cx.now.boot + ASK_AGAIN_AFTER;
        }
    }

    /// Forgets a member from which no answer can arrive, so that it is asked again when it returns.
    pub(crate) fn lose_calls(&mut self, member: MemberId) {
        self.witnesses.remove(&member);
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.witnesses.values().map(|witness| witness.ask_at).min()
    }
}

/// Returns the quorums that must give evidence. The site is one of them, because its members are the likeliest to share
/// this member's storage. But a site that cannot store without this member keeps its nodes there anyway.
fn scope_of_witnesses(cx: &Context, peers: &Peers) -> Scope {
    let local = cx.local_scope();
    let stores = |id| id != cx.me && peers.is_up(cx, id) && !peers.condition(cx, id).refuses_writes;
    if local.has_sites(&cx.roster, stores) { local } else { Scope::default() }
}

/// Handles another member's request for evidence.
pub(crate) fn on_request(cx: &mut Context, peers: &Peers, from: MemberId, call: u64, demand: SyncDemand) {
    if !cx.fitness.meets(demand) {
        return answer(cx, from, call, demand);
    }

    // Any record serves. This one is small, and storing it again changes nothing.
    let record = peers.known.get(&from).cloned().unwrap_or_default();
    cx.save(vec![Record::Peer { id: from, record }], vec![AfterSave::SyncEvidence(from, call, demand)]);
}

/// Tells another member whether this member's disk meets its demand.
pub(crate) fn answer(cx: &mut Context, to: MemberId, call: u64, demand: SyncDemand) {
    let status = Some(i32::from(!cx.fitness.meets(demand)));
    let result = ActionResult { status, ..ActionResult::new(cx.name_of(cx.me).as_node(), cx.name.clone()) };
    calls::send_part(cx, (to, call), &mut vec![result].into(), 0);
}
