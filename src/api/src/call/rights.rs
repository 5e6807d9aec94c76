//! The requests about rights and API tokens.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{CreatedToken, Done, Grantee, Person, Right};

/// Lists the rights of users who are not administrators. Answered without quorum, marked as stale.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rights {
    /// Only the rights of this account, given as `user` and `groups`.
    #[serde(default)]
    pub person: Option<Person>,
    /// Only grants that include this right. If the account lacks it, the response is the permission error that it
    /// would get.
    #[serde(default)]
    pub right: Option<Right>,
    /// The nodes for which the person needs it; any if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
}

impl Call for Rights {
    type Output = crate::Rights;
}

/// Grants rights on all members to a system user or group. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Grant {
    /// `group:NAME` or `user:NAME`.
    pub to: Grantee,
    /// The rights.
    pub rights: Vec<Right>,
    /// The noderange to which they apply; all nodes if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
}

impl Call for Grant {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Revokes rights. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revoke {
    /// `group:NAME` or `user:NAME`.
    pub from: Grantee,
    /// The rights; all if empty.
    #[serde(default)]
    pub rights: Vec<Right>,
    /// One of the noderanges for which they were granted; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
}

impl Call for Revoke {
    type Output = Done;
}

/// Creates a token for the HTTPS API. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreateToken {
    /// Its name, which the audit log shows.
    pub name: String,
    /// Its rights. The requester must have them.
    pub rights: Vec<Right>,
    /// The noderange to which they apply; if omitted, all nodes for which the requester has them.
    #[serde(default)]
    pub nodes: Option<String>,
    /// How long it is valid, in milliseconds; at most five years.
    pub ttl_ms: u64,
}

impl Call for CreateToken {
    type Output = CreatedToken;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Lists the API tokens. Without the right `all`, it lists only the requester's. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Tokens;

impl Call for Tokens {
    type Output = crate::Tokens;
}

/// Deletes an API token. Once this returns, no member accepts it. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevokeToken {
    /// Its name.
    pub name: String,
}

impl Call for RevokeToken {
    type Output = Done;
}

/// Returns the address and certificate of this member's HTTPS API. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Endpoint;

impl Call for Endpoint {
    type Output = crate::Endpoint;
}
