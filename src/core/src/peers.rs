//! The peers component of the core: it tracks the liveness, addresses and published state of other members, using the
//! SWIM failure detector and gossip.

mod known;
pub(crate) mod networks;
pub(crate) mod publish;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::EventKind;
use collective_protocols::facts::{Facts, PeerRecord};
use collective_protocols::fitness::Condition;
use collective_protocols::lease::Stamp;
use collective_protocols::liveness::Liveness;
use collective_protocols::message::{Delivery, Message};
use collective_protocols::record::Record;
use collective_protocols::swim::{Cause, Swim, SwimOut};
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::quorum::Standing;
use collective_types::time::Instant;

use crate::context::{About, AfterSave, Context, Scope};
use crate::event::Effect;
use crate::peers::networks::Networks;
use crate::peers::publish::Published;

/// This member's knowledge of the others, and the facts that it publishes about itself.
#[derive(Debug)]
pub(crate) struct Peers {
    /// The failure detector: probes, and which members are believed to be alive.
    pub(crate) swim: Swim,
    /// The facts that each member published by gossip, and when they arrived.
    pub(crate) facts: BTreeMap<MemberId, (Facts, Instant)>,
    /// The conditions of the members that are not healthy, by their own reports.
    pub(crate) conditions: BTreeMap<MemberId, Condition>,
    /// The members that have no quorum, and when they first said so in their current run.
    isolated: BTreeMap<MemberId, Instant>,
    /// The members that this one suspects of being down, with the suspected incarnation.
    pub(crate) suspicions: BTreeMap<MemberId, u64>,
    /// The stored record of each member: its addresses and highest counters.
    pub(crate) known: BTreeMap<MemberId, PeerRecord>,
    /// The voters and learners that are alive, but have no working link to this member.
    pub(crate) unreached: BTreeSet<MemberId>,
    pub(crate) published: Option<Published>,
    /// The networks on which the other members are reachable.
    pub(crate) networks: Networks,
}

impl Peers {
    pub(crate) fn new(swim: Swim, known: BTreeMap<MemberId, PeerRecord>) -> Self {
        Self {
            swim,
            facts: BTreeMap::new(),
            conditions: BTreeMap::new(),
            isolated: BTreeMap::new(),
            suspicions: BTreeMap::new(),
            known,
            unreached: BTreeSet::new(),
            published: None,
            networks: Networks::default(),
        }
    }

    /// Lets the failure detector send the probes that are due, and act on those that have timed out.
    pub(crate) fn probe(&mut self, cx: &mut Context) {
        if self.swim.next_due() <= cx.now.boot {
            let outs = self.swim.tick(cx.now.boot);
            self.on_swim(cx, outs);
        }
    }

    /// Handles the facts that a member published about itself.
    pub(crate) fn on_facts(&mut self, cx: &mut Context, id: MemberId, peer: Fingerprint, facts: Facts) {
        self.pass_on_to_swim(cx, id, &facts);

        // Store where the member is, and its counters (R9). The address of its link is certain, and so comes first.
        let linked = cx.links.get(&id).map(|link| link.address);
        let addresses: Vec<_> = linked.into_iter().chain(facts.addresses.iter().copied()).collect();
        self.learn_addresses(cx, id, &addresses);
        self.learn_names(cx, id, &facts.names);
        self.remember_stamp(cx, id, Stamp { incarnation: facts.incarnation, sequence: 0 });

        // A member without a link still gossips, so others can reach it. Dial it right now.
        if linked.is_none() && !facts.leaving {
            cx.out.push(Effect::DialNow(peer));
        }
        if facts.version > cx.roster.version {
            cx.ask_roster(id);
        }

        self.note_health(cx, id, &facts);
        let has_moved = self.facts.get(&id).is_none_or(|(before, _)| before.addresses != facts.addresses);
        self.facts.insert(id, (facts, cx.now.boot));
        // A link can only switch paths if the member has more than one known address.
        if has_moved && self.known.get(&id).is_some_and(|record| record.addresses.len() > 1) {
            self.update_links(cx);
        }
        cx.changed.members.insert(id);
    }

    /// Gives the failure detector a member's incarnation, its suspicions, and those that it has withdrawn.
    fn pass_on_to_swim(&mut self, cx: &mut Context, id: MemberId, facts: &Facts) {
        let before = self.facts.get(&id).map(|(facts, _)| facts.suspicions.clone()).unwrap_or_default();
        let outs = self.swim.on_gossip(id, facts.incarnation, facts.leaving, cx.now.boot);
        self.on_swim(cx, outs);

        for (accused, incarnation) in &facts.suspicions {
            let outs = self.swim.on_suspicion(id, *accused, Some(*incarnation), cx.now.boot);
            self.on_swim(cx, outs);
        }
        for accused in before.keys().filter(|accused| !facts.suspicions.contains_key(accused)) {
            let outs = self.swim.on_suspicion(id, *accused, None, cx.now.boot);
            self.on_swim(cx, outs);
        }
    }

    /// Notes a member's condition, and since when it has lacked quorum. Call it before its new facts are stored.
    fn note_health(&mut self, cx: &Context, id: MemberId, facts: &Facts) {
        let condition = Condition::of(facts);
        if condition == Condition::HEALTHY {
            self.conditions.remove(&id);
        } else {
            self.conditions.insert(id, condition);
        }

        // Every run starts without quorum, so the time is counted anew after a restart.
        let has_restarted = self.facts.get(&id).is_some_and(|(before, _)| before.session != facts.session);
        if has_restarted || facts.standing != Standing::Isolated {
            self.isolated.remove(&id);
        }
        if facts.standing == Standing::Isolated {
            self.isolated.entry(id).or_insert(cx.now.boot);
        }
    }

    /// Performs the outputs of the failure detector.
    pub(crate) fn on_swim(&mut self, cx: &mut Context, outs: Vec<SwimOut>) {
        for out in outs {
            match out {
                SwimOut::Send { to, frame, reliable } => {
                    let delivery = if reliable { Delivery::Stream } else { Delivery::Datagram };
                    cx.send_by(to, Message::Swim(frame), delivery);
                }
                SwimOut::PublishSuspicion { accused, incarnation } => {
                    self.suspicions.insert(accused, incarnation);
                }
                SwimOut::ClearSuspicion { accused } => {
                    self.suspicions.remove(&accused);
                }
                // An incarnation must never be used twice, so it is durable before it refutes a suspicion.
                SwimOut::RaiseIncarnation { to } => {
                    cx.save(vec![Record::Incarnation(to)], vec![AfterSave::Incarnation(to)]);
                }
                // This change only follows from regaining quorum, and is no new information about the member.
                SwimOut::Changed { member, cause: Cause::Reconsidered, .. } => {
                    cx.changed.members.insert(member);
                }
                SwimOut::Changed { member, to, cause, .. } => {
                    let name = cx.name_of(member);
                    let cause = cause.describe(|id| cx.name_of(id).to_string());
                    let (kind, message) = match to {
                        Liveness::Alive => (EventKind::MemberAlive, format!("{name} is reachable: {cause}")),
                        Liveness::Suspect => (EventKind::MemberSuspect, format!("{name} may be down: {cause}")),
                        Liveness::Down => (EventKind::MemberDown, format!("lost contact with {name}: {cause}")),
                        Liveness::Left => (EventKind::MemberLeave, format!("{name} was stopped")),
                    };
                    cx.log(kind, About::member(name), message);
                    cx.changed.members.insert(member);
                }
            }
        }
    }

    pub(crate) fn on_contact(&mut self, cx: &mut Context, from: MemberId) {
        let outs = self.swim.heard(from, cx.now.boot);
        self.on_swim(cx, outs);
    }

    /// Records that a frame came directly from a member. Returns whether that changed what is believed of it.
    pub(crate) fn on_frame(&mut self, cx: &mut Context, from: MemberId, message: &Message) -> bool {
        let outs = match message {
            // The failure detector handles its own frames itself.
            Message::Swim(_) => return false,
            Message::LeaseRequest(_) | Message::LeaseAck(_) => self.swim.heard_lease(from, cx.now.boot),
            _ => self.swim.heard(from, cx.now.boot),
        };
        let has_changed = !outs.is_empty();
        self.on_swim(cx, outs);
        has_changed
    }

    /// Returns the believed state of a member.
    pub(crate) fn state_of(&self, id: MemberId) -> Option<Liveness> {
        self.swim.view().get(id).map(|belief| belief.state)
    }

    /// Returns whether a member was seated in the collective when it last published its facts.
    pub(crate) fn is_seated(&self, id: MemberId) -> bool {
        self.facts.get(&id).is_some_and(|(facts, _)| facts.standing == Standing::Seated)
    }

    /// Returns for how long a member has been in its present state and, by its own report, without quorum.
    pub(crate) fn isolated_for(&self, cx: &Context, id: MemberId) -> Option<Duration> {
        let since = self.swim.view().get(id)?.since.max(*self.isolated.get(&id)?);
        Some(cx.now.boot.since(since))
    }

    /// Returns whether a member can work, and why not, by its own report.
    pub(crate) fn condition<'a>(&'a self, cx: &'a Context, id: MemberId) -> &'a Condition {
        static HEALTHY: Condition = Condition::HEALTHY;
        if id == cx.me { cx.fitness.condition() } else { self.conditions.get(&id).unwrap_or(&HEALTHY) }
    }

    /// Returns whether the live members whose conditions pass a test include all quorums of a scope.
    pub(crate) fn have_quorum(&self, cx: &Context, scope: &Scope, passes: impl Fn(&Condition) -> bool) -> bool {
        cx.suffice(scope, |id| self.is_up(cx, id) && passes(self.condition(cx, id)))
    }

    /// Returns whether a member is believed to run. A mere suspicion does not count, because load can cause one.
    pub(crate) fn is_up(&self, cx: &Context, id: MemberId) -> bool {
        id == cx.me || matches!(self.state_of(id), Some(Liveness::Alive | Liveness::Suspect))
    }

    /// Returns whether a member runs from an old copy of its disk, by its own report (R9).
    pub(crate) fn has_old_disk(&self, id: MemberId) -> bool {
        self.facts.get(&id).is_some_and(|(facts, _)| facts.has_old_disk)
    }

    /// Returns whether a member has lost data and has not restored it yet, by its own report (R14).
    pub(crate) fn is_refilling(&self, id: MemberId) -> bool {
        self.facts.get(&id).is_some_and(|(facts, _)| facts.is_refilling)
    }

    /// Returns how long ago this member last heard directly from another one.
    pub(crate) fn silent_for(&self, cx: &Context, id: MemberId) -> Option<Duration> {
        self.swim.view().get(id)?.last_heard.map(|heard| cx.now.boot.since(heard))
    }
}
