//! Tests of what the server concludes about the sender of a request.

use collective_client::transport::{DEADLINE_HEADER, USER_HEADER};
use collective_config::{Config, Layer};
use nix::unistd::{Gid, Uid, User};
use serde_json::json;

use super::*;
use crate::admin::caller::{Caller, Process};
use crate::admin::limits::Kind;

fn run(kind: &str, action: &str, arguments: &[&str]) -> Request {
    let request = json!({"request": kind, "nodes": "n1", "action": action, "arguments": arguments});
    Request::from_json(request.to_string().as_bytes()).expect("a request")
}

#[test]
fn only_a_paced_action_may_take_longer_than_an_hour() {
    for (kind, asked_hours, hours) in [("run", 2, 1), ("run-paced", 2, 2), ("run-paced", 1_000, 7 * 24)] {
        let asked = Duration::from_hours(asked_hours).as_millis().to_string();
        let caller = Caller::new(Arc::default(), |name| (name == DEADLINE_HEADER).then_some(asked.as_str()));
        assert_eq!(caller.deadline_for(&run(kind, "sensors", &[])), Duration::from_hours(hours), "{kind}");
    }
}

#[test]
fn a_paced_action_has_the_same_limits_and_warnings_as_any_other() {
    for kind in ["run", "run-paced"] {
        assert!(matches!(Kind::of(&run(kind, "console", &[])), Some(Kind::Console)), "{kind}");
        assert!(matches!(Kind::of(&run(kind, "sensors", &[])), Some(Kind::Action)), "{kind}");
        assert_eq!(armed_nodes::booted_by(&run(kind, "power", &["on"])).as_deref(), Some("n1"), "{kind}");
    }
}

/// Returns whether the token that a process creates for a user follows no account.
async fn is_only_root(uid: u32, user: &str) -> bool {
    let process = Arc::new(Process::new(PeerCredentials { uid: Some(uid), ..PeerCredentials::default() }));
    let caller = Caller::new(process, |name| (name == USER_HEADER).then_some(user));
    let request = br#"{"request": "create-token", "name": "ci", "rights": [], "ttl_ms": 1000}"#;
    let by = caller.asker(&Request::from_json(request).expect("a request"), None).await.expect("valid headers");
    by.requester.expect("a user").is_only_root
}

#[tokio::test]
async fn a_token_outlasts_the_account_of_its_creator_only_if_sudo_alone_made_them_an_administrator() {
    let outsider = if Gid::effective().as_raw() == 0 { "nobody" } else { "root" };
    assert!(!is_only_root(0, outsider).await, "the group of the administrators is still unknown");

    // The socket, and so the administrators, have the group of this process.
    let dir = tempfile::tempdir().expect("writable");
    std::fs::write(dir.path().join(ADMIN_SOCKET), "").expect("writable");
    let path = Some(dir.path().to_owned());
    let config = Config::from(Layer { runtime_dir: path.clone(), state_dir: path, ..Layer::default() });
    crate::token_owners::start(tokio::sync::mpsc::channel(1).0, &config).expect("the socket exists");

    assert!(is_only_root(0, outsider).await);
    assert!(!is_only_root(54_321, outsider).await);
    if let Ok(Some(own)) = User::from_uid(Uid::effective())
        && own.gid == Gid::effective()
    {
        assert!(!is_only_root(0, &own.name).await);
    }
}
