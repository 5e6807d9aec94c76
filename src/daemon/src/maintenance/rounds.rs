//! Lets others wait for the next round of a periodic task, which then begins at once.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

#[derive(Debug, Default)]
pub(super) struct Rounds {
    waiting: Mutex<Vec<oneshot::Sender<()>>>,
    is_awaited: Notify,
}

/// A round in progress. Dropping it wakes those who have waited for it.
pub(super) struct Round {
    _waiting: Vec<oneshot::Sender<()>>,
}

impl Rounds {
    /// Completes at the end of a round that begins after this call.
    pub(super) fn next(&self) -> impl Future<Output = ()> + use<> {
        let (waiting, ended) = oneshot::channel();
        self.waiting().push(waiting);
        self.is_awaited.notify_one();
        async {
            let _ = ended.await;
        }
    }

    pub(super) fn begin(&self) -> Round {
        Round { _waiting: std::mem::take(&mut self.waiting()) }
    }

    /// Sleeps between two rounds, unless somebody waits.
    pub(super) async fn pause(&self, duration: Duration) {
        let _ = tokio::time::timeout(duration, self.is_awaited.notified()).await;
    }

    fn waiting(&self) -> MutexGuard<'_, Vec<oneshot::Sender<()>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
