//! The requests about the attributes of nodes and groups.

use collective_api::Right::Edit;
use collective_api::{Refusal, Response, Target, call};
use collective_db::Entity;
use collective_nodes::schema;

use crate::audit_text::AuditTarget;
use crate::lookups::Answer;
use crate::lookups::snapshot::{Question, ReadSnapshot};
use crate::lookups::streaming::AnswerStream;
use crate::planner::Planner;
use crate::plans::{PlannedWrite, RequestOptions};
use crate::requests::{Audit, Authorize, Query, QueryInParts, Write};
use crate::rights::needs::User;

impl QueryInParts for call::Attributes {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        snapshot.read_attributes(&self.clone().into(), &self.target, &self.names, self.blame)
    }
}

impl Audit for call::Reveal {
    fn audit_target(&self) -> AuditTarget {
        let names = self.names.iter().map(|name| schema::canonical(name));
        AuditTarget::owner(&self.target).arguments(names).argument("--reveal")
    }
}

impl QueryInParts for call::Reveal {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        snapshot.read_attributes(&self.clone().into(), &self.target, &self.names, self.blame)
    }
}

impl QueryInParts for call::OwnAttributes {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let nodes = snapshot.nodes_or_all(Some(&self.nodes))?;
        snapshot.narrow_to(&self.clone().into(), &nodes)?;
        Ok(Answer::Parts(AnswerStream::of_own_attributes(snapshot, nodes)))
    }
}

impl Query for call::GroupAttributes {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        Ok(snapshot.group_attributes())
    }
}

impl QueryInParts for call::Conflicts {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        if self.groups {
            let groups = snapshot.values.groups().cloned().map(Entity::Group);
            return Ok(Response::Conflicts(snapshot.conflicts(groups)).into());
        }
        let nodes = snapshot.nodes_or_all(self.nodes.as_deref())?;
        snapshot.stream(&self.clone().into(), Question::Conflicts, nodes)
    }
}

impl Authorize for call::SetAttributes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_set(user, &self.target, &self.assignments)
    }
}

impl Audit for call::SetAttributes {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::owner(&self.target).assignments(&self.assignments).arguments(cleared(&self.clear))
    }
}

impl Write for call::SetAttributes {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let options = RequestOptions::new(self.yes, dry_run);
        let plan = planner.plan_set(&self.target, &self.assignments, &self.clear, options)?;
        Ok(PlannedWrite { wait: self.wait, ..plan })
    }
}

impl Authorize for call::SetAttributesIf {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_set(user, &self.target, &self.assignments)
    }
}

impl Audit for call::SetAttributesIf {
    fn audit_target(&self) -> AuditTarget {
        let target = AuditTarget::owner(&self.target).assignments(&self.assignments);
        target.arguments(cleared(&self.clear)).conditions(&self.conditions)
    }
}

impl Write for call::SetAttributesIf {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let options = RequestOptions::new(self.yes, dry_run);
        let mut plan = planner.plan_set(&self.target, &self.assignments, &self.clear, options)?;
        plan.notes.extend(planner.check_conditions(&self.target, &self.conditions)?);
        Ok(PlannedWrite { wait: self.wait, ..plan })
    }
}

fn may_set(user: &User<'_>, target: &Target, assignments: &[String]) -> Result<(), Refusal> {
    match target {
        Target::Nodes(nodes) => user.on(Edit, "change", nodes)?,
        // The review checks the nodes that inherit the values.
        Target::Group(_) => user.somewhere(Edit, "change groups")?,
    }
    user.may_assign(assignments)
}

fn cleared(names: &[String]) -> impl Iterator<Item = String> {
    names.iter().map(|name| format!("--clear {}", schema::canonical(name)))
}
