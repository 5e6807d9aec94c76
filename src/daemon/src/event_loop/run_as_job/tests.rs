//! Tests what becomes of a request whose job is refused.

use collective_api::JobAction;
use serde_json::json;

use super::*;

#[tokio::test]
async fn a_direct_call_replaces_only_an_optional_job_that_was_certainly_not_stored() {
    for (word, code, calls_directly) in [
        ("cycle", ErrorCode::NoQuorum, true),
        ("cycle", ErrorCode::Indeterminate, false),
        ("cycle", ErrorCode::TimedOut, false),
        ("reboot", ErrorCode::NoQuorum, false),
    ] {
        let delegate = Delegate::answered_by(move |request| match request {
            Request::Run { .. } => Some(Response::Ran(Ran::default())),
            _ => Some(Refusal::new(code, "no job", "").into()),
        });
        let spec = JobSpec { run: Some(JobAction::new("power", &[word])), ..JobSpec::default() };
        let request = json!({ "request": "run", "nodes": "n1", "action": "power", "arguments": [word] });
        let ran = run(&delegate, spec, serde_json::from_value(request).expect("a request")).await;
        assert_eq!(ran.err().map(|refusal| refusal.code), (!calls_directly).then_some(code), "{word}");
    }
}
