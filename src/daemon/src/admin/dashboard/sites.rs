//! The dashboard's view of sites. Across a partition, a member cannot tell whether the others are down.

use collective_api::{Check, Health, MemberStatus, SiteState, SiteStatus, Status};
use maud::{Html, html};

use super::text::{self, Tone, number};

/// How many sites the table lists. Those with a problem come first.
const TABLE_MAX: usize = 12;

/// Returns whether a member does not respond because a site is partitioned, as far as this member can tell.
pub(super) fn is_behind_partition(status: &Status, member: &MemberStatus) -> bool {
    if !matches!(member.state.as_str(), "down" | "suspect") {
        return false;
    }
    if let Some(own) = status.partitioned_site() {
        return !own.members.contains(&member.name);
    }
    // `waiting` is set only for this member's own site, for which `Unreachable` means that it has lost its quorum.
    let is_cut_off = |site: &&SiteStatus| site.state == SiteState::Unreachable && site.waiting.is_none();
    status.quorum.quorate && status.sites.iter().filter(is_cut_off).any(|site| site.members.contains(&member.name))
}

/// Returns whether a health check only repeats the alert about a partition.
pub(super) fn explains(status: &Status, check: &Health) -> bool {
    match check.check() {
        Some(Check::NoQuorum) => status.partitioned_site().is_some(),
        Some(Check::MemberDown) => {
            let down = status.members.iter().find(|member| check.member.as_ref() == Some(&member.name));
            down.is_some_and(|member| is_behind_partition(status, member))
        }
        _ => false,
    }
}

pub(super) fn table(sites: &[SiteStatus]) -> Html {
    let mut sites = Vec::from_iter(sites);
    sites.sort_by_key(|site| site.state == SiteState::Connected);
    html! {
        table .sites {
            tr { th { "Site" } th { "State" } th .number { "Nodes" } }
            @for site in sites.iter().take(TABLE_MAX) {
                @let tone = if site.state == SiteState::Connected { Tone::Good } else { Tone::Warning };
                tr {
                    th .name title=(site.name) {
                        (site.name) small { (text::names(site.members.iter().map(|member| member.as_str()))) }
                    }
                    td .state.(tone.class()) { (site.summary()) }
                    td .number { (number(site.defined)) }
                }
            }
        }
        @if sites.len() > TABLE_MAX {
            p .note { (sites.len() - TABLE_MAX) " more sites: " code { "collective site list" } }
        }
    }
}
