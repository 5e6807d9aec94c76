//! All decisions of a member, as a deterministic state machine without I/O. [Inputs](core::Input) go in through
//! [`Core::apply`](core::Core::apply), and [effects](event::Effect) come out of [`Core::end_batch`](core::Core::end_batch).
//!
//! The program around the core is its clock, its disk and its network. This one runs a collective of one member, and
//! defines a node. `examples/partition.rs` in the repository runs three members through a partition.
//!
//! ```
//! use std::collections::VecDeque;
//! use std::time::Duration;
//!
//! use collective_api::{Request, Response, Standing};
//! use collective_core::core::{Core, Input};
//! use collective_core::event::{Effect, Event, InitialState, RequestId};
//! use collective_core::life_cycle::{LifeCycle, Milestone, SeedIntent};
//! use collective_types::identity::{ClusterId, Fingerprint, MemberId};
//! use collective_types::roster::{Member, Role, Roster, Timing};
//! use collective_types::time::{Instant, Now, WallTime};
//!
//! /// Performs effects, and those that follow from them. Returns the response, if one was due.
//! fn perform(core: &mut Core, effects: Vec<Effect>, now: Now) -> Option<Response> {
//!     let mut effects = VecDeque::from(effects);
//!     let mut reply = None;
//!     while let Some(effect) = effects.pop_front() {
//!         let event = match effect {
//!             // A real driver makes the records durable first.
//!             Effect::Save { ticket, .. } => Event::Saved { tickets: vec![ticket] },
//!             Effect::Plan { id, job } => match job.run() {
//!                 Some(plan) => Event::Planned { id, plan },
//!                 None => continue,
//!             },
//!             Effect::Reply { response, .. } => {
//!                 reply = Some(response);
//!                 continue;
//!             }
//!             _ => continue,
//!         };
//!         core.apply(Input::Event(event), now);
//!         effects.extend(core.end_batch(now));
//!     }
//!     reply
//! }
//!
//! // A real member draws its IDs, its key and its secret at random.
//! let secret = [7; 32];
//! let fingerprints = vec![Fingerprint([1; 32])];
//! let me = Member { id: MemberId([1; 16]), name: "mgt1".parse()?, role: Role::Voter, learner: false, fingerprints };
//! let roster = Roster::genesis(ClusterId([9; 16]), Timing::LAN, me.clone());
//! let initial = InitialState::of_new_member(roster, me.id, &secret).ok_or("mgt1 is not on the roster")?;
//! let life_cycle = LifeCycle::new(Milestone::Founded, SeedIntent::Stay, &secret);
//! let mut now = Now { boot: Instant::ZERO + Duration::from_secs(100), wall: WallTime(1_800_000_000_000) };
//! let (mut core, effects) = Core::start_with(initial, life_cycle, now);
//! perform(&mut core, effects, now);
//!
//! // A real driver wakes the core at the time that `Effect::WakeAt` names.
//! while core.view().standing() != Standing::Seated {
//!     now.boot = now.boot + Duration::from_millis(50);
//!     core.apply(Input::Event(Event::Wake), now);
//!     let effects = core.end_batch(now);
//!     perform(&mut core, effects, now);
//! }
//!
//! let request = Request::DefineNodes { nodes: "n1".to_owned(), assignments: Vec::new() };
//! // A real driver draws new random bytes for each request.
//! let entropy = Box::new([3; 40]);
//! core.apply(Input::Event(Event::Request { id: RequestId(1), request, requester: None, within_ms: 5_000, entropy }), now);
//! let effects = core.end_batch(now);
//! assert!(matches!(perform(&mut core, effects, now), Some(Response::Done(_))));
//! assert_eq!(core.view().documents().nodes().count(), 1);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A node gets a manager only if it has the attribute `collective.managercandidates`. The core has no default
//! for it; the daemon sets one when it creates a database.
//!
//! # Effects
//!
//! [`Core::handle`](core::Core::handle) applies one event and ends its batch. The example above ignores some
//! [effects](event::Effect) that a real driver must perform and answer. Without `EncodeSnapshot`, the stored changes
//! grow without limit. Without `Run` and `Serve`, no action or service runs.
//!
//! # Restarts
//!
//! The [`InitialState`](event::InitialState) of a later run is built from the saved records, whose type is
//! `collective_protocols::record::Record`:
//!
//! | Records | Field |
//! |---|---|
//! | `Incarnation`, `Sequence` | `stamp` has the last ones. |
//! | `Roster`, `Acceptor`, `OldDisk`, `SiteChanges`, `LogicalTime`, `Removed` | The field of that name has the last one. |
//! | `Invite`, `DropInvite` | `invites` has those that were not dropped. |
//! | `Peer` | `peers` has the last one for each member. |
//! | `Snapshot`, `Change` | `collective_db::Documents::load` takes the last snapshot of each document, and the changes that it does not cover. |
//! | `Refilled` | It clears `is_refilling`, which the driver sets and stores when it has lost documents. Until then, `salvage` has their readable records. |
//! | `Synced` | It clears `awaits_first_sync`, which the driver sets and stores when the member joins. |
//!
//! No incarnation may be used twice. Before each start, including the first, the driver must therefore raise the
//! incarnation and make it durable. The driver also stores the value of
//! [`CoreView::milestone`](view::CoreView::milestone) whenever it changes.
//! `collective_daemon::persist` encodes and decodes records for `collective_store`.
//!
//! # Determinism
//!
//! This crate must never use a clock, socket, file, thread, async runtime, system randomness or hash iteration order.
//! The same events therefore produce the same effects in the daemon and in the simulator.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod calls;
mod context;
pub mod core;
mod data;
pub mod event;
mod event_log;
pub mod hooks;
mod leases;
pub mod life_cycle;
mod membership;
mod new_member;
mod operations;
mod ownership;
mod peers;
mod queries;
#[cfg(test)]
mod restart_tests;
pub mod view;
