//! Tracks which revocations have not reached a site (R20).
//!
//! A revocation adds a numbered line to one setting, in the same change. A member of each site notes the last number
//! that it has in another one. So each setting has one side as its only writer.

use collective_db::internal_keys::SITE_REVOCATION_PREFIX;
use collective_db::{Put, Values};
use collective_planner::rights::revocations::{last_at, lines};
use collective_types::name::SiteName;

use crate::context::Context;
use crate::data::Data;

/// Returns the revocations that a site is not known to have, the oldest first.
pub(crate) fn pending_revocations(values: &Values, site: &SiteName) -> Vec<String> {
    let arrived = last_at(values, site);
    lines(values).filter(|(number, _)| *number > arrived).map(|(_, description)| description.to_owned()).collect()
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
