//! Tracks which revocations have not reached a site (R20).
//!
//! A revocation adds a numbered line to one setting, in the same change. A member of each site notes the last number
//! that it has in another one. So each setting has one side as its only writer.

use collective_db::internal_keys::{REVOCATIONS, SITE_REVOCATION_PREFIX};
use collective_db::{Entity, Put, Values};
use collective_types::name::SiteName;
use collective_types::roster::Roster;

use crate::context::Context;
use crate::data::Data;

/// The maximum number of lines that are kept, and of characters in each.
const LINES_MAX: usize = 200;
const LINE_CHARS_MAX: usize = 200;

fn lines(values: &Values) -> impl DoubleEndedIterator<Item = (u64, &str)> {
    values.get(&Entity::Settings, REVOCATIONS).unwrap_or_default().lines().filter_map(|line| {
        let (number, description) = line.split_once(' ')?;
        Some((number.parse().ok()?, description))
    })
}

fn last_at(values: &Values, site: &SiteName) -> u64 {
    let stored = values.get(&Entity::Settings, &format!("{SITE_REVOCATION_PREFIX}{site}"));
    stored.and_then(|number| number.parse().ok()).unwrap_or_default()
}

/// Returns the revocations that a site is not known to have, the oldest first.
pub(crate) fn pending_revocations(values: &Values, site: &SiteName) -> Vec<String> {
    let arrived = last_at(values, site);
    lines(values).filter(|(number, _)| *number > arrived).map(|(_, description)| description.to_owned()).collect()
}

/// Returns the put that adds a revocation, and forgets those that all sites have.
pub(crate) fn put_revocation(values: &Values, roster: &Roster, description: &str) -> Put {
    let everywhere = roster.sites().iter().map(|site| last_at(values, &site.name)).min().unwrap_or_default();
    let last = lines(values).next_back().map_or(0, |(number, _)| number);
    let description: String = description.chars().filter(|letter| *letter != '\n').take(LINE_CHARS_MAX).collect();
    let mut kept: Vec<_> = lines(values).filter(|(number, _)| *number > everywhere).collect();
    kept.push((last + 1, &description));
    let kept = kept[kept.len().saturating_sub(LINES_MAX)..].iter().map(|(number, text)| format!("{number} {text}\n"));
    Put::setting(REVOCATIONS, Some(kept.collect()))
}

impl Data {
    /// Notes in the database which revocations this member's site has.
    pub(crate) fn acknowledge_revocations(&mut self, cx: &mut Context) {
        let Some(site) = cx.site().map(|site| site.name.clone()) else { return };
        let values = self.documents.values();
        let last = lines(values).next_back().map_or(0, |(number, _)| number);
        // The write of this member is not visible until it is durable.
        if last > last_at(values, &site).max(self.acknowledged_revocation) {
            self.acknowledged_revocation = last;
            let put = Put::setting(format!("{SITE_REVOCATION_PREFIX}{site}"), Some(last.to_string()));
            self.write_in_background(cx, vec![put]);
        }
    }
}
