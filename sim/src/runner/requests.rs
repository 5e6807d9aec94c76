//! Sends the request of a step, as an administrator would with the command line.

use std::time::Duration;

use collective_api::{ErrorCode, Request, Response, call};
use collective_types::name::MemberName;
use collective_types::roster::Role;

use super::action_probes::PROBE_WITHIN;
use super::backup::{Command, Next};
use super::fates::{self, Loss};
use super::run::Run;
use super::{LOOK, Platform, Runner, View, WITHIN};
use crate::host::Death;
use crate::member::name;
use crate::outcome::Outcome;
use crate::step::{What, named};

impl<P: Platform> Runner<P> {
    /// Sends the request of a step, and returns what the command line would report.
    pub(super) async fn carry_out(&self, via: usize, what: What, allowed: Duration) -> Outcome {
        let is_down = !self.lock().is_running(via);
        let renamed = match &what {
            What::Rename { node, .. } => self.lock().nodes.iter().find(|(name, _)| name.as_str() == node).cloned(),
            _ => None,
        };

        let outcome = self.ask_for(via, what.clone(), allowed).await;
        if !matches!(what, What::Write { .. }) {
            self.lock().reset_quiescence();
        }

        // A node is not tracked while it is renamed, so it must be found again after a refusal too. The member that has
        // refused may be too far behind to tell.
        if let (Some(renamed), Outcome::Refused(_)) = (renamed, &outcome) {
            let mut state = self.lock();
            if state.nodes.iter().all(|(name, _)| *name != renamed.0) {
                state.nodes.push(renamed);
            }
        }
        if what.changes_placement() && (outcome == Outcome::Done || matches!(what, What::Rename { .. })) {
            let runner = self.clone();
            tokio::spawn(async move { runner.refresh_nodes(via).await });
        }
        if is_down && outcome == Outcome::Unknown { Outcome::Refused(ErrorCode::Unreachable) } else { outcome }
    }

    /// Sends the request of a step, which allows this much time for the response.
    async fn ask_for(&self, via: usize, what: What, allowed: Duration) -> Outcome {
        let within = match what {
            What::Write { .. } if self.lock().nodes.is_empty() => return Outcome::Refused(ErrorCode::NotFound),
            What::Write { again } => return self.write(via, 0, again).await.unwrap_or(Outcome::Unknown),
            What::Invite { member, dies } => return self.let_in(member, via, dies).await,
            What::InviteAll { members, .. } => return self.join_concurrently(&members, via).await,
            What::Renumber { told } => return self.renumber_all(via, &told).await,
            What::Recover { keep } => return self.recover_with(via, &keep).await,
            What::Foresee { lose } => return self.foresee(via, &lose).await,
            What::Delete { .. } | What::Leave {} | What::Role { .. } | What::Timing { .. } => P::DECIDED_WITHIN,
            What::AddSite { .. } | What::ChangeSite { .. } | What::EndSite { .. } => P::DECIDED_WITHIN * 2,
            // An action that times out also gets a response, which must come too late for the step.
            What::Run { .. } => PROBE_WITHIN + allowed,
            _ => WITHIN,
        };
        let command = {
            let mut state = self.lock();
            if let What::Rename { node, to } = &what {
                state.new_names.insert(to.clone());
                // Its name depends on the outcome.
                state.nodes.retain(|(name, _)| name.as_str() != node);
                // Writes are looked up by the node's name.
                let Run { writes, set_by_steps, .. } = &mut **state;
                for write in writes.iter_mut().chain(set_by_steps).filter(|write| write.node.as_str() == node) {
                    write.is_replaced = true;
                }
            }
            if let What::Rename { .. } | What::RenameGroup { .. } = what {
                // Registers are checked by name.
                let time = state.time();
                state.histories.forget_before(time);
            }
            if let What::Set { nodes, .. } | What::Clear { nodes, .. } | What::Define { node: nodes, .. } = &what
                && what.changes_placement()
            {
                let Run { waiting, known_nodes, .. } = &mut **state;
                waiting.on_new_candidates(nodes, |node| known_nodes.contains(node));
            }
            Command::begin(&what, &mut state)
        };
        if let Some(command) = command {
            return self.answer(via, command).await;
        }
        let Some(request) = what.request() else { return Outcome::Unknown };
        if let What::Set { .. } | What::Clear { .. } = what {
            return self.edit_in_step(via, &what, request).await;
        }
        if let What::EndSite { site, is_gone: true } = &what {
            return self.end_site_by_force(via, site, request, within).await;
        }
        let send =
            async || self.request(via, request.clone(), within).await.as_ref().map_or(Outcome::Unknown, Outcome::of);
        match send().await {
            // The roster of the previous site can interrupt the write lock, and an administrator would repeat the
            // command.
            Outcome::Refused(ErrorCode::TryAgain) if matches!(what, What::AddSite { .. }) => send().await,
            outcome => outcome,
        }
    }

    /// R20: ends a site without its consent, which gives up the writes that only the site has.
    async fn end_site_by_force(&self, via: usize, site: &str, request: Request, within: Duration) -> Outcome {
        let nodes = {
            let state = self.lock();
            let all = state.nodes.iter().map(|(node, _)| node);
            all.filter(|node| state.site_name(node).as_deref() == Some(site)).cloned().collect()
        };
        let outcome = self.request(via, request, within).await.as_ref().map_or(Outcome::Unknown, Outcome::of);
        if !matches!(outcome, Outcome::Refused(_)) {
            fates::give_up_site(&mut *self.lock(), nodes);
        }
        outcome
    }

    /// Asks a member what happens if others are lost, and records the managers that it predicts.
    async fn foresee(&self, via: usize, lose: &[usize]) -> Outcome {
        let lose = lose.iter().filter_map(|member| MemberName::new(&name(*member)).ok()).collect();
        match self.request(via, Request::WhatIf(call::WhatIf { lose }), WITHIN).await {
            Some(Response::Forecast(forecast)) => {
                self.lock().foresee(&forecast);
                Outcome::Done
            }
            other => other.as_ref().map_or(Outcome::Unknown, Outcome::of),
        }
    }

    /// Answers the requests of a command until it ends.
    async fn answer(&self, via: usize, mut command: Command) -> Outcome {
        let outcome = loop {
            match command.next() {
                Next::Over(outcome) => break outcome,
                Next::Ask(request) => match self.request(via, request, WITHIN).await {
                    Some(answer) => command.answers.push(answer),
                    None => break Outcome::Unknown,
                },
            }
        };
        let mut state = self.lock();
        let time = state.time();
        command.end(&outcome, time, &mut state);
        outcome
    }

    /// Lets several members join with one token at the same time.
    async fn join_concurrently(&self, joiners: &[usize], via: usize) -> Outcome {
        joiners.iter().for_each(|joiner| self.boot(*joiner));
        self.sleep(LOOK).await;
        let Ok(name) = MemberName::new("spare") else { return Outcome::Unknown };
        let invite =
            Request::Invite(call::Invite { name, role: Role::Voter, ttl_ms: 3_600_000, uses: joiners.len() as u32 });
        let Some(Response::Invited(invited)) = self.request(via, invite, WITHIN).await else {
            return Outcome::Unknown;
        };
        let join = |joiner: &usize| {
            let (runner, joiner, token) = (self.clone(), *joiner, invited.token.0.clone());
            tokio::spawn(async move { P::join(&runner, joiner, via, token).await })
        };
        let racing: Vec<_> = joiners.iter().map(join).collect();
        for joiner in racing {
            if !matches!(joiner.await, Ok(Ok(()))) {
                return Outcome::Refused(ErrorCode::Failure);
            }
        }
        Outcome::Done
    }

    /// Restarts all running machines with new addresses. Then sets the new addresses of some members on the member
    /// `via`.
    async fn renumber_all(&self, via: usize, told: &[usize]) -> Outcome {
        let members: Vec<_> = {
            let mut state = self.lock();
            state.count("renumbered");
            (0..state.members()).filter(|member| state.is_up(*member)).collect()
        };
        members.iter().for_each(|member| self.die(*member, Death::Power));
        self.renumber();
        for member in members {
            self.sleep(LOOK).await;
            self.boot(member);
        }
        self.sleep(LOOK).await;
        for member in told {
            let Ok(named) = MemberName::new(&name(*member)) else { continue };
            let request =
                Request::SetAddresses(call::SetAddresses { member: named, addresses: vec![self.address(*member)] });
            if !matches!(self.request(via, request, WITHIN).await, Some(Response::Done(_))) {
                return Outcome::Refused(ErrorCode::Failure);
            }
        }
        Outcome::Done
    }

    /// R11: recovers a member as an administrator would: stops it, removes the lost members from its roster, and
    /// restarts it.
    async fn recover_with(&self, member: usize, keep: &[usize]) -> Outcome {
        let members = self.lock().members();
        let left_out: Vec<_> = (0..members).filter(|other| !keep.contains(other)).collect();
        self.before_data_loss(&left_out, Loss::Recovery);
        self.stop_or_kill(member).await;
        let voters = self.lock().last_known_voters();
        let guaranteed = fates::guaranteed_by(&*self.lock(), &voters);
        let recovered = self.recover(member, &named(keep));
        self.boot(member);
        match recovered {
            Ok(()) => {
                let mut state = self.lock();
                let kept_voters: Vec<_> = keep.iter().copied().filter(|kept| voters.contains(kept)).collect();
                fates::write_off(&mut *state, &guaranteed, &kept_voters, Loss::Recovery);
                super::damage::accept_loss(&mut *state, member);
                // The members that were left out may have been the only ones with a command of any earlier time.
                let time = state.time();
                state.histories.forget_before(time);
                state.count("recovered");
                Outcome::Done
            }
            Err(code) => Outcome::Refused(code),
        }
    }

    async fn let_in(&self, joiner: usize, via: usize, dies: bool) -> Outcome {
        self.boot(joiner);
        // The daemon first needs a moment to found its own collective, which it leaves when it joins.
        self.sleep(LOOK).await;
        let token = match self.request_invitation(joiner, via).await {
            Some(Response::Invited(invited)) => invited.token.0.clone(),
            other => return other.as_ref().map_or(Outcome::Unknown, Outcome::of),
        };
        if !dies {
            return match self.join(joiner, via, token).await {
                Ok(()) => {
                    // R9: the join has replaced any old copy of its disk.
                    self.lock().held[joiner].set_back = None;
                    Outcome::Done
                }
                Err(_) => Outcome::Refused(ErrorCode::Failure),
            };
        }
        let runner = self.clone();
        tokio::spawn(async move { runner.join(joiner, via, token).await });
        // The joiner crashes as soon as it is let in.
        if !self.wait(20, |state| state.is_let_in(joiner, via)).await {
            return Outcome::Refused(ErrorCode::Failure);
        }
        self.bring_down(joiner);
        Outcome::Done
    }
}
