//! The traits that hold the code of a request: its right, its audit target, and its plan or its answer.
//!
//! Their implementations are in the file of each request's subject; `git grep 'for call::NAME'` finds them. The row of a
//! request in the table decides which of them the compiler demands; see `collective_api::dispatch`.

use collective_api::call::{self, Call};
use collective_api::dispatch::{Visit, Visitor, kind};
use collective_api::{Refusal, Request, Response, internal};

use crate::audit_text::AuditTarget;
use crate::lookups::Answer;
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::planning::Plan;
use crate::plans::PlannedWrite;
use crate::rights::needs::User;

/// A request whose arguments decide the right that it needs, unless an administrator sends it.
pub(crate) trait Authorize {
    /// Checks the right for what the request names. The review of a write also checks what it changes.
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal>;
}

/// A request that has an audit record.
pub(crate) trait Audit {
    /// Returns what the record says about the request. That must contain no secret.
    fn audit_target(&self) -> AuditTarget;
}

/// A request that writes values.
pub(crate) trait Write {
    /// Computes the values, and stores nothing. The pipeline reviews and stores them, unless it is a dry run.
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal>;
}

/// A request that holds a write lock, but changes a job or a site. Those belong to no node, so they need no review.
pub(crate) trait NextStep {
    /// Decides how the command goes on. `request` is this one, or its preview.
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal>;
}

/// A request that a snapshot answers.
pub(crate) trait Query: Call {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal>;
}

/// A query that uses up its snapshot, because it answers in parts or loads the history.
#[diagnostic::on_unimplemented(message = "`{Self}` has no handler: implement `Query` for it")]
pub(crate) trait QueryInParts {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal>;
}

impl<Q: Query<Output: Into<Response>>> QueryInParts for Q {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        Ok(Answer::Whole(self.answer(&snapshot)?.into()))
    }
}

/// The planner's handler of a request.
pub(crate) enum Handler<'a> {
    Query(&'a dyn QueryInParts),
    Write(&'a dyn Write),
    NextStep(&'a dyn NextStep),
    /// The pipeline, the core or the daemon handles it.
    Elsewhere,
}

/// Calls a function with the handler of a request.
pub(crate) fn with_handler<T>(request: &Request, function: impl FnOnce(Handler<'_>) -> T) -> T {
    request.visit(Caller(function))
}

/// Passes the handler of a request to a function.
struct Caller<F>(F);

impl<T, F: FnOnce(Handler<'_>) -> T> Visitor for Caller<F> {
    type Output = T;
}

impl<T, F, C, Kind, Access, Effect> Visit<C, Kind, Access, Effect> for Caller<F>
where
    F: FnOnce(Handler<'_>) -> T,
    Kind: HandlerOf<C>,
{
    fn visit(self, call: &C) -> T {
        self.0(Kind::handler(call))
    }
}

/// States what a kind of row demands of its struct `C`.
trait HandlerOf<C> {
    fn handler(_: &C) -> Handler<'_> {
        Handler::Elsewhere
    }
}

impl<C: QueryInParts> HandlerOf<C> for kind::Query {
    fn handler(call: &C) -> Handler<'_> {
        Handler::Query(call)
    }
}

impl<C: Write> HandlerOf<C> for kind::Write {
    fn handler(call: &C) -> Handler<'_> {
        Handler::Write(call)
    }
}

impl<C: NextStep> HandlerOf<C> for kind::Step {
    fn handler(call: &C) -> Handler<'_> {
        Handler::NextStep(call)
    }
}

// `Planner::plan` unpacks these two itself, because an inventory is too large to copy.
impl HandlerOf<call::Preview> for kind::Pipeline {}
impl HandlerOf<internal::ImportParsed> for kind::Pipeline {}

// The core and the daemon demand the handlers of these.
impl<C> HandlerOf<C> for kind::Lookup {}
impl<C> HandlerOf<C> for kind::Command {}
impl<C> HandlerOf<C> for kind::Daemon {}
