//! Recognizes plain writes: those that change one node independently of stored data, and so need no write lock.

use std::collections::BTreeSet;
use std::slice;

use collective_api::{Done, ErrorCode, Person, Refusal, Request, Standing, Target, call};
use collective_db::{Entity, LogicalTime};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{self, Assignment, NODES, Source};
use collective_nodes::{noderange, schema};
use collective_planner::planner::capacity::CHUNK_PUTS;
use collective_planner::planner::independence::TurnCommand;
use collective_planner::planning::Subject;
use collective_planner::rights::needs::edits_unconditionally;
use collective_planner::rights::review::needs_full_review;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::safeguards::RENAME_IS_CHECKED;

use crate::data::writes::CHUNK_BYTES;
use crate::leases::write_lock::LockName;
use crate::view::CoreView;

/// The maximum length of a noderange that is resolved in the event loop.
const NODERANGE_BYTES_MAX: usize = 4_096;
/// After another member's write, plain writes wait for the read barrier during this many lease periods.
const QUIET_FOR: u32 = 2;

/// The changes of a plain write.
#[derive(Debug)]
pub(crate) struct PlainWrite {
    node: NodeName,
    id: NodeName,
    /// When the node got its name.
    named_at: Option<LogicalTime>,
    pub(super) attributes: Vec<String>,
}

impl PlainWrite {
    /// Returns the ID of the node.
    pub(crate) fn id(&self) -> Entity {
        Entity::Node(self.id.clone())
    }
}

impl CoreView<'_> {
    /// Returns the nodes of a noderange that consists of the names of a few nodes which exist here.
    pub(crate) fn named_nodes(&self, expression: &str) -> Option<Vec<NodeName>> {
        let values = self.data.documents.values();
        if let Ok(node) = NodeName::new(expression) {
            return values.node_exists(&node).then(|| vec![node]);
        }
        if expression.len() > NODERANGE_BYTES_MAX || expression.contains(['/', '~']) {
            return None;
        }
        let names = noderange::few(&noderange::parse_restricted(expression).ok()?, &attributes::Nodes::new(values))?;
        names.iter().map(|name| NodeName::new(name).ok()).collect()
    }

    /// Returns whether a user's request is a plain write. The core checks the rights for such a write behind the read
    /// barrier.
    pub fn is_plain_write(&self, person: &Person, request: &Request) -> bool {
        self.plain_write(Some(person), request).is_some()
    }

    /// Returns what a request changes, if it is a plain write. `person` is `None` for an administrator.
    pub(crate) fn plain_write(&self, person: Option<&Person>, request: &Request) -> Option<PlainWrite> {
        let Request::SetAttributes(call::SetAttributes {
            target: Target::Nodes(nodes),
            assignments,
            clear,
            dry_run: false,
            ..
        }) = request
        else {
            return None;
        };
        self.plain_assignments(person, nodes, assignments, clear)
    }

    /// Returns whether each command reads one node and would be a plain write without its conditions, and all of them
    /// fit into a chunk. The time to plan them does not depend on the size of the database.
    pub(crate) fn are_plain_compare_and_sets(&self, commands: &[TurnCommand]) -> bool {
        let (mut values, mut bytes) = (0, 0);
        commands.iter().all(|command| {
            let Subject::Request(Request::SetAttributesIf(call)) = &command.subject else { return false };
            for text in call.assignments.iter().chain(&call.clear).chain(&call.conditions) {
                values += 1;
                bytes += text.len();
            }
            values <= CHUNK_PUTS && bytes <= CHUNK_BYTES && self.plain_compare_and_set(command).is_some()
        })
    }

    fn plain_compare_and_set(&self, command: &TurnCommand) -> Option<PlainWrite> {
        let Subject::Request(Request::SetAttributesIf(call::SetAttributesIf {
            target: Target::Nodes(nodes),
            assignments,
            clear,
            ..
        })) = &command.subject
        else {
            return None;
        };
        // Checking the rights of a user may scan all nodes.
        if self.cx.limited(command.id).is_some() {
            return None;
        }
        self.plain_assignments(None, nodes, assignments, clear)
    }

    fn plain_assignments(
        &self,
        person: Option<&Person>,
        nodes: &str,
        assignments: &[String],
        clear: &[String],
    ) -> Option<PlainWrite> {
        let values = self.data.documents.values();
        // The migration needs the lock.
        if !values.is_migrated()
            || self.leases.standing != Standing::Seated
            || person.is_some_and(|person| !edits_unconditionally(values, person))
        {
            return None;
        }
        let [node] = <[NodeName; 1]>::try_from(self.named_nodes(nodes)?).ok()?;
        let bytes: usize = assignments.iter().chain(clear).map(String::len).sum();
        if assignments.len() + clear.len() > CHUNK_PUTS || bytes > CHUNK_BYTES {
            return None;
        }
        let parsed = assignments.iter().map(|text| attributes::parse_assignment(text));
        let parsed = parsed.chain(clear.iter().map(|name| attributes::parse_clear(name)));
        let attributes = parsed.map(|parsed| plain_attribute(&parsed.ok()?)).collect::<Option<Vec<_>>>()?;
        let id = values.node_id(&node).clone();
        let names: BTreeSet<_> = attributes.iter().map(String::as_str).collect();
        if self.cx.roster.sites().of_id(&id).is_some()
            || values.is_removal_announced(&Entity::Node(node.clone()))
            || needs_full_review(&Resolver::new(values), &node, &names)
        {
            return None;
        }
        let named_at = values.named_at(slice::from_ref(&node));
        Some(PlainWrite { node, id, named_at, attributes })
    }

    /// Returns whether the node of a plain write has lost its name since the write was planned, even if it has it
    /// again.
    pub(crate) fn missed_rename(&self, write: &PlainWrite) -> bool {
        let values = self.data.documents.values();
        let exists = values.node_name(&write.id).is_some();
        RENAME_IS_CHECKED.forbids(exists && values.named_at(slice::from_ref(&write.node)) != write.named_at)
    }

    /// Returns whether no other member is likely to have written anything that is not here.
    pub(crate) fn is_only_writer(&self) -> bool {
        let Self { cx, data, leases, .. } = self;
        data.foreign_write_at.is_none_or(|at| cx.now.boot.since(at) >= cx.roster.timing.lease() * QUIET_FOR)
            && leases.first_waiter(&LockName::Nodes).is_none()
            && !cx.roster.ids().any(|id| self.is_silent(id) && self.is_live(id))
    }

    /// Returns whether the changes of a member may not reach this one. That is known before the member can report one
    /// of those writes as unconfirmed.
    pub(crate) fn is_silent(&self, id: MemberId) -> bool {
        let Self { cx, peers, .. } = self;
        // Lease messages pass several times in that period, unless neither of the two is a voter.
        let is_overdue = || peers.silent_for(cx, id).is_none_or(|silent| silent >= cx.backdating() * 2);
        id != cx.me
            && (!cx.links.contains_key(&id) || ((cx.is_voter() || cx.roster.voters().contains(&id)) && is_overdue()))
    }

    /// Returns the response to a confirmed plain write, given what the read barrier has brought since. A concurrent
    /// value with a logical time up to `doubtful_until` may be that of a command which must come first.
    pub(crate) fn plain_write_result(
        &self,
        write: &PlainWrite,
        doubtful_until: LogicalTime,
        mut done: Done,
    ) -> Result<Done, Refusal> {
        let values = self.data.documents.values();
        let unknown = |message: String| {
            Refusal::new(
                ErrorCode::Indeterminate,
                format!("{message} (indeterminate)"),
                "read the value again, and repeat the command if necessary",
            )
        };
        let (node, entity) = (&write.node, write.id());
        let Some(name) = values.node_name(&write.id) else {
            // An action may have used the value before the removal.
            return Err(unknown(format!("another member removed {node} at the same time")));
        };
        if values.is_removal_announced(&Entity::Node(name.clone())) {
            return Err(unknown(format!("another member began to remove {node} at the same time")));
        }
        if name != node {
            done.notes.push(format!("{node} was renamed to {name} at the same time"));
        }
        // This write comes before the rename, so it must not replace a value that was set under the new name.
        let overrules = |name: &&String| values.overrules(&entity, name, self.data.actor());
        if self.missed_rename(write)
            && let Some(attribute) = write.attributes.iter().find(overrules)
        {
            return Err(unknown(format!(
                "{node} was renamed to {name} at the same time, and this value replaces another member's {attribute}"
            )));
        }
        let is_doubtful = |time| time != LogicalTime::NONE && time <= doubtful_until;
        let is_overruled =
            |name: &&String| values.overruled_at(&entity, name, self.data.actor()).is_some_and(is_doubtful);
        if let Some(attribute) = write.attributes.iter().find(is_overruled) {
            return Err(unknown(format!(
                "another member wrote {attribute} of {node} at the same time, and its value is in effect"
            )));
        }
        Ok(done)
    }
}

/// Returns the attribute of an assignment whose result depends on nothing that is stored.
fn plain_attribute(assignment: &Assignment) -> Option<String> {
    let is_constant = match assignment {
        Assignment::Set { value, .. } => !value.contains('{'),
        Assignment::Clear { pattern } => !schema::is_pattern(pattern) && !schema::is_family(pattern),
        Assignment::Add { .. } | Assignment::Remove { .. } => false,
    };
    let name = assignment.attribute();
    (is_constant
        && ![NODES, schema::INDEX].contains(&name)
        && !schema::is_sealed(name)
        && !["collective.", "deployment."].iter().any(|family| name.starts_with(family)))
    .then(|| name.to_owned())
}
