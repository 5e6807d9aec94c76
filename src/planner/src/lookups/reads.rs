//! The handlers of the requests that list nodes, groups, values and managers, or copy the database.

use collective_api::{GroupSummary, Groups, Nodes, Refusal, Response, call};
use collective_db::Entity;
use collective_nodes::{attributes, machines, schema};

use crate::audit_text::AuditTarget;
use crate::lookups::snapshot::{Question, ReadSnapshot, named};
use crate::lookups::{Answer, AnswerStream, nodes_of};
use crate::requests::{Audit, Query, QueryInParts};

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

impl Audit for call::SecretKeys {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
    }
}

impl QueryInParts for call::Documents {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let past = snapshot.take_past()?;
        Ok(Answer::Parts(AnswerStream::of_documents(snapshot.frame_of_documents(), past)))
    }
}

impl QueryInParts for call::Managers {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let nodes = snapshot.nodes_or_all(self.nodes.as_deref())?;
        snapshot.stream(&self.clone().into(), Question::Managers { why: self.why }, nodes)
    }
}

impl Query for call::ListNodes {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let nodes = snapshot.nodes_or_all(self.nodes.as_deref())?;
        let stale = snapshot.is_selection_stale(self.nodes.as_deref(), &nodes);
        Ok(Nodes { stale, ..named(nodes) })
    }
}

impl Query for call::Expand {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let nodes = nodes_of(&snapshot.values, &self.expression)?;
        Ok(Nodes {
            named_at: snapshot.values.named_at(&nodes).map(|time| time.0),
            not_machines: machines::skipped(&snapshot.values, &self.expression, &nodes).into_iter().collect(),
            stale: snapshot.is_selection_stale(Some(&self.expression), &nodes),
            ..named(nodes)
        })
    }
}

impl Query for call::ListGroups {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let counts = attributes::Nodes::new(&snapshot.values).sizes();
        Ok(Groups {
            schema: Default::default(),
            stale: snapshot.is_stale_for(&[]),
            groups: counts.into_iter().map(|(group, nodes)| GroupSummary { group, nodes }).collect(),
        })
    }
}
