//! The health check for members that lack a part of the local setup that the others have, such as a replacement whose
//! boot service was never enabled.

use std::collections::BTreeMap;

use collective_api::{Check, Health};
use collective_types::identity::MemberId;

use super::tolerance::folded;
use crate::view::CoreView;

/// One item of the local setup.
struct Item {
    /// Its name in gossip and in `setup_ignore`.
    name: &'static str,
    /// The description of the missing item.
    lack: &'static str,
    /// The remedy for a member that lacks it.
    remedy: &'static str,
}

const ITEMS: [Item; 4] = [
    Item { name: "boot", lack: "no running boot service", remedy: "run `collective os enable NETWORK`" },
    Item { name: "http", lack: "no listener for the dashboard and metrics", remedy: "set `http` in collective.toml" },
    Item { name: "https", lack: "no listener for the HTTPS API", remedy: "set `https` in collective.toml" },
    Item {
        name: "vip",
        lack: "no permission to hold a virtual IP",
        remedy: "install the systemd drop-in address.conf for CAP_NET_ADMIN",
    },
];

impl CoreView<'_> {
    /// Returns a health check for each item that live members lack.
    pub(super) fn differing_setup(&self) -> Vec<Health> {
        // Members stand in for each other only within a site, or outside of all sites. A witness stands in for none.
        let mut groups: BTreeMap<_, Vec<MemberId>> = BTreeMap::new();
        for member in self.cx.roster.members().filter(|member| member.role.manages()) {
            let site = self.cx.roster.sites().of_member(member.id).map(|site| &site.name);
            groups.entry(site).or_default().push(member.id);
        }
        let mut health = Vec::new();
        for item in &ITEMS {
            let all = groups.values().flat_map(|group| lacking(group, |id| self.has_item(id, item)));
            let names = self.names_of(all.filter(|id| self.is_live(*id)));
            if names.is_empty() {
                continue;
            }
            let has = if names.len() == 1 { "has" } else { "have" };
            let names = folded(&names);
            let message = format!("{names} {has} {}, unlike most members that can take over", item.lack);
            let hint = format!(
                "On {names}, {}; if the difference is intended, configure `setup_ignore = [\"{}\"]` there",
                item.remedy, item.name
            );
            health.push(Check::SetupDiffers.finding(message, hint));
        }
        health
    }

    /// Returns whether a member has an item; none if it does not report that.
    fn has_item(&self, id: MemberId, item: &Item) -> Option<bool> {
        let setup = if id == self.cx.me { &self.cx.setup } else { &self.peers.facts.get(&id)?.0.setup };
        setup.get(item.name).copied()
    }
}

/// Returns the members of a group that lack an item which more than half of the others have.
fn lacking<T: Copy>(group: &[T], has_item: impl Fn(T) -> Option<bool>) -> Vec<T> {
    let having = group.iter().filter(|member| has_item(**member) == Some(true)).count();
    // Members that do not report count among the others, so that one early upgrade does not set the standard.
    let others = group.len() - 1;
    if 2 * having <= others {
        return Vec::new();
    }
    group.iter().copied().filter(|member| has_item(*member) == Some(false)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_setup_counts_only_if_reported_and_most_members_have_it() {
        // Each member has the item (y), lacks it (n), or does not report it (?).
        for (members, expected) in [
            ("n", &[][..]),
            ("yn", &[1]),
            ("yyy", &[]),
            ("yyn", &[2]),
            ("ynn", &[]),
            ("yy?", &[]),
            ("yn?", &[]),
            ("yynn", &[2, 3]),
            ("yyn??", &[]),
            ("yyyn?", &[3]),
        ] {
            let has_item = |index: usize| match members.as_bytes()[index] {
                b'?' => None,
                letter => Some(letter == b'y'),
            };
            assert_eq!(lacking(&Vec::from_iter(0..members.len()), has_item), expected, "{members}");
        }
    }
}
