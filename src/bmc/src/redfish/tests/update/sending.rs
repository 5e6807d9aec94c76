//! Tests of the conditions under which a file is sent, or sent a second time.

use super::*;

#[test]
fn a_dry_run_fails_if_the_bmc_cannot_take_the_update() {
    let updater = Updater::doing(install);
    assert_eq!(ask(&updater.fake, "firmware compare component=BIOS"), success("BIOS: 1.0, without a baseline"));
    updater.fake.state().edit(SERVICE, "/ServiceEnabled", false.into());
    assert!(trouble(ask(&updater.fake, "firmware compare component=BIOS")).contains("disabled"));
}

#[test]
fn an_update_that_cannot_be_verified_needs_allow_staged_and_no_reboot() {
    let updater = Updater::doing(|_| {});
    updater.fake.state().edit("/firmware", "/Members", json!([]));
    updater.fake.state().edit(SYSTEM, "/BiosVersion", Value::Null);
    updater.fake.state().edit(MANAGER, "/FirmwareVersion", Value::Null);
    for flags in ["", "allow-staged,reboot"] {
        assert!(trouble(updater.update(flags)).contains("cannot be verified"), "{flags}");
    }
    assert!(updater.sent().is_empty());
    assert_eq!(exit_code(updater.update("allow-staged")), 0);
}

#[test]
fn a_file_may_have_the_maximum_size_and_zero_is_no_limit() {
    for (limit, uploads) in [(11, 0), (12, 1), (0, 1)] {
        let updater = Updater::doing(install);
        updater.fake.state().edit(SERVICE, "/MaxImageSizeBytes", limit.into());
        assert_eq!((updater.update("").is_ok(), updater.sent().len()), (uploads == 1, uploads), "{limit}");
    }
}

#[test]
fn a_url_is_sent_once_and_only_to_a_bmc_that_downloads() {
    let updater = Updater::doing(install);
    assert_eq!(ask(&updater.fake, "update http://m/f"), success("BIOS: 1.0 -> 2.0"));
    for (removed, cause) in [("/Actions", "give a file instead"), ("/MultipartHttpPushUri", "offers neither")] {
        updater.fake.state().edit(SERVICE, removed, Value::Null);
        assert!(trouble(ask(&updater.fake, "update http://m/f")).contains(cause), "{removed}");
    }
    assert_eq!(updater.sent().len(), 1);
}

#[test]
fn a_push_is_repeated_only_if_it_was_rejected_for_lack_of_a_known_image_type() {
    for (code, message, component, uploads) in [
        (400, "OemParameters is required", "BMC", 2),
        (400, "OemParameters is required", "", 1),
        (400, "bad signature", "BMC", 1),
        (500, "OemParameters is required", "BMC", 1),
    ] {
        let error = json!({ "error": { "message": message } });
        let updater = Updater::start(move |_, _| document(code, &error), |_, _, _| None);
        assert!(updater.update(&format!("component={component}")).is_err());
        assert_eq!(updater.sent().len(), uploads, "{code} {message} {component}");
        assert!(updater.sent()[1..].iter().all(|form| form.contains(r#"{"ImageType":"BMC"}"#)));
    }
}

#[test]
fn nothing_is_sent_while_the_target_or_the_manager_is_unreadable() {
    for (path, baseline, line) in [
        (BIOS, json!({}), "update component=BIOS"),
        (BIOS, json!({ "BIOS": "2.0", "BMC": "7.1" }), "update"),
        (MANAGER, json!({}), "update component=BIOS"),
    ] {
        let updater = Updater::doing(install);
        updater.fake.state().documents.insert(path.to_owned(), "no resource".into());
        assert!(trouble(updater.ask(&baseline, line)).starts_with("cannot read"), "{path} {line}");
        assert!(updater.sent().is_empty());
    }
}

#[test]
fn a_rejected_login_is_reported_even_for_an_unrelated_image() {
    let fake = Fake::start(|request, _| if request.path == "/firmware/BMC-Backup" { rejected_login() } else { None });
    add_update_service(&fake);
    assert_eq!(ask(&fake, "firmware compare component=BIOS"), Err(CommandError::Login));
}

#[test]
fn a_scheduled_file_is_replaced_only_after_its_task_is_deleted() {
    let dell_job = "/redfish/v1/Managers/iDRAC.Embedded.1/Oem/Dell/Jobs/JID_1";
    for (id, deletable, methods) in
        [("1", "/tasks/1", "DELETE POST"), ("JID_1", dell_job, "DELETE DELETE POST"), ("1", "", "DELETE")]
    {
        let fake = Fake::start(move |request, state| {
            match request.method.as_str() {
                "DELETE" if request.path == deletable => state.edit("/tasks", "/Members", json!([])),
                "DELETE" => return status(405),
                "POST" => add_task(state, 2, "BIOS Update", "Scheduled"),
                _ => {}
            }
            None
        });
        add_update_service(&fake);
        add_member(&mut fake.state(), "/tasks", id, json!({ "Name": "BIOS Update", "JobState": "Scheduled" }));
        let code = exit_code(ask(&fake, "update http://m/f component=BIOS allow-staged,replace"));
        let state = fake.state();
        let received: Vec<_> = state.got.iter().filter_map(|request| request.split(' ').next()).collect();
        assert_eq!(received.join(" "), methods);
        assert_eq!(code == 0, methods.ends_with("POST"));
    }
}
