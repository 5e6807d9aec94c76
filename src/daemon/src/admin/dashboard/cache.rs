//! A cache for the expensive parts of the dashboard, so that their cost does not grow with the number of visitors.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

/// The age beyond which a value is not shown.
pub(super) const MAX_AGE: Duration = Duration::from_secs(30);
/// How long a visitor waits for a refresh if the previous value can be shown instead.
const REFRESH_WITHIN: Duration = Duration::from_millis(100);
/// A value is reused for this many times as long as it took to load, up to a limit that leaves time for a refresh.
const REUSE_FACTOR: u32 = 4;
pub(super) const REUSE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct Entry<T> {
    value: Arc<T>,
    loaded_at: Instant,
    took: Duration,
}

/// A value that is loaded on demand, by one task at a time.
#[derive(Debug)]
pub(super) struct Cache<T> {
    latest: watch::Sender<Option<Entry<T>>>,
    loading: Arc<Mutex<()>>,
}

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Self { latest: watch::Sender::new(None), loading: Arc::default() }
    }
}

impl<T: Send + Sync + 'static> Cache<T> {
    /// Returns the value, which is reused for at least `reuse_for`. Without a recent one, it waits up to `patience`.
    ///
    /// `load` runs to its end even if nobody waits any more, so that the next visitor gets its result.
    pub(super) async fn get(
        &self,
        reuse_for: Duration,
        patience: Duration,
        load: impl Future<Output = Option<T>> + Send + 'static,
    ) -> Option<Arc<T>> {
        if let Some(fresh) = self.younger_than(|took| (took * REUSE_FACTOR).clamp(reuse_for, REUSE_MAX)) {
            return Some(fresh);
        }
        if let Ok(guard) = self.loading.clone().try_lock_owned() {
            let latest = self.latest.clone();
            tokio::spawn(async move {
                let began = Instant::now();
                if let Some(value) = load.await {
                    let entry = Entry { value: Arc::new(value), loaded_at: Instant::now(), took: began.elapsed() };
                    latest.send_replace(Some(entry));
                }
                drop(guard);
            });
        }
        let has_recent = self.younger_than(|_| MAX_AGE).is_some();
        let _ = timeout(if has_recent { REFRESH_WITHIN } else { patience }, self.loading.lock()).await;
        self.younger_than(|_| MAX_AGE)
    }

    /// Returns the value if its age is below a limit, which may depend on how long it took to load.
    fn younger_than(&self, limit: impl Fn(Duration) -> Duration) -> Option<Arc<T>> {
        let latest = self.latest.borrow();
        let entry = latest.as_ref()?;
        (entry.loaded_at.elapsed() < limit(entry.took)).then(|| entry.value.clone())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Asks the cache for a value that takes a second to load.
    async fn get(cache: &Cache<u8>, value: Option<u8>) -> Option<u8> {
        let load = async move {
            sleep(SECOND).await;
            value
        };
        cache.get(Duration::ZERO, 2 * SECOND, load).await.as_deref().copied()
    }

    #[tokio::test(start_paused = true)]
    async fn visitors_share_a_load_and_never_get_an_old_value() {
        let cache = Cache::default();
        assert_eq!(tokio::join!(get(&cache, Some(1)), get(&cache, Some(2))), (Some(1), Some(1)));
        sleep(5 * SECOND).await;
        assert_eq!(get(&cache, Some(3)).await, Some(1), "a slow refresh does not delay the page");
        sleep(SECOND).await;
        assert_eq!(get(&cache, Some(4)).await, Some(3));
        sleep(MAX_AGE).await;
        assert_eq!(get(&cache, None).await, None);
    }
}
