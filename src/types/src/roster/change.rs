//! Roster changes, such as adding or removing a member: validates one and derives the next roster. A change adds or
//! removes at most one vote.

use minicbor::{Decode, Encode};

use super::{
    CONSUMED_KEPT, Consumed, Derived, MEMBERS_MAX, Member, REMOVED_MAX, Removed, Role, Roster, SITE_BYTES_MAX, Site,
    SitePhase, Timing,
};
use crate::identity::{Fingerprint, InviteId, MemberId};
use crate::name::{MemberName, NodeName, SiteName};
use crate::time::WallTime;

/// One change of the roster. Each epoch makes exactly one.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Change {
    /// Adds a member as a learner and counts a use of its invitation. Its name must be free.
    #[n(0)]
    Add {
        /// The new member. It starts as a learner whatever its `learner` field says, unless it is nonvoting.
        #[n(0)]
        member: Member,
        /// The invitation with which it joins.
        #[n(1)]
        invite: InviteId,
        /// When that invitation expires.
        #[n(2)]
        expires: WallTime,
        /// How many members may join with that invitation.
        #[n(3)]
        uses_max: u32,
    },
    /// Gives a learner its vote. R3.
    #[n(1)]
    Promote {
        /// The member.
        #[n(0)]
        id: MemberId,
    },
    /// Removes a member for good.
    #[n(2)]
    Remove {
        /// The member.
        #[n(0)]
        id: MemberId,
    },
    /// Changes a member's role. A member that gains a vote becomes a learner first.
    #[n(3)]
    SetRole {
        /// The member.
        #[n(0)]
        id: MemberId,
        /// Its new role.
        #[n(1)]
        role: Role,
    },
    /// Accepts a second key of a member: the first half of a key rotation.
    #[n(4)]
    AddFingerprint {
        /// The member.
        #[n(0)]
        id: MemberId,
        /// The new key.
        #[n(1)]
        fingerprint: Fingerprint,
    },
    /// Drops all keys of a member but one: the second half of a key rotation.
    #[n(5)]
    KeepFingerprint {
        /// The member.
        #[n(0)]
        id: MemberId,
        /// The key that stays.
        #[n(1)]
        fingerprint: Fingerprint,
    },
    /// Adds a member like [`Self::Add`], in place of a lost member with the same name.
    #[n(6)]
    Replace {
        /// The new member.
        #[n(0)]
        member: Member,
        /// The invitation with which it joins.
        #[n(1)]
        invite: InviteId,
        /// When that invitation expires.
        #[n(2)]
        expires: WallTime,
        /// How many members may join with that invitation.
        #[n(3)]
        uses_max: u32,
        /// The lost member. No other member is replaced, even if it has the name by then.
        #[n(4)]
        lost: MemberId,
    },
    /// Renames a member.
    #[n(7)]
    Rename {
        /// The member.
        #[n(0)]
        id: MemberId,
        /// Its new name.
        #[n(1)]
        name: MemberName,
    },
    /// Changes the timing. If leases become shorter, the roster records the former timing. R16.
    #[n(8)]
    SetTiming {
        /// The new timing.
        #[n(0)]
        timing: Timing,
    },
    /// Drops the former timing once its leases have expired. R16.
    #[n(9)]
    DropFormerTiming,
    /// Begins the joint phase in which a new site takes its nodes over. R20.
    #[n(10)]
    AddSite {
        /// The site.
        #[n(0)]
        site: Site,
    },
    /// Begins the joint phase in which a site hands its nodes back. A site that is still being added ends at once.
    #[n(11)]
    EndSite {
        /// The site.
        #[n(0)]
        name: SiteName,
    },
    /// Lets a site that is handing its nodes back keep them.
    #[n(12)]
    ResumeSite {
        /// The site.
        #[n(0)]
        name: SiteName,
    },
    /// Ends a joint phase, once the older grants have expired and the data has moved.
    #[n(13)]
    CompleteSite {
        /// The site.
        #[n(0)]
        name: SiteName,
    },
    /// Ends a site without its quorum, and removes its members.
    #[n(14)]
    AbandonSite {
        /// The site.
        #[n(0)]
        name: SiteName,
    },
    /// Begins to end the site of this name, after which it is added again with other members or nodes.
    #[n(15)]
    ChangeSite {
        /// The site as it is to become.
        #[n(0)]
        site: Site,
    },
}

impl Change {
    /// Returns the member that the change is about, or the all-zero ID if it is about the timing or a site.
    pub const fn subject(&self) -> MemberId {
        match self {
            Self::Add { member, .. } | Self::Replace { member, .. } => member.id,
            Self::Promote { id }
            | Self::Remove { id }
            | Self::SetRole { id, .. }
            | Self::AddFingerprint { id, .. }
            | Self::KeepFingerprint { id, .. }
            | Self::Rename { id, .. } => *id,
            Self::SetTiming { .. }
            | Self::DropFormerTiming
            | Self::AddSite { .. }
            | Self::ChangeSite { .. }
            | Self::EndSite { .. }
            | Self::ResumeSite { .. }
            | Self::CompleteSite { .. }
            | Self::AbandonSite { .. } => MemberId([0; 16]),
        }
    }

    /// Returns whether `roster` already reflects this change, whichever proposal caused that.
    pub fn is_made_in(&self, roster: &Roster) -> bool {
        let subject = roster.member(self.subject());
        let phase = |name| roster.sites.get(name).map(|site| site.phase);
        match self {
            Self::Add { .. } | Self::Replace { .. } => subject.is_some(),
            Self::Rename { name, .. } => subject.is_some_and(|member| member.name == *name),
            Self::Promote { .. } => subject.is_some_and(Member::is_voter),
            Self::Remove { .. } => subject.is_none(),
            Self::SetRole { role, .. } => subject.is_some_and(|member| member.role == *role),
            Self::AddFingerprint { fingerprint, .. } => {
                subject.is_some_and(|member| member.fingerprints.contains(fingerprint))
            }
            Self::KeepFingerprint { fingerprint, .. } => {
                subject.is_some_and(|member| member.fingerprints == [*fingerprint])
            }
            Self::SetTiming { timing } => roster.timing == *timing,
            Self::DropFormerTiming => roster.former_timing.is_none(),
            Self::AddSite { site } => roster.sites.get(&site.name).is_some_and(|added| added.is_like(site)),
            Self::ChangeSite { site } => {
                roster.next_site(&site.name).or(roster.sites.get(&site.name)).is_some_and(|next| next.is_like(site))
            }
            Self::EndSite { name } => {
                matches!(phase(name), None | Some(SitePhase::Ending)) && roster.next_site(name).is_none()
            }
            Self::ResumeSite { name } => phase(name) == Some(SitePhase::Active),
            Self::CompleteSite { name } => matches!(phase(name), None | Some(SitePhase::Active)),
            Self::AbandonSite { name } => phase(name).is_none(),
        }
    }
}

/// Why a change cannot be made to a roster. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RosterError {
    /// The member is not on the roster.
    #[error("member not found")]
    NoSuchMember,
    /// The invitation has no uses left.
    #[error("the invitation was already used")]
    InviteUsed,
    /// Another member has the name.
    #[error("a member named {0} already exists")]
    NameInUse(MemberName),
    /// The key belongs to a member, or belonged to a removed one with another name.
    #[error("the key is already in use by {0}")]
    KeyInUse(MemberName),
    /// The member's id is on the roster already.
    #[error("{0} is already a member")]
    IsMember(MemberName),
    /// A new member must present exactly one key.
    #[error("a new member must have exactly one key")]
    OneKey,
    /// Two keys are accepted already. One of them must be dropped first.
    #[error("a key rotation is already in progress for this member; wait for it to finish")]
    Rotating,
    /// The member was removed before. It must join again with a new id.
    #[error("the member was removed in epoch {0}")]
    WasRemoved(u64),
    /// The change would leave no voter.
    #[error("the last voter cannot be removed")]
    LastVoter,
    /// The change would change nothing.
    #[error("nothing would change")]
    NoChange,
    /// The member to replace is the only voter, and its replacement has no vote yet. R2, R3.
    #[error("the member to replace is the only voter")]
    ReplacesVoter,
    /// The roster is full.
    #[error("the collective has reached the limit of {MEMBERS_MAX} members")]
    Full,
    /// No site has the name.
    #[error("site not found")]
    NoSuchSite,
    /// Another site has the name.
    #[error("a site named {0} already exists")]
    SiteExists(SiteName),
    /// The member belongs to a site, which must end first.
    #[error("{0} is a member of site {1}")]
    MemberInSite(MemberName, SiteName),
    /// The node belongs to another site.
    #[error("{0} belongs to site {1}")]
    NodeInSite(NodeName, SiteName),
    /// Removing the members of the site would take several votes at once. R2.
    #[error("more than one member of the site has a vote")]
    SiteHasVoters,
    /// The node names of the sites do not fit into a roster.
    #[error("the node names of all sites together exceed the limit of {SITE_BYTES_MAX} bytes")]
    SitesFull,
    /// Another site is being changed.
    #[error("site {0} is being changed")]
    SiteChanging(SiteName),
}

impl Roster {
    /// Makes the roster of the next epoch.
    ///
    /// `now` only serves to forget expired invitations.
    ///
    /// [`RosterError`] when the change cannot be made; this roster stays unchanged.
    pub fn next(&self, change: &Change, now: WallTime) -> Result<Self, RosterError> {
        let mut next = self.clone();
        next.version = self.version.next();
        next.previous = self.hash();
        next.consumed.retain(|_, consumed| consumed.expires.plus(CONSUMED_KEPT) >= now);
        match change {
            Change::Add { member, invite, expires, uses_max } => {
                next.use_up(*invite, *expires, *uses_max)?;
                next.add(member, None)?;
            }
            Change::Replace { member, invite, expires, uses_max, lost } => {
                next.use_up(*invite, *expires, *uses_max)?;
                next.add(member, Some(*lost))?;
            }
            Change::Rename { id, name } => next.rename(*id, name)?,
            Change::Promote { id } => {
                let member = next.member_mut(*id)?;
                if !member.learner {
                    return Err(RosterError::NoChange);
                }
                member.learner = false;
            }
            Change::Remove { id } => next.remove(*id)?,
            Change::SetRole { id, role } => next.set_role(*id, *role)?,
            Change::AddFingerprint { id, fingerprint } => {
                let member = next.member_mut(*id)?;
                if member.fingerprints.contains(fingerprint) {
                    return Err(RosterError::NoChange);
                }
                if member.fingerprints.len() > 1 {
                    // Either key may be the one in use; only the member knows which.
                    return Err(RosterError::Rotating);
                }
                let name = member.name.clone();
                next.check_key_unused(*fingerprint, &name)?;
                next.member_mut(*id)?.fingerprints.push(*fingerprint);
            }
            Change::KeepFingerprint { id, fingerprint } => {
                let member = next.member_mut(*id)?;
                if !member.fingerprints.contains(fingerprint) || member.fingerprints.len() == 1 {
                    return Err(RosterError::NoChange);
                }
                member.fingerprints = vec![*fingerprint];
            }
            Change::SetTiming { timing } => next.set_timing(*timing)?,
            Change::DropFormerTiming => {
                next.former_timing.take().ok_or(RosterError::NoChange)?;
            }
            Change::AddSite { site } => next.add_site(site)?,
            Change::ChangeSite { site } => next.change_site(site)?,
            // The site is ending already, and now stays ended.
            Change::EndSite { name } if self.next_site(name).is_some() => next.next_site = None,
            Change::CompleteSite { name } if self.next_site(name).is_some() => next.replace_site(name),
            Change::EndSite { name } => next.move_site(name, |phase| match phase {
                SitePhase::Adding => None,
                SitePhase::Active | SitePhase::Ending => Some(SitePhase::Ending),
            })?,
            Change::ResumeSite { name } => next.move_site(name, |phase| match phase {
                SitePhase::Adding => Some(SitePhase::Adding),
                SitePhase::Active | SitePhase::Ending => Some(SitePhase::Active),
            })?,
            Change::CompleteSite { name } => next.move_site(name, |phase| match phase {
                SitePhase::Adding | SitePhase::Active => Some(SitePhase::Active),
                SitePhase::Ending => None,
            })?,
            Change::AbandonSite { name } => next.abandon_site(name)?,
        }
        if next.voters().is_empty() {
            return Err(RosterError::LastVoter);
        }
        Ok(next)
    }

    /// Counts a use of an invitation, if it has one left.
    fn use_up(&mut self, invite: InviteId, expires: WallTime, uses_max: u32) -> Result<(), RosterError> {
        if self.uses(invite) >= uses_max {
            return Err(RosterError::InviteUsed);
        }
        self.consumed.entry(invite).or_insert(Consumed { uses: 0, expires }).uses += 1;
        Ok(())
    }

    fn add(&mut self, member: &Member, lost: Option<MemberId>) -> Result<(), RosterError> {
        if let Some(removed) = self.removed.get(&member.id) {
            return Err(RosterError::WasRemoved(removed.epoch));
        }
        if let Some(present) = self.members.get(&member.id) {
            // R2: overwriting an existing entry could move a second vote.
            return Err(RosterError::IsMember(present.name.clone()));
        }
        let [fingerprint] = member.fingerprints[..] else {
            return Err(RosterError::OneKey);
        };
        self.check_key_unused(fingerprint, &member.name)?;
        if let Some((stale, is_voter)) = self.by_name(&member.name).map(|stale| (stale.id, stale.is_voter())) {
            // If two members join under one name at the same time, the second must not replace the first.
            if lost != Some(stale) {
                return Err(RosterError::NameInUse(member.name.clone()));
            }
            if is_voter && self.voters().len() == 1 {
                return Err(RosterError::ReplacesVoter);
            }
            self.check_outside_sites(stale)?;
            // R2: the lost member's vote goes in this epoch. The new learner gets its vote in a later one.
            self.forget(stale);
        }
        if self.members.len() >= MEMBERS_MAX {
            return Err(RosterError::Full);
        }
        let mut member = member.clone();
        member.learner = member.role.votes();
        self.derived = Derived::default();
        self.members.insert(member.id, member);
        Ok(())
    }

    fn rename(&mut self, id: MemberId, name: &MemberName) -> Result<(), RosterError> {
        match self.by_name(name) {
            Some(holder) if holder.id == id => return Err(RosterError::NoChange),
            Some(holder) => return Err(RosterError::NameInUse(holder.name.clone())),
            None => {}
        }
        self.member_mut(id)?.name = name.clone();
        Ok(())
    }

    fn remove(&mut self, id: MemberId) -> Result<(), RosterError> {
        if !self.members.contains_key(&id) {
            return Err(RosterError::NoSuchMember);
        }
        self.check_outside_sites(id)?;
        self.forget(id);
        Ok(())
    }

    /// Moves a member to the removed members.
    pub(super) fn forget(&mut self, id: MemberId) {
        self.derived = Derived::default();
        self.leave_site(id);
        if let Some(member) = self.members.remove(&id) {
            let removed = Removed { name: member.name, epoch: self.version.epoch, fingerprints: member.fingerprints };
            self.removed.insert(id, removed);
        }
        while self.removed.len() > REMOVED_MAX {
            let oldest = self.removed.iter().min_by_key(|(id, removed)| (removed.epoch, **id)).map(|(id, _)| *id);
            oldest.and_then(|id| self.removed.remove(&id));
        }
    }

    fn set_role(&mut self, id: MemberId, role: Role) -> Result<(), RosterError> {
        let member = self.member_mut(id)?;
        if member.role == role {
            return Err(RosterError::NoChange);
        }
        let had_vote = member.is_voter();
        member.role = role;
        member.learner = role.votes() && !had_vote;
        Ok(())
    }

    fn set_timing(&mut self, timing: Timing) -> Result<(), RosterError> {
        if self.timing == timing {
            return Err(RosterError::NoChange);
        }
        let longest = self.former_timing.unwrap_or(self.timing);
        self.former_timing = (longest.quiet() > timing.quiet()).then_some(longest);
        self.timing = timing;
        Ok(())
    }

    fn member_mut(&mut self, id: MemberId) -> Result<&mut Member, RosterError> {
        self.derived = Derived::default();
        self.members.get_mut(&id).ok_or(RosterError::NoSuchMember)
    }

    /// Checks that no other name has this key. A key belongs to one name permanently: its host may join again with it,
    /// but no other host may.
    fn check_key_unused(&self, fingerprint: Fingerprint, name: &MemberName) -> Result<(), RosterError> {
        let present = self.members.values().map(|member| (&member.name, &member.fingerprints));
        let removed = self.removed.values().map(|removed| (&removed.name, &removed.fingerprints));
        match present.chain(removed).find(|(holder, keys)| *holder != name && keys.contains(&fingerprint)) {
            Some((holder, _)) => Err(RosterError::KeyInUse(holder.clone())),
            None => Ok(()),
        }
    }
}
