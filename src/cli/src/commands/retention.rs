//! `collective member retention`: shows or changes how long the history and the audit log are kept.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::options::duration;
use crate::render::Form;
use crate::timeouts::WRITE_TIMEOUT;

const DAY_SECONDS: u64 = 86_400;

#[derive(Debug, Args)]
pub(crate) struct RetentionArgs {
    /// Keep the history of attributes for this long, such as 90d or 2y
    #[arg(long, value_name = "TIME", value_parser = days)]
    history: Option<u64>,
    /// Keep audit records for this long
    #[arg(long, value_name = "TIME", value_parser = days)]
    audit_log: Option<u64>,
    /// Limit each of the four series of the audit log to this many MiB
    #[arg(long, value_name = "N")]
    audit_log_mib: Option<u64>,
    /// Lower a limit without confirmation
    #[arg(short, long)]
    yes: bool,
}

/// Parses a period, and rounds it up to whole days.
fn days(text: &str) -> Result<u64, String> {
    match duration(text)?.as_secs() {
        // Whoever types `6m` means months.
        ..DAY_SECONDS => Err("expected at least one day, such as 90d, 6months or 2y".to_owned()),
        seconds => Ok(seconds.div_ceil(DAY_SECONDS)),
    }
}

/// Prints the retention, after changing it if a limit is given.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &RetentionArgs) -> Result<u8, Failure> {
    let RetentionArgs { history: history_days, audit_log: audit_log_days, audit_log_mib, .. } = *args;
    if history_days.or(audit_log_days).or(audit_log_mib).is_none() {
        let retention = cx.call(call::Retention, ANSWER_TIMEOUT)?;
        return cx.print(&retention.into(), Form::Plain).map(|()| 0);
    }
    let request = Request::SetRetention(call::SetRetention { history_days, audit_log_days, audit_log_mib });
    cx.change(&request, WRITE_TIMEOUT)
}
