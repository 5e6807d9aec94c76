//! Observes each core after every event, and checks the safety invariants.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use collective_api::{Request, Standing};
use collective_core::core::Core;
use collective_db::{Documents, Entity};
use collective_protocols::lease::{LeaseAck, Verdict};
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::name::{MemberName, NodeName};
use collective_types::planted::PlantedBug;
use collective_types::roster::Roster;
use collective_types::time::Instant;

use super::run::Run;
use crate::check::{Authority, Final};
use crate::history::SERIAL;
use crate::member::name;
use crate::trace::FEW_NODES;

/// Later than any clock time.
const FOREVER: Instant = Instant::from_nanos(u64::MAX);

/// The state of a core after its last event. Its authority ends by itself, on the member's own clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watched {
    me: Option<MemberId>,
    standing: Option<Standing>,
    /// Whether the member knows that it was removed from the roster.
    pub(crate) is_removed: bool,
    /// Whether it reports that it has lost data.
    pub(crate) is_refilling: bool,
    /// The roster in force. Members with the same one share it.
    pub(crate) roster: Option<Arc<Roster>>,
    quorum_until: Option<Instant>,
    /// The nodes that it acts for, in order, and until when.
    acting: Vec<(NodeName, Instant)>,
    /// The serial numbers of those among them that have one. They identify machines across renames.
    serials: BTreeMap<NodeName, String>,
    /// Those among them that `collective.manager` keeps on it, although it cannot reach their BMCs.
    pub(super) pinned_unreachable: Vec<NodeName>,
    /// Whether no other member has acted for these nodes since it acts for them.
    acts_alone: bool,
    /// The version of its documents, and the members that these currently exclude from managing nodes.
    documents: [u8; 8],
    draining: Vec<MemberId>,
    pub(crate) lease_requests: LeaseRequests,
    /// Whether it has published its incarnation.
    has_published: bool,
}

impl Watched {
    pub(crate) fn is_seated(&self) -> bool {
        self.standing == Some(Standing::Seated)
    }

    pub(crate) fn is_quorate(&self, now: Instant) -> bool {
        self.quorum_until.is_some_and(|until| until > now)
    }

    pub(crate) fn acts(&self, node: &NodeName, now: Instant) -> bool {
        let place = self.acting.binary_search_by(|(other, _)| other.cmp(node));
        place.is_ok_and(|place| self.acting[place].1 > now)
    }

    /// Returns the nodes that it acts for, in order, and until when.
    pub(super) fn acting(&self) -> &[(NodeName, Instant)] {
        &self.acting
    }

    fn acts_for_machine(&self, serial: &str, now: Instant) -> bool {
        self.serials.iter().any(|(node, other)| other == serial && self.acts(node, now))
    }

    /// Looks up which machines the member acts for. A node that it no longer shows is still the same machine.
    fn identify_machines(&mut self, documents: &Documents) {
        let mut known = std::mem::take(&mut self.serials);
        for (node, _) in &self.acting {
            let shown = documents.get(&Entity::Node(node.clone()), SERIAL).map(str::to_owned);
            self.serials.extend(shown.or_else(|| known.remove(node)).map(|serial| (node.clone(), serial)));
        }
    }

    /// Returns the member's name according to its own roster.
    pub(super) fn name(&self) -> Option<&MemberName> {
        self.roster.as_ref()?.member(self.me?).map(|member| &member.name)
    }

    /// Returns whether the member acts for just these nodes, and has done so since its last event.
    fn acts_for_the_same(&self, acting: &[(NodeName, Instant)], now: Instant) -> bool {
        let is_kept =
            |((before, until), (node, _)): (&(NodeName, Instant), &(NodeName, Instant))| before == node && *until > now;
        self.acting.len() == acting.len() && self.acting.iter().zip(acting).all(is_kept)
    }

    /// Returns whether the member lets another one manage nodes.
    pub(crate) fn lets_manage(&self, other: MemberId) -> bool {
        let other_member = self.roster.as_ref().and_then(|roster| roster.member(other));
        other_member.is_some_and(|member| member.role.manages()) && !self.draining.contains(&other)
    }

    /// Returns the state of the member for the comparison at the end.
    ///
    /// # Errors
    /// Returns why there is none.
    pub(crate) fn last(&self, member: usize, now: Instant) -> Result<Final, String> {
        let (Some(me), Some(roster)) = (self.me, &self.roster) else { return Err(format!("{} is down", name(member))) };
        if roster.member(me).is_none() {
            return Err(format!("{} is not on its roster", name(member)));
        }
        let documents = format!("{:?}", self.documents);
        let roster = (roster.version.to_string(), roster.hash().to_string());
        Ok(Final { member, roster, documents, seated: self.is_seated() && self.is_quorate(now) })
    }
}

impl Run {
    /// Notes a request to a member, in case it removes the last member of a site.
    pub(super) fn note_removal(&mut self, receiver: usize, request: &Request) {
        if let Some(roster) = &self.last_roster {
            self.waiting.on_request(roster, &name(receiver), request);
        }
    }

    /// Checks a member after an event. A violation can only begin at an event. `now` reads the clock of each member.
    pub(crate) fn watch(&mut self, time: u64, at: usize, core: &Core, now: &dyn Fn(usize) -> Instant) {
        let view = core.view();
        let has_new_roster =
            self.watched[at].roster.as_ref().is_none_or(|known| known.version != view.roster().version);
        self.see_roster(time, at, view.roster());
        if self.held[at].id.replace(view.id()) != Some(view.id()) {
            // A member that joins again starts with an empty database.
            self.histories.forget_member(at);
        }
        let is_cached = self.planted.contains(PlantedBug::ActingIsCached);
        // A planted bug may affect single nodes, so nodes are checked in bulk only if there are thousands.
        let of_all = if self.nodes.len() > FEW_NODES { view.acts_for_all_until() } else { None };
        let until = |node: &NodeName| if is_cached { Some(FOREVER) } else { of_all.or_else(|| view.acts_until(node)) };
        let acting: Vec<_> = view.acting().filter_map(|node| Some((node.clone(), until(node)?))).collect();
        let mine = now(at);
        self.watch_calm(time, at, &acting, mine);
        self.watch_pins(at, view, &acting);
        let watched = &mut self.watched[at];
        watched.acts_alone &= watched.acts_for_the_same(&acting, mine);
        let documents = view.documents().root();
        let has_changed = (watched.me, watched.documents) != (Some(view.id()), documents);
        // The replacement of a drained member is drained before it is on the roster.
        if has_changed || has_new_roster {
            watched.draining = view.roster().ids().filter(|id| view.is_draining(*id)).collect();
        }
        (watched.me, watched.documents) = (Some(view.id()), documents);
        let standing = watched.standing.replace(view.standing());
        watched.is_removed = view.removed().is_some();
        watched.is_refilling = view.is_refilling();
        watched.quorum_until = view.quorum_until();
        watched.acting = acting;
        if (self.has_renames || self.histories.has_rounds()) && (has_changed || !watched.acts_alone) {
            watched.identify_machines(view.documents());
            watched.acts_alone = false;
            self.watch_values(time, at, view.documents());
        }
        if standing != Some(view.standing()) {
            self.reset_quiescence();
        }
        let Some(roster) = self.watched[at].roster.clone().filter(|roster| Some(roster.cluster) == self.cluster) else {
            return;
        };

        // I5 and I2: a member must be entitled to the quorum that it has.
        if self.watched[at].is_quorate(mine) {
            self.count("quorate");
            let actor = Authority { member: at, me: view.id(), voters: roster.voters(), timing: roster.timing };
            self.checker.authority(time, actor, mine.as_nanos(), "holds quorum");
            // Two majorities of the same voters always intersect.
            if self.has_many_rosters {
                let quorate = self.ours().filter(|(other, watched, _)| watched.is_quorate(now(*other)));
                let held: Vec<_> = quorate.map(|(other, _, roster)| (other, roster.clone())).collect();
                let held: Vec<_> = held.iter().map(|(other, roster)| (*other, roster.voters())).collect();
                self.checker.quorums(time, &held);
            }
        }

        // I1 and I6: no other member acts for the same nodes, and this one is still a member.
        let acting = |watched: &Watched| watched.acting.iter().any(|(_, until)| *until > mine);
        if acting(&self.watched[at]) {
            self.count("act");
            self.checker.acts_as(time, at, view.id(), roster.timing);
        }
        // I39: none of its nodes waits for a lost site.
        for (node, _) in self.watched[at].acting.iter().filter(|(_, until)| *until > mine) {
            self.checker.acts_for(time, at, node, self.waiting.contains(node, &roster));
        }
        // If another member has begun to act for one of the same nodes, this was seen at that member.
        if !std::mem::replace(&mut self.watched[at].acts_alone, true) {
            self.check_managers(time, at, now);
        }
        self.watch_assignments(time, at, view, mine);
        self.check_manager_agreement(time, at, core, now);
    }

    /// I1: checks that no other member acts for the nodes of this one.
    fn check_managers(&mut self, time: u64, at: usize, now: &dyn Fn(usize) -> Instant) {
        let mine = now(at);
        let acting = self.watched[at].acting.iter().filter(|(_, until)| *until > mine);
        for node in acting.map(|(node, _)| node.clone()).collect::<Vec<_>>() {
            let serial = self.watched[at].serials.get(&node);
            let managers = self.ours().filter(|(other, watched, _)| match serial {
                Some(serial) => watched.acts_for_machine(serial, now(*other)),
                None => watched.acts(&node, now(*other)) && !watched.serials.contains_key(&node),
            });
            let managers: Vec<_> = managers.map(|(other, ..)| other).collect();
            if managers.len() > 1 {
                let machine = serial.map_or_else(|| node.to_string(), |serial| format!("{node} (machine {serial})"));
                self.checker.acting(time, &machine, &managers);
            }
        }
    }

    /// Records that a clock was set back, which may make an expired lease valid again.
    pub(crate) fn distrust_clocks(&mut self) {
        self.watched.iter_mut().for_each(|watched| watched.acts_alone = false);
    }

    /// Checks the roster that a member has in force, if it is new.
    fn see_roster(&mut self, time: u64, at: usize, roster: &Roster) {
        let is_it = |known: &&Arc<Roster>| (known.cluster, known.version) == (roster.cluster, roster.version);
        if self.watched[at].roster.as_ref().is_some_and(|known| is_it(&known)) {
            return;
        }
        if at == 0 {
            self.cluster.get_or_insert(roster.cluster);
        }
        if self.cluster == Some(roster.cluster) {
            self.checker.roster(time, at, roster.version, roster.hash());
            self.checker.members(time, roster.version, roster.ids().collect());
            if let Some(last) = self.last_roster.as_ref().filter(|last| last.version < roster.version) {
                self.waiting.on_roster(last, roster);
            }
        }
        let known = self.watched.iter().filter_map(|watched| watched.roster.as_ref()).find(is_it).cloned();
        self.reset_quiescence();
        self.watched[at].roster = Some(known.unwrap_or_else(|| Arc::new(roster.clone())));
        self.last_roster = self.last_known_roster().cloned();
        let newest = self.newest_roster().map(|newest| newest.version);
        let is_older = self.ours().any(|(_, _, roster)| Some(roster.version) != newest);
        self.has_many_rosters = is_older;
    }

    /// Notes that a voter granted the request of a member, if it did. Returns the voter, and when the member sent the
    /// request, on its own clock.
    pub(crate) fn on_lease_ack(&mut self, at: usize, from: Fingerprint, ack: &LeaseAck) -> Option<(MemberId, u64)> {
        let watched = &self.watched[at];
        let sent = watched.lease_requests.granted(ack)?;
        let voter = watched.roster.as_ref()?.by_fingerprint(from)?.id;
        self.checker.contact(at, voter, sent);
        Some((voter, sent))
    }

    /// Checks the incarnation that a member publishes.
    pub(crate) fn on_published(&mut self, time: u64, at: usize, incarnation: u64, durable: u64) {
        let is_start = !std::mem::replace(&mut self.watched[at].has_published, true);
        self.checker.incarnation(time, at, incarnation, durable, is_start);
    }

    /// Clears the observed state of a member, because its process starts or ends.
    pub(crate) fn forget(&mut self, at: usize) {
        self.watched[at] = Watched::default();
        self.reset_quiescence();
    }

    /// Returns the running members of the collective under test, each with its roster.
    pub(crate) fn ours(&self) -> impl Iterator<Item = (usize, &Watched, &Arc<Roster>)> {
        let all = self.watched.iter().enumerate();
        let all = all.filter_map(|(at, watched)| Some((at, watched, watched.roster.as_ref()?)));
        all.filter(|(_, _, roster)| Some(roster.cluster) == self.cluster)
    }

    /// Returns whether a member runs in the collective under test.
    pub(crate) fn is_ours(&self, at: usize) -> bool {
        self.watched[at].roster.as_ref().is_some_and(|roster| Some(roster.cluster) == self.cluster)
    }

    /// Returns the newest roster in force anywhere.
    pub(crate) fn newest_roster(&self) -> Option<&Arc<Roster>> {
        self.ours().map(|(_, _, roster)| roster).max_by_key(|roster| roster.version)
    }

    /// Like [`Self::newest_roster`], and the last one while no member runs.
    pub(crate) fn last_known_roster(&self) -> Option<&Arc<Roster>> {
        self.newest_roster().or(self.last_roster.as_ref())
    }
}

/// How many requests are kept, for answers that arrive late.
const REQUESTS_MAX: usize = 400;

/// The lease requests of one run of a member: the sequence number of each, and when it was sent on the member's own
/// clock, oldest first. A grant counts from that time.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaseRequests(VecDeque<(u64, u64)>);

impl LeaseRequests {
    /// Records that a request was sent.
    pub(crate) fn sent(&mut self, seq: u64, at: u64) {
        self.0.push_back((seq, at));
        if self.0.len() > REQUESTS_MAX {
            self.0.pop_front();
        }
    }

    /// Returns when the request was sent that this answer grants, or `None` if the answer grants nothing.
    ///
    /// The request is kept: if it arrived twice, the voter may have refused the first copy and granted the second.
    pub(crate) fn granted(&self, ack: &LeaseAck) -> Option<u64> {
        let place = self.0.binary_search_by_key(&ack.seq, |(seq, _)| *seq).ok()?;
        if matches!(ack.verdict, Verdict::Granted { .. }) { self.0.get(place).map(|(_, at)| *at) } else { None }
    }
}
