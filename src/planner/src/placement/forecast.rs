//! What-if analysis: predicts where nodes would fail over if given members were lost, by running the real election on a
//! copy of the state without them.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, Forecast, NodeMoves, Refusal, SiteForecast, StrandedNodes, call};
use collective_protocols::election::{ElectionResult, Exclusion, Expressions, Ranked};
use collective_types::name::{MemberName, NodeName, SiteName};
use collective_types::roster::{Site, SitePhase};

use crate::lookups::fold;
use crate::lookups::snapshot::ReadSnapshot;
use crate::placement::candidates::ElectionSnapshot;
use crate::requests::Query;

/// How a node's candidates are shown if it has none.
const NOBODY: &str = "no member";

impl Query for call::WhatIf {
    /// Returns which nodes would move, and which would have no manager.
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let lost = &self.lose;

        let election = snapshot.election_without(lost)?;

        // The nodes outside of sites also lose the candidates that no longer reach a majority of the voters.
        let without_quorum = snapshot.votes_then.as_ref().map(|then| then.without_quorum.clone()).unwrap_or_default();
        let mut outside_sites = election.clone();
        for id in &without_quorum {
            outside_sites.candidates.set_available(*id, false);
        }

        // Determine which quorums remain.
        let roster = &snapshot.election.roster;
        let remains = |id| snapshot.live.contains(&id) && roster.member(id).is_some_and(|it| !lost.contains(&it.name));
        let is_quorate = |site: &Site| {
            roster.is_quorum_of(site, remains) && (site.phase == SitePhase::Active || roster.is_majority(remains))
        };
        // R20: a site writes by itself only once the collective's leases end, which a voter with a faulty disk renews.
        let not_storing = &snapshot.election.candidates.impairments().not_storing;
        let is_lost = |id| roster.member(id).is_some_and(|it| lost.contains(&it.name));
        let keeps_leases = roster.is_majority(|id| remains(id) || (not_storing.contains(&id) && !is_lost(id)));
        let blocks_failovers = keeps_leases && !roster.is_majority(remains);

        let mut expressions = Expressions::default();
        let mut moves: BTreeMap<(MemberName, MemberName), Vec<NodeName>> = BTreeMap::new();
        let mut stranded: BTreeMap<(String, Vec<MemberName>, Option<SiteName>), Vec<NodeName>> = BTreeMap::new();
        for node in snapshot.values.nodes() {
            let Some(manager) = snapshot.manager_of(node).and_then(|id| election.roster.member(id)) else { continue };
            if snapshot.unreachable_site(node).is_some() {
                continue;
            }

            // A site without its quorum fails nothing over, whichever candidates are left.
            let site = roster.sites().of_id(snapshot.values.node_id(node));
            if let Some(site) = site.filter(|site| !is_quorate(site) || (blocks_failovers && is_lost(manager.id))) {
                let allowed = format!("site {}", site.name);
                stranded.entry((allowed, Vec::new(), Some(site.name.clone()))).or_default().push(node.clone());
                continue;
            }

            // Only the nodes of a manager that is lost, or loses quorum, need another election.
            let loses_quorum = site.is_none() && without_quorum.contains(&manager.id);
            if !lost.contains(&manager.name) && !loses_quorum {
                continue;
            }
            let election = if site.is_some() { &election } else { &outside_sites };
            let verdict = election.elect(&snapshot.values, node, || Some(manager.id), &mut expressions);
            match verdict.desired {
                Some(to) if !lost.contains(&to) => {
                    moves.entry((manager.name.clone(), to)).or_default().push(node.clone());
                }
                _ => {
                    let (allowed, draining) = obstacles(&verdict, lost);
                    stranded.entry((allowed, draining, None)).or_default().push(node.clone());
                }
            }
        }

        let moves = moves.into_iter().map(|((from, to), nodes)| NodeMoves { from, to, folded: fold(&nodes), nodes });
        let stranded = stranded.into_iter().map(|((allowed, draining, site), nodes)| StrandedNodes {
            allowed,
            draining,
            site,
            folded: fold(&nodes),
            nodes,
        });
        // An unreachable site does not depend on the members here.
        let sites = roster.sites().iter().filter(|site| !snapshot.sites.unreachable.contains_key(&site.name));
        Ok(Forecast {
            lost: lost.to_vec(),
            quorum: snapshot.votes_then.as_ref().map(|then| then.most),
            moves: moves.collect(),
            stranded: stranded.collect(),
            sites: sites.map(|site| SiteForecast { name: site.name.clone(), quorate: is_quorate(site) }).collect(),
            ..Forecast::default()
        })
    }
}

impl ReadSnapshot {
    /// Returns the input of elections in which neither the `lost` members nor undependable ones are available.
    fn election_without(&self, lost: &[MemberName]) -> Result<ElectionSnapshot, Refusal> {
        let mut election = self.election.clone();
        for name in lost {
            let Some(member) = election.roster.by_name(name) else {
                return Err(Refusal::new(
                    ErrorCode::NotFound,
                    format!("member {name} not found"),
                    "list the members: collective members",
                ));
            };
            election.candidates.set_available(member.id, false);
        }

        // Such a member may be elected as a last resort, but actions would fail there.
        for (id, fitness) in &self.election.candidates.impairments().members {
            if !fitness.is_dependable() {
                election.candidates.set_available(*id, false);
            }
        }
        Ok(election)
    }
}

/// Returns why an election finds no manager: the candidates as a list, and those beside `lost` that are draining.
pub(super) fn obstacles(verdict: &ElectionResult, lost: &[MemberName]) -> (String, Vec<MemberName>) {
    let names: BTreeSet<_> = verdict.ranked.iter().map(|ranked| ranked.member.as_str()).collect();
    let allowed = if names.is_empty() { NOBODY.to_owned() } else { Vec::from_iter(names).join(",") };
    let is_draining = |ranked: &&Ranked| ranked.ruled_out == Some(Exclusion::Draining);
    let draining = verdict.ranked.iter().filter(is_draining).map(|ranked| ranked.member.clone());
    let mut draining: Vec<_> = draining.filter(|name| !lost.contains(name)).collect();
    draining.sort();
    (allowed, draining)
}
