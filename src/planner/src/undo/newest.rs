//! Plans the undo of the newest change to the nodes of a noderange. If the user may mean another change, it refuses.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::text::shell_word;
use collective_api::{ErrorCode, Note, Refusal, Target, UndoPlan};
use collective_db::internal_keys::NAME;
use collective_db::{ChangeHistory, Entity, LogicalTime, Values, Writing};
use collective_nodes::attributes::{self, Nodes, PRESENT, Source};
use collective_nodes::{noderange, schema};
use collective_types::name::{GroupName, NodeName};

use crate::lookups::snapshot::Chosen;
use crate::lookups::{fold, nodes_of};
use crate::undo::history::{EntityHistory, Entry, label_of};
use crate::undo::{Reverted, Undo, as_typed, check_kept, is_by_member};

/// More than any timing profile backdates the logical time of a command that holds a lock.
const BACKDATING_MAX: Duration = Duration::from_secs(60);
const LOG_HINT: &str = "for recent changes and the commands that undo them: collective log";

/// Returns whether the target of an undo can select other nodes than one of that name.
pub fn is_noderange(now: &Values, text: &str) -> bool {
    let Ok(node) = NodeName::new(text) else { return !text.is_empty() };
    let is_group = GroupName::new(text).is_ok_and(|group| attributes::group_exists(now, &group));
    !now.node_exists(&node) && (is_group || noderange::is_range(text))
}

/// Returns whether a node has had this name. An undo then means that node, although the name now selects others.
pub(crate) fn is_former_node(past: &ChangeHistory, now: &Values, text: &str) -> bool {
    let Ok(node) = NodeName::new(text) else { return false };
    let history = past.only_for([&now.last_holder(&Entity::Node(node))]);
    EntityHistory::find(history, &Target::Nodes(text.to_owned()), now).is_ok()
}

/// The last write to a node or group that is still to be undone.
struct LastWrite {
    time: LogicalTime,
    writing: Writing,
}

impl LastWrite {
    fn request(&self) -> Option<u64> {
        self.writing.requester.as_ref()?.request
    }

    /// Returns the order in which users saw two writes happen.
    fn compare(&self, other: &Self) -> Ordering {
        if let (Some(own), Some(others)) = (self.request(), other.request())
            && self.writing.actor == other.writing.actor
        {
            return own.cmp(&others);
        }
        let logical = self.time.cmp(&other.time);
        // Backdating can reverse close logical times, and writes in document format 1 have none.
        let are_close = self.time.max(other.time) < self.time.min(other.time).plus(BACKDATING_MAX);
        if are_close { self.writing.time.cmp(&other.writing.time).then(logical) } else { logical }
    }
}

impl Undo<'_> {
    /// Plans how to undo, on the nodes of a noderange, the newest change of any of them.
    pub(crate) fn plan_newest(
        &self,
        past: &ChangeHistory,
        range: &str,
        nodes: &BTreeSet<NodeName>,
        names: &[String],
    ) -> Result<UndoPlan, Refusal> {
        let chosen = if names.is_empty() { None } else { Some(Chosen::new(names, true)?) };
        let ids: BTreeSet<_> = nodes.iter().map(|node| self.now.last_holder(&Entity::Node(node.clone()))).collect();
        let last = last_writes(past, &ids, chosen.as_ref());
        if let Err(unknown) = nodes_of(self.now, range)
            && last.len() < ids.len()
        {
            // A name without any history is mistyped, not removed.
            return Err(unknown);
        }
        let newest = last.into_iter().max_by(LastWrite::compare);
        let mut rivals = last_writes(past, &self.rivals(range, &ids), chosen.as_ref());
        rivals.extend(self.deselecting_writes(past, range, &ids));
        let rival = rivals.into_iter().filter(|it| it.writing.requester.is_some()).max_by(LastWrite::compare);
        if let Some(rival) = rival
            && newest.as_ref().is_none_or(|newest| rival.compare(newest).is_gt())
        {
            let of_nodes = newest.map(|newest| label_of(&newest.writing));
            let is_definition = of_nodes.as_ref().is_some_and(|change| {
                self.takeback(past, change, Some(nodes)).is_ok_and(|takeback| takeback.removes_nodes())
            });
            return Err(self.refuse_ambiguous(range, &rival.writing, of_nodes.as_deref(), is_definition));
        }
        let Some(LastWrite { writing, .. }) = newest else {
            let message = format!("{range} now selects no node with a change to undo");
            return Err(Refusal::new(ErrorCode::NotFound, message, LOG_HINT));
        };
        check_kept(&self.now.name(&writing.entity), writing.change)?;
        let change = label_of(&writing);
        let takeback = self.takeback(past, &change, Some(nodes))?;
        if chosen.is_some_and(|chosen| !takeback.is_limited_to(&chosen)) {
            // Whoever names an attribute does not mean to remove its nodes.
            if takeback.removes_nodes() {
                let message = format!("{} has no earlier value: change {change} defined the nodes", names.join(", "));
                let names: Vec<_> = names.iter().map(|name| shell_word(name)).collect();
                let hint = format!("to clear it: collective attrib {} -c {}", shell_word(range), names.join(" "));
                return Err(Refusal::new(ErrorCode::Usage, message, hint));
            }
            let message = format!("change {change} also wrote other attributes than {}", names.join(", "));
            let hint = format!("to undo all of them: {}", undo_command(range, &change));
            return Err(Refusal::new(ErrorCode::Usage, message, hint));
        }
        let is_partial = takeback.is_partial;
        // The noderange may select other nodes by the time the plan is carried out.
        let mut plan = takeback.into_plan(&change, Some(fold(&Vec::from_iter(nodes.iter().cloned()))));
        if is_partial {
            plan.notes.push(
                Note::info(format!("the change also affected nodes or groups outside {range}; to undo that too"))
                    .with_command(format!("collective attrib undo --change {change}")),
            );
        }
        Ok(plan)
    }

    /// Returns the IDs of other nodes and groups whose change the user may mean by a noderange.
    fn rivals(&self, range: &str, selected: &BTreeSet<Entity>) -> BTreeSet<Entity> {
        let found = noderange::parse(range).and_then(|parsed| noderange::resolve(&parsed, &Nodes::new(self.now)));
        let words = found.unwrap_or_default().several;
        let mut rivals: Vec<_> =
            words.iter().filter_map(|it| GroupName::new(&it.word).ok()).map(Entity::Group).collect();
        if range.contains(['<', '>']) {
            // After `attrib 'custom.owner=>2' custom.owner=me`, the same page holds other nodes.
            rivals.extend(self.now.nodes().cloned().map(Entity::Node));
        }
        rivals.iter().map(|rival| self.now.id(rival)).filter(|id| !selected.contains(id)).collect()
    }

    /// Returns the writes that may have taken nodes out of a noderange, as `attrib rack=r1 rack=r2` does.
    fn deselecting_writes(&self, past: &ChangeHistory, range: &str, selected: &BTreeSet<Entity>) -> Vec<LastWrite> {
        let compared = noderange::parse(range).map(|parsed| parsed.compared_attributes()).unwrap_or_default();
        // An empty selection has its own refusal.
        if compared.is_empty() || selected.is_empty() {
            return Vec::new();
        }
        let Ok(compared) = Chosen::new(&compared, true) else { return Vec::new() };
        let all = self.now.nodes().map(|node| self.now.id(&Entity::Node(node.clone())));
        last_writes(past, &all.filter(|id| !selected.contains(id)).collect(), Some(&compared))
    }

    /// `of_nodes` is the newest change of the nodes, and `is_definition` whether it defined some of them.
    fn refuse_ambiguous(&self, range: &str, rival: &Writing, of_nodes: Option<&str>, is_definition: bool) -> Refusal {
        let entity = self.now.name(&rival.entity);
        let message = format!("the {entity} was changed more recently than the nodes of {range}; nothing was undone");
        let (Entity::Group(_), Some(change)) = (&entity, of_nodes) else {
            // The change that the user means may have taken all nodes out of the selection.
            return Refusal::new(ErrorCode::NotFound, format!("cannot tell which change {range} means"), LOG_HINT);
        };
        let mut hint = format!(
            "to undo the group's change: collective attrib undo {} --change {}",
            as_typed(&entity),
            label_of(rival)
        );
        if !is_definition {
            hint += &format!("; for that of the nodes: {}", undo_command(range, change));
        }
        Refusal::new(ErrorCode::NotFound, message, hint)
    }
}

fn undo_command(range: &str, change: &str) -> String {
    format!("collective attrib undo {} --change {change}", shell_word(range))
}

/// Returns the last write to each of these IDs that took effect and was not undone.
fn last_writes(past: &ChangeHistory, ids: &BTreeSet<Entity>, chosen: Option<&Chosen>) -> Vec<LastWrite> {
    let is_wanted = |attribute: &str| match attribute {
        PRESENT | NAME => chosen.is_none(),
        _ => !schema::is_internal(attribute) && chosen.is_none_or(|chosen| chosen.choose(attribute).is_some()),
    };
    let mut found = Vec::new();
    for document in past.only_for(ids).shard_histories() {
        // Each operation of the document is looked up here.
        let ids: BTreeSet<_> = ids.iter().filter(|id| id.shard() == document.id()).collect();
        let mut times = BTreeMap::new();
        let mut histories: BTreeMap<Entity, Vec<Entry>> = BTreeMap::new();
        for (time, writing) in document.timed_writings(&|id, attribute| ids.contains(id) && is_wanted(attribute)) {
            if !is_bookkeeping(&writing) {
                times.insert(writing.change, time);
                histories.entry(writing.entity.clone()).or_default().push(Entry { writing, edit: None });
            }
        }
        for entries in histories.values() {
            let reverted = Reverted::find(&Vec::from_iter(entries), &|_| false);
            let last = entries.iter().map(|entry| &entry.writing).rfind(|it| it.is_in_force && !reverted.has(it));
            found.extend(last.map(|writing| LastWrite { time: times[&writing.change], writing: writing.clone() }));
        }
    }
    found
}

/// Returns whether a write only accompanies a command, so that no undo reverts it.
fn is_bookkeeping(writing: &Writing) -> bool {
    match writing.attribute.as_str() {
        NAME => writing.rename().is_none(),
        PRESENT => matches!(&writing.entity, Entity::Group(group) if group.as_str() == attributes::EVERYTHING),
        _ => is_by_member(writing),
    }
}
