//! Handles the requests that restart the member in place: joining another collective, and rotating its key.

use collective_api::{Done, ErrorCode, Note, Notes, Refusal, Response, Standing};
use collective_core::core::{Input, JoinPermit, Output};
use collective_core::event::Event;
use collective_core::life_cycle::{Milestone, SeedIntent};
use collective_planner::lookups::streaming::Answer;
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::invite_token::InviteToken;
use collective_types::name::MemberName;
use collective_types::roster::{Role, Roster};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{EventLoop, LoopEvent, internal};
use crate::auto_join;
use crate::join_handshake::{self, ENROL_WITHIN, Enrolled, JoinPlan};
use crate::state::{self, PendingJoin, State};

/// A request to join that has not begun yet.
#[derive(Debug)]
pub(super) struct QueuedJoin {
    plan: JoinPlan,
    replace: bool,
    /// Whether the administrator does not wait for the data and the vote.
    answers_on_admission: bool,
    pending: PendingJoin,
}

impl EventLoop {
    /// Answers `gencert` without `--rotate`, which leaves the key as it is.
    pub(super) fn keeps_its_key(&self) -> Response {
        let Some(me) = self.core.view().name() else { return internal("this member has no name").into() };
        if self.core.view().roster().len() > 1 {
            let message = format!("{me} already has a key, which the other members know");
            return Refusal::new(ErrorCode::NeedsForce, message, "to replace it: collective gencert --rotate").into();
        }
        let message = format!("{me} already has a key and certificate");
        Response::Done(Done {
            message,
            notes: [Note::info("to replace them").with_command("collective gencert --rotate")].into(),
            ..Done::default()
        })
    }

    /// Queues an administrator's request to join.
    pub(super) fn on_join_request(&mut self, server: Option<String>, token: &str, replace: bool, pending: PendingJoin) {
        match join_handshake::parse_token(token).and_then(|token| self.plan_join(token, server)) {
            Err(refusal) => drop(pending.answer.send(refusal.into())),
            Ok(_) if self.queued_join.is_some() => drop(pending.answer.send(busy().into())),
            Ok(plan) => {
                let answers_on_admission = pending.until <= Instant::now();
                self.queued_join = Some(QueuedJoin { plan, replace, answers_on_admission, pending });
                self.begin_queued_join();
            }
        }
    }

    /// Begins the join that an administrator has requested, as soon as the core allows it.
    pub(super) fn begin_queued_join(&mut self) {
        let Some(queued) = self.queued_join.take() else { return };
        if queued.pending.answer.is_closed() || Instant::now() >= queued.pending.until + ENROL_WITHIN {
            return drop(queued.pending.answer.send(busy().into()));
        }
        match self.begin_join(queued.plan.token(), queued.replace) {
            Ok(Some(permit)) => {
                self.answers_on_admission = queued.answers_on_admission;
                self.start_handshake(queued.plan, permit, Some(queued.pending));
            }
            Ok(None) => self.queued_join = Some(queued),
            Err(refusal) => drop(queued.pending.answer.send(refusal.into())),
        }
    }

    /// Returns whether this server has seeds and may still join through them.
    pub(super) fn follows_seeds(&self) -> bool {
        !self.config.seeds.is_empty() && self.core.view().follows_seeds()
    }

    /// Reads the token file, and passes what it asks for to the core. Returns the token if it is one to join with.
    pub(super) fn read_seed_token(&mut self) -> Option<InviteToken> {
        let view = self.core.view();
        let (intent, token) = match auto_join::read_token(&self.config, self.machine.as_ref()) {
            Ok(token) if view.knows_token(&token) => (SeedIntent::Stay, None),
            Ok(token) => (SeedIntent::Join, Some(token)),
            Err(trouble) => {
                // Only a new server is expected to have a token.
                if view.milestone() == Milestone::Created {
                    self.auto_join.report(trouble);
                }
                (auto_join::intent_without_token(&self.config, view.addresses()), None)
            }
        };
        // A reinstalled first seed must learn of its collective as early as possible.
        if intent == SeedIntent::Found {
            self.core.apply(Input::KeyMismatches(self.net.key_mismatches()), self.machine.now());
        }
        self.handle_input(Input::SeedIntent(intent));
        token
    }

    /// Begins the next attempt of the automatic join, if one is due. It never replaces data.
    pub(super) fn join_through_seeds(&mut self) {
        let now = Instant::now();
        self.auto_join.due = Some(now + auto_join::READ_EVERY);
        if !self.follows_seeds() {
            return;
        }
        let Some(token) = self.read_seed_token() else { return };
        let Some(seed) = self.auto_join.next_seed(token.id, now) else { return };
        let plan = match self.plan_join(token, Some(seed)) {
            Ok(plan) => plan,
            Err(refusal) => return self.auto_join.on_refused(refusal, now),
        };
        match self.begin_join(plan.token(), false) {
            Ok(Some(permit)) => self.start_handshake(plan, permit, None),
            Ok(None) => {}
            Err(Refusal { message, hint, .. }) => self.auto_join.report(format!("could not join: {message}; {hint}")),
        }
    }

    /// Asks the core for a permit to join. It gives none while another join or a write is in progress.
    fn begin_join(&mut self, token: &InviteToken, replace: bool) -> Result<Option<JoinPermit>, Refusal> {
        match self.core.apply(Input::BeginJoin { token: Box::new(token.clone()), replace }, self.machine.now()) {
            Output::Join(permit) => permit,
            other => unreachable!("a join was answered with {other:?}"),
        }
    }

    fn plan_join(&self, token: InviteToken, server: Option<String>) -> Result<JoinPlan, Refusal> {
        JoinPlan::new(token, server, self.own_name.clone(), self.core.view().addresses().to_vec())
    }

    fn start_handshake(&mut self, plan: JoinPlan, permit: JoinPermit, pending: Option<PendingJoin>) {
        let invite = plan.token().id;
        let identity = match self.join_key.take() {
            // If an earlier attempt succeeded but its answer was lost, the same key proves that this is that member.
            Some((tried, identity)) if tried == invite => identity,
            // Every other join gets a new key: a collective that removed this member may know the old one.
            _ => match state::fresh_identity(self.machine.as_ref()) {
                Ok(identity) => identity,
                Err(error) => return self.on_join_failed(internal(&error.to_string()), pending),
            },
        };
        self.join_key = Some((invite, identity.clone()));
        let until = pending.as_ref().map_or_else(Instant::now, |pending| pending.until) + ENROL_WITHIN;
        let net = self.net.clone();
        let to_loop = self.to_loop.clone();
        tokio::spawn(async move {
            let outcome = plan.carry_out(&net, identity, &permit, until).await.map(Box::new);
            let _ = to_loop.send(LoopEvent::Enrolled(outcome, pending));
        });
    }

    pub(super) fn on_join_failed(&mut self, refusal: Refusal, pending: Option<PendingJoin>) {
        self.core.apply(Input::JoinFailed, self.machine.now());
        match pending {
            Some(pending) => drop(pending.answer.send(refusal.into())),
            None => self.auto_join.on_refused(refusal, Instant::now()),
        }
    }

    /// Ends this session and prepares the next one, in the collective that admitted this member.
    pub(super) async fn enter(&mut self, enrolled: Enrolled, pending: Option<PendingJoin>) -> anyhow::Result<State> {
        if let Some(queued) = self.queued_join.take() {
            let _ = queued.pending.answer.send(busy().into());
        }
        let losses = self.core.view().losses_of_join(enrolled.roster.cluster);
        self.stop_core();
        let (home, store) = self.end().await?;
        let Enrolled { identity, me, roster, peers } = enrolled;
        let mut state = State::replace(home, store, self.machine.as_ref(), identity, (me, &roster, &peers))?;
        let Some(pending) = pending else {
            tracing::info!("joined through a seed");
            return Ok(state);
        };
        if self.answers_on_admission {
            let mut notes = losses;
            notes.extend(notes_on_name(self.own_name.as_ref(), &roster, me));
            notes.push(
                Note::info("this member is syncing and will then get its vote; for progress")
                    .with_command("collective status"),
            );
            let _ = pending.answer.send(joined(notes).into());
        } else {
            state.pending_join = Some(PendingJoin { losses, ..pending });
        }
        Ok(state)
    }

    /// Answers the pending join request once this member has all data and its vote, was removed, or ran out of time.
    pub(super) fn answer_pending_join(&mut self) {
        let view = self.core.view();
        let Some(pending) = &self.pending_join else { return };
        let is_seated = view.standing() == Standing::Seated;
        let is_late = Instant::now() >= pending.until;
        let response = if let Some(notice) = view.removed() {
            Refusal::new(ErrorCode::NoQuorum, notice, "for the last known member list: collective show").into()
        } else if let Some(advice) = view.incompatible_majority() {
            // An unsupported release admits a member like any other, so only the first link shows the difference.
            let hint = "upgrade the other members; this member then completes the join automatically";
            Refusal::new(ErrorCode::VersionMismatch, advice, hint).into()
        } else if let Some((cause, remedy)) = view.own_vote_obstacle()
            && (is_seated || is_late)
        {
            let message = format!("this member has joined, but has no vote because {cause}");
            if is_seated {
                let mut notes = self.notes_on_new_member();
                notes.push(format!("{message}; {remedy}"));
                joined(notes)
            } else {
                Refusal::new(ErrorCode::TryAgain, message, remedy).into()
            }
        } else if is_seated && (!view.awaits_vote() || is_late) {
            let mut notes = self.notes_on_new_member();
            if view.awaits_vote() {
                notes.push(
                    Note::info("this member will get its vote automatically; for progress")
                        .with_command("collective status"),
                );
            }
            joined(notes)
        } else if is_late {
            Refusal::new(
                ErrorCode::TryAgain,
                "joined, but the initial sync has not finished, so this member has no vote yet",
                "the sync continues in the background; to wait for it: collective wait --converged",
            )
            .into()
        } else {
            return;
        };
        if let Some(pending) = self.pending_join.take() {
            let _ = pending.answer.send(response.into());
        }
    }

    /// Returns what may surprise the administrator about a member that has joined, such as what it has inherited.
    fn notes_on_new_member(&self) -> Notes {
        let view = self.core.view();
        let mut notes = self.pending_join.as_ref().map(|pending| pending.losses.clone()).unwrap_or_default();
        notes.extend(notes_on_name(self.own_name.as_ref(), view.roster(), view.id()));
        let Some(me) = view.roster().member(view.id()) else { return notes };
        if me.role == Role::Witness {
            notes.push("this member is a witness, so it manages no nodes");
        }
        if view.is_draining(me.id) {
            notes.push(format!("this member is still drained; when it is ready: collective undrain {}", me.name));
        }
        for name in view.invitations_of_predecessor() {
            notes.push(format!(
                "the invitation for {name} was revoked, because the former {} had created it; to create another: \
                 collective invite {name}",
                me.name
            ));
        }
        notes
    }

    /// Proposes a roster that accepts a new key beside the old one.
    pub(super) fn rotate(&mut self, answer: oneshot::Sender<Answer>) {
        let Some((home, _)) = &mut self.storage else { return };
        match state::next_identity(home.as_mut(), self.machine.as_ref()) {
            Ok(fingerprint) => {
                self.last_request = self.last_request.next();
                self.replies.insert(self.last_request, answer);
                self.handle(Event::Rotate { id: self.last_request, fingerprint });
            }
            Err(error) => {
                let _ = answer.send(internal(&error.to_string()).into());
            }
        }
    }

    /// Starts using the new key. The endpoint is bound to the old one, so a new session begins.
    pub(super) fn switch_identity(&mut self, fingerprint: Fingerprint) {
        let Some((home, _)) = &mut self.storage else { return };
        match state::promote_next_identity(home.as_mut(), fingerprint) {
            Ok(()) => self.restart_reason = Some("the key was rotated".into()),
            Err(error) => tracing::error!(%error, "cannot switch to the new key; the old key remains in use"),
        }
    }
}

/// Returns a note if a member is not called by its own name. An invitation for one server determines the name.
fn notes_on_name(own: Option<&MemberName>, roster: &Roster, me: MemberId) -> Vec<String> {
    let name = roster.member(me).map(|member| &member.name);
    let Some((own, name)) = own.zip(name).filter(|(own, name)| own != name) else { return Vec::new() };
    let then = match roster.rival(name, own) {
        Some(rival) => format!("a member named {} already exists", rival.name),
        None => format!("to rename it: collective rename {name} {own}"),
    };
    vec![format!("this member joined as {name}, the name in its invitation, instead of {own}; {then}")]
}

fn busy() -> Refusal {
    let message = "this member is busy with another join or with writes";
    Refusal::new(ErrorCode::TryAgain, message, "for details: collective status")
}

fn joined(notes: Notes) -> Response {
    Response::Done(Done {
        message: "Success".into(),
        changes: vec!["Certificate generated successfully".into()],
        notes,
        ..Done::default()
    })
}
