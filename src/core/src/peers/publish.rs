//! Decides what this member publishes about itself by gossip, and rate-limits the updates.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::Standing;
use collective_protocols::facts::{self, Facts};
use collective_protocols::fitness::Condition;
use collective_protocols::liveness::Liveness;
use collective_protocols::message::{WIRE_MAX, WIRE_MIN};
use collective_protocols::swim::LARGE_CLUSTER;
use collective_types::identity::MemberId;
use collective_types::time::Instant;

use crate::context::Context;
use crate::event::Effect;
use crate::peers::Peers;

/// The approximate maximum number of views that a member receives from others in one gossip interval.
pub(crate) const VIEWS_PER_INTERVAL: usize = 8;

/// The shortest time between two roots that a member publishes. Each write makes a new one.
const BETWEEN_ROOTS: Duration = Duration::from_millis(100);

/// The published facts about this member that other parts decide.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnFacts {
    /// The root hash of its documents.
    pub(crate) root: [u8; 8],
    pub(crate) standing: Standing,
    /// The number of nodes that it manages.
    pub(crate) manages: u32,
    /// Whether its disk is an old copy.
    pub(crate) has_old_disk: bool,
    /// Whether it has lost data and has not restored it yet.
    pub(crate) is_refilling: bool,
    pub(crate) salvage: Option<facts::SalvageReport>,
}

/// The facts that this member published last, and the change counter of its view at that time.
#[derive(Debug)]
pub(crate) struct Published {
    pub(crate) facts: Facts,
    unreached: BTreeSet<MemberId>,
    condition: Condition,
    view_changes: u64,
    /// When the view was published.
    at: Instant,
    /// When the root was published.
    root_at: Instant,
}

impl Peers {
    /// Publishes changes of this member's own facts at once. Its view of the others is only for display, and would
    /// change with every member that comes or goes. The view is published at most once in a gossip interval, since
    /// others do not receive it more often, and less often in a large cluster, where each member receives the views of
    /// all others.
    pub(crate) fn publish(&mut self, cx: &mut Context, own: OwnFacts) {
        if let Some(published) = &self.published
            && self.is_published(cx, own, published)
            && self.view_due(cx, published).is_none_or(|due| due > cx.now.boot)
        {
            return;
        }

        // An unchanged view or root keeps its time, so that other facts do not restart its rate limit.
        let view_changes = self.swim.view().changes();
        let same_view = self.published.as_ref().filter(|published| published.view_changes == view_changes);
        let (view, sees) = match same_view {
            Some(published) => (published.facts.view, published.facts.sees.clone()),
            None => (self.swim.view().hash().to_be_bytes(), self.sees(cx)),
        };
        let at = same_view.map_or(cx.now.boot, |published| published.at);
        let root = own.root;
        let same_root = self.published.as_ref().filter(|published| published.facts.root == root);
        let root_at = same_root.map_or(cx.now.boot, |published| published.root_at);

        let mut facts = Facts {
            addresses: cx.addresses.clone(),
            names: cx.names.clone(),
            software: cx.software.clone(),
            public_key: Some(cx.public_key),
            wire: (WIRE_MIN, WIRE_MAX),
            incarnation: cx.stamp.incarnation,
            session: Some(cx.session),
            leaving: cx.stopping.is_some(),
            stores_nothing: cx.fitness.refuses_writes(),
            has_old_disk: own.has_old_disk,
            is_refilling: own.is_refilling,
            salvage: own.salvage,
            files: cx.files,
            setup: cx.setup.clone(),
            root,
            version: cx.roster.version,
            standing: own.standing,
            manages: own.manages,
            view,
            sees,
            suspicions: self.suspicions.clone(),
        };
        let condition = cx.fitness.condition().clone();
        condition.announce(&mut facts);
        facts.announce_unreached(&self.unreached);

        if self.published.as_ref().is_none_or(|published| published.facts != facts) {
            cx.out.push(Effect::Publish(facts.clone()));
        }
        self.published =
            Some(Published { facts, unreached: self.unreached.clone(), condition, view_changes, at, root_at });
    }

    /// Returns when there is something to publish.
    pub(crate) fn publish_due(&self, cx: &Context, own: OwnFacts) -> Option<Instant> {
        let published = self.published.as_ref()?;
        self.view_due(cx, published).into_iter().chain(self.root_due(cx, own, published)).min()
    }

    /// Returns this member's view as one letter for each member, in the order of their ids, run-length encoded.
    fn sees(&self, cx: &Context) -> String {
        // The view contains the members of the roster, and this member even if it was removed.
        let others = self.swim.view().iter().filter(|(id, _)| *id != cx.me || cx.roster.member(*id).is_some());
        facts::in_runs(others.map(|(id, belief)| letter(if id == cx.me { None } else { Some(belief.state) })))
    }

    /// Returns whether the published facts about this member itself are still current. Every field of [`Facts`] that
    /// can change during a run is checked here or follows from the view.
    fn is_published(&self, cx: &Context, own: OwnFacts, published: &Published) -> bool {
        let facts = &published.facts;
        self.root_due(cx, own, published).is_none_or(|due| due > cx.now.boot)
            && facts.version == cx.roster.version
            && facts.incarnation == cx.stamp.incarnation
            && facts.standing == own.standing
            && facts.addresses == cx.addresses
            && facts.names == cx.names
            && facts.manages == own.manages
            && facts.leaving == cx.stopping.is_some()
            && published.condition == *cx.fitness.condition()
            && facts.has_old_disk == own.has_old_disk
            && facts.is_refilling == own.is_refilling
            && facts.salvage == own.salvage
            && facts.files == cx.files
            && facts.local_setup().eq(&cx.setup)
            && published.unreached == self.unreached
            && facts.suspicions == self.suspicions
    }

    /// Returns when an unpublished root may be published; none if the root is published. Voters publish it soon,
    /// since all members compare with them. If all members of a large cluster did so, each write would make every
    /// member receive a message from every other one.
    fn root_due(&self, cx: &Context, own: OwnFacts, published: &Published) -> Option<Instant> {
        let interval = Duration::from_millis(u64::from(cx.roster.timing.gossip_interval_ms));
        let intervals = u32::try_from(cx.roster.len() / LARGE_CLUSTER).unwrap_or(u32::MAX);
        let is_throttled = cx.roster.len() > LARGE_CLUSTER && !cx.is_voter();
        let due = published.root_at + if is_throttled { interval * intervals } else { BETWEEN_ROOTS };
        (published.facts.root != own.root).then_some(due)
    }

    /// Returns when an unpublished view may be published; none if the view is published.
    fn view_due(&self, cx: &Context, published: &Published) -> Option<Instant> {
        let interval = Duration::from_millis(u64::from(cx.roster.timing.gossip_interval_ms));
        let intervals = 1 + u32::try_from(cx.roster.len() / VIEWS_PER_INTERVAL).unwrap_or(u32::MAX);
        (published.view_changes != self.swim.view().changes()).then(|| published.at + interval * intervals)
    }
}

pub(crate) fn letter(state: Option<Liveness>) -> char {
    match state {
        None | Some(Liveness::Alive) => 'A',
        Some(Liveness::Suspect) => 'S',
        Some(Liveness::Down) => 'D',
        Some(Liveness::Left) => 'L',
    }
}

/// Returns the word for a letter of [`Facts::sees`].
pub(crate) fn state_of_letter(letter: char) -> &'static str {
    match letter {
        'A' => "alive",
        'S' => "suspect",
        'D' => "down",
        'L' => "left",
        _ => "unknown",
    }
}
