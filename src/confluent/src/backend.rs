//! The interface to the member that executes the translated requests.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use collective_api::call::{self, Call, unexpected_response};
use collective_api::{
    ActionResult, Attributes, EntityAttributes, ManagerStatus, Managers, Ran, Refusal, Request, Response, Target,
};
use collective_types::memory::Allowance;
use tokio::net::UnixStream;

use crate::turns::Turns;

/// How long a request other than an action may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an action may take on all its nodes.
const ACTION_TIMEOUT: Duration = Duration::from_mins(10);

/// The parts of one response, which are computed on demand. Each part has some entries of the response's list.
pub type Responses = Box<dyn Iterator<Item = Response> + Send>;

/// Nodes or a group, with their attributes.
pub(crate) type Entities = Box<dyn Iterator<Item = EntityAttributes> + Send>;

/// A member, as one authenticated client sees it.
#[async_trait]
pub trait Backend: Send + Sync {
    /// Executes a request with the rights of the client, within the timeout.
    ///
    /// # Errors
    /// The member's refusal.
    async fn request(&self, request: Request, timeout: Duration) -> Result<Responses, Refusal>;

    /// Completes when the client of a socket has left, and at its first poll if it has left already. A client that has
    /// closed only its sending side has not left.
    async fn departure(&self, socket: &UnixStream);

    /// Returns the turns of the client's user.
    fn turns(&self) -> Arc<Turns>;

    /// Returns access to the member's memory budget, for one stage of a request.
    fn allowance(&self) -> Allowance;
}

impl dyn Backend + '_ {
    /// Reads attributes: all, if `names` is empty. The nodes are read from one snapshot as the iterator advances.
    pub(crate) async fn attributes(&self, target: Target, names: Vec<String>) -> Result<Entities, Refusal> {
        let request = Request::Attributes { target, names, blame: false, stale: false };
        let parts = self.request(request, REQUEST_TIMEOUT).await?;
        Ok(Box::new(parts.filter_map(|part| Attributes::try_from(part).ok()).flat_map(|part| part.nodes)))
    }

    /// Returns the managers of nodes, or none if the member lacks quorum.
    pub(crate) async fn managers(&self, nodes: String) -> Result<Vec<ManagerStatus>, Refusal> {
        let mut managers = Vec::new();
        for part in
            self.request(Request::Managers(call::Managers { nodes: Some(nodes), why: false }), REQUEST_TIMEOUT).await?
        {
            let part = Managers::try_from(part)?;
            if !part.stale {
                managers.extend(part.nodes);
            }
        }
        Ok(managers)
    }

    /// Returns the managers of all nodes, in parts.
    pub(crate) async fn all_managers(&self) -> Result<impl Iterator<Item = Managers>, Refusal> {
        let parts =
            self.request(Request::Managers(call::Managers { nodes: None, why: false }), REQUEST_TIMEOUT).await?;
        Ok(parts.filter_map(|part| Managers::try_from(part).ok()))
    }

    /// Runs an action, without overriding reservations.
    pub(crate) async fn run(&self, nodes: String, action: &str, words: &[&str]) -> Result<Vec<ActionResult>, Refusal> {
        let request = Request::run(nodes, action, words.iter().map(|&word| word.to_owned()).collect());
        let mut results = Vec::new();
        for part in self.request(request, ACTION_TIMEOUT).await? {
            for mut result in Ran::try_from(part)?.results {
                result.pack();
                results.push(result);
            }
        }
        Ok(results)
    }

    /// Executes a call whose response has one part.
    pub(crate) async fn call<C: Call>(&self, call: C) -> Result<C::Output, Refusal> {
        let mut parts = self.request(call.into(), REQUEST_TIMEOUT).await?;
        C::parse(parts.next().ok_or_else(unexpected_response)?)
    }
}
