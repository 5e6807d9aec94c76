//! Filters responses for users who are not administrators: the history, the audit log, reservations, running actions,
//! discovered machines and shared scripts.
//!
//! `needs` authorizes what a request names. This filter removes whatever else the response contains, for example nodes
//! that matched the noderange only in the past, or an earlier node of the same name.

use std::collections::BTreeMap;

use collective_api::{History, Log, Machines, Person, Refusal, Request, Response, Right, Target, UndoPlan, call};
use collective_db::internal_keys::NAME;
use collective_db::{Entity, Values};
use collective_nodes::attributes::{self, Nodes, PRESENT};
use collective_nodes::{noderange, secrets};
use collective_types::name::{GroupName, NodeName};
use collective_types::time::{WallTime, time_text};

use crate::attributes::address_cache::AddressCache;
use crate::discovery::KnownMachines;
use crate::jobs::record::JobName;
use crate::lookups::nodes_of;
use crate::placement::eligibility::RosterPlacement;
use crate::rights::Held;

/// Replaces the text of a shared action or hook, which may contain passwords.
const HIDDEN_SCRIPT: &str = "# Reading this script requires the right `programs`.\n";

/// The filter for the response to one request. It works on a snapshot, so it can run outside the event loop.
#[derive(Debug)]
pub struct ReadFilter {
    pub person: Person,
    pub values: Values,
    pub placement: RosterPlacement,
    pub addresses: AddressCache,
    pub request: Request,
}

impl ReadFilter {
    /// Returns the dry runs that must succeed for this user before the response may be shown.
    ///
    /// An undo plan contains past values, also of removed nodes, so only users who may carry it out see it.
    pub fn preconditions(&self, response: &Response) -> Vec<Request> {
        let Response::UndoPlan(plan) = response else { return Vec::new() };
        if Held::by(&self.person, &self.values).has_everywhere(&Right::Look) {
            return Vec::new();
        }
        let dry_run = |request: &Request| match request {
            // The definition may contain secrets, which this user can only restore from the history.
            Request::DefineNodes { nodes, .. } => {
                Request::Undo(call::Undo { change: plan.undoes.clone(), nodes: Some(nodes.clone()), dry_run: true })
            }
            other => other.to_dry_run(),
        };
        plan.requests.iter().map(dry_run).collect()
    }

    /// Removes from a response what the user may not see.
    pub fn apply(&self, mut response: Response) -> Response {
        let held = Held::by(&self.person, &self.values);
        match &mut response {
            Response::Actions(found) if !held.has_everywhere(&Right::Programs) => {
                let texts = found.actions.iter_mut().filter_map(|action| action.shared.as_mut());
                texts.chain(found.shared_hooks.values_mut()).for_each(|text| HIDDEN_SCRIPT.clone_into(text));
            }
            Response::History(history) if !held.has_everywhere(&Right::Secrets) => {
                history.written.iter_mut().for_each(|entry| entry.sealed = None);
            }
            Response::Tokens(found) if !held.has_everywhere(&Right::All) => {
                found.tokens.retain(|token| token.owner == self.person.user);
            }
            Response::UndoPlan(plan) if !held.has_everywhere(&Right::Secrets) => hide_secrets(plan),
            _ => {}
        }
        if held.has_everywhere(&Right::Look) {
            return response;
        }
        if let Response::Events(found) = &mut response {
            found.hide_discovered();
            return response;
        }
        self.keep_visible(&held, &mut response).map_or_else(Response::from, |()| response)
    }

    fn keep_visible(&self, held: &Held<'_>, response: &mut Response) -> Result<(), Refusal> {
        let visible = Visible::new(held, &self.values);
        match (&self.request, response) {
            (
                Request::AttributesAt(call::AttributesAt { target: Target::Nodes(_), at_ms, .. }),
                Response::Attributes(found),
            ) => {
                let time = time_text(WallTime(*at_ms));
                found.nodes.retain(|entity| visible.has_at(&entity.node, &time));
            }
            (Request::History(call::History { target: Target::Nodes(_), names, .. }), Response::History(history)) => {
                if !visible.has(&history.node) {
                    return held.check_everywhere(&Right::Look, "read the history of removed nodes");
                }
                visible.trim_history(history, names.is_empty());
            }
            (Request::PlanUndo(call::PlanUndo { target: Target::Nodes(node), .. }), Response::UndoPlan(plan))
                if visible.has(node)
                    && plan.undone.as_ref().is_some_and(|it| !visible.had_defined(node, &it.written_at)) =>
            {
                return held.check_everywhere(&Right::Look, &format!("undo a change from before {node} was defined"));
            }
            (Request::Log(call::Log { nodes: Some(range), .. }), Response::Log(log)) => {
                visible.trim_log(log, self.has_only_visible_groups(&visible, range));
            }
            // A user without any right gets the public view of the status socket.
            (Request::Machines { .. }, _) if held.giving(&Right::Look).next().is_none() => {}
            (_, Response::Machines(found)) => visible.trim_reservations(found),
            (_, Response::Jobs(found)) => found.jobs.retain(|job| {
                let definition = JobName::find(&self.values, &job.id).and_then(|name| name.definition(&self.values));
                job.owner == self.person.user || definition.is_some_and(|it| it.belongs_to(&self.person.user))
// Whoever may pause a job must see it stop.
|| (matches!(self.request, Request::Jobs(call::Jobs { job: Some(_), .. })) && held.could_submit(&self.values, &job.id))
            }),
            (_, Response::Discovered(found)) => {
                let sightings = found.machines.iter().map(|it| &it.sighting);
                let known = KnownMachines::new(&self.values, &self.addresses, &self.placement, sightings);
                found.machines.retain(|machine| {
                    let at_address = known.at_address(&machine.sighting, &machine.seen_by);
                    let holders = known.identities.holders_of_any(&machine.sighting.keys());
                    // The address counts only if no key matches.
                    let nodes = if holders.is_empty() { at_address.iter().collect() } else { holders };
                    nodes.iter().all(|node| visible.has(node.as_str()))
                });
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether every group in a noderange has nodes, and only visible ones.
    fn has_only_visible_groups(&self, visible: &Visible, range: &str) -> bool {
        let found = noderange::parse(range).and_then(|it| noderange::expand_lenient(&it, &Nodes::new(&self.values)));
        let Ok(found) = found else { return false };
        let groups = found.several.iter().filter_map(|several| GroupName::new(&several.word).ok());
        groups.filter(|group| attributes::group_exists(&self.values, group)).all(|group| {
            let nodes = nodes_of(&self.values, &format!("@{group}")).unwrap_or_default();
            !nodes.is_empty() && nodes.iter().all(|node| visible.has(node.as_str()))
        })
    }
}

/// Replaces the encrypted secrets in the requests of a plan. The user may not send such a request anyway.
fn hide_secrets(plan: &mut UndoPlan) {
    for request in &mut plan.requests {
        if let Request::SetAttributes(call::SetAttributes { assignments, .. })
        | Request::DefineNodes { assignments, .. }
        | Request::DefineGroups(call::DefineGroups { assignments, .. }) = request
        {
            for assignment in assignments {
                if let Some((name, value)) = assignment.split_once('=') {
                    *assignment = format!("{name}={}", secrets::shown(name, value));
                }
            }
        }
    }
}

/// The nodes that a user may see.
struct Visible(BTreeMap<String, Since>);

/// Since when records belong to a node. Earlier ones may be those of another node.
struct Since {
    /// For records under its ID: the time of its definition.
    defined: String,
    /// For records under its name: the time at which it got that name.
    named: String,
}

impl Visible {
    fn new(held: &Held<'_>, values: &Values) -> Self {
        let since = |node: NodeName| {
            let written = |attribute| Some(values.author(&Entity::Node(node.clone()), attribute)?.1);
            let defined = written(PRESENT)?;
            let named = time_text(written(NAME).unwrap_or(defined).max(defined));
            Some((node.to_string(), Since { defined: time_text(defined), named }))
        };
        Self(held.nodes(values, &Right::Look).into_iter().filter_map(since).collect())
    }

    fn has(&self, node: &str) -> bool {
        self.0.contains_key(node)
    }

    /// Returns whether a name stood for a visible node at a time. Times in RFC 3339 sort like their texts.
    fn has_at(&self, node: &str, time: &str) -> bool {
        self.0.get(node).is_some_and(|since| since.named.as_str() <= time)
    }

    fn had_defined(&self, node: &str, time: &str) -> bool {
        self.0.get(node).is_some_and(|since| since.defined.as_str() <= time)
    }

    /// Drops the entries up to the last removal. Only a complete history lists removals.
    fn trim_history(&self, history: &mut History, is_complete: bool) {
        if !is_complete {
            return history.written.retain(|entry| self.had_defined(&history.node, &entry.written_at));
        }
        let removal = history.written.iter().rfind(|entry| entry.attribute == History::EXISTS && entry.value.is_none());
        if let Some(change) = removal.map(|entry| entry.change.clone()) {
            let last = history.written.iter().rposition(|entry| entry.change == change);
            history.written.drain(..last.map_or(0, |last| last + 1));
        }
    }

    /// Keeps the records about visible nodes. With `with_groups`, it also keeps those that were found by a group name.
    fn trim_log(&self, log: &mut Log, with_groups: bool) {
        log.entries.retain(|entry| self.has_at(entry.node.as_str(), &entry.time));
        log.managers.retain(|entry| self.has_at(entry.node.as_str(), &entry.time));
        log.states.retain(|entry| self.has_at(entry.node.as_str(), &entry.time));
        if let Some(lines) = &mut log.lines {
            lines.retain(|line| {
                let end = time_text(WallTime(line.at_ms + line.after_ms));
                let nodes = names_in(&line.nodes);
                nodes.iter().any(|node| self.has_at(node, &end))
                    || (with_groups && !nodes.iter().any(|node| self.has(node)))
            });
        }
    }

    /// Keeps the reservations and running actions of visible nodes.
    fn trim_reservations(&self, machines: &mut Machines) {
        for machine in machines.nodes.iter_mut().filter(|machine| !self.has(machine.node.as_str())) {
            machine.reserved.clear();
        }
        machines.summary.reserved.retain_mut(|reserved| {
            let mut nodes = names_in(&reserved.folded);
            nodes.retain(|node| self.has(node));
            reserved.nodes = nodes.len();
            reserved.folded = noderange::fold(nodes.iter().map(String::as_str));
            !nodes.is_empty()
        });
    }
}

/// Expands a folded list of names.
fn names_in(folded: &str) -> Vec<String> {
    noderange::parse(folded).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default()
}
