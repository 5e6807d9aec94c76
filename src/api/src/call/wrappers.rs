//! The requests that contain another request.

use std::borrow::Cow;

use collective_types::name::MemberName;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::{Done, Refusal, Request, Response};

/// Relays a query about a member's local state, such as `events` or `actions`, to that member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct At<C = Box<Request>> {
    /// The member.
    pub member: MemberName,
    /// The request to relay.
    #[serde(rename = "question")]
    pub call: C,
}

impl Call for At {
    type Output = Relayed;
}

impl<C: Call> Call for At<C> {
    type Output = C::Output;
}

impl<C: Call> From<At<C>> for Request {
    fn from(at: At<C>) -> Self {
        Self::At(At { member: at.member, call: Box::new(at.call.into()) })
    }
}

/// The response to a relayed request whose type is not known.
#[derive(Clone, Debug)]
pub struct Relayed(pub Response);

impl JsonSchema for Relayed {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Relayed".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<Response>()
    }
}

impl TryFrom<Response> for Relayed {
    type Error = Refusal;

    fn try_from(response: Response) -> Result<Self, Refusal> {
        match response {
            Response::Error(refused) => Err(refused.error),
            response => Ok(Self(response)),
        }
    }
}

/// Checks the permissions for a request without executing it, and returns the error if a right is missing. Answered
/// without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct May {
    /// The request.
    pub question: Box<Request>,
}

impl Call for May {
    type Output = Done;
}

/// Plans a write, such as a definition or a rename, and returns its changes and warnings. Stores nothing, and
/// refuses a request that has no dry run. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Preview {
    /// The request.
    pub question: Box<Request>,
}

impl Call for Preview {
    type Output = Done;
}
