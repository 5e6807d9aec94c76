//! Tests of power control on a BMC that is busy or restarts, and of the boot progress.

use super::*;
use crate::Protocol;

/// Starts a service whose node is on, and which answers the first commands of one kind with an error.
fn failing(kind: &'static str, code: u16, mut times: usize) -> Fake {
    let fake = Fake::start(move |request, _| {
        if request.body["ResetType"] != kind || times == 0 {
            return None;
        }
        times -= 1;
        status(code)
    });
    fake.state().edit(SYSTEM, "/PowerState", "On".into());
    fake
}

/// Runs a command that is expected to succeed, however slow the host is.
fn run_with_long_timeout(fake: &Fake, line: &str) -> Result<Answer, CommandError> {
    let timeouts = Timeouts { machine: Duration::from_secs(60), ..TIMEOUTS };
    ask_as(&Access { timeouts, ..access(fake) }, line)
}

#[test]
fn a_cycle_ends_with_the_node_on_whatever_the_bmc_answers_in_between() {
    for code in [401, 403, 404, 429, 500, 503] {
        let fake = failing("On", code, 3);
        assert_eq!(run_with_long_timeout(&fake, "power cycle"), success("on->cycle"), "{code}");
        assert_eq!(resets(&fake), ["ForceOff", "On", "On", "On", "On"], "{code}");
    }
}

#[test]
fn a_cycle_powers_on_after_a_power_off_that_reported_an_error() {
    let fake = Fake::start(|request, state| {
        if request.body["ResetType"] != "ForceOff" {
            return None;
        }
        state.edit(SYSTEM, "/PowerState", "Off".into());
        status(404)
    });
    fake.state().edit(SYSTEM, "/PowerState", "On".into());
    assert_eq!(run_with_long_timeout(&fake, "power cycle"), success("on->cycle"));
    assert_eq!(resets(&fake), ["ForceOff", "On"]);
}

#[test]
fn a_cycle_fails_if_the_node_was_never_off() {
    let fake = failing("ForceOff", 404, usize::MAX);
    assert!(matches!(ask(&fake, "power cycle"), Err(CommandError::Refused(_))));
    assert_eq!(resets(&fake), ["ForceOff"]);
}

#[test]
fn on_and_off_outlast_a_busy_bmc_but_a_reset_is_sent_once() {
    for code in [500, 503] {
        assert_eq!(run_with_long_timeout(&failing("ForceOff", code, 3), "power off"), success("off"));
        let fake = failing("On", code, 3);
        fake.state().edit(SYSTEM, "/PowerState", "Off".into());
        assert_eq!(run_with_long_timeout(&fake, "power on"), success("on"));
        let fake = failing("ForceRestart", code, 1);
        assert!(ask(&fake, "power reset").is_err());
        assert_eq!(resets(&fake), ["ForceRestart"]);
    }
}

#[test]
fn the_error_reports_that_the_node_is_left_off() {
    let fake = failing("On", 503, usize::MAX);
    for line in ["power cycle", "power on", "power boot"] {
        let message = trouble(ask(&fake, line));
        assert!(message.starts_with("the node is off, and cannot be powered on: "), "{line}: {message}");
    }
}

#[test]
fn a_cycle_tries_only_one_new_login_if_that_is_rejected() {
    let fake = Fake::start(|request, state| {
        let is_locked = !state.got.is_empty() && request.method == "GET";
        is_locked.then(|| Reply(401, vec![("WWW-Authenticate", "Basic realm=\"bmc\"".to_owned())], String::new()))
    });
    fake.state().edit(SYSTEM, "/PowerState", "On".into());
    assert!(trouble(ask(&fake, "power cycle")).starts_with("the node may be off"));
    let lists = fake.state().read.iter().filter(|path| *path == "/redfish/v1/Systems").count();
    assert!(lists <= 2, "{lists} logins");
}

#[test]
fn health_is_unknown_if_the_bmc_certificate_does_not_match_the_pin() {
    let fake = Fake::good();
    let (text, code) = ask_as(&Access { pin: Some("ab".repeat(32)), ..access(&fake) }, "health").expect("a verdict");
    assert!(code == 3 && text.starts_with("unknown: "), "{code} {text}");
}

#[test]
fn the_boot_progress_needs_one_of_its_properties() {
    let fake = Fake::good();
    assert_eq!(ask(&fake, "bootprogress").map_err(|error| error.exit_code()), Err(1));
    fake.state().edit(SYSTEM, "/LastResetTime", "2026-01-02T03:04:05Z".into());
    assert_eq!(ask(&fake, "bootprogress"), success("power=Off state=- since=- reset=2026-01-02T03:04:05Z"));
    fake.state().edit(SYSTEM, "/LastResetTime", Value::Null);
    fake.state().edit(SYSTEM, "/BootProgress", json!({ "LastState": "OSRunning", "LastStateTime": "03:05" }));
    assert_eq!(ask(&fake, "bootprogress"), success("power=Off state=OSRunning since=03:05 reset=-"));
    // Nothing answers IPMI there, so a login would end with 69.
    let ipmi = Access { method: Protocol::Ipmi, ..access(&fake) };
    assert_eq!(ask_as(&ipmi, "bootprogress").map_err(|error| error.exit_code()), Err(1));
}

#[test]
fn a_reset_is_sent_once_and_is_either_refused_or_unanswered() {
    for (code, exit_code) in [(405, 1), (500, 109), (502, 109), (504, 109)] {
        let fake = Fake::start(move |request, _| if request.method == "POST" { status(code) } else { None });
        fake.state().edit(SYSTEM, "/PowerState", "On".into());
        assert_eq!(ask(&fake, "power reset").map_err(|error| error.exit_code()), Err(exit_code));
        assert_eq!(resets(&fake), ["ForceRestart"]);
    }
}
