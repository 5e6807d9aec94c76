//! The handlers of the commands that change the members and their invitations.

use std::time::Duration;

use collective_api::{Done, ErrorCode, Refusal, Request, Response, call};
use collective_planner::refusals::refuse_change;
use collective_protocols::invite::InviteTerms;
use collective_types::count::count;
use collective_types::name::MemberName;
use collective_types::roster::{Change, RosterError};

use crate::core::Core;
use crate::core::commands::dispatch::{Begun, Execute, Execution};
use crate::event::RequestId;
use crate::membership::changes::Origin;

impl Execute for call::Invite {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.view().refuse_namesake(&self.name)?;
        check_stores_invitations(core)?;

        let Self { name, role, ttl_ms, uses } = self;
        let terms = InviteTerms { name, role, ttl: Duration::from_millis(ttl_ms), uses };
        let until = core.cx.now.boot + command.within;
        let Core { cx, peers, leases, data, membership, .. } = core;
        membership.invite(cx, (peers, leases, data), (command.id, until), terms, &command.entropy);
        Ok(None)
    }
}

impl Execute for call::RevokeInvite {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        check_stores_invitations(core)?;
        let until = core.cx.now.boot + command.within;
        core.membership.revoke_invite(&mut core.cx, &core.data, (command.id, until), &self.name);
        Ok(None)
    }
}

impl Execute for call::Leave {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.ask_leave(command.id, command.within)
    }
}

impl Execute for call::Delete {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.ask_delete(command.id, &self.member, (self.force, self.dry_run), command.within)
    }
}

impl Execute for call::SetRole {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.ask_role(command.id, &self.member, self.role, command.within)
    }
}

impl Execute for call::SetTiming {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.membership.change_timing(&core.cx, &core.peers, command.id, &self.profile, self.force)?;
        Ok(None)
    }
}

impl Execute for call::RenameMember {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.ask_rename(command.id, &self.member, self.to)
    }
}

impl Execute for call::SetAddresses {
    fn execute(self, core: &mut Core, _: Execution) -> Begun {
        let member = core.view().member_named(&self.member)?;
        core.peers.set_addresses(&mut core.cx, member, &self.member, &self.addresses).map(Some)
    }
}

fn check_stores_invitations(core: &Core) -> Result<(), Refusal> {
    if core.cx.stores_nothing() { Err(core.cx.fitness.disk_refusal("it cannot store invitations")) } else { Ok(()) }
}

impl Core {
    fn ask_leave(&mut self, id: RequestId, within: Duration) -> Begun {
        if self.cx.roster.len() == 1 {
            let message = "cannot leave: this is the only member of the collective";
            return Err(Refusal::new(ErrorCode::Usage, message, "to retire the collective, stop collectived"));
        }
        self.view().check_vote_is_dispensable(self.cx.me)?;
        if self.leave_site_first(id, self.cx.me, Request::Leave, within)? {
            return Ok(None);
        }
        self.ownership.stop_all(&mut self.cx, &mut self.services);
        self.leases.holder.release_all(self.cx.now.boot);
        let change = Change::Remove { id: self.cx.me };
        let me = self.cx.name_of(self.cx.me);
        self.membership.want_change(&self.cx, change, Origin::Request(id, format!("{me} left the collective")));
        Ok(None)
    }

    fn ask_delete(
        &mut self,
        id: RequestId,
        name: &MemberName,
        (force, dry_run): (bool, bool),
        within: Duration,
    ) -> Begun {
        let member = self.view().member_named(name)?;
        if member == self.cx.me {
            let message = "a member cannot delete itself";
            return Err(Refusal::new(ErrorCode::Usage, message, "to remove this member: collective leave"));
        }
        // The vote of a member that is down is lost already.
        if self.view().is_live(member) {
            self.view().check_vote_is_dispensable(member)?;
        }
        let change = Change::Remove { id: member };
        let site = match self.cx.roster.next(&change, self.cx.now.wall) {
            Ok(_) => None,
            Err(RosterError::MemberInSite(_, site)) => Some(site),
            Err(error) => return Err(refuse_change(&change, &error)),
        };
        if dry_run {
            let voters = self.cx.roster.voters().len() - usize::from(self.cx.roster.voters().contains(&member));
            let voters = count(voters, "voter");
            let mut changes =
                vec![format!("{name} would be permanently removed from the collective; {voters} would remain")];
            if self.view().is_live(member) && !force {
                changes.push(format!("{name} is alive, so deleting it requires --force"));
            }
            changes.extend(site.map(|site| match self.view().site_without(member) {
                Some(_) => format!("site {site} would continue without it"),
                None => format!("site {site} would end, and its nodes would have no manager until it is added again"),
            }));
            let message = format!("{name} would be deleted");
            return Ok(Some(Response::Done(Done { message, changes, dry_run: true, ..Done::default() })));
        }
        if self.view().is_live(member) && !force {
            let message =
                format!("{name} is alive; deleting it is permanent, and it would need a new invitation to rejoin");
            let hint =
                format!("on {name}, run collective leave; to delete it anyway: collective delete {name} --force");
            return Err(Refusal::new(ErrorCode::NeedsForce, message, hint));
        }
        if !self.leave_site_first(
            id,
            member,
            Request::Delete(call::Delete { member: name.clone(), force, dry_run }),
            within,
        )? {
            self.membership.want_change(&self.cx, change, Origin::Request(id, format!("{name} is deleted")));
        }
        Ok(None)
    }
}
