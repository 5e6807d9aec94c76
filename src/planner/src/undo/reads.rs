//! The handlers of the requests about past values and about undoing a change.

use collective_api::Right::Edit;
use collective_api::{ErrorCode, History, PastChanges, PastValue, Refusal, Request, Response, Standing, Target, call};
use collective_db::internal_keys::{RENAMED_FROM, RENAMED_TO};
use collective_nodes::attributes::{PRESENT, Source};
use collective_nodes::{schema, secrets};
use collective_types::name::NodeName;
use collective_types::time::{WallTime, time_text};

use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::{Authors, Chosen, ReadSnapshot};
use crate::lookups::streaming::Answer;
use crate::lookups::{nodes_of, owners};
use crate::requests::{Audit, Authorize, QueryInParts};
use crate::rights::needs::User;
use crate::undo::history::{EntityHistory, Entry, label_of};
use crate::undo::past_values::values_at;
use crate::undo::renames;

impl Authorize for call::AttributesAt {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_read_history(user, &self.target)
    }
}

impl QueryInParts for call::AttributesAt {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let Self { target, names, .. } = self;
        let time = WallTime(self.at_ms);

        let past = snapshot.take_past()?;
        let Some(values) = values_at(&past, target, time) else {
            let message = "this member's history is incomplete for that time: it was offline, or \
                 the changes are too old";
            return Err(Refusal::new(ErrorCode::NotFound, message, "try another member"));
        };

        let (target, names) = (renames::as_it_was(target, &snapshot.values, &values), names.to_vec());
        if let Err(unknown) = owners(&values, &target)
            && unknown.code == ErrorCode::NotFound
        {
            let message = format!("at that time, {}", unknown.message);
            let hint = "for a node's changes: collective attrib history NODE";
            return Err(Refusal::new(ErrorCode::NotFound, message, hint));
        }

        snapshot.values = values;
        Ok(snapshot.answer_in_parts(&Request::Attributes { target, names, blame: true, stale: false }))
    }
}

impl Authorize for call::History {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_read_history(user, &self.target)
    }
}

impl QueryInParts for call::History {
    /// Returns everything that was written to one node or group, as far as it is known.
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let Self { target, names, .. } = self;
        let past = snapshot.take_past()?;

        let chosen = Chosen::new(names, true)?;
        let history = EntityHistory::find(past, target, &snapshot.values)?;
        let mut authors = Authors::new(&snapshot.election);
        let forgotten = history.entries.iter().map(|entry| &entry.writing).filter(|found| !found.change.is_kept());
        let incomplete_until = forgotten.map(|found| found.time).max().map(time_text);
        let written = history.entries.into_iter().filter_map(|Entry { mut writing, edit }| {
            let shows_rename = names.is_empty() && writing.value.is_some();
            let attribute = match writing.attribute.as_str() {
                PRESENT if names.is_empty() => History::EXISTS.to_owned(),
                RENAMED_FROM if shows_rename => History::RENAMED_FROM.to_owned(),
                RENAMED_TO if shows_rename => {
                    writing.value = history.next_name.clone().or(writing.value);
                    History::RENAMED_TO.to_owned()
                }
                attribute if schema::is_internal(attribute) => return None,
                attribute => chosen.choose(attribute)?.to_string(),
            };
            let is_secret = schema::is_sealed(&attribute);
            let change = label_of(&writing);
            let (user, command) = writing.requester.map(|found| (found.user, found.command)).unzip();
            Some(PastValue {
                value: writing.value.as_deref().map(|value| secrets::shown(&attribute, value).to_owned()),
                edit,
                sealed: writing.value.filter(|value| is_secret && !value.is_empty()),
                attribute,
                written_by: authors.name(writing.actor),
                user,
                command,
                written_at: time_text(writing.time),
                change,
            })
        });
        let (node, nodes) = match target {
            Target::Group(group) => (group.to_string(), Vec::new()),
            Target::Nodes(node) => (node.clone(), Vec::from_iter(NodeName::new(node).ok())),
        };
        let stale =
            if nodes.is_empty() { snapshot.standing != Standing::Seated } else { snapshot.is_stale_for(&nodes) };
        let schema = Default::default();
        Ok(Response::History(History { schema, stale, node, written: written.collect(), incomplete_until }).into())
    }
}

impl Authorize for call::PlanUndo {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        let Target::Nodes(nodes) = &self.target else { return user.somewhere(Edit, "undo changes") };
        if NodeName::new(nodes).is_ok_and(|node| user.values.node_exists(&node)) {
            return user.on(Edit, "change", nodes);
        }

        // For a whole change or a removed node, the dry runs of the plan decide; see `ReadFilter::preconditions`.
        user.somewhere(Edit, "undo changes")?;
        if self.change.is_none() && nodes_of(user.values, nodes).is_ok() {
            return user.on(Edit, "change", nodes);
        }
        Ok(())
    }
}

impl QueryInParts for call::PlanUndo {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let past = snapshot.take_past()?;
        let plan = snapshot.undo(past, &self.target, &self.names, self.change.as_deref())?;
        let mut authors = Authors::new(&snapshot.election);
        Ok(Response::UndoPlan(plan.with_author(|actor| authors.name(actor))).into())
    }
}

impl Audit for call::Undo {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl QueryInParts for call::PastChanges {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let Self { after, if_whole, .. } = *self;
        let past = snapshot.take_past()?;

        if if_whole && !past.is_whole() {
            let message = "this member's history is also incomplete";
            return Err(Refusal::new(ErrorCode::NotFound, message, "try another member"));
        }
        let Some((changes, next)) = past.part(after) else {
            return Err(Refusal::new(
                ErrorCode::NotFound,
                "no such database document",
                "documents are numbered 0 to 64",
            ));
        };
        // The read may have found damage.
        let lacks_some = !past.is_whole();
        let changes = collective_db::pack(&changes);
        Ok(Response::PastChanges(PastChanges { changes, next, lacks_some, ..PastChanges::default() }).into())
    }
}

fn may_read_history(user: &User<'_>, target: &Target) -> Result<(), Refusal> {
    match target {
        Target::Nodes(nodes) => user.may_read_past("read the history of", nodes),
        Target::Group(group) => user.may_read_past("read the history of", &format!("@{group}")),
    }
}
