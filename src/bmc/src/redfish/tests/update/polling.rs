//! Tests of how an update is polled while the BMC fails.

use std::cell::Cell;
use std::time::Instant;

use super::*;
use crate::redfish::Machine;
use crate::redfish::update::{Order, watch};

/// Watches an installed update, with minutes of this length, while the first attempts to log in fail. Returns the exit
/// code and the number of attempts.
fn watch_despite(error: &CommandError, failures: usize, minute: Duration) -> (u8, usize) {
    let updater = Updater::doing(install);
    let since = format!("since={}", comparison_in(updater.ask(&json!({}), "firmware compare")).checkpoint);
    install(&mut updater.fake.state());
    let timeouts = Timeouts { machine: minute, pause: Duration::from_micros(100), ..TIMEOUTS };
    let access = Access { timeouts, ..access(&updater.fake) };
    let attempts = Cell::new(0);
    let open = || {
        attempts.set(attempts.get() + 1);
        if attempts.get() <= failures { Err(error.clone()) } else { Machine::open(&access) }
    };
    let order = Order::parse(&[&since], &access).expect("a checkpoint");
    (exit_code(watch(&order, &access, &open)), attempts.get())
}

#[test]
fn a_bmc_that_rejects_the_login_is_tried_rarely_and_only_for_fifteen_minutes() {
    let (code, attempts) = watch_despite(&CommandError::Login, usize::MAX, Duration::from_millis(30));
    assert_eq!(code, 109);
    assert!(attempts <= 9, "{attempts} logins may lock the account");
}

#[test]
fn a_silent_bmc_is_polled_without_the_pauses_for_rejected_logins() {
    let minute = Duration::from_secs(15);
    let began = Instant::now();
    assert_eq!(watch_despite(&CommandError::silent(), 2, minute), (0, 3));
    assert!(began.elapsed() < minute);
}

#[test]
fn a_task_that_fails_during_the_boot_ends_the_verification_for_good() {
    let updater = Updater::doing(install);
    let watch = format!("watch since={}", comparison_in(updater.ask(&json!({}), "firmware compare")).checkpoint);
    add_task(&mut updater.fake.state(), 1, "BIOS Update", "Failed");
    assert_eq!(exit_code(updater.update(&watch)), 1);
    assert_eq!(exit_code(updater.update(&format!("{watch} verify=1h"))), collective_types::bmc::CHANGE_REJECTED);
}

#[test]
fn a_restart_of_the_bmc_does_not_use_up_the_wait_for_the_new_version() {
    let updater = Updater::doing(install);
    let since = format!("since={}", comparison_in(updater.ask(&json!({}), "firmware compare")).checkpoint);
    let minute = Duration::from_millis(700);
    let access = Access { timeouts: Timeouts { machine: minute, ..TIMEOUTS }, ..access(&updater.fake) };
    let polls = Cell::new(0);
    let open = || {
        polls.set(polls.get() + 1);
        if polls.get() == 2 {
            std::thread::sleep(minute * 2);
            return Err(CommandError::silent());
        }
        if polls.get() == 4 {
            install(&mut updater.fake.state());
        }
        Machine::open(&access)
    };
    let order = Order::parse(&[&since], &access).expect("a checkpoint");
    assert_eq!(exit_code(watch(&order, &access, &open)), 0);
}

#[test]
fn the_time_in_the_queue_does_not_use_up_the_wait_for_the_new_version() {
    let updater = Updater::start(
        |_, _| document(202, &task("New")),
        |request, state, since| match request.path.as_str() {
            TASK if request.is_anonymous() => None,
            TASK if since <= 2 => document(200, &task("New")),
            TASK => {
                std::thread::sleep(TIMEOUTS.machine * 2);
                document(200, &task("Completed"))
            }
            // The new version shows from the second read on.
            BIOS => {
                let reply = document(200, &state.documents[BIOS]);
                install(state);
                reply
            }
            _ => None,
        },
    );
    assert_eq!(exit_code(updater.update("")), 0);
}

#[test]
fn a_new_version_is_no_success_while_the_task_can_still_fail() {
    let updater = Updater::start(
        |_, state| {
            install(state);
            document(202, &task("Running"))
        },
        |request, _, since| match request.path.as_str() {
            TASK => document(200, &task(if since <= 3 { "Running" } else { "Exception" })),
            _ => None,
        },
    );
    assert_eq!(exit_code(updater.update("")), 1);
}
