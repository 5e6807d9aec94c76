//! Answers queries about nodes, groups and managers from an immutable snapshot of the member's state.
//!
//! Taking the snapshot costs the core microseconds, while an answer about a hundred thousand nodes may take seconds.
//! The daemon can compute it on any thread, and later writes do not affect it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use collective_api::internal::Internal;
use collective_api::{
    AttributeValue, Attributes, Conflict, Conflicts, ErrorCode, ManagerStatus, Managers, Nodes, Refusal, Request,
    ResourceSelection, Response, RuledOut, SavedDocuments, Standing, Target, UndoPlan, call, internal,
};
use collective_db::{ChangeHistory, Entity, Precondition, ReadHistory, Values};
use collective_import::Inventory;
use collective_nodes::attributes::{self, GROUPS, NODES, Owner, Source};
use collective_nodes::noderange::exclusions::cannot_exclude;
use collective_nodes::secrets::{self, Keyring};
use collective_nodes::{noderange, schema};
use collective_protocols::election::{ElectionResult, Expressions, Ranked, Reason};
use collective_types::identity::{Actor, MemberId};
use collective_types::name::{ATTRIBUTE_NAME_BYTES_MAX, AttributeName, MemberName, NodeName};
use collective_types::time::{WallTime, millis, time_text};

use crate::caches::Caches;
use crate::lookups::streaming::{Answer, AnswerStream};
use crate::lookups::{fold, nodes_of, owners, place};
use crate::placement::candidates::ElectionSnapshot;
use crate::placement::manager_records::record_of;
use crate::placement::managers::KnownManagers;
use crate::placement::reach::RemainingVotes;
use crate::refusals::{refuse_attribute, unknown_member};
use crate::requests::{Handler, with_handler};
use crate::sites::access::SiteAccess;
use crate::sites::waiting::ways_to_end_the_wait;
use crate::undo::newest::{is_former_node, is_noderange};
use crate::undo::{Undo, renames};

/// Up to this many names and patterns, reading the attributes of a node takes a negligible time.
const FEW_NAMES: usize = 20;

/// A snapshot of a member's state.
#[derive(Clone, Debug)]
pub struct ReadSnapshot {
    /// The time of the snapshot.
    pub time: WallTime,
    pub values: Values,
    pub caches: Arc<Caches>,
    /// Opens secrets; none unless the request asks for them in clear.
    pub keyring: Option<Keyring>,
    /// The documents from which history queries and backups are answered.
    pub past: Option<ChangeHistory>,
    pub standing: Standing,
    pub sites: SiteAccess,
    /// How long quorum has been missing.
    pub stale_for: Option<Duration>,
    pub election: ElectionSnapshot,
    /// The managers of nodes, as far as this member knows; empty unless the request asks for them.
    pub managers: KnownManagers,
    /// The votes that would remain; none unless the request asks for them.
    pub votes_then: Option<RemainingVotes>,
    /// The live members; empty unless the request asks what would happen without some.
    pub live: BTreeSet<MemberId>,
    /// The members whose released nodes are about to get another manager; empty unless the request is the overview.
    pub handing_over: BTreeSet<MemberId>,
}

/// Returns whether a node and its groups have so little text that all of it can be read in the event loop.
fn is_small(values: &Values, node: &NodeName) -> bool {
    const BYTES_MAX: usize = 16 << 10;
    let lineage = attributes::Lineage::new(values, node);
    let inherited = lineage.groups().iter().flat_map(|group| values.group_attributes(group));
    let mut bytes = 0;
    values.node_attributes(node).chain(inherited).all(|(name, value)| {
        bytes += name.len() + value.len();
        bytes <= BYTES_MAX
    })
}

impl ReadSnapshot {
    /// Returns whether answering a request takes no longer than handing it to another thread: it names one node and a
    /// few attributes. Any noderange may take long, however few nodes there are.
    pub fn is_quick(&self, request: &Request) -> bool {
        let is_node = |name| NodeName::new(name).is_ok_and(|node| self.values.entity(&Entity::Node(node)).is_some());
        match request {
            Request::Attributes { target: Target::Nodes(name), names, .. } => {
                names.len() <= FEW_NAMES
                    && names.iter().all(|name| name.len() <= ATTRIBUTE_NAME_BYTES_MAX)
                    && is_node(name)
                    && NodeName::new(name).is_ok_and(|node| is_small(&self.values, &node))
            }
            Request::Managers(call::Managers { nodes: Some(name), why: false }) => is_node(name),
            Request::Internal(Internal::Resources(internal::Resources {
                selection: ResourceSelection::Name(_) | ResourceSelection::Id(_),
                ..
            })) => true,
            Request::CheckExclusions(call::CheckExclusions { nodes, .. }) => {
                is_node(nodes) || cannot_exclude(&self.values, nodes)
            }
            Request::Internal(Internal::CheckToken(_))
            | Request::Jobs(call::Jobs { job: Some(_), nodes: false, .. }) => true,
            _ => false,
        }
    }

    /// Sets the reader with which a history query loads old changes from disk.
    pub fn remember(&mut self, read: ReadHistory) {
        if let Some(past) = &mut self.past {
            past.remember(read);
        }
    }

    /// Answers the request for which `CoreView::snapshot_for` took this
    /// snapshot.
    pub fn answer(self, request: &Request) -> Response {
        self.answer_in_parts(request).whole()
    }

    /// Answers like [`Self::answer`], but splits an answer with entries for each node into parts of a few nodes. Such
    /// an answer is never in memory as a whole.
    pub fn answer_in_parts(mut self, request: &Request) -> Answer {
        self.managers.sort();
        let answer = with_handler(request, |handler| match handler {
            Handler::Query(query) => query.answer_in_parts(self),
            _ => Err(Refusal::bug(format!("`{}` is not answered from a snapshot", request.kind()))),
        });
        answer.unwrap_or_else(Answer::from)
    }

    /// Answers a request with an entry for each of these nodes.
    pub(crate) fn stream(
        mut self,
        request: &Request,
        question: Question,
        nodes: Vec<NodeName>,
    ) -> Result<Answer, Refusal> {
        self.narrow_to(request, &nodes)?;
        Ok(Answer::Parts(AnswerStream::of_nodes(self, question, nodes)))
    }

    /// Takes the documents that the core has added for a history query or a backup.
    pub(crate) fn take_past(&mut self) -> Result<ChangeHistory, Refusal> {
        self.past.take().ok_or_else(lacks_past)
    }

    /// Answers a request for the attributes of nodes or of a group.
    pub(crate) fn read_attributes(
        self,
        request: &Request,
        target: &Target,
        names: &[String],
        blame: bool,
    ) -> Result<Answer, Refusal> {
        if let Target::Nodes(nodes) = target {
            names
                .iter()
                .try_for_each(|name| attributes::check_of_node(name))
                .map_err(|error| refuse_attribute(&error))?;
            let nodes = self.nodes_or_all(Some(nodes))?;
            return self.stream(request, Question::Attributes(Chosen::new(names, blame)?), nodes);
        }

        let owners = owners(&self.values, target)?;
        let found = self.attributes(owners, &Chosen::new(names, blame)?);
        // A site may have added nodes to the group.
        let lists_nodes = names.is_empty() || names.iter().any(|name| name == NODES);
        let stale = found.stale || (lists_nodes && self.is_stale_for(&[]));
        Ok(Response::Attributes(Attributes { stale, ..found }).into())
    }

    /// Answers a query about these nodes.
    pub(crate) fn answer_for(&self, question: &Question, nodes: &[NodeName]) -> Response {
        match question {
            Question::Attributes(chosen) => {
                Response::Attributes(self.attributes(nodes.iter().cloned().map(Owner::Node), chosen))
            }
            Question::Conflicts => Response::Conflicts(self.conflicts(nodes.iter().cloned().map(Entity::Node))),
            Question::Managers { why } => Response::Managers(self.managers(nodes, *why)),
        }
    }

    /// Returns the metadata of a backup, without the documents.
    pub(crate) fn frame_of_documents(&self) -> SavedDocuments {
        SavedDocuments {
            schema: Default::default(),
            time: time_text(self.time),
            stale: self.is_stale_for(&[]),
            stale_for_ms: self.stale_for.map(millis),
            nodes: self.values.nodes().count(),
            groups: self.values.groups().count(),
            renames: renames::all(&self.values),
            documents: Vec::new(),
        }
    }

    pub(crate) fn nodes_or_all(&self, expression: Option<&str>) -> Result<Vec<NodeName>, Refusal> {
        match expression {
            Some(expression) => nodes_of(&self.values, expression).map_err(|refusal| {
                self.sites.qualify_unknown(&self.election.roster, &self.values, expression, refusal)
            }),
            None => Ok(self.values.nodes().cloned().collect()),
        }
    }

    /// Plans how to undo a change: of one node or group, or else everything that it wrote, or its part on some nodes.
    pub(crate) fn undo(
        &self,
        past: ChangeHistory,
        target: &Target,
        names: &[String],
        change: Option<&str>,
    ) -> Result<UndoPlan, Refusal> {
        let undo = Undo { now: &self.values, returning: BTreeSet::new() };
        if let (Target::Nodes(range), None) = (target, change)
            && is_noderange(&self.values, range)
            && !is_former_node(&past, &self.values, range)
        {
            return undo.plan_newest(&past, range, &self.named_nodes(range)?.unwrap_or_default(), names);
        }
        let (Target::Nodes(nodes), Some(change)) = (target, change) else {
            return undo.plan(past, target, names, change);
        };
        let is_one = NodeName::new(nodes).is_ok_and(|node| self.values.node_exists(&node));
        if is_one {
            return undo.plan(past, target, names, Some(change));
        }
        if let Some(name) = names.first() {
            let message = format!("cannot undo only {name} on several nodes, or on a removed one; nothing was changed");
            return Err(Refusal::new(ErrorCode::Usage, message, "name one existing node, or omit the attributes"));
        }
        let only = self.named_nodes(nodes)?;
        let range = (!nodes.is_empty()).then(|| nodes.clone());
        Ok(undo.takeback(&past, change, only.as_ref())?.into_plan(change, range))
    }

    /// Returns the nodes of a noderange, which may have been removed; none if it is blank.
    fn named_nodes(&self, expression: &str) -> Result<Option<BTreeSet<NodeName>>, Refusal> {
        if expression.is_empty() {
            return Ok(None);
        }
        let found = nodes_of(&self.values, expression).or_else(|refusal| {
            let parsed = noderange::parse(expression).map_err(|_| refusal.clone())?;
            let names = noderange::expand_names(&parsed).map_err(|_| refusal.clone())?;
            // Among plain names, the exclusion of a group or of a mistyped name would have no effect.
            if parsed.excludes_any(&words_used_once(&parsed)) {
                return Err(refusal);
            }
            names.iter().map(|name| NodeName::new(name).map_err(|_| refusal.clone())).collect::<Result<Vec<_>, _>>()
        });
        Ok(Some(found?.into_iter().collect()))
    }

    /// Returns what undoes a change, for [`Request::Undo`].
    ///
    /// # Errors
    /// A refusal if nothing of it is left to undo.
    pub fn takeback(&self, change: &str, nodes: Option<&str>) -> Result<Inventory, Refusal> {
        let past = self.past.as_ref().ok_or_else(lacks_past)?;
        let only = self.named_nodes(nodes.unwrap_or_default())?;
        let undo = Undo { now: &self.values, returning: BTreeSet::new() };
        undo.takeback(past, change, only.as_ref())?.into_inventory()
    }

    /// Returns the condition that the values which an inventory sets or clears are still as in this snapshot.
    pub fn precondition_for(&self, inventory: &Inventory) -> Precondition {
        let scope = inventory.assignments.iter().map(|(owner, values)| {
            let cleared = inventory.cleared.get(owner).into_iter().flatten();
            (place(owner), values.iter().map(|(name, _)| name).chain(cleared).map(ToString::to_string).collect())
        });
        Precondition::new(&self.values, scope.collect())
    }

    pub(crate) fn conflicts(&self, entities: impl Iterator<Item = Entity>) -> Conflicts {
        let mut authors = Authors::new(&self.election);
        let mut conflicts = Vec::new();
        for entity in entities {
            let name = match &entity {
                Entity::Group(group) => format!("@{group}"),
                other => other.name().to_owned(),
            };
            let names = self.values.entity(&entity).into_iter().flatten().map(|(name, _)| name);
            for attribute in names.filter(|name| !schema::is_internal(name)) {
                let versions = self.values.conflicts(&entity, attribute);
                // Two members may have written the same.
                let as_set = |list: &str| BTreeSet::from_iter(attributes::listed(list));
                let is_same = |one: &str, other| one == other || (attribute == GROUPS && as_set(one) == as_set(other));
                if versions.windows(2).all(|two| is_same(&two[0].value, &two[1].value)) {
                    continue;
                }
                let value = |version: collective_db::Version| AttributeValue {
                    value: Some(secrets::shown(attribute, &version.value).to_owned()),
                    written_by: Some(authors.name(version.actor)),
                    written_at: Some(time_text(version.time)),
                    ..Default::default()
                };
                let values = versions.into_iter().map(value).collect();
                conflicts.push(Conflict { node: name.clone(), attribute: attribute.to_owned(), values });
            }
        }
        Conflicts { schema: Default::default(), stale: self.standing != Standing::Seated, conflicts }
    }

    fn managers(&self, nodes: &[NodeName], why: bool) -> Managers {
        let mut expressions = Expressions::default();
        Managers {
            schema: Default::default(),
            stale: self.standing != Standing::Seated,
            nodes: nodes.iter().map(|node| self.manager_status(node, why, &mut expressions)).collect(),
        }
    }

    /// Returns the acting manager of a node, as far as this member knows.
    pub(crate) fn manager_of(&self, node: &NodeName) -> Option<MemberId> {
        // A partitioned site knows only the managers of its own nodes.
        if self.standing == Standing::Isolated && !self.is_at_own_site(node) {
            return None;
        }
        self.managers.manager_of(&self.election.roster, &self.values, node)
    }

    /// Returns the manager of a node, and why it has that one.
    fn manager_status(&self, node: &NodeName, why: bool, expressions: &mut Expressions) -> ManagerStatus {
        let manager = self.manager_of(node);
        let verdict = self.election.elect(&self.values, node, || manager, expressions);
        let name_of = |id| self.election.roster.member(id).map(|member| member.name.clone());
        let manager = manager.and_then(name_of);
        let unknown_because = if manager.is_none() { self.why_manager_is_unknown(node) } else { None };
        let reason = match &unknown_because {
            Some(cause) => format!("the manager is unknown because {cause}"),
            None if manager.is_some() => verdict.reason.to_string(),
            None => why_unmanaged(node, &verdict),
        };
        ManagerStatus {
            reason,
            manager_unknown: unknown_because.is_some(),
            site: self.site_of(node).cloned(),
            ..status_of(&self.values, node, manager, why, verdict)
        }
    }

    /// Returns why this member cannot know the manager of a node, if it cannot.
    fn why_manager_is_unknown(&self, node: &NodeName) -> Option<String> {
        match (self.standing_for(node), self.unreachable_site(node)) {
            (Standing::Rejoining, _) => Some(
                "this member is still resyncing after regaining quorum; to wait for it: collective wait --converged"
                    .to_owned(),
            ),
            (_, Some(site)) => Some(site.refusal(None).message),
            (Standing::Isolated, None) => Some("this member has no quorum; for details: collective status".to_owned()),
            _ => None,
        }
    }
}

/// Returns why a node has no manager, and the next command to type.
fn why_unmanaged(node: &NodeName, verdict: &ElectionResult) -> String {
    if let Some(desired) = &verdict.desired {
        return format!(
            "{desired} was elected but has not taken over yet; for its state: collective members {desired}"
        );
    }
    let reason = &verdict.reason;
    match reason {
        Reason::Unmanaged => {
            format!("{reason}; to set candidates: collective attrib {node} collective.managercandidates=MEMBERS")
        }
        Reason::AwaitsSite(_) => format!("{reason}; {}", ways_to_end_the_wait(node.as_str())),
        Reason::PinnedUnknown(_) | Reason::Unreadable(_) => {
            format!("{reason}; check the attributes: collective attrib {node} manager managercandidates")
        }
        _ => format!("{reason}; check the members: collective members"),
    }
}

fn words_used_once(expression: &noderange::Expression) -> Vec<String> {
    let mut words = expression.words();
    words.sort_unstable();
    words.chunk_by(PartialEq::eq).filter(|equal| equal.len() == 1).flatten().cloned().collect()
}

fn lacks_past() -> Refusal {
    Refusal::bug("the snapshot for this request has no history")
}

/// The data that a request needs about each node.
#[derive(Clone, Debug)]
pub(crate) enum Question {
    /// Its attributes.
    Attributes(Chosen),
    /// Its attributes with concurrent values.
    Conflicts,
    /// Its manager, and with `why` also the members that were ruled out.
    Managers { why: bool },
}

/// The attributes that a request asks for.
#[derive(Clone, Debug)]
pub(crate) struct Chosen {
    /// Their full names, with `*` as a wildcard. Empty for all attributes.
    patterns: Vec<String>,
    /// Attributes that were requested by name. They are listed even without a value, unless there are others below
    /// them.
    pub(crate) asked: Vec<AttributeName>,
    /// Whether to include the author of each value.
    pub(crate) blame: bool,
}

impl Chosen {
    pub(crate) fn new(names: &[String], blame: bool) -> Result<Self, Refusal> {
        let pattern = |name: &String| {
            let name = schema::resolve(name);
            if schema::is_family(name) { format!("{name}.*") } else { name.to_owned() }
        };
        let patterns: Vec<_> = names.iter().map(pattern).collect();
        let asked = patterns.iter().filter(|name| !schema::is_pattern(name)).map(|name| attributes::check_name(name));
        let asked = asked.collect::<Result<_, _>>().map_err(|error| refuse_attribute(&error))?;
        Ok(Self { patterns, asked, blame })
    }

    pub(crate) fn choose(&self, name: &str) -> Option<AttributeName> {
        let is_one = |pattern: &String| schema::matches(pattern, name) || schema::is_below(name, pattern);
        let is_meant = self.patterns.is_empty() || self.patterns.iter().any(is_one);
        if is_meant { AttributeName::new(name).ok() } else { None }
    }
}

/// Returns the manager of a node, and how it was elected.
pub fn status_of(
    values: &Values,
    node: &NodeName,
    manager: Option<MemberName>,
    why: bool,
    verdict: ElectionResult,
) -> ManagerStatus {
    let token = record_of(values, node).filter(|record| Some(&record.value) == manager.as_ref());
    let ruled_out =
        |ranked: &Ranked| Some(RuledOut { member: ranked.member.clone(), reason: ranked.ruled_out?.to_string() });
    ManagerStatus {
        node: node.clone(),
        site: None,
        token: token.map(|record| record.token.to_string()),
        reason: verdict.reason.to_string(),
        manager,
        manager_unknown: false,
        candidates: verdict.ranked.iter().map(|ranked| ranked.member.clone()).collect(),
        ruled_out: if why { verdict.ranked.iter().filter_map(ruled_out).collect() } else { Vec::new() },
        desired: verdict.desired,
        preferred: verdict.preferred,
        unknown: verdict.unknown,
    }
}

/// Looks up the names of the members that wrote values.
pub(crate) struct Authors<'a> {
    contestants: &'a ElectionSnapshot,
    known: BTreeMap<Actor, String>,
}

impl<'a> Authors<'a> {
    pub(crate) const fn new(contestants: &'a ElectionSnapshot) -> Self {
        Self { contestants, known: BTreeMap::new() }
    }

    pub(crate) fn name(&mut self, actor: Actor) -> String {
        let roster = &self.contestants.roster;
        let look_up = || {
            let id = roster.by_prefix(actor.prefix());
            let member = id.and_then(|id| roster.member(id)).map(|member| member.name.clone());
            let name = member.or_else(|| Some(roster.removed(id?)?.name.clone()));
            name.or_else(|| id.map(|_| unknown_member())).map_or_else(|| actor.to_string(), |name| name.to_string())
        };
        self.known.entry(actor).or_insert_with(look_up).clone()
    }
}

pub(crate) fn named(nodes: Vec<NodeName>) -> Nodes {
    Nodes { folded: fold(&nodes), nodes, ..Nodes::default() }
}
