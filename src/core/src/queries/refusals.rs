//! Checks whether this member can serve a request in its current state.

use collective_api::{ErrorCode, Needs, Refusal, Request, Standing};
use collective_planner::refusals::member_named;
use collective_protocols::fitness::Fault;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::quorum::majority;
use collective_types::time::Instant;

use crate::view::CoreView;

impl CoreView<'_> {
    /// Implements the table "Without quorum": a request that needs a seated member is refused before anything is
    /// stored.
    pub(crate) fn check_allowed(&self, request: &Request) -> Result<(), Refusal> {
        self.check_stage(request.needs())?;
        if request.works_at_site() && self.serves_site(self.cx.now.boot) {
            return Ok(());
        }
        self.check_needs(request.needs(), matches!(request, Request::SecretKeys))
    }

    /// R20: returns whether this member serves requests for the nodes of its site without the collective.
    pub(crate) fn serves_site(&self, now: Instant) -> bool {
        self.is_autonomous(now) && self.cx.stopping.is_none() && !self.cx.stores_nothing()
    }

    /// Like [`Self::check_allowed`], for a request that is being planned.
    pub(crate) fn check_needs(&self, needs: Needs, is_for_keys: bool) -> Result<(), Refusal> {
        if needs == Needs::Nothing {
            return Ok(());
        }
        self.check_stage(needs)?;
        if self.is_autonomous(self.cx.now.boot) && self.cx.stores_nothing() {
            return Err(self.cx.fitness.disk_refusal("it cannot serve its site"));
        }
        // R5: quorum is checked at this moment. The result of the last update may be older than the lease.
        if !self.is_quorate(self.cx.now.boot) {
            let refusal = self.no_quorum();
            // The refusal's own hint helps with read requests. The keys of secrets are never returned without quorum.
            let is_read = needs == Needs::Quorum && !is_for_keys;
            return Err(if self.cx.removed.is_some() {
                refusal
            } else if let Some(site) = self.cx.site()
                && self.is_autonomous(self.cx.now.boot)
            {
                let hint =
                    format!("site {} cannot do this alone; repeat the command once it has reconnected", site.name);
                Refusal { hint, ..refusal }
            } else if self.leases.is_starting(self.cx, self.peers) {
                Refusal { hint: "wait for quorum: collective wait --quorum".into(), ..refusal }
            } else if is_read {
                refusal
            } else {
                Refusal { hint: self.quorum_hint(), ..refusal }
            });
        }
        if needs == Needs::Quorum && self.cx.stores_nothing() {
            return Err(self.cx.fitness.disk_refusal("its data may be out of date, and can only be read with --stale"));
        }
        if self.leases.standing != Standing::Seated || self.cx.stopping.is_some() {
            return Err(Refusal::new(
                ErrorCode::TryAgain,
                "this member has quorum, but is still resyncing its data",
                "try again shortly; for progress: collective status",
            ));
        }
        Ok(())
    }

    /// Checks that a majority of the voters may confirm a write. Unlike for nodes that wait for a manager, members that
    /// were not heard yet count as able to: quorum is checked elsewhere.
    ///
    /// # Errors
    /// A refusal when too many voters refuse writes.
    pub(crate) fn check_others_store(&self) -> Result<(), Refusal> {
        let voters = self.cx.roster.voters();
        let full = voters.iter().filter(|id| **id != self.cx.me && self.peers.condition(self.cx, **id).refuses_writes);
        let full: Vec<_> = full.map(|id| self.cx.name_of(*id).to_string()).collect();
        if voters.len() - full.len() >= majority(voters.len()) || self.cx.is_autonomous {
            return Ok(());
        }
        let message = format!("cannot write because these voters have a full or hung disk: {}", full.join(", "));
        // A hung disk may return by itself, but a full one needs a person.
        let with_space = voters.iter().filter(|id| !self.peers.condition(self.cx, **id).has(Fault::DiskFull));
        let code = if with_space.count() >= majority(voters.len()) { ErrorCode::TryAgain } else { ErrorCode::Failure };
        Err(Refusal::new(code, message, "for the cause on each of them: collective status").for_other_host())
    }

    /// Refuses to take a vote away if the quorum would then depend on voters that cannot store the new roster.
    pub(crate) fn check_vote_is_dispensable(&self, member: MemberId) -> Result<(), Refusal> {
        let mut voters = self.cx.roster.voters().clone();
        let has_vote = voters.remove(&member);
        let sick = voters.iter().filter(|id| self.peers.condition(self.cx, **id).refuses_writes);
        let sick: Vec<_> = sick.map(|id| self.cx.name_of(*id).to_string()).collect();
        let is_sick_itself = self.peers.condition(self.cx, member).refuses_writes;
        if !has_vote || is_sick_itself || sick.is_empty() || voters.len() - sick.len() >= majority(voters.len()) {
            return Ok(());
        }
        let message = format!(
            "writes would stop without the vote of {}, because these voters have a full or hung disk: {}",
            self.cx.name_of(member),
            sick.join(", ")
        );
        Err(Refusal::new(ErrorCode::TryAgain, message, "repair or delete those members first: collective status"))
    }

    /// Refuses a name that differs from a member's only in letter case, because people would confuse the two.
    pub(crate) fn refuse_namesake(&self, name: &MemberName) -> Result<(), Refusal> {
        let Some(member) = self.cx.roster.namesake(name) else { return Ok(()) };
        let message =
            format!("a member named {} already exists; member names must differ in more than letter case", member.name);
        let hint = format!("write {} to refer to that member, or choose another name", member.name);
        Err(Refusal::new(ErrorCode::Exists, message, hint))
    }

    pub(crate) fn member_named(&self, name: &MemberName) -> Result<MemberId, Refusal> {
        member_named(&self.cx.roster, name)
    }
}
