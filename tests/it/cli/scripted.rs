//! Tests the real client against a member with scripted responses, for states that are slow to bring about with real
//! members: older releases, partitions and large collectives.

mod deployments;
mod images;
mod membership;
mod simulations;

use collective_api::{
    Attributes, ErrorCode, MemberStatus, Members, Refusal, Request, Response, Standing, Status, Votes, call,
};
use collective_daemon::admin::testing::ScriptedDaemon;
use serde_json::{from_value, json};

use crate::support::test_member::{COLLECTIVE, Output, clean, run};

/// A member whose responses come from a function. If that returns none, the member does not know the request.
pub(crate) struct ScriptedMember {
    daemon: ScriptedDaemon,
}

impl ScriptedMember {
    pub(crate) fn start(respond: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static) -> Self {
        let daemon = ScriptedDaemon::start(move |request| {
            let unknown = format!("invalid request: there is none named `{}`", request.kind());
            respond(request).or_else(|| Some(Refusal::new(ErrorCode::Usage, unknown, "").into()))
        });
        Self { daemon }
    }

    pub(crate) fn run(&self, line: &str) -> Output {
        self.run_program(COLLECTIVE, line)
    }

    fn run_program(&self, program: &str, line: &str) -> Output {
        let home = self.daemon.home();
        run(clean(program).args(line.split(' ')).current_dir(home).env("COLLECTIVE_SOCKET", home.join("admin.sock")))
    }

    /// Returns the requests of one kind that it has received.
    pub(crate) fn received(&self, kind: &str) -> Vec<Request> {
        self.daemon.requests().into_iter().filter(|it| it.kind() == kind).collect()
    }
}

fn refusal(code: ErrorCode) -> Response {
    Refusal::new(code, "refused by the script", "").into()
}

/// Returns the status of a healthy collective of voters, from mgt1 on.
fn healthy(count: usize) -> Status {
    let voter = |number| {
        let member = json!({ "name": format!("mgt{number}"), "state": "alive", "role": "voter", "votes": true,
            "learner": false, "draining": false, "manages": 0, "fingerprint": "" });
        from_value(member).expect("a member")
    };
    let quorum = Votes { quorate: true, votes: count, expected: count, ..Votes::default() };
    Status {
        me: "mgt1".parse().ok(),
        standing: Standing::Seated,
        quorum,
        members: (1..=count).map(voter).collect(),
        ..Status::default()
    }
}

/// Responds to the requests for the status and for members.
fn describe(status: &Status, request: &Request) -> Option<Response> {
    match request {
        Request::Status => Some(Response::Status(Box::new(status.clone()))),
        Request::Members(call::Members { expression }) => {
            let mut members = status.members.clone();
            members.retain(|member| expression.as_ref().is_none_or(|name| name == member.name.as_str()));
            if members.is_empty() {
                return Some(refusal(ErrorCode::NotFound));
            }
            let health = status.health.clone();
            Some(Response::Members(Members { quorum: status.quorum.quorate, members, health, ..Members::default() }))
        }
        _ => None,
    }
}

/// Returns the attributes of one node, given as `NAME=VALUE` with blanks between them.
fn attributes(node: &str, assignments: &str) -> Response {
    let mut entry = json!({ "node": node, "attributes": {} });
    for (name, value) in assignments.split(' ').filter_map(|word| word.split_once('=')) {
        entry["attributes"][name] = json!({ "value": value });
    }
    Response::Attributes(Attributes { nodes: vec![from_value(entry).expect("attributes")], ..Attributes::default() })
}

#[track_caller]
fn assert_shows(text: &str, shown: &[&str], absent: &[&str]) {
    for part in shown {
        assert!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
    for part in absent {
        assert!(!text.contains(part), "{part:?} is in:\n{text}");
    }
}
