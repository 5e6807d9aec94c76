//! The types of the remote API: its tokens, and the HTTPS endpoints of members.

use std::collections::BTreeSet;

use collective_types::name::MemberName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::responses::schema;
use crate::{Right, TokenText};

/// The beginning of the user name under which a token acts. No account name contains a slash.
pub const TOKEN_USER_PREFIX: &str = "token/";
/// The beginning of a token. Its name, a dot and the secret follow.
pub const TOKEN_PREFIX: &str = "clt.";
/// Separates the ID of a token whose name was used before: from its name in a user name, and from its secret in a
/// token.
pub const TOKEN_ID_SEPARATOR: char = '~';

schema!(TokensSchema, "collective.tokens/1");
schema!(CreatedTokenSchema, "collective.token/1");
schema!(EndpointSchema, "collective.endpoint/1");

/// Returns the name in a token; none if the text is not a token.
pub fn token_name(token: &str) -> Option<&str> {
    Some(token.strip_prefix(TOKEN_PREFIX)?.rsplit_once('.')?.0)
}

/// Returns the user name under which a token acts: `token/NAME`, or `token/NAME~ID` if an earlier token had the name.
pub fn token_user(token: &str) -> Option<String> {
    let (name, secret) = token.strip_prefix(TOKEN_PREFIX)?.rsplit_once('.')?;
    Some(match secret.split_once(TOKEN_ID_SEPARATOR) {
        Some((id, _)) => format!("{TOKEN_USER_PREFIX}{name}{TOKEN_ID_SEPARATOR}{id}"),
        None => format!("{TOKEN_USER_PREFIX}{name}"),
    })
}

/// API tokens, without their secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tokens {
    /// `collective.tokens/1`.
    pub schema: TokensSchema,
    /// The tokens, ordered by name.
    pub tokens: Vec<ApiToken>,
}

/// One API token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApiToken {
    /// Its name.
    pub name: String,
    /// The user whose account it follows, or `root` if it follows none.
    pub owner: String,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: u64,
    /// Whether it has expired.
    pub expired: bool,
    /// Its rights, as far as its owner still has them.
    pub rights: Vec<TokenRight>,
    /// Whether an administrator gave it the right `all`.
    pub administrator: bool,
}

/// One right of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenRight {
    /// The right.
    pub right: Right,
    /// Its nodes; none if it is for all.
    pub noderange: Option<String>,
}

/// What the user database of one member says about the owner of a token. That member has found the account before.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct TokenOwner {
    /// Whether the account was removed, or its name now belongs to another user ID.
    pub is_removed: bool,
    /// Whether the owner was in the group of the administrators, and no longer is.
    pub is_former_administrator: bool,
    /// The groups with rights that the owner is in.
    pub groups: BTreeSet<String>,
    /// Those that the owner has left.
    pub former_groups: BTreeSet<String>,
}

/// A new API token. Its secret cannot be read again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreatedToken {
    /// `collective.token/1`.
    pub schema: CreatedTokenSchema,
    /// The value for the header `Authorization: Bearer`.
    pub token: TokenText,
    /// When it expires, in milliseconds since 1970.
    pub expires_ms: u64,
    /// Always true, because a token is never created twice.
    #[serde(default)]
    pub changed: bool,
}

/// The HTTPS API of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Endpoint {
    /// `collective.endpoint/1`.
    pub schema: EndpointSchema,
    /// The member.
    pub member: MemberName,
    /// Where it is reached, as `host:port`.
    pub address: String,
    /// The SHA-256 fingerprint of its certificate.
    pub fingerprint: String,
    /// The certificate, in PEM format.
    pub certificate: String,
}
