//! Builds the status, member, quorum and event reports from this member's local view. They need no quorum, and give the
//! age of the information.

mod blocked_work;
mod clock_skew;
mod even_votes;
mod faults;
mod health;
mod imbalance;
pub(crate) mod inventory;
mod jobs;
mod lost_data;
mod networks;
pub(crate) mod reach;
mod setup;
mod sites;
mod stages;
mod tokens;
mod tolerance;

use std::collections::BTreeSet;

use collective_api::{
    DataSummary, Done, EventKind, Events, MemberStatus, Members, Needs, Note, QuorumReport, Refusal, Response, Sees,
    Show, Silent, SitePhase, SiteState, SiteStatus, Standing, Status, Subject, View, ViewRow, ViewSummary, VoterReport,
    Votes,
};
use collective_planner::rights::tokens::lifetimes;
use collective_planner::sites::lost::lost_sites;
use collective_protocols::facts;
use collective_protocols::liveness::Liveness;
use collective_types::count::count;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::roster::Member;
use collective_types::time::{millis, time_text};

use crate::life_cycle::Stage;
use crate::ownership::candidates::is_draining;
use crate::peers::publish::state_of_letter;
use crate::view::CoreView;

impl CoreView<'_> {
    pub(crate) fn show(&self) -> Show {
        let leader = self.membership.leader.clone();
        let mut show = Show { quorum: self.is_quorate(self.cx.now.boot), leader: leader.clone(), ..Show::default() };
        for member in self.cx.roster.members() {
            if !member.role.votes() {
                show.nonvoting.push(member.name.clone());
            }
            if Some(&member.name) == leader.as_ref() {
                continue;
            }
            if self.cx.removed.is_none() && self.is_live(member.id) {
                show.active.push(member.name.clone());
            } else {
                show.offline.push(member.name.clone());
            }
        }
        show
    }

    /// Returns whether a name is that of this member, so that a query to it needs no other one.
    pub fn is_called(&self, name: &MemberName) -> bool {
        self.cx.roster.by_name(name).is_some_and(|member| member.id == self.cx.me)
    }

    /// Describes the present state: a running daemon already has an identity and a collective.
    pub(crate) fn initialised(&self, name: Option<&MemberName>) -> Response {
        let me = self.cx.name_of(self.cx.me);
        if self.stage() == Stage::Waiting {
            let message = format!("{me} is already initialized, and waits to join the collective of its seeds");
            let notes = [self.waiting_hint()].into();
            return Response::Done(Done { message, notes, ..Done::default() });
        }
        if self.stage() == Stage::Superseded {
            return self.no_quorum().into();
        }
        if let Some(notice) = &self.cx.removed {
            let message = format!("{me} is already initialized, but is no longer a member of its collective");
            return Response::Done(Done {
                message,
                notes: [Note::info(notice.clone()).about(Subject::OtherHost)].into(),
                ..Done::default()
            });
        }
        let others = self.cx.roster.len() - 1;
        let message = match others {
            0 => format!("{me} is already initialized, as the only member of its collective"),
            _ => format!("{me} is already initialized, in a collective with {}", count(others, "other member")),
        };
        let asked = name.filter(|name| **name != me);
        let notes = asked.map(|name| match self.cx.roster.rival(&me, name) {
            Some(rival) => format!("it cannot be renamed to {name}: a member named {} already exists", rival.name),
            None => format!("the name {name} is ignored; to rename {me}: collective rename {me} {name}"),
        });
        Response::Done(Done { message, notes: notes.into_iter().collect(), ..Done::default() })
    }

    pub(crate) fn votes(&self) -> Votes {
        self.leases.votes(self.cx, self.peers)
    }

    pub(crate) fn status(&self) -> Status {
        let members: Vec<_> = self.cx.roster.members().map(|member| self.member_status(member)).collect();
        let nodes = self.data.documents.nodes().count();
        let managed = self.managed(&members);
        let sites = self.site_statuses();
        // An unreachable site may still manage its nodes.
        let is_unknown = |site: &&SiteStatus| {
            site.state == SiteState::Unreachable && site.phase == SitePhase::Active && site.waiting.is_none()
        };
        let unknown_managers = match self.leases.standing {
            Standing::Seated => sites.iter().filter(is_unknown).map(|site| site.defined).sum(),
            Standing::Isolated | Standing::Rejoining => nodes,
        };
        let unknown_managers = unknown_managers.min(nodes - managed);
        let (unmanaged, of_nodes) = self.unmanaged(managed + unknown_managers, &sites);
        let lifetimes = lifetimes(self.data.documents.values());
        let of_tokens = tokens::findings(&lifetimes, self.cx.now.wall);
        let lost_sites = lost_sites(self.data.documents.values(), &self.cx.roster);
        let of_sites =
            self.health_of_sites(&sites).into_iter().chain(lost_sites.iter().map(|site| self.lost_site(site)));
        let others = of_nodes.into_iter().chain(of_sites).chain(of_tokens).chain(self.health_of_jobs());
        let mut health = self.health(&members, others.collect());
        health.extend(self.not_joined());
        health.extend(self.nodes_without_standby());
        Status {
            schema: Default::default(),
            collective: self.cx.roster.cluster.to_string(),
            me: self.cx.name.clone(),
            id: self.cx.me.to_string(),
            incarnation: self.cx.stamp.incarnation,
            time: time_text(self.cx.now.wall),
            standing: self.leases.standing,
            roster: self.cx.roster.version.to_string(),
            roster_hash: self.cx.roster.hash().to_string(),
            quorum: self.votes(),
            tolerance: self.tolerance(self.votes(), &BTreeSet::new()).map(|(tolerance, _)| tolerance),
            lease_ms: self.cx.roster.timing.lease_ms,
            profile: Some(self.cx.roster.timing.name().to_owned()),
            former_lease_ms: self.cx.roster.former_timing().map(|former| former.lease_ms),
            leader: self.membership.leader.clone(),
            no_quorum_for_ms: self.leases.isolated_since.map(|since| millis(self.cx.now.boot.since(since))),
            view: self.view_summary(),
            data: DataSummary {
                converged: self.is_converged(),
                heads: data_encoding::HEXLOWER.encode(&self.data.documents.root()),
                nodes,
                groups: self.data.documents.groups().count(),
                history_mb: self.machine.history_mb,
            },
            managed,
            unknown_managers,
            unmanaged,
            health: self.with_missing_address(health),
            members,
            sites,
            lost_sites,
            machines: Default::default(),
            token_expires_ms: tokens::next_expiry(&lifetimes, self.cx.now.wall),
        }
    }

    /// Returns how many nodes have an acting manager.
    ///
    /// A member without a link to this one sends its claims only to the others. Through gossip it still reports how
    /// many nodes it manages.
    fn managed(&self, members: &[MemberStatus]) -> usize {
        members.iter().map(|member| member.manages).sum::<usize>().min(self.data.documents.nodes().count())
    }

    /// Returns whether every live member's documents are known to equal this member's.
    pub(crate) fn is_converged(&self) -> bool {
        let root = self.data.documents.root();
        let is_equal = |id: MemberId| {
            self.peers.facts.get(&id).is_some_and(|(facts, _)| facts.root == root)
                // Without a link only the roots can be compared, which is enough.
                && self.data.comparisons.with.get(&id).is_none_or(|comparison| comparison.is_done)
        };
        let mut others = self.cx.roster.ids().filter(|id| *id != self.cx.me && self.is_live(*id));
        // Without quorum, the members that this one does not reach may have accepted writes.
        self.leases.standing != Standing::Isolated && others.all(is_equal)
    }

    fn view_summary(&self) -> ViewSummary {
        let hash = self.peers.swim.view().hash().to_be_bytes();
        ViewSummary {
            hash: data_encoding::HEXLOWER.encode(&hash),
            agreed_by: self
                .cx
                .roster
                .members()
                .filter(|member| {
                    member.id == self.cx.me
                        || (self.cx.removed.is_none()
                            && self.peers.facts.get(&member.id).is_some_and(|(facts, _)| facts.view == hash))
                })
                .map(|member| member.name.clone())
                .collect(),
            silent: self
                .cx
                .roster
                .members()
                .filter(|member| !self.is_live(member.id))
                .map(|member| Silent {
                    member: member.name.clone(),
                    for_ms: self.peers.silent_for(self.cx, member.id).map(millis),
                })
                .collect(),
        }
    }

    fn member_status(&self, member: &Member) -> MemberStatus {
        let id = member.id;
        // After its removal this member knows nothing new, neither of the others nor of its own entry.
        let is_member = self.cx.removed.is_none();
        let belief = if is_member { self.peers.swim.view().get(id) } else { None };
        let me = id == self.cx.me && is_member;
        let state = if me { Some(Liveness::Alive) } else { belief.map(|belief| belief.state) };
        let facts = self.peers.facts.get(&id).map(|(facts, _)| facts);
        let addresses = self.addresses_of(id);
        let trouble = if self.cx.links.contains_key(&id) {
            networks::trouble(&addresses)
        } else {
            self.cx.trouble.get(&id).cloned()
        };
        MemberStatus {
            name: member.name.clone(),
            id: id.to_string(),
            state: state.map_or_else(|| "unknown".to_owned(), |state| state.to_string()),
            since_ms: belief.map(|belief| millis(self.cx.now.boot.since(belief.since))),
            role: member.role,
            votes: member.is_voter(),
            learner: member.learner,
            starting: self.leases.is_voter_starting(self.cx, self.peers, id),
            old_disk: self.leases.has_old_disk(self.cx, self.peers, id),
            draining: is_draining(&self.data.documents, id),
            manages: match facts {
                _ if me => self.ownership.acting_count(),
                // Other members have taken over the nodes of a member that is not live.
                Some(facts) if self.is_live(id) => facts.manages as usize,
                _ => 0,
            },
            rtt_us: belief.and_then(|belief| belief.rtt_us).map(u64::from),
            last_heard_ms: if me { Some(0) } else { self.peers.silent_for(self.cx, id).map(millis) },
            lag: self.lag(id),
            version: if me { Some(self.cx.software.clone()) } else { facts.map(|facts| facts.software.clone()) },
            address: if me {
                self.cx.addresses.first().map(ToString::to_string)
            } else {
                let in_use = self.address_in_use(id).map(|address| address.to_string());
                in_use.or_else(|| self.peers.known.get(&id)?.addresses.first().cloned())
            },
            addresses,
            fingerprint: member.fingerprints.last().map(ToString::to_string).unwrap_or_default(),
            trouble,
        }
    }

    /// Returns in how many documents a member is known to differ from this one.
    fn lag(&self, id: MemberId) -> Option<usize> {
        if id == self.cx.me {
            return Some(0);
        }
        if self.leases.standing == Standing::Isolated && !self.is_live(id) {
            return None;
        }
        let (facts, _) = self.peers.facts.get(&id)?;
        if facts.root == self.data.documents.root() {
            Some(0)
        } else {
            Some(self.data.comparisons.with.get(&id)?.resync.owed().len().max(1))
        }
    }

    pub(crate) fn members(&self, only: Option<&[MemberName]>) -> Members {
        let is_wanted = |member: &Member| only.is_none_or(|only| only.contains(&member.name));
        Members {
            schema: Default::default(),
            quorum: self.is_quorate(self.cx.now.boot),
            members: self
                .cx
                .roster
                .members()
                .filter(|member| is_wanted(member))
                .map(|member| self.member_status(member))
                .collect(),
            health: self.with_missing_address(match self.out_of_service() {
                Some(finding) => vec![finding],
                None => [self.unreachable_members(is_wanted), self.dead_networks(is_wanted)].concat(),
            }),
        }
    }

    pub(crate) fn reachability(&self) -> View {
        let ids: Vec<_> = self.cx.roster.ids().collect();
        let row = |id: MemberId, runs: &str, age, hash: [u8; 8]| ViewRow {
            member: self.cx.name_of(id),
            age_ms: age,
            hash: data_encoding::HEXLOWER.encode(&hash),
            sees: ids
                .iter()
                .zip(facts::of_runs(runs))
                .filter(|(other, _)| **other != id)
                .map(|(other, letter)| Sees { member: self.cx.name_of(*other), state: state_of_letter(letter).into() })
                .collect(),
        };
        let mut rows: Vec<_> = self
            .peers
            .facts
            .iter()
            // A view under another roster has different columns.
            .filter(|(_, (facts, _))| facts.version == self.cx.roster.version)
            .map(|(id, (facts, at))| row(*id, &facts.sees, millis(self.cx.now.boot.since(*at)), facts.view))
            .collect();
        if let Some(own) = self.peers.published.as_ref().map(|published| &published.facts) {
            rows.push(row(self.cx.me, &own.sees, 0, own.view));
        }
        rows.sort_by(|a, b| a.member.cmp(&b.member));
        View { schema: Default::default(), rows, health: self.unreachable_members(|_| true) }
    }

    pub(crate) fn quorum_report(&self, without: &[MemberName]) -> QuorumReport {
        let lost = without.iter().filter_map(|name| self.cx.roster.by_name(name)).map(|member| member.id).collect();
        let grants = self.leases.holder.under(&self.cx.roster);
        let remaining = self.remaining_votes(without);
        // A member may be stopped only if all others keep their quorum.
        let then = remaining.as_ref().map(|remaining| remaining.fewest);
        let (tolerance_then, stranded_then) =
            remaining.and_then(|remaining| self.tolerance(remaining.most, &lost)).unzip();
        QuorumReport {
            schema: Default::default(),
            quorum: self.votes(),
            without: without.to_vec(),
            then,
            tolerance: self.tolerance(self.votes(), &BTreeSet::new()).map(|(tolerance, _)| tolerance),
            tolerance_then,
            stranded_then,
            even_votes: if self.cx.removed.is_none() { self.even_votes(&lost).map(Box::new) } else { None },
            voters: self
                .cx
                .roster
                .members()
                .filter(|member| member.is_voter())
                .map(|member| {
                    let until = grants.until(member.id).filter(|until| *until > self.cx.now.boot);
                    VoterReport {
                        member: member.name.clone(),
                        granted: until.is_some(),
                        for_ms: until.map_or(0, |until| millis(until.since(self.cx.now.boot))),
                    }
                })
                .collect(),
        }
    }

    pub(crate) fn events(&self, after: Option<u64>, kinds: &[EventKind], limit: Option<usize>) -> Events {
        self.cx.out.log.read(after, kinds, limit, self.cx.now.wall)
    }

    /// Returns the refusal for missing quorum. It states since when, and which members are missing.
    pub(crate) fn no_quorum(&self) -> Refusal {
        self.check_stage(Needs::Quorum).err().unwrap_or_else(|| self.leases.no_quorum(self.cx, self.peers))
    }
}
