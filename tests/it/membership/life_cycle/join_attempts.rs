//! Tests joins that overlap or are repeated.

use std::sync::Arc;
use std::time::Duration;

use collective_client::transport::DEADLINE_HEADER;
use collective_net::{Identity, Net, NetConfig, NetEvent};
use collective_types::identity::Fingerprint;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

use super::*;
use crate::support::commands::in_background;

/// A join through a server that accepts connections and never answers. It is retried until the test ends it.
struct StalledJoin {
    client: Child,
    attempts: mpsc::Receiver<NetEvent>,
    _server: Net,
    _runtime: Runtime,
}

impl StalledJoin {
    fn begin(joiner: &TestMember, token: &str) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let (socket, address) = silent_server();
        let (events, attempts) = mpsc::channel(64);
        let server = runtime.block_on(async {
            let identity = Identity::generate(&[1; 32]).expect("a key");
            let config = NetConfig::production(identity, socket, Arc::new(Vec::new)).expect("a usable socket");
            Net::start(config, events).expect("it listens")
        });
        let client = in_background(joiner, &["join", &address, "-i", token, "--wait", "5m"]);
        wait_until("the joiner connects", PATIENCE, || !attempts.is_empty());
        Self { client, attempts, _server: server, _runtime: runtime }
    }

    /// Closes the connection, so that the join fails. Returns the key that the joiner has presented.
    fn fail(mut self) -> Fingerprint {
        let mut key = None;
        wait_until("the join fails", PATIENCE, || {
            if let Ok(NetEvent::Join(stream)) = self.attempts.try_recv() {
                key = Some(stream.peer());
            }
            has_ended(&mut self.client)
        });
        key.expect("the joiner has connected")
    }
}

fn has_ended(client: &mut Child) -> bool {
    client.try_wait().expect("our own child").is_some()
}

/// Queues a join behind a stalled one until it is refused, and checks that it never begins. Returns the refusal.
fn refusal_of_queued_join(wait: Duration, deadline: Duration) -> Value {
    let [one, two, other] = ["mgt1", "mgt2", "other"].map(TestMember::on_loopback);
    let token = invite(&one, "mgt2");
    let stalled = StalledJoin::begin(&two, &token);
    let request = json!({ "request": "join", "token": token, "wait_ms": wait.as_millis() });
    let mut curl = clean("curl");
    curl.args(["-s", "--noproxy", "*", "http://localhost/v1/requests", "--unix-socket"]).arg(two.socket());
    curl.args(["-H", &format!("{DEADLINE_HEADER}: {}", deadline.as_millis()), "-d", &request.to_string()]);
    let mut response: Value = serde_json::from_str(&run(&mut curl).good()).expect("JSON");
    stalled.fail();
    two.ok(&["join", "-i", &invite(&other, "mgt2")]);
    assert!(!one.ok(&["show"]).contains("mgt2"));
    response["error"].take()
}

#[test]
fn one_join_waits_for_the_running_one_and_a_further_one_is_refused() {
    let [one, two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    let token = invite(&one, "mgt2");
    let stalled = StalledJoin::begin(&two, &token);
    let mut clients = [(); 2].map(|()| in_background(&two, &["join", "-i", &token]));
    wait_until("the later one is refused", PATIENCE, || clients.iter_mut().any(has_ended));
    stalled.fail();
    let mut codes = clients.map(|mut client| client.wait().expect("our own child").code());
    codes.sort_unstable();
    assert_eq!(codes, [Some(0), Some(75)]);
}

#[test]
fn a_queued_join_never_begins_after_the_deadline_of_its_client() {
    test_support::require!("curl");
    let refusal = refusal_of_queued_join(PATIENCE, Duration::from_millis(200));
    assert!(matches!(refusal["exit"].as_i64(), Some(109 | 124)), "{refusal}");
}

#[test]
#[ignore = "second tier"]
fn heavy_a_queued_join_expires_with_its_time_for_admission() {
    test_support::require!("curl");
    let refusal = refusal_of_queued_join(Duration::ZERO, PATIENCE * 2);
    assert_eq!(refusal["exit"], 75, "{refusal}");
}

#[test]
fn a_repeated_join_presents_the_same_key_only_for_the_same_invitation() {
    let [one, two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    let [token, other_token] = ["mgt2", "mgt3"].map(|name| invite(&one, name));
    let key_for = |token| StalledJoin::begin(&two, token).fail();
    let first = key_for(&token);
    assert_eq!(key_for(&token), first, "the first attempt may have been admitted");
    assert_ne!(key_for(&other_token), first);
}
