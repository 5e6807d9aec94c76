//! I29: checks that an acknowledged assignment of a manager takes effect once its member is available.
//!
//! An assignment is awaited from its request until its member takes the node. It is due only while that member has it
//! as the current value, because a concurrent one may have won. Other invariants cover lost writes.

use std::collections::BTreeMap;

use collective_api::{Request, Response, Target, call};
use collective_core::view::CoreView;
use collective_db::Entity;
use collective_nodes::schema::MANAGER;
use collective_types::manager_record::{FencingToken, ManagerRecord, highest};
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;

use super::manager_agreement::settles_in;
use super::run::Run;
use crate::check::Rule;
use crate::member;

/// The assignments that have not taken effect yet, by their number.
#[derive(Debug, Default)]
pub(crate) struct Assignments {
    awaited: BTreeMap<u64, Assignment>,
    requested: u64,
}

#[derive(Debug)]
struct Assignment {
    node: NodeName,
    member: MemberName,
    is_acknowledged: bool,
    /// The node's fencing token when the member was first seen after the request.
    first_token: Option<FencingToken>,
    /// Since when nothing has kept the member from taking the node.
    due_since: Option<u64>,
}

impl Assignments {
    /// Notes a request. Returns a number if it assigns one node.
    pub(crate) fn on_request(&mut self, request: &Request) -> Option<u64> {
        let (nodes, member) = match request {
            Request::Move(call::Move { nodes, to, dry_run: false }) => (nodes, to.clone()),
            Request::SetAttributes(call::SetAttributes {
                target: Target::Nodes(nodes),
                assignments,
                dry_run: false,
                ..
            }) => {
                let value = assignments.iter().find_map(|text| text.strip_prefix(MANAGER)?.strip_prefix('='))?;
                (nodes, MemberName::new(value).ok()?)
            }
            _ => return None,
        };
        let node = NodeName::new(nodes).ok()?;
        self.requested += 1;
        let assignment = Assignment { node, member, is_acknowledged: false, first_token: None, due_since: None };
        self.awaited.insert(self.requested, assignment);
        Some(self.requested)
    }

    pub(crate) fn on_response(&mut self, number: u64, response: Option<&Response>) {
        if !matches!(response, Some(Response::Done(_))) {
            self.awaited.remove(&number);
        } else if let Some(assignment) = self.awaited.get_mut(&number) {
            assignment.is_acknowledged = true;
        }
    }

    /// Returns whether one of these members has yet to take a node. A run goes on until it has, or is overdue.
    pub(super) fn are_due_at(&self, members: &[usize]) -> bool {
        let mut due = self.awaited.values().filter(|assignment| assignment.due_since.is_some());
        due.any(|assignment| members.iter().any(|at| member::name(*at) == assignment.member.as_str()))
    }
}

impl Assignment {
    /// Returns whether the member has recorded a new claim. It has the node from then on, even if it fails before it
    /// acts.
    fn is_recorded(&mut self, view: CoreView<'_>) -> bool {
        let texts = view.documents().all_ahead(&Entity::Node(self.node.clone()), ManagerRecord::ATTRIBUTE);
        let records: Vec<ManagerRecord> = texts.iter().filter_map(|text| text.parse().ok()).collect();
        let Some(record) = highest(&records) else { return false };
        record.token > *self.first_token.get_or_insert(record.token) && record.value == self.member
    }

    fn is_in_force(&self, view: CoreView<'_>) -> bool {
        self.is_acknowledged
            && view.documents().get(&Entity::Node(self.node.clone()), MANAGER) == Some(self.member.as_str())
            && view.roster().sites().of_name(&self.node).is_none_or(|site| site.members.contains(&view.id()))
    }
}

impl Run {
    /// Checks the assignments to a member after one of its events. `now` is the time on its clock.
    pub(super) fn watch_assignments(&mut self, time: u64, at: usize, view: CoreView<'_>, now: Instant) {
        if self.assignments.awaited.is_empty() {
            return;
        }
        let is_quiet = self.active.is_quiet();
        let name = view.name();
        let watched = &self.watched[at];
        let is_available = is_quiet && watched.is_seated() && watched.is_quorate(now) && watched.lets_manage(view.id());
        // R20: the nodes of a site have no manager once most of its members are lost for good, or have lost data.
        let stranded_site = view.roster().sites().of_member(view.id()).filter(|site| {
            let of_site =
                (0..self.held.len()).filter(|at| self.held[*at].id.is_some_and(|id| site.members.contains(&id)));
            2 * of_site.filter(|at| self.is_lost(*at) || self.watched[*at].is_refilling).count() > site.members.len()
        });
        // The members settle first, and then the manager completes its actions on the node.
        let limit = 2 * settles_in(view.roster().longest_timing());
        self.assignments.awaited.retain(|_, assignment| {
            if name.as_ref() != Some(&assignment.member) {
                // A fault may keep the assigned member from having any events.
                if !is_quiet {
                    assignment.due_since = None;
                }
                return true;
            }
            if watched.acts(&assignment.node, now) || assignment.is_recorded(view) {
                return false;
            }
            let is_stranded =
                stranded_site.is_some() && view.roster().sites().of_name(&assignment.node) == stranded_site;
            if !is_available || is_stranded || !assignment.is_in_force(view) {
                assignment.due_since = None;
            } else if time > *assignment.due_since.get_or_insert(time) + limit {
                let Assignment { node, member, .. } = assignment;
                let what = format!("{node} was assigned to {member}, which is available but has not taken it");
                self.checker.violate(time, Rule::AssignmentTakesEffect, what);
                return false;
            }
            true
        });
    }
}
