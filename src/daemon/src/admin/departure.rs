//! Decides whether the client of a Unix socket has left.
//!
//! A client that closes only its sending side still waits for its response. The exception is an HTTP client that states
//! a deadline: it closes nothing unless it gives up, and a relay such as SSH passes that on as the end of its input.
//!
//! No event distinguishes the two states, so a half-closed socket is polled.

use std::io::{self, Cursor};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::Notify;
use tokio::time::{Sleep, sleep};

use super::server::Stream;

const POLL_EVERY: Duration = Duration::from_millis(50);

/// Returns whether a client has left. This asks the kernel, because the runtime may not have noticed yet.
fn has_left(socket: &UnixStream, may_half_close: bool) -> bool {
    let closed = if may_half_close { PollFlags::HUP } else { PollFlags::HUP | PollFlags::RDHUP };
    let mut sockets = [PollFd::new(socket, closed)];
    poll(&mut sockets, Some(&Timespec::default())).is_ok() && sockets[0].revents().intersects(closed)
}

/// Completes when a client has left, and at its first poll if it has left already.
pub(super) async fn departure(socket: &UnixStream, may_half_close: bool) {
    while !has_left(socket, may_half_close) {
        if socket.readable().await.is_err() || has_left(socket, may_half_close) {
            return;
        }
        sleep(POLL_EVERY).await;
    }
}

/// What the web server and its [`Input`] know about the half-close of a connection.
#[derive(Debug, Default)]
pub(super) struct HalfClose {
    /// Whether the sender of the latest request may close its sending side.
    pub(super) is_allowed: AtomicBool,
    /// Notified when it has done so. No further request can come then.
    pub(super) has_happened: Notify,
}

/// Prepares a socket for the web server. `unread` was received from it already.
pub(super) fn for_web_server(socket: UnixStream, unread: BytesMut, half_close: &Arc<HalfClose>) -> Box<dyn Stream> {
    let (socket, output) = socket.into_split();
    let input = Input { socket, half_close: Arc::clone(half_close), next_poll: None };
    Box::new(tokio::io::join(Cursor::new(unread).chain(input), output))
}

/// The input of the web server, which takes its end for the client's departure. It therefore ends only then.
struct Input {
    socket: OwnedReadHalf,
    half_close: Arc<HalfClose>,
    next_poll: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for Input {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.socket).poll_read(cx, buffer))?;
        let has_ended = room > 0 && buffer.remaining() == room;
        if !has_ended || has_left(self.socket.as_ref(), self.half_close.is_allowed.load(Ordering::Relaxed)) {
            return Poll::Ready(Ok(()));
        }

        self.half_close.has_happened.notify_one();
        if self.next_poll.insert(Box::pin(sleep(POLL_EVERY))).as_mut().poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}
