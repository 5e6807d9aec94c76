//! Interprets the results of actions that call a BMC.

use collective_api::{
    ActionResult, BIOS_APPLY_ACTION, BIOS_COMPARE_ACTION, BIOS_DRIFT_ACTION, ErrorCode, FIRMWARE_COMPARE_ACTION,
    FIRMWARE_DRIFT_ACTION, FIRMWARE_INSTALL_ACTION, FIRMWARE_WATCH_ACTION, Refusal,
};
use collective_types::bmc::ExitStatus;

/// Turns a command that the BMC has not answered into an unknown outcome, for jobs, clients and the audit log alike.
pub(super) fn mark_unanswered(result: &mut ActionResult) {
    if result.error.is_some() || result.status != Some(ExitStatus::Unanswered as i32) {
        return;
    }
    let cause = match result.stderr.pop() {
        Some(last) => result.output.remove(last),
        None => "the BMC may have executed the command".to_owned(),
    };
    result.error = Some(Refusal::new(ErrorCode::Indeterminate, cause, ""));
}

/// Returns the monitor whose state may be out of date after an action.
pub(super) fn drift_monitor_of(action: &str) -> Option<&'static str> {
    match action {
        BIOS_APPLY_ACTION | BIOS_COMPARE_ACTION => Some(BIOS_DRIFT_ACTION),
        FIRMWARE_COMPARE_ACTION | FIRMWARE_INSTALL_ACTION | FIRMWARE_WATCH_ACTION => Some(FIRMWARE_DRIFT_ACTION),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;

    use super::*;

    #[test]
    fn only_an_unanswered_command_has_an_unknown_outcome() {
        for (status, error) in [(1, None), (69, None), (109, Some(Refusal::new(ErrorCode::Indeterminate, "why", "")))] {
            let mut result = ActionResult {
                status: Some(status),
                output: vec!["why".to_owned()],
                stderr: vec![0],
                ..ActionResult::new(NodeName::new("n1").expect("a name"), None)
            };
            mark_unanswered(&mut result);
            assert_eq!(result.output.is_empty(), error.is_some(), "the cause is printed once");
            assert_eq!(result.error, error);
        }
    }

    #[test]
    fn each_step_of_an_update_refreshes_its_drift_monitor() {
        for action in [FIRMWARE_COMPARE_ACTION, FIRMWARE_INSTALL_ACTION, FIRMWARE_WATCH_ACTION] {
            assert_eq!(drift_monitor_of(action), Some("firmware-drift"), "{action}");
        }
        for action in [BIOS_COMPARE_ACTION, BIOS_APPLY_ACTION] {
            assert_eq!(drift_monitor_of(action), Some("bios-drift"), "{action}");
        }
        assert_eq!(drift_monitor_of(FIRMWARE_DRIFT_ACTION), None, "a monitor must not trigger itself");
    }

    #[test]
    fn an_earlier_error_is_kept() {
        let error = Refusal::new(ErrorCode::TimedOut, "too late", "");
        let mut result = ActionResult::not_run(NodeName::new("n1").expect("a name"), None, error.clone());
        result.status = Some(ExitStatus::Unanswered as i32);
        mark_unanswered(&mut result);
        assert_eq!(result.error, Some(error));
    }
}
