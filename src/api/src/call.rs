//! The requests: one struct for each, with its fields and the type of its response.
//!
//! A call converts into the [`Request`] of the same name. A caller gets the response that it expects, or a [`Refusal`],
//! without matching on [`Response`]. The doc comments of the structs are the text of the OpenAPI description.
//!
//! ```
//! use collective_api::call::{self, Call};
//! use collective_api::{Nodes, Request, Response};
//!
//! let request: Request = call::ListNodes { nodes: None, stale: false }.into();
//! assert_eq!(request.kind(), "list-nodes");
//! let nodes: Result<Nodes, _> = call::ListNodes::parse(Response::Nodes(Nodes::default()));
//! assert!(nodes.is_ok());
//! ```

mod actions;
mod attributes;
mod audit_log;
mod backups;
mod boot;
mod deployments;
mod discovery;
mod history;
mod jobs;
mod machines;
mod managers;
mod members;
mod nodes;
mod profiles;
mod rights;
mod sites;
mod status;
mod wrappers;

pub use self::actions::*;
pub use self::attributes::*;
pub use self::audit_log::*;
pub use self::backups::*;
pub use self::boot::*;
pub use self::deployments::*;
pub use self::discovery::*;
pub use self::history::*;
pub use self::jobs::*;
pub use self::machines::*;
pub use self::managers::*;
pub use self::members::*;
pub use self::nodes::*;
pub use self::profiles::*;
pub use self::rights::*;
pub use self::sites::*;
pub use self::status::*;
pub use self::wrappers::*;
pub use crate::scope::Scope;
use crate::{Refusal, Request, Response};

/// A request whose response has a known type.
pub trait Call: Into<Request> {
    /// The response if the request succeeds.
    type Output: TryFrom<Response, Error = Refusal>;

    /// Extracts the output from a response.
    ///
    /// # Errors
    /// The member's refusal, or [`unexpected_response`] if the response is of another type.
    fn parse(response: Response) -> Result<Self::Output, Refusal> {
        response.try_into()
    }

    /// Returns the nodes and attributes that the request is about. By default, there are none.
    fn scope(&self) -> Scope<'_> {
        Scope::default()
    }
}

/// Returns the error for a response that does not fit its request.
pub fn unexpected_response() -> Refusal {
    Refusal::bug("unexpected response from the daemon")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorCode;

    #[test]
    fn a_refusal_and_a_response_of_another_type_are_errors() {
        let refusal = Refusal::new(ErrorCode::NoQuorum, "no quorum", "");
        assert_eq!(ListNodes::parse(refusal.clone().into()), Err(refusal));
        assert_eq!(ListNodes::parse(Response::done("ok")), Err(unexpected_response()));
        assert_eq!(Leave::parse(Response::done("ok")).map(|done| done.message), Ok("ok".to_owned()));
    }
}
