//! The operating system account on whose behalf a request is made.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An operating system account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Person {
    /// The name of the user.
    pub user: String,
    /// The names of the user's groups. A group may be listed under several names.
    #[serde(default)]
    pub groups: Vec<String>,
    /// Other names that resolve to the same user ID, such as `ANN` or `ann@example.org`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
}

/// Returns the owner of the reservations that `user@member` makes. A user is the same owner on all members. Root is a
/// shared account, so it is a separate owner on each member.
pub fn owner_of(by: &str) -> &str {
    match by.rsplit_once('@') {
        Some((user, _)) if user != "root" => user,
        _ => by,
    }
}
