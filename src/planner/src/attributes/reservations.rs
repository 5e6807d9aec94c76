//! Plans the writes that reserve nodes for a user, and that release reservations.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::Right::Switch;
use collective_api::{ErrorCode, Note, Notes, Refusal, call};
use collective_db::ReservationRecord;
use collective_types::count::count;
use collective_types::name::NodeName;
use collective_types::person::owner_of;
use collective_types::time::{WallTime, time_text};

use crate::audit_text::AuditTarget;
use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Authorize, Write};
use crate::rights::needs::User;

/// How long a reservation may last, in milliseconds: a year.
const FOR_MS_MAX: u64 = 366 * 86_400_000;
/// How many characters its reason may have. It is stored with each node.
const REASON_CHARS_MAX: usize = 200;

impl Authorize for call::Reserve {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Switch, "reserve", &self.nodes)
    }
}

impl Audit for call::Reserve {
    fn audit_target(&self) -> AuditTarget {
        let time = humantime::format_duration(Duration::from_millis(self.for_ms)).to_string().replace(' ', "");
        AuditTarget::new(&self.nodes).option("--for", Some(time)).argument(&self.reason)
    }
}

impl Write for call::Reserve {
    /// Plans the write that reserves nodes for a user. It replaces the reservations that the user has there.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { ref nodes, for_ms, ref reason } = *self;
        let by = planner.signature();

        let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
        let wrong = |message: &str| {
            Err(Refusal::new(ErrorCode::Usage, message, "usage: collective reserve NODES --for 2h REASON"))
        };
        if !(1_000..=FOR_MS_MAX).contains(&for_ms) {
            return wrong("the duration of a reservation must be between one second and one year");
        }
        if !(1..=REASON_CHARS_MAX).contains(&reason.chars().count()) || reason.contains(char::is_control) {
            return wrong(&format!("a reservation requires a reason of at most {REASON_CHARS_MAX} characters"));
        }
        let (nodes, now) = (planner.some_nodes(nodes)?, planner.now.0);
        let new = ReservationRecord { by, since_ms: now, until_ms: now.saturating_add(for_ms), reason };
        let (mut puts, mut others) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for node in &nodes {
            puts.push(new.put(node));
            for old in ReservationRecord::all_of(&planner.values, node) {
                if old.is_of(&new.by) {
                    continue;
                }
                if old.until_ms <= now {
                    puts.push(old.removal(node));
                } else {
                    others.entry((old.by, old.reason)).or_default().push(node.clone());
                }
            }
        }
        let also =
            |((by, reason), nodes): (_, Vec<_>)| format!("{} is also reserved by {by}: {reason}", some_of(&nodes));
        let mut notes: Notes = others.into_iter().map(also).collect();
        if owner_of(&new.by) == new.by {
            notes.push(format!(
                "this reservation belongs to the login {}, and does not block others who share it; for a personal one, \
                 use sudo from your own account",
                new.by
            ));
        }
        let (nodes, until) = (count(nodes.len(), "node"), time_text(WallTime(new.until_ms)));
        let message = format!("{nodes} reserved for {} until {until}", owner_of(&new.by));
        Ok(PlannedWrite { puts, message, notes, ..PlannedWrite::default() })
    }
}

impl Authorize for call::Release {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Switch, "release", &self.nodes)
    }
}

impl Audit for call::Release {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).flag(self.anyway, "--anyway")
    }
}

impl Write for call::Release {
    /// Plans the write that ends the reservations of a user, or with `anyway` those of all.
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { ref nodes, anyway } = *self;
        let by = &planner.signature();

        let (mut puts, mut released, mut others) = (Vec::new(), BTreeSet::new(), BTreeMap::<_, Vec<_>>::new());
        for node in planner.some_nodes(nodes)? {
            for old in ReservationRecord::all_of(&planner.values, &node) {
                let holds = old.until_ms > planner.now.0;
                if !holds || anyway || old.is_of(by) {
                    puts.push(old.removal(&node));
                    released.extend(holds.then(|| node.clone()));
                }
                if holds && !old.is_of(by) {
                    others.entry((old.by, old.reason)).or_default().push(node.clone());
                }
            }
        }
        let is = if anyway { "was" } else { "stays" };
        let note = |((by, reason), nodes): (_, Vec<_>)| format!("{} {is} reserved by {by}: {reason}", some_of(&nodes));
        let notes: Notes = others.into_iter().map(note).collect();
        if let Some(first) = notes.first()
            && released.is_empty()
        {
            return Err(Refusal::new(
                ErrorCode::NeedsForce,
                &first.text,
                "to release the reservations of other users, add --anyway",
            ));
        }
        let message = match released.len() {
            0 => "nothing was reserved".to_owned(),
            nodes => format!("{} released", count(nodes, "node")),
        };
        Ok(PlannedWrite { puts, message, notes, ..PlannedWrite::default() })
    }
}

impl Planner {
    /// Returns a note for each reservation that ends because its nodes are removed.
    pub(crate) fn notes_on_ended(&self, nodes: &[NodeName]) -> Notes {
        let mut ended = BTreeMap::<_, Vec<_>>::new();
        for node in nodes {
            for old in ReservationRecord::in_force(&self.values, node, self.now) {
                ended.entry((old.by, old.reason)).or_default().push(node.clone());
            }
        }
        let note = |((by, reason), nodes): (_, Vec<_>)| {
            Note::caution(format!(
                "removal ends the reservation of {} by {by}, and undo does not restore it: {reason}",
                some_of(&nodes)
            ))
        };
        ended.into_iter().map(note).collect()
    }

    pub(crate) fn some_nodes(&self, expression: &str) -> Result<Vec<NodeName>, Refusal> {
        let nodes = self.select_nodes(expression)?.nodes;
        if nodes.is_empty() {
            return Err(Refusal::new(
                ErrorCode::NotFound,
                "the noderange matches no nodes",
                "to test a noderange: collective range expand NODERANGE",
            ));
        }
        Ok(nodes)
    }
}
