//! API tokens: how they are stored, created, checked and revoked, and which rights they have.
//!
//! A token is a setting with one line of JSON, followed by a line `RIGHT<tab>NODERANGE` for each right. Its secret has
//! 256 random bits, so a plain SHA-256 hash protects it.

use collective_api::{
    ApiToken, CreatedToken, ErrorCode, Grantee, Person, Refusal, Response, Right, TOKEN_PREFIX, TOKEN_USER_PREFIX,
    TokenRight, TokenText, Tokens, token_name,
};
use collective_db::{Entity, Put, Values, internal_keys};
use collective_nodes::attributes::EVERYTHING;
use collective_types::name::GroupName;
use collective_types::time::{WallTime, time_text};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::grants::listed;
use super::{Grant, Held};
use crate::queries::planner::Planner;
use crate::queries::plans::PlannedWrite;

/// The maximum number of tokens, including expired ones.
const TOKENS_MAX: usize = 1_000;
/// The maximum lifetime of a token: five years of 365.25 days.
const TTL_MS_MAX: u64 = 5 * 31_557_600_000;
const SECRET_BYTES: usize = 32;

/// The first line of a stored token.
#[derive(Serialize, Deserialize)]
struct Record {
    hash: String,
    owner: String,
    /// The owner with their groups at the time; none for an administrator.
    limited_by: Option<Person>,
    expires_ms: u64,
}

fn setting(name: &str) -> String {
    format!("{}{name}", internal_keys::TOKEN_PREFIX)
}

fn hash(token: &str) -> String {
    HEXLOWER.encode(digest(&SHA256, token.as_bytes()).as_ref())
}

fn names(values: &Values) -> impl Iterator<Item = &str> {
    let settings = values.entity(&Entity::Settings).into_iter().flatten();
    settings.filter_map(|(name, _)| name.strip_prefix(internal_keys::TOKEN_PREFIX))
}

/// Returns a stored token, with those of its rights that its owner still has.
fn read<'a>(values: &'a Values, name: &str) -> Option<(Record, Vec<Grant<'a>>)> {
    let mut lines = values.get(&Entity::Settings, &setting(name))?.lines();
    let record: Record = serde_json::from_str(lines.next()?).ok()?;
    let grant = |line: &'a str| {
        let (right, noderange) = line.split_once('\t')?;
        let to = Grantee::User(format!("{TOKEN_USER_PREFIX}{name}"));
        Some(Grant { to, right: right.parse().ok()?, noderange: Some(noderange).filter(|range| *range != EVERYTHING) })
    };
    let mut grants: Vec<_> = lines.filter_map(grant).collect();
    if let Some(owner) = &record.limited_by {
        let held = Held::by(owner, values);
        grants.retain(|grant| held.covers(&grant.right, grant.noderange));
    }
    Some((record, grants))
}

impl Held<'_> {
    /// Returns whether a right is held for all nodes or for this very noderange, whichever nodes that will select.
    fn covers(&self, right: &Right, noderange: Option<&str>) -> bool {
        self.giving(right).any(|grant| grant.noderange.is_none() || grant.noderange == noderange)
    }
}

/// Returns the rights of a token.
pub(super) fn grants<'a>(values: &'a Values, name: &str) -> Vec<Grant<'a>> {
    read(values, name).map(|(_, grants)| grants).unwrap_or_default()
}

/// Returns the rights of all tokens.
pub(super) fn all_grants(values: &Values) -> impl Iterator<Item = Grant<'_>> {
    names(values).flat_map(|name| grants(values, name))
}

fn describe(name: &str, (record, grants): (Record, Vec<Grant<'_>>), now: WallTime) -> ApiToken {
    let right =
        |grant: &Grant<'_>| TokenRight { right: grant.right.clone(), noderange: grant.noderange.map(str::to_owned) };
    ApiToken {
        name: name.to_owned(),
        administrator: record.limited_by.is_none() && grants.iter().any(|grant| grant.right == Right::All),
        owner: record.owner,
        expires_ms: record.expires_ms,
        expired: record.expires_ms <= now.0,
        rights: grants.iter().map(right).collect(),
    }
}

/// Lists all tokens.
pub(crate) fn list(values: &Values, now: WallTime) -> Tokens {
    let tokens = names(values).filter_map(|name| Some(describe(name, read(values, name)?, now)));
    Tokens { tokens: tokens.collect(), ..Tokens::default() }
}

/// Returns the one token that a text is.
///
/// # Errors
/// [`ErrorCode::Unauthenticated`] if it is unknown, revoked or expired.
pub(crate) fn check(values: &Values, text: &TokenText, now: WallTime) -> Result<Tokens, Refusal> {
    let refuse = |message: String| {
        Refusal::new(ErrorCode::Unauthenticated, message, "create a new one on a member: collective token create")
    };
    let name = token_name(&text.0).unwrap_or_default();
    let stored = read(values, name).filter(|(record, _)| record.hash == hash(&text.0));
    let token = describe(name, stored.ok_or_else(|| refuse("the API token is unknown or revoked".to_owned()))?, now);
    if token.expired {
        return Err(refuse(format!("the API token {name} expired at {}", time_text(WallTime(token.expires_ms)))));
    }
    Ok(Tokens { tokens: vec![token], ..Tokens::default() })
}

impl Planner {
    /// Plans a new token.
    pub(crate) fn plan_token(
        &self,
        name: &str,
        rights: &[Right],
        nodes: Option<&str>,
        ttl_ms: u64,
    ) -> Result<PlannedWrite, Refusal> {
        self.check_new_token(name, ttl_ms)?;
        let is_read_only = rights.is_empty() && nodes.is_none();
        let range = if is_read_only { EVERYTHING } else { self.check_grant(rights, nodes)?.0 };
        let mut lines = String::new();
        for right in rights {
            for range in self.ranges_of_token(right, range)? {
                lines += &format!("\n{right}\t{range}");
            }
        }
        let entropy = self.extras.as_ref().map(|(_, entropy)| &entropy[..SECRET_BYTES]);
        let entropy = entropy.ok_or_else(|| {
            Refusal::new(ErrorCode::Internal, "cannot create a token: the random number generator failed", "")
        })?;
        let token = TokenText(format!("{TOKEN_PREFIX}{name}.{}", BASE64URL_NOPAD.encode(entropy)));
        let expires_ms = self.now.0 + ttl_ms;
        let owner = self.requester.as_ref().map_or_else(|| self.name.to_string(), |by| by.user.clone());
        let record = Record { hash: hash(&token.0), owner, limited_by: self.person().cloned(), expires_ms };
        let record = serde_json::to_string(&record).expect("strings and numbers can be serialized");
        let created = CreatedToken { schema: Default::default(), token, expires_ms, changed: true };
        Ok(PlannedWrite {
            puts: vec![Put::setting(setting(name), Some(record + &lines))],
            message: format!("token {name} created with {}", listed(rights)),
            output: Some(Box::new(Response::CreatedToken(created))),
            ..PlannedWrite::default()
        })
    }

    fn check_new_token(&self, name: &str, ttl_ms: u64) -> Result<(), Refusal> {
        if let Err(error) = GroupName::new(name) {
            return Err(Refusal::new(ErrorCode::BadData, format!("invalid token name: {}", error.rule), ""));
        }
        if !(1..=TTL_MS_MAX).contains(&ttl_ms) {
            return Err(Refusal::new(
                ErrorCode::Usage,
                "the lifetime of a token must be above zero, and at most five years",
                "use --expires 1y",
            ));
        }
        if self.person().is_some_and(|person| person.user.starts_with(TOKEN_USER_PREFIX)) {
            let message = "only an administrator's token with the right `all` may create tokens";
            return Err(Refusal::new(ErrorCode::Permission, message, "create it on a member"));
        }
        if read(&self.values, name).is_some() {
            let hint = format!("choose another name, or revoke the existing token: collective token revoke {name}");
            return Err(Refusal::new(ErrorCode::Exists, format!("token {name} already exists"), hint));
        }
        if names(&self.values).count() >= TOKENS_MAX {
            let message = format!("there are too many tokens: the limit is {TOKENS_MAX}");
            return Err(Refusal::new(ErrorCode::BadData, message, "revoke the expired ones: collective token list"));
        }
        Ok(())
    }

    /// Returns the noderanges for which the requester may give a token a right.
    fn ranges_of_token<'a>(&'a self, right: &Right, wanted: &'a str) -> Result<Vec<&'a str>, Refusal> {
        let Some(held) = self.person().map(|person| Held::by(person, &self.values)) else { return Ok(vec![wanted]) };
        if held.covers(right, Some(wanted)) {
            return Ok(vec![wanted]);
        }
        let own: Vec<_> = held.giving(right).filter_map(|grant| grant.noderange).collect();
        if wanted != EVERYTHING || own.is_empty() {
            return Err(held.refuse(right, "create this token", None));
        }
        Ok(own)
    }

    /// Plans the deletion of a token, by its owner or by a user with the right `all`.
    pub(crate) fn plan_token_revocation(&self, name: &str) -> Result<PlannedWrite, Refusal> {
        let Some((record, _)) = read(&self.values, name) else {
            // The text may be the token itself.
            let hint = "list the token names: collective token list";
            return Err(Refusal::new(ErrorCode::NotFound, "token not found", hint));
        };
        if let Some(person) = self.person().filter(|person| person.user != record.owner) {
            Held::by(person, &self.values).check_everywhere(&Right::All, "revoke the tokens of other users")?;
        }
        let puts = vec![Put::setting(setting(name), None)];
        let user = format!("{TOKEN_USER_PREFIX}{name}");
        let created =
            list(&self.values, self.now).tokens.into_iter().filter(|token| token.owner == user && !token.expired);
        let notes = created
            .map(|token| {
                format!(
                    "! {name} created a token that stays valid; to revoke it: collective token revoke {}",
                    token.name
                )
            })
            .collect();
        Ok(PlannedWrite { puts, notes, message: format!("token {name} revoked"), ..PlannedWrite::default() })
    }
}
