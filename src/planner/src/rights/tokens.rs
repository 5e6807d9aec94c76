//! API tokens: how they are stored, created, checked and revoked, and which rights they have.
//!
//! A token is a setting with one line of JSON, followed by a line `RIGHT<tab>NODERANGE` for each right. Its secret has
//! 256 random bits, so a plain SHA-256 hash protects it.
//!
//! Reservations, jobs and child tokens belong to the user name of a token. A token that reuses a name gets a random ID
//! as part of its user name, so it inherits none of them.

mod owners;

use std::str::Lines;

use aws_lc_rs::digest::{SHA256, digest};
use collective_api::{
    ApiToken, CreatedToken, ErrorCode, Grantee, Note, Person, Refusal, Response, Right, TOKEN_ID_SEPARATOR,
    TOKEN_PREFIX, TOKEN_USER_PREFIX, TokenRight, TokenText, Tokens, call, internal, token_name,
};
use collective_db::{Entity, Put, ReservationRecord, Values, internal_keys};
use collective_nodes::attributes::EVERYTHING;
use collective_types::name::GroupName;
use collective_types::person::owner_of;
use collective_types::time::{WallTime, time_text};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use serde::{Deserialize, Serialize};

use self::owners::OwnerChanges;
use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::ReadSnapshot;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Query, Write};
use crate::rights::grants::listed;
use crate::rights::{Grant, Held};

/// The maximum number of valid tokens of one user, and of one administrator.
const USER_TOKENS_MAX: usize = 100;
const ADMINISTRATOR_TOKENS_MAX: usize = 1_000;
/// The maximum lifetime of a token: five years of 365.25 days.
const TTL_MS_MAX: u64 = 5 * 31_557_600_000;
const SECRET_BYTES: usize = 32;
/// The owner of a token that follows no account.
pub const NO_OWNER: &str = "root";

/// The first line of a stored token.
#[derive(Serialize, Deserialize)]
struct Record {
    hash: String,
    owner: String,
    /// The owner with their groups at the time; none for an administrator.
    limited_by: Option<Person>,
    expires_ms: u64,
    /// Distinguishes the token from earlier tokens of the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<String>,
}

impl Record {
    /// Returns the user name under which the token acts.
    fn user(&self, name: &str) -> String {
        let id = self.id.as_ref().map(|id| format!("{TOKEN_ID_SEPARATOR}{id}")).unwrap_or_default();
        format!("{TOKEN_USER_PREFIX}{name}{id}")
    }
}

fn setting(name: &str) -> String {
    format!("{}{name}", internal_keys::TOKEN_PREFIX)
}

/// Returns the puts that delete a token.
fn deletion(values: &Values, name: &str) -> Vec<Put> {
    let mut puts = vec![Put::setting(setting(name), None)];
    puts.extend(OwnerChanges::default().put(values, name));
    puts
}

fn hash(token: &str) -> String {
    HEXLOWER.encode(digest(&SHA256, token.as_bytes()).as_ref())
}

fn names(values: &Values) -> impl Iterator<Item = &str> {
    let settings = values.entity(&Entity::Settings).into_iter().flatten();
    settings.filter_map(|(name, _)| name.strip_prefix(internal_keys::TOKEN_PREFIX))
}

/// Returns the record of a stored token, and the lines with its rights.
fn record<'a>(values: &'a Values, name: &str) -> Option<(Record, Lines<'a>)> {
    let mut lines = values.get(&Entity::Settings, &setting(name))?.lines();
    Some((serde_json::from_str(lines.next()?).ok()?, lines))
}

fn records(values: &Values) -> impl Iterator<Item = (&str, Record)> {
    names(values).filter_map(|name| Some((name, record(values, name)?.0)))
}

/// Returns a stored token, with those of its rights that its owner still has.
fn read<'a>(values: &'a Values, name: &str) -> Option<(Record, Vec<Grant<'a>>)> {
    let (record, lines) = record(values, name)?;
    let grant = |line: &'a str| {
        let (right, noderange) = line.split_once('\t')?;
        let to = Grantee::User(record.user(name));
        Some(Grant { to, right: right.parse().ok()?, noderange: Some(noderange).filter(|range| *range != EVERYTHING) })
    };
    let mut grants: Vec<_> = lines.filter_map(grant).collect();
    let changes = OwnerChanges::of(values, name, &record);
    if changes.has_ended(&record) {
        grants.clear();
    } else if let Some(owner) = &record.limited_by {
        let owner = changes.applied_to(owner);
        let held = Held::by(&owner, values);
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

/// Returns the rights of the token that acts under a user name; `None` if that is not the name of a token.
pub(super) fn grants<'a>(values: &'a Values, user: &str) -> Option<Vec<Grant<'a>>> {
    let name = user.strip_prefix(TOKEN_USER_PREFIX)?.split(TOKEN_ID_SEPARATOR).next()?;
    let token = read(values, name).filter(|(record, _)| record.user(name) == user);
    Some(token.map(|(_, grants)| grants).unwrap_or_default())
}

/// Returns the token that a user means by `token/NAME`, with its full user name.
pub(super) fn named(values: &Values, person: &Person) -> Option<Person> {
    let name = person.user.strip_prefix(TOKEN_USER_PREFIX)?;
    Some(Person { user: record(values, name)?.0.user(name), ..Person::default() })
}

/// Returns whether the token that acts under a user name exists, has not expired, and still has its owner.
pub(crate) fn is_valid(values: &Values, user: &str, now: WallTime) -> bool {
    records(values).any(|(name, record)| {
        record.user(name) == user
            && record.expires_ms > now.0
            && !OwnerChanges::of(values, name, &record).has_ended(&record)
    })
}

/// Returns the user who has created a token, directly or through other tokens. None if `user` is no token, or an
/// administrator has created it, for each of those may serve another tenant.
pub(crate) fn creator_of(values: &Values, user: &str) -> Option<String> {
    let mut creator = None;
    // A token is younger than its creator, so no chain is longer than the list of tokens.
    for _ in names(values) {
        let user = creator.as_deref().unwrap_or(user);
        let name = user.strip_prefix(TOKEN_USER_PREFIX).and_then(|rest| rest.split(TOKEN_ID_SEPARATOR).next());
        let Some(owner) = name.and_then(|name| record(values, name)?.0.limited_by) else { break };
        creator = Some(owner.user);
    }
    creator
}

/// Returns the rights of all tokens.
pub(super) fn all_grants(values: &Values) -> impl Iterator<Item = Grant<'_>> {
    names(values).filter_map(|name| read(values, name)).flat_map(|(_, grants)| grants)
}

fn describe(name: &str, (record, grants): (Record, Vec<Grant<'_>>), now: WallTime) -> ApiToken {
    let right =
        |grant: &Grant<'_>| TokenRight { right: grant.right.clone(), noderange: grant.noderange.map(str::to_owned) };
    ApiToken {
        name: name.to_owned(),
        administrator: record.limited_by.is_none() && grants.iter().any(|grant| grant.right == Right::All),
        // A token outlives the token that has created it.
        owner: if record.owner.starts_with(TOKEN_USER_PREFIX) { NO_OWNER.to_owned() } else { record.owner },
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

/// When a token was created and when it expires, in milliseconds since 1970.
pub struct Lifetime {
    pub created_ms: u64,
    pub expires_ms: u64,
}

/// Returns the lifetimes of all tokens.
pub fn lifetimes(values: &Values) -> Vec<Lifetime> {
    let lifetime = |name| {
        let setting = setting(name);
        let record: Record = serde_json::from_str(values.get(&Entity::Settings, &setting)?.lines().next()?).ok()?;
        let (_, created) = values.author(&Entity::Settings, &setting)?;
        Some(Lifetime { created_ms: created.0, expires_ms: record.expires_ms })
    };
    names(values).filter_map(lifetime).collect()
}

/// Authenticates the text of a token, and returns that token.
///
/// # Errors
/// [`ErrorCode::Unauthenticated`] if it is unknown, revoked or expired, or its owner is gone.
pub(crate) fn check(values: &Values, text: &TokenText, now: WallTime) -> Result<Tokens, Refusal> {
    let refuse = |message: String| {
        Refusal::new(
            ErrorCode::Unauthenticated,
            message,
            "create a new one on a member: collective token create NAME RIGHT",
        )
        .for_other_host()
    };
    let name =
        token_name(&text.0).ok_or_else(|| refuse(format!("not an API token, which begins with {TOKEN_PREFIX:?}")))?;
    let stored = read(values, name).filter(|(record, _)| record.hash == hash(&text.0));
    let (record, grants) = stored.ok_or_else(|| refuse("the API token is unknown or revoked".to_owned()))?;
    if OwnerChanges::of(values, name, &record).has_ended(&record) {
        let loss = if record.limited_by.is_some() { "has no account" } else { "is no administrator" };
        return Err(refuse(format!("the API token {name} has ended, because {} {loss} any more", record.owner)));
    }

    let token = describe(name, (record, grants), now);
    if token.expired {
        return Err(refuse(format!("the API token {name} expired at {}", time_text(WallTime(token.expires_ms)))));
    }
    Ok(Tokens { tokens: vec![token], ..Tokens::default() })
}

impl Query for call::Tokens {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(list(&snapshot.values, snapshot.time))
    }
}

impl Query for internal::CheckToken {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        check(&snapshot.values, &self.0, snapshot.time)
    }
}

impl Audit for call::CreateToken {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.name).arguments(&self.rights).option("--nodes", self.nodes.as_ref())
    }
}

impl Write for call::CreateToken {
    /// Plans a new token.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { ref name, ref rights, ttl_ms, .. } = *self;
        let nodes = self.nodes.as_deref();

        planner.check_new_token(name, ttl_ms)?;
        let is_read_only = rights.is_empty() && nodes.is_none();
        let range = if is_read_only { EVERYTHING } else { planner.check_grant(rights, nodes)?.0 };
        let mut lines = String::new();
        for right in rights {
            for range in planner.ranges_of_token(right, range)? {
                lines += &format!("\n{right}\t{range}");
            }
        }
        let (secret, id) = planner.entropy()?.split_at(SECRET_BYTES);
        let id = planner.was_token_name(name).then(|| HEXLOWER.encode(id));
        let id_prefix = id.as_ref().map(|id| format!("{id}{TOKEN_ID_SEPARATOR}")).unwrap_or_default();
        let token = TokenText(format!("{TOKEN_PREFIX}{name}.{id_prefix}{}", BASE64URL_NOPAD.encode(secret)));
        let expires_ms = planner.now.0 + ttl_ms;
        let owner = match &planner.requester {
            // Root stays an administrator, whatever becomes of the user who ran `sudo`.
            Some(by) if by.is_only_root && by.limited.is_none() => NO_OWNER.to_owned(),
            Some(by) => by.user.clone(),
            None => planner.name.to_string(),
        };
        let mut puts = planner.make_room_for_token(&owner)?;
        let record = Record { hash: hash(&token.0), owner, limited_by: planner.person().cloned(), expires_ms, id };
        let record = serde_json::to_string(&record).expect("strings and numbers can be serialized");
        let created = CreatedToken { schema: Default::default(), token, expires_ms, changed: true };
        puts.push(Put::setting(setting(name), Some(record + &lines)));
        Ok(PlannedWrite {
            puts,
            message: format!("token {name} created with {}", listed(rights)),
            output: Some(Box::new(Response::CreatedToken(created))),
            ..PlannedWrite::default()
        })
    }
}

impl Planner {
    fn check_new_token(&self, name: &str, ttl_ms: u64) -> Result<(), Refusal> {
        if let Err(error) = GroupName::new(name) {
            let hint = "the name comes before the rights: collective token create NAME RIGHT...";
            return Err(Refusal::new(ErrorCode::BadData, format!("invalid token name: {}", error.rule), hint));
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
        if record(&self.values, name).is_some_and(|(record, _)| record.expires_ms > self.now.0) {
            let hint = format!("choose another name, or revoke the existing token: collective token revoke {name}");
            return Err(Refusal::new(ErrorCode::Exists, format!("token {name} already exists"), hint));
        }
        Ok(())
    }

    /// Returns whether an earlier token had this name.
    fn was_token_name(&self, name: &str) -> bool {
        let user = format!("{TOKEN_USER_PREFIX}{name}");
        let has_reserved =
            |node| ReservationRecord::all_of(&self.values, node).iter().any(|it| owner_of(&it.by) == user);
        // A revocation in document format 1 has left no trace but what the token owned.
        self.values.had_setting(&setting(name))
            || records(&self.values).any(|(_, record)| record.owner == user)
            || self.values.nodes().any(has_reserved)
    }

    /// Checks the quota of an owner. Returns the puts that delete their expired tokens, if those fill it.
    fn make_room_for_token(&self, owner: &str) -> Result<Vec<Put>, Refusal> {
        let quota = if self.person().is_some() { USER_TOKENS_MAX } else { ADMINISTRATOR_TOKENS_MAX };
        let own = records(&self.values).filter(|(_, record)| record.owner == owner);
        let (valid, expired): (Vec<_>, Vec<_>) = own.partition(|(_, record)| record.expires_ms > self.now.0);
        if valid.len() >= quota {
            let message = format!("{owner} has too many valid tokens: the limit is {quota}");
            return Err(Refusal::new(ErrorCode::BadData, message, "revoke unused ones; see: collective token list"));
        }
        if valid.len() + expired.len() < quota {
            return Ok(Vec::new());
        }
        Ok(expired.iter().flat_map(|(name, _)| deletion(&self.values, name)).collect())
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
}

impl Audit for call::RevokeToken {
    fn audit_target(&self) -> AuditTarget {
        // A user may paste the whole token in place of its name.
        AuditTarget::new(token_name(&self.name).unwrap_or(&self.name))
    }
}

impl Write for call::RevokeToken {
    /// Plans the deletion of a token, by its owner or by a user with the right `all`.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let name = &self.name;
        let Some((record, _)) = record(&planner.values, name) else {
            // The text may be the token itself.
            let hint = "list the token names: collective token list";
            return Err(Refusal::new(ErrorCode::NotFound, "token not found", hint));
        };
        if let Some(person) = planner.person().filter(|person| person.user != record.owner) {
            Held::by(person, &planner.values).check_everywhere(&Right::All, "revoke the tokens of other users")?;
        }
        let puts = deletion(&planner.values, name);
        let user = record.user(name);
        let children =
            records(&planner.values).filter(|(_, child)| child.owner == user && child.expires_ms > planner.now.0);
        let note = |(child, _)| {
            Note::caution(format!("{name} created a token that stays valid; to revoke it"))
                .with_command(format!("collective token revoke {child}"))
        };
        let notes = children.map(note).collect();
        Ok(PlannedWrite { puts, notes, message: format!("token {name} revoked"), ..PlannedWrite::default() })
    }
}
