//! Executes the steps of a scenario: sends their requests, and checks the responses and the resulting state.

use std::time::Duration;

use collective_api::{ErrorCode, Request, Response};
use collective_types::name::MemberName;
use collective_types::roster::Role;

use super::backup::{Command, Next};
use super::{LOOK, Platform, Runner, View, WITHIN};
use crate::fault::MS;
use crate::host::Death;
use crate::member::name;
use crate::outcome::Outcome;
use crate::step::{Act, Check, Step, What, are_open, named, reveal};

impl<P: Platform> Runner<P> {
    /// How much later than it happens a change may be observed, in nanoseconds.
    const SEEN_WITHIN: u64 = if P::IS_REAL { 150 * MS } else { 0 };
    /// How long an immediate answer may take. It still passes between tasks.
    const ON_THE_SPOT: Duration = Duration::from_millis(if P::IS_REAL { 500 } else { 5 });

    /// Performs a step and its checks.
    ///
    /// # Errors
    /// Returns what did not hold in time.
    pub(super) async fn take_step(&self, step: &Step) -> Result<(), String> {
        let end = self.lock().time() + step.within_ms * MS + Self::SEEN_WITHIN;
        loop {
            let held = self.look_at(&step.checks).await;
            let now = self.lock().time();
            match held {
                Ok(()) => break,
                Err(what) if now >= end || self.is_over() => return Err(what),
                Err(_) => self.sleep(LOOK).await,
            }
        }
        let end = self.lock().time() + step.stays_ms * MS;
        while self.lock().time() < end && !self.is_over() {
            self.sleep(LOOK).await;
            self.look_at(&step.checks).await?;
        }
        match &step.act {
            Some(act) => self.act(act).await,
            None => Ok(()),
        }
    }

    /// Returns an error for the first check that does not hold. First asks members whether they can open the secrets,
    /// if a check needs that.
    async fn look_at(&self, checks: &[Check]) -> Result<(), String> {
        for check in checks {
            let Check::Opens(members) = check else { continue };
            for member in members {
                let opens = self.request(*member, reveal(), WITHIN).await.is_some_and(|answer| are_open(&answer));
                let known = &mut self.lock().opens;
                if opens {
                    known.insert(*member)
                } else {
                    known.remove(member)
                };
            }
        }
        self.lock().all_hold(checks)
    }

    async fn act(&self, act: &Act) -> Result<(), String> {
        let runner = self.clone();
        let (via, what) = (act.via, act.what.clone());
        let within = Duration::from_millis(act.within_ms).max(Self::ON_THE_SPOT);
        let done = tokio::spawn(async move { runner.carry_out(via, what, within).await });
        let Some(wanted) = act.answer else { return Ok(()) };
        let outcome = match self.in_time(within, done).await {
            Some(Ok(outcome)) => outcome,
            Some(Err(_)) => return Err("what was asked for panicked".to_owned()),
            None => return Err(format!("{} does not answer in time", name(via))),
        };
        wanted.expect(via, &outcome)
    }

    async fn carry_out(&self, via: usize, what: What, allowed: Duration) -> Outcome {
        let is_write = matches!(what, What::Write { .. });
        let outcome = self.ask_for(via, what, allowed).await;
        if !is_write {
            self.lock().disturb_truth();
        }
        outcome
    }

    /// Sends the request of a step, which allows this much time for the response.
    async fn ask_for(&self, via: usize, what: What, allowed: Duration) -> Outcome {
        let within = match what {
            What::Write { again } => return self.write(via, 0, again).await.unwrap_or(Outcome::Unknown),
            What::Invite { member, dies } => return self.let_in(member, via, dies).await,
            What::InviteAll { members, .. } => return self.let_all_in(&members, via).await,
            What::Renumber { told } => return self.renumber_all(via, &told).await,
            What::Recover { keep } => return self.go_on_with(via, &named(&keep)).await,
            What::Foresee { lose } => return self.foresee(via, &lose).await,
            What::Delete { .. } | What::Leave {} | What::Role { .. } | What::Timing { .. } => P::DECIDED_WITHIN,
            What::AddSite { .. } | What::ChangeSite { .. } | What::EndSite { .. } => P::DECIDED_WITHIN * 2,
            // An action that times out also gets a response, which must come too late for the step.
            What::Run { .. } => WITHIN + allowed,
            _ => WITHIN,
        };
        let command = {
            let mut state = self.lock();
            let members = state.members();
            state.nodes.extend(what.defined(members));
            if let What::Rename { node, .. } = &what {
                // Its name depends on the outcome.
                state.nodes.retain(|(name, _)| name.as_str() != node);
            }
            if let What::Rename { .. } | What::RenameGroup { .. } = what {
                // Registers are checked by name.
                let time = state.time();
                state.histories.forget_before(time);
            }
            Command::begin(&what, &mut state)
        };
        if let Some(command) = command {
            return self.answer(via, command).await;
        }
        let Some(request) = what.request() else { return Outcome::Unknown };
        if let What::Set { .. } | What::Clear { .. } = what {
            return self.edit(via, request).await;
        }
        let send =
            async || self.request(via, request.clone(), within).await.as_ref().map_or(Outcome::Unknown, Outcome::of);
        match send().await {
            // The roster of the previous site can interrupt the write lock, and an administrator would repeat the command.
            Outcome::Refused(ErrorCode::TryAgain) if matches!(what, What::AddSite { .. }) => send().await,
            outcome => outcome,
        }
    }

    /// Asks a member what happens if others are lost, and notes the managers that it foresees.
    async fn foresee(&self, via: usize, lose: &[usize]) -> Outcome {
        let lose = lose.iter().filter_map(|member| MemberName::new(&name(*member)).ok()).collect();
        match self.request(via, Request::WhatIf { lose }, WITHIN).await {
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
    async fn let_all_in(&self, joiners: &[usize], via: usize) -> Outcome {
        joiners.iter().for_each(|joiner| self.boot(*joiner));
        self.sleep(LOOK).await;
        let Ok(name) = MemberName::new("site") else { return Outcome::Unknown };
        let invite = Request::Invite { name, role: Role::Voter, ttl_ms: 3_600_000, uses: joiners.len() as u32 };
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
            let request = Request::SetAddresses { member: named, addresses: vec![self.address(*member)] };
            if !matches!(self.request(via, request, WITHIN).await, Some(Response::Done(_))) {
                return Outcome::Refused(ErrorCode::Failure);
            }
        }
        Outcome::Done
    }

    /// R11: recovers a member as an administrator would: stops it, removes the lost members from its roster, and
    /// restarts it.
    async fn go_on_with(&self, member: usize, keep: &str) -> Outcome {
        self.stop_or_kill(member).await;
        let recovered = self.recover(member, keep);
        self.boot(member);
        match recovered {
            Ok(()) => {
                let mut state = self.lock();
                // What only the lost members had is lost, too.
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
        let Ok(token) = self.invite(joiner, via).await else { return Outcome::Refused(ErrorCode::Failure) };
        if !dies {
            return match self.join(joiner, via, token).await {
                Ok(()) => Outcome::Done,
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
