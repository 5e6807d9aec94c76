//! Starts tasks, at little cost in code.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Starts a task like `tokio::spawn`, which is compiled anew for each kind of future.
///
/// This is compiled once for each kind of result.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    tokio::spawn(task)
}
