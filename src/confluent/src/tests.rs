//! Tests of whole requests on the socket, with a scripted member.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use collective_api::{
    Attributes, Done, EntityAttributes, ErrorCode, NODES_UNASKED_MAX, Question, Refusal, Request, Response, Topic, call,
};
use collective_types::memory::Allowance;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::*;

#[derive(Default)]
struct Member {
    /// How many nodes the noderange selects besides n0.
    more_nodes: usize,
    has_mistyped_exclusion: bool,
    /// The kind of request that fails.
    failing: &'static str,
    has_client_left: bool,
    renames: Mutex<Vec<call::RenameNodes>>,
}

#[async_trait]
impl Backend for Member {
    async fn request(&self, request: Request, _: Duration) -> Result<Responses, Refusal> {
        let response = match request {
            _ if request.kind() == self.failing => return Err(Refusal::new(ErrorCode::NoQuorum, "no quorum", "")),
            Request::Attributes { .. } => {
                let node = |number| EntityAttributes { node: format!("n{number}"), attributes: BTreeMap::new() };
                Response::Attributes(Attributes {
                    nodes: (0..=self.more_nodes).map(node).collect(),
                    ..Attributes::default()
                })
            }
            Request::CheckExclusions(check) => {
                let is_open = self.has_mistyped_exclusion && check.for_change;
                let questions = Vec::from_iter(is_open.then(|| Question::new(Topic::Exclusion, "mistyped")));
                Response::Done(Done { questions, ..Done::default() })
            }
            Request::RenameNodes(rename) => {
                self.renames.lock().expect("no panic").push(rename);
                Response::done("renamed")
            }
            other => panic!("unexpected {other:?}"),
        };
        Ok(Box::new(std::iter::once(response)))
    }

    async fn departure(&self, _: &UnixStream) {
        if !self.has_client_left {
            std::future::pending::<()>().await;
        }
    }

    fn turns(&self) -> Arc<Turns> {
        Arc::default()
    }

    fn allowance(&self) -> Allowance {
        Allowance::default()
    }
}

/// Renames the nodes of a noderange, and returns all that the client receives.
async fn rename(member: &Member) -> String {
    let (mut client, server) = UnixStream::pair().expect("sockets");
    let path = "/noderange/rack1/attributes/rename";
    let request = json!({"operation": "update", "path": path, "parameters": {"rename": "x{node}"}}).to_string();
    let frame = [&[1, 0, 0, request.len() as u8][..], request.as_bytes()].concat();
    client.write_all(&frame).await.expect("connected");
    client.shutdown().await.expect("connected");

    let mut received = Vec::new();
    let _ = tokio::join!(socket::serve(server, member), client.read_to_end(&mut received));
    String::from_utf8_lossy(&received).into_owned()
}

#[tokio::test]
async fn nodes_are_renamed_in_one_change() {
    let member = Member { more_nodes: NODES_UNASKED_MAX - 1, ..Member::default() };
    let reply = rename(&member).await;
    assert!(reply.contains("xn0") && !reply.contains("error"), "{reply}");
    let renames = member.renames.into_inner().expect("no panic");
    assert_eq!(
        Vec::from_iter(renames.iter().map(|it| (it.renames.len(), it.keep_addresses))),
        [(NODES_UNASKED_MAX, false)]
    );
}

#[tokio::test]
async fn a_rename_that_needs_a_confirmation_or_fails_is_reported_as_an_error() {
    for member in [
        Member { more_nodes: NODES_UNASKED_MAX, ..Member::default() },
        Member { has_mistyped_exclusion: true, ..Member::default() },
        Member { failing: "check-exclusions", ..Member::default() },
        Member { failing: "rename-nodes", ..Member::default() },
    ] {
        let reply = rename(&member).await;
        assert!(reply.contains("error") && !reply.contains("xn0"), "{reply}");
        assert!(member.renames.into_inner().expect("no panic").is_empty());
    }
}

#[tokio::test]
async fn no_request_begins_after_its_client_has_left() {
    let member = Member { has_client_left: true, ..Member::default() };
    rename(&member).await;
    assert!(member.renames.into_inner().expect("no panic").is_empty());
}
