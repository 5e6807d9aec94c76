//! R20: the writes that only a partitioned site holds are lost if that site is ended by force.

use collective_types::quorum::majority;

use super::View;
use super::probes::reachable;
use crate::outcome::Outcome;

/// Records a write that a member has just acknowledged for a site, although it reaches no majority of the voters.
pub(crate) fn record(state: &mut impl View, member: usize, write: usize, outcome: &Outcome) {
    let Some(site) = state.site_members(&state.writes[write].node) else { return };
    let voters = state.voters();
    if *outcome != Outcome::Done {
        return;
    }
    if reachable(&*state, member, &voters) < majority(voters.len()) {
        state.site_writes.insert(write, site);
    } else {
        // The site has reconnected, so its earlier writes must survive its end.
        state.site_writes.retain(|_, members| *members != site);
    }
}

/// Exempts from the durability check the recorded writes of sites whose members have all been removed.
pub(super) fn write_off_lost(state: &mut impl View) {
    for (write, site) in std::mem::take(&mut state.site_writes) {
        if site.iter().all(|member| state.is_on_roster(*member) == Some(false)) {
            state.writes[write].is_written_off = true;
        }
    }
}
