//! Decides which members a new server may replace, and what it inherits: the role, the site, and settings such as a
//! drain.

use collective_api::{ErrorCode, Refusal};
use collective_db::internal_keys::{DRAIN_PREFIX, ORDERED_VOTER_PREFIX, REPLACES_PREFIX};
use collective_db::{Entity, Put, Values};
use collective_planner::placement::voters::VoterSettings;
use collective_types::identity::{InviteId, MemberId};
use collective_types::roster::{Member, Role, Site};

use crate::context::Context;
use crate::leases::Leases;
use crate::peers::Peers;

/// For how many leases a reachable member must lack quorum before it can be replaced. A start takes less.
const WITHOUT_QUORUM_LEASES: u32 = 3;
/// The settings of a member that are decisions of an administrator, and not properties of its server.
const INHERITED: [&str; 2] = [DRAIN_PREFIX, ORDERED_VOTER_PREFIX];

/// Returns whether a member may be replaced: it is unreachable, has an old disk, or has lacked quorum for a while.
pub(super) fn is_replaceable(cx: &Context, peers: &Peers, leases: &Leases, id: MemberId) -> bool {
    let patience = cx.roster.longest_timing().lease() * WITHOUT_QUORUM_LEASES;
    let is_stranded = peers.isolated_for(cx, id).is_some_and(|time| time >= patience);
    id != cx.me && (is_stranded || !leases.keeps_its_place(cx, peers, id))
}

/// Returns what the site of a replaceable member is until the replacement has joined; none if it is in no site.
///
/// # Errors
/// A refusal if the site has no quorum without it. The members of a site change only through a joint phase (R20).
pub(super) fn site_without(
    cx: &Context,
    peers: &Peers,
    leases: &Leases,
    lost: MemberId,
) -> Result<Option<Site>, Refusal> {
    let Some(site) = cx.roster.sites().of_member(lost) else { return Ok(None) };
    let mut rest = site.clone();
    rest.members.remove(&lost);
    let unreachable = leases.unreachable(cx, peers, site).or_else(|| leases.unreachable(cx, peers, &rest));
    let (member, name) = (cx.name_of(lost), &site.name);
    match unreachable {
        None if !rest.members.is_empty() => Ok(Some(rest)),
        // Another member may have the link that this one lacks.
        Some(unreachable) if unreachable.is_alive && !rest.members.is_empty() => Err(unreachable.refusal(None)),
        _ => Err(Refusal::new(
            ErrorCode::NeedsForce,
            format!("{member} cannot be replaced while its site {name} has no quorum"),
            format!("if the site's members are permanently lost and powered off: collective site end {name} --is-gone"),
        )),
    }
}

/// Returns the role of a replacement member. `Voter` is the default of an invitation, so it does not count as an
/// explicit choice.
pub(super) fn role(values: &Values, replaced: &Member, invited_as: Role) -> Role {
    // A member on standby is a voter for which there is no vote at the moment.
    let is_standby = replaced.role == Role::Nonvoting && VoterSettings(values).is_standby(replaced.id);
    if invited_as == Role::Voter && !is_standby { replaced.role } else { invited_as }
}

/// Returns the put that records which member an invitation replaces, or that deletes the record.
///
/// A voter is removed before its replacement is added, so a join that is repeated may not find it on the roster.
pub(super) fn record(invite: InviteId, replaced: Option<MemberId>) -> Put {
    Put::setting(format!("{REPLACES_PREFIX}{invite}"), replaced.map(|id| id.to_string()))
}

/// Returns the member that an invitation was created to replace.
pub(super) fn recorded(values: &Values, invite: InviteId) -> Option<MemberId> {
    values.get(&Entity::Settings, &format!("{REPLACES_PREFIX}{invite}"))?.parse().ok()
}

/// Returns the puts that give a new member the settings of the one that it replaces.
pub(super) fn inherited_settings(values: &Values, replaced: MemberId, successor: MemberId) -> Vec<Put> {
    let mut puts = Vec::new();
    for prefix in INHERITED {
        if let Some(value) = values.get(&Entity::Settings, &format!("{prefix}{replaced}")) {
            puts.push(Put::setting(format!("{prefix}{successor}"), Some(value.to_owned())));
        }
    }
    puts
}
