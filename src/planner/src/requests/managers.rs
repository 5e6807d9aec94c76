//! The requests about which member manages a node.

use collective_api::Right::Edit;
use collective_api::{Refusal, call};

use crate::audit_text::AuditTarget;
use crate::lookups::Answer;
use crate::lookups::snapshot::{Question, ReadSnapshot};
use crate::planner::Planner;
use crate::plans::{PlannedWrite, RequestOptions};
use crate::requests::{Audit, Authorize, Query, QueryInParts, Write};
use crate::rights::needs::User;

impl QueryInParts for call::Managers {
    fn answer_in_parts(&self, snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let nodes = snapshot.nodes_or_all(self.nodes.as_deref())?;
        snapshot.stream(&self.clone().into(), Question::Managers { why: self.why }, nodes)
    }
}

impl Authorize for call::Move {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Edit, "move", &self.nodes)
    }
}

impl Audit for call::Move {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).argument(format!("to {}", self.to))
    }
}

impl Write for call::Move {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_move(&self.nodes, &self.to, RequestOptions::new(true, dry_run))
    }
}

impl Query for call::PlanBalance {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.balance(self.nodes.as_deref())
    }
}

impl Authorize for call::HandOver {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on_each(Edit, "move", &self.nodes)
    }
}

impl Audit for call::HandOver {
    fn audit_target(&self) -> AuditTarget {
        // The record lists the nodes by themselves.
        AuditTarget::none().argument(format!("to {}", self.to))
    }
}

impl Query for call::WhatIf {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        snapshot.forecast(&self.lose)
    }
}
