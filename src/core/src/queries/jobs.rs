//! Collects what the plan of a job must know about the other members.

use collective_planner::jobs::plans::OtherMembers;
use collective_protocols::facts::Capability;

use crate::view::CoreView;

impl CoreView<'_> {
    pub(crate) fn other_members(&self) -> OtherMembers {
        let mut others = OtherMembers::default();
        for id in self.cx.roster.ids().filter(|id| *id != self.cx.me) {
            let facts = self.peers.facts.get(&id).map(|(facts, _)| facts);
            others.has_older_release |=
                facts.map_or(self.cx.links.contains_key(&id), |it| !it.has(Capability::Rollouts));
            others.lacks_revisions |=
                facts.map_or(self.cx.links.contains_key(&id), |it| !it.has(Capability::Revisions));
            others.lacks_releases |= facts.is_some_and(|it| !it.has(Capability::Releases));
            others.lacks_promotion |=
                facts.map_or(self.cx.links.contains_key(&id), |it| !it.has(Capability::Promotion));
            others.has_other_files |= facts.is_none_or(|facts| facts.files != self.cx.files);
        }
        others
    }
}
