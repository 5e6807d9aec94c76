//! Passes shared hook and action definitions from the core to the runners, and runs the hooks for an event about
//! another member if the core selects this member for that.

use collective_api::LoggedEvent;
use collective_core::hooks::Source;
use collective_db::ShardId;
use collective_types::time::Instant;

use super::EventLoop;

/// An event about another member, queued until a member is selected to run its hooks.
#[derive(Debug)]
pub(super) struct Undecided {
    event: LoggedEvent,
    source: Source,
    since: Instant,
}

impl EventLoop {
    /// Passes the shared actions and hooks on, if the settings have changed.
    pub(super) fn share_definitions(&mut self) {
        let digest = Some(self.core.view().documents().digest(ShardId::SETTINGS));
        if std::mem::replace(&mut self.shared_digest, digest) != digest {
            let view = self.core.view();
            self.invoker.share(&view.shared_actions(), &view.shared_hooks());
        }
    }

    /// Queues an event about another member until a member is selected to run its hooks.
    pub(super) fn await_hook_duty(&mut self, event: &LoggedEvent) {
        let since = self.machine.now().boot;
        let undecided = |source| Undecided { event: event.clone(), source, since };
        self.undecided.extend([Source::Own, Source::Shared].map(undecided));
    }

    /// Runs the hooks of the queued events for which this member was selected.
    pub(super) fn do_hook_duty(&mut self) {
        let Some(me) = self.undecided.first().and_then(|_| self.core.view().name()) else { return };
        let (view, now) = (self.core.view(), self.machine.now().boot);
        self.undecided.retain(|Undecided { event, source, since }| {
            let is_here =
                event.member.as_ref().map_or(Some(true), |it| view.runs_hooks_about(it, *source, *since, now));
            if is_here == Some(true) {
                self.invoker.run_hooks(*source, event, me.clone());
            }
            is_here.is_none()
        });
    }
}
