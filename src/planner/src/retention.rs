//! Shows and changes how long the history and the audit log are kept.

use std::ops::RangeInclusive;

use collective_api::{ErrorCode, Note, Question, Refusal, Response, Topic, answers, call};
use collective_db::internal_keys::{AUDIT_LOG_DAYS, AUDIT_LOG_MIB, HISTORY_DAYS};
use collective_db::retention::Retention;
use collective_db::{Put, Values};

use crate::audit_text::AuditTarget;
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

const DAYS: RangeInclusive<u64> = 1..=36_500;
const MIB: RangeInclusive<u64> = 16..=4_096;

/// Answers [`Request::Retention`](collective_api::Request::Retention).
pub fn report(values: &Values) -> Response {
    answer_for(Retention::of(values)).into()
}

const fn answer_for(retention: Retention) -> answers::Retention {
    let Retention { history_days, audit_log_days, audit_log_mib, .. } = retention;
    answers::Retention { schema: answers::RetentionSchema::V1, history_days, audit_log_days, audit_log_mib }
}

/// Refuses a value that a retention setting cannot have. Other settings pass.
pub(crate) fn check_setting(name: &str, value: &str) -> Result<(), Refusal> {
    let (range, what, unit) = match name {
        HISTORY_DAYS | AUDIT_LOG_DAYS => (DAYS, "retention period", "days"),
        AUDIT_LOG_MIB => (MIB, "size limit", "MiB"),
        _ => return Ok(()),
    };
    if value.parse().is_ok_and(|number: u64| range.contains(&number)) {
        return Ok(());
    }
    let message = format!("the {what} must be between {} and {} {unit}", range.start(), range.end());
    Err(Refusal::new(ErrorCode::BadData, message, "nothing was changed"))
}

impl Audit for call::SetRetention {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::none()
            .option("--history", self.history_days.map(|days| format!("{days}d")))
            .option("--audit-log", self.audit_log_days.map(|days| format!("{days}d")))
            .option("--audit-log-mib", self.audit_log_mib)
    }
}

impl Write for call::SetRetention {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let Self { history_days, audit_log_days, audit_log_mib } = *self;
        let mut retention = Retention::of(&planner.values);
        let mut plan = PlannedWrite::default();
        let mut is_reduced = false;
        for (name, current, wanted) in [
            (HISTORY_DAYS, &mut retention.history_days, history_days),
            (AUDIT_LOG_DAYS, &mut retention.audit_log_days, audit_log_days),
            (AUDIT_LOG_MIB, &mut retention.audit_log_mib, audit_log_mib),
        ] {
            let Some(wanted) = wanted else { continue };
            check_setting(name, &wanted.to_string())?;
            plan.puts.push(Put::setting(name, Some(wanted.to_string())));
            is_reduced |= wanted < *current;
            *current = wanted;
        }
        plan.message = answer_for(retention).to_string();

        if is_reduced {
            let warning = Note::warning("all members permanently delete the records beyond the new limit");
            let now = Note::info(format!("now: {}", answer_for(Retention::of(&planner.values))));
            let question = Question::new(Topic::Retention, warning.sentence());
            let lines = [now, Note::info(format!("new: {}", plan.message)), warning.clone()];
            plan.questions.push(question.showing(lines).asking("Lower the retention?"));
            plan.notes.push(warning);
        }
        Ok(plan)
    }
}
