//! Observes the core of each simulated daemon before and after every event, and checks the invariants.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::Response;
use collective_core::core::Core;
use collective_core::event::{Effect, Event, RequestId};
use collective_db::Entity;
use collective_protocols::message::Message;
use collective_protocols::record::Record;
use collective_types::time::{Instant, Now};

use super::cluster::State;
use crate::check::{Authority, Rule};
use crate::member::name;
use crate::outcome::Outcome;
use crate::runner::View as _;
use crate::workload::Write;

impl State {
    /// Records that a run of a member begins. Earlier requests and grants no longer count.
    pub(super) fn born(&mut self, at: usize, core: &Core) {
        let me = core.view().id();
        self.trace(at, b"born", &me.0);
        // After a join, the same process continues with another core.
        self.sample_documents(at);
        let host = &mut self.hosts[at];
        let is_new = host.member.replace(me) != Some(me);
        host.runs += 1;
        // If a member returns with an old disk, only the contents of that disk count.
        host.lost.retain(|(member, _)| *member != me);
        self.run.forget(at);
        self.requests.retain(|(member, _), _| *member != at);
        if is_new { self.checker.enrolled(at) } else { self.checker.started(at) }
    }

    /// I37: keeps the last documents of a core that has ended, or at the end of the run.
    pub(super) fn sample_documents(&mut self, at: usize) {
        if let Some(documents) = self.hosts[at].documents.take() {
            let time = self.time();
            self.merges.sample(time, at, documents);
        }
    }

    /// Records an event before the core handles it.
    pub(super) fn before(&mut self, at: usize, event: &Event) {
        self.events += 1;
        match event {
            Event::Wake => {}
            Event::Received { peer, message: Message::LeaseAck(ack) } => {
                self.run.on_lease_ack(at, *peer, ack);
            }
            Event::Received { .. } => {}
            event => self.trace_words(at, b"event", event),
        }
        self.run.disturb_before(at, event);
        if matches!(event, Event::Removed { .. }) {
            self.count("expelled");
        }
        if let Event::Request { id, request, .. } = event
            && let Some(number) = Write::number_in(request)
        {
            self.requests.insert((at, *id), number);
            self.tell(|| format!("{} is asked for write {number}", name(at)));
        }
    }

    /// Records the effects of an event, and checks what must always hold.
    pub(super) fn after(&mut self, at: usize, core: &Core, effects: &[Effect], now: Now) {
        for effect in effects {
            match effect {
                Effect::Send { message: Message::LeaseRequest(request), .. } => {
                    self.run.watched[at].lease_requests.sent(request.seq, now.boot.as_nanos());
                }
                Effect::Send { .. } | Effect::WakeAt(_) => {}
                effect => {
                    self.trace_words(at, b"effect", effect);
                    self.on_effect(at, effect);
                }
            }
        }
        if let (Some(event_ms), Some(running)) = (self.active.event_ms(at), &self.hosts[at].running) {
            running.process.work_for(Duration::from_millis(event_ms));
        }
        let documents = core.view().documents();
        if self.hosts[at].documents.as_ref().is_none_or(|known| known.root() != documents.root()) {
            self.hosts[at].documents = Some(documents.clone());
        }
        if self.wanted.remove(&at) {
            let written =
                |write: &Write| documents.get(&Entity::Node(write.node.clone()), &write.key).map(str::to_owned);
            self.found.insert(at, self.writes.iter().map(written).collect());
        }
        let (time, hosts) = (self.time(), &self.hosts);
        self.run.watch(time, at, core, &|at| hosts[at].clock.now(time).boot);
        // Replies are checked last, because the member must be entitled to acknowledge under its latest state.
        for effect in effects {
            if let Effect::Reply { id, response } = effect {
                self.on_reply(at, *id, response, core, now.boot);
            }
        }
    }

    fn on_effect(&mut self, at: usize, effect: &Effect) {
        self.run.disturb_after(at, effect);
        match effect {
            Effect::Save { records, .. } => {
                for record in records {
                    if let Record::Change { id, bytes } = record {
                        self.note_change(at, *id, bytes);
                        self.merges.record(*id, bytes);
                    }
                }
            }
            Effect::Publish(facts) => {
                let (time, durable) = (self.time(), self.hosts[at].durable.incarnation);
                self.run.on_published(time, at, facts.incarnation, durable);
            }
            Effect::Happened { event, .. } => {
                self.count(crate::trace::counted_as(event.kind));
                self.tell(|| format!("{} {:?} {}", name(at), event.kind, event.message));
            }
            Effect::SwitchIdentity { .. } => self.count("key switched"),
            _ => {}
        }
    }

    fn on_reply(&mut self, at: usize, id: RequestId, response: &Response, core: &Core, now: Instant) {
        let Some(number) = self.requests.remove(&(at, id)) else { return };
        if Outcome::of(response) != Outcome::Done {
            return;
        }
        let (time, roster) = (self.time(), core.view().roster());
        let write = self.writes[number].clone();
        if write.changes.is_empty() {
            return self.violate(Rule::NothingLost, format!("{} was acknowledged without a change", write.key));
        }
        // Copies are counted by member id, so a clone's disk is not a second copy.
        let holders: BTreeSet<_> = self.hosts.iter().flat_map(|host| host.holders(&write.changes)).collect();
        // A write that was overwritten while it waited may no longer be on any disk.
        if self.rewrites.counts_since(write.names(), write.asked, time).is_some() {
            self.count("copies counted");
            self.checker.held_by_owner(time, roster, (&write.node, &write.key), &holders);
        }
        let actor = Authority { member: at, me: core.view().id(), voters: roster.voters(), timing: roster.timing };
        let site = roster.sites().of_name(&write.node).map(|site| site.members.clone()).unwrap_or_default();
        self.checker.site_authority(time, actor, &site, now.as_nanos(), &format!("acknowledges {}", write.key));
    }
}
