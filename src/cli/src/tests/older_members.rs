//! Tests that the command line makes the checks that a member of release 0.6 lacks, and leaves them to a newer one.

use collective_api::operation::PREFLIGHT_CAPABILITY;
use collective_api::{Done, ErrorCode, Profiles, Refusal, Request, Response};
use serde_json::{Value, json};

use super::Daemon;

fn parsed(response: Value) -> Response {
    serde_json::from_value(response).expect("a response")
}

/// Deploys a profile with this boot script through a member that accepts everything. Returns the exit code, and whether
/// the member was told to arm the node.
fn deploy(capabilities: Response, script: &'static str) -> (u8, bool) {
    let daemon = Daemon::start(move |request| match request {
        Request::Capabilities => capabilities.clone(),
        Request::Expand { .. } => parsed(json!({ "schema": "collective.range/1", "nodes": ["n1"], "folded": "n1" })),
        Request::Profiles => Response::Profiles(Profiles::default()),
        Request::BootVersion => {
            parsed(json!({ "schema": "collective.boot-version/1", "member": "mgt1", "stale": false, "version": "1" }))
        }
        Request::ProfileSettings { .. } => parsed(json!({
            "schema": "collective.profile-settings/1",
            "profile": { "name": "live", "kind": "diskless", "templates": { "boot.ipxe": script } },
            "nodes": [{ "node": "n1", "settings": collective_api::BootSettings::default(), "secrets": [], "log": "" }],
        })),
        _ => Response::done("accepted"),
    });
    let code = daemon.run("collective deploy n1 live --prepare").code;
    (code, daemon.asked().iter().any(|request| matches!(request, Request::Deploy { dry_run: false, .. })))
}

#[test]
fn the_command_line_runs_the_preflight_only_for_a_member_without_it() {
    let release_0_6 = Refusal::new(ErrorCode::Usage, "invalid request: there is none named `capabilities`", "");
    assert_eq!(deploy(release_0_6.clone().into(), "{{ missing }}"), (65, false));
    assert_eq!(deploy(release_0_6.into(), "exit"), (0, true));
    let capable = Done { changes: vec![PREFLIGHT_CAPABILITY.to_owned()], ..Done::default() };
    assert_eq!(deploy(Response::Done(capable), "{{ missing }}"), (0, true));
}
