//! Members take turns to rename and remove nodes and groups.
//!
//! Values can be merged, but names cannot: of two groups that get one name, one must give it back, and its nodes with it. So
//! a member raises a flag in the settings first, and goes on once it has looked and seen no other one:
//!
//! ```text
//!   Free ─> Raising ───────────> Looking ──────────────> Waiting ───────────────> Held ─────────────> Free
//!           until a majority     until it has what a     until no other           until the order
//!           has the flag         majority has            flag is up               is answered
//! ```
//! Any two majorities share a voter, so of two members at least one sees the other's flag. The one with the later order
//! lowers its own until the other is done. Clocks only decide who goes first.
//!
//! The flag of a member that is down does not count, and earlier releases raise none. `data/second_names.rs` mends what may
//! happen then.

use std::collections::{BTreeMap, VecDeque};

use super::Deferred;
use crate::proto::core::Core;
use crate::proto::data::writes::OnConfirmed;
use crate::proto::document::{Entity, NAME_FLAG, Put};
use crate::proto::event::RequestId;
use crate::proto::identity::MemberId;
use crate::proto::request::{ErrorCode, Refusal, Request, Wait};
use crate::proto::time::Instant;

/// For how many leases a flag counts. Its member may be alive and yet unable to lower it.
const COUNTS_FOR: u32 = 15;

/// The orders that wait for this member's turn, and how far it is.
#[derive(Debug)]
pub(crate) struct NameLock {
    /// The setting with this member's flag.
    flag: String,
    /// Each order with the time at which it came. That is the value of the flag.
    waiting: VecDeque<(Deferred, u64)>,
    step: Step,
    /// The last flag of each other member, and since when it is known here.
    seen: BTreeMap<MemberId, (u64, Instant)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Free,
    Raising,
    /// Only comparisons after this one count.
    Looking(u64),
    Waiting,
    Held(RequestId),
}

impl NameLock {
    pub(crate) fn new(me: MemberId) -> Self {
        Self { flag: flag_of(me), waiting: VecDeque::new(), step: Step::Free, seen: BTreeMap::new() }
    }

    /// Returns when the time of the first waiting order is over.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.waiting.iter().map(|(order, _)| order.until).min()
    }
}

impl Core {
    /// Carries an order out, in this member's turn if it ends names.
    pub(super) fn obey_in_turn(&mut self, order: Deferred) {
        if ends_names(&order.request) && self.cx.roster.len() > 1 && self.may_raise_flag() {
            self.name_lock.waiting.push_back((order, self.cx.now.wall.0));
        } else {
            self.obey_in_order(order);
        }
    }

    /// Returns whether a flag can be written. Otherwise the order cannot be written either, and is refused.
    fn may_raise_flag(&self) -> bool {
        self.may_catch_up() && self.parts().check_others_store().is_ok()
    }

    /// Takes the next step towards this member's turn, or ends it.
    pub(crate) fn continue_name_lock(&mut self) {
        self.end_waiting_orders();
        match self.name_lock.step {
            Step::Raising => return,
            Step::Held(id) if self.is_under_way(id) => return,
            Step::Held(_) => self.name_lock.step = Step::Free,
            _ => {}
        }
        let Some(came) = self.name_lock.waiting.front().map(|(_, came)| *came) else { return self.lower_flag() };
        let others = self.other_flags();
        let own = match self.name_lock.step {
            Step::Free => came,
            _ => self.flag(self.cx.me).unwrap_or(came),
        };
        if others.iter().any(|other| *other < (own, self.cx.me)) || !self.may_raise_flag() {
            return self.lower_flag();
        }
        match self.name_lock.step {
            Step::Free => self.raise_flag(came),
            Step::Looking(after) if !self.data.has_caught_up(&self.cx, after) => {
                self.data.catch_up(&mut self.cx, after);
            }
            _ if !others.is_empty() => self.name_lock.step = Step::Waiting,
            _ => {
                let Some((order, _)) = self.name_lock.waiting.pop_front() else { return };
                self.name_lock.step = Step::Held(order.id);
                // It catches up once more: the member before it may have ended its turn during the last comparison.
                self.obey_in_order(order);
            }
        }
    }

    /// Notes whether a majority has this member's flag.
    pub(crate) fn on_flag(&mut self, is_confirmed: bool) {
        self.name_lock.step = if is_confirmed { Step::Looking(self.data.comparisons.round) } else { Step::Free };
    }

    fn raise_flag(&mut self, came: u64) {
        let puts = vec![Put::setting(self.name_lock.flag.as_str(), Some(came.to_string()))];
        let within = self.cx.roster.timing.lease() * COUNTS_FOR;
        if self.data.write(&mut self.cx, puts, Wait::Majority, within, OnConfirmed::Flag).is_ok() {
            self.name_lock.step = Step::Raising;
        }
    }

    /// Lowers this member's flag, also one that an earlier run left.
    fn lower_flag(&mut self) {
        self.name_lock.step = Step::Free;
        let (documents, flag) = (&self.data.documents, self.name_lock.flag.as_str());
        let is_up = documents.get(&Entity::Settings, flag).is_some()
            && !documents.all_ahead(&Entity::Settings, flag).is_empty();
        if is_up && self.may_catch_up() {
            self.data.write_in_background(&mut self.cx, vec![Put::setting(flag, None)]);
        }
    }

    fn flag(&self, of: MemberId) -> Option<u64> {
        self.data.documents.get(&Entity::Settings, &flag_of(of))?.parse().ok()
    }

    /// Returns the flags of other members that count.
    fn other_flags(&mut self) -> Vec<(u64, MemberId)> {
        let others = self.cx.roster.ids().filter(|id| *id != self.cx.me && self.parts().is_live(*id));
        let mut flags: Vec<_> = others.filter_map(|id| Some((self.flag(id)?, id))).collect();
        let (now, counts_for) = (self.cx.now.boot, self.cx.roster.timing.lease() * COUNTS_FOR);
        flags.retain(|(flag, id)| {
            let seen = self.name_lock.seen.entry(*id).or_insert((*flag, now));
            if seen.0 != *flag {
                *seen = (*flag, now);
            }
            now.since(seen.1) < counts_for
        });
        flags
    }

    /// Returns whether an order still waits for the documents of others, or for their confirmation.
    fn is_under_way(&self, id: RequestId) -> bool {
        self.catching_up.iter().any(|waiting| waiting.order.id == id) || self.data.writes.are_for(id)
    }

    /// Refuses the waiting orders whose time is over, or that this member may no longer carry out.
    fn end_waiting_orders(&mut self) {
        for (order, came) in std::mem::take(&mut self.name_lock.waiting) {
            if self.cx.now.boot >= order.until {
                let refusal = self.refuse_out_of_turn();
                self.cx.reply(order.id, refusal);
            } else if self.leases.changing_over.is_some() {
                self.deferred.push(order);
            } else if let Err(refusal) = self.parts().check_allowed(&order.request) {
                self.cx.reply(order.id, refusal);
            } else {
                self.name_lock.waiting.push_back((order, came));
            }
        }
    }

    fn refuse_out_of_turn(&mut self) -> Refusal {
        let why = match self.other_flags().into_iter().min() {
            Some((_, member)) => format!("{} is still renaming or removing something", self.cx.name_of(member)),
            None => "this member did not get its turn to rename or remove in time".to_owned(),
        };
        Refusal::new(ErrorCode::TryAgain, format!("{why}; nothing was done"), "try again in some seconds")
    }
}

fn flag_of(member: MemberId) -> String {
    format!("{NAME_FLAG}{member}")
}

/// Returns whether an order takes their names from nodes or groups.
const fn ends_names(order: &Request) -> bool {
    matches!(
        order,
        Request::RenameNode { .. }
            | Request::RenameGroup { .. }
            | Request::RemoveNodes { dry_run: false, .. }
            | Request::RemoveGroups { dry_run: false, .. }
    )
}
