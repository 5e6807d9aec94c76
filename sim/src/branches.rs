//! Random requests that add, change and end sites (R20), for the simulator and the trial.
//!
//! There are two sites. Their members vary from one request to the next, and each owns every third round of commands.

use collective_api::{Request, call};
use collective_types::name::SiteName;

use crate::member::name;
use crate::mix::{Mix, Purpose};

const SITES: [&str; 2] = ["north", "south"];

/// Returns whether a site may own the nodes of a round of commands.
pub(crate) const fn may_own(round: u64) -> bool {
    round % 3 < SITES.len() as u64
}

/// Draws a request. `nodes` has a noderange for each site, and `rounds` are the rounds of commands that may follow.
pub(crate) fn draw(mix: Mix, members: usize, nodes: [&str; 2], rounds: impl Iterator<Item = u64>) -> Option<Request> {
    let which = mix.range(Purpose::Branch, 1, 0, 2) / 2;
    let site = SiteName::new(SITES[which as usize]).ok()?;
    if mix.chance(Purpose::Branch, 2, 300) {
        return Some(Request::EndSite(call::EndSite { site, is_gone: false, dry_run: false }));
    }
    // The first site has the last one to three members, and the second one has the first member.
    let size = (mix.range(Purpose::Branch, 3, 1, 3) as usize).min(members - 1);
    let members = if which == 0 { members - size..members } else { 0..1 };
    let mut nodes = vec![nodes[which as usize].to_owned()];
    let rounds = rounds.filter(|round| round % 3 == which);
    nodes.extend(rounds.flat_map(|round| ['a', 'b', 'c', 'd'].map(|letter| format!("c{round}{letter}"))));
    let members = members.map(name).collect::<Vec<_>>().join(",");
    if mix.chance(Purpose::Branch, 4, 300) {
        return Some(Request::ChangeSite(call::ChangeSite {
            site,
            members: Some(members),
            nodes: Some(nodes.join(",")),
            dry_run: false,
        }));
    }
    Some(Request::AddSite(call::AddSite { site, members, nodes: nodes.join(","), dry_run: false }))
}
