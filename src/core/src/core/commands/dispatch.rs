//! Leads from a request that writes no values to its handler.

use std::time::Duration;

use collective_api::dispatch::{Take, Visitor, kind};
use collective_api::{ErrorCode, Refusal, Request, Response};
use collective_planner::planning::Resolved;

use crate::core::Core;
use crate::event::RequestId;
use crate::queries::requests::Lookup;

/// The answer to a request, unless that comes later.
pub(crate) type Begun = Result<Option<Response>, Refusal>;

/// A request that changes the state of the member, or waits for other members.
pub(crate) trait Execute {
    /// Begins the command, which is allowed.
    fn execute(self, core: &mut Core, command: Execution) -> Begun;
}

/// What a command has beside its request.
pub(crate) struct Execution {
    pub(crate) id: RequestId,
    /// What its noderange selects.
    pub(crate) resolved: Resolved,
    /// How long the requester waits.
    pub(crate) within: Duration,
    pub(crate) entropy: Box<[u8; 40]>,
}

impl Core {
    /// Runs the handler of a request.
    pub(super) fn dispatch(&mut self, request: Request, command: Execution) -> Begun {
        match (request, command) {
            // The planner has turned the request into a change of the roster.
            (_, Execution { id, resolved: Resolved::Site(goal, done), within, .. }) => {
                self.change_site(id, *goal, *done, within);
                Ok(None)
            }
            // The table lists it as a write, but without a new setting it only reads.
            (Request::Voters(query), command) => query.look_up(&self.view(), &command.resolved).map(Some),
            (request, command) => request.hand_to(Dispatcher { core: self, command }),
        }
    }
}

struct Dispatcher<'a> {
    core: &'a mut Core,
    command: Execution,
}

impl Visitor for Dispatcher<'_> {
    type Output = Begun;
}

impl<C: Execute> Take<C, kind::Command> for Dispatcher<'_> {
    fn take(self, call: C) -> Begun {
        call.execute(self.core, self.command)
    }
}

impl<C: Lookup> Take<C, kind::Lookup> for Dispatcher<'_> {
    fn take(self, call: C) -> Begun {
        call.look_up(&self.core.view(), &self.command.resolved).map(Some)
    }
}

impl<C: Into<Request>> Take<C, kind::Query> for Dispatcher<'_> {
    fn take(self, call: C) -> Begun {
        Ok(Some(self.core.view().answer_query(&call.into())))
    }
}

/// The kinds of requests that the planner or the daemon serves.
trait Elsewhere {}

impl Elsewhere for kind::Write {}
impl Elsewhere for kind::Step {}
impl Elsewhere for kind::Pipeline {}
impl Elsewhere for kind::Daemon {}

impl<C: Into<Request>, Kind: Elsewhere> Take<C, Kind> for Dispatcher<'_> {
    // The pipeline ends each write itself, so only a program that embeds the core without the daemon gets here.
    fn take(self, call: C) -> Begun {
        let message = format!("the core alone cannot serve `{}`", call.into().kind());
        Err(Refusal::new(ErrorCode::Internal, message, "send it to a daemon"))
    }
}
