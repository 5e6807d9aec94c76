//! Deliberate bugs at the boundary of the core, which corrupt its events and its saves, messages and replies.
//!
//! Only the simulator enables them, to test its invariant checkers; see `collective_types::planted`.

use collective_api::{ErrorCode, Refusal, Response};
use collective_protocols::message::{Hello, Message, WIRE_MAX};
use collective_protocols::record::Record;
use collective_protocols::sync::SyncMessage;
use collective_types::planted::{Planted, PlantedBug};

use crate::context::AfterSave;
use crate::core::Core;
use crate::event::{Effect, Event, Ticket};
use crate::view::CoreView;

/// Applies the planted bugs to an event. An event that must be ignored becomes a wake-up.
pub(super) fn inject_event_bugs(view: CoreView<'_>, event: Event) -> Event {
    match event {
        Event::Removed { .. } if PlantedBug::RemovedGoesOn.is_planted() => Event::Wake,
        Event::Request { .. } if PlantedBug::DeferredForgotten.is_planted() && view.leases.changing_over.is_some() => {
            Event::Wake
        }
        Event::LinkUp { peer, address, hello }
            if hello.wire_max > WIRE_MAX && PlantedBug::NewerIsNoPeer.is_planted() =>
        {
            Event::LinkUp { peer, address, hello: Hello { wire_min: hello.wire_max, ..hello } }
        }
        event => event,
    }
}

impl Core {
    /// Applies the planted bugs to the effects.
    pub(super) fn inject_effect_bugs(&mut self) {
        if !Planted::POSSIBLE {
            return;
        }
        if PlantedBug::AcceptedLeftOpen.is_planted() {
            self.membership.left_open = None;
        }
        if PlantedBug::NoResync.is_planted() {
            self.data.comparisons.with.values_mut().for_each(|comparison| comparison.is_done = true);
            self.data.resynced.extend(self.data.comparisons.with.keys());
        }
        for effect in self.cx.out.take() {
            match effect {
                Effect::Send { message: Message::Sync(SyncMessage::Compare { .. }), .. }
                    if PlantedBug::NoResync.is_planted() => {}
                Effect::Reply { id, response: Response::Error(refused) }
                    if refused.error.code == ErrorCode::Indeterminate && PlantedBug::StoredButRefused.is_planted() =>
                {
                    let Refusal { message, hint, .. } = refused.error;
                    let response = Refusal::new(ErrorCode::NoQuorum, message, hint).into();
                    self.cx.out.push(Effect::Reply { id, response });
                }
                Effect::Save { ticket, mut records } => {
                    records.retain(|record| {
                        !(matches!(record, Record::Roster(_)) && PlantedBug::RosterNotStored.is_planted())
                    });
                    self.cx.out.push(Effect::Save { ticket, records });
                    self.act_before_saved(ticket);
                }
                effect => self.cx.out.push(effect),
            }
        }
    }

    /// Performs actions early that must wait until a save is durable.
    fn act_before_saved(&mut self, ticket: Ticket) {
        let Some(after) = self.cx.out.saves.get_mut(&ticket) else { return };
        let is_reply = |it: &mut AfterSave| matches!(it, AfterSave::Send(_, m) if matches!(**m, Message::Epoch(_)));
        let mut early = Vec::new();
        if PlantedBug::AnswersBeforeSaved.is_planted() {
            early.extend(after.extract_if(.., is_reply));
        }
        for after in after {
            match after {
                AfterSave::Incarnation(incarnation) if PlantedBug::IncarnationTooEarly.is_planted() => {
                    self.cx.stamp.incarnation = *incarnation;
                }
                AfterSave::Received(ids) if PlantedBug::AckedOnReceipt.is_planted() => {
                    let held = SyncMessage::durable(ids.clone()).into_iter();
                    let peers = self.cx.links.keys().copied();
                    let all = held.flat_map(|held| peers.clone().map(move |peer| (peer, held.clone())));
                    early.extend(all.map(|(peer, held)| AfterSave::Send(peer, Box::new(Message::Sync(held)))));
                }
                _ => {}
            }
        }
        for after in early {
            if let AfterSave::Send(to, message) = after {
                self.cx.send(to, *message);
            }
        }
    }
}
