//! Tests of the conditions that protect tokens, rights, installations, adoptions and passwords. Each is tested with one
//! request that it rejects and one that it allows.

mod addresses;
mod adoption;
mod assignments;
mod audit;
mod authorities;
mod confirmations;
mod deployments;
mod effects;
mod imports;
mod independence;
mod isolation;
mod login_addresses;
mod lost_sites;
mod machines;
mod orders;
mod pins;
mod placement;
mod private_files;
mod renames;
mod repetition;
mod restores;
mod revisions;
mod rights;
mod sites;
mod snapshots;
mod spellings;
mod tenants;
mod tokens;
mod undo;
mod verdicts;
mod voters;
mod warnings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use collective_api::{Answers, ErrorCode, FileFormat, Needs, Person, Refusal, Request, Response};
use collective_core::core::Core;
use collective_core::core::testing::{Driver, initial_state, roster_of_one};
use collective_core::event::{Effect, Event, RequestId, Work};
use collective_core::life_cycle::LifeCycle;
use collective_db::{Documents, Entity, Put, Requester};
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::testing::{add, member};
use collective_types::roster::{Change, Role, Roster};
use collective_types::time::{Instant, Now, WallTime};
use derive_more::{Deref, DerefMut};
use serde_json::{Value, json};

/// The expected outcome of a request: success, or the code of its error.
type Outcome = Option<ErrorCode>;

const OK: Outcome = None;
const DENIED: Outcome = Some(ErrorCode::Permission);
const NOT_FOUND: Outcome = Some(ErrorCode::NotFound);
const EXISTS: Outcome = Some(ErrorCode::Exists);
const NEEDS_FORCE: Outcome = Some(ErrorCode::NeedsForce);
const BAD_DATA: Outcome = Some(ErrorCode::BadData);
const USAGE: Outcome = Some(ErrorCode::Usage);

/// The administrator. Names that begin with `admin` are administrators, and all other users have only their rights.
const ADMIN: &str = "admin";
const HOUR_MS: u64 = 3_600_000;

/// A member whose wall clock the test sets, and whose requests are answered before the next one is sent.
#[derive(Deref, DerefMut)]
struct Bench {
    #[deref]
    #[deref_mut]
    driver: Driver,
    /// How often the member has started.
    runs: u8,
    /// The answers that all further requests come with.
    answers: Answers,
}

impl Bench {
    fn new() -> Self {
        let now = Now { boot: Instant::ZERO + Duration::from_secs(100), wall: WallTime(1_800_000_000_000) };
        Self::start(Documents::new(), 1, now)
    }

    /// Starts the only member for the `run`-th time.
    fn start(documents: Documents, run: u8, now: Now) -> Self {
        Self {
            driver: Driver::new(initial_state(roster_of_one(), documents, run), now),
            runs: run,
            answers: Answers::default(),
        }
    }

    /// Starts with n1 and n2 in rack1, and n3 and n4 in rack2.
    fn with_racks() -> Self {
        let mut bench = Self::new();
        bench.prepare(&["define-group rack[1-2]", "define n[1-2] groups=rack1", "define n[3-4] groups=rack2"]);
        bench
    }

    /// Restarts with the same data and another roster, and waits until the member could have quorum.
    fn restart_in(&mut self, roster: Roster) {
        let documents = self.core.view().documents().clone();
        self.runs += 1;
        let (core, effects) =
            Core::start_with(initial_state(roster, documents, self.runs), LifeCycle::default(), self.now);
        self.core = core;
        self.perform(effects);
        for _ in 0..50 {
            self.wake_after(Duration::from_millis(100));
        }
    }

    /// Restarts with another member `m2`, which never answers.
    fn restart_with_m2(&mut self, role: Role) {
        let mut roster = roster_of_one().next(&add(member(2, role), 2), WallTime(0)).expect("it can join");
        if role == Role::Voter {
            roster = roster.next(&Change::Promote { id: MemberId([2; 16]) }, WallTime(0)).expect("it can vote");
        }
        self.restart_in(roster);
    }

    /// Restarts after a recovery from the loss of the only other voter.
    fn recover(&mut self) {
        self.restart_with_m2(Role::Voter);
        let me = MemberId([1; 16]);
        let recovered = self.core.view().roster().recovered(me, false, &[me].into(), self.now.wall).expect("no quorum");
        self.restart_in(recovered);
    }

    /// Sends a request as the daemon does: it authorizes those that the core does not plan, and filters responses.
    fn send(&mut self, user: &str, request: Request) -> Result<Response, Refusal> {
        let limited = (!user.starts_with(ADMIN)).then(|| Arc::new(person(user)));
        let filter = limited.as_ref().and_then(|person| self.core.view().read_filter(person, &request));
        if let Some(person) = &limited
            && request.needs() != Needs::Seat
        {
            self.core.view().check_rights(person, &request)?;
        }
        self.requests += 1;
        let (id, command) = (RequestId(self.requests), request.kind().to_owned());
        let answers = Some(Arc::new(self.answers.clone()));
        let requester = Some(Requester { limited, answers, ..Requester::new(user, command) });
        let entropy = Box::new(std::array::from_fn(|index| self.requests.to_le_bytes()[index % 8]));
        self.handle(Event::Request { id, request, requester, within_ms: 10_000, entropy });
        while self.replies.is_empty() {
            self.wake_after(Duration::from_millis(10));
        }
        match (self.replies.remove(0), filter) {
            (Response::Error(refused), _) => Err(refused.error),
            (response, Some(filter)) => match filter.apply(response) {
                Response::Error(refused) => Err(refused.error),
                response => Ok(response),
            },
            (response, None) => Ok(response),
        }
    }

    /// Sends a request that must succeed, and returns the JSON of its response.
    #[track_caller]
    fn ask(&mut self, user: &str, line: &str) -> Value {
        match self.send(user, request(line)) {
            Ok(response) => serde_json::to_value(response).expect("JSON"),
            Err(refusal) => panic!("{user}: {line}: {refusal:?}"),
        }
    }

    #[track_caller]
    fn prepare(&mut self, lines: &[&str]) {
        for line in lines {
            self.ask(ADMIN, line);
        }
    }

    /// Sends the requests of a user in order, and compares their outcomes.
    #[track_caller]
    fn expect(&mut self, user: &str, rows: &[(&str, Outcome)]) {
        let mut wrong = Vec::new();
        for (line, expected) in rows {
            let refusal = self.send(user, request(line)).err();
            if refusal.as_ref().map(|refusal| refusal.code) != *expected {
                wrong.push(format!("{user}: {line}: expected {expected:?}, got {refusal:?}"));
            }
        }
        assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
    }

    /// Returns the own value of a node.
    fn value(&self, name: &str, attribute: &str) -> Option<&str> {
        self.core.view().documents().get(&Entity::Node(node(name)), attribute)
    }
}

fn node(name: &str) -> NodeName {
    NodeName::new(name).expect("a valid name")
}

/// Returns a user, who is in the group `USERs` and is also known as `USER@example.org`.
fn person(user: &str) -> Person {
    Person { user: user.to_owned(), groups: vec![format!("{user}s")], aliases: vec![format!("{user}@example.org")] }
}

/// Parses a request: the short form of a frequent one, or else its kind followed by its JSON.
#[track_caller]
fn request(line: &str) -> Request {
    serde_json::from_value(request_json(line)).unwrap_or_else(|error| panic!("{line}: {error}"))
}

#[track_caller]
fn request_json(line: &str) -> Value {
    let (kind, rest) = line.split_once(' ').unwrap_or((line, "{}"));
    if rest.starts_with('{') {
        let mut request: Value = serde_json::from_str(rest).unwrap_or_else(|error| panic!("{line}: {error}"));
        request["request"] = kind.into();
        return request;
    }
    let words: Vec<_> = rest.split(' ').collect();
    let (first, more) = (words[0], &words[1..]);
    let list = |text: &str| Vec::from_iter(text.split_terminator(',').map(str::to_owned));
    let rights = list(more.first().unwrap_or(&""));
    match kind {
        "may" | "preview" => json!({"request": kind, "question": request_json(rest)}),
        "at" => json!({"request": kind, "member": "mgt1", "question": request_json(rest)}),
        "define" => json!({"request": "define-nodes", "nodes": first, "assignments": more}),
        "define-group" => json!({"request": "define-groups", "groups": first, "assignments": more}),
        "set" => json!({"request": "set-attributes", "target": {"nodes": first}, "assignments": more, "yes": true}),
        "set-group" => json!({"request": "set-attributes", "target": {"group": first}, "assignments": more}),
        "clear" => json!({"request": "set-attributes", "target": {"nodes": first}, "assignments": [], "clear": more}),
        "remove" => json!({"request": "remove-nodes", "nodes": first, "yes": true}),
        "remove-group" => json!({"request": "remove-groups", "groups": first}),
        "rename" => json!({"request": "rename-node", "node": first, "to": more[0]}),
        "rename-group" => json!({"request": "rename-group", "group": first, "to": more[0]}),
        "claim" => json!({"request": kind, "node": first, "assignments": more}),
        "history" | "plan-undo" | "reveal" => json!({"request": kind, "target": {"nodes": first}, "names": more}),
        "grant" => json!({"request": kind, "to": first, "rights": rights, "nodes": more.get(1)}),
        "revoke" => json!({"request": kind, "from": first, "rights": rights, "nodes": more.get(1)}),
        "create-token" => {
            json!({"request": kind, "name": first, "rights": rights, "nodes": more.get(1), "ttl_ms": HOUR_MS})
        }
        "revoke-token" => json!({"request": kind, "name": first}),
        "run" => json!({"request": kind, "nodes": first, "action": more[0], "arguments": more[1..]}),
        "reserve" => json!({"request": kind, "nodes": first, "for_ms": HOUR_MS, "reason": "test"}),
        "release" => json!({"request": kind, "nodes": first, "anyway": more == ["anyway"]}),
        "add-profile" => {
            let templates = json!({"boot.ipxe": more[1..].join(" ")});
            json!({"request": kind, "profile": {"name": first, "kind": more[0], "templates": templates}})
        }
        "remove-profile" => json!({"request": kind, "profile": first}),
        "deploy" => json!({"request": kind, "nodes": first, "profile": more[0], "anyway": more[1..] == ["anyway"]}),
        "cancel" => json!({"request": "cancel-deployment", "nodes": first}),
        "start" => {
            // The address of the node nX is 10.0.0.X.
            let client = json!({"address": format!("10.0.0.{}", &first[1..]), "hwaddr": null});
            json!({"request": "start-installation", "node": first, "client": client, "ticket": more[0]})
        }
        "boot-settings" => json!({"request": kind, "node": first, "ticket": more.first()}),
        "report" => {
            let report = if more.len() == 2 { json!(more[1]) } else { json!({ more[1]: more[2..].join(" ") }) };
            json!({"request": "report-installation", "node": first, "ticket": more[0], "report": report})
        }
        _ => panic!("{line}: unknown short form"),
    }
}
