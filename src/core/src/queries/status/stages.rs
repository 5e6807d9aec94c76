//! The health checks about a member's life cycle, and about servers that answer but share no key with it.

use std::collections::BTreeSet;

use collective_api::{Check, Health, Severity};
use collective_protocols::key_mismatch::{Direction, KeyMismatch, RejectedKey};
use collective_types::name::MemberName;
use collective_types::roster::Member;

use super::health::capitalized;
use crate::life_cycle::{Milestone, SeedIntent, Stage};
use crate::view::CoreView;

impl CoreView<'_> {
    /// Returns the alert for a stage in which this member is out of service. It explains all other symptoms.
    pub(crate) fn out_of_service(&self) -> Option<Health> {
        let name = self.cx.name.as_ref().map_or("NAME", MemberName::as_str);
        let rejoin = format!("To rejoin, run on another member: collective invite {name}; then here: collective join");
        // The notice ends with the same advice, for refusals.
        let notice = self.cx.removed.as_deref().and_then(|notice| notice.split("; to rejoin").next());
        match self.stage() {
            Stage::Removed => Some(Check::Removed.finding(notice?, format!("{rejoin} -i TOKEN"))),
            Stage::Superseded => {
                let recovery = "if the others have no quorum, begin on one of them: collective recover --help; if they \
                    are all lost, save the nodes instead: collective node export --stale";
                Some(Check::Superseded.finding(notice?, format!("{rejoin} --replace -i TOKEN; {recovery}")))
            }
            Stage::Waiting => {
                let reason = self.machine.not_joined.as_deref().unwrap_or("it is contacting its seeds");
                let message = format!("this server has not joined yet, so it accepts no work: {reason}");
                Some(Check::NotJoined.finding(message, capitalized(self.waiting_hint())))
            }
            Stage::Joining => {
                let message = "this server is joining a collective, so it accepts no changes";
                Some(Check::Joining.finding(message, "Wait for the result: collective wait --quorum"))
            }
            Stage::Standalone | Stage::Isolated | Stage::Syncing | Stage::Active | Stage::OldDisk => None,
        }
    }

    /// Returns why a server that has seeds, and is not waiting for them, has not joined.
    pub(super) fn not_joined(&self) -> Option<Health> {
        let reason = self.machine.not_joined.as_ref()?;
        let has_token = self.cx.life.seeds == SeedIntent::Join;
        let is_undecided = self.stage() == Stage::Standalone && self.milestone() == Milestone::Created;
        if !self.follows_seeds() || self.stage() == Stage::Waiting || !(has_token || is_undecided) {
            return None;
        }
        let mut hint = "To join manually: collective join MEMBER -i TOKEN".to_owned();
        if !has_token && !self.is_taken_for_a_member() {
            hint.push_str("; if this is the first server of a new collective: collective init");
        }
        Some(
            Check::NotJoined
                .finding(format!("this member has not joined yet: {reason}"), hint)
                .with_severity(Severity::Warning),
        )
    }

    /// Returns the alert for a missing member at whose address a server answers.
    pub(super) fn key_mismatch(&self, member: &Member) -> Option<Health> {
        let KeyMismatch { address, rejected, .. } = self.mismatch_of(member)?;
        let name = &member.name;
        let symptom = match rejected {
            RejectedKey::Ours => format!("{name} answers at {address}, but rejects this member's key"),
            RejectedKey::Theirs => format!("{name} answers at {address}, but with an unknown key"),
        };
        // Without quorum, this member may be the outdated one. The alert about quorum has the advice.
        if !self.is_quorate(self.cx.now.boot) {
            let message = format!("{symptom}; one of the two was reinstalled, restored or offline for long");
            return Some(Check::KeyMismatch.finding(message, ""));
        }
        let message = format!("{symptom}; it was reinstalled or has an outdated member list, and may be acting alone");
        let hint =
            format!("Invite it again: collective invite {name}; then on {name}: collective join --replace -i TOKEN");
        Some(Check::KeyMismatch.finding(message, hint))
    }

    /// Returns the alert about servers that dial this one as a member, although the two share no member list.
    pub(super) fn unknown_callers(&self) -> Option<Health> {
        // The callers are then new members.
        if self.cannot_store_roster() {
            return None;
        }
        if let Some(callers) = self.callers(RejectedKey::Theirs) {
            let symptom = format!("servers with unknown keys connect to this member as their peer, from {callers}");
            if !self.cx.is_sole_voter() && self.is_quorate(self.cx.now.boot) {
                let hint = "Compare the member lists, and invite the outdated servers again: collective members";
                return Some(Check::UnknownPeer.finding(symptom, hint));
            }
            let message = format!("{symptom}; this member may have been restored from an old copy of its disk");
            let finding = Check::UnknownPeer.finding(message, capitalized(&self.rejoin_hint()));
            return Some(finding.with_severity(Severity::Critical));
        }
        if !matches!(self.stage(), Stage::Standalone | Stage::Waiting) {
            return None;
        }
        let callers = self.callers(RejectedKey::Ours)?;
        let message = format!(
            "servers at {callers} reject this server's key, because they expect another member at its address; it \
             may have been reinstalled or restored"
        );
        // Only a server with nodes can be a second manager.
        let severity = if self.user_data().is_some() { Severity::Critical } else { Severity::Warning };
        Some(Check::UnknownPeer.finding(message, capitalized(&self.rejoin_hint())).with_severity(severity))
    }

    /// Returns whether this member has received a new roster, which waits for its faulty disk.
    pub(super) fn cannot_store_roster(&self) -> bool {
        self.cx.fitness.condition().has_disk_fault() && self.membership.is_adopting(self.cx)
    }

    /// Returns whether other servers dial this one, and expect another key at its address.
    pub(crate) fn is_taken_for_a_member(&self) -> bool {
        self.callers(RejectedKey::Ours).is_some()
    }

    /// Returns how to regain quorum after a key mismatch, which restarts and network repairs cannot fix.
    pub(super) fn key_mismatch_hint(&self) -> Option<String> {
        let has_mismatch = self.cx.roster.members().any(|member| self.mismatch_of(member).is_some());
        if !has_mismatch && self.callers(RejectedKey::Theirs).is_none() {
            return None;
        }
        // Only a server that still has its key, or knows this member's, can have the collective's data.
        let has_survivor = self.callers(RejectedKey::Theirs).is_some()
            || self
                .cx
                .roster
                .members()
                .filter_map(|member| self.mismatch_of(member))
                .any(|it| it.rejected == RejectedKey::Ours);
        let first = if has_survivor {
            self.rejoin_hint()
        } else {
            "keep this member's data, which may be the only copy; if an address has changed: collective address MEMBER ADDR".to_owned()
        };
        Some(format!("{first}; if most voters have lost their data: collective recover --help"))
    }

    fn rejoin_hint(&self) -> String {
        let save = if self.user_data().is_some() {
            "save the nodes of this server: collective node export --stale; "
        } else {
            ""
        };
        format!(
            "{save}if the collective continues on the other servers, run on one of them: collective invite {}; then \
             here: collective join --replace -i TOKEN",
            self.cx.name_of(self.cx.me)
        )
    }

    fn mismatch_of(&self, member: &Member) -> Option<KeyMismatch> {
        // A server that was admitted a moment ago still answers with its previous key.
        if self.is_live(member.id) || self.settles_in(member.id) {
            return None;
        }
        self.cx.life.mismatches.iter().copied().find(|mismatch| {
            matches!(mismatch.direction, Direction::Outgoing(key) if member.fingerprints.contains(&key))
                && !self.cx.has_member_at(mismatch.address)
        })
    }

    /// Lists the addresses of callers whose handshakes fail in this way, unless another alert covers them.
    fn callers(&self, rejected: RejectedKey) -> Option<String> {
        let covered: Vec<_> = self.cx.roster.members().filter_map(|member| self.mismatch_of(member)).collect();
        let mut addresses = BTreeSet::new();
        for mismatch in &self.cx.life.mismatches {
            let Direction::Incoming(key) = mismatch.direction else { continue };
            // A new member may dial before this one has the roster with its key.
            let is_member = key.is_some_and(|key| self.cx.roster.by_fingerprint(key).is_some());
            let is_covered = covered.iter().any(|other| other.address == mismatch.address);
            if mismatch.rejected == rejected && !is_member && !is_covered && !self.cx.has_member_at(mismatch.address) {
                addresses.insert(mismatch.address.to_string());
            }
        }
        (!addresses.is_empty()).then(|| Vec::from_iter(addresses).join(", "))
    }
}
