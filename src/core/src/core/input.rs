//! The one entrance of the core: everything that a driver can report is an [`Input`] to [`Core::apply`].
//!
//! `Event` was released as an exhaustive enum, so new kinds of input are added here.

use std::net::SocketAddr;

use collective_api::{DiscoveredMachine, Refusal, Request, Sighting};
use collective_db::Requester;
use collective_protocols::fitness::Faults;
use collective_protocols::key_mismatch::KeyMismatch;
use collective_types::invite_token::InviteToken;
use collective_types::name::NodeName;
use collective_types::time::{Now, WallTime};

use crate::core::Core;
use crate::event::Event;
use crate::life_cycle::SeedIntent;
use crate::queries::stage::JoinPermit;

/// An input of the core, from the daemon or the simulator.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "nearly all inputs are events, which must not cost an allocation")]
pub enum Input {
    /// A message, a request, a wake-up or the result of an effect.
    Event(Event),
    /// Whether other inputs are queued. Slow work is then deferred until they are handled.
    Backlog(bool),
    /// What the seeds and the token file ask for at this moment.
    SeedIntent(SeedIntent),
    /// The servers with which handshakes fail because of a key.
    KeyMismatches(Vec<KeyMismatch>),
    /// A join is to begin, during which writes are refused. The result is an [`Output::Join`].
    BeginJoin {
        /// The invitation.
        token: Box<InviteToken>,
        /// Whether the administrator has agreed to replace this member's data.
        replace: bool,
    },
    /// The join in progress has failed.
    JoinFailed,
    /// R21: a server claims that this member was restored. The result is [`Output::Superseded`] if it has proved that.
    RestoreProof {
        /// The frame with the proofs.
        frame: Vec<u8>,
        /// The TLS exporter value that binds the frame to its connection.
        exporter: [u8; 32],
        /// The address of the server.
        from: SocketAddr,
    },
    /// This member's state directory is a copy, from which it first started at this time.
    Restored(WallTime),
    /// This member is about to stop, so no further step of a job may start. The result may be
    /// [`Output::StepsUnfinished`].
    WindDownJobs,
    /// A request for secrets is to be written to the event log. Other requests are ignored.
    LogReveal {
        /// The request.
        request: Box<Request>,
        /// A description of the user.
        by: String,
    },
    /// A request for secrets is to be written to the audit log. Other requests are ignored.
    AuditReveal {
        /// The request.
        request: Box<Request>,
        /// The nodes that it selects.
        nodes: Vec<NodeName>,
        /// The user.
        by: Requester,
    },
    /// The machines that all members have discovered.
    Discovered(Vec<DiscoveredMachine>),
    /// This member has seen a machine for the first time.
    Sighted(Box<Sighting>),
    /// All faults that the driver detects on this host now.
    Faults(Faults),
    /// Whether an operation on this host's disk has been delayed recently.
    DiskDelays(bool),
}

impl From<Event> for Input {
    fn from(event: Event) -> Self {
        Self::Event(event)
    }
}

/// What a driver learns at once about an [`Input`]. The effects follow when the batch ends.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Output {
    /// There is nothing to report.
    None,
    /// Whether the join has begun. It is `Ok(None)` if another join or a write has to end first.
    Join(Result<Option<JoinPermit>, Refusal>),
    /// This member has stopped permanently, because it was restored (R21).
    Superseded,
    /// A stop at this moment could leave the outcome of a job's step unknown.
    StepsUnfinished,
}

impl Core {
    /// Applies an input to the state. [`Self::end_batch`] returns its effects.
    ///
    /// End the batch before and after an event, unless it [may share one](crate::view::CoreView::may_share_batch). `now`
    /// is read from both clocks just before the call, and never goes back on the boot clock.
    pub fn apply(&mut self, input: Input, now: Now) -> Output {
        self.cx.now = now;
        // An input that changes what `update` derives must call `mark_all_dirty` on the batch.
        match input {
            Input::Event(event) => self.on_event(event),
            Input::Backlog(others_wait) => self.cx.others_wait = others_wait,
            Input::SeedIntent(seeds) => self.on_seed_intent(seeds),
            Input::KeyMismatches(mismatches) => self.cx.life.mismatches = mismatches,
            Input::BeginJoin { token, replace } => return Output::Join(self.on_begin_join(&token, replace)),
            Input::JoinFailed => self.cx.life.is_joining = false,
            Input::RestoreProof { frame, exporter, from } => {
                if self.stop_if_restored(&frame, &exporter, from) {
                    return Output::Superseded;
                }
            }
            Input::Restored(at) => self.on_restored(at),
            Input::WindDownJobs => {
                if self.on_wind_down() {
                    return Output::StepsUnfinished;
                }
            }
            Input::LogReveal { request, by } => self.on_log_reveal(&request, &by),
            Input::AuditReveal { request, nodes, by } => self.on_audit_reveal(&request, nodes, &by),
            Input::Discovered(machines) => self.cx.discovered = machines.into(),
            Input::Sighted(sighting) => self.on_sighted(&sighting),
            Input::Faults(faults) => {
                self.cx.fitness.on_reported(faults);
                self.batch.mark_all_dirty();
            }
            Input::DiskDelays(has_delays) => self.cx.fitness.has_disk_delays = has_delays,
        }
        Output::None
    }
}
