//! The operating system account on whose behalf a request is made.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A user of a server, as its system knows them.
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

/// Returns who owns the reservations that `user@member` makes: the user, on whatever member. Root is nobody in
/// particular, so it is another owner on each member.
pub fn owner_of(by: &str) -> &str {
    match by.rsplit_once('@') {
        Some((user, _)) if user != "root" => user,
        _ => by,
    }
}
