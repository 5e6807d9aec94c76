//! Records the state changes of simulated members in the trace.

use std::collections::BTreeMap;

use collective_api::Standing;
use collective_types::name::NodeName;

use crate::fault::MS;
use crate::member::name;
use crate::runner::View as _;
use crate::trace::{Line, Seen, seconds};
use crate::world::World;

/// A trace in progress, and the last observed state of each member.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub(crate) lines: Vec<Line>,
    standings: BTreeMap<usize, Option<&'static str>>,
    /// Until when each member acts for each node, in true nanoseconds.
    acting: BTreeMap<usize, BTreeMap<NodeName, u64>>,
}

impl World {
    /// Adds an observation to the trace and to the story, if there are any.
    pub(crate) fn note(&mut self, at: Option<usize>, seen: impl FnOnce() -> Seen) {
        if self.trace.is_none() && !self.has_story {
            return;
        }
        let line = Line { t: seconds(self.time), member: at.map(name), seen: seen() };
        line.told().into_iter().for_each(|words| self.tell(|| words));
        if let Some(trace) = &mut self.trace {
            trace.lines.push(line);
        }
    }

    /// Adds the changes of a member since the last call.
    pub(crate) fn watch(&mut self, at: usize) {
        let Some(mut trace) = self.trace.take() else { return };
        let (host, t, member) = (&self.hosts[at], seconds(self.time), Some(name(at)));
        let now = host.now(self.time).boot;
        let mut line = |seen| trace.lines.push(Line { t, member: member.clone(), seen });
        let standing = host.core.as_ref().map(|core| match core.view().standing() {
            _ if core.view().removed().is_some() => "removed",
            Standing::Isolated if core.view().is_autonomous(now) => "partitioned",
            Standing::Isolated => "isolated",
            Standing::Rejoining => "rejoining",
            Standing::Seated => "seated",
        });
        if trace.standings.insert(at, standing) != Some(standing)
            && let Some(to) = standing
        {
            line(Seen::Standing { to: to.to_owned() });
        }
        let acting = host.core.iter().flat_map(|core| core.view().acting_until()).filter(|(_, until)| *until > now);
        let acting: BTreeMap<_, _> = acting.map(|(node, until)| (node.clone(), host.clock.when(until))).collect();
        let before = trace.acting.insert(at, acting.clone()).unwrap_or_default();
        for node in before.keys().filter(|node| !acting.contains_key(*node)) {
            line(Seen::Rests { node: node.to_string() });
        }
        for (node, until) in acting {
            if before.get(&node).is_none_or(|known| until >= known + MS) {
                line(Seen::Acts { node: node.to_string(), until: seconds(until), token: None });
            }
        }
        self.trace = Some(trace);
    }

    /// Adds the roster that a member has in force, if it is new.
    pub(crate) fn watch_roster(&mut self, at: usize) {
        if self.trace.is_none() {
            return;
        }
        let Some(core) = self.hosts[at].core.as_ref() else { return };
        let roster = core.view().roster();
        if self.watched[at].roster.as_ref().is_some_and(|known| known.version == roster.version) {
            return;
        }
        let site = roster.sites().of_member(core.view().id());
        let seen = Seen::Roster {
            version: format!("{}.{}", roster.version.generation, roster.version.epoch),
            hash: roster.hash().to_string(),
            voters: roster.voters().iter().map(ToString::to_string).collect(),
            ids: roster.ids().map(|id| id.to_string()).collect(),
            site: site.into_iter().flat_map(|site| &site.members).map(ToString::to_string).collect(),
        };
        self.note(Some(at), || seen);
    }
}
