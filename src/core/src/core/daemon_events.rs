//! Logs the events that the daemon observes: reads of secrets, and newly discovered machines.

use collective_api::{EventKind, Request, Sighting, Target, call};

use crate::context::About;
use crate::core::Core;

impl Core {
    /// Logs a request if it reads secrets. `by` names the requester.
    pub(super) fn on_log_reveal(&mut self, request: &Request, by: &str) {
        let of = match request {
            Request::Reveal(call::Reveal { target: Target::Nodes(nodes), .. }) => nodes.clone(),
            Request::Reveal(call::Reveal { target: Target::Group(group), .. }) => format!("group {group}"),
            Request::SecretKeys => "everything, by copying the keys".to_owned(),
            _ => return,
        };
        let about = self.cx.name.clone().map_or_else(About::nothing, About::member);
        self.cx.log(EventKind::SecretRead, about, format!("{by} asked for secrets of {of}"));
    }

    /// Logs the first sighting of a machine.
    pub(super) fn on_sighted(&mut self, sighting: &Sighting) {
        let Sighting { hwaddr, switch, switchport, .. } = sighting;
        let mut message = format!("discovered {}", sighting.label());
        if sighting.address.is_some() && !hwaddr.is_empty() {
            message += &format!(" with MAC {hwaddr}");
        }
        if !switchport.is_empty() {
            message += &format!(" on port {switch}:{switchport}");
        }
        self.cx.log(EventKind::MachineDiscovered, About::nothing(), message);
    }
}
