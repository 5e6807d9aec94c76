//! Crashes the admitting member at a given step of the join handshake, as a fault specifies.

use std::time::Duration;

use collective_core::event::{Effect, Event};
use collective_protocols::invite::JoinAnswer;
use tokio::sync::mpsc;

use super::run::Run;
use super::{Platform, Runner, View};

/// How long a host stays down after such a crash.
const HOST_DOWN: Duration = Duration::from_secs(3);

/// A host that will crash, and the delay until then.
pub(crate) type PendingCrash = (usize, Duration);

impl<P: Platform> Runner<P> {
    /// Crashes hosts when requested, until the run ends.
    pub(super) fn watch_joins(&self) {
        let (sender, mut crashes) = mpsc::unbounded_channel::<PendingCrash>();
        self.lock().crashes = Some(sender);
        let runner = self.clone();
        tokio::spawn(async move {
            while let Some((host, delay)) = crashes.recv().await {
                tokio::spawn(runner.clone().crash_host(host, delay));
            }
        });
    }

    /// Crashes a host and restarts it. A join may have waited for quorum, so this can follow all other faults.
    pub(super) async fn crash_host(self, host: usize, delay: Duration) {
        self.sleep(delay).await;
        self.lock().count("join disturbed");
        self.note_fault_change();
        self.bring_down(host);

        self.sleep(HOST_DOWN).await;
        self.note_fault_change();
        self.bring_up(&[host]);
    }

    fn note_fault_change(&self) {
        let mut state = self.lock();
        state.faults_changed = state.time();
    }
}

impl Run {
    /// Handles a message from a joiner to its host. Step 0 crashes the host at the hello, 2 at the proof, 4 a moment
    /// later. Returns whether it will crash.
    pub(crate) fn disturb_before(&mut self, host: usize, event: &Event) -> bool {
        match event {
            Event::JoinHello { .. } => self.disturb(host, &[(0, 0)]),
            Event::JoinProof { .. } => self.disturb(host, &[(2, 0), (4, 40)]),
            _ => false,
        }
    }

    /// Handles the host's answer to a joiner. Step 1 crashes the host at the challenge, 3 at the welcome, 5 some time
    /// later. Returns whether it will crash.
    pub(crate) fn disturb_after(&mut self, host: usize, effect: &Effect) -> bool {
        let Effect::AnswerJoin { answer, .. } = effect else { return false };
        match **answer {
            JoinAnswer::Challenge { .. } => self.disturb(host, &[(1, 0)]),
            JoinAnswer::Welcome { .. } => self.disturb(host, &[(3, 0), (5, 400)]),
            _ => false,
        }
    }

    /// Crashes the host if a fault names one of these steps. Each step has a delay in milliseconds.
    fn disturb(&mut self, host: usize, steps: &[(u64, u64)]) -> bool {
        let is_its = |(joiner, (_, wanted)): (&usize, &(usize, u64))| {
            let (_, delay_ms) = steps.iter().find(|(step, _)| step == wanted)?;
            (self.held[*joiner].host == Some(host)).then_some((*joiner, *delay_ms))
        };
        let Some((joiner, delay_ms)) = self.disturbed.iter().find_map(is_its) else { return false };
        self.disturbed.remove(&joiner);
        let crash = (host, Duration::from_millis(delay_ms));
        self.crashes.as_ref().is_some_and(|crashes| crashes.send(crash).is_ok())
    }
}
