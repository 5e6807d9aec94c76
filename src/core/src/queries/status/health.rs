//! The health checks of `status`: problems that need attention, each with its cause and a suggested command.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{Check, EventKind, Health, MemberStatus, Remedy, RemedyStep, Severity, Votes};
use collective_nodes::noderange;
use collective_protocols::facts;
use collective_protocols::liveness::Liveness;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::quorum::majority;
use collective_types::roster::Member;
use collective_types::time::{WallTime, millis, time_text};

use crate::peers::publish::state_of_letter;
use crate::view::CoreView;

/// How long the documents of two members may differ before that is reported. A large import takes time.
const DIFFERS_FOR: Duration = Duration::from_secs(15);
/// The maximum number of members that are listed as still reaching an unreachable one.
const WAYS_NAMED: usize = 3;

impl CoreView<'_> {
    /// Returns all alerts, the worst first. `of_nodes` are those about nodes without a manager, and about sites.
    pub(crate) fn health(&self, members: &[MemberStatus], of_nodes: Vec<Health>) -> Vec<Health> {
        if let Some(finding) = self.out_of_service() {
            let callers = if self.cx.life.is_waiting { self.unknown_callers() } else { None };
            return [finding].into_iter().chain(callers).collect();
        }
        let votes = self.votes();
        let mut health = of_nodes;
        health.extend(self.health_of_quorum(votes));
        health.extend(self.refill_alert());
        health.extend(self.old_disks(votes));
        health.extend(self.unknown_callers());
        for advice in self.cx.incompatible.values() {
            let hint = "Install the same release on all members; their data is kept";
            health.push(Check::VersionSkew.finding(advice, hint));
        }
        health.extend(members.iter().filter_map(|member| self.silence(member, votes)));
        health.extend(self.member_faults(members));
        health.extend(self.unreachable_members(|_| true));
        health.extend(self.dead_networks(|_| true));
        health.extend(self.bmc_network_alert());
        health.extend(self.unreached_voters());
        health.extend(self.awaited_votes(votes));
        health.extend(self.duplicate_identities());
        // A member that cannot store changes differs from the others. The alert above already reports the cause.
        if !self.cx.fitness.condition().has_disk_fault() {
            health.extend(self.differing_data());
        }
        health.extend(self.clock_skew());
        health.extend(self.differing_profile());
        health.extend(self.differing_setup());
        health.extend(self.uneven_spread());
        health.extend(self.other_files());
        // A sole member has no peer from which to backfill its history.
        let is_alone = self.cx.roster.len() == 1;
        if !is_alone && !self.data.documents.shards_with_history_gaps().is_empty() {
            let message = "this member's change history is incomplete because it joined later, was offline or \
                 had a full disk";
            let hint = "It is copied from the other members automatically; do not remove them until that completes";
            health.push(Check::History.finding(message, hint));
        }
        if let Some(set_aside) = &self.machine.set_aside {
            let message = format!("old database files use {set_aside}");
            health.push(Check::SetAside.finding(message, "To free the space now, delete them manually"));
        }
        if self.membership.wants_fewer_voters(self.cx, self.data) {
            let message = format!("{} members vote, so every write waits for {} of them", votes.expected, votes.needed);
            health.push(Check::ManyVoters.finding(message, "collective voters --ideal 5"));
        }
        // Two voters never tolerate a failure, and there is a separate alert for that. A role changes only with quorum.
        if votes.expected > 2 && votes.quorate {
            health.extend(self.even_votes(&BTreeSet::new()));
        }
        health.sort_by_key(Health::level);
        health
    }

    /// Returns upgrade advice if so many voters are refused because of their release that the others are no majority.
    pub fn incompatible_majority(&self) -> Option<&str> {
        let voters = self.cx.roster.voters();
        let refused: Vec<_> = voters.iter().filter_map(|voter| self.cx.incompatible.get(voter)).collect();
        if voters.len() - refused.len() >= majority(voters.len()) {
            return None;
        }
        refused.first().map(|advice| advice.as_str())
    }

    /// Returns what to do when quorum is missing.
    pub(crate) fn quorum_hint(&self) -> String {
        self.quorum_advice().0
    }

    /// Returns the hint for missing quorum, with its remedy unless the cause is a release, a key or this member's disk.
    fn quorum_advice(&self) -> (String, Option<Remedy>) {
        if let Some(advice) = self.incompatible_majority() {
            return (advice.to_owned(), None);
        }
        if self.cannot_store_roster() {
            return ("repair this member's disk, on which it must store the new member list".to_owned(), None);
        }
        if let Some(advice) = self.key_mismatch_hint() {
            return (advice, None);
        }

        // A member that reaches no others cannot know whether they are down or it is partitioned. Only members that
        // were stopped have announced that.
        let is_silent = |id: &MemberId| {
            *id != self.cx.me && !matches!(self.peers.state_of(*id), Some(Liveness::Alive | Liveness::Left))
        };
        let remedy = self.quorum_remedy();
        let first = match remedy.step {
            RemedyStep::RecoverSurvivors if self.cx.is_autonomous => {
                "check the link to the rest of the collective, then "
            }
            RemedyStep::RecoverSurvivors if self.cx.roster.voters().iter().any(is_silent) => {
                "check this host's network (ip -br address), then "
            }
            _ => "",
        };
        (format!("{first}{remedy}"), Some(remedy))
    }

    /// Puts the alert for a missing listen address first, and drops the unreachable-member alerts that it causes.
    pub(super) fn with_missing_address(&self, mut health: Vec<Health>) -> Vec<Health> {
        let Some(address) = self.machine.missing_address else { return health };
        health.retain(|finding| {
            !matches!(
                finding.check(),
                Some(Check::MemberDown | Check::MemberStopped | Check::NoDirectWay | Check::OneWay)
            )
        });
        for finding in health.iter_mut().filter(|finding| finding.is(Check::NoQuorum)) {
            "The cause is local; the other members may be healthy".clone_into(&mut finding.hint);
            finding.remedy = None;
        }
        let message =
            format!("the listen address {address} is not configured on this host, so it cannot reach other members");
        let hint = "Add the address, or correct `listen` in collective.toml; list the addresses with ip -br address";
        health.insert(0, Check::NoAddress.finding(message, hint));
        health
    }

    fn health_of_quorum(&self, votes: Votes) -> Option<Health> {
        let void_votes = self.void_votes_among(self.cx.roster.voters());
        if !votes.quorate && void_votes.is_none() && self.leases.is_starting(self.cx, self.peers) {
            let message = "no quorum yet: this member is still starting and cannot vote yet";
            return Some(Check::NoQuorum.finding(message, "Wait for quorum: collective wait --quorum"));
        }
        if !votes.quorate {
            let cause = void_votes.map(|cause| format!(", because {cause}")).unwrap_or_default();
            let message =
                format!("no quorum: {} of {} votes, {} needed{cause}", votes.votes, votes.expected, votes.needed);
            let (hint, remedy) = self.quorum_advice();
            return Some(Health {
                remedy: remedy.map(Box::new),
                ..Check::NoQuorum.finding(message, capitalized(&hint))
            });
        }
        let is_starting = |member: &&Member| self.leases.is_voter_starting(self.cx, self.peers, member.id);
        (votes.failure_tolerance == 0 && votes.expected > 1).then(|| {
            if let Some(member) = self.cx.roster.members().find(is_starting)
                && votes.expected > 2
            {
                let message =
                    format!("one more failure stops writes: {} is still starting and cannot vote yet", member.name);
                return Check::QuorumAtRisk.finding(message, "Wait for quorum: collective wait --quorum");
            }
            if votes.expected == 2 {
                let hint = "Add a third member: collective invite NAME";
                return Check::QuorumAtRisk.finding("one more failure stops writes", hint);
            }
            let missing = self.cx.roster.members().filter(|member| member.is_voter() && !self.is_live(member.id));
            let missing: Vec<_> = missing.map(|member| member.name.as_str()).collect();
            let cause = match missing[..] {
                [] => String::new(),
                [name] => format!("{name} is unreachable, so "),
                _ => format!("{} are unreachable, so ", missing.join(", ")),
            };
            let message = format!("{cause}one more failure stops writes");
            Check::QuorumAtRisk.finding(message, "For the state of each vote: collective quorum")
        })
    }

    /// Returns alerts for members that answer others but not this one, for example because of a firewall between the
    /// two.
    pub(crate) fn unreachable_members(&self, is_wanted: impl Fn(&Member) -> bool) -> Vec<Health> {
        if self.cx.removed.is_some() {
            return Vec::new();
        }
        let members = self.cx.roster.members().filter(|member| member.id != self.cx.me && is_wanted(member));
        members.filter_map(|member| self.link_alert(member)).collect()
    }

    fn link_alert(&self, member: &Member) -> Option<Health> {
        let (id, name, now) = (member.id, &member.name, self.cx.now.boot);
        let belief = self.peers.swim.view().get(id).filter(|belief| belief.state == Liveness::Alive)?;
        // If one of the two votes, several lease rounds pass in both directions within this time.
        let patience = self.cx.roster.timing.lease() * 2;
        if now.since(belief.since) < patience {
            return None;
        }
        let is_in_rounds = member.is_voter() || self.cx.is_voter();
        let silent_for = belief.last_heard.map(|heard| now.since(heard));
        let is_silent = silent_for.is_none_or(|ago| ago >= patience);
        let hint = format!("Allow UDP in both directions between the two members, then test: collective ping {name}");
        if !self.cx.links.contains_key(&id) || (is_in_rounds && is_silent) {
            let through = self.ways_to(id);
            if through.is_empty() {
                return None;
            }
            let at = self.address_in_use(id).map(|address| address.to_string());
            let at = at.or_else(|| self.peers.known.get(&id)?.addresses.first().cloned()).unwrap_or_default();
            let cause = match silent_for {
                Some(ago) => format!("no direct traffic from {at} for {} s", ago.as_secs()),
                None => format!("no direct traffic from {at} has ever arrived"),
            };
            let message = format!("{name} is only reachable through {}: {cause}", through.join(" or "));
            // Only leases need a direct link, and isolated segments have none by design.
            let needs_link = self.cx.roster.grants_to(self.cx.me, id) || self.cx.roster.grants_to(id, self.cx.me);
            let severity = if needs_link { Severity::Warning } else { Severity::Info };
            return Some(Check::NoDirectWay.finding(message, hint).about(&member.name).with_severity(severity));
        }
        // Messages from the member arrive. It would have answered if this member's requests reached it.
        let answered = self.leases.holder.last_ack(id).map(|asked| now.since(asked));
        // A member that has just become a voter has not been asked before.
        let is_settled =
            !self.is_quorate(now) || self.leases.tenure.since().is_some_and(|at| now.since(at) >= patience);
        let is_one_way = member.is_voter() && is_settled && answered.is_none_or(|ago| ago >= patience);
        is_one_way.then(|| {
            let message = format!(
                "the connection to {name} works in one direction only: its packets arrive here, but packets sent \
                 to it are lost"
            );
            Check::OneWay.finding(message, hint)
        })
    }

    /// Returns members that are in contact with this one and report another member as alive.
    fn ways_to(&self, id: MemberId) -> Vec<String> {
        let Some(column) = self.cx.roster.ids().position(|other| other == id) else { return Vec::new() };
        let sees = |(facts, _): &(facts::Facts, _)| {
            let letter = facts::of_runs(&facts.sees).nth(column).unwrap_or(' ');
            facts.version == self.cx.roster.version && state_of_letter(letter) == "alive"
        };
        let patience = self.cx.roster.timing.lease() * 2;
        let is_near = |other: &Member| {
            self.cx.links.contains_key(&other.id)
                && self.peers.silent_for(self.cx, other.id).is_some_and(|silent| silent < patience)
        };
        let others =
            self.cx.roster.members().filter(|other| other.id != self.cx.me && other.id != id && is_near(other));
        let through = others.filter(|other| self.peers.facts.get(&other.id).is_some_and(sees));
        through.take(WAYS_NAMED).map(|other| other.name.to_string()).collect()
    }

    /// Returns alerts for members that run from an old copy of their disk. Their votes do not count (R9).
    fn old_disks(&self, votes: Votes) -> Vec<Health> {
        let twice = self.leases.voter.duplicate_sessions(self.cx.now.boot);
        // The report of two running daemons is more specific.
        let is_old = |member: &&Member| {
            self.leases.has_old_disk(self.cx, self.peers, member.id)
                && self.is_live(member.id)
                && !twice.contains(&member.id)
        };
        let report = |member: &Member| {
            let name = &member.name;
            let message = format!("{name} is running from an old copy of its disk, so its vote does not count");
            match self.cx.roster.sites().of_member(member.id) {
                // An invitation needs quorum. The alert about that has the hint.
                _ if !votes.quorate => Check::OldDisk.finding(message, ""),
                Some(site) if self.leases.unreachable(self.cx, self.peers, site).is_some() => {
                    advise(Check::OldDisk, message, self.site_remedy(site))
                }
                _ => advise(Check::OldDisk, message, RemedyStep::Rejoin(name.clone()).into()),
            }
        };
        self.cx.roster.members().filter(is_old).map(report).collect()
    }

    /// Returns the alert that this member's configuration sets another timing profile than the one in force.
    fn differing_profile(&self) -> Option<Health> {
        let configured = self.membership.voter_set.intent.timing?.name();
        let in_force = self.cx.roster.timing.name();
        if configured == in_force {
            return None;
        }
        let message =
            format!("this member is configured with profile {configured}, but the collective uses {in_force}");
        let hint =
            format!("Set profile = \"{in_force}\" and restart collectived, or run: collective timing {configured}");
        Some(Check::ProfileDiffers.finding(message, hint))
    }

    fn duplicate_identities(&self) -> Vec<Health> {
        let report = |id: MemberId| {
            let name = self.cx.name_of(id);
            let places = self.peers.known.get(&id).map(|record| record.addresses.clone()).unwrap_or_default();
            let message = format!("two daemons are running as {name}, at {}", places.join(" and "));
            Check::DuplicateIdentity
                .finding(message, format!("Stop one of them, then invite the member again: collective invite {name}"))
        };
        self.leases.voter.duplicate_sessions(self.cx.now.boot).into_iter().map(report).collect()
    }

    /// Returns alerts for members whose documents still differ from this member's after repeated comparisons.
    fn differing_data(&self) -> Vec<Health> {
        let (root, now) = (self.data.documents.root(), self.cx.now.boot);
        let mut health = Vec::new();
        for member in self.cx.roster.members().filter(|member| member.id != self.cx.me && self.is_live(member.id)) {
            let (id, name) = (member.id, &member.name);
            let Some((_, at)) = self.peers.facts.get(&id).filter(|(facts, _)| facts.root != root) else { continue };
            // After a write the two differ for a moment. A comparison starts only if that does not resolve itself.
            let differs_for = self.data.comparisons.watch.differs_for(id, now).min(now.since(*at));
            if differs_for >= DIFFERS_FOR
                && self.comparisons_with(name) >= 2
                && !self.peers.condition(self.cx, id).has_disk_fault()
            {
                let lag = self.lag(id).unwrap_or_default().max(1);
                let documents = if lag == 1 { "document" } else { "documents" };
                let message = format!(
                    "the data on {name} is not converging with this member's: {lag} database {documents} out of \
                     sync"
                );
                health.push(
                    Check::DataDiffers.finding(message, format!("Run the health checks on {name}: collective check")),
                );
            }
        }
        health
    }
}

impl CoreView<'_> {
    /// Returns the health check for members whose hooks or actions differ from the majority's. Members that report none
    /// are ignored.
    fn other_files(&self) -> Option<Health> {
        let files_of = |member: &Member| {
            let files = if member.id == self.cx.me {
                self.cx.files
            } else if self.is_live(member.id) {
                self.peers.facts.get(&member.id)?.0.files
            } else {
                return None;
            };
            (files != [0; 8]).then(|| (member.name.clone(), files))
        };
        let known: Vec<_> = self.cx.roster.members().filter_map(files_of).collect();
        let count_of = |files: [u8; 8]| known.iter().filter(|(_, other)| *other == files).count();
        let (_, most) = known.iter().find(|(_, files)| 2 * count_of(*files) > known.len())?;
        let others: Vec<_> = known.iter().filter(|(_, files)| files != most).map(|(name, _)| name.as_str()).collect();
        if others.is_empty() {
            return None;
        }
        let has = if others.len() == 1 { "has" } else { "have" };
        let names = noderange::fold(others.iter().copied()).replace(':', "-");
        let message = format!("{names} {has} different hooks or action files than most members");
        let hint = "To see the differences: collective hooks compare; to share the files: collective hooks add, \
             collective action add";
        Some(Check::OtherFiles.finding(message, hint))
    }

    /// Returns how often documents were recently compared with a member.
    fn comparisons_with(&self, name: &MemberName) -> usize {
        let since = time_text(WallTime(self.cx.now.wall.0.saturating_sub(millis(DIFFERS_FOR * 2))));
        // Times in the same format sort like their texts.
        let lately = self.cx.out.log.iter().rev().take_while(|event| event.time >= since);
        lately.filter(|event| event.kind == EventKind::ResyncStart && event.member.as_ref() == Some(name)).count()
    }

    /// Returns the alert for a member that is down or was stopped. Without quorum, the hint names no command that needs
    /// it.
    fn silence(&self, member: &MemberStatus, votes: Votes) -> Option<Health> {
        let name = &member.name;
        // A refused member has its own alert, and starting it would not help.
        if self.cx.roster.by_name(name).is_some_and(|member| self.cx.incompatible.contains_key(&member.id)) {
            return None;
        }
        if matches!(&*member.state, "down" | "left")
            && let Some(mismatch) = self.key_mismatch(self.cx.roster.by_name(name)?)
        {
            return Some(mismatch);
        }
        let (check, message) = match &*member.state {
            "down" => {
                let why =
                    member.trouble.clone().unwrap_or_else(|| "no response, directly or through other members".into());
                // Without quorum, this member cannot tell whether the fault is its own.
                let state = if votes.quorate { "down" } else { "unreachable from this member" };
                (Check::MemberDown, format!("{name} is {state}: {why}"))
            }
            "left" => (Check::MemberStopped, format!("{name} was stopped")),
            _ => return None,
        };
        // Without quorum, the health check for that already has the hint.
        if !votes.quorate {
            return Some(check.finding(message, "").about(name));
        }

        let roster = &self.cx.roster;
        let removal = match roster.by_name(name).and_then(|member| roster.sites().of_member(member.id)) {
            Some(site) if self.leases.unreachable(self.cx, self.peers, site).is_some() => {
                return Some(advise(check, message, self.site_remedy(site)).about(name));
            }
            Some(_) => format!("collective invite {name}"),
            None => format!("collective delete {name}"),
        };
        let firewall = if check == Check::MemberDown {
            ", or check that firewalls allow UDP and the MTU is at least 1280"
        } else {
            ""
        };
        let hint = format!("Start collectived on it{firewall}; if it is permanently lost: {removal}");
        Some(check.finding(message, hint).about(name))
    }
}

/// Returns a finding whose hint is printed from a remedy.
pub(super) fn advise(check: Check, message: String, remedy: Remedy) -> Health {
    let finding = check.finding(message, capitalized(&remedy.to_string()));
    Health { remedy: Some(Box::new(remedy)), ..finding }
}

pub(super) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}
