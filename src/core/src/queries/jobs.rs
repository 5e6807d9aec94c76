//! Collects what the plan of a job must know about the other members.

use crate::view::CoreView;

impl CoreView<'_> {
    /// Returns whether another member may have other files of actions than this one.
    pub(crate) fn may_files_differ(&self) -> bool {
        let mut others = self.cx.roster.ids().filter(|id| *id != self.cx.me);
        others.any(|id| self.peers.facts.get(&id).is_none_or(|(facts, _)| facts.files != self.cx.files))
    }
}
