//! Prepares the input of a node's [`election`] from the database and a snapshot of the candidates.

use std::borrow::Cow;

use collective_api::LostSite;
use collective_db::Values;
use collective_nodes::attributes::Lineage;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_protocols::election::eligibility::{may_be_pinned, members_of};
use collective_protocols::election::impairments::fittest;
use collective_protocols::election::{
    self, Candidates, ElectionInput, ElectionResult, Expressions, FailBack, Policy, Reason, list_of,
};
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;
use collective_types::safeguards::{HOLDER_KEEPS_NODE, ONLY_SITE_MANAGES};

use crate::placement::manager_records::{lease_id, record_of};
use crate::placement::shared_bmc::shared_bmc;

/// The value of the drain setting with which a member terminates its actions.
pub const DRAIN_NOW: &str = "now";

/// The input of elections apart from the nodes themselves, at one moment.
#[derive(Clone, Debug)]
pub struct ElectionSnapshot {
    pub roster: Roster,
    pub candidates: Candidates,
}

impl ElectionSnapshot {
    /// Elects the manager of one node. `held_by` returns the holder according to the voters' claims.
    pub(crate) fn elect(
        &self,
        values: &Values,
        node: &NodeName,
        held_by: impl Fn() -> Option<MemberId>,
        expressions: &mut Expressions,
    ) -> ElectionResult {
        verdict((&self.roster, &self.candidates), values, node, held_by, expressions, election::elect)
    }
}

/// Reads a node's attributes and manager record, and elects its manager with `elect`. `held_by` returns the holder
/// according to the voters' claims.
pub fn verdict(
    (roster, electorate): (&Roster, &Candidates),
    values: &Values,
    node: &NodeName,
    held_by: impl Fn() -> Option<MemberId>,
    expressions: &mut Expressions,
    elect: impl Fn(&ElectionInput<'_>, &Candidates, &mut Expressions) -> ElectionResult,
) -> ElectionResult {
    let lineage = Lineage::new(values, node);
    let value = |attribute: &str| lineage.get(attribute).and_then(|found| found.filled());
    let mut pinned = value(MANAGER);
    let mut candidates = value(CANDIDATES).map(Cow::Borrowed);

    // R20: only the members of a site manage its nodes, whatever the attributes say.
    let site = roster.sites().of_id(lease_id(values, node));
    // The nodes of a lost site have no manager: any other member would reach other machines at their addresses.
    let awaited_site = if site.is_none() { candidates.as_deref().and_then(LostSite::awaited_by) } else { None };
    if awaited_site.is_some() {
        pinned = None;
        candidates = None;
    }
    if ONLY_SITE_MANAGES.forbids(!roster.sites().is_empty() || electorate.has_reserved()) {
        let is_set_to_blank = candidates.is_none() && pinned.is_none() && lineage.get(CANDIDATES).is_some();
        if site.is_some() {
            pinned = pinned.filter(|name| MemberName::new(name).is_ok_and(|name| may_be_pinned(roster, site, &name)));
        }
        let is_only_pinned = pinned.is_some() && candidates.is_none();
        candidates = candidates.and_then(|text| expressions.for_owner(&text, electorate, roster, site)).map(Cow::Owned);
        // If the attributes of a site's node name none of its members, all of them may manage it.
        if site.is_some() && candidates.is_none() && !is_only_pinned && !is_set_to_blank {
            candidates = list_of(&members_of(roster, site)).map(Cow::Owned);
        }
    }

    // During a handover, the next manager counts as the holder. Otherwise the voters' claims are more recent than the
    // record, which in turn outlasts a restart of all voters.
    let record = record_of(values, node);
    let id_of = |name: &MemberName| roster.by_name(name).map(|member| member.id);
    let handed_to = record.as_ref().and_then(|record| id_of(record.to.as_ref()?));
    let holder = handed_to.or_else(held_by).or_else(|| id_of(&record.as_ref()?.value));
    let holder = holder.filter(|id| site.is_none_or(|site| ONLY_SITE_MANAGES.requires(site.members.contains(id))));

    let input = ElectionInput {
        cluster: roster.cluster,
        node,
        pinned,
        candidates: candidates.as_deref(),
        policy: value("collective.managerpolicy").map(Policy::from_attribute).unwrap_or_default(),
        fail_back: value("collective.failback").map(FailBack::from_attribute).unwrap_or_default(),
        holder: HOLDER_KEEPS_NODE.prefers(holder, || None),
        despite: record.as_ref().and_then(|record| record.despite.as_ref()).map(MemberName::as_str),
    };

    if let Some(site) = awaited_site {
        return ElectionResult { reason: Reason::AwaitsSite(site), ..elect(&input, electorate, expressions) };
    }

    // If some members are unfit, a trial election shows whether this node has fitter candidates.
    let narrowed;
    let electorate = if electorate.impairments().apply_to(site.map(|site| &site.name)) {
        narrowed = fittest(electorate, &election::elect(&input, electorate, expressions), input.candidates.is_some());
        &narrowed
    } else {
        electorate
    };

    match shared_bmc(values, &lineage, node) {
        // Nodes that share a BMC are ranked under its name, so that they get the same manager.
        Some((bmc, grouping)) if input.policy == Policy::Spread => {
            election::elect_as(&ElectionInput { node: &bmc, ..input }, electorate, expressions, grouping)
        }
        _ => elect(&input, electorate, expressions),
    }
}
