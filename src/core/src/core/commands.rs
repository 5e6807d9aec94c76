//! Dispatches administrator requests. Commands become writes, roster changes and actions; reads go on to `queries`.

pub(crate) mod pipeline;
mod remote_queries;
mod rename_member;
mod roles;
pub(crate) mod sites;
mod turns;

use std::time::Duration;

use collective_api::internal::Internal;
use collective_api::operation::Operation;
use collective_api::{
    Done, ErrorCode, HAND_OVER_MAX, LIST_ACTIONS, Needs, ReadBarrier, Refusal, Request, Response, ServedBy, Standing,
    call, internal,
};
use collective_planner::lookups::unserved;
use collective_planner::planning::{Resolved, Subject};
use collective_planner::refusals::refuse_change;
use collective_protocols::invite::InviteTerms;
use collective_types::count::count;
use collective_types::identity::Fingerprint;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::{Change, RosterError};
use collective_types::time::Instant;

use crate::calls::encoding::{ActionRequest, RequestedBy, Task};
use crate::core::Core;
use crate::event::RequestId;
use crate::membership::changes::Origin;
use crate::operations::actions::ActionInputs;

/// A request that may have to wait.
#[derive(Debug)]
pub(crate) struct Deferred {
    pub(crate) id: RequestId,
    pub(crate) request: Request,
    /// When the requester stops waiting.
    pub(crate) until: Instant,
    pub(crate) entropy: Box<[u8; 40]>,
}

impl Core {
    /// Answers a request, or starts executing it. Returns false for a query, which changes nothing.
    pub(crate) fn on_request(
        &mut self,
        id: RequestId,
        request: Request,
        within: Duration,
        entropy: Box<[u8; 40]>,
    ) -> bool {
        // The first grants under a new roster are on their way. A refusal for missing quorum would be correct but
        // useless.
        if self.leases.changing_over.is_some() {
            self.deferred.push(Deferred { id, request, until: self.cx.now.boot + within, entropy });
            return true;
        }
        if let Err(refusal) = self.view().check_allowed(&request) {
            self.cx.reply(id, refusal);
            return false;
        }
        let until = self.cx.now.boot + within;
        let resolved = match &request {
            // The user's rights must be checked after the read barrier, because they may have been revoked.
            _ if self.cx.limited(id).is_some() && request.needs() == Needs::Seat => None,
            // The manager passes the read barrier before an action changes anything.
            Request::Run(call::Run { nodes, .. }) => self.view().named_nodes(nodes).map(Resolved::Nodes),
            Request::Changing(call::Changing { nodes: Some(_) })
            | Request::Log(call::Log { nodes: Some(_), .. })
            | Request::Members(call::Members { expression: Some(_) })
            | Request::Quorum(call::Quorum { without: Some(_) }) => None,
            _ => match request.served_by() {
                ServedBy::Command(ReadBarrier::Wait | ReadBarrier::Locked(_)) => None,
                _ => Some(Resolved::Nothing),
            },
        };
        let changes_state = resolved.is_none() || matches!(request.served_by(), ServedBy::Command(_));
        match resolved {
            Some(resolved) => self.execute(Deferred { id, request, until, entropy }, resolved),
            None => self.enqueue(id, Subject::Request(request), until, entropy),
        }
        changes_state
    }

    /// Executes a request that is allowed and writes no values. `resolved` is what its noderange selects.
    fn execute(&mut self, deferred: Deferred, resolved: Resolved) {
        let Deferred { id, request, until, entropy } = deferred;
        if !matches!(request.served_by(), ServedBy::Command(_)) {
            let members = if let Resolved::Members(members) = &resolved { Some(&members[..]) } else { None };
            let response = self.view().look_up(&request, members).unwrap_or_else(Response::from);
            return self.cx.reply(id, response);
        }
        match self.begin_command(id, (request, resolved), until.since(self.cx.now.boot), &entropy) {
            Ok(Some(response)) => self.cx.reply(id, response),
            Ok(None) => self.log.on_begun(&mut self.cx, id),
            Err(refusal) => self.cx.reply(id, refusal),
        }
    }

    /// Begins a command. Returns the response, unless that comes later.
    fn begin_command(
        &mut self,
        id: RequestId,
        (request, resolved): (Request, Resolved),
        within: Duration,
        entropy: &[u8; 40],
    ) -> Result<Option<Response>, Refusal> {
        match request {
            Request::Ping(call::Ping { member }) => self.ask_ping(id, &member, within),
            Request::Invite(call::Invite { name, .. }) if self.cx.roster.namesake(&name).is_some() => {
                self.view().refuse_namesake(&name).map(|()| None)
            }
            Request::Invite { .. } | Request::RevokeInvite { .. } if self.cx.stores_nothing() => {
                Err(self.cx.fitness.disk_refusal("it cannot store invitations"))
            }
            Request::Invite(call::Invite { name, role, ttl_ms, uses }) => {
                let until = self.cx.now.boot + within;
                self.membership.invite(
                    &mut self.cx,
                    (&self.peers, &self.leases, &self.data),
                    (id, until),
                    InviteTerms { name, role, ttl: Duration::from_millis(ttl_ms), uses },
                    entropy,
                );
                Ok(None)
            }
            Request::Running(call::Running { member }) => self.ask_running(id, &member, within),
            Request::Log(call::Log { since_ms, last, filter, .. }) => {
                self.ask_log(id, resolved, (since_ms, last, filter), within);
                Ok(None)
            }
            Request::At(call::At { member, call: question }) => self.ask_member(id, &member, question, within),
            Request::Converge => {
                self.data.exchange(&self.cx, id, within);
                Ok(None)
            }
            Request::RevokeInvite(call::RevokeInvite { name }) => {
                let until = self.cx.now.boot + within;
                self.membership.revoke_invite(&mut self.cx, &self.data, (id, until), &name);
                Ok(None)
            }
            Request::Leave => self.ask_leave(id, within),
            Request::Delete(call::Delete { member, force, dry_run }) => {
                self.ask_delete(id, &member, (force, dry_run), within)
            }
            Request::SetRole(call::SetRole { member, role }) => self.ask_role(id, &member, role, within),
            Request::SetTiming(call::SetTiming { profile, force }) => {
                self.membership.change_timing(&self.cx, &self.peers, id, &profile, force).map(|()| None)
            }
            Request::AddSite { .. } => {
                let Resolved::Site(site, done) = resolved else { return Err(unserved()) };
                self.ask_add_site(id, *site, *done, within);
                Ok(None)
            }
            Request::ChangeSite { .. } => {
                let Resolved::Site(site, done) = resolved else { return Err(unserved()) };
                self.ask_change_site(id, *site, *done, within);
                Ok(None)
            }
            Request::EndSite(call::EndSite { site, is_gone, .. }) => {
                let Resolved::Site(_, done) = resolved else { return Err(unserved()) };
                self.ask_end_site(id, site, is_gone, *done, within);
                Ok(None)
            }
            Request::RenameMember(call::RenameMember { member, to }) => self.ask_rename(id, &member, to),
            Request::SetAddresses(call::SetAddresses { member, addresses }) => {
                let id = self.view().member_named(&member);
                id.and_then(|id| self.peers.set_addresses(&mut self.cx, id, &member, &addresses)).map(Some)
            }
            Request::Run(call::Run { action, arguments, number, anyway, part_of, .. }) => {
                let task = task_of(action, arguments)?;
                let nodes = resolved.into_nodes().unwrap_or_default();
                self.begin(
                    id,
                    ActionRequest {
                        nodes,
                        task,
                        within,
                        by: RequestedBy { user: self.cx.user_of(id), anyway, part_of, ..RequestedBy::default() },
                    },
                );
                self.actions.number_run(id, number);
                Ok(None)
            }
            Request::Internal(Internal::Monitor(internal::Monitor { action, nodes, is_off: false })) => {
                self.actions.monitor(&mut self.cx, id, action, nodes, within);
                Ok(None)
            }
            Request::Internal(Internal::Monitor(internal::Monitor { action, nodes, is_off: true })) => {
                nodes.into_iter().for_each(|node| self.states.note(&self.cx, node, action.clone(), None));
                Ok(Some(Response::done("the monitored states of these nodes were cleared")))
            }
            Request::Changing { .. } => Ok(Some(Response::Machines(self.actions.changing(resolved.into_nodes())))),
            Request::RunSoFar(call::RunSoFar { number, after }) => {
                if let Some(person) = self.cx.limited(id)
                    && self.actions.is_run_of_other(number, self.cx.user_of(id).as_deref())
                {
                    self.view().check_foreign_output(person)?;
                }
                self.actions.so_far(number, after).map(Some)
            }
            Request::JobOutput(call::JobOutput { job, after }) => {
                Ok(Some(Response::JobOutput(self.jobs.output(&self.cx, &job, after)?)))
            }
            Request::BootSettings(call::BootSettings { node, ticket }) => {
                Ok(Some(Response::BootSettings(self.view().boot_settings(&node, ticket.as_ref())?)))
            }
            Request::HandOver(call::HandOver { nodes, to, wait }) => self.ask_hand_over(id, nodes, (&to, wait), within),
            _ => Err(unserved()),
        }
    }

    /// Sends an order to the managers of its nodes.
    pub(super) fn begin(&mut self, id: RequestId, request: ActionRequest) {
        let Self { cx, peers, leases, data, ownership, services, actions, .. } = self;
        actions.run(cx, ActionInputs { peers, leases, data, ownership, services }, id, request);
    }

    /// Handles the requests that arrived while the first grants under a new roster were on their way.
    pub(crate) fn answer_deferred(&mut self) {
        for Deferred { id, request, until, entropy } in std::mem::take(&mut self.deferred) {
            self.on_request(id, request, until.since(self.cx.now.boot), entropy);
        }
    }

    /// Fails the deferred requests whose requesters stop waiting.
    pub(crate) fn expire_deferred(&mut self) {
        let now = self.cx.now.boot;
        for Deferred { id, .. } in self.deferred.extract_if(.., |deferred| deferred.until <= now) {
            self.cx.reply(id, pipeline::try_again("timed out waiting for the voters after a change of the members"));
        }
    }

    fn ask_hand_over(
        &mut self,
        id: RequestId,
        nodes: Vec<NodeName>,
        (to, wait): (&MemberName, bool),
        within: Duration,
    ) -> Result<Option<Response>, Refusal> {
        self.view().member_named(to)?;
        if nodes.len() > HAND_OVER_MAX {
            let message = format!("cannot hand over {} nodes at once: the limit is {HAND_OVER_MAX}", nodes.len());
            return Err(Refusal::new(ErrorCode::Usage, message, "collective rebalance"));
        }
        let task = Task::HandOver { to: to.clone(), when_idle: wait };
        let by = RequestedBy { user: self.cx.user_of(id), ..RequestedBy::default() };
        self.begin(id, ActionRequest { nodes, task, within, by });
        Ok(None)
    }

    fn ask_leave(&mut self, id: RequestId, within: Duration) -> Result<Option<Response>, Refusal> {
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
    ) -> Result<Option<Response>, Refusal> {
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

    /// Adds a second key of this member, which the daemon has generated.
    pub(crate) fn on_rotate(&mut self, id: RequestId, fingerprint: Fingerprint) {
        if !self.view().is_quorate(self.cx.now.boot) || self.leases.standing != Standing::Seated {
            let refusal = self.view().no_quorum();
            self.cx.reply(id, refusal);
            return;
        }
        let change = Change::AddFingerprint { id: self.cx.me, fingerprint };
        self.membership.want_change(&self.cx, change, Origin::Request(id, "Certificate generated successfully".into()));
    }
}

/// Returns what a manager has to do for [`Request::Run`].
fn task_of(action: String, arguments: Vec<String>) -> Result<Task, Refusal> {
    if action == LIST_ACTIONS {
        return Ok(Task::ListActions);
    }
    // Names that begin with a dash are reserved for internal calls between members.
    if action.starts_with('-') {
        let message = format!("invalid action name {action:?}: it must begin with a letter or digit");
        return Err(Refusal::new(ErrorCode::NotFound, message, "collective run --list"));
    }
    // These operations need the protection of a job: a canary, and exclusive use of the node.
    if Operation::from_call(&action, &arguments).requires_job() {
        let message = format!("nothing was done: this call of {action} runs only as a job");
        return Err(Refusal::new(ErrorCode::Usage, message, "submit it with POST /v1/jobs"));
    }
    Ok(Task::Run { action, arguments })
}
