//! Handles requests that involve secrets: logs every read, and holds the first write until an encryption key exists.

use collective_api::{EventKind, Refusal, Request, Target, Wait};
use collective_nodes::attributes::sets_secret;
use collective_nodes::schema;
use collective_types::time::Now;

use crate::context::About;
use crate::core::Core;
use crate::core::commands::Deferred;
use crate::data::writes::OnConfirmed;
use crate::event::Effect;

/// Returns whether a request writes secrets.
pub(crate) fn are_set_by(request: &Request) -> bool {
    match request {
        Request::SetAttributes { assignments, dry_run: false, .. }
        | Request::DefineNodes { assignments, .. }
        | Request::DefineGroups { assignments, .. } => assignments.iter().any(|text| sets_secret(text)),
        Request::ImportParsed { inventory, dry_run: false } => {
            inventory.assignments.values().flatten().any(|(attribute, _)| schema::is_sealed(attribute.as_str()))
        }
        _ => false,
    }
}

impl Core {
    /// Logs a request that reads secrets and returns the resulting effects; none for other requests. `by` names the
    /// requester.
    pub fn log_reveal(&mut self, request: &Request, by: &str, now: Now) -> Vec<Effect> {
        let of = match request {
            Request::Reveal { target: Target::Nodes(nodes), .. } => nodes.clone(),
            Request::Reveal { target: Target::Group(group), .. } => format!("group {group}"),
            Request::SecretKeys => "everything, by copying the keys".to_owned(),
            _ => return Vec::new(),
        };
        self.cx.now = now;
        let about = self.cx.name.clone().map_or_else(About::nothing, About::member);
        self.cx.log(EventKind::SecretRead, about, format!("{by} asked for secrets of {of}"));
        self.cx.out.take()
    }

    /// Holds a request until a majority has a key to seal with.
    pub(crate) fn await_key(&mut self, asked: Deferred) {
        let within = asked.until.since(self.cx.now.boot);
        self.awaiting_key.push(asked);
        if self.awaiting_key.len() > 1 {
            // An earlier request is already creating the key.
            return;
        }
        let made = self.data.make_key(&self.cx, &self.peers);
        let written = made.and_then(|puts| {
            let written = self.data.write(&mut self.cx, puts, Wait::Majority, within, OnConfirmed::Seal);
            written.map_err(|failed| failed.0)
        });
        if let Err(refusal) = written {
            self.on_key(Err(refusal));
        }
    }

    /// Handles the requests that waited for a key.
    pub(crate) fn on_key(&mut self, outcome: Result<(), Refusal>) {
        for Deferred { id, request, until, entropy } in std::mem::take(&mut self.awaiting_key) {
            match &outcome {
                Ok(()) => {
                    self.on_request(id, request, until.since(self.cx.now.boot), entropy);
                }
                Err(refusal) => self.cx.reply(id, refusal.clone()),
            }
        }
    }
}
