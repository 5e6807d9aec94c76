//! Keeps a restore, undo or import from bringing back an address from which `bmcnetwork` has moved a BMC. Another
//! machine may have that address by now.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Note, Right};
use collective_db::{Entity, Put};
use collective_nodes::addresses::Endpoint;
use collective_nodes::attributes::{PRESENT, Source};
use collective_nodes::schema::CONTROLLER;
use collective_nodes::schema::bmc_network::{ADDRESS, FORMER, PENDING};
use serde::{Deserialize, Serialize};

use crate::attributes::rename::addresses::after;
use crate::deployment::{put, put_json, value_of};
use crate::lookups::some_of;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::rights::needs::has_right;

/// The internal attribute of a removed node with its [`Move`].
const LAST_MOVE: &str = "!bmc-move";
/// The attributes whose puts may have to be dropped.
const GUARDED: [&str; 4] = [CONTROLLER, ADDRESS, FORMER, PENDING];

/// The internal attribute of a removed node with its [`UnfinishedMove`].
const LAST_PENDING: &str = "!bmc-pending";

/// A change that was pending when its node was removed. The BMC may have either of its addresses.
#[derive(Serialize, Deserialize)]
struct UnfinishedMove {
    /// The node's BMC address at that time.
    bmc: String,
    pending: String,
}

/// The own values of a node whose BMC has been moved.
#[derive(Serialize, Deserialize)]
struct Move {
    bmc: String,
    former: String,
}

impl Move {
    /// Returns whether a BMC address is one that this BMC has left.
    fn has_left(&self, bmc: &str) -> bool {
        Endpoint::parse(bmc).is_some_and(|bmc| self.former.split(',').any(|former| former == bmc.host.to_string()))
    }

    /// Returns whether a list of former addresses knows all of these.
    fn is_known_to(&self, list: &str) -> bool {
        self.former.split(',').all(|former| list.split(',').any(|known| known == former))
    }
}

impl Planner {
    fn move_of(&self, entity: &Entity) -> Option<Move> {
        let own = |name| self.values.get(entity, name).filter(|value| !value.is_empty()).map(str::to_owned);
        Some(Move { former: own(FORMER)?, bmc: own(CONTROLLER)? })
    }

    /// Returns the puts that remember the moves of a node that is removed.
    pub(super) fn remember_moves(&self, entity: &Entity) -> Vec<Put> {
        let Entity::Node(node) = entity else { return Vec::new() };
        let mut puts = Vec::from_iter(self.move_of(entity).map(|moved| put_json(node, LAST_MOVE, &moved)));

        let pending = value_of(&self.values, node, PENDING);
        if !pending.is_empty() {
            let bmc = value_of(&self.values, node, CONTROLLER);
            puts.push(put_json(node, LAST_PENDING, &UnfinishedMove { bmc, pending }));
        }
        puts
    }

    /// Gives removed nodes that return with their BMC addresses the changes that were pending, so that their managers
    /// find the BMCs.
    pub(super) fn revive_pending_moves(&self, plan: &mut PlannedWrite) {
        let mut unfinished = Vec::new();
        for put in plan.puts.iter().filter(|put| &*put.attribute == PRESENT && put.value.is_some()) {
            if let Entity::Node(node) = &put.entity
                && !self.values.node_exists(node)
                && let Some(text) = self.remembered(&put.entity, LAST_PENDING)
                && let Ok(found) = serde_json::from_str::<UnfinishedMove>(&text)
            {
                unfinished.push((node.clone(), found));
            }
        }
        if unfinished.is_empty() || !self.may_redirect_bmc(plan) {
            return;
        }

        let after = after(&self.values, &plan.puts);
        unfinished.retain(|(node, found)| value_of(&after, node, CONTROLLER) == found.bmc);
        drop(after);
        for (node, found) in unfinished {
            plan.puts.retain(|put| &*put.attribute != PENDING || put.entity != Entity::Node(node.clone()));
            plan.puts.push(put(&node, PENDING, Some(&found.pending)));
        }
    }

    /// Returns whether a plan may decide where the password of a BMC is sent.
    fn may_redirect_bmc(&self, plan: &PlannedWrite) -> bool {
        plan.is_undo || self.person().is_none_or(|it| has_right(&self.values, it, &Right::Secrets))
    }

    /// Changes a plan so that moved BMCs keep their addresses, and says so in its notes.
    pub(super) fn keep_moved_bmcs(&self, plan: &mut PlannedWrite) {
        let mut written = BTreeMap::<_, BTreeSet<_>>::new();
        let mut returning = Vec::new();
        for Put { entity, attribute, .. } in &plan.puts {
            let Entity::Node(node) = entity else { continue };
            if !self.values.node_exists(node) {
                if returning.last().is_none_or(|(last, _)| *last != node) {
                    returning.push((node, self.remembered(entity, LAST_MOVE)));
                }
            } else if GUARDED.contains(&&**attribute) {
                written.entry(node).or_default().insert(&**attribute);
            }
        }
        returning.retain(|(_, remembered)| remembered.is_some());
        if written.is_empty() && returning.is_empty() {
            return;
        }

        let after = after(&self.values, &plan.puts);
        let mut dropped = BTreeSet::new();
        let mut kept = BTreeSet::new();
        for (node, attributes) in written.into_iter().filter(|(node, _)| after.node_exists(node)) {
            // Only the manager knows whether a change is still unfinished.
            dropped.insert((node.clone(), PENDING));
            let moved = self.move_of(&Entity::Node(node.clone()));
            if moved.as_ref().is_some_and(|it| !it.is_known_to(&value_of(&after, node, FORMER))) {
                dropped.insert((node.clone(), FORMER));
            }

            // DHCP and the next `bmcnetwork --apply` would move the BMC back.
            let desired = value_of(&after, node, ADDRESS);
            if attributes.contains(ADDRESS) && moved.as_ref().is_some_and(|it| it.has_left(&desired)) {
                dropped.insert((node.clone(), ADDRESS));
                kept.insert(node.clone());
            }

            let bmc = value_of(&after, node, CONTROLLER);
            let is_outdated = moved.is_some_and(|it| bmc.is_empty() || it.has_left(&bmc));
            let is_moving = !value_of(&self.values, node, PENDING).is_empty();
            if attributes.contains(CONTROLLER) && (is_outdated || is_moving) {
                dropped.insert((node.clone(), CONTROLLER));
                kept.insert(node.clone());
            }
        }

        let may_set = self.may_redirect_bmc(plan);
        let mut revived = Vec::new();
        for (node, remembered) in returning {
            let Some(moved) = remembered.and_then(|text| serde_json::from_str::<Move>(&text).ok()) else { continue };
            if moved.has_left(&value_of(&after, node, ADDRESS)) {
                dropped.insert((node.clone(), ADDRESS));
                // An empty value also hides that of a group.
                revived.push(put(node, ADDRESS, Some("")));
            }
            if moved.has_left(&value_of(&after, node, CONTROLLER)) {
                dropped.extend([(node.clone(), CONTROLLER), (node.clone(), FORMER)]);
                let bmc = if may_set { moved.bmc.as_str() } else { "" };
                revived.extend([put(node, CONTROLLER, Some(bmc)), put(node, FORMER, Some(&moved.former))]);
                kept.insert(node.clone());
            }
        }

        drop(after);
        plan.puts.retain(|put| {
            let attribute = GUARDED.into_iter().find(|name| *name == &*put.attribute);
            let (Entity::Node(node), Some(attribute)) = (&put.entity, attribute) else { return true };
            !dropped.contains(&(node.clone(), attribute))
        });
        plan.puts.extend(revived);
        if !kept.is_empty() {
            let nodes = some_of(&Vec::from_iter(kept));
            plan.notes.push(Note::notice(format!(
                "bmcnetwork has moved the BMC of {nodes}, so its former address is not brought back"
            )));
        }
    }
}
