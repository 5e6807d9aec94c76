//! Keeps computation off the thread of the API server, which must always be free to answer liveness probes.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response as HttpResponse;
use bytes::Bytes;
use collective_api::{ErrorCode, Refusal};
use futures_util::stream;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{JoinError, spawn_blocking};

use super::routes::answer;

/// Small pieces of a body are combined up to this size, because each change of threads takes time.
const CHUNK_BYTES: usize = 64 << 10;
/// Limit the threads for handlers and for streamed bodies. They are separate, because a backup computes for seconds.
static HANDLERS: Semaphore = Semaphore::const_new(4);
static BODIES: Semaphore = Semaphore::const_new(4);

async fn run<T: Send + 'static>(
    permits: &'static Semaphore,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let permit = permits.acquire().await;
    spawn_blocking(move || {
        let _permit = permit;
        work()
    })
    .await
}

/// Builds a response on another thread.
pub(super) async fn respond(build: impl FnOnce() -> HttpResponse + Send + 'static) -> HttpResponse {
    run(&HANDLERS, build).await.unwrap_or_else(|error| failure(&error))
}

/// A middleware that polls the handler on other threads. While the handler waits, it occupies none.
pub(super) async fn handler(request: Request, next: Next) -> HttpResponse {
    let wakeup = Arc::new(Wakeup(Notify::new()));
    let mut handler = Box::pin(next.run(request));
    loop {
        let waker = Waker::from(Arc::clone(&wakeup));
        match run(&HANDLERS, move || (handler.as_mut().poll(&mut Context::from_waker(&waker)), handler)).await {
            Ok((Poll::Ready(response), _)) => return response,
            Ok((Poll::Pending, unfinished)) => handler = unfinished,
            Err(error) => return failure(&error),
        }
        wakeup.0.notified().await;
    }
}

struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Returns a body whose pieces are computed on other threads, as fast as the client reads them.
pub(super) fn body(pieces: impl Iterator<Item = Bytes> + Send + 'static) -> Body {
    Body::from_stream(stream::try_unfold(Some(pieces), |pieces| async move {
        let Some(pieces) = pieces else { return Ok(None) };
        io::Result::Ok(Some(run(&BODIES, move || next_chunk(pieces)).await?))
    }))
}

/// Returns the next bytes, and the iterator unless it has ended.
fn next_chunk<P: Iterator<Item = Bytes>>(mut pieces: P) -> (Vec<u8>, Option<P>) {
    let mut chunk = Vec::new();
    while chunk.len() < CHUNK_BYTES {
        let Some(piece) = pieces.next() else { return (chunk, None) };
        chunk.extend_from_slice(&piece);
    }
    (chunk, Some(pieces))
}

fn failure(error: &JoinError) -> HttpResponse {
    answer(Refusal::new(ErrorCode::Internal, error.to_string(), "see the daemon's log: journalctl -u collectived"))
}

#[cfg(test)]
mod tests {
    use std::thread;

    use axum::routing::get;
    use axum::{Router, middleware};
    use http_body_util::BodyExt;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;

    use super::*;

    #[tokio::test]
    async fn neither_a_handler_nor_its_body_runs_on_the_thread_of_the_server() {
        let server = thread::current().id();
        let piece = move |number: u8| {
            assert_ne!(thread::current().id(), server);
            Bytes::from(vec![number; CHUNK_BYTES / 2])
        };
        let route = get(move || async move {
            let before = piece(0);
            tokio::spawn(tokio::task::yield_now()).await.expect("no panic");
            body([before, piece(1)].into_iter().chain((2..5).map(piece)))
        });
        let router = Router::new().route("/", route).route_layer(middleware::from_fn(handler));
        let response = TowerToHyperService::new(router).call(Request::new(Body::empty())).await.expect("infallible");
        let bytes = response.into_body().collect().await.expect("complete").to_bytes();
        assert_eq!(Vec::from_iter(bytes.into_iter().step_by(CHUNK_BYTES / 2)), [0, 1, 2, 3, 4]);
    }
}
