//! Detects a dead or hung member while a request waits for its response.
//!
//! An action may take an hour, so a silent connection means nothing. Instead, the client probes the member on further
//! connections. Any reaction counts as proof that it is alive, even an error, so a member that is only busy raises no
//! alarm.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{sleep, timeout};

use crate::tls::Endpoint;
use crate::{ClientError, LOCAL_HOST};

/// The pause before each probe. Most requests are answered before the first one.
const PROBE_EVERY: Duration = Duration::from_secs(2);
/// How many seconds a member may take to react to a probe.
pub(crate) const SILENT_SECONDS_MAX: u32 = 6;
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// Where a member is probed.
#[derive(Clone, Debug)]
pub(crate) enum Probe {
    Socket(PathBuf),
    Https(Endpoint),
}

/// Awaits `work`, unless the member stops responding to probes first.
pub(crate) async fn unless_silent<T>(probe: Option<&Probe>, work: impl Future<Output = T>) -> Result<T, ClientError> {
    let Some(probe) = probe else { return Ok(work.await) };
    tokio::select! {
        biased;
        result = work => Ok(result),
        () = probe.silence() => Err(ClientError::Silent),
    }
}

impl Probe {
    /// Returns the `Host` header for the member.
    pub(crate) fn host(&self) -> &str {
        match self {
            Self::Socket(_) => LOCAL_HOST,
            Self::Https(endpoint) => &endpoint.authority,
        }
    }

    /// Completes when the member has not reacted to a probe in time.
    async fn silence(&self) {
        loop {
            sleep(PROBE_EVERY).await;
            if !self.reacts().await {
                return;
            }
        }
    }

    async fn reacts(&self) -> bool {
        let mut reaction = pin!(async {
            while self.send().await.is_err() {
                sleep(RECONNECT_PAUSE).await;
            }
        });
        // Seconds are counted one by one, so that the time in which this process was suspended counts as only one.
        for _ in 0..SILENT_SECONDS_MAX {
            if timeout(Duration::from_secs(1), &mut reaction).await.is_ok() {
                return true;
            }
        }
        false
    }

    /// Sends one probe, and waits for any reaction. Fails if the member accepts no connection.
    async fn send(&self) -> io::Result<()> {
        match self {
            Self::Socket(path) => match UnixStream::connect(path).await {
                Ok(stream) => await_reaction(stream, self.host()).await,
                // The queue of the socket is full.
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(error),
                // If the daemon has ended, the kernel has closed the connection of the request, too.
                Err(_) => {}
            },
            Self::Https(endpoint) => {
                let stream = TcpStream::connect(endpoint.address).await?;
                // A member at its limit of connections closes this one without a handshake.
                if let Ok(stream) = endpoint.handshake(stream).await {
                    await_reaction(stream, self.host()).await;
                }
            }
        }
        Ok(())
    }
}

/// Sends the probe request. The daemon responds once its event loop has responded. The deadline keeps the daemon from
/// reporting a timeout of its own, which would count as a reaction.
async fn await_reaction(mut stream: impl AsyncRead + AsyncWrite + Unpin, host: &str) {
    let request = format!(
        "GET /livez?loop HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncollective-deadline-ms: 30000\r\n\r\n"
    );
    if stream.write_all(request.as_bytes()).await.is_ok() && stream.flush().await.is_ok() {
        let _ = stream.read(&mut [0; 512]).await;
    }
}

#[cfg(test)]
mod tests {
    use collective_api::{Refusal, Request, Response};
    use tokio::net::UnixListener;

    use super::*;
    use crate::Client;

    const LIMIT: Duration = Duration::from_mins(10);

    #[tokio::test]
    async fn a_hung_daemon_fails_a_read_with_exit_code_69_and_a_write_with_109() {
        let dir = tempfile::tempdir().expect("writable");
        let path = dir.path().join("hung.sock");
        let _listener = UnixListener::bind(&path).expect("free");
        let exit_code = async |request| {
            let mut client = Client::connect(&path).await.expect("listening");
            Refusal::from(client.request(&request, LIMIT).await.expect_err("nobody answers")).exit
        };
        assert_eq!(tokio::join!(exit_code(Request::Status), exit_code(Request::Leave)), (69, 109));
    }

    #[tokio::test]
    async fn a_request_may_take_long_while_the_daemon_reacts_to_probes() {
        let dir = tempfile::tempdir().expect("writable");
        let path = dir.path().join("busy.sock");
        let listener = UnixListener::bind(&path).expect("free");
        let mut client = Client::connect(&path).await.expect("listening");
        let serve = async {
            let (mut waiting, _) = listener.accept().await.expect("a client");
            // These take longer than the liveness timeout.
            for _ in 0..5 {
                drop(listener.accept().await.expect("a probe"));
            }
            let body = serde_json::to_string(&Response::done("done")).expect("JSON");
            let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            waiting.write_all(response.as_bytes()).await.expect("the client waits");
            std::future::pending().await
        };
        let answer = tokio::select! {
            answer = client.request(&Request::Leave, LIMIT) => answer,
            never = serve => never,
        };
        assert!(matches!(answer, Ok(Response::Done(_))), "{answer:?}");
    }
}
