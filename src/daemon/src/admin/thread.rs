//! Runs the API server on its own thread, so that parsing and writing large JSON does not delay lease renewals.

use std::io;
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use tokio::sync::oneshot;

use super::limits::raise_open_file_limit;
use super::{AdminSockets, Handler, serve};

/// A thread that serves all sockets. Dropping it closes all connections and waits for the thread.
#[derive(Debug)]
pub struct ServerThread {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl ServerThread {
    /// Starts the thread, and raises the soft limit of the process on open files to make room for its clients.
    ///
    /// # Errors
    /// When the system cannot start a thread or open files.
    pub fn start(sockets: AdminSockets, handler: Arc<dyn Handler>) -> io::Result<Self> {
        raise_open_file_limit();
        Self::spawn("admin", serve(sockets, handler))
    }

    /// Starts a thread that runs a server.
    pub(super) fn spawn(name: &str, server: impl Future<Output = ()> + Send + 'static) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = Builder::new().name(name.to_owned()).spawn(move || {
            runtime.spawn(crate::faults::keep_blocking_thread());
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = stopped => {}
                    () = server => {}
                }
            });
        })?;
        Ok(Self { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for ServerThread {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // A panic of the thread has been logged already.
            let _ = thread.join();
        }
    }
}
