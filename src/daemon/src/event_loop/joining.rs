//! Handles the requests that restart the member in place: joining another collective, and rotating its key.

use collective_api::{Done, ErrorCode, Refusal, Response, Standing};
use collective_core::core::Answer;
use collective_core::event::Event;
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::name::MemberName;
use collective_types::roster::Roster;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{EventLoop, LoopEvent, internal};
use crate::join_handshake::{self, ENROL_WITHIN, Enrolled};
use crate::state::{self, PendingJoin, State};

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
            notes: vec!["to replace them: collective gencert --rotate".into()],
            ..Done::default()
        })
    }

    pub(super) fn begin_enrolment(&mut self, server: Option<String>, token: &str, replace: bool, pending: PendingJoin) {
        self.answers_on_admission = pending.until <= Instant::now();
        let until = pending.until + ENROL_WITHIN;
        let own = self.own_name.clone();
        let ready = join_handshake::prepare(&self.core, own, server, token, replace, self.enrolling).and_then(|plan| {
            // If an earlier attempt succeeded but its answer was lost, the same key proves that this is that member.
            let tried = self.join_key.take().filter(|(invite, _)| *invite == plan.invite());
            // Every other join gets a new key: a collective that removed this member may know the old one.
            let fresh = || state::fresh_identity(self.machine.as_ref()).map_err(|error| internal(&error.to_string()));
            let identity = tried.map_or_else(fresh, |(_, identity)| Ok(identity))?;
            self.join_key = Some((plan.invite(), identity.clone()));
            Ok((plan, identity))
        });
        match ready {
            Ok((plan, identity)) => {
                self.enrolling = true;
                let (net, to_loop) = (self.net.clone(), self.to_loop.clone());
                tokio::spawn(async move {
                    let outcome = plan.carry_out(&net, identity, until).await.map(Box::new);
                    let _ = to_loop.send(LoopEvent::Enrolled(outcome, pending));
                });
            }
            Err(refusal) => {
                let _ = pending.answer.send(refusal.into());
            }
        }
    }

    /// Ends this session and prepares the next one, in the collective that admitted this member.
    pub(super) async fn enter(&mut self, enrolled: Enrolled, pending: PendingJoin) -> anyhow::Result<State> {
        self.stop_core();
        let (home, store) = self.end().await?;
        let Enrolled { identity, me, roster, peers } = enrolled;
        let mut state = State::replace(home, store, self.machine.as_ref(), identity, (me, &roster, &peers))?;
        if self.answers_on_admission {
            let mut notes = notes_on_name(self.own_name.as_ref(), &roster, me);
            notes.push("this member is syncing and will then get its vote; for progress: collective status".into());
            let _ = pending.answer.send(joined(notes).into());
        } else {
            state.pending_join = Some(pending);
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
                let mut notes = notes_on_name(self.own_name.as_ref(), view.roster(), view.id());
                notes.push(format!("{message}; {remedy}"));
                joined(notes)
            } else {
                Refusal::new(ErrorCode::TryAgain, message, remedy).into()
            }
        } else if is_seated && (!view.awaits_vote() || is_late) {
            let mut notes = notes_on_name(self.own_name.as_ref(), view.roster(), view.id());
            if view.awaits_vote() {
                notes.push("this member will get its vote automatically; for progress: collective status".into());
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

fn joined(notes: Vec<String>) -> Response {
    Response::Done(Done {
        message: "Success".into(),
        changes: vec!["Certificate generated successfully".into()],
        notes,
        ..Done::default()
    })
}
