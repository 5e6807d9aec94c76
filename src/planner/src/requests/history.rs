//! The requests about past values, and undoing changes.

use collective_api::Right::Edit;
use collective_api::{Refusal, Response, Target, call};
use collective_nodes::attributes::Source;
use collective_types::name::NodeName;
use collective_types::time::WallTime;

use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::{ReadSnapshot, past_changes};
use crate::lookups::{Answer, nodes_of};
use crate::requests::{Audit, Authorize, QueryInParts};
use crate::rights::needs::User;

impl Authorize for call::AttributesAt {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_read_history(user, &self.target)
    }
}

impl QueryInParts for call::AttributesAt {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        snapshot.attributes_at(&self.target, &self.names, WallTime(self.at_ms))
    }
}

impl Authorize for call::History {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_read_history(user, &self.target)
    }
}

impl QueryInParts for call::History {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let past = snapshot.take_past()?;
        snapshot.history(past, &self.target, &self.names).map(Answer::from)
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
        let plan = snapshot.undo_with_author(past, &self.target, &self.names, self.change.as_deref())?;
        Ok(Response::UndoPlan(plan).into())
    }
}

impl Audit for call::Undo {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl QueryInParts for call::PastChanges {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        Ok(past_changes(&snapshot.take_past()?, self.after, self.if_whole).into())
    }
}

fn may_read_history(user: &User<'_>, target: &Target) -> Result<(), Refusal> {
    match target {
        Target::Nodes(nodes) => user.may_read_past("read the history of", nodes),
        Target::Group(group) => user.may_read_past("read the history of", &format!("@{group}")),
    }
}
