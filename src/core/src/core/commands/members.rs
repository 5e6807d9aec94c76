//! The handlers of the commands that change the members and their invitations.

use std::time::Duration;

use collective_api::{Done, ErrorCode, Refusal, Request, Response, call};
use collective_planner::refusals::refuse_change;
use collective_protocols::invite::InviteTerms;
use collective_types::count::count;
use collective_types::roster::{Change, RosterError};

use crate::core::Core;
use crate::core::commands::dispatch::{Begun, Execute, Execution};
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
        let Execution { id, within, .. } = command;
        if core.cx.roster.len() == 1 {
            let message = "cannot leave: this is the only member of the collective";
            return Err(Refusal::new(ErrorCode::Usage, message, "to retire the collective, stop collectived"));
        }
        core.view().check_vote_is_dispensable(core.cx.me)?;
        if core.leave_site_first(id, core.cx.me, Request::Leave, within)? {
            return Ok(None);
        }
        core.ownership.stop_all(&mut core.cx, &mut core.services);
        core.leases.holder.release_all(core.cx.now.boot);
        let change = Change::Remove { id: core.cx.me };
        let me = core.cx.name_of(core.cx.me);
        core.membership.want_change(&core.cx, change, Origin::Request(id, format!("{me} left the collective")));
        Ok(None)
    }
}

impl Execute for call::Delete {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let Self { member: ref name, force, dry_run } = self;
        let Execution { id, within, .. } = command;

        let member = core.view().member_named(name)?;
        if member == core.cx.me {
            let message = "a member cannot delete itself";
            return Err(Refusal::new(ErrorCode::Usage, message, "to remove this member: collective leave"));
        }
        // The vote of a member that is down is lost already.
        if core.view().is_live(member) {
            core.view().check_vote_is_dispensable(member)?;
        }
        let change = Change::Remove { id: member };
        let site = match core.cx.roster.next(&change, core.cx.now.wall) {
            Ok(_) => None,
            Err(RosterError::MemberInSite(_, site)) => Some(site),
            Err(error) => return Err(refuse_change(&change, &error)),
        };
        if dry_run {
            let voters = core.cx.roster.voters().len() - usize::from(core.cx.roster.voters().contains(&member));
            let voters = count(voters, "voter");
            let mut changes =
                vec![format!("{name} would be permanently removed from the collective; {voters} would remain")];
            if core.view().is_live(member) && !force {
                changes.push(format!("{name} is alive, so deleting it requires --force"));
            }
            changes.extend(site.map(|site| match core.view().site_without(member) {
                Some(_) => format!("site {site} would continue without it"),
                None => format!("site {site} would end, and its nodes would have no manager until it is added again"),
            }));
            let message = format!("{name} would be deleted");
            return Ok(Some(Response::Done(Done { message, changes, dry_run: true, ..Done::default() })));
        }
        if core.view().is_live(member) && !force {
            let message =
                format!("{name} is alive; deleting it is permanent, and it would need a new invitation to rejoin");
            let hint =
                format!("on {name}, run collective leave; to delete it anyway: collective delete {name} --force");
            return Err(Refusal::new(ErrorCode::NeedsForce, message, hint));
        }
        if !core.leave_site_first(
            id,
            member,
            Request::Delete(call::Delete { member: name.clone(), force, dry_run }),
            within,
        )? {
            core.membership.want_change(&core.cx, change, Origin::Request(id, format!("{name} is deleted")));
        }
        Ok(None)
    }
}

impl Execute for call::SetTiming {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.membership.change_timing(&core.cx, &core.peers, command.id, &self.profile, self.force)?;
        Ok(None)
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
