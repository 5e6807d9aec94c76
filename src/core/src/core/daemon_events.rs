//! Logs the events that the daemon observes: reads of secrets, and newly discovered machines.

use collective_api::{DiscoveredMachine, EventKind, Request, Sighting, Target};
use collective_types::time::Now;

use crate::context::About;
use crate::core::Core;
use crate::event::Effect;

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

    /// Sets the machines that all members have discovered. Users cannot give their own nodes those that match other
    /// nodes.
    pub fn set_discovered(&mut self, machines: Vec<DiscoveredMachine>) {
        self.cx.discovered = machines.into();
    }

    /// Logs the first sighting of a machine and returns the resulting effects.
    pub fn log_sighting(&mut self, sighting: &Sighting, now: Now) -> Vec<Effect> {
        let Sighting { hwaddr, switch, switchport, .. } = sighting;
        let mut message = format!("discovered {}", sighting.label());
        if sighting.address.is_some() && !hwaddr.is_empty() {
            message += &format!(" with MAC {hwaddr}");
        }
        if !switchport.is_empty() {
            message += &format!(" on port {switch}:{switchport}");
        }
        self.cx.now = now;
        self.cx.log(EventKind::MachineDiscovered, About::nothing(), message);
        self.cx.out.take()
    }
}
