//! A daemon with scripted responses behind the real API server, for the tests of clients.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use collective_api::answers::Capabilities;
use collective_api::{Request, Response};
use collective_client::transport::ADMIN_SOCKET;
use collective_planner::lookups::streaming::Answer;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use super::{AdminSockets, Handler, RequestOrigin, serve};

/// A daemon whose responses come from a function. It stops when it is dropped.
pub struct ScriptedDaemon {
    home: TempDir,
    requests: Arc<Mutex<Vec<Request>>>,
    _runtime: Runtime,
}

impl ScriptedDaemon {
    /// Starts a daemon. A request for which `respond` returns `None` is never answered.
    pub fn start(respond: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static) -> Self {
        Self::with(Capabilities::CURRENT, respond)
    }

    /// Like [`Self::start`], for a member of a release that raises no questions.
    pub fn without_questions(respond: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static) -> Self {
        Self::with(Capabilities { questions: false }, respond)
    }

    fn with(
        capabilities: Capabilities,
        respond: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static,
    ) -> Self {
        let home = tempfile::tempdir().expect("a temporary directory");
        let requests = Arc::default();
        let script = Script { capabilities, respond, requests: Arc::clone(&requests) };
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("threads");
        runtime.spawn(serve(AdminSockets::bind(home.path()).expect("fresh paths"), Arc::new(script)));
        Self { home, requests, _runtime: runtime }
    }

    /// Returns the temporary directory with its sockets.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    /// Returns the path of its socket for administrators.
    pub fn socket(&self) -> PathBuf {
        self.home().join(ADMIN_SOCKET)
    }

    /// Returns the requests that it has received, in order.
    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().expect("no panic before").clone()
    }
}

struct Script<F> {
    capabilities: Capabilities,
    respond: F,
    requests: Arc<Mutex<Vec<Request>>>,
}

#[async_trait]
impl<F: Fn(&Request) -> Option<Response> + Send + Sync + 'static> Handler for Script<F> {
    async fn request(&self, request: Request, origin: RequestOrigin, _: Duration) -> Answer {
        assert!(origin.peer.uid.is_some() && origin.peer.pid.is_some());
        // This precedes most requests with a noderange, and is tested with real members.
        if matches!(request, Request::CheckExclusions { .. }) {
            return Response::done("exclusions checked").into();
        }
        // This precedes most changes.
        if matches!(request, Request::Capabilities) {
            return Response::from(self.capabilities).into();
        }
        let response = (self.respond)(&request);
        self.requests.lock().expect("no panic before").push(request);
        match response {
            Some(response) => response.into(),
            None => std::future::pending().await,
        }
    }
}
