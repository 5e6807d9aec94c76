//! A cluster-wide lock that serializes renames and removals of nodes and groups.
//!
//! Concurrent values can be merged, but concurrent names cannot: if two groups get the same name, one must revert,
//! along with its nodes. So a member first sets a flag in the settings, and proceeds once a quorum read shows no other
//! flag:
//!
//! ```text
//!   Free ─> Raising ───────> Looking ─────────> Waiting ───────> Held ──────────> Unsure ─> Ending ────────> Free
//!           until a majority until it has read  until no other   until the command          until a majority
//!           has the flag     from a majority    flag is set      is answered                has all its writes
//! ```
//! Any two majorities share a voter, so of two contending members at least one sees the other's flag. The member with
//! the later command clears its flag until the other is done. Clocks only determine who goes first.
//!
//! The flag of a member that is down does not block the lock. But that member's disk may hold a rename that no other
//! member has, so the two names in its flag stay reserved until it returns. Older releases do not take the lock;
//! `data/duplicate_names.rs` repairs the resulting conflicts.

use std::collections::{BTreeMap, VecDeque};

use collective_api::{ErrorCode, Refusal, Request, Wait};
use collective_db::{Documents, Entity, NAME_FLAG, PRESENT, Put, ShardId};
use collective_types::identity::MemberId;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::Instant;

use super::Deferred;
use crate::core::Core;
use crate::data::writes::{NewWrite, OnConfirmed};
use crate::event::RequestId;
use crate::view::CoreView;

/// For how many leases others wait for a flag. Its member may be alive and yet unable to lower it.
const AWAITED_FOR: u32 = 15;

/// The orders that wait for this member's turn, and how far it is.
#[derive(Debug)]
pub(crate) struct NameLock {
    /// The setting with this member's flag.
    setting: String,
    waiting: VecDeque<(Deferred, Flag)>,
    step: Step,
    /// The last flag of each other member, and since when it is known here.
    seen: BTreeMap<MemberId, (Flag, Instant)>,
    /// When the leader next looks at the flags of members that are away.
    look_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Free,
    Raising,
    /// Only comparisons after this one count.
    Looking(u64),
    Waiting,
    Held(RequestId),
    /// An order of this run or the last one may have written what only this member has.
    Unsure,
    Ending,
}

/// What a member tells others about its order.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Flag {
    /// When the order came, in milliseconds by the wall clock.
    came: u64,
    /// The old name and the new one; none for a removal.
    names: Vec<String>,
}

impl Flag {
    /// Returns none for an order that takes no name from a node or group.
    fn of(order: &Request, came: u64) -> Option<Self> {
        let names = match order {
            Request::RenameNode { node, to } => vec![node.to_string(), to.to_string()],
            Request::RenameGroup { group, to } => vec![group.to_string(), to.to_string()],
            Request::RemoveNodes { dry_run: false, .. } | Request::RemoveGroups { dry_run: false, .. } => Vec::new(),
            _ => return None,
        };
        Some(Self { came, names })
    }

    /// Returns the flag that a member has raised.
    fn raised_by(member: MemberId, documents: &Documents) -> Option<Self> {
        Self::parse(documents.get(&Entity::Settings, &setting_of(member))?)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Self { came: words.next()?.parse().ok()?, names: words.map(str::to_owned).collect() })
    }

    fn text(&self) -> String {
        self.names.iter().fold(self.came.to_string(), |text, name| format!("{text} {name}"))
    }
}

/// The flag of another member.
struct Raised {
    flag: Flag,
    by: MemberId,
    /// Whether that member will lower it soon.
    is_awaited: bool,
}

impl NameLock {
    pub(crate) fn new(me: MemberId) -> Self {
        let (waiting, seen) = (VecDeque::new(), BTreeMap::new());
        Self { setting: setting_of(me), waiting, step: Step::Unsure, seen, look_at: Instant::ZERO }
    }

    /// Returns whether this member waits for nothing but that a majority has what it wrote in its turn.
    pub(crate) fn is_ending(&self) -> bool {
        self.step == Step::Ending
    }

    /// Returns whether this member's flag is up, and not about to be lowered.
    fn is_flag_up(&self, documents: &Documents) -> bool {
        documents.get(&Entity::Settings, &self.setting).is_some()
            && !documents.all_ahead(&Entity::Settings, &self.setting).is_empty()
    }

    /// Returns when the time of the first waiting order is over.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.waiting.iter().map(|(order, _)| order.until).min()
    }
}

impl Core {
    /// Carries an order out, in this member's turn if it ends names.
    pub(super) fn execute_with_lock(&mut self, order: Deferred) {
        match Flag::of(&order.request, self.cx.now.wall.0) {
            Some(flag) if self.cx.roster.len() > 1 && may_raise_flag(self.parts()) => {
                self.name_lock.waiting.push_back((order, flag));
            }
            _ => self.execute_after_barrier(order),
        }
    }

    /// Takes the next step towards this member's turn, or ends it.
    pub(crate) fn continue_name_lock(&mut self) {
        self.end_waiting_orders();
        // An order may still wait for the documents of others, or for their confirmation.
        let is_under_way =
            |id| self.blocked_commands.iter().any(|waiting| waiting.order.id == id) || self.data.writes.are_for(id);
        match self.name_lock.step {
            Step::Raising | Step::Ending => return,
            Step::Held(id) if is_under_way(id) => return,
            Step::Held(_) | Step::Unsure if self.name_lock.is_flag_up(&self.data.documents) => {
                return self.end_own_turn();
            }
            Step::Held(_) | Step::Unsure => self.name_lock.step = Step::Free,
            _ => {}
        }
        let Some(own) = self.name_lock.waiting.front().map(|(_, flag)| flag.clone()) else { return self.lower_flag() };
        let mut others = self.other_flags();
        others.retain(|other| other.is_awaited);
        if others.iter().any(|other| (other.flag.came, other.by) < (own.came, self.cx.me))
            || !may_raise_flag(self.parts())
        {
            return self.lower_flag();
        }
        match self.name_lock.step {
            // The order that it was raised for may have ended.
            step if step == Step::Free || Flag::raised_by(self.cx.me, &self.data.documents).as_ref() != Some(&own) => {
                self.raise_flag(&own);
            }
            Step::Looking(after) if !self.data.has_caught_up(&self.cx, after) => {
                self.data.catch_up(&mut self.cx, after);
            }
            _ if !others.is_empty() => self.name_lock.step = Step::Waiting,
            _ => {
                let Some((order, _)) = self.name_lock.waiting.pop_front() else { return };
                self.name_lock.step = Step::Held(order.id);
                // It catches up once more: the member before it may have ended its turn during the last comparison.
                self.execute_after_barrier(order);
                self.poll_read_barrier();
            }
        }
    }

    /// Notes whether a majority has this member's flag, or all that it wrote in its turn.
    pub(crate) fn on_flag(&mut self, is_confirmed: bool) {
        self.name_lock.step = match (self.name_lock.step, is_confirmed) {
            (Step::Raising, true) => Step::Looking(self.data.comparisons.round),
            (Step::Ending, false) => Step::Unsure,
            _ => Step::Free,
        };
    }

    /// Brings together the nodes of groups that members were renaming when they went down. Call this only on the leader.
    pub(crate) fn repair_interrupted_renames(&mut self) {
        if self.cx.now.boot < self.name_lock.look_at {
            return;
        }
        self.name_lock.look_at = self.cx.now.boot + self.cx.roster.timing.lease();
        for Raised { flag, .. } in self.other_flags().into_iter().filter(|other| !other.is_awaited) {
            let puts = self.data.lists_after_renaming(&flag.names);
            if !puts.is_empty() {
                self.data.write_in_background(&mut self.cx, puts);
            }
        }
    }

    /// Refuses to give or end a name that another member may have given or ended.
    pub(super) fn check_names_are_free(&mut self, id: RequestId, puts: &[Put]) -> Result<(), Refusal> {
        let changes = |name: &String| puts.iter().any(|put| &*put.attribute == PRESENT && put.entity.name() == name);
        if !puts.iter().any(|put| &*put.attribute == PRESENT) {
            return Ok(());
        }
        let others = self.other_flags();
        let is_there = |name: &str| {
            let entities = [NodeName::new(name).map(Entity::Node), GroupName::new(name).map(Entity::Group)];
            entities.iter().flatten().any(|entity| self.data.documents.get(entity, PRESENT).is_some())
        };
        let is_in_doubt = |other: &Raised| match &other.flag.names[..] {
            names if !other.is_awaited => names.iter().any(changes),
            // That member may have died a moment ago. In this member's turn it has not begun yet.
            [old, new] => self.name_lock.step != Step::Held(id) && changes(new) && is_there(old),
            _ => false,
        };
        let Some(Raised { flag, by, .. }) = others.into_iter().find(is_in_doubt) else { return Ok(()) };
        let (member, names) = (self.cx.name_of(by), flag.names.join(" to "));
        let message =
            format!("{member} has not finished renaming {names}, which may still take effect; nothing was done");
        let hint =
            format!("try again; if {member} is down, start it, or if it is gone for good: collective delete {member}");
        Err(Refusal::new(ErrorCode::TryAgain, message, hint))
    }

    fn raise_flag(&mut self, flag: &Flag) {
        let puts = vec![Put::setting(self.name_lock.setting.as_str(), Some(flag.text()))];
        self.name_lock.step = if self.await_majority(puts, []) { Step::Raising } else { Step::Free };
    }

    fn end_own_turn(&mut self) {
        let is_begun = may_raise_flag(self.parts()) && {
            let names = Flag::raised_by(self.cx.me, &self.data.documents).map(|flag| flag.names).unwrap_or_default();
            self.await_majority(self.data.lists_after_renaming(&names), ShardId::all())
        };
        self.name_lock.step = if is_begun { Step::Ending } else { Step::Unsure };
    }

    /// Writes values, and has [`Self::on_flag`] called once a majority holds them and these documents. Returns whether it will.
    fn await_majority(&mut self, puts: Vec<Put>, documents: impl IntoIterator<Item = ShardId>) -> bool {
        let (unchanged, within) = (documents.into_iter().collect(), self.cx.roster.timing.lease() * AWAITED_FOR);
        let write = NewWrite { puts, unchanged, asked: None, wait: Wait::Majority, within, then: OnConfirmed::Flag };
        self.data.begin_write(&mut self.cx, write).is_ok()
    }

    fn lower_flag(&mut self) {
        self.name_lock.step = Step::Free;
        if self.name_lock.is_flag_up(&self.data.documents) && self.parts().may_catch_up() {
            self.data.write_in_background(&mut self.cx, vec![Put::setting(self.name_lock.setting.as_str(), None)]);
        }
    }

    fn other_flags(&mut self) -> Vec<Raised> {
        let others = self.cx.roster.ids().filter(|id| *id != self.cx.me);
        let flags: Vec<_> = others.filter_map(|id| Some((Flag::raised_by(id, &self.data.documents)?, id))).collect();
        let (now, awaited_for) = (self.cx.now.boot, self.cx.roster.timing.lease() * AWAITED_FOR);
        let raised = |(flag, by): (Flag, MemberId)| {
            let seen = self.name_lock.seen.entry(by).or_insert((flag.clone(), now));
            if seen.0 != flag {
                *seen = (flag.clone(), now);
            }
            Raised { is_awaited: now.since(seen.1) < awaited_for && self.parts().is_live(by), flag, by }
        };
        flags.into_iter().map(raised).collect()
    }

    /// Refuses the waiting orders whose time is over, or that this member may no longer carry out.
    fn end_waiting_orders(&mut self) {
        for (order, flag) in std::mem::take(&mut self.name_lock.waiting) {
            if self.cx.now.boot >= order.until {
                let refusal = self.refuse_out_of_turn();
                self.cx.reply(order.id, refusal);
            } else if self.leases.changing_over.is_some() {
                self.deferred.push(order);
            } else if let Err(refusal) = self.parts().check_allowed(&order.request) {
                self.cx.reply(order.id, refusal);
            } else {
                self.name_lock.waiting.push_back((order, flag));
            }
        }
    }

    fn refuse_out_of_turn(&mut self) -> Refusal {
        let why = match self.other_flags().into_iter().find(|other| other.is_awaited) {
            Some(other) => format!("{} is still renaming or removing something", self.cx.name_of(other.by)),
            None => "this member did not get its turn to rename or remove in time".to_owned(),
        };
        Refusal::new(ErrorCode::TryAgain, format!("{why}; nothing was done"), "try again in some seconds")
    }
}

/// Returns whether a flag can be written. Otherwise the order cannot be written either, and is refused.
fn may_raise_flag(parts: CoreView<'_>) -> bool {
    parts.may_catch_up() && parts.check_others_store().is_ok()
}

fn setting_of(member: MemberId) -> String {
    format!("{NAME_FLAG}{member}")
}
