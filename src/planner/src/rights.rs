//! Access control for users who are not administrators: how rights are stored, which nodes they cover, and the errors
//! when one is missing.
//!
//! Each right of a group or user is a setting, such as `!right/group:ops/switch`, with one noderange per line of its
//! value. `needs` authorizes requests, `review` authorizes the effect of writes, `read_filter` filters responses, and
//! `grants` modifies the rights.

pub mod address_changes;
mod address_owners;
pub mod effect;
pub mod grants;
mod hidden_overlays;
pub mod identities;
pub mod inherited_secrets;
pub mod kernel_arguments;
pub mod lost_leases;
pub mod names;
pub mod needs;
pub mod private_files;
pub mod read_filter;
pub mod review;
pub mod revocations;
pub mod secret_routes;
pub mod tokens;

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::fmt::Write as _;

use collective_api::{
    ErrorCode, GrantedRight, Grantee, Person, Refusal, Right, Rights, Standing, TOKEN_USER_PREFIX, call,
};
use collective_db::internal_keys::RIGHT_PREFIX;
use collective_db::{Entity, Values};
use collective_nodes::attributes::{self, EVERYTHING, NODERANGE, Source};
use collective_nodes::noderange;
use collective_types::name::NodeName;

use crate::lookups::snapshot::ReadSnapshot;
use crate::lookups::{fold, nodes_of, some_of};
use crate::requests::Query;

/// One right of a group or user, for one noderange.
#[derive(Clone, Debug)]
struct Grant<'a> {
    to: Grantee,
    right: Right,
    /// None for all nodes.
    noderange: Option<&'a str>,
}

/// Returns the name of the setting for a right. Bytes other than visible ASCII are percent-encoded.
fn setting(to: &Grantee, right: &Right) -> String {
    let mut name = RIGHT_PREFIX.to_owned();
    for byte in to.to_string().bytes() {
        match byte {
            b'!'..=b'~' if !b"%/".contains(&byte) => name.push(char::from(byte)),
            // Writing to a `String` cannot fail.
            _ => drop(write!(name, "%{byte:02X}")),
        }
    }
    format!("{name}/{right}")
}

/// Parses the name of a setting; `None` if it is not a right that this release knows.
fn read_setting(name: &str) -> Option<(Grantee, Right)> {
    let (to, right) = name.strip_prefix(RIGHT_PREFIX)?.split_once('/')?;
    let mut pieces = to.split('%');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    Some((String::from_utf8(bytes).ok()?.parse().ok()?, right.parse().ok()?))
}

/// Returns the settings of rights with their values. A revoked right has a blank value.
fn stored(values: &Values) -> impl Iterator<Item = (Grantee, Right, &str)> {
    let settings = values.entity(&Entity::Settings).into_iter().flatten();
    settings.filter_map(|(name, value)| read_setting(name).map(|(to, right)| (to, right, value)))
}

/// Returns all rights that are granted, ordered by grantee.
fn all_grants(values: &Values) -> Vec<Grant<'_>> {
    let mut grants = Vec::new();
    for (to, right, noderanges) in stored(values) {
        for noderange in noderanges.lines().map(|line| Some(line).filter(|line| *line != EVERYTHING)) {
            grants.push(Grant { to: to.clone(), right: right.clone(), noderange });
        }
    }
    grants.sort_by(|a, b| (&a.to, &a.right).cmp(&(&b.to, &b.right)));
    grants
}

/// Returns the nodes that the noderange of a right selects.
///
/// Unknown names are ignored unless they are excluded, because an excluded node or group may have been renamed.
fn covered(source: &impl Source, text: &str) -> Result<BTreeSet<NodeName>, String> {
    let parsed = noderange::parse(text).map_err(|error| error.problem.to_string())?;
    let found = noderange::expand_lenient(&parsed, &attributes::Nodes::new(source));
    let found = found.map_err(|error| error.problem.to_string())?;
    let is_doubtful = found.names.is_empty() || parsed.excludes_any(&found.unknown);
    if is_doubtful && !found.unknown.is_empty() {
        return Err(format!("{} no longer exists", noderange::fold(found.unknown.iter().map(String::as_str))));
    }
    Ok(found.names.iter().filter_map(|name| NodeName::new(name).ok()).collect())
}

/// The rights of one person.
pub struct Held<'a> {
    person: &'a Person,
    grants: Vec<Grant<'a>>,
}

impl<'a> Held<'a> {
    pub fn by(person: &'a Person, values: &'a Values) -> Self {
        let grants = tokens::grants(values, &person.user)
            .unwrap_or_else(|| all_grants(values).into_iter().filter(|grant| grant.to.means(person)).collect());
        Self { person, grants }
    }

    /// Returns the grants that give a right.
    fn giving(&self, right: &Right) -> impl Iterator<Item = &Grant<'a>> {
        self.grants.iter().filter(|grant| grant.right.includes(right))
    }

    fn has_everywhere(&self, right: &Right) -> bool {
        self.giving(right).any(|grant| grant.noderange.is_none())
    }

    /// Returns the nodes for which the person has a right.
    fn nodes(&self, source: &impl Source, right: &Right) -> BTreeSet<NodeName> {
        if self.has_everywhere(right) {
            return source.nodes().cloned().collect();
        }
        self.giving(right).filter_map(|grant| covered(source, grant.noderange?).ok()).flatten().collect()
    }

    /// Returns whether a right is granted for a node by its name, or by the name of a group that it lists. Unlike
    /// [`Self::nodes`], this does not scan all nodes.
    fn names_directly(&self, source: &impl Source, right: &Right, node: &NodeName) -> bool {
        let is_node = |name: &str| NodeName::new(name).is_ok_and(|node| source.node_exists(&node));
        let mut groups = attributes::groups_of(source, node);
        groups.retain(|group| source.group_attribute(group, NODERANGE).is_none() && !is_node(group.as_str()));
        let mut ranges = self.giving(right).filter_map(|grant| grant.noderange);
        source.node_exists(node)
            && ranges.any(|range| range == node.as_str() || groups.iter().any(|group| group.as_str() == range))
    }

    /// Checks a right for any node. `what` completes "may not ...".
    fn check_somewhere(&self, right: &Right, what: &str) -> Result<(), Refusal> {
        if self.giving(right).next().is_some() { Ok(()) } else { Err(self.refuse(right, what, None)) }
    }

    /// Checks a right for all nodes.
    pub fn check_everywhere(&self, right: &Right, what: &str) -> Result<(), Refusal> {
        if self.has_everywhere(right) { Ok(()) } else { Err(self.refuse(right, what, None)) }
    }

    /// Checks a right for the nodes of a noderange. Their names follow `what`.
    fn check_range(&self, source: &impl Source, right: &Right, what: &str, range: &str) -> Result<(), Refusal> {
        if self.has_everywhere(right) {
            return Ok(());
        }
        // It is no longer known whether the rights covered a removed node.
        let nodes = nodes_of(source, range).map_err(|refusal| match refusal.code {
            ErrorCode::NotFound if *right == Right::Look => {
                Refusal { hint: format!("{}; removed nodes require `look` for all nodes", refusal.hint), ..refusal }
            }
            _ => refusal,
        })?;
        self.check_nodes(source, right, what, &nodes)?;
        self.check_somewhere(right, &format!("{what} any node"))
    }

    /// Checks a right for each of these nodes.
    fn check_nodes<'n>(
        &self,
        source: &impl Source,
        right: &Right,
        what: &str,
        nodes: impl IntoIterator<Item = &'n NodeName>,
    ) -> Result<(), Refusal> {
        if self.has_everywhere(right) {
            return Ok(());
        }
        let allowed = LazyCell::new(|| self.nodes(source, right));
        let is_allowed = |node: &NodeName| self.names_directly(source, right, node) || allowed.contains(node);
        let others: Vec<_> = nodes.into_iter().filter(|node| !is_allowed(node)).cloned().collect();
        if others.is_empty() {
            return Ok(());
        }
        let problem = self.giving(right).find_map(|grant| covered(source, grant.noderange?).err());
        let refusal = self.refuse(right, &format!("{what} {}", some_of(&others)), problem);
        let range = Some(fold(&others)).filter(|range| range.len() <= 100).unwrap_or_else(|| "NODERANGE".to_owned());
        let nodes = if right.takes_nodes() { format!(" --nodes '{range}'") } else { String::new() };
        Err(Refusal { hint: refusal.hint + &nodes, ..refusal })
    }

    /// Creates the refusal that says which right is missing, and what the person has instead.
    fn refuse(&self, right: &Right, what: &str, problem: Option<String>) -> Refusal {
        let user = &self.person.user;
        let ranges: BTreeSet<_> = self.giving(right).filter_map(|grant| grant.noderange).collect();
        let others: BTreeSet<_> = self.grants.iter().map(|grant| &grant.right).collect();
        let why = if !ranges.is_empty() {
            let problem = problem.map(|problem| format!(", and {problem}")).unwrap_or_default();
            let ranges = Vec::from_iter(ranges).join(" and ");
            if *right == Right::Look {
                format!("the rights of {user} are only for {ranges}{problem}")
            } else {
                format!("{user} has `{right}` only for {ranges}{problem}")
            }
        } else if others.is_empty() {
            format!("this requires the right `{right}`, but this user has no rights")
        } else {
            let others: Vec<_> = others.iter().map(|right| format!("`{right}`")).collect();
            format!("this requires the right `{right}`, but {user} only has {}", others.join(", "))
        };
        let is_token = user.starts_with(TOKEN_USER_PREFIX);
        let hint = if is_token {
            format!("use another token; on a member: collective token create NAME {right}")
        } else {
            format!("an administrator can grant it: collective rights grant user:{user} {right}")
        };
        Refusal {
            other_host: is_token,
            ..Refusal::new(ErrorCode::Permission, format!("{user} may not {what}: {why}"), hint)
        }
    }
}

/// Lists the rights of all, or those of a person. If a right is named, it lists the grants that give it.
///
/// # Errors
/// The refusal that the person would get without this right for these nodes.
pub(crate) fn report(
    values: &Values,
    person: Option<&Person>,
    right: Option<&Right>,
    nodes: Option<&str>,
) -> Result<Rights, Refusal> {
    let token = person.and_then(|person| tokens::named(values, person));
    let person = token.as_ref().or(person);
    let mut grants = person.map_or_else(|| all_grants(values), |person| Held::by(person, values).grants);
    grants.retain(|grant| right.is_none_or(|right| grant.right.includes(right)));
    if let Some(person) = person {
        let held = Held::by(person, values);
        match (right, nodes) {
            (Some(right), Some(nodes)) => {
                nodes_of(values, nodes)?;
                held.check_range(values, right, "do that to", nodes)?;
            }
            (Some(right), None) => held.check_somewhere(right, "do that")?,
            (None, _) => {}
        }
    }
    let all = values.nodes().count();
    let listed = |Grant { to, right, noderange }: Grant<'_>| {
        let nodes = noderange.map_or(Ok(all), |text| covered(values, text).map(|nodes| nodes.len()));
        let noderange = noderange.map(str::to_owned);
        GrantedRight { to, right, noderange, nodes: nodes.clone().unwrap_or_default(), problem: nodes.err() }
    };
    Ok(Rights { rights: grants.into_iter().map(listed).collect(), nodes: all, ..Rights::default() })
}

impl Query for call::Rights {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let found = report(&snapshot.values, self.person.as_ref(), self.right.as_ref(), self.nodes.as_deref())?;
        Ok(Rights { stale: snapshot.standing != Standing::Seated, ..found })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_of_a_group_fits_into_a_setting() {
        for name in ["ops", "domain users", "AD\\ops/50%", "K\u{f6}ln"] {
            let (to, right) = (Grantee::Group(name.to_owned()), Right::Run("fans".to_owned()));
            let setting = setting(&to, &right);
            assert!(setting.bytes().all(|byte| byte.is_ascii_graphic()), "{setting}");
            assert_eq!(read_setting(&setting), Some((to, right)));
        }
        assert_eq!(read_setting("!right/group:ops/fly"), None);
    }
}
