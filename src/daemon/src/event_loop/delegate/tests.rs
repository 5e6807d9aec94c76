//! Tests a delegate with a function in place of the event loop.

use collective_api::call;

use super::*;

impl Delegate {
    /// Returns a delegate whose requests a function answers. It returns none for a daemon that stops instead.
    pub(in crate::event_loop) fn answered_by(respond: impl Fn(Request) -> Option<Response> + Send + 'static) -> Self {
        Self::sending_to(move |asked| {
            if let Some(response) = respond(asked.request) {
                let _ = asked.answer.send(response.into());
            }
        })
    }

    /// Returns a delegate whose requests go to a function, and whose client waits for a minute.
    pub(in crate::event_loop) fn sending_to(receive: impl Fn(PendingRequest) + Send + 'static) -> Self {
        let (to_loop, mut events) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(LoopEvent::Received(asked) | LoopEvent::Checked(asked)) = events.recv().await {
                receive(asked);
            }
        });
        let within = Duration::from_secs(60);
        Self { to_loop, by: RequestOrigin::default(), within, deadline: Instant::now() + within }
    }
}

#[tokio::test]
async fn only_a_write_or_an_action_has_an_unknown_outcome_if_the_daemon_stops() {
    let write =
        Request::Deploy(call::Deploy { nodes: "n1".into(), profile: "compute".into(), anyway: false, dry_run: false });
    for (request, code) in [
        (Request::Profiles, ErrorCode::Unreachable),
        (write.to_dry_run(), ErrorCode::Unreachable),
        (write, ErrorCode::Indeterminate),
        (Request::run("n1", "power", Vec::new()), ErrorCode::Indeterminate),
    ] {
        let response = Delegate::answered_by(|_| None).send(request).await;
        assert!(matches!(&response, Response::Error(refused) if refused.error.code == code), "{response:?}");
    }
}
