//! The stored list of recent revocations, which partitioned sites may not have received yet.

use collective_db::internal_keys::{REVOCATIONS, SITE_REVOCATION_PREFIX};
use collective_db::{Entity, Put, Values};
use collective_types::name::SiteName;
use collective_types::roster::Roster;

/// The maximum number of lines that are kept, and of characters in each.
const LINES_MAX: usize = 200;
const LINE_CHARS_MAX: usize = 200;

pub fn lines(values: &Values) -> impl DoubleEndedIterator<Item = (u64, &str)> {
    values.get(&Entity::Settings, REVOCATIONS).unwrap_or_default().lines().filter_map(|line| {
        let (number, description) = line.split_once(' ')?;
        Some((number.parse().ok()?, description))
    })
}

pub fn last_at(values: &Values, site: &SiteName) -> u64 {
    let stored = values.get(&Entity::Settings, &format!("{SITE_REVOCATION_PREFIX}{site}"));
    stored.and_then(|number| number.parse().ok()).unwrap_or_default()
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
