//! `Scope`: the quorums that a write, a read barrier or an audit record needs (R20).

use std::collections::BTreeSet;

use collective_types::identity::MemberId;
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::{Roster, Site, SitePhase};

use crate::context::Context;

/// The quorums that an operation needs. By default, only the collective's quorum is needed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scope {
    /// The sites whose quorums are also needed.
    pub(crate) sites: BTreeSet<SiteName>,
    /// Whether the operation concerns only this member's site. If so, the collective's quorum is not required while the
    /// site is partitioned.
    pub(crate) is_local: bool,
}

impl Scope {
    /// Returns the scope that needs both the collective and a site.
    pub(crate) fn with_site(site: &SiteName) -> Self {
        Self { sites: BTreeSet::from([site.clone()]), is_local: false }
    }

    /// Returns whether the members with a property include a quorum of each site. A site that has ended needs none.
    pub(crate) fn has_sites(&self, roster: &Roster, has: impl Fn(MemberId) -> bool) -> bool {
        self.sites.iter().filter_map(|name| roster.sites().get(name)).all(|site| roster.is_quorum_of(site, &has))
    }

    /// Returns the voters and the members of the sites.
    pub(crate) fn members(&self, roster: &Roster) -> BTreeSet<MemberId> {
        let of_sites = self.sites.iter().filter_map(|name| roster.sites().get(name)).flat_map(|site| &site.members);
        roster.voters().iter().chain(of_sites).copied().collect()
    }
}

impl Context {
    /// Returns this member's site.
    pub(crate) fn site(&self) -> Option<&Site> {
        self.roster.sites().of_member(self.me)
    }

    /// Returns the scope of this member's site.
    pub(crate) fn local_scope(&self) -> Scope {
        self.site().map_or_else(Scope::default, |site| Scope { is_local: true, ..Scope::with_site(&site.name) })
    }

    /// Returns the scope of the nodes with these IDs. `None` stands for a group or a setting.
    pub(crate) fn scope_of<'a>(&self, ids: impl Iterator<Item = Option<&'a NodeName>>) -> Scope {
        if self.roster.sites().is_empty() {
            return Scope::default();
        }
        let owners: BTreeSet<_> = ids.map(|id| Some(&self.roster.sites().of_id(id?)?.name)).collect();
        let is_local = self.site().is_some_and(|site| owners.iter().eq([&Some(&site.name)]));
        Scope { sites: owners.into_iter().flatten().cloned().collect(), is_local }
    }

    /// Returns whether a scope needs the collective's majority now.
    pub(crate) const fn needs_collective(&self, scope: &Scope) -> bool {
        !(scope.is_local && self.is_autonomous)
    }

    /// Returns whether the members with a property include all quorums of a scope.
    pub(crate) fn suffice(&self, scope: &Scope, has: impl Fn(MemberId) -> bool) -> bool {
        (!self.needs_collective(scope) || self.roster.is_majority(&has)) && scope.has_sites(&self.roster, has)
    }

    /// Returns whether the members with a property include the quorums that must store the audit record of an action.
    /// A site that owns its nodes needs only its own, as it would if it were partitioned.
    pub(crate) fn suffice_for_audit(&self, scope: &Scope, has: impl Fn(MemberId) -> bool) -> bool {
        if scope.is_local && self.site().is_some_and(|site| site.phase == SitePhase::Active) {
            scope.has_sites(&self.roster, has)
        } else {
            self.suffice(scope, has)
        }
    }

    /// Returns the linked members that store this member's audit records: the voters and those of its site.
    pub(crate) fn linked_grantors(&self) -> Vec<MemberId> {
        self.roster.grantors(self.me).into_iter().filter(|id| self.links.contains_key(id)).collect()
    }
}
