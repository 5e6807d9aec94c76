//! Gives the background tasks the nodes that this member manages. The tasks outlast the sessions of the event loop.

use collective_planner::attributes::monitors::ManagedNodes;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::event_loop::maintenance::LoopHandle;

/// The way to the event loop of the current session.
#[derive(Clone, Debug, Default)]
pub struct CurrentSession(watch::Sender<Option<LoopHandle>>);

impl CurrentSession {
    pub(crate) fn set(&self, handle: LoopHandle) {
        self.0.send_replace(Some(handle));
    }

    /// Runs a function of the managed nodes on another thread. Returns `None` if this member may manage no nodes at
    /// the moment, as without quorum.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(ManagedNodes) -> T + Send + 'static,
    ) -> Option<T> {
        let handle = self.0.borrow().clone()?;
        let managed = handle.managed_nodes().await?;
        spawn_blocking(move || work(managed)).await.ok()
    }
}
