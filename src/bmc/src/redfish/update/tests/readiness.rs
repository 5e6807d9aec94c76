//! Tests of the tasks and states that keep a BMC from getting an update.

use super::*;

/// Returns why the update is not sent; empty if it is.
fn obstacle(line: &str, bmc: Bmc) -> String {
    let order = order(line);
    let mut survey = bmc.survey();
    survey.obsolete_task = survey.take_obsolete_task(&order);
    check_ready(&Scope::new(&survey, &order)).err().map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn a_running_task_blocks_an_update_unless_it_is_evidently_something_else() {
    for (mut task, blocks) in [
        (json!({ "Name": "Job", "Payload": { "TargetUri": "/redfish/v1/UpdateService/upload" } }), true),
        (json!({ "Name": "Job", "Oem": { "Dell": { "JobType": "FirmwareUpdate" } } }), true),
        (json!({ "Name": "Job", "Messages": [{ "MessageId": "Update.1.0.InstallingOnComponent" }] }), true),
        (json!({ "Name": "Flash CPLD" }), true),
        (json!({ "Name": "Install firmware" }), true),
        (json!({}), true),
        (json!({ "Name": "Job", "Messages": [{ "MessageId": "TaskEvent.1.0.TaskStarted" }] }), false),
        (json!({ "Payload": { "TargetUri": "/redfish/v1/Managers/1/LogServices/Dump" } }), false),
    ] {
        task["TaskState"] = "Running".into();
        assert_eq!(obstacle("", bmc().member("/tasks", "1", task.clone())).contains("busy"), blocks, "{task}");
    }
}

#[test]
fn a_busy_bmc_fails_only_if_it_needs_the_update() {
    let ilo_states = ["Uploading", "Progressing", "Updating", "Verifying", "Writing", "BackingUp"];
    let ilos = ilo_states.map(|state| bmc().set("/update", "Oem", json!({ "Hpe": { "State": state } })));
    for busy in ilos.into_iter().chain([bmc().task("Update", "New"), bmc().health("CPLD", "Updating")]) {
        assert!(obstacle(FOR_BIOS, busy.clone()).contains("busy"));
        assert_eq!(obstacle(FOR_BIOS, busy.booted_bios("2.0")), "");
    }
}

#[test]
fn a_scheduled_task_is_replaced_only_if_it_names_its_component() {
    let replace = "component=BIOS replace";
    assert_eq!(obstacle(replace, bmc().task("BIOS Update", "Scheduled")), "");
    assert_eq!(obstacle("component=NIC replace", bmc().scheduled("NIC").scheduled("BIOS")), "");
    assert!(obstacle(replace, bmc().scheduled("")).contains("does not name its component"));
    assert!(obstacle(replace, bmc().scheduled("BIOS").scheduled("BIOS")).contains("scheduled already"));
}

#[test]
fn a_staged_image_is_not_suggested_as_a_component() {
    let bmc = empty_bmc().image("BIOS", "1.0").image("BIOS-Pending", "2.0");
    assert!(obstacle("component=GPU", bmc).ends_with("choose from: BIOS"));
}

#[test]
fn each_state_of_a_task_is_understood() {
    for (states, expected) in [
        ("New Starting", Activity::Queued),
        ("Pending", Activity::Pending),
        ("Scheduled UserIntervention RebootPending", Activity::Scheduled),
        ("Running Downloading Scheduling Unheard-of", Activity::Working),
        ("Completed", Activity::Completed),
        ("Exception Killed Cancelled Failed CompletedWithErrors", Activity::Failed(String::new())),
    ] {
        for state in states.split(' ') {
            assert_eq!(Activity::from_task(&json!({ "JobState": state })).as_ref(), Some(&expected), "{state}");
        }
    }
}

#[test]
fn a_request_for_a_reset_does_not_hide_that_a_task_has_ended_or_is_flashing() {
    for (state, of_dell, expected) in [
        ("Running", "", Activity::Scheduled),
        ("Running", "Running", Activity::Working),
        ("Exception", "", Activity::Failed(String::new())),
        ("Completed", "", Activity::AwaitsReset),
        ("Completed", "RebootPending", Activity::AwaitsReset),
    ] {
        for message in ["AwaitToActivate", "AwaitToUpdate", "ResetRequired", "SystemResetRequired"] {
            let messages = json!([{ "MessageId": format!("Update.1.0.{message}") }]);
            let task = json!({ "TaskState": state, "Oem": { "Dell": { "JobState": of_dell } }, "Messages": messages });
            assert_eq!(Activity::from_task(&task).as_ref(), Some(&expected), "{task}");
        }
    }
}

#[test]
fn a_working_job_of_dell_outweighs_the_state_of_its_task() {
    for state in ["Running", "Downloading", "Scheduling"] {
        let task = json!({ "TaskState": "Pending", "Oem": { "Dell": { "JobState": state } } });
        assert_eq!(Activity::from_task(&task), Some(Activity::Working), "{state}");
    }
}
