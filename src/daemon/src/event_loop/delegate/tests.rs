//! Tests a delegate with a function in place of the event loop.

use collective_api::call;

use super::*;

impl Delegate {
    /// Returns a delegate whose requests a function answers. It returns none for a daemon that stops instead.
    pub(in crate::event_loop) fn answered_by(respond: impl Fn(Request) -> Option<Response> + Send + 'static) -> Self {
        let (to_loop, mut events) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(LoopEvent::Received(asked) | LoopEvent::Checked(asked)) = events.recv().await {
                if let Some(response) = respond(asked.request) {
                    let _ = asked.answer.send(response.into());
                }
            }
        });
        let within = Duration::from_secs(60);
        Self { to_loop, by: RequestOrigin::default(), within, deadline: Instant::now() + within }
    }
}

#[tokio::test]
async fn only_a_write_has_an_unknown_outcome_if_the_daemon_stops() {
    let write =
        Request::Deploy(call::Deploy { nodes: "n1".into(), profile: "compute".into(), anyway: false, dry_run: false });
    for (request, code) in [
        (Request::Profiles, ErrorCode::Unreachable),
        (write.to_dry_run(), ErrorCode::Unreachable),
        (write, ErrorCode::Indeterminate),
    ] {
        let response = Delegate::answered_by(|_| None).send(request).await;
        assert!(matches!(&response, Response::Error(refused) if refused.error.code == code), "{response:?}");
    }
}
