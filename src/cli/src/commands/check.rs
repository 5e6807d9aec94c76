//! `collective check`: a Nagios plugin that reports the health of the collective in one line.

use collective_api::{Check, Health, call};
use serde::Serialize;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::health::{Verdict, evaluate_health};
use crate::polling::is_transient;
use crate::text::Text;

#[derive(Serialize)]
struct Checked {
    schema: &'static str,
    state: Verdict,
    code: u8,
    message: String,
}

/// Checks the state as a Nagios plugin does: one line, and exit code 0 to 3.
pub(crate) fn run(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let (verdict, message, figures) = match cx.call(call::Status, ANSWER_TIMEOUT) {
        Ok(mut status) => {
            if status.data.nodes > 0 {
                status.health.extend(services(cx));
            }
            evaluate_health(&status)
        }
        Err(Failure::Refused(refusal)) => (Verdict::Unknown, refusal.message, String::new()),
        Err(failure) => return Err(failure),
    };
    let word = match verdict {
        Verdict::Ok => "OK",
        Verdict::Warning => "WARNING",
        Verdict::Critical => "CRITICAL",
        Verdict::Unknown => "UNKNOWN",
    };
    let bar = if figures.is_empty() { "" } else { " | " };
    let line = Text::of_lines([format!("COLLECTIVE {word} - {message}{bar}{figures}")]);
    let document = Checked { schema: "collective.check/1", state: verdict, code: verdict as u8, message };
    cx.print_document(&document, &line)?;
    Ok(verdict as u8)
}

/// Returns the health checks of services and of drift. The status lacks them, because they need a scan of all nodes.
fn services(cx: &mut Context<'_, '_>) -> Vec<Health> {
    match cx.call(call::Machines { nodes: None, each: false }, ANSWER_TIMEOUT) {
        Ok(found) => found.summary.service_checks(),
        Err(Failure::Refused(refusal)) if is_transient(&refusal) => {
            let message = format!("the states of services are unavailable: {}", refusal.message);
            vec![Check::ServiceWarning.finding(message, "")]
        }
        // The user may not read nodes.
        Err(_) => Vec::new(),
    }
}
