//! Blocking calls to the daemon, over a pool of connections.

use std::io;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use collective_api::call::{self, Call};
use collective_api::{Ran, Refusal, Request};
use collective_client::Client;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;

use crate::lock;

/// The maximum number of concurrent requests to the daemon on behalf of booting nodes.
const IN_FLIGHT_MAX: usize = 16;
/// How long the daemon may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

pub(crate) struct Daemon {
    socket: PathBuf,
    runtime: Runtime,
    idle: Mutex<Vec<Client>>,
    permits: Semaphore,
}

impl Daemon {
    pub(crate) fn new(socket: PathBuf) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        Ok(Self { socket, runtime, idle: Mutex::default(), permits: Semaphore::new(IN_FLIGHT_MAX) })
    }

    /// Serves a node's request within the concurrency limit. Waiting threads use little of their stacks, and do not
    /// delay the thread that polls the database.
    pub(crate) fn admit<T>(&self, serve: impl FnOnce() -> T) -> T {
        let _permit = self.runtime.block_on(self.permits.acquire());
        serve()
    }

    pub(crate) fn call<C: Call>(&self, call: C) -> Result<C::Output, Refusal> {
        C::parse(self.runtime.block_on(self.request(call.into(), ANSWER_WITHIN))?)
    }

    /// Runs an action. It waits for a node, so it must not count against the limit of [`Self::admit`].
    pub(crate) fn run(&self, call: call::Run, within: Duration) -> Result<Ran, Refusal> {
        call::Run::parse(self.runtime.block_on(self.request(call.into(), within))?)
    }

    async fn request(&self, request: Request, within: Duration) -> Result<collective_api::Response, Refusal> {
        let idle = lock(&self.idle).pop();
        let mut client = match idle {
            Some(client) => client,
            None => Client::connect(&self.socket).await?,
        };
        let response = client.request(&request, within).await?;
        lock(&self.idle).push(client);
        Ok(response)
    }
}
