//! Tests of the guard that keeps power commands from interrupting an update.

use super::*;
use crate::task::DuringUpdate;

/// Returns a running node whose newest task is listed first, before many old ones.
fn node_with_task(name: &str, job_state: &str, fake: Fake) -> Fake {
    let mut state = fake.state();
    state.documents.clone_from(&Updater::doing(install).fake.state().documents);
    state.edit(SYSTEM, "/PowerState", "On".into());
    add_task(&mut state, 100, name, job_state);
    (1..60).for_each(|id| add_task(&mut state, id, "Firmware Update", "Completed"));
    drop(state);
    fake
}

#[test]
fn only_fencing_interrupts_a_running_update() {
    let fake = node_with_task("Firmware Update: BIOS", "Running", Fake::good());
    let ask_with = |during_update, line| ask_as(&Access { during_update, ..access(&fake) }, line);
    for line in ["power reset", "power cycle", "power boot", "power shutdown", "power diag", "restart"] {
        assert!(matches!(ask(&fake, line), Err(CommandError::Updating(_))), "{line}");
    }
    assert_eq!(ask_with(DuringUpdate::Refuse, "power off").map_err(|error| error.exit_code()), Err(75));
    let anyway = Access { ignores_busy: true, ..access(&fake) };
    assert!(matches!(ask_as(&anyway, "power reset"), Err(CommandError::Updating(_))));
    assert_eq!(ask_with(DuringUpdate::Refuse, "power on"), success("on"));
    assert!(fake.state().got.is_empty());
    assert_eq!(ask_with(DuringUpdate::Proceed, "restart"), success("restarting"));
    assert_eq!(ask(&fake, "power off"), success("off"));
    assert_eq!(ask(&fake, "power boot"), success("on"));
}

#[test]
fn an_ilo_is_protected_without_a_task() {
    let fake = node_with_task("Firmware Update", "Completed", Fake::good());
    fake.state().edit(SERVICE, "/Oem", json!({ "Hpe": { "State": "Writing" } }));
    assert!(matches!(ask(&fake, "power reset"), Err(CommandError::Updating(_))));
}

#[test]
fn tasks_other_than_updates_do_not_block_a_reset() {
    for (name, state) in [("Firmware Update: BIOS", "Scheduled"), ("Export logs", "Running"), ("", "Running")] {
        assert_eq!(ask(&node_with_task(name, state, Fake::good()), "power reset"), success("on->reset"), "{name}");
    }
}

#[test]
fn a_bmc_that_cannot_list_its_tasks_is_asked_once_and_then_reset() {
    for code in [0, 401, 403, 500] {
        let fake = Fake::start(move |request, _| if request.path == "/tasks" { status(code) } else { None });
        let fake = node_with_task("Firmware Update", "Running", fake);
        assert_eq!(ask(&fake, "power reset"), success("on->reset"), "{code}");
        assert_eq!(fake.state().read.iter().filter(|path| *path == "/tasks").count(), 1, "{code}");
    }
}

#[test]
fn a_bmc_that_is_too_busy_for_its_tasks_is_reset_only_on_request() {
    let fake = Fake::start(|request, _| if request.path == "/tasks" { status(503) } else { None });
    let fake = node_with_task("Firmware Update", "Running", fake);
    let guarded = || Access { during_update: DuringUpdate::Refuse, ..access(&fake) };
    for line in ["power reset", "power cycle", "power boot", "power shutdown", "power off", "restart"] {
        assert_eq!(ask_as(&guarded(), line), Err(CommandError::Busy), "{line}");
    }
    assert_eq!(ask_as(&guarded(), "power on"), success("on"));
    assert!(fake.state().got.is_empty());
    assert_eq!(ask_as(&Access { ignores_busy: true, ..guarded() }, "power reset"), success("on->reset"));
    assert_eq!(ask(&fake, "power off"), success("off"));
}

#[test]
fn a_hanging_task_list_is_remembered_until_it_answers_and_protects_again() {
    let hangs = |request: &Request, state: &mut State| {
        if request.path == "/tasks" && state.documents["/tasks"]["Hangs"] == true { status(0) } else { None }
    };
    let fake = node_with_task("Firmware Update", "Running", Fake::start(hangs));
    let cache = tempfile::tempdir().expect("a directory");
    let access = Access { cache: Some(cache.path().to_owned()), ..access(&fake) };
    let record = crate::redfish::auth::cache_file(&access, "hanging").expect("a cache");
    fake.state().edit("/tasks", "/Hangs", true.into());
    assert_eq!(ask_as(&access, "power reset"), success("on->reset"));
    assert!(record.exists());
    fake.state().edit("/tasks", "/Hangs", false.into());
    // An overloaded host may miss the short wait.
    assert!((0..20).any(|_| matches!(ask_as(&access, "power reset"), Err(CommandError::Updating(_)))));
    assert!(!record.exists());
}

#[test]
fn the_bmc_of_a_node_that_is_off_is_not_restarted_during_an_update() {
    let fake = node_with_task("Firmware Update", "Running", Fake::good());
    fake.state().edit(SYSTEM, "/PowerState", "Off".into());
    assert!(matches!(ask(&fake, "restart"), Err(CommandError::Updating(_))));
    assert!(fake.state().got.is_empty());
}
